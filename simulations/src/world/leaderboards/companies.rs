//! Neighbouring companies: whoever joins, is absent or exports new records, no difference of two results isolates one of them.

mod oracle;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use fieldmark_api::challenges::NextWindow;
use fieldmark_ledger::series;
use fieldmark_node_core::io::Dataset;
use fieldmark_node_core::privacy::generations::Renewal;
use fieldmark_node_core::series::contributor::{Contribution, contributions};
use fieldmark_node_core::series::join::{Join, Target};
use fieldmark_node_core::series::{feedback, scheduler};
use fieldmark_node_core::specs::challenges::Next;
use fieldmark_protocol::id::ContentHash;
use fieldmark_protocol::release::Release;

use super::*;
use crate::disk::CONCLUDED;
use crate::draws::Draws;
use oracle::Window;

const ALL: [HostId; 7] = [5, 6, 7, 8, 9, 10, 11];
const A: HostId = ALL[0];
const B: HostId = ALL[1];
const C: HostId = ALL[2];
const D: HostId = ALL[3];
const E: HostId = ALL[4];
/// The default for seven listed companies.
const MIN_BATCH: u32 = fieldmark_protocol::task::BATCH_DEFAULT;
const EPSILON_MAX: f64 = 20.0;
/// Enough for a window to open, and for everyone to learn how it ended.
const MARGIN_MS: u64 = 16_000;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Variant {
    /// The operator opens each window, and new records are a new generation.
    Challenge,
    /// Windows follow the schedule and the model's versions, and new records are a statement.
    Feedback,
}

const VARIANTS: [Variant; 2] = [Variant::Challenge, Variant::Feedback];

/// A series for seven companies.
struct Run {
    world: World,
    variant: Variant,
    /// The Challenge record of the first window.
    first: RecordId,
    window_ms: u64,
    /// The number of datasets and of model versions so far.
    serial: u32,
    joined: BTreeSet<HostId>,
    /// The companies that report traffic.
    serving: BTreeSet<HostId>,
}

impl Run {
    /// Only the first window of a feedback series is scheduled within the run, unless `change` shortens its period.
    fn new(variant: Variant, change: impl FnOnce(&mut ChallengeSpec)) -> Self {
        let mut world = World::scripted(1);
        world.ports.exports = Some(BTreeMap::new());
        let model = world.publish(AUTHOR, "model");
        let series =
            "period_seconds = 3600\nwindows = 7\nrate = 1.0\nfollow_releases = true\ncheck_labels = false";
        let mut spec = ChallengeSpec {
            eligible: Some(
                ALL.map(|at| world.host(at).participant.identity().to_string())
                    .into(),
            ),
            min_batch: MIN_BATCH,
            opens_in_seconds: 6,
            clean_slice: "clean".to_owned(),
            statistics: vec!["confusion".to_owned()],
            classes: vec!["denied".to_owned(), "granted".to_owned()],
            conditions: Some(false),
            plans_by_size: Some(false),
            feedback: (variant == Variant::Feedback).then(|| toml::from_str(series).unwrap()),
            ..world.spec("field", &[model])
        };
        change(&mut spec);
        Self {
            first: world.create(&spec),
            world,
            variant,
            window_ms: spec.window_seconds * 1_000,
            serial: 0,
            joined: BTreeSet::new(),
            serving: BTreeSet::new(),
        }
    }

    /// The same after a first result of these companies' datasets.
    fn with_result(variant: Variant, companies: &[HostId], change: impl FnOnce(&mut ChallengeSpec)) -> Self {
        let mut run = Self::new(variant, change);
        for company in companies {
            run.export(*company).unwrap();
        }
        run.world.advance(run.window_ms + MARGIN_MS);
        assert_eq!(run.latest(), companies);
        run
    }

    /// Every join of this harness. It consents to all later windows, with a dataset or else with traffic.
    fn join(
        &mut self,
        company: HostId,
        dataset: Option<String>,
        has_new_records: bool,
    ) -> Result<(), CommandError> {
        let latest = series::latest(self.world.host(company).disk(), &self.first)
            .unwrap()
            .unwrap();
        let task = latest.task.id;
        let join = match (self.variant, dataset) {
            (Variant::Challenge, Some(dataset)) => {
                Join::with_dataset(Target::Following(latest.challenge.id), &dataset).limited(EPSILON_MAX)
            }
            (Variant::Feedback, Some(dataset)) => {
                let mut join = Join::with_dataset(Target::Feedback(task), &dataset).limited(EPSILON_MAX);
                join.options.new_records = has_new_records;
                join.options.version_windows = Some(100);
                join
            }
            (_, None) => {
                let traffic = feedback::TrafficChoice {
                    budget: budget(),
                    ..feedback::TrafficChoice::default()
                };
                Join::with_traffic(task, traffic)
            }
        };
        let command = Command::from(join.distinct_traffic());
        self.world.try_command(company, command)?;
        self.joined.insert(company);
        Ok(())
    }

    /// A company registers records that it has not reported, and joins with them or declares them new.
    fn export(&mut self, company: HostId) -> Result<(), CommandError> {
        self.serial += 1;
        let has_joined = self.joined.contains(&company);
        let mut dataset = Dataset {
            version: ContentHash::of(format!("export {}", self.serial).as_bytes()).to_string(),
            ..self.world.ports.dataset(company)
        };
        if self.variant == Variant::Feedback {
            dataset.name = format!("export-{}", self.serial);
            dataset.source = dataset.name.clone();
        }
        let name = dataset.name.clone();
        let opens = has_joined && self.variant == Variant::Challenge;
        let command = PrivacyCommand::AddVersion {
            dataset,
            sketch: DatasetSketch::default(),
            budget: budget(),
            renewal: Renewal {
                opens,
                is_distinct: opens,
                ..Renewal::default()
            },
        };
        self.world.try_command(company, Command::Privacy(command))?;
        if opens {
            Ok(())
        } else {
            self.join(company, Some(name), has_joined)
        }
    }

    /// Opens the next window of a challenge, or an early window if a feedback series allows one now.
    fn open_window(&mut self) {
        let operator = self.world.host(OPERATOR);
        let changes = NextWindow {
            now: self.variant == Variant::Feedback,
            ..NextWindow::default()
        };
        let identity = operator.participant.identity();
        let next = scheduler::next_window(
            operator.disk(),
            "field",
            &identity,
            &changes,
            operator.clock(self.world.now),
        );
        assert!(next.is_ok() || changes.now);
        if let Ok(Next { task, challenge, .. }) = next {
            self.world.command(
                OPERATOR,
                Command::Series(SeriesCommand::CreateChallenge { task, challenge }),
            );
        }
    }

    /// Makes the series score the datasets again.
    fn reopen(&mut self) {
        if self.variant == Variant::Challenge {
            return self.open_window();
        }
        self.serial += 1;
        let version = Release {
            version: format!("1.{}.0", self.serial),
            ..release("model")
        };
        self.world
            .command(AUTHOR, Command::Registry(RegistryCommand::Publish(version)));
    }

    /// The companies in the result of a further window; none if it is withheld.
    fn measure(&mut self) -> Vec<HostId> {
        let before = self.windows().len();
        self.reopen();
        self.world.advance(self.window_ms + MARGIN_MS);
        assert_eq!(self.windows().len(), before + 1);
        self.latest()
    }

    fn windows(&self) -> Vec<Window> {
        oracle::windows(&self.world, &self.first)
    }

    fn latest(&self) -> Vec<HostId> {
        self.windows().pop().unwrap().counted.into_keys().collect()
    }

    /// A company's contributions, oldest first.
    fn reports(&self, company: HostId) -> Vec<Contribution> {
        let mut reports = contributions(self.world.host(company).disk()).unwrap();
        reports.sort_by_key(|own| own.schedule.from_ms);
        reports
    }

    /// Removes an aggregator's guard: it forgets which companies were in every window so far.
    fn forget_windows(&mut self, aggregator: HostId) {
        self.world.leave(aggregator);
        let mut store = self.world.host(aggregator).disk().snapshot();
        let mut writes = Batch::new();
        for window in series::windows(&store, &self.first).unwrap() {
            writes.delete(
                Column::Aggregation,
                [window.task.batch().key(), vec![CONCLUDED]].concat(),
            );
        }
        store.commit(&writes).unwrap();
        self.world.host_mut(aggregator).replace_store(store);
        self.world.start_late(aggregator);
    }

    /// A company returns, joins, goes offline or exports new records. A refused command leaves it as it was.
    fn change(&mut self, company: HostId, draws: &mut Draws) {
        let has_joined = self.joined.contains(&company);
        if !self.world.host(company).is_up() {
            self.world.start_late(company);
        } else if has_joined && draws.percent(40) {
            self.world.leave(company);
        } else if !self.serving.contains(&company) {
            self.export(company).ok();
        } else if !has_joined {
            self.join(company, None, false).ok();
        }
    }

    /// Checks privacy, liveness and budgets, and returns the windows.
    fn finish(self, label: &str) -> Vec<Window> {
        let windows = self.windows();
        let found = [
            oracle::isolations(&windows),
            oracle::stalls(&windows),
            oracle::wrong_charges(&self.world),
        ];
        assert_eq!(found.concat(), Vec::<String>::new(), "{:?} {label}", self.variant);
        self.world.finish();
        windows
    }
}

fn budget() -> SourceBudget {
    SourceBudget {
        epsilon: Some(EPSILON_MAX),
        delta: Some(1e-6),
        order: None,
    }
}

/// Runs the schedule of a seed. In a feedback series, windows overlap, and at least one company reports traffic.
fn drawn(variant: Variant, seed: u64) -> Vec<Window> {
    let mut draws = Draws::of(seed, "companies");
    let mut run = Run::new(variant, |spec| {
        spec.feedback
            .iter_mut()
            .for_each(|series| series.period_seconds = 30)
    });
    let mut companies = ALL;
    draws.shuffle(&mut companies);
    if variant == Variant::Feedback {
        run.serving = companies
            .into_iter()
            .filter(|at| *at == companies[0] || draws.percent(15))
            .collect();
    }
    let starting = 3 + draws.index(4);
    for company in &companies[..starting] {
        run.change(*company, &mut draws);
    }
    assert_eq!(run.joined.len(), starting);
    for _ in 0..6 {
        run.world.advance(25_000);
        draws.shuffle(&mut companies);
        for company in &companies[..draws.index(4)] {
            run.change(*company, &mut draws);
        }
        if variant == Variant::Challenge || draws.percent(70) {
            run.reopen();
        }
        if variant == Variant::Feedback && draws.percent(40) {
            run.open_window();
        }
    }
    for company in ALL {
        if !run.world.host(company).is_up() {
            run.world.start_late(company);
        }
    }
    run.world.advance(65_000);
    run.finish(&format!("seed {seed}"))
}

fn check_seeds(seeds: Range<u64>) {
    let runs = Vec::from_iter(seeds.flat_map(|seed| VARIANTS.map(|variant| drawn(variant, seed))));
    let later = Vec::from_iter(runs.iter().flat_map(|windows| windows.iter().skip(1)));
    let is_trimmed = |window: &&Window| (1..window.received.len()).contains(&window.counted.len());
    let is_withheld =
        |window: &&Window| window.counted.is_empty() && window.received.len() >= MIN_BATCH as usize;
    assert!(later.iter().any(is_trimmed) && later.iter().any(is_withheld));
    assert!(later.iter().filter(|window| !window.counted.is_empty()).count() >= runs.len() / 2);
}

#[test]
fn no_difference_of_two_windows_isolates_a_company() {
    check_seeds(0..4);
}

#[test]
#[ignore = "slow: many runs or records"]
fn no_difference_of_two_windows_isolates_a_company_in_many_schedules() {
    check_seeds(4..54);
}

#[test]
fn without_the_rule_a_difference_isolates_a_company() {
    for variant in VARIANTS {
        let mut run = Run::with_result(variant, &[A, B, C, D], |_| ());
        run.forget_windows(LEADER);
        run.forget_windows(HELPER);
        run.world.leave(D);
        assert_eq!(run.measure(), [A, B, C]);
        assert_eq!(oracle::isolations(&run.windows()).len(), oracle::TOTALS.len());
    }
}

#[test]
fn one_aggregator_that_applies_the_rule_is_enough() {
    for forgetful in [LEADER, HELPER] {
        let mut run = Run::with_result(Variant::Challenge, &[A, B, C, D], |_| ());
        run.forget_windows(forgetful);
        run.world.leave(D);
        assert!(run.measure().is_empty());
        run.finish("");
    }
}

#[test]
fn a_late_company_is_left_out_and_refunded_and_enters_with_new_records() {
    for variant in VARIANTS {
        let mut run = Run::with_result(variant, &[A, B, C], |_| ());
        run.export(D).unwrap();
        assert_eq!(run.measure(), [A, B, C]);
        // A version window can close before the late report has left.
        assert!(run.reports(D)[0].is_left_out || variant == Variant::Feedback);
        for aggregator in [LEADER, HELPER] {
            let shares = [run.reports(D)[0].batch().key(), vec![b'O']].concat();
            let store = run.world.host(aggregator).disk();
            assert!(store.scan_all(Column::Aggregation, &shares).unwrap().is_empty());
        }
        run.export(A).unwrap();
        run.export(B).unwrap();
        assert!(run.measure().contains(&D));
        run.finish("");
    }
}

#[test]
fn a_version_is_measured_when_the_absent_company_returns() {
    for variant in VARIANTS {
        let mut run = Run::with_result(variant, &[A, B, C, D], |_| ());
        run.world.leave(D);
        assert!(run.measure().is_empty());
        run.world.start_late(D);
        assert_eq!(run.measure(), [A, B, C, D]);
        run.finish("");
    }
}

#[test]
fn two_newcomers_displace_a_company_until_something_else_changes() {
    let mut run = Run::with_result(Variant::Challenge, &[A, B, C], |_| ());
    run.export(D).unwrap();
    run.export(E).unwrap();
    let counted = run.measure();
    assert!(counted.len() == 4 && counted.ends_with(&[D, E]), "{counted:?}");
    assert_eq!(run.measure(), counted);
    let displaced = [A, B, C]
        .into_iter()
        .find(|company| !counted.contains(company))
        .unwrap();
    let last = run.reports(displaced).pop().unwrap();
    assert!(last.is_left_out && last.detail.contains("can repeat"), "{last:?}");
    for company in [displaced, D, E] {
        run.export(company).unwrap();
    }
    assert_eq!(run.measure(), [A, B, C, D, E]);
    run.finish("");
}

#[test]
fn a_waiting_dataset_pays_for_one_send_time() {
    let mut run = Run::with_result(Variant::Challenge, &[A, B, C, D], |spec| {
        spec.plans_by_size = Some(true);
        spec.window_seconds = 60;
    });
    run.world.leave(D);
    for _ in 0..3 {
        assert!(run.measure().is_empty());
    }
    let has_paid = Vec::from_iter(run.reports(A).iter().map(|own| own.time_charge.is_some()));
    assert_eq!(has_paid, [true, true, false, false]);
    run.finish("");
}
