//! Tests in a CSV file. Its columns are variables, except for those that start with `__`.

use std::{collections::BTreeSet, path::Path, sync::LazyLock};

use regex::Regex;

use super::{Case, Node, nunjucks::pattern, unsupported};
use crate::{TaskError, checks::text::comma_separated};

/// The assertion types that a cell can start with, including those that are refused later. Any other cell is an expected response.
const TYPES: &str = "agent-rubric|answer-relevance|bleu|classifier|i?contains-(?:all|any)|contains-(?:html|json|sql|xml)|i?contains|\
    context-(?:faithfulness|recall|relevance)|conversation-relevance|cost|ends-with|equals|factuality|finish-reason|g-eval|gleu|\
    guardrails|is-(?:html|json|refusal|sql|xml)|is-valid-[a-z-]+-call|javascript|latency|levenshtein|llm-rubric|pi|meteor|\
    model-graded-(?:closedqa|factuality)|moderation|perplexity-score|perplexity|python|regex|rouge-[lns]|ruby|similar|starts-with|\
    tool-call-f1|skill-used|trajectory:[a-z-]+|trace-(?:error-spans|span-count|span-duration)|search-rubric|webhook|word-count";

/// promptfoo's threshold for a cell that states none. It also applies to `levenshtein` and `latency`.
const DEFAULT_THRESHOLD: f64 = 0.75;

/// One case for each row.
pub(super) fn cases(path: &Path, text: &str) -> Result<Vec<Case>, TaskError> {
    let at = |position: Option<&csv::Position>| {
        let line = position.and_then(|position| usize::try_from(position.line()).ok());
        Node::null(path, line.unwrap_or(1))
    };
    let invalid = |error: csv::Error| at(error.position()).wrong(format!("invalid CSV: {error}"));
    let mut reader = csv::Reader::from_reader(text.as_bytes());
    let columns = reader.headers().map_err(invalid)?.clone();
    let header = at(None);
    let mut seen = BTreeSet::new();
    if let Some(column) = columns
        .iter()
        .map(str::trim)
        .find(|column| !column.is_empty() && !seen.insert(*column))
    {
        return Err(header.wrong(format!(
            "the column '{column}' is repeated; number the columns, as in {column}2"
        )));
    }
    let mut cases = Vec::new();
    for row in reader.records() {
        let row = row.map_err(invalid)?;
        let mut case = Case::empty(&at(row.position()));
        for (column, cell) in columns.iter().map(str::trim).zip(&row) {
            read_cell(&mut case, &header, column, cell)?;
        }
        cases.push(case);
    }
    Ok(cases)
}

fn read_cell(case: &mut Case, header: &Node, column: &str, cell: &str) -> Result<(), TaskError> {
    let at = &case.position;
    match column {
        _ if !column.starts_with("__") => case.variables.push((column.to_owned(), at.with_scalar(cell))),
        "__prefix" => case.options.prefix = Some(cell.to_owned()),
        "__suffix" => case.options.suffix = Some(cell.to_owned()),
        _ if cell.trim().is_empty() => {}
        "__description" => case.description = Some(cell.to_owned()),
        "__threshold" => {
            let threshold = cell.trim().parse().ok().filter(|number: &f64| number.is_finite());
            case.threshold = Some(threshold.ok_or_else(|| at.wrong("__threshold must be a number"))?);
        }
        _ if column.starts_with("__expected") => case.assertions.push(assertion(at, cell.trim())?),
        _ if column == "__metric" || column.starts_with("__metadata") => {}
        _ => return Err(unsupported(header, format!("the column '{column}'"))),
    }
    Ok(())
}

/// The assertion in a cell: `contains:text`, `rouge-n(0.5):text`, `is-json`, or the expected response.
fn assertion(at: &Node, cell: &str) -> Result<Node, TaskError> {
    static CELL: LazyLock<Regex> = LazyLock::new(|| {
        pattern(&format!(
            r"(?s)^((?:not-)?({TYPES}))(?:\(([0-9]+(?:\.[0-9]+)?)\))?(?::(.*))?$"
        ))
    });
    let build = |kind: &str, value: Node, threshold: Option<f64>| {
        let entries = [
            ("type", at.with_scalar(kind)),
            ("value", value),
            ("threshold", at.with_scalar(threshold)),
        ];
        Ok(at.with_entries(entries.map(|(key, node)| (key.to_owned(), node)).into()))
    };
    match cell.split_once(':') {
        Some(("fn" | "eval", code)) => return build("javascript", at.with_scalar(code), None),
        Some(("grade" | "llm-rubric", rubric)) => return build("llm-rubric", at.with_scalar(rubric), None),
        _ => {}
    }
    let Some(found) = CELL.captures(cell) else {
        return build("equals", at.with_scalar(cell), None);
    };
    let group = |index| found.get(index).map(|group| group.as_str());
    let (kind, base) = (group(1).unwrap_or_default(), group(2).unwrap_or_default());
    let has_default = matches!(base, "latency" | "levenshtein" | "rouge-n");
    let threshold = group(3).and_then(|number| number.parse().ok());
    let value = match group(4) {
        Some(list) if base.ends_with("-all") || base.ends_with("-any") => {
            let parts = comma_separated(list).map_err(|detail| at.wrong(format!("{kind} {detail}")))?;
            match parts.as_slice() {
                [] => at.with_scalar(()),
                parts => at.with_items(parts.iter().map(|part| at.with_scalar(part.as_str())).collect()),
            }
        }
        value => at.with_scalar(value.map(str::trim)),
    };
    build(
        kind,
        value,
        threshold.or(has_default.then_some(DEFAULT_THRESHOLD)),
    )
}
