//! Creating a population, and the sources that join one.
//!
//! A source without persons joins when any of its data is added with them. It is closed at once, so that nothing more is charged
//! to it, and is marked as carried once the shell has charged its persons. A kill in between repeats that, which changes nothing.
//!
//! Layout in `Column::Meta`: `persons/s/` ‖ source → [`Joined`]; `persons/r/` ‖ source ‖ 0 ‖ version → a removed [`Dataset`];
//! `persons/c/` ‖ population ‖ 0 ‖ column → the [`PersonColumn`] of a removed dataset.

use std::collections::BTreeSet;

use fieldmark_api::datasets::is_traffic_snapshot;
use fieldmark_fl::budget::Filter;
use fieldmark_fl::privacy::Relation;
use fieldmark_protocol::machine::{Batch, Column, Read, StoreError};
use fieldmark_protocol::text;
use fieldmark_results::Remedy;
use serde::{Deserialize, Serialize};

use super::budgets::{self, SourceBudget};
use super::datasets::{self, Dataset, DatasetSketch, Declaration};
use super::generations;
use super::identities::Identities;
use super::label_checks;
use super::persons::{LEDGER_PREFIX, Period, Population};
use crate::kernel::audit::{Action, Entry};
use crate::kernel::context::{Checked, CommandResult, Context, invalid, or_refuse, refuse, refuse_with};
use crate::kernel::output::{CommandError, Reply};
use crate::kernel::table::Table;

/// The population of a node's first dataset with persons, unless one is named.
const DEFAULT_NAME: &str = "persons";

const JOINED: Table<Joined> = Table::new(Column::Meta, b"persons/s/");
const REMOVED: Table<Dataset> = Table::new(Column::Meta, b"persons/r/");
const REMOVED_COLUMNS: Table<PersonColumn> = Table::new(Column::Meta, b"persons/c/");

/// Column names that unrelated tables share, without case and punctuation.
const GENERIC_COLUMNS: [&str; 3] = ["", "id", "recordid"];

/// A column by which a population identifies its persons.
#[derive(Debug, Serialize, Deserialize)]
struct PersonColumn {
    population: String,
    column: String,
}

impl PersonColumn {
    fn of(dataset: &Dataset) -> Option<Self> {
        Some(Self {
            column: dataset
                .persons
                .and_then(|_| named_column(&dataset.reading, "person"))?,
            population: dataset.source.clone(),
        })
    }
}

/// The column that one of a dataset's reading options names.
#[must_use]
pub fn named_column(reading: &str, option: &str) -> Option<String> {
    let options: serde_json::Value = serde_json::from_str(reading).ok()?;
    options.get(option)?.as_str().map(str::to_owned)
}

fn plain(name: &str) -> String {
    name.to_lowercase().replace(|c: char| !c.is_alphanumeric(), "")
}

/// The columns of a dataset that may identify persons.
#[must_use]
pub fn candidate_columns(dataset: &Declaration) -> Vec<String> {
    let columns = dataset.columns.iter().chain(dataset.attributes.iter().flatten());
    columns
        .cloned()
        .chain(named_column(&dataset.reading, "id"))
        .collect()
}

/// The column of a dataset that has the name of a person column, apart from case and punctuation.
#[must_use]
pub fn column_like(dataset: &Declaration, person: &str) -> Option<String> {
    let person = plain(person);
    candidate_columns(dataset)
        .into_iter()
        .find(|own| plain(own) == person)
}

/// Refuses a dataset without persons that has the person column of a population. If its owner has opted out, returns a warning.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn covers(store: &dyn Read, dataset: &Declaration) -> Checked<Option<String>> {
    if dataset.has_persons {
        return Ok(Ok(None));
    }
    let mut known = REMOVED_COLUMNS.all(store)?;
    known.extend(datasets::datasets(store)?.iter().filter_map(PersonColumn::of));
    known.retain(|known| !GENERIC_COLUMNS.contains(&plain(&known.column).as_str()));
    for known in known {
        if let Some(column) = column_like(dataset, &known.column) {
            let message = format!(
                "column '{column}' identifies the persons of population '{}', whose budget does not cover dataset '{}'",
                known.population, dataset.name
            );
            return match dataset.no_population {
                true => Ok(Ok(Some(message))),
                false => refuse_with("conflict", message, Remedy::NamePersons { column }),
            };
        }
    }
    Ok(Ok(None))
}

/// The names of this node's populations, including those whose budget or ledger is unreadable.
///
/// # Errors
/// [`StoreError`] when the store fails.
pub fn names(store: &dyn Read) -> Result<BTreeSet<String>, StoreError> {
    let mut filters = budgets::readable_filters(store)?;
    filters.retain(|(_, filter)| filter.is_per_person());
    let mut names = BTreeSet::from_iter(filters.into_iter().map(|(name, _)| name));
    for (key, _) in store.scan_all(Column::Meta, LEDGER_PREFIX)? {
        names.insert(
            String::from_utf8_lossy(key.strip_prefix(LEDGER_PREFIX).unwrap_or_default()).into_owned(),
        );
    }
    Ok(names)
}

/// Adds to the identities of a population.
pub(super) fn remember_identities(
    ctx: &mut Context<'_>,
    population: &str,
    identities: &Identities,
) -> CommandResult {
    let mut writes = Batch::new();
    identities.remember(&ctx.view, &mut writes, population)?;
    ctx.persist(writes);
    Ok(Ok(Reply::Recorded(Vec::new())))
}

/// Remembers a dataset without persons that is removed, so that its persons can be charged if its source joins a population.
/// Of one with persons, it remembers their column.
pub(super) fn remember(writes: &mut Batch, removed: &Dataset) {
    if removed.persons.is_none() {
        REMOVED.put(
            writes,
            format!("{}\0{}", removed.source, removed.version).as_bytes(),
            removed,
        );
    } else if let Some(row) = PersonColumn::of(removed) {
        REMOVED_COLUMNS.put(
            writes,
            format!("{}\0{}", row.population, row.column).as_bytes(),
            &row,
        );
    }
}

/// The registered datasets, and the removed ones without persons.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn datasets_ever(store: &dyn Read) -> Result<Vec<Dataset>, StoreError> {
    Ok([datasets::datasets(store)?, REMOVED.all(store)?].concat())
}

/// A source that has joined a population.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct Joined {
    source: String,
    population: String,
    /// Whether its persons have been charged for its spending.
    is_carried: bool,
}

/// The population that a source has joined. An unreadable row closes the source all the same.
///
/// # Errors
/// [`StoreError`] when the store fails.
pub fn joined(store: &dyn Read, source: &str) -> Result<Option<String>, StoreError> {
    match JOINED.get(store, source.as_bytes()) {
        Err(StoreError::Damaged(_)) => Ok(Some(String::new())),
        found => Ok(found?.map(|joined| joined.population)),
    }
}

/// Whether a source is a population. One whose budget cannot be read is not, and pays for nothing.
///
/// # Errors
/// [`StoreError`] when the store fails.
pub fn is_population(store: &dyn Read, source: &str) -> Result<bool, StoreError> {
    let filter = budgets::closed(budgets::filter(store, source))?;
    Ok(filter.ok().flatten().is_some_and(|filter| filter.is_per_person()))
}

/// Whether a population has no charge and no dataset besides this one, as after a mistyped name. It then binds no data.
pub(super) fn is_unused(store: &dyn Read, population: &str, besides: &str) -> Result<bool, StoreError> {
    let filter = budgets::closed(budgets::filter(store, population))?
        .ok()
        .flatten();
    let is_used = |known: &Dataset| known.source == population && known.name != besides;
    Ok(
        filter.is_some_and(|filter| filter.is_per_person() && filter.charges().next().is_none())
            && !label_checks::exists(store, population)?
            && !datasets::datasets(store)?.iter().any(is_used)
            && !JOINED
                .all(store)?
                .iter()
                .any(|joined| joined.population == population),
    )
}

/// Refuses data without persons in a source that is a population, or has joined one. Its budget does not cover single records.
pub(crate) fn takes_records(store: &dyn Read, source: &str) -> Checked<()> {
    let own = is_population(store, source)?.then(|| source.to_owned());
    let Some(population) = joined(store, source)?.or(own) else {
        return Ok(Ok(()));
    };
    let message =
        format!("this data belongs to population '{population}', whose budget is kept for each person");
    refuse_with("conflict", message, Remedy::AddPersons)
}

/// The population of a dataset with persons: the stated one, that of its last version, or the only one.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged. The inner error is for a node with several.
pub fn choose(store: &dyn Read, dataset: &str, stated: Option<String>) -> Checked<String> {
    let before = datasets::dataset(store, dataset)?.filter(|before| before.persons.is_some());
    if let Some(name) = stated.or(before.map(|before| before.source)) {
        return Ok(Ok(name));
    }
    let mut names = Vec::from_iter(names(store)?);
    if names.len() > 1 {
        let message = format!("name the population; this node has {}", names.join(", "));
        return refuse_with("invalid", message, Remedy::ChoosePopulation);
    }
    Ok(Ok(names.pop().unwrap_or_else(|| DEFAULT_NAME.to_owned())))
}

/// A dataset with persons that is about to be added. Its source names the population.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Entering<'a> {
    pub(crate) dataset: &'a Dataset,
    pub(crate) sketch: &'a DatasetSketch,
    pub(crate) budget: &'a SourceBudget,
    pub(crate) period: Option<Period>,
    /// The sources that pay for a feedback series. Matching rows do not close them, or one row could stop its reports.
    pub(crate) in_series: &'a BTreeSet<String>,
}

impl Entering<'_> {
    /// The sources without persons that hold its data.
    fn sources(&self, store: &dyn Read) -> Checked<BTreeSet<String>> {
        let Dataset {
            name,
            source: population,
            version,
            ..
        } = self.dataset;
        let mut related = datasets_ever(store)?;
        let is_named = datasets::dataset(store, name)?;
        // The snapshots of a model's traffic are one dataset, also after a removal.
        let is_earlier = |known: &Dataset| known.name == *name && is_traffic_snapshot(known);
        related.retain(|known| {
            is_named.as_ref() == Some(known) || known.version == *version || is_earlier(known)
        });
        let mut sources = or_refuse!(budgets::closed(datasets::overlapping_sources(
            store,
            self.sketch
        ))?);
        let mut kept = Vec::new();
        for source in self.in_series {
            kept.extend((!is_population(store, source)?).then_some(source));
        }
        sources.retain(|source| !kept.contains(&source));
        let own = Vec::from_iter(related.iter().map(|known| known.source.clone()));
        sources.extend(or_refuse!(generations::related(store, name, &own)?));
        sources.extend(own);
        let mut open = BTreeSet::new();
        for source in sources {
            let own = is_population(store, &source)?.then(|| source.clone());
            match joined(store, &source)?.or(own) {
                Some(other) if is_unused(store, &other, name)? => {}
                Some(other) if other != *population => {
                    let message = format!(
                        "this data belongs to population '{other}', and would get a second budget in '{population}'"
                    );
                    return refuse("conflict", message);
                }
                // Each dataset of a source brings its own persons, who may be in another column.
                Some(_)
                    if !related
                        .iter()
                        .any(|known| known.source == source && known.persons.is_none()) => {}
                _ => drop(open.insert(source)),
            }
        }
        Ok(Ok(open))
    }

    /// The filter that the population has or gets, and whether it exists.
    pub(crate) fn filter(&self, store: &dyn Read) -> Checked<(Filter, bool)> {
        let name = &self.dataset.source;
        or_refuse!(text::name("the population's name", name).map_err(invalid));
        if self.budget.order.is_some() {
            return refuse_with(
                "invalid",
                "a population's budget is tracked in zCDP",
                Remedy::OmitOrder,
            );
        }
        let sources = or_refuse!(self.sources(store)?);
        if let Some(population) = or_refuse!(Population::read(store, name, 0)?) {
            if self
                .period
                .is_some_and(|stated| Some(stated) != population.period())
            {
                let period = Some(Period::suffix(population.period())).filter(|period| !period.is_empty());
                let period = period.unwrap_or(" for all time");
                return refuse(
                    "conflict",
                    format!(
                        "the budget of population '{name}' is{period}, which was fixed when it was created"
                    ),
                );
            }
            return budgets::of_source(store, name, self.budget);
        }
        let taken = or_refuse!(budgets::closed(budgets::filter(store, name))?);
        let is_checked = label_checks::exists(store, name)?;
        if taken
            .is_some_and(|filter| !sources.contains(name) || is_checked || filter.charges().next().is_some())
        {
            return refuse(
                "conflict",
                format!("'{name}' is a data source without persons; give the population another name"),
            );
        }
        Ok(budgets::fresh(self.budget, Relation::AddOrRemoveOnePerson).map(|filter| (filter, false)))
    }

    /// Creates the population if it is new, and closes the sources that join it. Returns whether it existed, and all sources whose
    /// spending is still to be carried over.
    pub(crate) fn open(&self, ctx: &mut Context<'_>) -> Checked<(bool, Vec<String>)> {
        or_refuse!(text::name("the dataset name", &self.dataset.name).map_err(invalid));
        let (filter, is_known) = or_refuse!(self.filter(&ctx.view)?);
        let (population, mut writes) = (&self.dataset.source, Batch::new());
        if is_unused(&ctx.view, population, &self.dataset.name)? {
            // Nobody has spent anything, so a wrong person column can still be corrected.
            Identities::forget(&mut writes, population);
        } else if !self.dataset.persons.is_some_and(|persons| persons.are_distinct) {
            let findings = self.sketch.identities.findings(&ctx.view, population)?;
            if let Some(finding) = findings.into_iter().find(|finding| finding.is_refused) {
                return refuse_with("conflict", finding.message, Remedy::KeepIdentifiers);
            }
        }
        for source in or_refuse!(self.sources(&ctx.view)?)
            .into_iter()
            .filter(|source| source != population)
        {
            let what = format!("data source '{source}' joined population '{population}' with its spending");
            ctx.audit(Entry::new(Action::Budget, what));
            let row = Joined {
                source,
                population: population.clone(),
                is_carried: false,
            };
            JOINED.put(&mut writes, row.source.as_bytes(), &row);
        }
        if !is_known {
            budgets::put_filter(&mut writes, population, &filter);
            Population::create(&mut writes, population, self.period);
        }
        ctx.persist(writes);
        Ok(Ok((is_known, pending(&ctx.view, population)?)))
    }
}

/// The sources of a population whose spending has not been carried over.
pub(super) fn pending(store: &dyn Read, population: &str) -> Result<Vec<String>, StoreError> {
    let mut all = JOINED.all(store)?;
    all.retain(|joined| joined.population == population && !joined.is_carried);
    Ok(all.into_iter().map(|joined| joined.source).collect())
}

/// Marks a source's spending as carried over. If its persons are unknown, everyone is charged.
pub(crate) fn carried(ctx: &mut Context<'_>, source: &str, are_persons_known: bool) -> Checked<()> {
    let missing = || {
        CommandError::new(
            "not-found",
            format!("data source '{source}' has not joined a population"),
        )
    };
    let mut row = or_refuse!(JOINED.get(&ctx.view, source.as_bytes())?.ok_or_else(missing));
    let mut writes = Batch::new();
    if !are_persons_known {
        let mut population = or_refuse!(Population::named(
            &ctx.view,
            &row.population,
            ctx.confirmed_now()
        )?);
        or_refuse!(population.carry(source, None));
        population.save(&mut writes);
    }
    row.is_carried = true;
    JOINED.put(&mut writes, source.as_bytes(), &row);
    ctx.persist(writes);
    Ok(Ok(()))
}
