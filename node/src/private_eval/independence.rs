//! A property test of the real path from a dataset's file to a report, in both modes: without noise,
//! report(D + r) − report(D) = report({r}), and the trial, which alone decides whether and when a report is sent, knows the same
//! of D + r as of D. The records r are unusual on purpose.
//!
//! This file varies the models and tasks; `datasets` and `scores` vary the format and the bytes of the files.

mod conditions;
mod contracts;
mod datasets;
mod formats;
mod heads;
mod kinds;
mod label_check;
mod neural;
mod persons;
mod scores;
mod tables;

use std::path::{Path, PathBuf};
use std::sync::Arc;

use fieldmark_fl::registry::{self, Definition, Ranked, default_edges, knots};
use fieldmark_node_core::io::Dataset;
use fieldmark_node_data::{DatasetFile, ReadOptions, RecordSet, TargetKind, open_with};
use fieldmark_pipeline::{Entrant, Request};
use fieldmark_protocol::RecordId;
use fieldmark_protocol::task::{Extra, Pairing, Ranking, ScoreKind, Statistic, TargetRange, Task};
use tempfile::TempDir;

use super::audit::{TRIGGER, fails_on_it};
use super::declared::Declared;
use super::plan::Prepared;
use super::private::{add_dataset, empty_sums};
use super::trial::prepare;
use super::trusted::{Prompted, Trusted};
use crate::home::now_ms;
use crate::home::{Home, InitOptions};
use crate::http::testing;
use crate::services::handle::NodeHandle;

/// Rows of `label,group,x0` and what follows them.
const CLASSES: &[&str] = &["yes,north,1.5", "no,south,-0.5", "no,north,0.25"];
/// A label that the author left out, other spellings, an unknown group, and inputs on which models crash, hang or return NaN.
const UNUSUAL: &[&str] = &[
    "rare-disease,north,1.5",
    "YES,east,1.5",
    "1.0,south,2",
    "yes,north,7",
    "yes,north,8",
    "no,north,9",
];

/// What `predict` does with unusual inputs. It hangs only in a fork, whose time limit is short enough for a test.
const PREDICT: &str = "import os
PARENT = os.getpid()
def predict(model, inputs):
    xs = [row[0] for row in inputs['x'].tolist()]
    if 7 in xs:
        raise ValueError('seven')
    while 8 in xs and os.getpid() != PARENT:
        pass
    xs = [float('nan') if x == 9 else x for x in xs]
    return [OUTPUT for x in xs]
";

/// A node without a network.
pub(super) struct Lone {
    pub(super) node: NodeHandle,
    folder: TempDir,
}

impl Lone {
    pub(super) fn start() -> Self {
        let folder = tempfile::tempdir().unwrap();
        let home = Arc::new(Home::create(&folder.path().join("home"), InitOptions::default()).unwrap());
        let node = testing::start(&home);
        Self { node, folder }
    }

    /// The package of a model with more lines of `[model]`, and its input and output.
    pub(super) fn package(&self, (runtime, artifact, content): (&str, &str, &[u8]), rest: &str) -> TempDir {
        let package = tempfile::tempdir_in(self.folder.path()).unwrap();
        let name = &blake3::hash(&[content, rest.as_bytes()].concat()).to_hex()[..8];
        let manifest = format!(
            "[model]\nname = 'm{name}'\nversion = '1.0.0'\nruntime = '{runtime}'\nartifact = '{artifact}'\n{rest}"
        );
        for (file, bytes) in [
            ("fieldmark.toml", manifest.as_bytes()),
            ("README.md", b"---\nlicense: mit\n---\n# Model\n"),
            (artifact, content),
        ] {
            std::fs::write(package.path().join(file), bytes).unwrap();
        }
        package
    }

    async fn publish(&self, model: (&str, &str, &[u8]), rest: &str) -> RecordId {
        testing::publish(&self.node, self.package(model, rest).path()).await
    }

    async fn python(&self, output: &str, labels: &str, declared: &str) -> RecordId {
        let code = PREDICT.replace("OUTPUT", output);
        let rest = format!("{labels}\n{}\n[[output]]\nname = 'y'\n{declared}\n", input(1));
        self.publish(("python", "predict.py", code.as_bytes()), &rest)
            .await
    }

    /// The note on a dataset, as `data add` makes it.
    fn added(path: &Path, target: TargetKind) -> Dataset {
        let options = ReadOptions {
            target,
            ..ReadOptions::default()
        };
        testing::note(&open_with(path, &options).unwrap())
    }

    /// A table of these rows, whose last column is `input`.
    pub(super) fn table(&self, input: &str, target: TargetKind, rows: &[&str]) -> Dataset {
        let row = |row: &&str| format!("{},{row}\n", &blake3::hash(row.as_bytes()).to_hex()[..12]);
        let text = format!(
            "record_id,label,group,{input}\n{}",
            rows.iter().map(row).collect::<String>()
        );
        let path = self
            .folder
            .path()
            .join(format!("{}.csv", blake3::hash(text.as_bytes())));
        std::fs::write(&path, text).unwrap();
        Self::added(&path, target)
    }

    async fn report(&self, task: &Task, mode: &Mode, data: &Dataset) -> Vec<u64> {
        Box::pin(self.drawn_report(task, mode, data, None)).await
    }

    async fn drawn_report(
        &self,
        task: &Task,
        mode: &Mode,
        data: &Dataset,
        only: Option<RecordSet>,
    ) -> Vec<u64> {
        let mut sums = empty_sums(&self.node, task).unwrap();
        let drawn = |file| only.clone().into_iter().fold(file, DatasetFile::restricted_to);
        match mode {
            Mode::Isolated(prepared) => add_dataset(
                &self.node,
                (task, prepared),
                (data, drawn(prepared.open(&self.node, data).await.unwrap())),
                &mut sums,
                || {},
            )
            .await
            .unwrap(),
            Mode::Trusted(entrants) => {
                let titles: Vec<String> = entrants.iter().map(|one| one.signature.title.clone()).collect();
                let (id, request) = (RecordId::new([0; 32]), Request::default());
                let job = Trusted {
                    splits: &[],
                    only: only.as_ref(),
                    id,
                    task,
                    titles: &titles,
                    home: Path::new(""),
                    dataset: data,
                    request: &request,
                };
                let (file, prompted) = (super::file(&self.node, data).await.unwrap(), Prompted::default());
                sums = job
                    .sums(entrants, &prompted, (&drawn(file), &[0; 32]), None, &|_| {})
                    .await
                    .unwrap()
                    .0;
            }
        }
        sums.finish().unwrap().0
    }

    /// Checks the property for each of the tasks of these models, for D and each pair of D + r and {r}.
    async fn check(
        &self,
        models: &[RecordId],
        extras: &[Extra],
        (usual, unusual): &Neighbours,
        has_trusted: bool,
    ) {
        let task = |extra: &Extra| {
            let mut task = Task::example().with_statistics(models, &["clean"], 100);
            (task.opens_at_ms, task.closes_at_ms) = (now_ms(), now_ms() + 3_600_000);
            (task.statistics.paired, task.statistics.calibration) =
                (!extra.missing_views, !extra.missing_views);
            task.statistics.extra = extra.clone();
            task
        };
        let (first, declared) = (task(extras.first().unwrap()), Declared::of(usual));
        let mut modes = vec![Mode::Isolated(
            prepare(&self.node, &first, Some(&declared)).await.unwrap(),
        )];
        if has_trusted {
            modes.push(Mode::Trusted(self.entrants(models).await));
        }
        for (mode, task) in modes
            .iter()
            .flat_map(|mode| extras.iter().map(move |extra| (mode, task(extra))))
        {
            let without = self.report(&task, mode, usual).await;
            assert_eq!(without.first(), Some(&usual.records));
            for (with, alone) in unusual {
                assert_eq!(
                    Declared::of(&Dataset {
                        path: usual.path.clone(),
                        ..with.clone()
                    }),
                    declared
                );
                let with = self.report(&task, mode, with).await;
                let difference: Vec<u64> = with
                    .iter()
                    .zip(&without)
                    .map(|(with, without)| with.wrapping_sub(*without))
                    .collect();
                let own = self.report(&task, modes.first().unwrap(), alone).await;
                if matches!(mode, Mode::Trusted(_)) {
                    // The report leaves even if a model fails on its only record.
                    assert_eq!(self.report(&task, mode, alone).await, own, "{}", alone.path);
                }
                assert_eq!(difference, own, "{} in {:?}", alone.path, task.statistics.extra);
                // A record whose label is no class is counted by itself.
                assert!(own.first() == Some(&1) || own.iter().sum::<u64>() == 1, "{own:?}");
            }
        }
    }

    async fn entrants(&self, models: &[RecordId]) -> Vec<Entrant> {
        let mut entrants = Vec::new();
        for id in models {
            entrants.push(Entrant {
                release: Some(*id),
                signature: self.node.runners.signature(*id).unwrap(),
                model: self.node.runners.fresh(*id).await.unwrap(),
                reference: None,
                digest: None,
            });
        }
        entrants
    }

    fn neighbours(
        &self,
        (input, target): (&str, TargetKind),
        usual: &[&str],
        unusual: &[&str],
    ) -> Neighbours {
        let table = |rows: &[&str]| self.table(input, target, rows);
        let pair = |row: &&str| (table(&[&[*row], usual].concat()), table(&[row]));
        (table(usual), unusual.iter().map(pair).collect())
    }
}

/// D, and pairs of D + r and {r}.
type Neighbours = (Dataset, Vec<(Dataset, Dataset)>);

enum Mode {
    Isolated(Prepared),
    Trusted(Vec<Entrant>),
}

pub(super) fn input(width: usize) -> String {
    format!("[[input]]\nname = 'x'\ndatatype = 'FP32'\nshape = [-1, {width}]")
}

fn strings(texts: [&str; 2]) -> Vec<String> {
    texts.map(str::to_owned).into()
}

/// A plain task, and one for each other metric of classes, with every statistic that classes have.
fn of_classes(classes: [&str; 2]) -> Vec<Extra> {
    let collected = Statistic::ALL
        .into_iter()
        .filter(|statistic| *statistic != Statistic::Regression);
    let full = |score, missing_views| Extra {
        score,
        missing_views,
        collected: collected.clone().collect(),
        classes: strings(classes),
        positive: Some(1),
        groups: strings(["north", "south"]),
        bins: 4,
        ..Extra::default()
    };
    vec![
        Extra::default(),
        full(ScoreKind::BrierScore, false),
        full(ScoreKind::WinRate, true),
    ]
}

/// A task for each ranking metric that fits the classes or the range of `base`.
pub(super) fn ranked(base: &Extra, multi_label: bool, models: usize) -> Vec<Extra> {
    let all = registry::ALL.iter().map(|metric| Extra {
        ranking: Some(Ranking {
            metric: metric.name.to_owned(),
            multi_label,
            structure: None,
            edges: vec![default_edges(32); if metric.is_binned() { models } else { 0 }],
            has_constant_base: false,
            pairing: None,
        }),
        ..base.clone()
    });
    // A paired task has every sum of an unpaired one, and only a histogram is filled differently.
    let with_paired = |unpaired: Extra| {
        let mut paired = unpaired.clone();
        knots::set_pairing(paired.ranking.as_mut().unwrap(), Some(Pairing::default()));
        let metric = Definition::named(unpaired.metric()).unwrap();
        [
            Some(paired),
            (metric.is_binned() || !metric.can_be_paired()).then_some(unpaired),
        ]
    };
    all.flat_map(with_paired)
        .flatten()
        .filter(|extra| Ranked::of(extra).unwrap().metric().is_ok())
        .collect()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: many runs or records"]
async fn a_record_adds_only_its_own_term_to_every_ranking_metric() {
    let lone = Lone::start();
    let base = Extra {
        classes: strings(["no", "yes"]),
        positive: Some(1),
        threshold_micro: 700_000,
        ..Extra::default()
    };
    let neighbours = lone.neighbours(
        ("x0", TargetKind::Class),
        CLASSES,
        &["rare,north,1", "YES,east,1.5", "no,north,9"],
    );
    for (role, multi_label) in [("logits", false), ("independent-logits", true)] {
        let model = lone
            .python("[-x, x]", LABELS, &format!("{SCORES}\nrole = '{role}'"))
            .await;
        lone.check(&[model], &ranked(&base, multi_label, 1), &neighbours, true)
            .await;
    }
}

const LABELS: &str = "labels = ['no', 'yes']";
const SCORES: &str = "datatype = 'FP64'\nshape = [-1, 2]";
/// Without 8, on which only a fork hangs, so that the modes differ.
const IN_BOTH_MODES: &[&str] = &[
    "rare-disease,north,1.5",
    "YES,east,1.5",
    "1.0,south,2",
    "yes,north,7",
    "no,north,9",
];

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: many runs or records"]
async fn a_record_adds_only_its_own_term_for_every_output_role_of_classes() {
    let lone = Lone::start();
    let word = "'yes' if x > 0 else 'rare-disease'";
    let models = [
        lone.python("[-x, x]", LABELS, &format!("{SCORES}\nrole = 'logits'"))
            .await,
        lone.python(
            "[0.5 - x / 4, 0.5 + x / 4]",
            LABELS,
            &format!("{SCORES}\nrole = 'probabilities'"),
        )
        .await,
        lone.python(
            "int(x > 0)",
            LABELS,
            "datatype = 'INT64'\nshape = [-1]\nrole = 'index'",
        )
        .await,
        lone.python(word, LABELS, "datatype = 'BYTES'\nshape = [-1]\nrole = 'class'")
            .await,
        lone.python(word, "", "datatype = 'BYTES'\nshape = [-1]").await,
    ];
    let (table, extras) = (("x0", TargetKind::Class), of_classes(["no", "yes"]));
    lone.check(
        &models,
        &extras,
        &lone.neighbours(table, CLASSES, IN_BOTH_MODES),
        true,
    )
    .await;
    lone.check(
        &models[..2],
        &extras[..1],
        &lone.neighbours(table, CLASSES, UNUSUAL),
        false,
    )
    .await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: many runs or records"]
async fn a_set_of_labels_that_only_one_record_has_changes_no_other() {
    let lone = Lone::start();
    let role = |role| format!("{SCORES}\nrole = 'independent-{role}'");
    let models = [
        lone.python("[9.0, 9.0]", "labels = ['a', 'b']", &role("logits"))
            .await,
        lone.python(
            "[0.9, 0.5 + x / 4]",
            "labels = ['a', 'b']",
            &role("probabilities"),
        )
        .await,
    ];
    let (usual, unusual) = (
        ["a,north,1", "b,south,-1"],
        ["a|b,north,1", "none,north,1", "c,east,-1", "a,north,9"],
    );
    let neighbours = lone.neighbours(("x0", TargetKind::Class), &usual, &unusual);
    lone.check(&models, &of_classes(["a", "b|a"]), &neighbours, true)
        .await;

    let numbered = lone
        .python("[-x, x]", "labels = ['0', '1']", &role("logits"))
        .await;
    let usual = ["1.0,north,1", "0.0,south,-1"];
    let neighbours = lone.neighbours(("x0", TargetKind::Class), &usual, &["other,north,1"]);
    lone.check(&[numbered], &[Extra::default()], &neighbours, true)
        .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_record_adds_only_its_own_term_to_a_regression() {
    let lone = Lone::start();
    let value = "datatype = 'FP64'\nshape = [-1, 1]\nrole = 'value'";
    let models = [
        lone.python("[x]", "", value).await,
        lone.python("[2 * x]", "", value).await,
    ];
    let extra = |score| Extra {
        score,
        collected: [
            Statistic::Regression,
            Statistic::Drift,
            Statistic::Wins,
            Statistic::Failures,
        ]
        .into(),
        target_range: Some(TargetRange {
            low_micro: 0,
            high_micro: 4_000_000,
        }),
        bins: 4,
        ..Extra::default()
    };
    let (usual, unusual) = (
        ["1,north,1.5", "2.5,south,0.5"],
        ["1e9,north,1", "1,north,1e30", "1,north,7", "1,north,9"],
    );
    let neighbours = lone.neighbours(("x0", TargetKind::Value), &usual, &unusual);
    lone.check(
        &models,
        &[
            [ScoreKind::Closeness, ScoreKind::WinRate].map(extra).to_vec(),
            ranked(&extra(ScoreKind::Closeness), false, 2),
        ]
        .concat(),
        &neighbours,
        true,
    )
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_record_adds_only_its_own_term_in_onnx_and_torchscript() {
    let lone = Lone::start();
    let rest = |width| {
        format!(
            "{LABELS}\n{}\n[[output]]\nname = 'y'\ndatatype = 'FP32'\nshape = [-1, 2]\n",
            input(width)
        )
    };
    let extras = of_classes(["no", "yes"]);
    let onnx = lone
        .publish(("onnx", "model.onnx", &fails_on_it(TRIGGER)), &rest(1))
        .await;
    let neighbours = lone.neighbours(("x0", TargetKind::Class), CLASSES, UNUSUAL);
    lone.check(&[onnx], &extras[..2], &neighbours, true).await;

    // In one process, it would turn every later prediction round after the unusual record.
    let hostile = Path::new(env!("CARGO_MANIFEST_DIR")).join("../tests/fixtures/private/hostile/appended.pt");
    let torch = lone
        .publish(
            ("torchscript", "model.pt", &std::fs::read(hostile).unwrap()),
            &rest(2),
        )
        .await;
    let (usual, unusual) = (
        ["yes,north,1.5,0", "no,south,-1,0"],
        ["yes,north,1.5,101", "rare,east,1e30,0"],
    );
    let neighbours = lone.neighbours(("x0,x1", TargetKind::Class), &usual, &unusual);
    lone.check(&[torch], &extras[..2], &neighbours, false).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn trusted_mode_catches_a_model_that_mixes_the_records_of_a_batch() {
    let lone = Lone::start();
    let model = lone
        .python("[0.0, x - sum(xs) / len(xs) + 0.1]", LABELS, SCORES)
        .await;
    let neighbours = lone.neighbours(("x0", TargetKind::Class), CLASSES, &["no,north,100"]);
    lone.check(&[model], &[Extra::default()], &neighbours, true).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: real language models"]
async fn a_long_text_adds_only_its_own_term_for_a_language_model() {
    let Some(models) = fieldmark_skip::prepared("FIELDMARK_LANGUAGE_MODELS") else {
        return;
    };
    let (lone, weights) = (Lone::start(), std::fs::read(models.join("tiny.gguf")).unwrap());
    let texts = "datatype = 'BYTES'\nshape = [-1]";
    let rest = format!(
        "labels = ['Paris', 'Rome']\n[language]\nanswer_tokens_max = 8\n[[input]]\nname = 'text'\n{texts}\n[[output]]\nname = 'y'\n{texts}\n"
    );
    let model = lone.publish(("gguf", "tiny.gguf", &weights), &rest).await;
    let long = format!("Lyon,east,{}", "a long text ".repeat(5_000));
    let neighbours = lone.neighbours(
        ("text", TargetKind::Class),
        &["Paris,north,What is the capital of France?"],
        &[&long],
    );
    let extra = Extra {
        text_bytes_max: 200,
        collected: [Statistic::Failures].into(),
        ..Extra::default()
    };
    lone.check(&[model], &[extra], &neighbours, false).await;
}

/// A grey BMP file.
fn image(width: u32, height: u32, grey: u8) -> Vec<u8> {
    let bytes = (width * 3).next_multiple_of(4) * height;
    let header = [
        54 + bytes,
        0,
        54,
        40,
        width,
        height,
        0x18_0001,
        0,
        bytes,
        0,
        0,
        0,
        0,
    ]
    .map(u32::to_le_bytes);
    [b"BM".to_vec(), header.concat(), vec![grey; bytes as usize]].concat()
}

#[tokio::test(flavor = "multi_thread")]
async fn an_image_of_another_size_changes_no_other() {
    let lone = Lone::start();
    let code = b"def predict(model, inputs):\n    return [[8.0, sum(row)] for row in inputs['x'].tolist()]\n";
    let rest = format!("{LABELS}\n{}\n[[output]]\nname = 'y'\n{SCORES}\n", input(16));
    let model = lone.publish(("python", "predict.py", code), &rest).await;
    let folder = |name: &str, files: &[(&str, Vec<u8>)]| {
        let root = lone.folder.path().join(name);
        for (file, bytes) in files {
            let path: PathBuf = root.join(file);
            std::fs::create_dir_all(path.parent().unwrap()).unwrap();
            std::fs::write(path, bytes).unwrap();
        }
        Lone::added(&root, TargetKind::Class)
    };
    let usual = [("yes/a.bmp", image(8, 8, 200)), ("no/b.bmp", image(8, 8, 20))];
    let narrow = [("yes/narrow.bmp", image(20, 16_000, 200))];
    let pair = (
        folder("with", &[&usual[..], &narrow].concat()),
        folder("alone", &narrow),
    );
    let extra = Extra {
        pixels_max: 100_000,
        ..Extra::default()
    };
    lone.check(&[model], &[extra], &(folder("without", &usual), vec![pair]), true)
        .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn codes_reach_a_model_as_written() {
    let lone = Lone::start();
    let code = PREDICT.replace("OUTPUT", "[0.0, 1.0] if x == 0 else [1.0, 0.0]");
    let categories = "columns = ['zip']\ncategories = { zip = ['01067', '10115'] }";
    let rest = format!(
        "{LABELS}\n{}\n{categories}\n[[output]]\nname = 'y'\n{SCORES}\n",
        input(1)
    );
    let models = [lone
        .publish(("python", "predict.py", code.as_bytes()), &rest)
        .await];
    let [coded, correct, incorrect] = ["yes,north,01067", "no,north,10115", "yes,north,80331"]
        .map(|row| lone.table("zip", TargetKind::Class, &[row]));
    let mut task = Task::example().with_statistics(&models, &["clean"], 100);
    (task.opens_at_ms, task.closes_at_ms) = (now_ms(), now_ms() + 3_600_000);
    let prepared = prepare(&lone.node, &task, Some(&Declared::of(&coded)))
        .await
        .unwrap();
    for mode in [
        Mode::Isolated(prepared),
        Mode::Trusted(lone.entrants(&models).await),
    ] {
        let report = lone.report(&task, &mode, &coded).await;
        assert_eq!(report, lone.report(&task, &mode, &correct).await);
        assert_ne!(report, lone.report(&task, &mode, &incorrect).await);
    }
    for warnings in [
        super::input_warnings(&lone.node, &task, &incorrect),
        lone.node.evaluations.warnings((&task, &incorrect)),
    ] {
        assert!(
            warnings[0].contains("'zip' for 1 of 1 records: '80331' (1)"),
            "{warnings:?}"
        );
    }
}
