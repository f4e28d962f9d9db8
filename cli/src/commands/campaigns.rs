//! `campaign`: dispatches the subcommands, and implements `verify`.

mod create;
mod improve;
mod oversize;
mod plan;
mod refit;
pub(super) mod show;

use fieldmark_api::campaigns::{CampaignDetail, VerifiedCampaign};
use fieldmark_api::challenges::Mode;
use fieldmark_api::datasets::{Dataset, Datasets};
use fieldmark_api::series::Consents;
use fieldmark_node::private_eval::binding::Terms;
use fieldmark_node::training::{invalid, refused, size};
use fieldmark_protocol::campaign::Campaign as Signed;
use fieldmark_protocol::manifest::{HEAD_FILE, MANIFEST_FILE};
use fieldmark_protocol::task::Task;
use serde_json::json;

use super::series::{self, SeriesKind};
use super::{JoinCommand, releases};
use crate::args::Global;
use crate::args::campaigns::{Campaign, CampaignAction, Join};
use crate::client::{Client, encoded};
use crate::failure::Failure;
use crate::output::Output;
use crate::text;

/// `campaign`
pub(crate) fn campaign(
    global: &Global,
    args: &Campaign,
    join: JoinCommand<Join>,
    out: &Output,
) -> anyhow::Result<()> {
    match &args.action {
        CampaignAction::Plan(args) => plan::plan(global, args, out),
        CampaignAction::Create(args) => match &args.file {
            Some(path) => create::create(global, args, path, out),
            None => improve::create(global, &args.improvement, args, out),
        },
        CampaignAction::List => show::list(global, out),
        CampaignAction::Show(args) => show::show(global, args, out),
        CampaignAction::Join(args) => join(global, args, out),
        CampaignAction::Refit(args) => refit::refit(global, args, out),
        CampaignAction::Leave(args) => series::leave(global, SeriesKind::Campaign, &args.reference, out),
        CampaignAction::Stop(args) => series::stop(global, SeriesKind::Campaign, args, out),
        CampaignAction::Verify(args) => verify(global, &args.reference, out),
    }
}

fn verify(global: &Global, reference: &str, out: &Output) -> anyhow::Result<()> {
    let path = format!("campaigns/{}/verify", encoded(reference));
    let client = Client::connect(global)?;
    let recompute = || client.post::<VerifiedCampaign>(&path, &json!({}));
    let verified = out.during("recomputing the result", recompute)?;
    releases::tell_withdrawn(global, &verified.release.to_string(), out);
    // The node has checked that a head's manifest differs in nothing else.
    let changed = match verified.file.as_str() {
        HEAD_FILE => {
            let others = verified.changed.iter().filter(|file| *file != MANIFEST_FILE);
            let others = String::from_iter(others.flat_map(|file| ["; ", file]));
            format!("{MANIFEST_FILE}, only in version and parent{others}")
        }
        _ => verified.changed.join(", "),
    };
    let files = Vec::from_iter(
        [&verified.file]
            .into_iter()
            .chain(&verified.copies)
            .map(String::as_str),
    );
    out.result(&verified, || {
        format!(
            "verified: {} of release {} {} the result of campaign '{}'\n\n{}",
            text::plain(&files.join(if files.len() > 2 { ", " } else { " and " })),
            verified.release.short(),
            if files.len() > 1 { "match" } else { "matches" },
            text::plain(&verified.name),
            text::fields(&[
                ("rounds applied", verified.rounds.to_string()),
                ("recomputed", verified.computed.to_string()),
                ("published", verified.published.to_string()),
                ("other changed files", changed.clone()),
            ])
        )
    })
}

pub(super) fn find(client: &Client, reference: &str) -> anyhow::Result<CampaignDetail> {
    let path = format!("campaigns/{}", encoded(reference));
    Ok(client.get::<CampaignDetail>(&path)?.into_read())
}

/// The campaign as its author signed it.
pub(super) fn signed(detail: &CampaignDetail) -> anyhow::Result<Signed> {
    Ok(Signed::decode(&hex::decode(&detail.payload)?)?)
}

/// A warning if the comparison would spend privacy budget and show no scores.
pub(super) fn futile_comparison(detail: &CampaignDetail) -> Option<String> {
    let campaign = signed(detail).ok()?;
    // One record is held out for every four that train.
    let (expected, needed) = (
        campaign.records / 4,
        fieldmark_node_core::series::campaigns::held_out_needed(&campaign)?,
    );
    (expected < needed).then(|| {
        format!(
            "the final comparison will spend privacy budget but probably show no scores: the companies hold out at most about \
             {expected} records, and it needs about {needed} at comparison_epsilon = {}",
            text::decimal(detail.summary.epsilon_comparison)
        )
    })
}

fn registered(client: &Client, name: &str) -> anyhow::Result<Dataset> {
    let datasets = client.get::<Datasets>("datasets")?.into_read().datasets;
    let missing = || {
        Failure::not_found(format!(
            "dataset '{name}' not found; list datasets with `fieldmark data list`, or register one with `fieldmark data add`"
        ))
    };
    let found = datasets.into_iter().find(|dataset| dataset.name == name);
    Ok(found.ok_or_else(missing)?)
}

/// A dataset with the label map that it has in a campaign, for commands that read it locally.
fn as_joined(client: &Client, round: &Task, dataset: Dataset) -> anyhow::Result<Dataset> {
    let terms = Terms {
        task: round,
        mode: Mode::Isolated,
        models: &[],
        trains_network: false,
    };
    let map = terms.earlier_map(&client.get::<Consents>("consents")?.consents, &dataset.name);
    Ok(dataset.with_label_map(&map))
}
