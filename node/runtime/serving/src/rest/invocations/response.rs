//! The body of a response. Rows are decoded and written one block at a time, because a tree of JSON values takes many times the
//! memory of its text.

use std::collections::BTreeMap;
use std::ops::Range;

use bytes::Bytes;
use fieldmark_tensors::element_count;
use serde::Serialize;
use serde_json::{Map, Value};

use crate::memory::Reservation;
use crate::{Failure, Kind, Tensor};

/// The output values in one block.
const BLOCK_VALUES: usize = 1 << 16;
/// The memory for one of them while its block is decoded.
const VALUE_BYTES: usize = 128;
/// The one field of a block that does not list its rows.
const CLASSES: &str = "classes";

/// The pieces of a JSON object with `fields`, and with what `predict` returns for the outputs of each range of rows.
/// Afterwards `held` has their size.
pub(super) fn write(
    outputs: &[Tensor],
    rows: usize,
    predict: impl Fn(&[Tensor], Range<usize>) -> Result<Map<String, Value>, Failure>,
    mut fields: Map<String, Value>,
    held: &mut Reservation,
) -> Result<Vec<Bytes>, Failure> {
    let counts = outputs
        .iter()
        .filter_map(|output| element_count(&output.shape).ok());
    let values = counts.fold(0, usize::saturating_add);
    let row_values = values.div_ceil(rows.max(1)).max(1);
    let block_rows = (BLOCK_VALUES / row_values).max(1);
    let mut bytes: usize = outputs.iter().map(|output| output.elements.bytes()).sum();
    let has_rows = |output: &Tensor| {
        output
            .shape
            .first()
            .is_some_and(|first| usize::try_from(*first) == Ok(rows))
    };
    if rows <= block_rows || !outputs.iter().all(has_rows) {
        held.grow_to(bytes.saturating_add(values.saturating_mul(VALUE_BYTES)))?;
        fields.extend(predict(outputs, 0..rows)?);
        let body = to_json(&fields)?;
        held.set(body.len())?;
        return Ok(vec![body.into()]);
    }
    let mut joined = Joined::default();
    for from in (0..rows).step_by(block_rows) {
        held.grow_to(bytes + block_rows * row_values * VALUE_BYTES)?;
        let to = rows.min(from + block_rows);
        let block = Vec::from_iter(outputs.iter().filter_map(|output| output.rows(from, to)));
        let mut block = predict(&block, from..to)?;
        fields.extend(block.remove_entry(CLASSES));
        bytes += joined.append(Value::Object(block))?;
    }
    let mut pieces = Vec::new();
    joined.write(&fields, &mut pieces)?;
    held.set(pieces.iter().map(Bytes::len).sum())?;
    Ok(pieces)
}

/// The JSON text of a list of rows, or of an object of such lists.
#[derive(Debug, Default)]
struct Joined {
    /// The list without its brackets.
    rows: Vec<Bytes>,
    members: BTreeMap<String, Joined>,
}

impl Joined {
    /// Appends the rows of a block, and returns the size of their text.
    fn append(&mut self, block: Value) -> Result<usize, Failure> {
        if let Value::Object(members) = block {
            let mut bytes = 0;
            for (name, value) in members {
                bytes += self.members.entry(name).or_default().append(value)?;
            }
            return Ok(bytes);
        }
        let json = to_json(&block)?;
        let [b'[', rows @ .., b']'] = json.as_slice() else {
            return Err(Failure::new(
                Kind::Internal,
                "the predictions are not a list of rows",
            ));
        };
        if !self.rows.is_empty() {
            self.rows.push(Bytes::from_static(b","));
        }
        // The copy has no spare capacity.
        self.rows.push(Bytes::copy_from_slice(rows));
        Ok(json.len())
    }

    /// Adds its text to `pieces`. An object also gets the members `others`.
    fn write(self, others: &Map<String, Value>, pieces: &mut Vec<Bytes>) -> Result<(), Failure> {
        if self.members.is_empty() {
            pieces.push(Bytes::from_static(b"["));
            pieces.extend(self.rows);
            pieces.push(Bytes::from_static(b"]"));
            return Ok(());
        }
        let mut opening = to_json(others)?;
        // Without the closing brace.
        opening.pop();
        pieces.push(opening.into());
        for (at, (name, member)) in self.members.into_iter().enumerate() {
            let comma = if at == 0 && others.is_empty() { "" } else { "," };
            pieces.push(format!("{comma}{}:", Value::String(name)).into());
            member.write(&Map::new(), pieces)?;
        }
        pieces.push(Bytes::from_static(b"}"));
        Ok(())
    }
}

fn to_json(value: &impl Serialize) -> Result<Vec<u8>, Failure> {
    serde_json::to_vec(value).map_err(|error| Failure::new(Kind::Internal, error.to_string()))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::memory::Memory;

    /// Every form of a field: the classes, a list, and an object of lists.
    fn predict(outputs: &[Tensor], rows: Range<usize>) -> Result<Map<String, Value>, Failure> {
        let numbers = outputs[0].numbers();
        let probabilities = Vec::from_iter(numbers.chunks(1000));
        let fields = json!({
            "classes": ["a", "b"], "probabilities": probabilities, "predictions": { "\"row": Vec::from_iter(rows) },
        });
        Ok(fields.as_object().unwrap().clone())
    }

    #[test]
    fn blocks_give_the_same_response_in_a_fraction_of_the_memory() {
        let values = Vec::from_iter((0..997_u16).cycle().take(200_000).map(f32::from));
        let outputs = [Tensor::fp32("p", [200, 1000], &values)];
        let fields = Map::from_iter([("id".to_owned(), json!("7"))]);
        let respond = |bytes| {
            write(
                &outputs,
                200,
                predict,
                fields.clone(),
                &mut Memory::new(bytes).reserve(),
            )
        };

        let pieces = respond(values.len() * VALUE_BYTES / 2).unwrap();
        let mut expected = predict(&outputs, 0..200).unwrap();
        expected.extend(fields.clone());
        let found: Value = serde_json::from_slice(&pieces.concat()).unwrap();
        assert_eq!(found, Value::Object(expected));
        assert_eq!(respond(1 << 20).unwrap_err().kind, Kind::TooLarge);
    }
}
