//! The dataset that registering a file would store, so that a plan can check a join with it. Only the file's header is read.
//!
//! What needs the rows cannot be foreseen: a copy of known rows shares their source and budget.

use std::sync::Arc;

use fieldmark_api::datasets::AddDataset;
use fieldmark_api::joins::{DescribedFile, JoinRequest};
use fieldmark_api::persons::DatasetPersons;
use fieldmark_node_core::io::{Dataset, SourceBudget};
use fieldmark_node_core::privacy::assumed::Assumed;
use fieldmark_node_core::privacy::{datasets, populations};
use fieldmark_node_core::series::join::resolve::data_budget;
use fieldmark_node_data::ColumnHeader;
use fieldmark_protocol::machine::Read;
use fieldmark_protocol::task::Task;

use super::Offer;
use crate::http::{api, read, read_with};
use crate::services::failure::Failure;
use crate::services::handle::NodeHandle;

pub(super) async fn assumed(
    handle: &NodeHandle,
    offer: &Arc<Offer>,
    request: &JoinRequest,
    file: &DescribedFile,
) -> Result<Assumed, Failure> {
    let add = file.registration.clone();
    if !add.path.is_absolute() {
        return Err(Failure::invalid("'path' must be an absolute path"));
    }
    let dataset = match file.contents.clone() {
        Some(contents) => Box::pin(declared(handle, add, contents)).await?,
        None => {
            let offer = Arc::clone(offer);
            read(handle, move |store| unread(store, offer.task(), &add)).await?
        }
    };
    let budget = SourceBudget {
        epsilon: data_budget(&handle.store, request, &offer.id(), dataset.persons.is_some())?,
        delta: file.registration.delta,
        order: file.registration.order,
    };
    Ok(Assumed {
        dataset,
        budget,
        period: file.registration.period,
    })
}

/// A dataset that fits the task. Nothing is refused for the header, because the models may yet explain its columns. It blocks.
fn unread(store: &dyn Read, task: &Task, add: &AddDataset) -> Result<Dataset, Failure> {
    let mut options = api::datasets::options(add.reading.clone())?;
    let header = ColumnHeader::of_registration(&add.path, &mut options, &[], add.no_population);
    let has_persons = header.person(&options).is_ok_and(|column| column.is_some());
    let population = match has_persons {
        true => populations::choose(store, &add.name, add.population.clone())?.ok(),
        false => None,
    };
    // A new version stays in the source of the last one.
    let known = datasets::declared(store, &add.name)?.map(|known| known.source);
    Ok(Dataset {
        name: add.name.clone(),
        source: (population.or_else(|| add.source.clone()).or(known)).unwrap_or_else(|| add.name.clone()),
        version: "described".to_owned(),
        path: add.path.to_string_lossy().into_owned(),
        slices: task.statistics.slices.clone(),
        persons: has_persons.then(DatasetPersons::default),
        no_population: add.no_population,
        ..Dataset::default()
    })
}

/// What the client has read, after the registration's own checks of its unit and its bounds.
async fn declared(handle: &NodeHandle, add: AddDataset, contents: Dataset) -> Result<Dataset, Failure> {
    let known = datasets::dataset(&handle.store, &add.name)?;
    let has_persons = match &known {
        Some(known) => known.persons.is_some(),
        None => api::datasets::reading(handle, &add, None).await?.person.is_some(),
    };
    // Without a count, every record may be another person's.
    let counted = contents.persons.unwrap_or(DatasetPersons {
        count: contents.records,
        ..DatasetPersons::default()
    });
    let source = known.map(|known| known.source).or_else(|| add.source.clone());
    let mut dataset = Dataset {
        name: add.name.clone(),
        source: source.unwrap_or_else(|| add.name.clone()),
        persons: None,
        ..contents
    };
    read_with(handle, move |node, _| {
        let count = has_persons.then_some(|_: &Dataset| Ok(counted));
        api::populations::declare(node, &add, &mut dataset, count)?;
        Ok(dataset)
    })
    .await
}
