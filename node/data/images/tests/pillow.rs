//! Pixels are Pillow's, to the last bit. `pillow.py` wrote the answers, with Pillow 13.

use fieldmark_images::{Filter, Picture, decode};

#[test]
fn pixels_are_those_that_pillow_makes() {
    let bytes = (0..13 * 11 * 3_u32).map(|at| u8::try_from((at * at * 31 + at * 7) % 256).unwrap());
    let picture = Picture {
        width: 13,
        height: 11,
        channels: 3,
        bytes: bytes.collect(),
    };
    for line in include_str!("pillow.txt").lines() {
        let parts: Vec<&str> = line.split(' ').collect();
        let (width, height) = (parts[1].parse().unwrap(), parts[2].parse().unwrap());
        let resized = |filter| picture.resized(width, height, filter);
        let made = match parts[0] {
            "file" => decode(&hex::decode(parts[4]).unwrap()).unwrap().picture,
            "grey" => picture.grey(),
            "Nearest" => resized(Filter::Nearest),
            "Box" => resized(Filter::Box),
            "Bilinear" => resized(Filter::Bilinear),
            "Hamming" => resized(Filter::Hamming),
            "Bicubic" => resized(Filter::Bicubic),
            _ => resized(Filter::Lanczos),
        };
        assert_eq!(
            hex::encode(&made.bytes),
            parts[3],
            "{} {width} × {height}",
            parts[0]
        );
    }
}
