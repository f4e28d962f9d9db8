//! Restricted releases: who was offered the weights, which decisions survived, and who knows the customers.

use fieldmark_ledger::log;
use fieldmark_node_core::registry::access::Case;
use fieldmark_protocol::machine::StoreError;
use fieldmark_protocol::{Kind, PublicKey};

use super::{Evidence, Violations};
use crate::workload::market::{MESSAGE, Product};

/// The most by which two clocks of a scenario differ, in milliseconds.
const SKEW_MS_MAX: u64 = 1_000;

fn is_provider(product: &Product, identity: &PublicKey) -> bool {
    product.publisher == *identity || product.release.mirrors().contains(identity)
}

/// Only a publisher and its mirror offer weights, and only during a grant. A mirror learns of a revocation later than the publisher.
#[expect(clippy::unnecessary_wraps, reason = "all checkers have one type")]
pub(super) fn weights_need_a_grant(evidence: &Evidence) -> Result<Violations, StoreError> {
    let (dealings, mut violations) = (&evidence.dealings, Violations::new());
    for ((model, from, to), [first_ms, last_ms]) in &dealings.offers {
        let Some(product) = dealings.products.get(model) else {
            continue;
        };
        let permit = dealings.permits.get(&(*model, *to));
        let revoked_ms = permit
            .and_then(|permit| permit.revoked_ms)
            .filter(|_| *from == product.publisher);
        let problem = match permit {
            _ if !is_provider(product, from) => "although it is neither publisher nor mirror",
            _ if is_provider(product, to) => continue,
            Some(permit) if *last_ms > permit.until_ms.saturating_add(SKEW_MS_MAX) => "after its grant ended",
            Some(_) if revoked_ms.is_some_and(|at| *last_ms > at) => "after a revocation",
            Some(permit) if permit.from_ms <= *first_ms => continue,
            _ => "without a grant",
        };
        let (name, from, to) = (&product.release.name, from.short(), to.short());
        violations.push(format!(
            "{from} offered {name} to {to} {problem}, from {first_ms} to {last_ms} ms"
        ));
    }
    Ok(violations)
}

/// Every acknowledged grant and revocation is in effect at the publisher, the mirror and the customer.
pub(super) fn decisions_survive(evidence: &Evidence) -> Result<Violations, StoreError> {
    let (dealings, mut violations) = (&evidence.dealings, Violations::new());
    for ((model, customer), permit) in &dealings.permits {
        let Some(product) = dealings.products.get(model) else {
            continue;
        };
        let parties = evidence.witnesses.iter();
        for witness in parties.filter(|one| one.identity == *customer || is_provider(product, &one.identity))
        {
            let until_ms = Case::load(&witness.store, &product.subject(*customer))?.until_ms();
            let lost = match permit.revoked_ms {
                Some(_) if until_ms.is_some() => "revocation",
                None if until_ms < permit.promised_ms => "grant",
                _ => continue,
            };
            let (name, customer, at) = (&product.release.name, customer.short(), &witness.participant.name);
            violations.push(format!("the {lost} of {name} for {customer} is lost at {at}"));
        }
    }
    Ok(violations)
}

/// The ledger holds nothing about a customer but its own introduction, and only the parties hold its statements.
pub(super) fn customers_are_confidential(evidence: &Evidence) -> Result<Violations, StoreError> {
    let (dealings, mut violations) = (&evidence.dealings, Violations::new());
    if dealings.products.is_empty() {
        return Ok(violations);
    }
    for witness in &evidence.witnesses {
        let (store, name) = (&witness.store, &witness.participant.name);
        for key in [witness.identity, witness.participant.node_key()] {
            for (_, id) in log::places(store, &key, 0)? {
                let Some(record) = log::record(store, &id)? else {
                    continue;
                };
                let has = |text: &[u8]| record.payload().windows(text.len()).any(|part| part == text);
                let kind = record.header().kind;
                let reveals = match dealings.customers.contains(&witness.identity) {
                    true => !matches!(kind, Kind::Profile | Kind::NodeCertificate),
                    false => dealings.customers.iter().any(|customer| has(customer.as_bytes())),
                };
                if reveals || has(MESSAGE.as_bytes()) {
                    violations.push(format!(
                        "a record of kind {} by {name} reveals a customer",
                        kind.name()
                    ));
                }
            }
        }
        for case in Case::all(store)? {
            let mut products = dealings
                .products
                .values()
                .filter(|product| product.publisher == case.subject.owner);
            let is_mirror = products.any(|product| is_provider(product, &witness.identity));
            let is_party = [case.subject.owner, case.subject.customer].contains(&witness.identity);
            if !is_party && (!is_mirror || case.requests().next().is_some()) {
                violations.push(format!(
                    "{name} holds statements about {}",
                    case.subject.customer.short()
                ));
            }
        }
    }
    Ok(violations)
}
