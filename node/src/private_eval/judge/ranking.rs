//! What a task's ranking metric and threshold need of a model, and what the metric reads of each prediction.

use fieldmark_fl::registry::{Kind, Needs, Observation, Ranked};
use fieldmark_fl::schema::ViewOutcome;
use fieldmark_node_data::{Source, Target, whole_number};
use fieldmark_prediction::{Decoder, Prediction, Unfit};
use fieldmark_protocol::release::Threshold;
use fieldmark_protocol::task::ScoreKind;
use fieldmark_scorers::Target as Scored;

use super::Question;

impl Question<'_> {
    /// Applies the groups of classes and the task's threshold, and refuses a model that lacks what the metric needs.
    pub(in crate::private_eval) fn for_metric(&self, mut decoder: Decoder) -> Result<Decoder, Unfit> {
        let extra = self.extra;
        decoder.group(self.groups_for(&decoder));
        let lacks = |metric: &str, what: &str| {
            Unfit::Answer(format!("{metric} needs {what}, but {}", decoder.limitation()))
        };
        if extra.score == ScoreKind::BrierScore && decoder.provides() == Needs::Scores {
            return Err(lacks(extra.score.name(), "probabilities"));
        }
        if let Some(ranked) = Ranked::of(extra) {
            let metric = ranked
                .metric()
                .map_err(|error| Unfit::Answer(error.to_string()))?;
            match ranked.setting.kind {
                kind if decoder.kind() != Some(kind) => {
                    let message =
                        "either all models of a task with a ranking metric are multi-label, or none is";
                    return Err(Unfit::Answer(format!(
                        "{message}; `multi_label` is {} here",
                        kind == Kind::Labels
                    )));
                }
                Kind::Labels => self.fits(decoder.classes()).map_err(Unfit::Answer)?,
                _ => {}
            }
            if metric.needs > decoder.provides() {
                return Err(lacks(
                    metric.name,
                    if metric.needs == Needs::Scores {
                        "class scores"
                    } else {
                        "probabilities"
                    },
                ));
            }
        }
        if extra.threshold_micro > 0 {
            let positive = extra.positive.and_then(|at| extra.classes.get(usize::from(at)));
            let threshold = Threshold::from_micro(extra.threshold_micro)
                .ok_or_else(|| Unfit::Answer("the task's threshold must be below 1".to_owned()))?;
            decoder.set_threshold(positive.map(String::as_str), threshold)?;
        }
        Ok(decoder)
    }

    /// What the ranking metric reads of a prediction, or of a failure.
    pub(super) fn observe(
        &self,
        decoder: &Decoder,
        target: &Target,
        prediction: Option<&Prediction>,
    ) -> Observation {
        let extra = self.extra;
        let label = || target.class().map(|label| whole_number(label).unwrap_or(label));
        let target = match decoder {
            _ if extra.ranking.is_none() => None,
            Decoder::Value(_) => target
                .value()
                .filter(|value| value.is_finite())
                .map(Scored::Value),
            Decoder::Structured(_) => target.class().map(Scored::Text),
            Decoder::Labels(_) => {
                label().map(|label| Scored::Text(self.rules.stated(label).unwrap_or(label)))
            }
            _ => label().and_then(|label| self.task_class(label).map(Scored::Text)),
        };
        target.map_or(Observation::Unlabelled, |target| {
            decoder.observe(prediction, target, &extra.classes, extra.positive)
        })
    }

    /// Whether a target is the task's positive class; `None` if it is none of its classes.
    pub(in crate::private_eval) fn is_positive(&self, target: &Target) -> Option<bool> {
        let (label, classes) = (target.class()?, &self.extra.classes);
        let class = self.task_class(label)?;
        Some(class == classes.get(usize::from(self.extra.positive?))?)
    }

    /// The outcome of a model that gave no usable prediction: the worst, in every metric.
    pub(in crate::private_eval) fn failed(&self, decoder: &Decoder, source: &Source) -> ViewOutcome {
        let model = decoder
            .structured()
            .filter(|_| !self.extra.conditions.entity_types.is_empty());
        let empty = model.and_then(|model| self.structured_outcome(model, &source.target, None).ok());
        ViewOutcome {
            observation: empty.map_or_else(
                || self.observe(decoder, &source.target, None),
                |own| own.observation,
            ),
            entities: empty.map(|own| own.entities).unwrap_or_default(),
            is_unmatched: self.is_unmatched(decoder, &source.target),
            ..self.unanswered(source)
        }
    }

    /// A model's views, with their scores placed among its bin edges.
    pub(super) fn binned(&self, model: usize, views: &[Option<ViewOutcome>]) -> Vec<Option<ViewOutcome>> {
        let mut views = views.to_vec();
        if let Some(edges) = self
            .extra
            .ranking
            .as_ref()
            .and_then(|ranking| ranking.edges.get(model))
        {
            for view in views.iter_mut().flatten() {
                view.observation = view.observation.binned(edges);
            }
        }
        views
    }
}
