//! Tasks of other tools: promptfoo's `promptfooconfig.yaml` and lm-eval's YAML. What is not supported is named by its line.

mod lm_eval;
mod promptfoo;
mod yaml;

use std::path::Path;

use crate::{Loaded, TaskError};
use yaml::Source;

/// Top-level keys that identify a file of lm-eval.
const LM_EVAL_KEYS: [&str; 5] = ["doc_to_text", "include", "task", "output_type", "dataset_path"];

/// Reads a YAML file, and tells by its keys which tool's it is.
pub(crate) fn read(path: &Path, text: &str) -> Result<Loaded, TaskError> {
    let source = Source::new(path, text)?;
    if source.root.get("prompts").is_some() {
        promptfoo::read(&source)
    } else if LM_EVAL_KEYS.iter().any(|key| source.root.get(key).is_some()) {
        lm_eval::read(source, text)
    } else {
        let detail =
            "expected a promptfoo configuration (with prompts) or an lm-eval task (with doc_to_text)";
        Err(source.wrong(1, detail))
    }
}
