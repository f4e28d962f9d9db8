//! A batch of served or logged requests, on its way to the windows and into the store.
//!
//! One added row moves the boundaries of all later batches, so windows must see the same thing however the rows are batched.

use std::collections::{BTreeMap, BTreeSet};

use fieldmark_protocol::machine::{Column, Read, StoreError};
use fieldmark_protocol::{RecordId, ServedId};
use fieldmark_results::traffic::{
    Feedback, RecordOutcome, Recorded, Response, Sample, ServedModel, request_row,
};

use super::{Traffic, eviction, starting_with, stored};
use crate::kernel::context::{CommandResult, Context};
use crate::kernel::output::Reply;
use crate::kernel::table::Table;
use crate::served::draw::Rate;
use crate::served::early::{self, Early};
use crate::served::entry::{self, Arrival, LeftOut, Windows};
use crate::served::labels::{Classes, Matcher, RECURRENCES_MAX};
use crate::served::prediction::LOG_SHIFT_MS;
use crate::served::sources::{self, SEQUENCE, SUPERSEDED, Unmatched};
use crate::served::totals::HOUR_MS;
use crate::served::{MODELS, Origin, Prediction, Provenance, prediction, request_pool};

/// The models whose traffic has come only from logs, so that their rows need no search for a served request.
const ONLY_LOGGED: Table<RecordId> = Table::new(Column::Served, b"L");

/// Stores what was recorded or logged, evicts what is beyond the limits, and replies with a [`RecordOutcome`]. `labels` are those in
/// the rows of a log.
pub(crate) fn record(
    ctx: &mut Context<'_>,
    (mut recorded, labels): (Recorded, &[Feedback]),
    matcher: Matcher,
    mut windows: Windows<'_>,
) -> CommandResult {
    let (mut traffic, mut outcome) = (Traffic::read(&ctx.view)?, RecordOutcome::default());
    let upload_ms = recorded.logged_at_ms;
    let replaces = recorded.replaces && upload_ms.is_some();
    let samples = take_samples(ctx, &mut recorded)?;
    let models = describe(ctx, recorded.models, upload_ms.is_some(), replaces)?;
    let mut classes = Classes::new(matcher);
    let has_early = early::bytes(&ctx.view, Early::Store)? > 0;
    let labels = by_row(labels);
    let mut responses = by_id(recorded.responses);
    let most = eviction::AT_ONCE + 2 * samples.len();
    let mut finder = Finder::new(&ctx.view, &models, upload_ms.is_some())?;
    for (mut sample, provenance) in samples {
        let Some(model) = models.get(&sample.model) else {
            continue;
        };
        let row = (Some(sample.at_ms), sample.request.as_str());
        let label = labels.get(&row).copied();
        let (draw, input) = (sample.draw, std::mem::take(&mut sample.input));
        let mut kept = unanswered(sample, model, upload_ms.map(|_| ctx.now), provenance);
        let first = finder.find(&ctx.view, &mut traffic, &kept, &input)?;
        let own = responses
            .get_mut(&kept.request_id)
            .filter(|_| first.is_none() || kept.is_logged());
        if let Some(response) = own.and_then(Vec::pop) {
            kept.respond(response);
        }
        if let Some(item) = label {
            classes.attach(&ctx.view, &mut kept, item)?;
        }
        if replaces {
            entry::correct(ctx, &kept, &mut classes)?;
        }
        let arrival = Arrival {
            draw,
            input: &input,
            upload_ms,
            replaces,
        };
        let left_out = windows.offer(ctx, (&mut kept, model), arrival, &mut classes)?;
        if let Some(item) = label {
            windows.give(ctx, &request_row(&kept.request_id), item, &mut classes)?;
        }
        count_offer(&mut outcome, &kept, left_out);
        windows.count_other_unit(&kept, model, &mut outcome);
        if let Some(first) = first.as_ref().filter(|first| replaces && first.is_logged()) {
            outcome.replaced += 1;
            outcome.conflicting += u64::from(traffic.replace(ctx, first, kept, input, &mut classes)?);
        } else if let Some(first) = first {
            outcome.repeated += 1;
            outcome.conflicting += u64::from(contradicts(&kept, &first));
            traffic.repeat(ctx, &first, &kept, input)?;
        } else if traffic.may_have_evicted(&ctx.view, &kept, upload_ms)? {
            outcome.expired += 1;
        } else {
            if has_early {
                traffic.claim_feedback(ctx, &mut kept, &mut classes)?;
            }
            outcome.stored += 1;
            outcome.recurring += u64::from(left_out == Some(LeftOut::Recurring));
            traffic.insert(ctx, kept, input)?;
        }
    }
    for last in responses.into_values().filter_map(|left| left.into_iter().next()) {
        traffic.respond(ctx, last)?;
    }
    traffic.count_left_out(&outcome, recorded.dropped);
    traffic.evict(ctx, most)?;
    request_pool::storage::sweep(ctx, most)?;
    Ok(Ok(Reply::of(outcome)))
}

fn count_offer(outcome: &mut RecordOutcome, kept: &Prediction, left_out: Option<LeftOut>) {
    outcome.in_windows += u64::from(kept.enters.is_some());
    outcome.same_person += u64::from(left_out == Some(LeftOut::SamePerson));
    outcome.refitted += u64::from(left_out == Some(LeftOut::Refitted));
}

/// Whether a logged prediction differs from the stored one. A log may round or omit the numbers that a server recorded.
fn contradicts(new: &Prediction, stored: &Prediction) -> bool {
    match (new.is_logged(), stored.is_logged()) {
        (false, _) => false,
        (true, true) => !new.has_response_of(stored),
        (true, false) => stored.class().is_some_and(|class| new.class() != Some(class)),
    }
}

/// Stores the sources, and returns each sample with its provenance, in the order in which to store them.
fn take_samples(
    ctx: &mut Context<'_>,
    recorded: &mut Recorded,
) -> Result<Vec<(Sample, Provenance)>, StoreError> {
    let is_log = recorded.logged_at_ms.is_some();
    let mut provenance = Provenance::default();
    if is_log {
        provenance.sequence = SEQUENCE.get(&ctx.view, &[])?.unwrap_or(0);
        let last = provenance.sequence.saturating_add(recorded.samples.len() as u64);
        ctx.write(|writes| SEQUENCE.put(writes, &[], &last));
    }
    let mut samples = Vec::with_capacity(recorded.samples.len());
    for (at, sample) in recorded.samples.drain(..).enumerate() {
        if let Some(next) = recorded.sources.get(&at) {
            provenance.source = sources::save(ctx, &sample.model, next);
        }
        provenance.sequence = provenance.sequence.saturating_add(is_log.into());
        samples.push((sample, provenance));
    }
    // In the order of their keys, the store reads each block once. The requests of one id, and of one person, must keep their order.
    if samples.iter().all(|(sample, _)| sample.person.is_none()) {
        samples.sort_by_cached_key(|(sample, _)| request_row(&sample.id));
    }
    Ok(samples)
}

/// The valid labels of a log, by the time and the id of their rows.
fn by_row(labels: &[Feedback]) -> BTreeMap<(Option<u64>, &str), &Feedback> {
    let labels = labels.iter().filter(|item| item.check().is_ok());
    BTreeMap::from_iter(labels.map(|item| ((item.predicted_at_ms, item.id.as_str()), item)))
}

/// The responses to each sample, the last one first.
fn by_id(responses: Vec<Response>) -> BTreeMap<ServedId, Vec<Response>> {
    let mut found: BTreeMap<ServedId, Vec<Response>> = BTreeMap::new();
    for response in responses.into_iter().rev() {
        found.entry(response.id).or_default().push(response);
    }
    found
}

/// Finds the predictions that are already stored. A logged one is identified by its time, so one outside the times that its hour had
/// is new. That spares a log in chronological order nearly all lookups, which take half the time.
struct Finder {
    /// Whether the batch is a log, and no other description of its models gives the same ids.
    uses_times: bool,
    /// The first and last time of each hour before this batch.
    spans: BTreeMap<(u64, RecordId), Option<(u64, u64)>>,
    in_batch: BTreeSet<u128>,
    /// The models of a log for which a server may have recorded requests.
    served: BTreeSet<RecordId>,
}

impl Finder {
    fn new(
        store: &dyn Read,
        models: &BTreeMap<RecordId, ServedModel>,
        is_log: bool,
    ) -> Result<Self, StoreError> {
        let is_twin = |other: &ServedModel| {
            models
                .values()
                .any(|model| model.id != other.id && model.title() == other.title())
        };
        let mut served = BTreeSet::new();
        for id in models.keys().filter(|_| is_log) {
            if ONLY_LOGGED.get(store, id.as_bytes())?.is_none() {
                served.insert(*id);
            }
        }
        Ok(Self {
            served,
            uses_times: is_log && !MODELS.all(store)?.iter().any(is_twin),
            spans: BTreeMap::new(),
            in_batch: BTreeSet::new(),
        })
    }

    /// The stored prediction with the same id or, for a logged row, the closest served request that it repeats.
    fn find(
        &mut self,
        store: &dyn Read,
        traffic: &mut Traffic,
        kept: &Prediction,
        input: &[u8],
    ) -> Result<Option<Prediction>, StoreError> {
        let same = self.stored(store, traffic, kept)?;
        if same.is_some() || !self.served.contains(&kept.release) {
            return Ok(same);
        }
        let mut near = starting_with(store, &request_row(&kept.request_id), RECURRENCES_MAX)?;
        near.retain(|other| other.was_served_near(kept.at_ms, LOG_SHIFT_MS));
        near.sort_by_key(|other| other.at_ms.abs_diff(kept.at_ms));
        for other in near {
            let has_same_input = !input.is_empty() && super::input(store, &other)?.as_deref() == Some(input);
            if kept.is_log_of(&other, has_same_input) {
                return Ok(Some(other));
            }
        }
        Ok(None)
    }

    fn stored(
        &mut self,
        store: &dyn Read,
        traffic: &mut Traffic,
        kept: &Prediction,
    ) -> Result<Option<Prediction>, StoreError> {
        if self.uses_times {
            let span = traffic.hour(store, kept)?.span_ms;
            let span = self
                .spans
                .entry((kept.at_ms / HOUR_MS, kept.release))
                .or_insert(span);
            let is_outside = span.is_none_or(|(first, last)| !(first..=last).contains(&kept.at_ms));
            if is_outside
                && self
                    .in_batch
                    .insert(u128::from_be_bytes(*kept.request_id.as_bytes()))
            {
                return Ok(None);
            }
        }
        stored(store, &kept.request_id)
    }
}

impl Traffic {
    const fn count_left_out(&mut self, outcome: &RecordOutcome, dropped: u64) {
        self.usage.dropped = self.usage.dropped.saturating_add(dropped);
        self.usage.recurring += outcome.recurring;
        self.usage.without_person += outcome.without_person;
        self.usage.outside_population += outcome.outside_population;
    }

    fn may_have_evicted(
        &mut self,
        store: &dyn Read,
        kept: &Prediction,
        upload_ms: Option<u64>,
    ) -> Result<bool, StoreError> {
        let hour = self.hour(store, kept)?;
        Ok(upload_ms.is_some_and(|upload_ms| hour.may_have_evicted(kept.at_ms, upload_ms)))
    }

    /// Gives a new prediction the feedback that waited for it.
    fn claim_feedback(
        &mut self,
        ctx: &mut Context<'_>,
        kept: &mut Prediction,
        classes: &mut Classes,
    ) -> Result<(), StoreError> {
        classes.malformed = 0;
        let before = kept.truth.clone();
        self.usage.ambiguous += u64::from(early::claim(ctx, Early::Store, kept, classes)?);
        self.usage.unmatched += classes.malformed;
        if kept.truth != before {
            Unmatched::update(ctx, &kept.release, Unmatched::claim)?;
        }
        Ok(())
    }

    /// Stores a logged prediction in place of another, of which it keeps what it lacks itself. Returns whether it has another person,
    /// slice or input than the one that a window took.
    fn replace(
        &mut self,
        ctx: &mut Context<'_>,
        old: &Prediction,
        mut new: Prediction,
        mut input: Vec<u8>,
        classes: &mut Classes,
    ) -> Result<bool, StoreError> {
        classes.inherit(&ctx.view, &mut new, old)?;
        new.person = new.person.or(old.person);
        new.slice = new.slice.or_else(|| old.slice.clone());
        if input.is_empty() {
            input = super::input(&ctx.view, old)?.unwrap_or_default();
            new.outlying = old.outlying;
        }

        let differs = old.enters.is_some()
            && (new.person != old.person
                || new.slice != old.slice
                || entry::input(&ctx.view, &old.request_id)?.is_some_and(|copy| copy != input));
        new.enters = new.enters.or_else(|| old.enters.clone());
        self.erase(ctx, old)?;
        self.insert(ctx, new, input).map(|()| differs)
    }

    /// Handles a prediction that is already stored. A log may add its input, and of a chat's tool loop the last call is replayed.
    fn repeat(
        &mut self,
        ctx: &mut Context<'_>,
        first: &Prediction,
        again: &Prediction,
        input: Vec<u8>,
    ) -> Result<(), StoreError> {
        if again.is_logged() && !first.is_logged() {
            return Ok(());
        }
        self.usage.duplicates +=
            u64::from(first.at_ms != again.at_ms && !first.is_unanswered && !first.is_free_text);
        let is_wanted =
            first.is_free_text && again.at_ms > first.at_ms || first.is_logged() && first.input_bytes() == 0;
        if input.is_empty() || !is_wanted {
            return Ok(());
        }
        let last = self.with_input(ctx, first.clone(), input);
        self.update(ctx, first, &last)
    }

    /// Stores a server's response. That of a retry replaces the earlier one, unless that has been judged.
    fn respond(&mut self, ctx: &mut Context<'_>, response: Response) -> Result<(), StoreError> {
        let is_judged = |kept: &Prediction| {
            kept.rating.is_some() || kept.truth.as_ref().is_some_and(|truth| truth.is_mark)
        };
        let Some(old) =
            prediction(&ctx.view, &response.id)?.filter(|kept| kept.is_unanswered || !is_judged(kept))
        else {
            return Ok(());
        };
        let mut new = old.clone();
        new.respond(response);
        self.update(ctx, &old, &new)
    }
}

/// Stores the descriptions of models; none if the owner keeps no traffic.
fn describe(
    ctx: &mut Context<'_>,
    mut models: Vec<ServedModel>,
    is_log: bool,
    replaces: bool,
) -> Result<BTreeMap<RecordId, ServedModel>, StoreError> {
    models.retain(|_| ctx.shared.policy.keeping.inputs_max > 0);
    for model in &mut models {
        let stored = MODELS.get(&ctx.view, model.id.as_bytes())?;
        if is_log && stored.is_none() {
            ctx.write(|writes| ONLY_LOGGED.put(writes, model.id.as_bytes(), &model.id));
        } else if !is_log && ONLY_LOGGED.get(&ctx.view, model.id.as_bytes())?.is_some() {
            ctx.write(|writes| ONLY_LOGGED.delete(writes, model.id.as_bytes()));
        }
        if replaces {
            for other in MODELS.all(&ctx.view)? {
                if other.title() == model.title() && other.manifest.is_none() {
                    ctx.write(|writes| SUPERSEDED.put(writes, other.id.as_bytes(), &other.id));
                }
            }
            ctx.write(|writes| SUPERSEDED.delete(writes, model.id.as_bytes()));
        } else if let Some(positive) = stored.as_ref().and_then(|stored| stored.positive.clone()) {
            // Like the classes, the positive one is fixed once it is stated.
            model.positive = Some(positive);
        }
        if stored.as_ref() != Some(&*model) {
            ctx.write(|writes| MODELS.put(writes, model.id.as_bytes(), &*model));
        }
    }
    Ok(models.into_iter().map(|model| (model.id, model)).collect())
}

fn unanswered(
    sample: Sample,
    model: &ServedModel,
    logged_at_ms: Option<u64>,
    provenance: Provenance,
) -> Prediction {
    Prediction {
        outlying: sample.outlying,
        rate: Rate::from_ppm(sample.rate_ppm).unwrap_or(Rate::ALL),
        slice: sample.slice,
        person: sample.person,
        origin: Some(Origin {
            id: sample.request,
            row: sample.row,
            rows: sample.rows,
            input_bytes: 0,
            logged_at_ms,
            provenance,
        }),
        ..Prediction::unanswered(sample.id, model, sample.at_ms)
    }
}
