//! What the package of a text generator in safetensors has beyond that of other Transformers models.

use std::path::Path;

use fieldmark_protocol::manifest::{Language, Role};
use fieldmark_protocol::runtime::TRANSFORMERS_ENTRY;
use fieldmark_supervisor::Generator;
use serde_json::Value;

use super::files::Artifact;
use super::{Draft, Start, language, transformers};
use crate::transformers::{is_generator, keys};
use crate::{PackageError, files};

/// Keys of `generation_config.json` that change no output.
const INERT: [&str; 3] = ["_from_model_config", "transformers_version", "use_cache"];

/// Whether `import` takes this path for a text generator in safetensors.
#[must_use]
pub fn is_text_generator(path: &Path) -> bool {
    let download = Artifact::find(path)
        .ok()
        .and_then(|artifact| transformers::find(&artifact));
    download.is_some_and(|model| {
        !model.folder.join("modules.json").exists() && is_generator(&json(&model.folder, TRANSFORMERS_ENTRY))
    })
}

/// Adds `[language]`, the labels, and notes on the model in `folder`.
pub(super) fn describe(draft: &mut Draft, start: &Start, folder: &Path) -> Result<(), PackageError> {
    draft.labels = language::labels(&start.labels).map_err(|detail| PackageError::File {
        path: start.from.clone(),
        detail,
    })?;
    for output in &mut draft.outputs {
        output.role = (!draft.labels.is_empty()).then_some(Role::Class);
    }
    let config = json(folder, TRANSFORMERS_ENTRY);
    let positions = config.get("max_position_embeddings").or(config.get("n_ctx"));
    draft.language = Some(Language {
        context: positions
            .and_then(|tokens| u32::try_from(tokens.as_u64()?).ok())
            .filter(|tokens| *tokens > 0),
        instruction: start.instruction.clone().unwrap_or_default(),
        ..Language::default()
    });
    (draft.sample, draft.sampled) = (None, true);
    let tokenizer = json(folder, "tokenizer_config.json");
    if tokenizer.get("chat_template").is_none_or(Value::is_null)
        && !folder.join("chat_template.jinja").exists()
    {
        let note = "the model has no chat template, so messages are joined with blank lines";
        draft.notes.push(note.to_owned());
    }
    let generation = json(folder, "generation_config.json");
    let stated = generation
        .as_object()
        .into_iter()
        .flatten()
        .filter(|(_, value)| !keys::is_unset(value));
    let is_ignored = |key: &&String| {
        !Generator::CONFIG_KEYS
            .split(' ')
            .chain(INERT)
            .any(|known| known == *key)
    };
    let ignored = Vec::from_iter(stated.map(|(key, _)| key).filter(is_ignored));
    if !ignored.is_empty() {
        draft.notes.push(format!(
            "generation_config.json: {ignored:?} not applied; decoding is greedy or sampled, up to the request's token limit"
        ));
    }
    Ok(())
}

/// Null for a file that is missing or malformed, which the checkpoint's own check reports.
fn json(folder: &Path, file: &str) -> Value {
    let text = files::read_text(&folder.join(file)).unwrap_or_default();
    keys::parse(&text).unwrap_or_default()
}
