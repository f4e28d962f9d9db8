//! A loaded release: inputs in by name, `forward`, outputs out by name. Texts are run in batches of a limited number of tokens.

use crate::arguments::Arguments;
use crate::tensor::from_torch;
use crate::{cuda, texts, thrown};
use fieldmark_sandbox::{Failure, FailureCode, Input, Model, OUTPUTS_MAX, Outputs};
use fieldmark_tokens::Batch;
use std::time::{Duration, Instant};
use tch::{CModule, Device, IValue};

/// Longest name of an output that a model chooses itself.
const NAME_BYTES_MAX: usize = 256;

/// One release, ready to run.
#[derive(Debug)]
pub(crate) struct TorchModel {
    module: CModule,
    arguments: Arguments,
    output_names: Vec<String>,
    /// Whether the texts of a request may be run in several batches.
    pub(crate) is_batchable: bool,
}

/// The named outputs of a request, and the time inside the model.
type Pass = (Vec<(String, Output)>, Duration);

impl Model for TorchModel {
    fn run(&mut self, inputs: &[Input<'_>], outputs: &mut Outputs<'_>) -> Result<Duration, Failure> {
        let _guard = tch::no_grad_guard();
        let (named, forward) = self.passes(inputs)?;
        for (name, value) in named {
            match value {
                Output::Tensor(tensor) => from_torch(name, &tensor, outputs)?,
                Output::Texts(given) => texts::from_list(name, given, outputs)?,
                Output::Absent => {}
            }
        }
        Ok(forward)
    }
}

impl TorchModel {
    /// Without names, outputs are numbered.
    pub(crate) fn new(module: CModule, arguments: Arguments, output_names: Vec<String>) -> Self {
        Self {
            module,
            arguments,
            output_names,
            is_batchable: true,
        }
    }

    fn passes(&self, inputs: &[Input<'_>]) -> Result<Pass, Failure> {
        let Some(encoded) = self.arguments.encode(inputs)? else {
            return self.forward(&self.arguments.of_request(inputs)?);
        };
        if let Some(batches) = encoded.split().filter(|_| self.is_batchable)
            && let Some(pass) = self.in_batches(batches)?
        {
            return Ok(pass);
        }
        self.forward(&self.arguments.of_batch(&encoded.whole())?)
    }

    /// Runs the batches and concatenates their outputs; `None` unless each output is a tensor with one row for each text.
    fn in_batches(&self, batches: impl Iterator<Item = Batch>) -> Result<Option<Pass>, Failure> {
        let mut parts: Vec<(String, Vec<tch::Tensor>)> = Vec::new();
        let mut elapsed = Duration::ZERO;
        for batch in batches {
            let (named, forward) = self.forward(&self.arguments.of_batch(&batch)?)?;
            elapsed += forward;
            if parts.is_empty() {
                parts.extend(named.iter().map(|(name, _)| (name.clone(), Vec::new())));
            }
            if !parts
                .iter()
                .map(|part| &part.0)
                .eq(named.iter().map(|one| &one.0))
            {
                return Ok(None);
            }
            let rows = i64::try_from(batch.rows).unwrap_or(i64::MAX);
            for ((_, value), (_, tensors)) in named.into_iter().zip(&mut parts) {
                match value {
                    Output::Tensor(tensor) if tensor.defined() && tensor.size().first() == Some(&rows) => {
                        tensors.push(tensor);
                    }
                    _ => return Ok(None),
                }
            }
        }
        let joined = |(name, tensors): (String, Vec<tch::Tensor>)| {
            Some((name, Output::Tensor(tch::Tensor::f_cat(&tensors, 0).ok()?)))
        };
        let named: Option<Vec<_>> = parts.into_iter().map(joined).collect();
        Ok(named.map(|named| (named, elapsed)))
    }

    fn forward(&self, arguments: &[IValue]) -> Result<Pass, Failure> {
        let started = Instant::now();
        let result = self
            .module
            .forward_is(arguments)
            .map_err(|error| thrown(FailureCode::Model, &error))?;
        if self.arguments.device != Device::Cpu {
            // The call only queues the work; errors are reported here.
            cuda::wait(self.arguments.device)?;
        }
        let forward = started.elapsed();
        Ok((self.name(result)?, forward))
    }

    /// Outputs with their names. What is `None` is left out of the answer; where the model returns more values than the
    /// manifest names, those that are `None` do not count.
    fn name(&self, result: IValue) -> Result<Vec<(String, Output)>, Failure> {
        let mut values = match result {
            IValue::GenericDict(entries) => return self.by_key(entries),
            IValue::TensorList(tensors) => tensors.into_iter().map(Output::Tensor).collect(),
            IValue::Tuple(values) => several(values)?,
            // Lists of texts are lists like others here.
            IValue::GenericList(values) if !values.iter().all(|value| matches!(value, IValue::String(_))) => {
                several(values)?
            }
            other => vec![output(other)?],
        };
        let expected = self.output_names.len();
        if expected == 0 {
            check_count(values.len())?;
            let numbered = (0..values.len()).map(|index| format!("output_{index}"));
            return Ok(numbered.zip(values).collect());
        }
        let found = values.len();
        if found > expected {
            values.retain(|value| !matches!(value, Output::Absent));
        }
        if values.len() != expected {
            return Err(Failure::output(format!(
                "the model returned {found} outputs, but its manifest declares {expected}"
            )));
        }
        is_answer(self.output_names.iter().cloned().zip(values).collect())
    }

    fn by_key(&self, entries: Vec<(IValue, IValue)>) -> Result<Vec<(String, Output)>, Failure> {
        check_count(entries.len())?;
        let named = entries.into_iter().map(|(key, value)| match key {
            IValue::String(name) if name.len() <= NAME_BYTES_MAX => Ok((name, output(value)?)),
            _ => Err(Failure::output(
                "the model returned a dictionary whose keys are not short strings",
            )),
        });
        let named = named.collect::<Result<Vec<_>, Failure>>()?;
        let is_there = |name: &&String| named.iter().any(|(found, _)| found == *name);
        if let Some(missing) = self.output_names.iter().find(|name| !is_there(name)) {
            return Err(Failure::output(format!(
                "output {missing:?} is missing from the dictionary that the model returned"
            )));
        }
        is_answer(named)
    }
}

fn check_count(found: usize) -> Result<(), Failure> {
    if found <= OUTPUTS_MAX {
        return Ok(());
    }
    Err(Failure::output(format!(
        "the model returned {found} outputs; the limit is {OUTPUTS_MAX}"
    )))
}

/// Refuses an answer of nothing.
fn is_answer(named: Vec<(String, Output)>) -> Result<Vec<(String, Output)>, Failure> {
    if !named.is_empty() && named.iter().all(|(_, value)| matches!(value, Output::Absent)) {
        return Err(Failure::output("every output that the model returned is None"));
    }
    Ok(named)
}

fn several(values: Vec<IValue>) -> Result<Vec<Output>, Failure> {
    values.into_iter().map(output).collect()
}

/// One output of `forward`.
#[derive(Debug)]
enum Output {
    Tensor(tch::Tensor),
    Texts(Vec<String>),
    /// `None`: what the model gives in some cases only.
    Absent,
}

/// Numbers outside of tensors become tensors; a list of them has one dimension.
fn output(value: IValue) -> Result<Output, Failure> {
    let thrown = |error: tch::TchError| thrown(FailureCode::Output, &error);
    let of = |tensor: Result<tch::Tensor, tch::TchError>| tensor.map(Output::Tensor).map_err(thrown);
    match value {
        IValue::None => Ok(Output::Absent),
        IValue::Tensor(tensor) => Ok(Output::Tensor(tensor)),
        IValue::StringList(texts) => Ok(Output::Texts(texts)),
        IValue::String(text) => Ok(Output::Texts(vec![text])),
        IValue::Int(number) => of(tch::Tensor::f_from_slice(&[number]).and_then(|one| one.f_squeeze())),
        IValue::Double(number) => of(tch::Tensor::f_from_slice(&[number]).and_then(|one| one.f_squeeze())),
        IValue::Bool(truth) => of(tch::Tensor::f_from_slice(&[truth]).and_then(|one| one.f_squeeze())),
        IValue::IntList(numbers) => of(tch::Tensor::f_from_slice(&numbers)),
        IValue::DoubleList(numbers) => of(tch::Tensor::f_from_slice(&numbers)),
        IValue::BoolList(truths) => of(tch::Tensor::f_from_slice(&truths)),
        IValue::GenericList(values) => {
            let text = |value| match value {
                IValue::String(text) => Ok(text),
                _ => Err(Failure::output(
                    "the model returned a list output that contains neither strings nor numbers",
                )),
            };
            let texts = values.into_iter().map(text).collect::<Result<_, _>>()?;
            Ok(Output::Texts(texts))
        }
        _ => Err(Failure::output(
            "the model returned something other than tensors, numbers or strings",
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use fieldmark_proto::v1::Tensor;
    use fieldmark_sandbox::{RunnerLoad, testing};
    use tch::Kind;

    fn doubling(input_names: &[&str], output_names: &[&str]) -> TorchModel {
        let example = tch::Tensor::f_zeros([2], (Kind::Float, Device::Cpu)).unwrap();
        let mut double = |inputs: &[tch::Tensor]| vec![&inputs[0] * 2.0];
        let module = CModule::create_by_tracing("Double", "forward", &[example], &mut double).unwrap();
        let own = |names: &[&str]| names.iter().map(|name| (*name).to_owned()).collect();
        let request = RunnerLoad {
            input_names: own(input_names),
            ..RunnerLoad::default()
        };
        let arguments = Arguments::new(&module, &request, Device::Cpu).unwrap();
        TorchModel::new(module, arguments, own(output_names))
    }

    fn ones(name: &str) -> Tensor {
        let data: Vec<u8> = [1.0_f32, 1.0]
            .iter()
            .flat_map(|value| value.to_le_bytes())
            .collect();
        Tensor {
            name: name.into(),
            datatype: "FP32".into(),
            shape: vec![2],
            data: data.into(),
            ..Tensor::default()
        }
    }

    fn run(mut model: TorchModel, inputs: &[Tensor], bytes_max: usize) -> Result<Vec<Tensor>, Failure> {
        testing::run(&mut model, inputs, bytes_max)
    }

    #[test]
    fn names_are_matched_and_given() {
        let outputs = run(doubling(&["x"], &["y"]), &[ones("x")], 1 << 20).unwrap();
        assert_eq!(outputs[0].name, "y");
        assert_eq!(outputs[0].data[..4], 2.0_f32.to_le_bytes());
        let unnamed = run(doubling(&[], &[]), &[ones("any")], 1 << 20).unwrap();
        assert_eq!(unnamed[0].name, "output_0");
    }

    #[test]
    fn lists_of_texts_numbers_and_none_are_outputs_as_python_returns_them() {
        let model = |names: &[&str]| doubling(&[], names);
        let text = |text: &str| IValue::String(text.to_owned());
        let shown = |named: Result<Vec<(String, Output)>, Failure>| match named {
            Ok(named) => format!(
                "{:?}",
                named
                    .iter()
                    .map(|(name, value)| (name, kind(value)))
                    .collect::<Vec<_>>()
            ),
            Err(failure) => failure.message,
        };
        let words = || IValue::GenericList(vec![text("a"), text("b")]);
        assert_eq!(shown(model(&["label"]).name(words())), r#"[("label", "a b")]"#);
        let pair = || IValue::Tuple(vec![words(), IValue::None, IValue::DoubleList(vec![0.5, 1.0])]);
        assert_eq!(
            shown(model(&["l", "p"]).name(pair())),
            r#"[("l", "a b"), ("p", "[2]")]"#
        );
        assert_eq!(
            shown(model(&["l", "n", "p"]).name(pair())),
            r#"[("l", "a b"), ("n", "none"), ("p", "[2]")]"#
        );
        assert!(shown(model(&["l"]).name(pair())).contains("returned 3 outputs"));
        let entries = || IValue::GenericDict(vec![(text("l"), IValue::Int(3)), (text("n"), IValue::None)]);
        assert_eq!(
            shown(model(&["l"]).name(entries())),
            r#"[("l", "[]"), ("n", "none")]"#
        );
        assert!(shown(model(&["x"]).name(entries())).contains("\"x\" is missing"));
        assert!(shown(model(&["x"]).name(IValue::None)).contains("None"));
    }

    fn kind(value: &Output) -> String {
        match value {
            Output::Tensor(tensor) => format!("{:?}", tensor.size()),
            Output::Texts(texts) => texts.join(" "),
            Output::Absent => "none".to_owned(),
        }
    }

    #[test]
    fn an_exception_in_the_model_is_the_models_fault() {
        let failure = run(doubling(&[], &[]), &[], 1 << 20).unwrap_err();
        assert_eq!(failure.code, FailureCode::Model);
    }

    #[test]
    fn an_output_beyond_the_limit_is_refused() {
        let failure = run(doubling(&[], &[]), &[ones("x")], 4).unwrap_err();
        assert_eq!(failure.code, FailureCode::Output);
    }
}
