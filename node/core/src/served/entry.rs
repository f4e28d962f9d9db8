//! How requests and their feedback reach the windows of feedback series. `docs/explanation/privacy-series.md` derives the sensitivity.
//!
//! Windows keep their own copies and never read the traffic store, so eviction changes no report. A request id is offered to one
//! window, ever ([`series`]), where it competes for a [`place`] in the [`pool`]. The report takes the labelled ones ([`members`]).
//! [`Windows::offer`] is also the only way into a [`request_pool`], whose requests a new series gets as [`stored`] ones.
//!
//! Layout in `Column::Served`: `v` ‖ request ‖ row → [`Mark`]; `v` ‖ person → a key of the window to which their request was offered
//! outside a population; `x` ‖ id → input; `t` ‖ … → the entries of a [`Window`].

use std::collections::{BTreeMap, BTreeSet};

pub use fieldmark_api::feedback::EntersWindow as Entry;
use fieldmark_protocol::machine::{Batch, Column, Read, StoreError};
use fieldmark_protocol::{RecordId, ServedId};
use fieldmark_results::traffic::{Feedback, ServedModel, ServedOutput, is_sampled, request_row};
use serde::{Deserialize, Serialize};

use self::persons::Gates;
use self::place::{Candidate, MODELS_MAX, Place, REQUEST_BYTES};
use self::pool::{Claim, Pools, Window};
use super::draw::Rate;
use super::early::{self, Early};
use super::labels::Classes;
use super::{Prediction, Truth, draw_key, key, read, refitted, request_pool};
use crate::kernel::context::Context;

mod members;
mod persons;
mod place;
mod pool;
mod series;
pub mod stored;

pub use members::{Members, input, member};
pub(crate) use members::{drop_closed, finalise, has_new_request};
pub(super) use members::{erase, forget, migrate};
pub(crate) use persons::PersonWindows;
pub use pool::places;
pub(crate) use series::Series;
pub use series::is_in;

pub(super) const CLOSES: u8 = b't';
const INPUT: u8 = b'x';
/// The tag of the marks of requests.
pub const MARK: u8 = b'v';
const FINAL: u8 = b'n';
/// The tag of a first window's entry which says that a new request has arrived, for it or not.
const ARRIVED: u8 = b'a';
/// The tag of a window's entries request → a model outside its series that received it.
const SHARED: u8 = b'o';
/// A place for a chat has room for this many times its first call, because later calls under the same id are longer.
const CHAT_GROWTH: u64 = 4;

/// What the windows know of a row of a request. It is never deleted. Only the difference between the last two depends on other requests.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Mark {
    Unknown,
    /// A prediction arrived that was for no window.
    Seen,
    /// It was offered to a window, and is not in its pool.
    Used,
    /// The key of its place.
    Placed(Vec<u8>),
}

impl Mark {
    fn read(store: &dyn Read, row: &[u8]) -> Result<Self, StoreError> {
        Ok(match store.get(Column::Served, &key(MARK, &[row]))? {
            None => Self::Unknown,
            Some(value) if value == b"s" => Self::Seen,
            Some(value) if pool::is_place(&value) => Self::Placed(value),
            Some(_) => Self::Used,
        })
    }

    fn put(self, writes: &mut Batch, id: &ServedId) {
        let value = match self {
            Self::Unknown => return,
            Self::Seen => b"s".to_vec(),
            Self::Used => Vec::new(),
            Self::Placed(place) => place,
        };
        writes.put(Column::Served, key(MARK, &[&request_row(id)]), value);
    }

    fn place(&self, store: &dyn Read) -> Result<Option<Place>, StoreError> {
        match self {
            Self::Placed(key) => Place::read(store, key),
            _ => Ok(None),
        }
    }

    fn open_place(&self, ctx: &Context<'_>) -> Result<Option<Place>, StoreError> {
        match self.place(&ctx.view)? {
            Some(place) if place.is_open(ctx)? => Ok(Some(place)),
            _ => Ok(None),
        }
    }
}

/// Whether the members of a window are final, because its report is being made.
#[derive(Debug, Serialize, Deserialize)]
struct Final {
    is_final: bool,
}

fn is_final(store: &dyn Read, window: Window) -> Result<bool, StoreError> {
    Ok(read::<Final>(store, &window.key(FINAL, &[]))?.is_some_and(|state| state.is_final))
}

/// Why a request that a series takes is left out.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum LeftOut {
    /// Its id was offered before.
    Recurring,
    /// Another request of its person was offered outside a population.
    SamePerson,
    /// It was logged for a refitted model.
    Refitted,
}

/// What comes with a request.
#[derive(Debug, Clone, Copy)]
pub(super) struct Arrival<'a> {
    /// The draw that samples it.
    pub(super) draw: u64,
    pub(super) input: &'a [u8],
    /// For a logged row: when the upload of its log began.
    pub(super) upload_ms: Option<u64>,
    /// Whether that log corrects an earlier one.
    pub(super) replaces: bool,
}

impl<'a> Arrival<'a> {
    pub(super) const fn new(draw: u64, input: &'a [u8]) -> Self {
        Self {
            draw,
            input,
            upload_ms: None,
            replaces: false,
        }
    }
}

/// The windows that requests can enter now.
#[derive(Debug)]
pub(crate) struct Windows<'a> {
    series: &'a [Series],
    now: u64,
    /// When the next window with a pool closes.
    drop_at_ms: &'a mut u64,
    /// By series and closing time, what this command has read of them; `None` if they take no more requests.
    open: BTreeMap<(&'a str, u64), Option<Window>>,
    /// The series for which this command has noted a new request.
    arrived: BTreeSet<&'a str>,
    pools: Pools,
    gates: Gates,
    /// Whether the requests come from the request pools, and were stored before their series was joined.
    takes_stored: bool,
    /// The key of the request pools' draw, once it is read.
    secret: Option<[u8; 32]>,
}

impl<'a> Windows<'a> {
    pub(crate) fn new(series: &'a [Series], now: u64, drop_at_ms: &'a mut u64) -> Self {
        Self {
            series,
            now,
            drop_at_ms,
            open: BTreeMap::new(),
            arrived: BTreeSet::new(),
            pools: Pools::default(),
            gates: Gates::default(),
            takes_stored: false,
            secret: None,
        }
    }

    /// Offers a request to its model's request pool and to its window. Of one to a [`refitted`] model, it passes on only what was
    /// known before the model ran.
    pub(super) fn offer(
        &mut self,
        ctx: &mut Context<'_>,
        (kept, model): (&mut Prediction, &ServedModel),
        arrival: Arrival<'_>,
        classes: &mut Classes,
    ) -> Result<Option<LeftOut>, StoreError> {
        let names = classes.refitted(&ctx.view, model.id)?.map(<[String]>::to_vec);
        let name = refitted::parent_name(model, names.as_deref());
        let renamed = names.as_deref().and_then(|names| self.renamed(model, names));
        let model = renamed.as_ref().unwrap_or(model);
        let mut concealed = None;
        if names.is_some() {
            concealed = refitted::pool_copy(kept);
            if concealed.is_none() {
                return self.leave_out(ctx, (kept, model), arrival);
            }
        }
        let copy = concealed.as_mut().unwrap_or(&mut *kept);
        // The request pool comes first, because a series lowers the request's rate.
        if !self.takes_stored {
            let secret = self.secret.map_or_else(|| draw_key(ctx), Ok)?;
            self.secret = Some(secret);
            request_pool::offer(ctx, (name, &secret), copy, arrival, classes)?;
        }
        let left_out = self.admit(ctx, (copy, model), (arrival.draw, arrival.input), classes)?;
        if let Some(copy) = concealed {
            kept.counted = copy.counted;
            kept.rate = copy.rate;
            kept.enters = copy.enters;
        }
        Ok(left_out)
    }

    /// Handles a logged row of a refitted model, which no pool takes. If it corrects an earlier row, that one was the model's too.
    fn leave_out(
        &mut self,
        ctx: &mut Context<'_>,
        (kept, model): (&mut Prediction, &ServedModel),
        arrival: Arrival<'_>,
    ) -> Result<Option<LeftOut>, StoreError> {
        if arrival.replaces {
            let id = kept.request_id;
            request_pool::erase(ctx, &request_row(&id), |copy| {
                copy.request_id == id && copy.is_logged()
            })?;
        }
        kept.counted = is_sampled(arrival.draw, kept.rate.ppm());
        self.note_other_model(ctx, kept, model)?;
        let is_wanted = self.series.iter().any(|series| series.takes(model));
        Ok(is_wanted.then_some(LeftOut::Refitted))
    }

    /// A model under the first of its other `names` that a series takes; `None` if one takes its own name, or none takes any.
    fn renamed(&self, model: &ServedModel, names: &[String]) -> Option<ServedModel> {
        let is_taken = |name: &String| self.series.iter().any(|series| series.traffic.contains(name));
        let name = names.iter().find(|name| is_taken(name))?;
        (!is_taken(&model.name)).then(|| ServedModel {
            name: name.clone(),
            ..model.clone()
        })
    }

    /// Decides whether a request counts, and offers it to its window. Offering it again changes nothing.
    fn admit(
        &mut self,
        ctx: &mut Context<'_>,
        (kept, model): (&mut Prediction, &ServedModel),
        (draw, input): (u64, &[u8]),
        classes: &mut Classes,
    ) -> Result<Option<LeftOut>, StoreError> {
        let chosen = self.choose(&ctx.view, kept, model, draw)?;
        self.note_other_model(ctx, kept, model)?;
        if !self.series.iter().any(|series| series.takes(model)) {
            return Ok(None);
        }
        let mark = Mark::read(&ctx.view, &request_row(&kept.request_id))?;
        if matches!(mark, Mark::Unknown | Mark::Seen) {
            self.note_arrival(ctx, model);
        }
        if !kept.counted {
            return Ok(None);
        }
        let (id, mut new) = (kept.request_id, Candidate::of(kept, draw, input));
        new.first.enters = chosen.as_ref().map(|(_, entry)| entry.clone());
        if let Some(place) = mark.open_place(ctx)? {
            let is_taken;
            (is_taken, kept.enters) = repeat(ctx, place, (new, input), classes)?;
            return Ok((!is_taken && chosen.is_some()).then_some(LeftOut::Recurring));
        } else if !matches!(mark, Mark::Unknown | Mark::Seen) {
            return Ok(chosen.map(|_| LeftOut::Recurring));
        }
        let window =
            (chosen.as_ref()).map(|(series, entry)| self.open(&ctx.view, series, entry.closes_at_ms));
        let Some(((series, _), window)) = chosen.zip(window.transpose()?.flatten()) else {
            ctx.write(|writes| Mark::Seen.put(writes, &id));
            return Ok(None);
        };
        if !persons::claim_only_request(ctx, (series, window), kept)? {
            ctx.write(|writes| Mark::Seen.put(writes, &id));
            return Ok(Some(LeftOut::SamePerson));
        }
        *self.drop_at_ms = window.closes_at_ms.min(*self.drop_at_ms);
        let place = if series.persons.is_some() {
            self.place_of_person(ctx, series, window, &new)?
        } else {
            let bytes = (new.bytes - REQUEST_BYTES) * if kept.is_free_text { CHAT_GROWTH } else { 1 };
            let (size, holder) = (pool::size_for(bytes, series.input_bytes_max), *id.as_bytes());
            self.pools
                .take(ctx, series, window, &Claim { size, draw, holder })?
        };
        match place {
            Some(mut place) => {
                if !self.takes_stored {
                    early::claim(ctx, Early::Windows, &mut new.first, classes)?;
                }
                kept.enters = place.add(ctx, new, input).and_then(|copy| copy.enters.clone());
            }
            None => ctx.write(|writes| Mark::Used.put(writes, &id)),
        }
        Ok(None)
    }

    /// Notes a new request in the first windows of the series that take its model, whatever its slice, time, draw or person.
    fn note_arrival(&mut self, ctx: &mut Context<'_>, model: &ServedModel) {
        for series in self.series.iter().filter(|series| series.history_batch.is_some()) {
            let closes_at_ms = series.first_opens_at_ms.saturating_add(series.length_ms);
            if self.now < closes_at_ms && series.takes(model) && self.arrived.insert(&series.dataset) {
                *self.drop_at_ms = closes_at_ms.min(*self.drop_at_ms);
                ctx.put(Column::Served, series.window(closes_at_ms).key(ARRIVED, &[]), [1]);
            }
        }
    }

    /// Passes feedback to the window that holds its request, or keeps it for a request that may still come. Returns whether a window
    /// took it.
    pub(super) fn give(
        &self,
        ctx: &mut Context<'_>,
        row: &[u8],
        item: &Feedback,
        classes: &mut Classes,
    ) -> Result<bool, StoreError> {
        let (mark, mut is_taken) = (Mark::read(&ctx.view, row)?, false);
        let item = &Feedback {
            comment: None,
            ..item.clone()
        };
        if let Some(mut place) = mark.open_place(ctx)?
            && let Some(own) = place.candidates.iter_mut().find(|candidate| candidate.is_of(row))
        {
            let shared = pool::window_of(&place.key).key(SHARED, row);
            let other = ctx.view.get(Column::Served, &shared)?;
            let other = other.map(|id| RecordId::from_slice(&id).unwrap_or(own.first.release));
            let item = &refitted::concealed_feedback(&ctx.view, classes, (own.first.release, other), item)?;
            if let Some(other) = other.filter(|_| item.model.is_none())
                && is_ambiguous(&ctx.view, classes, (&own.first, other), item)?
            {
                return Ok(false);
            }
            let reused_at_ms = own.reused_at_ms;
            let is_meant = |kept: &Prediction| kept.is_meant_by(item, reused_at_ms);
            is_taken = is_meant(&own.first) && classes.attach(&ctx.view, &mut own.first, item)?;
            for other in own.others.iter().filter(|other| is_meant(other)) {
                // The label of a request is the same for all its models.
                if !is_taken && item.label.is_some() && classes.is_for(&ctx.view, other, item)? {
                    let label = Feedback {
                        model: None,
                        satisfaction: None,
                        withdraws_rating: false,
                        ..item.clone()
                    };
                    is_taken = classes.attach(&ctx.view, &mut own.first, &label)?;
                }
            }
            place.save(ctx);
        }
        let may_come = mark == Mark::Unknown || mark != Mark::Used && item.predicted_at_ms.is_some();
        // A label in a logged row has the time of its prediction, and comes again with it.
        if !is_taken && may_come && item.predicted_at_ms != Some(item.at_ms) && !self.series.is_empty() {
            early::keep(ctx, Early::Windows, row, item)?;
        }
        Ok(is_taken)
    }

    /// Keeps a request out of all windows, if an earlier release may have offered it to one.
    pub(super) fn exclude(&self, ctx: &mut Context<'_>, kept: &Prediction) -> Result<(), StoreError> {
        let was_offered =
            kept.enters.is_some() || self.series.iter().any(|series| kept.at_ms >= series.since_ms);
        if was_offered && Mark::read(&ctx.view, &request_row(&kept.request_id))? == Mark::Unknown {
            ctx.write(|writes| Mark::Used.put(writes, &kept.request_id));
        }
        Ok(())
    }

    /// Notes a request in the windows of the series that do not take its model, whose feedback they must not mistake for their own.
    fn note_other_model(
        &mut self,
        ctx: &mut Context<'_>,
        kept: &Prediction,
        model: &ServedModel,
    ) -> Result<(), StoreError> {
        for series in self
            .series
            .iter()
            .filter(|series| kept.origin.is_some() && !series.takes(model))
        {
            if let Some((_, opens_at_ms)) = series.next(kept.at_ms.min(self.now))
                && let Some(window) =
                    self.open(&ctx.view, series, opens_at_ms.saturating_add(series.length_ms))?
            {
                *self.drop_at_ms = window.closes_at_ms.min(*self.drop_at_ms);
                ctx.put(
                    Column::Served,
                    window.key(SHARED, &request_row(&kept.request_id)),
                    *model.id.as_bytes(),
                );
            }
        }
        Ok(())
    }

    /// Chooses the series and window of a request, and samples it at their rate.
    fn choose(
        &mut self,
        store: &dyn Read,
        kept: &mut Prediction,
        model: &ServedModel,
        draw: u64,
    ) -> Result<Option<(&'a Series, Entry)>, StoreError> {
        let window_of = if self.takes_stored {
            Series::window_for
        } else {
            Series::window_of
        };
        let next = |series: &'a Series| Some((series, window_of(series, model, kept)?));
        let mut candidates: Vec<(&Series, Entry)> = self.series.iter().filter_map(next).collect();
        // A window that has ended takes no share from those that are open.
        for at in (0..candidates.len()).rev() {
            if let Some((series, entry)) = candidates.get(at).filter(|_| candidates.len() > 1)
                && self.open(store, series, entry.closes_at_ms)?.is_none()
            {
                candidates.remove(at);
            }
        }
        kept.counted = is_sampled(draw, kept.rate.ppm());
        // Each series has its own budget, so a request enters only one. The lowest bits of its draw choose.
        let chosen = draw.checked_rem(candidates.len() as u64);
        let Some(chosen) = chosen.and_then(|chosen| usize::try_from(chosen).ok()) else {
            return Ok(None);
        };
        let (series, entry) = candidates.swap_remove(chosen);
        let rate = Rate::from_ppm(series.rate_ppm).unwrap_or(kept.rate);
        // A server has already dropped what is beyond its own rate.
        kept.rate = if kept.origin.is_some() {
            rate.min(kept.rate)
        } else {
            rate
        };
        kept.counted = match kept
            .person
            .and_then(|person| series.draw_of(person, entry.closes_at_ms))
        {
            Some(draw) => is_sampled(draw, series.rate_ppm),
            None => is_sampled(draw, kept.rate.ppm()),
        };
        Ok(Some((series, entry)))
    }

    fn open(
        &mut self,
        store: &dyn Read,
        series: &'a Series,
        closes_at_ms: u64,
    ) -> Result<Option<Window>, StoreError> {
        let name = (series.dataset.as_str(), closes_at_ms);
        if let Some(known) = self.open.get(&name) {
            return Ok(*known);
        }
        let window = series.window(closes_at_ms);
        let has_ended = self.now >= closes_at_ms || series.has_ended_early(store, closes_at_ms)?;
        let open = (!has_ended && !is_final(store, window)?).then_some(window);
        self.open.insert(name, open);
        Ok(open)
    }
}

/// Whether feedback that names no model may be meant for an `other` model, which received the same request.
fn is_ambiguous(
    store: &dyn Read,
    classes: &mut Classes,
    (own, other): (&Prediction, RecordId),
    item: &Feedback,
) -> Result<bool, StoreError> {
    let is_unknown = item.label.is_some() && !matches!(classes.spelled(store, own, item)?, Ok(Some(_)));
    // Any text is a transcript, including a label for the other model.
    let is_others = own.output == ServedOutput::Structured && classes.is_class(store, other, item)?;
    Ok(item.satisfaction.is_some()
        || is_unknown
        || is_others
        || classes.is_contested(store, [own.release, other], item)?)
}

/// Handles another prediction for a request that has a place. One of another model is the same record. A later one of the same model
/// replaces an unlabelled one in the same window, because labels go to the latest. The log of a served request only adds its label.
/// Returns whether the window accounts for it, and its entry if it is now the copy.
fn repeat(
    ctx: &mut Context<'_>,
    mut place: Place,
    (mut new, input): (Candidate, &[u8]),
    classes: &mut Classes,
) -> Result<(bool, Option<Entry>), StoreError> {
    let row = request_row(&new.first.request_id);
    let Some(own) = place
        .candidates
        .iter_mut()
        .find(|candidate| candidate.is_of(&row))
    else {
        return Ok((false, None));
    };
    if new.first.is_logged() && !own.first.is_logged() {
        let copy = members::input(&ctx.view, &own.first.request_id)?;
        if (new.first).is_log_of(&own.first, !input.is_empty() && copy.as_deref() == Some(input)) {
            if own.first.truth.is_none() {
                own.first.truth = new.first.truth;
                place.save(ctx);
            }
            return Ok((true, None));
        }
    }
    let window =
        |kept: &Prediction| (kept.enters.as_ref()).map(|entry| (entry.dataset.clone(), entry.closes_at_ms));
    let is_alike = window(&own.first) == window(&new.first) && own.first.person == new.first.person;
    let (at_ms, first_ms) = (new.first.at_ms, own.first.at_ms);
    if own.first.request_id == new.first.request_id {
        // The calls of a chat's tool loop are one prediction, and the last is replayed. A log may add its input.
        let adds_input = new.first.is_logged()
            && new.first.has_response_of(&own.first)
            && (own.bytes + 1..=place.room).contains(&new.bytes);
        if !is_alike || !(adds_input || own.first.is_free_text && at_ms > first_ms) {
            return Ok((true, None));
        }
        (new.first.truth, new.first.rating) = (own.first.truth.take(), own.first.rating);
        new.others = std::mem::take(&mut own.others);
    } else if classes.name(&ctx.view, &own.first)? != classes.name(&ctx.view, &new.first)?
        || own.first.is_shadow_of(&new.first)
    {
        if is_alike && new.first.is_logged() && own.others.len() < MODELS_MAX {
            // Of each model, the prediction that is closest in time.
            own.others.push(new.first);
            (own.others).sort_by_key(|other| (other.release, other.at_ms.abs_diff(first_ms)));
            own.others.dedup_by_key(|other| other.release);
            place.save(ctx);
        }
        return Ok((is_alike, None));
    } else if at_ms < first_ms {
        return Ok((false, None));
    } else if !is_alike || own.first.has_feedback() {
        own.reused_at_ms = Some(own.reused_at_ms.map_or(at_ms, |earlier| earlier.min(at_ms)));
        place.save(ctx);
        return Ok((false, None));
    }
    new.reused_at_ms = own.reused_at_ms.filter(|reused| *reused > at_ms);
    place.remove(ctx, |candidate| candidate.is_of(&row));
    early::claim(ctx, Early::Windows, &mut new.first, classes)?;
    Ok((
        true,
        place.add(ctx, new, input).and_then(|copy| copy.enters.clone()),
    ))
}

/// Corrects the response in an open window's copy of a logged prediction. Its mark, place, person, slice and input stay as they are, so
/// no request enters or leaves a window. Only a prediction that turns out to be a refitted model's is erased.
pub(super) fn correct(
    ctx: &mut Context<'_>,
    new: &Prediction,
    classes: &mut Classes,
) -> Result<(), StoreError> {
    let Some(mut place) = Mark::read(&ctx.view, &request_row(&new.request_id))?.open_place(ctx)? else {
        return Ok(());
    };
    if classes.refitted(&ctx.view, new.release)?.is_some() {
        let is_corrected = |copy: &Prediction| copy.request_id == new.request_id && copy.is_logged();
        place.remove(ctx, |candidate| is_corrected(&candidate.first));
        for candidate in &mut place.candidates {
            candidate.others.retain(|other| !is_corrected(other));
        }
        place.save(ctx);
        return Ok(());
    }
    let fits = Candidate::of(new, 0, &[]).bytes <= place.room;
    let mut copies = place
        .candidates
        .iter_mut()
        .flat_map(|own| std::iter::once(&mut own.first).chain(&mut own.others));
    if let Some(copy) = copies
        .find(|copy| fits && copy.request_id == new.request_id && copy.is_logged() && !copy.is_too_large())
    {
        let mut corrected = Prediction {
            release: new.release,
            output: new.output,
            is_free_text: new.is_free_text,
            answer: new.answer.clone(),
            probabilities: new.probabilities.clone(),
            truth: new.truth.clone(),
            ..copy.clone()
        };
        classes.inherit(&ctx.view, &mut corrected, copy)?;
        *copy = corrected;
        place.save(ctx);
    }
    Ok(())
}

/// The id of an open window's copy of a stored prediction. It differs if the request was served before the join, and logged after it.
pub(super) fn copy_of(ctx: &Context<'_>, kept: &Prediction) -> Result<ServedId, StoreError> {
    let row = request_row(&kept.request_id);
    let place = Mark::read(&ctx.view, &row)?.open_place(ctx)?;
    let mut candidates = place.iter().flat_map(|place| &place.candidates);
    let logged = candidates.find(|own| own.is_of(&row) && own.first.is_log_of(kept, false));
    Ok(logged.map_or(kept.request_id, |own| own.first.request_id))
}

/// Sets the label of a window's copy of a prediction.
pub(super) fn relabel(ctx: &mut Context<'_>, id: &ServedId, truth: Option<Truth>) -> Result<(), StoreError> {
    if let Some(mut place) = Mark::read(&ctx.view, &request_row(id))?.open_place(ctx)?
        && let Some(own) = (place.candidates.iter_mut()).find(|candidate| candidate.first.request_id == *id)
    {
        own.first.truth = truth;
        place.save(ctx);
    }
    Ok(())
}

/// Whether a series has seen the request with this prefix. Unlike the traffic store, this does not depend on other requests.
///
/// # Errors
/// [`StoreError`] when the store fails.
pub fn has_seen(store: &dyn Read, prefix: &[u8]) -> Result<bool, StoreError> {
    let marks = key(MARK, &[prefix]);
    Ok(!store.scan(Column::Served, &marks, &marks, 1)?.is_empty())
}

/// What a backup holds of a stored mark; `None` if it leaves the mark out. The pool of a window that is not reported yet is lost with
/// the machine, and its requests may be logged again.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn mark_for_backup(store: &dyn Read, mark: &[u8], now_ms: u64) -> Result<Option<Vec<u8>>, StoreError> {
    let window = pool::window_of(mark);
    let is_person = mark == window.key(FINAL, &[]);
    let is_used = mark.is_empty()
        || is_person && window.closes_at_ms <= now_ms
        || (is_person || pool::is_place(mark)) && is_final(store, window)?;
    Ok(is_used.then(Vec::new))
}

/// Whether a prediction's request is in the pool of a window.
pub(super) fn is_placed(store: &dyn Read, id: &ServedId) -> Result<bool, StoreError> {
    Ok(matches!(Mark::read(store, &request_row(id))?, Mark::Placed(_)))
}
