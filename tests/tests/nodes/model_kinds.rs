//! Tiny random Transformers models take each structured kind to a leaderboard of two companies, one in each mode.
//!
//! What this guards: a report or a leaderboard that differs from `evaluate`; a model that fails in a fork; a corpus that is used
//! without its owner's declaration.

mod support;

use std::fs;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use fieldmark_fl::interval::{Release, field_score};
use fieldmark_fl::schema::{EntryKind, Measurement, OutputTable, Schema};
use fieldmark_node_core::aggregation::params::schema_params;
use fieldmark_node_data::sample_wav;
use fieldmark_protocol::task::Task;
use fieldmark_tests::{COMPANIES, Consortium, Programs, tiny_models, until, with_transformers};
use serde_json::{Value, json};

use crate::modes::relay::joined;
use crate::modes::{at, mentions, refused};

const RECORDS: usize = 40;
const WORDS: [&str; 8] = ["ada", "berlin", "film", "good", "bad", "not", "and", "the"];
/// What the tiny speech model makes of the sample recording.
const HEARD: &str = "eldaawaaaafa";
const IMAGE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/fixtures/web/pictures/plain.bmp");

/// A model of `tiny_hub.py`, the keys of its challenge, the metric that follows from it, and its dataset.
const CASES: [[&str; 4]; 4] = [
    ["sentences", "public_corpus = true", "ndcg-10", "beir"],
    [
        "ner",
        "text_bytes_max = 64\ncount_max = 4\nconditions = true",
        "entity-f1",
        "tags.conll",
    ],
    ["speech", "seconds_max = 1\ncount_max = 8", "wer", "calls"],
    [
        "detection",
        "pixels_max = 10000\ncount_max = 8",
        "box-f1",
        "coco/coco.json",
    ],
];

#[test]
#[ignore = "slow: downloads Python packages"]
fn every_kind_reaches_a_leaderboard_in_both_modes_with_the_score_of_evaluate() -> Result<()> {
    let Some(programs) = with_transformers(&Programs::beside_this_test()?) else {
        return Ok(());
    };
    let (network, [isolated, _]) = (Consortium::with_programs(&programs, &COMPANIES)?, COMPANIES);
    let hub = network.path("hub");
    tiny_models(&programs, &hub, &CASES.map(|[model, ..]| model))?;
    write_datasets(&network.path(""))?;
    for case @ [model, keys, _, path] in CASES {
        network.publish(model, &hub.join(model))?;
        network.draft(
            model,
            &format!("models = ['{model}']\nrecords_max = {RECORDS}\nwindow_seconds = 600\n{keys}"),
        )?;
        let file = network.path(&format!("{model}.toml"));
        fs::write(
            &file,
            fs::read_to_string(&file)?.replace("epsilon = 1.0", "epsilon = 8.0"),
        )?;
        network.create_drafted(model)?;
        let (unfit, reason, option) = match path {
            "beir" => (path, "--public-corpus", " --public-corpus"),
            _ => ("sentences", "has labels of type retrieval", ""),
        };
        refused(
            &network,
            isolated,
            &format!("challenge join {model} --dataset {unfit}"),
            &[reason],
        )?;
        for company in COMPANIES {
            network.ask(
                company,
                &format!("data add {path} --name {model} --budget 20{option}"),
            )?;
        }
        compare(&network, case).context(model)?;
        if !option.is_empty() {
            mentions(
                &network.run(isolated, "audit")?,
                &["its corpus is declared public"],
            )?;
        }
    }
    Ok(())
}

/// Both companies report on the same records.
fn compare(network: &Consortium, [model, _, metric, path]: [&str; 4]) -> Result<()> {
    let ([isolated, trusted], join) = (COMPANIES, format!("challenge join {model} --dataset {model}"));
    network.ask(isolated, &join)?;
    let (sums, _) = joined(network, trusted, &format!("{join} --trust-models"))?;
    let number = |value: &Value, pointer| {
        at(value, pointer)?
            .as_f64()
            .with_context(|| format!("{pointer} of {value}"))
    };
    let evaluated = network.ask(trusted, &format!("evaluate {model} --dataset {path}"))?;
    let local = number(&evaluated, "/models/0/overall/value")?;
    let shown = until("the isolated report", Duration::from_secs(600), || {
        let shown = network.ask(isolated, &format!("challenge show {model}"))?;
        Ok(
            (at(&shown, "/phase")? != "open" || at(&shown, "/contribution/state")? == "failed")
                .then_some(shown),
        )
    })?;
    let counts = json!({ "records": RECORDS, "truncated": 0, "models": [{ "model": format!("{model}@1.0.0"), "failed": 0 }] });
    ensure!(
        at(&shown, "/contribution/counts")? == &counts && sums.counts == counts,
        "{shown} {sums:?}"
    );

    let task = Task::decode(&hex::decode(
        at(&shown, "/task_payload")?.as_str().unwrap_or_default(),
    )?)?;
    let schema = Schema::new(&schema_params(&task))?;
    let exact = Release::with_noise(
        &schema,
        &schema.release(&Measurement::new(&schema, sums.values)?),
        0,
    )?;
    if model == "ner" {
        compare_types(&task, &exact, &evaluated)?;
    }
    let exact = field_score(&exact, 0).value().context("no score")?.to_f64();
    ensure!(
        local > 0.0 && (exact - local).abs() < 1e-3,
        "evaluate has {local}, the report {exact}"
    );

    let board = network.board(model)?;
    let [score, low, high] = ["/models/0/score", "/models/0/noise_lo", "/models/0/noise_hi"]
        .map(|pointer| number(&board, pointer));
    // About six standard deviations of the noise.
    let (score, low, high) = (score?, low?, high?);
    ensure!(
        (score - local).abs() <= 3.0 * (high - score).max(score - low),
        "evaluate has {local}: {board}"
    );
    ensure!(
        at(&board, "/contributors")? == 2 && at(&board, "/metric")? == metric,
        "{board}"
    );
    ensure!(
        at(&board, "/models/0/calibration_gap")?.is_null() && !board.to_string().contains("accuracy"),
        "{board}"
    );
    Ok(())
}

/// The task tests the model's own entity types, and the report has the recalls of `evaluate`.
fn compare_types(task: &Task, exact: &Release, evaluated: &Value) -> Result<()> {
    let types = &task.statistics.extra.conditions.entity_types;
    let count = |cell| {
        let (table, model) = (OutputTable::Entities, 0);
        let sum = exact.count(EntryKind::Output { table, model, cell });
        sum.map(|sum| sum.value).context("no cell")
    };
    for name in ["LOC", "PER"] {
        let cell = 2 * u16::try_from(types.iter().position(|own| own == name).context("no type")?)?;
        let recall = count(cell)? / (count(cell)? + count(cell + 1)?);
        let local = at(
            evaluated,
            &format!("/models/0/breakdown/types/{name}/metrics/recall"),
        )?
        .as_f64();
        ensure!(
            local.is_some_and(|local| (local - recall).abs() < 1e-3),
            "{name}: {recall}, {local:?}"
        );
    }
    Ok(())
}

fn write_datasets(root: &Path) -> Result<()> {
    ["beir/qrels", "calls", "coco"]
        .iter()
        .try_for_each(|name| fs::create_dir_all(root.join(name)))?;
    let pairs = WORDS
        .into_iter()
        .flat_map(|one| WORDS.map(|other| (one, other)))
        .take(RECORDS)
        .enumerate();
    let write = |name: &str, header: &str, line: &dyn Fn(usize, &str, &str) -> String| {
        let lines = pairs
            .clone()
            .map(|(at, (one, other))| line(at, one, other) + "\n");
        fs::write(root.join(name), header.to_owned() + &String::from_iter(lines))
    };
    write("beir/corpus.jsonl", "", &|at, a, b| {
        json!({ "_id": format!("p{at}"), "text": format!("{a} {b} is") }).to_string()
    })?;
    write("beir/queries.jsonl", "", &|at, a, b| {
        json!({ "_id": format!("q{at}"), "text": format!("{a} {b}") }).to_string()
    })?;
    write(
        "beir/qrels/test.tsv",
        "query-id\tcorpus-id\tscore\n",
        &|at, _, _| format!("q{at}\tp{at}\t1"),
    )?;
    write("tags.conll", "", &|_, a, b| format!("{a} B-PER\n{b} B-LOC\n"))?;
    write("calls/metadata.csv", "file_name,transcription\n", &|at, a, b| {
        format!("{at}.wav,{HEARD} {a} {b}")
    })?;
    let (mut images, mut annotations) = (Vec::new(), Vec::new());
    for at in 1..=RECORDS {
        fs::write(root.join(format!("calls/{}.wav", at - 1)), sample_wav(1))?;
        fs::copy(IMAGE, root.join(format!("coco/{at}.bmp")))?;
        images.push(json!({ "id": at, "file_name": format!("{at}.bmp"), "width": 23, "height": 14 }));
        annotations.push(json!({ "id": at, "image_id": at, "category_id": at % 2, "bbox": [7, 3, 10, 11] }));
    }
    let categories = json!([{ "id": 0, "name": "cat" }, { "id": 1, "name": "dog" }]);
    let coco = json!({ "images": images, "annotations": annotations, "categories": categories });
    Ok(fs::write(root.join("coco/coco.json"), coco.to_string())?)
}
