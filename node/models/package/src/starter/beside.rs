//! What lies beside an artifact and says how it is used: the files that Hugging Face, timm and MLflow write.
//!
//! They may belong to something else, so each is taken only where it fits the graph, and what was taken is told.

use std::path::{Path, PathBuf};

use fieldmark_protocol::manifest::{CARD_FILE, Picture, Returned};
use serde_json::Value;

use super::columns::{self, Column};
use super::{mlflow, picture, sentences};
use crate::inspect::{TextVector, in_order};
use crate::transformers::{Task, keys};
use crate::{PackageError, files};

/// Beside models of Hugging Face: how they are given pictures.
pub(super) const PREPROCESSOR_FILE: &str = "preprocessor_config.json";
/// The tokenizer's file, here and in the package.
pub(super) const TOKENIZER_FILE: &str = "tokenizer.json";

/// What was found.
#[derive(Debug, Default)]
pub(super) struct Beside {
    pub(super) task: Option<&'static str>,
    pub(super) labels: Vec<String>,
    /// Whether labels exclude each other.
    pub(super) is_exclusive: bool,
    /// Whether the model reads two texts together.
    pub(super) compares_two: bool,
    /// How a text gets a vector out of those of its tokens.
    pub(super) vector: Option<TextVector>,
    /// What stands before every text.
    pub(super) prefix: String,
    pub(super) picture: Option<Picture>,
    /// Channels of a picture, where a graph leaves them free.
    pub(super) channels: i64,
    pub(super) tokenizer: Option<PathBuf>,
    /// Most tokens that the model takes.
    pub(super) length_max: Option<u32>,
    pub(super) columns: Vec<Column>,
    /// What MLflow's server returns for it.
    pub(super) returned: Option<Returned>,
    /// What could not be used, and why.
    pub(super) unused: Vec<String>,
}

impl Beside {
    /// Looks into the folders, the nearest first.
    pub(super) fn read(folders: &[PathBuf]) -> Result<Self, PackageError> {
        let mut beside = Self {
            is_exclusive: true,
            channels: 3,
            ..Self::default()
        };
        let config = beside.json(folders, "config.json")?;
        if let Some(config) = &config {
            beside.read_config(config);
            beside.task = Task::of(config).ok().map(Task::name);
            let card = find(folders, CARD_FILE).and_then(|path| files::read_text(&path).ok());
            beside.compares_two =
                sentences::compares_two(config, &beside.labels, card.as_deref().unwrap_or_default());
        }
        beside.read_sentences(folders)?;
        if let Some(file) = beside.json(folders, PREPROCESSOR_FILE)? {
            let model_type = config
                .as_ref()
                .and_then(|config| config.get("model_type")?.as_str());
            beside.read_preprocessor(&file, model_type);
        }
        let lengths = [
            ("sentence_bert_config.json", "max_seq_length"),
            ("tokenizer_config.json", "model_max_length"),
        ];
        for (file, key) in lengths {
            if let Some(config) = beside.json(folders, file)?
                && beside.length_max.is_none()
            {
                beside.length_max = length(&config, key);
            }
        }
        beside.tokenizer = find(folders, TOKENIZER_FILE);
        if let Some(tokenizer) = &beside.tokenizer {
            files::refuse_pointer(tokenizer)?;
        }
        if let Some(path) = find(folders, "MLmodel") {
            let mlmodel = files::read_text(&path)?;
            beside.columns = columns::in_signature(&mlmodel);
            beside.returned = mlflow::of_tensor_flavor(&mlmodel);
        }
        Ok(beside)
    }

    /// Reads what Sentence Transformers writes.
    fn read_sentences(&mut self, folders: &[PathBuf]) -> Result<(), PackageError> {
        let modules = self.json(folders, "modules.json")?;
        let file = sentences::pooling_file(modules.as_ref());
        if let Some(pooling) = self.json(folders, &file)? {
            self.vector = self.describe(&file, sentences::vector(modules.as_ref(), &pooling));
        }
        if let Some(config) = self.json(folders, "config_sentence_transformers.json")? {
            sentences::default_prompt(&config)
                .unwrap_or_default()
                .clone_into(&mut self.prefix);
        }
        Ok(())
    }

    fn read_preprocessor(&mut self, file: &Value, model_type: Option<&str>) {
        self.picture = self.describe(PREPROCESSOR_FILE, picture::from_preprocessor(file, model_type));
        if let Some(name) = picture::unknown_processor(file).filter(|_| self.picture.is_some()) {
            self.unused.push(format!(
                "{PREPROCESSOR_FILE}: {name}; images are preprocessed using only the keys common to most image processors"
            ));
        }
    }

    pub(super) fn read_config(&mut self, config: &Value) {
        let named = config
            .get("id2label")
            .and_then(|named| serde_json::from_value(named.clone()).ok());
        self.labels = named.and_then(in_order).unwrap_or_default();
        let listed = [
            config.get("label_names"),
            config.pointer("/pretrained_cfg/label_names"),
        ];
        if let Some(listed) = listed
            .into_iter()
            .flatten()
            .find_map(|names| serde_json::from_value(names.clone()).ok())
        {
            self.labels = listed;
        }
        // What the library writes where nobody named them.
        if self
            .labels
            .iter()
            .enumerate()
            .all(|(at, label)| *label == format!("LABEL_{at}"))
        {
            self.labels.clear();
        }
        self.is_exclusive =
            config.get("problem_type").and_then(Value::as_str) != Some("multi_label_classification");
        self.channels = config.get("num_channels").and_then(Value::as_i64).unwrap_or(3);
        if let Some(timm) = config.get("pretrained_cfg") {
            let stated = config
                .pointer("/model_args/in_chans")
                .or(timm.pointer("/input_size/0"));
            self.channels = stated.and_then(Value::as_i64).unwrap_or(self.channels);
            let read = picture::from_timm(timm, self.channels);
            self.picture = self.describe("config.json", read);
        }
        self.length_max = length(config, "max_position_embeddings").filter(|length| *length < 512);
    }

    fn describe<T>(&mut self, file: &str, read: Result<T, String>) -> Option<T> {
        read.map_err(|problem| self.unused.push(format!("{file}: {problem}")))
            .ok()
    }

    /// A file of JSON, if there is one; one that is none belongs to something else.
    fn json(&mut self, folders: &[PathBuf], name: &str) -> Result<Option<Value>, PackageError> {
        let Some(path) = find(folders, name) else {
            return Ok(None);
        };
        let read = serde_json::from_str(&files::read_text(&path)?);
        Ok(self.describe(name, read.map_err(|error| format!("invalid JSON ({error})"))))
    }
}

fn length(config: &Value, key: &str) -> Option<u32> {
    // Tokenizers without a limit have 10^30.
    let length = config
        .get(key)?
        .as_u64()
        .and_then(|length| u32::try_from(length).ok());
    length.filter(|length| (1..=1 << 20).contains(length))
}

/// The nearest JSON file of this name; null if there is no valid one.
pub(super) fn config(folders: &[PathBuf], name: &str) -> Value {
    find(folders, name)
        .and_then(|path| keys::parse(&files::read_text(&path).ok()?).ok())
        .unwrap_or_default()
}

pub(super) fn find(folders: &[PathBuf], name: &str) -> Option<PathBuf> {
    folders
        .iter()
        .map(|folder| (folder, folder.join(name)))
        .find(|(folder, path)| path.is_file() && files::belongs(folder, path))
        .map(|(_, path)| path)
}

/// The folder of an artifact, and the one above where a hub keeps graphs in `onnx/`.
pub(super) fn folders(artifact: &Path) -> Vec<PathBuf> {
    let folder = match artifact.parent() {
        Some(parent) if parent != Path::new("") => parent.to_owned(),
        _ => PathBuf::from("."),
    };
    let above = folder
        .parent()
        .filter(|_| folder.file_name().is_some_and(|name| name == "onnx"));
    let above = above.map(Path::to_owned);
    std::iter::once(folder).chain(above).collect()
}
