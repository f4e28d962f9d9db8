//! Tasks of other tools: promptfoo's `promptfooconfig.yaml` and lm-eval's YAML. What is not supported is named by its line.

mod lm_eval;
mod promptfoo;
mod yaml;

use std::path::Path;

use crate::{Loaded, TaskError};
use yaml::Source;
pub(crate) use yaml::parse_yaml;

/// Reads a YAML file, and tells by its keys which tool's it is.
pub(crate) fn read(path: &Path, text: &str) -> Result<Loaded, TaskError> {
    let source = match Source::new(path, text) {
        Err(_) if lm_eval::is_task(path, text) => return lm_eval::read(path, text),
        source => source?,
    };
    if promptfoo::is_configuration(&source) {
        promptfoo::read(&source)
    } else if lm_eval::is_task(path, text) {
        lm_eval::read(path, text)
    } else {
        let detail =
            "expected a promptfoo configuration (with prompts) or an lm-eval task (with doc_to_text)";
        Err(source.wrong(1, detail))
    }
}
