//! What the page shows, and that texts of users stay text.

use fieldmark_eval::{Answer, Scored};
use fieldmark_results::{
    Answering, Compared, ConditionsTested, ErrorDirection, Finding, LocalScores, Overall, ScoredCondition,
    Warning,
};

use super::*;

const HOSTILE: &str = "</script><img src=x onerror=alert(1)><b>bold</b>";

fn answer(score: f32, text: &str) -> Vec<Answer> {
    vec![Answer {
        score,
        text: Some(text.into()),
        ..Answer::default()
    }]
}

/// Two models, of which the second is wrong on every record.
fn samples(records: usize, text: &str) -> Samples {
    let record = |at: usize| Scored {
        id: format!("{at}{text}"),
        text: Some(text.into()),
        truth: Some(text.into()),
        answers: vec![answer(1.0, text), answer(0.0, text)],
        ..Scored::default()
    };
    Samples {
        models: vec![text.to_owned(), "other".to_owned()],
        metric: "accuracy".to_owned(),
        records: (0..records).map(record).collect(),
        ..Samples::default()
    }
}

fn found(name: &str) -> Evaluated {
    let model = |name: &str, value: f64, rank| LocalScores {
        name: name.to_owned(),
        overall: Some(Overall {
            metric: "judge".to_owned(),
            value,
            records: 100,
            lo: value - 0.05,
            hi: value + 0.05,
        }),
        ranks: [rank, rank],
        classes: [(name.to_owned(), value)].into(),
        slices: [("all".to_owned(), Some(value)), (name.to_owned(), None)].into(),
        answering: Some(Answering {
            half_within: Some(0.25),
            engine: Some(name.to_owned()),
            ..Answering::default()
        }),
        ..LocalScores::default()
    };
    let found = Evaluated {
        dataset: name.to_owned(),
        records: 100,
        models: vec![model("other", 0.5, 2), model(name, 0.8, 1)],
        classes: [(name.to_owned(), 100)].into(),
        comparisons: vec![Compared {
            better: 1,
            worse: 0,
            difference: 0.3,
            lo: 0.2,
            hi: 0.4,
            simultaneous: [0.2, 0.4],
            records_needed: Some(30),
        }],
        ..Evaluated::default()
    };
    Evaluated {
        conclusion: conclusion::conclude(&found, vec![name.to_owned()], Vec::new()),
        ..found
    }
}

#[test]
fn every_warning_is_above_the_verdict() {
    for warning in Warning::fixtures() {
        let mut found = found("a");
        found.conclusion = conclusion::conclude(&found, Vec::new(), vec![warning.clone()]);
        let page = comparison(&found, &Samples::default(), None);
        let (above, _) = page.split_once("aria-label=\"Verdict\"").unwrap();
        assert!(
            above.contains(&html! { (warning) }.into_string()),
            "{}",
            warning.code
        );
    }
}

#[test]
fn verdicts_are_in_words_and_opinions_are_called_so() {
    let page = comparison(&found("llama"), &samples(3, "llama"), None);
    let words = "llama is significantly better than other, by 30.0 points [20.0, 40.0]";
    assert!(page.contains(words), "{page}");
    assert!(page.contains("LLM-judge score") && page.contains("0.2 s"));
    assert!(page.contains("On 3 records, one model is correct and another is wrong."));
}

#[test]
fn texts_stay_texts() {
    let page = comparison(&found(HOSTILE), &samples(3, HOSTILE), None);
    assert!(!page.contains("<img") && !page.contains("<b>"), "{page}");
    // The data and the script, and nothing that a text opened or closed.
    assert_eq!(
        (page.matches("<script").count(), page.matches("</script").count()),
        (2, 2)
    );
    let turned = comparison(&found("a"), &samples(1, "\u{202e}txt.exe עברית"), None);
    assert!(turned.contains("txt.exe עברית") && !turned.contains('\u{202e}'));
}

#[test]
fn the_page_loads_nothing_and_runs_its_own_script_alone() {
    let page = comparison(&found("a"), &samples(3, "a"), None);
    assert!(page.contains("default-src 'none'") && page.contains("script-src 'sha256-"));
    assert!(!page.contains("src=\"") && !page.contains("connect-src"));
}

#[test]
#[ignore = "slow: many runs or records"]
fn few_records_are_drawn_and_a_bounded_number_is_held() {
    let found = found("a");
    let page = comparison(&found, &samples(20_100, "a"), Some(Path::new("a.disagree.csv")));
    assert_eq!(page.matches("<article").count(), 50);
    assert!(
        page.contains(
            "This page includes the first 20,000; the full list is in <code>a.disagree.csv</code>."
        )
    );
    let long = comparison(&found, &samples(2_000, &"long ".repeat(1_000)), None);
    assert!(
        long.len() < 34 << 20 && long.contains("This page includes the first"),
        "{}",
        long.len()
    );
}

#[test]
fn a_single_model_is_told_without_records() {
    let mut alone = found("a");
    alone.models.truncate(1);
    alone.comparisons.clear();
    alone.conclusion = conclusion::conclude(&alone, Vec::new(), Vec::new());
    let page = comparison(&alone, &Samples::default(), None);
    assert!(page.contains("other scores 50.0%") && !page.contains("Disagreements"));
}

#[test]
fn recalls_lead_and_conditions_are_drawn_as_text_with_the_findings_first() {
    let class = |name: &str, share| ScoredCondition {
        condition: format!("class {name}"),
        class: Some(name.to_owned()),
        share,
        ..ScoredCondition::default()
    };
    let mut found = found("a");
    found.classes.clear();
    found.models.truncate(1);
    found.models[0].conditions_scored = Some(3);
    found.models[0].findings = vec![Finding {
        condition: HOSTILE.to_owned(),
        direction: Some(ErrorDirection::FalseAlarms),
        positive: Some(HOSTILE.to_owned()),
        ..Finding::default()
    }];
    found.models[0].tested = Some(ConditionsTested {
        metric: "accuracy".to_owned(),
        untested_columns: vec![HOSTILE.to_owned()],
        undetected_language_share: Some(0.3),
        scores: vec![
            class("common", 0.95),
            class(HOSTILE, 0.05),
            found.models[0].findings[0].scored(),
        ],
        ..ConditionsTested::default()
    });
    found.conclusion = conclusion::conclude(&found, Vec::new(), Vec::new());
    let page = comparison(&found, &Samples::default(), None);
    assert!(!page.contains("<img") && !page.contains("<b>"), "{page}");
    let parts = [
        "(5% of the labels)",
        "Recall of 'common'",
        "other scores 50.0%",
        "<bdi>mostly false alarms",
        "Other conditions (2)",
        "95% of the records",
        "30% of the texts have no detected language",
    ];
    assert!(
        parts.map(|part| page.find(part).expect(part)).is_sorted(),
        "{page}"
    );
}
