//! What a task says about scores that contributors do not get from a release alone: external models, prompts and supplied scores.

use prost::Message as _;

use super::{TARGET_MICRO_MAX, TaskError};
use crate::id::ContentHash;
use crate::text::{self, TextError};
use crate::{RecordId, wire};

/// Largest prompt task, in bytes. It shares a record with the rest of the task.
pub const PROMPT_BYTES_MAX: usize = 16 * 1024;
/// Longest description of a supplied score, in bytes.
pub const SCORING_BYTES_MAX: usize = 2048;
/// The engines that a model can be pinned to.
pub const ENGINES: [&str; 4] = [OLLAMA, "vllm", "llama.cpp", "lm-studio"];
const OLLAMA: &str = "ollama";
const EXTERNAL: &str = "external";
/// Longest name or pin of an external model, in bytes.
const FIELD_BYTES_MAX: usize = 200;

/// A model that is not a release: contributors run it themselves. An empty field pins nothing.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ExternalModel {
    /// Its name on a server.
    pub name: String,
    /// One of [`ENGINES`].
    pub engine: String,
    /// Such as `Q4_K_M`.
    pub quantization: String,
    /// Of its weights, as the engine reports it.
    pub digest: String,
}

impl ExternalModel {
    /// Reads `ollama:NAME` or `external:NAME`; `None` for any other reference, which names a release.
    #[must_use]
    pub fn parse(reference: &str) -> Option<Self> {
        let (prefix, name) = reference.split_once(':')?;
        [OLLAMA, EXTERNAL].contains(&prefix).then(|| Self {
            name: name.to_owned(),
            engine: if prefix == OLLAMA { OLLAMA } else { "" }.to_owned(),
            ..Self::default()
        })
    }

    /// Its name on a leaderboard.
    #[must_use]
    pub fn title(&self) -> String {
        let prefix = if self.engine == OLLAMA { OLLAMA } else { EXTERNAL };
        format!("{prefix}:{}", self.name)
    }

    /// What is pinned, such as `vllm, quantisation fp8`; empty if nothing is.
    #[must_use]
    pub fn pins(&self) -> String {
        let pins = [
            ("", &self.engine),
            ("quantisation ", &self.quantization),
            ("digest ", &self.digest),
        ];
        let stated = pins.into_iter().filter(|(_, value)| !value.is_empty());
        let stated: Vec<String> = stated.map(|(what, value)| format!("{what}{value}")).collect();
        stated.join(", ")
    }

    /// The id of its column. No record has this id.
    #[must_use]
    pub fn id(&self) -> RecordId {
        let bytes = [
            b"fieldmark/v1/external-model\0".to_vec(),
            self.to_wire().encode_to_vec(),
        ];
        RecordId::new(*ContentHash::of(&bytes.concat()).as_bytes())
    }

    /// Checks every bound.
    ///
    /// # Errors
    /// [`TaskError`] naming the field.
    pub fn check(&self) -> Result<(), TaskError> {
        let what = "an external model's name or pin";
        for field in [&self.name, &self.quantization, &self.digest] {
            text::free(what, field, FIELD_BYTES_MAX)?;
            if field.chars().any(text::is_obeyed) {
                return Err(TextError::Control { what }.into());
            }
        }
        if self.name.trim().is_empty() {
            return Err(TaskError::Missing("name for an external model"));
        }
        if !self.engine.is_empty() && !ENGINES.contains(&self.engine.as_str()) {
            return Err(TaskError::Needs {
                what: "an external model",
                needs: "one of the engines ollama, vllm, llama.cpp and lm-studio, or none",
            });
        }
        Ok(())
    }

    pub(super) fn from_wire(wire: &wire::ExternalModel) -> Self {
        Self {
            name: wire.name.clone(),
            engine: wire.engine.clone(),
            quantization: wire.quantization.clone(),
            digest: wire.digest.clone(),
        }
    }

    pub(super) fn to_wire(&self) -> wire::ExternalModel {
        wire::ExternalModel {
            name: self.name.clone(),
            engine: self.engine.clone(),
            quantization: self.quantization.clone(),
            digest: self.digest.clone(),
        }
    }
}

/// How language models are prompted and scored.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PromptTask {
    /// A self-contained `task.toml`.
    pub toml: String,
    /// The name of its scorer, such as `accuracy` or `rouge_l`.
    pub scorer: String,
}

impl PromptTask {
    pub(super) fn check(&self) -> Result<(), TaskError> {
        text::free("the prompt task", &self.toml, PROMPT_BYTES_MAX)?;
        Ok(text::name("the scorer's name", &self.scorer)?)
    }
}

/// A score that contributors compute themselves.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SuppliedScore {
    /// The worst score, in millionths. It is the larger end for an error rate.
    pub worst_micro: i64,
    /// The best score, in millionths.
    pub best_micro: i64,
    /// How to score a record.
    pub description: String,
}

impl SuppliedScore {
    /// The worst and the best score.
    #[must_use]
    #[expect(clippy::cast_precision_loss, reason = "bounded by 1e15, exact in f64")]
    pub fn ends(&self) -> (f64, f64) {
        (self.worst_micro as f64 / 1e6, self.best_micro as f64 / 1e6)
    }

    pub(super) fn check(&self) -> Result<(), TaskError> {
        text::free(
            "the description of the score",
            &self.description,
            SCORING_BYTES_MAX,
        )?;
        if self.description.trim().is_empty() {
            return Err(TaskError::Missing("description of how to score a record"));
        }
        let ends = [self.worst_micro, self.best_micro];
        let is_bounded = ends
            .iter()
            .all(|end| (-TARGET_MICRO_MAX..=TARGET_MICRO_MAX).contains(end));
        if self.worst_micro == self.best_micro || !is_bounded {
            return Err(TaskError::Needs {
                what: "a supplied score",
                needs: "a range with two different ends, each at most a billion in absolute value",
            });
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::super::{ScoreKind, Task};
    use super::*;

    fn prompted() -> Task {
        let mut task = Task::example();
        task.statistics.releases.clear();
        let extra = &mut task.statistics.extra;
        extra.external = ["ollama:qwen3:8b", "external:Qwen/Qwen3-8B"]
            .map(|name| ExternalModel::parse(name).unwrap())
            .into();
        extra.prompt = Some(PromptTask {
            toml: "metric = \"f1\"".into(),
            scorer: "f1".into(),
        });
        (extra.score, extra.text_bytes_max, extra.pixels_max) = (ScoreKind::Graded, 100, 2_000);
        task
    }

    #[test]
    fn a_task_of_external_models_is_read_back() {
        let task = prompted();
        assert_eq!(Task::decode(&task.encode()).unwrap(), task);
        assert_eq!(
            (task.statistics.models().len(), task.statistics.extra.metric()),
            (2, "f1")
        );
        let titles = task.statistics.extra.external.iter().map(ExternalModel::title);
        assert_eq!(
            titles.collect::<Vec<_>>(),
            ["ollama:qwen3:8b", "external:Qwen/Qwen3-8B"]
        );
        assert_eq!(ExternalModel::parse("digits-cnn"), None);
    }

    #[test]
    fn other_weights_are_another_column() {
        let model = ExternalModel::parse("ollama:qwen3:8b").unwrap();
        let pinned = ExternalModel {
            digest: "ab".into(),
            ..model.clone()
        };
        assert_ne!(model.id(), pinned.id());
        assert_eq!(pinned.pins(), "ollama, digest ab");
    }

    #[test]
    fn an_external_model_needs_a_prompt_or_supplied_scores() {
        let mut task = prompted();
        (task.statistics.extra.prompt, task.statistics.extra.score) = (None, ScoreKind::Correct);
        assert!(task.check().is_err());
        task.statistics.extra.score = ScoreKind::Supplied;
        assert!(task.check().is_err());
        task.statistics.extra.supplied = Some(SuppliedScore {
            worst_micro: 1_000_000,
            best_micro: 0,
            description: "word error rate".into(),
        });
        assert_eq!(Task::decode(&task.encode()).unwrap(), task);
    }
}
