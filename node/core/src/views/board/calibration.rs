//! Which models have a calibration gap and a calibration error.
//!
//! A model that only names a class or writes text is reported with a confidence of 1, so both figures would merely repeat
//! its error rate. The decision uses the signed Release alone, so every node shows the same board. It follows the rules by
//! which `fieldmark_prediction::Classifier` finds class scores, as far as they do not need the manifest.

use fieldmark_fl::registry::Needs;
use fieldmark_ledger::board::BoardInputs;
use fieldmark_protocol::RecordId;
use fieldmark_protocol::release::{ClassScores, Release, TensorSpec};

use super::MetricCell;

/// Whether calibration is shown for a model: always, unless its release declares no probabilities.
pub(super) fn applies(inputs: &BoardInputs, release: &RecordId) -> bool {
    let view = inputs.releases.iter().find(|view| view.id == *release);
    let statistics = &inputs.task.task.statistics;
    let is_run = statistics.extra.supplied.is_none() && statistics.external(release).is_none();
    is_run && view.is_none_or(|view| provides(&view.release) == Needs::Probabilities)
}

/// What a model's release states of its scores.
pub(super) fn scores(inputs: &BoardInputs, release: &RecordId) -> ClassScores {
    let view = inputs.releases.iter().find(|view| view.id == *release);
    view.map(|view| view.release.decision.scores).unwrap_or_default()
}

/// The most that a metric may need of a release, as far as its record shows.
pub(crate) fn provides(release: &Release) -> Needs {
    match release.decision.scores {
        ClassScores::Unstated if has_probabilities(release) => Needs::Probabilities,
        ClassScores::DecisionValues => Needs::Scores,
        _ => Needs::Prediction,
    }
}

/// A cell with the reason in place of its numbers.
pub(super) fn not_applicable(cell: MetricCell) -> MetricCell {
    MetricCell {
        value: None,
        lo: None,
        hi: None,
        noise_lo: None,
        noise_hi: None,
        conservative: false,
        reason: Some("the model outputs no probabilities".to_owned()),
        ..cell
    }
}

/// Whether an output holds a probability or logit for each class.
fn has_probabilities(release: &Release) -> bool {
    let is_float =
        |output: &&TensorSpec| matches!(output.datatype.as_str(), "FP16" | "BF16" | "FP32" | "FP64");
    let mut sizes = release.outputs.iter().filter(is_float).map(values_per_record);
    match release.labels.len() {
        // Without labels, scores cannot be matched to a class that is predicted by name.
        0 => !predicts_a_string(release) && sizes.any(|size| size.is_some_and(|size| size > 1)),
        classes => {
            let is_binary = |output: &TensorSpec| classes == 2 && row_width(output) == Some(1);
            let fits = |output: &TensorSpec| {
                row_width(output).is_none_or(|width| width == classes)
                    || values_per_record(output) == Some(classes)
            };
            let mut floats = release.outputs.iter().filter(is_float);
            classes > 1 && floats.any(|output| fits(output) || is_binary(output))
        }
    }
}

/// Whether the only output that can name a class is a string.
fn predicts_a_string(release: &Release) -> bool {
    let names_a_class = |output: &&TensorSpec| {
        (output.datatype == "BYTES" || output.datatype.contains("INT"))
            && row_width(output).is_none_or(|width| width == 1)
    };
    let mut names = release.outputs.iter().filter(names_a_class);
    names.next().is_some_and(|output| output.datatype == "BYTES") && names.next().is_none()
}

/// As [`row_width`], but an output with a single fixed axis describes one record.
fn values_per_record(output: &TensorSpec) -> Option<usize> {
    match output.shape.as_slice() {
        [all] if *all > 1 => usize::try_from(*all).ok(),
        _ => row_width(output),
    }
}

/// Values in each row of an output; `None` if an axis after the first is dynamic.
fn row_width(output: &TensorSpec) -> Option<usize> {
    let mut sizes = output.shape.iter().skip(1);
    sizes.try_fold(1_usize, |all, size| all.checked_mul(usize::try_from(*size).ok()?))
}

#[cfg(test)]
mod tests {
    use fieldmark_protocol::Kind;

    use super::*;
    use crate::testing::Field;
    use crate::views::board::{board, provenance};

    type Outputs<'a> = &'a [(&'a str, &'a [i64])];

    fn release(classes: usize, outputs: Outputs<'_>) -> Release {
        let output = |(at, (datatype, shape)): (usize, &(&str, &[i64]))| TensorSpec {
            name: format!("y{at}"),
            datatype: (*datatype).to_owned(),
            shape: shape.to_vec(),
        };
        Release {
            outputs: outputs.iter().enumerate().map(output).collect(),
            ..Release::example().with_labels(&["a", "b", "c"][..classes])
        }
    }

    #[test]
    fn probabilities_are_floats_with_one_value_per_class() {
        let cases: [(usize, Outputs<'_>, bool); 15] = [
            (3, &[("FP32", &[-1, 3])], true),
            (3, &[("FP16", &[3])], true),
            (3, &[("FP64", &[-1, -1])], true),
            (3, &[("FP32", &[-1, 3, 1, 1])], true),
            (3, &[("BYTES", &[-1]), ("FP32", &[-1, 3])], true),
            (2, &[("FP32", &[-1])], true),
            (0, &[("FP32", &[1, 10])], true),
            (0, &[("INT64", &[-1]), ("FP32", &[-1, 10])], true),
            (3, &[("INT64", &[-1])], false),
            (2, &[("BYTES", &[-1])], false),
            (0, &[("BYTES", &[-1])], false),
            (3, &[("FP32", &[-1, 1])], false),
            (0, &[("FP32", &[-1, 1])], false),
            (3, &[("INT64", &[-1]), ("FP32", &[-1, 768])], false),
            (0, &[("BYTES", &[-1]), ("FP32", &[-1, 3])], false),
        ];
        for (classes, outputs, expected) in cases {
            let found = has_probabilities(&release(classes, outputs));
            assert_eq!(found, expected, "{classes} classes, {outputs:?}");
        }
    }

    #[test]
    fn only_models_with_probabilities_have_a_calibration_gap_and_error() {
        let mut field = Field::new();
        let ids = [("1", "FP32", &[-1, 3][..]), ("2", "INT64", &[-1])].map(|(version, datatype, shape)| {
            let release = release(3, &[(datatype, shape)]).with_name("m", version);
            field.ada.say(&mut field.store, Kind::Release, release.encode())
        });
        let challenge = field.calibration("certain", &ids, 55);
        let board = board(&field.store, &challenge, &field.policy()).unwrap();
        let cells = provenance(&field.store, &challenge, &field.policy())
            .unwrap()
            .cells;
        for (id, expected) in ids.into_iter().zip([true, false]) {
            let row = board.models.iter().find(|row| row.release == id).unwrap();
            let error = row.metrics.iter().find(|cell| cell.metric == "ece").unwrap();
            let mut cells = cells.iter().filter(|cell| cell.release == Some(id));
            let has_cell = cells.any(|cell| cell.column == "calibration_gap");
            let found = [row.calibration_gap.is_some(), error.value.is_some(), has_cell];
            assert_eq!(found, [expected; 3], "{}", row.name);
            assert!(row.field.score.is_some());
        }
    }
}
