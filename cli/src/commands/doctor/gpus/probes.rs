//! What `doctor` runs in place of a model, so that each runtime starts a GPU inside the sandbox.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::time::Duration;

use anyhow::Context as _;
use fieldmark_package::python::Interpreter;
use fieldmark_package::transformers::Installation;
use fieldmark_protocol::runtime::{PYTHON_ENTRY, Runtime};
use fieldmark_supervisor::{
    Answers, LanguageRelease, Limits, LlamaServer, PythonRelease, RunnerSpec, SupervisorConfig,
};
use tempfile::TempDir;

const NAME: &str = "GPU check";
const PYTHON: &str = "python3";
/// The least memory that a Transformers model gets.
const TRANSFORMERS_MEMORY_BYTES: u64 = 4 << 30;
/// The least time that it gets for importing the libraries.
const TRANSFORMERS_TIMEOUT: Duration = Duration::from_secs(300);

/// One probe for each installed runner.
pub(super) struct Probes {
    /// The runtime's name, and what to start or why nothing can be started.
    pub(super) specs: Vec<(&'static str, Result<RunnerSpec, String>)>,
    _package: TempDir,
}

impl Probes {
    /// Finds the interpreter, its packages and `llama-server` once for all GPUs.
    pub(super) fn new(config: &SupervisorConfig) -> anyhow::Result<Self> {
        let package = package().context("cannot write the GPU check to a temporary directory")?;
        let specs = Runtime::known()
            .iter()
            .filter(|facts| config.runners.contains_key(facts.runner))
            .map(|facts| {
                let spec = spec(config, &facts.runtime, package.path());
                (facts.name, spec.map_err(|error| error.to_string()))
            })
            .collect();
        Ok(Self {
            specs,
            _package: package,
        })
    }
}

/// A package with `predict.py`. Everyone can read it, because runners that root starts change their user.
fn package() -> std::io::Result<TempDir> {
    let directory = tempfile::tempdir()?;
    let entry = directory.path().join(PYTHON_ENTRY);
    fs::write(&entry, include_str!("predict.py"))?;
    fs::set_permissions(&entry, Permissions::from_mode(0o644))?;
    fs::set_permissions(directory.path(), Permissions::from_mode(0o755))?;
    Ok(directory)
}

fn spec(config: &SupervisorConfig, runtime: &Runtime, package: &Path) -> anyhow::Result<RunnerSpec> {
    let not_a_model = config.launcher.clone();
    Ok(match runtime {
        Runtime::Gguf => {
            let release = LanguageRelease {
                server: LlamaServer::find()?,
                weights: vec![not_a_model],
                adapters: Vec::new(),
                answers: Answers::Vector,
                context: 1,
                slots: 1,
                private_limits: Limits::default(),
            };
            RunnerSpec::language(NAME, release)
        }
        Runtime::Python => {
            let release = PythonRelease {
                package: package.to_owned(),
                entry: PYTHON_ENTRY.to_owned(),
                environment: None,
                interpreter: Interpreter::find(Path::new(PYTHON))?.executable,
            };
            RunnerSpec::python(NAME, release)
        }
        Runtime::Transformers => {
            let limits = Limits {
                memory_bytes_max: TRANSFORMERS_MEMORY_BYTES,
                load_timeout: TRANSFORMERS_TIMEOUT,
                ..config.limits.clone()
            };
            let installed = Installation::find(Path::new(PYTHON))?;
            installed.device_check(NAME, package).limits(limits)
        }
        _ => RunnerSpec::new(NAME, runtime.clone(), not_a_model),
    })
}
