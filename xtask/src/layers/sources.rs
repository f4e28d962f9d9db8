//! The production code of the crates that see tasks, for the rules on versions and kinds.

use std::path::{Path, PathBuf};

use anyhow::Result;

use super::modules::{children, production_code};

/// The root files of those crates.
const ROOTS: &str = "protocol/src/lib.rs ledger/src/lib.rs fl/src/lib.rs node/api/src/lib.rs node/core/src/lib.rs node/src/lib.rs \
    node/pages/src/lib.rs node/eval/src/lib.rs node/eval/pipeline/src/lib.rs node/eval/prediction/src/lib.rs node/models/package/src/lib.rs \
    simulations/src/lib.rs cli/src/lib.rs";

/// A file without its comment lines and its tests.
pub(super) struct Source {
    pub(super) file: PathBuf,
    pub(super) code: String,
}

/// Reads every module of those crates in the workspace at `root`.
pub(super) fn read(root: &Path) -> Result<Vec<Source>> {
    let mut sources = Vec::new();
    let mut open = Vec::from_iter(ROOTS.split_whitespace().map(|file| root.join(file)));
    while let Some(file) = open.pop() {
        let code = production_code(&file)?;
        let directory = match file.ends_with("lib.rs") || file.ends_with("mod.rs") {
            true => file.with_file_name(""),
            false => file.with_extension(""),
        };
        let places = |child| {
            [
                directory.join(format!("{child}.rs")),
                directory.join(child).join("mod.rs"),
            ]
        };
        open.extend(children(&code).flat_map(places).filter(|place| place.exists()));
        sources.push(Source { file, code });
    }
    Ok(sources)
}
