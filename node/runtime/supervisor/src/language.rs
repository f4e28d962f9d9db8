//! Language models: releases in GGUF, which llama.cpp's server runs behind the same layers as every runner.
//!
//! The server takes HTTP on a Unix socket ([`server`]) and answers several requests at once. Texts that come alone are put to
//! it by [`asking`]; requests of the OpenAI protocol are passed on by [`generation`]. Both wait until the context has room for
//! them ([`admission`]). Private records each meet a server of their own ([`fresh`]).
//! What it answers is as untrusted as the frames of other runners ([`events`]).

pub(crate) mod admission;
pub(crate) mod asking;
mod events;
pub(crate) mod fresh;
mod generation;
pub(crate) mod server;
mod splice;
#[cfg(test)]
mod tests;

use std::ffi::OsString;
use std::path::{Path, PathBuf, absolute};
use std::process::{Command, Stdio};

use bytes::Bytes;
use tokio::sync::mpsc;

use crate::Limits;

const PROGRAM: &str = "llama-server";
/// Names the program, where it is not the first of its name on the `PATH`.
const VARIABLE: &str = "FIELDMARK_LLAMA_SERVER";

/// A release in GGUF, and how it is run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LanguageRelease {
    pub server: LlamaServer,
    /// The parts of its weights, in order.
    pub weights: Vec<PathBuf>,
    pub adapters: Vec<PathBuf>,
    /// What it answers a text with.
    pub answers: Answers,
    /// Tokens of all requests that run at once; one may have them all.
    pub context: u32,
    /// Requests that run at once; at least 1.
    pub slots: u32,
    /// What it may use for a private record, in place of [`RunnerSpec::limits`](crate::RunnerSpec): as much as any model.
    pub private_limits: Limits,
}

/// What a language model answers a text with.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Answers {
    /// The likeliest text.
    Text {
        /// What the model is told first; may be empty.
        instruction: String,
        /// The answers that it may give; empty: any.
        labels: Vec<String>,
        tokens_max: u32,
    },
    Vector,
}

/// Somebody who hears an answer while it is made.
#[derive(Clone, Debug)]
pub enum Listener {
    /// Gets the pieces of the answer to the one text of the inputs.
    Text(mpsc::Sender<String>),
    /// Asks in the words of the OpenAI protocol, and gets the body of the answer: whole, or whole events of a stream.
    Client {
        endpoint: Endpoint,
        body: Bytes,
        answer: mpsc::Sender<Bytes>,
    },
}

/// What a client of the OpenAI protocol can ask.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Endpoint {
    Chat,
    Completions,
    Embeddings,
}

impl Endpoint {
    pub(crate) const fn path(self) -> &'static str {
        match self {
            Self::Chat => "/v1/chat/completions",
            Self::Completions => "/v1/completions",
            Self::Embeddings => "/v1/embeddings",
        }
    }
}

/// The server of llama.cpp on this machine.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LlamaServer {
    /// Without links.
    pub program: PathBuf,
}

/// There is no server of llama.cpp.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum NoLlamaServer {
    /// Nowhere.
    #[error(
        "GGUF models need {PROGRAM}, which is not on the PATH; install llama.cpp from conda-forge or your system's \
         packages (see docs/guides/serving.md), or set {VARIABLE} to the path of the binary"
    )]
    NotInstalled,
    /// Not where the user says.
    #[error("{VARIABLE} is set to {}, which is not a file; set it to the path of {PROGRAM}", .0.display())]
    NotThere(PathBuf),
}

impl LlamaServer {
    /// The one that `FIELDMARK_LLAMA_SERVER` names, or else the first on the `PATH` or beside this program.
    ///
    /// # Errors
    /// [`NoLlamaServer`], with how to get one.
    pub fn find() -> Result<Self, NoLlamaServer> {
        let at = |path: &Path| {
            let program = path.canonicalize().ok().filter(|program| program.is_file())?;
            Some(Self { program })
        };
        if let Some(named) = std::env::var_os(VARIABLE).filter(|named| !named.is_empty()) {
            return at(Path::new(&named)).ok_or_else(|| NoLlamaServer::NotThere(named.into()));
        }
        let path = std::env::var_os("PATH").unwrap_or_default();
        let beside = std::env::current_exe()
            .ok()
            .map(|own| own.with_file_name(PROGRAM));
        let folders = std::env::split_paths(&path).filter(|folder| folder.is_absolute());
        let mut places = folders.map(|folder| folder.join(PROGRAM)).chain(beside);
        places
            .find_map(|place| at(&place))
            .ok_or(NoLlamaServer::NotInstalled)
    }

    /// What it says of its version, such as `9222 (3c585b3)`; nothing if it does not start. Runs it.
    #[must_use]
    pub fn version(&self) -> Option<String> {
        let mut asked = Command::new(&self.program);
        let said = asked.arg("--version").stdin(Stdio::null()).output().ok()?;
        let said = [said.stderr, said.stdout].concat();
        let said = String::from_utf8_lossy(&said);
        let version = said.lines().find_map(|line| line.strip_prefix("version:"))?;
        Some(version.trim().to_owned())
    }
}

impl LanguageRelease {
    /// What the runner is told of it.
    pub(crate) fn arguments(&self, name: &str) -> std::io::Result<Vec<OsString>> {
        let mut arguments: Vec<OsString> = vec![
            format!("--alias={name}").into(),
            format!("--context={}", self.context).into(),
            format!("--slots={}", self.slots).into(),
        ];
        arguments.extend((self.answers == Answers::Vector).then(|| "--embeds".into()));
        let files = (self.weights.iter().map(|file| ("--weights", file)))
            .chain(self.adapters.iter().map(|file| ("--adapter", file)))
            .chain([("--program", &self.server.program)]);
        for (option, file) in files {
            arguments.extend([option.into(), absolute(file)?.into()]);
        }
        Ok(arguments)
    }
}
