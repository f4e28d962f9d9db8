//! The compact encoding of a [`Prediction`], which traffic and windows are stored in.
//!
//! Fields that rarely differ between predictions are adjacent, so that the store's compression reduces them to a few bytes.

use fieldmark_protocol::machine::{Column, StoreError};
use fieldmark_protocol::{PersonId, RecordId, ServedId};
use fieldmark_results::traffic::ServedOutput;
use prost::Message;

use super::draw::Rate;
use super::{Entry, Origin, Prediction, Provenance, Rating, Truth};

/// Everything but the id and the input.
#[derive(Clone, PartialEq, Message)]
struct Packed {
    #[prost(bytes = "vec", tag = "1")]
    model: Vec<u8>,
    #[prost(uint32, tag = "2")]
    flags: u32,
    #[prost(uint32, tag = "3")]
    rate_ppm: u32,
    #[prost(message, optional, tag = "4")]
    window: Option<Window>,
    /// 0 for a prediction of `infer`.
    #[prost(uint32, tag = "5")]
    rows: u32,
    #[prost(uint64, tag = "6")]
    input_bytes: u64,
    #[prost(string, tag = "7")]
    answer: String,
    #[prost(string, optional, tag = "8")]
    slice: Option<String>,
    #[prost(string, tag = "9")]
    request: String,
    #[prost(uint64, optional, tag = "10")]
    logged_at_ms: Option<u64>,
    #[prost(uint64, tag = "11")]
    at_ms: u64,
    #[prost(float, repeated, tag = "12")]
    probabilities: Vec<f32>,
    #[prost(bytes = "vec", tag = "13")]
    person: Vec<u8>,
    #[prost(uint32, optional, tag = "14")]
    outlying: Option<u32>,
    #[prost(string, optional, tag = "15")]
    label: Option<String>,
    #[prost(uint64, tag = "16")]
    labelled_at_ms: u64,
    #[prost(double, optional, tag = "17")]
    satisfaction: Option<f64>,
    /// When the rating was given or, without one, withdrawn.
    #[prost(uint64, optional, tag = "18")]
    rated_at_ms: Option<u64>,
    #[prost(string, optional, tag = "19")]
    comment: Option<String>,
    #[prost(fixed32, optional, tag = "20")]
    source: Option<u32>,
    #[prost(uint64, tag = "21")]
    sequence: u64,
}

#[derive(Clone, PartialEq, Message)]
struct Window {
    #[prost(string, tag = "1")]
    dataset: String,
    #[prost(uint64, tag = "2")]
    number: u64,
    #[prost(uint64, tag = "3")]
    closes_at_ms: u64,
    #[prost(bool, tag = "4")]
    too_large: bool,
}

pub(super) fn encode(kept: &Prediction) -> Vec<u8> {
    let (origin, truth) = (kept.origin.as_ref(), kept.truth.as_ref());
    let flags = [
        kept.counted,
        kept.is_unanswered,
        kept.is_free_text,
        kept.output == ServedOutput::Value,
        kept.output == ServedOutput::Other,
        truth.is_some_and(|truth| truth.local),
        truth.is_some_and(|truth| truth.by_position),
        truth.is_some_and(|truth| truth.is_mark),
        kept.output == ServedOutput::Structured,
        kept.provenance().has_conflicting_label,
        kept.provenance().has_inherited_label,
    ];
    let packed = Packed {
        model: kept.release.as_bytes().to_vec(),
        flags: (0..).zip(flags).map(|(bit, flag)| u32::from(flag) << bit).sum(),
        rate_ppm: kept.rate.ppm(),
        window: kept.enters.as_ref().map(|entry| Window {
            dataset: entry.dataset.clone(),
            number: entry.window,
            closes_at_ms: entry.closes_at_ms,
            too_large: entry.too_large,
        }),
        rows: origin.map_or(0, |origin| origin.rows.max(1).into()),
        input_bytes: kept.input_bytes(),
        answer: kept.answer.clone(),
        slice: kept.slice.clone(),
        request: origin.map(|origin| origin.id.clone()).unwrap_or_default(),
        logged_at_ms: origin.and_then(|origin| origin.logged_at_ms),
        at_ms: kept.at_ms,
        probabilities: kept.probabilities.clone(),
        person: kept
            .person
            .map(|person| person.as_bytes().to_vec())
            .unwrap_or_default(),
        outlying: kept.outlying.map(u32::from),
        label: truth.map(|truth| truth.label.clone()),
        labelled_at_ms: truth.map_or(0, |truth| truth.at_ms),
        satisfaction: kept.rating.map(|rating| rating.satisfaction),
        rated_at_ms: kept.rated_at_ms(),
        comment: kept.comment.clone(),
        source: kept.provenance().source,
        sequence: kept.provenance().sequence,
    };
    packed.encode_to_vec()
}

/// Decodes the prediction `id`, which was found under `key`.
pub(super) fn decode(key: &[u8], id: &[u8], value: &[u8]) -> Result<Prediction, StoreError> {
    unpack(id, value).ok_or_else(|| StoreError::damaged(Column::Served, key, "not a stored prediction"))
}

fn unpack(id: &[u8], value: &[u8]) -> Option<Prediction> {
    let packed = Packed::decode(value).ok()?;
    let [
        counted,
        is_unanswered,
        is_free_text,
        is_value,
        is_other,
        local,
        by_position,
        is_mark,
        is_structured,
        has_conflicting_label,
        has_inherited_label,
    ] = std::array::from_fn(|bit| packed.flags >> bit & 1 == 1);
    Some(Prediction {
        request_id: ServedId::from_slice(id).ok()?,
        release: RecordId::from_slice(&packed.model).ok()?,
        at_ms: packed.at_ms,
        answer: packed.answer,
        is_free_text,
        output: match (is_value, is_other) {
            (true, _) => ServedOutput::Value,
            (_, true) => ServedOutput::Other,
            _ if is_structured => ServedOutput::Structured,
            _ => ServedOutput::Text,
        },
        probabilities: packed.probabilities,
        input: None,
        outlying: packed.outlying.and_then(|bin| bin.try_into().ok()),
        rate: Rate::from_ppm(packed.rate_ppm).ok()?,
        counted,
        enters: packed.window.map(|window| Entry {
            dataset: window.dataset,
            window: window.number,
            closes_at_ms: window.closes_at_ms,
            too_large: window.too_large,
        }),
        truth: packed.label.map(|label| Truth {
            label,
            at_ms: packed.labelled_at_ms,
            local,
            by_position,
            is_mark,
        }),
        is_unanswered,
        origin: (packed.rows > 0).then_some(Origin {
            id: packed.request,
            row: u16::from_be_bytes(*id.last_chunk()?),
            rows: packed.rows.try_into().ok()?,
            input_bytes: packed.input_bytes,
            logged_at_ms: packed.logged_at_ms,
            provenance: Provenance {
                source: packed.source,
                sequence: packed.sequence,
                has_conflicting_label,
                has_inherited_label,
            },
        }),
        slice: packed.slice,
        rating: (packed.satisfaction.zip(packed.rated_at_ms))
            .map(|(satisfaction, at_ms)| Rating { satisfaction, at_ms }),
        withdrawn_at_ms: packed.rated_at_ms.filter(|_| packed.satisfaction.is_none()),
        comment: packed.comment,
        person: packed.person.first_chunk().copied().map(PersonId::new),
    })
}
