//! Where each model fails on local data: the conditions and the test of a leaderboard, on exact counts.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use fieldmark_eval::named_findings;
use fieldmark_fl::interval::Micro;
use fieldmark_node_data::{DataKind, DatasetFile, Source, TargetKind, View};
use fieldmark_prediction::conditions::topics::{IMAGE_FEATURES, TEXT_FEATURES};
use fieldmark_prediction::conditions::{DatasetConditions, inputs_of};
use fieldmark_prediction::{DatasetSchema, Decoder, Record, Signature};
use fieldmark_protocol::PersonId;
use fieldmark_protocol::task::{
    ConditionFamily, ConditionInputs, Conditions, ContractColumn, Feature, LevelSet, Topics,
};
use fieldmark_results::{CommandError, Evaluated};
use rustc_hash::FxHashMap;

use self::ranges::Tables;
use crate::packaged::{Entrant, Run};
use crate::runner::Candidate;

mod ranges;

/// Adds up the scores of each model by condition. Its memory grows only with the number of persons.
pub(crate) struct ByCondition {
    /// `None` if no family but the true class needs it, as for most tables.
    reader: Option<DatasetConditions>,
    /// By label, the levels of a record of which nothing else is known. Empty without a family of classes.
    classes: BTreeMap<String, Vec<LevelSet>>,
    tables: Tables,
    metric: String,
    persons: Persons,
    /// Whether a number replaced missing values, which then belong to no condition.
    is_filled: bool,
}

/// The test needs independent records, so one of each person counts. It is drawn at random, because first visits often differ.
#[derive(Default)]
struct Persons(FxHashMap<PersonId, (usize, u64)>);

impl Persons {
    /// Counts a record. Returns the person's number if it replaces their earlier ones, which the k-th does with probability 1/k.
    fn draw(&mut self, person: PersonId) -> Option<usize> {
        let next = self.0.len();
        let (number, records) = self.0.entry(person).or_insert((next, 0));
        *records += 1;
        let hash = blake3::hash([*number as u64, *records].map(u64::to_le_bytes).as_flattened());
        let draw = u64::from_le_bytes(*hash.as_bytes().first_chunk()?);
        draw.is_multiple_of(*records).then_some(*number)
    }
}

impl ByCondition {
    /// `None` if the records have weights, or no score from 0 to 1.
    ///
    /// # Errors
    /// `usage` for topics that cannot be applied.
    pub(crate) fn new(
        (entrants, candidates): (&[Entrant], &[Candidate]),
        file: &DatasetFile,
        run: &Run,
    ) -> Result<Option<Self>, CommandError> {
        let is_scored = |first: &&Candidate| {
            run.weight.is_none() && !matches!(first.fit.decoder, Decoder::Value(_) | Decoder::Vector(_))
        };
        let Some((entrant, first)) = entrants.first().zip(candidates.first().filter(is_scored)) else {
            let message = "--topics does not apply to regression, embeddings or weighted records; remove it";
            return run
                .topics
                .as_ref()
                .map_or(Ok(None), |_| Err(CommandError::usage(message)));
        };
        let has_classes = file.summary().target == TargetKind::Class
            && matches!(first.fit.decoder, Decoder::Class(_) | Decoder::Word(_));
        let labels = if has_classes {
            file.summary().labels.as_slice()
        } else {
            &[]
        };
        let inputs = inputs(file, &entrant.signature);
        run.topics
            .iter()
            .try_for_each(|topics| check_topics(topics, &inputs))?;
        let ranged = match inputs {
            ConditionInputs::Table(_) => ranges::columns(
                &file.summary().columns,
                entrants.iter().map(|entrant| &*entrant.signature),
            ),
            _ => Vec::new(),
        };
        let kind = first
            .fit
            .decoder
            .structured()
            .and_then(|model| model.kind().structured());
        let metric = kind.map_or(first.fit.decoder.score_name(), |info| info.record_score);
        let mut conditions = Conditions::for_inputs(inputs, labels);
        conditions
            .families
            .extend(run.topics.clone().map(ConditionFamily::Topics));
        let is_class = |family: &ConditionFamily| matches!(family, ConditionFamily::TrueClass(_));
        let of_label = |label: &String| {
            (
                label.clone(),
                conditions.levels(|_| Some(Feature::Class(label.clone()))),
            )
        };
        let reader =
            || DatasetConditions::new(&conditions, &DatasetSchema::of(file), Some(&*entrant.signature));
        Ok(Some(Self {
            reader: (!conditions.families.iter().all(is_class)).then(reader),
            classes: labels
                .iter()
                .filter(|_| conditions.families.iter().any(is_class))
                .map(of_label)
                .collect(),
            metric: metric.to_owned(),
            persons: Persons::default(),
            is_filled: file.reading().fill.is_some_and(f64::is_finite)
                && file.profile().features.iter().any(|column| column.missing > 0),
            tables: Tables::new(conditions, ranged, candidates.len()),
        }))
    }

    /// Adds a record with each model's score on its view in `slice`.
    pub(crate) fn add(&mut self, source: &Source, slice: &str, scores: &[f64]) {
        let person = match source.person.map(|person| self.persons.draw(person)) {
            Some(None) => return,
            drawn => drawn.flatten(),
        };
        let class = source.target.class().and_then(|label| self.classes.get(label));
        let class = class.map(Vec::as_slice).unwrap_or_default();
        let (view, words) = (source.views.get(slice), &source.attributes);
        let all = self.reader.as_ref().zip(view).map(|(reader, view)| {
            let mut levels = reader.levels(Record { view, words });
            for (level, own) in levels
                .iter_mut()
                .zip(class)
                .filter(|(_, own)| **own != LevelSet::default())
            {
                *level = *own;
            }
            levels
        });
        let numbers = view.and_then(View::numbers).unwrap_or_default();
        self.tables
            .add(person, all.as_deref().unwrap_or(class), numbers, scores);
    }

    /// Adds each model's findings to the result.
    pub(crate) fn finish(self, result: &mut Evaluated) {
        let (conditions, tables, unsplit) = self.tables.finish();
        for (model, table) in result.models.iter_mut().zip(&tables) {
            let Some(scores) = table.scores() else { continue };
            model.findings = named_findings(&scores, &conditions, &self.metric);
            model.conditions_scored = Some(scores.estimates.len()).filter(|count| *count > 0);
            model.detectable_drop = scores.detectable_drop.map(Micro::to_f64);
        }
        if !unsplit.is_empty() {
            result.notes.push(format!(
                "findings do not cover columns whose values are too close together or too large; rescale them: {}",
                unsplit.join(", ")
            ));
        }
        if self.is_filled {
            let note = "filled values do not count as missing, so findings cannot name them; use --fill nan if the model accepts it";
            result.notes.push(note.to_owned());
        }
        if !self.persons.0.is_empty() && result.models.iter().any(|model| !model.findings.is_empty()) {
            result
                .notes
                .push("findings are computed from one random record of each person".to_owned());
        }
    }
}

/// What the model gets of the records. Of a table, only the columns with missing values need a level, the emptiest first.
fn inputs(file: &DatasetFile, model: &Signature) -> ConditionInputs {
    match file.summary().kind {
        DataKind::Pictures => ConditionInputs::Image,
        DataKind::Audio => ConditionInputs::Audio,
        DataKind::Texts | DataKind::Queries => ConditionInputs::Text,
        DataKind::Table => inputs_of(model).unwrap_or_else(|| {
            let columns = file.profile().features.iter().chain(&file.profile().attributes);
            let mut incomplete = Vec::from_iter(columns.filter(|column| column.missing > 0));
            incomplete.sort_by_key(|column| Reverse(column.missing));
            let incomplete = incomplete.into_iter().map(|column| ContractColumn {
                name: column.name.clone(),
                ..ContractColumn::default()
            });
            ConditionInputs::Table(incomplete.collect())
        }),
    }
}

fn check_topics(topics: &Topics, inputs: &ConditionInputs) -> Result<(), CommandError> {
    let examples = match (topics.features.as_str(), inputs) {
        (TEXT_FEATURES, ConditionInputs::Text) | (IMAGE_FEATURES, ConditionInputs::Image) => return Ok(()),
        (TEXT_FEATURES, _) => "texts",
        _ => "images",
    };
    Err(CommandError::usage(format!(
        "the examples of --topics are {examples}, but the model does not take {examples}; pass examples of its inputs"
    )))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_record_of_a_person_is_equally_likely_to_count() {
        let (mut persons, mut chosen) = (Persons::default(), [0; 5]);
        for number in 0..5_000_u16 {
            let mut id = [0; 16];
            id[..2].copy_from_slice(&number.to_le_bytes());
            let drawn = [(); 5].map(|()| persons.draw(PersonId::new(id)));
            assert_eq!(drawn[0], Some(number.into()));
            chosen[drawn.iter().rposition(Option::is_some).unwrap()] += 1;
        }
        assert!(
            chosen.iter().all(|count| (850..1_150).contains(count)),
            "{chosen:?}"
        );
    }
}
