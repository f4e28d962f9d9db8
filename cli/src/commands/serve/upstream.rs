//! `serve --upstream`: the server that requests are passed to, under the rules of `evaluate` about where data may go.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, Once, PoisonError};
use std::time::Duration;

use fieldmark_node::services::traffic::Recordable;
use fieldmark_providers::{Engine, Server, ServerError};
use fieldmark_serving::{Failure as Refused, Kind, Recorder, Upstream, UpstreamPolicy};
use serde::Serialize;

use super::Recording;
use crate::args::serve::Serve;
use crate::failure::Failure;
use crate::text;

/// The environment variable with the API key, unless the user names another.
const API_KEY: &str = "FIELDMARK_ENDPOINT_KEY";
/// The default of `--timeout`, as for any language model.
const TIMEOUT_SECONDS: u64 = 600;
/// The most model names that are recorded.
const NAMES_MAX: usize = 256;
/// A name that the server does not list is recorded only while there are fewer than this, so that clients cannot use up the rest.
const UNLISTED_MAX: usize = 32;

/// What a server states at start about its upstream.
#[derive(Debug, Clone, Serialize)]
pub(super) struct Summary {
    url: String,
    engine: &'static str,
    models: Vec<String>,
    /// Both lists are empty if the server does not record.
    recorded_routes: Vec<&'static str>,
    unrecorded_routes: Vec<&'static str>,
}

impl Summary {
    pub(super) fn text(&self) -> String {
        let unrecorded = match self.unrecorded_routes.as_slice() {
            [] => "",
            _ => {
                "; completions and Responses are recorded, but not /v1/messages, /api/chat, /api/generate or other routes"
            }
        };
        format!(
            "{} at {}, with {}{unrecorded}",
            self.engine,
            self.url,
            text::plural(self.models.len(), "model")
        )
    }
}

/// Checks the server at `url`.
pub(super) fn connect(
    url: &str,
    args: &Serve,
    recording: Option<Arc<Recording>>,
) -> anyhow::Result<(Upstream, Summary)> {
    let variable = args.api_key_env.as_deref().unwrap_or(API_KEY);
    let key = std::env::var(variable).ok().filter(|key| !key.is_empty());
    if key.is_none() && variable != API_KEY {
        let message = format!("--api-key-env {variable}: the environment variable is not set");
        return Err(Failure::usage(message).into());
    }
    let server = Server::at(url, key.clone(), &args.send_data_to)?;
    let listed = server.models();
    let routes = |are_recorded| {
        recording
            .as_ref()
            .map_or_else(Vec::new, |_| Upstream::routes(are_recorded))
    };
    let summary = Summary {
        recorded_routes: routes(true),
        unrecorded_routes: routes(false),
        url: server.api_url(),
        engine: server.engine.name(),
        models: listed.iter().map(|model| model.name.clone()).collect(),
    };
    let policy = Policy {
        server,
        allowed: args.send_data_to.clone(),
        recording,
        listed: listed
            .iter()
            .filter(|model| model.remote.is_none())
            .map(|model| model.name.clone())
            .collect(),
        only: Mutex::new(match listed.as_slice() {
            [only] => only.name.clone(),
            _ => String::new(),
        }),
        recorders: Mutex::default(),
        warning: Once::new(),
    };
    let timeout = Duration::from_secs(args.timeout.unwrap_or(TIMEOUT_SECONDS));
    Ok((
        Upstream::new(&summary.url, key, timeout, Arc::new(policy))?,
        summary,
    ))
}

#[derive(Debug)]
struct Policy {
    server: Server,
    /// The hosts of `--send-data-to`.
    allowed: Vec<String>,
    recording: Option<Arc<Recording>>,
    /// The local models that the server listed at startup.
    listed: Vec<String>,
    /// The model of a request that names none, as last seen; empty if there are several.
    only: Mutex<String>,
    /// By the name that clients use.
    recorders: Mutex<BTreeMap<String, Arc<dyn Recorder>>>,
    /// That there are too many names.
    warning: Once,
}

impl UpstreamPolicy for Policy {
    fn check_connection(&self) -> Result<(), Refused> {
        self.server.check_owner(&self.allowed).map_err(|error| {
            let message = match error {
                ServerError::Unseen { .. } => "the upstream server is not running; start it".to_owned(),
                error => error.to_string(),
            };
            Refused::new(Kind::Upstream, message)
        })
    }

    fn admit(&self, model: &str) -> Result<Option<Arc<dyn Recorder>>, Refused> {
        // Only Ollama passes requests on to other hosts.
        if self.recording.is_none() && self.server.engine != Engine::Ollama {
            return Ok(None);
        }
        if let Err(outage) = self.check_connection() {
            // The name cannot be checked now, and its failed requests count too.
            if !model.is_empty() {
                self.recorder(model, false);
            }
            return Err(outage);
        }
        if model.is_empty() {
            let mut models = self.server.models();
            if let Some(last) = models.pop() {
                *self.only.lock().unwrap_or_else(PoisonError::into_inner) = if models.is_empty() {
                    last.name
                } else {
                    String::new()
                };
            }
        }
        let name = self.name(model);
        if name.is_empty() {
            return Ok(None);
        }
        let is_listed =
            (self.server.has(&name)).map_err(|error| Refused::new(Kind::Forbidden, error.to_string()))?;
        // These reject a name that they do not list. Others, such as llama.cpp, respond to any name.
        if !is_listed && matches!(self.server.engine, Engine::Ollama | Engine::Vllm) {
            return Ok(None);
        }
        Ok(self.recorder(&name, is_listed))
    }

    fn known(&self, model: &str) -> Option<Arc<dyn Recorder>> {
        let name = self.name(model);
        if self
            .listed
            .iter()
            .any(|listed| *listed == name || listed.strip_suffix(":latest") == Some(&name))
        {
            return self.recorder(&name, true);
        }
        self.recorders
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .get(&name)
            .cloned()
    }
}

impl Policy {
    fn name(&self, model: &str) -> String {
        match model {
            "" => self.only.lock().unwrap_or_else(PoisonError::into_inner).clone(),
            named => named.to_owned(),
        }
    }

    fn recorder(&self, name: &str, is_listed: bool) -> Option<Arc<dyn Recorder>> {
        let recording = self.recording.as_ref()?;
        let mut recorders = self.recorders.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(known) = recorders.get(name) {
            return Some(Arc::clone(known));
        }
        if recorders.len() >= if is_listed { NAMES_MAX } else { UNLISTED_MAX } {
            self.warning.call_once(|| {
                tracing::warn!(
                    model = name,
                    "clients have used too many model names; further ones are served but not recorded"
                );
            });
            return None;
        }
        let recorder = recording.recorder(Recordable::upstream(name), true);
        recorders.insert(name.to_owned(), Arc::clone(&recorder));
        Some(recorder)
    }
}
