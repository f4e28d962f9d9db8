//! Passes the persons of a dataset to the core, some at a time, so that the node answers its peers while they are charged.
//!
//! Every step is durable and can be repeated, and a report reads only persons whose admission is in the store.

use std::sync::{Arc, Mutex, mpsc};
use std::thread;

use fieldmark_api::persons::SampleCounts;
use fieldmark_node_core::io::{CommandError, Dataset, PrivacyCommand};
use fieldmark_node_core::privacy::persons::Population;
use fieldmark_node_core::series::contributor::{self, Sample};
use fieldmark_node_data::{DatasetFile, Person, Roster};
use fieldmark_protocol::RecordId;
use fieldmark_protocol::aggregation::BatchId;
use fieldmark_protocol::task::Task;
use tokio::runtime::Handle;

use crate::datasets::sample::{self, Drawing, in_chunks};
use crate::services::handle::NodeHandle;
use crate::support::{blocking, invalid, lock, storage};

/// Held while the persons of one task are admitted. Two tasks at once would reach each person in an order that depends on how many
/// others there are.
#[derive(Debug, Clone, Default)]
struct Turn(Arc<Mutex<()>>);

/// As [`send`], for commands that change what persons can afford.
fn send_in_turn(
    node: &NodeHandle,
    roster: &Roster,
    command: impl Fn(Vec<Person>) -> PrivacyCommand,
) -> Result<(), CommandError> {
    let turn = node.state::<Turn>();
    let _turn = lock(&turn.0);
    send(node, roster, command)
}

/// Sends a command for each chunk of persons. It blocks.
fn send(
    node: &NodeHandle,
    roster: &Roster,
    command: impl Fn(Vec<Person>) -> PrivacyCommand,
) -> Result<(), CommandError> {
    let runtime = Handle::current();
    // The next chunk is merged from the sorted files while the core writes this one.
    let (chunks, ready) = mpsc::sync_channel(1);
    thread::scope(|scope| {
        let stopped = || CommandError::new("internal", "the persons could not be passed on");
        let reader =
            scope.spawn(move || in_chunks(roster, |persons| chunks.send(persons).map_err(|_| stopped())));
        for persons in ready {
            runtime.block_on(node.command(command(persons)))?;
        }
        reader.join().unwrap_or_else(|_| Err(stopped()))
    })
}

/// Admits those of a roster who can afford an admission of their population. It blocks.
///
/// # Errors
/// The admission has lapsed, the ledger is unreadable, or the node stops.
pub fn admit(
    node: &NodeHandle,
    roster: &Roster,
    population: &str,
    admission: u32,
) -> Result<(), CommandError> {
    send_in_turn(node, roster, |persons| PrivacyCommand::AdmitPersons {
        population: population.to_owned(),
        admission,
        persons: persons.into_iter().map(|person| person.id).collect(),
    })
}

/// Records that a generation of a dataset has the entries of a roster. It blocks.
pub(crate) fn remember_ids(
    node: &NodeHandle,
    roster: &Roster,
    first_source: &str,
    generation: u32,
) -> Result<(), CommandError> {
    send(node, roster, |records| PrivacyCommand::RememberIds {
        first_source: first_source.to_owned(),
        generation,
        ids: records.into_iter().map(|record| record.id).collect(),
    })
}

/// Charges all of a roster for what a source spent before it joined their population. It blocks.
pub(crate) fn carry(
    node: &NodeHandle,
    roster: &Roster,
    population: &str,
    source: &str,
) -> Result<(), CommandError> {
    send_in_turn(node, roster, |persons| PrivacyCommand::CarryPersons {
        population: population.to_owned(),
        source: source.to_owned(),
        persons: persons
            .into_iter()
            .map(|person| (person.id, person.count))
            .collect(),
    })
}

/// Charges the lost reports of a dataset's population to the persons of its roster, instead of to everyone. It blocks.
pub(crate) fn attribute_lost(node: &NodeHandle, data: &Dataset, roster: &Roster) -> Result<(), CommandError> {
    let population =
        Population::named(&node.store, &data.source, crate::home::now_ms()).map_err(storage)??;
    let admissions = population.lost_admissions();
    send_in_turn(node, roster, |persons| PrivacyCommand::ChargeLost {
        population: data.source.clone(),
        admissions: admissions.clone(),
        persons: persons.into_iter().map(|person| person.id).collect(),
    })?;
    let release = PrivacyCommand::ReleaseLost {
        population: data.source.clone(),
        admissions,
        dataset: data.name.clone(),
    };
    Handle::current().block_on(node.command(release)).map(drop)
}

/// Admits the persons of a report that is charged, and restricts the file to the records that it draws: up to `training_max` of
/// each person.
pub(crate) async fn restrict(
    node: &NodeHandle,
    report: (BatchId, &Task),
    dataset: (&Dataset, DatasetFile),
    training_max: usize,
) -> Result<DatasetFile, CommandError> {
    restrict_by(node, report, dataset, training_max, |_, file, secret| {
        file.roster(secret).map_err(invalid)
    })
    .await
}

/// The same with the function that reads the roster.
pub(crate) async fn restrict_by(
    node: &NodeHandle,
    (batch, task): (BatchId, &Task),
    (data, file): (&Dataset, DatasetFile),
    training_max: usize,
    roster: fn(&Task, &DatasetFile, &[u8; 32]) -> Result<Roster, CommandError>,
) -> Result<DatasetFile, CommandError> {
    let sample = Sample::of(&node.store, batch.task, task).map_err(storage)?;
    if !sample::is_needed(data, sample.size) {
        return Ok(file);
    }
    let own = contributor::kept(&node.store, batch).map_err(storage)?;
    let Some(own) = own.filter(|own| own.is_sampled || !sample.displaces(&data.declaration())) else {
        return Err(CommandError::new(
            "conflict",
            format!("dataset '{}' has grown since it was charged", data.name),
        ));
    };
    let (node, data, task) = (node.clone(), data.clone(), task.clone());
    blocking(move || {
        let roster = roster(&task, &file, &node.home.dataset_secret)?;
        if let Some(admission) = own.admission {
            admit(&node, &roster, &data.source, admission)?;
        }
        let drawing = Drawing::new(&node.store, &data, sample, own.admission)?;
        Ok(file.restricted_to(drawing.draw(&node.store, &roster, training_max)?.0))
    })
    .await
}

/// The persons of a registered dataset. It blocks.
pub(crate) fn roster(node: &NodeHandle, data: &Dataset) -> Result<Roster, CommandError> {
    let file = crate::datasets::registered(node.home.path(), data)?
        .open(|reading| node.checked.open(&data.path, reading))?;
    file.roster(&node.home.dataset_secret).map_err(invalid)
}

/// Who would be in a report to the Task or Campaign record `id`; `None` if every record would. It blocks, and changes nothing.
pub(crate) fn preview(
    node: &NodeHandle,
    (id, task): (RecordId, &Task),
    data: &Dataset,
) -> Result<Option<SampleCounts>, CommandError> {
    let sample = Sample::of(&node.store, id, task).map_err(storage)?;
    if !sample::is_needed(data, sample.size) {
        return Ok(None);
    }
    let drawing = Drawing::preview(&node.store, data, sample, id)?;
    Ok(Some(drawing.draw(&node.store, &roster(node, data)?, 1)?.1))
}
