//! Assumed records and predictions, from which a plan gets the sums of any ranking metric.
//!
//! A model's assumed rate is its quality. For a classifier that is its AUROC: scores are normal in both classes, it predicts the
//! positive class as often as that occurs, and it overstates the log-odds more the worse it is. Without a positive class, more than
//! two classes are equally frequent, and each is confused with the next. For a regression it is R², with normal errors. For a
//! structured kind it is the fraction of annotations that are correct, in records of a quarter of the task's bound.
//!
//! The population is a weighted grid, so expected sums and drawn ones have exactly the same distribution.

use super::draw::uniform;
use super::sites::Contents;
use super::{RATE_MARGIN, Rehearsed, Site};
use crate::cast::to_u64;
use crate::normal::{cdf, quantile};
use crate::registry::knots::Reference;
use crate::registry::{
    Definition, Kind, Layout, Observation, Placement, Setting, default_edges, quantile_edges,
};
use crate::schema::EntryKind;
use libm::{exp, log, sqrt};
use rand_chacha::ChaCha8Rng;
use std::collections::BTreeMap;

mod contrasts;
mod persons;
mod positives;

/// Points of the grid. Each stratum, which is a class or a value of the target, has every n-th.
const POINTS: usize = 1024;
/// The grid spans this many standard deviations.
const SPAN: f64 = 9.0;
/// The number of values of a regression's target, and their standard deviation as a fraction of its range.
const TARGETS: (u16, f64) = (8, 0.15);

/// The bits of a model's quality, and whether the labels are inverted.
type Quality = (u64, bool);

pub(super) struct Population<'r> {
    rehearsed: &'r Rehearsed,
    metric: &'static Definition,
    layout: Layout,
    setting: Setting,
    /// The fraction of records in each stratum, and the cumulative distribution over its points.
    strata: Vec<(f64, Vec<f64>)>,
    /// The stratum of the positive class.
    rare: Option<u16>,
    edges: Vec<i32>,
    /// By quality, what each point adds to the cells.
    tables: BTreeMap<Quality, Vec<u64>>,
    /// In a paired task, by quality: the placements of each point.
    placements: BTreeMap<Quality, Vec<Vec<Placement>>>,
}

/// A model's standard normal error at a point.
fn error(point: usize) -> f64 {
    SPAN * ((point as f64 + 0.5) / POINTS as f64 - 0.5)
}

impl<'r> Population<'r> {
    /// `None` if the challenge ranks by its mean score.
    pub(super) fn of(rehearsed: &'r Rehearsed) -> Option<Self> {
        let ranked = rehearsed.schema.params().statistics.extra.ranked?;
        let (setting, assumed) = (ranked.setting, rehearsed.assumed);
        let (count, rare) = match setting.kind {
            Kind::Class => (
                setting.classes,
                setting.positive.or((setting.classes == 2).then_some(1)),
            ),
            Kind::Labels => (2, Some(1)),
            _ => (TARGETS.0, None),
        };
        let stratum = |own: u16| {
            let share = match rare {
                Some(rare) if rare == own => assumed.prevalence,
                Some(_) => (1.0 - assumed.prevalence) / f64::from(count - 1),
                None => 1.0 / f64::from(count),
            };
            let (mut total, mut cumulative) = (0.0, Vec::new());
            for point in (usize::from(own)..POINTS).step_by(count.into()) {
                total += exp(-error(point) * error(point) / 2.0);
                cumulative.push(total);
            }
            (share, cumulative.iter().map(|sum| sum / total).collect())
        };
        let mut population = Self {
            rehearsed,
            metric: ranked.metric().ok()?,
            layout: ranked.layout()?,
            setting,
            strata: (0..count).map(stratum).collect(),
            rare,
            edges: match ranked.pairing {
                Some(_) => Reference::assumed().knots(setting.bins).unwrap_or_default(),
                None => default_edges(setting.bins),
            },
            tables: BTreeMap::new(),
            placements: BTreeMap::new(),
        };
        if assumed.has_quantile_edges {
            let seen = population.observations((assumed.score.to_bits(), false));
            // A Fibonacci lattice stands in for public records.
            let level = |at: u32| (f64::from(at % 987) + 0.5) / 987.0;
            let scores =
                (0..987).filter_map(
                    |at| match seen.get(population.point(level(at), level(at * 610)))? {
                        Observation::Class(class) => Some(class.score),
                        _ => None,
                    },
                );
            let edges = match ranked.pairing {
                Some(_) => Reference::of_scores(scores.map(f64::from)).knots(setting.bins),
                None => quantile_edges(scores.collect(), setting.bins),
            };
            population.edges = edges.unwrap_or_default();
        }
        Some(population)
    }

    /// The point for two uniform numbers: the record's and the model's.
    fn point(&self, mut record: f64, luck: f64) -> usize {
        let found = self.strata.iter().enumerate().find(|(_, (share, _))| {
            record -= share;
            record < 0.0
        });
        found.map_or(0, |(at, (_, cumulative))| {
            at + self.strata.len() * cumulative.partition_point(|sum| *sum < luck)
        })
    }

    /// Each point's stratum, and a model's error there.
    fn points(&self) -> impl Iterator<Item = (u16, f64)> {
        let strata = (0..).take(self.strata.len()).cycle();
        strata.zip((0..POINTS).map(error))
    }

    /// As [`Self::observations`], for a regression or a structured kind with this range.
    fn values(&self, quality: f64, is_inverted: bool, (low, high): (f64, f64)) -> Vec<Observation> {
        if self.setting.kind.structured().is_some() {
            let quality = if is_inverted { 1.0 - quality } else { quality };
            // Most records are all correct or all incorrect. The ramp between them is symmetric, so the mean is the quality.
            let ramp = quality.min(1.0 - quality).max(f64::EPSILON);
            let correct = |error| (0.5 + (quality - cdf(error)) / ramp).clamp(0.0, 1.0);
            let observe = |(_, error): (u16, f64)| self.metric.assumed(correct(error), high / 4.0);
            return self.points().map(observe).collect();
        }
        let deviation = TARGETS.1 * (high - low);
        let observe = |(stratum, error): (u16, f64)| {
            let place = (f64::from(stratum) + 0.5) / f64::from(TARGETS.0) - 0.5;
            let target = low.midpoint(high) + deviation * sqrt(12.0) * place;
            Observation::Value {
                target: if is_inverted { low + high - target } else { target },
                predicted: target + deviation * sqrt(1.0 - quality) * error,
            }
        };
        self.points().map(observe).collect()
    }

    /// The predictions of a model of this quality at all points.
    #[expect(clippy::cast_possible_truncation, reason = "logits have single precision")]
    fn observations(&self, (bits, is_inverted): Quality) -> Vec<Observation> {
        let Setting {
            kind,
            classes,
            positive,
            range_micro,
            ..
        } = self.setting;
        let quality = f64::from_bits(bits);
        if let Some((low, high)) = range_micro {
            return self.values(quality, is_inverted, (low as f64 / 1e6, high as f64 / 1e6));
        }
        let distance = sqrt(2.0) * quantile(quality.clamp(RATE_MARGIN, 1.0 - RATE_MARGIN));
        let prevalence = self.rare.map_or(0.5, |_| self.rehearsed.assumed.prevalence);
        let threshold = (1..30).fold(0.0, |at: f64, step| {
            let flagged =
                prevalence * cdf(distance / 2.0 - at) + (1.0 - prevalence) * cdf(-distance / 2.0 - at);
            at + libm::ldexp(SPAN, -step).copysign(flagged - prevalence)
        });
        let offset = log(prevalence / (1.0 - prevalence)) + 1.0 - quality;
        let observe = |(truth, error): (u16, f64)| {
            let scored = self.rare.unwrap_or(truth);
            let evidence = error + distance * (f64::from(truth == scored) - 0.5);
            if kind == Kind::Labels {
                let all = |applies: bool| (0..usize::from(classes)).filter(|_| applies).collect();
                return Observation::Labels {
                    truth: all((truth == scored) != is_inverted),
                    predicted: all(evidence > threshold),
                };
            }
            let rival = if truth == scored {
                (truth + 1) % classes
            } else {
                truth
            };
            let logit = |class| match class {
                _ if class == scored => (distance.abs() * evidence + offset) as f32,
                _ if class == rival => 0.0,
                _ => f32::NEG_INFINITY,
            };
            let predicted = if evidence > threshold { scored } else { rival };
            Observation::of_logits(
                &Vec::from_iter((0..classes).map(logit)),
                (truth + u16::from(is_inverted)) % classes,
                Some(predicted),
                positive,
            )
        };
        self.points().map(observe).collect()
    }

    fn quality(&self, site: &Site, model: usize, slice: usize) -> Quality {
        let quality: f64 = match site.dishonest {
            // Every prediction of a regression is then at an end of the range.
            true if model + 1 < self.rehearsed.schema.models() && self.setting.kind == Kind::Value => -1e6,
            // The predictions stay as they are, and only their labels change.
            false if site.is_inverted() => self.rehearsed.rate(site, model, slice),
            _ => self.rehearsed.reported_rate(site, model, slice),
        };
        (quality.to_bits(), site.is_inverted())
    }

    /// The vector, without weights, of a site that has `count(model × slices + slice, point)` records at each point. Only the sums of
    /// the ranking metric are set.
    fn sums(&mut self, site: &Site, count: impl Fn(usize, usize) -> f64) -> Vec<f64> {
        let (rehearsed, cells) = (self.rehearsed, self.layout.cells());
        let schema = &rehearsed.schema;
        let mut vector = vec![0.0; schema.len()];
        let start = schema.position(EntryKind::Ranked {
            model: 0,
            slice: 0,
            cell: 0,
        });
        let block = start
            .and_then(|start| vector.get_mut(start..))
            .unwrap_or_default();
        for (copy, sums) in block
            .chunks_mut(cells)
            .take(schema.models() * schema.slices())
            .enumerate()
        {
            let (model, slice) = (copy / schema.slices(), copy % schema.slices());
            if !site.has_view(slice) {
                continue;
            }
            let quality = self.quality(site, model, slice);
            let table = self.tables.remove(&quality).unwrap_or_else(|| {
                let mut table = vec![0; POINTS * cells];
                for (seen, row) in self
                    .observations(quality)
                    .into_iter()
                    .zip(table.chunks_mut(cells))
                {
                    self.layout.add(&seen.binned(&self.edges), row);
                }
                table
            });
            for (point, row) in table.chunks(cells).enumerate() {
                let records = count(copy, point);
                sums.iter_mut()
                    .zip(row)
                    .for_each(|(sum, value)| *sum += records * *value as f64);
            }
            self.tables.insert(quality, table);
        }
        vector
    }

    /// What one record or person in a site's report adds on average.
    pub(super) fn mean(&mut self, site: &Site) -> Vec<f64> {
        self.enter(site);
        let weight = |point: usize| {
            let ((share, cumulative), at) = (
                self.strata.get(point % self.strata.len())?,
                point / self.strata.len(),
            );
            Some(share * (cumulative.get(at)? - cumulative.get(..at)?.last().unwrap_or(&0.0)))
        };
        let weights: Vec<f64> = (0..POINTS).map_while(weight).collect();
        let weights = self.limited(site, self.of_person(site, weights));
        let mut mean = self.sums(site, |_, point| weights.get(point).copied().unwrap_or(0.0));
        self.prepare_placements(site);
        self.add_mean_contrasts(site, &weights, &mut mean);
        mean
    }

    /// Draws the predictions for a record's uniform number, and passes each model's point on every slice to `take`. `points` has
    /// one place for each slice.
    fn draw_record(
        &self,
        record: f64,
        points: &mut [usize],
        rng: &mut ChaCha8Rng,
        mut take: impl FnMut(usize, &[usize]),
    ) {
        let Rehearsed { schema, assumed, .. } = self.rehearsed;
        let [models_agree, views_agree] =
            [assumed.model_correlation, assumed.view_correlation].map(|chance| uniform(rng) < chance);
        for model in 0..schema.models() {
            match (model > 0 && models_agree, views_agree) {
                (true, _) => {}
                (false, true) => points.fill(self.point(record, uniform(rng))),
                (false, false) => points.fill_with(|| self.point(record, uniform(rng))),
            }
            take(model, points);
        }
    }

    /// Draws a site's records and adds them to its report.
    pub(super) fn draw(&mut self, site: &Site, report: &mut [u64], rng: &mut ChaCha8Rng) -> Contents {
        let expected = self.contents(site);
        if let Some([rows, _]) = self.layout.person_rows() {
            self.draw_persons(site, rows, report, rng);
            return expected;
        }
        let schema = &self.rehearsed.schema;
        let (records, positives) = self.draw_strata(site, rng);
        schema.centre_paired(self.rehearsed.counted(site).into(), report);
        let mut counts = vec![0_u32; schema.models() * schema.slices() * POINTS];
        let mut points = vec![0; schema.slices()];
        self.prepare_placements(site);
        let placements = Vec::from_iter((0..schema.slices()).map(|slice| self.placements_on(site, slice)));
        let mut placed: Vec<Vec<&[Placement]>> = vec![Vec::new(); schema.slices()];
        for record in &records {
            self.draw_record(*record, &mut points, rng, |model, points| {
                let drawn = counts.chunks_mut(POINTS).skip(model * points.len()).zip(points);
                drawn
                    .filter_map(|(counts, point)| counts.get_mut(*point))
                    .for_each(|count| *count += 1);
                for ((placed, by_model), point) in placed.iter_mut().zip(&placements).zip(points) {
                    placed.extend(
                        by_model
                            .get(model)
                            .and_then(|own| own.get(*point))
                            .map(Vec::as_slice),
                    );
                }
            });
            for (slice, placed) in placed.iter_mut().enumerate() {
                schema.add_contrasts(&self.layout, slice, placed, report);
                placed.clear();
            }
        }
        let sums = self.sums(site, |copy, point| {
            counts
                .get(copy * POINTS + point)
                .map_or(0.0, |count| f64::from(*count))
        });
        report
            .iter_mut()
            .zip(sums)
            .for_each(|(value, sum)| *value += to_u64(sum));
        let share = f64::from(positives) / expected.records.max(1.0);
        Contents {
            positives: self.rare.map(|rare| (rare, share)),
            ..expected
        }
    }
}
