//! The version and the parent of a saved model that is published under a name of this identity.

use std::path::Path;

use fieldmark_api::campaigns::{CampaignSummary, Campaigns};
use fieldmark_api::node::Status;
use fieldmark_api::releases::ReleaseDetail;
use fieldmark_compress::variant;
use fieldmark_package::Package;
use fieldmark_protocol::PublicKey;
use fieldmark_protocol::manifest::{CARD_FILE, MANIFEST_FILE};
use fieldmark_protocol::release::{Release, next_version};

use crate::client::{Client, encoded};
use crate::failure::{Exit, classify};
use crate::output::Output;

/// The version that an import writes.
const FIRST: &str = "1.0.0";

/// Makes a package the next version of its model, unless it has a new version already or its files are published.
pub(super) fn assign(client: &Client, folder: &Path, out: &Output) -> anyhow::Result<()> {
    // The node reports why a directory is not a valid package.
    let Ok(package) = Package::read(folder) else {
        return Ok(());
    };
    let model = &package.manifest().model;
    let author = client.get::<Status>("status")?.ready.identity;
    let own = |suffix: &str| {
        let reference = encoded(&format!("{author}/{}{suffix}", model.name));
        // Unlike `get`, this does not wait for a release to arrive.
        match client.get_bytes(&format!("releases/{reference}?newest=true")) {
            Err(error) if classify(&error).0 == Exit::NotFound => Ok(None),
            found => anyhow::Ok(Some(serde_json::from_slice::<ReleaseDetail>(&found?)?)),
        }
    };
    let taken = own(&format!("@{}", model.version))?;
    let newest = own("")?.filter(|_| taken.is_some() || model.version == FIRST);
    let Some(parent) = newest.as_ref().or(taken.as_ref()) else {
        return Ok(());
    };
    let release = package.hash()?;
    if taken.as_ref().is_some_and(|taken| has_files(taken, &release)) {
        if parent.row.version != model.version {
            out.warning(&format!(
                "this model is already published as {}, and {} stays the newest version; to roll back, withdraw that one",
                package.title(),
                parent.row.version
            ));
        }
        return Ok(());
    }
    if has_files(parent, &release) {
        return Ok(variant::set_version(folder, &parent.row.version, parent.parent)?);
    }
    let campaigns = running_campaigns(client, author, &model.name)?;
    for campaign in &campaigns {
        out.note(&format!(
            "the campaign '{}' still trains an earlier release, and has reserved version {}",
            campaign.name, campaign.version
        ));
    }
    let mut version = next_version(&parent.row.version);
    while campaigns.iter().any(|campaign| campaign.version == version)
        || own(&format!("@{version}"))?.is_some()
    {
        version = next_version(&version);
    }
    variant::set_version(folder, &version, Some(parent.row.id))?;
    out.note(&format!(
        "this is version {version}; its parent is {}@{}",
        model.name, parent.row.version
    ));
    Ok(())
}

/// The author's unfinished campaigns on a model. Each has signed the version of its result.
fn running_campaigns(
    client: &Client,
    author: PublicKey,
    model: &str,
) -> anyhow::Result<Vec<CampaignSummary>> {
    let mut campaigns = client.get::<Campaigns>("campaigns")?.into_read().campaigns;
    campaigns.retain(|campaign| {
        let base = campaign
            .base
            .as_ref()
            .and_then(|base| base.name.as_ref()?.split_once('@'));
        let is_running = campaign.stopped.is_none() && campaign.stage != "finished";
        is_running && campaign.author == author && base.is_some_and(|(name, _)| name == model)
    });
    Ok(campaigns)
}

/// Whether a published release has the files of a new one, apart from the manifest and the card.
fn has_files(published: &ReleaseDetail, new: &Release) -> bool {
    new.artifacts.iter().all(|file| {
        [MANIFEST_FILE, CARD_FILE].contains(&file.path.as_str())
            || published
                .artifacts
                .iter()
                .any(|own| own.blake3 == file.blake3.to_string())
    })
}
