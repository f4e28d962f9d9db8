//! Prepares a run on structured targets: which kind it is, and what each model ranks.

use std::path::Path;

use fieldmark_fl::registry::{Definition, Kind, KindInfo, STRUCTURED};
use fieldmark_node_data::{DatasetFile, ReadOptions, TargetKind, detect_kind, has_layout, open_with};
use fieldmark_prediction::{Decoder, Embedder, Settings, Signature};
use fieldmark_results::CommandError;

use crate::binding::Binding;
use crate::host::{Host, invalid};
use crate::observer::Observer;
use crate::packaged::{Entrant, Run};
use crate::runner::Fit;

/// The passages of a corpus that a reranker gets for each query by default, as in BEIR.
const CANDIDATES: u32 = 100;

/// The options of `evaluate` for structured kinds.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct KindOptions {
    /// The types that count; by default those that the dataset declares, or else all.
    pub types: Vec<String>,
    /// The name of a normaliser of transcripts.
    pub normaliser: Option<String>,
    /// The spoken language.
    pub language: Option<String>,
    /// The passages of a corpus that a reranker gets for each query.
    pub candidates: Option<u32>,
    /// Replaces the query prompt of every embedding model.
    pub query_prompt: Option<String>,
    /// Replaces the document prompt of every embedding model.
    pub document_prompt: Option<String>,
}

/// The structured kind that a dataset states or shows, or else the one that fits both its columns and all of these models.
pub(crate) fn kind_of(
    host: &dyn Host,
    (name, options): (&str, &ReadOptions),
    models: &[&Signature],
) -> Option<Kind> {
    if let Ok(Some(dataset)) = host.dataset(name) {
        return dataset.options.target.kind();
    }
    // A similarity regressor looks like a reranker, so only the names of the columns distinguish their data.
    let by_name = ReadOptions {
        text: None,
        text_pair: None,
        ..options.clone()
    };
    let path = Path::new(name);
    let fits = |info: &&KindInfo| {
        let is_of_kind = |model: &&Signature| {
            (info.output.is_some() || model.labels.is_empty()) && has_kind(model, info.kind)
        };
        let is_certain = info.output.is_some() || models.iter().any(|model| embeds(model));
        models.iter().all(is_of_kind)
            && has_layout(path, if is_certain { options } else { &by_name }, info.kind)
    };
    let is_open = options.target == TargetKind::Class && !models.is_empty();
    detect_kind(path, options).or_else(|| Some(STRUCTURED.iter().filter(|_| is_open).find(fits)?.kind))
}

pub(crate) fn has_kind(model: &Signature, kind: Kind) -> bool {
    Decoder::of_kind(kind, model, Settings::default()).is_ok()
}

pub(crate) fn embeds(model: &Signature) -> bool {
    Embedder::new(model).is_some()
}

/// Refuses a dataset of a structured kind, for the commands that need classes or numbers.
///
/// # Errors
/// `usage` if there is a `kind`.
pub fn refuse_structured(dataset: &str, kind: Option<Kind>) -> Result<(), CommandError> {
    kind.and_then(Kind::structured).map_or(Ok(()), |info| {
        Err(CommandError::usage(format!(
            "'{dataset}' has the target '{}', which this command does not support; use data with classes or numbers, or see \
             docs/guides/model-kinds.md",
            info.name
        )))
    })
}

/// The name of the per-record score in a predictions file. Unless its mean is a metric, it starts with the name of the kind.
pub(crate) fn score_name(kind: Kind, model: &Signature) -> Option<String> {
    let score = Decoder::of_kind(kind, model, Settings::default())
        .ok()?
        .score_name();
    Some(match Definition::named(score) {
        Some(metric) => metric.name.to_owned(),
        None => format!("{}/{score}", kind.structured()?.name),
    })
}

/// Refuses to average a score of [`score_name`] whose mean is not a metric.
pub(crate) fn check_mean(score: &str) -> Result<(), CommandError> {
    let prefix = score.split_once('/').map(|(kind, _)| kind);
    STRUCTURED.iter().find(|info| Some(info.name) == prefix).map_or(Ok(()), |info| {
        Err(CommandError::usage(format!(
            "--scores cannot compare these predictions: {} is not the mean of their per-record scores; evaluate the models together",
            info.metric.title
        )))
    })
}

/// Fits models to a dataset of any kind. If it has a corpus, embedding models index it, and `file` gets candidates for rerankers.
pub(crate) async fn fit(
    entrants: &[Entrant],
    (name, mut file): (&str, DatasetFile),
    run: &Run,
    binding: &Binding,
) -> Result<(DatasetFile, Vec<Fit>, Option<Observer>), CommandError> {
    let signatures = Vec::from_iter(entrants.iter().map(|entrant| &*entrant.signature));
    let Some(kind) = file.summary().target.kind() else {
        let weight = run.weight.as_ref();
        let fitted = Observer::fit_weighted(&signatures, (name, &file), binding, &run.metrics, weight);
        return fitted.map(|(fits, observer)| (file, fits, observer));
    };
    let settings = |corpus| Settings {
        types: run.kinds.types.clone(),
        normaliser: run.kinds.normaliser.clone(),
        language: run.kinds.language.clone(),
        threshold: run.metrics.threshold,
        corpus,
    };
    // All models and options are checked before the slow work begins.
    let fits = signatures
        .iter()
        .map(|model| Fit::structured(model, (name, &file), kind, settings(None)));
    let fits = fits.collect::<Result<_, _>>()?;
    let (mut fits, observer) = Observer::new(fits, &signatures, &file, &run.metrics, None)?;
    let Some(corpus) = file.corpus() else {
        return Ok((file, fits, observer));
    };
    let count = run
        .kinds
        .candidates
        .or(file.reading().candidates)
        .unwrap_or(CANDIDATES);
    let bar = run.bar.clone().unwrap_or_else(indicatif::ProgressBar::hidden);
    let (message, records) = (bar.message(), bar.length().unwrap_or(0));
    let restart = |message: String, length: u64| {
        bar.set_message(message);
        bar.set_length(length);
        bar.reset();
    };
    if file.reading().candidates != Some(count) && !signatures.iter().all(|model| embeds(model)) {
        let (path, options) = (
            file.path().to_owned(),
            ReadOptions {
                candidates: Some(count),
                ..file.reading().clone()
            },
        );
        file = tokio::task::spawn_blocking(move || open_with(&path, &options).map_err(invalid))
            .await
            .map_err(invalid)??;
    }
    let cache = run
        .cache
        .as_ref()
        .map(|(root, may_reuse)| (root.as_path(), *may_reuse));
    for (fit, entrant) in fits.iter_mut().zip(entrants) {
        restart(format!("embedding the corpus with {}", fit.name), corpus.count);
        if let Some(indexed) = entrant
            .index(&corpus, cache, &|done| bar.inc(done as u64))
            .await?
        {
            *fit = Fit::structured(
                &entrant.signature,
                (name, &file),
                kind,
                settings(Some(indexed.index)),
            )?;
            fit.notes.push(indexed.note);
        } else {
            fit.notes.push(format!("{} reranks the top {count} BM25 candidates of each query (--candidates); other relevant passages count as missed", fit.name));
        }
    }
    restart(message, records);
    Ok((file, fits, observer))
}
