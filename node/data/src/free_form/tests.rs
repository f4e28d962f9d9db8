//! Datasets with free-text labels or without labels, and the cells of records.

use serde_json::{Value, json};

use crate::{
    CorruptionRule, DataError, Fields, ReadOptions, SliceRule, Source, Summary, TargetKind, View, open_with,
};

struct Dataset {
    summary: Summary,
    sources: Vec<Source>,
    fields: Fields,
}

impl Dataset {
    fn cells(&self, index: usize, slice: &str) -> Value {
        self.fields
            .get(index, &self.sources[index], slice)
            .map_or(Value::Null, Value::Object)
    }

    fn targets(&self) -> Vec<String> {
        self.sources
            .iter()
            .map(|source| source.target.to_string())
            .collect()
    }

    fn views(&self) -> Vec<&View> {
        self.sources
            .iter()
            .flat_map(|source| source.views.values())
            .collect()
    }
}

fn of(target: TargetKind) -> ReadOptions {
    ReadOptions {
        target,
        ..ReadOptions::default()
    }
}

fn read(name: &str, content: &str, options: &ReadOptions) -> Result<Dataset, String> {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join(name);
    std::fs::write(&path, content).unwrap();
    let first = open_with(&path, options).map_err(|error| error.to_string())?;
    // The node opens a registered dataset with the options in its note.
    let note = serde_json::to_string(first.reading()).unwrap();
    let file = open_with(&path, &ReadOptions::of_note(&note).unwrap()).unwrap();
    assert_eq!(file.summary(), first.summary());
    assert_eq!(
        file.summary().version,
        blake3::hash(content.as_bytes()).to_hex().as_str()
    );
    Ok(Dataset {
        summary: file.summary().clone(),
        fields: Fields::of(&file).unwrap(),
        sources: file.records_with(&[7; 32]).unwrap().map(Result::unwrap).collect(),
    })
}

fn typos() -> Vec<CorruptionRule> {
    vec![CorruptionRule {
        slice: "typos".into(),
        operator: "typos".into(),
        severity: 5,
    }]
}

#[test]
fn answers_have_no_limits_and_the_errors_of_classes_name_the_option() {
    let rows = (0..1100).map(|at| format!("{at},question number {at},answer {at}\n"));
    let many = format!("id,text,label\n{}", rows.collect::<String>());
    let long = format!("id,text,label\n1,a,{}\n2,b,\"two\nlines\"\n", "x".repeat(200));
    for content in [many, long] {
        let error = read("a.csv", &content, &of(TargetKind::Class)).err().unwrap();
        assert!(error.contains("--target text"), "{error}");
        let found = read("a.csv", &content, &of(TargetKind::Text)).unwrap();
        assert!(found.summary.labels.is_empty());
        assert_eq!(found.targets()[1], found.cells(1, "clean")["label"]);
    }
    let error = read("a.csv", "id,text\n1,a\n", &of(TargetKind::Text))
        .err()
        .unwrap();
    assert!(error.contains("--target none"), "{error}");
}

#[test]
fn untidy_tables_are_registered() {
    let content = "id,question,n,n,answer,,\n1,Why?,\"1,5\",2.5,NA,x,\n2,,,inf,,,\nid,question,n,n,answer,,\n3,How?,2.5,many,So,,\nTotal,,4,,,,\n";
    let found = read("a.csv", content, &of(TargetKind::Text)).unwrap();
    assert_eq!(found.targets(), ["NA", "", "So"]);
    assert_eq!(found.cells(1, "clean"), json!({"id": "2", "n.1": "inf"}));
    assert_eq!(found.cells(2, "clean")["n.1"], "many");
    assert_eq!(found.sources[2].attributes["question"], "How?");
}

#[test]
fn json_records_keep_their_values() {
    let records = [
        json!({"doc_id": 7, "messages": [{"role": "user", "content": "Hi"}], "answers": ["a", "b"], "hard": true}),
        json!({"doc_id": 3, "meta": {"year": 2026}, "answers": 1.5, "weight": 0.25}),
    ];
    let lines = format!("\u{feff}{}\n\n{}", records[0], records[1]);
    for (name, content) in [("a.jsonl", lines), ("a.json", json!(records).to_string())] {
        let found = read(name, &content, &of(TargetKind::Text)).unwrap();
        assert_eq!(found.targets(), [r#"["a","b"]"#, "1.5"]);
        assert_eq!([found.cells(0, "clean"), found.cells(1, "clean")], records);
        assert_eq!(found.fields.get(0, &found.sources[1], "clean"), None);
    }
    let options = ReadOptions {
        corruptions: typos(),
        ..of(TargetKind::None)
    };
    let error = read("a.jsonl", r#"{"id": 1, "turns": ["a", "b"]}"#, &options)
        .err()
        .unwrap();
    assert!(
        error.contains("'turns' contains lists") && error.contains("--text"),
        "{error}"
    );
}

#[test]
fn tables_without_labels_have_views_that_tell_records_apart() {
    for (content, expected) in [
        ("id\nc1\nc2\n", ["c1", "c2"]),
        ("id,audio_path\n1,a.wav\n2,b.wav\n", ["a.wav", "b.wav"]),
        (
            "id,day\n1,2026-01-01\n2,2026-01-02\n",
            ["2026-01-01", "2026-01-02"],
        ),
    ] {
        let found = read("a.csv", content, &of(TargetKind::None)).unwrap();
        assert_eq!(found.targets(), ["", ""]);
        assert_eq!(
            found.views(),
            expected.map(|text| View::Text(text.into())).each_ref()
        );
    }
    let error = read("a.csv", "path,note\na.wav,x\n", &of(TargetKind::None))
        .err()
        .unwrap();
    assert!(error.contains("--id"), "{error}");
}

#[test]
fn a_file_has_the_same_views_and_cells_for_every_target() {
    for content in [
        "id,text,label,year\n1,\" padded text \",1,2020\n2,plain,0,2021\n",
        "id,ticket,site,label\n1,my card was lost today,a,1\n2,where is my parcel,b,0\n",
        "Export;;;;\nid;a;b;note;label\n1;0,5;2;some words;1\n2;1,5;3;other words;0\n",
    ] {
        let class = read("a.csv", content, &of(TargetKind::Class)).unwrap();
        for target in [TargetKind::Text, TargetKind::None, TargetKind::Value] {
            let other = read("a.csv", content, &of(target)).unwrap();
            assert_eq!(other.views(), class.views());
            assert_eq!(other.sources[0].attributes, class.sources[0].attributes);
            assert_eq!(other.cells(0, "clean"), class.cells(0, "clean"));
            assert_eq!(other.targets()[0].is_empty(), target == TargetKind::None);
        }
    }
}

#[test]
fn each_slice_has_its_own_row() {
    let content = "id,slice,text,label,site\nb,de,Wo ist mein Paket,post,x\na,clean,my card was stolen from my wallet yesterday evening,card,y\n\
                   b,clean,where is the parcel that I ordered last week,post,x\nc,de,Guten Tag,other,x\n";
    for target in [TargetKind::Class, TargetKind::Text] {
        let slices = vec![SliceRule {
            slice: "x".into(),
            condition: "site == 'x'".into(),
        }];
        let found = read(
            "a.csv",
            content,
            &ReadOptions {
                slices,
                corruptions: typos(),
                ..of(target)
            },
        )
        .unwrap();
        for (index, source) in found.sources.iter().enumerate() {
            for slice in &found.summary.slices {
                let text = source.views.get(slice.as_str()).and_then(View::text);
                assert_eq!(
                    found.cells(index, slice)["text"].as_str(),
                    text,
                    "{index} {slice}"
                );
            }
        }
        assert_eq!(found.cells(2, "x")["slice"], "de");
        assert_eq!(found.cells(0, "typos")["label"], "post");
        assert_ne!(found.cells(0, "typos"), found.cells(0, "clean"));
    }
}

#[test]
fn several_texts_may_differ_between_slices_or_be_missing() {
    let content = "id,slice,question,context,answer\n1,,Who wrote it?,Ann wrote it.,Ann\n1,de,Wer schrieb es?,Ann schrieb es.,Ann\n2,,,,Bob\n";
    let found = read(
        "a.csv",
        content,
        &ReadOptions {
            corruptions: typos(),
            ..of(TargetKind::Text)
        },
    )
    .unwrap();
    assert_eq!(found.cells(0, "de")["context"], "Ann schrieb es.");
    assert_eq!(found.cells(1, "typos"), json!({"id": "2", "answer": "Bob"}));
}

#[test]
fn the_cells_of_a_changed_file_are_refused() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("a.csv");
    for target in [TargetKind::Class, TargetKind::Text] {
        std::fs::write(&path, "id,text,label\n1,a,x\n2,b,y\n").unwrap();
        let file = open_with(&path, &of(target)).unwrap();
        std::fs::write(&path, "id,text,label\n2,b,y\n1,a,x\n").unwrap();
        assert!(matches!(Fields::of(&file), Err(DataError::Changed { .. })));
    }
}
