//! The persons that a request names. Their identifiers go to the recorder alone: never to a model, an upstream server, a log or an
//! error message.

use std::collections::BTreeMap;
use std::fmt;

use bytes::Bytes;
use fieldmark_results::traffic::ROWS_MAX;
use fieldmark_tensors::{Datatype, Tensor};
use serde_json::value::RawValue;

use crate::recording::given;
use crate::{Failure, Servable};

/// The request parameter, or the top-level field on the OpenAI routes.
pub(crate) const PARAMETER: &str = "person";
/// The input with a person for each row.
pub(crate) const COLUMN: &str = "fieldmark_person";

/// The identifiers of the persons whom the rows of a request are about. Its `Debug` output omits them.
#[derive(Clone, PartialEq, Eq)]
pub enum Persons {
    /// The same for all rows.
    All(Option<String>),
    /// One for each row that can be recorded.
    Rows(Vec<Option<String>>),
}

impl Persons {
    /// The identifier of a row's person.
    #[must_use]
    pub fn of(&self, row: usize) -> Option<&str> {
        match self {
            Self::All(person) => person.as_deref(),
            Self::Rows(persons) => persons.get(row)?.as_deref(),
        }
    }
}

impl fmt::Debug for Persons {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Persons(..)")
    }
}

/// Removes the column of persons from the inputs of a request, and returns its values.
pub(crate) fn take_column(servable: &Servable, inputs: &mut Vec<Tensor>) -> Result<Option<Persons>, Failure> {
    let mut columns = Vec::from_iter(inputs.extract_if(.., |input| input.name == COLUMN));
    let Some(column) = columns.pop() else {
        return Ok(None);
    };
    let wrong = |problem: &str| Failure::invalid(format_args!("input '{COLUMN}' {problem}"));
    if !columns.is_empty() {
        return Err(wrong("is given twice"));
    }
    column.check().map_err(Failure::invalid)?;
    let shape = column.shape.as_slice();
    if let Some(rows) = rows(servable, inputs).filter(|rows| shape != [*rows] && shape != [*rows, 1]) {
        return Err(wrong(&format!(
            "has shape {shape:?}, but needs one value for each row: send shape [{rows}], or name one person for all rows with the \
             header X-Fieldmark-Person"
        )));
    }
    // Only so many rows are recorded, so one person's rows would displace those of others.
    if shape
        .first()
        .is_some_and(|rows| usize::try_from(*rows).is_ok_and(|rows| rows > ROWS_MAX))
    {
        return Err(wrong(&format!(
            "has more than {ROWS_MAX} rows; send them in several requests"
        )));
    }
    let values = match column.datatype {
        Datatype::Bytes => Vec::from_iter(column.text_elements().iter().cloned()),
        _ => integers(&column).ok_or_else(|| wrong("must have the datatype BYTES or an integer type"))?,
    };
    let persons = values.iter().map(|value| given("person", "", Some(value)));
    Ok(Some(Persons::Rows(persons.collect::<Result<_, _>>()?)))
}

/// The number of rows, as a recorder counts them: the first size of the first input if the outputs are batched, or else one.
/// `None` if that input is missing, which validation reports.
fn rows(servable: &Servable, inputs: &[Tensor]) -> Option<i64> {
    let name = &servable.inputs.first()?.name;
    let first = inputs
        .iter()
        .find(|input| input.name == *name)?
        .shape
        .first()
        .copied();
    let is_batch = |rows: &i64| {
        let is_batched = |shape: &[i64]| {
            matches!(shape, [-1]) || matches!(shape, [size, _, ..] if [-1, *rows].contains(size))
        };
        servable.outputs.is_empty() || servable.outputs.iter().any(|output| is_batched(&output.shape))
    };
    Some(first.filter(is_batch).unwrap_or(1))
}

/// The elements in decimal, exact also beyond 2⁵³; `None` if they are not integers.
pub(crate) fn integers(column: &Tensor) -> Option<Vec<Bytes>> {
    use Datatype::{Int8, Int16, Int32, Int64, Uint8, Uint16, Uint32, Uint64};
    let is_signed = match column.datatype {
        Int8 | Int16 | Int32 | Int64 => true,
        Uint8 | Uint16 | Uint32 | Uint64 => false,
        _ => return None,
    };
    let decimal = |element: &[u8]| {
        let is_negative = is_signed && element.last().is_some_and(|byte| *byte >= 0x80);
        let mut wide = [if is_negative { 0xff } else { 0 }; 16];
        wide.iter_mut()
            .zip(element)
            .for_each(|(byte, given)| *byte = *given);
        Bytes::from(i128::from_le_bytes(wide).to_string())
    };
    let (bytes, width) = (column.elements.to_bytes(), column.datatype.width()?);
    Some(bytes.chunks(width).map(decimal).collect())
}

/// The failure for JSON that is not a request. The parser quotes a value of the wrong type, which could be an identifier.
pub(crate) fn unreadable(json: &[u8], error: &dyn fmt::Display) -> Failure {
    let message = error.to_string();
    let quotes_value = ["is not a valid", "invalid type", "invalid value"]
        .iter()
        .any(|words| message.contains(words));
    if !quotes_value || !json.windows(COLUMN.len()).any(|part| part == COLUMN.as_bytes()) {
        return Failure::invalid(message);
    }
    let place = message
        .rsplit_once(" at line ")
        .map(|(_, place)| format!(" at line {place}"));
    Failure::invalid(format_args!(
        "invalid request: the value{} has the wrong type; check the datatypes of '{COLUMN}' (BYTES for strings) and the other inputs",
        place.unwrap_or_default()
    ))
}

/// An OpenAI request without its person. The other values keep their bytes.
pub(crate) fn without_field(json: &[u8]) -> Result<Bytes, Failure> {
    let invalid = |_| Failure::invalid("invalid request: expected a JSON object");
    let mut fields: BTreeMap<String, &RawValue> = serde_json::from_slice(json).map_err(invalid)?;
    fields.remove(PARAMETER);
    serde_json::to_vec(&fields).map(Bytes::from).map_err(invalid)
}
