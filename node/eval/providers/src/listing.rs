//! The models of a server, and which servers have the one that is meant.

use std::time::Duration;

use serde_json::{Value, json};

use crate::server::{Engine, Server, text};

/// Most names that an error lists of each server.
const NAMES_MAX: usize = 8;
/// Longest time for the description of a model.
const SHOW_MAX: Duration = Duration::from_secs(10);

/// A model that a server has.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Listed {
    /// As the server names it.
    pub name: String,
    /// Of its weights with their settings.
    pub digest: Option<String>,
    pub quantization: Option<String>,
    /// Of its weights.
    pub bytes: Option<u64>,
    /// Where it runs, if the server only passes questions on.
    pub remote: Option<String>,
}

/// A model behind a server.
#[derive(Debug, Clone)]
pub struct Served {
    pub server: Server,
    pub model: Listed,
}

impl Served {
    /// Everything that is known of what answers: its name, weights, engine and version. Answers are kept under it, and servers with the
    /// same share the work.
    #[must_use]
    pub fn identity(&self) -> String {
        let Listed {
            name,
            digest,
            quantization,
            bytes,
            ..
        } = &self.model;
        let engine = self.server.engine.name();
        // A file may lie in other folders on other machines; before any other name stands its publisher.
        let name = if name.ends_with(".gguf") {
            short(name)
        } else {
            plain(name)
        };
        json!([name, digest, quantization, bytes, engine, self.server.version]).to_string()
    }
}

/// The servers that have a model.
#[derive(Debug, Clone)]
pub struct ModelServers {
    /// Servers with the same weights behind the same engine; they share the work.
    pub served: Vec<Served>,
    /// Servers that would answer differently, so that they are not asked.
    pub others: Vec<Served>,
}

/// No server has the model.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum NoModel {
    /// None at all is there.
    #[error(
        "no language model server was found on this machine to run '{0}'; start Ollama, LM Studio, llama.cpp or vLLM, or \
         specify a server with --endpoint URL"
    )]
    NoServer(String),
    /// Others are there.
    #[error("model '{named}' not found on any local server; {there}")]
    Unlisted {
        named: String,
        /// What the servers have, the most similar names first.
        there: String,
    },
    /// It answers here and runs elsewhere.
    #[error(
        "'{named}' runs at {host}, and {server} would send the records there; choose a model that runs on this machine"
    )]
    Remote {
        named: String,
        host: String,
        server: String,
    },
}

impl Server {
    /// The models that it lists; none where it no longer answers.
    #[must_use]
    pub fn models(&self) -> Vec<Listed> {
        let (path, field) = match self.engine {
            Engine::Ollama => ("api/tags", "models"),
            Engine::LmStudio => ("api/v0/models", "data"),
            _ => (
                if self.prefix.is_empty() {
                    "models"
                } else {
                    "v1/models"
                },
                "data",
            ),
        };
        let found = self.look(path).unwrap_or_default();
        let models = found.get(field).and_then(Value::as_array).into_iter().flatten();
        models.filter_map(listed).collect()
    }

    /// Where a model runs, if Ollama only passes questions on. One that it does not describe may run anywhere.
    fn remote(&self, model: &Listed) -> Option<String> {
        if self.engine != Engine::Ollama {
            return None;
        }
        let shown = self
            .client
            .post("api/show", &json!({ "model": model.name }), SHOW_MAX);
        match shown.ok().and_then(|shown| shown.json()) {
            Some(shown) => text(&shown, "/remote_host"),
            None => Some("an unknown host".to_owned()),
        }
    }
}

fn listed(model: &Value) -> Option<Listed> {
    let first = |paths: &[&str]| paths.iter().find_map(|path| text(model, path));
    Some(Listed {
        name: first(&["/id", "/name"])?,
        digest: first(&["/digest"]),
        quantization: first(&["/details/quantization_level", "/quantization"]),
        bytes: ["/size", "/meta/size"]
            .iter()
            .find_map(|path| model.pointer(path)?.as_u64()),
        remote: first(&["/remote_host"]),
    })
}

/// The servers that have the model of this name, which may leave out `:latest`, a folder or `.gguf`.
///
/// # Errors
/// [`NoModel`], which says what there is.
pub fn that_have(named: &str, servers: &[Server]) -> Result<ModelServers, NoModel> {
    let lists: Vec<(&Server, Vec<Listed>)> = servers.iter().map(|server| (server, server.models())).collect();
    let mut served = Vec::new();
    let mut refused = None;
    for (server, models) in &lists {
        let Some(model) = meant(named, models) else {
            continue;
        };
        match model.remote.clone().or_else(|| server.remote(model)) {
            Some(host) => refused = Some((host, server.title())),
            None => served.push(Served {
                server: (*server).clone(),
                model: model.clone(),
            }),
        }
    }
    let Some(first) = served.first().map(Served::identity) else {
        let named = named.to_owned();
        return Err(match refused {
            Some((host, server)) => NoModel::Remote { named, host, server },
            None if lists.is_empty() => NoModel::NoServer(named),
            None => NoModel::Unlisted {
                there: there(&named, &lists),
                named,
            },
        });
    };
    let (served, others) = served.into_iter().partition(|served| served.identity() == first);
    Ok(ModelServers { served, others })
}

/// The model of exactly this name, else the only one that it can mean: servers add where a model is stored, and a tag.
fn meant<'a>(named: &str, models: &'a [Listed]) -> Option<&'a Listed> {
    if let Some(exact) = models.iter().find(|model| model.name == named) {
        return Some(exact);
    }
    let end = format!("/{}", plain(named));
    let mut like = models
        .iter()
        .filter(|model| format!("/{}", plain(&model.name)).ends_with(&end));
    like.next().filter(|_| like.next().is_none())
}

fn plain(name: &str) -> &str {
    let name = name.strip_suffix(":latest").unwrap_or(name);
    name.strip_suffix(".gguf").unwrap_or(name)
}

/// Without the folder or publisher.
pub(crate) fn short(name: &str) -> &str {
    let name = plain(name);
    name.rsplit('/').next().unwrap_or(name)
}

/// What servers have, the names most similar to the one that is meant first.
fn there(named: &str, lists: &[(&Server, Vec<Listed>)]) -> String {
    let likeness = |name: &str| strsim::jaro_winkler(named, short(name));
    let has = lists.iter().map(|(server, models)| {
        let mut names: Vec<&str> = models.iter().map(|model| model.name.as_str()).collect();
        names.sort_by(|one, other| likeness(other).total_cmp(&likeness(one)));
        let more = names.len().saturating_sub(NAMES_MAX);
        names.truncate(NAMES_MAX);
        match (names.is_empty(), more) {
            (true, _) => format!("{} has no models", server.title()),
            (_, 0) => format!("{} has {}", server.title(), names.join(", ")),
            _ => format!("{} has {} and {more} more", server.title(), names.join(", ")),
        }
    });
    has.collect::<Vec<_>>().join("; ")
}
