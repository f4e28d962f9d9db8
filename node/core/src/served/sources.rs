//! Where stored requests and their labels came from, as a [`Sample`]. No report to a series reads it.
//!
//! A logged prediction refers to its [`LogSource`], and the hourly totals count those references. A caveat therefore lasts exactly as
//! long as its requests count: it survives their eviction, and ends when they are erased or replaced.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use fieldmark_protocol::RecordId;
use fieldmark_protocol::id::ContentHash;
use fieldmark_protocol::machine::{Column, Read, StoreError};
use fieldmark_results::traffic::LogSource;
use fieldmark_results::{LogWarning, Sample, TrafficWarning};
use serde::{Deserialize, Serialize};

use super::totals::{self, HOUR_MS, Totals};
use crate::kernel::context::Context;
use crate::kernel::table::Table;

/// By model and [`super::Provenance::source`].
const SOURCES: Table<LogSource> = Table::new(Column::Served, b"z");
/// The descriptions of models whose classes were corrected. They stay stored, because windows may refer to them.
pub(super) const SUPERSEDED: Table<RecordId> = Table::new(Column::Meta, b"logs/superseded/");
const UNMATCHED: Table<Unmatched> = Table::new(Column::Meta, b"logs/unmatched/");
/// The last [`super::Provenance::sequence`], under the empty key.
pub(super) const SEQUENCE: Table<u64> = Table::new(Column::Meta, b"logs/sequence");

/// What logs and imports stated about a model's requests in a span of time, which is rounded outwards to hours.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn sample(store: &dyn Read, model: &RecordId, span_ms: Range<u64>) -> Result<Sample, StoreError> {
    let mut hours = totals::of_model(store, model)?;
    hours.retain(|(from_ms, _)| *from_ms < span_ms.end && span_ms.start < from_ms + HOUR_MS);
    let mut sample = merged(&of_hours(store, model, &hours)?);
    if let requests @ 1.. = hours.iter().map(|(_, hour)| hour.conflicting_labels).sum::<u64>() {
        sample.warn(LogWarning::ConflictingLabels { requests });
    }
    if let requests @ 1.. = hours.iter().map(|(_, hour)| hour.inherited_labels).sum::<u64>() {
        sample.warn(LogWarning::LabelsOfOtherClasses { requests });
    }
    if SUPERSEDED.get(store, model.as_bytes())?.is_some() {
        sample.warn(LogWarning::PartlyReplaced);
    }
    let unmatched = UNMATCHED.get(store, model.as_bytes())?.unwrap_or_default();
    // A label comes after its request.
    if hours
        .first()
        .is_some_and(|(from_ms, _)| *from_ms <= unmatched.at_ms)
    {
        sample.unmatched_labels = unmatched.latest + unmatched.earlier;
        if let count @ 1.. = unmatched.assumed_corrected {
            sample.notes.push(format!("{count} labels matched no request, and later labels are taken to be their corrections; if they are not, correct the ids"));
        }
    }
    Ok(sample)
}

/// The sources of all logged requests of a model.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn of_model(store: &dyn Read, model: &RecordId) -> Result<Vec<LogSource>, StoreError> {
    of_hours(store, model, &totals::of_model(store, model)?)
}

fn of_hours(
    store: &dyn Read,
    model: &RecordId,
    hours: &[(u64, Totals)],
) -> Result<Vec<LogSource>, StoreError> {
    let ids = BTreeSet::from_iter(hours.iter().flat_map(|(_, hour)| hour.sources.keys()));
    ids.into_iter()
        .filter_map(|id| SOURCES.get(store, &key(model, *id)).transpose())
        .collect()
}

/// One description of several logs, with the warnings that only their differences show.
fn merged(sources: &[LogSource]) -> Sample {
    let mut sample = Sample::default();
    let mut models: BTreeMap<&String, BTreeSet<&str>> = BTreeMap::new();
    for source in sources {
        sample.merge(source.sample.clone());
        for (column, value) in &source.models {
            models.entry(column).or_default().insert(value);
        }
        for (column, weight) in &source.weights {
            if sources
                .iter()
                .any(|other| other.weights.get(column).unwrap_or(&1.0) != weight)
            {
                sample.warn(TrafficWarning::SampledLog {
                    column: column.clone(),
                });
            }
        }
    }
    if let Some((column, values)) = models.into_iter().find(|(_, values)| values.len() > 1) {
        sample.answered_by = None;
        sample.warn(LogWarning::MixedModels {
            column: column.clone(),
            values: Vec::from_iter(values).join(", "),
        });
    }
    sample
}

fn key(model: &RecordId, source: u32) -> Vec<u8> {
    [model.as_bytes().as_slice(), &source.to_be_bytes()].concat()
}

/// Stores a source and returns its id; `None` if it states nothing. Uploads that differ only in the figures of a warning share one.
pub(super) fn save(ctx: &mut Context<'_>, model: &RecordId, source: &LogSource) -> Option<u32> {
    let mut outline = Some(source.clone()).filter(|source| *source != LogSource::default())?;
    outline
        .sample
        .warnings
        .iter_mut()
        .for_each(|warning| warning.message.clear());
    let hash = ContentHash::of(&serde_json::to_vec(&outline).ok()?);
    let id = u32::from_be_bytes(*hash.as_bytes().first_chunk()?);
    ctx.write(|writes| SOURCES.put(writes, &key(model, id), source));
    Some(id)
}

/// Deletes the sources whose requests have all been erased, because they hold values from their rows.
pub(super) fn prune(ctx: &mut Context<'_>) -> Result<(), StoreError> {
    for model in super::MODELS.all(&ctx.view)? {
        let hours = totals::of_model(&ctx.view, &model.id)?;
        for (at, _) in ctx
            .view
            .scan_all(Column::Served, &SOURCES.key(model.id.as_bytes()))?
        {
            let id = u32::from_be_bytes(at.last_chunk().copied().unwrap_or_default());
            if !hours.iter().any(|(_, hour)| hour.sources.contains_key(&id)) {
                ctx.write(|writes| writes.delete(Column::Served, at));
            }
        }
    }
    Ok(())
}

/// A lower bound on the labels for a model that matched no request. Each later label may be the correction of one.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Unmatched {
    /// The time of the latest import that had any.
    at_ms: u64,
    /// Their number in that import.
    latest: u64,
    /// Their number in earlier ones.
    earlier: u64,
    /// The number for which a later label matched a request.
    assumed_corrected: u64,
}

impl Unmatched {
    pub(super) fn update(
        ctx: &mut Context<'_>,
        model: &RecordId,
        change: impl FnOnce(&mut Self),
    ) -> Result<(), StoreError> {
        let old = UNMATCHED.get(&ctx.view, model.as_bytes())?.unwrap_or_default();
        let mut new = old;
        change(&mut new);
        if new != old {
            ctx.write(|writes| UNMATCHED.put(writes, model.as_bytes(), &new));
        }
        Ok(())
    }

    /// Counts a label. Those of one import have the same time.
    pub(super) fn count(&mut self, at_ms: u64, is_matched: bool) {
        if at_ms != self.at_ms {
            self.earlier += std::mem::take(&mut self.latest);
        }
        self.assumed_corrected += u64::from(is_matched && self.earlier > 0);
        self.earlier = self.earlier.saturating_sub(1);
        if !is_matched {
            self.at_ms = at_ms;
            self.latest += 1;
        }
    }

    /// Takes out a label whose request has arrived.
    pub(super) fn claim(&mut self) {
        let count = if self.latest > 0 {
            &mut self.latest
        } else {
            &mut self.earlier
        };
        *count = count.saturating_sub(1);
    }
}
