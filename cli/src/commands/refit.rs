//! `refit`: adapts a model to the user's records. `campaign refit` and a campaign's dry run use it too.

pub(super) mod scores;

use std::path::{Component, Path, PathBuf};

use fieldmark_ledger::catalogue;
use fieldmark_node::training::refit::published::{Refit, Report};
use fieldmark_pipeline::{Context, Request, is_path};
use fieldmark_protocol::RecordId;
use fieldmark_results::Evaluated;
use serde_json::{Value, json};

use super::evaluate::traffic;
use super::invite::quoted;
use super::piped::Piped;
use super::{absolute, feedback, host, reading, releases};
use crate::args::datasets::Reading;
use crate::args::models::RunnerArgs;
use crate::args::{self, Global};
use crate::output::{Output, add_field};
use crate::text;

/// How to upgrade from an earlier refit, whose directory is left as it is.
const REPLACING: &str = "\nTo upgrade a server of an earlier refit, restart it with that command. Clients keep the model's name, and \
                         the earlier directory remains for a rollback.";

/// What a command wants refitted.
pub(super) struct Job<'a> {
    pub(super) runner: &'a RunnerArgs,
    pub(super) model: &'a str,
    pub(super) against: Option<&'a str>,
    /// The dataset and how it is read, without models.
    pub(super) data: Request,
    pub(super) score_on: Option<&'a str>,
}

/// Where the package goes.
#[derive(Clone, Copy)]
pub(super) enum Destination<'a> {
    Directory(&'a Path),
    /// The first free one of `NAME-refitted`, `NAME-refitted-2`, …
    Default,
    /// It is not written, and the model is not compared with its parent.
    Preview,
}

/// `refit`
pub(crate) fn refit(global: &Global, args: &args::refit::Refit, out: &Output) -> anyhow::Result<()> {
    let mut data = Request {
        dataset: Some(args.dataset.clone()),
        reading: reading::options(&args.reading)?,
        ..Request::default()
    };
    let piped = Piped::replace(&mut data.dataset)?;
    data.name = piped.as_ref().map(|_| "stdin".to_owned());
    let job = Job {
        runner: &args.runner,
        model: &args.model,
        against: args.against.as_deref(),
        data,
        score_on: args.score_on.as_deref(),
    };
    let destination = args
        .out
        .as_deref()
        .map_or(Destination::Default, Destination::Directory);
    let (value, text) = job.run(global, destination, out)?;
    out.result(&value, || text)
}

impl Job<'_> {
    /// Refits the model, and prints the notes and warnings. Returns the result as JSON and as text.
    pub(super) fn run(
        &self,
        global: &Global,
        destination: Destination<'_>,
        out: &Output,
    ) -> anyhow::Result<(Value, String)> {
        if let Destination::Directory(directory) = destination {
            releases::check_free(directory)?;
        }
        let host = &host::exporting(global, self.runner, true, out);
        let parent = match destination {
            Destination::Preview => None,
            Destination::Directory(_) | Destination::Default => {
                campaign_parent(global, host, self.model, out)?
            }
        };
        let models = [Some(self.model), parent.as_deref(), self.against];
        let data = Request {
            models: models.into_iter().flatten().map(str::to_owned).collect(),
            ..self.data.clone()
        };
        let other = self.score_on.map(|name| Request {
            dataset: Some(name.to_owned()),
            name: None,
            ..data.clone()
        });
        let prepare = |request| traffic::prepare(global, host, request, out);
        let (data, other) = (prepare(data)?, other.map(prepare).transpose()?);
        let refit = Refit {
            host,
            data: &data,
            has_parent: parent.is_some(),
            score_on: other.as_ref(),
        };
        let prepared = refit.prepare()?;
        let directory = match destination {
            Destination::Directory(directory) => Some(directory.to_owned()),
            Destination::Default => Some(free_directory(prepared.name())),
            Destination::Preview => None,
        };
        let mut report = prepared.run(directory.as_deref())?;
        report.notes.extend(newer_version(global, self.model));
        report.notes.iter().for_each(|note| out.note(note));
        report.warnings.iter().for_each(|warning| out.warning(warning));
        let (mut value, mut text) = self.describe(&report);
        if let Some(directory) = &directory {
            let is_recommended = report.recommended == "refitted";
            add_field(&mut value, "package", absolute(directory)?.to_string_lossy());
            text += &format!("\n\n{}", next_step(directory, is_recommended));
            if is_recommended
                && matches!(destination, Destination::Default)
                && !directory.to_string_lossy().ends_with("-refitted")
            {
                text += REPLACING;
            }
            if report.recommended == "version" {
                text += &format!(
                    "\nTo upgrade a server to the version, restart it with `fieldmark serve {} --feedback`.",
                    quoted(self.model)
                );
            }
        }
        Ok((value, text))
    }

    fn describe(&self, report: &Report) -> (Value, String) {
        let dataset = self
            .data
            .name
            .as_deref()
            .or(self.data.dataset.as_deref())
            .unwrap_or_default();
        let models = &report.scores;
        let value = json!({
            "model": report.model, "dataset": dataset, "scored_on": self.score_on, "part": report.part,
            "records": report.records, "held_out": report.held_out, "metric": models.metric.key(),
            "scores": scores::scores_json(models), "metrics": scores::others_json(models),
            "differences": scores::differences_json(models), "evidence": report.evidence,
            "recommended": report.recommended, "conclusion": report.reason, "notes": report.notes, "warnings": report.warnings,
        });
        let scored = match self.score_on {
            Some(other) => format!("scored on {} records of '{other}'", report.held_out),
            None => format!(
                "the scores are of {} of them, held out from a first fit",
                report.held_out
            ),
        };
        let heading = format!(
            "refitted {} on {} records of '{dataset}'; {scored}",
            report.model, report.records
        );
        (
            value,
            format!(
                "{}\n\n{}\n\n{}",
                text::plain(&heading),
                scores::tables(models),
                report.reason
            ),
        )
    }
}

/// The note that a model's name means the version that is kept here, if there is a newer one.
fn newer_version(global: &Global, model: &str) -> Option<String> {
    let store = feedback::stored(global).ok().filter(|_| !is_path(model))?.1;
    let named = catalogue::resolve(&store, model).ok()?;
    let newest = catalogue::newest(&store, model).ok().filter(|id| *id != named)?;
    let newest = catalogue::release(&store, &newest).ok()??;
    Some(text::plain(&format!(
        "'{model}' means the version that this node keeps; to refit the newest one, name {}",
        quoted(&catalogue::shortest(&store, &newest).ok()?)
    )))
}

/// The id of a release's parent, if a campaign made the release and the parent's files are available.
fn campaign_parent(
    global: &Global,
    host: &Context,
    model: &str,
    out: &Output,
) -> anyhow::Result<Option<String>> {
    if is_path(model) || !host.is_release(model) {
        return Ok(None);
    }
    let (id, _) = host.release(model)?;
    let Some(parent) = before_campaign(global, &id)? else {
        return Ok(None);
    };
    let parent = parent.to_string();
    if let Err(error) = host.release(&parent) {
        out.note(&format!(
            "the version before the campaign is not compared: {error:#}"
        ));
        return Ok(None);
    }
    Ok(Some(parent))
}

/// The parent of a release that a campaign made.
pub(super) fn before_campaign(global: &Global, id: &RecordId) -> anyhow::Result<Option<RecordId>> {
    let view = catalogue::release(&feedback::stored(global)?.1, id)?;
    Ok(view.and_then(|view| view.release.trained.and(view.release.parent)))
}

/// An earlier refit may be in use, so it is never replaced.
fn free_directory(name: &str) -> PathBuf {
    let mut directory = PathBuf::from(format!("{name}-refitted"));
    for number in 2..u32::MAX {
        if directory.symlink_metadata().is_err() {
            break;
        }
        directory = format!("{name}-refitted-{number}").into();
    }
    directory
}

/// What was written, and how to serve it.
pub(super) fn next_step(directory: &Path, is_recommended: bool) -> String {
    // A bare name would be taken for a release.
    let path = match directory.components().next() {
        Some(Component::Normal(_)) => Path::new(".").join(directory),
        _ => directory.to_owned(),
    };
    format!(
        "wrote {}. Nothing left this machine, and no privacy budget was spent. The model is not private: it can \
         reveal your records, so keep it here. {} `fieldmark serve {} --feedback`",
        path.display(),
        if is_recommended {
            "Serve it with"
        } else {
            "To try it anyway, run"
        },
        quoted(&path.to_string_lossy())
    )
}

/// The command that refits the best model of an evaluation on its data; `None` unless it is of a kind that can be refitted.
pub(super) fn hint(found: &Evaluated, model: &str, dataset: &str, reading: &Reading) -> Option<String> {
    let scores = fieldmark_eval::conclusion::ranked(found).into_iter().next()?;
    let has = |metric: &str| scores.metrics.contains_key(metric);
    let is_trainable =
        ["log-loss", "rmse", "entity-f1"].into_iter().any(has) || has("ndcg-10") && scores.is_embedding_model;
    let applies = found.task.is_none() && is_trainable;
    if !applies || model.contains("-refitted") {
        return None;
    }
    let mut command = format!("fieldmark refit {} --dataset {}", quoted(model), quoted(dataset));
    let mut add = |option: &str, values: &[String]| {
        command.extend(values.iter().map(|value| format!(" {option} {}", quoted(value))));
    };
    add("--label", reading.label.as_slice());
    add("--label-map", &reading.mapping.label_map);
    add("--column", &reading.mapping.column);
    add("--person", reading.person.as_slice());
    add("--text", reading.text.as_slice());
    add("--sheet", reading.sheet.as_slice());
    add("--encoding", reading.encoding.as_slice());
    add("--decimal", reading.decimal.as_slice());
    add("--range", reading.range.as_slice());
    add("--fill", reading.fill.map(|fill| fill.to_string()).as_slice());
    Some(text::plain(&command))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_package_is_served_by_its_path() {
        assert!(next_step(Path::new("tickets-refitted"), true).contains("serve ./tickets-refitted"));
        assert!(next_step(Path::new("/models/my tickets"), true).contains("serve '/models/my tickets'"));
    }
}
