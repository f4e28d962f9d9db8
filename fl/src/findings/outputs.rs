//! What a classifier's own outputs show: over-confidence, what a weak class is mistaken for, and top-5 accuracy. For a token
//! classifier, it is the recall of each type of entity.
//!
//! Private sums and local rows give the same [`Counts`], so both get the same tests.
//!
//! Of a calibrated model's predictions that claim at least p, at most 1 − p are wrong. Over-confidence is a significant excess over
//! that bound at one of the [`CONFIDENCE_EDGES`]. Most predictions claim more than the edge, so the test is conservative.

use serde::{Deserialize, Serialize};

use super::table::Table;
use super::tally::{Tally, deviations, deviations_from, noise_factor};
use super::{ConditionScores, FALSE_FINDING_RATE};
use crate::interval::{Estimate, Interval, Micro, Release, Score, showable};
use crate::normal::upper_quantile;
use crate::schema::{EntryKind, Family, OutputTable, STEPS};

#[cfg(test)]
mod tests;

/// The least confidence of each bin after the first.
pub const CONFIDENCE_EDGES: [f64; 4] = [0.4, 0.6, 0.8, 0.95];
/// The number of bins.
pub const CONFIDENCE_BINS: usize = CONFIDENCE_EDGES.len() + 1;
/// With fewer classes, a guess is too often among five.
pub const TOP_FIVE_CLASSES_MIN: usize = 20;
/// A confusion has significantly more than an equal share of the errors, and more than this share.
const CONFUSION_SHARE_MIN: f64 = 0.05;
/// Most confusions that are reported.
const CONFUSIONS_MAX: usize = 12;

/// A classifier's likeliest class for one record.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Claim {
    /// Its probability.
    pub confidence: f64,
    /// Whether it is the true class.
    pub is_right: bool,
    /// Whether the true class is among the five likeliest; `None` for a model with few classes.
    pub is_in_top_five: Option<bool>,
}

impl Claim {
    /// The bin of its confidence.
    pub fn bin(&self) -> usize {
        CONFIDENCE_EDGES.partition_point(|edge| *edge <= self.confidence)
    }

    /// Equal logits are in the order of their classes.
    pub(crate) fn is_in_top_five(logits: &[f32], truth: u16) -> Option<bool> {
        let truth = usize::from(truth);
        let is_among = |own: &f32| {
            let precedes = |(class, logit): &(usize, &f32)| *logit > own || *logit == own && *class < truth;
            logits.iter().enumerate().filter(precedes).count() < 5
        };
        (logits.len() >= TOP_FIVE_CLASSES_MIN).then(|| logits.get(truth).is_some_and(is_among))
    }
}

/// One model's outputs, in independent records.
#[derive(Clone, Debug, Default)]
pub struct Counts {
    /// The right and the wrong predictions of each bin.
    pub bins: [[f64; 2]; CONFIDENCE_BINS],
    /// The variance of the noise in each of those.
    pub bin_variance: f64,
    /// The records whose class is among the five likeliest, and the others.
    pub top_five: [f64; 2],
    pub top_five_variance: f64,
    /// The number of classes that the model is known to have.
    pub classes: usize,
    /// Those of each weak class, or of all records together.
    pub mistakes: Vec<Mistakes>,
    /// The found and the missed annotations of each type of entity.
    pub entities: Vec<[f64; 2]>,
    pub entity_variance: f64,
}

/// The wrong predictions for some records.
#[derive(Clone, Debug)]
pub struct Mistakes {
    /// Their true class; `None` for all records.
    pub class: Option<u16>,
    pub records: Estimate,
    /// The number of all wrong predictions.
    pub errors: Estimate,
    /// Their number by predicted class.
    pub predicted: Vec<(u16, f64)>,
    /// The variance of the noise in each of those.
    pub variance: f64,
}

/// A fraction with its 95% confidence interval.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rate {
    pub value: Micro,
    pub interval: Interval,
}

impl Rate {
    /// `None` if the score could not be estimated.
    pub fn of(score: Score) -> Option<Self> {
        Some(Self {
            value: score.value()?,
            interval: score.full()?,
        })
    }
}

/// The predictions whose confidence is in a range.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Confident {
    pub confidence: Interval,
    /// Their fraction of all predictions.
    pub share: Micro,
    pub accuracy: Rate,
}

/// A class that a model often predicts wrongly.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Confusion {
    /// The true class; `None` for any.
    pub class: Option<u16>,
    pub predicted: u16,
    /// Its fraction of the records of that true class, or of all records.
    pub rate: Rate,
}

/// The fraction of one type's annotated entities that a model finds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TypeRecall {
    /// The index of the type.
    pub entity_type: usize,
    pub recall: Rate,
    /// The recall of all other types together, if this one is significantly lower.
    pub below: Option<Micro>,
}

/// What a model's outputs show.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct OutputScores {
    /// Each bin with enough records.
    pub calibration: Vec<Confident>,
    /// The predictions from the highest edge on at which significantly too many are wrong.
    pub overconfidence: Option<Confident>,
    pub top_five: Option<Rate>,
    /// The one with the most records first.
    pub confusions: Vec<Confusion>,
    /// Each type with enough annotations, the lowest recall first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub entities: Vec<TypeRecall>,
}

/// Gives a score the interval that the label check allows.
pub type Widen<'a> = &'a dyn Fn(Score) -> Option<Rate>;

impl Counts {
    /// `None` unless the task tests outputs. `classes` is the table of the true class, and `records` the number of all views.
    pub(super) fn read(
        release: &Release,
        model: u16,
        classes: &Table,
        scores: &ConditionScores,
        records: Estimate,
    ) -> Option<Self> {
        let steps = f64::from(STEPS);
        let read = |table: OutputTable| {
            let cells = u16::try_from(release.schema().block(Family::Outputs(table))?.cells).ok()?;
            let count = |cell| release.count(EntryKind::Output { table, model, cell });
            let values = (0..cells).filter_map(count).map(|cell| cell.value / steps);
            Some((Vec::from_iter(values), count(0)?.variance / (steps * steps)))
        };
        if let Some((cells, entity_variance)) = read(OutputTable::Entities) {
            return Some(Self {
                entities: cells.as_chunks().0.to_vec(),
                entity_variance,
                ..Self::default()
            });
        }
        let (bins, bin_variance) = read(OutputTable::Confidence)?;
        let (top_five, top_five_variance) = read(OutputTable::TopFive).unwrap_or_default();
        let mut counts = Self {
            bins: bins.as_chunks().0.try_into().ok()?,
            bin_variance,
            top_five: top_five.try_into().unwrap_or_default(),
            top_five_variance,
            classes: classes.level_count(),
            ..Self::default()
        };
        let mut weak = scores
            .findings
            .iter()
            .filter(|finding| finding.family == classes.family);
        if let Some((cells, variance)) = read(OutputTable::Pairs) {
            for finding in weak {
                let (own, class) = (classes.own(&finding.levels()), finding.level);
                let row = cells.chunks(counts.classes).nth(class.into()).unwrap_or_default();
                counts.mistakes.push(Mistakes {
                    class: Some(class),
                    records: own.count(),
                    errors: Estimate {
                        value: own.loss,
                        variance: own.variance,
                    },
                    predicted: (0..)
                        .zip(row.iter().copied())
                        .filter(|(other, _)| *other != class)
                        .collect(),
                    variance,
                });
            }
        } else if let Some((cells, variance)) = weak.next().and(read(OutputTable::Mistaken)) {
            counts.mistakes.push(Mistakes {
                class: None,
                records,
                errors: Estimate {
                    value: records.value * (1.0 - scores.overall.to_f64()),
                    ..records
                },
                predicted: (0..).zip(cells).collect(),
                variance,
            });
        }
        Some(counts)
    }

    /// Tests the counts.
    pub fn scores(&self, widen: Widen<'_>) -> OutputScores {
        let threshold = upper_quantile(FALSE_FINDING_RATE / CONFIDENCE_EDGES.len() as f64);
        let overconfident = |first: usize| {
            let found = self.confident(first..CONFIDENCE_BINS, widen)?;
            let claimed = found.confidence.low;
            let deviations = deviations_from(self.sum(first..CONFIDENCE_BINS), 1.0 - claimed.to_f64());
            (deviations > threshold && found.accuracy.interval.high < claimed).then_some(found)
        };
        let [score, loss] = self.top_five;
        let top_five = Tally {
            score,
            loss,
            variance: self.top_five_variance,
        };
        // A model without probabilities, or with few classes, has only its failures there.
        let claims = self.sum(0..CONFIDENCE_BINS);
        let has_claims = showable(&claims.count()) && 2.0 * top_five.score > claims.score;
        OutputScores {
            calibration: Vec::from_iter(
                (0..CONFIDENCE_BINS).filter_map(|bin| self.confident(bin..bin + 1, widen)),
            ),
            overconfidence: (1..CONFIDENCE_BINS).rev().find_map(overconfident),
            top_five: rate(top_five, widen).filter(|_| has_claims),
            confusions: self.confusions(widen),
            entities: self.recalls(widen),
        }
    }

    /// Types with few annotations would add only noise to the others, so they are left out.
    fn recalls(&self, widen: Widen<'_>) -> Vec<TypeRecall> {
        let variance = self.entity_variance;
        let tallies = self.entities.iter().map(|&[score, loss]| Tally {
            score,
            loss,
            variance,
        });
        let shown = Vec::from_iter(tallies.enumerate().filter(|(_, own)| showable(&own.count())));
        let all = shown
            .iter()
            .fold(Tally::default(), |all, (_, own)| all.plus(*own));
        let threshold = upper_quantile(FALSE_FINDING_RATE / shown.len().max(1) as f64);
        let root = |tally: Tally| tally.count().value.max(0.0).sqrt();
        let roots: f64 = shown.iter().map(|(_, own)| root(*own)).sum();
        let mut found = Vec::from_iter(shown.iter().filter_map(|&(entity_type, own)| {
            let (recall, rest) = (rate(own, widen)?, all.without(own));
            // The other types may occur in the same texts. This many independent records bound the variance for any correlation.
            let ratio = root(rest) / (roots - root(own)).max(f64::MIN_POSITIVE);
            let kept = (ratio * ratio).min(1.0);
            let rest = Tally {
                score: rest.score * kept,
                loss: rest.loss * kept,
                variance: rest.variance * kept * kept,
            };
            let others = (shown.len() > 1 && deviations(own, rest) > threshold)
                .then(|| Micro::from_f64(rest.mean().value));
            Some(TypeRecall {
                entity_type,
                recall,
                below: others.filter(|others| recall.interval.high < *others),
            })
        }));
        found.sort_by_key(|own| own.recall.value);
        found
    }

    fn sum(&self, bins: std::ops::Range<usize>) -> Tally {
        let variance = self.bin_variance;
        let bins = self.bins.get(bins).unwrap_or_default().iter();
        bins.fold(Tally::default(), |sum, &[score, loss]| {
            sum.plus(Tally {
                score,
                loss,
                variance,
            })
        })
    }

    fn confident(&self, bins: std::ops::Range<usize>, widen: Widen<'_>) -> Option<Confident> {
        let edge = |bin: usize| {
            bin.checked_sub(1)
                .map_or(0.0, |at| CONFIDENCE_EDGES.get(at).copied().unwrap_or(1.0))
        };
        let (own, all) = (self.sum(bins.clone()), self.sum(0..CONFIDENCE_BINS));
        Some(Confident {
            accuracy: rate(own, widen)?,
            share: Micro::from_f64(own.records() / all.records().max(own.records())),
            confidence: Interval {
                low: Micro::from_f64(edge(bins.start)),
                high: Micro::from_f64(edge(bins.end)),
            },
        })
    }

    fn confusions(&self, widen: Widen<'_>) -> Vec<Confusion> {
        if self.classes <= 2 {
            return Vec::new();
        }
        let usual = CONFUSION_SHARE_MIN.max(1.0 / (self.classes - 1) as f64);
        let threshold =
            upper_quantile(FALSE_FINDING_RATE / (self.mistakes.len().max(1) * self.classes) as f64);
        let mut found = Vec::new();
        for own in &self.mistakes {
            for &(predicted, count) in &own.predicted {
                let is_frequent = count > usual * own.errors.value
                    && showable(&own.errors)
                    && deviations_from(own.part(count, own.errors, usual), usual) > threshold;
                let part = own.part(count, own.records, (count / own.records.value).clamp(0.0, 1.0));
                let turned = Tally {
                    score: part.loss,
                    loss: part.score,
                    ..part
                };
                let rate = is_frequent.then(|| rate(turned, widen)).flatten();
                found.extend(rate.map(|rate| {
                    (
                        count,
                        Confusion {
                            class: own.class,
                            predicted,
                            rate,
                        },
                    )
                }));
            }
        }
        found.sort_by(|one, other| other.0.total_cmp(&one.0));
        Vec::from_iter(
            found
                .into_iter()
                .take(CONFUSIONS_MAX)
                .map(|(_, confusion)| confusion),
        )
    }
}

impl Mistakes {
    /// One count as the loss of a `whole` whose noise is independent, for a test or an interval at this rate.
    fn part(&self, count: f64, whole: Estimate, rate: f64) -> Tally {
        Tally {
            score: whole.value - count,
            loss: count,
            variance: (self.variance + rate * rate * whole.variance) / noise_factor(rate),
        }
    }
}

fn rate(own: Tally, widen: Widen<'_>) -> Option<Rate> {
    showable(&own.count()).then(|| widen(own.estimate()))?
}
