//! The domains that operators and aggregators prove to everyone, and what they show about a committee.
//!
//! The claim is in the identity's profile, and a founder copies it into the network's defaults. Nobody vouches for it: each reader
//! fetches the same file as an endorser would, and looks for a line that names no endorser.

use std::collections::BTreeMap;

use fieldmark_api::admission::DomainProof;
use fieldmark_api::marketplace::fingerprinted;
use fieldmark_ledger::identity;
use fieldmark_ledger::payload::Profile;
use fieldmark_protocol::invite::Named;
use fieldmark_protocol::{Kind, PublicKey};

use super::domain::{Domain, has_line};
use crate::kernel::author::{Signer, append, recorded};
use crate::kernel::context::{CommandResult, Context, refuse};
use crate::kernel::output::Reply;

/// Most characters that are kept of the reason why a fetch failed.
const DETAIL_CHARS_MAX: usize = 300;

/// The line by which a domain's owner tells everyone that an identity of one network is its own.
#[must_use]
pub fn line(network: &str, identity: &PublicKey) -> String {
    format!("fieldmark-domain-v1 network={network} identity={identity}")
}

/// Checks a claim against the file that `fetch` returns. Nothing is fetched for a claim that is not a usable domain.
pub fn check(
    claimed: &str,
    line: &str,
    fetch: impl FnOnce(&Domain) -> Result<Vec<u8>, String>,
) -> DomainProof {
    let parsed = Domain::parse(claimed).map_err(|error| error.to_string());
    let domain = parsed
        .as_ref()
        .map_or_else(|_| claimed.to_owned(), ToString::to_string);
    let problem = match parsed.and_then(|domain| fetch(&domain)) {
        Ok(file) if has_line(&file, line) => None,
        Ok(_) => Some("the file has no line for this identity and network".to_owned()),
        Err(problem) => Some(problem.chars().take(DETAIL_CHARS_MAX).collect()),
    };
    DomainProof {
        domain,
        verified: problem.is_none(),
        detail: problem.unwrap_or_default(),
    }
}

/// Why the aggregators are not shown to be different parties; empty if each has proven a registered domain of its own.
#[must_use]
pub fn doubts(committee: &[Named], proofs: &BTreeMap<PublicKey, DomainProof>) -> Vec<String> {
    let mut doubts = Vec::new();
    let mut holders: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for seat in committee {
        let who = fingerprinted(Some(&seat.name), &seat.identity);
        let Some(proof) = proofs.get(&seat.identity) else {
            doubts.push(format!("{who} has not proven a domain"));
            continue;
        };
        let Some(domain) = Domain::parse(&proof.domain).ok().filter(|_| proof.verified) else {
            doubts.push(format!(
                "{who} claims {}, but the proof failed: {}",
                proof.domain, proof.detail
            ));
            continue;
        };
        if domain.is_hosted() {
            doubts.push(format!(
                "{who} has proven only {domain}, a name that a hosting service hands out"
            ));
        }
        holders
            .entry(domain.registrable().to_owned())
            .or_default()
            .push(who);
    }
    for (domain, all) in holders.iter().filter(|(_, all)| all.len() > 1) {
        doubts.push(format!("{} share the domain {domain}", all.join(" and ")));
    }
    doubts
}

/// Signs this identity's profile again with a domain, or without one.
pub(super) fn publish(ctx: &mut Context<'_>, domain: Option<Domain>) -> CommandResult {
    let Some(current) = identity::profile(&ctx.view, &ctx.identity())? else {
        return refuse(
            "refused",
            "this identity has not published its profile yet; try again once the node has peers",
        );
    };
    let domain = domain.map(String::from);
    if current.domain == domain {
        return Ok(Ok(Reply::Recorded(vec![current.id])));
    }
    let profile = Profile {
        name: current.name,
        about: current.about,
    };
    append(ctx, Signer::Identity, Kind::Profile, profile.encode_with(domain)).map(recorded)
}

#[cfg(test)]
mod tests {
    use super::super::{Request, proof};
    use super::*;
    use crate::io::Command;
    use crate::lone_node::Node;

    #[test]
    fn only_the_line_for_this_identity_and_network_proves_a_domain() {
        let (key, other) = (PublicKey::new([1; 32]), PublicKey::new([2; 32]));
        let wanted = line("open", &key);
        let served = |file: String| check("Lab.org", &wanted, |_| Ok(file.into_bytes()));
        assert_eq!(served(format!("x\n{wanted}\n")).to_string(), "lab.org (verified)");
        for file in [
            line("main", &key),
            line("open", &other),
            proof("open", &other, &key),
        ] {
            assert_eq!(served(file).to_string(), "no verified domain (claims lab.org)");
        }
        for claimed in ["192.0.2.1", "lab.org:22", "localhost"] {
            assert!(!check(claimed, &wanted, |_| panic!("{claimed} was fetched")).verified);
        }
    }

    #[test]
    fn aggregators_are_different_parties_only_with_verified_domains_of_their_own() {
        let committee = [1, 2].map(|digit| Named {
            identity: PublicKey::new([digit; 32]),
            name: format!("a{digit}"),
        });
        let proof = |domain: &str, verified| DomainProof {
            domain: domain.to_owned(),
            verified,
            detail: String::new(),
        };
        for (second, expected) in [
            (Some(proof("north.co.uk", true)), None),
            (None, Some("has not proven a domain")),
            (Some(proof("north.co.uk", false)), Some("the proof failed")),
            (
                Some(proof("www.lab.co.uk", true)),
                Some("share the domain lab.co.uk"),
            ),
            (
                Some(proof("north.lab.co.uk", true)),
                Some("share the domain lab.co.uk"),
            ),
            (Some(proof("north.github.io", true)), Some("hosting service")),
        ] {
            let mut proofs = BTreeMap::from([(committee[0].identity, proof("www.lab.co.uk", true))]);
            proofs.extend(second.map(|found| (committee[1].identity, found)));
            let found = doubts(&committee, &proofs);
            assert_eq!(found.len(), usize::from(expected.is_some()), "{found:?}");
            assert!(found.concat().contains(expected.unwrap_or_default()), "{found:?}");
        }
    }

    #[test]
    fn a_published_domain_survives_a_new_name_until_it_is_withdrawn() {
        let mut node = Node::keeping(0, 1_000_000);
        let key = node.options.keys.identity.public();
        let publish = |node: &mut Node, domain: Option<Domain>| {
            node.now += 1;
            node.command(Command::Admission(Request::Publish(domain)))
                .unwrap();
        };
        publish(&mut node, Domain::parse("lab.org").ok());
        node.options.name = "renamed".into();
        node.now += 1;
        node = node.restart();
        let profile = identity::profile(node.store(), &key).unwrap().unwrap();
        assert_eq!(
            (profile.name.as_str(), profile.domain.as_deref()),
            ("renamed", Some("lab.org"))
        );
        publish(&mut node, None);
        assert_eq!(
            identity::profile(node.store(), &key).unwrap().unwrap().domain,
            None
        );
    }
}
