//! The release that comes of a campaign: its base with other weights. Anyone with the base and the released rounds computes the same
//! bytes.
//!
//! Only the manifest and the trained files change: the head file of a head campaign, the graph of a corrected table model, each file that
//! holds a trained last layer or matrix, or else the TorchScript archive. All but the last may also have their own [`card`], whose text is not verified.

mod correction;
mod probes;
mod public_rows;
pub(crate) mod table;

use std::fs::{self, File, OpenOptions};
use std::path::{Path, PathBuf};

use fieldmark_fl::head::embedding::EmbeddingTraining;
use fieldmark_fl::head::last_layer::LayerTraining;
use fieldmark_fl::head::{self, Head, Linear, Start};
use fieldmark_fl::training::Training;
use fieldmark_node_core::io::CommandError;
use fieldmark_node_core::series::campaigns::{Finished, Lesson, Trainer};
use fieldmark_package::embedding::Extensible;
use fieldmark_package::last_layer::{Place, StoredLayer};
use fieldmark_package::{Weights, import, place};
use fieldmark_protocol::RecordId;
use fieldmark_protocol::id::ContentHash;
use fieldmark_protocol::manifest::{CARD_FILE, HEAD_FILE, MANIFEST_FILE};
use fieldmark_protocol::release::Release;
use toml_edit::{DocumentMut, Item, value};

pub(crate) use correction::correctable;
pub(super) use correction::untrainable;
pub(crate) use probes::{basis, schema as generated_schema};
pub(crate) use public_rows::PublicRows;

use super::card;
use crate::services::handle::NodeHandle;
use crate::support::{blocking, invalid, storage};
use crate::training::features;

/// The `Improve` port: makes the release, tries it on its sample, and keeps its artifacts.
pub(crate) async fn improve(node: &NodeHandle, finished: &Finished) -> Result<Release, CommandError> {
    let folder = tempfile::tempdir_in(&node.runners.builder().home).map_err(storage)?;
    let _files = node.runners.taking_in().await;
    let (handle, outcome, path) = (node.clone(), finished.clone(), folder.path().to_owned());
    blocking(move || lay_out(&handle, &outcome, &path)).await?;
    let packed = Box::pin(import(folder.path(), node.runners.builder(), &node.blobs)).await;
    let packed = packed.map_err(|error| CommandError::new("runner", error.to_string()))?;
    Ok(Release {
        trained: Some(finished.last),
        // Grants are for a model, so whoever may download the base may download the result.
        restriction: node.runners.release(finished.lesson.base)?.restriction,
        ..packed.release
    })
}

/// How a file of the result differs from the base's.
enum Change {
    /// It has this content, and may be new.
    Replaced(Vec<u8>),
    /// A last layer is overwritten.
    Layer(Place, Linear),
    /// The parameters in a TorchScript archive are.
    Archive,
}

impl Change {
    /// Writes the result's file for this `path` of the base.
    fn write(
        &self,
        node: &NodeHandle,
        (base, path): (&Release, &str),
        target: &Path,
        lesson: &Lesson,
    ) -> Result<(), CommandError> {
        match self {
            Self::Replaced(bytes) => fs::write(target, bytes).map_err(storage),
            Self::Layer(place, layer) => place
                .write(&held(node, base, path)?, target, layer)
                .map_err(storage),
            Self::Archive => write_archive(&held(node, base, path)?, target, lesson),
        }
    }

    fn hash(
        &self,
        node: &NodeHandle,
        source: (&Release, &str),
        lesson: &Lesson,
    ) -> Result<ContentHash, CommandError> {
        if let Self::Replaced(bytes) = self {
            return Ok(hash_of(bytes));
        }
        let folder = tempfile::tempdir_in(&node.runners.builder().home).map_err(storage)?;
        let copy = folder.path().join("copy");
        self.write(node, source, &copy, lesson)?;
        let mut hasher = blake3::Hasher::new();
        hasher
            .update_reader(File::open(copy).map_err(storage)?)
            .map_err(storage)?;
        Ok(ContentHash::new(*hasher.finalize().as_bytes()))
    }
}

/// Checks that a release has the weights that the rounds give. A head or a correction must also have the recomputed manifest, and
/// otherwise be its base. Only the base's artifacts have to be on this node. Returns the files that hold the trained weights, the
/// one that runs first.
///
/// # Errors
/// `refused`, naming the first difference.
pub(crate) fn check(
    node: &NodeHandle,
    finished: &Finished,
    result: &Release,
) -> Result<Vec<String>, CommandError> {
    let lesson = &finished.lesson;
    let is_archive = match &lesson.trainer {
        Trainer::Table(setup) => {
            return table::check(node, finished, setup, result).map(|()| vec![result.entry.clone()]);
        }
        Trainer::Part => true,
        Trainer::Head(_)
        | Trainer::HeadImprovement(_)
        | Trainer::Correction(..)
        | Trainer::LastLayer(..)
        | Trainer::Embedding(..) => false,
    };
    let base = match lesson.trainer {
        Trainer::LastLayer(..) | Trainer::Embedding(..) => whole(node, lesson.base)?,
        _ => node.runners.signed(lesson.base)?,
    };
    let (changes, mut expected) = (changes(node, &base, finished)?, Vec::new());
    for (path, change) in &changes {
        expected.push((path.as_str(), change.hash(node, (&base, path), lesson)?));
    }
    let trained = Vec::from_iter(expected.iter().map(|(path, _)| *path));
    if !is_archive {
        let manifest = manifest(node, &base, finished)?;
        expected.push((MANIFEST_FILE, hash_of(manifest.as_bytes())));
        let unchanged = base
            .artifacts
            .iter()
            .map(|file| (file.path.as_str(), file.blake3));
        expected.extend(unchanged.filter(|(path, _)| !trained.contains(path) && *path != MANIFEST_FILE));
        if card::campaign(node, lesson)?.is_some() {
            expected.retain(|(path, _)| *path != CARD_FILE);
            let own = result.artifacts.iter().filter(|file| file.path == CARD_FILE);
            expected.extend(own.map(|file| (CARD_FILE, file.blake3)));
            if (&result.license, &result.task) != (&base.license, &base.task) {
                let message = "the campaign's result has another licence or task than its base release";
                return Err(CommandError::new("refused", message));
            }
        }
    }
    compare(result, &base, &expected, is_archive)?;
    Ok(trained.into_iter().map(str::to_owned).collect())
}

/// Checks that a release has files with these hashes. Unless it is a TorchScript archive, it must otherwise be its base.
fn compare(
    result: &Release,
    base: &Release,
    expected: &[(&str, ContentHash)],
    is_archive: bool,
) -> Result<(), CommandError> {
    let refused = |difference: String| {
        let message = format!(
            "{}@{} does not match the result of its campaign: {difference}",
            result.name, result.version
        );
        Err(CommandError::new("refused", message))
    };
    for (path, computed) in expected {
        match result.artifacts.iter().find(|file| file.path == *path) {
            Some(file) if file.blake3 == *computed => {}
            Some(file) => {
                return refused(format!(
                    "its {path} hashes to {}, but recomputing it from the base release and the released rounds gives {computed}",
                    file.blake3
                ));
            }
            None => return refused(format!("it has no {path}")),
        }
    }
    if result.entry != base.entry {
        return refused(format!("its model file is {}, not {}", result.entry, base.entry));
    }
    if is_archive {
        return Ok(());
    }
    let mut paths = result.artifacts.iter().map(|file| file.path.as_str());
    if let Some(added) = paths.find(|path| expected.iter().all(|(known, _)| known != path)) {
        return refused(format!(
            "it has the file {added}, which the base release does not have"
        ));
    }
    if !is_alike(result, base) {
        return refused(
            "its runtime, labels, inputs or outputs differ from those of the base release".to_owned(),
        );
    }
    Ok(())
}

fn is_alike(result: &Release, base: &Release) -> bool {
    result.runtime == base.runtime
        && result.labels == base.labels
        && result.decision == base.decision
        && result.inputs == base.inputs
        && result.outputs == base.outputs
}

/// The result's trained files, from the base release and the released rounds alone. The one that runs is the first.
fn changes(
    node: &NodeHandle,
    base: &Release,
    finished: &Finished,
) -> Result<Vec<(String, Change)>, CommandError> {
    let lesson = &finished.lesson;
    let (file, unfit) = (
        |path: &str| node.runners.file_of(base, path),
        |error| correction::layer_error(base, &error),
    );
    let change = match &lesson.trainer {
        Trainer::Correction(setup, terms) => {
            Change::Replaced(correction::graph(node, base, finished, (setup, &terms.columns))?)
        }
        Trainer::Head(start) | Trainer::HeadImprovement(start) => {
            return Ok(vec![(
                HEAD_FILE.to_owned(),
                Change::Replaced(trained_head(node, base, finished, *start)?),
            )]);
        }
        Trainer::Embedding(setup, basis) => {
            held(node, base, &base.entry)?;
            correction::kept(finished)?;
            let model =
                Extensible::read(base, &*node.runners.signature(lesson.base)?, &file).map_err(unfit)?;
            let training =
                EmbeddingTraining::new(*setup, basis.as_ref(), &lesson.released).map_err(invalid)?;
            if model.width != setup.width {
                return Err(correction::refused(
                    base,
                    "its embeddings do not have the campaign's size",
                ));
            }
            let files = model.with_matrix(&training.result()).map_err(unfit)?.into_iter();
            return Ok(files
                .map(|(path, bytes)| (path, Change::Replaced(bytes)))
                .collect());
        }
        Trainer::LastLayer(setup, basis) => {
            held(node, base, &base.entry)?;
            let stored = StoredLayer::read(base, &file).map_err(unfit)?;
            let training =
                LayerTraining::new((*setup, lesson.recipe), basis, &stored.linear, &lesson.released);
            let layer = training.map_err(invalid)?.result(correction::kept(finished)?);
            let places = stored.places(base, &file).map_err(unfit)?.into_iter();
            return Ok(places
                .map(|(path, place)| (path.to_owned(), Change::Layer(place, layer.clone())))
                .collect());
        }
        Trainer::Part => Change::Archive,
        // An additive model is a whole new package.
        Trainer::Table(_) => return Ok(Vec::new()),
    };
    Ok(vec![(base.entry.clone(), change)])
}

fn hash_of(bytes: &[u8]) -> ContentHash {
    ContentHash::new(*blake3::hash(bytes).as_bytes())
}

/// Where a file of the base release is stored.
fn held(node: &NodeHandle, base: &Release, path: &str) -> Result<PathBuf, CommandError> {
    node.runners
        .file_of(base, path)
        .ok_or_else(|| not_downloaded(base))
}

/// A release of which every file may be read. A join downloads only those that run.
fn whole(node: &NodeHandle, id: RecordId) -> Result<Release, CommandError> {
    let signed = node.runners.signed(id)?;
    match node.runners.release(id)?.artifacts == signed.artifacts {
        true => Ok(signed),
        false => Err(not_downloaded(&signed)),
    }
}

fn not_downloaded(base: &Release) -> CommandError {
    let name = format!("{}@{}", base.name, base.version);
    let message =
        format!("the artifacts of {name} are not on this node; fetch them with `fieldmark pull {name}`");
    CommandError::new("not-found", message)
}

/// Writes the package of the result. Unchanged files are links into the blob store, and are only read.
fn lay_out(node: &NodeHandle, finished: &Finished, folder: &Path) -> Result<(), CommandError> {
    let lesson = &finished.lesson;
    if let Trainer::Table(setup) = &lesson.trainer {
        return table::lay_out(node, finished, setup, folder);
    }
    let base = whole(node, lesson.base)?;
    let changes = changes(node, &base, finished)?;
    let target = |path: &str| {
        let target = folder.join(path);
        fs::create_dir_all(target.parent().unwrap_or(folder))
            .map(|()| target)
            .map_err(storage)
    };
    for (path, change) in &changes {
        change.write(node, (&base, path), &target(path)?, lesson)?;
    }
    for artifact in &base.artifacts {
        let (source, target) = (held(node, &base, &artifact.path)?, target(&artifact.path)?);
        if artifact.path == MANIFEST_FILE {
            fs::write(target, manifest(node, &base, finished)?).map_err(storage)?;
        } else if artifact.path == CARD_FILE
            && let Some(campaign) = card::campaign(node, lesson)?
        {
            let text = fs::read_to_string(source).map_err(storage)?;
            let text = match campaign.campaign.kind().is_improvement() {
                true => card::of_improvement(&campaign, &base, &text, lesson, correction::kept(finished)?),
                false => card::of_result(&campaign, &base, &text),
            };
            fs::write(target, text).map_err(storage)?;
        } else if changes.iter().all(|(path, _)| *path != artifact.path) {
            place::share(&source, &target).map_err(storage)?;
        }
    }
    Ok(())
}

/// The base's manifest with the result's version and parent; everything else stays as it is.
fn manifest(node: &NodeHandle, base: &Release, finished: &Finished) -> Result<String, CommandError> {
    let text = fs::read_to_string(held(node, base, MANIFEST_FILE)?).map_err(storage)?;
    let mut document: DocumentMut = text.parse().map_err(storage)?;
    let model = document.get_mut("model").and_then(Item::as_table_like_mut);
    let model = model.ok_or_else(|| invalid("the base release's manifest has no [model] section"))?;
    model.insert("version", value(finished.version.as_str()));
    model.insert("parent", value(finished.lesson.base.to_string()));
    Ok(document.to_string())
}

/// The head file that follows from the released rounds.
fn trained_head(
    node: &NodeHandle,
    base: &Release,
    finished: &Finished,
    start: Start,
) -> Result<Vec<u8>, CommandError> {
    let lesson = &finished.lesson;
    let Head { projection, linear } = features::read_head(base, node.runners.file_of(base, HEAD_FILE))?;
    let parameters = head::length(linear.dimension(), linear.outputs());
    if u32::try_from(parameters) != Ok(lesson.length) {
        let message = format!(
            "the campaign trains {} parameters, but the head of its base release has {parameters}",
            lesson.length
        );
        return Err(invalid(message));
    }
    let trained = features::replay(lesson, start, &linear).result();
    let linear = match lesson.trainer {
        Trainer::HeadImprovement(_) => correction::head(&linear, &trained, finished)?,
        Trainer::Head(_)
        | Trainer::Part
        | Trainer::Table(_)
        | Trainer::Correction(..)
        | Trainer::LastLayer(..)
        | Trainer::Embedding(..) => trained,
    };
    Ok(fieldmark_package::head::encode(&Head { projection, linear }))
}

/// Copies a TorchScript archive, and writes the weights that follow from the released rounds into the copy.
fn write_archive(base: &Path, target: &Path, lesson: &Lesson) -> Result<(), CommandError> {
    place::copy(base, target).map_err(storage)?;
    let mut file = OpenOptions::new()
        .read(true)
        .write(true)
        .open(target)
        .map_err(storage)?;
    let places = Weights::find(&mut file, &lesson.parameters).map_err(storage)?;
    let mut training = Training::new(lesson.recipe, &places.read(&mut file).map_err(storage)?);
    for released in &lesson.released {
        training.step(released);
    }
    places.write(&mut file, &training.result()).map_err(storage)
}
