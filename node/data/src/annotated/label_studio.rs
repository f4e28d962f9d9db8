//! Label Studio's JSON, JSON-MIN, CSV and directories as a table, with a row for each task and a column for each control and key of its data.
//! Each task is converted by itself. The file is held in memory. Spans are read by `entities/exports.rs`.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::{Map, Value, json};

use super::check_count;
use super::entities::exports::{DISAGREEMENT, KEYS_MAX, compact_start, list};
use super::input::start;
use crate::content::extension;
use crate::error::{DataError, Location, shortened};
use crate::format::{self, Purpose};
use crate::json_file::{self, JsonCell, Members};
use crate::roles::{LABEL, alike, position};
use crate::table::{Cell, Cells, Declared, Table};
use crate::value::{Decimal, is_no_number, number};
use crate::{Layout, ReadOptions, is_json, path_table};

pub(super) mod directory;
mod status;

use directory::Directory;
pub(super) use status::Selection;

/// Columns that describe an annotation. They are attributes, never features.
const METADATA: [&str; 6] = [
    "annotator",
    "annotation_id",
    "created_at",
    "updated_at",
    "lead_time",
    "agreement",
];
const MEDIA: [&str; 12] = [
    "tif", "tiff", "ogg", "jpg", "jpeg", "png", "bmp", "webp", "wav", "mp3", "flac", "mp4",
];

type Row = Map<String, Value>;
/// The keys of an object, in the order of its file.
type Keys = Vec<String>;

/// Whether a file or directory is read as an export. A dataset that was added as a plain table, or through paths, stays one.
#[must_use]
pub fn applies(path: &Path, options: &ReadOptions) -> bool {
    let is_allowed = match &options.layout {
        Some(layout) => layout.label_studio,
        None => !path_table::has_paths(options),
    };
    if !is_allowed || options.contract.is_some() || options.rows.is_some() || options.target.kind().is_some()
    {
        return false;
    }
    if path.is_dir() {
        return directory::is_export(path, options.layout.is_some());
    }
    let minimal = ["id", "annotator", "annotation_id"];
    if ["csv", "tsv"].contains(&extension(path).as_str()) {
        let start = start(path);
        let header = start.lines().next().unwrap_or_default();
        return minimal
            .iter()
            .all(|name| header.split([',', ';', '\t', '"']).any(|own| own == *name));
    }
    let start = compact_start(path);
    let has = |key: &str| start.contains(&format!("\"{key}\":"));
    let is_full = |has: &dyn Fn(&str) -> bool| has("data") && (has("annotations") || has("completions"));
    let starts_like_one =
        minimal.into_iter().all(has) || is_full(&has) && (has("from_name") || has("drafts"));
    // The first tasks of a later version must not decide how it is read, nor may keys that are nested in a record.
    (starts_like_one || options.layout.is_some() && is_json(path))
        && json_file::keys(path, &[path.to_owned()], true).is_ok_and(|keys| {
            let has = |key: &str| keys.iter().any(|own| own == key);
            minimal.into_iter().all(has) || is_full(&has)
        })
}

/// Records in the layout of an export that it is one, and which of its columns describe annotations.
pub(crate) fn complete(layout: &mut Layout, path: &Path, names: &[String], options: &ReadOptions) {
    layout.label_studio = applies(path, options);
    for name in names
        .iter()
        .filter(|name| layout.label_studio && METADATA.contains(&name.as_str()))
    {
        if !layout
            .attributes
            .iter()
            .chain(&layout.id)
            .chain(&layout.label)
            .any(|known| known == name)
        {
            layout.attributes.push(name.clone());
        }
    }
}

pub(crate) fn open(
    path: &Path,
    options: &ReadOptions,
    purpose: Purpose,
) -> Result<Box<dyn Table>, DataError> {
    let (mut file, data_keys) = source(path, options)?;
    let mut selection = Selection::default();
    let tasks = tasks(path, &mut *file, options, &mut selection)?;
    if let Some(note) = selection
        .note()
        .filter(|_| tasks.iter().all(|task| task.annotations.is_empty()))
    {
        return Err(DataError::options(path, format!("no task is annotated; {note}")));
    }
    let mut parts = tasks
        .iter()
        .flat_map(|task| task.data.iter().chain(&task.annotations));
    let is_registered = purpose == Purpose::Dataset && !options.ignores_copies;
    let names: Vec<String> = match keeps_order(path, &tasks, options, is_registered)? {
        true => file.names().to_vec(),
        false => data_first(path, (&tasks, data_keys.as_deref()), options, is_registered)?,
    };
    if names.len() > KEYS_MAX {
        return Err(DataError::TooMany {
            path: path.to_owned(),
            what: "distinct keys",
            limit: KEYS_MAX as u64,
        });
    }
    let renamed = options.mapping.renamed(&names);
    let has_text = options.text.is_some() || position(&renamed, "text").is_some();
    if purpose == Purpose::Dataset
        && options.layout.is_none()
        && !has_text
        && let Some(first) = parts.next()
    {
        refuse_media(path, first, options)?;
    }
    let label = match options.label.as_deref().or(options.label_column()) {
        Some(stated) => position(&renamed, stated),
        None => LABEL.iter().find_map(|name| position(&renamed, name)),
    };
    let label = label.and_then(|at| names.get(at)).map(String::as_str);
    let mut notes = file.skipped();
    let (mut rows, mut repeated) = (Vec::new(), 0);
    for mut task in tasks {
        task.remove_empty(label, &mut selection);
        repeated += usize::from(task.annotations.len() > 1);
        rows.push(task.row(path, label));
    }
    notes.extend(selection.note());
    notes.extend((repeated > 0).then(|| format!(
        "Label Studio tasks with several annotations, each read as one record: {repeated}; where they differ in another column than the label, its value is missing"
    )));
    Ok(Box::new(Export {
        file,
        names,
        notes,
        rows: rows.into_iter(),
        cells: Vec::new(),
    }))
}

/// The rows of an export and, for a directory, the keys of each task's data.
type ExportRows = (Box<dyn Table>, Option<Vec<Keys>>);

fn source(path: &Path, options: &ReadOptions) -> Result<ExportRows, DataError> {
    if path.is_dir() {
        let directory = Directory::read(path)?;
        let keys = directory.keys();
        return Ok((Box::new(directory.table(path)), Some(keys)));
    }
    let is_header = |names: &[String]| position(names, "annotation_id").is_some();
    Ok((format::file(path, options, Purpose::Raw, is_header)?, None))
}

/// Whether the columns keep the file's order, in which some models take them. JSON-MIN may list controls in any order,
/// which is an error only if it could change the order of a registered dataset's numeric features.
fn keeps_order(
    path: &Path,
    tasks: &[Task],
    options: &ReadOptions,
    is_registered: bool,
) -> Result<bool, DataError> {
    if !is_json(path) && !path.is_dir() {
        return Ok(true);
    }
    let is_minimal = |task: &Task| {
        task.data.is_none()
            && task
                .annotations
                .iter()
                .any(|row| row.contains_key("annotation_id"))
    };
    if !tasks.iter().any(is_minimal) {
        return Ok(false);
    }
    if tasks.iter().any(|task| task.data.is_some()) {
        let detail = "this file mixes Label Studio's JSON and JSON-MIN; export all tasks in one format";
        return Err(DataError::options(path, detail.to_owned()));
    }
    let Err(ambiguous) = json_file::keys(path, &[path.to_owned()], false) else {
        return Ok(true);
    };
    let has_several = numeric_columns(tasks.iter().flat_map(|task| &task.annotations), options).len() > 1;
    match is_registered && has_several {
        true => Err(ambiguous),
        false => Ok(has_several),
    }
}

/// The keys of the tasks' `data` in the file's order, and then the other columns sorted by name. In a registered dataset,
/// the tasks must agree on the order of the numeric keys.
fn data_first(
    path: &Path,
    (tasks, data_keys): (&[Task], Option<&[Keys]>),
    options: &ReadOptions,
    is_registered: bool,
) -> Result<Vec<String>, DataError> {
    #[derive(Deserialize)]
    struct DataKeys {
        data: Option<Members<IgnoredAny>>,
    }

    let data = tasks.iter().flat_map(|task| &task.data);
    let annotations = tasks.iter().flat_map(|task| &task.annotations);
    let mut rest = BTreeSet::from_iter(data.clone().flat_map(Row::keys));
    let mut numeric = numeric_columns(data.chain(annotations.clone()), options);
    let controls = BTreeSet::from_iter(annotations.flat_map(Row::keys));
    let (shared, controls): (Vec<_>, Vec<_>) = controls.into_iter().partition(|name| rest.contains(name));
    if let Some(name) = shared
        .iter()
        .find(|name| is_registered && numeric.len() > 1 && numeric.contains(*name))
    {
        let detail = format!(
            "the position of column '{}' is ambiguous, because it is both a control and a key of the tasks' data; rename one of them",
            shortened(name)
        );
        return Err(DataError::options(path, detail));
    }
    numeric.retain(|name| rest.contains(name));
    let order = |keys: &BTreeSet<&String>, is_by_name| match (keys.len(), data_keys) {
        (0 | 1, _) => Ok(Vec::new()),
        (_, Some(known)) => {
            let selected = |own: &Keys| Vec::from_iter(own.iter().filter(|key| keys.contains(key)).cloned());
            json_file::common_order(path, known.iter().map(selected), is_by_name)
        }
        _ => json_file::keys_within(path, &[path.to_owned()], is_by_name, |task: DataKeys| {
            let members = task.data.into_iter().flat_map(|data| data.0);
            Members(members.filter(|(key, _)| keys.contains(key)).collect())
        }),
    };
    let numeric_order = order(&numeric, !is_registered)?;
    let mut names = order(&rest, false).unwrap_or(numeric_order);
    names.retain(|name| rest.remove(name));
    names.extend(rest.into_iter().chain(controls).cloned());
    Ok(names)
}

/// The columns that could be numeric features: those with a number, or with a missing value that `--fill` replaces.
fn numeric_columns<'a>(rows: impl Iterator<Item = &'a Row>, options: &ReadOptions) -> BTreeSet<&'a String> {
    let parses = |text: &str| {
        [Decimal::Point, Decimal::Comma]
            .into_iter()
            .any(|sign| number(text.trim(), sign).is_some())
    };
    let is_filled = options.stated_fill().is_some() && !options.keeps_missing;
    let numbers = rows.flatten().filter(|(_, value)| match value {
        Value::String(text) => parses(text) || is_filled && is_no_number(text.trim()),
        Value::Null => is_filled,
        other => other.is_number() || other.is_boolean(),
    });
    let mut numeric = BTreeSet::new();
    numeric.extend(numbers.map(|(name, _)| name));
    numeric.retain(|name| *name != "id" && !name.starts_with("attr.") && !METADATA.contains(&name.as_str()));
    numeric
}

struct Task {
    location: Location,
    /// The data of a task in the full JSON, held once however many annotations it has. In other exports, each annotation has it.
    data: Option<Row>,
    annotations: Vec<Row>,
}

impl Task {
    /// An annotation is empty if it lacks the label. While that is not known, it is if it only lacks values that the fullest one has.
    fn remove_empty(&mut self, label: Option<&str>, selection: &mut Selection) {
        if self.annotations.len() < 2 {
            return;
        }
        if let Some(label) = label {
            return selection.remove_empty(&mut self.annotations, |row| {
                row.get(label).is_none_or(Value::is_null)
            });
        }
        let fullest = self.annotations.iter().max_by_key(|row| filled(row).count());
        let fullest = fullest.cloned().unwrap_or_default();
        let count = filled(&fullest).count();
        selection.remove_empty(&mut self.annotations, |row| {
            filled(row).count() < count && filled(row).all(|(name, value)| fullest.get(name) == Some(value))
        });
    }

    /// Its data with what its annotations agree on.
    fn row(self, path: &Path, label: Option<&str>) -> Result<(Location, Row), DataError> {
        let id = self.data.as_ref().and_then(|data| data.get("id"));
        let row = merged(self.annotations, label).map_err(|detail| DataError::Annotation {
            path: path.to_owned(),
            location: self.location,
            detail: of_task(id, detail).into(),
        })?;
        Ok((
            self.location,
            self.data.into_iter().flatten().chain(row).collect(),
        ))
    }
}

/// The values of an annotation, without those that describe it.
fn filled(row: &Row) -> impl Iterator<Item = (&String, &Value)> {
    row.iter()
        .filter(|(name, value)| !value.is_null() && !METADATA.contains(&name.as_str()))
}

/// An error with the id of its task, by which the task is found in Label Studio or in a directory.
pub(super) fn of_task(id: Option<&Value>, detail: &str) -> String {
    match id.and_then(Value::as_u64) {
        Some(id) => format!("task {id}: {detail}"),
        None => detail.to_owned(),
    }
}

fn tasks(
    path: &Path,
    file: &mut dyn Table,
    options: &ReadOptions,
    selection: &mut Selection,
) -> Result<Vec<Task>, DataError> {
    let id = options
        .id
        .as_deref()
        .or(options.layout.as_ref().and_then(Layout::id));
    // Rows of different records or persons never affect each other.
    let person = options.person.as_deref();
    let keys = [
        "id",
        "record_id",
        "slice",
        id.unwrap_or("id"),
        person.unwrap_or("id"),
    ];
    let keys = keys.map(|key| position(file.names(), options.mapping.original(key)));
    let label = options.label.as_deref().or(options.label_column());
    let label = options.mapping.original(label.unwrap_or("label"));
    let mut tasks = Vec::<Task>::new();
    let mut positions = BTreeMap::new();
    while let Some(location) = file.advance().transpose()? {
        let value = |at: usize| {
            file.json(at).unwrap_or_else(|| match file.cell(at) {
                Cell::Missing | Cell::Text("") => Value::Null,
                Cell::Text(text) if text.starts_with("{\"choices\"") || text.starts_with("[{\"") => {
                    serde_json::from_str(text).unwrap_or_else(|_| text.into())
                }
                Cell::Text(text) => text.into(),
                other => other.text().into(),
            })
        };
        let next = task(
            location,
            file.names().iter().cloned().zip((0..).map(value)).collect(),
            label,
            selection,
        );
        let key = keys.map(|at| at.map(|at| file.cell(at).text()).unwrap_or_default());
        let is_minimal = next.data.is_none()
            && next
                .annotations
                .iter()
                .all(|row| row.contains_key("annotation_id"));
        let at = match is_minimal && key.first().is_some_and(|id| !id.is_empty()) {
            true => *positions.entry(key).or_insert(tasks.len()),
            false => tasks.len(),
        };
        match tasks.get_mut(at) {
            Some(task) => task.annotations.extend(next.annotations),
            None => tasks.push(next),
        }
        check_count(path, "tasks", tasks.len())?;
    }
    Ok(tasks)
}

/// A task of the full JSON, with the columns that JSON-MIN has for it. Any other row is one annotation.
fn task(location: Location, mut record: Row, label: &str, selection: &mut Selection) -> Task {
    let all = record.get("annotations").or(record.get("completions"));
    let Some((all, data)) = all.zip(record.get("data").and_then(Value::as_object)) else {
        record.values_mut().for_each(simplify);
        return Task {
            location,
            data: None,
            annotations: vec![record],
        };
    };
    // A label that was imported with the task is not an annotation.
    let column =
        |key: &String| match key == "id" || alike(label, key) || LABEL.iter().any(|name| alike(name, key)) {
            true => format!("attr.{key}"),
            false => key.clone(),
        };
    let mut shared: Row = data
        .iter()
        .map(|(key, value)| (column(key), value.clone()))
        .collect();
    shared.extend(record.get("id").map(|id| ("id".to_owned(), id.clone())));
    let row = |annotation: &Value| {
        let mut controls = BTreeMap::<&str, Vec<&Value>>::new();
        for result in list(annotation, "result") {
            if let Some(control) = result.get("from_name").and_then(Value::as_str) {
                controls.entry(control).or_default().extend(result.get("value"));
            }
        }
        let mut row = Row::from_iter(
            controls
                .into_iter()
                .map(|(name, values)| (name.to_owned(), json!(values))),
        );
        row.values_mut().for_each(simplify);
        row
    };
    let annotations = Vec::from_iter(selection.standing(all).into_iter().map(row));
    for control in annotations.iter().flat_map(Row::keys) {
        shared.remove(control);
    }
    shared.values_mut().for_each(simplify);
    Task {
        location,
        data: Some(shared),
        annotations,
    }
}

/// Unwraps the results of a control that has one value for the whole task. That of a region has further keys.
fn simplify(results: &mut Value) {
    let result = match results.as_array().map(Vec::as_slice) {
        Some([only]) => only,
        _ => &*results,
    };
    let object = result.as_object().filter(|object| object.len() == 1);
    let Some((kind, value)) = object.and_then(|object| object.iter().next()) else {
        return;
    };
    *results = match (kind.as_str(), value.as_array().map(Vec::as_slice)) {
        ("choices" | "text", Some([only])) => only.clone(),
        ("choices", Some([])) => Value::Null,
        ("choices", _) => result.clone(),
        ("rating" | "number", None) => value.clone(),
        _ => return,
    };
}

/// What the annotations of a task agree on. If the `label` is not known yet, any column may be it.
fn merged(annotations: Vec<Row>, label: Option<&str>) -> Result<Row, &'static str> {
    let mut annotations = annotations.into_iter();
    let mut row = annotations.next().unwrap_or_default();
    let may_be_label = |name: &str| label.is_none_or(|label| label == name);
    if row
        .iter()
        .any(|(name, value)| may_be_label(name) && value.get("choices").is_some())
    {
        return Err(
            "this Label Studio task has several choices; for multi-label data, write a table with a 0/1 column for each \
                    choice, and list those columns in --label",
        );
    }
    if label
        .and_then(|label| row.get(label)?.get(0))
        .is_some_and(Value::is_object)
    {
        return Err(
            "the label of this Label Studio task has regions or a taxonomy; select a Choices control with --label, read \
                    spans with --target entities, or export boxes as COCO",
        );
    }
    for other in annotations {
        let differs =
            |name: &&String| !METADATA.contains(&name.as_str()) && row.get(*name) != other.get(*name);
        let disputed = Vec::from_iter(row.keys().chain(other.keys()).filter(differs).cloned());
        if disputed.iter().any(|name| may_be_label(name)) {
            return Err(DISAGREEMENT);
        }
        row.retain(|name, _| !disputed.contains(name));
    }
    Ok(row)
}

/// An export has only the addresses of images and recordings, which models would read as texts.
fn refuse_media(path: &Path, row: &Row, options: &ReadOptions) -> Result<(), DataError> {
    let is_address = |text: &str| {
        (text.starts_with('/') || !text.contains(' '))
            && text
                .split('?')
                .any(|part| MEDIA.contains(&extension(part.as_ref()).as_str()))
    };
    let mut inputs = row
        .iter()
        .filter(|(name, _)| position(&options.attributes, name).is_none());
    let Some((name, _)) = inputs.find(|(_, value)| value.as_str().is_some_and(is_address)) else {
        return Ok(());
    };
    let detail = format!(
        "this Label Studio export has only the addresses of the files in '{}'; put images in a directory with a labels.csv that has \
         the columns file and label or, if models do not read these files, list the column in --attributes",
        shortened(name)
    );
    Err(DataError::options(path, detail))
}

struct Export {
    /// It has been read to its end.
    file: Box<dyn Table>,
    names: Vec<String>,
    notes: Vec<String>,
    rows: std::vec::IntoIter<Result<(Location, Row), DataError>>,
    cells: Vec<JsonCell>,
}

impl Cells for Export {
    fn cell(&self, column: usize) -> Cell<'_> {
        self.cells.get(column).map_or(Cell::Missing, JsonCell::cell)
    }
}

impl Table for Export {
    fn names(&self) -> &[String] {
        &self.names
    }
    fn declared(&self, _column: usize) -> Declared {
        Declared::Texts
    }
    fn advance(&mut self) -> Option<Result<Location, DataError>> {
        Some(self.rows.next()?.map(|(location, mut row)| {
            let values = self.names.iter().map(|name| row.remove(name).unwrap_or_default());
            self.cells = values.map(JsonCell::from).collect();
            location
        }))
    }
    fn version(&mut self) -> Result<String, DataError> {
        self.file.version()
    }
    fn written(&self) -> Option<(&'static str, char)> {
        self.file.written()
    }
    fn json(&self, column: usize) -> Option<Value> {
        let value = self.cells.get(column).map(JsonCell::json);
        value.filter(|value| !value.is_null() && self.written().is_none())
    }
    fn skipped(&self) -> Vec<String> {
        self.notes.clone()
    }
}
