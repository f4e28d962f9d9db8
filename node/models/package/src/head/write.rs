//! Writes the base of a head campaign, and has what all writers of derived packages share.

use std::fs;
use std::io::ErrorKind;
use std::path::Path;

use fieldmark_fl::head::Head;
use fieldmark_protocol::Runtime;
use fieldmark_protocol::manifest::{CARD_FILE, HEAD_FILE, MANIFEST_FILE, Output};
use toml_edit::{Array, DocumentMut, Value, value};

use super::backbone::{self, Vector};
use super::card::{self, BACKBONE_CARD};
use super::{FINGERPRINT_FILE, encode};
use crate::origin::is_weights;
use crate::{COMPRESSED_FILE, Compressed, Package, PackageError, files, place};

/// What the version of a refitted package ends with.
pub(crate) const REFITTED: &str = "+refitted";

/// A head with the model that it makes of a backbone.
#[derive(Debug, Clone, Copy)]
pub struct NewHead<'a> {
    /// The name of the model.
    pub name: &'a str,
    /// Its version.
    pub version: &'a str,
    /// Its parameters.
    pub head: &'a Head,
    /// Its classes; empty for regression.
    pub labels: &'a [String],
    /// The content of [`FINGERPRINT_FILE`], if it was fitted on rows.
    pub fingerprint: Option<&'a [u8]>,
}

/// Writes the package `backbone` with a head into `out`, which must be new or empty. The head reads the vector of
/// [`RunnerBuilder::vector_model`](crate::RunnerBuilder::vector_model), and replaces any head that the package has.
///
/// # Errors
/// [`PackageError::NoVector`], [`PackageError::Exists`], or why the result is not a valid package. Nothing is left then.
pub fn attach(backbone: &Path, out: &Path, new: &NewHead<'_>) -> Result<(), PackageError> {
    let package = Package::read_without_reference(backbone)?;
    let vector = vector(&package, new.head.projection.inputs())?;
    let mut manifest = editable(&package)?;
    if let Some(model) = manifest
        .get_mut("model")
        .and_then(|model| model.as_table_like_mut())
    {
        model.insert("name", value(new.name));
        model.insert("version", value(new.version));
        model.remove("parent");
        // With another head it predicts something else than that release, but its backbone stays marked.
        if model.remove("refitted_from").is_some() {
            model.insert("refitted", value(true));
        }
        match new.labels {
            [] => model.remove("labels"),
            labels => model.insert(
                "labels",
                value(labels.iter().map(String::as_str).collect::<Array>()),
            ),
        };
    }
    let manifest = with_head(manifest, &package, &vector, new.labels.len());
    let mut written = vec![
        (MANIFEST_FILE, manifest.into_bytes()),
        (CARD_FILE, card::with_head(&package, new).into_bytes()),
        (HEAD_FILE, encode(new.head)),
    ];
    written.extend(new.fingerprint.map(|bytes| (FINGERPRINT_FILE, bytes.to_vec())));
    if package.manifest.head.is_none() {
        written.push((BACKBONE_CARD, package.card.clone().into_bytes()));
    }
    // Publishing would otherwise make the uncompressed backbone the parent.
    if let Ok(Some(compressed)) = package.compressed() {
        let compressed = Compressed {
            original: None,
            ..compressed
        };
        written.push((
            COMPRESSED_FILE,
            format!("{:#}\n", serde_json::json!(compressed)).into_bytes(),
        ));
    }
    write(&package, &written, out)
}

/// The best vector of a package that can have this width.
fn vector(package: &Package, width: usize) -> Result<Vector, PackageError> {
    let manifest = &package.manifest;
    let vectors = match &manifest.head {
        Some(section) => vec![Vector {
            width: Some(super::read(&package.folder.join(HEAD_FILE))?.projection.inputs()),
            ..Vector::of(section)
        }],
        None => backbone::vectors(manifest, &package.folder.join(&manifest.model.artifact))?,
    };
    if vectors.is_empty() {
        return Err(backbone::no_vector(manifest));
    }
    let fits = |vector: &Vector| vector.width.is_none_or(|found| found == width);
    vectors
        .into_iter()
        .find(fits)
        .ok_or_else(|| PackageError::NoVector {
            title: package.title(),
            reason: format!("the head reads {width} values, but the model has no vector of that length"),
        })
}

/// The manifest without its outputs, its head, and its reference distributions, which describe other predictions.
fn editable(package: &Package) -> Result<DocumentMut, PackageError> {
    let path = package.folder.join(MANIFEST_FILE);
    let parsed = files::read_text(&path)?.parse::<DocumentMut>();
    let mut manifest = parsed.map_err(|error| PackageError::Text {
        path,
        detail: error.to_string(),
    })?;
    for key in ["output", "head", "drift"] {
        manifest.remove(key);
    }
    if let Some(model) = manifest
        .get_mut("model")
        .and_then(|model| model.as_table_like_mut())
    {
        for key in ["reference", "positive", "threshold"] {
            model.remove(key);
        }
    }
    Ok(manifest)
}

/// The text of an [`editable`] manifest, followed by the output of a head and its section.
fn with_head(manifest: DocumentMut, package: &Package, vector: &Vector, classes: usize) -> String {
    let mut text = format!("{}\n", manifest.to_string().trim_end());
    text.push_str(&table("output", &Output::of_head(classes)));
    text.push_str(&format!(
        "\n[head]\noutput = {}\n",
        Value::from(vector.output.as_str())
    ));
    text.extend(
        vector
            .layer
            .as_deref()
            .map(|layer| format!("layer = {}\n", Value::from(layer))),
    );
    let outputs = package.manifest.runtime_outputs().iter();
    text.extend(outputs.map(|output| table("head.backbone_output", output)));
    text
}

fn table(key: &str, output: &Output) -> String {
    let role = output.role.map(|role| format!("role = \"{}\"\n", role.name()));
    format!(
        "\n[[{key}]]\nname = {}\ndatatype = {}\nshape = {:?}\n{}",
        Value::from(output.name.as_str()),
        Value::from(output.datatype.as_str()),
        output.shape,
        role.unwrap_or_default()
    )
}

/// Writes the files of `package`, with those in `written` added or replaced, to `out`.
fn write(package: &Package, written: &[(&str, Vec<u8>)], out: &Path) -> Result<(), PackageError> {
    let replaced = Vec::from_iter(written.iter().map(|(name, _)| *name));
    write_atomically(out, written, |draft| place_others(package, &replaced, draft))
}

/// Links or copies the files of `package` into `draft`, except the `replaced` ones and its reference distributions.
pub(crate) fn place_others(package: &Package, replaced: &[&str], draft: &Path) -> Result<(), PackageError> {
    let (model, drift) = (&package.manifest.model, package.manifest.drift.as_ref());
    // Through a link into the blob store, an edit of the new package would change a published release.
    let is_stored = package
        .folder
        .parent()
        .is_some_and(|parent| parent.ends_with(place::SERVING));
    for file in &package.files {
        if replaced.contains(&file.as_str()) || drift.is_some_and(|drift| drift.file == *file) {
            continue;
        }
        let (from, to) = (package.folder.join(file), draft.join(file));
        // Weights are linked; texts, which people edit in place, are copied.
        let is_entry =
            *file == model.artifact && matches!(model.runtime, Runtime::Onnx | Runtime::TorchScript);
        let placed = fs::create_dir_all(to.parent().unwrap_or(draft)).and_then(|()| {
            match !is_stored && (is_entry || is_weights(file)) {
                true => place::share(&from, &to),
                false => place::copy(&from, &to),
            }
        });
        placed.map_err(PackageError::write(&to))?;
    }
    Ok(())
}

/// Writes a package to `out`, which appears complete and valid or not at all. `fill` adds the files that are not in `written`.
pub(crate) fn write_atomically(
    out: &Path,
    written: &[(&str, Vec<u8>)],
    fill: impl FnOnce(&Path) -> Result<(), PackageError>,
) -> Result<(), PackageError> {
    let out = std::path::absolute(out).map_err(PackageError::write(out))?;
    let above = out.parent().unwrap_or(Path::new("/"));
    fs::create_dir_all(above).map_err(PackageError::write(above))?;
    let scratch = tempfile::Builder::new().prefix(".partial-").tempdir_in(above);
    let scratch = scratch.map_err(PackageError::write(above))?;
    let draft = scratch.path().join("package");
    fs::create_dir(&draft).map_err(PackageError::write(&draft))?;
    fill(&draft)?;
    for (name, bytes) in written {
        let path = draft.join(name);
        let made = fs::create_dir_all(path.parent().unwrap_or(&draft));
        made.and_then(|()| fs::write(&path, bytes))
            .map_err(PackageError::write(&path))?;
    }
    Package::read(&draft)?;
    fs::rename(&draft, &out).map_err(|error| match error.kind() {
        ErrorKind::DirectoryNotEmpty | ErrorKind::AlreadyExists | ErrorKind::NotADirectory => {
            PackageError::Exists { path: out.clone() }
        }
        _ => PackageError::write(&out)(error),
    })
}
