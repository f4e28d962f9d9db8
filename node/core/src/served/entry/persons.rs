//! Requests that name a person. In a population, the person is admitted first, and then competes for one place. Outside it, only their
//! first request is offered.

use std::collections::BTreeMap;

use fieldmark_fl::privacy::Rho;
use fieldmark_protocol::PersonId;
use fieldmark_protocol::id::ContentHash;
use fieldmark_protocol::machine::{Batch, Column, Read, StoreError};
use fieldmark_results::traffic::{RecordOutcome, ServedModel};

use super::place::{Candidate, Place};
use super::pool::{Claim, Window, size_for};
use super::{FINAL, MARK, Series, Windows};
use crate::kernel::context::Context;
use crate::privacy::persons::{Gate, Population, Terms};
use crate::served::{Prediction, key};

/// The tag of a window's entries person → the size of their place.
const SIZE: u8 = b's';
/// A person's place has room for at least this many requests like their first, as far as the largest size allows.
const REQUESTS_MIN: u64 = 8;

/// The terms on which persons enter the windows of a series.
#[derive(Debug, Clone)]
pub(crate) struct PersonWindows {
    pub(crate) population: String,
    pub(crate) series: ContentHash,
    /// The most that a window can cost.
    pub(crate) hold: Rho,
    pub(crate) windows_max: Option<u32>,
    pub(crate) records_max: u32,
    pub(crate) length_ms: u64,
}

impl PersonWindows {
    /// Stands for the dataset in the keys of a window. A window starts empty under other terms: a person who kept a place from
    /// before could otherwise displace another without paying, or change more than one place.
    pub(crate) fn space(&self) -> String {
        let (hold, windows) = (self.hold.units(), self.windows_max);
        format!(
            "{} {} {hold} {windows:?} {}",
            self.population, self.series, self.records_max
        )
    }

    /// The terms of the window that closes at a time.
    pub(crate) fn terms(&self, closes_at_ms: u64) -> Terms {
        Terms {
            key: ContentHash::of(format!("{} {closes_at_ms}", self.space()).as_bytes()),
            scope: None,
            series: self.series,
            windows_max: self.windows_max,
            at_ms: closes_at_ms.saturating_sub(self.length_ms),
            hold: self.hold,
            until_ms: closes_at_ms,
        }
    }
}

impl Series {
    /// A person's draw for a window; `None` if the series counts requests.
    pub(super) fn draw_of(&self, person: PersonId, closes_at_ms: u64) -> Option<u64> {
        let series = self.persons.as_ref()?.series;
        let window = closes_at_ms.to_be_bytes();
        let hash = blake3::keyed_hash(
            series.as_bytes(),
            &[person.as_bytes().as_slice(), &window].concat(),
        );
        hash.as_bytes().first_chunk().copied().map(u64::from_be_bytes)
    }
}

/// Whether a request may be offered to a series that charges no population, and marks its person if so. Only the owner's choice lets
/// a person have several.
pub(super) fn claim_only_request(
    ctx: &mut Context<'_>,
    (series, window): (&Series, Window),
    request: &Prediction,
) -> Result<bool, StoreError> {
    let Some(person) = (request.person).filter(|_| series.persons.is_none() && !series.no_population) else {
        return Ok(true);
    };
    let at = key(MARK, &[person.as_bytes()]);
    let is_first = ctx.view.get(Column::Served, &at)?.is_none();
    if is_first {
        ctx.put(Column::Served, at, window.key(FINAL, &[]));
    }
    Ok(is_first)
}

/// The gates that one command has read, by the key of their terms. A window without one admits nobody.
#[derive(Debug, Default)]
pub(super) struct Gates(BTreeMap<ContentHash, Option<Gate>>);

impl Gates {
    fn of(
        &mut self,
        store: &dyn Read,
        writes: &mut Batch,
        (population, terms): (&str, &Terms),
        now: u64,
    ) -> Result<Option<&Gate>, StoreError> {
        if !self.0.contains_key(&terms.key) {
            let mut gate = None;
            if let Ok(mut population) = Population::named(store, population, now)? {
                let number = match population.find(&terms.key) {
                    // A hold that has lapsed is not renewed: those who already have a place would not be charged.
                    Some((number, is_held)) => is_held.then_some(number),
                    None => {
                        // The other gates do not know the new admission.
                        self.0.clear();
                        population.hold(terms).ok()
                    }
                };
                gate = number.and_then(|number| population.gate(number).ok());
                population.save(writes);
            }
            self.0.insert(terms.key, gate);
        }
        Ok(self.0.get(&terms.key).and_then(Option::as_ref))
    }
}

impl Windows<'_> {
    /// Counts a request that all series of its model leave out because of its slice, or because it names a person, or none.
    pub(in crate::served) fn count_other_unit(
        &self,
        request: &Prediction,
        model: &ServedModel,
        outcome: &mut RecordOutcome,
    ) {
        let is_due = |series: &&Series| series.takes(model) && series.next(request.at_ms).is_some();
        let own = || self.series.iter().filter(is_due);
        if own().next().is_none() {
            return;
        }
        outcome.outside_slices += u64::from(!own().any(|series| series.takes_slice(request)));
        if !own().any(|series| series.takes_unit(request)) {
            match request.person {
                Some(_) => outcome.outside_population += 1,
                None => outcome.without_person += 1,
            }
        }
    }

    /// The place of a request's person, whom their first request admits to the window.
    pub(super) fn place_of_person(
        &mut self,
        ctx: &mut Context<'_>,
        series: &Series,
        window: Window,
        request: &Candidate,
    ) -> Result<Option<Place>, StoreError> {
        let Some((persons, person)) = series.persons.as_ref().zip(request.first.person) else {
            return Ok(None);
        };
        let mut claim = Claim {
            size: size_for(REQUESTS_MIN * request.bytes, series.input_bytes_max),
            draw: series.draw_of(person, window.closes_at_ms).unwrap_or_default(),
            holder: *person.as_bytes(),
        };
        // A person competes once. If a displaced one could try another size, one person could displace two.
        let at = window.key(SIZE, person.as_bytes());
        if let Some(size) = ctx.view.get(Column::Served, &at)? {
            claim.size = size.first().copied().unwrap_or_default();
            return Place::read(&ctx.view, &window.place_key(&claim));
        }
        let (terms, mut writes) = (persons.terms(window.closes_at_ms), Batch::new());
        if ctx.shared.guard.doubt.is_some()
            && Population::named(&ctx.view, &persons.population, self.now)?
                .is_ok_and(|population| population.is_later_period(terms.at_ms))
        {
            return Ok(None);
        }
        let gate = (self.gates).of(&ctx.view, &mut writes, (&persons.population, &terms), self.now)?;
        let admitted = gate
            .map(|gate| gate.admit(&ctx.view, &mut writes, &[person]))
            .transpose()?;
        ctx.persist(writes);
        if admitted != Some(vec![true]) {
            return Ok(None);
        }
        ctx.put(Column::Served, at, [claim.size]);
        self.pools.take(ctx, series, window, &claim)
    }
}
