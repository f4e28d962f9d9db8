//! Sketches of what a dataset file holds, by which the node finds copies of a data source.
//!
//! Every view of every record counts by its values alone: a copy with other ids, labels or slices is still
//! a copy, and a file of clean views shares them with one that adds corrupted ones. Ids with their values count besides, so
//! that records are found whose rows were changed.

use fieldmark_fl::budget::{Cell, CellSketcher, RecordSketch};
use fieldmark_node_core::io::DatasetSketch;
use fieldmark_node_core::privacy::datasets::NarrowSketcher;
use fieldmark_node_core::privacy::identities::Identities;
use fieldmark_node_data::{
    DataError, DatasetFile, HASHED_PREFIX, PersonKey, Picture, Query, Range, Source, Target, View, alike,
    cell_number, in_utc, whole_number,
};
use fieldmark_protocol::PersonId;

/// The slice whose values are compared by id, where there is one.
const CLEAN: &str = "clean";
/// Most features that count one by one; of more, such as pixels, some and the means of [`SPANS`] parts count.
const FEATURES_MAX: usize = 32;
const FIRST: usize = 12;
const LAST: usize = 4;
const SPANS: usize = 16;
/// Numbers that are hashed at a time.
const PART: usize = 4096;
/// Letters at the beginning of a text that count by themselves: the rest may be cut off.
const START_CHARS: usize = 40;

/// Reads all records of a file; `secret` keys the corrupted views that are made while reading, and hashes of values.
///
/// # Errors
/// The file can no longer be read as it was.
pub(crate) fn of(file: DatasetFile, secret: &[u8; 32]) -> Result<DatasetSketch, DataError> {
    visiting(file, secret, |_| {})
}

/// The same, and passes each record to `visit`.
pub(crate) fn visiting(
    file: DatasetFile,
    secret: &[u8; 32],
    mut visit: impl FnMut(&Source),
) -> Result<DatasetSketch, DataError> {
    let (mut records, mut persons) = (RecordSketch::default(), RecordSketch::default());
    let mut cells = CellSketcher::new(secret);
    let mut narrow = NarrowSketcher::new(secret);
    // With several slices, the rows that two tables have in common could be those of any.
    let only_slice = <[String; 1]>::try_from(file.summary().file_slices.clone()).ok();
    let range = file.reading().range.unwrap_or(Range { low: 0.0, high: 1.0 });
    let is_annotated = file.summary().target.kind().is_some();
    let mut identities = Identities::default();
    let person_column = file.reading().person.clone().unwrap_or_default();
    let person_key = PersonKey::new(secret);
    let row_key = blake3::derive_key("fieldmark person v1 row", secret);
    let columns = possible_features(&file)?;
    let layout = file.reading().layout.as_ref();
    let has_row_numbers = file.reading().by_row && layout.is_some_and(|layout| layout.id().is_none());
    let unpartitioned = unpartitioned(&file).filter(|_| columns.is_none());
    for source in file.records_with(secret)? {
        let mut source = source?;
        visit(&source);
        cells.insert(&source.record_id, || self::cells(&source));
        if let Some(columns) = &columns {
            widen(&mut source, columns);
        }
        if let Some(person) = source.person {
            persons.insert(person.as_bytes());
            let unseparated = unseparated(&source, &person_column, &person_key);
            identities.insert(
                person,
                unseparated.unwrap_or(person),
                row_digest(&source, &row_key),
            );
        }
        if let Some(View::Numbers(numbers)) = only_slice
            .as_ref()
            .and_then(|[slice]| source.views.get(slice.as_str()))
        {
            narrow.insert(numbers);
        }
        for view in source.views.values() {
            match view {
                View::Numbers(numbers) => insert(&mut records, numbers.iter().copied()),
                View::Picture(picture) => insert(&mut records, pixels(picture, range)),
                View::Text(text) | View::Query(Query { text, .. }) => records.insert(text.as_bytes()),
                View::Audio(audio) => insert(&mut records, audio.samples.iter().copied().map(f64::from)),
            }
            if let Some((kept, numbers)) = unpartitioned.as_ref().zip(view.numbers()) {
                insert(
                    &mut records,
                    kept.iter().filter_map(|at| numbers.get(*at).copied()),
                );
            }
            // Another file may split the same text into other tokens.
            if let Some(text) = view.text().filter(|_| is_annotated) {
                records.insert(String::from_iter(text.split_whitespace()).as_bytes());
            }
        }
    }
    Ok(DatasetSketch {
        records,
        cells: cells.finish(),
        narrow: narrow.finish().filter(|_| unpartitioned.is_none()),
        persons,
        identities,
        has_row_numbers,
    })
}

/// The rows that a copy of a file would have if it were read with other options. None for a filtered snapshot, because they come from
/// the whole file, which may have the records of earlier generations.
pub(crate) fn other_readings(file: &DatasetFile, secret: &[u8; 32]) -> Result<Vec<RecordSketch>, DataError> {
    if file.reading().generation.is_some() {
        return Ok(Vec::new());
    }
    Ok(vec![of_all_keys(file)?, in_file_order(file, secret)?])
}

/// Adds a file's [`other_readings`] to its sketch.
pub(crate) fn merge(sketch: &mut DatasetSketch, others: &[RecordSketch]) {
    for other in others.iter().filter(|other| !other.is_empty()) {
        // The counts cover only the rows as they are read.
        if sketch.records.holds(other).share() < 1.0 {
            sketch.narrow = None;
        }
        sketch.records.merge(other);
    }
}

/// The records of a JSON file with the keys that its data contract leaves out. A snapshot lacks these, so this reads the source.
fn of_all_keys(file: &DatasetFile) -> Result<RecordSketch, DataError> {
    let mut records = RecordSketch::default();
    file.visit_json_numbers(|numbers| {
        if !numbers.is_empty() {
            insert(&mut records, numbers.iter().copied());
        }
    })?;
    Ok(records)
}

/// The records of a file whose columns are reordered while it is read, as they would be if it were registered under another name.
fn in_file_order(file: &DatasetFile, secret: &[u8; 32]) -> Result<RecordSketch, DataError> {
    if file.reading().column_order().is_empty() {
        return Ok(RecordSketch::default());
    }
    let options = file.reading().clone().with_column_order(file.path(), Vec::new());
    Ok(of(fieldmark_node_data::open_with(file.path(), &options)?, secret)?.records)
}

/// The indices of the features that are not partition columns, if any are. Earlier releases, and a copy of the directories without
/// the table's log, have only these.
fn unpartitioned(file: &DatasetFile) -> Option<Vec<usize>> {
    let (partitions, features) = (
        file.reading().layout.as_ref()?.partitions(),
        &file.summary().columns,
    );
    let kept = features
        .iter()
        .enumerate()
        .filter(|(_, name)| !partitions.contains(name));
    let kept = Vec::from_iter(kept.map(|(at, _)| at));
    (1..features.len()).contains(&kept.len()).then_some(kept)
}

/// A column's name, and its index if it is a feature.
type Column = (String, Option<usize>);

/// The columns that could be features without the file's data contract, in their order; `None` if it has no contract.
fn possible_features(file: &DatasetFile) -> Result<Option<Vec<Column>>, DataError> {
    let (options, features) = (file.reading(), &file.summary().columns);
    if options.contract.is_none() {
        return Ok(None);
    }
    let columns = file.schema()?.into_iter().filter_map(|column| {
        let at = features.iter().position(|name| *name == column.name);
        let is_free = matches!(column.role, "input" | "attribute")
            && !alike(&column.name, "id")
            && !options.attributes.iter().any(|name| alike(name, &column.name));
        (at.is_some() || is_free).then_some((column.name, at))
    });
    Ok(Some(columns.collect()))
}

/// Adds the numbers that a data contract has made attributes, so that a table has the same sketch under any contract or none.
fn widen(source: &mut Source, columns: &[Column]) {
    let attributes = &source.attributes;
    for (_, view) in source.views.iter_mut() {
        if let View::Numbers(numbers) = view {
            *numbers = Vec::from_iter(columns.iter().filter_map(|(name, at)| match at {
                Some(at) => numbers.get(*at).copied(),
                None => cell_number(attributes.get(name)?),
            }));
        }
    }
}

/// The person with a record's identifier without its separators, if it has any.
fn unseparated(source: &Source, column: &str, key: &PersonKey) -> Option<PersonId> {
    let is_separator =
        |c: char| c.is_whitespace() || c.is_ascii_punctuation() || ('\u{2010}'..='\u{2015}').contains(&c);
    let column = column.strip_prefix("attr.").unwrap_or(column);
    let similar = || {
        source
            .attributes
            .iter()
            .find(|(name, _)| alike(name, column))
            .map(|(_, text)| text)
    };
    let text = source.attributes.get(column).or_else(similar)?.trim();
    let text = whole_number(text).unwrap_or(text);
    (text.contains(is_separator) && !text.starts_with(HASHED_PREFIX))
        .then(|| key.person(&text.replace(is_separator, "")))?
}

/// A keyed hash of what a model is given of a record.
fn row_digest(source: &Source, key: &[u8; 32]) -> [u8; 16] {
    #[expect(clippy::cast_possible_truncation, reason = "a copy may have single precision")]
    let narrow = |number: &f64| (*number as f32).to_le_bytes();
    let hash = |bytes: &[u8]| blake3::keyed_hash(key, bytes);
    let digest = match source.views.get(CLEAN).or_else(|| source.views.values().next()) {
        Some(View::Numbers(numbers)) => hash(&Vec::from_iter(numbers.iter().flat_map(narrow))),
        Some(View::Picture(picture)) => hash(&picture.bytes),
        Some(View::Text(text) | View::Query(Query { text, .. })) => hash(text.as_bytes()),
        Some(View::Audio(audio)) => hash(&Vec::from_iter(
            audio.samples.iter().flat_map(|sample| sample.to_le_bytes()),
        )),
        None => hash(&[]),
    };
    digest.as_bytes().first_chunk().copied().unwrap_or_default()
}

/// Adds a record in single precision, as in the sketches of the first releases. A photo is never copied whole.
fn insert(records: &mut RecordSketch, mut numbers: impl Iterator<Item = f64>) {
    let part = || {
        let mut part = Vec::with_capacity(PART * size_of::<f32>());
        #[expect(clippy::cast_possible_truncation, reason = "rounding is meant")]
        let narrow = numbers.by_ref().take(PART).flat_map(|n| (n as f32).to_le_bytes());
        part.extend(narrow);
        (!part.is_empty()).then_some(part)
    };
    records.insert_parts(std::iter::from_fn(part));
}

/// The values of a record by column. Times are in UTC, so that a copy is recognised in any time zone.
fn cells(source: &Source) -> Vec<(String, Cell)> {
    let mut cells = Vec::new();
    // In a folder for each label the id says it already, and another folder may have the same numbers.
    let folder = source.record_id.split_once('/').map(|(folder, _)| folder);
    let label = match &source.target {
        Target::Value(value) => Some(Cell::Number(*value)),
        Target::Class(label) if folder == Some(label) => None,
        other => Some(Cell::of(&in_utc(&other.to_string()))),
    };
    cells.extend(label.map(|label| ("label".to_owned(), label)));
    cells.extend(
        source
            .group
            .as_ref()
            .map(|group| ("group".to_owned(), Cell::of(&in_utc(group)))),
    );
    let view = source.views.get(CLEAN).or_else(|| source.views.values().next());
    cells.extend(view.into_iter().flat_map(features));
    let attributes = source.attributes.iter();
    cells.extend(attributes.map(|(name, value)| (format!("attribute {name}"), Cell::of(&in_utc(value)))));
    cells
}

/// What a model is given of a record, by place.
fn features(view: &View) -> Vec<(String, Cell)> {
    match view {
        View::Numbers(numbers) => numbered(condensed(numbers.len(), || numbers.iter().copied())),
        View::Picture(picture) => {
            let all = || pixels(picture, Range { low: 0.0, high: 1.0 });
            numbered(condensed(picture.bytes.len(), all))
        }
        View::Audio(audio) => {
            let all = || audio.samples.iter().map(|sample| f64::from(sample.abs()));
            numbered(condensed(audio.samples.len(), all))
        }
        View::Text(text) | View::Query(Query { text, .. }) => {
            let start = text
                .chars()
                .filter(|c| c.is_alphanumeric())
                .take(START_CHARS)
                .collect();
            vec![
                ("text".to_owned(), Cell::of(text)),
                ("start".to_owned(), Cell::Text(start)),
            ]
        }
    }
}

fn numbered(numbers: Vec<f64>) -> Vec<(String, Cell)> {
    let numbers = numbers.into_iter().enumerate();
    numbers
        .map(|(at, number)| (format!("feature {at}"), Cell::Number(number)))
        .collect()
}

/// Channel by channel, row by row.
fn pixels(picture: &Picture, range: Range) -> impl Iterator<Item = f64> {
    let scaled = move |byte: &u8| range.low + f32::from(*byte) / 255.0 * (range.high - range.low);
    let channel = move |channel| {
        picture
            .bytes
            .iter()
            .skip(channel)
            .step_by(picture.channels.max(1))
    };
    (0..picture.channels).flat_map(channel).map(scaled).map(f64::from)
}

/// At most [`FEATURES_MAX`] numbers that tell a record of `count` numbers from others.
fn condensed<I: Iterator<Item = f64>>(count: usize, numbers: impl Fn() -> I) -> Vec<f64> {
    if count <= FEATURES_MAX {
        return numbers().collect();
    }
    let mut found: Vec<f64> = numbers().take(FIRST).collect();
    let mut last: Vec<f64> = numbers().skip(count - LAST).collect();
    last.reverse();
    found.append(&mut last);
    let (span, mut left) = (count.div_ceil(SPANS), numbers());
    for first in (0..count).step_by(span) {
        let length = span.min(count - first);
        found.push(left.by_ref().take(length).sum::<f64>() / length as f64);
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sketched(rows: &[(&str, &str, &str)]) -> DatasetSketch {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("data.csv");
        let mut text = String::from("record_id,slice,label,a,b\n");
        for (id, slice, features) in rows {
            text.push_str(&format!("{id},{slice},x,{features}\n"));
        }
        std::fs::write(&path, text).unwrap();
        of(fieldmark_node_data::open(&path).unwrap(), &[0; 32]).unwrap()
    }

    #[test]
    fn renamed_records_and_added_views_are_still_copies() {
        let clean = sketched(&[("r1", "clean", "0.5,0.25"), ("r2", "clean", "0.125,1")]);
        let copy = sketched(&[
            ("p7", "clean", "0.125,1"),
            ("p7", "blur", "0.3,0.3"),
            ("p8", "clean", "0.5,0.25"),
            ("p8", "blur", "0.4,0.4"),
        ]);
        assert_eq!(clean.records.overlap(&copy.records).shared, 2);
        let other = sketched(&[("r1", "clean", "0.5,0.26"), ("r2", "clean", "0.126,1")]);
        assert_eq!(clean.records.overlap(&other.records).shared, 0);
    }

    #[test]
    fn a_data_contract_does_not_hide_a_copy() {
        use fieldmark_protocol::task::{Contract, ContractColumn};

        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("data.csv");
        std::fs::write(&path, "id,a,city,b,label\np7,0.5,Kiel,0.25,x\n").unwrap();
        let options = fieldmark_node_data::ReadOptions::default().under(&Contract {
            columns: vec![ContractColumn {
                name: "b".into(),
                ..ContractColumn::default()
            }],
            ..Contract::default()
        });
        let copy = of(fieldmark_node_data::open_with(&path, &options).unwrap(), &[0; 32]).unwrap();
        let plain = sketched(&[("r1", "clean", "0.5,0.25")]);
        assert_eq!(plain.records.overlap(&copy.records).shared, 1);
    }

    #[test]
    fn pictures_in_another_format_are_still_the_same() {
        let picture = |record: u32, change: f64| -> Source {
            let pixel = |at: u32| {
                let shade = (at / 7 * 31 + record * 17) % 97 + (record * record + at / 100) % 61;
                f64::from(shade) / 255.0 + change * f64::from(at % 2)
            };
            Source {
                person: None,
                record_id: format!("cat/{record:04}.{}", if change > 0.0 { "jpg" } else { "png" }),
                target: Target::Class("cat".into()),
                group: None,
                attributes: std::collections::BTreeMap::new(),
                views: std::iter::once((CLEAN.into(), View::Numbers((0..784).map(pixel).collect())))
                    .collect(),
            }
        };
        let sketch = |records: std::ops::Range<u32>, first: u32, change| {
            let mut sketcher = CellSketcher::new(&[1; 32]);
            for record in records {
                let source = picture(record, change);
                sketcher.insert(&format!("cat/{:04}.png", record - first), || cells(&source));
            }
            sketcher.finish()
        };
        let july = sketch(0..60, 0, 0.0);
        assert!(july.likeness(&sketch(0..60, 0, 0.002)).same);
        // Other pictures have the same names next month.
        let august = july.likeness(&sketch(100..160, 100, 0.0));
        assert!(!august.same && august.ids > 0.99);
    }
}
