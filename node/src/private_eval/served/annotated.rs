//! The requests of a structured kind in a feedback window. They are replayed with the task's settings, whatever parameters they had.

use std::sync::Arc;

use fieldmark_node_core::io::CommandError;
use fieldmark_node_core::served;
use fieldmark_node_data::{DataKind, Source, View};
use fieldmark_prediction::{Decoder, Prediction, Signature};
use fieldmark_results::traffic::ServedModel;
use fieldmark_tensors::{PARAMETERS, Tensor};

use super::{Challenger, RESTARTS, Replay, Scored, Scorer, inputs_for};
use crate::private_eval::judge::Question;
use crate::services::traffic::structured;

impl Scorer<'_> {
    /// As [`Self::score`]. A request beyond the task's limits is never cut, because its label would no longer fit.
    pub(super) async fn score_structured(
        &self,
        mut stored: Vec<Tensor>,
        predictions: &[(&served::Prediction, Arc<ServedModel>)],
        source: &Source,
    ) -> Result<Option<Scored>, CommandError> {
        stored.retain(|input| input.name != PARAMETERS);
        let (label, mut scored) = (source.target.class().unwrap_or_default(), Scored::default());
        let model = self
            .challengers
            .first()
            .and_then(|first| first.decoder.structured());
        let view = model.and_then(|model| structured::view(model.data(), &stored));
        let source = &Source {
            views: view.into_iter().map(|view| ("".into(), view)).collect(),
            ..source.clone()
        };
        let view = source.views.values().next();
        let is_bounded = self
            .challengers
            .iter()
            .filter_map(|challenger| challenger.bounds)
            .all(|bounds| bounds.admits(source));
        let pixels_max = i64::from(self.question.extra.pixels_max);
        let is_oversized = |input: &Tensor| match *input.shape {
            [_, height, width, 1..=4] | [_, 1..=4, height, width] => {
                height.saturating_mul(width) > pixels_max
            }
            _ => false,
        };
        if !is_bounded
            || stored.iter().any(is_oversized)
            || model
                .zip(view)
                .is_some_and(|(model, view)| !model.fits(view, label))
        {
            return Ok(None);
        }
        // The first release's inputs are prepared once, for the conditions and for the release.
        let mut first = (self.challengers.first()).and_then(|first| inputs(first, &stored, view));
        scored.levels = match view {
            Some(view) => self.conditions.levels_of_view(view),
            None => self.levels(&stored, first.as_deref()),
        };
        let (replay, restarts) = (Replay::default(), if self.is_trusted { RESTARTS } else { 0 });
        for (at, column) in self.columns.iter().enumerate() {
            if let Some(challenger) = self.challengers.get(at)
                && let Some(inputs) = first.take().or_else(|| inputs(challenger, &stored, view))
            {
                scored.views.push(
                    challenger
                        .view(&self.question, source, (inputs, &replay), restarts)
                        .await?,
                );
            } else if let Some(view) = self.logged(column, predictions, |_| source.clone()) {
                scored.views.push(view);
                scored.is_logged = true;
            } else {
                return Ok(None);
            }
        }
        Ok(Some(scored))
    }
}

/// A logged prediction, with what scores it in the task's terms.
pub(super) fn restored(
    question: &Question<'_>,
    kept: &served::Prediction,
    model: &ServedModel,
) -> Result<(Decoder, Option<Prediction>), String> {
    let info = question
        .kind()
        .filter(|_| is_same_kind(question, model))
        .ok_or("it is of another kind of model than the series")?;
    let decoder = question
        .decoder(&Signature::stand_in(info))
        .map_err(|why| why.to_string())?;
    Ok((decoder, Some(Prediction::Text(kept.answer.clone()))))
}

/// Whether a model and a series have the same structured kind, or both have none.
pub(super) fn is_same_kind(question: &Question<'_>, model: &ServedModel) -> bool {
    question.kind().map(|info| info.name) == model.kind.as_deref()
}

/// `None` if the stored input is missing, or is not what the model takes.
fn inputs(challenger: &Challenger<'_>, stored: &[Tensor], view: Option<&View>) -> Option<Vec<Tensor>> {
    let model = challenger
        .decoder
        .structured()
        .filter(|model| view.is_some() || model.data() == DataKind::Pictures)?;
    let mut inputs = match model.rows_max() {
        Some(_) => Vec::new(),
        None => inputs_for(stored, &challenger.signature).ok()?,
    };
    inputs.extend(model.inputs(view.as_slice()).ok()?);
    Some(inputs)
}
