//! The models of a server, and which servers have the one that is meant.

use std::path::Path;
use std::time::{Duration, SystemTime};

use serde_json::{Value, json};

use crate::server::{Engine, Server, text};

/// Most names that an error lists of each server.
const NAMES_MAX: usize = 8;
/// Most files of a model's directory whose modification times are read.
const FILES_MAX: usize = 1_024;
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
    /// The most tokens of prompt and response together that the server can give it.
    pub context: Option<u32>,
    /// The file, directory or repository that the server loaded it from.
    pub source: Option<String>,
    /// When `source` last changed, if it is on this machine.
    pub modified: Option<SystemTime>,
    /// Other names under which the server may respond for it.
    pub aliases: Vec<String>,
}

/// A model behind a server.
#[derive(Debug, Clone)]
pub struct Served {
    pub server: Server,
    pub model: Listed,
}

impl Served {
    /// Everything that is known of what answers: its name, weights, engine and version. Only a digest makes it identify the
    /// weights.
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

    /// Whether nothing indicates that `other` responds differently, so that the two can share the requests.
    fn matches(&self, other: &Self) -> bool {
        let is_same_host =
            self.server.host == other.server.host || (self.server.is_here && other.server.is_here);
        let is_same_source = match (&self.model.source, &other.model.source) {
            (Some(own), Some(other)) if is_same_host => Path::new(own) == Path::new(other),
            (Some(own), Some(other)) => Path::new(own).file_name() == Path::new(other).file_name(),
            _ => true,
        };
        self.identity() == other.identity() && is_same_source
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
        let models = found
            .get(field)
            .unwrap_or(&found)
            .as_array()
            .map_or(&[][..], Vec::as_slice);
        let with_aliases = |model: &Value| {
            Some(Listed {
                aliases: aliases(model, models),
                ..listed(model)?
            })
        };
        models.iter().filter_map(with_aliases).collect()
    }

    /// Whether it is known to have a model, for a proxy that passes a client's name on unchanged.
    ///
    /// # Errors
    /// [`NoModel::Remote`] if it would send the request to another host, or cannot tell.
    pub fn has(&self, named: &str) -> Result<bool, NoModel> {
        let unknown = || Some("an unknown host".to_owned());
        let (is_known, remote) = if self.engine == Engine::Ollama {
            // Ollama resolves more spellings than it lists, and runs cloud models that were never pulled.
            let is_cloud = [":cloud", "-cloud"]
                .iter()
                .any(|end| named.to_lowercase().ends_with(end));
            match self
                .client
                .post("api/show", &json!({ "model": named }).to_string(), SHOW_MAX)
            {
                Ok(shown) if matches!(shown.status, 400 | 404) => (false, unknown().filter(|_| is_cloud)),
                shown => match shown.ok().and_then(|shown| shown.json()) {
                    Some(shown) => (
                        true,
                        text(&shown, "/remote_host").or(unknown().filter(|_| is_cloud)),
                    ),
                    None => (false, unknown()),
                },
            }
        } else {
            let models = self.models();
            meant(named, &models).map_or((false, None), |model| (true, model.remote.clone()))
        };
        remote.map_or(Ok(is_known), |host| {
            let (named, server) = (named.to_owned(), self.title());
            Err(NoModel::Remote { named, host, server })
        })
    }

    /// A model with what its entry in the list does not show.
    fn described(&self, model: &Listed) -> Listed {
        let mut model = model.clone();
        match self.engine {
            Engine::Ollama if model.remote.is_none() => {
                let shown =
                    self.client
                        .post("api/show", &json!({ "model": model.name }).to_string(), SHOW_MAX);
                match shown.ok().and_then(|shown| shown.json()) {
                    Some(shown) => {
                        let family = text(&shown, "/model_info/general.architecture").unwrap_or_default();
                        model.context = tokens(&shown, &format!("/model_info/{family}.context_length"));
                        model.remote = text(&shown, "/remote_host");
                    }
                    // A model that Ollama does not describe may run anywhere.
                    None => model.remote = Some("an unknown host".to_owned()),
                }
            }
            Engine::LlamaCpp => {
                let properties = self.look("props").unwrap_or_default();
                model.source = text(&properties, "/model_path");
                model.context = model
                    .context
                    .or(tokens(&properties, "/default_generation_settings/n_ctx"));
            }
            _ => {}
        }
        let source = model.source.as_deref().map(Path::new);
        model.modified = source
            .filter(|path| self.is_here && path.is_absolute())
            .and_then(modified);
        model
    }
}

/// The last change of a file, or of a directory and the files in it.
fn modified(path: &Path) -> Option<SystemTime> {
    let files = path.read_dir().into_iter().flatten().flatten().take(FILES_MAX);
    let paths = files.map(|file| file.path()).chain([path.to_owned()]);
    paths
        .filter_map(|path| path.metadata().ok()?.modified().ok())
        .max()
}

fn tokens(value: &Value, path: &str) -> Option<u32> {
    u32::try_from(value.pointer(path)?.as_u64()?)
        .ok()
        .filter(|tokens| *tokens > 0)
}

/// The names of the same model: vLLM lists each `--served-model-name` with the same `root`, and responds under the first. An adapter has a
/// `parent`.
fn aliases(model: &Value, all: &[Value]) -> Vec<String> {
    let root = |model: &Value| text(model, "/root").filter(|_| text(model, "/parent").is_none());
    let Some(own) = root(model) else {
        return Vec::new();
    };
    let same = all.iter().filter(|other| root(other).as_ref() == Some(&own));
    same.filter_map(|other| text(other, "/id")).collect()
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
        context: ["/max_model_len", "/meta/n_ctx", "/loaded_context_length"]
            .iter()
            .find_map(|path| tokens(model, path)),
        source: first(&["/root"]),
        ..Listed::default()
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
        let model = server.described(model);
        match model.remote.clone() {
            Some(host) => refused = Some((host, server.title())),
            None => served.push(Served {
                server: (*server).clone(),
                model,
            }),
        }
    }
    let Some(first) = served.first().cloned() else {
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
    let (served, others) = served.into_iter().partition(|served| served.matches(&first));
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
