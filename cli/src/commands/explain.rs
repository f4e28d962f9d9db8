//! `explain`: why a model predicts what it does, found by querying it.

mod terminal;

use std::io::Write as _;
use std::path::Path;

use anyhow::Context as _;
use fieldmark_pipeline::{Prompting, Request, explain};

use super::evaluate::{outcome, traffic};
use super::host;
use super::reading;
use crate::args::Global;
use crate::args::explain::Explain;
use crate::args::scopes::Fact;
use crate::output::Output;
use crate::text::plain;

/// `explain`
pub(crate) fn explain(global: &Global, args: &Explain, out: &Output) -> anyhow::Result<()> {
    outcome::check([&args.html])?;
    let mut dataset = args.dataset.clone();
    let _piped = super::piped::Piped::replace(&mut dataset)?;
    let request = Request {
        models: vec![args.reference.clone()],
        dataset,
        reading: reading::options(&args.reading)?,
        ignores_cache: args.fresh,
        prompting: Prompting {
            tasks: args.task.iter().cloned().collect(),
            endpoints: args.endpoint.clone(),
            send_data_to: args.send_data_to.clone(),
            api_key_variable: Some(args.key_from.clone()),
            concurrency: args.at_once.map(|count| count as usize),
            ..Prompting::default()
        },
        ..Request::default()
    };
    let host = host::new(global, &args.runner, out);
    let request = traffic::prepare(global, &host, request, out)?;
    let options = explain::Explain {
        record: args.record.clone(),
        class: args.class.clone(),
        wants_examples: args.html.is_some(),
        examples: args.examples,
        questions: args.questions,
        repeats: args.repeats,
        limit: args.limit,
        seed: args.seed,
        picture: args.picture,
        regions: args.regions,
        view: args.view.clone(),
    };
    super::audit::events::data_transfer(global, "explain", &args.send_data_to, args.dataset.as_deref())?;
    let report = explain::explain(&host, &request, options)?;
    let is_permuted = report
        .overview
        .as_ref()
        .is_some_and(|overview| overview.shuffled.is_some());
    out.observe(&[
        (Fact::Explanations, !report.records.is_empty()),
        (Fact::Permutations, is_permuted),
    ]);
    for note in &report.notes {
        out.note(&plain(note));
    }
    if let Some(path) = &args.html {
        write(path, &fieldmark_pages::explanation(&report))?;
        out.note(&format!(
            "wrote the HTML report to {}; it contains raw records, so share it only with people who may see them",
            path.display()
        ));
    }
    match out.is_json() {
        true => out.result(&report, String::new),
        // The text has colours of its own, and is made harmless piece by piece.
        false => out.raw(&terminal::text(&report, terminal::has_colours())),
    }
}

/// A new file that only its owner reads, whole or not at all.
fn write(path: &Path, page: &str) -> anyhow::Result<()> {
    let folder = path.parent().filter(|folder| !folder.as_os_str().is_empty());
    let written = || {
        let mut file = tempfile::NamedTempFile::new_in(folder.unwrap_or(Path::new(".")))?;
        file.write_all(page.as_bytes())?;
        file.persist_noclobber(path)
            .map(drop)
            .map_err(|error| error.error)
    };
    written().with_context(|| format!("{}: cannot write the file", path.display()))
}
