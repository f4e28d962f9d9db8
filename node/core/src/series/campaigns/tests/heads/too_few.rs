//! A campaign after a step with too few reports, at its author and at a company.

use fieldmark_ledger::tasks;
use fieldmark_protocol::aggregation::{Abort, AbortReason};
use fieldmark_protocol::campaign::Participation;

use super::super::chain::aggregators;
use super::parallel::{register, with_persons};
use super::*;
use crate::privacy::budgets;
use crate::series::contributor;
use crate::views::simulated::Signer;

const MINUTE_MS: u64 = 60_000;

/// Has an aggregator abort a step for too few reports, and restarts the node.
fn abort(node: &mut Node, aggregator: &mut Signer, step: RecordId) {
    let mut store = node.store().clone();
    let abort = Abort {
        batch: tasks::task(&store, &step).unwrap().unwrap().batch(),
        reason: AbortReason::TooFewReports,
        detail: "1 of at least 2 reports".into(),
    };
    aggregator.say(&mut store, Kind::Abort, abort.encode());
    node.start_from(store);
}

/// The author of a campaign that needs both of its companies. Its first round lasts an hour.
struct Author {
    node: Node,
    view: ledger::CampaignView,
    leader: Signer,
}

impl Author {
    const COMPANIES: [u8; 2] = [60, 61];

    fn new() -> Self {
        let mut node = Node::keeping(0, 1_000_000);
        let create = Request::Create(Box::new(head_campaign(&mut node, 2)));
        let id = recorded(&mut node, Command::Campaign(create));
        let view = ledger::campaign(node.store(), &id).unwrap().unwrap();
        let [leader, _] = aggregators();
        let mut author = Self { node, view, leader };
        for company in Self::COMPANIES {
            author.signs(company, 0);
        }
        author
    }

    fn signs(&mut self, company: u8, returns_in: u64) {
        let ready = Participation {
            campaign: self.view.id,
            leaves: false,
            returns_in,
        };
        let key = SecretKey::from_seed(&[company; 32]);
        self.node.learn(&key, Kind::Participation, ready.encode());
    }

    /// Aborts the last step at its deadline.
    fn abort_last(&mut self) {
        let last = ledger::steps(self.node.store(), &self.view)
            .unwrap()
            .pop()
            .unwrap();
        self.node.now = last.task.closes_at_ms;
        abort(&mut self.node, &mut self.leader, last.id);
    }

    /// Lets time pass, and counts the steps.
    fn steps_after(&mut self, minutes: u64) -> usize {
        self.node.now += minutes * MINUTE_MS;
        self.node.driver.step([(self.node.now, Input::Timer)]).unwrap();
        ledger::steps(self.node.store(), &self.view).unwrap().len()
    }

    fn shortfall(&self) -> Option<String> {
        shortfall(self.node.store(), &self.view).unwrap()
    }
}

#[test]
fn a_step_is_repeated_when_the_missing_company_is_ready() {
    let (mut author, [present, absent]) = (Author::new(), Author::COMPANIES);
    assert_eq!(author.shortfall(), None);
    author.abort_last();
    author.signs(present, 1);
    assert_eq!(author.steps_after(5), 1);
    let name = SecretKey::from_seed(&[absent; 32]).public().short();
    let reason = author.shortfall().unwrap();
    let expected = format!("Waiting for {name}: a round needs 2 companies, and 1 is ready.");
    assert!(reason.starts_with(&expected), "{reason}");

    author.signs(absent, 1);
    assert_eq!((author.steps_after(0), author.shortfall()), (2, None));
}

#[test]
fn without_readiness_the_delay_doubles_and_a_return_ends_it() {
    let mut author = Author::new();
    for (steps, minutes) in [(1, 10), (2, 20), (3, 40)] {
        author.abort_last();
        assert_eq!(author.steps_after(minutes - 1), steps);
        assert_eq!(author.steps_after(1), steps + 1);
    }
    author.abort_last();
    for company in Author::COMPANIES {
        author.signs(company, 4);
    }
    assert_eq!(author.steps_after(0), 5);
}

#[test]
fn companies_that_are_ready_and_never_report_get_a_delay_too() {
    let mut author = Author::new();
    for (window, steps) in [(1, 2), (2, 2)] {
        author.abort_last();
        for company in Author::COMPANIES {
            author.signs(company, window);
        }
        assert_eq!(author.steps_after(0), steps);
    }
    assert_eq!(author.steps_after(20), 3);
}

/// A report that has not left is refunded at any abort, so the test needs one that the leader has.
fn mark_uploaded(node: &mut Node) {
    let mut own = contributor::contributions(node.store()).unwrap().remove(0);
    own.state = State::Uploaded { received_at_ms: 1 };
    own.schedule.held_back = false;
    let mut writes = fieldmark_protocol::machine::Batch::new();
    own.put(&mut writes);
    let mut store = node.store().clone();
    fieldmark_protocol::machine::Store::commit(&mut store, &writes).unwrap();
    node.start_from(store);
}

/// Whether the company has signed that it is ready for the second step, a few seconds from now.
fn is_ready(company: &mut Company) -> bool {
    company.node.now += 5_000;
    company.step(Input::Timer);
    let signed = ledger::participations(company.node.store(), &company.id).unwrap();
    signed.values().any(|own| own.returns_in == 1)
}

#[test]
fn a_company_is_ready_after_its_refund_and_pays_once_for_the_repeated_round() {
    for change in [|_: &mut Dataset| {}, with_persons] {
        let mut company = Company::new(|campaign| {
            *campaign = compose(head_wishes(campaign.base().unwrap(), 1)).unwrap();
        });
        let data = register(&mut company.node, change);
        let cost = Cost::for_dataset(&company.campaign, &data.declaration(), Mode::Isolated).unwrap();
        let limit = epsilon(&company.campaign, cost.total());
        company.join(Mode::Isolated, limit).unwrap();
        let spent = |company: &Company| {
            let filter = budgets::filter(company.node.store(), &data.source).unwrap();
            filter.unwrap().spent()
        };
        let step = company.report(0);
        mark_uploaded(&mut company.node);
        // The company trusts only the leader.
        let [mut leader, mut helper] = aggregators();
        abort(&mut company.node, &mut helper, step);
        assert!(!is_ready(&mut company));
        assert_eq!(spent(&company), cost.rounds[0]);

        abort(&mut company.node, &mut leader, step);
        assert!(is_ready(&mut company));
        assert_eq!(spent(&company), Rho::ZERO);
        company.report(1);
        assert_eq!(spent(&company), cost.rounds[0]);
    }
}

#[test]
fn a_company_that_returns_is_ready_only_if_it_could_report() {
    for is_able in [true, false] {
        let mut company = Company::new(|_| {});
        company.join(Mode::Isolated, 10.0).unwrap();
        let missed = company.round(0);
        company.node.now = missed.closes_at_ms;
        let step = company.node.learn(&author(), Kind::Task, missed.encode());
        if !is_able {
            company.node.revoke_helper();
        }
        let [mut leader, _] = aggregators();
        abort(&mut company.node, &mut leader, step);
        assert_eq!(is_ready(&mut company), is_able);
    }
}
