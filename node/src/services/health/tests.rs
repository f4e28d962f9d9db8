//! Each condition's threshold, the tally against a full count, and the files that must name every condition.

use std::io::ErrorKind;

use fieldmark_api::budgets::BudgetView;
use fieldmark_api::persons::PopulationSpending;
use fieldmark_fl::schema::Schema;
use fieldmark_ledger::store::MemoryStore;
use fieldmark_node_core::aggregation::params::schema_params;
use fieldmark_node_core::kernel::own_log;
use fieldmark_node_core::series::consent::{Confirmation, ConsentHealth};
use fieldmark_node_core::views::simulated::{Signer, publish};
use fieldmark_protocol::aggregation::BatchId;
use fieldmark_protocol::machine::{Batch, Store as _};
use fieldmark_protocol::task::Task;
use fieldmark_protocol::{Kind, RecordId};
use serde_json::json;

use super::*;
use crate::home::InitOptions;

const RULES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/examples/alerts.yml");
const RUNBOOK: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/guides/operations.md");

fn names(problems: impl IntoIterator<Item = HealthProblem>) -> String {
    Vec::from_iter(problems.into_iter().map(|one| one.condition)).join(" ")
}

#[test]
fn a_new_node_is_healthy_and_a_restored_one_is_not() {
    let directory = tempfile::tempdir().unwrap();
    let home = Home::create(&directory.path().join("home"), InitOptions::default()).unwrap();
    let mut store = MemoryStore::new();
    assert_eq!(names(stopped(&home, &store)), "");
    let mut writes = Batch::new();
    own_log::put_back(&mut writes, 3);
    store.commit(&writes).unwrap();
    assert_eq!(names(stopped(&home, &store)), "unreconciled");
}

#[test]
fn unconfirmed_aggregators_are_reported_until_their_set_is_confirmed() {
    let directory = tempfile::tempdir().unwrap();
    let mut options = InitOptions::default();
    options
        .trust
        .aggregators
        .extend([1, 2].map(|digit| PublicKey::new([digit; 32])));
    let mut home = Home::create(&directory.path().join("home"), options).unwrap();
    let store = MemoryStore::new();
    assert_eq!(names(stopped(&home, &store)), "trusted-alone");
    let mut trust = home.trust.clone();
    trust.regroup(trust.unconfirmed());
    home.save_trust(trust).unwrap();
    assert_eq!(names(stopped(&home, &store)), "");
}

#[test]
fn a_clock_is_wrong_beyond_a_minute_or_when_the_core_doubts_it() {
    assert_eq!(checks::clock(Some(-59_000), None), None);
    let detail = |ms, doubt| checks::clock(Some(ms), doubt).unwrap().detail;
    assert!(detail(7_300_000, None).contains("2 h ahead of"));
    assert!(detail(-61_000, None).contains("61 s behind"));
    assert!(detail(0, Some("it jumped")).ends_with("paused: it jumped"));
}

#[test]
fn low_disk_space_and_an_old_backup_are_reported() {
    assert_eq!([4, 5].map(|gib: u64| names(disk(gib << 30))), ["disk", ""]);
    let after = |days: u64| names(checks::backup(Some(0), days * 86_400_000));
    assert_eq!([7, 8].map(after), ["", "backup"]);
    assert_eq!(names(checks::backup(None, 0)), "backup");
}

#[test]
fn a_source_is_nearly_spent_at_90_percent_and_a_population_by_its_persons() {
    let mut view: BudgetView = serde_json::from_value(json!({
        "source": "ward", "datasets": ["d"], "epsilon_spent": 0, "epsilon_stated": 0, "epsilon_limit": 4,
        "delta": 0, "accounting": "", "charges": 1, "rho_limit": 1, "rho_reserved": 0, "rho_committed": 0,
        "epsilon_composed": 0, "epsilon_odometer": 0, "rho_refunded": 0, "rho_remaining": 0, "part_used": 0.89,
    }))
    .unwrap();
    assert_eq!(names(checks::budget(&view)), "");
    view.part_used = 0.9;
    assert_eq!(names(checks::budget(&view)), "budget");
    for (exhausted, expected) in [(9, ""), (10, "budget")] {
        view.population = Some(PopulationSpending {
            persons: 100,
            exhausted,
            ..PopulationSpending::default()
        });
        assert_eq!(names(checks::budget(&view)), expected);
    }
}

#[test]
fn a_report_has_a_condition_only_once_it_is_sent_or_has_ended() {
    for (state, labelled, expected) in [
        ("outbox", 0, ""),
        ("counted", 0, "window-empty"),
        ("counted", 1, ""),
        ("refused", 1, "window-refused"),
        ("failed", 1, "window-failed"),
        ("refunded", 1, "window-failed"),
    ] {
        let own = json!({
            "task": RecordId::new([1; 32]), "window": 0, "dataset": "d", "source": "d", "state": state,
            "detail": "", "counts": { "records": 5, "truncated": 0, "labelled": labelled, "models": [] },
        });
        let problem = checks::report("live", &serde_json::from_value(own).unwrap());
        assert_eq!(names(problem), expected, "{state}");
    }
}

#[test]
fn a_report_that_was_left_out_is_not_called_aborted() {
    let own = json!({
        "task": RecordId::new([1; 32]), "window": 0, "dataset": "d", "source": "d", "state": "refunded",
        "is_left_out": true, "detail": "the cause",
    });
    let problem = checks::report("live", &serde_json::from_value(own).unwrap()).unwrap();
    assert!(format!("{problem:?}").contains("the report to 'live' was not counted: the cause"));
}

#[test]
fn changed_terms_and_a_skipped_window_are_reported() {
    let mut store = MemoryStore::new();
    let task = Task::example();
    let id = Signer::identity(2).say(&mut store, Kind::Task, task.encode());
    let batch = BatchId { task: id, window: 0 };
    let mut consent = ConsentHealth {
        retired: None,
        name: "live".to_owned(),
        follows: true,
        latest: Some(batch),
        decided: vec![(batch, Some("the node was down".to_owned()))],
        objection: Some("the terms changed".to_owned()),
        blocked: None,
        confirmation: None,
    };
    let check = |consent: &ConsentHealth| {
        let mut found = Findings::of_contributor(&store, PublicKey::new([9; 32]), now_ms());
        found.add_consent(consent).unwrap();
        found
    };
    assert_eq!(names(check(&consent).problems), "consent-waiting window-skipped");
    assert!(
        check(&consent)
            .needed
            .into_keys()
            .eq([task.committee[0].node_key])
    );
    consent.confirmation = Some(Confirmation {
        kind: fieldmark_api::series::JoinKind::Challenge,
        needs_open: true,
    });
    let remedy = check(&consent).problems.remove(0).remedy;
    assert!(
        remedy.contains("`fieldmark challenge join live --follow --open`"),
        "{remedy}"
    );
    consent.follows = false;
    assert_eq!(names(check(&consent).problems), "");
}

#[test]
fn an_updated_tally_equals_a_full_count_and_rereads_no_ended_window() {
    let mut store = MemoryStore::new();
    let mut committee = [3, 4].map(|seed| Signer::aggregator(seed, &mut store));
    let seat = committee[0].seat();
    let count = |store: &MemoryStore| Tally::of_keys(store, seat.identity, seat.node_key).unwrap();
    let update = |tally: Tally, store: &MemoryStore, id: RecordId, kind: Kind| {
        let mut changes = Changes::default();
        changes.note(&Event::Record {
            id,
            kind: kind.name().to_owned(),
        });
        tally.updated(store, &changes).unwrap()
    };
    let mut tally = count(&store);
    let task = Task::example().with_committee(committee.iter().map(Signer::seat));
    let id = Signer::identity(2).say(&mut store, Kind::Task, task.encode());
    tally = update(tally, &store, id, Kind::Task);
    assert_eq!(tally.totals(&store, 0, true).unwrap().windows["open"], 1);
    assert_eq!(tally.totals(&store, 60_000, true).unwrap().windows["closing"], 1);

    let schema = Schema::new(&schema_params(&task)).unwrap();
    let sums = schema.release(&schema.measure(&Vec::new()).unwrap());
    publish(&mut store, &mut committee, (id, &task), 5, &sums);
    let batch = fieldmark_ledger::batch::batch(&store, BatchId { task: id, window: 0 }).unwrap();
    for share in batch.shares().unwrap() {
        tally = update(tally, &store, share.id, Kind::AggregateShare);
    }
    let cached = tally.totals(&MemoryStore::new(), 0, true).unwrap();
    assert_eq!((cached.windows["closed"], cached.reports["accepted"]), (1, 5));
    assert_eq!(cached, count(&store).totals(&store, 0, true).unwrap());
}

#[test]
fn every_condition_has_a_runbook_entry_and_an_alert_rule() {
    let [runbook, rules] = [RUNBOOK, RULES].map(|path| std::fs::read_to_string(path).unwrap());
    for name in conditions::ALL.map(|one| one.name) {
        assert!(
            runbook.contains(&format!("| `{name}` |")),
            "no runbook entry for {name}"
        );
        assert!(
            rules.contains(&format!("condition=\"{name}\"")),
            "no alert rule for {name}"
        );
    }
}

#[test]
#[ignore = "slow: needs promtool"]
fn promtool_accepts_the_alert_rules() {
    let output = match std::process::Command::new("promtool")
        .args(["check", "rules", RULES])
        .output()
    {
        Err(error) if error.kind() == ErrorKind::NotFound => {
            return fieldmark_skip::skip("promtool is not installed");
        }
        output => output.unwrap(),
    };
    assert!(
        output.status.success(),
        "{}",
        String::from_utf8_lossy(&output.stderr)
    );
}
