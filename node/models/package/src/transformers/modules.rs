//! The modules of a Sentence Transformers model. That library imports the class that `modules.json` names; the adapter
//! implements `Pooling`, `Dense`, `LayerNorm` and `Normalize` itself, and anything that it would compute differently is rejected.

use std::collections::BTreeMap;

use fieldmark_protocol::runtime::TRANSFORMERS_ENTRY;
use serde_json::{Value, json};

use super::WEIGHTS;
use super::keys::is_unset;

const MODULES: &str = "modules.json";
const TRANSFORMER_CONFIG: &str = "sentence_bert_config.json";
/// The modules that may follow the transformer.
const KINDS: [&str; 4] = ["Pooling", "Dense", "LayerNorm", "Normalize"];
const POOLING_MODES: [&str; 6] = [
    "cls",
    "max",
    "mean",
    "mean_sqrt_len_tokens",
    "weightedmean",
    "lasttoken",
];

/// A file, and what is wrong with it.
type Problem = (String, String);

/// Whether a directory is named as Sentence Transformers names those of supported modules: `2_Dense`.
pub(super) fn is_directory(name: &str) -> bool {
    let parts = name.split_once('_');
    parts.is_some_and(|(number, kind)| number.parse::<u8>().is_ok() && KINDS.contains(&kind))
}

/// Checks the modules, and returns the dimension of the embeddings. `None` if the model has no modules after its transformer.
pub(super) fn check(configs: &BTreeMap<&str, Value>, listed: &[String]) -> Result<Option<i64>, Problem> {
    let Some(modules) = configs.get(MODULES) else {
        return Ok(None);
    };
    if let Some(key) = configs.get(TRANSFORMER_CONFIG).and_then(unsupported_setting) {
        return Err(unsupported(TRANSFORMER_CONFIG, &format!("a custom '{key}'")));
    }
    let modules = modules
        .as_array()
        .ok_or_else(|| (MODULES.to_owned(), "expected a list".to_owned()))?;
    let mut dimension = None;
    for (position, module) in modules.iter().enumerate() {
        let text = |key: &str| module.get(key).and_then(Value::as_str).unwrap_or_default();
        let (class, directory) = (text("type"), text("path"));
        let kind = class
            .strip_prefix("sentence_transformers.")
            .and_then(|name| name.rsplit('.').next());
        let is_supported = match (position, kind) {
            (0, kind) => kind == Some("Transformer") && directory.is_empty(),
            (_, Some(kind)) => {
                is_directory(directory) && KINDS.contains(&kind) && (position == 1) == (kind == "Pooling")
            }
            (_, None) => false,
        };
        if !is_supported {
            let what = format!("the module {class:?} in {directory:?} at position {position}");
            return Err(unsupported(MODULES, &what));
        }
        let (file, weights) = (
            format!("{directory}/{TRANSFORMERS_ENTRY}"),
            format!("{directory}/{WEIGHTS}"),
        );
        if matches!(kind, Some("Dense" | "LayerNorm")) && !listed.contains(&weights) {
            let fix =
                "load the model with sentence-transformers and save it again, which converts pickled weights";
            return Err((weights, format!("the layer has no safetensors weights; {fix}")));
        }
        let config = configs
            .get(file.as_str())
            .filter(|_| position > 0)
            .unwrap_or(&Value::Null);
        let is_other = |key: &&str| {
            config
                .get(key)
                .is_some_and(|name| !name.is_null() && name != "sentence_embedding")
        };
        if let Some(key) = ["module_input_name", "module_output_name"]
            .into_iter()
            .find(is_other)
        {
            return Err(unsupported(&file, &format!("a custom '{key}'")));
        }
        let found = match kind {
            Some("Pooling") => pooled_dimension(config),
            Some("Dense") => config.get("out_features").and_then(Value::as_i64),
            _ => continue,
        };
        let invalid = || {
            (
                file,
                "the file is missing, or has no valid dimension or pooling mode".to_owned(),
            )
        };
        dimension = Some(found.filter(|size| *size > 0).ok_or_else(invalid)?);
    }
    let model = configs.get("config_sentence_transformers.json");
    let truncated = model.and_then(|model| model.get("truncate_dim")?.as_i64());
    Ok(dimension.map(|full| truncated.map_or(full, |kept| kept.min(full))))
}

fn unsupported(file: &str, what: &str) -> Problem {
    let fix = "which the runtime 'transformers' does not support; package the model with a predict.py";
    (file.to_owned(), format!("the model has {what}, {fix}"))
}

/// The first setting of the transformer module that the adapter does not implement. Among them are keyword arguments for the
/// loaders, and the name of the method that is called.
fn unsupported_setting(config: &Value) -> Option<&str> {
    let forward = |output: &str| json!({ "text": { "method": "forward", "method_output_name": output } });
    let is_supported = |key: &str, value: &Value| match key {
        "max_seq_length" | "do_lower_case" | "unpad_inputs" => true,
        "transformer_task" => value == "feature-extraction" || value == "sequence-classification",
        "modality_config" => [forward("last_hidden_state"), forward("logits")].contains(value),
        "module_output_name" => value == "token_embeddings" || value == "scores",
        _ => is_unset(value),
    };
    let mut entries = config.as_object()?.iter();
    entries
        .find(|(key, value)| !is_supported(key, value))
        .map(|(key, _)| key.as_str())
}

fn pooled_dimension(config: &Value) -> Option<i64> {
    let is_mode = |mode: &Value| POOLING_MODES.iter().any(|known| mode == known);
    let is_legacy_mode =
        |(key, value): &(&String, &Value)| key.starts_with("pooling_mode_") && **value == true;
    let modes = match config.get("pooling_mode") {
        Some(Value::Array(modes)) => modes.iter().all(is_mode).then_some(modes.len())?,
        Some(mode) => is_mode(mode).then_some(1)?,
        None => config.as_object()?.iter().filter(is_legacy_mode).count().max(1),
    };
    let keys = ["embedding_dimension", "word_embedding_dimension"];
    let width = keys.iter().find_map(|key| config.get(key)?.as_i64())?;
    width.checked_mul(i64::try_from(modes).ok()?)
}
