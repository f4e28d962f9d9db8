//! Evaluates models that a search found for a dataset: none was chosen by the user, so one that fails stops no other.

use std::path::{Path, PathBuf};

use fieldmark_node_data::{ReadOptions, alike, column_names, has_encoded_images};
use fieldmark_results::{CommandError, Evaluated};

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
    pub columns: Vec<String>,
    pub has_texts: bool,
    pub has_images: bool,
    /// Whether the columns are the keys of JSON records, so that a single record can add one.
    pub is_from_records: bool,
}

/// The outline of a registered dataset or a path. No value of a record has an influence on it, but the keys of JSON records do.
///
/// # Errors
/// It does not exist, or is neither a table nor images.
pub fn outline(host: &dyn Host, name: &str, stated: &ReadOptions) -> anyhow::Result<Outline> {
    let (path, options): (PathBuf, _) = match host.dataset(name)? {
        Some(dataset) => (dataset.path, dataset.options),
        None => (absolute(Path::new(name))?, stated.clone()),
    };
    if is_image(&path) || has_encoded_images(&path, &options) {
        return Ok(Outline {
            has_images: true,
            ..Outline::default()
        });
    }
    let mut columns = Vec::from_iter(column_names(&path, &options));
    if columns.is_empty() {
        // The reader knows why.
        let cause = fieldmark_node_data::open_with(&path, &options)
            .err()
            .map(|error| error.to_string());
        let cause = cause.unwrap_or_else(|| format!("{name} has neither named columns nor image files"));
        return Err(CommandError::new("invalid", cause).into());
    }
    columns.retain(|column| options.label.as_ref().is_none_or(|label| !alike(column, label)));
    let is_text = |column: &String| TEXT_NAMES.iter().any(|name| alike(column, name));
    Ok(Outline {
        has_texts: options.text.is_some() || columns.iter().any(is_text),
        has_images: false,
        is_from_records: fieldmark_node_data::is_json(&path),
        columns,
    })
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
/// the ones before them.
#[must_use]
pub fn rank(host: &Context, request: &Request) -> Ranking {
    let run = |models: &[String], limit: Option<u32>| {
        let models = models.to_vec();
        evaluate(
            host,
            &Request {
                models,
                limit,
                ..request.clone()
            },
        )
        .map(|outcome| outcome.found)
    };
    let (mut kept, mut ranking) = (request.models.clone(), Ranking::default());
    let mut together = run(&kept, None);
    if together.is_err() && lacks_labels(host, request) {
        return Ranking {
            lacks_labels: true,
            ..ranking
        };
    }
    for (is_alone, limit) in [
        (true, Some(TRIAL_RECORDS)),
        (false, Some(TRIAL_RECORDS)),
        (false, None),
    ] {
        if together.is_ok() || kept.len() < 2 {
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
        if !kept.is_empty() && kept.len() < tried.len() {
            together = run(&kept, None);
        }
    }
    match together {
        Ok(found) => ranking.found = Some(found),
        Err(error) => ranking
            .failed
            .extend(kept.into_iter().map(|model| (model, format!("{error:#}")))),
    }
    ranking
}

/// Whether the data can be read only without labels, and none were named.
fn lacks_labels(host: &Context, request: &Request) -> bool {
    let is_unlabelled = |name: &String| -> anyhow::Result<bool> {
        let spinner = host.spinner("reading the data");
        let models = Models::find(host, std::slice::from_ref(name), &spinner)?;
        let open = |model| crate::unlabelled::open(&**host, (request.data(), &request.reading), model);
        let opened = models.signatures().pop().map(open).transpose();
        spinner.finish_and_clear();
        Ok(opened?.is_some_and(|opened| !opened.has_labels))
    };
    let mut verdicts = request.models.iter().filter_map(|name| is_unlabelled(name).ok());
    request.reading.label.is_none() && verdicts.next() == Some(true) && verdicts.all(|lacks| lacks)
}
