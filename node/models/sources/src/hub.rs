//! The Hugging Face Hub: resolves a revision, selects files, and fetches them into the cache of `huggingface_hub`.

mod cache;
mod client;
mod download;
mod select;

use fieldmark_package::origin::{Access, is_weights};
use fieldmark_package::starter::{model_name, other_files};
use fieldmark_package::transformers::lora;

use self::cache::Cache;
use self::client::Client;
use self::select::Selection;
use crate::{Error, Files, HubReference, Location, Model, Progress, Settings, verify};

/// A file of a repository.
#[derive(Debug, Clone)]
struct Entry {
    path: String,
    size: u64,
    /// The SHA-256 of an LFS file, or the Git blob ID of another. It is empty for a cached file that is not a link to a blob.
    hash: String,
}

/// The selected files of one commit.
#[derive(Debug)]
pub(crate) struct Snapshot {
    reference: HubReference,
    commit: String,
    /// Absent when only the cache is used.
    client: Option<Client>,
    cache: Cache,
    /// Weights come last, so that an unsupported model is refused before they are downloaded.
    entries: Vec<Entry>,
    gguf: Option<String>,
    /// A note on the files that are not selected.
    omitted: Option<String>,
    license: Option<String>,
    task: Option<String>,
}

/// What the hub or the cache knows about a revision.
#[derive(Debug)]
struct Revision {
    commit: String,
    access: Access,
    license: Option<String>,
    task: Option<String>,
    entries: Vec<Entry>,
}

pub(crate) fn locate(
    reference: &HubReference,
    settings: &Settings,
    progress: &dyn Progress,
) -> Result<Model, Error> {
    let cache = Cache::new(settings, reference)?;
    let (revision, client) = if settings.is_offline {
        let message = format!(
            "{reference}: revision {} is not in the Hugging Face cache, and offline mode is on; unset HF_HUB_OFFLINE to \
             download it",
            reference.revision
        );
        (
            cache
                .revision(&reference.revision)
                .ok_or(Error::NotFound(message))?,
            None,
        )
    } else {
        let client = Client::new(settings, reference)?;
        match client.revision(progress) {
            Ok(revision) => (revision, Some(client)),
            Err(Error::Network(cause)) => {
                let cached = cache.revision(&reference.revision);
                let cached = cached.ok_or_else(|| Error::Network(cause.clone()))?;
                progress.note(&format!("warning: using the cached copy of {cause}"));
                (cached, None)
            }
            Err(error) => return Err(error),
        }
    };
    let paths: Vec<String> = revision.entries.iter().map(|entry| entry.path.clone()).collect();
    let generates_text = revision.task.as_deref() == Some("text-generation");
    let selection = select::select(&paths, reference, generates_text);
    let Selection { files, gguf, name } = selection.map_err(|error| match client {
        Some(_) => error,
        None => Error::NotFound(format!(
            "{error} (only the files in the Hugging Face cache were considered)"
        )),
    })?;
    let mut entries = revision.entries;
    entries.retain(|entry| files.contains(&entry.path));
    entries.sort_by_key(|entry| (is_weights(&entry.path), entry.path.clone()));
    Ok(Model {
        name: model_name(&name),
        source: reference.to_string(),
        commit: revision.commit.clone(),
        access: revision.access,
        location: Location::Hub(Box::new(Snapshot {
            reference: reference.clone(),
            commit: revision.commit,
            client,
            cache,
            entries,
            gguf,
            omitted: other_files(&paths, |path| files.contains(path)),
            license: revision.license,
            task: revision.task,
        })),
    })
}

impl Snapshot {
    /// The paths of the selected files.
    pub(crate) fn paths(&self) -> Vec<&str> {
        self.entries.iter().map(|entry| entry.path.as_str()).collect()
    }

    /// Verifies the files that are cached, and downloads the others.
    pub(crate) fn fetch(&self, progress: &dyn Progress) -> Result<Files, Error> {
        let mut files = Files {
            gguf: self.gguf.clone(),
            license: self.license.clone(),
            task: self.task.clone(),
            notes: Vec::from_iter(self.omitted.clone()),
            ..Files::default()
        };
        for entry in &self.entries {
            if entry.path.ends_with(".safetensors") {
                self.refuse_unsupported(&files)?;
            }
            let path = self.cache.snapshot(&self.commit).join(&entry.path);
            let cached = path
                .is_file()
                .then(|| verify::file(&path, &entry.path, &entry.hash, progress));
            let sha256 = match (cached.transpose()?.flatten(), &self.client) {
                (Some(sha256), _) => sha256,
                (None, Some(client)) => download::file(client, &self.cache, &self.commit, entry, progress)?,
                (None, None) => {
                    return Err(Error::Refused(format!(
                        "{}: the cached file does not match its hash; run the command again online to replace it",
                        path.display()
                    )));
                }
            };
            if is_weights(&entry.path) {
                files.weights_sha256.insert(sha256);
            }
            files.paths.push((entry.path.clone(), path));
        }
        if self.client.is_some() {
            // The cache may be read-only, and the reference matters only for later offline use.
            drop(self.cache.set_reference(&self.reference.revision, &self.commit));
        }
        if self.paths().contains(&"adapter_config.json")
            && let Some(advice) = lora::refusal(&self.cache.snapshot(&self.commit))
        {
            return Err(Error::Refused(format!("{}: {advice}", self.reference)));
        }
        Ok(files)
    }

    /// Refuses an unsupported model in safetensors, which can be very large, by its configuration.
    fn refuse_unsupported(&self, files: &Files) -> Result<(), Error> {
        let find = |name: &str| files.paths.iter().find(|(path, _)| path == name);
        let text = find("config.json").and_then(|(_, path)| crate::import::read_text(path).ok());
        // Sentence Transformers build embedding models on any architecture.
        let Some(text) = text.filter(|_| find("modules.json").is_none()) else {
            return Ok(());
        };
        fieldmark_package::transformers::check_config(&text)
            .map_err(|detail| Error::Refused(format!("{}/config.json: {detail}", self.reference)))
    }
}
