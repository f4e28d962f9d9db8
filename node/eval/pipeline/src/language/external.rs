//! The external models of a challenge: what their weights are pinned to, and which servers have them.

use fieldmark_protocol::task::ExternalModel;
use fieldmark_providers::{Engine, Served, Server, that_have};
use fieldmark_results::CommandError;

use super::models::{Asked, servers};
use crate::evaluate::Prompting;

/// What a server reports of a model, in the terms of a task.
fn reported(name: &str, Served { server, model }: &Served) -> ExternalModel {
    let engine = match server.engine {
        Engine::Ollama => "ollama",
        Engine::Vllm => "vllm",
        Engine::LlamaCpp => "llama.cpp",
        Engine::LmStudio => "lm-studio",
        Engine::Own | Engine::OwnTransformers | Engine::Other => "",
    };
    let digest = model.digest.as_deref().unwrap_or_default();
    ExternalModel {
        name: name.to_owned(),
        engine: engine.to_owned(),
        quantization: model.quantization.clone().unwrap_or_default(),
        digest: digest.trim_start_matches("sha256:").to_lowercase(),
    }
}

/// Whether a server's model is the one that is wanted. A pin that the server cannot confirm is not met.
fn meets(wanted: &ExternalModel, found: &ExternalModel) -> bool {
    let is_equal = |wanted: &str, found: &str| wanted.is_empty() || wanted.eq_ignore_ascii_case(found);
    is_equal(&wanted.engine, &found.engine)
        && is_equal(&wanted.quantization, &found.quantization)
        && found.digest.starts_with(&wanted.digest)
}

/// The servers that have the model as it is pinned.
///
/// # Errors
/// `not-found` if no server has its name, `refused` if those that do have other weights.
pub(super) fn find(wanted: &ExternalModel, servers: &[Server]) -> Result<Asked, CommandError> {
    let (name, title) = (&wanted.name, wanted.title());
    let all = that_have(name, servers).map_err(|error| {
        let message = format!("the challenge has the model {title}, but {error}");
        CommandError::new("not-found", message)
    })?;
    let is_wanted = |served: &Served| meets(wanted, &reported(name, served));
    let (mut served, others): (Vec<Served>, Vec<Served>) = all.served.into_iter().partition(is_wanted);
    if served.is_empty() {
        served.extend(all.others.into_iter().find(is_wanted));
    }
    if let (true, Some(other)) = (served.is_empty(), others.first()) {
        let found = Some(reported(name, other).pins()).filter(|pins| !pins.is_empty());
        let message = format!(
            "the challenge pins {title} to {}, but {} has '{}' with {}; nothing was charged. Install the pinned weights, or select \
             another server with --endpoint",
            wanted.pins(),
            other.server.title(),
            other.model.name,
            found.unwrap_or_else(|| "an unknown engine and unknown weights".to_owned())
        );
        return Err(CommandError::new("refused", message));
    }
    Ok(Asked {
        name: title,
        served,
        own: None,
    })
}

/// An external model with the pins that a server on this machine reports for it; `None` if none has it, or none can be pinned.
#[must_use]
pub fn pinned(model: &ExternalModel) -> Option<ExternalModel> {
    let asked = find(model, &servers(&Prompting::default()).ok()?).ok()?;
    let found = reported(&model.name, asked.served.first()?);
    (!found.digest.is_empty() || !found.quantization.is_empty()).then_some(found)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_pin_must_be_confirmed() {
        let model = |engine: &str, quantization: &str, digest: &str| ExternalModel {
            name: "qwen3:8b".into(),
            engine: engine.into(),
            quantization: quantization.into(),
            digest: digest.into(),
        };
        let found = model("ollama", "Q4_K_M", "0123456789abcdef");
        for wanted in [
            model("", "", ""),
            model("ollama", "q4_k_m", ""),
            model("", "", "0123456789ab"),
        ] {
            assert!(meets(&wanted, &found), "{wanted:?}");
        }
        for wanted in [
            model("vllm", "", ""),
            model("", "Q8_0", ""),
            model("", "", "ba9876543210"),
        ] {
            assert!(!meets(&wanted, &found), "{wanted:?}");
        }
        assert!(!meets(&model("", "", "0123456789ab"), &model("vllm", "", "")));
    }
}
