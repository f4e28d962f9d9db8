//! Adds up the outcomes of records to the values of a report. Both modes end here.

use std::collections::BTreeMap;

use fieldmark_api::challenges::{LocalCounts, ModelFailures};
use fieldmark_fl::schema::{
    Details, MeasureError, Measurement, RankedRows, RecordOutcome, Schema, ViewOutcome,
};
use fieldmark_node_core::aggregation::params::statistics_params;
use fieldmark_node_core::io::CommandError;
use fieldmark_node_data::{RecordSet, Source};
use fieldmark_protocol::PersonId;
use fieldmark_protocol::task::Statistics;

use super::invalid;
use super::judge::Question;

mod reservoir;

use reservoir::Reservoir;

/// What is known of a person so far.
#[derive(Debug, Default)]
struct Person {
    is_counted: bool,
    /// Under a limit on the positives: their first record, which is counted only if they are in the report.
    first: Option<Box<RecordOutcome>>,
    rows: RankedRows,
}

/// A positive record, or a person with one.
#[derive(Debug)]
enum Positive {
    Record(Box<RecordOutcome>),
    Person(Person),
}

/// A report while its records are added.
#[derive(Debug)]
pub(super) struct Sums {
    schema: Schema,
    titles: Vec<String>,
    values: Vec<u64>,
    /// Present if the task takes several rows of a person.
    persons: Option<BTreeMap<PersonId, Person>>,
    /// Present if the task limits the positives. They are added last.
    positives: Option<Reservoir<Positive>>,
    /// The records that were drawn. A person's first one stands for them in all but the ranking metric.
    pub(super) drawn: Option<RecordSet>,
    /// For the owner of the data only.
    pub(super) counts: LocalCounts,
}

impl Sums {
    /// The report of no records. `titles` are those of the task's models.
    pub(super) fn new(statistics: &Statistics, titles: &[String]) -> Result<Self, CommandError> {
        let schema = Schema::new(&statistics_params(statistics)).map_err(invalid)?;
        let failures = |model: &String| ModelFailures {
            model: model.clone(),
            failed: 0,
        };
        let positives_max = schema.params().statistics.extra.positives_max;
        Ok(Self {
            positives: positives_max.map(Reservoir::new).transpose()?,
            values: vec![0; schema.len()],
            schema,
            persons: statistics.extra.person_rows().map(|_| BTreeMap::new()),
            drawn: None,
            titles: titles.to_vec(),
            counts: LocalCounts {
                models: titles.iter().map(failures).collect(),
                ..LocalCounts::default()
            },
        })
    }

    /// Adds a record from its views: those of each model in turn, by slice.
    pub(super) fn add(&mut self, question: &Question<'_>, source: &Source, views: &[Option<ViewOutcome>]) {
        let Some(outcome) = question.outcome(source, views, &self.titles) else {
            return;
        };
        let by_model = views.chunks(question.slices.len().max(1));
        let Some((persons, person)) = self.persons.as_mut().zip(source.person) else {
            return self.add_outcome(&outcome, by_model);
        };
        let mut known = persons.remove(&person).unwrap_or_default();
        if let Some(details) = &outcome.details {
            known
                .rows
                .push(self.schema.params().statistics.extra.ranked, details);
        }
        let is_first = self
            .drawn
            .as_ref()
            .is_none_or(|drawn| drawn.is_first(&source.record_id));
        if is_first && self.positives.is_some() {
            known.first.get_or_insert_with(|| Box::new(outcome));
        } else if is_first && !known.is_counted {
            known.is_counted = self.count(&outcome, by_model, Schema::add_unranked);
        }
        self.persons.get_or_insert_default().insert(person, known);
    }

    /// Adds a record that exceeds the task's largest. It counts as unlabelled, for all models alike.
    pub(super) fn add_oversized(&mut self, question: &Question<'_>) {
        let details = Details::unlabelled(self.schema.models(), question.slices.len());
        self.add_outcome(&RecordOutcome::detailed(details), std::iter::empty());
        *self.counts.oversized.get_or_insert(0) += 1;
    }

    /// Adds an outcome, with its views by model. One that the schema does not take adds nothing, and ends nothing.
    pub(super) fn add_outcome<'v>(
        &mut self,
        outcome: &RecordOutcome,
        by_model: impl Iterator<Item = &'v [Option<ViewOutcome>]>,
    ) {
        let is_positive = |details: &Details| self.schema.is_positive(details);
        match &mut self.positives {
            Some(positives) if outcome.details.as_deref().is_some_and(is_positive) => {
                positives.offer(Positive::Record(Box::new(outcome.clone())));
            }
            _ => _ = self.count(outcome, by_model, Schema::add),
        }
    }

    /// Adds a person's rows, after their first record if that is not counted yet.
    fn add_person(&mut self, person: &Person) {
        // A person whose first record is in no slice counts without it.
        let absent = || {
            RecordOutcome::detailed(Details {
                is_unlabelled: false,
                ..Details::unlabelled(self.schema.models(), self.schema.slices())
            })
        };
        let absent = (!person.is_counted).then(absent);
        let mut firsts = person.first.as_deref().into_iter().chain(&absent);
        if person.is_counted || firsts.any(|first| self.count(first, views_of(first), Schema::add_unranked)) {
            self.schema.add_rows(&person.rows, &mut self.values);
        }
    }

    /// The same with the function that adds it. Returns whether it was added.
    fn count<'v>(
        &mut self,
        outcome: &RecordOutcome,
        by_model: impl Iterator<Item = &'v [Option<ViewOutcome>]>,
        add: impl Fn(&Schema, usize, &RecordOutcome, &mut [u64]) -> Result<(), MeasureError>,
    ) -> bool {
        // More records than the task counts were not declared.
        let has_room = self.counts.records < u64::from(self.schema.cap());
        let is_added = has_room && add(&self.schema, 0, outcome, &mut self.values).is_ok();
        if is_added {
            self.counts.records += 1;
            let mut views = outcome
                .details
                .iter()
                .flat_map(|details| &details.views)
                .flatten()
                .flatten();
            if self
                .schema
                .params()
                .statistics
                .extra
                .ranked
                .is_some_and(|ranked| views.any(|view| ranked.scales_down(&view.observation)))
            {
                *self.counts.scaled.get_or_insert(0) += 1;
            }
            for (model, views) in self.counts.models.iter_mut().zip(by_model) {
                model.failed += u64::from(views.iter().flatten().any(|view| view.failed));
            }
        }
        is_added
    }

    /// The values of the report.
    pub(super) fn finish(mut self) -> Result<(Vec<u64>, LocalCounts), CommandError> {
        for person in self.persons.take().into_iter().flat_map(BTreeMap::into_values) {
            match &mut self.positives {
                Some(positives) if person.rows.has_positive(&self.schema) => {
                    positives.offer(Positive::Person(person))
                }
                _ => self.add_person(&person),
            }
        }
        let (sample, left_out) = self.positives.take().map(Reservoir::finish).unwrap_or_default();
        self.counts.positives_left_out = (left_out > 0).then_some(left_out);
        for positive in sample {
            match positive {
                Positive::Record(outcome) => _ = self.count(&outcome, views_of(&outcome), Schema::add),
                Positive::Person(person) => self.add_person(&person),
            }
        }
        let measurement = Measurement::new(&self.schema, self.values).map_err(invalid)?;
        Ok((measurement.values().to_vec(), self.counts))
    }
}

/// A record's views by model.
fn views_of(outcome: &RecordOutcome) -> impl Iterator<Item = &[Option<ViewOutcome>]> {
    outcome
        .details
        .iter()
        .flat_map(|details| &details.views)
        .map(Vec::as_slice)
}
