//! A network's defaults as commands show them, with the aggregators' domains as this machine has checked them.

use std::collections::{BTreeMap, BTreeSet};

use fieldmark_api::admission::DomainProof;
use fieldmark_node::home::{AdoptedDefaults, Home};
use fieldmark_node::services::webhook::domain_proof::published::of_committee;
use fieldmark_node_core::replication::admission::published::doubts;
use fieldmark_protocol::PublicKey;
use fieldmark_protocol::invite::{Named, PREFIX};
use serde_json::{Value, json};

use super::name;
use crate::output::{Output, add_field};
use crate::text;

const DOUBTFUL: &str = "Warning: the aggregators are not shown to be different parties. If one party runs them all, it can read every report.";

/// Defaults, and what their aggregators have proven.
pub(super) struct Overview {
    adopted: AdoptedDefaults,
    proofs: BTreeMap<PublicKey, DomainProof>,
    /// Why the aggregators are not shown to be different parties.
    doubts: Vec<String>,
    /// The smaller committees of its members that the owner has trusted before.
    earlier: Vec<BTreeSet<PublicKey>>,
}

impl Overview {
    /// Fetches the proofs of the aggregators' domains.
    pub(super) fn fetch(
        adopted: &AdoptedDefaults,
        home: Option<&Home>,
        out: &Output,
    ) -> anyhow::Result<Self> {
        let proofs = out.during("checking the aggregators' domains", || {
            of_committee(adopted, home)
        })?;
        let committee = adopted.committee();
        let mut earlier = home
            .map(|home| home.trust.covering(&committee))
            .unwrap_or_default();
        earlier.retain(|set| set.len() > 1 && *set != committee);
        Ok(Self {
            earlier,
            doubts: doubts(&adopted.defaults.committee, &proofs),
            adopted: adopted.clone(),
            proofs,
        })
    }

    pub(super) fn has_doubts(&self) -> bool {
        !self.doubts.is_empty()
    }

    pub(super) fn describe(&self) -> String {
        let AdoptedDefaults { defaults, url, .. } = &self.adopted;
        let mut parts = vec![
            text::fields(&[
                ("network", defaults.network.clone()),
                (
                    "from",
                    text::optional(
                        url.as_deref()
                            .map(|url| if url == PREFIX { "an invite" } else { url }),
                    ),
                ),
                ("sequence", defaults.sequence.to_string()),
                ("addresses", defaults.addresses.join(" ")),
            ]),
            self.table(),
        ];
        for earlier in &self.earlier {
            let members = Vec::from_iter(earlier.iter().map(PublicKey::fingerprint)).join(", ");
            parts.push(format!(
                "A default committee that you adopted earlier stays trusted: {members}."
            ));
        }
        if self.has_doubts() {
            let lines = self
                .doubts
                .iter()
                .map(|doubt| format!("\n  - {}", text::plain(doubt)));
            parts.push(format!("{DOUBTFUL}{}", String::from_iter(lines)));
        }
        parts.join("\n\n")
    }

    /// It has a column of domains only if an aggregator claims one.
    fn table(&self) -> String {
        let defaults = &self.adopted.defaults;
        let mut header = vec!["ROLE", "NAME", "FINGERPRINT"];
        header.extend((!self.proofs.is_empty()).then_some("DOMAIN"));
        let roles = [
            ("founder", std::slice::from_ref(&defaults.founder)),
            ("aggregator", defaults.committee.as_slice()),
            ("endorser", defaults.endorsers.as_slice()),
        ];
        let mut rows = Vec::new();
        for (role, parties) in roles {
            for party in parties {
                let domain = text::optional(self.proofs.get(&party.identity));
                let mut row = vec![role.to_owned(), name(party), party.identity.fingerprint(), domain];
                row.truncate(header.len());
                rows.push(row);
            }
        }
        text::table(&header, &rows)
    }

    pub(super) fn to_json(&self) -> Value {
        let AdoptedDefaults { defaults, url, .. } = &self.adopted;
        let party = |one: &Named| {
            json!({
                "identity": one.identity,
                "name": one.name,
                "fingerprint": one.identity.fingerprint(),
                "domain": self.proofs.get(&one.identity),
            })
        };
        let mut value = json!({
            "network": defaults.network,
            "url": url.as_ref().filter(|url| *url != PREFIX),
            "sequence": defaults.sequence,
            "addresses": defaults.addresses,
            "founder": party(&defaults.founder),
            "warnings": self.doubts,
        });
        for (field, parties) in [
            ("committee", &defaults.committee),
            ("endorsers", &defaults.endorsers),
        ] {
            add_field(&mut value, field, Vec::from_iter(parties.iter().map(party)));
        }
        value
    }
}
