//! ONNX Runtime's shared library out of the Python package, without the Python module.
//!
//! The runner for ONNX models opens `libonnxruntime.so` by its path, which is compiled in; here that name is
//! a link to the library with its version. With `--gpu` the package for CUDA is taken in its place, whose
//! provider libraries lie beside it, and so does `nvidia` with the libraries of CUDA 13 and cuDNN that they ask
//! for. That package has the version that pip gives users.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail};

use super::{Download, pip};
use crate::cache::Cache;

const PLACE: &str = "onnxruntime-1.32.0";
const CPU: &[&str] = &["onnxruntime==1.32.0"];
/// With what the CUDA provider is linked against, and what cuDNN opens: one release of CUDA, 13.0.2.
const GPU: &[&str] = &[
    "onnxruntime-gpu==1.32.0",
    "nvidia-cublas==13.1.0.3",
    "nvidia-cuda-nvrtc==13.0.88",
    "nvidia-cuda-runtime==13.0.96",
    "nvidia-cudnn-cu13==9.19.0.56",
    "nvidia-curand==10.4.0.35",
    "nvidia-nvjitlink==13.0.88",
];

/// Any version that the package is built for serves: only its C library is used.
const PYTHON: &str = "3.12";

/// The name that the runner opens.
const LIBRARY: &str = "libonnxruntime.so";
/// Where the package keeps its libraries.
const CAPI: &str = "onnxruntime/capi";
/// Tells the runner for which CUDA the package was built.
const BUILD: &str = "build_and_package_info.py";
/// By which the packages for CUDA are recognised.
const CUDA: [&str; 3] = [
    BUILD,
    "libonnxruntime_providers_cuda.so",
    "nvidia/cudnn/lib/libcudnn.so.9",
];

/// ONNX Runtime, with or without its CUDA provider.
pub(super) struct OnnxRuntime {
    pub(super) gpu: bool,
}

impl Download for OnnxRuntime {
    fn title(&self) -> String {
        match self.gpu {
            true => "ONNX Runtime 1.32.0 for CUDA 13 (1,300 MB)".to_owned(),
            false => "ONNX Runtime 1.32.0 (28 MB)".to_owned(),
        }
    }

    fn path(&self) -> &'static str {
        PLACE
    }

    fn ready(&self, cache: &Cache) -> bool {
        let folder = folder(cache);
        folder.join(LIBRARY).exists() && (!self.gpu || CUDA.iter().all(|path| folder.join(path).exists()))
    }

    fn make(&self, made: &Path) -> Result<()> {
        let scratch = made.parent().unwrap_or(made);
        let package = scratch.join("package");
        let packages = if self.gpu { GPU } else { CPU };
        pip::install(packages, Some(PYTHON), &package, scratch)?;
        keep(&package, made)
    }
}

/// The folder that holds the library.
pub(super) fn folder(cache: &Cache) -> PathBuf {
    cache.root().join(PLACE).join("lib")
}

/// Moves the libraries and the licences to `made` and gives the library its plain name.
fn keep(package: &Path, made: &Path) -> Result<()> {
    let lib = made.join("lib");
    fs::create_dir_all(&lib).with_context(|| format!("cannot create {}", lib.display()))?;
    move_named("nvidia", package, &lib)?;
    move_named(BUILD, &package.join(CAPI), &lib)?;
    for name in move_named("libonnxruntime", &package.join(CAPI), &lib)? {
        if name.starts_with(LIBRARY) && name != LIBRARY {
            symlink(&name, lib.join(LIBRARY)).with_context(|| format!("cannot link {name}"))?;
        }
    }
    for name in ["LICENSE", "ThirdPartyNotices.txt"] {
        let from = package.join("onnxruntime").join(name);
        if from.exists() {
            fs::rename(&from, made.join(name)).with_context(|| format!("cannot move {}", from.display()))?;
        }
    }
    if !lib.join(LIBRARY).exists() {
        bail!("the package has no {LIBRARY} for this machine");
    }
    Ok(())
}

/// Moves what lies in `from` and has a name that starts with `start` to `to`, and returns the names.
fn move_named(start: &str, from: &Path, to: &Path) -> Result<Vec<String>> {
    let mut moved = Vec::new();
    for entry in fs::read_dir(from).with_context(|| format!("cannot read {}", from.display()))? {
        let entry = entry?;
        let name = entry.file_name().to_string_lossy().into_owned();
        if name.starts_with(start) {
            let path = entry.path();
            fs::rename(&path, to.join(&name)).with_context(|| format!("cannot move {}", path.display()))?;
            moved.push(name);
        }
    }
    Ok(moved)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_library_is_kept_under_its_plain_name() {
        let root = tempfile::tempdir().unwrap();
        let package = root.path().join("package");
        fs::create_dir_all(package.join(CAPI)).unwrap();
        for file in ["capi/libonnxruntime.so.1.32.0", "capi/module.so", "LICENSE"] {
            fs::write(package.join("onnxruntime").join(file), file).unwrap();
        }
        let made = root.path().join(PLACE);
        keep(&package, &made).unwrap();
        let cache = Cache::at(root.path());
        assert!(OnnxRuntime { gpu: false }.ready(&cache));
        assert!(!OnnxRuntime { gpu: true }.ready(&cache));
        assert!(made.join("LICENSE").exists() && !made.join("lib/module.so").exists());
    }

    #[test]
    fn nvidias_libraries_are_kept_beside_it_and_must_be_there() {
        let root = tempfile::tempdir().unwrap();
        let package = root.path().join("package");
        for file in [
            "onnxruntime/capi/libonnxruntime.so.1.32.0",
            "onnxruntime/capi/libonnxruntime_providers_cuda.so",
            "onnxruntime/capi/build_and_package_info.py",
            "nvidia/cudnn/lib/libcudnn.so.9",
            "nvidia_cudnn_cu13.dist-info/License.txt",
        ] {
            let path = package.join(file);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, file).unwrap();
        }
        let made = root.path().join(PLACE);
        keep(&package, &made).unwrap();
        let cache = Cache::at(root.path());
        assert!(OnnxRuntime { gpu: true }.ready(&cache));
        assert!(made.join("lib/nvidia_cudnn_cu13.dist-info/License.txt").exists());
        fs::remove_dir_all(made.join("lib/nvidia")).unwrap();
        assert!(!OnnxRuntime { gpu: true }.ready(&cache), "cuDNN is missing");
    }

    #[test]
    fn a_package_without_the_library_is_refused() {
        let root = tempfile::tempdir().unwrap();
        fs::create_dir_all(root.path().join(CAPI)).unwrap();
        assert!(keep(root.path(), &root.path().join("made")).is_err());
    }
}
