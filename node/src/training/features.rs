//! Features of records: a backbone's vectors, projected by the head of a campaign's base release. For a last layer they are
//! its inputs. For the correction of a table model they are a row's cells and that model's prediction. They are computed once for each record and cached as private data.
//!
//! The functions here are for commands, and run the backbone in trusted mode. In isolated mode, the node computes the features itself
//! (`private_eval/cached.rs`).

mod base;
mod batched;
mod cache;
mod extractor;
mod gain;
mod record;
pub(crate) mod structured;

use std::collections::BTreeMap;
use std::path::Path;

use anyhow::Context as _;
use fieldmark_api::challenges::Mode;
use fieldmark_fl::head::Example;
use fieldmark_node_core::io::{CommandError, Dataset};
use fieldmark_node_core::series::contributor;
use fieldmark_node_data::{DataKind, DatasetFile, Source, Target, View};
use fieldmark_pipeline::models::{Models, Outputs};
use fieldmark_pipeline::{Candidate, Context, Entrant, Predicted};
use fieldmark_prediction::{DatasetSchema, LabelRules, Preparation, Signature};
use fieldmark_protocol::campaign::Campaign;
use fieldmark_protocol::task::Extra;
use fieldmark_serving::Model;

use crate::datasets::sample::Drawn;
use crate::home::Home;

pub(crate) use base::{Base, Trainable, read_head, replay};
pub(crate) use batched::Batched;
pub(crate) use cache::{Cache, Stamp, corpus_directory, keep_only};
pub(crate) use extractor::{Extractor, rows, softmax};
pub(crate) use gain::Scores;
pub use gain::{OwnGain, OwnMetric, own_gain};
pub(crate) use record::{Record, Vectors, fit};

/// The slice of records that are not part of a dataset.
const OWN_SLICE: &str = "clean";

/// The backbone's vectors for one record.
#[derive(Debug, Clone, PartialEq)]
pub struct Row {
    /// One for each slice that the record has; empty if the backbone failed on it.
    pub views: Vec<Vec<f32>>,
    /// Its label, as the dataset writes it.
    pub target: Target,
    /// Whether a campaign would hold it out from training.
    pub held_out: bool,
}

impl Row {
    fn new(source: &Source, vectors: Vectors) -> Self {
        Self {
            views: vectors.views.into_iter().flatten().collect(),
            target: source.target.clone(),
            held_out: vectors.held_out,
        }
    }
}

/// The features of a dataset for one campaign.
#[derive(Debug, Clone, Default)]
pub struct Features {
    /// The records that are trained on.
    pub training: Vec<Example>,
    /// The records of the comparison.
    pub held_out: Vec<Example>,
    /// Records with a view on which the backbone failed.
    pub failed: u64,
    /// Records whose label is not a class of the base release.
    pub unknown_labels: u64,
    /// Notes for the owner of the data.
    pub notes: Vec<String>,
}

impl Features {
    fn new(records: Vec<Record>, notes: Vec<String>) -> Self {
        let mut features = Self {
            notes,
            ..Self::default()
        };
        for record in records {
            features.failed += u64::from(record.has_failed());
            features.unknown_labels += u64::from(record.label.is_none());
            if record.held_out {
                features.held_out.push(record.into_example());
            } else {
                features.training.push(record.into_example());
            }
        }
        features
    }
}

/// Runs a backbone on the views of a file in these slices, and shows the progress. A `limit` selects evenly spaced records. Returns
/// the rows, and notes for the user.
///
/// # Errors
/// The model is not found, outputs no vector, does not fit the data, or fails on every record.
pub fn vectors(
    host: &Context,
    model: &str,
    file: &DatasetFile,
    slices: &[String],
    limit: Option<usize>,
) -> anyhow::Result<(Vec<Row>, Vec<String>)> {
    let name = file.path().file_name().unwrap_or_default().to_string_lossy();
    let limit = limit.map(|limit| u32::try_from(limit).unwrap_or(u32::MAX));
    let extra = Extra::default();
    let batched = Batched::public((&name, file), (slices, &extra), limit, host.secret());
    let (models, checkpoints) = (backbone(host, model)?, host.cache().ok());
    batched.with_progress(host, &models, checkpoints.as_deref(), Row::new)
}

/// The same in the node, with a loaded backbone and the slices of the file.
pub(crate) async fn of_file(
    entrant: &Entrant,
    file: &DatasetFile,
    limit: u32,
    secret: [u8; 32],
) -> Result<Vec<Row>, CommandError> {
    let (name, extra) = (file.path().to_string_lossy(), Extra::default());
    let batched = Batched::public(
        (&name, file),
        (&file.summary().file_slices, &extra),
        Some(limit),
        secret,
    );
    Ok(batched.run(entrant, None, &|_| {}, Row::new).await?.0)
}

/// The backbone's vector for each text; `None` if the model does not take a single text as its input.
///
/// # Errors
/// The model is not found, outputs no vector, or fails.
pub fn text_vectors(host: &Context, model: &str, texts: &[String]) -> anyhow::Result<Option<Vec<Vec<f32>>>> {
    let schema = DatasetSchema {
        kind: DataKind::Texts,
        columns: Vec::new(),
        words: Vec::new(),
        prose: None,
        pair: None,
        image: None,
        range: None,
    };
    let models = backbone(host, model)?;
    let takes_texts = |signature: &Signature| Preparation::new(signature, &schema).is_ok();
    if !models.signatures().into_iter().all(takes_texts) {
        return Ok(None);
    }
    let source = |(at, text): (usize, &String)| unlabelled(at, View::Text(text.clone()));
    let sources = texts.iter().enumerate().map(source).collect();
    let run = async |entrants: &[Entrant]| -> Result<Vec<Vec<f32>>, CommandError> {
        let entrant = batched::only(entrants)?;
        vectors_of(
            &entrant.model,
            &entrant.signature,
            ("class names", &schema),
            sources,
        )
        .await
    };
    models.ask(run).map(Some)
}

/// A record that is not part of a dataset.
pub(crate) fn unlabelled(number: usize, view: View) -> Source {
    Source {
        person: None,
        record_id: number.to_string(),
        target: Target::Class(String::new()),
        group: None,
        attributes: BTreeMap::new(),
        views: [(OWN_SLICE.into(), view)].into_iter().collect(),
    }
}

/// A backbone's vector for each such record; an empty one where it fails.
pub(crate) async fn vectors_of(
    model: &Model,
    signature: &Signature,
    data: (&str, &DatasetSchema),
    sources: Vec<Source>,
) -> Result<Vec<Vec<f32>>, CommandError> {
    vectors_with(Candidate::new(fit(signature, data)?, model.clone()), sources).await
}

/// The same with any decoder of vectors.
pub(crate) async fn vectors_with(
    candidate: Candidate,
    sources: Vec<Source>,
) -> Result<Vec<Vec<f32>>, CommandError> {
    let candidates = [candidate];
    let predicted = Predicted::new(&candidates, &[OWN_SLICE.to_owned()], sources, &|_| {}).await?;
    let outputs = predicted.records().flat_map(|(_, outputs)| outputs);
    Ok(outputs
        .map(|output| record::vector(output.as_ref().map(|output| &output.prediction)))
        .collect())
}

/// The features with which a node takes part in a head campaign in trusted mode. They are computed and cached in the data directory
/// `home`, unless that was already done in trusted mode.
///
/// # Errors
/// The dataset does not fit the campaign or has changed, or the cache cannot be written.
pub fn for_join(
    host: &Context,
    home: &Path,
    campaign: &Campaign,
    (dataset, drawn): (&Dataset, Option<Drawn<'_>>),
) -> anyhow::Result<Features> {
    let (records, notes) = cached_or_computed(host, home, campaign, (dataset, drawn), &[Mode::Trusted])?;
    Ok(Features::new(records, notes))
}

/// The records for refitting, in the order of the file, and notes: those cached in either mode, or else as [`for_join`].
///
/// # Errors
/// As [`for_join`], or the backbone fails on every record.
pub(super) fn for_refit(
    host: &Context,
    home: &Path,
    campaign: &Campaign,
    dataset: &Dataset,
) -> anyhow::Result<(Vec<Record>, Vec<String>)> {
    cached_or_computed(
        host,
        home,
        campaign,
        (dataset, None),
        &[Mode::Trusted, Mode::Isolated],
    )
}

/// Reads the first cache of these modes that exists, or fills that of trusted mode.
fn cached_or_computed(
    host: &Context,
    home: &Path,
    campaign: &Campaign,
    (dataset, drawn): (&Dataset, Option<Drawn<'_>>),
    modes: &[Mode],
) -> anyhow::Result<(Vec<Record>, Vec<String>)> {
    let Some(id) = campaign.base().filter(|_| campaign.kind().caches_outputs()) else {
        let message = format!(
            "campaign '{}' trains parameters inside a TorchScript model, not a head, so it has no features",
            campaign.name()
        );
        return Err(CommandError::new("invalid", message).into());
    };
    let statistics = &campaign.round.statistics;
    let required = campaign
        .method
        .improvement()
        .map_or(statistics.slices.as_slice(), |_| &[]);
    contributor::measurable((required, &statistics.extra), &dataset.declaration())?;
    let models = match campaign.kind().is_table() {
        true => whole(host, &id.to_string())?,
        false if statistics.extra.structure().is_some() => {
            whole(host, &id.to_string())?.with_outputs(Outputs::Features)
        }
        false => backbone(host, &id.to_string())?,
    };
    let (_, folder, release) = models.first().context("the base release was not found")?;
    let store = Home::open(home)?.snapshot()?;
    let base = Base::of(
        campaign,
        release,
        &|path| Some(folder.join(path)),
        (&*store, dataset),
    )?;
    drop(store);

    let spinner = host.spinner(&format!("reading {}", dataset.name));
    let stamp = Stamp::new(dataset, None);
    let file = crate::datasets::open(home, dataset);
    spinner.finish_and_clear();
    let mut file = file?;
    let cache = |mode: Mode| {
        let whole = Cache::new(home, &base, dataset, mode);
        drawn.iter().fold(whole, |whole, drawn| {
            whole.of_sample(drawn.sample, drawn.admission)
        })
    };
    if let Some((before, records)) = modes.iter().find_map(|mode| cache(*mode).read()) {
        // The file's content was just checked, so only its modification time can differ.
        if before.step.is_none() && before != stamp {
            cache(Mode::Trusted).write(stamp, &records)?;
        }
        return Ok((records, Vec::new()));
    }
    if let Some(drawn) = drawn {
        let (records, _) = drawn.records(
            &file.roster(&host.secret())?,
            dataset,
            base.records_each(&dataset.declaration()) as usize,
        )?;
        file = file.restricted_to(records);
    }
    let mut batched = Batched::registered(dataset, &file, &base, host.secret());
    batched.is_reported = modes == [Mode::Trusted];
    batched.corpus_cache = file
        .corpus()
        .map(|_| corpus_directory(home, dataset))
        .transpose()?;
    let checkpoints = cache(Mode::Trusted).checkpoints();
    let (records, notes) = batched.with_progress(host, &models, Some(&checkpoints), |source, vectors| {
        base.record(source, &vectors, LabelRules::of(file.reading()))
    })?;
    cache(Mode::Trusted).write(stamp, &records)?;
    Ok((records, notes))
}

/// A model that outputs its backbone's vector.
fn backbone(host: &Context, model: &str) -> anyhow::Result<Models> {
    Ok(whole(host, model)?.with_outputs(Outputs::Vector))
}

/// A model on a GPU or on all cores.
fn whole(host: &Context, model: &str) -> anyhow::Result<Models> {
    let spinner = host.spinner("loading the model");
    let models = Models::find(host, &[model.to_owned()], &spinner);
    spinner.finish_and_clear();
    Ok(models?.on_gpus().on_all_cores())
}
