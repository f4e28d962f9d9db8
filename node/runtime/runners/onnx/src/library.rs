//! Where ONNX Runtime's library is: beside the binaries of an installed copy, else where setup put it. The build does not
//! fetch it, because that would come from a place that no lockfile names.

use std::path::{Path, PathBuf};

/// The library's name, as an installed copy has it and as the link in the cache.
const NAME: &str = "libonnxruntime.so";
/// The release that the runner is tested with, as the Python package names it.
const TESTED: &str = "libonnxruntime.so.1.32.0";
/// The oldest release 1.N that has the interface which the runner asks for.
const MINOR_MIN: u32 = 23;
/// Relative to the binaries: the wheel's own copy, a Python package added after `cargo install`, and the user's Python package,
/// which provides GPU support.
const INSTALLED: [&str; 3] = [
    "../lib/fieldmark",
    "../lib/fieldmark/onnxruntime/capi",
    "../../onnxruntime/capi",
];
/// The folder that `cargo xtask setup` filled, compiled in but for programs that other machines get.
const BUILT: Option<&str> = match option_env!("FIELDMARK_PORTABLE") {
    Some(_) => None,
    None => option_env!("FIELDMARK_ONNXRUNTIME"),
};

/// The library's real path, the only one that exists behind the layers: in `given`, if that is given, else in the
/// places above. One that has the file `provider` beside it goes first.
pub(crate) fn find(given: Option<&Path>, provider: Option<&str>) -> Result<PathBuf, String> {
    let program = std::env::current_exe().ok();
    let own = program.as_deref().and_then(Path::parent);
    let beside = own.map_or_else(Vec::new, |own| INSTALLED.map(|folder| own.join(folder)).into());
    let folders: Vec<PathBuf> = match given {
        Some(folder) => vec![folder.to_owned()],
        None => beside.into_iter().chain(BUILT.map(PathBuf::from)).collect(),
    };
    let provides = |folder: &&PathBuf| provider.is_some_and(|name| folder.join(name).is_file());
    // A package for a GPU replaces the files of the plain one, and leaves the library of an older release behind.
    let for_gpu = folders.iter().filter(provides).flat_map(|folder| newest(folder));
    let plain = |folder: &PathBuf| {
        [folder.join(NAME), folder.join(TESTED)]
            .into_iter()
            .chain(newest(folder))
    };
    let found = for_gpu
        .chain(folders.iter().flat_map(plain))
        .filter_map(|path| path.canonicalize().ok())
        .find(|path| path.is_file());
    found.ok_or_else(|| {
        let listed: Vec<String> = folders
            .iter()
            .map(|folder| folder.display().to_string())
            .collect();
        let target = own.map_or_else(|| "DIR".into(), |own| own.with_file_name("lib").join("fieldmark"));
        format!(
            "{NAME} not found in {}; install it with `pip install --no-deps --target {} onnxruntime==1.32.0`",
            listed.join(" or "),
            target.display()
        )
    })
}

/// The error for a library that was found but does not work.
pub(crate) fn unusable(library: &Path, cause: &str) -> String {
    format!(
        "cannot use ONNX Runtime at {}: {cause}; docs/installation.md lists the supported versions",
        library.display()
    )
}

/// The newest library in a folder, of those that are new enough.
fn newest(folder: &Path) -> Option<PathBuf> {
    let versioned = |entry: std::fs::DirEntry| {
        let name = entry.file_name();
        let (minor, patch) = name
            .to_str()?
            .strip_prefix(NAME)?
            .strip_prefix(".1.")?
            .split_once('.')?;
        let version: (u32, u32) = (minor.parse().ok()?, patch.parse().ok()?);
        (version.0 >= MINOR_MIN).then(|| (version, entry.path()))
    };
    let found = std::fs::read_dir(folder).ok()?.flatten().filter_map(versioned);
    found.max().map(|(_, path)| path)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_missing_library_is_named_with_the_folder() {
        let error = find(Some(Path::new("/nowhere")), None).unwrap_err();
        assert!(error.contains(NAME) && error.contains("/nowhere"), "{error}");
    }

    #[test]
    fn a_gpu_takes_the_library_of_the_package_that_was_installed_over_the_plain_one() {
        let folder = tempfile::tempdir().unwrap();
        let add = |name: &str| std::fs::write(folder.path().join(name), "").unwrap();
        let found = |provider| Some(find(Some(folder.path()), provider).ok()?.file_name()?.to_owned());
        add("libonnxruntime.so.1.9.0");
        assert_eq!(found(None), None);
        add("libonnxruntime.so.1.40.1");
        assert_eq!(found(None).unwrap(), "libonnxruntime.so.1.40.1");
        add(TESTED);
        add("provider.so");
        assert_eq!(found(None).unwrap(), TESTED);
        assert_eq!(found(Some("provider.so")).unwrap(), "libonnxruntime.so.1.40.1");
    }
}
