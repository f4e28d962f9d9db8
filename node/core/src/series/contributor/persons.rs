//! On which terms the persons of a population are admitted to a task, and which of them a report draws.
//!
//! A challenge's window has one admission, and a campaign one for all its steps. In isolated mode it is made with the charge. In
//! trusted mode it is held first, because the records are scored before the charge. Feedback windows admit their persons as
//! requests arrive ([`crate::served::entry`]).

use std::collections::BTreeSet;

use fieldmark_api::challenges::Mode;
use fieldmark_fl::budget::Filter;
use fieldmark_fl::cast::to_u64;
use fieldmark_fl::privacy::thinning;
use fieldmark_ledger::campaigns as ledger;
use fieldmark_ledger::series::Series;
use fieldmark_ledger::tasks::{self, TaskView};
use fieldmark_protocol::id::ContentHash;
use fieldmark_protocol::machine::{Batch, Read, StoreError};
use fieldmark_protocol::task::{Task, TaskKind};
use fieldmark_protocol::{PersonId, RecordId};

use super::admission::admissible;
use super::{charge_id, cost, with_time};
use crate::kernel::context::{Checked, CommandResult, Context, invalid, or_refuse, refuse};
use crate::kernel::output::{CommandError, Reply};
use crate::privacy::budgets;
use crate::privacy::datasets::{self, Declaration};
use crate::privacy::persons::{Population, Terms};
use crate::series::campaigns::Cost;
use crate::series::consent::Consent;
use crate::series::{feedback, restore};

/// How long a campaign's cost is held for a join that is still computing its features.
const JOINING_MS: u64 = 7 * 24 * 3_600_000;

/// Which persons or records a task takes if there are too many: those with the smallest draws, or in a thinned campaign those below a
/// fixed draw.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Sample {
    /// The Task record or, so that all steps have the same sample, the Campaign record.
    pub scope: RecordId,
    /// How many are taken at most.
    pub size: u32,
    /// Whether it is a campaign's, which thins a dataset with a stated bound.
    pub is_campaign: bool,
}

impl Sample {
    /// The sample of the campaign in the record `scope`, whose `records_max` is `size`.
    #[must_use]
    pub const fn of_campaign(scope: RecordId, size: u32) -> Self {
        Self {
            scope,
            size,
            is_campaign: true,
        }
    }

    /// The sample of the task in the record `id`, which may be a Campaign record.
    ///
    /// # Errors
    /// [`StoreError`] when the store fails or is damaged.
    pub fn of(store: &dyn Read, id: RecordId, task: &Task) -> Result<Self, StoreError> {
        let campaign = ledger::of_step(store, task)?;
        let (scope, task) = campaign
            .as_ref()
            .map_or((id, task), |view| (view.id, &view.campaign.round));
        Ok(Self {
            scope,
            size: task.statistics.records_max,
            is_campaign: match task.kind() {
                TaskKind::Campaign(_) => true,
                TaskKind::Challenge | TaskKind::Feedback(_) => false,
            },
        })
    }

    /// If the dataset is thinned, the draw below which a person or record is kept. It follows from the owner's stated bound, and never
    /// from a count.
    #[must_use]
    pub fn threshold(&self, data: &Declaration) -> Option<u64> {
        let rate = thinning::rate(self.size, data.stated_max.filter(|_| self.is_campaign)?)?;
        Some(to_u64(rate * u64::MAX as f64))
    }

    /// Whether one person or record of the dataset can displace another, which costs more.
    #[must_use]
    pub fn displaces(&self, data: &Declaration) -> bool {
        data.exceeds(self.size) && self.threshold(data).is_none()
    }

    /// A person's draw. Nobody else can predict it, because a person is a keyed hash.
    #[must_use]
    pub fn draw(&self, person: &PersonId) -> u64 {
        let hash = blake3::keyed_hash(self.scope.as_bytes(), person.as_bytes());
        hash.as_bytes()
            .first_chunk()
            .copied()
            .map_or(0, u64::from_be_bytes)
    }

    /// The key of its admission with this version of a dataset.
    #[must_use]
    pub fn key(&self, data: &Declaration) -> ContentHash {
        let size = self.displaces(data);
        ContentHash::of(
            format!(
                "{} {} {} {size} {}",
                self.scope, data.name, data.version, data.reading
            )
            .as_bytes(),
        )
    }
}

/// The terms on which a dataset's persons are admitted to the task or the campaign in the record `id`.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged. The inner error is for an unknown or invalid task.
pub fn terms(
    store: &dyn Read,
    population: &Population,
    (id, data): (RecordId, &Declaration),
    now: u64,
) -> Checked<Terms> {
    let view = tasks::task(store, &id)?;
    let campaign_id = view.as_ref().and_then(|view| view.task.campaign_id());
    let campaign = ledger::campaign(store, &campaign_id.unwrap_or(id))?;
    let (sample, series, hold, until_ms) = match (&campaign, &view) {
        (Some(campaign), step) => {
            let sample = Sample::of(store, campaign.id, &campaign.campaign.round)?;
            let (series, is_sampled) = (ContentHash::new(*campaign.id.as_bytes()), sample.displaces(data));
            let whole = or_refuse!(Cost::for_contributor(&campaign.campaign, is_sampled).map_err(invalid));
            let own = or_refuse!(step.as_ref().map(|step| cost(step, is_sampled)).transpose());
            let rest = whole.total().saturating_sub(population.charged(&series));
            // The rounds of an earlier admission do not cover the comparison for this one.
            let rest = rest.max(whole.comparison);
            let until_ms = if step.is_some() {
                u64::MAX
            } else {
                now.saturating_add(JOINING_MS)
            };
            (sample, series, own.map_or(rest, |own| rest.max(own)), until_ms)
        }
        (None, Some(view)) => {
            let sample = Sample::of(store, id, &view.task)?;
            let series = Series::of(store, &id)?.map_or(id, |series| series.id);
            let report = or_refuse!(cost(view, sample.displaces(data)));
            let hold = with_time(view, report).min(population.filter.limit()).max(report);
            (
                sample,
                limited_together(series, &view.task),
                hold,
                view.task.closes_at_ms,
            )
        }
        (None, None) => return refuse("not-found", format!("task {} not found on this node", id.short())),
    };
    Ok(Ok(Terms {
        key: sample.key(data),
        scope: Some(sample.scope),
        series,
        windows_max: view
            .filter(|_| campaign.is_none())
            .and_then(|view| view.task.windows_per_person()),
        at_ms: now,
        hold,
        until_ms,
    }))
}

/// The key of the windows that `windows_per_person` limits together. A dataset enters a feedback series anew for each set of releases.
fn limited_together(series: RecordId, task: &Task) -> ContentHash {
    let releases = match task.kind() {
        TaskKind::Feedback(_) => BTreeSet::from_iter(&task.statistics.releases),
        TaskKind::Challenge | TaskKind::Campaign(_) => return ContentHash::new(*series.as_bytes()),
    };
    let ids = std::iter::once(&series).chain(releases);
    ContentHash::of(&Vec::from_iter(ids.flat_map(|id| *id.as_bytes())))
}

/// The terms of a task, a step or a feedback window.
pub(in crate::series) fn terms_of(
    ctx: &Context<'_>,
    population: &Population,
    view: &TaskView,
    data: &Declaration,
) -> Checked<Terms> {
    let window = feedback::is_served(&view.task, &data.name)
        .then(|| feedback::person_window(&ctx.view, view, &data.name));
    match window.transpose()?.flatten() {
        Some(window) => Ok(Ok(window.terms(view.task.closes_at_ms))),
        None => terms(&ctx.view, population, (view.id, data), ctx.now),
    }
}

/// Trusted mode: holds the cost of a challenge's window or of a campaign, so that persons can be admitted before they are scored.
/// Replies with the number of the admission.
pub(crate) fn hold(ctx: &mut Context<'_>, id: RecordId, dataset: &str) -> CommandResult {
    or_refuse!(restore::reconciled(&ctx.view)?);
    if let Some(view) = tasks::task(&ctx.view, &id)? {
        or_refuse!(super::supports(&view.task, Mode::Trusted));
        let consent = Consent::single(&ctx.view, &view, dataset, Mode::Trusted)?.previewed(true);
        or_refuse!(admissible(ctx, &consent, (&view, dataset), Mode::Trusted)?);
    }
    let data = datasets::declared(&ctx.view, dataset)?;
    let data =
        or_refuse!(data.ok_or_else(|| CommandError::not_found(format!("dataset '{dataset}' not found"))));
    let mut population = or_refuse!(Population::named(&ctx.view, &data.source, ctx.confirmed_now())?);
    let terms = or_refuse!(terms(&ctx.view, &population, (id, &data), ctx.now)?);
    let number = or_refuse!(population.hold(&terms));
    ctx.write(|writes| population.save(writes));
    Ok(Ok(Reply::of(number)))
}

/// Adds the writes that make the persons of an admission pay for a task, given the filter with its charge. Returns its number.
pub(super) fn pay(
    ctx: &Context<'_>,
    writes: &mut Batch,
    (view, data): (&TaskView, &Declaration),
    reserved: Filter,
    time_charge: Option<ContentHash>,
) -> Checked<u32> {
    let mut population = or_refuse!(Population::named(&ctx.view, &data.source, ctx.confirmed_now())?);
    let terms = or_refuse!(terms_of(ctx, &population, view, data)?);
    if feedback::is_served(&view.task, &data.name)
        && population.find(&terms.key).is_some_and(|(_, is_held)| !is_held)
    {
        return refuse(
            "budget",
            "the hold on the budgets of this window's persons has lapsed",
        );
    }
    let number = or_refuse!(population.hold(&terms));
    let is_step = match view.task.kind() {
        TaskKind::Campaign(_) => true,
        TaskKind::Challenge | TaskKind::Feedback(_) => false,
    };
    if let Some(id) = time_charge {
        population.add_time_charge(number, id);
    }
    or_refuse!(population.pay((number, is_step), charge_id(view.batch()), reserved));
    population.save(writes);
    Ok(Ok(number))
}

/// Keeps a campaign's holds in every population until a time: for ever while this node takes part, and not at all afterwards.
pub(in crate::series) fn hold_campaign(
    ctx: &mut Context<'_>,
    campaign: RecordId,
    until_ms: u64,
) -> Result<(), StoreError> {
    for (name, _) in budgets::readable_filters(&ctx.view)? {
        if let Ok(Some(mut population)) = Population::read(&ctx.view, &name, ctx.confirmed_now())? {
            population.hold_until(&ContentHash::new(*campaign.as_bytes()), until_ms);
            ctx.write(|writes| population.save(writes));
        }
    }
    Ok(())
}
