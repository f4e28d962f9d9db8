//! Results of promptfoo, as JSON or a line for each: every pair of a provider and a prompt is a model.
//!
//! As in promptfoo, `promptIdx` identifies the model and `testIdx` the record.

use std::collections::BTreeMap;
use std::io::Read as _;
use std::path::Path;

use fieldmark_eval::Answer;
use serde::Deserialize;
use serde_json::Value;
use serde_json::value::RawValue;

use crate::error::ScoresError;
use crate::format::Format;
use crate::json::{Fields, Mark, Words};
use crate::lines::{open, torn};
use crate::metric::{Choice, Wanted};
use crate::run::{FileRuns, Found, Run, kept, narrowed};
use crate::totals;

mod identity;
mod legacy;

use identity::Record;

/// What promptfoo's own page counts: whether all assertions hold.
const PASS: &str = "pass";
/// How well they hold.
const SCORE: &str = "score";
/// A result with this reason has no answer.
const FAILED: u8 = 2;
/// Assertions whose value is the right answer.
const SAYS_TRUTH: [&str; 5] = ["equals", "iequals", "contains", "icontains", "starts-with"];

#[derive(Deserialize)]
struct File<'a> {
    #[serde(borrow)]
    results: Inner<'a>,
}

#[derive(Deserialize, Default)]
struct Inner<'a> {
    #[serde(borrow)]
    results: Vec<Tested<'a>>,
    /// The totals of each column.
    #[serde(default)]
    prompts: Value,
    /// The totals of all columns.
    #[serde(default)]
    stats: Value,
    #[serde(borrow)]
    table: Option<&'a RawValue>,
}

/// One answer to one test.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Tested<'a> {
    prompt_idx: Option<usize>,
    test_idx: Option<usize>,
    #[serde(borrow)]
    provider: Option<Provider<'a>>,
    #[serde(borrow, default)]
    prompt: Prompt<'a>,
    #[serde(borrow, default)]
    vars: Fields<'a, Value>,
    #[serde(default)]
    test_case: Value,
    #[serde(borrow)]
    response: Option<Response<'a>>,
    #[serde(borrow)]
    grading_result: Option<Grading<'a>>,
    failure_reason: Option<u8>,
    #[serde(borrow, default)]
    error: Words<'a>,
    success: bool,
    score: Option<f64>,
    latency_ms: Option<f32>,
    #[serde(borrow, default)]
    named_scores: Fields<'a, Mark<'a>>,
}

#[derive(Deserialize)]
struct Provider<'a> {
    #[serde(borrow, default)]
    id: Words<'a>,
    #[serde(borrow, default)]
    label: Words<'a>,
}

#[derive(Deserialize, Clone, Default)]
struct Prompt<'a> {
    #[serde(borrow, default)]
    raw: Words<'a>,
    #[serde(borrow, default)]
    label: Words<'a>,
    /// The label in old versions.
    #[serde(borrow, default)]
    display: Words<'a>,
    /// Only in the head of a table.
    #[serde(borrow, default)]
    provider: Words<'a>,
}

impl Prompt<'_> {
    fn name(&self) -> &str {
        if self.label.0.is_empty() {
            &self.display.0
        } else {
            &self.label.0
        }
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Response<'a> {
    #[serde(borrow)]
    output: Option<&'a RawValue>,
    token_usage: Option<Usage>,
    #[serde(default)]
    cached: bool,
}

#[derive(Deserialize)]
struct Usage {
    prompt: Option<u32>,
    completion: Option<u32>,
    cached: Option<u32>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Grading<'a> {
    #[serde(borrow, default)]
    reason: Words<'a>,
    #[serde(borrow, default)]
    component_results: Option<Vec<Component<'a>>>,
}

#[derive(Deserialize)]
struct Component<'a> {
    #[serde(borrow)]
    assertion: Option<Assertion<'a>>,
    #[serde(borrow)]
    metadata: Option<Rendered<'a>>,
}

#[derive(Deserialize)]
struct Assertion<'a> {
    #[serde(borrow, default, rename = "type")]
    kind: Words<'a>,
    #[serde(borrow, default)]
    value: Words<'a>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Rendered<'a> {
    #[serde(borrow, default)]
    rendered_assertion_value: Words<'a>,
}

/// Reads a file of either form.
pub(crate) fn read<'o>(
    path: &Path,
    format: Format,
    wanted: impl Into<Wanted<'o>>,
) -> Result<FileRuns, ScoresError> {
    let wanted = wanted.into();
    let mut text = Vec::new();
    let mut source = open(path)?;
    source.read_to_end(&mut text).map_err(ScoresError::io(path))?;
    // A wrong encoding is the cause of an error, if there is one.
    let explained = |error: ScoresError| match source.get_ref().check(&text, 1) {
        Ok(()) => error,
        Err(problem) => ScoresError::io(path)(std::io::Error::other(problem)),
    };
    let mut notes = Vec::new();
    let mut file = match format {
        Format::PromptfooLines => Inner {
            results: lines(path, &text, &mut notes).map_err(explained)?,
            ..Inner::default()
        },
        _ => whole(path, &text).map_err(explained)?,
    };
    let mut tests = std::mem::take(&mut file.results);
    if tests.iter().any(|tested| tested.test_idx.is_none()) || tests.is_empty() {
        if wanted.is_raw && tests.iter().any(|tested| tested.test_idx.is_some()) {
            return Err(ScoresError::ambiguous(
                path,
                "only some results have a `testIdx`",
                "export the results again",
            ));
        }
        tests = legacy::numbered(tests, file.table);
    }
    let mut choice = Choice::new(wanted);
    let mut names = vec![PASS, SCORE];
    for (name, _) in tests.iter().flat_map(|tested| &tested.named_scores.0) {
        if !names.contains(&&**name) {
            names.push(name);
        }
    }
    let scored = tests.iter().filter(|tested| !tested.has_failed()).map(|tested| {
        [PASS, SCORE]
            .into_iter()
            .chain(tested.named_scores.0.iter().map(|(name, _)| &**name))
    });
    choice.of_file(path, names.into_iter(), scored)?;
    notes.extend(choice.note());
    let (mut records, repeats) = identity::records(path, &tests);
    match wanted.is_raw {
        // Repetitions are inferred from all tests, so here only a shared id makes one.
        true => records.iter_mut().for_each(|(index, record)| record.id = *index),
        false => notes.extend(repeats),
    }
    let metric = choice.chosen.unwrap_or_default();
    let runs = runs(path, format, &tests, &records, &metric, wanted);
    notes.extend(file.warnings(path, &tests, &runs, &metric));
    let runs: Vec<Run> = runs.into_iter().map(|(_, run)| run).collect();
    if runs.iter().all(|run| run.answers.is_empty()) {
        return Err(ScoresError::NoScores {
            path: path.to_owned(),
            reason: ": it has no results. Run the evaluation in promptfoo again".to_owned(),
        });
    }
    Ok(FileRuns { runs, notes })
}

fn whole<'a>(path: &Path, text: &'a [u8]) -> Result<Inner<'a>, ScoresError> {
    // The library and old versions save the results without the object around them.
    let is_bare = serde_json::from_slice::<Fields<'_, &RawValue>>(text).is_ok_and(|fields| {
        (fields.0.iter()).any(|(name, value)| name == "results" && value.get().starts_with('['))
    });
    let file = match is_bare {
        true => serde_json::from_slice(text),
        false => serde_json::from_slice::<File<'_>>(text).map(|file| file.results),
    };
    file.map_err(|source| ScoresError::Json {
        path: path.to_owned(),
        place: "the content".to_owned(),
        format: Format::Promptfoo,
        source,
    })
}

impl Inner<'_> {
    /// Warnings about tests that cannot fail, and about totals that differ from the results.
    fn warnings(
        &self,
        path: &Path,
        tests: &[Tested<'_>],
        runs: &[(usize, Run)],
        metric: &str,
    ) -> Vec<String> {
        let sum = |of: &Value, keys: [&str; 3]| {
            let counts = keys.map(|key| of.get(key).and_then(Value::as_u64));
            let [passed, failed, errors] = counts;
            Some((
                passed?,
                passed?
                    .saturating_add(failed?)
                    .saturating_add(errors.unwrap_or_default()),
            ))
        };
        let stated = sum(&self.stats, ["successes", "failures", "errors"]);
        let mut notes = Vec::from_iter(totals::count(path, tests.len(), stated.map(|(_, total)| total)));
        for (column, run) in runs.iter().filter(|_| metric == PASS) {
            let metrics = self.prompts.get(column).and_then(|prompt| prompt.get("metrics"));
            let stated = metrics.and_then(|of| sum(of, ["testPassCount", "testFailCount", "testErrorCount"]));
            let stated = stated.map(|(passed, total)| passed as f64 / total as f64);
            notes.extend(totals::score(run, totals::run_mean(run), stated));
        }
        let reasons = tests.iter().filter_map(|tested| tested.grading_result.as_ref());
        let unchecked = reasons
            .filter(|grading| grading.reason.0 == "No assertions")
            .count();
        if unchecked > 0 {
            notes.push(format!(
                "{unchecked} of {} results in {} have no assertions and count as passed, as in promptfoo.",
                tests.len(),
                path.display()
            ));
        }
        notes
    }
}

fn lines<'a>(path: &Path, text: &'a [u8], notes: &mut Vec<String>) -> Result<Vec<Tested<'a>>, ScoresError> {
    let mut tests = Vec::new();
    for (line, text) in text.split(|byte| *byte == b'\n').enumerate() {
        if text.trim_ascii().is_empty() {
            continue;
        }
        match serde_json::from_slice(text) {
            Ok(tested) => tests.push(tested),
            Err(error) if error.is_eof() && !tests.is_empty() => notes.push(torn(path)),
            Err(source) => {
                return Err(ScoresError::Line {
                    path: path.to_owned(),
                    line: line as u64 + 1,
                    format: Format::PromptfooLines,
                    source,
                });
            }
        }
    }
    Ok(tests)
}

/// The results by column, each with its `promptIdx`.
fn runs(
    path: &Path,
    format: Format,
    tests: &[Tested<'_>],
    records: &BTreeMap<usize, Record>,
    metric: &str,
    wanted: Wanted<'_>,
) -> Vec<(usize, Run)> {
    let mut columns: BTreeMap<(usize, &str, &str), (&Tested<'_>, Run)> = BTreeMap::new();
    for tested in tests {
        let key = match tested.prompt_idx {
            Some(column) if format == Format::Promptfoo && !wanted.is_raw => (column, "", ""),
            // Lines may come from several runs, which each number their columns from 0.
            column => (
                column.unwrap_or_default(),
                tested.provider(),
                tested.prompt.name(),
            ),
        };
        let (_, run) = columns.entry(key).or_insert_with(|| (tested, Run::default()));
        let score = if tested.has_failed() {
            Some(0.0)
        } else {
            tested.by(metric)
        };
        if let (Some(score), Some(record)) = (score, tested.test_idx.and_then(|index| records.get(&index))) {
            run.failed += usize::from(tested.has_failed());
            let own_id = wanted.is_raw.then(|| tested.own_id(wanted.id)).flatten();
            run.answers.push(Found {
                own_id,
                person: None,
                weight: None,
                ..tested.found(*record, score)
            });
        }
    }
    let labels = columns
        .values()
        .map(|(first, _)| (first.provider(), first.prompt.name()));
    let names = identity::names(&labels.collect::<Vec<_>>());
    let named = columns
        .into_iter()
        .zip(names)
        .map(|(((column, ..), (_, run)), model)| {
            let (file, metric) = (path.to_owned(), metric.to_owned());
            (
                column,
                Run {
                    file,
                    model,
                    metric,
                    ..run
                },
            )
        });
    named.collect()
}

impl Tested<'_> {
    /// Empty in old versions.
    fn provider(&self) -> &str {
        match &self.provider {
            Some(provider) if provider.label.0.is_empty() => &provider.id.0,
            Some(provider) => &provider.label.0,
            None => "",
        }
    }

    /// Whether the provider returned an error instead of a response.
    fn has_failed(&self) -> bool {
        let has_output = self
            .response
            .as_ref()
            .is_some_and(|response| response.output.is_some());
        match self.failure_reason {
            Some(reason) => reason == FAILED,
            None => !self.success && !self.error.0.is_empty() && !has_output && self.grading_result.is_none(),
        }
    }

    /// The variables of the test, without those that promptfoo adds while it runs.
    fn variables(&self) -> BTreeMap<String, Value> {
        let mut all: BTreeMap<String, Value> = match self.test_case.get("vars").and_then(Value::as_object) {
            Some(vars) => vars.clone().into_iter().collect(),
            None => self
                .vars
                .0
                .iter()
                .map(|(name, value)| (name.to_string(), value.clone()))
                .collect(),
        };
        all.retain(|name, _| !name.starts_with("__") && name != "_conversation");
        all
    }

    /// The id among the variables of the test, or else in its metadata.
    fn own_id(&self, stated: Option<&str>) -> Option<Box<str>> {
        let metadata = || self.test_case.get("metadata")?.as_object();
        let variables = self.variables().into_iter().collect();
        crate::raw::id_in(&variables, stated).or_else(|| crate::raw::id_in(metadata()?, stated))
    }

    fn by(&self, metric: &str) -> Option<f64> {
        match metric {
            PASS => Some(f64::from(u8::from(self.success))),
            SCORE => self.score.or_else(|| self.by(PASS)),
            named => {
                let (_, mark) = self.named_scores.0.iter().find(|(name, _)| name == named)?;
                mark.score()
            }
        }
    }

    fn found(&self, record: Record, score: f64) -> Found {
        let response = self.response.as_ref();
        let usage = response.and_then(|response| response.token_usage.as_ref());
        let output = response.and_then(|response| response.output).map(RawValue::get);
        // Structured answers are shown as the JSON that they are.
        let text = output
            .filter(|output| *output != "null")
            .map(|output| serde_json::from_str::<String>(output).unwrap_or_else(|_| output.to_owned()));
        let cached = response.is_some_and(|response| response.cached);
        Found {
            id: record.id.to_string().into(),
            view: None,
            stated: (!self.has_failed()).then_some(score),
            own_id: None,
            person: None,
            weight: None,
            site: None,
            cells: Box::default(),
            print: Some(record.print),
            text: kept(&self.text()),
            truth: self.truth().and_then(kept),
            answer: Answer {
                score: narrowed(score),
                text: text.and_then(|text| kept(&text)),
                read: None,
                is_unread: self.has_failed(),
                is_truncated: false,
                error: kept(&self.error.0).filter(|_| self.has_failed()),
                seconds: self
                    .latency_ms
                    .filter(|_| !cached)
                    .map(|milliseconds| milliseconds / 1000.0),
                tokens_in: usage.and_then(|usage| usage.prompt),
                tokens_out: usage.and_then(|usage| usage.completion),
                probabilities: None,
            },
        }
    }

    /// The variables, or the prompt where there are none.
    fn text(&self) -> String {
        let shown = |value: &Value| value.as_str().map_or_else(|| value.to_string(), str::to_owned);
        match self.vars.0.as_slice() {
            [] => self.prompt.raw.0.to_string(),
            [(_, value)] => shown(value),
            several => {
                let lines: Vec<String> = several
                    .iter()
                    .map(|(name, value)| format!("{name}: {}", shown(value)))
                    .collect();
                lines.join("\n")
            }
        }
    }

    /// The value that the first assertion about the answer's text wants.
    fn truth(&self) -> Option<&str> {
        let components = self.grading_result.as_ref()?.component_results.as_ref()?;
        components.iter().find_map(|component| {
            let assertion = component.assertion.as_ref()?;
            let rendered = component
                .metadata
                .as_ref()
                .map(|metadata| &*metadata.rendered_assertion_value.0);
            SAYS_TRUTH.contains(&&*assertion.kind.0).then(|| {
                rendered
                    .filter(|value| !value.is_empty())
                    .unwrap_or(&assertion.value.0)
            })
        })
    }
}

#[cfg(test)]
mod tests;
