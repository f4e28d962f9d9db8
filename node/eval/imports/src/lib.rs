//! Imports per-record scores from the result files of other evaluation tools.
//!
//! | module | owns |
//! | --- | --- |
//! | `format` | whose file it is |
//! | `lm_eval`, `inspect`, `every_eval`, `promptfoo`, `table` | one reader for each format |
//! | `metric`, `scale` | which score is compared, and scores from 0 to 1 |
//! | `join` | answers of several files about the same record |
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
mod promptfoo;
mod run;
mod scale;
mod table;

use std::path::{Path, PathBuf};

use fieldmark_eval::Samples;

pub use error::ScoresError;
pub use format::Format;

use run::FileRuns;

/// How files are read.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Options {
    /// The metric that is compared; by default the first that says whether an answer is right.
    pub metric: Option<String>,
}

/// Reads the files of one tool and joins their answers by record. Texts longer than 4000 bytes lose their middle.
///
/// # Errors
/// [`ScoresError`] naming the file, the place, the reason and what to do.
pub fn read(files: &[PathBuf], options: &Options) -> Result<Samples, ScoresError> {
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
    let work: Vec<(&PathBuf, Format)> = files.iter().zip(formats).collect();
    let metric = options.metric.as_deref();
    let read = parallel::each(&work, |at, (file, format)| {
        let first_of_task = || {
            let task = lm_eval::task(file);
            files.iter().take(at).all(|before| lm_eval::task(before) != task)
        };
        read_file(file, *format, metric, first_of_task)
    })?;
    whole(read)
}

/// `texts`: whether no other file has the same texts.
fn read_file(
    file: &Path,
    format: Format,
    metric: Option<&str>,
    texts: impl Fn() -> bool,
) -> Result<FileRuns, ScoresError> {
    match format {
        Format::LmEval => lm_eval::read(file, metric, texts()),
        Format::Inspect => inspect::read(file, metric),
        Format::InspectJson => inspect::read_json(file, metric),
        Format::EveryEvalEver => every_eval::read(file, metric),
        Format::Promptfoo | Format::PromptfooLines => promptfoo::read(file, format, metric),
        Format::Table => table::read(file, metric),
    }
}

/// Joins what the files gave, and tells each note once.
fn whole(read: Vec<FileRuns>) -> Result<Samples, ScoresError> {
    let (mut runs, mut notes) = (Vec::new(), Vec::new());
    for file in read {
        runs.extend(file.runs);
        for note in file.notes {
            if !notes.contains(&note) {
                notes.push(note);
            }
        }
    }
    let mut samples = join::join(runs)?;
    samples.notes.splice(0..0, notes);
    scale::to_unit(&mut samples)?;
    samples.metric = metric::common(&samples.metric).to_owned();
    Ok(samples)
}
