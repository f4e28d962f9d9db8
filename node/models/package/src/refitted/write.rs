//! Writes a copy of a package with refitted parameters. Its name, inputs, outputs and labels stay those of the parent.

use std::fs;
use std::path::Path;

use fieldmark_fl::head::{Head, Linear};
use fieldmark_protocol::RecordId;
use fieldmark_protocol::manifest::{CARD_FILE, HEAD_FILE, MANIFEST_FILE};
use toml_edit::{DocumentMut, Item, value};

use super::{GRAPH_MARK, mark};
use crate::head::{self, REFITTED, place_others, write_atomically};
use crate::last_layer::Place;
use crate::{Package, PackageError, files};

/// What a refit replaces.
#[derive(Debug, Clone, Copy)]
pub enum Parameters<'a> {
    /// The whole ONNX file.
    Graph(&'a [u8]),
    /// The head.
    Head(&'a Head),
    /// The last layer, in each of these files.
    Layer(&'a Linear, &'a [(String, Place)]),
    /// These files, which may be new.
    Files(&'a [(String, Vec<u8>)]),
}

/// Writes the package `parent` with other parameters into `out`, which must be new or empty. Its manifest and card mark it as not
/// private, and its version ends in `+refitted`. `release` is the parent's id, if it is published.
///
/// # Errors
/// [`PackageError::Exists`], or why the parent or the result is not a valid package. Nothing is left then.
pub fn write(
    parent: &Path,
    release: Option<RecordId>,
    parameters: Parameters<'_>,
    out: &Path,
) -> Result<(), PackageError> {
    let package = Package::read_without_reference(parent)?;
    let card = match package.manifest.is_refitted() {
        true => package.card.clone(),
        false => head::refitted_card(&package.card),
    };
    let mut written = vec![
        (MANIFEST_FILE, manifest(&package, release)?.into_bytes()),
        (CARD_FILE, card.into_bytes()),
    ];
    match parameters {
        Parameters::Graph(graph) => written.push((
            package.manifest.model.artifact.as_str(),
            [graph, GRAPH_MARK.as_slice()].concat(),
        )),
        Parameters::Head(own) => written.push((HEAD_FILE, head::encode(own))),
        Parameters::Layer(..) => {}
        Parameters::Files(files) => written.extend(files.iter().map(|(name, content)| {
            let is_graph = *name == package.manifest.model.artifact;
            (
                name.as_str(),
                [content.as_slice(), if is_graph { GRAPH_MARK } else { &[] }].concat(),
            )
        })),
    }
    write_atomically(out, &written, |draft| {
        let mut replaced = Vec::from_iter(written.iter().map(|(name, _)| *name));
        if let Parameters::Layer(layer, places) = parameters {
            for (name, place) in places {
                let target = draft.join(name);
                let made = fs::create_dir_all(target.parent().unwrap_or(draft));
                let patched = made.and_then(|()| place.write(&parent.join(name), &target, layer));
                patched.map_err(PackageError::write(&target))?;
                replaced.push(name.as_str());
            }
        }
        let model = draft.join(&package.manifest.model.artifact);
        fs::create_dir_all(model.parent().unwrap_or(draft)).map_err(PackageError::write(&model))?;
        place_others(&package, &replaced, draft)
    })
}

/// The parent's manifest, marked, and without its reference distributions, which describe other predictions.
fn manifest(package: &Package, release: Option<RecordId>) -> Result<String, PackageError> {
    let path = package.folder.join(MANIFEST_FILE);
    let parsed = files::read_text(&path)?.parse::<DocumentMut>();
    let mut document = parsed.map_err(|error| PackageError::Text {
        path,
        detail: error.to_string(),
    })?;
    document.remove("drift");
    if let Some(model) = document.get_mut("model").and_then(Item::as_table_like_mut) {
        let version = package.manifest.model.version.trim_end_matches(REFITTED);
        model.insert("version", value(format!("{version}{REFITTED}")));
        model.remove("reference");
    }
    mark(&document.to_string(), release).map_err(PackageError::manifest(&package.folder))
}
