//! Providers. The models come from the command line, so only generation parameters and the grader's name are taken from them.

use super::{
    CHECKS, Importer, Metric, Node, definition, entries,
    files::{extension, file_reference},
    one_or_more, present, string, unknown, unsupported,
};
use crate::{Parameters, TaskError};

/// Settings that select or authenticate to a server, and cannot change a response.
const CONNECTION: [&str; 14] = [
    "apiBaseUrl",
    "apiHost",
    "apiKey",
    "apiKeyEnvar",
    "apiKeyRequired",
    "apiVersion",
    "cost",
    "headers",
    "keep_alive",
    "maxRetries",
    "organization",
    "projectId",
    "region",
    "timeout",
];
/// The API that a provider ID may name between the vendor and the model.
const APIS: [&str; 5] = ["chat", "completion", "converse", "messages", "responses"];
/// Provider IDs that name code or a service instead of a model.
const NOT_MODELS: [&str; 11] = [
    "exec", "file", "golang", "http", "https", "package", "python", "ruby", "webhook", "ws", "wss",
];

struct Provider {
    id: String,
    /// The entries of its `config`, without those in [`CONNECTION`].
    settings: Vec<(String, Node)>,
}

impl Importer {
    /// The generation parameters that all providers agree on. Every other setting is named in a note.
    pub(super) fn parameters(&mut self, root: &Node) -> Result<Parameters, TaskError> {
        let mut parameters = definition(Metric::Checks, CHECKS, String::new()).parameters;
        let mut providers = Vec::new();
        for key in ["providers", "targets"] {
            if let Some(node) = present(root, key) {
                self.note(
                    node,
                    format!("{key} is replaced by the models on the command line"),
                );
                providers.extend(self.providers(node)?);
            }
        }
        for (key, node) in providers.iter().flat_map(|provider| &provider.settings) {
            let is_same = |(name, other): &(String, Node)| {
                canonical(name) == canonical(key)
                    && (other.json() == node.json()
                        || other.number().is_some() && other.number() == node.number())
            };
            let is_shared = providers
                .iter()
                .all(|provider| provider.settings.iter().any(is_same));
            let mut applied = parameters.clone();
            match (apply(&mut applied, key, node), is_shared) {
                (Some(()), true) => parameters = applied,
                (Some(()), false) => self.note(node, format!("the provider setting '{key}' is not applied, because the providers differ in it")),
                (None, _) => self.note(node, format!("the provider setting '{key}' is not applied, so responses may differ from promptfoo's")),
            }
        }
        Ok(parameters)
    }

    /// Records the grader of an `llm-rubric` assertion. A configuration can have one.
    pub(super) fn use_grader(&mut self, node: &Node) -> Result<(), TaskError> {
        let node = match (present(node, "text"), present(node, "embedding")) {
            (Some(text), _) => text,
            (None, Some(_)) => return Ok(()),
            (None, None) => node,
        };
        for provider in self.providers(node)? {
            let model =
                model_name(&provider.id).ok_or_else(|| unsupported(node, "a grader that is not a model"))?;
            if let Some(other) = self.grader.as_ref().filter(|other| *other != model) {
                return Err(unsupported(
                    node,
                    format!("a second grader ({model} after {other})"),
                ));
            }
            self.grader = Some(model.to_owned());
            for (key, setting) in &provider.settings {
                if key != "temperature" || setting.number() != Some(0.0) {
                    self.note(setting, format!("the grader setting '{key}' is not applied"));
                }
            }
        }
        Ok(())
    }

    fn providers(&mut self, node: &Node) -> Result<Vec<Provider>, TaskError> {
        let mut providers = Vec::new();
        for item in one_or_more(node) {
            let is_data = |name: &&str| matches!(extension(name.as_ref()).as_str(), "yaml" | "yml" | "json");
            let Some(reference) = file_reference(item).filter(is_data) else {
                providers.push(self.provider(item)?);
                continue;
            };
            for path in self.files.matching(item, reference)? {
                for item in one_or_more(&self.files.data(item, &path)?) {
                    providers.push(self.provider(item)?);
                }
            }
        }
        Ok(providers)
    }

    /// Reads `ID`, `{id: ID, …}` or `{ID: {…}}`.
    fn provider(&mut self, node: &Node) -> Result<Provider, TaskError> {
        let (id, options) = match (node.text(), node.entries()) {
            (Some(id), _) => (id, &node.with_entries(Vec::new())),
            (None, [(id, options)]) if options.is_map() && id != "config" => (id.clone(), options),
            (None, _) => (
                present(node, "id").map_or(Ok(String::new()), |id| string("id", id))?,
                node,
            ),
        };
        let mut settings = Vec::new();
        for (key, node) in entries(options, "a provider")? {
            match key {
                "config" => {
                    let config = if file_reference(node).is_some() {
                        &self.files.inlined(node)?
                    } else {
                        node
                    };
                    let relevant = entries(config, key)?.filter(|(key, _)| !CONNECTION.contains(key));
                    settings.extend(relevant.map(|(key, node)| (key.to_owned(), node.clone())));
                }
                "prompts" => self.note(
                    node,
                    "a provider's list of prompts is not applied; every model gets every prompt",
                ),
                "id" | "label" | "description" | "delay" | "env" => {}
                _ => return Err(unknown(key, node)),
            }
        }
        Ok(Provider { id, settings })
    }
}

/// Sets a generation parameter; `None` if there is no such parameter or the value is not valid for it.
pub(super) fn apply(parameters: &mut Parameters, key: &str, node: &Node) -> Option<()> {
    match canonical(key) {
        "temperature" => parameters.temperature = node.number()?,
        "top_p" => parameters.top_p = Some(node.number()?),
        "seed" => parameters.seed = node.json().as_u64()?,
        "max_tokens" => parameters.max_tokens = Some(u32::try_from(node.json().as_u64()?).ok()?),
        "stop" => parameters.stop = one_or_more(node).iter().map(Node::text).collect::<Option<_>>()?,
        _ => return None,
    }
    Some(())
}

/// The name of a parameter in OpenAI's API.
fn canonical(key: &str) -> &str {
    match key {
        "max_completion_tokens"
        | "max_output_tokens"
        | "max_new_tokens"
        | "maxOutputTokens"
        | "maxTokens"
        | "num_predict" => "max_tokens",
        "topP" => "top_p",
        "stop_sequences" | "stopSequences" => "stop",
        other => other,
    }
}

/// The model in `vendor:model` or `vendor:api:model`.
fn model_name(id: &str) -> Option<&str> {
    let (vendor, rest) = id.split_once(':')?;
    let model = rest
        .split_once(':')
        .filter(|(api, _)| APIS.contains(api))
        .map_or(rest, |(_, model)| model);
    (!NOT_MODELS.contains(&vendor) && !model.is_empty() && !model.contains("{{")).then_some(model)
}
