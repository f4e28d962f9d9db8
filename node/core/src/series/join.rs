//! One command for every join: of a window, a followed challenge, a feedback series or a campaign.
//!
//! A dry run is the same command, stopped before its first write. This file owns what the owner states, and what a consent and an
//! approval keep of it. The checks and writes of each kind are in that kind's module.

use std::collections::BTreeMap;

use fieldmark_api::approvals::{ApprovalTerms, ApprovedData};
use fieldmark_api::challenges::{JoinPreview, Mode, ScoredSums};
use fieldmark_api::consents::TrustBasis;
use fieldmark_api::feedback::DatasetPlan;
use fieldmark_api::joins::JoinOptions;
use fieldmark_api::series::JoinKind;
use fieldmark_fl::privacy::Epsilon;
use fieldmark_protocol::RecordId;
use fieldmark_protocol::machine::Batch;
use fieldmark_protocol::task::{Eligibility, Task};
use fieldmark_results::Remedy;
use serde::{Deserialize, Serialize};

use super::consent::{self, Consents, Scope};
use super::contributor::{Contribution, Contributor, Price};
use super::sharing::Sharing;
use super::{campaigns, feedback, snapshots};
use crate::kernel::audit::{Action, Entry};
use crate::kernel::company_policy::REFUSED;
use crate::kernel::context::{Checked, Context, invalid, or_refuse, refuse};
use crate::kernel::output::CommandError;
use crate::privacy::assumed::Assumed;
use crate::privacy::budgets::SourceBudget;
use crate::privacy::sharing::Link;
use crate::registry::blobs::Blobs;

pub mod resolve;

pub use super::feedback::TrafficChoice;

/// A join with every default filled in. The node replies with [`Joined`].
#[derive(Debug, Clone)]
pub struct Join {
    /// What is joined.
    pub target: Target,
    /// What is reported.
    pub source: Source,
    /// How the records are scored. A single window is joined in trusted mode exactly if it has `scored`.
    pub mode: Mode,
    /// Whether trusted mode rests on the trust in the models' vendors, and ends with it.
    pub vendor_trust: bool,
    /// Upper bound on the total ε of the series per record; `None` for one window and for traffic.
    pub limit: Option<f64>,
    /// What the labels mean in every window or round.
    pub label_map: BTreeMap<String, String>,
    /// What else the owner states.
    pub options: JoinOptions,
    /// For one window in trusted mode: the sums of the records, which are already scored.
    pub scored: Option<ScoredSums>,
    /// Only check, and store nothing.
    pub is_dry_run: bool,
    /// False only for a request for approval that a release up to 0.6.0 filed. Its consent pauses like those of that release.
    pub is_confirmed: bool,
}

/// What is joined.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Target {
    /// The window of this Task record alone.
    Window(RecordId),
    /// The window of this Challenge record, and later ones on the same terms.
    Following(RecordId),
    /// A feedback series, by the Task record of its latest window.
    Feedback(RecordId),
    /// Every step of this Campaign record from now on.
    Campaign(RecordId),
}

/// What is reported. The last three are refused outside a dry run.
#[derive(Debug, Clone)]
pub enum Source {
    /// The registered dataset with this name.
    Dataset(String),
    /// The requests that this node serves.
    Traffic(Box<TrafficChoice>),
    /// Nothing yet, so only the checks that need no data run.
    Unchosen,
    /// A dataset as it would be registered.
    Assumed(Box<Assumed>),
    /// A dataset that is about to open a generation, so what it has spent does not count.
    Renewal(String),
}

/// The reply to a join, and to its dry run. A refusal is the command's error.
#[derive(Debug, Clone, PartialEq)]
pub enum Joined {
    /// The node takes part in the window or campaign.
    Accepted,
    /// The node has already joined the window with this dataset.
    Before(Box<Contribution>),
    /// A consent without a report now. Also the reply for [`Source::Unchosen`].
    Later,
    /// A dataset in a feedback series.
    Dataset(DatasetPlan),
    /// Served requests in a feedback series.
    Traffic {
        enrolment: Box<feedback::Enrolment>,
        /// When the first window opens that takes requests which are served now.
        opens_at_ms: u64,
        price: Box<Price>,
    },
}

/// What a consent stores of a join.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Choice {
    pub(super) scope: Scope,
    pub(super) dataset: String,
    pub(super) mode: Mode,
    /// What trusted mode rests on.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) basis: Option<TrustBasis>,
    /// Upper bound on the total ε of the series per record.
    pub(super) epsilon_max: Option<f64>,
    /// What the labels mean in every window or round.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(super) label_map: BTreeMap<String, String>,
    /// Whether the owner stated that map.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) label_map_stated: bool,
    /// Whether the owner accepted that anyone may report. It is false for a series that is not open, so it covers no later change.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) open: bool,
}

/// The state machines that a join changes.
pub(crate) struct Machines<'a> {
    pub(crate) consents: &'a mut Consents,
    pub(crate) contributor: &'a mut Contributor,
    pub(crate) blobs: &'a mut Blobs,
}

impl Join {
    /// A join in isolated mode, without a limit or options.
    #[must_use]
    pub fn new(target: Target, source: Source) -> Self {
        Self {
            target,
            source,
            mode: Mode::Isolated,
            vendor_trust: false,
            limit: None,
            label_map: BTreeMap::new(),
            options: JoinOptions::default(),
            scored: None,
            is_dry_run: false,
            is_confirmed: true,
        }
    }

    /// The same with a registered dataset.
    #[must_use]
    pub fn with_dataset(target: Target, name: &str) -> Self {
        Self::new(target, Source::Dataset(name.to_owned()))
    }

    /// The same for the feedback series of a task, with served requests.
    #[must_use]
    pub fn with_traffic(task: RecordId, traffic: TrafficChoice) -> Self {
        Self::new(Target::Feedback(task), Source::Traffic(Box::new(traffic)))
    }

    /// Sets the limit.
    #[must_use]
    pub const fn limited(mut self, limit: f64) -> Self {
        self.limit = Some(limit);
        self
    }

    /// States that the series may be open to anyone.
    #[must_use]
    pub const fn open(mut self) -> Self {
        self.options.open = true;
        self
    }

    /// States that no record is both in the dataset and among the requests.
    #[must_use]
    pub const fn distinct_traffic(mut self) -> Self {
        self.options.distinct_traffic = true;
        self
    }

    /// Makes it a dry run.
    #[must_use]
    pub const fn dry_run(mut self) -> Self {
        self.is_dry_run = true;
        self
    }

    /// The name of its dataset; empty for traffic, and if none is chosen.
    #[must_use]
    pub fn dataset(&self) -> &str {
        match &self.source {
            Source::Dataset(name) | Source::Renewal(name) => name,
            Source::Assumed(assumed) => &assumed.dataset.name,
            Source::Traffic(_) | Source::Unchosen => "",
        }
    }

    /// The terms that an approver accepts. `data` has the join's label map, and `hosts` receive the records themselves.
    #[must_use]
    pub fn terms(
        &self,
        preview: &JoinPreview,
        data: ApprovedData,
        traffic: Vec<String>,
        hosts: Vec<String>,
    ) -> ApprovalTerms {
        let kind = match self.target {
            Target::Window(_) | Target::Following(_) => JoinKind::Challenge,
            Target::Feedback(_) => JoinKind::Feedback,
            Target::Campaign(_) => JoinKind::Campaign,
        };
        let has_versions = kind == JoinKind::Feedback && !matches!(self.source, Source::Traffic(_));
        let price = preview.costs.as_ref();
        ApprovalTerms {
            kind,
            record: preview.task,
            follows: !matches!(self.target, Target::Window(_)),
            data,
            mode: preview.mode,
            isolation: preview.isolation,
            epsilon_max: self.limit,
            source_budget: price.map(|price| [price.epsilon_limit, price.delta]),
            period: price.and_then(|price| price.period),
            traffic,
            send_data_to: hosts,
            per_site: preview.per_site.is_some(),
            new_records: has_versions && self.options.new_records,
            new_budget: has_versions && self.options.new_budget,
            distinct_traffic: self.options.distinct_traffic,
            traffic_rate: self.options.traffic_rate,
            version_windows: (self.options.version_windows).filter(|count| has_versions && *count != 0),
        }
    }

    /// The join that an approval carries out: the inverse of [`Self::terms`]. `stated` supplies the options that are not terms.
    pub(super) fn approved(terms: &ApprovalTerms, preview: &JoinPreview, stated: JoinOptions) -> Self {
        let target = match (terms.kind, terms.epsilon_max) {
            (JoinKind::Feedback, _) => Target::Feedback(terms.record),
            (JoinKind::Campaign, _) => Target::Campaign(terms.record),
            (JoinKind::Challenge, Some(_)) => Target::Following(preview.challenge),
            (JoinKind::Challenge, None) => Target::Window(terms.record),
        };
        let source = match (terms.kind, terms.epsilon_max) {
            (JoinKind::Feedback, None) => Source::Traffic(Box::new(approved_traffic(terms))),
            _ => Source::Dataset(terms.data.name.clone()),
        };
        Self {
            mode: terms.mode,
            vendor_trust: preview.vendor_trust,
            limit: terms.epsilon_max,
            label_map: terms.data.label_map.clone(),
            options: JoinOptions {
                new_records: terms.new_records,
                new_budget: terms.new_budget,
                distinct_traffic: terms.distinct_traffic,
                traffic_rate: terms.traffic_rate,
                version_windows: terms.version_windows,
                dry_run: false,
                ..stated
            },
            ..Self::new(target, source)
        }
    }

    /// What its consent to the terms of a task stores.
    pub(super) fn choice(&self, scope: Scope, task: &Task) -> Choice {
        let (dataset, mode) = match &scope {
            Scope::Feedback(enrolment) => (enrolment.dataset.as_str(), self.mode),
            Scope::Challenge(_) | Scope::Dataset { .. } => (self.dataset(), Mode::Isolated),
            Scope::Single | Scope::Campaign => (self.dataset(), self.mode),
        };
        Choice {
            dataset: dataset.to_owned(),
            mode,
            basis: TrustBasis::of(mode, self.vendor_trust),
            epsilon_max: self.limit,
            label_map: self.label_map.clone(),
            label_map_stated: self.options.label_map_stated,
            open: self.options.open && self.needs_open(task),
            scope,
        }
    }

    pub(super) const fn is_unchosen(&self) -> bool {
        matches!(self.source, Source::Unchosen)
    }

    /// Refuses a missing or invalid limit.
    pub(super) fn check_limit(&self) -> Result<(), CommandError> {
        let limit = Epsilon::new(self.limit.unwrap_or(0.0));
        limit
            .map(drop)
            .map_err(|error| invalid(format!("invalid budget: {error}")))
    }

    /// Whether it consents to later windows of a series to which anyone may report.
    fn needs_open(&self, task: &Task) -> bool {
        !matches!(self.target, Target::Window(_)) && task.eligibility == Eligibility::Open
    }

    /// Refuses an open series unless the owner has accepted that. The dry run that a user asks for shows a warning instead.
    pub(super) fn check_open(&self, task: &Task) -> Result<(), CommandError> {
        let is_exempt = self.is_dry_run && self.options.dry_run || !self.is_confirmed;
        if self.options.open || is_exempt || !self.needs_open(task) {
            return Ok(());
        }
        let message = format!(
            "anyone may report to '{}', so one party could send all other reports and read your totals",
            task.name
        );
        Err(CommandError::new("refused", message).with(Remedy::AcceptOpen))
    }
}

fn approved_traffic(terms: &ApprovalTerms) -> TrafficChoice {
    let (epsilon, delta) = terms.source_budget.map(<(f64, f64)>::from).unzip();
    let data = &terms.data;
    TrafficChoice {
        budget: SourceBudget {
            epsilon,
            delta,
            order: None,
        },
        traffic: terms.traffic.clone(),
        population: data.persons.map(|_| data.source.clone()),
        no_population: data.no_population,
        lacks_persons: data.persons.is_none(),
        period: terms.period,
        source: data.persons.is_none().then(|| data.source.clone()),
    }
}

/// Checks a join and, unless it is a dry run, carries it out.
pub(crate) fn run(ctx: &mut Context<'_>, machines: &mut Machines<'_>, join: &Join) -> Checked<Joined> {
    let sharing = or_refuse!(Sharing::of(&ctx.view, join)?);
    match &join.source {
        Source::Unchosen | Source::Assumed(_) | Source::Renewal(_) if !join.is_dry_run => {
            refuse("invalid", "a join needs a registered dataset or served requests")
        }
        Source::Assumed(assumed) => {
            let writes = or_refuse!(assumed.writes(&ctx.view)?);
            // The assumed dataset exists only in this context, which is dropped.
            let mut trial = Context::new(ctx.now, &ctx.view, &mut *ctx.shared);
            trial.view.apply(&writes);
            share(&mut trial, machines, join, sharing)
        }
        _ => share(ctx, machines, join, sharing),
    }
}

/// Joins if the budgets that the join shares can pay for it, and links them in the same commit.
fn share(
    ctx: &mut Context<'_>,
    machines: &mut Machines<'_>,
    join: &Join,
    sharing: Option<Sharing<'_>>,
) -> Checked<Joined> {
    match sharing {
        None => dispatch(ctx, machines, join),
        Some(sharing) if join.options.distinct_traffic => separate(ctx, machines, join, sharing),
        Some(sharing) => link(ctx, machines, join, &sharing),
    }
}

fn link(
    ctx: &mut Context<'_>,
    machines: &mut Machines<'_>,
    join: &Join,
    sharing: &Sharing<'_>,
) -> Checked<Joined> {
    let planned = or_refuse!(dispatch(ctx, machines, &join.clone().dry_run())?);
    let links = or_refuse!(sharing.checked(&ctx.view, &planned)?);
    if join.is_dry_run {
        return Ok(Ok(planned));
    }
    let joined = or_refuse!(dispatch(ctx, machines, join)?);
    ctx.persist(links);
    Ok(Ok(joined))
}

/// Joins with the owner's statement that the pairs have no record in common. It is stored only if the join is accepted, and never
/// covers a snapshot of the traffic.
fn separate(
    ctx: &mut Context<'_>,
    machines: &mut Machines<'_>,
    join: &Join,
    mut sharing: Sharing<'_>,
) -> Checked<Joined> {
    let required = sharing.split_required();
    sharing.pairs.retain(|_, link| *link != Some(Link::Distinct));
    let mut stated = Batch::new();
    let mut undone = Batch::new();
    for (pair, link) in &sharing.pairs {
        pair.set(&mut stated, Some(Link::Distinct));
        pair.set(&mut undone, *link);
    }
    ctx.view.apply(&stated);
    let joined = match &required {
        Some(required) => link(ctx, machines, join, required),
        None => dispatch(ctx, machines, join),
    };
    ctx.view.apply(&undone);
    let joined = or_refuse!(joined?);
    // Repeating the join of one window files no request for approval.
    let is_repeated = matches!((join.target, &joined), (Target::Window(_), Joined::Before(_)));
    if is_repeated && !stated.is_empty() && ctx.shared.policy.company.requires_approval() {
        let message =
            "separate budgets need approval, and this window is already joined; state that in another join";
        return refuse(REFUSED, message);
    }
    if !join.is_dry_run {
        ctx.persist(stated);
        for pair in sharing.pairs.keys() {
            let what = format!(
                "stated that data source '{}' has no record of '{}'",
                pair.dataset, pair.traffic
            );
            ctx.audit(Entry::new(Action::Budget, what));
        }
    }
    Ok(Ok(joined))
}

fn dispatch(ctx: &mut Context<'_>, machines: &mut Machines<'_>, join: &Join) -> Checked<Joined> {
    let earlier = match join.target {
        Target::Feedback(_) if !join.is_dry_run => Some(snapshots::reported(&ctx.view)?),
        _ => None,
    };
    let joined = match (join.target, &join.source) {
        (Target::Feedback(task), Source::Traffic(traffic)) => feedback::enrol(ctx, task, join, traffic)?,
        (_, Source::Traffic(_)) => return refuse("invalid", "only a feedback series takes served requests"),
        (Target::Window(task), _) => return machines.contributor.join(ctx, machines.blobs, task, join),
        (Target::Following(challenge), _) => consent::follow(ctx, machines.contributor, challenge, join)?,
        (Target::Feedback(task), _) => consent::join_with_dataset(ctx, machines.contributor, task, join)?,
        (Target::Campaign(campaign), _) => campaigns::join(ctx, campaign, join)?,
    };
    if joined.is_ok() && !join.is_dry_run {
        machines.consents.changed();
        if let Some(earlier) = &earlier {
            snapshots::remember(ctx, earlier)?;
        }
    }
    Ok(joined)
}
