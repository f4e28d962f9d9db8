//! `campaign list` and `campaign show`.

mod table;

pub(super) use table::fetch;

use std::time::Duration;

use fieldmark_api::budgets::format_epsilon;
use fieldmark_api::campaigns::{
    CampaignDetail, CampaignStep, CampaignSummary, Campaigns, NamedRelease, OwnPart, ScheduledRound,
    StepKind, Verdict, WORSE_LABEL,
};
use fieldmark_api::clauses::{eligible, names};
use fieldmark_api::per_person;
use fieldmark_node::services::directions::campaign_command;
use fieldmark_node::training::features::own_gain;
use fieldmark_protocol::campaign::CampaignKind;

use super::improve;
use crate::answer::Answer;
use crate::args::Global;
use crate::args::campaigns::Show;
use crate::client::{Client, encoded};
use crate::commands::budgets::account;
use crate::commands::challenges::{own_text, progress_text};
use crate::commands::contract;
use crate::commands::evaluate::outcome;
use crate::commands::feedback::snapshots;
use crate::commands::leaderboard::class_shares::shares_text;
use crate::commands::publishers::note_namesakes;
use crate::failure::Failure;
use crate::output::{Output, add_field};
use crate::{forest, text};

/// How often `--wait` polls the node.
const POLL: Duration = Duration::from_millis(500);

/// `campaign list`
pub(super) fn list(global: &Global, out: &Output) -> anyhow::Result<()> {
    let is_empty = |found: &Campaigns| found.campaigns.is_empty();
    let client = Client::connect(global)?;
    let found = client.get_patiently("campaigns", is_empty)?;
    out.result(&found, || {
        list_text(&found.campaigns) + &snapshots::offers(global, &found)
    })?;
    note_namesakes(&client, found.campaigns.iter().map(|row| row.author), out);
    Ok(())
}

fn list_text(campaigns: &[CampaignSummary]) -> String {
    if campaigns.is_empty() {
        return "no campaigns found".to_owned();
    }
    let row = |campaign: &CampaignSummary| {
        let base = campaign.base.as_ref().and_then(|base| base.name.clone());
        let open = if campaign.is_open() { " (open)" } else { "" };
        let stage = match campaign.worse_than_parent() {
            Some(_) => format!("{} (result {WORSE_LABEL})", campaign.stage),
            None if campaign.kept_nothing() => format!("{} (no new version)", campaign.stage),
            None => campaign.stage.clone(),
        };
        let author = text::named(campaign.author_name.as_deref(), &campaign.author);
        vec![
            ("campaign", campaign.name.clone()),
            ("stage", stage),
            ("operator", author),
            ("base model", base.unwrap_or_default()),
            ("rounds", format!("{} of {}", campaign.released, campaign.rounds)),
            ("companies", format!("{}{open}", campaign.participants.len())),
            (
                "ε",
                format_epsilon(campaign.epsilon_total) + if campaign.per_person { " per person" } else { "" },
            ),
            ("id", campaign.id.short()),
        ]
    };
    text::columns(campaigns.iter().map(row))
}

/// `campaign show`
pub(super) fn show(global: &Global, args: &Show, out: &Output) -> anyhow::Result<()> {
    let client = Client::connect(global)?;
    let path = format!("campaigns/{}", encoded(&args.campaign.reference));
    let mut found = client.get::<CampaignDetail>(&path)?;
    // What would fail after the wait fails now.
    outcome::check([&args.html])?;
    if found.summary.runs_model() && (args.dataset.is_some() || args.html.is_some()) {
        table::released(&found)?;
    }
    if let Some(dataset) = &args.dataset {
        super::registered(&client, dataset)?;
    }
    if args.wait && !found.summary.has_ended() {
        found = wait(&client, &found.summary, out)?;
    }
    if found.summary.lacks_sums(found.table.as_deref()) {
        match fetch(&client, &found.summary, out) {
            Ok(complete) => found = complete,
            Err(error) => out.warning(&format!("cannot show all released results: {error}")),
        }
    }
    let compare = |dataset: &str| {
        out.during("reading the dataset", || {
            table::local(global, &client, &found, dataset)
        })
    };
    let local = args.dataset.as_deref().map(compare).transpose()?;
    let campaign = &found.summary;
    if let Some(path) = &args.html {
        let page = fieldmark_pages::table_report(campaign, table::released(&found)?, local.as_ref());
        outcome::create(path, page.as_bytes())?;
        let private = if local.is_some() {
            "; it has exact statistics of your data"
        } else {
            ""
        };
        out.note(&format!("wrote the HTML report to {}{private}", path.display()));
    }
    let mut value = serde_json::to_value(&found)?;
    add_field(&mut value, "notices", campaign.notices());
    if let Some(local) = &local {
        add_field(&mut value, "local", local);
    }
    let scores = campaign.selection.as_ref();
    let gain = scores
        .and_then(|scores| own_gain(client.home(), campaign.id, scores.kept.unwrap_or(scores.fraction)));
    if let Some(gain) = &gain {
        add_field(&mut value, "own_gain", gain);
    }
    out.result(&value, || {
        let joint = found
            .table
            .iter()
            .map(|joint| table::describe(campaign, joint, local.as_ref()))
            .chain(gain.iter().map(|gain| gain.describe(!campaign.kept_nothing())));
        Vec::from_iter([show_text(&found, args.verbose)].into_iter().chain(joint)).join("\n\n")
    })?;
    warn(&found, out);
    if args.wait && campaign.stage == "stopped" {
        let reason = text::plain(campaign.stopped.as_deref().unwrap_or_default());
        let message = format!("the campaign was stopped by its operator: {reason}");
        return Err(Failure::new("stopped", message).into());
    }
    let offer = snapshots::offer(global, &found.summary).filter(|_| found.own.is_none());
    if let Some(next) = offer.or_else(|| next_command(&found)).filter(|_| local.is_none()) {
        out.note(&text::plain(&next));
    }
    crate::commands::feedback::hints::after_campaign(global, campaign, out);
    Ok(())
}

fn warn(found: &CampaignDetail, out: &Output) {
    out.alerts(&found.summary.notices());
    if let Some(warning) = found.own.as_ref().and_then(|own| own.device_warning.as_ref()) {
        out.warning(&text::plain(warning));
    }
}

/// Follows a campaign until it has ended. The bar counts the rounds and the comparison.
fn wait(client: &Client, campaign: &CampaignSummary, out: &Output) -> anyhow::Result<Answer<CampaignDetail>> {
    // By ID, because another campaign may take the same name meanwhile.
    let path = format!("campaigns/{}", campaign.id);
    let bar = out.bar(
        u64::from(campaign.rounds)
            + u64::from(!campaign.is_statistics() && !campaign.method().is_improvement()),
        "",
    );
    let ended = loop {
        match client.get::<CampaignDetail>(&path) {
            Ok(found) if !found.summary.has_ended() => {
                bar.set_position(found.summary.released as u64);
                bar.set_message(activity(&found));
                // A node that took no part sees the end of an improvement only in the selection's sum.
                if campaign.method().is_improvement()
                    && found.summary.lacks_sums(None)
                    && let Err(error) =
                        client.post::<CampaignDetail>(&format!("{path}/fetch"), &serde_json::json!({}))
                {
                    bar.set_message(text::plain(&error.to_string()));
                }
            }
            ended => break ended,
        }
        std::thread::sleep(POLL);
    };
    bar.finish_and_clear();
    ended
}

/// What a running campaign is doing, for the progress bar.
fn activity(found: &CampaignDetail) -> String {
    let campaign = &found.summary;
    if let Some(reason) = &campaign.waiting {
        return text::plain(reason);
    }
    let Some(step) = campaign.steps.last() else {
        let (joined, expected) = (campaign.participants.len(), campaign.participants_expected);
        return format!("{joined} of {expected} companies have joined");
    };
    let own = found.own.as_ref().and_then(|own| own.report.as_ref()?.progress);
    let state = match own {
        Some(progress) => format!("{} of {} records", progress.done, progress.records),
        None => step.phase.clone(),
    };
    format!("{}: {state}", step.title())
}

/// The command that the user is most likely to need next.
fn next_command(found: &CampaignDetail) -> Option<String> {
    let (campaign, name) = (&found.summary, &found.summary.name);
    let dataset = found.own.as_ref().map(|own| own.dataset.as_str());
    Some(match (campaign.stage.as_str(), dataset) {
        ("stopped", _) => return None,
        _ if campaign.kept_nothing() => return None,
        ("finished", _) if campaign.method().is_improvement() => format!(
            "See the new version's findings with `fieldmark show {}`, and recompute it with `fieldmark campaign verify {name}`. \
             Adapt it to your own data with `fieldmark campaign refit {name} --dataset {}`.",
            campaign.result.as_ref()?.name.as_ref()?,
            dataset.unwrap_or("NAME")
        ),
        ("gathering", None) if campaign.method().is_improvement() => {
            format!("Join with `{}`.", improve::join_command(name, found))
        }
        ("finished", _) if campaign.is_statistics() => format!(
            "Compare your own data locally with `fieldmark campaign show {name} --dataset {} --html statistics.html`.",
            dataset.unwrap_or("NAME")
        ),
        ("finished", _) if campaign.can_be_refitted() => format!(
            "Adapt the result to your own data, at no privacy cost, with `fieldmark campaign refit {name} --dataset {}`.",
            dataset.unwrap_or("NAME")
        ),
        ("finished", _) => format!("Recompute the result with `fieldmark campaign verify {name}`."),
        ("gathering", None) => format!(
            "Join with `{}`.{}",
            campaign_command(name, "NAME", campaign.epsilon_total, false),
            super::oversize::caveat(found)
                .map(|caveat| format!(" {caveat}"))
                .unwrap_or_default()
        ),
        _ => format!("Follow its progress with `fieldmark campaign show {name} --wait`."),
    })
}

pub(in crate::commands) fn show_text(found: &CampaignDetail, is_verbose: bool) -> String {
    let campaign = &found.summary;
    let started = campaign.steps.iter().map(|step| row(found, step));
    let upcoming = campaign.upcoming().map(|round| upcoming_row(campaign, round));
    let mut rows: Vec<Vec<String>> = started.chain(upcoming).collect();
    if (campaign.is_table() || campaign.method().is_improvement()) && !is_verbose {
        // Dozens of rounds would bury the statistics.
        let current = campaign.steps.last().filter(|_| !campaign.has_ended());
        rows = Vec::from_iter(current.map(|step| row(found, step)));
    }
    let mut header = vec![
        "round",
        "releases",
        "aggregation phase",
        "reports",
        "step norm",
        "noise norm",
        "bound",
    ];
    let alerts = text::alerts(&campaign.notices());
    let mut parts = Vec::from_iter((!alerts.is_empty()).then(|| text::paragraph(&alerts)));
    parts.push(summary(found));
    header.extend(is_verbose.then_some("your charge"));
    if is_verbose && !campaign.is_statistics() {
        let [rounds, released, comparison] = [
            campaign.epsilon,
            campaign.epsilon_released,
            campaign.epsilon_comparison,
        ]
        .map(format_epsilon);
        parts.push(format!(
            "The rounds alone cost ε = {rounds} ({released} released), and the {} {comparison}.",
            campaign.held_out_step()
        ));
    }
    if let Some((scores, conclusion)) = campaign.selection.as_ref().zip(campaign.conclusion.as_ref()) {
        // The summary has the first statement.
        let warnings = conclusion
            .warnings
            .iter()
            .map(|warning| format!("Warning: {warning}"));
        let lines = Vec::from_iter(conclusion.statements.iter().skip(1).cloned().chain(warnings));
        parts.extend((!lines.is_empty()).then(|| text::paragraph(&lines)));
        parts.extend(improve::selection_text(scores));
    }
    parts.extend(findings(found));
    rows.iter_mut().for_each(|row| row.truncate(header.len()));
    parts.extend(campaign.contract.as_deref().map(contract::describe));
    if !rows.is_empty() {
        parts.push(text::table(&header, &rows));
    }
    parts.extend(waiting(found));
    parts.extend(found.progress.as_ref().map(progress_text));
    parts.join("\n\n")
}

/// What the campaign is waiting for, and until when.
fn waiting(found: &CampaignDetail) -> Option<String> {
    let campaign = Some(&found.summary).filter(|campaign| !campaign.has_ended())?;
    if let Some(reason) = &campaign.waiting {
        return Some(text::plain(reason));
    }
    let Some(step) = campaign.steps.last() else {
        let missing = (campaign.participants_expected as usize).saturating_sub(campaign.participants.len());
        return (missing > 0).then(|| {
            format!(
                "Round 1 is waiting for {} to join. The deadline is {}; after it, {} are enough.",
                text::plural(missing, "company"),
                text::when(campaign.gathers_until_ms),
                campaign.min_batch
            )
        });
    };
    let expected = u64::from(step.reports_expected);
    let missing = match found.reports_received {
        Some(received) => format!(
            "{} of {expected} reports missing",
            expected.saturating_sub(received)
        ),
        None => format!("{expected} reports expected"),
    };
    let deadline = text::when(step.closes_at_ms);
    (step.phase == "open" && expected > 0).then(|| {
        format!(
            "Waiting for {}: {missing}. Its deadline is {deadline}.",
            step.title()
        )
    })
}

/// Warnings that the verdict lacks, the comparison's forest plots, and the class shares.
fn findings(found: &CampaignDetail) -> Vec<String> {
    let (campaign, table) = (&found.summary, found.table.as_deref());
    let doubts = campaign.doubts_beside_verdict(table, &found.class_shares);
    let mut parts = Vec::from_iter(
        doubts
            .iter()
            .map(|doubt| format!("Warning: {}", text::plain(doubt))),
    );
    let metric = campaign
        .ranking
        .as_ref()
        .map_or("score", |metric| metric.label.as_str());
    parts.extend(found.sites.as_deref().map(|sites| forest::text(sites, metric)));
    let (shares, counted) = campaign.class_shares(table, &found.class_shares);
    parts.extend(shares_text(shares, &counted));
    parts
}

fn norm(norm: Option<f64>) -> String {
    norm.map_or_else(String::new, |norm| format!("{norm:.3}"))
}

fn row(found: &CampaignDetail, step: &CampaignStep) -> Vec<String> {
    let campaign = &found.summary;
    let mut charges = found.own.iter().flat_map(|own| &own.charges);
    let charge = charges.find(|charge| charge.task == step.task);
    let charged = charge.map_or_else(String::new, |charge| {
        let refunded = if charge.refunded { ", refunded" } else { "" };
        format!("ρ = {:.5}{refunded}", charge.rho)
    });
    let scheduled = campaign.scheduled(step);
    let bound = scheduled.map_or(campaign.influence, |round| round.bound);
    let repeated = if step.repeated { ", repeated" } else { "" };
    vec![
        step.round
            .map_or_else(|| "comparison".to_owned(), |round| round.to_string()),
        step.kind.label(&campaign.loss).to_owned(),
        format!("{}{repeated}", step.phase),
        step.contributors.to_string(),
        norm(step.length),
        norm(step.noise.or(scheduled.map(|round| round.noise))),
        norm(step.round.map(|_| bound)),
        charged,
    ]
}

fn upcoming_row(campaign: &CampaignSummary, round: &ScheduledRound) -> Vec<String> {
    vec![
        round.round.to_string(),
        round.kind.label(&campaign.loss).to_owned(),
        "not started".to_owned(),
        String::new(),
        String::new(),
        norm(Some(round.noise)),
        norm(Some(round.bound)),
        String::new(),
    ]
}

/// A campaign's settings and state, without its steps.
pub(super) fn summary(campaign: &CampaignDetail) -> String {
    let own = campaign
        .own
        .iter()
        .flat_map(|own| own_part(&campaign.summary, own));
    let rows = [course(&campaign.summary), own.collect(), terms(&campaign.summary)];
    text::fields(&rows.concat())
}

/// What is trained, the progress, and the result.
fn course(campaign: &CampaignSummary) -> Vec<(&'static str, String)> {
    let release = |release: &Option<NamedRelease>| match release {
        Some(NamedRelease {
            release,
            name: Some(name),
        }) => format!("{name} ({})", release.short()),
        Some(unnamed) => unnamed.release.to_string(),
        None => String::new(),
    };
    let trains = match campaign.method() {
        CampaignKind::Statistics => "no model; it releases a histogram of each column".to_owned(),
        CampaignKind::Correction => {
            "a correction of the base model's output, with one effect for each level of each column"
                .to_owned()
        }
        CampaignKind::Additive => "an additive model, with one effect for each bin of each column".to_owned(),
        CampaignKind::Head | CampaignKind::HeadImprovement => {
            format!("a head with {} parameters, on frozen features", campaign.numbers)
        }
        CampaignKind::LastLayer => "the base model's own last layer".to_owned(),
        CampaignKind::Embedding => "one matrix after the base model's embeddings".to_owned(),
        CampaignKind::Part => format!(
            "{} ({} parameters)",
            text::joined(&campaign.parameters),
            campaign.numbers
        ),
    };
    let verdict = match campaign.verdict.as_ref().map(Verdict::describe) {
        None if campaign.method().is_improvement() => text::optional(campaign.selection_verdict()),
        None if campaign.stage == "finished" && !campaign.is_statistics() => {
            "too few held-out records for an estimate".to_owned()
        }
        described => described.unwrap_or_default(),
    };
    let author = campaign.author_name.as_deref().unwrap_or_default();
    let stopped = campaign.stopped.as_deref().unwrap_or_default();
    vec![
        ("campaign", campaign.name.clone()),
        ("id", campaign.id.to_string()),
        ("operator", format!("{} {author}", campaign.author)),
        ("about", campaign.about.clone()),
        ("stage", format!("{} {stopped}", campaign.stage)),
        ("base model", release(&campaign.base)),
        ("result", release(&campaign.result)),
        ("verdict", verdict),
        ("trains", trains),
        ("training", training(campaign)),
        (
            "slices",
            text::optional(
                (!campaign.is_table() && !campaign.method().is_improvement())
                    .then(|| text::joined(&campaign.slices)),
            ),
        ),
        (
            "rounds",
            format!("{} of {} released", campaign.released, campaign.rounds),
        ),
    ]
}

/// What contributes once to a round.
const fn unit(campaign: &CampaignSummary) -> &'static str {
    if campaign.per_person { "person" } else { "record" }
}

fn training(campaign: &CampaignSummary) -> String {
    let gradients = format!(
        "{}, clip norm {}, learning rate {}, averaged over {} {}s",
        campaign.loss,
        text::decimal(campaign.clip),
        text::decimal(campaign.learning_rate),
        campaign.records,
        unit(campaign)
    );
    let sums = StepKind::Sums.label(&campaign.loss);
    match (campaign.method(), campaign.schedule.len().saturating_sub(1)) {
        (CampaignKind::Statistics, _) => String::new(),
        (
            CampaignKind::HeadImprovement
            | CampaignKind::Correction
            | CampaignKind::LastLayer
            | CampaignKind::Embedding,
            rounds,
        ) => {
            format!(
                "{}, then a selection on held-out records",
                text::plural(rounds, "training round")
            )
        }
        (CampaignKind::Additive, later) => format!(
            "histograms, then {}: {}",
            text::plural(later, "gradient round"),
            campaign.loss
        ),
        (CampaignKind::Part, _) => gradients,
        (CampaignKind::Head, 0) => format!("one round of {sums}"),
        (CampaignKind::Head, later) => format!(
            "{sums}, then {}: {gradients}",
            text::plural(later, "gradient round")
        ),
    }
}

/// The privacy cost, and who takes part.
fn terms(campaign: &CampaignSummary) -> Vec<(&'static str, String)> {
    let privacy = format!(
        "ε = {} in total, at δ = {} per {}{}; {}",
        format_epsilon(campaign.epsilon_total),
        text::decimal(campaign.delta),
        per_person::unit(campaign.per_person),
        if campaign.per_person {
            ""
        } else {
            ", or per person in data added with --person"
        },
        if campaign.is_statistics() {
            "intervals cover only the noise"
        } else {
            per_person::intervals(campaign.per_person)
        }
    );
    let companies = format!(
        "{} of {} expected, {} needed: {}",
        campaign.participants.len(),
        campaign.participants_expected,
        campaign.min_batch,
        names(&campaign.participants)
    );
    let influence = format!(
        "one company can shift a round's mean by at most {:.3} times one {}'s maximum norm",
        campaign.influence,
        unit(campaign)
    );
    let rehearsed = campaign.rehearsed.map(|[before, after]| {
        let (before, after) = (text::decimal(before), text::decimal(after));
        format!("accuracy {before} before and {after} after, as forecast from the operator's own data")
    });
    let metric = campaign.ranking.as_ref().map(|metric| &metric.label);
    let per_site =
        "the comparison publishes each company's totals separately, with noise and without its name";
    vec![
        ("per site", text::optional(campaign.per_site.then_some(per_site))),
        ("privacy cost", privacy),
        ("eligible", eligible(&campaign.eligibility, &campaign.eligible)),
        ("companies", companies),
        ("influence", influence),
        ("committee", names(&campaign.committee)),
        ("metric", text::optional(metric)),
        ("comparison", text::optional(campaign.comparison)),
        ("rehearsal", rehearsed.unwrap_or_default()),
    ]
}

/// This node's dataset, and its report for the current step.
fn own_part(campaign: &CampaignSummary, own: &OwnPart) -> [(&'static str, String); 2] {
    let account = account(own.epsilon_spent, own.epsilon_max, campaign.delta);
    let mode = campaign
        .runs_model()
        .then(|| format!(" in {} mode", own.mode.name()));
    let data = format!("dataset '{}'{}: {account}", own.dataset, text::optional(mode));
    let has_site = own.report.as_ref().is_some_and(|report| report.site.is_some());
    let current = campaign
        .steps
        .last()
        .filter(|_| has_site || !campaign.has_ended());
    let report = current
        .zip(own.report.as_ref())
        .map(|(step, report)| format!("{}: {}", step.title(), own_text(report)));
    // Without a model there is no mode.
    let report = report.map(|report| {
        if campaign.runs_model() {
            report
        } else {
            report.replace("; isolated mode", "")
        }
    });
    [("your data", data), ("your report", report.unwrap_or_default())]
}

#[cfg(test)]
mod tests;
