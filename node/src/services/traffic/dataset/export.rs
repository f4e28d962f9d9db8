//! The stored requests to a model as a CSV or Parquet file, for `feedback export`.
//!
//! A first pass finds the requests and the types of their columns, and a second writes them in batches. Everything but the id, the
//! inputs and the label is an attribute, so that no model takes a served prediction for a feature.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::fs::File;
use std::io::Write as _;
use std::path::Path;

use anyhow::Context as _;
use fieldmark_node_core::io::CommandError;
use fieldmark_node_core::served::labelling::LabelScope;
use fieldmark_node_core::served::{self, Prediction, RequestOrder, view};
use fieldmark_node_data::{OwnedCell, ReadOptions, alike, column_names, is_json};
use fieldmark_prediction::Signature;
use fieldmark_protocol::machine::Read;
use fieldmark_protocol::{RecordId, ServedId};
use fieldmark_results::traffic::{ServedModel, ServedOutput, request_row};
use fieldmark_tables::{FORMULA_STARTS, ParquetWriter, Table, Values};
use fieldmark_tensors::Datatype;
use serde::Serialize;

use super::{COLUMNS_MAX, ID, Labels, NO_INPUT, cells, columns, record_id, signatures, stored, versions};
use crate::home::now_ms;

/// The column with the version that served a request. It also marks a file as an export.
const MODEL: &str = "attr.fieldmark_model";
const LABEL: &str = "label";
/// The label column if an input is named `label`.
const OTHER_LABEL: &str = "feedback_label";
/// About how much memory the rows of one batch take.
const BATCH_BYTES: usize = 32 << 20;
/// From here on, floating-point numbers skip integers.
const EXACT_MAX: f64 = 9_007_199_254_740_992.0;

/// The format of an export.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Format {
    /// CSV, in which a text that a spreadsheet would run as a formula gets a leading apostrophe.
    Csv,
    /// Parquet, which keeps every text as it is.
    Parquet,
}

/// What is exported.
#[derive(Debug, Clone, Copy)]
pub struct Options {
    /// The format of the file.
    pub format: Format,
    /// Whether requests without a label are left out.
    pub only_labelled: bool,
    /// Whether requests without a stored input get empty cells. Otherwise they are left out, unless no request has an input.
    pub keeps_incomplete: bool,
}

/// What an export holds.
#[derive(Debug, Clone, Default, Serialize)]
pub struct Summary {
    /// The number of rows.
    pub rows: usize,
    /// The number of rows with a label.
    pub labelled: usize,
    /// The versions that served them.
    pub versions: BTreeSet<String>,
    /// All columns, in their order.
    pub columns: Vec<String>,
    /// The input columns.
    pub inputs: Vec<String>,
    /// The label column, if any row has a label.
    pub label: Option<String>,
    /// The number of requests whose input is not exported, by the reason.
    pub without_input: BTreeMap<&'static str, usize>,
    /// The number of those that have no row.
    pub left_out: usize,
    /// The number of ids, inputs and labels that got a leading apostrophe.
    pub escaped: usize,
}

/// Writes the requests to `name` or `name@version`, oldest first. The store must not change meanwhile.
///
/// # Errors
/// No request is selected, CSV would change a class or a category, or the store or the file fails.
pub fn write(
    store: &dyn Read,
    name: &str,
    manifest: &dyn Fn(&RecordId) -> Option<String>,
    options: Options,
    mut file: &File,
) -> anyhow::Result<Summary> {
    let requests = Requests::new(store, name, manifest)?;
    let mut plan = Plan::new(&requests, options)?;
    if plan.requests.is_empty() {
        let which = if options.only_labelled { "labelled " } else { "" };
        return Err(
            CommandError::new("not-found", format!("no {which}requests to '{name}' are stored")).into(),
        );
    }
    let empty = plan.table(&[])?;
    if options.format == Format::Parquet {
        let mut writer = ParquetWriter::new(file, &empty)?;
        plan.each_batch(&requests, &mut |table| Ok(writer.append(table)?))?;
        writer.finish()?;
    } else {
        requests.check_csv()?;
        let header = empty.csv();
        file.write_all(header.as_bytes())?;
        plan.each_batch(&requests, &mut |table| {
            let text = table.csv();
            Ok(file.write_all(text.strip_prefix(header.as_str()).unwrap_or(&text).as_bytes())?)
        })?;
    }
    plan.summary.escaped *= usize::from(options.format == Format::Csv);
    Ok(plan.summary)
}

/// Refuses to register an export, whose rows already have the budget of their traffic. Only the header decides.
///
/// # Errors
/// The table has the column that marks an export.
pub(crate) fn refuse_registration(path: &Path) -> Result<(), CommandError> {
    if is_json(path) || !column_names(path, &ReadOptions::default()).contains(MODEL) {
        return Ok(());
    }
    let message = format!(
        "{}: this is an export of recorded traffic, and registering it would give its rows a second privacy budget; join with \
         --dataset feedback:MODEL instead. Local commands read the file without registration",
        path.display()
    );
    Err(CommandError::new("invalid", message))
}

/// The type of a column. Each can hold the values of those before it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Kind {
    Whole,
    Number,
    Text,
}

/// A value as it is written, with the narrowest type that holds it.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Cell {
    text: String,
    kind: Kind,
}

impl Cell {
    fn text(text: impl Into<String>) -> Self {
        Self {
            text: text.into(),
            kind: Kind::Text,
        }
    }

    /// A number if the text is one. Codes such as `007` and long identifiers stay text.
    fn parsed(text: String) -> Self {
        let is_code = matches!(text.as_bytes(), [b'0', b'0'..=b'9', ..] | [b'+', ..]);
        let kind = match text.parse::<f64>() {
            Ok(number) if !is_code && number.abs() < EXACT_MAX => {
                text.parse::<i64>().map_or(Kind::Number, |_| Kind::Whole)
            }
            _ => Kind::Text,
        };
        Self { text, kind }
    }

    fn number(number: impl std::fmt::Display) -> Self {
        Self {
            text: number.to_string(),
            kind: Kind::Number,
        }
    }

    /// A prediction or a label. A class is a number only if that is written the same way.
    fn target(text: &str, model: &ServedModel) -> Self {
        let cell = Self::parsed(text.to_owned());
        match model.output == ServedOutput::Value || cell.kind == Kind::Whole && !model.labels.is_empty() {
            true => cell,
            false => Self::text(text),
        }
    }

    /// An input of a model. One of single precision gets its shortest form, so that 0.1 does not become 0.10000000149.
    fn input(cell: OwnedCell, is_single: bool) -> Option<Self> {
        Some(match cell {
            OwnedCell::Text(text) => Self::text(text?),
            OwnedCell::Number(number) => match number? {
                #[expect(
                    clippy::cast_possible_truncation,
                    reason = "the value was stored in single precision"
                )]
                number if is_single && number.fract() != 0.0 => Self::number(number as f32),
                number if number.abs() < EXACT_MAX => Self::parsed(number.to_string()),
                number => Self::number(number),
            },
        })
    }
}

/// A column. The order of the variants is that of the file, in which inputs and probabilities keep the order in which they were found.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Column {
    Id,
    Input(String),
    Label,
    Attribute(usize, &'static str),
    Probability(String),
}

impl Column {
    const fn rank(&self) -> (u8, usize) {
        match self {
            Self::Id => (0, 0),
            Self::Input(_) => (1, 0),
            Self::Label => (2, 0),
            Self::Attribute(at, _) => (3, *at),
            Self::Probability(_) => (4, 0),
        }
    }
}

/// The cells of a request. Of the columns without a value, it has only the inputs.
type Row = Vec<(Column, Option<Cell>)>;

/// The stored requests to the versions of a model.
struct Requests<'s> {
    store: &'s dyn Read,
    models: BTreeMap<RecordId, (ServedModel, LabelScope)>,
    signatures: BTreeMap<RecordId, Signature>,
}

impl<'s> Requests<'s> {
    fn new(
        store: &'s dyn Read,
        name: &str,
        manifest: &dyn Fn(&RecordId) -> Option<String>,
    ) -> anyhow::Result<Self> {
        let named = versions(store, name)?;
        let signatures = signatures(named.iter(), manifest);
        let mut models = BTreeMap::new();
        for model in named {
            let scope = Labels::saved(store, &model, now_ms())?.scope;
            models.insert(model.id, (model, scope));
        }
        Ok(Self {
            store,
            models,
            signatures,
        })
    }

    /// Refuses classes and categories that an apostrophe would turn into others.
    fn check_csv(&self) -> Result<(), CommandError> {
        let is_formula = |text: &&String| text.starts_with(FORMULA_STARTS);
        let has_names = |model: &&ServedModel| {
            model
                .labels
                .iter()
                .any(|class| Cell::target(class, model).kind == Kind::Text)
        };
        let classes = self
            .models
            .values()
            .map(|(model, _)| model)
            .filter(has_names)
            .flat_map(|model| &model.labels);
        let inputs = self.signatures.values().flat_map(|signature| &signature.inputs);
        let categories = inputs.flat_map(|input| input.categories.values().flatten());
        match classes.chain(categories).find(is_formula) {
            Some(name) => Err(CommandError::usage(format!(
                "a spreadsheet would run the class or category '{name}' as a formula, and escaping it would change the data; export \
                 to a .parquet file instead"
            ))),
            None => Ok(()),
        }
    }

    /// The inputs of a request, or why a table cannot hold them.
    fn inputs(&self, kept: &Prediction) -> anyhow::Result<Result<Row, &'static str>> {
        let (tensors, _) = stored(self.store, kept)?;
        let column =
            |(name, cell): (String, Option<Cell>)| (name != ID).then_some((Column::Input(name), cell));
        if let Some(named) = tensors.as_deref().and_then(columns::of) {
            let cell =
                |(name, text): (String, String)| (name, (!text.is_empty()).then(|| Cell::parsed(text)));
            return Ok(Ok(named.into_iter().map(cell).filter_map(column).collect()));
        }
        let is_single =
            (tensors.as_ref()).is_some_and(|all| all.iter().all(|tensor| tensor.datatype != Datatype::Fp64));
        let declared = self.signatures.get(&kept.release);
        let declared = declared.map_or(&[][..], |signature| signature.inputs.as_slice());
        let found =
            cells::stored(tensors, kept.input.as_ref()).map_or(Err(NO_INPUT), |own| cells::of(own, declared));
        let cell = |(name, cell): (String, OwnedCell)| (name, Cell::input(cell, is_single));
        Ok(found.map(|found| found.into_iter().map(cell).filter_map(column).collect()))
    }

    /// The row of a request, and why it has no inputs if so.
    fn row(&self, id: &ServedId, is_repeated: bool) -> anyhow::Result<(Row, Option<&'static str>)> {
        let missing = || format!("the request {id} is missing from the store");
        let kept = served::prediction(self.store, id)?.with_context(missing)?;
        let (model, scope) = self.models.get(&kept.release).with_context(missing)?;
        let kept = scope.apply(kept);
        let (mut row, why) = match self.inputs(&kept)? {
            Ok(row) => (row, None),
            Err(why) => (Vec::new(), Some(why)),
        };
        let name = match is_repeated {
            true => format!("{}@{id}", record_id(&kept)),
            false => record_id(&kept),
        };
        row.push((Column::Id, Some(Cell::text(name))));
        row.extend(label(&kept).map(|label| (Column::Label, Some(Cell::target(label, model)))));
        let attributes = attributes(&kept, model).into_iter().enumerate();
        let attributes = attributes.map(|(at, (name, cell))| (Column::Attribute(at, name), cell));
        row.extend(attributes.filter(|(_, cell)| cell.is_some()));
        for (class, probability) in model.labels.iter().zip(&kept.probabilities) {
            row.push((
                Column::Probability(class.clone()),
                Some(Cell::number(probability)),
            ));
        }
        Ok((row, why))
    }
}

/// The label on which `--dataset feedback:NAME` evaluates.
fn label(kept: &Prediction) -> Option<&str> {
    kept.label()
        .filter(|label| !kept.is_marked() && !label.trim().is_empty())
}

fn attributes(kept: &Prediction, model: &ServedModel) -> [(&'static str, Option<Cell>); 9] {
    let time = i64::try_from(kept.at_ms)
        .ok()
        .and_then(|at_ms| jiff::Timestamp::from_millisecond(at_ms).ok());
    let prediction = Some(kept.answer.as_str()).filter(|answer| !answer.is_empty());
    let uncertain = kept.truth.as_ref().filter(|truth| truth.local && !truth.is_mark);
    let mark = kept.correct().filter(|_| kept.is_marked());
    [
        ("attr.time", time.map(|time| Cell::text(format!("{time:.3}")))),
        // The letter keeps a hash of digits from being read as a number.
        (
            "attr.person_id",
            kept.person.map(|person| Cell::text(format!("p{person}"))),
        ),
        ("attr.request_slice", kept.slice.as_deref().map(Cell::text)),
        (MODEL, Some(Cell::text(model.title()))),
        (
            "attr.uncertain_truth",
            uncertain.map(|truth| Cell::target(&truth.label, model)),
        ),
        (
            "attr.marked_correct",
            mark.map(|is_correct| Cell::parsed(u8::from(is_correct).to_string())),
        ),
        (
            "attr.satisfaction",
            kept.rating.map(|rating| Cell::number(rating.satisfaction)),
        ),
        ("attr.comment", kept.comment.as_deref().map(Cell::text)),
        (
            "attr.prediction",
            prediction.map(|answer| Cell::target(answer, model)),
        ),
    ]
}

/// The rows and columns of an export.
#[derive(Default)]
struct Plan {
    /// Oldest first, each with whether a later one has its id.
    requests: Vec<(ServedId, bool)>,
    columns: Vec<(Column, Kind)>,
    places: BTreeMap<Column, usize>,
    summary: Summary,
}

impl Plan {
    fn new(requests: &Requests<'_>, options: Options) -> anyhow::Result<Self> {
        let mut selected = Vec::new();
        view::each(requests.store, |kept| {
            if let Some((_, scope)) = requests.models.get(&kept.release) {
                let kept = scope.apply(kept);
                if !options.only_labelled || label(&kept).is_some() {
                    selected.push(kept.order());
                }
            }
            Ok(())
        })?;
        selected.sort_unstable();
        let mut plan = Self::of_rows(requests, &selected, options.keeps_incomplete)?;
        if plan.requests.is_empty() {
            plan = Self::of_rows(requests, &selected, true)?;
        }
        plan.name_columns();
        Ok(plan)
    }

    /// Reads the newest first, so that its version orders the columns, and it keeps an id that recurs.
    fn of_rows(
        requests: &Requests<'_>,
        selected: &[RequestOrder],
        keeps_incomplete: bool,
    ) -> anyhow::Result<Self> {
        let (mut plan, mut ids) = (Self::default(), HashSet::new());
        for request in selected.iter().rev() {
            let (row, why) = requests.row(&request.id, false)?;
            if let Some(why) = why {
                *plan.summary.without_input.entry(why).or_default() += 1;
            }
            if why.is_some() && !keeps_incomplete {
                plan.summary.left_out += 1;
                continue;
            }
            plan.requests
                .push((request.id, !ids.insert(request_row(&request.id))));
            row.into_iter()
                .try_for_each(|(column, cell)| plan.add(column, cell))?;
        }
        plan.requests.reverse();
        plan.summary.rows = plan.requests.len();
        Ok(plan)
    }

    fn add(&mut self, column: Column, cell: Option<Cell>) -> anyhow::Result<()> {
        let kind = cell.as_ref().map_or(Kind::Whole, |cell| cell.kind);
        match (&column, cell) {
            (Column::Label, _) => self.summary.labelled += 1,
            (Column::Attribute(_, MODEL), Some(cell)) => {
                self.summary.versions.insert(cell.text);
            }
            _ => {}
        }
        if let Some((_, known)) = self.places.get(&column).and_then(|at| self.columns.get_mut(*at)) {
            *known = kind.max(*known);
            return Ok(());
        }
        anyhow::ensure!(
            self.columns.len() < 4 * COLUMNS_MAX,
            "the requests have too many different columns for one table; export one version with NAME@VERSION"
        );
        self.places.insert(column.clone(), self.columns.len());
        self.columns.push((column, kind));
        Ok(())
    }

    fn name_columns(&mut self) {
        self.columns.sort_by_key(|(column, _)| column.rank());
        self.places = self
            .columns
            .iter()
            .map(|(column, _)| column.clone())
            .zip(0..)
            .collect();
        let summary = &mut self.summary;
        for (column, _) in &self.columns {
            let name = match column {
                Column::Id => ID.to_owned(),
                Column::Input(name) => {
                    summary.inputs.push(name.clone());
                    name.clone()
                }
                Column::Label => {
                    let is_taken = summary.inputs.iter().any(|input| alike(input, LABEL));
                    let name = if is_taken { OTHER_LABEL } else { LABEL };
                    summary.label = Some(name.to_owned());
                    name.to_owned()
                }
                Column::Attribute(_, name) => (*name).to_owned(),
                Column::Probability(class) => format!("attr.probability_{class}"),
            };
            summary.columns.push(name);
        }
    }

    fn each_batch(
        &mut self,
        requests: &Requests<'_>,
        visit: &mut dyn FnMut(&Table) -> anyhow::Result<()>,
    ) -> anyhow::Result<()> {
        let (mut rows, mut bytes) = (Vec::new(), 0);
        for (count, (id, is_repeated)) in (1_usize..).zip(&self.requests) {
            let mut texts = vec![None; self.columns.len()];
            bytes += size_of_val(texts.as_slice());
            for (column, cell) in requests.row(id, *is_repeated)?.0 {
                let at = self
                    .places
                    .get(&column)
                    .copied()
                    .context("the stored requests have changed")?;
                let Some(Cell { text, .. }) = cell else { continue };
                let is_text = matches!(self.columns.get(at), Some((_, Kind::Text)));
                self.summary.escaped += usize::from(is_text && text.starts_with(FORMULA_STARTS));
                bytes += text.len();
                if let Some(slot) = texts.get_mut(at) {
                    *slot = Some(text);
                }
            }
            rows.push(texts);
            if bytes >= BATCH_BYTES || count == self.requests.len() {
                visit(&self.table(&std::mem::take(&mut rows))?)?;
                bytes = 0;
            }
        }
        Ok(())
    }

    fn table(&self, rows: &[Vec<Option<String>>]) -> anyhow::Result<Table> {
        let values = |(at, (_, kind)): (usize, &(Column, Kind))| {
            let texts = rows.iter().map(|row| row.get(at).and_then(Option::as_deref));
            match kind {
                Kind::Whole => Values::Whole(texts.map(|text| text?.parse().ok()).collect()),
                Kind::Number => Values::Number(texts.map(|text| text?.parse().ok()).collect()),
                Kind::Text => Values::Text(texts.map(|text| text.map(str::to_owned)).collect()),
            }
        };
        let names = self.summary.columns.iter().cloned();
        Ok(Table::new(
            names.zip(self.columns.iter().enumerate().map(values)).collect(),
        )?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_texts_that_a_number_can_replace_are_numbers() {
        for (text, kind) in [
            ("-1", Kind::Whole),
            ("0", Kind::Whole),
            ("0.50", Kind::Number),
            ("007", Kind::Text),
            ("+4930123", Kind::Text),
            ("12345678901234567890", Kind::Text),
            ("NaN", Kind::Text),
            ("inf", Kind::Text),
        ] {
            assert_eq!(Cell::parsed(text.to_owned()).kind, kind, "{text}");
        }
    }

    #[test]
    fn a_single_precision_input_is_written_as_it_was_sent() {
        let written = |number: f64, is_single| {
            Cell::input(OwnedCell::Number(Some(number)), is_single)
                .unwrap()
                .text
        };
        assert_eq!(written(f64::from(0.1_f32), true), "0.1");
        assert_eq!(written(f64::from(0.1_f32), false), "0.10000000149011612");
        assert_eq!(written(123_456_789.0, true), "123456789");
    }

    #[test]
    fn an_export_is_not_registered() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("rows.csv");
        for (column, is_refused) in [(MODEL, true), ("model", false)] {
            std::fs::write(
                &path,
                format!("record_id,age,label,{column}\na,30,yes,m@1.0.0\nb,40,no,m@1.0.0\n"),
            )
            .unwrap();
            assert_eq!(refuse_registration(&path).is_err(), is_refused, "{column}");
        }
    }
}
