//! Values of JSON as tools write them: borrowed from the file where possible, and whatever is not needed is skipped.

use std::borrow::Cow;
use std::fmt;

use fieldmark_protocol::encoding::without_bom;
use serde::de::{self, IgnoredAny, MapAccess, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer};

/// Reads a line. In a text that is valid as a whole, no string has to be checked by itself.
pub(crate) fn line<'a, T: Deserialize<'a>>(text: &'a [u8]) -> Result<T, serde_json::Error> {
    match str::from_utf8(text) {
        Ok(text) => serde_json::from_str(text),
        // Tells the place, or skips it.
        Err(_) => serde_json::from_slice(text),
    }
}

/// Any value as the text that people read in it: a message's content, a number's digits; parts on lines of their own.
#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) struct Words<'a>(pub(crate) Cow<'a, str>);

impl<'de: 'a, 'a> Deserialize<'de> for Words<'a> {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        from.deserialize_any(WordsVisitor).map(Self)
    }
}

struct WordsVisitor;

impl<'de> Visitor<'de> for WordsVisitor {
    type Value = Cow<'de, str>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a string")
    }

    fn visit_borrowed_str<E: de::Error>(self, text: &'de str) -> Result<Self::Value, E> {
        Ok(Cow::Borrowed(text))
    }

    fn visit_str<E: de::Error>(self, text: &str) -> Result<Self::Value, E> {
        Ok(Cow::Owned(text.to_owned()))
    }

    fn visit_bool<E: de::Error>(self, yes: bool) -> Result<Self::Value, E> {
        Ok(Cow::Borrowed(if yes { "true" } else { "false" }))
    }

    fn visit_i64<E: de::Error>(self, number: i64) -> Result<Self::Value, E> {
        Ok(Cow::Owned(number.to_string()))
    }

    fn visit_u64<E: de::Error>(self, number: u64) -> Result<Self::Value, E> {
        Ok(Cow::Owned(number.to_string()))
    }

    fn visit_f64<E: de::Error>(self, number: f64) -> Result<Self::Value, E> {
        Ok(Cow::Owned(number.to_string()))
    }

    fn visit_unit<E: de::Error>(self) -> Result<Self::Value, E> {
        Ok(Cow::Borrowed(""))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut parts: A) -> Result<Self::Value, A::Error> {
        let mut all = Cow::Borrowed("");
        while let Some(Words(part)) = parts.next_element()? {
            if all.is_empty() {
                all = part;
            } else if !part.is_empty() {
                let all = all.to_mut();
                all.push('\n');
                all.push_str(&part);
            }
        }
        Ok(all)
    }

    fn visit_map<A: MapAccess<'de>>(self, mut fields: A) -> Result<Self::Value, A::Error> {
        let mut found = Cow::Borrowed("");
        while let Some(Words(name)) = fields.next_key()? {
            if matches!(&*name, "content" | "text" | "message") {
                found = fields.next_value::<Words<'_>>()?.0;
            } else {
                fields.next_value::<IgnoredAny>()?;
            }
        }
        Ok(found)
    }
}

/// The fields of an object in their order.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Fields<'a, T>(pub(crate) Vec<(Cow<'a, str>, T)>);

impl<T> Default for Fields<'_, T> {
    fn default() -> Self {
        Self(Vec::new())
    }
}

impl<'de: 'a, 'a, T: Deserialize<'de>> Deserialize<'de> for Fields<'a, T> {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        struct FieldsVisitor<T>(std::marker::PhantomData<T>);
        impl<'de, T: Deserialize<'de>> Visitor<'de> for FieldsVisitor<T> {
            type Value = Vec<(Cow<'de, str>, T)>;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("an object")
            }

            fn visit_unit<E: de::Error>(self) -> Result<Self::Value, E> {
                Ok(Vec::new())
            }

            fn visit_map<A: MapAccess<'de>>(self, mut fields: A) -> Result<Self::Value, A::Error> {
                let mut all = Vec::new();
                while let Some(Words(name)) = fields.next_key()? {
                    all.push((name, fields.next_value()?));
                }
                Ok(all)
            }
        }
        from.deserialize_any(FieldsVisitor(std::marker::PhantomData))
            .map(Self)
    }
}

/// A score as tools write it.
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Mark<'a> {
    Number(f64),
    Word(Cow<'a, str>),
    Several(Vec<Mark<'a>>),
    /// Each part is a metric of its own.
    Parts(Vec<(Cow<'a, str>, Mark<'a>)>),
    Nothing,
}

impl<'de: 'a, 'a> Deserialize<'de> for Mark<'a> {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        from.deserialize_any(MarkVisitor)
    }
}

struct MarkVisitor;

impl<'de> Visitor<'de> for MarkVisitor {
    type Value = Mark<'de>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a score")
    }

    fn visit_borrowed_str<E: de::Error>(self, text: &'de str) -> Result<Self::Value, E> {
        Ok(Mark::Word(Cow::Borrowed(text)))
    }

    fn visit_str<E: de::Error>(self, text: &str) -> Result<Self::Value, E> {
        Ok(Mark::Word(Cow::Owned(text.to_owned())))
    }

    fn visit_bool<E: de::Error>(self, yes: bool) -> Result<Self::Value, E> {
        Ok(Mark::Number(f64::from(u8::from(yes))))
    }

    #[expect(clippy::cast_precision_loss, reason = "scores are small numbers")]
    fn visit_i64<E: de::Error>(self, number: i64) -> Result<Self::Value, E> {
        Ok(Mark::Number(number as f64))
    }

    #[expect(clippy::cast_precision_loss, reason = "scores are small numbers")]
    fn visit_u64<E: de::Error>(self, number: u64) -> Result<Self::Value, E> {
        Ok(Mark::Number(number as f64))
    }

    fn visit_f64<E: de::Error>(self, number: f64) -> Result<Self::Value, E> {
        Ok(Mark::Number(number))
    }

    fn visit_unit<E: de::Error>(self) -> Result<Self::Value, E> {
        Ok(Mark::Nothing)
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut parts: A) -> Result<Self::Value, A::Error> {
        let mut all = Vec::new();
        while let Some(part) = parts.next_element()? {
            all.push(part);
        }
        Ok(Mark::Several(all))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut fields: A) -> Result<Self::Value, A::Error> {
        let mut all = Vec::new();
        while let Some(Words(name)) = fields.next_key()? {
            all.push((name, fields.next_value()?));
        }
        Ok(Mark::Parts(all))
    }
}

/// Reads a value, also one with the `NaN` and `Infinity` that Python writes although JSON has neither: they become `null` in
/// `mended`, which is what the value borrows from then.
pub(crate) fn read<'a, T: Deserialize<'a>>(
    text: &'a [u8],
    mended: &'a mut Vec<u8>,
) -> Result<T, serde_json::Error> {
    let text = without_bom(text);
    match serde_json::from_slice(text) {
        Ok(value) => Ok(value),
        Err(error) => {
            *mended = self::mended(text).ok_or(error)?;
            serde_json::from_slice(mended)
        }
    }
}

/// The text with `null` for Python's numbers that are none; nothing where it has none of them.
pub(crate) fn mended(text: &[u8]) -> Option<Vec<u8>> {
    const NONE: [&[u8]; 3] = [b"-Infinity", b"Infinity", b"NaN"];
    let mut out = Vec::with_capacity(text.len());
    let (mut rest, mut in_text, mut found) = (text, false, false);
    while let Some((&first, after)) = rest.split_first() {
        if !in_text && let Some(none) = NONE.iter().find(|none| rest.starts_with(none)) {
            out.extend_from_slice(b"null");
            rest = rest.get(none.len()..).unwrap_or_default();
            found = true;
            continue;
        }
        out.push(first);
        rest = after;
        match first {
            b'"' => in_text = !in_text,
            b'\\' if in_text => {
                if let Some((&escaped, after)) = rest.split_first() {
                    out.push(escaped);
                    rest = after;
                }
            }
            _ => {}
        }
    }
    found.then_some(out)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_people_read_is_found_in_any_value() {
        for (json, words) in [
            (r#""Who?""#, "Who?"),
            ("3", "3"),
            ("null", ""),
            (r#"["a","b"]"#, "a\nb"),
            (
                r#"[{"role":"system","content":"Be short."},{"role":"user","content":[{"type":"text","text":"Who?"}]}]"#,
                "Be short.\nWho?",
            ),
        ] {
            assert_eq!(serde_json::from_str::<Words<'_>>(json).unwrap().0, words);
        }
    }

    #[test]
    fn numbers_that_are_none_become_null_outside_of_texts() {
        let python = br#"{"a": NaN, "b": [-Infinity, Infinity], "c": "NaN \" NaN"}"#;
        let mut mended_text = Vec::new();
        let read: serde_json::Value = read(python, &mut mended_text).unwrap();
        assert_eq!(
            read,
            serde_json::json!({"a": null, "b": [null, null], "c": "NaN \" NaN"})
        );
        assert_eq!(mended(b"{\"a\": 1"), None);
    }
}
