//! CoNLL files: a token on each line, and a blank line after each sentence.
//!
//! The token is the first field and its tag the last. Where tab-separated lines are numbered, as in Universal NER, they are the
//! second and third.

use std::path::Path;

use serde_json::Value;

use super::{Sentence, item, tag};
use crate::annotated::input::{Origin, fields, lines, start};
use crate::annotated::{Annotations, Header, Item, TEXT_BYTES_MAX};
use crate::content::extension;
use crate::{DataError, Mapping, ReadOptions, is_json, workbook};

const DOCUMENT_START: &str = "-DOCSTART-";
/// The phrase types of CoNLL-2003, whose column looks like one of entities.
const CHUNKS: &str = "NP VP PP ADJP ADVP CONJP INTJ LST PRT SBAR UCP NC VC PC";

pub(super) fn is_certain(path: &Path) -> bool {
    ["conll", "conll03", "iob", "iob1", "iob2", "bio", "bioes"].contains(&extension(path).as_str())
        && path.is_file()
        || is_possible(path) && start(path).starts_with(DOCUMENT_START)
}

pub(super) fn is_possible(path: &Path) -> bool {
    let extension = extension(path);
    let is_table = is_json(path)
        || ["csv", "parquet", "pq", "npz"].contains(&extension.as_str())
        || workbook::EXTENSIONS.contains(&extension.as_str());
    // Under the extension of a table, an error about the table is more useful unless the first token has a tag.
    let starts_with_token = || {
        let start = start(path);
        let first = start
            .lines()
            .find(|line| !line.trim().is_empty() && !line.starts_with('#'));
        matches!(fields(first.unwrap_or_default()).as_slice(), [_, .., last] if *last == "O" || super::prefixed(last).is_some())
    };
    path.is_file() && (!is_table || starts_with_token())
}

pub(super) fn open(path: &Path, options: &ReadOptions) -> Result<Annotations, DataError> {
    if options.label.is_some()
        || options.text.is_some()
        || options
            .encoding
            .as_ref()
            .is_some_and(|name| !name.eq_ignore_ascii_case("utf-8"))
    {
        return Err(DataError::options(
            path,
            "--label, --text and --encoding do not apply to a CoNLL file; remove them, and save the file as UTF-8".to_owned(),
        ));
    }
    let names = Vec::from_iter(start(path).contains("# newdoc id").then(|| "document".to_owned()));
    let mut parser = Parser {
        mapping: options.mapping.clone(),
        cells: vec![Value::Null; names.len()],
    };
    let mut lines = lines(path)?;
    Ok(Annotations {
        header: Header {
            path: path.to_owned(),
            names: options.mapping.header(path, &names)?,
            ..Header::default()
        },
        items: Box::new(std::iter::from_fn(move || parser.read(&mut lines).transpose())),
    })
}

struct Parser {
    mapping: Mapping,
    /// The id of the current document, if the file names documents.
    cells: Vec<Value>,
}

impl Parser {
    fn read(
        &mut self,
        lines: impl Iterator<Item = Result<(Origin, String), DataError>>,
    ) -> Result<Option<Item>, DataError> {
        let (mut block, mut bytes, mut id) = (Vec::new(), 0, None);
        for line in lines {
            let (origin, line) = line?;
            if line.is_empty() || line.starts_with(DOCUMENT_START) {
                if !block.is_empty() {
                    break;
                }
            } else if block.is_empty() && self.is_comment(&line) {
                match line
                    .split_once('=')
                    .map(|(key, value)| (key.trim(), value.trim()))
                {
                    Some(("# sent_id", value)) => id = Some(value.to_owned()),
                    Some(("# newdoc id", value)) => self.cells.fill(value.into()),
                    _ => {}
                }
            } else {
                bytes += line.len();
                if bytes > TEXT_BYTES_MAX {
                    return Err(origin.error(
                        "the sentence exceeds the limit of 1 MiB; put a blank line after each sentence",
                    ));
                }
                block.push((origin, line));
            }
        }
        let Some((origin, _)) = block.first() else {
            return Ok(None);
        };
        let (Sentence { text, entities, .. }, has_rival) = self.sentence(&block)?;
        let item = item(origin.clone(), self.cells.clone(), text, entities, &self.mapping)?;
        let rival =
            has_rival.then_some("sentences with tags in several columns, of which only the last is read");
        Ok(Some(Item {
            id,
            remark: rival.or(item.remark),
            ..item
        }))
    }

    fn is_tag(&self, field: Option<&&str>) -> bool {
        field.is_some_and(|field| tag(field, &[], &self.mapping).is_ok())
    }

    /// `#` is also a token.
    fn is_comment(&self, line: &str) -> bool {
        line.split_ascii_whitespace().next() == Some("#")
            && (line.contains(" = ") || !self.is_tag(fields(line).last()))
    }

    /// Also returns whether a column before that of the tags has entities.
    fn sentence(&self, block: &[(Origin, String)]) -> Result<(Sentence, bool), DataError> {
        let rows = Vec::from_iter(block.iter().map(|(_, line)| fields(line)));
        let width = rows.first().map_or(0, Vec::len).max(2);
        // A sentence may consist of numbers, which their part of speech shows.
        let is_numeral = |row: &Vec<&str>| width < 5 && matches!(row.get(1), Some(&("CD" | "LS" | "NUM")));
        let is_numbered = width > 2
            && block
                .first()
                .is_some_and(|(_, line)| line.starts_with("0\t") || line.starts_with("1\t"))
            && rows
                .iter()
                .all(|row| row.first().is_some_and(|first| first.parse::<u32>().is_ok()))
            && !rows.iter().all(is_numeral);
        let tags = if is_numbered && rows.iter().any(|row| self.is_tag(row.get(2))) {
            2
        } else {
            width - 1
        };
        let is_entity = |field: &&str| {
            super::prefixed(field).is_some_and(|(_, name)| CHUNKS.split(' ').all(|chunk| chunk != name))
        };
        let has_rival = rows.iter().any(|row| {
            row.get(usize::from(is_numbered) + 1..tags)
                .is_some_and(|before| before.iter().any(is_entity))
        });
        let mut sentence = Sentence::default();
        for ((origin, _), row) in block.iter().zip(&rows) {
            let found = row
                .get(usize::from(is_numbered))
                .zip(row.get(tags))
                .filter(|_| row.len() == width);
            let (token, label) = found.ok_or_else(|| {
                origin.error(format!(
                    "expected {width} fields, found {}; each line needs a token and its tag",
                    row.len()
                ))
            })?;
            sentence.push(
                token,
                tag(label, &[], &self.mapping).map_err(|detail| origin.error(detail))?,
            );
        }
        Ok((sentence, has_rival))
    }
}
