//! The overview of one release.

use std::collections::BTreeMap;
use std::time::Duration;

use axum::http::HeaderMap;
use fieldmark_api::access::Standing;
use fieldmark_api::marketplace::{AccessTerms, CardStatus, Listing, ModelOverview, OpenIssueRow, VersionRow};
use fieldmark_ledger::catalogue::{self, ReleaseView};
use fieldmark_ledger::issues;
use fieldmark_node_core::views::listing::is_author_listed;
use fieldmark_node_core::views::marketplace::{Directory, Reader, texts};
use fieldmark_node_core::{registry::access, series::campaigns};
use fieldmark_package::inspect::gguf;
use fieldmark_pages::directions::Entry;
use fieldmark_protocol::machine::Read;
use fieldmark_protocol::release::Access;

use super::fetching;
use crate::http::api::{invites, models};
use crate::http::pages::network;
use crate::http::read_with;
use crate::services::cards::{self, Audience};
use crate::services::failure::Failure;
use crate::services::handle::NodeHandle;
use crate::services::interfaces;
use crate::support::lock;

/// Longest wait for the card and the licence text.
const PATIENCE: Duration = Duration::from_secs(3);
/// Most open issues that are listed.
const ISSUES_MAX: usize = 50;
/// Most versions and variants that are listed.
const VERSIONS_MAX: usize = 200;

pub(crate) async fn model_overview(
    handle: &NodeHandle,
    reference: String,
    audience: Audience,
    listing: Listing,
    headers: HeaderMap,
) -> Result<ModelOverview, Failure> {
    let view = read_with(handle, move |node, store| {
        let id = models::resolve_to_read(node, store, &reference, audience)?;
        models::known(store, &id)
    });
    let view = view.await?;
    let card = async { cards::fetch(handle, &view, texts::card(&view)?, audience, PATIENCE).await };
    let license =
        async { cards::fetch(handle, &view, view.release.license_file()?, audience, PATIENCE).await };
    let manifest = async { cards::fetch(handle, &view, texts::manifest(&view)?, audience, PATIENCE).await };
    let (_, license_text, _) = tokio::join!(Box::pin(card), Box::pin(license), Box::pin(manifest));
    let mut overview = read_with(handle, move |node, store| {
        let reader = node.reader_for(store, audience, listing)?;
        build(
            node,
            store,
            &reader,
            &view,
            audience,
            network(node, &headers)?.entry,
        )
    })
    .await?;
    overview.terms.license_text = license_text;
    Ok(overview)
}

fn build(
    node: &NodeHandle,
    store: &dyn Read,
    reader: &Reader,
    view: &ReleaseView,
    audience: Audience,
    entry: Entry,
) -> Result<ModelOverview, Failure> {
    let (mut directory, evidence) = (Directory::new(store, reader), node.evidence(store, reader)?);
    let mut release = models::detail(node, store, view, audience)?;
    let publisher = directory.publisher(&view.author)?;
    release.row.publisher = Some(publisher.clone());
    release.row.evidence = evidence.of(&mut directory, &view.id)?;
    let mut terms = terms(&mut directory, view)?;
    match audience {
        Audience::Owner => {
            terms.standing = Some(access::standing(store, reader.now_ms, &reader.identity, view)?)
        }
        Audience::Public => (release.row.held_bytes, release.row.whole) = (0, false),
    }
    let options = options(node, view, &terms, entry);
    let mut trends = lock(&node.trends);
    let results = evidence.results(&mut directory, &view.id, &mut trends)?;
    let earlier_results = evidence.earlier_results(&mut directory, view, &mut trends)?;
    drop(trends);
    let all = listed_issues(store, reader, view)?;
    let (open, closed): (Vec<_>, Vec<_>) = all.into_iter().partition(|issue| issue.state.open);
    let mut open_issues = Vec::new();
    for issue in open.into_iter().take(ISSUES_MAX) {
        let (author, issue) = (
            directory.publisher(&issue.author)?,
            crate::http::api::issues::row(issue),
        );
        open_issues.push(OpenIssueRow { issue, author });
    }
    let mut fetch = fetching::instructions(store, view, options)?;
    if let Some(signature) = interfaces::signature(node, store, view) {
        let row = &mut release.row;
        row.task
            .extend(signature.task().filter(|_| view.release.task.is_empty()));
        fetch.usage = fetching::usage(&row.name, &fetch.reference, signature);
    }
    if audience == Audience::Public {
        // The shortest reference depends on what this node holds.
        release.reference.clone_from(&fetch.reference);
    }
    let releases = catalogue::of_model(store, &view.model())?;
    Ok(ModelOverview {
        card_status: match (texts::card(view), &release.card_text) {
            (_, Some(_)) => CardStatus::Present,
            (None, _) => CardStatus::Missing,
            (Some(file), _) if file.size > cards::TEXT_BYTES_MAX => CardStatus::TooLarge,
            _ => CardStatus::Unreachable,
        },
        release,
        publisher,
        terms,
        results,
        earlier_results,
        unscored: evidence.unscored(&mut directory, &view.id)?,
        untrusted: evidence.untrusted(&mut directory, &[view.id])?,
        open_challenges: super::open_challenges(
            store,
            reader,
            &evidence.open_challenges(&view.id, reader.now_ms),
        )?,
        open_campaigns: campaigns::open_campaigns(store, &releases)?,
        versions: versions(store, &releases)?,
        open_issues,
        closed_issues: closed.len(),
        fetch,
    })
}

fn options(node: &NodeHandle, view: &ReleaseView, terms: &AccessTerms, entry: Entry) -> fetching::Options {
    let is_private = entry == Entry::Private;
    fetching::Options {
        invite: if is_private { None } else { invites::line(node) },
        url: if let Entry::Url(url) = entry {
            Some(url)
        } else {
            None
        },
        is_private,
        needs_request: terms.access != Access::Public && !terms.standing.is_some_and(Standing::allows_fetch),
        is_split: gguf::parts(&view.release.entry).len() > 1,
    }
}

fn listed_issues(
    store: &dyn Read,
    reader: &Reader,
    view: &ReleaseView,
) -> Result<Vec<issues::IssueView>, Failure> {
    let mut listed = Vec::new();
    for issue in issues::issues(store, &view.model())?.issues {
        if is_author_listed(
            store,
            &reader.trust,
            &view.author,
            &issue.author,
            issue.created_at_ms,
        )? {
            listed.push(issue);
        }
    }
    Ok(listed)
}

fn terms(directory: &mut Directory<'_>, view: &ReleaseView) -> Result<AccessTerms, Failure> {
    let release = &view.release;
    let description = match release.access() {
        Access::Public => "Anyone can download the weights.",
        Access::Request => {
            "Downloading the weights needs a grant from the vendor. Accept the licence and send a request."
        }
        Access::Feedback => {
            "The first grant is automatic once you accept the licence. Reports to the model's feedback series renew it."
        }
    };
    Ok(AccessTerms {
        access: release.access(),
        description: description.to_owned(),
        mirrors: directory.publishers(release.mirrors())?,
        license_hash: release.restriction.as_ref().map(|terms| terms.license_hash),
        license_file: release.license_file().map(|file| file.path.clone()),
        license_text: None,
        standing: None,
    })
}

/// The releases of a model, which come newest first, each followed by its variants.
fn versions(store: &dyn Read, releases: &[ReleaseView]) -> Result<Vec<VersionRow>, Failure> {
    let positions: BTreeMap<_, _> = releases.iter().map(|view| view.id).zip(0_usize..).collect();
    let row = |view: &ReleaseView| {
        let parent = view
            .release
            .parent
            .and_then(|id| releases.get(*positions.get(&id)?));
        let original = parent.and_then(|parent| view.variant_of(std::slice::from_ref(parent)));
        VersionRow {
            id: view.id,
            version: view.release.version.clone(),
            variant_of: original.map(|original| original.id),
            runtime: view.release.runtime.to_string(),
            size_bytes: view.release.size(),
            access: view.release.access(),
            published_at_ms: view.created_at_ms,
            withdrawn: view.withdrawn.is_some(),
            worse_than_parent: None,
            is_latest: false,
        }
    };
    let mut rows: Vec<VersionRow> = releases.iter().map(row).collect();
    if let Some(latest) = rows
        .iter_mut()
        .find(|row| row.variant_of.is_none() && !row.withdrawn)
    {
        latest.is_latest = true;
    }
    rows.sort_by_key(|row| {
        (
            positions.get(&row.variant_of.unwrap_or(row.id)).copied(),
            row.variant_of.is_some(),
        )
    });
    rows.truncate(VERSIONS_MAX);
    for row in &mut rows {
        if let Some(view) = positions.get(&row.id).and_then(|at| releases.get(*at)) {
            row.worse_than_parent = campaigns::worse_than_parent(store, view)?;
        }
    }
    Ok(rows)
}
