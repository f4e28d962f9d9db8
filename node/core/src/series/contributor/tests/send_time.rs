//! When a noisy send time is charged, drawn and kept.

use fieldmark_api::budgets::Reconcile;
use fieldmark_api::persons::DatasetPersons;
use fieldmark_protocol::machine::Store as _;

use super::*;
use crate::kernel::company_policy::CompanyPolicy;
use crate::lone_node::{SIZED_PLAN, plan_by_size};
use crate::privacy::{budgets, spending};
use crate::series::restore;

/// While a report is scored, and after that but before any send time.
const SCORING_MS: u64 = OPENS_AT_MS + 500;
const SCORED_MS: u64 = OPENS_AT_MS + 3_000;

impl Taking {
    /// In a task that plans by size, with records that are allowed 4 s and take 1 s.
    fn by_size() -> Self {
        let mut taking = Self::with(joined_with(plan_by_size), 1_000, &Ok(Vec::new()));
        let schema = Schema::new(&params::schema_params(&taking.view().task)).unwrap();
        taking.result = Ok(vec![0; schema.len()]);
        taking.plan = SIZED_PLAN;
        taking.workload = Some(Workload {
            plan: SIZED_PLAN,
            used_ms: 4_000,
        });
        taking
    }

    fn view(&self) -> TaskView {
        tasks::tasks(self.node.store()).unwrap().swap_remove(0)
    }

    /// Goes on until the report leaves, and returns how long after its charge it was due.
    fn duration_ms(&mut self) -> u64 {
        self.connect();
        self.sends(CLOSES_AT_MS).unwrap();
        let schedule = self.contribution().schedule;
        assert!(self.node.now >= schedule.leaves_at_ms);
        schedule.leaves_at_ms - schedule.from_ms
    }

    fn spent(&self) -> Rho {
        let filter = budgets::filter(self.node.store(), &self.contribution().source);
        filter.unwrap().unwrap().spent()
    }

    fn report_cost(&self) -> Rho {
        cost(&self.view(), false).unwrap()
    }

    fn whole_cost(&self) -> Rho {
        with_time(&self.view(), self.report_cost())
    }

    fn restart(&mut self) {
        self.inputs.clear();
        self.node.driver = crate::driver::Driver::new(
            crate::NodeCore::new(self.node.options.clone()),
            self.node.store().clone(),
        );
        self.inputs.push((self.node.now, Input::Start));
    }

    fn limit(&mut self, epsilon: f64) {
        let limit = PrivacyCommand::LimitBudget(
            serde_json::from_value(serde_json::json!({ "epsilon": epsilon, "delta": 1e-6, "raise": false }))
                .unwrap(),
        );
        self.node.command(limit.into()).unwrap();
    }

    fn leave(&mut self) {
        let task = self.view().id;
        self.node.command(SeriesCommand::Leave { task }.into()).unwrap();
    }
}

#[test]
fn the_time_is_charged_before_scoring_and_follows_the_workload_alone() {
    let duration_ms = |work_ms, used_ms| {
        let mut taking = Taking::by_size();
        taking.work_ms = work_ms;
        taking.workload = Some(Workload {
            plan: SIZED_PLAN,
            used_ms,
        });
        taking.limit(2.0);
        taking.sends(SCORING_MS);
        assert_eq!(taking.contribution().state, State::Reserved);
        assert_eq!(taking.spent(), taking.whole_cost());
        let log = audit::Reader::new(taking.node.store(), 0).unwrap();
        assert_eq!(
            log.flatten()
                .filter(|(entry, _)| entry.what.contains("noisy send time of 'cats'"))
                .count(),
            1
        );
        taking.duration_ms()
    };
    // The fixed part is 1 s, the margin 4.3 s and σ 0.38 s.
    for work_ms in [600, 4_900] {
        assert!((7_500..11_500).contains(&duration_ms(work_ms, 4_000)));
        assert!((23_500..27_500).contains(&duration_ms(work_ms, 20_000)));
    }
}

#[test]
fn nothing_is_spent_unless_the_task_the_plan_the_policy_and_the_budgets_allow_it() {
    let obstacles: [fn(&mut Taking); 4] = [
        |taking| {
            *taking = Taking {
                plan: SIZED_PLAN,
                workload: taking.workload,
                ..Taking::part(1_000, &Ok(vec![40, 40, 0]))
            }
        },
        |taking| taking.plan.variable_ms = 30_000,
        |taking| {
            let policy = CompanyPolicy::parse("policy.toml", "noisy_send_time = false");
            taking.node.command(Command::CompanyPolicy(policy)).unwrap();
        },
        |taking| taking.limit(1.95),
    ];
    for obstacle in obstacles {
        let mut taking = Taking::by_size();
        obstacle(&mut taking);
        assert_eq!(taking.duration_ms(), SIZED_PLAN.worst_ms);
        assert_eq!(taking.spent(), taking.report_cost());
    }
}

#[test]
fn work_that_its_sum_does_not_account_for_waits_for_the_worst_case() {
    let mishaps: [fn(&mut Taking); 5] = [
        |taking| taking.workload = None,
        |taking| taking.result = Err("the disk is gone".into()),
        |taking| taking.plan.unit_ms += 1,
        |taking| taking.work_ms = SIZED_PLAN.worst_ms - 100,
        |taking| {
            taking.sends(SCORING_MS);
            taking.restart();
        },
    ];
    for mishap in mishaps {
        let mut taking = Taking::by_size();
        mishap(&mut taking);
        assert_eq!(taking.duration_ms(), SIZED_PLAN.worst_ms);
        assert_eq!(taking.spent(), taking.whole_cost());
    }
}

#[test]
fn slow_scoring_doubles_the_noisy_time_and_the_owner_is_told() {
    // The noisy time is about 9.4 s.
    for (work_ms, expected_ms, is_told) in [(0, 8_000..11_000, false), (12_000, 16_000..22_000, true)] {
        let mut taking = Taking::by_size();
        taking.work_ms = work_ms;
        let duration_ms = taking.duration_ms();
        assert!(expected_ms.contains(&duration_ms), "{duration_ms}");
        assert_eq!(taking.contribution().detail.contains("other load"), is_told);
        assert_eq!(taking.spent(), taking.whole_cost());
    }
}

#[test]
fn a_restart_reuses_the_drawn_time() {
    let mut taking = Taking::by_size();
    taking.sends(SCORED_MS);
    let drawn = taking.contribution().schedule;
    assert!(free_at(&under_way(taking.node.store()).unwrap()) < OPENS_AT_MS + 12_000);
    taking.restart();
    assert_eq!(taking.duration_ms(), drawn.leaves_at_ms - drawn.from_ms);
    assert_eq!(taking.spent(), taking.whole_cost());
}

#[test]
fn a_refund_keeps_the_charge_for_the_time_and_joining_again_draws_no_other() {
    let mut taking = Taking::by_size();
    let join = taking.inputs.clone();
    taking.sends(SCORED_MS);
    taking.leave();
    assert_eq!(taking.spent(), params::time_cost(&taking.view().task));
    taking.inputs = join;
    assert_eq!(taking.duration_ms(), SIZED_PLAN.worst_ms);
    assert_eq!(taking.spent(), taking.whole_cost());
}

#[test]
fn everyone_pays_for_the_time_of_a_report_that_a_backup_lacks_in_whole_or_in_part() {
    for backup_ms in [OPENS_AT_MS + 50, SCORING_MS] {
        let mut taking = Taking::by_size();
        let dataset = Dataset {
            name: "visits".into(),
            source: "patients".into(),
            version: "2".into(),
            persons: Some(DatasetPersons::default()),
            ..datasets::dataset(taking.node.store(), "july").unwrap().unwrap()
        };
        let (sketch, budget) = (DatasetSketch::default(), SourceBudget::default());
        let open = PrivacyCommand::OpenPopulation {
            dataset: dataset.clone(),
            sketch: sketch.clone(),
            budget,
            period: None,
        };
        for command in [
            open,
            PrivacyCommand::AddDataset {
                dataset,
                sketch,
                budget,
            },
        ] {
            taking.node.command(command.into()).unwrap();
        }
        let command = Box::new(Join::with_dataset(Target::Window(taking.view().id), "visits").into());
        taking.inputs = vec![(0, Input::Command { id: 1, command })];
        taking.sends(backup_ms);

        let mut store = taking.node.store().clone();
        store
            .commit(&restore::mark(&store, backup_ms, backup_ms).unwrap())
            .unwrap();
        taking.node.start_from(store);
        let request = Reconcile {
            confirm: true,
            ..Reconcile::default()
        };
        taking
            .node
            .command(SeriesCommand::Reconcile(request).into())
            .unwrap();
        assert_eq!(taking.spent(), taking.whole_cost());
        let shown = spending::with_persons(taking.node.store(), backup_ms).unwrap();
        let population = shown.into_iter().find_map(|budget| budget.population).unwrap();
        assert!(population.epsilon_everyone > 1.9, "{population:?}");
    }
}
