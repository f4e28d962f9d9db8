//! From a record and the base release's predictions to its vectors, in either mode.
//!
//! For a head, a vector is the backbone's output. For a correction, it is the row's cells and then the parent's probabilities or
//! value. The cells are read from the tensors that the parent gets, as the corrected graph reads them.

use std::sync::Arc;

use fieldmark_fl::table::{Layout, Rows};
use fieldmark_node_core::io::CommandError;
use fieldmark_node_data::{ReadOptions, Source};
use fieldmark_pipeline::{Fit, Inputs};
use fieldmark_prediction::conditions::RequestConditions;
use fieldmark_prediction::{DatasetSchema, Decoder, Prediction, Regressor, Signature};
use fieldmark_protocol::task::{ConditionFamily, Conditions, LevelSet};

use super::base::{Base, Trainable};
use super::record::{Record, Vectors, vector};
use crate::datasets::held_out::{Key, Rule};
use crate::datasets::split::CLEAN;

/// Reads the records of one dataset.
#[derive(Debug)]
pub(crate) struct Extractor {
    pub(crate) rule: Rule,
    inputs: Arc<Inputs>,
    /// Present for a correction.
    levels: Option<RequestConditions>,
    /// Whether a record counts with one view, as in a feedback series.
    takes_one_view: bool,
    /// Whether equal rows are divided one by one, as in a correction from task version 13.
    divides_copies: bool,
}

impl Extractor {
    /// Checks a model against a dataset. Without a `base`, it is a backbone.
    pub(crate) fn new(
        base: Option<&Base>,
        secret: &[u8; 32],
        signature: &Signature,
        (name, schema): (&str, &DatasetSchema),
    ) -> Result<(Fit, Self), CommandError> {
        let improvement = base.and_then(|base| base.improvement.as_ref());
        let table = base.filter(|base| matches!(base.trainable, Trainable::Correction(_)));
        let decoder = match table {
            None => base
                .and_then(Base::structured)
                .map_or_else(|| Ok(Decoder::of(signature)), |own| own.decoder(signature)),
            Some(base) if base.labels.is_empty() => Regressor::new(signature).map(Decoder::Value),
            Some(_) => Decoder::classes_for(signature, &[]),
        };
        let fit = Fit::new(signature, decoder, None, (name, schema))?;
        let levels = table.and(improvement).map(|improvement| {
            let conditions = Conditions {
                families: improvement
                    .columns
                    .iter()
                    .cloned()
                    .map(ConditionFamily::Column)
                    .collect(),
                ..Conditions::default()
            };
            RequestConditions::new(&conditions, Some(signature))
        });
        let key = table.map_or(Key::Content, |base| Key::of(true, &base.statistics.extra));
        let extractor = Self {
            divides_copies: table.is_some_and(|base| base.statistics.extra.counts_omissions()),
            rule: Rule::new([key].into(), schema, &fit.inputs.preparation, secret),
            inputs: Arc::clone(&fit.inputs),
            levels,
            takes_one_view: improvement.is_some(),
        };
        Ok((fit, extractor))
    }

    /// In an improvement, leaves a record only the view that counts, named as the campaign's slice.
    pub(crate) fn keep_view(&self, source: &mut Source, slices: &[String], options: &ReadOptions) {
        if self.takes_one_view {
            let real = source
                .views
                .keys()
                .map(|name| &**name)
                .filter(|name| is_real(name, options));
            let name = real.min_by_key(|name| (*name != CLEAN, *name)).map(str::to_owned);
            let view = name.and_then(|name| source.views.remove(name.as_str()));
            source.views = slices
                .iter()
                .map(|slice| slice.clone().into())
                .zip(view)
                .collect();
        }
    }

    /// A digest of the label and of exactly what the parent gets, so that rows with one digest are interchangeable. `None` if a
    /// record's side does not depend on its copies.
    pub(crate) fn digest(&self, source: &Source, slices: &[String]) -> Option<blake3::Hash> {
        if !self.divides_copies || source.person.is_some() {
            return None;
        }
        let present = slices
            .iter()
            .map(String::as_str)
            .filter(|slice| source.views.contains_key(*slice));
        let slice = present.min_by_key(|slice| (*slice != CLEAN, *slice))?;
        let (request, _) = self.inputs.alone(source, &[slice])?.pop()?;
        let mut hasher = blake3::Hasher::new();
        let mut add = |bytes: &[u8]| {
            hasher.update(&bytes.len().to_le_bytes()).update(bytes);
        };
        add(source.target.class().unwrap_or_default().as_bytes());
        add(&source.target.value().unwrap_or(f64::NAN).to_le_bytes());
        for tensor in &request.inputs {
            add(&Vec::from_iter(
                tensor.shape.iter().flat_map(|size| size.to_le_bytes()),
            ));
            add(&tensor.elements.to_bytes());
            tensor.text_elements().iter().for_each(|text| add(text));
        }
        Some(hasher.finalize())
    }

    /// `predictions` has one entry for each slice.
    pub(crate) fn vectors<'p>(
        &self,
        source: &Source,
        slices: &[String],
        predictions: impl Iterator<Item = Option<&'p Prediction>>,
        held_out: bool,
    ) -> Vectors {
        if !self.takes_one_view {
            return Vectors::new(source, slices, predictions, held_out);
        }
        let all = slices.iter().map(String::as_str).zip(predictions);
        let present = all.filter(|(slice, _)| source.views.contains_key(*slice));
        let chosen = present.min_by_key(|(slice, _)| (*slice != CLEAN, *slice));
        let view = chosen.map(|(slice, prediction)| match &self.levels {
            Some(levels) => prediction
                .and_then(|prediction| self.row(levels, source, slice, prediction))
                .unwrap_or_default(),
            None => vector(prediction),
        });
        Vectors {
            views: vec![view],
            held_out,
        }
    }

    /// Cells are counted from 1, because a vector of zeros stands for a failure.
    #[expect(
        clippy::cast_possible_truncation,
        reason = "the correction has single precision"
    )]
    fn row(
        &self,
        levels: &RequestConditions,
        source: &Source,
        slice: &str,
        prediction: &Prediction,
    ) -> Option<Vec<f32>> {
        let parent = match prediction {
            Prediction::Class(_, answer) => softmax(&answer.logits),
            Prediction::Value(value) => vec![*value as f32],
            _ => return None,
        };
        let (request, _) = self.inputs.alone(source, &[slice])?.pop()?;
        let cell = |set: LevelSet| set.iter().next().map_or(f32::MAX, |level| level as f32 + 1.0);
        let cells = levels.levels(&request.inputs, &[]).into_iter().map(cell);
        parent
            .iter()
            .all(|value| value.is_finite())
            .then(|| cells.chain(parent).collect())
    }
}

/// Whether a slice is in the file, and not a corrupted copy.
pub(super) fn is_real(slice: &str, options: &ReadOptions) -> bool {
    options.corruptions.iter().all(|rule| rule.slice != slice)
}

/// The rows of a correction, from records that are sorted by person. Those on which the parent failed are left out.
#[expect(
    clippy::cast_possible_truncation,
    clippy::cast_sign_loss,
    reason = "cells are small integers, or saturate to a missing value"
)]
pub(crate) fn rows(layout: &Layout, records: &[Record]) -> Rows {
    let mut rows = Rows::new(layout);
    let mut previous = None;
    for record in records {
        if let Some((cells, parent)) = record
            .features()
            .and_then(|row| row.split_at_checked(layout.columns().len()))
        {
            let cells = Vec::from_iter(cells.iter().map(|cell| (cell - 1.0) as u16));
            rows.push(
                &cells,
                record.label,
                previous.is_some() && record.person == previous,
            );
            rows.set_parent(layout, rows.len() - 1, parent);
            previous = record.person;
        }
    }
    rows
}

/// The probabilities of logits; NaN if one of them is NaN or +∞.
pub(crate) fn softmax(logits: &[f32]) -> Vec<f32> {
    let largest = logits.iter().copied().fold(f32::NEG_INFINITY, f32::max);
    let weights = Vec::from_iter(logits.iter().map(|logit| (logit - largest).exp()));
    let total: f32 = weights.iter().sum();
    weights.into_iter().map(|weight| weight / total).collect()
}
