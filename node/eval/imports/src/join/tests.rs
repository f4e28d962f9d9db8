//! Answers of several files about the same record.

use fieldmark_eval::Answer;

use super::*;
use crate::run::print;

/// Answers by id, each with its score and the text that it is about.
fn run(model: &str, file: &str, task: &str, answers: &[(&str, f32)]) -> Run {
    let found = |(id, score): &(&str, f32)| Found {
        id: (*id).into(),
        print: Some(print(id)),
        answer: Answer {
            score: *score,
            ..Answer::default()
        },
        ..Found::default()
    };
    Run {
        file: file.into(),
        model: model.to_owned(),
        task: task.to_owned(),
        metric: "acc".to_owned(),
        answers: answers.iter().map(found).collect(),
        ..Run::default()
    }
}

fn scores(samples: &Samples) -> Vec<(&str, Vec<Vec<f32>>)> {
    let of = |answers: &Vec<Answer>| answers.iter().map(|answer| answer.score).collect();
    samples
        .records
        .iter()
        .map(|record| (record.id.as_str(), record.answers.iter().map(of).collect()))
        .collect()
}

#[test]
fn records_are_joined_by_id_in_any_order() {
    let joined = join(vec![
        run("a", "a", "t", &[("1", 1.0), ("2", 0.0), ("1", 0.0), ("3", 1.0)]),
        run("b", "b", "t", &[("3", 0.0), ("4", 1.0), ("1", 1.0)]),
    ])
    .unwrap();
    assert_eq!(
        scores(&joined),
        [
            ("1", vec![vec![1.0, 0.0], vec![1.0]]),
            ("3", vec![vec![1.0], vec![0.0]])
        ]
    );
    assert_eq!(
        joined.sample.notes,
        [
            "1 of 4 records have no response from a and are excluded.",
            "1 of 4 records have no response from b and are excluded."
        ]
    );
}

#[test]
fn tasks_of_a_model_are_put_together() {
    let joined = join(vec![
        run("a", "a1", "arc", &[("1", 1.0)]),
        run("a", "a2", "boolq", &[("1", 0.0)]),
        run("b", "b1", "arc", &[("1", 0.0)]),
        run("b", "b2", "boolq", &[("1", 0.0)]),
    ])
    .unwrap();
    let ids: Vec<&str> = joined.records.iter().map(|record| record.id.as_str()).collect();
    assert_eq!((joined.models.len(), ids), (2, vec!["arc/1", "boolq/1"]));
}

#[test]
fn runs_of_one_model_are_told_apart_by_what_differs() {
    let names = |first: &str, second: &str| {
        let runs = vec![
            run("gpt2", first, "t", &[("1", 1.0)]),
            run("gpt2", second, "t", &[("1", 1.0)]),
        ];
        join(runs).unwrap().models
    };
    assert_eq!(names("full/s.jsonl", "q4/s.jsonl"), ["gpt2 (full)", "gpt2 (q4)"]);
    assert_eq!(names("x/a.jsonl", "x/b.jsonl"), ["gpt2 (a)", "gpt2 (b)"]);
}

#[test]
fn files_about_other_records_are_refused_by_name() {
    let refused = |runs| join(runs).unwrap_err().to_string();
    let tasks = refused(vec![
        run("a", "a.jsonl", "arc", &[("1", 1.0)]),
        run("b", "b.jsonl", "boolq", &[("1", 1.0)]),
    ]);
    assert_eq!(
        tasks,
        "the files have no records in common: a.jsonl covers `arc`, and b.jsonl covers `boolq`. Run the models on the same task"
    );
    let mut other = run("b", "b.jsonl", "t", &[("1", 1.0)]);
    other.answers[0].print = Some(7);
    let texts = refused(vec![run("a", "a.jsonl", "t", &[("1", 1.0)]), other]);
    assert!(
        texts.starts_with("record `1` differs between a.jsonl and b.jsonl"),
        "{texts}"
    );
    let mut f1 = run("b", "b.jsonl", "t", &[("1", 1.0)]);
    f1.metric = "f1".to_owned();
    let metrics = refused(vec![run("a", "a.jsonl", "t", &[("1", 1.0)]), f1]);
    assert!(
        metrics.contains("the metric `acc`, but b.jsonl uses `f1`"),
        "{metrics}"
    );
}
