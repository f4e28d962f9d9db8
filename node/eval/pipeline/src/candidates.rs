//! Evaluates models that a search found for a dataset: none was chosen by the user, so one that fails stops no other.

use std::cmp::Reverse;
use std::path::{Path, PathBuf};

use fieldmark_fl::registry::Kind;
use fieldmark_node_data::{
    KeyThreshold, ReadOptions, alike, detect_kind, has_encoded_images, has_query_columns, usual_column_names,
};
use fieldmark_prediction::{Signature, Takes};
use fieldmark_results::{CommandError, Evaluated};

use crate::data::{FileLabel, shared_label};
use crate::evaluate::{Request, evaluate};
use crate::host::{Context, Host, absolute, is_image};
use crate::models::Models;

/// The records on which a model is tried alone, after the models have failed together.
const TRIAL_RECORDS: u32 = 256;
/// Names that mark a column of texts.
const TEXT_NAMES: [&str; 8] = [
    "text", "sentence", "review", "message", "comment", "content", "body", "tweet",
];

/// What the header or the kind of a dataset shows.
#[derive(Debug, Default)]
pub struct Outline {
    /// The columns, without a stated label column.
    pub columns: Vec<String>,
    /// The stated label column, if the header has it.
    pub label: Option<String>,
    pub has_texts: bool,
    pub has_images: bool,
    /// The structured kind whose layout it has.
    pub kind: Option<Kind>,
}

impl Outline {
    /// Of a table with these columns, after renaming.
    #[must_use]
    pub fn of_columns(mut columns: Vec<String>, options: &ReadOptions) -> Self {
        let is_label = |column: &mut String| options.label.as_ref().is_some_and(|label| alike(column, label));
        let label = columns.extract_if(.., is_label).last();
        let is_text = |column: &String| TEXT_NAMES.iter().any(|name| alike(column, name));
        Self {
            has_texts: options.text.is_some() || columns.iter().any(is_text),
            has_images: false,
            kind: has_query_columns(&columns).then_some(Kind::Retrieval),
            columns,
            label,
        }
    }
}

/// The outline of a registered dataset or a path. Only its format has an influence on it, no value of a record, and of JSON only the
/// keys that exceed the node's [`KeyThreshold`].
///
/// # Errors
/// It does not exist, or is neither a table nor images.
pub fn outline(host: &dyn Host, name: &str, stated: &ReadOptions) -> anyhow::Result<Outline> {
    let (path, options): (PathBuf, _) = match host.dataset(name)? {
        Some(dataset) => (dataset.path, dataset.options),
        None => (absolute(Path::new(name))?, stated.clone()),
    };
    if let kind @ Some(_) = detect_kind(&path, &options) {
        return Ok(Outline {
            kind,
            ..Outline::default()
        });
    }
    if is_image(&path) || has_encoded_images(&path, &options) {
        return Ok(Outline {
            has_images: true,
            ..Outline::default()
        });
    }
    let columns = usual_column_names(&path, &options, KeyThreshold::secret(&host.secret()));
    if columns.is_empty() {
        // The reader knows why.
        let cause = fieldmark_node_data::open_with(&path, &options)
            .err()
            .map(|error| error.to_string());
        let cause = cause.unwrap_or_else(|| format!("{name} has neither named columns nor image files"));
        return Err(CommandError::new("invalid", cause).into());
    }
    Ok(Outline::of_columns(columns, &options))
}

/// The result for the models of a request that could be scored.
#[derive(Debug, Default)]
pub struct Ranking {
    /// Absent if none could be.
    pub found: Option<Evaluated>,
    /// The other models, each with the reason.
    pub failed: Vec<(String, String)>,
    /// Whether the data has no labels, so that none could be.
    pub lacks_labels: bool,
}

/// Evaluates the models together. If that fails, it leaves out those that fail alone, and then those that cannot be compared with
/// the ones before them. All are scored against the same label column.
///
/// # Errors
/// `usage` if several columns could be the label.
pub fn rank(host: &Context, request: &Request) -> anyhow::Result<Ranking> {
    let mut ranking = Ranking::default();
    let error = match evaluate(host, request) {
        Ok(outcome) => {
            ranking.found = Some(outcome.found);
            return Ok(ranking);
        }
        Err(error) => error,
    };
    let mut request = request.clone();
    let signatures = readable(host, &mut request.models, &mut ranking.failed);
    let signatures = Vec::from_iter(&signatures);
    if request.reading.label.is_none() && !signatures.is_empty() && host.dataset(request.data())?.is_none() {
        let label = shared_label((request.data(), &request.reading), &signatures);
        match label.map_err(offer_no_labels)? {
            FileLabel::Guessed(label, note) => {
                request.reading.label = Some(label);
                request.reading.guesses_label = true;
                request.sample.notes.extend(note);
            }
            FileLabel::Absent => ranking.lacks_labels = true,
            FileLabel::Evident => ranking.lacks_labels = are_unlabelled_images(host, &request, &signatures),
        }
    }
    if !ranking.lacks_labels {
        // Nothing has changed if one model has failed alone.
        let known = (request.models.len() == 1 && ranking.failed.is_empty()).then_some(error);
        leave_out_failures(host, &request, known, &mut ranking);
        explain_regressors(&request.models, &signatures, &mut ranking.failed);
    }
    Ok(ranking)
}

/// Several columns can look like the label in a file that has none.
fn offer_no_labels(error: anyhow::Error) -> anyhow::Error {
    match error.downcast::<CommandError>() {
        Ok(error) if error.code == "usage" => {
            CommandError::usage(format!("{error}; if the data has no labels, pass --target none")).into()
        }
        Ok(error) => error.into(),
        Err(error) => error,
    }
}

/// Replaces the reason of each regressor that was left out beside scored classifiers. Its own error would blame the labels.
fn explain_regressors(models: &[String], signatures: &[&Signature], failed: &mut [(String, String)]) {
    let of_task = |task| {
        let all = models.iter().zip(signatures);
        Vec::from_iter(
            all.filter(|(_, model)| model.task() == Some(task))
                .map(|(name, _)| name),
        )
    };
    let is_scored = |name: &&String| failed.iter().all(|(other, _)| other != *name);
    if !of_task("tabular-classification").iter().any(is_scored) {
        return;
    }
    let regressors = of_task("tabular-regression");
    for (_, reason) in failed.iter_mut().filter(|(name, _)| regressors.contains(&name)) {
        "a regressor cannot be compared with classifiers".clone_into(reason);
    }
}

/// The signatures of the models whose packages can be read; the others are moved to `failed`. Those with the most common task come
/// first, because only models of one task can be compared.
fn readable(host: &Context, models: &mut Vec<String>, failed: &mut Vec<(String, String)>) -> Vec<Signature> {
    let spinner = host.spinner("loading the models");
    let mut found = Vec::new();
    for name in models.drain(..) {
        match Models::find(host, std::slice::from_ref(&name), &spinner) {
            Ok(model) => found.extend(model.signatures().pop().map(|own| (name, own.clone()))),
            Err(error) => failed.push((name, format!("{error:#}"))),
        }
    }
    spinner.finish_and_clear();
    let tasks = Vec::from_iter(found.iter().map(|(_, model)| model.task()));
    found
        .sort_by_cached_key(|(_, model)| Reverse(tasks.iter().filter(|task| **task == model.task()).count()));
    let signatures;
    (*models, signatures) = found.into_iter().unzip();
    signatures
}

/// Evaluates as many of the models together as possible. `known` is the error of the only one.
fn leave_out_failures(
    host: &Context,
    request: &Request,
    known: Option<anyhow::Error>,
    ranking: &mut Ranking,
) {
    let run = |models: &[String], limit: Option<u32>| {
        let models = models.to_vec();
        let request = Request {
            models,
            limit,
            ..request.clone()
        };
        evaluate(host, &request).map(|outcome| outcome.found)
    };
    let mut kept = request.models.clone();
    let mut together = known.map(Err);
    for (is_alone, limit) in [
        (true, Some(TRIAL_RECORDS)),
        (false, Some(TRIAL_RECORDS)),
        (false, None),
    ] {
        if kept.len() < 2 || matches!(together, Some(Ok(_))) {
            break;
        }
        let tried = std::mem::take(&mut kept);
        for model in &tried {
            kept.push(model.clone());
            let models = if is_alone {
                std::slice::from_ref(model)
            } else {
                &kept
            };
            if let Err(error) = run(models, limit) {
                ranking
                    .failed
                    .extend(kept.pop().map(|model| (model, format!("{error:#}"))));
            }
        }
        if !kept.is_empty() && (together.is_none() || kept.len() < tried.len()) {
            together = Some(run(&kept, None));
        }
    }
    match together.or_else(|| (!kept.is_empty()).then(|| run(&kept, None))) {
        Some(Ok(found)) => ranking.found = Some(found),
        Some(Err(error)) => ranking
            .failed
            .extend(kept.into_iter().map(|model| (model, format!("{error:#}")))),
        None => {}
    }
}

fn are_unlabelled_images(host: &Context, request: &Request, models: &[&Signature]) -> bool {
    let open = |model| crate::unlabelled::open(&**host, (request.data(), &request.reading), model).ok();
    let mut of_images = models
        .iter()
        .copied()
        .filter(|model| model.takes() == Takes::Images);
    of_images.find_map(open).is_some_and(|opened| !opened.has_labels)
}
