//! `infer --id`, `--slice` and `--person`: requests that the node records under the caller's ids.

use anyhow::Context as _;
use fieldmark_node::services::traffic::Recordable;
use fieldmark_prediction::{Request, Signature};
use fieldmark_results::traffic::ROWS_MAX;
use fieldmark_tensors::{Tensor, concatenate};

use crate::args::Infer;
use crate::failure::Failure;

/// The id, the slice and the person of a request.
type Caller = [Option<String>; 3];

/// Refuses ids, slices and persons where nothing is recorded.
pub(super) fn refuse(args: &Infer, why: &str) -> Result<(), Failure> {
    if args.id.is_some() || args.slice.is_some() || args.row_ids.is_some() {
        return Err(Failure::usage(format!("cannot record an id or a slice: {why}")));
    }
    match args.person {
        Some(_) => Err(Failure::usage(format!("cannot record a person: {why}"))),
        None => Ok(()),
    }
}

/// The requests to send. An id names one request, so rows are joined under `--id` and separated under `--row-ids`.
pub(super) fn requests(
    mut requests: Vec<Request>,
    signature: &Signature,
    args: &Infer,
) -> anyhow::Result<Vec<(Request, Caller)>> {
    if args.id.is_some() || args.row_ids.is_some() {
        // The tensors of a JSON or NumPy file come without a count of their rows.
        let model = Recordable::new(None, signature, None, None);
        for request in requests.iter_mut().filter(|request| request.rows == usize::MAX) {
            request.rows = model.as_ref().map_or(1, |model| model.rows(&request.inputs));
            request.records = request.rows;
        }
    }
    let records: usize = requests.iter().map(|request| request.records).sum();
    let caller = [args.id.clone(), args.slice.clone(), args.person.clone()];
    if let Some(path) = &args.row_ids {
        let json =
            std::fs::read(path).with_context(|| format!("{}: cannot read the file", path.display()))?;
        let callers: Vec<Caller> =
            serde_json::from_slice(&json).context("expected [id, slice, person] for each row")?;
        if callers.len() != records {
            return Err(Failure::usage(format!("there are {} ids for {records} rows", callers.len())).into());
        }
        let rows = requests
            .iter()
            .flat_map(|request| (0..request.records).map(move |at| row(request, at, signature)));
        return rows
            .zip(callers)
            .map(|(row, caller)| Ok((row?, caller)))
            .collect();
    }
    if args.id.is_some() && (records > ROWS_MAX || requests.len() > 1 && !signature.is_by_record()) {
        let message = format!(
            "{records} rows do not fit into one request to {}; give each batch or row its own id",
            signature.title
        );
        return Err(Failure::usage(message).into());
    }
    if args.id.is_some() && requests.len() > 1 {
        let inputs = stacked(&Vec::from_iter(
            requests.iter().map(|request| request.inputs.as_slice()),
        ))?;
        return Ok(vec![(
            Request {
                inputs,
                records,
                rows: records,
            },
            caller,
        )]);
    }
    Ok(requests
        .into_iter()
        .map(|request| (request, caller.clone()))
        .collect())
}

/// One row as a request. A model with a fixed batch size gets copies of it.
fn row(request: &Request, at: usize, signature: &Signature) -> anyhow::Result<Request> {
    let is_fixed = signature
        .inputs
        .iter()
        .any(|input| input.shape.first().is_some_and(|size| *size > 0));
    let (inputs, rows) = (
        Recordable::row(&request.inputs, at, request.rows),
        if is_fixed { request.rows } else { 1 },
    );
    Ok(Request {
        inputs: stacked(&vec![inputs.as_slice(); rows])?,
        records: 1,
        rows,
    })
}

/// The inputs of several requests as those of one.
fn stacked(parts: &[&[Tensor]]) -> anyhow::Result<Vec<Tensor>> {
    let first = parts.first().copied().unwrap_or_default();
    let stack = |(at, input): (usize, &Tensor)| {
        concatenate(
            &input.name,
            parts.iter().filter_map(|part| part.get(at).cloned()).collect(),
        )
    };
    let inputs: Result<_, _> = first.iter().enumerate().map(stack).collect();
    inputs.context("the rows differ in size, so they cannot share an id")
}
