//! A company in a campaign: it joins once, and its node takes part in every step until the ε that its owner allowed is used.

use std::collections::BTreeMap;

use fieldmark_api::challenges::Mode;
use fieldmark_api::consents::TrustBasis;
use fieldmark_api::joins::sufficient_limit;
use fieldmark_fl::budget::ChargeState;
use fieldmark_fl::privacy::Rho;
use fieldmark_ledger::campaigns::{self as ledger, CampaignView};
use fieldmark_ledger::catalogue;
use fieldmark_ledger::tasks::TaskView;
use fieldmark_protocol::campaign::Participation;
use fieldmark_protocol::machine::{Read, StoreError};
use fieldmark_protocol::task::Task;
use fieldmark_protocol::{Kind, RecordId};
use fieldmark_results::Remedy;
use serde::{Deserialize, Serialize};

use super::cost::{self, Cost};
use crate::aggregation::course::{self, Stage};
use crate::aggregation::params;
use crate::kernel::author::{self, Signer};
use crate::kernel::context::{Checked, CommandResult, Context, not_found, or_refuse, refuse, refuse_with};
use crate::kernel::output::{CommandError, Event};
use crate::kernel::own_log;
use crate::privacy::datasets::{self, Declaration};
use crate::privacy::{budgets, sharing};
use crate::series::consent::{CONSENTS, Consent, Scope};
use crate::series::contributor::{Contribution, Schedule, State, charge_id, contributions, offered, suited};
use crate::series::join::{Join, Joined};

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
    /// Whether trusted mode rests on `models_by` in the trust policy, and ends with that trust.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub vendor_trust: bool,
    /// What the labels mean in every step.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub label_map: BTreeMap<String, String>,
}

/// This node's part in a campaign, if it takes part.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn enrolment(store: &dyn Read, campaign: &RecordId) -> Result<Option<Enrolment>, StoreError> {
    let consent = CONSENTS.get(store, campaign.as_bytes())?.filter(Consent::follows);
    Ok(consent.map(|Consent { choice, .. }| Enrolment {
        campaign: *campaign,
        dataset: choice.dataset,
        epsilon_max: choice.epsilon_max.unwrap_or(0.0),
        mode: choice.mode,
        vendor_trust: choice.basis == Some(TrustBasis::Vendors),
        label_map: choice.label_map,
    }))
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

/// What a data source was charged for the steps of a campaign. A noisy send time follows the report of its step.
///
/// # Errors
/// [`StoreError`] when the store fails, or the budget cannot be read.
pub fn charges(store: &dyn Read, source: &str, steps: &[TaskView]) -> Result<Vec<Charged>, StoreError> {
    let filter = budgets::filter(store, source)?;
    let charged = |step: &TaskView, id: &[u8; 32]| {
        let charge = filter.as_ref()?.charge(id)?;
        Some(Charged {
            task: step.id,
            rho: charge.rho,
            is_refunded: charge.state == ChargeState::Refunded,
        })
    };
    let mut charges = Vec::new();
    for step in steps {
        charges.extend(charged(step, &charge_id(step.batch())));
        let time = crate::series::contributor::kept(store, step.batch())?.and_then(|own| own.time_charge);
        charges.extend(time.and_then(|id| charged(step, id.as_bytes())));
    }
    Ok(charges)
}

/// The sum of the charges that were not refunded.
#[must_use]
pub fn spent(charges: &[Charged]) -> Rho {
    let kept = charges.iter().filter(|charge| !charge.is_refunded);
    cost::sum(kept.map(|charge| charge.rho))
}

/// Takes part in a campaign from now on. A dry run makes every check, and writes nothing.
pub(in crate::series) fn join(ctx: &mut Context<'_>, campaign: RecordId, join: &Join) -> Checked<Joined> {
    let Some(view) = ledger::campaign(&ctx.view, &campaign)? else {
        return not_found("campaign", campaign.short());
    };
    let name = view.campaign.name().to_owned();
    // If no model runs, there is none to trust.
    let mode = if view.campaign.runs_model() {
        join.mode
    } else {
        Mode::Isolated
    };
    let join = &Join { mode, ..join.clone() };
    if let Some(before) = enrolment(&ctx.view, &campaign)?.filter(|_| !join.is_unchosen()) {
        return join_again(ctx, &view, &before, join);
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
        return refuse("refused", message);
    }
    if mode == Mode::Trusted && !view.campaign.kind().splits_once() {
        let message =
            format!("'{name}' trains parameters inside its model, which is supported in isolated mode only");
        return refuse_with("refused", message, Remedy::IsolatedMode);
    }
    let first = as_task(&view);
    let consent = Consent::of_join(&ctx.view, &first, join, Scope::Campaign)?;
    if join.is_unchosen() {
        return offered(ctx, consent, &first, mode, join);
    }
    or_refuse!(joinable(ctx, &view, join, (&consent, &first))?);
    or_refuse!(join.check_open(&first.task));
    if let Some(error) = own_log::silence(ctx)? {
        return Ok(Err(error));
    }
    if !join.is_dry_run {
        or_refuse!(announce(ctx, view.id, false)?);
        consent.give(ctx, &first.task);
    }
    Ok(Ok(Joined::Accepted))
}

/// Accepts a repeated join if it makes the same choice.
fn join_again(
    ctx: &mut Context<'_>,
    view: &CampaignView,
    before: &Enrolment,
    join: &Join,
) -> Checked<Joined> {
    let has_same_map = before.label_map == join.label_map;
    let is_same = before.dataset == join.dataset() && Some(before.epsilon_max) == join.limit;
    if has_same_map && is_same && before.mode == join.mode {
        // An explicit choice replaces the trust in the vendor, but never the reverse.
        if before.vendor_trust
            && !join.vendor_trust
            && !join.is_dry_run
            && let Some(mut consent) = CONSENTS.get(&ctx.view, view.id.as_bytes())?
        {
            consent.choice.basis = Some(TrustBasis::Explicit);
            consent.give(ctx, &view.campaign.round);
        }
        return Ok(Ok(Joined::Accepted));
    }
    let message = format!(
        "you already joined '{}' with dataset '{}' and a limit of epsilon {}, in {} mode{}",
        view.campaign.name(),
        before.dataset,
        before.epsilon_max,
        before.mode.name(),
        if has_same_map {
            ""
        } else {
            ", with another label map"
        }
    );
    let series = "campaign".into();
    refuse_with("conflict", message, Remedy::Leave { series })
}

/// The terms of a campaign as a task.
pub(in crate::series) fn as_task(view: &CampaignView) -> TaskView {
    TaskView {
        id: view.id,
        author: view.author,
        author_name: None,
        log: view.author,
        task: view.campaign.round.clone(),
        created_at_ms: view.created_at_ms,
        author_equivocated: false,
    }
}

/// Signs that this identity joins or leaves a campaign.
pub(crate) fn announce(ctx: &mut Context<'_>, campaign: RecordId, leaves: bool) -> CommandResult {
    let payload = Participation {
        campaign,
        leaves,
        returns_in: 0,
    }
    .encode();
    author::append(ctx, Signer::Identity, Kind::Participation, payload).map(author::recorded)
}

/// This node takes part in a step. If it missed the one before, the author has stopped waiting for it, so it signs that it is back.
pub(crate) fn returned(ctx: &mut Context<'_>, step: &Task) -> Result<(), StoreError> {
    let Some(campaign) = step.campaign_id().filter(|_| step.window > 0) else {
        return Ok(());
    };
    // A report enters the outbox when scoring ends, which depends on the records. Only its upload is public.
    let has_reported = |one: &Contribution| {
        (one.campaign, one.window.saturating_add(1)) == (Some(campaign), step.window)
            && matches!(one.state, State::Uploaded { .. } | State::Counted)
    };
    if contributions(&ctx.view)?.iter().any(has_reported) {
        return Ok(());
    }
    let payload = Participation {
        campaign,
        leaves: false,
        returns_in: step.window,
    }
    .encode();
    author::say(ctx, Signer::Identity, Kind::Participation, payload)
}

/// What a campaign costs, unless its noise breaks its promise or it does not fit its base release.
fn terms(store: &dyn Read, view: &CampaignView, is_sampled: bool) -> Checked<Cost> {
    let base = view.campaign.base().map(|base| catalogue::release(store, &base));
    let base = base.transpose()?.flatten();
    let cost = match base.and_then(|base| cost::mismatch(&view.campaign, &base)) {
        Some(why) => Err(why),
        None => Cost::for_contributor(&view.campaign, is_sampled).map_err(|error| error.to_string()),
    };
    Ok(cost.map_err(|why| CommandError::new("refused", format!("invalid campaign parameters: {why}"))))
}

/// The cost of the comparison or selection that follows this step, or why nobody may report to it. Zero outside campaigns.
pub(crate) fn reserve(store: &dyn Read, step: &TaskView, is_sampled: bool) -> Checked<Rho> {
    let Some(id) = step.task.campaign_id() else {
        return Ok(Ok(Rho::ZERO));
    };
    let view = ledger::campaign(store, &id)?;
    let why = match view.filter(|view| course::follows(view, step)) {
        Some(_) if is_over(store, &step.task)? => "the campaign is finished",
        Some(view) => {
            let cost = or_refuse!(terms(store, &view, is_sampled)?);
            return Ok(Ok(if step.task.reads_held_out() {
                Rho::ZERO
            } else {
                cost.comparison
            }));
        }
        None => "the task claims to belong to a campaign, but does not match it",
    };
    Ok(Err(CommandError::new("refused", why)))
}

/// Whether the campaign of a step is stopped or finished.
pub(crate) fn is_over(store: &dyn Read, step: &Task) -> Result<bool, StoreError> {
    let Some(view) = ledger::of_step(store, step)? else {
        return Ok(false);
    };
    Ok(view.stopped.is_some() || course::final_step(store, &view, &ledger::steps(store, &view)?)?.is_some())
}

/// Whether the dataset suits the first step, and the whole campaign can be paid.
fn joinable(
    ctx: &Context<'_>,
    view: &CampaignView,
    join: &Join,
    (consent, first): (&Consent, &TaskView),
) -> Checked<()> {
    let refusal = match suited(ctx, consent, first)? {
        Ok(data) => return payable(ctx, view, join, &data),
        Err(refusal) => refusal,
    };
    // In a sample, the first round alone can exceed the limit. A limit that covers only that would be refused again.
    let data = datasets::declared(&ctx.view, join.dataset())?;
    if let Some(data) = data.filter(|data| refusal.code == "budget" && cost::is_sampled(&view.campaign, data))
        && let Err(mut whole) = payable(ctx, view, join, &data)?
    {
        whole.code = refusal.code;
        return Ok(Err(whole));
    }
    Ok(Err(refusal))
}

/// Whether the owner's limit and the source's budget are enough for the whole campaign.
fn payable(ctx: &Context<'_>, view: &CampaignView, join: &Join, data: &Declaration) -> Checked<()> {
    let limit = join.limit.unwrap_or(0.0);
    let is_sampled = cost::is_sampled(&view.campaign, data);
    let (mut cost, source) = (or_refuse!(terms(&ctx.view, view, is_sampled)?), &data.source);
    cost.is_parallel = cost::is_parallel(&view.campaign, data, join.mode);
    let needed = cost::epsilon(&view.campaign, cost.total());
    let relation = params::relation(&view.campaign.round);
    let charged = budgets::charged(&ctx.view, source, *view.id.as_bytes(), relation, cost.total())?;
    if needed > limit {
        let message = format!(
            "{} epsilon {:.2} per {}{}, but your limit is {limit}",
            if cost.comparison == Rho::ZERO || view.campaign.kind().is_improvement() {
                "the campaign costs"
            } else {
                "the rounds and the comparison cost"
            },
            (needed * 100.0).ceil() / 100.0,
            if data.has_persons { "person" } else { "record" },
            if is_sampled {
                " for a sample of this dataset, which exceeds records_max"
            } else if view.campaign.kind().splits_once() && !cost.is_parallel {
                " for images in isolated mode, because the campaign states no pixels_max"
            } else {
                ""
            }
        );
        if is_sampled && charged.is_err() {
            let message = format!("{message}, and the privacy budget cannot pay that either");
            return refuse_with("refused", message, Remedy::SeeBudgets);
        }
        let epsilon = Some(format!("{:.1}", sufficient_limit(needed)));
        return refuse_with("refused", message, Remedy::RaiseBudget { epsilon });
    }
    let Err(mut refusal) = charged else {
        return Ok(Ok(()));
    };
    if view.campaign.kind().is_improvement()
        && cost.is_parallel
        && let Ok(Some(filter)) = budgets::filter(&ctx.view, source)
        && let Ok(filter) = sharing::with_traffic(&ctx.view, source, filter)?
        && filter.remaining() < cost.total()
    {
        let affordable = (cost::epsilon(&view.campaign, filter.remaining()) * 10.0).floor() / 10.0;
        if affordable > 0.0 {
            refusal.message = format!(
                "ask the operator for a campaign with an epsilon of at most {affordable}, because this one is too costly for {}",
                refusal.message
            );
        }
    }
    Ok(Err(refusal))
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
    let consent = CONSENTS.get(&ctx.view, campaign.as_bytes())?;
    if let Some(mut consent) = consent.filter(|one| is_lasting && one.follows()) {
        consent.end(ctx)?;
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
