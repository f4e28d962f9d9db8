//! The default conditions, and simulated windows of the series that `feedback create` makes.

use fieldmark_fl::findings::{ConditionScores, of_release};
use fieldmark_fl::interval::{Release, field_score};
use fieldmark_fl::rehearsal::Noise;
use fieldmark_fl::schema::{Details, EntryKind, LabelTable, Measurement, RecordOutcome, ViewOutcome};
use fieldmark_protocol::task::{LevelSet, Topics};
use rand_chacha::ChaCha8Rng;
use rand_core::{Rng as _, SeedableRng as _};

use super::*;

const SERIES: &str = "[feedback]\nperiod_seconds = 604800\nwindows = 52\nrate = 1.0\nfollow_releases = true\nscore_logs = true\n";
const IMAGES: &str =
    "[inputs]\nkind = 'image'\nclasses = ['0', '1', '2', '3', '4', '5', '6', '7', '8', '9']\n";
const TEXTS: &str = "[inputs]\nkind = 'text'\nclasses = ['a', 'b', 'c', 'd']\n";
const TABLE: &str = "[inputs]\nkind = 'table'\nclasses = ['no', 'yes']\n\
    columns = ['a', 'b', 'c', 'd', 'e', 'f', 'g', 'h', 'i', 'j', 'k', 'l']\n";

fn spec(keys: &str, sections: &[&str]) -> ChallengeSpec {
    let is_open = !keys.contains("eligible");
    toml::from_str(&format!(
        "name = 'c'\nmodels = ['m']\ncommittee = ['x', 'y']\nepsilon = 2.0\ndelta = 1e-6\nrecords_max = 1000\n\
         window_seconds = 60\nmin_batch = 2\nopen = {is_open}\n{keys}\n{}[[slice]]\nname = 'field'\n",
        sections.concat()
    ))
    .unwrap()
}

fn names(spec: &ChallengeSpec) -> Vec<String> {
    let families = Draft(spec).extra().unwrap().conditions.families;
    families.iter().map(ConditionFamily::name).collect()
}

#[test]
fn a_series_gets_the_families_of_its_inputs_and_a_challenge_only_on_request() {
    assert_eq!(
        names(&spec("", &[SERIES, TEXTS])),
        ["true class", "length", "language"]
    );
    assert_eq!(
        names(&spec("", &[SERIES, TABLE])),
        ["true class", "missing values"]
    );
    let contract = "[[column]]\nname = 'age'\ntype = 'integer'\nmin = 0\nmax = 100\n";
    assert_eq!(
        names(&spec("", &[SERIES, TABLE, contract])),
        ["true class", "column age"]
    );
    let auroc = "metric = 'auroc'\nclasses = ['no', 'yes']\npositive = 'yes'";
    assert_eq!(
        names(&spec(auroc, &[SERIES, TABLE])),
        ["true class", "missing values"]
    );
    assert_eq!(
        names(&spec("metric = 'wer'", &[SERIES])),
        ["duration", "loudness"]
    );
    let small = ChallengeSpec {
        records_max: 200,
        ..spec("", &[SERIES, TEXTS])
    };
    for without in [spec("conditions = false", &[SERIES, TEXTS]), spec("", &[]), small] {
        assert!(names(&without).is_empty() && Draft(&without).describe_conditions().is_none());
    }
    let ranking = spec(&format!("{auroc}\nconditions = true"), &[IMAGES]);
    let note = Draft(&ranking).describe_conditions().unwrap();
    // Half as much again of the squared sensitivity: √1.5.
    assert!(
        note.contains("true class, brightness, contrast, sharpness") && note.contains("by 1.2,"),
        "{note}"
    );
}

/// A table of so many columns, each with these levels.
fn table(columns: usize, levels: &str) -> String {
    let sections = (0..columns).map(|at| format!("[[levels]]\ncolumn = 'c{at}'\n{levels}\n"));
    format!(
        "[inputs]\nclasses = ['no', 'yes']\n{}",
        Vec::from_iter(sections).concat()
    )
}

#[test]
fn every_column_is_tested_unless_the_budget_the_report_or_the_record_is_too_small() {
    let tested = |keys: &str, columns: usize, levels: &str| {
        let spec = spec(keys, &[SERIES, &table(columns, levels)]);
        assert_eq!(Draft(&spec).mistakes(), []);
        let conditions = Draft(&spec).extra().unwrap().conditions;
        let count = conditions
            .families
            .iter()
            .filter_map(ConditionFamily::column)
            .count();
        assert_eq!(
            conditions.untested,
            Vec::from_iter((count..columns).map(|at| format!("c{at}")))
        );
        let text = describe_tested(&conditions).unwrap();
        assert_eq!(
            text.contains(&format!("not tested: c{count}")),
            count < columns,
            "{text}"
        );
        count
    };
    let quartiles = "edges = [1, 2, 3]";
    for keys in [
        "",
        "metric = 'auroc'\nclasses = ['no', 'yes']\npositive = 'yes'",
        "metric = 'mae'\ntarget_range = [0, 9]",
    ] {
        assert_eq!(tested(keys, 19, quartiles), 19, "{keys}");
    }
    assert_eq!(tested("", 60, quartiles), affordable_columns(2.0, 1_000));
    let many = format!("edges = {:?}", Vec::from_iter(0..30));
    assert!((2..19).contains(&tested("", 19, &many)));
    let long = format!(
        "categories = {:?}",
        Vec::from_iter((0..6).map(|at| format!("{at:x>250}")))
    );
    let eligible = format!(
        "eligible = {:?}",
        Vec::from_iter((0..250).map(|at| format!("e{at}")))
    );
    assert!(tested(&eligible, 19, &long) < tested("", 19, &long));
}

#[test]
fn a_series_tests_a_thousand_classes_one_by_one() {
    let family = |series: &str, count: usize, width: usize| {
        let classes = Vec::from_iter((0..count).map(|class| format!("{class:0width$}")));
        let spec = spec(
            "",
            &[
                series,
                &format!("[inputs]\nkind = 'image'\nclasses = {classes:?}\n"),
            ],
        );
        let extra = Draft(&spec).extra().unwrap();
        let schema = Schema::new(&Draft(&spec).params(&extra)).unwrap();
        let has_room = schema
            .entries()
            .iter()
            .all(|entry| entry.amplitude() * 10_000_000 < 1 << 41);
        assert!(has_room || count <= 250, "a packed entry would overflow");
        let conditions = extra.conditions;
        let (levels, text) = (
            conditions.families[0].level_count(),
            describe_tested(&conditions).unwrap(),
        );
        assert_eq!(
            text.contains(&format!("{count} classes, so they are tested in {levels} groups")),
            levels < count,
            "{text}"
        );
        levels
    };
    let fixed = SERIES.replace("follow_releases = true", "follow_releases = false");
    // ImageNet's names have 21 bytes on average.
    for series in [SERIES, fixed.as_str()] {
        for count in [250, 251, 320, 1_000] {
            assert_eq!(family(series, count, 21), count);
        }
    }
}

#[test]
fn the_loss_has_the_direction_of_the_positive_class_or_of_the_residual() {
    let loss = |keys| {
        Draft(&spec(keys, &[SERIES, &table(1, "edges = [1]")]))
            .extra()
            .unwrap()
            .conditions
            .loss
    };
    assert_eq!(
        loss("classes = ['no', 'yes']\npositive = 'no'"),
        LossEncoding::Binary { positive: 0 }
    );
    assert!(matches!(
        loss("target_range = [0, 9]"),
        LossEncoding::Residual { .. }
    ));
}

#[test]
fn conditions_that_cannot_be_measured_are_named() {
    for (keys, inputs, expected) in [
        ("conditions = true", "[inputs]\n", "state them in [inputs]"),
        (
            "conditions = true\nmetric = 'win-rate'",
            TEXTS,
            "no score on a single record",
        ),
        (
            "conditions = true\nmetric = 'wer'",
            TEXTS,
            "inputs of speech are fixed",
        ),
        ("", TEXTS, "add `conditions = true`"),
        (
            "conditions = true",
            "[[levels]]\ncolumn = 'a'\nedges = [2, 1]\n",
            "ascending `edges`",
        ),
        ("", "[inputs]\nkind = 'video'\n", "unknown kind 'video'"),
        (
            "",
            "[inputs]\nkind = 'text'\ncolumns = ['a']\n",
            "needs the kind table",
        ),
    ] {
        let error = Draft(&spec(keys, &[inputs])).extra().unwrap_err().to_string();
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn a_new_challenge_asks_for_conditions_unless_they_cost_too_much() {
    let suits = |epsilon, inputs: &str| {
        let spec = ChallengeSpec {
            epsilon,
            ..spec("missing_views = true", &[inputs])
        };
        Draft(&spec).suits_conditions()
    };
    assert!(suits(8.0, TEXTS));
    assert!(
        !suits(0.25, TEXTS),
        "the interval is mostly noise, which would double"
    );
    assert!(!suits(8.0, "[inputs]\n"), "there are no conditions");
}

#[test]
fn a_finding_of_speech_is_compared_with_the_mean_of_all_recordings() {
    let spec = spec("metric = 'wer'", &[SERIES]);
    let schema = Draft(&spec).schema().unwrap();
    let mut sums = vec![0; schema.len()];
    for record in 0..1_000 {
        let is_quiet = record < 200;
        let details = Details {
            views: vec![vec![Some(ViewOutcome::of_score(if is_quiet {
                0.5
            } else {
                1.0
            }))]],
            conditions: [1, usize::from(!is_quiet)]
                .map(|level| LevelSet::from_iter([level]))
                .into(),
            ..Details::default()
        };
        schema
            .add_unranked(0, &RecordOutcome::detailed(details), &mut sums)
            .unwrap();
    }
    let mut values = schema.release(&Measurement::new(&schema, sums).unwrap());
    // The mean score of such a task has no weight, so noise erases it.
    values[schema
        .position(EntryKind::Correct { model: 0, slice: 0 })
        .unwrap()] = 0;
    let scores = of_release(&Release::with_noise(&schema, &values, 0).unwrap(), 0).unwrap();
    let findings = scores
        .findings
        .iter()
        .map(|found| (found.family, found.level, found.value.0));
    assert_eq!(Vec::from_iter(findings), [(1, 0, 500_000)]);
    assert_eq!(scores.overall.0, 900_000);
}

const RUNS: u32 = 300;
const RECORDS: usize = 3 * 1_000;
const ACCURACY: f64 = 0.88;
const DROP: f64 = 0.2;

/// The default series for some inputs, with a condition that a tenth of the records have.
struct Simulation {
    schema: Schema,
    noise: Noise,
    conditions: Conditions,
    /// The family and the level of that condition.
    planted: (usize, usize),
    random: ChaCha8Rng,
}

impl Simulation {
    fn new(spec: &ChallengeSpec, planted: &str) -> Self {
        let (draft, mut extra) = (Draft(spec), Draft(spec).extra().unwrap());
        if planted.starts_with("topic") {
            extra.conditions.families.push(ConditionFamily::Topics(Topics {
                names: (0..8).map(|topic| topic.to_string()).collect(),
                ..Topics::default()
            }));
        }
        let schema = Schema::new(&draft.params(&extra)).unwrap();
        let place = |(at, family): (usize, &ConditionFamily)| {
            Some((at, family.level_names().iter().position(|name| name == planted)?))
        };
        Self {
            noise: Noise::calibrated(draft.sensitivity_squared(&schema), spec.epsilon, spec.delta, 2)
                .unwrap(),
            schema,
            planted: extra
                .conditions
                .families
                .iter()
                .enumerate()
                .find_map(place)
                .unwrap_or_default(),
            conditions: extra.conditions,
            random: ChaCha8Rng::seed_from_u64(86),
        }
    }

    fn chance(&mut self, probability: f64) -> bool {
        f64::from(self.random.next_u32()) < probability * f64::from(u32::MAX)
    }

    /// The other levels are equally frequent, and every other column is missing in 3% of the rows.
    fn levels(&mut self, family: usize, is_planted: bool) -> LevelSet {
        let own = &self.conditions.families[family];
        let (count, overlaps) = (own.level_count(), own.overlaps());
        let planted = (self.planted.0 == family).then_some(self.planted.1);
        if overlaps {
            let is_missing = |level: &usize| {
                if Some(*level) == planted {
                    is_planted
                } else {
                    self.chance(0.03)
                }
            };
            let missing = Vec::from_iter((0..count - 1).filter(is_missing));
            return missing
                .iter()
                .copied()
                .chain(missing.is_empty().then_some(count - 1))
                .collect();
        }
        let fitting = Vec::from_iter(
            (0..count).filter(|level| planted.is_none_or(|planted| (planted == *level) == is_planted)),
        );
        LevelSet::from_iter([fitting[self.random.next_u32() as usize % fitting.len()]])
    }

    /// A released window in which the accuracy under the condition is lower by `drop`.
    fn window(&mut self, drop: f64) -> Release {
        let mut total = vec![0; self.schema.len()];
        for _ in 0..RECORDS / self.schema.cap() as usize {
            let mut sums = vec![0; self.schema.len()];
            for _ in 0..self.schema.cap() {
                let is_planted = self.chance(0.1);
                let view = ViewOutcome {
                    correct: self.chance(ACCURACY - if is_planted { drop } else { 0.0 }),
                    ..ViewOutcome::default()
                };
                let details = Details {
                    views: vec![vec![Some(view)]],
                    conditions: (0..self.conditions.families.len())
                        .map(|family| self.levels(family, is_planted))
                        .collect(),
                    ..Details::default()
                };
                self.schema
                    .add(0, &RecordOutcome::detailed(details), &mut sums)
                    .unwrap();
                self.schema
                    .add_prediction(LabelTable::Labelled, &view, Some(0), &mut sums);
                self.schema.add_label(0, &mut sums);
            }
            let report = self
                .schema
                .release(&Measurement::new(&self.schema, sums).unwrap());
            total
                .iter_mut()
                .zip(report)
                .for_each(|(total, value)| *total += value);
        }
        let noisy = self.noise.sampler().unwrap().perturb(&total, &mut self.random);
        Release::with_noise(&self.schema, &noisy, self.noise.variance()).unwrap()
    }

    /// The mean width of the overall score's interval.
    fn width(&mut self) -> f64 {
        let width = |_| {
            let interval = field_score(&self.window(0.0), 0).full().unwrap();
            (interval.high.0 - interval.low.0) as f64
        };
        (0..40).map(width).sum::<f64>() / 40.0
    }

    fn runs(&mut self, drop: f64) -> Vec<ConditionScores> {
        (0..RUNS)
            .filter_map(|_| of_release(&self.window(drop), 0))
            .collect()
    }
}

#[test]
#[ignore = "slow: simulates 2,700 windows of 3,000 records"]
fn a_planted_drop_is_the_first_finding_and_chance_is_none() {
    for (inputs, planted) in [
        (IMAGES, "dark images"),
        (TEXTS, "long texts"),
        (TEXTS, "topic '3'"),
        (TABLE, "rows without 'f'"),
    ] {
        let mut simulation = Simulation::new(&spec("", &[SERIES, inputs]), planted);
        let (dropped, plain) = (simulation.runs(DROP), simulation.runs(0.0));
        let first = dropped.iter().filter_map(|scores| scores.findings.first());
        let found = Vec::from_iter(
            first.filter(|first| (usize::from(first.family), usize::from(first.level)) == simulation.planted),
        );
        let truth = 680_000;
        let covering = found
            .iter()
            .filter(|first| (first.interval.low.0..=first.interval.high.0).contains(&truth));
        let coverage = covering.count() as f64 / found.len() as f64;
        let power = found.len() as f64 / f64::from(RUNS);
        let false_rate =
            plain.iter().filter(|scores| !scores.findings.is_empty()).count() as f64 / plain.len() as f64;
        let widening =
            simulation.width() / Simulation::new(&spec("conditions = false", &[SERIES, inputs]), "").width();
        let figures = format!(
            "{planted}: first in {power:.3}, false findings in {false_rate:.3}, coverage {coverage:.3}, widening {widening:.3}"
        );
        eprintln!("{figures}");
        assert!(
            power >= 0.8 && false_rate <= 0.05 && coverage >= 0.92 && widening <= 1.25,
            "{figures}"
        );
    }
}
