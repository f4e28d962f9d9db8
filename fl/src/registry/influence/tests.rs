//! The stated influence against the most extreme reports that a proof accepts.

use fieldmark_protocol::task;
use rand_chacha::ChaCha20Rng;
use rand_core::{Rng as _, SeedableRng as _};

use crate::interval::{Release, field_score};
use crate::registry::released::Reader;
use crate::registry::{Definition, Kind, Observation, PairedSum, Ranked, Setting, default_edges, knots};
use crate::schema::{
    Details, Extra, Family, Measurement, RecordOutcome, Schema, SchemaParams, Statistics, ViewOutcome,
};

const CAP: u32 = 1_000;

/// A paired task whose proofs bound the totals.
pub(crate) struct Bounded {
    pub(crate) schema: Schema,
    knots: Vec<i32>,
    kind: Kind,
}

impl Bounded {
    pub(crate) fn new(metric: &str, models: u16, positives_max: Option<u32>) -> Self {
        let metric = Definition::named(metric).unwrap();
        let kind = metric.kinds[0];
        let setting = Setting {
            kind,
            classes: 2,
            positive: (kind == Kind::Class).then_some(1),
            bins: if metric.is_binned() { 12 } else { 0 },
            range_micro: Some((-8_000_000, 8_000_000)),
        };
        let binned = if metric.is_binned() { models.into() } else { 0 };
        let mut ranking = task::Ranking {
            metric: metric.name.to_owned(),
            edges: vec![default_edges(12); binned],
            ..task::Ranking::default()
        };
        knots::set_pairing(&mut ranking, Some(task::Pairing::default()));
        let extra = Extra {
            ranked: Some(Ranked::stated(&ranking, setting)),
            proves_totals: true,
            positives_max,
            ..Extra::PLAIN
        };
        let params = SchemaParams {
            models,
            slices: 1,
            cap: CAP,
            statistics: Statistics {
                extra,
                ..Statistics::default()
            },
        };
        Self {
            schema: Schema::new(&params).unwrap(),
            knots: ranking.edges.pop().unwrap_or_default(),
            kind,
        }
    }

    /// A full report, in which every fifth record is positive.
    pub(crate) fn honest(&self, random: &mut ChaCha20Rng) -> Measurement {
        let mut record = |at: u32| {
            let truth = u16::from(at.is_multiple_of(5));
            let mut view = |_| {
                let error: f32 = (0..3)
                    .map(|_| (random.next_u32() % 2_001) as f32 / 1_000.0 - 1.0)
                    .sum();
                let score = 1.5 * f32::from(truth) - 1.0 + error;
                let seen = match self.kind {
                    Kind::Class => {
                        Observation::of_logits(&[0.0, score], truth, Some((score > 0.0).into()), Some(1))
                    }
                    _ => Observation::Value {
                        target: 4.0 * f64::from(truth),
                        predicted: 4.0 * f64::from(truth) + f64::from(error),
                    },
                };
                vec![Some(ViewOutcome {
                    observation: seen.binned(&self.knots),
                    ..ViewOutcome::default()
                })]
            };
            RecordOutcome::detailed(Details {
                views: (0..self.schema.models()).map(&mut view).collect(),
                ..Details::default()
            })
        };
        self.schema
            .measure(&Vec::from_iter((0..CAP).map(&mut record)))
            .unwrap()
    }

    /// A valid report at a random corner: whole tables in one or two cells, and every contrast at one end of its range.
    fn extreme(&self, random: &mut ChaCha20Rng) -> Measurement {
        let layout = self
            .schema
            .params()
            .statistics
            .extra
            .ranked
            .unwrap()
            .layout()
            .unwrap();
        let positives_max = self.schema.params().statistics.extra.positives_max.unwrap_or(CAP);
        let (cap, positives_max) = (u64::from(CAP), u64::from(positives_max));
        let mut pick = |count: usize| random.next_u32() as usize % count;
        let mut values = vec![0; self.schema.len()];
        values[0] = cap;
        self.schema.centre_paired(cap, &mut values);
        let block = self.schema.block(Family::Ranked).unwrap();
        let (steps, cells) = (u64::from(block.per_record_max), block.cells / layout.tables());
        for table in values[block.start..][..block.entries()].chunks_mut(cells) {
            let positives = positives_max * pick(2) as u64;
            table[cells / 2 + pick(cells - cells / 2)] = steps * positives;
            table[pick(cells / 2)] = steps * (cap - positives) * pick(2) as u64;
        }
        if let Some(block) = self.schema.block(Family::Paired(PairedSum::Contrasts)) {
            for at in 0..block.entries() {
                let units = if at / block.cells == 1 { positives_max } else { cap };
                let (value, reach) = (
                    &mut values[block.start + at],
                    units * u64::from(block.per_record_max / 2),
                );
                *value = *value - reach + 2 * reach * pick(2) as u64;
            }
        }
        Measurement::new(&self.schema, values).unwrap()
    }

    fn release(&self, vector: &[i128]) -> Release {
        Release::with_noise(&self.schema, vector, 0).unwrap()
    }
}

fn sum(one: &[i128], other: &[i128]) -> Vec<i128> {
    one.iter().zip(other).map(|(a, b)| a + b).collect()
}

#[test]
fn no_valid_report_moves_a_score_by_more_than_the_stated_influence() {
    let mut random = ChaCha20Rng::seed_from_u64(84);
    for metric in [
        "auroc",
        "average-precision",
        "f1",
        "precision",
        "recall",
        "mcc",
        "log-loss",
        "rmse",
        "r2",
    ] {
        for (models, companies) in [(1, 5), (2, 5), (2, 100), (4, 30)] {
            let is_limited = ["auroc", "recall"].contains(&metric);
            let task = Bounded::new(metric, models, is_limited.then_some(250));
            let honest = task.schema.release(&task.honest(&mut random));
            let honest = Vec::from_iter(honest.iter().map(|value| value * companies));
            let score = |release: &Release| field_score(release, 0).value().map(|value| value.to_f64());
            let before = score(&task.release(&honest)).unwrap();
            let mut closest = 0.0_f64;
            for _ in 0..150 {
                let release = task.release(&sum(&honest, &task.schema.release(&task.extreme(&mut random))));
                let Some(after) = score(&release) else { continue };
                // No bound is stated where the report leaves another model without a value, or can hold much of R²'s denominator.
                let Some(influence) = Reader::of(&release).unwrap().influence() else {
                    let is_hidden = |model| field_score(&release, model).value().is_none();
                    assert!(
                        companies < 30 && (metric == "r2" || (0..models).any(is_hidden)),
                        "{metric}: no bound for {companies} companies"
                    );
                    continue;
                };
                let case = format!(
                    "{metric}, {models} models, {companies} companies: {before} to {after}, stated {influence}"
                );
                assert!((after - before).abs() <= influence + 1e-6, "{case}");
                closest = closest.max((after - before).abs() / influence);
            }
            println!(
                "{metric}, {models} models, {companies} companies: {closest:.2} of the bound is reached"
            );
            assert!(
                companies < 100 || closest > 0.3,
                "{metric}: the bound is loose, {closest}"
            );
        }
    }
}

#[test]
fn a_limit_on_the_positives_is_refused_for_a_metric_that_it_would_distort() {
    for metric in ["average-precision", "precision", "f1", "rmse"] {
        let mut params = Bounded::new(metric, 2, None).schema.params();
        params.statistics.extra.positives_max = Some(10);
        assert_eq!(Schema::new(&params), Err(crate::schema::SchemaError::NoPositives));
    }
}

#[test]
fn a_limit_on_rare_positives_lowers_the_influence_and_earlier_proofs_give_none() {
    let influence = |task: &Bounded| {
        let report = task
            .schema
            .release(&task.honest(&mut ChaCha20Rng::seed_from_u64(1)));
        let release = task.release(&Vec::from_iter(report.iter().map(|value| value * 100)));
        Reader::of(&release).unwrap().influence()
    };
    let mut free = Bounded::new("auroc", 2, None);
    let (without, with) = (
        influence(&free).unwrap(),
        influence(&Bounded::new("auroc", 2, Some(200))).unwrap(),
    );
    assert!(with < 0.04 && without > 2.0 * with, "{with} and {without}");
    let mut params = free.schema.params();
    params.statistics.extra.proves_totals = false;
    free.schema = Schema::new(&params).unwrap();
    assert_eq!(influence(&free), None);
}
