//! `cargo xtask package`: a Python wheel with all programs in it.
//!
//! `pip install` makes the command `fieldmark` of it. It includes the library of ONNX Runtime, so it does not constrain the user's
//! `onnxruntime`. The TorchScript runner finds libtorch in the optional package `torch`.

use std::fs::{self, Permissions};
use std::io::Write as _;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use clap::Args;
use sha2::{Digest as _, Sha256};
use tempfile::NamedTempFile;
use zip::ZipWriter;
use zip::write::SimpleFileOptions;

use crate::portable::Folders;
use crate::workspace::Workspace;
use crate::{process, setup};

mod notices;
mod platform;

use platform::Platform;

pub(crate) const PROGRAMS: [&str; 8] = [
    "fieldmark",
    "fieldmark-decoder",
    "fieldmark-launcher",
    "fieldmark-runner",
    "fieldmark-runner-onnx",
    "fieldmark-runner-python",
    "fieldmark-runner-gguf",
    "fieldmark-leash",
];
pub(crate) const VERSION: &str = env!("CARGO_PKG_VERSION");

/// The dependencies, as lines of the wheel's metadata. Only TorchScript needs the PyTorch that its runner was compiled against.
const REQUIREMENTS: &str = "\
Requires-Python: >=3.10
Requires-Dist: numpy
Provides-Extra: torch
Requires-Dist: torch==2.11.*; extra == 'torch'
Provides-Extra: sklearn
Requires-Dist: scikit-learn; extra == 'sklearn'
Requires-Dist: skl2onnx; extra == 'sklearn'
Requires-Dist: pandas; extra == 'sklearn'
Requires-Dist: onnxruntime; extra == 'sklearn'
Provides-Extra: transformers
Requires-Dist: transformers>=5.1,<6; extra == 'transformers'
Requires-Dist: torch>=2.6; extra == 'transformers'
Requires-Dist: jinja2>=3.1.6; extra == 'transformers'
Requires-Dist: tomli; python_version < '3.11' and extra == 'transformers'
Requires-Dist: torchvision; extra == 'transformers'
Requires-Dist: timm>=1.0.32; extra == 'transformers'
Requires-Dist: sentencepiece; extra == 'transformers'
Requires-Dist: protobuf; extra == 'transformers'
";

/// Shells, and where each looks for completions.
const COMPLETIONS: [(&str, &str); 3] = [
    ("bash", "bash-completion/completions/fieldmark"),
    ("zsh", "zsh/site-functions/_fieldmark"),
    ("fish", "fish/vendor_completions.d/fieldmark.fish"),
];

/// What `cargo xtask package` is asked for.
#[derive(Debug, Args)]
pub(crate) struct Options {
    /// Folder to write the wheel to
    #[arg(long, value_name = "DIR", default_value = "target/package")]
    pub(crate) out: PathBuf,
    /// Package the binaries in this directory instead of building them. For testing: they may depend on this machine
    #[arg(long, value_name = "DIR")]
    pub(crate) binaries: Option<PathBuf>,
    /// Fail unless the wheel can be published: it must run on glibc 2.34, and contain no path of this machine
    #[arg(long, conflicts_with = "binaries")]
    pub(crate) for_release: bool,
}

/// Builds the wheel, and prints and returns its path.
///
/// # Errors
/// When something does not build, a program would not run on other machines, or a file cannot be written.
pub(crate) fn run(workspace: &Workspace, options: &Options) -> Result<PathBuf> {
    // The build comes last, so that everything else fails early.
    let platform = Platform::of_this_machine(options.for_release)?;
    let mut wheel = Wheel::create(&workspace.root().join(&options.out), platform)?;
    setup::ensure(workspace)?;
    wheel.add_onnx_runtime(&setup::onnx_runtime_for_wheel()?)?;
    wheel.add_licences("", workspace.root(), ["LICENSE-APACHE", "LICENSE-MIT"])?;
    wheel.add_notices(workspace, options.for_release)?;
    let python = workspace.root().join("python");
    for module in files(&python.join("fieldmark"))? {
        let name = module.file_name().unwrap_or_default().to_string_lossy();
        wheel.add(&format!("fieldmark/{name}"), &read(&module)?, 0o644)?;
    }
    let readme = String::from_utf8(read(&python.join("README.md"))?)?;
    let binaries = match &options.binaries {
        Some(folder) => folder.clone(),
        None => build(workspace, options.for_release)?,
    };
    for name in PROGRAMS {
        wheel.add_binary(&format!("fieldmark/bin/{name}"), &binaries.join(name))?;
    }
    wheel.add_shared(&binaries.join("fieldmark"))?;
    let path = wheel.finish(&readme)?;
    println!("{}", path.display());
    Ok(path)
}

/// Builds the binaries for other machines, and returns their directory.
fn build(workspace: &Workspace, for_release: bool) -> Result<PathBuf> {
    let folders = Folders::of(workspace)?;
    folders.check_free_space()?;
    let binaries = folders.build(workspace, &PROGRAMS)?;
    for name in PROGRAMS {
        let checked = folders.check(&read(binaries.path(name)?)?);
        match checked.with_context(|| format!("{name} should not be distributed")) {
            Err(error) if !for_release => eprintln!("warning: {error:#}"),
            checked => checked?,
        }
    }
    Ok(binaries.path("fieldmark")?.with_file_name(""))
}

/// The files in a folder, by name.
fn files(folder: &Path) -> Result<Vec<PathBuf>> {
    let entries = fs::read_dir(folder).with_context(|| format!("cannot read {}", folder.display()))?;
    let mut files: Vec<PathBuf> = entries.map(|entry| Ok(entry?.path())).collect::<Result<_>>()?;
    files.retain(|path| path.is_file());
    files.sort();
    Ok(files)
}

fn read(path: &Path) -> Result<Vec<u8>> {
    fs::read(path).with_context(|| format!("cannot read {}", path.display()))
}

/// A wheel being written: a zip archive that lists what is in it. It gets its name once it is whole.
struct Wheel {
    archive: ZipWriter<NamedTempFile>,
    record: String,
    /// The `License-File` lines of the metadata.
    licence_files: String,
    folder: PathBuf,
    platform: Platform,
}

impl Wheel {
    fn create(folder: &Path, platform: Platform) -> Result<Self> {
        fs::create_dir_all(folder).with_context(|| format!("cannot create {}", folder.display()))?;
        let mut partial = tempfile::Builder::new();
        partial
            .suffix(".partial")
            .permissions(Permissions::from_mode(0o666));
        let file = partial.tempfile_in(folder);
        let file = file.with_context(|| format!("cannot write to {}", folder.display()))?;
        Ok(Self {
            archive: ZipWriter::new(file),
            record: String::new(),
            licence_files: String::new(),
            folder: folder.to_owned(),
            platform,
        })
    }

    fn add(&mut self, name: &str, content: &[u8], mode: u32) -> Result<()> {
        let options = SimpleFileOptions::default().unix_permissions(mode);
        self.archive.start_file(name, options)?;
        let written = self.archive.write_all(content);
        written.with_context(|| format!("cannot write to {}", self.folder.display()))?;
        let hash = URL_SAFE_NO_PAD.encode(Sha256::digest(content));
        self.record
            .push_str(&format!("{name},sha256={hash},{}\n", content.len()));
        Ok(())
    }

    fn add_binary(&mut self, name: &str, path: &Path) -> Result<()> {
        self.platform.add(path)?;
        self.add(name, &read(path)?, 0o755)
    }

    /// Adds the library where the runner looks first, with its licence and third-party notices.
    fn add_onnx_runtime(&mut self, download: &Path) -> Result<()> {
        for name in ["libonnxruntime.so", "libonnxruntime_providers_shared.so"] {
            self.add_binary(
                &format!("fieldmark/lib/fieldmark/{name}"),
                &download.join("lib").join(name),
            )?;
        }
        self.add_licences("onnxruntime/", download, ["LICENSE", "ThirdPartyNotices.txt"])
    }

    fn add_licences(&mut self, prefix: &str, folder: &Path, names: [&str; 2]) -> Result<()> {
        names
            .into_iter()
            .try_for_each(|name| self.add_licence(&format!("{prefix}{name}"), &read(&folder.join(name))?))
    }

    fn add_licence(&mut self, name: &str, text: &[u8]) -> Result<()> {
        self.licence_files += &format!("License-File: {name}\n");
        self.add(
            &format!("fieldmark-{VERSION}.dist-info/licenses/{name}"),
            text,
            0o644,
        )
    }

    /// Adds the notices of everything that is linked into the programs.
    fn add_notices(&mut self, workspace: &Workspace, for_release: bool) -> Result<()> {
        let notices = notices::generate(&workspace.metadata()?)?;
        self.add_licence("THIRD-PARTY-NOTICES.txt", notices.as_bytes())?;
        let name = "rust/COPYRIGHT-library.html";
        let sysroot = process::capture(Command::new("rustc").args(["--print", "sysroot"]))?;
        let text = read(&Path::new(&sysroot).join("share/doc").join(name));
        match text.context(
            "a wheel for others needs the standard library's notices, which rustup's toolchains have",
        ) {
            Err(error) if !for_release => eprintln!("warning: {error:#}"),
            text => self.add_licence(name, &text?)?,
        }
        Ok(())
    }

    /// Adds completions for shells and manual pages, which pip puts where the environment keeps them.
    fn add_shared(&mut self, fieldmark: &Path) -> Result<()> {
        let shared = format!("fieldmark-{VERSION}.data/data/share");
        for (shell, place) in COMPLETIONS {
            let script = process::output(Command::new(fieldmark).args(["completions", shell]))?;
            self.add(&format!("{shared}/{place}"), &script.stdout, 0o644)?;
        }
        let pages = tempfile::tempdir()?;
        process::run(Command::new(fieldmark).arg("man").arg(pages.path()))?;
        for page in files(pages.path())? {
            let name = page.file_name().unwrap_or_default().to_string_lossy();
            self.add(&format!("{shared}/man/man1/{name}"), &read(&page)?, 0o644)?;
        }
        Ok(())
    }

    /// Adds what describes it, with the list last, and returns its path.
    fn finish(mut self, readme: &str) -> Result<PathBuf> {
        let folder = format!("fieldmark-{VERSION}.dist-info");
        let metadata = format!(
            "Metadata-Version: 2.4\nName: fieldmark\nVersion: {VERSION}\nSummary: Evaluate and improve models on private data that never \
             leaves its owners\nLicense-Expression: Apache-2.0 OR MIT\n{}{REQUIREMENTS}Description-Content-Type: text/markdown\n\n{readme}",
            self.licence_files
        );
        let tag = format!("py3-none-{}", self.platform.tag());
        let kind = format!("Wheel-Version: 1.0\nGenerator: xtask\nRoot-Is-Purelib: false\nTag: {tag}\n");
        let command = "[console_scripts]\nfieldmark = fieldmark.program:main\n";
        self.add(&format!("{folder}/METADATA"), metadata.as_bytes(), 0o644)?;
        self.add(&format!("{folder}/WHEEL"), kind.as_bytes(), 0o644)?;
        self.add(&format!("{folder}/entry_points.txt"), command.as_bytes(), 0o644)?;
        let list = format!("{}{folder}/RECORD,,\n", self.record);
        self.add(&format!("{folder}/RECORD"), list.as_bytes(), 0o644)?;
        let path = self.folder.join(format!("fieldmark-{VERSION}-{tag}.whl"));
        let named = self.archive.finish()?.persist(&path);
        named.with_context(|| format!("cannot write {}", path.display()))?;
        Ok(path)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// CI does not build the wheel, so the check runs over the development binaries. On a system that is too new for a release,
    /// they must still get a tag that it accepts.
    #[test]
    fn todays_binaries_start_on_the_oldest_systems_of_the_tag() {
        let programs = fieldmark_tests::Programs::beside_this_test().unwrap();
        let mut platform = Platform::of_this_machine(true)
            .or_else(|_| Platform::of_this_machine(false))
            .unwrap();
        for name in PROGRAMS {
            platform.add(&programs.path(name)).unwrap();
        }
        assert!(platform.tag().starts_with("manylinux_2_"), "{}", platform.tag());
    }

    fn empty_wheel(folder: &Path) -> Wheel {
        Wheel::create(folder, Platform::of_this_machine(false).unwrap()).unwrap()
    }

    #[test]
    fn a_wheel_includes_onnx_runtime_with_its_notices_instead_of_requiring_it() {
        let folder = tempfile::tempdir().unwrap();
        let mut wheel = empty_wheel(folder.path());
        wheel
            .add_onnx_runtime(&setup::onnx_runtime_for_wheel().unwrap())
            .unwrap();
        let file = fs::File::open(wheel.finish("").unwrap()).unwrap();
        let mut archive = zip::ZipArchive::new(file).unwrap();
        assert!(
            archive
                .by_name("fieldmark/lib/fieldmark/libonnxruntime.so")
                .unwrap()
                .size()
                > 1 << 20
        );
        let mut text = |name: &str| {
            let path = format!("fieldmark-{VERSION}.dist-info/{name}");
            std::io::read_to_string(archive.by_name(&path).unwrap()).unwrap()
        };
        assert!(text("licenses/onnxruntime/LICENSE").contains("MIT License"));
        assert!(text("RECORD").contains("onnxruntime/ThirdPartyNotices.txt,sha256="));
        let metadata = text("METADATA");
        let required = metadata
            .lines()
            .filter(|line| line.starts_with("Requires-Dist: onnxruntime"));
        assert!(required.eq(["Requires-Dist: onnxruntime; extra == 'sklearn'"]));
    }

    /// PyPI refuses a wheel that lacks a declared licence file.
    #[test]
    fn the_metadata_declares_exactly_the_notices_in_the_wheel() {
        let folder = tempfile::tempdir().unwrap();
        let mut wheel = empty_wheel(folder.path());
        wheel.add_notices(&Workspace::locate().unwrap(), false).unwrap();
        let file = fs::File::open(wheel.finish("").unwrap()).unwrap();
        let mut archive = zip::ZipArchive::new(file).unwrap();
        let mut text = |name: &str| {
            let path = format!("fieldmark-{VERSION}.dist-info/{name}");
            std::io::read_to_string(archive.by_name(&path).unwrap()).unwrap()
        };
        let metadata = text("METADATA");
        let declared: Vec<&str> = metadata
            .lines()
            .filter_map(|line| line.strip_prefix("License-File: "))
            .collect();
        assert!(declared.contains(&"THIRD-PARTY-NOTICES.txt"), "{metadata}");
        assert_eq!(text("RECORD").matches("/licenses/").count(), declared.len());
        for name in declared {
            assert!(text(&format!("licenses/{name}")).contains("Copyright"), "{name}");
        }
    }

    #[test]
    fn a_wheel_has_its_name_once_it_is_whole() {
        let folder = tempfile::tempdir().unwrap();
        let names = || files(folder.path()).unwrap();
        let mut broken = empty_wheel(folder.path());
        broken.add("fieldmark/__init__.py", b"", 0o644).unwrap();
        assert_ne!(names()[0].extension().unwrap(), "whl");
        drop(broken);
        assert!(names().is_empty());
        let whole = empty_wheel(folder.path()).finish("").unwrap();
        assert_eq!(names(), [whole]);
    }
}
