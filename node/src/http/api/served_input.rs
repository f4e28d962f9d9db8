//! Stored inputs as people see them: as JSON, and as the row of a table.

use fieldmark_node_core::served::{self, INPUT_BYTES_MAX, Prediction};
use fieldmark_prediction::Signature;
use fieldmark_protocol::machine::Read;
use fieldmark_protocol::manifest::{Input, Manifest};
use fieldmark_results::traffic::ServedOutput;
use fieldmark_tensors::{Datatype, PARAMETERS, Tensor, packed};
use serde_json::{Value, json};

use crate::inference::runners::Runners;
use crate::services::failure::Failure;
use crate::services::traffic;

/// The input of a prediction, if it is still stored and small enough to show.
pub(super) fn shown_input(store: &dyn Read, kept: &Prediction) -> Result<Option<Value>, Failure> {
    if kept.input.is_some() {
        return Ok(kept.input.clone());
    }
    let shown = tensors(store, kept)?
        .map(|tensors| traffic::columns::of(&tensors).map_or_else(|| input_of(&tensors), Value::from_iter));
    Ok(shown.filter(|shown| shown.to_string().len() <= INPUT_BYTES_MAX))
}

/// The name and value of each column of a prediction that has its [`shown_input`]; none unless that is the row of a table.
pub(super) fn columns(
    store: &dyn Read,
    runners: &Runners,
    kept: &Prediction,
) -> Result<Vec<[String; 2]>, Failure> {
    if let Some(logged) = tensors(store, kept)?.and_then(|tensors| traffic::columns::of(&tensors)) {
        return Ok(logged.into_iter().map(Into::into).collect());
    }
    let manifest =
        served::model(store, &kept.release)?.and_then(|model| Manifest::parse(&model.manifest?).ok());
    let signature = manifest
        .map(|manifest| Signature::of(&manifest).into())
        .or_else(|| runners.signature(kept.release).ok());
    Ok(signature
        .and_then(|signature| row(kept.input.as_ref()?, &signature.inputs))
        .unwrap_or_default())
}

/// The numbers or texts of one row, by input name.
pub(super) fn input_of(inputs: &[Tensor]) -> Value {
    let of = |tensor: &Tensor| {
        let texts = tensor.text_elements();
        if let Some(text) = texts.first().filter(|_| texts.len() == 1) {
            let text = String::from_utf8_lossy(text).into_owned();
            return Some((tensor.name.clone(), json!(text)));
        }
        if !texts.is_empty() {
            return Some((
                tensor.name.clone(),
                texts.iter().map(|text| String::from_utf8_lossy(text)).collect(),
            ));
        }
        let values = tensor.numbers();
        let values = Vec::from_iter(values.iter().map(|value| shortest(tensor.datatype, *value)));
        (!values.is_empty()).then(|| (tensor.name.clone(), json!(values)))
    };
    Value::Object(inputs.iter().filter_map(of).collect())
}

/// A number with as many digits as its datatype tells apart.
fn shortest(datatype: Datatype, value: f64) -> Value {
    #[expect(clippy::cast_possible_truncation, reason = "it had single precision before")]
    let single = value as f32;
    if datatype == Datatype::Fp32 {
        json!(single)
    } else {
        json!(value)
    }
}

fn tensors(store: &dyn Read, kept: &Prediction) -> Result<Option<Vec<Tensor>>, Failure> {
    let mut input = served::traffic::input(store, kept)?.and_then(|bytes| packed::decode(bytes.into()).ok());
    if let Some(tensors) = &mut input {
        traffic::chat::strip(tensors);
        tensors.pop_if(|last| last.name == PARAMETERS && kept.output == ServedOutput::Structured);
    }
    Ok(input.filter(|tensors| {
        tensors
            .iter()
            .map(|tensor| tensor.elements.bytes())
            .sum::<usize>()
            <= INPUT_BYTES_MAX
    }))
}

/// Names the values of [`input_of`] by the columns of their inputs, or by the inputs if each is one column.
fn row(shown: &Value, inputs: &[Input]) -> Option<Vec<[String; 2]>> {
    let mut row = Vec::new();
    for input in inputs {
        let values = shown.get(&input.name)?;
        let values = values
            .as_array()
            .map_or(std::slice::from_ref(values), Vec::as_slice);
        let names = match input.columns.as_slice() {
            [] if inputs.len() > 1 => std::slice::from_ref(&input.name),
            names => names,
        };
        if names.len() != values.len() {
            return None;
        }
        row.extend(
            names
                .iter()
                .zip(values)
                .map(|(name, value)| [name.clone(), cell(input, name, value)]),
        );
    }
    Some(row)
}

/// A value as its table had it: a category by name, and 0.1 rather than 0.10000000149.
#[expect(clippy::cast_possible_truncation, reason = "it had single precision before")]
fn cell(input: &Input, column: &str, value: &Value) -> String {
    let number = match value.as_f64() {
        Some(number) if input.datatype == "FP32" => (number as f32).to_string(),
        Some(number) => number.to_string(),
        None => return value.as_str().unwrap_or_default().to_owned(),
    };
    let category = number
        .parse::<usize>()
        .ok()
        .and_then(|index| input.categories.get(column)?.get(index));
    category.cloned().unwrap_or(number)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_served_row_has_its_column_names_categories_and_missing_values() {
        let inputs = [Input {
            name: "features".into(),
            datatype: "FP32".into(),
            shape: vec![-1, 3],
            columns: vec!["rate".into(), "age".into(), "region".into()],
            categories: [("region".to_owned(), vec!["north".to_owned(), "south".to_owned()])].into(),
            picture: None,
        }];
        let shown = input_of(&[Tensor::fp32("features", [1, 3], &[0.1, f32::NAN, 1.0])]);
        assert_eq!(
            row(&shown, &inputs).unwrap(),
            [["rate", "0.1"], ["age", ""], ["region", "south"]]
        );
    }
}
