//! A table in several files, read one after the other as if they were one. Columns are matched by name.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use crate::error::{DataError, Location, shortened};
use crate::folder::{Folder, listed};
use crate::partitions;
use crate::projection::Projection;
use crate::table::{Cell, Cells, Declared, Table};

/// Opens a part; the names are those of the first, where one was opened before.
pub(crate) type Open = Box<dyn Fn(&Path, Option<&[String]>) -> Result<Box<dyn Table>, DataError>>;

/// The rows of all parts.
pub(crate) struct Parts {
    root: PathBuf,
    files: Vec<PathBuf>,
    open: Open,
    /// The columns of the files and the numeric partition keys, in the order of the schema, and then the other partition keys.
    names: Vec<String>,
    /// The partition keys and values of the current part.
    partition: Vec<(String, String)>,
    declared: Vec<Declared>,
    notes: Vec<String>,
    part: Box<dyn Table>,
    /// The number of the current part, from 0, and where it has the columns.
    at: usize,
    places: Vec<Option<usize>>,
    /// The columns that a part may lack.
    optional: BTreeSet<String>,
    hasher: blake3::Hasher,
    ended: bool,
}

impl Parts {
    /// Opens all parts once, to see that they have the same columns, apart from those of a schema.
    pub(crate) fn new(folder: Folder, open: Open) -> Result<Self, DataError> {
        let (path, files, mut notes) = (folder.path, folder.parts, folder.notes);
        let optional = BTreeSet::from_iter(folder.schema.iter().cloned());
        let open = projected(open, folder.schema.clone());
        let mut opened = files.iter().enumerate().filter_map(|(at, file)| {
            let part = open_filled(&open, file, None).transpose()?;
            Some(part.map(|part| (at, file, part)))
        });
        let Some((at, first, part)) = opened.next().transpose()? else {
            return Err(DataError::Empty { path });
        };
        notes.extend(part.skipped());
        let mut columns = Columns::of(&*part);
        for file in files.iter().skip(at + 1) {
            let header = optional.is_empty().then_some(columns.names.as_slice());
            if let Some(part) = open_filled(&open, file, header)? {
                columns.add(&*part, &optional, (file, first))?;
                // With a schema, only later parts may have a column that cannot be read.
                let mut own = part.skipped();
                own.retain(|note| !optional.is_empty() && !notes.contains(note));
                notes.extend(own);
            }
        }
        let partition = partitions::values(&path, first);
        for (key, _) in partition.iter().filter(|(key, _)| folder.numeric.contains(key)) {
            if !columns.names.contains(key) {
                columns.names.push(key.clone());
                columns.declared.push(Declared::Partition);
            }
        }
        notes.extend(columns.sort_by_schema(&folder.schema));
        let Columns {
            mut names,
            mut declared,
            ..
        } = columns;
        let places = match optional.is_empty() {
            true => (0..names.len()).map(Some).collect(),
            false => places(&names, part.names(), &optional, (first, first))?,
        };
        for (key, _) in &partition {
            notes.push(format!(
                "reading all partitions by '{}' as one table",
                shortened(key)
            ));
            if !names.contains(key) {
                names.push(key.clone());
                // Its position among the features is unknown, so models get it only by name.
                declared.push(Declared::Index);
            }
        }
        Ok(Self {
            root: path,
            partition,
            places,
            optional,
            files,
            open,
            names,
            declared,
            notes,
            part,
            at,
            hasher: blake3::Hasher::new(),
            ended: false,
        })
    }

    /// Goes to the next part, or to the end after the last.
    fn next_part(&mut self) -> Result<(), DataError> {
        self.hasher.update(self.part.version()?.as_bytes());
        for (key, value) in &self.partition {
            self.hasher.update(blake3::hash(key.as_bytes()).as_bytes());
            self.hasher.update(blake3::hash(value.as_bytes()).as_bytes());
        }
        let stored = self.names.get(..self.places.len()).unwrap_or_default();
        let previous = self.files.get(self.at).unwrap_or(&self.root);
        for (at, file) in self.files.iter().enumerate().skip(self.at + 1) {
            if let Some(part) = open_filled(&self.open, file, self.optional.is_empty().then_some(stored))? {
                self.places = places(stored, part.names(), &self.optional, (file, previous))?;
                self.partition = partitions::values(&self.root, file);
                self.part = part;
                self.at = at;
                return Ok(());
            }
        }
        self.ended = true;
        Ok(())
    }

    /// Where the current part has a column.
    fn place(&self, column: usize) -> Option<usize> {
        *self.places.get(column)?
    }

    /// A place among all parts.
    fn placed(&self, location: Location) -> Location {
        match self.files.as_slice() {
            [_] => location,
            _ => location.in_part(self.at as u64 + 1),
        }
    }
}

/// Makes `open` leave out the columns that a schema lacks, such as the `_change_type` of a change data feed.
fn projected(open: Open, schema: Vec<String>) -> Open {
    if schema.is_empty() {
        return open;
    }
    Box::new(move |file: &Path, names: Option<&[String]>| {
        Ok(Box::new(Projection::of_schema(file, open(file, names)?, &schema)?) as Box<dyn Table>)
    })
}

/// Opens a part; `None` if it has no columns, as when a job had no rows for it.
fn open_filled(
    open: &Open,
    file: &Path,
    names: Option<&[String]>,
) -> Result<Option<Box<dyn Table>>, DataError> {
    if file.metadata().is_ok_and(|about| about.len() == 0) {
        return Ok(None);
    }
    match open(file, names) {
        Err(DataError::Empty { .. }) => Ok(None),
        opened => opened.map(|part| Some(part).filter(|part| !part.names().is_empty())),
    }
}

/// The columns of the parts that were opened.
struct Columns {
    names: Vec<String>,
    declared: Vec<Declared>,
    /// Those that some part lacks.
    uneven: BTreeSet<String>,
}

impl Columns {
    fn of(part: &dyn Table) -> Self {
        Self {
            names: part.names().to_vec(),
            declared: (0..part.names().len())
                .map(|column| part.declared(column))
                .collect(),
            uneven: BTreeSet::new(),
        }
    }

    /// `files` are that of the part, and the first.
    fn add(
        &mut self,
        part: &dyn Table,
        optional: &BTreeSet<String>,
        files: (&Path, &Path),
    ) -> Result<(), DataError> {
        let known = BTreeSet::from_iter(self.names.iter().filter(|name| optional.contains(*name)).cloned());
        for (column, name) in part.names().iter().enumerate() {
            if optional.contains(name) && !known.contains(name) {
                self.names.push(name.clone());
                self.declared.push(part.declared(column));
                self.uneven.insert(name.clone());
            }
        }
        let places = places(&self.names, part.names(), optional, files)?;
        for ((name, declared), place) in self.names.iter().zip(&mut self.declared).zip(places) {
            match place {
                None => _ = self.uneven.insert(name.clone()),
                // What the parts do not agree on is looked at.
                Some(place) if *declared != part.declared(place) => *declared = Declared::Texts,
                Some(_) => {}
            }
        }
        Ok(())
    }

    /// Gives the columns the order of the schema, because some models take them by position. Returns a note if the parts differ.
    fn sort_by_schema(&mut self, schema: &[String]) -> Option<String> {
        let order = BTreeMap::from_iter(schema.iter().zip(0_usize..));
        let mut columns = Vec::from_iter(self.names.drain(..).zip(self.declared.drain(..)));
        columns.sort_by_key(|(name, _)| order.get(name).copied().unwrap_or(usize::MAX));
        (self.names, self.declared) = columns.into_iter().unzip();
        self.uneven.first()?;
        Some(format!(
            "columns that were added to the table are read as missing values in its older files: {}",
            listed(&Vec::from_iter(self.uneven.iter().cloned()))
        ))
    }
}

/// Where a part with the columns `found` has those of the table. It may lack `optional` ones.
fn places(
    names: &[String],
    found: &[String],
    optional: &BTreeSet<String>,
    (file, first): (&Path, &Path),
) -> Result<Vec<Option<usize>>, DataError> {
    let mut positions = BTreeMap::new();
    for (at, name) in found.iter().enumerate() {
        positions.entry(name).or_insert(at);
    }
    let places = Vec::from_iter(names.iter().map(|name| positions.get(name).copied()));
    let known: BTreeSet<&String> = names.iter().collect();
    let is_lacking = |name: &&String| !positions.contains_key(name) && !optional.contains(*name);
    let other = found.iter().find(|name| !known.contains(name));
    let other = other.or_else(|| names.iter().find(is_lacking));
    if other.is_none() && places.iter().flatten().count() == found.len() {
        return Ok(places);
    }
    let detail = format!(
        "its columns differ from those of {}: only one of them has the column '{}'; give all files \
         the same header, or export the table as one file",
        first.display(),
        shortened(other.map_or("", String::as_str))
    );
    Err(DataError::options(file, detail))
}

impl Cells for Parts {
    fn dtype(&self, column: usize) -> Option<&'static str> {
        self.place(column).and_then(|place| self.part.dtype(place))
    }

    fn cell(&self, column: usize) -> Cell<'_> {
        if let Some(place) = self.place(column) {
            return self.part.cell(place);
        }
        match self
            .partition
            .iter()
            .find(|(key, _)| self.names.get(column) == Some(key))
        {
            Some((_, value)) if value.is_empty() => Cell::Missing,
            Some((_, value)) if self.declared(column) == Declared::Partition => numeric(value),
            Some((_, value)) => Cell::Text(value),
            None => Cell::Missing,
        }
    }
}

/// A numeric partition value, which has a decimal point whatever `--decimal` says.
fn numeric(value: &str) -> Cell<'_> {
    let number = || value.parse().map(Cell::Number);
    value
        .parse()
        .map(Cell::Integer)
        .or_else(|_| number())
        .unwrap_or(Cell::Text(value))
}

impl Table for Parts {
    fn names(&self) -> &[String] {
        &self.names
    }

    fn declared(&self, column: usize) -> Declared {
        self.declared.get(column).copied().unwrap_or(Declared::Texts)
    }

    fn advance(&mut self) -> Option<Result<Location, DataError>> {
        while !self.ended {
            match self.part.advance() {
                Some(row) => {
                    let row = row.map(|location| self.placed(location));
                    return Some(row.map_err(|error| error.moved(|location| self.placed(location))));
                }
                None => {
                    if let Err(error) = self.next_part() {
                        self.ended = true;
                        return Some(Err(error));
                    }
                }
            }
        }
        None
    }

    fn version(&mut self) -> Result<String, DataError> {
        Ok(self.hasher.finalize().to_hex().to_string())
    }

    fn written(&self) -> Option<(&'static str, char)> {
        self.part.written()
    }

    fn json(&self, column: usize) -> Option<serde_json::Value> {
        self.part.json(self.place(column)?)
    }

    fn skipped(&self) -> Vec<String> {
        self.notes.clone()
    }

    fn left_out(&self) -> &[String] {
        self.part.left_out()
    }

    fn classes(&self, column: usize) -> &[String] {
        self.place(column).map_or(&[], |place| self.part.classes(place))
    }

    fn has_pictures(&self) -> bool {
        self.part.has_pictures()
    }

    fn picture(&self) -> Option<&[u8]> {
        self.part.picture()
    }

    fn blamed(&self, error: DataError) -> DataError {
        match self.files.get(self.at) {
            Some(file) => error.in_file(file),
            None => error,
        }
    }
}
