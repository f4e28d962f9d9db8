//! Which servers there are, and what runs behind them.

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use crate::address::Address;
use crate::ask::Learned;
use crate::client::{Client, Response};
use crate::owner;

/// Where servers usually listen: Ollama, LM Studio, llama.cpp, vLLM.
const PORTS: [u16; 4] = [11_434, 1_234, 8_080, 8_000];
/// Longest wait for a server that is still loading its model.
const LOADING_MAX: Duration = Duration::from_secs(120);
/// Longest wait for a connection on this machine.
const CONNECT_MAX: Duration = Duration::from_millis(200);
const LOADING_PAUSE: Duration = Duration::from_millis(200);
/// How to pass an API key.
pub(crate) const KEY_HINT: &str =
    "set the environment variable FIELDMARK_ENDPOINT_KEY, or the one named with --api-key-env";

/// What a server runs models with.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Engine {
    Ollama,
    LmStudio,
    LlamaCpp,
    Vllm,
    /// llama.cpp, isolated by this process, which serves it to itself.
    Own,
    /// The same with the runtime `transformers`.
    OwnTransformers,
    /// Anything else that speaks OpenAI's API.
    Other,
}

impl Engine {
    /// Whether this process runs the model.
    #[must_use]
    pub fn is_own(self) -> bool {
        matches!(self, Self::Own | Self::OwnTransformers)
    }

    /// Its name.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Ollama => "Ollama",
            Self::LmStudio => "LM Studio",
            Self::LlamaCpp => "llama.cpp",
            Self::Vllm => "vLLM",
            Self::Own => "Fieldmark with llama-server",
            Self::OwnTransformers => "Fieldmark with transformers",
            Self::Other => "a server",
        }
    }
}

/// A server of language models that answers.
#[derive(Debug, Clone)]
pub struct Server {
    pub engine: Engine,
    /// Its version, where it tells it.
    pub version: Option<String>,
    /// Questions that it works on at the same time, where it tells that.
    pub slots: Option<usize>,
    /// The machine, as the user named it.
    pub host: String,
    pub port: u16,
    /// Whether it is this machine.
    pub is_here: bool,
    /// Before the paths of OpenAI's API.
    pub(crate) prefix: &'static str,
    pub(crate) client: Client,
    /// By the name of the model.
    pub(crate) learned: Arc<Mutex<BTreeMap<String, Learned>>>,
}

/// Why a server is not asked.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ServerError {
    /// Not an address that can be used.
    #[error("'{0}' is not a valid server URL; expected a URL such as http://127.0.0.1:11434")]
    Address(String),
    /// The address would be shown with the key in it.
    #[error(
        "the server URL must not contain a user name or password; pass an API key through its environment variable"
    )]
    Credentials,
    /// Records would leave this machine.
    #[error(
        "{host} is not this machine, so nothing was sent; to allow sending records there, add --send-data-to {host}"
    )]
    Elsewhere { host: String },
    /// Somebody else would read the records.
    #[error(
        "the server on port {port} belongs to another user of this machine (UID {user}), who could read the records, so nothing \
         was sent; to allow this, add --send-data-to {host}"
    )]
    Stranger { host: String, port: u16, user: u32 },
    /// Nobody is seen to listen.
    #[error(
        "no server was found on port {port} of this machine, so nothing was sent; start it, or add --send-data-to {host} if it \
         runs in a container or outside this virtual machine and may receive the records"
    )]
    Unseen { host: String, port: u16 },
    /// It does not answer.
    #[error(
        "{url} is not responding ({reason}); check that the server is running and listening on that address"
    )]
    Silent { url: String, reason: String },
    /// It wants a key, or another one.
    #[error("{url} rejected the API key or requires one ({reason}); {KEY_HINT}")]
    Key { url: String, reason: String },
    /// Something else listens there.
    #[error("{url} is not a language model server: at /v1/models, {reason}")]
    Other { url: String, reason: String },
}

impl Server {
    /// Those that answer on this machine at the usual ports, in their order. What else listens there is no error. Other people's are
    /// asked only if this machine's address is among the hosts `allowed`.
    #[must_use]
    pub fn local(allowed: &[String]) -> Vec<Self> {
        thread::scope(|scope| {
            let look = |port| scope.spawn(move || Self::at(&format!("127.0.0.1:{port}"), None, allowed).ok());
            let looks = PORTS.map(look);
            looks.into_iter().filter_map(|look| look.join().ok()?).collect()
        })
    }

    /// Why a server that listens at a usual port of this machine is none of [`Self::local`], where that is for whose it is. Nothing is
    /// sent to it.
    #[must_use]
    pub fn passed_over() -> Option<ServerError> {
        let listens = |port: &u16| {
            let address = SocketAddr::from((Ipv4Addr::LOCALHOST, *port));
            TcpStream::connect_timeout(&address, CONNECT_MAX).is_ok()
        };
        let refused = |port| check(&Address::parse(&format!("127.0.0.1:{port}")).ok()?).err();
        PORTS.into_iter().filter(listens).find_map(refused)
    }

    /// The server at an address, such as `localhost:8080` or `https://host/v1`. `key` is sent to it as a bearer token and told
    /// nobody else. Servers elsewhere or of other users must be among the hosts `allowed`.
    ///
    /// Waits up to two minutes for a server that says that it is loading its model.
    ///
    /// # Errors
    /// [`ServerError`]; no record was sent, and nothing at all to a server that is not allowed.
    pub fn at(address: &str, key: Option<String>, allowed: &[String]) -> Result<Self, ServerError> {
        let address = Address::parse(address)?;
        permit(&address, allowed)?;
        let mut server = Self {
            engine: Engine::Other,
            version: None,
            slots: None,
            client: Client::new(&address, key),
            host: address.host,
            port: address.port,
            is_here: address.is_here,
            prefix: "v1/",
            learned: Arc::default(),
        };
        server.introduce()?;
        Ok(server)
    }

    /// Its address, without `/v1`.
    #[must_use]
    pub fn url(&self) -> &str {
        &self.client.url
    }

    /// The base URL of its OpenAI API, such as `http://127.0.0.1:11434/v1`.
    #[must_use]
    pub fn api_url(&self) -> String {
        format!("{}/{}", self.url(), self.prefix)
            .trim_end_matches('/')
            .to_owned()
    }

    /// Repeats the check of [`Self::at`] on who would receive the records. Nothing is sent.
    ///
    /// # Errors
    /// If the port now belongs to another user or to nobody, and the host is not among those `allowed`.
    pub fn check_owner(&self, allowed: &[String]) -> Result<(), ServerError> {
        permit(&Address::parse(self.url())?, allowed)
    }

    /// Engine and address, as in "Ollama at 127.0.0.1:11434".
    #[must_use]
    pub fn title(&self) -> String {
        if self.engine.is_own() {
            // Its port is another in every run, and of no use to anybody.
            return self.engine.name().to_owned();
        }
        let url = self.url();
        let place = url.split_once("://").map_or(url, |(_, place)| place);
        format!("{} at {place}", self.engine.name())
    }

    /// Finds out what it is. Every server lists its models as OpenAI does; what else it answers tells the engine.
    fn introduce(&mut self) -> Result<(), ServerError> {
        let mut listed = self.list()?;
        if listed.status == 404 {
            // Some services have another version than v1 in their address, and the user wrote it.
            self.prefix = "";
            listed = self.list()?;
        }
        let url = self.url().to_owned();
        let reason = listed.reason();
        let models = match listed.json() {
            Some(models) if models.get("data").is_some() => models,
            // Some services return the list without an object around it.
            Some(models) if text(&models, "/0/id").is_some() => json!({ "data": models }),
            Some(_) => {
                return Err(ServerError::Other {
                    url,
                    reason: "the server lists no models".to_owned(),
                });
            }
            None if matches!(listed.status, 401 | 403) => return Err(ServerError::Key { url, reason }),
            None => return Err(ServerError::Other { url, reason }),
        };
        let owner = text(&models, "/data/0/owned_by");
        if let Some(version) = self
            .look("api/version")
            .and_then(|found| text(&found, "/version"))
        {
            (self.engine, self.version) = (Engine::Ollama, Some(version));
        } else if owner.as_deref() == Some("vllm") {
            self.engine = Engine::Vllm;
            self.version = self.look("version").and_then(|found| text(&found, "/version"));
        } else if let Some(found) = self
            .look("props")
            .filter(|found| found.get("build_info").is_some())
        {
            (self.engine, self.version) = (Engine::LlamaCpp, text(&found, "/build_info"));
            let slots = found.get("total_slots").and_then(Value::as_u64);
            self.slots = slots.and_then(|slots| usize::try_from(slots).ok());
        } else if self
            .look("api/v0/models")
            .is_some_and(|found| found.get("data").is_some())
        {
            self.engine = Engine::LmStudio;
        }
        Ok(())
    }

    /// Its list of models, once it has loaded them.
    fn list(&self) -> Result<Response, ServerError> {
        let begun = Instant::now();
        loop {
            let listed = self.client.get(&format!("{}models", self.prefix));
            let listed = listed.map_err(|error| ServerError::Silent {
                url: self.url().to_owned(),
                reason: error.to_string(),
            })?;
            let is_loading = listed.status == 503 && listed.text.contains("Loading model");
            if !is_loading || begun.elapsed() > LOADING_MAX {
                return Ok(listed);
            }
            thread::sleep(LOADING_PAUSE);
        }
    }

    /// What it answers at a path that only some engines have.
    pub(crate) fn look(&self, path: &str) -> Option<Value> {
        self.client.get(path).ok()?.json()
    }
}

/// Whether records may go there, given the hosts that the user has `allowed`.
fn permit(address: &Address, allowed: &[String]) -> Result<(), ServerError> {
    match allowed.iter().any(|allowed| is_host(allowed, &address.host)) {
        true => Ok(()),
        false => check(address),
    }
}

/// Whether records may go there without a word of the user.
fn check(address: &Address) -> Result<(), ServerError> {
    let (host, port) = (address.host.clone(), address.port);
    if !address.is_here {
        return Err(ServerError::Elsewhere { host });
    }
    match owner::of(port) {
        owner::Owner::Trusted => Ok(()),
        owner::Owner::Stranger(user) => Err(ServerError::Stranger { host, port, user }),
        owner::Owner::Unseen => Err(ServerError::Unseen { host, port }),
    }
}

/// People may write the brackets of IPv6 or not.
fn is_host(allowed: &str, host: &str) -> bool {
    let allowed = allowed.trim_start_matches('[').trim_end_matches(']');
    allowed.eq_ignore_ascii_case(host)
}

/// A text in JSON; none if it is empty.
pub(crate) fn text(value: &Value, path: &str) -> Option<String> {
    let found = value.pointer(path)?.as_str()?;
    (!found.is_empty()).then(|| found.to_owned())
}
