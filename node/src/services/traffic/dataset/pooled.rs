//! The labelled requests of a model's request pool as a table, which a join with `--dataset feedback:MODEL` registers.
//!
//! The task fixes the columns, and each request is converted alone, so none changes the header or another's row. That rules out the
//! traffic store and the parent module's `Selection`. The file lasts only for the join, because tasks read the dataset's snapshot.
//! `docs/explanation/privacy-traffic.md` has the argument.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::fs::{File, OpenOptions};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};

use anyhow::Context as _;
use fieldmark_api::datasets::{is_traffic_dataset, is_traffic_snapshot, traffic_file};
use fieldmark_api::traffic_rate::TrafficRate;
use fieldmark_node_core::io::CommandError;
use fieldmark_node_core::privacy::datasets;
use fieldmark_node_core::series::snapshots::Unit;
use fieldmark_node_core::served::{self, Prediction, request_pool};
use fieldmark_node_data::{HASHED_PREFIX, OwnedCell as Cell, ReadOptions, alike};
use fieldmark_prediction::Signature;
use fieldmark_protocol::machine::{Read, StoreError};
use fieldmark_protocol::{PersonId, RecordId};
use fieldmark_results::traffic::{ServedModel, request_row};
use fieldmark_tensors::packed;

use super::{CLEAN, FILE_PREFIX, ID, PERSON, cells, columns, remove_stale, signatures, strip};

const SLICE: &str = "slice";

/// What a snapshot holds. No request has a say in it.
#[derive(Debug, Clone)]
pub struct Layout {
    /// The name of the request pool.
    pub pool: String,
    /// The fraction of its requests that is read.
    pub rate: TrafficRate,
    /// Requests that were stored before this time have expired.
    pub after_ms: u64,
    /// Which requests become rows.
    pub unit: Unit,
    /// The input columns.
    pub columns: Vec<String>,
    /// The slices of the task.
    pub slices: Vec<String>,
}

/// What became of the labelled requests.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Counts {
    /// The number of rows.
    pub rows: usize,
    /// The number of requests that the unit excludes.
    pub outside_unit: usize,
    /// The number of requests without an input that fits the columns.
    pub unusable: usize,
}

/// The file of a snapshot. It is locked while it exists, and deleted when this is dropped.
#[derive(Debug)]
pub struct StagedFile {
    path: PathBuf,
    file: File,
}

impl StagedFile {
    /// Creates the file for a dataset in a data directory.
    ///
    /// # Errors
    /// Another join has it, or it cannot be created.
    pub fn create(data_dir: &Path, dataset: &str) -> anyhow::Result<Self> {
        remove_stale(data_dir);
        let path = data_dir.canonicalize()?.join(traffic_file(dataset));
        let created = OpenOptions::new()
            .write(true)
            .create_new(true)
            .mode(0o600)
            .open(&path);
        let file = match created {
            Err(error) if error.kind() == std::io::ErrorKind::AlreadyExists => {
                let message = "another join is reading this traffic; try again when it has ended";
                return Err(CommandError::new("conflict", message).into());
            }
            created => created.with_context(|| format!("cannot create {}", path.display()))?,
        };
        file.lock()?;
        Ok(Self { path, file })
    }

    /// Its absolute path.
    #[must_use]
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Writes the rows, in the order of their hashed ids. `manifest` looks up that of a release. The store must not change meanwhile.
    ///
    /// # Errors
    /// The pool no longer holds every request at the rate, or the store or the file fails.
    pub fn write(
        &self,
        store: &dyn Read,
        layout: &Layout,
        manifest: &dyn Fn(&RecordId) -> Option<String>,
    ) -> anyhow::Result<Counts> {
        let firsts = first_requests(store, layout)?;
        let mut versions = BTreeMap::new();
        let mut writer = csv::Writer::from_writer(&self.file);
        let mut written = writer.write_record(layout.header());
        let mut counts = Counts::default();
        request_pool::each(
            store,
            &layout.pool,
            layout.rate,
            layout.after_ms,
            |kept, input| {
                if label(&kept).is_none() || written.is_err() {
                    return Ok(());
                } else if !is_in_unit(layout.unit, &kept, &firsts) {
                    counts.outside_unit += 1;
                    return Ok(());
                }
                let version = match versions.entry(kept.release) {
                    Entry::Occupied(known) => known.into_mut(),
                    Entry::Vacant(new) => new.insert(Version::read(store, &kept.release, manifest)?),
                };
                match version.as_ref().and_then(|own| layout.row(&kept, input, own)) {
                    Some(row) => {
                        counts.rows += 1;
                        written = writer.write_record(row);
                    }
                    None => counts.unusable += 1,
                }
                Ok(())
            },
        )??;
        written?;
        writer.flush()?;
        Ok(counts)
    }
}

impl Drop for StagedFile {
    fn drop(&mut self) {
        // What remains is no longer locked, so `remove_stale` deletes it.
        let _ = std::fs::remove_file(&self.path);
    }
}

impl Layout {
    /// States the roles of the file's columns, so that the reader detects none.
    pub fn state_roles(&self, options: &mut ReadOptions) {
        options.id = Some(self.free_name(ID));
        options.label = Some(self.label_column());
        options.person = self.person_column();
        options.no_person = options.person.is_none();
    }

    fn free_name(&self, name: &str) -> String {
        match self.columns.iter().any(|column| alike(column, name)) {
            true => format!("feedback_{name}"),
            false => name.to_owned(),
        }
    }

    fn label_column(&self) -> String {
        self.free_name("label")
    }

    fn person_column(&self) -> Option<String> {
        (self.unit == Unit::Persons).then(|| self.free_name(PERSON))
    }

    fn has_slices(&self) -> bool {
        self.slices.len() > 1 && self.free_name(SLICE) == SLICE
    }

    fn header(&self) -> Vec<String> {
        let mut names = vec![self.free_name(ID), self.label_column()];
        names.extend(self.person_column());
        names.extend(self.has_slices().then(|| SLICE.to_owned()));
        names.extend_from_slice(&self.columns);
        names
    }

    /// The row of a request, from nothing but that request and the version that served it.
    fn row(&self, kept: &Prediction, input: Vec<u8>, version: &Version) -> Option<Vec<String>> {
        let own = version.cells(kept, input)?;
        let index = kept.label_index(&version.model.labels);
        let mut row = vec![
            // The letter keeps a hash of digits from being read as a number.
            format!("r{}", hex::encode(request_row(&kept.request_id))),
            index.map_or(label(kept)?.to_owned(), |index| index.to_string()),
        ];
        if self.unit == Unit::Persons {
            row.push(format!("{HASHED_PREFIX}{}", kept.person?));
        }
        if self.has_slices() {
            let slice = kept.slice.as_deref().unwrap_or_default();
            let known = self.slices.iter().find(|own| own.eq_ignore_ascii_case(slice));
            row.push(known.map_or(CLEAN, String::as_str).to_owned());
        }
        for (at, column) in self.columns.iter().enumerate() {
            let in_place = own.get(at).filter(|(name, _)| name == column);
            let exact = in_place.or_else(|| own.iter().find(|(name, _)| name == column));
            let similar = exact.or_else(|| own.iter().find(|(name, _)| alike(name, column)));
            // A log or a contract may give the only text any name.
            let only = own.first().filter(|(name, _)| {
                own.len() == 1 && self.columns.len() == 1 && (name == cells::TEXT || column == cells::TEXT)
            });
            row.push(similar.or(only)?.1.clone());
        }
        // A reader would take the whole file for binary.
        row.iter().all(|cell| !cell.contains('\0')).then_some(row)
    }
}

/// Refuses to register a snapshot's file under another name, or another file under a snapshot's. The name decides its budget.
///
/// # Errors
/// The store fails. The inner error is the refusal.
pub(crate) fn check_name(
    store: &dyn Read,
    path: &Path,
    name: &str,
) -> Result<Result<(), CommandError>, StoreError> {
    let file = path.file_name().unwrap_or_default().to_string_lossy();
    let is_reserved = file.strip_prefix(FILE_PREFIX).is_some_and(is_traffic_dataset)
        // An earlier release may have registered a file under such a name.
        || is_traffic_dataset(name) && datasets::dataset(store, name)?.is_none_or(|data| is_traffic_snapshot(&data));
    if !is_reserved || is_traffic_dataset(name) && file == traffic_file(name) && path.exists() {
        return Ok(Ok(()));
    }
    let message = "only a join with --dataset feedback:MODEL registers or refreshes a dataset whose name starts with 'traffic.'; \
                   give a file another name";
    Ok(Err(CommandError::new("invalid", message)))
}

/// A label that may enter a report. A mark judges a response, which may depend on other requests.
fn label(kept: &Prediction) -> Option<&str> {
    kept.label()
        .filter(|label| !kept.is_marked() && !label.trim().is_empty())
}

/// The time and the hashed id of a request, by which a person's first is chosen.
type Order = (u64, Vec<u8>);

fn order(kept: &Prediction) -> Order {
    (kept.at_ms, request_row(&kept.request_id).to_vec())
}

/// Each person's first labelled request, if the unit needs it.
fn first_requests(store: &dyn Read, layout: &Layout) -> anyhow::Result<BTreeMap<PersonId, Order>> {
    let mut firsts = BTreeMap::<PersonId, Order>::new();
    if layout.unit == Unit::FirstOfPerson {
        request_pool::each(store, &layout.pool, layout.rate, layout.after_ms, |kept, _| {
            if let Some(person) = kept.person.filter(|_| label(&kept).is_some())
                && firsts.get(&person).is_none_or(|first| order(&kept) < *first)
            {
                firsts.insert(person, order(&kept));
            }
            Ok(())
        })??;
    }
    Ok(firsts)
}

fn is_in_unit(unit: Unit, kept: &Prediction, firsts: &BTreeMap<PersonId, Order>) -> bool {
    match unit {
        Unit::Persons => kept.person.is_some(),
        Unit::Requests => true,
        Unit::Unnamed => kept.person.is_none(),
        Unit::FirstOfPerson => (kept.person).is_none_or(|person| firsts.get(&person) == Some(&order(kept))),
    }
}

/// A version that served requests.
struct Version {
    model: ServedModel,
    signature: Option<Signature>,
}

impl Version {
    /// `None` if it is unknown, or its labels are structured.
    fn read(
        store: &dyn Read,
        id: &RecordId,
        manifest: &dyn Fn(&RecordId) -> Option<String>,
    ) -> Result<Option<Self>, StoreError> {
        let model = served::model(store, id)?.filter(|model| model.kind.is_none());
        Ok(model.map(|model| Self {
            signature: signatures(std::iter::once(&model), manifest).remove(id),
            model,
        }))
    }

    /// The names and cells of a request's input. A missing value is empty.
    fn cells(&self, kept: &Prediction, input: Vec<u8>) -> Option<Vec<(String, String)>> {
        let mut tensors = packed::decode(input.into()).ok().filter(|all| !all.is_empty());
        tensors.as_mut().and_then(strip);
        if let Some(named) = tensors.as_deref().and_then(columns::of) {
            return Some(named);
        }
        let inputs = self
            .signature
            .as_ref()
            .map_or(&[][..], |own| own.inputs.as_slice());
        let found = cells::of(cells::stored(tensors, kept.input.as_ref())?, inputs).ok()?;
        let text = |(name, cell): (String, Cell)| match cell {
            Cell::Text(text) => (name, text.unwrap_or_default()),
            Cell::Number(number) => (name, number.map(|number| number.to_string()).unwrap_or_default()),
        };
        Some(found.into_iter().map(text).collect())
    }
}

#[cfg(test)]
mod tests;
