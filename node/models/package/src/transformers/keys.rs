//! Configuration keys that make a loader import, run, read or download something.
//!
//! The lists come from the loading code of transformers 5.27, timm 1.0 and sentence-transformers 6.3. Keys are checked at
//! every depth, because sub-configurations are passed to the same constructors. `auto_map` is allowed: it has no effect without
//! `trust_remote_code`, and the runner sees no code that it could name.

use serde_json::Value;

const REMOTE_CODE: &str = "loads code from the repository";
const KERNELS: &str = "downloads and runs compiled kernels";
const OTHER_FILE: &str = "makes the loader read another file";
const RENAMES: &str = "changes what other keys mean";

/// Keys that are rejected unless they are null, false or empty, with what they do.
const REFUSED: [(&str, &str); 32] = [
    ("attribute_map", RENAMES),
    ("sub_configs", RENAMES),
    ("sub_configs_defaults", RENAMES),
    ("max_time", "makes the output depend on the clock"),
    ("custom_pipelines", REMOTE_CODE),
    ("custom_generate", REMOTE_CODE),
    ("trust_remote_code", REMOTE_CODE),
    ("code_revision", REMOTE_CODE),
    ("use_kernels", KERNELS),
    ("kernel_config", KERNELS),
    ("allow_all_kernels", KERNELS),
    (
        "quantization_config",
        "imports a quantisation library and its kernels",
    ),
    (
        "compression_config",
        "imports a quantisation library and its kernels",
    ),
    ("fusion_config", "patches the model's classes"),
    ("compile_config", "runs a compiler"),
    ("distributed_config", "starts distributed processes"),
    ("word_tokenizer_type", "imports an external word segmenter"),
    ("mecab_kwargs", "passes options to an external word segmenter"),
    ("sudachi_kwargs", "passes options to an external word segmenter"),
    ("apply_ocr", "runs Tesseract"),
    ("transformers_weights", OTHER_FILE),
    ("configuration_files", OTHER_FILE),
    ("_configuration_file", OTHER_FILE),
    ("fast_tokenizer_files", OTHER_FILE),
    ("init_inputs", OTHER_FILE),
    ("gguf_file", OTHER_FILE),
    ("sp_model_kwargs", OTHER_FILE),
    ("checkpoint_path", "makes timm unpickle a file"),
    ("pretrained_cfg_overlay", "makes timm load other weights"),
    ("tokenizer_name_or_path", "downloads another repository"),
    ("audio_tokenizer", "downloads another repository"),
    ("repo_path", "downloads another repository"),
];
/// Attention and expert implementations that are part of torch. Other names select a hub kernel or an optional package.
const IMPLEMENTATIONS: [&str; 4] = ["eager", "sdpa", "batched_mm", "grouped_mm"];
/// Values of `dtype` keys, which are looked up as attributes of `torch`.
const DTYPES: [&str; 9] = [
    "float32", "float16", "bfloat16", "float64", "float", "half", "double", "auto", "fp32",
];
/// Classes in `torch.nn` that Sentence Transformers may import as an activation function.
const ACTIVATIONS: [&str; 7] = ["Identity", "Tanh", "ReLU", "GELU", "SiLU", "Sigmoid", "LeakyReLU"];
/// Keys whose value is a class that is looked up in `transformers`, with the endings that its name may have.
const CLASSES: [(&str, &[&str]); 5] = [
    ("tokenizer_class", &["Tokenizer", "Backend"]),
    ("processor_class", &["Processor", "ProcessorWithLM", "Tokenizer"]),
    (
        "image_processor_type",
        &["ImageProcessor", "ImageProcessorPil", "FeatureExtractor"],
    ),
    ("feature_extractor_type", &["FeatureExtractor", "ImageProcessor"]),
    ("video_processor_type", &["VideoProcessor"]),
];
/// Last words of keys that select code. Any such key, including one of a later version, may hold only a plain name.
const SELECTORS: &str =
    "backend callable class cls factory fn function hook impl implementation kernel loader module plugin";
/// Objects whose keys are labels, tensor names or prompt names.
const DATA: [&str; 3] = ["label2id", "weight_map", "prompts"];

/// Parses JSON as Python writes it: `Infinity` and `NaN` become `0`.
pub(crate) fn parse(text: &str) -> Result<Value, String> {
    let (mut plain, mut rest) = (String::with_capacity(text.len()), text);
    let (mut in_string, mut is_escaped) = (false, false);
    loop {
        let word = ["Infinity", "NaN"]
            .iter()
            .find_map(|word| rest.strip_prefix(word));
        if let Some(after) = word.filter(|_| !in_string) {
            plain.push('0');
            rest = after;
        }
        let mut characters = rest.chars();
        let Some(next) = characters.next() else { break };
        in_string ^= next == '"' && !is_escaped;
        is_escaped = in_string && next == '\\' && !is_escaped;
        plain.push(next);
        rest = characters.as_str();
    }
    serde_json::from_str(&plain).map_err(|error| format!("invalid JSON: {error}"))
}

/// Rejects the first unsafe key of the configuration file `file`.
pub(super) fn check(file: &str, config: &Value) -> Result<(), String> {
    let Some((key, effect)) = first_unsafe(config, file) else {
        return Ok(());
    };
    Err(format!(
        "the key '{key}' {effect}, which the runtime 'transformers' does not allow; remove the key if the model works without \
         it, or package the model with a predict.py"
    ))
}

/// The depth is limited by the parser.
fn first_unsafe<'v>(value: &'v Value, file: &str) -> Option<(&'v str, &'static str)> {
    match value {
        Value::Array(items) => items.iter().find_map(|item| first_unsafe(item, file)),
        Value::Object(entries) => entries.iter().find_map(|(key, value)| {
            let is_flat = |data: &serde_json::Map<_, _>| {
                !data.values().any(|one: &Value| one.is_object() || one.is_array())
            };
            if is_unset(value) || DATA.contains(&key.as_str()) && value.as_object().is_some_and(is_flat) {
                return None;
            }
            let own = effect(key, value, file).map(|effect| (key.as_str(), effect));
            own.or_else(|| first_unsafe(value, file))
        }),
        _ => None,
    }
}

pub(crate) fn is_unset(value: &Value) -> bool {
    match value {
        Value::Null | Value::Bool(false) => true,
        Value::Array(items) => items.is_empty(),
        Value::Object(entries) => entries.is_empty(),
        _ => false,
    }
}

/// What a key with this value would do, unless it is harmless.
fn effect(key: &str, value: &Value, file: &str) -> Option<&'static str> {
    if let Some((_, effect)) = REFUSED.iter().find(|(name, _)| *name == key) {
        return Some(effect);
    }
    // transformers sets every key as an attribute, including those of Python itself.
    if key.starts_with("__") && !["__type", "__version__"].contains(&key) {
        return Some(RENAMES);
    }
    let (text, is_module) = (value.as_str(), file.contains('/'));
    let is_among = |allowed: &[&str]| text.is_some_and(|text| allowed.contains(&text));
    if let Some((_, endings)) = CLASSES.iter().find(|(name, _)| *name == key) {
        let name = text.unwrap_or_default().trim_end_matches("Fast");
        let is_class =
            is_plain(name, "_") && !name.starts_with("Auto") && endings.iter().any(|end| name.ends_with(end));
        return (!is_class).then_some("imports something other than a tokenizer or processor class");
    }
    let is_activation = ["activation_fn", "sbert_ce_default_activation_function"].contains(&key);
    let (is_safe, effect) = match key.trim_start_matches('_').trim_end_matches("_internal") {
        "attn_implementation" | "experts_implementation" => {
            // transformers ignores the spellings with an underscore, which some checkpoints have for FlashAttention.
            let is_ignored = key.starts_with('_') && text.is_some_and(|name| is_plain(name, "_"));
            (is_ignored || is_among(&IMPLEMENTATIONS), KERNELS)
        }
        "vocab" | "merges" => (text.is_none(), OTHER_FILE),
        // In tokenizer_config.json, transformers replaces these paths with the directory's own files.
        name if name.ends_with("_file") => (file != "special_tokens_map.json", OTHER_FILE),
        // timm reads `hf-hub:` and `local-dir:` prefixes, and transformers treats `owner/name` as a repository.
        "architecture" | "backbone" => (
            text.is_none_or(|name| !name.contains([':', '/', '\\'])),
            "loads another model by its path or repository",
        ),
        "model_type" => (
            text.is_some_and(|name| name.is_empty() || is_plain(name, "_.-")),
            "imports a module by its path",
        ),
        name if name.ends_with("dtype") => (
            is_dtype(value),
            "selects an attribute of torch that is not a floating-point type",
        ),
        // In a model's own configuration, these are keys of a fixed table, such as "gelu".
        name if is_activation || name == "activation_function" => (
            text.map_or(!is_module, |name| {
                is_torch_activation(name) || !is_module && is_plain(name, "_-")
            }),
            "imports something other than a standard activation function of torch.nn",
        ),
        name if SELECTORS
            .split(' ')
            .any(|word| name.rsplit('_').next() == Some(word)) =>
        {
            (
                text.is_none_or(|name| name.is_empty() || is_plain(name, "_-+ ")),
                "may select code by its path or repository",
            )
        }
        _ => return None,
    };
    (!is_safe).then_some(effect)
}

/// A type, or one for each sub-model.
fn is_dtype(value: &Value) -> bool {
    match value {
        Value::Object(parts) => parts.values().all(is_dtype),
        _ => DTYPES.iter().any(|known| value == known),
    }
}

fn is_torch_activation(path: &str) -> bool {
    let modules = [
        "torch.nn",
        "torch.nn.modules.activation",
        "torch.nn.modules.linear",
    ];
    let parts = path.rsplit_once('.');
    parts.is_some_and(|(module, class)| modules.contains(&module) && ACTIVATIONS.contains(&class))
}

/// Whether a name has only letters, digits and these characters.
fn is_plain(name: &str, others: &str) -> bool {
    name.starts_with(|c: char| c.is_ascii_alphanumeric())
        && name
            .chars()
            .all(|c| c.is_ascii_alphanumeric() || others.contains(c))
}
