//! `challenge`: show, next, abort. `create`, `plan` and submissions have their own files.

pub(super) mod create;
pub(super) mod entering;
mod new;
mod plan;
pub(super) mod run_time;
pub(crate) mod sites;

use fieldmark_api::challenges::{
    AbortChallenge, AbortedChallenge, ChallengeDetail, ChallengeSeat, LocalCounts, ModelFailures, NextWindow,
    OwnContribution, OwnSite, Recurring, RegisteredWindow, ShownReceipt, Stage, SubmissionRow,
    WindowProgress,
};
use fieldmark_api::clauses::names;
use fieldmark_api::per_person;
use fieldmark_node::home::now_ms;
use fieldmark_protocol::PublicKey;
use fieldmark_protocol::task::{Eligibility, Task, TaskKind};

use super::JoinCommand;
use super::invite::data_option;
use super::leaderboard::trend::trend_text;
use super::series::{self, SeriesKind};
use crate::args::Global;
use crate::args::challenges::{Challenge, ChallengeAction, Join, Next};
use crate::args::series::Terms;
use crate::client::{Client, encoded};
use crate::output::Output;
use crate::text;

/// `challenge`
pub(crate) fn challenge(
    global: &Global,
    args: &Challenge,
    join: JoinCommand<Join>,
    out: &Output,
) -> anyhow::Result<()> {
    match &args.action {
        ChallengeAction::New(args) => new::new(global, args, out),
        ChallengeAction::Create(args) => create::create(global, &args.spec, out),
        ChallengeAction::Plan(args) => plan::plan(global, args, out),
        ChallengeAction::List(args) => series::list(global, SeriesKind::Challenge, args, out),
        ChallengeAction::Show(args) => show(global, SeriesKind::Challenge, &args.reference, out),
        ChallengeAction::Join(args) => join(global, args, out),
        ChallengeAction::Leave(args) => series::leave(global, SeriesKind::Challenge, &args.reference, out),
        ChallengeAction::Stop(args) => series::stop(global, SeriesKind::Challenge, args, out),
        ChallengeAction::Receipt(args) => receipt(global, &args.reference, out),
        ChallengeAction::Next(args) => next_with_models(global, args, out),
        ChallengeAction::Submit(args) => entering::submit(global, args, out),
        ChallengeAction::Submissions(args) => entering::list(global, &args.reference, out),
        ChallengeAction::Accept(args) => entering::decide(global, args, None, out),
        ChallengeAction::Refuse(args) => entering::decide(global, &args.entry, Some(&args.reason), out),
        ChallengeAction::Cosign(args) => super::verify::cosign(global, &args.reference, out),
        ChallengeAction::Abort(args) => abort(global, &args.series.reference, &args.reason, out),
    }
}

/// `challenge show` and `feedback show`: a window, or the latest window of a series with the results so far.
pub(super) fn show(global: &Global, kind: SeriesKind, reference: &str, out: &Output) -> anyhow::Result<()> {
    let client = Client::connect(global)?;
    let mut found = client.get::<ChallengeDetail>(&format!("challenges/{}", encoded(reference)))?;
    let mut results = String::new();
    // Programs rely on `challenge show --json` to return the window of exactly this name.
    if !(out.is_json() && kind == SeriesKind::Challenge)
        && let Some(trend) = series::named(&client, reference)
        && let Some(latest) = trend.windows.iter().rfind(|one| one.opens_at_ms <= now_ms())
    {
        found = client.get(&format!("challenges/{}", latest.challenge))?;
        if series::latest_result(&trend).is_some() {
            results = format!("\n\n{}", trend_text(&trend));
        }
    }
    out.result(&found, || show_text(&found, &data_option(global)) + &results)?;
    let committee = found.committee.iter().map(|seat| seat.identity);
    super::publishers::note_namesakes(&client, committee.chain([found.row.operator]), out);
    Ok(())
}

fn show_text(challenge: &ChallengeDetail, data: &str) -> String {
    let slices = challenge.slice_texts.iter();
    let slices: Vec<Vec<String>> = slices
        .map(|slice| vec![slice.name.clone(), slice.description.clone()])
        .collect();
    let aborted = challenge
        .aborts
        .first()
        .map(|abort| text::fields(&[("aborted", format!("{}: {}", abort.reason, abort.detail))]));
    let mut parts = vec![summary(challenge)];
    parts.extend(challenge.progress.as_ref().map(progress_text).or(aborted));
    parts.extend(super::invite::issued::table(&challenge.invites));
    parts.extend(super::approvers::table(&challenge.approvals));
    parts.extend(challenge.consent.as_ref().map(entering::consent_text));
    parts.extend(challenge.contribution.iter().flat_map(own_counts));
    let counted = challenge.contribution.iter().filter(|own| own.state == "counted");
    let name = text::plain(&challenge.row.name);
    parts.extend(
        counted.map(|_| {
            format!("Compare your scores with the others': fieldmark leaderboard {name} --own{data}")
        }),
    );
    parts.extend(scoring_terms(challenge));
    parts.push(text::table(&["slice", "description"], &slices));
    parts.push(text::columns(challenge.committee.iter().map(seat)));
    parts.join("\n\n") + &trusting(challenge, data)
}

/// The prompt, the settings of the metric and the data contract of a challenge, if it has them.
pub(super) fn scoring_terms(challenge: &ChallengeDetail) -> impl Iterator<Item = String> {
    let prompt = challenge.prompt.iter().map(|prompt| {
        let prompt = text::indented(&text::lines(prompt));
        format!("Prompt and scorer for language models\n{prompt}")
    });
    let settings = challenge
        .ranking
        .iter()
        .filter(|metric| !metric.settings.is_empty())
        .map(|metric| {
            let lines = Vec::from_iter(metric.settings.iter().map(|line| text::plain(line)));
            format!("Metric: {}\n  {}", text::plain(&metric.label), lines.join("\n  "))
        });
    prompt
        .chain(settings)
        .chain(challenge.contract.as_deref().map(super::contract::describe))
}

/// How to trust those aggregators that are not trusted yet; `data` names the data folder.
fn trusting(challenge: &ChallengeDetail, data: &str) -> String {
    if let Some(gap) = &challenge.uncovered {
        return format!(
            "\n\nThis node will not contribute: {}. If you believe that, name them all in:\n  fieldmark trust add A B{data}",
            text::plain(gap)
        );
    }
    if challenge.committee.iter().all(|seat| seat.trusted) {
        return String::new();
    }
    let why = if challenge.protected {
        "Your trust policy includes some of these aggregators, which is enough to contribute. Reading the leaderboard \
         relies on all of them; to trust the others too, run:"
    } else {
        "Your trust policy includes none of these aggregators, so this node will not contribute. A report stays private if one of \
         them is honest. Search and model pages show the results only if you trust all of them, or created the challenge. To trust them, run:"
    };
    let command =
        fieldmark_api::marketplace::trust_command(challenge.committee.iter().map(|seat| seat.identity));
    format!("\n\n{why}\n  {command}{data}")
}

fn summary(challenge: &ChallengeDetail) -> String {
    let row = &challenge.row;
    let entries = challenge.entries.iter();
    let entries: Vec<&str> = entries.filter_map(|entry| entry.name.as_deref()).collect();
    let needed = match row.replicate_groups {
        0 | 1 => row.min_batch.to_string(),
        groups => format!("{} in each of {groups} replicate groups", row.min_batch),
    };
    let windows = match &challenge.recurrence {
        Some(recurring) => format!(
            "{} of 0 to {}, one every {} s",
            row.window,
            recurring.windows.saturating_sub(1),
            recurring.period_seconds
        ),
        None => row.window.to_string(),
    };
    let series = challenge.recurrence.as_ref();
    let own = challenge.contribution.as_ref().map(own_text).unwrap_or_default();
    let operator = row.operator_name.as_deref().unwrap_or_default();
    let persons = per_person::later_windows(row.per_person.as_ref(), series.is_some());
    let noun = match task_of(challenge).as_ref().map(Task::kind) {
        Some(TaskKind::Feedback(_)) => "series",
        Some(TaskKind::Challenge | TaskKind::Campaign(_)) | None => "challenge",
    };
    text::fields(&[
        (noun, row.name.clone()),
        ("id", row.id.to_string()),
        ("task", row.task.to_string()),
        ("operator", format!("{} {operator}", row.operator)),
        ("scenario", row.scenario.clone()),
        ("stage", row.stage.name().to_owned()),
        ("series stopped", challenge.stopped.clone().unwrap_or_default()),
        ("aggregation phase", row.phase.clone()),
        ("window", windows),
        ("label delay", series.and_then(label_delay).unwrap_or_default()),
        (
            "follows releases",
            text::optional(series.map(|series| text::yes(series.follows_releases))),
        ),
        ("scores", scored_requests(challenge).unwrap_or_default()),
        ("previous window", text::optional(row.previous)),
        ("opens", text::when(row.opens_at_ms)),
        ("closes", text::when(row.closes_at_ms)),
        ("committee deadline", text::when(challenge.due_at_ms)),
        ("models", entries.join(", ")),
        (
            "metric",
            challenge
                .ranking
                .as_ref()
                .map_or(&challenge.metric, |metric| &metric.label)
                .clone(),
        ),
        ("scoring", challenge.scoring.clone().unwrap_or_default()),
        ("clean slice", challenge.clean_slice.clone()),
        ("privacy", privacy(row)),
        ("persons", persons.unwrap_or_default()),
        ("records", records(challenge)),
        ("reports", reports(challenge, &needed)),
        ("waiting for", waiting_for(challenge).unwrap_or_default()),
        ("eligible", eligible(challenge)),
        ("your report", own),
    ])
}

fn records(challenge: &ChallengeDetail) -> String {
    let positives = challenge
        .positives_max
        .map(|most| format!(", of which at most {most} are positive"));
    format!(
        "at most {} per report{}",
        challenge.records_max,
        text::optional(positives)
    )
}

fn privacy(row: &fieldmark_api::challenges::ChallengeRow) -> String {
    let (epsilon, delta) = (text::decimal(row.epsilon), text::decimal(row.delta));
    let per_person = row.per_person.is_some();
    let (unit, intervals) = (per_person::unit(per_person), per_person::intervals(per_person));
    format!("ε = {epsilon} at δ = {delta} per {unit}; {intervals}")
}

fn reports(challenge: &ChallengeDetail, needed: &str) -> String {
    let count = match challenge.row.phase.as_str() {
        "open" => format!("{needed} needed; they are verified when the window closes"),
        _ => format!("{} accepted, {needed} needed", challenge.row.reports),
    };
    match challenge.per_site {
        true => format!("{count}; each is published by itself, with noise and without its name (per_site)"),
        false => count,
    }
}

/// How many more companies an open feedback window needs for a result.
pub(super) fn waiting_for(challenge: &ChallengeDetail) -> Option<String> {
    let row = &challenge.row;
    if challenge.recurrence.is_none() || row.stage != Stage::Open {
        return None;
    }
    let least = u64::from(row.min_batch) * u64::from(row.replicate_groups.max(1));
    let missing = |count: u64| {
        let missing = count.saturating_sub(challenge.reports_received.unwrap_or(0));
        match (challenge.reports_received, missing) {
            (None, _) => format!("{missing} companies in all"),
            (_, 1) => "1 more company".to_owned(),
            _ => format!("{missing} more companies"),
        }
    };
    let mut expected = u64::from(row.reports_expected);
    let mut closes = text::when(row.closes_at_ms);
    let complete = task_of(challenge).filter(|task| expected == 0 && task.closes_when_complete());
    match complete.map(|task| task.eligibility) {
        Some(Eligibility::List(listed)) => expected = listed.len() as u64,
        Some(_) => closes += ", unless all eligible companies report sooner",
        None => {}
    }
    let has_least = challenge.reports_received.is_some_and(|count| count >= least);
    Some(match (expected > 0, has_least) {
        (true, false) if expected > least => format!(
            "{}; with {}, the result comes at the deadline, {closes}",
            missing(expected),
            least.saturating_sub(challenge.reports_received.unwrap_or(0))
        ),
        (true, false) => missing(least),
        (true, true) => format!("{}, or the deadline, {closes}", missing(expected)),
        (false, false) => format!("{}, and the deadline, {closes}", missing(least)),
        (false, true) => format!("the deadline, {closes}; enough companies have reported"),
    })
}

/// Who has reported to a window, and which of its aggregators are reachable.
pub(super) fn progress_text(progress: &WindowProgress) -> String {
    let unknown = || "unknown: the leader is unreachable or runs an earlier version".to_owned();
    let received = progress.received.map_or_else(unknown, |count| count.to_string());
    text::fields(&[
        ("reports received", received),
        ("reported", names(&progress.reported)),
        ("not reported", names(&progress.not_reported)),
        ("reachable aggregators", names(&progress.reachable)),
        ("unreachable aggregators", names(&progress.unreachable)),
    ])
}

fn task_of(challenge: &ChallengeDetail) -> Option<Task> {
    Task::decode(&hex::decode(&challenge.task_payload).ok()?).ok()
}

/// Which requests the scores of a series hold for.
fn scored_requests(challenge: &ChallengeDetail) -> Option<String> {
    let task = task_of(challenge)?;
    let logs = if task.statistics.extra.scores_logs() {
        ", and may come from logged predictions"
    } else {
        ""
    };
    let requests = match &task.statistics.extra.default_label {
        Some(label) => format!("count a request without a label as '{}'", text::plain(label)),
        None => "hold for the labelled or rated records".to_owned(),
    };
    task.scores_requests().then(|| format!("{requests}{logs}"))
}

fn label_delay(series: &Recurring) -> Option<String> {
    let delay = std::time::Duration::try_from_secs_f64(series.label_delay_seconds).ok()?;
    (!delay.is_zero()).then(|| text::duration(delay.as_secs()))
}

/// How far this node's report is.
pub(super) fn own_text(own: &OwnContribution) -> String {
    let state = match crate::advice::advised(&own.detail, own.remedy.as_deref()).as_str() {
        "" => own.state.clone(),
        detail => format!("{}: {detail}", own.state),
    };
    let parts = [
        Some(state),
        Some(format!("{} mode", own.mode.name())),
        own.is_fetching.then(|| "downloading the models".to_owned()),
        own.starts_at_ms
            .map(|at| format!("starts after the current task, {}", text::when(at))),
        own.progress
            .map(|progress| format!("{} of {} records evaluated", progress.done, progress.records)),
        own.sends_at_ms
            .map(|at| format!("send time {}", send_time(own, at))),
        own.site.as_ref().map(site_text),
    ];
    parts.into_iter().flatten().collect::<Vec<_>>().join("; ")
}

pub(super) fn send_time(own: &OwnContribution, at_ms: u64) -> String {
    let bound = if own.may_send_sooner { " at the latest" } else { "" };
    format!("{}{bound}", text::when(at_ms))
}

fn site_text(site: &OwnSite) -> String {
    let mark = if site.contradicts {
        ", marked as contradicting the other sites"
    } else {
        ""
    };
    format!(
        "your row is {}{mark} (the leaderboard does not name you)",
        site.name
    )
}

/// What only the owner of the data sees: the exact failures of each model, and warnings.
fn own_counts(own: &OwnContribution) -> Vec<String> {
    let counts = own.counts.iter().map(|counts| {
        let row =
            |one: &ModelFailures| vec![one.model.clone(), format!("{} of {}", one.failed, counts.records)];
        let rows: Vec<Vec<String>> = counts.models.iter().map(row).collect();
        let table = text::table(
            &["model", "records that timed out or failed (exact, not sent)"],
            &rows,
        );
        // The table already has the failures.
        let others = LocalCounts {
            models: Vec::new(),
            ..counts.clone()
        };
        [vec![table], others.warnings()].concat().join("\n")
    });
    let warnings = own.warnings.iter().map(|warning| text::plain(warning));
    let site = own.site.as_ref().and_then(OwnSite::warning);
    counts
        .chain(warnings)
        .chain(site.map(|warning| format!("warning: {warning}")))
        .collect()
}

fn eligible(challenge: &ChallengeDetail) -> String {
    match (&challenge.eligible, &challenge.endorsers) {
        (Some(list), _) if challenge.eligibility == "invited" => match list.len() {
            0 => "companies that the operator invites".to_owned(),
            count => format!("companies that the operator invites, and {count} listed"),
        },
        (Some(list), _) => format!("{} identities", list.len()),
        (None, Some(endorsers)) => {
            let named: Vec<String> = endorsers.iter().map(PublicKey::short).collect();
            format!("companies endorsed by {}", named.join(" or "))
        }
        (None, None) if challenge.eligibility == "members" => {
            "all members of this private network".to_owned()
        }
        (None, None) => "anyone".to_owned(),
    }
}

fn seat(seat: &ChallengeSeat) -> Vec<(&'static str, String)> {
    vec![
        ("aggregator", seat.name.clone().unwrap_or_default()),
        ("identity", seat.identity.fingerprint()),
        ("trusted", text::yes(seat.trusted).to_owned()),
        ("transcript", text::yes(seat.transcript).to_owned()),
        ("committed", text::yes(seat.committed).to_owned()),
        ("share", text::yes(seat.share).to_owned()),
        ("faults", seat.faults.join("; ")),
    ]
}

/// What the node has to say about a challenge, beside the result.
pub(super) fn tell(notes: &[String], out: &Output) {
    for note in notes {
        out.note(&text::plain(note));
    }
}

fn receipt(global: &Global, reference: &str, out: &Output) -> anyhow::Result<()> {
    let path = format!("challenges/{}/receipt", encoded(reference));
    let found = Client::connect(global)?.get::<ShownReceipt>(&path)?;
    out.result(&found, || receipt_text(&found))?;
    if let Some(site) = &found.site {
        out.warning(
            "whoever sees this receipt learns which row of the leaderboard is yours, and so your totals",
        );
        site.warning().iter().for_each(|warning| out.warning(warning));
    }
    Ok(())
}

fn receipt_text(found: &ShownReceipt) -> String {
    let proof = &found.proof;
    let received = proof
        .received_at_ms
        .map(|at_ms| format!("signed by the leader, received {}", text::when(at_ms)));
    let mut fields = vec![
        ("report", proof.report.to_string()),
        ("state", found.state.clone()),
        ("detail", found.detail.clone()),
        ("receipt", received.unwrap_or_else(|| "none".to_owned())),
    ];
    match &proof.inclusion {
        Some(inclusion) => {
            let (number, count) = (inclusion.index + 1, inclusion.count);
            fields.push((
                "counted",
                format!("yes, number {number} of {count} accepted reports"),
            ));
            if let Some(site) = &found.site {
                fields.push(("your row", site.name.clone()));
            } else if let Some(group) = inclusion.group {
                fields.push(("replicate group", group.to_string()));
            }
            fields.push(("root", inclusion.root.to_string()));
            let path = inclusion.path.len();
            fields.push((
                "proof",
                format!("Merkle path of length {path} to the root signed by all aggregators"),
            ));
        }
        None => fields.push(("counted", "not proven".to_owned())),
    }
    text::fields(&fields)
}

/// `challenge next`
fn next_with_models(global: &Global, args: &Next, out: &Output) -> anyhow::Result<()> {
    let rows = args.public_rows.as_deref();
    let more = NextWindow {
        add: args.add.clone(),
        withdraw: args.withdraw.clone(),
        window_seconds: args.window_seconds,
        public_rows: rows
            .map(|path| super::spec_files::public_rows(path, out))
            .transpose()?,
        ..NextWindow::default()
    };
    next(global, &args.terms, more, out)
}

/// Registers the next window of a challenge or feedback series. `more` has the options that only one of them takes.
pub(super) fn next(global: &Global, terms: &Terms, more: NextWindow, out: &Output) -> anyhow::Result<()> {
    let path = format!("challenges/{}/next", encoded(&terms.series.reference));
    let ask = NextWindow {
        committee: terms.committee.clone(),
        eligible: terms.eligible.clone(),
        endorsed_by: terms.endorsed_by.clone(),
        records_max: terms.records_max,
        ..more
    };
    let found = Client::connect(global)?.post::<RegisteredWindow>(&path, &ask)?;
    let models = |rows: &[SubmissionRow]| {
        rows.iter()
            .map(|row| row.model.as_str())
            .collect::<Vec<_>>()
            .join(", ")
    };
    out.result(&found, || {
        text::fields(&[
            ("challenge", found.name.clone()),
            ("id", found.challenge.to_string()),
            ("task", found.task.to_string()),
            ("previous window", found.previous.to_string()),
            ("window", found.window.to_string()),
            ("opens", text::when(found.opens_at_ms)),
            ("closes", text::when(found.closes_at_ms)),
            (
                "models",
                format!(
                    "{}, {} removed (their existing rows are kept)",
                    found.models.len(),
                    found.left.len()
                ),
            ),
            ("submissions entered", models(&found.submitted)),
            ("accepted, but no room", models(&found.waiting)),
        ])
    })
}

fn abort(global: &Global, reference: &str, reason: &str, out: &Output) -> anyhow::Result<()> {
    let path = format!("challenges/{}/abort", encoded(reference));
    let body = AbortChallenge {
        reason: reason.to_owned(),
    };
    let aborted = Client::connect(global)?.post::<AbortedChallenge>(&path, &body)?;
    out.result(&aborted, || {
        format!(
            "aborted the window; the signed reason is in record {}. `fieldmark challenge stop` ends a whole series",
            aborted.abort
        )
    })
}
