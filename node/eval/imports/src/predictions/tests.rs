//! Predictions files are written and read back.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::PathBuf;

use fieldmark_eval::{Answer, Samples, Scored};
use fieldmark_results::{Sample, SampleWarning};

use super::*;
use crate::testing::{self, assert_noted, codes, summary};

const EXTENSIONS: [&str; 3] = ["csv", "parquet", "jsonl"];

fn answer(score: f32, text: &str) -> Answer {
    Answer {
        score,
        text: Some(text.into()),
        read: Some(text.into()),
        ..Answer::default()
    }
}

fn record(id: &str, view: Option<&str>, truth: &str, answers: Vec<Vec<Answer>>) -> Scored {
    Scored {
        id: id.to_owned(),
        truth: Some(truth.into()),
        view: view.map(Into::into),
        answers,
        ..Scored::default()
    }
}

fn write(path: PathBuf, metric: &str, models: &[&str], records: &[Scored]) -> PathBuf {
    let models: Vec<String> = models.iter().map(|name| (*name).to_owned()).collect();
    let samples = Samples {
        models,
        metric: metric.into(),
        ..Samples::default()
    };
    let mut writer = PredictionsWriter::of(&path, &samples).unwrap();
    records.iter().for_each(|record| writer.push(record).unwrap());
    assert!(!path.exists());
    writer.finish().unwrap();
    path
}

fn read_back(files: &[PathBuf]) -> Result<Samples, String> {
    crate::read(files, &crate::Options::default()).map_err(|error| error.to_string())
}

fn awkward_records() -> Vec<Scored> {
    let long = "x".repeat(5000);
    let texts = [
        "=1+1",
        "'=1",
        "''@a",
        "'a",
        "-5",
        "- a",
        "+49",
        " a\r\n\"b\", c ",
        "NA",
        "Total",
        "007",
        "日本",
        &long,
    ];
    let by_text = |text| {
        record(
            text,
            None,
            text,
            vec![vec![answer(0.3, text)], vec![answer(1.0, text)]],
        )
    };
    let unread = |is_truncated: bool, error: Option<&str>| Answer {
        text: error.is_none().then(|| "Let me think".into()),
        is_unread: !is_truncated,
        is_truncated,
        error: error.map(Into::into),
        ..Answer::default()
    };
    let timed = Answer {
        read: Some("B".into()),
        seconds: Some(0.012_345_6),
        tokens_in: Some(12),
        tokens_out: Some(0),
        ..answer(1.0 / 3.0, "It is B.")
    };
    let repeated = vec![
        vec![unread(true, None), unread(false, None)],
        vec![unread(false, Some("HTTP 500")), timed],
    ];
    let mut records = Vec::from(texts.map(by_text));
    for view in ["clean", "noise", "clean"] {
        records.push(record("views", Some(view), "B", repeated.clone()));
    }
    records
}

#[test]
fn a_saved_site_called_na_is_a_site() {
    let header = COLUMNS[..COLUMNS_REQUIRED].join(",");
    let site = |columns: &str, flags: &str| {
        let file = format!("{header},{columns}\n1,m,1,1,,,1,accuracy,,1,NA,\n");
        testing::read(&[("p.csv", &file)], flags)
            .unwrap()
            .records
            .remove(0)
            .site
    };
    assert_eq!(site("site,sample_description", "").as_deref(), Some("NA"));
    assert_eq!(site("ward,other", "--site ward"), None);
}

#[test]
fn added_columns_describe_the_records() {
    let header = COLUMNS[..COLUMNS_REQUIRED].join(",");
    let file = format!("{header},sex\n1,m,1,1,,,1.0,accuracy,,1,female\n2,m,0,0,,,1,accuracy,,1,male\n");
    let read = testing::read(&[("p.csv", &file)], "--attributes sex").unwrap();
    assert_eq!(read.columns, [Some("sex".to_owned())]);
    assert_eq!(
        (&*read.records[0].cells, read.records[0].truth.as_deref()),
        ("female\n", Some("1"))
    );
    for flags in ["--attributes age", "--prediction prediction"] {
        let error = testing::read(&[("p.csv", &file)], flags).unwrap_err();
        assert!(
            error.starts_with("--prediction") || error.contains("--attributes names"),
            "{error}"
        );
    }
}

#[test]
fn every_format_is_read_back_exactly() {
    let (folder, records) = (tempfile::tempdir().unwrap(), awkward_records());
    for extension in EXTENSIONS {
        let path = write(
            folder.path().join(format!("a.{extension}")),
            "pass",
            &["z", "@a"],
            &records,
        );
        assert_eq!(fs::metadata(&path).unwrap().permissions().mode() & 0o777, 0o600);
        let read = read_back(&[path]).unwrap();
        assert_eq!(
            (&*read.metric, &read.models),
            ("pass", &vec!["z".to_owned(), "@a".to_owned()])
        );
        assert_eq!(read.records, records, "{extension}");
    }
    let csv = fs::read_to_string(folder.path().join("a.csv")).unwrap();
    assert!(
        csv.starts_with("id,model,prediction,score,latency,error,target,metric,slice,repetition,response,")
    );
    assert!(
        csv.contains("\n'=1+1,z,'=1+1,0.3,") && csv.contains("\n-5,'@a,-5,1,"),
        "{csv}"
    );
}

#[test]
fn an_unparsed_response_is_not_a_failure() {
    let folder = tempfile::tempdir().unwrap();
    let unread = |text: Option<&str>| Answer {
        text: text.map(Into::into),
        is_unread: true,
        error: Some("reason".into()),
        ..Answer::default()
    };
    let answers = vec![vec![unread(Some("Hmm")), unread(Some("")), unread(None)]];
    let path = write(
        folder.path().join("a.csv"),
        "accuracy",
        &["a"],
        &[record("1", None, "x", answers)],
    );
    let csv = fs::read_to_string(&path).unwrap();
    assert_eq!(
        (csv.matches(UNPARSED).count(), csv.matches(FAILED).count()),
        (2, 1)
    );
    assert_noted(
        &read_back(&[path]).unwrap(),
        "1 of 3 responses from a are missing",
    );
}

#[test]
fn errors_of_regression_are_not_rescaled() {
    let folder = tempfile::tempdir().unwrap();
    let by_error = |error: f32| {
        record(
            &error.to_string(),
            None,
            "-2.5",
            vec![vec![answer(error, "-1e-7")]],
        )
    };
    let records = [0.0, 3.0, 1234.5, f32::INFINITY].map(by_error);
    for extension in EXTENSIONS {
        let path = write(
            folder.path().join(format!("a.{extension}")),
            ABSOLUTE_ERROR,
            &["a"],
            &records,
        );
        let read = read_back(&[path]).unwrap();
        assert_eq!(
            (&*read.metric, &*read.records, read.sample.notes.len()),
            (ABSOLUTE_ERROR, &records[..], 0)
        );
    }
}

#[test]
fn separate_runs_are_joined_by_id_and_slice() {
    let folder = tempfile::tempdir().unwrap();
    let row = |id, view, truth, score| record(id, Some(view), truth, vec![vec![answer(score, "x")]]);
    let file =
        |name: &str, metric, rows: &[Scored]| write(folder.path().join(name), metric, &[&name[..1]], rows);
    let rows = [
        row("1", "clean", "x", 1.0),
        row("2", "clean", "y", 1.0),
        row("1", "noise", "x", 0.0),
    ];
    let first = file("a.csv", "accuracy", &rows);
    let mut others = vec![row("3", "clean", "x", 1.0)];
    others.extend(rows.iter().rev().cloned());
    let read = read_back(&[first.clone(), file("b.parquet", "accuracy", &others)]).unwrap();
    let keys: Vec<_> = (read.records.iter())
        .map(|row| (&*row.id, row.view.as_deref().unwrap(), row.score(1)))
        .collect();
    assert_eq!(
        keys,
        [("1", "clean", 1.0), ("1", "noise", 0.0), ("2", "clean", 1.0)]
    );
    assert_noted(&read, "1 of 4 records have no response from a");
    let error = read_back(&[
        first.clone(),
        file("c.jsonl", "accuracy", &[row("2", "clean", "z", 1.0)]),
    ])
    .unwrap_err();
    assert!(
        error.starts_with("record `2` has the target `y` in") && error.contains("but `z` in"),
        "{error}"
    );
    let error = read_back(&[first, file("d.csv", "f1", &rows)]).unwrap_err();
    assert!(error.contains("uses the metric `accuracy`"), "{error}");
}

#[test]
fn parquet_spans_several_row_groups() {
    let folder = tempfile::tempdir().unwrap();
    let text = "x".repeat(3 << 20);
    let records = ["1", "2", "3", "4"].map(|id| record(id, None, "x", vec![vec![answer(1.0, &text)]]));
    let path = write(folder.path().join("a.parquet"), "accuracy", &["a"], &records);
    assert!(read_back(&[path]).unwrap().records == records);
}

#[test]
fn no_file_is_overwritten_or_left_incomplete() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("a.CSV");
    let create =
        |path: &Path| PredictionsWriter::of(path, &Samples::default()).map_err(|error| error.to_string());
    drop(create(&path).unwrap());
    assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 0);
    let late = create(&path).unwrap();
    fs::write(&path, "mine").unwrap();
    assert!(late.finish().unwrap_err().to_string().contains("already exists"));
    assert!(create(&path).unwrap_err().contains("already exists"));
    assert_eq!(fs::read_to_string(&path).unwrap(), "mine");
    assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 1);
    assert!(
        create(&folder.path().join("none/a.csv"))
            .unwrap_err()
            .starts_with("cannot write")
    );
    let error = PredictionsWriter::check(Path::new("a.xlsx"))
        .unwrap_err()
        .to_string();
    assert!(error.ends_with(".csv, .parquet or .jsonl"), "{error}");
}

#[test]
fn a_file_that_a_spreadsheet_saved_again_is_recognised() {
    // Files of earlier versions have no columns of probabilities.
    let header = COLUMNS[..14].join(";");
    let file =
        |score| format!("{header}\r\n1;a;x;{score};0,1;;x;f1;;1;x;ok;;\r\n1;b;y;0;0,9;;x;f1;;1;y;ok;;\r\n");
    let read = testing::read(&[("a.csv", &file("0,5"))], "").unwrap();
    assert_eq!((&*summary(&read), &*read.metric), ("a 50, b 0 of 1", "f1"));
    let error = testing::read(&[("a.csv", &file("5"))], "").unwrap_err();
    assert!(error.contains("`score` of row 1 is `5`"), "{error}");
    let error = testing::read(&[("a.csv", &file("1")), ("b.csv", "id,c\n1,1\n")], "").unwrap_err();
    assert!(error.contains("a.csv is a predictions file"), "{error}");
}

#[test]
fn a_file_that_spark_saved_again_keeps_its_quotes() {
    let header = COLUMNS[..14].join(",");
    let file = format!("{header}\n{}\n", r#"1,"a \"b\"",x,0.5,0.1,,x,f1,,1,x,ok,,"#);
    let read = testing::read(&[("a.csv", &file)], "").unwrap();
    assert_eq!(summary(&read), "a \"b\" 50 of 1");
}

#[test]
fn the_sample_is_read_back_without_flags() {
    let folder = tempfile::tempdir().unwrap();
    let rows =
        "id,label,p_x,patient,ward,w\n1,x,0.9,ada,a,0.1\n2,y,0.2,bob,b,0\n3,x,0.4,ada,,2\n4,,0.7,cy,b,\n";
    let flags = "--person patient --site ward --weight w";
    let mut samples = testing::read(&[("t.csv", rows)], flags).unwrap();
    samples.sample.snapshot_ms = Some(7);
    samples
        .sample
        .warn(SampleWarning::OutdatedSnapshot { dataset: "d".into() });
    let without_persons = |samples: &Samples| {
        let rows = samples.records.iter().chain(&samples.unlabelled).cloned();
        Vec::from_iter(rows.map(|row| Scored { person: None, ..row }))
    };
    for extension in EXTENSIONS {
        let files = [folder.path().join(format!("saved.{extension}"))];
        let mut writer = PredictionsWriter::of(&files[0], &samples).unwrap();
        samples
            .records
            .iter()
            .for_each(|record| writer.push(record).unwrap());
        writer.push_unlabelled(&samples.unlabelled[0]).unwrap();
        writer.finish().unwrap();
        let read = read_back(&files).unwrap();
        assert_eq!(
            read.sample,
            Sample {
                notes: Vec::new(),
                ..samples.sample.clone()
            }
        );
        assert_eq!(without_persons(&read), without_persons(&samples));
        let [ada, bob, again] = [0, 1, 2].map(|at| read.records[at].person.unwrap());
        assert!(ada == again && ada != bob && read.unlabelled.len() == 1);
    }
    let csv = fs::read_to_string(folder.path().join("saved.csv")).unwrap();
    assert!(!csv.contains(",ada,") && !csv.contains(&samples.records[0].person.unwrap().short()));
    let read = |flags| testing::read(&[("saved.csv", &csv)], flags);
    assert_eq!(read(flags), read(""));
    let shards = csv.clone() + &csv.replace("\n1,", "\n5,");
    assert!(codes(&testing::read(&[("all.csv", &shards)], "").unwrap()).contains(&"unlinked-persons"));
    assert!(read("--site town").unwrap_err().contains("`town`"));
}

#[test]
fn the_weights_and_persons_of_a_file_without_a_description_are_found_by_name() {
    let file = format!(
        "{},sample_weight,person\n1,a,x,1,,,x,accuracy,,1,50,ada\n",
        COLUMNS[..10].join(",")
    );
    let read = |flags| testing::read(&[("old.csv", &file)], flags).unwrap();
    let plain = read("--weight none --person none");
    assert_eq!((plain.records[0].weight, plain.records[0].person), (None, None));
    let stated = read("--weight sample_weight --person person");
    assert!(codes(&stated).is_empty() && stated.records[0].person.is_some());
    assert_eq!(stated.records[0].weight, Some(50.0));
    assert_eq!(read(""), stated);
    let renamed = file.replace(",person", ",patientID");
    let read = |flags| testing::read(&[("old.csv", &renamed)], flags);
    assert_eq!(read("").unwrap().records, stated.records);
    assert!(read("--person ward").unwrap_err().contains("no column 'ward'"));
}
