//! A request for an inference and its answer, checked against the model. REST and gRPC both make this one: of checks that
//! are written twice, the weaker is found.

use fieldmark_tensors::binary::TEXTS_MAX;
use fieldmark_tensors::{Datatype, Elements, Parameter, Parameters, Tensor, TensorSpec, fits};

use crate::{Failure, Fields, Servable};

/// A request for an inference.
#[derive(Debug, Clone, Default)]
pub struct Request {
    /// Chosen by the client and sent back; empty for none.
    pub id: String,
    /// Parameters of the request.
    pub parameters: Parameters,
    /// The inputs, in any order.
    pub inputs: Vec<Tensor>,
    /// The outputs wanted, in this order; empty for all.
    pub outputs: Vec<Wanted>,
}

/// An output that is wanted.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Wanted {
    pub name: String,
    /// How many of the highest scores are wanted as classes; 0 for the scores themselves.
    pub classification: u64,
}

/// The answer to a request.
#[derive(Debug, Clone)]
pub struct InferResponse {
    pub model: String,
    /// The version that answered.
    pub version: String,
    /// The request's id.
    pub id: String,
    /// The outputs wanted.
    pub outputs: Vec<Tensor>,
}

/// The inputs in the model's order, if they are what it takes.
///
/// # Errors
/// [`Failure`] of kind invalid, naming the input and what is expected.
pub(crate) fn arrange(servable: &Servable, given: Vec<Tensor>) -> Result<Vec<Tensor>, Failure> {
    let specs = &servable.inputs;
    let wrong = |message: String| Failure::invalid(format_args!("model '{}': {message}", servable.name));
    let names = || {
        specs
            .iter()
            .map(|spec| spec.name.as_str())
            .collect::<Vec<_>>()
            .join(", ")
    };
    let mut slots: Vec<Option<Tensor>> = specs.iter().map(|_| None).collect();
    for tensor in given {
        let shown = shown(&tensor.name);
        let Some(place) = specs.iter().position(|spec| spec.name == tensor.name) else {
            return Err(wrong(format!("unknown input '{shown}'; inputs are {}", names())));
        };
        let (Some(spec), Some(slot)) = (specs.get(place), slots.get_mut(place)) else {
            continue;
        };
        check(spec, &tensor).map_err(wrong)?;
        if slot.replace(tensor).is_some() {
            return Err(wrong(format!("input '{shown}' is given twice")));
        }
    }
    let mut inputs = Vec::with_capacity(slots.len());
    for (slot, spec) in slots.into_iter().zip(specs) {
        let missing = || {
            wrong(format!(
                "input '{}' is missing; inputs are {}",
                spec.name,
                names()
            ))
        };
        inputs.push(slot.ok_or_else(missing)?);
    }
    Ok(inputs)
}

/// Has the pipeline preprocess raw pixels for a model that does not take them itself.
pub(crate) async fn preprocess(servable: &Servable, inputs: Vec<Tensor>) -> Result<Vec<Tensor>, Failure> {
    let is_raw = matches!(inputs.as_slice(), [input] if input.datatype == Datatype::Uint8)
        && matches!(servable.inputs.as_slice(), [spec] if spec.datatype == "FP32");
    let Some(pipeline) = servable.pipeline.as_ref().filter(|_| is_raw).cloned() else {
        return Ok(inputs);
    };
    let done = tokio::task::spawn_blocking(move || pipeline.preprocess(inputs)).await;
    done.map_err(|_| Failure::new(crate::Kind::Internal, "the request was interrupted"))
}

/// The declared inputs as [`arrange`] returns them, and the optional input with parameters. The caller may have made that one, or
/// the model's pipeline makes it from the request's parameters. Clients may attach any others.
pub(crate) fn configure(
    servable: &Servable,
    mut inputs: Vec<Tensor>,
    parameters: &Parameters,
) -> Result<(Vec<Tensor>, Option<Tensor>), Failure> {
    let applied = servable
        .pipeline
        .as_ref()
        .and_then(|pipeline| pipeline.parameter());
    let given = parameters
        .iter()
        .filter(|(name, _)| applied == Some(name.as_str()));
    let mut fields = Fields(
        given
            .map(|(name, value)| (name.clone(), value_of(value)))
            .collect(),
    );
    if let Some(pipeline) = servable.pipeline.as_ref().filter(|_| !fields.0.is_empty()) {
        inputs = pipeline.configure(arrange(servable, inputs)?, &mut fields)?;
    }
    fields.finish(&servable.name)?;
    let optional = inputs
        .extract_if(.., |input| servable.is_parameters(input))
        .next();
    Ok((arrange(servable, inputs)?, optional))
}

/// NaN becomes a string, which is refused: as `null` it would be ignored.
fn value_of(parameter: &Parameter) -> serde_json::Value {
    match parameter {
        Parameter::Double(number) if !number.is_finite() => number.to_string().into(),
        other => serde_json::json!(other),
    }
}

pub(crate) fn check(spec: &TensorSpec, tensor: &Tensor) -> Result<(), String> {
    if tensor.datatype.name() != spec.datatype {
        return Err(format!(
            "input '{}' is {}, expected {}",
            spec.name, tensor.datatype, spec.datatype
        ));
    }
    tensor.check().map_err(|error| error.to_string())?;
    if !fits(&spec.shape, &tensor.shape) {
        return Err(format!(
            "input '{}' has shape {:?}, expected {:?} (-1 is any size)",
            spec.name, tensor.shape, spec.shape
        ));
    }
    Ok(())
}

/// Whether what a model returned is what it declares; in the order declared.
///
/// # Errors
/// [`Failure`] of kind internal, naming the output: the model is at fault.
pub(crate) fn declared(servable: &Servable, mut outputs: Vec<Tensor>) -> Result<Vec<Tensor>, Failure> {
    let wrong = |message: String| {
        let title = servable.title();
        Failure::new(crate::Kind::Internal, format!("release {title}: {message}"))
    };
    if servable.outputs.is_empty() {
        return Ok(outputs);
    }
    let mut arranged = Vec::with_capacity(servable.outputs.len());
    for spec in &servable.outputs {
        // Runners refuse an answer that lacks a name; what is left out was None.
        let Some(place) = outputs.iter().position(|output| output.name == spec.name) else {
            continue;
        };
        let output = outputs.swap_remove(place);
        if output.datatype.name() != spec.datatype || !fits(&spec.shape, &output.shape) {
            return Err(wrong(format!(
                "output '{}' is {} with shape {:?}, but the manifest declares {} with shape {:?}",
                spec.name, output.datatype, output.shape, spec.datatype, spec.shape
            )));
        }
        arranged.push(output);
    }
    Ok(arranged)
}

/// Whether the outputs wanted exist, before anything is run.
///
/// # Errors
/// [`Failure`] of kind invalid.
pub(crate) fn check_wanted(servable: &Servable, wanted: &[Wanted]) -> Result<(), Failure> {
    for (place, output) in wanted.iter().enumerate() {
        let shown = shown(&output.name);
        if !servable.outputs.iter().any(|spec| spec.name == output.name) {
            let names: Vec<&str> = servable.outputs.iter().map(|spec| spec.name.as_str()).collect();
            return Err(Failure::invalid(format_args!(
                "model '{}': unknown output '{shown}'; outputs are {}",
                servable.name,
                names.join(", ")
            )));
        }
        if wanted
            .iter()
            .take(place)
            .any(|earlier| earlier.name == output.name)
        {
            return Err(Failure::invalid(format_args!(
                "output '{shown}' is requested twice"
            )));
        }
    }
    Ok(())
}

/// The outputs wanted out of all.
///
/// # Errors
/// [`Failure`] of kind invalid for scores that are none.
pub(crate) fn select(
    servable: &Servable,
    outputs: Vec<Tensor>,
    wanted: &[Wanted],
) -> Result<Vec<Tensor>, Failure> {
    if wanted.is_empty() {
        return Ok(outputs);
    }
    let mut selected = Vec::with_capacity(wanted.len());
    for output in wanted {
        let found = outputs.iter().find(|found| found.name == output.name);
        let found = found
            .ok_or_else(|| Failure::invalid(format_args!("unknown output '{}'", shown(&output.name))))?;
        selected.push(match output.classification {
            0 => found.clone(),
            count => classes(found, count, &servable.labels)?,
        });
    }
    Ok(selected)
}

/// The highest scores of each record as texts `score:index` or `score:index:label`.
fn classes(scores: &Tensor, count: u64, labels: &[String]) -> Result<Tensor, Failure> {
    let none = || {
        let message = "does not support classification: expected one row of FP32 or FP64 scores per record";
        Failure::invalid(format_args!("output '{}' {message}", scores.name))
    };
    if !matches!(scores.datatype, Datatype::Fp32 | Datatype::Fp64) {
        return Err(none());
    }
    let values = scores.numbers();
    let (width, outer) = scores.shape.split_last().ok_or_else(none)?;
    let width = usize::try_from(*width)
        .ok()
        .filter(|width| *width > 0)
        .ok_or_else(none)?;
    let kept = usize::try_from(count).unwrap_or(usize::MAX).min(width);
    if values.len() / width * kept > TEXTS_MAX {
        return Err(Failure::invalid(format_args!(
            "output '{}' would return more than {TEXTS_MAX} classes across all records; request fewer",
            scores.name
        )));
    }
    let mut texts = Vec::new();
    for row in values.chunks(width) {
        let mut order: Vec<(usize, f64)> = row.iter().copied().enumerate().collect();
        // The first of equals, as a stable order of all would have it.
        let higher = |a: &(usize, f64), b: &(usize, f64)| b.1.total_cmp(&a.1).then(a.0.cmp(&b.0));
        if kept < order.len() {
            order.select_nth_unstable_by(kept, higher);
            order.truncate(kept);
        }
        order.sort_by(higher);
        for (index, score) in order {
            let text = match labels.get(index) {
                Some(label) => format!("{score:.6}:{index}:{label}"),
                None => format!("{score:.6}:{index}"),
            };
            texts.push(text.into());
        }
    }
    let mut shape = outer.to_vec();
    shape.push(i64::try_from(kept).unwrap_or(i64::MAX));
    Ok(Tensor {
        name: scores.name.clone(),
        datatype: Datatype::Bytes,
        shape,
        elements: Elements::Texts(texts),
    })
}

/// A name as it may stand in a message.
pub(crate) fn shown(name: &str) -> String {
    name.chars().filter(|c| !c.is_control()).take(80).collect()
}
