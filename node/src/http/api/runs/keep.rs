//! Stores the rows of an inference request before its model runs.

use fieldmark_node_core::io::{Reply, ServedCommand};
use fieldmark_node_core::served::NewRequest;
use fieldmark_node_data::PersonKey;
use fieldmark_protocol::ServedId;
use fieldmark_results::traffic::{ID_BYTES_MAX, ROWS_MAX, Recorded, Sample};
use fieldmark_spool::{Ids, Keys};
use fieldmark_tensors::{Tensor, packed};

use crate::home::now_ms;
use crate::http::api::models::unexpected;
use crate::http::api::served_input::input_of;
use crate::services::failure::Failure;
use crate::services::handle::NodeHandle;
use crate::services::traffic::{self, Recordable, Request};

/// An id, a slice and a person.
type Caller = [Option<String>; 3];

/// What the caller has said about a request.
pub(super) struct Callers {
    /// Empty if it has said nothing.
    all: Vec<Caller>,
    /// Whether there is one for each row, rather than one for the batch.
    are_rows: bool,
}

impl Callers {
    pub(super) fn new(batch: Caller, mut all: Vec<Caller>) -> Result<Self, Failure> {
        let (are_rows, is_named) = (!all.is_empty(), batch.iter().any(Option::is_some));
        if are_rows && is_named || all.len() > ROWS_MAX {
            return Err(Failure::invalid(format!(
                "\"rows\" takes up to {ROWS_MAX} entries, and excludes \"id\", \"slice\" and \"person\""
            )));
        }
        all.extend(is_named.then_some(batch));
        if all
            .iter()
            .flatten()
            .flatten()
            .any(|text| text.is_empty() || text.len() > ID_BYTES_MAX)
        {
            return Err(Failure::invalid(format!(
                "an id, slice or person must have 1 to {ID_BYTES_MAX} bytes"
            )));
        }
        Ok(Self { all, are_rows })
    }
}

/// Stores the first `records` rows, and returns their rows and ids. With an id, slice or person they are stored as a server's are.
pub(super) async fn keep(
    handle: &NodeHandle,
    model: &Recordable,
    (inputs, records): (&[Tensor], usize),
    callers: Callers,
) -> Result<Vec<(u16, ServedId)>, Failure> {
    let (rows, keeping) = (model.rows(inputs), handle.home.config.serving.keeping());
    // The other rows pad a fixed batch size.
    let records = records.min(rows);
    if callers.all.is_empty() || keeping.inputs_max == 0 {
        return keep_unnamed(handle, model, inputs, records).await;
    }
    if callers.are_rows && callers.all.len() != records {
        return Err(Failure::invalid(format!(
            "there are {} ids for {records} rows",
            callers.all.len()
        )));
    }
    let ids = Ids::new().map_err(|error| Failure::internal(error.to_string()))?;
    let (keys, persons) = (
        Keys::new(&handle.home.dataset_secret),
        PersonKey::new(&handle.home.dataset_secret),
    );
    let (mut samples, mut stored, at_ms) = (Vec::new(), Vec::new(), now_ms());
    for (first, [id, slice, person]) in (0..=u16::MAX).zip(callers.all) {
        let request = Request {
            id: &id.unwrap_or_else(|| ids.generate()),
            slice: slice.as_deref(),
            at_ms,
            rate_ppm: keeping.rate.ppm(),
        };
        let (sampled, rows) = match callers.are_rows {
            true => (
                model.samples(&keys, request, &Recordable::row(inputs, first.into(), rows)),
                1,
            ),
            false => (
                model.samples(&keys, request, inputs),
                u16::try_from(records).unwrap_or(u16::MAX),
            ),
        };
        let person = person.and_then(|person| persons.person(&person));
        for sample in sampled.into_iter().filter(|sample| sample.row < rows) {
            stored.push((first + sample.row, sample.id));
            samples.push(Sample {
                rows,
                person,
                ..sample
            });
        }
    }
    let recorded = Recorded {
        models: vec![model.model().clone()],
        samples,
        ..Recorded::default()
    };
    traffic::record(handle, recorded).await?;
    Ok(stored)
}

async fn keep_unnamed(
    handle: &NodeHandle,
    model: &Recordable,
    inputs: &[Tensor],
    records: usize,
) -> Result<Vec<(u16, ServedId)>, Failure> {
    if !model.model().output.is_text() {
        // A release's record does not say that it predicts a number.
        let recorded = Recorded {
            models: vec![model.model().clone()],
            ..Recorded::default()
        };
        traffic::record(handle, recorded).await?;
    }
    let request = |row| {
        let tensors = Recordable::row(inputs, row, model.rows(inputs));
        NewRequest {
            input: input_of(&tensors),
            exact: packed::encode(&tensors).unwrap_or_default(),
            outlying: model.bin(&tensors),
        }
    };
    let (release, requests) = (model.model().id, (0..records).map(request).collect());
    match handle.command(ServedCommand::Serve { release, requests }).await? {
        Reply::Served(ids) => Ok((0..=u16::MAX).zip(ids).collect()),
        _ => Err(unexpected()),
    }
}
