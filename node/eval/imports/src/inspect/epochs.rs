//! The samples of a log become a run: one metric is chosen, and epochs are reduced as the log's task specifies.

use std::collections::HashMap;
use std::path::Path;

use serde::Deserialize;
use serde_json::Value;

use super::Header;
use super::reducer::Reducer;
use super::summary::{Metric, Sample};
use crate::error::{ScoresError, list};
use crate::json::{Mark, Words};
use crate::metric::{Choice, Wanted};
use crate::run::{FileRuns, Found, Run, narrowed};
use crate::totals;

const MEAN: &str = "mean";

/// The scores that Inspect itself computed with one scorer and reducer.
#[derive(Deserialize)]
pub(super) struct Reduction<'a> {
    scorer: String,
    reducer: Option<String>,
    #[serde(borrow)]
    samples: Vec<Reduced<'a>>,
}

#[derive(Deserialize)]
struct Reduced<'a> {
    #[serde(borrow)]
    sample_id: Words<'a>,
    #[serde(borrow)]
    value: Mark<'a>,
}

/// What was read from a log.
pub(super) struct Log<'a> {
    pub(super) path: &'a Path,
    pub(super) header: Header,
    pub(super) samples: Vec<Sample>,
    pub(super) reductions: Vec<Reduction<'a>>,
}

impl Log<'_> {
    /// The wanted metric may be followed by a comma and a reducer.
    pub(super) fn into_runs(mut self, wanted: Wanted<'_>) -> Result<FileRuns, ScoresError> {
        let (requested, reducer) = match wanted.metric.and_then(|metric| metric.rsplit_once(',')) {
            Some((metric, reducer)) => (Some(metric), Some(reducer)),
            None => (wanted.metric, None),
        };
        let (metric, mut notes) = self.choose(Wanted {
            metric: requested,
            ..wanted
        })?;
        let reducers = self.header.eval.config.epochs_reducer.clone().unwrap_or_default();
        let reducer = reducer.or(reducers.first().map(String::as_str)).unwrap_or(MEAN);
        let records = self.scored_epochs(&metric, wanted.is_raw, &mut notes);
        let has_epochs = records.iter().any(|epochs| epochs.len() > 1);
        let mut run = Run {
            file: self.path.to_owned(),
            model: self.header.eval.model.clone(),
            task: self.header.eval.task.clone(),
            metric: metric.name.clone(),
            made: self.header.eval.created.clone(),
            ..Run::default()
        };
        let found = if Reducer::named(reducer) == Some(Reducer::Mean) {
            let mean = totals::mean(records.iter().map(|epochs| totals::mean(scores(epochs))));
            let mut all: Vec<(u32, Found)> = records.into_iter().flatten().collect();
            all.sort_by_key(|(epoch, _)| *epoch);
            run.answers = all.into_iter().map(|(_, found)| found).collect();
            mean
        } else {
            run.answers = self.reduce(records, &metric, reducer, wanted.is_raw, &mut notes)?;
            if has_epochs {
                run.metric = format!("{},{reducer}", metric.name);
            }
            totals::run_mean(&run)
        };
        let mut others: Vec<&str> = reducers.iter().map(String::as_str).collect();
        others.extend((!others.contains(&MEAN)).then_some(MEAN));
        let others = others.iter().filter(|other| **other != reducer);
        let others: Vec<String> = others.map(|other| format!("{},{other}", metric.name)).collect();
        if has_epochs && !others.is_empty() {
            notes.push(format!(
                "Epochs are combined with Inspect's reducer `{reducer}`. Use `--metric` to select another: {}.",
                list(&others)
            ));
        }
        let default = reducers.first().map_or(MEAN, String::as_str);
        notes.extend(totals::score(
            &run,
            found,
            self.stated_score(&metric, reducer, default),
        ));
        Ok(FileRuns {
            runs: vec![run],
            notes,
        })
    }

    /// Chooses among the metrics of all samples, because the first sample may be unscored.
    fn choose(&self, wanted: Wanted<'_>) -> Result<(Metric, Vec<String>), ScoresError> {
        let all = || self.samples.iter().flat_map(|sample| &sample.metrics);
        let mut known: Vec<&Metric> = Vec::new();
        for metric in all() {
            if !known.iter().any(|other| other.name == metric.name) {
                known.push(metric);
            }
        }
        known.retain(|metric| all().any(|other| other.name == metric.name && other.score.is_some()));
        let mut choice = Choice::new(wanted);
        let records = self.samples.iter().map(|sample| {
            let scored = sample.metrics.iter().filter(|metric| metric.score.is_some());
            scored.map(|metric| metric.name.as_str())
        });
        let chosen = choice.of_file(
            self.path,
            known.iter().map(|metric| metric.name.as_str()),
            records,
        )?;
        let status = self.header.status.as_deref().unwrap_or("started");
        let Some(metric) = known.iter().find(|metric| Some(metric.name.as_str()) == chosen) else {
            return Err(ScoresError::NoScores {
                path: self.path.to_owned(),
                reason: format!(
                    ": no sample has a score, and the log has the status `{status}`. Run it again, or score the log in Inspect"
                ),
            });
        };
        let is_homonym = |other: &Metric| {
            other.name == metric.name && (&other.scorer, &other.part) != (&metric.scorer, &metric.part)
        };
        if wanted.is_raw && all().any(is_homonym) {
            let problem = format!(
                "`{}` comes from different scorers in different samples",
                metric.name
            );
            return Err(ScoresError::ambiguous(
                self.path,
                problem,
                "give their values different names",
            ));
        }
        let mut notes: Vec<String> = choice.note().into_iter().collect();
        if status != "success" {
            notes.push(format!(
                "The Inspect log of {} has the status `{status}`, so only the samples it contains are compared.",
                self.header.eval.model
            ));
        }
        Ok(((*metric).clone(), notes))
    }

    /// By record, its scored epochs in their order. Like Inspect, this leaves out samples without a score.
    fn scored_epochs(
        &mut self,
        chosen: &Metric,
        is_raw: bool,
        notes: &mut Vec<String>,
    ) -> Vec<Vec<(u32, Found)>> {
        let mut samples = std::mem::take(&mut self.samples);
        // The journal of a log lists a sample again when it is retried.
        let mut seen = std::collections::HashSet::new();
        samples.reverse();
        samples.retain(|sample| {
            sample
                .epoch
                .is_none_or(|epoch| seen.insert((sample.found.id.clone(), epoch)))
        });
        samples.reverse();
        let (total, model) = (samples.len(), &self.header.eval.model);
        let stated = self.header.results.get("total_samples").and_then(Value::as_u64);
        notes.extend(totals::count(self.path, total, stated));
        let (mut places, mut records) = (HashMap::new(), Vec::<Vec<(u32, Found)>>::new());
        let (mut unscored, mut unknown) = (0, 0);
        for Sample {
            mut found,
            epoch,
            metrics,
        } in samples
        {
            let metric = metrics.into_iter().find(|metric| metric.name == chosen.name);
            let Some(metric) = metric.filter(|metric| metric.has_value) else {
                unscored += 1;
                continue;
            };
            unknown += usize::from(metric.score.is_none());
            found.answer.score = metric.score.map_or(0.0, narrowed);
            found.stated = metric.score;
            found.answer.is_unread = metric.score.is_none();
            found.answer.text.clone_from(&metric.answer);
            found.answer.read = metric.answer;
            let place = *places.entry(found.id.clone()).or_insert(records.len());
            records.resize_with(records.len().max(place + 1), Vec::new);
            if let Some(epochs) = records.get_mut(place) {
                epochs.push((epoch.unwrap_or(1), found));
            }
        }
        for epochs in &mut records {
            epochs.sort_by_key(|(epoch, _)| *epoch);
        }
        if unscored > 0 {
            notes.push(format!(
                "{unscored} of {total} samples of {model} failed or were left unscored. They are excluded, as in Inspect."
            ));
        }
        if unknown > 0 && !is_raw {
            notes.push(format!(
                "{unknown} of {total} samples of {model} have a `{}` value that is not a score. They count as \
                 incorrect, as in Inspect.",
                chosen.name
            ));
        }
        records
    }

    /// One result for each record. Inspect's own reductions come first: they cover custom reducers and thresholds.
    fn reduce(
        &self,
        records: Vec<Vec<(u32, Found)>>,
        metric: &Metric,
        name: &str,
        is_raw: bool,
        notes: &mut Vec<String>,
    ) -> Result<Vec<Found>, ScoresError> {
        let is_wanted =
            |of: &&Reduction<'_>| of.scorer == metric.scorer && of.reducer.as_deref() == Some(name);
        let stored: Option<HashMap<&str, Option<f64>>> =
            self.reductions.iter().find(is_wanted).map(|reduction| {
                let samples = reduction.samples.iter();
                samples
                    .map(|sample| (&*sample.sample_id.0, metric.score_in(&sample.value)))
                    .collect()
            });
        let reducer = Reducer::named(name);
        if stored.is_none() && reducer.is_none() {
            return Err(ScoresError::UnknownReducer {
                path: self.path.to_owned(),
                metric: metric.name.clone(),
                reducer: name.to_owned(),
            });
        }
        let total = records.len();
        let reduced = records.into_iter().filter_map(|epochs| {
            let scores: Vec<f64> = scores(&epochs).collect();
            let stored = stored
                .as_ref()
                .and_then(|stored| stored.get(&*epochs.first()?.1.id));
            let score = stored.copied().unwrap_or_else(|| reducer?.apply(&scores));
            let of_all = || reducer.filter(|_| is_raw)?.limited(scores.len()).apply(&scores);
            merge(epochs, score.or_else(of_all)?)
        });
        let reduced: Vec<Found> = reduced.collect();
        if reduced.len() < total {
            notes.push(format!(
                "{} of {total} records of {} have too few scored epochs for `{name}` and are excluded.",
                total - reduced.len(),
                self.header.eval.model
            ));
        }
        Ok(reduced)
    }

    /// The accuracy or mean that the log states. An entry without a reducer is of the `default` one.
    fn stated_score(&self, metric: &Metric, reducer: &str, default: &str) -> Option<f64> {
        let entries = self.header.results.get("scores")?.as_array()?;
        entries.iter().find_map(|entry| {
            let text = |key| entry.get(key).and_then(Value::as_str);
            let is_wanted = text("name") == Some(metric.part.as_ref().unwrap_or(&metric.scorer))
                && text("scorer").is_none_or(|scorer| metric.part.is_none() || scorer == metric.scorer)
                && text("reducer").unwrap_or(default) == reducer;
            let value = ["/metrics/accuracy/value", "/metrics/mean/value"].map(|key| entry.pointer(key));
            value.into_iter().flatten().next().filter(|_| is_wanted)?.as_f64()
        })
    }
}

fn scores(epochs: &[(u32, Found)]) -> impl Iterator<Item = f64> {
    epochs.iter().map(|(_, found)| found.stated.unwrap_or(0.0))
}

/// The epoch that is closest to the reduced score, with that score and the tokens of all epochs.
fn merge(epochs: Vec<(u32, Found)>, exact: f64) -> Option<Found> {
    let score = narrowed(exact);
    let is_stated = epochs.iter().any(|(_, found)| found.stated.is_some());
    let tokens = |of: fn(&Found) -> Option<u32>| {
        epochs
            .iter()
            .filter_map(|(_, found)| of(found))
            .reduce(u32::saturating_add)
    };
    let tokens = (
        tokens(|found| found.answer.tokens_in),
        tokens(|found| found.answer.tokens_out),
    );
    let distance = |found: &Found| (found.answer.score - score).abs();
    let all = epochs.into_iter().map(|(_, found)| found);
    let mut found = all.min_by(|one, other| distance(one).total_cmp(&distance(other)))?;
    found.answer.score = score;
    found.stated = is_stated.then_some(exact);
    (found.answer.tokens_in, found.answer.tokens_out) = tokens;
    Some(found)
}
