//! What an outsider sees: the first screen, the pages of a static site, badges, tables and exports.

use fieldmark_pages::directions::{Directions, Network};
use std::collections::BTreeMap;

use fieldmark_api::boards::{
    AuthorEntries, Disclosures, Estimate, Fixed, OtherChallenge, Role, Witness, WorseResult,
};
use fieldmark_pages::{self as pages, Site};

use super::{HOSTILE, sample, shown};

/// One disclosure of each kind, all with this name.
pub(super) fn disclosures(name: &str) -> Disclosures {
    let other = OtherChallenge {
        challenge: sample::id("other"),
        name: name.to_owned(),
        phase: "aborted".to_owned(),
        abort: Some(name.to_owned()),
        opens_at_ms: sample::MARCH,
        in_series: true,
    };
    Disclosures {
        witnesses: vec![Witness {
            party: sample::party(name),
            role: Role::Named,
            cosigned: false,
            disagrees: true,
            operator_records: 3,
            saw_same_log: true,
        }],
        eligible: vec![sample::party(name)],
        authors: vec![AuthorEntries {
            party: sample::party(name),
            here: 1,
            overall: 27,
        }],
        other_challenges: vec![other.clone()],
        other_challenges_total: 1,
        without_result: 1,
        later_windows: 1,
        latest: Some(other),
        epsilon_sampled: None,
        worse_than_parent: vec![WorseResult {
            release: sample::id("worse"),
            name: name.to_owned(),
            difference: Estimate {
                value: Fixed(-120_000),
                lo: Fixed(-150_000),
                hi: Fixed(-90_000),
            },
        }],
        ..Disclosures::default()
    }
}

#[test]
fn what_a_buyer_asks_comes_before_the_first_fold() {
    let mut board = sample::board();
    board.committee[0].key_invalid = true;
    let page = pages::standalone(&board, &disclosures("later"), &BTreeMap::new());
    let (_, body) = page.split_once("<main").unwrap();
    let (mut rest, folded) = body.split_once("<details").unwrap();
    for words in [
        "one party could have sent every report",
        "North University is no longer valid",
        "later is significantly worse than its parent",
        "This is not the latest result",
        "cosigned a different result",
        "Field scores",
        "Ada Labs",
        "digits-augmented@2.0.0</strong> has the highest field score",
        "0.888",
        "Ahead of digits-vit-tiny@0.3.0 by 0.017.",
        "12 companies, about 4,312 records",
        "2026-03-04 06:54 UTC",
        "North University",
        "1 without a result",
        "Up to 27 models or variants",
        "fieldmark verify board.proof --window digits-in-the-field",
    ] {
        rest = rest
            .split_once(words)
            .unwrap_or_else(|| panic!("{words} is not in {rest}"))
            .1;
    }
    for words in [
        "Witnesses",
        "Entries per vendor",
        "Scores by slice",
        "key no longer valid",
    ] {
        assert!(folded.contains(words) && !rest.contains(words), "{words}");
    }
    assert!(!page.contains("Latency and energy"), "nothing was measured");
}

#[test]
fn static_pages_have_no_script_and_do_not_address_the_nodes_owner() {
    let (identities, site) = (sample::identities(), Site::STATIC);
    let challenge = |board| {
        let page = pages::ChallengePage {
            identities: &identities,
            ..sample::challenge_page(&board)
        };
        pages::challenge(site, &page)
    };
    for page in [
        challenge(sample::board()),
        challenge(sample::close_board()),
        challenge(sample::in_phase("open")),
        pages::challenges(site, &sample::challenges()),
        pages::model(site, &sample::model()),
        pages::publisher(site, &sample::publisher()),
    ] {
        let page = page.into_string().to_lowercase();
        assert!(page.contains("content-security-policy") && page.contains("og:title"));
        let unwanted = [
            "<script",
            "<form",
            "<!--",
            "data-live",
            "\"refresh\"",
            "this node",
            "by you",
            "your trust",
            "first seen",
        ];
        for words in unwanted {
            assert!(!page.contains(words), "{words} is in {page}");
        }
    }
    let on_node = shown(&sample::close_board());
    assert!(!on_node.contains("<!--") && !on_node.contains("this page's"));
}

#[test]
fn a_score_travels_with_its_warnings() {
    let mut board = sample::board();
    let row = board.models[0].clone();
    let badge = pages::badge(&board, None);
    assert!(
        badge.contains("digits-augmented@2.0.0 · 0.888 [")
            && badge.contains("rank 1–2 of 6 · open to anyone<")
    );
    let table = pages::markdown_table(&board);
    assert!(table.contains("> **Warning:** Anyone may contribute"), "{table}");
    assert!(table.contains("| 1–2 | digits-augmented@2.0.0 | Ada Labs (") && table.contains(") | 0.888 | ["));
    assert!(table.contains("digits-linear@0.9.1 (withdrawn)") && table.contains("Released 2026-03-04."));
    let (path, record) = pages::every_eval_ever(&board, &row).unwrap();
    assert!(path.starts_with("data/digits-in-the-field/") && path.split('/').count() == 5);
    let warnings = &record["source_metadata"]["additional_details"]["warnings"];
    assert!(warnings.as_str().unwrap().starts_with("Anyone may contribute"));
    let results = record["evaluation_results"].as_array().unwrap();
    assert_eq!(results.len(), 6);
    assert_eq!(results[0]["score_details"]["score"], 0.8876);

    board.eligibility = "list".to_owned();
    assert!(pages::badge(&board, None).contains("rank 1–2 of 6<"));
    assert!(!pages::markdown_table(&board).contains("Warning"));
    board.publication.unconfirmed = true;
    assert!(pages::badge(&board, Some(&row)).contains("unconfirmed"));
}

#[test]
fn names_stay_text_in_badges_tables_and_paths() {
    let mut board = sample::board();
    board.name = format!("../{HOSTILE}");
    board.models[0].name = "a|b\n[x](y)<img>".to_owned();
    let badge = pages::badge(&board, None);
    assert!(!badge.contains("<script") && !badge.contains("<img"));
    assert!(pages::markdown_table(&board).contains(r"| a\|b \[x\](y)\<img\> |"));
    let (path, _) = pages::every_eval_ever(&board, &board.models[0]).unwrap();
    assert!(!path.contains("..") && path.split('/').count() == 5, "{path}");
}

#[test]
fn the_hub_gets_scores_with_intervals_warnings_and_the_proof() {
    let mut board = sample::board();
    let url = "https://example.org/digits/board.proof";
    let yaml = pages::model_index(&board, &board.models[0], "Image Classification", url).unwrap();
    for line in [
        "- name: \"digits-augmented@2.0.0\"",
        "      type: \"image-classification\"",
        "      url: \"https://example.org/digits/board.proof\"",
        "      value: 0.8876",
        "        ci_lower: 0.8666",
        "      config: \"low-light\"",
    ] {
        assert!(yaml.lines().any(|found| found == line), "{line} is not in {yaml}");
    }
    assert!(yaml.contains("Warning: Anyone may contribute"), "{yaml}");

    board.models[0].name = "a\"\n---\u{2028}b: \\".to_owned();
    let hostile = pages::model_index(&board, &board.models[0], "", url).unwrap();
    assert_eq!(hostile.lines().nth(1), Some(r#"- name: "a\" --- b: \\""#));
    assert_eq!(hostile.lines().count(), yaml.lines().count());

    let empty = sample::too_few();
    assert_eq!(pages::model_index(&empty, &empty.models[0], "", url), None);
}

#[test]
fn a_models_evidence_leads_with_its_findings() {
    let page = pages::model(Site::NODE, &sample::model()).into_string();
    let (_, evidence) = page.split_once("<main").unwrap();
    let (first, _) = evidence.split_once("id=\"use\"").unwrap();
    for words in [
        "fails on dark images (11% of the ",
        "accuracy 61% [55, 67], against 87% overall.",
        "Fixed: blurry images. New: true class '7'. Remaining: dark images.",
        "These figures pool 3 windows.",
    ] {
        assert!(first.contains(words), "{words} is not in {first}");
    }
}

#[test]
fn a_series_says_how_and_why_to_take_part() {
    let board = sample::in_use_board();
    assert!(!shown(&board).contains("Take part"));
    let directions = Directions {
        steps: vec![Network::default().join()],
        submit: None,
        feedback: Some(HOSTILE.to_owned()),
    };
    let page = pages::ChallengePage {
        directions: Some(&directions),
        ..sample::challenge_page(&board)
    };
    let page = pages::challenge(Site::NODE, &page).into_string();
    assert!(
        page.contains("fieldmark join INVITE") && page.contains(" --own"),
        "{page}"
    );
    assert!(
        !page.contains("challenge submit") && !page.contains(HOSTILE),
        "{page}"
    );
}

#[test]
fn the_names_of_conditions_stay_text() {
    let mut board = sample::in_use_board();
    board.models[0].weaknesses.as_mut().unwrap().findings[0].condition = "<img src=x>".to_owned();
    let page = shown(&board);
    assert!(
        page.contains("fails on &lt;img src=x&gt; (11% of the labelled records)"),
        "{page}"
    );
    assert!(!shown(&sample::board()).contains("id=\"findings\""));
}
