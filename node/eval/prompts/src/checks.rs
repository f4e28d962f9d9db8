//! Checks of an answer that need no model, as promptfoo has them: `contains`, `regex`, `is-json` and more, each also with `not-`.

use regex::RegexBuilder;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::json;

/// Largest compiled regular expression of a stranger's file.
const PATTERN_BYTES_MAX: usize = 1 << 20;
/// Longest texts in characters whose distance is counted, as the work grows with the product of both lengths.
const DISTANCE_CHARACTERS_MAX: usize = 20_000;

/// What is checked of one answer.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct Checks {
    pub(crate) checks: Vec<Check>,
    /// The score from which on the answer counts as right, and else as wrong.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) threshold: Option<f64>,
}

/// One check.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct Check {
    /// One of `KINDS`, perhaps with `not-` before it.
    #[serde(rename = "type")]
    pub(crate) kind: String,
    #[serde(default)]
    pub(crate) value: Value,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) threshold: Option<f64>,
    #[serde(default = "one")]
    pub(crate) weight: f64,
}

/// The checks there are.
const KINDS: [&str; 14] = [
    "equals",
    "contains",
    "contains-all",
    "contains-any",
    "contains-json",
    "icontains",
    "icontains-all",
    "icontains-any",
    "starts-with",
    "ends-with",
    "regex",
    "is-json",
    "levenshtein",
    "rouge-n",
];

fn one() -> f64 {
    1.0
}

impl Checks {
    /// 1 where all checks pass, or where their weighted share reaches the threshold; else 0.
    pub(crate) fn score(&self, answer: &str) -> f64 {
        let weights: f64 = self.checks.iter().map(|check| check.weight.max(0.0)).sum();
        if weights <= 0.0 {
            return 0.0;
        }
        let score = self
            .checks
            .iter()
            .map(|check| check.score(answer) * check.weight.max(0.0))
            .sum::<f64>()
            / weights;
        f64::from(u8::from(score >= self.threshold.unwrap_or(1.0)))
    }
}

impl std::fmt::Display for Checks {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        for (place, check) in self.checks.iter().enumerate() {
            let comma = if place == 0 { "" } else { "; " };
            write!(f, "{comma}{} {}", check.kind, check.text())?;
        }
        Ok(())
    }
}

impl Check {
    /// Whether there is such a check here.
    pub(crate) fn is_known(&self) -> bool {
        KINDS.contains(&self.kind.strip_prefix("not-").unwrap_or(&self.kind))
    }

    /// What is wrong with the check, before any answer is.
    pub(crate) fn problem(&self) -> Option<String> {
        let kind = self.kind.strip_prefix("not-").unwrap_or(&self.kind);
        if !self.is_known() {
            return Some(format!(
                "'{}' is not supported; supported checks are {}, each with an optional not- prefix",
                self.kind,
                KINDS.join(", ")
            ));
        }
        match kind {
            "regex" => pattern(&self.text()).err().map(|error| error.to_string()),
            "is-json" | "contains-json" => self.schema().err(),
            _ if self.value.is_null() => Some(format!("'{}' needs a value", self.kind)),
            _ => None,
        }
    }

    fn score(&self, answer: &str) -> f64 {
        let (kind, is_inverse) = match self.kind.strip_prefix("not-") {
            Some(kind) => (kind, true),
            None => (self.kind.as_str(), false),
        };
        f64::from(u8::from(self.holds(kind, answer) != is_inverse))
    }

    fn holds(&self, kind: &str, answer: &str) -> bool {
        let text = || self.text();
        let lower = answer.to_lowercase();
        match kind {
            "equals" if self.value.is_object() || self.value.is_array() => {
                serde_json::from_str::<Value>(answer)
                    .is_ok_and(|found| json::equal_fields(&found, &self.value) == 1.0)
            }
            "equals" => text().trim() == answer,
            "contains" => answer.contains(&text()),
            "contains-all" => self.texts().iter().all(|text| answer.contains(text)),
            "contains-any" => self.texts().iter().any(|text| answer.contains(text)),
            "icontains" => lower.contains(&text().to_lowercase()),
            "icontains-all" => self
                .texts()
                .iter()
                .all(|text| lower.contains(&text.to_lowercase())),
            "icontains-any" => self
                .texts()
                .iter()
                .any(|text| lower.contains(&text.to_lowercase())),
            "starts-with" => answer.starts_with(&text()),
            "ends-with" => answer.ends_with(&text()),
            "regex" => pattern(&text()).is_ok_and(|pattern| pattern.is_match(answer)),
            "is-json" => serde_json::from_str(answer).is_ok_and(|found| self.allows(&found)),
            "contains-json" => json::found(answer).is_some_and(|found| self.allows(&found)),
            "rouge-n" => {
                fieldmark_scorers::text::rouge_n(answer, &text(), 1) >= self.threshold.unwrap_or(0.75)
            }
            "levenshtein" => {
                let short = |text: &str| text.chars().take(DISTANCE_CHARACTERS_MAX).collect::<String>();
                strsim::levenshtein(&short(answer), &short(&text())) as f64 <= self.threshold.unwrap_or(5.0)
            }
            _ => false,
        }
    }

    fn text(&self) -> String {
        crate::record::text(&self.value)
            .map(|text| text.into_owned())
            .unwrap_or_default()
    }

    /// A list, or a text with commas between its parts.
    fn texts(&self) -> Vec<String> {
        match &self.value {
            Value::String(text) => text.split(',').map(|part| part.trim().to_owned()).collect(),
            other => crate::record::references(other),
        }
    }

    /// The schema of a check for JSON, as JSON or its text.
    fn schema(&self) -> Result<Option<jsonschema::Validator>, String> {
        match &self.value {
            Value::Null => Ok(None),
            Value::String(text) if text.trim().is_empty() => Ok(None),
            Value::String(text) => json::schema(text).map(|(_, schema)| Some(schema)),
            schema => json::schema(&schema.to_string()).map(|(_, schema)| Some(schema)),
        }
    }

    fn allows(&self, found: &Value) -> bool {
        self.schema()
            .is_ok_and(|schema| schema.is_none_or(|schema| schema.is_valid(found)))
    }
}

fn pattern(text: &str) -> Result<regex::Regex, regex::Error> {
    RegexBuilder::new(text).size_limit(PATTERN_BYTES_MAX).build()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn checks_hold_as_in_promptfoo() {
        let answer = "Bonjour le monde {\"a\": 1}";
        for (kind, value, expected) in [
            ("contains", json!("Bonjour"), 1.0),
            ("contains", json!("bonjour"), 0.0),
            ("icontains", json!("bonjour"), 1.0),
            ("not-icontains", json!("bonjour"), 0.0),
            ("contains-all", json!(["Bonjour", "monde"]), 1.0),
            ("contains-all", json!("Bonjour, world"), 0.0),
            ("contains-any", json!("Bonjour, world"), 1.0),
            ("icontains-all", json!(["BONJOUR", "MONDE"]), 1.0),
            ("icontains-any", json!(["x"]), 0.0),
            ("starts-with", json!("Bon"), 1.0),
            ("ends-with", json!("}"), 1.0),
            ("equals", json!("Bonjour"), 0.0),
            ("regex", json!("^Bon.*monde"), 1.0),
            ("is-json", json!(null), 0.0),
            ("contains-json", json!({"type": "object", "required": ["a"]}), 1.0),
            ("contains-json", json!("{\"required\": [\"b\"]}"), 0.0),
            ("levenshtein", json!("Bonjour le monde {'a': 1}"), 1.0),
            ("not-levenshtein", json!("x"), 1.0),
            ("rouge-n", json!("Bonjour le monde a 1"), 1.0),
        ] {
            let check = Check {
                kind: kind.into(),
                value,
                threshold: None,
                weight: 1.0,
            };
            assert_eq!(check.problem(), None);
            assert_eq!(check.score(answer), expected, "{check:?}");
        }
    }

    #[test]
    fn checks_are_weighed() {
        let check = |value: &str, weight| Check {
            kind: "contains".into(),
            value: json!(value),
            threshold: None,
            weight,
        };
        let mut checks = Checks {
            checks: vec![check("a", 3.0), check("b", 1.0)],
            threshold: None,
        };
        assert_eq!((checks.score("a"), checks.score("a b")), (0.0, 1.0));
        checks.threshold = Some(0.7);
        assert_eq!(checks.score("a"), 1.0);
        checks.threshold = Some(0.8);
        assert_eq!(checks.score("a"), 0.0);
    }
}
