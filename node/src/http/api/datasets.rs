//! Registers, lists and removes private datasets.

pub(crate) mod refresh;
mod renewal;
#[cfg(test)]
mod tests;
mod unit;

use std::collections::{BTreeMap, BTreeSet};

use fieldmark_api::approvals::ApprovalState;
use fieldmark_api::datasets::{
    AddDataset, AddedDataset, DatasetColumn, DatasetViews, Datasets, is_traffic_snapshot,
};
use fieldmark_node_core::io::{CommandError, Dataset, DatasetSketch, PrivacyCommand, SourceBudget};
use fieldmark_node_core::privacy::persons::Population;
use fieldmark_node_core::series::{approval, consent, contributor};
use fieldmark_node_core::{privacy::budgets, privacy::datasets};
use fieldmark_node_data::{DatasetFile, NO_COLUMN, ReadOptions, Roster, TargetKind};
use fieldmark_pipeline::binding::{Facts, Identifiers, Purpose, Records, bind};
use fieldmark_protocol::machine::{Read, StoreError};
use fieldmark_results::Profile;
use serde_json::{Map, Value};

use super::extract::{Json, JsonResult, Path};
use crate::datasets::{fingerprint, snapshots};
use crate::home::now_ms;
use crate::private_eval::availability;
use crate::services::disclosure;
use crate::services::failure::Failure;
use crate::services::handle::NodeHandle;
use crate::services::traffic::dataset::{export, pooled, remove_stale};
use crate::services::turns::Work;

/// Lists the private datasets registered on this node.
#[utoipa::path(get, path = "/datasets", responses((status = OK, body = Datasets), Failure))]
pub(crate) async fn list(handle: NodeHandle) -> JsonResult<Datasets> {
    super::read(&handle, |store| {
        let datasets = datasets::datasets(store)?;
        let changed = datasets
            .iter()
            .filter(|data| data.snapshot.is_some() && fingerprint::has_changed(data));
        let changed = changed.map(|data| data.name.clone()).collect();
        Ok(Json(Datasets {
            datasets,
            changed,
            in_use: in_use(store).ok(),
        }))
    })
    .await
}

/// The datasets that a join must not change. A waiting request names its dataset's options, so it would fail once approved.
fn in_use(store: &dyn Read) -> Result<Vec<String>, StoreError> {
    let waiting = approval::list(store, None, now_ms())?
        .into_iter()
        .filter(|request| request.state == ApprovalState::Waiting)
        .map(|request| request.terms.data.name);
    let names: BTreeSet<String> = users(store)?.into_keys().chain(waiting).collect();
    Ok(names.into_iter().collect())
}

/// A standing consent or unsent report for each dataset that has one, by the dataset's name.
fn users(store: &dyn Read) -> Result<BTreeMap<String, String>, StoreError> {
    let mut found = BTreeMap::new();
    for row in consent::list(store)?.into_iter().filter(|row| row.follows) {
        found
            .entry(row.dataset)
            .or_insert_with(|| format!("'{}'", row.name));
    }
    for own in contributor::contributions(store)? {
        if own.waits() {
            found
                .entry(own.dataset)
                .or_insert_with(|| "a report that is under way".to_owned());
        }
    }
    Ok(found)
}

/// Most columns whose names are kept.
const COLUMNS_KEPT_MAX: usize = 1024;

/// The reader's options by name.
pub(crate) fn options(stated: Map<String, Value>) -> Result<ReadOptions, Failure> {
    let mut options: ReadOptions = serde_json::from_value(Value::Object(stated))
        .map_err(|error| Failure::invalid(format!("reading: {error}")))?;
    options.no_person |= options.person.take_if(|column| column == NO_COLUMN).is_some();
    Ok(options)
}

/// How a dataset is read: as stated, else as its last version or another dataset of its source was. `order` is that of the
/// columns, if it must be kept.
pub(super) async fn reading(
    handle: &NodeHandle,
    add: &AddDataset,
    mut order: Option<Vec<String>>,
) -> Result<ReadOptions, Failure> {
    let (name, source) = (
        add.name.clone(),
        add.source.clone().unwrap_or_else(|| add.name.clone()),
    );
    let (mut stated, path) = (
        options(add.reading.clone())?.fresh().inferring(),
        add.path.clone(),
    );
    let (in_place, request) = (add.in_place, add.clone());
    stated.key_by_person();
    super::read(handle, move |store| {
        pooled::check_name(store, &path, &name)??;
        export::refuse_registration(&path)?;
        let known = datasets::datasets(store)?;
        let same = known.iter().find(|dataset| dataset.name == name);
        let same = same.or_else(|| known.iter().find(|dataset| dataset.source == source));
        // A note that cannot be read says nothing about a new version.
        let Some(known) = same.and_then(|dataset| ReadOptions::of_note(&dataset.reading).ok()) else {
            return match same {
                Some(_) => Ok(stated),
                None => unit::first_reading(store, &request, stated),
            };
        };
        stated.no_person |= known.no_person && stated.person.is_none();
        stated.no_weight |= known.no_weight;
        // No row of a later version turns classes into numbers.
        stated.infers_roles = known.target == TargetKind::Value;
        // A version without its person column must fail, and not become a dataset of single records.
        stated.person = stated.person.or_else(|| known.person.clone());
        if stated.no_person && stated.person.is_some() {
            return Err(Failure::invalid(format!(
                "the budget of dataset '{name}' is kept for each person, so its rows cannot become independent; omit --person none"
            )));
        }
        let needs_no_ids = stated.person.is_some() || known.by_row && stated.id.is_none();
        stated.by_row |= needs_no_ids && stated.corruptions.is_empty();
        let mut known = known.without_absent_columns(&path, &stated);
        // Another dataset of the source may have other columns.
        if same.is_some_and(|dataset| dataset.name != name) {
            known.contract = None;
            order = Some(Vec::new());
        }
        let next = stated.following(&known);
        let order = order.unwrap_or_else(|| next.column_order().to_vec());
        let mut next = next.with_column_order(&path, order);
        let in_place = in_place.unwrap_or(same.is_some_and(|dataset| dataset.in_place));
        next.reordered_in_place = in_place && !next.column_order().is_empty();
        Ok(next)
    })
    .await
}

/// What is noted of a dataset that was read to its end.
pub(crate) fn note(file: &DatasetFile, name: String, source: String) -> Result<Dataset, Failure> {
    let summary = file.summary().clone();
    let reading = serde_json::to_string(file.reading()).map_err(|e| Failure::internal(e.to_string()))?;
    Ok(Dataset {
        name,
        source,
        version: summary.version,
        path: file.path().to_string_lossy().into_owned(),
        records: summary.records,
        rows: summary.rows,
        slices: summary.slices,
        kind: summary.kind.name().to_owned(),
        image: summary.image,
        features: summary.features,
        // Of wider tables nobody tells the order.
        columns: Some(summary.columns)
            .filter(|columns| columns.len() <= COLUMNS_KEPT_MAX)
            .unwrap_or_default(),
        labels: summary.labels,
        slice_records: summary.slice_records,
        target: summary.target.name().to_owned(),
        groups: summary.groups,
        attributes: Some(file.attributes()?),
        reading,
        ..Dataset::default()
    })
}

/// A dataset that was read to its end.
struct Noted {
    dataset: Dataset,
    sketch: DatasetSketch,
    /// Its persons, if it has a person column.
    roster: Option<Roster>,
    profile: Profile,
    views: DatasetViews,
    warnings: Vec<String>,
    renewing: renewal::Renewing,
}

/// Checks a file, and returns what tasks will read: its snapshot, unless it stays in place.
fn import(
    node: &NodeHandle,
    add: &AddDataset,
    reading: &ReadOptions,
) -> Result<(DatasetFile, Dataset), Failure> {
    // Taken first, so that a write during the reading counts as a later change.
    let fingerprint = fingerprint::of(&add.path).to_string();
    let file = fieldmark_node_data::open_with(&add.path, reading)?;
    let columns = file
        .schema()?
        .into_iter()
        .take(COLUMNS_KEPT_MAX)
        .map(|column| DatasetColumn {
            name: column.name,
            role: column.role.to_owned(),
            kind: column.kind.to_owned(),
        });
    let source = add.source.clone().unwrap_or_else(|| add.name.clone());
    let was_in_place = datasets::dataset(&node.store, &add.name)?.is_some_and(|last| last.in_place);
    let mut dataset = Dataset {
        schema: columns.collect(),
        in_place: add.in_place.unwrap_or(was_in_place),
        fingerprint,
        ..note(&file, add.name.clone(), source)?
    };
    if dataset.in_place || !file.can_snapshot() {
        node.checked.keep(&file);
        return Ok((file, dataset));
    }
    Ok((snapshots::create(node.home.path(), &mut dataset, &file)?, dataset))
}

/// A refresh repeats the stored options, so its owner has not stated the person column in them.
fn noted(
    node: &NodeHandle,
    add: &AddDataset,
    reading: &ReadOptions,
    is_refresh: bool,
) -> Result<Noted, Failure> {
    let (file, mut dataset) = import(node, add, reading)?;
    let (file, mut renewing) = renewal::filter(node, add, file, &mut dataset)?;
    disclosure::keep_replaced(&node.store, &node.home, &dataset, &file)?;
    let secret = &node.home.dataset_secret;
    let (summary, mut profile) = (file.summary().clone(), file.profile().clone());
    profile.notes.extend(renewing.note.take());
    let roster = reading.person.as_ref().map(|_| file.roster(secret)).transpose()?;
    let count = (roster.as_ref())
        .map(|roster| move |data: &Dataset| super::populations::count_persons(node, data, roster));
    super::populations::declare(node, add, &mut dataset, count)?;
    let mut identifiers = Identifiers::of(&file);
    let options = file.reading().clone();
    let mut served = super::populations::ServedIds::new(node, &dataset);
    let others = match renewing.other_readings.take() {
        Some(others) => others,
        None => crate::datasets::sketch::other_readings(&file, secret)?,
    };
    let file = match renewing.sketched.take() {
        Some(records) => file.restricted_to(records),
        None => file,
    };
    let mut sketch = crate::datasets::sketch::visiting(file, secret, |source| {
        identifiers.add(source);
        served.add(&source.record_id);
    })?;
    crate::datasets::sketch::merge(&mut sketch, &others);
    if is_refresh || !add.reading.get("person").is_some_and(Value::is_string) {
        unit::check_copies(&node.store, add, &dataset, &sketch)?;
    }
    let binding = bind(&Facts {
        reading: &options,
        label_column: [""; 2],
        labels: profile.labels.clone(),
        count: summary.records,
        features: summary.columns.clone(),
        attributes: dataset.attributes.clone().unwrap_or_default(),
        records: Records::Counted(&identifiers),
        models: &[],
        classes: Vec::new(),
        purpose: Purpose::Registration,
    });
    let warnings = binding.warnings.into_iter().map(|warning| warning.message);
    let warnings = Vec::from_iter(warnings.filter(|warning| !profile.warnings.contains(warning)));
    Ok(Noted {
        sketch,
        roster,
        profile,
        views: DatasetViews {
            kind: summary.kind.name().to_owned(),
            features: summary.features,
            columns: summary.columns,
            image: summary.image,
        },
        warnings: [
            warnings,
            served.warnings(),
            Vec::from_iter(renewing.warning.take()),
        ]
        .concat(),
        dataset,
        renewing,
    })
}

/// Looks again at the files of sources that only earlier programs saw, so that copies of them are found, and says which
/// cannot be compared.
async fn look_again(handle: &NodeHandle) -> Result<Vec<String>, Failure> {
    let mut warnings = Vec::new();
    for dataset in super::read(handle, |store| Ok(datasets::seen_by_earlier_programs(store)?)).await? {
        let (secret, seen) = (handle.home.dataset_secret, dataset.clone());
        let sketch = super::blocking(move || sketched_again(&seen, &secret)).await;
        let source = dataset.source.clone();
        let added = async {
            let command = PrivacyCommand::AddDataset {
                dataset,
                sketch: sketch?,
                budget: SourceBudget::default(),
            };
            handle.command(command).await.map_err(Failure::from)
        };
        if let Err(failure) = Box::pin(added).await {
            warnings.push(format!(
                "cannot check whether source '{source}' has the same records ({}): if it does, add the data again with \
                 `--source {source}` so that they share one budget",
                failure.message
            ));
        }
    }
    Ok(warnings)
}

/// What a dataset's file holds, read as today, or else as when it was added.
fn sketched_again(dataset: &Dataset, secret: &[u8; 32]) -> Result<DatasetSketch, Failure> {
    let noted = ReadOptions::of_note(&dataset.reading).unwrap_or_default();
    let file = fieldmark_node_data::open_with(&dataset.path, &noted.clone().fresh());
    let file = file.or_else(|_| fieldmark_node_data::open_with(&dataset.path, &noted))?;
    if file.summary().version != dataset.version {
        return Err(Failure::invalid(format!(
            "{} has changed since it was added",
            dataset.path
        )));
    }
    Ok(crate::datasets::sketch::of(file, secret)?)
}

/// Reads and registers a private dataset. Tables and texts are copied into a snapshot in the data directory, unless `in_place` is set.
#[utoipa::path(post, path = "/datasets", responses((status = OK, body = AddedDataset), Failure))]
pub(crate) async fn add(handle: NodeHandle, Json(add): Json<AddDataset>) -> JsonResult<AddedDataset> {
    if !add.path.is_absolute() {
        return Err(Failure::invalid("'path' must be an absolute path"));
    }
    let work = Work::registration(&handle).await;
    work.detached(|work| add_in_turn(handle, add, work)).await
}

async fn add_in_turn(handle: NodeHandle, add: AddDataset, mut work: Work) -> JsonResult<AddedDataset> {
    let has_persons = async {
        reading(&handle, &add, None)
            .await
            .is_ok_and(|options| options.person.is_some())
    };
    Box::pin(work.yield_if(has_persons)).await;
    let turn = availability::turn(&handle).await;
    let added = Box::pin(register(handle.clone(), add, None, &|_| Ok(()))).await;
    drop(turn);
    if let Ok(Json(added)) = &added {
        work.plan_for(&added.dataset);
    }
    availability::prune(&handle).await;
    work.end().await;
    added
}

/// A further condition on a new version of a dataset.
type Condition<'a> = &'a (dyn Fn(&Dataset) -> Result<(), Failure> + Sync);

const fn budget(add: &AddDataset) -> SourceBudget {
    SourceBudget {
        epsilon: add.epsilon,
        delta: add.delta,
        order: add.order,
    }
}

/// Registers a dataset if `accepts` does. Only a refresh passes the `order` of its columns. The caller holds the turn, and prunes afterwards.
async fn register(
    handle: NodeHandle,
    add: AddDataset,
    order: Option<Vec<String>>,
    accepts: Condition<'_>,
) -> JsonResult<AddedDataset> {
    let budget = budget(&add);
    let is_refresh = order.is_some();
    let unknown = look_again(&handle).await?;
    let (reading, node, period) = (reading(&handle, &add, order).await?, handle.clone(), add.period);
    let Noted {
        dataset,
        sketch,
        roster,
        profile,
        views,
        mut warnings,
        renewing,
    } = super::blocking(move || noted(&node, &add, &reading, is_refresh)).await?;
    accepts(&dataset)?;
    let mut was_known = None;
    if let Some(roster) = roster {
        let (is_known, notes) =
            super::populations::join(&handle, (&dataset, &sketch), (budget, period), roster).await?;
        was_known = Some(is_known);
        warnings.extend(notes);
    }
    let stored = Dataset {
        warnings: warnings.clone(),
        ..dataset.clone()
    };
    let (known_source, of_source) = Box::pin(renewing.commit(&handle, stored, sketch, budget)).await?;
    let known_source = was_known.unwrap_or(known_source);
    warnings.splice(0..0, of_source);
    if !known_source {
        warnings.extend(unknown);
    }
    handle.health.set_stale(&dataset.name, None);
    // The node may have found that the content belongs to another source it knows.
    let name = dataset.name.clone();
    let (dataset, filter, period) = super::read(&handle, move |store| {
        let dataset = datasets::dataset(store, &name)?.unwrap_or(dataset);
        let filter = budgets::filter(store, &dataset.source)?;
        let population = Population::read(store, &dataset.source, 0)?.ok().flatten();
        Ok((
            dataset,
            filter,
            population.and_then(|population| population.period()),
        ))
    })
    .await?;
    let filter =
        filter.ok_or_else(|| Failure::internal(format!("source '{}' has no budget", dataset.source)))?;
    Ok(Json(AddedDataset {
        dataset,
        known_source,
        epsilon: filter.epsilon().value(),
        delta: filter.delta().value(),
        period,
        views,
        warnings,
        profile,
    }))
}

/// Removes a dataset's registration, and erases its snapshot and cached features. Its file and its source's spending remain.
#[utoipa::path(delete, path = "/datasets/{name}", responses((status = OK, body = Dataset), Failure))]
pub(crate) async fn remove(handle: NodeHandle, Path(name): Path<String>) -> JsonResult<Dataset> {
    let turn = availability::turn(&handle).await;
    let dataset = name.clone();
    super::read(&handle, move |store| {
        let Some(user) = users(store)?.remove(&dataset) else {
            return Ok(());
        };
        let message = format!("dataset '{dataset}' is in use by {user}; leave that first (`fieldmark consents` lists what is joined)");
        Err(CommandError::new("conflict", message).into())
    })
    .await?;
    let removed = handle
        .command(PrivacyCommand::RemoveDataset(name))
        .await?
        .value::<Dataset>();
    drop(turn);
    availability::prune(&handle).await;
    removed.map(Json).ok_or_else(super::models::unexpected)
}

/// Removes the snapshots of traffic that no task uses, because they may hold erased requests. Their content decides nothing.
pub(super) async fn remove_idle_snapshots(handle: &NodeHandle) -> Result<(), Failure> {
    let idle = super::read_with(handle, |node, store| {
        remove_stale(node.home.path());
        let mut idle = datasets::datasets(store)?;
        idle.retain(is_traffic_snapshot);
        if !idle.is_empty() {
            let used = in_use(store)?;
            idle.retain(|data| !used.contains(&data.name));
        }
        Ok(idle)
    })
    .await?;
    for data in idle {
        match Box::pin(remove(handle.clone(), Path(data.name))).await {
            // Another request has joined with it or removed it meanwhile.
            Err(failure) if ["conflict", "not-found"].contains(&failure.code) => {}
            removed => drop(removed?),
        }
    }
    Ok(())
}
