//! Gives models that spell and order their classes differently one list of classes, and observes their predictions in it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use fieldmark_eval::{Capability, MetricPlan, Probabilities, Targets};
use fieldmark_fl::registry::{Kind, Needs, Observation};
use fieldmark_node_data::{DatasetFile, Source, alike, boolean};
use fieldmark_prediction::{
    CLASS_SEPARATOR, Classification, Classifier, Decoder, LabelRules, Prediction, Signature, class_of_column,
};
use fieldmark_results::{CommandError, MetricOptions};
use rustc_hash::FxHashMap;

use crate::binding::{Binding, Facts, bind};
use crate::host::invalid;
use crate::runner::Fit;
use crate::weights::{WeightColumn, as_counts};

/// The metrics of some models on a dataset.
#[derive(Debug)]
pub struct Observer {
    pub plan: MetricPlan,
    /// By model: the shared classes in its spelling, and its own classes in the data's spelling.
    spellings: Vec<(Vec<String>, Arc<[String]>)>,
    /// By model; `None` unless it is a classifier.
    pub(crate) indices: Vec<Option<ClassIndices>>,
}

impl Observer {
    /// Fits models to a labelled dataset, with the requested threshold. There is no observer for free text.
    /// The first model has the notes and warnings of the binding.
    ///
    /// # Errors
    /// A model does not fit the data, or an option does not apply.
    pub fn fit(
        signatures: &[&Signature],
        (name, file): (&str, &DatasetFile),
        options: &MetricOptions,
    ) -> Result<(Vec<Fit>, Option<Self>), CommandError> {
        let binding = bind(&Facts::local(file, signatures, options.positive.as_deref()));
        let (mut fits, observer) = Self::fit_weighted(signatures, (name, file), &binding, options, None)?;
        fits.iter_mut()
            .take(1)
            .for_each(|first| first.add_notes(&binding));
        Ok((fits, observer))
    }

    /// As [`Self::fit`]. Weights decide whether labels are imbalanced, and which class is rare.
    pub(crate) fn fit_weighted(
        signatures: &[&Signature],
        (name, file): (&str, &DatasetFile),
        binding: &Binding,
        options: &MetricOptions,
        weights: Option<&WeightColumn>,
    ) -> Result<(Vec<Fit>, Option<Self>), CommandError> {
        let fits = signatures.iter().enumerate();
        let fits = fits.map(|(model, signature)| Fit::bound(signature, (name, file), binding, model));
        Self::new(
            fits.collect::<Result<_, _>>()?,
            signatures,
            file,
            options,
            weights,
        )
    }

    /// The same for models that are already fitted. Those of a structured kind already have the threshold.
    pub(crate) fn new(
        mut fits: Vec<Fit>,
        signatures: &[&Signature],
        file: &DatasetFile,
        options: &MetricOptions,
        weights: Option<&WeightColumn>,
    ) -> Result<(Vec<Fit>, Option<Self>), CommandError> {
        let options = &MetricOptions {
            positive: options
                .positive
                .as_deref()
                .map(|name| positive_label(name, &fits, file))
                .transpose()?,
            ..options.clone()
        };
        let targets = targets(&fits, file, weights);
        let shared = |fit: &Fit| {
            let classes = targets.iter().flat_map(|targets| &targets.classes);
            Vec::from_iter(classes.map(|class| own_spelling(fit, class).to_owned()))
        };
        let capability = |(fit, signature): (&Fit, &&Signature)| Capability {
            name: fit.name.clone(),
            provides: fit.decoder.provides(),
            limitation: fit.decoder.limitation(),
            classes: shared(fit),
            positive: (signature.rules.decision.positive.as_deref())
                .map(|class| fit.decoder.groups().name(class).to_owned()),
        };
        let models = fits.iter().zip(signatures).map(capability).collect();
        let Some(plan) = MetricPlan::new(options, targets.as_ref(), models)? else {
            return Ok((fits, None));
        };
        let plan = plan.with_overlaps(fits.iter().any(Fit::has_overlaps))?;
        let (mut spellings, mut indices) = (Vec::new(), Vec::new());
        for (fit, signature) in fits.iter_mut().zip(signatures) {
            let (classes, decision) = (shared(fit), &signature.rules.decision);
            if let Some(threshold) = options.threshold.filter(|_| fit.decoder.structured().is_none()) {
                let positive = plan
                    .setting
                    .positive
                    .and_then(|class| classes.get(usize::from(class)));
                let applied = fit.decoder.set_threshold(positive.map(String::as_str), threshold);
                applied.map_err(|error| invalid(format!("{}: {error}", fit.name)))?;
            } else if let (Some(class), Some(threshold)) = (&decision.positive, decision.threshold) {
                fit.notes.push(format!(
                    "{} predicts '{class}' at its own threshold of {threshold}",
                    fit.name
                ));
            }
            indices.push(ClassIndices::new(
                fit,
                &file.summary().labels,
                &classes,
                plan.setting.positive,
            ));
            let own = fit
                .decoder
                .classes()
                .iter()
                .map(|class| data_spelling(fit, class).to_owned());
            spellings.push((classes, own.collect()));
        }
        Ok((
            fits,
            Some(Self {
                plan,
                spellings,
                indices,
            }),
        ))
    }

    /// The observation of a model, given with its index, on a record.
    #[must_use]
    pub fn observe(
        &self,
        (model, fit): (usize, &Fit),
        source: &Source,
        prediction: &Prediction,
    ) -> Observation {
        if let Some(Some(indices)) = self.indices.get(model)
            && let Prediction::Class(_, scores) = prediction
            && let Some(truth) = source.target.class().and_then(|label| indices.labels.get(label))
            && let Some(observed) = indices.observe(*truth, scores)
        {
            return observed;
        }
        match (self.spellings.get(model), fit.target(source)) {
            (Some((classes, _)), _) if fit.has_overlaps() => {
                let class = source.target.class().map(|label| fit.class(label));
                let truth = classes.iter().position(|own| Some(own.as_str()) == class);
                let is_correct = fit.score(source, prediction).is_ok_and(|score| score == 1.0);
                let truth = truth.and_then(|at| u16::try_from(at).ok());
                truth.map_or(Observation::Unlabelled, |truth| {
                    let positive = self.plan.setting.positive;
                    Observation::without_scores(classes.len(), truth, is_correct.then_some(truth), positive)
                })
            }
            (Some((classes, _)), Some(target)) => {
                fit.decoder
                    .observe(Some(prediction), target, classes, self.plan.setting.positive)
            }
            _ => Observation::Unlabelled,
        }
    }

    #[expect(
        clippy::cast_possible_truncation,
        reason = "probabilities have single precision"
    )]
    pub(crate) fn probabilities(
        &self,
        (model, fit): (usize, &Fit),
        prediction: &Prediction,
    ) -> Option<Box<Probabilities>> {
        let (shared, classes) = self.spellings.get(model)?;
        let values = match prediction {
            _ if fit.decoder.provides() < Needs::Probabilities
                || classes.len() > Probabilities::CLASSES_MAX =>
            {
                return None;
            }
            Prediction::Class(_, scores) => scores.probabilities()?,
            Prediction::Labels(_, values, _) => values.iter().map(|value| *value as f32).collect(),
            _ => return None,
        };
        let positive = self
            .plan
            .setting
            .positive
            .and_then(|class| shared.get(usize::from(class)));
        let positive = fit
            .decoder
            .classes()
            .iter()
            .position(|class| Some(class) == positive);
        Some(Box::new(Probabilities {
            classes: Arc::clone(classes),
            positive: positive.and_then(|class| values.get(class).copied()),
            values,
            is_multi_label: self.plan.setting.kind == Kind::Labels,
        }))
    }
}

/// What a classifier's `observe` looks up by name for every record, looked up once.
#[derive(Debug, Clone)]
pub(crate) struct ClassIndices {
    pub(crate) classifier: Classifier,
    /// By label of the data.
    pub(crate) labels: FxHashMap<String, ClassIndex>,
    /// By class of the model: its index among the shared classes.
    shared: Vec<Option<u16>>,
    shared_count: usize,
    positive: Option<ClassIndex>,
}

/// The index of a class among the shared classes, and among those of one model.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ClassIndex {
    shared: u16,
    own: u16,
}

impl ClassIndices {
    fn new(fit: &Fit, labels: &[String], shared: &[String], positive: Option<u16>) -> Option<Self> {
        let Decoder::Class(classifier) = &fit.decoder else {
            return None;
        };
        // Blocks of columns, which need these indices, know one class for each label, and one label for each class.
        if fit.has_overlaps() || fit.has_merged_labels() {
            return None;
        }
        let index = |classes: &[String], class: &str| {
            u16::try_from(classes.iter().position(|other| other == class)?).ok()
        };
        let both = |at: u16| {
            Some(ClassIndex {
                shared: at,
                own: index(&classifier.classes, shared.get(usize::from(at))?).unwrap_or(u16::MAX),
            })
        };
        let label = |label: &String| Some((label.clone(), both(index(shared, fit.class(label))?)?));
        Some(Self {
            labels: labels.iter().filter_map(label).collect(),
            shared: classifier
                .classes
                .iter()
                .map(|class| index(shared, class))
                .collect(),
            shared_count: shared.len(),
            positive: positive.and_then(both),
            classifier: classifier.clone(),
        })
    }

    /// `None` for invalid scores.
    #[inline]
    pub(crate) fn observe(&self, truth: ClassIndex, scores: &Classification) -> Option<Observation> {
        if scores.logits.iter().any(|logit| logit.is_nan()) {
            return None;
        }
        let mut observed = match self.classifier.provides() {
            Needs::Prediction => Observation::without_scores(
                self.shared_count,
                truth.shared,
                None,
                self.positive.map(|class| class.shared),
            ),
            _ => self
                .classifier
                .observe_scores(scores, truth.own, self.positive.map(|class| class.own)),
        };
        if let Observation::Class(class) = &mut observed {
            class.truth = truth.shared;
            class.predicted = scores.class().and_then(|own| *self.shared.get(own)?);
        }
        Some(observed)
    }
}

/// What `--positive NAME` refers to, given that a model with the classes 0 and 1 predicts the positive class as 1. If only the label
/// column has that name, as in `is_fraud`, it is the label 1 or true.
fn positive_label(name: &str, fits: &[Fit], file: &DatasetFile) -> Result<String, CommandError> {
    let is_numbered = |fit: &Fit| matches!(fit.decoder.classes(), [one, other] if boolean(one).and(boolean(other)).is_some());
    let is_zero = |fit: &Fit| boolean(name).is_none() && boolean(fit.label(name)) == Some(false);
    if fits.iter().any(is_zero)
        && let Some(numbered) = fits.iter().find(|fit| is_numbered(fit))
    {
        return Err(invalid(format!(
            "the data codes '{name}' as 0, but {} predicts the positive class as 1; name both labels with --label-map VALUE=CLASS",
            numbered.name
        )));
    }
    let (columns, classes) = (
        LabelRules::of(file.reading()).column,
        [name.to_owned(), String::new()],
    );
    let is_flag = fits.iter().all(is_numbered)
        && columns
            .iter()
            .any(|column| class_of_column(column, &classes).is_some());
    let label = file
        .summary()
        .labels
        .iter()
        .find(|label| is_flag && boolean(label) == Some(true));
    let name = label.map_or_else(|| group_label(name, fits, file), String::as_str);
    Ok(Fit::shared_name(fits, name).to_owned())
}

/// A group of classes is also named by its label in the file, which the reader has replaced, and by any of its classes.
fn group_label<'n>(name: &'n str, fits: &'n [Fit], file: &'n DatasetFile) -> &'n str {
    let listed = file.reading().mapping.label(name);
    let listed = listed.filter(|names| names.contains(CLASS_SEPARATOR));
    let of_class = |fit: &'n Fit| {
        let group = fit.decoder.groups().name(name);
        (group != name).then(|| fit.label(group))
    };
    match file.summary().labels.iter().any(|label| label == name) {
        true => name,
        false => listed.or_else(|| fits.iter().find_map(of_class)).unwrap_or(name),
    }
}

/// The spellings of a [`Fit`] are of whole sets for a multi-label model, so its labels are matched by name.
fn own_spelling<'s>(fit: &'s Fit, label: &'s str) -> &'s str {
    if fit.decoder.kind() != Some(Kind::Labels) {
        return fit.class(label);
    }
    fit.decoder
        .classes()
        .iter()
        .find(|own| alike(own, label))
        .map_or(label, String::as_str)
}

fn data_spelling<'s>(fit: &'s Fit, class: &'s str) -> &'s str {
    if fit.decoder.kind() == Some(Kind::Labels) {
        class
    } else {
        fit.label(class)
    }
}

/// `None` unless all models make the same kind of prediction.
fn targets(fits: &[Fit], file: &DatasetFile, weights: Option<&WeightColumn>) -> Option<Targets> {
    let first = fits.first()?;
    let kind = first
        .decoder
        .kind()
        .filter(|kind| fits.iter().all(|fit| fit.decoder.kind() == Some(*kind)))?;
    // Several labels may spell one class.
    let mut counts = BTreeMap::new();
    let labels = &file.profile().labels;
    let sizes = match weights {
        Some(weights) => as_counts(&Vec::from_iter(
            labels
                .keys()
                .map(|label| weights.labels.get(label).copied().unwrap_or(0.0)),
        )),
        None => labels.values().copied().collect(),
    };
    for (label, count) in labels.keys().zip(sizes).filter(|(label, _)| first.scores(label)) {
        let name = Fit::shared_name(fits, label);
        counts
            .entry(first.class(name))
            .or_insert((name.to_owned(), 0_u64))
            .1 += count;
    }
    let (mut classes, counts): (Vec<String>, Vec<u64>) = counts.into_values().unzip();
    if kind != Kind::Class {
        classes.clear();
    }
    for fit in fits {
        let known: BTreeSet<String> = classes
            .iter()
            .map(|class| own_spelling(fit, class).to_owned())
            .collect();
        classes.extend(
            fit.decoder
                .classes()
                .iter()
                .filter(|class| !known.contains(*class))
                .map(|class| data_spelling(fit, class).to_owned()),
        );
    }
    Some(Targets {
        kind,
        classes,
        counts,
    })
}

#[cfg(test)]
mod tests {
    use fieldmark_prediction::{Classification, Named};
    use fieldmark_protocol::manifest::{Input, Output, Role};

    use super::*;

    fn classifier(role: Option<Role>) -> Signature {
        Signature {
            requests: Default::default(),
            strings: Default::default(),
            title: "colours@1.0.0".into(),
            inputs: vec![Input {
                name: "features".into(),
                datatype: "FP32".into(),
                shape: vec![-1, 1],
                columns: Vec::new(),
                categories: BTreeMap::new(),
                picture: None,
            }],
            outputs: vec![Output {
                name: "scores".into(),
                datatype: "FP32".into(),
                shape: vec![-1, 3],
                role,
            }],
            labels: vec!["White".into(), "red".into(), "black".into()],
            is_language: false,
            rules: Default::default(),
        }
    }

    #[test]
    fn indices_give_the_same_observations_as_names() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("colours.csv");
        std::fs::write(&path, "record_id,x,label\na,0.5,black\nb,1.5,white\n").unwrap();
        for (role, positive) in [
            (None, Some("white")),
            (Some(Role::Logits), None),
            (Some(Role::Logits), Some("white")),
            (Some(Role::DecisionValues), Some("black")),
        ] {
            let (file, model) = (fieldmark_node_data::open(&path).unwrap(), classifier(role));
            let options = MetricOptions {
                positive: positive.map(str::to_owned),
                ..MetricOptions::default()
            };
            let fitted = || Observer::fit(&[&model], ("colours", &file), &options).unwrap();
            let ((fits, by_index), mut by_name) = (fitted(), fitted().1.unwrap());
            let by_index = by_index.unwrap();
            assert_eq!(by_index.indices[0].as_ref().unwrap().labels.len(), 2);
            by_name.indices.clear();
            for source in file.records().unwrap().map(Result::unwrap) {
                for logits in [
                    [2.0, 0.5, -1.0],
                    [0.0, 3.0, 3.0],
                    [0.0, 1.0, 2.0],
                    [0.0, f32::NAN, 1.0],
                ] {
                    for named in [None, Some(Named::Class(2)), Some(Named::Other)] {
                        let logits = logits.as_slice().into();
                        let prediction = Prediction::Class(
                            model.labels.as_slice().into(),
                            Classification { logits, named },
                        );
                        assert_eq!(
                            by_index.observe((0, &fits[0]), &source, &prediction),
                            by_name.observe((0, &fits[0]), &source, &prediction)
                        );
                    }
                }
            }
        }
    }
}
