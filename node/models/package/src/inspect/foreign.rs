//! Models that other frameworks save: what a file or folder is, and how to convert it to a supported format.
//!
//! Nothing is loaded. A format is told by its first bytes, by its name where these say nothing, and a pickle by the packages that it
//! names.

use std::fs::{self, File};
use std::io::Read as _;
use std::path::{Path, PathBuf};

use zip::ZipArchive;

use super::{InspectError, safetensors};
use crate::saved::SavedFormat;

/// Bytes in which a format is looked for; a pickle names its packages early.
const START_BYTES: u64 = 1 << 16;
/// Most files of a folder that are looked at.
const FILES_MAX: usize = 1000;
/// How the libraries of Hugging Face call files of weights.
const WEIGHTS: [&str; 4] = ["model", "pytorch_model", "tf_model", "flax_model"];

/// What a model was saved with.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Format {
    CatBoost,
    Keras,
    LightGbm,
    /// A model of the libraries of Hugging Face, in its folder.
    Network,
    /// An archive of `torch.export.save`, or an AOTInductor package.
    Program,
    SavedModel,
    ScikitLearn,
    Skops,
    TfLite,
    /// The settings of a training.
    Training,
    /// Weights without anything that says what they belong to.
    Weights,
    XgBoost,
    /// An estimator of XGBoost or LightGBM in a pickle.
    PickledXgBoost,
    PickledLightGbm,
}

/// A model that is not taken as it is.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Foreign {
    /// What it is.
    pub(crate) what: &'static str,
    /// How to make a model of it that is taken.
    pub(crate) fix: String,
}

impl From<Foreign> for InspectError {
    fn from(found: Foreign) -> Self {
        Self::Refused(format!(
            "this is {}, which cannot be imported as it is: {}",
            found.what, found.fix
        ))
    }
}

/// What a file is, if another framework saved it.
pub(crate) fn file(path: &Path) -> Option<Foreign> {
    let format = format(path)?;
    Some(Foreign {
        what: format.what(),
        fix: format.fix().to_owned(),
    })
}

/// The format of a file that Fieldmark converts itself.
pub(crate) fn saved_format(path: &Path) -> Option<SavedFormat> {
    match format(path)? {
        Format::ScikitLearn | Format::PickledXgBoost | Format::PickledLightGbm => Some(SavedFormat::Pickle),
        Format::Skops => Some(SavedFormat::Skops),
        Format::XgBoost => Some(SavedFormat::XgBoost),
        Format::LightGbm => Some(SavedFormat::LightGbm),
        Format::Program => Some(SavedFormat::Program),
        _ => None,
    }
}

/// The model in a folder, if another framework saved it.
pub(crate) fn folder(folder: &Path) -> Option<PathBuf> {
    let mut files = Vec::new();
    for inside in [folder.to_owned(), folder.join("data"), folder.join("data/model")] {
        let entries = fs::read_dir(inside)
            .into_iter()
            .flatten()
            .flatten()
            .map(|entry| entry.path());
        files.extend(entries.filter(|path| path.is_file()).take(FILES_MAX));
    }
    files.sort();
    let found: Vec<(PathBuf, Format)> = files
        .into_iter()
        .filter_map(|path| format(&path).map(|format| (path, format)))
        .collect();
    // Beside a model, weights and settings are parts of it.
    let is_part = |format: &Format| matches!(format, Format::Weights | Format::Training);
    let model = found
        .iter()
        .find(|(_, format)| !is_part(format))
        .or(found.first());
    model.map(|(path, _)| path.clone())
}

fn folder_of(path: &Path) -> PathBuf {
    match path.parent() {
        Some(parent) if parent != Path::new("") => parent.to_owned(),
        _ => PathBuf::from("."),
    }
}

/// Whether a file is an archive of `torch.export`. A file that is not a valid archive counts by its name, and is reported as damaged.
fn is_program(path: &Path, ending: &str) -> bool {
    let Some(archive) = File::open(path).ok().and_then(|file| ZipArchive::new(file).ok()) else {
        return ending == "pt2";
    };
    // The second name is that of PyTorch 2.7 and earlier.
    let is_marker =
        |name: &str| name.ends_with("/archive_format") || name == "serialized_exported_program.json";
    archive.file_names().flatten().any(|name| is_marker(&name))
}

fn format(path: &Path) -> Option<Format> {
    let mut start = Vec::new();
    File::open(path)
        .ok()?
        .take(START_BYTES)
        .read_to_end(&mut start)
        .ok()?;
    let name = path.file_name()?.to_str()?;
    let (stem, ending) = name.rsplit_once('.').unwrap_or((name, ""));
    let ending = ending.to_ascii_lowercase();
    let has = |word: &str| start.windows(word.len()).any(|part| part == word.as_bytes());
    let is_pickle =
        matches!(start.as_slice(), [0x80, 2..=5, ..]) || start.starts_with(b"PK") && has("data.pkl");
    let is_network = || {
        WEIGHTS.iter().any(|usual| stem.starts_with(usual)) && folder_of(path).join("config.json").is_file()
    };
    Some(match ending.as_str() {
        _ if (start.starts_with(b"PK") || ending == "pt2") && is_program(path, &ending) => Format::Program,
        _ if start.starts_with(b"CBM1") => Format::CatBoost,
        _ if start.starts_with(b"tree\nversion=") || start.starts_with(b"tree\r\nversion=") => {
            Format::LightGbm
        }
        _ if start.get(4..8) == Some(b"TFL3") => Format::TfLite,
        _ if start.starts_with(b"binf")
            || start.starts_with(b"{")
                && has("learner")
                && (has("gradient_booster") || has("feature_names")) =>
        {
            Format::XgBoost
        }
        _ if name == "saved_model.pb" => Format::SavedModel,
        _ if name == "training_args.bin" => Format::Training,
        "safetensors" | "bin" | "h5" | "msgpack" if is_network() => Format::Network,
        "keras" => Format::Keras,
        _ if start.starts_with(b"\x89HDF") => Format::Keras,
        _ if safetensors::is_one(&start, path.metadata().ok()?.len()) => Format::Weights,
        "skops" => Format::Skops,
        _ if is_pickle && start.starts_with(b"PK") => Format::Weights,
        _ if is_pickle && has("sklearn.pipeline") => Format::ScikitLearn,
        // LightGBM's estimators name a mode of XGBoost.
        _ if is_pickle && has("lightgbm") => Format::PickledLightGbm,
        _ if is_pickle && has("xgboost") => Format::PickledXgBoost,
        _ if is_pickle && has("sklearn") => Format::ScikitLearn,
        // These are how scikit-learn's models are saved, compressed ones as well.
        "joblib" => Format::ScikitLearn,
        "gz" | "z" | "bz2" | "xz" | "lzma" if stem.ends_with(".joblib") || stem.ends_with(".pkl") => {
            Format::ScikitLearn
        }
        "pkl" | "pickle" if !is_pickle || !has("torch") => Format::ScikitLearn,
        _ if is_pickle => Format::Weights,
        _ => return None,
    })
}

impl Format {
    fn what(self) -> &'static str {
        match self {
            Self::CatBoost => "a CatBoost model",
            Self::Keras => "a Keras model",
            Self::LightGbm | Self::PickledLightGbm => "a LightGBM model",
            Self::Network => "a Hugging Face checkpoint",
            Self::Program => "a program of torch.export",
            Self::SavedModel => "a TensorFlow SavedModel",
            Self::ScikitLearn | Self::Skops => "a scikit-learn model",
            Self::TfLite => "a TensorFlow Lite model",
            Self::Training => "a file of training arguments without a model",
            Self::Weights => "a weights file without the model architecture",
            Self::XgBoost | Self::PickledXgBoost => "an XGBoost model",
        }
    }

    const fn fix(self) -> &'static str {
        match self {
            Self::ScikitLearn
            | Self::Program
            | Self::Skops
            | Self::XgBoost
            | Self::PickledXgBoost
            | Self::LightGbm
            | Self::PickledLightGbm => {
                "convert it by passing the file itself to `fieldmark import`, without --no-run, and keep it outside the package \
                 directory (see docs/reference/conversion.md)"
            }
            Self::CatBoost => "save it in ONNX format with CatBoost (see docs/reference/conversion.md)",
            Self::Keras | Self::SavedModel | Self::TfLite => {
                "convert it to ONNX with tf2onnx (see docs/reference/conversion.md)"
            }
            Self::Network | Self::Training => {
                "Hugging Face models are imported from a directory with config.json and safetensors weights; pass that \
                 directory, after saving weights of another format with save_pretrained (see docs/reference/conversion.md)"
            }
            Self::Weights => {
                "load the weights in the code that defines the model, and save both in one file with torch.export.save \
                 (.pt2) or torch.onnx.export (see docs/reference/conversion.md)"
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn files_of_other_frameworks_are_named_with_the_command_that_converts_them() {
        let dir = tempfile::tempdir().unwrap();
        let cases: [(&str, &[u8], &str, &str); 14] = [
            ("risk.cbm", b"CBM1....", "CatBoost", "conversion.md"),
            ("risk.txt", b"tree\nversion=v4\n", "LightGBM", "fieldmark import"),
            (
                "risk.json",
                b"{\"learner\":{\"gradient_booster\":{",
                "XGBoost",
                "fieldmark import",
            ),
            (
                "risk.ubj",
                b"{L\0\0\0\0\0\0\0\x07learner{L\0\0\0\0\0\0\0\x10gradient_booster",
                "XGBoost",
                "fieldmark import",
            ),
            ("risk.model", b"binf....", "XGBoost", "fieldmark import"),
            ("risk.tflite", b"\x1c\0\0\0TFL3", "Lite", "tf2onnx"),
            ("risk.keras", b"PK\x03\x04", "Keras", "tf2onnx"),
            ("risk.h5", b"\x89HDF\r\n\x1a\n", "Keras", "tf2onnx"),
            (
                "risk.pkl",
                b"\x80\x04\x95\x8c\x1esklearn.linear_model",
                "scikit-learn",
                "fieldmark import",
            ),
            (
                "risk.joblib",
                b"x\x9c compressed",
                "scikit-learn",
                "fieldmark import",
            ),
            (
                "boosted.pkl",
                b"\x80\x04\x95\x8c\x0fxgboost.sklearn",
                "XGBoost",
                "fieldmark import",
            ),
            (
                "training_args.bin",
                b"PK\x03\x04",
                "training arguments",
                "save_pretrained",
            ),
            ("step.ckpt", b"\x80\x02}q\0X", "weights", "torch.export.save"),
            ("cut.pt2", b"PK\x03\x04", "torch.export", "fieldmark import"),
        ];
        for (name, start, what, fix) in cases {
            let path = dir.path().join(name);
            fs::write(&path, start).unwrap();
            let found = file(&path).unwrap_or_else(|| panic!("{name}"));
            assert!(
                found.what.contains(what) && found.fix.contains(fix),
                "{name}: {found:?}"
            );
            assert_eq!(saved_format(&path).is_some(), fix == "fieldmark import", "{name}");
            fs::remove_file(&path).unwrap();
        }
        for (name, start) in [
            ("notes.txt", "hello"),
            ("config.json", "{\"a\": 1}"),
            ("model.onnx", "\x08\x07"),
        ] {
            fs::write(dir.path().join(name), start).unwrap();
            assert_eq!(file(&dir.path().join(name)), None, "{name}");
        }
    }

    #[test]
    fn an_archive_is_a_program_by_its_members_whatever_its_name() {
        let dir = tempfile::tempdir().unwrap();
        for (name, member, expected) in [
            ("new.pt", "new/archive_format", Format::Program),
            ("old.pt2", "serialized_exported_program.json", Format::Program),
            ("checkpoint.pt2", "checkpoint/data.pkl", Format::Weights),
        ] {
            let path = dir.path().join(name);
            let mut archive = zip::ZipWriter::new(File::create(&path).unwrap());
            archive
                .start_file(member, zip::write::SimpleFileOptions::default())
                .unwrap();
            archive.finish().unwrap();
            assert_eq!(format(&path), Some(expected), "{name}");
        }
    }

    #[test]
    fn a_folder_is_what_its_model_is() {
        let dir = tempfile::tempdir().unwrap();
        let with = |files: &[(&str, &[u8])]| {
            let inside = tempfile::tempdir_in(dir.path()).unwrap();
            for (name, content) in files {
                let path = inside.path().join(name);
                fs::create_dir_all(path.parent().unwrap()).unwrap();
                fs::write(path, content).unwrap();
            }
            folder(inside.path())
                .and_then(|path| file(&path))
                .map(|found| found.what)
        };
        let weights = b"\x08\0\0\0\0\0\0\0{}      ";
        let trained: [(&str, &[u8]); 3] = [
            ("config.json", b"{}"),
            ("model.safetensors", weights),
            ("training_args.bin", b"PK\x03\x04"),
        ];
        assert_eq!(with(&trained), Some(Format::Network.what()));
        assert_eq!(with(&trained[1..2]), Some(Format::Weights.what()));
        assert_eq!(
            with(&[("saved_model.pb", b"\x08")]),
            Some(Format::SavedModel.what())
        );
        assert_eq!(
            with(&[("MLmodel", b""), ("data/model.keras", b"PK")]),
            Some(Format::Keras.what())
        );
        assert_eq!(with(&[("README.md", b"")]), None);
    }
}
