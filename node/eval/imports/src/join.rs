//! Answers of several files become answers to the same records.

use std::collections::{BTreeSet, HashMap};
use std::mem::take;
use std::path::{Path, PathBuf};

use fieldmark_eval::{Samples, Scored};
use fieldmark_results::Sample;
use rustc_hash::FxHashMap;

use crate::error::ScoresError;
use crate::run::{Found, Run, View, is_rising};

/// Joins runs by the ids of their records. Those that a model lacks are left out and counted.
///
/// # Errors
/// Where the runs are not about the same records, or not scored by the same metric.
pub(crate) fn join(mut runs: Vec<Run>) -> Result<Samples, ScoresError> {
    tell_apart(&mut runs);
    let metric = metric(&runs)?;
    let tasks: BTreeSet<&str> = runs.iter().map(|run| run.task.as_str()).collect();
    let several_tasks = tasks.len() > 1;
    let names: BTreeSet<&str> = runs.iter().map(|run| run.model.as_str()).collect();
    let columns = runs.iter().map(|run| &run.columns).max_by_key(|own| own.len());
    let columns = columns.cloned().unwrap_or_default();
    let mut joined = Joined {
        columns: columns.iter().cloned().map(Some).collect(),
        models_max: names.len(),
        ..Joined::default()
    };
    let mut unlabelled = joined.clone();
    let mut sample = Sample::default();
    let about: Vec<About> = runs.iter().map(About::of).collect();
    for mut run in runs {
        sample.merge(take(&mut run.sample));
        if run.columns != columns {
            run.answers
                .iter_mut()
                .for_each(|found| found.cells = Box::default());
        }
        if run.failed > 0 {
            sample.notes.push(format!(
                "{} of {} responses from {} are missing because of errors and count as incorrect.",
                run.failed,
                run.answers.len(),
                run.model
            ));
        }
        joined.add(take(&mut run.answers), &run, several_tasks)?;
        unlabelled.add(take(&mut run.unlabelled), &run, several_tasks)?;
    }
    let unlabelled = unlabelled.without(&mut joined);
    sample.unlabelled = sample.unlabelled.max(unlabelled.len() as u64);
    let mut columns = take(&mut joined.columns);
    let (models, records) = joined.common(&about, &mut sample.notes)?;
    if records.iter().any(|record| record.cells.is_empty()) {
        columns.clear();
    }
    Ok(Samples {
        models,
        metric,
        columns,
        records,
        unlabelled,
        sample,
        ..Samples::default()
    })
}

/// What a run was about, for errors that come after it was read.
struct About {
    file: PathBuf,
    model: String,
    task: String,
    first_id: String,
    results: usize,
}

impl About {
    fn of(run: &Run) -> Self {
        Self {
            file: run.file.clone(),
            model: run.model.clone(),
            task: run.task.clone(),
            results: run.answers.len(),
            first_id: run
                .answers
                .first()
                .map(|found| found.id.to_string())
                .unwrap_or_default(),
        }
    }

    /// The model if both are in one file, else the task where the other has another one, else an example of the ids.
    fn unlike(&self, other: &Self) -> String {
        if self.file == other.file {
            format!("{} records for the model `{}`", self.results, self.model)
        } else if self.task == other.task {
            format!("records such as `{}`", self.first_id)
        } else {
            format!("`{}`", self.task)
        }
    }
}

/// The metric of all runs; where tasks have their own, each of them.
pub(crate) fn metric(runs: &[Run]) -> Result<String, ScoresError> {
    let mut metrics: Vec<&str> = Vec::new();
    for (at, run) in runs.iter().enumerate() {
        let before = runs.iter().take(at).find(|before| before.task == run.task);
        if let Some(before) = before.filter(|before| before.metric != run.metric) {
            return Err(ScoresError::DifferentMetrics {
                first: before.file.clone(),
                first_metric: before.metric.clone(),
                second: run.file.clone(),
                second_metric: run.metric.clone(),
            });
        }
        if !metrics.contains(&run.metric.as_str()) {
            metrics.push(&run.metric);
        }
    }
    Ok(metrics.join(" and "))
}

/// Two runs of one model on one task are two models: their names get what differs, such as a folder or a date.
pub(crate) fn tell_apart(runs: &mut [Run]) {
    let folder = |up: usize| {
        move |run: &Run| {
            let folder = run.file.ancestors().nth(up).and_then(Path::file_name);
            folder.unwrap_or_default().to_string_lossy().into_owned()
        }
    };
    let stem = |run: &Run| {
        run.file
            .file_stem()
            .unwrap_or_default()
            .to_string_lossy()
            .into_owned()
    };
    let made = |run: &Run| run.made.clone();
    let number = |run: &Run| run.file.display().to_string();
    let ways: [&dyn Fn(&Run) -> String; 6] = [&folder(1), &folder(2), &folder(3), &made, &stem, &number];
    let names: BTreeSet<String> = runs.iter().map(|run| run.model.clone()).collect();
    for name in names {
        let same = || runs.iter().filter(|run| run.model == name);
        let clash = |way: &dyn Fn(&Run) -> String| {
            let mut seen = BTreeSet::new();
            !same().all(|run| seen.insert((run.task.clone(), way(run))))
        };
        if !clash(&|_| String::new()) {
            continue;
        }
        if let Some(way) = ways.iter().find(|way| !clash(**way)) {
            for run in runs.iter_mut().filter(|run| run.model == name) {
                run.model = format!("{name} ({})", way(run));
            }
        } else {
            // Two runs are never merged, even if nothing distinguishes them.
            let mut counts: HashMap<String, usize> = HashMap::new();
            for run in runs.iter_mut().filter(|run| run.model == name) {
                let count = counts.entry(run.task.clone()).or_default();
                *count += 1;
                run.model = format!("{name} ({count})");
            }
        }
    }
}

/// Records so far, with the answers of each model.
#[derive(Clone, Default)]
struct Joined {
    models: Vec<String>,
    /// How many there will be.
    models_max: usize,
    /// See [`Samples::columns`].
    columns: Vec<Option<String>>,
    records: Vec<Scored>,
    /// What tells that an id means the same record, and the file that says so.
    prints: Vec<Option<(u64, usize)>>,
    files: Vec<PathBuf>,
    views: Vec<Option<Box<View>>>,
    /// Of the first records; see [`Self::index`].
    places: FxHashMap<(Box<str>, Option<Box<View>>), usize>,
}

impl Joined {
    fn add(&mut self, answers: Vec<Found>, run: &Run, several_tasks: bool) -> Result<(), ScoresError> {
        let model = self.models.iter().position(|name| *name == run.model);
        let model = model.unwrap_or_else(|| {
            self.models.push(run.model.clone());
            self.models.len() - 1
        });
        let file = self.files.len();
        self.files.push(run.file.clone());
        self.records
            .reserve(answers.len().saturating_sub(self.records.len()));
        let mut next = 0;
        for mut found in answers {
            if several_tasks {
                found.id = format!("{}/{}", run.task, found.id).into();
            }
            let place = self.place(&found, next);
            next = place + 1;
            self.check(&found, place, file)?;
            if let Some(what) = self
                .records
                .get(place)
                .and_then(|record| conflict(record, &found))
            {
                return Err(ScoresError::Inconsistent {
                    what,
                    path: run.file.clone(),
                    record: found.id.into(),
                });
            }
            self.put(found, place, model);
        }
        Ok(())
    }

    /// Where a record is. Files mostly have them in the same order, which saves looking up most.
    fn place(&mut self, found: &Found, next: usize) -> usize {
        if self
            .records
            .get(next)
            .is_some_and(|record| *record.id == *found.id)
            && self.views.get(next) == Some(&found.view)
        {
            return next;
        }
        let place = self.records.len();
        if !self.places.is_empty()
            || self
                .records
                .last()
                .is_some_and(|last| !is_rising(&last.id, &found.id))
        {
            self.index();
            let known = *self
                .places
                .entry((found.id.clone(), found.view.clone()))
                .or_insert(place);
            if known < place {
                return known;
            }
        }
        self.views.push(found.view.clone());
        self.prints.push(None);
        self.records.push(Scored {
            id: found.id.to_string(),
            view: found.view.as_ref().and_then(|view| view.slice.clone()),
            answers: vec![Vec::new(); self.models_max],
            ..Scored::default()
        });
        place
    }

    /// Makes all records available in `places`. That is not needed for as long as their ids rise.
    fn index(&mut self) {
        let all = self
            .records
            .iter()
            .zip(&self.views)
            .enumerate()
            .skip(self.places.len());
        self.places
            .extend(all.map(|(at, (record, view))| ((record.id.as_str().into(), view.clone()), at)));
    }

    fn check(&mut self, found: &Found, place: usize, file: usize) -> Result<(), ScoresError> {
        let (Some(print), Some(known)) = (found.print, self.prints.get_mut(place)) else {
            return Ok(());
        };
        let (before, first) = *known.get_or_insert((print, file));
        if before == print {
            return Ok(());
        }
        let file = |at: usize| self.files.get(at).cloned().unwrap_or_default();
        let (record, first, second) = (found.id.to_string(), file(first), file(self.files.len() - 1));
        let target = self.records.get(place).and_then(|record| record.truth.clone());
        Err(match (target, found.truth.clone()) {
            (Some(first_target), Some(second_target))
                if found.text.is_none() && first_target != second_target =>
            {
                ScoresError::DifferentTargets {
                    record,
                    first,
                    first_target,
                    second,
                    second_target,
                }
            }
            _ => ScoresError::DifferentRecords {
                record,
                first,
                second,
            },
        })
    }

    fn put(&mut self, found: Found, place: usize, model: usize) {
        let Some(record) = self.records.get_mut(place) else {
            return;
        };
        record.text = record.text.take().or(found.text);
        record.truth = record.truth.take().or(found.truth);
        record.person = record.person.or(found.person);
        record.weight = record.weight.or(found.weight);
        record.site = record.site.take().or(found.site);
        // A column that differs between the rows of a record describes a response.
        let cells = record.cells.lines().zip(found.cells.lines());
        for (column, (known, own)) in self.columns.iter_mut().zip(cells) {
            column.take_if(|_| known != own);
        }
        if record.cells.is_empty() {
            record.cells = found.cells;
        }
        if let Some(answers) = record.answers.get_mut(model) {
            // Most records have one answer: room for more would be most of the memory.
            answers.reserve_exact(1);
            answers.push(found.answer);
        }
    }

    /// The records that the other lacks.
    fn without(mut self, other: &mut Self) -> Vec<Scored> {
        if !self.records.is_empty() {
            other.index();
        }
        self.records
            .retain(|record| !other.places.contains_key(&(record.id.as_str().into(), None)));
        self.records
    }

    /// The records that every model answered.
    fn common(
        self,
        about: &[About],
        notes: &mut Vec<String>,
    ) -> Result<(Vec<String>, Vec<Scored>), ScoresError> {
        let all = self.records.len();
        let mut lacking = vec![0_usize; self.models.len()];
        let mut records = self.records;
        records.retain(|record| {
            let mut whole = true;
            for (at, lacking) in lacking.iter_mut().enumerate() {
                if record.answers.get(at).is_none_or(Vec::is_empty) {
                    *lacking += 1;
                    whole = false;
                }
            }
            whole
        });
        if records.is_empty() {
            return Err(nothing_common(about));
        }
        if self.views.iter().any(Option::is_some) {
            group_by_id(&mut records);
        }
        for (model, lacking) in self.models.iter().zip(lacking) {
            if lacking > 0 {
                notes.push(format!(
                    "{lacking} of {all} records have no response from {model} and are excluded."
                ));
            }
        }
        Ok((self.models, records))
    }
}

/// What a row states differently from the earlier rows of its record.
fn conflict(record: &Scored, found: &Found) -> Option<&'static str> {
    if record
        .weight
        .zip(found.weight)
        .is_some_and(|(one, other)| one != other)
    {
        return Some("weight");
    }
    (record.site.as_ref()? != found.site.as_ref()?).then_some("site")
}

/// Makes the rows of a record consecutive, where its first row is.
fn group_by_id(records: &mut [Scored]) {
    let mut first: HashMap<String, usize> = HashMap::new();
    for (at, record) in records.iter().enumerate() {
        first.entry(record.id.clone()).or_insert(at);
    }
    records.sort_by_cached_key(|record| first.get(&record.id).copied());
}

/// Names two files of different models, if possible of different tasks.
fn nothing_common(about: &[About]) -> ScoresError {
    let first = about.first();
    let others = || {
        about
            .iter()
            .filter(|other| first.is_some_and(|first| first.model != other.model))
    };
    let second = others()
        .find(|other| first.is_some_and(|first| first.task != other.task && first.file != other.file))
        .or_else(|| others().min_by_key(|other| other.results));
    match (first, second) {
        (Some(first), Some(second)) => ScoresError::NothingCommon {
            first: first.file.clone(),
            first_has: first.unlike(second),
            second: second.file.clone(),
            second_has: second.unlike(first),
        },
        _ => ScoresError::NoScores {
            path: first.map(|first| first.file.clone()).unwrap_or_default(),
            reason: String::new(),
        },
    }
}

#[cfg(test)]
mod tests;
