//! A property test of label maps with groups of classes: when the labels are permuted, no prediction or probability changes, locally
//! or in a report.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use fieldmark_api::challenges::Mode;
use fieldmark_fl::registry::Observation;
use fieldmark_node_core::io::Dataset;
use fieldmark_node_data::{DatasetFile, LabelMap, Mapping, ReadOptions, open_with};
use fieldmark_pipeline::Observer;
use fieldmark_protocol::manifest::{self, Input, Role};
use fieldmark_protocol::task::{Ranking, Task};
use fieldmark_results::MetricOptions;
use fieldmark_tensors::Tensor;
use rand_chacha::ChaCha20Rng;
use rand_core::{Rng as _, SeedableRng as _};

use super::*;
use crate::private_eval::binding::Terms;

const RECORDS: usize = 60;
const CLASSES: [&str; 5] = ["a", "b", "c", "d", "e"];
const LABELS: [&str; 3] = ["low", "mid", "high"];

/// A model's logits, and a label map.
struct Case {
    logits: Vec<f32>,
    /// By label, the indices of its classes.
    groups: [Vec<usize>; 3],
    /// Whether the reader applies the map, as in `evaluate`, and not the join.
    is_read: bool,
}

/// What each route makes of one record.
struct Outcome {
    local: (Prediction, f64),
    private: (Prediction, ViewOutcome),
}

fn shuffled<T>(mut items: Vec<T>, rng: &mut ChaCha20Rng) -> Vec<T> {
    for at in 1..items.len() {
        items.swap(at, rng.next_u32() as usize % (at + 1));
    }
    items
}

fn signature() -> Signature {
    Signature {
        strings: Default::default(),
        title: "grades@1".to_owned(),
        inputs: vec![Input {
            name: "x".to_owned(),
            datatype: "FP32".to_owned(),
            shape: vec![-1, 1],
            columns: Vec::new(),
            categories: Default::default(),
            picture: None,
        }],
        outputs: vec![manifest::Output {
            name: "y".to_owned(),
            datatype: "FP32".to_owned(),
            shape: vec![-1, 5],
            role: Some(Role::Logits),
        }],
        labels: CLASSES.map(str::to_owned).into(),
        is_language: false,
        rules: Default::default(),
        requests: Default::default(),
    }
}

fn task(metric: &str, positive: usize) -> Extra {
    Extra {
        classes: CLASSES.map(str::to_owned).into(),
        positive: u16::try_from(positive).ok(),
        ranking: Some(Ranking {
            metric: metric.to_owned(),
            multi_label: false,
            structure: None,
            edges: vec![vec![-1_000_000, 0, 1_000_000]; usize::from(metric == "auroc")],
            has_constant_base: false,
            pairing: None,
        }),
        ..Extra::default()
    }
}

impl Case {
    fn new(overlaps: bool, rng: &mut ChaCha20Rng) -> Self {
        let order = shuffled(Vec::from_iter(0..CLASSES.len()), rng);
        let second = if overlaps { 1..4 } else { 2..4 };
        Self {
            logits: Vec::from_iter(
                (0..RECORDS * CLASSES.len()).map(|_| (rng.next_u32() % 600) as f32 / 100.0),
            ),
            groups: [0..2, second, 4..5].map(|range| order[range].to_vec()),
            is_read: rng.next_u32().is_multiple_of(2),
        }
    }

    fn file(&self, folder: &std::path::Path, labels: &[usize]) -> DatasetFile {
        let (path, mut text) = (folder.join("data.csv"), "record_id,label,x\n".to_owned());
        for (at, label) in labels.iter().enumerate() {
            writeln!(text, "r{at},{},{at}", LABELS[*label]).unwrap();
        }
        std::fs::write(&path, text).unwrap();
        let list = |group: &Vec<usize>| Vec::from_iter(group.iter().map(|class| CLASSES[*class])).join("|");
        let map = LABELS
            .map(str::to_owned)
            .into_iter()
            .zip(self.groups.iter().map(list));
        let (read, joined): (BTreeMap<_, _>, _) = map.partition(|_| self.is_read);
        let options = ReadOptions {
            mapping: Mapping {
                labels: read,
                ..Mapping::default()
            },
            label_map: LabelMap::new(joined),
            ..ReadOptions::default()
        };
        open_with(&path, &options).unwrap()
    }

    fn outcomes(&self, extra: &Extra, labels: &[usize]) -> Vec<Outcome> {
        let (folder, signature) = (tempfile::tempdir().unwrap(), signature());
        let file = self.file(folder.path(), labels);
        let (slices, options) = (file.summary().slices.clone(), file.reading().clone());
        let question = Question::new(&slices, extra).reading(&options);
        let private = question.decoder(&signature).unwrap();
        let local = Fit::local(&signature, ("data", &file), true).unwrap();
        let output = [Tensor::fp32(
            "y",
            [i64::try_from(RECORDS).unwrap(), 5],
            &self.logits,
        )];
        let decoded = |decoder: &Decoder| decoder.decode(&output, RECORDS).unwrap();
        let predictions = decoded(&local.decoder).into_iter().zip(decoded(&private));
        let records = file.records().unwrap().map(Result::unwrap);
        let outcome = |(source, (here, there)): (Source, (Prediction, Prediction))| {
            let score = local.score(&source, &here).unwrap();
            let view = question.read(&private, &source.target, &there).unwrap();
            Outcome {
                local: (here, score),
                private: (there, view),
            }
        };
        records.zip(predictions).map(outcome).collect()
    }

    /// The class that the model predicts for a record, and the probability of a label's classes.
    fn reference(&self, record: usize, label: usize) -> (usize, f64) {
        let logits = &self.logits[record * CLASSES.len()..][..CLASSES.len()];
        let odds = |class: &usize| f64::from(logits[*class]).exp();
        let all = Vec::from_iter(0..CLASSES.len());
        let predicted = all.iter().min_by(|one, other| odds(other).total_cmp(&odds(one)));
        let [own, total] = [&self.groups[label], &all].map(|classes| classes.iter().map(odds).sum::<f64>());
        (*predicted.unwrap(), own / total)
    }
}

/// The parts of a view that describe the prediction alone.
fn predicted(view: &ViewOutcome) -> (Option<u16>, bool, f64, f64) {
    (view.answer, view.flagged, view.confidence, view.positive)
}

#[test]
fn permuting_the_labels_changes_no_prediction_and_no_probability() {
    for seed in 0..24 {
        let (mut rng, overlaps) = (ChaCha20Rng::seed_from_u64(seed), seed % 3 == 0);
        let case = Case::new(overlaps, &mut rng);
        // The positive class need not be the first of its group.
        let extra = task(
            if overlaps { "recall" } else { "auroc" },
            case.groups[0][rng.next_u32() as usize % 2],
        );
        let labels = Vec::from_iter((0..RECORDS).map(|at| at % LABELS.len()));
        let first = case.outcomes(&extra, &labels);
        // Nor does it matter which labels occur.
        for labels in [shuffled(labels, &mut rng), vec![2; RECORDS]] {
            for (at, (own, first)) in case.outcomes(&extra, &labels).iter().zip(&first).enumerate() {
                let ((local, score), (private, view)) = (&own.local, &own.private);
                assert_eq!(
                    (local, private),
                    (&first.local.0, &first.private.0),
                    "seed {seed}"
                );
                assert_eq!(predicted(view), predicted(&first.private.1), "seed {seed}");

                let (class, probability) = case.reference(at, 0);
                let is_correct = case.groups[labels[at]].contains(&class);
                let Observation::Class(observed) = view.observation else {
                    panic!("seed {seed}: {view:?}");
                };
                let found = [
                    *score == 1.0,
                    view.correct,
                    observed.predicted == Some(observed.truth),
                ];
                assert_eq!(found, [is_correct; 3], "seed {seed}");
                assert!(!view.is_unmatched, "seed {seed}");
                if !overlaps {
                    assert_eq!(view.flagged, case.groups[0].contains(&class), "seed {seed}");
                    assert_eq!(
                        Some(observed.truth) == extra.positive,
                        labels[at] == 0,
                        "seed {seed}"
                    );
                    let ranked = 1.0 / (1.0 + f64::from(-observed.score).exp());
                    let errors = [view.positive, ranked].map(|own| (own - probability).abs());
                    assert!(
                        errors.iter().all(|error| *error < 1e-5),
                        "seed {seed}: {errors:?}"
                    );
                }
            }
        }
    }
}

#[test]
fn overlapping_groups_have_no_other_metric_than_accuracy_and_recall() {
    let case = Case::new(true, &mut ChaCha20Rng::seed_from_u64(0));
    let labels = Vec::from_iter((0..RECORDS).map(|at| at % LABELS.len()));
    let outcomes = case.outcomes(&task("auroc", case.groups[2][0]), &labels);
    for (outcome, label) in outcomes.iter().zip(&labels) {
        assert_eq!(outcome.private.1.is_unmatched, *label != 2);
    }

    let folder = tempfile::tempdir().unwrap();
    let file = case.file(folder.path(), &labels);
    let metrics = |metric: &str| {
        let options = MetricOptions {
            metric: Some(metric.to_owned()),
            ..MetricOptions::default()
        };
        let (_, observer) = Observer::fit(&[&signature()], ("data", &file), &options)?;
        Ok::<_, CommandError>(Vec::from_iter(
            observer.unwrap().plan.metrics().map(|own| own.name),
        ))
    };
    assert_eq!(
        metrics("recall").unwrap(),
        ["accuracy", "balanced-accuracy", "recall"]
    );
    let refusal = metrics("precision").unwrap_err().message;
    assert!(refusal.contains("--metric precision is not defined"), "{refusal}");
}

#[test]
fn a_join_is_refused_only_if_overlapping_groups_leave_its_metric_undefined() {
    for (metric, second, is_refused) in [
        ("auroc", "b|c", true),
        ("recall", "b|c", false),
        ("auroc", "c|d", false),
    ] {
        let mut example = Task::example();
        example.statistics.extra = task(metric, 0);
        let terms = Terms {
            task: &example,
            mode: Mode::Isolated,
            models: &[&signature()],
            trains_network: false,
        };
        let entries = [("low", "a|b"), ("mid", second)];
        let data = Dataset {
            label_map: entries
                .map(|(label, classes)| (label.to_owned(), classes.to_owned()))
                .into(),
            ..Dataset::default()
        };
        assert_eq!(
            terms.overlap_refusal(&data).is_some(),
            is_refused,
            "{metric} {second}"
        );
    }
}
