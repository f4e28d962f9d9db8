//! Tables as people save them.

use super::*;

fn table(text: &str) -> Result<FileRuns, String> {
    let mut lines = text.lines().map(|line| {
        let cells = line.split(';').map(|cell| cell.trim().to_owned());
        cells.collect::<Vec<_>>()
    });
    let names = lines.next().unwrap();
    of_cells(Path::new("scores.csv"), None, &names, lines).map_err(|error| error.to_string())
}

/// Each model with its scores by id.
fn scores(read: &FileRuns) -> Vec<(&str, Vec<(&str, f32)>)> {
    let of = |found: &'_ Found| found.answer.score;
    read.runs
        .iter()
        .map(|run| {
            let answers = run.answers.iter().map(|found| (&*found.id, of(found)));
            (run.model.as_str(), answers.collect())
        })
        .collect()
}

#[test]
fn columns_of_scores_are_models() {
    let read = table("id;text;label;gpt2;llama;length\na;Hi;ham;1;yes;2\nb;Win!;spam;;no;4\n").unwrap();
    assert_eq!(
        scores(&read),
        [
            ("gpt2", vec![("a", 1.0)]),
            ("llama", vec![("a", 1.0), ("b", 0.0)])
        ]
    );
    assert_eq!(read.runs[0].metric, "accuracy");
    let first = &read.runs[0].answers[0];
    assert_eq!(
        (first.text.as_deref(), first.truth.as_deref()),
        (Some("Hi"), Some("ham"))
    );
    assert_eq!(
        read.notes,
        ["These columns of scores.csv do not look like the other score columns and are ignored: `length`."]
    );
}

#[test]
fn rows_without_ids_are_known_by_their_number() {
    let read = table("gpt2;llama\n0,5;25%\n").unwrap();
    assert_eq!(
        scores(&read),
        [("gpt2", vec![("1", 0.5)]), ("llama", vec![("1", 0.25)])]
    );
    assert_eq!(read.runs[0].metric, "score");
    assert!(read.notes[0].contains("no `id` column"), "{:?}", read.notes);
}

#[test]
fn answers_are_compared_with_the_truth() {
    let read = table("id;label;gpt2;llama\n1;spam;spam;ham\n2;ham;ham;\n3;ham;ham;ham\n").unwrap();
    assert_eq!(
        scores(&read),
        [
            ("gpt2", vec![("1", 1.0), ("2", 1.0), ("3", 1.0)]),
            ("llama", vec![("1", 0.0), ("2", 0.0), ("3", 1.0)])
        ]
    );
    assert!(
        read.notes[0].contains("correct if they equal `label`"),
        "{:?}",
        read.notes
    );
}

#[test]
fn rows_may_name_their_model() {
    let read = table("id;model;latency;correct;f1\n1;gpt2;3;1;0.5\n1;llama;2;0;0.1\n2;gpt2;3;0;0\n").unwrap();
    assert_eq!(
        scores(&read),
        [
            ("gpt2", vec![("1", 1.0), ("2", 0.0)]),
            ("llama", vec![("1", 0.0)])
        ]
    );
    assert_eq!(read.runs[0].metric, "correct");
}

#[test]
fn a_table_per_model_is_named_after_its_file() {
    let read = table("id;correct\n1;✓\n2;✗\n").unwrap();
    assert_eq!(scores(&read), [("scores", vec![("1", 1.0), ("2", 0.0)])]);
}

#[test]
fn what_cannot_be_told_is_said() {
    let read = table("id;label;gpt2;llama\n1;1;1;0\n2;0;1;1\n").unwrap();
    assert!(
        read.notes[0].contains("`label` contains only 0 and 1"),
        "{:?}",
        read.notes
    );
    let refused = table("id;text\n1;Hello\n").unwrap_err();
    assert!(
        refused.contains("expected one column per model") && refused.ends_with("found `id`, `text`"),
        "{refused}"
    );
}
