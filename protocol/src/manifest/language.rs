//! `[language]` of a manifest: how a language model is run, and how a text that comes alone is put to it.
//!
//! Such a model has one input, its texts, and one output: its answers, or a vector for each text. With `labels` in `[model]` an
//! answer is always one of them, so that the model classifies like any other.

use serde::Deserialize;

use super::{DescriptionError, Manifest, Role};
use crate::Runtime;
use crate::release::Release;

/// Most tokens of an answer to a text that comes alone, unless the manifest says otherwise.
pub const ANSWER_TOKENS: u32 = 512;
/// Most tokens of a context or an answer.
const TOKENS_MAX: u32 = 1 << 24;

/// `[language]`; every key may be left out.
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Language {
    /// The context length that the model was trained for, in tokens.
    pub context: Option<u32>,
    /// Files of the package with `LoRA` adapters, all of which are applied.
    pub adapters: Vec<String>,
    /// Instruction for an input that is a single text. Conversations contain their own.
    pub instruction: String,
    /// Maximum number of output tokens for such an input. Default: 512.
    pub answer_tokens_max: Option<u32>,
}

impl Release {
    /// See [`Runtime::is_language`].
    #[must_use]
    pub fn is_language(&self) -> bool {
        self.runtime
            .is_language(self.outputs.iter().map(|output| &output.name))
    }
}

impl Manifest {
    /// See [`Runtime::is_language`].
    #[must_use]
    pub fn is_language(&self) -> bool {
        self.model
            .runtime
            .is_language(self.outputs.iter().map(|output| &output.name))
    }

    /// Whether the runtime returns an embedding and nothing else.
    #[must_use]
    pub fn embeds(&self) -> bool {
        matches!(self.runtime_outputs(), [output] if output.role == Some(Role::Embedding))
    }

    pub(super) fn check_language(&self) -> Result<(), DescriptionError> {
        if !self.is_language() {
            return match self.language {
                Some(_) => Err(wrong(
                    "this section applies only to the 'gguf' runtime and to text generators of 'transformers'; remove it",
                )),
                None => Ok(()),
            };
        }
        let has_adapters = self.language.iter().any(|language| !language.adapters.is_empty());
        if has_adapters && self.model.runtime != Runtime::Gguf {
            return Err(wrong(
                "adapters apply only to GGUF models; merge them into the weights",
            ));
        }
        let takes_texts =
            matches!(self.inputs.as_slice(), [input] if input.datatype == "BYTES" && input.shape == [-1]);
        let answers = match self.runtime_outputs() {
            [output] if self.embeds() => output.datatype == "FP32" && matches!(output.shape[..], [-1, _]),
            [output] => output.datatype == "BYTES" && output.shape == [-1],
            _ => false,
        };
        if !takes_texts || !answers || self.tokenizer.is_some() {
            return Err(wrong(
                "a language model must have no [tokenizer], one [[input]] (BYTES of shape [-1]) and one [[output]] (BYTES of shape \
                 [-1], or FP32 of shape [-1, N] with role = \"embedding\")",
            ));
        }
        let counts = self.language.iter();
        let mut counts = counts.flat_map(|language| [language.context, language.answer_tokens_max]);
        match counts.find_map(|count| count.filter(|count| !(1..=TOKENS_MAX).contains(count))) {
            Some(count) => Err(wrong(&format!(
                "expected 1 to {TOKENS_MAX} tokens, found {count}"
            ))),
            None => Ok(()),
        }
    }

    pub(super) fn check_adapters(&self, release: &Release) -> Result<(), DescriptionError> {
        let mut adapters = self.language.iter().flat_map(|language| &language.adapters);
        match adapters.find(|path| !release.artifacts.iter().any(|file| file.path == **path)) {
            Some(path) => Err(wrong(&format!(
                "the adapter '{path}' is not a file in the package"
            ))),
            None => Ok(()),
        }
    }
}

fn wrong(problem: &str) -> DescriptionError {
    DescriptionError {
        of: "[language]".to_owned(),
        problem: problem.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXTS: &str = "datatype = 'BYTES'\nshape = [-1]";

    fn parsed(runtime: &str, output: &str, language: &str) -> Result<Manifest, String> {
        let text = format!(
            "[model]\nname = 'm'\nversion = '1.0.0'\nruntime = '{runtime}'\nartifact = 'm.gguf'\n\
             [[input]]\nname = 'text'\n{TEXTS}\n[[output]]\nname = 'answer'\n{output}\n{language}"
        );
        Manifest::parse(&text).map_err(|error| error.to_string())
    }

    #[test]
    fn a_language_model_answers_texts_with_texts_or_vectors() {
        assert!(!parsed("gguf", TEXTS, "").unwrap().embeds());
        let vectors = "datatype = 'FP32'\nshape = [-1, 384]";
        let embedding = format!("{vectors}\nrole = 'embedding'");
        assert!(parsed("gguf", &embedding, "").unwrap().embeds());
        assert!(
            parsed("gguf", vectors, "")
                .unwrap_err()
                .contains("one [[output]]")
        );
    }

    #[test]
    fn a_generator_in_safetensors_has_no_adapters() {
        let generator = parsed("transformers", TEXTS, "[language]").unwrap();
        assert!(generator.is_language() && !parsed("onnx", TEXTS, "").unwrap().is_language());
        let error = parsed("transformers", TEXTS, "[language]\nadapters = ['a']").unwrap_err();
        assert!(error.contains("only to GGUF"), "{error}");
    }

    #[test]
    fn its_table_is_refused_elsewhere_and_beyond_its_bounds() {
        let error = parsed("onnx", TEXTS, "[language]").unwrap_err();
        assert!(error.contains("only to the 'gguf' runtime"), "{error}");
        let error = parsed("gguf", TEXTS, "[language]\ncontext = 0").unwrap_err();
        assert!(error.contains("tokens, found 0"), "{error}");
    }
}
