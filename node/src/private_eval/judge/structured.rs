//! A model of a structured kind under the settings that a task signs.

use std::sync::Arc;

use fieldmark_fl::registry::KindInfo;
use fieldmark_fl::schema::{EntityShares, ViewOutcome};
use fieldmark_node_data::Target;
use fieldmark_prediction::{Decoder, Embedder, Index, Prediction, Settings, Signature, Structured, Unfit};
use fieldmark_protocol::release::Threshold;

use super::Question;

impl<'a> Question<'a> {
    /// The task's kind, if that is a structured one.
    pub(in crate::private_eval) fn kind(&self) -> Option<&'static KindInfo> {
        KindInfo::of(self.extra)
    }

    /// The same task, for a model with these embeddings of the corpus. Checks of a model need none.
    pub(in crate::private_eval) fn searching(&self, index: Option<&'a Arc<Index>>) -> Self {
        Self {
            index,
            ..self.clone()
        }
    }

    /// The decoder of a release; `None` unless the task's kind is structured.
    pub(super) fn structured(&self, signature: &Signature) -> Option<Result<Decoder, Unfit>> {
        let (info, structure) = (self.kind()?, self.extra.structure()?);
        if structure.searches_corpus() && Embedder::new(signature).is_none() {
            let message = "only an embedding model can search a whole corpus; a reranker needs a challenge with `candidates`";
            return Some(Err(Unfit::Answer(message.to_owned())));
        }
        let stated = |text: &String| (!text.is_empty()).then(|| text.clone());
        let settings = Settings {
            types: structure.types.clone(),
            normaliser: stated(&structure.normaliser),
            language: stated(&structure.language),
            threshold: Threshold::from_micro(self.extra.threshold_micro),
            corpus: (structure.searches_corpus() && (structure.needs_corpus() || self.index.is_some()))
                .then(|| self.index.cloned().unwrap_or_default()),
        };
        Some(Decoder::of_kind(info.kind, signature, settings))
    }

    /// The outcome of one prediction, or of an empty one.
    pub(super) fn structured_outcome(
        &self,
        model: &dyn Structured,
        target: &Target,
        prediction: Option<&Prediction>,
    ) -> Result<ViewOutcome, String> {
        let target = target.class().ok_or("the record has no annotation")?;
        let measured = model
            .measure(target, prediction.and_then(Prediction::text).as_deref())
            .map_err(|error| format!("invalid prediction: {error}"))?;
        let types = self.extra.conditions.entity_types.iter();
        Ok(ViewOutcome {
            observation: measured.observation,
            entities: EntityShares::new(
                types.map(|name| measured.entities.get(name).copied().unwrap_or_default()),
            ),
            ..ViewOutcome::of_score(measured.score)
        })
    }
}
