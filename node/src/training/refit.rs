//! Adapts a campaign's result to one company's records, without noise, and compares it with the alternatives.
//!
//! This file is for head and additive campaigns, which have no parent model to anchor on. [`published`] refits every other model.

mod head;
mod own;
pub mod published;
mod recommendation;
mod scores;

use std::collections::BTreeMap;
use std::path::Path;

use fieldmark_api::releases::ReleaseRow;
use fieldmark_fl::head::Label;
use fieldmark_fl::table::{Model, Setup, fit, fit_constant};
use fieldmark_node_core::io::Dataset;
use fieldmark_package::table::{NewModel, Provenance};
use fieldmark_pipeline::Context;
use fieldmark_protocol::PersonId;
use fieldmark_protocol::campaign::Campaign;
use fieldmark_protocol::task::Extra;

use super::{invalid, table};

pub use head::HeadRelease;
pub use own::{OwnModel, cannot_average};
pub use recommendation::Recommendation;
pub use scores::{Compared, MODELS, Scores};

/// Fewest usable training records, and held-out records.
const RECORDS_MIN: (usize, usize) = (20, 10);
/// Records of which enough are nearly always held out.
const RECORDS_NEEDED: usize = 80;

/// What to refit, and what to compare it with.
#[derive(Debug)]
pub struct Request<'a> {
    /// Runs models, and shows the progress.
    pub host: &'a Context,
    /// The data directory, which holds the snapshots.
    pub home: &'a Path,
    /// The campaign.
    pub campaign: &'a Campaign,
    /// The dataset whose training records are fitted.
    pub dataset: &'a Dataset,
    /// A dataset whose records are all scored, in place of the held-out ones.
    pub score_on: Option<&'a Dataset>,
    /// The company's own model.
    pub against: Option<OwnModel>,
    /// Where the package is written.
    pub directory: &'a Path,
}

/// The result of refitting.
#[derive(Debug, Default)]
pub struct Outcome {
    /// The comparison of the models.
    pub scores: Scores,
    /// Usable records that were fitted.
    pub training: usize,
    /// Usable records that were scored.
    pub held_out: usize,
    /// Records with a view on which the backbone failed.
    pub failed: u64,
    /// Records with a label that the campaign does not know.
    pub unknown_labels: u64,
    /// Whether the refitted model is the one trained alone.
    pub ignores_joint: bool,
    /// Warnings for the user.
    pub notes: Vec<String>,
    /// By class, the usable records and how many of them were scored.
    classes: BTreeMap<usize, (usize, usize)>,
}

/// One view of a record that is scored.
struct Case {
    /// The record's position in its file, and the index of the slice.
    view: (usize, usize),
    person: Option<PersonId>,
    label: Label,
    /// The logits or the value of the first four [`MODELS`].
    outputs: [Vec<f32>; 4],
}

impl Request<'_> {
    /// Refits an additive campaign, whose release `result` holds the model `joint`.
    ///
    /// # Errors
    /// The dataset does not fit the contract or gives no score, or the package cannot be written.
    pub fn additive(&self, result: &ReleaseRow, joint: &Model) -> anyhow::Result<Outcome> {
        let layout = &Setup::of(self.campaign)?.layout;
        let read = |dataset| {
            table::read(
                crate::datasets::open(self.home, dataset)?,
                layout,
                &self.host.secret(),
            )
        };
        let (table, other) = (read(self.dataset)?, self.score_on.map(read).transpose()?);
        let scored = || {
            other
                .as_ref()
                .unwrap_or(&table)
                .iter()
                .filter(|row| row.held_out || other.is_some())
        };
        let (mut outcome, rows) = (Outcome::default(), table.training());
        rows.iter().for_each(|(_, label)| outcome.count(label, false));
        scored().for_each(|row| outcome.count(row.label, true));
        outcome.check(&self.dataset.name)?;
        let [alone, refitted] =
            self.fitting(|| [None, Some(joint)].map(|towards| fit(layout, &rows, towards)));
        outcome.ignores_joint = refitted == alone;
        let models = [&fit_constant(layout, &rows), &alone, joint, &refitted];
        let link = |output: f32| {
            if layout.classes().is_empty() {
                output
            } else {
                output.ln()
            }
        };
        let cases = Vec::from_iter(scored().filter_map(|row| {
            Some(Case {
                view: (row.index, 0),
                person: row.person,
                label: row.label?,
                outputs: models.map(|model| model.predict(layout, row.cells).into_iter().map(link).collect()),
            })
        }));
        let own = self.score(&mut outcome, layout.classes(), &cases)?;
        let package = NewModel {
            name: &result.name,
            version: &result.version,
            parent: Some(result.id),
            license: &result.license,
            about: &self.campaign.about,
            layout,
            model: &refitted,
            statistics: None,
            provenance: Provenance::Refitted,
        };
        match own.zip(self.against.as_ref().and_then(|own| own.mergeable.as_ref())) {
            Some((own, graph)) => outcome.notes.extend(own.write_average(
                self,
                graph,
                &NewModel {
                    model: joint,
                    ..package
                },
                &cases,
            )?),
            None => package.write(self.directory)?,
        }
        Ok(outcome)
    }

    /// Scores all models, and returns the predictions of the company's own.
    fn score(
        &self,
        outcome: &mut Outcome,
        classes: &[String],
        cases: &[Case],
    ) -> anyhow::Result<Option<own::Predictions>> {
        let scoring = outcome.choose_metric(self.extra(), classes);
        let own = self
            .against
            .as_ref()
            .map(|own| own.predict(self, (classes, scoring), cases))
            .transpose()?;
        outcome.compare(scoring, classes, cases, own.as_ref())?;
        if own.is_some() && self.score_on.is_none() {
            outcome.notes.push(format!(
                "if your own model was trained on '{}', it has seen the held-out records, so it and the average look better than \
                 they are; register newer records and pass them with --score-on",
                self.dataset.name
            ));
        }
        Ok(own)
    }

    fn extra(&self) -> &Extra {
        &self.campaign.round.statistics.extra
    }

    fn fitting<T>(&self, fit: impl FnOnce() -> T) -> T {
        let (spinner, fitted) = (self.host.spinner("refitting the model"), fit());
        spinner.finish_and_clear();
        fitted
    }
}

impl Outcome {
    fn count(&mut self, label: Option<Label>, is_scored: bool) {
        match label {
            None => self.unknown_labels += 1,
            Some(_) if is_scored => self.held_out += 1,
            Some(_) => self.training += 1,
        }
        if let Some(Label::Class(class)) = label {
            let (all, scored) = self.classes.entry(class).or_default();
            (*all, *scored) = (*all + 1, *scored + usize::from(is_scored));
        }
    }

    /// Refuses too few usable records, and notes the others.
    fn check(&mut self, dataset: &str) -> anyhow::Result<()> {
        let (training, held_out) = (self.training, self.held_out);
        if training < RECORDS_MIN.0 || held_out < RECORDS_MIN.1 {
            let found = format!("{training} usable training records and {held_out} held-out records");
            return Err(too_few(dataset, &found));
        }
        for (count, what) in [
            (self.failed, "a view on which the model failed"),
            (self.unknown_labels, "a label outside the campaign's"),
        ] {
            self.notes
                .extend((count > 0).then(|| format!("{count} records have {what}, which adds nothing")));
        }
        Ok(())
    }
}

/// Refuses a dataset that is too small, before any model is downloaded or run.
pub fn check_records(dataset: &str, records: u64) -> anyhow::Result<()> {
    if records < (RECORDS_MIN.0 + RECORDS_MIN.1) as u64 {
        return Err(too_few(dataset, &format!("{records} records")));
    }
    Ok(())
}

fn too_few(dataset: &str, found: &str) -> anyhow::Error {
    let (training, held_out) = RECORDS_MIN;
    invalid(format!(
        "dataset '{dataset}' has {found}; refitting needs {training} training records and {held_out} held-out records with \
         known labels, about {RECORDS_NEEDED} in total"
    ))
}
