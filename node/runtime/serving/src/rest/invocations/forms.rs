//! The forms of a request, as MLflow's scoring server reads them (`mlflow/pyfunc/scoring_server`), and those that pandas writes.

use serde_json::value::RawValue;

use super::json::{Members, standard, while_elements};
use super::rows::{Reader, Rows, identifier};
use crate::table::{listed, memory};
use crate::{Cell, Failure, Layout, Parameter, Request, Table, persons};

const HEADER_BYTES_MAX: usize = 2 << 20;
const BYTE_ORDER_MARK: &[u8] = b"\xef\xbb\xbf";
/// MLflow's keys for the data, of which a request has one.
const DATA_KEYS: [&str; 4] = ["dataframe_records", "dataframe_split", "inputs", "instances"];
pub(super) const FORMS: &str = r#"send a list of records such as [{"column": value}], or an object with one of "dataframe_records", "dataframe_split", "inputs" and "instances"; in pandas, use to_json(orient="records") or to_json(orient="split")"#;

/// What a request has besides its rows.
#[derive(Default)]
pub(super) struct Envelope {
    /// With its id, slice and person.
    pub(super) request: Request,
    /// The `params` that are set.
    pub(super) params: Vec<String>,
    pub(super) layout: Layout,
    pub(super) warnings: Vec<String>,
}

/// Reads a body of `application/json`.
pub(super) fn json(table: &dyn Table, body: &[u8]) -> Result<(Envelope, Rows), Failure> {
    let json = standard(body.strip_prefix(BYTE_ORDER_MARK).unwrap_or(body));
    let mut parser = Parser {
        reader: Reader::new(table),
        json: &json,
    };
    if json.trim_ascii_start().starts_with(b"[") {
        parser.list(&json)?;
        return Ok((Envelope::default(), parser.reader.finish()?));
    }
    let mut members: Members<'_> = parser.parse(&json)?;
    let data = Vec::from_iter(
        DATA_KEYS
            .iter()
            .filter_map(|key| Some((*key, members.take(key)?))),
    );
    let mut layout = Layout::Frame;
    match data.as_slice() {
        [] => parser.split(&mut members)?,
        [("dataframe_split", split)] => parser.split(&mut parser.parse(bytes(split))?)?,
        [("dataframe_records", records)] => parser.list(bytes(records))?,
        [(_, inputs)] => {
            parser.inputs(inputs)?;
            layout = Layout::Tensors;
        }
        _ => return Err(unknown_form()),
    }
    let envelope = parser.envelope(members)?;
    Ok((Envelope { layout, ..envelope }, parser.reader.finish()?))
}

/// Reads a body of `text/csv`, whose first line has the column names.
pub(super) fn csv(table: &dyn Table, body: &[u8]) -> Result<(Envelope, Rows), Failure> {
    let unreadable = |error: csv::Error| Failure::invalid(format_args!("invalid request: {error}"));
    let mut lines = csv::ReaderBuilder::new().flexible(true).from_reader(body);
    let names = lines.headers().map_err(unreadable)?;
    // pandas writes its index as a first column without a name.
    let skipped = usize::from(names.len() > 1 && names.get(0) == Some(""));
    let mut reader = Reader::new(table);
    let names = names.iter().skip(skipped).take(super::rows::WIDTH_MAX + 1);
    reader.name(names.map(str::to_owned).collect())?;
    let mut line = csv::StringRecord::new();
    while lines.read_record(&mut line).map_err(unreadable)? {
        reader.push(line.iter().skip(skipped).map(|cell| Cell::Text(cell.to_owned())))?;
    }
    Ok((Envelope::default(), reader.finish()?))
}

struct Parser<'t, 'j> {
    reader: Reader<'t>,
    /// The whole document.
    json: &'j [u8],
}

impl<'j> Parser<'_, 'j> {
    fn unreadable(&self, error: &serde_json::Error) -> Failure {
        let cause = persons::unreadable(self.json, error).message;
        Failure::invalid(format_args!("invalid request: {cause:.300}; {FORMS}"))
    }

    fn parse<T: serde::Deserialize<'j>>(&self, part: &'j [u8]) -> Result<T, Failure> {
        serde_json::from_slice(part).map_err(|error| self.unreadable(&error))
    }

    /// Reads a list of records, of lists, or of single values.
    fn list(&mut self, list: &'j [u8]) -> Result<(), Failure> {
        let named = self.reader.name_by_records(list);
        let read = named.and_then(|()| self.reader.read(list));
        read.map_err(|error| self.reader.failure().unwrap_or_else(|| self.unreadable(&error)))
    }

    /// Reads and removes the members of a split table.
    fn split(&mut self, members: &mut Members<'j>) -> Result<(), Failure> {
        members.take("index");
        let data = members.take("data").ok_or_else(unknown_form)?;
        if let Some(columns) = members.take("columns").map(bytes) {
            if columns.len() > HEADER_BYTES_MAX {
                return Err(Failure::too_large(columns.len(), HEADER_BYTES_MAX).within("'columns':"));
            }
            // pandas writes the names 0, 1, … as numbers.
            let names = self.parse::<Vec<Cell>>(columns)?.into_iter();
            self.reader
                .name(names.map(|name| identifier(name).unwrap_or_default()).collect())?;
        }
        self.list(bytes(data))
    }

    /// Reads `inputs` or `instances`: a list, an object of columns, one record, or one value.
    fn inputs(&mut self, inputs: &'j RawValue) -> Result<(), Failure> {
        match bytes(inputs) {
            list @ [b'[', ..] => self.list(list),
            object @ [b'{', ..] => match self.parse::<Members<'j>>(object)?.0.as_slice() {
                [(name, tensor)] if self.reader.is_input(name) && is_list(tensor) => self.list(bytes(tensor)),
                columns => self.columns(columns),
            },
            value => self.reader.push([self.parse(value)?].into_iter()),
        }
    }

    /// Reads lists of equal length. As in pandas, a single value is repeated for every row.
    fn columns(&mut self, members: &[(String, &'j RawValue)]) -> Result<(), Failure> {
        self.reader
            .name(members.iter().map(|(name, _)| name.clone()).collect())?;
        let (mut columns, mut rows) = (Vec::new(), None);
        for (at, (name, values)) in members
            .iter()
            .enumerate()
            .filter(|(at, _)| self.reader.is_read(*at))
        {
            let cells = match is_list(values) {
                true => self.column(values)?,
                false => vec![self.parse(bytes(values))?],
            };
            if is_list(values) && *rows.get_or_insert(cells.len()) != cells.len() {
                return Err(Failure::invalid(format_args!(
                    "column {} has {} values, but the columns before it have {}",
                    listed(&[name.as_str()]),
                    cells.len(),
                    rows.unwrap_or_default()
                )));
            }
            columns.push((at, cells));
        }
        for row in 0..rows.unwrap_or(1) {
            let cells = columns.iter_mut().map(|(at, cells)| match cells.as_mut_slice() {
                [only] => (*at, only.clone()),
                cells => (*at, cells.get_mut(row).map(std::mem::take).unwrap_or_default()),
            });
            self.reader.push_at(cells)?;
        }
        Ok(())
    }

    /// The cells of a list with the shape `[ROWS]` or `[ROWS, 1]`.
    fn column(&self, values: &'j RawValue) -> Result<Vec<Cell>, Failure> {
        let (mut cells, mut read) = (Vec::new(), Ok(()));
        let visited = while_elements(bytes(values), |value| {
            let cell = match is_list(value) {
                true => Ok(self
                    .parse(bytes(value))
                    .map_or(Cell::Nested, |[only]: [Cell; 1]| only)),
                false => self.parse(bytes(value)),
            };
            let fits = memory(cells.len() + 1, self.reader.width());
            read = fits.and(cell).map(|cell| cells.push(cell));
            read.is_ok()
        });
        visited.map_err(|error| self.unreadable(&error))?;
        read.map(|()| cells)
    }

    /// Reads the members that remain beside the data. MLflow ignores those that it does not know.
    fn envelope(&self, mut members: Members<'j>) -> Result<Envelope, Failure> {
        let mut envelope = Envelope::default();
        for name in ["id", "slice", persons::PARAMETER] {
            let Some(value) = members.take(name) else {
                continue;
            };
            let wrong = || Failure::invalid(format_args!("'{name}' must be a string or a whole number"));
            let value = identifier(self.parse(bytes(value))?).ok_or_else(wrong)?;
            match name {
                "id" => envelope.request.id = value,
                _ => drop(
                    envelope
                        .request
                        .parameters
                        .insert(name.to_owned(), Parameter::Text(value)),
                ),
            }
        }
        if let Some(params) = members.take("params") {
            let Members(params) = self.parse(bytes(params))?;
            let set = params.into_iter().filter(|(_, value)| is_set(value));
            envelope.params = set.map(|(name, _)| name).collect();
        }
        let ignored = members.0.iter().map(|(name, _)| name).chain(&envelope.params);
        let ignored = Vec::from_iter(ignored.map(String::as_str));
        if !ignored.is_empty() {
            envelope.warnings = vec![format!("these keys or params are ignored: {}", listed(&ignored))];
        }
        Ok(envelope)
    }
}

fn bytes(value: &RawValue) -> &[u8] {
    value.get().as_bytes()
}

fn is_list(value: &RawValue) -> bool {
    value.get().starts_with('[')
}

/// Whether a parameter is anything but null, false, 0 or a list of zeros, which are the defaults of XGBoost's.
fn is_set(value: &RawValue) -> bool {
    let is_zero = value.get().bytes().all(|byte| b"[], 0.".contains(&byte));
    !is_zero && !["null", "false"].contains(&value.get())
}

fn unknown_form() -> Failure {
    Failure::invalid(format_args!("invalid request: {FORMS}"))
}
