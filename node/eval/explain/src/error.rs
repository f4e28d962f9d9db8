//! Why nothing can be explained.

/// Why a record or a dataset cannot be explained.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ExplainError {
    /// Too few questions for a result with an error.
    #[error("{given} questions are too few for {parts} parts; allow at least {needed} with --questions")]
    Budget {
        given: usize,
        parts: usize,
        needed: usize,
    },
    /// A record without columns, words or pixels.
    #[error("record '{record}' has no word, column or pixel that could be left out")]
    Empty { record: String },
    /// No records to study, or to take the values of absent columns from.
    #[error("there are no records to compare with")]
    NoRecords,
    /// A class that the model does not have.
    #[error("the model has no class '{class}'; it has {known}")]
    Class { class: String, known: String },
    /// A score or value that is not finite.
    #[error(
        "the model answered with something that is no number, about a record or a variant of it; explaining asks about \
         empty texts, flat pictures and mixtures of rows"
    )]
    NotANumber,
    /// Another number of answers than of questions.
    #[error("the model was asked {asked} questions, and gave {answered} answers")]
    Answers { asked: usize, answered: usize },
}
