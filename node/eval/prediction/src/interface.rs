//! What kind of data a model takes, and the task that follows from its signature.

use std::collections::BTreeSet;

use fieldmark_protocol::manifest::{Input, Role, TEXT_PAIR};

use crate::{Decoder, Embedding, Regressor, Signature};

/// The data that a model takes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Takes {
    /// These columns of a table, each once.
    Columns(Vec<String>),
    /// The numbers of a row, by position.
    Numbers,
    /// One text.
    Texts,
    /// One image.
    Images,
    /// Anything else.
    Other,
}

impl Decoder {
    /// For serving: scores without labels and without a role may be anything, so they are read as a plain vector. So is the output
    /// of a linear layer, which only labels show to be logits.
    #[must_use]
    pub fn without_assumed_role(self, signature: &Signature) -> Self {
        let is_declared = |name: &str| {
            let mut outputs = signature.outputs.iter();
            outputs.any(|output| output.name == name && output.role.is_some())
        };
        match (&self, self.class_scores()) {
            (Self::Class(classifier), Some((output, None | Some(Role::Logits))))
                if classifier.assumed && classifier.name.is_none() && !is_declared(output) =>
            {
                Self::Vector(Embedding(output.to_owned()))
            }
            _ => self,
        }
    }

    /// The output with a classifier's score for each class, and its role if the manifest or the graph states one.
    #[must_use]
    pub fn class_scores(&self) -> Option<(&str, Option<Role>)> {
        match self {
            Self::Class(classifier) => classifier
                .scores
                .as_ref()
                .map(|scores| (scores.output.as_str(), scores.role)),
            _ => None,
        }
    }

    /// The output that is the prediction as it is.
    #[must_use]
    pub fn raw_output(&self) -> Option<&str> {
        match self {
            Self::Value(Regressor { output }) | Self::Vector(Embedding(output)) => Some(output),
            _ => None,
        }
    }
}

impl Signature {
    /// The data that the model takes.
    #[must_use]
    pub fn takes(&self) -> Takes {
        let is_cell = |input: &Input| matches!(input.shape.as_slice(), [_] | [_, 1]);
        let is_text = |input: &Input| {
            input.datatype == "BYTES" && is_cell(input) && input.columns.iter().all(|name| name == "text")
        };
        let is_named = |input: &Input| !input.columns.is_empty() || self.inputs.len() > 1 && is_cell(input);
        match self.inputs.as_slice() {
            [] => Takes::Other,
            [_, second] if second.name == TEXT_PAIR => Takes::Other,
            [input] if input.picture.is_some() => Takes::Images,
            [input] if input.columns.is_empty() && input.shape.len() == 4 => Takes::Images,
            [input] if is_text(input) && input.categories.is_empty() => Takes::Texts,
            inputs if inputs.iter().all(is_named) => {
                let mut seen = BTreeSet::new();
                let names = inputs.iter().flat_map(|input| self.column_names(input));
                Takes::Columns(names.filter(|name| seen.insert(*name)).cloned().collect())
            }
            [input]
                if input.datatype.starts_with("FP")
                    && matches!(input.shape.as_slice(), [_, width] if *width > 0) =>
            {
                Takes::Numbers
            }
            _ => Takes::Other,
        }
    }

    /// The decoder of a served model. One number without classes is a value.
    #[must_use]
    pub fn served_decoder(&self) -> Decoder {
        match (Decoder::of(self), Regressor::new(self)) {
            (Decoder::Class(classifier), Ok(regressor)) if classifier.assumed => Decoder::Value(regressor),
            (decoder, _) => decoder.without_assumed_role(self),
        }
    }

    /// The Hugging Face task that its inputs and outputs show, for a release whose card states none.
    #[must_use]
    pub fn task(&self) -> Option<&'static str> {
        let is_class = match self.served_decoder() {
            Decoder::Class(classifier) if !classifier.assumed => true,
            Decoder::Labels(_) => true,
            Decoder::Value(_) => false,
            Decoder::Text if self.writes() => return Some("text-generation"),
            _ => return None,
        };
        match (self.takes(), is_class) {
            (Takes::Columns(_) | Takes::Numbers, true) => Some("tabular-classification"),
            (Takes::Columns(_) | Takes::Numbers, false) => Some("tabular-regression"),
            (Takes::Texts, _) => Some("text-classification"),
            (Takes::Images, true) => Some("image-classification"),
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_linear_layer_without_labels_is_served_as_it_is() {
        let tensors = "[[input]]\nname = 'x'\ndatatype = 'FP32'\nshape = [-1, 2]\n\
                       [[output]]\nname = 'y'\ndatatype = 'FP32'\nshape = [-1, 2]";
        for (labels, inferred, raw) in [
            (&[][..], Role::Logits, Some("y")),
            (&[], Role::Probabilities, None),
            (&["no", "yes"], Role::Logits, None),
        ] {
            let mut model = crate::tests::signature(labels, tensors);
            model.rules.inferred.insert("y".to_owned(), inferred);
            assert_eq!(
                model.served_decoder().raw_output(),
                raw,
                "{labels:?} {inferred:?}"
            );
        }
    }

    #[test]
    fn the_task_follows_from_inputs_and_outputs() {
        let (classes, table) = (
            &["no", "yes"][..],
            "'FP32'\nshape = [-1, 2]\ncolumns = ['a', 'b']",
        );
        let columns = || Takes::Columns(vec!["a".into(), "b".into()]);
        for (labels, input, width, takes, task) in [
            (classes, table, 2, columns(), Some("tabular-classification")),
            (&[], table, 1, columns(), Some("tabular-regression")),
            (
                &[],
                "'FP32'\nshape = [-1, 2]",
                1,
                Takes::Numbers,
                Some("tabular-regression"),
            ),
            (
                classes,
                "'BYTES'\nshape = [-1]",
                2,
                Takes::Texts,
                Some("text-classification"),
            ),
            (&[], "'BYTES'\nshape = [-1]", 384, Takes::Texts, None),
            (
                classes,
                "'FP32'\nshape = [-1, 3, 8, 8]",
                2,
                Takes::Images,
                Some("image-classification"),
            ),
            (classes, "'INT64'\nshape = [-1, -1]", 2, Takes::Other, None),
        ] {
            let text = format!(
                "[[input]]\nname = 'x'\ndatatype = {input}\n[[output]]\nname = 'y'\ndatatype = 'FP32'\nshape = [-1, {width}]"
            );
            let model = crate::tests::signature(labels, &text);
            assert_eq!((model.takes(), model.task()), (takes, task), "{input}");
        }
    }
}
