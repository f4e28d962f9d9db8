//! `evaluate --scores`: reads result files, and decides whether `--metric` names one of their scores or is computed from their
//! predictions.

use std::path::PathBuf;

use fieldmark_eval::Samples;
use fieldmark_fl::registry::{Definition, Kind, Needs};
use fieldmark_imports::{Options, ScoresError, TableProblem};
use fieldmark_node_data::whole_number;
use fieldmark_results::{CommandError, DataRefusal, MetricOptions, Refusal, advised};
use fieldmark_scorers::{ABSOLUTE_ERROR, ACCURACY};

use crate::evaluate::Request;
use crate::host::Host;
use crate::reading::Selection;
use crate::samples::targets;
use crate::{structured, weights};

/// Returns the name of the files, their rows, and the options that remain to be applied.
pub(crate) fn read(
    host: &dyn Host,
    files: &[PathBuf],
    options: &Options,
    request: &Request,
) -> anyhow::Result<(String, Samples, MetricOptions)> {
    let spinner = host.spinner("reading scores");
    let mut metrics = request.metrics.clone();
    let named = metrics.metric.as_deref().and_then(Definition::named);
    let metric = named.filter(|metric| metric.kinds.iter().all(|kind| kind.structured().is_none()));
    let options = Options {
        weight: request.weight.clone(),
        site: request.site.clone(),
        positive: metrics.positive.clone(),
        needs_outputs: metrics.threshold.is_some() || metric.is_some_and(needs_outputs),
        ..options.clone()
    };
    let name = match files {
        [only] => only.display().to_string(),
        several => format!("{} files", several.len()),
    };
    let mut samples = read_with_unit(&name, options, |options| match metric {
        Some(metric) => read_for(metric, files, options),
        None => Ok(fieldmark_imports::read(files, options)?),
    })?;
    // Otherwise `--metric` has selected or named a per-record score.
    metrics.metric = metrics
        .metric
        .filter(|_| metric.is_some() && targets(&samples).is_some());
    // The readers take the label `1.0` for `1`.
    let is_label = |name: &str| {
        samples
            .records
            .iter()
            .any(|record| record.truth.as_deref() == Some(name))
    };
    metrics.positive = metrics.positive.map(|name| {
        let whole = whole_number(&name).filter(|whole| is_label(whole));
        whole.unwrap_or(&name).to_owned()
    });
    structured::check_mean(&samples.metric)?;
    spinner.finish_and_clear();
    // The run that wrote a predictions file may have stopped at an unlabelled row.
    if samples.sample.unlabelled > samples.unlabelled.len() as u64 {
        samples
            .sample
            .warn(fieldmark_results::AnalysisWarning::UncheckedLabels);
    }
    let selection = Selection::limited(request.limit, samples.records.len());
    for records in [&mut samples.records, &mut samples.unlabelled] {
        let mut places = 0..;
        records.retain(|_| places.next().is_some_and(|at| selection.contains(at)));
    }
    samples.sample.notes.extend(selection.note());
    check_weights(&name, &samples, request)?;
    Ok((name, samples, metrics))
}

/// Reads the files, and again with an identifier that repeats as the unit, if there is exactly one and no column of persons.
fn read_with_unit(
    name: &str,
    mut options: Options,
    read: impl Fn(&Options) -> anyhow::Result<Samples>,
) -> anyhow::Result<Samples> {
    let samples = read(&options)?;
    let columns = match options.reading.no_person {
        true => Vec::new(),
        false => crate::binding::repeated_in_scores(&samples),
    };
    let column = match columns.as_slice() {
        [] => return Ok(samples),
        [column] => column,
        _ => {
            return Err(Refusal::from(DataRefusal::SeveralPersons { columns })
                .of(name)
                .into());
        }
    };
    drop(samples);
    options.reading.person = Some(column.clone());
    let mut samples = read(&options)?;
    samples.sample.notes.push(format!(
        "The identifier in '{column}' repeats, so its rows count as one unit in confidence intervals. If they are independent, pass \
         --person none. To state this unit, pass {}",
        advised("--person", column)
    ));
    Ok(samples)
}

/// Refuses weights that cannot be applied. A file may bring weights and sites without the flags.
fn check_weights(name: &str, samples: &Samples, request: &Request) -> anyhow::Result<()> {
    let Some(column) = samples.sample.weight_column.clone() else {
        return Ok(());
    };
    let checked = weights::check_options(&Request {
        weight: Some(column.clone()),
        site: samples.sample.site_column.clone(),
        ..request.clone()
    });
    match checked {
        Err(_) if request.weight.is_none() => {
            let what = "results by site or with capped rows";
            Err(Refusal::from(DataRefusal::UnsupportedWeights { column, what })
                .of(name)
                .into())
        }
        Ok(()) if samples.records.iter().all(|record| record.weight == Some(0.0)) => {
            Err(weights::all_zero(name, &column).into())
        }
        checked => Ok(checked?),
    }
}

/// Whether a metric is computed from probabilities or predicted numbers, which must not be averaged as if they were scores.
fn needs_outputs(metric: &Definition) -> bool {
    metric.kinds == [Kind::Value] || metric.needs > Needs::Prediction
}

/// Reads the per-record scores that have the name of a metric of the registry, or else the predictions to compute it from.
fn read_for(metric: &Definition, files: &[PathBuf], options: &Options) -> anyhow::Result<Samples> {
    let has_truth = |samples: &Samples| samples.records.iter().any(|record| record.truth.is_some());
    let unstated = Options {
        metric: (metric.kinds == [Kind::Value]).then(|| ABSOLUTE_ERROR.name.to_owned()),
        ..options.clone()
    };
    // The likelier reading comes first, and mostly makes the other unnecessary.
    let mut outputs = None;
    if needs_outputs(metric) {
        match fieldmark_imports::read(files, &unstated) {
            Ok(read) if !read.sample.score_classes.is_empty() && has_truth(&read) => return Ok(read),
            read => outputs = Some(read),
        }
    }
    let stated = match fieldmark_imports::read(files, options) {
        Ok(samples) if !has_truth(&samples) => return Ok(samples),
        stated => stated,
    };
    let outputs = match outputs {
        Some(outputs) => outputs,
        None => fieldmark_imports::read(files, &unstated),
    };
    match (stated, outputs) {
        (_, Ok(outputs)) if !outputs.sample.score_classes.is_empty() => Ok(outputs),
        (Ok(samples), _) if targets(&samples).is_some() => Ok(samples),
        (Ok(_), _) if needs_outputs(metric) => Err(CommandError::usage(format!(
            "--metric {} needs the models' outputs, but these files were read as per-record scores; pass files that --predictions wrote",
            metric.name
        )).into()),
        (Ok(scores), Err(error)) if may_be_outputs(&error, &scores.metric) => Err(error.into()),
        (Ok(scores), _) => Ok(scores),
        (Err(_), Ok(predictions)) if targets(&predictions).is_some() => Ok(predictions),
        (Err(_), Err(error)) if !is_about_metrics(&error) => Err(error.into()),
        (Err(error), _) => Err(error.into()),
    }
}

/// Whether a table's columns may be the models' outputs. Calling them `recall` does not show that they are scores.
fn may_be_outputs(error: &ScoresError, called: &str) -> bool {
    match error.problem() {
        Some(TableProblem::PredictionsOrScores { metric, .. }) => called != metric && called != ACCURACY.name,
        Some(TableProblem::EncodedOrScores { .. }) => called != ACCURACY.name,
        Some(
            TableProblem::ProbabilitiesOrScores { .. }
            | TableProblem::UnmatchedProbabilities { .. }
            | TableProblem::UnstatedClasses(_)
            | TableProblem::OneClass(_)
            | TableProblem::MixedColumns { .. }
            | TableProblem::Cell { .. },
        ) => true,
        _ => false,
    }
}

/// Whether the files were refused only because they were read without the user's `--metric`.
fn is_about_metrics(error: &ScoresError) -> bool {
    matches!(
        error,
        ScoresError::UnknownMetric { .. }
            | ScoresError::LowerIsBetter { .. }
            | ScoresError::DifferentMetrics { .. }
    ) || matches!(
        error.problem(),
        Some(TableProblem::SeveralMetrics(_) | TableProblem::ModelsOrMetrics { .. })
    )
}
