//! The signed terms of a challenge, a feedback series or a campaign in one shape, and the checks of a join that need no data.

use std::sync::Arc;

use fieldmark_api::campaigns::worse_warning;
use fieldmark_api::challenges::Mode;
use fieldmark_api::marketplace::fingerprinted;
use fieldmark_api::series::{JoinKind, UNRECONCILED};
use fieldmark_ledger::campaigns::CampaignView;
use fieldmark_ledger::{catalogue, series};
use fieldmark_node_core::io::CommandError;
use fieldmark_node_core::series::campaigns::{Cost, enrolment, epsilon, worse_than_parent};
use fieldmark_node_core::series::feedback::offers::Statement;
use fieldmark_node_core::series::join::resolve::Offered;
use fieldmark_node_core::series::{contributor, restore};
use fieldmark_node_core::views::listing::{strangers_campaign, strangers_challenge};
use fieldmark_protocol::machine::{Read, StoreError};
use fieldmark_protocol::task::Task;
use fieldmark_protocol::{PublicKey, RecordId};

use crate::home::read_policy;
use crate::http::api::challenges::{self, Found};
use crate::http::api::{campaigns, committee};
use crate::http::read_with;
use crate::services::failure::Failure;
use crate::services::handle::NodeHandle;

/// What an operator asks companies to join.
pub(crate) struct Offer {
    pub(crate) kind: JoinKind,
    pub(crate) signed: Signed,
    /// Why the committee's keys are not certified, which voids the guarantee.
    pub(crate) key_error: Option<CommandError>,
}

/// The records that hold the terms.
pub(crate) enum Signed {
    Window(Box<Found>),
    Campaign(Box<CampaignView>),
}

impl Offer {
    /// Resolves a reference, and checks nothing.
    fn read(store: &dyn Read, kind: JoinKind, reference: &str) -> Result<Self, Failure> {
        let signed = match kind {
            JoinKind::Campaign => Signed::Campaign(campaigns::find(store, reference)?.into()),
            JoinKind::Challenge => Signed::Window(challenges::find_to_join(store, reference)?.into()),
            JoinKind::Feedback => Signed::Window(last_window(store, reference)?.into()),
        };
        Ok(Self {
            kind,
            signed,
            key_error: None,
        })
    }

    /// Resolves a reference for a join, and waits for the committee's certificates. Contacts nobody.
    pub(crate) async fn to_join(
        handle: &NodeHandle,
        kind: JoinKind,
        reference: &str,
    ) -> Result<Arc<Self>, Failure> {
        let reference = reference.to_owned();
        let mut offer = read_with(handle, move |node, store| {
            check_operator(node, kind, &reference)?;
            Self::read(store, kind, &reference)
        })
        .await?;
        if let Signed::Window(found) = &offer.signed {
            contributor::describes(&found.challenge, &found.task)?;
        }
        let key_error = committee::await_certificates(handle, offer.task()).await?;
        offer.key_error = key_error.map(CommandError::from);
        // The owner may have changed whom it trusts since the node started.
        handle.refresh_trust().await?;
        Ok(Arc::new(offer))
    }

    /// What the defaults of a join depend on. It blocks.
    pub(super) fn offered(&self, node: &NodeHandle) -> Result<Offered<'_>, Failure> {
        let (challenge, campaign) = match &self.signed {
            Signed::Window(found) => (found.challenge.id, None),
            Signed::Campaign(view) => (view.id, Some(view.campaign.kind())),
        };
        let is_allowed = read_policy(node.home.path()).allows_mode(Mode::Trusted).is_ok();
        Ok(Offered {
            task: self.task(),
            record: self.id(),
            challenge,
            campaign,
            trusts_vendors: is_allowed && self.trusts_vendors(node)?,
        })
    }

    fn trusts_vendors(&self, node: &NodeHandle) -> Result<bool, Failure> {
        let trust = node.home.trust_now()?;
        Ok(match &self.signed {
            Signed::Window(found) => {
                challenges::entries(&node.store, &found.task, &trust)?.1 == Mode::Trusted
            }
            Signed::Campaign(view) => match view.campaign.base() {
                Some(base) if view.campaign.kind().has_backbone() => catalogue::release(&node.store, &base)?
                    .is_some_and(|base| trust.models_by.contains(&base.author)),
                _ => false,
            },
        })
    }

    /// False if this node has a report to the challenge's window, sent or under way, or has joined the campaign.
    pub(super) fn is_new(&self, store: &dyn Read) -> Result<bool, StoreError> {
        Ok(match &self.signed {
            Signed::Window(_) if self.kind == JoinKind::Feedback => true,
            Signed::Window(found) => contributor::kept(store, found.task.batch())?
                .is_none_or(|own| own.state == contributor::State::Failed),
            Signed::Campaign(view) => enrolment(store, &view.id)?.is_none(),
        })
    }

    /// ε of the window, or of all steps of the campaign, for a dataset that is not sampled.
    pub(super) fn epsilon(&self) -> f64 {
        match &self.signed {
            Signed::Window(found) => found.task.task.privacy.epsilon(),
            Signed::Campaign(view) => {
                Cost::of(&view.campaign).map_or(f64::INFINITY, |cost| epsilon(&view.campaign, cost.total()))
            }
        }
    }

    /// The window's task, or the template of a campaign's rounds.
    pub(crate) fn task(&self) -> &Task {
        match &self.signed {
            Signed::Window(found) => &found.task.task,
            Signed::Campaign(view) => &view.campaign.round,
        }
    }

    /// The record that holds the task.
    pub(crate) fn id(&self) -> RecordId {
        match &self.signed {
            Signed::Window(found) => found.task.id,
            Signed::Campaign(view) => view.id,
        }
    }

    pub(crate) fn operator(&self) -> PublicKey {
        match &self.signed {
            Signed::Window(found) => found.task.author,
            Signed::Campaign(view) => view.author,
        }
    }

    /// The purpose in the operator's words.
    pub(crate) fn purpose(&self) -> String {
        match &self.signed {
            Signed::Window(found) => Statement::of(&found.challenge.challenge.scenario).scenario(),
            Signed::Campaign(view) => view.campaign.about.clone(),
        }
    }

    /// The window of a challenge or feedback series.
    pub(crate) fn window(&self) -> Result<&Found, Failure> {
        match &self.signed {
            Signed::Window(found) => Ok(found),
            Signed::Campaign(_) => Err(Failure::internal("a campaign has no window")),
        }
    }

    /// The campaign, if it is one on tables that runs no model.
    pub(crate) fn table_campaign(&self) -> Option<&CampaignView> {
        match &self.signed {
            Signed::Campaign(view) if !view.campaign.runs_model() => Some(view),
            _ => None,
        }
    }
}

/// The last window of a feedback series, which has the terms of all that follow.
pub(crate) fn last_window(store: &dyn Read, reference: &str) -> Result<Found, Failure> {
    let found = challenges::find_to_join(store, reference)?;
    let last = series::latest(store, &found.challenge.id)?;
    last.map_or(Ok(found), |last| challenges::held(store, last.challenge.id))
}

/// Refuses a name that only a stranger's series has, because the user probably means one of the vendor's.
pub(crate) fn check_operator(node: &NodeHandle, kind: JoinKind, reference: &str) -> Result<(), Failure> {
    let refusal = |verb: &str, operator: String, exact: String| {
        Failure::refused(format!(
            "'{reference}' {verb} another vendor's model, and no endorser that you trust has admitted its operator, {operator}; \
             if you mean this one, call it {exact}"
        ))
    };
    let trust = node.trust()?;
    let refused = match kind {
        JoinKind::Campaign => strangers_campaign(&node.store, &trust, reference)?.map(|view| {
            let operator = fingerprinted(view.author_name.as_deref(), &view.author);
            refusal("trains", operator, view.id.to_string())
        }),
        _ => strangers_challenge(&node.store, &trust, reference)?.map(|view| {
            let operator = fingerprinted(view.author_name.as_deref(), &view.author);
            let exact = format!("{}/{}", view.author.fingerprint(), view.challenge.name);
            refusal("measures", operator, exact)
        }),
    };
    refused.map_or(Ok(()), Err)
}

/// What the owner should know before any join of this task, whatever the data.
pub(crate) fn notices(store: &dyn Read, task: &Task) -> Result<Vec<String>, StoreError> {
    let mut notices = Vec::from_iter(restore::reconciled(store)?.err().map(|_| UNRECONCILED.to_owned()));
    for id in &task.statistics.releases {
        if let Some(release) = catalogue::release(store, id)? {
            let title = release.label();
            let worse = worse_than_parent(store, &release)?;
            notices.extend(
                release
                    .withdrawn
                    .map(|it| format!("{title} was withdrawn: {}", it.reason)),
            );
            notices.extend(worse.map(|difference| worse_warning(&title, difference)));
        }
    }
    Ok(notices)
}
