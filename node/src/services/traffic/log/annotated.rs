//! The logs of structured kinds.

use fieldmark_node_data::DataKind;
use fieldmark_prediction::{Decoder, Settings, Structured};
use fieldmark_results::traffic::ServedModel;

use super::{Fields, Known, ModelOptions, Target};
use crate::services::traffic::structured;

/// The model of a log that states a structured kind, unless it is known as another model.
pub(super) fn model(options: &ModelOptions, known: &Known) -> Option<ServedModel> {
    let Some(Target::Structured(kind)) = options.target else {
        return None;
    };
    let (name, version) = options.name.split_once('@').unwrap_or((&options.name, ""));
    match &known.model {
        None => Some(ServedModel::structured(
            name.trim_end_matches(":latest"),
            version,
            kind.structured()?.name,
            None,
            None,
        )),
        Some(model) => {
            structured::ranking_variant(model, known.signature.as_ref().filter(|_| model.kind.is_none())?)
        }
    }
}

/// What checks the predictions of a model; `None` unless it is of a structured kind.
pub(super) fn scorer(
    model: &ServedModel,
    options: &ModelOptions,
    names: &Fields<String>,
) -> Result<Option<Decoder>, String> {
    let Some(info) = structured::kind(model) else {
        return Ok(None);
    };
    let (decoder, kind) = (structured::scorer(info, Settings::default())?, info.name);
    if !options.mapping.labels.is_empty() {
        let [label_map] = options.syntax.options(["label-map VALUE=CLASS"]);
        return Err(format!("{label_map} does not apply to {kind}; remove it"));
    }
    if !names.inputs.is_empty()
        && decoder
            .structured()
            .is_some_and(|model| model.data() != DataKind::Texts)
    {
        return Err(format!(
            "a {kind} log cannot hold inputs, so no rival can be run on it; log each model's predictions without inputs"
        ));
    }
    Ok(Some(decoder))
}

/// A valid prediction.
pub(super) fn prediction(model: &dyn Structured, cell: &str) -> Result<String, String> {
    let why = match structured::check_prediction(model, cell) {
        _ if structured::is_cut(cell) => "it must be shorter than 64 KiB".to_owned(),
        Err(why) => why,
        // A kind that takes any text would score the JSON as words.
        Ok(()) if structured::check_prediction(model, "").is_ok() && structured::nested(cell).is_some() => {
            "expected plain text".to_owned()
        }
        Ok(()) => return Ok(cell.to_owned()),
    };
    Err(format!(
        "invalid prediction: {why:.200}; docs/guides/model-kinds.md shows the format"
    ))
}
