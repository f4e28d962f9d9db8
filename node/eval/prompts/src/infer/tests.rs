//! Data as people have it.

mod ambiguity;
mod formats;

use serde_json::json;

use super::*;

fn records(rows: &[Value]) -> Vec<Record> {
    let record = |(at, row): (usize, &Value)| Record {
        id: at.to_string(),
        fields: row.as_object().unwrap().clone(),
    };
    rows.iter().enumerate().map(record).collect()
}

fn inferred(rows: &[Value], stated: &Stated) -> Result<(Task, Vec<Record>), TaskError> {
    let records = records(rows);
    let columns: Vec<String> = records[0].fields.keys().cloned().collect();
    Task::infer(&columns, &records, stated).map(|(task, _)| (task, records))
}

#[track_caller]
fn check(rows: &[Value], title: &str, metric: &str, truth: &str) {
    let (task, records) = inferred(rows, &Stated::default()).unwrap();
    assert_eq!((task.title().as_str(), task.metric()), (title, metric));
    assert_eq!(task.truth(&records[0]).as_deref(), Some(truth));
    for record in &records {
        task.question(record, 0).unwrap();
    }
}

#[test]
fn y_true_is_the_label_unless_a_usual_name_is_present() {
    let alone = json!({"y_true": "Paris", "question": "?"});
    check(&[alone], "question → y_true", "exact_match", "Paris");
    let both = json!({"answer": "Lima", "y_true": "Paris", "question": "?"});
    check(&[both], "question → answer", "exact_match", "Lima");
}

#[test]
fn the_task_follows_from_the_data() {
    let rows = [
        json!({"id": 7, "label": "refund", "text": "x"}),
        json!({"id": 8, "label": "other", "text": "y"}),
    ];
    check(&rows, "text → label, 2 labels", "accuracy", "refund");
    check(
        &[json!({"answer": "Paris", "question": "?", "context": "c"})],
        "context, question → answer",
        "exact_match",
        "Paris",
    );
    check(
        &[json!({"answers": {"text": ["a", "b"]}, "question": "?"})],
        "question → answers",
        "exact_match",
        "a | b",
    );
    check(
        &[json!({"article": "long", "highlights": "short"})],
        "article → highlights",
        "rouge_l",
        "short",
    );
    check(
        &[json!({"de": "Hallo", "en": "Hello"})],
        "en → de",
        "chrf",
        "Hallo",
    );
    check(
        &[json!({"text": "x", "json": "{\"a\": 1}"})],
        "text → json",
        "json",
        "{\"a\": 1}",
    );
    check(
        &[
            json!({"Ticket text": "a longer text", "Category": "a"}),
            json!({"Ticket text": "b", "Category": "b"}),
        ],
        "Ticket text → Category, 2 labels",
        "accuracy",
        "a",
    );
}

#[test]
fn choices_are_told_by_letter_place_or_text() {
    let columns = |answer: Value| json!({"question": "2+2?", "A": "3", "B": "4", "answer": answer});
    check(
        &[columns(json!("B"))],
        "question → answer, multiple choice",
        "accuracy",
        "B",
    );
    check(
        &[columns(json!("4"))],
        "question → answer, multiple choice",
        "accuracy",
        "B",
    );
    check(
        &[columns(json!(1))],
        "question → answer, multiple choice",
        "accuracy",
        "B",
    );
    let listed = |answer: u8| json!({"question": "2+2?", "choices": ["3", "4"], "answer": answer});
    check(
        &[listed(0), listed(1)],
        "question → answer, multiple choice",
        "accuracy",
        "A",
    );
    check(
        &[listed(2), listed(1)],
        "question → answer, multiple choice",
        "accuracy",
        "B",
    );
}

#[test]
fn what_cannot_be_told_is_asked() {
    let unclear = |rows: &[Value], stated: &Stated| inferred(rows, stated).unwrap_err().to_string();
    let stated = |label: &str| Stated {
        label: Some(label.into()),
        ..Stated::default()
    };
    assert!(unclear(&[json!({"a1": "x", "b1": "y"})], &Stated::default()).contains("--label"));
    assert_eq!(
        unclear(&[json!({"a1": "x"})], &stated("c")),
        "column 'c' not found; the columns are a1"
    );
    assert!(
        unclear(&[json!({"label": "x", "text": "y"})], &Stated::default()).contains("at least two labels")
    );
}

/// What is asked about the first record, and the notes.
#[track_caller]
fn asked(rows: &[Value], stated: &Stated) -> (Task, Vec<Record>, String, String) {
    let records = records(rows);
    let columns: Vec<String> = records[0].fields.keys().cloned().collect();
    let (task, notes) = Task::infer(&columns, &records, stated).unwrap();
    let question = task.question(&records[0], 0).unwrap();
    let said: Vec<String> = question
        .messages
        .into_iter()
        .map(|message| message.content)
        .collect();
    (task, records, said.join("\n"), notes.join("\n"))
}

fn score(task: &Task, record: &Record, answer: &str) -> f64 {
    let reply = crate::Reply {
        text: answer.into(),
        ..crate::Reply::default()
    };
    task.score(record, &reply).score
}

#[test]
fn the_second_text_belongs_to_the_question() {
    let labels = |one: &str, two: &str| {
        let row = |label: &str| json!({one: "FIRST", two: "SECOND", "label": label, "answer": label});
        [row("yes"), row("no")]
    };
    for (one, two) in [
        ("premise", "hypothesis"),
        ("sentence1", "sentence2"),
        ("question1", "question2"),
        ("sentence_A", "sentence_B"),
        ("question", "passage"),
        ("text", "text_pair"),
        ("query", "document"),
    ] {
        let (_, _, question, _) = asked(&labels(one, two), &Stated::default());
        assert!(
            question.starts_with(&format!("{one}: FIRST\n{two}: SECOND\n\n")),
            "{question}"
        );
    }
    let stated = Stated {
        text_pair: Some("more".into()),
        ..Stated::default()
    };
    let (_, _, question, _) = asked(&labels("text", "more"), &stated);
    assert!(
        question.starts_with("text: FIRST\nmore: SECOND\n\n"),
        "{question}"
    );
    let choices = json!({"question": "Who?", "context": "CONTEXT", "choices": ["a", "b"], "answer": "a"});
    assert!(
        asked(&[choices], &Stated::default())
            .2
            .starts_with("CONTEXT\n\nWho?")
    );
}

#[test]
fn records_may_lack_a_context_but_no_text() {
    let rows = [
        json!({"instruction": "Add.", "input": "1 and 2", "output": "3"}),
        json!({"instruction": "Name a colour.", "input": "", "output": "red"}),
        json!({"instruction": "Name a town.", "output": "Rome"}),
        json!({"instruction": " ", "output": "Rome"}),
        json!({"input": "1 and 2", "output": "3"}),
    ];
    let (task, records, question, _) = asked(&rows, &Stated::default());
    assert!(question.starts_with("1 and 2\n\nQuestion: Add."), "{question}");
    let complete: Vec<bool> = records.iter().map(|record| task.is_complete(record)).collect();
    assert_eq!(complete, [true, true, true, false, false]);
    for record in &records[1..3] {
        let question = task.question(record, 0).unwrap();
        assert!(
            question.messages[0].content.starts_with("Question: Name"),
            "{question:?}"
        );
    }
}

#[test]
fn a_label_written_in_several_ways_is_one() {
    let rows =
        ["refund", "Refund", "refund ", "refund.", "other"].map(|label| json!({"text": "x", "label": label}));
    let (task, records, _, notes) = asked(&rows, &Stated::default());
    assert_eq!(task.label_names(), ["other", "refund"]);
    assert!(
        notes.contains("'Refund', 'refund.' in 'label' is treated as 'refund'"),
        "{notes}"
    );
    for record in &records[..4] {
        assert_eq!(task.truth(record).as_deref(), Some("refund"));
        assert_eq!(score(&task, record, "REFUND"), 1.0);
    }
    let rows = ["C", "C++", "C#", "+1", "-1", "+", "-"].map(|label| json!({"text": "x", "label": label}));
    assert_eq!(asked(&rows, &Stated::default()).0.label_names().len(), 7);
}

#[test]
fn the_result_of_a_whole_solution_is_compared() {
    let rows = [
        json!({"question": "?", "answer": "He has 5 * 200 = <<5*200=1000>>1000.\n#### 1,000"}),
        json!({"question": "?", "answer": "Half of 5\n#### 2.5"}),
    ];
    let (task, records, _, notes) = asked(&rows, &Stated::default());
    assert_eq!(task.truth(&records[0]).as_deref(), Some("1,000"));
    assert!(notes.contains("'####'"), "{notes}");
    for (record, answer, expected) in [
        (0, "1000", 1.0),
        (0, "5 * 200 makes **$1,000.00**.", 1.0),
        (0, "100", 0.0),
        (1, "It is 2.50 in all", 1.0),
        (1, "25", 0.0),
    ] {
        assert_eq!(score(&task, &records[record], answer), expected, "{answer}");
    }
}

#[test]
fn any_of_several_answers_is_right() {
    for answer in [
        json!("town1|city of town1"),
        json!({"value": "town1", "aliases": ["city of town1"], "type": "x"}),
        json!("{\"value\": \"town1\", \"aliases\": [\"city of town1\"]}"),
    ] {
        let (task, records, ..) = asked(&[json!({"question": "?", "answer": answer})], &Stated::default());
        assert_eq!(task.truth(&records[0]).as_deref(), Some("town1 | city of town1"));
        assert_eq!(score(&task, &records[0], "City of Town1"), 1.0);
    }
}

#[test]
fn a_translation_can_be_turned_round() {
    let rows = [json!({"de": "Hallo", "en": "Hello"})];
    let stated = |text: Option<&str>, label: Option<&str>| Stated {
        text: text.map(str::to_owned),
        label: label.map(str::to_owned),
        ..Stated::default()
    };
    for (stated, title) in [
        (stated(None, None), "en → de"),
        (stated(None, Some("de")), "en → de"),
        (stated(None, Some("en")), "de → en"),
        (stated(Some("de"), None), "de → en"),
        (stated(Some("de"), Some("en")), "de → en"),
    ] {
        let (task, _, _, notes) = asked(&rows, &stated);
        assert_eq!((task.title().as_str(), task.metric()), (title, "chrf"));
        assert!(notes.contains("reverse the direction"), "{notes}");
    }
}

#[test]
fn numbers_are_asked_for_by_their_names() {
    let rows = [(0, "sadness"), (1, "joy"), (2, "anger"), (1, "joy")]
        .map(|(label, name)| json!({"text": "x", "label": label, "label_text": name, "split": "test"}));
    let (task, records, _, notes) = asked(&rows, &Stated::default());
    assert_eq!(task.label_names(), ["anger", "joy", "sadness"]);
    assert_eq!(task.truth(&records[0]).as_deref(), Some("sadness"));
    assert!(notes.contains("'label_text'"), "{notes}");
}

#[test]
fn columns_are_found_whatever_their_language() {
    for (text, label) in [
        ("Nachricht", "Kategorie"),
        ("texte", "étiquette"),
        ("本文", "カテゴリ"),
    ] {
        let row = |at: usize| {
            let kind = ["Rechnung", "Versand"][at % 2];
            json!({text: format!("Guten Tag, dies ist die Nachricht Nummer {at}"), label: kind, "Nr": at})
        };
        let rows: Vec<Value> = (0..6).map(row).collect();
        let (task, ..) = asked(&rows, &Stated::default());
        assert_eq!(task.title(), format!("{text} → {label}, 2 labels"));
    }
}

#[test]
fn a_conversation_is_asked_up_to_its_last_message() {
    let talk = |answer: &str| {
        json!({"messages": [
            {"role": "system", "content": "Sort tickets."},
            {"role": "user", "content": "Money back"},
            {"role": "assistant", "content": answer},
        ]})
    };
    let (task, records, question, _) = asked(&[talk("It is on its way."), talk("Hello")], &Stated::default());
    assert_eq!(question, "Sort tickets.\nMoney back");
    assert_eq!(
        (task.title().as_str(), task.metric()),
        ("messages → last message", "exact_match")
    );
    assert_eq!(score(&task, &records[0], "it is on its way"), 1.0);
    assert_eq!(task.text(&records[0]), question);
    let rows = ["refund", "other", "other", "other", "refund", "refund"].map(talk);
    let (task, records, ..) = asked(&rows, &Stated::default());
    assert_eq!(task.title(), "messages → last message, 2 labels");
    assert_eq!(score(&task, &records[0], "**Refund**"), 1.0);
    let again: Task = serde_json::from_value(serde_json::to_value(&task).unwrap()).unwrap();
    assert_eq!(again, task);
    assert!(
        task.to_toml().contains("messages = \"messages\""),
        "{}",
        task.to_toml()
    );
}

#[test]
fn what_asks_goes_before_what_it_asks_about() {
    let alpaca =
        json!({"instruction": "Add.", "input": "1 and 2", "output": "3", "text": "Add. 1 and 2 makes 3"});
    let (task, _, question, _) = asked(&[alpaca], &Stated::default());
    assert_eq!(task.title(), "input, instruction → output");
    assert!(!question.contains("makes 3"), "{question}");
    let sentence = json!({"sentence": "It is red.", "question": "Which colour?", "answer": "red"});
    assert_eq!(
        asked(&[sentence], &Stated::default()).0.title(),
        "sentence, question → answer"
    );
}
