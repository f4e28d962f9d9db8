//! `campaign refit`: adapts a campaign's result to one company's records, without noise, and writes it as a local package.

mod scores;

use std::path::{Component, Path};

use fieldmark_api::campaigns::{AdditiveModel, CampaignSummary};
use fieldmark_api::releases::ReleaseDetail;
use fieldmark_fl::table::Model;
use fieldmark_node::training::refit::{self, HeadRelease, OwnModel, Request};
use fieldmark_protocol::RecordId;
use serde_json::json;

use super::{find, invalid, refused, registered, show, signed};
use crate::args::Global;
use crate::args::campaigns::Refit;
use crate::client::Client;
use crate::commands::invite::quoted;
use crate::commands::{absolute, host, pull, releases};
use crate::output::Output;
use crate::text;

/// `campaign refit`
pub(super) fn refit(global: &Global, args: &Refit, out: &Output) -> anyhow::Result<()> {
    let client = Client::connect(global)?;
    let detail = find(&client, &args.campaign.reference)?;
    let (campaign, summary) = (signed(&detail)?, &detail.summary);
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
    let (recommended, advice) = scores::recommendation(scores).unzip();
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
            next_step(request.directory)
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
    if campaign.method().is_improvement() {
        return Err(refused(format!(
            "campaign '{name}' makes the next version of a published model, which is used as it is and cannot be refitted; \
             `fieldmark campaign show {name}` prints its gain on your own held-out records"
        )));
    }
    if !campaign.can_be_refitted() {
        return Err(refused(format!(
            "campaign '{name}' trains parameters inside a TorchScript model; only a head or an additive model can be refitted"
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

fn next_step(directory: &Path) -> String {
    // A bare name would be taken for a release.
    let path = match directory.components().next() {
        Some(Component::Normal(_)) => Path::new(".").join(directory),
        _ => directory.to_owned(),
    };
    format!(
        "wrote {}. Nothing left this machine, and no privacy budget was spent. The model is not private: it can \
         reveal your records, so keep it here. Serve it with `fieldmark serve {}`",
        path.display(),
        quoted(&path.to_string_lossy())
    )
}

#[cfg(test)]
mod tests {

    use super::*;

    #[test]
    fn the_package_is_served_by_its_path() {
        assert!(next_step(Path::new("tickets-refitted")).contains("serve ./tickets-refitted"));
        assert!(next_step(Path::new("/models/my tickets")).contains("serve '/models/my tickets'"));
    }
}
