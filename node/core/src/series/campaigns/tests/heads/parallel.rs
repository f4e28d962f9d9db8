//! What a company pays when the comparison, or the selection that replaces it, is charged in parallel with the rounds.

use fieldmark_api::budgets::Reconcile;
use fieldmark_api::persons::DatasetPersons;
use fieldmark_fl::budget::{ChargeState, Filter};
use fieldmark_protocol::machine::{Batch, Store as _};

use super::super::chain::{aggregators, release};
use super::*;
use crate::privacy::{budgets, datasets};
use crate::series::campaigns::is_sampled;
use crate::series::{consent, restore};

/// Makes a head campaign end with a comparison, or with a selection.
type Ending = fn(Campaign) -> Campaign;
const ENDINGS: [Ending; 2] = [std::convert::identity, improving];

/// A company that has sent its report to the only round of a campaign, which is released.
struct Trained {
    company: Company,
    round: RecordId,
    result: RecordId,
    /// The cost of the round and of the comparison, in units of ρ.
    costs: (u64, u64),
}

impl Trained {
    /// The round has ε = 2. Without a `limit`, the company allows exactly the campaign's total.
    fn new(ending: Ending, comparison: f64, limit: Option<f64>, change: impl FnOnce(&mut Dataset)) -> Self {
        let mut company = Company::new(|campaign| {
            let mut wishes = head_wishes(campaign.base().unwrap(), 1);
            wishes.comparison.0 = comparison;
            *campaign = ending(compose(wishes).unwrap());
        });
        let data = register(&mut company.node, change);
        let cost = Cost::for_dataset(&company.campaign, &data.declaration(), Mode::Isolated).unwrap();
        let limit = limit.unwrap_or_else(|| epsilon(&company.campaign, cost.total()));
        company.join(Mode::Isolated, limit).unwrap();
        let round = company.report(0);
        let mut trained = Self {
            company,
            round,
            result: round,
            costs: (cost.rounds[0].units(), cost.comparison.units()),
        };
        trained.sent(round, |_, _| {});
        let node = &mut trained.company.node;
        let mut store = node.store().clone();
        let blob = release(&mut store, &mut aggregators(), round, 1);
        store.commit(&blob).unwrap();
        node.start_from(store);
        let result = Release {
            trained: Some(round),
            ..with_head(Release::example().with_name("pets", "1.1.0"))
        };
        trained.result = recorded(node, Command::Registry(RegistryCommand::Publish(result)));
        trained
    }

    fn filter(&self) -> Filter {
        let store = self.company.node.store();
        let data = datasets::dataset(store, "july").unwrap().unwrap();
        budgets::filter(store, &data.source).unwrap().unwrap()
    }

    fn own(&self, task: RecordId) -> Contribution {
        let all = contributor::contributions(self.company.node.store()).unwrap();
        all.into_iter().find(|own| own.task == task).unwrap()
    }

    /// Marks a report as sent, and restarts the node.
    fn sent(&mut self, task: RecordId, change: impl FnOnce(&mut Contribution, &mut Filter)) {
        let (mut own, mut filter, mut writes) = (self.own(task), self.filter(), Batch::new());
        (own.state, own.schedule.held_back) = (State::Counted, false);
        let source = own.source.clone();
        change(&mut own, &mut filter);
        own.put(&mut writes);
        budgets::put_filter(&mut writes, &source, &filter);
        let mut store = self.company.node.store().clone();
        store.commit(&writes).unwrap();
        self.company.node.start_from(store);
    }

    fn comparison(&self, window: u64) -> Task {
        let position = TaskPosition {
            campaign: self.company.id,
            window,
            reports_expected: 2,
            opens_at_ms: self.company.node.now + 10_000,
            ..TaskPosition::default()
        };
        if self.company.campaign.kind().is_improvement() {
            return self.company.campaign.task(&TaskPosition {
                number: 1,
                previous: Some(self.round),
                ..position
            });
        }
        self.company.campaign.compared(&position, self.result)
    }

    /// Reports to a comparison, unless the node refuses it.
    fn compare(&mut self, window: u64) -> Option<RecordId> {
        let (task, trial) = self.company.open(&self.comparison(window));
        let (job, result) = (trial?, JobResult::Tried(Ok(500.into())));
        self.company.step(Input::Done { job, result });
        let own = self.own(task);
        assert_eq!(own.state, State::Reserved, "{}", own.detail);
        self.sent(task, |_, _| {});
        Some(task)
    }

    fn rejoin(&mut self, mode: Mode) {
        let leave = SeriesCommand::Leave {
            task: self.company.id,
        };
        self.company.node.command(Command::Series(leave)).unwrap();
        self.company.join(mode, 10.0).unwrap();
    }

    /// What the source has spent. The consent must count the same.
    fn spent(&self) -> u64 {
        let spent = self.filter().spent();
        for row in consent::list(self.company.node.store()).unwrap() {
            assert!((row.epsilon_spent - epsilon(&self.company.campaign, spent)).abs() < 1e-9);
        }
        spent.units()
    }
}

/// Registers the dataset `july` again, with a change.
pub(super) fn register(node: &mut Node, change: impl FnOnce(&mut Dataset)) -> Dataset {
    let mut data = datasets::dataset(node.store(), "july").unwrap().unwrap();
    change(&mut data);
    let budget = SourceBudget {
        epsilon: Some(20.0),
        ..SourceBudget::default()
    };
    let mut run = |command| node.command(Command::Privacy(command)).unwrap();
    if data.persons.is_some() {
        run(PrivacyCommand::RemoveDataset("july".into()));
        let (dataset, sketch) = (data.clone(), DatasetSketch::default());
        run(PrivacyCommand::OpenPopulation {
            dataset,
            sketch,
            budget,
            period: None,
        });
        run(PrivacyCommand::Carried {
            source: "july".into(),
            are_persons_known: true,
        });
    }
    let (dataset, sketch) = (data.clone(), DatasetSketch::default());
    run(PrivacyCommand::AddDataset {
        dataset,
        sketch,
        budget,
    });
    data
}

pub(super) fn with_persons(data: &mut Dataset) {
    data.source = "patients".into();
    data.persons = Some(DatasetPersons {
        count: 40,
        persons_max: 40,
        rows_max: 40,
        ..DatasetPersons::default()
    });
}

fn refund(own: &mut Contribution, filter: &mut Filter) {
    own.state = State::Refunded;
    filter.refund(&contributor::charge_id(own.batch())).unwrap();
}

#[test]
fn a_campaign_costs_the_larger_of_its_rounds_and_its_comparison() {
    for ending in ENDINGS {
        for comparison in [1.0, 3.0] {
            for change in [|_: &mut Dataset| {}, with_persons] {
                let mut trained = Trained::new(ending, comparison, None, change);
                trained.compare(1).unwrap();
                assert_eq!(trained.spent(), trained.costs.0.max(trained.costs.1));
                let (filter, round) = (trained.filter(), trained.own(trained.round).batch());
                let total = epsilon(&trained.company.campaign, filter.spent());
                assert!((total - comparison.max(2.0)).abs() < 1e-2, "{total}");
                // The round can no longer be refunded.
                let charge = filter.charge(&contributor::charge_id(round)).unwrap();
                assert_eq!(charge.state, ChargeState::Committed);
            }
        }
    }
}

#[test]
fn a_stated_bound_avoids_the_cost_of_sampling() {
    for is_per_person in [false, true] {
        let mut company = Company::new(|campaign| {
            let mut wishes = head_wishes(campaign.base().unwrap(), 1);
            wishes.statistics.records_max = 5_000;
            *campaign = compose(wishes).unwrap();
        });
        let stated = Cost::of(&company.campaign).unwrap();
        let limit = epsilon(&company.campaign, stated.total());
        let mut data = register(&mut company.node, |data| data.records = 5_003);
        let refusal = company.join(Mode::Isolated, limit).unwrap_err();
        assert!(refusal.message.contains("exceeds records_max"), "{refusal:?}");
        assert!(is_sampled(&company.campaign, &data.declaration()));

        data = register(&mut company.node, |data| {
            data.stated_max = Some(6_000);
            if is_per_person {
                with_persons(data);
                data.persons.as_mut().unwrap().persons_max = 6_000;
            }
        });
        assert_eq!(
            Cost::for_dataset(&company.campaign, &data.declaration(), Mode::Isolated).unwrap(),
            stated
        );
        company.join(Mode::Isolated, limit).unwrap();
        company.report(0);
        let filter = budgets::filter(company.node.store(), &data.source)
            .unwrap()
            .unwrap();
        assert_eq!(filter.spent(), stated.rounds[0]);
    }
}

#[test]
fn repeated_comparisons_share_the_credit_and_a_later_round_is_charged_in_full() {
    for ending in ENDINGS {
        let mut trained = Trained::new(ending, 1.3, Some(10.0), |_| {});
        let (round, comparison) = trained.costs;
        assert!((2 * comparison..3 * comparison).contains(&round));
        for count in 1..=4 {
            trained.compare(count).unwrap();
            assert_eq!(trained.spent(), round.max(count * comparison));
        }
        trained.company.report(5);
        assert_eq!(trained.spent(), 4 * comparison + round);
    }
}

#[test]
fn a_tight_limit_allows_another_comparison_only_after_a_refund() {
    for ending in ENDINGS {
        let mut trained = Trained::new(ending, 1.9, None, |_| {});
        let aborted = trained.compare(1).unwrap();
        trained.sent(aborted, refund);
        trained.compare(2).unwrap();
        assert_eq!(trained.compare(3), None);
        assert_eq!(trained.spent(), trained.costs.0);
    }
}

#[test]
fn a_comparison_is_charged_in_full_unless_its_records_were_certainly_held_out() {
    type Case = (fn(&mut Dataset), fn(&mut Trained));
    let cases: [Case; 10] = [
        (
            |_| {},
            |it| drop(register(&mut it.company.node, |data| data.stated_max = Some(45))),
        ),
        (|data| data.kind = "pictures".into(), |_| {}),
        (|data| data.records = 51, |_| {}),
        (
            |_| {},
            |it| drop(register(&mut it.company.node, |data| data.version = "2".into())),
        ),
        (
            |_| {},
            |it| drop(register(&mut it.company.node, |data| data.reading = "{}".into())),
        ),
        (|_| {}, |it| it.rejoin(Mode::Trusted)),
        (with_persons, |it| it.rejoin(Mode::Isolated)),
        (|_| {}, |it| it.sent(it.round, refund)),
        (
            |_| {},
            |it| it.sent(it.round, |own, _| own.schedule.held_back = true),
        ),
        // As an earlier release stored it.
        (|_| {}, |it| it.sent(it.round, |own, _| own.split = None)),
    ];
    for (case, (data, change)) in cases.into_iter().enumerate() {
        for ending in ENDINGS {
            let mut trained = Trained::new(ending, 1.0, Some(10.0), data);
            change(&mut trained);
            let before = trained.filter().spent().units();
            assert!(trained.compare(1).is_some(), "case {case}");
            assert_eq!(trained.spent() - before, trained.costs.1, "case {case}");
        }
    }
    let inside = Cost::of(&campaign(&with_data())).unwrap();
    assert_eq!(
        Some(inside.total()),
        inside.rounds[0].checked_add(inside.comparison)
    );
}

#[test]
fn images_cost_the_sum_only_in_isolated_mode_without_a_pixel_limit() {
    let mut company = Company::new(|_| {});
    let data = register(&mut company.node, |data| data.kind = "pictures".into());
    let refused = company.join(Mode::Isolated, 2.01).unwrap_err().message;
    assert!(refused.contains("states no pixels_max"), "{refused}");
    company.join(Mode::Trusted, 2.01).unwrap();
    company.campaign.round.statistics.extra.pixels_max = 65_536;
    assert!(is_parallel(
        &company.campaign,
        &data.declaration(),
        Mode::Isolated
    ));
}

#[test]
fn everyone_pays_for_the_rounds_that_cover_a_comparison_interrupted_by_a_backup() {
    for ending in ENDINGS {
        let mut trained = Trained::new(ending, 1.0, None, with_persons);
        let (task, trial) = trained.company.open(&trained.comparison(1));
        let (job, result) = (trial.unwrap(), JobResult::Tried(Ok(500.into())));
        trained.company.step(Input::Done { job, result });
        let node = &mut trained.company.node;
        let mut store = node.store().clone();
        store
            .commit(&restore::mark(&store, node.now, node.now).unwrap())
            .unwrap();
        node.start_from(store);
        let request = Reconcile {
            confirm: true,
            ..Reconcile::default()
        };
        node.command(Command::Series(SeriesCommand::Reconcile(request)))
            .unwrap();
        let shown = crate::privacy::spending::with_persons(node.store(), node.now).unwrap();
        let population = shown.into_iter().find_map(|budget| budget.population).unwrap();
        assert!((population.epsilon_everyone - 2.0).abs() < 1e-2, "{population:?}");
        assert_eq!(trained.own(task).split, None);
    }
}

#[test]
fn a_restored_node_assumes_a_comparison_that_its_limit_allowed_only_in_parallel() {
    for ending in ENDINGS {
        let mut trained = Trained::new(ending, 3.0, None, |_| {});
        let (task, node) = (trained.comparison(1), &mut trained.company.node);
        let mut store = node.store().clone();
        store
            .commit(&restore::mark(&store, node.now, task.closes_at_ms).unwrap())
            .unwrap();
        node.now = task.closes_at_ms;
        node.start_from(store);
        node.learn(&author(), Kind::Task, task.encode());
        let request = Reconcile {
            confirm: true,
            ..Reconcile::default()
        };
        node.command(Command::Series(SeriesCommand::Reconcile(request)))
            .unwrap();
        assert_eq!(trained.spent(), trained.costs.0 + trained.costs.1);
    }
}

#[test]
fn a_campaign_pays_for_one_send_time_on_top_of_the_larger_side() {
    for change in [|_: &mut Dataset| {}, with_persons] {
        let mut company = Company::new(|campaign| {
            let mut wishes = head_wishes(campaign.base().unwrap(), 1);
            wishes.statistics.extra.plans_by_size = true;
            wishes.comparison.0 = 3.0;
            wishes.head.as_mut().unwrap().first_round_ms = 60_000;
            *campaign = compose(wishes).unwrap();
        });
        let data = register(&mut company.node, change);
        let cost = Cost::of(&company.campaign).unwrap();
        assert!(cost.time > Rho::ZERO);
        assert_eq!(cost.comparison.checked_add(cost.time), Some(cost.total()));
        company.join(Mode::Isolated, 10.0).unwrap();
        let mut steps = Vec::new();
        for window in 0..2 {
            let (task, trial) = company.open(&company.round(window));
            let result = JobResult::Tried(Ok(crate::lone_node::SIZED_PLAN));
            company.step(Input::Done {
                job: trial.unwrap(),
                result,
            });
            let step = fieldmark_ledger::tasks::task(company.node.store(), &task)
                .unwrap()
                .unwrap();
            let own = contributor::kept(company.node.store(), step.batch())
                .unwrap()
                .unwrap();
            assert_eq!(
                (own.state, own.time_charge.is_some()),
                (State::Reserved, window == 0)
            );
            // The report never leaves, and is refunded.
            company.node.now = step.task.closes_at_ms;
            company.step(Input::Timer);
            steps.push(step);
        }
        let store = company.node.store();
        assert_eq!(spent(&charges(store, &data.source, &steps).unwrap()), cost.time);
        assert_eq!(
            consent::list(store).unwrap()[0].epsilon_spent,
            epsilon(&company.campaign, cost.time)
        );
    }
}

#[test]
fn a_sample_pays_four_times_for_the_rounds_and_for_the_selection() {
    let mut trained = Trained::new(improving, 2.0, None, |data| data.records = 51);
    trained.compare(1).unwrap();
    let stated = Cost::of(&trained.company.campaign).unwrap();
    let both = stated.rounds[0].units() + stated.comparison.units();
    assert!(trained.spent().abs_diff(4 * both) <= 8);
}

#[test]
fn a_company_reports_to_no_comparison_or_disguised_round_of_an_improvement() {
    let mut trained = Trained::new(improving, 1.0, Some(10.0), |_| {});
    let mut disguised = trained.comparison(1);
    first_round(&mut disguised).is_selection = false;
    assert_eq!(trained.company.open(&disguised).1, None);
    let company = &mut trained.company;
    let position = TaskPosition {
        campaign: company.id,
        window: 2,
        ..TaskPosition::default()
    };
    let comparison = company.campaign.compared(&position, trained.result);
    let id = company.node.learn(&author(), Kind::Task, comparison.encode());
    let view = fieldmark_ledger::tasks::task(company.node.store(), &id)
        .unwrap()
        .unwrap();
    assert!(!is_step(company.node.store(), &view).unwrap());
    assert_eq!(trained.spent(), trained.costs.0);
}
