//! `campaign refit`: adapts a campaign's head to one company's records, without noise, and writes it as a local package.

mod scores;

use std::path::{Component, Path};

use fieldmark_api::campaigns::CampaignSummary;
use fieldmark_node::training::features;
use fieldmark_node::training::refit::{self, HeadRelease};
use fieldmark_protocol::RecordId;
use serde_json::json;

use super::{find, join, refused, registered, signed};
use crate::args::Global;
use crate::args::campaigns::Refit;
use crate::client::{Client, data_dir};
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
    let directory = args.out.clone();
    let directory = directory.unwrap_or_else(|| format!("{}-refitted", campaign.name()).into());
    releases::check_free(&directory)?;
    let dataset = registered(&client, &args.dataset)?;
    refit::check_records(&dataset.name, dataset.records)?;
    let pulled = |id: RecordId| {
        let detail = pull::here(&client, &id.to_string(), out)?;
        HeadRelease::read(detail, releases::held(global, &id.to_string())?.1)
    };
    let (base, result) = (pulled(base)?, pulled(result)?);
    refit::check_only_the_head_differs(&base, &result)?;

    let host = host::new(global, &args.runner, out);
    let features = features::for_refit(&host, &data_dir(global)?, &campaign, &dataset)?;
    let notes = join::warnings(&features);
    notes.iter().for_each(|note| out.warning(note));
    let (training, held_out) = refit::usable_records(&dataset.name, &features)?;
    let fit = || refit::refit(&campaign, (&base, &result), &features, &directory);
    let scores = out.during("refitting the head", fit)?;

    let value = json!({
        "campaign": summary.id, "name": summary.name, "dataset": dataset.name, "metric": scores.metric.key(),
        "scores": scores::scores_json(&scores), "differences": scores::differences_json(&scores), "conclusion": scores::conclusion(&scores),
        "records": training, "held_out": held_out, "failed": features.failed, "unknown_labels": features.unknown_labels,
        "worse_than_parent": summary.worse_than_parent(), "package": absolute(&directory)?.to_string_lossy(), "notes": notes,
    });
    out.result(&value, || {
        format!(
            "refitted the result of campaign '{}' on {training} records of '{}', and scored it on {held_out} held-out records\n\n\
             {}\n\n{}\n\n{}",
            text::plain(&summary.name),
            dataset.name,
            scores::tables(&scores),
            scores::conclusion(&scores),
            next_step(&directory)
        )
    })
}

fn base_and_result(campaign: &CampaignSummary) -> anyhow::Result<(RecordId, RecordId)> {
    let name = text::plain(&campaign.name);
    if !campaign.head {
        return Err(refused(format!(
            "campaign '{name}' trains parameters inside a TorchScript model; only a head can be refitted"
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
        "wrote {}. Nothing left this machine, and no privacy budget was spent. The refitted model is not private: it can \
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
