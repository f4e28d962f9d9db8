//! `evaluate`: models side by side on private data. Nothing leaves the machine, and no node is needed: models run in processes
//! of this command's own, unless a running node knows both them and the data. Language models are asked of the servers that run them,
//! and scores of other tools are compared in the same way.

pub(super) mod data;
pub(super) mod language;
pub(super) mod models;
mod node;
pub(super) mod outcome;
mod report;
mod scores;
pub(super) mod unlabelled;

use std::path::Path;

use fieldmark_eval::Samples;
use fieldmark_node::evaluate::compare;
use fieldmark_results::Evaluated;

use crate::args::{Evaluate, Global};
use crate::output::Output;

/// Where the data to try this on goes.
const EXAMPLE: &str = "tickets.csv";

/// `evaluate`
pub(crate) fn evaluate(global: &Global, args: &Evaluate, out: &Output) -> anyhow::Result<()> {
    let asked = &args.language;
    if asked.example {
        outcome::create(Path::new(EXAMPLE), include_bytes!("evaluate/tickets.csv"))?;
        out.note("tickets.csv has 120 support tickets with labels, all written by a language model");
    }
    if asked.forget {
        language::forget(out)?;
    }
    outcome::check(asked)?;
    let mut failed = None;
    let (mut compared, samples) = if !asked.scores.is_empty() {
        scores::read(args, out)?
    } else if args.references.is_empty() && asked.save_task.is_none() {
        return Ok(());
    } else if language::are_served(global, args)? {
        let outcome = language::compared(global, args, out)?;
        failed = outcome.failed;
        (outcome.found, outcome.samples)
    } else {
        let compared = match node::asked(global, args, out)? {
            Some(compared) => compared,
            None => here(global, args, out)?,
        };
        (compared, Samples::default())
    };
    if compared.models.is_empty() {
        return Ok(());
    }
    outcome::write(&mut compared, &samples, asked, out)?;
    for note in &compared.notes {
        out.note(note);
    }
    // The command ends here; to free millions of texts one by one would take a while.
    std::mem::forget(samples);
    out.result(&compared, || report::text(&compared))?;
    failed.map_or(Ok(()), Err)
}

/// The scored answers of language models that write, for other commands.
pub(super) fn prompted(global: &Global, args: &Evaluate, out: &Output) -> anyhow::Result<Samples> {
    let outcome = language::compared(global, args, out)?;
    outcome.failed.map_or(Ok(outcome.samples), Err)
}

/// Compares the models in processes of this command's own.
fn here(global: &Global, args: &Evaluate, out: &Output) -> anyhow::Result<Evaluated> {
    let spinner = out.spinner("loading the models");
    let models = models::Models::find(global, &args.references, &args.runner, out, &spinner)?.on_gpus(out);
    spinner.set_message(format!("reading {}", args.data()));
    let (file, notes) = data::open(global, (args.data(), &args.reading), &models.signatures())?;
    spinner.finish_and_clear();
    let bar = out.records_bar(&format!("evaluating on {}", args.data()));
    bar.set_length(file.summary().records);
    let secret = data::secret(global);
    let mut compared = models.ask(async |entrants| {
        let data = (args.data(), file);
        compare(entrants, data, &secret, |done| bar.inc(done as u64)).await
    })?;
    bar.finish_and_clear();
    compared.notes.splice(0..0, notes);
    Ok(compared)
}
