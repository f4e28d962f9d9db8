//! Which models are asked with prompts, and which servers are asked.

use std::path::Path;

use fieldmark_protocol::task::ExternalModel;
use fieldmark_providers::{NoModel, Served, Server, that_have};
use fieldmark_results::{Answering, CommandError};

use super::embedding::is_unprompted;
use super::own::{self, Own};
use crate::Fact;
use crate::evaluate::{Prompting, Request};
use crate::host::{Context, Host, is_path};
use crate::models::is_model_file;

/// The environment variable with the API key, unless the user names another.
const API_KEY: &str = "FIELDMARK_ENDPOINT_KEY";
/// The size from which reading a dataset takes longer than asking the servers twice.
const LARGE_BYTES: u64 = 1 << 20;

/// A model with the servers that share its questions.
pub(super) struct Asked {
    /// As the user wrote it.
    pub(super) name: String,
    pub(super) served: Vec<Served>,
    /// Where this command runs it: what must be loaded before it is asked.
    pub(super) own: Option<Own>,
}

/// All that are asked.
pub(crate) struct Models {
    pub(super) contestants: Vec<Asked>,
    pub(super) judge: Option<Asked>,
    pub(super) notes: Vec<String>,
}

/// Splits the models into those that get prompts and those that get tensors. The former generate text, or are behind a server, which is
/// assumed of whatever is neither a path nor a known release. On queries with passages, a model on a server embeds instead.
pub(crate) fn partition(host: &dyn Host, request: &Request) -> anyhow::Result<(Vec<String>, Vec<String>)> {
    // What kind of model an `hf:` name is shows only in its package.
    for named in request.models.iter().chain(&request.prompting.judge) {
        host.hub_package(named)?;
    }
    let is_prompted = |named: &String| !is_package(host, named) || own::writes(host, named);
    let (mut prompted, mut packaged): (Vec<String>, Vec<String>) =
        request.models.iter().cloned().partition(is_prompted);
    let Prompting {
        endpoints,
        tasks,
        judge,
        ..
    } = &request.prompting;
    let mut has_server = false;
    if !prompted.is_empty() && tasks.is_empty() && is_unprompted(host, request, &packaged) {
        has_server = prompted.iter().any(|named| !is_package(host, named));
        host.observe(&[(Fact::Server, has_server)]);
        packaged.append(&mut prompted);
    }
    let stated = [
        ("--endpoint", !endpoints.is_empty() && !has_server),
        ("--task", !tasks.is_empty()),
        ("--judge", judge.is_some()),
    ];
    let stated = stated
        .iter()
        .find(|(_, is_stated)| *is_stated && prompted.is_empty());
    if let Some(((option, _), package)) = stated.zip(packaged.first()) {
        return Err(CommandError::usage(format!(
            "{option} applies only to language models on a server and text-generation models, and '{package}' is neither; \
             remove the option"
        ))
        .into());
    }
    host.observe(&[(Fact::Prompted, !prompted.is_empty())]);
    Ok((prompted, packaged))
}

/// A name such as `hf.co/author/model` is a path only if something is there.
pub(super) fn is_package(host: &dyn Host, named: &str) -> bool {
    if let Ok(Some(_)) = host.hub_package(named) {
        return true;
    }
    let is_there = Path::new(named).exists();
    let is_written_as_path = is_path(named) && named.starts_with(['.', '/', '~']);
    let is_file = is_model_file(named) && (is_there || !named.to_lowercase().ends_with(".gguf"));
    is_written_as_path || is_file || (is_path(named) && is_there) || host.is_release(named)
}

/// Whether a file takes so long to read that the models are looked up first.
fn is_large(path: &Path) -> bool {
    path.metadata().is_ok_and(|file| file.len() >= LARGE_BYTES)
}

impl Models {
    /// Refuses a name that no server has before a large dataset is read. The judge depends on the records, so [`Self::find`] follows.
    pub(crate) fn check_names(host: &Context, request: &Request, names: &[String]) -> anyhow::Result<()> {
        let path = match host.dataset(request.data()) {
            Ok(Some(dataset)) => dataset.snapshot.unwrap_or(dataset.path),
            _ => request.data().into(),
        };
        let served = Vec::from_iter(names.iter().filter(|named| !is_package(&**host, named)).cloned());
        if is_large(&path) && !served.is_empty() {
            Self::find(host, request, &served, None)?;
        }
        Ok(())
    }

    /// Finds servers and what they have; nothing of the data is sent.
    pub(crate) fn find(
        host: &Context,
        request: &Request,
        names: &[String],
        judge: Option<String>,
    ) -> anyhow::Result<Self> {
        let mut listed = request.models.iter().enumerate();
        if let Some((at, twice)) =
            listed.find(|(at, named)| request.models.iter().take(*at).any(|other| other == *named))
        {
            return Err(CommandError::usage(format!(
                "'{twice}' is listed twice (again as model {})",
                at + 1
            ))
            .into());
        }
        let is_own = |named: &String| is_package(&**host, named) && own::writes(&**host, named);
        let (own, others): (Vec<String>, Vec<String>) = names.iter().chain(&judge).cloned().partition(is_own);
        if others.is_empty() && !request.prompting.endpoints.is_empty() {
            let message = "--endpoint applies only to models on a server, but all of these models are run by Fieldmark; \
                 remove the option";
            return Err(CommandError::usage(message).into());
        }
        host.observe(&[
            (Fact::Server, !others.is_empty()),
            (Fact::Runner, !own.is_empty()),
        ]);
        let servers = if others.is_empty() {
            Vec::new()
        } else {
            servers(&request.prompting)?
        };
        let found = if own.is_empty() {
            Vec::new()
        } else {
            Own::find(host, &own)?
        };
        let mut own = own.iter().zip(found).peekable();
        let mut notes = Vec::new();
        let mut asked = |named: &String| {
            if let Some((_, (own, served))) = own.next_if(|(next, _)| *next == named) {
                return Ok(Asked {
                    name: named.clone(),
                    served: vec![served],
                    own: Some(own),
                });
            }
            // A challenge's name for a model works here too.
            let plain = |error| {
                ExternalModel::parse(named).map_or(Err(error), |model| that_have(&model.name, &servers))
            };
            let found = that_have(named, &servers).or_else(plain);
            let found = found.map_err(|error| unknown(named, &error))?;
            for other in &found.others {
                notes.push(format!(
                    "{} also has '{named}' but would respond differently, so it was not used; select a server with --endpoint",
                    other.server.title()
                ));
            }
            Ok::<_, CommandError>(Asked {
                name: named.clone(),
                served: found.served,
                own: None,
            })
        };
        let contestants = names.iter().map(&mut asked).collect::<Result<_, _>>()?;
        let judge = judge.as_ref().map(asked).transpose()?;
        Ok(Self {
            contestants,
            judge,
            notes,
        })
    }

    fn all(&self) -> impl Iterator<Item = &Server> {
        self.contestants
            .iter()
            .chain(&self.judge)
            .flat_map(|model| &model.served)
            .map(|served| &served.server)
    }

    /// Who is asked, each server once.
    pub(super) fn titles(&self) -> Vec<String> {
        let mut titles: Vec<String> = Vec::new();
        for title in self.all().map(titled) {
            if !titles.contains(&title) {
                titles.push(title);
            }
        }
        titles
    }

    /// Other machines that get the records.
    pub(super) fn elsewhere(&self) -> Vec<String> {
        let mut hosts: Vec<String> = self
            .all()
            .filter(|server| !server.is_here)
            .map(|server| server.host.clone())
            .collect();
        hosts.sort_unstable();
        hosts.dedup();
        hosts
    }
}

impl Asked {
    /// What the server tells of the model.
    pub(super) fn about(&self, known: Answering) -> Answering {
        let Some(Served { server, model, .. }) = self.served.first() else {
            return known;
        };
        let engine = server.version.as_ref().map_or_else(
            || server.engine.name().to_owned(),
            |version| format!("{} {version}", server.engine.name()),
        );
        Answering {
            engine: Some(engine),
            digest: model.digest.clone(),
            quantization: model.quantization.clone(),
            ..known
        }
    }
}

/// `Ollama 0.24 at 127.0.0.1:11434`
fn titled(server: &Server) -> String {
    let title = server.title();
    match &server.version {
        Some(version) if server.engine.is_own() => format!("{title} {version}"),
        Some(version) => title.replacen(" at ", &format!(" {version} at "), 1),
        None => title,
    }
}

pub(super) fn servers(args: &Prompting) -> anyhow::Result<Vec<Server>> {
    if args.endpoints.is_empty() {
        return Ok(Server::local(&args.send_data_to));
    }
    let variable = args.api_key_variable.as_deref().unwrap_or(API_KEY);
    let key = std::env::var(variable).ok().filter(|key| !key.is_empty());
    if key.is_none() && variable != API_KEY {
        return Err(CommandError::usage(format!(
            "--api-key-env {variable}: the environment variable is not set"
        ))
        .into());
    }
    let at = |url: &String| Server::at(url, key.clone(), &args.send_data_to);
    Ok(args.endpoints.iter().map(at).collect::<Result<_, _>>()?)
}

/// No server has a model, and it is no release either.
fn unknown(named: &str, error: &NoModel) -> CommandError {
    let code = match error {
        NoModel::Remote { .. } => {
            return CommandError::new("refused", error.to_string());
        }
        _ => "not-found",
    };
    if let (NoModel::NoServer(_), Some(whose)) = (error, Server::passed_over()) {
        return CommandError::new("refused", whose.to_string());
    }
    let what = if named.contains('/') {
        "file or release"
    } else {
        "release"
    };
    let hint = fieldmark_package::origin::hub_hint(named).unwrap_or_default();
    CommandError::new(code, format!("{what} '{named}' not found, and {error}{hint}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_large_file_has_its_models_looked_up_first() {
        let file = tempfile::NamedTempFile::new().unwrap();
        assert!(!is_large(file.path()) && !is_large(Path::new("")));
        file.as_file().set_len(LARGE_BYTES).unwrap();
        assert!(is_large(file.path()));
    }
}
