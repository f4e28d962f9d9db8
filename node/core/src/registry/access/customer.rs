//! Resolves what a publisher types to a customer's identity.
//!
//! Anyone can choose any name, so a name counts only for an identity that has requested the model, and for a grant only if no
//! other known identity has it.

use std::collections::BTreeSet;

use fieldmark_api::marketplace::fingerprinted;
use fieldmark_ledger::catalogue::Model;
use fieldmark_ledger::identity;
use fieldmark_protocol::PublicKey;
use fieldmark_protocol::machine::Read;
use fieldmark_results::Remedy;

use super::{Case, Choice};
use crate::kernel::context::{Checked, refuse, refuse_with};

/// Most identities that an error lists.
const CANDIDATES_MAX: usize = 10;

/// The customer of a model that a name, fingerprint or key means for a decision. The inner error lists the candidates.
///
/// # Errors
/// When the store fails or is damaged.
pub fn customer(store: &dyn Read, model: &Model, text: &str, choice: Choice) -> Checked<PublicKey> {
    let cases = Case::of_model(store, &model.owner, &model.name)?;
    let customers: BTreeSet<PublicKey> = cases.iter().map(|case| case.subject.customer).collect();
    let mut known = customers.clone();
    known.extend(identity::identities(store)?);
    let (text, mut found) = (text.trim(), Vec::new());
    for key in known {
        let fits = identity::matches(text, &key, identity::name(store, &key)?.as_deref());
        found.extend(fits.then_some(key));
    }
    found.sort_by_key(|key| !customers.contains(key));
    let has_customer = found.first().is_some_and(|key| customers.contains(key));
    if has_customer && !matches!(choice, Choice::Grant { .. }) {
        // A namesake that never asked must not delay a revocation.
        found.retain(|key| customers.contains(key));
    }
    let name = &model.name;
    let (code, problem) = match found.as_slice() {
        [one] if PublicKey::is_fingerprint(text) || has_customer => return Ok(Ok(*one)),
        [] => {
            let message = format!("no identity {text:?} is known to this node");
            return refuse_with("not-found", message, Remedy::SeeCustomers { model: name.clone() });
        }
        [_] => (
            "not-found",
            format!("no request for {name} has arrived from {text:?}"),
        ),
        _ => (
            "ambiguous",
            format!("{} identities are called {text:?}", found.len()),
        ),
    };
    let mut candidates = Vec::new();
    for key in found.iter().take(CANDIDATES_MAX) {
        let label = fingerprinted(identity::name(store, key)?.as_deref(), key);
        let state = if customers.contains(key) { "has" } else { "has not" };
        candidates.push(format!("\n  {label} {state} requested it"));
    }
    let message = format!(
        "{problem}; ask the customer for the fingerprint of its identity, and use that in place of the name:{}",
        candidates.concat()
    );
    refuse(code, message)
}
