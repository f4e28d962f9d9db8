//! The parent of a variant that was made before its original was published.

use std::path::Path;

use fieldmark_compress::variant;
use fieldmark_package::{COMPRESSED_FILE, Package};

use crate::args::Global;
use crate::commands::releases;
use crate::failure::Failure;
use crate::output::Output;
use crate::text;

/// Writes the parent into the manifest of such a package. A release cannot be changed, so it is refused while its original is none.
/// What else is wrong with the folder is said by whoever publishes it.
pub(in crate::commands) fn fill_in(
    global: &Global,
    folder: &Path,
    is_dry_run: bool,
    out: &Output,
) -> anyhow::Result<()> {
    let package = Package::read(folder).ok();
    let orphan = package.filter(|package| package.manifest().model.parent.is_none());
    let Some(original) = orphan.and_then(|package| package.compressed().ok()??.original) else {
        return Ok(());
    };
    let title = text::plain(&format!("{}@{}", original.name, original.version));
    let Some(parent) = releases::published(global, &original) else {
        let message = format!(
            "{}: this package was compressed from {title}, but no release with that name and those weights was found. \
             Publish the original first so that it becomes the parent, or remove \"original\" from {COMPRESSED_FILE} to \
             publish without a parent",
            folder.display()
        );
        return Err(Failure::new("refused", message).into());
    };
    if is_dry_run {
        out.note(&format!("would set the parent to {title} in fieldmark.toml"));
        return Ok(());
    }
    variant::set_parent(folder, parent)?;
    out.note(&format!("set the parent to {title} in fieldmark.toml"));
    Ok(())
}
