//! How a picture becomes a model's input, from the files that Hugging Face, timm and torchvision write beside models.

use fieldmark_protocol::manifest::{Colour, Filter, Picture, Resize, Rounding};
use serde_json::{Map, Value, json};

/// 1/255, as it is written in many ways.
const BYTE: f64 = 1.0 / 255.0;
/// What each processor of Hugging Face does where a file does not say; `tests/compare/processors.py` writes it.
const PROCESSORS: &str = include_str!("processors.json");
/// What a processor may be asked to do, and no manifest can say.
const UNSAID: [&str; 6] = [
    "do_pad",
    "do_thumbnail",
    "do_align_long_axis",
    "do_color_quantize",
    "do_pan_and_scan",
    "max_num_patches",
];

/// From a `preprocessor_config.json`. The oldest of them name no processor; `model_type` in `config.json` tells it.
pub(super) fn from_preprocessor(file: &Value, model_type: Option<&str>) -> Result<Picture, String> {
    if file.get("resize_size").is_some() {
        return from_torchvision(file);
    }
    let kind = plain(processor(file).or(model_type).unwrap_or_default());
    let usual = processors().remove(&kind);
    let config = &completed(file, usual.unwrap_or_else(|| most_do(file, &kind)));
    let is_asked = |key: &&&str| config.get(**key).is_some_and(|value| *value != json!(false));
    if let Some(key) = UNSAID.iter().find(is_asked) {
        return Err(format!("it uses {key}, which manifests do not support"));
    }
    let (resize, crop) = sizes(config, &kind)?;
    let (mut mean, mut deviation) = normalised(config);
    let is_paddle = kind == "pplcnet";
    if is_paddle {
        // Its numbers are in the order of the picture, those of a manifest in the model's.
        mean.reverse();
        deviation.reverse();
    }
    Ok(Picture {
        colour: if is_paddle || is_on(config, "do_flip_channel_order") {
            Colour::Bgr
        } else {
            Colour::Rgb
        },
        resize,
        resize_rounding: if is_paddle {
            Rounding::Nearest
        } else {
            Rounding::Down
        },
        crop,
        crop_rounding: Rounding::Down,
        filter: filter(config.get("resample"))?,
        scale: scale(config),
        mean,
        deviation,
    })
}

/// The processor that a file names, if Fieldmark does not know what it does beyond what the file says.
pub(super) fn unknown_processor(file: &Value) -> Option<&str> {
    let is_known = |name: &&str| processors().contains_key(&plain(name));
    processor(file).filter(|name| !is_known(name))
}

/// From a preset of torchvision, with the keys that its code has.
fn from_torchvision(preset: &Value) -> Result<Picture, String> {
    Ok(Picture {
        resize: preset
            .get("resize_size")
            .map(|size| resized(size, false))
            .transpose()?,
        crop: preset.get("crop_size").and_then(both_sides),
        crop_rounding: Rounding::Nearest,
        filter: filter(preset.get("interpolation"))?,
        mean: channels(preset, "mean"),
        deviation: channels(preset, "std"),
        ..Picture::default()
    })
}

/// From `pretrained_cfg` of a model of timm, whose pictures torchvision prepares.
pub(super) fn from_timm(config: &Value, channel_count: i64) -> Result<Picture, String> {
    let usual = json!({ "input_size": [3, 224, 224], "crop_pct": 0.875, "interpolation": "bicubic",
        "mean": [0.485, 0.456, 0.406], "std": [0.229, 0.224, 0.225] });
    let config = &completed(config, usual);
    let sides = match config
        .get("input_size")
        .and_then(Value::as_array)
        .map(Vec::as_slice)
    {
        Some([_, height, width]) => side(height).zip(side(width)),
        _ => None,
    };
    let (height, width) = sides.ok_or("its input_size is not recognised")?;
    let part = number(config, "crop_pct").unwrap_or(1.0);
    let resize = match config.get("crop_mode").and_then(Value::as_str) {
        Some("squash") => Resize::Exactly([shrunk(height, part), shrunk(width, part)]),
        Some("border") => {
            return Err("it adds a border (crop_mode), which manifests do not support".to_owned());
        }
        _ if height == width => Resize::ShorterSide(shrunk(height, part)),
        _ => return Err("it crops to a non-square input, which manifests do not support".to_owned()),
    };
    // A model with one channel may keep the statistics of three, which timm's loader then averages.
    let statistics = |key| match channels(config, key) {
        all if channel_count == 1 && all.len() > 1 => vec![all.iter().sum::<f64>() / all.len() as f64],
        all => all,
    };
    Ok(Picture {
        resize: Some(resize),
        crop: Some([height, width]),
        crop_rounding: Rounding::Nearest,
        filter: filter(config.get("interpolation"))?,
        mean: statistics("mean"),
        deviation: statistics("std"),
        ..Picture::default()
    })
}

fn processors() -> Map<String, Value> {
    serde_json::from_str(PROCESSORS).expect("the tests read the file")
}

fn processor(file: &Value) -> Option<&str> {
    let keys = ["image_processor_type", "feature_extractor_type"];
    keys.iter().find_map(|key| file.get(key)?.as_str())
}

/// `ViTImageProcessorFast` and `vit` are one.
fn plain(name: &str) -> String {
    let ends = ["Fast", "ImageProcessor", "FeatureExtractor"];
    let name = ends
        .iter()
        .fold(name, |name, end| name.strip_suffix(end).unwrap_or(name));
    name.replace(['_', '-'], "").to_lowercase()
}

/// What a processor does of which only the file is known.
fn most_do(file: &Value, kind: &str) -> Value {
    let is_cropped = kind.is_empty() && file.get("crop_size").is_some();
    json!({ "do_resize": true, "do_rescale": true, "do_normalize": true, "do_center_crop": is_cropped,
        "default_to_square": !is_cropped })
}

/// A file, with what is usual where it says nothing.
fn completed(file: &Value, mut usual: Value) -> Value {
    let said = file
        .as_object()
        .into_iter()
        .flatten()
        .filter(|(_, value)| !value.is_null());
    if let Some(all) = usual.as_object_mut() {
        all.extend(said.map(|(key, value)| (key.clone(), value.clone())));
    }
    usual
}

/// The size that a picture is brought to, and what is cut out of it.
fn sizes(config: &Value, kind: &str) -> Result<(Option<Resize>, Option<[u32; 2]>), String> {
    if config
        .get("size_divisor")
        .and_then(Value::as_u64)
        .is_some_and(|divisor| divisor > 1)
    {
        return Err(
            "it rounds sizes to a multiple (size_divisor), which manifests do not support".to_owned(),
        );
    }
    let crop = config
        .get("crop_size")
        .filter(|_| is_on(config, "do_center_crop"));
    let crop = crop.and_then(both_sides);
    let (size, is_square) = match config.get("resize_short") {
        Some(shorter) => (Some(shorter), false),
        None => (config.get("size"), is_on(config, "default_to_square")),
    };
    let Some(size) = size.filter(|_| is_on(config, "do_resize")) else {
        return Ok((None, crop));
    };
    let size = resized(size, is_square)?;
    let part = number(config, "crop_pct");
    Ok(match (kind, size, part) {
        ("perceiver", ..) if crop.is_some() => {
            return Err("it centre-crops before resizing, which manifests do not support".to_owned());
        }
        ("levit", Resize::ShorterSide(side), _) => (Some(Resize::ShorterSide(shrunk(side, 0.875))), crop),
        ("poolformer", Resize::ShorterSide(side) | Resize::Exactly([side, _]), Some(part)) => {
            (Some(Resize::ShorterSide(shrunk(side, part))), crop)
        }
        // ConvNeXT crops what is smaller than 384 out of a larger picture, and squeezes what is not.
        (_, Resize::ShorterSide(side), Some(_)) if side >= 384 => (Some(Resize::Exactly([side; 2])), crop),
        (_, Resize::ShorterSide(side), Some(part)) => {
            (Some(Resize::ShorterSide(shrunk(side, part))), Some([side; 2]))
        }
        (_, size, _) => (Some(size), crop),
    })
}

/// What is subtracted from scaled values, and what they are divided by.
fn normalised(config: &Value) -> (Vec<f64>, Vec<f64>) {
    let offset = f64::from(u8::from(is_on(config, "rescale_offset")));
    let said = channels(config, "image_std");
    let (mut mean, mut deviation) = (Vec::new(), Vec::new());
    if is_on(config, "do_normalize") {
        (mean, deviation) = (channels(config, "image_mean"), said.clone());
    }
    if offset > 0.0 {
        mean = if mean.is_empty() {
            vec![offset]
        } else {
            mean.iter().map(|mean| mean + offset).collect()
        };
    }
    // EfficientNet divides once more for its classifier.
    if is_on(config, "include_top") {
        deviation = if deviation.is_empty() {
            said
        } else {
            said.iter().map(|one| one * one).collect()
        };
    }
    (mean, deviation)
}

fn is_on(config: &Value, key: &str) -> bool {
    config.get(key).and_then(Value::as_bool) == Some(true)
}

fn number(config: &Value, key: &str) -> Option<f64> {
    config
        .get(key)
        .and_then(Value::as_f64)
        .filter(|number| *number > 0.0)
}

fn channels(config: &Value, key: &str) -> Vec<f64> {
    match config.get(key) {
        Some(Value::Array(all)) => all.iter().filter_map(Value::as_f64).collect(),
        Some(one) => one.as_f64().into_iter().collect(),
        None => Vec::new(),
    }
}

/// What each value is multiplied by, where it is not the usual 1/255.
fn scale(config: &Value) -> Option<f64> {
    if !is_on(config, "do_rescale") {
        return Some(1.0);
    }
    number(config, "rescale_factor").filter(|factor| (factor - BYTE).abs() > 1e-9)
}

/// A size as a number, `[number]`, or sides by name. One number is both sides if `is_square`, else the shorter one.
fn resized(size: &Value, is_square: bool) -> Result<Resize, String> {
    if let Some(shorter) = size.get("shortest_edge").and_then(side) {
        if size.get("longest_edge").is_some_and(|longest| !longest.is_null()) {
            return Err("it also limits the longer side, which manifests do not support".to_owned());
        }
        return Ok(Resize::ShorterSide(shorter));
    }
    let one = match size.as_array().map(Vec::as_slice) {
        Some([one]) => side(one),
        _ => side(size),
    };
    match (one, both_sides(size)) {
        (Some(one), _) if !is_square => Ok(Resize::ShorterSide(one)),
        (Some(one), _) => Ok(Resize::Exactly([one; 2])),
        (None, Some(sides)) => Ok(Resize::Exactly(sides)),
        (None, None) => Err(format!("its size {size} is not recognised")),
    }
}

fn side(value: &Value) -> Option<u32> {
    value
        .as_u64()
        .and_then(|side| u32::try_from(side).ok())
        .filter(|side| *side > 0)
}

/// Height and width.
fn both_sides(size: &Value) -> Option<[u32; 2]> {
    if let Some(one) = side(size) {
        return Some([one; 2]);
    }
    if let Some([height, width]) = size.as_array().map(Vec::as_slice) {
        return Some([side(height)?, side(width)?]);
    }
    Some([side(size.get("height")?)?, side(size.get("width")?)?])
}

/// The side of which `part` is `side`.
#[expect(
    clippy::cast_possible_truncation,
    clippy::cast_sign_loss,
    reason = "a positive number, rounded down as its source does"
)]
fn shrunk(side: u32, part: f64) -> u32 {
    (f64::from(side) / part) as u32
}

/// Pillow's number of a filter, or its name.
fn filter(value: Option<&Value>) -> Result<Filter, String> {
    let Some(value) = value.filter(|value| !value.is_null()) else {
        return Ok(Filter::Bilinear);
    };
    let name = value
        .as_str()
        .map(|name| name.rsplit('.').next().unwrap_or(name).to_ascii_lowercase());
    match (value.as_u64(), name.as_deref()) {
        (Some(0), _) | (_, Some("nearest")) => Ok(Filter::Nearest),
        (Some(1), _) | (_, Some("lanczos")) => Ok(Filter::Lanczos),
        (Some(2), _) | (_, Some("bilinear" | "random")) => Ok(Filter::Bilinear),
        (Some(3), _) | (_, Some("bicubic")) => Ok(Filter::Bicubic),
        (Some(4), _) | (_, Some("box")) => Ok(Filter::Box),
        (Some(5), _) | (_, Some("hamming")) => Ok(Filter::Hamming),
        _ => Err(format!("its resampling filter {value} is not recognised")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn from_file(file: &Value) -> Result<Picture, String> {
        from_preprocessor(file, None)
    }

    #[test]
    fn a_vision_transformer_squeezes_and_a_clip_crops() {
        let vit = json!({ "do_normalize": true, "do_rescale": true, "do_resize": true, "resample": 2, "image_mean": [0.5, 0.5, 0.5],
            "image_std": [0.5, 0.5, 0.5], "image_processor_type": "ViTImageProcessor", "rescale_factor": 0.003_921_568_627_450_98,
            "size": { "height": 224, "width": 224 } });
        let vit = from_file(&vit).unwrap();
        assert_eq!(
            (vit.resize, vit.crop, vit.scale),
            (Some(Resize::Exactly([224, 224])), None, None)
        );
        assert_eq!((vit.mean, vit.filter), (vec![0.5; 3], Filter::Bilinear));
        let clip = json!({ "crop_size": 224, "do_center_crop": true, "do_resize": true, "resample": 3, "size": 224,
            "feature_extractor_type": "CLIPFeatureExtractor", "image_mean": [0.48, 0.45, 0.4], "image_std": [0.26, 0.26, 0.27] });
        let clip = from_file(&clip).unwrap();
        assert_eq!(
            (clip.resize, clip.crop),
            (Some(Resize::ShorterSide(224)), Some([224, 224]))
        );
        assert_eq!(clip.filter, Filter::Bicubic);
    }

    #[test]
    fn what_a_file_leaves_out_is_the_default_of_its_processor_or_model() {
        let levit =
            from_file(&json!({ "feature_extractor_type": "LevitFeatureExtractor", "size": 224 })).unwrap();
        assert_eq!(
            (levit.resize, levit.crop, levit.filter),
            (Some(Resize::ShorterSide(256)), Some([224, 224]), Filter::Bicubic)
        );
        let file = json!({ "size": 224, "do_resize": null });
        let mobile = from_preprocessor(&file, Some("mobilenet_v1")).unwrap();
        assert_eq!(
            (mobile.resize, mobile.crop, mobile.mean),
            (Some(Resize::ShorterSide(224)), Some([224, 224]), vec![0.5; 3])
        );
        let other =
            json!({ "image_processor_type": "OtherImageProcessorFast", "size": 8, "image_mean": [0.5] });
        assert_eq!(unknown_processor(&other), Some("OtherImageProcessorFast"));
        let other = from_file(&other).unwrap();
        assert_eq!(
            (other.resize, other.mean),
            (Some(Resize::Exactly([8, 8])), vec![0.5])
        );
        assert_eq!(
            unknown_processor(&json!({ "image_processor_type": "BitImageProcessorFast" })),
            None
        );
    }

    #[test]
    fn other_ways_to_say_it_give_the_same_numbers() {
        let convnext =
            json!({ "image_processor_type": "ConvNextFeatureExtractor", "size": { "shortest_edge": 224 } });
        let torchvision = json!({ "resize_size": [256], "crop_size": [224, 224], "mean": [0.5], "std": 0.25, "interpolation": "InterpolationMode.BILINEAR" });
        let timm =
            json!({ "input_size": [3, 224, 224], "interpolation": "bilinear", "mean": [0.5], "std": [0.25] });
        let grey = from_timm(&json!({ "mean": [0.25, 0.5, 0.75], "std": [0.5] }), 1).unwrap();
        assert_eq!((grey.mean, grey.deviation), (vec![0.5], vec![0.5]));
        let found = [from_file(&convnext), from_file(&torchvision), from_timm(&timm, 3)].map(Result::unwrap);
        for picture in &found {
            assert_eq!(
                (picture.resize, picture.crop),
                (Some(Resize::ShorterSide(256)), Some([224, 224]))
            );
        }
        let roundings = found.each_ref().map(|picture| picture.crop_rounding);
        assert_eq!(roundings, [Rounding::Down, Rounding::Nearest, Rounding::Nearest]);
        assert_eq!((&found[1].mean, &found[1].deviation), (&vec![0.5], &vec![0.25]));
        assert_eq!(found[1], found[2]);
    }

    #[test]
    fn numbers_from_minus_one_and_bytes_as_they_are() {
        let offset =
            json!({ "rescale_factor": 0.007_843_137, "rescale_offset": true, "do_normalize": false });
        let offset = from_file(&offset).unwrap();
        assert_eq!((offset.mean, offset.scale.is_some()), (vec![1.0], true));
        let bytes = from_file(&json!({ "do_rescale": false, "do_flip_channel_order": true })).unwrap();
        assert_eq!((bytes.scale, bytes.colour), (Some(1.0), Colour::Bgr));
        for refused in [
            json!({ "do_pad": true }),
            json!({ "size": { "longest_edge": 9 } }),
            json!({ "resample": 9 }),
            json!({ "size": 640, "size_divisor": 32 }),
        ] {
            assert!(from_file(&refused).is_err(), "{refused}");
        }
    }
}
