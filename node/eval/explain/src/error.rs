//! Why nothing can be explained.

/// Why a record or a dataset cannot be explained.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ExplainError {
    /// Too few questions for a result with an error.
    #[error("{given} model calls are too few for {parts} features; allow at least {needed} with --max-evals")]
    Budget {
        given: usize,
        parts: usize,
        needed: usize,
    },
    /// A record without columns, words or pixels.
    #[error("record '{record}' has no words, columns or pixels to mask")]
    Empty { record: String },
    /// No records to study, or to take the values of absent columns from.
    #[error("there are no background records to compare with")]
    NoRecords,
    /// A class that the model does not have.
    #[error("the model has no class '{class}'; it has {known}")]
    Class { class: String, known: String },
    /// A score or value that is not finite.
    #[error(
        "the model returned a non-numeric value for a record or a perturbed copy of it; explanations run the model on empty \
         texts, single-colour images and mixtures of rows"
    )]
    NotANumber,
    /// Another number of answers than of questions.
    #[error("the model returned {answered} predictions for {asked} inputs")]
    Answers { asked: usize, answered: usize },
}
