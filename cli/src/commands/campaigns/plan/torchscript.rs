//! `campaign plan --train`: rehearses the training of parameters inside a TorchScript model.

use std::path::Path;

use anyhow::Context as _;
use fieldmark_api::campaigns::CampaignSpec;
use fieldmark_node::training::rehearsal::{self, Lab, Rehearsed};
use fieldmark_node_data::{DatasetFile, Source as Record, TargetKind};
use fieldmark_package::{Package, Source as Files};
use fieldmark_prediction::{DatasetSchema, Signature};
use fieldmark_protocol::campaign::Loss;
use serde_json::json;

use super::{Args, data, file, least_epsilon};
use crate::args::Global;
use crate::args::scopes::Fact;
use crate::commands::campaigns::invalid;
use crate::commands::campaigns::metric::Metric;
use crate::commands::servables::Source;
use crate::commands::{absolute, block_on, datasets, packages};
use crate::failure::Failure;
use crate::output::Output;
use crate::text;

/// The key of corrupted views. A node keeps its own secret; these views never leave this process.
const VIEWS: [u8; 32] = [1; 32];
/// Most training records of a rehearsal.
const RECORDS_MAX: usize = 300;
/// Most processes that compute gradients at a time.
const PROCESSES_MAX: usize = 8;

/// The results of a rehearsal.
struct Forecast {
    /// Training and held-out records.
    records: [usize; 2],
    parameters: usize,
    before: f64,
    /// The majority-class baseline.
    baseline: Option<f64>,
    rows: Vec<Row>,
    best: Row,
    /// The score of `best` with one hostile company.
    hostile: f64,
}

#[derive(Clone, Copy)]
struct Row {
    epsilon: f64,
    after: f64,
    plan: rehearsal::Plan,
}

pub(super) fn plan(
    global: &Global,
    args: &Args,
    (part, dataset): (&str, &Path),
    out: &Output,
) -> anyhow::Result<()> {
    let dataset = absolute(dataset)?;
    let folder = Source::of(global, &args.runner, &args.model, out)?.folder(global)?;
    let package = Package::read(&folder)?;
    check_trainable(&package, part)?;
    let mut spec = draft(args, &package, part);
    if args.out.is_some() {
        file::check(&spec)?;
    }
    let spinner = out.spinner("reading the data");
    let (file, loss) = open(args, &dataset)?;
    out.observe(&Fact::of_model(package.manifest()));
    out.observe(&Fact::of_data(file.summary().kind));
    let metric = Metric::of(None, loss == Loss::SquaredError);
    spec.slices.clone_from(&file.summary().slices);
    let schema = (DatasetSchema::of(&file), file.summary().labels.clone());
    let records: Vec<Record> = file.records_with(&VIEWS)?.collect::<Result<_, _>>()?;
    add_comparison(&mut spec, args, (&package, loss, &records), out)?;
    spinner.set_message("starting the model");
    let builder = packages::builder(global, &args.runner, spinner.clone())?;
    let rehearsed = async {
        let release = package.hash()?;
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        let rehearsed = Rehearsed {
            spec: builder.prepare(&release, Files::Folder(&folder)).await?,
            signature: Signature::new(&release, Some(package.manifest())),
            part,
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
        rehearse(&lab, args, metric, out).await
    };
    let forecast = block_on(Box::pin(rehearsed))??;
    let spec = forecast.settings(spec);
    if let Some(path) = &args.out {
        file::write(path, &spec)?;
    }
    let ([training, held_out], best) = (forecast.records, forecast.best);
    let value = json!({
        "model": spec.model, "trained": part, "numbers": forecast.parameters, "records": training, "held_out": held_out,
        "before": forecast.before, "most_frequent": forecast.baseline, "clip": best.plan.clip,
        "plans": forecast.rows.iter().map(|row| json!({
            "epsilon": row.epsilon, "after": row.after, "rounds": row.plan.rounds, "learning_rate": row.plan.learning_rate,
        })).collect::<Vec<_>>(),
        "epsilon": best.epsilon, "hostile": forecast.hostile, "file": args.out, "to_fill_in": file::to_fill_in(&spec),
    });
    out.result(&value, || {
        let next = file::next_step(args.out.as_deref(), &spec);
        format!("{}\n\n{next}", forecast.text(&spec, metric))
    })
}

/// Refuses a part that a campaign cannot train, without running the model. Returns its number of parameters.
pub(in crate::commands::campaigns) fn check_trainable(
    package: &Package,
    part: &str,
) -> anyhow::Result<usize> {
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

fn draft(args: &Args, package: &Package, part: &str) -> CampaignSpec {
    let model = &package.manifest().model;
    let name = args.name.clone();
    let name = name.unwrap_or_else(|| format!("{}-in-the-field", model.name));
    CampaignSpec {
        model: package.title(),
        train: part.to_owned(),
        version: next_version(&model.version),
        ..file::draft(args, name)
    }
}

/// Adds the target range and the metric by which the result is compared.
fn add_comparison(
    spec: &mut CampaignSpec,
    args: &Args,
    (package, loss, records): (&Package, Loss, &[Record]),
    out: &Output,
) -> anyhow::Result<()> {
    if loss == Loss::SquaredError && spec.target_range.is_none() {
        spec.target_range = Some(data::range_of(
            records.iter().filter_map(|record| record.target.value()),
        )?);
    }
    if file::add_metric(spec, args, &package.manifest().model.labels)?.is_some() {
        out.note("with --train, the metric and the threshold apply to the campaign's comparison, but not to this forecast");
    }
    Ok(())
}

/// Opens the labelled data, and selects the loss for its target.
fn open(args: &Args, path: &Path) -> anyhow::Result<(DatasetFile, Loss)> {
    let options = datasets::reading::options(&args.reading)?;
    let loss = match options.target {
        TargetKind::Value => Loss::SquaredError,
        TargetKind::Text | TargetKind::None => {
            return Err(Failure::usage("training needs labels; use --target class or --target value").into());
        }
        _ if args.target_range.is_some() => {
            return Err(Failure::usage("--target-range needs --target value").into());
        }
        _ => Loss::CrossEntropy,
    };
    let file = fieldmark_node_data::open_with(path, &options)?;
    if let ([only], Loss::CrossEntropy) = (file.summary().labels.as_slice(), loss) {
        return Err(invalid(format!(
            "{}: every record has the label '{only}', so the model would learn to predict only that class; use data that \
             covers all classes",
            path.display()
        )));
    }
    Ok((file, loss))
}

async fn rehearse(lab: &Lab, args: &Args, metric: Metric, out: &Output) -> anyhow::Result<Forecast> {
    let rounds = rehearsal::TUNING_ROUNDS * args.epsilon.len() as u64 + u64::from(rehearsal::ROUNDS);
    let bar = out.bar(rounds, "measuring gradients");
    bar.tick();
    let on_round = || bar.inc(1);
    let (before, clip) = (lab.score(lab.base()).await?, lab.clip().await?);
    let mut rows = Vec::new();
    for &epsilon in &args.epsilon {
        bar.set_message(format!("rehearsing rounds at ε = {epsilon}"));
        let untuned = rehearsal::Plan {
            companies: args.companies,
            records: args.records,
            aggregators: args.aggregators(),
            privacy: Some((epsilon, args.delta)),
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

    fn text(&self, spec: &CampaignSpec, metric: Metric) -> String {
        let row = |row: &Row| {
            vec![
                row.epsilon.to_string(),
                metric.text(row.after),
                row.plan.learning_rate.to_string(),
            ]
        };
        let rows: Vec<Vec<String>> = self.rows.iter().map(row).collect();
        let baseline = self.baseline.map(|baseline| metric.text(baseline));
        let range = spec.target_range.map(|[low, high]| format!("{low}..{high}"));
        let fields = [
            ("before training", metric.text(self.before)),
            ("majority-class baseline", baseline.unwrap_or_default()),
            ("target range", range.unwrap_or_default()),
            ("rounds", spec.rounds.to_string()),
            ("clip norm", spec.clip.to_string()),
        ];
        let after = self.best.after;
        let verdict = if self.baseline.is_some_and(|baseline| after <= baseline) {
            "The result is no better than the majority-class baseline: the model learns nothing more from these records.\n"
        } else if metric.gain(after - self.before) <= 0.0 {
            "The campaign is not worth its ε: the result is no better than the model before training.\n"
        } else {
            ""
        };
        let [training, held_out] = self.records;
        format!(
            "{}: {} parameters in '{}', trained on {training} records and evaluated on {held_out} held-out records\n\n{}\n\n{}\n\n\
             {verdict}At ε = {}, one hostile company of {} can take the {} from {} to {}.",
            spec.model,
            self.parameters,
            spec.train,
            text::fields(&fields),
            text::table(&["ε", metric.name(), "learning rate"], &rows),
            spec.epsilon,
            spec.companies,
            metric.name(),
            metric.text(after),
            metric.text(self.hostile)
        )
    }
}

/// The next minor version.
fn next_version(version: &str) -> String {
    let mut parts = version.split('.').map(|part| part.parse::<u64>().ok());
    match (parts.next().flatten(), parts.next().flatten()) {
        (Some(major), Some(minor)) => format!("{major}.{}.0", minor.saturating_add(1)),
        _ => format!("{version}-trained"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_result_gets_the_next_minor_version() {
        assert_eq!(next_version("1.0.3"), "1.1.0");
        assert_eq!(next_version("2024-05"), "2024-05-trained");
    }
}
