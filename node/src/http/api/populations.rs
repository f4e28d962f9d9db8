//! Datasets with persons: their declared size, the sources that they bring into their population, and admission in trusted mode.

use std::collections::BTreeMap;

use fieldmark_api::datasets::{AddDataset, default_bound};
use fieldmark_api::persons::{AdmitPersons, AdmittedPersons, DatasetPersons, Period};
use fieldmark_node_core::io::{
    CommandError, Dataset, DatasetSketch, PrivacyCommand, SeriesCommand, SourceBudget,
};
use fieldmark_node_core::privacy::identities::{Identities, KnownPersons};
use fieldmark_node_core::privacy::{budgets, datasets, populations, sharing};
use fieldmark_node_core::series::feedback;
use fieldmark_node_core::served::labels;
use fieldmark_node_data::{DatasetFile, ReadOptions, Roster};
use fieldmark_spool::Keys;

use super::extract::{Json, JsonResult};
use crate::datasets::sample::in_chunks;
use crate::services::failure::Failure;
use crate::services::handle::NodeHandle;
use crate::services::persons;
use crate::services::turns::Work;

/// Most ids of a dataset that are looked up among the served requests.
const SERVED_CHECKED_MAX: u64 = 20_000;

/// Gives a dataset its declared size and, if it has persons to `count`, its population.
pub(super) fn declare(
    node: &NodeHandle,
    add: &AddDataset,
    dataset: &mut Dataset,
    count: Option<impl FnOnce(&Dataset) -> Result<DatasetPersons, Failure>>,
) -> Result<(), Failure> {
    let Some(count) = count else {
        return declare_records(node, add, dataset);
    };
    if add.source.is_some() || add.no_population {
        return Err(Failure::invalid(format!(
            "column '{}' identifies persons, so the dataset's budget is its population's; use --population instead of --source or \
             --no-population, or pass --person none if the rows are independent",
            person_column(dataset).unwrap_or_default()
        )));
    }
    dataset.source = populations::choose(&node.store, &add.name, add.population.clone())??;
    keeps_persons(node, dataset)?;
    let counted = count(dataset)?;
    let count = counted.count;
    let before = datasets::dataset(&node.store, &add.name)?
        .and_then(|before| before.persons)
        .unwrap_or_default();
    let (stated_persons_max, stated_rows_max) = (
        add.persons_max.or(before.stated_persons_max),
        add.rows_max.or(before.stated_rows_max),
    );
    let declared = DatasetPersons {
        persons_max: stated_persons_max.unwrap_or_else(|| default_bound(count)),
        rows_max: stated_rows_max.unwrap_or_else(|| dataset.declaration().rows_max),
        stated_persons_max,
        stated_rows_max,
        are_distinct: add.distinct_persons,
        ..counted
    };
    for (found, most, what) in [
        (count, declared.persons_max, "persons"),
        (dataset.rows, declared.rows_max, "rows"),
    ] {
        if let Some(refusal) = crate::datasets::bound_refusal(found, most, what) {
            return Err(Failure::invalid(refusal));
        }
    }
    if count == 0 {
        return Err(Failure::invalid(
            "the person column is empty in every row; name another with --person, or pass --person none",
        ));
    }
    dataset.persons = Some(declared);
    dataset.stated_max = stated_persons_max;
    Ok(())
}

/// The same for a dataset without persons, whose rows bound its records.
pub(super) fn declare_records(
    node: &NodeHandle,
    add: &AddDataset,
    dataset: &mut Dataset,
) -> Result<(), Failure> {
    if add.population.is_some() || add.period.is_some() || add.distinct_persons || add.persons_max.is_some() {
        return Err(Failure::invalid(
            "a population, a period, --distinct-persons and --persons-max need a person column; name it with --person",
        ));
    }
    let before = datasets::dataset(&node.store, &add.name)?.unwrap_or_default();
    dataset.no_population = add.no_population || before.no_population;
    dataset.stated_max = add
        .rows_max
        .or(before.stated_max.filter(|_| before.persons.is_none()));
    dataset.default_max = dataset
        .stated_max
        .is_none()
        .then(|| default_bound(dataset.records));
    let refusal = dataset
        .stated_max
        .and_then(|most| crate::datasets::bound_refusal(dataset.rows, most, "rows"));
    refusal.map_or(Ok(()), |refusal| Err(Failure::invalid(refusal)))
}

/// Counts the persons of a dataset, and those whom its population knows.
pub(super) fn count_persons(
    node: &NodeHandle,
    dataset: &Dataset,
    roster: &Roster,
) -> Result<DatasetPersons, Failure> {
    let mut count = 0;
    let mut known = KnownPersons::default();
    in_chunks(roster, |persons| {
        count += persons.len() as u64;
        let ids = Vec::from_iter(persons.iter().map(|person| person.id));
        known
            .add(&node.store, &dataset.source, &ids)
            .map_err(crate::support::storage)
    })?;
    let (known, is_known_estimated) = known.count(&node.store, &dataset.source, &dataset.name)?;
    Ok(DatasetPersons {
        count,
        rows_without_person: roster.rows_without_person,
        known: Some(known),
        is_known_estimated,
        ..DatasetPersons::default()
    })
}

/// The column that identifies the persons of a dataset.
fn person_column(dataset: &Dataset) -> Option<String> {
    populations::named_column(&dataset.reading, "person")
}

/// Refuses a file that its population has with another person column, once that has spent anything.
fn keeps_persons(node: &NodeHandle, new: &Dataset) -> Result<(), Failure> {
    let is_spent = budgets::filter(&node.store, &new.source)?
        .is_some_and(|filter| filter.charges().next().is_some())
        || fieldmark_node_core::privacy::label_checks::exists(&node.store, &new.source)?;
    let mut same = datasets::datasets(&node.store)?;
    same.retain(|known| is_spent && known.version == new.version && known.source == new.source);
    let other = same.iter().find_map(|known| {
        Some((
            &known.name,
            person_column(known).filter(|column| Some(column) != person_column(new).as_ref())?,
        ))
    });
    other.map_or(Ok(()), |(name, column)| {
        Err(Failure::invalid(format!(
            "dataset '{name}' has the same content with {}; with another column, its persons would get a second budget", fieldmark_results::advised("--person", column)
        )))
    })
}

/// The identities in the readable datasets of a population that an earlier release created, unless they are stored.
fn earlier_identities(node: &NodeHandle, population: &str) -> Result<Option<Identities>, Failure> {
    if Identities::are_stored(&node.store, population)? {
        return Ok(None);
    }
    let mut all: Option<Identities> = None;
    for data in datasets::datasets(&node.store)? {
        if data.source == population
            && data.persons.is_some_and(|persons| persons.count > 0)
            && let Ok(file) = crate::datasets::open(node.home.path(), &data)
            && let Ok(sketch) = crate::datasets::sketch::of(file, &node.home.dataset_secret)
        {
            all.get_or_insert_default().merge(&sketch.identities);
        }
    }
    Ok(all)
}

/// A warning for each feedback series that leaves out persons now that the node has a population.
fn series_outside(node: &NodeHandle, population: &str) -> Result<Vec<String>, Failure> {
    let mut warnings = Vec::new();
    for enrolment in feedback::enrolments(&node.store)? {
        if feedback::excludes_persons(&node.store, &enrolment.dataset)? {
            warnings.push(format!(
                "feedback series '{}' was joined before population '{population}' existed, so it is paused or, if its stored \
                 requests name nobody, leaves out those that do. Join it again with --population or --no-population",
                enrolment.name
            ));
        }
    }
    Ok(warnings)
}

/// What to know before joining a series in which requests count separately, given whether the stored ones name persons.
pub(super) fn unit_warning(
    node: &NodeHandle,
    enrolment: &feedback::Enrolment,
    has_persons: bool,
) -> Result<Option<String>, Failure> {
    let has_population = !populations::names(&node.store)?.is_empty();
    let warning = match (has_population, enrolment.no_population) {
        (true, true) => {
            "each request is charged as a separate record, in addition to what its person loses in this node's population"
        }
        (true, false) => {
            "this series is not in the node's population, so requests that name a person are left out. To report them, join with \
             --population, which charges any earlier windows to everyone, or with --no-population"
        }
        (false, true) if has_persons => {
            "your requests name persons, but each is charged as a separate record; join with --population to protect persons"
        }
        (false, false) if has_persons => {
            "your requests name persons, so only the first request of each is reported. Join with --population to choose among all their requests and give each person one budget"
        }
        (false, _) => return Ok(None),
    };
    Ok(Some(warning.to_owned()))
}

/// Opens a dataset's population, and carries over the spending of the sources that join it. Returns whether the population
/// existed, and what the owner should know.
pub(super) async fn join(
    handle: &NodeHandle,
    (dataset, sketch): (&Dataset, &DatasetSketch),
    (budget, period): (SourceBudget, Option<Period>),
    roster: Roster,
) -> Result<(bool, Vec<String>), Failure> {
    let (dataset, sketch) = (dataset.clone(), sketch.clone());
    let population = dataset.source.clone();
    let name = population.clone();
    if let Some(identities) = super::read_with(handle, move |node, _| earlier_identities(node, &name)).await?
    {
        let population = population.clone();
        handle
            .command(PrivacyCommand::RememberIdentities {
                population,
                identities,
            })
            .await?;
    }
    let open = PrivacyCommand::OpenPopulation {
        dataset: dataset.clone(),
        sketch,
        budget,
        period,
    };
    let opened = handle.command(open).await?.value::<(bool, Vec<String>)>();
    let (is_known, sources) = opened.ok_or_else(super::models::unexpected)?;
    let (node, joining) = (handle.clone(), sources.clone());
    let carried = move || {
        joining
            .iter()
            .map(|source| carry(&node, &dataset, &roster, source))
            .collect()
    };
    let mut notes: Vec<Vec<String>> = super::blocking(carried).await?;
    for source in sources {
        handle
            .command(PrivacyCommand::Carried {
                source,
                are_persons_known: true,
            })
            .await?;
    }
    if !is_known {
        notes.push(super::read_with(handle, move |node, _| series_outside(node, &population)).await?);
    }
    Ok((is_known, notes.concat()))
}

/// Charges the persons of a source's datasets for its spending. A dataset that cannot be read with the person column any more is
/// taken to have had the persons of the new one.
fn carry(node: &NodeHandle, new: &Dataset, roster: &Roster, source: &str) -> Result<Vec<String>, Failure> {
    let (population, person) = (&new.source, person_column(new));
    let (mut old, registered) = (
        populations::datasets_ever(&node.store)?,
        datasets::datasets(&node.store)?,
    );
    old.retain(|old| old.source == source);
    let others = registered
        .iter()
        .filter(|old| old.source == source && old.name != new.name);
    let mut notes = Vec::from_iter(others.map(|old| {
        format!(
            "dataset '{}' shares its records, and cannot be used until it is added again with --person",
            old.name
        )
    }));
    if budgets::filter(&node.store, source)?.is_none_or(|filter| filter.charges().next().is_none()) {
        return Ok(notes);
    }
    notes.push(format!(
        "source '{source}' has joined population '{population}' with its spending: a person with k records in it has spent k² times as much as one record"
    ));
    let mut is_complete = !old.is_empty();
    for old in old {
        match person
            .as_deref()
            .and_then(|person| earlier_roster(node, &old, person))
        {
            Some(own) => persons::carry(node, &own, population, source)?,
            None => is_complete = false,
        }
    }
    if !is_complete {
        persons::carry(node, roster, population, source)?;
        notes.push(format!(
            "not all files of source '{source}' can still be read with this person column, so the persons of this file are charged; others who were in them are not"
        ));
    }
    Ok(notes)
}

/// The persons of a dataset that was registered without this person column: from its snapshot, or else from its unchanged file.
pub(super) fn earlier_roster(node: &NodeHandle, old: &Dataset, person: &str) -> Option<Roster> {
    let secret = &node.home.dataset_secret;
    // `datasets::open` would rebuild the erased snapshot of a removed dataset.
    let path = crate::datasets::snapshots::path(node.home.path(), old);
    let snapshot = path.and_then(|path| DatasetFile::open_snapshot(&path).ok());
    snapshot
        .and_then(|file| file.roster_by(person, secret))
        .or_else(|| {
            let options = ReadOptions {
                person: Some(person.to_owned()),
                ..ReadOptions::of_note(&old.reading).unwrap_or_default()
            };
            let file = fieldmark_node_data::open_with(&old.path, &options).ok();
            file.filter(|file| file.summary().version == old.version)?
                .roster(secret)
                .ok()
        })
}

/// Counts the records of a dataset that have the id of a served request.
pub(super) struct ServedIds<'a> {
    node: &'a NodeHandle,
    keys: Keys,
    name: String,
    source: String,
    /// One of so many records is looked up.
    step: u64,
    seen: u64,
    /// By the dataset that stands for the series whose window the request entered, if any did.
    found: BTreeMap<Option<String>, u64>,
}

impl<'a> ServedIds<'a> {
    pub(super) fn new(node: &'a NodeHandle, dataset: &Dataset) -> Self {
        // Requests that are still in the spool count too. If it cannot be read, the node logs that.
        let _ = tokio::runtime::Handle::current().block_on(crate::services::traffic::catch_up(node));
        Self {
            node,
            keys: Keys::new(&node.home.dataset_secret),
            name: dataset.name.clone(),
            source: dataset.source.clone(),
            step: dataset.records.div_ceil(SERVED_CHECKED_MAX).max(1),
            seen: 0,
            found: BTreeMap::new(),
        }
    }

    pub(super) fn add(&mut self, id: &str) {
        self.seen += 1;
        if self.seen.is_multiple_of(self.step)
            && let Ok(stored) = labels::of_request(&self.node.store, &self.keys.prefix(id), id)
            && !stored.is_empty()
        {
            let series = stored
                .into_iter()
                .find_map(|kept| kept.enters)
                .map(|entry| entry.dataset);
            *self.found.entry(series).or_default() += 1;
        }
    }

    pub(super) fn warnings(self) -> Vec<String> {
        let warning = |(dataset, count): (&Option<String>, &u64)| {
            let stand_in = datasets::dataset(&self.node.store, dataset.as_ref()?).ok()??;
            // A new version stays in its dataset's source, and a new generation inherits its links.
            let registered = datasets::dataset(&self.node.store, &self.name).ok()?;
            let source = registered.as_ref().map_or(&self.source, |data| &data.source);
            let is_shared = sharing::is_shared(&self.node.store, source, &stand_in.source).ok()?;
            (stand_in.source != self.source && !is_shared).then(|| {
                format!(
                    "at least {count} of its records have the ids of served requests that are charged to '{}'. If they are the same, \
                     their privacy loss is the sum of both budgets; to share one, repeat `fieldmark feedback join` with --source {}, or with \
                     the same --population",
                    stand_in.source, self.source
                )
            })
        };
        self.found.iter().filter_map(warning).collect()
    }
}

/// Holds the cost of a task or campaign for the persons of a dataset who can afford it, before a command scores their records in
/// trusted mode. The hold lapses unless the task is joined.
#[utoipa::path(post, path = "/admissions", responses((status = OK, body = AdmittedPersons), Failure))]
pub(crate) async fn admit(
    handle: NodeHandle,
    Json(request): Json<AdmitPersons>,
) -> JsonResult<AdmittedPersons> {
    let work = Work::begin(&handle).await;
    work.detached(|work| admit_in_turn(handle, request, work)).await
}

async fn admit_in_turn(
    handle: NodeHandle,
    request: AdmitPersons,
    mut work: Work,
) -> JsonResult<AdmittedPersons> {
    let AdmitPersons { task, dataset } = request;
    let (node, data) = (handle.clone(), crate::private_eval::find(&handle, &dataset)?);
    work.plan_for(&data);
    let read = move || Ok::<_, CommandError>((persons::roster(&node, &data)?, data.source));
    let (roster, population) = crate::support::blocking(read).await?;
    let held = handle
        .command(SeriesCommand::Hold { task, dataset })
        .await?
        .value::<u32>();
    let admission = held.ok_or_else(super::models::unexpected)?;
    crate::support::blocking(move || persons::admit(&handle, &roster, &population, admission)).await?;
    Ok(Json(AdmittedPersons { admission }))
}

#[cfg(test)]
mod tests;
