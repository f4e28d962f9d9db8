//! Adds up the outcomes of records to the values of a report. Both modes end here.

use fieldmark_api::challenges::{LocalCounts, ModelFailures};
use fieldmark_fl::schema::{Details, Measurement, RecordOutcome, Schema, ViewOutcome};
use fieldmark_node_core::aggregation::params::statistics_params;
use fieldmark_node_core::io::CommandError;
use fieldmark_node_data::Source;
use fieldmark_protocol::task::Statistics;

use super::invalid;
use super::judge::Question;

/// A report while its records are added.
#[derive(Debug)]
pub(super) struct Sums {
    schema: Schema,
    titles: Vec<String>,
    values: Vec<u64>,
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
        Ok(Self {
            values: vec![0; schema.len()],
            schema,
            titles: titles.to_vec(),
            counts: LocalCounts {
                models: titles.iter().map(failures).collect(),
                ..LocalCounts::default()
            },
        })
    }

    /// Adds a record from its views: those of each model in turn, by slice.
    pub(super) fn add(&mut self, question: &Question<'_>, source: &Source, views: &[Option<ViewOutcome>]) {
        if let Some(outcome) = question.outcome(source, views, &self.titles) {
            self.add_outcome(&outcome, views.chunks(question.slices.len().max(1)));
        }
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
        // More records than the task counts were not declared.
        let has_room = self.counts.records < u64::from(self.schema.cap());
        if has_room && self.schema.add(0, outcome, &mut self.values).is_ok() {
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
    }

    /// The values of the report.
    pub(super) fn finish(self) -> Result<(Vec<u64>, LocalCounts), CommandError> {
        let measurement = Measurement::new(&self.schema, self.values).map_err(invalid)?;
        Ok((measurement.values().to_vec(), self.counts))
    }
}
