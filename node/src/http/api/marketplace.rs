//! Overviews of models, tasks and publishers. The private API and the public pages call the same functions.

mod fetching;
mod model;

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::time::Duration;

use fieldmark_api::marketplace::{
    IdentityLookup, LicenseText, Listing, ModelOverview, OpenChallenge, Publisher, PublisherOverview,
    Publishers, TaskList, TaskOverview, TaskSummary,
};
use fieldmark_api::releases::WhichRelease;
use fieldmark_ledger::{catalogue, identity};
use fieldmark_node_core::views::marketplace::{Directory, Reader};
use fieldmark_node_core::views::search::fold;
use fieldmark_protocol::machine::Read;
use fieldmark_protocol::{PublicKey, RecordId};

use super::extract::{Json, JsonResult, Path, Query};
use super::{challenges, models};
use crate::services::cards;
pub(crate) use crate::services::cards::Audience;
use crate::services::failure::Failure;
use crate::services::handle::NodeHandle;
pub(crate) use model::model_overview;

/// Most tasks, and most models of a publisher, that are listed.
const LISTED_MAX: usize = 200;
/// Most leaderboards, and most open challenges, of an overview.
const SHOWN_MAX: usize = 16;
/// Most identities of one lookup.
const LOOKUP_MAX: usize = 1024;
/// Longest wait for a licence text.
const LICENSE_PATIENCE: Duration = Duration::from_secs(10);

/// Returns a release with its card, field results, versions, open issues, access terms and download commands.
///
/// A card or licence text that is not on this node is fetched without the weights, for at most 3 seconds.
#[utoipa::path(
    get, path = "/releases/{reference}/overview", params(Listing), responses((status = OK, body = ModelOverview), Failure)
)]
pub(crate) async fn overview(
    handle: NodeHandle,
    Path(reference): Path<String>,
    Query(listing): Query<Listing>,
) -> JsonResult<ModelOverview> {
    Ok(Json(
        model_overview(
            &handle,
            reference,
            Audience::Owner,
            listing,
            axum::http::HeaderMap::new(),
        )
        .await?,
    ))
}

/// Returns the text of a release's licence file. It is fetched without the weights, for at most 10 seconds.
#[utoipa::path(
    get, path = "/releases/{reference}/license", params(WhichRelease), responses((status = OK, body = LicenseText), Failure)
)]
pub(crate) async fn license(
    handle: NodeHandle,
    Path(reference): Path<String>,
    Query(which): Query<WhichRelease>,
) -> JsonResult<LicenseText> {
    let view = super::read(&handle, move |store| models::find(store, &reference, &which)).await?;
    let file = view.release.license_file();
    let text = match file {
        Some(file) => cards::fetch(&handle, &view, file, Audience::Owner, LICENSE_PATIENCE).await,
        None => None,
    };
    let file = file.map(|file| file.path.clone());
    Ok(Json(LicenseText { file, text }))
}

/// Lists the tasks that releases are published for, such as `text-classification`.
#[utoipa::path(get, path = "/tasks", params(Listing), responses((status = OK, body = TaskList), Failure))]
pub(crate) async fn tasks(handle: NodeHandle, Query(listing): Query<Listing>) -> JsonResult<TaskList> {
    read(&handle, listing, |node, store, reader| {
        let by_task = node
            .evidence(store, reader)?
            .by_task(store, reader.now_ms, fold)?;
        let summary = |(task, releases): (String, usize)| TaskSummary {
            leaderboards: by_task.get(&task).map_or(0, |found| found.leaderboards.len()),
            open_challenges: by_task.get(&task).map_or(0, |found| found.open_challenges.len()),
            task,
            releases,
        };
        let counts = node
            .task_counts(store)?
            .into_iter()
            .filter(|(task, _)| !task.is_empty());
        let mut tasks: Vec<TaskSummary> = counts.map(summary).collect();
        let vetted = |task: &TaskSummary| by_task.get(&task.task).map_or(0, |found| found.vetted);
        tasks.sort_by_key(|task| Reverse((vetted(task), task.releases)));
        let more = tasks.len() > LISTED_MAX;
        tasks.truncate(LISTED_MAX);
        Ok(Json(TaskList { tasks, more }))
    })
    .await
}

/// Returns a task's trusted leaderboards and open challenges.
#[utoipa::path(get, path = "/tasks/{task}", params(Listing), responses((status = OK, body = TaskOverview), Failure))]
pub(crate) async fn task(
    handle: NodeHandle,
    Path(task): Path<String>,
    Query(listing): Query<Listing>,
) -> JsonResult<TaskOverview> {
    read(&handle, listing, move |node, store, reader| {
        let (task, evidence) = (fold(task.trim()), node.evidence(store, reader)?);
        let found = evidence.by_task(store, reader.now_ms, fold)?.remove(&task);
        let releases = node.task_counts(store)?.remove(&task);
        if found.is_none() && releases.is_none() {
            return Err(Failure::not_found(format!(
                "no release on this node has the task '{task}'; `fieldmark show --task` lists the tasks"
            )));
        }
        let (found, mut directory) = (found.unwrap_or_default(), Directory::new(store, reader));
        let mut leaderboards = Vec::new();
        for id in found.leaderboards.iter().take(SHOWN_MAX) {
            leaderboards.extend(evidence.leaderboard(&mut directory, id)?);
        }
        Ok(Json(TaskOverview {
            task,
            releases: releases.unwrap_or(0),
            leaderboards,
            untrusted: evidence.untrusted(&mut directory, &found.untrusted)?,
            open_challenges: open_challenges(store, reader, &found.open_challenges)?,
            more: found.leaderboards.len().max(found.open_challenges.len()) > SHOWN_MAX,
        }))
    })
    .await
}

/// Returns a publisher, by name, fingerprint or key, with its models and namesakes.
#[utoipa::path(
    get, path = "/publishers/{reference}", params(Listing), responses((status = OK, body = PublisherOverview), Failure)
)]
pub(crate) async fn publisher(
    handle: NodeHandle,
    Path(reference): Path<String>,
    Query(listing): Query<Listing>,
) -> JsonResult<PublisherOverview> {
    read(&handle, listing, move |node, store, reader| {
        let mut directory = Directory::new(store, reader);
        let publisher = directory.publisher(&identity::resolve(store, &reference)?)?;
        if publisher.first_seen_ms.is_none() && publisher.name.is_none() {
            return Err(catalogue::ResolveError::NoIdentity { text: reference }.into());
        }
        let mut releases = catalogue::by_author(store, &publisher.identity)?;
        let release_count = releases.len();
        // Each model is represented by its newest release that is neither withdrawn nor a variant, if it has one.
        releases.sort_by_key(|view| (view.withdrawn.is_some(), view.release.version.contains('+')));
        let mut names = BTreeSet::new();
        releases.retain(|view| names.insert(view.release.name.clone()));
        releases.sort_by_key(|view| (view.withdrawn.is_some(), Reverse(view.created_at_ms)));
        releases.truncate(LISTED_MAX);
        let profile = identity::profile(store, &publisher.identity)?;
        let ids: Vec<RecordId> = releases.iter().map(|view| view.id).collect();
        let untrusted = node.evidence(store, reader)?.untrusted(&mut directory, &ids)?;
        Ok(Json(PublisherOverview {
            untrusted,
            about: profile.map(|profile| profile.about).unwrap_or_default(),
            namesakes: directory.namesakes(&publisher)?,
            models: models::rows(node, store, reader, &releases)?,
            model_count: names.len(),
            release_count,
            publisher,
        }))
    })
    .await
}

/// Describes identities by their keys: fingerprint, trust, endorsements, and when this node first saw them.
#[utoipa::path(post, path = "/publisher-lookups", responses((status = OK, body = Publishers), Failure))]
pub(crate) async fn lookup(
    handle: NodeHandle,
    Json(IdentityLookup { identities }): Json<IdentityLookup>,
) -> JsonResult<Publishers> {
    if identities.len() > LOOKUP_MAX {
        let count = identities.len();
        return Err(Failure::invalid(format!(
            "too many identities: found {count}, the limit is {LOOKUP_MAX}"
        )));
    }
    let publishers = publishers(&handle, identities).await?;
    Ok(Json(Publishers { publishers }))
}

/// Reads from the store as this node's reader, for a view that the public pages show too.
async fn read<T: Send + 'static>(
    handle: &NodeHandle,
    listing: Listing,
    view: impl FnOnce(&NodeHandle, &dyn Read, &Reader) -> Result<T, Failure> + Send + 'static,
) -> Result<T, Failure> {
    super::read_with(handle, move |node, store| {
        view(node, store, &node.reader_for(store, Audience::Public, listing)?)
    })
    .await
}

pub(crate) async fn publishers(handle: &NodeHandle, keys: Vec<PublicKey>) -> Result<Vec<Publisher>, Failure> {
    read(handle, Listing::default(), move |_, store, reader| {
        Ok(Directory::new(store, reader).publishers(&keys)?)
    })
    .await
}

fn open_challenges(
    store: &dyn Read,
    reader: &Reader,
    ids: &[RecordId],
) -> Result<Vec<OpenChallenge>, Failure> {
    let mut directory = Directory::new(store, reader);
    let open = |id: &RecordId| {
        let found = challenges::held(store, *id)?;
        Ok(OpenChallenge {
            challenge: challenges::row(&found),
            operator: directory.publisher(&found.challenge.author)?,
            trusted: reader
                .trust
                .strangers(&found.task.task, &found.task.author)
                .is_empty(),
        })
    };
    ids.iter().take(SHOWN_MAX).map(open).collect()
}

/// Adds to an ambiguous reference what distinguishes the identities to choose from. Blocks.
pub(crate) fn explain_choice(handle: &NodeHandle, mut failure: Failure) -> Failure {
    let Some(Ok(reader)) = (!failure.identities.is_empty()).then(|| handle.reader()) else {
        return failure;
    };
    let mut choices = Directory::new(&handle.store, &reader)
        .publishers(&failure.identities)
        .unwrap_or_default();
    choices.sort_by_key(Publisher::standing);
    let age = |at_ms: u64| match reader.now_ms.saturating_sub(at_ms) / 1000 {
        seconds @ ..120 => format!("{seconds} s ago"),
        seconds @ ..7_200 => format!("{} min ago", seconds / 60),
        seconds @ ..172_800 => format!("{} h ago", seconds / 3_600),
        seconds => format!("{} days ago", seconds / 86_400),
    };
    for mut choice in choices {
        choice.name_is_shared = false;
        failure.message.push_str(&format!(". {}", choice.describe(age)));
    }
    failure
}
