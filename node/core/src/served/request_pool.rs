//! The request pool of each model: the copy of its traffic that private tasks may read, as a dataset or when a series is joined.
//!
//! Unlike in the traffic store, no request displaces another. A full pool keeps only the requests with smaller draws, and then refuses
//! a reader who asks for more, so what a reader gets of one request never depends on the others. A pool holds no served response,
//! rating, mark or label in least-confident-first order. Requests arrive only through [`super::entry`], which applies the rule for
//! refitted models. `docs/explanation/privacy-traffic.md` has the argument.

use fieldmark_api::traffic_rate::TrafficRate;
use fieldmark_protocol::ServedId;
use fieldmark_protocol::machine::{Read, StoreError};
use fieldmark_results::Remedy;
use fieldmark_results::traffic::{Feedback, ServedModel, is_sampled, request_row};

use super::early::{self, Early};
use super::entry::Arrival;
use super::labels::Classes;
use super::{INPUT_BYTES_MAX, Prediction, Truth, refitted};
use crate::kernel::context::Context;
use crate::kernel::output::CommandError;

pub(super) mod storage;

use storage::{Load, PoolId, Pooled, expired_before_ms};

/// The longest label that waits for its request. Any class or number fits. A limit on their total would let one displace another.
const WAITING_LABEL_BYTES_MAX: usize = 512;

/// The name of the pool that takes a model's requests. All versions share one, and a refitted model has its parent's.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn name_of(store: &dyn Read, model: &ServedModel) -> Result<String, StoreError> {
    let names = refitted::other_names(store, model)?;
    Ok(refitted::parent_name(model, names.as_deref()).to_owned())
}

/// Refuses a rate at which a pool no longer holds every request.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn check_rate(
    store: &dyn Read,
    name: &str,
    rate: TrafficRate,
) -> Result<Result<(), CommandError>, StoreError> {
    let level = Load::read(store, PoolId::of(name))?.level;
    if u32::from(rate.halvings()) >= level {
        return Ok(Ok(()));
    }
    let kept = TrafficRate::halved(level.try_into().unwrap_or(u8::MAX));
    let message = format!(
        "the requests to '{name}' have exceeded half of serving.bytes_max, so the node keeps only a sample of them for private \
         tasks"
    );
    let rate = kept.to_string();
    Ok(Err(
        CommandError::new("refused", message).with(Remedy::LowerTrafficRate { rate })
    ))
}

/// Visits the requests of a pool at a rate, in the order of their hashed ids, unless they were stored before `after_ms`. An input is
/// empty if it is missing or too large. After a refusal, the caller must discard what it has visited.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged, or what `visit` returns.
pub fn each(
    store: &dyn Read,
    name: &str,
    rate: TrafficRate,
    after_ms: u64,
    mut visit: impl FnMut(Prediction, Vec<u8>) -> Result<(), StoreError>,
) -> Result<Result<(), CommandError>, StoreError> {
    if let Err(refusal) = check_rate(store, name, rate)? {
        return Ok(Err(refusal));
    }
    storage::each(store, PoolId::of(name), |pooled| {
        if !pooled.is_drawn(rate) || pooled.request.stored_at_ms() < after_ms {
            return Ok(());
        }
        let input = pooled.input(store)?;
        visit(pooled.request, input)
    })?;
    // A running node may have filled the pool meanwhile.
    check_rate(store, name, rate)
}

/// Whether a pool has a request with this prefix that was not stored before `after_ms`.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn has(store: &dyn Read, prefix: &[u8], after_ms: u64) -> Result<bool, StoreError> {
    Ok(!storage::present(store, prefix, after_ms)?.is_empty())
}

/// A pool's copy of a prediction.
pub(super) fn get(ctx: &Context<'_>, id: &ServedId) -> Result<Option<Prediction>, StoreError> {
    let found = storage::present(&ctx.view, &request_row(id), expired_before_ms(ctx))?;
    let mut requests = found.into_iter().map(|pooled| pooled.request);
    Ok(requests.find(|request| request.request_id == *id))
}

/// Copies a request into the pool `name`. Offering it again changes nothing. `secret` is the key of the pool's draw.
pub(super) fn offer(
    ctx: &mut Context<'_>,
    (name, secret): (&str, &[u8; 32]),
    kept: &Prediction,
    arrival: Arrival<'_>,
    classes: &mut Classes,
) -> Result<(), StoreError> {
    let (pool, row) = (PoolId::of(name), request_row(&kept.request_id));
    let level = level_of(secret, &row);
    if !is_sampled(arrival.draw, kept.rate.ppm()) || level < Load::read(&ctx.view, pool)?.level {
        return Ok(());
    }
    let is_too_large = arrival.input.len() > INPUT_BYTES_MAX;
    let input: &[u8] = if is_too_large { &[] } else { arrival.input };
    let mut new = Pooled {
        pool,
        request: copy_of(kept, arrival.upload_ms),
        draw: arrival.draw,
        level,
        bytes: 0,
        reused_at_ms: None,
        is_too_large,
    };
    if let Some(mut old) = Pooled::read(&ctx.view, &row, pool)? {
        if old.request.stored_at_ms() >= expired_before_ms(ctx) {
            if old.request.request_id == kept.request_id {
                return amend(ctx, old, (new, input), arrival.replaces, classes);
            }
            let has_same_input = !input.is_empty() && old.input(&ctx.view)? == input;
            if kept.is_log_of(&old.request, has_same_input) {
                old.request.truth = old.request.truth.take().or(new.request.truth);
                old.update(ctx);
                return Ok(());
            } else if kept.at_ms <= old.request.at_ms {
                return Ok(());
            } else if old.request.has_feedback() {
                old.reused_at_ms = Some(old.reused_at_ms.unwrap_or(u64::MAX).min(kept.at_ms));
                old.update(ctx);
                return Ok(());
            }
        }
        old.delete(ctx)?;
    }
    early::claim(ctx, Early::Pool, &mut new.request, classes)?;
    new.insert(ctx, input)
}

/// Gives a label to the entries of a row, or keeps it for a request that may still come. Returns whether an entry took it.
pub(super) fn give(
    ctx: &mut Context<'_>,
    row: &[u8],
    item: &Feedback,
    classes: &mut Classes,
) -> Result<bool, StoreError> {
    if item.label.is_none() {
        return Ok(false);
    }
    let item = &Feedback {
        satisfaction: None,
        withdraws_rating: false,
        comment: None,
        ..item.clone()
    };
    let mut entries = Vec::new();
    for pooled in storage::present(&ctx.view, row, expired_before_ms(ctx))? {
        if classes.is_for(&ctx.view, &pooled.request, item)? {
            entries.push(pooled);
        }
    }
    let models = Vec::from_iter(entries.iter().map(|pooled| pooled.request.release));
    let mut is_taken = false;
    for mut pooled in entries {
        // Models with different classes may have received the same id.
        let mut is_ambiguous = false;
        for other in models.iter().filter(|other| **other != pooled.request.release) {
            is_ambiguous |= !matches!(classes.spelled(&ctx.view, &pooled.request, item)?, Ok(Some(_)))
                || classes.is_contested(&ctx.view, [pooled.request.release, *other], item)?;
        }
        if !is_ambiguous
            && pooled.request.is_meant_by(item, pooled.reused_at_ms)
            && classes.attach(&ctx.view, &mut pooled.request, item)?
        {
            pooled.update(ctx);
            is_taken = true;
        }
    }
    let may_come = models.is_empty() || item.predicted_at_ms.is_some();
    let is_short = item
        .label
        .as_ref()
        .is_some_and(|label| label.len() <= WAITING_LABEL_BYTES_MAX);
    // A label in a logged row has the time of its prediction, and comes again with it.
    if !is_taken && may_come && is_short && item.predicted_at_ms != Some(item.at_ms) {
        early::keep(ctx, Early::Pool, row, item)?;
    }
    Ok(is_taken)
}

/// Sets the label of a pool's copy of a prediction. A mark only removes the earlier label.
pub(super) fn relabel(ctx: &mut Context<'_>, kept: &Prediction) -> Result<(), StoreError> {
    // Which requests get a label in least-confident-first order depends on all of them.
    if kept.truth.as_ref().is_some_and(|truth| truth.local) {
        return Ok(());
    }
    let truth: Option<Truth> = kept.truth.clone().filter(|truth| !truth.is_mark);
    for mut pooled in storage::present(&ctx.view, &request_row(&kept.request_id), expired_before_ms(ctx))? {
        if pooled.request.request_id == kept.request_id || pooled.request.is_log_of(kept, false) {
            pooled.request.truth.clone_from(&truth);
            pooled.update(ctx);
        }
    }
    Ok(())
}

/// Erases the requests with a prefix that `which` selects, and returns how many entries.
pub(super) fn erase(
    ctx: &mut Context<'_>,
    prefix: &[u8],
    which: impl Fn(&Prediction) -> bool,
) -> Result<usize, StoreError> {
    let mut found = storage::starting_with(&ctx.view, prefix)?;
    found.retain(|pooled| which(&pooled.request));
    for pooled in &found {
        pooled.delete(ctx)?;
    }
    Ok(found.len())
}

/// The number of leading zeros of a row's draw. That is independent of the draw that samples it for windows.
fn level_of(secret: &[u8; 32], row: &[u8]) -> u32 {
    let hash = blake3::keyed_hash(secret, &[b"request pool draw\0".as_slice(), row].concat());
    u64::from_be_bytes(hash.as_bytes().first_chunk().copied().unwrap_or_default()).leading_zeros()
}

/// A request without what other requests decide: its position in a log, and the time at which its batch was stored.
fn copy_of(kept: &Prediction, upload_ms: Option<u64>) -> Prediction {
    let mut copy = Prediction {
        enters: None,
        rating: None,
        comment: None,
        withdrawn_at_ms: None,
        ..kept.without_served_response()
    };
    if let Some(origin) = &mut copy.origin {
        origin.logged_at_ms = upload_ms;
        origin.provenance = super::Provenance::default();
    }
    copy
}

/// Handles a prediction that has an entry. A log may add what the entry lacks, or correct it. Of a chat's tool loop, the last call stays.
fn amend(
    ctx: &mut Context<'_>,
    old: Pooled,
    (new, input): (Pooled, &[u8]),
    replaces: bool,
    classes: &mut Classes,
) -> Result<(), StoreError> {
    let (first, again) = (&old.request, new.request);
    let is_log = first.is_logged() && again.is_logged();
    let is_corrected = is_log && replaces;
    let is_later_call = first.is_free_text && again.at_ms > first.at_ms;
    let mut request = first.clone();
    if is_corrected {
        request = again.clone();
        classes.inherit(&ctx.view, &mut request, first)?;
        request.origin.clone_from(&first.origin);
    }
    if is_log {
        request.person = request.person.or(first.person).or(again.person);
        request.slice = request.slice.or_else(|| first.slice.clone()).or(again.slice);
        request.truth = request.truth.or(again.truth);
    }
    let old_input = old.input(&ctx.view)?;
    let takes_input = (new.is_too_large || !input.is_empty())
        && (is_corrected || is_later_call || is_log && old_input.is_empty());
    if request == *first && !takes_input {
        return Ok(());
    }
    old.delete(ctx)?;
    let amended = Pooled {
        request,
        is_too_large: if takes_input {
            new.is_too_large
        } else {
            old.is_too_large
        },
        ..old
    };
    amended.insert(ctx, if takes_input { input } else { old_input.as_slice() })
}
