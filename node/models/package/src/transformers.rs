//! The runtime `transformers`: Hugging Face models as they are, with safetensors weights.
//!
//! No code of the author runs, except a text generator's chat template in Jinja's sandbox, for three independent reasons:
//! 1. The runner sees only the files that [`is_loaded`] accepts: JSON, vocabularies and safetensors.
//! 2. [`Checkpoint::read`] rejects configuration that would import, run or download something (`keys`). It runs at import, in
//!    `check`, and before every start of a runner, so it also covers releases that were not made by this program.
//! 3. The adapter in `fieldmark-runner-python` never passes `trust_remote_code`, and implements the Sentence Transformers
//!    modules itself instead of importing them by name. It hides optional packages, and denies unpickling and loading the
//!    package's files as code. Like the first reason, this holds whichever keys a version of transformers acts on.

mod encoder;
mod installation;
pub(crate) mod keys;
pub mod lora;
mod modules;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::collections::BTreeSet;
use std::fs::File;
use std::path::Path;

use fieldmark_protocol::manifest::{CARD_FILE, MANIFEST_FILE, Manifest};
use fieldmark_protocol::runtime::{GENERATED_OUTPUT, TRANSFORMERS_ENTRY};
use fieldmark_protocol::task::ENTITY_TYPES_MAX;
use serde_json::Value;

pub(crate) use encoder::pooling;
pub use fieldmark_protocol::release::EXPORTED_ENTRY;
pub use installation::Installation;
pub(crate) use installation::Layout;

use crate::inspect::safetensors;
use crate::{PackageError, files};

pub(crate) const WEIGHTS: &str = "model.safetensors";
/// Lists the shards of a model that has no single [`WEIGHTS`] file.
pub(crate) const INDEX: &str = "model.safetensors.index.json";
/// JSON files whose keys become arguments or attributes in the libraries.
const CONFIGS: [&str; 10] = [
    TRANSFORMERS_ENTRY,
    "generation_config.json",
    "preprocessor_config.json",
    "processor_config.json",
    "tokenizer_config.json",
    "special_tokens_map.json",
    "modules.json",
    "sentence_bert_config.json",
    "config_sentence_transformers.json",
    INDEX,
];
/// The other files of a tokenizer.
const VOCABULARIES: [&str; 12] = [
    "chat_template.jinja",
    "tokenizer.json",
    "added_tokens.json",
    "vocab.json",
    "normalizer.json",
    "vocab.txt",
    "merges.txt",
    "bpe.codes",
    "tokenizer.model",
    "spiece.model",
    "spm.model",
    "sentencepiece.bpe.model",
];
/// A PEFT adapter, which transformers would apply to the weights, or to a base model that it downloads.
const PEFT_CONFIG: &str = "adapter_config.json";
/// Extensions of code and of pickled weights.
const CODE: [&str; 9] = ["py", "pyc", "so", "bin", "pt", "pth", "ckpt", "pkl", "pickle"];

/// The files of a repository's listing that a package needs, with its card and licence. Empty if the repository has no
/// `config.json` or no safetensors weights.
#[must_use]
pub fn needed(paths: &[String]) -> Vec<String> {
    let has = |name: &str| paths.iter().any(|path| path == name);
    if !has(TRANSFORMERS_ENTRY) || !(has(WEIGHTS) || has(INDEX)) {
        return Vec::new();
    }
    let is_legal = |path: &str| {
        let stem = path.split('.').next().unwrap_or_default().to_ascii_uppercase();
        let is_text = matches!(extension(path), "" | "txt" | "md");
        is_text && ["LICENSE", "LICENCE", "NOTICE"].contains(&stem.as_str())
    };
    let is_unused = |path: &str| has(WEIGHTS) && (path == INDEX || is_shard(path));
    // A PEFT adapter is listed so that it is reported rather than ignored.
    let is_needed = |path: &&String| {
        is_loaded(path) && !is_unused(path)
            || is_legal(path)
            || *path == "chat_template.json"
            || path
                .strip_prefix("additional_chat_templates/")
                .is_some_and(|name| !name.contains('/') && extension(name) == "jinja")
            || [CARD_FILE, PEFT_CONFIG].contains(&path.as_str())
    };
    paths.iter().filter(is_needed).cloned().collect()
}

/// The entity types of a token classifier with this `config.json` or these labels, as many as a task tests.
#[must_use]
pub fn entity_types(config: &str, labels: &[String]) -> Vec<String> {
    let config: Value = serde_json::from_str(config).unwrap_or_default();
    let named = config
        .get("id2label")
        .and_then(Value::as_object)
        .into_iter()
        .flat_map(serde_json::Map::values);
    let tags = named
        .filter_map(Value::as_str)
        .chain(labels.iter().map(String::as_str));
    let types = tags
        .filter(|tag| *tag != "O")
        .map(|tag| match tag.split_once('-') {
            Some(("B" | "I" | "E" | "S" | "L" | "U", name)) => name.to_uppercase(),
            _ => tag.to_uppercase(),
        });
    let is_name = |name: &String| {
        (1..=64).contains(&name.trim().len()) && !name.contains(fieldmark_protocol::text::is_obeyed)
    };
    BTreeSet::from_iter(types.filter(is_name))
        .into_iter()
        .take(ENTITY_TYPES_MAX)
        .collect()
}

/// Checks the text of a `config.json`, which is possible before the weights are downloaded. It does not apply to a model with
/// `modules.json`, because Sentence Transformers build on any architecture.
///
/// # Errors
/// Why the import would reject the model.
pub fn check_config(text: &str) -> Result<(), String> {
    let config = keys::parse(text)?;
    keys::check(TRANSFORMERS_ENTRY, &config)?;
    Task::of(&config).map(drop)
}

/// Whether the runner gets to see this file of a package.
pub(crate) fn is_loaded(path: &str) -> bool {
    match path.split_once('/') {
        Some((directory, file)) => {
            modules::is_directory(directory) && [TRANSFORMERS_ENTRY, WEIGHTS].contains(&file)
        }
        None => path == WEIGHTS || is_shard(path) || CONFIGS.contains(&path) || VOCABULARIES.contains(&path),
    }
}

/// `model-00001-of-00002.safetensors`, or `model.safetensors-00001-of-00002.safetensors`.
fn is_shard(path: &str) -> bool {
    path.starts_with("model")
        && path.contains("-of-")
        && extension(path) == "safetensors"
        && !path.contains('/')
}

fn extension(path: &str) -> &str {
    let extension = Path::new(path).extension();
    extension
        .and_then(|extension| extension.to_str())
        .unwrap_or_default()
}

/// What a model does.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Task {
    TextClassification,
    /// A Sentence Transformers model or a bare text encoder, with the dimension of its embeddings.
    Embedding(i64),
    /// A bare image encoder, likewise.
    ImageEmbedding(i64),
    ImageClassification,
    TokenClassification,
    ObjectDetection,
    SpeechRecognition,
    TextGeneration,
}

impl Task {
    /// Its name on the Hugging Face Hub and in the adapter.
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::TextClassification => "text-classification",
            Self::Embedding(_) => "feature-extraction",
            Self::ImageEmbedding(_) => "image-feature-extraction",
            Self::ImageClassification => "image-classification",
            Self::TokenClassification => "token-classification",
            Self::ObjectDetection => "object-detection",
            Self::SpeechRecognition => "automatic-speech-recognition",
            Self::TextGeneration => "text-generation",
        }
    }

    /// The names of the adapter's required inputs, and of its output.
    pub(crate) const fn tensors(self) -> (&'static [&'static str], &'static str) {
        match self {
            Self::TextClassification => (&["text"], "logits"),
            Self::Embedding(_) => (&["text"], "embedding"),
            Self::ImageEmbedding(_) => (&["image"], "embedding"),
            Self::ImageClassification => (&["image"], "logits"),
            Self::TokenClassification => (&["text"], "entities"),
            Self::ObjectDetection => (&["image"], "objects"),
            Self::SpeechRecognition => (&["audio", "sampling_rate"], "transcript"),
            Self::TextGeneration => (&["text"], GENERATED_OUTPUT),
        }
    }

    pub(crate) fn of(config: &Value) -> Result<Self, String> {
        const SPEECH: [&str; 4] = ["whisper", "moonshine", "speech_to_text", "speech-encoder-decoder"];
        if let Some(task) = encoder::task(config) {
            return Ok(task);
        }
        let architecture = architecture(config);
        let model_type = config.get("model_type").and_then(Value::as_str);
        let generates =
            architecture.ends_with("ForConditionalGeneration") || architecture.ends_with("DecoderModel");
        let is_timm_classifier = config.get("pretrained_cfg").is_some()
            && config.get("num_classes").and_then(Value::as_u64) > Some(0);
        Ok(match architecture.rsplit_once("For").map(|(_, head)| head) {
            Some("SequenceClassification") if !encoder::takes_audio(config) => Self::TextClassification,
            Some("ImageClassification" | "ImageClassificationWithTeacher") => Self::ImageClassification,
            Some("TokenClassification") => Self::TokenClassification,
            Some("ObjectDetection") => Self::ObjectDetection,
            Some("CTC") => Self::SpeechRecognition,
            _ if generates && model_type.is_some_and(|name| SPEECH.contains(&name)) => {
                Self::SpeechRecognition
            }
            _ if is_generator(config) => Self::TextGeneration,
            _ if is_timm_classifier => Self::ImageClassification,
            _ => {
                return Err(format!(
                    "the architecture '{architecture}' is not supported by the runtime 'transformers', which runs text, token and \
                     image classification, text and image encoders, object detection, speech recognition and text generation; for other \
                     tasks, write a predict.py"
                ));
            }
        })
    }
}

/// Whether the model is a causal language model, or a sequence-to-sequence model of texts that needs no language codes.
pub(crate) fn is_generator(config: &Value) -> bool {
    const SEQ2SEQ: &str = "T5 MT5 UMT5 LongT5 T5Gemma Bart Pegasus PegasusX Blenderbot BlenderbotSmall";
    let name = architecture(config);
    match name
        .strip_suffix("ForConditionalGeneration")
        .or(name.strip_suffix("WithLMHeadModel"))
    {
        Some(family) => SEQ2SEQ.split(' ').any(|known| known == family),
        None => name.ends_with("ForCausalLM") || name.ends_with("LMHeadModel"),
    }
}

/// The name of the model's class, or of its timm architecture.
pub(crate) fn architecture(config: &Value) -> &str {
    let named = ["/architectures/0", "/architecture", "/model_type"];
    let name = named.iter().find_map(|key| config.pointer(key)?.as_str());
    name.unwrap_or("unknown")
}

/// A model directory whose configuration is safe to load.
#[derive(Debug)]
pub(crate) struct Checkpoint {
    pub(crate) task: Task,
    /// The content of `config.json`.
    pub(crate) config: Value,
    /// A description of each weights file.
    pub(crate) weights: Vec<String>,
}

impl Checkpoint {
    /// Reads and checks a directory with the files `listed`. Only those that [`is_loaded`] accepts are opened.
    pub(crate) fn read(folder: &Path, listed: &[String]) -> Result<Self, PackageError> {
        let refused = |file: &str, detail: String| PackageError::File {
            path: folder.join(file),
            detail,
        };
        let (mut configs, mut weights) = (BTreeMap::new(), Vec::new());
        for file in listed {
            refuse_code(file).map_err(|detail| refused(file, detail))?;
            if !is_loaded(file) {
                continue;
            }
            let path = folder.join(file);
            files::refuse_pointer(&path)?;
            if extension(file) == "safetensors" {
                weights.push(format!("`{file}`: {}", describe(&path)?));
            } else if !VOCABULARIES.contains(&file.as_str()) {
                let config = keys::parse(&files::read_text(&path)?);
                let checked = config.and_then(|config| keys::check(file, &config).map(|()| config));
                configs.insert(file.as_str(), checked.map_err(|detail| refused(file, detail))?);
            }
        }
        check_weights(configs.get(INDEX), listed).map_err(|(file, detail)| refused(file, detail))?;
        let dimension = modules::check(&configs, listed).map_err(|(file, detail)| refused(&file, detail))?;
        let config = configs.remove(TRANSFORMERS_ENTRY);
        let config = config.ok_or_else(|| refused(TRANSFORMERS_ENTRY, "this file is required".to_owned()))?;
        let task = dimension.map_or_else(|| Task::of(&config), |dimension| Ok(Task::Embedding(dimension)));
        Ok(Self {
            task: task.map_err(|detail| refused(TRANSFORMERS_ENTRY, detail))?,
            config,
            weights,
        })
    }

    /// Checks that the adapter has inputs and outputs of these names.
    pub(crate) fn check_tensors(&self, inputs: &[&str], outputs: &[&str]) -> Result<(), String> {
        let (expected, output) = self.task.tensors();
        let is_pair = self.task == Task::TextClassification && inputs == ["text", "text_pair"];
        if (inputs == expected || is_pair) && outputs == [output] {
            return Ok(());
        }
        Err(format!(
            "a Transformers model for {} has the inputs {expected:?} and the output {output:?}, but the manifest declares \
             {inputs:?} and {outputs:?}; correct [[input]] and [[output]]",
            self.task.name()
        ))
    }
}

/// Checks the files of a package against its manifest.
pub(crate) fn check_package(
    folder: &Path,
    listed: &[String],
    manifest: &Manifest,
) -> Result<(), PackageError> {
    let checkpoint = Checkpoint::read(folder, listed)?;
    let inputs: Vec<&str> = manifest.inputs.iter().map(|input| input.name.as_str()).collect();
    let outputs = manifest.runtime_outputs().iter();
    let outputs: Vec<&str> = outputs.map(|output| output.name.as_str()).collect();
    let checked = if manifest.model.artifact != TRANSFORMERS_ENTRY {
        Err(format!(
            "the artifact of a Transformers package must be {TRANSFORMERS_ENTRY}"
        ))
    } else if manifest.tokenizer.is_some() {
        Err("a Transformers package uses its own tokenizer files; remove [tokenizer]".to_owned())
    } else {
        checkpoint.check_tensors(&inputs, &outputs)
    };
    checked.map_err(|detail| PackageError::File {
        path: folder.join(MANIFEST_FILE),
        detail,
    })
}

/// Rejects files that other loaders of the same release would run.
fn refuse_code(file: &str) -> Result<(), String> {
    if file.rsplit('/').next() == Some(PEFT_CONFIG) {
        return Err(
            "PEFT adapters are not supported; merge it into the weights with merge_and_unload()".to_owned(),
        );
    }
    if CODE.contains(&extension(file).to_ascii_lowercase().as_str()) {
        return Err(
            "a Transformers package must not contain code or pickled weights; remove the file".to_owned(),
        );
    }
    Ok(())
}

fn describe(path: &Path) -> Result<String, PackageError> {
    let file = File::open(path).map_err(PackageError::io(path))?;
    let bytes = file.metadata().map_err(PackageError::io(path))?.len();
    safetensors::describe(file, bytes).map_err(PackageError::inspect(path))
}

/// transformers unpickles any shard of the index whose name does not end in `.safetensors`.
fn check_weights(index: Option<&Value>, listed: &[String]) -> Result<(), (&'static str, String)> {
    let has = |name: &str| listed.iter().any(|file| file == name);
    let Some(index) = index else {
        let missing = "the weights are missing; save the model with save_pretrained()";
        return if has(WEIGHTS) {
            Ok(())
        } else {
            Err((WEIGHTS, missing.to_owned()))
        };
    };
    let shards = index.get("weight_map").and_then(Value::as_object);
    let shards = shards.ok_or_else(|| (INDEX, "it has no weight_map".to_owned()))?;
    let is_present = |shard: &&Value| shard.as_str().is_some_and(|name| is_shard(name) && has(name));
    match shards.values().find(|shard| !is_present(shard)) {
        None => Ok(()),
        Some(shard) => Err((
            INDEX,
            format!(
                "it lists {shard}, which is not a safetensors shard in this directory; download the model again"
            ),
        )),
    }
}
