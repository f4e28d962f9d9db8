//! promptfoo configurations, with the semantics of promptfoo 0.126.
//!
//! A file is taken whole or not at all. Every map is read with a `match` on its keys whose last arm refuses, so a key is either
//! implemented, listed as unable to change a score, or refused with its file and line. The exception is provider settings: the
//! providers are replaced by the models on the command line, and each setting that is not applied is named in a note.
//!
//! | module | owns |
//! | --- | --- |
//! | `files` | `file://`, globs and `$ref`, confined to the configuration's directory |
//! | `cases`, `table` | tests, `defaultTest` and scenarios; tests in CSV files |
//! | `variables`, `nunjucks` | the variables of a test, and templates |
//! | `assertions` | the assertions of a test |
//! | `prompts` | prompts, and the messages that they render to |
//! | `providers` | generation parameters, and the grader's name |

mod assertions;
mod cases;
mod files;
mod nunjucks;
mod prompts;
mod providers;
mod table;
mod variables;

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use super::yaml::{Node, Source};
use crate::{
    Loaded, Message, Record, Role, Task, TaskError,
    checks::Checks,
    task::{
        compile::definition,
        definition::{Definition, Metric, Prompt},
    },
    template::expression,
};
use cases::Case;
use files::Files;
use nunjucks::Nunjucks;
use prompts::PromptTemplate;
use variables::Variables;

/// The column that holds the assertions of a record.
const CHECKS: &str = "checks";
/// Most records of a configuration, after lists of variables and scenarios are expanded.
const RECORDS_MAX: usize = 200_000;

/// Top-level keys that cannot change a score.
const INERT: [&str; 11] = [
    "$schema",
    "assertionTemplates",
    "definitions",
    "derivedMetrics",
    "description",
    "metadata",
    "outputPath",
    "sharing",
    "tags",
    "tracing",
    "writeLatestResults",
];
/// Top-level keys that run code or generate tests. They are refused even if they define an anchor.
const REFUSED: [&str; 6] = [
    "basePath",
    "extensions",
    "nunjucksFilters",
    "plugins",
    "redteam",
    "strategies",
];
/// Keys of `evaluateOptions` and `commandLineOptions` that cannot change a score.
const INERT_OPTIONS: [&str; 18] = [
    "cache",
    "delay",
    "description",
    "envPath",
    "interactiveProviders",
    "maxConcurrency",
    "noShare",
    "output",
    "progressBar",
    "share",
    "showProgressBar",
    "silent",
    "table",
    "tableCellMaxLength",
    "tags",
    "verbose",
    "watch",
    "write",
];

/// The state of reading one configuration.
struct Importer {
    files: Files,
    nunjucks: Nunjucks,
    notes: Vec<String>,
    /// The grader that `commandLineOptions` names.
    default_grader: Option<Node>,
    /// The grader of the `llm-rubric` assertions read so far.
    grader: Option<String>,
}

/// A test with one combination of its variables.
struct Test<'a> {
    case: &'a Case,
    variables: Variables,
}

/// Whether a YAML file is a promptfoo configuration.
pub(super) fn is_configuration(source: &Source) -> bool {
    ["prompts", "providers", "targets", "tests"]
        .iter()
        .any(|key| source.root.get(key).is_some())
}

/// Reads a configuration.
pub(super) fn read(source: &Source) -> Result<Loaded, TaskError> {
    let mut importer = Importer {
        files: Files::beside(&source.path)?,
        nunjucks: Nunjucks::new(),
        notes: Vec::new(),
        default_grader: None,
        grader: None,
    };
    let root = importer.files.dereferenced(source)?;
    importer.check_top_level(source, &root)?;
    let parameters = importer.parameters(&root)?;
    let templates = importer.prompts(&root)?;
    let cases = importer.cases(&root)?;
    let tests = importer.expanded(&cases)?;
    let mut records = importer.records(&root, &tests)?;
    let mut prompts = Vec::new();
    for template in &templates {
        let definition = Definition {
            parameters: template.parameters(&parameters)?,
            grader: importer.grader.clone(),
            ..definition(Metric::Checks, CHECKS, String::new())
        };
        let task = importer.task(template, definition, &tests, &mut records)?;
        prompts.push((template.name.clone(), task));
    }
    let (_, task) = prompts
        .first()
        .cloned()
        .ok_or_else(|| root.wrong("there are no prompts"))?;
    if prompts.len() == 1 {
        prompts.clear();
    }
    Ok(Loaded {
        task,
        prompts,
        records: Some(records),
        notes: importer.notes,
    })
}

impl Importer {
    fn note(&mut self, node: &Node, detail: impl Into<String>) {
        let detail = detail.into();
        if !self.notes.iter().any(|note| note.ends_with(&detail)) {
            self.notes.push(node.wrong(detail).to_string());
        }
    }

    fn check_top_level(&mut self, source: &Source, root: &Node) -> Result<(), TaskError> {
        for (key, node) in entries(root, "a configuration")? {
            match key {
                "prompts" | "providers" | "targets" | "tests" | "defaultTest" | "scenarios" => {}
                "evaluateOptions" | "commandLineOptions" => self.read_options(key, node)?,
                "env" => {
                    let is_setting = |(name, _): &(&str, &Node)| name.starts_with("PROMPTFOO_");
                    if let Some((name, setting)) = entries(node, key)?.find(is_setting) {
                        return Err(unsupported(setting, format!("the setting {name}")));
                    }
                }
                _ if node.is_list() && node.items().is_empty() => {}
                _ if REFUSED.contains(&key) => return Err(unknown(key, node)),
                _ if INERT.contains(&key) || key.starts_with("x-") => {}
                _ if source.defines_anchor(key) || self.files.is_referenced(source, key) => {}
                _ => return Err(unknown(key, node)),
            }
        }
        Ok(())
    }

    fn read_options(&mut self, name: &str, options: &Node) -> Result<(), TaskError> {
        for (key, node) in entries(options, name)? {
            match key {
                "grader" if name == "commandLineOptions" => self.default_grader = Some(node.clone()),
                "repeat" => {
                    let times = number(key, node)?;
                    if times > 1.0 {
                        self.note(node, format!("repeat is not applied; pass --repeat {times}"));
                    }
                }
                "timeoutMs" | "maxEvalTimeMs" => {
                    self.note(
                        node,
                        format!("{key} is not applied, so slow responses do not fail"),
                    );
                }
                _ if INERT_OPTIONS.contains(&key) => {}
                _ => return Err(unknown(key, node)),
            }
        }
        Ok(())
    }

    fn expanded<'a>(&self, cases: &'a [Case]) -> Result<Vec<Test<'a>>, TaskError> {
        let mut tests = Vec::new();
        for case in cases {
            tests.extend(
                self.combinations(case)?
                    .into_iter()
                    .map(|variables| Test { case, variables }),
            );
            limit_records(&case.position, tests.len())?;
        }
        Ok(tests)
    }

    /// One record for each test. IDs are unique, because records with the same ID would be averaged.
    fn records(&mut self, root: &Node, tests: &[Test<'_>]) -> Result<Vec<Record>, TaskError> {
        let mut records = Vec::with_capacity(tests.len());
        let mut ids = Names::default();
        for test in tests {
            let checks = test.case.assertions.iter().map(|node| self.assertion(node, test));
            let checks = Checks {
                checks: checks.collect::<Result<_, _>>()?,
                threshold: test.case.threshold,
            };
            let mut fields = test.variables.fields();
            fields.insert(
                CHECKS.to_owned(),
                serde_json::to_value(checks).unwrap_or_default(),
            );
            let id = test.case.description.clone();
            let id = ids.unique(id.unwrap_or_else(|| (records.len() + 1).to_string()));
            records.push(Record { id, fields });
        }
        let mut unchecked = tests.iter().filter(|test| test.case.assertions.is_empty());
        let count = unchecked.clone().count();
        if count == tests.len() {
            let detail =
                "no test has an assertion, so there is nothing to score; add one, such as equals or contains";
            return Err(root.get("tests").unwrap_or(root).wrong(detail));
        }
        if let Some(first) = unchecked.next() {
            let total = tests.len();
            let detail =
                format!("tests without assertions always pass, as in promptfoo ({count} of {total} tests)");
            self.note(&first.case.position, detail);
        }
        Ok(records)
    }

    /// The task for one prompt.
    ///
    /// It keeps the prompt as its template if that renders every test as promptfoo does, so that it can be saved and used with other
    /// data. Otherwise the rendered messages are added to the records as a column.
    fn task(
        &mut self,
        template: &PromptTemplate,
        definition: Definition,
        tests: &[Test<'_>],
        records: &mut [Record],
    ) -> Result<Task, TaskError> {
        let rendered = self.rendered(template, tests)?;
        let verified = |prompt, records: &[Record]| {
            let task = Task::try_from(Definition {
                prompt,
                ..definition.clone()
            })
            .ok()?;
            let is_same = |(record, messages): (&Record, &Vec<Message>)| {
                task.question(record, 0)
                    .is_ok_and(|question| question.messages == *messages)
            };
            records.iter().zip(&rendered).all(is_same).then_some(task)
        };
        if let Some(task) = tests
            .first()
            .and_then(|test| verified(template.prompt(test.case), records))
        {
            return Ok(task);
        }
        let column = format!("messages of {}", template.name);
        // A conversation column ends with a reference response, which is not sent.
        let reference = Message {
            role: Role::Assistant,
            content: CHECKS.to_owned(),
        };
        for (record, messages) in records.iter_mut().zip(&rendered) {
            let conversation: Vec<&Message> = messages.iter().chain([&reference]).collect();
            record.fields.insert(
                column.clone(),
                serde_json::to_value(conversation).unwrap_or_default(),
            );
        }
        let by_index = rendered
            .iter()
            .take(1)
            .flatten()
            .enumerate()
            .map(|(index, message)| Message {
                role: message.role,
                content: format!("{{{{ {}[{index}].content }}}}", expression(&column)),
            });
        verified(Prompt::Conversation(by_index.collect()), records)
            .or_else(|| verified(Prompt::Column { messages: column }, records))
            .ok_or_else(|| {
                unsupported(
                    &template.position,
                    "this prompt, whose roles differ between tests,",
                )
            })
    }
}

/// Makes names unique by appending ` #2`, ` #3` and so on.
#[derive(Default)]
struct Names {
    taken: BTreeSet<String>,
    counts: BTreeMap<String, usize>,
}

impl Names {
    fn unique(&mut self, name: String) -> String {
        let count = self.counts.entry(name.clone()).or_insert(1);
        let mut unique = name.clone();
        while !self.taken.insert(unique.clone()) {
            *count += 1;
            unique = format!("{name} #{count}");
        }
        unique
    }
}

/// Refuses a feature that only promptfoo has, and names the way out.
fn unsupported(node: &Node, feature: impl std::fmt::Display) -> TaskError {
    node.wrong(format!(
        "{feature} is not supported; run the evaluation in promptfoo with JSON output (see docs/guides/evaluate.md), then \
         run `fieldmark evaluate --scores results.json`"
    ))
}

/// Refuses a key that is misspelled or not implemented.
fn unknown(key: &str, node: &Node) -> TaskError {
    unsupported(node, format!("the key '{key}'"))
}

fn limit_records(node: &Node, count: usize) -> Result<(), TaskError> {
    if count > RECORDS_MAX {
        return Err(node.wrong(format!(
            "the tests expand to more than {RECORDS_MAX} records; split the file"
        )));
    }
    Ok(())
}

/// The entries of a map that have a value.
fn entries<'a>(
    node: &'a Node,
    name: &str,
) -> Result<impl Iterator<Item = (&'a str, &'a Node)> + use<'a>, TaskError> {
    if !node.is_map() {
        return Err(node.wrong(format!("{name} must be a map of keys and values")));
    }
    let entries = node.entries().iter().map(|(key, node)| (key.as_str(), node));
    Ok(entries.filter(|(_, node)| !node.is_null()))
}

/// The value of a key, unless it is absent or null.
fn present<'a>(node: &'a Node, key: &str) -> Option<&'a Node> {
    node.get(key).filter(|value| !value.is_null())
}

/// The items of a list; any other value as the only item.
fn one_or_more(node: &Node) -> &[Node] {
    if node.is_list() {
        node.items()
    } else {
        std::slice::from_ref(node)
    }
}

fn number(key: &str, node: &Node) -> Result<f64, TaskError> {
    node.number()
        .ok_or_else(|| node.wrong(format!("{key} must be a number")))
}

fn string(key: &str, node: &Node) -> Result<String, TaskError> {
    node.text()
        .ok_or_else(|| node.wrong(format!("{key} must be a string")))
}

fn boolean(key: &str, node: &Node) -> Result<bool, TaskError> {
    match node.json() {
        Value::Bool(value) => Ok(value),
        _ => Err(node.wrong(format!("{key} must be true or false"))),
    }
}

#[cfg(test)]
mod tests;
