//! How much one model gains over another under a condition, on the same records.
//!
//! This is McNemar's test with the noise added. The number of records on which the two differ is not released by condition, so an
//! upper bound stands in for it: their losses under the condition, their scores, or their disagreements on all records.

use std::ops::RangeInclusive;

use libm::sqrt;

use super::table::Table;
use super::{Shortfall, dispersion};
use crate::interval::{Estimate, Release, showable};
use crate::normal::Z95;
use crate::registry::ACCURACY;
use crate::schema::ScoreKind;

/// A version's mean score under a condition, less its parent's.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Gain {
    pub value: f64,
    /// An upper estimate of its standard error.
    pub deviation: f64,
    /// What the version still lacks under the condition.
    pub shortfall: Shortfall,
}

/// The tables of a version and of its parent in one released vector.
#[derive(Debug)]
pub struct Paired<'r> {
    release: &'r Release,
    /// By family, the parent's first.
    tables: Vec<[Table; 2]>,
    overall: f64,
    /// Of the version's losses.
    dispersion: f64,
    /// The sum of the squared differences over all records, if it is released for the score of the tables.
    disagreements: Option<Estimate>,
}

impl<'r> Paired<'r> {
    /// `overall` is the version's mean score. `None` if the release lacks a table.
    pub fn new(release: &'r Release, parent: u16, version: u16, overall: f64) -> Option<Self> {
        let params = release.schema().params();
        let extra = &params.statistics.extra;
        let both = |(family, levels)| {
            let read = |model| Table::read(release, model, family, levels);
            Some([read(parent)?, read(version)?])
        };
        let is_accuracy = extra.score == ScoreKind::Correct && params.slices == 1 && !extra.is_structured();
        let records = release.records();
        let centred = release.differences(parent, version).filter(|_| is_accuracy);
        let tables: Vec<[Table; 2]> = extra.conditions.families().map(both).collect::<Option<_>>()?;
        Some(Self {
            dispersion: dispersion(&Vec::from_iter(tables.iter().map(|[_, own]| own.clone()))),
            tables,
            disagreements: centred.map(|centred| Estimate {
                value: centred.value + records.value / 2.0,
                variance: centred.variance + records.variance / 4.0,
            }),
            release,
            overall,
        })
    }

    /// The gain under some levels of a family; `None` if they have too few records.
    pub fn gain(&self, family: u8, levels: &RangeInclusive<usize>) -> Option<Gain> {
        let tables = self.tables.get(usize::from(family))?;
        let [before, now] = tables.each_ref().map(|table| table.own(levels));
        let both = before.plus(now);
        // The count and the gain are each half a signed sum of the same four cells.
        let noise = both.variance / 2.0;
        let count = Estimate {
            value: both.records() / 2.0,
            variance: noise,
        };
        let records = showable(&count).then_some(count.value)?;
        let gained = (now.score - before.score + before.loss - now.loss) / 2.0;
        let value = (gained / records).clamp(-1.0, 1.0);
        let own = Estimate {
            value: both.loss.min(both.score),
            variance: both.variance,
        };
        let bounds = self.disagreements.into_iter().chain([own]);
        let squares = bounds
            .map(|bound| bound.value + sqrt(bound.variance))
            .fold(records, f64::min);
        // One further disagreement keeps the test's level where there are few.
        let margin = Z95 * sqrt(squares.max(gained.abs()) + 1.0 + noise * (1.0 + value * value)) / records;
        let score = (both.mean().value + value / 2.0).clamp(0.0, 1.0);
        let widening = self.release.widening(&ACCURACY);
        let widened = widening.map_or(margin, |own| {
            own.difference(score, 0.0, (-margin, margin)).1.max(margin)
        });
        let conditions = &self.release.schema().params().statistics.extra.conditions;
        Some(Gain {
            value,
            deviation: widened / Z95,
            shortfall: Shortfall {
                value: self.overall - score,
                deviation: sqrt(now.effective(self.dispersion).mean().variance) * widened / margin,
                share: records / self.release.records().value.min(self.views()),
                overall_error: conditions.residual_scale().map(|_| 1.0 - self.overall),
            },
        })
    }

    fn views(&self) -> f64 {
        let slices = 0..self.release.schema().params().slices;
        slices.map(|slice| self.release.views(slice).value).sum()
    }
}
