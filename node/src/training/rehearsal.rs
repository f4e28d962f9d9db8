//! Rehearses a TorchScript campaign on its author's own data, with the code and the noise of the real one: trying settings on the
//! data of others would cost privacy budget each time. Heads are rehearsed in `fieldmark_fl::head::plan`.

use std::collections::BTreeMap;
use std::fs::{self, OpenOptions};
use std::path::{Path, PathBuf};

use fieldmark_fl::gradient::{GradientSum, LENGTH_MAX, Shape};
use fieldmark_fl::noise::{DiscreteGaussian, Ratio};
use fieldmark_fl::privacy::{Delta, Epsilon, calibrate};
use fieldmark_fl::training::{Recipe, Training};
use fieldmark_node_core::aggregation::jobs::gradient_shape;
use fieldmark_node_core::io::CommandError;
use fieldmark_node_core::series::campaigns::{grid, norm_max};
use fieldmark_node_data::{Source, Target};
use fieldmark_package::{Weights, parameters};
use fieldmark_prediction::{Classifier, DatasetSchema, Preparation, Record, Regressor, Signature};
use fieldmark_protocol::campaign::Loss;
use fieldmark_supervisor::{Runner, RunnerSpec, SupervisorConfig};
use fieldmark_tensors::Tensor;
use futures::future::try_join_all;
use rand_chacha::ChaCha20Rng;
use rand_core::SeedableRng;

use crate::datasets::split::never_trains;
use crate::support::{invalid, storage};
use crate::training::learner::{Exercise, Learner, Trained, weights};

/// Fewest records on either side that say anything.
const RECORDS_MIN: usize = 20;
/// How far one mean gradient as long as the clip norm moves the weights, as it is tried.
const STRIDES: [f64; 4] = [0.25, 0.5, 1.0, 2.0];
/// Rounds of a rehearsal.
pub const ROUNDS: u32 = 30;
/// Rounds that [`Lab::tuned`] runs over all the settings that it tries.
pub const TUNING_ROUNDS: u64 = STRIDES.len() as u64 * ROUNDS as u64;

/// What is rehearsed.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Plan {
    /// Companies that take part.
    pub companies: u32,
    /// Source records of each, those that never train included.
    pub records: u32,
    /// Aggregators that add noise.
    pub aggregators: u8,
    /// ε and δ of all rounds together; nothing: no noise.
    pub privacy: Option<(f64, f64)>,
    /// The norm that gradients are clipped to.
    pub clip: f64,
    /// How far one mean gradient moves the weights.
    pub learning_rate: f64,
    pub rounds: u32,
    /// Companies that send the worst report that is accepted.
    pub hostile: u32,
    /// What noise is drawn from.
    pub seed: u64,
}

impl Plan {
    /// Records of all companies that train.
    #[must_use]
    pub fn training_records(&self) -> u32 {
        let all = u64::from(self.companies) * u64::from(self.records);
        u32::try_from(all * 4 / 5).unwrap_or(u32::MAX).max(1)
    }
}

/// A release beside its author's data.
#[derive(Debug)]
pub struct Lab {
    /// Several processes of the same release.
    learners: Vec<Learner>,
    config: SupervisorConfig,
    spec: RunnerSpec,
    signature: Signature,
    loss: Loss,
    labels: Vec<String>,
    given: DatasetSchema,
    slices: Vec<String>,
    names: Vec<String>,
    base: Vec<f32>,
    training: Vec<Exercise>,
    held_out: Vec<Source>,
}

/// A release that is to be rehearsed.
#[derive(Debug)]
pub struct Rehearsed<'a> {
    /// What its runner is started with; its artifact is the model's file.
    pub spec: RunnerSpec,
    /// What it takes and returns.
    pub signature: Signature,
    /// The part of it that is trained.
    pub part: &'a str,
    /// What gradients are of.
    pub loss: Loss,
    /// Most records that train: more take longer.
    pub records_max: usize,
    /// Processes that take gradients at a time.
    pub processes: usize,
}

/// The names and values of the parameters in one part of a TorchScript file. It does not run the model.
///
/// # Errors
/// The file has no such part, or the part has more parameters than a campaign can train.
pub fn trainable(model: &Path, part: &str) -> Result<(Vec<String>, Vec<f32>), CommandError> {
    let mut file = fs::File::open(model).map_err(storage)?;
    let names = parameters(&mut file, part).map_err(invalid)?;
    let places = Weights::find(&mut file, &names).map_err(invalid)?;
    if places.len() > LENGTH_MAX as usize {
        return Err(invalid(format!(
            "'{part}' has {} parameters, but a campaign trains at most {LENGTH_MAX}; choose a smaller part, or plan without \
             --train to train a head on the model's features",
            places.len()
        )));
    }
    let values = places.read(&mut file).map_err(invalid)?;
    Ok((names, values))
}

impl Lab {
    /// Starts the release, and makes its inputs of the records.
    ///
    /// # Errors
    /// It cannot be trained, does not fit the data, or there are too few records.
    pub async fn open(
        config: SupervisorConfig,
        rehearsed: Rehearsed<'_>,
        (given, labels): (DatasetSchema, Vec<String>),
        sources: Vec<Source>,
        slices: Vec<String>,
    ) -> Result<Self, CommandError> {
        let Rehearsed {
            spec,
            signature,
            part,
            loss,
            records_max,
            processes,
        } = rehearsed;
        let (names, base) = trainable(&spec.artifact, part)?;
        let trained = Trained {
            parameters: &names,
            loss,
        };
        let start = || Learner::start(&config, spec.clone(), &signature, (&given, &labels), trained);
        let learners = try_join_all((0..processes.max(1)).map(|_| start())).await?;
        let (held_out, mut training): (Vec<Source>, Vec<Source>) =
            sources.into_iter().partition(never_trains);
        // Files are often sorted by class, and their beginning stands for nothing.
        training.sort_by_cached_key(|source| *blake3::hash(source.record_id.as_bytes()).as_bytes());
        let exercise = |source: &Source| learners.first()?.exercise(source, &slices, Default::default());
        let training: Vec<Exercise> = training.iter().filter_map(exercise).take(records_max).collect();
        let fewest = training.len().min(held_out.len());
        if fewest < RECORDS_MIN {
            return Err(invalid(format!(
                "found {} training records and {} held-out records; a rehearsal needs {RECORDS_MIN} of each, about {} \
                     in total",
                training.len(),
                held_out.len(),
                RECORDS_MIN * 6
            )));
        }
        Ok(Self {
            learners,
            config,
            spec,
            signature,
            loss,
            labels,
            given,
            slices,
            names,
            base,
            training,
            held_out,
        })
    }

    /// Numbers that are trained.
    #[must_use]
    pub fn numbers(&self) -> usize {
        self.base.len()
    }

    /// Records that train here, and that are kept to judge by.
    #[must_use]
    pub fn records(&self) -> [usize; 2] {
        [self.training.len(), self.held_out.len()]
    }

    /// The weights that the release has.
    #[must_use]
    pub fn base(&self) -> &[f32] {
        &self.base
    }

    /// One gradient for each training record; nothing where it has none.
    ///
    /// # Errors
    /// The process does not start again.
    pub async fn gradients(&self, at: &[f32]) -> Result<Vec<Option<Vec<f32>>>, CommandError> {
        let at = weights(at);
        let each = self.training.len().div_ceil(self.learners.len().max(1)).max(1);
        let parts = self.learners.iter().zip(self.training.chunks(each));
        let parts = try_join_all(parts.map(|(learner, exercises)| all(learner, &at, exercises))).await?;
        Ok(parts.into_iter().flatten().collect())
    }

    /// The clip norm to propose: nine in ten gradients are longer at the release's own weights. Noise grows with the norm, and
    /// what remains of long gradients is their direction. It has one digit.
    ///
    /// # Errors
    /// As [`Self::gradients`].
    pub async fn clip(&self) -> Result<f64, CommandError> {
        let length = |gradient: &Vec<f32>| {
            let squares = gradient.iter().map(|value| f64::from(*value).powi(2));
            squares.sum::<f64>().sqrt()
        };
        let gradients = self.gradients(&self.base).await?;
        let mut lengths: Vec<f64> = gradients.iter().flatten().map(length).collect();
        lengths.retain(|length| length.is_finite());
        lengths.sort_by(f64::total_cmp);
        let short = lengths.get(lengths.len() / 10).copied().unwrap_or(1.0);
        Ok(one_digit(short.max(1e-3)))
    }

    /// The weights that a campaign results in. `on_round` is called after each round.
    ///
    /// # Errors
    /// The process does not start again, or the plan fits no campaign.
    pub async fn train(&self, plan: &Plan, on_round: &dyn Fn()) -> Result<Vec<f32>, CommandError> {
        let length = u32::try_from(self.base.len()).unwrap_or(u32::MAX);
        let steps = grid(length);
        let shape = gradient_shape(length, norm_max(plan.records, steps), steps).ok_or_else(|| {
            invalid(format!(
                "there are {length} trainable parameters, but a report supports 1 to {LENGTH_MAX}"
            ))
        })?;
        let noise = plan
            .privacy
            .map(|promise| noise(promise, shape, plan.rounds))
            .transpose()?;
        let recipe = Recipe {
            clip: plan.clip,
            learning_rate: plan.learning_rate,
            records: plan.training_records(),
            rounds: plan.rounds,
            steps,
        };
        let mut training = Training::new(recipe, &self.base);
        let mut rng = ChaCha20Rng::seed_from_u64(plan.seed);
        while !training.is_done() {
            let gradients = self.gradients(&training.weights()).await?;
            let mut released = sum(&gradients, shape, plan);
            if let Some(noise) = &noise {
                for value in &mut released {
                    *value += (0..plan.aggregators)
                        .map(|_| noise.sample(&mut rng))
                        .sum::<i128>();
                }
            }
            training.step(&released);
            on_round();
        }
        Ok(training.result())
    }

    /// How the release does with other weights on the records that never train: the part of right answers, or for numbers the
    /// mean absolute error.
    ///
    /// # Errors
    /// The release does not start with them.
    pub async fn score(&self, weights: &[f32]) -> Result<f64, CommandError> {
        let folder = tempfile::tempdir().map_err(storage)?;
        let artifact = folder.path().join("model.pt");
        let mut original = fs::File::open(&self.spec.artifact).map_err(storage)?;
        let mut copy = OpenOptions::new();
        let copy = copy.read(true).write(true).create_new(true).open(&artifact);
        let mut copy = copy.map_err(storage)?;
        std::io::copy(&mut original, &mut copy).map_err(storage)?;
        let places = Weights::find(&mut copy, &self.names).map_err(invalid)?;
        places.write(&mut copy, weights).map_err(invalid)?;
        drop(copy);
        self.judge(artifact).await
    }

    async fn judge(&self, artifact: PathBuf) -> Result<f64, CommandError> {
        let spec = RunnerSpec {
            artifact,
            ..self.spec.clone()
        };
        let failed = |error: &dyn std::fmt::Display| CommandError::new("runner", error.to_string());
        let runner = Runner::start(&self.config, spec)
            .await
            .map_err(|error| failed(&error))?;
        let preparation = Preparation::new(&self.signature, &self.given).map_err(invalid)?;
        let viewed = self.held_out.iter().flat_map(|source| {
            let views = self
                .slices
                .iter()
                .filter_map(|slice| source.views.get(slice.as_str()));
            let words = &source.attributes;
            views.map(move |view| (Record { view, words }, &source.target))
        });
        let (records, targets): (Vec<Record<'_>>, Vec<&Target>) = viewed.unzip();
        let (mut sum, mut targets) = (0.0, targets.into_iter());
        for request in preparation.requests(&records) {
            let mut request = request.map_err(invalid)?;
            let outputs = runner.infer(std::mem::take(&mut request.inputs)).await;
            let outputs = outputs.map_err(|error| failed(&error))?;
            let truths: Vec<&Target> = targets.by_ref().take(request.records).collect();
            sum += match self.loss {
                Loss::CrossEntropy => {
                    let classifier = Classifier::new(&self.signature, &self.labels).map_err(invalid)?;
                    let said = classifier.read(&outputs).and_then(|said| request.answers(said));
                    let right = said
                        .map_err(invalid)?
                        .into_iter()
                        .zip(truths)
                        .filter(|(answer, truth)| {
                            let class = answer.class().and_then(|class| classifier.classes.get(class));
                            matches!(truth, Target::Class(label) if Some(label) == class)
                        });
                    right.count() as f64
                }
                Loss::SquaredError => {
                    let regressor = Regressor::new(&self.signature).map_err(invalid)?;
                    let said = regressor.read(&outputs).and_then(|said| request.answers(said));
                    let error = |(answer, truth): (f64, &Target)| match truth {
                        Target::Value(value) => (answer - value).abs(),
                        _ => 0.0,
                    };
                    said.map_err(invalid)?.into_iter().zip(truths).map(error).sum()
                }
            };
        }
        runner.shutdown().await;
        Ok(sum / records.len().max(1) as f64)
    }

    /// The score of always naming the class that most records have which judge; nothing for predicted numbers.
    #[must_use]
    pub fn floor(&self) -> Option<f64> {
        let mut counts = BTreeMap::new();
        for source in &self.held_out {
            let views = self
                .slices
                .iter()
                .filter(|slice| source.views.contains_key(slice.as_str()));
            if let Target::Class(label) = &source.target {
                *counts.entry(label).or_insert(0_usize) += views.count();
            }
        }
        let all: usize = counts.values().sum();
        counts
            .into_values()
            .max()
            .map(|most| most as f64 / all.max(1) as f64)
    }

    /// Whether a score is better than another.
    #[must_use]
    pub fn is_better(&self, one: f64, other: f64) -> bool {
        match self.loss {
            Loss::CrossEntropy => one > other,
            Loss::SquaredError => one < other,
        }
    }

    /// The same plan with the learning rate that does best, and its score.
    ///
    /// # Errors
    /// As [`Self::train`] and [`Self::score`].
    pub async fn tuned(&self, plan: &Plan, on_round: &dyn Fn()) -> Result<(Plan, f64), CommandError> {
        let mut best: Option<(Plan, f64)> = None;
        for stride in STRIDES {
            let tried = Plan {
                rounds: ROUNDS,
                learning_rate: one_digit(stride / plan.clip),
                ..*plan
            };
            let score = self.score(&self.train(&tried, on_round).await?).await?;
            if best.is_none_or(|(_, before)| self.is_better(score, before)) {
                best = Some((tried, score));
            }
        }
        best.ok_or_else(|| invalid("no settings were tried"))
    }
}

/// The gradients of some records, one after the other.
async fn all(
    learner: &Learner,
    at: &Tensor,
    exercises: &[Exercise],
) -> Result<Vec<Option<Vec<f32>>>, CommandError> {
    let mut found = Vec::with_capacity(exercises.len());
    for exercise in exercises {
        found.push(learner.gradient(at, exercise).await?);
    }
    Ok(found)
}

/// A positive number rounded to its first digit, as people write it.
fn one_digit(number: f64) -> f64 {
    format!("{number:.0e}").parse().unwrap_or(number)
}

/// The noise of one aggregator in one round.
fn noise((epsilon, delta): (f64, f64), shape: Shape, rounds: u32) -> Result<DiscreteGaussian, CommandError> {
    let (epsilon, delta) = (
        Epsilon::new(epsilon).map_err(invalid)?,
        Delta::new(delta).map_err(invalid)?,
    );
    let all = shape.l2_sensitivity_squared().saturating_mul(rounds.into());
    let scale = calibrate(all, epsilon, delta).map_err(invalid)?;
    DiscreteGaussian::new(Ratio::from(scale.sigma_squared)).map_err(invalid)
}

/// The reports of all companies added up. The author's records stand for theirs, again and again where they are fewer.
fn sum(gradients: &[Option<Vec<f32>>], shape: Shape, plan: &Plan) -> Vec<i128> {
    let companies = plan.companies.max(1);
    let honest = companies.saturating_sub(plan.hostile);
    let mut all = vec![0_i128; shape.len()];
    let count = usize::try_from(plan.training_records()).unwrap_or(usize::MAX);
    let step = usize::try_from(companies).unwrap_or(1);
    for company in 0..usize::try_from(honest).unwrap_or(0) {
        let mut sum = GradientSum::new(shape);
        for at in (company..count).step_by(step) {
            if let Some(Some(gradient)) = gradients.get(at % gradients.len().max(1)) {
                sum.add(gradient, plan.clip);
            }
        }
        for (all, value) in all.iter_mut().zip(sum.report()) {
            *all += i128::from(value);
        }
    }
    // The most harm: as long as a report may be, against what the others say.
    let length = all
        .iter()
        .map(|value| (*value as f64).powi(2))
        .sum::<f64>()
        .sqrt()
        .max(1.0);
    let against = -f64::from(shape.norm_max()) * f64::from(plan.hostile) / length;
    #[expect(
        clippy::cast_possible_truncation,
        reason = "no report is longer than 2^28 steps"
    )]
    for value in &mut all {
        *value += (*value as f64 * against) as i128;
    }
    all
}
