//! PEFT adapters, which are refused with the command that merges them into their base model.

use std::path::Path;

use super::{PEFT_CONFIG, is_loaded, keys};
use crate::files;

const WEIGHTS: &str = "adapter_model.safetensors";
/// PEFT saves a classifier's last layer, but not its number of labels.
const LABELS: &str = ", num_labels=next(len(w) for k, w in peft.load_peft_weights(d).items() \
    if k.endswith(('.classifier.weight', '.classifier.out_proj.weight', '.score.weight')))";

/// The files of a repository that merging needs; none unless it is an adapter in safetensors.
#[must_use]
pub fn needed(paths: &[String]) -> Vec<String> {
    let is_own = |path: &&String| [PEFT_CONFIG, WEIGHTS].contains(&path.as_str());
    let is_adapter = paths.iter().filter(is_own).count() == 2;
    paths
        .iter()
        .filter(|path| is_adapter && (is_own(path) || is_loaded(path)))
        .cloned()
        .collect()
}

/// How to merge the adapter in `folder`, if it has one. No text of the adapter's files becomes part of the command.
#[must_use]
pub fn refusal(folder: &Path) -> Option<String> {
    let path = Some(folder.join(PEFT_CONFIG)).filter(|path| path.is_file())?;
    let config = keys::parse(&files::read_text(&path).ok()?).unwrap_or_default();
    let (class, labels) = match config.get("task_type").and_then(|task| task.as_str()) {
        Some("SEQ_CLS") => ("ForSequenceClassification", LABELS),
        Some("TOKEN_CLS") => ("ForTokenClassification", LABELS),
        Some("CAUSAL_LM") => ("ForCausalLM", ""),
        Some("SEQ_2_SEQ_LM") => ("ForSeq2SeqLM", ""),
        Some("FEATURE_EXTRACTION") => ("ForFeatureExtraction", ""),
        _ => ("", ""),
    };
    let has_processor = ["tokenizer_config.json", "preprocessor_config.json"]
        .iter()
        .any(|file| folder.join(file).is_file());
    let processor = if has_processor { "d" } else { "m.name_or_path" };
    let naming = match class {
        "ForSequenceClassification" => {
            "; an adapter stores no class names, so add --labels with them, in the order of training"
        }
        _ => "",
    };
    let directory = folder.display().to_string().replace('\'', r"'\''");
    Some(format!(
        "this is a PEFT (LoRA) adapter; install peft, merge the adapter into its base model with `python3 -c \"import peft, shutil, \
         sys, transformers; d = sys.argv[1]; m = peft.AutoPeftModel{class}.from_pretrained(d{labels}).merge_and_unload(); \
         shutil.copytree(d, 'merged', ignore=shutil.ignore_patterns('adapter_*', 'checkpoint-*', '.*'), copy_function=shutil.copyfile); \
         m.save_pretrained('merged'); transformers.AutoProcessor.from_pretrained({processor}).save_pretrained('merged')\" \
         '{directory}'`, then run `fieldmark import --from merged`{naming}"
    ))
}
