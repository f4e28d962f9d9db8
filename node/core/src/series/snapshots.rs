//! The budget of a snapshot of traffic (`--dataset feedback:MODEL`): its unit, and the series that report the same requests.
//!
//! A request can be in a snapshot and in one window, so both must be under one limit. Outside a population, `series/sharing.rs` links
//! their sources. What no link can cover is refused here. Only names and the owner's commands decide that, never a request.
//!
//! Layout in `Column::Meta`: `persons/m/` ‖ a series' dataset ‖ 0 ‖ a model whose traffic it has reported → empty. A later join replaces
//! the consent that names the model, so this outlives it. Backups carry that prefix.

use std::collections::BTreeSet;

use fieldmark_api::datasets::{is_traffic_dataset, traffic_dataset};
use fieldmark_fl::privacy::Rho;
use fieldmark_ledger::tasks;
use fieldmark_protocol::machine::{Batch, Column, Read, StoreError};
use fieldmark_protocol::task::Task;
use fieldmark_results::Remedy;

use super::consent::{CONSENTS, Scope};
use super::contributor::{self, State};
use super::feedback::{self, Enrolment};
use crate::kernel::context::{Checked, Context, or_refuse, refuse, refuse_with};
use crate::privacy::datasets::{self, Declaration};
use crate::privacy::sharing::{self, Pair};
use crate::privacy::{generations, populations};
use crate::served::report::is_named;
use crate::served::{self, request_pool};

const PREFIX: &str = "persons/m/";

/// ε of a snapshot's budget without persons, unless one is stated: [`feedback::loop_budget`] at the defaults. It is a constant, so that
/// no operator chooses it.
pub const TRAFFIC_EPSILON_DEFAULT: f64 = 6.0;

/// Which labelled requests a snapshot has, and so what its budget protects.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Unit {
    /// Those that name a person, who is charged in a population.
    Persons,
    /// All, each protected by itself.
    Requests,
    /// Those without a person, and each person's first.
    FirstOfPerson,
    /// Those without a person, because persons have their budget in a population.
    Unnamed,
}

/// The unit of a snapshot for which none is stated: that of the last snapshot, or else the one that fits the series on its traffic.
/// `counts_requests` holds if the owner names a source without persons.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn default_unit(store: &dyn Read, dataset: &str, counts_requests: bool) -> Result<Unit, StoreError> {
    let mut removed = snapshots(store)?;
    removed.retain(|own| own.dataset == dataset);
    let removed = removed
        .into_iter()
        .max_by_key(|own| (own.has_persons, own.no_population));
    let registered = datasets::declared(store, dataset)?;
    let counts_requests = match registered.as_ref().map(Account::from).or(removed) {
        Some(last) if last.has_persons => return Ok(Unit::Persons),
        Some(last) if last.no_population => return Ok(Unit::Requests),
        Some(_) => true,
        None => counts_requests || series_of(store, dataset)?.iter().any(|own| !own.has_persons),
    };
    Ok(match (populations::names(store)?.is_empty(), counts_requests) {
        (true, _) => Unit::FirstOfPerson,
        (false, true) => Unit::Unnamed,
        (false, false) => Unit::Persons,
    })
}

/// The request pools that hold the traffic of a model name. The first is the one that a join reads.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn pools(store: &dyn Read, name: &str) -> Result<Vec<String>, StoreError> {
    let mut found = Vec::new();
    for model in served::traffic::models(store)? {
        if is_named(&model, name) {
            found.push(request_pool::name_of(store, &model)?);
        }
    }
    found.sort_by_key(|pool| pool != name);
    found.push(name.to_owned());
    Ok(found)
}

/// What pays for a snapshot, or for the traffic of a series.
#[derive(Debug, Clone)]
struct Account {
    dataset: String,
    source: String,
    has_persons: bool,
    no_population: bool,
}

impl From<&Declaration> for Account {
    fn from(data: &Declaration) -> Self {
        Self {
            dataset: data.name.clone(),
            source: data.source.clone(),
            has_persons: data.has_persons,
            no_population: data.no_population,
        }
    }
}

/// Refuses a join with a snapshot if an earlier one, or a series on its traffic, has a budget that it cannot share.
pub(super) fn check_dataset(store: &dyn Read, data: &Declaration, is_distinct: bool) -> Checked<()> {
    if !is_traffic_dataset(&data.name) {
        return Ok(Ok(()));
    }
    if is_distinct {
        let message = "this dataset consists of requests, so it cannot be distinct from the traffic; omit that statement";
        return refuse("invalid", message);
    }
    or_refuse!(keeps_budget(store, data)?);
    for series in series_of(store, &data.name)? {
        or_refuse!(have_one_budget(store, &Account::from(data), &series)?);
    }
    Ok(Ok(()))
}

/// Refuses another source or population than the one that paid for an earlier snapshot, which erasing any request removes.
fn keeps_budget(store: &dyn Read, data: &Declaration) -> Checked<()> {
    let generations = or_refuse!(generations::related(store, &data.name, &[])?);
    let is_other = |own: &Account| {
        // A source without persons joins the population with its spending.
        let is_carried = data.has_persons && !own.has_persons;
        own.dataset == data.name
            && own.source != data.source
            && !is_carried
            && !generations.contains(&own.source)
    };
    let Some(earlier) = charged(store)?.into_iter().find(is_other) else {
        return Ok(Ok(()));
    };
    let (kind, source) = (
        if earlier.has_persons {
            "population"
        } else {
            "source"
        },
        earlier.source,
    );
    let message = format!(
        "an earlier snapshot of this traffic was charged to {kind} '{source}', so its requests would get a second budget in '{}'",
        data.source
    );
    let is_population = earlier.has_persons;
    refuse_with(
        "conflict",
        message,
        Remedy::KeepTrafficBudget {
            source,
            is_population,
        },
    )
}

/// The same for the join of a series.
pub(super) fn check_series(
    store: &dyn Read,
    task: &Task,
    enrolment: &Enrolment,
    stand_in: &Declaration,
) -> Checked<()> {
    for snapshot in snapshots_of(store, &stand_in.name, &models(store, task, &enrolment.traffic)?)? {
        or_refuse!(have_one_budget(store, &snapshot, &Account::from(stand_in))?);
    }
    Ok(Ok(()))
}

/// Stores those of the `earlier` results of [`reported`] that a join has replaced.
pub(super) fn remember(
    ctx: &mut Context<'_>,
    earlier: &BTreeSet<(String, String)>,
) -> Result<(), StoreError> {
    let mut writes = Batch::new();
    for (series, model) in earlier.difference(&reported(&ctx.view)?) {
        writes.put(Column::Meta, format!("{PREFIX}{series}\0{model}"), b"".as_slice());
    }
    ctx.persist(writes);
    Ok(())
}

/// The links that the join of a dataset without persons needs, whatever its owner states. A copy of a snapshot has the same.
pub(super) fn links_of_dataset(store: &dyn Read, data: &Declaration) -> Result<BTreeSet<Pair>, StoreError> {
    let mut all = snapshots(store)?;
    all.retain(|other| other.source == data.source);
    all.extend(is_traffic_dataset(&data.name).then(|| Account::from(data)));
    let mut pairs = BTreeSet::new();
    for snapshot in &all {
        for series in series_of(store, &snapshot.dataset)? {
            pairs.extend(link(store, snapshot, &series)?);
        }
    }
    Ok(pairs)
}

/// The same for a series that reports the traffic of some `models`.
pub(super) fn links_of_series(
    store: &dyn Read,
    stand_in: &Declaration,
    models: &[String],
) -> Result<BTreeSet<Pair>, StoreError> {
    let mut pairs = BTreeSet::new();
    for snapshot in snapshots_of(store, &stand_in.name, models)? {
        pairs.extend(link(store, &snapshot, &Account::from(stand_in))?);
    }
    Ok(pairs)
}

/// The models whose traffic a series takes: those of its task, and the `chosen` ones.
fn models(store: &dyn Read, task: &Task, chosen: &[String]) -> Result<Vec<String>, StoreError> {
    let mut names = feedback::traffic(store, task, Vec::new())?;
    names.extend_from_slice(chosen);
    Ok(names)
}

fn link(store: &dyn Read, snapshot: &Account, series: &Account) -> Result<Option<Pair>, StoreError> {
    let is_needed = snapshot.source != series.source
        && series.source == series.dataset
        && counts_records(store, snapshot)?
        && counts_records(store, series)?;
    Ok(is_needed.then(|| Pair::new(&snapshot.source, &series.source)))
}

/// False for a population, and for a source whose spending has moved to one.
fn counts_records(store: &dyn Read, account: &Account) -> Result<bool, StoreError> {
    Ok(!account.has_persons && populations::takes_records(store, &account.source)?.is_ok())
}

fn have_one_budget(store: &dyn Read, snapshot: &Account, series: &Account) -> Checked<()> {
    let (own, other) = (&snapshot.dataset, &series.dataset);
    let conflict = |cause: String| format!("{cause}, so a request that is in both would get two budgets");
    let cause = match (counts_records(store, snapshot)?, counts_records(store, series)?) {
        _ if snapshot.source == series.source => return Ok(Ok(())),
        (true, true) if series.source != series.dataset => {
            let cause = format!(
                "the traffic '{other}' is charged to data source '{}', and dataset '{own}' to '{}'",
                series.source, snapshot.source
            );
            let message = format!("{}; state one of them as the source of both", conflict(cause));
            return refuse("conflict", message);
        }
        (true, false) if series.has_persons => format!(
            "the traffic '{other}' is charged to population '{}', and dataset '{own}' has no persons",
            series.source
        ),
        (false, false) if snapshot.has_persons && series.has_persons => format!(
            "the traffic '{other}' is charged to population '{}', and dataset '{own}' to '{}'",
            series.source, snapshot.source
        ),
        // From now on, such a series leaves out the requests that name a person, unless its owner has opted out.
        (false, true) if snapshot.has_persons => {
            let spent = or_refuse!(sharing::spent(store, &series.source)?);
            if spent == Rho::ZERO && !series.no_population {
                return Ok(Ok(()));
            }
            let cause = format!(
                "dataset '{own}' is charged to population '{}', and the traffic '{other}' is reported outside it",
                snapshot.source
            );
            let message = format!("{}; join that series with this population", conflict(cause));
            return refuse("conflict", message);
        }
        _ => return Ok(Ok(())),
    };
    refuse_with("conflict", conflict(cause), Remedy::ChoosePopulation)
}

/// The registered snapshots, and the earlier ones that were charged.
fn snapshots(store: &dyn Read) -> Result<Vec<Account>, StoreError> {
    let mut registered = datasets::declarations(store)?;
    registered.retain(|data| is_traffic_dataset(&data.name));
    Ok(registered
        .iter()
        .map(Account::from)
        .chain(charged(store)?)
        .collect())
}

/// What has paid for snapshots, including removed ones. Of those with persons, only their reports remain.
fn charged(store: &dyn Read) -> Result<Vec<Account>, StoreError> {
    let mut found = Vec::new();
    for data in populations::datasets_ever(store)? {
        let data = data.declaration();
        if is_traffic_dataset(&data.name)
            && !data.has_persons
            && !sharing::spent(store, &data.source)?.is_ok_and(|spent| spent == Rho::ZERO)
        {
            found.push(Account::from(&data));
        }
    }
    for own in contributor::contributions(store)? {
        let is_known = |known: &Account| known.dataset == own.dataset && known.source == own.source;
        if is_traffic_dataset(&own.dataset)
            && !matches!(own.state, State::Joined | State::Failed)
            && !found.iter().any(is_known)
        {
            found.push(Account {
                dataset: own.dataset,
                source: own.source,
                has_persons: own.is_per_person,
                no_population: false,
            });
        }
    }
    Ok(found)
}

/// The snapshots of the traffic that a series has reported, or of `models`.
fn snapshots_of(store: &dyn Read, stand_in: &str, models: &[String]) -> Result<Vec<Account>, StoreError> {
    let mut found = snapshots(store)?;
    if found.is_empty() {
        return Ok(found);
    }
    let reported = reported(store)?;
    let earlier = reported.iter().filter(|(series, _)| series == stand_in);
    let mut names = BTreeSet::new();
    for model in earlier.map(|(_, model)| model).chain(models) {
        names.extend(datasets_of(store, model)?);
    }
    found.retain(|snapshot| names.contains(&snapshot.dataset));
    Ok(found)
}

/// What pays, or has paid, for the series that report or have reported the traffic of a snapshot.
fn series_of(store: &dyn Read, snapshot: &str) -> Result<Vec<Account>, StoreError> {
    let mut names = BTreeSet::new();
    for (series, model) in reported(store)? {
        if datasets_of(store, &model)?.iter().any(|own| own == snapshot) {
            names.insert(series);
        }
    }
    let mut found = Vec::new();
    for name in &names {
        found.extend(datasets::declared(store, name)?.as_ref().map(Account::from));
    }
    // A series may since have been removed, or have left its population.
    for own in contributor::contributions(store)? {
        let is_known = |known: &Account| {
            known.dataset == own.dataset && (known.source == own.source || !own.is_per_person)
        };
        if own.state != State::Failed && names.contains(&own.dataset) && !found.iter().any(is_known) {
            found.push(Account {
                dataset: own.dataset,
                source: own.source,
                has_persons: own.is_per_person,
                no_population: false,
            });
        }
    }
    Ok(found)
}

/// The names of the snapshots that can hold requests to a model.
fn datasets_of(store: &dyn Read, model: &str) -> Result<Vec<String>, StoreError> {
    let mut pools = pools(store, model)?;
    // The refitted model may not have been served yet.
    pools.extend(
        model
            .strip_suffix(served::refitted::NAME_SUFFIX)
            .map(str::to_owned),
    );
    Ok(pools.iter().map(|pool| traffic_dataset(pool)).collect())
}

/// The dataset of each series that reports or has reported traffic, with each of its models.
pub(super) fn reported(store: &dyn Read) -> Result<BTreeSet<(String, String)>, StoreError> {
    let mut found = BTreeSet::new();
    for (key, _) in store.scan_all(Column::Meta, PREFIX.as_bytes())? {
        let key = String::from_utf8_lossy(&key);
        let names = key.strip_prefix(PREFIX).and_then(|rest| rest.split_once('\0'));
        found.extend(names.map(|(series, model)| (series.to_owned(), model.to_owned())));
    }
    let mut records = BTreeSet::new();
    for consent in CONSENTS.all(store)? {
        if let Scope::Feedback(own) = &consent.choice.scope {
            let with_series = |model: &String| (own.dataset.clone(), model.clone());
            found.extend(own.traffic.iter().map(with_series));
            records.insert((own.dataset.clone(), consent.terms_of(u64::MAX)));
        }
    }
    for own in contributor::contributions(store)? {
        if own.state != State::Failed && feedback::is_stand_in(&own.dataset) {
            records.insert((own.dataset, own.task));
        }
    }
    for (series, record) in records {
        if let Some(view) = tasks::task(store, &record)? {
            let names = models(store, &view.task, &[])?;
            found.extend(names.into_iter().map(|model| (series.clone(), model)));
        }
    }
    Ok(found)
}
