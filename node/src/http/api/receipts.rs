//! What a contributor can show for its report: the leader's receipt, the proof that it was counted, and its own scores.

use fieldmark_api::challenges::{OwnScores, OwnSite, ShownReceipt};
use fieldmark_ledger::batch;
use fieldmark_ledger::tasks::{self, TaskView};
use fieldmark_node_core::series::contributor;
use fieldmark_node_core::views::board::{BoardError, board};
use fieldmark_protocol::machine::{Read, StoreError};
use fieldmark_protocol::trust::TrustPolicy;

use super::challenges::find;
use super::extract::{Json, JsonResult, Path};
use crate::services::failure::Failure;
use crate::services::handle::NodeHandle;

/// Returns proof that this node's report was received and counted.
#[utoipa::path(
    get, path = "/challenges/{reference}/receipt", responses((status = OK, body = ShownReceipt), Failure)
)]
pub(crate) async fn receipt(handle: NodeHandle, Path(reference): Path<String>) -> JsonResult<ShownReceipt> {
    super::read(&handle, move |store| {
        let found = find(store, &reference)?;
        let own = contributor::contributions(store)?;
        let own = own.into_iter().find(|own| own.task == found.task.id);
        let detail = own.as_ref().map(contributor::Contribution::explained);
        let Some((proof, own)) = contributor::proof(store, &found.task.task, &found.batch)?.zip(own) else {
            let why = detail.filter(|detail| !detail.is_empty());
            let why = why.map_or_else(String::new, |detail| format!(": {detail}"));
            let message = format!("this node has no report for '{reference}'{why}");
            return Err(Failure::not_found(message));
        };
        Ok(Json(ShownReceipt {
            state: own.name().to_owned(),
            detail: own.explained(),
            site: own_site(store, &found.task)?,
            proof,
        }))
    })
    .await
}

/// Returns this node's exact scores in a window, beside those of the other contributors. Spends no privacy budget.
#[utoipa::path(
    get, path = "/challenges/{reference}/own-scores", responses((status = OK, body = OwnScores), Failure)
)]
pub(crate) async fn own_scores(handle: NodeHandle, Path(reference): Path<String>) -> JsonResult<OwnScores> {
    let trust = handle.trust()?;
    super::read(&handle, move |store| {
        let found = find(store, &reference)?;
        if let Some(scores) = contributor::own_scores::of_window(store, &found.challenge.id, &trust)? {
            return Ok(Json(scores));
        }
        let name = &found.challenge.challenge.name;
        Err(Failure::not_found(match contributor::kept(store, found.task.batch())? {
            None => format!("this node has no report for '{name}'"),
            Some(contributor::Contribution { campaign: Some(id), .. }) if found.task.task.is_public_selection() => format!(
                "'{name}' is a campaign's last round; `fieldmark campaign show {}` has your own scores",
                id.short()
            ),
            Some(own) if own.state == contributor::State::Counted => format!(
                "the exact sums of your report for '{name}' are not stored: they expire, are erased with their data, and are not kept \
                 for campaigns or in backups; score your data with `fieldmark evaluate`"
            ),
            Some(own) => format!("your scores need a result that includes your report; {}", own.describe(name)),
        }))
    })
    .await
}

/// This node's row on the leaderboard of a task with `per_site`. Only the private API and the console may show it.
pub(super) fn own_site(store: &dyn Read, view: &TaskView) -> Result<Option<OwnSite>, StoreError> {
    if !view.task.is_per_site() {
        return Ok(None);
    }
    let proof = contributor::proof(store, &view.task, &batch::batch(store, view.batch())?)?;
    let Some(number) = proof.and_then(|proof| proof.inclusion?.group) else {
        return Ok(None);
    };
    let challenge = tasks::challenges_of(store, &view.id)?.into_iter().next();
    // The analysis of the sites does not depend on whom the reader trusts.
    let sites = match challenge.map(|one| board(store, &one.id, &TrustPolicy::default())) {
        Some(Ok(board)) => board.sites.map(|analysis| analysis.sites).unwrap_or_default(),
        Some(Err(BoardError::Store(error))) => return Err(error),
        _ => Vec::new(),
    };
    let name = format!("site {number}");
    let contradicts = sites.iter().any(|site| site.name == name && site.contradicts);
    Ok(Some(OwnSite { name, contradicts }))
}
