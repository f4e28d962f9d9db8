//! The searches behind the [gate](super::gate): for registered records, and for anything that was derived from them without noise.
//!
//! `campaign plan` needs no node, and the rows may be registered later, so they are compared when a head is published. Their
//! fingerprint is stored twice: as a hidden file of the package, which follows it to other machines but is not part of a
//! release, and in the data directory under the hash of the head, which also covers repackaged and compressed copies.
//! That of the sample behind a data contract is stored in the data directory, under its campaign's name and under its columns,
//! so that either may change.

mod earlier;
mod overlap;
mod probe;
mod records;
mod search;
#[cfg(test)]
mod tests;
mod topics;

use std::fs;
use std::io::{ErrorKind, Write as _};
use std::path::{Path, PathBuf};

use anyhow::Context as _;
use fieldmark_api::campaigns::CampaignSpec;
use fieldmark_fl::budget::{CellSketch, RecordSketch};
use fieldmark_fl::head::Head;
use fieldmark_node_core::io::{CommandError, Dataset, DatasetSketch};
use fieldmark_node_core::privacy::datasets;
use fieldmark_node_data::{DataError, DataKind, DatasetFile, ReadOptions, alike, open_with};
use fieldmark_package::Package;
use fieldmark_package::head::{self, FINGERPRINT_FILE};
use fieldmark_protocol::machine::{Read, StoreError};
use fieldmark_protocol::manifest::{CARD_FILE, HEAD_FILE};
use fieldmark_protocol::task::Task;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use self::earlier::Earlier;
pub(crate) use self::earlier::{keep_earlier_of, keep_replaced};
pub use self::overlap::overlap_warnings;
use self::probe::Probe;
pub(super) use self::topics::check_topics;
pub use self::topics::record_topics;
use crate::home::Home;
use crate::services::failure::Failure;
use crate::support::{invalid, storage};

/// A value or row that fewer persons share can identify them. Without a person column, each record is a person.
pub(crate) const PERSONS_MIN: usize = 5;
/// The extensions of the files in a package that are read as tables.
const TABLES: [&str; 6] = [".csv", ".csv.gz", ".tsv", ".parquet", ".jsonl", ".xlsx"];
/// The directory of fingerprints in the data directory.
const DIRECTORY: &str = "heads";

/// The hash of a file and its [`DatasetSketch`], in hex.
#[derive(Serialize, Deserialize)]
struct Fingerprint {
    version: String,
    records: String,
    cells: String,
    /// Empty in a package, and in the fingerprints of earlier releases.
    #[serde(default)]
    probe: Probe,
}

/// Returns the fingerprint of the `rows` that `head` was fitted on, and stores it in `home`.
///
/// # Errors
/// The rows can no longer be read, or the fingerprint cannot be written.
pub fn record(rows: &DatasetFile, head: &Head, home: Option<&Home>) -> anyhow::Result<Vec<u8>> {
    record_as(rows, &head::encode(head), home)
}

/// Stores the fingerprint of the `rows` that a campaign's data contract was inferred from.
pub(crate) fn record_contract(
    rows: &DatasetFile,
    spec: &CampaignSpec,
    are_columns_inferred: bool,
    home: Option<&Home>,
) -> anyhow::Result<()> {
    if are_columns_inferred {
        record_as(rows, columns_key(spec).as_bytes(), home)?;
    }
    record_as(rows, spec.name.as_bytes(), home).map(drop)
}

/// What a sample determines of a contract's columns.
fn columns_key(spec: &CampaignSpec) -> String {
    let values = spec
        .column
        .iter()
        .map(|it| (&it.name, it.min, it.max, &it.edges, &it.categories));
    serde_json::json!(Vec::from_iter(values)).to_string()
}

fn record_as(rows: &DatasetFile, key: &[u8], home: Option<&Home>) -> anyhow::Result<Vec<u8>> {
    let file = again(rows)?;
    let sketch = crate::datasets::sketch::of(file, &home.map_or([0; 32], |home| home.dataset_secret))?;
    // Without the node's secret, hashes of single values could be inverted, and would match nothing.
    let cells = if home.is_some() {
        sketch.cells
    } else {
        CellSketch::default()
    };
    let mut fingerprint = Fingerprint {
        version: rows.summary().version.clone(),
        records: hex::encode(sketch.records.encode()),
        cells: hex::encode(cells.encode()),
        probe: Probe::default(),
    };
    let portable = serde_json::to_vec(&fingerprint)?;
    if let Some(home) = home {
        fingerprint.probe = probe_file(rows, home)?;
        keep(home, key, &serde_json::to_vec(&fingerprint)?)?;
    }
    Ok(portable)
}

fn keep(home: &Home, key: &[u8], bytes: &[u8]) -> anyhow::Result<()> {
    let directory = home.path().join(DIRECTORY);
    let write = || {
        fs::create_dir_all(&directory)?;
        let mut file = tempfile::NamedTempFile::new_in(&directory)?;
        file.write_all(bytes)?;
        file.persist(stored(home, key))?.sync_all()
    };
    write().with_context(|| format!("{}: cannot write to the directory", directory.display()))
}

/// Refuses a package that retains training data or holds registered records, or whose head was fitted on private records without noise.
pub(super) fn check_publishable(store: &dyn Read, home: &Home, package: &Package) -> Result<(), Failure> {
    if let Some(message) = package.private_data_refusal() {
        return Err(Failure::refused(message));
    }
    check_retained(store, home, package)?;
    check_contents(store, home, package)?;
    if package.manifest().head.is_none() {
        return Ok(());
    }
    let refusal = |problem: String| {
        Failure::refused(format!(
            "{}: {problem}. A release cannot be deleted. Plan the campaign again on public rows, or, if the records may be \
             disclosed, pass --allow-private-data",
            package.title()
        ))
    };
    let head = head::read(&package.folder().join(HEAD_FILE))?;
    for path in [
        package.folder().join(FINGERPRINT_FILE),
        stored(home, &head::encode(&head)),
    ] {
        let unreadable = format!(
            "{} is unreadable, so the head may have been fitted on private records",
            path.display()
        );
        if let Some(source) = source_of(store, home, &path, refusal(unreadable))? {
            return Err(refusal(format!(
                "its head was fitted without noise on records of the private data source '{source}', so anyone who has the \
                 package can learn about them"
            )));
        }
    }
    Ok(())
}

/// Refuses a table campaign whose data contract was inferred from a registered source.
pub(super) fn check_contract(store: &dyn Read, home: &Home, spec: &CampaignSpec) -> Result<(), Failure> {
    let campaign = &spec.name;
    let refusal = |origin: String| {
        Failure::refused(format!(
            "the data contract of '{campaign}' was inferred from {origin}, and its ranges and categories would be published \
             without noise. Plan the campaign again on public rows, or, if the contract may be disclosed, pass --allow-private-data"
        ))
    };
    for path in [campaign, &columns_key(spec)].map(|key| stored(home, key.as_bytes())) {
        let unreadable = refusal(format!("rows whose fingerprint {} is unreadable", path.display()));
        if let Some(source) = source_of(store, home, &path, unreadable)? {
            return Err(refusal(format!("the private data source '{source}'")));
        }
    }
    Ok(())
}

/// Refuses a task whose few-shot examples are registered records.
pub(crate) fn check_examples(store: &dyn Read, home: &Home, task: &Task) -> Result<(), Failure> {
    let prompt = task.statistics.extra.prompt.as_ref();
    let definition = prompt.and_then(|prompt| toml::from_str::<Value>(&prompt.toml).ok());
    let mut probe = Probe::default();
    if let Some(examples) = definition.as_ref().and_then(|all| all.get("examples")) {
        probe.add_json(examples, &home.dataset_secret);
    }
    match source_with(store, home, &probe)? {
        Some(source) => Err(Failure::refused(format!(
            "task: a few-shot example is a record of the private data source '{source}', and the task is published with the \
             challenge; use public or invented examples or, if it may be disclosed, set `allow_private_data = true` in the challenge file"
        ))),
        None => Ok(()),
    }
}

/// The source whose records some categories single out, as those of a column of email addresses do. Each has its column's name.
pub(super) fn source_of_categories(
    store: &dyn Read,
    home: &Home,
    categories: &[(&str, &str)],
) -> Result<Option<String>, CommandError> {
    // The search does not read the columns of persons and ids.
    let is_keyed_by_them = |data: &Dataset| {
        let reading = crate::datasets::reading(data);
        let count = |key: &str| categories.iter().filter(|(column, _)| alike(column, key)).count();
        let mut keys = reading.person.iter().chain(&reading.id);
        keys.any(|key| count(key) >= search::IDENTIFIERS_MIN)
    };
    let mut registered = datasets::datasets(store).map_err(storage)?.into_iter();
    if let Some(data) = registered.find(is_keyed_by_them) {
        return Ok(Some(data.source));
    }
    source_with(
        store,
        home,
        &Probe::of_categories(categories, &home.dataset_secret),
    )
}

/// The source whose records some free text quotes.
pub(super) fn source_of_texts(
    store: &dyn Read,
    home: &Home,
    texts: &[&str],
) -> Result<Option<String>, CommandError> {
    let mut probe = Probe::default();
    texts
        .iter()
        .for_each(|text| probe.add_prose(text, &home.dataset_secret));
    source_with(store, home, &probe)
}

/// The registered source that a file belongs to, or shares records with.
pub(crate) fn source_of_file(
    store: &dyn Read,
    home: &Home,
    file: &DatasetFile,
) -> Result<Option<String>, CommandError> {
    let sketch = again(file)
        .and_then(|file| crate::datasets::sketch::of(file, &home.dataset_secret))
        .map_err(invalid)?;
    let mut registered = datasets::datasets(store).map_err(storage)?.into_iter();
    let same = registered
        .find(|data| data.version == file.summary().version || Path::new(&data.path) == file.path());
    if let Some(data) = same {
        return Ok(Some(data.source));
    }
    let probe = probe_file(file, home).map_err(invalid)?;
    source_of_rows(store, home, (sketch, &probe), datasets::source_with_any_row)
}

/// The source that has some rows, by the stored sketches with the criterion `overlapping`, or by a search.
///
/// A table's sketch has only its numeric columns, which unrelated rows often share. Where a registered table explains a match, and
/// can be searched on all those columns, the search alone decides. Removed datasets have only sketches.
fn source_of_rows(
    store: &dyn Read,
    home: &Home,
    (mut sketch, probe): (DatasetSketch, &Probe),
    overlapping: fn(&dyn Read, &DatasetSketch) -> Result<Option<String>, StoreError>,
) -> Result<Option<String>, CommandError> {
    let mut found = overlapping(store, &sketch).map_err(storage)?;
    for data in datasets::datasets(store).map_err(storage)? {
        if found.is_some()
            && is_searchable_by_name(&data, probe)
            && let Ok(file) = crate::datasets::open(home.path(), &data)
            && let Ok(own) = crate::datasets::sketch::of(file, &home.dataset_secret)
        {
            sketch.records.remove(&own.records);
            found = overlapping(store, &sketch).map_err(storage)?;
        }
    }
    match found {
        None => source_with(store, home, probe),
        found => Ok(found),
    }
}

/// Whether a complete probe has all numeric columns of a table, and at least two of its columns. The search needs two for ordinary rows.
fn is_searchable_by_name(data: &Dataset, probe: &Probe) -> bool {
    let is_shared = |name: &&String| !name.is_empty() && probe.columns.keys().any(|own| alike(own, name));
    let numeric = data.columns.iter().filter(is_shared).count();
    let others = data
        .attributes
        .iter()
        .flatten()
        .filter(|name| !data.columns.contains(name));
    probe.is_complete
        && DataKind::named(&data.kind) == Some(DataKind::Table)
        && numeric as u64 == data.features
        && numeric + others.filter(is_shared).count() >= 2
}

/// Opens a dataset for another pass.
pub(crate) fn again(file: &DatasetFile) -> Result<DatasetFile, DataError> {
    file.again()
        .map_or_else(|| open_with(file.path(), file.reading()), Ok)
}

/// Refuses a model that stores training rows or has identifiers as categories, whatever is registered.
fn check_retained(store: &dyn Read, home: &Home, package: &Package) -> Result<(), Failure> {
    let refusal = |problem: &str, fix: &str| {
        Err(Failure::refused(format!(
            "{}: {problem}. Anyone who gets the package can read them, and a release cannot be deleted. {fix}, or, if they may be \
             disclosed, pass --allow-private-data",
            package.title()
        )))
    };
    let retained = package.retained();
    if retained.has_rows {
        return refusal(
            "the model stores its training rows, as nearest neighbours, support vectors and Gaussian processes do",
            "Use another kind of model, such as trees or a linear model",
        );
    }
    let categories = retained.categories.iter();
    let categories =
        categories.flat_map(|(column, all)| all.iter().map(move |one| (column.as_str(), one.as_str())));
    let source = source_of_categories(store, home, &Vec::from_iter(categories))?;
    let subject = match retained.identifiers() {
        Some((Some(column), kind)) => Some(format!(
            "the categories of column '{}' are {kind}",
            column.escape_debug()
        )),
        Some((None, kind)) => Some(format!("the model's categories or vocabulary include {kind}")),
        None => None,
    };
    let problem = match (subject, source) {
        (None, None) => return Ok(()),
        (Some(subject), None) => subject,
        (Some(subject), Some(source)) => {
            format!("{subject}, and categories single out records of the private data source '{source}'")
        }
        (None, Some(source)) => {
            format!("the categories of a column single out records of the private data source '{source}'")
        }
    };
    refusal(&problem, "Train the model without them")
}

/// Refuses a package with a registered record in its sample input, its card, an MLflow input example or a data file.
fn check_contents(store: &dyn Read, home: &Home, package: &Package) -> Result<(), Failure> {
    if datasets::datasets(store)?.is_empty() {
        return Ok(());
    }
    for name in package.files() {
        // A file that is not what its name suggests has no rows. An invalid sample or card is reported by the package's checks.
        let probe = probe_packaged(package, name, home).unwrap_or_default();
        if let Some(source) = source_with(store, home, &probe)? {
            return Err(Failure::refused(format!(
                "{}: {name} has records of the private data source '{source}'. A release cannot be deleted. Remove them or use \
                 invented values, or, if the records may be disclosed, pass --allow-private-data",
                package.title()
            )));
        }
    }
    Ok(())
}

/// The rows in one file of a package.
fn probe_packaged(package: &Package, name: &str, home: &Home) -> anyhow::Result<Probe> {
    let path = package.folder().join(name);
    let manifest = package.manifest();
    let mut probe = Probe::default();
    if manifest.sample.as_ref().is_some_and(|sample| sample.file == name) {
        probe.add_sample(&package.sample()?, &manifest.inputs, &home.dataset_secret);
    } else if name == CARD_FILE {
        probe.add_prose(&fs::read_to_string(&path)?, &home.dataset_secret);
    } else if name.ends_with("input_example.json") {
        probe.add_json(
            &serde_json::from_slice::<Value>(&fs::read(&path)?)?,
            &home.dataset_secret,
        );
    } else if TABLES
        .iter()
        .any(|extension| name.to_lowercase().ends_with(extension))
    {
        probe = probe_file(&open_table(&path)?, home)?;
    }
    Ok(probe)
}

/// Opens a table that may lack ids, labels and values.
fn open_table(path: &Path) -> Result<DatasetFile, DataError> {
    let open = |may_lack_label| {
        let options = ReadOptions {
            may_lack_label,
            by_row: true,
            fill: Some(f64::NAN),
            ..ReadOptions::default()
        };
        open_with(path, &options)
    };
    open(false).or_else(|_| open(true))
}

/// Whether such data is compared value by value. Other kinds have only their sketches.
fn has_cells(kind: DataKind) -> bool {
    matches!(kind, DataKind::Table | DataKind::Texts)
}

fn probe_file(file: &DatasetFile, home: &Home) -> Result<Probe, DataError> {
    if !has_cells(file.summary().kind) {
        return Ok(Probe::default());
    }
    Probe::of_file(again(file)?, &home.dataset_secret)
}

/// The first registered source in which rows of `probe` are found, in any version or generation.
fn source_with(store: &dyn Read, home: &Home, probe: &Probe) -> Result<Option<String>, CommandError> {
    let all = datasets::datasets(store).map_err(storage)?;
    let found = dataset_with(all, home, probe, |data| Earlier::of(home.path(), data))?;
    Ok(found.map(|data| data.source))
}

/// The first of some datasets in which rows of `probe` are found, in the current version or among the `earlier` records.
fn dataset_with(
    all: Vec<Dataset>,
    home: &Home,
    probe: &Probe,
    earlier: impl Fn(&Dataset) -> Vec<Earlier>,
) -> Result<Option<Dataset>, CommandError> {
    if probe.rows.is_empty() {
        return Ok(None);
    }
    let finds = |data: &Dataset| -> Result<bool, CommandError> {
        let file = crate::datasets::open(home.path(), data)?;
        let finds_with =
            |earlier: &[Earlier]| search::finds(probe, &file, earlier, &home.dataset_secret).map_err(invalid);
        // Earlier copies of a changed record can make its values look common, so the current version is also searched alone.
        let earlier = earlier(data);
        Ok(finds_with(&[])? || !earlier.is_empty() && finds_with(&earlier)?)
    };
    for data in all
        .into_iter()
        .filter(|data| DataKind::named(&data.kind).is_some_and(has_cells))
    {
        match finds(&data) {
            Ok(true) => return Ok(Some(data)),
            Ok(false) => {}
            Err(error) if data.snapshot.is_some() => return Err(error),
            // The file of an in-place dataset may be long gone, which must not block all publishing.
            Err(error) => tracing::warn!(
                "dataset '{}' was not searched for rows that are being published: {}",
                data.name,
                error.message
            ),
        }
    }
    Ok(None)
}

/// The registered source that has rows of the fingerprint at `path`, if both exist.
fn source_of(
    store: &dyn Read,
    home: &Home,
    path: &Path,
    unreadable: Failure,
) -> Result<Option<String>, Failure> {
    let (Fingerprint { version, probe, .. }, sketch) = match fs::read(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
        bytes => bytes.ok().and_then(|bytes| decode(&bytes)).ok_or(unreadable)?,
    };
    let same = datasets::datasets(store)?
        .into_iter()
        .find(|dataset| dataset.version == version);
    match same {
        Some(dataset) => Ok(Some(dataset.source)),
        None => Ok(source_of_rows(
            store,
            home,
            (sketch, &probe),
            datasets::overlapping_source,
        )?),
    }
}

fn stored(home: &Home, key: &[u8]) -> PathBuf {
    home.path()
        .join(DIRECTORY)
        .join(format!("{}.json", blake3::hash(key)))
}

fn decode(bytes: &[u8]) -> Option<(Fingerprint, DatasetSketch)> {
    let fingerprint: Fingerprint = serde_json::from_slice(bytes).ok()?;
    let sketch = DatasetSketch {
        records: RecordSketch::decode(&hex::decode(&fingerprint.records).ok()?).ok()?,
        cells: CellSketch::decode(&hex::decode(&fingerprint.cells).ok()?).ok()?,
        ..DatasetSketch::default()
    };
    Some((fingerprint, sketch))
}
