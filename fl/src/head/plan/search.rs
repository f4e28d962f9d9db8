//! Tuning the settings by rehearsal, for the lowest log-loss or squared error.
//!
//! One setting changes at a time, all candidates see the same noise, and a change must win by a margin.

use super::campaign::{Attack, Campaign, Estimate};
use super::defaults::{self, DESCENT, LONG, SHORT, SUMS_ONLY, short};
use super::stage::{Cast, Company, Stage};
use super::{Scenario, Settings};
use crate::head::HeadError;

/// Candidates for `prior`, each with `scale` as a fraction of the full one.
const STARTS: [(f64, f64); 5] = [(1.0, 0.05), (1.0, 0.25), (1.0, 0.55), (0.5, 0.4), (0.5, 0.8)];
/// Candidates for a bound as a multiple of the honest norm, tightest first; the last is taken untested.
const SUMS_FACTORS: [f64; 3] = [1.0, 1.15, 1.3];
const GRADIENT_FACTORS: [f64; 3] = [0.75, 0.95, 1.2];
/// Real records have sums this much longer than generated ones.
const SIMULATION_ALLOWANCE: f64 = 1.1;
/// Margins by which a choice must win on generated records where these are known to mislead.
const SIMULATED_MARGINS: f64 = 14.0;
/// A smaller relative difference of two losses is not acted on.
const MARGIN: f64 = 0.01;

pub(super) struct Search<'a> {
    pub(super) scenario: &'a Scenario,
    epsilon: f64,
    stage: &'a Stage,
    pub(super) cast: &'a Cast,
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

    pub(super) fn run(
        &self,
        settings: &Settings,
        companies: &[Company],
        attack: Option<Attack>,
        draw: u64,
    ) -> Result<Estimate, HeadError> {
        let campaign = Campaign::new(self.scenario, self.epsilon, settings, &self.cast.base)?;
        campaign.estimate(
            (&self.cast.base, companies),
            attack,
            self.scenario.seed.wrapping_add(100 + draw),
        )
    }

    /// The mean loss by which settings are compared. A single round is cheap and noisy, so it is repeated.
    fn error(&self, settings: &Settings) -> Result<f64, HeadError> {
        let (companies, mut losses) = (&self.cast.tuning, Vec::new());
        for draw in 0..if settings.rounds == 1 { 3 } else { 1 } {
            let joint = self.run(settings, companies, None, draw)?.joint;
            losses.extend(
                companies
                    .iter()
                    .flat_map(|company| &company.held_out)
                    .map(|row| joint.loss(row)),
            );
        }
        Ok(losses.iter().sum::<f64>() / losses.len().max(1) as f64)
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
            if error < best.0 - lead * MARGIN * best.0 {
                *best = (error, candidate);
            }
        }
        Ok(())
    }

    /// Tunes everything but the bounds, which are left loose, and returns the error.
    pub(super) fn tune(&self, settings: &mut Settings) -> Result<f64, HeadError> {
        let first = self.scheduled(settings, (settings.rounds, settings.sums_share));
        let mut best = (self.error(&first)?, first);
        if best.1.rounds != DESCENT.0 {
            self.tune_sums(&mut best)?;
        }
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

    /// Tunes the weight and the budget of the first round.
    fn tune_sums(&self, best: &mut (f64, Settings)) -> Result<(), HeadError> {
        let first = best.1.clone();
        let full = defaults::full_scale(self.scenario, self.stage);
        let starts = STARTS.map(|(prior, fraction)| Settings {
            prior,
            scale: short(fraction * full),
            ..first.clone()
        });
        self.adopt(best, starts)?;

        // Schedules far from the rule of thumb are not worth their time.
        let signal = defaults::signal(self.scenario, self.epsilon);
        let schedules = [(LONG, 70.0), (SHORT, 5.0), (SUMS_ONLY, 0.0)].into_iter();
        let schedules = schedules.filter(|(schedule, least)| signal >= *least && schedule.0 != first.rounds);
        let current = best.1.clone();
        self.adopt(
            best,
            schedules.map(|(schedule, _)| self.scheduled(&current, schedule)),
        )?;

        let descent = self.scheduled(
            &defaults::descent(self.scenario, self.epsilon, self.stage),
            DESCENT,
        );
        self.adopt(best, self.stage.may_have_rare_class.then_some(descent))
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
        Ok((error < other - width * MARGIN * other).then_some(error))
    }

    /// Replaces loose bounds by the tightest candidates at which honest companies lose at most the margin, first for the sums
    /// and then for the gradients.
    pub(super) fn tighten(&self, settings: &mut Settings) -> Result<(), HeadError> {
        if self.stage.may_have_rare_class {
            // A bound that binds would shrink the reports of the companies that have the rare class.
            settings.bounds = defaults::bounds(self.scenario, settings.rounds);
            return Ok(());
        }
        let norms = self.run(settings, &self.cast.tuning, None, 0)?.norms;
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
                if bounded_error <= error + MARGIN * error {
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
}
