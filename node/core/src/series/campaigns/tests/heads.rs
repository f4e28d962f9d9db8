//! Campaigns of version 8 at a company: their terms, what they cost, and the modes.

use fieldmark_api::audit::AuditEntry;
use fieldmark_api::challenges::{LocalCounts, ScoredSums};
use fieldmark_fl::head::{Objective, Start};
use fieldmark_fl::privacy::Rho;
use fieldmark_protocol::task::{Round, Step, Task};

use super::*;
use crate::aggregation::params::{self, ParamsError};
use crate::compute::{Job, ModelJob};
use crate::io::{CommandError, SeriesCommand};
use crate::kernel::company_policy::CompanyPolicy;
use crate::series::contributor::Contribution;
use crate::series::join::Joined;

mod parallel;
mod too_few;

/// A company, and a campaign of somebody else.
struct Company {
    node: Node,
    id: RecordId,
    campaign: Campaign,
}

impl Company {
    /// With a head campaign of three rounds, as `change` leaves it.
    fn new(change: impl FnOnce(&mut Campaign)) -> Self {
        let mut node = with_data();
        let mut campaign = head_campaign(&mut node, 3);
        change(&mut campaign);
        let id = node.learn(&author(), Kind::Campaign, campaign.encode());
        Self { node, id, campaign }
    }

    fn join(&mut self, mode: Mode, epsilon_max: f64) -> Result<Joined, CommandError> {
        self.node.join(joining(self.id, mode, epsilon_max))
    }

    /// The first round in another window, which opens soon.
    fn round(&self, window: u64) -> Task {
        self.campaign.task(&TaskPosition {
            campaign: self.id,
            window,
            reports_expected: 2,
            opens_at_ms: self.node.now + 10_000,
            ..TaskPosition::default()
        })
    }

    /// Has a task signed and opened. Returns its id, and the trial that the node starts for it.
    fn open(&mut self, task: &Task) -> (RecordId, Option<JobId>) {
        let id = self.node.learn(&author(), Kind::Task, task.encode());
        self.node.now = task.opens_at_ms;
        (id, self.step(Input::Timer))
    }

    /// Handles an input, and returns the job that it starts for a port.
    fn step(&mut self, input: Input) -> Option<JobId> {
        let outputs = self.node.driver.step([(self.node.now, input)]).unwrap();
        outputs.into_iter().find_map(|output| match output {
            Output::Compute { job, work }
                if matches!(
                    *work,
                    Job::Model(ModelJob::Trial { .. }) | Job::Model(ModelJob::Learn { .. })
                ) =>
            {
                Some(job)
            }
            _ => None,
        })
    }

    /// Opens the first round in a window, and takes it as far as its charged report.
    fn report(&mut self, window: u64) -> RecordId {
        let (task, trial) = self.open(&self.round(window));
        let (job, result) = (trial.unwrap(), JobResult::Tried(Ok(500.into())));
        let job = self.step(Input::Done { job, result }).unwrap();
        let result = JobResult::Evaluated(Ok(vec![0; 10]));
        self.step(Input::Done { job, result });
        task
    }

    fn is_enrolled(&self) -> bool {
        enrolment(self.node.store(), &self.id).unwrap().is_some()
    }
}

fn first_round(task: &mut Task) -> &mut Round {
    match &mut task.training.as_mut().unwrap().step {
        Step::Round(round) => round,
        Step::Comparison => panic!("not a round"),
    }
}

#[test]
fn the_rounds_of_a_head_campaign_share_its_epsilon_unequally() {
    let mut wishes = head_wishes(RecordId::new([7; 32]), 3);
    wishes.length = 77 * 97;
    let campaign = compose(wishes).unwrap();
    assert_eq!(Campaign::decode(&campaign.encode()).unwrap(), campaign);
    let (task, plan) = (&campaign.round, campaign.method.plan().unwrap());
    assert_eq!(task.round().unwrap().steps, 4_096);
    assert_eq!(task.privacy.l2_squared, 4_184 * 4_184);
    assert_eq!((task.closes_at_ms, plan.round_ms), (3_600_000, 60_000));
    let bounds: Vec<u32> = plan.rounds.iter().map(|round| round.norm_max).collect();
    assert_eq!(bounds, [102_400, 20_480, 24_576]);
    let cost = Cost::of(&campaign).unwrap();
    let rounds = cost::sum(cost.rounds.iter().copied());
    for (rho, share) in cost.rounds.iter().zip([0.6, 0.2, 0.2]) {
        assert!((rho.value() / rounds.value() - share).abs() < 1e-4, "{cost:?}");
    }
    assert!((1.999..=2.0).contains(&epsilon(&campaign, rounds)));
    assert_eq!(params::check(task).unwrap(), cost.rounds[0]);
}

#[test]
fn a_comparison_covers_its_cap_and_needs_more_records_at_a_smaller_epsilon() {
    let campaign = |epsilon: f64| {
        let mut wishes = head_wishes(RecordId::new([1; 32]), 3);
        wishes.comparison.0 = epsilon;
        compose(wishes).unwrap()
    };
    let compared = campaign(2.0).compared(&TaskPosition::default(), RecordId::new([2; 32]));
    let schema = fieldmark_fl::schema::Schema::new(&params::schema_params(&compared)).unwrap();
    assert_eq!(compared.privacy.l2_squared, schema.l2_exchange_squared());
    let [strict, lax] = [0.5, 8.0].map(|epsilon| held_out_needed(&campaign(epsilon)).unwrap());
    assert!(20 < lax && 3 * lax < strict, "{lax} {strict}");
}

#[test]
fn a_part_with_more_parameters_gets_a_finer_grid() {
    let of = |length| {
        compose(Wishes {
            length,
            rounds: 30,
            ..wishes(RecordId::new([7; 32]))
        })
    };
    for (length, expected) in [
        (1_900, (1_024, 6_144)),
        (1_901, (2_048, 12_288)),
        (10_000, (4_096, 24_576)),
    ] {
        let campaign = of(length).unwrap();
        let round = campaign.round.round().unwrap();
        assert_eq!((round.steps, round.norm_max), expected);
        assert_eq!(Cost::of(&campaign).unwrap().rounds.len(), 30);
        assert_eq!(Campaign::decode(&campaign.encode()).unwrap(), campaign);
    }
    assert!(matches!(of(10_001), Err(ComposeError::Length { length: 10_001 })));
}

#[test]
fn a_round_must_state_the_sensitivity_of_its_length_and_grid() {
    let sound = compose(head_wishes(RecordId::new([7; 32]), 3)).unwrap().round;
    let checked = |change: &dyn Fn(&mut Task)| {
        let mut task = sound.clone();
        change(&mut task);
        params::check(&task).unwrap_err()
    };
    let finer = checked(&|task| first_round(task).steps = 2_048);
    assert!(matches!(finer, ParamsError::Sensitivity { .. }));
    let longer = checked(&|task| first_round(task).length = 1_000);
    assert!(matches!(longer, ParamsError::Sensitivity { .. }));
    let odd = checked(&|task| first_round(task).steps = 1_500);
    assert!(matches!(odd, ParamsError::Gradient { .. }));
    let inline = checked(&|task| {
        *task = task.clone().of_earlier_rules(4);
        first_round(task).length = 1_901;
    });
    assert!(matches!(
        inline,
        ParamsError::Gradient {
            length_max: 1_900,
            ..
        }
    ));
    let quiet = checked(&|task| task.privacy.sigma_squared /= 2);
    assert!(matches!(quiet, ParamsError::Noise { .. }));
}

#[test]
fn nobody_reports_to_rounds_that_together_exceed_the_promise() {
    let mut company = Company::new(|campaign| {
        let Method::Head(plan) = &mut campaign.method else {
            panic!()
        };
        let rounds = &mut plan.rounds;
        rounds[2].sigma_squared = rounds[0].sigma_squared;
    });
    let round = company.round(0);
    params::check(&round).unwrap();
    let refused = company.join(Mode::Isolated, 20.0).unwrap_err().message;
    assert!(
        refused.contains("declares epsilon 2, but its noise gives 2."),
        "{refused}"
    );
    let (task, _) = company.open(&round);
    let alone = company
        .node
        .command(Command::from(Join::with_dataset(Target::Window(task), "july")));
    assert_eq!(alone.unwrap_err().message, refused);
}

#[test]
fn a_campaign_that_does_not_fit_its_base_is_refused() {
    let refusal = |change: &dyn Fn(&mut Campaign)| {
        let joined = Company::new(change).join(Mode::Isolated, 20.0);
        joined.unwrap_err().message
    };
    let odd = refusal(&|campaign| first_round(&mut campaign.round).length = 11);
    assert!(
        odd.contains("11 parameters, which does not fit the 2 outputs"),
        "{odd}"
    );
    let inside = refusal(&|campaign| campaign.method = Method::Part);
    assert!(inside.contains("has a head"), "{inside}");
}

#[test]
fn a_repeated_round_is_charged_at_its_own_cost_within_the_limit() {
    let mut company = Company::new(|_| {});
    let cost = Cost::of(&company.campaign).unwrap();
    let needed = epsilon(&company.campaign, cost.total());
    let refused = company.join(Mode::Isolated, needed - 0.01).unwrap_err();
    assert!(refused.message.contains("the rounds and the comparison cost"));
    company.join(Mode::Isolated, needed + 0.01).unwrap();
    company.report(0);
    // Twice the first round costs more than all three.
    let (_, trial) = company.open(&company.round(1));
    assert!(trial.is_none() && !company.is_enrolled());
    let store = company.node.store();
    let view = ledger::campaign(store, &company.id).unwrap().unwrap();
    let charged = charges(store, "july", &ledger::steps(store, &view).unwrap()).unwrap();
    assert_eq!(spent(&charged), cost.rounds[0]);
}

#[test]
fn a_later_round_may_differ_in_noise_but_a_window_comes_once() {
    let mut company = Company::new(|_| {});
    company.join(Mode::Isolated, 10.0).unwrap();
    let first = company.report(0);
    let second = |company: &mut Company, window| {
        let task = company.campaign.task(&TaskPosition {
            campaign: company.id,
            window,
            number: 1,
            previous: Some(first),
            reports_expected: 2,
            opens_at_ms: company.node.now + 10_000,
            units: None,
        });
        assert_ne!(task.privacy, company.campaign.round.privacy);
        let (task, trial) = company.open(&task);
        // The first round is not released yet.
        assert!(trial.is_none());
        company
            .node
            .command(Command::from(Join::with_dataset(Target::Window(task), "july")))
    };
    let refused = second(&mut company, 0).unwrap_err().message;
    assert!(refused.contains("the same window was created twice"), "{refused}");
    let again = second(&mut company, 1).unwrap().value::<Joined>();
    assert!(matches!(again, Some(Joined::Before(_))));
}

#[test]
fn whether_a_company_says_that_it_is_back_does_not_show_when_scoring_ended() {
    for has_scored in [false, true] {
        let mut company = Company::new(|campaign| {
            let mut wishes = head_wishes(campaign.base().unwrap(), 3);
            wishes.statistics.extra.missing_views = true;
            *campaign = compose(wishes).unwrap();
        });
        company.join(Mode::Isolated, 10.0).unwrap();
        let first = match has_scored {
            true => company.report(0),
            false => company.open(&company.round(0)).0,
        };
        company.open(&company.campaign.task(&TaskPosition {
            campaign: company.id,
            window: 1,
            number: 1,
            previous: Some(first),
            reports_expected: 2,
            opens_at_ms: company.node.now + 1,
            units: None,
        }));
        let signed = ledger::participations(company.node.store(), &company.id).unwrap();
        assert_eq!(Vec::from_iter(signed.values().map(|own| own.returns_in)), [1]);
    }
}

#[test]
fn a_trusted_enrolment_is_contributed_and_audited_in_trusted_mode() {
    let mut company = Company::new(|_| {});
    let check = joining(company.id, Mode::Trusted, 10.0).dry_run();
    company.node.join(check).unwrap();
    assert!(!company.is_enrolled());
    company.join(Mode::Trusted, 10.0).unwrap();
    let conflict = company.join(Mode::Isolated, 10.0).unwrap_err();
    assert!(conflict.message.contains("in trusted mode"));
    let task = company.report(0);
    let store = company.node.store();
    let contribution = contributor::contributions(store).unwrap().remove(0);
    assert_eq!((contribution.task, contribution.mode), (task, Mode::Trusted));
    let entries = crate::kernel::audit::Reader::new(store, 0).unwrap();
    let entries = entries.map(|read| read.unwrap().0);
    let entries: Vec<AuditEntry> = entries.filter(|entry| entry.mode.is_some()).collect();
    let logged: Vec<_> = entries.iter().map(|entry| (entry.mode, entry.rho)).collect();
    let rho: Rho = Cost::of(&company.campaign).unwrap().rounds[0];
    let trusted = Some(Mode::Trusted);
    assert_eq!((logged.len(), logged[0]), (2, (trusted, None)));
    assert!(logged[1].0 == trusted && (logged[1].1.unwrap() - rho.value()).abs() < 1e-12);
    let lesson = lesson(store, &company.round(0)).unwrap().unwrap();
    let start = Start {
        objective: Objective::Classes,
        scale: 20.0,
        prior: 0.5,
    };
    assert_eq!(lesson.trainer, Trainer::Head(start));
    assert_eq!(lesson.shape().unwrap().norm_max(), 25_600);
}

#[test]
fn trusted_mode_needs_a_head_the_policy_and_an_enrolment() {
    let mut company = Company::new(|_| {});
    let (task, _) = company.open(&company.round(0));
    let scored = ScoredSums {
        vendor_trust: false,
        admission: None,
        isolation: None,
        task,
        version: "1".into(),
        values: vec![0; 10],
        counts: LocalCounts::default(),
        label_map: Default::default(),
    };
    let refused = company.node.join(Join {
        scored: Some(scored),
        ..Join::with_dataset(Target::Window(task), "july")
    });
    assert!(refused.unwrap_err().message.contains("is a step of a campaign"));

    let policy = CompanyPolicy::parse("policy.toml", "trusted_mode = false");
    company.node.command(Command::CompanyPolicy(policy)).unwrap();
    assert_eq!(company.join(Mode::Trusted, 10.0).unwrap_err().code, "policy");

    let inside = campaign(&company.node);
    company.id = company.node.learn(&author(), Kind::Campaign, inside.encode());
    let refused = company.join(Mode::Trusted, 10.0).unwrap_err();
    assert!(refused.message.contains("isolated mode only"));
}

#[test]
fn an_enrolment_of_an_earlier_release_is_isolated() {
    let stored =
        serde_json::json!({ "campaign": RecordId::new([5; 32]), "dataset": "july", "epsilon_max": 6.0 });
    let enrolment: Enrolment = serde_json::from_value(stored).unwrap();
    assert_eq!(enrolment.mode, Mode::Isolated);
}

#[test]
fn a_company_leaves_after_two_steps_in_a_row_fail() {
    let mut company = Company::new(|_| {});
    company.join(Mode::Isolated, 10.0).unwrap();
    for (window, stays) in [(0, true), (1, false)] {
        let (_, trial) = company.open(&company.round(window));
        let (job, result) = (
            trial.unwrap(),
            JobResult::Tried(Err("the file has changed".into())),
        );
        company.step(Input::Done { job, result });
        assert_eq!(company.is_enrolled(), stays);
    }
    let participants = ledger::participants(company.node.store(), &company.id).unwrap();
    assert!(participants.is_empty());
}

#[test]
fn a_task_that_only_claims_to_be_a_step_does_not_make_a_company_leave() {
    let mut company = Company::new(|_| {});
    company.join(Mode::Isolated, 10.0).unwrap();
    let mut task = company.round(0);
    task.statistics.slices = vec!["other".into()];
    let (_, trial) = company.open(&task);
    assert!(trial.is_none() && company.is_enrolled());
}

#[test]
fn a_campaign_continues_in_isolated_mode_without_the_trust_that_it_rested_on() {
    for (is_explicit, mode) in [(false, Mode::Isolated), (true, Mode::Trusted)] {
        let mut company = Company::new(|_| {});
        let without = company.node.options.policy.trust.clone();
        let mut with = without.clone();
        with.models_by.insert(company.node.options.keys.identity.public());
        let join = Command::from(Join {
            vendor_trust: true,
            ..joining(company.id, Mode::Trusted, 10.0)
        });
        let refused = company.node.command(join.clone()).unwrap_err();
        assert!(refused.message.contains("trusted mode has ended"));
        company.node.command(Command::Trust(with)).unwrap();
        company.node.command(join).unwrap();
        if is_explicit {
            company.join(Mode::Trusted, 10.0).unwrap();
        }
        company.node.command(Command::Trust(without)).unwrap();
        company.report(0);
        assert_eq!(
            contributor::contributions(company.node.store()).unwrap()[0].mode,
            mode
        );
    }
}
