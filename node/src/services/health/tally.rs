//! Counts windows and reports once, and afterwards reads only those that an event names.

use std::collections::{BTreeMap, BTreeSet};

use fieldmark_api::node::Event;
use fieldmark_ledger::batch::{self, Phase};
use fieldmark_ledger::log;
use fieldmark_ledger::tasks::{self, TaskView};
use fieldmark_node_core::aggregation::progress;
use fieldmark_node_core::registry::lifecycle;
use fieldmark_node_core::series::contributor::{self, Contribution};
use fieldmark_node_core::series::monitor;
use fieldmark_protocol::aggregation::{Abort, Aggregate, AggregateShare, ShareCommitment, Transcript};
use fieldmark_protocol::machine::{Read, StoreError};
use fieldmark_protocol::task::TaskKind;
use fieldmark_protocol::{Kind, PublicKey, RecordId};

use crate::home::Home;

/// Most changes that are remembered. Beyond it, everything is counted again.
const CHANGES_MAX: usize = 4_096;
/// Records that change one window.
const OF_WINDOW: [Kind; 6] = [
    Kind::Task,
    Kind::Transcript,
    Kind::ShareCommitment,
    Kind::AggregateShare,
    Kind::Aggregate,
    Kind::Abort,
];
/// Records that change which other records count.
const OF_KEYS: [Kind; 2] = [Kind::NodeCertificate, Kind::NodeRevocation];

type Counts = BTreeMap<&'static str, u64>;

/// Numbers by state.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Totals {
    /// Windows that this node operates or aggregates.
    pub(crate) windows: Counts,
    /// Reports to those windows.
    pub(crate) reports: Counts,
    /// Reports that this node contributes.
    pub(crate) own_reports: Counts,
}

/// What has changed since a tally was updated.
#[derive(Debug, Default)]
pub(super) struct Changes {
    pub(super) needs_recount: bool,
    /// Records of the kinds in `OF_WINDOW`.
    records: BTreeSet<RecordId>,
}

impl Changes {
    pub(super) fn note(&mut self, event: &Event) {
        let is_one_of = |kinds: &[Kind], name: &str| kinds.iter().any(|kind| kind.name() == name);
        match event {
            _ if self.records.len() >= CHANGES_MAX => self.needs_recount = true,
            Event::Record { id, kind } if is_one_of(&OF_WINDOW, kind) => {
                self.records.insert(*id);
            }
            Event::Contribution { task, .. } => {
                self.records.insert(*task);
            }
            Event::Record { kind, .. } => self.needs_recount |= is_one_of(&OF_KEYS, kind),
            Event::Fork { .. } | Event::SetAside(_) => self.needs_recount = true,
            _ => {}
        }
    }
}

/// What one window adds to the totals.
#[derive(Debug, Clone, Copy)]
struct Counted {
    /// The stage in which it ended, if it has.
    ended: Option<&'static str>,
    accepted: u64,
    rejected: u64,
}

/// A window that has not ended, so that its stage depends on the time.
#[derive(Debug)]
struct Open {
    view: TaskView,
    phase: Phase,
    is_verified: bool,
}

/// Running totals. They keep about 150 bytes for each past window, because a late record can still change it.
#[derive(Debug)]
pub(super) struct Tally {
    identity: PublicKey,
    node_key: PublicKey,
    totals: Totals,
    windows: BTreeMap<RecordId, Counted>,
    reports: BTreeMap<RecordId, &'static str>,
    open: BTreeMap<RecordId, Open>,
    /// The newest window of each feedback series that this identity operates, by name.
    newest: BTreeMap<String, TaskView>,
}

impl Tally {
    pub(super) fn count(store: &dyn Read, home: &Home) -> Result<Self, StoreError> {
        Self::of_keys(store, home.identity.public(), home.node_key.public())
    }

    pub(super) fn of_keys(
        store: &dyn Read,
        identity: PublicKey,
        node_key: PublicKey,
    ) -> Result<Self, StoreError> {
        let zeros = |states: &[&'static str]| Counts::from_iter(states.iter().map(|state| (*state, 0)));
        let mut tally = Self {
            identity,
            node_key,
            totals: Totals {
                windows: zeros(&["registered", "open", "closing", "closed", "aborted"]),
                reports: zeros(&["accepted", "rejected"]),
                own_reports: Counts::new(),
            },
            windows: BTreeMap::new(),
            reports: BTreeMap::new(),
            open: BTreeMap::new(),
            newest: BTreeMap::new(),
        };
        for view in tasks::tasks(store)? {
            tally.count_window(store, view)?;
        }
        for report in contributor::contributions(store)? {
            tally.count_report(&report);
        }
        Ok(tally)
    }

    pub(super) fn updated(mut self, store: &dyn Read, changes: &Changes) -> Result<Self, StoreError> {
        let mut changed = BTreeSet::new();
        for id in &changes.records {
            changed.extend(task_of(store, id)?);
        }
        for id in changed {
            if let Some(view) = tasks::task(store, &id)? {
                if let Some(report) = contributor::kept(store, view.batch())? {
                    self.count_report(&report);
                }
                self.count_window(store, view)?;
            }
        }
        Ok(self)
    }

    /// Only private totals count reports that the ledger does not show.
    pub(super) fn totals(&self, store: &dyn Read, now: u64, is_private: bool) -> Result<Totals, StoreError> {
        let mut totals = self.totals.clone();
        totals.own_reports.retain(|_, count| is_private && *count > 0);
        for open in self.open.values() {
            let stage = lifecycle::stage(&open.view.task, open.phase, now);
            *totals.windows.entry(stage.name()).or_default() += 1;
            if is_private && !open.is_verified {
                *totals.reports.entry("received").or_default() +=
                    progress::received(store, open.view.batch())?;
            }
        }
        Ok(totals)
    }

    /// Whether this node has joined, operated or aggregated any window.
    pub(super) fn has_history(&self) -> bool {
        !self.windows.is_empty() || !self.reports.is_empty()
    }

    /// The tasks of this identity whose committee is still needed.
    pub(super) fn operated(&self) -> impl Iterator<Item = &TaskView> {
        let open = self.open.values().map(|open| &open.view);
        let single = open.filter(|view| match view.task.kind() {
            TaskKind::Feedback(_) => false,
            TaskKind::Challenge | TaskKind::Campaign(_) => view.author == self.identity,
        });
        single.chain(self.newest.values().filter(|view| {
            let windows = view.task.scheduled_windows().map_or(0, u64::from);
            view.task.window.saturating_add(1) < windows || self.open.contains_key(&view.id)
        }))
    }

    fn count_window(&mut self, store: &dyn Read, view: TaskView) -> Result<(), StoreError> {
        if !monitor::is_own(&view, &self.identity, &self.node_key) {
            return Ok(());
        }
        let batch = batch::batch(store, view.batch())?;
        // Whether a window has ended does not depend on the time.
        let stage = lifecycle::stage(&view.task, batch.phase, 0);
        let transcript = batch.transcript();
        let rejections = transcript.into_iter().flat_map(|agreed| agreed.rejections.iter());
        let counted = Counted {
            ended: (!stage.goes_on()).then_some(stage.name()),
            accepted: transcript.map_or(0, |agreed| agreed.count),
            rejected: rejections.map(|(_, count)| *count).fold(0, u64::saturating_add),
        };
        if let Some(before) = self.windows.insert(view.id, counted) {
            self.apply(before, u64::saturating_sub);
        }
        self.apply(counted, u64::saturating_add);
        let order = |one: &TaskView| {
            (
                one.created_at_ms <= crate::home::now_ms(),
                one.created_at_ms,
                one.task.window,
            )
        };
        let is_own_series = match view.task.kind() {
            TaskKind::Feedback(_) => view.author == self.identity,
            TaskKind::Challenge | TaskKind::Campaign(_) => false,
        };
        if is_own_series
            && self
                .newest
                .get(&view.task.name)
                .is_none_or(|known| order(known) < order(&view))
        {
            self.newest.insert(view.task.name.clone(), view.clone());
        }
        if stage.goes_on() {
            let open = Open {
                view,
                phase: batch.phase,
                is_verified: transcript.is_some(),
            };
            self.open.insert(open.view.id, open);
        } else {
            self.open.remove(&view.id);
        }
        Ok(())
    }

    fn apply(&mut self, counted: Counted, operation: fn(u64, u64) -> u64) {
        let change = |total: &mut u64, count: u64| *total = operation(*total, count);
        if let Some(stage) = counted.ended {
            change(self.totals.windows.entry(stage).or_default(), 1);
        }
        change(
            self.totals.reports.entry("accepted").or_default(),
            counted.accepted,
        );
        change(
            self.totals.reports.entry("rejected").or_default(),
            counted.rejected,
        );
    }

    fn count_report(&mut self, report: &Contribution) {
        // The steps before the upload count as one, because their duration depends on the records.
        let state = if report.waits() { "pending" } else { report.name() };
        *self.totals.own_reports.entry(state).or_default() += 1;
        if let Some(before) = self.reports.insert(report.task, state) {
            self.totals
                .own_reports
                .entry(before)
                .and_modify(|count| *count -= 1);
        }
    }
}

/// The task that a record is, or belongs to.
fn task_of(store: &dyn Read, id: &RecordId) -> Result<Option<RecordId>, StoreError> {
    let Some(record) = log::record(store, id)? else {
        return Ok(None);
    };
    let payload = record.payload();
    Ok(match record.header().kind {
        Kind::Transcript => Transcript::decode(payload).ok().map(|body| body.batch.task),
        Kind::ShareCommitment => ShareCommitment::decode(payload).ok().map(|body| body.batch.task),
        Kind::AggregateShare => AggregateShare::decode(payload).ok().map(|body| body.batch.task),
        Kind::Aggregate => Aggregate::decode(payload).ok().map(|body| body.batch.task),
        Kind::Abort => Abort::decode(payload).ok().map(|body| body.batch.task),
        _ => Some(*id),
    })
}
