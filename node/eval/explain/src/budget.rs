//! How many questions are asked where nobody says. They follow from the size of a model and never from a clock, so that a
//! seed gives the same result on every machine.

use crate::Form;

/// Bytes of files from which on a model is taken to be slow.
const LARGE_BYTES: u64 = 5 << 20;

/// How much a question costs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Weight {
    Small,
    /// Such as ResNet-18 or distilbert: tens of milliseconds on a processor.
    Large,
    /// A language model: seconds, or money.
    Language,
}

impl Weight {
    /// Of a package with files of so many bytes.
    #[must_use]
    pub fn of(bytes: u64, is_language: bool) -> Self {
        match (is_language, bytes) {
            (true, _) => Self::Language,
            (false, LARGE_BYTES..) => Self::Large,
            (false, _) => Self::Small,
        }
    }
}

/// How much a model is asked.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Budget {
    /// Most questions about one record.
    pub record: usize,
    /// Most questions with shuffled columns.
    pub shuffling: usize,
    /// Times that each column is shuffled.
    pub repeats: usize,
    /// Most records of a dataset that are looked at.
    pub records: usize,
}

impl Budget {
    /// What ends within about a minute on a processor, language models aside.
    #[must_use]
    pub fn of(form: &Form, weight: Weight) -> Self {
        let (record, shuffling, records) = match (weight, form) {
            (Weight::Language, _) => (200, 2_000, 200),
            (Weight::Large, Form::Picture) => (600, 0, 500),
            (Weight::Large, Form::Texts(_)) => (800, 0, 1_000),
            (Weight::Large, _) => (10_000, 100_000, 10_000),
            (Weight::Small, Form::Picture) => (4_000, 0, 2_000),
            (Weight::Small, Form::Texts(_)) => (4_000, 0, 10_000),
            (Weight::Small, _) => (50_000, 500_000, 10_000),
        };
        Self {
            record,
            shuffling,
            repeats: 10,
            records,
        }
    }
}
