//! A head campaign on one node without a network, for tests of the real path from a dataset's file to a report.

use std::path::Path;
use std::sync::Arc;

use fieldmark_api::challenges::Mode;
use fieldmark_fl::head::{Head, Linear, Objective, Projection, Start};
use fieldmark_fl::training::Recipe;
use fieldmark_node_core::io::Dataset;
use fieldmark_node_core::series::campaigns::Lesson;
use fieldmark_node_data::{Source, Target, View};
use fieldmark_package::head::{NewHead, attach};
use fieldmark_pipeline::{Candidate, Entrant, Predicted};
use fieldmark_prediction::{DatasetSchema, Signature};
use fieldmark_protocol::RecordId;
use fieldmark_protocol::aggregation::BatchId;
use fieldmark_protocol::campaign::Loss;
use fieldmark_protocol::task::{self, GRID_STEPS, Round, ScoreKind, TargetRange, Task, Training};

use super::{Step, head_of};
use crate::home::now_ms;
use crate::http::testing;
use crate::private_eval::independence::{Lone, input};
use crate::private_eval::plan::Prepared;
use crate::private_eval::{file, never_trains};
use crate::services::handle::NodeHandle;
use crate::training::features::{self, Base, Batched, Record, Stamp, Vectors};

/// The objective of regression tests.
pub(in crate::private_eval) const VALUE: Objective = Objective::Value { low: 0.0, high: 4.0 };
const CAMPAIGN: RecordId = RecordId::new([7; 32]);
const RECORDS_MAX: u32 = 100;

/// A campaign whose backbone outputs two numbers.
pub(in crate::private_eval) struct HeadCampaign {
    pub(super) node: NodeHandle,
    pub(super) base: Arc<Base>,
    /// The base release.
    pub(super) id: RecordId,
    objective: Objective,
    backbone: tempfile::TempDir,
}

/// The first of `from`, `from + 1/64`, … that is held out, or that trains, as the only number of a record.
pub(in crate::private_eval) fn number(from: f64, held_out: bool) -> f64 {
    let record = |number: f64| Source {
        person: None,
        record_id: String::new(),
        target: Target::Value(0.0),
        group: None,
        attributes: std::collections::BTreeMap::new(),
        views: [("clean".into(), View::Numbers(vec![number]))]
            .into_iter()
            .collect(),
    };
    let mut numbers = (0..1_000).map(|step| from + f64::from(step) / 64.0);
    numbers
        .find(|number| never_trains(&record(*number)) == held_out)
        .unwrap()
}

/// Publishes a backbone with a head whose weights are multiplied by `sign`.
async fn publish(
    node: &NodeHandle,
    backbone: &Path,
    objective: Objective,
    (version, sign): (&str, f32),
) -> RecordId {
    let (labels, weights, bias) = match objective {
        Objective::Classes => (
            vec!["no".to_owned(), "yes".to_owned()],
            vec![sign, 0.0, 0.0, sign],
            vec![0.0; 2],
        ),
        Objective::Value { .. } => (Vec::new(), vec![-sign, sign], vec![2.0]),
    };
    let head = Head {
        projection: Projection::new(vec![0.5, -0.25], vec![1.0, 0.0, 0.0, 1.0]).unwrap(),
        linear: Linear::new(weights, bias).unwrap(),
    };
    let name = format!("head-{}", labels.len());
    let new = NewHead {
        fingerprint: None,
        name: &name,
        version,
        head: &head,
        labels: &labels,
    };
    let directory = tempfile::tempdir().unwrap();
    let package = directory.path().join("package");
    attach(backbone, &package, &new).unwrap();
    testing::publish(node, &package).await
}

/// A task of these releases that is open for an hour.
fn open_task(releases: &[RecordId], objective: Objective) -> Task {
    let task = Task::example().with_statistics(releases, &["clean"], RECORDS_MAX);
    let mut task = task.with_window(now_ms(), now_ms() + 3_600_000);
    (task.statistics.paired, task.statistics.calibration) = (true, false);
    if objective == VALUE {
        task.statistics.extra.score = ScoreKind::Closeness;
        task.statistics.extra.target_range = Some(TargetRange {
            low_micro: 0,
            high_micro: 4_000_000,
        });
    }
    task
}

impl HeadCampaign {
    /// Publishes the base release for a model, given by its runtime, file name and content, that takes `width` numbers.
    pub(in crate::private_eval) async fn new(
        lone: &Lone,
        model: (&str, &str, &[u8]),
        width: usize,
        objective: Objective,
    ) -> Self {
        let output = "[[output]]\nname = 'y'\ndatatype = 'FP32'\nshape = [-1, 2]\nrole = 'embedding'";
        let backbone = lone.package(model, &format!("{}\n{output}\n", input(width)));
        let node = lone.node.clone();
        let id = publish(&node, backbone.path(), objective, ("1.0.0", 1.0)).await;
        let (release, head) = (
            node.runners.release(id).unwrap(),
            head_of(&node, id).await.unwrap(),
        );
        let length = if objective == VALUE { 3 } else { 6 };
        let base = Base::new(&release, head, &open_task(&[id], objective).statistics, length).unwrap();
        Self {
            node,
            base: Arc::new(base),
            id,
            objective,
            backbone,
        }
    }

    /// The round of class sums, and a gradient round. No report reaches their bound.
    pub(in crate::private_eval) fn lessons(&self) -> [Lesson; 2] {
        let sums: Vec<i128> = [900, -700, 400, -800, 600, 500][..self.base.length()].to_vec();
        [Vec::new(), vec![sums]].map(|released| Lesson {
            campaign: CAMPAIGN,
            base: self.id,
            parameters: Vec::new(),
            loss: if self.objective == VALUE {
                Loss::SquaredError
            } else {
                Loss::CrossEntropy
            },
            recipe: Recipe {
                clip: 0.5,
                learning_rate: 1.0,
                records: RECORDS_MAX,
                rounds: 2,
                steps: GRID_STEPS,
            },
            length: u32::try_from(self.base.length()).unwrap(),
            norm_max: RECORDS_MAX * GRID_STEPS,
            released,
            is_selection: false,
            trainer: fieldmark_node_core::series::campaigns::Trainer::Head(Start {
                objective: self.objective,
                scale: 0.25,
                prior: 1.0,
            }),
        })
    }

    /// Its first round.
    pub(super) fn step(&self, data: &Dataset, mode: Mode) -> Step {
        let round = Round {
            number: 0,
            rounds: 2,
            previous: None,
            length: u32::try_from(self.base.length()).unwrap(),
            norm_max: RECORDS_MAX * GRID_STEPS,
            steps: GRID_STEPS,
            is_selection: false,
            units: None,
        };
        self.step_of(&[self.id], task::Step::Round(round), (data, mode))
    }

    /// Publishes a release with another head, and returns its comparison with the base in isolated mode.
    pub(super) async fn comparison(&self, data: &Dataset) -> Step {
        let result = publish(&self.node, self.backbone.path(), self.objective, ("1.1.0", -0.5)).await;
        self.step_of(&[self.id, result], task::Step::Comparison, (data, Mode::Isolated))
    }

    fn step_of(&self, releases: &[RecordId], step: task::Step, (data, mode): (&Dataset, Mode)) -> Step {
        let training = Some(Training {
            campaign: CAMPAIGN,
            step,
        });
        Step {
            batch: BatchId {
                task: CAMPAIGN,
                window: 0,
            },
            task: Task {
                training,
                ..open_task(releases, self.objective)
            },
            name: "intents".to_owned(),
            data: data.clone(),
            mode,
            base: Arc::clone(&self.base),
        }
    }

    /// The backbone as a trial prepares it.
    pub(in crate::private_eval) async fn forking(&self, data: &Dataset) -> Prepared {
        let step = self.step(data, Mode::Isolated);
        step.prepare(&self.node).await.unwrap()
    }

    /// The backbone in one process that has seen no record.
    pub(in crate::private_eval) async fn entrant(&self) -> Entrant {
        let runners = &self.node.runners;
        let model = runners.vector_model(self.id).await.unwrap();
        let servable = runners.builder().answered_by(model.spec, &model.release);
        Entrant {
            release: Some(self.id),
            signature: Arc::new(Signature::new(&model.release, Some(&model.manifest))),
            model: crate::inference::runners::load(servable).await.unwrap(),
            reference: None,
            digest: None,
        }
    }

    /// Fills the cache of isolated mode as the node does, and returns the reports of both [`Self::lessons`].
    pub(in crate::private_eval) async fn isolated(
        &self,
        data: &Dataset,
        prepared: &Prepared,
    ) -> [Vec<i64>; 2] {
        let step = self.step(data, Mode::Isolated);
        step.compute(&self.node, prepared).await.unwrap();
        self.reports(&step).await
    }

    /// The same in trusted mode, as `campaign join` does.
    pub(in crate::private_eval) async fn trusted(&self, data: &Dataset, entrant: &Entrant) -> [Vec<i64>; 2] {
        let file = file(&self.node, data).await.unwrap();
        let batched = Batched::registered(data, &file, &self.base, [0; 32]);
        let convert =
            |source: &Source, vectors: Vectors| self.base.record(source, &vectors, Default::default());
        let (records, _) = Box::pin(batched.run(entrant, None, &|_| {}, convert))
            .await
            .unwrap();
        self.cached(data, &records).await
    }

    /// The same without the guard against outputs that depend on their batch.
    pub(in crate::private_eval) async fn unguarded(
        &self,
        data: &Dataset,
        entrant: &Entrant,
    ) -> [Vec<i64>; 2] {
        let (file, slices) = (
            file(&self.node, data).await.unwrap(),
            &self.base.statistics.slices,
        );
        let fit = features::fit(&entrant.signature, (&data.name, &DatasetSchema::of(&file))).unwrap();
        let sources: Vec<Source> = file.records().unwrap().map(Result::unwrap).collect();
        let candidates = [Candidate::new(fit, entrant.model.clone())];
        let predicted = Predicted::new(&candidates, slices, sources, &|_| {})
            .await
            .unwrap();
        let mut records = Vec::new();
        for (source, outputs) in predicted.records() {
            let predictions = outputs.iter().flatten().map(|output| Some(&output.prediction));
            let vectors = Vectors::new(source, slices, predictions, never_trains(source));
            records.push(self.base.record(source, &vectors, Default::default()));
        }
        self.cached(data, &records).await
    }

    async fn cached(&self, data: &Dataset, records: &[Record]) -> [Vec<i64>; 2] {
        let step = self.step(data, Mode::Trusted);
        step.cache(&self.node)
            .unwrap()
            .write(Stamp::new(data, None), records)
            .unwrap();
        self.reports(&step).await
    }

    async fn reports(&self, step: &Step) -> [Vec<i64>; 2] {
        let [sums, gradients] = self.lessons();
        let reports = [
            step.learn(&self.node, &sums).await,
            step.learn(&self.node, &gradients).await,
        ];
        reports.map(|report| report.unwrap().0.into_iter().map(u64::cast_signed).collect())
    }
}
