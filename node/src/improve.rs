//! The release that comes of a campaign: its base with other weights, which whoever has base and ledger makes bit by bit the
//! same.

use std::fs::{self, File, OpenOptions};
use std::path::Path;

use fieldmark_fl::training::Training;
use fieldmark_node_core::campaigns::{Finished, Lesson};
use fieldmark_node_core::io::CommandError;
use fieldmark_package::{Weights, import};
use fieldmark_protocol::id::ContentHash;
use fieldmark_protocol::manifest::MANIFEST_FILE;
use fieldmark_protocol::release::Release;
use toml_edit::{DocumentMut, Item, value};

use crate::handle::NodeHandle;

fn failed(error: impl std::fmt::Display) -> CommandError {
    CommandError::new("storage", error.to_string())
}

/// The `Improve` port: makes the release, tries it on its sample, and keeps its artifacts.
pub(crate) async fn improve(node: &NodeHandle, finished: &Finished) -> Result<Release, CommandError> {
    let folder = tempfile::tempdir_in(&node.runners.builder().home).map_err(failed)?;
    let base = lay_out(node, &finished.lesson, folder.path())?;
    describe(&folder.path().join(MANIFEST_FILE), finished)?;
    replace(&folder.path().join(&base.entry), &finished.lesson)?;
    let _files = node.runners.taking_in().await;
    let packed = Box::pin(import(folder.path(), node.runners.builder(), &node.blobs)).await;
    let packed = packed.map_err(|error| CommandError::new("runner", error.to_string()))?;
    Ok(Release {
        trained: Some(finished.last),
        ..packed.release
    })
}

/// What the model file of the result hashes to, from the base's and the ledger alone.
pub(crate) fn hash(node: &NodeHandle, finished: &Finished) -> Result<ContentHash, CommandError> {
    let folder = tempfile::tempdir_in(&node.runners.builder().home).map_err(failed)?;
    let base = lay_out(node, &finished.lesson, folder.path())?;
    let entry = folder.path().join(&base.entry);
    replace(&entry, &finished.lesson)?;
    let mut hasher = blake3::Hasher::new();
    hasher
        .update_reader(File::open(entry).map_err(failed)?)
        .map_err(failed)?;
    Ok(ContentHash::new(*hasher.finalize().as_bytes()))
}

/// Copies the files of the base release.
fn lay_out(node: &NodeHandle, lesson: &Lesson, folder: &Path) -> Result<Release, CommandError> {
    let base = node.runners.release(lesson.base)?;
    for artifact in &base.artifacts {
        let held = node.runners.file_of(&base, &artifact.path).ok_or_else(|| {
            let name = format!("{}@{}", base.name, base.version);
            let message = format!(
                "the artifacts of {name} are not on this node; fetch them with `fieldmark pull {name}`"
            );
            CommandError::new("not-found", message)
        })?;
        let copy = folder.join(&artifact.path);
        if let Some(parent) = copy.parent() {
            fs::create_dir_all(parent).map_err(failed)?;
        }
        // What is stored is read-only, so the content is copied without its permissions.
        std::io::copy(
            &mut File::open(held).map_err(failed)?,
            &mut File::create(copy).map_err(failed)?,
        )
        .map_err(failed)?;
    }
    Ok(base)
}

/// Names version and parent in the manifest; everything else stays as it is.
fn describe(manifest: &Path, finished: &Finished) -> Result<(), CommandError> {
    let text = fs::read_to_string(manifest).map_err(failed)?;
    let mut document: DocumentMut = text.parse().map_err(failed)?;
    let model = document.get_mut("model").and_then(Item::as_table_like_mut);
    let model = model
        .ok_or_else(|| CommandError::new("invalid", "the base release's manifest has no [model] section"))?;
    model.insert("version", value(finished.version.as_str()));
    model.insert("parent", value(finished.lesson.base.to_string()));
    fs::write(manifest, document.to_string()).map_err(failed)
}

/// Writes the weights that follow from the released rounds.
fn replace(entry: &Path, lesson: &Lesson) -> Result<(), CommandError> {
    let mut file = OpenOptions::new()
        .read(true)
        .write(true)
        .open(entry)
        .map_err(failed)?;
    let places = Weights::find(&mut file, &lesson.parameters).map_err(failed)?;
    let mut training = Training::new(lesson.recipe, &places.read(&mut file).map_err(failed)?);
    for released in &lesson.released {
        training.step(released);
    }
    places.write(&mut file, &training.result()).map_err(failed)
}
