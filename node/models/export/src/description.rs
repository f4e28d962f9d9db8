//! `model.json`: how each input is made and the answer is read, and what Fieldmark answers on the sample.
//!
//! It says what `fieldmark-prediction` has decided, so that the page and apps decide nothing themselves.

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use fieldmark_package::Package;
use fieldmark_prediction::{PixelRange, Signature, recipe};
use fieldmark_protocol::manifest::Input;
use fieldmark_protocol::release::Release;
use fieldmark_tensors::{Datatype, Tensor, element_count};
use serde::Serialize;
use serde_json::{Value, json};

use crate::ExportError;
use crate::tokens::Tokens;

/// Most numbers without names that get a field each; more are written as a list.
const FIELDS_MAX: usize = 12;
/// Sides of a square of numbers that is drawn with a finger.
const PAD_SIDES: std::ops::RangeInclusive<usize> = 4..=64;

/// What is written as `model.json`.
#[derive(Debug, Clone, Serialize)]
pub struct Description {
    /// `name@version`.
    pub title: String,
    pub(crate) inputs: Vec<Value>,
    outputs: Vec<String>,
    pub(crate) answer: Value,
    /// How texts become the graph's inputs, where the package has a tokenizer.
    pub tokens: Option<Tokens>,
    sample: Value,
}

impl Description {
    /// Of a package with its sample and the `outputs` that Fieldmark has for that. With a `range`, an input of numbers takes
    /// pictures, as in `fieldmark run`.
    ///
    /// # Errors
    /// [`ExportError::Input`] for an input that cannot be made.
    pub fn new(
        package: &Package,
        release: &Release,
        outputs: &[Tensor],
        range: Option<PixelRange>,
    ) -> Result<Self, ExportError> {
        let signature = Signature::new(release, Some(package.manifest()));
        let sample = package.sample()?;
        let is_text = |input: &Input| input.datatype == "BYTES" && input.categories.is_empty();
        let form = Form {
            is_prose: signature.inputs.len() <= 2 && signature.inputs.iter().all(is_text),
            is_of_pictures: release.task.starts_with("image-"),
            range,
        };
        let (mut inputs, mut given) = (Vec::new(), Vec::new());
        for input in &signature.inputs {
            let tensor = sample.iter().find(|tensor| tensor.name == input.name);
            let tensor = tensor.ok_or_else(|| unfit(input, "is missing from the sample input"))?;
            inputs.push(form.control(input, tensor)?);
            given.push(stored(tensor));
        }
        Ok(Self {
            inputs,
            outputs: outputs.iter().map(|output| output.name.clone()).collect(),
            answer: recipe::answer(&signature),
            tokens: None,
            sample: json!({ "inputs": given, "outputs": outputs.iter().map(stored).collect::<Vec<_>>() }),
            title: signature.title,
        })
    }

    pub(crate) fn takes_pictures(&self) -> bool {
        self.inputs.iter().any(|input| input.get("picture").is_some())
    }

    /// What the page takes, in a few words.
    #[must_use]
    pub fn takes(&self) -> &'static str {
        let any = |key: &str| {
            self.inputs.iter().any(|input| {
                input
                    .get(key)
                    .is_some_and(|value| !value.is_null() && *value != false)
            })
        };
        match self.inputs.len() {
            _ if self.takes_pictures() => "a photo",
            _ if any("pad") => "a drawing, or its pixel values",
            1 if any("prose") => "a text",
            _ if any("prose") => "two texts",
            _ => "one record, entered in a form",
        }
    }
}

/// A tensor in JSON: its texts, or its bytes, little endian.
pub(crate) fn stored(tensor: &Tensor) -> Value {
    let (key, content) = if tensor.datatype == Datatype::Bytes {
        let texts = tensor.text_elements().iter();
        (
            "texts",
            texts
                .map(|text| Value::from(String::from_utf8_lossy(text)))
                .collect(),
        )
    } else {
        (
            "base64",
            Value::from(BASE64_STANDARD.encode(tensor.elements.to_bytes())),
        )
    };
    json!({ "name": tensor.name, "datatype": tensor.datatype.name(), "shape": tensor.shape, key: content })
}

/// What decides about the controls of all inputs.
struct Form {
    is_prose: bool,
    is_of_pictures: bool,
    range: Option<PixelRange>,
}

impl Form {
    fn control(&self, input: &Input, sample: &Tensor) -> Result<Value, ExportError> {
        let is_picture = input.picture.is_some() || self.range.is_some();
        let may_be = input.shape.len() == 4 && input.columns.is_empty();
        match recipe::picture(input, self.range) {
            Some(picture) if is_picture || may_be => {
                Ok(json!({ "name": input.name, "datatype": input.datatype, "picture": picture }))
            }
            None if is_picture => Err(unfit(input, "has a datatype or shape that cannot hold an image")),
            _ => self.fields(input, sample),
        }
    }

    /// A record is `count` values, which stand `repeats` times in a tensor of `shape`; a list may have a free length, -1.
    fn fields(&self, input: &Input, sample: &Tensor) -> Result<Value, ExportError> {
        let counts_records = input.shape.len() > 1 || input.shape == [-1] || input.columns.len() == 1;
        let first = usize::from(counts_records);
        let rows = input
            .shape
            .first()
            .filter(|_| counts_records)
            .map(|rows| (*rows).max(1));
        let mut sizes = sample.shape.get(first..).unwrap_or_default().to_vec();
        let count = element_count(&sizes).ok().filter(|count| *count > 0);
        let count = count.ok_or_else(|| {
            unfit(
                input,
                "is empty in the sample input, so the shape of a record is unknown",
            )
        })?;
        let is_text = sample.datatype == Datatype::Bytes;
        let free = input.shape.iter().skip(first).position(|size| *size < 0);
        let names = match count {
            _ if !input.columns.is_empty() => input.columns.clone(),
            _ if !is_text && (free.is_some() || count > FIELDS_MAX) => Vec::new(),
            1 => vec![input.name.clone()],
            _ => (1..=count).map(|at| format!("{} {at}", input.name)).collect(),
        };
        if let Some(size) = free.and_then(|at| sizes.get_mut(at)) {
            *size = -1;
        }
        let column = |name: &String| json!({ "name": name, "categories": input.categories.get(name).cloned().unwrap_or_default() });
        Ok(json!({
            "name": input.name,
            "datatype": input.datatype,
            "shape": rows.into_iter().chain(sizes).collect::<Vec<_>>(),
            "repeats": rows.unwrap_or(1),
            "count": count,
            "columns": names.iter().map(column).collect::<Vec<_>>(),
            "prose": self.is_prose && count == 1,
            "pad": pad(sample, count).filter(|_| self.is_of_pictures && names.is_empty() && free.is_none()),
        }))
    }
}

/// A pad for the pixels of a square. Nothing states their range: paper is the sample's corner, and ink its value farthest
/// from that.
fn pad(sample: &Tensor, count: usize) -> Option<Value> {
    let side = Some(count.isqrt()).filter(|side| side * side == count && PAD_SIDES.contains(side))?;
    let numbers = sample.numbers();
    let paper = *numbers.first()?;
    let far = |number: &f64| (number - paper).abs();
    let ink = numbers
        .iter()
        .max_by(|one, other| far(one).total_cmp(&far(other)))?;
    far(ink)
        .is_normal()
        .then(|| json!({ "side": side, "paper": paper, "ink": ink }))
}

fn unfit(input: &Input, problem: &'static str) -> ExportError {
    let name = input.name.clone();
    ExportError::Input { name, problem }
}
