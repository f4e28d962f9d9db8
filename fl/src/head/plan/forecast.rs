//! The forecast of a tuned campaign.
//!
//! Its level is the base's cross-validated error on the author's rows. A rehearsal, with noise and held-out records that the tuning
//! has not seen, contributes only how much each head changes the base's error.

use std::cell::OnceCell;

use super::campaign::Attack;
use super::search::Search;
use super::stage::Company;
use super::{Forecast, Scores, Settings};
use crate::head::HeadError;
use crate::head::fit::{HALFWAY_EVIDENCE, Learner, TESTING_RECORDS, evidence};
use crate::head::model::{Model, Row};
use crate::normal;
use crate::registry::ACCURACY;

/// Stand-ins are trained alone until they have had this many records.
const COMPARED_RECORDS: usize = 4_500;
/// The first draw of the noise that the tuning does not use.
const FRESH: u64 = 10;
/// Generated records are easier to learn than real ones. The ratio of a head's error to the base's is therefore raised to a power:
/// for the estimate, and for both ends of the range.
const POWERS: [f64; 3] = [0.85, 0.65, 1.15];
/// Folds share their training rows, so the 95% confidence interval of a cross-validated score is widened by this factor.
const WIDENING: f64 = 1.3;

/// Whether an error is at least 5% below its rival's, and an error rate also at least one percentage point.
#[must_use]
pub fn beats(error: f64, rival: f64, is_error_rate: bool) -> bool {
    rival - error >= (0.05 * rival).max(if is_error_rate { 0.01 } else { f64::MIN_POSITIVE })
}

/// Of the base, a company alone, the joint head and the refitted head.
type Errors = [f64; 4];

impl Search<'_> {
    /// `None` if the metric is undefined on the rows.
    pub(super) fn forecast(&self, settings: &Settings) -> Result<Option<Forecast>, HeadError> {
        let (scoring, [skewed, even], [skewed_alone, even_alone]) =
            (self.scenario.metric(), &self.cast.unseen, &self.cast.alone);
        let joint =
            |companies, attack, draw| self.run(settings, companies, attack, draw).map(|run| run.joint);
        let [own, all] = self.compare(&joint(skewed, None, FRESH)?, skewed, skewed_alone);
        let [_, even] = self.compare(&joint(even, None, FRESH + 1)?, even, even_alone);
        let [base, _, mut hostile, _] = all;
        for attack in Attack::ALL {
            hostile = hostile.max(self.shortfall(&joint(skewed, Some(attack), FRESH)?, &[]));
        }
        let is_defined = [own, all, even]
            .as_flattened()
            .iter()
            .all(|error| error.is_finite());
        let Some(measured) = scoring
            .estimate(self.cast.validated.clone())
            .filter(|_| is_defined)
        else {
            return Ok(None);
        };
        let [level, one, other] =
            [measured.value, measured.low, measured.high].map(|score| scoring.error(score));
        let [one, other] = [one, other].map(|end| (level + WIDENING * (end - level)).max(0.0));
        let [usual, cautious, hopeful] = if self.cast.is_simulated { POWERS } else { [1.0; 3] };
        let anchored = |error: f64, level: f64, power: f64| match error < base {
            true => level * libm::pow(error / base, power),
            false => level + error - base,
        };
        let (mut worst, mut best) = (all, all);
        for ((worst, best), even) in worst.iter_mut().zip(&mut best).zip(even) {
            *worst = anchored(worst.max(even), one.max(other), cautious);
            *best = anchored(best.min(even), one.min(other), hopeful);
        }
        let [own, all, even] =
            [own, all, even].map(|errors| errors.map(|error| anchored(error, level, usual)));

        let wins =
            |error, [base, alone, ..]: Errors| beats(error, base.min(alone), *scoring.metric == ACCURACY);
        let is_worthwhile_if_even = wins(even[2].min(even[3]), even);
        let (sign, (least, most)) = (scoring.metric.sign(), scoring.metric.range);
        let score = |error: f64| (scoring.best() - sign * error).clamp(least, most);
        let scores = |errors: Errors| {
            let [base, alone, joint, refitted] = errors.map(score);
            Scores {
                base,
                alone,
                joint,
                refitted,
            }
        };
        Ok(Some(Forecast {
            own: scores(own),
            all: scores(all),
            even: scores(even),
            range: if sign > 0.0 { [worst, best] } else { [best, worst] }.map(scores),
            hostile: score(anchored(hostile, level, usual)),
            is_simulated: self.cast.is_simulated,
            is_worthwhile: is_worthwhile_if_even || wins(all[2], all) || wins(own[3], own),
            is_worthwhile_if_even,
        }))
    }

    /// The error on one stand-in's held-out records. Those of all stand in if it has none, or lacks a class that the metric needs.
    fn shortfall(&self, model: &Model, own: &[Row]) -> f64 {
        let (scoring, [companies, _]) = (self.scenario.metric(), &self.cast.unseen);
        let all = || model.shortfall(&scoring, companies.iter().flat_map(|company| &company.held_out));
        model.shortfall(&scoring, own).or_else(all).unwrap_or(f64::NAN)
    }

    /// The errors on a company's own held-out records, and on everybody's.
    fn compare(&self, joint: &Model, companies: &[Company], alone: &OnceCell<Learner>) -> [Errors; 2] {
        let first = companies.first().map(|company| company.training.as_slice());
        let (base, first) = (&self.cast.base, first.unwrap_or_default());
        let alone = alone.get_or_init(|| Learner::tuned(base, first));
        let helped = alone.halfway_to(joint);
        let count = COMPARED_RECORDS.div_ceil(first.len().max(1)).min(companies.len());
        let (mut own, mut all, mut gains) = ([0.0; 4], [0.0; 2], Vec::<f64>::new());
        for Company { training, held_out } in companies.iter().take(count) {
            let (alone, helped) = (alone.fit(training), helped.fit(training));
            for (sum, model) in own.iter_mut().zip([base, &alone, joint, &helped]) {
                *sum += self.shortfall(model, held_out) / count as f64;
            }
            for (sum, model) in all.iter_mut().zip([&alone, &helped]) {
                *sum += self.shortfall(model, &[]) / count as f64;
            }
            gains.extend(held_out.iter().map(|row| alone.loss(row) - helped.loss(row)));
        }
        // `refit` uses the joint head only if cross-validation supports it. This is the probability that it does.
        let validated = self.scenario.training().min(TESTING_RECORDS) as f64;
        let expected = evidence(&gains) * (validated / gains.len().max(1) as f64).sqrt();
        let adoption = normal::cdf(expected - HALFWAY_EVIDENCE);
        let all = [
            self.shortfall(base, &[]),
            all[0],
            self.shortfall(joint, &[]),
            all[1],
        ];
        [own, all]
            .map(|[base, alone, joint, helped]| [base, alone, joint, alone + adoption * (helped - alone)])
    }
}
