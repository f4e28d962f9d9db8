//! The class names of a model that is published. Companies' labels are matched with them.

use std::collections::BTreeSet;
use std::path::Path;

use fieldmark_compress::variant;
use fieldmark_package::Package;
use fieldmark_prediction::{Decoder, Signature};

use crate::failure::Failure;
use crate::output::Output;

/// Writes `names` into the manifest of a classifier that only numbers its classes. Without names, says that it has none.
pub(super) fn name(folder: &Path, names: &[String], out: &Output) -> anyhow::Result<()> {
    // The node reports why a directory is not a valid package.
    let Ok(package) = Package::read(folder) else {
        return Ok(());
    };
    let model = Signature::of(package.manifest());
    let (decoder, title) = (Decoder::of(&model), &model.title);
    let classes = decoder.classes();
    let is_index =
        |(at, class): (usize, &String)| class.to_lowercase().trim_start_matches("label_") == at.to_string();
    let is_numbered = !classes.is_empty() && classes.iter().enumerate().all(is_index);
    // The package's own advice covers a manifest without labels.
    if names.is_empty() && is_numbered && !model.labels.is_empty() {
        out.note(&format!(
            "{title} has no class names, so labels will match only its codes 0 to {}; to name them, pass --labels A,B,… in that order",
            classes.len() - 1
        ));
    }
    if names.is_empty() || names == model.labels {
        return Ok(());
    }
    let is_distinct = BTreeSet::from_iter(names.iter().filter(|name| !name.is_empty())).len() == names.len();
    let problem = if classes.is_empty() {
        format!(
            "{title} is not a classifier whose classes can be counted; set `labels` in its fieldmark.toml"
        )
    } else if !is_numbered {
        format!("{title} already has the classes {classes:?}; omit the option, or edit its fieldmark.toml")
    } else if names.len() != classes.len() || !is_distinct {
        format!(
            "expected {} different names, for the classes 0, 1, … in this order",
            classes.len()
        )
    } else {
        return Ok(variant::set_labels(folder, package.manifest(), names)?);
    };
    Err(Failure::usage(format!("invalid --labels: {problem}")).into())
}
