//! Predictions, and the scorers that compare one [`Prediction`] with the [`Target`] of its record.
//!
//! Local evaluation, `compress`, `explain` and private tasks all score through a [`Scorer`]. A scorer is a function pointer that
//! receives one target and one prediction. It captures no state, so a score cannot depend on any other record: private sums rely
//! on this.
//!
//! To add a metric, write a file with a `static` [`Scorer`] and add it to [`ALL`]. Task files can then name it.

mod classification;
mod prediction;
pub mod text;
mod values;

pub use classification::{Classification, Named};
pub use prediction::{Prediction, Target};
pub use text::{CHRF, EXACT_MATCH, F1, ROUGE_L};
pub use values::{ABSOLUTE_ERROR, ACCURACY, COSINE};

/// The current version of every scorer.
pub static ALL: &[&Scorer] = &[
    &ACCURACY,
    &EXACT_MATCH,
    &F1,
    &ROUGE_L,
    &CHRF,
    &ABSOLUTE_ERROR,
    &COSINE,
];

/// What a scorer compares.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// A class, or a set of labels.
    Label,
    /// A few words. A target may list alternatives.
    ShortText,
    /// Sentences or documents.
    LongText,
    /// A number.
    Value,
    /// An embedding.
    Vector,
}

/// A named, versioned metric of one record.
#[derive(Debug)]
pub struct Scorer {
    /// The name in task files and results.
    pub name: &'static str,
    /// Increases whenever a score changes, because all contributors to a leaderboard must score alike.
    pub version: u32,
    /// The name in tables.
    pub title: &'static str,
    /// What it compares.
    pub kind: Kind,
    /// The name of a scorer that is usually reported alongside.
    pub companion: Option<&'static str>,
    /// From 0 to 1, higher is better; scorers of [`Kind::Value`] return an error instead.
    pub score: fn(Target<'_>, &Prediction) -> f64,
}

impl PartialEq for Scorer {
    fn eq(&self, other: &Self) -> bool {
        (self.name, self.version) == (other.name, other.version)
    }
}

impl Eq for Scorer {}

impl Scorer {
    /// The registered scorer of this name.
    #[must_use]
    pub fn named(name: &str) -> Option<&'static Self> {
        ALL.iter().copied().find(|scorer| scorer.name == name)
    }

    /// The score of one prediction.
    #[must_use]
    pub fn score(&self, target: Target<'_>, prediction: &Prediction) -> f64 {
        (self.score)(target, prediction)
    }

    /// The best score of a text against any of several references; 0 without references.
    #[must_use]
    pub fn best<S: AsRef<str>>(&self, references: &[S], text: &str) -> f64 {
        let prediction = Prediction::Text(text.to_owned());
        let score = |reference: &S| self.score(Target::Text(reference.as_ref()), &prediction);
        references.iter().map(score).fold(0.0, f64::max)
    }
}

/// Applies `compare(prediction, target)` if both are text; any other pair scores 0.
#[must_use]
pub fn of_texts(target: Target<'_>, prediction: &Prediction, compare: fn(&str, &str) -> f64) -> f64 {
    match (target, prediction.text()) {
        (Target::Text(target), Some(text)) => compare(&text, target),
        _ => 0.0,
    }
}
