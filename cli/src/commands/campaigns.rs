//! `campaign`: create, list, show, join, leave, stop, verify; `plan` is in `campaigns/plan.rs`.

mod plan;

use std::path::Path;

use fieldmark_api::campaigns::{
    CampaignDetail, CampaignSpec, CampaignStep, CampaignSummary, Campaigns, JoinCampaign, LeftCampaign,
    NamedRelease, Participant, StopCampaign, StoppedCampaign, VerifiedCampaign,
};
use serde_json::json;

use crate::args::Global;
use crate::args::campaigns::{Campaign, CampaignAction, Join, Stop};
use crate::client::{Client, encoded};
use crate::commands::spec_files::Written;
use crate::output::Output;
use crate::text;

/// `campaign`
pub(crate) fn campaign(global: &Global, args: &Campaign, out: &Output) -> anyhow::Result<()> {
    match &args.action {
        CampaignAction::Plan(args) => plan::plan(global, args, out),
        CampaignAction::Create(args) => create(global, &args.file, out),
        CampaignAction::List => list(global, out),
        CampaignAction::Show(args) => show(global, &args.reference, out),
        CampaignAction::Join(args) => join(global, args, out),
        CampaignAction::Leave(args) => leave(global, &args.reference, out),
        CampaignAction::Stop(args) => stop(global, args, out),
        CampaignAction::Verify(args) => verify(global, &args.reference, out),
    }
}

fn create(global: &Global, path: &Path, out: &Output) -> anyhow::Result<()> {
    let file = Written::<CampaignSpec>::read(path)?;
    let created = file.sign::<CampaignDetail>(global, "campaigns")?;
    let campaign = file.spec();
    out.result(&created, || {
        format!(
            "created campaign '{}'; the first round opens when {} companies have joined, or with at least {} companies \
             {}\n\n{}",
            campaign.name,
            created.summary.participants_expected,
            created.summary.min_batch,
            text::when(created.summary.gathers_until_ms),
            summary(&created)
        )
    })?;
    out.note(&format!(
        "Companies join with `fieldmark campaign join {} --dataset NAME --epsilon-max {:.1}`.",
        campaign.name,
        ceiling(created.summary.epsilon_total)
    ));
    Ok(())
}

fn list(global: &Global, out: &Output) -> anyhow::Result<()> {
    let is_empty = |found: &Campaigns| found.campaigns.is_empty();
    let client = Client::connect(global)?;
    let found = client.get_patiently("campaigns", is_empty)?;
    out.result(&found, || {
        if found.campaigns.is_empty() {
            return "no campaigns found".to_owned();
        }
        let row = |c: &CampaignSummary| {
            vec![
                c.name.clone(),
                c.stage.clone(),
                text::named(c.author_name.as_deref(), &c.author),
                c.base
                    .as_ref()
                    .and_then(|base| base.name.clone())
                    .unwrap_or_default(),
                format!("{} of {}", c.released, c.rounds),
                c.participants.len().to_string(),
                format!("{:.2}", ceiling(c.epsilon_total)),
                c.id.short(),
            ]
        };
        let rows: Vec<Vec<String>> = found.campaigns.iter().map(row).collect();
        let header = [
            "campaign",
            "stage",
            "author",
            "base model",
            "rounds",
            "companies",
            "ε",
            "id",
        ];
        text::table(&header, &rows)
    })?;
    super::publishers::note_namesakes(&client, found.campaigns.iter().map(|row| row.author), out);
    Ok(())
}

/// A number rounded up to a hundredth, so that it is enough.
fn ceiling(number: f64) -> f64 {
    (number * 100.0).ceil() / 100.0
}

fn show(global: &Global, reference: &str, out: &Output) -> anyhow::Result<()> {
    let path = format!("campaigns/{}", encoded(reference));
    let found = Client::connect(global)?.get::<CampaignDetail>(&path)?;
    out.result(&found, || {
        let steps = found.summary.steps.iter();
        let rows: Vec<Vec<String>> = steps.map(|step| row(&found, step)).collect();
        let header = [
            "round",
            "aggregation phase",
            "reports",
            "step norm",
            "noise norm",
            "your charge",
        ];
        let steps = if rows.is_empty() {
            String::new()
        } else {
            format!("\n\n{}", text::table(&header, &rows))
        };
        format!("{}{steps}", summary(&found))
    })
}

fn row(campaign: &CampaignDetail, step: &CampaignStep) -> Vec<String> {
    let length = |length: Option<f64>| length.map_or_else(String::new, |length| format!("{length:.3}"));
    let charges = campaign.own.iter().flat_map(|own| &own.charges);
    let charge = charges.into_iter().find(|charge| charge.task == step.task);
    let charged = charge.map_or_else(String::new, |charge| {
        let given_back = if charge.refunded { ", refunded" } else { "" };
        format!("ρ = {:.5}{given_back}", charge.rho)
    });
    vec![
        step.round
            .map_or_else(|| "comparison".to_owned(), |round| round.to_string()),
        step.phase.clone(),
        step.contributors.to_string(),
        length(step.length),
        length(step.noise),
        charged,
    ]
}

fn summary(campaign: &CampaignDetail) -> String {
    text::fields(&[course(&campaign.summary), terms(campaign)].concat())
}

/// What is trained, how far it is, and what came of it.
fn course(campaign: &CampaignSummary) -> Vec<(&'static str, String)> {
    let release = |release: &Option<NamedRelease>| match release {
        Some(NamedRelease {
            release,
            name: Some(name),
        }) => format!("{name} ({})", release.short()),
        Some(unnamed) => unnamed.release.to_string(),
        None => String::new(),
    };
    let steps = format!(
        "{}, clip norm {}, learning rate {}, averaged over {} records",
        campaign.loss,
        text::decimal(campaign.clip),
        text::decimal(campaign.learning_rate),
        campaign.records
    );
    let parameters = text::joined(&campaign.parameters);
    let author = campaign.author_name.as_deref().unwrap_or_default();
    let stopped = campaign.stopped.as_deref().unwrap_or_default();
    vec![
        ("campaign", campaign.name.clone()),
        ("id", campaign.id.to_string()),
        ("author", format!("{} {author}", campaign.author)),
        ("about", campaign.about.clone()),
        ("stage", format!("{} {stopped}", campaign.stage)),
        ("base model", release(&campaign.base)),
        ("result", release(&campaign.result)),
        (
            "trains",
            format!("{parameters} ({} parameters)", campaign.numbers),
        ),
        ("training", steps),
        ("slices", text::joined(&campaign.slices)),
        (
            "rounds",
            format!("{} of {} released", campaign.released, campaign.rounds),
        ),
    ]
}

/// What it costs a record, and who has a part in it.
fn terms(campaign: &CampaignDetail) -> Vec<(&'static str, String)> {
    let (own, campaign) = (&campaign.own, &campaign.summary);
    let names = |all: &[Participant]| {
        let names: Vec<String> = all
            .iter()
            .map(|one| text::named(one.name.as_deref(), &one.identity))
            .collect();
        names.join(", ")
    };
    let privacy = format!(
        "ε = {} for all rounds and {} for the comparison, {:.2} in total, at δ = {} per source record",
        text::decimal(campaign.epsilon),
        text::decimal(campaign.epsilon_comparison),
        ceiling(campaign.epsilon_total),
        text::decimal(campaign.delta)
    );
    let companies = format!(
        "{} of {} expected, {} needed: {}",
        campaign.participants.len(),
        campaign.participants_expected,
        campaign.min_batch,
        names(&campaign.participants)
    );
    let rehearsed = campaign.rehearsed.map(|[before, after]| {
        let (before, after) = (text::decimal(before), text::decimal(after));
        format!("{before} before, {after} after, on the author's own data")
    });
    let own = own.as_ref().map(|own| {
        format!(
            "dataset '{}': ε = {:.3} spent, limit {}",
            own.dataset,
            own.epsilon_spent,
            text::decimal(own.epsilon_max)
        )
    });
    let comparison = campaign.comparison.map(|id| id.to_string());
    vec![
        ("privacy", privacy),
        ("released", format!("ε = {:.3} so far", campaign.epsilon_released)),
        ("companies", companies),
        ("committee", names(&campaign.committee)),
        ("comparison", comparison.unwrap_or_default()),
        ("rehearsal", rehearsed.unwrap_or_default()),
        ("your data", own.unwrap_or_default()),
    ]
}

fn join(global: &Global, args: &Join, out: &Output) -> anyhow::Result<()> {
    let path = format!("campaigns/{}/join", encoded(&args.campaign.reference));
    let body = JoinCampaign {
        dataset: args.dataset.clone(),
        epsilon_max: args.epsilon_max,
    };
    let joined = Client::connect(global)?.post::<CampaignDetail>(&path, &body)?;
    out.result(&joined, || {
        format!(
            "dataset '{}' joined campaign '{}'; the node reports in every round automatically. Track progress with \
             `fieldmark campaign show {}`",
            args.dataset,
            text::plain(&joined.summary.name),
            args.campaign.reference
        )
    })
}

fn leave(global: &Global, reference: &str, out: &Output) -> anyhow::Result<()> {
    let path = format!("campaigns/{}/leave", encoded(reference));
    let left = Client::connect(global)?.post::<LeftCampaign>(&path, &json!({}))?;
    out.result(&left, || {
        "left the campaign: this node will send no more reports; rounds already released remain charged"
            .to_owned()
    })
}

fn stop(global: &Global, args: &Stop, out: &Output) -> anyhow::Result<()> {
    let path = format!("campaigns/{}/stop", encoded(&args.campaign.reference));
    let body = StopCampaign {
        reason: args.reason.clone(),
    };
    let stopped = Client::connect(global)?.post::<StoppedCampaign>(&path, &body)?;
    out.result(&stopped, || {
        format!(
            "stopped the campaign; the signed reason is in record {}",
            stopped.stopped
        )
    })
}

fn verify(global: &Global, reference: &str, out: &Output) -> anyhow::Result<()> {
    let path = format!("campaigns/{}/verify", encoded(reference));
    let verified = Client::connect(global)?.post::<VerifiedCampaign>(&path, &json!({}))?;
    out.result(&verified, || {
        format!(
            "verified: {} of release {} matches the result of campaign '{}'\n\n{}",
            text::plain(&verified.file),
            verified.release.short(),
            text::plain(&verified.name),
            text::fields(&[
                ("rounds applied", verified.rounds.to_string()),
                ("recomputed", verified.computed.to_string()),
                ("published", verified.published.to_string()),
                ("other changed files", verified.changed.join(", ")),
            ])
        )
    })
}
