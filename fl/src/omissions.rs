//! What the scores of a released vector leave out or clip, and the caps with which the next task would clip less.

use libm::sqrt;

use crate::interval::{Estimate, Release, mean_score};
use crate::normal::Z95;
use crate::schema::{EntryKind, ExtraTable, ScoreKind};

/// A count of unscored or failed records is significant from so many standard deviations of its noise,
const COUNT_DEVIATIONS: f64 = 4.0;
/// and one of clipped records from so many. A false alarm there only calls a score a bound, which it always is.
const CLIPPED_DEVIATIONS: f64 = 3.0;
/// Conditions need a cap of this multiple of the mean absolute error. It keeps 86% of the mean of exponential errors.
const CONDITION_CAP_MIN: f64 = 2.0;
/// The multiple that a raised cap has.
const CONDITION_CAP_NEXT: f64 = 2.5;

/// A fraction of the labelled records. Its 95% confidence interval covers the noise.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Share {
    /// The estimate, from 0 to 1.
    pub value: f64,
    /// The lower bound.
    pub low: f64,
    /// The upper bound.
    pub high: f64,
    /// Whether noise alone would hardly give so many records.
    pub is_significant: bool,
}

impl Share {
    /// The share of `part` among itself and the `rest`, if it is significant from so many `deviations`.
    fn new(part: Estimate, rest: Estimate, deviations: f64) -> Self {
        let [own, other] = [part, rest].map(|count| count.value.max(0.0));
        let total = (own + other).max(1.0);
        let deviation = sqrt(other * other * part.variance + own * own * rest.variance) / (total * total);
        let value = own / total;
        Self {
            value,
            low: (value - Z95 * deviation).max(0.0),
            high: (value + Z95 * deviation).min(1.0),
            is_significant: part.value > deviations * sqrt(part.variance) + 0.5,
        }
    }

    /// The factor by which a range should be wider after it clipped this share; 1 unless that is significant.
    #[must_use]
    pub fn range_factor(self) -> u32 {
        match self.value {
            _ if !self.is_significant => 1,
            ..0.1 => 2,
            ..0.5 => 4,
            _ => 8,
        }
    }

    /// The share of records that a model could not be scored on, beside those that it was.
    pub(crate) fn of_unscored(unscored: Estimate, scored: Estimate) -> Self {
        Self::new(unscored, scored, COUNT_DEVIATIONS)
    }

    /// The share of clipped records, beside the others.
    pub(crate) fn of_clipped(clipped: Estimate, others: Estimate) -> Self {
        Self::new(clipped, others, CLIPPED_DEVIATIONS)
    }
}

/// Reads the counts of one release.
#[derive(Clone, Copy, Debug)]
pub struct Omissions<'r> {
    release: &'r Release,
    unmatched: Estimate,
    scored: Estimate,
}

impl<'r> Omissions<'r> {
    /// `None` unless the task has the counts. In a series, each labelled record is in one of the `covering` slices; elsewhere that is
    /// empty.
    pub fn of(release: &'r Release, covering: &[u16]) -> Option<Self> {
        let unmatched = release.count(EntryKind::Unmatched)?;
        let scored = match covering {
            _ if !release.schema().has_missing_views() => release.records(),
            [] if release.schema().slices() == 1 => release.views(0),
            [] => release.labelled().unwrap_or(less(release.records(), unmatched)),
            slices => slices.iter().map(|slice| release.views(*slice)).sum(),
        };
        Some(Self {
            release,
            unmatched,
            scored,
        })
    }

    /// The labelled records that are not scored, because no model can predict their label.
    pub fn unmatched(&self) -> Share {
        Share::of_unscored(self.unmatched, self.scored)
    }

    /// The number of records with a label that the models can predict. Unless significantly many lack one, it is the number of all records.
    pub fn usable_records(&self) -> f64 {
        let all = self.release.records();
        let unusable = Share::of_unscored(less(all, self.scored), self.scored);
        match unusable.is_significant || self.unmatched().is_significant {
            true => self.scored.value.min(all.value),
            false => all.value,
        }
    }

    /// The scored records on which a regressor's error exceeds the cap; `None` for a classifier.
    pub fn clipped(&self, model: u16) -> Option<Share> {
        let clipped = self.release.count(EntryKind::Clipped { model })?;
        Some(Share::of_clipped(clipped, less(self.scored, clipped)))
    }

    /// Those whose target is outside the range; `None` unless the task measures R².
    pub fn out_of_range(&self) -> Option<Share> {
        self.clipped(self.release.schema().params().models)
    }

    /// Those for which a model gave no prediction, if the task counts them for all slices together.
    pub fn failed(&self, model: u16) -> Option<Share> {
        (self.release.schema().slices_of(ExtraTable::Failed) == 1).then_some(())?;
        let centred = self.release.sum(ExtraTable::Failed, model, 0)?;
        let failed = Estimate {
            value: centred.value + self.scored.value / 2.0,
            variance: centred.variance + self.scored.variance / 4.0,
        };
        Some(Share::of_unscored(failed, less(self.scored, failed)))
    }

    /// The factor by which the next task's range should be wider; 1 unless it is significantly too narrow.
    pub fn range_factor(&self) -> u32 {
        let shares = (0..=self.release.schema().params().models).filter_map(|model| self.clipped(model));
        shares.map(Share::range_factor).max().unwrap_or(1)
    }

    /// The cap that a regressor's conditions need, in widths of the range, if theirs is significantly too low for its errors.
    pub fn condition_cap(&self, model: u16) -> Option<f64> {
        let extra = self.release.schema().params().statistics.extra;
        let cap = extra.conditions.residual_scale()?;
        let closeness = (extra.score == ScoreKind::Closeness).then(|| mean_score(self.release, model))?;
        let [error, least] = [closeness.value()?, closeness.full()?.high].map(|score| 1.0 - score.to_f64());
        (cap < 1.0 && cap < CONDITION_CAP_MIN * least).then_some(CONDITION_CAP_NEXT * error)
    }

    /// Whether a regressor's scores by condition understate its errors by enough to hide a weakness.
    pub fn understates_conditions(&self, model: u16) -> bool {
        self.clipped(model).is_some_and(|share| share.is_significant) || self.condition_cap(model).is_some()
    }
}

fn less(whole: Estimate, part: Estimate) -> Estimate {
    Estimate {
        value: whole.value - part.value,
        variance: whole.variance + part.variance,
    }
}

#[cfg(test)]
mod tests;
