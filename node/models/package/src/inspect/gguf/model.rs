//! The files that make one model: all parts of a split file, and adapters that fit it.

use std::path::{Path, PathBuf};

use super::{Header, Kind, parts, read};
use crate::PackageError;
use crate::inspect::InspectError;

/// Most missing parts that are named.
const NAMED_MAX: usize = 5;

/// A model whose parts are all there and belong together.
#[derive(Debug, Clone)]
pub(crate) struct Model {
    /// That of the first part, with the tensors and parameters of all.
    pub(crate) header: Header,
    /// In order.
    pub(crate) parts: Vec<PathBuf>,
}

impl Model {
    /// Reads the header of every part, given any of them.
    pub(crate) fn read(path: &Path) -> Result<Self, PackageError> {
        let parts: Vec<PathBuf> = match path.file_name().and_then(|name| name.to_str()) {
            Some(name) => parts(name).iter().map(|part| path.with_file_name(part)).collect(),
            None => vec![path.to_owned()],
        };
        refuse_missing(path, &parts)?;
        let first = parts.first().map_or(path, PathBuf::as_path);
        let mut header = part(first, 1, parts.len())?;
        for (number, path) in (2..).zip(parts.iter().skip(1)) {
            let later = part(path, number, parts.len())?;
            header.tensors = header.tensors.saturating_add(later.tensors);
            header.parameters = header.parameters.saturating_add(later.parameters);
        }
        if header.tensors != header.tensors_of_parts {
            let (found, said) = (header.tensors, header.tensors_of_parts);
            let problem = format!(
                "the parts contain {found} tensors, but this part declares {said}, so they belong to different models; \
                 download them again"
            );
            return Err(refused(first, problem));
        }
        match no_model(&header) {
            Some(problem) => Err(refused(first, problem.to_owned())),
            None => Ok(Self { header, parts }),
        }
    }

    /// Refuses a file that is no adapter of this model's architecture. Whether its tensors fit shows when it is loaded.
    pub(crate) fn check_adapter(&self, path: &Path) -> Result<(), PackageError> {
        crate::files::refuse_pointer(path)?;
        let adapter = read(path)?;
        let (its, own) = (&adapter.architecture, &self.header.architecture);
        let problem = match adapter.kind {
            Kind::Adapter if its == own => return Ok(()),
            Kind::Adapter => format!(
                "this adapter is for architecture '{its}', but the model's architecture is '{own}'; use the base model it was \
                 trained on"
            ),
            _ => "not a LoRA adapter; convert a PEFT adapter with llama.cpp's convert_lora_to_gguf.py"
                .to_owned(),
        };
        Err(refused(path, problem))
    }
}

fn refuse_missing(named: &Path, parts: &[PathBuf]) -> Result<(), PackageError> {
    let missing: Vec<&PathBuf> = parts.iter().filter(|part| !part.is_file()).collect();
    if missing.is_empty() || parts.len() == 1 {
        return Ok(());
    }
    let names = missing
        .iter()
        .take(NAMED_MAX)
        .filter_map(|part| part.file_name()?.to_str());
    let names = names.collect::<Vec<_>>().join(", ");
    let more = if missing.len() > NAMED_MAX { ", …" } else { "" };
    let count = parts.len();
    let problem = format!(
        "the model is split into {count} parts, which must be in one directory; missing: {names}{more}"
    );
    Err(refused(named, problem))
}

/// The header of a file that its name makes the part `number` of `count`.
fn part(path: &Path, number: u64, count: usize) -> Result<Header, PackageError> {
    crate::files::refuse_pointer(path)?;
    let header = read(path)?;
    let (said, of) = header.part;
    if (said, of) == (number, count as u64) {
        return Ok(header);
    }
    let name = match of {
        1 => "NAME.gguf".to_owned(),
        _ => format!("NAME-{said:05}-of-{of:05}.gguf"),
    };
    let problem =
        format!("this is part {said} of {of}, and parts are located by file name; rename it to {name}");
    Err(refused(path, problem))
}

/// Why a file cannot be the artifact of a package.
fn no_model(header: &Header) -> Option<&'static str> {
    Some(match header.kind {
        Kind::Adapter => {
            "this is a LoRA adapter, which needs its base model: `fieldmark import --from MODEL.gguf --lora ADAPTER.gguf`"
        }
        Kind::Projector => {
            "this is a multimodal projector (mmproj) for images or audio, but GGUF releases support only text; pass the main \
             model file"
        }
        Kind::Reranker => {
            "this is a reranker or classifier, but GGUF releases support only text generation and embeddings; import the \
             original model instead, with `fieldmark import --from hf:OWNER/NAME DIR`"
        }
        Kind::Other => {
            "this file contains a vocabulary, an importance matrix or a control vector, not a model; pass the main model file"
        }
        _ if header.architecture.is_empty() => "key general.architecture is missing; convert the model again",
        Kind::Writer | Kind::Embedder(_) => return None,
    })
}

fn refused(path: &Path, problem: String) -> PackageError {
    PackageError::inspect(path)(InspectError::Refused(problem))
}
