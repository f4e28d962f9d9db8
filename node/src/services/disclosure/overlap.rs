//! Finds stored requests that are also rows of a dataset with another budget. It only informs the owner: no match may change a report.

use fieldmark_node_core::io::CommandError;
use fieldmark_node_core::privacy::{datasets, sharing};
use fieldmark_node_core::series::feedback::{self, Enrolment};
use fieldmark_node_core::served::{self, view};
use fieldmark_protocol::machine::{Read, StoreError};
use fieldmark_tensors::{Tensor, packed};

use super::probe::UNNAMED;
use super::{Probe, dataset_with};
use crate::home::Home;
use crate::services::traffic::columns;
use crate::support::storage;

/// Most requests of a series that are searched for. They are stored by keyed hashes, so the first ones are a random sample.
const REQUESTS_MAX: usize = 2_000;
/// The largest input that is compared, in bytes. Larger ones are images or audio.
const INPUT_BYTES_MAX: usize = 64 << 10;

/// A warning for each joined series whose stored requests match a dataset that does not share its budget.
///
/// # Errors
/// The store or a snapshot cannot be read.
pub fn overlap_warnings(store: &dyn Read, home: &Home) -> Result<Vec<String>, CommandError> {
    let (all, mut warnings) = (datasets::datasets(store).map_err(storage)?, Vec::new());
    for series in feedback::enrolments(store).map_err(storage)? {
        let Some(own) = all.iter().find(|data| data.name == series.dataset) else {
            continue;
        };
        let mut others = Vec::new();
        for data in all
            .iter()
            .filter(|data| !data.path.is_empty() && data.source != own.source)
        {
            if !sharing::is_shared(store, &data.source, &own.source).map_err(storage)? {
                others.push(data.clone());
            }
        }
        if others.is_empty() {
            continue;
        }
        let probe = requests(store, home, &series).map_err(storage)?;
        if let Some(data) = dataset_with(others, home, &probe, |_| Vec::new())? {
            let (name, dataset) = (&series.name, &data.name);
            let fix = match (data.persons, own.persons) {
                (Some(_), _) => format!(
                    "name each request's person, and run `fieldmark feedback join {name} --population {}`",
                    data.source
                ),
                (None, Some(_)) => format!(
                    "register the dataset again with --person and --population {}",
                    own.source
                ),
                (None, None) => format!("run `fieldmark feedback join {name} --source {dataset}`"),
            };
            warnings.push(format!(
                "requests that '{name}' reports match rows of dataset '{dataset}', which has another budget, so those rows can lose the \
                 sum of both. To give them one, {fix}"
            ));
        }
    }
    Ok(warnings)
}

/// The inputs of a sample of the requests to a series' models.
fn requests(store: &dyn Read, home: &Home, series: &Enrolment) -> Result<Probe, StoreError> {
    let mut models = view::models(store)?;
    models.retain(|model| series.traffic.contains(&model.name) || model.id == series.release);
    let (mut probe, mut count) = (Probe::default(), 0);
    view::each(store, |kept| {
        if count < REQUESTS_MAX && models.iter().any(|model| model.id == kept.release) {
            count += 1;
            let input = served::traffic::input(store, &kept)?.filter(|input| input.len() <= INPUT_BYTES_MAX);
            if let Some(tensors) = input.and_then(|input| packed::decode(input.into()).ok()) {
                let cells = columns::of(&tensors).unwrap_or_else(|| unnamed(&tensors));
                probe.add_cells(
                    cells.iter().map(|(name, text)| (name.as_str(), text.as_str())),
                    &home.dataset_secret,
                );
            }
        }
        Ok(())
    })?;
    Ok(probe)
}

fn unnamed(tensors: &[Tensor]) -> Vec<(String, String)> {
    let cells = |tensor: &Tensor| {
        let texts = tensor
            .text_elements()
            .iter()
            .map(|text| String::from_utf8_lossy(text).into_owned());
        Vec::from_iter(texts.chain(tensor.numbers().iter().map(f64::to_string)))
    };
    Vec::from_iter(
        tensors
            .iter()
            .flat_map(cells)
            .map(|cell| (UNNAMED.to_owned(), cell)),
    )
}
