//! Which of the owner's commands change the edition of a report.

use fieldmark_protocol::report::Edition;

use super::versions::{publish, window};
use super::*;

fn edition(node: &Node, name: &str) -> Edition {
    let own = contributor::kept(node.store(), window(node, name).unwrap().batch());
    own.unwrap().unwrap().edition
}

fn leave_and_join(node: &mut Node) {
    let task = latest(node).id;
    node.command(Command::Series(SeriesCommand::Leave { task }))
        .unwrap();
    join(node, false);
}

#[test]
fn neither_a_refresh_nor_joining_again_changes_the_edition() {
    let mut node = reported();
    register(&mut node, "second");
    leave_and_join(&mut node);
    publish(&mut node, "1.1.0", "FP32");
    assert_eq!([edition(&node, ""), edition(&node, "-v1")], [Edition::FIRST; 2]);
}

#[test]
fn a_statement_changes_the_edition_once_even_if_it_is_retried() {
    let mut node = reported();
    work(&mut node, 165_000);
    join(&mut node, true);
    let stated = edition(&node, "-w1");
    assert!(stated > Edition::FIRST);
    join(&mut node, true);
    leave_and_join(&mut node);
    publish(&mut node, "1.1.0", "FP32");
    assert_eq!(edition(&node, "-v1"), stated);

    work(&mut node, 215_000);
    join(&mut node, true);
    work(&mut node, 225_000);
    assert!(edition(&node, "-w2") > stated);
}

#[test]
fn a_statement_before_the_first_report_changes_nothing() {
    let mut node = company();
    work(&mut node, 105_000);
    join(&mut node, true);
    assert_eq!(edition(&node, ""), Edition::FIRST);
}

#[test]
fn traffic_is_marked_as_such() {
    let mut node = enrolled();
    work(&mut node, 135_000);
    assert_eq!(edition(&node, ""), Edition::TRAFFIC);
}
