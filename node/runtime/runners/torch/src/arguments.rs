//! From the inputs of a request to the arguments of `forward`: as they are, or through the release's tokenizer.

use fieldmark_sandbox::{Content, Failure, FailureCode, Input, RunnerLoad, in_order};
use fieldmark_tokens::{Batch, Encoded, Matrix, TokenInput, Tokens};
use tch::{CModule, Device, IValue, Tensor};

use crate::module::{self, Argument};
use crate::tensor::to_torch;
use crate::{texts, thrown};

/// How a module gets its arguments.
#[derive(Debug)]
pub(crate) struct Arguments {
    /// The manifest's inputs; empty: in the order of each request.
    names: Vec<String>,
    tokens: Option<Tokens>,
    pub(crate) device: Device,
}

impl Arguments {
    /// With a tokenizer, the arguments of `forward` are filled by name. A module that takes the texts themselves gets those.
    ///
    /// # Errors
    /// With the code `Artifact` if the tokenizer does not load, or `forward` needs an argument that it cannot fill.
    pub(crate) fn new(module: &CModule, request: &RunnerLoad, device: Device) -> Result<Self, Failure> {
        let names = request.input_names.clone();
        let tokens = match request.tokenizer.is_empty() {
            true => None,
            false => tokens(module, request)?,
        };
        Ok(Self {
            names,
            tokens,
            device,
        })
    }

    /// The request's texts as tokens, if the release has a tokenizer.
    pub(crate) fn encode(&self, inputs: &[Input<'_>]) -> Result<Option<Encoded<'_>>, Failure> {
        self.tokens
            .as_ref()
            .map(|tokens| tokens.encode(inputs))
            .transpose()
    }

    /// The arguments for a whole request.
    pub(crate) fn of_request(&self, inputs: &[Input<'_>]) -> Result<Vec<IValue>, Failure> {
        if let Some(encoded) = self.encode(inputs)? {
            return self.of_batch(&encoded.whole());
        }
        let argument = |input: &Input<'_>| match &input.content {
            Content::Texts(texts) => Ok(IValue::StringList(texts::to_list(input, texts)?)),
            Content::Dense(dense) => Ok(IValue::Tensor(to_torch(input, dense, self.device)?)),
        };
        in_order(&self.names, inputs)?.into_iter().map(argument).collect()
    }

    /// The arguments for a batch of tokenized texts, as INT64 tensors.
    pub(crate) fn of_batch(&self, batch: &Batch) -> Result<Vec<IValue>, Failure> {
        let argument = |matrix: &Matrix| {
            let shape = [batch.rows, matrix.length].map(|size| i64::try_from(size).unwrap_or(i64::MAX));
            let tensor = Tensor::f_from_slice(&matrix.values)?.f_view(shape)?;
            tensor.f_to_device(self.device).map(IValue::Tensor)
        };
        let arguments: Result<_, _> = batch.inputs.iter().map(argument).collect();
        arguments.map_err(|error| thrown(FailureCode::Input, &error))
    }
}

fn tokens(module: &CModule, request: &RunnerLoad) -> Result<Option<Tokens>, Failure> {
    let mut arguments = module::arguments(module)
        .ok_or_else(|| Failure::new(FailureCode::Artifact, "the module has no forward method"))?;
    if arguments.first().is_some_and(|argument| argument.is_texts) {
        return Ok(None);
    }
    let keeps_default = |last: &mut Argument| last.has_default && TokenInput::named(&last.name).is_none();
    while arguments.pop_if(keeps_default).is_some() {}
    let inputs: Vec<_> = arguments.iter().map(|one| (one.name.as_str(), None)).collect();
    Tokens::new(request, &inputs).map(Some)
}
