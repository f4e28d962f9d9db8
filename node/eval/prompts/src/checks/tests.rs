//! Assertions against responses. The expected values are promptfoo's.

use serde_json::json;

use super::*;
use crate::Reply;

fn passes(checks: Value, text: &str) -> bool {
    let checks = Checks::deserialize(checks).unwrap();
    assert_eq!(checks.checks.iter().find_map(Check::problem), None);
    checks.pass(Response { text, seconds: 0.2 }, &[]).unwrap()
}

fn holds(kind: &str, value: &Value, text: &str) -> bool {
    passes(json!({"checks": [{"type": kind, "value": value}]}), text)
}

#[test]
fn assertions_hold_as_in_promptfoo() {
    let response = "Bonjour le monde {\"a\": 1}";
    for (kind, value, expected) in [
        ("contains", json!("Bonjour"), true),
        ("contains", json!("bonjour"), false),
        ("contains", json!(" Bonjour"), false),
        ("contains", json!(1.0), true),
        ("icontains", json!("bonjour"), true),
        ("not-icontains", json!("bonjour"), false),
        ("contains-all", json!(["Bonjour", "monde"]), true),
        ("contains-all", json!("Bonjour, world"), false),
        ("contains-any", json!("Bonjour, world"), true),
        ("contains-any", json!("\"Bonjour, world\", x,"), false),
        ("icontains-all", json!(["BONJOUR", "MONDE"]), true),
        ("icontains-any", json!(["x"]), false),
        ("starts-with", json!("Bon"), true),
        ("ends-with", json!("}"), true),
        ("equals", json!("Bonjour"), false),
        ("regex", json!("^Bon.*monde"), true),
        ("regex", json!("^(?!.*monde)"), false),
        ("is-json", json!(null), false),
        (
            "contains-json",
            json!({"type": "object", "required": ["a"]}),
            true,
        ),
        ("contains-json", json!("{\"required\": [\"b\"]}"), false),
        ("contains-json", json!("required: [a]"), true),
        ("levenshtein", json!("Bonjour le monde {'a': 1}"), true),
        ("not-levenshtein", json!("x"), true),
        ("rouge-n", json!("bonjour le monde { \"a\" : 1 }"), true),
        ("word-count", json!(5), true),
        ("word-count", json!({"max": 4}), false),
    ] {
        assert_eq!(holds(kind, &value, response), expected, "{kind} {value}");
    }
}

#[test]
fn equals_compares_all_of_the_json() {
    let target = json!({"a": 1, "b": ["x"]});
    assert!(holds("equals", &target, r#"{"b": ["x"], "a": 1.0}"#));
    assert!(!holds("equals", &target, r#"{"a": 1, "b": ["x"], "c": 2}"#));
    assert!(!holds("equals", &target, r#"{"a": 1, "b": ["x "]}"#));
    assert!(holds("not-equals", &target, "no JSON"));
}

#[test]
fn contains_json_looks_at_every_object() {
    let schema = json!({"required": ["b"], "properties": {"b": {"format": "email"}}});
    assert!(holds("contains-json", &schema, r#"{"a": 1} or {"b": "a@b.org"}"#));
    assert!(!holds("contains-json", &schema, r#"{"b": "nobody"}"#));
    assert!(holds("contains-json", &schema, "Here: {b: 1,}"));
    assert!(!holds("contains-json", &Value::Null, "see [1]"));
}

#[test]
fn regular_expressions_are_those_of_javascript() {
    for (pattern, text, expected) in [
        (r"^\d+$", "٤٢", false),
        (r"^\w+$", "né", false),
        (r"(\w)\1", "hello", true),
        (r"(?<=\$)\d", "$5", true),
        (r"\bcat\b", "a cat.", true),
        (r"\bcaf\b", "café", true),
        (r"a\/b", "a/b", true),
        (r#"{"a": \d}"#, r#"{"a": 1}"#, true),
        (r"^a{2}\p", "aap", true),
        (r"^[\w-.]+\@x\-y", "a-b.c@x-y", true),
        (r"a[^]b", "a\nb", true),
        (r"\<b\>", "<b>", true),
        ("a$", "a\n", false),
    ] {
        assert_eq!(text::matches(pattern, text), Ok(expected), "{pattern}");
    }
}

#[test]
fn rouge_counts_tokens_of_any_script() {
    for text in ["Привет, мир", "你好世界", "Γειά σου κόσμε"] {
        assert_eq!(text::rouge_1(text, text), 1.0, "{text}");
    }
    assert_eq!(text::rouge_1("Привет мир", "привет всем"), 0.5);
    assert_eq!(text::rouge_1("I can't.", "i ca n't ."), 1.0);
    assert_eq!(text::rouge_1("", ""), 0.0);
}

#[test]
fn assertions_are_weighted() {
    let test = |threshold: Option<f64>, weight: f64| {
        let checks = json!([
            {"type": "contains", "value": "a", "weight": 3},
            {"type": "contains", "value": "b", "weight": weight},
        ]);
        json!({"checks": checks, "threshold": threshold})
    };
    assert!(!passes(test(None, 1.0), "a") && passes(test(None, 1.0), "a b"));
    assert!(passes(test(Some(0.7), 1.0), "a"));
    assert!(!passes(test(Some(0.8), 1.0), "a"));
    assert!(passes(test(None, 0.0), "a"));
}

#[test]
fn a_set_has_its_own_threshold_and_partial_scores_count() {
    let members = json!([{"type": "contains", "value": "a"}, {"type": "latency", "threshold": 100}]);
    let set = json!({"checks": [{"type": "assert-set", "threshold": 0.5, "assert": members}]});
    assert!(passes(set.clone(), "a") && !passes(set, "b"));
    let rouge = json!({"checks": [{"type": "rouge-n", "value": "a b"}], "threshold": 0.5});
    assert!(passes(rouge, "a c"));
}

#[test]
fn verdicts_are_parsed_or_refused() {
    let verdict = |text: &str, threshold, is_cut| {
        let check = Check {
            threshold,
            ..Check::new("llm-rubric", json!("polite"))
        };
        let reply = Reply {
            text: text.into(),
            is_cut,
            ..Reply::default()
        };
        check.verdict(&reply).ok().map(|outcome| outcome.passes)
    };
    for (text, threshold, expected) in [
        (r#"{"pass": true, "score": 0.2}"#, None, Some(true)),
        (r#"{"pass": true, "score": 0.2}"#, Some(0.5), Some(false)),
        (
            "```json\n{\"reason\": \"a }\", \"pass\": false}\n```",
            None,
            Some(false),
        ),
        (
            r#"<think>{"pass": false}</think>{"pass": "yes"}"#,
            None,
            Some(true),
        ),
        (r#"{"score": "0.7"}"#, Some(0.5), Some(true)),
        (r#"{"score": 0}"#, None, Some(false)),
        (r#"{"reason": "fine"}"#, None, None),
        (r#"{"pass": "maybe"}"#, None, None),
        ("It passes.", None, None),
    ] {
        assert_eq!(verdict(text, threshold, false), expected, "{text}");
    }
    assert_eq!(verdict(r#"{"pass": true"#, None, true), None);
}
