//! A contributor: evaluates the task's models on a dataset, charges the budget, and uploads one report.
//!
//! Order: the models pass their public samples, the budget is reserved, then the first record is read. The
//! report is durable before it is uploaded, and leaves at a time that was fixed with the charge
//! ([`Schedule`]), or at a noisy earlier one ([`send_time`]).
//! A charge is given back only for the aborts and omissions that [`refund`] asks for, or if the report never left.
//! A crash at any point repeats work, never a charge. In trusted mode the records are scored before the node is asked, and their
//! sums are stored in the same write as the charge.

mod admission;
mod charge;
mod inclusion;
mod index;
mod measure;
pub mod own_scores;
mod parallel;
pub mod persons;
mod preview;
mod refund;
mod schedule;
mod send_time;
mod settle;
mod time_charge;
mod upload;

use std::collections::{BTreeMap, BTreeSet};

use fieldmark_api::challenges::{LocalCounts, Mode, ScoredSums};
use fieldmark_api::consents::TrustBasis;
use fieldmark_fl::privacy::Rho;
use fieldmark_ledger::batch as ledger_batch;
use fieldmark_ledger::tasks::{self, TaskView};
use fieldmark_protocol::aggregation::BatchId;
use fieldmark_protocol::id::ContentHash;
use fieldmark_protocol::machine::{Batch, Column, Read, StoreError};
use fieldmark_protocol::report::{Edition, Metadata, Report};
use fieldmark_protocol::task::{SKEW_MS, Task, TaskKind};
use fieldmark_protocol::trust::TrustPolicy;
use fieldmark_protocol::wire::rpc_response;
use fieldmark_protocol::{PublicKey, RecordId, ReportId, wire};
use fieldmark_results::Remedy;
use fieldmark_results::isolation::IsolationLevel;
use prost::Message;
use serde::{Deserialize, Serialize};

use crate::aggregation::committee::CertifiedCommittee;
use crate::aggregation::jobs::ShareJob;
use crate::aggregation::params;
use crate::kernel::audit::{self, Cause};
use crate::kernel::context::{Checked, Context, Work, not_found, or_refuse, refuse};
use crate::kernel::output::{CommandError, Event};
use crate::kernel::table::Table;
use crate::privacy::datasets::Sealed;
use crate::privacy::own_sums;
use crate::registry::blobs::Blobs;
use crate::series::consent::{Consent, Occasion};
use crate::series::join::{Join, Joined};

pub(super) use admission::{checkable, may_report, offered, permitted, suited};
pub use admission::{counts, describes, fitting, has_column, measurable, supports, target};
pub use charge::cost;
pub(super) use charge::{Payer, due, is_paid};
pub use inclusion::{Included, Proof, proof};
pub(crate) use index::of_charge;
pub use index::under_way;
pub use persons::Sample;
pub(super) use preview::price_of;
pub use preview::{Price, prices, window_prices};
pub use schedule::{Schedule, available_ms, free_at};
pub use send_time::{WorkPlan, Workload};
pub(super) use time_charge::TimeCharge;
pub use time_charge::with_time;

use inclusion::Asking;

/// Wait before an upload is tried again, in milliseconds.
pub const RETRY_MS: u64 = 1_000;

/// The start of the keys of contributions in `Column::Contributions`.
pub const STATE: u8 = b's';
pub(super) const CONTRIBUTIONS: Table<Contribution> = Table::new(Column::Contributions, &[STATE]);
const OUTBOX: u8 = b'o';

/// How far a contribution has come.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "state", rename_all = "kebab-case")]
#[non_exhaustive]
pub enum State {
    /// The models are fetched and tried on their public samples.
    Joined,
    /// The budget is reserved, the models are evaluated.
    Reserved,
    /// The models are evaluated, the report is being made.
    Charged {
        /// The measurement. Private: it never leaves this store in the clear.
        values: Vec<u64>,
    },
    /// The report is in the outbox.
    Outbox,
    /// The leader has it durably.
    Uploaded {
        /// The leader's time of receipt.
        received_at_ms: u64,
    },
    /// The leader refused the report. The leader holds it all the same, so the charge stays until the batch ends.
    Refused,
    /// The batch was released with this report, and that is proven.
    Counted,
    /// The batch was aborted before any share was public, or released without the report, and the charge was given back.
    Refunded,
    /// It ended without a report.
    Failed,
    /// What was kept of it could not be read. What was charged stays charged.
    Lost,
}

impl State {
    /// Whether nothing more happens to the contribution.
    pub(crate) const fn ended(&self) -> bool {
        matches!(self, Self::Counted | Self::Refunded | Self::Failed | Self::Lost)
    }
}

/// One contribution of this node.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Contribution {
    pub task: RecordId,
    /// Number of the window.
    pub window: u64,
    /// Name of the dataset.
    pub dataset: String,
    /// Its data source, which is charged.
    pub source: String,
    /// Its version, which is read; empty in notes of old.
    #[serde(default)]
    pub version: String,
    /// Most ε that the whole campaign may cost a record, where the task is a step of one that this node takes part in; nothing
    /// in notes of old.
    #[serde(default)]
    pub epsilon_max: Option<f64>,
    /// The campaign that the task is a step of; absent in contributions of earlier versions.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub campaign: Option<RecordId>,
    /// Which of the company's records it covers.
    #[serde(default)]
    pub edition: Edition,
    /// Whether it was refunded because the batch was released without it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_left_out: bool,
    /// How far it has come.
    #[serde(flatten)]
    pub state: State,
    /// When its report leaves; nothing is planned in notes of old.
    #[serde(default)]
    pub schedule: Schedule,
    /// More for people, e.g. why it failed.
    pub detail: String,
    /// What the owner can do about a failure.
    #[serde(default, deserialize_with = "fieldmark_api::failure::known_remedy")]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub remedy: Option<Box<Remedy>>,
    /// What keeps its report from the leader; empty where nothing does, and in notes of old.
    #[serde(default)]
    pub obstacle: String,
    /// Aggregators of the committee that this node trusted when it took part; none in notes of old.
    #[serde(default)]
    pub trusted: BTreeSet<PublicKey>,
    /// How its records are scored.
    #[serde(default)]
    pub mode: Mode,
    /// The isolation level at which models ran, once the records are scored.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub isolation: Option<IsolationLevel>,
    /// Exact counts of failures, once the records are scored. Private, like the measurement.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub counts: Option<LocalCounts>,
    /// The user or standing consent that started it, for the audit log.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cause: Option<Cause>,
    /// Whether its source is a population.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_per_person: bool,
    /// Whether it is charged for a sample of its dataset.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_sampled: bool,
    /// In a population, once it is charged: the admission whose persons pay, and who alone may be in the report.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub admission: Option<u32>,
    /// In a campaign whose comparison is charged in parallel: identifies which records are held out.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub split: Option<ContentHash>,
    /// The part of a comparison's cost that the charges of its campaign's rounds cover.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub covered: Option<Rho>,
    /// The charge for a noisy send time, of this or an earlier attempt. A window gets at most one such time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub time_charge: Option<ContentHash>,
    /// The dataset as it was charged, until the report has reached the leader.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub charged_data: Option<Sealed>,
    /// The label map of its join.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub label_map: BTreeMap<String, String>,
}

impl Contribution {
    /// One of which nothing is known but that it has ended.
    pub(super) fn lost(batch: BatchId, detail: &str) -> Self {
        Self {
            task: batch.task,
            window: batch.window,
            dataset: String::new(),
            source: String::new(),
            version: String::new(),
            epsilon_max: None,
            campaign: None,
            edition: Edition::FIRST,
            is_left_out: false,
            state: State::Lost,
            schedule: Schedule::default(),
            detail: detail.to_owned(),
            obstacle: String::new(),
            remedy: None,
            trusted: BTreeSet::new(),
            mode: Mode::default(),
            isolation: None,
            counts: None,
            cause: None,
            is_per_person: false,
            is_sampled: false,
            split: None,
            time_charge: None,
            covered: None,
            charged_data: None,
            admission: None,
            label_map: Default::default(),
        }
    }

    /// The batch it is for.
    #[must_use]
    pub fn batch(&self) -> BatchId {
        BatchId {
            task: self.task,
            window: self.window,
        }
    }

    pub(super) fn put(&self, writes: &mut Batch) {
        let mut stored = self.clone();
        // From the outbox on, `own_sums` has the scores, where an erasure finds them.
        let is_pending = matches!(
            self.state,
            State::Joined | State::Reserved | State::Charged { .. }
        );
        if let Some(counts) = stored.counts.as_mut().filter(|_| !is_pending) {
            counts.unclipped.clear();
        }
        CONTRIBUTIONS.put(writes, &self.batch().key(), &stored);
        index::put(writes, self);
        if self.state.ended() && self.state != State::Counted {
            own_sums::delete(writes, self.batch());
        }
    }

    /// Name of its state in output.
    #[must_use]
    pub fn name(&self) -> &'static str {
        match self.state {
            State::Joined => "joined",
            State::Reserved => "reserved",
            State::Charged { .. } => "charged",
            State::Outbox => "outbox",
            State::Uploaded { .. } => "uploaded",
            State::Refused => "refused",
            State::Counted => "counted",
            State::Refunded => "refunded",
            State::Failed => "failed",
            State::Lost => "lost",
        }
    }

    /// Whether its report has still to reach the leader.
    #[must_use]
    pub const fn waits(&self) -> bool {
        matches!(
            self.state,
            State::Joined | State::Reserved | State::Charged { .. } | State::Outbox
        )
    }

    /// Whether it is under way, and no part of its report has left.
    pub(crate) fn is_unsent(&self) -> bool {
        self.state == State::Joined || self.waits() && self.schedule.held_back
    }

    /// More for people: its detail, and what keeps its report from the leader.
    #[must_use]
    pub fn explained(&self) -> String {
        if !self.waits() || self.obstacle.is_empty() {
            return self.detail.clone();
        }
        let lasts = if self.schedule.held_back {
            " so far; the node retries until the window closes"
        } else {
            ""
        };
        let before = if self.detail.is_empty() { "" } else { "; " };
        format!("{}{before}{}{lasts}", self.detail, self.obstacle)
    }

    /// That this node took part in a challenge, and what became of it.
    #[must_use]
    pub fn describe(&self, challenge: &str) -> String {
        let became = match self.state {
            State::Joined => "the models are being fetched and tested on their sample inputs",
            State::Reserved => "the budget is reserved, and the models are being evaluated",
            State::Charged { .. } => "the budget is charged, and the report is being prepared",
            State::Outbox => "the report is ready and will be sent at its scheduled time",
            State::Uploaded { .. } => "the leader received the report",
            State::Refused => "the leader rejected the report",
            State::Counted => "the report was counted",
            State::Refunded if self.is_left_out => "the report was not counted, and the budget was refunded",
            State::Refunded => "the task was aborted and the budget was refunded",
            State::Failed => "the contribution ended without a report",
            State::Lost => return format!("you already took part in '{challenge}': {}", self.detail),
        };
        let detail = self.explained();
        let mut text = format!(
            "you already took part in '{challenge}' with dataset '{}': {became}",
            self.dataset
        );
        if !detail.is_empty() {
            text.push_str(&format!(" ({detail})"));
        }
        text
    }

    /// The refusal of a second report.
    pub fn conflict(&self, challenge: &str) -> CommandError {
        let error = CommandError::new("conflict", self.describe(challenge));
        let challenge = challenge.to_owned();
        match self.state {
            State::Outbox | State::Uploaded { .. } | State::Refused | State::Counted => {
                error.with(Remedy::SeeReceipt { challenge })
            }
            _ => error,
        }
    }
}

/// What happened, with its cause where that is known.
fn because(what: &str, cause: &str) -> String {
    match cause {
        "" => what.to_owned(),
        cause => format!("{what}: {cause}"),
    }
}

fn key(batch: BatchId, tag: u8) -> Vec<u8> {
    [&[tag][..], &batch.key()].concat()
}

/// Takes out a value of a contribution that cannot be read. Without its state or report the contribution has ended: a
/// second report under the same charge would tell more than was paid for.
pub(crate) fn give_up(writes: &mut Batch, batch: BatchId, damaged: &[u8]) {
    if ![STATE, OUTBOX].contains(damaged.first().unwrap_or(&STATE)) {
        return;
    }
    let detail = "the stored state of this node's report for this batch was unreadable, so the node will not report again";
    Contribution::lost(batch, detail).put(writes);
}

/// The report that was made for a batch, if one was.
pub(super) fn outbox(store: &dyn Read, batch: BatchId) -> Result<Option<wire::Report>, StoreError> {
    let key = key(batch, OUTBOX);
    let bytes = store.get(Column::Contributions, &key)?;
    let report = bytes.as_deref().map(wire::Report::decode).transpose();
    report.map_err(|error| StoreError::damaged(Column::Contributions, &key, error))
}

fn uploaded_id(store: &dyn Read, batch: BatchId) -> Result<Option<ReportId>, StoreError> {
    Ok(outbox(store, batch)?.and_then(|report| ReportId::from_slice(&report.metadata?.report_id).ok()))
}

/// What a batch charges a filter under: the same for every try.
#[must_use]
pub fn charge_id(batch: BatchId) -> [u8; 32] {
    *ContentHash::of(&[b"fieldmark/v1/charge\0".as_slice(), &batch.key()].concat()).as_bytes()
}

/// This node's contributions.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn contributions(store: &dyn Read) -> Result<Vec<Contribution>, StoreError> {
    CONTRIBUTIONS.all(store)
}

/// A policy under which this node's owner also sees the windows that it joined. What is computed with it must stay private.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn with_joined(store: &dyn Read, mut policy: TrustPolicy) -> Result<TrustPolicy, StoreError> {
    if policy.vetted_only {
        policy.joined = contributions(store)?.iter().map(|own| own.task).collect();
    }
    Ok(policy)
}

/// This node's contribution to a batch.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn kept(store: &dyn Read, batch: BatchId) -> Result<Option<Contribution>, StoreError> {
    CONTRIBUTIONS.get(store, &batch.key())
}

/// The contributor machine.
#[derive(Debug, Default)]
pub(crate) struct Contributor {
    active: BTreeMap<BatchId, Contribution>,
    /// When an upload is tried again.
    upload_at: BTreeMap<BatchId, u64>,
    /// How often the leader of a report that is due was not connected.
    unreached: BTreeMap<BatchId, u32>,
    /// The send times that are paid for and not yet drawn.
    undrawn: BTreeMap<BatchId, send_time::NoisyTime>,
    asking: Asking,
}

impl Contributor {
    /// Resumes what was under way.
    pub(crate) fn start(&mut self, ctx: &mut Context<'_>, blobs: &mut Blobs) -> Result<(), StoreError> {
        for contribution in contributions(&ctx.view)? {
            index::repair(ctx, &contribution)?;
            if contribution.state.ended() {
                self.look_back(ctx, contribution.batch())?;
            } else {
                self.active.insert(contribution.batch(), contribution);
            }
        }
        // Trust and policy may have changed while the node was stopped.
        self.review(ctx)?;
        for batch in self.batches() {
            self.advance(ctx, blobs, batch)?;
        }
        Ok(())
    }

    pub(crate) fn batches(&self) -> Vec<BatchId> {
        self.active.keys().copied().collect()
    }

    /// Joins one window at the owner's request. In trusted mode, its records are already `scored`.
    pub(crate) fn join(
        &mut self,
        ctx: &mut Context<'_>,
        blobs: &mut Blobs,
        task: RecordId,
        join: &Join,
    ) -> Checked<Joined> {
        let Some(view) = tasks::task(&ctx.view, &task)? else {
            return not_found("task", task.short());
        };
        let mode = match &join.scored {
            Some(scored) if scored.task != task => {
                return refuse("invalid", "the sums are for another window");
            }
            Some(_) => or_refuse!(supports(&view.task, Mode::Trusted).map(|()| Mode::Trusted)),
            None if join.is_dry_run => join.mode,
            None => Mode::Isolated,
        };
        let consent = Consent::single(&ctx.view, &view, join.dataset(), mode)?;
        let mut consent = consent.with_label_map(join).previewed(join.is_dry_run);
        if join.is_unchosen() {
            return offered(ctx, consent, &view, mode, join);
        }
        if join.scored.as_ref().is_some_and(|scored| scored.vendor_trust) {
            consent.rest_on(&task, Some(TrustBasis::Vendors));
        }
        let joined = self.join_under(
            ctx,
            &mut consent,
            (&view, join.dataset()),
            (mode, join.scored.clone()),
        )?;
        if !join.is_dry_run {
            self.advance(ctx, blobs, view.batch())?;
        }
        Ok(joined)
    }

    /// Joins a window after every check that needs no data, and saves the consent with it. The next tick starts the work. The consent
    /// of a dry run stops it before any write.
    pub(super) fn join_under(
        &mut self,
        ctx: &mut Context<'_>,
        consent: &mut Consent,
        (view, dataset): (&TaskView, &str),
        (mode, scored): (Mode, Option<ScoredSums>),
    ) -> Checked<Joined> {
        let (task, batch) = (view.id, view.batch());
        let before = kept(&ctx.view, batch)?.filter(|own| !matches!(own.state, State::Failed | State::Lost));
        if let Some(before) = before.filter(|own| own.dataset == dataset) {
            if before.is_unsent() && before.label_map != *consent.label_map() {
                let message = "this window was joined with another label map; leave it before its report is sent, and join again";
                return refuse("conflict", message);
            }
            return Ok(Ok(Joined::Before(Box::new(before))));
        }
        let data = or_refuse!(admission::admissible(ctx, consent, (view, dataset), mode)?);
        let payer = Payer::of(&ctx.view, view, &data, mode)?;
        let cost = or_refuse!(cost(view, payer.is_sampled));
        if consent.occasion == Occasion::Preview {
            return Ok(Ok(Joined::Accepted));
        }
        let trusted = consent.trust(&ctx.shared.policy.trust).trusted(&view.task);
        let contribution = Contribution {
            task,
            window: view.task.window,
            dataset: dataset.to_owned(),
            source: data.source,
            version: data.version,
            label_map: data.label_map,
            epsilon_max: match view.task.kind() {
                TaskKind::Campaign(_) => consent.choice.epsilon_max,
                TaskKind::Challenge | TaskKind::Feedback(_) => None,
            },
            campaign: view.task.campaign_id(),
            edition: consent.edition_for(ctx, view, dataset)?,
            is_left_out: false,
            state: State::Joined,
            schedule: Schedule::default(),
            detail: String::new(),
            obstacle: String::new(),
            remedy: None,
            trusted: trusted.into_iter().copied().collect(),
            mode,
            isolation: None,
            counts: None,
            cause: ctx.trail.user.clone().or_else(|| audit::consent_of(&view.task)),
            is_per_person: payer.is_per_person,
            is_sampled: payer.is_sampled,
            split: payer.split,
            time_charge: kept(&ctx.view, batch)?.and_then(|earlier| earlier.time_charge),
            covered: None,
            charged_data: None,
            admission: None,
        };
        match scored {
            None => self.save(ctx, contribution, Batch::new()),
            Some(scored) => {
                or_refuse!(self.charge_scored(ctx, view, &contribution, scored)?);
            }
        }
        consent.join_at(view, cost);
        consent.save(ctx);
        // The way to it may take a while to find, and a report can leave at the last moment.
        if let Some(leader) = view.task.leader() {
            ctx.reach(&leader.node_key)?;
        }
        Ok(Ok(Joined::Accepted))
    }

    /// Writes a contribution's new state, with whatever belongs to the same step.
    fn save(&mut self, ctx: &mut Context<'_>, mut contribution: Contribution, mut writes: Batch) {
        if !contribution.waits() {
            contribution.charged_data = None;
        }
        let batch = contribution.batch();
        contribution.put(&mut writes);
        ctx.persist(writes);
        let (state, detail) = (contribution.name().to_owned(), contribution.explained());
        ctx.event(Event::Contribution {
            task: contribution.task,
            state,
            detail,
        });
        if contribution.state.ended() {
            self.active.remove(&batch);
            self.upload_at.remove(&batch);
            self.unreached.remove(&batch);
            self.undrawn.remove(&batch);
            self.asking.forget(&batch);
            // Its planned time is free for the next task.
            ctx.cancel(|work| match work {
                Work::Trial(of) | Work::Evaluate(of) => *of == batch,
                Work::Shard(metadata) => metadata.batch == batch,
                _ => false,
            });
        } else {
            self.active.insert(batch, contribution);
        }
    }

    /// Does the next thing a contribution needs, if it can be done now.
    pub(crate) fn advance(
        &mut self,
        ctx: &mut Context<'_>,
        blobs: &mut Blobs,
        batch: BatchId,
    ) -> Result<(), StoreError> {
        let Some(contribution) = self.active.get(&batch).cloned() else {
            return self.look_back(ctx, batch);
        };
        if ctx.is_paused() {
            return Ok(());
        }
        let Some(view) = tasks::task(&ctx.view, &batch.task)? else {
            return Ok(());
        };
        if self.gave_up(ctx, &view, &contribution)? || self.settle(ctx, &view, &contribution)? {
            return Ok(());
        }
        let late = ctx.now + SKEW_MS >= view.task.closes_at_ms;
        match &contribution.state {
            State::Joined if late => {
                let detail = "the window closed before the models passed the test on their sample inputs";
                self.end(ctx, &contribution, State::Failed, detail.into(), Batch::new());
                Ok(())
            }
            // What is charged waits for the end of the batch: only aborts give it back.
            State::Charged { .. } if late => Ok(()),
            State::Joined => self.try_models(ctx, blobs, &view, &contribution),
            State::Reserved => measure::evaluate(ctx, &view.task, &contribution),
            State::Charged { .. } if is_sharding(ctx, batch) => Ok(()),
            State::Charged { values } => {
                // Dropping the report here would start the next task at a time that depends on the records.
                if let Ok(recipients) = upload::recheck(ctx, &view, &contribution)? {
                    shard(ctx, &view.task, &contribution, recipients, values.clone());
                }
                Ok(())
            }
            State::Outbox => self.upload(ctx, &view),
            _ => Ok(()),
        }
    }

    /// The shares are made: sign the report and put it into the outbox.
    pub(crate) fn sharded(
        &mut self,
        ctx: &mut Context<'_>,
        blobs: &mut Blobs,
        metadata: Metadata,
        result: Result<(Vec<u8>, Vec<Vec<u8>>), String>,
    ) -> Result<(), StoreError> {
        let batch = metadata.batch;
        let Some(mut contribution) = self.active.get(&batch).cloned() else {
            return Ok(());
        };
        if !matches!(contribution.state, State::Charged { .. }) {
            return Ok(());
        }
        let (public_share, sealed) = match result {
            Ok(shares) => shares,
            Err(detail) => {
                self.end(ctx, &contribution, State::Failed, detail, Batch::new());
                return Ok(());
            }
        };
        let report = Report::sign(&ctx.keys().node, metadata, public_share, sealed);
        let mut writes = Batch::new();
        writes.put(Column::Contributions, key(batch, OUTBOX), report.encode());
        own_scores::keep_sums(&ctx.view, &mut writes, &contribution)?;
        contribution.state = State::Outbox;
        self.save(ctx, contribution, writes);
        self.advance(ctx, blobs, batch)
    }

    /// An aggregator said whether a report was counted, or did not answer.
    pub(crate) fn included(
        &mut self,
        ctx: &mut Context<'_>,
        blobs: &mut Blobs,
        batch: BatchId,
        seat: usize,
        body: Option<rpc_response::Body>,
    ) -> Result<(), StoreError> {
        if !self.active.contains_key(&batch) {
            return Ok(());
        }
        let Some(task) = tasks::task(&ctx.view, &batch.task)? else {
            return Ok(());
        };
        let view = ledger_batch::batch(&ctx.view, batch)?;
        self.asking.answer(ctx, (&task.task, &view), seat, body)?;
        self.advance(ctx, blobs, batch)
    }

    /// When an upload or a question is due.
    pub(crate) fn deadline(&self) -> u64 {
        let upload = self.upload_at.values().copied().min().unwrap_or(u64::MAX);
        upload.min(self.asking.deadline())
    }
}

fn is_sharding(ctx: &Context<'_>, batch: BatchId) -> bool {
    let sharding = |work: &Work| matches!(work, Work::Shard(m) if m.batch == batch);
    ctx.shared.jobs.values().any(sharding)
}

/// Splits the measurement for the committee, with fresh randomness and a fresh report id.
fn shard(
    ctx: &mut Context<'_>,
    task: &Task,
    contribution: &Contribution,
    recipients: CertifiedCommittee,
    values: Vec<u64>,
) {
    let batch = contribution.batch();
    let metadata = Metadata {
        batch,
        report_id: inclusion::draw_report_id(ctx, batch),
        contributor: ctx.identity(),
        node_key: ctx.node_key(),
        edition: contribution.edition,
    };
    let job = ShareJob::Shard {
        shape: params::shape(task),
        metadata,
        values,
        recipients,
        seed: ctx.random::<32>(),
    };
    ctx.compute(job, Work::Shard(metadata));
}

#[cfg(test)]
mod tests;
