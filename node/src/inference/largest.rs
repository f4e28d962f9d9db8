//! Generated inputs of the largest size that a task allows, and of each smaller class, on which models are timed.

use fieldmark_prediction::Signature;
use fieldmark_protocol::task::TEXT_BYTES_DEFAULT;
use fieldmark_supervisor::{Answers, RunnerSpec};
use fieldmark_tensors::size_class::{classes, text_size};
use fieldmark_tensors::{Datatype, Elements, Tensor, concatenate};

/// What generated texts are made of.
const PROSE: &str = "The delivery of order 48213 arrived late on Tuesday, and although customer support apologised, nobody could \
    explain why two of the replacement parts were missing. ";
/// Bytes of ordinary text for each token of a language model. The margin of an allowance covers denser text.
const BYTES_PER_TOKEN: u32 = 4;
/// Tokens of a text where its release says nothing.
pub(super) const TOKENS: u32 = 512;
/// The smaller classes of a language model, each of which takes seconds to time.
const LANGUAGE_CLASSES: [u32; 2] = [64, 256];
/// The same for a structured kind, whose samples have the most passages that the task allows.
pub(super) const STRUCTURED_CLASSES: [u32; 3] = [64, 128, 256];

/// The largest record of a task.
#[derive(Debug, Clone, Default)]
pub struct Largest {
    /// The number of its views.
    pub views: usize,
    /// The task's limit on texts; 0 if it states none.
    pub text_bytes: u32,
    /// The model's inputs for the largest image.
    pub image: Option<Vec<Tensor>>,
    /// Whether each size class of texts has its own allowance.
    pub by_size: bool,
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

    /// A sample for each smaller class, with at least the bytes and tokens of any ordinary text in it. There are none unless all inputs
    /// are free texts.
    pub(super) fn smaller(
        &self,
        spec: &RunnerSpec,
        signature: &Signature,
        sample: &[Tensor],
    ) -> Vec<(u32, Vec<Tensor>)> {
        let are_texts = !sample.is_empty() && sample.iter().all(|input| input.datatype == Datatype::Bytes);
        let are_free = signature.inputs.iter().all(|input| input.categories.is_empty());
        if !self.by_size || self.image.is_some() || !are_texts || !are_free {
            return Vec::new();
        }
        let is_language = spec.language.is_some() || spec.generator.is_some();
        let counts_tokens = is_language || spec.tokenizer.is_some() || spec.adapter.is_some();
        let longest = self.text(spec).map_or(0, |text| text.len());
        let text = |class: u32| {
            let text = match (&spec.generator, counts_tokens) {
                // Its runner adds the tokens of the class.
                (Some(_), _) => return (class < self.generator_tokens()).then(|| "a".to_owned()),
                (None, true) => "a ".repeat((class as usize).div_ceil(sample.len())),
                (None, false) => prose((class * BYTES_PER_TOKEN) as usize),
            };
            (text.len() < longest).then_some(text)
        };
        classes(TOKENS)
            .filter(|class| *class < TOKENS && (!is_language || LANGUAGE_CLASSES.contains(class)))
            .filter_map(|class| Some((class, with_text(sample, &text(class)?))))
            .collect()
    }

    /// The most tokens of a request with so many texts. Where no text may be cut, it allows two for each byte.
    pub(super) fn tokens_max(&self, texts: usize) -> u32 {
        let each = match self.text_bytes {
            0 => u32::MAX,
            bytes => bytes
                .saturating_mul(2 - u32::from(self.by_size))
                .saturating_add(text_size(b"")),
        };
        each.saturating_mul(u32::try_from(texts).unwrap_or(u32::MAX))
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
                let bytes = stated.unwrap_or(TEXT_BYTES_DEFAULT);
                // Short prose has fewer tokens than other texts of its length.
                if !self.by_size || spec.adapter.is_none() || bytes > TOKENS * BYTES_PER_TOKEN {
                    return Some(prose(bytes as usize));
                }
                bytes.min(TOKENS)
            }
        };
        Some("a ".repeat(tokens.max(1) as usize))
    }
}

/// A generated text of this length.
pub(crate) fn prose(bytes: usize) -> String {
    PROSE.chars().cycle().take(bytes).collect()
}

/// A sample of texts, with each of them replaced by `text`.
pub(super) fn with_text(sample: &[Tensor], text: &str) -> Vec<Tensor> {
    let replaced = |input: &Tensor| {
        Tensor::texts(
            &input.name,
            input.shape.clone(),
            input.text_elements().iter().map(|_| text),
        )
    };
    sample.iter().map(replaced).collect()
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

#[cfg(test)]
mod tests {
    use fieldmark_fl::registry::STRUCTURED;
    use fieldmark_protocol::Runtime;
    use fieldmark_supervisor::TokenizerFile;
    use fieldmark_tensors::size_class::request_size;

    use super::*;

    #[test]
    fn only_free_texts_get_smaller_samples_and_each_fills_its_class() {
        let signature = Signature::stand_in(&STRUCTURED[0]);
        let mut spec = RunnerSpec::new("m", Runtime::Onnx, "m.onnx");
        let mut largest = Largest {
            text_bytes: 256,
            ..Largest::default()
        };
        let sample = [Tensor::texts("text", [1], ["hi"]), Tensor::fp32("x", [1], &[0.0])];
        assert!(largest.smaller(&spec, &signature, &sample[..1]).is_empty());
        largest.by_size = true;
        assert!(largest.smaller(&spec, &signature, &sample).is_empty());
        let file = TokenizerFile {
            path: "tokenizer.json".into(),
            tokens_max: 64,
            prefix: String::new(),
            pads_to_max: false,
            truncates_pairs_early: false,
        };
        for tokenizer in [None, Some(file)] {
            spec.tokenizer = tokenizer;
            let smaller = largest.smaller(&spec, &signature, &sample[..1]);
            assert_eq!(
                Vec::from_iter(smaller.iter().map(|(class, _)| *class)),
                [16, 24, 32, 48]
            );
            assert!(
                smaller
                    .iter()
                    .all(|(class, sample)| request_size(sample) >= *class)
            );
        }
    }
}
