//! What label checks spend, and which verdicts are repeated.

use fieldmark_api::budgets::{BudgetView, LimitBudget};
use fieldmark_api::persons::{DatasetPersons, Period};
use fieldmark_fl::label_check::{ChanceTest, Predictions, Sampled};
use fieldmark_fl::schema::Schema;
use fieldmark_protocol::challenge::{Challenge, Slice};
use fieldmark_protocol::machine::{Batch, Column, Store as _};
use fieldmark_protocol::submission::Rule;

use super::*;
use crate::aggregation::params;
use crate::io::{Command, CommandError, Dataset, DatasetSketch, PrivacyCommand, SeriesCommand, SourceBudget};
use crate::lone_node::{Node, committee};
use crate::privacy::{budgets, spending};

const BUDGET: SourceBudget = SourceBudget {
    epsilon: Some(2.0),
    delta: None,
    order: None,
};
const UNUSABLE: Verdict = Verdict::Refused(Cause::Unusable);
const BELOW_CHANCE: Verdict = Verdict::Refused(Cause::BelowChance);

/// A node with a challenge of ε = 2, and a dataset whose budget is the same.
struct Company {
    node: Node,
    task: RecordId,
    data: Dataset,
}

impl Company {
    fn new(has_persons: bool) -> Self {
        let mut node = Node::keeping(0, 1_000_000);
        node.options.policy.trust.aggregators = [committee()[0].identity].into();
        node.options.policy.epsilon_max = 10.0;
        node = node.restart();
        let mut task = Task::example()
            .with_name("cats")
            .with_committee(committee())
            .with_statistics(&[node.release], &["field"], 50)
            .with_window(0, 600_000);
        let schema = Schema::new(&params::schema_params(&task)).unwrap();
        task.privacy = params::promise((2.0, 1e-6), schema.l2_sensitivity_squared(), 1).unwrap();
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
        let create = SeriesCommand::CreateChallenge { task, challenge };
        node.command(Command::Series(create)).unwrap();
        let data = Dataset {
            name: "july".into(),
            source: "july".into(),
            records: 40,
            slices: vec!["field".into()],
            persons: has_persons.then(DatasetPersons::default),
            ..Dataset::default()
        };
        if has_persons {
            let open = PrivacyCommand::OpenPopulation {
                dataset: data.clone(),
                sketch: DatasetSketch::default(),
                budget: BUDGET,
                period: Some(Period::Month),
            };
            node.command(Command::Privacy(open)).unwrap();
        }
        let task = tasks::tasks(node.store()).unwrap()[0].id;
        let mut company = Self { node, task, data };
        company.export(0).unwrap();
        company
    }

    /// Registers a version of the dataset.
    fn export(&mut self, version: u32) -> Result<Reply, CommandError> {
        self.data.version = version.to_string();
        self.node.command(Command::Privacy(PrivacyCommand::AddDataset {
            dataset: self.data.clone(),
            sketch: DatasetSketch::default(),
            budget: BUDGET,
        }))
    }

    fn subject(&self) -> Subject {
        Subject {
            record: self.task,
            data: self.data.declaration(),
            is_map_stated: false,
            mode: Mode::Isolated,
            epsilon_max: Some(2.0),
            is_dry_run: false,
        }
    }

    fn send(&mut self, request: Request) -> Result<Reply, CommandError> {
        let command = SeriesCommand::CheckLabels(Box::new(request));
        self.node.command(Command::Series(command))
    }

    fn variance(&mut self) -> Option<u64> {
        let plan: Plan = self.send(Request::Plan(self.subject())).unwrap().value().unwrap();
        plan.sigma_squared
    }

    fn decide(&mut self, subject: Subject, tally: Tally) -> Verdict {
        self.send(Request::Decide(subject, Some(tally)))
            .unwrap()
            .value()
            .unwrap()
    }

    fn check(&mut self, tally: Tally) -> Verdict {
        self.decide(self.subject(), tally)
    }

    fn limit(&mut self, epsilon: f64) -> Result<Reply, CommandError> {
        self.node
            .command(Command::Privacy(PrivacyCommand::LimitBudget(LimitBudget {
                epsilon,
                delta: 1e-6,
                raise: false,
            })))
    }

    fn budget(&self) -> BudgetView {
        spending::with_persons(self.node.store(), self.node.now)
            .unwrap()
            .remove(0)
    }
}

/// Counts of so many units that no noise in these tests changes their verdict.
fn labels(usable: u64) -> Tally {
    Tally {
        labelled: 1_000_000,
        usable,
        ..Tally::default()
    }
}

fn scored(correct: u64) -> Tally {
    Tally {
        sample: Some(Sampled {
            test: ChanceTest {
                size: 4_000,
                classes: 2,
            },
            models: vec![Predictions {
                count: 4_000,
                correct,
            }],
        }),
        ..labels(1_000_000)
    }
}

fn whole(epsilon: f64) -> f64 {
    headroom(Epsilon::new(epsilon).unwrap(), Delta::new(1e-6).unwrap()).value()
}

#[test]
fn the_smallest_report_has_enough_noise_for_the_headroom_under_the_default_policy() {
    let mut task = Task::example().with_statistics(&[RecordId::new([1; 32])], &["field"], 1);
    task.statistics.paired = false;
    task.statistics.calibration = false;
    let schema = Schema::new(&params::schema_params(&task)).unwrap();
    let l2_squared = schema.l2_sensitivity_squared();
    assert!(l2_squared >= 625, "{l2_squared}");
    assert!(
        params::promise((10.0, 1e-5), l2_squared, 1)
            .unwrap()
            .sigma_squared
            >= SIGMA_SQUARED_MIN
    );
}

#[test]
fn thirty_refusals_stay_within_the_headroom_and_leave_the_whole_budget_for_the_report() {
    for has_persons in [false, true] {
        let mut company = Company::new(has_persons);
        company.limit(2.0).unwrap();
        for attempt in 0..30 {
            let mut subject = company.subject();
            subject.data.label_map = [(attempt.to_string(), "cat".to_owned())].into();
            assert_eq!(company.decide(subject, labels(0)), UNUSABLE);
        }
        let store = company.node.store();
        for view in [
            company.budget(),
            spending::organisation_budget(store).unwrap().unwrap(),
        ] {
            assert!(
                (0.99 * whole(2.0)..whole(2.0)).contains(&view.rho_label_checks),
                "{view:?}"
            );
            assert_eq!(view.rho_remaining, view.rho_limit);
            assert!(
                view.epsilon_odometer > 0.0 && view.epsilon_composed == 0.0,
                "{view:?}"
            );
        }
        let view = tasks::task(store, &company.task).unwrap().unwrap();
        let cost = contributor::cost(&view, false).unwrap();
        let charged = budgets::charged(store, "july", [1; 32], params::relation(&view.task), cost);
        assert_eq!(charged.unwrap().unwrap().spent(), cost);
    }
}

#[test]
fn the_same_join_gets_its_stored_verdict_and_plan_at_no_cost_also_after_a_restart() {
    let mut company = Company::new(false);
    let first = company.variance();
    assert!((194..=196).contains(&first.unwrap()), "{first:?}");
    assert_eq!(company.check(scored(0)), BELOW_CHANCE);
    let spent = company.budget().rho_label_checks;
    company.node = company.node.restart();
    assert_eq!(company.variance(), first);
    assert_eq!(company.check(scored(4_000)), BELOW_CHANCE);
    assert_eq!(company.budget().rho_label_checks, spent);

    company.export(1).unwrap();
    assert!(company.variance() > first);
    assert_eq!(company.check(scored(4_000)), Verdict::Passed);
    assert!(company.budget().rho_label_checks > spent);
}

#[test]
fn a_pass_without_the_models_does_not_spare_a_later_join_the_test_against_chance() {
    let mut company = Company::new(false);
    assert_eq!(company.check(labels(1_000_000)), Verdict::Passed);
    assert_eq!(company.check(scored(0)), BELOW_CHANCE);
    assert_eq!(company.check(labels(1_000_000)), BELOW_CHANCE);
}

#[test]
fn a_refusal_outlasts_new_exports_until_the_map_is_stated() {
    let mut company = Company::new(false);
    assert_eq!(company.check(scored(0)), BELOW_CHANCE);
    let upheld = Verdict::Upheld(Cause::BelowChance);
    company.export(1).unwrap();
    assert_eq!(company.check(labels(1_000_000)), upheld);
    for version in 2..40 {
        company.export(version).unwrap();
        assert_eq!(
            company.check(scored(0)),
            if version < 11 { BELOW_CHANCE } else { upheld }
        );
    }
    let stated = Subject {
        is_map_stated: true,
        ..company.subject()
    };
    assert_eq!(company.decide(stated, labels(1_000_000)), Verdict::Passed);
}

#[test]
fn the_cause_of_a_refusal_does_not_decide_whether_it_stands() {
    let mut company = Company::new(false);
    let unusable = Tally {
        usable: 0,
        ..scored(4_000)
    };
    assert_eq!(company.check(unusable), UNUSABLE);
    company.export(1).unwrap();
    assert_eq!(company.check(labels(1_000_000)), Verdict::Upheld(Cause::Unusable));
    assert_eq!(company.check(scored(4_000)), Verdict::Passed);
}

#[test]
fn a_dry_run_spends_nothing_and_a_join_needs_the_registered_version() {
    let mut company = Company::new(false);
    let mut subject = company.subject();
    subject.data.version = "other".into();
    let refused = company.send(Request::Decide(subject.clone(), Some(labels(0))));
    assert_eq!(refused.unwrap_err().code, "conflict");
    subject.is_dry_run = true;
    assert_eq!(company.decide(subject, labels(0)), UNUSABLE);
    assert!(!label_checks::exists(company.node.store(), "july").unwrap());
}

#[test]
fn an_unreadable_list_counts_as_spent() {
    let mut company = Company::new(false);
    let mut store = company.node.store().clone();
    let mut writes = Batch::new();
    writes.put(Column::Meta, "label-checks/july", "damaged");
    store.commit(&writes).unwrap();
    company.node.start_from(store);
    assert_eq!(company.variance(), None);
    assert_eq!(company.check(labels(0)), Verdict::Skipped);
    assert_eq!(company.budget().rho_label_checks, whole(2.0));
}

#[test]
fn a_checked_source_is_not_forgotten_and_bounds_the_organisations_limit() {
    let mut company = Company::new(false);
    assert_eq!(company.check(labels(0)), UNUSABLE);
    assert_eq!(company.limit(0.5).unwrap_err().code, "budget");
    company.limit(1.0).unwrap();
    company.data.source = "fresh".into();
    assert_eq!(company.export(1).unwrap_err().code, "conflict");
}

#[test]
fn a_population_counts_only_the_checks_of_its_current_period() {
    let mut company = Company::new(true);
    assert_eq!(company.check(labels(0)), UNUSABLE);
    let left = |now| {
        label_checks::left(company.node.store(), "july", now)
            .unwrap()
            .unwrap()
            .value()
    };
    assert!(left(company.node.now) < whole(2.0));
    assert_eq!(left(company.node.now + 40 * 86_400_000), whole(2.0));
}
