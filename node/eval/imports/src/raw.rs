//! Scores as the files state them, for private reports: no score is rescaled, and no record is excluded because of another.
//!
//! A record's score follows from the file's header, the options and that record's own rows. Where a format has no header, each
//! record implies its own format and metric, and a file whose records disagree is refused.

use std::collections::{BTreeSet, HashMap};
use std::path::PathBuf;

use fieldmark_node_data::alike;
use serde_json::{Map, Value};

use crate::error::ScoresError;
use crate::format::Format;
use crate::metric::Wanted;
use crate::run::Run;
use crate::{Options, flattened, formats, join, read_results, table};

/// How a prediction is scored against the ground truth in its row.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Comparison {
    /// 1 if they are equal apart from case and notation, otherwise 0.
    Equality,
    /// The distance between two numbers.
    AbsoluteError,
}

/// The score of one model on one view of a record.
#[derive(Debug, Clone, PartialEq)]
pub struct RawScore {
    /// The record's id, as the file spells it.
    pub id: String,
    /// The slice, where the file names one.
    pub view: Option<String>,
    /// An index into [`RawScores::models`].
    pub model: usize,
    /// Finite; the mean of repetitions.
    pub score: f64,
}

/// The scores of some files, at most one for each record, view and model.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct RawScores {
    /// Names of the models. A single table that does not name its model, such as `id,score`, has one empty name.
    pub models: Vec<String>,
    /// In no particular order.
    pub scores: Vec<RawScore>,
    /// The id and the model of each row that has no readable score.
    pub unscored: Vec<(String, usize)>,
    /// What was chosen or excluded.
    pub notes: Vec<String>,
}

/// Reads the files that [`crate::read`] reads, with each score as it is stated. [`Options::scale`] is ignored.
///
/// - Any finite number is a score, also of a lower-is-better metric. `true` and `pass` are 1, `false` and `fail` 0. A cell is
///   read by itself: `85` is 85, `85%` is 0.85, `3/4` is 0.75, and a comma is a decimal separator.
/// - Repetitions are averaged. Inspect's reducer is applied; `pass_at_k` and `pass_k_k` draw at most the epochs that a sample has.
/// - Empty and unreadable cells and failed requests are excluded, and counted in a note.
/// - lm-eval and promptfoo number their records. The id in a record's own fields (`doc`; `vars` or `metadata`) is used, and
///   that number only if `--id` names it.
///
/// Columns that are named after one of `models`, apart from case, punctuation and a metric, get that model's name.
///
/// # Errors
/// As [`crate::read`], [`ScoresError::NoIds`] and [`ScoresError::Ambiguous`].
pub fn read_raw(files: &[PathBuf], options: &Options, models: &[String]) -> Result<RawScores, ScoresError> {
    let (format, formats) = formats(files)?;
    for (path, format) in files.iter().zip(&formats) {
        crate::format::check_uniform(path, *format)?;
    }
    let wanted = Wanted {
        metric: options.metric.as_deref(),
        is_raw: true,
        id: options.reading.id.as_deref(),
    };
    let (runs, notes) = flattened(match format {
        Format::Table | Format::Predictions => table::raw::read(files, options, wanted, models)?,
        _ => read_results(files, &formats, wanted)?,
    });
    check_distinct(&runs)?;
    join::metric(&runs)?;
    let position = match format {
        Format::LmEval => Some("doc_id"),
        Format::Promptfoo | Format::PromptfooLines => Some("testIdx"),
        _ => None,
    };
    let mut found = RawScores {
        notes,
        ..RawScores::default()
    };
    let has_own_ids = runs
        .iter()
        .flat_map(|run| &run.answers)
        .any(|found| found.own_id.is_some());
    match (position.filter(|_| !has_own_ids), wanted.id, files.first()) {
        (Some(position), Some(id), Some(path)) if id != position => {
            let fix =
                "its records lack the field that --id names; add it to the evaluated data, or omit --id";
            return Err(ScoresError::NoIds {
                path: path.clone(),
                fix,
            });
        }
        // Positions would silently match other records of the dataset.
        (Some(_), None, Some(path)) => {
            let fix =
                "its records have no field `id`; add one to the evaluated data, or name the field with --id";
            return Err(ScoresError::NoIds {
                path: path.clone(),
                fix,
            });
        }
        _ => {}
    }
    found.add(runs, position.is_some() && position != wanted.id);
    if found.scores.is_empty() {
        return Err(ScoresError::NoScores {
            path: files.first().cloned().unwrap_or_default(),
            reason: ": no row has both a record id and a number. Check the file, or select the scores with --metric".to_owned(),
        });
    }
    Ok(found)
}

/// Refuses two sets of scores for one model and task.
fn check_distinct(runs: &[Run]) -> Result<(), ScoresError> {
    let mut seen = BTreeSet::new();
    let Some(run) = runs.iter().find(|run| !seen.insert((&run.model, &run.task))) else {
        return Ok(());
    };
    let problem = match run.model.as_str() {
        "" => "the records have different metrics or columns of scores".to_owned(),
        model => format!("`{model}` has scores of several runs, metrics or columns"),
    };
    Err(ScoresError::ambiguous(
        &run.file,
        problem,
        "select one with --metric, or remove the others",
    ))
}

impl RawScores {
    fn add(&mut self, runs: Vec<Run>, needs_own_ids: bool) {
        let has_tasks = runs.iter().map(|run| &run.task).collect::<BTreeSet<_>>().len() > 1;
        // The place of each score, and how many repetitions it is the mean of.
        let mut places: HashMap<_, (usize, f64)> = HashMap::new();
        let (mut total, mut excluded) = (0, 0);
        for run in runs {
            let model = self.models.iter().position(|name| *name == run.model);
            let model = model.unwrap_or_else(|| {
                self.models.push(run.model);
                self.models.len() - 1
            });
            total += run.answers.len();
            for found in run.answers {
                let id = match found.own_id {
                    Some(id) => id.into(),
                    None if needs_own_ids => String::new(),
                    None if has_tasks => format!("{}/{}", run.task, found.id),
                    None => found.id.into(),
                };
                let Some(score) = found.stated.filter(|score| score.is_finite() && !id.is_empty()) else {
                    excluded += 1;
                    self.unscored.push((id, model));
                    continue;
                };
                let view = found.view.and_then(|view| view.slice).map(String::from);
                let (place, count) = places
                    .entry((id.clone(), view.clone(), model))
                    .or_insert((self.scores.len(), 0.0));
                *count += 1.0;
                match self.scores.get_mut(*place) {
                    // In this form the mean of finite numbers cannot overflow.
                    Some(mean) => mean.score += score / *count - mean.score / *count,
                    None => self.scores.push(RawScore {
                        id,
                        view,
                        model,
                        score,
                    }),
                }
            }
        }
        if excluded > 0 {
            self.notes.push(format!(
                "{excluded} of {total} scores are empty, unreadable or without an id, and are excluded."
            ));
        }
        let repeats = total - excluded - self.scores.len();
        if repeats > 0 {
            self.notes.push(format!(
                "{repeats} scores repeat the record and model of another. They are averaged."
            ));
        }
    }
}

/// The id among the fields of a record: the `stated` field, or else the first with a usual name.
pub(crate) fn id_in(fields: &Map<String, Value>, stated: Option<&str>) -> Option<Box<str>> {
    let field = |wanted: &str| fields.iter().find(|(name, _)| alike(name, wanted));
    let (_, id) = match stated {
        Some(stated) => field(stated)?,
        None => fieldmark_node_data::ID_NAMES.into_iter().find_map(field)?,
    };
    match id {
        Value::String(id) => Some(id.trim().into()),
        Value::Number(id) => Some(id.to_string().into()),
        _ => None,
    }
}

#[cfg(test)]
mod tests;
