//! Test cases: `tests`, `scenarios` and `defaultTest`, inline or in files.

use std::path::Path;

use super::{
    Importer, Node, Source, boolean, entries,
    files::{extension, file_reference},
    limit_records, number, one_or_more, present, string, table, unknown, unsupported,
    variables::{Entries, assign},
};
use crate::TaskError;

/// A test as the file has it, before its variables are expanded.
#[derive(Clone)]
pub(super) struct Case {
    /// Where it starts.
    pub(super) position: Node,
    pub(super) description: Option<String>,
    pub(super) variables: Entries,
    pub(super) assertions: Vec<Node>,
    pub(super) threshold: Option<f64>,
    pub(super) options: Options,
}

/// The `options` of a test.
#[derive(Clone, Default)]
pub(super) struct Options {
    pub(super) prefix: Option<String>,
    pub(super) suffix: Option<String>,
    pub(super) disable_expansion: Option<bool>,
    pub(super) disable_default_assertions: Option<bool>,
    pub(super) grader: Option<Node>,
    pub(super) rubric_prompt: Option<Node>,
}

impl Case {
    pub(super) fn empty(at: &Node) -> Self {
        Self {
            position: at.with_scalar(()),
            description: None,
            variables: Entries::new(),
            assertions: Vec::new(),
            threshold: None,
            options: Options::default(),
        }
    }

    /// Fills in what the case does not set, and puts the other's assertions before its own.
    fn over(self, base: &Self) -> Self {
        let mut variables = base.variables.clone();
        assign(&mut variables, &self.variables);
        let (own, other) = (self.options, base.options.clone());
        Self {
            position: self.position,
            description: self.description.or_else(|| base.description.clone()),
            variables,
            assertions: [base.assertions.clone(), self.assertions].concat(),
            threshold: self.threshold.or(base.threshold),
            options: Options {
                prefix: own.prefix.filter(|text| !text.is_empty()).or(other.prefix),
                suffix: own.suffix.filter(|text| !text.is_empty()).or(other.suffix),
                disable_expansion: own.disable_expansion.or(other.disable_expansion),
                disable_default_assertions: own
                    .disable_default_assertions
                    .or(other.disable_default_assertions),
                grader: own.grader.or(other.grader),
                rubric_prompt: own.rubric_prompt.or(other.rubric_prompt),
            },
        }
    }
}

impl Importer {
    /// All cases, with the defaults applied. A configuration without tests has one empty test.
    pub(super) fn cases(&self, root: &Node) -> Result<Vec<Case>, TaskError> {
        let mut defaults = match present(root, "defaultTest") {
            Some(node) => self.case(&self.inline_or_file(node)?)?,
            None => Case::empty(root),
        };
        defaults.description = None;
        let mut cases = present(root, "tests").map_or(Ok(Vec::new()), |node| self.tests(node))?;
        match present(root, "scenarios") {
            Some(scenarios) => {
                for mut case in self.scenarios(scenarios)? {
                    // promptfoo merges the default options early for scenarios only.
                    let disables = &mut case.options.disable_default_assertions;
                    *disables = disables.or(defaults.options.disable_default_assertions);
                    cases.push(case);
                }
            }
            None if cases.is_empty() => cases.push(Case::empty(root)),
            None => {}
        }
        let without_assertions = Case {
            assertions: Vec::new(),
            ..defaults.clone()
        };
        let with_defaults = |case: Case| match case.options.disable_default_assertions {
            Some(true) => case.over(&without_assertions),
            _ => case.over(&defaults),
        };
        Ok(cases.into_iter().map(with_defaults).collect())
    }

    fn inline_or_file(&self, node: &Node) -> Result<Node, TaskError> {
        match file_reference(node) {
            Some(reference) => self
                .files
                .inlined(&self.files.part(node, &self.files.one(node, reference)?)?),
            None => Ok(node.clone()),
        }
    }

    /// Inline tests, and those of the files that strings name.
    fn tests(&self, node: &Node) -> Result<Vec<Case>, TaskError> {
        let mut cases = Vec::new();
        for item in one_or_more(node) {
            let Some(reference) = item.as_str() else {
                cases.push(self.case(item)?);
                continue;
            };
            for path in self.files.matching(item, reference)? {
                cases.extend(self.tests_in(item, &path)?);
            }
            limit_records(item, cases.len())?;
        }
        Ok(cases)
    }

    fn tests_in(&self, at: &Node, path: &Path) -> Result<Vec<Case>, TaskError> {
        let nodes = match extension(path).as_str() {
            "csv" => return table::cases(path, &self.files.text(at, path)?),
            "yaml" | "yml" | "json" => one_or_more(&self.files.part(at, path)?).to_vec(),
            "jsonl" => json_lines(path, &self.files.text(at, path)?)?,
            other => return Err(unsupported(at, format!("reading tests from .{other} files"))),
        };
        let nodes = nodes.iter().filter(|node| !node.is_null());
        nodes.map(|node| self.case(&self.files.inlined(node)?)).collect()
    }

    /// Each test of a scenario with each entry of its `config`.
    fn scenarios(&self, node: &Node) -> Result<Vec<Case>, TaskError> {
        let mut scenarios = Vec::new();
        for item in one_or_more(node) {
            let Some(reference) = file_reference(item) else {
                scenarios.push(item.clone());
                continue;
            };
            for path in self.files.matching(item, reference)? {
                scenarios.extend_from_slice(one_or_more(&self.files.part(item, &path)?));
            }
        }
        let mut cases = Vec::new();
        for scenario in &scenarios {
            let (mut configs, mut tests) = (None, vec![Case::empty(scenario)]);
            for (key, node) in entries(scenario, "a scenario")? {
                match key {
                    "config" => configs = Some(self.tests(node)?),
                    "tests" => tests = self.tests(node)?,
                    "description" => {}
                    _ => return Err(unknown(key, node)),
                }
            }
            for config in configs.ok_or_else(|| scenario.wrong("a scenario needs a config"))? {
                limit_records(scenario, cases.len() + tests.len())?;
                cases.extend(tests.iter().map(|test| test.clone().over(&config)));
            }
        }
        Ok(cases)
    }

    fn case(&self, test: &Node) -> Result<Case, TaskError> {
        let mut case = Case::empty(test);
        for (key, node) in entries(test, "a test")? {
            match key {
                "description" => case.description = Some(string(key, node)?).filter(|text| !text.is_empty()),
                "vars" => case.variables = self.variable_entries(node)?,
                "assert" if node.is_list() => case.assertions = node.items().to_vec(),
                "assert" => return Err(node.wrong("assert must be a list of assertions")),
                "threshold" => case.threshold = Some(number(key, node)?),
                "options" => case.options = options(node)?,
                "metadata" => {}
                _ => return Err(unknown(key, node)),
            }
        }
        Ok(case)
    }

    /// Inline variables, or those of YAML files.
    fn variable_entries(&self, node: &Node) -> Result<Entries, TaskError> {
        if let Some(misplaced) = node.get("assert").filter(|value| value.is_list()) {
            return Err(
                misplaced.wrong("assert is inside vars, where it has no effect; reduce its indentation")
            );
        }
        if node.is_map() {
            return Ok(node.entries().to_vec());
        }
        let mut variables = Entries::new();
        for item in one_or_more(node) {
            let reference = item
                .as_str()
                .ok_or_else(|| item.wrong("vars must be a map or the path of a file"))?;
            for path in self.files.matching_beside(item, reference)? {
                let content = self.files.inlined(&self.files.data(item, &path)?)?;
                entries(&content, "a file of variables").map(drop)?;
                assign(&mut variables, content.entries());
            }
        }
        Ok(variables)
    }
}

fn options(node: &Node) -> Result<Options, TaskError> {
    let mut options = Options::default();
    for (key, node) in entries(node, "options")? {
        match key {
            "prefix" => options.prefix = Some(string(key, node)?),
            "suffix" => options.suffix = Some(string(key, node)?),
            "disableVarExpansion" => options.disable_expansion = Some(boolean(key, node)?),
            "disableDefaultAsserts" => options.disable_default_assertions = Some(boolean(key, node)?),
            "provider" => options.grader = Some(node.clone()),
            "rubricPrompt" => options.rubric_prompt = Some(node.clone()),
            // These only affect scheduling, or features that are refused where they are used.
            "runSerially" | "disableConversationVar" | "factuality" => {}
            _ => return Err(unknown(key, node)),
        }
    }
    Ok(options)
}

fn json_lines(path: &Path, text: &str) -> Result<Vec<Node>, TaskError> {
    let lines = text.lines().zip(1..).filter(|(line, _)| !line.trim().is_empty());
    let nodes = lines.map(|(line, number)| {
        let position = Node::null(path, number);
        let source = Source::new(path, line).map_err(|_| position.wrong("invalid JSON"))?;
        Ok(source.root.moved_to(&position))
    });
    nodes.collect()
}
