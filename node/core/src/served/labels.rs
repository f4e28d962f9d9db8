//! Labels and ratings for served predictions, and the erasure of single requests.

use std::collections::{BTreeMap, BTreeSet};

use fieldmark_api::feedback::ErasedRequests;
use fieldmark_protocol::machine::{Read, StoreError};
use fieldmark_protocol::{RecordId, ServedId};
use fieldmark_results::traffic::{
    Feedback, FeedbackOutcome, PREFIX_BYTES, ServedModel, ServedOutput, request_row,
};

use super::early::{self, Early};
use super::entry::{self, Windows};
use super::keep::Counts;
use super::prediction::{LOG_SHIFT_MS, LOG_SKEW_MS};
use super::sources::{self, Unmatched};
use super::traffic::{self, Traffic};
use super::{Prediction, Truth, model, place, prediction, refitted, report, request_pool, text, view};
use crate::kernel::context::{CommandResult, Context, or_refuse, refuse};
use crate::kernel::output::Reply;

mod classes;

pub(super) use classes::Classes;
pub use classes::{Matched, Matcher};

/// The most predictions of one row of a request among which feedback finds its own.
pub(super) const RECURRENCES_MAX: usize = 10_000;

/// The leading bytes of the ids of a request's predictions: a keyed hash of its id.
pub type Prefix = [u8; PREFIX_BYTES];

/// Feedback on several requests.
#[derive(Debug, Clone)]
pub struct Given {
    pub items: Vec<(Prefix, Feedback)>,
    pub matcher: Matcher,
    /// Whether it waited in the spool, so that nobody sees the outcome.
    pub was_queued: bool,
}

/// The predictions of a request: those that a server recorded, or else the one of `infer` with this id.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn of_request(store: &dyn Read, prefix: &[u8], id: &str) -> Result<Vec<Prediction>, StoreError> {
    or_by_id(store, traffic::starting_with(store, prefix, usize::MAX)?, id)
}

fn or_by_id(store: &dyn Read, recorded: Vec<Prediction>, id: &str) -> Result<Vec<Prediction>, StoreError> {
    match id.parse::<ServedId>() {
        Ok(id) if recorded.is_empty() => Ok(prediction(store, &id)?.into_iter().collect()),
        _ => Ok(recorded),
    }
}

fn row_of(prefix: &Prefix, item: &Feedback) -> Vec<u8> {
    [prefix.as_slice(), &item.row.unwrap_or(0).to_be_bytes()].concat()
}

/// Stores labels and ratings. Repeating them changes nothing, and later ones replace earlier ones.
pub(crate) fn give(ctx: &mut Context<'_>, given: Given, windows: &Windows<'_>) -> CommandResult {
    let (mut outcome, mut traffic) = (FeedbackOutcome::default(), Traffic::read(&ctx.view)?);
    let mut classes = Classes::new(given.matcher);
    let mut labels = Vec::new();
    let mut models = BTreeSet::new();
    for (prefix, item) in &given.items {
        if let Err(reason) = item.check() {
            outcome.add_rejected(&item.id, reason);
            continue;
        }
        // Windows and request pools get every item, whatever the store makes of it. The id of a prediction of `infer` is its own key.
        let row = row_of(prefix, item);
        let is_in_window = match item.id.parse::<ServedId>() {
            Ok(id) if entry::is_placed(&ctx.view, &id)? => {
                windows.give(ctx, &request_row(&id), item, &mut classes)?
            }
            _ => windows.give(ctx, &row, item, &mut classes)?,
        };
        let pooled_row = match item.id.parse::<ServedId>() {
            Ok(id) if request_pool::get(ctx, &id)?.is_some() => request_row(&id).to_vec(),
            _ => row.clone(),
        };
        let is_pooled = request_pool::give(ctx, &pooled_row, item, &mut classes)?;
        let unknown_before = outcome.unknown;
        let mut is_first_label = false;
        match addressed(&ctx.view, (prefix, item), &mut classes)? {
            Err(reason) => outcome.add_rejected(&item.id, reason),
            Ok(found) if found.is_empty() && (is_in_window || is_pooled) => outcome.accepted += 1,
            Ok(found) if found.is_empty() => {
                // The label of a logged row does not wait: its prediction has come and gone.
                if item.predicted_at_ms != Some(item.at_ms) {
                    early::keep(ctx, Early::Store, &row, item)?;
                }
                outcome.add_unknown(&item.id);
            }
            Ok(found) => {
                for (old, new) in apply(&ctx.view, item, found, &mut outcome)? {
                    models.insert(new.release);
                    is_first_label |= old.truth.is_none();
                    traffic.update(ctx, &old, &new)?;
                }
            }
        }
        // A label that is only repeated corrects no unmatched one.
        let is_new = is_first_label || outcome.unknown > unknown_before;
        if is_new && item.label.is_some() && item.predicted_at_ms != Some(item.at_ms) {
            labels.push((item, is_first_label));
        }
    }
    count_unmatched(ctx, &labels, models)?;
    if given.was_queued {
        traffic.usage.unmatched += outcome.unknown + outcome.rejected;
    }
    traffic.save(ctx)?;
    Ok(Ok(Reply::Feedback(Box::new(outcome))))
}

/// Counts labels, each with whether its request is known, for the `models` that some of them reached. If they reached none, they are
/// for the model that they name, or for the only one.
fn count_unmatched(
    ctx: &mut Context<'_>,
    labels: &[(&Feedback, bool)],
    mut models: BTreeSet<RecordId>,
) -> Result<(), StoreError> {
    if let Some((item, _)) = labels.first().filter(|_| models.is_empty()) {
        let all = traffic::models(&ctx.view)?;
        let meant = all.iter().filter(|model| {
            item.model
                .as_ref()
                .map_or(all.len() == 1, |name| report::is_named(model, name))
        });
        models.extend(meant.map(|model| model.id));
    }
    let count = |unmatched: &mut Unmatched| {
        for (item, is_matched) in labels {
            unmatched.count(item.at_ms, *is_matched);
        }
    };
    models
        .iter()
        .try_for_each(|model| Unmatched::update(ctx, model, count))
}

/// What feedback would do if it were stored.
#[derive(Debug, Default)]
pub struct Preview {
    pub outcome: FeedbackOutcome,
    /// The number of labels for classifiers.
    pub labels: usize,
    /// The number of those that are one of their classes.
    pub matched: usize,
    /// The classes of those classifiers.
    pub classes: BTreeSet<String>,
}

/// Compares each item with the stored requests, and stores nothing.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn preview<'a>(
    store: &dyn Read,
    items: impl Iterator<Item = (Prefix, &'a Feedback)>,
    matcher: Matcher,
) -> Result<Preview, StoreError> {
    let (mut preview, mut classes) = (Preview::default(), Classes::new(matcher));
    let mut classifiers = BTreeSet::new();
    for (prefix, item) in items {
        match addressed(store, (&prefix, item), &mut classes)? {
            Err(reason) => preview.outcome.add_rejected(&item.id, reason),
            Ok(found) if found.is_empty() => {
                match item.label.is_some() && request_pool::has(store, &row_of(&prefix, item), 0)? {
                    true => preview.outcome.accepted += 1,
                    false => preview.outcome.add_unknown(&item.id),
                }
            }
            Ok(found) => {
                if item.label.is_some()
                    && found
                        .iter()
                        .all(|one| !one.kept.is_free_text && one.kept.output.is_text())
                {
                    preview.labels += 1;
                    preview.matched += usize::from(found.iter().any(|one| one.label.is_some()));
                    classifiers.extend(found.iter().map(|one| one.kept.release));
                }
                apply(store, item, found, &mut preview.outcome)?;
            }
        }
    }
    for id in classifiers {
        let model = classes.model(store, id)?;
        preview
            .classes
            .extend(model.into_iter().flat_map(|model| model.labels.clone()));
    }
    Ok(preview)
}

/// The predictions that the id, row and model of an item select, or why they are invalid.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn find(
    store: &dyn Read,
    prefix: &Prefix,
    item: &Feedback,
) -> Result<Result<Vec<ServedId>, String>, StoreError> {
    let found = latest(store, (prefix, item), &mut Classes::new(|_, _| Ok(None)))?;
    let any = Feedback {
        label: None,
        ..item.clone()
    };
    let id = |one: Addressed| classes::unsuitable(&one.kept, &any).map_or(Ok(one.kept.request_id), Err);
    Ok(found.and_then(|found| found.into_iter().map(id).collect()))
}

/// An error message if a stored request has no such row. A row that it has may not have been sampled.
fn beyond(store: &dyn Read, prefix: &Prefix, item: &Feedback) -> Result<Option<String>, StoreError> {
    let first = traffic::starting_with(store, prefix, 1)?.pop();
    let Some(row) = item.row else {
        return Ok(first.and_then(|first| classes::unsuitable(&first, item)));
    };
    let last = first
        .and_then(|kept| kept.origin)
        .map(|origin| origin.rows.saturating_sub(1));
    Ok(last
        .filter(|last| row > *last)
        .map(|last| format!("the request has no row {row}; rows are counted from 0, and its last is {last}")))
}

/// A prediction that feedback is for.
struct Addressed {
    kept: Prediction,
    /// The label in the spelling of its model, if that has it.
    label: Option<Matched>,
    /// Why the label is not a target of its model's kind.
    malformed: Option<String>,
    /// Whether the feedback could also be for another prediction of the model.
    is_ambiguous: bool,
}

/// Of each model that an item may be for: the prediction of the time that it states, or else the last one before it was given.
fn latest(
    store: &dyn Read,
    (prefix, item): (&Prefix, &Feedback),
    classes: &mut Classes,
) -> Result<Result<Vec<Addressed>, String>, StoreError> {
    let mut stored = traffic::starting_with(store, &row_of(prefix, item), RECURRENCES_MAX + 1)?;
    if item.row.unwrap_or(0) == 0 {
        stored = or_by_id(store, stored, &item.id)?;
    }
    if stored.is_empty() {
        return Ok(beyond(store, prefix, item)?.map_or(Ok(Vec::new()), Err));
    } else if stored.len() > RECURRENCES_MAX {
        return Ok(Err(format!(
            "more than {RECURRENCES_MAX} predictions have this id; give every request its own"
        )));
    }
    match item.predicted_at_ms {
        Some(at_ms) => retain_at(&mut stored, item, at_ms),
        // If all are later, the clocks differ.
        None => stored.sort_by_key(|kept| (kept.at_ms > item.at_ms, kept.at_ms.abs_diff(item.at_ms))),
    }
    let mut found: BTreeMap<Option<String>, Vec<Addressed>> = BTreeMap::new();
    for kept in stored {
        if classes.is_for(store, &kept, item)? {
            let versions = found.entry(classes.name(store, &kept)?).or_default();
            if let Some(latest) = versions
                .first_mut()
                .filter(|latest| !latest.kept.is_shadow_of(&kept))
            {
                latest.is_ambiguous = true;
            } else {
                let label = classes.spelled(store, &kept, item)?;
                versions.push(Addressed {
                    kept,
                    malformed: label.as_ref().err().cloned(),
                    label: label.unwrap_or_default(),
                    is_ambiguous: false,
                });
            }
        }
    }
    if let Some(name) = item.model.as_ref().filter(|_| found.is_empty()) {
        return Ok(classes.misnamed(store, name)?.map_or(Ok(Vec::new()), Err));
    }
    Ok(Ok(found.into_values().flatten().collect()))
}

/// Keeps the predictions of a stated time, closest first. A logged row that repeated a served request has no prediction of its own, so
/// its time stands for that request.
fn retain_at(stored: &mut Vec<Prediction>, item: &Feedback, at_ms: u64) {
    let exact = stored.iter().filter(|kept| kept.at_ms == at_ms);
    let exact = BTreeSet::from_iter(exact.map(|kept| kept.release));
    let is_in_row = at_ms == item.at_ms;
    let within_ms = if is_in_row { LOG_SHIFT_MS } else { LOG_SKEW_MS };
    stored.retain(|kept| {
        let has_exact = exact.contains(&kept.release) || item.model.is_none() && !exact.is_empty();
        kept.at_ms == at_ms || !has_exact && kept.was_served_near(at_ms, within_ms)
    });
    stored.sort_by_key(|kept| kept.at_ms.abs_diff(at_ms));
}

/// The predictions that feedback is for, or why it cannot be used.
fn addressed(
    store: &dyn Read,
    (prefix, item): (&Prefix, &Feedback),
    classes: &mut Classes,
) -> Result<Result<Vec<Addressed>, String>, StoreError> {
    or_refuse!(item.check());
    let (mut found, mut reason) = (or_refuse!(latest(store, (prefix, item), classes)?), None);
    found.retain(|one| {
        classes::unsuitable(&one.kept, item)
            .or_else(|| one.malformed.clone())
            .map(|why| reason = Some(why))
            .is_none()
    });
    if let Some(reason) = reason.filter(|_| found.is_empty()) {
        return Ok(Err(reason));
    }
    if found.len() > 1 && item.satisfaction.is_some() {
        return Ok(Err(
            "several models responded to this request; name the model that was rated".to_owned(),
        ));
    }
    // Models with different classes answer different questions about one request.
    let knows = |one: &Addressed| {
        one.label.is_some() && !one.kept.is_free_text && one.kept.output != ServedOutput::Structured
    };
    if found.iter().any(knows) {
        found.retain(knows);
    }
    for (one, other) in found.iter().zip(found.iter().skip(1)) {
        if classes.is_contested(store, [one.kept.release, other.kept.release], item)? {
            return Ok(Err(
                "models with different classes received this id; name the model that the label is for"
                    .to_owned(),
            ));
        }
    }
    Ok(Ok(found))
}

/// Counts an item, and returns its predictions without and with it.
fn apply(
    store: &dyn Read,
    item: &Feedback,
    found: Vec<Addressed>,
    outcome: &mut FeedbackOutcome,
) -> Result<Vec<(Prediction, Prediction)>, StoreError> {
    let given = item.label.as_deref().map(str::trim);
    if let Some(label) = given.filter(|_| found.iter().all(|one| one.label.is_none())) {
        outcome.add_unknown_label(label, 1);
    }
    outcome.ambiguous += u64::from(found.iter().any(|one| one.is_ambiguous));
    let (mut is_corrected, mut is_late, mut changes) = (false, false, Vec::new());
    for Addressed { kept: old, label, .. } in found {
        if let Some((given, matched)) = given.zip(label.as_ref()).filter(|_| old.output.is_text()) {
            outcome.add_mapped_label(given, matched.class.trim());
        }
        let mut new = old.clone();
        new.take_feedback(item, label);
        let [before, after] = [&old, &new].map(|kept| {
            (
                kept.truth.as_ref().map(|truth| &truth.label),
                kept.rating.map(|rating| rating.satisfaction),
            )
        });
        is_corrected |=
            before.0.is_some() && before.0 != after.0 || before.1.is_some() && before.1 != after.1;
        is_late |= before != after && view::entered(store, &old.request_id)?;
        changes.push((old, new));
    }
    outcome.accepted += 1;
    outcome.corrected += u64::from(is_corrected);
    outcome.late += u64::from(is_late);
    Ok(changes)
}

/// Stores the label that a person gives for one prediction. Unlike [`give`], it refuses what looks like a mistake.
pub(crate) fn label(ctx: &mut Context<'_>, id: ServedId, matched: Matched, local: bool) -> CommandResult {
    let label = matched.class;
    let stored = prediction(&ctx.view, &id)?;
    let member = entry::member(&ctx.view, &id)?.into_iter().next();
    let Some(mut kept) = stored.clone().or(member).or(request_pool::get(ctx, &id)?) else {
        let message = format!("served prediction {id} not found on this node; it may have been pruned");
        return refuse("not-found", message);
    };
    let Some(model) = model(&ctx.view, &kept.release)? else {
        return refuse(
            "not-found",
            format!("release {} is no longer known to this node", kept.release.short()),
        );
    };
    if label.len() > text::TEXT_BYTES_MAX {
        let (found, most) = (label.len(), text::TEXT_BYTES_MAX);
        return refuse(
            "invalid",
            format!("the label is {found} bytes long; the limit is {most}"),
        );
    }
    if let Some(reason) = classes::unusable(kept.output, &label).filter(|_| !matched.is_mark) {
        return refuse("invalid", reason);
    }
    if !kept.is_free_text && kept.output.is_text() && !model.labels.contains(&label) {
        let (title, known) = (model.title(), &model.labels);
        return refuse(
            "invalid",
            format!("'{label}' is not a label of {title}; its labels are {known:?}"),
        );
    }
    if view::entered(&ctx.view, &id)? {
        let message =
            format!("prediction {id} is already part of a window's report, so its label cannot be changed");
        return refuse("conflict", message);
    }
    // A label that may be reported is not replaced by one that may not.
    if kept.reported_truth().is_some() && local {
        return refuse("conflict", format!("prediction {id} already has a label"));
    }
    kept.truth = Some(Truth {
        is_mark: model.labels.is_empty() && (matched.is_mark || label.is_empty()),
        label: classes::number(&label)
            .filter(|_| kept.output == ServedOutput::Value)
            .unwrap_or(label),
        at_ms: ctx.now,
        local,
        by_position: matched.by_position,
    });
    if let Some(origin) = &mut kept.origin {
        origin.provenance.has_conflicting_label = false;
        origin.provenance.has_inherited_label = false;
    }
    if let Some(old) = stored {
        let mut traffic = Traffic::read(&ctx.view)?;
        traffic.update(ctx, &old, &kept)?;
        traffic.save(ctx)?;
    }
    relabel_copies(ctx, &kept, &model)?;
    Ok(Ok(Reply::of(kept)))
}

/// Passes the label of a prediction to its copies in a window and in a request pool.
fn relabel_copies(ctx: &mut Context<'_>, kept: &Prediction, model: &ServedModel) -> Result<(), StoreError> {
    request_pool::relabel(ctx, kept)?;
    let mut copy = kept.clone();
    if refitted::is_refitted(model) {
        refitted::conceal(&mut copy);
    }
    let in_window = entry::copy_of(ctx, kept)?;
    entry::relabel(ctx, &in_window, copy.truth)
}

/// Deletes everything that is stored of these requests.
pub(crate) fn erase(ctx: &mut Context<'_>, requests: Vec<(Prefix, String)>) -> CommandResult {
    let (mut counts, mut traffic) = (Counts::read(&ctx.view)?, Traffic::read(&ctx.view)?);
    let mut erased = ErasedRequests::default();
    for (prefix, id) in requests {
        let (found, mut copies) = (of_request(&ctx.view, &prefix, &id)?, entry::erase(ctx, &prefix)?);
        let mut pooled = request_pool::erase(ctx, &prefix, |_| true)?;
        if let Ok(id) = id.parse::<ServedId>() {
            copies += entry::erase(ctx, &request_row(&id))?;
            pooled += request_pool::erase(ctx, &request_row(&id), |_| true)?;
        }
        for kept in &found {
            match kept.origin {
                Some(_) => traffic.erase(ctx, kept)?,
                None => ctx.write(|writes| counts.remove(writes, place(kept.at_ms, &kept.request_id), kept)),
            }
        }
        let (count, had_feedback) = (found.len().max(copies).max(pooled), early::erase(ctx, &prefix)?);
        erased.forgotten += count as u64;
        erased
            .unknown_ids
            .extend((count == 0 && !had_feedback).then_some(id));
    }
    ctx.write(|writes| counts.write(writes));
    traffic.save(ctx)?;
    sources::prune(ctx)?;
    Ok(Ok(Reply::Erased(erased)))
}
