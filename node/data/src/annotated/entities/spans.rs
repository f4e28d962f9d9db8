//! Character spans as annotation tools write them, checked against their text.

use std::collections::BTreeSet;

use serde::Deserialize;
use serde_json::Value;

use crate::Entity;
use crate::annotated::type_name;

const EXPECTED: &str =
    "expected spans such as {\"start\": 0, \"end\": 5, \"label\": \"PER\"} or [0, 5, \"PER\"]";

/// An object, or the list `[start, end, label]`.
#[derive(Deserialize)]
struct Span {
    #[serde(alias = "start_offset", alias = "start_char")]
    start: usize,
    #[serde(alias = "end_offset", alias = "end_char")]
    end: usize,
    #[serde(default, alias = "entity_group", alias = "type")]
    label: Option<String>,
    #[serde(default)]
    text: Option<String>,
    /// Label Studio's, of which each is an entity.
    #[serde(default)]
    labels: Vec<String>,
    /// Prodigy's verdict on the span.
    #[serde(default)]
    answer: Value,
}

/// Sorted entities, which are checked against their text if it is known.
pub(super) fn spans(list: &[Value], text: Option<&str>) -> Result<Vec<Entity>, String> {
    let (text, mut entities) = (text.map(Text::new), BTreeSet::new());
    for value in list {
        let span = Span::deserialize(value).map_err(|_| EXPECTED)?;
        if matches!(span.answer.as_str(), Some("reject" | "ignore")) {
            continue;
        }
        let place = match &text {
            _ if span.start >= span.end => Err("is empty"),
            Some(text) => text.place(&span),
            None => Ok((span.start, span.end)),
        };
        let (start, end) = place.map_err(|problem| {
            format!(
                "the span {}..{} {problem}; count Unicode code points from 0, with an exclusive end",
                span.start, span.end
            )
        })?;
        let labels = span.label.map_or(span.labels, |label| vec![label]);
        if labels.is_empty() {
            return Err(EXPECTED.to_owned());
        }
        for label in labels {
            let label = type_name(&label)?;
            entities.insert(Entity { start, end, label });
        }
    }
    Ok(Vec::from_iter(entities))
}

struct Text {
    characters: Vec<char>,
    /// The offset of each character, and of the end, in UTF-16 code units.
    units: Vec<usize>,
}

impl Text {
    fn new(text: &str) -> Self {
        let ends = text.chars().scan(0, |end, character| {
            *end += character.len_utf16();
            Some(*end)
        });
        Self {
            characters: text.chars().collect(),
            units: std::iter::once(0).chain(ends).collect(),
        }
    }

    /// Where a span is, in code points. Some tools count as JavaScript does, which only the span's own text reveals.
    fn place(&self, span: &Span) -> Result<(usize, usize), &'static str> {
        let from_units = |offset: usize| self.units.binary_search(&offset).ok();
        let converted = from_units(span.start)
            .zip(from_units(span.end))
            .filter(|_| span.text.is_some());
        for (start, end) in std::iter::once((span.start, span.end)).chain(converted) {
            if let Some(found) = self.characters.get(start..end)
                && span
                    .text
                    .as_ref()
                    .is_none_or(|stated| is_same(stated, &String::from_iter(found)))
            {
                // A selection with the mouse often includes a space.
                let is_visible = |character: &char| !character.is_whitespace();
                return Ok((
                    start + found.iter().position(is_visible).unwrap_or(0),
                    end - found.iter().rev().position(is_visible).unwrap_or(0),
                ));
            }
        }
        Err(if span.end > self.characters.len() {
            "ends after the text"
        } else {
            "differs from its own 'text'"
        })
    }
}

/// Label Studio trims a span's text, and writes its line breaks as `\n`.
fn is_same(stated: &str, found: &str) -> bool {
    let escaped = |text: &str| text.replace(['\r', '\n'], "\\n");
    [found, found.trim()]
        .into_iter()
        .any(|found| stated == found || stated == escaped(found))
}
