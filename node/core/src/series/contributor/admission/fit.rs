//! Whether a dataset has the columns, slices and labels that a task measures.

use fieldmark_api::challenges::Mode;
use fieldmark_fl::registry::KindInfo;
use fieldmark_protocol::campaign::NO_RELEASE;
use fieldmark_protocol::task::{ColumnKind, Extra, ScoreKind, Task, TaskKind};
use fieldmark_results::Remedy;
use fieldmark_results::names::alike;

use super::{Verdict, no, no_with};
use crate::kernel::output::CommandError;
use crate::privacy::datasets::Declaration;
use crate::series::feedback;

pub(super) fn fits(task: &Task, data: &Declaration, mode: Mode) -> Verdict<()> {
    if feedback::is_stand_in(&data.name) && !data.has_file && !feedback::is_served(task, &data.name) {
        let message = format!(
            "'{}' only stands for the requests that this node has served, and has no records that a challenge or campaign can read",
            data.name
        );
        return no_with(message, Remedy::AddDataset);
    }
    fitting(task, data, mode).and_then(|()| has_columns(task, data))
}

/// Whether the data has the columns of the task's contract. Only their names count, never their values.
fn has_columns(task: &Task, data: &Declaration) -> Verdict<()> {
    let contract = task
        .statistics
        .extra
        .contract
        .iter()
        .filter(|_| !feedback::is_served(task, &data.name));
    let missing: Vec<&str> = contract
        .flat_map(|contract| &contract.columns)
        .filter(|column| !has_column(data, &column.name, column.kind))
        .map(|column| column.name.as_str())
        .collect();
    if missing.is_empty() {
        return Ok(());
    }
    let message = format!(
        "dataset '{}' lacks the data contract's columns {missing:?}",
        data.name
    );
    no_with(message, Remedy::MapColumns)
}

/// Whether a dataset has a column, ignoring case and separators. True if its column names were not recorded.
#[must_use]
pub fn has_column(data: &Declaration, name: &str, kind: ColumnKind) -> bool {
    let mut names = data.columns.iter().chain(data.attributes.iter().flatten());
    let is_unrecorded =
        data.attributes.is_none() || data.kind == "table" && data.columns.len() as u64 != data.features;
    is_unrecorded || data.kind == "texts" && kind == ColumnKind::Text || names.any(|own| alike(own, name))
}

/// Whether the data has what the task measures.
///
/// # Errors
/// `refused` with what does not fit.
pub fn fitting(task: &Task, data: &Declaration, mode: Mode) -> Result<(), CommandError> {
    super::is_current(task)?;
    let extra = &task.statistics.extra;
    // A record of a feedback series is in the slices that it names, and needs none.
    // Nor does one of an improvement, which is the only campaign with missing views.
    let slices: &[String] = match task.kind() {
        TaskKind::Feedback(_) => &[],
        TaskKind::Campaign(_) if extra.missing_views => &[],
        TaskKind::Challenge | TaskKind::Campaign(_) => &task.statistics.slices,
    };
    let has_scores = match task.kind() {
        TaskKind::Campaign(_) => false,
        TaskKind::Challenge | TaskKind::Feedback(_) => mode == Mode::Trusted && extra.needs_only_scores(),
    };
    let has_label = extra.target_range.is_some() || extra.contract.iter().any(|one| !one.classes.is_empty());
    // Prompts read their own columns. Scores from a file need no labels, and nor do statistics of columns alone.
    if task.statistics.releases == [NO_RELEASE] && !has_label || has_scores {
        return has_slices((slices, extra), data);
    }
    measurable((slices, extra), data)
}

/// Whether the data has these slices, and labels that the score compares with.
///
/// # Errors
/// `refused` with what it lacks.
pub fn measurable((slices, extra): (&[String], &Extra), data: &Declaration) -> Result<(), CommandError> {
    has_slices((slices, extra), data).and_then(|()| answering(extra, data))
}

fn has_slices((slices, extra): (&[String], &Extra), data: &Declaration) -> Verdict<()> {
    let lacking = data.partial_slices.iter().find(|slice| slices.contains(slice));
    if let Some(slice) = lacking.filter(|_| !extra.missing_views) {
        return no(format!(
            "the task requires every record in every slice, but only some of the dataset's records have a view in '{slice}'"
        ));
    }
    let missing: Vec<&String> = slices.iter().filter(|s| !data.slices.contains(s)).collect();
    if !missing.is_empty() {
        return no(format!(
            "the dataset is missing the task's slices {missing:?}; it has {:?}",
            data.slices
        ));
    }
    Ok(())
}

/// What labels a task compares with, as [`Declaration::target`] names it.
#[must_use]
pub fn target(extra: &Extra) -> &'static str {
    match extra.score {
        ScoreKind::Preference => "preference",
        _ if extra.target_range.is_some() => "value",
        _ => KindInfo::of(extra).map_or("class", |info| info.name),
    }
}

/// Whether the data's labels are what the task's score compares with. What notes of old do not tell is left
/// to the evaluation.
fn answering(extra: &Extra, data: &Declaration) -> Verdict<()> {
    let needed = target(extra);
    let is_text = (needed, data.target.as_str()) == ("class", "text");
    if !data.target.is_empty() && data.target != needed && !is_text {
        return no_with(
            format!(
                "the task's metric '{}' requires labels of type {needed}, but dataset '{}' has labels of type {}",
                extra.metric(),
                data.name,
                data.target
            ),
            Remedy::SetTarget {
                target: needed.into(),
            },
        );
    }
    let lacks = |name: &&&str| {
        let attributes = data.attributes.as_ref();
        attributes.is_some_and(|known| !known.iter().any(|held| held == **name))
    };
    if extra.score == ScoreKind::Preference
        && let Some(missing) = ["a", "b"].iter().find(lacks)
    {
        return no_with(
            format!(
                "the task compares pairs of models, but dataset '{}' has no attribute '{missing}' to identify one model of \
                 each pair",
                data.name
            ),
            Remedy::NamePairColumns,
        );
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_preference_needs_preferences_and_the_two_models_they_are_about() {
        let mut task = Task::example();
        let refused =
            |task: &Task, data: &Declaration| fitting(task, data, Mode::Isolated).map_err(|e| e.message);
        let mut data = Declaration {
            name: "chats".into(),
            slices: task.statistics.slices.clone(),
            target: "class".into(),
            attributes: Some(vec!["a".into()]),
            ..Declaration::default()
        };
        assert_eq!(refused(&task, &data), Ok(()));
        task.statistics.extra.score = ScoreKind::Preference;
        let remedy = fitting(&task, &data, Mode::Isolated).unwrap_err().remedy.unwrap();
        assert_eq!(
            *remedy,
            Remedy::SetTarget {
                target: "preference".into()
            }
        );
        data.target = "preference".into();
        assert!(refused(&task, &data).unwrap_err().contains("no attribute 'b'"));
        data.attributes = Some(vec!["a".into(), "b".into()]);
        assert_eq!(refused(&task, &data), Ok(()));
        data.attributes = None;
        assert_eq!(refused(&task, &data), Ok(()));
    }
}
