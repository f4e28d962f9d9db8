//! The ways in which choices, lists, solutions, JSON and conversations are saved.

use super::*;

fn error(rows: &[Value]) -> String {
    inferred(rows, &Stated::default()).unwrap_err().to_string()
}

#[test]
fn choices_are_shown_however_they_are_saved() {
    for row in [
        json!({"choices": ["Rome", "Paris"], "answer": 1}),
        json!({"choices": "['Rome' 'Paris']", "answer": "1"}),
        json!({"options": {"A": "Rome", "B": "Paris"}, "answer": "Paris", "answer_idx": "B"}),
        json!({"choices": "{'text': array(['Rome', 'Paris'], dtype=object), 'label': array(['A', 'B'], dtype=object)}", "answerKey": "B"}),
        json!({"choices": {"text": ["Rome", "Paris"], "label": ["1", "2"]}, "answerKey": "2"}),
        json!({"Option A": "Rome", "Option B": "Paris", "answer": "b", "category": "easy"}),
        json!({"option1": "Rome", "option2": "Paris", "answer": 2}),
        json!({"alternatives": ["Rome", "Paris"], "answer": "B"}),
    ] {
        let mut row = row;
        row["question"] = json!("Where?");
        let (task, records, question, _) = asked(&[row], &Stated::default());
        assert!(
            question.starts_with("Where?\n\nA. Rome\nB. Paris\n"),
            "{question}"
        );
        assert_eq!(task.truth(&records[0]).as_deref(), Some("B"), "{records:?}");
    }
}

#[test]
fn choices_keep_their_letters_beside_an_empty_one() {
    for row in [
        json!({"question": "?", "A": null, "B": "Paris", "C": "Rome", "answer": "B"}),
        json!({"question": "?", "choices": ["", "Paris", "Rome"], "answer": 1}),
        json!({"question": "?", "choices": "[nan, 'Paris', 'Rome']", "answer": "Paris"}),
    ] {
        let (task, records, question, notes) = asked(&[row], &Stated::default());
        assert!(question.starts_with("?\n\nB. Paris\nC. Rome\n"), "{question}");
        assert_eq!(
            [score(&task, &records[0], "B"), score(&task, &records[0], "A")],
            [1.0, 0.0]
        );
        assert!(notes.contains("1 of 1 records have an empty choice"), "{notes}");
    }
    let row = |answer: &str| json!({"question": "?", "A": "", "B": "Paris", "C": "Rome", "D": "", "answer": answer});
    for answer in ["A", "D"] {
        assert!(error(&[row("B"), row(answer)]).starts_with(&format!(
            "record 1: the correct choice, '{answer}' in 'answer', is empty"
        )));
    }
}

#[test]
fn the_base_of_an_index_follows_the_columns_or_is_reported() {
    let numbered = json!({"question": "?", "option1": "x", "option2": "y", "answer": 1});
    check(&[numbered], "question → answer, multiple choice", "accuracy", "A");
    let listed = json!({"question": "?", "choices": ["x", "y"], "answer": 1});
    let notes = asked(&[listed], &Stated::default()).3;
    assert!(
        notes.contains("0-based") && notes.contains("answer_is = \"number\""),
        "{notes}"
    );
}

#[test]
fn a_column_that_cannot_be_read_stops_the_run() {
    let rows = ["A", "B", "C"].map(|answer| json!({"question": "Where?", "answer": answer}));
    assert!(error(&rows).contains("no choices were found"));
    let rows = ["A", "B"].map(|answer| json!({"question": "Where? A) Rome B) Paris", "answer": answer}));
    assert!(inferred(&rows, &Stated::default()).is_ok());
    for (choices, expected) in [
        (
            json!("Rome Paris"),
            "cannot read a list of choices from 'choices'",
        ),
        (json!(null), "cannot read a list of choices from 'choices'"),
        (json!("['Rome', 'Par"), "looks like a list"),
        (json!((0..27).collect::<Vec<_>>()), "more than 26 choices"),
    ] {
        let error = error(&[json!({"question": "?", "choices": choices, "answer": 0})]);
        assert!(error.contains(expected), "{error}");
    }
    for answers in ["['a' ... 'z']", "[Paris, City of Paris]"] {
        assert!(error(&[json!({"question": "?", "answers": answers})]).contains("looks like a list"));
    }
    let rows = ["{\"a\": 1}", "{\"a\": 2}", "{\"a\": "].map(|json| json!({"text": "x", "json": json}));
    assert!(error(&rows).starts_with("record 2: 'json' is not a JSON object"));
}

#[test]
fn reference_answers_are_read_however_they_are_saved() {
    for answers in [
        "['Paris' 'City of Paris']",
        "['Paris']",
        "('Lutetia', 'Paris')",
        "<think>Rome?</think>\n\nParis",
    ] {
        let rows = vec![json!({"question": "?", "answers": answers}); 3];
        let (task, records, ..) = asked(&rows, &Stated::default());
        assert_eq!(score(&task, &records[0], "Paris"), 1.0, "{answers}");
    }
}

#[test]
fn the_result_is_found_wherever_a_response_marks_it() {
    let mut wrong = Vec::new();
    for (result, response, expected) in [
        ("9500", r"So the total is $\boxed{9{,}500}$.", 1.0),
        ("500", r"So the total is $\boxed{9{,}500}$.", 0.0),
        ("10000", r"That makes \(\boxed{10\,000}\) bricks.", 1.0),
        ("10000", r"That makes $10,\!000$ bricks.", 1.0),
        ("10000", "That makes 10\u{202f}000 bricks.", 1.0),
        ("10000", "That makes 10 000 bricks.", 1.0),
        ("41", r"The answer is $\boxed{41}$, as found in step 2.", 1.0),
        (
            "41",
            r"\boxed{40}, no: \boxed{x = 41 \text{ m}^2} in 2 steps",
            1.0,
        ),
        ("8000", r"It costs $\boxed{\$8,000}$ for 2.", 1.0),
        ("-40", r"\boxed{-\$40}", 1.0),
        ("1", r"\boxed{\frac{1}{2}}", 0.0),
        ("2", r"\boxed{\frac{1}{2}}", 0.0),
        ("2", "It is 1/2", 0.0),
        ("18", "She has **18** eggs left after 3 days.", 1.0),
        ("13", "She has **16** eggs. She eats 3, which leaves 13.", 1.0),
        ("41", "**Answer:** 41. See step 2.", 1.0),
        ("8", "The answer is 5 + 3 = 8", 1.0),
        ("72", "#### 1. Add\nThat is 72 clips, altogether.", 1.0),
        ("72", "#### 72\nChecked 2 times", 1.0),
        ("-5", "It is −5 °C", 1.0),
        ("5", "It is -5 °C", 0.0),
        ("15", "Pages 10-15", 1.0),
        ("0.5", "It is .5", 1.0),
        ("100", "In 2020 100", 1.0),
        ("5", "The answer is 5 million", 0.0),
        ("5", "It is **5** million.", 0.0),
        ("5", "It is **5 Billion**.", 0.0),
        ("5", r"\boxed{5 \text{ million}}", 0.0),
        ("5", "About $5k", 0.0),
        ("5", "答案是5万", 0.0),
        ("5", "答案是5千克", 1.0),
        ("5", "The answer is 5km", 1.0),
        ("5", "The answer is 5 millionaires", 1.0),
        ("5", "The answer is 5!", 1.0),
        ("5000000", "The answer is 5 million.", 1.0),
        ("2500000", r"\boxed{2.5 \text{ million}}", 1.0),
        ("42", "٤٢", 1.0),
        ("42", "Step 1 gives ४२.", 1.0),
        ("2.5", "The answer is ٢٫٥", 1.0),
        ("2", "The answer is ٤٢", 0.0),
    ] {
        let rows = [
            json!({"question": "?", "answer": format!("The answer is **7** or \\boxed{{3}}.\n#### {result}")}),
        ];
        let (task, records, ..) = asked(&rows, &Stated::default());
        if score(&task, &records[0], response) != expected {
            wrong.push((result, response));
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
    let rows = [json!({"problem": "?", "solution": r"Halve it: $\boxed{\frac{1}{2}}$. Done."})];
    let (task, records, ..) = asked(&rows, &Stated::default());
    let scores = [r"So \boxed{\frac{1}{2}}!", r"\frac{1}{2}", r"\boxed{12}"]
        .map(|response| score(&task, &records[0], response));
    assert_eq!(scores, [1.0, 1.0, 0.0]);
}

#[test]
fn the_prompt_names_the_json_fields_but_not_their_values() {
    let rows = [
        json!({"text": "x", "expected": "{'vendor': 'Mill', 'paid': True}"}),
        json!({"text": "y", "expected": {"vendor": null, "lines": [{"net": 2}], "{{ odd": {}}}),
    ];
    let (task, records, question, _) = asked(&rows, &Stated::default());
    let outline =
        r#"{"lines": [{"net": number}, ...], "paid": boolean, "vendor": string or null, "{{ odd": {}}"#;
    assert!(
        question.contains(outline) && !question.contains("Mill"),
        "{question}"
    );
    assert_eq!(
        score(&task, &records[0], r#"{"vendor": "Mill", "paid": false}"#),
        0.5
    );
    let rows: Vec<Value> = (0..1000)
        .map(|at| json!({"text": "x", "json": {format!("key{at}"): 1}}))
        .collect();
    assert!(error(&rows).contains("schema"));
}

#[test]
fn conversations_are_read_however_they_are_saved() {
    let turn = |role: &str, content: Value| json!({"role": role, "content": content});
    let chat = |system: &str, user: Value, assistant: Value| json!({"messages": [turn(system, json!("Be brief.")), turn("user", user), turn("assistant", assistant)], "category": "x"});
    let part = |text: &str| json!({"type": "text", "text": text});
    for row in [
        chat("developer", json!("Where?"), json!("Paris")),
        chat(
            "system",
            json!([part("Where?")]),
            json!([{"type": "thinking", "thinking": "Rome?"}, part("Paris")]),
        ),
        chat(
            "System",
            json!("Where?"),
            json!("<think>\nRome?\n</think>\n\nParis"),
        ),
        json!({"system": "Be brief.", "conversations": [{"from": "human", "value": "Where?"}, {"from": "gpt", "value": "Paris"}]}),
        json!({"system": "Be brief.", "contents": [{"role": "user", "parts": [{"text": "Where?"}]}, {"role": "model", "parts": ["Paris"]}]}),
        json!({"answer": "Paris", "chat": "[{'content': 'Be brief.', 'role': 'system'}\n {'content': 'Where?', 'role': 'user'}\n \
            {'content': 'Paris', 'role': 'assistant', 'tool_calls': None}]"}),
    ] {
        let (task, records, question, _) = asked(&[row], &Stated::default());
        assert_eq!(question, "Be brief.\nWhere?");
        assert_eq!(score(&task, &records[0], "Paris"), 1.0);
    }
    let (task, records, ..) = asked(
        &[chat("system", json!("?"), json!("2 + 2\n#### 4"))],
        &Stated::default(),
    );
    assert_eq!(score(&task, &records[0], "It is 4."), 1.0);

    let image = chat(
        "system",
        json!([{"type": "image_url", "image_url": {}}]),
        json!("Paris"),
    );
    assert!(error(std::slice::from_ref(&image)).contains("content of type 'image_url' is not supported"));
    let rows = [
        chat("system", json!("?"), json!("Paris")),
        chat("tool", json!("?"), json!("Paris")),
    ];
    let notes = asked(&rows, &Stated::default()).3;
    assert!(
        notes.contains("in record 1, the role 'tool' is not supported"),
        "{notes}"
    );
    let messages = &rows[0]["messages"];
    assert!(error(&[json!({"chosen": messages, "rejected": messages})]).contains("'chosen' or 'rejected'"));
    assert!(error(&[json!({"messages": messages, "label": "safe"})]).contains("'messages' or 'label'"));
}
