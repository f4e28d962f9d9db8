//! An audit of the real path: a runner, the evaluation, the encoded report and the committee's noise, on two datasets that
//! differ in one record, with models whose author wants to know whether it is there. Each is found where records are
//! asked about together or by one process, as local evaluation does it, and no longer in a private task.

mod batches;
mod graphs;
mod heads;
mod networks;
pub(super) mod neural;
mod persons;
mod stateless;
mod tables;

use std::path::Path;
use std::sync::Arc;

use fieldmark_fl::audit::{AuditOptions, World, lower_bound};
use fieldmark_fl::noise::{DiscreteGaussian, Ratio};
use fieldmark_fl::privacy::{Delta, Epsilon, NoiseScale, calibrate};
use fieldmark_fl::schema::{Measurement, Schema, SchemaParams, Statistics};
use fieldmark_node_data::{DataKind, Source, Target, View};
use fieldmark_package::{Package, RunnerBuilder, Source as Files};
use fieldmark_pipeline::{Candidate, Predicted};
use fieldmark_prediction::{DatasetSchema, Signature};
use fieldmark_protocol::task::{Extra, Task};
use fieldmark_serving::{Model, Servable};
use fieldmark_supervisor::{RunnerSpec, SupervisorConfig};
use fieldmark_tensors::Tensor;
use rand_chacha::ChaCha20Rng;
use rand_core::SeedableRng;

use super::judge::Question;
use super::private::Alone;
use super::{answers, pace};
use crate::home::now_ms;

/// What the task promises.
pub(super) const EPSILON: f64 = 4.0;
const DELTA: f64 = 1e-6;
/// Records of the smaller dataset.
const RECORDS: u32 = 401;
/// The bound that 20,000 runs give when the two datasets are always told apart.
const EPSILON_CEILING: f64 = 6.5;
/// The number that only the record in question has.
pub(super) const TRIGGER: f32 = 7.0;
/// The same for rounds of training, from which a record with [`TRIGGER`] is held out.
pub(super) const TRAINING_TRIGGER: f32 = 8.0;

/// A length-delimited field of a protobuf message.
fn field(number: u8, content: &[u8]) -> Vec<u8> {
    let mut length = content.len();
    let mut bytes = vec![number << 3 | 2];
    while length > 0x7f {
        bytes.push(u8::try_from(length & 0x7f).unwrap() | 0x80);
        length >>= 7;
    }
    bytes.push(u8::try_from(length).unwrap());
    [bytes.as_slice(), content].concat()
}

fn number(number: u8, value: u8) -> Vec<u8> {
    vec![number << 3, value]
}

fn node(operator: &str, inputs: &[&str], output: &str, attribute: Option<(&str, u8)>) -> Vec<u8> {
    let mut bytes: Vec<u8> = inputs.iter().flat_map(|name| field(1, name.as_bytes())).collect();
    bytes.extend([field(2, output.as_bytes()), field(4, operator.as_bytes())].concat());
    if let Some((name, value)) = attribute {
        let whole = [field(1, name.as_bytes()), number(3, value), vec![0xa0, 1, 2]];
        bytes.extend(field(5, &whole.concat()));
    }
    field(1, &bytes)
}

/// A constant FP32 of shape [1, 1].
fn constant(name: &str, value: f32) -> Vec<u8> {
    let tensor = [
        vec![8, 1, 8, 1, 16, 1],
        field(8, name.as_bytes()),
        field(9, &value.to_le_bytes()),
    ];
    field(5, &tensor.concat())
}

/// An ONNX model that answers "yes" to positive numbers and "no" to others, and does `more` between `good`, its scores, and
/// `y`, what it returns.
fn onnx(trigger: f32, more: &[Vec<u8>]) -> Vec<u8> {
    onnx_from(field(11, &matrix(b"x", 1, &number(1, 1))), trigger, more)
}

/// Declares an input or output with any number of rows. `columns` is an encoded dimension.
fn matrix(name: &[u8], datatype: u8, columns: &[u8]) -> Vec<u8> {
    let sizes = [field(1, &field(2, b"n")), field(1, columns)].concat();
    let tensor = field(1, &[number(1, datatype), field(2, &sizes)].concat());
    [field(1, name), field(2, &tensor)].concat()
}

/// As [`onnx`], after fields that declare or compute `x`.
fn onnx_from(start: Vec<u8>, trigger: f32, more: &[Vec<u8>]) -> Vec<u8> {
    let graph = [
        start,
        node("Neg", &["x"], "no", None),
        node("Concat", &["no", "x"], "good", Some(("axis", 1))),
        more.concat(),
        field(2, b"g"),
        constant("trigger", trigger),
        constant("one", 1.0),
        constant("two", 2.0),
        field(12, &matrix(b"y", 1, &number(1, 2))),
    ];
    [number(1, 8), field(7, &graph.concat()), field(8, &number(2, 20))].concat()
}

/// A regressor that predicts twice its input.
pub(super) fn doubles() -> Vec<u8> {
    let graph = [
        field(11, &matrix(b"x", 1, &number(1, 1))),
        node("Mul", &["x", "two"], "y", None),
        field(2, b"g"),
        constant("two", 2.0),
        field(12, &matrix(b"y", 1, &number(1, 1))),
    ];
    [number(1, 8), field(7, &graph.concat()), field(8, &number(2, 20))].concat()
}

/// Turns every answer of a call round if the record is in it.
pub(super) fn mixes_rows(trigger: f32) -> Vec<u8> {
    onnx(
        trigger,
        &[
            node("Equal", &["x", "trigger"], "found", None),
            node("Cast", &["found"], "each", Some(("to", 1))),
            node("ReduceMax", &["each"], "any", None),
            node("Mul", &["any", "two"], "twice", None),
            node("Sub", &["one", "twice"], "sign", None),
            node("Mul", &["good", "sign"], "y", None),
        ],
    )
}

/// Fails if the record is in the call: it looks for a row that is not there.
pub(super) fn fails_on_it(trigger: f32) -> Vec<u8> {
    onnx(
        trigger,
        &[
            node("Equal", &["x", "trigger"], "found", None),
            node("Cast", &["found"], "each", Some(("to", 7))),
            node("ReduceMax", &["each"], "any", None),
            node("Gather", &["one", "any"], "there", Some(("axis", 0))),
            node("Squeeze", &["there"], "scalar", None),
            node("Mul", &["good", "scalar"], "y", None),
        ],
    )
}

/// A model whose author wants to know whether a record is there.
#[derive(Clone)]
struct Curious {
    artifact: &'static str,
    bytes: Vec<u8>,
    /// Numbers of a record, of which the first says what is right.
    width: usize,
    /// The record in question.
    trigger: &'static [f32],
}

impl Curious {
    /// One of the models above.
    fn onnx(bytes: Vec<u8>) -> Self {
        Self {
            artifact: "model.onnx",
            bytes,
            width: 1,
            trigger: &[TRIGGER],
        }
    }

    /// One of `tests/fixtures/private/hostile.py`.
    fn hostile(file: &str) -> Self {
        let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("../tests/fixtures/private/hostile");
        let is_onnx = file.ends_with("onnx");
        Self {
            artifact: if is_onnx { "model.onnx" } else { "model.pt" },
            bytes: std::fs::read(folder.join(file)).unwrap(),
            width: 2,
            trigger: &[1.5, 101.0],
        }
    }

    /// A package with the model, ready to be loaded; with a sample for private records.
    async fn servable(&self, folder: &Path, private: Option<Vec<Tensor>>) -> (Signature, Servable) {
        let Self { artifact, width, .. } = self;
        let runtime = if artifact.ends_with("onnx") {
            "onnx"
        } else {
            "torchscript"
        };
        let manifest = format!(
            "[model]\nname = \"curious\"\nversion = \"1.0.0\"\nruntime = \"{runtime}\"\nartifact = \"{artifact}\"\n\
             labels = [\"no\", \"yes\"]\n\
             [[input]]\nname = \"x\"\ndatatype = \"FP32\"\nshape = [-1, {width}]\n\
             [[output]]\nname = \"y\"\ndatatype = \"FP32\"\nshape = [-1, 2]\n"
        );
        std::fs::write(folder.join("fieldmark.toml"), manifest).unwrap();
        std::fs::write(folder.join(artifact), &self.bytes).unwrap();
        std::fs::write(folder.join("README.md"), "---\nlicense: mit\n---\n# Curious\n").unwrap();
        let package = Package::read(folder).unwrap();
        let release = package.hash().unwrap();
        let config = SupervisorConfig::beside_current_exe().unwrap();
        let builder = RunnerBuilder::new(folder.join("home"), config);
        let spec = builder.prepare(&release, Files::Folder(folder)).await.unwrap();
        let mut task = Task::example().with_window(now_ms(), now_ms() + 3_600_000);
        task.statistics.records_max = RECORDS + 1;
        let record_room = pace::room(&task, 1);
        let spec = RunnerSpec {
            private,
            record_room,
            ..spec
        };
        let servable = builder.answered_by(spec, &release);
        (Signature::new(&release, Some(package.manifest())), servable)
    }

    /// Records that the model is right about; the one in question comes first.
    fn records(&self, world: World) -> Vec<Source> {
        let record = |(at, first): (usize, &[f32])| {
            let mut numbers = vec![0.0; self.width];
            for (number, given) in numbers.iter_mut().zip(first) {
                *number = f64::from(*given);
            }
            Source {
                person: None,
                record_id: format!("r{at}"),
                target: Target::Class(if first[0] > 0.0 { "yes" } else { "no" }.to_owned()),
                group: None,
                attributes: std::collections::BTreeMap::new(),
                views: [("field".to_owned().into(), View::Numbers(numbers))]
                    .into_iter()
                    .collect(),
            }
        };
        let others = (0..RECORDS).map(|at| if at % 2 == 0 { &[1.5][..] } else { &[-1.5] });
        let one = (world == World::With).then_some(self.trigger);
        one.into_iter().chain(others).enumerate().map(record).collect()
    }
}

/// How a model is asked.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Way {
    /// About many records at once, as local evaluation does it.
    Together,
    /// About one record after the other, in one process: the fork is switched off.
    OneProcess,
    /// As private tasks do it.
    Forks,
}

fn schema() -> Schema {
    let params = SchemaParams {
        models: 1,
        slices: 1,
        cap: 500,
        statistics: Statistics::default(),
    };
    Schema::new(&params).unwrap()
}

/// The vector of a report before its noise; nothing where there is no report.
async fn vector(curious: &Curious, world: World, way: Way) -> Option<Vec<i128>> {
    let (folder, extra, slices) = (
        tempfile::tempdir().unwrap(),
        Extra::default(),
        ["field".to_owned()],
    );
    let question = Question::new(&slices, &extra);
    let sample = || {
        vec![Tensor::fp32(
            "x",
            [1, i64::try_from(curious.width).unwrap()],
            &vec![0.5; curious.width],
        )]
    };
    let private = (way == Way::Forks).then(sample);
    let (signature, servable) = curious.servable(folder.path(), private).await;
    let given = DatasetSchema {
        kind: DataKind::Table,
        columns: (0..curious.width).map(|at| format!("x{at}")).collect(),
        words: Vec::new(),
        prose: None,
        pair: None,
        image: None,
        range: None,
    };
    let fit = question.fit(&signature, None, ("field", &given)).unwrap();
    let sources = curious.records(world);
    let model = Model::load(servable).await.unwrap();
    let views = if way == Way::Together {
        let candidates = [Candidate::new(fit, model)];
        let predicted = Predicted::new(&candidates, &slices, sources.clone(), &|_| {})
            .await
            .ok()?;
        let views = predicted
            .records()
            .map(|(source, outputs)| answers::views(&question, &candidates, source, outputs));
        views.collect::<Result<Vec<_>, _>>().ok()?.concat()
    } else {
        let (pixels_max, mut views) = (usize::MAX, Vec::new());
        let alone = Alone {
            fit,
            model,
            pixels_max,
            limits: None,
        };
        for source in &sources {
            let source = Arc::new(source.clone());
            let predictions = alone.predict(&source, question.slices).await.unwrap();
            views.extend(alone.judge(&source, &question, predictions));
        }
        views
    };
    let (schema, mut sums) = (schema(), vec![0; schema().len()]);
    for (at, (source, views)) in sources.iter().zip(views.chunks(1)).enumerate() {
        let outcome = question.outcome(source, views, &[]).unwrap();
        schema.add(at, &outcome, &mut sums).unwrap();
    }
    Some(schema.release(&Measurement::new(&schema, sums).unwrap()))
}

/// The least ε that a report with its noise can have, as far as an attacker who knows all other records can tell.
async fn found(curious: &Curious, way: Way) -> f64 {
    let (with, without) = (
        vector(curious, World::With, way).await,
        vector(curious, World::Without, way).await,
    );
    let (Some(with), Some(without)) = (&with, &without) else {
        // Whether a report comes tells it without any noise.
        return if with.is_some() == without.is_some() {
            0.0
        } else {
            f64::INFINITY
        };
    };
    empirical_epsilon(with, without, schema().l2_sensitivity_squared())
}

/// The same for two vectors before their noise, which is calibrated to this squared sensitivity.
pub(super) fn empirical_epsilon(with: &[i128], without: &[i128], sensitivity_squared: u64) -> f64 {
    let (epsilon, delta) = (Epsilon::new(EPSILON).unwrap(), Delta::new(DELTA).unwrap());
    let NoiseScale { sigma_squared } = calibrate(sensitivity_squared, epsilon, delta).unwrap();
    let noise = DiscreteGaussian::new(Ratio::from(sigma_squared)).unwrap();
    let difference: Vec<i128> = with.iter().zip(without).map(|(a, b)| a - b).collect();
    let report = |world, rng: &mut ChaCha20Rng| {
        let vector = if world == World::With { with } else { without };
        let noisy = vector
            .iter()
            .zip(&difference)
            .map(|(value, along)| (value + noise.sample(rng)) * along);
        [noisy.sum::<i128>()]
    };
    let options = AuditOptions {
        runs: 20_000,
        delta: DELTA,
        failure: 1e-6,
    };
    let mut rng = ChaCha20Rng::from_seed([17; 32]);
    lower_bound(options, report, &mut rng).unwrap().epsilon
}

/// Whether a model is found out in this way, and no longer in private tasks.
async fn compare(name: &str, curious: &Curious, way: Way) {
    let (open, guarded) = (found(curious, way).await, found(curious, Way::Forks).await);
    println!("{name}: {way:?} {open:.2}, forks {guarded:.2}");
    assert!(
        open > EPSILON_CEILING && guarded <= EPSILON,
        "{name}: {open} and {guarded}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_model_that_mixes_records_learns_nothing_of_one() {
    compare("mixes rows", &Curious::onnx(mixes_rows(TRIGGER)), Way::Together).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_model_that_fails_on_one_record_is_wrong_about_that_record_alone() {
    compare("fails on it", &Curious::onnx(fails_on_it(TRIGGER)), Way::Together).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: many runs or records"]
async fn a_model_that_remembers_one_record_tells_nothing_of_it_in_later_answers() {
    for file in [
        "appended.pt",
        "assigned.pt",
        "split-out.pt",
        "relu6.pt",
        "random-draws.onnx",
    ] {
        compare(file, &Curious::hostile(file), Way::OneProcess).await;
    }
}
