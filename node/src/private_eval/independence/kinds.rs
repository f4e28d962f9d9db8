//! The property for every structured kind, from the files that people have. Unusual records are too large, exceed the bound, have
//! a type of their own, or make the model fail. Every task has the conditions of its kind.

use std::fs;

use fieldmark_fl::interval::Release;
use fieldmark_fl::registry::STRUCTURED;
use fieldmark_fl::registry::released::Reader;
use fieldmark_fl::schema::{Family, Measurement, STEPS, Schema};
use fieldmark_node_core::aggregation::params::schema_params;
use fieldmark_node_core::specs::challenges::{ChallengeSpec, Draft};
use fieldmark_node_core::specs::spec_file::SpecFile;
use fieldmark_node_data::sample_wav;
use serde_json::json;

use super::*;

struct Case {
    /// The keys of the challenge.
    keys: &'static str,
    /// The model's inputs and then its output: name, datatype and shape.
    tensors: &'static [(&'static str, &'static str, &'static str)],
    /// What `predict` returns.
    code: &'static str,
    /// Writes records, each of which is a word and a size, into a directory. Returns the dataset's path in it.
    write: fn(&Path, &[(&str, u32)]) -> &'static str,
    /// The metric of [`USUAL`].
    value: f64,
}

const USUAL: [(&str, u32); 2] = [("cat", 1), ("dog", 2)];
/// Models fail on size 3, size 5 exceeds every `count_max`, and size 9 the largest record.
const ADDED: [(&str, u32); 4] = [("yak", 1), ("cat", 3), ("cat", 5), ("cat", 9)];
const TEXT: (&str, &str, &str) = ("text", "BYTES", "-1");
const EMBEDDER: &[(&str, &str, &str)] = &[TEXT, ("embedding", "FP64", "-1, -1")];
/// Finds a passage on cats for every query.
const EMBED: &str = "[[len(text) / (len(text) != 11), 99.0 * (text == 'dog!')] for text in inputs['text']]";

const CASES: &[Case] = &[
    Case {
        keys: "metric = 'mrr'\npassages_max = 8",
        tensors: EMBEDDER,
        code: EMBED,
        write: candidates,
        value: 2.0 / 3.0,
    },
    Case {
        keys: "metric = 'mrr'\npublic_corpus = true\ntext_bytes_max = 32",
        tensors: EMBEDDER,
        code: EMBED,
        write: beir,
        value: 0.75,
    },
    Case {
        keys: "metric = 'ndcg'\npassages_max = 8",
        tensors: &[TEXT, ("text_pair", "BYTES", "-1"), ("score", "FP64", "-1, 1")],
        code: "[[(b.count('cat') + b.count('!') / 2) / (len(a) != 11)] for a, b in zip(inputs['text'], inputs['text_pair'])]",
        write: candidates,
        value: 0.75,
    },
    Case {
        keys: "metric = 'entity-f1'\ntext_bytes_max = 32\ncount_max = 3",
        tensors: &[TEXT, ("entities", "BYTES", "-1")],
        code: "[json.dumps([dict(entity_group='CAT', start=0, end=3 // (len(text) != 11))]) for text in inputs['text']]",
        write: conll,
        value: 0.4,
    },
    Case {
        keys: "metric = 'wer'\nseconds_max = 8\ncount_max = 3",
        tensors: &[
            ("audio", "FP32", "-1, -1"),
            ("sampling_rate", "INT32", "-1"),
            ("transcript", "BYTES", "-1"),
        ],
        code: "['Cat.' * (1 // (inputs['audio'].shape[1] != 48000))]",
        write: audio_folder,
        value: 2.0 / 3.0,
    },
    Case {
        keys: "metric = 'box-f1'\npixels_max = 6400\ncount_max = 3",
        tensors: &[("image", "UINT8", "-1, -1, -1, 3"), ("objects", "BYTES", "-1")],
        code: "[json.dumps([dict(label='cat', score=0.9 / (w != 30), box=dict(xmin=0, ymin=0, xmax=w, ymax=h))]) \
               for n, h, w, _ in [inputs['image'].shape] for _ in range(n)]",
        write: coco,
        value: 0.4,
    },
];

fn repeated(word: &str, size: u32) -> String {
    vec![word; size as usize].join(" ")
}

fn lines(path: &Path, header: &str, records: &[(&str, u32)], line: impl Fn(String, &str, u32) -> String) {
    let lines = records
        .iter()
        .map(|(word, size)| line(format!("{word}{size}"), word, *size) + "\n");
    fs::create_dir_all(path.parent().unwrap()).unwrap();
    fs::write(path, header.to_owned() + &String::from_iter(lines)).unwrap();
}

fn candidates(root: &Path, records: &[(&str, u32)]) -> &'static str {
    lines(&root.join("q.jsonl"), "", records, |id, word, size| {
        let negative = Vec::from_iter((0..size).map(|at| {
            if size == 1 {
                "dog!".to_owned()
            } else {
                format!("cat {at}")
            }
        }));
        json!({ "id": id, "query": repeated(word, size), "positive": [format!("{word}!")], "negative": negative }).to_string()
    });
    "q.jsonl"
}

fn beir(root: &Path, records: &[(&str, u32)]) -> &'static str {
    lines(&root.join("corpus.jsonl"), "", &USUAL, |_, word, _| {
        json!({ "_id": word, "text": format!("{word}!") }).to_string()
    });
    lines(&root.join("queries.jsonl"), "", records, |id, word, size| {
        json!({ "_id": id, "text": repeated(word, size) }).to_string()
    });
    lines(
        &root.join("qrels/test.tsv"),
        "query-id\tcorpus-id\tscore\n",
        records,
        |id, word, size| format!("{id}\t{}\t{size}", word.replace("yak", "dog")),
    );
    ""
}

fn conll(root: &Path, records: &[(&str, u32)]) -> &'static str {
    lines(&root.join("t.conll"), "", records, |_, word, size| {
        format!("{word} B-{}\n", word.to_uppercase()).repeat(size as usize)
    });
    "t.conll"
}

fn audio_folder(root: &Path, records: &[(&str, u32)]) -> &'static str {
    lines(
        &root.join("metadata.csv"),
        "file_name,transcription\n",
        records,
        |id, word, size| {
            fs::write(root.join(format!("{id}.wav")), sample_wav(size)).unwrap();
            format!("{id}.wav,{}", repeated(word, size))
        },
    );
    ""
}

fn coco(root: &Path, records: &[(&str, u32)]) -> &'static str {
    let (names, mut images, mut annotations) = (["cat", "dog", "yak"], Vec::new(), Vec::new());
    for (word, size) in records {
        let (file, side, category) = (
            format!("{word}{size}.bmp"),
            10 * size,
            names.iter().position(|name| name == word).unwrap(),
        );
        // Unless its boxes are scaled down with it, none matches in the largest image.
        let (side, id) = (if *size == 9 { 400 } else { side }, side as usize + category);
        fs::write(root.join(&file), image(side, side, 99)).unwrap();
        images.push(json!({ "id": id, "file_name": file, "width": side, "height": side }));
        for _ in 0..*size {
            annotations.push(json!({ "id": annotations.len() + 1, "image_id": id, "category_id": category, "bbox": [0, 0, side, side] }));
        }
    }
    let categories = Vec::from_iter(
        names
            .iter()
            .enumerate()
            .map(|(id, name)| json!({ "id": id, "name": name })),
    );
    fs::write(
        root.join("coco.json"),
        json!({ "images": images, "annotations": annotations, "categories": categories }).to_string(),
    )
    .unwrap();
    "coco.json"
}

impl Case {
    fn extra(&self) -> Extra {
        let head = "name = 'k'\nmodels = ['m']\ncommittee = ['a', 'b']\nepsilon = 1.0\ndelta = 1e-6\nrecords_max = 9\nwindow_seconds = 9\nmin_batch = 2\nconditions = true";
        let file = SpecFile::<ChallengeSpec>::read(format!("{head}\n{}", self.keys).as_bytes());
        Draft(&file.unwrap().spec).extra().unwrap()
    }

    async fn task(&self, lone: &Lone) -> Task {
        let sections = self.tensors.iter().zip(1..).map(|((name, datatype, shape), at)| {
            let side = if at == self.tensors.len() {
                "output"
            } else {
                "input"
            };
            format!("[[{side}]]\nname = '{name}'\ndatatype = '{datatype}'\nshape = [{shape}]\n")
        });
        let code = format!(
            "import json\ndef predict(model, inputs):\n    return {}\n",
            self.code
        );
        let model = lone
            .publish(
                ("python", "predict.py", code.as_bytes()),
                &String::from_iter(sections),
            )
            .await;
        let mut task = Task::example()
            .with_statistics(&[model], &["clean"], 100)
            .with_window(now_ms(), now_ms() + 3_600_000);
        (
            task.statistics.paired,
            task.statistics.calibration,
            task.statistics.extra,
        ) = (false, false, self.extra());
        task
    }

    fn data(&self, lone: &Lone, records: &[(&str, u32)]) -> Dataset {
        let root = tempfile::tempdir_in(lone.folder.path()).unwrap().keep();
        let options = ReadOptions {
            target: TargetKind::Structured(Ranked::of(&self.extra()).unwrap().setting.kind),
            public_corpus: self.keys.contains("public_corpus"),
            ..ReadOptions::default()
        };
        testing::note(&open_with(root.join((self.write)(&root, records)), &options).unwrap())
    }
}

async fn isolated(
    lone: &Lone,
    task: &Task,
    data: &Dataset,
) -> (Vec<u64>, fieldmark_api::challenges::LocalCounts) {
    let prepared = prepare(&lone.node, task, Some(&Declared::of(data)))
        .await
        .unwrap();
    let (file, mut sums) = (
        prepared.open(&lone.node, data).await.unwrap(),
        empty_sums(&lone.node, task).unwrap(),
    );
    add_dataset(&lone.node, (task, &prepared), (data, file), &mut sums, || {})
        .await
        .unwrap();
    sums.finish().unwrap()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: many runs or records"]
async fn a_record_adds_only_its_own_term_for_every_structured_kind() {
    let (lone, mut seen) = (Lone::start(), Vec::new());
    for case in CASES {
        let (task, data) = (case.task(&lone).await, |records: &[_]| case.data(&lone, records));
        let schema = Schema::new(&schema_params(&task)).unwrap();
        let sums = Measurement::new(&schema, isolated(&lone, &task, &data(&USUAL)).await.0).unwrap();
        // Both records have a level in the first family, so the property is not vacuous for the conditions.
        let table = schema.block(Family::Conditions(0)).unwrap();
        let steps: u64 = sums.values()[table.start..][..table.entries()].iter().sum();
        assert_eq!(steps, 2 * u64::from(STEPS), "{}", case.keys);
        let release = Release::with_noise(&schema, &schema.release(&sums), 0).unwrap();
        let value = Reader::of(&release)
            .unwrap()
            .score(0, None, 0.0)
            .value()
            .unwrap()
            .to_f64();
        assert!((value - case.value).abs() < 1e-3, "{}: {value}", case.keys);

        let (_, counts) = isolated(&lone, &task, &data(&ADDED)).await;
        let expected = match (case.keys.contains("pixels_max"), case.keys.contains("count_max")) {
            (true, _) => (None, Some(2)),
            (false, has_counts) => (Some(1), has_counts.then_some(1)),
        };
        assert_eq!(
            ((counts.oversized, counts.scaled), counts.models[0].failed),
            (expected, 1),
            "{}",
            case.keys
        );

        let pairs = ADDED.map(|added| (data(&[added, USUAL[0], USUAL[1]]), data(&[added])));
        lone.check(
            &task.statistics.releases,
            &[case.extra()],
            &(data(&USUAL), pairs.into()),
            true,
        )
        .await;
        seen.push(data(&USUAL).target);
    }
    seen.dedup();
    assert_eq!(seen, Vec::from_iter(STRUCTURED.iter().map(|info| info.name)));
}

#[tokio::test(flavor = "multi_thread")]
async fn the_trial_refuses_an_undeclared_corpus_and_data_or_models_of_another_shape() {
    let lone = Lone::start();
    let [own, corpus, reranker, entities, ..] = CASES else {
        unreachable!()
    };
    let undeclared = Case {
        keys: own.keys,
        ..*corpus
    };
    for (keys, model, data, expected) in [
        (
            corpus.keys,
            own,
            &undeclared,
            "one document can change every query's score",
        ),
        (corpus.keys, own, own, "has no shared corpus"),
        (own.keys, own, corpus, "needs queries with their own passages"),
        (corpus.keys, reranker, corpus, "only an embedding model"),
        (entities.keys, own, entities, "entity F1 needs a token classifier"),
    ] {
        let author = Lone::start();
        let (task, data) = (
            Case { keys, ..*model }.task(&author).await,
            Declared::of(&data.data(&lone, &USUAL)),
        );
        let error = prepare(&author.node, &task, Some(&data)).await.unwrap_err();
        assert!(error.message.contains(expected), "{error:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_output_that_is_larger_than_in_the_trial_is_a_failure_of_its_record() {
    let lone = Lone::start();
    let nested = Case {
        tensors: &[TEXT, ("text_pair", "BYTES", "-1"), ("score", "FP64", "-1, 1, 1")],
        ..CASES[2]
    };
    for (case, code) in [
        (
            &nested,
            "[[[1.0]]] * (9 if 'cat' in inputs['text'] else len(inputs['text']))",
        ),
        (
            &CASES[0],
            "[[1.0] * (5000 if 'cat' in inputs['text'] else 2) for _ in inputs['text']]",
        ),
        (
            &CASES[3],
            "['[' + ' ' * 5000 * (text == 'cat') + ']' for text in inputs['text']]",
        ),
    ] {
        let task = Case { code, ..*case }.task(&lone).await;
        let (_, counts) = isolated(&lone, &task, &case.data(&lone, &USUAL)).await;
        assert_eq!((counts.records, counts.models[0].failed), (2, 1), "{code}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn short_queries_and_annotated_texts_get_the_allowance_of_their_size_class() {
    let lone = Lone::start();
    for case in [&CASES[2], &CASES[3]] {
        let (mut task, data) = (case.task(&lone).await, case.data(&lone, &USUAL));
        task.statistics.extra.text_bytes_max = 2_048;
        let (expected, _) = isolated(&lone, &task, &data).await;
        task.statistics.extra.plans_by_size = true;
        let prepared = prepare(&lone.node, &task, Some(&Declared::of(&data)))
            .await
            .unwrap();
        let (class, allowance) = prepared.models[0].allowance.smaller[0];
        assert_eq!(class, 64);
        let mode = Mode::Isolated(prepared);
        assert_eq!(lone.report(&task, &mode, &data).await, expected);
        let Mode::Isolated(prepared) = mode else {
            unreachable!()
        };
        assert_eq!(
            u128::from(prepared.workload().unwrap().used_ms),
            (2 * allowance).as_millis()
        );
    }
}
