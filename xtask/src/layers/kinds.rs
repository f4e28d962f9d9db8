//! Keeps a task's optional fields `recurrence` and `training` inside `protocol`. Tests are exempt.
//!
//! Every read of an `Option` tests its presence, so all reads are rejected, and only constructing and assigning remain. The check sees
//! text and not types, so fields of other types with the same names are listed.

use std::path::Path;

use anyhow::Result;

use super::sources::{self, Source};

/// The package that turns the fields into a `TaskKind`.
const HOME: &str = "protocol";
const FIELDS: [&str; 2] = ["recurrence", "training"];
/// Fields of other types, each with the variable that it is read from.
const OTHER_TYPES: [&str; 7] = [
    "challenge.recurrence",
    "company.training",
    "descent.training",
    "features.training",
    "self.training",
    "terms.training",
    "wishes.training",
];

/// Describes every violation in the workspace at `root`.
pub(super) fn check(root: &Path) -> Result<Vec<String>> {
    let mut violations = Vec::new();
    for Source { file, code } in sources::read(root)? {
        if file.starts_with(root.join(HOME)) {
            continue;
        }
        for line in reads(&code) {
            violations.push(format!(
                "{}: `{line}` tests a task's kind by an optional field; match `Task::kind()`, or list a field of another type in {}",
                file.display(),
                file!()
            ));
        }
    }
    Ok(violations)
}

/// The lines that read one of the fields. A chain of calls that rustfmt has broken counts as one line.
fn reads(code: &str) -> Vec<String> {
    let lines = Vec::from_iter(code.lines().map(str::trim));
    let joined = lines.join("\n").replace("\n.", ".");
    let is_rejected = |line: &&str| FIELDS.iter().any(|field| reads_field(line, field));
    Vec::from_iter(joined.lines().filter(is_rejected).map(str::to_owned))
}

fn reads_field(line: &str, field: &str) -> bool {
    let is_name = |c: char| c.is_alphanumeric() || c == '_';
    let access = format!(".{field}");
    let is_read = |at: usize| {
        let (before, rest) = line.split_at(at);
        let after = rest.strip_prefix(access.as_str()).unwrap_or_default();
        let variable = before.rsplit(|c: char| !is_name(c)).next().unwrap_or_default();
        let is_field = !after.starts_with(is_name) && !after.starts_with('(');
        let is_other_type = OTHER_TYPES.contains(&format!("{variable}{access}").as_str());
        is_field && !is_other_type && !after.starts_with(" = ")
    };
    line.match_indices(access.as_str()).any(|(at, _)| is_read(at))
        || line.contains(&format!("{field}: Some(_)"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_optional_fields_may_be_set_but_not_read() {
        for (code, is_rejected) in [
            ("if task.recurrence.is_some() {", true),
            ("let Some(training) = &view.task.training else {", true),
            ("let series = task.recurrence?;", true),
            ("match self.offer.task().recurrence {", true),
            ("if agreed.recurrence == None {", true),
            ("let step = self\n    .task\n    .training\n    .as_ref();", true),
            ("matches!(task, Task { training: Some(_), .. })", true),
            ("features.training.is_empty() && task.training.is_none()", true),
            ("let is_step = own_terms.training.is_some();", true),
            ("TaskKind::Campaign(training) => training.campaign,", false),
            ("task.recurrence = None;", false),
            ("training: Some(Training {", false),
            ("let rows = table.training();", false),
            ("let rounds = plan.training_rounds;", false),
            ("let series = challenge\n    .recurrence\n    .as_ref();", false),
        ] {
            assert_eq!(reads(code).len(), usize::from(is_rejected), "{code}");
        }
    }

    #[test]
    fn the_workspace_reads_the_optional_fields_in_one_package() {
        let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
        assert_eq!(check(&root).unwrap(), Vec::<String>::new());
    }
}
