//! What a package that serves lacks to be scored as its author expects. Nothing of it is refused: a model may be made
//! to serve alone.

use fieldmark_fl::registry::STRUCTURED;
use fieldmark_protocol::manifest::{Input, Output, Role};
use fieldmark_protocol::{Runtime, card};

use crate::{CalibratedOn, Package};

impl Package {
    /// What keeps the model from being evaluated, makes its scores depend on assumptions, or tells of private records; a line
    /// each.
    #[must_use]
    pub fn advice(&self) -> Vec<String> {
        let (model, outputs) = (&self.manifest.model, &self.manifest.outputs);
        let mut advice = Vec::new();
        let answers: Vec<&Output> = outputs.iter().filter(|output| is_answer(output)).collect();
        let unscored = outputs.iter().find(|output| output.role == Some(Role::Unscored));
        let is_scored = !answers.is_empty()
            || outputs
                .iter()
                .any(|output| is_structured(output, &self.manifest.inputs));
        if let Some(output) = unscored.filter(|_| !is_scored) {
            advice.push(output.unscored());
        } else if !is_scored {
            advice.push(
                "the model can be served, but not scored: scoring needs an output with a label, a number, or one score per \
                 label for each record"
                    .to_owned(),
            );
        }
        let counts = |output: &&&Output| {
            matches!(
                output.role,
                None | Some(Role::Logits | Role::Probabilities | Role::DecisionValues)
            ) && is_scores(output)
        };
        let named = answers.iter().any(|output| output.datatype == "BYTES");
        if let Some(scores) = answers
            .iter()
            .find(counts)
            .filter(|_| model.labels.is_empty() && !named)
        {
            advice.push(format!(
                "no labels are declared, so output '{}' is assumed to predict the classes 0, 1, …; add labels = […] to [model], or \
                 publish it with --labels",
                scores.name
            ));
        }
        let inputs = &self.manifest.inputs;
        let unnamed = |input: &&Input| !input.is_described() && several_values(input);
        if let Some(input) = inputs
            .iter()
            .find(unnamed)
            .filter(|_| inputs.len() > 1 && unscored.is_none())
        {
            advice.push(format!(
                "the model has several inputs and '{}' declares no columns, so it cannot be filled from a table; add columns = […]",
                input.name
            ));
        }
        if self.manifest.tokenizer.is_some() && model.runtime == Runtime::Python {
            advice.push(
                "[tokenizer] has no effect on a Python model: predict.py receives the texts, and must tokenize them itself"
                    .to_owned(),
            );
        }
        // A file of this name that says something else is its author's own.
        let calibrated = self
            .compressed()
            .ok()
            .flatten()
            .and_then(|made| made.calibrated_on);
        advice.extend(calibrated.and_then(CalibratedOn::warning).map(str::to_owned));
        advice.extend(self.refitted_notice().map(str::to_owned));
        advice
    }

    /// What the card still leaves open, in at most one line.
    #[must_use]
    pub fn placeholders(&self) -> Vec<String> {
        card::unfinished(&self.card).into_iter().collect()
    }
}

/// Whether an output may be judged: one value a record, or one for each label.
fn is_answer(output: &Output) -> bool {
    !matches!(output.role, Some(Role::Embedding | Role::Unscored)) && output.shape.len() <= 2
}

/// Whether a structured kind scores this output: by its name, or as the embedding of a text.
fn is_structured(output: &Output, inputs: &[Input]) -> bool {
    let takes_text = matches!(inputs, [input] if input.datatype == "BYTES" && input.shape == [-1]);
    takes_text && output.role == Some(Role::Embedding) && output.shape.len() == 2
        || output.datatype == "BYTES" && STRUCTURED.iter().any(|info| info.output == Some(&output.name))
}

fn is_scores(output: &Output) -> bool {
    output.datatype != "BYTES" && output.shape.get(1).is_some_and(|count| *count != 1)
}

fn several_values(input: &Input) -> bool {
    input.shape.iter().skip(1).any(|size| *size != 1)
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    fn advice(change: impl Fn(String) -> String) -> String {
        let dir = crate::tests::package();
        let path = dir.path().join("fieldmark.toml");
        let manifest = fs::read_to_string(&path).unwrap();
        fs::write(&path, change(manifest)).unwrap();
        Package::read(dir.path()).unwrap().advice().join("\n")
    }

    #[test]
    fn what_cannot_be_scored_is_told() {
        assert!(advice(|manifest| manifest).contains("classes 0, 1"));
        let labels: Vec<String> = (0..10).map(|label| format!("\"{label}\"")).collect();
        let labelled = format!("[model]\nlabels = [{}]", labels.join(", "));
        assert_eq!(advice(|manifest| manifest.replace("[model]", &labelled)), "");
        let embedding =
            advice(|manifest| manifest.replace("shape = [-1, 10]", "shape = [-1, 10]\nrole = \"embedding\""));
        assert!(embedding.contains("but not scored"), "{embedding}");
        let second = "[[input]]\nname = \"more\"\ndatatype = \"FP32\"\nshape = [-1, 3]\n[[output]]";
        let several = advice(|manifest| manifest.replace("[[output]]", second));
        assert!(several.contains("'image' declares no columns"), "{several}");
    }
}
