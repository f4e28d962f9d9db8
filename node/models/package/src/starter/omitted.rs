//! Names what an import leaves out. The lists hold what is used or changes no output, so anything new is reported.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use fieldmark_protocol::manifest::CARD_FILE;
use serde_json::Value;

use super::files::Artifact;
use super::{Draft, beside, sentences, with_task};
use crate::files;
use crate::origin::ORIGIN_FILE;
use crate::transformers::Task;

// Keys of the files that Fieldmark interprets itself. `key=value` covers only that value, and `*` any start.
const MODEL: &str =
    "__version__ model_type similarity_fn_name=cosine similarity_fn_name=dot similarity_fn_name=dot_product";
const ACTIVATION: &str = "version *=torch.nn.modules.linear.Identity *=torch.nn.Identity";
const TRANSFORMER: &str =
    "max_seq_length do_lower_case=false unpad_inputs transformer_task modality_config module_output_name";
const MODULE: &str = "idx name path type";
const POOLING: &str = "embedding_dimension word_embedding_dimension include_prompt pooling_mode pooling_mode_cls_token \
    pooling_mode_max_tokens pooling_mode_mean_tokens pooling_mode_mean_sqrt_len_tokens pooling_mode_weightedmean_tokens \
    pooling_mode_lasttoken";
const LAYER: &str = "in_features out_features bias activation_function use_residual dimension module_input_name module_output_name";
/// Mostly what `tokenizer.json` repeats.
const TOKENIZER: &str = "model_max_length *_token *_tokens_decoder additional_special_tokens extra_special_tokens *_class *_file \
    name_or_path backend is_local local_files_only do_lower_case do_basic_tokenize strip_accents tokenize_chinese_chars \
    add_prefix_space trim_offsets errors clean_up_tokenization_spaces max_length stride pad_token_type_id model_input_names \
    *_side=right truncation_strategy=longest_first";
const PREPROCESSOR: &str = "image_processor_type feature_extractor_type processor_class crop_pct crop_size default_to_square \
    do_center_crop do_convert_rgb do_flip_channel_order do_normalize do_rescale do_resize do_pad=false image_mean image_std \
    include_top resample rescale_factor rescale_offset resize_short size size_divisor data_format";
const TORCHVISION: &str = "resize_size crop_size interpolation mean std antialias=true";
const TIMM: &str = "input_size crop_pct crop_mode interpolation mean std label_names num_classes tag custom_load fixed_input_size \
    pool_size first_conv classifier license origin_url paper_ids paper_name";

const MODEL_FILE: &str = "config_sentence_transformers.json";
const TRANSFORMER_FILE: &str = "sentence_bert_config.json";
const MODULES_FILE: &str = "modules.json";

/// The files of a directory and the entries of its subdirectories, sorted. Deeper directories end in `/`.
pub(super) fn listing(folder: &Path) -> Vec<String> {
    let names = |prefix: &str| -> Vec<String> {
        let entries = fs::read_dir(Path::new(".").join(folder).join(prefix))
            .into_iter()
            .flatten()
            .flatten();
        let name = |entry: fs::DirEntry| {
            format!(
                "{prefix}{}{}",
                entry.file_name().display(),
                if entry.path().is_file() { "" } else { "/" }
            )
        };
        entries.map(name).collect()
    };
    let mut listed = Vec::from_iter(names("").into_iter().flat_map(|name| {
        if name.ends_with('/') {
            names(&name)
        } else {
            vec![name]
        }
    }));
    listed.sort();
    listed
}

/// A note on the files that are neither used nor hidden. A directory without a used file is named once.
pub fn other_files(paths: &[String], is_used: impl Fn(&str) -> bool) -> Option<String> {
    fn top(path: &str) -> &str {
        path.split_inclusive('/').next().unwrap_or(path)
    }
    let visible = paths
        .iter()
        .map(String::as_str)
        .filter(|path| !path.starts_with('.'));
    let (used, others): (Vec<_>, Vec<_>) = visible.partition(|path| is_used(path));
    let used = BTreeSet::from_iter(used.into_iter().map(top));
    let names = BTreeSet::from_iter(
        others
            .into_iter()
            .map(|path| if used.contains(top(path)) { path } else { top(path) }),
    );
    (!names.is_empty()).then(|| format!("files not used: {}", Vec::from_iter(names).join(", ")))
}

/// For a Transformers model with the files `taken`. The library itself interprets those that are not listed here.
pub(super) fn in_checkpoint(folder: &Path, taken: &[String], task: Task) -> Vec<String> {
    let folders = [folder.to_owned()];
    let embedding = if matches!(task, Task::Embedding(_)) {
        "prompts default_prompt_name truncate_dim do_lower_case"
    } else {
        ""
    };
    let mut notes = sentence_keys(&folders, embedding);
    let modules = beside::config(&folders, MODULES_FILE);
    let directories = Vec::from_iter(
        modules
            .as_array()
            .into_iter()
            .flatten()
            .skip(1)
            .filter_map(|module| module["path"].as_str()),
    );
    for (position, directory) in directories.iter().enumerate() {
        let file = format!("{directory}/config.json");
        notes.extend(other_keys(
            &file,
            &beside::config(&folders, &file),
            &[if position == 0 { POOLING } else { LAYER }],
        ));
    }
    let is_stray = |path: &str| {
        path.split_once('/')
            .is_some_and(|(directory, file)| !directories.contains(&directory) && !file.ends_with(".jinja"))
    };
    notes.extend(other_files(&listing(folder), |path| {
        taken.iter().any(|file| file == path) && !is_stray(path)
    }));
    let has_template = taken.iter().any(|file| file.contains("chat_template"))
        || beside::config(&folders, "tokenizer_config.json")
            .get("chat_template")
            .is_some();
    if has_template
        && matches!(
            task,
            Task::TextClassification | Task::TokenClassification | Task::Embedding(_)
        )
    {
        notes.push("the chat template is kept, but not applied to this model's texts; format conversations before sending them".to_owned());
    }
    notes
}

/// For an ONNX or TorchScript file. The architecture in `config.json` is part of the graph.
pub(super) fn beside_graph(graph: &Path, draft: &Draft) -> Vec<String> {
    let folders = beside::folders(graph);
    let read = |file: &str| beside::config(&folders, file);
    let (config, pooling) = (
        &read("config.json"),
        sentences::pooling_file(Some(&read(MODULES_FILE))),
    );
    let (mut notes, mut used) = (Vec::new(), vec![CARD_FILE, "config.json", "MLmodel"]);
    if draft.tokenizer.is_some() {
        notes = sentence_keys(&folders, "prompts default_prompt_name");
        used.extend([MODEL_FILE, TRANSFORMER_FILE, MODULES_FILE, beside::TOKENIZER_FILE]);
        for (file, known) in [(pooling.as_str(), POOLING), ("tokenizer_config.json", TOKENIZER)] {
            notes.extend(other_keys(file, &read(file), &[known]));
            used.push(file);
        }
    }
    if draft.inputs.iter().any(|input| input.picture.is_some()) {
        let (file, keys) = (beside::PREPROCESSOR_FILE, read(beside::PREPROCESSOR_FILE));
        notes.extend(other_keys(
            file,
            &keys,
            &[if keys.get("resize_size").is_some() {
                TORCHVISION
            } else {
                PREPROCESSOR
            }],
        ));
        notes.extend(other_keys("config.json", &config["pretrained_cfg"], &[TIMM]));
        used.push(file);
    }
    // Without a configuration or a tokenizer, the directory need not be the model's own.
    if let Some(root) = folders
        .last()
        .filter(|_| !config.is_null() || draft.tokenizer.is_some())
    {
        let used = Vec::from_iter(used.iter().filter_map(|file| beside::find(&folders, file)));
        let is_graph = |path: &str| {
            path.trim_start_matches("onnx/")
                .strip_prefix(&draft.entry)
                .is_some_and(|rest| rest.is_empty() || rest.contains("data"))
        };
        notes.extend(other_files(&listing(root), |path| {
            is_graph(path) || used.contains(&root.join(path))
        }));
    }
    notes
}

/// A note if the source's card is replaced, or if the card that is already in `folder` lacks the task.
pub(super) fn card(
    artifact: &Artifact,
    folder: &Path,
    task: Option<&str>,
    is_copied: bool,
) -> Option<String> {
    if let Ok(kept) = files::read_text(&folder.join(CARD_FILE)) {
        // An import by name completes the card that it wrote.
        let task =
            task.filter(|task| with_task(&kept, task).is_some() && !folder.join(ORIGIN_FILE).exists())?;
        return Some(format!(
            "{CARD_FILE} is kept and states no task; add 'pipeline_tag: {task}' to its header"
        ));
    }
    let has_card =
        matches!(artifact, Artifact::File { within: Some(source), .. } if source.join(CARD_FILE).is_file());
    (has_card && !is_copied).then(|| format!("the source's {CARD_FILE} is not copied, because --license is given or it has no valid header with a licence"))
}

/// Notes on the settings of Sentence Transformers, of which this model also applies the keys `applied`.
fn sentence_keys(folders: &[PathBuf], applied: &str) -> Vec<String> {
    let files = [
        (MODEL_FILE, MODEL),
        (TRANSFORMER_FILE, TRANSFORMER),
        (MODULES_FILE, MODULE),
    ];
    let mut notes = Vec::from_iter(files.iter().filter_map(|(file, known)| {
        other_keys(
            file,
            &beside::config(folders, file),
            &[known, applied, ACTIVATION],
        )
    }));
    let (config, legacy) = (
        beside::config(folders, "config.json"),
        "sbert_ce_default_activation_function",
    );
    let embedded = serde_json::json!([config.get("sentence_transformers"), { legacy: config.get(legacy) }]);
    notes.extend(other_keys("config.json", &embedded, &[ACTIVATION]));
    notes
}

/// A note on the keys of an object, or of a list of objects, that have a value and are in none of the lists.
fn other_keys(file: &str, config: &Value, known: &[&str]) -> Option<String> {
    let is_other = |(key, value): &(&String, &Value)| {
        let text = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
        let pair = format!("{key}={text}");
        let covers = |pattern: &str| {
            let found = if pattern.contains('=') { &pair } else { *key };
            pattern
                .strip_prefix('*')
                .map_or(found == pattern, |end| found.ends_with(end))
        };
        !["null", "[]", "{}"].contains(&text.as_str())
            && !known.iter().flat_map(|list| list.split_whitespace()).any(covers)
    };
    let objects = config
        .as_array()
        .map_or(std::slice::from_ref(config), Vec::as_slice);
    let keys = Vec::from_iter(
        objects
            .iter()
            .filter_map(Value::as_object)
            .flatten()
            .filter(is_other)
            .map(|(key, _)| key.as_str()),
    );
    (!keys.is_empty()).then(|| {
        format!(
            "{file}: keys not applied, which may change outputs: {}",
            keys.join(", ")
        )
    })
}
