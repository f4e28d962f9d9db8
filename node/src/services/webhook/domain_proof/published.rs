//! Fetches the proofs of the domains that operators and aggregators have published, under the guards of admission.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use fieldmark_api::admission::DomainProof;
use fieldmark_ledger::identity;
use fieldmark_libp2p::Egress;
use fieldmark_node_core::replication::admission::{Domain, FetchProof, published};
use fieldmark_protocol::PublicKey;

use super::super::{Authorities, AuthoritiesError, Route};
use crate::home::{AdoptedDefaults, Home};
use crate::services::failure::Failure;
use crate::services::handle::NodeHandle;
use crate::support::lock;

/// How long a node reuses a check, so that the previews of one join wait for a slow server only once.
const REUSED_FOR: Duration = Duration::from_secs(60);
/// Most checks that it keeps.
const RECENT_MAX: usize = 64;

/// A node's recent checks, the oldest first.
#[derive(Debug, Default)]
pub(crate) struct RecentProofs(Mutex<VecDeque<Recent>>);

#[derive(Debug)]
struct Recent {
    identity: PublicKey,
    claimed: String,
    at: Instant,
    proof: DomainProof,
}

/// The rules for fetching proofs.
#[derive(Debug, Default)]
struct Verifier {
    network: String,
    authorities: Arc<Authorities>,
    route: Route,
    /// Whether names under `.localhost` are fetched.
    allows_loopback: bool,
    /// The owner's setting for admission, which allows every private address.
    allow_private: bool,
}

impl Verifier {
    fn of_node(node: &NodeHandle, allows_loopback: bool) -> Self {
        Self {
            network: node.home.config.network.clone(),
            authorities: Arc::clone(&node.authorities),
            route: node.route(),
            allows_loopback,
            allow_private: node.home.config.admission.allow_private,
        }
    }

    fn check(&self, identity: &PublicKey, claimed: &str) -> DomainProof {
        published::check(claimed, &published::line(&self.network, identity), |domain| {
            self.fetch(domain)
        })
    }

    fn fetch(&self, domain: &Domain) -> Result<Vec<u8>, String> {
        let allow_private = self.allow_private || self.allows_loopback && domain.is_loopback();
        if domain.is_loopback() && !allow_private {
            return Err("a name under .localhost counts only in a network on this machine".to_owned());
        }
        let job = FetchProof {
            url: domain.url(),
            allow_private,
        };
        super::get(&job, &self.authorities, &self.route)
    }
}

/// Checks the domains of a default committee, all at once, without a running node. The settings of `home` apply, if it exists yet.
///
/// # Errors
/// [`AuthoritiesError`] when its file of certificate authorities cannot be used.
pub fn of_committee(
    adopted: &AdoptedDefaults,
    home: Option<&Home>,
) -> Result<BTreeMap<PublicKey, DomainProof>, AuthoritiesError> {
    let claims = &adopted.defaults.domains;
    if claims.is_empty() {
        return Ok(BTreeMap::new());
    }
    let ca_file = home.and_then(|home| Some(home.path().join(home.config.webhook_ca.as_ref()?)));
    let authorities = ca_file.as_deref().map(Authorities::with_file).transpose()?;
    let verifier = &Verifier {
        network: adopted.defaults.network.clone(),
        authorities: Arc::new(authorities.unwrap_or_default()),
        route: Route {
            egress: Egress::from_env(),
            outbound_only: home.and_then(|home| home.network.outbound_only.clone()),
        },
        allows_loopback: adopted.is_loopback(),
        allow_private: home.is_some_and(|home| home.config.admission.allow_private),
    };
    Ok(std::thread::scope(|scope| {
        let mut checks = Vec::new();
        for (key, claimed) in claims {
            checks.push(scope.spawn(move || (*key, verifier.check(key, claimed))));
        }
        checks.into_iter().filter_map(|check| check.join().ok()).collect()
    }))
}

/// The result of an earlier check of an identity's domain.
pub(crate) fn known(node: &NodeHandle, key: &PublicKey) -> Option<DomainProof> {
    let recent = lock(&node.proofs.0);
    recent
        .iter()
        .rev()
        .find(|one| one.identity == *key)
        .map(|one| one.proof.clone())
}

/// Checks the domain in an identity's profile, unless it has been recently; `None` if it has none. Blocks for up to the time limit of a fetch.
pub(crate) fn of(node: &NodeHandle, key: &PublicKey) -> Result<Option<DomainProof>, Failure> {
    let Some(claimed) = identity::profile(&node.store, key)?.and_then(|profile| profile.domain) else {
        return Ok(None);
    };
    let is_same =
        |one: &&Recent| one.identity == *key && one.claimed == claimed && one.at.elapsed() < REUSED_FOR;
    let known = lock(&node.proofs.0)
        .iter()
        .find(is_same)
        .map(|one| one.proof.clone());
    if known.is_some() {
        return Ok(known);
    }
    let is_loopback = node.home.defaults()?.is_some_and(|adopted| adopted.is_loopback());
    let proof = Verifier::of_node(node, is_loopback).check(key, &claimed);
    let mut recent = lock(&node.proofs.0);
    recent.retain(|one| one.identity != *key);
    if recent.len() >= RECENT_MAX {
        recent.pop_front();
    }
    recent.push_back(Recent {
        identity: *key,
        claimed,
        at: Instant::now(),
        proof: proof.clone(),
    });
    Ok(Some(proof))
}

/// Checks the domain that the owner has just named, which may therefore be on this machine.
pub(crate) fn own(node: &NodeHandle, domain: &Domain) -> DomainProof {
    Verifier::of_node(node, true).check(&node.home.identity.public(), &domain.to_string())
}

#[cfg(test)]
mod tests {
    use std::io::ErrorKind;
    use std::net::TcpListener;

    use super::*;

    #[test]
    fn a_claim_on_loopback_is_not_fetched_for_a_network_elsewhere() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        listener.set_nonblocking(true).unwrap();
        let port = listener.local_addr().unwrap().port();
        for host in ["lab.localhost", "localhost", "127.0.0.1"] {
            let proof = Verifier::default().check(&PublicKey::new([1; 32]), &format!("{host}:{port}"));
            assert!(!proof.verified && !proof.detail.is_empty(), "{proof:?}");
        }
        assert_eq!(listener.accept().unwrap_err().kind(), ErrorKind::WouldBlock);
    }
}
