//! What a new invite can give its invitee, and the warnings about what it cannot.

use fieldmark_api::network::NewInvite;
use fieldmark_ledger::identity;
use fieldmark_ledger::series::SeriesKind;
use fieldmark_node_core::kernel::roster;
use fieldmark_node_core::replication::membership::invites::InviteScope;
use fieldmark_node_core::series::invitations::Joinable;
use fieldmark_protocol::PublicKey;
use fieldmark_protocol::invite::{ChallengeInvite, InviteeRole, Named, Offer};
use fieldmark_protocol::machine::{Read, StoreError};
use fieldmark_protocol::membership::Standing;
use fieldmark_protocol::task::{Eligibility, Task};

use crate::home::now_ms;
use crate::http::api::{campaigns, challenges};
use crate::services::failure::Failure;

/// An invite without its addresses and its secret.
#[derive(Default)]
pub(super) struct Draft {
    pub(super) challenge: Option<ChallengeInvite>,
    pub(super) offer: Option<Offer>,
    pub(super) scope: InviteScope,
    pub(super) warnings: Vec<String>,
}

impl Draft {
    pub(super) fn new(store: &dyn Read, own: &PublicKey, wanted: &NewInvite) -> Result<Self, Failure> {
        let role = match &wanted.role {
            Some(role) => InviteeRole::parse(role).filter(|_| wanted.name.is_some()),
            None => Some(InviteeRole::Company),
        };
        let role = role.ok_or_else(|| {
            Failure::invalid("`role` needs `name`, and is company, vendor, researcher or aggregator")
        })?;
        let mut draft = Self {
            offer: wanted.name.clone().map(|name| Offer {
                name,
                role: role.into(),
                ..Offer::default()
            }),
            ..Self::default()
        };
        (draft.scope.name, draft.scope.role) =
            (wanted.name.clone().unwrap_or_default(), role.name().to_owned());
        let Some(reference) = &wanted.challenge else {
            return Ok(draft);
        };
        let to = draft.challenge.insert(to_challenge(store, reference)?);
        let Some(joinable) = Joinable::of(store, &to.id, now_ms())? else {
            return Ok(draft);
        };
        let (series, scope) = (&joinable.series, &mut draft.scope);
        scope.series = Some((series.id, series.name.clone()));
        if let Some(offer) = &mut draft.offer {
            (to.id, to.name) = (joinable.record, series.name.clone());
            to.is_campaign = series.kind == SeriesKind::Campaign;
            to.aggregators = committee(store, &joinable.task)?;
            let is_own = series.operator == *own;
            // An admission is published, so none is signed where it could only reveal who was invited.
            scope.admits = is_own
                && role == InviteeRole::Company
                && matches!(joinable.task.eligibility, Eligibility::Invited(_));
            scope.is_for_members =
                is_own && roster::load(store)?.and_then(|all| all.standing(own)) == Some(Standing::Member);
            (offer.terms, offer.admits, offer.is_for_members) =
                (Some(joinable.terms), scope.admits, scope.is_for_members);
        }
        draft.warn(store, &joinable, role)?;
        Ok(draft)
    }

    fn warn(&mut self, store: &dyn Read, joinable: &Joinable, role: InviteeRole) -> Result<(), StoreError> {
        let name = &joinable.series.name;
        if joinable.is_over {
            self.warnings
                .push(format!("'{name}' has no open or upcoming window to report to"));
        }
        if self.scope.is_for_members {
            self.warnings.push("only an existing member can use this invite, because you are not an administrator of the network; \
                 a newcomer first needs an administrator's invite".to_owned());
        }
        let invitee = self
            .offer
            .as_ref()
            .and_then(|offer| identity::resolve(store, &offer.name).ok());
        let is_seated = joinable
            .task
            .committee
            .iter()
            .any(|seat| Some(seat.identity) == invitee);
        if role == InviteeRole::Aggregator && !is_seated {
            self.warnings.push(format!("an invite does not change the committee of '{name}'; once the aggregator has joined, name it in the \
                 committee of a new window or series"));
        }
        if role != InviteeRole::Company
            || self.scope.admits
            || invitee.map_or(Ok(false), |key| joinable.admits(store, &key))?
        {
            return Ok(());
        }
        let fix = match (&joinable.task.eligibility, joinable.series.kind) {
            (Eligibility::Open | Eligibility::Members, _) => return Ok(()),
            (Eligibility::Invited(_), _) => {
                format!("its operator must run `fieldmark invite {name} --for NAME`")
            }
            _ if self.offer.is_none() => return Ok(()),
            (Eligibility::EndorsedBy(_), _) => {
                "once it has joined, one of the endorsers must run `fieldmark endorse NAME`".to_owned()
            }
            (_, SeriesKind::Campaign) => {
                "its operator must create it again with \"@invited\" in `eligible`, then invite again"
                    .to_owned()
            }
            (_, kind) => format!(
                "its operator must run `fieldmark {} next {name} --eligible @invited,NAMES` with the names that stay, then invite again",
                if kind == SeriesKind::Feedback {
                    "feedback"
                } else {
                    "challenge"
                }
            ),
        };
        self.warnings.push(format!(
            "this invite does not make a company eligible for '{name}'; {fix}"
        ));
        Ok(())
    }
}

/// What somebody is invited to: a challenge, or else a campaign.
fn to_challenge(store: &dyn Read, reference: &str) -> Result<ChallengeInvite, Failure> {
    let (id, is_campaign, name, task) = match challenges::find(store, reference) {
        Ok(challenges::Found { challenge, task, .. }) => {
            (challenge.id, false, challenge.challenge.name, task.task)
        }
        Err(unknown) => {
            let view = campaigns::find(store, reference).map_err(|_| unknown)?;
            let name = view.campaign.name().to_owned();
            (view.id, true, name, view.campaign.round)
        }
    };
    Ok(ChallengeInvite {
        id,
        is_campaign,
        name,
        aggregators: committee(store, &task)?,
    })
}

fn committee(store: &dyn Read, task: &Task) -> Result<Vec<Named>, StoreError> {
    let named = |identity: PublicKey| {
        let name = identity::name(store, &identity)?.unwrap_or_default();
        Ok(Named { identity, name })
    };
    task.committee.iter().map(|seat| named(seat.identity)).collect()
}
