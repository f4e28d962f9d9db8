//! Scores that other tools saved.

use fieldmark_eval::{Samples, compared};
use fieldmark_imports::Options;
use fieldmark_results::Evaluated;

use crate::args::Evaluate;
use crate::output::Output;

/// Compares the models in the files.
pub(super) fn read(args: &Evaluate, out: &Output) -> anyhow::Result<(Evaluated, Samples)> {
    let files = &args.language.scores;
    let spinner = out.spinner("reading scores");
    let samples = fieldmark_imports::read(
        files,
        &Options {
            metric: args.language.metric.clone(),
        },
    )?;
    spinner.finish_and_clear();
    let name = match files.as_slice() {
        [only] => only.display().to_string(),
        several => format!("{} files", several.len()),
    };
    Ok((compared(&name, &samples), samples))
}
