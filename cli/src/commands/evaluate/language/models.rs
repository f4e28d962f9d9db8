//! Which models are asked with prompts, and which servers are asked.

use std::path::Path;

use fieldmark_prompts::Judge;
use fieldmark_providers::{Engine, NoModel, Served, Server, that_have};
use fieldmark_results::Answering;

use super::own::{self, Own};
use crate::args::language::Language;
use crate::args::{Evaluate, Global};
use crate::commands::evaluate::models::is_model_file;
use crate::commands::releases;
use crate::commands::servables::is_path;
use crate::failure::{Exit, Failure};
use crate::output::Output;

/// A model with the servers that share its questions.
pub(super) struct Asked {
    /// As the user wrote it.
    pub(super) name: String,
    pub(super) served: Vec<Served>,
    /// Where this command runs it: what must be loaded before it is asked.
    pub(super) own: Option<Own>,
}

/// All that are asked.
pub(super) struct Models {
    pub(super) contestants: Vec<Asked>,
    pub(super) judge: Option<Asked>,
    pub(super) notes: Vec<String>,
}

/// Whether the models are asked with prompts: those that write free text, and those behind servers, which is what is neither a path nor
/// a release that is known here.
pub(in crate::commands) fn are_served(global: &Global, args: &Evaluate) -> anyhow::Result<bool> {
    let (served, packages): (Vec<&String>, Vec<&String>) = args
        .references
        .iter()
        .partition(|named| !is_package(global, named) || own::writes(global, named));
    match (served.first(), packages.first()) {
        (Some(own), Some(package)) if is_package(global, own) => {
            let message = format!(
                "'{own}' is a text-generation model and '{package}' is not, so they cannot be compared in one run. \
                 Evaluate each kind separately, or turn '{own}' into a classifier: a package with labels in [model] and \
                 an instruction in [language]"
            );
            Err(Failure::usage(message).into())
        }
        (Some(served), Some(package)) => {
            let message = format!(
                "'{package}' is run by Fieldmark and '{served}' by an external server; they cannot be compared in one \
                 run yet. Evaluate each kind separately"
            );
            Err(Failure::usage(message).into())
        }
        (None, Some(package)) => {
            let Language { endpoint, task, .. } = &args.language;
            let stated = [("--endpoint", !endpoint.is_empty()), ("--task", task.is_some())];
            match stated.iter().find(|(_, is_stated)| *is_stated) {
                Some((option, _)) => {
                    let message = format!(
                        "{option} applies only to language models on a server and text-generation models, and \
                         '{package}' is neither; remove the option"
                    );
                    Err(Failure::usage(message).into())
                }
                None => Ok(false),
            }
        }
        _ => Ok(true),
    }
}

/// A name such as `hf.co/author/model` is a path only if something is there.
fn is_package(global: &Global, named: &str) -> bool {
    let is_there = Path::new(named).exists();
    let is_written_as_path = is_path(named) && named.starts_with(['.', '/', '~']);
    let is_file = is_model_file(named) && (is_there || !named.to_lowercase().ends_with(".gguf"));
    is_written_as_path || is_file || (is_path(named) && is_there) || releases::is_known(global, named)
}

impl Models {
    /// Finds servers and what they have; nothing of the data is sent.
    pub(super) fn find(
        global: &Global,
        args: &Evaluate,
        judge: Option<&Judge>,
        out: &Output,
    ) -> anyhow::Result<Self> {
        if let Some((at, twice)) = args
            .references
            .iter()
            .enumerate()
            .find(|(at, named)| args.references.iter().take(*at).any(|other| other == *named))
        {
            return Err(
                Failure::usage(format!("'{twice}' is listed twice (again as model {})", at + 1)).into(),
            );
        }
        let judge = judge.map(|judge| judge.model().to_owned());
        let is_own = |named: &String| is_package(global, named) && own::writes(global, named);
        let (own, others): (Vec<String>, Vec<String>) =
            args.references.iter().chain(&judge).cloned().partition(is_own);
        if others.is_empty() && !args.language.endpoint.is_empty() {
            let message = "--endpoint applies only to models on a server, but all of these models are run by Fieldmark; \
                 remove the option";
            return Err(Failure::usage(message).into());
        }
        let servers = if others.is_empty() {
            Vec::new()
        } else {
            servers(&args.language)?
        };
        let found = if own.is_empty() {
            Vec::new()
        } else {
            Own::find(global, args, &own, out)?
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
            let found = that_have(named, &servers).map_err(|error| unknown(named, &error))?;
            for other in &found.others {
                notes.push(format!(
                    "{} also has '{named}' but would respond differently, so it was not used; select a server with --endpoint",
                    other.server.title()
                ));
            }
            Ok::<_, Failure>(Asked {
                name: named.clone(),
                served: found.served,
                own: None,
            })
        };
        let contestants = args.references.iter().map(&mut asked).collect::<Result<_, _>>()?;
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
        Some(version) if server.engine == Engine::Own => format!("{title} {version}"),
        Some(version) => title.replacen(" at ", &format!(" {version} at "), 1),
        None => title,
    }
}

fn servers(args: &Language) -> anyhow::Result<Vec<Server>> {
    if args.endpoint.is_empty() {
        return Ok(Server::local(&args.send_data_to));
    }
    let key = std::env::var(&args.key_from).ok().filter(|key| !key.is_empty());
    if key.is_none() && args.key_from != "FIELDMARK_ENDPOINT_KEY" {
        return Err(Failure::usage(format!(
            "--api-key-env {}: the environment variable is not set",
            args.key_from
        ))
        .into());
    }
    let at = |url: &String| Server::at(url, key.clone(), &args.send_data_to);
    Ok(args.endpoint.iter().map(at).collect::<Result<_, _>>()?)
}

/// No server has a model, and it is no release either.
fn unknown(named: &str, error: &NoModel) -> Failure {
    let code = match error {
        NoModel::Remote { .. } => {
            return Failure::new(Exit::Failed, "refused", error.to_string());
        }
        _ => "not-found",
    };
    if let (NoModel::NoServer(_), Some(whose)) = (error, Server::passed_over()) {
        return Failure::new(Exit::Failed, "refused", whose.to_string());
    }
    let what = if named.contains('/') {
        "file or release"
    } else {
        "release"
    };
    Failure::new(
        Exit::NotFound,
        code,
        format!("{what} '{named}' not found, and {error}"),
    )
}
