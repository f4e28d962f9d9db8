//! `POST …/infer`: JSON, or JSON and binary data behind it.

use std::io::Write as _;
use std::time::Instant;

use axum::body::Body;
use axum::extract::{Request as HttpRequest, State};
use axum::http::header::{ACCEPT_ENCODING, CONTENT_ENCODING, CONTENT_TYPE};
use axum::http::{HeaderMap, HeaderName, HeaderValue};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use fieldmark_tensors::json::{
    AnswerHead, Form, InferRequest, InputTensor, OutputTensor, Source, parse_request, write_answer,
};
use fieldmark_tensors::{Arena, Datatype, Elements, Parameter, SHARED_BYTES_MIN, Tensor, binary, byte_count};
use flate2::Compression;
use flate2::write::{GzEncoder, ZlibEncoder};
use tracing::Instrument as _;

use super::Target;
use super::answer::Pieces;
use super::body::{Reader, check_type};
use crate::memory::Reservation;
use crate::options::Shared;
use crate::outputs::{self, Encoding};
use crate::{Failure, InferResponse, Request, Tag, Wanted, persons};

/// Where the JSON ends and binary data begins.
const HEAD_LENGTH: HeaderName = HeaderName::from_static("inference-header-content-length");
/// How many values of a request were categories that the model does not know.
pub(super) const UNKNOWN_CATEGORIES: HeaderName = HeaderName::from_static("x-fieldmark-unknown-categories");
/// JSON beyond this is read and written where it holds up nobody.
pub(crate) const INLINE_BYTES_MAX: usize = 256 * 1024;
/// Longest name of a trace.
const TRACEPARENT_BYTES_MAX: usize = 64;
/// Answers shorter than this are not worth packing.
const PACKED_BYTES_MIN: usize = 1024;

/// How the outputs are to be sent.
#[derive(Debug, Clone, Default)]
struct Forms {
    /// Whether outputs that say nothing are binary.
    binary: bool,
    /// By output, where it says something.
    named: Vec<(String, bool)>,
}

impl Forms {
    fn encoding(&self, name: &str) -> Encoding {
        let named = self.named.iter().find(|(named, _)| named == name);
        match named.map_or(self.binary, |(_, binary)| *binary) {
            true => Encoding::Binary,
            false => Encoding::Json,
        }
    }
}

/// `POST /v2/models/{model}[/versions/{version}]/infer`
pub(super) async fn infer(State(shared): State<Shared>, target: Target, request: HttpRequest) -> Response {
    let span = tracing::info_span!(
        "infer",
        model = %target.model,
        version = tracing::field::Empty,
        request_id = tracing::field::Empty,
        traceparent = traceparent(request.headers()),
        status = tracing::field::Empty
    );
    let mut tag = None;
    let answered = Box::pin(answer(shared, target, request, &mut tag).instrument(span.clone())).await;
    let mut response = answered.unwrap_or_else(|failure| {
        span.in_scope(|| tracing::debug!(%failure, "request failed"));
        failure.into_response()
    });
    if let Some(tag) = tag {
        tag.write_to(response.headers_mut());
    }
    span.record("status", response.status().as_u16());
    response
}

/// Sets `tag` as soon as the request has one, so that a failure returns the id too.
async fn answer(
    shared: Shared,
    target: Target,
    request: HttpRequest,
    tag: &mut Option<Tag>,
) -> Result<Response, Failure> {
    let lease = shared
        .repository
        .lease(&target.model, target.version.as_deref())?;
    tracing::Span::current().record("version", lease.model().servable().version.as_str());
    let (parts, body) = request.into_parts();
    let head_bytes = head_length(&parts.headers)?;
    check_type(&parts.headers, &["application/json", "application/octet-stream"])?;
    let mut reader = Reader::new(&shared, &parts.headers, body)?;
    let json = match head_bytes {
        None => reader.rest().await?,
        Some(bytes) => reader.take(bytes).await?,
    };
    let held = reader.lend();
    let parse = |json: &[u8]| parse_request(json).map_err(|error| persons::unreadable(json, &error));
    let (parsed, held) = off_thread(json.len(), move || (parse(&json), held)).await?;
    reader.give_back(held);
    let parsed = parsed?;
    let (forms, has_null) = (forms(&parsed)?, parsed.has_null);
    let mut request = with_data(parsed, &mut reader, head_bytes.is_some(), lease.model().arena()).await?;
    let unknown = lease.accept(&mut request, shared.memory.reserve()).await?;
    *tag = shared.tag_request(lease.model().servable(), &mut request, &parts.headers)?;
    tracing::Span::current().record("request_id", request.id.as_str());
    // A slow client's upload is not the model's time.
    let arrived = Instant::now();
    let mut held = reader.lend();
    drop(reader);
    // An output that is not returned is not encoded.
    let encoding = |name: &str| {
        let is_returned = request.outputs.is_empty() || request.outputs.iter().any(|it| it.name == name);
        match is_returned {
            true => forms.encoding(name),
            false => Encoding::Binary,
        }
    };
    let reserved = shared.reserve_outputs(lease.model(), &request.inputs, &mut held, encoding);
    reserved.map_err(|failure| lease.model().refused(failure, arrived))?;
    let answer = lease
        .model()
        .answer_tagged(request, arrived, tag.as_ref())
        .await
        .map_err(|failure| unknown.explain(failure))?;
    // In place of the request: an answer stays in memory for as long as its client takes to read it.
    held.set(outputs::memory(&answer.outputs, |name| forms.encoding(name)))?;
    // Such a model still names a class, which a client would take for a prediction.
    if has_null && answer.outputs.iter().flat_map(Tensor::numbers).any(f64::is_nan) {
        let message = "the model returned NaN for a request with missing values (null); send values, or add an imputer to the model";
        return Err(Failure::new(crate::Kind::Model, message));
    }
    let size = answer.outputs.iter().map(|output| output.elements.bytes()).sum();
    let packing = wanted_packing(&parts.headers);
    let mut response = off_thread(size, move || written(&answer, &forms, packing, held)).await??;
    if unknown.count > 0 {
        response
            .headers_mut()
            .insert(UNKNOWN_CATEGORIES, unknown.count.into());
    }
    Ok(response)
}

/// The W3C name of the trace that a request belongs to; empty for none.
pub(crate) fn traceparent(headers: &HeaderMap) -> &str {
    let given = headers.get("traceparent").and_then(|given| given.to_str().ok());
    given
        .filter(|given| given.len() <= TRACEPARENT_BYTES_MAX)
        .unwrap_or_default()
}

/// Runs work here if it is small, else on a thread for it.
pub(crate) async fn off_thread<T: Send + 'static>(
    bytes: usize,
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, Failure> {
    if bytes <= INLINE_BYTES_MAX {
        return Ok(work());
    }
    let done = tokio::task::spawn_blocking(work).await;
    done.map_err(|_| Failure::new(crate::Kind::Internal, "the request was interrupted"))
}

fn head_length(headers: &HeaderMap) -> Result<Option<usize>, Failure> {
    let Some(given) = headers.get(HEAD_LENGTH) else {
        return Ok(None);
    };
    let bytes = given.to_str().ok().and_then(|given| given.parse().ok());
    let bytes =
        bytes.ok_or_else(|| Failure::invalid("Inference-Header-Content-Length is not a valid byte count"))?;
    Ok(Some(bytes))
}

fn forms(parsed: &InferRequest) -> Result<Forms, Failure> {
    let binary = match parsed.parameters.get("binary_data_output") {
        None => false,
        Some(value) => value
            .as_bool()
            .ok_or_else(|| Failure::invalid("the binary_data_output parameter must be true or false"))?,
    };
    let named = parsed
        .outputs
        .iter()
        .filter_map(|output| Some((output.name.clone(), output.binary_data?)));
    Ok(Forms {
        binary,
        named: named.collect(),
    })
}

/// The request with the binary data that follows its JSON.
async fn with_data(
    parsed: InferRequest,
    reader: &mut Reader,
    binary: bool,
    arena: Option<&Arena>,
) -> Result<Request, Failure> {
    let mut inputs = Vec::with_capacity(parsed.inputs.len());
    for input in parsed.inputs {
        let InputTensor {
            name,
            datatype,
            shape,
            source,
        } = input;
        let elements = match source {
            Source::Json(elements) => elements,
            Source::Binary(_) if !binary => {
                return Err(Failure::invalid(format_args!(
                    "input '{name}' has a binary_data_size, but no Inference-Header-Content-Length header marks the start of \
                     the binary data"
                )));
            }
            Source::Binary(bytes) => {
                let data = binary_data(reader, datatype, &shape, bytes, arena).await;
                data.map_err(|failure| failure.within(&format!("input '{name}'")))?
            }
        };
        inputs.push(Tensor {
            name,
            datatype,
            shape,
            elements,
        });
    }
    if binary {
        reader.end().await?;
    }
    let wanted = parsed.outputs.into_iter().map(|output| Wanted {
        name: output.name,
        classification: output.classification,
    });
    Ok(Request {
        id: parsed.id,
        parameters: without_own(parsed.parameters),
        inputs,
        outputs: wanted.collect(),
    })
}

/// The binary data of one input; much of it goes from the socket straight into shared memory.
async fn binary_data(
    reader: &mut Reader,
    datatype: Datatype,
    shape: &[i64],
    bytes: usize,
    arena: Option<&Arena>,
) -> Result<Elements, Failure> {
    let expected = byte_count(datatype, shape).map_err(Failure::invalid)?;
    if let Some(expected) = expected.filter(|expected| *expected != bytes) {
        let problem = format_args!("has {bytes} bytes of binary data, but its shape needs {expected}");
        return Err(Failure::invalid(problem));
    }
    let room = arena.filter(|_| expected.is_some() && bytes >= SHARED_BYTES_MIN);
    let Some(mut region) = room.and_then(|arena| arena.allocate(bytes)) else {
        let data = reader.take(bytes).await?;
        return binary::decode(datatype, shape, data).map_err(Failure::invalid);
    };
    let mut at = 0;
    reader
        .pour(bytes, |piece| {
            let written = region.write(at, piece);
            at += piece.len();
            written.map_err(|error| Failure::new(crate::Kind::Internal, error.to_string()))
        })
        .await?;
    Ok(Elements::Shared(vec![region]))
}

/// Parameters without those that are about the form alone.
fn without_own(mut parameters: fieldmark_tensors::Parameters) -> fieldmark_tensors::Parameters {
    parameters.remove("binary_data_output");
    parameters.retain(|_, value| !matches!(value, Parameter::Double(double) if !double.is_finite()));
    parameters
}

/// How the client wants the answer packed. Only a client that names one packing and nothing else gets it:
/// general HTTP clients list all they know, and packing floats costs more than it saves on most networks.
fn wanted_packing(headers: &HeaderMap) -> Option<&'static str> {
    match headers.get(ACCEPT_ENCODING)?.as_bytes() {
        b"gzip" => Some("gzip"),
        b"deflate" => Some("deflate"),
        _ => None,
    }
}

fn written(
    answer: &InferResponse,
    forms: &Forms,
    packing: Option<&'static str>,
    mut held: Reservation,
) -> Result<Response, Failure> {
    let mut data = Vec::new();
    let mut outputs = Vec::with_capacity(answer.outputs.len());
    for output in &answer.outputs {
        let form = if forms.encoding(&output.name) == Encoding::Binary {
            let bytes = binary::encode(&output.elements);
            let bytes = bytes.ok_or_else(|| Failure::invalid("an element is too long for binary data"))?;
            data.push(bytes.clone());
            Form::Binary(bytes.len())
        } else {
            Form::Json(&output.elements)
        };
        outputs.push(OutputTensor {
            name: &output.name,
            datatype: output.datatype,
            shape: &output.shape,
            form,
        });
    }
    let head = AnswerHead {
        model_name: &answer.model,
        model_version: &answer.version,
        id: &answer.id,
    };
    let json = write_answer(&head, &outputs).map_err(Failure::invalid)?;
    let head_length = (!data.is_empty()).then_some(json.len());
    let mut pieces: Vec<Bytes> = std::iter::once(Bytes::from(json)).chain(data).collect();
    let packing = packing.filter(|_| pieces.iter().map(Bytes::len).sum::<usize>() >= PACKED_BYTES_MIN);
    if let Some(packing) = packing {
        pieces = vec![packed(&pieces, packing)?];
    }
    held.set(pieces.iter().map(Bytes::len).sum())?;
    let mut response = Response::new(Body::new(Pieces::new(pieces, held)));
    let headers = response.headers_mut();
    let content = match head_length {
        None => "application/json",
        Some(bytes) => {
            headers.insert(HEAD_LENGTH, HeaderValue::from(bytes));
            "application/octet-stream"
        }
    };
    headers.insert(CONTENT_TYPE, HeaderValue::from_static(content));
    if let Some(packing) = packing {
        headers.insert(CONTENT_ENCODING, HeaderValue::from_static(packing));
    }
    Ok(response)
}

fn packed(pieces: &[Bytes], packing: &str) -> Result<Bytes, Failure> {
    let level = Compression::fast();
    let packed = if packing == "gzip" {
        let mut encoder = GzEncoder::new(Vec::new(), level);
        let written = pieces.iter().try_for_each(|piece| encoder.write_all(piece));
        written.and_then(|()| encoder.finish())
    } else {
        let mut encoder = ZlibEncoder::new(Vec::new(), level);
        let written = pieces.iter().try_for_each(|piece| encoder.write_all(piece));
        written.and_then(|()| encoder.finish())
    };
    let packed = packed.map_err(|error| Failure::new(crate::Kind::Internal, error.to_string()))?;
    Ok(packed.into())
}
