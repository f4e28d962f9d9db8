//! What a Transformers release is started with. Its files are checked here, whoever made the release.

use std::time::Duration;

use fieldmark_protocol::manifest::MANIFEST_FILE;
use fieldmark_protocol::release::{Release, TensorSpec};
use fieldmark_supervisor::{Adapter, Limits, PythonRelease, RunnerSpec};

use super::RunnerBuilder;
use crate::folder::Source;
use crate::transformers::{Checkpoint, Installation, Task, is_loaded};
use crate::{PackageError, blocking};

/// Memory for the libraries and for activations.
const WORKING_BYTES: u64 = 4 << 30;
/// The weights are mapped, and 16-bit weights are also converted to 32 bits on the CPU.
const WEIGHT_COPIES: u64 = 3;
/// The least time allowed for importing the libraries and loading, and for one request.
pub(super) const TIMEOUT: Duration = Duration::from_secs(300);
/// The same for one recording: a large model on a CPU is slower than real time.
const SPEECH_TIMEOUT: Duration = Duration::from_secs(4 * 3600);

impl RunnerBuilder {
    /// Its limits do not yet include the owner's settings.
    pub(super) async fn transformers_spec(
        &self,
        title: String,
        release: &Release,
        source: Source<'_>,
    ) -> Result<RunnerSpec, PackageError> {
        let mut visible = release.clone();
        // The adapter reads the prompts in the manifest.
        visible
            .artifacts
            .retain(|artifact| is_loaded(&artifact.path) || artifact.path == MANIFEST_FILE);
        let directory = self.lay_out(&visible, source).await?;
        let package = directory.path();
        let listed: Vec<String> = release.artifacts.iter().map(|file| file.path.clone()).collect();
        let (folder, python) = (package.clone(), self.python.clone());
        let checkpoint = blocking(move || Checkpoint::read(&folder, &listed)).await?;
        let fitting = checkpoint.check_tensors(&names(&release.inputs), &names(&release.outputs));
        fitting.map_err(|detail| PackageError::File {
            path: MANIFEST_FILE.into(),
            detail,
        })?;
        let Installation { interpreter, layout } = blocking(move || Installation::find(&python)).await?;
        let usual = &self.config.limits;
        let needed = visible
            .size()
            .saturating_mul(WEIGHT_COPIES)
            .saturating_add(WORKING_BYTES);
        let limits = Limits {
            memory_bytes_max: usual.memory_bytes_max.max(needed >> 20 << 20),
            request_timeout: usual
                .request_timeout
                .max(if checkpoint.task == Task::SpeechRecognition {
                    SPEECH_TIMEOUT
                } else {
                    TIMEOUT
                }),
            load_timeout: usual.load_timeout.max(TIMEOUT),
            ..usual.clone()
        };
        let adapter = Adapter {
            task: checkpoint.task.name(),
            import_paths: layout.import_paths,
            library_paths: layout.library_paths,
        };
        let python = PythonRelease {
            package,
            entry: release.entry.clone(),
            environment: None,
            interpreter: interpreter.executable,
        };
        Ok(RunnerSpec::transformers(title, python, adapter)
            .keeping(directory)
            .limits(limits))
    }
}

fn names(tensors: &[TensorSpec]) -> Vec<&str> {
    tensors.iter().map(|tensor| tensor.name.as_str()).collect()
}
