//! The neighbour test of a correction, on the real path from a file through a hostile base model to the reports, and the rows on
//! which its result is scored later.

mod frozen;

use fieldmark_fl::holdout;
use fieldmark_fl::table::{Layout, Setup};
use fieldmark_fl::training::Recipe;
use fieldmark_node_core::series::campaigns::Trainer;
use fieldmark_node_data::{ReadOptions, TargetKind, open_with};
use fieldmark_pipeline::Entrant;
use fieldmark_prediction::LabelRules;
use fieldmark_protocol::campaign::{Improvement, Loss};
use fieldmark_protocol::task::{ColumnLevels, GRID_STEPS, ScoreKind, TargetRange};

use super::*;
use crate::datasets::held_out::{Key, Split};
use crate::home::now_ms;
use crate::http::testing::{note, publish};
use crate::private_eval::audit::{fails_on_it, mixes_rows};
use crate::private_eval::independence::Lone;
use crate::private_eval::{file, private};
use crate::training::features::{Batched, Trainable, own_gain};

const CAMPAIGN: RecordId = RecordId::new([7; 32]);
const RECORDS_MAX: u32 = 300;
const INPUT: &str = "[[input]]\nname = 'x'\ndatatype = 'FP32'\nshape = [-1, 1]\ncolumns = ['x0']\n";
/// By the integer part of its input, it inverts all later predictions, fails, or returns an extreme number.
const HOSTILE: &str = "SIGN = 1
def one(x):
    global SIGN
    if int(x) == 10:
        SIGN = -1
    if int(x) == 11:
        raise ValueError('eleven')
    return {12: float('nan'), 13: float('inf'), 14: float('-inf'), 15: -3e38}.get(int(x), SIGN * x)
def predict(model, inputs):
    return [OUTPUT for x in [one(row[0]) for row in inputs['x'].tolist()]]
";

struct Company {
    lone: Lone,
    folder: tempfile::TempDir,
    task: Task,
    base: Arc<Base>,
    setup: Setup,
}

impl Company {
    async fn new(model: (&str, &str, &[u8]), is_regression: bool) -> Self {
        let lone = Lone::start();
        let datatype = if model.0 == "python" { "FP64" } else { "FP32" };
        let output = format!("[[output]]\nname = 'y'\ndatatype = '{datatype}'");
        let manifest = match is_regression {
            true => format!("{INPUT}{output}\nshape = [-1, 1]\n"),
            false => format!("labels = ['0', '1']\n{INPUT}{output}\nshape = [-1, 2]\nrole = 'logits'\n"),
        };
        let id = Box::pin(publish(&lone.node, lone.package(model, &manifest).path())).await;
        let task = Task::example().with_statistics(&[id], &["clean"], RECORDS_MAX);
        let mut task = task.with_window(now_ms(), now_ms() + 3_600_000);
        if is_regression {
            task.statistics.extra.score = ScoreKind::Closeness;
            task.statistics.extra.target_range = Some(TargetRange {
                low_micro: 0,
                high_micro: 4_000_000,
            });
        }
        let improvement = Improvement {
            columns: vec![ColumnLevels {
                name: "x0".to_owned(),
                categories: Vec::new(),
                edges_micro: vec![0, 700_000],
            }],
            classes: lone.node.runners.release(id).unwrap().labels.clone(),
            ..Improvement::default()
        };
        let setup = Setup {
            layout: Layout::of_levels(
                &improvement.columns,
                &improvement.classes,
                is_regression.then_some((0.0, 4.0)),
            )
            .unwrap()
            .testing(vec![[0, 2, 2], [0, 1, 2]]),
            rounds: 2,
            steps: GRID_STEPS,
            records_max: RECORDS_MAX,
            learning_rate: 0.5,
            noise: [1.0; 2],
        };
        let base = Arc::new(Base {
            trainable: Trainable::Correction(setup.clone()),
            labels: improvement.classes.clone(),
            improvement: Some(improvement),
            statistics: task.statistics.clone(),
        });
        Self {
            lone,
            folder: tempfile::tempdir().unwrap(),
            task,
            base,
            setup,
        }
    }

    async fn hostile(is_regression: bool) -> Self {
        let code = HOSTILE.replace("OUTPUT", if is_regression { "[x]" } else { "[0.0, x]" });
        Box::pin(Self::new(
            ("python", "predict.py", code.as_bytes()),
            is_regression,
        ))
        .await
    }

    /// The step on a CSV file, whose first column may be `patient`.
    fn step(&self, text: &str) -> Step {
        let path = self
            .folder
            .path()
            .join(format!("{}.csv", blake3::hash(text.as_bytes())));
        std::fs::write(&path, text).unwrap();
        let options = ReadOptions {
            person: text.starts_with("patient").then(|| "patient".into()),
            target: if self.base.labels.is_empty() {
                TargetKind::Value
            } else {
                TargetKind::Class
            },
            by_row: true,
            ..ReadOptions::default()
        };
        Step {
            batch: BatchId {
                task: CAMPAIGN,
                window: 0,
            },
            task: self.task.clone(),
            name: "churn-improved".to_owned(),
            data: note(&open_with(&path, &options).unwrap()),
            mode: Mode::Isolated,
            base: Arc::clone(&self.base),
        }
    }

    async fn prepared(&self, text: &str) -> Prepared {
        Box::pin(self.step(text).prepare(&self.lone.node)).await.unwrap()
    }

    async fn records(&self, prepared: &Prepared, text: &str) -> Vec<Record> {
        Box::pin(self.step(text).compute(&self.lone.node, prepared))
            .await
            .unwrap()
    }

    /// The histograms, a gradient round and the selection of a campaign on these records.
    fn lessons(&self, records: &[Record]) -> [Lesson; 3] {
        let mut released = Vec::new();
        [false, false, true].map(|is_selection| {
            let lesson = Lesson {
                campaign: CAMPAIGN,
                base: self.task.statistics.releases[0],
                parameters: Vec::new(),
                loss: Loss::CrossEntropy,
                recipe: Recipe {
                    clip: 1.0,
                    learning_rate: 0.5,
                    records: RECORDS_MAX,
                    rounds: 2,
                    steps: GRID_STEPS,
                },
                length: match is_selection {
                    true => holdout::current_length(self.base.labels.len(), 2),
                    false => self.setup.layout.length(2).unwrap(),
                },
                norm_max: RECORDS_MAX * GRID_STEPS,
                released: released.clone(),
                trainer: Trainer::Correction(self.setup.clone(), self.base.improvement.clone().unwrap()),
                is_selection,
            };
            released.push(Vec::from_iter(
                self.report(&lesson, records).into_iter().map(i128::from),
            ));
            lesson
        })
    }

    fn report(&self, lesson: &Lesson, records: &[Record]) -> Vec<i64> {
        let round = reports::Round {
            base: &self.base,
            lesson,
            shape: lesson.shape().unwrap(),
            dataset: "d",
            groups: &ClassGroups::NONE,
            threshold: None,
        };
        round.report(records.to_vec()).unwrap().0
    }

    /// Checks that one unit's rows change no other record, and add their own bounded term to the reports of one side only.
    /// Returns whether they add anything.
    async fn check(&self, prepared: &Prepared, usual: &str, without: &[Record], added: &str) -> bool {
        let mut with = self
            .records(prepared, &usual.replacen('\n', &format!("\n{added}"), 1))
            .await;
        let count = added.lines().count();
        assert_eq!(with[count..], *without, "{added}");
        assert!(with[..count].iter().all(|own| own.held_out == with[0].held_out));
        let mut adds = false;
        for held_out in [false, true] {
            with[..count].iter_mut().for_each(|own| own.held_out = held_out);
            for lesson in self.lessons(without) {
                let [larger, smaller, own] =
                    [&with[..], without, &with[..count]].map(|records| self.report(&lesson, records));
                let difference = Vec::from_iter(
                    larger
                        .iter()
                        .zip(smaller)
                        .map(|(larger, smaller)| larger - smaller),
                );
                let square: u64 = difference.iter().map(|entry| entry.unsigned_abs().pow(2)).sum();
                assert!(
                    square <= lesson.shape().unwrap().l2_sensitivity_squared(),
                    "{added}: {difference:?}"
                );
                // Each of the three reports is truncated by less than one step.
                assert!(
                    difference
                        .iter()
                        .zip(own)
                        .all(|(entry, own)| entry.abs_diff(own) <= 2),
                    "{added}"
                );
                assert!(square == 0 || held_out == lesson.is_selection, "{added}");
                adds |= square > 0;
            }
        }
        adds
    }
}

/// A file with a row for each of the inputs −1, −0.75, …
fn table(header: &str, rows: u32, row: impl Fn(u32, f64) -> String) -> String {
    let rows = Vec::from_iter((0..rows).map(|at| row(at, f64::from(at) / 4.0 - 1.0)));
    format!("{header}\n{}\n", rows.join("\n"))
}

fn usual(rows: u32) -> String {
    table("label,x0", rows, |at, x| format!("{},{x}", at % 2))
}

#[tokio::test(flavor = "multi_thread")]
async fn a_hostile_base_model_changes_only_the_term_of_the_added_record() {
    for is_regression in [false, true] {
        let company = Company::hostile(is_regression).await;
        let usual = usual(10);
        let prepared = company.prepared(&usual).await;
        let without = company.records(&prepared, &usual).await;
        // A logit of −∞ is a probability of zero.
        for (x, adds) in [
            (10, true),
            (11, false),
            (12, false),
            (13, false),
            (14, !is_regression),
            (15, true),
        ] {
            let added = format!("1,{x}.5\n");
            assert_eq!(
                company.check(&prepared, &usual, &without, &added).await,
                adds,
                "{x}"
            );
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn equal_inputs_are_on_both_sides_and_a_further_copy_moves_no_other_row() {
    for is_regression in [false, true] {
        let company = Company::hostile(is_regression).await;
        let label = |at: u32| {
            if is_regression {
                f64::from(at) / 50.0
            } else {
                f64::from(at % 2)
            }
        };
        let text = table("label,x0", 160, |at, _| format!("{},0.5", label(at)));
        let prepared = company.prepared(&text).await;
        let without = company.records(&prepared, &text).await;
        let selected = without.iter().filter(|record| record.held_out).count();
        assert!((6..70).contains(&selected), "{selected}");
        for copies in 1..4 {
            let added = format!("\n{}", "1,0.5\n".repeat(copies));
            let mut with = company.records(&prepared, &text.replacen('\n', &added, 1)).await;
            for record in &without {
                with.swap_remove(with.iter().position(|own| own == record).unwrap());
            }
            assert!(with.len() <= copies);
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_person_with_many_hostile_rows_adds_one_bounded_term() {
    let company = Company::hostile(false).await;
    let usual = table("patient,label,x0", 12, |at, x| {
        format!("p{},{},{x}", at % 5, at % 2)
    });
    let prepared = company.prepared(&usual).await;
    let without = company.records(&prepared, &usual).await;
    let added = [11.5, 15.1, 10.5, 15.2, 12.5, 15.3, 13.5, 14.5].map(|x| format!("eve,1,{x}\n"));
    assert!(company.check(&prepared, &usual, &without, &added.concat()).await);
}

#[tokio::test(flavor = "multi_thread")]
async fn both_modes_find_the_same_cells_and_offsets_for_a_model_that_mixes_or_fails_a_batch() {
    for model in [mixes_rows(1.0), fails_on_it(1.0)] {
        let company = Box::pin(Company::new(("onnx", "model.onnx", &model), false)).await;
        let node = &company.lone.node;
        // The dataset lacks the campaign's slice, and 0.7 is on an edge.
        let text = "slice,label,x0\nweb,1,0.7\napp,0,-2\nweb,1,1\nweb,0,0.5\n";
        let isolated = company.records(&company.prepared(text).await, text).await;
        let cells = [0, 1, 3].map(|at| isolated[at].features().unwrap()[0]);
        assert_eq!(cells, [3.0, 1.0, 2.0]);
        assert!((isolated[3].features().unwrap()[2] - 0.731_058_6).abs() < 1e-6);

        let id = company.task.statistics.releases[0];
        let entrant = Entrant {
            release: Some(id),
            signature: node.runners.signature(id).unwrap(),
            model: node.runners.fresh(id).await.unwrap(),
            reference: None,
            digest: None,
        };
        let data = company.step(text).data;
        let file = file(node, &data).await.unwrap();
        let batched = Batched::registered(&data, &file, &company.base, node.home.dataset_secret);
        let trusted = batched
            .run(&entrant, None, &|_| {}, |source, vectors| {
                company.base.record(source, &vectors, LabelRules::default())
            })
            .await;
        assert_eq!(trusted.unwrap().0, isolated);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_own_gain_and_later_tasks_use_the_held_out_rows_however_the_file_is_laid_out() {
    let company = Box::pin(Company::new(("onnx", "model.onnx", &fails_on_it(-9.0)), false)).await;
    let node = &company.lone.node;
    let text = usual(100);
    let mut prepared = company.prepared(&text).await;
    let records = company.records(&prepared, &text).await;
    let held_out = records.iter().filter(|record| record.held_out).count() as u64;
    assert!((2..45).contains(&held_out), "{held_out}");

    let [.., selection] = company.lessons(&records);
    let (sent, _) = Box::pin(company.step(&text).learn(node, &selection))
        .await
        .unwrap();
    assert!(
        sent.into_iter()
            .map(u64::cast_signed)
            .eq(company.report(&selection, &records))
    );
    let gain = own_gain(node.home.path(), CAMPAIGN, 1.0).unwrap();
    let is_correct = |at: &usize| records[*at].held_out && (*at > 4) == (at % 2 == 1);
    let accuracy = (0..100).filter(is_correct).count() as f64 / held_out as f64;
    assert_eq!((gain.records, gain.metrics[1].parent), (held_out, accuracy));

    let other = table("unused,x0,label", 100, |at, x| {
        format!("{},{x:.3},{}", at % 7, at % 2)
    });
    assert_eq!(company.records(&prepared, &other).await, records);
    prepared.splits = vec![Split {
        release: selection.base,
        datasets: ["d".to_owned()].into(),
        sources: ["d".to_owned()].into(),
        versions: Default::default(),
        keys: [Key::Inputs].into(),
        is_improvement: true,
    }];
    let data = company.step(&other).data;
    let mut sums = private::empty_sums(node, &company.task).unwrap();
    let file = file(node, &data).await.unwrap();
    Box::pin(private::add_dataset(
        node,
        (&company.task, &prepared),
        (&data, file),
        &mut sums,
        || {},
    ))
    .await
    .unwrap();
    assert_eq!(sums.counts.records, held_out);

    features::keep_only(node.home.path(), &[]);
    assert_eq!(own_gain(node.home.path(), CAMPAIGN, 1.0), None);
}
