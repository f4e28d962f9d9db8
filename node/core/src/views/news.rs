//! What happened to a model, as a pure function of the ledger and a reader's trust policy: new releases and
//! withdrawals, issues and what is said on them, results of challenges, and releases that are worse or better than
//! the one before.
//!
//! Every item follows from records that are held and count; its id is a hash of what it is about, so the
//! same item has the same id on every node and after every restart, and receivers can tell repeats. Its time
//! is that of the records, by their authors' clocks. An item goes away when the records it rests on stop
//! counting; what was delivered stays delivered.
//!
//! Results of committees that the reader's policy does not accept are told as such, and nothing is concluded
//! from them: whoever runs a committee of its own could otherwise raise an alarm about any model.

mod campaigns;
mod comparisons;
mod findings;
pub mod results;

use fieldmark_api::marketplace::fingerprinted;
use fieldmark_ledger::catalogue::{self, Model, ReleaseView};
use fieldmark_ledger::issues;
use fieldmark_protocol::PublicKey;
use fieldmark_protocol::RecordId;
use fieldmark_protocol::machine::{Read, StoreError};
use fieldmark_protocol::trust::TrustPolicy;

use super::listing::is_author_listed;
pub use crate::registry::news::{News, NewsKind, news_id};
pub use campaigns::open_campaigns;
pub use results::{CHALLENGES_READ_MAX, DRIFT_PSI, warning_text};

/// Everything that happened to a model, oldest first.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn news(store: &dyn Read, model: &Model, policy: &TrustPolicy) -> Result<Vec<News>, StoreError> {
    let releases = catalogue::of_model(store, model)?;
    let mut found = Vec::new();
    for release in &releases {
        found.push(match release.variant_of(&releases) {
            Some(original) => variant(model, release, original),
            None => published(model, release),
        });
        found.extend(withdrawn(model, release));
    }
    words(store, model, policy, &mut found)?;
    results::results(store, model, &releases, policy, &mut found)?;
    campaigns::add(store, model, &releases, policy, &mut found)?;
    found.sort_by_key(|news| (news.at_ms, news.id));
    found.dedup_by_key(|news| news.id);
    Ok(found)
}

fn published(model: &Model, release: &ReleaseView) -> News {
    News {
        id: news_id(NewsKind::Release, model, &[release.id.as_bytes()]),
        kind: NewsKind::Release,
        model: model.name.clone(),
        owner: model.owner,
        release: release.id,
        version: release.release.version.clone(),
        at_ms: release.created_at_ms,
        title: format!("{} was published", release.label()),
        detail: fieldmark_protocol::card::without_placeholders(&release.release.summary),
        path: format!("/models/{}", release.id),
        records: vec![release.id],
        warnings: Vec::new(),
        variant_of: None,
        access: None,
        alert: None,
    }
}

fn variant(model: &Model, release: &ReleaseView, original: &ReleaseView) -> News {
    let (label, of) = (release.label(), original.label());
    News {
        title: format!("{label} was published as a variant of {of}"),
        variant_of: Some(original.id),
        ..published(model, release)
    }
}

fn withdrawn(model: &Model, release: &ReleaseView) -> Option<News> {
    let withdrawal = release.withdrawn.as_ref()?;
    Some(News {
        id: news_id(NewsKind::Withdrawal, model, &[release.id.as_bytes()]),
        kind: NewsKind::Withdrawal,
        at_ms: withdrawal.created_at_ms,
        title: format!("{} was withdrawn", release.label()),
        detail: withdrawal.reason.clone(),
        records: vec![withdrawal.id],
        ..published(model, release)
    })
}

/// Issues and comments that the model's page shows.
fn words(
    store: &dyn Read,
    model: &Model,
    policy: &TrustPolicy,
    found: &mut Vec<News>,
) -> Result<(), StoreError> {
    let is_listed = |author: &PublicKey, at_ms| is_author_listed(store, policy, &model.owner, author, at_ms);
    for issue in issues::issues(store, model)?.issues {
        if !is_listed(&issue.author, issue.created_at_ms)? {
            continue;
        }
        let Some(thread) = issues::thread(store, &issue.id)? else {
            continue;
        };
        let item = |kind: NewsKind, record: RecordId, at_ms, title: String, detail: &str| News {
            id: news_id(kind, model, &[record.as_bytes()]),
            kind,
            model: model.name.clone(),
            owner: model.owner,
            release: issue.release,
            version: issue.version.clone(),
            at_ms,
            title,
            detail: detail.to_owned(),
            path: format!("/issues/{}", issue.id),
            records: vec![record],
            warnings: Vec::new(),
            variant_of: None,
            access: None,
            alert: None,
        };
        let by = |name: &Option<String>, key: &PublicKey| fingerprinted(name.as_deref(), key);
        let reporter = by(&issue.author_name, &issue.author);
        let title = format!("{reporter} opened an issue: {}", issue.title);
        found.push(item(
            NewsKind::Issue,
            issue.id,
            issue.created_at_ms,
            title,
            &issue.body,
        ));
        for comment in &thread.comments {
            if !is_listed(&comment.author, comment.created_at_ms)? {
                continue;
            }
            let (kind, did) = match comment.opens {
                None => (NewsKind::Comment, "commented on"),
                Some(false) => (NewsKind::IssueClosed, "closed"),
                Some(true) => (NewsKind::IssueReopened, "reopened"),
            };
            let who = by(&comment.author_name, &comment.author);
            let title = format!("{who} {did} the issue: {}", issue.title);
            found.push(item(
                kind,
                comment.id,
                comment.created_at_ms,
                title,
                &comment.body,
            ));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests;
