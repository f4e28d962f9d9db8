//! Labels and ratings from a table, for `feedback import`.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::path::Path;

use fieldmark_node_core::io::CommandError;
use fieldmark_node_core::series::feedback;
use fieldmark_node_core::served::labels::{self, Preview};
use fieldmark_node_core::served::{self, report::is_named};
use fieldmark_node_data::{
    PathOptions, RawTable, ReadOptions, RowKind, TableFile, alike, cell_time_ms, is_gap, whole_number,
};
use fieldmark_protocol::ServedId;
use fieldmark_protocol::machine::{Read, StoreError};
use fieldmark_results::traffic::{Feedback, FeedbackOutcome, satisfaction};
use fieldmark_results::{LogRefusal, Refusal, Sample};
use fieldmark_spool::{Keys, Spool};
use serde_json::Value;
use serde_json::value::{RawValue, to_raw_value};

use crate::home::Home;
use crate::home::now_ms;
use crate::support::invalid;

/// The most items of one request to the node.
const CHUNK_ITEMS: usize = 20_000;
/// The bytes of text after which a request takes no further item.
const CHUNK_BYTES: usize = 2 << 20;
/// About how many labels of a larger file are compared with the classes before it is imported.
const CHECKED_MAX: usize = 4_096;
/// From here on, floating-point numbers skip integers.
const EXACT_MAX: f64 = 9_007_199_254_740_992.0;
/// What the name of a column with the times of labels contains. The first that a table has counts.
const EVENTS: [&str; 16] = [
    "updat", "modif", "chang", "correct", "revis", "label", "review", "annotat", "verdict", "decid",
    "resolv", "from", "creat", "recorded", "inserted", "reported",
];
/// What the name of a time contains at which a label stopped to hold. The current label has none.
const ENDINGS: [&str; 10] = [
    "delet", "remov", "supersed", "replac", "invalid", "retract", "revok", "expir", "archiv", "until",
];
/// Names of a time that do not say of what.
const TIMES: [&str; 9] = [
    "timestamp",
    "timestamp_ms",
    "event_time",
    "datetime",
    "time",
    "ts",
    "at",
    "as_of",
    "date",
];

/// Which columns hold the feedback.
#[derive(Debug, Clone, Default)]
pub struct Columns {
    pub id: String,
    pub label: Option<String>,
    pub rating: Option<String>,
    /// The best rating; without it, ratings are thumbs.
    pub scale: Option<u16>,
    /// The column with comments on the ratings.
    pub comment: Option<String>,
    /// Whether every row withdraws the rating of its request.
    pub withdraws: bool,
    /// The column with the times of the predictions.
    pub time: Option<String>,
    /// The column with the times at which the labels were given; by default one with a name such as `updated_at`.
    pub label_time: Option<String>,
    /// Whether the last row counts, of different labels for one request that no time orders.
    pub keeps_last: bool,
    /// The column with the rows of batched requests.
    pub row: Option<String>,
    /// The name of the model that all the feedback is for.
    pub model: Option<String>,
}

/// The feedback in a table.
#[derive(Debug, Default)]
pub struct Imported {
    /// In the order of their times, or else of the rows, so that a later one corrects an earlier one.
    pub items: Vec<Feedback>,
    /// The number of rows without a label or rating.
    pub empty: u64,
    /// The rows that cannot be used.
    pub outcome: FeedbackOutcome,
    /// What the reader decided without being asked.
    pub sample: Sample,
}

impl Imported {
    /// Takes the items, each with its time in each of the `columns`. Of different labels for one request, the newest stays.
    fn take_newest(
        &mut self,
        mut rows: Vec<(Feedback, Vec<Option<u64>>)>,
        columns: &[&String],
        keeps_last: bool,
    ) -> Result<(), Refusal> {
        rows.sort_by(|(_, one), (_, other)| one.cmp(other));
        let mut newest = HashMap::with_capacity(rows.len());
        let mut conflicting = BTreeSet::new();
        let mut outdated = HashSet::new();
        let mut decisive = None;
        let mut undated = 0;
        let mut skipped = 0;
        for (at, (item, times)) in rows
            .iter()
            .enumerate()
            .rev()
            .filter(|(_, row)| row.0.label.is_some())
        {
            let request = (item.id.as_str(), item.row, item.predicted_at_ms);
            let (label, latest) = *newest.entry(request).or_insert((&item.label, times));
            if label
                .as_ref()
                .zip(item.label.as_ref())
                .is_some_and(|(one, other)| is_same_label(one, other))
            {
                continue;
            }
            if let Some(column) = times.iter().zip(latest).position(|(own, other)| own != other) {
                decisive = columns.get(column);
                skipped += 1;
                undated += usize::from(times.get(column) == Some(&None));
            } else {
                conflicting.insert(request);
            }
            outdated.insert(at);
        }
        if let Some(column) = decisive {
            self.sample.notes.push(format!(
                "of different labels for one request, the newest by column '{column}' counts ({skipped} skipped, {undated} of them without a time)"
            ));
        }
        if let Some((id, ..)) = conflicting.first() {
            let (requests, id) = (conflicting.len(), (*id).to_owned());
            if !keeps_last {
                return Err(LogRefusal::ConflictingLabels { requests, id }.into());
            }
            self.sample.notes.push(format!(
                "{requests} requests have different labels, of which the last row counts"
            ));
        }
        for (at, (mut item, _)) in rows.into_iter().enumerate() {
            item.label.take_if(|_| outdated.contains(&at));
            self.items.extend(item.check().is_ok().then_some(item));
        }
        Ok(())
    }
}

/// Exports spell one label as `Fraud` and `fraud`, or as `1` and `1.0`.
fn is_same_label(one: &str, other: &str) -> bool {
    whole_number(one)
        .unwrap_or(one)
        .eq_ignore_ascii_case(whole_number(other).unwrap_or(other))
}

/// The columns that may say when a label was given, the likeliest first. Only their names count, so that no row decides for another.
fn label_times<'t>(table: &'t RawTable, columns: &'t Columns) -> Vec<&'t String> {
    if let Some(stated) = &columns.label_time {
        return vec![stated];
    }
    let roles = [&columns.label, &columns.rating, &columns.comment, &columns.time];
    let rank = |name: &String| {
        let lower = name.to_lowercase();
        // The number of a reviewer can look like a Unix time.
        let is_other = roles.into_iter().flatten().any(|role| alike(role, name))
            || ENDINGS.iter().any(|word| lower.contains(word))
            || ["id", "by", "er", "or"].iter().any(|end| lower.ends_with(end));
        let generic = TIMES.iter().any(|time| alike(time, name)).then_some(EVENTS.len());
        EVENTS
            .iter()
            .position(|event| lower.contains(event))
            .or(generic)
            .filter(|_| !is_other)
    };
    let mut names = Vec::from_iter(table.names.iter().filter(|name| rank(name).is_some()));
    names.sort_by_key(|name| (rank(name), *name));
    names
}

fn text(value: &Value) -> Cow<'_, str> {
    match value {
        Value::Null => Cow::Borrowed(""),
        Value::String(text) => Cow::Borrowed(text.trim()),
        other => {
            let text = other.to_string();
            Cow::Owned(
                whole_number(&text)
                    .filter(|_| other.is_f64())
                    .unwrap_or(&text)
                    .to_owned(),
            )
        }
    }
}

fn position(path: &Path, table: &RawTable, name: &str) -> Result<usize, CommandError> {
    let exact = table.names.iter().position(|other| other == name);
    exact
        .or_else(|| table.names.iter().position(|other| alike(other, name)))
        .ok_or_else(|| {
            invalid(format!(
                "{}: column '{name}' not found (available: {})",
                path.display(),
                table.names.join(", ")
            ))
        })
}

/// An id as text.
fn id(value: &Value) -> Result<String, String> {
    if value.is_f64() && value.as_f64().is_some_and(|number| number.abs() >= EXACT_MAX) {
        return Err(format!(
            "the id {value} has lost digits as a floating-point number; write ids as strings"
        ));
    }
    let id = Some(text(value)).filter(|id| !fieldmark_node_data::is_sql_null(id));
    Ok(id.unwrap_or_default().into_owned())
}

/// Reads the id `4711.0` as `4711`: pandas writes integers so if a value is missing. Other rows have no say in this.
pub fn restore_integer_id(item: &mut Feedback) {
    if item.id.ends_with(".0") && whole_number(&item.id).is_some() {
        item.id.truncate(item.id.len() - 2);
    }
}

/// A label as text; a class index becomes the name that the file gives it.
fn label(value: &Value, classes: Option<&Vec<String>>) -> Option<String> {
    match value.as_i64().zip(classes) {
        Some((index, classes)) => usize::try_from(index)
            .ok()
            .and_then(|index| classes.get(index))
            .cloned(),
        None => Some(text(value).into_owned()).filter(|label| !label.is_empty()),
    }
}

fn row_number(text: &str) -> Result<u16, String> {
    let number = whole_number(text).unwrap_or(text).parse().ok();
    number.ok_or_else(|| {
        format!(
            "the row {:?} is not a whole number from 0",
            text.chars().take(40).collect::<String>()
        )
    })
}

/// The last key of a path, whose name says what a flag means: `is_legit` for `review.is_legit[*]`.
fn last_key(name: &str) -> &str {
    let key = name.trim_end_matches("[*]").rsplit('.').next();
    key.filter(|key| key.starts_with(char::is_alphabetic))
        .unwrap_or(name)
}

/// The position of each row in its batch: the rows that come from one line of the file, and have the same id.
fn batch_rows(table: &RawTable, at_id: usize) -> impl Iterator<Item = Option<u16>> {
    let key = move |at: usize| Some((table.locations.get(at)?, table.rows.get(at)?.get(at_id)));
    (0..table.rows.len()).scan(None::<u16>, move |row, at| {
        *row = match *row {
            Some(previous) if key(at - 1) == key(at) => Some(previous.saturating_add(1)),
            _ => (key(at) == key(at + 1)).then_some(0),
        };
        Some(*row)
    })
}

fn read_options(columns: &Columns, reading: ReadOptions) -> ReadOptions {
    let others = [
        &columns.rating,
        &columns.comment,
        &columns.time,
        &columns.label_time,
        &columns.row,
    ];
    ReadOptions {
        paths: PathOptions::new(RowKind::Labels, others.into_iter().flatten().cloned().collect()),
        id: Some(columns.id.clone()),
        label: columns.label.clone().or_else(|| columns.rating.clone()),
        // With all three stated, no other column has to be readable.
        text: Some(columns.id.clone()),
        ..reading
    }
}

/// Reads a table. A word for a missing value, such as `NA`, is a label only if `is_class` says so.
///
/// # Errors
/// The file cannot be read, lacks a column, has conflicting labels, or has a rating or a row number that is invalid.
pub fn read(
    path: &Path,
    columns: &Columns,
    reading: ReadOptions,
    is_class: &mut dyn FnMut(&str) -> bool,
) -> anyhow::Result<Imported> {
    let options = read_options(columns, reading);
    let table = TableFile::new(path, &options).load()?;
    let find = |name: &Option<String>| name.as_ref().map(|name| position(path, &table, name)).transpose();
    let (at_id, at_label) = (position(path, &table, &columns.id)?, find(&columns.label)?);
    let (at_rating, at_row) = (find(&columns.rating)?, find(&columns.row)?);
    let (at_comment, at_time) = (find(&columns.comment)?, find(&columns.time)?);
    let classes = at_label.and_then(|at| table.classes.get(table.names.get(at)?));
    let (mut imported, at_ms, file) = (Imported::default(), now_ms(), path.display());
    imported.sample.notes.clone_from(&table.notes);
    let time_columns = label_times(&table, columns);
    let at_times = time_columns.iter().map(|name| position(path, &table, name));
    let at_times = at_times.collect::<Result<Vec<_>, _>>()?;
    let mut items = Vec::new();
    let label_column = (columns.label.as_ref()).map(|name| last_key(options.mapping.original(name)));
    let rows = table.rows.iter().zip(table.locations.iter().copied());
    for ((row, location), batch_row) in rows.zip(batch_rows(&table, at_id)) {
        let cell = |at: Option<usize>| at.and_then(|at| row.get(at)).unwrap_or(&Value::Null);
        let number = |at: Option<usize>| Some(text(cell(at))).filter(|text| !is_gap(text));
        let refused = |why: String| invalid(format!("{file}, {location}: {why}; nothing was imported"));
        let label = label(cell(at_label), classes);
        let label = match at_label.and(options.mapping.label(label.as_deref().unwrap_or_default())) {
            Some(class) => Some(class.to_owned()).filter(|class| !class.is_empty()),
            None => label.filter(|label| !is_gap(label) || is_class(label)),
        };
        let rating = number(at_rating).map(|rating| satisfaction(&rating.replace(',', "."), columns.scale));
        if label.is_none() && rating.is_none() && !columns.withdraws {
            imported.empty += 1;
            continue;
        }
        let time = at_time.map(|_| cell_time_ms(&text(cell(at_time))));
        let comment = number(at_comment).filter(|_| rating.is_some());
        let item = Feedback {
            id: id(cell(Some(at_id))).map_err(refused)?,
            row: number(at_row)
                .map(|row| row_number(&row))
                .transpose()
                .map_err(refused)?
                .or(batch_row),
            model: columns.model.clone(),
            column: label_column.map(str::to_owned),
            by_name: !options.mapping.labels.is_empty(),
            label,
            is_nested: cell(at_label).is_array() || cell(at_label).is_object(),
            satisfaction: rating.transpose().map_err(refused)?,
            comment: comment.map(Cow::into_owned),
            withdraws_rating: columns.withdraws,
            predicted_at_ms: time.transpose().map_err(refused)?,
            at_ms,
        };
        let times = at_times
            .iter()
            .map(|at| match number(Some(*at)).map(|time| cell_time_ms(&time)) {
                Some(Err(why)) if columns.label_time.is_some() => Err(refused(why)),
                time => Ok(time.and_then(Result::ok)),
            });
        match item.check() {
            Ok(()) => items.push((item, times.collect::<Result<_, _>>()?)),
            Err(why) if item.id.is_empty() => imported.outcome.add_rejected(&location.to_string(), why),
            Err(why) => imported.outcome.add_rejected(&item.id, why),
        }
    }
    imported
        .take_newest(items, &time_columns, columns.keeps_last)
        .map_err(|refusal| refusal.of(file))?;
    Ok(imported)
}

/// The stored predictions that an item is for, or why it is invalid.
///
/// # Errors
/// The store cannot be read.
pub fn find(
    home: &Home,
    store: &dyn Read,
    item: &Feedback,
) -> Result<Result<Vec<ServedId>, String>, StoreError> {
    labels::find(store, &Keys::new(&home.dataset_secret).prefix(&item.id), item)
}

/// Replaces an unknown id such as `4725.0` by `4725`, and previews the import: of every item if `is_complete`, or
/// else of evenly spaced ones. If the items will be queued, their requests may be in the spool, so that all stored models count.
/// The items of a large import are reordered.
///
/// # Errors
/// The store cannot be read.
pub fn prepare(
    home: &Home,
    store: &dyn Read,
    items: &mut [Feedback],
    (is_complete, is_queued): (bool, bool),
) -> Result<Preview, StoreError> {
    let keys = Keys::new(&home.dataset_secret);
    resolve_ids(home, store, items, !feedback::enrolments(store)?.is_empty())?;
    let step = if is_complete {
        1
    } else {
        items.len() / CHECKED_MAX + 1
    };
    if items.len() > CHUNK_ITEMS {
        // In the order of its keys, the store reads each block once. Rows with the same id keep their order.
        items.sort_by_cached_key(|item| keys.prefix(&item.id));
    }
    let checked = items.iter().step_by(step);
    let keyed = checked.clone().map(|item| (keys.prefix(&item.id), item));
    let mut preview = labels::preview(store, keyed, super::label_of_item)?;
    if is_queued && preview.outcome.accepted == 0 {
        let (mut models, name) = (
            served::traffic::models(store)?,
            items.first().and_then(|item| item.model.as_ref()),
        );
        models.retain(|model| name.is_none_or(|name| is_named(model, name)));
        if !models.is_empty() && models.iter().all(|model| !model.labels.is_empty()) {
            for item in checked.filter(|item| item.label.is_some()) {
                preview.labels += 1;
                preview.matched += usize::from(
                    models
                        .iter()
                        .any(|model| matches!(super::label_of_item(item, model), Ok(Some(_)))),
                );
            }
            preview.classes = models.into_iter().flat_map(|model| model.labels).collect();
        }
    }
    Ok(preview)
}

/// Replaces an id such as `4725.0` by `4725`, unless it is known as written. On a node with a series, only marks and request pools count:
/// other requests decide what the traffic store has evicted, and must not decide which request of a window gets a label.
fn resolve_ids(
    home: &Home,
    store: &dyn Read,
    items: &mut [Feedback],
    has_series: bool,
) -> Result<(), StoreError> {
    let keys = Keys::new(&home.dataset_secret);
    let after_ms = now_ms().saturating_sub(home.config.serving.keeping().age_ms_max);
    let is_known = |item: &Feedback| -> Result<bool, StoreError> {
        let prefix = keys.prefix(&item.id);
        Ok(served::entry::has_seen(store, &prefix)?
            || served::request_pool::has(store, &prefix, after_ms)?
            || !has_series && find(home, store, item)? != Ok(Vec::new()))
    };
    for item in items {
        let whole = whole_number(&item.id).map(|id| Feedback {
            id: id.to_owned(),
            ..item.clone()
        });
        if let Some(whole) = whole
            && !is_known(item)?
        {
            if is_known(&whole)? {
                *item = whole;
            } else {
                restore_integer_id(item);
            }
        }
    }
    Ok(())
}

/// Divides feedback into requests that the node accepts.
pub fn chunks(mut items: &[Feedback]) -> impl Iterator<Item = &[Feedback]> {
    std::iter::from_fn(move || {
        let mut bytes = 0;
        let fits = |item: &&Feedback| {
            bytes += item.id.len() + item.label.as_ref().map_or(0, String::len);
            bytes += item.comment.as_ref().map_or(0, String::len);
            bytes <= CHUNK_BYTES
        };
        let count = items.iter().take(CHUNK_ITEMS).take_while(fits).count().max(1);
        let (chunk, rest) = items.split_at_checked(count)?;
        items = rest;
        Some(chunk)
    })
}

/// The JSON of a [`fieldmark_api::feedback::GiveFeedback`], without a copy of the items.
///
/// # Errors
/// An item cannot be serialised.
pub fn request_body(items: &[Feedback]) -> serde_json::Result<Box<RawValue>> {
    to_raw_value(&BTreeMap::from([("items", items)]))
}

/// Writes feedback durably to the spool of a node that is not running.
///
/// # Errors
/// The spool cannot be written.
pub fn queue(home: &Home, items: &[Feedback]) -> Result<FeedbackOutcome, CommandError> {
    Spool::new(home.path())
        .queue(items)
        .map_err(|error| super::storage(format!("cannot queue the feedback: {error}")))?;
    Ok(FeedbackOutcome {
        queued: items.len() as u64,
        ..FeedbackOutcome::default()
    })
}

#[cfg(test)]
mod tests {
    use fieldmark_ledger::store::MemoryStore;
    use fieldmark_protocol::machine::{Batch, Column, Store as _};

    use super::*;
    use crate::home::InitOptions;

    fn imported(name: &str, content: &str, columns: &Columns) -> Result<Imported, String> {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join(name);
        std::fs::write(&path, content).unwrap();
        read(&path, columns, ReadOptions::default(), &mut |label| label == "NA")
            .map_err(|error| error.to_string())
    }

    fn labels() -> Columns {
        Columns {
            id: "ticket".into(),
            label: Some("category".into()),
            ..Columns::default()
        }
    }

    #[test]
    fn ids_stay_text_and_rows_without_a_label_are_counted() {
        let content = "ticket;category\n007;refund\n12345678901234567890123;NA\n1.0;bug\n8;\n9;#N/A\n;bug\n";
        let found = imported("a.csv", content, &labels()).unwrap();
        let ids: Vec<&str> = found.items.iter().map(|item| item.id.as_str()).collect();
        assert_eq!(
            (ids, found.empty, found.outcome.rejected),
            (vec!["007", "12345678901234567890123", "1.0"], 2, 1)
        );
        for (name, content) in [
            ("a.csv", "ticket,category\n4711.0,bug\n"),
            ("a.jsonl", r#"{"ticket":4711.0,"category":"bug"}"#),
        ] {
            let mut item = imported(name, content, &labels()).unwrap().items.remove(0);
            restore_integer_id(&mut item);
            assert_eq!(item.id, "4711");
        }
        assert!(
            imported("a.csv", "ticket,kind\n1,bug\n", &labels())
                .unwrap_err()
                .contains("ticket, kind")
        );
    }

    #[test]
    fn an_id_that_a_series_has_seen_is_read_as_written_after_its_eviction() {
        let folder = tempfile::tempdir().unwrap();
        let home = Home::create(folder.path(), InitOptions::default()).unwrap();
        let prefix = Keys::new(&home.dataset_secret).prefix("4711.0");
        let mut mark = vec![served::entry::MARK];
        mark.extend(prefix);
        mark.extend([0_u8; 2]);
        let mut writes = Batch::new();
        writes.put(Column::Served, mark, "");
        let mut store = MemoryStore::new();
        store.commit(&writes).unwrap();
        let content = "ticket,category\n4711.0,bug\n4712.0,bug\nt-1,bug\n";
        let mut items = imported("a.csv", content, &labels()).unwrap().items;
        prepare(&home, &store, &mut items, (true, false)).unwrap();
        let ids: Vec<&str> = items.iter().map(|item| item.id.as_str()).collect();
        assert_eq!(ids, ["4711.0", "4712", "t-1"]);
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn the_traffic_store_decides_no_id_on_a_node_with_a_series() {
        use crate::services::traffic::log;

        let folder = tempfile::tempdir().unwrap();
        let home = Home::create(&folder.path().join("home"), InitOptions::default()).unwrap();
        let node = crate::http::testing::start(&std::sync::Arc::new(home));
        let at_ms = now_ms();
        let row = serde_json::json!({ "id": "a", "time": at_ms, "probability": 0.75 });
        let body = serde_json::json!({ "model": "m", "predictions": [row] }).to_string();
        let mut content = log::json::parse(&node.home, &node.store, body.as_bytes()).unwrap();
        // Only a server keeps this spelling.
        let recorded = &mut content.recorded;
        let occasion = fieldmark_spool::Occasion::Logged { at_ms };
        let id = Keys::new(&node.home.dataset_secret).id("4711.0", &recorded.models[0].title(), 0, occasion);
        recorded.samples[0].request = "4711.0".to_owned();
        recorded.samples[0].id = id;
        // No request pool takes it.
        (recorded.samples[0].draw, recorded.samples[0].rate_ppm) = (u64::MAX, 1);
        recorded.responses[0].id = id;
        log::store(&node, content).await.unwrap();
        for (has_series, expected) in [(false, "4711.0"), (true, "4711")] {
            let mut items = imported("a.csv", "ticket,category\n4711.0,1\n", &labels())
                .unwrap()
                .items;
            resolve_ids(&node.home, &node.store, &mut items, has_series).unwrap();
            assert_eq!(items[0].id, expected);
        }
    }

    #[test]
    fn the_lines_of_a_payload_label_the_rows_of_their_request() {
        let columns = Columns {
            id: "meta.id".into(),
            label: Some("truth.data".into()),
            ..Columns::default()
        };
        let content = r#"{"meta": {"id": "a"}, "truth": {"data": "1\n\n0", "encoding": "CSV"}}
            {"meta": {"id": "a"}, "truth": {"data": "1", "encoding": "CSV"}}"#;
        let items = imported("a.jsonl", content, &columns).unwrap().items;
        assert_eq!(
            Vec::from_iter(items.iter().map(|item| (item.row, item.label.as_deref()))),
            [(Some(0), Some("1")), (Some(2), Some("0")), (None, Some("1"))]
        );
    }

    #[test]
    fn the_newest_label_counts_and_a_tie_is_refused() {
        let read = |column: &str, columns: &Columns| {
            let content = format!(
                "ticket,category,{column}\na,bug,2025-03-02\na,other,2025-03-01\nb,other,\nb,bug,2025-03-01\n"
            );
            let found = imported("a.csv", &content, columns).unwrap();
            let labels = Vec::from_iter(found.items.into_iter().filter_map(|item| item.label));
            (labels.join(" "), found.sample.warnings)
        };
        for column in ["updated_at", "LastModified", "review date", "timestamp"] {
            assert_eq!(
                read(column, &labels()),
                ("bug bug".to_owned(), vec![]),
                "{column}"
            );
        }
        let tie = imported(
            "a.csv",
            "ticket,category\na,Bug\na,bug\nb,bug\nb,other\n",
            &labels(),
        )
        .unwrap_err();
        assert!(
            tie.contains("'b' (1 in all)") && tie.ends_with("--keep-last"),
            "{tie}"
        );
        let last = Columns {
            keeps_last: true,
            ..labels()
        };
        assert_eq!(read("stand", &last), ("other bug".to_owned(), vec![]));
        let stated = Columns {
            label_time: Some("stand".into()),
            ..labels()
        };
        assert_eq!(read("stand", &stated).0, "bug bug");
    }

    #[test]
    fn stars_are_never_read_as_thumbs() {
        let mut columns = Columns {
            id: "id".into(),
            rating: Some("stars".into()),
            ..Columns::default()
        };
        let content = "id,stars\na,1\nb,4\n";
        let error = imported("a.csv", content, &columns).unwrap_err();
        assert!(
            error.contains("line 3") && error.contains("nothing was imported"),
            "{error}"
        );
        columns.scale = Some(5);
        let items = imported("a.csv", content, &columns).unwrap().items;
        assert_eq!(
            Vec::from_iter(items.iter().map(|item| item.satisfaction)),
            [Some(0.0), Some(0.75)]
        );
        let many = vec![items[0].clone(); CHUNK_ITEMS + 1];
        assert_eq!(Vec::from_iter(chunks(&many).map(<[_]>::len)), [CHUNK_ITEMS, 1]);
    }
}
