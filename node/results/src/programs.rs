//! Where Fieldmark's helper programs are.

use std::path::Path;

/// The directory of `program`. For a test, which Cargo builds in `PROFILE/build/PACKAGE/HASH/out`, also that of the profile.
#[must_use]
pub fn directories(program: &Path) -> Vec<&Path> {
    let ancestor = |levels: usize| program.ancestors().nth(levels);
    let is_named = |levels, name: &str| ancestor(levels).is_some_and(|own| own.ends_with(name));
    let profile = ancestor(5).filter(|_| is_named(1, "out") && is_named(4, "build"));
    ancestor(1).into_iter().chain(profile).collect()
}
