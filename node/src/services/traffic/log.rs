//! Prediction logs: rows of a [`table`] or of [`json`] become the samples, responses and labels that a server would have recorded.
//!
//! How a row is read follows from the options, the names of its columns and the model, never from other rows.

mod annotated;
mod consistency;
mod images;
pub mod json;
mod known;
mod outputs;
mod persons;
mod scores;
mod survey;
pub mod table;
#[cfg(test)]
mod tests;

use std::borrow::Cow;
use std::path::Path;

use fieldmark_fl::registry::{Kind, STRUCTURED};
use fieldmark_node_core::io::CommandError;
use fieldmark_node_data::{
    BatchRow, Mapping, PersonKey, cell_time_ms, is_missing_id, is_sql_null, whole_number,
};
use fieldmark_protocol::release::Threshold;
use fieldmark_results::Warning;
use fieldmark_results::traffic::{
    Feedback, FeedbackOutcome, ID_BYTES_MAX, INPUT_BYTES_MAX, RecordOutcome, Recorded, Response, Sample,
};
use fieldmark_spool::{Content, Keys, Occasion};
use fieldmark_tensors::packed;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::columns::{self, Feed};
use crate::home::{Home, now_ms};
use crate::services::handle::NodeHandle;
use consistency::Consistency;
use images::ImageFiles;
pub use images::RequestIds;
use known::Known;
use outputs::Outputs;

/// How far a time may be ahead of this machine's clock: a local time without its zone is up to 14 hours ahead.
const AHEAD_MS_MAX: u64 = 24 * 3_600_000;

/// What a model predicts.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(try_from = "String")]
pub enum Target {
    Class,
    Value,
    Text,
    Structured(Kind),
}

impl Target {
    /// Each with its name.
    pub fn all() -> impl Iterator<Item = (&'static str, Self)> {
        let structured = STRUCTURED
            .iter()
            .map(|info| (info.name, Self::Structured(info.kind)));
        [
            ("class", Self::Class),
            ("value", Self::Value),
            ("text", Self::Text),
        ]
        .into_iter()
        .chain(structured)
    }
}

impl TryFrom<String> for Target {
    type Error = String;

    fn try_from(name: String) -> Result<Self, String> {
        let names = || Vec::from_iter(Self::all().map(|(name, _)| name)).join(", ");
        Self::all()
            .find_map(|(own, target)| (own == name).then_some(target))
            .ok_or_else(|| format!("unknown target '{name:.40}'; expected one of {}", names()))
    }
}

/// What the owner of a log states about its model.
#[derive(Debug, Clone, Default)]
pub struct ModelOptions {
    /// `NAME` or `NAME@VERSION`.
    pub name: String,
    pub target: Option<Target>,
    pub classes: Vec<String>,
    /// The class of a single probability, and of the threshold.
    pub positive: Option<String>,
    pub threshold: Option<Threshold>,
    /// Applies to labels and to predicted classes.
    pub mapping: Mapping,
    /// Whether the rows replace stored ones, and the options the stored classes.
    pub replaces: bool,
    pub syntax: Syntax,
}

/// How the caller writes options, for the messages that name them.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Syntax {
    #[default]
    Flags,
    Json,
}

impl Syntax {
    /// Options, each with any placeholder or value, such as `classes A,B` or `target text`.
    fn options<const N: usize>(self, options: [&str; N]) -> [String; N] {
        options.map(
            |option| match (self, option.split_once(' ').unwrap_or((option, ""))) {
                (Self::Flags, _) => format!("--{option}"),
                (Self::Json, (key, value)) if value.starts_with(char::is_lowercase) => {
                    format!("\"{key}\": \"{value}\"")
                }
                (Self::Json, (key, _)) => format!("\"{}\"", key.replace('-', "_")),
            },
        )
    }
}

/// The columns of a log, or the cells of one of its rows.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Fields<T> {
    pub id: T,
    pub time: T,
    pub prediction: Option<T>,
    pub probabilities: Vec<T>,
    /// Lists beside a list of probabilities, which may name their classes.
    pub score_names: Vec<T>,
    /// The probability of the predicted class.
    pub confidence: Option<T>,
    pub label: Option<T>,
    pub slice: Option<T>,
    pub person: Option<T>,
    pub inputs: Vec<T>,
}

impl<T> Fields<T> {
    fn map<U>(&self, mut convert: impl FnMut(&T) -> U) -> Fields<U> {
        Fields {
            id: convert(&self.id),
            time: convert(&self.time),
            prediction: self.prediction.as_ref().map(&mut convert),
            probabilities: self.probabilities.iter().map(&mut convert).collect(),
            score_names: self.score_names.iter().map(&mut convert).collect(),
            confidence: self.confidence.as_ref().map(&mut convert),
            label: self.label.as_ref().map(&mut convert),
            slice: self.slice.as_ref().map(&mut convert),
            person: self.person.as_ref().map(&mut convert),
            inputs: self.inputs.iter().map(convert).collect(),
        }
    }
}

/// What became of logged predictions.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct LogOutcome {
    #[serde(flatten)]
    pub predictions: RecordOutcome,
    /// What became of the labels in their rows.
    pub labels: FeedbackOutcome,
    /// Reasons to doubt results on these rows. They are stored with them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<Warning>,
}

/// Stores logged rows. They are durable on return.
pub(crate) async fn store(node: &NodeHandle, content: Content) -> Result<LogOutcome, CommandError> {
    let sources = content.recorded.sources.values();
    let warnings = sources
        .flat_map(|source| source.sample.warnings.clone())
        .collect();
    let (predictions, labels) = super::ingest(node, content).await?;
    Ok(LogOutcome {
        predictions,
        labels,
        warnings,
    })
}

/// What all rows of one upload share.
#[derive(Debug)]
struct Upload {
    options: ModelOptions,
    known: Known,
    keys: Keys,
    persons: PersonKey,
    at_ms: u64,
}

/// How rows with the same columns are read.
#[derive(Debug)]
struct Layout {
    names: Fields<String>,
    outputs: Outputs,
    /// Present if inputs are stored as a release takes them.
    feed: Option<Feed>,
    /// Present instead if the only input is the path of an image.
    images: Option<ImageFiles>,
}

impl Layout {
    /// A row's time. If the column of the times is that of the images, it is when the file was last modified.
    fn time_ms(&self, cell: &str) -> Result<u64, String> {
        match &self.images {
            Some(images) if self.names.inputs.contains(&self.names.time) => images.modified_ms(cell),
            _ => cell_time_ms(cell),
        }
    }

    fn id<'c>(&self, cell: &'c str) -> Result<Cow<'c, str>, String> {
        match &self.images {
            Some(images) if self.names.inputs.contains(&self.names.id) => images.id(cell).map(Cow::Owned),
            _ => Ok(cell.into()),
        }
    }
}

impl Upload {
    fn new(home: &Home, options: ModelOptions, known: Known) -> Self {
        Self {
            options,
            known,
            keys: Keys::new(&home.dataset_secret),
            persons: PersonKey::new(&home.dataset_secret),
            at_ms: now_ms(),
        }
    }

    /// `table` is the path of a log that the command line reads. Only such a log may name image files.
    fn layout(&self, names: Fields<String>, table: Option<&Path>) -> Result<Layout, String> {
        let signature = self.known.signature.as_ref().filter(|_| !names.inputs.is_empty());
        let images = (signature.zip(table).filter(|_| names.inputs.len() == 1))
            .and_then(|(signature, table)| ImageFiles::new(signature, table));
        Ok(Layout {
            outputs: Outputs::new(&self.options, &self.known, &names)?,
            feed: signature
                .filter(|_| images.is_none())
                .map(|signature| Feed::new(&names.inputs, signature))
                .transpose()?,
            images,
            names,
        })
    }

    fn content(&self, layout: &Layout) -> Content {
        Content {
            recorded: Recorded {
                models: vec![layout.outputs.model.clone()],
                logged_at_ms: Some(self.at_ms),
                replaces: self.options.replaces,
                ..Recorded::default()
            },
            feedback: Vec::new(),
        }
    }

    /// Adds a row and returns about how many bytes that took, or says what is wrong with it and adds nothing.
    fn add(
        &self,
        layout: &Layout,
        row: &Fields<Cow<'_, str>>,
        place: BatchRow,
        content: &mut Content,
        consistency: Option<&mut Consistency>,
    ) -> Result<usize, String> {
        let (model, mapping) = (&layout.outputs.model, &self.options.mapping);
        let written = layout.id(&row.id)?;
        let request = name("id", &written)?
            .filter(|id| !is_missing_id(id))
            .ok_or("the id is missing")?;
        let at_ms = layout.time_ms(&row.time)?;
        if at_ms > self.at_ms + AHEAD_MS_MAX {
            return Err(format!("the time '{:.40}' is in the future", row.time));
        }
        let slice = name("slice", row.slice.as_deref().unwrap_or_default())?;
        let output = layout.outputs.read(row, mapping)?;
        let label = match layout.names.label.as_ref().zip(row.label.as_ref()) {
            Some((column, cell)) => layout.outputs.label(column, cell, mapping)?,
            None => None,
        };
        // A label has its prediction's time, so that logging it again never undoes a correction.
        let label = label.map(|label| Feedback {
            id: request.to_owned(),
            row: (place.rows > 1).then_some(place.row),
            model: Some(model.name.clone()),
            predicted_at_ms: Some(at_ms),
            at_ms,
            ..label
        });
        label.as_ref().map(Feedback::check).transpose()?;
        let (input, outlying) = self.input(layout, &row.inputs)?;
        let id = self
            .keys
            .id(request, &model.title(), place.row, Occasion::Logged { at_ms });
        let texts = 2 * request.len() + output.answer.len() + row.label.as_deref().map_or(0, str::len);
        let bytes = size_of::<Sample>() + texts + input.len() + size_of_val(output.probabilities.as_slice());
        if let Some(consistency) = consistency {
            consistency.add(&layout.outputs, &output);
        }
        content.recorded.samples.push(Sample {
            id,
            model: model.id,
            request: request.to_owned(),
            row: place.row,
            rows: place.rows,
            at_ms,
            slice: slice.map(str::to_owned),
            person: row.person.as_ref().and_then(|person| self.persons.person(person)),
            draw: self.keys.draw(&id),
            rate_ppm: 1_000_000,
            outlying,
            input,
        });
        content.recorded.responses.push(Response {
            id,
            answer: output.answer,
            probabilities: output.probabilities,
        });
        content.feedback.extend(label);
        Ok(bytes)
    }

    /// A row's packed inputs, and their bin in the model's drift reference.
    fn input(&self, layout: &Layout, cells: &[Cow<'_, str>]) -> Result<(Vec<u8>, Option<u16>), String> {
        let tensors = match (cells, &layout.images, &layout.feed) {
            ([], ..) => return Ok((Vec::new(), None)),
            ([path], Some(images), _) => images.tensors(path)?,
            (.., Some(feed)) => feed.tensors(cells)?,
            (.., None) => vec![columns::tensor(&layout.names.inputs, cells)],
        };
        let input = packed::encode(&tensors).filter(|input| input.len() <= INPUT_BYTES_MAX);
        let input = input.ok_or_else(|| format!("the inputs exceed {} MiB", INPUT_BYTES_MAX >> 20))?;
        Ok((
            input,
            self.known
                .bins
                .as_ref()
                .and_then(|bins| bins.of(&tensors, 1).pop()?),
        ))
    }
}

/// An id or another name; `None` if it is empty. `4711.0` is `4711`: pandas writes integers so if a value is missing.
fn name<'t>(what: &str, text: &'t str) -> Result<Option<&'t str>, String> {
    if text.len() > ID_BYTES_MAX || text.contains(char::is_control) {
        return Err(format!(
            "the {what} must have at most {ID_BYTES_MAX} bytes, without control characters"
        ));
    }
    let text = whole_number(text)
        .filter(|_| text.ends_with(".0"))
        .unwrap_or(text);
    Ok(Some(text).filter(|text| !text.is_empty() && !is_sql_null(text)))
}
