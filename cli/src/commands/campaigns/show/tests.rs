//! Tests of the text of `campaign list` and `campaign show`.

use serde_json::{Value, json};

use super::*;

/// A campaign as a released node describes it, with these fields replaced or added.
fn campaign(changes: &Value) -> CampaignDetail {
    let id = "ab".repeat(32);
    let mut sent = json!({
        "id": id, "name": "intents", "about": "", "author": id, "stage": "training", "parameters": ["fc.weight"],
        "numbers": 650, "loss": "cross-entropy", "clip": 0.5, "learning_rate": 2.0, "records": 800,
        "records_max": 200, "slices": ["all"], "rounds": 3, "released": 1, "epsilon": 4.0, "delta": 1e-6,
        "epsilon_released": 3.0, "epsilon_comparison": 2.0, "epsilon_total": 4.561, "participants": [],
        "participants_expected": 5, "min_batch": 4, "gathers_until_ms": 0, "round_seconds": 60.0,
        "committee": [], "steps": [], "influence": 0.06,
    });
    let fields = sent.as_object_mut().unwrap();
    fields.extend(changes.as_object().unwrap().clone());
    serde_json::from_value(sent).unwrap()
}

/// The lines of a text, with single spaces.
fn lines(text: &str) -> Vec<String> {
    let line = |line: &str| line.split_whitespace().collect::<Vec<_>>().join(" ");
    text.lines().map(line).collect()
}

#[test]
fn a_head_campaign_shows_its_schedule_a_withheld_share_and_progress() {
    let id = "cd".repeat(32);
    let round = |round: u32, kind: &str, bound: f64| json!({ "round": round, "kind": kind, "bound": bound, "noise": 0.2 });
    let report = fieldmark_api::challenges::OwnContribution {
        state: "charged".to_owned(),
        progress: Some(fieldmark_api::runs::Progress {
            done: 40,
            records: 200,
        }),
        ..Default::default()
    };
    let found = campaign(&json!({
        "head": true, "eligibility": "open",
        "schedule": [round(1, "sums", 0.06), round(2, "gradients", 0.01), round(3, "gradients", 0.01)],
        "steps": [
            { "task": id, "round": 1, "kind": "sums", "phase": "released", "contributors": 5, "repeated": true,
              "withheld": [{ "identity": id, "name": "oak" }] },
            { "task": id, "round": 1, "kind": "sums", "phase": "released", "contributors": 5, "length": 0.3 },
            { "task": id, "round": 2, "kind": "gradients", "phase": "open", "contributors": 0 },
        ],
        "own": { "dataset": "tickets", "epsilon_max": 6.0, "epsilon_spent": 3.0, "charges": [], "report": report },
    }));
    let shown = lines(&show_text(&found, false));
    for expected in [
        "trains a head with 650 parameters, on frozen features",
        "eligible anyone; one party can join under many identities",
        "your data dataset 'tickets' in isolated mode: ε = 3.00 spent, 71.0% left of a limit of ε = 6",
        "privacy cost ε = 4.57 in total, at δ = 1e-6 per source record, or per person in data added with --person; confidence intervals assume independent records",
        "your report round 2: charged; isolated mode; 40 of 200 records evaluated",
        "1 class sums released, repeated 5 0.200 0.060",
        "1 class sums released 5 0.300 0.200 0.060",
        "2 gradients open 0 0.200 0.010",
        "3 gradients not started 0.200 0.010",
        "Warning: In round 1, a share was withheld by oak (cdcdcdcdcdcdcdcdcdcd). It was repeated.",
    ] {
        assert!(
            shown.iter().any(|line| line == expected),
            "{expected} in {shown:#?}"
        );
    }
    assert_eq!(shown.iter().filter(|line| line.contains('ε')).count(), 2);
    assert!(show_text(&found, true).contains("ε = 4.00 (3.00 released), and the comparison 2.00"));
    assert_eq!(activity(&found), "round 2: 40 of 200 records");
    assert!(list_text(&[found.summary]).contains("0 (open)"));
}

#[test]
fn a_campaign_per_person_counts_persons() {
    let shown = lines(&show_text(&campaign(&json!({ "per_person": true })), true)).join(" ");
    assert!(
        shown.contains("averaged over 800 persons") && shown.contains("per person;"),
        "{shown}"
    );
}

#[test]
fn a_worse_result_is_marked_and_a_head_is_refitted_next() {
    let id = "cd".repeat(32);
    let found = campaign(&json!({
        "head": true, "stage": "finished",
        "verdict": {
            "outcome": "worse", "difference": { "value": -0.12, "lo": -0.15, "hi": -0.09 }, "release": id,
            "parent": { "release": id }, "task": id, "trusted": true,
        },
    }));
    let verdict = "significantly worse than its parent: -0.120 [-0.150, -0.090] (95% confidence interval)";
    assert!(summary(&found).contains(verdict));
    let next = next_command(&found).unwrap();
    assert!(next.contains("`fieldmark campaign refit intents --dataset NAME`"));
    assert!(list_text(&[found.summary]).contains("finished (result worse than its parent)"));
}

#[test]
fn beating_an_untrained_parent_is_inconclusive() {
    let id = "cd".repeat(32);
    let shown = summary(&campaign(&json!({
        "stage": "finished",
        "verdict": {
            "outcome": "better", "difference": { "value": 0.12, "lo": 0.09, "hi": 0.15 }, "release": id,
            "parent": { "release": id }, "task": id, "trusted": true, "untrained_parent": true,
        },
    })));
    assert!(
        shown.contains("inconclusive") && !shown.contains("significantly"),
        "{shown}"
    );
}

#[test]
fn the_response_of_a_released_node_is_still_shown() {
    let found = campaign(&json!({ "stage": "gathering" }));
    let shown = show_text(&found, false);
    assert!(shown.contains("fc.weight (650 parameters)"), "{shown}");
    assert!(
        !shown.contains("eligible") && !shown.contains("verdict"),
        "{shown}"
    );
    assert!(next_command(&found).unwrap().contains("--budget 4.6`"));
    assert_eq!(activity(&found), "0 of 5 companies have joined");
}

#[test]
fn a_statistics_campaign_shows_its_distributions_and_only_the_local_file_has_own_data() {
    use fieldmark_api::campaigns::{LocalColumn, LocalTable};
    use fieldmark_pages::Site;

    let bins = [("<b>web", 0.7), ("(other)", 0.2), ("(missing)", 0.1)]
        .map(|(name, part)| json!({ "name": name, "count": 500.0 * part, "fraction": part, "interval": [part - 0.02, part + 0.02] }));
    let column = json!({ "name": "channel", "edges": [], "noise": 5.0, "bins": bins });
    let found = campaign(&json!({
        "kind": "statistics", "stage": "finished", "rounds": 1, "table": { "records": 500.0, "columns": [column], "effects": [] },
        "own": { "dataset": "payments", "epsilon_max": 6.0, "epsilon_spent": 3.0, "charges": [] },
    }));
    let local = LocalTable {
        dataset: "payments".to_owned(),
        records: 100.0,
        columns: vec![LocalColumn {
            name: "channel".to_owned(),
            fractions: vec![0.0, 0.97, 0.03],
            difference: Some("misspelled".to_owned()),
        }],
    };
    let (summary, joint) = (&found.summary, table::released(&found).unwrap());
    let shown = lines(&table::describe(summary, joint, Some(&local)));
    for expected in [
        "channel 10.0% [8.0, 12.0] <b>web 70%, (other) 20%",
        "└ yours 3.0% (other) 97%",
        "channel: misspelled",
    ] {
        assert!(shown.iter().any(|line| line == expected), "{shown:#?}");
    }
    let file = fieldmark_pages::table_report(summary, joint, Some(&local));
    assert!(file.contains("(other): 20.0% [18.0, 22.0]; yours 97.0%") && file.contains("misspelled"));
    let page = |joint| {
        fieldmark_pages::campaign(
            Site::default(),
            &fieldmark_pages::CampaignPage {
                table: joint,
                ..fieldmark_pages::CampaignPage::of(summary)
            },
        )
        .into_string()
    };
    assert!(page(None).contains("does not have all released sums"));
    let public = page(Some(joint)) + &show_text(&found, true);
    assert!(public.contains("&lt;b&gt;web: 70.0% [68.0, 72.0]"));
    for absent in [
        "<b>",
        "yours",
        "comparison",
        "base model",
        "held-out",
        "isolated",
        "gradient",
    ] {
        assert!(
            !public.split_once("</head>").unwrap().1.contains(absent),
            "{absent}"
        );
    }
    let error = table::released(&campaign(&json!({ "kind": "additive", "released": 0 }))).unwrap_err();
    assert!(error.to_string().ends_with("add --wait"));
}

#[test]
fn unexpected_labels_are_shown_after_the_first_round_of_a_table() {
    let share = json!({
        "class": "yes", "share": { "value": 0.26, "lo": 0.25, "hi": 0.27 }, "expected": [0.05, 0.2], "outside": true,
    });
    let table = json!({ "records": 900.0, "class_shares": [share], "columns": [], "effects": [] });
    let found = campaign(&json!({ "kind": "additive", "per_site": true, "table": table }));
    let shown = show_text(&found, false);
    for words in [
        "Warning: Unexpected labels",
        "(outside)",
        "each company's totals separately",
    ] {
        assert!(shown.contains(words), "{words}: {shown}");
    }
}

#[test]
fn an_improvement_without_a_version_shows_the_reason_and_each_recall() {
    let id = "cd".repeat(32);
    let estimate = |value: f64| json!({ "value": value, "lo": value - 0.1, "hi": value + 0.1 });
    let recall = json!({
        "name": "fraud", "parent": estimate(0.5), "candidate": estimate(0.2), "difference": estimate(-0.3), "outcome": "worse",
    });
    let conclusion = fieldmark_results::Conclusion {
        statements: vec![
            "churn@1.0.0 gets no new version.".to_owned(),
            "Worse: recall of 'fraud'.".to_owned(),
        ],
        ..Default::default()
    };
    let found = campaign(&json!({
        "stage": "finished", "kind": "additive", "improvement": true, "conclusion": conclusion,
        "selection": {
            "decision": "lowers-recall", "records": 600, "metrics": [], "recalls": [recall],
            "parent": { "release": id }, "task": id, "trusted": true,
        },
    }));
    let shown = lines(&show_text(&found, false)).join("\n");
    for expected in [
        "verdict churn@1.0.0 gets no new version.",
        "\nWorse: recall of 'fraud'.",
        "recall of 'fraud' 50.0% [40.0, 60.0] 20.0% [10.0, 30.0] -30.0 points [-40.0, -20.0] significantly worse",
    ] {
        assert!(shown.contains(expected), "{shown}");
    }
    assert_eq!(next_command(&found), None);
    assert!(list_text(&[found.summary]).contains("finished (no new version)"));
}
