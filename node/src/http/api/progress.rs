//! The progress of a window, for its aggregators.

use std::time::Duration;

use fieldmark_api::campaigns::Participant;
use fieldmark_api::challenges::WindowProgress;
use fieldmark_ledger::batch::{self, Phase};
use fieldmark_ledger::{campaigns, identity, tasks};
use fieldmark_node_core::aggregation::progress::{LISTED_MAX, Received};
use fieldmark_node_core::io::Command;
use fieldmark_node_core::series::contributor;
use fieldmark_protocol::task::Eligibility;
use fieldmark_protocol::{PublicKey, RecordId};
use tokio::time::{Instant, sleep, timeout};

use crate::http::read;
use crate::services::failure::Failure;
use crate::services::handle::NodeHandle;

/// Longest wait for connections to the committee, and for the leader's response.
const WAIT_MAX: Duration = Duration::from_secs(1);

/// How many reports an open feedback window or a campaign's step has. Its leader tells the operator, and the companies that have reported.
pub(crate) async fn reports_so_far(handle: &NodeHandle, task: RecordId) -> Result<Option<u64>, Failure> {
    let own = handle.home.identity.public();
    let found = read(handle, move |store| {
        let Some(view) = tasks::task(store, &task)?.filter(|view| view.task.shares_report_count()) else {
            return Ok(None);
        };
        let takes_part =
            view.author == own || contributor::kept(store, view.batch())?.is_some_and(|own| !own.waits());
        let is_open = batch::batch(store, view.batch())?.phase == Phase::Open;
        Ok((takes_part && is_open).then_some(view))
    });
    let Some(view) = found.await? else { return Ok(None) };
    let Some(leader) = view.task.leader().map(|leader| leader.node_key) else {
        return Ok(None);
    };
    handle.command(Command::Reach(vec![leader])).await?;
    let end = Instant::now() + WAIT_MAX;
    while handle.met(&leader).is_none() && Instant::now() < end {
        sleep(WAIT_MAX / 20).await;
    }
    let reply = timeout(WAIT_MAX, handle.command(Command::Progress(view))).await;
    Ok(reply
        .ok()
        .and_then(|reply| Some(reply.ok()?.value::<Received>()?.count)))
}

/// `None` unless this node aggregates the task and it has not ended.
pub(crate) async fn of(handle: &NodeHandle, task: RecordId) -> Result<Option<WindowProgress>, Failure> {
    let own = handle.home.node_key.public();
    let found = read(handle, move |store| {
        let Some(view) = tasks::task(store, &task)?.filter(|view| view.task.seat(&own).is_some()) else {
            return Ok(None);
        };
        let phase = batch::batch(store, view.batch())?.phase;
        Ok((!matches!(phase, Phase::Released | Phase::Aborted)).then_some(view))
    });
    let Some(view) = found.await? else { return Ok(None) };
    let nodes = Vec::from_iter(view.task.committee.iter().map(|member| member.node_key));
    handle.command(Command::Reach(nodes.clone())).await?;
    let (node, end) = (handle.clone(), Instant::now() + WAIT_MAX);
    let is_reachable = move |key: &PublicKey| *key == own || node.met(key).is_some();
    while !nodes.iter().all(&is_reachable) && Instant::now() < end {
        sleep(WAIT_MAX / 20).await;
    }
    let reply = timeout(WAIT_MAX, handle.command(Command::Progress(view.clone()))).await;
    let received = reply.ok().and_then(|reply| reply.ok()?.value::<Received>());
    read(handle, move |store| {
        let named = |&identity: &PublicKey| {
            identity::name(store, &identity).map(|name| Participant { identity, name })
        };
        let mut progress = WindowProgress::default();
        for member in &view.task.committee {
            match is_reachable(&member.node_key) {
                true => progress.reachable.push(named(&member.identity)?),
                false => progress.unreachable.push(named(&member.identity)?),
            }
        }
        if let Some(Received { count, contributors }) = received {
            let mut expected = match (view.task.campaign_id(), &view.task.eligibility) {
                (Some(campaign), _) => campaigns::participants(store, &campaign)?,
                (None, Eligibility::List(list)) => list.iter().copied().collect(),
                (None, Eligibility::Invited(list)) => {
                    let mut invites = super::invites::of_series(store, &view.id)?;
                    invites.retain(|one| one.state == "redeemed" && one.role == "company");
                    let mut all = list.clone();
                    all.extend(invites.into_iter().filter_map(|one| Some(one.used_by?.identity)));
                    all.into_iter().collect()
                }
                _ => Vec::new(),
            };
            // A list that was cut short does not show who is missing.
            expected.retain(|key| contributors.len() < LISTED_MAX && !contributors.contains(key));
            progress.received = Some(count);
            progress.reported = contributors.iter().map(named).collect::<Result<_, _>>()?;
            progress.not_reported = expected.iter().map(named).collect::<Result<_, _>>()?;
        }
        Ok(Some(progress))
    })
    .await
}
