//! Rolled-back stores and wrong clocks. `cargo xtask sim --scenario simulations/scenarios/recovery.toml --seeds 1000` runs more seeds.

use std::ops::Range;
use std::path::Path;

use fieldmark_simulations::scenario::RecoveryPlan;
use fieldmark_simulations::{Scenario, run};

fn violations(change: impl Fn(&mut RecoveryPlan), seeds: Range<u64>) -> impl Iterator<Item = String> {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("scenarios/recovery.toml");
    let mut scenario = Scenario::read(&path).expect("the scenario is valid");
    // A series that has stalled would be watched for twice as long.
    scenario.duration_ms /= 2;
    scenario.recovery.iter_mut().for_each(change);
    seeds.flat_map(move |seed| {
        let report = run(&scenario, seed).expect("a run without a log has no error");
        report
            .violations
            .into_iter()
            .map(move |what| format!("seed {seed}: {what}"))
    })
}

#[test]
fn budgets_logs_and_series_survive_rollbacks_and_clock_steps() {
    assert_eq!(Vec::from_iter(violations(|_| (), 1..9)), [""; 0]);
}

#[test]
#[ignore = "slow: many runs or records"]
fn every_checker_fails_without_the_guards() {
    for (rollbacks, clock_steps, expected) in [
        (2, 0, "has not paid"),
        (2, 0, "beyond its budget"),
        (2, 0, "forks: "),
        (2, 0, "the series has not gone on"),
        (0, 2, "clocks: "),
        (0, 2, "the series has not gone on"),
    ] {
        let unguarded = |plan: &mut RecoveryPlan| {
            *plan = RecoveryPlan {
                rollbacks,
                clock_steps,
                unguarded: true,
            }
        };
        assert!(
            violations(unguarded, 1..100).any(|what| what.contains(expected)),
            "{expected}"
        );
    }
}
