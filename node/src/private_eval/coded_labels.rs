//! Refuses a join whose labels are codes, such as 1 and 0, that cannot mean the named classes of the data contract.
//!
//! This is the only check by which labels stop a join under a contract, and `docs/explanation/privacy.md` lists it as outside ε. The
//! majority decides: if all labels had to be codes, the refusal would reveal that no record has another. It runs when the owner joins,
//! never for a later window or round.

use fieldmark_node_core::io::{CommandError, Dataset};
use fieldmark_node_data::{
    DatasetFile, Profile, ReadOptions, Report, Summary, TargetKind, boolean, cell_number,
};
use fieldmark_prediction::LabelRules;
use fieldmark_protocol::task::Task;

use crate::support::shell_quoted;

/// Why a file that is not registered cannot join, with the fix.
#[must_use]
pub fn of_file(task: &Task, report: &Report) -> Option<String> {
    refusal(task, &report.summary, &report.profile, &report.reading)
}

/// Checks a registered dataset, which `file` holds.
pub(crate) fn check(task: &Task, data: &Dataset, file: &DatasetFile) -> Result<(), CommandError> {
    let Some(refusal) = refusal(task, file.summary(), file.profile(), file.reading()) else {
        return Ok(());
    };
    let message = format!(
        "{refusal}. Pass that option to `fieldmark data add {} --name {}`, and join again",
        shell_quoted(&data.path),
        data.name
    );
    Err(CommandError::new("refused", message))
}

fn refusal(task: &Task, summary: &Summary, profile: &Profile, reading: &ReadOptions) -> Option<String> {
    let extra = &task.statistics.extra;
    let classes = extra.contract.as_ref()?.class_names();
    let rules = LabelRules::of(reading);
    let is_code = |label: &String| boolean(label).is_some() || cell_number(label).is_some();
    let codes = profile.labels.iter().filter(|(label, _)| is_code(label));
    let coded: u64 = codes.map(|(_, records)| *records).sum();
    let is_coded = summary.target == TargetKind::Class && coded > summary.records / 2;
    let has_meaning = rules.by_name
        || !rules.order.is_empty()
        || classes.iter().any(is_code)
        || ["0", "1"]
            .iter()
            .any(|code| rules.under(extra).class(code, &classes).is_some());
    if !is_coded || has_meaning {
        return None;
    }
    let option = match classes.as_slice() {
        [] => return None,
        [one, other] if summary.labels.iter().all(|label| boolean(label).is_some()) => {
            let [one, other] = [one, other].map(|class| class.replace(',', "\\,").replace('=', "\\="));
            format!(
                "`--label-map {}` or `--label-map {}`",
                shell_quoted(&format!("1={other},0={one}")),
                shell_quoted(&format!("1={one},0={other}"))
            )
        }
        _ => "--label-map VALUE=CLASS,...".to_owned(),
    };
    Some(format!(
        "most labels are numbers or booleans, but the classes are {}, so no record would count with such a label; state their meaning with {option}",
        classes.join(", ")
    ))
}
