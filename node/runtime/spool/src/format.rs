//! The bytes of a spool file: [`MAGIC`], then frames. A frame is the length and the CRC-32 of its payload, and the payload is a run
//! of records, each with a tag. Numbers are little endian; strings and byte arrays follow their length.

use fieldmark_protocol::{PersonId, RecordId, ServedId};
use fieldmark_results::traffic::{
    Feedback, LogSource, Recorded, Response, Sample, ServedModel, TEXT_BYTES_MAX,
};
use serde::Deserialize;
use serde_json::json;

/// The start of every file, with the version of the format.
pub(crate) const MAGIC: &[u8] = b"FMSPOOL1";

const MODEL: u8 = 1;
const SAMPLE: u8 = 2;
const RESPONSE: u8 = 3;
const DROPPED: u8 = 4;
const FEEDBACK: u8 = 5;
/// The person of the sample before it, in the same frame.
const PERSON: u8 = 6;
/// The samples of the file come from a prediction log.
const LOGGED: u8 = 7;

/// An upper bound on the bytes of a record besides its strings and arrays.
const FIXED_BYTES: usize = 96;

/// What a spool file holds.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Content {
    /// Samples, responses, and the models of the samples.
    pub recorded: Recorded,
    /// Labels and ratings, in the order in which they were queued.
    pub feedback: Vec<Feedback>,
}

impl Content {
    /// A file with one frame.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let payload = self.payload();
        [MAGIC, &frame_header(&payload), &payload].concat()
    }

    /// Reads a complete file.
    ///
    /// # Errors
    /// Where it is damaged.
    pub fn decode(file: &[u8]) -> Result<Self, String> {
        let mut frames = Cursor(
            file.strip_prefix(MAGIC)
                .ok_or("not a batch of recorded traffic")?,
        );
        let mut content = Self::default();
        while !frames.0.is_empty() {
            let row = |content: &Self| {
                format!(
                    "row {} is incomplete or damaged",
                    content.recorded.samples.len() + 1
                )
            };
            let mut records = frames.frame().ok_or_else(|| row(&content))?;
            while !records.0.is_empty() {
                records.record(&mut content).ok_or_else(|| row(&content))?;
            }
        }
        Ok(content)
    }

    pub(crate) fn payload(&self) -> Vec<u8> {
        let (recorded, mut out) = (&self.recorded, Vec::new());
        if let Some(at_ms) = recorded.logged_at_ms {
            out.push(LOGGED);
            out.extend_from_slice(&at_ms.to_le_bytes());
        }
        put_dropped(&mut out, recorded.dropped);
        for model in &recorded.models {
            match recorded.sources.get(&0) {
                Some(source) => put_logged_model(&mut out, model, source, recorded.replaces),
                None => put_model(&mut out, model),
            }
        }
        (recorded.samples.iter()).for_each(|sample| put_sample(&mut out, sample));
        (recorded.responses.iter()).for_each(|response| put_response(&mut out, response));
        put_feedback(&mut out, &self.feedback);
        out
    }
}

/// The bytes that precede a payload.
pub(crate) fn frame_header(payload: &[u8]) -> Vec<u8> {
    [length(payload.len()), crc32fast::hash(payload).to_le_bytes()].concat()
}

/// Queues and spools are far smaller than 4 GiB.
fn length(bytes: usize) -> [u8; 4] {
    u32::try_from(bytes).unwrap_or(u32::MAX).to_le_bytes()
}

fn put_bytes(out: &mut Vec<u8>, bytes: &[u8]) {
    out.extend_from_slice(&length(bytes.len()));
    out.extend_from_slice(bytes);
}

pub(crate) fn put_model(out: &mut Vec<u8>, model: &ServedModel) {
    out.push(MODEL);
    put_bytes(out, &serde_json::to_vec(model).unwrap_or_default());
}

/// What [`put_logged_model`] adds to a model.
#[derive(Default, Deserialize)]
#[serde(default)]
struct LogFields {
    source: Option<LogSource>,
    replaces: bool,
}

/// The source is part of the model's JSON, because earlier releases skip an unknown key but not an unknown record.
fn put_logged_model(out: &mut Vec<u8>, model: &ServedModel, source: &LogSource, replaces: bool) {
    let mut fields = json!(model);
    if let Some(fields) = fields.as_object_mut() {
        fields.insert("source".to_owned(), json!(source));
        fields.insert("replaces".to_owned(), replaces.into());
    }
    out.push(MODEL);
    put_bytes(out, fields.to_string().as_bytes());
}

pub(crate) fn put_feedback(out: &mut Vec<u8>, feedback: &[Feedback]) {
    out.push(FEEDBACK);
    put_bytes(out, &serde_json::to_vec(feedback).unwrap_or_default());
}

pub(crate) fn put_dropped(out: &mut Vec<u8>, count: u64) {
    out.push(DROPPED);
    out.extend_from_slice(&count.to_le_bytes());
}

/// An upper bound on the size of a sample's record.
pub(crate) fn sample_bytes(sample: &Sample) -> usize {
    let person = sample.person.map_or(0, |person| 1 + person.as_bytes().len());
    FIXED_BYTES
        + sample.request.len()
        + sample.slice.as_ref().map_or(0, String::len)
        + sample.input.len()
        + person
}

pub(crate) fn put_sample(out: &mut Vec<u8>, sample: &Sample) {
    out.push(SAMPLE);
    out.extend_from_slice(sample.id.as_bytes());
    out.extend_from_slice(sample.model.as_bytes());
    put_bytes(out, sample.request.as_bytes());
    out.extend_from_slice(&sample.row.to_le_bytes());
    out.extend_from_slice(&sample.rows.to_le_bytes());
    out.extend_from_slice(&sample.at_ms.to_le_bytes());
    out.push(sample.slice.is_some().into());
    if let Some(slice) = &sample.slice {
        put_bytes(out, slice.as_bytes());
    }
    out.extend_from_slice(&sample.draw.to_le_bytes());
    out.extend_from_slice(&sample.rate_ppm.to_le_bytes());
    out.push(sample.outlying.is_some().into());
    if let Some(bin) = sample.outlying {
        out.extend_from_slice(&bin.to_le_bytes());
    }
    put_bytes(out, &sample.input);
    if let Some(person) = sample.person {
        out.push(PERSON);
        out.extend_from_slice(person.as_bytes());
    }
}

/// An upper bound on the size of a response's record.
pub(crate) fn response_bytes(response: &Response) -> usize {
    FIXED_BYTES + response.answer.len().min(TEXT_BYTES_MAX) + size_of_val(response.probabilities.as_slice())
}

/// A text beyond [`TEXT_BYTES_MAX`] is truncated.
pub(crate) fn put_response(out: &mut Vec<u8>, response: &Response) {
    let end = response.answer.floor_char_boundary(TEXT_BYTES_MAX);
    out.push(RESPONSE);
    out.extend_from_slice(response.id.as_bytes());
    put_bytes(out, response.answer.get(..end).unwrap_or_default().as_bytes());
    out.extend_from_slice(&length(size_of_val(response.probabilities.as_slice())));
    out.extend(
        response
            .probabilities
            .iter()
            .flat_map(|value| value.to_le_bytes()),
    );
}

/// Everything before the first frame that is incomplete or damaged.
pub(crate) fn decode(file: &[u8]) -> Content {
    let mut content = Content::default();
    let Some(mut frames) = file.strip_prefix(MAGIC).map(Cursor) else {
        if !MAGIC.starts_with(file) {
            tracing::warn!("a spool file is damaged or has an unknown format; it is skipped");
        }
        return content;
    };
    while let Some(mut records) = frames.frame() {
        while !records.0.is_empty() {
            if records.record(&mut content).is_none() {
                tracing::warn!("a spool file has an invalid record; the rest of its frame is skipped");
                break;
            }
        }
    }
    content
}

/// The bytes that are still to be read.
struct Cursor<'a>(&'a [u8]);

impl<'a> Cursor<'a> {
    fn array<const N: usize>(&mut self) -> Option<[u8; N]> {
        let (array, rest) = self.0.split_first_chunk()?;
        self.0 = rest;
        Some(*array)
    }

    fn length(&mut self) -> Option<usize> {
        usize::try_from(u32::from_le_bytes(self.array()?)).ok()
    }

    fn bytes(&mut self) -> Option<&'a [u8]> {
        let length = self.length()?;
        self.0.split_off(..length)
    }

    fn string(&mut self) -> Option<String> {
        str::from_utf8(self.bytes()?).ok().map(str::to_owned)
    }

    fn optional<T>(&mut self, read: impl FnOnce(&mut Self) -> Option<T>) -> Option<Option<T>> {
        match self.array()? {
            [0] => Some(None),
            _ => read(self).map(Some),
        }
    }

    fn frame(&mut self) -> Option<Self> {
        let (length, checksum) = (self.length()?, u32::from_le_bytes(self.array()?));
        let payload = self.0.split_off(..length)?;
        // A power failure can leave zeros, which look like empty frames.
        (length > 0 && crc32fast::hash(payload) == checksum).then_some(Self(payload))
    }

    fn record(&mut self, Content { recorded, feedback }: &mut Content) -> Option<()> {
        match self.array()? {
            [MODEL] => {
                let bytes = self.bytes()?;
                recorded.models.push(serde_json::from_slice(bytes).ok()?);
                let log: LogFields = serde_json::from_slice(bytes).ok()?;
                recorded
                    .sources
                    .extend(log.source.map(|source| (recorded.samples.len(), source)));
                recorded.replaces |= log.replaces;
            }
            [SAMPLE] => recorded.samples.push(self.sample()?),
            [PERSON] => recorded.samples.last_mut()?.person = Some(PersonId::new(self.array()?)),
            [LOGGED] => recorded.logged_at_ms = Some(u64::from_le_bytes(self.array()?)),
            [RESPONSE] => recorded.responses.push(self.response()?),
            [DROPPED] => {
                recorded.dropped = recorded.dropped.saturating_add(u64::from_le_bytes(self.array()?))
            }
            [FEEDBACK] => feedback.extend(serde_json::from_slice::<Vec<Feedback>>(self.bytes()?).ok()?),
            _ => return None,
        }
        Some(())
    }

    fn sample(&mut self) -> Option<Sample> {
        Some(Sample {
            id: ServedId::new(self.array()?),
            model: RecordId::new(self.array()?),
            request: self.string()?,
            row: u16::from_le_bytes(self.array()?),
            rows: u16::from_le_bytes(self.array()?),
            at_ms: u64::from_le_bytes(self.array()?),
            slice: self.optional(Self::string)?,
            person: None,
            draw: u64::from_le_bytes(self.array()?),
            rate_ppm: u32::from_le_bytes(self.array()?),
            outlying: self.optional(Self::array)?.map(u16::from_le_bytes),
            input: self.bytes()?.to_vec(),
        })
    }

    fn response(&mut self) -> Option<Response> {
        let (id, answer) = (ServedId::new(self.array()?), self.string()?);
        let (values, _) = self.bytes()?.as_chunks();
        Some(Response {
            id,
            answer,
            probabilities: values.iter().copied().map(f32::from_le_bytes).collect(),
        })
    }
}
