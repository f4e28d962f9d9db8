//! The keys of a specification for language models, external models and supplied scores, and the limits on a record's size.

use fieldmark_ledger::catalogue;
use fieldmark_protocol::machine::{Read, StoreError};
use fieldmark_protocol::release::Release;
use fieldmark_protocol::task::{
    ENGINES, ExternalModel, PIXELS_RANGE, PROMPT_BYTES_MAX, PromptTask, ScoreKind, SuppliedScore,
    TEXT_BYTES_DEFAULT, TEXT_BYTES_RANGE,
};

use super::measures::target_range;
use super::{ChallengeSpec, Draft, SpecError};
use crate::specs::spec_file::Checks;

/// The scorers of prompts whose score is 0 or 1.
const BINARY: [&str; 4] = ["accuracy", "exact_match", "equal", "tests_passed"];
/// The default limit on texts for language models, about 512 tokens: each record gets a new process on one CPU thread.
const LANGUAGE_TEXT_BYTES: u32 = 2048;
/// The shortest digest that pins weights.
const DIGEST_MIN: usize = 12;

pub(super) fn invalid<T>(key: &'static str, message: impl Into<String>) -> Result<T, SpecError> {
    Err(SpecError::Invalid {
        key,
        message: message.into(),
    })
}

impl Draft<'_> {
    /// The models that are releases, as they are named.
    pub fn releases(&self) -> impl Iterator<Item = &String> {
        self.0
            .models
            .iter()
            .filter(|name| ExternalModel::parse(name).is_none())
    }

    /// The external models with their pins.
    pub(super) fn external(&self) -> Vec<ExternalModel> {
        let pinned = |name: &String| {
            let mut model = ExternalModel::parse(name)?;
            if let Some(pin) = self.pin.iter().find(|pin| pin.model == *name) {
                model.digest = pin.digest.trim_start_matches("sha256:").to_lowercase();
                model.quantization.clone_from(&pin.quantization);
                if !pin.engine.is_empty() {
                    model.engine.clone_from(&pin.engine);
                }
            }
            Some(model)
        };
        self.models.iter().filter_map(pinned).collect()
    }

    /// The prompt task, and the kind of score that its scorer gives.
    pub(super) fn prompt(&self) -> Result<Option<(PromptTask, ScoreKind)>, SpecError> {
        let Some(toml) = &self.task else { return Ok(None) };
        let table = toml.parse::<toml::Table>().unwrap_or_default();
        let Some(scorer) = table.get("metric").and_then(toml::Value::as_str) else {
            return invalid("task", "expected the text of a task.toml, with a `metric`");
        };
        if toml.len() > PROMPT_BYTES_MAX {
            let message = format!(
                "the task has {} bytes, but a challenge holds at most {PROMPT_BYTES_MAX}; use fewer or shorter examples",
                toml.len()
            );
            return invalid("task", message);
        }
        if let Some(stated) = self.metric.as_ref().filter(|stated| *stated != scorer) {
            let message = format!("'{stated}' differs from the task's metric '{scorer}'; remove this line");
            return invalid("metric", message);
        }
        let kind = if BINARY.contains(&scorer) {
            ScoreKind::Correct
        } else {
            ScoreKind::Graded
        };
        let (toml, scorer) = (toml.clone(), scorer.to_owned());
        Ok(Some((PromptTask { toml, scorer }, kind)))
    }

    /// The score that contributors compute.
    pub(super) fn supplied(&self) -> Result<Option<SuppliedScore>, SpecError> {
        if let Some(ratings) = super::feedback::ratings(self) {
            return Ok(Some(ratings));
        }
        let is_supplied = self.metric.as_deref() == Some(ScoreKind::Supplied.name());
        let (worst, best, description) = match (is_supplied, self.score_range, &self.scoring) {
            (false, None, None) => return Ok(None),
            (false, Some(_), _) => return invalid("score_range", "this key needs `metric = \"supplied\"`"),
            (false, ..) => return invalid("scoring", "this key needs `metric = \"supplied\"`"),
            (true, Some([worst, best]), Some(text)) if !text.trim().is_empty() => (worst, best, text.clone()),
            (true, ..) => {
                let message = "'supplied' needs the worst and the best score, such as `score_range = [0, 1]`, and a description \
                    for contributors, such as `scoring = \"1 − word error rate\"`";
                return invalid("metric", message);
            }
        };
        let Ok(Some(range)) = target_range(Some([worst.min(best), best.max(worst)])) else {
            return invalid(
                "score_range",
                "expected two different finite numbers, each at most a billion in absolute value",
            );
        };
        let (low, high) = (range.low_micro, range.high_micro);
        let (worst_micro, best_micro) = if worst < best { (low, high) } else { (high, low) };
        Ok(Some(SuppliedScore {
            worst_micro,
            best_micro,
            description,
        }))
    }

    /// Checks the external models, their pins and the limits.
    pub(super) fn check_scoring(&self, checks: &mut Checks) {
        checks.optional("text_bytes_max", self.text_bytes_max, TEXT_BYTES_RANGE);
        checks.optional("pixels_max", self.pixels_max, PIXELS_RANGE);
        for (at, pin) in self.pin.iter().enumerate() {
            let model = ExternalModel::parse(&pin.model).filter(|_| self.models.contains(&pin.model));
            let digits = pin.digest.trim_start_matches("sha256:").len();
            let message = match model {
                None => format!("'{}' is not one of the external models in `models`", pin.model),
                Some(_) if self.pin.iter().take(at).any(|other| other.model == pin.model) => {
                    format!("'{}' is pinned twice", pin.model)
                }
                Some(_) if !pin.engine.is_empty() && !ENGINES.contains(&pin.engine.as_str()) => {
                    format!(
                        "unknown engine '{}'; expected one of {}",
                        pin.engine,
                        ENGINES.join(", ")
                    )
                }
                Some(model)
                    if !pin.engine.is_empty() && !["", &pin.engine].contains(&model.engine.as_str()) =>
                {
                    format!(
                        "'{}' runs on Ollama; write external:{} for another engine",
                        pin.model, model.name
                    )
                }
                Some(_) if (1..DIGEST_MIN).contains(&digits) => {
                    format!("a digest needs at least {DIGEST_MIN} digits")
                }
                Some(_) => continue,
            };
            checks.say("pin", Some(at), message);
        }
    }

    /// The specification with the defaults that depend on its releases. Completing it again changes nothing.
    ///
    /// # Errors
    /// [`StoreError`] when the store fails or is damaged.
    pub fn completed(&self, store: &dyn Read) -> Result<ChallengeSpec, StoreError> {
        let mut spec = self.0.clone();
        let resolve = |name: &String| catalogue::resolve(store, name).ok();
        let ids = Vec::from_iter(self.releases().filter_map(resolve));
        for &id in &ids {
            if Draft(&spec).lacks_classes()
                && let Some(view) = catalogue::release(store, &id)?
            {
                spec.classes = view.release.labels;
            }
        }
        // A label check learns nothing from free text, and would double the planned time.
        let first = ids
            .first()
            .map(|id| catalogue::release(store, id))
            .transpose()?
            .flatten();
        if Draft(&spec).lacks_inputs() {
            let classes = first.as_ref().map_or(&[][..], |view| &view.release.labels);
            spec.inputs = Some(super::conditions::inputs_without_manifest(classes));
        }
        if first.is_some_and(|view| crate::served::text::is_free(&view.release))
            && let Some(series) = &mut spec.feedback
        {
            series.check_labels.get_or_insert(false);
        }
        if spec.plans_by_size.is_none() && super::send_time::is_default(Draft(&spec), store, &ids)? {
            spec.plans_by_size = Some(true);
        }
        let is_run_isolated = [None, Some(ScoreKind::Preference), Some(ScoreKind::Supplied)]
            .iter()
            .all(|kind| *kind != self.score().ok());
        if !is_run_isolated || self.kind().is_some() || self.task.is_some() {
            return Ok(spec);
        }
        for &id in &ids {
            let Some(view) = catalogue::release(store, &id)? else {
                continue;
            };
            if self.text_bytes_max.is_none() {
                let limits = spec.text_bytes_max.into_iter().chain(text_limit(&view.release));
                spec.text_bytes_max = limits.min();
            }
        }
        Ok(spec)
    }
}

/// The default limit on texts for a release whose time grows with them, because no tokenizer's limit truncates them.
pub(crate) fn text_limit(release: &Release) -> Option<u32> {
    let takes_text = release.inputs.iter().any(|input| input.datatype == "BYTES");
    match release.is_language() {
        true => Some(LANGUAGE_TEXT_BYTES),
        false => (takes_text && release.runtime.is_code()).then_some(TEXT_BYTES_DEFAULT),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn spec(keys: &str, sections: &str) -> ChallengeSpec {
        toml::from_str(&format!(
            "name = 'c'\nclean_slice = 'clean'\ncommittee = ['x', 'y']\nepsilon = 2.0\ndelta = 1e-6\nrecords_max = 100\n\
             window_seconds = 60\nmin_batch = 2\n{keys}\n[[slice]]\nname = 'clean'\n{sections}"
        ))
        .unwrap()
    }

    fn mistakes(keys: &str, sections: &str) -> String {
        let mistakes = Draft(&spec(keys, sections)).mistakes();
        mistakes.iter().map(ToString::to_string).collect()
    }

    const PROMPTED: &str = "models = ['ollama:qwen3:8b', 'tickets']\ntask = \"metric = 'rouge_l'\"";

    #[test]
    fn a_prompt_sets_the_metric_and_brings_the_failure_rate() {
        let pin = "[[pin]]\nmodel = 'ollama:qwen3:8b'\ndigest = 'sha256:0123456789AB'";
        assert_eq!(mistakes(PROMPTED, pin), "");
        let extra = Draft(&spec(PROMPTED, pin)).extra().unwrap();
        assert_eq!((extra.score, extra.metric()), (ScoreKind::Graded, "rouge_l"));
        assert_eq!(extra.external[0].pins(), "ollama, digest 0123456789ab");
        assert!(
            extra
                .collected
                .contains(&fieldmark_protocol::task::Statistic::Failures)
        );
    }

    #[test]
    fn an_error_rate_is_supplied_with_its_worst_score_first() {
        let keys = "models = ['external:whisper']\nmetric = 'supplied'\nscore_range = [1, 0]\nscoring = 'word error rate'";
        assert_eq!(mistakes(keys, ""), "");
        let extra = Draft(&spec(keys, "")).extra().unwrap();
        assert_eq!(extra.supplied.unwrap().ends(), (1.0, 0.0));
    }

    #[test]
    fn what_does_not_fit_together_is_named() {
        let confusion = format!("{PROMPTED}\nclasses = ['a', 'b']\nstatistics = ['confusion']");
        for (keys, sections, expected) in [
            ("models = ['ollama:qwen3:8b']", "", "`task` file"),
            ("models = ['a']\nmetric = 'supplied'", "", "score_range = [0, 1]"),
            (
                "models = ['a']\nscoring = 'by ear'",
                "",
                "scoring: this key needs",
            ),
            ("models = ['a']\ntext_bytes_max = 1", "", "text_bytes_max: "),
            (
                PROMPTED,
                "[[pin]]\nmodel = 'tickets'",
                "not one of the external models",
            ),
            (
                PROMPTED,
                "[[pin]]\nmodel = 'ollama:qwen3:8b'\nengine = 'vllm'",
                "external:qwen3:8b",
            ),
            (
                PROMPTED,
                "[[pin]]\nmodel = 'ollama:qwen3:8b'\ndigest = 'ab'",
                "at least 12 digits",
            ),
            (confusion.as_str(), "", "no statistics other than"),
        ] {
            let found = mistakes(keys, sections);
            assert!(found.contains(expected), "{keys}: {found}");
        }
    }
}
