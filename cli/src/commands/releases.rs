//! Releases of the data folder, laid out as package folders of their own.
//!
//! A running node has ledger and blob store open, and answers what it knows; where none runs, the ledger is
//! read here. The files come out of the blob store's folder either way, which its node only adds to while
//! somebody uses them.

use std::collections::BTreeMap;
use std::fs::{self, File as OpenFile};
use std::io;
use std::path::{Component, Path, PathBuf};
use std::sync::{Mutex, PoisonError};

use anyhow::Context as _;
use fieldmark_api::campaigns::worse_warning;
use fieldmark_api::releases::FilesToRun;
use fieldmark_api::releases::{ArtifactRow, ReleaseDetail};
use fieldmark_ledger::catalogue::{self, ResolveError};
use fieldmark_ledger::store::Overlay;
use fieldmark_node::home::{Endpoint, Home, read_policy};
use fieldmark_node::inference::runners::laid_out as folders;
use fieldmark_node_core::io::CommandError;
use fieldmark_node_core::kernel::company_policy::Subject;
use fieldmark_node_core::registry::inventory;
use fieldmark_package::{Original, Package, PackageError, place};
use fieldmark_protocol::RecordId;
use fieldmark_protocol::release::{Access, Artifact, Files, Release};
use fieldmark_store::{BlobHash, BlobStore};

use crate::args::Global;
use crate::client::{Client, data_dir, encoded};
use crate::failure::{Exit, Failure, classify};
use crate::output::Output;
use crate::text;

/// Folders that this process uses, locked until it ends: a release is not removed while it is served.
static CLAIMED: Mutex<BTreeMap<PathBuf, Claim>> = Mutex::new(BTreeMap::new());

/// A folder in use.
struct Claim {
    _lock: OpenFile,
    /// What the release's record says of the files in it.
    artifacts: Vec<Artifact>,
}

/// A file of a release.
struct File(Artifact);

impl File {
    fn hash(&self) -> BlobHash {
        BlobHash(*self.0.blake3.as_bytes())
    }

    /// Where its bytes are.
    fn blob(&self, home: &Home, reference: &str) -> anyhow::Result<PathBuf> {
        let blob = BlobStore::path_in(&home.blobs_dir(), &self.hash());
        let missing = || {
            let path = text::plain(&self.0.path);
            Failure::not_found(format!(
                "{reference}: file {path} is not available locally; download it with `fieldmark pull {reference}`"
            ))
        };
        Ok(blob.ok_or_else(missing)?)
    }

    /// Its place in a folder, whose own folder is made.
    fn place(&self, folder: &Path) -> anyhow::Result<PathBuf> {
        let relative = Path::new(&self.0.path);
        let inside = |part: Component<'_>| matches!(part, Component::Normal(_));
        if !relative.components().all(inside) {
            let path = text::plain(&self.0.path);
            let message = format!("the release has a file outside its directory: {path}");
            return Err(Failure::new("refused", message).into());
        }
        let place = folder.join(relative);
        if let Some(parent) = place.parent() {
            fs::create_dir_all(parent).with_context(|| unwritten(parent))?;
        }
        Ok(place)
    }
}

fn unwritten(path: &Path) -> String {
    format!("{}: cannot write to this path", path.display())
}

/// The folder with the files of a release, made if it is not there. They are links, not to be changed.
pub(crate) fn laid_out(global: &Global, reference: &str) -> anyhow::Result<PathBuf> {
    Ok(held(global, reference)?.1)
}

/// Whether a name means a release that is held here or known to be fetched; a name that could mean several is one, too.
pub(crate) fn is_known(global: &Global, reference: &str) -> bool {
    let Ok(home) = data_dir(global).and_then(|folder| Ok(Home::open(&folder)?)) else {
        return false;
    };
    find(&home, reference).map_or_else(|error| classify(&error).0 != Exit::NotFound, |_| true)
}

/// Whether only identities with a grant may download a release's weights.
pub(crate) fn is_restricted(global: &Global, release: &RecordId) -> anyhow::Result<bool> {
    let home = Home::open(&data_dir(global)?)?;
    Ok(find(&home, &release.to_string())?.is_restricted)
}

/// The release that a model was published as: one of its name and version, with its weights.
pub(crate) fn published(global: &Global, model: &Original) -> Option<RecordId> {
    let home = Home::open(&data_dir(global).ok()?).ok()?;
    let found = find(&home, &format!("{}@{}", model.name, model.version)).ok()?;
    let is_same = found.files.iter().any(|file| file.0.blake3 == model.blake3);
    is_same.then_some(found.id)
}

/// Reports that a release was withdrawn, or is significantly worse than its parent. An unknown release is left to the caller.
pub(crate) fn tell_withdrawn(global: &Global, reference: &str, out: &Output) {
    let home = data_dir(global).and_then(|folder| Ok(Home::open(&folder)?));
    let Ok(found) = home.and_then(|home| find(&home, reference)) else {
        return;
    };
    if let Some(withdrawn) = &found.withdrawn {
        out.note(withdrawn);
    }
    if let Some(worse) = &found.worse {
        out.warning(worse);
    }
}

/// The same in words.
pub(crate) fn withdrawal(name: &str, reason: &str) -> String {
    format!("{} was withdrawn: {}", text::plain(name), text::plain(reason))
}

/// A release, and the folder with its files.
pub(crate) fn held(global: &Global, reference: &str) -> anyhow::Result<(RecordId, PathBuf)> {
    held_files(global, reference, Files::All)
}

/// The same with at least these files.
pub(crate) fn held_files(
    global: &Global,
    reference: &str,
    least: Files,
) -> anyhow::Result<(RecordId, PathBuf)> {
    let home = Home::open(&data_dir(global)?)?;
    let Found {
        id,
        mut files,
        allowed,
        mut is_whole,
        to_run,
        ..
    } = find(&home, reference)?;
    allowed?;
    if let Some(to_run) = to_run.filter(|_| !is_whole && least == Files::ToRun) {
        files.retain(|file| to_run.paths.contains(&file.0.path));
        is_whole = to_run.whole;
    }
    // Its files may be here only as those of another publisher's restricted release, which it must not get to read.
    if !is_whole {
        files
            .iter()
            .try_for_each(|file| file.blob(&home, reference).map(drop))?;
        let message =
            format!("{reference} has not been downloaded; download it with `fieldmark pull {reference}`");
        return Err(Failure::not_found(message).into());
    }
    let folder = folders::serving(
        home.path(),
        files.iter().map(|file| (file.hash(), file.0.path.as_str())),
    );
    claim(&folder, &files)?;
    fs::create_dir_all(&folder).with_context(|| unwritten(&folder))?;
    // Commands take turns, because they would share temporary file names. Some file systems cannot lock a directory.
    let _linking = OpenFile::open(&folder).ok().filter(|open| open.lock().is_ok());
    for file in &files {
        link(&file.blob(&home, reference)?, &file.place(&folder)?)?;
    }
    Ok((id, folder))
}

/// The release that a package makes. Weights that came out of the blob store are not hashed again.
pub(crate) fn hashed(package: &Package) -> Result<Release, PackageError> {
    let claimed = CLAIMED.lock().unwrap_or_else(PoisonError::into_inner);
    let known = claimed.get(package.folder()).map(|claim| claim.artifacts.clone());
    drop(claimed);
    package.hash_besides(&known.unwrap_or_default())
}

fn claim(folder: &Path, files: &[File]) -> anyhow::Result<()> {
    let mut claimed = CLAIMED.lock().unwrap_or_else(PoisonError::into_inner);
    if !claimed.contains_key(folder) {
        let claim = Claim {
            _lock: folders::claim(folder).with_context(|| unwritten(folder))?,
            artifacts: files.iter().map(|file| file.0.clone()).collect(),
        };
        claimed.insert(folder.to_owned(), claim);
    }
    Ok(())
}

/// Fails for a folder that holds something: nothing of the user's is overwritten.
pub(crate) fn check_free(folder: &Path) -> anyhow::Result<()> {
    let mut entries = match fs::read_dir(folder) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        entries => {
            entries.with_context(|| format!("{}: cannot be used as a package directory", folder.display()))?
        }
    };
    if entries.next().is_some() {
        let message = format!(
            "{}: the directory is not empty; choose a new or empty one with --out",
            folder.display()
        );
        return Err(Failure::new("refused", message).into());
    }
    Ok(())
}

/// Copies the files of a release into a free folder, as a package to open and change.
pub(crate) fn copy_out(global: &Global, reference: &str, folder: &Path) -> anyhow::Result<()> {
    check_free(folder)?;
    let home = Home::open(&data_dir(global)?)?;
    let copied = find(&home, reference)?.files.iter().try_for_each(|file| {
        let (blob, to) = (file.blob(&home, reference)?, file.place(folder)?);
        place::copy(&blob, &to).with_context(|| unwritten(&to))
    });
    if copied.is_err() {
        // All that is in it was put there just now, and would be in the way of the next try.
        let _ = fs::remove_dir_all(folder);
    }
    copied
}

/// A release and its files.
struct Found {
    id: RecordId,
    files: Vec<File>,
    /// Whether its download is complete.
    is_whole: bool,
    /// Known only while a node runs, as it does during a join.
    to_run: Option<FilesToRun>,
    is_restricted: bool,
    /// That it was withdrawn, and why.
    withdrawn: Option<String>,
    /// The warning that it is significantly worse than its parent.
    worse: Option<String>,
    /// Whether the company policy allows it.
    allowed: Result<(), CommandError>,
}

fn find(home: &Home, reference: &str) -> anyhow::Result<Found> {
    match Endpoint::find(home.path()) {
        Ok(endpoint) => match asked(&Client::new(endpoint, home.path()), home, reference) {
            // The node was killed and left its address.
            Err(error) if classify(&error).0 == Exit::NoNode => read(home, reference),
            answered => answered,
        },
        Err(_) => read(home, reference),
    }
}

/// What the running node says.
fn asked(client: &Client, home: &Home, reference: &str) -> anyhow::Result<Found> {
    let release = client.get::<ReleaseDetail>(&format!("releases/{}", encoded(reference)))?;
    let file = |artifact: &ArtifactRow| {
        let unread = "cannot parse the node's response";
        Ok(File(Artifact {
            path: artifact.path.clone(),
            blake3: artifact.blake3.parse().context(unread)?,
            sha256: artifact.sha256.parse().context(unread)?,
            size: artifact.size,
        }))
    };
    let files = release
        .artifacts
        .iter()
        .map(file)
        .collect::<anyhow::Result<_>>()?;
    let title = format!("{}@{}", release.row.name, release.row.version);
    let reason = release.withdrawn_reason.as_deref();
    let worse = release.row.worse_than_parent;
    Ok(Found {
        id: release.row.id,
        is_whole: release.row.whole,
        to_run: release.to_run.clone(),
        is_restricted: release.row.access != Access::Public,
        allowed: read_policy(home.path()).allows(&Subject::row(&release.row, &home.identity.public())),
        files,
        withdrawn: reason.map(|reason| withdrawal(&title, reason)),
        worse: worse.map(|difference| worse_warning(&title, difference)),
    })
}

/// Looks a release up in the ledger, when no node is running.
fn read(home: &Home, reference: &str) -> anyhow::Result<Found> {
    let store = home.read_ledger()?;
    let mut view = Overlay::new(&store);
    // What a node does at its start, which this folder may not have seen yet.
    view.apply(&inventory::named(&store, &home.identity.public())?);
    let id = catalogue::resolve(&view, reference).map_err(|error| match error {
        ResolveError::NotFound { .. } => Failure::not_found(error.to_string()),
        _ => Failure::new("ambiguous", error.to_string()),
    })?;
    let release = catalogue::release(&view, &id)?;
    let release = release.ok_or_else(|| Failure::not_found(format!("release {reference} not found")))?;
    let reason = release
        .withdrawn
        .as_ref()
        .map(|withdrawn| withdrawn.reason.as_str());
    let worse = fieldmark_node_core::series::campaigns::worse_than_parent(&view, &release)?;
    Ok(Found {
        id,
        is_whole: fieldmark_node_core::registry::blobs::is_complete(&store, &id)?,
        to_run: None,
        is_restricted: release.release.restriction.is_some(),
        allowed: home.policy_gate().check(&release),
        withdrawn: reason.map(|reason| withdrawal(&release.label(), reason)),
        worse: worse.map(|difference| worse_warning(&release.label(), difference)),
        files: release.release.artifacts.into_iter().map(File).collect(),
    })
}

/// Puts a blob into its place by a hard link, or by a copy where links do not reach. A link to an earlier file of the same
/// blob, which was removed and fetched again, gives way.
fn link(blob: &Path, to: &Path) -> anyhow::Result<()> {
    let length = |path: &Path| path.metadata().ok().map(|found| found.len());
    if place::is_same(blob, to) || place::link(blob, to).is_ok() || length(to) == length(blob) {
        return Ok(());
    }
    place::share(blob, to).with_context(|| unwritten(to))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_free_folder_is_written_to() {
        let dir = tempfile::tempdir().unwrap();
        check_free(dir.path()).unwrap();
        check_free(&dir.path().join("new/one")).unwrap();
        let file = dir.path().join("mine");
        fs::write(&file, "mine").unwrap();
        for taken in [dir.path(), &file] {
            assert!(check_free(taken).is_err(), "{}", taken.display());
        }
    }

    #[test]
    fn no_file_leaves_the_folder() {
        let dir = tempfile::tempdir().unwrap();
        let place = |path: &str| {
            let empty = fieldmark_protocol::id::ContentHash::new([0; 32]);
            let file = File(Artifact {
                path: path.to_owned(),
                blake3: empty,
                sha256: empty,
                size: 0,
            });
            file.place(dir.path())
        };
        assert_eq!(place("weights/a.bin").unwrap(), dir.path().join("weights/a.bin"));
        for outside in ["../a", "/etc/passwd", "a/../../b"] {
            assert!(place(outside).is_err(), "{outside}");
        }
    }
}
