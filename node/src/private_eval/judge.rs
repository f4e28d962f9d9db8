//! From what models returned to the outcomes of records: the task's classes, groups and targets matched
//! with a dataset's and a release's by name.
//!
//! What a model returns is hostile until its shape and its numbers are checked here. Formulas are those
//! of `fieldmark_fl::schema`. No function here gets anything that is computed from a whole dataset, such as its labels.

use std::borrow::Cow;
use std::sync::Arc;

use fieldmark_fl::registry::Needs;
use fieldmark_fl::schema::{Details, Preferred, RankedRows, RecordOutcome, ViewOutcome};
use fieldmark_node_core::io::CommandError;
use fieldmark_node_core::served::text;
use fieldmark_node_data::{Preference, Source, Target, whole_number};
use fieldmark_pipeline::{Bins, Fit, Output};
use fieldmark_prediction::{
    ClassGroups, Classification, DatasetSchema, Decoder, Index, LabelRules, Named, Prediction, Regressor,
    Signature, Unfit,
};
use fieldmark_protocol::task::{ExternalModel, Extra, ScoreKind};
use fieldmark_scorers::{ACCURACY, EXACT_MATCH, Scorer};

use crate::inference::drift::InputBins;

mod groups;
mod labels;
mod ranking;
mod structured;

/// What a task asks of a dataset and its models.
#[derive(Debug, Clone)]
pub(super) struct Question<'a> {
    /// Slices, in the order of the task.
    pub(super) slices: &'a [String],
    /// How views are scored, and what is collected beyond that.
    pub(super) extra: &'a Extra,
    /// How the dataset's labels are matched with classes.
    rules: LabelRules<'a>,
    /// The groups among the task's classes. If it lists none, each decoder has its own.
    groups: Arc<ClassGroups>,
    /// One model's embeddings of a corpus that is declared public.
    index: Option<&'a Arc<Index>>,
}

impl<'a> Question<'a> {
    /// What a task asks, of a file that declares no class names.
    pub(super) fn new(slices: &'a [String], extra: &'a Extra) -> Self {
        Self {
            slices,
            extra,
            rules: LabelRules::default(),
            groups: Arc::default(),
            index: None,
        }
    }

    /// Whether right answers and confidences on records with every view are all that is asked.
    fn plain(&self) -> bool {
        let extra = self.extra;
        extra.score == ScoreKind::Correct
            && extra.collected.is_empty()
            && !extra.missing_views
            && extra.ranking.is_none()
            && extra.conditions.is_empty()
    }

    /// How the outputs of a release are read.
    pub(super) fn decoder(&self, signature: &Signature) -> Result<Decoder, Unfit> {
        if let Some(decoder) = self.structured(signature) {
            return decoder;
        }
        if signature.writes() {
            let measurable = text::measurable(self.extra).map(|()| Decoder::Text);
            return measurable.map_err(|why| Unfit::Answer(why.to_string()));
        }
        if self.extra.target_range.is_some() {
            return self.for_metric(Decoder::Value(Regressor::new(signature)?));
        }
        let decoder = match Decoder::of(signature) {
            open @ (Decoder::Labels(_) | Decoder::Word(_)) => return self.for_metric(open),
            _ => self.with_task_classes(Decoder::classes_for(signature, &[])?),
        };
        self.fits(decoder.classes()).map_err(Unfit::Answer)?;
        self.for_metric(decoder)
    }

    /// Checks a release against the task and against the columns that a dataset declares.
    pub(super) fn fit(
        &self,
        signature: &Signature,
        bins: Option<InputBins>,
        dataset: (&str, &DatasetSchema),
    ) -> Result<Fit, CommandError> {
        // The inputs of a structured kind are known only once the model is of that kind.
        if let Some(Err(error)) = self.structured(signature) {
            return Err(super::invalid(format!("{}: {error}", signature.title)));
        }
        let bins = bins.map(|bins| Box::new(bins) as Box<dyn Bins>);
        Fit::new(
            &signature.under(self.extra),
            self.decoder(signature),
            bins,
            dataset,
        )
    }

    /// Whether models have to be run at all.
    pub(super) fn needs_models(&self) -> bool {
        self.extra.score != ScoreKind::Preference
    }

    /// The classes of answers: the task's, or where it names none the model's own.
    pub(super) fn label_classes<'c>(&'c self, own: &'c [String]) -> &'c [String] {
        if self.extra.classes.is_empty() {
            own
        } else {
            &self.extra.classes
        }
    }

    /// That a model with these classes answers in the task's terms; says why not.
    pub(super) fn fits(&self, own: &[String]) -> Result<(), String> {
        let classes = &self.extra.classes;
        if classes.is_empty()
            || (classes.len() == own.len() && classes.iter().all(|class| own.contains(class)))
        {
            return Ok(());
        }
        Err(format!(
            "the task's classes are {classes:?}, but the model's are {own:?}; they must be the same"
        ))
    }

    /// The outcome of a model in a slice of a record, from its output or its failure; `None` for a view that may be missing, and is.
    pub(super) fn judged(
        &self,
        decoder: &Decoder,
        (source, slice): (&Source, &str),
        output: Option<&Output>,
    ) -> Option<ViewOutcome> {
        if self.extra.missing_views && !source.views.contains_key(slice) {
            return None;
        }
        let view = output.and_then(|output| self.read(decoder, &source.target, &output.prediction).ok());
        Some(ViewOutcome {
            outlying: output.and_then(|output| output.bin),
            ..view.unwrap_or_else(|| self.failed(decoder, source))
        })
    }

    /// The outcome of a prediction, with the record's label in the model's spelling. A label that the model does not know makes
    /// the prediction incorrect, unless [`Self::outcome`] leaves the record out.
    pub(super) fn read(
        &self,
        decoder: &Decoder,
        target: &Target,
        said: &Prediction,
    ) -> Result<ViewOutcome, String> {
        if let Some(model) = decoder.structured() {
            return self.structured_outcome(model, target, Some(said));
        }
        let view = self.scored(decoder, target, said)?;
        let has_claim = matches!(decoder, Decoder::Class(_)) && decoder.provides() == Needs::Probabilities;
        let view = ViewOutcome {
            observation: self.observe(decoder, target, Some(said)),
            is_unmatched: self.is_unmatched(decoder, target),
            claim: view.claim.filter(|_| has_claim),
            answer_level: self.answer_level(said),
            ..view
        };
        Ok(self.with_alternatives(decoder, (target, said), view))
    }

    fn scored(&self, decoder: &Decoder, target: &Target, said: &Prediction) -> Result<ViewOutcome, String> {
        // The reader writes `1.0` as `1` only if all labels are whole numbers, so here every one is.
        let whole = target
            .class()
            .and_then(whole_number)
            .map(|label| Target::Class(label.to_owned()));
        let target = whole.as_ref().unwrap_or(target);
        // These models have no list of classes, among which the rules would look up a mapped label.
        let stated = target.class().and_then(|label| self.rules.stated(label));
        let (Some(label), Decoder::Class(_) | Decoder::Labels(_) | Decoder::Word(_)) =
            (target.class(), decoder)
        else {
            let mapped = stated.map(|label| Target::Class(label.to_owned()));
            return self.view(mapped.as_ref().unwrap_or(target), said);
        };
        if said.is_invalid() {
            return Err("the model returned NaN".to_owned());
        }
        let text = said.text().unwrap_or_default();
        let (label, predicted) = match decoder {
            Decoder::Labels(independent) => {
                // The task may write the same set of labels differently.
                let spelled = |set: String| {
                    let is_same =
                        |class: &&String| independent.canonical(class).is_ok_and(|other| other == set);
                    self.extra.classes.iter().find(is_same).cloned().unwrap_or(set)
                };
                let label = stated.unwrap_or(label);
                let set = independent.canonical(label).unwrap_or_else(|_| label.to_owned());
                (spelled(set), Some(spelled(text.into_owned())))
            }
            Decoder::Word(_) => {
                let has_classes = self.extra.contract.is_some() || self.rules.is_list(label);
                let class = has_classes.then(|| self.rules.class(label, &self.extra.classes));
                let label = class.flatten().map_or(stated.unwrap_or(label), String::as_str);
                let label = decoder.groups().name(label);
                let is_same_number = label
                    .parse::<f64>()
                    .is_ok_and(|number| text.parse() == Ok(number));
                let label = if is_same_number { &text } else { label };
                (label.to_owned(), Some(text.to_string()))
            }
            _ => {
                let class = self.class_of(decoder, label);
                (class.unwrap_or(stated.map_or(label, |_| "")).to_owned(), None)
            }
        };
        let view = self.view(
            &Target::Class(label),
            predicted.map(certain).as_ref().unwrap_or(said),
        )?;
        Ok(match said {
            // The labels are independent, and each is predicted or not, whichever is likelier.
            Prediction::Labels(_, probabilities, _) => ViewOutcome {
                confidence: probabilities.iter().map(|p| p.max(1.0 - p).min(1.0)).product(),
                ..view
            },
            _ => view,
        })
    }

    /// The outcome of one prediction.
    pub(super) fn view(&self, target: &Target, said: &Prediction) -> Result<ViewOutcome, String> {
        let nan = || "the model returned NaN".to_owned();
        let is_correct =
            |scorer: &Scorer, truth| scorer.score(fieldmark_scorers::Target::Text(truth), said) == 1.0;
        let (own, answer) = match (said, self.extra.target_range) {
            (Prediction::Value(prediction), Some(range)) => {
                let target = target.value().ok_or("the dataset's labels are not numbers")?;
                return ViewOutcome::of_residual(*prediction, target, range.ends()).ok_or_else(nan);
            }
            (Prediction::Text(_), None) => {
                let truth = target.class().ok_or("the dataset's labels are not strings")?;
                return Ok(of_text(is_correct(&EXACT_MATCH, truth)));
            }
            (Prediction::Class(own, answer), None) => (&**own, answer),
            _ => return Err("the model's output type does not match what the task measures".to_owned()),
        };
        let classes = self.label_classes(own);
        let place = |name: &str| {
            let at = classes.iter().position(|class| class == name);
            at.and_then(|at| u16::try_from(at).ok())
        };
        let label = target.class().ok_or("the dataset's labels are not classes")?;
        let (truth, positive) = (place(label), self.extra.positive);
        // Only a word or a set of labels lacks scores for the task's other classes.
        let score = |class: &String| {
            let at = own.iter().position(|own| own == class);
            at.and_then(|at| answer.logits.get(at))
                .copied()
                .unwrap_or(f32::NEG_INFINITY)
        };
        let ordered = match self.extra.classes.as_slice() {
            [] => Cow::Borrowed(answer.logits.as_slice()),
            classes => classes.iter().map(score).collect(),
        };
        let view = ViewOutcome::of_logits(&ordered, truth, positive).ok_or_else(nan)?;
        Ok(ViewOutcome {
            correct: is_correct(&ACCURACY, label),
            ..view.answering(said.text().and_then(|class| place(&class)), truth, positive)
        })
    }

    /// What counts for a model that did not answer about a record: wrong, whatever the reason.
    pub(super) fn unanswered(&self, source: &Source) -> ViewOutcome {
        let range = self.extra.target_range.map(|range| range.ends());
        let target = source.target.value().zip(range);
        match range {
            Some(_) => ViewOutcome::unanswered_residual(target),
            None => ViewOutcome::unanswered(target),
        }
    }

    /// The outcome of a record from its views: those of each model in turn, by slice. Nothing if it has no view in any
    /// slice. What a record lacks is missing from its own part of the statistics alone. `titles` are those of the models,
    /// which preferences name.
    pub(super) fn outcome(
        &self,
        source: &Source,
        views: &[Option<ViewOutcome>],
        titles: &[String],
    ) -> Option<RecordOutcome> {
        let by_model = || views.chunks(self.slices.len().max(1));
        if let Some(details) = self.left_out(&source.target, views) {
            return Some(RecordOutcome::detailed(details));
        }
        if self.plain() {
            return Some(plain(by_model()));
        }
        if self.needs_models() && views.iter().all(Option::is_none) {
            return None;
        }
        let extra = self.extra;
        let truth = source.target.class().and_then(|label| self.task_class(label));
        let of = |names: &[String], name: Option<&str>| {
            let at = names.iter().position(|n| Some(n.as_str()) == name);
            at.and_then(|at| u16::try_from(at).ok())
        };
        let class = of(&extra.classes, truth);
        let target = extra.target_range.and_then(|range| {
            let (low, high) = range.ends();
            Some(((source.target.value()? - low) / (high - low)).clamp(0.0, 1.0))
        });
        Some(RecordOutcome::detailed(Details {
            class,
            positive: extra.positive.and_then(|positive| Some(class? == positive)),
            target,
            group: of(&extra.groups, source.group.as_deref()),
            views: by_model()
                .enumerate()
                .map(|(model, views)| self.binned(model, views))
                .collect(),
            is_unlabelled: false,
            is_unmatched: false,
            is_logged: false,
            other_rows: RankedRows::default(),
            conditions: self.class_levels(source.target.class(), truth),
            preferred: self.preferred(source, titles),
        }))
    }

    /// What counts for a record that is not scored. One whose label any model can predict is scored for all of them, so that none
    /// gains by knowing fewer classes.
    fn left_out(&self, target: &Target, views: &[Option<ViewOutcome>]) -> Option<Details> {
        let (slices, mut present) = (self.slices.len(), views.iter().flatten().peekable());
        let models = views.len().div_ceil(slices.max(1));
        let has_views = present.peek().is_some();
        let is_unmatched = has_views && present.all(|view| view.is_unmatched);
        let is_left_out = is_unmatched || self.is_unlabelled(target) && (has_views || !self.needs_models());
        let is_missing = target.class() == Some("") && self.extra.missing_views;
        is_left_out.then(|| match self.extra.counts_omissions() && !is_missing {
            true => Details::unmatched(models, slices),
            false => Details::unlabelled(models, slices),
        })
    }

    /// The preference of a record, where the task asks for it: its attributes `a` and `b` name the models
    /// whose answers were compared. Nothing where they are not two of the task's.
    fn preferred(&self, source: &Source, titles: &[String]) -> Option<Preferred> {
        let Target::Preference(preference) = &source.target else {
            return None;
        };
        let model = |attribute: &str| {
            let name = source.attributes.get(attribute)?;
            let at = titles.iter().position(|title| is_called(title, name))?;
            u16::try_from(at).ok()
        };
        let (first, second) = (model("a")?, model("b")?);
        (first != second).then_some(Preferred {
            first,
            second,
            winner: match preference {
                Preference::A => Some(first),
                Preference::B => Some(second),
                Preference::Tie => None,
            },
        })
    }
}

/// A word or a set of labels, as the only class of a model that is certain of it.
fn certain(class: String) -> Prediction {
    let scores = Classification {
        logits: vec![0.0].into(),
        named: Some(Named::Class(0)),
    };
    Prediction::Class([class].into(), scores)
}

/// An answer in free text, which is as certain as that of a model that names a class and no more.
fn of_text(correct: bool) -> ViewOutcome {
    ViewOutcome {
        correct,
        confidence: 1.0,
        quality: f64::from(u8::from(correct)),
        ..ViewOutcome::default()
    }
}

/// Whether `name` means the model of a title, with or without its version or the prefix of an external model.
pub(super) fn is_called(title: &str, name: &str) -> bool {
    name == title || name == plain_name(title)
}

/// A title without its version or the prefix of an external model.
pub(super) fn plain_name(title: &str) -> String {
    match ExternalModel::parse(title) {
        Some(model) => model.name,
        None => title.split('@').next().unwrap_or(title).to_owned(),
    }
}

/// The tables of right answers and confidences alone.
fn plain<'v>(by_model: impl Iterator<Item = &'v [Option<ViewOutcome>]> + Clone) -> RecordOutcome {
    #[expect(
        clippy::cast_possible_truncation,
        reason = "a confidence has single precision"
    )]
    let narrow = |view: &ViewOutcome| view.confidence as f32;
    let correct = |row: &[Option<ViewOutcome>]| row.iter().flatten().map(|v| v.correct).collect();
    let confidence = |row: &[Option<ViewOutcome>]| row.iter().flatten().map(narrow).collect();
    RecordOutcome {
        correct: by_model.clone().map(correct).collect(),
        confidence: by_model.map(confidence).collect(),
        details: None,
    }
}

#[cfg(test)]
mod agreement;
#[cfg(test)]
mod permuted;
#[cfg(test)]
mod tests;
