//! Generated inputs of the largest size that a task allows, on which models are timed.

use fieldmark_prediction::Signature;
use fieldmark_protocol::task::TEXT_BYTES_DEFAULT;
use fieldmark_supervisor::{Answers, RunnerSpec};
use fieldmark_tensors::{Elements, Tensor, concatenate};

/// What generated texts are made of.
const PROSE: &str = "The delivery of order 48213 arrived late on Tuesday, and although customer support apologised, nobody could \
    explain why two of the replacement parts were missing. ";
/// Bytes of ordinary text for each token of a language model. The margin of an allowance covers denser text.
const BYTES_PER_TOKEN: u32 = 4;
/// Tokens of a text where its release says nothing.
const TOKENS: u32 = 512;

/// The largest record of a task.
#[derive(Debug, Clone, Default)]
pub struct Largest {
    /// The number of its views.
    pub views: usize,
    /// The task's limit on texts; 0 if it states none.
    pub text_bytes: u32,
    /// The model's inputs for the largest image.
    pub image: Option<Vec<Tensor>>,
}

impl Largest {
    /// The author's sample with generated inputs of the largest size; `None` if it is already that large.
    pub(crate) fn generated(
        &self,
        spec: &RunnerSpec,
        signature: &Signature,
        sample: &[Tensor],
    ) -> Option<Vec<Tensor>> {
        if let Some(image) = &self.image {
            let per_row = |inputs: &[Tensor]| {
                let rows = inputs
                    .first()
                    .and_then(|input| input.shape.first())
                    .filter(|_| signature.is_by_record());
                let bytes: usize = inputs.iter().map(|input| input.elements.bytes()).sum();
                bytes
                    / rows
                        .and_then(|rows| usize::try_from(*rows).ok())
                        .unwrap_or(1)
                        .max(1)
            };
            return (per_row(image) > per_row(sample)).then(|| image.clone());
        }
        let text = self.text(spec)?;
        let mut generated = sample.to_vec();
        for input in &mut generated {
            let declared = signature
                .inputs
                .iter()
                .find(|declared| declared.name == input.name);
            let is_free = declared.is_none_or(|declared| declared.categories.is_empty());
            // The length of a text in bytes says little about its tokens.
            let counts_tokens = spec.tokenizer.is_some() || spec.language.is_some();
            if let (Elements::Texts(texts), true) = (&mut input.elements, is_free) {
                let shorter = texts
                    .iter_mut()
                    .filter(|own| counts_tokens || own.len() < text.len());
                shorter.for_each(|own| *own = text.clone().into());
            }
        }
        (generated != sample).then_some(generated)
    }

    /// The tokens on which a text generator is timed. With the margin of an allowance, they cover one token for each byte.
    pub(crate) fn generator_tokens(&self) -> u32 {
        match self.text_bytes {
            0 => TOKENS,
            bytes => bytes / 2,
        }
    }

    /// A text that takes the model as long as the longest of the task.
    fn text(&self, spec: &RunnerSpec) -> Option<String> {
        let stated = Some(self.text_bytes).filter(|bytes| *bytes > 0);
        let tokens = match (&spec.tokenizer, &spec.language) {
            (Some(tokenizer), _) if tokenizer.tokens_max > 0 => {
                tokenizer.tokens_max.min(stated.unwrap_or(u32::MAX))
            }
            (Some(_), _) => TOKENS,
            (None, Some(language)) => {
                let response = match language.answers {
                    Answers::Text { tokens_max, .. } => tokens_max,
                    Answers::Vector => 0,
                };
                // Half of the context leaves room for the instruction, and the margin covers the rest.
                (stated? / BYTES_PER_TOKEN).min(language.context.saturating_sub(response) / 2)
            }
            (None, None) => {
                let bytes = stated.unwrap_or(TEXT_BYTES_DEFAULT) as usize;
                return Some(prose(bytes));
            }
        };
        Some("a ".repeat(tokens.max(1) as usize))
    }
}

/// A generated text of this length.
pub(crate) fn prose(bytes: usize) -> String {
    PROSE.chars().cycle().take(bytes).collect()
}

/// A sample with all the views of a record where the model takes several at once, and how many calls a record takes.
pub(crate) fn with_views(is_by_record: bool, sample: Vec<Tensor>, views: usize) -> (Vec<Tensor>, u32) {
    let calls = u32::try_from(views).unwrap_or(u32::MAX);
    if !is_by_record {
        return (sample, calls);
    }
    let together = sample.iter().map(|input| {
        let rows = input
            .shape
            .first()
            .copied()
            .and_then(|rows| usize::try_from(rows).ok());
        let copies = views.div_ceil(rows.unwrap_or(1).max(1));
        concatenate(&input.name, vec![input.clone(); copies])
    });
    match together.collect() {
        Ok(together) => (together, 1),
        Err(_) => (sample, calls),
    }
}
