//! The mark of a model that was refitted on private records: `refitted` and `refitted_from` in `[model]` of its manifest.
//!
//! Whatever copies or derives a package keeps those keys. An export has no manifest, so it gets a [`NOTICE_FILE`], and an import takes
//! the mark from either, or from the end of a table model's ONNX file.
//! `docs/explanation/privacy-traffic.md` explains what follows from them.

mod write;

use std::fs::File;
use std::io::{self, Read as _, Seek as _, SeekFrom};
use std::path::Path;

use fieldmark_protocol::RecordId;
use fieldmark_protocol::manifest::{MANIFEST_FILE, Manifest, ManifestError};
use toml_edit::{DocumentMut, Item, value};

use crate::head::NOT_PRIVATE;
use crate::{Package, files};

pub use write::{Parameters, write};

/// The file that marks the export of a refitted model. It holds [`Package::refitted_notice`].
pub const NOTICE_FILE: &str = "REFITTED.txt";
/// A model's file, its directory, and the package or export that has this directory.
const ENCLOSING_MAX: usize = 3;
/// What a refitted graph ends with, so that a copy of the file alone is recognised: `ModelProto.doc_string`, which is field 6, with
/// 39 bytes. Of several such fields, the last counts.
const GRAPH_MARK: &[u8; 41] = b"\x32\x27Refitted on private records (Fieldmark)";

impl Package {
    /// The warning for whoever passes its files on, if it is refitted.
    #[must_use]
    pub fn refitted_notice(&self) -> Option<&'static str> {
        self.holds_refit().then_some(NOT_PRIVATE)
    }

    /// The text of its manifest, marked if a refitted graph was copied over its own.
    ///
    /// # Errors
    /// As [`mark`].
    pub fn with_mark(&self, manifest: String) -> Result<String, ManifestError> {
        match self.holds_refit() && !self.manifest.is_refitted() {
            true => mark(&manifest, None),
            false => Ok(manifest),
        }
    }

    /// Whether it is marked, or a refitted graph was copied over its own.
    pub(crate) fn holds_refit(&self) -> bool {
        let artifact = self.folder.join(&self.manifest.model.artifact);
        self.manifest.is_refitted() || ends_with_mark(&artifact).unwrap_or(false)
    }
}

/// Marks the text of a refitted model's manifest, which starts as a copy of its parent's. `release` is the parent's id, if the parent is
/// published. A manifest that already names the release it was refitted from keeps that one.
///
/// A series scores that release on the refitted model's requests, so the inputs and the labels must stay those of the parent.
///
/// # Errors
/// [`ManifestError`] if `manifest` is not valid.
pub fn mark(manifest: &str, release: Option<RecordId>) -> Result<String, ManifestError> {
    let origin = Manifest::parse(manifest)?.model.refitted_from.or(release);
    let parsed = manifest.parse::<DocumentMut>();
    let mut document = parsed.map_err(|error| ManifestError::Syntax(error.to_string()))?;
    let model = document.get_mut("model").and_then(Item::as_table_like_mut);
    let model = model.ok_or_else(|| ManifestError::Syntax("the [model] table is missing".to_owned()))?;
    model.insert("refitted", value(true));
    if let Some(origin) = origin {
        model.insert("refitted_from", value(origin.to_string()));
    }
    if let Some(parent) = release {
        model.insert("parent", value(parent.to_string()));
    }
    Ok(document.to_string())
}

/// The manifest of a package that is imported `from` a path, marked if that is in a refitted package or in its export, links
/// to a file there, or is a refitted graph.
pub(crate) fn inherit(manifest: String, from: &Path) -> Result<String, ManifestError> {
    let from = std::path::absolute(from).unwrap_or_else(|_| from.to_owned());
    let target = from.canonicalize().unwrap_or_else(|_| from.clone());
    // What precedes `..` does not enclose the model.
    let stated = from.ancestors().take_while(|path| !path.ends_with(".."));
    for directory in stated
        .take(ENCLOSING_MAX)
        .chain(target.ancestors().take(ENCLOSING_MAX))
    {
        let text = files::read_text(&directory.join(MANIFEST_FILE)).ok();
        let source = text.and_then(|text| Manifest::parse(&text).ok());
        if let Some(source) = source.filter(Manifest::is_refitted) {
            return mark(&manifest, source.model.refitted_from);
        }
        if directory.join(NOTICE_FILE).is_file() {
            return mark(&manifest, None);
        }
    }
    if ends_with_mark(&target).unwrap_or(false) {
        return mark(&manifest, None);
    }
    Ok(manifest)
}

fn ends_with_mark(path: &Path) -> io::Result<bool> {
    let (mut file, mut end) = (File::open(path)?, *GRAPH_MARK);
    let start = file.metadata()?.len().saturating_sub(end.len() as u64);
    file.seek(SeekFrom::Start(start))?;
    file.read_exact(&mut end)?;
    Ok(end == *GRAPH_MARK)
}

#[cfg(test)]
mod tests {
    use super::*;

    const PARENT: &str = "[model]\nname = 'churn'\nversion = '1.0.0'\nruntime = 'onnx'\nartifact = 'model.onnx'\n\
                          [[input]]\nname = 'x'\ndatatype = 'FP32'\nshape = [-1, 2]\n\
                          [[output]]\nname = 'y'\ndatatype = 'FP32'\nshape = [-1, 2]\n";

    #[test]
    fn a_second_refit_keeps_the_published_release() {
        let published = Some(RecordId::new([7; 32]));
        let first = mark(PARENT, published).unwrap();
        for parent in [None, Some(RecordId::new([8; 32]))] {
            let second = Manifest::parse(&mark(&first, parent).unwrap()).unwrap();
            assert!(second.is_refitted());
            assert_eq!(second.model.refitted_from, published);
        }
    }

    #[test]
    fn an_import_takes_the_mark_of_a_package_or_an_export() {
        let (directory, published) = (tempfile::tempdir().unwrap(), Some(RecordId::new([7; 32])));
        let write = |name: &str, text: &str| std::fs::write(directory.path().join(name), text).unwrap();
        let imported = |from: &str| inherit(PARENT.to_owned(), &directory.path().join(from)).unwrap();
        write(MANIFEST_FILE, PARENT);
        assert_eq!(imported("model.onnx"), PARENT);

        write(NOTICE_FILE, NOT_PRIVATE);
        assert!(
            Manifest::parse(&imported("files/model.onnx"))
                .unwrap()
                .is_refitted()
        );

        write(MANIFEST_FILE, &mark(PARENT, published).unwrap());
        for from in ["", "model.onnx", "onnx/model.onnx"] {
            let manifest = Manifest::parse(&imported(from)).unwrap();
            assert_eq!(manifest.model.refitted_from, published, "{from}");
        }
    }

    #[test]
    #[cfg(unix)]
    fn an_import_follows_links_and_recognises_a_copied_graph() {
        let directory = tempfile::tempdir().unwrap();
        let path = |name: &str| directory.path().join(name);
        let is_marked = |from: &str| inherit(PARENT.to_owned(), &path(from)).unwrap() != PARENT;
        std::fs::create_dir(path("own")).unwrap();
        std::fs::write(path("own").join(MANIFEST_FILE), mark(PARENT, None).unwrap()).unwrap();
        for name in ["own/model.onnx", "other.onnx"] {
            std::fs::write(path(name), PARENT).unwrap();
        }
        std::os::unix::fs::symlink(path("own/model.onnx"), path("latest.onnx")).unwrap();
        std::fs::write(
            path("copy.onnx"),
            [PARENT.as_bytes(), GRAPH_MARK.as_slice()].concat(),
        )
        .unwrap();
        assert!(is_marked("latest.onnx") && is_marked("copy.onnx"));
        assert!(!is_marked("other.onnx") && !is_marked("own/../other.onnx"));
    }

    #[test]
    fn a_refit_of_an_unpublished_model_names_no_release() {
        assert!(!Manifest::parse(PARENT).unwrap().is_refitted());
        let refitted = Manifest::parse(&mark(PARENT, None).unwrap()).unwrap();
        assert!(refitted.is_refitted());
        assert_eq!(refitted.model.refitted_from, None);
    }
}
