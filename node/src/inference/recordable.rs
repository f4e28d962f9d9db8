//! From a model's tensors to what is recorded of a request: a sample for each row, and later its response.

use fieldmark_prediction::{Decoder, Prediction, Signature};
use fieldmark_protocol::id::ContentHash;
use fieldmark_protocol::{RecordId, ServedId};
use fieldmark_results::traffic::{INPUT_BYTES_MAX, ROWS_MAX, Response, Sample, ServedModel, is_sampled};
use fieldmark_spool::Keys;
use fieldmark_tensors::{Tensor, packed};

use crate::inference::drift::InputBins;

/// A classifier or a language model whose requests can be recorded.
#[derive(Debug)]
pub struct Recordable {
    model: ServedModel,
    decoder: Decoder,
    /// The first sizes that its outputs declare for the rows of a batch.
    batch_sizes: Vec<i64>,
    bins: Option<InputBins>,
}

/// What is known of a request before its model is asked.
#[derive(Debug, Clone, Copy)]
pub struct Request<'a> {
    /// The caller's id, or a generated one.
    pub id: &'a str,
    pub slice: Option<&'a str>,
    /// When it arrived, in Unix milliseconds.
    pub at_ms: u64,
    /// The fraction of rows that is sampled, in millionths.
    pub rate_ppm: u32,
}

impl Recordable {
    /// A release, or a package directory if there is no `release`. `None` if it predicts neither a class nor a text.
    #[must_use]
    pub fn new(
        release: Option<RecordId>,
        signature: &Signature,
        manifest: Option<String>,
        bins: Option<InputBins>,
    ) -> Option<Self> {
        let decoder = match Decoder::of(signature) {
            _ if signature.answers_in_words() => Decoder::Text,
            decoder @ (Decoder::Class(_) | Decoder::Word(_)) => decoder,
            _ => return None,
        };
        let labels = match signature.labels.as_slice() {
            [] => decoder.classes(),
            labels => labels,
        };
        let (name, version) = signature.title.split_once('@').unwrap_or((&signature.title, ""));
        let batched = signature
            .outputs
            .iter()
            .filter(|output| output.shape.len() > 1 || output.shape == [-1]);
        Some(Self {
            model: described(release, (name, version), labels.to_vec(), manifest),
            batch_sizes: batched
                .filter_map(|output| output.shape.first().copied())
                .collect(),
            decoder,
            bins,
        })
    }

    /// A language model at another server. Its one input is `text`, and its one output a text.
    #[must_use]
    pub fn upstream(name: &str) -> Self {
        Self {
            model: described(None, (name.trim_end_matches(":latest"), ""), Vec::new(), None),
            decoder: Decoder::Text,
            batch_sizes: vec![-1],
            bins: None,
        }
    }

    /// How it is stored.
    #[must_use]
    pub fn model(&self) -> &ServedModel {
        &self.model
    }

    /// The number of rows of a request, from its inputs alone.
    #[must_use]
    pub fn rows(&self, inputs: &[Tensor]) -> usize {
        let first = inputs.first().and_then(|input| input.shape.first()).copied();
        let rows = first.filter(|first| self.batch_sizes.iter().any(|size| [-1, *first].contains(size)));
        rows.map_or(1, |rows| usize::try_from(rows).unwrap_or(0))
    }

    /// The inputs of one row: its part of those that have one for each row.
    #[must_use]
    pub fn row(inputs: &[Tensor], row: usize, rows: usize) -> Vec<Tensor> {
        let of = |tensor: &Tensor| {
            let is_apart = (tensor.shape.first()).is_some_and(|first| usize::try_from(*first) == Ok(rows));
            let part = is_apart.then(|| tensor.rows(row, row + 1)).flatten();
            part.unwrap_or_else(|| tensor.clone())
        };
        inputs.iter().map(of).collect()
    }

    /// The bin of the model's drift reference that contains a row.
    #[must_use]
    pub fn bin(&self, row: &[Tensor]) -> Option<u16> {
        self.bins.as_ref()?.of(row, 1).pop()?
    }

    /// The sampled rows of a request, of its first [`ROWS_MAX`]. The model has no say in them.
    #[must_use]
    pub fn samples(&self, keys: &Keys, request: Request<'_>, inputs: &[Tensor]) -> Vec<Sample> {
        let rows = self.rows(inputs);
        let sample = |row: u16| {
            let tensors = Self::row(inputs, row.into(), rows);
            let input = packed::encode(&tensors).filter(|input| input.len() <= INPUT_BYTES_MAX);
            let (id, input) = (
                keys.id(request.id, &self.model.name, row),
                input.unwrap_or_default(),
            );
            let draw = keys.draw(&id, &input);
            is_sampled(draw, request.rate_ppm).then(|| Sample {
                id,
                model: self.model.id,
                request: request.id.to_owned(),
                row,
                rows: u16::try_from(rows).unwrap_or(u16::MAX),
                at_ms: request.at_ms,
                slice: request.slice.map(str::to_owned),
                person: None,
                draw,
                rate_ppm: request.rate_ppm,
                outlying: self.bin(&tensors),
                input,
            })
        };
        (0..=u16::MAX)
            .take(rows.min(ROWS_MAX))
            .filter_map(sample)
            .collect()
    }

    /// The responses to these rows. A row without a valid prediction has none.
    #[must_use]
    pub fn responses(&self, rows: &[(u16, ServedId)], outputs: &[Tensor]) -> Vec<Response> {
        let decoded = self.decoder.decode(outputs, 1).unwrap_or_default();
        let response = |(row, id): &(u16, ServedId)| {
            let prediction = decoded.get(usize::from(*row))?;
            let probabilities = match prediction {
                Prediction::Class(_, scores) if self.decoder.has_probabilities() => scores.probabilities(),
                _ => None,
            };
            Some(Response {
                id: *id,
                answer: prediction.text()?.into_owned(),
                probabilities: probabilities.unwrap_or_default(),
            })
        };
        rows.iter().filter_map(response).collect()
    }
}

fn described(
    release: Option<RecordId>,
    (name, version): (&str, &str),
    labels: Vec<String>,
    manifest: Option<String>,
) -> ServedModel {
    let hashed = || {
        let description = serde_json::to_vec(&(name, version, &labels, &manifest)).unwrap_or_default();
        RecordId::new(*ContentHash::of(&description).as_bytes())
    };
    ServedModel {
        id: release.unwrap_or_else(hashed),
        name: name.to_owned(),
        version: version.to_owned(),
        labels,
        manifest,
    }
}
