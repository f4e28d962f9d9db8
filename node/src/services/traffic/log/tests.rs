//! Rows as JSON has them, which pass through the same code as those of a table.

use serde_json::{Value, json};

use super::*;
use crate::services::traffic::classes;

/// 2025-03-01T08:30:00Z
const AT_MS: u64 = 1_740_817_800_000;

fn parse(body: &str, known: Known) -> Result<Content, String> {
    let (options, rows) = json::envelope(body.as_bytes())?;
    let upload = Upload {
        options,
        known,
        keys: Keys::new(&[1; 32]),
        persons: PersonKey::new(&[1; 32]),
        at_ms: AT_MS,
    };
    json::content(&upload, &rows, true)
}

fn body(mut options: Value, mut row: Value) -> String {
    (row["id"], row["time"]) = (json!("a"), json!(AT_MS));
    (options["model"], options["predictions"]) = (json!("m"), json!([row]));
    options.to_string()
}

fn outcome(body: &str, known: Known) -> String {
    let shown = |Content { recorded, .. }| {
        let Response {
            answer,
            probabilities,
            ..
        } = &recorded.responses[0];
        format!(
            "{} → {answer} {probabilities:?}",
            recorded.models[0].labels.join("/")
        )
    };
    parse(body, known).map_or_else(|why| why, shown)
}

#[test]
fn times_are_read_as_people_save_them() {
    for text in [
        "2025-03-01T08:30:00.25Z",
        "2025-03-01 09:30:00.250+01:00",
        "01.03.2025 08:30:00.25",
        "1740817800.25",
        "1740817800250.0",
        "1740817800250999",
        "1740817800250999999",
    ] {
        assert_eq!(cell_time_ms(text), Ok(AT_MS + 250), "{text}");
    }
    for text in ["2025-03-01", "20250301", "1740787200"] {
        assert_eq!(cell_time_ms(text), Ok(1_740_787_200_000), "{text}");
    }
    for text in [
        "03/04/2025",
        "13/04/2025",
        "1970-01-01",
        "45717",
        "20250301083000",
        "-1",
        "",
        "éééé",
    ] {
        assert!(cell_time_ms(text).is_err(), "{text}");
    }
}

#[test]
fn only_a_label_that_says_so_is_the_unnamed_class() {
    let own = classes::around("fraud");
    let of = |label, column| {
        fieldmark_prediction::LabelRules::of_column(column)
            .class(label, &own)
            .map_or("", String::as_str)
    };
    assert_eq!(
        ["FRAUD", "1.0", "True", "yes"].map(|label| of(label, "outcome")),
        ["fraud"; 4]
    );
    assert_eq!(
        ["legit", "0", "non-fraud", "No"].map(|label| of(label, "is_fraud")),
        ["not fraud"; 4]
    );
    assert_eq!(
        ["chargeback", "pending", "2"].map(|label| of(label, "outcome")),
        [""; 3]
    );
    assert_eq!(of("1", "is_legit"), "not fraud");
    for (column, class) in [
        ("p_fraud", Some("fraud")),
        ("fraud_score", Some("fraud")),
        ("y_pred_proba", Some("")),
        ("p_y", Some("y")),
        ("prediction", None),
    ] {
        assert_eq!(classes::of_probability(column).as_deref(), class);
    }
}

#[test]
fn outputs_are_read_or_refused_but_never_guessed() {
    let cases = json!([
        [{}, { "probabilities": { "fraud": 0.75 } }, "not fraud/fraud → fraud [0.25, 0.75]"],
        [{ "threshold": 0.25 }, { "prediction": "0,25" , "label": null}, "0/1 → 1 [0.75, 0.25]"],
        [{ "positive": "fraud" }, { "probabilities": { "p_legit": 0.75 } }, "legit/fraud → legit [0.75, 0.25]"],
        [{ "classes": ["fraud", "legit"] }, { "probabilities": [0.75, 0.25] }, "legit/fraud → fraud [0.25, 0.75]"],
        [{}, { "probabilities": { "a": 0.25, "b": 0.5, "c": 0.25 } }, "a/b/c → b [0.25, 0.5, 0.25]"],
        [{ "classes": ["cat", "dog"] }, { "prediction": "DOG" }, "cat/dog → dog []"],
        [{ "target": "value" }, { "prediction": 1.5, "label": 2 }, " → 1.5 []"],
        [{ "target": "text" }, { "prediction": "Paris" }, " → Paris []"],
        [{}, { "prediction": 0.5 }, "state what it predicts"],
        [{}, { "probability": 75 }, "row 1: the probability 75 is not between"],
        [{}, { "prediction": 0, "probability": 0.75 }, "state it with \"positive\""],
        [{}, { "probabilities": { "a": 0.75, "b": 0.75 } }, "add up to 1.500"],
        [{ "classes": ["fraud", "legit"] }, { "prediction": 1 }, "the prediction '1' is not a class"],
        [{ "classes": ["fraud", "legit"] }, { "prediction": "fraud", "label": 1 }, "the label '1' is not a class"],
        [{ "classes": ["cat", "dog"] }, { "prediction": "dog", "label": 1 }, "the label '1' is not a class"],
        [{ "classes": ["cat", "dog"] }, { "prediction": "dog", "label": "owl" }, "cat/dog → dog []"],
        [{ "target": "value" }, { "prediction": "1,250" }, "is not a number"],
        [{}, { "probability": 0.5, "lable": 1 }, "row 1: unknown field `lable`"],
    ]);
    for case in cases.as_array().unwrap() {
        let found = outcome(&body(case[0].clone(), case[1].clone()), Known::default());
        assert!(found.contains(case[2].as_str().unwrap()), "{case}: {found}");
    }
}

#[test]
fn an_unknown_label_gets_options_to_paste() {
    let classes = ["not fraud", "fraud"].map(str::to_owned);
    let options = |cell: &str| outputs::map_options(cell, &Mapping::default(), &classes);
    assert_eq!(
        options("paid"),
        ", by adding `--label-map 'paid=not fraud'` or `--label-map paid=fraud`"
    );
    assert!(options("it's a,b").ends_with(r"`--label-map 'it'\''s a\,b=fraud'`"));
    assert_eq!(options("0.75"), "");
    let row = json!({ "prediction": "fraud", "label": 1 });
    let found = outcome(
        &body(json!({ "classes": ["fraud", "legit"] }), row),
        Known::default(),
    );
    assert!(
        found.contains("\"label_map\"") && !found.contains("--label-map"),
        "{found}"
    );
}

#[test]
fn a_stored_description_is_kept() {
    let first = body(json!({}), json!({ "probabilities": { "fraud": 0.75 } }));
    let model = parse(&first, Known::default()).unwrap().recorded.models.pop();
    let again = |options, row| {
        outcome(
            &body(options, row),
            Known {
                model: model.clone(),
                ..Known::default()
            },
        )
    };
    let both = json!({ "probabilities": { "fraud": 0.25, "legit": 0.75 } });
    assert_eq!(again(json!({}), both), "not fraud/fraud → not fraud [0.75, 0.25]");
    assert!(again(json!({}), json!({ "probabilities": { "churn": 0.25 } })).contains("is not known"));
    assert!(again(json!({ "target": "value" }), json!({ "prediction": 3 })).contains("does not match"));
}

#[test]
fn ids_keep_their_digits_and_inputs_their_order() {
    let start = r#"{"model": "m", "predictions": [
        {"id": 123456789012345678901234, "time": "2025-03-01", "probability": 0.5, "inputs": {"zip": "01067", "age": null}}"#;
    let sample = parse(&format!("{start}]}}"), Known::default())
        .unwrap()
        .recorded
        .samples
        .remove(0);
    assert_eq!(sample.request, "123456789012345678901234");
    let row = columns::of(&packed::decode(sample.input.into()).unwrap()).unwrap();
    assert_eq!(
        row,
        [("zip".into(), "01067".into()), ("age".into(), String::new())]
    );
    for second in [
        r#"{"id": "b", "time": "2025-03-03", "probability": 0.5}]}"#,
        r#"{"id": "#,
        "7]}",
    ] {
        let why = outcome(&format!("{start}, {second}"), Known::default());
        assert!(why.starts_with("row 2: "), "{why}");
    }
}

/// The outcome of 100 rows, made from the probabilities 0.005, 0.015, … of class 1.
fn hundred_rows(mut options: Value, row: impl Fn(usize, f64) -> Value) -> String {
    let rows = (0..100).map(|at| {
        let mut row = row(at, (at as f64 + 0.5) / 100.0);
        (row["id"], row["time"]) = (json!(at), json!(AT_MS));
        row
    });
    (options["model"], options["predictions"]) = (json!("m"), rows.collect());
    parse(&options.to_string(), Known::default()).map_or_else(|why| why, |_| "stored".to_owned())
}

#[test]
fn a_confidence_is_the_probability_of_the_predicted_class() {
    let cases = json!([
        [{ "positive": 1 }, { "prediction": 0, "confidence": 0.75 }, "0/1 → 0 [0.75, 0.25]"],
        [{ "positive": 1 }, { "prediction": 1, "confidence": 0.25 }, "0/1 → 1 [0.75, 0.25]"],
        [{ "classes": ["POSITIVE", "NEGATIVE"] }, { "prediction": "POSITIVE", "confidence": 0.75 }, "NEGATIVE/POSITIVE → POSITIVE [0.25, 0.75]"],
        [{ "classes": ["a", "b", "c"] }, { "prediction": "b", "confidence": 0.75 }, "a/b/c → b []"],
        [{ "positive": 1 }, { "prediction": 1, "confidence": 75 }, "is not between 0 and 1"],
        [{ "positive": 1 }, { "confidence": 0.75 }, "needs \"prediction\""],
        [{ "target": "value" }, { "prediction": 1, "confidence": 0.75 }, "only to classifiers"],
    ]);
    for case in cases.as_array().unwrap() {
        let found = outcome(&body(case[0].clone(), case[1].clone()), Known::default());
        assert!(found.contains(case[2].as_str().unwrap()), "{case}: {found}");
    }
}

#[test]
fn a_probability_that_contradicts_the_predicted_class_is_refused_at_any_threshold() {
    for threshold in [0.1, 0.5, 0.8] {
        let logged = |key: &str, value: fn(f64, bool) -> f64| {
            hundred_rows(
                json!({ "positive": 1 }),
                |_, p| json!({ "prediction": u8::from(p >= threshold), key: value(p, p >= threshold) }),
            )
        };
        let confidence = |p: f64, is_positive: bool| if is_positive { p } else { 1.0 - p };
        assert_eq!(logged("probability", |p, _| p), "stored");
        assert_eq!(logged("confidence", confidence), "stored");
        assert!(logged("probability", confidence).contains("pass it as \"confidence\""));
        assert!(logged("probability", |p, _| 1.0 - p).contains("holds the probability of '0'"));
        assert!(logged("confidence", |p, _| p).contains("pass it as \"probabilities\""));
        assert!(logged("confidence", |p, _| 1.0 - p).contains("pass it as \"probabilities\""));
    }
    // Two thresholds, and a rule that flags some rows whatever their probability.
    let overridden = hundred_rows(json!({ "positive": 1 }), |at, p| {
        let is_flagged = p >= [0.3, 0.7][at % 2] || at % 20 == 0;
        json!({ "prediction": u8::from(is_flagged), "probability": p })
    });
    assert_eq!(overridden, "stored");
}

#[test]
fn probabilities_in_another_order_are_refused() {
    let logged = |classes: [&str; 3]| {
        hundred_rows(json!({ "classes": classes }), |_, p| {
            // The costly class is predicted long before it is the most probable.
            let probabilities = [(1.0 - p) * (1.0 - p), 2.0 * p * (1.0 - p), p * p];
            let class = ["a", "b", "c"][usize::from(p > 0.3) + usize::from(p > 0.5)];
            json!({ "prediction": class, "probabilities": probabilities })
        })
    };
    assert_eq!(logged(["a", "b", "c"]), "stored");
    for classes in [["c", "b", "a"], ["b", "a", "c"], ["b", "c", "a"]] {
        assert!(logged(classes).contains("in another order"), "{classes:?}");
    }
}

#[test]
fn the_positive_class_of_a_log_with_predicted_classes_is_kept() {
    let logged = |options: Value, model| {
        let known = Known {
            model,
            ..Known::default()
        };
        let content = parse(&body(options, json!({ "prediction": "stays" })), known);
        content.unwrap().recorded.models.remove(0)
    };
    let first = logged(
        json!({ "classes": ["leaves", "stays"], "positive": "leaves" }),
        None,
    );
    for later in [json!({}), json!({ "positive": "stays" })] {
        assert_eq!(logged(later, Some(first.clone())), first);
    }
    assert_eq!(first.positive.as_deref(), Some("leaves"));
    let unstated = logged(json!({ "classes": ["stays", "leaves"] }), None);
    assert_eq!((unstated.id, unstated.positive), (first.id, None));
}

#[test]
fn a_later_log_reads_its_probability_as_that_of_the_kept_positive_class() {
    let row = json!({ "probability": 0.75 });
    let first = body(json!({ "classes": ["0", "1"], "positive": "0" }), row.clone());
    let model = parse(&first, Known::default()).unwrap().recorded.models.pop();
    let known = Known {
        model,
        ..Known::default()
    };
    assert_eq!(outcome(&body(json!({}), row), known), "0/1 → 0 [0.75, 0.25]");
}

#[test]
fn an_input_that_is_named_as_a_person_is_the_person_of_its_row() {
    let person = |mut row: Value| {
        row["probability"] = json!(0.5);
        parse(&body(json!({}), row), Known::default()).map(|content| content.recorded.samples[0].person)
    };
    let stated = person(json!({ "person": "c1" }));
    assert!(matches!(stated, Ok(Some(_))));
    assert_eq!(
        person(json!({ "inputs": { "customer_id": "c1", "student": "no" } })),
        stated
    );
    assert_eq!(
        person(json!({ "inputs": { "customer_id": "c1" }, "person": "" })),
        Ok(None)
    );
    let several = person(json!({ "inputs": { "customer_id": "c1", "account_id": "a1" } }));
    assert!(several.unwrap_err().contains("\"person\""));
}
