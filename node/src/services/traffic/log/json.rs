//! The body of `POST /v1/predictions`. A request is stored completely or not at all.

use std::borrow::Cow;
use std::fmt;

use bytes::Bytes;
use fieldmark_node_core::io::CommandError;
use fieldmark_node_data::{BatchRow, Mapping, Members, named_person};
use fieldmark_protocol::machine::Read;
use fieldmark_protocol::release::Threshold;
use fieldmark_results::traffic::LogSource;
use fieldmark_spool::Content;
use serde::Deserialize;
use serde::de::{self, Deserializer, SeqAccess, Visitor};
use serde_json::value::RawValue;

use super::consistency::Consistency;
use super::{Fields, Known, Layout, LogOutcome, ModelOptions, Syntax, Target, Upload};
use crate::home::Home;
use crate::services::handle::NodeHandle;
use crate::support::{blocking, invalid, storage};

/// The largest body.
pub const BYTES_MAX: usize = 16 << 20;
/// The most rows of a request.
const ROWS_MAX: usize = 100_000;
/// The largest row, and the largest list of classes.
const ROW_BYTES_MAX: usize = 1 << 20;
/// The most bytes that the rows take in memory: a model with a fixed batch size multiplies its inputs.
const CONTENT_BYTES_MAX: usize = 8 * BYTES_MAX;
/// The most sets of keys among the rows of a request.
const LAYOUTS_MAX: usize = 64;
/// The most entries of a label map.
const MAPPED_MAX: usize = 256;

const EXAMPLE: &str = r#"{"model": "fraud-model", "predictions": [{"id": "p-1", "time": "2026-12-20T08:30:00Z", "probabilities": {"fraud": 0.9}}]}"#;

#[derive(Deserialize)]
#[serde(deny_unknown_fields, expecting = "an object")]
struct Body<'a> {
    model: String,
    #[serde(borrow, deserialize_with = "rows")]
    predictions: Vec<&'a RawValue>,
    target: Option<Target>,
    classes: Option<&'a RawValue>,
    positive: Option<&'a RawValue>,
    threshold: Option<Threshold>,
    label_map: Option<&'a RawValue>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, expecting = "an object")]
struct Row<'a> {
    #[serde(borrow)]
    id: &'a RawValue,
    time: &'a RawValue,
    prediction: Option<&'a RawValue>,
    #[serde(alias = "probability")]
    probabilities: Option<&'a RawValue>,
    confidence: Option<&'a RawValue>,
    label: Option<&'a RawValue>,
    slice: Option<&'a RawValue>,
    person: Option<&'a RawValue>,
    inputs: Option<&'a RawValue>,
}

/// Reads a body and stores its rows. They are durable on return.
///
/// # Errors
/// As [`parse`], and those of the store.
pub async fn store(node: &NodeHandle, body: Bytes) -> Result<LogOutcome, CommandError> {
    let (home, reader) = (std::sync::Arc::clone(&node.home), node.store.clone());
    super::store(node, blocking(move || parse(&home, &reader, &body)).await?).await
}

/// Reads a body.
///
/// # Errors
/// `invalid`, naming the first row that cannot be used, counted from 1.
pub fn parse(home: &Home, store: &dyn Read, body: &[u8]) -> Result<Content, CommandError> {
    let (options, rows) = envelope(body).map_err(invalid)?;
    let known = Known::find(home, Some(store), &options.name)?;
    let series = super::persons::series_by_request(store, &options.name, &known).map_err(storage)?;
    content(&Upload::new(home, options, known), &rows, series.is_none()).map_err(invalid)
}

pub(super) fn envelope(body: &[u8]) -> Result<(ModelOptions, Vec<&RawValue>), String> {
    if body.len() > BYTES_MAX {
        return Err(format!(
            "the body exceeds {} MiB; send several requests",
            BYTES_MAX >> 20
        ));
    }
    let malformed = |why: &str| format!("{why:.200}; send JSON such as {EXAMPLE}");
    if !body.trim_ascii_start().starts_with(b"{") {
        return Err(malformed("the body is not an object"));
    }
    let body: Body<'_> = serde_json::from_slice(body).map_err(|error| malformed(&error.to_string()))?;
    let classes = body
        .classes
        .map(decode::<Vec<&RawValue>>)
        .transpose()
        .map_err(|why| format!("\"classes\": {why}"))?;
    let classes = classes
        .into_iter()
        .flatten()
        .map(|class| scalar("classes", class).map(Cow::into_owned));
    let (values, mapped) = members(body.label_map).map_err(|why| format!("\"label_map\": {why}"))?;
    if values.len() > MAPPED_MAX {
        return Err(format!("\"label_map\" has more than {MAPPED_MAX} entries"));
    }
    let options = ModelOptions {
        name: body.model,
        target: body.target,
        classes: classes.collect::<Result<_, _>>()?,
        positive: optional("positive", body.positive)?.map(Cow::into_owned),
        threshold: body.threshold,
        replaces: false,
        syntax: Syntax::Json,
        mapping: Mapping {
            labels: values
                .into_iter()
                .zip(mapped.into_iter().map(Cow::into_owned))
                .collect(),
            ..Mapping::default()
        },
    };
    Ok((options, body.predictions))
}

/// `finds_persons`: whether an input such as `customer_id` is the person of a row that states none.
pub(super) fn content(upload: &Upload, rows: &[&RawValue], finds_persons: bool) -> Result<Content, String> {
    let (mut content, mut layouts, mut bytes) = (None, Vec::<Layout>::new(), 0);
    let is_structured = matches!(
        super::outputs::target(&upload.options, &upload.known),
        Target::Structured(_)
    );
    let mut consistency = Consistency::default();
    let mut persons = Vec::new();
    let mut add = |row: &RawValue| {
        let (names, mut cells) = fields(row, is_structured)?;
        if layouts.len() < LAYOUTS_MAX && layouts.iter().all(|layout| layout.names != names) {
            layouts.push(upload.layout(names.clone(), None)?);
            persons.push(person_among(&names.inputs));
        }
        let layout = layouts
            .iter()
            .zip(&persons)
            .find(|(layout, _)| layout.names == names);
        let (layout, person) = layout.ok_or_else(|| {
            format!("the rows have more than {LAYOUTS_MAX} sets of keys; send null for a missing input")
        })?;
        if layouts
            .first()
            .is_some_and(|first| first.outputs.model.id != layout.outputs.model.id)
        {
            return Err("its classes differ from those of row 1; state them with \"classes\"".to_owned());
        }
        if finds_persons && cells.person.is_none() {
            cells.person = person.clone()?.and_then(|at| cells.inputs.get(at)).cloned();
        }
        bytes += upload.add(
            layout,
            &cells,
            BatchRow::SINGLE,
            content.get_or_insert_with(|| upload.content(layout)),
            Some(&mut consistency),
        )?;
        (bytes <= CONTENT_BYTES_MAX)
            .then_some(())
            .ok_or_else(|| "the rows are too large; send several requests".to_owned())
    };
    for (row, number) in rows.iter().zip(1..) {
        add(row).map_err(|why| format!("row {number}: {why}"))?;
    }
    let mut content = content.unwrap_or_default();
    if let Some(Layout { outputs, .. }) = layouts.first() {
        let mut source = LogSource {
            sample: consistency
                .sample(outputs)
                .map_err(|refusal| refusal.to_string())?,
            ..LogSource::default()
        };
        let has_persons = content.recorded.samples.iter().any(|row| row.person.is_some());
        source.sample.person_column = has_persons.then(|| "person".to_owned());
        content.recorded.sources.insert(0, source);
    }
    Ok(content)
}

/// The place of the input that is named as a person's identifier.
fn person_among(inputs: &[String]) -> Result<Option<usize>, String> {
    let several =
        |_| "several inputs may identify its person; state it with \"person\", which may be empty".to_owned();
    let named = named_person(inputs, |_| true).map_err(several)?;
    Ok(inputs.iter().position(|name| Some(name) == named.as_ref()))
}

/// The keys of a row as the names of columns, and its cells.
fn fields<'a>(
    row: &'a RawValue,
    is_structured: bool,
) -> Result<(Fields<String>, Fields<Cow<'a, str>>), String> {
    if !row.get().starts_with('{') {
        return Err(
            "expected an object with \"id\", \"time\", and \"prediction\" or \"probabilities\"".to_owned(),
        );
    }
    let row: Row<'_> = decode(row)?;
    let (columns, inputs) = members(row.inputs).map_err(|why| format!("\"inputs\": {why}"))?;
    let (scored, probabilities) = match row.probabilities {
        Some(value) if !value.get().starts_with('{') => (
            vec!["probabilities".to_owned()],
            vec![value.get().trim_matches('"').into()],
        ),
        object => {
            // The order of an object's keys must not decide that of the classes.
            let (classes, cells) = members(object)?;
            let mut pairs = Vec::from_iter(classes.into_iter().zip(cells));
            pairs.sort_unstable();
            pairs.into_iter().unzip()
        }
    };
    let names = Fields {
        prediction: row.prediction.map(|_| "prediction".to_owned()),
        probabilities: scored,
        confidence: row.confidence.map(|_| "confidence".to_owned()),
        label: Some("label".to_owned()),
        inputs: columns,
        ..Fields::default()
    };
    let output = |key: &str, value: Option<&'a RawValue>| match value.map(RawValue::get) {
        Some(nested) if is_structured && nested.starts_with(['[', '{']) => Ok(Some(nested.into())),
        _ => optional(key, value),
    };
    let cells = Fields {
        id: scalar("id", row.id)?,
        time: scalar("time", row.time)?,
        prediction: output("prediction", row.prediction)?,
        probabilities,
        score_names: Vec::new(),
        confidence: optional("confidence", row.confidence)?,
        label: output("label", row.label)?,
        slice: optional("slice", row.slice)?,
        person: optional("person", row.person)?,
        inputs,
    };
    Ok((names, cells))
}

fn decode<'a, T: Deserialize<'a>>(value: &'a RawValue) -> Result<T, String> {
    if value.get().len() > ROW_BYTES_MAX {
        return Err(format!("it exceeds {} MiB", ROW_BYTES_MAX >> 20));
    }
    // The position would be that within the value.
    serde_json::from_str(value.get()).map_err(|error| {
        format!(
            "{:.200}",
            error.to_string().split(" at line ").next().unwrap_or_default()
        )
    })
}

/// The keys and values of an object, in the order in which they were sent.
fn members(object: Option<&RawValue>) -> Result<(Vec<String>, Vec<Cow<'_, str>>), String> {
    let members = object.map(decode::<Members<&RawValue>>).transpose()?;
    let pairs = members.into_iter().flat_map(|members| members.0);
    pairs
        .map(|(key, value)| scalar(&key, value).map(|cell| (key, cell)))
        .collect()
}

/// A value as a cell. Numbers keep all their digits.
fn scalar<'a>(key: &str, value: &'a RawValue) -> Result<Cow<'a, str>, String> {
    match value.get() {
        "null" => Ok("".into()),
        text if text.starts_with('"') => Ok(decode::<String>(value)?.trim().to_owned().into()),
        text if text.starts_with(['[', '{']) => {
            Err(format!("\"{key:.40}\" must be a string, a number or a boolean"))
        }
        text => Ok(text.into()),
    }
}

fn optional<'a>(key: &str, value: Option<&'a RawValue>) -> Result<Option<Cow<'a, str>>, String> {
    value.map(|value| scalar(key, value)).transpose()
}

/// Splits an array into its rows without building them, which would take many times the size of the body.
fn rows<'de, D: Deserializer<'de>>(from: D) -> Result<Vec<&'de RawValue>, D::Error> {
    struct Rows;
    impl<'de> Visitor<'de> for Rows {
        type Value = Vec<&'de RawValue>;

        fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            f.write_str("an array of predictions")
        }

        fn visit_seq<A: SeqAccess<'de>>(self, mut array: A) -> Result<Self::Value, A::Error> {
            let mut rows = Vec::new();
            let why = loop {
                match array.next_element() {
                    Ok(None) => return Ok(rows),
                    Ok(Some(row)) if rows.len() < ROWS_MAX => rows.push(row),
                    Ok(Some(_)) => break format!("a request may have at most {ROWS_MAX} rows"),
                    Err(error) => break error.to_string(),
                }
            };
            Err(de::Error::custom(format_args!("row {}: {why}", rows.len() + 1)))
        }
    }
    from.deserialize_seq(Rows)
}
