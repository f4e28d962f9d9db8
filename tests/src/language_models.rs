//! Real servers of language models, Ollama and llama.cpp, each with a tiny model.
//!
//! Neither is part of the project. `cargo xtask test` prepares a folder with both and names it in a variable; without it
//! [`LanguageServer::ollama`] and [`LanguageServer::llama`] say so on standard error and return `None`, and the test that asked ends there.
//! Servers listen on this machine alone, keep their files in a folder of their own, and are killed when dropped.
//!
//! The folder holds:
//!
//! | path | what |
//! | --- | --- |
//! | `ollama/`, `llama/` | the programs with their libraries, in `bin` and `lib` |
//! | `store/` | Ollama's models [`SMOL`] and [`SMOL_Q4`] |
//! | `smol-q4.gguf` | the second of them as a file, for llama.cpp |

use std::env;
use std::io::Write as _;
use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream};
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use rustix::process::{Pid, Signal, kill_process_group};
use tempfile::TempDir;

use crate::{Programs, until};

/// Names the prepared folder.
pub const LANGUAGE_MODELS: &str = "FIELDMARK_LANGUAGE_MODELS";
/// SmolLM2 with 135 million parameters, as it was trained.
pub const SMOL: &str = "smol";
/// The same with weights of 4 bits. llama.cpp has it under this name, too.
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
    /// Starts Ollama with both models; `None`, said on standard error, where it is not prepared.
    ///
    /// # Errors
    /// When it does not start.
    pub fn ollama() -> Result<Option<Self>> {
        let start = |folder: PathBuf| Self::ollama_in(&folder, &folder.join("store"));
        prepared().map(start).transpose()
    }

    /// Starts llama.cpp's server with [`SMOL_Q4`]; `None`, said on standard error, where it is not prepared.
    ///
    /// # Errors
    /// When it does not start.
    pub fn llama() -> Result<Option<Self>> {
        Self::llama_with(&["--ctx-size", "4096", "--parallel", "2"])
    }

    /// The same with other settings.
    ///
    /// # Errors
    /// When it does not start.
    pub fn llama_with(settings: &[&str]) -> Result<Option<Self>> {
        let start = |folder: PathBuf| {
            let model = folder.join(SMOL_Q4).with_extension("gguf");
            Self::start(&folder.join("llama/bin/llama-server"), |command, port| {
                command.arg("--model").arg(&model).args(["--alias", SMOL_Q4]);
                command.args(["--host", "127.0.0.1", "--port", &port.to_string()]);
                command.args(settings).arg("--offline");
            })
        };
        prepared().map(start).transpose()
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

/// The GGUF file of [`SMOL_Q4`]; `None`, said on standard error, where it is not prepared.
#[must_use]
pub fn smol_weights() -> Option<PathBuf> {
    prepared().map(|folder| folder.join(SMOL_Q4).with_extension("gguf"))
}

/// Makes a package of those weights in `folder`, after which it is named, with further options of `import`.
///
/// # Errors
/// When `import` fails.
pub fn smol_package(programs: &Programs, folder: &Path, options: &[&str]) -> Result<Option<PathBuf>> {
    let Some(weights) = smol_weights() else {
        return Ok(None);
    };
    let mut import = programs.fieldmark();
    import
        .args(["import", "--license", "apache-2.0", "--from"])
        .arg(weights);
    let done = import
        .arg(folder)
        .args(options)
        .output()
        .context("cannot start fieldmark")?;
    ensure!(done.status.success(), "{}", String::from_utf8_lossy(&done.stderr));
    Ok(Some(folder.to_owned()))
}

fn prepared() -> Option<PathBuf> {
    let folder = env::var_os(LANGUAGE_MODELS).filter(|folder| !folder.is_empty());
    if folder.is_none() {
        // Not captured by the test runner, as the printing macros would be.
        let _ = writeln!(
            std::io::stderr(),
            "SKIPPED with real language models: {LANGUAGE_MODELS} names no folder with Ollama and llama.cpp (`cargo xtask test` \
             prepares it)"
        );
    }
    folder.map(PathBuf::from)
}
