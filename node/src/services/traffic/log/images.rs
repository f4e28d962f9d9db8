//! The image files that a logged table names, stored as the tensors that a server would have recorded for them.
//!
//! Only `feedback log` reads them, with its user's permissions. The node never opens a path that it receives over HTTP.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::UNIX_EPOCH;

use fieldmark_ledger_rocks::RocksStore;
use fieldmark_node_core::series::feedback;
use fieldmark_node_core::served::{self, labels};
use fieldmark_node_data::{DataKind, View, cell_time_ms, picture_within};
use fieldmark_prediction::{DatasetSchema, Preparation, Record, Signature};
use fieldmark_spool::Keys;
use fieldmark_tensors::Tensor;

use crate::home::Home;

/// The most pixels that are stored for a model that takes images of any size. As bytes, they are as large as the usual input of
/// 224 × 224 pixels in single precision, of which a feedback window holds 1,000.
const PIXELS_MAX: usize = 448 * 448;

/// Turns paths into the inputs of one model.
#[derive(Debug)]
pub(super) struct ImageFiles {
    /// The directory of the log.
    directory: PathBuf,
    preparation: Preparation,
    /// `None` if preprocessing decides the size.
    pixels_max: Option<usize>,
    /// Absent on a node that has never run.
    pub(super) ids: Option<RequestIds>,
}

/// The request ids that a node knows.
#[derive(Debug)]
pub struct RequestIds {
    store: RocksStore,
    keys: Keys,
    has_series: bool,
}

impl RequestIds {
    /// `None` if the store cannot be read.
    #[must_use]
    pub fn open(home: &Home) -> Option<Self> {
        let store = home.read_ledger().ok()?;
        Some(Self {
            has_series: !feedback::enrolments(&store).ok()?.is_empty(),
            keys: Keys::new(&home.dataset_secret),
            store,
        })
    }

    /// The id under which an image was logged, if `id` is its path from `directory` or the working directory, and is no id itself.
    #[must_use]
    pub fn of_image(&self, id: &str, directory: &Path) -> Option<String> {
        let file = [directory.join(id), PathBuf::from(id)]
            .into_iter()
            .find(|path| path.is_file())?;
        let is_known = |id: &str| self.has(id) || self.is_stored(id);
        content_id(&file)
            .ok()
            .filter(|own| !is_known(id) && is_known(own))
    }

    /// On a node with a series, only the series' marks count: other requests decide what the traffic store has evicted.
    fn has(&self, id: &str) -> bool {
        served::entry::has_seen(&self.store, &self.keys.prefix(id)).unwrap_or(true)
            || !self.has_series && self.is_stored(id)
    }

    fn is_stored(&self, id: &str) -> bool {
        labels::of_request(&self.store, &self.keys.prefix(id), id).is_ok_and(|found| !found.is_empty())
    }
}

/// `image-` and 128 bits of the BLAKE3 hash of a file.
fn content_id(file: &Path) -> std::io::Result<String> {
    let hash = blake3::Hasher::new()
        .update_reader(std::fs::File::open(file)?)?
        .finalize();
    Ok(format!("image-{:.32}", hash.to_hex().as_str()))
}

impl ImageFiles {
    /// `None` unless the model takes one image. Structured kinds are left out, because their labels refer to the original pixels.
    pub(super) fn new(signature: &Signature, log: &Path) -> Option<Self> {
        let [input] = signature.inputs.as_slice() else {
            return None;
        };
        if input.picture.is_none() && input.shape.len() != 4 || signature.structured_kind().is_some() {
            return None;
        }
        let schema = DatasetSchema {
            kind: DataKind::Pictures,
            columns: Vec::new(),
            words: Vec::new(),
            prose: None,
            pair: None,
            image: None,
            range: None,
        };
        let is_resized = (input.picture.as_ref())
            .is_some_and(|picture| picture.resize.is_some() || picture.crop.is_some());
        let takes_any_size = !is_resized && input.shape.iter().skip(1).any(|size| *size < 0);
        Some(Self {
            directory: log.parent().filter(|_| !log.is_dir()).unwrap_or(log).to_owned(),
            preparation: Preparation::new(signature, &schema).ok()?,
            pixels_max: takes_any_size.then_some(PIXELS_MAX),
            ids: None,
        })
    }

    pub(super) fn tensors(&self, cell: &str) -> Result<Vec<Tensor>, String> {
        let picture =
            picture_within(&self.find(cell)?, self.pixels_max).map_err(|error| error.to_string())?;
        let record = Record {
            view: &View::Picture(picture),
            words: &BTreeMap::new(),
        };
        self.preparation
            .tensors(&[record])
            .map_err(|error| error.to_string())
    }

    /// When a file was last modified, in Unix milliseconds.
    pub(super) fn modified_ms(&self, cell: &str) -> Result<u64, String> {
        let modified = self.find(cell)?.metadata().and_then(|found| found.modified());
        let since_epoch = modified
            .ok()
            .and_then(|time| time.duration_since(UNIX_EPOCH).ok());
        since_epoch
            .and_then(|time| cell_time_ms(&time.as_millis().to_string()).ok())
            .ok_or_else(|| {
                format!("'{cell:.200}' has no valid modification time; name a column of times with --time")
            })
    }

    /// The id of a file, which follows from its content. One that an earlier release logged under its path keeps that id, or it would
    /// be reported twice.
    pub(super) fn id(&self, cell: &str) -> Result<String, String> {
        let file = self.find(cell)?;
        let earlier = self
            .path_id(&file)
            .filter(|id| self.ids.as_ref().is_some_and(|ids| ids.has(id)));
        earlier.map_or_else(
            || content_id(&file).map_err(|error| format!("the image '{cell:.200}' cannot be read: {error}")),
            Ok,
        )
    }

    /// The id that releases up to 0.4.0 gave a file: its path, relative to the log's directory if it is in that.
    fn path_id(&self, file: &Path) -> Option<String> {
        let path = std::path::absolute(file).ok()?;
        let directory = std::path::absolute(Path::new(".").join(&self.directory)).ok()?;
        Some(path.strip_prefix(directory).unwrap_or(&path).to_str()?.to_owned())
    }

    /// A relative path starts at the log's directory, or else at the working directory.
    fn find(&self, cell: &str) -> Result<PathBuf, String> {
        let mut candidates = [self.directory.join(cell), PathBuf::from(cell)].into_iter();
        candidates.find(|path| path.is_file()).ok_or_else(|| {
            format!("the image '{cell:.200}' was not found; use an absolute path, or one relative to the log's directory")
        })
    }
}

#[cfg(test)]
mod tests {
    use fieldmark_protocol::manifest::Manifest;

    use super::*;

    /// A BMP file in which every byte of a pixel is 51. The width is a multiple of 4, so rows need no padding.
    fn bitmap(width: u32, height: u32) -> Vec<u8> {
        let bytes = width * height * 3;
        let header = [
            54 + bytes,
            0,
            54,
            40,
            width,
            height,
            (24 << 16) | 1,
            0,
            bytes,
            0,
            0,
            0,
            0,
        ];
        let mut file = b"BM".to_vec();
        file.extend(header.into_iter().flat_map(u32::to_le_bytes));
        file.resize(54 + bytes as usize, 51);
        file
    }

    fn files(input: &str, directory: &Path) -> Option<ImageFiles> {
        let manifest = format!(
            "[model]\nname = 'm'\nversion = '1.0.0'\nruntime = 'python'\nartifact = 'predict.py'\n[[input]]\nname = 'x'\n{input}\n\
             [[output]]\nname = 'logits'\ndatatype = 'FP32'\nshape = [-1, 2]\n"
        );
        let signature = Signature::of(&Manifest::parse(&manifest).unwrap());
        ImageFiles::new(&signature, &directory.join("log.csv"))
    }

    #[test]
    fn a_photo_is_scaled_down_only_for_a_model_that_takes_any_size() {
        let directory = tempfile::tempdir().unwrap();
        std::fs::write(directory.path().join("large.bmp"), bitmap(1024, 256)).unwrap();
        std::fs::write(directory.path().join("small.bmp"), bitmap(8, 6)).unwrap();
        let shape = |input: &str, file: &str| {
            let tensors = files(input, directory.path()).unwrap().tensors(file).unwrap();
            tensors[0].shape.clone()
        };
        let any_size = "datatype = 'UINT8'\nshape = [-1, -1, -1, 3]";
        assert_eq!(shape(any_size, "large.bmp"), [1, 224, 896, 3]);
        assert_eq!(shape(any_size, "small.bmp"), [1, 6, 8, 3]);
        assert_eq!(
            shape("datatype = 'FP32'\nshape = [-1, 3, 256, 1024]", "large.bmp"),
            [1, 3, 256, 1024]
        );
        assert!(files("datatype = 'FP32'\nshape = [-1, 4]", directory.path()).is_none());
    }

    #[test]
    fn a_cell_that_is_not_an_image_file_is_an_error() {
        let directory = tempfile::tempdir().unwrap();
        std::fs::write(directory.path().join("notes.jpg"), "not an image").unwrap();
        let files = files("datatype = 'UINT8'\nshape = [-1, -1, -1, 3]", directory.path()).unwrap();
        for (cell, expected) in [
            ("", "not found"),
            ("absent.jpg", "not found"),
            ("notes.jpg", "notes.jpg"),
        ] {
            assert!(files.tensors(cell).unwrap_err().contains(expected), "{cell}");
        }
    }
}
