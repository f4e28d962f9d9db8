//! The mark of a model that was refitted on private records: `refitted` and `refitted_from` in `[model]` of its manifest.
//!
//! Whatever copies or derives a package keeps those keys. `docs/explanation/privacy-series.md` explains what follows from them.

mod write;

use fieldmark_protocol::RecordId;
use fieldmark_protocol::manifest::{Manifest, ManifestError};
use toml_edit::{DocumentMut, Item, value};

pub use write::{Parameters, write};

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
    fn a_refit_of_an_unpublished_model_names_no_release() {
        assert!(!Manifest::parse(PARENT).unwrap().is_refitted());
        let refitted = Manifest::parse(&mark(PARENT, None).unwrap()).unwrap();
        assert!(refitted.is_refitted());
        assert_eq!(refitted.model.refitted_from, None);
    }
}
