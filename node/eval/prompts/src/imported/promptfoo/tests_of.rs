//! The tests of a configuration as records with their checks.

use serde_json::{Map, Value};

use super::{CHECKS, Node, Source, file, read_text, with_defaults};
use crate::{
    Record, TaskError,
    checks::{Check, Checks},
    template::{self, Template},
};

/// Most records that lists of variables make of one test.
const COMBINATIONS_MAX: usize = 10_000;
/// Checks that another model, a program or a clock decides.
const TOLD_ELSEWHERE: [&str; 2] = ["latency", "cost"];

/// What all tests have in common.
#[derive(Default)]
struct Defaults {
    variables: Map<String, Value>,
    checks: Vec<Check>,
    threshold: Option<f64>,
}

/// One test, wherever it was written.
struct Test {
    line: usize,
    name: Option<String>,
    variables: Map<String, Value>,
    checks: Vec<Check>,
    threshold: Option<f64>,
}

/// The records of all tests. Those without any supported check are left out.
pub(super) fn records(source: &Source, notes: &mut Vec<String>) -> Result<Vec<Record>, TaskError> {
    let defaults = match source.root.get("defaultTest") {
        Some(node) => {
            let test = test(source, node, notes)?;
            Defaults {
                variables: test.variables,
                checks: test.checks,
                threshold: test.threshold,
            }
        }
        None => Defaults::default(),
    };
    let node = source
        .root
        .get("tests")
        .ok_or_else(|| source.wrong(1, "there are no tests; add them under tests:"))?;
    let mut records = Vec::new();
    let mut unchecked = 0;
    for test in tests(source, node, notes)? {
        let checks: Vec<Check> = defaults.checks.iter().chain(&test.checks).cloned().collect();
        if checks.is_empty() {
            unchecked += 1;
            continue;
        }
        let threshold = test.threshold.or(defaults.threshold);
        for variables in combinations(with_defaults(test.variables, &defaults.variables)) {
            let id = test
                .name
                .clone()
                .unwrap_or_else(|| (records.len() + 1).to_string());
            let checks = Checks {
                checks: checks.clone(),
                threshold,
            };
            let checks = filled(checks, &variables).map_err(|detail| source.wrong(test.line, detail))?;
            let mut fields = variables;
            fields.insert(
                CHECKS.to_owned(),
                serde_json::to_value(checks).unwrap_or_default(),
            );
            records.push(Record { id, fields });
        }
    }
    if records.is_empty() {
        return Err(source.wrong(
            node.line,
            "no test has a supported check, such as equals or contains",
        ));
    }
    if unchecked > 0 {
        notes.push(format!("{unchecked} tests without a supported check are skipped"));
    }
    Ok(records)
}

/// Tests from a list, or from files that it names.
fn tests(source: &Source, node: &Node, notes: &mut Vec<String>) -> Result<Vec<Test>, TaskError> {
    if node.is_list() {
        let lists = node
            .items()
            .iter()
            .map(|item| tests(source, item, notes))
            .collect::<Result<Vec<_>, _>>()?;
        return Ok(lists.into_iter().flatten().collect());
    }
    let Some(text) = node.text() else {
        return Ok(vec![test(source, node, notes)?]);
    };
    let name = if text.contains("://") {
        text.clone()
    } else {
        format!("file://{text}")
    };
    let Some(path) = file(source, node.line, &name)? else {
        return Ok(Vec::new());
    };
    let content = read_text(&path)?;
    match path
        .extension()
        .and_then(|extension| extension.to_str())
        .unwrap_or_default()
    {
        "csv" => table(source, node.line, &content, notes),
        "yaml" | "yml" | "json" => {
            let other = Source::new(&path, &content)?;
            let items = if other.root.is_list() {
                other.root.items()
            } else {
                std::slice::from_ref(&other.root)
            };
            items.iter().map(|item| test(&other, item, notes)).collect()
        }
        "jsonl" => {
            let lines = content
                .lines()
                .enumerate()
                .filter(|(_, line)| !line.trim().is_empty());
            lines
                .map(|(_, line)| Source::new(&path, line).and_then(|other| test(&other, &other.root, notes)))
                .collect()
        }
        other => Err(source.wrong(
            node.line,
            format!("tests from .{other} files are not supported; use .csv, .yaml, .json or .jsonl"),
        )),
    }
}

/// A test of a YAML file.
fn test(source: &Source, node: &Node, notes: &mut Vec<String>) -> Result<Test, TaskError> {
    source.refuse_programs(node)?;
    if let Some(transform) = node.get("options").and_then(|options| options.get("transform")) {
        return Err(source.wrong(
            transform.line,
            "transform runs code, which is not supported; remove it",
        ));
    }
    let mut variables = Map::new();
    if let Some(vars) = node.get("vars") {
        if let Some(text) = vars.text() {
            return Err(source.wrong(
                vars.line,
                format!("vars from '{text}' are not supported; define them inline"),
            ));
        }
        for (name, value) in vars.entries() {
            let path = value
                .text()
                .map_or(Ok(None), |text| file_variable(source, value.line, &text))?;
            variables.insert(name.clone(), path.unwrap_or_else(|| value.json()));
        }
    }
    let mut checks = Vec::new();
    for item in node.get("assert").map(Node::items).unwrap_or_default() {
        checks.extend(check(source, item, notes)?);
    }
    Ok(Test {
        line: node.line,
        name: node.get("description").and_then(Node::text),
        variables,
        checks,
        threshold: node.get("threshold").and_then(Node::number),
    })
}

/// The text of a variable's file. Only `file://` names one: other addresses are plain text here.
fn file_variable(source: &Source, line: usize, text: &str) -> Result<Option<Value>, TaskError> {
    if !text.starts_with("file://") {
        return Ok(None);
    }
    let Some(path) = file(source, line, text)? else {
        return Ok(None);
    };
    if path
        .extension()
        .is_some_and(|extension| matches!(extension.to_str(), Some("js" | "ts" | "py" | "cjs" | "mjs")))
    {
        return Err(source.wrong(line, format!("{text} is a script, which is not supported")));
    }
    read_text(&path).map(|text| Some(Value::from(text)))
}

/// A check; `None` where it is not supported, which a note says.
fn check(source: &Source, node: &Node, notes: &mut Vec<String>) -> Result<Option<Check>, TaskError> {
    let kind = node
        .get("type")
        .and_then(Node::text)
        .ok_or_else(|| source.wrong(node.line, "an assertion needs a type"))?;
    let value = node.get("value").map(Node::json).unwrap_or_default();
    let check = Check {
        kind,
        value,
        threshold: node.get("threshold").and_then(Node::number),
        weight: node.get("weight").and_then(Node::number).unwrap_or(1.0),
    };
    if let Some(text) = check.value.as_str().filter(|text| text.starts_with("file://")) {
        return Err(source.wrong(
            node.line,
            format!("a value from {text} is not supported; define it inline"),
        ));
    }
    if check.is_known() {
        return Ok(Some(check));
    }
    let reason = if TOLD_ELSEWHERE.contains(&check.kind.as_str()) {
        "is reported per model and"
    } else {
        "is not supported and"
    };
    notes.push(format!(
        "{}, line {}: {} {reason} is not scored",
        source.path.display(),
        node.line,
        check.kind
    ));
    Ok(None)
}

/// Tests of a table: its columns are variables, but for those that start with `__`.
fn table(
    source: &Source,
    line: usize,
    content: &str,
    notes: &mut Vec<String>,
) -> Result<Vec<Test>, TaskError> {
    let wrong = |error: csv::Error| source.wrong(line, format!("invalid test table: {error}"));
    let mut reader = csv::ReaderBuilder::new().from_reader(content.trim_start_matches('\u{feff}').as_bytes());
    let columns = reader.headers().map_err(wrong)?.clone();
    let mut tests = Vec::new();
    for row in reader.records() {
        let row = row.map_err(wrong)?;
        let mut test = Test {
            line,
            name: None,
            variables: Map::new(),
            checks: Vec::new(),
            threshold: None,
        };
        for (column, cell) in columns.iter().map(str::trim).zip(&row) {
            match column {
                "__description" => test.name = Some(cell.to_owned()).filter(|name| !name.is_empty()),
                "__threshold" => test.threshold = cell.trim().parse().ok(),
                _ if column.starts_with("__expected") => {
                    let check = Some(cell).filter(|cell| !cell.trim().is_empty()).map(expected);
                    if let Some(unknown) = check.as_ref().filter(|check| !check.is_known()) {
                        notes.push(format!(
                            "record {}: {} is not supported and is not scored",
                            tests.len() + 1,
                            unknown.kind
                        ));
                    }
                    test.checks.extend(check.filter(Check::is_known));
                }
                _ if column.starts_with("__") => {}
                _ => drop(test.variables.insert(column.to_owned(), Value::from(cell))),
            }
        }
        tests.push(test);
    }
    Ok(tests)
}

/// What a cell under `__expected` checks: `contains:text`, `rouge-n(0.5):text`, or equality.
fn expected(cell: &str) -> Check {
    let (head, value) = cell.split_once(':').unwrap_or((cell, ""));
    let (kind, threshold) = head.split_once('(').unwrap_or((head, ""));
    let check = |kind: &str, value: &str, threshold| Check {
        kind: kind.to_owned(),
        value: Value::from(value),
        threshold,
        weight: 1.0,
    };
    let found = check(kind, value, threshold.trim_end_matches(')').parse().ok());
    let runs_elsewhere = [
        "javascript",
        "python",
        "fn",
        "eval",
        "grade",
        "llm-rubric",
        "similar",
        "file",
    ];
    if found.is_known() || runs_elsewhere.contains(&kind) {
        found
    } else {
        check("equals", cell, None)
    }
}

/// A test for each item of variables that are lists.
fn combinations(variables: Map<String, Value>) -> Vec<Map<String, Value>> {
    let mut made = vec![variables.clone()];
    for (name, value) in &variables {
        let Value::Array(items) = value else { continue };
        if items.is_empty() || made.len().saturating_mul(items.len()) > COMBINATIONS_MAX {
            continue;
        }
        let with = |fields: &Map<String, Value>, item: &Value| {
            let mut fields = fields.clone();
            fields.insert(name.clone(), item.clone());
            fields
        };
        made = made
            .iter()
            .flat_map(|fields| items.iter().map(move |item| with(fields, item)))
            .collect();
    }
    made
}

/// Checks whose values hold variables, with those filled in.
fn filled(mut checks: Checks, variables: &Map<String, Value>) -> Result<Checks, String> {
    let values = template::value(variables);
    for check in &mut checks.checks {
        fill(&mut check.value, &values)?;
        if let Some(problem) = check.problem() {
            return Err(problem);
        }
    }
    Ok(checks)
}

fn fill(value: &mut Value, variables: &minijinja::Value) -> Result<(), String> {
    match value {
        Value::String(text) if template::is_template(text) => {
            *text = Template::new(text)?.render(variables)?
        }
        Value::Array(items) => items.iter_mut().try_for_each(|item| fill(item, variables))?,
        Value::Object(fields) => fields
            .iter_mut()
            .try_for_each(|(_, item)| fill(item, variables))?,
        _ => {}
    }
    Ok(())
}
