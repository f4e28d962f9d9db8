//! The campaigns in which a publisher trains a model's next version: their announcement, and the verdict of a selection.
//!
//! Anyone can hold a campaign on a public model, so those of others are not announced.

use fieldmark_api::campaigns::OpenCampaign;
use fieldmark_ledger::batch;
use fieldmark_ledger::campaigns::{self as ledger, CampaignView};
use fieldmark_ledger::catalogue::{Model, ReleaseView};
use fieldmark_protocol::machine::{Read, StoreError};
use fieldmark_protocol::trust::TrustPolicy;

use super::{News, NewsKind, news_id, published, warning_text};
use crate::aggregation::course::{self, Course, Stage};
use crate::views::board::released_at_ms;
use crate::views::verdict::held_out;

/// The publisher's campaigns on these releases of one model, each with its base.
fn own<'r>(
    store: &dyn Read,
    releases: &'r [ReleaseView],
) -> Result<Vec<(CampaignView, &'r ReleaseView)>, StoreError> {
    let with_base = |view: CampaignView| {
        let base = releases
            .iter()
            .find(|one| one.author == view.author && view.campaign.base() == Some(one.id))?;
        Some((view, base))
    };
    Ok(ledger::campaigns(store)?
        .into_iter()
        .filter_map(with_base)
        .collect())
}

/// The ε of a campaign's rounds or of its held-out step, whichever is larger; their sum if a record can be in both.
fn epsilon(view: &CampaignView) -> f64 {
    let (rounds, held_out) = (
        view.campaign.round.privacy.epsilon(),
        view.campaign.comparison.epsilon(),
    );
    match view.campaign.kind().splits_once() {
        true => rounds.max(held_out),
        false => rounds + held_out,
    }
}

/// Whether companies can still join.
const fn is_open(stage: Stage) -> bool {
    matches!(stage, Stage::Gathering | Stage::Training)
}

fn announced(view: &CampaignView, base: &ReleaseView, stage: Stage) -> OpenCampaign {
    OpenCampaign {
        id: view.id,
        name: view.campaign.name().to_owned(),
        base: base.label(),
        version: view.campaign.version.clone(),
        stage: stage.name().to_owned(),
        epsilon: epsilon(view),
    }
}

/// Those of the publisher's campaigns on these releases that companies can still join, newest first.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn open_campaigns(store: &dyn Read, releases: &[ReleaseView]) -> Result<Vec<OpenCampaign>, StoreError> {
    let mut found = Vec::new();
    for (view, base) in own(store, releases)? {
        let stage = course::progress(store, &view)?.stage;
        found.extend(is_open(stage).then(|| announced(&view, base, stage)));
    }
    Ok(found)
}

/// Adds their news.
pub(super) fn add(
    store: &dyn Read,
    model: &Model,
    releases: &[ReleaseView],
    policy: &TrustPolicy,
    found: &mut Vec<News>,
) -> Result<(), StoreError> {
    for (view, base) in own(store, releases)? {
        let item = News {
            id: news_id(NewsKind::Campaign, model, &[view.id.as_bytes()]),
            kind: NewsKind::Campaign,
            at_ms: view.created_at_ms,
            title: format!(
                "campaign '{}' trains version {} from {}",
                view.campaign.name(),
                view.campaign.version,
                base.label()
            ),
            detail: format!(
                "eligible companies can join it, at ε = {} per record or person",
                fieldmark_api::budgets::format_epsilon(epsilon(&view))
            ),
            path: format!("/campaigns/{}", view.id),
            records: vec![view.id],
            ..published(model, base)
        };
        // A version of an earlier task version has a version window, with news of its own.
        if view
            .campaign
            .selection()
            .is_some_and(|task| task.is_public_selection())
        {
            let course = course::progress(store, &view)?;
            let result = releases.iter().find(|one| course.result == Some(one.id));
            let about = result.map_or_else(
                || item.clone(),
                |result| News {
                    kind: NewsKind::Aggregate,
                    path: item.path.clone(),
                    ..published(model, result)
                },
            );
            found.extend(verdict(store, model, (&view, &course), policy, about)?);
        }
        // An upgrade must not announce the campaigns that ended before it.
        if view.campaign.round.version.has_public_selection()
            || is_open(course::progress(store, &view)?.stage)
        {
            found.push(item);
        }
    }
    Ok(())
}

/// The verdict of a finished campaign, as news with the kind, the release and the path of `about`.
fn verdict(
    store: &dyn Read,
    model: &Model,
    (view, course): (&CampaignView, &Course),
    policy: &TrustPolicy,
    about: News,
) -> Result<Option<News>, StoreError> {
    let read = held_out(store, view, course, policy)?;
    let (Some(scores), Some(conclusion), Some(step), Stage::Finished) = (
        read.selection,
        read.conclusion,
        course.released.last(),
        course.stage,
    ) else {
        return Ok(None);
    };
    let batch = batch::batch(store, step.task.batch())?;
    let name = view.campaign.name();
    let (title, rest) = match conclusion.statements.split_first().filter(|_| scores.trusted) {
        Some((first, rest)) => (first.trim_end_matches('.').to_owned(), rest.join(" ")),
        None => (format!("campaign '{name}' has finished"), String::new()),
    };
    let mark = if conclusion.warnings.is_empty() {
        ""
    } else {
        " (with a warning)"
    };
    let source = format!("Campaign '{name}', {} companies", step.contributors);
    Ok(Some(News {
        id: news_id(about.kind, model, &[view.id.as_bytes(), step.task.id.as_bytes()]),
        at_ms: released_at_ms(store, &batch)?.unwrap_or(0).max(about.at_ms),
        title: format!("{title}{mark}"),
        detail: format!("{rest} {source}{}", warning_text(name, &conclusion.warnings))
            .trim_start()
            .to_owned(),
        records: batch
            .shares()
            .unwrap_or_default()
            .iter()
            .map(|held| held.id)
            .collect(),
        warnings: conclusion.warnings,
        ..about
    }))
}
