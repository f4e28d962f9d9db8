//! What `task.toml` says.

use fieldmark_scorers::{Kind, Scorer};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use super::lm_eval::Settings;
use crate::{Message, Parameters};

/// A task as its file has it.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Definition {
    /// How a response is scored: `accuracy`, `json`, `equal`, `tests_passed`, `judge`, or a text metric such as `exact_match`
    /// or `f1`.
    pub(crate) metric: Metric,
    /// The column with the ground truth, or a template if it contains `{{`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) answer: Option<String>,
    /// How the data identifies the correct choice. `index` counts from 0, and `number` from 1.
    #[serde(default, skip_serializing_if = "AnswerIs::is_text")]
    pub(crate) answer_is: AnswerIs,
    /// The labels that the model chooses from.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) labels: Vec<String>,
    /// The column with a record's choices, or one column per choice.
    #[serde(default, skip_serializing_if = "Vec::is_empty", with = "one_or_several")]
    pub(crate) choices: Vec<String>,
    /// `text` parses the generated text; `likeliest` uses the log-probabilities of the first token.
    #[serde(default)]
    pub(crate) read: Read,
    /// A regular expression whose last match is the prediction.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) pattern: Option<String>,
    /// The JSON schema of a response.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) schema: Option<String>,
    /// Whether the server constrains responses to the schema.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) hold_to_schema: bool,
    /// The LLM judge that scores responses.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) judge: Option<String>,
    /// The criteria that the judge applies.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) rubric: Option<String>,
    /// The model that grades `llm-rubric` assertions.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) grader: Option<String>,
    /// The system prompt.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) system: Option<String>,
    /// A template in which `{{ column }}` inserts a column, a list of messages, or `{ messages = "column" }` for a stored
    /// conversation.
    pub(crate) prompt: Prompt,
    /// What the metric `equal` ignores in both texts.
    #[serde(default, skip_serializing_if = "Ignore::is_nothing")]
    pub(crate) ignore: Ignore,
    /// Present in tasks that follow lm-eval's rules.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) lm_eval: Option<Settings>,
    /// Generation parameters.
    #[serde(default)]
    pub(crate) parameters: Parameters,
    /// Few-shot examples, each an `[[examples]]` table of column values. They are never scored.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) examples: Vec<Map<String, Value>>,
}

/// What is asked: one text, a conversation, or the one that each record brings.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(untagged)]
pub(crate) enum Prompt {
    Text(String),
    Conversation(Vec<Message>),
    /// All but the last message of a column's conversation.
    Column {
        messages: String,
    },
}

/// How a response is scored.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "&'static str")]
#[non_exhaustive]
pub enum Metric {
    /// 1 for the correct label or choice.
    Accuracy,
    /// Any registered scorer of texts, against the best of the record's references.
    Text(&'static Scorer),
    /// The fraction of correct fields, in JSON that is valid under the schema.
    Json,
    /// 1 if the texts are equal apart from what `ignore` removes.
    Equal,
    /// 1 if the record's assertions pass, or enough of them for its threshold.
    Checks,
    /// The verdict of an LLM judge.
    Judge,
}

impl Metric {
    /// The name in files.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Accuracy => "accuracy",
            Self::Text(scorer) => scorer.name,
            Self::Json => "json",
            Self::Equal => "equal",
            Self::Checks => "tests_passed",
            Self::Judge => "judge",
        }
    }

    /// Whether references are a few words long, and may list alternatives.
    pub(crate) fn is_short_text(self) -> bool {
        matches!(self, Self::Text(scorer) if scorer.kind == Kind::ShortText)
    }

    /// Every metric that a task file can name.
    pub(crate) fn all() -> impl Iterator<Item = Self> {
        let is_text = |scorer: &&Scorer| matches!(scorer.kind, Kind::ShortText | Kind::LongText);
        let texts = fieldmark_scorers::ALL
            .iter()
            .copied()
            .filter(is_text)
            .map(Self::Text);
        let others = [Self::Json, Self::Equal, Self::Checks, Self::Judge];
        [Self::Accuracy].into_iter().chain(texts).chain(others)
    }
}

impl From<Metric> for &'static str {
    fn from(metric: Metric) -> Self {
        metric.name()
    }
}

impl TryFrom<String> for Metric {
    type Error = String;

    fn try_from(name: String) -> Result<Self, String> {
        let current = if name == "checks" {
            Self::Checks.name()
        } else {
            &name
        };
        Self::all()
            .find(|metric| metric.name() == current)
            .ok_or_else(|| {
                let known: Vec<&str> = Self::all().map(Self::name).collect();
                format!("unknown metric '{name}', expected one of {}", known.join(", "))
            })
    }
}

/// What `equal` takes out of both texts before it compares them.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct Ignore {
    /// Letter case.
    pub(crate) case: bool,
    /// Punctuation characters.
    pub(crate) punctuation: bool,
    /// Digits.
    pub(crate) numbers: bool,
    /// Regular expressions.
    pub(crate) patterns: Vec<String>,
}

impl Ignore {
    fn is_nothing(&self) -> bool {
        *self == Self::default()
    }
}

/// Where the answer is read from.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Read {
    /// What the model writes.
    #[default]
    Text,
    /// The log-probabilities of its first token.
    Likeliest,
}

/// How the data says which choice or label is right.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum AnswerIs {
    /// By its text.
    #[default]
    Text,
    /// By its letter: A is the first.
    Letter,
    /// By its place, from 0.
    Index,
    /// By its place, from 1.
    Number,
}

impl AnswerIs {
    fn is_text(&self) -> bool {
        *self == Self::Text
    }

    /// The place of the right one; `None` where it is said by its text, or wrongly.
    pub(crate) fn place(self, answer: &str) -> Option<usize> {
        match self {
            Self::Text => None,
            Self::Letter => match answer.as_bytes() {
                [letter] if letter.is_ascii_alphabetic() => {
                    Some(usize::from(letter.to_ascii_uppercase() - b'A'))
                }
                _ => None,
            },
            Self::Index => whole(answer),
            Self::Number => whole(answer)?.checked_sub(1),
        }
    }
}

/// A whole number, also one that a table wrote as `2.0`.
fn whole(text: &str) -> Option<usize> {
    text.strip_suffix(".0").unwrap_or(text).parse().ok()
}

/// A list that may be written as one text.
mod one_or_several {
    use serde::{Deserialize, Deserializer, Serialize, Serializer};

    #[derive(Deserialize)]
    #[serde(untagged)]
    enum Written {
        One(String),
        Several(Vec<String>),
    }

    pub(super) fn serialize<S: Serializer>(items: &[String], serializer: S) -> Result<S::Ok, S::Error> {
        match items {
            [one] => one.serialize(serializer),
            several => several.serialize(serializer),
        }
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<String>, D::Error> {
        Ok(match Written::deserialize(deserializer)? {
            Written::One(one) => vec![one],
            Written::Several(several) => several,
        })
    }
}
