//! Which column is the id, which the truth and so on, by the columns' names alone.
//!
//! Names are matched without regard to case and separators: `Record ID` is `record_id`. Where several columns
//! could be meant, the name with the highest priority wins, with a note.

use std::path::Path;

use crate::error::{DataError, shortened};
pub(crate) use crate::label_names::LABEL;
use crate::label_names::{LabelGroup, label_names};
use crate::options::ReadOptions;
use crate::several;
use crate::source::TargetKind;
use crate::table::{Cell, Cells};
use crate::value::{Shape, is_gap, shape, trimmed};
pub(crate) use fieldmark_results::names::{alike, position};

/// Names of the id column in every kind of table, in order of priority.
pub const ID_NAMES: [&str; 5] = ["record_id", "id", "sample_id", "doc_id", "question_id"];
/// The names that are never features, and those that are ordinary columns if there is another id.
const ID: &[&str] = ID_NAMES.as_slice().split_at(2).0;
const SECONDARY_ID: &[&str] = ID_NAMES.as_slice().split_at(2).1;
/// Names of the column with the files of pictures.
const FILE: [&str; 2] = ["file", "file_name"];
/// The place of the id where no column names records.
const BY_ROW: usize = usize::MAX;
/// The place of the label where no column has the truth.
pub(crate) const NO_LABEL: usize = usize::MAX - 1;
/// Columns that an error lists.
const LISTED_MAX: usize = 12;
/// What stands for an id in a row that adds others up.
const TOTALS: [&str; 14] = [
    "total",
    "totals",
    "grand total",
    "subtotal",
    "sum",
    "summe",
    "gesamt",
    "gesamtsumme",
    "insgesamt",
    "somme",
    "totale",
    "average",
    "mittelwert",
    "durchschnitt",
];
/// What stands for an id in a row of units.
const UNITS: [&str; 4] = ["unit", "units", "einheit", "einheiten"];

/// The columns with a part of their own.
#[derive(Debug, Clone)]
pub(crate) struct Roles {
    pub(crate) id: usize,
    pub(crate) label: usize,
    pub(crate) slice: Option<usize>,
    pub(crate) group: Option<usize>,
    pub(crate) text: Option<usize>,
    /// Of a table of pictures.
    pub(crate) file: Option<usize>,
    /// A column that would be the id if another were not.
    pub(crate) other_id: Option<usize>,
    pub(crate) told: Vec<String>,
    /// Whether words such as `NA` stand for missing values, as in text files and sheets; other formats have missing values of their own.
    pub(crate) spells_gaps: bool,
    /// Whether `NA` is not one of those words.
    pub(crate) na_is_word: bool,
    /// Labels that are known, whatever else they may mean.
    labels: Vec<String>,
}

/// As [`position`], with an error that lists the columns.
pub(crate) fn required(path: &Path, names: &[String], name: &str) -> Result<usize, DataError> {
    let detail = || format!("column '{name}' not found (available: {})", names.join(", "));
    position(names, name).ok_or_else(|| DataError::options(path, detail()))
}

/// The id column among these names.
#[must_use]
pub fn id_column(names: &[String]) -> Option<usize> {
    ID_NAMES.iter().find_map(|name| position(names, name))
}

/// Whether this is one of Fieldmark's own column names, which models get only if they ask for them.
pub(crate) fn is_reserved(name: &str) -> bool {
    ["record_id", "slice", "label"].contains(&name)
}

/// Whether an id column may have this name.
pub(crate) fn is_id(name: &str) -> bool {
    ID_NAMES.iter().any(|id| alike(name, id))
}

/// Whether a column of this name has a part of its own in a dataset.
pub(crate) fn has_part(name: &str) -> bool {
    let parts = ID.iter().chain(&LABEL).chain(&["slice", "group"]);
    parts.into_iter().any(|part| alike(name, part))
}

/// The columns of several names, in the order of these.
fn candidates(names: &[String], wanted: &[&str]) -> Vec<usize> {
    wanted.iter().filter_map(|name| position(names, name)).collect()
}

/// Whether names of columns are a dataset's header.
pub(crate) fn is_header(names: &[String], options: &ReadOptions, pictures: bool) -> bool {
    let has = |stated: Option<&String>, usual: &[&str]| match stated {
        Some(stated) => position(names, stated).is_some() || several::columns(names, stated).is_some(),
        None => !candidates(names, usual).is_empty(),
    };
    let id = if pictures {
        has(None, &FILE)
    } else {
        has(options.id.as_ref(), &ID_NAMES)
    };
    let is_explicit = || options.label.is_none() && names.iter().any(|name| LabelGroup::Explicit.has(name));
    (id || options.by_row) && has(options.label.as_ref(), &LABEL) || id && is_explicit()
}

impl Roles {
    /// Finds the parts of columns; with `pictures` a column of files must be there, and may be the id.
    pub(crate) fn find(
        path: &Path,
        names: &[String],
        options: &ReadOptions,
        pictures: bool,
    ) -> Result<Self, DataError> {
        if options.is_released() {
            return Self::released(path, names, pictures);
        }
        let names: &[String] = &options.unclaimed(names);
        let mut told = Vec::new();
        let file = if pictures {
            let file = candidates(names, &FILE).first().copied();
            Some(file.ok_or_else(|| missing(path, names, "file"))?)
        } else {
            None
        };
        let layout = options.layout.as_ref();
        let known = layout.and_then(|l| l.id.as_ref());
        let usual = usual_ids(names, options, pictures);
        let mut ids = chosen(path, names, ("--id", options.id.as_ref(), known), usual)?;
        // A person column repeats, so its name alone does not make it the id.
        let person = options
            .person
            .as_ref()
            .filter(|_| options.id.is_none() && options.by_row);
        ids.retain(|at| Some(*at) != person.and_then(|person| position(names, person)));
        let id = ids.first().copied().or(file).or(options.by_row.then_some(BY_ROW));
        let id = id.ok_or_else(|| missing(path, names, "record_id"))?;
        let labels = label_columns(path, names, options, id)?;
        let none = (options.may_lack_label || options.target == TargetKind::None).then_some(NO_LABEL);
        let Some(label) = labels.first().copied().or(none) else {
            return Err(missing_label(path, names, options.target));
        };
        let name = |at: usize| names.get(at).map_or("", String::as_str);
        if let Some(other) = ids.get(1) {
            let (id, other) = (name(id), name(*other));
            told.push(format!(
                "using '{id}' as the id and '{other}' as an attribute (use --id to select another id column)"
            ));
        }
        if let Some(other) = labels.get(1) {
            let (label, other) = (name(label), name(*other));
            told.push(format!(
                "using '{label}' as the label and passing '{other}' to models unless it is an attribute; if '{other}' \
                 reveals the label, make sure that it is listed in --attributes"
            ));
        }
        let free = |wanted: &str| {
            position(names, wanted).filter(|at| *at != id && *at != label && Some(*at) != file)
        };
        let text = match &options.text {
            Some(stated) => chosen(path, names, ("--text", Some(stated), None), &[])?
                .first()
                .copied(),
            None => free("text").or_else(|| free(layout.filter(|layout| layout.textual)?.prose()?)),
        };
        Ok(Self {
            id,
            label,
            slice: free("slice"),
            group: free("group"),
            text: text.filter(|_| !pictures),
            file,
            other_id: ids.get(1).copied(),
            told,
            spells_gaps: layout.is_some_and(|layout| layout.separator.is_some() || layout.sheet.is_some()),
            na_is_word: layout.is_some_and(|layout| layout.na_is_word),
            labels: known_labels(options),
        })
    }

    /// The parts as the first releases found them.
    fn released(path: &Path, names: &[String], pictures: bool) -> Result<Self, DataError> {
        let find = |name: &str| names.iter().position(|n| n == name);
        let file = FILE.iter().find_map(|name| find(name)).filter(|_| pictures);
        let id = find("record_id")
            .or(file)
            .ok_or_else(|| missing(path, names, "record_id"))?;
        let label = find("label").or_else(|| find("target"));
        Ok(Self {
            id,
            label: label.ok_or_else(|| missing(path, names, "label"))?,
            slice: find("slice"),
            group: find("group"),
            text: find("text").filter(|_| !pictures),
            file,
            other_id: None,
            told: Vec::new(),
            spells_gaps: false,
            na_is_word: false,
            labels: Vec::new(),
        })
    }

    /// Whether no column names records: each row is one.
    pub(crate) fn are_by_row(&self) -> bool {
        self.id == BY_ROW
    }

    /// Whether a column has the truth.
    pub(crate) fn has_label(&self) -> bool {
        self.label != NO_LABEL
    }

    /// Whether a record has no truth.
    pub(crate) fn is_unlabelled(&self, label: Cell<'_>) -> bool {
        match label {
            Cell::Text(text) => {
                let text = trimmed(text);
                text.is_empty() || self.is_gap(text) && !self.labels.iter().any(|label| label == text)
            }
            label => self.has_label() && label.is_missing(),
        }
    }

    /// Whether a row with this label cell is left out, of the records and of the survey. Labels may be indices of `classes`.
    pub(crate) fn lacks_label(&self, label: Cell<'_>, options: &ReadOptions, classes: &[String]) -> bool {
        if let Some(class) = options.mapping.cell(label, classes) {
            return class.is_empty();
        }
        match label {
            _ if options.is_released() || options.target.is_free_form() => false,
            // `-` is a class if another row has `+`, and other rows must not decide whether this one counts.
            Cell::Text(text) if trimmed(text) == "-" && options.target == TargetKind::Class => false,
            // The convention of Hugging Face Datasets.
            Cell::Integer(-1) => !classes.is_empty(),
            label => self.is_unlabelled(label),
        }
    }

    /// Whether a word stands for a missing value in this file.
    pub(crate) fn is_gap(&self, word: &str) -> bool {
        self.spells_gaps && is_gap(word) && !(self.na_is_word && word == "NA") || crate::is_sql_null(word)
    }

    /// Whether a column has a part of its own.
    pub(crate) fn has(&self, column: usize) -> bool {
        let others = [self.slice, self.group, self.text, self.file];
        column == self.id || column == self.label || others.contains(&Some(column))
    }

    /// What a row is if it is no record: a repeated header, units below it, or a row that adds others up.
    pub(crate) fn aside(
        &self,
        names: &[String],
        cells: &(impl Cells + ?Sized),
        first: bool,
    ) -> Option<&'static str> {
        let (id, label) = match (cells.cell(self.id), cells.cell(self.label)) {
            (Cell::Text(id), label) => (trimmed(id), label),
            (Cell::Missing, label) => ("", label),
            _ => return None,
        };
        let is_name = |text: &str, at: usize| names.get(at).is_some_and(|name| name == text);
        if is_name(id, self.id) && matches!(label, Cell::Text(label) if is_name(label.trim(), self.label)) {
            return Some("repeats the header");
        }
        let no_id = !self.are_by_row() && is_gap(id);
        if self.file.is_some() || !(no_id || self.is_unlabelled(label)) {
            return None;
        }
        let texts = || {
            (0..names.len())
                .map(|at| cells.cell(at))
                .filter(|cell| !cell.is_missing())
        };
        let adds_up = |cell: Cell<'_>| matches!(cell, Cell::Text(text) if is_total(text.trim()));
        if (no_id || self.are_by_row()) && texts().next().is_none() {
            return Some("is empty");
        }
        if is_total(id) || (no_id || self.are_by_row()) && texts().any(adds_up) {
            return Some("is a totals row");
        }
        let is_word = |cell: Cell<'_>| matches!(cell, Cell::Text(text) if shape(text.trim()) == Shape::None);
        let has_no_text = |at| cells.cell(at).is_missing() && self.is_unlabelled(label);
        let units = first
            && self.text.is_none_or(has_no_text)
            && (no_id || UNITS.contains(&id.to_lowercase().as_str()));
        (units && texts().all(is_word)).then_some("contains units")
    }
}

/// The names by which the id column is found.
fn usual_ids(names: &[String], options: &ReadOptions, pictures: bool) -> &'static [&'static str] {
    // A dataset that was added with another id column keeps its features.
    let may_be_secondary = options.target.is_free_form()
        || options
            .layout
            .as_ref()
            .is_none_or(|layout| layout.id().is_some_and(is_id));
    match may_be_secondary && options.id.is_none() && candidates(names, ID).is_empty() {
        _ if pictures => &["record_id"],
        true => SECONDARY_ID,
        false => ID,
    }
}

/// The columns that may be the label, most likely first.
fn label_columns(
    path: &Path,
    names: &[String],
    options: &ReadOptions,
    id: usize,
) -> Result<Vec<usize>, DataError> {
    let stated = options.label.as_ref();
    let known = options.layout.as_ref().and_then(|layout| layout.label.as_ref());
    let of = |groups: &[LabelGroup]| -> Result<Vec<usize>, DataError> {
        let mut found = chosen(
            path,
            names,
            ("--label", stated, known),
            &label_names(names, groups),
        )?;
        found.retain(|at| *at != id);
        Ok(found)
    };
    let group = match options.target == TargetKind::Text
        && stated.is_none()
        && candidates(names, &LABEL).is_empty()
    {
        true => LabelGroup::FreeText,
        false => LabelGroup::Dataset,
    };
    let usual = of(&[group])?;
    // For a file that is evaluated directly, the caller first looks for the column that holds the models' classes.
    let is_found_by_classes = options.by_row && options.ignores_copies && options.target == TargetKind::Class;
    let is_optional = options.may_lack_label || options.target == TargetKind::None;
    if stated.is_some() || is_optional || usual.is_empty() && is_found_by_classes {
        return Ok(usual);
    }
    let found = of(&[group, LabelGroup::Explicit])?;
    if usual.is_empty() && found.len() > 1 {
        let rivals: Vec<String> = found.iter().filter_map(|at| names.get(*at).cloned()).collect();
        let detail = format!(
            "ambiguous label column, candidates: {}; select one with --label",
            rivals.join(", ")
        );
        return Err(DataError::options(path, detail));
    }
    Ok(found)
}

fn missing_label(path: &Path, names: &[String], target: TargetKind) -> DataError {
    let mut error = missing(path, names, "label");
    if let (TargetKind::Text, DataError::Missing { fix, .. }) = (target, &mut error) {
        *fix = "select the column of expected answers with --label, or use --target none if there is none";
    }
    error
}

/// Labels that were stated, that the models at hand answer, or that the other labels explain: beside `+`, `-` is a sign.
fn known_labels(options: &ReadOptions) -> Vec<String> {
    let signs = options.layout.as_ref().is_some_and(|layout| layout.signs);
    let minus = signs.then(|| "-".to_owned());
    let stated = options.labels.iter().chain(&options.classes).cloned();
    stated.chain(minus).filter(|label| is_gap(label)).collect()
}

/// Whether an id is that of a row which adds others up.
#[must_use]
pub fn is_total(id: &str) -> bool {
    let id = id.trim_end_matches(':');
    id.len() <= 12
        && id.starts_with(|c: char| c.is_alphabetic())
        && TOTALS.contains(&id.to_lowercase().as_str())
}

/// The column that was stated, else the one found before, else those of the usual names.
fn chosen(
    path: &Path,
    names: &[String],
    (option, stated, known): (&str, Option<&String>, Option<&String>),
    usual: &[&str],
) -> Result<Vec<usize>, DataError> {
    let mut found = candidates(names, usual);
    let mut first = known.and_then(|known| names.iter().position(|name| name == known));
    if let Some(stated) = stated {
        first = Some(position(names, stated).ok_or_else(|| {
            let detail = format!(
                "column '{}' given in {option} was not found (available: {})",
                shortened(stated),
                listed(names).join(", ")
            );
            DataError::options(path, detail)
        })?);
    }
    if let Some(first) = first {
        found.retain(|at| *at != first);
        found.insert(0, first);
    }
    Ok(found)
}

fn listed(names: &[String]) -> Vec<String> {
    let mut names = names.iter().filter(|name| !name.is_empty());
    let mut first = Vec::from_iter(names.by_ref().take(LISTED_MAX).map(|name| shortened(name)));
    first.extend(names.next().map(|_| "…".to_owned()));
    first
}

/// That a column is not there, with those that are.
pub(crate) fn missing(path: &Path, names: &[String], name: &'static str) -> DataError {
    let fix = match name {
        "record_id" => "select the id column with --id, or add a column that identifies each record",
        "label" => "select the label column with --label, or add one",
        _ => "add it or rename an existing column",
    };
    DataError::Missing {
        path: path.to_owned(),
        what: if name == "x0" {
            "feature column such as"
        } else {
            "column"
        },
        name,
        found: listed(names),
        fix,
    }
}
