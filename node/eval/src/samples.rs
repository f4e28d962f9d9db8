//! Records with the answers of every model, each with its score.

use std::sync::Arc;

use fieldmark_protocol::PersonId;
use fieldmark_results::{RecordDisplay, Sample};

use crate::scores::is_disputed;

/// What several models answered about the same records.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Samples {
    /// Names of the models, as users know them.
    pub models: Vec<String>,
    /// What a score is, such as `accuracy`, `f1` or `rouge_l`.
    pub metric: String,
    /// Names of conditions that some records fulfil.
    pub slices: Vec<String>,
    /// The names of [`Scored::cells`]; `None` for a column that turned out not to describe the records.
    pub columns: Vec<Option<String>>,
    pub records: Vec<Scored>,
    /// The records without a ground truth, for the label check. Their scores mean nothing.
    pub unlabelled: Vec<Scored>,
    /// The description of the records.
    pub sample: Sample,
    /// Whether a label map could give the labels other classes, and none was stated.
    pub assumes_classes: bool,
    /// The records of a structured kind with the lowest scores, worst first.
    pub worst: Vec<WorstRecord>,
}

/// A record of a structured kind, for display.
#[derive(Debug, Clone, PartialEq)]
pub struct WorstRecord {
    pub id: String,
    pub query: Option<String>,
    /// Width, height and RGB pixels.
    pub image: Option<(usize, usize, Vec<u8>)>,
    /// By model, from 0 to 1.
    pub scores: Vec<f64>,
    /// By model.
    pub displays: Vec<Option<RecordDisplay>>,
}

/// A record that every model was asked about.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Scored {
    pub id: String,
    /// The person whom it is about, if that is known.
    pub person: Option<PersonId>,
    /// Its sampling weight, if the records are weighted: finite and at least 0.
    pub weight: Option<f64>,
    /// Its site, if the sample has a site column.
    pub site: Option<Box<str>>,
    /// What the models read, where it is known.
    pub text: Option<Box<str>>,
    /// Its cells in the other columns of a table of scores, each ended by a line break.
    pub cells: Box<str>,
    /// The right answer, where there is one.
    pub truth: Option<Box<str>>,
    /// The slice of this row, if a record has several rows.
    pub view: Option<Box<str>>,
    /// By slice, whether it is in it.
    pub slices: Vec<bool>,
    /// By model, in the order of [`Samples::models`]: its answers, several where it was asked again.
    pub answers: Vec<Vec<Answer>>,
}

impl Scored {
    /// A model's score, the mean where it was asked again.
    #[must_use]
    pub fn score(&self, model: usize) -> f32 {
        let answers = self.answers.get(model).map_or(&[][..], Vec::as_slice);
        answers.iter().map(|answer| answer.score).sum::<f32>() / answers.len().max(1) as f32
    }

    /// Whether one model is right where another is wrong.
    #[must_use]
    pub fn is_disputed(&self) -> bool {
        is_disputed((0..self.answers.len()).map(|model| f64::from(self.score(model))))
    }
}

/// An answer with its score.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Answer {
    /// From 0 (incorrect) to 1 (correct); for the metric `absolute_error`, that error.
    pub score: f32,
    /// As the model gave it.
    pub text: Option<Box<str>>,
    /// What was read from it, such as a label; nothing where it names none or several.
    pub read: Option<Box<str>>,
    /// Whether nothing could be read from it, or there is none. It counts as wrong.
    pub is_unread: bool,
    /// Whether the response was cut off at the token limit. It is not parsed, and counts as incorrect.
    pub is_truncated: bool,
    /// Why there is no prediction.
    pub error: Option<Box<str>>,
    /// How long it took.
    pub seconds: Option<f32>,
    pub tokens_in: Option<u32>,
    pub tokens_out: Option<u32>,
    pub probabilities: Option<Box<Probabilities>>,
}

/// A classifier's probabilities for one record.
#[derive(Debug, Clone, PartialEq)]
pub struct Probabilities {
    /// The classes or labels, in the data's spelling.
    pub classes: Arc<[String]>,
    pub values: Vec<f32>,
    /// That of the positive class, if there is one.
    pub positive: Option<f32>,
    /// Whether any number of the labels can apply.
    pub is_multi_label: bool,
}

impl Probabilities {
    /// Most classes or labels of a model whose probabilities are kept for each record.
    pub const CLASSES_MAX: usize = 256;
}
