//! Snapshots of traffic outside a join: the hint that offers one to a campaign, and the notes on their removal with the requests.

use fieldmark_api::campaigns::{CampaignSummary, Campaigns};
use fieldmark_api::datasets::{Datasets, is_traffic_snapshot};
use fieldmark_api::joins::sufficient_limit;
use fieldmark_node::services::traffic::dataset::PREFIX;
use fieldmark_node_core::series::join::resolve::{LIMIT_DEFAULT, MARGIN};
use fieldmark_node_core::served::report::is_named;
use fieldmark_node_core::served::traffic;
use fieldmark_results::shell_quoted;

use crate::args::Global;
use crate::client::Client;
use crate::output::Output;
use crate::text;

/// The hint to join an improvement campaign with this node's requests to its model, if it has any and has not joined.
pub(in crate::commands) fn offer(global: &Global, campaign: &CampaignSummary) -> Option<String> {
    if campaign.stage != "gathering" || !campaign.method().is_improvement() {
        return None;
    }
    let model = campaign.base.as_ref()?.name.as_deref()?.split('@').next()?;
    let (home, store) = super::stored(global).ok()?;
    let identity = home.identity.public();
    let has_joined = campaign.participants.iter().any(|one| one.identity == identity);
    let has_traffic = traffic::models(&store)
        .ok()?
        .iter()
        .any(|own| is_named(own, model));
    // A stated limit would also be the budget of the snapshot, whose default pays for a series too.
    let limit = sufficient_limit(campaign.epsilon_total * MARGIN);
    let budget = match limit > LIMIT_DEFAULT {
        true => format!(" --budget {limit}"),
        false => String::new(),
    };
    (has_traffic && !has_joined).then(|| {
        text::plain(&format!(
            "Help to improve {model} with your labelled requests: `fieldmark campaign join {} --dataset {}{budget}`. A file or a \
             registered dataset works too.",
            shell_quoted(&campaign.name),
            shell_quoted(&format!("{PREFIX}{model}"))
        ))
    })
}

/// Those hints for all campaigns, each as a paragraph.
pub(in crate::commands) fn offers(global: &Global, found: &Campaigns) -> String {
    let hints = found
        .campaigns
        .iter()
        .filter_map(|campaign| offer(global, campaign));
    hints.flat_map(|hint| ["\n\n".to_owned(), hint]).collect()
}

/// Runs a request that erases traffic, and prints which snapshots the node has removed with it, and which it has kept.
pub(super) fn erasing<T>(
    client: &Client,
    out: &Output,
    erase: impl FnOnce() -> anyhow::Result<T>,
) -> anyhow::Result<T> {
    let before = registered(client)?;
    let erased = erase()?;
    let kept = registered(client)?;
    for name in before.iter().filter(|name| !kept.contains(name)) {
        out.note(&format!(
            "removed dataset '{name}', a snapshot of traffic; what it has spent stays spent"
        ));
    }
    for name in &kept {
        out.warning(&format!(
            "dataset '{name}' is a snapshot of traffic that a task still uses, and may hold these requests; to erase it, leave \
             what `fieldmark consents` lists for it, and run `fieldmark data remove {name}`"
        ));
    }
    Ok(erased)
}

/// The names of the registered snapshots.
fn registered(client: &Client) -> anyhow::Result<Vec<String>> {
    let Datasets { datasets, .. } = client.get::<Datasets>("datasets")?.into_read();
    let snapshots = datasets.into_iter().filter(is_traffic_snapshot);
    Ok(snapshots.map(|data| data.name).collect())
}
