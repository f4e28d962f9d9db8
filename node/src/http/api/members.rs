//! The members of a private network.

use fieldmark_api::campaigns::Participant;
use fieldmark_api::members::{ChangeMember, IssuedInvite, MemberChange, Members, NetworkMember};
use fieldmark_ledger::identity;
use fieldmark_node_core::io::Command;
use fieldmark_node_core::kernel::roster;
use fieldmark_node_core::replication::membership::{PUBLIC, Request, invites};
use fieldmark_protocol::PublicKey;
use fieldmark_protocol::machine::{Read, StoreError};
use fieldmark_protocol::membership::{Roster, Standing};

use super::extract::{Json, JsonResult};
use crate::home::now_ms;
use crate::services::failure::Failure;
use crate::services::handle::NodeHandle;

/// Lists the current and removed members of this private network, and this node's invites.
#[utoipa::path(get, path = "/members", responses((status = OK, body = Members), Failure))]
pub(crate) async fn list(handle: NodeHandle) -> JsonResult<Members> {
    super::read_with(&handle, |handle, store| {
        let (network, members) = (handle.home.config.network.clone(), members(store, &load(store)?)?);
        let valid = invites::issued(store)?
            .into_iter()
            .filter(|one| one.is_valid(now_ms()));
        let invites = valid.map(|one| IssuedInvite {
            id: one.id,
            expires_at_ms: one.expires_at_ms,
            used_by: one.used_by,
        });
        Ok(Json(Members {
            network,
            members,
            invites: invites.collect(),
        }))
    })
    .await
}

/// Removes, readmits, promotes or demotes a member, and returns it with its new role.
#[utoipa::path(post, path = "/members", responses((status = OK, body = NetworkMember), Failure))]
pub(crate) async fn change(
    handle: NodeHandle,
    Json(wanted): Json<ChangeMember>,
) -> JsonResult<NetworkMember> {
    let (subject, standing) = super::read(&handle, move |store| {
        let roster = load(store)?;
        let found = find(members(store, &roster)?, &wanted.member)?;
let decided = roster.decisions().any(|one| one.issuer == found.identity);
        let standing = match (wanted.change, roster.standing(&found.identity)) {
(MemberChange::Remove, Some(Standing::Administrator)) if decided && !wanted.with_members && found.decided_by.is_some() => {
return Err(Failure::refused("this administrator has admitted or removed members; to keep its decisions, demote it first, \
                     or to forget everyone whom it admitted, add --with-members"));
}
            (MemberChange::Remove, _) => Standing::Removed,
            (MemberChange::Promote, Some(Standing::Member)) => Standing::Administrator,
            (MemberChange::Readmit, Some(Standing::Removed | Standing::Member))
            | (MemberChange::Demote, Some(Standing::Administrator)) => Standing::Member,
            _ => {
                return Err(Failure::refused(format!(
                    "this does not apply to '{}', whose role is '{}'",
                    wanted.member, found.role
                )));
            }
        };
        Ok((found.identity, standing))
    })
    .await?;
    handle
        .command(Command::Membership(Request::Decide { subject, standing }))
        .await?;
    super::read(&handle, move |store| {
        Ok(Json(member(store, &load(store)?, subject)?))
    })
    .await
}

fn load(store: &dyn Read) -> Result<Roster, Failure> {
    roster::load(store)?.ok_or_else(|| Failure::refused(PUBLIC))
}

fn members(store: &dyn Read, roster: &Roster) -> Result<Vec<NetworkMember>, StoreError> {
    let mut decisions: Vec<_> = roster.decisions().collect();
    decisions.sort_by_key(|one| (one.standing, one.serial));
    let identities = std::iter::once(roster.founder).chain(decisions.iter().map(|one| one.subject));
    identities
        .map(|identity| member(store, roster, identity))
        .collect()
}

fn member(store: &dyn Read, roster: &Roster, identity: PublicKey) -> Result<NetworkMember, StoreError> {
    let decision = roster.decision(&identity);
    let named = |identity| identity::name(store, &identity).map(|name| Participant { identity, name });
    Ok(NetworkMember {
        identity,
        name: identity::name(store, &identity)?,
        role: decision.map_or("founder", |one| one.standing.name()).to_owned(),
        decided_by: decision.map(|one| named(one.issuer)).transpose()?,
        decided_at_ms: decision.map(|one| one.serial),
    })
}

/// Searches the roster instead of the ledger, because a member need not have published anything.
fn find(mut members: Vec<NetworkMember>, text: &str) -> Result<NetworkMember, Failure> {
    members.retain(|one| identity::matches(text, &one.identity, one.name.as_deref()));
    match <[NetworkMember; 1]>::try_from(members) {
        Ok([one]) => Ok(one),
        Err(none) if none.is_empty() => Err(Failure::not_found(format!(
            "no member has the name or fingerprint '{text}'; `fieldmark members` lists them"
        ))),
        Err(several) => {
            let fingerprints =
                Vec::from_iter(several.iter().map(|one| one.identity.fingerprint())).join(", ");
            Err(Failure::invalid(format!(
                "several members are named '{text}'; use a fingerprint: {fingerprints}"
            )))
        }
    }
}
