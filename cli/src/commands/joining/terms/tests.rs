//! What the clauses say, as a dry run prints them. That no output omits one is tested in `outputs`.

use fieldmark_api::approvals::ConsentForm;
use fieldmark_api::challenges::{JoinPreview, Mode, PerSite, SeriesFacts};
use fieldmark_api::clauses::{self, Chosen, ChosenData, ClauseCode};
use fieldmark_api::persons::Period;
use fieldmark_api::series::JoinKind;
use serde_json::json;

use super::{in_full, screen};

mod outputs;

fn id(digit: &str) -> String {
    digit.repeat(64)
}

/// A preview without `series` facts, as version 0.6.0 stored it.
fn preview() -> JoinPreview {
    let preview = json!({
        "challenge": id("1"), "task": id("2"), "name": "signs", "dataset": "ward-7", "refused": null,
        "leaves": {
            "numbers": 16, "bytes": 2048, "parts": [{ "name": "scores", "numbers": 16, "words": "scores of models" }],
        },
        "committee": [
            { "name": "north", "identity": id("a"), "trusted": true, "leader": true },
            { "name": "oak", "identity": id("b"), "trusted": false, "leader": false },
        ],
        "reveals": {
            "epsilon": 2.0, "delta": 1e-6, "neighbouring": "one record added or removed",
            "odds_factor": 7.389_056, "right_guess_max": 0.880_797,
        },
        "shows": ["The aggregators see that you took part, and when."],
        "models": [{
            "release": id("c"), "name": "net@1.0.0", "author": id("d"), "author_name": "ada", "runtime": "onnx",
        }],
        "costs": {
            "source": "wards", "epsilon_limit": 4.0, "delta": 1e-6, "rho_limit": 0.4, "rho_cost": 0.1, "rho_before": 0.4,
            "rho_after": 0.3,
        },
        "organisation": null, "eligibility": "list", "eligible": [{ "identity": id("e"), "name": "acme" }], "min_batch": 3,
    });
    serde_json::from_value(preview).unwrap()
}

fn form(preview: &JoinPreview, scope: &str) -> ConsentForm {
    let form = json!({
        "preview": preview, "operator": id("f"), "operator_name": "lab", "scenario": "Road signs", "scope": scope,
        "is_checked": true, "mismatches": [], "mappings": [],
    });
    serde_json::from_value(form).unwrap()
}

fn with_dataset(kind: JoinKind) -> Chosen {
    let mut chosen = Chosen::unchosen(kind);
    chosen.data = ChosenData::Registered;
    chosen.choice.dataset = Some("ward-7".to_owned());
    chosen
}

fn dry_run(preview: &JoinPreview) -> String {
    in_full(&clauses::of(preview, &with_dataset(JoinKind::Challenge)))
}

fn has(preview: &JoinPreview, chosen: &Chosen, code: ClauseCode) -> bool {
    clauses::of(preview, chosen)
        .iter()
        .any(|clause| clause.code == code)
}

#[track_caller]
fn assert_mentions(text: &str, parts: &[&str]) {
    for part in parts {
        assert!(text.contains(part), "{part:?} is missing from\n{text}");
    }
}

#[test]
fn a_preview_says_what_leaves_to_whom_and_what_it_costs() {
    let mut preview = preview();
    preview.models[0].summary = "Reads signs".to_owned();
    let parts = [
        "2.00 KiB",
        "16 sums",
        "Who aggregates: north",
        &format!("{}: trusted, leader", id("a")),
        "Who may take part: acme (eeee",
        "What you agree to: one report, to this window",
        "Privacy cost: ε = 2.00 per record\n",
        "\n  The aggregators see that you took part",
        "As long as one of the trusted aggregators",
        "88.1% accuracy",
        "Method: the general bound",
        "at most 7.39,",
        "net@1.0.0 by ada (dddddddddddddddddddd) (onnx): “Reads signs”",
        "25.0% of the budget of data source 'wards' (ε = 4): 100.0% remaining before, 75.0% after",
    ];
    assert_mentions(&dry_run(&preview), &parts);
}

#[test]
fn a_preview_with_results_for_each_site_does_not_promise_a_sum() {
    let mut preview = preview();
    assert!(!dry_run(&preview).contains("own totals"));
    preview.per_site = Some(PerSite::Report);
    preview.positives_max = Some(300);
    let text = dry_run(&preview);
    let first = text.lines().next().unwrap();
    assert_mentions(first, &["This challenge publishes your company's own totals"]);
    assert_mentions(
        &text,
        &[
            "The aggregators know which row is yours",
            "at most 300 positive records",
        ],
    );
    assert!(
        !text.contains("noisy sum") && !text.contains("no two results"),
        "{text}"
    );
}

#[test]
fn a_preview_names_its_method_earlier_spending_periods_and_the_findings_of_registration() {
    let mut preview = preview();
    preview.registration = vec!["40 of its 100 persons were already known".to_owned()];
    preview.costs.as_mut().unwrap().period = Some(Period::Year);
    preview.reveals.rho = Some(0.125);
    let earlier = json!({ "rho": 0.1, "epsilon": 2.15, "right_guess_max": 0.62 });
    preview.reveals.earlier = serde_json::from_value(earlier).unwrap();
    fieldmark_node_core::privacy::exposure::allow_up_to(&mut preview, 4.0);
    let parts = [
        "Rényi divergence bound for the charged ρ = 0.1250",
        "these terms allow: ε = 4.00, and an attacker's accuracy is at most 69.3%",
        "Earlier spending: ε = 2.15 for each record",
        "Including earlier spending: ε = 4.6",
        "periods add up",
        "40 of its 100 persons",
    ];
    assert_mentions(&dry_run(&preview), &parts);
}

#[test]
fn protection_from_hostile_models_is_promised_only_where_they_are_confined() {
    for (level, runtime, is_promised) in [
        ("full", "gguf", true),
        ("reduced", "gguf", true),
        ("reduced-without-landlock", "onnx", true),
        ("reduced-without-landlock", "gguf", false),
        ("off", "onnx", false),
        ("full", "python", false),
        ("full", "of-a-later-release", false),
    ] {
        let mut preview = preview();
        preview.isolation = serde_json::from_value(json!(level)).unwrap();
        preview.models[0].runtime = Some(runtime.to_owned());
        let text = dry_run(&preview);
        assert!(text.contains(&format!("Isolation level: {level} (")), "{text}");
        assert_eq!(text.contains("holds against hostile"), is_promised, "{text}");
        assert_eq!(
            text.contains("must trust its vendor"),
            runtime == "python",
            "{text}"
        );
    }
}

#[test]
fn trusted_mode_states_its_assumption_as_the_documentation_does() {
    let assumption =
        "model scores each record from that record alone, and does not signal through its timing or failures";
    let documentation = include_str!("../../../../../docs/explanation/privacy.md");
    let documentation = Vec::from_iter(documentation.split_whitespace()).join(" ");
    assert!(documentation.contains(assumption) && !dry_run(&preview()).contains(assumption));
    let trusted = JoinPreview {
        mode: Mode::Trusted,
        ..preview()
    };
    assert!(dry_run(&trusted).contains(assumption));
}

#[test]
fn an_untrusted_committee_and_an_empty_budget_are_stated() {
    let mut preview = preview();
    preview.committee[0].trusted = false;
    let costs = preview.costs.as_mut().unwrap();
    costs.rho_after = None;
    costs.rho_before = 0.05;
    let parts = [
        "You trust none of them",
        "the sums could be read without noise",
        "12.5% remaining before, which is not enough",
    ];
    assert_mentions(&dry_run(&preview), &parts);
    preview.costs = None;
    assert!(dry_run(&preview).contains("no budget to charge"));
}

#[test]
fn a_form_of_an_earlier_release_has_clauses() {
    let stored = form(&preview(), "One report, as it was approved.");
    let text = in_full(&clauses::of_form(&stored, &with_dataset(JoinKind::Campaign)));
    let parts = [
        "Who asks: lab (ffff",
        "Purpose: “Road signs”",
        "One report, as it was approved.",
        "Which data is used: records of dataset 'ward-7'",
        "How it ends: the campaign ends, or you run `fieldmark campaign leave signs`",
    ];
    assert_mentions(&text, &parts);
}

#[test]
fn only_a_standing_consent_to_an_open_series_needs_open() {
    let mut preview = preview();
    let mut standing = with_dataset(JoinKind::Feedback);
    assert!(!has(&preview, &standing, ClauseCode::OpenUnaccepted));
    preview.eligibility = "open".to_owned();
    assert!(has(&preview, &standing, ClauseCode::OpenUnaccepted));
    standing.options.open = true;
    for chosen in [standing, with_dataset(JoinKind::Challenge)] {
        assert!(has(&preview, &chosen, ClauseCode::Open));
        assert!(!has(&preview, &chosen, ClauseCode::OpenUnaccepted));
    }
}

#[test]
fn the_label_check_is_stated_only_for_a_dataset_whose_labels_are_compared() {
    let mut preview = preview();
    let mut chosen = with_dataset(JoinKind::Feedback);
    assert!(!has(&preview, &chosen, ClauseCode::LabelCheck));
    preview.series = Some(Box::new(SeriesFacts {
        checks_labels: true,
        ..SeriesFacts::default()
    }));
    assert!(has(&preview, &chosen, ClauseCode::LabelCheck));
    chosen.data = ChosenData::Traffic;
    assert!(!has(&preview, &chosen, ClauseCode::LabelCheck));
}

#[test]
fn traffic_has_the_clause_on_refitted_models_before_any_is_served() {
    let mut chosen = with_dataset(JoinKind::Feedback);
    assert!(!has(&preview(), &chosen, ClauseCode::RefittedModel));
    chosen.data = ChosenData::Traffic;
    assert!(has(&preview(), &chosen, ClauseCode::RefittedModel));
    let mut snapshot = with_dataset(JoinKind::Campaign);
    snapshot.choice.dataset = Some("traffic.churn".to_owned());
    assert!(has(&preview(), &snapshot, ClauseCode::RefittedModel));
}

#[test]
fn an_operators_words_are_cut_on_the_screen_and_never_reach_the_terminal_as_controls() {
    let mut preview = preview();
    preview.series = Some(Box::new(SeriesFacts {
        purpose: Some(format!("\u{1b}[2J\ncost  none{} the end", "w".repeat(400))),
        ..SeriesFacts::default()
    }));
    let all = clauses::of(&preview, &with_dataset(JoinKind::Challenge));
    let short = screen(JoinKind::Challenge, "signs", &all);
    let full = in_full(&all);
    assert!(
        !short.contains("w the end") && full.contains("w the end"),
        "{short}\n{full}"
    );
    for text in [short, full] {
        assert!(
            !text.contains('\u{1b}') && !text.contains("\ncost  none"),
            "{text}"
        );
    }
}
