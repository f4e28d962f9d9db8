//! Binaries for other machines: built so that they contain no path of this one, and checked for that.
//!
//! Compilers write source paths into panic messages and assertions. Cargo passes those of the workspace as relative paths;
//! dependencies, generated code and C headers have absolute ones, which compiler flags shorten.

use std::collections::BTreeSet;
use std::env;
use std::fs;
use std::iter;
use std::path::PathBuf;

use anyhow::{Result, bail, ensure};
use memchr::memmem;

use crate::cache::Cache;
use crate::workspace::{Binaries, FEATURES, Workspace};

/// Characters of a path that a message repeats.
const PATH_MAX: usize = 300;
/// Disk space that the optimised build takes.
const BUILD_BYTES: u64 = 4_000_000_000;

/// Folders of this machine that hold what programs are compiled from.
#[derive(Debug)]
pub(crate) struct Folders {
    /// Inner folders after outer ones: compilers take the last that fits.
    shortened: Vec<String>,
    root: String,
    /// Where Cargo writes what it compiles.
    build: PathBuf,
}

impl Folders {
    /// Those that a build of this workspace reads.
    ///
    /// # Errors
    /// When cargo cannot say where it builds.
    pub(crate) fn of(workspace: &Workspace) -> Result<Self> {
        let metadata = workspace.metadata()?;
        let build = metadata.build_directory.unwrap_or(metadata.target_directory);
        let build = build.into_std_path_buf();
        let variable = |name| env::var_os(name).map(PathBuf::from);
        let folders = [
            Some(build.clone()),
            Some(Cache::locate()?.root().to_owned()),
            variable("HOME"),
            variable("CARGO_HOME"),
        ];
        let mut found = BTreeSet::new();
        for folder in folders
            .into_iter()
            .flatten()
            .filter(|folder| folder.parent().is_some())
        {
            // Some compilers follow links.
            found.extend(fs::canonicalize(&folder));
            found.insert(folder);
        }
        Ok(Self {
            shortened: found.iter().map(|folder| folder.display().to_string()).collect(),
            root: workspace.root().display().to_string(),
            build,
        })
    }

    /// Refuses a first build that would fill the disk. A later one mostly replaces files.
    ///
    /// # Errors
    /// When less than [`BUILD_BYTES`] is free.
    pub(crate) fn check_free_space(&self) -> Result<()> {
        let disk = self
            .build
            .ancestors()
            .find_map(|folder| rustix::fs::statvfs(folder).ok());
        let free = disk.map_or(u64::MAX, |disk| disk.f_bavail.saturating_mul(disk.f_frsize));
        ensure!(
            free >= BUILD_BYTES || self.build.join("release/fieldmark").exists(),
            "the build needs {} GB in {}, but only {:.1} GB is free; free some space, or set CARGO_TARGET_DIR to another disk",
            BUILD_BYTES / 1_000_000_000,
            self.build.display(),
            free as f64 / 1e9
        );
        Ok(())
    }

    /// Builds some programs, optimised.
    ///
    /// # Errors
    /// As [`Workspace::build`].
    pub(crate) fn build(&self, workspace: &Workspace, names: &[&str]) -> Result<Binaries> {
        // The clone's own folder is not among them: other clones with the same target folder would compile everything anew.
        let map = |flag: &str| -> Vec<String> {
            let folders = self.shortened.iter();
            folders.map(|folder| format!("{flag}={folder}=.")).collect()
        };
        let mut command = workspace.cargo();
        command
            .env("FIELDMARK_PORTABLE", "1")
            .env(
                "CARGO_ENCODED_RUSTFLAGS",
                map("--remap-path-prefix").join("\u{1f}"),
            )
            .env("CFLAGS", map("-ffile-prefix-map").join(" "))
            .env("CXXFLAGS", map("-ffile-prefix-map").join(" "));
        if cfg!(target_arch = "aarch64") {
            // jemalloc aborts on pages larger than those it was built for, and aarch64 kernels have up to 64 KiB.
            command.env("JEMALLOC_SYS_WITH_LG_PAGE", "16");
        }
        // Features that only tests need stay out of the wheel.
        let exclude = ["--exclude", FEATURES];
        let targets = names.iter().flat_map(|name| ["--bin", name]);
        let targets: Vec<&str> = iter::once("--release").chain(exclude).chain(targets).collect();
        Workspace::build_with(command, &targets)
    }

    /// Rejects a binary that contains a path into one of the directories.
    ///
    /// The name of a directory alone proves nothing: `/proc/PID/root/sockets` contains that of root's home. A path of this
    /// machine continues with something that is in the directory.
    ///
    /// # Errors
    /// When it contains one; the message has the whole path.
    pub(crate) fn check(&self, binary: &[u8]) -> Result<()> {
        // Of a clone in `/src`, "/src/" would be found in the relative path of every source.
        let root = Some(&self.root).filter(|root| root.matches('/').count() > 1);
        for folder in self.shortened.iter().chain(root) {
            let entries = fs::read_dir(folder).into_iter().flatten().flatten();
            let paths: Vec<PathBuf> = entries.map(|entry| entry.path()).collect();
            for at in memmem::find_iter(binary, format!("{folder}/").as_bytes()) {
                let text = binary.get(at..).unwrap_or_default();
                if paths
                    .iter()
                    .any(|path| text.starts_with(path.as_os_str().as_encoded_bytes()))
                {
                    let path = text.iter().take_while(|byte| byte.is_ascii_graphic());
                    let path: String = path.map(|byte| char::from(*byte)).take(PATH_MAX).collect();
                    bail!("it contains a path of this machine: {path}");
                }
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A program whose build script generates Rust and C, in a clone that holds its target folder.
    const FILES: [(&str, &str); 4] = [
        (
            "Cargo.toml",
            "package = { name = 'sample', edition = '2024' }\nprofile.release.strip = true\n[workspace]",
        ),
        (".cargo/config.toml", "build.build-dir = 'target'"),
        (
            "build.rs",
            r#"fn main() {
                let out = std::env::var("OUT_DIR").unwrap();
                let (code, c, object) = (out.clone() + "/code.rs", out.clone() + "/code.c", out + "/code.o");
                std::fs::write(code, "fn third(of: &[String]) -> &str { &of[2] }").unwrap();
                std::fs::write(&c, "const char *place(void) { return __FILE__; }").unwrap();
                let flags = std::env::var("CFLAGS").unwrap();
                let mut gcc = std::process::Command::new("gcc");
                let gcc = gcc.args(flags.split(' ')).args(["-c", &c, "-o", &object]);
                assert!(gcc.status().unwrap().success());
                println!("cargo::rustc-link-arg={object}");
            }"#,
        ),
        (
            "src/main.rs",
            r#"include!(concat!(env!("OUT_DIR"), "/code.rs"));
            unsafe extern "C" { fn place() -> *const u8; }
            fn main() {
                let words: Vec<String> = std::env::args().collect();
                println!("{} {}", third(&words), unsafe { *place() });
            }"#,
        ),
    ];

    #[test]
    #[ignore = "slow: a release build"]
    fn generated_code_names_no_folder_of_this_machine() {
        let clone = tempfile::tempdir().unwrap();
        for (name, text) in FILES {
            let path = clone.path().join(name);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, text).unwrap();
        }
        let workspace = Workspace::at(clone.path());
        let folders = Folders::of(&workspace).unwrap();
        let binaries = folders.build(&workspace, &["sample"]).unwrap();
        let program = fs::read(binaries.path("sample").unwrap()).unwrap();
        for generated in ["/out/code.rs", "/out/code.c"] {
            assert!(
                memmem::find(&program, generated.as_bytes()).is_some(),
                "{generated}"
            );
        }
        folders.check(&program).unwrap();
    }

    #[test]
    fn a_binary_with_a_path_of_this_machine_is_rejected_with_the_path() {
        let machine = tempfile::tempdir().unwrap();
        let (home, clone) = (machine.path().join("ada"), machine.path().join("clone"));
        fs::create_dir_all(home.join("x")).unwrap();
        fs::create_dir_all(clone.join("cli")).unwrap();
        let (home, clone) = (home.to_str().unwrap(), clone.to_str().unwrap());
        let check = |root: &str, binary: String| {
            let folders = Folders {
                shortened: vec![home.to_owned()],
                root: root.to_owned(),
                build: PathBuf::new(),
            };
            folders
                .check(binary.as_bytes())
                .map_err(|error| error.to_string())
        };
        let rejected = check(
            "/src",
            format!("{home}/sockets no such file{home}/x/out/code.rs\0other"),
        )
        .unwrap_err();
        assert!(
            rejected.ends_with(&format!(": {home}/x/out/code.rs")),
            "{rejected}"
        );
        assert!(check(clone, format!("{clone}/cli/src/main.rs")).is_err());
        assert!(check("/src", "cli/src/main.rs".to_owned()).is_ok());
        assert!(check("/src", format!("/proc/1{home}/sockets")).is_ok());
    }

    /// CI does not build the wheel, so the check runs over the string constants of the development binaries. Paths
    /// that the wheel's compiler flags would shorten are removed first.
    #[test]
    fn todays_binaries_could_be_packaged_by_root() {
        let mut folders = Folders::of(&Workspace::locate().unwrap()).unwrap();
        let home = env::var("HOME").unwrap();
        let mut compiled = folders.shortened.clone();
        compiled.retain(|folder| *folder != home);
        compiled.extend([".cargo", ".rustup"].map(|name| format!("{home}/{name}")));
        folders.shortened.push("/root".to_owned());
        let programs = fieldmark_tests::Programs::beside_this_test().unwrap();
        for name in crate::package::PROGRAMS {
            let section = tempfile::NamedTempFile::new().unwrap();
            let mut objcopy = std::process::Command::new("objcopy");
            objcopy.args(["--output-target=binary", "--only-section=.rodata"]);
            crate::process::run(objcopy.arg(programs.path(name)).arg(section.path())).unwrap();
            let mut constants = fs::read(section.path()).unwrap();
            assert!(!constants.is_empty(), "{name}");
            for folder in &compiled {
                for at in memmem::find_iter(&constants, folder).collect::<Vec<_>>() {
                    constants[at..at + folder.len()].fill(b'.');
                }
            }
            folders
                .check(&constants)
                .unwrap_or_else(|error| panic!("{name}: {error}"));
        }
    }
}
