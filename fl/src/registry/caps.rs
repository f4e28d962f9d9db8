//! Limits on what one record or person counts. They change the value of a metric, so tasks and local evaluations share them.

use fieldmark_protocol::task::PersonRows;

use super::layout::{Layout, Shape};
use super::{Definition, Kind, Setting};

/// The positive rows of a person that count, unless persons usually have fewer rows.
const POSITIVES_DEFAULT: u32 = 2;

/// What one record or person counts at most.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Caps {
    /// The most that one record's error counts, in millionths.
    pub error_max_micro: Option<u64>,
    /// As how many rows a person's negative and positive rows count at most.
    pub person_rows: Option<[u32; 2]>,
}

impl Caps {
    /// [`Self::person_rows`] for the usual rows of a person and their positive ones; `None` if neither is stated.
    pub fn rows(usual: Option<u32>, positives: Option<u32>) -> Option<[u32; 2]> {
        let usual = usual.or(positives)?;
        Some([usual, positives.unwrap_or(POSITIVES_DEFAULT.min(usual))])
    }

    /// The words that follow the name of a metric; empty without caps.
    pub fn qualifier(&self) -> String {
        let errors = self
            .error_max_micro
            .map(|most| format!(" with errors capped at {}", most as f64 / 1e6));
        let rows = self.person_rows.map(|[negatives, positives]| {
            let rows = if positives == 1 { "row" } else { "rows" };
            format!(" on up to {negatives} negative and {positives} positive {rows} per person")
        });
        errors.into_iter().chain(rows).collect()
    }
}

impl Definition {
    /// Whether a person can contribute several rows of each class: the metric must count positive and negative rows.
    pub fn takes_person_rows(&'static self, setting: &Setting) -> bool {
        let shape = Layout::new(self, *setting).shape;
        setting.kind == Kind::Class
            && setting.positive.is_some()
            && matches!(shape, Shape::Binary(_) | Shape::Histogram)
    }

    /// Whether its value stays the same if the two cells of positive rows are multiplied by these factors.
    fn ignores(&'static self, setting: &Setting, factors: [f64; 2]) -> bool {
        let layout = Layout::new(self, Setting { bins: 2, ..*setting });
        let value = |[low, high]: [f64; 2]| layout.value(&[7.0, 2.0, 3.0 * low, 5.0 * high], 0.0);
        let values = value([1.0; 2]).zip(value(factors));
        self.takes_person_rows(setting) && values.is_some_and(|(one, other)| (one - other).abs() < 1e-9)
    }

    /// Whether its value stays the same if one class is given more weight, as that of AUROC does and that of precision does not.
    pub fn ignores_prevalence(&'static self, setting: &Setting) -> bool {
        self.ignores(setting, [3.0; 2])
    }

    /// The choices of a task that takes so many negative and positive rows of a person.
    pub fn person_rows(&'static self, setting: &Setting, [negatives, positives]: [u32; 2]) -> PersonRows {
        // Noise among many negative rows matters little, unless the metric compares the classes by their size, or ignores positives.
        let negatives_percent = match self.ignores_prevalence(setting) {
            false => 50,
            true if self.ignores(setting, [1.0, 3.0]) => 85,
            true if negatives <= positives => 30,
            true => 15,
        };
        PersonRows {
            negatives,
            positives,
            negatives_percent,
        }
    }
}

#[cfg(test)]
mod tests {
    use fieldmark_protocol::PersonId;

    use super::*;
    use crate::registry::{AUROC, AVERAGE_PRECISION, F1, MAE, Observation, RMSE, Tally};

    #[test]
    fn rows_beyond_a_cap_share_its_weight() {
        let setting = Setting {
            classes: 2,
            positive: Some(1),
            ..Setting::default()
        };
        let caps = Caps {
            person_rows: Some([2, 1]),
            ..Caps::default()
        };
        // The person, the class and the score. Person 1's positives weigh ½ each, and person 2's negatives ⅔.
        let rows = [
            (1, 1, 3.0),
            (2, 0, 2.0),
            (1, 1, -1.0),
            (2, 0, -2.0),
            (3, 1, 1.0),
            (2, 0, -3.0),
            (1, 0, 0.5_f32),
        ];
        // From scikit-learn, with `sample_weight`.
        for (metric, expected) in [
            (&AUROC, 0.750_000),
            (&AVERAGE_PRECISION, 0.732_517),
            (&F1, 0.580_645),
        ] {
            let mut tally = Tally::capped(setting, Some(metric), 1, caps);
            for (person, truth, score) in rows {
                tally.begin_record_of(Some(PersonId::new([person; 16])));
                tally.add(&[Observation::of_logits(
                    &[0.0, score],
                    truth,
                    Some((score > 0.0).into()),
                    Some(1),
                )]);
            }
            let found = tally.compare(metric).estimate(0).unwrap().value;
            assert!((found - expected).abs() < 1e-6, "{} {found}", metric.name);
        }
    }

    #[test]
    fn a_larger_error_counts_as_the_cap() {
        let setting = Setting {
            kind: Kind::Value,
            ..Setting::default()
        };
        let caps = Caps {
            error_max_micro: Some(7_000_000),
            ..Caps::default()
        };
        for (metric, expected) in [(&MAE, 4.0), (&RMSE, 5.0)] {
            let mut tally = Tally::capped(setting, Some(metric), 1, caps);
            for predicted in [1.0, -100.0] {
                tally.begin_record();
                tally.add(&[Observation::Value {
                    target: 0.0,
                    predicted,
                }]);
            }
            assert!((tally.compare(metric).estimate(0).unwrap().value - expected).abs() < 1e-9);
        }
    }
}
