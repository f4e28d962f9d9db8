//! One run of `fieldmark evaluate`: picks a predictor for each model, and joins their results.

use std::path::PathBuf;

use fieldmark_eval::{LabelMargins, RunInfo, Samples, Scored, WorstRecord, ranking_metric};
use fieldmark_imports::PredictionsWriter;
use fieldmark_node_data::{DatasetFile, ReadOptions, TargetKind};
use fieldmark_prediction::Signature;
use fieldmark_providers::Kept;
use fieldmark_results::{CommandError, DataRefusal, Evaluated, MetricOptions, Sample};
use fieldmark_scorers::{ABSOLUTE_ERROR, ACCURACY};

use crate::Fact;
use crate::host::{Context, Host, invalid};
use crate::language::{self, Data, ServerModel};
use crate::models::Models;
use crate::packaged::{Run, Sink, compare_in_detail};
use crate::reading::Selection;
use crate::samples::SampleObserver;
use crate::sites::SiteColumn;
use crate::structured::{self, KindOptions, embeds};
use crate::weights::{self, WeightColumn};

/// The directories of cached responses and of checkpoints, in the host's cache.
pub(crate) const RESPONSES: &str = "answers";
pub(crate) const CHECKPOINTS: &str = "checkpoints";

/// What to evaluate.
#[derive(Debug, Clone, Default)]
pub struct Request {
    /// Releases, paths, or names of models on a server.
    pub models: Vec<String>,
    /// A registered dataset or a path; `None` if the task brings its own records.
    pub dataset: Option<String>,
    /// The name of the dataset in the result, if it is not that.
    pub name: Option<String>,
    /// What the caller knows about the rows.
    pub sample: Sample,
    /// The label check, if the dataset is recorded traffic.
    pub labels: Option<LabelMargins>,
    /// How a file is read.
    pub reading: ReadOptions,
    /// The model for which the dataset's numbers were already preprocessed, if it is recorded traffic.
    pub preprocessed_for: Option<Signature>,
    /// Whether the dataset's texts are complete prompts and its labels free text, as in the traffic of a model without labels.
    pub is_free_text: bool,
    /// Whether the dataset is recorded traffic with a column of chats, whose stored requests are sent as they are.
    pub replays_chats: bool,
    /// The ranking metric, the positive class and the threshold.
    pub metrics: MetricOptions,
    /// The column that names each record's site. It applies to packaged models and to `scores`.
    pub site: Option<String>,
    /// The column with sampling weights, for packaged models and for `scores`.
    pub weight: Option<String>,
    /// The public examples from which topics are made, for packaged models.
    pub topics: Option<PathBuf>,
    /// The options of structured kinds.
    pub kinds: KindOptions,
    /// Whether [`Samples::worst`] is wanted.
    pub wants_worst: bool,
    /// Most records to evaluate.
    pub limit: Option<u32>,
    /// Whether responses and checkpoints of earlier runs are ignored.
    pub ignores_cache: bool,
    /// Where to write the per-record results.
    pub predictions: Option<PathBuf>,
    /// Whether [`Outcome::samples`] is wanted even if all models are packaged.
    pub wants_samples: bool,
    /// Result files of other tools, to compare instead of running models.
    pub scores: Option<(Vec<PathBuf>, fieldmark_imports::Options)>,
    /// Settings for language models.
    pub prompting: Prompting,
}

/// How language models are prompted.
#[derive(Debug, Clone, Default)]
pub struct Prompting {
    /// Task files; without any, the task is inferred from the data.
    pub tasks: Vec<PathBuf>,
    /// URLs of servers; without any, local servers are looked for.
    pub endpoints: Vec<String>,
    /// Other hosts that may receive records.
    pub send_data_to: Vec<String>,
    /// The environment variable with the API key, if it is not the usual one.
    pub api_key_variable: Option<String>,
    /// The model that grades rubrics.
    pub judge: Option<String>,
    /// How often each prompt is sent; 0 counts as 1.
    pub repeat: u32,
    /// Concurrent requests per server.
    pub concurrency: Option<usize>,
    /// Prices, as `--price` takes them.
    pub prices: Vec<String>,
}

impl Request {
    /// The name of the dataset; empty if a task brings its own records.
    pub(crate) fn data(&self) -> &str {
        self.dataset.as_deref().unwrap_or_default()
    }

    /// What the result on some per-record results states about this run.
    pub(crate) fn info(&self, dataset: &str, samples: &Samples) -> RunInfo {
        RunInfo {
            dataset: self.name.as_deref().unwrap_or(dataset).to_owned(),
            is_metric_requested: self.metrics.metric.is_some(),
            models: crate::stored::model_infos(samples),
            ..RunInfo::default()
        }
    }
}

/// The result of a run.
#[derive(Debug, Default)]
pub struct Outcome {
    /// The verdict.
    pub found: Evaluated,
    /// Per-record results. If all models are packaged: empty, or with [`Request::wants_samples`] the rows on which they disagree.
    pub samples: Samples,
    /// Why a model is missing from the result.
    pub failed: Option<anyhow::Error>,
}

/// Whether no model is prompted: all run in Fieldmark's runners, or embed texts on a server.
///
/// # Errors
/// `usage` for an option that applies to none of them.
pub fn is_packaged(host: &dyn Host, request: &Request) -> anyhow::Result<bool> {
    Ok(!request.models.is_empty() && language::partition(host, request)?.0.is_empty())
}

/// Evaluates the models on the same records.
///
/// # Errors
/// Models or data are not found or do not fit, or no model could be evaluated.
pub fn evaluate(host: &Context, request: &Request) -> anyhow::Result<Outcome> {
    weights::check_options(request)?;
    if request.topics.is_some() && (request.scores.is_some() || !is_packaged(&**host, request)?) {
        let message =
            "--topics does not apply to --scores or to language models that are prompted; remove it";
        return Err(CommandError::usage(message).into());
    }
    let outcome = if let Some((files, options)) = &request.scores {
        let (name, mut samples, metrics) = crate::scores::read(&**host, files, options, request)?;
        let info = request.info(&name, &samples);
        Outcome {
            found: crate::stored::analyse(&mut samples, &metrics, None, info)?,
            samples,
            failed: None,
        }
    } else {
        let (prompted, packaged) = language::partition(&**host, request)?;
        if prompted.is_empty() {
            return only_packaged(host, request);
        }
        if request.site.is_some() {
            let message = "--site does not apply to language models that are prompted; remove it, or define a --slice for each site";
            return Err(CommandError::usage(message).into());
        }
        if request.weight.is_some() {
            let what = "language models that are prompted; save their --predictions, add the weights to that file, and compare it with --scores";
            return Err(weights::refusal(what).into());
        }
        language::Models::check_names(host, request, &prompted)?;
        let data = Data::read(&**host, request)?;
        if request.metrics != MetricOptions::default() {
            let unanswered = Samples {
                models: prompted.clone(),
                ..data.samples()
            };
            SampleObserver::new(&unanswered, &request.metrics)?;
        }
        let models = language::Models::find(host, request, &prompted, data.judge(request)?)?;
        // Classifiers go first: they are fast, and may not fit the data.
        let classified = (!packaged.is_empty())
            .then(|| classified(host, request, &packaged, &data))
            .transpose()?;
        language::compared(&**host, request, &data, models, classified)?
    };
    if let Some(path) = &request.predictions {
        let mut writer = PredictionsWriter::of(path, &outcome.samples)?;
        for record in &outcome.samples.records {
            writer.push(record)?;
        }
        for record in &outcome.samples.unlabelled {
            writer.push_unlabelled(record)?;
        }
        writer.finish()?;
    }
    Ok(outcome)
}

/// Finds packaged models, and opens the data for them.
pub(crate) fn open(
    host: &Context,
    request: &Request,
    (names, reading): (&[String], &ReadOptions),
) -> anyhow::Result<(Models, DatasetFile, Sample)> {
    let servers = ServerModel::find(host, request, names)?;
    let spinner = host.spinner("loading the models");
    // Only Parquet records its types, and a pipe could not be opened twice.
    let path = host
        .dataset(request.data())?
        .map_or_else(|| request.data().into(), |data| data.path);
    let is_parquet = path
        .extension()
        .is_some_and(|extension| extension == "parquet" || extension == "pq");
    let table = (is_parquet || path.is_dir()).then(|| fieldmark_node_data::TableFile::new(&path, reading));
    let mut models = Models::beside(servers, host, names, table, &spinner)?
        .on_gpus()
        .on_all_cores();
    if reading.text_pair.is_some() {
        models.add_text_pair();
    }
    let mut reading = reading.clone();
    let kind = structured::kind_of(&**host, (request.data(), &reading), &models.signatures());
    if let Some(kind) = kind {
        models = models.for_structured(&request.kinds);
        if host.dataset(request.data())?.is_none() {
            reading.target = TargetKind::Structured(kind);
        }
    }
    if let Some(site) = &request.site
        && host.dataset(request.data())?.is_none()
    {
        SiteColumn::reserve(site, request.data().as_ref(), &mut reading, &models.signatures());
    }
    if let Some(weight) = &request.weight
        && host.dataset(request.data())?.is_none()
    {
        WeightColumn::reserve(weight, request.data().as_ref(), &mut reading);
    }
    if let Some(served) = &request.preprocessed_for {
        models
            .signatures()
            .iter()
            .try_for_each(|model| crate::data::check_preprocessing(served, model))?;
    }
    // `plan` applies or refuses them.
    reading.no_weight = true;
    spinner.set_message(format!("reading {}", request.data()));
    let (file, sample) = crate::data::open(&**host, (request.data(), &reading), &models.signatures())?;
    host.observe(&Fact::of_data(file.summary().kind));
    for model in models.signatures() {
        host.observe(&[
            (Fact::Structured, kind.is_some()),
            (Fact::Embeds, kind.is_some() && embeds(model)),
            (Fact::Reranks, file.corpus().is_some() && !embeds(model)),
        ]);
    }
    spinner.finish_and_clear();
    Ok((models, file, sample))
}

/// How packaged models are compared on an opened dataset, given what its reader says about it.
fn plan(
    host: &dyn Host,
    request: &Request,
    models: &Models,
    file: &DatasetFile,
    read: Sample,
    selection: Selection,
) -> anyhow::Result<Run> {
    let find = |site: &str| SiteColumn::find(site, (request.data(), file), &models.signatures());
    let site = request.site.as_deref().map(find).transpose()?;
    let find = |weight: &str| {
        WeightColumn::find(
            host,
            weight,
            (request.data(), file),
            &models.signatures(),
            &selection,
        )
    };
    let named = weights::column(host, request, file, &models.signatures())?;
    let weight = named.as_deref().map(find).transpose()?;
    if request.metrics.person_rows.is_some() && file.reading().person.is_none() {
        return Err(CommandError::from(DataRefusal::UncappedRows).into());
    }
    let topics = request.topics.as_deref().map(crate::read_topics).transpose()?;
    let (topics, note) = topics.unzip();
    note.iter().for_each(|note| host.note(note));
    let bar = host.records_bar(&format!("evaluating on {}", request.data()));
    bar.set_length(selection.count(usize::try_from(file.summary().records)?) as u64);
    let mut sample = request.sample.clone();
    sample.merge(read);
    if let Some(column) = named.filter(|_| request.weight.is_none()) {
        sample.notes.push(format!(
            "the results are weighted by '{column}'; for unweighted ones, pass --weight none"
        ));
    }
    let mut info = RunInfo::default();
    models
        .servers
        .iter()
        .for_each(|server| server.describe(&mut info, &mut sample));
    let run = Run {
        binding: None,
        facts: models.table_facts(),
        lineages: Vec::new(),
        sample,
        info,
        labels: request.labels.clone(),
        secret: host.secret(),
        metrics: request.metrics.clone(),
        site,
        weight,
        topics,
        selection,
        kinds: request.kinds.clone(),
        wants_worst: request.wants_worst,
        bar: Some(bar),
        cache: host.cache().ok().map(|cache| (cache, !request.ignores_cache)),
    };
    Ok(run.bound(file, &models.signatures()))
}

fn compare(
    request: &Request,
    models: &Models,
    file: DatasetFile,
    run: &Run,
    sink: Option<Sink<'_>>,
) -> anyhow::Result<(Evaluated, Vec<WorstRecord>)> {
    let name = request.name.as_deref().unwrap_or(request.data());
    let advance = |done| run.bar.iter().for_each(|bar| bar.inc(done as u64));
    let found = models
        .ask(async |entrants| Box::pin(compare_in_detail(entrants, (name, file), run, &advance, sink)).await);
    run.bar.iter().for_each(indicatif::ProgressBar::finish_and_clear);
    found
}

/// Per-record results are streamed, because there may be more than memory holds.
fn only_packaged(host: &Context, request: &Request) -> anyhow::Result<Outcome> {
    ranking_metric(&request.metrics)?;
    let (models, file, read) = open(host, request, (&request.models, &request.reading))?;
    let selection = Selection::limited(request.limit, usize::try_from(file.summary().records)?);
    let run = Run {
        lineages: models.lineages()?,
        ..plan(&**host, request, &models, &file, read, selection)?
    };
    let scorer = if file.summary().target == TargetKind::Value {
        &ABSOLUTE_ERROR
    } else {
        &ACCURACY
    };
    let own = file
        .summary()
        .target
        .kind()
        .and_then(|kind| structured::score_name(kind, models.signatures().first()?));
    let mut samples = Samples {
        models: models
            .signatures()
            .iter()
            .map(|model| model.title.clone())
            .collect(),
        metric: own.unwrap_or_else(|| scorer.name.to_owned()),
        sample: run.describe(&file, &models.signatures()),
        ..Samples::default()
    };
    let writer = request.predictions.as_ref();
    let mut writer = writer
        .map(|path| PredictionsWriter::of(path, &samples).map_err(invalid))
        .transpose()?;
    let wants_records = writer.is_some() || request.wants_samples;
    let mut sink = |record: Scored| {
        match (&mut writer, &record.truth) {
            (Some(writer), Some(_)) => writer.push(&record).map_err(invalid)?,
            (Some(writer), None) => writer.push_unlabelled(&record).map_err(invalid)?,
            (None, _) => {}
        }
        if request.wants_samples && *scorer != ABSOLUTE_ERROR && record.is_disputed() {
            samples.records.push(record);
        }
        Ok(())
    };
    let (found, worst) = compare(request, &models, file, &run, wants_records.then_some(&mut sink))?;
    writer.map(PredictionsWriter::finish).transpose()?;
    samples.worst = worst;
    Ok(Outcome {
        found,
        samples,
        failed: None,
    })
}

/// The results of packaged classifiers on the records that language models get, in the same order.
fn classified(
    host: &Context,
    request: &Request,
    names: &[String],
    data: &Data,
) -> anyhow::Result<language::Classified> {
    let refused = |why: &str| {
        let model = names.first().map_or("", String::as_str);
        CommandError::usage(format!(
            "'{model}' is not a text-generation model, and {why}; evaluate it separately"
        ))
    };
    let label = data
        .task
        .answer_column()
        .filter(|_| !data.task.label_names().is_empty() && request.dataset.is_some());
    let label =
        label.ok_or_else(|| refused("the language models' task is not to classify the rows of a table"))?;
    let mut reading = request.reading.clone();
    if host.dataset(request.data())?.is_none() {
        // Slices are evaluated on the task's records.
        (reading.label, reading.slices) = (Some(label.to_owned()), Vec::new());
    }
    let (models, file, read) = open(host, request, (names, &reading))?;
    let summary = file.summary();
    if summary.target != TargetKind::Class || [summary.records, summary.rows] != [data.table_rows as u64; 2] {
        return Err(refused("it does not read each row of the table as one record with a class").into());
    }
    let mut marks = vec![false; data.table_rows];
    data.rows
        .iter()
        .for_each(|row| marks.get_mut(*row).into_iter().for_each(|mark| *mark = true));
    let mut records = Vec::with_capacity(data.rows.len());
    let mut sink = |record| {
        records.push(record);
        Ok(())
    };
    let run = plan(
        &**host,
        request,
        &models,
        &file,
        read,
        Selection::Marked(marks.into()),
    )?;
    let (found, _) = compare(request, &models, file, &run, Some(&mut sink))?;
    // The results are in the order of the table.
    let mut order: Vec<usize> = (0..data.rows.len()).collect();
    order.sort_by_key(|at| data.rows.get(*at));
    let mut records: Vec<(usize, Scored)> = order.into_iter().zip(records).collect();
    records.sort_by_key(|(at, _)| *at);
    for ((_, own), record) in records.iter().zip(&data.records) {
        let cell = record
            .fields
            .get(label)
            .map(|cell| cell.as_str().map_or_else(|| cell.to_string(), str::to_owned));
        if !own
            .truth
            .as_deref()
            .zip(cell)
            .is_some_and(|(truth, cell)| is_same_label(truth, &cell))
        {
            return Err(refused(&format!(
                "it reads another label for record '{}' than the task does",
                record.id
            ))
            .into());
        }
    }
    Ok(language::Classified {
        models: found.models,
        records: records.into_iter().map(|(_, record)| record).collect(),
        // The joint analysis repeats the warnings that are not the reader's.
        sample: Sample {
            notes: found.conclusion.notes,
            ..run.sample
        },
    })
}

/// Whether two readers of one cell agree: one may write `1.0` as `1`, or `True` as `true`.
fn is_same_label(one: &str, other: &str) -> bool {
    let number = |text: &str| text.trim().replace(',', ".").parse::<f64>().ok();
    fieldmark_node_data::alike(one, other) || number(one).is_some_and(|one| Some(one) == number(other))
}

/// Deletes all cached responses and checkpoints. Returns the number of responses and their size in bytes.
///
/// # Errors
/// The cache cannot be read or deleted.
pub fn clear_caches(host: &dyn Host) -> anyhow::Result<(u64, u64)> {
    let cache = host.cache()?;
    if cache.join(CHECKPOINTS).exists() {
        std::fs::remove_dir_all(cache.join(CHECKPOINTS))?;
    }
    let forgotten = Kept::forget(&cache.join(RESPONSES))?;
    Ok((forgotten.answers, forgotten.bytes))
}
