//! Tables in which several columns are plausible for one role.

use super::*;

/// Twelve records with columns `name:kind`. The kinds are `q` (questions), `short` and `long` (prose), `word` (distinct words),
/// `2` and `3` (that many classes), and `1` (a constant).
fn table(columns: &str) -> Vec<Value> {
    let row = |at: usize| {
        let cell = |column: &str| {
            let (name, kind) = column.split_once(':').unwrap();
            let cell = match kind {
                "q" => format!("What is {name} number {at}?"),
                "short" => format!("A short {name} {at}"),
                "long" => format!("This is a much longer {name} with many more words in it, number {at}."),
                "word" => format!("{name}{at}"),
                classes => format!("{name}{}", at % classes.parse::<usize>().unwrap()),
            };
            (name.to_owned(), Value::from(cell))
        };
        Value::Object(columns.split(", ").map(cell).collect())
    };
    (0..12).map(row).collect()
}

#[test]
fn an_explicit_name_outranks_a_descriptive_one() {
    let mut wrong = Vec::new();
    for (columns, title) in [
        (
            "id:word, question:q, answer:word, category:2",
            "question → answer",
        ),
        (
            "Question:q, Correct Answer:word, type:2, topic:3, tag:2",
            "Question → Correct Answer",
        ),
        (
            "problem:long, solution:long, answer:word, type:3",
            "problem → answer",
        ),
        (
            "input:q, expected:word, output:word, category:2",
            "input → expected",
        ),
        ("question:q, answer:word, explanation:long", "question → answer"),
        ("review:long, rating:3, label:2", "review → label, 2 labels"),
        ("text:long, category:2, type:1", "text → category, 2 labels"),
        ("text:long, category:2, intent:2", "text → category, 2 labels"),
        ("id:word, question:q, category:2", "question → category, 2 labels"),
        (
            "title:short, abstract:long, category:2",
            "abstract → category, 2 labels",
        ),
        (
            "ticket:word, email:word, description:long, category:2",
            "description → category, 2 labels",
        ),
        (
            "subject:short, body:long, category:2",
            "body → category, 2 labels",
        ),
        ("text:short, source:long, label:2", "text → label, 2 labels"),
    ] {
        let found = inferred(&table(columns), &Stated::default()).map(|(task, _)| task.title());
        if found.as_deref().ok() != Some(title) {
            wrong.push((columns, found));
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
    let notes = asked(&table("question:q, answer:word, category:2"), &Stated::default()).3;
    assert!(
        notes.contains("the ground truth is 'answer', not 'category'; use --label"),
        "{notes}"
    );
}

/// The columns of a table, the two that are plausible, and the flag.
const AMBIGUOUS: &str = "\
text:long, category:2, sentiment:3 | category | sentiment | --label
question:q, answer:word, label:2 | label | answer | --label
question:q, answer:word, ground_truth:word | answer | ground_truth | --label
instruction:short, response:long, category:2 | category | response | --label
body:long, answer:short, type:2 | answer | type | --label
article:long, summary:short, topic:2 | topic | summary | --label
question:q, capital:word, category:2 | category | capital | --label
Frage:q, Antwort:word, Kategorie:2 | Kategorie | Antwort | --label
Nachricht:long, Kategorie:2, Kanal:3 | Kanal | Kategorie | --label
en:short, de:short, label:2 | de | label | --label
question:q, prompt:short, answer:word | question | prompt | --text
question:q, excerpt:long, answer:word | question | excerpt | --text
message:short, comment:short, label:2 | message | comment | --text
comment:short, complaint:long, label:2 | comment | complaint | --text
input:3, description:long, label:2 | input | description | --text
original:long, edited:long, label:2 | original | edited | --text";

#[test]
fn plausible_columns_are_named_with_the_flag_that_selects_one() {
    for line in AMBIGUOUS.lines() {
        let [columns, one, other, flag] = line.split(" | ").collect::<Vec<_>>().try_into().unwrap();
        let rows = table(columns);
        let error = inferred(&rows, &Stated::default())
            .expect_err(columns)
            .to_string();
        assert!(
            error.contains(&format!("'{one}' or '{other}'; select it with {flag}")),
            "{error}"
        );
        for column in [one, other] {
            let stated = Stated {
                label: (flag == "--label").then(|| column.to_owned()),
                text: (flag == "--text").then(|| column.to_owned()),
                text_pair: None,
            };
            // Whichever is selected, that flag is not asked for again.
            match inferred(&rows, &stated) {
                Ok((task, _)) => assert!(task.title().contains(column), "{columns}"),
                Err(error) => assert!(!error.to_string().contains(&format!("with {flag}")), "{error}"),
            }
        }
    }
}

#[test]
fn three_languages_need_both_flags() {
    let rows = table("en:short, de:short, fr:short");
    let mut stated = Stated::default();
    let error = |stated: &Stated| inferred(&rows, stated).unwrap_err().to_string();
    assert!(error(&stated).contains("'en' or 'de' or 'fr'; select it with --label"));
    stated.label = Some("fr".into());
    assert!(error(&stated).contains("'en' or 'de'; select it with --text"));
    stated.text = Some("de".into());
    assert_eq!(asked(&rows, &stated).0.title(), "de → fr");
}

#[test]
fn a_stated_second_column_is_always_shown() {
    let stated = Stated {
        text_pair: Some("extra".into()),
        ..Stated::default()
    };
    for columns in [
        "text:long, summary:short, extra:word",
        "en:short, de:short, extra:word",
    ] {
        assert!(asked(&table(columns), &stated).2.contains("extra0"), "{columns}");
    }
}

#[test]
fn a_response_that_the_label_may_rate_is_not_dropped() {
    let stated = Stated {
        label: Some("label".into()),
        ..Stated::default()
    };
    let error = inferred(&table("prompt:q, response:long, label:2"), &stated)
        .unwrap_err()
        .to_string();
    assert!(
        error.contains("'prompt' or 'response'") && error.contains("--text-pair"),
        "{error}"
    );
}

#[test]
fn parts_of_the_input_are_not_rivals() {
    let row = json!({"ctx": "A man sits down. Then he", "ctx_a": "A man sits down.", "endings": ["eats", "flies"], "label": 0});
    check(&[row], "ctx → label, multiple choice", "accuracy", "A");
}

#[test]
fn an_empty_input_column_is_not_replaced_by_another_value() {
    let mut rows = table("text:long, label:2, opened:word");
    rows.iter_mut().for_each(|row| row["text"] = Value::Null);
    let error = inferred(&rows, &Stated::default()).unwrap_err().to_string();
    assert!(error.contains("--text"), "{error}");
}
