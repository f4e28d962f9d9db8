//! Recording of production traffic: the id, slice and persons of a request, and the traits through which samples and labels leave
//! the server.

use std::fmt;
use std::sync::Arc;

use axum::http::{HeaderMap, HeaderName, HeaderValue};
use fieldmark_results::traffic::{Feedback, FeedbackOutcome, ID_BYTES_MAX, QUERY};
use fieldmark_tensors::{Parameter, Tensor};

use crate::options::Shared;
use crate::rest::off_thread;
use crate::{Failure, Persons, Request, Servable, persons};

/// The header, or gRPC metadata, with the id of a request.
pub(crate) const REQUEST_ID: HeaderName = HeaderName::from_static("x-request-id");
const SLICE: HeaderName = HeaderName::from_static("x-fieldmark-slice");
const PERSON: HeaderName = HeaderName::from_static("x-fieldmark-person");
/// Recording a row takes about as long as recording this many bytes.
const ROW_BYTES: usize = 1024;
/// The most passages of a ranking that are stored, which is more than any metric reads.
const RANKED_MAX: usize = 1_000;

/// How a request is identified. All texts have 1 to 256 bytes and no control characters.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Tag {
    /// The caller's id, or a generated one.
    pub id: String,
    /// The slice that the caller named.
    pub slice: Option<String>,
    /// The persons that the caller named. Only keyed hashes of them may be stored.
    pub persons: Persons,
}

/// Records the outputs for a sampled request. It is dropped without a call if the request fails.
pub type Respond = Box<dyn FnOnce(&[Tensor]) + Send + Sync>;

/// The same for a completion. It receives the assistant's message for each prompt, or a Response.
pub type RespondChat = Box<dyn FnOnce(&[serde_json::Value]) + Send + Sync>;

/// Records the requests to one model. Neither it nor its [`Respond`] may block.
pub trait Recorder: fmt::Debug + Send + Sync + 'static {
    /// Samples a valid request, with its inputs in the model's order, before the model runs. `None` if no row is sampled.
    fn record(self: Arc<Self>, tag: &Tag, inputs: &[Tensor]) -> Option<Respond>;

    /// The same for the JSON `body` of a request to an OpenAI route. `prompts` holds its last user message, or its prompts.
    fn record_chat(self: Arc<Self>, tag: &Tag, prompts: Tensor, body: &str) -> Option<RespondChat>;
}

/// Turns recording on for a server, and receives its labels.
pub trait FeedbackStore: fmt::Debug + Send + Sync + 'static {
    /// An id for a request that has none.
    fn new_id(&self) -> String;

    /// Stores or queues labels and ratings durably. It may block.
    ///
    /// # Errors
    /// If it can do neither.
    fn store(&self, items: Vec<Feedback>) -> Result<FeedbackOutcome, Failure>;

    /// Stores or queues the JSON body of `POST /v1/predictions` durably. The outcome counts `queued` rows, if any. It may block.
    ///
    /// # Errors
    /// If any row is invalid, or it can do neither.
    fn log(&self, body: &[u8]) -> Result<serde_json::Value, Failure>;

    /// Its metrics.
    fn counts(&self) -> RecordingCounts;
}

/// The metrics of a server that records.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct RecordingCounts {
    /// Rows sampled, including those that were dropped.
    pub samples: u64,
    /// Samples that could not be written.
    pub dropped: u64,
    /// The size of what waits for the node.
    pub spool_bytes: u64,
    /// Present if the node is on another machine.
    pub forwarding: Option<ForwardingCounts>,
}

/// The metrics of a server that forwards its spool.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct ForwardingCounts {
    /// Whether the last attempt reached the node.
    pub is_up: bool,
    /// Predictions and labels that the node has acknowledged.
    pub forwarded: u64,
    /// Failed attempts.
    pub failures: u64,
    /// Files in the spool whose content the node has refused.
    pub refused_files: u64,
}

impl Shared {
    /// The tag of a request, if this server records. An `id`, `slice` or `person` in the body takes precedence over the headers, and
    /// an empty one counts as absent.
    pub(crate) fn tag(
        &self,
        id: &str,
        [slice, person]: [Option<Parameter>; 2],
        headers: &HeaderMap,
    ) -> Result<Option<Tag>, Failure> {
        let Some(store) = &self.options.feedback else {
            return Ok(None);
        };
        let header = |name| headers.get(name).map(HeaderValue::as_bytes);
        let named =
            |what: &str, parameter, name| given(what, &parameter_text(what, parameter)?, header(name));
        Ok(Some(Tag {
            slice: named("slice", slice, SLICE)?,
            persons: Persons::All(named(persons::PARAMETER, person, PERSON)?),
            id: given("request id", id, header(REQUEST_ID))?.unwrap_or_else(|| store.new_id()),
        }))
    }

    /// The same for a request of the Open Inference Protocol, whose id becomes that of the tag. Its persons are removed also if this
    /// server does not record, and a column of them takes precedence.
    pub(crate) fn tag_request(
        &self,
        servable: &Servable,
        request: &mut Request,
        headers: &HeaderMap,
    ) -> Result<Option<Tag>, Failure> {
        let column = persons::take_column(servable, &mut request.inputs)?;
        let named = ["slice", persons::PARAMETER].map(|name| request.parameters.remove(name));
        let Some(mut tag) = self.tag(&request.id, named, headers)? else {
            return Ok(None);
        };
        if let Some(column) = column {
            tag.persons = column;
        }
        request.id.clone_from(&tag.id);
        Ok(Some(tag))
    }
}

fn parameter_text(what: &str, parameter: Option<Parameter>) -> Result<String, Failure> {
    match parameter {
        None => Ok(String::new()),
        Some(Parameter::Text(text)) => Ok(text),
        Some(Parameter::Int(number)) => Ok(number.to_string()),
        Some(Parameter::Uint(number)) => Ok(number.to_string()),
        Some(_) => Err(Failure::invalid(format_args!(
            "the {what} parameter must be a string or a whole number"
        ))),
    }
}

/// The checked text from the body, or else from the `fallback`. An error does not quote it.
pub(crate) fn given(what: &str, in_body: &str, fallback: Option<&[u8]>) -> Result<Option<String>, Failure> {
    let text = match fallback.filter(|_| in_body.is_empty()) {
        Some(bytes) => str::from_utf8(bytes).ok(),
        None => Some(in_body),
    };
    match text.filter(|text| text.len() <= ID_BYTES_MAX && !text.contains(char::is_control)) {
        Some("") => Ok(None),
        Some(text) => Ok(Some(text.to_owned())),
        None => Err(Failure::invalid(format_args!(
            "the {what} must be UTF-8 text of at most {ID_BYTES_MAX} bytes, without control characters"
        ))),
    }
}

impl Tag {
    /// Returns the id to the caller.
    pub(crate) fn write_to(&self, headers: &mut HeaderMap) {
        if let Ok(id) = HeaderValue::from_bytes(self.id.as_bytes()) {
            headers.insert(REQUEST_ID, id);
        }
    }
}

/// A measure of the work to record tensors, in bytes.
fn work(tensors: &[Tensor]) -> usize {
    let rows = tensors
        .first()
        .and_then(|tensor| usize::try_from(*tensor.shape.first()?).ok());
    let bytes: usize = tensors.iter().map(|tensor| tensor.elements.bytes()).sum();
    bytes.saturating_add(rows.unwrap_or(1).saturating_mul(ROW_BYTES))
}

/// Samples a request: on this task if it is small, or else where it delays no other request.
pub(crate) async fn sample(
    recorder: &Arc<dyn Recorder>,
    tag: &Tag,
    inputs: &[Tensor],
) -> Result<Option<Respond>, Failure> {
    let (recorder, work) = (Arc::clone(recorder), work(inputs));
    if work <= crate::rest::INLINE_BYTES_MAX {
        return Ok(recorder.record(tag, inputs));
    }
    let (tag, inputs) = (tag.clone(), inputs.to_vec());
    off_thread(work, move || recorder.record(&tag, &inputs)).await
}

/// Records the outputs in the same way.
pub(crate) async fn respond(respond: Respond, outputs: Vec<Tensor>) -> Result<Vec<Tensor>, Failure> {
    let record = |outputs: Vec<Tensor>| {
        respond(&outputs);
        outputs
    };
    off_thread(work(&outputs), move || record(outputs)).await
}

/// Samples a request to rank documents, as one record.
pub(crate) async fn sample_query(
    recorder: &Arc<dyn Recorder>,
    tag: &Tag,
    query: &str,
    documents: &[impl AsRef<str> + Sync],
) -> Result<Option<Respond>, Failure> {
    let texts = Vec::from_iter(std::iter::once(query).chain(documents.iter().map(AsRef::as_ref)));
    let input = Tensor::texts(QUERY, [i64::try_from(texts.len()).unwrap_or(i64::MAX)], texts);
    sample(recorder, tag, &[input]).await
}

/// Records its ranking, from the score of each document.
pub(crate) fn respond_ranking(respond: Respond, scores: &[f64]) {
    let mut ranked = Vec::from_iter(scores.iter().enumerate());
    ranked.sort_by(|one, other| other.1.total_cmp(one.1));
    let hits = ranked
        .iter()
        .take(RANKED_MAX)
        .map(|(index, score)| serde_json::json!({ "index": index, "score": score }));
    respond(&[Tensor::texts(
        "ranking",
        [1],
        [serde_json::Value::from_iter(hits).to_string()],
    )]);
}
