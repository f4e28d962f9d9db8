//! Feedback from real use: the predictions this node served, and the truth about them.
//!
//! Predictions are kept on this node only, bounded in number ([`keep`]), and not at all if the owner says so.
//! Whether one counts for the field score is decided when it is served, before anyone looks at it: by a keyed
//! hash of its id at the rate declared for the release ([`draw`]). So is the feedback window that it enters
//! ([`entry`]). Counted ones without a truth count as unlabelled. Labels given in the least-certain-first order
//! are marked and never enter a report, because that order chooses by what the model said.
//!
//! This file takes predictions, truths and rates in; [`view`] is what people look at; windows that turn
//! counted predictions into reports are [`crate::feedback`]. Byte layout of `Column::Served`:
//! `p` ‖ time in ms (8 bytes, big endian) ‖ id → prediction, `i` ‖ id → time, `r` ‖ release → rate,
//! `c` → numbers kept, `k` → key of the draw, `e` ‖ id → the window whose report it entered.

pub mod draw;
pub mod entry;
pub mod keep;
pub mod prediction;
pub mod text;
pub mod view;

use fieldmark_ledger::catalogue;
use fieldmark_protocol::machine::{Batch, Column, Read, StoreError};
use fieldmark_protocol::release::Release;
use fieldmark_protocol::{RecordId, ServedId};
use serde::{Serialize, de::DeserializeOwned};

use crate::context::{CommandResult, Context, refuse};
use crate::io::Reply;
use draw::Rate;
use entry::Filling;
use keep::Counts;

pub use entry::Entry;
pub(crate) use keep::forget;
pub use prediction::{Keeping, NewPrediction, Prediction, Truth};

/// Most bytes of an input that is kept for people to look at (as JSON); a larger one is left out.
pub const INPUT_BYTES_MAX: usize = 64 * 1024;
/// Most predictions of one command.
pub const SERVED_AT_ONCE_MAX: usize = 4_096;

const PREDICTION: u8 = b'p';
const PLACE: u8 = b'i';
const RATE: u8 = b'r';
const COUNTS: u8 = b'c';
const KEY: u8 = b'k';

pub(crate) fn key(tag: u8, rest: &[&[u8]]) -> Vec<u8> {
    std::iter::once(&[tag][..])
        .chain(rest.iter().copied())
        .flatten()
        .copied()
        .collect()
}

fn place(at_ms: u64, id: &ServedId) -> Vec<u8> {
    key(PREDICTION, &[&at_ms.to_be_bytes(), id.as_bytes()])
}

pub(crate) fn read<T: DeserializeOwned>(store: &dyn Read, key: &[u8]) -> Result<Option<T>, StoreError> {
    let Some(bytes) = store.get(Column::Served, key)? else {
        return Ok(None);
    };
    let value = serde_json::from_slice(&bytes);
    value
        .map(Some)
        .map_err(|e| StoreError::damaged(Column::Served, key, e))
}

pub(crate) fn write(writes: &mut Batch, key: Vec<u8>, value: &impl Serialize) {
    // Serialising plain owned data to memory has no way to fail.
    writes.put(Column::Served, key, serde_json::to_vec(value).unwrap_or_default());
}

/// The prediction with this id.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn prediction(store: &dyn Read, id: &ServedId) -> Result<Option<Prediction>, StoreError> {
    match read(store, &key(PLACE, &[id.as_bytes()]))? {
        Some(at_ms) => read(store, &place(at_ms, id)),
        None => Ok(None),
    }
}

/// The rate at which predictions of a release count from now on.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn rate(store: &dyn Read, release: &RecordId, keeping: &Keeping) -> Result<Rate, StoreError> {
    Ok(read(store, &key(RATE, &[release.as_bytes()]))?.unwrap_or(keeping.rate))
}

/// Declares the rate of a release; it holds for what is served afterwards.
pub(crate) fn declare(writes: &mut Batch, release: &RecordId, rate: Rate) {
    write(writes, key(RATE, &[release.as_bytes()]), &rate);
}

/// Keeps what a release answered, and tells the ids. Those that count go into the window that fills, if there is one.
pub(crate) fn serve(
    ctx: &mut Context<'_>,
    release: RecordId,
    answers: Vec<NewPrediction>,
    mut filling: Option<Filling>,
) -> CommandResult {
    let keeping = ctx.shared.policy.keeping;
    if keeping.inputs_max == 0 {
        return Ok(Ok(Reply::Served(Vec::new())));
    }
    if answers.len() > SERVED_AT_ONCE_MAX {
        let found = answers.len();
        return refuse(
            "invalid",
            format!("too many predictions in one request: found {found}, the limit is {SERVED_AT_ONCE_MAX}"),
        );
    }
    let Some(view) = catalogue::release(&ctx.view, &release)? else {
        return refuse(
            "not-found",
            format!("release {} not found on this node", release.short()),
        );
    };
    let (rate, secret) = (rate(&ctx.view, &release, &keeping)?, draw_key(ctx)?);
    let mut counts = Counts::read(&ctx.view)?;
    let (mut writes, mut ids) = (Batch::new(), Vec::new());
    for mut answer in answers {
        let Some(said) = said(&view.release, answer.text.take(), &answer.probabilities) else {
            return refuse(
                "invalid",
                "a prediction must be one of the release's labels or have one probability per label",
            );
        };
        // JSON, in which it is kept, has no word for what is not a number.
        let finite = |p: f32| if p.is_finite() { p } else { 0.0 };
        let probabilities = answer.probabilities.into_iter().map(finite).collect();
        let request_id = ServedId::new(ctx.random::<16>());
        let input = Some(answer.input).filter(|input| input.to_string().len() <= INPUT_BYTES_MAX);
        counts.all += 1;
        counts.with_input += u64::from(input.is_some());
        let counted = draw::counts(&secret, &request_id, rate);
        let window = filling.as_mut().filter(|_| counted);
        let kept = Prediction {
            request_id,
            release,
            at_ms: ctx.now,
            answer: said,
            is_free_text: text::is_free(&view.release),
            probabilities,
            input,
            outlying: answer.outlying,
            rate,
            counted,
            enters: window.and_then(|window| window.take(&mut writes, &request_id, answer.exact)),
            truth: None,
        };
        write(&mut writes, place(ctx.now, &request_id), &kept);
        write(&mut writes, key(PLACE, &[request_id.as_bytes()]), &ctx.now);
        ids.push(request_id);
    }
    counts.write(&mut writes);
    ctx.persist(writes);
    keep::prune(ctx, counts, &keeping)?;
    Ok(Ok(Reply::Served(ids)))
}

/// The answer as it is kept: what a language model wrote, else the likeliest label.
fn said(release: &Release, written: Option<String>, probabilities: &[f32]) -> Option<String> {
    match written {
        Some(written) if text::is_free(release) => Some(text::kept(written)),
        Some(label) => release.labels.contains(&label).then_some(label),
        None => release.labels.get(draw::best(probabilities)?).cloned(),
    }
}

/// The key of the draw, made once.
fn draw_key(ctx: &mut Context<'_>) -> Result<[u8; 32], StoreError> {
    if let Some(held) = read(&ctx.view, &[KEY])? {
        return Ok(held);
    }
    let secret = ctx.random::<32>();
    let mut writes = Batch::new();
    write(&mut writes, vec![KEY], &secret);
    ctx.persist(writes);
    Ok(secret)
}

/// Takes the truth about a prediction.
pub(crate) fn label(ctx: &mut Context<'_>, id: ServedId, label: String, local: bool) -> CommandResult {
    let Some(mut kept) = prediction(&ctx.view, &id)? else {
        let message = format!("served prediction {id} not found on this node; it may have been pruned");
        return refuse("not-found", message);
    };
    let Some(view) = catalogue::release(&ctx.view, &kept.release)? else {
        return refuse(
            "not-found",
            format!("release {} is no longer known to this node", kept.release.short()),
        );
    };
    if kept.is_free_text && label.len() > text::TEXT_BYTES_MAX {
        let (found, most) = (label.len(), text::TEXT_BYTES_MAX);
        return refuse(
            "invalid",
            format!("the label is {found} bytes long; the limit is {most}"),
        );
    }
    if !kept.is_free_text && !view.release.labels.contains(&label) {
        let known = &view.release.labels;
        return refuse(
            "invalid",
            format!(
                "'{label}' is not a label of {}; its labels are {known:?}",
                view.label()
            ),
        );
    }
    if view::entered(&ctx.view, &id)? {
        let message =
            format!("prediction {id} is already part of a window's report, so its label cannot be changed");
        return refuse("conflict", message);
    }
    // A truth that may be reported is not lost to a look at the least certain.
    if kept.reported_truth().is_some() && local {
        return refuse("conflict", format!("prediction {id} already has a label"));
    }
    kept.truth = Some(Truth {
        label,
        at_ms: ctx.now,
        local,
    });
    let mut writes = Batch::new();
    write(&mut writes, place(kept.at_ms, &id), &kept);
    ctx.persist(writes);
    Ok(Ok(Reply::Labelled(Box::new(kept))))
}

#[cfg(test)]
mod tests;
