//! Rehearses the training of parameters inside a TorchScript model.

use std::path::Path;

use anyhow::Context as _;
use fieldmark_api::campaigns::CampaignSpec;
use fieldmark_node_data::{DatasetFile, Source as Record, TargetKind};
use fieldmark_package::{Package, Source as Files};
use fieldmark_pipeline::{Fact, Host, block_on};
use fieldmark_prediction::{DatasetSchema, Signature};
use fieldmark_protocol::campaign::Loss;
use fieldmark_protocol::release::next_version;
use fieldmark_results::CommandError;

use super::{Request, add_metric, data, least_epsilon};
use crate::training::invalid;
use crate::training::metric::Metric;
use crate::training::rehearsal::{self, Lab, Rehearsed};

/// The key of corrupted views. A node keeps its own secret; these views never leave this process.
const VIEWS: [u8; 32] = [1; 32];
/// Most training records of a rehearsal.
const RECORDS_MAX: usize = 300;
/// Most processes that compute gradients at a time.
const PROCESSES_MAX: usize = 8;

/// The results of a rehearsal.
#[derive(Debug)]
pub struct Forecast {
    pub metric: Metric,
    /// Training and held-out records.
    pub records: [usize; 2],
    pub parameters: usize,
    pub before: f64,
    /// The majority-class baseline.
    pub baseline: Option<f64>,
    pub rows: Vec<Row>,
    pub best: Row,
    /// The score of `best` with one hostile company.
    pub hostile: f64,
}

/// The best settings for one ε, and their score.
#[derive(Debug, Clone, Copy)]
pub struct Row {
    pub epsilon: f64,
    pub after: f64,
    pub plan: rehearsal::Plan,
}

/// Rehearses a request whose campaign comes from [`draft`]. Returns the campaign with the best settings, and its forecast.
///
/// # Errors
/// The data does not fit the model, or the model fails.
pub fn plan(
    host: &dyn Host,
    request: &Request,
    package: &Package,
    dataset: &Path,
) -> anyhow::Result<(CampaignSpec, Forecast)> {
    let mut spec = request.draft.clone();
    let spinner = host.spinner("reading the data");
    let (file, loss) = open(request, dataset)?;
    host.observe(&Fact::of_model(package.manifest()));
    host.observe(&Fact::of_data(file.summary().kind));
    let metric = Metric::of(None, loss == Loss::SquaredError);
    spec.slices.clone_from(&file.summary().slices);
    let schema = (DatasetSchema::of(&file), file.summary().labels.clone());
    let records: Vec<Record> = file.records_with(&VIEWS)?.collect::<Result<_, _>>()?;
    add_comparison(&mut spec, request, (package, loss, &records), host)?;
    spinner.set_message("starting the model");
    let builder = host.runners(&spinner)?;
    let rehearsed = async {
        let release = package.hash()?;
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        let rehearsed = Rehearsed {
            spec: builder.prepare(&release, Files::Folder(package.folder())).await?,
            signature: Signature::new(&release, Some(package.manifest())),
            part: &spec.train,
            loss,
            records_max: RECORDS_MAX,
            processes: cores.min(PROCESSES_MAX),
        };
        let lab = Lab::open(
            builder.config.clone(),
            rehearsed,
            schema,
            records,
            spec.slices.clone(),
        )
        .await?;
        spinner.finish_and_clear();
        rehearse(&lab, request, metric, host).await
    };
    let forecast = block_on(Box::pin(rehearsed))??;
    Ok((forecast.settings(spec), forecast))
}

/// Refuses a part that a campaign cannot train, without running the model. Returns its number of parameters.
pub fn check_trainable(package: &Package, part: &str) -> anyhow::Result<usize> {
    let (manifest, title) = (package.manifest(), package.title());
    let cause = if manifest.head.is_some() {
        format!("{title} has a head")
    } else if manifest.model.runtime.has_gradients() {
        let (_, values) = rehearsal::trainable(&package.folder().join(&manifest.model.artifact), part)?;
        return Ok(values.len());
    } else {
        format!("{title} uses the runtime '{}'", manifest.model.runtime)
    };
    Err(invalid(format!(
        "{cause}, and only parts of plain TorchScript models can be trained; plan without --train to train a head on its \
         features"
    )))
}

/// The campaign that trains `part` of a package, named after the model unless `name` is given.
pub fn draft(spec: CampaignSpec, package: &Package, part: &str, name: Option<String>) -> CampaignSpec {
    let model = &package.manifest().model;
    CampaignSpec {
        name: name.unwrap_or_else(|| format!("{}-in-the-field", model.name)),
        model: package.title(),
        train: part.to_owned(),
        version: next_version(&model.version),
        ..spec
    }
}

/// Adds the target range and the metric by which the result is compared.
fn add_comparison(
    spec: &mut CampaignSpec,
    request: &Request,
    (package, loss, records): (&Package, Loss, &[Record]),
    host: &dyn Host,
) -> anyhow::Result<()> {
    if loss == Loss::SquaredError && spec.target_range.is_none() {
        spec.target_range = Some(data::range_of(
            records.iter().filter_map(|record| record.target.value()),
        )?);
    }
    if add_metric(spec, request, &package.manifest().model.labels)?.is_some() {
        host.note("with --train, the metric and the threshold apply to the campaign's comparison, but not to this forecast");
    }
    Ok(())
}

/// Opens the labelled data, and selects the loss for its target.
fn open(request: &Request, path: &Path) -> anyhow::Result<(DatasetFile, Loss)> {
    let loss = match request.reading.target {
        TargetKind::Value => Loss::SquaredError,
        TargetKind::Text | TargetKind::None => {
            return Err(
                CommandError::usage("training needs labels; use --target class or --target value").into(),
            );
        }
        _ if request.draft.target_range.is_some() => {
            return Err(CommandError::usage("--target-range needs --target value").into());
        }
        _ => Loss::CrossEntropy,
    };
    let file = fieldmark_node_data::open_with(path, &request.reading)?;
    if let ([only], Loss::CrossEntropy) = (file.summary().labels.as_slice(), loss) {
        return Err(invalid(format!(
            "{}: every record has the label '{only}', so the model would learn to predict only that class; use data that \
             covers all classes",
            path.display()
        )));
    }
    Ok((file, loss))
}

async fn rehearse(lab: &Lab, request: &Request, metric: Metric, host: &dyn Host) -> anyhow::Result<Forecast> {
    let rounds = rehearsal::TUNING_ROUNDS * request.epsilons.len() as u64 + u64::from(rehearsal::ROUNDS);
    let bar = host.bar(rounds, "measuring gradients");
    bar.tick();
    let on_round = || bar.inc(1);
    let (before, clip) = (lab.score(lab.base()).await?, lab.clip().await?);
    let mut rows = Vec::new();
    for &epsilon in &request.epsilons {
        bar.set_message(format!("rehearsing rounds at ε = {epsilon}"));
        let untuned = rehearsal::Plan {
            companies: request.draft.companies,
            records: request.draft.records,
            aggregators: request.aggregators,
            privacy: Some((epsilon, request.draft.delta)),
            clip,
            learning_rate: 0.0,
            rounds: 0,
            hostile: 0,
            seed: 1,
        };
        let (plan, after) = lab.tuned(&untuned, &on_round).await?;
        rows.push(Row { epsilon, after, plan });
    }
    let best = least_epsilon(&rows, |row| (row.epsilon, metric.gain(row.after - before)));
    let best = *best.context("the rehearsal gave no finite score")?;
    bar.set_message("rehearsing rounds with one hostile company");
    let attacked = rehearsal::Plan {
        hostile: 1,
        ..best.plan
    };
    let hostile = lab.score(&lab.train(&attacked, &on_round).await?).await?;
    bar.finish_and_clear();
    Ok(Forecast {
        metric,
        records: lab.records(),
        parameters: lab.numbers(),
        before,
        baseline: lab.floor(),
        rows,
        best,
        hostile,
    })
}

impl Forecast {
    /// The campaign with the best settings.
    fn settings(&self, spec: CampaignSpec) -> CampaignSpec {
        let Row { epsilon, after, plan } = self.best;
        let scores = [self.before, after].map(|score| (score * 1e3).round() / 1e3);
        CampaignSpec {
            epsilon,
            rounds: plan.rounds,
            clip: plan.clip,
            learning_rate: plan.learning_rate,
            rehearsed: spec.target_range.is_none().then_some(scores),
            ..spec
        }
    }
}
