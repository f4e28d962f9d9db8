//! promptfoo's assertions on a response: `contains`, `regex`, `is-json`, `llm-rubric` and more, each also with `not-`.
//!
//! The semantics are those of promptfoo 0.126. `ends-with` is an addition. No model is queried here: the caller passes in the
//! verdicts for `llm-rubric`.

mod objects;
pub(crate) mod rubric;
pub(crate) mod text;

use serde::{Deserialize, Serialize, de::IgnoredAny};
use serde_json::Value;

use crate::Message;

/// Longest texts in characters whose distance is counted, as the work grows with the product of both lengths.
const DISTANCE_CHARACTERS_MAX: usize = 20_000;

/// The assertions of one test.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Checks {
    pub(crate) checks: Vec<Check>,
    /// The weighted mean score at which the test passes. Without it, every assertion must pass.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) threshold: Option<f64>,
}

/// One assertion.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Check {
    /// The name of a [`Kind`], optionally after `not-`.
    #[serde(rename = "type")]
    pub(crate) kind: String,
    #[serde(default)]
    pub(crate) value: Value,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) threshold: Option<f64>,
    #[serde(default = "one")]
    pub(crate) weight: f64,
    /// The members of an `assert-set`.
    #[serde(default, rename = "assert", skip_serializing_if = "Vec::is_empty")]
    pub(crate) members: Vec<Check>,
    /// The grader's prompt if it is not the default, with [`rubric::RESPONSE`] in place of the response.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) rubric_prompt: Vec<Message>,
    /// A label for promptfoo's reports.
    #[serde(default, rename = "metric", skip_serializing)]
    _metric: IgnoredAny,
}

/// What assertions are applied to.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Response<'a> {
    pub(crate) text: &'a str,
    pub(crate) seconds: f64,
}

/// The result of an assertion. Some pass with a score below 1.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) struct Outcome {
    pub(crate) passes: bool,
    pub(crate) score: f64,
}

/// The supported assertion types.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Kind {
    Equals,
    Contains,
    ContainsAll,
    ContainsAny,
    Icontains,
    IcontainsAll,
    IcontainsAny,
    StartsWith,
    EndsWith,
    Regex,
    IsJson,
    ContainsJson,
    Levenshtein,
    RougeN,
    WordCount,
    Latency,
    LlmRubric,
    AssertSet,
}

/// The grader's verdicts that have not been used yet, in the order of [`Checks::rubrics`].
type Verdicts<'a> = std::slice::Iter<'a, Outcome>;

fn one() -> f64 {
    1.0
}

impl Checks {
    /// Whether the test passes. `verdicts` has one entry for each of [`Self::rubrics`].
    ///
    /// # Errors
    /// A verdict is missing, or an assertion cannot be evaluated.
    pub(crate) fn pass(&self, response: Response<'_>, verdicts: &[Outcome]) -> Result<bool, String> {
        Ok(self.checks.is_empty()
            || combined(&self.checks, self.threshold, response, &mut verdicts.iter())?.passes)
    }

    /// The assertions that need a grader.
    pub(crate) fn rubrics(&self) -> impl Iterator<Item = &Check> {
        let all = self
            .checks
            .iter()
            .flat_map(|check| std::iter::once(check).chain(&check.members));
        all.filter(|check| check.kind() == Some(Kind::LlmRubric))
    }
}

impl std::fmt::Display for Checks {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&described(&self.checks))
    }
}

impl Outcome {
    fn of(passes: bool) -> Self {
        Self {
            passes,
            score: f64::from(u8::from(passes)),
        }
    }
}

impl Check {
    /// An assertion of weight 1 without a threshold.
    pub(crate) fn new(kind: &str, value: Value) -> Self {
        Self {
            kind: kind.to_owned(),
            value,
            threshold: None,
            weight: 1.0,
            members: Vec::new(),
            rubric_prompt: Vec::new(),
            _metric: IgnoredAny,
        }
    }

    /// Its type without `not-`; `None` if that is not supported.
    pub(crate) fn kind(&self) -> Option<Kind> {
        let name = self.kind.strip_prefix("not-").unwrap_or(&self.kind);
        Kind::deserialize(Value::from(name)).ok()
    }

    /// Why the assertion cannot be evaluated for any response.
    pub(crate) fn problem(&self) -> Option<String> {
        let is_set = self.kind == "assert-set";
        if self.weight < 0.0 {
            return Some("weight must not be negative".to_owned());
        }
        if !is_set && !self.members.is_empty() {
            return Some(format!(
                "'{}' cannot contain assertions; use assert-set",
                self.kind
            ));
        }
        if self
            .members
            .iter()
            .any(|member| member.kind() == Some(Kind::AssertSet))
        {
            return Some("an assert-set cannot contain another one".to_owned());
        }
        if is_set {
            return self.members.iter().find_map(Self::problem);
        }
        let response = Response {
            text: "",
            seconds: 0.0,
        };
        self.outcome(response, &mut [Outcome::of(true)].iter()).err()
    }

    fn outcome(&self, response: Response<'_>, verdicts: &mut Verdicts<'_>) -> Result<Outcome, String> {
        if self.kind == "assert-set" {
            return combined(&self.members, self.threshold, response, verdicts);
        }
        let mut outcome = self
            .uninverted(response, verdicts)
            .map_err(|detail| format!("{} {detail}", self.kind))?;
        if self.kind.starts_with("not-") {
            outcome = Outcome {
                passes: !outcome.passes,
                score: (1.0 - outcome.score).clamp(0.0, 1.0),
            };
        }
        outcome.passes |= self.weight == 0.0;
        Ok(outcome)
    }

    /// The outcome without regard to `not-` and the weight. Invalid values are an error for every response.
    fn uninverted(&self, response: Response<'_>, verdicts: &mut Verdicts<'_>) -> Result<Outcome, String> {
        let output = response.text;
        let lower = output.to_lowercase();
        let contains = |part: &String| output.contains(part);
        let icontains = |part: &String| lower.contains(&part.to_lowercase());
        let passes = match self.kind() {
            None | Some(Kind::AssertSet) => return Err("is not a supported assertion type".to_owned()),
            Some(Kind::Equals) if self.value.is_object() || self.value.is_array() => {
                serde_json::from_str(output).is_ok_and(|found| objects::are_equal(&found, &self.value))
            }
            Some(Kind::Equals) => text::of_scalar(&self.value)? == output,
            Some(Kind::Contains) => contains(&self.text()?),
            Some(Kind::ContainsAll) => self.texts()?.iter().all(contains),
            Some(Kind::ContainsAny) => self.texts()?.iter().any(contains),
            Some(Kind::Icontains) => icontains(&self.text()?),
            Some(Kind::IcontainsAll) => self.texts()?.iter().all(icontains),
            Some(Kind::IcontainsAny) => self.texts()?.iter().any(icontains),
            Some(Kind::StartsWith) => output.starts_with(&self.text()?),
            Some(Kind::EndsWith) => output.trim_end().ends_with(self.text()?.trim_end()),
            Some(Kind::Regex) => text::matches(&self.text()?, output)?,
            Some(Kind::IsJson) => {
                objects::any_valid(&self.value, serde_json::from_str(output).ok().as_slice())?
            }
            Some(Kind::ContainsJson) => objects::any_valid(&self.value, &objects::extracted(output))?,
            Some(Kind::WordCount) => {
                text::word_range(&self.value)?.contains(&output.split_whitespace().count())
            }
            Some(Kind::Latency) => {
                response.seconds * 1000.0 <= self.threshold.ok_or("needs a threshold in milliseconds")?
            }
            Some(Kind::Levenshtein) => {
                let short = |text: &str| {
                    text.encode_utf16()
                        .take(DISTANCE_CHARACTERS_MAX)
                        .collect::<Vec<_>>()
                };
                let target = text::of_scalar(&self.value)?;
                strsim::generic_levenshtein(&short(output), &short(&target)) as f64
                    <= self.threshold.unwrap_or(5.0)
            }
            Some(Kind::RougeN) => {
                let score = text::rouge_1(output, &text::of_scalar(&self.value)?);
                let passes = score >= self.threshold.unwrap_or(0.75);
                return Ok(Outcome { passes, score });
            }
            Some(Kind::LlmRubric)
                if self.rubric_prompt.is_empty() && self.shown_value().trim().is_empty() =>
            {
                return Err("needs a value".to_owned());
            }
            Some(Kind::LlmRubric) => return Ok(*verdicts.next().ok_or("has no verdict from a grader")?),
        };
        Ok(Outcome::of(passes))
    }

    /// The value as a string that is not empty.
    fn text(&self) -> Result<String, String> {
        Some(text::of_scalar(&self.value)?)
            .filter(|text| !text.is_empty())
            .ok_or_else(|| "needs a value that is not empty".to_owned())
    }

    /// A list, or a string with commas between its parts.
    fn texts(&self) -> Result<Vec<String>, String> {
        match &self.value {
            Value::Array(items) => items.iter().map(text::of_scalar).collect(),
            _ => text::comma_separated(&self.text()?),
        }
    }

    fn shown_value(&self) -> String {
        match &self.value {
            Value::Null => described(&self.members),
            Value::String(text) => text.clone(),
            other => other.to_string(),
        }
    }
}

/// The weighted mean score. It passes if it reaches the threshold or, without one, if every assertion passes.
fn combined(
    checks: &[Check],
    threshold: Option<f64>,
    response: Response<'_>,
    verdicts: &mut Verdicts<'_>,
) -> Result<Outcome, String> {
    let (mut all_pass, mut total, mut weights) = (true, 0.0, 0.0);
    for check in checks {
        let outcome = check.outcome(response, verdicts)?;
        all_pass &= outcome.passes;
        total += outcome.score * check.weight;
        weights += check.weight;
    }
    let score = if weights > 0.0 { total / weights } else { 0.0 };
    Ok(Outcome {
        passes: threshold.map_or(all_pass, |threshold| score >= threshold),
        score,
    })
}

fn described(checks: &[Check]) -> String {
    let each = checks
        .iter()
        .map(|check| format!("{} {}", check.kind, check.shown_value().trim()));
    each.collect::<Vec<_>>().join("; ")
}

#[cfg(test)]
mod tests;
