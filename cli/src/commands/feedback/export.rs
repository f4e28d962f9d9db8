//! `feedback export`: the stored requests to a model as a table.

use std::path::Path;

use anyhow::Context as _;
use fieldmark_node::services::traffic::dataset::export::{self, Format, Options, Summary};
use fieldmark_node::services::traffic::dataset::{PREFIX, has_queued};
use fieldmark_results::shell_quoted;
use serde_json::json;

use crate::args::Global;
use crate::args::feedback::Export;
use crate::client::Client;
use crate::commands::evaluate::{outcome, traffic};
use crate::failure::Failure;
use crate::output::{Output, add_field};
use crate::text;

/// `feedback export`
pub(super) fn export(global: &Global, args: &Export, out: &Output) -> anyhow::Result<()> {
    let options = Options {
        format: format(&args.out)?,
        only_labelled: args.labelled,
        keeps_incomplete: args.keep_incomplete,
    };
    outcome::check([&Some(args.out.clone())])?;
    let client = Client::connect(global).ok();
    client.as_ref().map(super::catch_up).transpose()?;
    let (home, store) = super::stored(global)?;
    if client.is_none() && has_queued(home.path()) {
        out.warning("the export lacks the requests and labels that are still in the spool; store them with `fieldmark node run`");
    }
    // Only its owner can read the file, and it gets its name when it is complete.
    let unwritable = || format!("{}: cannot write the file", args.out.display());
    let path = std::path::absolute(&args.out).with_context(unwritable)?;
    let file = tempfile::NamedTempFile::new_in(path.parent().unwrap_or(&path)).with_context(unwritable)?;
    let spinner = out.spinner("writing the requests");
    let model = args.reference.strip_prefix(PREFIX).unwrap_or(&args.reference);
    let summary = export::write(
        &store,
        model,
        &|id| traffic::manifest(global, client.as_ref(), id),
        options,
        file.as_file(),
    );
    spinner.finish_and_clear();
    let summary = summary?;
    file.as_file().sync_all().with_context(unwritable)?;
    file.persist_noclobber(&path).with_context(unwritable)?;
    warn(&summary, out);
    let mut value = serde_json::to_value(&summary)?;
    add_field(&mut value, "file", json!(path.to_string_lossy()));
    add_field(&mut value, "format", json!(options.format));
    out.result(&value, || describe(&summary, &args.out))
}

fn format(path: &Path) -> Result<Format, Failure> {
    let extension = path
        .extension()
        .unwrap_or_default()
        .to_string_lossy()
        .to_lowercase();
    match extension.as_str() {
        "csv" => Ok(Format::Csv),
        "parquet" => Ok(Format::Parquet),
        _ => Err(Failure::usage(format!(
            "{}: expected a name that ends in .csv or .parquet",
            path.display()
        ))),
    }
}

fn warn(summary: &Summary, out: &Output) {
    for (why, count) in &summary.without_input {
        let requests = text::plural(*count, "request");
        out.warning(&match summary.left_out {
            0 => format!("no inputs are exported for {requests}: {why}"),
            _ => format!(
                "left out {requests}: {why}. To export them with empty inputs, pass --keep-incomplete"
            ),
        });
    }
    if summary.escaped > 0 {
        let texts = text::plural(summary.escaped, "text");
        out.warning(&format!(
            "added a leading apostrophe to {texts} that a spreadsheet would run as a formula; a .parquet file keeps every text unchanged"
        ));
    }
}

fn describe(summary: &Summary, path: &Path) -> String {
    let path = path.to_string_lossy();
    let versions = Vec::from_iter(summary.versions.iter().map(String::as_str)).join(", ");
    let mut lines = vec![text::plain(&format!(
        "wrote {} to {path}: {} labelled, served by {versions}",
        text::plural(summary.rows, "request"),
        summary.labelled
    ))];
    lines.push(
        "The file holds private data, and `fieldmark feedback forget` does not erase from it.".to_owned(),
    );
    if let Some(label) = summary.label.as_ref().filter(|_| !summary.inputs.is_empty()) {
        let file = shell_quoted(&path);
        lines.push(format!(
            "Evaluate a model on it with:\n  fieldmark evaluate MODEL --dataset {file} --label {label}"
        ));
    }
    lines.join("\n")
}
