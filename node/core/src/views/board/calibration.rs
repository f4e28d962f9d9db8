//! Which models have a calibration gap and a calibration error.
//!
//! A model that only names a class or writes text is reported with a confidence of 1, so both figures would merely repeat
//! its error rate. The decision uses the signed Release alone, so every node shows the same board. It follows the rules by
//! which `fieldmark_prediction::Classifier` finds class scores, as far as they do not need the manifest.

use fieldmark_fl::registry::Needs;
use fieldmark_ledger::board::ResultInputs;
use fieldmark_protocol::RecordId;
use fieldmark_protocol::release::ClassScores;

use super::MetricCell;
use crate::specs::challenges::ranking::provides;

/// Whether calibration is shown for a model: always, unless its release declares no probabilities.
pub(super) fn applies(inputs: &ResultInputs, release: &RecordId) -> bool {
    let view = inputs.releases.iter().find(|view| view.id == *release);
    let statistics = &inputs.task.task.statistics;
    let is_run = statistics.extra.supplied.is_none() && statistics.external(release).is_none();
    (is_run || statistics.extra.scores_logs())
        && view.is_none_or(|view| provides(&view.release) == Needs::Probabilities)
}

/// What a model's release states of its scores.
pub(super) fn scores(inputs: &ResultInputs, release: &RecordId) -> ClassScores {
    let view = inputs.releases.iter().find(|view| view.id == *release);
    view.map(|view| view.release.decision.scores).unwrap_or_default()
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

#[cfg(test)]
mod tests {
    use fieldmark_protocol::Kind;
    use fieldmark_protocol::release::{Release, TensorSpec};

    use crate::specs::challenges::ranking::has_probabilities;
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
