//! Feedback series: the operator's node opens their windows, and companies' nodes fill them with served requests.
//!
//! The operator's node signs the task of each window when it is time. It differs from the last one only in its number, its times
//! and, if the series follows releases, its releases. A company joins once. Its sampled requests are assigned to
//! windows at the join, and then as they are stored ([`crate::served::entry`]). When the labels have had their time, a window's members become final in
//! one durable write, before anything is measured. A window without requests is reported like any other, or a report would reveal
//! that there were some. A company that reports a dataset instead joins through [`crate::series::consent`].
//!
//! Layout in `Column::Served`: `b` ‖ batch → members; `b` ‖ batch ‖ `u` → the unlabelled requests of its label check;
//! `u` ‖ batch → the terms of their admission, if they are persons.

use fieldmark_api::challenges::Mode;
pub use fieldmark_api::feedback::Enrolment;
use fieldmark_api::persons::{DatasetPersons, Period};
use fieldmark_api::traffic_rate::TrafficRate;
use fieldmark_fl::budget::Filter;
use fieldmark_ledger::catalogue;
use fieldmark_ledger::tasks::{self, TaskView};
use fieldmark_protocol::aggregation::BatchId;
use fieldmark_protocol::id::ContentHash;
use fieldmark_protocol::machine::{Batch, Column, Read, StoreError};
pub use fieldmark_protocol::task::FIELD_SLICE;
use fieldmark_protocol::task::{Task, TaskKind};
use fieldmark_protocol::{RecordId, ServedId};
use fieldmark_results::Remedy;

use crate::kernel::context::{Checked, Context, not_found, or_refuse, refuse, refuse_with};
use crate::kernel::output::CommandError;
use crate::privacy::budgets::SourceBudget;
use crate::privacy::datasets::{Dataset, DatasetSketch};
use crate::privacy::persons::Population;
use crate::privacy::populations::Entering;
#[cfg(test)]
use crate::series::consent::skipped;
use crate::series::consent::{self, CONSENTS, Choice, Consent, Scope};
use crate::series::join::{Join, Joined};
use crate::series::{contributor, snapshots};
use crate::served::entry;
use crate::served::{self, view};
use crate::{aggregation::params, privacy::budgets, privacy::datasets};

mod following;
mod forecast;
mod history;
pub mod offers;
mod population;
mod series;
mod source;
mod versions;

pub(crate) use following::{agreed, with_new_releases};
pub use forecast::{RECORDS_DEFAULT, Traffic, forecast, records_allowed};
pub use history::{SETTLE_MS, due_at_ms, has_nothing_to_report};
pub use population::{excludes_persons, lacks_persons};
pub use series::{SERIES_BYTES_MAX, covers_until_ms, is_in, left_out, reports_at_ms};
pub(crate) use series::{Series, person_window, person_windows};
pub use versions::{
    IMPROVEMENT_EPSILON, VERSION_WINDOWS_DEFAULT, VersionObstacle, loop_budget, version_obstacles,
};
pub(crate) use versions::{result_name, version_window};

const MEMBERS: u8 = b'b';
const ADMITTED: u8 = b'u';
/// The start of the name of the dataset that stands for the traffic of a series.
const STAND_IN_PREFIX: &str = "served.";

/// The enrolments of this node.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn enrolments(store: &dyn Read) -> Result<Vec<Enrolment>, StoreError> {
    let all = CONSENTS.all(store)?;
    let mut found: Vec<Enrolment> = all.iter().filter_map(Consent::enrolment).cloned().collect();
    found.sort_by(|one, other| (one.operator, &one.name).cmp(&(other.operator, &other.name)));
    Ok(found)
}

/// This node's enrolment in the series of a task.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn enrolment(store: &dyn Read, view: &TaskView) -> Result<Option<Enrolment>, StoreError> {
    Ok(match view.task.kind() {
        TaskKind::Feedback(_) => consent::of_task(store, &view.id)?.and_then(|one| one.enrolment().cloned()),
        TaskKind::Challenge | TaskKind::Campaign(_) => None,
    })
}

/// Whether a report to a task with this dataset is one of served requests.
#[must_use]
pub fn is_served(task: &Task, dataset: &str) -> bool {
    task.scores_requests() && is_stand_in(dataset)
}

/// The name of the dataset that stands for the traffic of a series, and of its own source.
pub(super) fn stand_in_name(task: &Task) -> String {
    format!("{STAND_IN_PREFIX}{}", task.name)
}

pub(super) fn is_stand_in(dataset: &str) -> bool {
    dataset.starts_with(STAND_IN_PREFIX)
}

/// Whether this node has made its report for a window, of served requests or of a dataset.
pub(super) fn has_reported(store: &dyn Read, batch: BatchId) -> Result<bool, StoreError> {
    let own = contributor::kept(store, batch)?;
    Ok(own.is_some_and(|own| own.state != contributor::State::Failed) || members(store, batch)?.is_some())
}

/// Which served requests a company reports to a series, and which budget pays.
#[derive(Debug, Clone, Default)]
pub struct TrafficChoice {
    /// The budget for the served requests.
    pub budget: SourceBudget,
    /// Names of the models whose traffic is reported; empty for those of the series.
    pub traffic: Vec<String>,
    /// The population whose persons are charged. Default: the one that it had, or the node's only one.
    pub population: Option<String>,
    /// Count every request separately, even if it names a person.
    pub no_population: bool,
    /// Whether the stored requests without a person outnumber the persons, so that a population would leave most of them out.
    pub lacks_persons: bool,
    /// The period of a new population's budget.
    pub period: Option<Period>,
    /// The data source, or one of its datasets, whose records overlap with the requests. They then share its budget.
    pub source: Option<String>,
}

/// The predictions that entered a window, in the order in which they were served; nothing for a batch that is no
/// window, or that this node takes no part in.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn members(store: &dyn Read, batch: BatchId) -> Result<Option<Vec<ServedId>>, StoreError> {
    served::read(store, &served::key(MEMBERS, &[&batch.key()]))
}

/// The unlabelled requests that a window's label check compares with its members.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn unlabelled(store: &dyn Read, batch: BatchId) -> Result<Vec<ServedId>, StoreError> {
    Ok(served::read(store, &unlabelled_key(batch))?.unwrap_or_default())
}

fn unlabelled_key(batch: BatchId) -> Vec<u8> {
    served::key(MEMBERS, &[&batch.key(), b"u"])
}

/// Joins the series of a task, once everything that would refuse its windows has been checked.
pub(super) fn enrol(
    ctx: &mut Context<'_>,
    task: RecordId,
    join: &Join,
    joining: &TrafficChoice,
) -> Checked<Joined> {
    let Some(view) = tasks::task(&ctx.view, &task)? else {
        return not_found("task", task.short());
    };
    let name = &view.task.name;
    let enrolment = new_enrolment(ctx, &view, join.mode, joining)?;
    let Some(series) = Series::of(&view.task, &enrolment, None) else {
        let series = "challenge".into();
        let message = format!("'{name}' is not a feedback series");
        return refuse_with("invalid", message, Remedy::Join { series });
    };
    let Some((_, opens_at_ms)) = series.next(ctx.now) else {
        return refuse(
            "refused",
            format!("the series '{name}' has no further window for requests that are served now"),
        );
    };
    let scope = Scope::Feedback(Box::new(enrolment.clone()));
    let consent = Consent::of_join(&ctx.view, &view, join, scope)?;
    let stand_in = or_refuse!(charged_stand_in(ctx, &view, &enrolment, joining)?);
    let sketch = DatasetSketch::default();
    let entering = Entering {
        dataset: &stand_in,
        sketch: &sketch,
        budget: &joining.budget,
        period: joining.period,
        in_series: &std::collections::BTreeSet::new(),
    };
    let (filter, _) = match stand_in.persons {
        Some(_) => or_refuse!(entering.filter(&ctx.view)?),
        None if joining.period.is_some() => {
            return refuse("invalid", "only a population's budget has a period");
        }
        None => or_refuse!(budgets::of_source(&ctx.view, &stand_in.source, &joining.budget)?),
    };
    or_refuse!(joinable(ctx, &view, &consent, &filter)?);
    or_refuse!(join.check_open(&view.task));
    or_refuse!(source::affordable(ctx, &view, &stand_in, join)?);
    let stored_rate = or_refuse!(stored_rate(ctx, &view, &series, join)?);
    if !join.is_dry_run {
        or_refuse!(population::assign(ctx, &entering)?);
        or_refuse!(source::assign(ctx, &stand_in)?);
        or_refuse!(datasets::add(ctx, &stand_in, &sketch, &joining.budget)?);
        consent.give(ctx, &view.task);
        stored_rate.map_or(Ok(()), |rate| entry::stored::begin(ctx, &series, rate))?;
    }
    let period = Population::read(&ctx.view, &stand_in.source, ctx.confirmed_now())?
        .ok()
        .flatten();
    let period = period.map_or(joining.period, |population| population.period());
    let price = contributor::price_of(
        &stand_in.source,
        (&filter, period),
        contributor::with_time(&view, or_refuse!(contributor::cost(&view, false))),
    );
    Ok(Ok(Joined::Traffic {
        enrolment: Box::new(enrolment),
        opens_at_ms,
        price: Box::new(price),
    }))
}

/// The rate at which a join offers the stored requests; `None` for a repeated join. Request pools hold no ratings, so a series of
/// ratings gets none.
fn stored_rate(
    ctx: &Context<'_>,
    view: &TaskView,
    series: &Series,
    join: &Join,
) -> Checked<Option<TrafficRate>> {
    if view.task.reports_ratings() || enrolment(&ctx.view, view)?.is_some() {
        return Ok(Ok(None));
    }
    let rate = join.options.traffic_rate.unwrap_or_default();
    Ok(entry::stored::check_rate(&ctx.view, series, rate)?.map(|()| Some(rate)))
}

/// The dataset that stands for a series' traffic, with the population or source that pays for it.
fn charged_stand_in(
    ctx: &Context<'_>,
    view: &TaskView,
    enrolment: &Enrolment,
    joining: &TrafficChoice,
) -> Checked<Dataset> {
    let population = or_refuse!(population::choose(ctx, &view.task, enrolment, joining)?);
    let own = Dataset {
        no_population: enrolment.no_population,
        ..stand_in(view, &enrolment.dataset, population)
    };
    let own = or_refuse!(source::chosen(&ctx.view, own, joining.source.as_deref())?);
    Ok(snapshots::check_series(&ctx.view, &view.task, enrolment, &own.declaration())?.map(|()| own))
}

/// The enrolment that a join asks for. A repeated join keeps its start and, where it can, stays out of populations.
fn new_enrolment(
    ctx: &Context<'_>,
    view: &TaskView,
    mode: Mode,
    joining: &TrafficChoice,
) -> Result<Enrolment, StoreError> {
    let before = enrolment(&ctx.view, view)?;
    let stays_out = before.as_ref().is_some_and(|before| before.no_population)
        && joining.population.is_none()
        && !population::is_required(ctx, &view.task);
    let history_until_ms = match &before {
        Some(before) => before.history_until_ms,
        None => history::limit_on_joining(ctx, view)?,
    };
    Ok(Enrolment {
        history_until_ms,
        finds_persons: before.as_ref().is_none_or(|before| before.finds_persons),
        operator: view.author,
        name: view.task.name.clone(),
        release: (view.task.statistics.releases.first().copied()).unwrap_or(RecordId::new([0; 32])),
        dataset: stand_in_name(&view.task),
        since_ms: before.map_or(ctx.now, |before| before.since_ms),
        traffic: traffic(&ctx.view, &view.task, joining.traffic.clone())?,
        mode,
        task: Some(view.id),
        no_population: joining.no_population || stays_out,
    })
}

/// The names of the models whose traffic a series takes. Ratings belong to exactly the model that responded.
pub(super) fn traffic(store: &dyn Read, task: &Task, chosen: Vec<String>) -> Result<Vec<String>, StoreError> {
    let statistics = &task.statistics;
    if task.reports_ratings() {
        let external = statistics
            .extra
            .external
            .iter()
            .map(|model| model.name.trim_end_matches(":latest"));
        return Ok(external.map(str::to_owned).collect());
    }
    let mut names = chosen;
    if names.is_empty() {
        for id in &statistics.releases {
            names.extend(catalogue::release(store, id)?.map(|view| view.release.name));
        }
    }
    let versioned = statistics.extra.external.iter().map(|model| &model.name);
    names.extend(
        versioned
            .filter_map(|name| name.split('@').next())
            .map(str::to_owned),
    );
    names.sort_unstable();
    names.dedup();
    Ok(names)
}

/// Checks the owner's policy and budget against a series.
fn joinable(ctx: &Context<'_>, view: &TaskView, consent: &Consent, filter: &Filter) -> Checked<()> {
    let Choice { dataset, mode, .. } = &consent.choice;
    or_refuse!(contributor::may_report(ctx, consent, view, *mode, None)?);
    let own = enrolment(&ctx.view, view)?;
    let is_others = |other: &&Enrolment| other.dataset == *dataset && Some(*other) != own.as_ref();
    if let Some(other) = enrolments(&ctx.view)?.iter().find(is_others) {
        let operator = other.operator.short();
        let message =
            format!("this node already reports to a series of this name, by the operator {operator}");
        let series = "feedback".into();
        return refuse_with("conflict", message, Remedy::Leave { series });
    }
    let cost = filter.cost_under(
        params::relation(&view.task),
        contributor::with_time(view, or_refuse!(contributor::cost(view, false))),
    );
    if cost.is_ok_and(|cost| cost <= filter.limit()) {
        return Ok(Ok(()));
    }
    let message = format!(
        "a budget of epsilon {} at delta {:e} pays for no window of this series, which declares epsilon {} at delta {:e}",
        filter.epsilon().value(),
        filter.delta().value(),
        view.task.privacy.epsilon(),
        view.task.privacy.delta()
    );
    refuse_with("budget", message, Remedy::RaiseBudget { epsilon: None })
}

/// What the machines of datasets and budgets know of a release's served predictions.
#[must_use]
pub fn stand_in(view: &TaskView, name: &str, population: Option<String>) -> Dataset {
    Dataset {
        name: name.to_owned(),
        persons: population.is_some().then(DatasetPersons::default),
        source: population.unwrap_or_else(|| name.to_owned()),
        version: ContentHash::of(&[view.author.as_bytes().as_slice(), name.as_bytes()].concat()).to_string(),
        slices: view.task.statistics.slices.clone(),
        ..Dataset::default()
    }
}

/// Makes the members of a window final, in one durable write. They are the records of its report.
pub(super) fn finalise(ctx: &mut Context<'_>, window: &TaskView, dataset: &str, mode: Mode) -> Checked<()> {
    let refused = |message: &str| Ok(Err(CommandError::new("refused", message)));
    if ctx.shared.policy.keeping.inputs_max == 0 {
        return refused(
            "this node does not store served predictions (`serving.keep` is 0), so there is nothing to report",
        );
    }
    let (batch, mut writes) = (window.batch(), Batch::new());
    let (persons, admitted) = (
        person_window(&ctx.view, window, dataset)?,
        served::key(ADMITTED, &[&batch.key()]),
    );
    let space = persons.as_ref().map(entry::PersonWindows::space);
    if members(&ctx.view, batch)?.is_some() {
        if served::read::<String>(&ctx.view, &admitted)? != space {
            return refused(
                "the requests of this window were chosen before the series was joined on its present terms",
            );
        }
    } else {
        if let Some(space) = &space {
            served::write(&mut writes, admitted, space);
        }
        let chosen = entry::finalise(ctx, space.as_deref().unwrap_or(dataset), &window.task, mode)?;
        let Some(chosen) = chosen else {
            return refused("the same window was created twice");
        };
        let unlabelled = population::reportable(&ctx.view, dataset, chosen.unlabelled)?;
        if !unlabelled.is_empty() {
            served::write(&mut writes, unlabelled_key(batch), &unlabelled);
        }
        let chosen = population::reportable(&ctx.view, dataset, chosen.records)?;
        for id in &chosen {
            writes.put(Column::Served, view::entered_key(id), batch.key());
        }
        served::write(&mut writes, served::key(MEMBERS, &[&batch.key()]), &chosen);
        ctx.persist(writes);
    }
    Ok(Ok(()))
}

#[cfg(test)]
pub(super) mod tests;
