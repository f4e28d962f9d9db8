//! A place in a window's pool: the window's own copy of one request, or of several requests of one person.
//!
//! A place has a fixed amount of room, so what it holds depends on its own requests alone.

use fieldmark_protocol::ServedId;
use fieldmark_protocol::machine::{Batch, Column, Read, StoreError};
use fieldmark_results::traffic::request_row;
use prost::Message;

use super::{INPUT, Mark, is_final, pool};
use crate::kernel::context::Context;
use crate::served::{Prediction, key, packed};

/// What a request takes of the room besides its input and a logged response.
pub(super) const REQUEST_BYTES: u64 = 128;
/// The most models whose logged predictions are kept for one request.
pub(super) const MODELS_MAX: usize = 64;
/// The most requests of one person.
const REQUESTS_MAX: usize = 64;

/// A request that a report may take.
#[derive(Debug, Clone)]
pub(super) struct Candidate {
    /// It has the feedback. Only a logged one has its response.
    pub(super) first: Prediction,
    /// What other models logged for the request.
    pub(super) others: Vec<Prediction>,
    pub(super) draw: u64,
    /// What it takes of the room.
    pub(super) bytes: u64,
    /// When its id was used again. Feedback from then on is for that prediction.
    pub(super) reused_at_ms: Option<u64>,
}

#[derive(Debug)]
pub(super) struct Place {
    pub(super) key: Vec<u8>,
    /// In bytes.
    pub(super) room: u64,
    /// Whether only their draws decide which requests stay, as a series with a default label needs.
    pub(super) ignores_labels: bool,
    pub(super) candidates: Vec<Candidate>,
}

#[derive(Clone, PartialEq, Message)]
struct StoredPlace {
    #[prost(uint64, tag = "1")]
    room: u64,
    #[prost(message, repeated, tag = "2")]
    candidates: Vec<StoredCandidate>,
    #[prost(bool, tag = "3")]
    ignores_labels: bool,
}

#[derive(Clone, PartialEq, Message)]
struct StoredCandidate {
    /// Each is an id and a packed prediction.
    #[prost(bytes = "vec", repeated, tag = "1")]
    predictions: Vec<Vec<u8>>,
    #[prost(fixed64, tag = "2")]
    draw: u64,
    #[prost(uint64, tag = "3")]
    bytes: u64,
    #[prost(uint64, optional, tag = "4")]
    reused_at_ms: Option<u64>,
}

impl Candidate {
    pub(super) fn of(kept: &Prediction, draw: u64, input: &[u8]) -> Self {
        let first = kept.without_served_response();
        let bytes = REQUEST_BYTES + (input.len() + first.answer.len() + 4 * first.probabilities.len()) as u64;
        Self {
            first,
            others: Vec::new(),
            draw,
            bytes,
            reused_at_ms: None,
        }
    }

    pub(super) fn is_of(&self, row: &[u8]) -> bool {
        request_row(&self.first.request_id) == row
    }
}

impl Place {
    pub(super) fn read(store: &dyn Read, key: &[u8]) -> Result<Option<Self>, StoreError> {
        let value = store.get(Column::Served, key)?;
        value.map(|value| Self::decode(key, &value)).transpose()
    }

    pub(super) fn decode(key: &[u8], value: &[u8]) -> Result<Self, StoreError> {
        let stored =
            StoredPlace::decode(value).map_err(|error| StoreError::damaged(Column::Served, key, error))?;
        let mut candidates = Vec::new();
        for candidate in stored.candidates {
            let mut predictions = candidate.predictions.iter().map(|bytes| {
                let (id, value) = bytes.split_at_checked(16).unwrap_or_default();
                packed::decode(key, id, value)
            });
            if let Some(first) = predictions.next() {
                candidates.push(Candidate {
                    first: first?,
                    others: predictions.collect::<Result<_, _>>()?,
                    draw: candidate.draw,
                    bytes: candidate.bytes,
                    reused_at_ms: candidate.reused_at_ms,
                });
            }
        }
        Ok(Self {
            key: key.to_vec(),
            room: stored.room,
            ignores_labels: stored.ignores_labels,
            candidates,
        })
    }

    /// Whether its window can still change.
    pub(super) fn is_open(&self, ctx: &Context<'_>) -> Result<bool, StoreError> {
        let window = pool::window_of(&self.key);
        Ok(ctx.confirmed_now() < window.closes_at_ms && !is_final(&ctx.view, window)?)
    }

    pub(super) fn save(&self, ctx: &mut Context<'_>) {
        let encode =
            |kept: &Prediction| [kept.request_id.as_bytes().as_slice(), &packed::encode(kept)].concat();
        let candidates = self.candidates.iter().map(|candidate| StoredCandidate {
            predictions: [&candidate.first]
                .into_iter()
                .chain(&candidate.others)
                .map(encode)
                .collect(),
            draw: candidate.draw,
            bytes: candidate.bytes,
            reused_at_ms: candidate.reused_at_ms,
        });
        let stored = StoredPlace {
            room: self.room,
            ignores_labels: self.ignores_labels,
            candidates: candidates.collect(),
        };
        ctx.put(Column::Served, self.key.as_slice(), stored.encode_to_vec());
    }

    /// Adds a request and saves the place. If room runs out, those with feedback stay, and then those with the smallest draws.
    /// Returns the request as it is kept, if it is.
    pub(super) fn add(
        &mut self,
        ctx: &mut Context<'_>,
        mut new: Candidate,
        mut input: &[u8],
    ) -> Option<&Prediction> {
        let id = new.first.request_id;
        if new.bytes > self.room {
            (new.bytes, input) = (new.bytes - input.len() as u64, &[]);
        }
        if new.bytes > self.room || input.is_empty() && !new.first.is_logged() {
            new.first
                .enters
                .iter_mut()
                .for_each(|entry| entry.too_large = true);
            (new.first.answer, new.first.probabilities, new.bytes) =
                (String::new(), Vec::new(), REQUEST_BYTES);
        } else if !input.is_empty() {
            ctx.put(Column::Served, input_key(&id), input);
        }
        ctx.write(|writes| Mark::Placed(self.key.clone()).put(writes, &id));
        self.candidates.push(new);
        let ignores_labels = self.ignores_labels;
        (self.candidates).sort_by_key(|one| (ignores_labels || !one.first.has_feedback(), one.draw));
        let (room, mut bytes, mut count) = (self.room, 0, 0);
        self.remove(ctx, |candidate| {
            (bytes, count) = (bytes + candidate.bytes, count + 1);
            bytes > room || count > REQUESTS_MAX
        });
        self.save(ctx);
        (self.candidates.iter().map(|candidate| &candidate.first)).find(|kept| kept.request_id == id)
    }

    /// Removes some requests with their inputs, for good, and returns how many. The caller saves or deletes the place.
    pub(super) fn remove(
        &mut self,
        ctx: &mut Context<'_>,
        mut which: impl FnMut(&Candidate) -> bool,
    ) -> usize {
        let (mut writes, before) = (Batch::new(), self.candidates.len());
        for candidate in self.candidates.extract_if(.., |candidate| which(candidate)) {
            writes.delete(Column::Served, input_key(&candidate.first.request_id));
            Mark::Used.put(&mut writes, &candidate.first.request_id);
        }
        ctx.persist(writes);
        before - self.candidates.len()
    }

    pub(super) fn delete(mut self, ctx: &mut Context<'_>) {
        self.remove(ctx, |_| true);
        ctx.write(|writes| writes.delete(Column::Served, self.key));
    }
}

pub(super) fn input_key(id: &ServedId) -> Vec<u8> {
    key(INPUT, &[id.as_bytes()])
}
