//! Keeps the comparison of task versions in one module. Tests are exempt.
//!
//! A `TaskVersion` has no order and hides its number, so what remains to be rejected is a test for equality, a version that is not
//! current, and the number in a wire message.

use std::path::Path;

use anyhow::Result;

use super::sources::{self, Source};

/// The module that turns versions into facts.
const HOME: &str = "protocol/src/archive.rs";
/// The files that make a version from its number: the decoder, and the example for tests.
const DECODERS: [&str; 2] = ["protocol/src/task/convert.rs", "protocol/src/task/example.rs"];
/// What a line that handles a task version contains.
const MARKS: [&str; 7] = [
    "TaskVersion::",
    "protocol_version",
    "measured_from",
    "task.version",
    "round.version",
    "step.version",
    "version.to_wire()",
];
const COMPARISONS: [&str; 9] = [
    " == ", " != ", " < ", " <= ", " > ", " >= ", "match ", "matches!", ".cmp(",
];

/// Describes every violation in the workspace at `root`.
pub(super) fn check(root: &Path) -> Result<Vec<String>> {
    let mut violations = Vec::new();
    for Source { file, code } in sources::read(root)? {
        let is_decoder = DECODERS.iter().any(|decoder| file.ends_with(decoder));
        for line in code
            .lines()
            .filter(|line| !file.ends_with(HOME) && compares(line, is_decoder))
        {
            let (file, line) = (file.display(), line.trim());
            violations.push(format!(
                "{file}: `{line}` depends on a task version; name that fact in {HOME}"
            ));
        }
    }
    Ok(violations)
}

fn compares(line: &str, is_decoder: bool) -> bool {
    let is_compared = |mark: &&str| {
        // A named fact, such as `task.version.has_planned_rounds()`, may be compared.
        let is_bare = |(at, _): (usize, &str)| {
            let rest = line.get(at + mark.len()..).unwrap_or_default();
            !rest.starts_with(".has_") && !rest.starts_with(".notes_") && !rest.starts_with(')')
        };
        line.match_indices(*mark).any(is_bare) && COMPARISONS.iter().any(|sign| line.contains(sign))
    };
    MARKS.iter().any(is_compared) || !is_decoder && line.contains("TaskVersion::stored")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_version_may_be_asked_for_facts_and_copied_but_not_compared() {
        for (line, is_rejected) in [
            ("if task.version == TaskVersion::CURRENT {", true),
            ("if view.campaign.round.version != agreed.version {", true),
            ("let is_old = wire.protocol_version < 13;", true),
            ("match wire.measured_from {", true),
            ("task.version = TaskVersion::stored(12);", true),
            ("version: TaskVersion::CURRENT,", false),
            ("if task.version.has_planned_rounds() && rounds > 1 {", false),
            ("!= selection_length(terms, campaign.round.version))", false),
            ("if release.version == campaign.version {", false),
        ] {
            assert_eq!(compares(line, false), is_rejected, "{line}");
        }
    }

    #[test]
    fn the_workspace_compares_versions_in_one_module() {
        let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
        assert_eq!(check(&root).unwrap(), Vec::<String>::new());
    }
}
