//! A release that answers with gradients, one source record at a time. A record whose gradient is none (a crash, a time-out, an
//! unknown label) counts as zero.

use fieldmark_node_core::io::CommandError;
use fieldmark_node_data::{Source, Target};
use fieldmark_prediction::{
    Classifier, DatasetSchema, LabelRules, Preparation, Record, Regressor, Signature,
};
use fieldmark_protocol::campaign::Loss;
use fieldmark_protocol::manifest::Role;
use fieldmark_supervisor::{InferError, Runner, RunnerSpec, SupervisorConfig, Training};
use fieldmark_tensors::{Datatype, Elements, Tensor};

/// The truth of a row that only fills a request up.
const NO_CLASS: i64 = -100;

/// What is trained of a release, and how its answers are compared with the truth.
#[derive(Debug, Clone, Copy)]
pub struct Trained<'a> {
    /// Names of the parameters, in the order of gradients.
    pub parameters: &'a [String],
    /// What gradients are of.
    pub loss: Loss,
}

/// A release with the records of one dataset before it.
#[derive(Debug)]
pub struct Learner {
    runner: Runner,
    preparation: Preparation,
    /// The model's classes in the order of its scores; none where it predicts numbers.
    classes: Option<Vec<String>>,
}

/// A source record as gradients are taken of it.
#[derive(Debug, Clone)]
pub struct Exercise {
    /// Requests, each with the part of the record's views that it is about.
    requests: Vec<(Vec<Tensor>, f32)>,
}

impl Learner {
    /// Starts the process, and compares the release with what the dataset has.
    ///
    /// # Errors
    /// `invalid` where they do not fit, `runner` where the release cannot be trained, with the reason.
    pub async fn start(
        config: &SupervisorConfig,
        spec: RunnerSpec,
        signature: &Signature,
        of: (&DatasetSchema, &[String]),
        trained: Trained<'_>,
    ) -> Result<Self, CommandError> {
        Self::of(config, spec, signature, of, trained, None).await
    }

    /// The same for private records, each of which is answered by a process of its own: with the release's public sample, as long
    /// as what one record makes of it, and the weights that it is tried with.
    ///
    /// # Errors
    /// As [`Learner::start`]; also where the release has no gradient on its own sample.
    pub async fn private(
        config: &SupervisorConfig,
        spec: RunnerSpec,
        signature: &Signature,
        of: (&DatasetSchema, &[String]),
        trained: Trained<'_>,
        sample: (Vec<Tensor>, &[f32]),
    ) -> Result<Self, CommandError> {
        Self::of(config, spec, signature, of, trained, Some(sample)).await
    }

    async fn of(
        config: &SupervisorConfig,
        spec: RunnerSpec,
        signature: &Signature,
        (given, labels): (&DatasetSchema, &[String]),
        trained: Trained<'_>,
        sample: Option<(Vec<Tensor>, &[f32])>,
    ) -> Result<Self, CommandError> {
        let unfit = |detail: String| CommandError::new("invalid", format!("{}: {detail}", signature.title));
        let preparation = Preparation::new(signature, given).map_err(|error| unfit(error.to_string()))?;
        let classes = match trained.loss {
            Loss::CrossEntropy => {
                let is_probability = signature
                    .outputs
                    .first()
                    .is_some_and(|output| output.role == Some(Role::Probabilities));
                if is_probability {
                    return Err(unfit(
                        "the model's first output is probabilities, but cross-entropy needs logits: save the model without \
                         its final softmax"
                            .to_owned(),
                    ));
                }
                let classifier =
                    Classifier::new(signature, labels).map_err(|error| unfit(error.to_string()))?;
                Some(classifier.classes)
            }
            Loss::SquaredError => {
                Regressor::new(signature).map_err(|error| unfit(error.to_string()))?;
                let fixed = signature.inputs.first().and_then(|input| input.shape.first());
                if let Some(rows @ 2..) = fixed {
                    return Err(unfit(format!(
                        "the model has a fixed batch size of {rows}, but squared error is computed per record: trace it \
                         with a dynamic batch dimension or a batch size of 1"
                    )));
                }
                None
            }
        };
        let training = Training {
            parameters: trained.parameters.to_vec(),
            loss: match trained.loss {
                Loss::CrossEntropy => fieldmark_supervisor::Loss::CrossEntropy,
                Loss::SquaredError => fieldmark_supervisor::Loss::SquaredError,
            },
        };
        let spec = match sample {
            Some((inputs, at)) => spec.private(exercised(inputs, weights(at), classes.is_some())),
            None => spec,
        };
        let runner = Runner::start(config, spec.training(training)).await;
        let runner = runner.map_err(|error| CommandError::new("runner", error.to_string()))?;
        Ok(Self {
            runner,
            preparation,
            classes,
        })
    }

    /// Its process.
    #[must_use]
    pub fn runner(&self) -> &Runner {
        &self.runner
    }

    /// A record as the model takes it, all its views in these slices together; nothing where it has none, or no truth that the
    /// model knows.
    #[must_use]
    pub fn exercise(&self, source: &Source, slices: &[String], rules: LabelRules<'_>) -> Option<Exercise> {
        let truth = self.truth(&source.target, rules)?;
        let words = &source.attributes;
        let views = slices.iter().filter_map(|slice| source.views.get(slice.as_str()));
        let records: Vec<Record<'_>> = views.map(|view| Record { view, words }).collect();
        let mut requests = Vec::new();
        for request in self.preparation.requests(&records) {
            let request = request.ok()?;
            let truths = truth.rows(request.records, request.rows)?;
            let part = request.records as f32 / records.len() as f32;
            let mut inputs = request.inputs;
            inputs.push(truths);
            requests.push((inputs, part));
        }
        (!requests.is_empty()).then_some(Exercise { requests })
    }

    fn truth(&self, target: &Target, rules: LabelRules<'_>) -> Option<Truth> {
        match (&self.classes, target) {
            (Some(classes), Target::Class(label)) => {
                let label = rules.class(label, classes)?;
                let class = classes.iter().position(|class| class == label)?;
                Some(Truth::Class(i64::try_from(class).ok()?))
            }
            (None, Target::Value(value)) => Some(Truth::Value(*value)),
            _ => None,
        }
    }

    /// The gradient of a record's mean loss; nothing where it has none.
    ///
    /// # Errors
    /// When there is no process any more, which no record can cause.
    pub async fn gradient(
        &self,
        weights: &Tensor,
        exercise: &Exercise,
    ) -> Result<Option<Vec<f32>>, CommandError> {
        let mut sum: Vec<f32> = Vec::new();
        for (inputs, part) in &exercise.requests {
            // Weights stand before the truths.
            let mut inputs = inputs.clone();
            inputs.insert(inputs.len().saturating_sub(1), weights.clone());
            let outputs = match self.runner.infer(inputs).await {
                Ok(outputs) => outputs,
                Err(
                    error @ (InferError::BackingOff { .. }
                    | InferError::Restart { .. }
                    | InferError::Gone { .. }
                    | InferError::Stopped { .. }),
                ) => return Err(CommandError::new("runner", error.to_string())),
                Err(_) => return Ok(None),
            };
            let Some(gradient) = outputs.first() else {
                return Ok(None);
            };
            let bytes = gradient.elements.to_bytes();
            let numbers = bytes
                .as_chunks::<4>()
                .0
                .iter()
                .map(|four| f32::from_le_bytes(*four));
            sum.resize(bytes.len() / 4, 0.0);
            for (sum, number) in sum.iter_mut().zip(numbers) {
                *sum += part * number;
            }
        }
        Ok(Some(sum))
    }
}

/// What a sample asks for: its inputs, weights, and a truth for each row.
fn exercised(inputs: Vec<Tensor>, weights: Tensor, has_classes: bool) -> Vec<Tensor> {
    let rows = inputs.first().and_then(|input| input.shape.first());
    let rows = rows.and_then(|rows| usize::try_from(*rows).ok()).unwrap_or(1);
    let truth = if has_classes {
        Truth::Class(0)
    } else {
        Truth::Value(0.0)
    };
    inputs
        .into_iter()
        .chain([weights])
        .chain(truth.rows(rows, rows))
        .collect()
}

/// Weights as an input.
#[must_use]
pub fn weights(values: &[f32]) -> Tensor {
    let count = i64::try_from(values.len()).unwrap_or(i64::MAX);
    Tensor::fp32("weights", [count], values)
}

#[derive(Debug, Clone, Copy)]
enum Truth {
    Class(i64),
    Value(f64),
}

impl Truth {
    /// The truth of as many rows as a request holds, of which the last may only fill it up.
    fn rows(self, records: usize, rows: usize) -> Option<Tensor> {
        let count = i64::try_from(rows).ok()?;
        match self {
            Self::Class(class) => {
                let class = |row| if row < records { class } else { NO_CLASS };
                let bytes: Vec<u8> = (0..rows).flat_map(|row| class(row).to_le_bytes()).collect();
                Some(Tensor {
                    name: "truths".to_owned(),
                    datatype: Datatype::Int64,
                    shape: vec![count],
                    elements: Elements::Dense(bytes.into()),
                })
            }
            #[expect(
                clippy::cast_possible_truncation,
                reason = "models compute in single precision"
            )]
            Self::Value(value) => {
                (records == rows).then(|| Tensor::fp32("truths", [count, 1], &vec![value as f32; rows]))
            }
        }
    }
}
