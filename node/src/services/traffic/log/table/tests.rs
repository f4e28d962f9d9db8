//! Files that are logged to a node, and what it then knows about them.

use std::sync::Arc;

use fieldmark_node_core::served::{self, Prediction};
use fieldmark_results::traffic::Feedback;
use serde_json::{Value, json};

use super::*;
use crate::home::{InitOptions, now_ms};
use crate::services::handle::NodeHandle;
use crate::services::traffic::{give, log};

struct Owner {
    node: NodeHandle,
    folder: tempfile::TempDir,
}

impl Owner {
    fn new() -> Self {
        let folder = tempfile::tempdir().unwrap();
        let home = Home::create(&folder.path().join("home"), InitOptions::default()).unwrap();
        Self {
            node: crate::http::testing::start(&Arc::new(home)),
            folder,
        }
    }

    /// Logs rows, which get their position as their id unless they have one, with options such as `positive=1 replace`.
    async fn log(&self, name: &str, rows: &[Value], options: &str) -> Result<(), String> {
        let line = |(at, row): (usize, &Value)| {
            let mut row = row.clone();
            row.as_object_mut().unwrap().entry("id").or_insert(json!(at));
            row["time"] = json!("2025-03-01");
            format!("{row}\n")
        };
        let path = self.folder.path().join("log.jsonl");
        std::fs::write(&path, String::from_iter(rows.iter().enumerate().map(line))).unwrap();
        let option = |key: &str| options.split(' ').find_map(|word| word.strip_prefix(key));
        let list = |key: &str| {
            Vec::from_iter(
                option(key)
                    .into_iter()
                    .flat_map(|list| list.split(','))
                    .map(str::to_owned),
            )
        };
        let source = Source {
            path: &path,
            reading: ReadOptions {
                no_person: option("no-person").is_some(),
                no_weight: option("no-weight").is_some(),
                ..ReadOptions::default()
            },
            columns: Fields {
                id: "id".into(),
                time: "time".into(),
                prediction: list("prediction=").pop(),
                probabilities: list("scores="),
                label: list("label=").pop(),
                ..Fields::default()
            },
            has_all_inputs: false,
            filter: Vec::from_iter(option("variant=").map(|value| ("variant".to_owned(), value.to_owned()))),
            is_one_model: option("one-model").is_some(),
        };
        let options = ModelOptions {
            name: name.into(),
            classes: list("classes="),
            positive: list("positive=").pop(),
            replaces: option("replace").is_some(),
            ..ModelOptions::default()
        };
        let batch = LogReader::open(&self.node.home, Some(&self.node.store), source, options)
            .and_then(|mut reader| reader.next_batch());
        let bytes = batch.map_err(|error| error.to_string())?.unwrap().encode();
        log::store(&self.node, Content::decode(&bytes).unwrap())
            .await
            .unwrap();
        Ok(())
    }

    /// Imports pairs of an id and a label, some seconds from now.
    async fn import(&self, seconds: u64, labels: &[[&str; 2]]) {
        let at_ms = now_ms() + seconds * 1_000;
        let item = |[id, label]: &[&str; 2]| {
            Feedback::from_json(&json!({ "id": id, "label": label }), at_ms).unwrap()
        };
        give(&self.node, labels.iter().map(item).collect()).await.unwrap();
    }

    fn model(&self, title: &str) -> ServedModel {
        let mut models = served::traffic::models(&self.node.store).unwrap();
        models.retain(|model| model.title() == title);
        assert_eq!(models.len(), 1, "{models:?}");
        models.remove(0)
    }

    fn sample(&self, title: &str) -> Sample {
        sources::sample(&self.node.store, &self.model(title).id, 0..u64::MAX).unwrap()
    }

    fn codes(&self, title: &str) -> Vec<String> {
        self.sample(title)
            .warnings
            .into_iter()
            .map(|warning| warning.code)
            .collect()
    }

    fn stored(&self, title: &str) -> Vec<Prediction> {
        let id = self.model(title).id;
        served::view::first(&self.node.store, 1_000, |kept| {
            Ok((kept.release == id).then_some(()))
        })
        .unwrap()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn scores_are_matched_by_name_wherever_a_log_has_names() {
    let owner = Owner::new();
    let ranked = json!({ "labels": ["c", "a", "b"], "scores": [0.625, 0.25, 0.125] });
    let entries = json!([{ "label": "c", "score": 0.625 }, { "label": "a", "score": 0.25 }, { "label": "b", "score": 0.125 }]);
    // A row without names must not decide how the others are read.
    let rows = [
        json!({ "out": { "scores": [0.25, 0.125, 0.625] } }),
        json!({ "out": ranked }),
    ];
    owner
        .log("both", &rows, "classes=a,b,c scores=out.scores")
        .await
        .unwrap();
    assert!(owner.stored("both").iter().all(|kept| kept.answer == "c"));
    let cases = [
        (json!({ "out": ranked }), "out.scores"),
        (json!({ "out": [ranked, ranked] }), "out[*].scores"),
        (ranked.clone(), "scores"),
        (ranked, "scores prediction=labels[0]"),
        (json!({ "p": entries }), "p"),
        (json!({ "p": [entries] }), "p"),
        (json!({ "p": { "C": 0.625, "a": 0.25, "b": 0.125 } }), "p"),
        (json!({ "p": "{'c': 0.625, 'a': 0.25, 'b': 0.125}" }), "p"),
        (
            json!({ "probC": 0.625, "probA": 0.25, "probB": 0.125 }),
            "probC,probA,probB",
        ),
    ];
    for (at, (row, columns)) in cases.into_iter().enumerate() {
        let name = format!("m{at}");
        owner
            .log(&name, &[row], &format!("classes=a,b,c scores={columns}"))
            .await
            .unwrap();
        assert_eq!(
            owner.stored(&name)[0].probabilities,
            [0.25, 0.125, 0.625],
            "{name}"
        );
        assert!(!owner.sample(&name).scores_by_position, "{name}");
    }
    owner
        .log(
            "unnamed",
            &[json!({ "x": 0.75, "y": 0.25 })],
            "classes=a,b scores=x,y",
        )
        .await
        .unwrap();
    owner
        .log("list", &[json!({ "p": [0.75, 0.25] })], "classes=a,b scores=p")
        .await
        .unwrap();
    for name in ["unnamed", "list"] {
        assert_eq!(owner.stored(name)[0].probabilities, [0.75, 0.25]);
        assert!(owner.sample(name).scores_by_position && owner.codes(name).is_empty());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_list_that_is_sorted_by_rank_is_refused() {
    let owner = Owner::new();
    for classes in [&["a", "b"][..], &["a", "b", "c"]] {
        let rows = Vec::from_iter((0..60).zip(classes.iter().cycle()).map(|(at, class)| {
            let top = 0.6 + f64::from(at) / 200.0;
            let scores = [top, 1.0 - top, 0.0];
            json!({ "top": class, "p": scores[..classes.len()] })
        }));
        let options = format!("classes={} scores=p prediction=top", classes.join(","));
        let why = owner.log("m", &rows, &options).await.unwrap_err();
        assert!(why.contains("sorted by rank"), "{why}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_log_of_two_models_is_refused_and_can_be_split() {
    let owner = Owner::new();
    for column in [
        "served_entity_id",
        "ce-inferenceservicename",
        "Model Version",
        "model",
    ] {
        let rows = ["a", "b"].map(|model| json!({ "p": 0.5, column: model }));
        assert!(
            owner
                .log("m", &rows, "scores=p")
                .await
                .unwrap_err()
                .contains(column)
        );
    }
    let nested = [1, 2].map(|version| json!({ "out": { "p": 0.5, "model_version": version } }));
    let why = owner.log("m", &nested, "scores=out.p").await.unwrap_err();
    assert!(why.contains("--where out.model_version=1"), "{why}");

    let rows = ["a", "b", "b"].map(|model| json!({ "p": 0.5, "variant": model }));
    owner.log("m@a", &rows, "scores=p variant=a").await.unwrap();
    let why = owner.log("m@a", &rows, "scores=p variant=b").await.unwrap_err();
    assert!(why.contains("earlier logs named 'a'"), "{why}");
    owner.log("m@b", &rows, "scores=p variant=b").await.unwrap();
    assert_eq!(owner.stored("m@b").len(), 2);
    assert_eq!(owner.sample("m@b").answered_by.as_deref(), Some("b"));

    owner
        .log("m@a", &rows, "scores=p variant=b replace")
        .await
        .unwrap();
    assert_eq!(owner.codes("m@a"), ["mixed-models"]);
    owner
        .log("m@a", &rows, "scores=p one-model replace")
        .await
        .unwrap();
    assert!(owner.codes("m@a").is_empty());
    let cars = Vec::from_iter((0..20).map(|model| json!({ "p": 0.4, "model": model })));
    owner.log("cars", &cars, "scores=p").await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn unequal_weights_are_refused_within_a_log_and_between_logs() {
    let owner = Owner::new();
    let rows = [1, 20].map(|weight| json!({ "id": weight, "p": 0.5, "sample_weight": weight }));
    assert!(
        owner
            .log("one", &rows, "scores=p")
            .await
            .unwrap_err()
            .ends_with("--weight none")
    );
    owner.log("one", &rows, "scores=p no-weight").await.unwrap();
    assert!(owner.sample("one").notes[0].contains("are ignored"));
    let later = sources::sample(&owner.node.store, &owner.model("one").id, now_ms()..u64::MAX);
    assert_eq!(later.unwrap(), Sample::default());

    owner.log("two", &rows[1..], "scores=p").await.unwrap();
    assert!(owner.codes("two").is_empty());
    for other in [rows[0].clone(), json!({ "p": 0.5 })] {
        let why = owner.log("two", &[other], "scores=p").await.unwrap_err();
        assert!(why.contains("is 1 in this log and 20 in an earlier one"), "{why}");
    }
    owner.log("two", &rows[..1], "scores=p no-weight").await.unwrap();
    assert_eq!(owner.codes("two"), ["sampled-log"]);
    let parcels = [1, 20].map(|weight| json!({ "p": 0.5, "weight": weight }));
    owner.log("parcels", &parcels, "scores=p").await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn the_header_names_the_persons() {
    let owner = Owner::new();
    let rows = |column: &str| ["c1", "c1", "c2"].map(|person| json!({ "p": 0.25, column: person }));
    let persons = |name| {
        std::collections::BTreeSet::from_iter(owner.stored(name).iter().filter_map(|kept| kept.person)).len()
    };
    owner.log("named", &rows("CustomerID"), "scores=p").await.unwrap();
    owner
        .log("none", &rows("CustomerID"), "scores=p no-person")
        .await
        .unwrap();
    owner.log("other", &rows("order_id"), "scores=p").await.unwrap();
    assert_eq!(["named", "none", "other"].map(persons), [2, 0, 0]);
    let why = owner.log("bare", &rows("student"), "scores=p").await.unwrap_err();
    assert!(why.ends_with("--person student"), "{why}");
}

#[tokio::test(flavor = "multi_thread")]
async fn doubtful_codes_and_probabilities_are_refused_before_anything_is_stored() {
    let owner = Owner::new();
    let mut sparse = vec![json!({ "guess": "cat", "label": null }); 10];
    sparse.extend([0, 1].map(|code| json!({ "guess": "cat", "label": code })));
    let why = owner
        .log("m", &sparse, "classes=cat,dog prediction=guess label=label")
        .await;
    assert!(why.unwrap_err().contains("`--label-map 0=cat,1=dog`"));

    let confident = vec![json!({ "p": 0.75 }); 20];
    assert!(
        owner
            .log("m", &confident, "scores=p")
            .await
            .unwrap_err()
            .ends_with("--positive 1")
    );

    // The second class, and with it the contradiction, comes only after the first batch.
    let mut late = vec![json!({ "top": "a", "p": [0.25, 0.75] }); BATCH_ROWS];
    late.extend(vec![json!({ "top": "b", "p": [0.75, 0.25] }); 10]);
    let why = owner.log("m", &late, "classes=a,b scores=p prediction=top").await;
    assert!(why.unwrap_err().contains("in another order"));
    assert!(served::traffic::models(&owner.node.store).unwrap().is_empty());
    owner.log("m", &confident, "scores=p positive=1").await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_wrong_positive_class_is_replaced_and_the_labels_stay() {
    for (wrong, classes) in [
        ("", ["not fraud", "fraud"]),
        ("classes=fraud,legit", ["legit", "fraud"]),
    ] {
        let owner = Owner::new();
        let rows = [json!({ "p": 0.75 })];
        owner
            .log("m", &rows, &format!("scores=p positive=legit {wrong}"))
            .await
            .unwrap();
        owner.import(0, &[["0", "legit"]]).await;
        owner
            .log("m", &rows, "scores=p positive=fraud replace")
            .await
            .unwrap();
        assert_eq!(owner.model("m").labels, classes);
        assert_eq!(owner.model("m").positive.as_deref(), Some("fraud"));
        let kept = owner.stored("m").remove(0);
        assert_eq!(kept.answer, "fraud");
        assert_eq!(kept.label(), Some(classes[0]));
        assert_eq!(owner.codes("m"), ["labels-of-other-classes"]);
        owner.import(1, &[["0", "legit"]]).await;
        assert!(owner.codes("m").is_empty());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn conflicting_and_unmatched_labels_are_remembered_until_they_are_settled() {
    let owner = Owner::new();
    let rows = vec![json!({ "p": 0.75 }); 3];
    owner.log("m", &rows[..2], "scores=p").await.unwrap();
    for seconds in 0..2 {
        owner
            .import(seconds, &[["0", "1"], ["0", "0"], ["01", "1"], ["2", "1"]])
            .await;
        assert_eq!(owner.codes("m"), ["conflicting-labels"]);
        assert_eq!(owner.sample("m").unmatched_labels, 2);
    }
    owner.log("m", &rows, "scores=p").await.unwrap();
    assert_eq!(owner.sample("m").unmatched_labels, 1);
    owner.import(2, &[["0", "1"]]).await;
    assert_eq!(owner.sample("m").unmatched_labels, 1);
    owner.import(3, &[["1", "1"]]).await;
    assert_eq!(owner.sample("m").unmatched_labels, 0);
    assert!(owner.codes("m").is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_logged_label_is_replaced_only_by_another() {
    let owner = Owner::new();
    let rows = [json!({ "p": 0.75, "wrong": 0, "right": 1 })];
    for (options, label) in [
        ("label=wrong", "0"),
        ("replace", "0"),
        ("replace label=right", "1"),
    ] {
        owner
            .log("m", &rows, &format!("scores=p {options}"))
            .await
            .unwrap();
        assert_eq!(owner.stored("m")[0].label(), Some(label));
    }
}
