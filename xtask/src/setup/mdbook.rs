//! mdBook from conda-forge, which builds the manual.

use std::path::{Path, PathBuf};

use anyhow::Result;

use super::{Download, conda, install};
use crate::cache::Cache;

const PACKAGE: &str = "mdbook=0.5.2";
const PLACE: &str = "mdbook-0.5.2";

struct MdBook;

/// The binary, which is downloaded on first use.
///
/// # Errors
/// When `micromamba` is missing or fails.
pub(crate) fn ensure() -> Result<PathBuf> {
    let cache = Cache::locate()?;
    install(&cache, &cache.lock()?, &MdBook)?;
    Ok(cache.root().join(PLACE).join("bin/mdbook"))
}

impl Download for MdBook {
    fn title(&self) -> String {
        "mdBook (6 MB)".to_owned()
    }

    fn path(&self) -> &'static str {
        PLACE
    }

    fn ready(&self, cache: &Cache) -> bool {
        cache.root().join(PLACE).is_dir()
    }

    fn make(&self, made: &Path) -> Result<()> {
        conda(PACKAGE, made, made.parent().unwrap_or(made))
    }
}
