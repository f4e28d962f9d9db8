//! GGUF, the format of llama.cpp: what the header says of a model, and whether the file is as long as it says.
//!
//! Versions 2 and 3 are read, little-endian, as `ggml/src/gguf.cpp` of llama.cpp reads them: a table of keys, a table of
//! tensors, then the tensors one after another. The weights themselves are not read.

pub mod example;
mod keys;
mod model;
mod tensors;

use std::fs::File;
use std::io::{Read, Seek};
use std::path::Path;

use keys::{Keys, Reader};
pub(crate) use model::Model;

use super::InspectError;
use crate::PackageError;

/// How every such file begins.
const MAGIC: &[u8] = b"GGUF";
/// Most models that one is said to be made from.
const BASES_MAX: usize = 16;
/// Most layers that are believed.
const LAYERS_MAX: u64 = 4096;
/// Architectures that cannot write, whatever their keys say.
const ENCODERS: [&str; 11] = [
    "bert",
    "eurobert",
    "gemma-embedding",
    "jina-bert-v2",
    "jina-bert-v3",
    "llama-embed",
    "modern-bert",
    "neo-bert",
    "nomic-bert",
    "nomic-bert-moe",
    "t5encoder",
];
/// `pooling_type` of models that score a text for a question.
const POOLING_RANK: u64 = 4;

/// What a file holds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// A model that writes; also any later part of a split file, which does not say.
    Writer,
    /// A model that answers a text with a vector of this length, where the file tells it.
    Embedder(Option<u32>),
    /// A model that scores a text for a question.
    Reranker,
    /// A `LoRA` adapter.
    Adapter,
    /// What turns pictures or sound into a model's input (`mmproj`).
    Projector,
    /// No weights of a model, but an importance matrix, a control vector or a vocabulary.
    Other,
}

/// What the header of one file says. Of a split file the first part has the keys, and each part its own tensors.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Header {
    pub kind: Kind,
    /// Such as `llama` or `qwen3`; empty in later parts.
    pub architecture: String,
    pub name: Option<String>,
    pub description: Option<String>,
    /// Most tokens that the model was trained for.
    pub context: Option<u32>,
    /// Keys and values of all layers for one token, at 16 bits; 0 if unknown. Layers that look at a window only need less.
    pub cache_bytes_per_token: u64,
    /// Whether it has a template for conversations.
    pub has_template: bool,
    /// Such as `Q4_K_M`.
    pub quantisation: Option<&'static str>,
    pub license: Option<String>,
    /// What a licence `other` is called.
    pub license_name: Option<String>,
    pub license_link: Option<String>,
    pub languages: Vec<String>,
    pub tags: Vec<String>,
    /// Models that it was made from, as `author/name` of Hugging Face's hub.
    pub base_models: Vec<String>,
    /// Its number among the parts, from 1, and how many there are.
    pub part: (u64, u64),
    /// Tensors in this file.
    pub tensors: u64,
    /// Values of these tensors.
    pub parameters: u64,
    /// Tensors in all parts.
    tensors_of_parts: u64,
}

/// Reads the header of a file, and compares its tensors with its length.
///
/// # Errors
/// [`PackageError`] naming the file and what is wrong.
pub fn read(path: &Path) -> Result<Header, PackageError> {
    let file = File::open(path).map_err(PackageError::io(path))?;
    let bytes = file.metadata().map_err(PackageError::io(path))?.len();
    parse(file, bytes).map_err(PackageError::inspect(path))
}

/// Reads the header at the start of `source`, which has `bytes` bytes.
///
/// # Errors
/// [`InspectError`] with what is wrong.
pub fn parse(source: impl Read + Seek, bytes: u64) -> Result<Header, InspectError> {
    let mut reader = Reader::new(source, bytes);
    if bytes < 4 || reader.array::<4>()? != MAGIC {
        return Err(malformed("the file does not start with 'GGUF'".to_owned()));
    }
    check_version(reader.u32()?)?;
    let (tensors, keys) = (reader.u64()?, reader.u64()?);
    let keys = Keys::read(&mut reader, keys)?;
    let parameters = tensors::check(&mut reader, tensors, keys.number("general.alignment"))?;
    Ok(Header::new(&keys, tensors, parameters))
}

/// All parts of a split file in order, for the name or path of any of them (`x-00001-of-00003.gguf`); else the entry alone.
#[must_use]
pub fn parts(entry: &str) -> Vec<String> {
    match split_name(entry) {
        Some((stem, count)) => (1..=count)
            .map(|number| format!("{stem}-{number:05}-of-{count:05}.gguf"))
            .collect(),
        None => vec![entry.to_owned()],
    }
}

/// The first of [`parts`].
pub(crate) fn first_part(entry: &str) -> Option<String> {
    parts(entry).into_iter().next()
}

/// Whether a file is meant to be of this format, by its name or its first bytes.
pub(crate) fn is_one(path: &Path) -> bool {
    let is_named = path.extension().is_some_and(|ending| ending == "gguf");
    is_named || super::start_of(path).is_ok_and(|start| start == MAGIC)
}

/// What stands before the numbers in the name of a part, and how many parts there are.
pub(crate) fn split_name(entry: &str) -> Option<(&str, u16)> {
    let (rest, count) = entry.strip_suffix(".gguf")?.rsplit_once("-of-")?;
    let (stem, number) = rest.rsplit_once('-')?;
    let five_digits = |text: &str| {
        let is_plain = text.len() == 5 && text.bytes().all(|byte| byte.is_ascii_digit());
        text.parse::<u16>().ok().filter(|_| is_plain)
    };
    let (number, count) = (five_digits(number)?, five_digits(count)?);
    (1..=count).contains(&number).then_some((stem, count))
}

impl Header {
    fn new(keys: &Keys, tensors: u64, parameters: u64) -> Self {
        let architecture = keys.text("general.architecture").unwrap_or_default();
        let context = keys.number(&format!("{architecture}.context_length"));
        let number = keys.number("split.no").unwrap_or(0).saturating_add(1);
        let count = keys.number("split.count").unwrap_or(1).max(1);
        let tensors_of_parts = keys.number("split.tensors.count").filter(|_| count > 1);
        let tensors_of_parts = tensors_of_parts.unwrap_or(tensors);
        Self {
            kind: match kind(keys, &architecture) {
                Kind::Writer if tensors_of_parts == 0 => Kind::Other,
                kind => kind,
            },
            name: keys.text("general.name"),
            description: keys.text("general.description"),
            context: context.and_then(positive),
            cache_bytes_per_token: cache_bytes_per_token(keys, &architecture).unwrap_or(0),
            has_template: keys.has("tokenizer.chat_template"),
            quantisation: keys.number("general.file_type").and_then(tensors::quantisation),
            license: keys.text("general.license"),
            license_name: keys.text("general.license.name"),
            license_link: keys.text("general.license.link"),
            languages: keys.texts("general.languages"),
            tags: keys.texts("general.tags"),
            base_models: (0..BASES_MAX).filter_map(|at| base_model(keys, at)).collect(),
            part: (number, count),
            tensors,
            parameters,
            tensors_of_parts,
            architecture,
        }
    }
}

fn check_version(version: u32) -> Result<(), InspectError> {
    let problem = match version {
        2 | 3 => return Ok(()),
        1 => "the file uses GGUF version 1, which llama.cpp no longer reads; convert the model again"
            .to_owned(),
        _ if matches!(version.swap_bytes(), 1..=3) => {
            "the file is big-endian; use the standard little-endian file".to_owned()
        }
        _ => format!("unsupported GGUF version {version} (supported: 2 and 3); update fieldmark"),
    };
    Err(InspectError::Refused(problem))
}

fn kind(keys: &Keys, architecture: &str) -> Kind {
    let number = |key: &str| keys.number(&format!("{architecture}.{key}"));
    let pooling = number("pooling_type").unwrap_or(0);
    match keys.text("general.type").as_deref() {
        Some("adapter") => Kind::Adapter,
        Some("mmproj") => Kind::Projector,
        Some("imatrix") => Kind::Other,
        _ if architecture == "clip" => Kind::Projector,
        _ if architecture == "controlvector" => Kind::Other,
        _ if pooling == POOLING_RANK || keys.has(&format!("{architecture}.classifier.output_labels")) => {
            Kind::Reranker
        }
        _ if pooling != 0 || ENCODERS.contains(&architecture) => {
            let length = number("embedding_length_out").or_else(|| number("embedding_length"));
            Kind::Embedder(length.and_then(positive))
        }
        _ => Kind::Writer,
    }
}

/// For each layer, its heads of keys and values times the lengths of a key and a value.
fn cache_bytes_per_token(keys: &Keys, architecture: &str) -> Option<u64> {
    let key = |name: &str| format!("{architecture}.{name}");
    let layers = keys
        .number(&key("block_count"))
        .filter(|layers| *layers <= LAYERS_MAX)?;
    let heads = keys.numbers(&key("attention.head_count"))?;
    let shared = keys.numbers(&key("attention.head_count_kv")).unwrap_or(heads);
    let all_heads = match shared {
        [each] => each.checked_mul(layers)?,
        by_layer => by_layer
            .iter()
            .try_fold(0_u64, |sum, one| sum.checked_add(*one))?,
    };
    let usual = || {
        keys.number(&key("embedding_length"))?
            .checked_div(*heads.iter().max()?)
    };
    let length = |name: &str| keys.number(&key(name)).or_else(usual);
    let lengths = length("attention.key_length")?.checked_add(length("attention.value_length")?)?;
    all_heads.checked_mul(lengths)?.checked_mul(2)
}

fn base_model(keys: &Keys, at: usize) -> Option<String> {
    let address = keys.text(&format!("general.base_model.{at}.repo_url"))?;
    let name = address
        .strip_prefix("https://huggingface.co/")?
        .trim_end_matches('/');
    (name.split('/').count() == 2).then(|| name.to_owned())
}

fn positive(number: u64) -> Option<u32> {
    u32::try_from(number).ok().filter(|number| *number > 0)
}

fn malformed(detail: String) -> InspectError {
    InspectError::Format {
        format: "GGUF file",
        detail,
    }
}

#[cfg(test)]
mod tests;
