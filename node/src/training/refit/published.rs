//! `refit`: adapts a table model, a classifier, a token classifier or an embedding model to one company's records, and compares the result with the alternatives.
//!
//! The model runs once. A first fit leaves out the held-out records, and is scored on them. The package that is written gets a second
//! fit, on all records.

mod comparison;
mod part;
mod records;
mod structured;

use std::collections::BTreeSet;
use std::path::Path;

use anyhow::Context as _;
use fieldmark_package::embedding::{self, MATRIX_FILE};
use fieldmark_pipeline::{BoundModels, Context, Request, Selection};

use self::part::Part;
use self::records::Record;
use super::{RECORDS_MIN, Scores, check_records, too_few};
use crate::training::invalid;

/// Most records of a preview: of a table, and of texts or images.
const PREVIEW_RECORDS: (u32, u32) = (20_000, 2_000);
/// Most classes that a warning names.
const CLASSES_NAMED_MAX: usize = 5;

/// What to refit, and what to compare it with.
#[derive(Debug)]
pub struct Refit<'a> {
    /// Finds and runs models, and shows the progress.
    pub host: &'a Context,
    /// The dataset, and the models: the one to refit, then its parent if `has_parent`, and then any that the company already has.
    pub data: &'a Request,
    /// Whether the model is the result of a campaign, and is compared with its parent.
    pub has_parent: bool,
    /// The same for a dataset whose records are all scored, in place of the held-out ones.
    pub score_on: Option<&'a Request>,
}

/// The result of refitting.
#[derive(Debug, Default)]
pub struct Report {
    /// The model that was refitted, as `name@version`.
    pub model: String,
    /// `correction and trees`, `last layer`, `head` or `matrix`.
    pub part: &'static str,
    /// The usable records, on which the written model is fitted.
    pub records: usize,
    /// The records that were scored.
    pub held_out: usize,
    /// Of `parent`, `version`, `refitted` and `own`, as far as they exist.
    pub scores: Scores,
    /// The z statistic of the refit's cross-validated gain over the model, less the allowance for few records.
    pub evidence: f64,
    /// The name of the model to use, among those of `scores`.
    pub recommended: &'static str,
    /// Why, as a sentence.
    pub reason: String,
    pub notes: Vec<String>,
    pub warnings: Vec<String>,
}

/// Models and data that can be refitted. Nothing has run yet.
#[derive(Debug)]
pub struct Prepared<'a> {
    refit: &'a Refit<'a>,
    bound: BoundModels,
    other: Option<BoundModels>,
    part: Part,
}

impl Refit<'_> {
    /// Finds the models and opens the data.
    ///
    /// # Errors
    /// The model cannot be refitted, or the data does not fit it or is too small.
    pub fn prepare(&self) -> anyhow::Result<Prepared<'_>> {
        let bound = BoundModels::open(self.host, self.data)?;
        let part = Part::of(&bound, self.has_parent)?;
        check_records(&bound.name, bound.file.summary().records)?;
        let other = self
            .score_on
            .map(|other| BoundModels::open(self.host, other))
            .transpose()?;
        let version = &bound.file.summary().version;
        if other
            .as_ref()
            .is_some_and(|other| other.file.summary().version == *version)
        {
            return Err(invalid(
                "--score-on has the same records as --dataset; pass records that no model was trained on",
            ));
        }
        Ok(Prepared {
            refit: self,
            bound,
            other,
            part,
        })
    }
}

impl Prepared<'_> {
    /// The model's name, without its version.
    #[must_use]
    pub fn name(&self) -> &str {
        self.bound
            .models
            .first()
            .map_or("", |(_, _, release)| release.name.as_str())
    }

    /// Refits the model, and writes its package into `directory`. Without one it is a preview, which samples a large dataset.
    ///
    /// # Errors
    /// Too few records are usable, a model fails, or the package cannot be written.
    pub fn run(self, directory: Option<&Path>) -> anyhow::Result<Report> {
        let most = if self.part.is_table() {
            PREVIEW_RECORDS.0
        } else {
            PREVIEW_RECORDS.1
        };
        let limit = directory.is_none().then_some(most);
        let selection = Selection::limited(limit, usize::try_from(self.bound.file.summary().records)?);
        if matches!(selection, Selection::All) {
            return self.run_on(&selection, directory);
        }
        let sampled = format!(
            "this preview uses {most} records; `fieldmark refit` uses all, and may reach another conclusion"
        );
        let mut report = self.run_on(&selection, None).context(sampled.clone())?;
        report.notes.push(sampled);
        Ok(report)
    }

    fn run_on(mut self, selection: &Selection, directory: Option<&Path>) -> anyhow::Result<Report> {
        let mut report = Report {
            model: self
                .bound
                .fits
                .first()
                .map(|fit| fit.name.clone())
                .unwrap_or_default(),
            part: self.part.name(),
            notes: self.bound.notes.clone(),
            warnings: self.bound.warnings.clone(),
            ..Report::default()
        };
        let (host, is_sample) = (self.refit.host, !matches!(selection, Selection::All));
        let records = records::read(host, &self.bound, &mut self.part, selection, &mut report)?;
        let others = self.read_others(&records, &mut report)?;
        let (scored, fitted): (Vec<&Record>, Vec<&Record>) = match &others {
            Some(others) => (others.iter().collect(), records.iter().collect()),
            None => records.iter().partition(|record| record.held_out),
        };
        (report.records, report.held_out) = (records.len(), scored.len());
        self.check(&fitted, scored.len())
            .map_err(|error| match is_sample {
                true => invalid("the sample has too few usable records, or only one label"),
                false => error,
            })?;

        let spinner = host.spinner("refitting the model");
        let (part, mut whole) = (&self.part, None);
        let compared = std::thread::scope(|scope| {
            if others.is_none() {
                scope.spawn(|| whole = Some(part.fit(&Vec::from_iter(&records))));
            }
            part.fit(&fitted)
        });
        spinner.finish_and_clear();
        let (compared, whole) = (compared?, whole.transpose()?);
        let written = whole.as_ref().unwrap_or(&compared);
        let scored_on = self.other.as_ref().unwrap_or(&self.bound);
        let candidates = comparison::Candidates {
            bound: scored_on,
            has_parent: self.refit.has_parent,
            is_sample,
            part: &self.part,
            refitted: &compared.model,
        };
        candidates.compare(&scored, &mut report)?;
        report.evidence = written.evidence;
        (report.recommended, report.reason) = report.scores.recommend(written.is_better());
        report
            .warnings
            .extend(self.absent_classes(&records).filter(|_| !is_sample));
        self.add_caveats(&mut report);
        if let Some(directory) = directory {
            self.part
                .check_written(host, &self.bound, &written.model, &records)?;
            self.part.write(&self.bound, &written.model, directory)?;
            let matrix = directory.join(MATRIX_FILE);
            let notice = embedding::notice(self.title(), &matrix.to_string_lossy());
            report.notes.extend(
                self.part
                    .is_matrix()
                    .then(|| format!("the refitted model has a further matrix. {notice}")),
            );
        }
        Ok(report)
    }

    /// What messages call the model. An earlier refit has its parent's name, so it is called as the user named it.
    fn title(&self) -> &str {
        let named = self.refit.data.models.first().filter(|_| self.part.was_refitted);
        named
            .or(self.bound.fits.first().map(|fit| &fit.name))
            .map_or("", String::as_str)
    }

    /// The records of `score_on`, without those that are also among the `fitted` ones.
    fn read_others(&mut self, fitted: &[Record], report: &mut Report) -> anyhow::Result<Option<Vec<Record>>> {
        let Some(other) = &self.other else {
            return Ok(None);
        };
        let mut scored = records::read(self.refit.host, other, &mut self.part, &Selection::All, report)?;
        let seen = records::remove_seen(&mut scored, fitted, self.part.columns());
        let note = overlap_note(seen, scored.len(), &other.name, &self.bound.name)?;
        report.notes.extend(note);
        Ok(Some(scored))
    }

    /// The warning that the data lacks some of the model's classes, which no held-out score can show.
    fn absent_classes(&self, records: &[Record]) -> Option<String> {
        let present = BTreeSet::from_iter(records.iter().map(|record| record.class));
        let classes = self.bound.fits.first()?.decoder.classes().iter().enumerate();
        let absent = Vec::from_iter(
            classes
                .filter(|(at, _)| !present.contains(at))
                .map(|(_, class)| format!("'{class}'")),
        );
        let more = match absent.len().saturating_sub(CLASSES_NAMED_MAX) {
            0 => String::new(),
            count => format!(" and {count} more"),
        };
        let named = Vec::from_iter(absent.into_iter().take(CLASSES_NAMED_MAX)).join(", ");
        (!named.is_empty()).then(|| {
            format!(
                "'{}' has no record of {named}{more}, so the refitted model will rarely predict that; add such records if they occur",
                self.bound.name
            )
        })
    }

    fn check(&self, fitted: &[&Record], scored: usize) -> anyhow::Result<()> {
        let name = &self.bound.name;
        if fitted.len() < RECORDS_MIN.0 || scored < RECORDS_MIN.1 {
            let found = format!(
                "{} usable training records and {scored} held-out records",
                fitted.len()
            );
            return Err(too_few(name, &found));
        }
        if fitted
            .iter()
            .zip(fitted.iter().skip(1))
            .all(|(one, next)| one.truth == next.truth && one.annotation.is_none())
        {
            return Err(invalid(format!(
                "all training records of dataset '{name}' have the same label, so a refitted model would always predict it; add \
                 records with other labels"
            )));
        }
        Ok(())
    }

    fn add_caveats(&self, report: &mut Report) {
        let name = &self.bound.name;
        if self.bound.is_partly_labelled {
            report.notes.push(
                "only records with a label were used; unless they are a random sample, the scores and the refitted probabilities do \
                 not hold for the others"
                    .to_owned(),
            );
        }
        if self.other.is_some() {
            return;
        }
        let has_own = self.bound.fits.len() > 1 + usize::from(self.refit.has_parent);
        let seen = [
            (has_own, "your own model"),
            (self.part.was_refitted, self.title()),
        ];
        for (_, model) in seen.into_iter().filter(|(applies, _)| *applies) {
            report.warnings.push(format!(
                "if {model} was trained on '{name}', it has seen the held-out records, and looks better than it is; pass newer \
                 records with --score-on"
            ));
        }
    }
}

/// The note that `seen` records of `other` are also in `dataset`. It is an error if too few are `left` to score.
fn overlap_note(seen: usize, left: usize, other: &str, dataset: &str) -> anyhow::Result<Option<String>> {
    let note = format!(
        "{seen} records of '{other}' are not scored, because they or their persons are also in '{dataset}'"
    );
    if seen > 0 && left < RECORDS_MIN.1 {
        return Err(invalid(format!(
            "{note}; that leaves {left} of the {} needed, so pass other records with --score-on, or omit it",
            RECORDS_MIN.1
        )));
    }
    Ok((seen > 0).then_some(note))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_overlap_that_leaves_too_few_records_is_named_as_the_cause() {
        assert_eq!(overlap_note(0, 0, "june", "may").unwrap(), None);
        assert!(overlap_note(5, 10, "june", "may").unwrap().is_some());
        let error = overlap_note(500, 9, "june", "may").unwrap_err().to_string();
        assert!(error.contains("500 records of 'june'"), "{error}");
    }
}
