//! Joins with a snapshot of the traffic `other`, which the series reports although neither task measures that model.

use fieldmark_api::datasets::traffic_file;
use fieldmark_api::persons::DatasetPersons;

use super::*;
use crate::privacy::populations;
use crate::series::snapshots::{Unit, default_unit};

const SNAPSHOT: &str = "traffic.other";
const KINDS_WITH_SNAPSHOT: [&str; 3] = ["single", "challenge", "campaign"];

fn reporting(model: &str, population: Option<&str>) -> Source {
    Source::Traffic(Box::new(TrafficChoice {
        traffic: vec![model.to_owned()],
        population: population.map(str::to_owned),
        ..TrafficChoice::default()
    }))
}

fn take_snapshot(both: &mut Both, version: &str, epsilon: f64) {
    let command = PrivacyCommand::AddVersion {
        dataset: Dataset {
            path: traffic_file(SNAPSHOT),
            ..data(SNAPSHOT, version)
        },
        sketch: DatasetSketch::default(),
        budget: budget(epsilon),
        renewal: Renewal::default(),
    };
    both.node.command(Command::Privacy(command)).unwrap();
}

fn with_snapshot(kind: &str, epsilon: f64) -> Both {
    let mut both = Both::new(kind, 20.0);
    take_snapshot(&mut both, "monday", epsilon);
    both.dataset.source = Source::Dataset(SNAPSHOT.into());
    both.traffic.source = reporting("other", None);
    both
}

#[test]
fn either_order_is_linked_or_refused_whatever_the_owner_states() {
    for kind in KINDS_WITH_SNAPSHOT {
        for is_traffic_first in [false, true] {
            for (margin, is_accepted) in [(0.01, true), (-0.01, false)] {
                let mut both = with_snapshot(kind, needed(kind) + margin);
                both.traffic.options.distinct_traffic = true;
                let [first, second] = both.in_order(is_traffic_first);
                both.node.join(first).unwrap();
                let refusal = both.node.join(second).err();
                let expected = (!is_accepted).then_some("budget");
                assert_eq!(refusal.map(|error| error.code), expected, "{kind}");
                // A series is linked with a registered snapshot even before that is joined.
                let linked = Vec::from_iter((is_accepted || is_traffic_first).then_some(SNAPSHOT));
                assert_eq!(both.sources(Link::Shared), linked, "{kind}");
                assert!(both.sources(Link::Distinct).is_empty(), "{kind}");
            }
        }
    }
}

#[test]
fn a_snapshot_cannot_be_stated_distinct_from_its_traffic() {
    let mut both = with_snapshot("campaign", 20.0);
    let refusal = both
        .node
        .join(both.dataset.clone().distinct_traffic())
        .unwrap_err();
    assert!(refusal.message.contains("consists of requests"), "{refusal:?}");
}

#[test]
fn a_series_that_now_reports_another_model_is_still_linked() {
    for (earlier, expected) in [("other", vec![SNAPSHOT]), ("unrelated", vec![])] {
        let mut both = Both::new("campaign", 20.0);
        for model in [earlier, "third"] {
            both.traffic.source = reporting(model, None);
            both.node.join(both.traffic.clone()).unwrap();
        }
        take_snapshot(&mut both, "monday", 20.0);
        let data = crate::privacy::datasets::declared(both.node.store(), SNAPSHOT);
        let links = crate::series::snapshots::links_of_dataset(both.node.store(), &data.unwrap().unwrap());
        assert_eq!(
            Vec::from_iter(links.unwrap().into_iter().map(|pair| pair.dataset)),
            expected
        );
    }
}

#[test]
fn a_later_snapshot_keeps_the_source_and_its_link() {
    let mut both = with_snapshot("campaign", 20.0);
    both.node.join(both.traffic.clone()).unwrap();
    take_snapshot(&mut both, "tuesday", 20.0);
    let data = crate::privacy::datasets::declared(both.node.store(), SNAPSHOT);
    assert_eq!(data.unwrap().unwrap().source, SNAPSHOT);
    assert_eq!(both.sources(Link::Shared), [SNAPSHOT]);
}

#[test]
fn a_series_with_persons_and_a_snapshot_without_are_refused() {
    let mut both = with_snapshot("campaign", 20.0);
    both.traffic.source = reporting("other", Some("customers"));
    let refusal = both
        .node
        .join(both.traffic.clone().distinct_traffic())
        .unwrap_err();
    assert_eq!(
        refusal.remedy.as_deref(),
        Some(&Remedy::ChoosePopulation),
        "{refusal:?}"
    );
}

/// A company whose snapshot was reported at the cost of `source`, and then removed.
fn with_removed(source: &str, is_per_person: bool) -> Both {
    let mut both = with_snapshot("single", 20.0);
    both.node.join(both.dataset.clone()).unwrap();
    let mut own = contributor::contributions(both.node.store()).unwrap().remove(0);
    own.state = State::Counted;
    own.source = source.to_owned();
    own.is_per_person = is_per_person;
    let (mut store, mut writes) = (both.node.store().clone(), Batch::new());
    own.put(&mut writes);
    store.commit(&writes).unwrap();
    both.node.start_from(store);
    let remove = PrivacyCommand::RemoveDataset(SNAPSHOT.into());
    both.node.command(Command::Privacy(remove)).unwrap();
    both
}

#[test]
fn removing_a_snapshot_keeps_its_unit_and_opens_no_second_budget() {
    for (is_per_person, unit) in [(false, Unit::FirstOfPerson), (true, Unit::Persons)] {
        let mut both = with_removed("customers", is_per_person);
        assert_eq!(default_unit(both.node.store(), SNAPSHOT, false).unwrap(), unit);
        take_snapshot(&mut both, "tuesday", 20.0);
        let refusal = both.node.join(both.dataset.clone()).unwrap_err();
        let advice = Remedy::KeepTrafficBudget {
            source: "customers".into(),
            is_population: is_per_person,
        };
        assert_eq!(refusal.remedy.as_deref(), Some(&advice), "{refusal:?}");
    }
}

#[test]
fn a_series_cannot_leave_the_population_of_a_removed_snapshot() {
    let mut both = with_removed("customers", true);
    both.traffic.source = Source::Traffic(Box::new(TrafficChoice {
        traffic: vec!["other".to_owned()],
        no_population: true,
        ..TrafficChoice::default()
    }));
    let refusal = both.node.join(both.traffic.clone()).unwrap_err();
    assert!(refusal.message.contains("two budgets"), "{refusal:?}");
}

#[test]
fn the_source_of_a_removed_snapshot_joins_the_population_of_the_next() {
    let mut both = with_removed(SNAPSHOT, false);
    let open = PrivacyCommand::OpenPopulation {
        dataset: Dataset {
            source: "customers".into(),
            persons: Some(DatasetPersons::default()),
            ..data(SNAPSHOT, "tuesday")
        },
        sketch: DatasetSketch::default(),
        budget: budget(8.0),
        period: None,
    };
    both.node.command(Command::Privacy(open)).unwrap();
    let joined = populations::joined(both.node.store(), SNAPSHOT).unwrap();
    assert_eq!(joined.as_deref(), Some("customers"));
}
