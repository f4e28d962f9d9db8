//! The steps by which a newcomer joins a network, and becomes eligible for one of its tasks.

use std::collections::BTreeSet;

use fieldmark_api::marketplace::{FetchStep, trust_command};
use fieldmark_protocol::PublicKey;
use fieldmark_protocol::defaults::NetworkDefaults;
use fieldmark_protocol::task::{Eligibility, Task};

/// How a newcomer gets into a network.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub enum Entry {
    /// The network's URL, quoted for a shell.
    Url(String),
    /// An invite that anyone may use.
    Invite(String),
    /// Only with an administrator's invite.
    Private,
    /// This node has no address that others can reach.
    #[default]
    Unreachable,
}

/// A network as a visitor of one of its nodes finds it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Network {
    pub name: String,
    pub entry: Entry,
    /// What a newcomer adopts by joining.
    pub defaults: Option<NetworkDefaults>,
}

/// How to take part in a series. Words in capitals stand for the reader's own values.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Directions {
    /// From an empty data directory to a report. Empty if the series takes no further company.
    pub steps: Vec<FetchStep>,
    /// The command that enters a model in a later window, if the series takes any.
    pub submit: Option<String>,
    /// The reference of a feedback series, whose members can compare their own scores with its results.
    pub feedback: Option<String>,
}

/// A step with at most one command.
#[must_use]
pub fn step(kind: &str, title: impl Into<String>, line: impl Into<Option<String>>) -> FetchStep {
    FetchStep {
        kind: kind.to_owned(),
        title: title.into(),
        lines: Vec::from_iter(line.into()),
    }
}

fn join_step(title: &str, target: &str) -> FetchStep {
    step(
        "join",
        title,
        format!("fieldmark join {target} --name NAME --start"),
    )
}

impl Network {
    /// The step that joins it, and starts a node.
    #[must_use]
    pub fn join(&self) -> FetchStep {
        match &self.entry {
            Entry::Url(target) | Entry::Invite(target) => {
                join_step("Join the network under your public name", target)
            }
            Entry::Private => join_step(
                "Join the network, with an invite from one of its administrators",
                "INVITE",
            ),
            Entry::Unreachable => join_step(
                "Join the network, with an invite from one of its members",
                "INVITE",
            ),
        }
    }

    /// The network's endorsers, the default one first. Only they take requests for admission.
    #[must_use]
    pub fn endorsers(&self) -> Vec<PublicKey> {
        let all = self.defaults.iter().flat_map(|defaults| &defaults.endorsers);
        all.map(|endorser| endorser.identity).collect()
    }

    /// The step by which one of these endorsers admits a company.
    #[must_use]
    pub fn admission(&self, accepted: &BTreeSet<PublicKey>) -> FetchStep {
        let mut endorsers = self.endorsers().into_iter().enumerate();
        let option = match endorsers.find(|(_, endorser)| accepted.contains(endorser)) {
            Some((0, _)) => String::new(),
            Some((_, endorser)) => format!(" --endorser {}", endorser.fingerprint()),
            None => {
                return step(
                    "admission",
                    "Ask one of the series' endorsers to endorse your company",
                    None,
                );
            }
        };
        let title = "Prove your company's domain, and repeat the command until you are approved";
        step(
            "admission",
            title,
            format!("fieldmark admission request DOMAIN{option}"),
        )
    }

    /// The steps that make a newcomer eligible for a task, and make its node accept the committee.
    #[must_use]
    pub fn preparations(&self, task: &Task) -> Vec<FetchStep> {
        let mut steps = match &task.eligibility {
            Eligibility::Open | Eligibility::Members => vec![self.join()],
            Eligibility::EndorsedBy(endorsers) => vec![self.join(), self.admission(endorsers)],
            Eligibility::Invited(_) => vec![join_step("Join with an invite from the operator", "INVITE")],
            _ => {
                vec![step(
                    "join",
                    "Use the node of one of the listed companies; no other can report",
                    None,
                )]
            }
        };
        let committee = Vec::from_iter(task.committee.iter().map(|seat| seat.identity));
        let is_default = |defaults: &NetworkDefaults| {
            defaults
                .committee
                .iter()
                .all(|seat| committee.contains(&seat.identity))
        };
        if !self.defaults.as_ref().is_some_and(is_default) {
            let title = "Trust the committee, if you know that at least one of its aggregators is honest";
            steps.push(step("trust", title, trust_command(committee)));
        }
        steps
    }
}
