//! The names that proofs reveal outside a private network, read from the bytes that are published.

use std::collections::{BTreeMap, BTreeSet};

use fieldmark_api::marketplace::fingerprinted;
use fieldmark_ledger::payload::Body;
use fieldmark_node::home::Home;
use fieldmark_protocol::PublicKey;
use fieldmark_protocol::proof::{Entry, Proof};
use fieldmark_protocol::task::Eligibility;
use serde::Serialize;

use crate::args::Global;
use crate::client::data_dir;
use crate::text;

/// The names in some proofs.
#[derive(Debug, Default, Serialize)]
pub(crate) struct Exposure {
    /// Every identity that signed a record or is listed in one, with its name if a proof has its profile.
    identities: BTreeMap<PublicKey, Option<String>>,
    /// Challenges and other tasks, such as the rounds of a campaign.
    challenges: BTreeSet<String>,
    /// The challenges with aggregate shares, from which their scores follow.
    results: BTreeSet<String>,
    models: BTreeSet<String>,
}

impl Exposure {
    /// An empty list on a private network; `None` on a public one, whose records anyone can read.
    pub(crate) fn if_private(global: &Global) -> anyhow::Result<Option<Self>> {
        Ok(Home::config_of(&data_dir(global)?)?
            .is_private()
            .then(Self::default))
    }

    /// Adds the names in a proof file. Its bare headers and forks are by identities that also signed one of its records.
    pub(crate) fn add(&mut self, proof: &[u8]) -> anyhow::Result<()> {
        let (mut keys, mut challenges, mut shared) = (Vec::new(), Vec::new(), BTreeSet::new());
        for entry in Proof::decode(proof)?.entries {
            let Entry::Record(record) = entry else { continue };
            let author = record.header().author;
            keys.push(author);
            match Body::of(&record) {
                Some(Body::Profile(profile)) => self.identities.extend([(author, Some(profile.name))]),
                Some(Body::Release(release)) => {
                    self.models
                        .insert(format!("{}@{}", release.name, release.version));
                    keys.extend(release.restriction.iter().flat_map(|terms| &terms.mirrors));
                }
                Some(Body::Task(task)) => {
                    keys.extend(task.committee.iter().map(|seat| seat.identity));
                    if let Eligibility::List(listed)
                    | Eligibility::EndorsedBy(listed)
                    | Eligibility::Invited(listed) = &task.eligibility
                    {
                        keys.extend(listed);
                    }
                    let external = task.statistics.extra.external.into_iter();
                    self.models.extend(external.map(|model| model.name));
                    self.challenges.insert(task.name);
                }
                Some(Body::Challenge(challenge)) => challenges.push(*challenge),
                Some(Body::Share(share)) => shared.extend([share.batch.task]),
                _ => {}
            }
        }
        for challenge in challenges {
            if shared.contains(&challenge.task) {
                self.results.insert(challenge.name.clone());
            }
            self.challenges.insert(challenge.name);
            keys.extend(challenge.witnesses);
        }
        for key in keys {
            self.identities.entry(key).or_default();
        }
        Ok(())
    }

    pub(crate) fn describe(&self) -> String {
        let list = |names: &BTreeSet<String>| Vec::from_iter(names.iter().map(String::as_str)).join(", ");
        let identities = self.identities.iter();
        let identities = identities.map(|(key, name)| fingerprinted(name.as_deref(), key));
        let names = text::fields(&[
            ("identities", list(&identities.collect())),
            ("challenges", list(&self.challenges)),
            ("results of", list(&self.results)),
            ("models", list(&self.models)),
        ]);
        format!(
            "This network is private. The proofs reveal these names, with their descriptions and settings:\n{names}"
        )
    }
}
