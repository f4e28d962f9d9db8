//! Endorsements: signing one, and who endorses an identity.

use fieldmark_api::identities::{Endorse, Endorsed, EndorsementRow, Endorsements};
use fieldmark_ledger::{endorsement, identity};
use fieldmark_node_core::io::Command;
use fieldmark_protocol::PublicKey;
use fieldmark_protocol::endorsement::Endorsement;
use fieldmark_protocol::task::CONTRIBUTOR_ROLE;

use super::extract::{Json, JsonResult, Path};
use crate::services::failure::Failure;
use crate::services::handle::NodeHandle;

/// Signs or revokes an endorsement of another identity.
#[utoipa::path(post, path = "/endorsements", responses((status = OK, body = Endorsed), Failure))]
pub(crate) async fn endorse(handle: NodeHandle, Json(wanted): Json<Endorse>) -> JsonResult<Endorsed> {
    let endorsement = Endorsement {
        subject: wanted.identity,
        role: wanted.role.unwrap_or_else(|| CONTRIBUTOR_ROLE.to_owned()),
        expires_at_ms: wanted.expires_at_ms,
        revoked: wanted.revoked,
    };
    let role = endorsement.role.clone();
    let record = super::models::sign(&handle, Command::Endorse(endorsement)).await?;
    Ok(Json(Endorsed {
        endorsement: record,
        identity: wanted.identity,
        role,
        revoked: wanted.revoked,
    }))
}

/// Lists each endorser's latest endorsement of an identity.
#[utoipa::path(
    get, path = "/endorsements/{identity}", params(("identity" = PublicKey, Path)),
    responses((status = OK, body = Endorsements), Failure)
)]
pub(crate) async fn list(handle: NodeHandle, Path(subject): Path<PublicKey>) -> JsonResult<Endorsements> {
    super::read(&handle, move |store| {
        let mut found = Vec::new();
        for view in endorsement::endorsements(store, &subject)? {
            found.push(EndorsementRow {
                id: view.id,
                by: view.author,
                by_name: identity::name(store, &view.author)?,
                role: view.endorsement.role,
                expires_at_ms: view.endorsement.expires_at_ms,
                revoked: view.endorsement.revoked,
                created_at_ms: view.created_at_ms,
            });
        }
        Ok(Json(Endorsements {
            identity: subject,
            endorsements: found,
        }))
    })
    .await
}
