//! The files of a package folder: which belong to it, and their hashes.

use std::fs::{self, File};
use std::io::Read as _;
use std::path::Path;

use fieldmark_protocol::id::ContentHash;
use fieldmark_protocol::release::{ARTIFACTS_MAX, Artifact, check_path};
use sha2::{Digest as _, Sha256};

use crate::PackageError;

/// Most bytes of a manifest, card or sample.
const TEXT_BYTES_MAX: u64 = 16 * 1024 * 1024;
/// Deepest folder inside a package.
const DEPTH_MAX: usize = 8;
/// Bytes read at once while hashing.
const CHUNK_BYTES: usize = 256 * 1024;

/// How a pointer of Git LFS begins, and how long one may be.
const POINTER: &[u8] = b"version https://git-lfs.github.com/spec/";
const POINTER_BYTES_MAX: u64 = 1024;

/// What a file is, if Git LFS keeps the real one elsewhere.
pub(crate) fn pointer(path: &Path) -> Option<String> {
    let file = File::open(path).ok()?;
    let bytes = file.metadata().ok().filter(fs::Metadata::is_file)?.len();
    let mut start = Vec::new();
    file.take(POINTER.len() as u64).read_to_end(&mut start).ok()?;
    (start == POINTER && bytes <= POINTER_BYTES_MAX).then(|| {
        format!("a Git LFS pointer ({bytes} bytes); download the actual file with Git LFS (see docs/guides/operations.md)")
    })
}

/// Refuses a file whose content Git LFS keeps elsewhere.
pub(crate) fn refuse_pointer(path: &Path) -> Result<(), PackageError> {
    match pointer(path) {
        Some(pointer) => Err(PackageError::Pointer {
            path: path.to_owned(),
            pointer,
        }),
        None => Ok(()),
    }
}

/// Whether a file beside a model belongs to it: a link may lead on inside the folder, or to where the cache of the Hugging
/// Face Hub keeps its files. Others could lead to any file of whoever makes a package.
pub(crate) fn belongs(folder: &Path, file: &Path) -> bool {
    // Of a bare file name, the parent is empty.
    let (Ok(folder), Ok(file)) = (Path::new(".").join(folder).canonicalize(), file.canonicalize()) else {
        return false;
    };
    let snapshots = folder.ancestors().find(|above| above.ends_with("snapshots"));
    let cache = snapshots.and_then(|snapshots| Some(snapshots.parent()?.join("blobs")));
    file.starts_with(&folder) || cache.is_some_and(|cache| file.starts_with(cache))
}

/// Reads a text file of bounded length.
pub(crate) fn read_text(path: &Path) -> Result<String, PackageError> {
    refuse_pointer(path)?;
    let not_text = |_| PackageError::Text {
        path: path.to_owned(),
        detail: "the file is not UTF-8 text; save it as UTF-8".to_owned(),
    };
    String::from_utf8(read_bytes(path, TEXT_BYTES_MAX)?).map_err(not_text)
}

/// Reads a text that is among a package's listed files. Whatever else a name leads to, a device, a pipe or a file
/// outside, is never opened; `missing` says so.
pub(crate) fn read_listed(
    folder: &Path,
    listed: &[String],
    file: &str,
    missing: &str,
) -> Result<String, PackageError> {
    let path = folder.join(file);
    if !listed.iter().any(|listed| listed == file) {
        let detail = missing.to_owned();
        return Err(PackageError::File { path, detail });
    }
    read_text(&path)
}

/// Reads a file of at most `bytes_max` bytes.
pub(crate) fn read_bytes(path: &Path, bytes_max: u64) -> Result<Vec<u8>, PackageError> {
    let file = File::open(path).map_err(PackageError::io(path))?;
    let mut bytes = Vec::new();
    file.take(bytes_max + 1)
        .read_to_end(&mut bytes)
        .map_err(PackageError::io(path))?;
    if bytes.len() as u64 > bytes_max {
        return Err(PackageError::Text {
            path: path.to_owned(),
            detail: format!("the file is larger than {bytes_max} bytes; shorten it"),
        });
    }
    Ok(bytes)
}

/// Whether links to files count as files.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Links {
    /// In a package, where they are refused.
    Refused,
    /// Where a package is made from, which copies them.
    Followed,
}

/// Paths of all files, sorted.
pub(crate) fn list(folder: &Path, links: Links) -> Result<Vec<String>, PackageError> {
    let mut files = Vec::new();
    walk(folder, "", links, &mut files)?;
    files.sort();
    Ok(files)
}

fn walk(folder: &Path, prefix: &str, links: Links, files: &mut Vec<String>) -> Result<(), PackageError> {
    let fail = |path: &Path, detail: String| {
        Err(PackageError::File {
            path: path.to_owned(),
            detail,
        })
    };
    if prefix.matches('/').count() > DEPTH_MAX {
        return fail(
            folder,
            format!("directories are nested more than {DEPTH_MAX} levels deep; flatten the package"),
        );
    }
    for entry in fs::read_dir(folder).map_err(PackageError::io(folder))? {
        let entry = entry.map_err(PackageError::io(folder))?;
        let path = entry.path();
        let Some(name) = entry.file_name().to_str().map(str::to_owned) else {
            return fail(&path, "the name is not UTF-8; rename the file".to_owned());
        };
        if name.starts_with('.') || name == "__pycache__" {
            continue;
        }
        let kind = entry.file_type().map_err(PackageError::io(&path))?;
        let inside = format!("{prefix}{name}");
        if kind.is_dir() {
            walk(&path, &format!("{inside}/"), links, files)?;
            continue;
        }
        let is_followed = links == Links::Followed && path.is_file();
        if kind.is_symlink() && !is_followed {
            let detail = "packages cannot contain symbolic links; replace it with its target, or copy the whole directory \
                with `cp -rL DIR NEW`"
                .to_owned();
            return fail(&path, detail);
        }
        if !kind.is_file() && !is_followed {
            return fail(
                &path,
                "packages cannot contain pipes or devices; remove it".to_owned(),
            );
        }
        if let Err(error) = check_path(&inside) {
            return fail(&path, format!("{error}; rename the file"));
        }
        if files.len() >= ARTIFACTS_MAX {
            return fail(
                &path,
                format!(
                    "the package has more than {ARTIFACTS_MAX} files; remove some, or save the weights in larger shards"
                ),
            );
        }
        files.push(inside);
    }
    Ok(())
}

/// An artifact with empty hashes, for the checks that need none.
pub(crate) fn unhashed(path: &str) -> Artifact {
    let empty = ContentHash::new([0; 32]);
    Artifact {
        path: path.to_owned(),
        blake3: empty,
        sha256: empty,
        size: 0,
    }
}

/// The BLAKE3 hash of a file.
pub(crate) fn content_hash(path: &Path) -> Result<blake3::Hash, PackageError> {
    let mut hasher = blake3::Hasher::new();
    let read = File::open(path).and_then(|file| hasher.update_reader(file).map(drop));
    read.map(|()| hasher.finalize()).map_err(PackageError::io(path))
}

/// Hashes one file with BLAKE3 and SHA-256 in one pass.
pub(crate) fn hash(folder: &Path, file: &str) -> Result<Artifact, PackageError> {
    let path = folder.join(file);
    let mut source = File::open(&path).map_err(PackageError::io(&path))?;
    let (mut blake3, mut sha256) = (blake3::Hasher::new(), Sha256::new());
    let mut chunk = vec![0; CHUNK_BYTES];
    let mut size = 0_u64;
    loop {
        let count = source.read(&mut chunk).map_err(PackageError::io(&path))?;
        let bytes = chunk.get(..count).unwrap_or_default();
        if bytes.is_empty() {
            break;
        }
        blake3.update(bytes);
        sha256.update(bytes);
        size += bytes.len() as u64;
    }
    Ok(Artifact {
        path: file.to_owned(),
        blake3: ContentHash::new(*blake3.finalize().as_bytes()),
        sha256: ContentHash::new(sha256.finalize().into()),
        size,
    })
}

#[cfg(all(test, unix))]
mod tests {
    use super::*;

    #[test]
    fn links_lead_on_inside_a_folder_or_to_a_hubs_cache_alone() {
        let dir = tempfile::tempdir().unwrap();
        let snapshot = dir.path().join("models--a--b/snapshots/1f");
        let blobs = dir.path().join("models--a--b/blobs");
        fs::create_dir_all(&snapshot).unwrap();
        fs::create_dir_all(&blobs).unwrap();
        for file in [blobs.join("c0"), dir.path().join("key"), snapshot.join("own")] {
            fs::write(file, "x").unwrap();
        }
        let leads = |name: &str, to: &Path| {
            std::os::unix::fs::symlink(to, snapshot.join(name)).unwrap();
            belongs(&snapshot, &snapshot.join(name))
        };
        assert!(leads("weights", &blobs.join("c0")) && leads("again", &snapshot.join("own")));
        assert!(!leads("stolen", &dir.path().join("key")) && !belongs(&snapshot, &snapshot.join("lost")));
    }
}
