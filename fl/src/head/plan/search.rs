//! Tuning the settings and forecasting the outcome by rehearsal.
//!
//! One setting changes at a time, all candidates see the same noise, and a change must win by a margin. The forecast then uses
//! fresh noise, so that it does not inherit the luck of the winner.

use std::ops::Range;

use super::campaign::{Attack, Campaign, Estimate};
use super::defaults::{self, LONG, SHORT, SUMS_ONLY, short};
use super::stage::{Cast, Company, Stage};
use super::{Forecast, Scenario, Scores, Settings};
use crate::head::fit::{HALFWAY_EVIDENCE, Learner, TESTING_RECORDS, evidence};
use crate::head::model::{Model, Row, unit};
use crate::head::{HeadError, Objective};
use crate::normal;

/// Candidates for `prior`, each with `scale` as a fraction of the full one.
const STARTS: [(f64, f64); 5] = [(1.0, 0.05), (1.0, 0.25), (1.0, 0.55), (0.5, 0.4), (0.5, 0.8)];
/// Candidates for a bound as a multiple of the honest norm, tightest first; the last is taken untested.
const SUMS_FACTORS: [f64; 3] = [1.0, 1.15, 1.3];
const GRADIENT_FACTORS: [f64; 3] = [0.75, 0.95, 1.2];
/// Real records have sums this much longer than generated ones.
const SIMULATION_ALLOWANCE: f64 = 1.1;
/// Margins by which a choice must win on generated records where these are known to mislead.
const SIMULATED_MARGINS: f64 = 6.0;
/// The forecast trains stand-ins alone until they have had this many records.
const COMPARED_RECORDS: usize = 4_500;

pub(super) struct Search<'a> {
    scenario: &'a Scenario,
    epsilon: f64,
    stage: &'a Stage,
    cast: &'a Cast,
}

impl<'a> Search<'a> {
    /// `None` if the stage has no stand-ins.
    pub(super) fn new(scenario: &'a Scenario, epsilon: f64, stage: &'a Stage) -> Option<Self> {
        Some(Self {
            scenario,
            epsilon,
            stage,
            cast: stage.cast.as_ref()?,
        })
    }

    fn run(&self, settings: &Settings, attack: Option<Attack>, draw: u64) -> Result<Estimate, HeadError> {
        let campaign = Campaign::new(self.scenario, self.epsilon, settings, &self.cast.base)?;
        campaign.estimate(self.cast, attack, self.scenario.seed.wrapping_add(100 + draw))
    }

    /// A head's error on the held-out records of all stand-ins.
    fn pooled_error(&self, model: &Model) -> f64 {
        let rows = self.cast.companies.iter().flat_map(|company| &company.held_out);
        let mistakes: Vec<f64> = rows.map(|row| model.mistake(row)).collect();
        mistakes.iter().sum::<f64>() / mistakes.len().max(1) as f64
    }

    /// The error in the scenario's metric, on one stand-in's held-out records or on those of all. The latter also stand in where a
    /// company lacks a class that the metric needs.
    fn metric_error(&self, model: &Model, own: Option<&[Row]>) -> f64 {
        let Some(scoring) = &self.scenario.scoring else {
            return own.map_or_else(|| self.pooled_error(model), |rows| model.error(rows));
        };
        let all = self.cast.companies.iter().flat_map(|company| &company.held_out);
        let own = own.and_then(|rows| model.shortfall(scoring, rows));
        own.or_else(|| model.shortfall(scoring, all)).unwrap_or(f64::NAN)
    }

    /// The mean error of the campaign over some draws of the noise.
    fn mean_error(&self, settings: &Settings, draws: Range<u64>) -> Result<f64, HeadError> {
        let (mut total, count) = (0.0, (draws.end - draws.start) as f64);
        for draw in draws {
            total += self.metric_error(&self.run(settings, None, draw)?.joint, None);
        }
        Ok(total / count)
    }

    /// The error by which settings are compared. A single round is cheap and noisy, so it is repeated.
    fn error(&self, settings: &Settings) -> Result<f64, HeadError> {
        self.mean_error(settings, if settings.rounds == 1 { 0..3 } else { 0..1 })
    }

    /// A difference that is too small to act on.
    fn margin(&self, error: f64) -> f64 {
        match self.scenario.objective {
            Objective::Classes => 0.003,
            Objective::Value { .. } => 0.007 * error,
        }
    }

    /// With this number of rounds and share of the sums, and with bounds that do not bind.
    fn scheduled(&self, settings: &Settings, (rounds, sums_share): (u32, f64)) -> Settings {
        Settings {
            rounds,
            sums_share,
            bounds: vec![defaults::bound(self.scenario, 1.0); rounds as usize],
            ..settings.clone()
        }
    }

    /// Replaces `best` by each candidate that beats it by the margin. On real records, one with fewer rounds need only be within
    /// the margin. On generated ones it must win clearly: their classes have one shape, which flatters the class sums.
    fn adopt(
        &self,
        best: &mut (f64, Settings),
        candidates: impl IntoIterator<Item = Settings>,
    ) -> Result<(), HeadError> {
        for candidate in candidates {
            if candidate == best.1 {
                continue;
            }
            let lead = match (candidate.rounds < best.1.rounds, self.cast.is_simulated) {
                (false, _) => 1.0,
                (true, false) => -1.0,
                (true, true) => SIMULATED_MARGINS,
            };
            let error = self.error(&candidate)?;
            if error < best.0 - lead * self.margin(best.0) {
                *best = (error, candidate);
            }
        }
        Ok(())
    }

    /// Tunes everything but the bounds, which are left loose, and returns the error.
    pub(super) fn tune(&self, settings: &mut Settings) -> Result<f64, HeadError> {
        let first = self.scheduled(settings, (settings.rounds, settings.sums_share));
        let mut best = (self.error(&first)?, first.clone());
        let full = defaults::full_scale(self.scenario, self.stage);
        let starts = STARTS.map(|(prior, fraction)| Settings {
            prior,
            scale: short(fraction * full),
            ..first.clone()
        });
        self.adopt(&mut best, starts)?;

        // Schedules far from the rule of thumb are not worth their time.
        let signal = defaults::signal(self.scenario, self.epsilon);
        let schedules = [(LONG, 70.0), (SHORT, 5.0), (SUMS_ONLY, 0.0)].into_iter();
        let schedules = schedules.filter(|(schedule, least)| signal >= *least && schedule.0 != first.rounds);
        let current = best.1.clone();
        self.adopt(
            &mut best,
            schedules.map(|(schedule, _)| self.scheduled(&current, schedule)),
        )?;

        if best.1.rounds > 1 {
            let current = best.1.clone();
            let rates = [0.4, 1.8].map(|factor| Settings {
                learning_rate: short(factor * current.learning_rate),
                ..current.clone()
            });
            self.adopt(&mut best, rates)?;
        }
        *settings = best.1;
        Ok(best.0)
    }

    /// This stage's error, if it is clearly below that of another dimension. Each dimension has its own generated records, so
    /// the margin is wider.
    pub(super) fn clearly_below(&self, other: f64, settings: &Settings) -> Result<Option<f64>, HeadError> {
        let width = if self.cast.is_simulated {
            SIMULATED_MARGINS
        } else {
            2.0
        };
        let error = self.error(settings)?;
        Ok((error < other - width * self.margin(other)).then_some(error))
    }

    /// Replaces loose bounds by the tightest candidates at which honest companies lose at most the margin, first for the sums
    /// and then for the gradients.
    pub(super) fn tighten(&self, settings: &mut Settings) -> Result<(), HeadError> {
        let norms = self.run(settings, None, 0)?.norms;
        let bounded = |settings: &Settings, is_sums: bool, factor: f64| {
            let mut settings = settings.clone();
            for (round, (bound, norm)) in settings.bounds.iter_mut().zip(&norms).enumerate() {
                if (round == 0) == is_sums {
                    *bound = defaults::bound(self.scenario, factor * norm);
                }
            }
            settings
        };
        let mut error = self.error(settings)?;
        let mut chosen = Vec::new();
        let kinds = [(true, SUMS_FACTORS), (false, GRADIENT_FACTORS)];
        for (is_sums, [tested @ .., mut factor]) in kinds.into_iter().take(norms.len()) {
            for candidate in tested {
                let bounded_error = self.error(&bounded(settings, is_sums, candidate))?;
                if bounded_error <= error + self.margin(error) {
                    (factor, error) = (candidate, bounded_error);
                    break;
                }
            }
            *settings = bounded(settings, is_sums, factor);
            chosen.push((is_sums, factor));
        }
        if self.cast.is_simulated {
            for (is_sums, factor) in chosen {
                *settings = bounded(settings, is_sums, factor * SIMULATION_ALLOWANCE);
            }
        }
        Ok(())
    }

    pub(super) fn forecast(&self, settings: &Settings) -> Result<Forecast, HeadError> {
        const FRESH: u64 = 10;
        let joint = self.run(settings, None, FRESH)?.joint;
        let (own, all) = self.compare(&joint);
        if all.joint.is_nan() {
            return Err(HeadError::Invalid(
                "the metric is undefined on these rows; they need examples of every class, or targets that vary",
            ));
        }
        let mut hostile = all.joint;
        for attack in Attack::ALL {
            hostile = hostile.max(self.metric_error(&self.run(settings, Some(attack), FRESH)?.joint, None));
        }
        let is_accuracy = self.scenario.objective == Objective::Classes && self.scenario.scoring.is_none();
        let beats = |error: f64, rival: f64| {
            rival - error >= (0.05 * rival).max(if is_accuracy { 0.01 } else { f64::MIN_POSITIVE })
        };
        let (_, half) = unit(self.scenario.objective);
        let score = |error: f64| match &self.scenario.scoring {
            Some(scoring) => scoring.best() - scoring.metric.sign() * error,
            None if is_accuracy => 1.0 - error,
            None => error * half,
        };
        let scores = |errors: Scores| Scores {
            base: score(errors.base),
            alone: score(errors.alone),
            joint: score(errors.joint),
            refitted: score(errors.refitted),
        };
        Ok(Forecast {
            own: scores(own),
            all: scores(all),
            hostile: score(hostile),
            is_simulated: self.cast.is_simulated,
            is_worthwhile: beats(all.joint, all.base.min(all.alone))
                || beats(own.refitted, own.base.min(own.alone)),
        })
    }

    /// The errors of the four heads on a company's own held-out records, and on everybody's.
    fn compare(&self, joint: &Model) -> (Scores, Scores) {
        let Cast { base, companies, .. } = self.cast;
        let first = companies.first().map(|company| company.training.as_slice());
        let first = first.unwrap_or_default();
        let alone = self.cast.alone.get_or_init(|| Learner::tuned(base, first));
        let helped = alone.halfway_to(joint);
        let count = COMPARED_RECORDS.div_ceil(first.len().max(1)).min(companies.len());
        let (mut own, mut all, mut gains) = ([0.0; 4], [0.0; 2], Vec::<f64>::new());
        for Company { training, held_out } in companies.iter().take(count) {
            let (alone, helped) = (alone.fit(training), helped.fit(training));
            for (sum, model) in own.iter_mut().zip([base, &alone, joint, &helped]) {
                *sum += self.metric_error(model, Some(held_out)) / count as f64;
            }
            for (sum, model) in all.iter_mut().zip([&alone, &helped]) {
                *sum += self.metric_error(model, None) / count as f64;
            }
            gains.extend(
                held_out
                    .iter()
                    .map(|row| alone.mistake(row) - helped.mistake(row)),
            );
        }
        // `refit` uses the joint head only if cross-validation supports it. This is the probability that it does.
        let validated = self.scenario.training().min(TESTING_RECORDS) as f64;
        let expected = evidence(&gains) * (validated / gains.len().max(1) as f64).sqrt();
        let adoption = normal::cdf(expected - HALFWAY_EVIDENCE);
        let errors = |[base, alone, joint, helped]: [f64; 4]| Scores {
            base,
            alone,
            joint,
            refitted: alone + adoption * (helped - alone),
        };
        let [all_alone, all_helped] = all;
        let all = [
            self.metric_error(base, None),
            all_alone,
            self.metric_error(joint, None),
            all_helped,
        ];
        (errors(own), errors(all))
    }
}
