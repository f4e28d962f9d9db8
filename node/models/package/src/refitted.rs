//! The mark of a model that was refitted on private records: `refitted` and `refitted_from` in `[model]` of its manifest.
//!
//! Whatever copies or derives a package keeps those keys. An export has no manifest, so it gets a [`NOTICE_FILE`], and an import takes
//! the mark from either. `docs/explanation/privacy-series.md` explains what follows from them.

mod write;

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

impl Package {
    /// The warning for whoever passes its files on, if it is refitted.
    #[must_use]
    pub fn refitted_notice(&self) -> Option<&'static str> {
        self.manifest.is_refitted().then_some(NOT_PRIVATE)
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

/// The manifest of a package that is imported `from` a path, marked if that is in a refitted package or in its export.
pub(crate) fn inherit(manifest: String, from: &Path) -> Result<String, ManifestError> {
    let from = std::path::absolute(from).unwrap_or_else(|_| from.to_owned());
    for directory in from.ancestors().take(ENCLOSING_MAX) {
        let text = files::read_text(&directory.join(MANIFEST_FILE)).ok();
        let source = text.and_then(|text| Manifest::parse(&text).ok());
        if let Some(source) = source.filter(Manifest::is_refitted) {
            return mark(&manifest, source.model.refitted_from);
        }
        if directory.join(NOTICE_FILE).is_file() {
            return mark(&manifest, None);
        }
    }
    Ok(manifest)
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
    fn a_refit_of_an_unpublished_model_names_no_release() {
        assert!(!Manifest::parse(PARENT).unwrap().is_refitted());
        let refitted = Manifest::parse(&mark(PARENT, None).unwrap()).unwrap();
        assert!(refitted.is_refitted());
        assert_eq!(refitted.model.refitted_from, None);
    }
}
