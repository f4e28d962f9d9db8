//! Classifications from Label Studio, in the shapes that its converter writes.

use super::*;

fn annotation(choices: &[&str], topic: &str, flag: &str) -> Value {
    let result = |name: &str, choices: &[&str]| json!({"from_name": name, "type": "choices", "value": {"choices": choices}});
    json!({"result": [result("mood", choices), result("topic", &[topic])], flag: true})
}

fn full(data: &Value, tasks: &[&[Value]]) -> String {
    let task = |(id, annotations)| json!({"id": id, "annotations": annotations, "data": data});
    Value::from_iter(tasks.iter().enumerate().map(task)).to_string()
}

fn labelled(label: &str) -> ReadOptions {
    ReadOptions {
        label: Some(label.to_owned()),
        ..ReadOptions::default()
    }
}

#[test]
fn every_export_of_choices_gives_one_record_per_annotated_task() {
    let full = full(
        &json!({"text": "late", "label": "imported", "mood": "imported"}),
        &[
            &[
                annotation(&["sad"], "a", ""),
                annotation(&["sad"], "b", ""),
                annotation(&["glad"], "a", "was_cancelled"),
            ],
            &[
                annotation(&["sad"], "a", ""),
                annotation(&["glad"], "a", "ground_truth"),
            ],
            &[annotation(&["sad"], "a", "was_cancelled")],
            &[],
        ],
    );
    let minimal = r#"[{"text": "late", "id": 0, "mood": "sad", "topic": "a", "annotator": 1, "annotation_id": 1},
        {"text": "late", "id": 1, "topic": "a", "mood": "glad", "annotator": 1, "annotation_id": 2},
        {"text": "late", "id": 0, "mood": "sad", "topic": "b", "annotator": 2, "annotation_id": 3},
        {"text": "late", "id": 3, "annotator": null, "annotation_id": null}]"#;
    let csv = "annotation_id,annotator,id,mood,text,topic\n1,1,0,sad,late,a\n3,2,0,sad,late,b\n2,1,1,glad,late,a\n,,3,,late,\n";
    for (name, text) in [("a.json", full.as_str()), ("a.json", minimal), ("a.csv", csv)] {
        let folder = written(&[(name, text)]);
        let path = folder.path().join(name);
        let records = sources(open_with(&path, &labelled("mood")).unwrap());
        assert_eq!(
            Vec::from_iter(records.iter().map(|record| record.target.to_string())),
            ["sad", "glad"],
            "{text}"
        );
        assert_eq!(records[0].views.get("clean").unwrap().text(), Some("late"));
        refused(&path, &labelled("topic"), "annotators of this task disagree");
        refused(&path, &ReadOptions::default(), "the name of its control");
    }
}

#[test]
fn several_choices_regions_and_images_are_refused() {
    let csv = |label: Value| {
        format!(
            "annotation_id,annotator,id,mood,text\n1,1,0,\"{}\",late\n",
            label.to_string().replace('"', "\"\"")
        )
    };
    let task = |data: Value, choices: &[&str]| full(&data, &[&[annotation(choices, "a", "")]]);
    for (name, text, expected) in [
        (
            "a.json",
            task(json!({"text": "late"}), &["sad", "glad"]),
            "several choices",
        ),
        (
            "a.csv",
            csv(json!({"choices": ["sad", "glad"]})),
            "several choices",
        ),
        (
            "a.csv",
            csv(json!([{"start": 0, "end": 4, "labels": ["sad"]}])),
            "has regions",
        ),
        (
            "a.json",
            task(json!({"image": "/data/upload/1/a.png"}), &["sad"]),
            "labels.csv",
        ),
    ] {
        refused(
            &written(&[(name, &text)]).path().join(name),
            &labelled("mood"),
            expected,
        );
    }
}

#[test]
fn an_export_that_was_added_as_a_plain_table_stays_one() {
    let folder = written(&[("a.csv", "annotation_id,annotator,id,label,x\n1,1,0,sad,2\n")]);
    let path = folder.path().join("a.csv");
    let mut stored = open(&path).unwrap().reading().clone();
    assert!(label_studio::applies(&path, &stored));
    let layout = stored.layout.as_mut().unwrap();
    assert_eq!(layout.attributes, ["annotation_id", "annotator"]);
    layout.label_studio = false;
    assert!(!label_studio::applies(&path, &stored));
}

#[test]
fn neither_a_long_task_nor_nested_keys_decide_the_format() {
    let task = |text: &str| {
        format!(r#"[{{"text": "{text}", "id": 0, "label": "sad", "annotator": 1, "annotation_id": 1}}]"#)
    };
    let (short, long) = (task("late"), task(&"late ".repeat(20_000)));
    let nested = r#"[{"id": 0, "label": "sad", "meta": {"annotator": 1, "annotation_id": 1}}]"#;
    let folder = written(&[
        ("a.json", short.as_str()),
        ("b.json", long.as_str()),
        ("c.json", nested),
    ]);
    let path = |name: &str| folder.path().join(name);
    let stored = open(path("a.json")).unwrap().reading().clone();
    assert!(label_studio::applies(&path("b.json"), &stored));
    assert!(!label_studio::applies(&path("c.json"), &stored));
    assert!(!label_studio::applies(&path("c.json"), &ReadOptions::default()));
}

#[test]
fn annotations_of_different_persons_are_not_merged() {
    let folder = written(&[(
        "a.csv",
        "annotation_id,annotator,id,label,x\n1,1,0,sad,2\n2,2,0,sad,2\n",
    )]);
    for (person, expected) in [(None, 1), (Some("annotator".to_owned()), 2)] {
        let options = ReadOptions {
            person,
            ..ReadOptions::default()
        };
        let mut table = label_studio::open(
            &folder.path().join("a.csv"),
            &options,
            crate::format::Purpose::Raw,
        )
        .unwrap();
        assert_eq!(std::iter::from_fn(|| table.advance()).flatten().count(), expected);
    }
}

#[test]
fn json_min_keeps_the_order_of_its_features() {
    let first = r#"{"z": 1, "a": 2, "id": 0, "label": "sad", "annotator": 1, "annotation_id": 1}"#;
    let second = r#"{"a": 3, "z": 4, "id": 1, "label": "glad", "annotator": 1, "annotation_id": 2}"#;
    let (ordered, mixed) = (format!("[{first}]"), format!("[{first}, {second}]"));
    let folder = written(&[("a.json", ordered.as_str()), ("b.json", mixed.as_str())]);
    let options = ReadOptions::default();
    let table = label_studio::open(
        &folder.path().join("a.json"),
        &options,
        crate::format::Purpose::Dataset,
    )
    .unwrap();
    assert_eq!(table.names().join(","), "z,a,id,label,annotator,annotation_id");
    for by_row in [false, true] {
        refused(
            &folder.path().join("b.json"),
            &ReadOptions {
                by_row,
                ..ReadOptions::default()
            },
            "order of the columns is ambiguous",
        );
    }
}

#[test]
fn the_full_json_keeps_the_order_of_its_data() {
    let annotation = annotation(&["1"], "a", "");
    let export = |data: [&str; 2]| {
        let task = |id: usize| {
            format!(
                r#"{{"id": {id}, "annotations": [{annotation}], "data": {{{}}}}}"#,
                data[id]
            )
        };
        written(&[("a.json", format!("[{}, {}]", task(0), task(1)).as_str())])
    };
    for (data, expected) in [
        ([r#""z": 1, "a": 2"#, r#""z": 3, "a": 4"#], "z,a,id,mood,topic"),
        (
            [
                r#""z": null, "a": 2, "text": "x""#,
                r#""text": "y", "z": null, "a": 4"#,
            ],
            "z,a,id,text,mood,topic",
        ),
        (
            [r#""z": 1, "a": 2, "url": "u""#, r#""z": 3, "a": 4, "note": "n""#],
            "z,a,id,note,url,mood,topic",
        ),
        (
            [r#""text": "x", "a": 2"#, r#""a": 4, "text": "y""#],
            "a,id,text,mood,topic",
        ),
    ] {
        let folder = export(data);
        let path = folder.path().join("a.json");
        let options = ReadOptions {
            fill: Some(0.0),
            ..labelled("mood")
        };
        let table = label_studio::open(&path, &options, crate::format::Purpose::Dataset).unwrap();
        assert_eq!(table.names().join(","), expected);
    }
    // Without `--fill`, an empty text does not make a column numeric.
    let folder = export([r#""stars": 5, "note": "x""#, r#""note": "", "stars": null"#]);
    let file = open_with(folder.path().join("a.json"), &labelled("mood").inferring()).unwrap();
    assert_eq!(file.reading().incomplete_columns(), ["stars"]);
}

#[test]
fn no_task_of_the_full_json_reorders_the_others() {
    let task = |control: &str, data: &str| {
        let result = json!([{"from_name": control, "value": {"number": 1}}]);
        format!(r#"{{"id": 0, "annotations": [{{"result": {result}}}], "data": {{{data}}}}}"#)
    };
    let data = r#""z": "1,5", "a": "2,5""#;
    for (other, expected) in [
        (
            task("mood", r#""a": "2,5", "z": "1,5""#),
            "order of the columns is ambiguous",
        ),
        (task("z", data), "both a control and a key"),
        (
            r#"{"a": 4, "z": 3, "annotation_id": 1, "id": 9}"#.to_owned(),
            "mixes",
        ),
    ] {
        let folder = written(&[("a.json", &format!("[{}, {other}]", task("mood", data)))]);
        refused(&folder.path().join("a.json"), &labelled("mood"), expected);
    }
}

/// Tasks whose annotations were reviewed, with the labels that stand: `a`, `b` and `c`, and none for tasks 3 to 5.
fn reviewed() -> Vec<(u8, Vec<Value>)> {
    let one = |choice: &str, status: Value| {
        let mut annotation = annotation(&[choice], "x", "");
        annotation
            .as_object_mut()
            .unwrap()
            .extend(status.as_object().unwrap().clone());
        annotation
    };
    let review = |id: u8, accepted: bool| json!({"id": id, "accepted": accepted});
    let rejected = || one("wrong", json!({"last_action": "rejected", "ground_truth": true}));
    let fixed = json!({"last_action": "fixed_and_accepted", "reviews": [review(1, false)]});
    vec![
        (0, vec![rejected(), one("a", fixed)]),
        (1, vec![json!({"result": []}), one("b", json!({}))]),
        (
            2,
            vec![one("c", json!({"reviews": [review(9, true), review(2, false)]}))],
        ),
        (3, vec![rejected()]),
        (
            4,
            vec![one(
                "wrong",
                json!({"reviews": [review(1, true), review(2, false)]}),
            )],
        ),
        (5, vec![one("wrong", json!({"was_cancelled": true}))]),
    ]
}

#[test]
fn rejected_and_empty_annotations_are_left_out_and_counted_in_files_and_directories() {
    const DATA: &str = r#""data": {"z": 1, "a": 2}"#;
    let (mut tasks, mut annotations) = (Vec::new(), Vec::new());
    for (id, all) in reviewed() {
        let task = format!("{{\n\"id\": {id}, {DATA},\n\"annotations\": {}}}", json!(all));
        tasks.push((format!("{id}.json"), task));
        for annotation in all {
            let members = annotation.to_string().split_off(1);
            let text = format!(r#"{{"task": {{"id": {id}, {DATA}}}, {members}"#);
            annotations.push(((10 + annotations.len()).to_string(), text));
        }
    }
    let array = Vec::from_iter(tasks.iter().map(|(_, task)| task.as_str())).join(",");
    let export = vec![("a.json".to_owned(), format!("[{array}]"))];
    for (files, name) in [
        (&export, "a.json"),
        (&export, ""),
        (&tasks, ""),
        (&annotations, ""),
    ] {
        let folder = written(&Vec::from_iter(
            files.iter().map(|(name, text)| (name.as_str(), text.as_str())),
        ));
        let path = folder.path().join(name);
        let file = open_with(&path, &labelled("mood")).unwrap();
        assert_eq!(file.summary().labels, ["a", "b", "c"]);
        assert_eq!(file.summary().columns, ["z", "a"]);
        assert_eq!(file.unlabelled_rows(), 3);
        let notes = file.profile().notes.concat();
        assert!(
            notes.contains("3 rejected by a reviewer, 1 cancelled, 1 empty"),
            "{notes}"
        );
        assert_eq!(sources(open_with(&path, file.reading()).unwrap()).len(), 3);
        assert_eq!(sources(file).len(), 3);
    }
}

#[test]
fn an_empty_row_of_a_flat_export_does_not_disagree() {
    let csv = "annotation_id,annotator,id,mood,text\n1,1,0,,late\n2,2,0,sad,late\n3,1,1,glad,soon\n";
    let folder = written(&[("a.csv", csv)]);
    let path = folder.path().join("a.csv");
    let file = open_with(&path, &labelled("mood")).unwrap();
    assert_eq!(file.summary().labels, ["glad", "sad"]);
    assert!(file.profile().notes.concat().contains("annotations: 1 empty"));
    let table = crate::TableFile::new(&path, &ReadOptions::default())
        .load()
        .unwrap();
    assert_eq!(table.rows.len(), 2);
}

#[test]
fn errors_in_a_directory_name_the_task_or_the_file() {
    let task = |annotations: Value| {
        json!({"id": 7, "data": {"text": "late"}, "annotations": annotations}).to_string()
    };
    let (sad, glad) = (annotation(&["sad"], "a", ""), annotation(&["glad"], "a", ""));
    for (annotations, other, expected) in [
        (json!([sad, glad]), "_stats.json", "task 7: the annotators"),
        (
            json!([sad]),
            "stats.json",
            "stats.json: expected a Label Studio task",
        ),
        (
            json!([annotation(&["sad"], "a", "was_cancelled")]),
            "_stats.json",
            "no task is annotated",
        ),
    ] {
        let folder = written(&[("7.json", &task(annotations)), (other, "{\"rows\": 1}")]);
        refused(folder.path(), &labelled("mood"), expected);
    }
}
