//! A table in several files, read one after the other as if they were one. Columns are matched by name.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use crate::error::{DataError, Location, shortened};
use crate::folder::Folder;
use crate::partitions;
use crate::table::{Cell, Cells, Declared, Table};

/// Opens a part; the names are those of the first, where one was opened before.
pub(crate) type Open = Box<dyn Fn(&Path, Option<&[String]>) -> Result<Box<dyn Table>, DataError>>;

/// The rows of all parts.
pub(crate) struct Parts {
    root: PathBuf,
    files: Vec<PathBuf>,
    open: Open,
    /// The columns of the files, then the partition keys that are not among them.
    names: Vec<String>,
    /// The partition keys and values of the current part.
    partition: Vec<(String, String)>,
    declared: Vec<Declared>,
    notes: Vec<String>,
    part: Box<dyn Table>,
    /// The number of the current part, from 0, and where it has the columns.
    at: usize,
    places: Vec<usize>,
    hasher: blake3::Hasher,
    ended: bool,
}

impl Parts {
    /// Opens all parts once, to see that they have the same columns.
    pub(crate) fn new(folder: Folder, open: Open) -> Result<Self, DataError> {
        let (path, files, mut notes) = (folder.path, folder.parts, folder.notes);
        let mut opened = files.iter().enumerate().filter_map(|(at, file)| {
            let part = open_filled(&open, file, None).transpose()?;
            Some(part.map(|part| (at, file, part)))
        });
        let Some((at, first, part)) = opened.next().transpose()? else {
            return Err(DataError::Empty { path });
        };
        let mut names = part.names().to_vec();
        notes.extend(part.skipped());
        let mut declared: Vec<Declared> = (0..names.len()).map(|column| part.declared(column)).collect();
        for file in files.iter().skip(at + 1) {
            let Some(part) = open_filled(&open, file, Some(&names))? else {
                continue;
            };
            let places = places(file, &names, part.names(), first)?;
            for (declared, place) in declared.iter_mut().zip(places) {
                // What the parts do not agree on is looked at.
                if *declared != part.declared(place) {
                    *declared = Declared::Texts;
                }
            }
        }
        let (stored, partition) = (names.len(), partitions::values(&path, first));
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
            places: (0..stored).collect(),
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
            if let Some(part) = open_filled(&self.open, file, Some(stored))? {
                self.places = places(file, stored, part.names(), previous)?;
                self.partition = partitions::values(&self.root, file);
                self.part = part;
                self.at = at;
                return Ok(());
            }
        }
        self.ended = true;
        Ok(())
    }

    /// A place among all parts.
    fn placed(&self, location: Location) -> Location {
        match self.files.as_slice() {
            [_] => location,
            _ => location.in_part(self.at as u64 + 1),
        }
    }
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

/// Where a part has the columns of the first.
fn places(file: &Path, names: &[String], found: &[String], first: &Path) -> Result<Vec<usize>, DataError> {
    let mut positions = BTreeMap::new();
    for (at, name) in found.iter().enumerate() {
        positions.entry(name).or_insert(at);
    }
    let place = |name: &String| positions.get(name).copied();
    let places: Option<Vec<usize>> = names.iter().map(place).collect();
    places.filter(|_| names.len() == found.len()).ok_or_else(|| {
        let known: BTreeSet<&String> = names.iter().collect();
        let other = found.iter().find(|name| !known.contains(name));
        let other = other.or_else(|| names.iter().find(|name| !positions.contains_key(name)));
        let detail = format!(
            "its columns differ from those of {}: only one of them has the column '{}'; give all files \
             the same header, or export the table as one file",
            first.display(),
            shortened(other.map_or("", String::as_str))
        );
        DataError::options(file, detail)
    })
}

impl Cells for Parts {
    fn is_single_precision(&self, column: usize) -> bool {
        (self.places.get(column)).is_some_and(|place| self.part.is_single_precision(*place))
    }

    fn cell(&self, column: usize) -> Cell<'_> {
        if let Some(place) = self.places.get(column) {
            return self.part.cell(*place);
        }
        match self
            .partition
            .iter()
            .find(|(key, _)| self.names.get(column) == Some(key))
        {
            Some((_, value)) if !value.is_empty() => Cell::Text(value),
            _ => Cell::Missing,
        }
    }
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
        self.part.json(*self.places.get(column)?)
    }

    fn skipped(&self) -> Vec<String> {
        self.notes.clone()
    }

    fn left_out(&self) -> &[String] {
        self.part.left_out()
    }

    fn classes(&self, column: usize) -> &[String] {
        self.places
            .get(column)
            .map_or(&[], |place| self.part.classes(*place))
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
