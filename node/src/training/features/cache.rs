//! The feature cache: private data in `features/` of the data directory, one file for each dataset, base release and mode.
//!
//! ```text
//! file   stamp (72 bytes) ‖ rows ‖ BLAKE3 of both, keyed with everything that the features depend on
//! row    held out ‖ truncated ‖ label type (1 byte each) ‖ label (8) ‖ group (2) ‖ for each slice: present (1) ‖ features (FP32)
//!        ‖ in a population: person (16)
//! ```
//!
//! All rows have the same size, so the time to check a file does not depend on what its records contain. A file that is damaged, or
//! was written for another key, counts as missing.

use std::fs::{self, DirBuilder, File};
use std::io::{self, BufReader, BufWriter, Read as _, Write as _};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};

use fieldmark_api::challenges::Mode;
use fieldmark_fl::head::Label;
use fieldmark_node_core::io::{CommandError, Dataset};
use fieldmark_node_core::series::contributor::Sample;
use fieldmark_protocol::aggregation::BatchId;
use fieldmark_protocol::{PersonId, RecordId};
use serde_json::json;

use super::base::{Base, Trainable};
use super::gain::{self, OwnGain};
use super::record::Record;
use crate::datasets::fingerprint;

/// Most bytes of rows in one cache. A round holds them in memory.
pub(super) const BYTES_MAX: u64 = 1 << 30;

pub(super) const DIRECTORY: &str = "features";
/// Changes with the file format, and with any change to how features are computed.
const FORMAT: &str = "fieldmark/v1/feature cache";
/// Bytes of a row before its views.
const ROW_HEADER_BYTES: usize = 13;
pub(super) const PERSON_BYTES: usize = 16;
const NO_GROUP: u16 = u16::MAX;
const CLASS: u8 = 1;
const VALUE: u8 = 2;

/// Bytes of one record.
pub(super) fn row_bytes(slices: usize, dimension: usize) -> usize {
    ROW_HEADER_BYTES + slices * (1 + 4 * dimension)
}

/// From which state of a dataset a cache was computed, and for which step.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Stamp {
    /// A hash of the names, sizes and modification times of the dataset's files, which detects changes without reading them.
    files: [u8; 32],
    /// The step that computed the features in isolated mode.
    pub(crate) step: Option<BatchId>,
}

impl Stamp {
    const BYTES: usize = 72;

    pub(crate) fn new(dataset: &Dataset, step: Option<BatchId>) -> Self {
        let files = match dataset.snapshot {
            // A snapshot never changes.
            Some(_) => [0; 32],
            None => *fingerprint::of(&dataset.path).as_bytes(),
        };
        Self { files, step }
    }

    /// Whether the dataset's files are still the same.
    pub(crate) fn is_current(&self, dataset: &Dataset) -> bool {
        *self == Self::new(dataset, self.step)
    }

    fn encode(&self) -> Vec<u8> {
        let mut bytes = self.files.to_vec();
        bytes.extend(self.step.iter().flat_map(BatchId::key));
        bytes.resize(Self::BYTES, 0);
        bytes
    }

    fn decode(bytes: &[u8]) -> Option<Self> {
        let (files, step) = bytes.split_first_chunk::<32>()?;
        let (task, window) = step.split_first_chunk::<32>()?;
        let step = BatchId {
            task: RecordId::new(*task),
            window: u64::from_be_bytes(window.try_into().ok()?),
        };
        Some(Self {
            files: *files,
            step: (*task != [0; 32]).then_some(step),
        })
    }
}

/// The location and key of one cache, which need not exist.
#[derive(Debug, Clone)]
pub(crate) struct Cache {
    directory: PathBuf,
    name: String,
    key: [u8; 32],
    slices: usize,
    dimension: usize,
    /// [`PERSON_BYTES`] in a population, and otherwise 0.
    person_bytes: usize,
}

impl Cache {
    pub(crate) fn new(home: &Path, base: &Base, dataset: &Dataset, mode: Mode) -> Self {
        let (statistics, prefix) = (&base.statistics, prefix(dataset));
        let releases: Vec<String> = statistics.releases.iter().map(ToString::to_string).collect();
        let extra = &statistics.extra;
        let mut limits = vec![extra.text_bytes_max, extra.pixels_max];
        // Size classes can cut a text. Without them, the key stays that of earlier releases.
        limits.extend(extra.plans_by_size.then_some(1));
        let map = Some(&dataset.label_map).filter(|map| !map.is_empty());
        let inputs = json!([
            prefix.clone() + &map.map(|map| json!(map).to_string()).unwrap_or_default(),
            releases,
            statistics.slices,
            extra.groups,
            limits,
            mode.name()
        ]);
        // From task version 13, an improvement divides its rows differently.
        let division = if extra.counts_omissions() { " by row" } else { "" };
        let layer = match base.trainable {
            Trainable::LastLayer(..) => format!(" last layer {}", base.dimension()),
            Trainable::Structured(ref own) => format!(" {:?} {}", extra.structure(), own.key()),
            Trainable::Head(_) | Trainable::Correction(_) => String::new(),
        };
        // An improvement has its own cells, and its own rules for labels and views.
        let terms = base.improvement.as_ref().map(|improvement| {
            format!(
                "{:?}{division}{layer}",
                (
                    &improvement.columns,
                    &base.labels,
                    &extra.contract,
                    extra.target_range
                )
            )
        });
        let key = blake3::derive_key(
            FORMAT,
            format!("{inputs}{}", terms.unwrap_or_default()).as_bytes(),
        );
        Self {
            directory: home.join(DIRECTORY),
            name: format!("{prefix}-{}.{}", hex::encode(key), mode.name()),
            key,
            slices: statistics.slices.len(),
            dimension: base.dimension(),
            person_bytes: dataset.persons.map_or(0, |_| PERSON_BYTES),
        }
    }

    /// The cache of the records that one campaign has drawn, from the persons of one admission.
    pub(crate) fn of_sample(self, sample: Sample, admission: Option<u32>) -> Self {
        let drawn = json!([hex::encode(self.key), sample.scope, sample.size, admission]);
        let key = blake3::derive_key(FORMAT, drawn.to_string().as_bytes());
        let name = self.name.replace(&hex::encode(self.key), &hex::encode(key));
        Self { name, key, ..self }
    }

    pub(crate) fn path(&self) -> PathBuf {
        self.directory.join(&self.name)
    }

    /// Its stamp; `None` if it is missing or damaged.
    pub(crate) fn stamp(&self) -> Option<Stamp> {
        self.scan(|_| Some(()))
    }

    /// The bytes of so many records.
    pub(crate) fn bytes(&self, records: u64) -> u64 {
        records.saturating_mul((row_bytes(self.slices, self.dimension) + self.person_bytes) as u64)
    }

    /// Where a command keeps the backbone's outputs until the cache is written, so that it can resume.
    pub(crate) fn checkpoints(&self) -> PathBuf {
        self.directory.join(format!("{}.checkpoints", self.name))
    }

    /// Its records, with the stamp that the dataset had when they were read; `None` if it is missing or damaged.
    pub(crate) fn read(&self) -> Option<(Stamp, Vec<Record>)> {
        let mut records = Vec::new();
        let stamp = self.scan(|row| {
            records.push(self.decode(row)?);
            Some(())
        })?;
        Some((stamp, records))
    }

    /// The step that its stamp names, without reading or verifying the rest of the file.
    pub(crate) fn claimed_step(&self) -> Option<BatchId> {
        let mut stamp = [0_u8; Stamp::BYTES];
        File::open(self.path()).ok()?.read_exact(&mut stamp).ok()?;
        Stamp::decode(&stamp)?.step
    }

    /// Passes every row to `take`, and then verifies the checksum.
    fn scan(&self, mut take: impl FnMut(&[u8]) -> Option<()>) -> Option<Stamp> {
        let file = File::open(self.path()).ok()?;
        let (mut stamp, mut checksum) = ([0_u8; Stamp::BYTES], [0_u8; 32]);
        let framing = (stamp.len() + checksum.len()) as u64;
        let bytes = file.metadata().ok()?.len().checked_sub(framing)?;
        if bytes > BYTES_MAX {
            return None;
        }
        let (mut file, mut hasher) = (BufReader::new(file), blake3::Hasher::new_keyed(&self.key));
        file.read_exact(&mut stamp).ok()?;
        hasher.update(&stamp);
        let mut row = vec![0; row_bytes(self.slices, self.dimension) + self.person_bytes];
        for _ in 0..bytes / row.len() as u64 {
            file.read_exact(&mut row).ok()?;
            hasher.update(&row);
            take(&row)?;
        }
        file.read_exact(&mut checksum).ok()?;
        Stamp::decode(&stamp).filter(|_| hasher.finalize() == checksum)
    }

    /// Replaces it atomically and durably. `stamp` is from before the dataset was opened.
    pub(crate) fn write(&self, stamp: Stamp, records: &[Record]) -> Result<(), CommandError> {
        self.write_file(stamp, records).map_err(|error| {
            let directory = self.directory.display();
            CommandError::new(
                "storage",
                format!("cannot write the feature cache in {directory}: {error}"),
            )
        })
    }

    fn write_file(&self, stamp: Stamp, records: &[Record]) -> io::Result<()> {
        DirBuilder::new()
            .recursive(true)
            .mode(0o700)
            .create(&self.directory)?;
        // It has mode 0600. If this process is killed, its name lets `prune` remove it with its dataset.
        let temporary = tempfile::Builder::new()
            .prefix(&self.name)
            .tempfile_in(&self.directory)?;
        let (mut file, mut hasher) = (
            BufWriter::new(temporary.as_file()),
            blake3::Hasher::new_keyed(&self.key),
        );
        let stamp = stamp.encode();
        hasher.update(&stamp);
        file.write_all(&stamp)?;
        for record in records {
            let row = self.encode(record);
            hasher.update(&row);
            file.write_all(&row)?;
        }
        file.write_all(hasher.finalize().as_bytes())?;
        file.flush()?;
        drop(file);
        temporary.as_file().sync_all()?;
        temporary.persist(self.path())?;
        remove(&self.checkpoints());
        File::open(&self.directory)?.sync_all()
    }

    /// Stores the gains that its records gave in a campaign's selection.
    pub(crate) fn write_gains(&self, campaign: RecordId, gains: &[OwnGain]) -> io::Result<()> {
        let mut file = tempfile::Builder::new()
            .prefix(&self.name)
            .tempfile_in(&self.directory)?;
        file.write_all(&serde_json::to_vec(gains)?)?;
        file.persist(self.directory.join(self.name.clone() + &gain::suffix(campaign)))?;
        Ok(())
    }

    pub(crate) fn remove(&self) {
        remove(&self.path());
    }

    fn encode(&self, record: &Record) -> Vec<u8> {
        let (kind, label) = match record.label {
            None => (0, 0),
            Some(Label::Class(class)) => (CLASS, class as u64),
            Some(Label::Value(value)) => (VALUE, value.to_bits()),
        };
        let mut row = vec![u8::from(record.held_out), u8::from(record.truncated), kind];
        row.extend_from_slice(&label.to_le_bytes());
        row.extend_from_slice(&record.group.unwrap_or(NO_GROUP).to_le_bytes());
        for slice in 0..self.slices {
            let view = record.views.get(slice).and_then(Option::as_ref);
            row.push(u8::from(view.is_some()));
            for feature in view.into_iter().flatten() {
                row.extend_from_slice(&feature.to_le_bytes());
            }
            row.resize(row_bytes(slice + 1, self.dimension), 0);
        }
        let person = record
            .person
            .map_or([0; PERSON_BYTES], |person| *person.as_bytes());
        row.extend(person.iter().take(self.person_bytes));
        row
    }

    fn decode(&self, row: &[u8]) -> Option<Record> {
        let (row, person) = row.split_at_checked(row.len().checked_sub(self.person_bytes)?)?;
        let (&[held_out, truncated, kind], row) = row.split_first_chunk::<3>()?;
        let (label, row) = row.split_first_chunk::<8>()?;
        let (group, row) = row.split_first_chunk::<2>()?;
        let view = |bytes: &[u8]| -> Option<Vec<f32>> {
            let (is_present, features) = bytes.split_first()?;
            let features = features.as_chunks::<4>().0.iter();
            (*is_present == 1).then(|| features.map(|bytes| f32::from_le_bytes(*bytes)).collect())
        };
        Some(Record {
            views: row.chunks(1 + 4 * self.dimension).map(view).collect(),
            label: match kind {
                CLASS => Some(Label::Class(usize::try_from(u64::from_le_bytes(*label)).ok()?)),
                VALUE => Some(Label::Value(f64::from_le_bytes(*label))),
                _ => None,
            },
            group: Some(u16::from_le_bytes(*group)).filter(|group| *group != NO_GROUP),
            held_out: held_out == 1,
            truncated: truncated == 1,
            person: PersonId::from_slice(person).ok(),
        })
    }
}

/// What the names of a dataset's caches start with. It covers the read options, which decide labels and slices.
fn prefix(dataset: &Dataset) -> String {
    let identity = json!([dataset.source, dataset.version, dataset.reading]);
    // The bound decides which records a campaign draws, and what they cost.
    let bound = dataset
        .stated_max
        .map(|most| most.to_string())
        .unwrap_or_default();
    blake3::hash(format!("{identity}{bound}").as_bytes())
        .to_hex()
        .to_string()
}

/// Where the embeddings of a dataset's public corpus are kept between the steps of a campaign.
pub(crate) fn corpus_directory(home: &Path, dataset: &Dataset) -> io::Result<PathBuf> {
    let directory = home.join(DIRECTORY).join(prefix(dataset) + ".corpus");
    DirBuilder::new().recursive(true).mode(0o700).create(&directory)?;
    Ok(directory)
}

/// Removes the caches of all other datasets, and of those without a snapshot whose file was deleted.
pub(crate) fn keep_only(home: &Path, registered: &[Dataset]) {
    let exists = |dataset: &&Dataset| {
        dataset.snapshot.is_some() || Path::new(&dataset.path).try_exists().unwrap_or(true)
    };
    let kept: Vec<String> = registered.iter().filter(exists).map(prefix).collect();
    for entry in fs::read_dir(home.join(DIRECTORY)).into_iter().flatten().flatten() {
        let name = entry.file_name().to_string_lossy().into_owned();
        if !kept.iter().any(|prefix| name.starts_with(prefix)) {
            remove(&entry.path());
        }
    }
}

/// Removes a cache or a directory of checkpoints, if it exists.
fn remove(path: &Path) {
    let removed = match path.is_dir() {
        true => fs::remove_dir_all(path),
        false => fs::remove_file(path),
    };
    if let Some(error) = removed
        .err()
        .filter(|error| error.kind() != io::ErrorKind::NotFound)
    {
        tracing::warn!(%error, path = %path.display(), "cannot remove an outdated feature cache");
    }
}

#[cfg(test)]
mod tests;
