//! The protocol between a dataset reader and `fieldmark-decoder`, on streams that the caller provides.
//!
//! A frame is its length and then its content; all numbers are 8 bytes, little-endian. The decoder sends a greeting, then
//! one response for each request.
//!
//! | frame | content |
//! | --- | --- |
//! | greeting | `fieldmark-decoder 1` |
//! | request | width, height, channels and pixel limit (0: unchanged), then the encoded image |
//! | response | width, height and channels, then the pixels; an empty image if the file cannot be decoded |

use std::io::{self, ErrorKind, Read, Write};

use crate::{Picture, Shaping, decode};

/// Changes with the protocol.
pub const GREETING: &[u8] = b"fieldmark-decoder 1";
/// Largest encoded image of a request.
const FILE_BYTES_MAX: usize = 1 << 30;

/// The decoder's side: responds to requests until `input` ends.
///
/// # Errors
/// When a stream fails or a request is malformed.
pub fn serve(input: &mut dyn Read, output: &mut dyn Write) -> io::Result<()> {
    write(output, &[], GREETING)?;
    loop {
        let ([width, height, channels, pixels_max], file) = match read(input, FILE_BYTES_MAX) {
            Err(error) if error.kind() == ErrorKind::UnexpectedEof => return Ok(()),
            request => request?,
        };
        let stated = |number: usize| (number > 0).then_some(number);
        let shaping = Shaping {
            channels: stated(channels),
            size: stated(width).zip(stated(height)),
            pixels_max: stated(pixels_max),
        };
        let picture = decode(&file).map_or(Picture::EMPTY, |decoded| shaping.apply(decoded.picture));
        write(
            output,
            &[picture.width, picture.height, picture.channels],
            &picture.bytes,
        )?;
    }
}

/// Waits for the decoder's greeting.
///
/// # Errors
/// When the stream fails, or the other side is not a decoder of this version.
pub fn greeted(stream: &mut dyn Read, expected: &[u8]) -> io::Result<()> {
    let ([], greeting) = read(stream, expected.len())?;
    if greeting == expected {
        Ok(())
    } else {
        Err(malformed())
    }
}

/// Sends one encoded image to the decoder and returns its pixels.
///
/// # Errors
/// When the stream fails, or the response is malformed or exceeds the pixel limit.
pub fn request(stream: &mut (impl Read + Write), file: &[u8], shaping: Shaping) -> io::Result<Picture> {
    let (width, height) = shaping.size.unwrap_or_default();
    let limit = shaping.pixels_max.map_or(usize::MAX, |limit| limit.max(1));
    write(
        stream,
        &[width, height, shaping.channels.unwrap_or(0), limit],
        file,
    )?;
    let ([width, height, channels], bytes) = read(stream, limit.saturating_mul(3).min(FILE_BYTES_MAX))?;
    let pixels = width.saturating_mul(height);
    if pixels > limit || ![1, 3].contains(&channels) || pixels.saturating_mul(channels) != bytes.len() {
        return Err(malformed());
    }
    Ok(Picture {
        width,
        height,
        channels,
        bytes,
    })
}

/// Sends a frame.
///
/// # Errors
/// When the stream fails.
pub fn write(stream: &mut dyn Write, numbers: &[usize], bytes: &[u8]) -> io::Result<()> {
    let length = 8 * numbers.len() + bytes.len();
    let head = std::iter::once(&length).chain(numbers);
    let head: Vec<u8> = head.flat_map(|number| (*number as u64).to_le_bytes()).collect();
    stream.write_all(&head)?;
    stream.write_all(bytes)?;
    stream.flush()
}

/// A frame of `N` numbers and at most `bytes_max` further bytes.
///
/// # Errors
/// When the stream fails, or the frame has another size.
pub fn read<const N: usize>(stream: &mut dyn Read, bytes_max: usize) -> io::Result<([usize; N], Vec<u8>)> {
    let mut number = || {
        let mut word = [0; 8];
        stream.read_exact(&mut word)?;
        usize::try_from(u64::from_le_bytes(word)).map_err(|_| malformed())
    };
    let length = number()?.checked_sub(8 * N);
    let length = length
        .filter(|length| *length <= bytes_max)
        .ok_or_else(malformed)?;
    let mut numbers = [0; N];
    for place in &mut numbers {
        *place = number()?;
    }
    let mut bytes = vec![0; length];
    stream.read_exact(&mut bytes)?;
    Ok((numbers, bytes))
}

fn malformed() -> io::Error {
    io::Error::new(
        ErrorKind::InvalidData,
        "received a malformed frame, or one of another version",
    )
}

#[cfg(test)]
mod tests {
    use std::io::Cursor;

    use super::*;

    #[test]
    fn a_response_must_be_consistent_and_within_the_limit() {
        let shaping = Shaping {
            pixels_max: Some(4),
            ..Shaping::default()
        };
        for (numbers, length, is_valid) in [
            ([2, 2, 3], 12, true),
            ([0, 0, 1], 0, true),
            ([2, 2, 3], 11, false),
            ([2, 2, 2], 8, false),
            ([3, 2, 1], 6, false),
            ([usize::MAX, 2, 3], 13, false),
        ] {
            // The request overwrites the first 40 bytes, and the response follows.
            let mut stream = vec![0; 40];
            write(&mut stream, &numbers, &vec![7; length]).unwrap();
            let response = request(&mut Cursor::new(stream), &[], shaping);
            assert_eq!(response.is_ok(), is_valid, "{numbers:?}");
        }
    }
}
