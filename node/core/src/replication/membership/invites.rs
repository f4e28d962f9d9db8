//! Invites to a private network. Only the node that created an invite redeems it, so a single store decides that it is used once,
//! and a single clock when it expires. That node keeps the invite's public key, never its secret.

use fieldmark_api::members::IssuedInvite;
use fieldmark_ledger::identity;
use fieldmark_protocol::machine::{Column, Read, StoreError};
use fieldmark_protocol::membership::{Claim, MEMBERS_MAX, Rejection, Roster, Standing};
use fieldmark_protocol::wire::rpc_request;
use fieldmark_protocol::{PublicKey, wire};

use super::Admission;
use crate::kernel::audit::{Action, Entry};
use crate::kernel::context::{CommandResult, Context, Purpose, refuse};
use crate::kernel::output::{CommandId, Reply};
use crate::kernel::own_log;
use crate::kernel::table::Table;

const INVITES: Table<IssuedInvite> = Table::new(Column::Meta, b"members/invite/");

/// The invites of this node that have not expired.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn issued(store: &dyn Read, now_ms: u64) -> Result<Vec<IssuedInvite>, StoreError> {
    let mut invites = INVITES.all(store)?;
    invites.retain(|invite| now_ms < invite.expires_at_ms);
    invites.sort_by_key(|invite| invite.expires_at_ms);
    Ok(invites)
}

/// Deletes expired invites. A restored copy of a data directory deletes all, because it does not know which were used since.
pub(super) fn prune(ctx: &mut Context<'_>) -> Result<(), StoreError> {
    let is_restored = own_log::awaited(&ctx.view)?.is_some();
    for invite in INVITES.all(&ctx.view)? {
        if is_restored || invite.expires_at_ms <= ctx.now {
            ctx.write(|writes| INVITES.delete(writes, invite.id.as_bytes()));
        }
    }
    Ok(())
}

pub(super) fn create(
    ctx: &mut Context<'_>,
    roster: &Roster,
    id: PublicKey,
    expires_at_ms: u64,
) -> CommandResult {
    if let Err(error) = roster.authorise(&ctx.identity(), &id, Standing::Member) {
        return refuse("refused", format!("cannot create an invite: {error}"));
    }
    if let Some(error) = own_log::silence(ctx)? {
        return Ok(Err(error));
    }
    prune(ctx)?;
    if INVITES.all(&ctx.view)?.len() >= MEMBERS_MAX {
        return refuse(
            "refused",
            format!("this node has {MEMBERS_MAX} invites that have not expired; cancel some first"),
        );
    }
    let invite = IssuedInvite {
        id,
        expires_at_ms,
        used_by: None,
    };
    ctx.write(|writes| INVITES.put(writes, id.as_bytes(), &invite));
    ctx.audit(Entry::new(Action::Membership, format!("created invite {}", id.short())).id(id));
    Ok(Ok(Reply::of(())))
}

pub(super) fn cancel(ctx: &mut Context<'_>, id: &PublicKey) -> CommandResult {
    if let Some(identity) = INVITES
        .get(&ctx.view, id.as_bytes())?
        .and_then(|invite| invite.used_by)
    {
        return refuse(
            "conflict",
            format!(
                "the invite was already used by {}; remove that member instead",
                identity.fingerprint()
            ),
        );
    }
    ctx.write(|writes| INVITES.delete(writes, id.as_bytes()));
    ctx.audit(Entry::new(Action::Membership, format!("cancelled invite {}", id.short())).id(id));
    Ok(Ok(Reply::of(())))
}

/// Sends a claim to the inviter's node, which may be this one, or one that a newcomer cannot dial.
pub(super) fn forward(
    ctx: &mut Context<'_>,
    id: CommandId,
    roster: &Roster,
    claim: &Claim,
) -> Result<(), StoreError> {
    let rejection = match identity::certificate(&ctx.view, &claim.node)? {
        Some(inviter) if roster.standing(&inviter.identity) == Some(Standing::Removed) => {
            Rejection::InviteExpired
        }
        Some(_) if ctx.reach(&claim.node)? => {
            ctx.send(
                claim.node,
                rpc_request::Body::Claim(claim.to_wire()),
                Purpose::Claim(id),
            );
            return Ok(());
        }
        _ => Rejection::InviterOffline,
    };
    ctx.reply(id, Ok(Reply::of(Admission::Err(rejection))));
    Ok(())
}

/// Marks an invite as used, and returns the roster that has the claimant, and the claimant. The same identity may claim it again,
/// because a response can be lost. No invite undoes a removal.
pub(super) fn redeem(
    ctx: &mut Context<'_>,
    roster: &Roster,
    claim: wire::InviteClaim,
) -> Result<Result<(Roster, PublicKey), Rejection>, StoreError> {
    let Some(Claim {
        invite: id, identity, ..
    }) = Claim::from_wire(claim)
    else {
        return Ok(Err(Rejection::NotMember));
    };
    let Some(mut invite) = INVITES
        .get(&ctx.view, id.as_bytes())?
        .filter(|invite| ctx.now < invite.expires_at_ms)
    else {
        return Ok(Err(Rejection::InviteExpired));
    };
    let after = match roster.standing(&identity) {
        _ if invite.used_by.is_some_and(|user| user != identity) => Err(Rejection::InviteUsed),
        Some(Standing::Removed) => Err(Rejection::Removed),
        Some(_) => Ok(roster.clone()),
        None => roster
            .decide(&ctx.keys().identity, identity, Standing::Member, ctx.now)
            .map_err(|_| Rejection::InviteExpired),
    };
    if after.is_ok() && invite.used_by.replace(identity).is_none() {
        ctx.write(|writes| INVITES.put(writes, id.as_bytes(), &invite));
        ctx.audit(
            Entry::new(
                Action::Membership,
                format!("invite {} was used by {}", id.short(), identity.fingerprint()),
            )
            .id(id),
        );
    }
    Ok(after.map(|after| (after, identity)))
}
