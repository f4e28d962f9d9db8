//! Adds up the outcomes of records to the values of a report. Both modes end here.

use std::collections::{BTreeMap, BTreeSet};

use fieldmark_api::challenges::{LocalCounts, ModelFailures};
use fieldmark_fl::schema::{
    Details, LabelTable, MeasureError, Measurement, RankedRows, RecordOutcome, Schema, ViewOutcome,
};
use fieldmark_node_core::aggregation::params::statistics_params;
use fieldmark_node_core::io::CommandError;
use fieldmark_node_data::{RecordSet, Source};
use fieldmark_protocol::PersonId;
use fieldmark_protocol::task::{LevelSet, Statistics};

use super::conditions::with_levels;
use super::contained::contained;
use super::invalid;
use super::judge::Question;

mod reservoir;
mod unclipped;

use reservoir::Reservoir;
use unclipped::Unclipped;

/// What a positive record, or a person's positive rows, would add to the ranking metric.
#[derive(Debug)]
enum Positive {
    Record(Box<Details>),
    Person(RankedRows),
}

/// A report while its records are added.
#[derive(Debug)]
pub(super) struct Sums {
    schema: Schema,
    titles: Vec<String>,
    values: Vec<u64>,
    /// Present if the task takes several rows of a person: whether each was counted, and their rows so far.
    persons: Option<BTreeMap<PersonId, (bool, RankedRows)>>,
    /// The persons whose first record is outside the record count, which their other rows must then be too.
    left_out: BTreeSet<PersonId>,
    /// Present if a metric in the target's unit ranks regressors.
    unclipped: Option<Unclipped>,
    /// Present if the task limits the positives. They count like all records, but only this sample enters the ranking metric.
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
            left_out: BTreeSet::new(),
            unclipped: Unclipped::new(&schema),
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
        self.add_under(&[], question, source, views);
    }

    /// The same with the levels of its inputs in the task's conditions.
    pub(super) fn add_under(
        &mut self,
        levels: &[LevelSet],
        question: &Question<'_>,
        source: &Source,
        views: &[Option<ViewOutcome>],
    ) {
        let Some(outcome) =
            contained(&source.target, || question.outcome(source, views, &self.titles)).flatten()
        else {
            return;
        };
        let outcome = with_levels(outcome, levels);
        let by_model = views.chunks(question.slices.len().max(1));
        let Some((persons, person)) = self.persons.as_mut().zip(source.person) else {
            return self.add_outcome(&outcome, by_model);
        };
        let (mut is_counted, mut rows) = persons.remove(&person).unwrap_or_default();
        if !is_counted
            && self
                .drawn
                .as_ref()
                .is_none_or(|drawn| drawn.is_first(&source.record_id))
        {
            is_counted = self.count(&outcome, by_model, Schema::add_unranked);
            let is_left_out = |details: &Details| self.schema.leaves_out(details);
            if outcome.details.as_deref().is_some_and(is_left_out) {
                self.left_out.insert(person);
            }
        }
        if let Some(details) = &outcome.details {
            rows.push(self.schema.params().statistics.extra.ranked, details);
        }
        self.persons
            .get_or_insert_default()
            .insert(person, (is_counted, rows));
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
        let is_limited = |details: &&Details| self.positives.is_some() && self.schema.is_positive(details);
        let Some(details) = outcome.details.as_deref().filter(is_limited) else {
            self.count(outcome, by_model, Schema::add);
            return;
        };
        if self.count(outcome, by_model, Schema::add_unranked)
            && let Some(positives) = &mut self.positives
        {
            positives.offer(Positive::Record(Box::new(details.clone())));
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
            if let Some((unclipped, details)) = self.unclipped.as_mut().zip(outcome.details.as_deref()) {
                unclipped.add(details);
            }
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

    /// Counts a request in a label check, by a prediction whose class is in `group`.
    pub(super) fn add_prediction(&mut self, table: LabelTable, view: &ViewOutcome, group: Option<u16>) {
        self.schema.add_prediction(table, view, group, &mut self.values);
    }

    /// Adds unlabelled records until the report has this many.
    pub(super) fn fill_with_unlabelled(&mut self, records: usize) {
        let unlabelled = Details::unlabelled(self.schema.models(), self.schema.slices());
        let unlabelled = RecordOutcome::detailed(unlabelled);
        for _ in self.counts.records..records as u64 {
            self.count(&unlabelled, std::iter::empty(), Schema::add);
        }
    }

    /// Counts a request in a label check, by the group of its label.
    pub(super) fn add_label(&mut self, group: u16) {
        self.schema.add_label(group, &mut self.values);
    }

    /// The values of the report.
    pub(super) fn finish(mut self) -> Result<(Vec<u64>, LocalCounts), CommandError> {
        // A person whose first record is in no slice counts without it.
        let absent = RecordOutcome::detailed(Details {
            is_unlabelled: false,
            ..Details::unlabelled(self.schema.models(), self.schema.slices())
        });
        let mut persons = self.persons.take().unwrap_or_default();
        persons.retain(|person, _| !self.left_out.contains(person));
        for (is_counted, mut rows) in persons.into_values() {
            if is_counted || self.count(&absent, std::iter::empty(), Schema::add_unranked) {
                // Their negative rows always count. They often score high, so leaving them out would flatter the models.
                if let Some(positives) = self
                    .positives
                    .as_mut()
                    .filter(|_| rows.has_positive(&self.schema))
                {
                    positives.offer(Positive::Person(rows.split_off_positives(&self.schema)));
                }
                self.schema.add_rows(&rows, &mut self.values);
            }
        }
        let (sample, left_out) = self.positives.take().map(Reservoir::finish).unwrap_or_default();
        self.counts.positives_left_out = (left_out > 0).then_some(left_out);
        for positive in sample {
            match positive {
                Positive::Record(details) => self.schema.add_ranking(&details, &mut self.values),
                Positive::Person(rows) => self.schema.add_rows(&rows, &mut self.values),
            }
        }
        self.counts.unclipped = self.unclipped.map(Unclipped::finish).unwrap_or_default();
        let measurement = Measurement::new(&self.schema, self.values).map_err(invalid)?;
        Ok((measurement.values().to_vec(), self.counts))
    }
}

#[cfg(test)]
mod tests;
