//! Which budgets a join links: those of a dataset and of the traffic of the same model, in either order of their joins.
//!
//! Only signed tasks, model names and the owner's commands decide that. If matching rows did, one row could stop a series.
//! `privacy/sharing.rs` stores the links, and checks every charge against them.

use std::collections::{BTreeMap, BTreeSet};

use fieldmark_api::budgets::SharedBudget;
use fieldmark_api::challenges::Mode;
use fieldmark_fl::budget::Filter;
use fieldmark_fl::privacy::Rho;
use fieldmark_ledger::campaigns as ledger;
use fieldmark_ledger::tasks::{self, TaskView};
use fieldmark_protocol::RecordId;
use fieldmark_protocol::machine::{Batch, Read, StoreError};
use fieldmark_results::Remedy;

use super::consent::{self, CONSENTS, Consent};
use super::contributor::{self, Payer, State};
use super::join::{Join, Joined, Source, Target};
use super::{campaigns, feedback, snapshots};
use crate::kernel::context::{Checked, or_refuse, refuse_with};
use crate::privacy::datasets::{self, Declaration};
use crate::privacy::sharing::{self, Link, Pair};
use crate::privacy::{budgets, generations, populations};

/// The budgets that a join shares, given the reply to its dry run. There are none if they cannot be read, which refuses the join.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn shared_budgets(
    store: &dyn Read,
    join: &Join,
    joined: &Joined,
) -> Result<Vec<SharedBudget>, StoreError> {
    let Ok(Some(sharing)) = Sharing::of(store, join)? else {
        return Ok(Vec::new());
    };
    let shown = |total: Total| SharedBudget {
        epsilon_limit: total.filter.epsilon().value(),
        part_left: total.filter.limit().saturating_sub(total.both()).value() / total.filter.limit().value(),
        source: total.pair.dataset,
        traffic: total.pair.traffic,
    };
    let totals = sharing.totals(store, joined)?.unwrap_or_default();
    Ok(totals.into_iter().map(shown).collect())
}

/// The pairs of sources that a join concerns. It is planned before the join replaces the consent to its series.
#[derive(Clone)]
pub(super) struct Sharing<'a> {
    join: &'a Join,
    /// The window, or the template of a campaign's rounds.
    view: TaskView,
    /// The dataset, or what stands for the traffic in a source of its own.
    data: Declaration,
    /// The filter that the dataset's source would get, if it has none yet.
    new_filter: Option<Filter>,
    /// Each with its stored link.
    pub(super) pairs: BTreeMap<Pair, Option<Link>>,
    /// The pairs with a snapshot of their traffic, which no statement separates.
    required: BTreeSet<Pair>,
    /// In the join of a dataset, the traffic of its models that is charged to persons.
    with_persons: BTreeSet<String>,
}

/// What a pair has spent and has agreed to spend, with this join.
struct Total {
    pair: Pair,
    /// That of the dataset's source.
    filter: Filter,
    dataset: Rho,
    traffic: Rho,
}

impl Total {
    fn both(&self) -> Rho {
        self.dataset.saturating_add(self.traffic)
    }
}

impl<'a> Sharing<'a> {
    /// `None` if the join concerns no pair.
    pub(super) fn of(store: &dyn Read, join: &'a Join) -> Checked<Option<Self>> {
        let Some(view) = target(store, join.target)? else {
            return Ok(Ok(None));
        };
        let data = match &join.source {
            Source::Unchosen => None,
            Source::Dataset(name) | Source::Renewal(name) => datasets::declared(store, name)?,
            Source::Assumed(assumed) => Some(assumed.dataset.declaration()),
            Source::Traffic(_) => {
                Some(feedback::stand_in(&view, &feedback::stand_in_name(&view.task), None).declaration())
            }
        };
        if let Some(data) = &data {
            or_refuse!(snapshots::check_dataset(
                store,
                data,
                join.options.distinct_traffic
            )?);
        }
        let Some(data) = data.filter(|data| !data.has_persons) else {
            return Ok(Ok(None));
        };
        let mut sharing = Self {
            join,
            view,
            data,
            new_filter: None,
            pairs: BTreeMap::new(),
            required: BTreeSet::new(),
            with_persons: BTreeSet::new(),
        };
        if let Source::Assumed(assumed) = &join.source
            && let Ok((filter, false)) = budgets::of_source(store, &sharing.data.source, &assumed.budget)?
        {
            sharing.new_filter = Some(filter);
        }
        or_refuse!(sharing.find_pairs(store)?);
        Ok(Ok((!sharing.pairs.is_empty()).then_some(sharing)))
    }

    /// Moves the pairs that no statement separates to a copy, if there are any.
    pub(super) fn split_required(&mut self) -> Option<Self> {
        let mut copy = self.clone();
        copy.pairs.retain(|pair, _| self.required.contains(pair));
        self.pairs.retain(|pair, _| !copy.pairs.contains_key(pair));
        (!copy.pairs.is_empty()).then_some(copy)
    }

    /// The new links, unless a shared budget cannot pay for the join whose dry run gave `joined`.
    pub(super) fn checked(&self, store: &dyn Read, joined: &Joined) -> Checked<Batch> {
        or_refuse!(self.have_one_unit(store, joined)?);
        let mut writes = Batch::new();
        for total in or_refuse!(self.totals(store, joined)?) {
            let Total { pair, filter, .. } = &total;
            if self.is_traffic() && total.traffic > or_refuse!(sharing::spent(store, &pair.traffic)?) {
                or_refuse!(populations::takes_records(store, &pair.dataset)?);
            }
            if total.dataset.min(total.traffic) > Rho::ZERO && total.both() > filter.limit() {
                let is_new = self.new_filter.is_some() && pair.dataset == self.data.source;
                return Ok(Err(pair.refusal(filter, total.both(), is_new)));
            }
            pair.set(&mut writes, Some(Link::Shared));
        }
        Ok(Ok(writes))
    }

    /// Refuses a pair of which only the traffic has persons. No budget covers both, so a row that is in both would get two.
    fn have_one_unit(&self, store: &dyn Read, joined: &Joined) -> Checked<()> {
        let is_per_person = matches!(joined, Joined::Traffic { price, .. } if price.per_person);
        let mut mixed = None;
        for (pair, link) in &self.pairs {
            if *link != Some(Link::Distinct)
                && (is_per_person || self.with_persons.contains(&pair.traffic))
                && populations::takes_records(store, &pair.dataset)?.is_ok()
            {
                mixed = Some(pair);
            }
        }
        let Some(pair) = mixed else {
            return Ok(Ok(()));
        };
        if self.only_confirms(store, &consent::of_series(store, &self.view.id)?)? {
            return Ok(Ok(()));
        }
        let message = format!(
            "the traffic '{}' is charged to persons and data source '{}' has none, so a row that is in both would get two budgets; \
             name the persons in both, or in neither",
            pair.traffic, pair.dataset
        );
        refuse_with("refused", message, Remedy::SeparateTraffic { epsilon: None })
    }

    const fn is_traffic(&self) -> bool {
        matches!(self.join.source, Source::Traffic(_))
    }

    /// Finds the links that its sources have, and the sources of the other kind that report on one of its models.
    fn find_pairs(&mut self, store: &dyn Read) -> Checked<()> {
        let is_traffic = self.is_traffic();
        let mut models = feedback::traffic(store, &self.view.task, Vec::new())?;
        if let Source::Traffic(chosen) = &self.join.source {
            models.extend(chosen.traffic.iter().cloned());
        }
        let mut partners = partners(store, &models, !is_traffic)?;
        if !is_traffic {
            self.with_persons = traffic_with_persons(store, &models)?;
            partners.extend(self.with_persons.iter().cloned());
        }
        self.required = match is_traffic {
            true => snapshots::links_of_series(store, &self.data, &models)?,
            false => snapshots::links_of_dataset(store, &self.data)?,
        };
        let links = sharing::links(store)?;
        if partners.is_empty() && links.is_empty() && self.required.is_empty() {
            return Ok(Ok(()));
        }
        let own = BTreeSet::from([self.data.source.clone()]);
        let (datasets, traffic) = match is_traffic {
            true => (or_refuse!(with_generations(store, partners)?), own),
            false => (or_refuse!(with_generations(store, own)?), partners),
        };
        for dataset in &datasets {
            let others = traffic.iter().filter(|source| *source != dataset);
            self.pairs
                .extend(others.map(|source| (Pair::new(dataset, source), None)));
        }
        for (pair, link) in links {
            let is_own = match is_traffic {
                true => traffic.contains(&pair.traffic),
                false => datasets.contains(&pair.dataset),
            };
            if is_own {
                self.pairs.insert(pair, Some(link));
            }
        }
        for pair in &self.required {
            let link = self.pairs.entry(pair.clone()).or_default();
            link.take_if(|link| *link == Link::Distinct);
        }
        Ok(Ok(()))
    }

    /// The totals of the pairs that share a budget after this join.
    fn totals(&self, store: &dyn Read, joined: &Joined) -> Checked<Vec<Total>> {
        let is_elsewhere =
            matches!(joined, Joined::Traffic { price, .. } if price.source != self.data.source);
        let replaced = consent::of_series(store, &self.view.id)?;
        if is_elsewhere || self.only_confirms(store, &replaced)? {
            return Ok(Ok(Vec::new()));
        }
        let mut due = agreed(store, &replaced)?;
        let own = due.entry(self.data.source.clone()).or_default();
        *own = own.saturating_add(self.due(store, joined)?);
        let with_due =
            |source: &str, spent: Rho| spent.saturating_add(due.get(source).copied().unwrap_or_default());
        let mut totals = Vec::new();
        for (pair, _) in self
            .pairs
            .iter()
            .filter(|(_, link)| **link != Some(Link::Distinct))
        {
            let stored = or_refuse!(budgets::closed(budgets::filter(store, &pair.dataset))?);
            if let Some(filter) = stored.or_else(|| self.new_filter.clone()) {
                totals.push(Total {
                    dataset: with_due(&pair.dataset, filter.spent()),
                    traffic: with_due(&pair.traffic, or_refuse!(sharing::spent(store, &pair.traffic)?)),
                    pair: pair.clone(),
                    filter,
                });
            }
        }
        Ok(Ok(totals))
    }

    /// Whether the join resumes a series that an upgrade has paused, with the same data. That must not be refused for a new rule.
    fn only_confirms(&self, store: &dyn Read, replaced: &[Consent]) -> Result<bool, StoreError> {
        for consent in replaced {
            if consent.follows()
                && consent.choice.dataset == self.data.name
                && consent.confirmation(store)?.is_some()
            {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// What the join itself is still to be charged.
    fn due(&self, store: &dyn Read, joined: &Joined) -> Result<Rho, StoreError> {
        let Self { join, view, data, .. } = self;
        // The charge goes to a generation that does not exist yet.
        let is_renewal = join.options.new_budget
            && !matches!(join.source, Source::Dataset(_))
            && self.new_filter.is_none();
        let is_due = match (join.target, joined) {
            (_, Joined::Traffic { .. }) => return window_due(store, view, &data.source),
            (Target::Campaign(id), _) => return campaign_due(store, &id, data, join.mode),
            (_, Joined::Before(_)) => false,
            (_, Joined::Dataset(plan)) => !plan.has_report() && !is_renewal,
            (_, Joined::Accepted | Joined::Later) => !contributor::is_paid(store, view, &data.source)?,
        };
        let cost = contributor::cost(view, Payer::of(store, view, data, join.mode)?.is_sampled);
        Ok(cost.ok().filter(|_| is_due).unwrap_or_default())
    }
}

/// The sources of traffic, or else of datasets, that report or have reported on one of some models. Those with persons are left out, and
/// so is traffic that is charged to another source.
fn partners(store: &dyn Read, models: &[String], of_traffic: bool) -> Result<BTreeSet<String>, StoreError> {
    let is_partner = |dataset: &str, source: &str| match of_traffic {
        true => feedback::is_stand_in(dataset) && source == dataset,
        false => !feedback::is_stand_in(dataset),
    };
    let has_model = |record: &RecordId| match terms(store, record)? {
        Some(view) => feedback::traffic(store, &view.task, Vec::new())
            .map(|names| names.iter().any(|name| models.contains(name))),
        None => Ok(false),
    };
    let mut found = BTreeSet::new();
    for consent in CONSENTS.all(store)?.iter().filter(|one| one.follows()) {
        let mut chosen = consent.enrolment().into_iter().flat_map(|own| &own.traffic);
        if let Some(data) = datasets::declared(store, &consent.choice.dataset)?
            && is_partner(&data.name, &data.source)
            && (chosen.any(|name| models.contains(name)) || has_model(&consent.terms_of(u64::MAX))?)
        {
            found.insert(data.source);
        }
    }
    for own in contributor::contributions(store)? {
        if own.state != State::Failed
            && is_partner(&own.dataset, &own.source)
            && !found.contains(&own.source)
            && has_model(&own.task)?
        {
            found.insert(own.source);
        }
    }
    let mut open = BTreeSet::new();
    for source in found {
        let has_moved =
            of_traffic && datasets::declared(store, &source)?.is_some_and(|data| data.source != source);
        if !has_moved && populations::takes_records(store, &source)?.is_ok() {
            open.insert(source);
        }
    }
    Ok(open)
}

/// The traffic of some models that this node reports or has reported within a population, by the name that stands for it.
fn traffic_with_persons(store: &dyn Read, models: &[String]) -> Result<BTreeSet<String>, StoreError> {
    let mut found = BTreeSet::new();
    for consent in CONSENTS.all(store)?.iter().filter(|one| one.follows()) {
        let mut served = consent.enrolment().into_iter().flat_map(|own| &own.traffic);
        if served.any(|name| models.contains(name)) {
            let data = datasets::declared(store, &consent.choice.dataset)?;
            found.extend(data.filter(|data| data.has_persons).map(|data| data.name));
        }
    }
    for own in contributor::contributions(store)? {
        if own.state != State::Failed
            && feedback::is_stand_in(&own.dataset)
            && own.is_per_person
            && !found.contains(&own.dataset)
            && let Some(view) = tasks::task(store, &own.task)?
            && feedback::traffic(store, &view.task, Vec::new())?
                .iter()
                .any(|name| models.contains(name))
        {
            found.insert(own.dataset);
        }
    }
    Ok(found)
}

/// Some sources, with all other generations of their datasets.
fn with_generations(store: &dyn Read, mut sources: BTreeSet<String>) -> Checked<BTreeSet<String>> {
    let known = Vec::from_iter(sources.iter().cloned());
    sources.extend(or_refuse!(generations::related(store, "", &known)?));
    Ok(Ok(sources))
}

/// What each source is still to be charged for the windows, traffic and campaigns that it has joined, apart from the `replaced` consents.
fn agreed(store: &dyn Read, replaced: &[Consent]) -> Result<BTreeMap<String, Rho>, StoreError> {
    let mut all = BTreeMap::<String, Rho>::new();
    for consent in CONSENTS.all(store)? {
        let is_kept = consent.follows() && replaced.iter().all(|other| other.series != consent.series);
        let Some(data) = datasets::declared(store, &consent.choice.dataset)?.filter(|_| is_kept) else {
            continue;
        };
        let record = consent.terms_of(u64::MAX);
        let due = match tasks::task(store, &record)? {
            Some(view) if consent.enrolment().is_some() => window_due(store, &view, &data.source)?,
            Some(_) => Rho::ZERO,
            None => campaign_due(store, &record, &data, consent.choice.mode)?,
        };
        let total = all.entry(data.source).or_default();
        *total = total.saturating_add(due);
    }
    for own in contributor::contributions(store)? {
        if own.state == State::Joined
            && own.campaign.is_none()
            && !feedback::is_stand_in(&own.dataset)
            && let Some(view) = tasks::task(store, &own.task)?
        {
            let total = all.entry(own.source).or_default();
            *total = total.saturating_add(contributor::cost(&view, own.is_sampled).unwrap_or_default());
        }
    }
    Ok(all)
}

/// What the source of some traffic lacks of one window with its send time. It has nothing more to pay once it has paid for a report.
fn window_due(store: &dyn Read, view: &TaskView, source: &str) -> Result<Rho, StoreError> {
    let spent = sharing::spent(store, source)?.unwrap_or_default();
    let report = contributor::cost(view, false)
        .ok()
        .filter(|report| *report > spent);
    Ok(report.map_or(Rho::ZERO, |report| {
        contributor::with_time(view, report).saturating_sub(spent)
    }))
}

/// What the remaining steps of a campaign cost a dataset.
fn campaign_due(store: &dyn Read, id: &RecordId, data: &Declaration, mode: Mode) -> Result<Rho, StoreError> {
    let Some(view) = ledger::campaign(store, id)? else {
        return Ok(Rho::ZERO);
    };
    let steps = ledger::steps(store, &view)?;
    let is_over = match steps.last() {
        Some(last) => campaigns::is_over(store, &last.task)?,
        None => view.stopped.is_some(),
    };
    let cost = campaigns::Cost::for_dataset(&view.campaign, data, mode)
        .ok()
        .filter(|_| !is_over);
    let charges = budgets::closed(campaigns::charges(store, &data.source, &steps))?.unwrap_or_default();
    Ok(cost.map_or(Rho::ZERO, |cost| {
        cost.total().saturating_sub(campaigns::spent(&charges))
    }))
}

fn target(store: &dyn Read, target: Target) -> Result<Option<TaskView>, StoreError> {
    match target {
        Target::Window(record) | Target::Feedback(record) | Target::Campaign(record) => terms(store, &record),
        Target::Following(challenge) => match tasks::challenge(store, &challenge)? {
            Some(view) => tasks::task(store, &view.challenge.task),
            None => Ok(None),
        },
    }
}

/// The task of a Task record, or the template of a Campaign record's rounds.
fn terms(store: &dyn Read, record: &RecordId) -> Result<Option<TaskView>, StoreError> {
    match tasks::task(store, record)? {
        None => Ok(ledger::campaign(store, record)?.as_ref().map(campaigns::as_task)),
        view => Ok(view),
    }
}
