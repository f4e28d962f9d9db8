//! `campaign refit`: adapts a campaign's result to one company's records, without noise, and writes it as a local package.
//!
//! The result of an improvement is a published model like any other, so it goes to `refit`.

use std::path::PathBuf;

use fieldmark_api::campaigns::{AdditiveModel, CampaignSummary};
use fieldmark_api::releases::ReleaseDetail;
use fieldmark_fl::table::Model;
use fieldmark_node::training::refit::{self, Compared, HeadRelease, OwnModel, Request};
use fieldmark_protocol::RecordId;
use serde_json::json;

use super::{find, invalid, refused, registered, show, signed};
use crate::args::Global;
use crate::args::campaigns::Refit;
use crate::client::Client;
use crate::commands::refit::{Destination, Job, next_step, scores};
use crate::commands::{absolute, host, pull, releases};
use crate::output::{Output, add_field};
use crate::text;

/// `campaign refit`
pub(super) fn refit(global: &Global, args: &Refit, out: &Output) -> anyhow::Result<()> {
    let client = Client::connect(global)?;
    let detail = find(&client, &args.campaign.reference)?;
    let (campaign, summary) = (signed(&detail)?, &detail.summary);
    if summary.method().is_improvement() {
        return improvement(global, args, summary, out);
    }
    let (base, result) = base_and_result(summary)?;
    if args.average && summary.method().trains_head() {
        return Err(refit::cannot_average(
            "the campaign trains a head, and only an additive model can be merged",
        ));
    }
    let written = if args.average { "average" } else { "refitted" };
    let directory = &args
        .out
        .clone()
        .unwrap_or_else(|| format!("{}-{written}", campaign.name()).into());
    releases::check_free(directory)?;
    let joined = |name: &str| super::as_joined(&client, &campaign.round, registered(&client, name)?);
    let dataset = &joined(&args.dataset)?;
    refit::check_records(&dataset.name, dataset.records)?;
    let other = args.score_on.as_deref().map(joined).transpose()?;
    if other
        .as_ref()
        .is_some_and(|other| other.version == dataset.version)
    {
        return Err(invalid(
            "--score-on has the same records as --dataset; pass records that no model was trained on",
        ));
    }
    let host = &host::new(global, &args.runner, out);
    let against = args
        .against
        .as_ref()
        .map(|name| OwnModel::find(host, name, args.average))
        .transpose()?;
    let request = Request {
        host,
        home: client.home(),
        campaign: &campaign,
        dataset,
        score_on: other.as_ref(),
        against,
        directory,
    };
    let pulled = |id: RecordId| {
        let detail = pull::here(&client, &id.to_string(), out)?;
        HeadRelease::read(detail, releases::held(global, &id.to_string())?.1)
    };
    let outcome = if summary.method().trains_head() {
        request.head(&pulled(base)?, &pulled(result)?)?
    } else {
        let release = client.get::<ReleaseDetail>(&format!("releases/{result}"))?;
        request.additive(&release.row, &joint_model(&client, summary, out)?)?
    };
    print(&request, summary, &outcome, written, out)
}

/// Refits the version that an improvement made, or its parent if it ended without one.
fn improvement(global: &Global, args: &Refit, summary: &CampaignSummary, out: &Output) -> anyhow::Result<()> {
    if args.average {
        return Err(refit::cannot_average(
            "the campaign improves a published model, and only an additive model can be merged",
        ));
    }
    let release = match &summary.base {
        Some(base) if summary.result.is_none() && summary.has_ended() => {
            out.note("the campaign ended without a version, so its parent is refitted");
            base.release
        }
        _ => base_and_result(summary)?.1,
    };
    let job = Job {
        runner: &args.runner,
        model: &release.to_string(),
        against: args.against.as_deref(),
        data: fieldmark_pipeline::Request {
            dataset: Some(args.dataset.clone()),
            ..fieldmark_pipeline::Request::default()
        },
        score_on: args.score_on.as_deref(),
    };
    let default = PathBuf::from(format!("{}-refitted", summary.name));
    let directory = args.out.as_ref().unwrap_or(&default);
    let (mut value, text) = job.run(global, Destination::Directory(directory), out)?;
    add_field(&mut value, "campaign", summary.id);
    add_field(&mut value, "name", &summary.name);
    out.result(&value, || text)
}

fn print(
    request: &Request<'_>,
    summary: &CampaignSummary,
    outcome: &refit::Outcome,
    written: &str,
    out: &Output,
) -> anyhow::Result<()> {
    let refit::Outcome {
        scores,
        training,
        held_out,
        notes,
        ..
    } = outcome;
    notes.iter().for_each(|note| out.warning(note));
    let (dataset, other) = (&request.dataset.name, request.score_on.map(|other| &other.name));
    let (recommended, advice) = scores.against_own().unzip();
    let loses_to_alone = scores.differences.first().is_some_and(Compared::is_loss);
    let is_recommended = recommended.map_or(!loses_to_alone, |name| name == written);
    let conclusion = scores::conclusion(outcome);
    let value = json!({
        "campaign": summary.id, "name": summary.name, "dataset": dataset, "scored_on": other, "metric": scores.metric.key(),
        "scores": scores::scores_json(scores), "differences": scores::differences_json(scores), "conclusion": conclusion,
        "records": training, "held_out": held_out, "failed": outcome.failed, "unknown_labels": outcome.unknown_labels,
        "worse_than_parent": summary.worse_than_parent(), "package": absolute(request.directory)?.to_string_lossy(), "notes": notes,
        "recommended": recommended, "written": written,
    });
    let offer = match scores.scores.len() == refit::MODELS.len() && written != "average" {
        true if summary.method().trains_head() => {
            " For the average, serve both models and take the mean of their logits or values."
        }
        true => " To write the average as a package, add --average.",
        false => "",
    };
    let caveat = other.map_or(
        " This holds only if your own model was not trained on these records.",
        |_| "",
    );
    out.result(&value, || {
        format!(
            "refitted the result of campaign '{}' on {training} records of '{dataset}', and scored it on {held_out} {}\n\n\
             {}\n\n{conclusion}{}\n\n{}",
            text::plain(&summary.name),
            other.map_or("held-out records".to_owned(), |other| format!("records of '{other}'")),
            scores::tables(scores),
            advice.map(|advice| format!("\n{advice}{caveat}{offer}")).unwrap_or_default(),
            next_step(request.directory, is_recommended)
        )
    })
}

/// The result of an additive campaign, which the node computes from the released rounds.
fn joint_model(client: &Client, campaign: &CampaignSummary, out: &Output) -> anyhow::Result<Model> {
    let model = show::fetch(client, campaign, out)?
        .into_read()
        .table
        .and_then(|table| table.model);
    let missing =
        || refused("this node does not have all released rounds yet; try again when an aggregator is online");
    let AdditiveModel { intercept, effects } = model.ok_or_else(missing)?;
    Ok(Model { intercept, effects })
}

fn base_and_result(campaign: &CampaignSummary) -> anyhow::Result<(RecordId, RecordId)> {
    let name = text::plain(&campaign.name);
    if campaign.is_statistics() {
        return Err(refused(format!(
            "campaign '{name}' releases only statistics, so it has no model to refit; compare them with your data with \
             `fieldmark campaign show {name} --dataset NAME`"
        )));
    }
    if !campaign.can_be_refitted() {
        return Err(refused(format!(
            "campaign '{name}' trains parameters inside a TorchScript model, whose result cannot be refitted"
        )));
    }
    if let (Some(base), Some(result)) = (&campaign.base, &campaign.result) {
        return Ok((base.release, result.release));
    }
    if campaign.has_ended() {
        return Err(refused(format!(
            "campaign '{name}' ended without a result, so there is nothing to refit"
        )));
    }
    Err(refused(format!(
        "campaign '{name}' has no result yet: {} of {} rounds are released; wait for it with `fieldmark campaign show {name} \
         --wait`",
        campaign.released, campaign.rounds
    )))
}
