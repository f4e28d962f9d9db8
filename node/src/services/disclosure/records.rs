//! The records of a dataset as the search reads them: those of its current version, and then any that only earlier versions had.

use fieldmark_node_data::{DataError, DatasetFile};

use super::again;
use super::earlier::Earlier;
use super::probe::{Cell, Names, Row, UNNAMED, keyed_hash};

/// One record of any version.
pub(super) struct Record<'a> {
    /// A keyed hash of its person, or else of its id, so that the versions of one record count as one person.
    pub(super) person: u64,
    /// Its values, with its label and group, which a copy may have as ordinary columns.
    pub(super) row: Row<'a>,
}

/// Records that can be read several times.
pub(super) struct Records<'a> {
    file: &'a DatasetFile,
    names: Names,
    earlier: &'a [Earlier],
    secret: &'a [u8; 32],
}

impl<'a> Records<'a> {
    pub(super) fn new(
        file: &'a DatasetFile,
        earlier: &'a [Earlier],
        secret: &'a [u8; 32],
    ) -> Result<Self, DataError> {
        Ok(Self {
            names: Names::of(file)?,
            file,
            earlier,
            secret,
        })
    }

    /// The columns of all versions. A name may repeat.
    pub(super) fn names(&self) -> impl Iterator<Item = &String> {
        self.names
            .all()
            .chain(self.earlier.iter().flat_map(|version| &version.names))
    }

    /// Passes each record to `visit`.
    pub(super) fn each(&self, mut visit: impl FnMut(&Record<'_>)) -> Result<(), DataError> {
        for source in again(self.file)?.records_with(self.secret)? {
            let source = source?;
            let mut row = self.names.row(&source);
            for text in source.group.iter().chain([&source.target.to_string()]) {
                row.extend(Cell::parse(text).map(|cell| (UNNAMED, cell)));
            }
            let person = match &source.person {
                Some(person) => keyed_hash(self.secret, person.as_bytes()),
                None => keyed_hash(self.secret, source.record_id.as_bytes()),
            };
            visit(&Record { person, row });
        }
        for version in self.earlier {
            version.each(&mut visit);
        }
        Ok(())
    }
}
