//! The windows of a series that was joined with a population: a person is admitted first, and then competes for one place.

use std::collections::BTreeMap;

use fieldmark_fl::privacy::Rho;
use fieldmark_protocol::id::ContentHash;
use fieldmark_protocol::machine::{Batch, Column, Read, StoreError};
use fieldmark_protocol::{PersonId, ServedId};

use super::{Claim, DRAWS, Entry, FILLING, Filling, Series, Windows, place_key, release, window_key};
use crate::privacy::persons::{Gate, Population, Terms};
use crate::served::{prediction, read, write};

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
    pub(super) fn draw_of(&self, person: PersonId, entry: &Entry) -> Option<u64> {
        let series = self.persons.as_ref()?.series;
        let window = entry.closes_at_ms.to_be_bytes();
        let hash = blake3::keyed_hash(
            series.as_bytes(),
            &[person.as_bytes().as_slice(), &window].concat(),
        );
        hash.as_bytes().first_chunk().copied().map(u64::from_be_bytes)
    }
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
    /// Admits a person to a window, and returns whether this request is now the one in their place.
    pub(super) fn has_place(
        &mut self,
        store: &dyn Read,
        writes: &mut Batch,
        (series, entry): (&Series, &Entry),
        (person_draw, person): (u64, PersonId),
        (draw, id): (u64, &ServedId),
    ) -> Result<bool, StoreError> {
        let Some(persons) = &series.persons else {
            return Ok(false);
        };
        let entry = Entry {
            dataset: persons.space(),
            ..entry.clone()
        };
        if Filling::read(store, &entry)?.is_final {
            return Ok(false);
        }
        let terms = persons.terms(entry.closes_at_ms);
        let gate = self
            .gates
            .of(store, writes, (&persons.population, &terms), self.now)?;
        if gate
            .map(|gate| gate.admit(store, writes, &[person]))
            .transpose()?
            != Some(vec![true])
        {
            return Ok(false);
        }
        let claim = Claim {
            draw: person_draw,
            holder: *person.as_bytes(),
            request: [draw.to_be_bytes().as_slice(), id.as_bytes()].concat(),
        };
        let place = place_key(&entry, claim.draw, &claim.holder);
        let Some(held) = store.get(Column::Served, &place)? else {
            return self.has_room(store, writes, (&entry, series.records_max), claim);
        };
        if held <= claim.request {
            return Ok(false);
        }
        if let Some(member) = request_of(&held) {
            release(store, writes, (&member, entry.closes_at_ms), true)?;
        }
        writes.put(Column::Served, place, claim.request);
        Ok(true)
    }
}

fn request_of(place: &[u8]) -> Option<ServedId> {
    ServedId::from_slice(place.get(8..)?).ok()
}

/// As [`super::finalise`]: the request of each person who has a place.
pub(crate) fn finalise_persons(
    store: &dyn Read,
    writes: &mut Batch,
    persons: &PersonWindows,
    closes_at_ms: u64,
) -> Result<Option<Vec<ServedId>>, StoreError> {
    let (space, mut found) = (persons.space(), Vec::new());
    let at = window_key(FILLING, &space, closes_at_ms);
    if read::<Filling>(store, &at)?.is_some_and(|filling| filling.is_final) {
        return Ok(None);
    }
    let filling = Filling {
        is_final: true,
        ..Filling::default()
    };
    write(writes, at, &filling);
    for (place, held) in store.scan_all(Column::Served, &window_key(DRAWS, &space, closes_at_ms))? {
        let kept = request_of(&held).map(|id| prediction(store, &id)).transpose()?;
        // The id of an erased request may have been used again.
        let is_member = |kept: &crate::served::Prediction| {
            kept.person
                .is_some_and(|person| place.ends_with(person.as_bytes()))
                && kept
                    .enters
                    .as_ref()
                    .is_some_and(|entry| entry.closes_at_ms == closes_at_ms)
        };
        found.extend(
            kept.flatten()
                .filter(is_member)
                .map(|kept| (kept.at_ms, kept.request_id)),
        );
    }
    found.sort_unstable();
    Ok(Some(found.into_iter().map(|(_, id)| id).collect()))
}
