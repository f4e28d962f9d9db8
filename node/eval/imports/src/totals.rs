//! Compares what was read with the totals that a tool states about its own run.

use std::path::Path;

use crate::run::Run;

/// Differences below this do not show in a percentage with one decimal.
const TOLERANCE: f64 = 5e-4;

/// A warning if the file holds another number of results than the tool states.
pub(crate) fn count(path: &Path, found: usize, stated: Option<u64>) -> Option<String> {
    let stated = stated.filter(|stated| *stated != found as u64)?;
    Some(format!(
        "{} contains {found} results, but the run reports {stated}. The file may be truncated or edited, and only the \
         results that it contains are compared.",
        path.display()
    ))
}

/// A warning if the mean score of a run is not the one that the tool states.
pub(crate) fn score(run: &Run, found: f64, stated: Option<f64>) -> Option<String> {
    let stated = stated.filter(|stated| (stated - found).abs() > TOLERANCE)?;
    Some(format!(
        "The run of {} reports `{}` as {stated:.4}, but the per-record scores in {} average {found:.4}.",
        run.model,
        run.metric,
        run.file.display()
    ))
}

/// The mean; not a number if there are no values.
pub(crate) fn mean(values: impl Iterator<Item = f64>) -> f64 {
    let (sum, count) = values.fold((0.0, 0.0), |(sum, count), value| (sum + value, count + 1.0));
    sum / count
}

/// The mean over all results of a run.
pub(crate) fn run_mean(run: &Run) -> f64 {
    mean(run.answers.iter().map(|found| f64::from(found.answer.score)))
}
