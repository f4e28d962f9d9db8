//! The results, as programs get them. Shares and scores go from 0 to 1.

use fieldmark_node_data::Picture;
use serde::Serialize;
use utoipa::ToSchema;

/// All that was found out about a model on a dataset.
#[derive(Debug, Clone, Default, PartialEq, Serialize)]
pub struct Report {
    pub model: String,
    pub dataset: String,
    pub seed: u64,
    /// Of the whole dataset; nothing where single records were asked for.
    pub overview: Option<Overview>,
    pub correlated: Vec<Correlated>,
    pub records: Vec<Explanation>,
    /// Other machines that got the records.
    pub sent_to: Vec<String>,
    pub notes: Vec<String>,
}

/// What each part of a record added to the answer.
#[derive(Debug, Clone, PartialEq, Serialize, ToSchema)]
pub struct Explanation {
    /// Its id.
    pub record: String,
    /// Why it is among the most instructive ones.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub chosen_as: Option<String>,
    /// What the model said.
    pub answer: String,
    /// What it should have said, where that is known.
    pub truth: Option<String>,
    /// Whether both agree; nothing for numbers, and without a truth.
    pub is_right: Option<bool>,
    /// What is explained, in words.
    pub quantity: String,
    /// Whether that goes from 0 to 1.
    pub is_share: bool,
    /// What it is for the record.
    pub value: f64,
    /// What it is without any of the record's parts.
    pub baseline: f64,
    /// What the model is asked about then, in words.
    pub baseline_of: String,
    /// What the parts are.
    pub kind: PartKind,
    /// In the order of the record. What they added is `value` minus `baseline`.
    pub parts: Vec<Part>,
    /// Where regions lie.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub map: Option<Map>,
    /// Orders of the parts that were sampled.
    pub orders: usize,
    /// Questions that it took.
    pub questions: usize,
}

/// What a record is divided into.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub enum PartKind {
    Columns,
    Words,
    /// Several words each, where the questions do not allow for one by one.
    Phrases,
    Regions,
}

/// A column, word or region with its Shapley value.
#[derive(Debug, Clone, Default, PartialEq, Serialize, ToSchema)]
#[schema(as = ExplainedPart)]
pub struct Part {
    /// The column's name, the word, or where the region is.
    pub name: String,
    /// What the record has in the column.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub holds: Option<String>,
    /// The column of a word, where there are several.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub column: Option<String>,
    /// The white space behind a word.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub after: String,
    /// What it added.
    pub added: f64,
    /// The standard error of that.
    pub error: f64,
    /// How strongly it is drawn, from -4 to 4; 0 where it is small or within its error.
    pub shade: i8,
}

/// Regions of equal size over a picture, row by row.
#[derive(Debug, Clone, PartialEq, Serialize, ToSchema)]
#[schema(as = RegionMap)]
pub struct Map {
    /// Regions in a row.
    pub across: usize,
    /// Rows of regions.
    pub down: usize,
    /// Pixels in a row of the picture, as the model sees it.
    pub width: usize,
    /// Rows of pixels.
    pub height: usize,
    /// That picture.
    #[serde(skip)]
    pub picture: Picture,
}

impl Map {
    pub(crate) fn over(picture: Picture, across: usize, down: usize) -> Self {
        Self {
            across,
            down,
            width: picture.width,
            height: picture.height,
            picture,
        }
    }
}

/// A model on a whole dataset.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct Overview {
    /// Records that were looked at.
    pub records: usize,
    /// `accuracy` or `r2`.
    pub metric: &'static str,
    pub score: f64,
    /// Wrong answers.
    pub wrong: usize,
    /// For numbers: the error above which an answer counts as wrong, which a fifth of them exceed.
    pub wrong_beyond: Option<f64>,
    /// Of tables.
    pub shuffled: Option<Shuffled>,
    pub suspects: Suspects,
    pub questions: usize,
}

/// Permutation importance.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct Shuffled {
    /// Records among which values were shuffled.
    pub records: usize,
    pub repeats: usize,
    /// The most important first; regions row by row.
    pub columns: Vec<Importance>,
    /// Of a table of pixels: where the regions lie, over the mean picture.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub map: Option<Map>,
    pub questions: usize,
}

/// How far the score falls when one column is shuffled, or several together.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct Importance {
    pub columns: Vec<String>,
    /// The mean over the repeats.
    pub fall: f64,
    /// Its standard error.
    pub error: f64,
    /// Its 95% interval over the repeats, on these records.
    pub lo: f64,
    pub hi: f64,
}

/// Columns that tell of each other.
#[derive(Debug, Clone, Default, PartialEq, Serialize)]
pub struct Correlated {
    pub columns: Vec<String>,
    /// Of the strongest pair, from 0.7 to 1.
    pub strength: f64,
}

/// What goes with wrong answers.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct Suspects {
    /// Candidates that were tested.
    pub tried: usize,
    /// Those that chance does not explain, the clearest first.
    pub found: Vec<Suspect>,
    /// How many more there are.
    pub unlisted: usize,
    /// The clearest of those that chance may explain.
    pub nearest: Option<Suspect>,
}

/// Something that records have, with how often they are answered wrongly.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct Suspect {
    /// In words: `the word “not”`, `age ≥ 61`.
    pub what: String,
    pub with: Rate,
    /// Of the other records; for a view, of the same records' own.
    pub without: Rate,
    /// The p-value, adjusted by Holm's method for all that were tried.
    pub chance: f64,
}

/// How many answers are wrong, with Wilson's 95% interval.
#[derive(Debug, Clone, Copy, PartialEq, Serialize)]
pub struct Rate {
    pub wrong: usize,
    pub records: usize,
    pub share: f64,
    pub lo: f64,
    pub hi: f64,
}
