//! From the columns of a table to an input.

use std::collections::BTreeMap;

use bytes::Bytes;
use fieldmark_node_data::{DataKind, View, as_written, is_gap, match_columns};
use fieldmark_protocol::manifest::{Input, TEXT_PAIR};
use fieldmark_tensors::{Datatype, Elements};

use crate::categories::Vocabulary;
use crate::numbers::push;
use crate::schema::Rows;
use crate::{DatasetSchema, DateUnit, Record, RecordError, Signature, Unfit};

mod batch;

/// Name of the column that holds the texts of a dataset of texts.
const TEXT: &str = "text";
/// Columns that a message lists.
const LISTED_MAX: usize = 12;

/// Where a column's value is in a record.
#[derive(Debug, Clone, PartialEq)]
enum ValueSource {
    /// Among its numbers.
    Number(usize),
    /// Among its words.
    Word,
    Text,
}

#[derive(Debug, Clone, PartialEq)]
struct Column {
    name: String,
    source: ValueSource,
    /// The words that stand for numbers, with those codes.
    categories: BTreeMap<String, usize>,
    /// Whether its strings are free text, which a model tokenizes, rather than categories.
    is_text: bool,
    /// Those `categories`, or the ones that the model encodes itself.
    known: Vocabulary,
    /// Whether the model gets the original text of its cells.
    is_as_written: bool,
    /// Whether a missing string is a missing number.
    is_nullable: bool,
    /// Present if it holds dates.
    date: Option<DateUnit>,
}

/// Reads one column of a dataset as a model gets it, for callers that compute the model themselves.
#[derive(Debug, Clone)]
pub struct ColumnReader(Column);

impl ColumnReader {
    /// One for each of a model's `columns`, which are names with the categories that it knows besides the empty string; numbers have
    /// none. `None` for a column that the dataset lacks.
    #[must_use]
    pub fn all(schema: &DatasetSchema, columns: &[(&str, &[String])]) -> Vec<Option<Self>> {
        let index = Index::new(schema, columns.iter().map(|(name, _)| *name));
        let reader = |(name, categories): &(&str, &[String])| {
            let (name, source) = index.find(name)?;
            Some(Self(Column {
                name: name.to_owned(),
                categories: BTreeMap::new(),
                is_text: false,
                is_nullable: false,
                date: None,
                known: Vocabulary::new(categories.iter().chain([&String::new()])),
                is_as_written: !categories.is_empty() && source != ValueSource::Text,
                source,
            }))
        };
        columns.iter().map(reader).collect()
    }

    /// A record's value as an FP32 input; NaN if it is missing or not a number.
    #[must_use]
    #[expect(clippy::cast_possible_truncation, reason = "rounding is meant")]
    pub fn number(&self, record: &Record<'_>) -> f32 {
        self.0.number(record, Datatype::Fp32).unwrap_or(f64::NAN) as f32
    }

    /// A record's value as a string input; empty if it is missing. The file must keep the column's spellings.
    #[must_use]
    pub fn category(&self, record: &Record<'_>) -> String {
        self.0.text(record).unwrap_or_default()
    }
}

/// How columns become an input.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Columns {
    columns: Vec<Column>,
    datatype: Datatype,
    /// The sizes of a record.
    pub(crate) sizes: Vec<i64>,
    /// Whether the columns are all numbers as they are, in the order of the dataset.
    whole: bool,
    /// Whether they were found by their names.
    pub(crate) named: bool,
    /// The dataset's and the model's name of each column that they spell differently.
    pub(crate) inexact: Vec<(String, String)>,
}

impl Columns {
    /// Of one of a model's inputs.
    pub(crate) fn new(
        input: &Input,
        datatype: Datatype,
        given: &DatasetSchema,
        signature: &Signature,
    ) -> Result<(Self, Rows), Unfit> {
        let inputs = signature.inputs.as_slice();
        let names = names(input, datatype, given, inputs)?;
        let is_named = names.is_some();
        let names = names.unwrap_or_else(|| given.columns.clone());
        let (rows, sizes) = arranged(&input.shape, names.len()).ok_or_else(|| Unfit::Columns {
            input: input.name.clone(),
            shape: input.shape.clone(),
            found: names.len(),
            columns: given.describe(&names),
        })?;
        let all = inputs.iter().flat_map(|input| signature.column_names(input));
        let index = Index::new(given, all.chain(&names).map(String::as_str));
        let column = |(at, name): (usize, &String)| {
            let (own, source) = index.find(name).ok_or_else(|| Unfit::NoColumn {
                input: input.name.clone(),
                column: name.clone(),
                found: listed(&given.names()),
            })?;
            let is_only = inputs.len() == 1 && names.len() == 1;
            let is_string = datatype == Datatype::Bytes || input.categories.contains_key(name);
            let categories = signature.known_categories(input, at, name);
            let known = Vocabulary::new(categories.chain(signature.encoded_words(input, at)));
            let is_text = source == ValueSource::Text || known.is_empty() && (is_only || given.is_text(own));
            Ok(Column {
                known,
                is_as_written: is_string && signature.strings.as_written && source != ValueSource::Text,
                is_nullable: signature.strings.nullable.contains(&(input.name.clone(), at)),
                date: signature.strings.dates.get(&(input.name.clone(), at)).copied(),
                name: own.to_owned(),
                is_text,
                source,
                categories: codes(input.categories.get(name).map_or(&[], Vec::as_slice)),
            })
        };
        let columns: Vec<Column> = names
            .iter()
            .enumerate()
            .map(column)
            .collect::<Result<_, Unfit>>()?;
        let pairs = names.iter().zip(&columns);
        let inexact = pairs.filter(|(name, column)| **name != column.name);
        let inexact = Vec::from_iter(inexact.map(|(name, column)| (column.name.clone(), name.clone())));
        let in_order = columns
            .iter()
            .enumerate()
            .all(|(at, column)| column.source == ValueSource::Number(at) && column.is_unchanged());
        Ok((
            Self {
                whole: in_order && columns.len() == given.columns.len(),
                columns,
                datatype,
                sizes,
                named: is_named,
                inexact,
            },
            rows,
        ))
    }

    pub(crate) fn names(&self) -> impl Iterator<Item = &String> {
        self.columns.iter().map(|column| &column.name)
    }

    /// The columns whose cells the model gets as written.
    pub(crate) fn spelled(&self) -> impl Iterator<Item = &String> {
        self.columns
            .iter()
            .filter(|column| column.is_as_written)
            .map(|column| &column.name)
    }

    /// What the model gets for those columns of a record.
    pub(crate) fn strings(&self, record: &Record<'_>) -> Vec<(String, String)> {
        let spelled = self.columns.iter().filter(|column| column.is_as_written);
        spelled
            .filter_map(|column| Some((column.name.clone(), column.text(record).ok()?)))
            .collect()
    }

    /// Reads those columns from a record's words, even if they look like numbers.
    pub(crate) fn read_strings_from_words(&mut self) {
        for column in self.columns.iter_mut().filter(|column| column.is_as_written) {
            column.source = ValueSource::Word;
        }
    }

    /// Whether a value may be an unknown category, or a string where a number is needed.
    pub(crate) fn may_mismatch(&self) -> bool {
        let is_parsed =
            |column: &Column| column.source == ValueSource::Word && self.datatype != Datatype::Bytes;
        self.columns
            .iter()
            .any(|column| !column.known.is_empty() || column.date.is_some() || is_parsed(column))
    }

    /// UTF-8 bytes of the free text that the input takes from a record.
    pub(crate) fn text_bytes(&self, record: &Record<'_>) -> usize {
        if self.datatype != Datatype::Bytes {
            return 0;
        }
        let bytes = |column: &Column| match (&column.source, record.view) {
            (ValueSource::Text, View::Text(text)) => text.len(),
            _ => record.words.get(&column.name).map_or(0, String::len),
        };
        let texts = self.columns.iter().filter(|column| column.is_text);
        texts.map(bytes).sum()
    }

    /// The elements of some records.
    pub(crate) fn elements(&self, records: &[Record<'_>]) -> Result<Elements, RecordError> {
        if self.datatype == Datatype::Bytes {
            let texts = records.iter().flat_map(|record| {
                let text = move |column: &Column| column.text(record).map(Bytes::from);
                self.columns.iter().map(text)
            });
            return texts.collect::<Result<_, _>>().map(Elements::Texts);
        }
        let width = self.datatype.width().unwrap_or(1);
        let mut out = Vec::with_capacity(records.len() * self.columns.len() * width);
        for record in records {
            match record.view {
                View::Numbers(numbers) if self.push_whole(&mut out, numbers) => {}
                _ => self
                    .columns
                    .iter()
                    .try_for_each(|column| self.push(&mut out, column, record))?,
            }
        }
        Ok(Elements::Dense(out.into()))
    }

    /// Columns whose word is none that the model knows, with that word.
    pub(crate) fn unknown_words<'c>(
        &'c self,
        record: &'c Record<'_>,
    ) -> impl Iterator<Item = (&'c str, String)> + 'c {
        let unknown = |column: &'c Column| Some((column.name.as_str(), column.unknown_word(record)?));
        self.columns.iter().filter_map(unknown)
    }

    /// Appends the features of records in one go, if it takes exactly those as floating-point numbers and all fit.
    fn push_whole(&self, out: &mut Vec<u8>, numbers: &[f64]) -> bool {
        if self.whole && self.datatype == Datatype::Fp64 {
            out.extend(numbers.iter().flat_map(|number| number.to_le_bytes()));
            return true;
        }
        if !self.whole || self.datatype != Datatype::Fp32 {
            return false;
        }
        let start = out.len();
        #[expect(clippy::cast_possible_truncation, reason = "rounding is meant")]
        out.extend(numbers.iter().flat_map(|number| (*number as f32).to_le_bytes()));
        // Without an early exit, the loop is vectorised.
        let words = out.split_at(start).1.as_chunks().0.iter();
        let overflows = words.fold(false, |any, word| any | f32::from_le_bytes(*word).is_infinite());
        if overflows {
            out.truncate(start);
        }
        !overflows
    }

    fn push(&self, out: &mut Vec<u8>, column: &Column, record: &Record<'_>) -> Result<(), RecordError> {
        let number = column.number(record, self.datatype);
        if number.is_some_and(|number| push(out, self.datatype, number)) {
            return Ok(());
        }
        let found = column.text(record).unwrap_or_default();
        let (name, found) = (column.name.clone(), String::from_iter(found.chars().take(40)));
        Err(match column.date {
            Some(_) => RecordError::Date { column: name, found },
            None if column.categories.is_empty()
                && fieldmark_node_data::epoch_nanoseconds(&found).is_some() =>
            {
                RecordError::UnexpectedDate { column: name, found }
            }
            None => self.unfit(&name, &found),
        })
    }

    fn unfit(&self, column: &str, found: &str) -> RecordError {
        RecordError::Value {
            column: column.to_owned(),
            found: found.chars().take(40).collect(),
            datatype: self.datatype,
        }
    }
}

impl Column {
    /// Whether the model gets its numbers as the dataset has them.
    fn is_unchanged(&self) -> bool {
        self.categories.is_empty() && self.date.is_none()
    }

    fn unknown_word(&self, record: &Record<'_>) -> Option<String> {
        (!self.known.is_empty()).then_some(())?;
        let word = self.text(record).ok().filter(|word| !word.is_empty())?;
        let is_missing = word == "NaN" && self.source != ValueSource::Word;
        (!is_missing && !self.known.contains(&word)).then_some(word)
    }

    fn number(&self, record: &Record<'_>, datatype: Datatype) -> Option<f64> {
        let word = match (&self.source, record.view) {
            (ValueSource::Number(at), View::Numbers(numbers)) if self.is_unchanged() => {
                return numbers.get(*at).copied();
            }
            _ => self.text(record).ok()?,
        };
        if let Some(unit) = self.date {
            return match is_gap(word.trim()) {
                true => self.is_nullable.then_some(f64::NAN),
                false => unit.read(word.trim()),
            };
        }
        if !self.categories.is_empty() {
            let at = self.categories.get(&word).copied();
            // An unknown word is a missing value to models that take gaps.
            let gap = matches!(
                datatype,
                Datatype::Fp16 | Datatype::Bf16 | Datatype::Fp32 | Datatype::Fp64
            );
            return at.map(|at| at as f64).or(gap.then_some(f64::NAN));
        }
        match word.trim().to_lowercase().as_str() {
            _ if self.is_nullable && is_gap(word.trim()) => Some(f64::NAN),
            "true" | "yes" => Some(1.0),
            "false" | "no" => Some(0.0),
            number => number.parse().ok(),
        }
    }

    fn text(&self, record: &Record<'_>) -> Result<String, RecordError> {
        let parsed = self.parsed(record)?;
        if !self.is_as_written {
            return Ok(parsed);
        }
        let written = as_written(record.words, &self.name, &parsed);
        // The reader has NaN or nothing for a missing value, and also for a cell that it could not parse.
        let is_unparsed = parsed.is_empty() || parsed == "NaN" && self.source != ValueSource::Word;
        let value = match is_unparsed {
            true if is_gap(written) => "",
            true => written,
            false => parsed.as_str(),
        };
        Ok(self.known.resolve(written, value).to_owned())
    }

    /// The text of the value as the reader has parsed it.
    fn parsed(&self, record: &Record<'_>) -> Result<String, RecordError> {
        let missing = || RecordError::Missing {
            column: self.name.clone(),
        };
        match (&self.source, record.view) {
            (ValueSource::Text, View::Text(text)) => Ok(text.clone()),
            (ValueSource::Number(at), View::Numbers(numbers)) => {
                numbers.get(*at).map(f64::to_string).ok_or_else(missing)
            }
            // A category that is not there is an empty one.
            (ValueSource::Word, _) => Ok(record.words.get(&self.name).cloned().unwrap_or_default()),
            _ => Err(missing()),
        }
    }
}

/// The index of each category. The first of equal ones counts.
fn codes(categories: &[String]) -> BTreeMap<String, usize> {
    let codes = categories.iter().enumerate().rev();
    codes.map(|(code, name)| (name.clone(), code)).collect()
}

/// By a model's name for a column, the dataset's name and where its values are. There may be tens of thousands.
struct Index<'s>(BTreeMap<&'s str, (&'s str, ValueSource)>);

impl<'s> Index<'s> {
    /// `wanted` are all columns of the model, because each column of the dataset serves only one.
    fn new(schema: &'s DatasetSchema, wanted: impl Iterator<Item = &'s str>) -> Self {
        let mut sources = BTreeMap::new();
        if schema.kind == DataKind::Texts {
            sources.insert(TEXT, ValueSource::Text);
        }
        let numbers = schema.columns.iter().zip((0..).map(ValueSource::Number));
        let words = schema.words.iter().map(|name| (name, ValueSource::Word));
        for (name, source) in numbers.chain(words) {
            sources.entry(name.as_str()).or_insert(source);
        }
        let (wanted, given) = (Vec::from_iter(wanted), Vec::from_iter(sources.keys().copied()));
        let found = match_columns(&wanted, &given);
        let entry = |(name, at): (&'s str, Option<usize>)| {
            let own = *given.get(at?)?;
            Some((name, (own, sources.get(own)?.clone())))
        };
        Self(wanted.into_iter().zip(found).filter_map(entry).collect())
    }

    fn find(&self, name: &str) -> Option<(&'s str, ValueSource)> {
        self.0.get(name).cloned()
    }
}

impl DatasetSchema {
    /// Whether a column was selected or detected as text.
    fn is_text(&self, name: &str) -> bool {
        let mut texts = self.prose.iter().chain(self.pair.iter().flatten());
        texts.any(|text| text == name)
    }

    /// Columns that fill an input, with those that hold something else than numbers.
    fn describe(&self, names: &[String]) -> String {
        let others = self.words.iter().filter(|word| !names.contains(word));
        let others: Vec<String> = others.cloned().collect();
        match others.as_slice() {
            [] => listed(names),
            others => format!("{} (non-numeric: {})", listed(names), listed(others)),
        }
    }

    /// The names of all its columns.
    fn names(&self) -> Vec<String> {
        let text = (self.kind == DataKind::Texts).then(|| TEXT.to_owned());
        text.into_iter()
            .chain(self.columns.iter().chain(&self.words).cloned())
            .collect()
    }
}

/// The columns that an input takes by name; `None`: those of the dataset, in its order.
fn names(
    input: &Input,
    datatype: Datatype,
    given: &DatasetSchema,
    inputs: &[Input],
) -> Result<Option<Vec<String>>, Unfit> {
    if !input.columns.is_empty() {
        return Ok(Some(input.columns.clone()));
    }
    let unclear = |fix| Unfit::Text {
        input: input.name.clone(),
        found: listed(if given.words.is_empty() {
            &given.columns
        } else {
            &given.words
        }),
        fix,
    };
    if let [_, second] = inputs
        && second.name == TEXT_PAIR
    {
        let [first, other] = given.pair.as_ref().ok_or_else(|| {
            unclear("the model compares two texts; select their columns with --text and --text-pair")
        })?;
        return Ok(Some(vec![
            if input.name == TEXT_PAIR { other } else { first }.clone(),
        ]));
    }
    if inputs.len() > 1 {
        return Ok(Some(vec![input.name.clone()]));
    }
    // The only input for texts takes them, whatever it is called.
    if given.kind == DataKind::Texts {
        return Ok(Some(vec![TEXT.to_owned()]));
    }
    let one_text = datatype == Datatype::Bytes && matches!(input.shape.as_slice(), [_] | [_, 1]);
    if !one_text {
        return Ok(None);
    }
    let text = match (&given.prose, given.words.as_slice()) {
        (Some(prose), words) if words.contains(prose) => Some(prose),
        (_, [only]) => Some(only),
        _ => None,
    };
    let fix = if given.words.is_empty() {
        "none of these columns contains text"
    } else {
        "select the text column with --text"
    };
    Ok(Some(vec![text.ok_or_else(|| unclear(fix))?.clone()]))
}

/// What counts records in a shape, and the sizes of one with so many columns.
fn arranged(shape: &[i64], columns: usize) -> Option<(Rows, Vec<i64>)> {
    let columns = i64::try_from(columns).ok()?;
    let sizes = |record: &[i64]| {
        let free = record.iter().filter(|size| **size < 0).count();
        let fixed = record
            .iter()
            .filter(|size| **size >= 0)
            .try_fold(1_i64, |all, size| all.checked_mul(*size))?;
        let left = columns
            .checked_div(fixed)
            .filter(|left| left * fixed == columns)?;
        let fits = if free == 0 { left == 1 } else { free == 1 };
        fits.then(|| {
            record
                .iter()
                .map(|size| if *size < 0 { left } else { *size })
                .collect::<Vec<_>>()
        })
    };
    let by_record = shape
        .split_first()
        .and_then(|(first, record)| Some((Rows::of(*first)?, sizes(record)?)));
    by_record.or_else(|| {
        let is_fixed = shape.iter().all(|size| *size > 0);
        Some((Rows::One, sizes(shape).filter(|_| is_fixed)?))
    })
}

fn listed(names: &[String]) -> String {
    let more = if names.len() > LISTED_MAX { ", …" } else { "" };
    let names: Vec<&str> = names.iter().take(LISTED_MAX).map(String::as_str).collect();
    format!("{}{more}", names.join(", "))
}
