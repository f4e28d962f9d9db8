//! On a node with a population, which requests a series reports, and who pays.

use fieldmark_protocol::PersonId;
use fieldmark_results::traffic::Sample;

use super::traffic::{record, sample, with_room};
use super::*;
use crate::io::PrivacyCommand;
use crate::served::traffic::Usage;

const DATASET: &str = "served.cats-in-use";

fn create_population(node: &mut Node, name: &str) {
    let dataset = Dataset {
        name: name.to_owned(),
        source: name.to_owned(),
        ..Dataset::default()
    };
    node.command(Command::Privacy(PrivacyCommand::OpenPopulation {
        dataset,
        sketch: DatasetSketch::default(),
        budget: SourceBudget::default(),
        period: None,
    }))
    .unwrap();
}

/// Joins again, and returns the source that pays.
fn join(node: &mut Node, no_population: bool) -> Result<String, CommandError> {
    let view = tasks::tasks(node.store()).unwrap().remove(0);
    let joining = TrafficChoice {
        no_population,
        lacks_persons: lacks_persons(node.store(), &view.task, Vec::new()).unwrap(),
        ..TrafficChoice::default()
    };
    node.join(Join::with_traffic(view.id, joining).open())?;
    Ok(datasets::dataset(node.store(), DATASET).unwrap().unwrap().source)
}

/// Serves three requests of one person, and two that name nobody.
fn serve(node: &mut Node, prefix: &str) {
    let request = |at: u64| Sample {
        person: (at < 3).then(|| PersonId::new([1; 16])),
        ..sample(node, &format!("{prefix}{at}"), at)
    };
    let samples = (0..5).map(request).collect();
    record(node, samples, &[0.75, 0.25]);
}

fn reported(node: &mut Node) -> usize {
    pass(node, 131_000);
    entered(node, 0).len()
}

#[test]
fn a_series_from_before_the_population_pauses_uncharged_until_it_is_joined_again() {
    let blocked = |node: &Node| consent::list(node.store()).unwrap().remove(0).blocked;
    let mut node = with_room(50);
    let request = |at: u8| Sample {
        person: (at < 2).then(|| PersonId::new([at; 16])),
        ..sample(&node, &format!("before{at}"), at.into())
    };
    let samples = (0..4).map(request).collect();
    record(&mut node, samples, &[0.75, 0.25]);
    create_population(&mut node, "patients");
    let mut node = node.restart();
    assert!(pass(&mut node, 131_000).is_empty());
    assert!(contributor::contributions(node.store()).unwrap().is_empty());
    assert!(blocked(&node).unwrap().contains("paused"));
    assert_eq!(join(&mut node, false).unwrap(), "patients");
    assert_eq!(blocked(&node), None);
}

#[test]
fn a_later_request_that_names_a_person_is_left_out_and_pauses_nothing() {
    let mut node = with_room(50);
    node.serve(&[0.9, 0.1]);
    create_population(&mut node, "patients");
    serve(&mut node, "after");
    let mut node = node.restart();
    assert_eq!(reported(&mut node), 3);
    assert_eq!(Usage::read(node.store()).unwrap().outside_population, 3);
}

#[test]
fn a_join_before_the_first_request_charges_the_population() {
    let mut node = with_room(50);
    create_population(&mut node, "patients");
    assert_eq!(join(&mut node, false).unwrap(), "patients");
    serve(&mut node, "r");
    assert_eq!(reported(&mut node), 1);
    assert_eq!(Usage::read(node.store()).unwrap().without_person, 2);
}

#[test]
fn a_series_leaves_its_population_only_by_opting_out() {
    let mut node = operating(|task| task.recurrence.as_mut().unwrap().rate_ppm = 1_000_000);
    create_population(&mut node, "patients");
    assert_eq!(join(&mut node, false).unwrap(), "patients");
    node.serve(&[0.9, 0.1]);
    assert_eq!(join(&mut node, false).unwrap(), "patients");
    assert_eq!(join(&mut node, true).unwrap(), DATASET);
    serve(&mut node, "r");
    assert_eq!(reported(&mut node), 5);
}

#[test]
fn traffic_without_persons_is_still_reported() {
    let mut node = with_room(50);
    create_population(&mut node, "patients");
    node.serve(&[0.9, 0.1]);
    assert_eq!(join(&mut node, false).unwrap(), DATASET);
    serve(&mut node, "r");
    assert_eq!(reported(&mut node), 3);
}

#[test]
fn several_populations_are_listed_and_opting_out_lasts() {
    let mut node = with_room(50);
    create_population(&mut node, "patients");
    create_population(&mut node, "staff");
    assert!(
        join(&mut node, false)
            .unwrap_err()
            .message
            .contains("patients, staff")
    );
    for no_population in [true, false] {
        assert_eq!(join(&mut node, no_population).unwrap(), DATASET);
    }
    serve(&mut node, "r");
    assert_eq!(reported(&mut node), 5);
}
