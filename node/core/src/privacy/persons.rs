//! The ledger of a population: what each person has spent. `docs/explanation/privacy-budgets.md` has the argument.
//!
//! A population is a data source whose filter lists its charges, and whose limit applies to each person. An [`Admission`] says
//! which of those charges a set of persons pays, and each person's history lists their admissions. A refund is therefore one
//! write to the filter, and entering an admission twice changes nothing.
//!
//! Layout in `Column::Meta`: `persons/l/` ‖ name → [`Ledger`]; `persons/p/` ‖ name ‖ 0 ‖ page number → [`Page`].
//! What cannot be read counts as spent: an unreadable page admits none of its persons, and an unreadable ledger nobody.

use std::collections::BTreeMap;

use chrono::{DateTime, Datelike as _};
pub use fieldmark_api::persons::Period;
use fieldmark_fl::budget::persons::{ADMISSIONS_MAX, History, Page, page_of};
use fieldmark_fl::budget::{ChargeId, ChargeState, Filter};
use fieldmark_fl::privacy::Rho;
use fieldmark_protocol::id::ContentHash;
use fieldmark_protocol::machine::{Batch, Column, Read, StoreError};
use fieldmark_protocol::{PersonId, RecordId};
use serde::{Deserialize, Serialize};

use crate::kernel::audit;
use crate::kernel::context::{Checked, CommandResult, Context, or_refuse, refuse};
use crate::kernel::output::{CommandError, Reply};
use crate::kernel::table::Table;
use crate::privacy::{budgets, sharing};

pub(super) mod lost;

/// The start of all keys about populations in `Column::Meta`.
pub const PREFIX: &[u8] = b"persons/";
/// Most persons of one command, so that no step of the core takes long.
pub const PERSONS_AT_ONCE: usize = 16_384;

pub(super) const LEDGER_PREFIX: &[u8] = b"persons/l/";
const LEDGERS: Table<Ledger> = Table::new(Column::Meta, LEDGER_PREFIX);
const PAGES: &[u8] = b"persons/p/";

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
struct Ledger {
    period: Option<Period>,
    /// By number. None is ever removed.
    admissions: Vec<Admission>,
}

/// What persons are admitted to. It follows from public facts alone.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Terms {
    /// Identifies the task, window or campaign, with the data that it reads.
    pub key: ContentHash,
    /// The challenge's window or the campaign. It has one hold at a time, so an abandoned attempt leaves nobody out of the next.
    pub scope: Option<RecordId>,
    /// Identifies its series.
    pub series: ContentHash,
    /// Most admissions of that series that one person may enter.
    pub windows_max: Option<u32>,
    /// The time that decides its period.
    pub at_ms: u64,
    /// What a person must be able to afford. It counts as spent until `until_ms`, whatever has been charged.
    pub hold: Rho,
    pub until_ms: u64,
}

/// What a set of persons pays: the larger of its hold and the sum of its charges.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
struct Admission {
    terms: Terms,
    /// Charges in the population's filter.
    charges: Vec<ContentHash>,
    /// The one of them that pays for a noisy send time, and outlasts a refund.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    time_charge: Option<ContentHash>,
    /// Instead of charges: a source that has joined the population, and the factor on its spending.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    carried: Option<(String, u64)>,
    /// Whether its persons are unknown, so that everyone pays it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    is_everyones: bool,
}

/// A population as the store has it. Changes are kept by [`Self::save`].
#[derive(Debug, Clone)]
pub struct Population {
    name: String,
    pub(crate) filter: Filter,
    ledger: Ledger,
    /// What the sources that have joined it have spent, with the traffic that shares their budgets.
    carried: BTreeMap<String, Rho>,
    now: u64,
    is_changed: bool,
}

impl Population {
    /// Reads a population at a time; `None` if the source is not one. Holds that have lapsed are 0 from here on, and once that is
    /// saved, a clock that goes back does not revive them.
    ///
    /// # Errors
    /// [`StoreError`] when the store fails. The inner error is for a ledger that cannot be read.
    pub fn read(store: &dyn Read, name: &str, now: u64) -> Checked<Option<Self>> {
        let filter = or_refuse!(budgets::closed(budgets::filter(store, name))?);
        let Some(filter) = filter.filter(Filter::is_per_person) else {
            return Ok(Ok(None));
        };
        let mut ledger = match LEDGERS.get(store, name.as_bytes()) {
            Ok(Some(ledger)) => ledger,
            Ok(None) | Err(StoreError::Damaged(_)) => return refuse("budget", unreadable(name)),
            Err(error) => return Err(error),
        };
        let (mut carried, mut is_changed) = (BTreeMap::new(), false);
        for Admission {
            terms, carried: from, ..
        } in &mut ledger.admissions
        {
            if terms.until_ms <= now && terms.hold > Rho::ZERO {
                (terms.hold, is_changed) = (Rho::ZERO, true);
            }
            if let Some((source, _)) = from.as_ref().filter(|(source, _)| !carried.contains_key(source)) {
                let filter = or_refuse!(budgets::closed(budgets::filter(store, source))?);
                let spent = match filter {
                    Some(filter) => or_refuse!(sharing::with_traffic(store, source, filter)?).spent(),
                    None => Rho::ZERO,
                };
                carried.insert(source.clone(), spent);
            }
        }
        let name = name.to_owned();
        Ok(Ok(Some(Self {
            name,
            filter,
            ledger,
            carried,
            now,
            is_changed,
        })))
    }

    /// As [`Self::read`], for a source that must be a population.
    ///
    /// # Errors
    /// The same.
    pub fn named(store: &dyn Read, name: &str, now: u64) -> Checked<Self> {
        let missing = || CommandError::new("not-found", format!("population '{name}' not found"));
        Ok(Self::read(store, name, now)?.and_then(|found| found.ok_or_else(missing)))
    }

    /// Writes the empty ledger of a new population.
    pub(super) fn create(writes: &mut Batch, name: &str, period: Option<Period>) {
        let admissions = Vec::new();
        LEDGERS.put(writes, name.as_bytes(), &Ledger { period, admissions });
    }

    pub(crate) fn save(&mut self, writes: &mut Batch) {
        if std::mem::take(&mut self.is_changed) {
            LEDGERS.put(writes, self.name.as_bytes(), &self.ledger);
        }
    }

    /// The period of its limit.
    #[must_use]
    pub const fn period(&self) -> Option<Period> {
        self.ledger.period
    }

    /// Whether a time is in a later period than the one in which the population was read.
    pub(crate) fn is_later_period(&self, at_ms: u64) -> bool {
        period_number(self.period(), at_ms) > period_number(self.period(), self.now)
    }

    /// Whether a time is in an earlier one.
    pub(super) fn is_earlier_period(&self, at_ms: u64) -> bool {
        period_number(self.period(), at_ms) < period_number(self.period(), self.now)
    }

    fn numbered(&self) -> impl DoubleEndedIterator<Item = (u32, &Admission)> {
        let all = self.ledger.admissions.iter().enumerate();
        all.map(|(number, admission)| (u32::try_from(number).unwrap_or(u32::MAX), admission))
    }

    /// The latest admission with this key, and whether its hold is in force.
    #[must_use]
    pub fn find(&self, key: &ContentHash) -> Option<(u32, bool)> {
        let found = self
            .numbered()
            .rfind(|(_, admission)| admission.terms.key == *key);
        found.map(|(number, admission)| (number, admission.terms.hold > Rho::ZERO))
    }

    /// Whether the hold of an admission is in force.
    pub(crate) fn is_held(&self, number: u32) -> bool {
        let found = self.ledger.admissions.get(number as usize);
        found.is_some_and(|admission| admission.terms.hold > Rho::ZERO)
    }

    fn push(&mut self, admission: Admission) -> Result<u32, CommandError> {
        let number = u32::try_from(self.ledger.admissions.len()).ok();
        let full = || {
            CommandError::new(
                "budget",
                format!(
                    "population '{}' has {ADMISSIONS_MAX} tasks, which is the limit",
                    self.name
                ),
            )
        };
        let number = number
            .filter(|number| *number < ADMISSIONS_MAX)
            .ok_or_else(full)?;
        self.ledger.admissions.push(admission);
        self.is_changed = true;
        Ok(number)
    }

    /// The admission whose hold is in force for these terms, or else a new one without persons.
    ///
    /// # Errors
    /// The ledger is full.
    pub fn hold(&mut self, terms: &Terms) -> Result<u32, CommandError> {
        if let Some((number, true)) = self.find(&terms.key) {
            return Ok(number);
        }
        let earlier = self
            .ledger
            .admissions
            .iter_mut()
            .map(|admission| &mut admission.terms);
        for earlier in earlier.filter(|earlier| terms.scope.is_some() && earlier.scope == terms.scope) {
            earlier.hold = Rho::ZERO;
        }
        self.push(Admission::new(terms.clone()))
    }

    /// Sets when the holds of a series lapse; at 0 they are released now.
    pub(crate) fn hold_until(&mut self, series: &ContentHash, until_ms: u64) {
        let all = self
            .ledger
            .admissions
            .iter_mut()
            .map(|admission| &mut admission.terms);
        for terms in all.filter(|terms| terms.series == *series && terms.hold > Rho::ZERO) {
            self.is_changed |= std::mem::replace(&mut terms.until_ms, until_ms) != until_ms;
            terms.hold = if until_ms <= self.now {
                Rho::ZERO
            } else {
                terms.hold
            };
        }
    }

    /// Makes the persons of an admission pay a charge, which `reserved` is the filter with. Unless `keeps_hold`, that replaces the
    /// hold.
    pub(crate) fn pay(
        &mut self,
        (number, keeps_hold): (u32, bool),
        id: ChargeId,
        reserved: Filter,
    ) -> Result<(), CommandError> {
        let is_new = self.filter.charge(&id).is_none();
        (self.filter, self.is_changed) = (reserved, true);
        let id = ContentHash::new(id);
        // A charge is forgotten only if its report never left, so the persons of that attempt owe nothing.
        for admission in self.ledger.admissions.iter_mut().filter(|_| is_new) {
            admission.charges.retain(|charge| *charge != id);
        }
        let found = self.ledger.admissions.get_mut(number as usize);
        let admission = found.ok_or_else(|| CommandError::new("budget", unreadable(&self.name)))?;
        if !admission.charges.contains(&id) {
            admission.charges.push(id);
        }
        if admission.charged(&self.filter) > admission.terms.hold {
            let message = format!(
                "it costs more than the persons of population '{}' were admitted for, because steps were repeated or the terms changed",
                self.name
            );
            return Err(CommandError::new("budget", message));
        }
        admission.terms.hold = if keeps_hold {
            admission.terms.hold
        } else {
            Rho::ZERO
        };
        Ok(())
    }

    /// Makes the persons of an admission pay for a noisy send time. [`Self::pay`] must follow, which checks their hold.
    pub(crate) fn add_time_charge(&mut self, number: u32, id: ContentHash) {
        if let Some(admission) = self.ledger.admissions.get_mut(number as usize) {
            admission.charges.push(id);
            admission.time_charge = Some(id);
        }
    }

    /// The sum of the charges of a series.
    pub(crate) fn charged(&self, series: &ContentHash) -> Rho {
        let own = self
            .ledger
            .admissions
            .iter()
            .filter(|admission| admission.terms.series == *series);
        sum(own.map(|admission| admission.charged(&self.filter)))
    }

    /// Makes everyone pay a charge whose persons are unknown, once. Of a series with a limit on the `windows` per person, they pay
    /// no more for one `at_ms` once they pay so many that cost as much.
    pub(crate) fn charge_everyone(
        &mut self,
        id: ChargeId,
        windows: Option<(ContentHash, u32)>,
        at_ms: u64,
    ) -> Result<(), CommandError> {
        let key = ContentHash::new(id);
        let (series, most) = windows.unwrap_or((key, 1));
        let cost = self.filter.charge(&id).map(|charge| charge.rho);
        let is_alike = |other: &&Admission| {
            other.is_everyones
                && Some(other.charged(&self.filter)) >= cost
                && (other.terms.series, other.terms.at_ms) == (series, at_ms)
        };
        if self.find(&key).is_none() && self.ledger.admissions.iter().filter(is_alike).count() < most as usize
        {
            let terms = Terms {
                key,
                scope: None,
                series,
                windows_max: None,
                at_ms,
                hold: Rho::ZERO,
                until_ms: 0,
            };
            self.push(Admission {
                charges: vec![key],
                is_everyones: true,
                ..Admission::new(terms)
            })?;
        }
        Ok(())
    }

    /// The admission of the persons who had so many records in a source, or with `None` of everyone. By group privacy, k records
    /// cost k² times as much as one.
    pub(crate) fn carry(&mut self, source: &str, records: Option<u64>) -> Result<u32, CommandError> {
        let key = ContentHash::of(format!("carried {source} {records:?}").as_bytes());
        if let Some((number, _)) = self.find(&key) {
            return Ok(number);
        }
        let series = ContentHash::of(format!("carried {source}").as_bytes());
        let terms = Terms {
            key,
            scope: None,
            series,
            windows_max: None,
            at_ms: self.now,
            hold: Rho::ZERO,
            until_ms: 0,
        };
        self.push(Admission {
            carried: Some((source.to_owned(), records.unwrap_or(1).saturating_pow(2))),
            is_everyones: records.is_none(),
            ..Admission::new(terms)
        })
    }

    fn cost(&self, admission: &Admission) -> Rho {
        match &admission.carried {
            Some((source, factor)) => {
                let spent = self.carried.get(source).map_or(u64::MAX, |spent| spent.units());
                Rho::from_units(spent.saturating_mul(*factor))
            }
            None => admission.charged(&self.filter).max(admission.terms.hold),
        }
    }

    /// Whether an admission has neither lapsed nor been refunded.
    fn is_in_force(&self, admission: &Admission) -> bool {
        let time = admission
            .time_charge
            .and_then(|id| self.filter.charge(id.as_bytes()));
        self.cost(admission) > time.map_or(Rho::ZERO, |charge| charge.rho)
    }

    /// What the latest task cost a person.
    pub(super) fn latest_cost(&self) -> Rho {
        let mut tasks = self
            .ledger
            .admissions
            .iter()
            .rev()
            .filter(|admission| admission.carried.is_none());
        tasks
            .find(|admission| self.is_in_force(admission))
            .map_or(Rho::ZERO, |admission| self.cost(admission))
    }

    /// What each admission costs in the period of a time. Later periods count too, in case the clock was ahead.
    pub(super) fn costs(&self, at_ms: u64) -> Costs {
        let period = |at_ms| period_number(self.ledger.period, at_ms);
        let (mut each, mut everyone) = (Vec::new(), Rho::ZERO);
        for admission in &self.ledger.admissions {
            let counts = period(admission.terms.at_ms) >= period(at_ms);
            let cost = if counts { self.cost(admission) } else { Rho::ZERO };
            everyone = sum([everyone]
                .into_iter()
                .chain(admission.is_everyones.then_some(cost)));
            each.push((cost, admission.carried.as_ref().map(|_| admission.terms.series)));
        }
        Costs { each, everyone }
    }

    /// The gate of an admission.
    ///
    /// # Errors
    /// It does not exist, has lapsed or was refunded.
    pub fn gate(&self, number: u32) -> Result<Gate, CommandError> {
        let found = self.ledger.admissions.get(number as usize);
        let Some(own) = found.filter(|own| self.is_in_force(own)) else {
            return Err(CommandError::new(
                "conflict",
                "the hold on the persons' budgets has lapsed; join again",
            ));
        };
        let is_window = |other: &Admission| other.terms.series == own.terms.series && self.is_in_force(other);
        Ok(Gate {
            population: self.name.clone(),
            number,
            room: (self.filter.limit().units().checked_sub(self.cost(own).units())).map(Rho::from_units),
            costs: self.costs(own.terms.at_ms),
            windows: self.ledger.admissions.iter().map(is_window).collect(),
            windows_max: own.terms.windows_max,
        })
    }

    /// Passes the history of every person to `visit`, in constant memory. Returns the number of unreadable pages.
    pub(super) fn each(&self, store: &dyn Read, mut visit: impl FnMut(&History)) -> Result<u64, StoreError> {
        let (prefix, mut unreadable) = (page_key(&self.name, &[]), 0);
        for entry in audit::paged(store, &prefix, prefix.clone()) {
            match Page::decode(&entry?.1) {
                Ok(page) => page.histories().for_each(&mut visit),
                Err(_) => unreadable += 1,
            }
        }
        Ok(unreadable)
    }
}

impl Admission {
    const fn new(terms: Terms) -> Self {
        Self {
            terms,
            charges: Vec::new(),
            time_charge: None,
            carried: None,
            is_everyones: false,
        }
    }

    fn charged(&self, filter: &Filter) -> Rho {
        let charges = self.charges.iter().filter_map(|id| filter.charge(id.as_bytes()));
        sum(charges
            .filter(|charge| charge.state != ChargeState::Refunded)
            .map(|charge| charge.rho))
    }
}

/// What the admissions of a population cost in one period.
#[derive(Debug, Clone)]
pub(super) struct Costs {
    /// By number, with the series of those that carry a source's spending.
    each: Vec<(Rho, Option<ContentHash>)>,
    pub(super) everyone: Rho,
}

impl Costs {
    /// What a person has spent. An admission that the ledger lacks exhausts them.
    pub(super) fn spent(&self, history: &History) -> Rho {
        let (mut total, mut carried) = (self.everyone, BTreeMap::new());
        for number in history.admissions() {
            match self.each.get(number as usize) {
                Some((cost, None)) => total = sum([total, *cost]),
                // Each charge of a source read one of its datasets, so the one with the person's most records bounds them all.
                Some((cost, Some(source))) => {
                    let most = carried.entry(source).or_insert(*cost);
                    *most = (*cost).max(*most);
                }
                None => return Rho::from_units(u64::MAX),
            }
        }
        sum(carried.into_values().chain([total]))
    }
}

/// Decides who may enter one admission, from each person's own history.
#[derive(Debug, Clone)]
pub struct Gate {
    population: String,
    number: u32,
    /// The most that a person may have spent before; `None` if nobody can afford it.
    room: Option<Rho>,
    costs: Costs,
    /// By number, whether an admission is a window of the same series that was not refunded.
    windows: Vec<bool>,
    windows_max: Option<u32>,
}

impl Gate {
    fn admits(&self, history: &History) -> bool {
        let windows = || {
            history
                .admissions()
                .filter(|number| self.windows.get(*number as usize) == Some(&true))
        };
        history.contains(self.number)
            || Some(self.costs.spent(history)) <= self.room
                && self
                    .windows_max
                    .is_none_or(|most| windows().count() < most as usize)
    }

    /// Admits those who can afford it, and returns for each person whether they are in. Sorted persons are fastest.
    pub(crate) fn admit(
        &self,
        store: &dyn Read,
        writes: &mut Batch,
        persons: &[PersonId],
    ) -> Result<Vec<bool>, StoreError> {
        let entering = |_: &PersonId, history: &History| self.admits(history).then_some(self.number);
        visit(store, &self.population, persons, Some(writes), entering)
    }

    /// For each person, whether they have been admitted or, with `is_preview`, would be.
    ///
    /// # Errors
    /// [`StoreError`] when the store fails.
    pub fn members(
        &self,
        store: &dyn Read,
        persons: &[PersonId],
        is_preview: bool,
    ) -> Result<Vec<bool>, StoreError> {
        let is_in = |history: &History| history.contains(self.number) || is_preview && self.admits(history);
        visit(store, &self.population, persons, None, |_, history| {
            is_in(history).then_some(self.number)
        })
    }
}

/// Asks `entering` for the admission of each person, and returns whether it named one. With `writes`, that is entered in their
/// history; the persons of a page must then be adjacent.
pub(super) fn visit(
    store: &dyn Read,
    population: &str,
    persons: &[PersonId],
    mut writes: Option<&mut Batch>,
    mut entering: impl FnMut(&PersonId, &History) -> Option<u32>,
) -> Result<Vec<bool>, StoreError> {
    let mut entered = Vec::with_capacity(persons.len());
    for persons in persons.chunk_by(|one, other| page_of(one.as_bytes()) == page_of(other.as_bytes())) {
        let number = persons.first().map(|first| page_of(first.as_bytes()));
        let key = page_key(population, &number.unwrap_or_default());
        let Ok(mut page) = Page::decode(&store.get(Column::Meta, &key)?.unwrap_or_default()) else {
            entered.extend(persons.iter().map(|_| false));
            continue;
        };
        let mut is_changed = false;
        for person in persons {
            let history = page.history(person.as_bytes());
            let admission = entering(person, history);
            entered.push(admission.is_some());
            if let Some(new) = admission.filter(|number| writes.is_some() && !history.contains(*number)) {
                page.enter(person.as_bytes(), new);
                is_changed = true;
            }
        }
        if let Some(writes) = writes.as_mut().filter(|_| is_changed) {
            writes.put(Column::Meta, key, page.encode());
        }
    }
    Ok(entered)
}

/// For each person, whether they were ever admitted.
pub(super) fn have_history(store: &dyn Read, name: &str, ids: &[PersonId]) -> Result<Vec<bool>, StoreError> {
    visit(store, name, ids, None, |_, history| history.admissions().next())
}

/// Admits those of some persons who can afford an admission.
pub(super) fn admit(
    ctx: &mut Context<'_>,
    name: &str,
    admission: u32,
    mut persons: Vec<PersonId>,
) -> CommandResult {
    let mut population = or_refuse!(Population::named(&ctx.view, name, ctx.confirmed_now())?);
    let (gate, mut writes) = (or_refuse!(population.gate(admission)), Batch::new());
    persons.sort_unstable();
    gate.admit(&ctx.view, &mut writes, &persons)?;
    population.save(&mut writes);
    ctx.persist(writes);
    Ok(Ok(Reply::Recorded(Vec::new())))
}

/// Charges persons for what a source spent before it joined, whatever they can afford. Each comes with their number of records.
pub(super) fn carry(
    ctx: &mut Context<'_>,
    name: &str,
    source: &str,
    persons: &BTreeMap<PersonId, u64>,
) -> CommandResult {
    let mut population = or_refuse!(Population::named(&ctx.view, name, ctx.confirmed_now())?);
    let (mut numbers, mut writes) = (BTreeMap::new(), Batch::new());
    for records in persons.values() {
        if !numbers.contains_key(records) {
            numbers.insert(records, or_refuse!(population.carry(source, Some(*records))));
        }
    }
    let entering = |person: &PersonId, _: &History| numbers.get(persons.get(person)?).copied();
    visit(
        &ctx.view,
        name,
        &Vec::from_iter(persons.keys().copied()),
        Some(&mut writes),
        entering,
    )?;
    population.save(&mut writes);
    ctx.persist(writes);
    Ok(Ok(Reply::Recorded(Vec::new())))
}

fn unreadable(name: &str) -> String {
    format!(
        "the ledger of population '{name}' is unreadable, so its persons count as exhausted; restore a backup"
    )
}

fn page_key(population: &str, page: &[u8]) -> Vec<u8> {
    [PAGES, population.as_bytes(), &[0], page].concat()
}

/// Consecutive periods have consecutive numbers.
fn period_number(period: Option<Period>, at_ms: u64) -> i64 {
    let date = i64::try_from(at_ms)
        .ok()
        .and_then(DateTime::from_timestamp_millis);
    let month = date.map_or(i64::MAX, |date| {
        12 * i64::from(date.year()) + i64::from(date.month0())
    });
    match period {
        None => 0,
        Some(Period::Year) => month / 12,
        Some(Period::Quarter) => month / 3,
        Some(Period::Month) => month,
    }
}

fn sum(costs: impl IntoIterator<Item = Rho>) -> Rho {
    Rho::from_units(costs.into_iter().map(Rho::units).fold(0, u64::saturating_add))
}

#[cfg(test)]
mod tests;
