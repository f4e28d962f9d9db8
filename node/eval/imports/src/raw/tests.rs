//! Raw scores of every format.

use std::path::Path;

use serde_json::json;

use super::*;

fn read(name: &str, content: &str, metric: Option<&str>, models: &[&str]) -> Result<RawScores, String> {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join(name);
    std::fs::write(&path, content).unwrap();
    let options = Options {
        metric: metric.map(str::to_owned),
        ..Options::default()
    };
    let models: Vec<String> = models.iter().map(|model| (*model).to_owned()).collect();
    read_raw(&[path], &options, &models).map_err(|error| error.to_string())
}

/// `model:id@view=score`, sorted.
fn listed(found: &RawScores) -> String {
    let one = |score: &RawScore| {
        let view = score
            .view
            .as_ref()
            .map(|view| format!("@{view}"))
            .unwrap_or_default();
        format!("{}:{}{view}={}", found.models[score.model], score.id, score.score)
    };
    let mut all: Vec<String> = found.scores.iter().map(one).collect();
    all.sort();
    all.join(" ")
}

#[test]
fn tables_give_the_numbers_that_they_state() {
    for (content, expected) in [
        (
            "id,score\na,85\nb,-2.5\nc,16777217\nd,0.1\n",
            ":a=85 :b=-2.5 :c=16777217 :d=0.1",
        ),
        (
            "id,score\na,85%\nb,3/4\nc,pass\nd,FALSE\ne,4\n",
            ":a=0.85 :b=0.75 :c=1 :d=0 :e=4",
        ),
        ("id,wer,latency\na,0.2,9\nb,error,8\n", ":a=0.2"),
        ("id,score\na,1\na,0\nb,5\n", ":a=0.5 :b=5"),
        (
            "id,big,Small Model\na,900,0.5\nb,,1\nc,1000,\n",
            "big:a=900 big:c=1000 small-model:a=0.5 small-model:b=1",
        ),
        ("id,reference,other\na,2,3\n", "other:a=3 reference:a=2"),
        (
            "id,big_f1,small_model_f1\na,0.5,70\n",
            "big:a=0.5 small-model:a=70",
        ),
        ("id,model,score\na,x,3\nb,y,500\n", "x:a=3 y:b=500"),
        (
            "id,model,slice,quality\na,x,clean,3\na,x,noisy,1\n",
            "x:a@clean=3 x:a@noisy=1",
        ),
        ("id,model,metric,value\na,x,f1,0.5\na,x,accuracy,1\n", "x:a=1"),
        (
            "id,system,score\na,big,1\na,reference,0\n",
            "big:a=1 reference:a=0",
        ),
        ("Scores of May\nid;score\na;0,5\n", ":a=0.5"),
        ("call_id,score\n7,1\n,0.5\n", ":7=1"),
    ] {
        let found = read("scores.csv", content, None, &["big", "small-model", "reference"]);
        assert_eq!(found.as_ref().map(listed).as_deref(), Ok(expected), "{content}");
    }
}

#[test]
fn a_score_does_not_depend_on_other_rows() {
    let base = "id,a,b\nr1,1,4\nr2,0.5,5\n";
    let before = read("s.csv", base, None, &["a", "b"]).unwrap();
    for extra in [
        "r3,100,\n",
        "r3,50%,-1e300\n",
        "r3,oops,x\nr4,oops,x\nr5,oops,x\n",
    ] {
        let mut after = read("s.csv", &format!("{base}{extra}"), None, &["a", "b"]).unwrap();
        assert!(after.notes.iter().any(|note| note.contains("unreadable")) != extra.contains('%'));
        after.scores.retain(|score| score.id != "r3");
        assert_eq!(listed(&after), listed(&before));
    }
}

#[test]
fn files_without_ids_or_with_several_metrics_are_refused_with_the_fix() {
    for content in [
        "score,note\n1,x\n0,y\n",
        ",score\n0,1\n1,0\n",
        "id,score\n,1\n,0\n",
    ] {
        let error = read("s.csv", content, None, &[]).unwrap_err();
        assert!(error.contains("has no record ids"), "{error}");
    }
    let several = "id,wer,cer\na,0.5,0.25\n";
    assert!(
        read("s.csv", several, None, &[])
            .unwrap_err()
            .contains("--metric")
    );
    assert_eq!(
        listed(&read("s.csv", several, Some("cer"), &[]).unwrap()),
        ":a=0.25"
    );
}

#[test]
fn predictions_files_keep_their_slices() {
    let content = "id,model,prediction,score,latency,error,target,metric,slice,repetition\n\
                   a,m,x,0.1,,,x,f1,clean,1\na,m,x,7,,,x,f1,blur,1\na,m,x,8,,,x,f1,blur,2\nb,m,x,,,,x,f1,clean,1\n";
    assert_eq!(
        listed(&read("p.csv", content, None, &[]).unwrap()),
        "m:a@blur=7.5 m:a@clean=0.1"
    );
}

#[test]
fn the_ids_of_records_replace_their_positions() {
    let lm_eval = json!({"doc_id": 0, "doc": {"id": "t7"}, "filter": "none", "wer": 120.5});
    assert_eq!(
        listed(&read("m.jsonl", &lm_eval.to_string(), None, &[]).unwrap()),
        "m:t7=120.5"
    );
    let test = |index: usize, id: u32, reason: u8| json!({"testIdx": index, "promptIdx": 0, "provider": {"id": "m"}, "vars": {"id": id}, "success": reason == 0, "failureReason": reason});
    let promptfoo = json!({"results": [test(0, 12, 0), test(1, 5, 1), test(2, 6, 2)]});
    assert_eq!(
        listed(&read("r.json", &promptfoo.to_string(), None, &[]).unwrap()),
        "m:12=1 m:5=0"
    );
}

#[test]
fn inspect_reduces_the_epochs_that_a_sample_has() {
    let sample = |id: &str, epoch: u32, value: &str| json!({"id": id, "epoch": epoch, "scores": {"s": {"value": value}}});
    let samples = [
        sample("a", 1, "I"),
        sample("a", 2, "C"),
        sample("b", 1, "C"),
        sample("c", 1, "?"),
    ];
    for (reducer, expected) in [("mean", "m:a=0.5 m:b=1"), ("pass_at_2", "m:a=1 m:b=1")] {
        let log =
            json!({"eval": {"model": "m", "config": {"epochs_reducer": [reducer]}}, "samples": samples});
        assert_eq!(
            listed(&read("log.json", &log.to_string(), None, &[]).unwrap()),
            expected
        );
    }
}

#[test]
fn the_files_of_tools_have_the_scores_that_are_compared() {
    for (file, position) in [
        (
            "lm_eval/org__hasty/samples_small_choice_2026-12-24T17-11-06.605023.jsonl",
            Some("doc_id"),
        ),
        ("inspect/hasty.eval", None),
        ("every_eval/hasty_samples.jsonl", None),
        ("promptfoo/results.json", Some("testIdx")),
    ] {
        let files = [Path::new(env!("CARGO_MANIFEST_DIR")).join("fixtures").join(file)];
        let samples = crate::read(&files, &Options::default()).unwrap();
        // A position stands for an id only if the user says so.
        let mut options = Options::default();
        assert_eq!(
            read_raw(&files, &options, &[]).is_err(),
            position.is_some(),
            "{file}"
        );
        options.reading.id = position.map(str::to_owned);
        let found = read_raw(&files, &options, &[]).unwrap();
        assert_eq!(found.models, samples.models);
        // promptfoo ran each test twice. Only `read` infers that, because it takes all records to see it.
        let record_id = |score: &RawScore| match position {
            Some("testIdx") => (score.id.parse::<usize>().unwrap() / 2 * 2).to_string(),
            _ => score.id.clone(),
        };
        for score in &found.scores {
            let is_same =
                |other: &&RawScore| other.model == score.model && record_id(other) == record_id(score);
            let repetitions: Vec<f64> = found
                .scores
                .iter()
                .filter(is_same)
                .map(|other| other.score)
                .collect();
            let mean = repetitions.iter().sum::<f64>() / repetitions.len() as f64;
            let record = samples
                .records
                .iter()
                .find(|record| record.id == record_id(score))
                .unwrap();
            assert!(
                (f64::from(record.score(score.model)) - mean).abs() < 1e-6,
                "{file}"
            );
        }
    }
}

#[test]
fn flags_decide_what_the_header_leaves_open() {
    let classes = "id,label,big\na,cat,Cat\nb,dog,cat\n";
    assert!(
        read("s.csv", classes, None, &["big"])
            .unwrap_err()
            .contains("--label label")
    );
    let file = tempfile::NamedTempFile::with_suffix(".csv").unwrap();
    std::fs::write(&file, classes).unwrap();
    let mut options = Options {
        comparison: Some(Comparison::Equality),
        ..Options::default()
    };
    options.reading.label = Some("label".to_owned());
    let found = read_raw(&[file.path().to_owned()], &options, &["big".to_owned()]).unwrap();
    assert_eq!(listed(&found), "big:a=1 big:b=0");

    let numbers = "id,label,prediction\na,2.5,4\nb,3,3.0\nc,>30,24\n";
    assert!(
        read("s.csv", numbers, None, &[])
            .unwrap_err()
            .contains("--metric absolute_error")
    );
    for (content, metric, expected) in [
        (numbers, "absolute_error", ":a=1.5 :b=0"),
        (numbers, "accuracy", ":a=0 :b=1 :c=0"),
        ("id,label,big\na,0,1\n", "score", "big:a=1"),
        ("id,metric,value\na,f1,0.5\nb,accuracy,1\n", "f1", ":a=0.5"),
    ] {
        assert_eq!(
            listed(&read("s.csv", content, Some(metric), &["big"]).unwrap()),
            expected
        );
    }
}
