//! A property test: from the same model outputs, local evaluation and the noiseless sums of a private task give the same score.

use std::fmt::Write as _;
use std::path::Path;

use fieldmark_eval::{Analysis, Row, Scope};
use fieldmark_fl::interval::Release;
use fieldmark_fl::registry::released::Reader;
use fieldmark_fl::registry::{Ranked, Tally};
use fieldmark_fl::schema::{EntryKind, Schema, SchemaParams, Statistics};
use fieldmark_node_core::aggregation::params::extra_params;
use fieldmark_node_data::{DatasetFile, ReadOptions, TargetKind, open_with};
use fieldmark_protocol::manifest::{self, Input, Role};
use fieldmark_protocol::release::Threshold;
use fieldmark_protocol::task::{Statistic, TargetRange};
use fieldmark_tensors::{Datatype, Elements, Tensor};
use rand_chacha::ChaCha20Rng;
use rand_core::{Rng as _, SeedableRng as _};

use super::*;
use crate::private_eval::independence::ranked;

const RECORDS: usize = 40;
const RANGE: f64 = 10.0;

/// A kind of model, and a task that measures it.
#[derive(Default)]
struct Case {
    labels: &'static [&'static str],
    role: Option<Role>,
    is_language: bool,
    /// What a record's target is drawn from.
    targets: &'static [&'static str],
    /// What each element of the output is drawn from: texts, or numbers of which there are few so that ties occur.
    texts: &'static [&'static str],
    numbers: &'static [f32],
    extra: Extra,
}

fn strings(texts: &[&str]) -> Vec<String> {
    texts.iter().map(|text| (*text).to_owned()).collect()
}

fn cases() -> Vec<Case> {
    let classes = |extra| Case {
        labels: &["b", "a", "c"],
        role: Some(Role::Logits),
        targets: &["a", "b", "c"],
        numbers: &[0.0, 1.0, f32::NEG_INFINITY],
        extra,
        ..Case::default()
    };
    let words = |is_language| Case {
        is_language,
        targets: &["Paris", "2.5 kg", "-5", "C++"],
        texts: &["Paris", "paris.", " Paris", "25 kg", "2.5 kg", "5", "C#", ""],
        ..Case::default()
    };
    vec![
        classes(Extra::default()),
        Case {
            targets: &["A", "B", "C"],
            ..classes(Extra::default())
        },
        classes(Extra {
            collected: [Statistic::Confusion].into(),
            classes: strings(&["a", "b", "c"]),
            ..Extra::default()
        }),
        Case {
            labels: &["toxic", "insult"],
            role: Some(Role::IndependentProbabilities),
            targets: &["toxic", "insult", "insult|toxic", "none"],
            numbers: &[0.1, 0.5, 0.9],
            ..Case::default()
        },
        words(false),
        words(true),
        Case {
            role: Some(Role::Value),
            targets: &["0", "2.5", "7", "10"],
            numbers: &[0.0, 1.25, 7.0, 9.5],
            extra: Extra {
                score: ScoreKind::Closeness,
                target_range: Some(TargetRange {
                    low_micro: 0,
                    high_micro: 10_000_000,
                }),
                ..Extra::default()
            },
            ..Case::default()
        },
    ]
}

fn draw<T: Copy>(from: &[T], rng: &mut ChaCha20Rng) -> T {
    from[rng.next_u32() as usize % from.len()]
}

impl Case {
    /// A model, and its output for all records.
    fn model(&self, rng: &mut ChaCha20Rng) -> (Signature, Tensor) {
        let width = self.labels.len().max(1);
        let shape = [RECORDS, width].map(|size| i64::try_from(size).unwrap());
        let output = match self.texts {
            [] => {
                let numbers: Vec<f32> = (0..RECORDS * width).map(|_| draw(self.numbers, rng)).collect();
                Tensor::fp32("y", shape, &numbers)
            }
            texts => Tensor {
                name: "y".to_owned(),
                datatype: Datatype::Bytes,
                shape: shape.into(),
                elements: Elements::Texts((0..RECORDS).map(|_| draw(texts, rng).into()).collect()),
            },
        };
        let signature = Signature {
            strings: Default::default(),
            title: "model@1".to_owned(),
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
                datatype: output.datatype.name().to_owned(),
                shape: vec![-1, shape[1]],
                role: self.role,
            }],
            labels: strings(self.labels),
            is_language: self.is_language,
            rules: Default::default(),
            requests: Default::default(),
        };
        (signature, output)
    }

    fn data(&self, folder: &Path, rng: &mut ChaCha20Rng) -> DatasetFile {
        let (path, mut text) = (folder.join("data.csv"), "record_id,label,x\n".to_owned());
        (0..RECORDS).for_each(|at| writeln!(text, "r{at},{},{at}", draw(self.targets, rng)).unwrap());
        std::fs::write(&path, text).unwrap();
        let is_regression = self.extra.target_range.is_some();
        let target = if is_regression {
            TargetKind::Value
        } else {
            TargetKind::Class
        };
        open_with(
            &path,
            &ReadOptions {
                target,
                ..ReadOptions::default()
            },
        )
        .unwrap()
    }

    fn schema(&self) -> Schema {
        let statistics = Statistics {
            extra: extra_params(&self.extra),
            ..Statistics::default()
        };
        Schema::new(&SchemaParams {
            models: 1,
            slices: 1,
            cap: 100,
            statistics,
        })
        .unwrap()
    }

    /// The mean score locally and in the private sums, and the step to which the latter are rounded.
    fn scores(&self, rng: &mut ChaCha20Rng) -> ([f64; 2], f64) {
        let ((signature, output), folder) = (self.model(rng), tempfile::tempdir().unwrap());
        let (file, is_regression) = (self.data(folder.path(), rng), self.extra.target_range.is_some());

        let slices = file.summary().slices.clone();
        let question = Question::new(&slices, &self.extra);
        let private = question.fit(&signature, None, ("data", &DatasetSchema::of(&file)));
        let (private, local) = (
            private.unwrap(),
            Fit::local(&signature, ("data", &file), true).unwrap(),
        );
        let schema = self.schema();
        let mut sums = vec![0; schema.len()];
        let scope = Scope {
            score: local.decoder.score_name().to_owned(),
            models: vec![local.name.clone()],
            ..Scope::default()
        };
        let mut analysis = Analysis::new(scope, Default::default()).unwrap();

        let decoded = |fit: &Fit| {
            fit.decoder
                .decode(std::slice::from_ref(&output), RECORDS)
                .unwrap()
        };
        let predictions = decoded(&local).into_iter().zip(decoded(&private));
        for (at, (source, (here, there))) in file.records().unwrap().zip(predictions).enumerate() {
            let source = source.unwrap();
            let scores = [local.score(&source, &here).unwrap()];
            analysis.begin(Default::default()).unwrap();
            analysis.add(&Row {
                scores: &scores,
                ..Row::default()
            });
            let view = question.read(&private.decoder, &source.target, &there).unwrap();
            schema
                .add(
                    at,
                    &question.outcome(&source, &[Some(view)], &[]).unwrap(),
                    &mut sums,
                )
                .unwrap();
        }

        let model = analysis
            .finish(Default::default())
            .unwrap()
            .result
            .models
            .remove(0);
        let here = model
            .mean_absolute_error
            .map_or_else(|| model.score.unwrap(), |error| 1.0 - error / RANGE);
        let sum = sums[schema
            .position(EntryKind::Correct { model: 0, slice: 0 })
            .unwrap()];
        let steps = f64::from(schema.score_steps());
        (
            [here, sum as f64 / steps / RECORDS as f64],
            if is_regression { 0.5 / steps } else { 0.0 },
        )
    }
}

#[test]
fn evaluate_and_the_noiseless_private_sums_agree_for_every_metric() {
    for (number, case) in cases().iter().enumerate() {
        let mut seen = std::collections::BTreeSet::new();
        for seed in 0..25 {
            let ([local, private], rounding) = case.scores(&mut ChaCha20Rng::seed_from_u64(seed));
            assert!(
                (local - private).abs() <= rounding + 1e-12,
                "case {number}, seed {seed}: {local} and {private}"
            );
            seen.insert(local.to_bits());
        }
        assert!(seen.len() > 3, "case {number} always has the same score");
    }
}

impl Case {
    /// The ranking metric locally and on a noiseless leaderboard, and the binning error. The model fails on some records.
    fn ranking_metric(&self, rng: &mut ChaCha20Rng) -> ([f64; 2], f64) {
        let ((signature, output), folder) = (self.model(rng), tempfile::tempdir().unwrap());
        let (file, schema, extra) = (self.data(folder.path(), rng), self.schema(), &self.extra);
        let slices = file.summary().slices.clone();
        let question = Question::new(&slices, extra);
        let (private, mut local) = (
            question.decoder(&signature).unwrap(),
            Fit::local(&signature, ("data", &file), true).unwrap(),
        );
        // Locally, classes are in the model's order.
        let (ranked, classes) = (Ranked::of(extra).unwrap(), strings(self.labels));
        let (metric, mut setting) = (ranked.metric().unwrap(), ranked.setting);
        let positive = extra.positive.map(|at| extra.classes[usize::from(at)].as_str());
        setting.positive = (0..)
            .zip(self.labels)
            .find(|(_, class)| Some(**class) == positive)
            .map(|(at, _)| at);
        if let Some(threshold) = Threshold::from_micro(extra.threshold_micro) {
            local.decoder.set_threshold(positive, threshold).unwrap();
        }
        let (mut tally, mut outcomes) = (Tally::new(setting, [metric], 1), Vec::new());
        let [here, there] = [&local.decoder, &private]
            .map(|decoder| decoder.decode(std::slice::from_ref(&output), RECORDS).unwrap());
        for (at, (source, prediction)) in file.records().unwrap().map(Result::unwrap).zip(there).enumerate() {
            let works = at % 10 > 0 || extra.target_range.is_some();
            tally.begin_record();
            tally.add(&[local.decoder.observe(
                works.then_some(&here[at]),
                local.target(&source).unwrap(),
                &classes,
                setting.positive,
            )]);
            let output = works.then_some(Output {
                prediction,
                bin: None,
                latency: None,
            });
            let view = question.judged(&private, (&source, &slices[0]), output.as_ref());
            outcomes.push(question.outcome(&source, &[view], &[]).unwrap());
        }
        let release =
            Release::with_noise(&schema, &schema.release(&schema.measure(&outcomes).unwrap()), 0).unwrap();
        let shown = fieldmark_fl::board::ModelScores::of(&release, 0)
            .field
            .value()
            .unwrap();
        let error = Reader::of(&release)
            .unwrap()
            .binning_error(0, None)
            .unwrap_or_default();
        (
            [tally.compare(metric).estimate(0).unwrap().value, shown.to_f64()],
            error.to_f64(),
        )
    }
}

#[test]
fn a_noiseless_leaderboard_agrees_with_local_evaluation_for_every_ranking_metric() {
    let (mut rng, mut seen) = (ChaCha20Rng::seed_from_u64(0), std::collections::BTreeSet::new());
    for mut case in cases()
        .into_iter()
        .filter(|case| case.texts.is_empty() && case.extra.classes.is_empty())
    {
        let mut base = Extra {
            classes: strings(case.labels),
            ..case.extra.clone()
        };
        base.classes.sort();
        let choices = [(None, 0), (Some(0), 0), (Some(1), 200_000)];
        for choice in choices
            .into_iter()
            .take(if case.labels.is_empty() { 1 } else { 3 })
        {
            (base.positive, base.threshold_micro) = choice;
            for extra in ranked(&base, case.role == Some(Role::IndependentProbabilities), 1) {
                case.extra = extra;
                let ([local, private], binning) = case.ranking_metric(&mut rng);
                // Masses are rounded to 1/4096.
                assert!(
                    (local - private).abs() <= binning + 1e-3,
                    "{local} and {private}: {:?}",
                    case.extra
                );
                seen.insert(case.extra.metric().to_owned());
            }
        }
    }
    // `independence::kinds` covers the structured kinds.
    let all = fieldmark_fl::registry::ALL.iter();
    assert_eq!(
        seen.len(),
        all.filter(|metric| metric.structured().is_none()).count()
    );
}

#[test]
fn the_confidence_of_a_multi_label_model_is_the_probability_of_its_set() {
    let case = Case {
        labels: &["toxic", "insult"],
        role: Some(Role::IndependentProbabilities),
        numbers: &[0.0],
        ..Case::default()
    };
    let (signature, _) = case.model(&mut ChaCha20Rng::seed_from_u64(0));
    let question = Question::new(&[], &case.extra);
    let decoder = question.decoder(&signature).unwrap();
    let output = Tensor::fp32("y", [2, 2], &[0.75, 0.125, 0.75, 0.875]);
    let view = |prediction: &Prediction| {
        let view = question
            .read(&decoder, &Target::Class("toxic".to_owned()), prediction)
            .unwrap();
        (view.correct, view.confidence)
    };
    let views: Vec<_> = decoder.decode(&[output], 2).unwrap().iter().map(view).collect();
    assert_eq!(views, [(true, 0.75 * 0.875), (false, 0.75 * 0.875)]);
}
