//! Files of other tools, as users name them.

#![expect(clippy::result_large_err, reason = "errors of tests are told once")]

use std::fs;
use std::path::{Path, PathBuf};

use fieldmark_eval::Samples;
use fieldmark_imports::{Options, ScoresError, read};

fn fixtures(files: &[&str]) -> Vec<PathBuf> {
    let folder = Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/fixtures"));
    files.iter().map(|file| folder.join(file)).collect()
}

fn of(files: &[PathBuf]) -> Result<Samples, ScoresError> {
    read(files, &Options::default())
}

const LM_EVAL: [&str; 2] = [
    "lm_eval/org__careful/samples_small_choice_2026-12-24T17-08-53.712065.jsonl",
    "lm_eval/org__hasty/samples_small_choice_2026-12-24T17-11-06.605023.jsonl",
];

#[test]
fn every_format_gives_models_on_the_same_records() {
    for (files, models, records) in [
        (&LM_EVAL[..], ["org/careful", "org/hasty"], 4),
        (
            &["inspect/careful.eval", "inspect/hasty.eval"],
            ["mockllm/careful", "mockllm/hasty"],
            4,
        ),
        (
            &[
                "every_eval/careful_samples.jsonl",
                "every_eval/hasty_samples.jsonl",
            ],
            ["org/careful", "org/hasty"],
            4,
        ),
        (&["promptfoo/results.json"], ["careful", "hasty"], 3),
    ] {
        let samples = of(&fixtures(files)).unwrap();
        assert_eq!(
            (samples.models.as_slice(), samples.records.len()),
            (&models.map(str::to_owned)[..], records)
        );
        assert_eq!(samples.metric, "accuracy");
        assert!(
            samples
                .records
                .iter()
                .all(|record| record.text.is_some() && record.truth.is_some())
        );
    }
}

#[test]
fn tables_and_records_in_json_are_read() {
    let folder = tempfile::tempdir().unwrap();
    for (name, content) in [
        ("a.csv", "id;gpt2;llama\n1;0,5;1\n2;0,25;0\n"),
        ("a.tsv", "id\tgpt2\tllama\n1\t50%\t1\n2\t25%\t0\n"),
        (
            "a.jsonl",
            "{\"id\": 1, \"gpt2\": 0.5, \"llama\": 1}\n{\"id\": 2, \"gpt2\": 0.25, \"llama\": 0}\n",
        ),
    ] {
        let path = folder.path().join(name);
        fs::write(&path, content).unwrap();
        let samples = of(&[path]).unwrap();
        assert_eq!(samples.models, ["gpt2", "llama"], "{name}");
        let first = &samples.records[0];
        assert_eq!(
            (first.id.as_str(), first.answers[0][0].score),
            ("1", 0.5),
            "{name}"
        );
    }
}

#[test]
fn files_that_cannot_be_compared_are_named_with_the_reason() {
    let folder = tempfile::tempdir().unwrap();
    let refused = |files: &[PathBuf]| of(files).unwrap_err().to_string();
    let mixed = refused(&fixtures(&[LM_EVAL[0], "promptfoo/results.json"]));
    assert!(
        mixed.contains("is lm-eval, but") && mixed.contains("results.json is promptfoo"),
        "{mixed}"
    );
    let missing = refused(&[folder.path().join("none.jsonl")]);
    assert!(
        missing.starts_with("cannot read ") && missing.contains("none.jsonl"),
        "{missing}"
    );
    let truncated = folder.path().join("a.eval");
    let log = fs::read(&fixtures(&["inspect/careful.eval"])[0]).unwrap();
    fs::write(&truncated, &log[..log.len() / 2]).unwrap();
    let broken = refused(&[truncated]);
    assert!(
        broken.starts_with("cannot extract ") && broken.contains("a.eval"),
        "{broken}"
    );
}
