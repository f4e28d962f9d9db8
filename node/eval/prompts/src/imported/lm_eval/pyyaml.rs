//! Rewrites what PyYAML accepts but the YAML specification does not: repeated keys, of which the last counts, and under-indented lines
//! inside quotes or brackets. Line numbers are preserved. Any other error is left for the parser to report.

use std::collections::BTreeMap;

use saphyr_parser::{Event, Marker, Parser, ScanError};

/// The most places whose indentation is corrected; each costs one pass over the file.
const REPAIRS_MAX: usize = 256;

/// A line from 1, and a column in characters from 0.
type Position = (usize, usize);

/// An open mapping or list.
#[derive(Default)]
struct Collection {
    is_mapping: bool,
    children: usize,
    /// The start of each key.
    starts: Vec<Position>,
    /// The index in `starts` of the last occurrence of each key.
    keys: BTreeMap<String, usize>,
}

/// Standard YAML with the meaning that PyYAML gives to `text`.
pub(super) fn normalized(text: &str) -> String {
    let mut text = text.to_owned();
    for _ in 0..REPAIRS_MAX {
        match overridden(&text).map_err(|error| indented(&text, &error)) {
            Ok(ranges) => return blanked(&text, ranges),
            Err(Some(repaired)) => text = repaired,
            Err(None) => break,
        }
    }
    text
}

/// The ranges of the entries whose key is repeated later.
fn overridden(text: &str) -> Result<Vec<(Position, Position)>, ScanError> {
    let (mut open, mut ranges) = (Vec::<Collection>::new(), Vec::new());
    for event in Parser::new_from_str(text) {
        let (event, span) = event?;
        if matches!(event, Event::MappingEnd | Event::SequenceEnd) {
            open.pop();
            continue;
        }
        if let Some(parent) = open.last_mut() {
            if let Event::Scalar(key, ..) = &event
                && parent.is_mapping
                && parent.children % 2 == 0
            {
                let earlier = parent.keys.insert(key.to_string(), parent.starts.len());
                parent.starts.push(position(&span.start));
                if let Some([start, next, ..]) = earlier.and_then(|index| parent.starts.get(index..))
                    && key != "<<"
                {
                    ranges.push((*start, *next));
                }
            }
            parent.children += 1;
        }
        if matches!(event, Event::MappingStart(..) | Event::SequenceStart(..)) {
            open.push(Collection {
                is_mapping: matches!(event, Event::MappingStart(..)),
                ..Collection::default()
            });
        }
    }
    Ok(ranges)
}

/// Replaces the ranges with spaces, keeping line breaks.
fn blanked(text: &str, mut ranges: Vec<(Position, Position)>) -> String {
    ranges.sort_unstable();
    let (mut ranges, mut end) = (ranges.into_iter().peekable(), (0, 0));
    let blank = |(at, character): (Position, char)| {
        while let Some((_, next)) = ranges.next_if(|(start, _)| *start <= at) {
            end = end.max(next);
        }
        if at < end && character != '\n' {
            ' '
        } else {
            character
        }
    };
    characters(text).map(blank).collect()
}

/// Indents the lines that an error is about; `None` for any other error.
fn indented(text: &str, error: &ScanError) -> Option<String> {
    let start = position(error.marker());
    let mut rest = characters(text).skip_while(|(at, _)| *at < start);
    let (lines, width) = match (error.info(), rest.next()?.1) {
        ("invalid indentation in quoted scalar", quote) => {
            (start.0 + 1..=closing_line(rest, quote)?, start.1 + 1)
        }
        ("invalid indentation", ']' | '}') => (start.0..=start.0, 2),
        _ => return None,
    };
    let indentation = " ".repeat(width.min(REPAIRS_MAX));
    let indent = |(number, line)| {
        [
            if lines.contains(&number) {
                indentation.as_str()
            } else {
                ""
            },
            line,
        ]
    };
    Some((1..).zip(text.split_inclusive('\n')).flat_map(indent).collect())
}

/// The line on which a quoted scalar ends.
fn closing_line(rest: impl Iterator<Item = (Position, char)>, quote: char) -> Option<usize> {
    let mut rest = rest.peekable();
    loop {
        let ((line, _), character) = rest.next()?;
        if (quote, character) == ('"', '\\') {
            rest.next();
        } else if character == quote && rest.next_if(|(_, next)| (quote, *next) == ('\'', '\'')).is_none() {
            return Some(line);
        }
    }
}

fn position(marker: &Marker) -> Position {
    (marker.line(), marker.col())
}

fn characters(text: &str) -> impl Iterator<Item = (Position, char)> {
    let lines = (1..).zip(text.split_inclusive('\n'));
    lines.flat_map(|(line, text)| {
        text.chars()
            .enumerate()
            .map(move |(column, character)| ((line, column), character))
    })
}
