//! Labels and ratings for served predictions, and the erasure of single requests.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};

use fieldmark_api::feedback::ErasedRequests;
use fieldmark_protocol::machine::{Batch, Column, Read, StoreError};
use fieldmark_protocol::{RecordId, ServedId};
use fieldmark_results::traffic::{Feedback, FeedbackOutcome, PREFIX_BYTES, ServedModel};

use super::keep::Counts;
use super::report::is_named;
use super::traffic::Totals;
use super::{Prediction, Rating, TRAFFIC, Truth, decode, key, key_of, model, prediction, put, text, view};
use crate::kernel::context::{CommandResult, Context, or_refuse, refuse};
use crate::kernel::output::Reply;

/// The most models that an error lists.
const NAMES_SHOWN_MAX: usize = 20;

/// The leading bytes of the ids of a request's predictions: a keyed hash of its id.
pub type Prefix = [u8; PREFIX_BYTES];

/// The class that a label means.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Matched {
    pub class: String,
    /// Whether the label was read as a class index.
    pub by_position: bool,
}

impl From<&str> for Matched {
    fn from(class: &str) -> Self {
        Self {
            class: class.to_owned(),
            by_position: false,
        }
    }
}

/// Finds the class that an item's label means. The shell passes the pipeline's rule.
pub type Matcher = fn(&Feedback, &[String]) -> Option<Matched>;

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
    let recorded = store.scan_all(Column::Served, &key(TRAFFIC, &[prefix]))?;
    match id.parse::<ServedId>() {
        Ok(id) if recorded.is_empty() => Ok(prediction(store, &id)?.into_iter().collect()),
        _ => recorded.iter().map(|(at, value)| decode(at, value)).collect(),
    }
}

/// The predictions of one row of a recorded request, without decoding those of other rows; `None` if no row of it is stored.
pub(super) fn of_row(
    store: &dyn Read,
    prefix: &Prefix,
    row: u16,
) -> Result<Option<Vec<Prediction>>, StoreError> {
    // An id is the prefix, four bytes for the model's name, and the row.
    let (request, mut found) = (key(TRAFFIC, &[prefix]), Vec::new());
    let mut from = request.clone();
    while let Some((first, _)) = store.scan(Column::Served, &request, &from, 1)?.pop() {
        let of_model = first.get(..first.len().saturating_sub(2)).unwrap_or_default();
        found.extend(super::read(store, &[of_model, &row.to_be_bytes()].concat())?);
        from = [of_model, &[u8::MAX; 3]].concat();
    }
    Ok((from != request).then_some(found))
}

/// The models of predictions, and the classes that labels mean for them.
struct Classes {
    matcher: Matcher,
    models: BTreeMap<RecordId, Option<ServedModel>>,
    /// Whether `models` has all that servers have recorded.
    is_complete: bool,
}

impl Classes {
    fn new(matcher: Matcher) -> Self {
        Self {
            matcher,
            models: BTreeMap::new(),
            is_complete: false,
        }
    }

    /// An error message if no recorded model has this name.
    fn misnamed(&mut self, store: &dyn Read, name: &str) -> Result<Option<String>, StoreError> {
        if !std::mem::replace(&mut self.is_complete, true) {
            let all = super::traffic::models(store)?;
            self.models
                .extend(all.into_iter().map(|model| (model.id, Some(model))));
        }
        let known = || self.models.values().flatten();
        Ok((!known().any(|model| is_named(model, name))).then(|| {
            let names = BTreeSet::from_iter(known().map(|model| model.name.as_str()));
            let names = Vec::from_iter(names.into_iter().take(NAMES_SHOWN_MAX)).join(", ");
            let name: String = name.chars().take(80).collect();
            format!("model '{name}' not found; recorded models: {names}")
        }))
    }

    fn model(&mut self, store: &dyn Read, id: RecordId) -> Result<Option<&ServedModel>, StoreError> {
        Ok(match self.models.entry(id) {
            Entry::Occupied(known) => known.into_mut().as_ref(),
            Entry::Vacant(new) => new.insert(model(store, &id)?).as_ref(),
        })
    }

    /// A label in the spelling of a prediction's model; `None` if it is none of its classes.
    fn spelled(
        &mut self,
        store: &dyn Read,
        kept: &Prediction,
        item: &Feedback,
    ) -> Result<Option<Matched>, StoreError> {
        let matcher = self.matcher;
        Ok(match self.model(store, kept.release)? {
            Some(model) if !model.labels.is_empty() => matcher(item, &model.labels),
            _ => item.label.as_deref().map(Matched::from),
        })
    }
}

/// Stores labels and ratings. Repeating them changes nothing, and later ones replace earlier ones.
pub(crate) fn give(ctx: &mut Context<'_>, given: Given) -> CommandResult {
    let (mut outcome, mut totals) = (FeedbackOutcome::default(), Totals::read(&ctx.view)?);
    let mut classes = Classes::new(given.matcher);
    for (prefix, item) in &given.items {
        match addressed(&ctx.view, (prefix, item), &mut classes)? {
            Err(reason) => outcome.add_rejected(&item.id, reason),
            Ok(found) if found.is_empty() => outcome.add_unknown(&item.id),
            Ok(found) => {
                let writes = apply(&ctx.view, item, found, (&mut outcome, &mut totals))?;
                ctx.persist(writes);
            }
        }
    }
    if given.was_queued {
        totals.unmatched += outcome.unknown + outcome.rejected;
    }
    totals.persist(ctx);
    Ok(Ok(Reply::Feedback(Box::new(outcome))))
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
    let (mut preview, mut totals, mut classes) =
        (Preview::default(), Totals::read(store)?, Classes::new(matcher));
    let mut classifiers = BTreeSet::new();
    for (prefix, item) in items {
        match addressed(store, (&prefix, item), &mut classes)? {
            Err(reason) => preview.outcome.add_rejected(&item.id, reason),
            Ok(found) if found.is_empty() => preview.outcome.add_unknown(&item.id),
            Ok(found) => {
                if item.label.is_some() && found.iter().all(|(kept, _)| !kept.is_free_text) {
                    preview.labels += 1;
                    preview.matched += usize::from(found.iter().any(|(_, label)| label.is_some()));
                    classifiers.extend(found.iter().map(|(kept, _)| kept.release));
                }
                apply(store, item, found, (&mut preview.outcome, &mut totals))?;
            }
        }
    }
    let models = classifiers
        .iter()
        .filter_map(|id| classes.models.remove(id).flatten());
    preview.classes = models.flat_map(|model| model.labels).collect();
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
    let any = Feedback {
        label: Some("?".to_owned()),
        satisfaction: None,
        ..item.clone()
    };
    let found = addressed(store, (prefix, &any), &mut Classes::new(|_, _| None))?;
    Ok(found.map(|found| found.iter().map(|(kept, _)| kept.request_id).collect()))
}

/// An error message if a stored request has no such row. A row that it has may not have been sampled.
fn beyond(store: &dyn Read, prefix: &Prefix, row: u16) -> Result<Option<String>, StoreError> {
    let request = key(TRAFFIC, &[prefix]);
    let first = store.scan(Column::Served, &request, &request, 1)?.pop();
    let first = first.map(|(at, value)| decode(&at, &value)).transpose()?;
    let last = first
        .and_then(|kept| kept.origin)
        .map(|origin| origin.rows.saturating_sub(1));
    Ok(last
        .filter(|last| row > *last)
        .map(|last| format!("the request has no row {row}; rows are counted from 0, and its last is {last}")))
}

/// A prediction, and a label in the spelling of its model if that has it.
type Addressed = (Prediction, Option<Matched>);

/// The predictions that feedback is for, or why it cannot be used.
fn addressed(
    store: &dyn Read,
    (prefix, item): (&Prefix, &Feedback),
    classes: &mut Classes,
) -> Result<Result<Vec<Addressed>, String>, StoreError> {
    or_refuse!(item.check());
    let stored = match item
        .row
        .map(|row| of_row(store, prefix, row))
        .transpose()?
        .flatten()
    {
        Some(stored) => stored,
        None if item.row.unwrap_or(0) == 0 => of_request(store, prefix, &item.id)?,
        None => Vec::new(),
    };
    if let Some(row) = item.row.filter(|_| stored.is_empty()) {
        return Ok(beyond(store, prefix, row)?.map_or(Ok(Vec::new()), Err));
    }
    let (mut found, is_stored) = (Vec::new(), !stored.is_empty());
    for kept in stored {
        let model = classes.model(store, kept.release)?;
        let is_meant =
            |name: &String| model.is_some_and(|model| model.name == *name || is_named(model, name));
        if !item.model.as_ref().is_none_or(is_meant) {
            continue;
        }
        if let Some(origin) = kept
            .origin
            .as_ref()
            .filter(|origin| origin.rows > 1 && item.row.is_none())
        {
            return Ok(Err(format!(
                "the request had {} rows; give the row, counted from 0",
                origin.rows
            )));
        }
        let label = classes.spelled(store, &kept, item)?;
        found.push((kept, label));
    }
    if let Some(name) = item.model.as_ref().filter(|_| is_stored && found.is_empty()) {
        return Ok(classes.misnamed(store, name)?.map_or(Ok(found), Err));
    }
    if found.len() > 1 && item.satisfaction.is_some() {
        return Ok(Err(
            "several models responded to this request; name the model that was rated".to_owned(),
        ));
    }
    // Models with different classes answer different questions about one request.
    let knows = |(kept, label): &Addressed| label.is_some() && !kept.is_free_text;
    if found.iter().any(knows) {
        found.retain(knows);
    }
    Ok(Ok(found))
}

fn apply(
    store: &dyn Read,
    item: &Feedback,
    found: Vec<Addressed>,
    (outcome, totals): (&mut FeedbackOutcome, &mut Totals),
) -> Result<Batch, StoreError> {
    let (mut writes, at_ms) = (Batch::new(), item.at_ms);
    let (mut is_corrected, mut is_late) = (false, false);
    if let Some(label) = item
        .label
        .as_ref()
        .filter(|_| found.iter().all(|(_, label)| label.is_none()))
    {
        outcome.add_unknown_label(label.trim(), 1);
    }
    for (mut kept, spelled) in found {
        let mut is_changed = false;
        let given = item.label.as_deref().map(str::trim);
        if let Some((given, matched)) = given.zip(spelled.as_ref()) {
            outcome.add_mapped_label(given, matched.class.trim());
        }
        let label = spelled.or_else(|| given.map(Matched::from));
        let is_newer = kept
            .truth
            .as_ref()
            .is_none_or(|old| old.at_ms <= at_ms || old.local);
        if let Some(matched) = label.filter(|_| is_newer) {
            let label = matched.class;
            let old = kept.truth.take();
            is_changed |= old.as_ref().is_none_or(|old| old.label != label);
            is_corrected |= is_changed && old.is_some();
            totals.grow(
                &mut kept,
                label.len().saturating_sub(old.map_or(0, |old| old.label.len())),
            );
            kept.truth = Some(Truth {
                label,
                at_ms,
                local: false,
                by_position: matched.by_position,
            });
        }
        if let Some(satisfaction) = item
            .satisfaction
            .filter(|_| kept.rating.is_none_or(|old| old.at_ms <= at_ms))
        {
            let old = kept.rating.replace(Rating { satisfaction, at_ms });
            let differs = old.map(|old| old.satisfaction != satisfaction);
            is_changed |= differs != Some(false);
            is_corrected |= differs == Some(true);
        }
        is_late |= is_changed && kept.enters.is_some() && view::entered(store, &kept.request_id)?;
        put(&mut writes, &kept);
    }
    outcome.accepted += 1;
    outcome.corrected += u64::from(is_corrected);
    outcome.late += u64::from(is_late);
    Ok(writes)
}

/// Stores the label that a person gives for one prediction. Unlike [`give`], it refuses what looks like a mistake.
pub(crate) fn label(ctx: &mut Context<'_>, id: ServedId, matched: Matched, local: bool) -> CommandResult {
    let label = matched.class;
    let Some(mut kept) = prediction(&ctx.view, &id)? else {
        let message = format!("served prediction {id} not found on this node; it may have been pruned");
        return refuse("not-found", message);
    };
    let Some(model) = model(&ctx.view, &kept.release)? else {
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
    if !kept.is_free_text && !model.labels.contains(&label) {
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
        label,
        at_ms: ctx.now,
        local,
        by_position: matched.by_position,
    });
    ctx.write(|writes| put(writes, &kept));
    Ok(Ok(Reply::of(kept)))
}

/// Deletes everything that is stored of these requests.
pub(crate) fn erase(ctx: &mut Context<'_>, requests: Vec<(Prefix, String)>) -> CommandResult {
    let (mut counts, mut totals) = (Counts::read(&ctx.view)?, Totals::read(&ctx.view)?);
    let mut erased = ErasedRequests::default();
    for (prefix, id) in requests {
        let (found, mut writes) = (of_request(&ctx.view, &prefix, &id)?, Batch::new());
        for kept in &found {
            match kept.origin {
                Some(_) => totals.remove(&mut writes, kept),
                None => counts.remove(&mut writes, key_of(kept), kept),
            }
        }
        counts.write(&mut writes);
        ctx.persist(writes);
        erased.forgotten += found.len() as u64;
        erased.unknown_ids.extend(found.is_empty().then_some(id));
    }
    totals.persist(ctx);
    Ok(Ok(Reply::Erased(erased)))
}
