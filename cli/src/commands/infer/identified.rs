//! `infer --id`, `--slice` and `--person`: requests that the node records under the caller's ids.

use anyhow::Context as _;
use fieldmark_node::services::traffic::Recordable;
use fieldmark_prediction::{Request, Signature};
use fieldmark_results::traffic::ROWS_MAX;
use fieldmark_tensors::{Tensor, concatenate};

use crate::args::Infer;
use crate::failure::Failure;

/// The most bytes of inputs in a request whose rows have their own ids.
const PART_BYTES_MAX: usize = 16 << 20;

/// The id, the slice and the person of a row.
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

/// The requests to send, with the `--row-ids` of their rows. `--id` names one request, so rows are joined under it.
pub(super) fn requests(
    mut requests: Vec<Request>,
    signature: &Signature,
    args: &Infer,
) -> anyhow::Result<Vec<(Request, Vec<Caller>)>> {
    let model = Recordable::new(None, signature, None, None);
    if args.id.is_some() || args.row_ids.is_some() {
        // The tensors of a JSON or NumPy file come without a count of their rows.
        for request in requests.iter_mut().filter(|request| request.rows == usize::MAX) {
            request.rows = model.rows(&request.inputs);
            request.records = request.rows;
        }
    }
    let records: usize = requests.iter().map(|request| request.records).sum();
    if let Some(path) = &args.row_ids {
        let json =
            std::fs::read(path).with_context(|| format!("{}: cannot read the file", path.display()))?;
        let callers: Vec<Caller> =
            serde_json::from_slice(&json).context("expected [id, slice, person] for each row")?;
        if callers.len() != records {
            return Err(Failure::usage(format!("there are {} ids for {records} rows", callers.len())).into());
        }
        let mut callers = callers.into_iter();
        let named = |request: Request| {
            let callers = callers.by_ref().take(request.records).collect();
            (request, callers)
        };
        return Ok(requests
            .into_iter()
            .flat_map(|request| parts(request, signature, &model))
            .map(named)
            .collect());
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
            Vec::new(),
        )]);
    }
    Ok(requests
        .into_iter()
        .map(|request| (request, Vec::new()))
        .collect())
}

/// A request in parts that the node can record. One with a fixed batch size stays whole.
fn parts(request: Request, signature: &Signature, model: &Recordable) -> Vec<Request> {
    if signature
        .inputs
        .iter()
        .any(|input| input.shape.first().is_some_and(|size| *size > 0))
    {
        return vec![request];
    }
    let bytes: usize = request.inputs.iter().map(|input| input.elements.bytes()).sum();
    let step = (PART_BYTES_MAX.saturating_mul(request.rows) / bytes.max(1))
        .min(model.rows(&request.inputs))
        .clamp(1, ROWS_MAX);
    let part = |first: usize| {
        let rows = step.min(request.records - first);
        let of = |input: &Tensor| {
            let is_apart = input
                .shape
                .first()
                .is_some_and(|size| usize::try_from(*size) == Ok(request.rows));
            input
                .rows(first, first + rows)
                .filter(|_| is_apart)
                .unwrap_or_else(|| input.clone())
        };
        Request {
            inputs: request.inputs.iter().map(of).collect(),
            records: rows,
            rows,
        }
    };
    (0..request.records).step_by(step).map(part).collect()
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
