//! Which files `llama-server` needs beside the weights: itself and its libraries, wherever it was installed.

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::path::{Component, Path, PathBuf};
use std::process::{Command, Stdio};

use fieldmark_sandbox::isolation::Grant;
use fieldmark_sandbox::{Failure, FailureCode};

/// Folders of the system's libraries and the loader.
const LIBRARIES: [&str; 4] = ["/lib", "/lib64", "/usr/lib", "/usr/lib64"];
/// What libraries read: where other libraries are, and which processors there are.
const READ: [&str; 4] = [
    "/etc/ld.so.cache",
    "/proc/cpuinfo",
    "/sys/devices/system/cpu/possible",
    "/sys/devices/system/cpu/present",
];

/// The server as it is installed.
#[derive(Debug)]
pub(crate) struct Program {
    path: PathBuf,
    /// What the loader finds for it out here.
    libraries: Vec<PathBuf>,
}

impl Program {
    /// Asks the loader about the program at `path`, which has no links in it.
    pub(crate) fn at(path: &Path) -> Result<Self, Failure> {
        let mut traced = Command::new(path);
        // A program without libraries runs, and ends at once.
        traced.arg("--version").env("LD_TRACE_LOADED_OBJECTS", "1");
        let listed = traced.stdin(Stdio::null()).output().map_err(|cause| {
            let message = format!("cannot execute {}: {cause}", path.display());
            Failure::new(FailureCode::Device, message)
        })?;
        Ok(Self {
            path: path.to_owned(),
            libraries: libraries(&String::from_utf8_lossy(&listed.stdout)),
        })
    }

    /// With libraries that it opens later.
    pub(crate) fn with(mut self, opened: Vec<PathBuf>) -> Self {
        self.libraries.extend(opened.iter().map(|library| plain(library)));
        self
    }

    fn folder(&self) -> &Path {
        self.path.parent().unwrap_or(Path::new("/"))
    }

    /// Where its libraries were found, perhaps by a setting of the user's that it does not get.
    pub(crate) fn library_path(&self) -> OsString {
        let mut folders: Vec<&Path> = Vec::new();
        for folder in self.libraries.iter().filter_map(|library| library.parent()) {
            if !folders.contains(&folder) {
                folders.push(folder);
            }
        }
        // Those that it brought go before the system's.
        folders.sort_by_key(|folder| LIBRARIES.iter().any(|system| folder.starts_with(system)));
        std::env::join_paths(folders).unwrap_or_default()
    }

    /// Itself, its libraries, and those that it may open later: beside it, in `lib` of its prefix, and the system's. Never the
    /// whole folder that it is in, which may be a person's downloads.
    pub(crate) fn grants(&self) -> Vec<Grant> {
        let prefix = self.folder().parent().filter(|_| self.folder().ends_with("bin"));
        let of_prefix = prefix
            .into_iter()
            .flat_map(|prefix| ["lib", "lib64"].map(|name| prefix.join(name)));
        let beside = std::fs::read_dir(self.folder()).into_iter().flatten().flatten();
        let beside = beside.map(|entry| entry.path()).filter(|path| is_library(path));
        let all: BTreeSet<PathBuf> = (LIBRARIES.iter().map(PathBuf::from))
            .chain(of_prefix)
            .chain(beside)
            .chain(self.libraries.iter().cloned())
            .chain([self.path.clone()])
            .filter(|path| path.exists())
            .collect();
        let is_inside = |path: &Path| path.ancestors().skip(1).any(|above| all.contains(above));
        all.iter()
            .filter(|path| !is_inside(path))
            .map(Grant::in_place)
            .collect()
    }
}

/// What it reads of the machine.
pub(crate) fn read() -> Vec<Grant> {
    let there = READ.iter().filter(|path| Path::new(path).exists());
    there.map(Grant::in_place).collect()
}

fn is_library(path: &Path) -> bool {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    name.starts_with("lib") && (name.ends_with(".so") || name.contains(".so.")) && path.is_file()
}

/// The paths in the loader's list, whose lines are `NAME => PATH (ADDRESS)` or `PATH (ADDRESS)`.
fn libraries(listed: &str) -> Vec<PathBuf> {
    let path = |line: &str| {
        let (named, _) = line.rsplit_once(" (0x")?;
        let path = named.split_once(" => ").map_or(named, |(_, path)| path).trim();
        path.starts_with('/').then(|| plain(Path::new(path)))
    };
    listed.lines().filter_map(path).collect()
}

/// A path without `..`.
fn plain(path: &Path) -> PathBuf {
    let mut plain = PathBuf::new();
    for part in path.components() {
        match part {
            Component::ParentDir => drop(plain.pop()),
            other => plain.push(other),
        }
    }
    plain
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_loaders_list_gives_plain_paths() {
        let listed = "\tlinux-vdso.so.1 (0x00007f24)\n\
                      \tlibllama.so.0 => /opt/my env/bin/../lib/libllama.so.0 (0x00007f25)\n\
                      \tlibgone.so => not found\n\
                      \t/lib64/ld-linux-x86-64.so.2 (0x00007f26)\n";
        let expected = ["/opt/my env/lib/libllama.so.0", "/lib64/ld-linux-x86-64.so.2"];
        assert_eq!(libraries(listed), expected.map(PathBuf::from));
    }
}
