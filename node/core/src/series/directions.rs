//! The commands that take a newcomer to a network, and to a report in one of its series.
//!
//! Each option follows from a rule that the join itself applies, so a printed command is not refused for lack of one.

use std::collections::BTreeSet;

use fieldmark_api::challenges::Mode;
use fieldmark_api::joins::sufficient_limit;
use fieldmark_api::marketplace::{FetchStep, trust_command};
use fieldmark_ledger::catalogue::{self, ReleaseView, resolve::exact};
use fieldmark_ledger::{campaigns, series};
use fieldmark_protocol::defaults::NetworkDefaults;
use fieldmark_protocol::machine::{Read, StoreError};
use fieldmark_protocol::task::{Eligibility, Task, TaskKind};
use fieldmark_protocol::{PublicKey, RecordId};

use super::contributor::supports;
use super::feedback::{VERSION_WINDOWS_DEFAULT, loop_budget};
use super::invitations::Joinable;
use super::join::resolve::MARGIN;
use crate::aggregation::course::{self, Stage};
use crate::privacy::budgets::{DELTA_DEFAULT, EPSILON_DEFAULT};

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

fn step(kind: &str, title: impl Into<String>, line: impl Into<Option<String>>) -> FetchStep {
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
    fn preparations(&self, task: &Task) -> Vec<FetchStep> {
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

impl Directions {
    /// For the series of a Challenge or Campaign record. `settings` says which limits a default node must raise for a task.
    ///
    /// # Errors
    /// [`StoreError`] when the store fails or is damaged.
    pub fn of(
        store: &dyn Read,
        record: &RecordId,
        network: &Network,
        now_ms: u64,
        settings: fn(&Task) -> Vec<String>,
    ) -> Result<Self, StoreError> {
        let Some(joinable) =
            Joinable::of(store, record, now_ms)?.filter(|one| one.task.retirement().is_none())
        else {
            return Ok(Self::default());
        };
        let (task, mut directions) = (&joinable.task, Self::default());
        // A name alone could resolve to another operator's series.
        let reference = format!(
            "{}/{}",
            joinable.series.operator.fingerprint(),
            joinable.series.name
        );
        let mut releases = task.statistics.releases.clone();
        let command = match campaigns::campaign(store, &joinable.record)? {
            Some(view)
                if matches!(
                    course::progress(store, &view)?.stage,
                    Stage::Gathering | Stage::Training
                ) =>
            {
                releases = Vec::from_iter(view.campaign.base());
                let epsilon = joinable.terms.epsilon_micro as f64 / 1e6;
                campaign_command(
                    &view.id.short(),
                    "FILE",
                    epsilon,
                    view.campaign.kind().is_improvement(),
                ) + &delta_option(task.privacy.delta())
            }
            Some(_) => return Ok(directions),
            None if is_campaign_step(store, record)? => return Ok(directions),
            None if matches!(task.kind(), TaskKind::Feedback(_)) => {
                let command = feedback_join(&reference, task);
                directions.feedback = Some(reference);
                command
            }
            None => {
                let submit = format!("fieldmark challenge submit {reference} MODEL");
                directions.submit = joinable.series.stopped.is_none().then_some(submit);
                challenge_command(&reference, task)
            }
        };
        if !joinable.is_over {
            directions.steps = network.preparations(task);
            let raise = |change| {
                step(
                    "settings",
                    format!("If you accept these terms, {change}, and restart the node"),
                    None,
                )
            };
            directions.steps.extend(settings(task).into_iter().map(raise));
            directions
                .steps
                .extend(report(store, task, &releases, command, now_ms)?);
        }
        Ok(directions)
    }
}

fn is_campaign_step(store: &dyn Read, challenge: &RecordId) -> Result<bool, StoreError> {
    let window = series::window(store, challenge)?;
    Ok(window.is_some_and(|window| matches!(window.task.task.kind(), TaskKind::Campaign(_))))
}

/// The steps that let a node run these releases: trust in the vendors of code, and access to restricted weights.
fn permissions(releases: &[ReleaseView], is_challenge: bool) -> Vec<FetchStep> {
    let code = releases.iter().filter(|view| view.release.runtime.is_code());
    let vendors = BTreeSet::from_iter(code.map(|view| view.author)).into_iter();
    // A challenge's join requests access itself.
    let restricted = releases
        .iter()
        .filter(|view| view.release.restriction.is_some() && !is_challenge);
    let mut steps = vec![
        FetchStep {
            lines: vendors
                .map(|vendor| format!("fieldmark trust add --vendor {vendor}"))
                .collect(),
            ..step(
                "trust",
                "A model runs its vendor's code, which could leak records. Go on only if you trust that vendor",
                None,
            )
        },
        FetchStep {
            lines: restricted
                .map(|view| format!("fieldmark access request {} --accept-license", exact(view)))
                .collect(),
            ..step(
                "request",
                "Accept the licence, and request access to the model",
                None,
            )
        },
    ];
    steps.retain(|step| !step.lines.is_empty());
    steps
}

/// The permissions, and the join `command` with the options that every kind of series can need.
fn report(
    store: &dyn Read,
    task: &Task,
    releases: &[RecordId],
    mut command: String,
    now_ms: u64,
) -> Result<Vec<FetchStep>, StoreError> {
    let views = releases
        .iter()
        .filter_map(|id| catalogue::release(store, id).transpose());
    let views: Vec<ReleaseView> = views.collect::<Result<_, _>>()?;
    let (is_challenge, extra) = (matches!(task.kind(), TaskKind::Challenge), &task.statistics.extra);
    let takes_file = !matches!(task.kind(), TaskKind::Feedback(_)) || !needs_trusted_mode(task);
    let mut title = match takes_file {
        true => "Read the terms, and report a file of labelled records",
        false => "Read the terms, and report the requests that you serve or log",
    }
    .to_owned();
    if is_challenge && now_ms < task.opens_at_ms {
        title += ", once the window has opened";
    }
    if is_challenge && views.iter().any(|view| view.release.restriction.is_some()) {
        command += " --accept-license";
    }
    if extra.per_person && takes_file {
        command += " --person COLUMN";
    }
    if let Some(structure) = extra.structure().filter(|structure| structure.public_corpus) {
        title += ". A directory with a corpus needs --public-corpus, which states that the vendor may learn its documents";
        title.extend(
            (structure.candidates > 0)
                .then(|| format!(". Register it first, with --candidates {}", structure.candidates)),
        );
    }
    if !takes_file || is_challenge && supports(task, Mode::Isolated).is_err() {
        title += ". This needs trusted mode, which does not protect against hostile models";
    }
    if !is_challenge && task.eligibility == Eligibility::Open {
        command += " --open";
        title += ". Anyone may report, so one party could send all other reports and read your totals";
    }
    Ok([
        permissions(&views, is_challenge),
        vec![step("report", title, command)],
    ]
    .concat())
}

fn delta_option(delta: f64) -> String {
    let option = (delta > DELTA_DEFAULT).then(|| format!(" --delta {delta:e}"));
    option.unwrap_or_default()
}

/// The option for a limit of `epsilon`, if the default is lower. Noise is calibrated to at most a task's ε, so that is enough.
fn budget_option(epsilon: f64) -> String {
    let needed = (epsilon * 100.0 - 1e-9).ceil() / 100.0;
    match needed > EPSILON_DEFAULT {
        true => format!(" --budget {needed}"),
        false => String::new(),
    }
}

fn challenge_command(reference: &str, task: &Task) -> String {
    let mode = match supports(task, Mode::Isolated) {
        Ok(()) => "",
        Err(_) if task.statistics.extra.supplied.is_some() => " --scores SCORES",
        Err(_) => " --trust-models",
    };
    format!(
        "fieldmark challenge join {reference} --dataset FILE{}{}{mode}",
        budget_option(task.privacy.epsilon()),
        delta_option(task.privacy.delta())
    )
}

fn feedback_join(reference: &str, task: &Task) -> String {
    let (epsilon, delta) = (task.privacy.epsilon(), task.privacy.delta());
    match needs_trusted_mode(task) {
        true => feedback_command(reference, epsilon, delta) + " --trust-models",
        false => dataset_command(reference, epsilon, delta, task.has_version_windows()),
    }
}

/// Whether a feedback series takes only logged predictions or ratings, which isolated mode cannot score.
#[must_use]
pub fn needs_trusted_mode(task: &Task) -> bool {
    task.reports_ratings() || !task.statistics.extra.external.is_empty()
}

/// The command that reports requests to a feedback series with this cost.
#[must_use]
pub fn feedback_command(reference: &str, epsilon: f64, delta: f64) -> String {
    format!(
        "fieldmark feedback join {reference}{}{}",
        budget_option(epsilon),
        delta_option(delta)
    )
}

/// The same for a file. That command fixes the file's budget, so with `has_versions` it includes improving the model.
#[must_use]
pub fn dataset_command(reference: &str, epsilon: f64, delta: f64, has_versions: bool) -> String {
    let whole = loop_budget(epsilon, delta, VERSION_WINDOWS_DEFAULT).filter(|_| has_versions);
    feedback_command(reference, whole.unwrap_or(epsilon), delta) + " --dataset FILE"
}

/// The command that joins a campaign with this total cost. An improvement's limit leaves room for repeated rounds.
#[must_use]
pub fn campaign_command(reference: &str, dataset: &str, epsilon: f64, is_improvement: bool) -> String {
    let limit = sufficient_limit(if is_improvement { epsilon * MARGIN } else { epsilon });
    format!("fieldmark campaign join {reference} --dataset {dataset} --budget {limit:.1}")
}

#[cfg(test)]
mod tests;
