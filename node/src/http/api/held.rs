//! What this node holds: the list, removing and withdrawing releases, who else has them, ending a pull. The room that
//! their files take is [`room`]'s.

pub mod room;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use fieldmark_api::campaigns::Outcome;
use fieldmark_api::releases::{
    CancelledPull, Held, HeldRow, Holder, Holders, Removal, Removed, Upgrade, WithdrawRelease,
    WithdrawnRelease,
};
use fieldmark_ledger::catalogue::{self, Model, ReleaseView, ResolveError};
use fieldmark_ledger::identity;
use fieldmark_node_core::io::{Command, RegistryCommand, Reply};
use fieldmark_node_core::{registry::blobs, registry::inventory, series::campaigns, served};
use fieldmark_package::embedding::{self, MATRIX_FILE};
use fieldmark_protocol::machine::Read;
use fieldmark_protocol::release::Release;
use fieldmark_protocol::{PublicKey, RecordId};
use fieldmark_results::shell_quoted;
use fieldmark_results::traffic::{ServedModel, ServedOutput};
use fieldmark_store::BlobHash;

use super::extract::{Json, JsonResult, Path, Query};
use super::models::{named, sign, unexpected};
use crate::home::now_ms;
use crate::inference::runners::laid_out;
use crate::services::failure::Failure;
use crate::services::handle::NodeHandle;
use crate::services::releases::held_bytes;
use crate::services::traffic::dataset::PREFIX;

/// Longest time for asking who holds a release: what peers are given, and some for the machines.
const HOLDERS_MAX: Duration = Duration::from_millis(blobs::ANSWERS_MS + 2_000);

/// Lists the releases stored on this node and their disk usage.
#[utoipa::path(get, path = "/held", responses((status = OK, body = Held), Failure))]
pub(crate) async fn list(handle: NodeHandle) -> JsonResult<Held> {
    super::read_with(&handle, move |node, store| {
        let mut ids: BTreeSet<RecordId> = inventory::complete(store)?.into_iter().collect();
        ids.extend(inventory::unfinished(store)?);
        let mut releases = Vec::new();
        for id in ids {
            releases.extend(row(store, &id, node)?);
        }
        add_upgrades(store, &mut releases, node)?;
        releases.sort_by(|a, b| (&a.name, &a.version, a.id).cmp(&(&b.name, &b.version, b.id)));
        let usage = node.blobs.usage();
        Ok(Json(Held {
            releases,
            used_bytes: usage.bytes,
            quota_bytes: usage.quota_bytes,
        }))
    })
    .await
}

fn row(store: &dyn Read, id: &RecordId, handle: &NodeHandle) -> Result<Option<HeldRow>, Failure> {
    let Some((record, release)) = inventory::signed(store, id)? else {
        return Ok(None);
    };
    let author = record.header().author;
    // One that does not count any more, because its author signed twice, is still here until it is removed.
    let view = catalogue::release(store, id)?;
    let reference = match &view {
        Some(view) => catalogue::shortest(store, view)?,
        None => id.to_string(),
    };
    let runnable = crate::services::releases::is_runnable(store, id, &release, &handle.blobs)?;
    let state = match (blobs::is_complete(store, id)?, inventory::is_lent(store, id)?) {
        (false, true) if runnable => "lent",
        (false, _) => "unfinished",
        (true, true) => "lent",
        (true, false) => "held",
    };
    let uses = inventory::uses(store, id, now_ms())?
        .into_iter()
        .map(|found| found.by);
    let runner = handle.runners.is_loaded(id).then(|| "its runner".to_owned());
    let held_bytes = held_bytes(&release, &handle.blobs);
    let worse = view
        .as_ref()
        .map(|view| campaigns::worse_than_parent(store, view));
    Ok(Some(HeldRow {
        id: *id,
        author,
        author_name: identity::name(store, &author)?,
        size_bytes: release.size(),
        held_bytes,
        whole: held_bytes == release.size(),
        runnable,
        state: state.to_owned(),
        reference,
        used_by: uses.chain(runner).collect(),
        worse_than_parent: worse.transpose()?.flatten(),
        upgrade: None,
        withdrawn: view.is_some_and(|view| view.withdrawn.is_some()),
        name: release.name,
        version: release.version,
    }))
}

/// Gives the newest held release of each model its upgrade. Each model's versions are read once.
fn add_upgrades(store: &dyn Read, rows: &mut [HeldRow], handle: &NodeHandle) -> Result<(), Failure> {
    let held = rows.iter_mut().filter(|row| row.state == "held");
    let mut held = BTreeMap::from_iter(held.map(|row| (row.id, row)));
    let models = BTreeSet::from_iter(held.values().map(|row| Model {
        owner: row.author,
        name: row.name.clone(),
    }));
    for model in models {
        let versions = catalogue::of_model(store, &model)?;
        if let Some(view) = versions.iter().find(|view| held.contains_key(&view.id))
            && let Some(row) = held.get_mut(&view.id)
        {
            row.upgrade = upgrade(store, view, &versions, handle)?;
        }
    }
    Ok(())
}

/// The latest of a model's `versions`, if it is later than `view`.
fn upgrade(
    store: &dyn Read,
    view: &ReleaseView,
    versions: &[ReleaseView],
    handle: &NodeHandle,
) -> Result<Option<Upgrade>, Failure> {
    let Some(latest) = catalogue::current(store, &view.model())? else {
        return Ok(None);
    };
    let is_later = versions
        .iter()
        .take_while(|other| other.id != view.id)
        .any(|other| other.id == latest.id);
    if !is_later || campaigns::worse_than_parent(store, &latest)?.is_some() {
        return Ok(None);
    }
    let (trust, mut step) = (handle.trust()?, Some(&latest));
    while let Some(own) = step.filter(|own| own.id != view.id) {
        let selection = campaigns::origin(store, own, &trust)?.and_then(|origin| origin.selection);
        let verdict = campaigns::verdict(store, own, &trust)?;
        let is_better = selection.is_some_and(|scores| scores.trusted && scores.kept.is_some())
            || verdict.is_some_and(|verdict| verdict.trusted && verdict.outcome == Outcome::Better);
        step = versions
            .iter()
            .find(|parent| is_better && Some(parent.id) == own.release.parent);
    }
    let pull = |view| format!("fieldmark pull {}", catalogue::resolve::exact(view));
    let has_matrix = latest
        .release
        .artifacts
        .iter()
        .find(|file| file.path == MATRIX_FILE);
    let vectors = has_matrix.filter(|file| !view.release.artifacts.contains(file)).map(|_| {
        let exact = shell_quoted(&catalogue::resolve::exact(&latest));
        match latest.release.parent == Some(view.id) {
            true => format!("{} `fieldmark pull {exact} --out DIR` writes it.", embedding::notice(&view.label(), MATRIX_FILE)),
            false => format!("Its vectors differ: embed your passages again, or apply the {MATRIX_FILE} of each version in between, in order."),
        }
    });
    Ok(Some(Upgrade {
        vectors,
        version: latest.release.version.clone(),
        is_better: step.is_some(),
        compare: comparison(store, view, &latest)?,
        command: pull(&latest),
        rollback: pull(view),
    }))
}

/// The command that evaluates both versions on the requests to any version of their model.
fn comparison(store: &dyn Read, held: &ReleaseView, latest: &ReleaseView) -> Result<Option<String>, Failure> {
    let models = served::traffic::models(store)?;
    let own = models.iter().find(|model| model.id == held.id);
    let model = own.or_else(|| models.iter().find(|model| model.name == held.release.name));
    let is_dataset = |model: &&ServedModel| matches!(model.output, ServedOutput::Text | ServedOutput::Value);
    Ok(model.filter(is_dataset).map(|model| {
        let [old, new] = [held, latest].map(|view| shell_quoted(&catalogue::resolve::exact(view)));
        let dataset = shell_quoted(&format!("{PREFIX}{}", model.name));
        format!("fieldmark evaluate {old} {new} --dataset {dataset}")
    }))
}

/// Removes a release from this machine, including the files that nothing else uses.
#[utoipa::path(
    delete, path = "/releases/{reference}", params(Removal), responses((status = OK, body = Removed), Failure)
)]
pub(crate) async fn remove(
    handle: NodeHandle,
    Path(reference): Path<String>,
    Query(Removal { force }): Query<Removal>,
) -> JsonResult<Removed> {
    let (id, release) = super::read(&handle, move |store| {
        let id = here(store, &reference)?;
        let signed = inventory::signed(store, &id)?;
        let (_, release) = signed.ok_or_else(|| Failure::not_found("the release was already removed"))?;
        let unfinished = inventory::unfinished(store)?.contains(&id);
        if !unfinished && !blobs::is_complete(store, &id)? {
            let (name, version) = (&release.name, &release.version);
            let message = format!(
                "{name}@{version} has no files on this node; `fieldmark list` shows the stored releases"
            );
            return Err(Failure::not_found(message));
        }
        Ok((id, release))
    })
    .await?;
    let name = format!("{}@{}", release.name, release.version);
    if laid_out::is_claimed(handle.home.path(), &release) {
        let message =
            format!("{name} is being served by `fieldmark serve` on this machine; stop that server first");
        return Err(Failure::refused(message));
    }
    let _files = handle.runners.tidying().await;
    handle.command(Command::Remove { release: id, force }).await?;
    // Nothing comes of it where nothing is being fetched.
    let _ = handle.command(RegistryCommand::CancelPull { release: id }).await;
    handle.runners.end(&[id]);
    let node = handle.clone();
    super::blocking(move || let_go(&node, &release)).await?;
    let collected = room::sweep(&handle, false).await?;
    Ok(Json(Removed {
        release: id,
        name,
        freed_bytes: collected.bytes,
    }))
}

/// Removes what was laid out of a release, and the pins that publishing it left. What other releases need of its files
/// is kept all the same.
fn let_go(handle: &NodeHandle, release: &Release) -> Result<(), Failure> {
    let internal = |error: &dyn std::fmt::Display| Failure::internal(error.to_string());
    laid_out::remove(handle.home.path(), release).map_err(|error| internal(&error))?;
    let mut hashes = release.artifacts.iter().map(|a| BlobHash(*a.blake3.as_bytes()));
    let unpinned = hashes.try_for_each(|hash| handle.blobs.unpin(&hash));
    unpinned.map_err(|error| internal(&error))
}

/// The release that words mean, or whose whole id they are: one that does not count any more has no other words.
fn here(store: &dyn Read, reference: &str) -> Result<RecordId, Failure> {
    match catalogue::resolve(store, reference) {
        Err(error @ ResolveError::NotFound { .. }) => reference.parse().map_err(|_| error.into()),
        found => Ok(found?),
    }
}

/// Withdraws a release published by this identity, marking it as no longer to be used.
#[utoipa::path(
    post, path = "/releases/{reference}/withdrawal", responses((status = OK, body = WithdrawnRelease), Failure)
)]
pub(crate) async fn withdraw(
    handle: NodeHandle,
    Path(reference): Path<String>,
    Json(WithdrawRelease { reason }): Json<WithdrawRelease>,
) -> JsonResult<WithdrawnRelease> {
    if reason.trim().is_empty() {
        return Err(Failure::invalid(
            "the reason is empty; describe what is wrong with the release",
        ));
    }
    let view = super::read(&handle, move |store| named(store, &reference)).await?;
    let release = view.id;
    Ok(Json(WithdrawnRelease {
        release,
        name: view.label(),
        withdrawal: sign(&handle, RegistryCommand::Withdraw { release, reason }).await?,
    }))
}

/// Cancels a pull. Downloaded data is kept for a week, and the next pull resumes from it.
#[utoipa::path(delete, path = "/pulls/{reference}", responses((status = OK, body = CancelledPull), Failure))]
pub(crate) async fn cancel(handle: NodeHandle, Path(reference): Path<String>) -> JsonResult<CancelledPull> {
    let release = super::read(&handle, move |store| here(store, &reference)).await?;
    handle.command(RegistryCommand::CancelPull { release }).await?;
    Ok(Json(CancelledPull { release }))
}

/// Lists the connected nodes that report within two seconds that they have a release.
#[utoipa::path(
    get, path = "/releases/{reference}/holders", responses((status = OK, body = Holders), Failure)
)]
pub(crate) async fn holders(handle: NodeHandle, Path(reference): Path<String>) -> JsonResult<Holders> {
    let release = super::models::resolve(&handle, reference).await?;
    let asked = tokio::time::timeout(HOLDERS_MAX, handle.command(RegistryCommand::Holders { release })).await;
    let Reply::Holders(keys) = asked.unwrap_or(Ok(Reply::Holders(Vec::new())))? else {
        return Err(unexpected());
    };
    let holders = super::read(&handle, move |store| {
        keys.into_iter().map(|key| holder(store, key)).collect()
    });
    Ok(Json(Holders {
        release,
        holders: holders.await?,
    }))
}

fn holder(store: &dyn Read, node_key: PublicKey) -> Result<Holder, Failure> {
    let identity = identity::certificate(store, &node_key)?.map(|certified| certified.identity);
    let name = identity.map_or(Ok(None), |key| identity::name(store, &key))?;
    Ok(Holder {
        node_key,
        identity,
        name,
    })
}
