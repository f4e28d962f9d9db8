//! JSON as Python writes it, and its values as cells.

use std::borrow::Cow;
use std::fmt;

use serde::de::{IgnoredAny, MapAccess, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer};
use serde_json::value::RawValue;

use super::rows::WIDTH_MAX;
use crate::Cell;

/// Stands for `Infinity` and `-Infinity`, which an unused column may hold and no other accepts.
const INFINITY: &str = "\0Infinity";
/// What Python writes for numbers that JSON lacks, and their replacements.
const REPLACED: [(&[u8], &[u8]); 3] = [
    (b"NaN", b"null"),
    (b"Infinity", br#""\u0000Infinity""#),
    (b"-Infinity", br#""\u0000Infinity""#),
];

/// The document in standard JSON, in which `NaN` is a missing value.
pub(super) fn standard(json: &[u8]) -> Cow<'_, [u8]> {
    let (mut replaced, mut copied) = (Vec::new(), 0);
    let (mut is_quoted, mut is_escaped) = (false, false);
    for (at, byte) in json.iter().enumerate() {
        match byte {
            _ if is_escaped => is_escaped = false,
            b'\\' => is_escaped = is_quoted,
            b'"' => is_quoted = !is_quoted,
            b'N' | b'I' | b'-' if !is_quoted && at >= copied => {
                let (before, rest) = json.split_at(at);
                if let Some((word, replacement)) = REPLACED.iter().find(|(word, _)| rest.starts_with(word)) {
                    replaced.extend_from_slice(before.split_at(copied).1);
                    replaced.extend_from_slice(replacement);
                    copied = at + word.len();
                }
            }
            _ => {}
        }
    }
    if copied == 0 {
        return Cow::Borrowed(json);
    }
    replaced.extend_from_slice(json.split_at(copied).1);
    Cow::Owned(replaced)
}

/// The members of an object, in order and unparsed.
pub(super) struct Members<'j>(pub(super) Vec<(String, &'j RawValue)>);

impl<'j> Members<'j> {
    /// Removes the member of this name.
    pub(super) fn take(&mut self, name: &str) -> Option<&'j RawValue> {
        let taken = self.0.extract_if(.., |(own, _)| own == name).last();
        taken
            .map(|(_, value)| value)
            .filter(|value| value.get() != "null")
    }
}

impl<'de> Deserialize<'de> for Members<'de> {
    fn deserialize<D: Deserializer<'de>>(parser: D) -> Result<Self, D::Error> {
        parser.deserialize_map(Self(Vec::new()))
    }
}

impl<'de> Visitor<'de> for Members<'de> {
    type Value = Self;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(mut self, mut fields: A) -> Result<Self, A::Error> {
        while let Some(member) = fields.next_entry()? {
            if self.0.len() == WIDTH_MAX {
                return Err(serde::de::Error::custom(format_args!(
                    "an object has more than {WIDTH_MAX} keys"
                )));
            }
            self.0.push(member);
        }
        Ok(self)
    }
}

/// Visits the elements of a list until `visit` returns false. The rest is not read.
pub(super) fn while_elements<'j>(
    list: &'j [u8],
    visit: impl FnMut(&'j RawValue) -> bool,
) -> serde_json::Result<()> {
    let mut is_stopped = false;
    let visited =
        serde_json::Deserializer::from_slice(list).deserialize_seq(Elements(visit, &mut is_stopped));
    if is_stopped { Ok(()) } else { visited }
}

struct Elements<'s, F>(F, &'s mut bool);

impl<'de, F: FnMut(&'de RawValue) -> bool> Visitor<'de> for Elements<'_, F> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a list")
    }

    fn visit_seq<A: SeqAccess<'de>>(mut self, mut elements: A) -> Result<(), A::Error> {
        while !*self.1
            && let Some(element) = elements.next_element()?
        {
            *self.1 = !(self.0)(element);
        }
        Ok(())
    }
}

impl<'de> Deserialize<'de> for Cell {
    fn deserialize<D: Deserializer<'de>>(parser: D) -> Result<Self, D::Error> {
        parser.deserialize_any(AnyValue)
    }
}

struct AnyValue;

impl<'de> Visitor<'de> for AnyValue {
    type Value = Cell;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a value")
    }

    fn visit_unit<E>(self) -> Result<Cell, E> {
        Ok(Cell::Missing)
    }

    fn visit_bool<E>(self, value: bool) -> Result<Cell, E> {
        Ok(Cell::Bool(value))
    }

    fn visit_i64<E>(self, value: i64) -> Result<Cell, E> {
        Ok(Cell::Whole(value))
    }

    fn visit_u64<E>(self, value: u64) -> Result<Cell, E> {
        Ok(i64::try_from(value).map_or_else(|_| Cell::Text(value.to_string()), Cell::Whole))
    }

    fn visit_f64<E>(self, value: f64) -> Result<Cell, E> {
        Ok(Cell::Number(value))
    }

    fn visit_str<E>(self, value: &str) -> Result<Cell, E> {
        Ok(match value {
            INFINITY => Cell::Number(f64::INFINITY),
            text => Cell::Text(text.to_owned()),
        })
    }

    fn visit_seq<A: SeqAccess<'de>>(self, values: A) -> Result<Cell, A::Error> {
        IgnoredAny.visit_seq(values).map(|_| Cell::Nested)
    }

    fn visit_map<A: MapAccess<'de>>(self, fields: A) -> Result<Cell, A::Error> {
        IgnoredAny.visit_map(fields).map(|_| Cell::Nested)
    }
}
