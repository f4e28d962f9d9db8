//! What an app needs beside `model.ort`: a README, the description, the tokenizer, the card and the terms.

use std::path::Path;

use fieldmark_package::{Package, place};
use fieldmark_protocol::manifest::CARD_FILE;
use fieldmark_protocol::release::{Release, TensorSpec};
use serde_json::{Value, json};

use crate::error::write;
use crate::tokens::Tokens;
use crate::{Description, ExportError, site};

/// Writes these files into `folder`. `version` is that of the ONNX Runtime that wrote the model.
///
/// # Errors
/// [`ExportError::Io`].
pub fn write_beside(
    package: &Package,
    release: &Release,
    description: &Description,
    version: &str,
    folder: &Path,
) -> Result<(), ExportError> {
    let copy = |from: &str, to: &str| {
        let target = folder.join(to);
        place::copy(&package.folder().join(from), &target).map_err(ExportError::io(&target))
    };
    copy(CARD_FILE, "model-card.md")?;
    if let Some(tokenizer) = &package.manifest().tokenizer {
        copy(&tokenizer.file, "tokenizer.json")?;
    }
    for (name, text) in site::terms(package)? {
        write(&folder.join(name), text)?;
    }
    write(&folder.join("model.json"), json!(description).to_string())?;
    let inputs = match &description.tokens {
        Some(tokens) => texts(tokens, release),
        None => {
            let each = release.inputs.iter().enumerate();
            each.map(|(at, spec)| input(package, description, at, spec))
                .collect::<Vec<_>>()
                .join("\n")
        }
    };
    let first = description
        .tokens
        .as_ref()
        .and_then(|tokens| tokens.inputs.first());
    let readme = format!(
        include_str!("mobile.md"),
        title = description.title,
        licence = release.license,
        version = version,
        input = first
            .map(|input| &input.name)
            .or(release.inputs.first().map(|input| &input.name))
            .map_or("", String::as_str),
        inputs = inputs,
        outputs = release
            .outputs
            .iter()
            .map(|spec| format!("- {}", named(spec)))
            .collect::<Vec<_>>()
            .join("\n"),
        answer = answer(&description.answer),
    );
    write(&folder.join("README.md"), readme)
}

fn named(spec: &TensorSpec) -> String {
    format!("`{}`: {} {:?}", spec.name, spec.datatype, spec.shape)
}

/// A member as text; empty where there is none.
fn said(value: &Value, pointer: &str) -> String {
    match value.pointer(pointer) {
        Some(Value::String(text)) => text.clone(),
        None | Some(Value::Null) => String::new(),
        Some(other) => other.to_string(),
    }
}

fn input(package: &Package, description: &Description, at: usize, spec: &TensorSpec) -> String {
    let own = package
        .manifest()
        .inputs
        .iter()
        .find(|input| input.name == spec.name);
    let steps = match description.inputs.get(at).and_then(|input| input.get("picture")) {
        Some(recipe) => picture(recipe),
        None => {
            let column = |name: &String| match own.and_then(|own| own.categories.get(name)) {
                Some(words) if spec.datatype == "BYTES" => format!("`{name}`, one of {words:?}"),
                Some(words) => {
                    format!("`{name}`, as its zero-based index in {words:?}; unknown categories are NaN")
                }
                None => format!("`{name}`"),
            };
            let columns = own.iter().flat_map(|own| match own.columns.as_slice() {
                [] => own.categories.keys().collect(),
                named => named.iter().collect::<Vec<_>>(),
            });
            columns.map(column).collect()
        }
    };
    let steps = steps
        .iter()
        .zip(1..)
        .map(|(step, number)| format!("\n  {number}. {step}"));
    let steps: Vec<String> = steps.collect();
    let plain = if steps.is_empty() {
        ", no preprocessing"
    } else {
        ""
    };
    format!("- {}{plain}{}", named(spec), steps.concat())
}

fn picture(recipe: &Value) -> Vec<String> {
    let of = |pointer| said(recipe, pointer);
    let filter = format!(
        "matching Pillow's `{}` filter, which antialiases when downscaling",
        of("/filter")
    );
    let colours = match (of("/channels").as_str(), of("/swapped").as_str()) {
        ("1", _) => "grey (0.299 R + 0.587 G + 0.114 B)",
        (_, "true") => "BGR",
        _ => "RGB",
    };
    let mut steps = vec![format!(
        "Apply the image's Exif orientation, composite transparent pixels onto white, and convert it to {colours}."
    )];
    match recipe.get("resize") {
        Some(Value::Number(side)) => steps.push(format!(
            "Resize the shorter side to {side}, keeping the aspect ratio (rounding: {}), {filter}.",
            of("/resize_rounding")
        )),
        Some(sides @ Value::Array(_)) => {
            steps.push(format!("Resize it to height and width {sides}, {filter}."))
        }
        _ => {}
    }
    if !of("/crop").is_empty() {
        steps.push(format!(
            "Centre-crop it to height and width {} (rounding: {}).",
            of("/crop"),
            of("/crop_rounding")
        ));
    }
    let size = format!("[{},{}]", of("/height"), of("/width"));
    if size != "[,]" && size != of("/crop") && !(of("/crop").is_empty() && size == of("/resize")) {
        steps.push(format!("Resize it to height and width {size}, {filter}."));
    }
    steps.push(format!(
        "Transform each pixel value (0 to 255) as {}.",
        of("/scaling")
    ));
    let order = match of("/channels_last").as_str() {
        "true" => "Write the values in channels-last order (HWC).",
        _ => "Write the values in channels-first order (CHW).",
    };
    steps.push(order.to_owned());
    steps
}

fn texts(tokens: &Tokens, release: &Release) -> String {
    let input = |input: &crate::tokens::TokenInput| {
        let length = input.length.map_or("-1]".to_owned(), |length| {
            format!("{length}], padded with the padding token and an attention mask of 0")
        });
        format!("- `{}`: {} [1, {length}\n", input.name, input.datatype)
    };
    let what = if release.inputs.len() == 2 {
        "both texts as a pair"
    } else {
        "the text"
    };
    let prefix = match tokens.prefix.as_str() {
        "" => String::new(),
        prefix => format!(" Prepend {prefix:?} to the (first) text."),
    };
    let most = tokens
        .length_max
        .map_or("the length set in that file, or 512 tokens".to_owned(), |most| {
            format!("{most} tokens")
        });
    format!(
        "{}\nEncode {what} with `tokenizer.json`, using a port of Hugging Face's `tokenizers`. Add special tokens and truncate \
         to\n{most}.{prefix} To test the port, use the edge cases and expected tokens under `tokens.checks` in `model.json`.",
        tokens.inputs.iter().map(input).collect::<String>()
    )
}

fn answer(reading: &Value) -> String {
    let of = |pointer| said(reading, pointer);
    let labels = "The labels are `answer.labels` in `model.json`, in order.";
    match of("/kind").as_str() {
        "classes" if of("/scores/output").is_empty() => {
            format!("`{}` is the predicted class. {labels}", of("/name/output"))
        }
        "classes" => {
            let (scores, role) = (of("/scores/output"), of("/scores/role"));
            let are = match role.as_str() {
                "probabilities" => "probabilities",
                "logits" => "logits (apply softmax to get probabilities)",
                _ => "scores",
            };
            match of("/scores/width").as_str() {
                "1" => format!("`{scores}` is the score of the second of two classes ({role}). {labels}"),
                _ => format!("`{scores}` contains {are}; the argmax is the predicted class. {labels}"),
            }
        }
        "labels" => {
            let sigmoid = if of("/logits") == "true" {
                "the sigmoid of "
            } else {
                ""
            };
            format!(
                "A label is predicted when {sigmoid}its value in `{}` is at least 0.5. {labels}",
                of("/output")
            )
        }
        "number" => format!("`{}` is the predicted value.", of("/output")),
        _ => "The outputs are neither classes nor a single value; see `model-card.md`.".to_owned(),
    }
}
