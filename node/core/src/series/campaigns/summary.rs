//! A campaign as programs and pages show it.

use fieldmark_api::boards::REFUSED;
pub use fieldmark_api::campaigns::{CampaignStep, CampaignSummary, NamedRelease, Origin, Participant};
use fieldmark_api::campaigns::{ScheduledRound, StepKind};
use fieldmark_ledger::batch as ledger_batch;
use fieldmark_ledger::campaigns::CampaignView;
use fieldmark_ledger::catalogue::ReleaseView;
use fieldmark_ledger::identity;
use fieldmark_ledger::tasks::{self, TaskView};
use fieldmark_protocol::campaign::{Campaign, CampaignKind, RoundPlan};
use fieldmark_protocol::machine::{Read, StoreError};
use fieldmark_protocol::task::Eligibility;
use fieldmark_protocol::trust::TrustPolicy;
use fieldmark_protocol::{PublicKey, RecordId};

use super::cost::{self, Cost};
use crate::aggregation::course::{self, Course};
use crate::aggregation::{reveal, shares};
use crate::registry::lifecycle::phase_name;
use crate::views::verdict::{HeldOut, campaign_of, held_out, named};

/// The campaign that produced a release; `None` for a release that claims so wrongly.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn origin(
    store: &dyn Read,
    release: &ReleaseView,
    trust: &TrustPolicy,
) -> Result<Option<Origin>, StoreError> {
    let Some(campaign) = campaign_of(store, release)? else {
        return Ok(None);
    };
    let course = course::progress(store, &campaign)?;
    let last = course.released.last();
    let Some(last) = last.filter(|_| course.result == Some(release.id)) else {
        return Ok(None);
    };
    let HeldOut {
        selection,
        conclusion,
        task,
        ..
    } = held_out(store, &campaign, &course, trust)?;
    Ok(Some(Origin {
        campaign: campaign.id,
        name: campaign.campaign.name().to_owned(),
        rounds: campaign.campaign.rounds(),
        contributors: last.contributors,
        epsilon: paid(store, &campaign.campaign, &course)?,
        delta: campaign.campaign.round.privacy.delta(),
        per_person: campaign.campaign.round.statistics.extra.per_person,
        selection,
        conclusion,
        leaderboard: comparison(store, &course, task)?,
    }))
}

/// ε of all rounds of which a share is public. A record is either in the training rounds or in the selection.
fn paid(store: &dyn Read, campaign: &Campaign, course: &Course) -> Result<f64, StoreError> {
    let mut numbers = Vec::new();
    for step in &course.steps {
        if let Some(round) = step.task.round()
            && ledger_batch::batch(store, step.batch())?.any_share()
        {
            numbers.extend(usize::try_from(round.number));
        }
    }
    Ok(match Cost::of(campaign) {
        _ if numbers.is_empty() => 0.0,
        Ok(Cost {
            rounds, comparison, ..
        }) => {
            let costs = numbers.iter().filter_map(|number| rounds.get(*number).copied());
            let selections = numbers
                .iter()
                .filter(|number| campaign.kind().is_improvement() && **number == rounds.len());
            cost::epsilon(
                campaign,
                cost::sum(costs).max(cost::sum(selections.map(|_| comparison))),
            )
        }
        Err(_) => f64::INFINITY,
    })
}

/// A campaign for a reader with this trust policy.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn summary(
    store: &dyn Read,
    view: &CampaignView,
    trust: &TrustPolicy,
) -> Result<CampaignSummary, StoreError> {
    let (campaign, course) = (&view.campaign, course::course(store, view)?);
    let round = &campaign.round;
    let micro = |number: u64| number as f64 / 1e6;
    let total = Cost::of(campaign).ok().map(|cost| cost.total());
    let last = course.steps.last();
    let as_of_ms = last.map_or(view.created_at_ms, |step| step.task.opens_at_ms);
    let HeldOut {
        verdict,
        selection,
        conclusion,
        task,
    } = held_out(store, view, &course, trust)?;
    // The verdict and the result must be of the same release.
    let result = verdict.as_ref().map(|verdict| verdict.release).or(course.result);
    Ok(CampaignSummary {
        version: view.campaign.version.clone(),
        ranking: crate::specs::challenges::ranking::describe(&view.campaign.round.statistics.extra),
        id: view.id,
        name: campaign.name().to_owned(),
        about: campaign.about.clone(),
        contract: fieldmark_api::contract::DataContract::of(round),
        author: view.author,
        author_name: view.author_name.clone(),
        stage: course.stage.name().to_owned(),
        stopped: view.stopped.as_ref().map(|stopped| stopped.reason.clone()),
        waiting: super::shortfall(store, view)?,
        base: campaign.base().map(|id| named(store, id)).transpose()?,
        result: result.map(|id| named(store, id)).transpose()?,
        comparison: comparison(store, &course, task)?,
        parameters: campaign.parameters.clone(),
        numbers: round.round().map_or(0, |round| round.length),
        loss: campaign.loss.name().to_owned(),
        clip: micro(campaign.clip_micro),
        learning_rate: micro(campaign.learning_rate_micro),
        records: campaign.records,
        records_max: round.statistics.records_max,
        slices: round.statistics.slices.clone(),
        rounds: campaign.rounds(),
        released: course.released.len(),
        epsilon: round.privacy.epsilon(),
        delta: round.privacy.delta(),
        epsilon_released: paid(store, campaign, &course)?,
        epsilon_comparison: campaign.base().map_or(0.0, |_| campaign.comparison.epsilon()),
        epsilon_total: total.map_or(f64::INFINITY, |rho| cost::epsilon(campaign, rho)),
        per_person: round.statistics.extra.per_person,
        per_site: round.statistics.extra.per_site,
        participants: participants(store, course::members(store, view, as_of_ms)?)?,
        participants_expected: round.reports_expected,
        min_batch: round.min_batch,
        gathers_until_ms: campaign.gathers_until_ms,
        round_seconds: round.closes_at_ms as f64 / 1e3,
        committee: participants(store, round.committee.iter().map(|seat| seat.identity))?,
        steps: steps(store, campaign, &course)?,
        rehearsed: campaign
            .rehearsed_micro
            .map(|scores| scores.map(|score| micro(score.into()))),
        influence: influence(campaign),
        head: campaign.kind().trains_head(),
        kind: campaign.kind().name().to_owned(),
        schedule: schedule(campaign),
        eligibility: round.eligibility.name().to_owned(),
        eligible: eligible(store, &round.eligibility)?,
        verdict,
        improvement: campaign.kind().is_improvement(),
        selection,
        conclusion,
    })
}

fn eligible(store: &dyn Read, eligibility: &Eligibility) -> Result<Vec<Participant>, StoreError> {
    match eligibility {
        Eligibility::List(keys) | Eligibility::EndorsedBy(keys) | Eligibility::Invited(keys) => {
            participants(store, keys.iter().copied())
        }
        _ => Ok(Vec::new()),
    }
}

/// The largest bound of a training round.
fn influence(campaign: &Campaign) -> f64 {
    let first = campaign.round.round().map_or(0, |first| first.norm_max);
    let plans = campaign.method.plan().into_iter().flat_map(|head| &head.rounds);
    mean(
        campaign,
        plans.map(|plan| plan.norm_max).fold(first, u32::max).into(),
    )
}

fn participants(
    store: &dyn Read,
    identities: impl IntoIterator<Item = PublicKey>,
) -> Result<Vec<Participant>, StoreError> {
    let participant = |identity: PublicKey| {
        let name = identity::name(store, &identity)?;
        Ok(Participant { identity, name })
    };
    identities.into_iter().map(participant).collect()
}

/// The challenge of the step that gave the verdict, or else of the latest comparison.
fn comparison(
    store: &dyn Read,
    course: &Course,
    decisive: Option<RecordId>,
) -> Result<Option<RecordId>, StoreError> {
    let latest = course.steps.iter().rev().find(|step| step.task.round().is_none());
    let Some(task) = decisive.or(latest.map(|step| step.id)) else {
        return Ok(None);
    };
    Ok(tasks::challenges_of(store, &task)?.first().map(|view| view.id))
}

fn schedule(campaign: &Campaign) -> Vec<ScheduledRound> {
    let scheduled = |(plan, number): (RoundPlan, u32)| ScheduledRound {
        round: number.saturating_add(1),
        kind: kind(campaign, Some(number)),
        bound: mean(campaign, plan.norm_max.into()),
        noise: noise(campaign, Some(number), plan.sigma_squared),
    };
    let plans = campaign.method.plan().into_iter().flat_map(|head| &head.rounds);
    let selection = campaign.method.improvement().map(|terms| RoundPlan {
        sigma_squared: campaign.comparison.sigma_squared,
        norm_max: terms.selection_norm_max,
    });
    plans.copied().chain(selection).zip(0..).map(scheduled).collect()
}

/// What the round with this number, starting at 0, releases.
fn kind(campaign: &Campaign, number: Option<u32>) -> StepKind {
    match number {
        None => StepKind::Comparison,
        Some(number) if campaign.kind().is_improvement() && number == campaign.training_rounds() => {
            StepKind::Selection
        }
        Some(0) => match campaign.kind() {
            CampaignKind::Additive | CampaignKind::Statistics | CampaignKind::Correction => {
                StepKind::Histograms
            }
            CampaignKind::Head | CampaignKind::HeadImprovement => StepKind::Sums,
            CampaignKind::LastLayer => StepKind::Statistics,
            CampaignKind::Embedding => StepKind::Moments,
            CampaignKind::Part => StepKind::Gradients,
        },
        Some(_) if campaign.kind() == CampaignKind::Embedding => StepKind::Moments,
        Some(_) => StepKind::Gradients,
    }
}

fn steps(store: &dyn Read, campaign: &Campaign, course: &Course) -> Result<Vec<CampaignStep>, StoreError> {
    let number = |step: &TaskView| step.task.round().map(|round| round.number);
    let row = |(at, step): (usize, &TaskView)| {
        let batch = ledger_batch::batch(store, step.batch())?;
        let released = course.released.iter().find(|round| round.task.id == step.id);
        let values = released.and_then(|round| round.values.as_deref());
        let refusal = match values {
            Some(_) => None,
            None => reveal::step_refusal(store, &step.task, &batch)?,
        };
        let mut later = course.steps.iter().skip(at + 1);
        Ok(CampaignStep {
            task: step.id,
            round: number(step).map(|number| number.saturating_add(1)),
            phase: refusal
                .as_ref()
                .map_or(phase_name(&batch.phase), |_| REFUSED)
                .to_owned(),
            contributors: batch.transcript().map_or(0, |transcript| transcript.count),
            reports_expected: step.task.reports_expected,
            closes_at_ms: step.task.closes_at_ms,
            length: values.map(|values| mean(campaign, norm(values))),
            noise: released.map(|_| noise(campaign, number(step), step.task.privacy.sigma_squared)),
            kind: kind(campaign, number(step)),
            repeated: later.any(|other| number(other) == number(step)),
            withheld: participants(store, shares::withheld(store, step)?)?,
            refusal: refusal.map(|refusal| refusal.to_string()),
        })
    };
    course.steps.iter().enumerate().map(row).collect()
}

fn norm(values: &[i128]) -> f64 {
    let squares = values.iter().map(|value| (*value as f64).powi(2));
    squares.sum::<f64>().sqrt()
}

/// Converts the norm of a sum, in steps of the grid, to the norm of the mean, in clip norms.
fn mean(campaign: &Campaign, norm: f64) -> f64 {
    let first = campaign.round.round();
    first.map_or(0.0, |first| {
        norm / f64::from(first.steps) / f64::from(campaign.records)
    })
}

/// Expected norm of all aggregators' noise in the mean, in clip norms.
fn noise(campaign: &Campaign, number: Option<u32>, sigma_squared: u64) -> f64 {
    let task = &campaign.round;
    let variance = sigma_squared as f64 * task.committee.len() as f64;
    let length = match campaign.method.improvement() {
        Some(terms) if kind(campaign, number) == StepKind::Selection => terms.selection_length,
        _ => task.round().map_or(0, |round| round.length),
    };
    mean(campaign, (variance * f64::from(length)).sqrt())
}
