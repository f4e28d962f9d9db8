//! What this package decides about a model, as JSON, for pages and apps that make inputs and read outputs themselves.

use fieldmark_images::Middle;
use fieldmark_protocol::manifest::{Input, Resize, Role, Rounding};
use fieldmark_tensors::Datatype;
use serde_json::{Value, json};

use crate::outputs::Share;
use crate::picture::{Layout, Pixels, scale};
use crate::schema::Rows;
use crate::{Classifier, Independent, PixelRange, Regressor, Signature};

/// How a picture becomes an input; `None` if it takes none. Sizes are height, then width. `tables` has, for each channel,
/// the bytes of the 256 elements that a pixel's values become.
#[must_use]
pub fn picture(input: &Input, range: Option<PixelRange>) -> Option<Value> {
    let datatype = Datatype::parse(&input.datatype)?;
    let (pixels, rows) = Pixels::new(input, datatype, range, None)?;
    let rounding = |is_down: bool| if is_down { "down" } else { "nearest" };
    let resize = pixels.resize.map(|resize| match resize {
        Resize::ShorterSide(side) => json!(side),
        Resize::Exactly(sides) => json!(sides),
    });
    let rows = match rows {
        Rows::Free => Some(1),
        Rows::Fixed(rows) => Some(rows),
        Rows::One => None,
    };
    Some(json!({
        "rows": rows,
        "sizes": pixels.sizes,
        "channels": pixels.channels,
        "channels_last": pixels.layout == Layout::ChannelsLast,
        "swapped": pixels.swapped,
        "height": pixels.height,
        "width": pixels.width,
        "resize": resize,
        "resize_rounding": rounding(pixels.resize_rounding == Rounding::Down),
        "crop": pixels.crop.map(|(width, height)| [height, width]),
        "crop_rounding": rounding(pixels.middle == Middle::Before),
        "filter": format!("{:?}", pixels.filter).to_lowercase(),
        "scaling": scaling(input, datatype, range),
        "tables": pixels.table,
    }))
}

/// How outputs are read, as [`crate::predictions`] does. Its `kind` is `labels` (several may hold), `classes`, `number` or
/// `outputs`.
#[must_use]
pub fn answer(signature: &Signature) -> Value {
    if let Some(found) = Independent::new(signature) {
        return json!({ "kind": "labels", "labels": found.labels, "output": found.output, "logits": found.are_logits });
    }
    let classifier = Classifier::new(signature, &[]).ok();
    if let Some(found) = classifier.filter(|found| !found.assumed && !found.classes.is_empty()) {
        let scores = found.scores.map(|scores| {
            let (Share::Each(width) | Share::Whole(width)) = scores.share;
            json!({ "output": scores.output, "width": width, "role": scores.role.map(Role::name) })
        });
        let name = found
            .name
            .map(|name| json!({ "output": name.output, "by_label": name.by_label }));
        let threshold = found
            .threshold
            .map(|(class, at)| json!({ "class": class, "cutoff": at.cutoff() }));
        return json!({ "kind": "classes", "labels": found.classes, "scores": scores, "name": name, "threshold": threshold });
    }
    match Regressor::new(signature) {
        Ok(found) => json!({ "kind": "number", "output": found.output }),
        Err(_) => json!({ "kind": "outputs" }),
    }
}

/// What the tables hold, as a formula for people.
fn scaling(input: &Input, datatype: Datatype, range: Option<PixelRange>) -> String {
    if let (Some(PixelRange { low, high }), None) = (range, &input.picture) {
        return format!("{low} + value / 255 × {}", high - low);
    }
    let picture = input.picture.clone().unwrap_or_default();
    let scaled = format!("value × {}", scale(&picture, datatype));
    let or = |values: Vec<f64>, other| if values.is_empty() { vec![other] } else { values };
    if picture.mean.is_empty() && picture.deviation.is_empty() {
        return scaled;
    }
    format!(
        "({scaled} − {:?}) / {:?}, per channel",
        or(picture.mean, 0.0),
        or(picture.deviation, 1.0)
    )
}
