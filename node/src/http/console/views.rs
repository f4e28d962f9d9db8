//! The console's pages: responses of the API's handlers, passed to `fieldmark-pages`.

use fieldmark_api::access::{AccessFilter, AccessRole, AccessRow};
use fieldmark_api::approvals::ApprovalState;
use fieldmark_api::audit::AuditQuery;
use fieldmark_api::marketplace::Listing;
use fieldmark_api::series::JoinKind;
use fieldmark_api::traffic::AskTraffic;
use fieldmark_node_core::kernel::audit::stored_head;
use fieldmark_node_core::series::contributor::own_scores;
use fieldmark_node_core::views::board;
use fieldmark_pages::console::{self as pages, CampaignScores, Inbox, Page, SeriesProgress};

use super::Visit;
use crate::home::now_ms;
use crate::http::extract::{Json, Path, Query};
use crate::http::{api, read, read_with};
use crate::services::failure::Failure;
use crate::training::features::own_gain;

/// Entries on one page of the audit log.
const AUDIT_ENTRIES: u64 = 50;

pub(super) async fn inbox(visit: &Visit) -> Result<Page, Failure> {
    let Json(all) = api::series::consents(visit.node()).await?;
    let mut open = api::invites::invitations(visit.node()).await?.0.invitations;
    for request in all
        .approvals
        .iter()
        .filter(|request| request.state == ApprovalState::Waiting)
    {
        open.retain(|one| ![one.series, one.record].contains(&request.form.preview.challenge));
    }
    let mut upcoming = Vec::new();
    for one in open
        .iter_mut()
        .filter(|one| one.terms.kind == JoinKind::Challenge)
    {
        let record = one.record;
        let window = read(&visit.handle, move |store| api::challenges::held(store, record)).await?;
        if window.task.task.opens_at_ms > now_ms() {
            upcoming.push((record, window.task.task.opens_at_ms));
        }
        one.name = window.challenge.challenge.name;
    }
    let (declined, invitations) = open
        .into_iter()
        .partition(|one| visit.handle.home.declined(&one.series).is_some());
    let node = visit.node();
    let health = crate::http::blocking(move || {
        crate::services::health::check_now(&node);
        Ok(node.health.problems())
    })
    .await?;
    Ok(pages::inbox(&Inbox {
        health,
        access_requests: customers(visit).await?.iter().filter(|row| row.pending).count(),
        requests: all.approvals,
        invitations,
        declined,
        upcoming,
        consents: all.consents.len(),
    }))
}

pub(super) async fn request(visit: &Visit) -> Result<Page, Failure> {
    let Json(mut request) = api::approvals::show(visit.node(), Path(visit.id.clone())).await?;
    // Trust is not part of the terms, and a join goes by the current policy.
    if matches!(request.state, ApprovalState::Waiting | ApprovalState::Failed) {
        let trust = visit.handle.home.trust_now()?;
        let committee = &mut request.form.preview.committee;
        let relied_on = trust.relied_on(&committee.iter().map(|seat| seat.identity).collect());
        for seat in committee {
            seat.trusted = relied_on.contains(&seat.identity);
        }
    }
    // The address of a request is passed on, and its terms can be requested again.
    let is_withdrawn = request.state == ApprovalState::Withdrawn;
    let notice = visit.fields.notice.filter(|_| is_withdrawn);
    Ok(pages::request(&request, &visit.frame).with_notice(notice))
}

pub(super) async fn consents(visit: &Visit) -> Result<Page, Failure> {
    let Json(all) = api::series::consents(visit.node()).await?;
    let rows = read_with(&visit.handle, move |node, store| {
        let mut rows = Vec::new();
        for consent in all.consents {
            let tasks = match fieldmark_ledger::campaigns::campaign(store, &consent.series)? {
                Some(campaign) => fieldmark_ledger::campaigns::steps(store, &campaign)?,
                None => Vec::from_iter(
                    fieldmark_ledger::series::windows(store, &consent.series)?
                        .into_iter()
                        .map(|window| window.task),
                ),
            };
            let latest = tasks
                .iter()
                .rev()
                .find_map(|task| api::joining::own(node, task).transpose());
            rows.push((consent, latest.transpose()?));
        }
        Ok(rows)
    });
    Ok(pages::consents(&rows.await?, &visit.frame.visitor).with_notice(visit.fields.notice))
}

pub(super) async fn budgets(visit: &Visit) -> Result<Page, Failure> {
    Ok(pages::budgets(&api::budgets::list(visit.node()).await?.0))
}

pub(super) async fn production(visit: &Visit) -> Result<Page, Failure> {
    let Json(report) = api::report::traffic_report(visit.node(), Query(AskTraffic::default())).await?;
    Ok(pages::production(&report))
}

pub(super) async fn audit(visit: &Visit) -> Result<Page, Failure> {
    let head = read(&visit.handle, |store| Ok(stored_head(store)?)).await?;
    let length = head.map_or(AUDIT_ENTRIES, |head| head.seq.saturating_add(1));
    let end = visit.fields.before.unwrap_or(length).min(length);
    let from = end.saturating_sub(AUDIT_ENTRIES);
    let query = AuditQuery {
        from,
        since_ms: None,
        limit: usize::try_from(end - from).ok(),
    };
    let Json(page) = api::audit::page(visit.node(), Query(query)).await?;
    Ok(pages::audit(
        &page,
        (from > 0).then_some(from),
        (end < length).then_some(end.saturating_add(AUDIT_ENTRIES)),
    ))
}

pub(super) async fn access(visit: &Visit) -> Result<Page, Failure> {
    let rows = customers(visit).await?;
    let keys = Vec::from_iter(rows.iter().map(|row| row.customer));
    let identities = api::marketplace::publishers(&visit.handle, keys).await?;
    Ok(pages::access(
        &rows,
        &identities.into_iter().collect(),
        &visit.frame.visitor,
    ))
}

/// The latest release of each of this node's models, or the release that was asked for.
pub(super) async fn results(visit: &Visit) -> Result<Page, Failure> {
    let (releases, count) = if visit.fields.model.is_empty() {
        let Json(own) = api::marketplace::publisher(
            visit.node(),
            Path(visit.frame.node.identity.to_string()),
            Query(Listing::default()),
        )
        .await?;
        (
            Vec::from_iter(own.models.iter().map(|row| row.id.to_string())),
            own.model_count,
        )
    } else {
        (vec![visit.fields.model.clone()], 1)
    };
    let mut overviews = Vec::new();
    for release in releases {
        overviews.push(
            api::marketplace::model_overview(
                &visit.handle,
                release,
                crate::services::cards::Audience::Public,
                Listing::default(),
                axum::http::HeaderMap::new(),
            )
            .await?,
        );
    }
    Ok(pages::results(&overviews, count))
}

pub(super) async fn participants(visit: &Visit) -> Result<Page, Failure> {
    let Json(invited) = api::invites::list(visit.node()).await?;
    let members = match visit.handle.home.config.is_private() {
        true => api::members::list(visit.node()).await?.0.members,
        false => Vec::new(),
    };
    Ok(pages::participants(
        &operated(visit).await?,
        &invited.invites,
        &members,
    ))
}

pub(super) async fn series(visit: &Visit) -> Result<Page, Failure> {
    let series = operated(visit)
        .await?
        .into_iter()
        .find(|one| one.id.to_string() == visit.id);
    let series = series.ok_or_else(|| Failure::not_found("this node does not operate such a series"))?;
    let progress = match series.task {
        Some(task) => Box::pin(api::progress::of(&visit.handle, task)).await?,
        None => None,
    };
    let Json(invited) = api::invites::list(visit.node()).await?;
    Ok(pages::series(
        &series,
        &progress.unwrap_or_default(),
        &invited.invites,
    ))
}

pub(super) async fn scores(visit: &Visit) -> Result<Page, Failure> {
    let trust = visit.handle.trust()?;
    let campaigns = api::campaigns::list(visit.node()).await?.0.campaigns;
    read_with(&visit.handle, move |node, store| {
        let gains = Vec::from_iter(campaigns.iter().filter_map(|campaign| {
            let selection = campaign.selection.as_ref()?;
            let kept = selection.kept.unwrap_or(selection.fraction);
            let gain = own_gain(node.home.path(), campaign.id, kept)?;
            Some(CampaignScores {
                name: campaign.name.clone(),
                summary: gain.describe(!campaign.kept_nothing()),
            })
        }));
        Ok(pages::scores(&own_scores::latest(store, &trust)?, &gains))
    })
    .await
}

pub(super) async fn leaderboard(visit: &Visit) -> Result<Page, Failure> {
    let (trust, id) = (visit.handle.trust()?, visit.id.clone());
    read(&visit.handle, move |store| {
        let id = api::challenges::find(store, &id)?.challenge.id;
        let board = board::board(store, &id, &trust)?;
        let disclosures = board::disclosures(store, &board, &trust)?;
        Ok(pages::leaderboard(&board, &disclosures))
    })
    .await
}

/// The requests and grants for this node's own models.
async fn customers(visit: &Visit) -> Result<Vec<AccessRow>, Failure> {
    let Json(mut all) = api::access::list(visit.node(), Query(AccessFilter::default())).await?;
    all.access.retain(|row| row.role == AccessRole::Publisher);
    Ok(all.access)
}

/// The series that this node operates.
async fn operated(visit: &Visit) -> Result<Vec<SeriesProgress>, Failure> {
    let own = visit.frame.node.identity;
    let series = api::challenges::list(visit.node(), Query(Listing::default()))
        .await?
        .0
        .series;
    let campaigns = api::campaigns::list(visit.node()).await?.0.campaigns;
    let series = series
        .into_iter()
        .filter(|row| row.latest.operator == own)
        .map(|row| SeriesProgress {
            id: row.id,
            name: row.name,
            kind: if row.is_feedback {
                JoinKind::Feedback
            } else {
                JoinKind::Challenge
            },
            stage: row
                .stopped
                .map_or(row.latest.stage.name(), |_| "stopped")
                .to_owned(),
            task: Some(row.latest.task),
            leaderboard: Some(row.latest.id),
            reports: row.latest.reports,
            min_batch: row.latest.min_batch,
            joined: Vec::new(),
            verdict: None,
        });
    let campaigns = campaigns
        .into_iter()
        .filter(|row| row.author == own)
        .map(|row| SeriesProgress {
            verdict: row
                .selection_verdict()
                .map(|text| text.trim_end_matches('.').to_owned()),
            id: row.id,
            name: row.name,
            kind: JoinKind::Campaign,
            stage: row.stage,
            task: row.steps.last().map(|step| step.task),
            leaderboard: row.comparison,
            reports: row.steps.last().map_or(0, |step| step.contributors),
            min_batch: row.min_batch,
            joined: row.participants,
        });
    Ok(series.chain(campaigns).collect())
}
