//! The predictions that this node and its servers made, and the feedback on them. They never leave the node.
//!
//! A request is stored before its model responds, and whether it is sampled ([`draw`]) and which feedback window it enters
//! ([`entry`]) never depend on the response. Labels given in least-confident-first order are marked and never reported.
//!
//! This file stores the requests of `fieldmark infer` ([`keep`] limits them), [`traffic`] those of servers and logs, and [`labels`] the
//! feedback. [`view`] reads them, and [`crate::series::feedback`] turns them into reports. Private tasks read only the copies in windows
//! and in the [`request_pool`].
//!
//! Layout of `Column::Served`: `p` ‖ time in ms (8 bytes, big endian) ‖ id → prediction of `infer`, `i` ‖ id → its time,
//! `m` ‖ id → served model, `c` → counts, `k` → key of the draw, `e` ‖ id → the window that
//! reported it.

pub mod alerts;
pub mod draw;
pub mod drift;
mod early;
pub mod entry;
pub mod keep;
pub mod labelling;
pub mod labels;
pub mod migration;
mod packed;
pub mod prediction;
pub mod refitted;
pub mod report;
pub mod request_pool;
pub mod selection;
pub mod sources;
pub mod text;
pub mod totals;
pub mod traffic;
pub mod view;

use fieldmark_api::traffic::Labelling;
use fieldmark_ledger::catalogue;
use fieldmark_protocol::machine::{Batch, Column, Read, StoreError};
use fieldmark_protocol::{RecordId, ServedId};
use fieldmark_results::traffic::{Feedback, ROWS_MAX, Recorded, ServedModel, ServedOutput};
use serde::{Serialize, de::DeserializeOwned};

use crate::kernel::context::{CommandResult, Context, not_found, refuse};
use crate::kernel::output::Reply;
use crate::kernel::table::Table;
use crate::privacy::own_sums;
use entry::Windows;
use keep::Counts;

pub use crate::kernel::retention::Keeping;
pub use entry::Entry;
pub(crate) use keep::forget;
pub use prediction::{NewRequest, Origin, Prediction, Provenance, Rating, RequestOrder, Truth};

/// Most bytes of an input that is kept for people to look at (as JSON); a larger one is left out.
pub const INPUT_BYTES_MAX: usize = 64 * 1024;
/// Most predictions of one command.
pub const SERVED_AT_ONCE_MAX: usize = ROWS_MAX;

const PREDICTION: u8 = b'p';
const PLACE: u8 = b'i';
const MODELS: Table<ServedModel> = Table::new(Column::Served, b"m");
const COUNTS: u8 = b'c';
const KEY: u8 = b'k';

pub(crate) fn key(tag: u8, rest: &[&[u8]]) -> Vec<u8> {
    let mut key = Vec::with_capacity(1 + rest.iter().map(|part| part.len()).sum::<usize>());
    key.push(tag);
    rest.iter().for_each(|part| key.extend_from_slice(part));
    key
}

/// The number that follows the first byte of a key.
fn time_in(key: &[u8]) -> u64 {
    (key.get(1..).and_then(<[u8]>::first_chunk).copied()).map_or(0, u64::from_be_bytes)
}

fn place(at_ms: u64, id: &ServedId) -> Vec<u8> {
    key(PREDICTION, &[&at_ms.to_be_bytes(), id.as_bytes()])
}

pub(crate) fn read<T: DeserializeOwned>(store: &dyn Read, key: &[u8]) -> Result<Option<T>, StoreError> {
    Table::new(Column::Served, b"").get(store, key)
}

pub(crate) fn write(writes: &mut Batch, key: Vec<u8>, value: &impl Serialize) {
    Table::new(Column::Served, b"").put(writes, &key, value);
}

/// Decodes a prediction that is stored as JSON.
fn decode(at: &[u8], value: &[u8]) -> Result<Prediction, StoreError> {
    let mut kept: Prediction = Table::new(Column::Served, b"").decode(at, value)?;
    // Earlier releases stored only the empty label for "incorrect".
    kept.truth
        .iter_mut()
        .for_each(|truth| truth.is_mark |= truth.label.is_empty());
    Ok(kept)
}

/// The prediction with this id.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn prediction(store: &dyn Read, id: &ServedId) -> Result<Option<Prediction>, StoreError> {
    if let Some(recorded) = traffic::stored(store, id)? {
        return Ok(Some(recorded));
    }
    let at = match read(store, &key(PLACE, &[id.as_bytes()]))? {
        Some(at_ms) => place(at_ms, id),
        None => key(migration::OLD_TRAFFIC, &[id.as_bytes()]),
    };
    (store.get(Column::Served, &at)?)
        .map(|value| decode(&at, &value))
        .transpose()
}

/// The model of [`Prediction::release`].
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn model(store: &dyn Read, id: &RecordId) -> Result<Option<ServedModel>, StoreError> {
    if let Some(recorded) = MODELS.get(store, id.as_bytes())? {
        return Ok(Some(recorded));
    }
    Ok(catalogue::release(store, id)?.map(|view| ServedModel {
        id: *id,
        name: view.release.name,
        version: view.release.version,
        labels: view.release.labels,
        manifest: None,
        output: ServedOutput::Text,
        kind: None,
        variant_of: None,
        positive: None,
    }))
}

/// Stores records that are about to be passed to a release, and replies with their ids.
pub(crate) fn serve(
    ctx: &mut Context<'_>,
    release: RecordId,
    requests: Vec<NewRequest>,
    mut windows: Windows<'_>,
) -> CommandResult {
    let keeping = ctx.shared.policy.keeping;
    if keeping.inputs_max == 0 {
        return Ok(Ok(Reply::Served(Vec::new())));
    }
    if requests.len() > SERVED_AT_ONCE_MAX {
        let found = requests.len();
        return refuse(
            "invalid",
            format!("too many predictions in one request: found {found}, the limit is {SERVED_AT_ONCE_MAX}"),
        );
    }
    let Some(model) = model(&ctx.view, &release)? else {
        return not_found("release", release.short());
    };
    let (secret, mut counts, mut ids) = (draw_key(ctx)?, Counts::read(&ctx.view)?, Vec::new());
    // No label waits for a random id.
    let mut classes = labels::Classes::new(|_, _| Ok(None));
    for request in requests {
        let id = ServedId::new(ctx.random::<16>());
        let mut kept = Prediction {
            input: Some(request.input).filter(|input| input.to_string().len() <= INPUT_BYTES_MAX),
            outlying: request.outlying,
            rate: keeping.rate,
            ..Prediction::unanswered(id, &model, ctx.now)
        };
        counts.all += 1;
        counts.with_input += u64::from(kept.input.is_some());
        let mut writes = Batch::new();
        let arrival = entry::Arrival::new(draw::of(&secret, &id), &request.exact);
        windows.offer(ctx, (&mut kept, &model), arrival, &mut classes)?;
        write(&mut writes, place(ctx.now, &id), &kept);
        write(&mut writes, key(PLACE, &[id.as_bytes()]), &ctx.now);
        ctx.persist(writes);
        ids.push(id);
    }
    keep::prune(ctx, counts, &keeping)?;
    Ok(Ok(Reply::Served(ids)))
}

/// The key of the draw, made once.
fn draw_key(ctx: &mut Context<'_>) -> Result<[u8; 32], StoreError> {
    if let Some(held) = read(&ctx.view, &[KEY])? {
        return Ok(held);
    }
    let secret = ctx.random::<32>();
    ctx.write(|writes| write(writes, vec![KEY], &secret));
    Ok(secret)
}

/// Commands about served requests and their labels.
#[derive(Debug, Clone)]
pub enum ServedCommand {
    /// Store records that this node is about to pass to a release.
    Serve {
        release: RecordId,
        requests: Vec<NewRequest>,
    },
    /// Store what was recorded or logged, or responses to served records. The matcher is for labels that arrived earlier.
    /// Replies with a [`fieldmark_results::traffic::RecordOutcome`].
    Record(Recorded, labels::Matcher),
    /// The same for a log whose rows have these labels.
    Log(Recorded, Vec<Feedback>, labels::Matcher),
    /// Delete some of the traffic that is beyond its limits.
    Expire,
    /// Convert some of the traffic that an earlier release stored.
    Migrate,
    /// Offer some of the stored requests to a series that has just been joined.
    OfferStored,
    /// Store labels and ratings.
    Feedback(labels::Given),
    /// Store the label that a person gives for a prediction, and whether it was given in least-confident-first order.
    /// Replies with the [`Prediction`].
    Label(ServedId, labels::Matched, bool),
    /// Save or remove what the owner states about the labels of the models with this name.
    SaveLabelling(String, Option<Labelling>),
    /// Delete everything that is stored of these requests.
    Erase(Vec<(labels::Prefix, String)>),
    /// Forget what was served before this time.
    Forget {
        /// Milliseconds since 1970.
        before_ms: u64,
    },
}

impl ServedCommand {
    pub(crate) fn run(self, ctx: &mut Context<'_>, mut windows: Windows<'_>) -> CommandResult {
        // Otherwise the size of a pool would decide which stored requests a command precedes.
        if !matches!(self, Self::OfferStored | Self::Migrate) {
            entry::stored::finish(ctx, &mut windows)?;
        }
        if matches!(self, Self::Erase(_) | Self::Forget { .. }) {
            own_sums::erase_traffic(ctx)?;
        }
        match self {
            Self::Serve { release, requests } => serve(ctx, release, requests, windows),
            Self::Record(recorded, matcher) => traffic::record(ctx, (recorded, &[]), matcher, windows),
            Self::Log(recorded, labels, matcher) => {
                traffic::record(ctx, (recorded, &labels), matcher, windows)
            }
            Self::Expire => traffic::eviction::expire(ctx),
            Self::Migrate => migration::step(ctx, &windows),
            Self::OfferStored => entry::stored::step(ctx, &mut windows),
            Self::Feedback(given) => labels::give(ctx, given, &windows),
            Self::Label(served, label, local) => labels::label(ctx, served, label, local),
            Self::SaveLabelling(name, stated) => labelling::save(ctx, &name, stated.as_ref()),
            Self::Erase(requests) => labels::erase(ctx, requests),
            Self::Forget { before_ms } => forget(ctx, before_ms),
        }
    }
}

#[cfg(test)]
mod tests;
