//! Registering data and admitting persons take turns with the trials of isolated reports, so that neither changes when a report starts.
//!
//! The next [`Trial`] waits for such [`Work`], whose duration is padded to a time that follows from the dataset's declared size. Turns are
//! granted in the order of arrival. Admission also waits for the time at which the current report leaves, which ε covers.

use std::sync::Arc;
use std::time::Duration;

use fieldmark_node_core::io::Dataset;
use fieldmark_node_core::series::consent;
use fieldmark_node_core::series::contributor::{self, Contribution, Schedule, State};
use fieldmark_protocol::aggregation::BatchId;
use fieldmark_protocol::machine::{Read, StoreError};
use tokio::runtime::Handle;
use tokio::sync::{OwnedRwLockReadGuard, OwnedRwLockWriteGuard, RwLock};
use tokio::time::{Instant, sleep};

use crate::datasets::timing;
use crate::home::now_ms;
use crate::services::failure::Failure;
use crate::services::handle::{NodeHandle, USER};

/// How often waiting work looks whether the report has left, or was dropped.
const REPORT_POLL: Duration = Duration::from_millis(200);
/// The time for uploading a report.
const UPLOAD_MS: u64 = 500;
/// How many times its planned duration an evaluation is waited for. One that keeps failing must not block the owner for its whole window.
const OVERRUN_MAX: u64 = 4;
/// How often, and for how long, a finished trial looks for its charge.
const CHARGE_POLL: Duration = Duration::from_millis(5);
const CHARGE_WAIT_MAX: Duration = Duration::from_secs(5);
/// The planned duration of work that fails before its dataset's size is known.
const PLANNED_DEFAULT: Duration = Duration::from_secs(1);

/// Shared by all work, and exclusive for a trial or a label check.
#[derive(Debug, Clone, Default)]
struct Turns(Arc<RwLock<()>>);

/// The turn of work whose duration depends on private data. No trial starts until it is dropped.
pub(crate) struct Work {
    node: NodeHandle,
    turn: Option<OwnedRwLockReadGuard<()>>,
    started: Instant,
    planned: Duration,
    /// Whether a report was under way when it began. None can start later.
    is_beside_report: bool,
}

impl Work {
    /// Waits until no isolated report is being prepared. Never call it during a trial, which it would wait for.
    pub(crate) async fn begin(node: &NodeHandle) -> Self {
        let turn = node.state::<Turns>().0.read_owned().await;
        await_reports(node).await;
        Self::new(node, turn)
    }

    /// As [`Self::begin`] for a registration, which waits only for a trial or a label check. It must [end](Self::end).
    pub(crate) async fn registration(node: &NodeHandle) -> Self {
        Self::new(node, node.state::<Turns>().0.read_owned().await)
    }

    fn new(node: &NodeHandle, turn: OwnedRwLockReadGuard<()>) -> Self {
        Self {
            node: node.clone(),
            turn: Some(turn),
            started: Instant::now(),
            planned: PLANNED_DEFAULT,
            is_beside_report: is_reporting(node),
        }
    }

    /// Beside a report, starts only after it if the data `has_persons`. Their registration changes what they can afford, so a race with
    /// the report's admission would decide who takes part.
    pub(crate) async fn yield_if(&mut self, has_persons: impl Future<Output = bool>) {
        if !self.is_beside_report {
            return;
        }
        // Finding out may read records, so the new start must not depend on how long that takes.
        let node = self.node.clone();
        let left = tokio::spawn(async move {
            await_reports(&node).await;
            Instant::now()
        });
        if !has_persons.await {
            left.abort();
        } else if let Ok(left) = left.await {
            (self.started, self.is_beside_report) = (left, false);
        }
    }

    /// Beside a report, waits for the rest of the planned time: how much the report has slowed the work follows from its records.
    pub(crate) async fn end(mut self) {
        if self.is_beside_report {
            timing::pad(self.started, self.planned).await;
            self.turn = None;
        }
    }

    /// Plans the time for reading all of this dataset.
    pub(crate) fn plan_for(&mut self, data: &Dataset) {
        self.planned = timing::refresh(&data.declaration());
    }

    /// Runs the work to its end even if its client disconnects, because the threads that read its data cannot be cancelled.
    pub(crate) async fn detached<T, F>(self, work: impl FnOnce(Self) -> F) -> Result<T, Failure>
    where
        T: Send + 'static,
        F: Future<Output = Result<T, Failure>> + Send + 'static,
    {
        let work = Box::pin(work(self));
        // A new task does not inherit the user whom the audit log names.
        let task = match USER.try_with(String::clone) {
            Ok(user) => tokio::spawn(USER.scope(user, work)),
            Err(_) => tokio::spawn(work),
        };
        let ended = task.await;
        ended.map_err(|error| Failure::internal(error.to_string()))?
    }

    /// Keeps the turn for the rest of the planned time, without delaying the caller.
    fn pad(&mut self) {
        let (started, planned) = (self.started, self.planned);
        if let (Some(turn), Ok(runtime)) = (self.turn.take(), Handle::try_current()) {
            runtime.spawn(async move {
                timing::pad(started, planned).await;
                drop(turn);
            });
        }
    }
}

impl Drop for Work {
    fn drop(&mut self) {
        if has_tasks(&self.node.store).unwrap_or(true) {
            self.pad();
        }
    }
}

/// The exclusive turn of a label check, whose holder pads its own time.
pub(crate) struct Check {
    turn: OwnedRwLockWriteGuard<()>,
}

impl Check {
    /// Waits until earlier work has ended, and no isolated report is being prepared.
    pub(crate) async fn begin(node: &NodeHandle) -> Self {
        let turn = node.state::<Turns>().0.write_owned().await;
        await_reports(node).await;
        Self { turn }
    }

    /// Ends the turn of a holder that does not wait. It is kept for the planned time if another task's trial could be waiting for it.
    pub(crate) fn release(self, node: &NodeHandle, started: Instant, planned: Duration) {
        if has_tasks(&node.store).unwrap_or(true) {
            self.pad(started, planned);
        }
    }

    /// Keeps the turn for the rest of the planned time, without delaying the caller.
    fn pad(self, started: Instant, planned: Duration) {
        let turn = self.turn;
        tokio::spawn(async move {
            timing::pad(started, planned).await;
            drop(turn);
        });
    }
}

/// Waits until the reports that are under way have left.
async fn await_reports(node: &NodeHandle) {
    while is_reporting(node) {
        sleep(REPORT_POLL).await;
    }
}

/// Whether an isolated report has yet to leave. The work itself reports a store that cannot be read.
fn is_reporting(node: &NodeHandle) -> bool {
    contributor::under_way(&node.store).is_ok_and(|all| busy_until_ms(&all) > now_ms())
}

/// The turn of a task's trial.
pub(crate) struct Trial {
    _turn: OwnedRwLockWriteGuard<()>,
    batch: BatchId,
    version: Option<String>,
}

impl Trial {
    /// Waits until earlier work has ended.
    pub(crate) async fn begin(node: &NodeHandle, batch: BatchId) -> Self {
        let version = uncharged_version(node, batch);
        Self {
            _turn: node.state::<Turns>().0.write_owned().await,
            batch,
            version,
        }
    }

    /// Ends the turn once the core has stored what follows from the trial's result, so that waiting work sees the report's schedule.
    pub(crate) async fn end(self, node: &NodeHandle) {
        let started = Instant::now();
        while self.version.is_some()
            && uncharged_version(node, self.batch) == self.version
            && started.elapsed() < CHARGE_WAIT_MAX
        {
            sleep(CHARGE_POLL).await;
        }
    }
}

/// The dataset version of a contribution that awaits its charge.
fn uncharged_version(node: &NodeHandle, batch: BatchId) -> Option<String> {
    let own = contributor::kept(&node.store, batch).ok()??;
    (own.state == State::Joined).then_some(own.version)
}

/// Whether a trial can start without a further command.
fn has_tasks(store: &dyn Read) -> Result<bool, StoreError> {
    let is_waiting = |own: &Contribution| own.state == State::Joined;
    Ok(contributor::under_way(store)?.iter().any(is_waiting)
        || consent::list(store)?.iter().any(|row| row.follows))
}

/// When the last of these reports has left.
fn busy_until_ms(contributions: &[Contribution]) -> u64 {
    let ends = contributions.iter().map(|own| end_ms(&own.state, own.schedule));
    ends.max().unwrap_or(0)
}

fn end_ms(state: &State, schedule: Schedule) -> u64 {
    let planned = schedule.leaves_at_ms.saturating_sub(schedule.from_ms);
    let duration = match state {
        // A report in trusted mode has no plan to keep.
        _ if planned == 0 => return 0,
        State::Reserved => planned.saturating_mul(OVERRUN_MAX),
        _ => planned,
    };
    schedule
        .from_ms
        .saturating_add(duration)
        .saturating_add(UPLOAD_MS)
}

#[cfg(test)]
mod tests {
    use fieldmark_protocol::RecordId;
    use futures::FutureExt as _;

    use super::*;
    use crate::home::{Home, InitOptions};
    use crate::http::testing;

    fn start(directory: &tempfile::TempDir) -> (NodeHandle, BatchId) {
        let home = Home::create(&directory.path().join("home"), InitOptions::default()).unwrap();
        let batch = BatchId {
            task: RecordId::new([1; 32]),
            window: 0,
        };
        (testing::start(&Arc::new(home)), batch)
    }

    #[test]
    fn work_waits_for_the_planned_time_even_if_the_records_are_scored() {
        let schedule = |leaves_at_ms| Schedule {
            from_ms: 10_000,
            leaves_at_ms,
            held_back: true,
        };
        let scored = State::Charged { values: Vec::new() };
        assert_eq!(end_ms(&scored, schedule(15_000)), 15_500);
        assert_eq!(end_ms(&State::Outbox, schedule(15_000)), 15_500);
        assert_eq!(end_ms(&State::Reserved, schedule(15_000)), 30_500);
        assert_eq!(end_ms(&scored, schedule(10_000)), 0);
        assert_eq!(end_ms(&State::Joined, Schedule::default()), 0);
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn work_and_trials_exclude_each_other_in_the_order_of_arrival() {
        let directory = tempfile::tempdir().unwrap();
        let (node, batch) = start(&directory);
        let first = Trial::begin(&node, batch).await;
        let (mut work, mut second) = (Box::pin(Work::begin(&node)), Box::pin(Trial::begin(&node, batch)));
        assert!(work.as_mut().now_or_never().is_none());
        assert!(second.as_mut().now_or_never().is_none());
        first.end(&node).await;
        let work = work.await;
        assert!(second.as_mut().now_or_never().is_none());
        drop(work);
        assert!(second.now_or_never().is_some());
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn work_keeps_its_turn_when_its_client_disconnects() {
        let directory = tempfile::tempdir().unwrap();
        let (node, batch) = start(&directory);
        let (finish, finished) = tokio::sync::oneshot::channel::<()>();
        let request = Work::begin(&node)
            .await
            .detached(async move |_turn| Ok(finished.await));
        assert!(request.now_or_never().is_none());
        assert!(Trial::begin(&node, batch).now_or_never().is_none());
        finish.send(()).unwrap();
        Trial::begin(&node, batch).await;
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn a_registration_takes_its_planned_time_only_beside_a_report() {
        let directory = tempfile::tempdir().unwrap();
        let (node, _) = start(&directory);
        assert!(Work::registration(&node).await.end().now_or_never().is_some());
        let mut work = Work::registration(&node).await;
        (work.is_beside_report, work.planned) = (true, Duration::from_secs(3_600));
        assert!(work.end().now_or_never().is_none());
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn only_data_with_persons_starts_again_after_a_report() {
        let directory = tempfile::tempdir().unwrap();
        let (node, _) = start(&directory);
        for has_persons in [false, true] {
            let mut work = Work::registration(&node).await;
            let started = work.started;
            work.is_beside_report = true;
            work.yield_if(async { has_persons }).await;
            assert_eq!(
                (work.started > started, work.is_beside_report),
                (has_persons, !has_persons)
            );
        }
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn a_trial_waits_for_a_label_check_whose_holder_does_not() {
        let directory = tempfile::tempdir().unwrap();
        let (node, batch) = start(&directory);
        let check = Check::begin(&node).await;
        check.pad(Instant::now(), Duration::from_secs(3_600));
        assert!(Trial::begin(&node, batch).now_or_never().is_none());
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn a_trial_waits_for_the_planned_time_of_work_that_ends_early() {
        let directory = tempfile::tempdir().unwrap();
        let (node, batch) = start(&directory);
        let (started, data) = (Instant::now(), Dataset::default());
        let mut work = Work::begin(&node).await;
        work.plan_for(&data);
        work.pad();
        drop(work);
        Trial::begin(&node, batch).await;
        assert!(started.elapsed() >= timing::refresh(&data.declaration()));
    }
}
