//! What a model is asked, and what it answers.

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use crate::chat::Fields;

/// A row of the data, by the names of its columns. Cells of tables are texts; lines of JSON may hold anything.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Record {
    /// What the file calls it, or its number.
    pub id: String,
    pub fields: Map<String, Value>,
}

/// Who says something.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Role {
    System,
    User,
    Assistant,
}

/// A part of a conversation, as OpenAI's API has it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Message {
    pub role: Role,
    pub content: String,
}

/// How a model is to answer.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Parameters {
    /// Sampling temperature. Default: 0.
    pub temperature: f64,
    /// Nucleus sampling threshold.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub top_p: Option<f64>,
    /// Random seed. Default: 1.
    pub seed: u64,
    /// Maximum number of output tokens, including reasoning. Default: no limit.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max_tokens: Option<u32>,
    /// Stop sequences.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub stop: Vec<String>,
}

impl Default for Parameters {
    fn default() -> Self {
        Self {
            temperature: 0.0,
            top_p: None,
            seed: 1,
            max_tokens: None,
            stop: Vec::new(),
        }
    }
}

/// What a model is asked. Everything that can change the answer is in it.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Question {
    pub messages: Vec<Message>,
    pub parameters: Parameters,
    /// A JSON schema that the server holds the answer to.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub schema: Option<Value>,
    /// Whether the likeliest first tokens are wanted.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub wants_likely: bool,
    /// Which time the same is asked, from 0.
    #[serde(default)]
    pub repetition: u32,
    /// The fields of a recorded request that is replayed. They replace `messages`, and are sent as they are.
    #[serde(default, skip_serializing_if = "Fields::is_empty")]
    pub recorded: Fields,
}

/// What a model answers.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Reply {
    /// Without reasoning that the server keeps apart; that inside the text is still there.
    pub text: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reasoning: Option<String>,
    /// Whether the answer was ended by its limit of tokens.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_cut: bool,
    /// From the question to the end of the answer.
    pub seconds: f64,
    /// When it was there, in seconds since 1970.
    #[serde(default)]
    pub arrived: f64,
    /// Tokens of the question, where the server counts them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tokens_in: Option<u64>,
    /// Tokens of the answer with its reasoning.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tokens_out: Option<u64>,
    /// The likeliest first tokens with the logarithms of their probabilities.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub likely: Vec<(String, f64)>,
}
