//! Prompts, inline or in files, and the messages that they render to.

use std::path::Path;

use serde::{Deserialize, de::IgnoredAny};

use super::{
    Case, Importer, Names, Node, Source, Test, entries,
    files::{extension, is_script},
    nunjucks, one_or_more, present, providers, string, unknown, unsupported,
};
use crate::{Message, Parameters, Role, TaskError, task::definition::Prompt};

/// Longest name of a prompt.
const NAME_CHARACTERS_MAX: usize = 40;
/// The extensions that make a string a path, even without `file://`.
const EXTENSIONS: [&str; 8] = ["csv", "j2", "json", "jsonl", "md", "txt", "yaml", "yml"];

/// A prompt before it is rendered.
pub(super) struct PromptTemplate {
    /// Its label, its file's name or `prompt N`.
    pub(super) name: String,
    pub(super) position: Node,
    /// Text, or a conversation as JSON or YAML.
    source: String,
    config: Option<Node>,
}

impl PromptTemplate {
    /// The providers' parameters, overridden by the prompt's own `config`.
    pub(super) fn parameters(&self, defaults: &Parameters) -> Result<Parameters, TaskError> {
        let mut parameters = defaults.clone();
        if let Some(config) = &self.config {
            for (key, node) in entries(config, "config")? {
                providers::apply(&mut parameters, key, node).ok_or_else(|| unknown(key, node))?;
            }
        }
        Ok(parameters)
    }

    /// The template in the form that `task.toml` has.
    pub(super) fn prompt(&self, case: &Case) -> Prompt {
        let source = self.source_for(case);
        match serde_json::from_str::<Vec<Message>>(&source) {
            Ok(messages) => Prompt::Conversation(messages),
            Err(_) => Prompt::Text(source),
        }
    }

    fn source_for(&self, case: &Case) -> String {
        let (prefix, suffix) = (case.options.prefix.as_deref(), case.options.suffix.as_deref());
        [
            prefix.unwrap_or_default(),
            &self.source,
            suffix.unwrap_or_default(),
        ]
        .concat()
    }
}

impl Importer {
    /// The prompts in the file's order, with unique names. The default is `{{prompt}}`.
    pub(super) fn prompts(&self, root: &Node) -> Result<Vec<PromptTemplate>, TaskError> {
        let default = root.with_scalar("{{prompt}}");
        let node = present(root, "prompts").unwrap_or(&default);
        let mut prompts = Vec::new();
        if node.is_map() && node.get("raw").or(node.get("id")).is_none() {
            for (source, label) in node.entries() {
                prompts.extend(self.templates(label, source, Some(string("a label", label)?))?);
            }
        } else {
            for item in one_or_more(node) {
                prompts.extend(self.listed(item)?);
            }
        }
        let mut names = Names::default();
        for (prompt, number) in prompts.iter_mut().zip(1..) {
            let name = prompt.name.split_whitespace().collect::<Vec<_>>().join(" ");
            let name: String = name.chars().take(NAME_CHARACTERS_MAX).collect();
            prompt.name = names.unique(if name.is_empty() {
                format!("prompt {number}")
            } else {
                name
            });
        }
        Ok(prompts)
    }

    /// The messages of each test.
    pub(super) fn rendered(
        &mut self,
        template: &PromptTemplate,
        tests: &[Test<'_>],
    ) -> Result<Vec<Vec<Message>>, TaskError> {
        let each = tests.iter().map(|Test { case, variables }| {
            self.messages(
                &template.position,
                &template.source_for(case),
                &variables.resolved,
                &variables.rendered,
            )
        });
        each.collect()
    }

    /// Renders a prompt. In valid JSON each string is rendered separately, so that quotes in variables need no escaping.
    pub(super) fn messages(
        &mut self,
        at: &Node,
        source: &str,
        json_variables: &[(String, Node)],
        text_variables: &[(String, Node)],
    ) -> Result<Vec<Message>, TaskError> {
        if let Some(json) = parsed_json(at, source).filter(|json| json.is_list() || json.is_map()) {
            let mut messages = conversation(&json)?;
            for message in &mut messages {
                message.content = self.render(at, &message.content, json_variables)?;
            }
            return Ok(messages);
        }
        if nunjucks::has_unclosed_tag(source) {
            return Err(at.wrong(
                "the prompt has a {{, {% or {# that is not closed in its line, so promptfoo would not fill in any variable; \
                 close it, or enclose it in {% raw %} and {% endraw %}",
            ));
        }
        let content = self.render(at, source, text_variables)?;
        if content.trim_start().starts_with("- role:") {
            let yaml = Source::new(at.path(), &content)
                .map_err(|_| at.wrong("the rendered prompt is not valid YAML"))?;
            return conversation(&yaml.root.moved_to(at));
        }
        match parsed_json(at, &content) {
            Some(json) if json.items().iter().any(|item| item.get("role").is_some()) => conversation(&json),
            None if is_json_conversation(&content) => Err(at.wrong(
                "the rendered prompt is not valid JSON; insert variables as {{ name | dump }}, without quotes around them",
            )),
            _ => Ok(vec![Message { role: Role::User, content }]),
        }
    }

    /// Renders a template, with a note for each variable that is not set.
    pub(super) fn render(
        &mut self,
        at: &Node,
        source: &str,
        variables: &[(String, Node)],
    ) -> Result<String, TaskError> {
        let context = nunjucks::context(variables);
        for name in self.nunjucks.undefined(at, source, &context)? {
            self.note(
                at,
                format!(
                    "the variable '{name}' is not set in every test; it renders as empty, as in promptfoo"
                ),
            );
        }
        let text = self.nunjucks.render(at, source, &context)?;
        self.files.charge(at, text.len())?;
        Ok(text)
    }

    /// The prompts of one item of the list.
    fn listed(&self, item: &Node) -> Result<Vec<PromptTemplate>, TaskError> {
        if !item.is_map() {
            return self.templates(item, &string("a prompt", item)?, None);
        }
        let (mut id, mut raw, mut label, mut config) = (None, None, None, None);
        for (key, node) in entries(item, "a prompt")? {
            match key {
                "id" => id = Some(string(key, node)?),
                "raw" => raw = Some(string(key, node)?),
                "label" | "display" => label = Some(string(key, node)?),
                "config" => config = Some(node),
                "description" => {}
                _ => return Err(unknown(key, node)),
            }
        }
        let source = raw
            .or_else(|| id.take())
            .ok_or_else(|| item.wrong("a prompt needs raw or id"))?;
        let mut templates = self.templates(item, &source, label.or(id))?;
        for template in &mut templates {
            template.config = config.cloned();
        }
        Ok(templates)
    }

    /// The prompt that a string is, or the prompts in the files that it names.
    fn templates(
        &self,
        at: &Node,
        text: &str,
        label: Option<String>,
    ) -> Result<Vec<PromptTemplate>, TaskError> {
        let template = |name: String, source| PromptTemplate {
            name: label.clone().unwrap_or(name),
            position: at.with_scalar(()),
            source,
            config: None,
        };
        if text.starts_with("exec:") {
            return Err(unsupported(at, "running a command for a prompt"));
        }
        if !self.is_path(at, text) {
            return Ok(vec![template(String::new(), text.to_owned())]);
        }
        let mut templates = Vec::new();
        for path in self.files.matching(at, text)? {
            let name = path.file_name().unwrap_or_default().to_string_lossy();
            let sources = self.sources_in(at, &path)?;
            if sources.iter().all(|source| source.trim().is_empty()) {
                return Err(at.wrong(format!("{} has no prompts", path.display())));
            }
            templates.extend(
                sources
                    .into_iter()
                    .map(|source| template(name.to_string(), source)),
            );
        }
        Ok(templates)
    }

    /// Whether a prompt is a path or URL. Unlike in promptfoo, a sentence that contains `/` or `*` is not.
    fn is_path(&self, at: &Node, text: &str) -> bool {
        let has_extension = EXTENSIONS.contains(&extension(Path::new(text)).as_str()) || is_script(text);
        if text.contains('\n') || text.contains("{{") {
            text.starts_with("file://") && !text.trim_end().contains('\n')
        } else if text.contains(char::is_whitespace) {
            text.starts_with("file://") || (has_extension && at.path().with_file_name(text).is_file())
        } else {
            has_extension || text.contains(['/', '*'])
        }
    }

    fn sources_in(&self, at: &Node, path: &Path) -> Result<Vec<String>, TaskError> {
        let text = self.files.text(at, path)?;
        let lines: Vec<&str> = text.lines().collect();
        let trimmed =
            |lines: &[&str]| Some(lines.join("\n").trim().to_owned()).filter(|text| !text.is_empty());
        let data = match extension(path).as_str() {
            "txt" | "" => {
                return Ok(lines
                    .split(|line| line.trim() == "---")
                    .filter_map(trimmed)
                    .collect());
            }
            "jsonl" => return Ok(lines.chunks(1).filter_map(trimmed).collect()),
            "md" | "j2" => None,
            "json" => parsed_json(at, &text),
            "yaml" | "yml" => Source::new(path, &text).ok().map(|source| source.root),
            other => return Err(unsupported(at, format!("reading prompts from .{other} files"))),
        };
        // A JSON or YAML file that does not parse is a template that renders to a conversation.
        Ok(vec![match data {
            Some(data) => nunjucks::stringified(&self.files.inlined(&data)?)?,
            None => text,
        }])
    }
}

/// The value of valid JSON, placed at the line that refers to it.
fn parsed_json(at: &Node, text: &str) -> Option<Node> {
    serde_json::from_str::<IgnoredAny>(text).ok()?;
    Source::new(at.path(), text)
        .ok()
        .map(|source| source.root.moved_to(at))
}

fn is_json_conversation(text: &str) -> bool {
    let first = text
        .trim()
        .strip_prefix('[')
        .and_then(|rest| rest.strip_suffix(']'));
    first.is_some_and(|first| first.trim_start().starts_with('{') && first.contains("\"role\""))
}

fn conversation(list: &Node) -> Result<Vec<Message>, TaskError> {
    if list.items().is_empty() {
        return Err(unsupported(
            list,
            "a JSON or YAML prompt that is not a list of messages",
        ));
    }
    list.items().iter().map(message).collect()
}

fn message(item: &Node) -> Result<Message, TaskError> {
    let (mut role, mut content) = (None, None);
    for (key, node) in entries(item, "a message")? {
        match key {
            "role" => {
                let name = node.json();
                role = Some(
                    Role::deserialize(&name).map_err(|_| unsupported(node, format!("the role {name}")))?,
                );
            }
            "content" => {
                content = Some(
                    node.text()
                        .ok_or_else(|| unsupported(node, "message content that is not a string"))?,
                )
            }
            _ => return Err(unsupported(node, format!("the key '{key}' of a message"))),
        }
    }
    let (role, content) = role
        .zip(content)
        .ok_or_else(|| item.wrong("a message needs a role and content"))?;
    Ok(Message { role, content })
}
