//! Production traffic as servers record it and nodes store it: sampled requests, their responses, and feedback on them.

use std::collections::BTreeMap;

use fieldmark_protocol::id::ContentHash;
use fieldmark_protocol::{PersonId, RecordId, ServedId};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use utoipa::ToSchema;

/// The longest request id or slice name, in bytes.
pub const ID_BYTES_MAX: usize = 256;
/// The longest label or stored response, in bytes.
pub const TEXT_BYTES_MAX: usize = 64 * 1024;
/// The longest comment on a rating, in bytes.
pub const COMMENT_BYTES_MAX: usize = 4_096;
/// The most rows of one request that are recorded.
pub const ROWS_MAX: usize = 4_096;
/// The largest input that is stored, in bytes. A larger request is recorded without it.
pub const INPUT_BYTES_MAX: usize = 8 << 20;
/// The leading bytes of a prediction's id, which depend on the request id alone.
pub const PREFIX_BYTES: usize = 10;
/// The most ids, labels or reasons that an outcome lists.
pub const LISTED_MAX: usize = 1_000;
/// The name of the recorded input of a request to rank passages: the query, and then the passages.
pub const QUERY: &str = "fieldmark.query";

/// A model whose traffic is recorded.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ServedModel {
    /// ID of its Release record. For a package directory or an upstream model, a hash of this description.
    pub id: RecordId,
    /// The name by which clients call it.
    pub name: String,
    /// Its version; empty for an upstream model.
    pub version: String,
    /// Its classes, in the order of its probabilities; empty if it responds with free text.
    pub labels: Vec<String>,
    /// The text of its `fieldmark.toml`, which describes its inputs. Absent for an upstream model, whose one input is `text`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub manifest: Option<String>,
    /// What it predicts.
    #[serde(default, skip_serializing_if = "ServedOutput::is_text")]
    pub output: ServedOutput,
    /// The kind of a structured output, such as `speech`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub kind: Option<String>,
    /// Present if these are some requests to another model, which are scored separately. The version then has a suffix such as `+rerank`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub variant_of: Option<RecordId>,
    /// The positive class that a prediction log stated for a model without a manifest. It is not part of the ID.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub positive: Option<String>,
}

/// What a recorded model predicts.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub enum ServedOutput {
    /// One of its classes, or free text if it has none.
    #[default]
    Text,
    /// A number. Predictions and labels are stored in decimal notation.
    Value,
    /// Anything else, such as an embedding. It is not stored, and can be rated and marked but not labelled.
    Other,
    /// A ranking, entities, a transcript or boxes. Only the model's kind can compare it with a label.
    Structured,
}

impl ServedOutput {
    /// Whether it is a class or free text.
    #[must_use]
    pub fn is_text(&self) -> bool {
        *self == Self::Text
    }
}

impl ServedModel {
    /// A model that is not a release. Its id is a hash of its description.
    #[must_use]
    pub fn described(
        name: &str,
        version: &str,
        labels: Vec<String>,
        output: ServedOutput,
        manifest: Option<String>,
    ) -> Self {
        let mut description = serde_json::to_vec(&(name, version, &labels, &manifest)).unwrap_or_default();
        description.extend((!output.is_text()).then_some(output as u8));
        Self {
            id: RecordId::new(*ContentHash::of(&description).as_bytes()),
            name: name.to_owned(),
            version: version.to_owned(),
            labels,
            manifest,
            output,
            kind: None,
            variant_of: None,
            positive: None,
        }
    }

    /// The same for a model of a structured kind.
    #[must_use]
    pub fn structured(
        name: &str,
        version: &str,
        kind: &str,
        manifest: Option<String>,
        variant_of: Option<RecordId>,
    ) -> Self {
        let model = Self::described(name, version, Vec::new(), ServedOutput::Structured, manifest);
        let description = serde_json::to_vec(&(model.id, kind, variant_of)).unwrap_or_default();
        Self {
            id: RecordId::new(*ContentHash::of(&description).as_bytes()),
            kind: Some(kind.to_owned()),
            variant_of,
            ..model
        }
    }

    /// Its title, without the suffix of a variant.
    #[must_use]
    pub fn base_title(&self) -> String {
        let mut title = self.title();
        title.truncate(self.variant_of.and(title.rfind('+')).unwrap_or(title.len()));
        title
    }

    /// Whether it responds with free text.
    #[must_use]
    pub fn is_free_text(&self) -> bool {
        self.labels.is_empty() && self.output.is_text()
    }

    /// `name@version`, or the name of an upstream model.
    #[must_use]
    pub fn title(&self) -> String {
        match self.version.as_str() {
            "" => self.name.clone(),
            version => format!("{}@{version}", self.name),
        }
    }
}

/// One sampled row of a request. Nothing in it depends on the model's response.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Sample {
    /// A keyed hash of the request id ([`PREFIX_BYTES`]), one of the model's name and the occasion, and the row.
    pub id: ServedId,
    /// [`ServedModel::id`].
    pub model: RecordId,
    /// The caller's id of the request, or the generated one.
    pub request: String,
    /// Its row in the request, from 0.
    pub row: u16,
    /// The number of rows in the request.
    pub rows: u16,
    /// When the request arrived, in Unix milliseconds.
    pub at_ms: u64,
    pub slice: Option<String>,
    /// A keyed hash of the identifier of the person that the row belongs to, if the request named one.
    pub person: Option<PersonId>,
    /// A keyed hash of the request id and the row. The row is sampled at every rate above `draw` / 2⁶⁴.
    pub draw: u64,
    /// The server's sampling rate, in millionths.
    pub rate_ppm: u32,
    /// The bin of the model's drift reference that contains the input.
    pub outlying: Option<u16>,
    /// The row's input tensors, packed; empty if they were not logged, or exceed [`INPUT_BYTES_MAX`].
    pub input: Vec<u8>,
}

/// What the model predicted for a sample. A request that failed has none.
#[derive(Debug, Clone, PartialEq)]
pub struct Response {
    /// [`Sample::id`].
    pub id: ServedId,
    /// The predicted label or the generated text.
    pub answer: String,
    /// The probability of each of the model's labels; empty if it gives none.
    pub probabilities: Vec<f32>,
}

/// What a server has recorded.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Recorded {
    /// The models of the samples.
    pub models: Vec<ServedModel>,
    pub samples: Vec<Sample>,
    /// Responses to these samples, or to earlier ones.
    pub responses: Vec<Response>,
    /// The number of samples that the server had to drop.
    pub dropped: u64,
    /// Present if the samples come from a prediction log: when its upload began, in Unix milliseconds. Their times are then the
    /// owner's claim, and their responses are in the same value.
    pub logged_at_ms: Option<u64>,
    /// How logged samples were read, by the index of the first sample that each describes.
    pub sources: BTreeMap<usize, LogSource>,
    /// Whether logged samples replace the stored ones with the same model, id and time.
    pub replaces: bool,
}

/// The description of some rows of a prediction log, with what is needed to compare them with those of other logs.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct LogSource {
    pub sample: crate::Sample,
    /// The value of each column that names the model which answered.
    pub models: BTreeMap<String, String>,
    /// The value of each column of sampling weights or rates that is the same in all rows.
    pub weights: BTreeMap<String, f64>,
}

/// What became of some predictions.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RecordOutcome {
    /// Number that were new.
    pub stored: u64,
    /// Number that were already stored, with the same model, id and time.
    pub repeated: u64,
    /// Number of those whose prediction differs from the stored one, which is kept.
    pub conflicting: u64,
    /// Number that replaced a stored prediction. They count as neither stored nor repeated.
    #[serde(default)]
    pub replaced: u64,
    /// Number skipped because predictions from the same time have been evicted, so that they may be in the totals already.
    pub expired: u64,
    /// Number that became candidates for a window of a feedback series.
    pub in_windows: u64,
    /// Number left out of a series that charges a population, because they name no person.
    #[serde(default)]
    pub without_person: u64,
    /// Number left out because they name a person, and their series is not in the node's population.
    #[serde(default)]
    pub outside_population: u64,
    /// Number left out because their id was offered to a window before, for this model or another.
    #[serde(default)]
    pub recurring: u64,
    /// Number left out because another request of their person was offered to a series outside a population.
    #[serde(default)]
    pub same_person: u64,
    /// Number left out because they are in no slice of their series.
    #[serde(default)]
    pub outside_slices: u64,
    /// Number left out because they were logged for a refitted model.
    #[serde(default)]
    pub refitted: u64,
    /// Always 0 from version 0.5.0 on, in which no person enters a series with several requests unless the owner chooses that.
    #[serde(default)]
    pub unprotected_persons: u64,
}

impl RecordOutcome {
    /// Adds the outcome of further predictions.
    pub fn merge(&mut self, other: Self) {
        self.stored += other.stored;
        self.repeated += other.repeated;
        self.conflicting += other.conflicting;
        self.replaced += other.replaced;
        self.expired += other.expired;
        self.in_windows += other.in_windows;
        self.without_person += other.without_person;
        self.outside_population += other.outside_population;
        self.recurring += other.recurring;
        self.same_person += other.same_person;
        self.outside_slices += other.outside_slices;
        self.refitted += other.refitted;
        self.unprotected_persons += other.unprotected_persons;
    }
}

/// A label or rating for a recorded request.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct Feedback {
    /// The id of the request.
    pub id: String,
    /// The row, from 0. Required if the request had several.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub row: Option<u16>,
    /// The model's name, if several models received this id.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub model: Option<String>,
    /// The correct label or response.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub label: Option<String>,
    /// Whether the label was sent as a JSON list or object, which only structured kinds take.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_nested: bool,
    /// The name of the column that the label came from. In a column named after a class, 1 and true mean that class.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub column: Option<String>,
    /// Whether the label must not be read as a class index, because its owner uses a label map.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub by_name: bool,
    /// Satisfaction with the served response, from 0 (worst) to 1 (best).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub satisfaction: Option<f64>,
    /// A comment on the rating. It never enters a report.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub comment: Option<String>,
    /// Whether it withdraws an earlier rating, with its comment.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub withdraws_rating: bool,
    /// The exact time of the prediction, in Unix milliseconds, for an id that recurs. Default: the latest one before `at_ms`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub predicted_at_ms: Option<u64>,
    /// When it was given, in Unix milliseconds. Later feedback replaces earlier feedback.
    pub at_ms: u64,
}

impl Feedback {
    /// Reads an object as applications send it: `id`, with `label`, `rating` or `withdraw`, and optionally `row`, `model`, `scale`,
    /// `comment` and `predicted_at_ms`.
    ///
    /// # Errors
    /// What is wrong with it, and what to send instead.
    pub fn from_json(item: &Value, at_ms: u64) -> Result<Self, String> {
        const KEYS: [&str; 9] = [
            "id",
            "label",
            "rating",
            "scale",
            "row",
            "model",
            "comment",
            "withdraw",
            "predicted_at_ms",
        ];
        let fields = item
            .as_object()
            .ok_or("expected an object with \"id\", and \"label\" or \"rating\"")?;
        if let Some(key) = fields.keys().find(|key| !KEYS.contains(&key.as_str())) {
            let key: String = key.chars().take(40).collect();
            return Err(format!("unknown key {key:?}; expected {}", KEYS.join(", ")));
        }
        let text = |key: &str| match fields.get(key) {
            None | Some(Value::Null) => Ok(None),
            Some(Value::String(text)) => Ok(Some(text.clone())),
            Some(scalar @ (Value::Number(_) | Value::Bool(_))) => Ok(Some(scalar.to_string())),
            Some(_) => Err(format!("\"{key}\" must be a string or a number")),
        };
        let whole = |key: &str| {
            let parsed = text(key)?.map(|text| text.parse::<u16>()).transpose();
            parsed.map_err(|_| format!("\"{key}\" must be a whole number"))
        };
        let scale = whole("scale")?;
        let nested = fields
            .get("label")
            .filter(|label| label.is_array() || label.is_object());
        let feedback = Self {
            id: text("id")?.ok_or("\"id\" is missing")?,
            row: whole("row")?,
            model: text("model")?,
            label: nested.map_or_else(|| text("label"), |label| Ok(Some(label.to_string())))?,
            is_nested: nested.is_some(),
            satisfaction: text("rating")?
                .map(|rating| satisfaction(&rating, scale))
                .transpose()?,
            comment: text("comment")?.filter(|comment| !comment.trim().is_empty()),
            withdraws_rating: (text("withdraw")?.map_or(Ok(false), |text| text.parse()))
                .map_err(|_| "\"withdraw\" must be true or false")?,
            predicted_at_ms: (text("predicted_at_ms")?.map(|text| text.parse()).transpose())
                .map_err(|_| "\"predicted_at_ms\" must be a time in Unix milliseconds")?,
            at_ms,
            ..Self::default()
        };
        feedback.check().map(|()| feedback)
    }

    /// Checks its limits.
    ///
    /// # Errors
    /// Which one it exceeds.
    pub fn check(&self) -> Result<(), String> {
        let label = self.label.as_deref();
        Err(if self.id.is_empty() || self.id.len() > ID_BYTES_MAX {
            format!("an id must have 1 to {ID_BYTES_MAX} bytes")
        } else if label.is_none() && self.satisfaction.is_none() && !self.withdraws_rating {
            "there is neither a label nor a rating".to_owned()
        } else if label.is_some_and(|label| label.trim().is_empty() || label.len() > TEXT_BYTES_MAX) {
            format!("a label must have 1 to {TEXT_BYTES_MAX} bytes")
        } else if self
            .satisfaction
            .is_some_and(|score| !(0.0..=1.0).contains(&score))
        {
            "satisfaction must be between 0 and 1".to_owned()
        } else if self.withdraws_rating && self.satisfaction.is_some() {
            "a rating cannot be given and withdrawn at once".to_owned()
        } else if self.comment.is_some() && self.satisfaction.is_none() {
            "a comment needs a rating".to_owned()
        } else if self
            .comment
            .as_ref()
            .is_some_and(|comment| comment.len() > COMMENT_BYTES_MAX)
        {
            format!("a comment must have at most {COMMENT_BYTES_MAX} bytes")
        } else if [&self.model, &self.column]
            .into_iter()
            .flatten()
            .any(|name| name.len() > ID_BYTES_MAX)
        {
            format!("the name of a model or column must have at most {ID_BYTES_MAX} bytes")
        } else {
            return Ok(());
        })
    }
}

/// A rating as a satisfaction from 0 to 1. Without a `scale` it is a thumb; with one, it runs from 1 to `scale`. The scale is never
/// guessed, because 1 is the best thumb and the worst number of stars.
///
/// # Errors
/// The ratings that are expected.
pub fn satisfaction(rating: &str, scale: Option<u16>) -> Result<f64, String> {
    let word = rating.trim().to_lowercase();
    let (number, shown) = (
        word.parse::<f64>().ok(),
        word.chars().take(40).collect::<String>(),
    );
    match scale.map(f64::from) {
        Some(..2.0) => Err("the scale must be at least 2".to_owned()),
        Some(best) => (number.filter(|number| (1.0..=best).contains(number)))
            .map(|number| (number - 1.0) / (best - 1.0))
            .ok_or_else(|| format!("the rating {shown:?} is not between 1 and {best}")),
        None if number == Some(1.0) || ["up", "true", "yes", "👍"].contains(&word.as_str()) => Ok(1.0),
        None if matches!(number, Some(0.0 | -1.0))
            || ["down", "false", "no", "👎"].contains(&word.as_str()) =>
        {
            Ok(0.0)
        }
        None => Err(format!(
            "the rating {shown:?} is not a thumb (1 or up; 0, -1 or down); for ratings from 1 to 5, set the scale to 5"
        )),
    }
}

/// What became of some feedback. Lists have at most 1,000 entries; counts are complete.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct FeedbackOutcome {
    /// Number stored, including those that were already stored.
    pub accepted: u64,
    /// Number of those that replaced a different label or rating.
    pub corrected: u64,
    /// Number of those that changed a request after its window was reported. They count locally only.
    pub late: u64,
    /// Number written to disk for a node that is stopped or busy. The node matches them later.
    pub queued: u64,
    /// Number whose request is not stored: it has not arrived, was not sampled, or has expired. They are kept, and are matched if it
    /// arrives within the retention period.
    pub unknown: u64,
    /// Their ids.
    pub unknown_ids: Vec<String>,
    /// Number without a time whose id has several predictions of one model. They went to the latest.
    #[serde(default)]
    pub ambiguous: u64,
    /// Number that could not be used.
    pub rejected: u64,
    /// Why, by id.
    pub rejected_ids: BTreeMap<String, String>,
    /// Accepted labels that are not classes of the model, and how often each occurred. They are not scored.
    pub unknown_labels: BTreeMap<String, u64>,
    /// The class of each label that the model spells differently.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub mapped_labels: BTreeMap<String, String>,
}

impl FeedbackOutcome {
    /// Counts feedback on a request that is not stored.
    pub fn add_unknown(&mut self, id: &str) {
        self.unknown += 1;
        if self.unknown_ids.len() < LISTED_MAX {
            self.unknown_ids.push(id.to_owned());
        }
    }

    /// Counts feedback that cannot be used.
    pub fn add_rejected(&mut self, id: &str, reason: String) {
        self.rejected += 1;
        if self.rejected_ids.len() < LISTED_MAX {
            self.rejected_ids
                .insert(id.chars().take(ID_BYTES_MAX).collect(), reason);
        }
    }

    /// Counts a label that is not a class of its model.
    pub fn add_unknown_label(&mut self, label: &str, count: u64) {
        let label: String = label.chars().take(ID_BYTES_MAX).collect();
        if self.unknown_labels.len() < LISTED_MAX || self.unknown_labels.contains_key(&label) {
            *self.unknown_labels.entry(label).or_default() += count;
        }
    }

    /// Records the class that a label was stored as, if the two differ.
    pub fn add_mapped_label(&mut self, label: &str, class: &str) {
        if label != class && label.len() <= ID_BYTES_MAX && self.mapped_labels.len() < LISTED_MAX {
            self.mapped_labels.insert(label.to_owned(), class.to_owned());
        }
    }

    /// Adds the outcome of further feedback.
    pub fn merge(&mut self, other: Self) {
        self.accepted += other.accepted;
        self.corrected += other.corrected;
        self.late += other.late;
        self.ambiguous += other.ambiguous;
        self.queued += other.queued;
        self.unknown += other.unknown;
        self.rejected += other.rejected;
        self.unknown_ids.extend(other.unknown_ids);
        self.unknown_ids.truncate(LISTED_MAX);
        let room = LISTED_MAX.saturating_sub(self.rejected_ids.len());
        self.rejected_ids
            .extend(other.rejected_ids.into_iter().take(room));
        for (label, class) in &other.mapped_labels {
            self.add_mapped_label(label, class);
        }
        for (label, count) in other.unknown_labels {
            self.add_unknown_label(&label, count);
        }
    }
}

/// Whether a draw is sampled at a rate in millionths.
#[must_use]
pub fn is_sampled(draw: u64, rate_ppm: u32) -> bool {
    u128::from(draw) * 1_000_000 < u128::from(rate_ppm) << 64
}

/// The bytes of a prediction's id that identify its request and row, whatever the model and the occasion.
#[must_use]
pub fn request_row(id: &ServedId) -> [u8; PREFIX_BYTES + 2] {
    let mut bytes = *id.as_bytes();
    bytes.copy_within(14.., PREFIX_BYTES);
    bytes.first_chunk().copied().unwrap_or_default()
}
