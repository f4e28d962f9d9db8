//! Whether and how the stored inputs of one model can be replayed on another.

use fieldmark_node_core::io::CommandError;
use fieldmark_node_core::served;
use fieldmark_prediction::Signature;
use fieldmark_protocol::RecordId;
use fieldmark_protocol::manifest::{Input, Manifest};
use fieldmark_protocol::task::Task;
use fieldmark_tensors::{Datatype, Elements, Tensor, element_count, fits};

use crate::private_eval::judge::Question;
use crate::private_eval::{check_outputs, invalid, storage};
use crate::services::handle::NodeHandle;

/// Cuts texts to a number of bytes, between characters, and says whether any was longer.
pub(super) fn truncate(inputs: &mut [Tensor], most: usize) -> bool {
    let mut is_cut = false;
    for input in inputs {
        let Elements::Texts(texts) = &mut input.elements else {
            continue;
        };
        for text in texts.iter_mut().filter(|text| text.len() > most) {
            let starts = |at: &usize| text.get(*at).is_none_or(|byte| byte & 0xC0 != 0x80);
            text.truncate((0..=most).rfind(starts).unwrap_or(0));
            is_cut = true;
        }
    }
    is_cut
}

/// The input of another model that stands for one of these: that of the same name, or the only one.
fn counterpart<'t, T>(of: &Input, all: usize, others: &'t [T], name: impl Fn(&T) -> &str) -> Option<&'t T> {
    match others {
        [only] if all == 1 => Some(only),
        _ => others.iter().find(|other| name(other) == of.name),
    }
}

/// A stored row as another model takes it: under that model's names, in its shapes, and in its float width.
pub(super) fn adapted(stored: &[Tensor], inputs: &[Input]) -> Option<Vec<Tensor>> {
    let adapt = |input: &Input| {
        let mut tensor = counterpart(input, inputs.len(), stored, |tensor| &tensor.name)?.clone();
        if !fits(&input.shape, &tensor.shape) {
            let shape: Vec<i64> = input.shape.iter().map(|size| (*size).max(1)).collect();
            (element_count(&shape).ok() == element_count(&tensor.shape).ok()).then_some(())?;
            tensor.shape = shape;
        }
        tensor.name.clone_from(&input.name);
        if differ_in_width(tensor.datatype.name(), &input.datatype) {
            switch_width(&mut tensor);
        }
        Some(tensor)
    };
    inputs.iter().map(adapt).collect()
}

fn differ_in_width(one: &str, other: &str) -> bool {
    matches!((one, other), ("FP32", "FP64") | ("FP64", "FP32"))
}

/// Converts FP32 to FP64, or the reverse.
#[expect(clippy::cast_possible_truncation, reason = "the model takes single precision")]
fn switch_width(tensor: &mut Tensor) {
    let numbers = tensor.numbers().into_iter();
    let bytes: Vec<u8> = if tensor.datatype == Datatype::Fp32 {
        tensor.datatype = Datatype::Fp64;
        numbers.flat_map(f64::to_le_bytes).collect()
    } else {
        tensor.datatype = Datatype::Fp32;
        numbers.flat_map(|number| (number as f32).to_le_bytes()).collect()
    };
    tensor.elements = Elements::Dense(bytes.into());
}

/// Whether the models of a series must take the same tensors. Embedding models and rerankers each get a query in their own way.
pub(in crate::private_eval) fn replays_tensors(question: &Question<'_>) -> bool {
    question.kind().is_none_or(|info| info.output.is_some())
}

/// Why requests to one model cannot be replayed on another, if they cannot.
pub(in crate::private_eval) fn mismatch(served: &Signature, other: &Signature) -> Option<String> {
    let differs = |input: &Input| {
        let Some(stored) = counterpart(input, other.inputs.len(), &served.inputs, |input| &input.name) else {
            return Some(format!(
                "takes an input '{}' that the requests do not have",
                input.name
            ));
        };
        let sizes = |input: &Input| Vec::from_iter(input.shape.iter().copied().filter(|size| *size > 1));
        let is_free = |input: &Input| input.shape.iter().skip(1).any(|size| *size < 0);
        let is_flat = sizes(input).len() <= 1 || sizes(stored).len() <= 1;
        let is_reshaped =
            is_flat && sizes(input).iter().product::<i64>() == sizes(stored).iter().product::<i64>();
        let is_shaped = sizes(input) == sizes(stored)
            || is_reshaped
            || is_free(input) && input.shape.len() == stored.shape.len();
        let are_named = !input.columns.is_empty() && !stored.columns.is_empty();
        if input.datatype != stored.datatype && !differ_in_width(&input.datatype, &stored.datatype)
            || !is_shaped
        {
            let (ours, theirs) = ((&input.datatype, &input.shape), (&stored.datatype, &stored.shape));
            Some(format!(
                "takes {} {:?}, but the requests are {} {:?}",
                ours.0, ours.1, theirs.0, theirs.1
            ))
        } else if are_named
            && input.datatype != "BYTES"
            && (&input.columns, &input.categories) != (&stored.columns, &stored.categories)
        {
            Some("takes other columns or categories".to_owned())
        } else {
            let pictures = input.picture.as_ref().zip(stored.picture.as_ref());
            pictures
                .filter(|(ours, theirs)| ours != theirs)
                .map(|_| "preprocesses images differently".to_owned())
        }
    };
    let why = other.inputs.iter().find_map(differs)?;
    Some(format!(
        "requests to {} cannot be replayed on {}, which {why}",
        served.title, other.title
    ))
}

/// Checks that the traffic of these models can be replayed on the releases of a series, as far as this node knows both.
pub(crate) fn replayable(node: &NodeHandle, task: &Task, traffic: &[String]) -> Result<(), CommandError> {
    check_outputs(node, task)?;
    let known = |id: &RecordId| node.runners.signature(*id).ok();
    let releases = task
        .statistics
        .releases
        .iter()
        .filter(|_| !task.reports_ratings());
    let question = Question::new(&[], &task.statistics.extra);
    let releases: Vec<_> = releases.filter_map(known).collect();
    let models = served::traffic::models(&node.store).map_err(storage)?;
    for name in traffic {
        let manifests = models
            .iter()
            .filter(|model| model.name == *name)
            .filter_map(|model| model.manifest.as_ref());
        let versions = manifests.filter_map(|text| Manifest::parse(text).ok());
        let why = |manifest: Manifest| {
            releases
                .iter()
                .filter(|_| replays_tensors(&question))
                .find_map(|other| mismatch(&Signature::of(&manifest), other))
        };
        // Earlier versions may have had other inputs.
        if let Some(Some(why)) = versions.map(why).min() {
            return Err(invalid(why));
        }
    }
    Ok(())
}
