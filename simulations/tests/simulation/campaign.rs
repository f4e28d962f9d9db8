//! Campaigns with everything that can stop on the way. A thousand seeds are for
//! `fieldmark simulate simulations/scenarios/campaign.toml --seeds 1000`.

use std::num::NonZeroUsize;
use std::path::Path;
use std::thread;

use fieldmark_simulations::{Report, Scenario, run, run_many};

#[test]
#[ignore = "slow: many runs or records"]
fn campaigns_end_in_one_result_and_in_budgets_that_hold_whatever_stops() {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("scenarios/campaign.toml");
    let threads = thread::available_parallelism().unwrap_or(NonZeroUsize::MIN);
    let many = run_many(&path, 1..31, threads, |_| ()).unwrap();
    assert!(many.passed, "{:#?}", many.failures);
    assert!(many.crashes > 20 && many.lost > 1_000, "{many:#?}");
}

#[test]
#[ignore = "slow: many runs or records"]
fn head_campaigns_end_in_one_result_whatever_stops() {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("scenarios/head-campaign.toml");
    let threads = thread::available_parallelism().unwrap_or(NonZeroUsize::MIN);
    let many = run_many(&path, 1..16, threads, |_| ()).unwrap();
    assert!(many.passed, "{:#?}", many.failures);
    assert!(many.crashes > 10 && many.lost > 500, "{many:#?}");
}

#[test]
#[ignore = "slow: many runs or records"]
fn statistics_and_additive_campaigns_finish_whatever_stops() {
    for rounds in [1, 3] {
        let text = include_str!("../../scenarios/head-campaign.toml")
            .replace("rounds = 3\nhead", &format!("rounds = {rounds}\ntable"))
            .replace("slices = [1, 2]", "")
            .replace("[challenge]", "[challenge]\nslices = 1");
        let scenario = Scenario::parse(&text, Path::new("table.toml")).unwrap();
        for seed in 1..4 {
            let report = run(&scenario, seed).unwrap();
            assert!(
                report.passed,
                "{rounds} rounds, seed {seed}: {:#?}",
                report.violations
            );
        }
    }
}

/// Runs a head campaign of three rounds in a calm network with one bystander, and with `more` in its scenario. The checkers
/// require that it finishes, that every participant computes the published result, and that no budget is exceeded.
fn head_campaign(aggregators: u64, more: &str, seed: u64) -> Report {
    let text = format!(
        "name = \"head\"\nacquainted = true\nnodes = {}\nresearchers = 1\naggregators = {aggregators}\ncompanies = 3\n\
         duration_ms = 600000\n[network]\nlatency_ms = [1, 40]\n[challenge]\nslices = 1\nrecords = 12\nepsilon = 8.0\n\
         budget_epsilon = 60.0\nmin_batch = 2\nwindow_ms = 5000\npatience_ms = 15000\ncalibration = false\n\
         expect = \"either\"\n\
         [campaign]\nrounds = 3\nhead = true\n{more}",
        5 + aggregators
    );
    let scenario = Scenario::parse(&text, Path::new("head.toml")).expect("the scenario is valid");
    let report = run(&scenario, seed).expect("a run without a log has no error");
    assert!(
        report.passed,
        "seed {seed}, {more}: {:#?}\n{}",
        report.violations,
        report.tail.join("\n")
    );
    report
}

/// Stops a role at `runs` commits that are spread evenly over the campaign, with each kind of fault in turn.
fn stop_throughout(role: &str, machine: &str, runs: u64, down_ms: &str) {
    let commits = head_campaign(2, "", 7).commits;
    let of_role = commits.iter().filter(|(name, _)| name.starts_with(machine));
    let most = of_role.map(|(_, count)| *count).max().expect("the role exists");
    assert!(most >= 16, "{role} made {most} commits");
    for (run, fault) in (1..=runs).zip(["disk", "silent", "partway"].into_iter().cycle()) {
        let commit = (most * run).div_ceil(runs);
        let crash = format!(
            "[[crash]]\nwho = \"{role}\"\nwhen = \"start\"\ncommits = [{commit}, {commit}]\nfault = \"{fault}\"\n\
             down_ms = {down_ms}"
        );
        let report = head_campaign(2, &crash, 7);
        assert_eq!(report.crashes, 1, "{role} at commit {commit}");
        assert!(
            report.withheld.is_empty(),
            "{role} at commit {commit}: {:?}",
            report.withheld
        );
    }
}

#[test]
#[ignore = "slow: many runs or records"]
fn every_role_may_stop_in_every_round_of_a_head_campaign() {
    let roles = [
        ("operator", "operator"),
        ("leader", "aggregator-0"),
        ("helper", "aggregator-1"),
        ("company", "company-"),
    ];
    thread::scope(|scope| {
        for (role, machine) in roles {
            // About six stops in each of the three rounds and in the comparison.
            scope.spawn(move || stop_throughout(role, machine, 24, "[300, 900]"));
        }
    });
}

#[test]
#[ignore = "slow: many runs or records"]
fn an_author_or_company_that_is_offline_until_a_round_is_overdue_names_nobody() {
    stop_throughout("operator", "operator", 8, "[30000, 40000]");
    stop_throughout("company", "company-", 4, "[30000, 40000]");
}

#[test]
#[ignore = "slow: many runs or records"]
fn an_aggregator_that_withholds_its_share_is_named_and_the_round_is_repeated() {
    for seed in 1..=6 {
        let report = head_campaign(2 + seed % 3, "[[adversary]]\ndeed = \"withholds-share\"", seed);
        // A checker has verified that the author names the culprit, and that the result does not use that round.
        assert_eq!(report.withheld.len(), 1, "seed {seed}: {:?}", report.withheld);
    }
}
