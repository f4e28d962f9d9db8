//! Blocks give the results and the errors that records give.

use fieldmark_node_data::ReadOptions;
use fieldmark_prediction::{DatasetSchema, Signature};
use fieldmark_protocol::manifest::{Input, Manifest, Output};
use fieldmark_results::{Evaluated, MetricOptions};
use fieldmark_serving::{Backend, Doing, Failure, Instance, Model, PoolOptions, Refusal, Servable};
use fieldmark_supervisor::RunnerStatus;
use fieldmark_tensors::Arena;

use super::*;
use crate::reading::CHUNK;
use crate::{Entrant, Observer, Run, SiteColumn, block_on, compare, data};

/// Returns its first input, with NaN in place of 99, plus a hash of each row of the other inputs.
#[derive(Debug)]
struct Identity;

impl Backend for Identity {
    fn start(&self, _: Option<Arena>) -> Doing<'_, Result<Box<dyn Instance>, Failure>> {
        Box::pin(async { Ok(Box::new(Self) as Box<dyn Instance>) })
    }
}

impl Instance for Identity {
    #[expect(clippy::cast_possible_truncation, reason = "outputs have single precision")]
    fn ask(&self, inputs: Vec<Tensor>) -> Doing<'_, Result<Vec<Tensor>, Refusal>> {
        let output = |number: f64| if number == 99.0 { f32::NAN } else { number as f32 };
        let mut values = Vec::from_iter(inputs[0].numbers().into_iter().map(output));
        for input in &inputs[1..] {
            let numbers = input
                .datatype
                .width()
                .map(|_| input.numbers())
                .unwrap_or_default();
            let cells = numbers.iter().map(|number| number.to_string().into_bytes());
            let cells = Vec::from_iter(cells.chain(input.text_elements().iter().map(|text| text.to_vec())));
            let width = cells.len() / values.len();
            for (value, row) in values.iter_mut().zip(cells.chunks(width)) {
                *value += f32::from(blake3::hash(&row.join(&0)).as_bytes()[0]);
            }
        }
        Box::pin(async move { Ok(vec![Tensor::fp32("y", inputs[0].shape.clone(), &values)]) })
    }

    fn status(&self) -> RunnerStatus {
        RunnerStatus::default()
    }

    fn close(&self) -> Doing<'_, ()> {
        Box::pin(async {})
    }
}

fn model(datatype: &str, columns: &[&str], labels: &[&str], role: &str) -> Signature {
    let manifest = format!(
        "[model]\nname = '{}'\nversion = '1.0.0'\nruntime = 'python'\nartifact = 'predict.py'\nlabels = {labels:?}\n\
         [[input]]\nname = 'x'\ndatatype = '{datatype}'\nshape = [-1, {1}]\ncolumns = {columns:?}\n\
         [[output]]\nname = 'y'\ndatatype = 'FP32'\nshape = [-1, {1}]\n{role}",
        columns.concat(),
        columns.len()
    );
    Signature::of(&Manifest::parse(&manifest).unwrap())
}

async fn load(signature: &Signature) -> Entrant {
    let servable = Servable {
        name: signature.title.clone(),
        version: "1".into(),
        platform: "test".into(),
        inputs: signature.inputs.iter().map(Input::spec).collect(),
        outputs: signature.outputs.iter().map(Output::spec).collect(),
        labels: Vec::new(),
        backend: Arc::new(Identity),
        options: PoolOptions::patient(),
        observer: None,
        recorder: None,
        pipeline: None,
    };
    Entrant {
        release: None,
        signature: Arc::new(signature.clone()),
        model: Model::load(servable).await.unwrap(),
        reference: None,
        digest: None,
    }
}

/// The result and the saved records, without their times.
async fn evaluated(
    models: &[Signature],
    file: DatasetFile,
    run: &Run,
) -> Result<(Evaluated, Vec<Scored>), String> {
    let entrants = futures::future::join_all(models.iter().map(load)).await;
    let mut records = Vec::new();
    let mut sink = |mut record: Scored| {
        record
            .answers
            .iter_mut()
            .flatten()
            .for_each(|answer| answer.seconds = None);
        records.push(record);
        Ok(())
    };
    let unsaved = compare(&entrants, ("table", file.again().unwrap()), run, &|_| (), None).await;
    let found = compare(&entrants, ("table", file), run, &|_| (), Some(&mut sink)).await;
    assert_eq!(format!("{unsaved:?}"), format!("{found:?}"));
    Ok((found.map_err(|error| error.message)?, records))
}

/// Evaluates a table in blocks and, with models of a fixed batch size, by records. Returns what both give. A column `site` has the sites.
fn both_ways(table: &str, models: &[&Signature], run: &Run) -> Result<Evaluated, String> {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("table.csv");
    std::fs::write(&path, table).unwrap();
    let options = ReadOptions {
        person: table.starts_with("user").then(|| "user".into()),
        ..ReadOptions::default()
    };
    let (file, _) = data::found(path.to_str().unwrap(), options, models).unwrap();
    let run = &Run {
        site: SiteColumn::find("site", ("table", &file), models).ok(),
        ..run.clone()
    };
    let snapshot = file.write_snapshot(&folder.path().join("snapshot")).unwrap();
    let free = Vec::from_iter(models.iter().copied().cloned());
    let mut fixed = free.clone();
    for model in &mut fixed {
        model.inputs.iter_mut().for_each(|input| input.shape[0] = 500);
    }
    let [by_records, in_blocks, of_snapshot] = block_on(Box::pin(async {
        for (signatures, takes_blocks) in [(&free, true), (&fixed, false)] {
            let entrants = futures::future::join_all(signatures.iter().map(load)).await;
            let (fits, observer) =
                Observer::fit(&Vec::from_iter(signatures), ("table", &file), &run.metrics).unwrap();
            let candidates = Vec::from_iter(
                fits.into_iter()
                    .map(|fit| Candidate::new(fit, entrants[0].model.clone())),
            );
            let scoring = Scoring::new(&entrants, &candidates, observer.as_ref(), &file, run).unwrap();
            assert_eq!(Blocks::new(&scoring, &file).is_some(), takes_blocks);
        }
        [
            evaluated(&fixed, file.again().unwrap().without_copy(), run).await,
            evaluated(&free, file, run).await,
            evaluated(&free, snapshot, run).await,
        ]
    }))
    .unwrap();
    assert_eq!(format!("{in_blocks:?}"), format!("{by_records:?}"));
    assert_eq!(format!("{of_snapshot:?}"), format!("{by_records:?}"));
    in_blocks.map(|(found, _)| found)
}

#[test]
fn sites_groups_and_unlabelled_rows_give_what_records_give() {
    let row = |at: usize| {
        let (site, group) = (["north", "NA", "south"][at % 3], ["x", "", "y", "y"][at % 4]);
        format!(
            "{site},{group},{},0.{},0.{}\n",
            ["yes", "no", "no", "", "yes"][at % 5],
            at % 7,
            at % 11
        )
    };
    let rows = format!("site,group,label,a,b\n{}", String::from_iter((0..600).map(row)));
    let classifier = model("FP32", &["a", "b"], &["no", "yes"], "role = 'logits'");
    let found = both_ways(&rows, &[&classifier], &Run::default()).unwrap();
    assert_eq!(found.records, 480);
    assert!(format!("{found:?}").contains("south"));
}

/// More rows than one block has. The first column has `keys` different values.
fn table(first: &str, keys: usize, labels: [&str; 2]) -> String {
    let row = |at: usize| {
        let label = labels[usize::from(at % 7 < 3)];
        format!(
            "k{},{label},0.{}1,0.{}2,0.{}3\n",
            at % keys,
            at % 7,
            at % 5,
            at % 3
        )
    };
    format!(
        "{first},label,a,b,c\n{}",
        String::from_iter((0..CHUNK + 100).map(row))
    )
}

#[test]
fn classifiers_get_the_same_metrics_and_findings() {
    let whole = model(
        "FP32",
        &["a", "b", "c"],
        &["yes", "no", "maybe"],
        "role = 'logits'",
    );
    let reordered = model("FP64", &["c", "a"], &["No", "Yes"], "role = 'decision-values'");
    let without_scores = model("FP32", &["b", "a"], &["no", "yes"], "");
    let rows = table("id", usize::MAX, ["yes", "no"]);
    let found = both_ways(&rows, &[&whole, &without_scores], &Run::default()).unwrap();
    assert!(
        found.models[0]
            .findings
            .iter()
            .any(|found| found.condition.contains("'b'"))
    );
    let run = Run {
        metrics: MetricOptions {
            metric: Some("auroc".into()),
            positive: Some("no".into()),
            ..MetricOptions::default()
        },
        selection: Selection::limited(Some(1_000), CHUNK + 100),
        ..Run::default()
    };
    let found = both_ways(&table("user", 53, ["yes", "no"]), &[&whole, &reordered], &run).unwrap();
    assert_eq!((found.records, found.persons), (1_000, Some(53)));
}

#[test]
fn regressors_get_the_same_errors() {
    let models = ["a", "c"].map(|column| model("FP32", &[column], &[], "role = 'value'"));
    let found = both_ways(
        &table("id", usize::MAX, ["0.45", "0.1"]),
        &models.each_ref(),
        &Run::default(),
    );
    assert_eq!(found.unwrap().records, CHUNK as u64 + 100);
}

#[test]
fn columns_that_are_not_inputs_are_tested_or_named() {
    let row = |at: usize| {
        let sex = ["female", "male", "male", ""][at % 4];
        let year = at / 600;
        let error = 1 + at % 7 + 10 * year + 20 * usize::from(sex == "female") + 9 * usize::from(at % 5 == 1);
        let part = at % 37;
        format!(
            "r{at},{},1,{sex},{year},{},{at},c{},{part},{}\n",
            40 + error,
            at % 5,
            at % 3,
            40 + error - part
        )
    };
    let header = "id,label,a,sex,year,attr.hour,instant,shop_id,casual,registered";
    let rows = format!("{header}\n{}", String::from_iter((0..1_200).map(row)));
    let found = both_ways(
        &rows,
        &[&model("FP32", &["a"], &[], "role = 'value'")],
        &Run::default(),
    )
    .unwrap();
    let model = &found.models[0];
    let conditions = Vec::from_iter(model.findings.iter().map(|own| own.condition.as_str()));
    for expected in [
        "rows with 'sex' = 'female'",
        "rows with 'year' = 1",
        "rows with 'hour' = 1",
    ] {
        assert!(conditions.contains(&expected), "{conditions:?}");
    }
    let untested = &model.tested.as_ref().unwrap().untested_columns;
    assert_eq!(untested, &["shop_id", "a", "instant", "casual", "registered"]);
}

/// A regressor with the input `a`, and a second one of these columns.
fn with_strings(name: &str, datatype: &str, columns: &[&str], categories: &str) -> Signature {
    let manifest = format!(
        "[model]\nname = '{name}'\nversion = '1.0.0'\nruntime = 'python'\nartifact = 'predict.py'\n\
         [[input]]\nname = 'a'\ndatatype = 'FP32'\nshape = [-1, 1]\n\
         [[input]]\nname = 'x'\ndatatype = '{datatype}'\nshape = [-1, {}]\ncolumns = {columns:?}\n\
         categories = {{ {categories} }}\n\
         [[output]]\nname = 'y'\ndatatype = 'FP32'\nshape = [-1, 1]\nrole = 'value'",
        columns.len()
    );
    let mut signature = Signature::of(&Manifest::parse(&manifest).unwrap());
    signature.strings.as_written = true;
    signature
}

#[test]
fn a_check_of_inputs_counts_the_failures_of_one_batch_and_the_unknown_words_of_all() {
    let row = |at: usize| {
        format!(
            "r{at},{},1,{}\n",
            100 + at,
            if at % 4_500 == 4_499 { "Ulm" } else { "Kiel" }
        )
    };
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("table.csv");
    let rows = String::from_iter((0..9_000).map(row));
    std::fs::write(&path, format!("id,label,a,city\n{rows}")).unwrap();
    for (datatype, failures) in [
        ("FP32", None),
        (
            "INT64",
            Some("m@1.0.0 fails on 2 of 9000 records; record 'r4499': "),
        ),
    ] {
        let model = with_strings("m", datatype, &["city"], "city = ['Kiel', 'Köln']");
        let (file, _) = data::found(path.to_str().unwrap(), ReadOptions::default(), &[&model]).unwrap();
        let (fits, _) = Observer::fit(&[&model], ("table", &file), &MetricOptions::default()).unwrap();
        assert!(file.has_batches());
        let warnings = crate::input_warnings(&fits, file, &[0; 32]);
        assert!(
            warnings[0].contains("for 2 of 9000 records: 'Ulm' (2)"),
            "{warnings:?}"
        );
        assert_eq!(warnings.len(), 1 + usize::from(failures.is_some()));
        assert!(
            failures.is_none_or(|start| warnings[1].starts_with(start)),
            "{warnings:?}"
        );
    }
}

#[test]
fn categories_reach_models_and_findings_as_they_do_from_records() {
    let row = |at: usize| {
        let city = ["Köln", "Kiel", "", "NA", "Ulm"][at % 5];
        let (code, flag) = (["01067", "1067", "7", ""][at % 4], ["yes", "no", "TRUE"][at % 3]);
        format!(
            "r{at},{},0.{},{city},v{},{code},{flag}\n",
            100 + at % 5 * 30,
            at % 7,
            at % 4_500
        )
    };
    let rows = format!(
        "id,label,a,city,visit,code,flag\n{}",
        String::from_iter((0..5_000).map(row))
    );
    let categories = "city = ['Kiel', 'Köln'], code = ['01067', '7']";
    let coded = with_strings("coded", "FP32", &["city", "a", "code", "flag"], categories);
    let strings = with_strings(
        "strings",
        "BYTES",
        &["code", "visit", "city"],
        &format!("{categories}, visit = ['v1']"),
    );
    let found = both_ways(&rows, &[&coded, &strings], &Run::default()).unwrap();
    let expected = "does not know the category in column 'code' for 1250 of 5000 records: '1067' (1250)";
    assert_eq!(
        found.notes.iter().filter(|note| note.contains(expected)).count(),
        2,
        "{:?}",
        found.notes
    );
    assert!(
        found.models[0]
            .findings
            .iter()
            .any(|found| found.condition.contains("'city'"))
    );
    let whole = with_strings("whole", "INT64", &["city"], "city = ['Kiel', 'Köln']");
    let error = both_ways(&rows, &[&whole], &Run::default()).unwrap_err();
    assert!(
        error.contains("record 'r2': ") && error.contains("city"),
        "{error}"
    );
}

#[test]
fn an_error_names_its_record() {
    let classifier = model("FP32", &["a", "b"], &["0", "1"], "role = 'logits'");
    for model in [classifier, model("FP32", &["b"], &[], "role = 'value'")] {
        for (cell, expected) in [
            ("99", "returned NaN for record 'second'"),
            ("1e300", "record 'second': "),
        ] {
            let table = format!("id,label,a,b\nfirst,0,1,2\nsecond,1,1,{cell}\n");
            let error = both_ways(&table, &[&model], &Run::default()).unwrap_err();
            assert!(error.contains(expected), "{error}");
        }
    }
}

/// Holds out the records of class `yes`.
#[derive(Debug)]
struct ByClass {
    is_same_dataset: bool,
}

impl crate::TrainingSplit for ByClass {
    fn was_trained_on(&self, _: &DatasetFile) -> bool {
        self.is_same_dataset
    }

    fn rule(&self, _: &DatasetSchema, _: &fieldmark_prediction::Preparation) -> crate::HeldOutRule {
        Box::new(|source| source.target.class() == Some("yes"))
    }
}

#[test]
fn a_trained_version_is_judged_only_on_held_out_records() {
    let classifier = model("FP32", &["a", "b"], &["no", "yes"], "role = 'logits'");
    let rows = table("id", usize::MAX, ["yes", "no"]);
    for (is_same_dataset, limit, expected) in [
        (true, None, rows.matches(",yes,").count()),
        (true, Some(500), 500),
        (false, None, CHUNK + 100),
    ] {
        let run = Run {
            lineages: vec![crate::Lineage {
                split: Some(Arc::new(ByClass { is_same_dataset })),
                ..crate::Lineage::default()
            }],
            selection: Selection::limited(limit, CHUNK + 100),
            ..Run::default()
        };
        let found = both_ways(&rows, &[&classifier], &run).unwrap();
        assert_eq!(found.records, expected as u64);
        assert_eq!(
            found.classes.get("no").is_some_and(|rows| *rows > 0),
            !is_same_dataset
        );
        assert!(found.notes.iter().any(|note| note.contains("trained")));
    }
}
