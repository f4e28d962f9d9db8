//! Tasks as users write them, and answers of any kind.

use std::io::Write;

use proptest::prelude::*;
use serde_json::json;

use super::definition::AnswerIs;
use super::made::Asked;
use super::*;
use crate::Reply;

fn record(fields: Value) -> Record {
    Record {
        id: "5".into(),
        fields: fields.as_object().unwrap().clone(),
    }
}

fn reply(text: &str) -> Reply {
    Reply {
        text: text.to_owned(),
        ..Reply::default()
    }
}

fn read(text: &str) -> Result<Task, String> {
    let mut file = tempfile::Builder::new().suffix("task.toml").tempfile().unwrap();
    file.write_all(text.as_bytes()).unwrap();
    let place = file.path().display().to_string();
    let loaded = Task::read(file.path()).map_err(|error| error.to_string().replace(&place, "task.toml"))?;
    Ok(loaded.task)
}

fn every_task() -> Vec<Task> {
    let [question, text, german] = ["question", "text", "de"].map(Asked::one);
    let with_context = Asked {
        other: Some("con text"),
        is_optional: true,
        ..question
    };
    vec![
        Task::labels(
            "text",
            "label",
            vec!["refund".into(), "C++".into(), "退款".into()],
        ),
        Task::answers_of(with_context, "answer", None),
        Task::choices_of_record(question, &["choices".into()], "answer", AnswerIs::Text),
        Task::choices_of_record(question, &["A".into(), "B".into()], "answer", AnswerIs::Text),
        Task::summaries_of(text, "summary"),
        Task::translations_of(german, "en", "English"),
        Task::json_of(text, Some("json"), Some("{\"type\": \"object\"}".into()), None).unwrap(),
    ]
}

#[test]
fn a_saved_task_is_read_again() {
    for task in every_task() {
        let text = task.to_toml();
        assert_eq!(read(&text).as_ref(), Ok(&task), "{text}");
        assert_eq!(read(&text).unwrap().to_toml(), text);
    }
    let text = every_task()[0].to_toml();
    assert!(text.starts_with("# Defines how a record becomes"), "{text}");
    assert!(
        Metric::all().all(|metric| text.lines().nth(1).unwrap().contains(metric.name())),
        "{text}"
    );
    assert!(
        text.contains("\n# The labels that the model chooses from.\nlabels = ["),
        "{text}"
    );
}

const EDITED: &str = r#"
metric = "accuracy"
answer = "label"
labels = ["refund", "other"]
system = "You sort tickets."
prompt = "Refund or other? {{ text }}"

[parameters]
temperature = 0.5

[[examples]]
text = "Money back"
label = "refund"
"#;

#[test]
fn examples_stand_before_the_question_and_are_not_scored() {
    let task = read(EDITED).unwrap();
    let asked = task
        .question(&record(json!({"text": "Hi", "label": "other"})), 2)
        .unwrap();
    let said: Vec<(Role, &str)> = asked
        .messages
        .iter()
        .map(|message| (message.role, message.content.as_str()))
        .collect();
    assert_eq!(
        said,
        [
            (Role::System, "You sort tickets."),
            (Role::User, "Refund or other? Money back"),
            (Role::Assistant, "refund"),
            (Role::User, "Refund or other? Hi"),
        ]
    );
    assert_eq!((asked.parameters.temperature, asked.repetition), (0.5, 2));
    assert!(task.is_example(&record(json!({"text": "Money back", "label": "refund", "id": 1}))));
    assert!(!task.is_example(&record(json!({"text": "Hi", "label": "refund"}))));
}

#[test]
fn mistakes_in_a_file_are_named_by_their_lines() {
    let changed = |from: &str, to: &str| read(&EDITED.replace(from, to)).unwrap_err();
    let unknown = changed("labels =", "lables =");
    assert!(
        unknown.starts_with("task.toml, line 4: unknown field 'lables', expected one of 'metric'"),
        "{unknown}"
    );
    assert!(
        changed("\"accuracy\"", "\"acuracy\"").starts_with("task.toml, line 2: unknown metric 'acuracy'")
    );
    assert!(changed("{{ text }}", "{{ text").starts_with("task.toml, line 6: prompt: "));
    assert_eq!(
        changed("\"other\"]", "\"refund\"]"),
        "task.toml, line 4: labels: 'refund' is listed twice"
    );
    assert_eq!(
        changed("label = \"refund\"", "label = \"bill\""),
        "task.toml, line 11: examples: example 1: 'bill' is not one of the task's 2 labels"
    );
    assert!(changed("labels = [\"refund\", \"other\"]", "").contains("labels: accuracy needs labels = "));
}

#[test]
fn records_that_cannot_be_asked_about_are_named() {
    let task = Task::labels("text", "label", vec!["refund".into(), "other".into()]);
    let error = |fields| task.question(&record(fields), 0).unwrap_err().to_string();
    assert_eq!(
        error(json!({"label": "other"})),
        "record 5: the template uses 'text', which is not a column or is empty in this record"
    );
    assert_eq!(
        error(json!({"text": "x"})),
        "record 5: it has no ground truth in 'label'"
    );
    assert_eq!(
        error(json!({"text": "x", "label": "bill"})),
        "record 5: 'bill' is not one of the task's 2 labels"
    );
}

#[test]
fn answers_are_scored_by_the_metric() {
    let scored = |task: &Task, fields: Value, answer: &str| {
        let scored = task.score(&record(fields), &reply(answer));
        (scored.score, scored.unread)
    };
    let tasks = every_task();
    let question = json!({"question": "Where?", "answer": ["Paris", "in Paris"], "con text": ""});
    assert_eq!(
        scored(&tasks[1], question.clone(), "<think>Rome?</think>The Paris."),
        (1.0, None)
    );
    assert_eq!(scored(&tasks[1], question.clone(), "Rome"), (0.0, None));
    let near = tasks[1].score(&record(question.clone()), &reply("Paris, France"));
    assert_eq!(
        tasks[1].other_scores(&record(question), &near),
        [(Metric::Text(&fieldmark_scorers::F1), 2.0 / 3.0)]
    );
    let choices = json!({"question": "2+2?", "choices": "3|4", "answer": "4"});
    assert_eq!(scored(&tasks[2], choices.clone(), "B. 4"), (1.0, None));
    assert_eq!(
        scored(&tasks[2], choices, "A or B"),
        (0.0, Some(Unread::NamesSeveral))
    );
    let json = json!({"text": "x", "json": {"a": 1, "b": 2}});
    assert_eq!(scored(&tasks[6], json.clone(), "{\"a\": 1}"), (0.5, None));
    assert_eq!(scored(&tasks[6], json.clone(), "[1]"), (0.0, None));
    assert_eq!(scored(&tasks[6], json, "none"), (0.0, Some(Unread::NoJson)));
}

#[test]
fn log_probabilities_are_read_where_the_file_says_so() {
    let task = read(&EDITED.replace("system =", "read = \"likeliest\"\nsystem =")).unwrap();
    let fields = record(json!({"text": "x", "label": "other"}));
    assert!(task.question(&fields, 0).unwrap().wants_likely);
    let likely = |token: &str| Reply {
        likely: vec![(token.into(), -0.1)],
        ..Reply::default()
    };
    assert_eq!(task.score(&fields, &likely(" Oth")).score, 1.0);
    assert_eq!(
        task.score(&fields, &likely("The")).unread,
        Some(Unread::NoLikelihood)
    );
}

proptest! {
    #[test]
    #[ignore = "slow: many runs or records"]
    fn any_answer_has_a_score(answer in "(?s).{0,200}", words in proptest::collection::vec("[A-D]|refund|C\\+\\+|退款|\\{\"a\": 1\\}|</?think>|\\*\\*|not|\n|: ", 0..12)) {
        let fields = record(json!({
            "text": "x", "label": "refund", "question": "?", "con text": "c", "choices": ["refund", "B"], "answer": "refund",
            "A": "refund", "B": "x", "summary": "a summary", "en": "Hello", "json": {"a": 1},
        }));
        for task in every_task() {
            for answer in [&answer, &words.join(" ")] {
                let scored = task.score(&fields, &reply(answer));
                prop_assert!((0.0..=1.0).contains(&scored.score), "{answer:?}: {scored:?}");
                prop_assert!(scored.read.is_some() != scored.unread.is_some());
            }
        }
    }

    #[test]
    fn any_column_can_be_asked_about(column in "(?s).{0,20}") {
        let task = Task::labels(&column, "the label", vec!["a".into(), "b".into()]);
        let mut fields = record(json!({"the label": "a"}));
        fields.fields.insert(column, Value::from("what it says"));
        prop_assert!(task.question(&fields, 0).unwrap().messages[0].content.contains("what it says"));
    }
}
