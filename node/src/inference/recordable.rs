//! From a model's tensors to what is recorded of a request: a sample for each row, and later its response.

use std::sync::Arc;

use fieldmark_fl::registry::Kind;
use fieldmark_prediction::{Decoder, Prediction, Settings, Signature};
use fieldmark_protocol::{RecordId, ServedId};
use fieldmark_results::traffic::{
    INPUT_BYTES_MAX, QUERY, ROWS_MAX, Response, Sample, ServedModel, ServedOutput, is_sampled,
};
use fieldmark_spool::{Keys, Occasion};
use fieldmark_tensors::{PARAMETERS, Tensor, packed};

use super::structured;
use crate::inference::drift::InputBins;

/// A model whose requests are recorded.
#[derive(Debug)]
pub struct Recordable {
    model: Arc<ServedModel>,
    decoder: Decoder,
    /// The first sizes that its outputs declare for the rows of a batch.
    batch_sizes: Vec<i64>,
    bins: Option<InputBins>,
    /// How the requests that have an input of this name are recorded instead.
    variant: Option<(&'static str, Arc<Self>)>,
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
    /// A release, or a package directory if there is no `release`.
    #[must_use]
    pub fn new(
        release: Option<RecordId>,
        signature: &Signature,
        manifest: Option<String>,
        bins: Option<InputBins>,
    ) -> Self {
        let kind = signature
            .structured_kind()
            .and_then(Kind::structured)
            .filter(|_| !signature.is_language);
        let decoder =
            if let Some(decoder) = kind.and_then(|info| structured::scorer(info, Settings::default()).ok()) {
                decoder
            } else if signature.answers_in_words() {
                Decoder::Text
            } else {
                Decoder::of(signature)
            };
        let output = match decoder {
            Decoder::Class(_) | Decoder::Word(_) => ServedOutput::Text,
            Decoder::Text if signature.answers_in_words() => ServedOutput::Text,
            Decoder::Value(_) => ServedOutput::Value,
            _ => ServedOutput::Other,
        };
        let labels = match signature.labels.as_slice() {
            _ if !output.is_text() => &[],
            [] => decoder.classes(),
            labels => labels,
        };
        let (name, version) = signature.title.split_once('@').unwrap_or((&signature.title, ""));
        let batched = signature
            .outputs
            .iter()
            .filter(|output| output.shape.len() > 1 || output.shape == [-1]);
        let batch_sizes = Vec::from_iter(batched.filter_map(|output| output.shape.first().copied()));
        let mut model = match kind {
            Some(info) => ServedModel::structured(name, version, info.name, manifest, None),
            None => ServedModel::described(name, version, labels.to_vec(), output, manifest),
        };
        model.id = release.unwrap_or(model.id);
        let apart = |model, decoder, batch_sizes| {
            Arc::new(Self {
                model: Arc::new(model),
                decoder,
                batch_sizes,
                bins: None,
                variant: None,
            })
        };
        let variant = match kind {
            Some(info) => Some((
                PARAMETERS,
                apart(
                    structured::variant(&model, info, PARAMETERS),
                    decoder.clone(),
                    batch_sizes.clone(),
                ),
            )),
            None => structured::ranking_variant(&model, signature)
                .map(|model| (QUERY, apart(model, Decoder::Text, Vec::new()))),
        };
        Self {
            model: Arc::new(model),
            decoder,
            batch_sizes,
            bins,
            variant,
        }
    }

    /// A language model at another server. Its one input is `text`, and its one output a text.
    #[must_use]
    pub fn upstream(name: &str) -> Self {
        Self {
            model: ServedModel::described(
                name.trim_end_matches(":latest"),
                "",
                Vec::new(),
                ServedOutput::Text,
                None,
            )
            .into(),
            variant: None,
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

    /// The same, for a writer to keep.
    #[must_use]
    pub fn shared_model(&self) -> &Arc<ServedModel> {
        &self.model
    }

    /// How a request is recorded. Rankings, and structured predictions with request parameters, are kept apart from the others.
    #[must_use]
    pub fn for_request(self: &Arc<Self>, inputs: &[Tensor]) -> Arc<Self> {
        let variant = self
            .variant
            .as_ref()
            .filter(|(name, _)| inputs.iter().any(|input| input.name == *name));
        Arc::clone(variant.map_or(self, |(_, variant)| variant))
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
            let (at_ms, input) = (request.at_ms, input.unwrap_or_default());
            let id = keys.id(
                request.id,
                &self.model.name,
                row,
                Occasion::Served { at_ms, input: &input },
            );
            let draw = keys.draw(&id);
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
            let (answer, probabilities) = match (self.model.output, decoded.get(usize::from(*row))) {
                (ServedOutput::Other, _) => (String::new(), None),
                (_, Some(Prediction::Value(value))) => (value.is_finite().then(|| value.to_string())?, None),
                (_, Some(class @ Prediction::Class(_, scores))) if self.decoder.has_probabilities() => {
                    (class.text()?.into_owned(), scores.probabilities())
                }
                (_, prediction) => (prediction?.text()?.into_owned(), None),
            };
            if let Some(model) = self.decoder.structured() {
                structured::check_prediction(model, &answer).ok()?;
            }
            Some(Response {
                id: *id,
                answer,
                probabilities: probabilities.unwrap_or_default(),
            })
        };
        rows.iter().filter_map(response).collect()
    }
}

#[cfg(test)]
mod tests {
    use fieldmark_fl::registry::STRUCTURED;

    use super::*;

    #[test]
    fn rankings_and_requests_with_parameters_are_recorded_apart() {
        for info in STRUCTURED {
            let release = Some(RecordId::new([1; 32]));
            let model = Arc::new(Recordable::new(release, &Signature::stand_in(info), None, None));
            let of = |input| {
                model
                    .for_request(&[Tensor::texts(input, [1], ["{}"])])
                    .model()
                    .clone()
            };
            let (plain, apart) = (of("text"), of(info.output.map_or(QUERY, |_| PARAMETERS)));
            assert_eq!([Some(plain.id), apart.variant_of], [release; 2]);
            assert_eq!(apart.kind.as_deref(), Some(info.name));
            assert_ne!(apart.id, plain.id);
        }
    }
}
