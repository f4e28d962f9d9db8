//! The libraries that a page brings along, from their npm packages: pinned by hash, fetched once by the user's `npm`, with
//! its configuration, and kept in a cache as far as they are needed. No script of a package is run.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use flate2::read::GzDecoder;
use sha2::{Digest as _, Sha512};

use crate::ExportError;
use crate::error::last_words;

/// Most bytes of a tarball that is looked at.
const TARBALL_BYTES_MAX: u64 = 64 << 20;

/// A package of npm.
#[derive(Debug)]
pub struct Library {
    pub name: &'static str,
    pub version: &'static str,
    /// As `npm view NAME@VERSION dist.integrity` says.
    integrity: &'static str,
    /// Paths in the tarball, and their names here: not every web server knows `.mjs`.
    files: &'static [(&'static str, &'static str)],
}

/// The version that Fieldmark's own runner has, so that both load the same models.
pub const ONNX_RUNTIME: Library = Library {
    name: "onnxruntime-web",
    version: "1.23.2",
    integrity: "sha512-T09JUtMn+CZLk3mFwqiH0lgQf+4S7+oYHHtk6uhaYAAJI95bTcKi5bOOZYwORXfS/RLZCjDDEXGWIuOCAFlEjg==",
    files: &[
        ("package/dist/ort.wasm.min.mjs", "ort.js"),
        ("package/dist/ort-wasm-simd-threaded.mjs", "ort-wasm.js"),
        ("package/dist/ort-wasm-simd-threaded.wasm", "ort.wasm"),
    ],
};

/// For models that take texts.
pub const TOKENIZERS: Library = Library {
    name: "@huggingface/tokenizers",
    version: "0.2.0",
    integrity: "sha512-LidMHe1FpcSYH4vcSjXooda34pC0M8m1gmDOv7SQi6Iv+ib1zX7J3sHBCC9/3FPCkn2k1b55FneVqMRxrr99pg==",
    files: &[
        ("package/dist/tokenizers.min.mjs", "tokenizers.js"),
        ("package/LICENSE", "LICENSE"),
    ],
};

impl Library {
    /// The folder in `cache` with its files. They come from the folder `tarballs` if one is named, else through npm.
    ///
    /// # Errors
    /// [`ExportError::Npm`] with what to do without npm, and [`ExportError::Integrity`].
    pub fn ensure(&self, cache: &Path, tarballs: Option<&Path>) -> Result<PathBuf, ExportError> {
        let stem = format!(
            "{}-{}",
            self.name.replace('@', "").replace('/', "-"),
            self.version
        );
        let folder = cache.join(&stem);
        let is_whole = || self.files.iter().all(|(_, name)| folder.join(name).is_file());
        if is_whole() {
            return Ok(folder);
        }
        fs::create_dir_all(&folder).map_err(ExportError::io(&folder))?;
        let scratch = tempfile::Builder::new().prefix(".partial-").tempdir_in(cache);
        let scratch = scratch.map_err(ExportError::io(cache))?;
        if tarballs.is_none() {
            self.pack(scratch.path())?;
        }
        let tarball = tarballs.unwrap_or(scratch.path()).join(format!("{stem}.tgz"));
        let bytes = self.checked(&tarball)?;
        let unpacked = self.unpack(&bytes, scratch.path(), &folder);
        unpacked.map_err(ExportError::io(&folder))?;
        Ok(folder)
    }

    fn package(&self) -> String {
        format!("{}@{}", self.name, self.version)
    }

    fn unfetched(&self, cause: String) -> ExportError {
        let package = self.package();
        ExportError::Npm { package, cause }
    }

    fn pack(&self, into: &Path) -> Result<(), ExportError> {
        let mut npm = Command::new("npm");
        npm.args([
            "pack",
            "--ignore-scripts",
            "--loglevel=error",
            "--no-update-notifier",
        ])
        .arg(self.package())
        .arg("--pack-destination")
        .arg(into);
        match npm.stdin(Stdio::null()).output() {
            Ok(ended) if ended.status.success() => Ok(()),
            Ok(ended) => Err(self.unfetched(last_words(&ended.stderr))),
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                Err(self.unfetched("npm is not installed (it comes with Node.js)".to_owned()))
            }
            Err(error) => Err(self.unfetched(format!("cannot start npm: {error}"))),
        }
    }

    /// The bytes of the tarball, if they are the pinned ones.
    fn checked(&self, tarball: &Path) -> Result<Vec<u8>, ExportError> {
        let mut bytes = Vec::new();
        let read = File::open(tarball)
            .and_then(|file| io::copy(&mut io::Read::take(file, TARBALL_BYTES_MAX), &mut bytes));
        read.map_err(|error| self.unfetched(format!("{}: {error}", tarball.display())))?;
        if format!("sha512-{}", BASE64_STANDARD.encode(Sha512::digest(&bytes))) == self.integrity {
            return Ok(bytes);
        }
        Err(ExportError::Integrity {
            path: tarball.to_owned(),
            package: self.package(),
            expected: self.integrity,
        })
    }

    /// Each file is moved to its place whole, so that two exports at once do no harm.
    fn unpack(&self, tarball: &[u8], scratch: &Path, folder: &Path) -> io::Result<()> {
        for entry in tar::Archive::new(GzDecoder::new(tarball)).entries()? {
            let mut entry = entry?;
            let path = entry.path()?.into_owned();
            if let Some((_, name)) = self.files.iter().find(|(own, _)| path == Path::new(own)) {
                let mut file = File::create(scratch.join(name))?;
                io::copy(&mut entry, &mut file)?;
                file.sync_all()?;
                fs::rename(scratch.join(name), folder.join(name))?;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_tarball_that_is_missing_or_another_is_refused() {
        let (cache, tarballs) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let ensured = || TOKENIZERS.ensure(cache.path(), Some(tarballs.path()));
        let missing = ensured().unwrap_err().to_string();
        assert!(
            missing.contains("cannot download @huggingface/tokenizers@0.2.0"),
            "{missing}"
        );
        fs::write(
            tarballs.path().join("huggingface-tokenizers-0.2.0.tgz"),
            "another",
        )
        .unwrap();
        assert!(matches!(ensured(), Err(ExportError::Integrity { .. })));
    }
}
