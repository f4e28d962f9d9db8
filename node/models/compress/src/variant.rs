//! The package of a compressed model: the original's files with other weights, its version with a `+`, and its parent.

use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use fieldmark_package::inspect::gguf;
use fieldmark_package::transformers::EXPORTED_ENTRY;
use fieldmark_package::{COMPRESSED_FILE, CalibratedOn, Compressed, Package, place};
use fieldmark_protocol::manifest::{CARD_FILE, MANIFEST_FILE, Manifest, Output, Role};
use fieldmark_protocol::{RecordId, Runtime};
use toml_edit::{DocumentMut, TableLike, value};

use crate::{ConvertError, Converter, Method};

/// The files of a package that hold the weights which are compressed.
#[must_use]
pub fn weights(package: &Package) -> Vec<String> {
    let model = &package.manifest().model;
    match model.runtime {
        Runtime::Gguf => gguf::parts(&model.artifact),
        _ => vec![model.artifact.clone()],
    }
}

/// Writes all of a variant's package but its weights into the new folder `folder`, and tells where those belong.
///
/// # Errors
/// [`ConvertError::Io`], [`ConvertError::Manifest`].
pub fn lay_out(
    converter: &Converter,
    original: &Package,
    (method, made): (Method, &Compressed),
    parent: Option<RecordId>,
    folder: &Path,
) -> Result<PathBuf, ConvertError> {
    let (runtime, ending) = match method.gguf_type() {
        Some(_) => (Runtime::Gguf, "gguf"),
        None => (Runtime::Onnx, "onnx"),
    };
    let artifact = format!("model-{}.{ending}", method.name());
    let weights = weights(original);
    // An exported model also has its weights in the original format.
    let is_exported = original.manifest().model.artifact == EXPORTED_ENTRY;
    let is_replaced = |file: &String| weights.contains(file) || is_exported && file.contains(".safetensors");
    for file in original.files().iter().filter(|file| !is_replaced(file)) {
        copy(&original.folder().join(file), &folder.join(file))?;
    }
    let version = format!("{}+{}", original.manifest().model.version, method.name());
    change_table(folder, "model", |model| {
        model.insert("version", value(version));
        model.insert("runtime", value(runtime.to_string()));
        model.insert("artifact", value(&artifact));
        // The graph is written again, without a mark of its own.
        if original.refitted_notice().is_some() {
            model.insert("refitted", value(true));
        }
        match parent {
            Some(parent) => model.insert("parent", value(parent.to_string())),
            None => model.remove("parent"),
        };
    })?;
    let path = folder.join(CARD_FILE);
    let card = fs::read_to_string(&path).map_err(ConvertError::io(&path))?;
    let card = format!(
        "{}\n\n{}",
        card.trim_end(),
        section(converter, original, method, made.calibrated_on)
    );
    fs::write(&path, card).map_err(ConvertError::io(&path))?;
    let path = folder.join(COMPRESSED_FILE);
    fs::write(&path, format!("{:#}\n", serde_json::json!(made))).map_err(ConvertError::io(&path))?;
    Ok(folder.join(artifact))
}

/// Copies a package to `folder`, which is new or empty, and appears whole or not at all.
///
/// # Errors
/// [`ConvertError::Taken`], [`ConvertError::Io`].
pub fn keep(package: &Package, folder: &Path) -> Result<(), ConvertError> {
    let folder = std::path::absolute(folder).map_err(ConvertError::io(folder))?;
    let above = folder.parent().unwrap_or(Path::new("/"));
    let draft = fs::create_dir_all(above)
        .and_then(|()| tempfile::Builder::new().prefix(".partial-").tempdir_in(above));
    let draft = draft.map_err(ConvertError::io(above))?;
    let whole = draft.path().join("package");
    for file in package.files() {
        copy(&package.folder().join(file), &whole.join(file))?;
    }
    fs::rename(&whole, &folder).map_err(|error| match error.kind() {
        ErrorKind::DirectoryNotEmpty | ErrorKind::AlreadyExists => ConvertError::Taken(folder.clone()),
        _ => ConvertError::io(&folder)(error),
    })
}

/// Writes `parent` into the manifest of a package folder.
///
/// # Errors
/// [`ConvertError::Io`], [`ConvertError::Manifest`].
pub fn set_parent(folder: &Path, parent: RecordId) -> Result<(), ConvertError> {
    change_table(folder, "model", |model| {
        model.insert("parent", value(parent.to_string()));
    })
}

/// Writes the version and the parent into a package's manifest.
///
/// # Errors
/// As [`set_parent`].
pub fn set_version(folder: &Path, version: &str, parent: Option<RecordId>) -> Result<(), ConvertError> {
    change_table(folder, "model", |model| {
        model.insert("version", value(version));
        if let Some(parent) = parent {
            model.insert("parent", value(parent.to_string()));
        }
    })
}

/// Names the classes of a package that only numbers them. `manifest` is the one that is in `folder`.
///
/// # Errors
/// The manifest cannot be read or written.
pub fn set_labels(folder: &Path, manifest: &Manifest, names: &[String]) -> Result<(), ConvertError> {
    let model = &manifest.model;
    let positive = model
        .labels
        .iter()
        .position(|class| Some(class) == model.positive.as_ref());
    // A numeric output held the class itself, and now holds its index.
    let is_code = |output: &Output| output.role == Some(Role::Class) && output.datatype != "BYTES";
    change_manifest(folder, "model", |document| {
        let table = document.get_mut("model")?.as_table_like_mut()?;
        table.insert(
            "labels",
            value(toml_edit::Array::from_iter(names.iter().map(String::as_str))),
        );
        if let Some(name) = positive.and_then(|at| names.get(at)) {
            table.insert("positive", value(name.as_str()));
        }
        for (at, _) in manifest
            .outputs
            .iter()
            .enumerate()
            .filter(|(_, output)| is_code(output))
        {
            document
                .get_mut("output")?
                .get_mut(at)?
                .as_table_like_mut()?
                .insert("role", value("index"));
        }
        Some(())
    })
}

/// Names the tensor of a variant's ONNX file that its head reads.
pub(crate) fn set_hidden_layer(folder: &Path, tensor: &str) -> Result<(), ConvertError> {
    change_table(folder, "head", |head| {
        head.insert("layer", value(tensor));
    })
}

/// Changes a table of a manifest in one step; comments and order stay.
fn change_table(
    folder: &Path,
    name: &str,
    change: impl FnOnce(&mut dyn TableLike),
) -> Result<(), ConvertError> {
    change_manifest(folder, name, |manifest| {
        manifest.get_mut(name)?.as_table_like_mut().map(change)
    })
}

/// The same for any change, which fails if the table called `name` is missing.
fn change_manifest(
    folder: &Path,
    name: &str,
    change: impl FnOnce(&mut DocumentMut) -> Option<()>,
) -> Result<(), ConvertError> {
    let path = folder.join(MANIFEST_FILE);
    let wrong = |cause: String| ConvertError::Manifest {
        path: path.clone(),
        cause,
    };
    let text = fs::read_to_string(&path).map_err(ConvertError::io(&path))?;
    let mut manifest = text
        .parse::<DocumentMut>()
        .map_err(|error| wrong(error.to_string()))?;
    change(&mut manifest).ok_or_else(|| wrong(format!("the [{name}] table is missing")))?;
    let draft = folder.join(format!(".{MANIFEST_FILE}.new"));
    let written = fs::write(&draft, manifest.to_string()).and_then(|()| fs::rename(&draft, &path));
    written.map_err(ConvertError::io(&path))
}

fn copy(from: &Path, to: &Path) -> Result<(), ConvertError> {
    let made = to.parent().map_or(Ok(()), fs::create_dir_all);
    made.and_then(|()| place::copy(from, to))
        .map_err(ConvertError::io(to))
}

/// What the card says of the compression. Scores on the user's data are private, and stay out of it.
fn section(
    converter: &Converter,
    original: &Package,
    method: Method,
    calibrated_on: Option<CalibratedOn>,
) -> String {
    let tool = match method.gguf_type() {
        Some(_) => "llama-quantize".to_owned(),
        None => format!("ONNX Runtime {}", converter.onnx_runtime()),
    };
    let calibrated = match calibrated_on {
        None => "",
        Some(CalibratedOn::Package) => " It was calibrated on data in the original package.",
        Some(CalibratedOn::PublicData) => " It was calibrated on public records.",
        Some(CalibratedOn::PrivateData) => " It was calibrated on private records.",
    };
    format!(
        "## Compressed: {method}\n\nThis is {title} compressed to `{method}` with {tool}.{calibrated}\nThe metrics above were \
         measured on the original model.\n",
        method = method.name(),
        title = original.title(),
    )
}

#[cfg(test)]
mod tests {
    use fieldmark_package::RunnerBuilder;
    use fieldmark_supervisor::SupervisorConfig;

    use super::*;

    /// The variant of the demo's network, after `end` was appended to its graph.
    fn variant_is_refitted(end: &[u8]) -> bool {
        let scratch = tempfile::tempdir().unwrap();
        let [original, variant] = ["original", "variant"].map(|name| scratch.path().join(name));
        let demo = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../demo/assets/cnn");
        keep(&Package::read(&demo).unwrap(), &original).unwrap();
        let graph = original.join("model.onnx");
        let bytes = [fs::read(&graph).unwrap().as_slice(), end].concat();
        fs::remove_file(&graph).unwrap();
        fs::write(&graph, bytes).unwrap();

        let config = SupervisorConfig::beside_current_exe().unwrap();
        let converter = Converter::new(&RunnerBuilder::new(scratch.path().join("home"), config));
        let made = Compressed {
            method: Method::Int8.name().to_owned(),
            original: None,
            calibrated_on: None,
            stores_rows: false,
        };
        let package = Package::read(&original).unwrap();
        lay_out(&converter, &package, (Method::Int8, &made), None, &variant).unwrap();
        let manifest = fs::read_to_string(variant.join(MANIFEST_FILE)).unwrap();
        Manifest::parse(&manifest).unwrap().is_refitted()
    }

    #[test]
    fn a_refitted_graph_in_an_unmarked_package_gives_a_marked_variant() {
        assert!(variant_is_refitted(
            b"\x32\x27Refitted on private records (Fieldmark)"
        ));
        assert!(!variant_is_refitted(b""));
    }
}
