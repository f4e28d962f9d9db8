//! Results of versions 1 and 2, which have no `testIdx` and `promptIdx`.

use std::borrow::Cow;
use std::collections::HashMap;

use serde::Deserialize;
use serde_json::Value;
use serde_json::value::RawValue;

use super::{Grading, Prompt, Provider, Response, Tested, Usage};
use crate::json::{Fields, Mark, Words};

/// The table that promptfoo shows: a row for each test, and a column for each provider and prompt.
#[derive(Deserialize)]
struct Table<'a> {
    #[serde(borrow)]
    head: Head<'a>,
    #[serde(borrow)]
    body: Vec<Row<'a>>,
}

#[derive(Deserialize)]
struct Head<'a> {
    #[serde(borrow)]
    prompts: Vec<Prompt<'a>>,
    #[serde(default)]
    vars: Vec<String>,
}

#[derive(Deserialize)]
struct Row<'a> {
    #[serde(borrow)]
    outputs: Vec<Option<Output<'a>>>,
    #[serde(default)]
    vars: Vec<Value>,
    #[serde(default)]
    test: Value,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Output<'a> {
    pass: bool,
    score: Option<f64>,
    #[serde(borrow)]
    text: Option<&'a RawValue>,
    #[serde(borrow, default)]
    prompt: Words<'a>,
    #[serde(borrow, default)]
    provider: Words<'a>,
    #[serde(borrow, default)]
    named_scores: Fields<'a, Mark<'a>>,
    #[serde(borrow)]
    grading_result: Option<Grading<'a>>,
    latency_ms: Option<f32>,
    token_usage: Option<Usage>,
}

/// Gives every result its test and its column. The table has both; the list of results is in order of completion.
pub(super) fn numbered<'a>(results: Vec<Tested<'a>>, table: Option<&'a RawValue>) -> Vec<Tested<'a>> {
    // In version 1, the cells of the table are strings without a reliable verdict.
    match table.and_then(|table| serde_json::from_str::<Table<'_>>(table.get()).ok()) {
        Some(table) if !table.body.is_empty() => of_table(table),
        _ => of_list(results),
    }
}

fn of_table(table: Table<'_>) -> Vec<Tested<'_>> {
    let mut all = Vec::new();
    for (row, test) in table.body.into_iter().zip(0..) {
        let vars = table.head.vars.iter().map(|name| Cow::Owned(name.clone()));
        let vars = Fields(vars.zip(row.vars).collect());
        for ((output, prompt), column) in row.outputs.into_iter().zip(&table.head.prompts).zip(0..) {
            let Some(output) = output else { continue };
            let provider = if prompt.provider.0.is_empty() {
                output.provider
            } else {
                prompt.provider.clone()
            };
            all.push(Tested {
                prompt_idx: Some(column),
                test_idx: Some(test),
                provider: Some(Provider {
                    id: provider,
                    label: Words::default(),
                }),
                prompt: Prompt {
                    raw: output.prompt,
                    ..prompt.clone()
                },
                vars: vars.clone(),
                test_case: row.test.clone(),
                response: Some(Response {
                    output: output.text,
                    cached: output
                        .token_usage
                        .as_ref()
                        .is_some_and(|usage| usage.cached > Some(0)),
                    token_usage: output.token_usage,
                }),
                grading_result: output.grading_result,
                failure_reason: Some(0),
                error: Words::default(),
                success: output.pass,
                score: output.score,
                latency_ms: output.latency_ms,
                named_scores: output.named_scores,
            });
        }
    }
    all
}

/// A column is a provider with a prompt, and a test is the n-th use of some variables in a column.
fn of_list(mut results: Vec<Tested<'_>>) -> Vec<Tested<'_>> {
    let (mut columns, mut uses, mut tests) = (HashMap::new(), HashMap::new(), HashMap::new());
    for tested in &mut results {
        let next = columns.len();
        let column = (tested.provider().to_owned(), tested.prompt.name().to_owned());
        let column = *columns.entry(column).or_insert(next);
        let vars = tested.variables();
        let used: &mut usize = uses.entry((column, vars.clone())).or_default();
        *used += 1;
        let next = tests.len();
        tested.test_idx = Some(*tests.entry((vars, *used)).or_insert(next));
        tested.prompt_idx = Some(column);
    }
    results
}
