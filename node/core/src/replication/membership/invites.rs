//! Single-use invites. Only the node that created an invite redeems it, so a single store decides that it is used once,
//! and a single clock when it expires. That node keeps the invite's public key, never its secret.
//!
//! Redeeming an invite gives membership of a private network, admission to a series, or both, in one write. An admission is an
//! endorsement in the operator's log, so it reaches aggregators like any record, and they defer a report until it has.

use fieldmark_api::campaigns::Participant;
use fieldmark_api::invites::InviteRow;
use fieldmark_ledger::identity;
use fieldmark_protocol::endorsement::{Endorsement, invitee_role};
use fieldmark_protocol::machine::{Column, Read, StoreError};
use fieldmark_protocol::membership::{Claim, MEMBERS_MAX, Rejection, Roster, Standing};
use fieldmark_protocol::wire::rpc_request;
use fieldmark_protocol::{PublicKey, RecordId, wire};
use serde::{Deserialize, Serialize};

use super::Admission;
use crate::kernel::audit::{Action, Entry};
use crate::kernel::context::{CommandResult, Context, Purpose, or_refuse, refuse};
use crate::kernel::output::{CommandId, Reply};
use crate::kernel::table::Table;
use crate::kernel::{author, own_log};

/// The start of the keys of used invites in `Column::Meta`. A backup carries only these, so a restore never reopens an invite.
pub const USED_PREFIX: &[u8] = b"members/used-invite/";
const USED: Table<Issued> = Table::new(Column::Meta, USED_PREFIX);
const UNUSED: Table<Issued> = Table::new(Column::Meta, b"members/invite/");
/// How long an unused invite is listed after it expires: 30 days.
const LISTED_MS: u64 = 30 * 86_400_000;

/// An invite that this node created.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Issued {
    /// The public key of its secret.
    pub id: PublicKey,
    /// By this node's clock.
    pub expires_at_ms: u64,
    /// What it is for.
    #[serde(default)]
    pub scope: InviteScope,
    /// Who redeemed it.
    pub used_by: Option<PublicKey>,
    #[serde(default)]
    is_cancelled: bool,
}

/// Whom an invite is for, and what redeeming it gives.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct InviteScope {
    /// The invitee's name; may be empty.
    pub name: String,
    /// The name of the invitee's role.
    pub role: String,
    /// The first record and the name of its series.
    pub series: Option<(RecordId, String)>,
    /// Whether it gives admission to that series.
    pub admits: bool,
    /// Whether only an existing member of the private network can redeem it.
    pub is_for_members: bool,
}

impl Issued {
    /// An unused invite.
    #[must_use]
    pub const fn new(id: PublicKey, expires_at_ms: u64, scope: InviteScope) -> Self {
        Self {
            id,
            expires_at_ms,
            scope,
            used_by: None,
            is_cancelled: false,
        }
    }

    /// Whether it has neither expired nor been cancelled.
    #[must_use]
    pub const fn is_valid(&self, now_ms: u64) -> bool {
        !self.is_cancelled && now_ms < self.expires_at_ms
    }

    /// The admission that its redemption gave, unless that was revoked.
    #[must_use]
    pub fn admission(&self) -> Option<Endorsement> {
        let (series, _) = self
            .scope
            .series
            .as_ref()
            .filter(|_| self.scope.admits && !self.is_cancelled)?;
        Some(Endorsement {
            subject: self.used_by?,
            role: invitee_role(series),
            expires_at_ms: 0,
            revoked: false,
        })
    }

    /// The invite as the API lists it.
    ///
    /// # Errors
    /// [`StoreError`] when the store fails or is damaged.
    pub fn row(self, store: &dyn Read, now_ms: u64) -> Result<InviteRow, StoreError> {
        let state = match self.used_by {
            _ if self.is_cancelled => "cancelled",
            Some(_) => "redeemed",
            None if self.is_valid(now_ms) => "open",
            None => "expired",
        };
        let named = |identity| identity::name(store, &identity).map(|name| Participant { identity, name });
        let (series, series_name) = self.scope.series.unzip();
        Ok(InviteRow {
            id: self.id,
            name: self.scope.name,
            role: self.scope.role,
            series,
            series_name,
            state: state.to_owned(),
            expires_at_ms: self.expires_at_ms,
            used_by: self.used_by.map(named).transpose()?,
        })
    }

    fn load(store: &dyn Read, id: &PublicKey) -> Result<Option<Self>, StoreError> {
        Ok(USED
            .get(store, id.as_bytes())?
            .or(UNUSED.get(store, id.as_bytes())?))
    }

    fn save(&self, ctx: &mut Context<'_>, what: String) {
        let id = self.id.as_bytes();
        ctx.write(|writes| match self.used_by {
            Some(_) => {
                UNUSED.delete(writes, id);
                USED.put(writes, id, self);
            }
            None => UNUSED.put(writes, id, self),
        });
        ctx.audit(Entry::new(Action::Membership, what).id(self.id));
    }
}

/// The invites of this node, by expiry.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn issued(store: &dyn Read) -> Result<Vec<Issued>, StoreError> {
    let mut invites = [UNUSED.all(store)?, USED.all(store)?].concat();
    invites.sort_by_key(|invite| invite.expires_at_ms);
    Ok(invites)
}

/// Deletes old unused invites. A restored copy of a data directory deletes all, because it does not know which were used since.
pub(super) fn prune(ctx: &mut Context<'_>) -> Result<(), StoreError> {
    let is_restored = own_log::awaited(&ctx.view)?.is_some();
    for invite in UNUSED.all(&ctx.view)? {
        if is_restored || invite.expires_at_ms.saturating_add(LISTED_MS) <= ctx.confirmed_now() {
            ctx.write(|writes| UNUSED.delete(writes, invite.id.as_bytes()));
        }
    }
    Ok(())
}

pub(super) fn create(ctx: &mut Context<'_>, roster: Option<&Roster>, invite: &Issued) -> CommandResult {
    if let Some(roster) = roster.filter(|_| !invite.scope.is_for_members)
        && let Err(error) = roster.authorise(&ctx.identity(), &invite.id, Standing::Member)
    {
        return refuse("refused", format!("cannot create an invite: {error}"));
    }
    if let Some(error) = own_log::silence(ctx)? {
        return Ok(Err(error));
    }
    prune(ctx)?;
    let unused = UNUSED.all(&ctx.view)?;
    if unused.iter().filter(|one| one.is_valid(ctx.now)).count() >= MEMBERS_MAX {
        return refuse(
            "refused",
            format!("this node has {MEMBERS_MAX} open invites; cancel some first"),
        );
    }
    let what = match invite.scope.name.as_str() {
        "" => format!("created invite {}", invite.id.short()),
        name => format!("created invite {} for {name}", invite.id.short()),
    };
    invite.save(ctx, what);
    Ok(Ok(Reply::of(())))
}

pub(super) fn cancel(ctx: &mut Context<'_>, id: &PublicKey) -> CommandResult {
    let Some(invite) = Issued::load(&ctx.view, id)?.filter(|invite| !invite.is_cancelled) else {
        return Ok(Ok(Reply::of(())));
    };
    let cancelled = match (invite.used_by, invite.admission()) {
        (None, _) => vec![invite],
        (Some(user), None) => {
            let user = user.fingerprint();
            return refuse(
                "conflict",
                format!(
                    "the invite was already used by {user}; on a private network, remove that member instead"
                ),
            );
        }
        (_, Some(admission)) => {
            // An identity has one admission to a series, however many invites it redeemed.
            let mut alike = USED.all(&ctx.view)?;
            alike.retain(|other| other.admission().as_ref() == Some(&admission));
            let revocation = Endorsement {
                revoked: true,
                ..admission
            };
            or_refuse!(author::endorse(ctx, &revocation)?);
            alike
        }
    };
    for mut invite in cancelled {
        invite.is_cancelled = true;
        invite.save(ctx, format!("cancelled invite {}", invite.id.short()));
    }
    Ok(Ok(Reply::of(())))
}

/// Sends a claim to the inviter's node, which may be this one, or one that a newcomer cannot dial.
pub(super) fn forward(
    ctx: &mut Context<'_>,
    id: CommandId,
    roster: Option<&Roster>,
    claim: &Claim,
) -> Result<(), StoreError> {
    let rejection = match identity::certificate(&ctx.view, &claim.node)? {
        Some(inviter)
            if roster.and_then(|all| all.standing(&inviter.identity)) == Some(Standing::Removed) =>
        {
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
    roster: Option<&Roster>,
    claim: wire::InviteClaim,
) -> Result<Result<(Option<Roster>, PublicKey), Rejection>, StoreError> {
    let Some(Claim {
        invite: id, identity, ..
    }) = Claim::from_wire(claim)
    else {
        return Ok(Err(Rejection::NotMember));
    };
    let is_claimable = |one: &Issued| one.is_valid(ctx.now) || one.used_by.is_some() && !one.is_cancelled;
    let Some(mut invite) = Issued::load(&ctx.view, &id)?.filter(is_claimable) else {
        return Ok(Err(Rejection::InviteExpired));
    };
    let after = or_refuse!(match roster.map(|roster| (roster, roster.standing(&identity))) {
        _ if invite.used_by.is_some_and(|user| user != identity) => Err(Rejection::InviteUsed),
        Some((_, Some(Standing::Removed))) => Err(Rejection::Removed),
        None | Some((_, Some(_))) => Ok(roster.cloned()),
        _ if invite.scope.is_for_members => Err(Rejection::NotMember),
        _ if !invite.is_valid(ctx.now) => Err(Rejection::InviteExpired),
        Some((roster, None)) => roster
            .decide(&ctx.keys().identity, identity, Standing::Member, ctx.now)
            .map(Some)
            .map_err(|_| Rejection::InviteExpired),
    });
    if invite.used_by.replace(identity).is_none() {
        if let Some(admission) = invite.admission() {
            or_refuse!(author::endorse(ctx, &admission)?.map_err(|_| Rejection::Unavailable));
        }
        invite.save(
            ctx,
            format!("invite {} was used by {}", id.short(), identity.fingerprint()),
        );
    }
    Ok(Ok((after, identity)))
}
