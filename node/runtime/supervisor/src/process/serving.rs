//! A process that is `llama-server`: it says that it is ready as every runner does, and has loaded when its socket answers.

use std::ffi::OsString;
use std::fs::Permissions;
use std::io;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use fieldmark_proto::v1::runner_response::Response;
use fieldmark_proto::v1::{RunnerFailed, RunnerLoaded};
use tempfile::TempDir;
use tokio::time::timeout;

use super::{Fault, Process};
use crate::frame::Broken;
use crate::language::admission::Admission;
use crate::language::asking::Prompt;
use crate::language::server::{Server, Trouble};
use crate::language::{Answers, LanguageRelease};
use crate::status::SharedStatus;
use crate::watch::Signs;
use crate::{FailureCode, IsolationLevel, RunnerSpec, SupervisorConfig};

/// Whether a server runs the chat template of its model.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Template {
    Own,
    None,
}

/// What all requests to one server share.
#[derive(Debug)]
pub(crate) struct Serving {
    pub(crate) server: Server,
    /// None for an embedding model, whose server runs only as many inputs together as fit.
    pub(crate) admission: Option<Admission>,
    pub(crate) prompt: Prompt,
    pub(crate) signs: Arc<Signs>,
    /// Whether it has answered since the worker last looked.
    pub(crate) has_answered: AtomicBool,
    /// Whether it said nothing to anybody for the whole time of a request.
    pub(crate) hangs: AtomicBool,
}

impl Process {
    /// Waits until the server has loaded the release. Below the full level it listens in `scratch`.
    pub(super) async fn load_server(
        &mut self,
        (release, template): (&LanguageRelease, Template),
        scratch: Option<&Path>,
        shared_status: &SharedStatus,
    ) -> Result<Response, Broken> {
        let ready = self.channel.read().await?;
        let Response::Ready(ready) = ready else {
            return Ok(ready);
        };
        self.announce(ready, shared_status).await;
        let inside = PathBuf::from(format!("/proc/{}/root/sockets", self.pid().unwrap_or_default()));
        let server = tokio::select! {
            biased;
            // It says nothing more, unless it cannot be executed.
            said = self.channel.read() => return said.and_then(failure),
            server = Server::loaded(scratch.unwrap_or(&inside)) => server,
        };
        let prompt = match template {
            Template::Own => Prompt::of(&server, &release.answers).await,
            Template::None => Ok(Prompt::default()),
        };
        let prompt = match prompt {
            Ok(prompt) => prompt,
            Err(Trouble::Refused(_, message)) => {
                return Ok(Response::Failed(RunnerFailed {
                    id: 0,
                    code: FailureCode::Artifact.into(),
                    message: format!("cannot build a prompt for it: {message}"),
                }));
            }
            Err(_) => return Err(Broken::Closed),
        };
        self.serving = Some(Arc::new(Serving {
            server,
            admission: (release.answers != Answers::Vector).then(|| Admission::new(release)),
            prompt,
            signs: self.signs.clone(),
            has_answered: AtomicBool::new(false),
            hangs: AtomicBool::new(false),
        }));
        Ok(Response::Loaded(RunnerLoaded::default()))
    }

    /// Its server, if it is one.
    pub(crate) fn serving(&self) -> Option<&Arc<Serving>> {
        self.serving.as_ref()
    }

    /// Why it has ended, if it does within this time.
    pub(crate) async fn ends_within(&mut self, time: Duration) -> Option<Fault> {
        drop(timeout(time, self.facts.wait_for(|facts| facts.end.is_some())).await);
        self.has_ended()
    }
}

/// A folder for the socket of a server without its own root directory. It is removed once the model is loaded.
pub(super) fn scratch(config: &SupervisorConfig, spec: &RunnerSpec) -> io::Result<Option<TempDir>> {
    let mut folder = tempfile::Builder::new();
    folder
        .prefix("fieldmark-")
        .permissions(Permissions::from_mode(0o700));
    let is_needed = spec.language.is_some() && config.sandbox.level() < IsolationLevel::Full;
    is_needed.then(|| folder.tempdir()).transpose()
}

/// What the runner of a language model is told beside its limits.
pub(super) fn arguments(
    spec: &RunnerSpec,
    template: Template,
    scratch: Option<&Path>,
) -> io::Result<Vec<OsString>> {
    let Some(release) = &spec.language else {
        return Ok(Vec::new());
    };
    let mut arguments = release.arguments(&spec.name)?;
    arguments.extend((template == Template::None).then(|| "--no-template".into()));
    if let Some(folder) = scratch {
        arguments.extend(["--scratch".into(), folder.into()]);
    }
    Ok(arguments)
}

fn failure(said: Response) -> Result<Response, Broken> {
    match said {
        Response::Failed(failed) if failed.code() != FailureCode::Isolation => Ok(Response::Failed(failed)),
        _ => Err(Broken::Nonsense("it sent an unexpected message".to_owned())),
    }
}
