//! Standing consent: which windows are joined, and what counts towards the limit.

use fieldmark_api::challenges::{Mode, NextWindow, StandingConsent};
use fieldmark_fl::schema::Schema;
use fieldmark_ledger::{series, tasks};
use fieldmark_protocol::challenge::{Challenge, Slice};
use fieldmark_protocol::machine::Store as _;
use fieldmark_protocol::release::Release;
use fieldmark_protocol::submission::Rule;
use fieldmark_protocol::task::Eligibility;

use super::terms::difference;
use super::*;
use crate::compute::{Job, JobResult, ModelJob};
use crate::io::{
    Command, CommandError, Dataset, DatasetSketch, Event, Input, Output, PrivacyCommand, RegistryCommand,
    Reply, SeriesCommand, SourceBudget,
};
use crate::kernel::audit::Cause;
use crate::lone_node::{Node, committee};
use crate::privacy::budgets;
use crate::series::contributor::State;
use crate::series::join::{Joined, Target};
use crate::{kernel::audit, recovery, specs::challenges};

mod kinds;

/// At δ = 1e-6, two windows of ε = 1 cost ε = 1.45, and three cost 1.80.
const TWO_WINDOWS: f64 = 1.5;
const LENGTH_MS: u64 = 60_000;

/// A node that operates a series and has a dataset for it. The first window is open.
struct Series {
    node: Node,
    first: RecordId,
}

impl Series {
    fn new() -> Self {
        let mut node = Node::keeping(0, 1_000_000);
        node.options.policy.trust.aggregators = [committee()[0].identity].into();
        node.options.policy.epsilon_max = 10.0;
        node = node.restart();
        let mut task = Task::example()
            .with_name("cats")
            .with_committee(committee())
            .with_statistics(&[node.release], &["field"], 50)
            .with_window(0, LENGTH_MS);
        let l2_squared = Schema::new(&params::schema_params(&task))
            .unwrap()
            .l2_sensitivity_squared();
        task.privacy = params::promise((1.0, 1e-6), l2_squared, 1).unwrap();
        let challenge = Challenge {
            name: "cats".into(),
            scenario: "Cats.".into(),
            task: RecordId::new([0; 32]),
            slices: vec![Slice {
                name: "field".into(),
                description: String::new(),
            }],
            clean_slice: "field".into(),
            metric: "accuracy".into(),
            previous: None,
            witnesses: Vec::new(),
            submissions: Rule::default(),
        };
        node.command(Command::Series(SeriesCommand::CreateChallenge {
            task,
            challenge,
        }))
        .unwrap();
        let dataset = Dataset {
            name: "july".into(),
            source: "july".into(),
            version: "1".into(),
            records: 40,
            slices: vec!["field".into()],
            ..Dataset::default()
        };
        let (sketch, budget) = (DatasetSketch::default(), SourceBudget::default());
        node.command(Command::Privacy(PrivacyCommand::AddDataset {
            dataset,
            sketch,
            budget,
        }))
        .unwrap();
        let first = tasks::challenges(node.store()).unwrap()[0].id;
        Self { node, first }
    }

    fn follow(&mut self, challenge: RecordId, epsilon_max: f64) -> Result<Joined, CommandError> {
        let join = Join::with_dataset(Target::Following(challenge), "july");
        self.node.join(join.limited(epsilon_max).open())
    }

    fn leave(&mut self) -> Result<Reply, CommandError> {
        self.node
            .command(Command::Series(SeriesCommand::Leave { task: self.first }))
    }

    /// Registers the next window, which opens when the latest closes.
    fn next(&mut self, add: &[&str], change: impl Fn(&mut Task)) -> RecordId {
        let ask = NextWindow {
            add: add.iter().map(|name| (*name).to_owned()).collect(),
            ..NextWindow::default()
        };
        let operator = self.node.options.keys.identity.public();
        let next = challenges::next(self.node.store(), "cats", &operator, &ask, self.node.now).unwrap();
        let (mut task, challenge) = (next.task, next.challenge);
        change(&mut task);
        self.node
            .command(Command::Series(SeriesCommand::CreateChallenge {
                task,
                challenge,
            }))
            .unwrap();
        series::windows(self.node.store(), &self.first)
            .unwrap()
            .pop()
            .unwrap()
            .challenge
            .id
    }

    /// Sets the clock to the opening of a window, and lets every trial pass. Returns the events of skipped windows.
    fn open(&mut self, window: u64) -> Vec<String> {
        self.node.now = self.node.now.max(window * LENGTH_MS);
        let (mut inputs, mut skipped) = (vec![Input::Timer], Vec::new());
        while let Some(input) = inputs.pop() {
            for output in self.node.driver.step([(self.node.now, input)]).unwrap() {
                match output {
                    Output::Compute { job, work } if matches!(*work, Job::Model(ModelJob::Trial { .. })) => {
                        inputs.push(Input::Done {
                            job,
                            result: JobResult::Tried(Ok(3_000.into())),
                        });
                    }
                    Output::Event(Event::Contribution { state, detail, .. }) if state == "skipped" => {
                        skipped.push(detail)
                    }
                    _ => {}
                }
            }
        }
        skipped
    }

    fn restart(&mut self) {
        self.node.start_from(self.node.store().clone());
    }

    /// The windows with a contribution, whatever became of it.
    fn joined(&self) -> Vec<u64> {
        let all = contributor::contributions(self.node.store()).unwrap();
        all.iter()
            .map(|one| one.window)
            .collect::<BTreeSet<_>>()
            .into_iter()
            .collect()
    }

    /// Marks a window's report as sent, with its contribution and charge in these states.
    fn sent(&mut self, window: u64, state: State, is_refunded: bool) {
        let mut store = self.node.store().clone();
        let all = contributor::contributions(&store).unwrap();
        let mut own = all.into_iter().find(|one| one.window == window).unwrap();
        (own.state, own.schedule.held_back) = (state, false);
        let (mut filter, id) = (
            budgets::filter(&store, "july").unwrap().unwrap(),
            contributor::charge_id(own.batch()),
        );
        filter.reserve(id, Rho::from_units(1)).ok();
        if is_refunded {
            filter.refund(&id)
        } else {
            filter.commit(&id)
        }
        .unwrap();
        let mut writes = Batch::new();
        let key = [b"s".as_slice(), &own.batch().key()].concat();
        writes.put(Column::Contributions, key, serde_json::to_vec(&own).unwrap());
        budgets::put_filter(&mut writes, "july", &filter);
        store.commit(&writes).unwrap();
        self.node.start_from(store);
    }

    fn standing(&self) -> Option<StandingConsent> {
        standing(self.node.store(), &self.first).unwrap()
    }

    fn audited(&self, text: &str) -> usize {
        let entries = self.node.store().scan_all(Column::Meta, audit::PREFIX).unwrap();
        entries
            .iter()
            .filter(|(_, line)| String::from_utf8_lossy(line).contains(text))
            .count()
    }
}

#[test]
fn later_windows_are_joined_when_they_open_until_the_limit_is_reached() {
    let mut series = Series::new();
    assert_eq!(series.follow(series.first, TWO_WINDOWS), Ok(Joined::Accepted));
    let standing = series.standing().unwrap();
    assert_eq!((standing.windows_joined, standing.windows_left), (1, 1));
    series.sent(0, State::Counted, false);
    series
        .node
        .command(Command::Registry(RegistryCommand::Publish(
            Release::example().with_name("dogs", "1.0.0"),
        )))
        .unwrap();
    series.next(&["dogs"], |_| ());
    series.next(&[], |_| ());
    series.restart();
    assert_eq!(series.joined(), [0]);
    assert!(series.open(1).is_empty());
    assert_eq!(series.joined(), [0, 1]);
    let all = contributor::contributions(series.node.store()).unwrap();
    let own = all.iter().find(|one| one.window == 1).unwrap();
    let cause = Cause::Consent("challenge series 'cats'".into());
    assert_eq!(
        (own.mode, &own.state, &own.cause),
        (Mode::Isolated, &State::Reserved, &Some(cause))
    );
    series.sent(1, State::Counted, false);
    let skipped = series.open(2);
    assert!(skipped[0].contains("your limit is 1.5"), "{skipped:?}");
    series.restart();
    let standing = series.standing().unwrap();
    assert_eq!(
        (series.joined(), standing.windows_joined, standing.windows_left),
        (vec![0, 1], 2, 0)
    );
    assert!(
        (1.4..=TWO_WINDOWS).contains(&standing.epsilon_spent),
        "{standing:?}"
    );
    assert_eq!(
        (standing.skipped[0].name.as_str(), &standing.skipped[0].reason),
        ("cats-w2", &skipped[0])
    );
    assert_eq!(series.audited("consent-given"), 1);
}

#[test]
fn windows_that_open_together_share_the_limit() {
    let mut series = Series::new();
    series.follow(series.first, TWO_WINDOWS).unwrap();
    series.sent(0, State::Counted, false);
    series.next(&[], |_| ());
    series.next(&[], |task| task.opens_at_ms = LENGTH_MS);
    assert_eq!((series.open(1).len(), series.joined()), (1, vec![0, 1]));
}

#[test]
fn refunded_reports_do_not_use_up_the_limit_unless_they_are_charged_again() {
    let mut series = Series::new();
    series.follow(series.first, TWO_WINDOWS).unwrap();
    for window in 0..3 {
        series.sent(window, State::Refunded, true);
        series.next(&[], |_| ());
        assert!(series.open(window + 1).is_empty());
    }
    assert_eq!(series.joined(), [0, 1, 2, 3]);
    assert_eq!(series.standing().unwrap().windows_joined, 1);
    series.sent(0, State::Outbox, true);
    assert_eq!(series.standing().unwrap().windows_joined, 2);
}

#[test]
fn a_report_that_was_sent_counts_and_one_that_never_left_does_not() {
    let mut series = Series::new();
    series.follow(series.first, TWO_WINDOWS).unwrap();
    series.sent(0, State::Counted, false);
    for _ in 0..3 {
        series.next(&[], |_| ());
    }
    series.open(1);
    assert_eq!(series.standing().unwrap().windows_joined, 2);
    // Window 1 closes before its report is sent.
    series.node.now = 2 * LENGTH_MS - 1_000;
    series.open(1);
    assert_eq!(series.standing().unwrap().windows_joined, 1);
    assert!(series.open(2).is_empty());
    series.sent(2, State::Failed, true);
    assert_eq!((series.open(3).len(), series.joined()), (1, vec![0, 1, 2]));
}

#[test]
fn leaving_ends_the_consent_and_renewing_it_does_not_reset_the_total() {
    let mut series = Series::new();
    assert_eq!(series.follow(series.first, 0.5).unwrap_err().code, "budget");
    assert_eq!(series.follow(series.first, f64::NAN).unwrap_err().code, "invalid");
    assert_eq!((series.standing(), series.joined()), (None, vec![]));
    series.follow(series.first, 1.0).unwrap();
    series.sent(0, State::Counted, false);
    series.leave().unwrap();
    assert_eq!(series.leave().unwrap_err().code, "not-found");
    let second = series.next(&[], |_| ());
    assert!(series.open(1).is_empty());
    assert_eq!((series.standing(), series.joined()), (None, vec![0]));
    assert_eq!(series.follow(second, 1.0).unwrap_err().code, "budget");
    assert_eq!(series.follow(second, TWO_WINDOWS), Ok(Joined::Accepted));
    assert_eq!(series.standing().unwrap().windows_left, 0);
    assert_eq!(CONSENTS.all(series.node.store()).unwrap().len(), 1);
    series.leave().unwrap();
    let all = contributor::contributions(series.node.store()).unwrap();
    assert!(
        all.iter()
            .any(|one| one.window == 1 && one.state == State::Failed)
    );
    assert_eq!(series.audited("consent-ended"), 2);
}

#[test]
fn a_window_with_other_terms_is_skipped_until_they_are_agreed_to() {
    let mut series = Series::new();
    series.follow(series.first, 3.0).unwrap();
    let second = series.next(&[], |task| task.min_batch += 1);
    let skipped = series.open(1);
    assert!(skipped[0].contains("(different min_batch)"), "{skipped:?}");
    assert_eq!(series.joined(), [0]);
    series.follow(second, 3.0).unwrap();
    series.next(&[], |_| ());
    assert!(series.open(2).is_empty());
    assert_eq!(series.joined(), [0, 1, 2]);
}

#[test]
fn each_difference_is_named() {
    let changed = |change: fn(&mut Task)| {
        let mut now = Task::example().with_name("other").with_window(5, 6);
        change(&mut now);
        difference(&Task::example(), &now).unwrap_or_default()
    };
    assert_eq!(changed(|task| task.statistics.releases.clear()), "");
    assert_eq!(changed(|task| task.privacy.sigma_squared += 1), "");
    assert_eq!(changed(|task| task.committee.reverse()), "committee");
    assert_eq!(
        changed(|task| task.eligibility = Eligibility::List(BTreeSet::new())),
        "eligibility"
    );
    assert_eq!(changed(|task| task.replicate_groups = 2), "replicate groups");
    assert_eq!(changed(|task| task.statistics.slices.clear()), "slices");
    assert_eq!(changed(|task| task.statistics.paired = true), "statistics");
    assert_eq!(changed(|task| task.privacy.epsilon_micro -= 1), "epsilon");
    assert_eq!(changed(|task| task.privacy.delta_pico += 1), "delta");
    assert_eq!(changed(|task| task.reports_expected = 2), "closing rules");
    assert_eq!(changed(|task| task.statistics.records_max += 1), "records_max");
    // A feedback series that does not follow releases keeps its models and noise.
    let (agreed, _) = feedback::tests::example_terms(&Node::keeping(0, 1_000_000));
    let mut now = agreed
        .clone()
        .with_window(agreed.opens_at_ms, agreed.closes_at_ms + 1);
    assert_eq!(difference(&agreed, &now), None);
    now.privacy.sigma_squared += 1;
    assert_eq!(difference(&agreed, &now), Some("noise"));
    now.statistics.releases.clear();
    assert_eq!(difference(&agreed, &now), Some("statistics"));
}

#[test]
fn a_corrupt_consent_has_ended_and_its_reports_still_count() {
    let mut series = Series::new();
    series.follow(series.first, 3.0).unwrap();
    series.sent(0, State::Counted, false);
    let second = series.next(&[], |_| ());
    let (mut store, mut writes) = (series.node.store().clone(), Batch::new());
    writes.put(Column::Meta, CONSENTS.key(series.first.as_bytes()), b"{".to_vec());
    store.commit(&writes).unwrap();
    series.node.start_from(store);
    series.open(1);
    assert_eq!((series.standing(), series.joined()), (None, vec![0]));
    assert!(
        recovery::unreadable(series.node.store()).unwrap()[0]
            .meaning
            .contains("join the series again")
    );
    assert_eq!(series.audited("consent-ended"), 1);
    assert_eq!(series.follow(second, 1.0).unwrap_err().code, "budget");
}

#[test]
fn a_later_window_is_skipped_once_a_key_of_its_committee_is_revoked() {
    let mut series = Series::new();
    series.follow(series.first, 3.0).unwrap();
    series.next(&[], |_| ());
    series.node.revoke_helper();
    assert!(series.open(1).concat().contains("was revoked"));
    assert_eq!(series.joined(), [0]);
}

#[test]
fn a_series_is_listed_as_blocked_once_a_key_is_revoked_even_without_a_later_window() {
    let mut series = Series::new();
    series.follow(series.first, 3.0).unwrap();
    assert_eq!(list(series.node.store()).unwrap()[0].blocked, None);
    series.node.revoke_helper();
    let reason = list(series.node.store()).unwrap().remove(0).blocked.unwrap();
    assert!(
        reason.starts_with("'cats' gets no more reports") && reason.contains("was revoked"),
        "{reason}"
    );
}
