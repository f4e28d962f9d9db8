//! Follows a path through one cell, and parses only what lies on the way.
//!
//! A string is decoded if the path continues into it, or if its object states an encoding, as SageMaker's `{data, encoding}` and
//! CloudEvents' `data_base64` do. The lines of a payload and the first dimension of a tensor (`{shape, data}` in the Open Inference
//! Protocol) are rows, even without `[*]`.

use serde_json::Value;
use serde_json::value::RawValue;

use super::{BATCH_ROWS_MAX, JsonPath, Step, index, payload};
use crate::error::shortened;
use crate::json_file::{JsonCell, Members};
use crate::value::is_gap;

/// Most keys that a message lists.
const LISTED_MAX: usize = 20;

/// What a path selects in one cell.
#[derive(Default)]
pub(crate) struct Selection {
    /// One value, or one for each row of a batch.
    pub(crate) values: Vec<JsonCell>,
    pub(crate) is_batch: bool,
    /// Whether the whole path exists, for any of the values.
    pub(crate) is_match: bool,
    /// The furthest step that found nothing, and why.
    pub(crate) stop: Option<(usize, String)>,
}

impl JsonPath {
    /// The values in the text of a cell. An absent key or position is a missing value.
    ///
    /// # Errors
    /// The cell has another structure, cannot be decoded, or exceeds a limit. The message quotes nothing from it.
    pub(crate) fn select(&self, cell: &str) -> Result<Selection, String> {
        let mut walk = Walk {
            path: self,
            found: Selection::default(),
        };
        walk.text(cell.trim(), 0)?;
        Ok(walk.found)
    }
}

/// Whether a text is a list without strings or objects, such as `[0.2, 0.8]`.
pub(crate) fn is_number_list(text: &str) -> bool {
    text.starts_with('[') && !text.contains(['"', '{'])
}

#[derive(Clone, Copy)]
enum Node<'a> {
    /// Valid JSON, without surrounding spaces.
    Json(&'a str),
    Text(&'a str),
}

struct Walk<'p> {
    path: &'p JsonPath,
    found: Selection,
}

/// Each method takes `at`, the number of steps that have been taken.
impl<'p> Walk<'p> {
    fn step(&self, at: usize) -> Option<&'p Step> {
        self.path.steps.get(at).map(|(step, _)| step)
    }

    /// A sentence about the value that has been reached.
    fn describe(&self, at: usize, predicate: &str) -> String {
        let text = self.path.text.as_str();
        let end = self.path.steps.get(at).map_or(text.len(), |(_, start)| *start);
        format!("'{}' {predicate}", text.get(..end).unwrap_or(text))
    }

    fn push(&mut self, value: JsonCell) -> Result<(), String> {
        if self.found.values.len() == BATCH_ROWS_MAX {
            return Err(self.describe(usize::MAX, &payload::too_many_rows()));
        }
        self.found.values.push(value);
        Ok(())
    }

    fn take(&mut self, value: JsonCell) -> Result<(), String> {
        self.found.is_match = true;
        self.push(value)
    }

    fn stop(&mut self, at: usize, predicate: impl FnOnce() -> String) -> Result<(), String> {
        if self.found.stop.as_ref().is_none_or(|(known, _)| *known < at) {
            self.found.stop = Some((at, self.describe(at, &predicate())));
        }
        self.push(JsonCell::default())
    }

    fn visit(&mut self, node: Node<'_>, at: usize) -> Result<(), String> {
        match node {
            Node::Json(json) => self.json(json, at),
            Node::Text(text) => self.text(text, at),
        }
    }

    fn json(&mut self, json: &str, at: usize) -> Result<(), String> {
        let Some(step) = self.step(at) else {
            return self.take(JsonCell::of_json(json.to_owned()));
        };
        let failed = |why: String| self.describe(at, &why);
        match (json.as_bytes().first(), step) {
            (Some(b'"'), _) => {
                let text: String = payload::json(json).map_err(failed)?;
                payload::check_size(text.len()).map_err(failed)?;
                self.text(text.trim(), at)
            }
            (Some(b'{'), Step::Key(key)) => {
                let Members(members) = payload::json::<Members<&RawValue>>(json).map_err(failed)?;
                self.member(&members, key, at)
            }
            (Some(b'['), _) => {
                let items: Vec<&RawValue> = payload::json(json).map_err(failed)?;
                self.list(
                    &Vec::from_iter(items.into_iter().map(|item| Node::Json(item.get()))),
                    at,
                )
            }
            (Some(b'n'), _) => self.stop(at, || "is null".to_owned()),
            (Some(b'{'), _) => Err(self.describe(at, "is an object; select one of its keys with .KEY")),
            _ => Err(self.describe(at, "is a single value, so the path must end there")),
        }
    }

    fn member(&mut self, members: &[(String, &RawValue)], key: &str, at: usize) -> Result<(), String> {
        let find = |key: &str| {
            members
                .iter()
                .find(|(own, _)| own == key)
                .map(|(_, value)| value.get())
        };
        let string = |key: &str| payload::json::<String>(find(key)?).ok();
        let Some(value) = find(key) else {
            let keys = members.iter().take(LISTED_MAX).map(|(key, _)| shortened(key));
            return self.stop(at, || {
                format!(
                    "has no key '{key}' (available: {})",
                    Vec::from_iter(keys).join(", ")
                )
            });
        };
        if members.iter().filter(|(own, _)| own == key).count() > 1 {
            return Err(self.describe(at, &format!("has the key '{key}' twice")));
        }
        let at = at + 1;
        let encoding = match key {
            "data" => string("encoding").map(|encoding| encoding.to_ascii_lowercase()),
            "data_base64" => Some("base64".to_owned()),
            _ => None,
        };
        if let Some(encoding) = encoding.filter(|name| ["base64", "csv", "json"].contains(&name.as_str()))
            && let Some(text) = string(key)
        {
            if encoding != "base64" {
                return self.payload(&text, encoding == "csv", at);
            }
            let content_type = string("observedContentType").or_else(|| string("datacontenttype"));
            let text = payload::base64(&text).map_err(|why| self.describe(at, &why))?;
            let at = at + usize::from(self.step(at) == Some(&Step::Base64));
            return self.payload(&text, content_type.is_some_and(|name| name.contains("csv")), at);
        }
        if let Some(shape) = find("shape").filter(|_| key == "data" && value.starts_with('[')) {
            return self.tensor(shape, value, at);
        }
        // In the protocols of TensorFlow Serving, KServe and MLflow, this list has an element for each row.
        if key == "predictions" && self.step(at).is_none() && is_number_list(value) {
            return Err(self.describe(at, "is a batch; add [*] to read one row for each element"));
        }
        self.json(value, at)
    }

    /// Takes a step into the elements of an array, the fields of a line, or one row of a tensor.
    fn list(&mut self, items: &[Node<'_>], at: usize) -> Result<(), String> {
        let position = match self.step(at) {
            Some(Step::Each) if items.is_empty() => return Err(self.describe(at, "is an empty batch")),
            Some(Step::Each) => {
                self.found.is_batch = true;
                return items.iter().try_for_each(|item| self.visit(*item, at + 1));
            }
            Some(Step::Index(position)) => Some(*position),
            Some(Step::Key(key)) => index(key),
            Some(Step::Base64) | None => None,
        };
        let advice = "is a list; select an element with [0], or one row for each element with [*]";
        match items.get(position.ok_or_else(|| self.describe(at, advice))?) {
            Some(item) => self.visit(*item, at + 1),
            None => self.stop(at, || format!("has {} elements, counted from 0", items.len())),
        }
    }

    /// One row of a CSV payload or a tensor. A single value stands for itself.
    fn row(&mut self, items: &[Node<'_>], at: usize) -> Result<(), String> {
        let is_positional = |step: &Step| match step {
            Step::Key(key) => index(key).is_some(),
            step => *step != Step::Base64,
        };
        match (items, self.step(at)) {
            ([only], step) if !step.is_some_and(is_positional) => self.visit(*only, at),
            (_, Some(_)) => self.list(items, at),
            (_, None) => {
                let element = |item: &Node<'_>| match *item {
                    Node::Text(text) if text.parse::<f64>().is_err() => Value::from(text).to_string(),
                    Node::Text(text) | Node::Json(text) => text.to_owned(),
                };
                let elements = Vec::from_iter(items.iter().map(element));
                self.take(JsonCell::of_json(format!("[{}]", elements.join(","))))
            }
        }
    }

    /// Starts a batch that needs no `[*]`, and returns the step at which each of its rows continues.
    fn start_rows(&mut self, at: usize) -> usize {
        self.found.is_batch = true;
        at + usize::from(self.step(at) == Some(&Step::Each))
    }

    fn tensor(&mut self, shape: &str, data: &str, at: usize) -> Result<(), String> {
        let mut elements = Vec::new();
        flatten(data, &mut elements).map_err(|why| self.describe(at, &why))?;
        let shape: Vec<usize> = payload::json(shape).unwrap_or_else(|_| vec![0]);
        let size = shape
            .iter()
            .try_fold(1_usize, |size, length| size.checked_mul(*length));
        if elements.is_empty() || size != Some(elements.len()) {
            return Err(self.describe(at, "is empty, or does not match the shape of its tensor"));
        }
        let width = elements.len() / shape.first().copied().unwrap_or(1);
        let at = self.start_rows(at);
        elements.chunks(width).try_for_each(|row| self.row(row, at))
    }

    fn csv(&mut self, text: &str, is_declared: bool, at: usize) -> Result<(), String> {
        let lines = payload::csv(text).map_err(|why| self.describe(at, &why))?;
        let is_batch = is_declared || lines.len() > 1 || self.step(at) == Some(&Step::Each);
        let at = if is_batch { self.start_rows(at) } else { at };
        lines
            .iter()
            .try_for_each(|line| self.row(&Vec::from_iter(line.iter().map(|field| Node::Text(field))), at))
    }

    /// A text whose encoding is stated.
    fn payload(&mut self, text: &str, is_csv: bool, at: usize) -> Result<(), String> {
        payload::check_size(text.len()).map_err(|why| self.describe(at, &why))?;
        let text = text.trim_end();
        // Some containers return JSON under the content type of CSV.
        if is_csv && !text.is_empty() && !text.starts_with(['[', '{']) {
            return self.csv(text, true, at);
        }
        let is_whole = self.step(at).is_none() && payload::is_json(text);
        if is_whole || is_json_lines(text) {
            return self.documents(text.trim(), at);
        }
        self.text(text.trim(), at)
    }

    /// One JSON value, or one on each line.
    fn documents(&mut self, text: &str, at: usize) -> Result<(), String> {
        payload::check_depth(text).map_err(|why| self.describe(at, &why))?;
        if !is_json_lines(text) {
            return self.json(text, at);
        }
        let at = self.start_rows(at);
        text.lines().try_for_each(|line| self.json(line.trim(), at))
    }

    fn text(&mut self, text: &str, at: usize) -> Result<(), String> {
        let Some(step) = self.step(at) else {
            return self.take(Value::from(text).into());
        };
        if is_gap(text) {
            return self.stop(at, || "is empty".to_owned());
        }
        if *step == Step::Base64 {
            let text = payload::base64(text).map_err(|why| self.describe(at, &why))?;
            return self.payload(&text, !payload::is_json(&text), at + 1);
        }
        if text.starts_with(['[', '{']) || text.starts_with("\"{\\") {
            return self.documents(text, at);
        }
        // Without a stated encoding, only an object or array shows that a text is base64. These are their first letters.
        if text.starts_with(['e', 'W']) {
            payload::check_size(text.len() / 4 * 3).map_err(|why| self.describe(at, &why))?;
            let decoded = payload::base64(text).unwrap_or_default();
            if decoded.starts_with(['[', '{']) && (payload::is_json(&decoded) || is_json_lines(&decoded)) {
                return self.documents(decoded.trim(), at);
            }
        }
        match step {
            Step::Key(key) if index(key).is_none() => {
                Err(self.describe(at, &format!("is not a JSON object, so it has no key '{key}'")))
            }
            _ => self.csv(text, false, at),
        }
    }
}

fn is_json_lines(text: &str) -> bool {
    text.trim_end().contains('\n') && text.lines().all(payload::is_json)
}

/// The elements of a tensor in row-major order. Its depth has been checked.
fn flatten<'a>(json: &'a str, elements: &mut Vec<Node<'a>>) -> Result<(), String> {
    if !json.starts_with('[') {
        elements.push(Node::Json(json));
        return Ok(());
    }
    let items: Vec<&RawValue> = payload::json(json)?;
    items
        .into_iter()
        .try_for_each(|item| flatten(item.get(), elements))
}
