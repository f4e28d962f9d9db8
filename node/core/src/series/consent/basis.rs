//! What trusted mode rests on, and its end when the owner stops trusting a vendor.
//!
//! A feedback series or campaign has one basis. A challenge has one for each window, because the owner scores those one by one.
//! Releases up to 0.3.0 stored none, which counts as trust in the vendors unless the audit log rules that out.

use std::collections::BTreeSet;

use fieldmark_api::audit::AuditEntry;
use fieldmark_api::challenges::Mode;
use fieldmark_api::consents::TrustBasis;
use fieldmark_ledger::tasks::{self, TaskView};
use fieldmark_ledger::{campaigns, log};
use fieldmark_protocol::machine::{Read, StoreError};
use fieldmark_protocol::{PublicKey, RecordId};
use fieldmark_results::Remedy;

use super::{CONSENTS, Consent, Scope};
use crate::kernel::audit::settings::MODELS_BY;
use crate::kernel::audit::{self, Action};
use crate::kernel::context::{Checked, Context, refuse_with};

impl Consent {
    /// Records what the trusted mode of a window that the owner has scored rests on.
    pub(in crate::series) fn rest_on(&mut self, task: &RecordId, basis: Option<TrustBasis>) {
        if let Some(window) = self.tracked_mut(task) {
            window.basis = basis;
        }
        if self.choice.scope == Scope::Single {
            self.choice.basis = basis;
        }
    }

    /// Refuses a report in trusted mode once the trust that it rests on is gone.
    pub(in crate::series) fn check_basis(&self, ctx: &Context<'_>, view: &TaskView) -> Checked<()> {
        let (basis, record) = match self.choice.scope {
            Scope::Feedback(_) => (self.choice.basis, view.id),
            // Only the base release runs on the records.
            Scope::Campaign => (self.choice.basis, self.terms),
            _ => (self.tracked(&view.id).and_then(|window| window.basis), view.id),
        };
        let holds = match basis {
            Some(TrustBasis::Explicit) => true,
            Some(TrustBasis::Withdrawn) => false,
            Some(TrustBasis::Vendors) | None => are_trusted(ctx, &record)?,
        };
        if holds {
            return Ok(Ok(()));
        }
        let message =
            "trusted mode has ended, because your trust policy does not include all vendors of these models";
        refuse_with("refused", message, Remedy::TrustedMode)
    }

    /// Switches a standing consent to isolated mode if its trusted mode has lost its basis. Trusting the vendors again does not
    /// switch it back. The caller saves the row.
    pub(super) fn isolate_if_distrusted(&mut self, ctx: &mut Context<'_>) -> Result<(), StoreError> {
        if self.choice.mode == Mode::Isolated
            || self.choice.basis == Some(TrustBasis::Explicit)
            || are_trusted(ctx, &self.terms)?
        {
            return Ok(());
        }
        self.choice.mode = Mode::Isolated;
        self.choice.basis = Some(TrustBasis::Withdrawn);
        if let Scope::Feedback(enrolment) = &mut self.choice.scope {
            enrolment.mode = Mode::Isolated;
            // Its reports could now be empty. The traffic would show that, but no request may decide whether a report is sent.
            self.awaits_mode = tasks::task(&ctx.view, &self.terms)?
                .is_some_and(|agreed| agreed.task.statistics.extra.scores_logs());
        }
        let what = format!(
            "{} switched to isolated mode, because a vendor of its models is not trusted",
            self.title()
        );
        ctx.audit(self.entry(Action::Trust, what).mode(Mode::Isolated));
        Ok(())
    }
}

/// Gives a basis to the standing consents that an earlier release stored in trusted mode. It is explicit if the audit log reaches
/// back to the consent, and one of the vendors was never trusted.
pub(super) fn infer(ctx: &mut Context<'_>) -> Result<(), StoreError> {
    let mut consents = CONSENTS.all(&ctx.view)?;
    consents.retain(|one| one.follows() && one.choice.mode == Mode::Trusted && one.choice.basis.is_none());
    if consents.is_empty() {
        return Ok(());
    }
    let mut ever_trusted: BTreeSet<String> = ctx
        .shared
        .policy
        .trust
        .models_by
        .iter()
        .map(ToString::to_string)
        .collect();
    let mut logged: BTreeSet<String> = BTreeSet::new();
    for row in audit::paged(&ctx.view, audit::PREFIX, audit::PREFIX.to_vec()) {
        match serde_json::from_slice::<AuditEntry>(&row?.1) {
            Ok(entry) if entry.action == Action::ConsentGiven.name() => logged.extend(entry.consent),
            Ok(entry) if entry.what.ends_with(MODELS_BY) => ever_trusted.extend(entry.to),
            _ => {}
        }
    }
    for mut consent in consents {
        let vendors = vendors(&ctx.view, &consent.terms)?;
        // After a restore, the records may still be missing.
        if vendors.is_empty() {
            continue;
        }
        let may_rest_on_vendors = !logged.contains(&consent.title())
            || vendors
                .iter()
                .all(|vendor| ever_trusted.contains(&vendor.to_string()));
        consent.choice.basis = TrustBasis::of(Mode::Trusted, may_rest_on_vendors);
        consent.save(ctx);
    }
    Ok(())
}

fn are_trusted(ctx: &Context<'_>, record: &RecordId) -> Result<bool, StoreError> {
    Ok(vendors(&ctx.view, record)?.is_subset(&ctx.shared.policy.trust.models_by))
}

/// Whom the trust policy must include to select trusted mode for a Task or Campaign record. It is empty for external models and
/// supplied scores, whose trusted mode is always explicit. An unknown release cannot run, and is checked before its trial.
fn vendors(store: &dyn Read, record: &RecordId) -> Result<BTreeSet<PublicKey>, StoreError> {
    let mut vendors = BTreeSet::new();
    let (operator, statistics) = match (tasks::task(store, record)?, campaigns::campaign(store, record)?) {
        (Some(view), _) => (view.author, view.task.statistics),
        (None, Some(view)) => (view.author, view.campaign.round.statistics),
        (None, None) => return Ok(vendors),
    };
    if statistics.extra.external.is_empty() && statistics.extra.supplied.is_none() {
        for id in &statistics.releases {
            // The catalogue would omit a release whose vendor has forked its log.
            vendors.extend(log::record(store, id)?.map(|release| release.header().author));
        }
        vendors.extend(statistics.extra.prompt.is_some().then_some(operator));
    }
    Ok(vendors)
}
