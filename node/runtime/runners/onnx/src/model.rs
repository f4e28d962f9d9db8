//! A loaded model: inputs in by name, outputs out by name. Texts are run in batches of a limited number of tokens.

use crate::tensor::{concatenated_shape, from_onnx, to_onnx};
use crate::{hidden, thrown, tokens};
use fieldmark_sandbox::{Failure, FailureCode, Input, Model, OUTPUTS_MAX, Outputs, in_order};
use fieldmark_tokens::Tokens;
use ort::session::{Session, SessionInputValue};
use ort::value::{DynValue, Outlet, ValueType};
use std::time::{Duration, Instant};

/// One model, ready to run.
#[derive(Debug)]
pub(crate) struct OnnxModel {
    session: Session,
    inputs: Vec<(String, ValueType)>,
    outputs: Vec<String>,
    /// The name under which the only output is returned, if it is not the graph's.
    alias: Option<String>,
    /// Makes the inputs out of texts.
    tokens: Option<Tokens>,
    /// Whether the graph's shapes allow a request to be run in several batches.
    pub(crate) is_batchable: bool,
}

impl OnnxModel {
    /// The names are those of the manifest; empty ones mean all of the graph, in its order.
    pub(crate) fn new(
        session: Session,
        tokens: Option<Tokens>,
        inputs: &[String],
        outputs: &[String],
    ) -> Result<Self, Failure> {
        let found: Vec<(String, ValueType)> = session.inputs().iter().map(named).collect();
        // With a tokenizer the manifest names the texts, and the graph's own inputs are made of them.
        let inputs = if tokens.is_some() { &[] } else { inputs };
        check("input", inputs, &mut found.iter().map(|(name, _)| name.as_str()))?;
        if let Some((name, _)) = found
            .iter()
            .find(|(name, _)| !inputs.is_empty() && !inputs.contains(name))
        {
            return Err(Failure::new(
                FailureCode::Artifact,
                format!("the model requires input {name:?}, which the manifest does not declare"),
            ));
        }
        check("output", outputs, &mut session.outputs().iter().map(Outlet::name))?;
        let outputs: Vec<String> = match outputs {
            [] => session
                .outputs()
                .iter()
                .map(|output| output.name().to_owned())
                .collect(),
            named => named.to_vec(),
        };
        if outputs.len() > OUTPUTS_MAX {
            return Err(Failure::new(
                FailureCode::Artifact,
                format!(
                    "the model has {} outputs; the limit is {OUTPUTS_MAX}",
                    outputs.len()
                ),
            ));
        }
        let returned = session.outputs().iter();
        let returned = returned.filter(|output| outputs.iter().any(|name| name == output.name()));
        let mut tensors = session.inputs().iter().chain(returned);
        Ok(Self {
            is_batchable: tensors.all(|tensor| tokens::has_batch_axis(tensor.dtype())),
            session,
            inputs: found,
            outputs,
            alias: None,
            tokens,
        })
    }

    /// A model that returns only the tensor that [`hidden::expose`] added, under the name `output`.
    pub(crate) fn of_hidden_layer(
        session: Session,
        tokens: Option<Tokens>,
        inputs: &[String],
        output: Option<&String>,
    ) -> Result<Self, Failure> {
        let mut model = Self::new(session, tokens, inputs, &[hidden::OUTPUT.to_owned()])?;
        model.alias = output.cloned();
        Ok(model)
    }
}

/// The inputs of a request by the graph's names.
fn given<'v>(
    expected: &'v [(String, ValueType)],
    inputs: &'v [Input<'_>],
) -> Result<Vec<(&'v str, SessionInputValue<'v>)>, Failure> {
    let names: Vec<String> = expected.iter().map(|(name, _)| name.clone()).collect();
    let ordered = in_order(&names, inputs)?.into_iter().zip(expected);
    ordered
        .map(|(input, (name, expected))| Ok((name.as_str(), to_onnx(input, expected)?)))
        .collect()
}

fn named(outlet: &Outlet) -> (String, ValueType) {
    (outlet.name().to_owned(), outlet.dtype().clone())
}

/// Every name that the manifest gives is one of the graph's.
fn check(what: &str, named: &[String], found: &mut dyn Iterator<Item = &str>) -> Result<(), Failure> {
    let found: Vec<&str> = found.collect();
    match named.iter().find(|name| !found.contains(&name.as_str())) {
        Some(name) => Err(Failure::new(
            FailureCode::Artifact,
            format!(
                "the manifest declares an {what} {name:?}, but the model has {}",
                found.join(", ")
            ),
        )),
        None => Ok(()),
    }
}

/// The results of the forward passes of one request.
struct Passes {
    /// For each output, its value in each pass.
    values: Vec<Vec<DynValue>>,
    elapsed: Duration,
}

impl Passes {
    /// Runs one forward pass for each batch of inputs.
    fn run<'v>(
        session: &mut Session,
        outputs: &[String],
        batches: impl IntoIterator<Item = Result<Vec<(&'v str, SessionInputValue<'v>)>, Failure>>,
    ) -> Result<Self, Failure> {
        let mut values: Vec<Vec<DynValue>> = outputs.iter().map(|_| Vec::new()).collect();
        let mut elapsed = Duration::ZERO;
        for inputs in batches {
            let (inputs, started) = (inputs?, Instant::now());
            let results = session.run(inputs);
            let mut results = results.map_err(|error| thrown(FailureCode::Model, &error))?;
            elapsed += started.elapsed();
            for (name, values) in outputs.iter().zip(&mut values) {
                let missing = || Failure::output(format!("the model did not return output {name:?}"));
                values.push(results.remove(name).ok_or_else(missing)?);
            }
        }
        Ok(Self { values, elapsed })
    }

    /// Whether every output has one row for each of `rows` texts once its values are concatenated.
    fn has_rows(&self, rows: usize) -> bool {
        let rows_of = |values: &[DynValue]| usize::try_from(*concatenated_shape(values)?.first()?).ok();
        self.values.iter().all(|values| rows_of(values) == Some(rows))
    }
}

impl OnnxModel {
    fn passes(&mut self, inputs: &[Input<'_>]) -> Result<Passes, Failure> {
        let (session, outputs) = (&mut self.session, &self.outputs);
        let Some(tokens) = &self.tokens else {
            return Passes::run(session, outputs, [given(&self.inputs, inputs)]);
        };
        let encoded = tokens.encode(inputs)?;
        let inputs = |batch| tokens::inputs(batch, &self.inputs);
        if let Some(batches) = encoded.split().filter(|_| self.is_batchable) {
            let passes = Passes::run(session, outputs, batches.map(inputs))?;
            if passes.has_rows(encoded.rows()) {
                return Ok(passes);
            }
        }
        Passes::run(session, outputs, [inputs(encoded.whole())])
    }
}

impl Model for OnnxModel {
    fn run(&mut self, inputs: &[Input<'_>], outputs: &mut Outputs<'_>) -> Result<Duration, Failure> {
        let passes = self.passes(inputs)?;
        for (name, values) in self.outputs.iter().zip(&passes.values) {
            from_onnx(self.alias.as_ref().unwrap_or(name).clone(), values, outputs)?;
        }
        Ok(passes.elapsed)
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use crate::load::{Settings, session};
    use crate::warm_up::{self, field, number, product};
    use crate::{library, load};
    use fieldmark_proto::v1::Tensor;
    use fieldmark_sandbox::{Datatype, RunnerLoad, testing};
    use ort::environment::Environment;
    use std::sync::OnceLock;

    /// One environment is all that a process may have.
    pub(crate) fn environment() -> &'static Environment {
        static ENVIRONMENT: OnceLock<Environment> = OnceLock::new();
        ENVIRONMENT.get_or_init(|| {
            let library = library::find(None, None).unwrap();
            let environment = warm_up::open(&library).unwrap();
            warm_up::run(&environment, &Settings::default()).unwrap();
            environment
        })
    }

    #[test]
    fn the_convolution_that_warms_up_cudnn_is_a_valid_model() {
        assert_eq!(warm_up::convolve(environment(), &Settings::default()), Ok(()));
    }

    fn model(bytes: &[u8], inputs: &[&str], outputs: &[&str]) -> Result<OnnxModel, Failure> {
        let session = session(environment(), &Settings::default(), bytes).unwrap();
        let own = |names: &[&str]| names.iter().map(|name| (*name).to_owned()).collect::<Vec<_>>();
        OnnxModel::new(session, None, &own(inputs), &own(outputs))
    }

    /// `y = x` of one dimension of any extent, with elements of ONNX's type number `element`.
    fn identity(element: u8) -> Vec<u8> {
        let value = |name: &[u8]| {
            let shape = field(2, &field(1, &field(2, b"n")));
            let tensor = field(1, &[number(1, element), shape].concat());
            [field(1, name), field(2, &tensor)].concat()
        };
        let node = [field(1, b"x"), field(2, b"y"), field(4, b"Identity")].concat();
        let graph = [
            field(1, &node),
            field(2, b"g"),
            field(11, &value(b"x")),
            field(12, &value(b"y")),
        ]
        .concat();
        [number(1, 8), field(7, &graph), field(8, &number(2, 16))].concat()
    }

    fn matrix(rows: i64, values: &[f32]) -> Tensor {
        Tensor {
            name: "x".into(),
            datatype: "FP32".into(),
            shape: vec![rows, rows],
            data: values.iter().flat_map(|value| value.to_le_bytes()).collect(),
            ..Tensor::default()
        }
    }

    /// A model of texts whose output is an operator applied to `input_ids`. `rows` and `length` are the axes of that.
    fn of_texts(operator: &[u8], rows: &[u8], length: &[u8]) -> OnnxModel {
        let shape = field(2, &[field(1, rows), field(1, length)].concat());
        let kind = |shape: Vec<u8>| field(2, &field(1, &[number(1, 7), shape].concat()));
        let node = [field(1, b"input_ids"), field(2, b"y"), field(4, operator)].concat();
        let graph = [
            field(1, &node),
            field(2, b"g"),
            field(11, &[field(1, b"input_ids"), kind(shape)].concat()),
            field(12, &[field(1, b"y"), kind(Vec::new())].concat()),
        ];
        let bytes = [number(1, 8), field(7, &graph.concat()), field(8, &number(2, 16))].concat();
        let session = session(environment(), &Settings::default(), &bytes).unwrap();
        let tokens = tokens::load(&fieldmark_tokens::testing::request(), &session).unwrap();
        OnnxModel::new(session, tokens, &["text".to_owned()], &[]).unwrap()
    }

    /// Texts of so many tokens; the first word is "soup" in every third one, and "good" in the others.
    fn texts(count: usize, tokens: usize) -> Vec<bytes::Bytes> {
        let word = |at| if at % 3 == 0 { "soup " } else { "good " };
        (0..count).map(|at| word(at).repeat(tokens - 2).into()).collect()
    }

    /// The number of forward passes, and the output.
    fn run_texts(model: &mut OnnxModel, texts: Vec<bytes::Bytes>) -> (usize, Tensor) {
        let shape = vec![i64::try_from(texts.len()).unwrap()];
        let input = Input {
            name: "text",
            shape: &shape,
            content: fieldmark_sandbox::Content::Texts(&texts),
        };
        let passes = model.passes(&[input]).unwrap().values[0].len();
        let request = Tensor {
            name: "text".into(),
            datatype: "BYTES".into(),
            shape,
            texts,
            ..Tensor::default()
        };
        (
            passes,
            testing::run(model, &[request], 1 << 20).unwrap().remove(0),
        )
    }

    #[test]
    fn long_texts_run_in_several_batches_and_keep_their_order() {
        let mut model = of_texts(b"Identity", &field(2, b"n"), &field(2, b"m"));
        assert_eq!(run_texts(&mut model, texts(32, 128)).0, 1);
        let (passes, output) = run_texts(&mut model, texts(10, 600));
        assert_eq!((passes, &output.shape[..]), (3, &[10, 512][..]));
        let first_words: Vec<u8> = output.data.chunks(512 * 8).map(|row| row[8]).collect();
        assert_eq!(first_words, [5, 4, 4, 5, 4, 4, 5, 4, 4, 5]);
    }

    #[test]
    fn short_texts_count_with_the_length_that_the_graph_fixes() {
        let mut model = of_texts(b"Identity", &field(2, b"n"), &number(1, 100));
        let (passes, output) = run_texts(&mut model, texts(100, 3));
        assert_eq!((passes, &output.shape[..]), (3, &[100, 100][..]));
    }

    #[test]
    fn a_graph_without_a_free_batch_axis_runs_in_one_pass() {
        for (operator, rows, shape) in [
            (&b"Identity"[..], number(1, 8), &[8, 512][..]),
            (b"Transpose", field(2, b"n"), &[512, 8]),
            (b"ReduceMax", field(2, b"n"), &[1, 1]),
        ] {
            let mut model = of_texts(operator, &rows, &field(2, b"m"));
            let (passes, output) = run_texts(&mut model, texts(8, 512));
            assert_eq!((passes, &output.shape[..]), (1, shape));
        }
    }

    #[test]
    fn axes_may_have_any_extent() {
        let mut model = model(&product(), &["x"], &["y"]).unwrap();
        for (rows, values, first) in [(1, &[3.0][..], 9.0_f32), (2, &[1.0, 2.0, 3.0, 4.0], 7.0)] {
            let outputs = testing::run(&mut model, &[matrix(rows, values)], 1 << 20).unwrap();
            assert_eq!(
                (outputs[0].name.as_str(), &outputs[0].shape[..]),
                ("y", &[rows, rows][..])
            );
            assert_eq!(outputs[0].data[..4], first.to_le_bytes());
        }
    }

    #[test]
    fn every_datatype_passes_through() {
        let numbers = [9, 2, 4, 12, 13, 3, 5, 6, 7, 10, 16, 1, 11];
        for (datatype, number) in Datatype::ALL.into_iter().zip(numbers) {
            let Some(width) = datatype.width() else { continue };
            let input = Tensor {
                name: "x".into(),
                datatype: datatype.name().into(),
                shape: vec![3],
                data: vec![1; 3 * width].into(),
                ..Tensor::default()
            };
            let mut model = model(&identity(number), &[], &[]).unwrap();
            let outputs = testing::run(&mut model, std::slice::from_ref(&input), 1 << 20).unwrap();
            assert_eq!(
                (&outputs[0].datatype, &outputs[0].data),
                (&input.datatype, &input.data)
            );
        }
        let texts = Tensor {
            name: "x".into(),
            datatype: "BYTES".into(),
            shape: vec![2],
            texts: vec!["good".into(), "über".into()],
            ..Tensor::default()
        };
        let mut model = model(&identity(8), &[], &[]).unwrap();
        let outputs = testing::run(&mut model, std::slice::from_ref(&texts), 1 << 20).unwrap();
        assert_eq!(outputs[0].texts, texts.texts);
    }

    #[test]
    fn a_request_that_does_not_fit_the_graph_is_the_callers_fault() {
        let mut model = model(&product(), &[], &[]).unwrap();
        let integers = Tensor {
            datatype: "INT32".into(),
            ..matrix(1, &[1.0])
        };
        let line = Tensor {
            shape: vec![4],
            ..matrix(2, &[0.0; 4])
        };
        for (input, sign) in [(integers, "expects FP32"), (line, "rank")] {
            let failure = testing::run(&mut model, &[input], 1 << 20).unwrap_err();
            assert_eq!(failure.code, FailureCode::Input, "{}", failure.message);
            assert!(failure.message.contains(sign), "{}", failure.message);
        }
        assert!(
            testing::run(&mut model, &[], 1 << 20)
                .unwrap_err()
                .message
                .contains("\"x\" is missing")
        );
    }

    #[test]
    fn a_manifest_that_names_what_the_graph_lacks_is_refused() {
        for (inputs, outputs, sign) in [
            (&["z"][..], &[][..], "\"z\""),
            (&["x"], &["z"], "the model has y"),
        ] {
            let failure = model(&product(), inputs, outputs).unwrap_err();
            assert_eq!(failure.code, FailureCode::Artifact);
            assert!(failure.message.contains(sign), "{}", failure.message);
        }
    }

    #[test]
    fn what_is_no_model_is_refused_with_the_reason() {
        let entry = [field(1, b"location"), field(2, b"w.bin")].concat();
        let tensor = [field(8, b"w"), field(13, &entry), number(14, 1)].concat();
        let outside = field(7, &field(5, &tensor));
        for (bytes, sign) in [
            (&b"hello world"[..], "not an ONNX model"),
            (b"\x80\x02}q", "pickle"),
            (&outside, "w.bin"),
        ] {
            let request = RunnerLoad::default();
            let loaded = load::load(environment(), &Settings::default(), &mut &bytes[..], &request);
            let failure = loaded.unwrap_err();
            assert_eq!(failure.code, FailureCode::Artifact);
            assert!(failure.message.contains(sign), "{}", failure.message);
        }
    }
}
