//! `campaign plan`: a rehearsal on the author's own data, and the campaign file that follows from it.

mod file;
mod report;
mod table;
mod torchscript;

use std::fs;
use std::path::Path;

use anyhow::Context as _;
use fieldmark_node::home::Home;
use fieldmark_node::training::plan::{Request, head};
use fieldmark_node_data::read_text_file;
use fieldmark_protocol::RecordId;

use super::invalid;
use crate::args::Global;
use crate::args::campaigns::Plan as Args;
use crate::client::data_dir;
use crate::commands::{host, reading, releases};
use crate::output::Output;

/// `campaign plan`
pub(super) fn plan(global: &Global, args: &Args, out: &Output) -> anyhow::Result<()> {
    if let Some(path) = &args.out {
        file::check_writable(path)?;
    }
    match (&args.train, &args.dataset) {
        _ if args.model.is_none() => table::plan(global, args, out),
        (Some(part), Some(dataset)) => torchscript::plan(global, args, (part, dataset), out),
        _ => plan_head(global, args, out),
    }
}

/// Writes both the base package and the campaign file, or neither.
fn plan_head(global: &Global, args: &Args, out: &Output) -> anyhow::Result<()> {
    let host = host::exporting(global, &args.runner, args.out.is_some() && !args.no_onnx, out);
    let request = request(args)?;
    let directory = |file: &Path| file::package_directory(args, file, &request.draft.name);
    let package = args.out.as_deref().map(directory).transpose()?;
    let home = (package.as_ref()).and_then(|_| Home::open(&data_dir(global).ok()?).ok());
    let is_restricted = |id: &RecordId| releases::is_restricted(global, id);
    let proposal = head::plan(&host, &request, package.as_deref(), home.as_ref(), &is_restricted)?;
    let written = args.out.as_deref().zip(package.as_deref());
    if let Some((path, package)) = written {
        // The error of the write is the one to report.
        file::write(path, &proposal.spec).inspect_err(|_| drop(fs::remove_dir_all(package)))?;
    }
    out.result(&report::json(&proposal, written), || {
        report::text(&proposal, written)
    })
}

fn request(args: &Args) -> anyhow::Result<Request> {
    Ok(Request {
        draft: file::draft(args, file::name(args)),
        model: args.model().to_owned(),
        dataset: args.dataset.clone(),
        reading: reading::options(&args.reading)?,
        classes: stated_classes(args)?,
        epsilons: args.epsilon.clone(),
        aggregators: args.aggregators(),
        dimension: args.dimension,
        metric: args.metric.clone(),
        positive: args.positive.clone(),
        threshold: args.threshold,
    })
}

fn stated_classes(args: &Args) -> anyhow::Result<Vec<String>> {
    let Some(path) = &args.classes_file else {
        return Ok(args.classes.iter().map(|class| class.trim().to_owned()).collect());
    };
    let text = read_text_file(path).with_context(|| format!("{}: cannot read the file", path.display()))?;
    let lines = text.lines().map(str::trim);
    let classes: Vec<String> = lines.filter(|line| !line.is_empty()).map(str::to_owned).collect();
    if classes.is_empty() {
        let path = path.display();
        return Err(invalid(format!(
            "{path}: the file is empty; write one class name per line"
        )));
    }
    Ok(classes)
}

/// The arguments of `campaign plan MODEL --companies 5 --records 200` with these further words.
#[cfg(test)]
fn parsed(words: &[&str]) -> Args {
    #[derive(clap::Parser)]
    struct Line {
        #[command(flatten)]
        args: Args,
    }
    let start = ["plan", "hf:acme/MiniLM", "--companies", "5", "--records", "200"];
    <Line as clap::Parser>::parse_from(start.iter().chain(words).copied()).args
}

#[cfg(test)]
mod tests;
