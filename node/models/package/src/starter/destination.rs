//! Checks the directory that a model is imported into, before any of its files is written.
//!
//! Every file in that directory becomes part of the package, and an import neither overwrites nor deletes. So the files of
//! another model, such as an earlier checkpoint, have to stop it.

use std::path::{Path, PathBuf};

use fieldmark_protocol::Runtime;
use fieldmark_protocol::manifest::CARD_FILE;

use super::{SAMPLE_FILE, Start};
use crate::files::{Links, content_hash, list};
use crate::origin::{ORIGIN_FILE, is_weights};
use crate::{PackageError, place};

/// Most files that a message lists.
const LISTED_MAX: usize = 12;

/// Checks that `folder` can take the `files` (source and name) of the model. Returns a note on the other files, which stay.
pub(super) fn check(
    start: &Start,
    folder: &Path,
    runtime: &Runtime,
    files: &[(PathBuf, String)],
) -> Result<Option<String>, PackageError> {
    if start.is_unreviewed && folder.is_dir() {
        refuse_unrelated(folder, files)?;
    }
    let from = &start.from;
    let (mut conflicts, mut kept) = (Vec::new(), Vec::new());
    for (source, name) in files {
        let target = folder.join(name);
        if target.exists()
            && !place::is_same(source, &target)
            && content_hash(source)? != content_hash(&target)?
        {
            match is_document(name) {
                true => kept.push(name.clone()),
                false => conflicts.push(format!("{name} (differs)")),
            }
        }
    }
    if folder.is_dir() && !is_in_place(from, folder) {
        // These runtimes load whatever they find in the directory; the others load only what the manifest names.
        let loads_directory = matches!(runtime, Runtime::Python | Runtime::Transformers);
        let mut others = list(folder, Links::Followed)?;
        others.retain(|other| {
            let is_source = |source: &Path| place::is_same(source, &folder.join(other));
            !place::is_same(from, &folder.join(other))
                && !files
                    .iter()
                    .any(|(source, name)| name == other || is_source(source))
        });
        for name in others {
            let is_model = is_weights(&name) || has_extension(&name, &["pt", "pth", "ort"]);
            match is_model || loads_directory && !is_document(&name) {
                true => conflicts.push(format!("{name} (not part of this model)")),
                false => kept.push(name),
            }
        }
    }
    if !conflicts.is_empty() {
        let detail = format!(
            "the directory has files of another model, which will not be overwritten or deleted: {}; remove them, or import \
             into a new directory",
            listed(&conflicts)
        );
        return Err(PackageError::File {
            path: folder.to_owned(),
            detail,
        });
    }
    Ok((!kept.is_empty()).then(|| {
        format!(
            "kept existing files, which may describe an earlier model: {}",
            listed(&kept)
        )
    }))
}

/// Refuses a directory with other files than the model's, such as a project directory of the same name with training data.
fn refuse_unrelated(folder: &Path, files: &[(PathBuf, String)]) -> Result<(), PackageError> {
    let mut others = list(folder, Links::Followed)?;
    others.retain(|other| {
        ![CARD_FILE, ORIGIN_FILE].contains(&other.as_str()) && !files.iter().any(|(_, name)| name == other)
    });
    if others.is_empty() {
        return Ok(());
    }
    Err(PackageError::File {
        path: folder.to_owned(),
        detail: format!(
            "this directory would become the package, and its other files would be published with the model: {}; run the \
             command in another directory",
            listed(&others)
        ),
    })
}

/// Whether `folder` is the model's own directory, or the model was downloaded into a hidden directory inside it.
fn is_in_place(from: &Path, folder: &Path) -> bool {
    let from = Path::new(".").join(from);
    let own = if from.is_dir() {
        Some(&*from)
    } else {
        from.parent()
    };
    let is_hidden = |path: &&Path| {
        path.file_name()
            .is_some_and(|name| name.as_encoded_bytes().starts_with(b"."))
    };
    let above_hidden = from.ancestors().filter(is_hidden).filter_map(Path::parent);
    own.into_iter()
        .chain(above_hidden)
        .any(|directory| place::is_same(directory, folder))
}

/// Whether a file describes a model without affecting its predictions.
fn is_document(name: &str) -> bool {
    [CARD_FILE, SAMPLE_FILE, ORIGIN_FILE].contains(&name)
        || has_extension(name, &["md", "pdf"])
        || ["LICENSE", "LICENCE", "NOTICE", "COPYING"]
            .iter()
            .any(|start| name.starts_with(start))
}

fn has_extension(name: &str, extensions: &[&str]) -> bool {
    name.rsplit_once('.')
        .is_some_and(|(_, extension)| extensions.contains(&extension))
}

fn listed(names: &[String]) -> String {
    match names.split_at_checked(LISTED_MAX) {
        Some((first, rest)) if !rest.is_empty() => format!("{} and {} more", first.join(", "), rest.len()),
        _ => names.join(", "),
    }
}

#[cfg(test)]
mod tests;
