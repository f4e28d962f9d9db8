//! The audit log's entry for a statement that this node signs. Messages and reasons are free text, so they are left out.

use fieldmark_api::marketplace::fingerprinted;
use fieldmark_ledger::{identity, tasks};
use fieldmark_protocol::access::{Basis, Body, Content, Decision, Outcome, Request};
use fieldmark_protocol::machine::{Read, StoreError};
use fieldmark_protocol::{PublicKey, RecordId};

use crate::kernel::audit::{Action, Entry, consent_of};
use crate::kernel::output::Transition;

pub(super) fn entry(store: &dyn Read, content: &Content) -> Result<Entry, StoreError> {
    let subject = &content.subject;
    let model = || Ok::<_, StoreError>(format!("{} of {}", subject.model, who(store, &subject.owner)?));
    let mirrors = super::mirrors(&super::releases(store, subject)?);
    Ok(match &content.body {
        Body::Acceptance(acceptance) => {
            let what = format!(
                "accepted the licence {} for {}",
                acceptance.license_hash,
                model()?
            );
            let entry = Entry::new(Action::LicenseAcceptance, what).id(acceptance.release);
            entry.to([subject.owner]).to(mirrors)
        }
        Body::Request(request) => requested(store, request, &model()?)?
            .id(request.release)
            .to([subject.owner]),
        Body::Decision(decision) => {
            let entry = decided(content, decision, &who(store, &subject.customer)?).to([subject.customer]);
            let entry = task(decision.basis).into_iter().fold(entry, Entry::task);
            entry.to(mirrors
                .into_iter()
                .filter(|_| decision.outcome != Outcome::Denial))
        }
    })
}

/// The log line for a statement that this node signs or receives.
pub(super) fn transition(content: &Content) -> Transition {
    let (model, mut detail) = (&content.subject.model, content.subject.customer.to_string());
    let state = match &content.body {
        Body::Acceptance(_) => "license-accepted",
        Body::Request(_) => "requested",
        Body::Decision(decision) => match decision.outcome {
            Outcome::Grant { until_ms } => {
                detail = format!(
                    "{detail} for {}",
                    length(until_ms.saturating_sub(content.created_at_ms))
                );
                "granted"
            }
            Outcome::Denial => "denied",
            Outcome::Revocation => "revoked",
        },
    };
    Transition::new("grant", model, state, detail)
}

fn who(store: &dyn Read, identity: &PublicKey) -> Result<String, StoreError> {
    Ok(fingerprinted(
        identity::name(store, identity)?.as_deref(),
        identity,
    ))
}

const fn task(basis: Basis) -> Option<RecordId> {
    match basis {
        Basis::Manual | Basis::FirstFeedback => None,
        Basis::Renewal { batch } => Some(batch.task),
        Basis::Challenge { task } => Some(task),
    }
}

fn requested(store: &dyn Read, request: &Request, model: &str) -> Result<Entry, StoreError> {
    Ok(match request.basis() {
        Basis::Renewal { batch } => {
            let what = format!(
                "proved a report to window {} to renew access to {model}",
                batch.window
            );
            let consent = tasks::task(store, &batch.task)?.and_then(|view| consent_of(&view.task));
            let entry = Entry::new(Action::ReportProof, what).task(batch.task);
            consent.into_iter().fold(entry, Entry::cause)
        }
        Basis::Challenge { task } => Entry::new(
            Action::AccessRequest,
            format!("requested access to {model} for a challenge"),
        )
        .task(task),
        Basis::Manual | Basis::FirstFeedback => {
            let purpose = request
                .planned_challenge()
                .map(|name| format!(" as the operator of '{name}'"))
                .unwrap_or_default();
            Entry::new(
                Action::AccessRequest,
                format!("requested access to {model}{purpose}"),
            )
        }
    })
}

fn decided(content: &Content, decision: &Decision, customer: &str) -> Entry {
    let model = &content.subject.model;
    let basis = match decision.basis {
        Basis::Manual => "",
        Basis::FirstFeedback => " (first grant for feedback)",
        Basis::Renewal { .. } => " (renewal for feedback)",
        Basis::Challenge { .. } => " (for a challenge)",
    };
    let (action, what) = match decision.outcome {
        Outcome::Grant { until_ms } => {
            let length = length(until_ms.saturating_sub(content.created_at_ms));
            (
                Action::AccessGrant,
                format!("granted {customer} access to {model} for {length}"),
            )
        }
        Outcome::Denial => (Action::AccessEnd, format!("denied {customer} access to {model}")),
        Outcome::Revocation => (
            Action::AccessEnd,
            format!("revoked the access of {customer} to {model}"),
        ),
    };
    Entry::new(action, what + basis)
}

/// `90 d`, or `1 d 3600 s`.
fn length(ms: u64) -> String {
    let seconds = ms.div_ceil(1_000);
    match (seconds / 86_400, seconds % 86_400) {
        (0, seconds) => format!("{seconds} s"),
        (days, 0) => format!("{days} d"),
        (days, seconds) => format!("{days} d {seconds} s"),
    }
}
