//! What models make of each record of their owner's data, measured as a contributor's node measures it for a task. Rehearsals
//! divide these outcomes among sites; nothing leaves, and no budget is spent.
//!
//! A contributor counts a failed answer as a wrong one. Here the failure is told with its record, so that it is known before others
//! meet it.

use std::collections::BTreeMap;

use fieldmark_fl::registry::Ranked;
use fieldmark_fl::schema::{Details, RecordOutcome, ViewOutcome};
use fieldmark_node_core::io::CommandError;
use fieldmark_node_core::series::contributor;
use fieldmark_node_data::{DatasetFile, LabelMap, Source, View, alike};
use fieldmark_pipeline::binding::{Facts, Purpose, Records, bind};
use fieldmark_pipeline::{Candidate, Entrant, Fit, Output, Predicted, Reading, Selection};
use fieldmark_prediction::{DatasetSchema, Decoder};
use fieldmark_protocol::PersonId;
use fieldmark_protocol::task::Extra;

use super::conditions::{SourceConditions, with_levels};
use super::conformance::note;
use super::judge::Question;
use super::structured::{self, Bounds};
use crate::inference::drift::{Features, InputBins};

/// Most columns that an error lists.
const LISTED_MAX: usize = 12;

/// What models made of the records of a dataset.
#[derive(Debug, Clone, PartialEq)]
pub struct Answers {
    /// One for each source record, in the order of the data. Records without a view in any slice are left out, as a contributor
    /// leaves them out. If the task takes several rows of a person, there is one for each person.
    pub outcomes: Vec<RecordOutcome>,
    /// What each of these records has in the column that was asked for; empty where it has nothing.
    pub column: Option<Vec<String>>,
}

/// Asks each model about each record of a dataset, and measures it for a task with these slices and choices. `column` names one of
/// the data's, `secret` keys corrupted views, and `advance` hears how many more records are done. With the answers comes what is
/// worth knowing about them.
///
/// # Errors
/// What a contributor's node would refuse, what does not fit between a model and the data, is wrong with a record, or went wrong in a
/// runner.
pub fn answers<'a>(
    entrants: &'a [Entrant],
    data: (&'a str, DatasetFile, Option<&'a str>),
    task: (&'a [String], &'a Extra),
    secret: &'a [u8; 32],
    advance: &'a dyn Fn(usize),
) -> futures::future::LocalBoxFuture<'a, Result<(Answers, Vec<String>), CommandError>> {
    // Boxed, so that the loop over the records is compiled in this crate.
    Box::pin(collect_answers(entrants, data, task, secret, advance))
}

/// The file with the label map that a join would have, and the notes and warnings of its binding.
fn bound(entrants: &[Entrant], file: DatasetFile, extra: &Extra) -> (DatasetFile, Vec<String>) {
    let models = Vec::from_iter(entrants.iter().map(|entrant| &*entrant.signature));
    let purpose = Purpose::Task {
        extra,
        is_campaign: false,
        trains_network: false,
    };
    let binding = bind(&Facts {
        purpose,
        records: Records::Unread,
        ..Facts::local(&file, &models, None)
    });
    let warnings = binding
        .warnings
        .iter()
        .map(|warning| format!("warning: {warning}"));
    let notes = binding.notes.into_iter().chain(warnings).collect();
    (file.with_label_map(LabelMap::new(binding.label_map)), notes)
}

async fn collect_answers(
    entrants: &[Entrant],
    (name, file, column): (&str, DatasetFile, Option<&str>),
    (slices, extra): (&[String], &Extra),
    secret: &[u8; 32],
    advance: &dyn Fn(usize),
) -> Result<(Answers, Vec<String>), CommandError> {
    let (file, mut notes) = bound(entrants, file, extra);
    let (options, data) = (
        file.reading().clone(),
        note(name, file.summary(), file.profile(), file.reading()),
    );
    contributor::measurable((slices, extra), &data.declaration())?;
    let place = column
        .map(|column| Place::find(name, &file, column))
        .transpose()?;
    if extra.prompt.is_some() || extra.supplied.is_some() {
        return Err(super::invalid(
            "a challenge with a prompt or supplied scores cannot be rehearsed on your own data; use `fieldmark evaluate`, and \
             pass its scores to `fieldmark challenge plan` with --score and --gap",
        ));
    }
    let question = Question::new(slices, extra).reading(&options);
    let titles: Vec<String> = entrants
        .iter()
        .map(|model| model.signature.title.clone())
        .collect();
    let indexes = structured::indexes(entrants, extra, &file, None).await?;
    let reading = Reading::ahead(file, secret, Selection::All);
    let candidate = |(entrant, index): (&Entrant, &Option<_>)| {
        let fit = fit(
            entrant,
            (name, &reading.given),
            &question.searching(index.as_ref()),
        )?;
        check_labels(&question, &fit, (name, &data.labels))?;
        Ok(Candidate::new(fit, entrant.model.clone()))
    };
    let asked = entrants.iter().zip(&indexes).filter(|_| question.needs_models());
    let candidates: Vec<Candidate> = asked.map(candidate).collect::<Result<_, CommandError>>()?;
    let (mut units, mut values) = (Units::default(), Vec::new());
    let bounds = candidates
        .first()
        .and_then(|first| Bounds::of(extra, &first.fit.decoder));
    let unlabelled = RecordOutcome::detailed(Details::unlabelled(titles.len(), slices.len()));
    let first = entrants.first().map(|entrant| &*entrant.signature);
    let conditions = SourceConditions::new(&question, (&reading.given, &options), first, None);
    let take = |predicted: &Predicted| {
        for (source, outputs) in predicted.records() {
            let outcome = match bounds.is_none_or(|bounds| bounds.admits(source)) {
                true => question.outcome(source, &views(&question, &candidates, source, outputs)?, &titles),
                false => Some(unlabelled.clone()),
            };
            let outcome = outcome.map(|outcome| with_levels(outcome, &conditions.levels(source)));
            if outcome.is_some_and(|outcome| units.add(extra, source, outcome)) {
                values.extend(place.as_ref().map(|place| place.value(source)));
            }
            advance(1);
        }
        Ok(())
    };
    reading.predict(&candidates, slices, &|_| {}, take).await?;
    for Candidate { fit, .. } in &candidates {
        notes.extend(fit.notes.iter().cloned());
        notes.append(&mut fit.finish()?);
    }
    notes.extend(units.warning(extra, name));
    let (outcomes, column) = (units.outcomes, place.map(|_| values));
    Ok((Answers { outcomes, column }, notes))
}

/// The outcomes of records, or of persons if a task takes several rows of each.
#[derive(Debug, Default)]
struct Units {
    outcomes: Vec<RecordOutcome>,
    /// The index of each person's outcome.
    persons: BTreeMap<PersonId, usize>,
}

impl Units {
    /// Adds a record, and returns whether it begins a new unit.
    fn add(&mut self, extra: &Extra, source: &Source, outcome: RecordOutcome) -> bool {
        let person = source.person.filter(|_| extra.person_rows().is_some());
        let first = person.and_then(|person| {
            self.outcomes
                .get_mut(*self.persons.get(&person)?)?
                .details
                .as_mut()
        });
        if let Some((first, row)) = first.zip(outcome.details.as_ref()) {
            first.other_rows.push(Ranked::of(extra), row);
            return false;
        }
        self.persons
            .extend(person.map(|person| (person, self.outcomes.len())));
        self.outcomes.push(outcome);
        true
    }

    fn warning(&self, extra: &Extra, name: &str) -> Option<String> {
        (extra.person_rows().is_some() && self.persons.is_empty()).then(|| {
            format!("warning: {name} has no persons, so each row counts as one; register it with --person, and name that dataset")
        })
    }
}

/// Refuses data of which a classifier knows no label. As in a challenge, other labels without a class are not scored.
fn check_labels(
    question: &Question<'_>,
    fit: &Fit,
    (name, labels): (&str, &[String]),
) -> Result<(), CommandError> {
    let (model, classes) = (&fit.name, fit.decoder.ungrouped_classes());
    let is_unknown = |label: &String| {
        question.extra.contract.is_none() && question.rules().class(label, classes).is_none()
    };
    match (&fit.decoder, labels.first()) {
        (Decoder::Class(_), Some(label)) if labels.iter().all(is_unknown) => Err(super::invalid(format!(
            "dataset '{name}' and {model}: the data has the label '{label}', but the model's labels are {classes:?}; map it with \
             --label-map VALUE=CLASS"
        ))),
        _ => Ok(()),
    }
}

/// How a loaded model is asked about a dataset for a task.
pub(super) fn fit(
    entrant: &Entrant,
    dataset: (&str, &DatasetSchema),
    question: &Question<'_>,
) -> Result<Fit, CommandError> {
    let signature = &entrant.signature;
    let reference = entrant.reference.as_ref();
    let bins = reference.and_then(|reference| InputBins::new(reference, &Features::of(signature)));
    question.fit(signature, bins, dataset)
}

/// The outcomes of a record's views from the outputs of the models in turn, by slice. An unusable prediction is an error.
pub(super) fn views(
    question: &Question<'_>,
    candidates: &[Candidate],
    source: &Source,
    outputs: &[Option<Output>],
) -> Result<Vec<Option<ViewOutcome>>, CommandError> {
    let fits = candidates
        .iter()
        .flat_map(|candidate| std::iter::repeat_n(&candidate.fit, question.slices.len()));
    let view = |(fit, output): (&Fit, &Option<Output>)| {
        let Some(Output { prediction, bin, .. }) = output else {
            return Ok(None);
        };
        let view = question
            .read(&fit.decoder, &source.target, prediction)
            .map_err(|error| CommandError::new("runner", format!("{}: {error}", fit.name)))?;
        Ok(Some(ViewOutcome {
            outlying: *bin,
            ..view
        }))
    };
    fits.zip(outputs).map(view).collect()
}

/// Where records have the value of a column.
#[derive(Debug)]
enum Place {
    Label,
    Group,
    Attribute(String),
    /// Among the numbers of a view.
    Feature(usize),
}

impl Place {
    fn find(name: &str, file: &DatasetFile, column: &str) -> Result<Self, CommandError> {
        let (summary, attributes) = (file.summary(), &file.profile().attributes);
        if let Some(found) = attributes.iter().find(|attribute| alike(&attribute.name, column)) {
            return Ok(Self::Attribute(found.name.clone()));
        }
        if let Some(at) = summary.columns.iter().position(|feature| alike(feature, column)) {
            return Ok(Self::Feature(at));
        }
        let label = file.label().unwrap_or("label");
        if alike(column, label) {
            return Ok(Self::Label);
        }
        let has_groups = !summary.groups.is_empty();
        if has_groups && alike(column, "group") {
            return Ok(Self::Group);
        }
        let names = attributes.iter().map(|attribute| &attribute.name);
        let mut known: Vec<&str> = names.chain(&summary.columns).map(String::as_str).collect();
        known.extend(has_groups.then_some("group"));
        known.push(label);
        let more = if known.len() > LISTED_MAX { ", …" } else { "" };
        known.truncate(LISTED_MAX);
        let message = format!(
            "{name} has no column '{column}' to group by; available columns: {}{more}",
            known.join(", ")
        );
        Err(CommandError::new("invalid", message))
    }

    fn value(&self, source: &Source) -> String {
        let value = match self {
            Self::Label => Some(source.target.to_string()),
            Self::Group => source.group.clone(),
            Self::Attribute(name) => source.attributes.get(name).cloned(),
            Self::Feature(at) => source.views.values().next().and_then(|view| match view {
                View::Numbers(numbers) => numbers.get(*at).map(f64::to_string),
                _ => None,
            }),
        };
        value.unwrap_or_default()
    }
}
