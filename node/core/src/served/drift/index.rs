//! Which stored requests are compared: all of the latest and the oldest, and ever fewer of those in between.
//!
//! The cost does not grow with the store. Of a large one, only the latest arrivals and a random part are read, and a model's sample has
//! at most about 6,000 requests. A request's id decides whether it is sampled, so two looks at the same traffic agree.

use std::collections::BTreeSet;

use fieldmark_fl::splitmix::mixed;
use fieldmark_protocol::machine::{Read, StoreError};
use fieldmark_protocol::{PersonId, RecordId, ServedId};
use fieldmark_results::traffic::ServedModel;

use crate::served::totals::HOUR_MS;
use crate::served::traffic::{self, TRAFFIC};
use crate::served::{Prediction, RequestOrder, view};

/// The number of latest requests that are all sampled. The n-th latest is sampled with probability `LATEST` / n.
pub(super) const LATEST: usize = 768;
/// The same for the oldest, so that a flood of broken requests does not displace the baseline.
const OLDEST: usize = 256;
/// In each run of this many sampled requests a person counts once, so that nobody dominates a fraction.
const RUN: usize = 100;
/// Reading stops after about this many requests to all models, which are a random part of the store.
const SCANNED_MAX: usize = 1 << 16;
/// The number of latest arrivals that are read in addition then.
const ARRIVALS: usize = 1 << 13;

#[derive(Debug, Clone, Copy)]
struct Entry {
    order: RequestOrder,
    at_ms: u64,
    model: RecordId,
    person: Option<PersonId>,
}

impl Entry {
    fn of(kept: &Prediction) -> Self {
        Self {
            order: kept.order(),
            at_ms: kept.at_ms,
            model: kept.release,
            person: kept.person,
        }
    }

    /// Whether it is drawn at a probability of `dense` / `rank`.
    fn is_drawn(&self, dense: usize, rank: usize) -> bool {
        let (halves, _) = self.order.id.as_bytes().as_chunks::<8>();
        let hash = (halves.iter()).fold(0, |hash, half| mixed(hash ^ u64::from_be_bytes(*half)));
        (hash >> 32).saturating_mul(rank as u64) < (dense as u64) << 32
    }
}

/// Requests to all models, oldest first.
#[derive(Debug)]
pub struct Index(Vec<Entry>);

impl Index {
    /// Reads the stored requests, except those that are dated after the current hour.
    ///
    /// # Errors
    /// [`StoreError`] when the store fails or is damaged.
    pub fn read(store: &dyn Read, now_ms: u64) -> Result<Self, StoreError> {
        let mut entries = Vec::new();
        view::each_outside_totals(store, |kept| {
            entries.push(Entry::of(&kept));
            Ok(())
        })?;
        let most = entries.len() + SCANNED_MAX;
        for part in 0..=u8::MAX {
            if entries.len() >= most {
                traffic::latest::each(store, ARRIVALS, |kept| entries.push(Entry::of(&kept)))?;
                break;
            }
            view::scan(store, &[TRAFFIC, part], |at, value| {
                entries.push(Entry::of(&traffic::decode(at, value)?));
                Ok(())
            })?;
        }
        entries.retain(|entry| entry.at_ms / HOUR_MS <= now_ms / HOUR_MS);
        Ok(Self::sorted(entries))
    }

    /// The index of these requests.
    #[must_use]
    pub fn of(requests: &[Prediction]) -> Self {
        Self::sorted(requests.iter().map(Entry::of).collect())
    }

    fn sorted(mut entries: Vec<Entry>) -> Self {
        entries.sort_unstable_by_key(|entry| entry.order);
        entries.dedup_by_key(|entry| entry.order);
        Self(entries)
    }

    /// The time of the latest request to a model version.
    #[must_use]
    pub fn latest_ms(&self, model: &RecordId) -> Option<u64> {
        let latest = self.0.iter().rfind(|entry| entry.model == *model);
        latest.map(|entry| entry.at_ms)
    }

    /// The sample for a model version, oldest first. It continues the requests that other versions among `known` got before its first.
    #[must_use]
    pub fn sample(&self, model: &ServedModel, known: &[ServedModel]) -> Vec<ServedId> {
        let Some(first) = self.0.iter().position(|entry| entry.model == model.id) else {
            return Vec::new();
        };
        let is_version = |other: &&ServedModel| {
            other.name == model.name
                && other.kind == model.kind
                && other.variant_of.is_some() == model.variant_of.is_some()
        };
        let versions = BTreeSet::from_iter(known.iter().filter(is_version).map(|other| other.id));
        let (before, after) = self.0.split_at(first);
        let before = before.iter().filter(|entry| versions.contains(&entry.model));
        let all = Vec::from_iter(before.chain(after.iter().filter(|entry| entry.model == model.id)));
        let drawn = (all.iter().enumerate().rev())
            .filter(|(at, entry)| entry.is_drawn(LATEST, all.len() - at) || entry.is_drawn(OLDEST, at + 1));
        let (mut persons, mut ids) = (BTreeSet::new(), Vec::new());
        for (count, (_, entry)) in drawn.enumerate() {
            if count.is_multiple_of(RUN) {
                persons.clear();
            }
            if entry.person.is_none_or(|person| persons.insert(person)) {
                ids.push(entry.order.id);
            }
        }
        ids.reverse();
        ids
    }
}
