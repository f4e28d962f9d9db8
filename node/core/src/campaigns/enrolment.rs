//! A company in a campaign: it joins once, and its node takes part in every step until the ε that its owner allowed is used.
//!
//! Enrolments are in `Column::Contributions` under `c` ‖ campaign.

use fieldmark_api::challenges::Mode;
use fieldmark_fl::budget::ChargeState;
use fieldmark_fl::privacy::Rho;
use fieldmark_ledger::campaigns::{self as ledger, CampaignView};
use fieldmark_ledger::tasks::TaskView;
use fieldmark_protocol::campaign::Participation;
use fieldmark_protocol::machine::{Batch, Column, Read, StoreError};
use fieldmark_protocol::task::Task;
use fieldmark_protocol::{Kind, RecordId};
use serde::{Deserialize, Serialize};

use super::course::{self, Cost, Stage};
use crate::audit::{self, Action, Entry};
use crate::author::{self, Signer};
use crate::context::{CommandResult, Context, refuse};
use crate::contributor::{affordable, charge_id, suited};
use crate::io::{CommandError, Reply};
use crate::{budgets, params};

const ENROLMENT: u8 = b'c';

/// What the owner of a dataset allowed a campaign.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Enrolment {
    pub campaign: RecordId,
    /// Name of the dataset.
    pub dataset: String,
    /// Most ε that all steps together may cost a record, repeated ones included.
    pub epsilon_max: f64,
}

fn key(campaign: &RecordId) -> Vec<u8> {
    [&[ENROLMENT][..], campaign.as_bytes()].concat()
}

/// This node's part in a campaign, if it takes part.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn enrolment(store: &dyn Read, campaign: &RecordId) -> Result<Option<Enrolment>, StoreError> {
    let key = key(campaign);
    let decode = |bytes: Vec<u8>| {
        serde_json::from_slice(&bytes).map_err(|e| StoreError::damaged(Column::Contributions, &key, e))
    };
    store.get(Column::Contributions, &key)?.map(decode).transpose()
}

/// A charge of this node for a step of a campaign.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Charged {
    /// The step's Task record.
    pub task: RecordId,
    /// What it costs.
    pub rho: Rho,
    /// Whether it was given back.
    pub is_refunded: bool,
}

/// What a data source was charged for the steps of a campaign.
///
/// # Errors
/// [`StoreError`] when the store fails, or the budget cannot be read.
pub fn charges(store: &dyn Read, source: &str, steps: &[TaskView]) -> Result<Vec<Charged>, StoreError> {
    let filter = budgets::filter(store, source)?;
    let charged = |step: &TaskView| {
        let charge = filter.as_ref()?.charge(&charge_id(step.batch()))?;
        Some(Charged {
            task: step.id,
            rho: charge.rho,
            is_refunded: charge.state == ChargeState::Refunded,
        })
    };
    Ok(steps.iter().filter_map(charged).collect())
}

/// The sum of the charges that were not refunded.
#[must_use]
pub fn spent(charges: &[Charged]) -> Rho {
    let kept = charges.iter().filter(|charge| !charge.is_refunded);
    Rho::from_units(kept.fold(0, |sum, charge| sum.saturating_add(charge.rho.units())))
}

/// Takes part in a campaign from now on.
pub(super) fn join(ctx: &mut Context<'_>, wish: &Enrolment) -> CommandResult {
    let Some(view) = ledger::campaign(&ctx.view, &wish.campaign)? else {
        return refuse(
            "not-found",
            format!("campaign {} not found on this node", wish.campaign.short()),
        );
    };
    let name = view.campaign.name().to_owned();
    if let Some(before) = enrolment(&ctx.view, &wish.campaign)? {
        if before == *wish {
            return Ok(Ok(Reply::Joined));
        }
        let message = format!(
            "you already joined '{name}' with dataset '{}' and a limit of epsilon {}; to leave, run `fieldmark campaign \
             leave {name}`",
            before.dataset, before.epsilon_max
        );
        return refuse("conflict", message);
    }
    let stage = course::course(&ctx.view, &view)?.stage;
    if !matches!(stage, Stage::Gathering | Stage::Training) {
        return refuse(
            "refused",
            format!("the campaign '{name}' is already {}", stage.name()),
        );
    }
    if let Err(error) = payable(ctx, &view, wish)? {
        return Ok(Err(error));
    }
    let word = Participation {
        campaign: wish.campaign,
        leaves: false,
    };
    if let Err(error) = author::append(ctx, Signer::Identity, Kind::Participation, word.encode())? {
        return Ok(Err(error));
    }
    let mut writes = Batch::new();
    // Serialising plain owned data to memory has no way to fail.
    let json = serde_json::to_vec(wish).unwrap_or_default();
    writes.put(Column::Contributions, key(&wish.campaign), json);
    ctx.persist(writes);
    let round = &view.campaign.round;
    let what = format!("agreed to report to every round of campaign '{name}', up to this epsilon in total");
    let entry = Entry::new(Action::ConsentGiven, what)
        .consent(audit::campaign_consent(&wish.campaign))
        .id(wish.campaign)
        .to(round.committee.iter().map(|seat| seat.identity))
        .dataset(&wish.dataset, "")
        .privacy(wish.epsilon_max, round.privacy.delta())
        .mode(Mode::Isolated);
    ctx.audit(entry);
    Ok(Ok(Reply::Joined))
}

/// Whether dataset, owner's limits and budget are enough for the whole campaign.
fn payable(
    ctx: &Context<'_>,
    view: &CampaignView,
    wish: &Enrolment,
) -> Result<Result<(), CommandError>, StoreError> {
    let no = |code, message: String| Ok(Err(CommandError::new(code, message)));
    let first = TaskView {
        id: view.id,
        author: view.author,
        author_name: None,
        log: view.author,
        task: view.campaign.round.clone(),
        created_at_ms: view.created_at_ms,
        author_equivocated: false,
    };
    let data = match suited(ctx, &first, &wish.dataset, Mode::Isolated)? {
        Ok(data) => data,
        Err(error) => return Ok(Err(error)),
    };
    let cost = match Cost::of(&view.campaign) {
        Ok(cost) => cost,
        Err(error) => {
            return no("refused", format!("invalid campaign parameters: {error}"));
        }
    };
    let needed = course::epsilon(&view.campaign, cost.total());
    if needed > wish.epsilon_max {
        return no(
            "refused",
            format!(
                "all {} rounds and the comparison cost epsilon {needed:.2} per record, but your limit is {}; to accept this \
                 cost, join with --epsilon-max {:.1}",
                cost.rounds,
                wish.epsilon_max,
                (needed * 10.0).ceil() / 10.0
            ),
        );
    }
    let relation = params::relation(&first.task);
    let charged = budgets::charged(
        &ctx.view,
        &data.source,
        *view.id.as_bytes(),
        relation,
        cost.total(),
    )?;
    Ok(charged.map(|_| ()))
}

/// Takes part no longer.
pub(super) fn leave(ctx: &mut Context<'_>, campaign: &RecordId) -> CommandResult {
    if enrolment(&ctx.view, campaign)?.is_none() {
        return refuse("not-found", "you have not joined this campaign");
    }
    let mut writes = Batch::new();
    writes.delete(Column::Contributions, key(campaign));
    ctx.persist(writes);
    let consent = audit::campaign_consent(campaign);
    let entry = Entry::new(Action::ConsentEnded, format!("stopped reporting to {consent}"));
    ctx.audit(entry.consent(consent).id(campaign));
    let word = Participation {
        campaign: *campaign,
        leaves: true,
    };
    let signed = author::append(ctx, Signer::Identity, Kind::Participation, word.encode())?;
    Ok(author::recorded(signed))
}

/// Most ε that the owner allows the campaign of a task; nothing where the task belongs to none that this node takes part in.
pub(crate) fn epsilon_max(store: &dyn Read, task: &Task) -> Result<Option<f64>, StoreError> {
    let Some(training) = &task.training else {
        return Ok(None);
    };
    Ok(enrolment(store, &training.campaign)?.map(|enrolment| enrolment.epsilon_max))
}

/// Whether this node still reports to a step of a campaign that its owner joined: the campaign goes on, and policy, budget and
/// what the owner allowed it are enough for the step, with what is still to come of the comparison. What was allowed when the
/// step was joined holds after the node left the campaign, and beside what a later enrolment allows.
pub(crate) fn pays(
    ctx: &Context<'_>,
    step: &TaskView,
    (dataset, allowed): (&str, Option<f64>),
) -> Result<Result<(), String>, StoreError> {
    let now = epsilon_max(&ctx.view, &step.task)?;
    let (Some(most), Some(training)) = (
        allowed.into_iter().chain(now).reduce(f64::min),
        &step.task.training,
    ) else {
        return Ok(Ok(()));
    };
    let Some(view) = ledger::campaign(&ctx.view, &training.campaign)? else {
        return Ok(Ok(()));
    };
    if view.stopped.is_some() {
        return Ok(Err("the campaign was stopped by its author".to_owned()));
    }
    let steps = ledger::steps(&ctx.view, &view)?;
    if course::is_compared(&ctx.view, &steps)? {
        return Ok(Err("the campaign is finished".to_owned()));
    }
    let data = match suited(ctx, step, dataset, Mode::Isolated)? {
        Ok(data) => data,
        Err(error) => return Ok(Err(error.message)),
    };
    if let Err(error) = affordable(ctx, step, &data)? {
        return Ok(Err(error.message));
    }
    let cost = match Cost::of(&view.campaign) {
        Ok(cost) => cost,
        Err(error) => return Ok(Err(error.to_string())),
    };
    let before: Vec<Charged> = match budgets::closed(charges(&ctx.view, &data.source, &steps))? {
        Ok(charges) => charges
            .into_iter()
            .filter(|charge| charge.task != step.id)
            .collect(),
        Err(error) => return Ok(Err(error.message)),
    };
    let next = step.task.round().map_or(Rho::ZERO, |_| cost.round);
    let sum = [spent(&before), next, cost.comparison].map(Rho::units);
    let needed = course::epsilon(
        &view.campaign,
        Rho::from_units(sum.into_iter().fold(0, u64::saturating_add)),
    );
    Ok(if needed > most {
        Err(format!(
            "this step would raise the campaign's cost to epsilon {needed:.2} per record, but your limit is {most}: a \
             repeated round is charged again"
        ))
    } else {
        Ok(())
    })
}
