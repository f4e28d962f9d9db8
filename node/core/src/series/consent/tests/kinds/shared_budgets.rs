//! Every kind of join with a dataset, before and after a join with the traffic of the same model.

use fieldmark_fl::privacy::zcdp::epsilon_of_real;
use fieldmark_fl::privacy::{Delta, Epsilon, rho_limit};
use fieldmark_results::Remedy;

use super::*;
use crate::privacy::assumed::Assumed;
use crate::privacy::generations::Renewal;
use crate::privacy::sharing::{self, Link};
use crate::series::join::Source;
use crate::series::sharing::shared_budgets;

mod snapshots;

const WITH_DATASET: [&str; 4] = ["single", "challenge", "dataset", "campaign"];

/// A company with the dataset `own`, and its two joins.
struct Both {
    node: Node,
    dataset: Join,
    traffic: Join,
}

impl Both {
    fn new(kind: &str, epsilon: f64) -> Self {
        let company = Company::knowing(kind, |_| {});
        let dataset = Join {
            source: Source::Dataset("own".into()),
            ..company.join_of(kind)
        };
        let mut node = company.node;
        let (mut terms, mut challenge) = feedback::tests::example_terms(&node);
        terms.name = "live".into();
        terms.eligibility = Eligibility::Open;
        let operator = SecretKey::from_seed(&[OPERATOR; 32]);
        challenge.name = "live".into();
        challenge.task = node.learn(&operator, Kind::Task, terms.encode());
        node.learn(&operator, Kind::Challenge, challenge.encode());
        node.now = DUE_MS;
        let traffic = Join::with_traffic(challenge.task, TrafficChoice::default()).open();
        let mut both = Self {
            node,
            dataset,
            traffic,
        };
        both.register("first", epsilon, Renewal::default());
        both
    }

    /// With a budget that pays for the dataset's join, but not for the traffic too.
    fn short(kind: &str) -> Self {
        Self::new(kind, needed(kind) - 0.01)
    }

    fn register(&mut self, version: &str, epsilon: f64, renewal: Renewal) {
        let command = PrivacyCommand::AddVersion {
            dataset: data("own", version),
            sketch: DatasetSketch::default(),
            budget: budget(epsilon),
            renewal,
        };
        self.node.command(Command::Privacy(command)).unwrap();
    }

    fn renew(&mut self) {
        let renewal = Renewal {
            opens: true,
            is_distinct: true,
            ..Renewal::default()
        };
        self.register("second", 20.0, renewal);
    }

    fn in_order(&self, is_traffic_first: bool) -> [Join; 2] {
        match is_traffic_first {
            true => [self.traffic.clone(), self.dataset.clone()],
            false => [self.dataset.clone(), self.traffic.clone()],
        }
    }

    /// The sources that have this link with the traffic.
    fn sources(&self, wanted: Link) -> Vec<String> {
        let mut links = sharing::links(self.node.store()).unwrap();
        links.retain(|pair, link| pair.traffic == "served.live" && *link == wanted);
        links.into_keys().map(|pair| pair.dataset).collect()
    }
}

fn data(name: &str, version: &str) -> Dataset {
    Dataset {
        name: name.into(),
        source: name.into(),
        version: version.into(),
        records: 40,
        slices: vec!["field".into()],
        ..Dataset::default()
    }
}

fn budget(epsilon: f64) -> SourceBudget {
    SourceBudget {
        epsilon: Some(epsilon),
        ..SourceBudget::default()
    }
}

/// The ε that the terms state for both joins together.
fn needed(kind: &str) -> f64 {
    let mut both = Both::new(kind, 20.0);
    both.node.join(both.traffic).unwrap();
    let planned = both.node.join(both.dataset.clone().dry_run()).unwrap();
    let shared = shared_budgets(both.node.store(), &both.dataset, &planned).unwrap();
    let delta = Delta::new(1e-6).unwrap();
    let limit = rho_limit(Epsilon::new(20.0).unwrap(), delta).value();
    epsilon_of_real(limit * (1.0 - shared[0].part_left), delta)
}

#[test]
fn either_order_links_the_pair_or_refuses_the_second_join() {
    for kind in WITH_DATASET {
        for is_traffic_first in [false, true] {
            let mut both = Both::new(kind, needed(kind) + 0.01);
            let [first, second] = both.in_order(is_traffic_first);
            both.node.join(first).unwrap();
            both.node.join(second.clone().dry_run()).unwrap();
            assert!(both.sources(Link::Shared).is_empty(), "{kind}");
            both.node.join(second).unwrap();
            assert_eq!(both.sources(Link::Shared), ["own"], "{kind}");

            let mut both = Both::short(kind);
            let [first, second] = both.in_order(is_traffic_first);
            both.node.join(first).unwrap();
            let refusal = both.node.join(second).unwrap_err();
            let expected = Remedy::SeparateTraffic { epsilon: None };
            assert_eq!(refusal.remedy.as_deref(), Some(&expected), "{kind}: {refusal:?}");
            assert!(both.sources(Link::Shared).is_empty(), "{kind}");
            assert_eq!(list(both.node.store()).unwrap().len(), 1, "{kind}");
        }
    }
}

#[test]
fn traffic_with_persons_and_a_dataset_without_need_the_statement() {
    for kind in WITH_DATASET {
        for is_traffic_first in [false, true] {
            let mut both = Both::new(kind, 20.0);
            both.traffic.source = Source::Traffic(Box::new(TrafficChoice {
                population: Some("customers".to_owned()),
                ..TrafficChoice::default()
            }));
            let [first, mut second] = both.in_order(is_traffic_first);
            both.node.join(first).unwrap();
            let refusal = both.node.join(second.clone()).unwrap_err();
            assert!(refusal.message.contains("two budgets"), "{kind}: {refusal:?}");
            second.options.distinct_traffic = true;
            both.node.join(second).unwrap();
            assert_eq!(both.sources(Link::Distinct), ["own"], "{kind}");

            // The statement does not cover the next generation.
            both.renew();
            let refusal = both.node.join(both.traffic.clone()).unwrap_err();
            assert!(refusal.message.contains("budget"), "{kind}: {refusal:?}");
        }
    }
}

#[test]
fn a_file_is_refused_before_it_is_registered_with_the_budget_that_suffices() {
    let needed = needed("campaign");
    let mut both = Both::new("campaign", 20.0);
    both.node.join(both.traffic).unwrap();
    let with_budget = |epsilon: f64| Join {
        source: Source::Assumed(Box::new(Assumed {
            dataset: data("file", "described"),
            budget: budget(epsilon),
            period: None,
        })),
        ..both.dataset.clone().dry_run()
    };
    let refusal = both.node.join(with_budget(needed - 0.01)).unwrap_err();
    let epsilon = Some(needed.ceil().to_string());
    assert_eq!(
        refusal.remedy.as_deref(),
        Some(&Remedy::SeparateTraffic { epsilon })
    );
    both.node.join(with_budget(needed.ceil())).unwrap();
}

#[test]
fn either_order_links_every_generation_and_a_new_one_inherits() {
    for is_traffic_first in [false, true] {
        for is_renewed_first in [false, true] {
            let mut both = Both::new("single", 20.0);
            if is_renewed_first {
                both.renew();
            }
            for join in both.in_order(is_traffic_first) {
                both.node.join(join).unwrap();
            }
            if !is_renewed_first {
                both.renew();
            }
            assert_eq!(both.sources(Link::Shared), ["own", "own.2"]);
        }
    }
}

#[test]
fn confirming_a_paused_series_links_nothing_and_joining_again_does() {
    let mut both = Both::new("single", 20.0);
    let mut stored = both.traffic.clone();
    stored.is_confirmed = false;
    both.node.join(stored).unwrap();
    both.node.join(both.dataset.clone()).unwrap();
    // An earlier release stored both joins without a link.
    let mut writes = Batch::new();
    sharing::Pair::new("own", "served.live").set(&mut writes, None);
    let mut store = both.node.store().clone();
    store.commit(&writes).unwrap();
    both.node.start_from(store);
    for expected in [0, 1] {
        both.node.join(both.traffic.clone()).unwrap();
        assert_eq!(both.sources(Link::Shared).len(), expected);
    }
}

#[test]
fn the_statement_separates_the_budgets_of_the_present_records() {
    for kind in WITH_DATASET {
        for is_traffic_first in [false, true] {
            let mut both = Both::short(kind);
            let [first, second] = both.in_order(is_traffic_first);
            both.node.join(first.clone()).unwrap();
            let stated = second.distinct_traffic();
            both.node.join(stated.clone().dry_run()).unwrap();
            assert!(both.sources(Link::Distinct).is_empty(), "{kind}");
            both.node.join(stated).unwrap();
            both.node.join(first).unwrap();
            both.renew();
            assert_eq!(both.sources(Link::Distinct), ["own"], "{kind}");
            assert_eq!(both.sources(Link::Shared), ["own.2"], "{kind}");
            let relinked = sharing::linked_again(both.node.store(), "own").unwrap();
            assert_eq!(relinked, ["served.live"]);
        }
    }
}

#[test]
fn a_join_that_is_refused_or_unapproved_keeps_the_link() {
    let mut both = Both::new("single", 20.0);
    for join in both.in_order(true) {
        both.node.join(join).unwrap();
    }
    both.node.options.policy.company = CompanyPolicy::parse("policy.toml", "approval = 'required'");
    both.node = both.node.restart();
    for join in both.in_order(true) {
        let refusal = both.node.join(join.distinct_traffic()).unwrap_err();
        assert!(refusal.message.contains("approval"), "{refusal:?}");
        assert_eq!(both.sources(Link::Shared), ["own"]);
    }
}
