//! Paths into nested values, such as `response.predictions[*].score`. `json_path/walk.rs` follows them.
//!
//! ```text
//! path = column ( "." key | "[" quoted key "]" | "[" index "]" | "[*]" | ".base64()" )+
//! ```
//!
//! What a path selects depends on one cell alone.

use crate::error::shortened;
use crate::roles::position;

mod payload;
mod walk;

pub(crate) use walk::{Selection, is_number_list};

/// Most steps of a path.
const STEPS_MAX: usize = 32;
/// Most levels of the JSON in a cell or a payload.
const DEPTH_MAX: usize = 64;
/// Most bytes of a payload: JSON or CSV inside a string, or base64 after decoding.
const PAYLOAD_BYTES_MAX: usize = 16 << 20;
/// Most rows of one request. The store counts them in 16 bits.
const BATCH_ROWS_MAX: usize = u16::MAX as usize;
/// Keys that say where a value is, but not what it is.
const CONTAINERS: [&str; 5] = ["data", "data_base64", "predictions", "outputs", "instances"];

#[derive(Debug, Clone, PartialEq, Eq)]
enum Step {
    Key(String),
    Index(usize),
    /// Each element is a row.
    Each,
    Base64,
}

/// A path, resolved against the columns of a table.
#[derive(Debug, Clone)]
pub(crate) struct JsonPath {
    pub(crate) text: String,
    /// The column in which it starts.
    pub(crate) column: usize,
    /// Each step, and where it starts in the text.
    steps: Vec<(Step, usize)>,
}

impl JsonPath {
    /// Reads a name as a path from the longest column name with which it starts. `None` if it is itself a column, or starts with
    /// none.
    pub(crate) fn parse(text: &str, columns: &[String]) -> Option<Result<Self, String>> {
        if position(columns, text).is_some() {
            return None;
        }
        let mut splits = text.rmatch_indices(['.', '[']);
        let (column, mut at) = splits.find_map(|(at, _)| Some((position(columns, text.get(..at)?)?, at)))?;
        let mut steps = Vec::new();
        while let Some(rest) = text.get(at..).filter(|rest| !rest.is_empty()) {
            let Some((step, length)) = step(rest) else {
                return Some(Err(format!(
                    "'{text}' is neither a column nor a valid path: expected .key, [\"key\"], [0] or [*] at '{}'",
                    shortened(rest)
                )));
            };
            if steps.len() == STEPS_MAX {
                let path = shortened(text);
                return Some(Err(format!("the path '{path}' has more than {STEPS_MAX} steps")));
            }
            steps.push((step, at));
            at += length;
        }
        let text = text.to_owned();
        Some(Ok(Self { text, column, steps }))
    }

    /// The last key, if it names the value: `p_fraud` for `response.p_fraud[*]`, and none for `outputs[0].data` or `scores[1]`.
    pub(crate) fn key(&self) -> Option<&str> {
        match self.last_selector()? {
            Step::Key(key) if !CONTAINERS.contains(&key.as_str()) && index(key).is_none() => Some(key),
            _ => None,
        }
    }

    /// Whether it ends by selecting a position.
    pub(crate) fn is_indexed(&self) -> bool {
        match self.last_selector() {
            Some(Step::Key(key)) => index(key).is_some(),
            step => step.is_some(),
        }
    }

    fn last_selector(&self) -> Option<&Step> {
        let mut steps = self.steps.iter().rev().map(|(step, _)| step);
        steps.find(|step| matches!(step, Step::Key(_) | Step::Index(_)))
    }
}

/// Whether a name has the form of a path. It is one only if no column has this name.
pub(crate) fn may_be_path(name: &str) -> bool {
    name.contains(['.', '['])
}

/// The first step of a text, and its length.
fn step(text: &str) -> Option<(Step, usize)> {
    if let Some(rest) = text.strip_prefix('.') {
        let key = rest.split(['.', '[']).next().filter(|key| !key.is_empty())?;
        let step = match key {
            "base64()" => Step::Base64,
            "*" => Step::Each,
            key => Step::Key(key.to_owned()),
        };
        return Some((step, key.len() + 1));
    }
    let rest = text.strip_prefix('[')?;
    for (open, close) in [('"', "\"]"), ('\'', "']")] {
        if let Some(quoted) = rest.strip_prefix(open) {
            let (key, _) = quoted.split_once(close)?;
            return Some((Step::Key(key.to_owned()), key.len() + 4));
        }
    }
    let (inside, _) = rest.split_once(']')?;
    let step = match inside {
        "*" | "" => Step::Each,
        digits => Step::Index(index(digits)?),
    };
    Some((step, inside.len() + 2))
}

fn index(digits: &str) -> Option<usize> {
    digits.parse().ok()
}
