//! Real servers of language models, Ollama and llama.cpp, with a tiny model and a real one.
//!
//! `cargo xtask test` prepares a directory and names it in [`LANGUAGE_MODELS`]; without it these tests are skipped. Servers
//! listen on loopback, keep their files in a directory of their own, and are killed when dropped.
//!
//! | path | content |
//! | --- | --- |
//! | `ollama/`, `llama/` | the binaries with their libraries, in `bin` and `lib` |
//! | `store/` | Ollama's models [`TINY`], [`TINY_Q4`] and [`SMOL_Q4`] |
//! | `NAME.gguf` | each of them as a file, for llama.cpp |

use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream};
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use rustix::process::{Pid, Signal, kill_process_group};
use tempfile::TempDir;

use crate::{Programs, prepared, until};

/// Names the prepared folder.
pub const LANGUAGE_MODELS: &str = "FIELDMARK_LANGUAGE_MODELS";
/// A model of 4 MB that repeats "The capital of France is Paris." without end (`tests/fixtures/tiny_gguf.py`).
pub const TINY: &str = "tiny";
/// The same with 4-bit weights.
pub const TINY_Q4: &str = "tiny-q4";
/// SmolLM2 with 135 million parameters and 4-bit weights, for benchmarks and where the quality of a response matters.
pub const SMOL_Q4: &str = "smol-q4";
/// Servers listen within a second; this is for a machine that is busy with other things.
const START_MAX: Duration = Duration::from_secs(60);

/// A running server. Killed when dropped.
#[derive(Debug)]
pub struct LanguageServer {
    child: Child,
    port: u16,
    /// Removed after the server has ended.
    _home: TempDir,
}

impl LanguageServer {
    /// Starts Ollama with all models; `None` skips the test.
    ///
    /// # Errors
    /// When it does not start.
    pub fn ollama() -> Result<Option<Self>> {
        let start = |folder: PathBuf| Self::ollama_in(&folder, &folder.join("store"));
        prepared(LANGUAGE_MODELS).map(start).transpose()
    }

    /// Starts llama.cpp's server with one of the models; `None` skips the test.
    ///
    /// # Errors
    /// When it does not start.
    pub fn llama(name: &str) -> Result<Option<Self>> {
        Self::llama_with(name, &["--ctx-size", "4096", "--parallel", "2"])
    }

    /// The same with other settings.
    ///
    /// # Errors
    /// When it does not start.
    pub fn llama_with(name: &str, settings: &[&str]) -> Result<Option<Self>> {
        let start = |folder: PathBuf| {
            let model = folder.join(name).with_extension("gguf");
            Self::start(&folder.join("llama/bin/llama-server"), |command, port| {
                command.arg("--model").arg(&model).args(["--alias", name]);
                command.args(["--host", "127.0.0.1", "--port", &port.to_string()]);
                command.args(settings).arg("--offline");
            })
        };
        prepared(LANGUAGE_MODELS).map(start).transpose()
    }

    /// Starts the Ollama of a prepared folder with the models in `store`.
    ///
    /// # Errors
    /// When it does not start.
    pub fn ollama_in(folder: &Path, store: &Path) -> Result<Self> {
        Self::start(&folder.join("ollama/bin/ollama"), |command, port| {
            command
                .arg("serve")
                .env("OLLAMA_HOST", format!("127.0.0.1:{port}"));
            command.env("OLLAMA_MODELS", store);
            // It neither calls home nor removes what another server with the same models may need.
            command.env("OLLAMA_NO_CLOUD", "1").env("OLLAMA_NOPRUNE", "1");
        })
    }

    /// Where it listens, such as `127.0.0.1:40123`.
    #[must_use]
    pub fn address(&self) -> String {
        format!("127.0.0.1:{}", self.port)
    }

    fn start(program: &Path, prepare: impl Fn(&mut Command, u16)) -> Result<Self> {
        let home = tempfile::Builder::new().prefix("fieldmark-language-").tempdir();
        let home = home.context("cannot make a folder for a server of language models")?;
        let free = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).context("no port is free")?;
        let port = free.local_addr()?.port();
        drop(free);
        let mut command = Command::new(program);
        prepare(&mut command, port);
        command
            .env("HOME", home.path())
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .process_group(0);
        let child = command.spawn();
        let child = child.with_context(|| format!("cannot start {}", program.display()))?;
        let mut server = Self {
            child,
            port,
            _home: home,
        };
        let address = SocketAddr::from((Ipv4Addr::LOCALHOST, port));
        until("a server of language models to listen", START_MAX, || {
            if let Some(ended) = server.child.try_wait()? {
                bail!("{} ended at its start: {ended}", program.display());
            }
            Ok(TcpStream::connect(address).ok())
        })?;
        Ok(server)
    }
}

impl Drop for LanguageServer {
    fn drop(&mut self) {
        // Ollama runs each model in a process of its own.
        if let Some(group) = i32::try_from(self.child.id()).ok().and_then(Pid::from_raw) {
            let _ = kill_process_group(group, Signal::KILL);
        }
        let _ = self.child.wait();
    }
}

/// The GGUF file of one of the models; `None` skips the test.
#[must_use]
pub fn gguf(name: &str) -> Option<PathBuf> {
    prepared(LANGUAGE_MODELS).map(|folder| folder.join(name).with_extension("gguf"))
}

/// Imports one of the models as a package in `folder`, after which it is named; `None` skips the test.
///
/// # Errors
/// When `import` fails.
pub fn gguf_package(programs: &Programs, name: &str, folder: &Path) -> Result<Option<PathBuf>> {
    let Some(weights) = gguf(name) else {
        return Ok(None);
    };
    let mut import = programs.fieldmark();
    import
        .args(["import", "--license", "apache-2.0", "--from"])
        .arg(weights);
    let done = import.arg(folder).output().context("cannot start fieldmark")?;
    ensure!(done.status.success(), "{}", String::from_utf8_lossy(&done.stderr));
    Ok(Some(folder.to_owned()))
}
