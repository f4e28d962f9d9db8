//! A runner that only tokenizes, for a stateless graph in another process. It loads no framework and no weights, so it forks quickly.

use std::io::Read;
use std::time::{Duration, Instant};

use fieldmark_sandbox::{Content, Datatype, Failure, Input, Model, Options, Outputs, RunnerLoad, Runtime};

use crate::{TOKENS_LIMIT, TOKENS_MAX, Tokens};

/// Loads a release's tokenizer as a model whose outputs are the graph's inputs, as INT64.
///
/// A request has the texts, and then one UINT32: the length to which they are truncated and padded, or 0 for their own.
#[derive(Debug)]
pub struct TokenizerRuntime;

struct TokenizerModel {
    tokens: Tokens,
    /// The release's own limit.
    tokens_max: usize,
    outputs: Vec<String>,
}

impl Runtime for TokenizerRuntime {
    fn name(&self) -> &'static str {
        "tokenizer"
    }

    fn warm_up(&mut self, _options: &Options) -> Result<(), Failure> {
        Ok(())
    }

    fn settle(&mut self, _threads: u32) -> Result<(), Failure> {
        Ok(())
    }

    fn load(&mut self, _artifact: &mut dyn Read, request: &RunnerLoad) -> Result<Box<dyn Model>, Failure> {
        let inputs = Vec::from_iter(request.output_names.iter().map(|name| (name.as_str(), None)));
        let tokens = Tokens::new(request, &inputs)?;
        let tokens_max = tokens
            .tokenizer
            .get_truncation()
            .map_or(TOKENS_MAX, |own| own.max_length);
        Ok(Box::new(TokenizerModel {
            tokens,
            tokens_max,
            outputs: request.output_names.clone(),
        }))
    }
}

impl Model for TokenizerModel {
    fn run(&mut self, inputs: &[Input<'_>], outputs: &mut Outputs<'_>) -> Result<Duration, Failure> {
        let started = Instant::now();
        let request = inputs
            .split_last()
            .and_then(|(last, texts)| Some((read_length(last)?, texts)));
        let (length, texts) =
            request.ok_or_else(|| Failure::input("the last input is not a valid token length"))?;
        let length = (length > 0).then_some(length);
        if let Some(truncation) = self.tokens.tokenizer.get_truncation_mut() {
            truncation.max_length = length.unwrap_or(usize::MAX).min(self.tokens_max);
            // The stride only affects the discarded tokens, and must be below the length.
            truncation.stride = 0;
        }
        for (_, fixed) in &mut self.tokens.inputs {
            *fixed = length;
        }
        let batch = self.tokens.encode(texts)?.whole();
        for (name, matrix) in self.outputs.iter().zip(&batch.inputs) {
            let shape = [batch.rows, matrix.length].map(|extent| i64::try_from(extent).unwrap_or(i64::MAX));
            outputs.dense(name.clone(), Datatype::Int64, shape.into(), |target| {
                for (bytes, value) in target.as_chunks_mut::<8>().0.iter_mut().zip(&matrix.values) {
                    *bytes = value.to_le_bytes();
                }
                Ok(())
            })?;
        }
        Ok(started.elapsed())
    }
}

fn read_length(input: &Input<'_>) -> Option<usize> {
    let Content::Dense(dense) = &input.content else {
        return None;
    };
    let length = u32::from_le_bytes(dense.parts().concat().try_into().ok()?);
    usize::try_from(length)
        .ok()
        .filter(|length| *length <= TOKENS_LIMIT)
}
