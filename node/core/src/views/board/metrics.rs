//! Metrics beyond scores on a board: names for the numbers that `fieldmark_fl::metrics` gives.

use fieldmark_fl::interval::{Micro, Release};
use fieldmark_fl::metrics::{self, Context, Measured, Metric, MetricValue};
use fieldmark_ledger::board::ResultInputs;
use fieldmark_ledger::tasks::ChallengeView;
use fieldmark_protocol::RecordId;
use fieldmark_protocol::release::{ClassScores, Release as ReleaseManifest};
use fieldmark_protocol::task::Task;

use super::{Fixed, MetricCell, calibration, fixed, ranked};

/// The metrics of every model, in the order of the task's releases.
pub(super) fn of_models(
    inputs: &ResultInputs,
    named: Option<&ChallengeView>,
    release: &Release,
) -> Vec<Vec<MetricCell>> {
    let task = &inputs.task.task;
    let (context, ids) = (context(inputs, named), task.statistics.models());
    let cells = |model| {
        let found = metrics::metrics(release, model, &context);
        let id = ids.get(usize::from(model));
        let has_probabilities = id.is_some_and(|id| calibration::applies(inputs, id));
        let scores = id.map(|id| calibration::scores(inputs, id)).unwrap_or_default();
        let hidden = |measured: &Measured| calibration::not_applicable(cell(measured, task));
        let shown = |measured: &Measured| match measured.metric {
            Metric::Ece if !has_probabilities => hidden(measured),
            Metric::Brier | Metric::LogLoss if scores != ClassScores::Unstated => hidden(measured),
            Metric::Auroc if scores == ClassScores::Unusable => hidden(measured),
            Metric::Auroc => with_binning_error(cell(measured, task), release, model, measured.slice),
            _ => cell(measured, task),
        };
        let mut cells = ranked::metrics(release, model, &task.statistics);
        let columns: Vec<String> = cells.iter().map(MetricCell::column).collect();
        cells.extend(
            found
                .iter()
                .map(shown)
                .filter(|cell| !columns.contains(&cell.column())),
        );
        cells
    };
    (0..release.schema().params().models).map(cells).collect()
}

/// The AUROC of a `score-histogram`, with intervals that are wider by its binning error.
fn with_binning_error(cell: MetricCell, release: &Release, model: u16, slice: Option<u16>) -> MetricCell {
    let histogram = cell.value.and(metrics::score_histogram(release, model, slice));
    let binning_error = histogram
        .and_then(|(counts, _)| counts.auroc_binning_error())
        .map(Fixed::from_f64);
    let error = binning_error.map_or(0, |error| error.0);
    let moved = |end: Option<Fixed>, by: i64| end.map(|end| Fixed((end.0 + by).clamp(0, Fixed::ONE)));
    MetricCell {
        lo: moved(cell.lo, -error),
        hi: moved(cell.hi, error),
        noise_lo: moved(cell.noise_lo, -error),
        noise_hi: moved(cell.noise_hi, error),
        binning_error,
        ..cell
    }
}

/// What the metrics of a board need to know besides its sum.
pub(crate) fn context(inputs: &ResultInputs, named: Option<&ChallengeView>) -> Context {
    let task = &inputs.task.task;
    let clean = named.map(|view| &view.challenge.clean_slice);
    let clean = task
        .statistics
        .slices
        .iter()
        .position(|slice| Some(slice) == clean);
    let statistics = &task.statistics;
    let each = |of: &dyn Fn(&ReleaseManifest) -> Vec<f64>| {
        let release = |id: &RecordId| inputs.releases.iter().find(|view| view.id == *id);
        let one = |id: &RecordId| release(id).map(|view| of(&view.release)).unwrap_or_default();
        statistics.releases.iter().map(one).collect()
    };
    Context {
        clean_slice: clean.and_then(|at| u16::try_from(at).ok()),
        target_range: statistics.extra.target_range.map(|range| range.ends()),
        references: each(&|release| reference(release, &statistics.extra.classes)),
        input_references: each(&|release| weights(&release.input_reference)),
    }
}

fn weights(of: &[u32]) -> Vec<f64> {
    of.iter().map(|weight| f64::from(*weight)).collect()
}

/// A release's reference distribution in the order of the task's classes, or bin by bin.
fn reference(release: &ReleaseManifest, classes: &[String]) -> Vec<f64> {
    if classes.is_empty() {
        return weights(&release.reference);
    }
    let weight = |class: &String| {
        let at = release.labels.iter().position(|label| label == class)?;
        release.reference.get(at).map(|weight| f64::from(*weight))
    };
    // A class without a weight leaves no reference rather than a wrong one.
    classes
        .iter()
        .map(weight)
        .collect::<Option<_>>()
        .unwrap_or_default()
}

fn cell(measured: &Measured, task: &Task) -> MetricCell {
    let statistics = &task.statistics;
    let words = measured.metric.describe();
    let named = |names: &[String], at: Option<u16>| names.get(usize::from(at?)).cloned();
    let fixed = |micro: Option<Micro>| micro.map(fixed);
    let (full, noise) = (measured.value.full(), measured.value.noise());
    let (conservative, reason) = match measured.value {
        MetricValue::Estimated { conservative, .. } => (conservative, None),
        MetricValue::NotEstimable { reason } => (false, Some(reason.words().to_owned())),
        _ => (false, None),
    };
    MetricCell {
        metric: words.name.to_owned(),
        label: words.label.to_owned(),
        slice: named(&statistics.slices, measured.slice),
        class: named(&statistics.extra.classes, measured.class),
        positive: measured.class.is_some() && measured.class == statistics.extra.positive,
        macro_average: measured.class.is_none()
            && matches!(measured.metric, Metric::Precision | Metric::Recall | Metric::F1),
        binning_error: None,
        value: fixed(measured.value.value()),
        lo: fixed(full.map(|i| i.low)),
        hi: fixed(full.map(|i| i.high)),
        noise_lo: fixed(noise.map(|i| i.low)),
        noise_hi: fixed(noise.map(|i| i.high)),
        conservative,
        reason,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn release(labels: &[&str], reference: &[u32]) -> ReleaseManifest {
        ReleaseManifest {
            reference: reference.to_vec(),
            ..ReleaseManifest::example().with_labels(labels)
        }
    }

    #[test]
    fn a_reference_is_read_in_the_task_s_order_of_classes() {
        let classes = ["no".to_owned(), "yes".to_owned()];
        assert_eq!(reference(&release(&["yes", "no"], &[3, 7]), &classes), [7.0, 3.0]);
        assert!(reference(&release(&["yes", "no"], &[]), &classes).is_empty());
        assert!(reference(&release(&["yes"], &[3]), &classes).is_empty());
        assert_eq!(reference(&release(&[], &[1, 2]), &[]), [1.0, 2.0]);
    }
}
