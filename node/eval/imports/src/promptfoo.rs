//! Results of promptfoo, as JSON or a line for each: every pair of a provider and a prompt is a model.
//!
//! Repetitions of a test have numbers of their own; they are known by having the same variables and assertions.

use std::collections::{BTreeMap, HashMap};
use std::fs;
use std::path::Path;

use fieldmark_eval::Answer;
use serde::Deserialize;
use serde_json::value::RawValue;

use crate::error::ScoresError;
use crate::format::Format;
use crate::json::{Fields, Mark, Words, without_mark};
use crate::lines::torn;
use crate::metric::Choice;
use crate::run::{FileRuns, Found, Run, kept, narrowed, print};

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

#[derive(Deserialize)]
struct Inner<'a> {
    #[serde(borrow)]
    results: Vec<Tested<'a>>,
}

/// One answer to one test.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Tested<'a> {
    #[serde(default)]
    prompt_idx: u32,
    test_idx: u32,
    #[serde(borrow)]
    provider: Provider<'a>,
    #[serde(borrow, default)]
    prompt: Prompt<'a>,
    #[serde(borrow, default)]
    vars: Fields<'a, Words<'a>>,
    #[serde(borrow)]
    test_case: Option<TestCase<'a>>,
    #[serde(borrow)]
    response: Option<Response<'a>>,
    #[serde(borrow)]
    grading_result: Option<Grading<'a>>,
    #[serde(default)]
    failure_reason: u8,
    #[serde(default)]
    success: bool,
    #[serde(default)]
    score: f64,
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

#[derive(Deserialize, Default)]
struct Prompt<'a> {
    #[serde(borrow, default)]
    raw: Words<'a>,
    #[serde(borrow, default)]
    label: Words<'a>,
}

#[derive(Deserialize)]
struct TestCase<'a> {
    #[serde(borrow)]
    assert: Option<&'a RawValue>,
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
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Grading<'a> {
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
pub(crate) fn read(path: &Path, format: Format, metric: Option<&str>) -> Result<FileRuns, ScoresError> {
    let text = fs::read(path).map_err(ScoresError::io(path))?;
    let text = without_mark(&text);
    let mut notes = Vec::new();
    let tests = if format == Format::PromptfooLines {
        lines(path, text, &mut notes)?
    } else {
        // Whoever evaluates from a program has the results without what is around them in a file.
        let bare = || serde_json::from_slice::<Inner<'_>>(text).ok();
        let file = serde_json::from_slice::<File<'_>>(text).map(|file| file.results);
        let results = file
            .or_else(|error| bare().ok_or(error))
            .map_err(|source| ScoresError::Json {
                path: path.to_owned(),
                place: "the content".to_owned(),
                format,
                source,
            })?;
        results.results
    };
    let mut choice = Choice::new(metric);
    let mut names = vec![PASS, SCORE];
    for (name, _) in tests.iter().flat_map(|tested| &tested.named_scores.0) {
        if !names.contains(&&**name) {
            names.push(name);
        }
    }
    choice.of(path, names.into_iter())?;
    notes.extend(choice.note());
    let runs = runs(path, &tests, &choice.chosen.unwrap_or_default());
    if runs.iter().all(|run| run.answers.is_empty()) {
        return Err(ScoresError::NoScores {
            path: path.to_owned(),
            reason: ": it has no results. Run `promptfoo eval` again".to_owned(),
        });
    }
    Ok(FileRuns { runs, notes })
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

/// The results by provider and prompt.
fn runs(path: &Path, tests: &[Tested<'_>], metric: &str) -> Vec<Run> {
    let mut first_with: HashMap<u64, u32> = HashMap::new();
    let mut runs: BTreeMap<u32, (Run, &str)> = BTreeMap::new();
    for tested in tests {
        let id = *first_with.entry(tested.print()).or_insert(tested.test_idx);
        let (run, _) = runs.entry(tested.prompt_idx).or_insert_with(|| {
            let run = Run {
                file: path.to_owned(),
                model: tested.model().to_owned(),
                metric: metric.to_owned(),
                ..Run::default()
            };
            (run, &tested.prompt.label.0)
        });
        let failed = tested.failure_reason == FAILED;
        let score = if failed { Some(0.0) } else { tested.by(metric) };
        if let Some(score) = score {
            run.failed += usize::from(failed);
            run.answers.push(tested.found(id, score));
        }
    }
    let names: Vec<String> = runs.values().map(|(run, _)| run.model.clone()).collect();
    let several = |model: &String| names.iter().filter(|name| *name == model).count() > 1;
    runs.into_values()
        .map(|(mut run, prompt)| {
            if several(&run.model) {
                run.model = format!("{} with “{}”", run.model, short(prompt));
            }
            run
        })
        .collect()
}

/// The start of a prompt, as part of a name.
fn short(prompt: &str) -> String {
    const CHARS: usize = 40;
    let mut words = prompt.split_whitespace().collect::<Vec<_>>().join(" ");
    if let Some((end, _)) = words.char_indices().nth(CHARS) {
        words.truncate(end);
        words.push('…');
    }
    words
}

impl Tested<'_> {
    fn model(&self) -> &str {
        if self.provider.label.0.is_empty() {
            &self.provider.id.0
        } else {
            &self.provider.label.0
        }
    }

    /// Equal for repetitions of a test.
    fn print(&self) -> u64 {
        let asserted = self.test_case.as_ref().and_then(|test| test.assert);
        let prompt = self.vars.0.is_empty().then_some(&self.prompt.raw.0);
        let vars: Vec<(&str, &str)> = self
            .vars
            .0
            .iter()
            .map(|(name, value)| (&**name, &*value.0))
            .collect();
        print((vars, prompt, asserted.map(RawValue::get)))
    }

    fn by(&self, metric: &str) -> Option<f64> {
        match metric {
            PASS => Some(f64::from(u8::from(self.success))),
            SCORE => Some(self.score),
            named => {
                let (_, mark) = self.named_scores.0.iter().find(|(name, _)| name == named)?;
                mark.score()
            }
        }
    }

    fn found(&self, id: u32, score: f64) -> Found {
        let response = self.response.as_ref();
        let usage = response.and_then(|response| response.token_usage.as_ref());
        let output = response.and_then(|response| response.output).map(RawValue::get);
        // Structured answers are shown as the JSON that they are.
        let text = output
            .filter(|output| *output != "null")
            .map(|output| serde_json::from_str::<String>(output).unwrap_or_else(|_| output.to_owned()));
        let cached = response.is_some_and(|response| response.cached);
        Found {
            id: id.to_string().into(),
            print: Some(self.print()),
            text: kept(&self.text()),
            truth: self.truth().and_then(kept),
            answer: Answer {
                score: narrowed(score),
                text: text.and_then(|text| kept(&text)),
                read: None,
                is_unread: self.failure_reason == FAILED,
                seconds: self
                    .latency_ms
                    .filter(|_| !cached)
                    .map(|milliseconds| milliseconds / 1000.0),
                tokens_in: usage.and_then(|usage| usage.prompt),
                tokens_out: usage.and_then(|usage| usage.completion),
            },
        }
    }

    /// The variables, or the prompt where there are none.
    fn text(&self) -> String {
        match self.vars.0.as_slice() {
            [] => self.prompt.raw.0.to_string(),
            [(_, value)] => value.0.to_string(),
            several => {
                let lines: Vec<String> = several
                    .iter()
                    .map(|(name, value)| format!("{name}: {}", value.0))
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
