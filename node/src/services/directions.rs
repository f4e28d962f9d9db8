//! The commands that take a newcomer to a report in a series.
//!
//! Each option follows from a rule that the join itself applies, so a printed command is not refused for lack of one.

use std::collections::BTreeSet;

use fieldmark_api::challenges::Mode;
use fieldmark_api::joins::sufficient_limit;
use fieldmark_api::marketplace::FetchStep;
use fieldmark_ledger::catalogue::{self, ReleaseView, resolve::exact};
use fieldmark_ledger::{campaigns, series};
use fieldmark_node_core::privacy::budgets::{DELTA_DEFAULT, EPSILON_DEFAULT};
use fieldmark_node_core::series::contributor::supports;
use fieldmark_node_core::series::feedback::offers::needs_trusted_mode;
use fieldmark_node_core::series::feedback::{VERSION_WINDOWS_DEFAULT, loop_budget};
use fieldmark_node_core::series::invitations::Joinable;
use fieldmark_node_core::series::join::resolve::MARGIN;
use fieldmark_pages::directions::{Directions, Network, step};
use fieldmark_protocol::RecordId;
use fieldmark_protocol::machine::{Read, StoreError};
use fieldmark_protocol::task::{Eligibility, Task, TaskKind};

use crate::home::Config;

/// For the series of a Challenge or Campaign record.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub(crate) fn of_series(
    store: &dyn Read,
    record: &RecordId,
    network: &Network,
    now_ms: u64,
) -> Result<Directions, StoreError> {
    let Some(joinable) = Joinable::of(store, record, now_ms)?.filter(|one| one.task.retirement().is_none())
    else {
        return Ok(Directions::default());
    };
    let (task, mut directions) = (&joinable.task, Directions::default());
    // A name alone could resolve to another operator's series.
    let reference = format!(
        "{}/{}",
        joinable.series.operator.fingerprint(),
        joinable.series.name
    );
    let mut releases = task.statistics.releases.clone();
    let command = match campaigns::campaign(store, &joinable.record)? {
        _ if is_campaign_step(store, record)? => return Ok(directions),
        Some(view) => {
            releases = Vec::from_iter(view.campaign.base());
            let epsilon = joinable.terms.epsilon_micro as f64 / 1e6;
            campaign_command(
                &view.id.short(),
                "FILE",
                epsilon,
                view.campaign.kind().is_improvement(),
            ) + &delta_option(task.privacy.delta())
        }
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
        directions
            .steps
            .extend(Config::beyond_defaults(task).into_iter().map(raise));
        directions
            .steps
            .extend(report(store, task, &releases, command, now_ms)?);
    }
    Ok(directions)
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
mod tests {
    use fieldmark_pages::directions::Entry;
    use fieldmark_protocol::PublicKey;
    use fieldmark_protocol::defaults::NetworkDefaults;
    use fieldmark_protocol::invite::Named;

    use super::*;

    fn network(committee: &[PublicKey], endorsers: &[PublicKey]) -> Network {
        let named = |identity: &PublicKey| Named {
            identity: *identity,
            name: String::new(),
        };
        Network {
            name: "open".to_owned(),
            entry: Entry::Url("https://example.org".to_owned()),
            defaults: Some(NetworkDefaults {
                network: "open".to_owned(),
                founder: named(&committee[0]),
                sequence: 1,
                addresses: Vec::new(),
                committee: committee.iter().map(named).collect(),
                endorsers: endorsers.iter().map(named).collect(),
                domains: Default::default(),
            }),
        }
    }

    #[test]
    fn the_steps_follow_from_the_network_and_from_who_may_report() {
        let mut task = Task::example();
        let committee = Vec::from_iter(task.committee.iter().map(|seat| seat.identity));
        let endorser: PublicKey = "ab".repeat(32).parse().unwrap();
        task.eligibility = Eligibility::EndorsedBy([endorser].into());
        let lines = |network: Network| {
            Vec::from_iter(
                network
                    .preparations(&task)
                    .into_iter()
                    .flat_map(|step| step.lines),
            )
        };
        let join = "fieldmark join https://example.org --name NAME --start".to_owned();
        let request = format!(
            "fieldmark admission request DOMAIN --endorser {}",
            endorser.fingerprint()
        );
        assert_eq!(
            lines(network(&committee, &[committee[0], endorser])),
            [join.clone(), request]
        );
        let trust = fieldmark_api::marketplace::trust_command(committee.clone());
        assert_eq!(
            lines(network(&[committee[0], endorser], &[committee[0]])),
            [join, trust]
        );
    }

    #[test]
    fn a_cost_above_the_defaults_is_in_the_command() {
        let mut task = Task::example();
        (task.privacy.epsilon_micro, task.privacy.delta_pico) = (5_000_000, 10_000_000);
        assert_eq!(
            challenge_command("race", &task),
            "fieldmark challenge join race --dataset FILE --budget 5 --delta 1e-5"
        );
        assert_eq!(
            dataset_command("s", 2.0, 1e-6, false),
            "fieldmark feedback join s --dataset FILE"
        );
        assert_eq!(
            campaign_command("c", "FILE", 4.0, true),
            "fieldmark campaign join c --dataset FILE --budget 4.5"
        );
    }
}
