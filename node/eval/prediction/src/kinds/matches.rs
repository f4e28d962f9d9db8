//! Counts of matched annotations, for the kinds that are scored by F1.

use fieldmark_fl::registry::Observation;
use fieldmark_results::{Mark, TypeMetrics};

use super::Measured;

/// True positives, false positives and false negatives.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Matches {
    correct: u64,
    spurious: u64,
    missing: u64,
}

impl Matches {
    pub(super) fn add(&mut self, mark: Mark) {
        match mark {
            Mark::Correct => self.correct += 1,
            Mark::Spurious => self.spurious += 1,
            Mark::Missing => self.missing += 1,
        }
    }

    /// The result of a record. Its score is its own F1, or 1 if nothing is annotated or predicted.
    pub(super) fn measure(marks: impl IntoIterator<Item = Mark>) -> Measured {
        let mut all = Self::default();
        marks.into_iter().for_each(|mark| all.add(mark));
        Measured {
            entities: std::collections::BTreeMap::new(),
            score: if all.spurious + all.missing == 0 {
                1.0
            } else {
                all.f1()
            },
            observation: Observation::of_terms(
                [all.correct, all.spurious, all.missing].map(|count| count as f64),
            ),
        }
    }

    pub(super) fn metrics(self) -> TypeMetrics {
        let metrics = [
            ("F1", self.f1()),
            ("precision", rate(self.correct, self.spurious)),
            ("recall", rate(self.correct, self.missing)),
        ];
        TypeMetrics {
            support: self.correct + self.missing,
            predicted: self.correct + self.spurious,
            metrics: metrics.map(|(title, value)| (title.to_owned(), value)).into(),
        }
    }

    fn f1(self) -> f64 {
        rate(2 * self.correct, self.spurious + self.missing)
    }
}

/// The types that count, sorted; empty for all.
#[derive(Debug, Clone)]
pub(super) struct Types(Vec<String>);

impl Types {
    /// `spelling` is the one in which the kind compares types.
    pub(super) fn take(types: &mut Vec<String>, spelling: fn(&str) -> String) -> Self {
        let mut types = Vec::from_iter(types.drain(..).map(|name| spelling(&name)));
        types.sort();
        Self(types)
    }

    pub(super) fn contains(&self, name: &String) -> bool {
        self.0.is_empty() || self.0.binary_search(name).is_ok()
    }

    /// A type that counts.
    pub(super) fn example(&self) -> &str {
        self.0.first().map_or("type", String::as_str)
    }

    pub(super) fn note(&self) -> Option<String> {
        match self.0.len() {
            0 => None,
            1..=10 => Some(format!("only these types are scored: {}", self.0.join(", "))),
            count => Some(format!("only the {count} listed types are scored")),
        }
    }
}

fn rate(hits: u64, errors: u64) -> f64 {
    hits as f64 / (hits + errors).max(1) as f64
}
