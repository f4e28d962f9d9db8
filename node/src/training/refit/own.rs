//! The company's own model: its predictions for the scored records, and its average with the joint model.

use std::collections::BTreeMap;

use anyhow::Context as _;
use fieldmark_fl::head::{Label, Scoring};
use fieldmark_fl::registry::{Kind, Needs, Observation};
use fieldmark_node_data::DatasetFile;
use fieldmark_package::Package;
use fieldmark_package::table::{Correspondence, Mergeable, NewModel, PROBABILITY_MIN};
use fieldmark_pipeline::models::Models;
use fieldmark_pipeline::{Candidate, Context, Entrant, Fit, Predicted, Reading, Selection};
use fieldmark_prediction::{
    Classification, DatasetSchema, Decoder, LabelRules, Prediction, Signature, binary_names,
};
use fieldmark_protocol::manifest::{Output, Role};
use fieldmark_protocol::release::Threshold;
use fieldmark_scorers::Target;

use super::{Case, Request};
use crate::datasets;
use crate::training::{invalid, listed, refused};

/// A model that the company already has.
#[derive(Debug)]
pub struct OwnModel {
    models: Models,
    signature: Signature,
    /// Present if its average is written in place of the refitted model.
    pub(super) mergeable: Option<Mergeable>,
}

/// The refusal of `--average`, with the formula.
pub fn cannot_average(cause: &str) -> anyhow::Error {
    refused(format!(
        "cannot write the average as one package: {cause}. Omit --average, serve both models, and compute softmax((ln p + ln q) / 2) \
         of their probabilities, each at least {PROBABILITY_MIN:e}, or the mean of their values"
    ))
}

impl OwnModel {
    /// Finds a model as `evaluate` does.
    ///
    /// # Errors
    /// It is not found, or `writes_average` is set and it cannot be merged.
    pub fn find(host: &Context, name: &str, writes_average: bool) -> anyhow::Result<Self> {
        let spinner = host.spinner("loading the model");
        let models = Models::find(host, &[name.to_owned()], &spinner);
        spinner.finish_and_clear();
        let models = models?.on_gpus().on_all_cores();
        let (signature, (_, folder, _)) = models
            .signatures()
            .pop()
            .zip(models.first())
            .context("the model was not found")?;
        let mergeable = || {
            let (package, cause) = (
                Package::read(folder)?,
                "it outputs neither a value nor a probability for each class",
            );
            let read = averaged_output(signature)
                .ok_or(cause.to_owned())
                .and_then(|output| Mergeable::read(&package, output));
            read.map_err(|cause| cannot_average(&format!("{name}: {cause}")))
        };
        Ok(Self {
            mergeable: writes_average.then(mergeable).transpose()?,
            signature: signature.clone(),
            models,
        })
    }

    /// Runs it on the scored records.
    pub(super) fn predict(
        &self,
        request: &Request<'_>,
        (classes, scoring): (&[String], Scoring),
        cases: &[Case],
    ) -> anyhow::Result<Predictions> {
        let (name, mut decoder, file) = (
            &self.signature.title,
            Decoder::of(&self.signature),
            open(request)?,
        );
        if decoder.kind() != Some(scoring.setting.kind) {
            let target = if classes.is_empty() {
                "a number"
            } else {
                "one class"
            };
            return Err(invalid(format!(
                "{name} does not predict {target}, as the campaign does; pass another model to --against"
            )));
        }
        if decoder.provides() < scoring.metric.needs {
            return Err(invalid(format!(
                "{name} has no {}: {}",
                scoring.metric.title,
                decoder.limitation()
            )));
        }
        let positive = scoring.setting.positive.map(usize::from);
        let spelled = self.spelled(request, &file, classes, positive)?;
        if let Some(threshold) = Threshold::from_micro(request.extra().threshold_micro) {
            let applied = decoder.set_threshold(
                positive.and_then(|at| spelled.get(at)).map(String::as_str),
                threshold,
            );
            applied.map_err(|error| invalid(format!("{name}: {error}")))?;
        }
        let (fit, views) = self.run(request, file, decoder, cases)?;
        let order = spelled
            .iter()
            .map(|class| fit.decoder.classes().iter().position(|own| own == class))
            .collect();
        let own = Predictions {
            fit,
            views,
            spelled,
            order,
            positive: scoring.setting.positive,
        };
        let no_average =
            (!own.has_average()).then(|| format!("{name} has no average: {}", own.fit.decoder.limitation()));
        own.fit
            .notes
            .iter()
            .chain(&own.fit.finish()?)
            .chain(&no_average)
            .for_each(|note| request.host.note(note));
        Ok(own)
    }

    /// Its names for the campaign's classes: the same, or what the data's labels mean to it, or 1 for the positive class.
    fn spelled(
        &self,
        request: &Request<'_>,
        file: &DatasetFile,
        classes: &[String],
        positive: Option<usize>,
    ) -> anyhow::Result<Vec<String>> {
        let (name, decoder, rules) = (
            &self.signature.title,
            Decoder::of(&self.signature),
            LabelRules::of(file.reading()),
        );
        let (own, by_name) = (decoder.classes(), LabelRules::default());
        let binary = positive
            .and_then(|at| binary_names(own, classes, classes.get(at)?))
            .unwrap_or_default();
        let mut spelled = Vec::new();
        for class in classes {
            let label = file
                .summary()
                .labels
                .iter()
                .find(|label| rules.class(label, classes) == Some(class));
            let found = (by_name.class(class, own))
                .or_else(|| rules.class(label?, own))
                .or_else(|| own.get(binary.iter().position(|named| named == class)?))
                .filter(|found| !spelled.contains(*found));
            if found.is_none() && label.is_some() && !own.is_empty() {
                return Err(invalid(format!(
                    "the data has the class {}, but the classes of {name} are {}; import the model, and give them the campaign's \
                     names in `labels` of its fieldmark.toml",
                    listed([class]),
                    listed(own)
                )));
            }
            spelled.push(found.or(label).unwrap_or(class).clone());
        }
        let pairs = classes.iter().zip(&spelled).filter(|(class, own)| class != own);
        let pairs = Vec::from_iter(pairs.map(|(class, own)| format!("{class} → {own}")));
        if !pairs.is_empty() {
            request.host.note(&format!(
                "labels mapped to the classes of {name}: {}",
                pairs.join(", ")
            ));
        }
        Ok(spelled)
    }

    fn run(
        &self,
        request: &Request<'_>,
        file: DatasetFile,
        decoder: Decoder,
        cases: &[Case],
    ) -> anyhow::Result<(Fit, Views)> {
        let dataset = &request.score_on.unwrap_or(request.dataset).name;
        let fit = Fit::new(
            &self.signature,
            Ok(decoder),
            None,
            (dataset, &DatasetSchema::of(&file)),
        )?;
        let mut marks = vec![false; usize::try_from(file.summary().records)?];
        for case in cases {
            marks
                .get_mut(case.view.0)
                .into_iter()
                .for_each(|mark| *mark = true);
        }
        let mut indices = (0..)
            .zip(&marks)
            .filter_map(|(index, mark)| mark.then_some(index));
        let bar = request.host.records_bar(&format!("running {}", fit.name));
        bar.set_length(cases.len() as u64);
        let result = self.models.ask(async |entrants: &[Entrant]| {
            let entrant = entrants
                .first()
                .ok_or_else(|| crate::support::invalid("the model was not loaded"))?;
            let (candidate, mut views) = (Candidate::new(fit, entrant.model.clone()), Views::new());
            let take = |predicted: &Predicted| {
                for ((source, outputs), index) in predicted.records().zip(&mut indices) {
                    for (slice, output) in outputs.iter().enumerate() {
                        let Some(output) = output else { continue };
                        // Refuses NaN.
                        candidate.fit.score(source, &output.prediction)?;
                        views.insert((index, slice), output.prediction.clone());
                    }
                }
                Ok(())
            };
            let reading = Reading::ahead(
                file,
                &request.host.secret(),
                Selection::Marked(marks.as_slice().into()),
            );
            let slices = &request.campaign.round.statistics.slices;
            reading
                .predict(
                    std::slice::from_ref(&candidate),
                    slices,
                    &|done| bar.inc(done as u64),
                    take,
                )
                .await?;
            Ok((candidate.fit, views))
        });
        bar.finish_and_clear();
        result
    }
}

/// Predictions by [`Case::view`].
type Views = BTreeMap<(usize, usize), Prediction>;

/// The predictions of an [`OwnModel`].
pub(super) struct Predictions {
    fit: Fit,
    views: Views,
    /// Its name and its index for each class of the campaign.
    spelled: Vec<String>,
    order: Vec<Option<usize>>,
    positive: Option<u16>,
}

impl Predictions {
    pub(super) fn observe(&self, case: &Case) -> Observation {
        let target = match case.label {
            Label::Class(class) => Target::Text(self.spelled.get(class).map_or("", String::as_str)),
            Label::Value(value) => Target::Value(value),
        };
        self.fit
            .decoder
            .observe(self.views.get(&case.view), target, &self.spelled, self.positive)
    }

    pub(super) fn has_average(&self) -> bool {
        self.spelled.is_empty() || self.fit.decoder.provides() == Needs::Probabilities
    }

    /// The mean of its logits or value and the joint model's.
    pub(super) fn average(&self, case: &Case) -> Option<Vec<f32>> {
        let ([_, _, joint, _], own) = (
            &case.outputs,
            numbers(self.views.get(&case.view).filter(|_| self.has_average())?),
        );
        if self.spelled.is_empty() {
            return Some(vec![own.first()?.midpoint(*joint.first()?)]);
        }
        let own = self
            .order
            .iter()
            .map(|at| at.and_then(|at| own.get(at).copied()).unwrap_or(0.0));
        let logit = |probability: f32| probability.max(PROBABILITY_MIN).ln();
        Some(
            own.zip(softmax(joint.clone()))
                .map(|(own, joint)| logit(own).midpoint(logit(joint)))
                .collect(),
        )
    }

    /// Writes the average, once a draft has reproduced it on every scored record. Returns a note for each added input.
    pub(super) fn write_average(
        &self,
        request: &Request<'_>,
        graph: &Mergeable,
        joint: &NewModel<'_>,
        cases: &[Case],
    ) -> anyhow::Result<Vec<String>> {
        let columns = &self.fit.inputs.preparation.columns();
        let tolerance = 1e-4
            * joint
                .layout
                .target_range()
                .map_or(1.0, |(low, high)| low.abs().max(high.abs()));
        for shares_strings in [true, false] {
            let (own, scratch) = (
                Correspondence {
                    columns,
                    classes: &self.order,
                    shares_strings,
                },
                tempfile::tempdir()?,
            );
            let draft = scratch.path().join("average");
            graph.write(joint, own, &draft)?;
            let draft = OwnModel::find(request.host, &draft.to_string_lossy(), false)?;
            let (_, views) = draft.run(request, open(request)?, Decoder::of(&draft.signature), cases)?;
            let agrees = |case: &Case| {
                let scored = self.average(case).map(|mean| {
                    if self.spelled.is_empty() {
                        mean
                    } else {
                        softmax(mean)
                    }
                });
                let both = scored.zip(views.get(&case.view).map(numbers));
                both.is_some_and(|(scored, served)| {
                    scored
                        .iter()
                        .zip(served)
                        .all(|(a, b)| f64::from(a - b).abs() <= tolerance)
                })
            };
            if cases.iter().all(agrees) {
                return Ok(Vec::from_iter(
                    graph.write(joint, own, request.directory)?.iter().map(|input| {
                        format!(
                            "besides your model's inputs, the average takes '{}' with the columns {}",
                            input.name,
                            listed(&input.columns)
                        )
                    }),
                ));
            }
        }
        Err(cannot_average(
            "the merged graph does not reproduce the scored predictions",
        ))
    }
}

fn open(request: &Request<'_>) -> anyhow::Result<DatasetFile> {
    Ok(datasets::open(
        request.home,
        request.score_on.unwrap_or(request.dataset),
    )?)
}

/// The output with a model's value, or with a probability or logit for each class.
fn averaged_output(signature: &Signature) -> Option<Output> {
    let decoder = Decoder::of(signature);
    let width = i64::try_from(decoder.classes().len()).ok();
    signature.outputs.iter().find_map(|output| {
        let role = signature
            .rules
            .inferred
            .get(&output.name)
            .copied()
            .or(output.role);
        let fits = match decoder.kind()? {
            Kind::Value => role == Some(Role::Value) || signature.outputs.len() == 1,
            _ => matches!(role?, Role::Probabilities | Role::Logits) && output.shape.last().copied() == width,
        };
        fits.then(|| Output {
            role,
            ..output.clone()
        })
    })
}

/// The probabilities or the value.
#[expect(clippy::cast_possible_truncation, reason = "the average is FP32")]
fn numbers(prediction: &Prediction) -> Vec<f32> {
    match prediction {
        Prediction::Class(_, scores) => scores.probabilities().unwrap_or_default(),
        other => other.numbers().iter().map(|value| *value as f32).collect(),
    }
}

fn softmax(logits: Vec<f32>) -> Vec<f32> {
    let logits = logits.into();
    Classification { logits, named: None }
        .probabilities()
        .unwrap_or_default()
}
