//! Imports per-record scores from the result files of other evaluation tools, and writes and reads the predictions file.
//!
//! | module | owns |
//! | --- | --- |
//! | `format` | whose file it is |
//! | `lm_eval`, `inspect`, `every_eval`, `promptfoo`, `table` | one reader for each format |
//! | `predictions` | Fieldmark's own file of predictions |
//! | `totals` | warnings where a tool's own totals differ |
//! | `metric`, `scale` | which score is compared, and scores from 0 to 1 |
//! | `join` | answers of several files about the same record |
//! | `raw` | scores as the files state them, for private reports |
//! | `json`, `lines`, `parallel` | what the readers share |

mod error;
mod every_eval;
mod format;
mod inspect;
mod join;
mod json;
mod lines;
mod lm_eval;
mod metric;
mod parallel;
mod predictions;
mod promptfoo;
mod raw;
mod run;
mod scale;
mod table;
#[cfg(test)]
mod testing;
mod totals;

use std::path::PathBuf;

use fieldmark_eval::Samples;
use fieldmark_node_data::{ReadOptions, TargetKind};
use fieldmark_results::{LogRefusal, Refusal};

pub use error::ScoresError;
pub use format::Format;
pub use predictions::PredictionsWriter;
pub use raw::{Comparison, RawScore, RawScores, read_raw};
pub use scale::{InvalidScale, Scale};
pub use table::TableProblem;

use metric::Wanted;
use run::{FileRuns, Run};

/// How files are read.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Options {
    /// The metric that is compared; by default the first that says whether an answer is right.
    /// After a comma, it may name a filter of lm-eval or a reducer of Inspect.
    pub metric: Option<String>,
    /// The worst and the best possible score; by default inferred where that is unambiguous.
    pub scale: Option<Scale>,
    /// How tables are read: `label`, `id`, `person`, `attributes`, `labels`, `mapping`, `encoding` and `sheet`. `id` may name several columns, separated
    /// by commas.
    pub reading: ReadOptions,
    /// For [`read`]: the columns of tables that hold predictions. By default their names or values decide.
    pub predictions: Vec<String>,
    /// For [`read`]: whether predictions are classes or values; by default inferred.
    pub target: Option<TargetKind>,
    /// For [`read`]: the column with sampling weights, in tables and predictions files.
    pub weight: Option<String>,
    /// For [`read`]: the column that names sites, in tables and predictions files.
    pub site: Option<String>,
    /// For [`read`]: the class of a probability column whose name has none, unless the labels show which is positive.
    pub positive: Option<String>,
    /// For [`read`]: whether a metric or a threshold needs the models' probabilities or predicted numbers.
    pub needs_outputs: bool,
    /// For [`read_raw`]: how the task scores predictions, unless `metric` states it.
    pub comparison: Option<Comparison>,
}

impl Options {
    fn is_regression(&self) -> bool {
        self.target == Some(TargetKind::Value)
    }
}

/// Reads the files of one tool and joins their answers by record. Texts longer than 4000 bytes lose their middle, except
/// in predictions files.
///
/// # Errors
/// [`ScoresError`] naming the file, the place, the reason and what to do.
pub fn read(files: &[PathBuf], options: &Options) -> Result<Samples, ScoresError> {
    let (format, formats) = formats(files)?;
    let (format, read) = match format {
        Format::Table | Format::Predictions => table::read(files, options)?,
        _ if options.weight.is_some() => return Err(ScoresError::NoColumns("weight")),
        _ if options.site.is_some() => return Err(ScoresError::NoColumns("site")),
        _ => (
            format,
            read_results(files, &formats, options.metric.as_deref().into())?,
        ),
    };
    if format != Format::Table && !options.predictions.is_empty() {
        return Err(ScoresError::NotATable);
    }
    let reading = &options.reading;
    for (option, is_unused) in [
        ("--label-map", reading.mapping.labels.is_empty()),
        ("--labels", reading.labels.is_empty()),
    ] {
        if format != Format::Table && !is_unused {
            return Err(Refusal::from(LogRefusal::OnlyForTables { option }).into());
        }
    }
    let mut samples = whole(read, options.scale)?;
    samples.assumes_classes =
        format == Format::Table && reading.mapping.labels.is_empty() && reading.labels.is_empty();
    if !options.reading.attributes.is_empty() && !matches!(format, Format::Table | Format::Predictions) {
        let note = "--attributes has no effect: it applies only to tables and predictions files.";
        samples.sample.notes.push(note.to_owned());
    }
    if options.target.is_some() && options.is_regression() != (samples.metric == predictions::ABSOLUTE_ERROR)
    {
        let note = format!(
            "--target has no effect: these results are scored by `{}`.",
            samples.metric
        );
        samples.sample.notes.push(note);
    }
    // The weights and persons of one file apply to all, also to those that were saved without.
    let sample = &mut samples.sample;
    if sample.weight_column.is_some() {
        sample
            .warnings
            .retain(|warning| !warning.code.starts_with("unapplied-weights"));
    }
    if sample.person_column.is_some() {
        sample
            .warnings
            .retain(|warning| warning.code != "repeated-identifier");
    } else if let Some(column) = reading.person.clone() {
        return Err(Refusal::from(LogRefusal::NoPersonColumn { column }).into());
    }
    if format != Format::Predictions {
        samples.metric = metric::common(&samples.metric).to_owned();
    }
    Ok(samples)
}

/// The format that all files share, and its variant in each.
fn formats(files: &[PathBuf]) -> Result<(Format, Vec<Format>), ScoresError> {
    let formats = parallel::each(files, |_, file| format::of(file))?;
    let (Some(first), Some(&format)) = (files.first(), formats.first()) else {
        return Err(ScoresError::NoFiles);
    };
    if let Some((second, other)) = files.iter().zip(&formats).find(|(_, of)| !of.matches(format)) {
        return Err(ScoresError::MixedFormats {
            first: first.clone(),
            first_format: format,
            second: second.clone(),
            second_format: *other,
        });
    }
    Ok((format, formats))
}

/// Reads the result files of one of the evaluation tools.
fn read_results(
    files: &[PathBuf],
    formats: &[Format],
    metric: Wanted<'_>,
) -> Result<Vec<FileRuns>, ScoresError> {
    let work: Vec<(&PathBuf, &Format)> = files.iter().zip(formats).collect();
    parallel::each(&work, |at, &(file, &format)| match format {
        Format::LmEval => {
            // Files of one task have the same texts.
            let task = lm_eval::task(file);
            let is_first = files.iter().take(at).all(|before| lm_eval::task(before) != task);
            lm_eval::read(file, metric, is_first)
        }
        Format::Inspect => inspect::read(file, metric),
        Format::InspectJson => inspect::read_json(file, metric),
        Format::EveryEvalEver => every_eval::read(file, metric),
        _ => promptfoo::read(file, format, metric),
    })
}

/// The runs of all files, and each note once.
fn flattened(read: Vec<FileRuns>) -> (Vec<Run>, Vec<String>) {
    let (mut runs, mut notes) = (Vec::new(), Vec::new());
    for file in read {
        runs.extend(file.runs);
        for note in file.notes {
            if !notes.contains(&note) {
                notes.push(note);
            }
        }
    }
    (runs, notes)
}

/// Rescales and joins the runs of all files.
fn whole(read: Vec<FileRuns>, scale: Option<Scale>) -> Result<Samples, ScoresError> {
    let (mut runs, notes) = flattened(read);
    let rescaled = scale::to_unit(&mut runs, scale);
    let mut samples = join::join(runs)?;
    samples.sample.notes.splice(0..0, notes);
    samples.sample.notes.extend(rescaled?);
    Ok(samples)
}
