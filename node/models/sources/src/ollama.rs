//! Ollama's store: `manifests/HOST/NAMESPACE/NAME/TAG` lists layers, which are stored as `blobs/sha256-HEX`.

use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use fieldmark_package::origin::Access;
use fieldmark_package::starter::model_name;
use serde::Deserialize;
use sha2::{Digest as _, Sha256};

use crate::import::read_text;
use crate::{Error, Files, Location, Model, OllamaReference, Progress, Settings, verify};

/// The prefix of the media types of layers.
const MEDIA_TYPE: &str = "application/vnd.ollama.image.";
/// Maximum length of a licence name that is taken from a licence text, in characters.
const LICENSE_NAME_MAX: usize = 60;

/// A model in the store.
#[derive(Debug)]
pub(crate) struct Manifest {
    reference: OllamaReference,
    store: PathBuf,
    name: String,
    layers: Vec<Layer>,
}

#[derive(Deserialize)]
struct Document {
    layers: Option<Vec<Layer>>,
}

#[derive(Debug, Deserialize)]
struct Layer {
    #[serde(rename = "mediaType")]
    media_type: String,
    digest: String,
}

pub(crate) fn locate(reference: &OllamaReference, settings: &Settings) -> Result<Model, Error> {
    let (store, path) = find(reference, &settings.ollama_stores)?;
    let text = read_text(&path)?;
    let document: Document = serde_json::from_str(&text)
        .map_err(|error| Error::Refused(format!("{}: not an Ollama manifest: {error}", path.display())))?;
    let name = model_name(&match reference.tag.as_str() {
        "latest" => reference.name.clone(),
        tag => format!("{}-{tag}", reference.name),
    });
    let manifest = Manifest {
        reference: reference.clone(),
        store,
        name: name.clone(),
        layers: document.layers.unwrap_or_default(),
    };
    if manifest.layers("model").count() != 1 {
        return Err(Error::Refused(format!(
            "{reference} is not stored as one GGUF file; cloud models and models in other formats cannot be imported"
        )));
    }
    Ok(Model {
        name,
        source: reference.to_string(),
        commit: hex::encode(Sha256::digest(&text)),
        access: Access::Public,
        location: Location::Ollama(manifest),
    })
}

/// The first store that has the model, and its manifest there.
fn find(reference: &OllamaReference, stores: &[PathBuf]) -> Result<(PathBuf, PathBuf), Error> {
    let OllamaReference {
        host,
        namespace,
        name,
        tag,
    } = reference;
    let mut searched = Vec::new();
    for store in stores {
        let manifests = store.join("manifests");
        let found = [host, namespace, name, tag]
            .into_iter()
            .try_fold(manifests.clone(), |parent, part| child(&parent, part));
        if let Some(path) = found {
            return Ok((store.clone(), path));
        }
        match fs::read_dir(&manifests) {
            Err(error) if error.kind() == ErrorKind::PermissionDenied => {
                searched.push(format!("{} (permission denied)", store.display()));
            }
            Err(_) if !searched.is_empty() => {}
            _ => searched.push(store.display().to_string()),
        }
    }
    Err(Error::NotFound(format!(
        "{reference} was not found in {}; download it with Ollama, or set OLLAMA_MODELS to the directory of its store",
        searched.join(" or ")
    )))
}

/// An entry of a directory. Ollama's names are case-insensitive.
fn child(parent: &Path, name: &str) -> Option<PathBuf> {
    let exact = Some(parent.join(name)).filter(|path| path.exists());
    exact.or_else(|| {
        let mut entries = fs::read_dir(parent).ok()?.flatten();
        Some(
            entries
                .find(|entry| entry.file_name().eq_ignore_ascii_case(name))?
                .path(),
        )
    })
}

impl Manifest {
    fn layers(&self, kind: &'static str) -> impl Iterator<Item = &Layer> {
        self.layers
            .iter()
            .filter(move |layer| layer.media_type.strip_prefix(MEDIA_TYPE) == Some(kind))
    }

    /// Verifies the weights, adapters and licences.
    pub(crate) fn fetch(&self, progress: &dyn Progress) -> Result<Files, Error> {
        let mut files = Files::default();
        let model = format!("{}.gguf", self.name);
        let numbered = |stem: &str, at: usize| {
            if at == 0 {
                stem.to_owned()
            } else {
                format!("{stem}-{}", at + 1)
            }
        };
        for layer in self.layers("model") {
            self.add(&mut files, layer, &model, progress)?;
        }
        files.gguf = Some(model);
        for (at, layer) in self.layers("adapter").enumerate() {
            let name = format!("{}.gguf", numbered("adapter", at));
            self.add(&mut files, layer, &name, progress)?;
            files.adapters.push(name);
        }
        let mut licenses = Vec::new();
        for (at, layer) in self.layers("license").enumerate() {
            let path = self.add(&mut files, layer, &numbered("LICENSE", at), progress)?;
            licenses.extend(license_name(&read_text(&path)?).filter(|name| !licenses.contains(name)));
        }
        files.license = match licenses.len() {
            0 => None,
            1 | 2 => Some(licenses.join(" AND ")),
            _ => Some("custom".to_owned()),
        };
        for (kind, note) in [
            (
                "system",
                "Ollama's system prompt was not imported; set one with --instruction",
            ),
            (
                "template",
                "Ollama's prompt template was not imported; the chat template of the GGUF file applies",
            ),
            ("params", "Ollama's default sampling parameters were not imported"),
            (
                "projector",
                "the vision projector was not imported, so the model takes text only",
            ),
        ] {
            files
                .notes
                .extend(self.layers(kind).next().map(|_| note.to_owned()));
        }
        Ok(files)
    }

    /// Verifies a layer, adds it to `files` under `name`, and returns where it is stored.
    fn add(
        &self,
        files: &mut Files,
        layer: &Layer,
        name: &str,
        progress: &dyn Progress,
    ) -> Result<PathBuf, Error> {
        let damaged = |problem: &str| {
            Error::Refused(format!(
                "{}: {name} {problem}; remove the model from Ollama and download it again",
                self.reference
            ))
        };
        let hash = layer
            .digest
            .strip_prefix("sha256:")
            .filter(|hash| hash.len() == 64 && verify::is_hash(hash));
        let hash = hash.ok_or_else(|| damaged("has an invalid digest"))?;
        let path = self.store.join("blobs").join(format!("sha256-{hash}"));
        if let Ok(false) = path.try_exists() {
            return Err(damaged("is missing from the store"));
        }
        let sha256 =
            verify::file(&path, name, hash, progress)?.ok_or_else(|| damaged("does not match its hash"))?;
        if name.ends_with(".gguf") {
            files.weights_sha256.insert(sha256);
        }
        files.paths.push((name.to_owned(), path.clone()));
        Ok(path)
    }
}

/// The identifier of the Apache or MIT licence, or the title of any other licence text.
fn license_name(text: &str) -> Option<String> {
    let words: Vec<&str> = text.split_whitespace().take(4).collect();
    let start = words.join(" ").to_lowercase();
    if start.starts_with("apache license version 2.0") {
        return Some("apache-2.0".to_owned());
    }
    let title = text.lines().map(str::trim).find(|line| !line.is_empty())?;
    if title.eq_ignore_ascii_case("mit license") || title.eq_ignore_ascii_case("the mit license (mit)") {
        return Some("mit".to_owned());
    }
    let printable = title.chars().filter(|c| c.is_ascii() && !c.is_control());
    let title: String = printable.take(LICENSE_NAME_MAX).collect();
    Some(if title.trim().is_empty() {
        "custom".to_owned()
    } else {
        title.trim().to_owned()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn licence_texts_are_named() {
        for (text, name) in [
            (
                "\n      Apache License\n   Version 2.0, January 2004\n",
                Some("apache-2.0"),
            ),
            ("MIT License\n\nCopyright", Some("mit")),
            (
                "MIT License with Commons Clause\n",
                Some("MIT License with Commons Clause"),
            ),
            (
                "Gemma Terms of Use \n\nApache License Version 2.0",
                Some("Gemma Terms of Use"),
            ),
            (" \n", None),
        ] {
            assert_eq!(license_name(text).as_deref(), name);
        }
    }
}
