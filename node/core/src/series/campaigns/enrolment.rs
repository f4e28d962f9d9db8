//! A company in a campaign: it joins once, and its node takes part in every step until the ε that its owner allowed is used.
//!
//! Enrolments are in `Column::Contributions` under `c` ‖ campaign.

use std::collections::BTreeSet;

use fieldmark_api::challenges::Mode;
use fieldmark_fl::budget::ChargeState;
use fieldmark_fl::privacy::Rho;
use fieldmark_ledger::campaigns::{self as ledger, CampaignView};
use fieldmark_ledger::catalogue;
use fieldmark_ledger::tasks::TaskView;
use fieldmark_protocol::aggregation::BatchId;
use fieldmark_protocol::campaign::Participation;
use fieldmark_protocol::machine::{Batch, Column, Read, StoreError};
use fieldmark_protocol::task::Task;
use fieldmark_protocol::{Kind, RecordId};
use serde::{Deserialize, Serialize};

use super::cost::{self, Cost};
use crate::aggregation::course::{self, Stage};
use crate::aggregation::params;
use crate::kernel::audit::{self, Action, Entry};
use crate::kernel::author::{self, Signer};
use crate::kernel::context::{CommandResult, Context, refuse};
use crate::kernel::output::{CommandError, Event, Reply};
use crate::kernel::own_log;
use crate::privacy::budgets;
use crate::series::contributor::{
    Contribution, Schedule, State, affordable, charge_id, contributions, suited,
};

const ENROLMENT: u8 = b'c';

/// What the owner of a dataset allowed a campaign.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Enrolment {
    pub campaign: RecordId,
    /// Name of the dataset.
    pub dataset: String,
    /// Most ε that all steps together may cost a record, repeated ones included.
    pub epsilon_max: f64,
    /// How the model is run on the records, in every step. Only head campaigns support trusted mode.
    #[serde(default)]
    pub mode: Mode,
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
    charges_of(store, source, steps.iter().map(TaskView::batch))
}

fn charges_of(
    store: &dyn Read,
    source: &str,
    batches: impl IntoIterator<Item = BatchId>,
) -> Result<Vec<Charged>, StoreError> {
    let filter = budgets::filter(store, source)?;
    let charged = |batch: BatchId| {
        let charge = filter.as_ref()?.charge(&charge_id(batch))?;
        Some(Charged {
            task: batch.task,
            rho: charge.rho,
            is_refunded: charge.state == ChargeState::Refunded,
        })
    };
    Ok(batches.into_iter().filter_map(charged).collect())
}

/// The sum of the charges that were not refunded.
#[must_use]
pub fn spent(charges: &[Charged]) -> Rho {
    let kept = charges.iter().filter(|charge| !charge.is_refunded);
    cost::sum(kept.map(|charge| charge.rho))
}

/// Runs every check of [`join`], and writes nothing.
pub(super) fn check(ctx: &Context<'_>, wish: &Enrolment) -> CommandResult {
    Ok(joinable(ctx, wish)?.map(|_| Reply::Recorded(Vec::new())))
}

/// The campaign, if this node can join it as wished; `None` if it already has.
fn joinable(
    ctx: &Context<'_>,
    wish: &Enrolment,
) -> Result<Result<Option<CampaignView>, CommandError>, StoreError> {
    let no = |code, message: String| Ok(Err(CommandError::new(code, message)));
    let Some(view) = ledger::campaign(&ctx.view, &wish.campaign)? else {
        let message = format!("campaign {} not found on this node", wish.campaign.short());
        return no("not-found", message);
    };
    let name = view.campaign.name().to_owned();
    if let Some(before) = enrolment(&ctx.view, &wish.campaign)? {
        if before == *wish {
            return Ok(Ok(None));
        }
        let message = format!(
            "you already joined '{name}' with dataset '{}' and a limit of epsilon {}, in {} mode; to leave, run `fieldmark \
             campaign leave {name}`",
            before.dataset,
            before.epsilon_max,
            before.mode.name()
        );
        return no("conflict", message);
    }
    let course = course::progress(&ctx.view, &view)?;
    let has_rounds_left = match course.stage {
        Stage::Gathering | Stage::Training => true,
        // Until there is a result, the last round may be repeated for a blob that is withheld.
        Stage::Comparing => course.result.is_none() && view.campaign.round.has_share_blobs(),
        Stage::Finished | Stage::Stopped => false,
    };
    if !has_rounds_left {
        let message = format!("the campaign '{name}' is already {}", course.stage.name());
        return no("refused", message);
    }
    if wish.mode == Mode::Trusted && view.campaign.head.is_none() {
        let message = format!(
            "'{name}' trains parameters inside its model, which is supported in isolated mode only; remove --trust-models"
        );
        return no("refused", message);
    }
    if let Err(error) = payable(ctx, &view, wish)? {
        return Ok(Err(error));
    }
    match own_log::silence(ctx)? {
        Some(why) => no("refused", why.to_owned()),
        None => Ok(Ok(Some(view))),
    }
}

/// Takes part in a campaign from now on.
pub(super) fn join(ctx: &mut Context<'_>, wish: &Enrolment) -> CommandResult {
    let view = match joinable(ctx, wish)? {
        Ok(Some(view)) => view,
        Ok(None) => return Ok(Ok(Reply::Joined)),
        Err(error) => return Ok(Err(error)),
    };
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
    let (name, round) = (view.campaign.name(), &view.campaign.round);
    let what = format!("agreed to report to every round of campaign '{name}', up to this epsilon in total");
    let entry = Entry::new(Action::ConsentGiven, what)
        .consent(audit::campaign_consent(&wish.campaign))
        .id(wish.campaign)
        .to(round.committee.iter().map(|seat| seat.identity))
        .dataset(&wish.dataset, "")
        .privacy(wish.epsilon_max, round.privacy.delta())
        .mode(wish.mode);
    ctx.audit(entry);
    Ok(Ok(Reply::Joined))
}

/// What a campaign costs, unless its noise breaks its promise or it does not fit its base release.
fn terms(store: &dyn Read, view: &CampaignView) -> Result<Result<Cost, String>, StoreError> {
    let base = view.campaign.base().map(|base| catalogue::release(store, &base));
    let base = base.transpose()?.flatten();
    let cost = match base.and_then(|base| cost::mismatch(&view.campaign, &base)) {
        Some(why) => Err(why),
        None => Cost::of(&view.campaign).map_err(|error| error.to_string()),
    };
    Ok(cost.map_err(|why| format!("invalid campaign parameters: {why}")))
}

/// Why nobody may report to a task that claims to belong to a campaign, with or without an enrolment.
pub(crate) fn refusal(store: &dyn Read, step: &TaskView) -> Result<Option<String>, StoreError> {
    let Some(training) = &step.task.training else {
        return Ok(None);
    };
    let view = ledger::campaign(store, &training.campaign)?;
    Ok(match view.filter(|view| course::follows(view, step)) {
        Some(view) => terms(store, &view)?.err(),
        None => Some("the task claims to belong to a campaign, but does not match it".to_owned()),
    })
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
    let data = match suited(ctx, &first, &wish.dataset, wish.mode)? {
        Ok(data) => data,
        Err(error) => return Ok(Err(error)),
    };
    let cost = match terms(&ctx.view, view)? {
        Ok(cost) => cost,
        Err(why) => return no("refused", why),
    };
    let needed = cost::epsilon(&view.campaign, cost.total());
    if needed > wish.epsilon_max {
        return no(
            "refused",
            format!(
                "the rounds and the comparison cost epsilon {:.2} per record, but your limit is {}; to accept this \
                 cost, join with --epsilon-max {:.1}",
                (needed * 100.0).ceil() / 100.0,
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

/// A step failed before its charge. If this node's step before did too, the cause is lasting, and the node leaves the campaign, so
/// that later rounds do not wait for it until their deadlines.
pub(crate) fn unable(ctx: &mut Context<'_>, failed: &Contribution, why: &str) -> Result<(), StoreError> {
    let Some(campaign) = failed.campaign else {
        return Ok(());
    };
    let is_earlier = |one: &Contribution| one.campaign == failed.campaign && one.window < failed.window;
    let earlier = contributions(&ctx.view)?.into_iter().filter(is_earlier);
    let before = earlier.max_by_key(|one| one.window);
    let is_lasting =
        before.is_some_and(|one| one.state == State::Failed && one.schedule == Schedule::default());
    if is_lasting && enrolment(&ctx.view, &campaign)?.is_some() {
        let _left = leave(ctx, &campaign)?;
        ctx.event(Event::Contribution {
            task: failed.task,
            state: "refused".to_owned(),
            detail: format!(
                "this node left campaign {} because two steps in a row failed; fix the cause and join again: {why}",
                campaign.short()
            ),
        });
    }
    Ok(())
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
    (dataset, allowed, mode): (&str, Option<f64>, Mode),
) -> Result<Result<(), String>, StoreError> {
    let now = epsilon_max(&ctx.view, &step.task)?;
    let (Some(most), Some(training)) = (
        allowed.into_iter().chain(now).reduce(f64::min),
        &step.task.training,
    ) else {
        return Ok(Ok(()));
    };
    let Some(view) = ledger::campaign(&ctx.view, &training.campaign)? else {
        return Ok(Err("the campaign's record is no longer valid".to_owned()));
    };
    if view.stopped.is_some() {
        return Ok(Err("the campaign was stopped by its author".to_owned()));
    }
    let steps = ledger::steps(&ctx.view, &view)?;
    if course::is_compared(&ctx.view, &steps)? {
        return Ok(Err("the campaign is finished".to_owned()));
    }
    let data = match suited(ctx, step, dataset, mode)? {
        Ok(data) => data,
        Err(error) => return Ok(Err(error.message)),
    };
    if let Err(error) = affordable(ctx, step, &data)? {
        return Ok(Err(error.message));
    }
    let cost = match terms(&ctx.view, &view)? {
        Ok(cost) => cost,
        Err(why) => return Ok(Err(why)),
    };
    // An author can take steps out of the ledger's view by revoking the key that signed them; their charges still count.
    let own = contributions(&ctx.view)?;
    let own = own.iter().filter(|one| one.campaign == Some(view.id));
    let batches = steps
        .iter()
        .map(TaskView::batch)
        .chain(own.map(Contribution::batch));
    let others: BTreeSet<BatchId> = batches.filter(|batch| batch.task != step.id).collect();
    let before = match budgets::closed(charges_of(&ctx.view, &data.source, others))? {
        Ok(charges) => spent(&charges),
        Err(error) => return Ok(Err(error.message)),
    };
    let next = match step.task.round().map(|_| params::check(&step.task)) {
        Some(Ok(rho)) => rho,
        Some(Err(error)) => return Ok(Err(error.to_string())),
        None => Rho::ZERO,
    };
    let needed = cost::epsilon(&view.campaign, cost::sum([before, next, cost.comparison]));
    Ok(if needed > most {
        Err(format!(
            "this step would raise the campaign's cost to epsilon {needed:.2} per record, but your limit is {most}: a \
             repeated round is charged again"
        ))
    } else {
        Ok(())
    })
}
