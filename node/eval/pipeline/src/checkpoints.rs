//! Stores the outputs of slow requests until a run completes, so that an interrupted run resumes. The embeddings of a corpus
//! outlast their run.
//!
//! An entry is named by the hash of its request, in a directory named by the hashes of the model and the dataset. It can therefore
//! only ever stand in for the same request to the same model. A checkpoint that cannot be written or read is computed again.

use std::fs::{self, DirBuilder};
use std::io::{self, Write as _};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::{Duration, SystemTime};

use fieldmark_tensors::{Tensor, binary, packed};
use tempfile::NamedTempFile;

/// A faster request is cheaper to repeat than to store.
const SLOW: Duration = Duration::from_millis(50);
/// Larger outputs, such as hidden states, would fill the disk.
const BYTES_MAX: usize = 1 << 20;
/// How long checkpoints are kept after their last use.
const ABANDONED: Duration = Duration::from_secs(7 * 24 * 3600);

/// The checkpoints of one model on one dataset.
#[derive(Debug)]
pub(crate) struct Checkpoints {
    directory: PathBuf,
    /// Whether an earlier run left any that may be used.
    is_resuming: bool,
    /// Predictions taken from them.
    reused: AtomicUsize,
    /// Whether the last request was quick.
    was_fast: AtomicBool,
}

impl Checkpoints {
    /// `model` and `dataset` identify their contents. Checkpoints of runs that were abandoned are removed.
    pub(crate) fn new(root: &Path, model: &str, dataset: &str, may_resume: bool) -> Self {
        for entry in fs::read_dir(root).into_iter().flatten().flatten() {
            let modified = entry.metadata().and_then(|metadata| metadata.modified());
            if modified.is_ok_and(|time| time.elapsed().is_ok_and(|age| age > ABANDONED)) {
                let _ = fs::remove_dir_all(entry.path());
            }
        }
        let directory = root.join(blake3::hash(format!("{model} {dataset}").as_bytes()).to_hex());
        let _ = fs::File::open(&directory).and_then(|file| file.set_modified(SystemTime::now()));
        Self {
            is_resuming: may_resume && directory.is_dir(),
            directory,
            reused: AtomicUsize::new(0),
            was_fast: AtomicBool::new(false),
        }
    }

    fn path(&self, inputs: &[Tensor]) -> PathBuf {
        let mut hasher = blake3::Hasher::new();
        for tensor in inputs {
            hasher.update(format!("{:?} {:?}", tensor.name, tensor.shape).as_bytes());
            hasher.update(blake3::hash(&binary::encode(&tensor.elements).unwrap_or_default()).as_bytes());
        }
        self.directory.join(hasher.finalize().to_hex())
    }

    /// The outputs that an earlier run got for this request of so many records.
    pub(crate) fn load(&self, inputs: &[Tensor], records: usize) -> Option<Vec<Tensor>> {
        let bytes = self.is_resuming.then(|| fs::read(self.path(inputs)))?.ok()?;
        let (hash, packed) = bytes.split_first_chunk::<32>()?;
        let outputs = (blake3::hash(packed) == *hash)
            .then(|| packed::decode(packed.to_vec().into()))?
            .ok()?;
        self.reused.fetch_add(records, Ordering::Relaxed);
        Some(outputs)
    }

    /// A copy of the inputs for [`Self::store`]. It is not worth its time after a quick request.
    pub(crate) fn kept(&self, inputs: &[Tensor]) -> Option<Vec<Tensor>> {
        (!self.was_fast.load(Ordering::Relaxed)).then(|| inputs.to_vec())
    }

    /// Stores the outputs of a request if it was slow.
    pub(crate) fn store(&self, inputs: Option<&[Tensor]>, outputs: &[Tensor], took: Duration) {
        self.was_fast.store(took < SLOW, Ordering::Relaxed);
        if let Some(inputs) = inputs.filter(|_| took >= SLOW) {
            self.write(inputs, outputs, BYTES_MAX);
        }
    }

    /// Stores the outputs of a request unless they are too large.
    pub(crate) fn write(&self, inputs: &[Tensor], outputs: &[Tensor], bytes_max: usize) {
        let write = |packed: Vec<u8>| -> io::Result<()> {
            DirBuilder::new()
                .recursive(true)
                .mode(0o700)
                .create(&self.directory)?;
            let mut file = NamedTempFile::new_in(&self.directory)?;
            file.write_all(blake3::hash(&packed).as_bytes())?;
            file.write_all(&packed)?;
            file.persist(self.path(inputs))?;
            Ok(())
        };
        if let Some(packed) = packed::encode(outputs).filter(|packed| packed.len() <= bytes_max) {
            let _ = write(packed);
        }
    }

    /// Removes them once the run is complete; returns the number of predictions that were reused.
    pub(crate) fn finish(&self) -> usize {
        let _ = fs::remove_dir_all(&self.directory);
        self.reused.load(Ordering::Relaxed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_same_slow_request_to_the_same_model_is_resumed() {
        let root = tempfile::tempdir().unwrap();
        let open = |model, may_resume| Checkpoints::new(root.path(), model, "data", may_resume);
        let tensors = |value| [Tensor::fp32("x", [1, 1], &[value])];
        let first = open("a", true);
        first.store(Some(&tensors(1.0)), &tensors(10.0), SLOW);
        first.store(Some(&tensors(2.0)), &tensors(20.0), Duration::ZERO);
        let second = open("a", true);
        assert_eq!(second.load(&tensors(1.0), 7), Some(tensors(10.0).to_vec()));
        assert_eq!(second.load(&tensors(2.0), 7), None);
        assert_eq!(open("b", true).load(&tensors(1.0), 7), None);
        assert_eq!(open("a", false).load(&tensors(1.0), 7), None);
        assert_eq!(second.finish(), 7);
        assert_eq!(open("a", true).load(&tensors(1.0), 7), None);
    }
}
