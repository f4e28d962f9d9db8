//! Bin edges from the models' scores on public rows. Edges are signed without noise, so registered records are refused.

use std::path::Path;

use fieldmark_api::challenges::Similarity;
use fieldmark_fl::registry::{AUROC, Definition, Observation, knots};
use fieldmark_fl::rehearsal::{mean, score_correlation, sorted_values};
use fieldmark_node_core::io::CommandError;
use fieldmark_node_core::specs::challenges::edges;
use fieldmark_node_data::{ColumnHeader, DatasetFile, ReadOptions, Target, TargetKind};
use fieldmark_pipeline::{Candidate, Entrant, Predicted, Reading, Selection, data};
use fieldmark_prediction::Signature;
use fieldmark_protocol::task::{Extra, Task, TaskKind};

use super::judge::Question;
use super::{answers, blocking, invalid};
use crate::home::now_ms;
use crate::services::disclosure;
use crate::services::handle::NodeHandle;

/// Most rows that are scored. More would not improve the quantiles.
const ROWS_MAX: u32 = 2_000;

/// What models made of public rows.
#[derive(Debug)]
pub struct PublicScores {
    /// Each model's log-odds.
    pub scores: Vec<Vec<f32>>,
    /// The class of each row, if it is known.
    is_positive: Vec<Option<bool>>,
}

impl PublicScores {
    fn similarity(&self, extra: &Extra) -> Option<Similarity> {
        let values = |metric| sorted_values(metric, &self.scores, &self.is_positive);
        let auroc = values(&AUROC).map(|all| mean(all.into_iter()));
        // If the models put the positive class last, the labels are coded in another way.
        let is_labelled = auroc.is_some_and(|auroc| auroc > 0.5);
        let ranked = Definition::named(extra.metric())
            .filter(|_| is_labelled)
            .and_then(values);
        let classes = self
            .is_positive
            .iter()
            .flatten()
            .map(|is_positive| f64::from(u8::from(*is_positive)));
        Some(Similarity {
            rows: self.is_positive.len(),
            correlation: score_correlation(&self.scores)?,
            auroc,
            prevalence: is_labelled.then(|| mean(classes)),
            gap: ranked.and_then(|all| all.last_chunk().map(|[next, best]| best - next)),
        })
    }
}

/// Places a task's bin edges on public rows, if any are named, and says how alike its models are there. Its window keeps its length.
pub(crate) async fn place_edges(
    node: &NodeHandle,
    task: &mut Task,
    rows: Option<String>,
    allow_private_data: bool,
) -> Result<Option<Similarity>, CommandError> {
    let Some(path) = rows.filter(|path| !is_for_levels_only(task, path)) else {
        return Ok(None);
    };
    let (found, fixed) = scored(node, task, path, allow_private_data).await?;
    if let Some(ranking) = &mut task.statistics.extra.ranking {
        // External models cannot be run, and keep their edges.
        knots::place(ranking, &found.scores, fixed);
    }
    postpone(task);
    Ok(found.similarity(&task.statistics.extra))
}

/// Whether public rows have given a first window its levels, and there are no edges to place.
fn is_for_levels_only(task: &Task, path: &str) -> bool {
    let extra = &task.statistics.extra;
    let has_edges = edges::bins(extra).is_some() && !task.statistics.releases.is_empty();
    !has_edges && task.window == 0 && !extra.conditions.is_empty() && Path::new(path).is_absolute()
}

/// Moves a window that has opened while its task was prepared, so that it keeps its length.
pub(crate) fn postpone(task: &mut Task) {
    let late_ms = match task.kind() {
        TaskKind::Campaign(_) => 0,
        TaskKind::Challenge | TaskKind::Feedback(_) => now_ms().saturating_sub(task.opens_at_ms),
    };
    task.opens_at_ms += late_ms;
    task.closes_at_ms = task.closes_at_ms.saturating_add(late_ms);
}

/// How alike a task's models are on public rows.
pub(crate) async fn similarity(
    node: &NodeHandle,
    task: &Task,
    path: String,
    allow_private_data: bool,
) -> Result<Option<Similarity>, CommandError> {
    Ok(scored(node, task, path, allow_private_data)
        .await?
        .0
        .similarity(&task.statistics.extra))
}

/// The scores of a task's models on public rows, and how many of its edges stay the default ones.
async fn scored(
    node: &NodeHandle,
    task: &Task,
    path: String,
    allow_private_data: bool,
) -> Result<(PublicScores, u16), CommandError> {
    let extra = &task.statistics.extra;
    if !Path::new(&path).is_absolute() {
        return Err(invalid(format!(
            "public_rows: expected an absolute path, found '{path}'"
        )));
    }
    let bins = edges::bins(extra).ok_or_else(|| {
        invalid("only a binned metric, such as auroc, and the conditions of a first window use public rows")
    })?;
    let mut entrants = Vec::new();
    for id in &task.statistics.releases {
        entrants.push(Entrant {
            release: Some(*id),
            model: node.runners.model(*id).await?,
            signature: node.runners.signature(*id)?,
            reference: None,
            digest: None,
        });
    }
    let (signatures, owner) = (
        Vec::from_iter(entrants.iter().map(|one| one.signature.clone())),
        node.clone(),
    );
    let open = move || {
        let models = Vec::from_iter(signatures.iter().map(|signature| &**signature));
        open_checked(&owner, &path, &models, allow_private_data)
    };
    // Training moves the scores, so half of a campaign's edges stay the default ones.
    let fixed = match task.kind() {
        TaskKind::Campaign(_) => (bins - 1) / 2,
        TaskKind::Challenge | TaskKind::Feedback(_) => 0,
    };
    let scores = public_scores(&entrants, blocking(open).await?, extra, bins - fixed).await?;
    Ok((scores, fixed))
}

/// Opens public rows, which need no labels. Missing values reach the models as NaN.
///
/// # Errors
/// The file cannot be read.
pub fn open_public_rows(path: &str, models: &[&Signature]) -> Result<DatasetFile, CommandError> {
    // Without a model, the labels may be of any kind.
    let target = match models {
        [] => TargetKind::Text,
        _ => TargetKind::Class,
    };
    // No option describes these rows, and neither persons nor weights change their edges.
    let unstated = ReadOptions::default();
    let inputs = Vec::from_iter(models.iter().flat_map(|model| model.columns()));
    let person = ColumnHeader::read(path.as_ref(), &unstated, &inputs)
        .person(&unstated)
        .unwrap_or_default();
    let open = |may_lack_label, fill| {
        data::found(
            path,
            ReadOptions {
                target,
                may_lack_label,
                fill,
                no_person: person.is_none(),
                no_weight: true,
                ..ReadOptions::default()
            },
            models,
        )
    };
    let filled = |fill| open(false, fill).or_else(|_| open(true, fill));
    // A fill value turns empty columns into features, so it is set only if needed.
    let opened = filled(None).or_else(|_| filled(Some(f64::NAN)));
    Ok(opened
        .map_err(|error| invalid(without_options(&format!("public_rows: {error:#}"))))?
        .0)
}

/// Replaces the advice to use a dataset option, because none applies to public rows.
fn without_options(message: &str) -> String {
    if let Some((problem, _)) = message
        .split_once("--encoding")
        .and_then(|(start, _)| start.rsplit_once("; "))
    {
        return format!("{problem}; save the public rows as UTF-8");
    }
    let option = message.find(" --").or_else(|| message.find("`--"));
    match option.and_then(|at| message.get(..at)?.rsplit_once("; ")) {
        Some((problem, _)) => format!("{problem}; edit the public rows to match the models' inputs"),
        None => message.to_owned(),
    }
}

/// Opens public rows. Unless that is allowed, it refuses a registered file, and one that shares records with a registered source.
pub(super) fn open_checked(
    node: &NodeHandle,
    path: &str,
    models: &[&Signature],
    allow_private_data: bool,
) -> Result<DatasetFile, CommandError> {
    let file = open_public_rows(path, models)?;
    if allow_private_data {
        return Ok(file);
    }
    let Some(source) = disclosure::source_of_file(&node.store, &node.home, &file)? else {
        return Ok(file);
    };
    let message = format!(
        "public_rows: {} has records of the private data source '{source}', and levels and bin edges are published without noise; use \
         public or synthetic rows, or leave them out for the default edges. If they may be disclosed, `feedback create` takes \
         --allow-private-data, and a challenge file takes \
         `allow_private_data = true`",
        file.path().display()
    );
    Err(CommandError::new("refused", message))
}

/// Each model's scores, as a task with these choices and this version reads them. There must be one for each of its `bins`.
///
/// # Errors
/// The rows are too few or do not fit a model, or a model fails.
pub async fn public_scores(
    entrants: &[Entrant],
    file: DatasetFile,
    extra: &Extra,
    bins: u16,
) -> Result<PublicScores, CommandError> {
    let (name, slices) = (file.path().display().to_string(), file.summary().slices.clone());
    let selection = Selection::limited(
        Some(ROWS_MAX),
        usize::try_from(file.summary().records).map_err(invalid)?,
    );
    let (question, reading) = (
        Question::new(&slices, extra),
        Reading::ahead(file, &[0; 32], selection),
    );
    let (mut candidates, mut scores) = (Vec::new(), vec![Vec::new(); entrants.len()]);
    for entrant in entrants {
        let fit =
            answers::fit(entrant, (&name, &reading.given), &question).map_err(|error| CommandError {
                message: without_options(&error.message),
                ..error
            })?;
        candidates.push(Candidate::new(fit, entrant.model.clone()));
    }
    // A score does not depend on the label.
    let label = Target::Class(extra.classes.first().cloned().unwrap_or_default());
    let mut is_positive = Vec::new();
    let take = |predicted: &Predicted| {
        for (source, outputs) in predicted.records() {
            is_positive.extend(std::iter::repeat_n(
                question.is_positive(&source.target),
                source.views.len(),
            ));
            for ((outputs, candidate), scores) in outputs
                .chunks(slices.len().max(1))
                .zip(&candidates)
                .zip(&mut scores)
            {
                for output in outputs.iter().flatten() {
                    let view = question.read(&candidate.fit.decoder, &label, &output.prediction);
                    if let Ok(Observation::Class(class)) = view.map(|view| view.observation) {
                        scores.push(class.score);
                    }
                }
            }
        }
        Ok(())
    };
    reading.predict(&candidates, &slices, &|_| {}, take).await?;
    let enough = |(scores, candidate): (Vec<f32>, &Candidate)| {
        let (model, rows) = (&candidate.fit.name, scores.len());
        (rows >= usize::from(bins)).then_some(scores).ok_or_else(|| {
            invalid(format!(
                "public_rows: {model} scores {rows} rows of {name}, but {bins} are needed; use a few hundred"
            ))
        })
    };
    Ok(PublicScores {
        scores: scores
            .into_iter()
            .zip(&candidates)
            .map(enough)
            .collect::<Result<_, _>>()?,
        is_positive,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn public_rows_may_have_missing_values() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("rows.csv");
        std::fs::write(&path, "id,label,x,z\na,1,1.5,2\nb,0,,3\nc,0,2.5,7\n").unwrap();
        let file = open_public_rows(path.to_str().unwrap(), &[]).unwrap();
        assert_eq!(file.summary().records, 3);
    }

    #[test]
    fn errors_advise_no_dataset_option() {
        assert_eq!(
            without_options("several sheets; select one with --sheet"),
            "several sheets; edit the public rows to match the models' inputs"
        );
        assert_eq!(without_options("empty; add rows"), "empty; add rows");
    }
}
