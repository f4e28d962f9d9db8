//! Reads the inputs of a model's sampled requests as named columns, and has the core compare them.
//!
//! Every route gets its drift from [`DriftReader::of`]. A logged cell and the tensor that a server got for it give the same value, and
//! so do two versions that encode a category differently.

use std::collections::BTreeMap;

use fieldmark_api::traffic::ModelDrift;
use fieldmark_node_core::served::alerts::{IDLE_MS, Monitor};
use fieldmark_node_core::served::drift::{COLUMNS_MAX, Index, Requests, Value};
use fieldmark_node_core::served::{self, Prediction, view};
use fieldmark_node_data::{cell_number, is_gap};
use fieldmark_protocol::machine::{Read, StoreError};
use fieldmark_protocol::manifest::{Input, Manifest};
use fieldmark_results::traffic::ServedModel;
use fieldmark_tensors::{Datatype, PARAMETERS, Tensor, packed};

use super::{chat, columns};

/// A larger input, such as an image, is not read.
const INPUT_BYTES_MAX: u64 = 64 * 1024;

/// Finds the drift of any number of models with one pass over the store.
pub(crate) struct DriftReader<'a> {
    store: &'a dyn Read,
    index: Index,
    models: Vec<ServedModel>,
    now_ms: u64,
}

impl<'a> DriftReader<'a> {
    pub(crate) fn new(store: &'a dyn Read, now_ms: u64) -> Result<Self, StoreError> {
        Ok(Self {
            store,
            index: Index::read(store, now_ms)?,
            models: view::models(store)?,
            now_ms,
        })
    }

    /// The drift of one model version.
    pub(crate) fn of(&self, model: &ServedModel) -> Result<ModelDrift, StoreError> {
        let (mut requests, mut declared) = (Requests::default(), BTreeMap::new());
        for id in self.index.sample(model, &self.models) {
            // It may have been evicted since the index was read.
            let Some(kept) = served::prediction(self.store, &id)? else {
                continue;
            };
            let version = self.models.iter().find(|known| known.id == kept.release);
            let version = version.unwrap_or(model);
            let inputs = declared.entry(version.id).or_insert_with(|| inputs_of(version));
            requests.push(&kept, version, values(&self.tensors(&kept)?, inputs));
        }
        let monitor = Monitor::read(self.store, &model.id)?;
        let active = Vec::from_iter(monitor.iter().flat_map(Monitor::active).cloned());
        Ok(requests.compare(model, &active))
    }

    /// The drift of the model versions that are monitored, by name.
    pub(crate) fn in_use(&self) -> Result<Vec<ModelDrift>, StoreError> {
        let mut found = Vec::new();
        for model in &self.models {
            let latest_ms = self.index.latest_ms(&model.id);
            if latest_ms.is_some_and(|at_ms| self.now_ms.saturating_sub(at_ms) <= IDLE_MS) {
                found.push(self.of(model)?);
            }
        }
        found.sort_by(|one, other| one.name.cmp(&other.name));
        Ok(found)
    }

    /// The stored inputs of a request; none if they are absent or too large.
    fn tensors(&self, kept: &Prediction) -> Result<Vec<Tensor>, StoreError> {
        let bytes = kept.origin.as_ref().map_or(0, |origin| origin.input_bytes);
        if !(1..=INPUT_BYTES_MAX).contains(&bytes) {
            return Ok(Vec::new());
        }
        let input = served::traffic::input(self.store, kept)?;
        let mut tensors = (input.and_then(|bytes| packed::decode(bytes.into()).ok())).unwrap_or_default();
        chat::strip(&mut tensors);
        tensors.retain(|tensor| tensor.name != PARAMETERS);
        Ok(tensors)
    }
}

fn inputs_of(model: &ServedModel) -> Vec<Input> {
    let manifest = (model.manifest.as_deref()).and_then(|text| Manifest::parse(text).ok());
    manifest.map(|manifest| manifest.inputs).unwrap_or_default()
}

/// The columns of one request to a model with these inputs.
fn values(tensors: &[Tensor], inputs: &[Input]) -> Vec<(String, Value)> {
    if let Some(logged) = columns::of(tensors) {
        return Vec::from_iter(logged.into_iter().map(|(name, cell)| (name, text_value(&cell))));
    }
    let named = tensors.iter().flat_map(|tensor| {
        let input = inputs.iter().find(|input| input.name == tensor.name);
        tensor_values(tensor, input)
    });
    named.collect()
}

fn tensor_values(tensor: &Tensor, input: Option<&Input>) -> Vec<(String, Value)> {
    let values: Vec<Value> = match tensor.datatype {
        Datatype::Bytes => (tensor.text_elements().iter())
            .map(|text| text_value(&String::from_utf8_lossy(text)))
            .collect(),
        _ => tensor.numbers().into_iter().map(Value::Number).collect(),
    };
    // The positions of an image, or of a sequence of any length, are not columns.
    let is_vector = |input: &Input| matches!(input.shape.as_slice(), [_, width] if *width > 0);
    let names: Vec<String> = match input {
        Some(input) if input.columns.len() == values.len() => input.columns.clone(),
        _ if values.len() == 1 => vec![tensor.name.clone()],
        Some(input) if is_vector(input) => (0..values.len().min(COLUMNS_MAX))
            .map(|at| format!("{}[{at}]", tensor.name))
            .collect(),
        _ => Vec::new(),
    };
    let coded = input.filter(|_| tensor.datatype != Datatype::Bytes);
    let decode = |(name, value): (String, Value)| {
        let categories = coded.and_then(|input| input.categories.get(&name));
        let word = categories.and_then(|words| category(words, &value));
        (name, word.unwrap_or(value))
    };
    names.into_iter().zip(values).map(decode).collect()
}

/// The category that a code stands for.
fn category(words: &[String], code: &Value) -> Option<Value> {
    let mut words = words.iter().zip(0_u32..);
    let (word, _) = words.find(|(_, at)| *code == Value::Number(f64::from(*at)))?;
    Some(text_value(word))
}

fn text_value(text: &str) -> Value {
    if is_gap(text.trim()) {
        return Value::Missing;
    }
    cell_number(text).map_or_else(|| Value::Text(text.to_owned()), Value::Number)
}

#[cfg(test)]
mod tests;
