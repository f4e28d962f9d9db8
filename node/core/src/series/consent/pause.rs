//! Why a standing consent waits for its owner to join again. Its windows are skipped before any charge, and a report that is under
//! way still leaves.

use std::borrow::Cow;

use fieldmark_api::series::JoinKind;
use fieldmark_ledger::tasks;
use fieldmark_protocol::machine::{Read, StoreError};
use fieldmark_protocol::task::{Eligibility, default_min_batch};
use fieldmark_protocol::trust::TrustPolicy;

use super::{Consent, Scope};

/// The join that confirms a consent of an earlier release.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Confirmation {
    /// A followed challenge, or a feedback series.
    pub kind: JoinKind,
    /// Whether it must accept that anyone may report. Otherwise the cause is a minimum batch of two.
    pub needs_open: bool,
}

impl Consent {
    /// The trust policy for its reports. A campaign that an earlier release joined must not pause, so each unconfirmed aggregator still
    /// protects it by itself.
    pub(in crate::series) fn trust<'p>(&self, policy: &'p TrustPolicy) -> Cow<'p, TrustPolicy> {
        let mut trust = Cow::Borrowed(policy);
        if !self.is_confirmed && matches!(self.choice.scope, Scope::Campaign) {
            for key in policy.unconfirmed() {
                trust.to_mut().add_set([key].into());
            }
        }
        trust
    }

    /// Why it is paused.
    pub(super) fn pause(&self, store: &dyn Read) -> Result<Option<String>, StoreError> {
        let cause = if self.awaits_mode {
            "trusted mode has ended and logged predictions no longer count; join it again, in trusted mode if you report logs \
             without the models' inputs"
        } else if self.awaits_population == Some(true) {
            "it is not in this node's population; join it again, with or without the population"
        } else {
            match self.confirmation(store)?.map(|join| join.needs_open) {
                Some(true) => "anyone may report to it; join it again to confirm",
                Some(false) => "a result may have only two companies; join it again to confirm",
                None => return Ok(None),
            }
        };
        Ok(Some(format!(
            "'{}' is paused at no cost, because {cause}",
            self.name
        )))
    }

    /// The join that it waits for, if an earlier release stored it on terms that today's defaults forbid. A campaign never waits,
    /// because the other participants have paid for its earlier rounds.
    pub(in crate::series) fn confirmation(
        &self,
        store: &dyn Read,
    ) -> Result<Option<Confirmation>, StoreError> {
        let kind = match self.choice.scope {
            _ if self.is_confirmed => return Ok(None),
            Scope::Single | Scope::Campaign => return Ok(None),
            Scope::Challenge(_) => JoinKind::Challenge,
            Scope::Feedback(_) | Scope::Dataset { .. } => JoinKind::Feedback,
        };
        Ok(tasks::task(store, &self.terms)?.and_then(|agreed| {
            let needs_open = agreed.task.eligibility == Eligibility::Open;
            let is_small =
                agreed.task.min_batch < default_min_batch(agreed.task.eligibility.listed_count(), None);
            (needs_open || is_small).then_some(Confirmation { kind, needs_open })
        }))
    }
}
