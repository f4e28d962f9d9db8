//! From what a graph says and what lies beside it to `[[input]]`, `[[output]]`, labels and `[tokenizer]` of a manifest.

use fieldmark_protocol::Runtime;
use fieldmark_protocol::manifest::{
    Input, MANIFEST_FILE, Output, Picture, Resize, Role, TEXT_PAIR, Tokenizer,
};

use super::Draft;
use super::beside::{Beside, TOKENIZER_FILE};
use super::columns::{self, Column};
use crate::inspect::Slot;
use crate::sample::{is_channels_last, is_picture};

/// Inputs of a graph that a tokenizer fills.
const TOKENS: [&str; 4] = ["input_ids", "attention_mask", "token_type_ids", "position_ids"];
/// Name of the input for texts.
const TEXT: &str = "text";

/// Whether a tokenizer lies beside a graph and fills all its inputs.
pub(super) fn takes_texts(inputs: &[Slot], beside: &Beside) -> bool {
    let mut names = inputs.iter().map(|input| input.name.as_str());
    beside.tokenizer.is_some()
        && names.clone().any(|name| name == "input_ids")
        && names.all(|name| TOKENS.contains(&name))
}

/// Gives pictures the sizes that the files beside the model say, where the graph leaves them free.
pub(super) fn fix_sizes(inputs: &mut [Slot], beside: &Beside) {
    let [height, width] = beside.picture.as_ref().map_or([-1; 2], size);
    for input in inputs {
        let datatype = input.datatype.clone().unwrap_or_default();
        let Some(shape) = input
            .shape
            .as_mut()
            .filter(|shape| is_picture(&input.name, &datatype, shape))
        else {
            continue;
        };
        let found = if is_channels_last(shape) {
            [-1, height, width, beside.channels]
        } else {
            [-1, beside.channels, height, width]
        };
        let free = shape.iter_mut().zip(found).filter(|(size, _)| **size == -1);
        free.for_each(|(size, found)| *size = found);
    }
}

/// Height and width that a picture has at the end, -1 where that depends on it.
pub(super) fn size(picture: &Picture) -> [i64; 2] {
    match (picture.crop, picture.resize) {
        (Some(sides), _) | (None, Some(Resize::Exactly(sides))) => sides.map(i64::from),
        _ => [-1; 2],
    }
}

/// That an input takes another size than its pictures get, as where a network was exported for larger ones.
fn other_size(input: &Input, picture: &Picture) -> Option<String> {
    let taken = match *input.shape.as_slice() {
        [_, height, width, _] if is_channels_last(&input.shape) => [height, width],
        [_, _, height, width] => [height, width],
        _ => return None,
    };
    let made = size(picture);
    if made == taken || [made, taken].as_flattened().contains(&-1) {
        return None;
    }
    let told = |[height, width]: [i64; 2]| format!("{height} × {width}");
    Some(format!(
        "{MANIFEST_FILE}: input '{}' takes {} pixels, but the model's preprocessing files produce {}; set the preprocessing \
         for its size in [input.picture]",
        input.name,
        told(taken),
        told(made)
    ))
}

impl Draft {
    /// Takes over what lies beside the artifact, and columns where the author named a table.
    pub(super) fn describe(&mut self, beside: Beside, table: &[Column]) -> Result<(), String> {
        self.open.extend(
            beside
                .unused
                .iter()
                .map(|unused| format!("unsupported settings in {unused}")),
        );
        self.take_labels(&beside);
        self.take_roles(beside.is_exclusive);
        if !beside.is_exclusive && !self.labels.is_empty() {
            self.notes
                .push("labels: multi-label (any number can apply to a record)".to_owned());
        }
        if self.take_conversion(table) || self.take_tokenizer(&beside) {
            return Ok(());
        }
        self.take_picture(beside.picture.as_ref());
        self.take_columns(&beside.columns, table)
    }

    fn take_labels(&mut self, beside: &Beside) {
        let counts = |output: &Output| match output.shape.as_slice() {
            [_, -1] => true,
            [_, count] => usize::try_from(*count)
                .is_ok_and(|count| count == beside.labels.len() || count == 1 && beside.labels.len() == 2),
            _ => false,
        };
        let is_answer = |output: &Output| output.role != Some(Role::Embedding) && counts(output);
        if self.labels.is_empty() && beside.labels.len() > 1 && self.outputs.iter().any(is_answer) {
            self.labels.clone_from(&beside.labels);
            self.notes.push("labels: from config.json".to_owned());
        }
    }

    /// Says what numbers without bounds are, by how many there are.
    pub(super) fn take_roles(&mut self, is_exclusive: bool) {
        for output in &mut self.outputs {
            let is_linear = self.linear.contains(&output.name) || output.name == "logits";
            let count = match output.shape.as_slice() {
                [] | [_] => 1,
                [_, count] => usize::try_from(*count).unwrap_or_default(),
                _ => 0,
            };
            let is_real = output.datatype.contains("FP") || output.datatype == "BF16";
            if is_real && count > 1 && self.labels.is_empty() && self.regressions.contains(&output.name) {
                output.role = output.role.or(Some(Role::Value));
            }
            if output.role.is_some() || !is_real || is_exclusive && !is_linear {
                continue;
            }
            output.role = match (count, self.labels.len()) {
                (count, labels) if !is_exclusive => (count == labels).then_some(if is_linear {
                    Role::IndependentLogits
                } else {
                    Role::IndependentProbabilities
                }),
                (1, 0) => Some(Role::Value),
                (1, 2) => Some(Role::Logits),
                (count, labels) if count == labels && count > 1 => Some(Role::Logits),
                _ => None,
            };
        }
    }

    /// Puts one input of texts in place of the graph's inputs of tokens.
    fn take_tokenizer(&mut self, beside: &Beside) -> bool {
        let takes_tokens = self.inputs.iter().any(|input| input.name == "input_ids");
        if !takes_tokens {
            return false;
        }
        let other = self
            .inputs
            .iter()
            .find(|input| !TOKENS.contains(&input.name.as_str()));
        let Some(tokenizer) = beside.tokenizer.as_ref().filter(|_| other.is_none()) else {
            let problem = other.map_or_else(
                || format!("{TOKENIZER_FILE}, which was not found next to the model: without it, the model takes token IDs \
                    instead of text"),
                |other| format!("input '{}', which is not a tokenizer output: the model takes token IDs instead of text", other.name),
            );
            self.open.push(problem);
            return false;
        };
        self.files.push((tokenizer.clone(), TOKENIZER_FILE.to_owned()));
        // A graph declares its sizes to the runner; those of a module are known only from its test run.
        let traced = self
            .inputs
            .first()
            .filter(|_| self.runtime == Runtime::TorchScript);
        let is_single = traced.is_some_and(|input| input.shape.first() == Some(&1));
        let fixed = traced.and_then(|input| u32::try_from(*input.shape.get(1)?).ok());
        if let Some(length) = fixed {
            self.open.push(format!(
                "{MANIFEST_FILE}: the module runs only on the {length} tokens that it was traced with, so texts are truncated or \
                 padded to that length; for longer texts, trace it with a longer example"
            ));
        }
        self.tokenizer = Some(Tokenizer {
            file: TOKENIZER_FILE.to_owned(),
            length_max: fixed.or(beside.length_max),
            prefix: beside.prefix.clone(),
            pad_to_max: fixed.is_some(),
        });
        // Without a mask, what fills up the shorter of several texts would count as a part of them.
        let is_masked = self.inputs.iter().any(|input| input.name == "attention_mask");
        let texts = if is_masked && !is_single { -1 } else { 1 };
        let names = [TEXT, TEXT_PAIR]
            .into_iter()
            .take(if beside.compares_two { 2 } else { 1 });
        self.inputs = names
            .map(|name| input(name.to_owned(), "BYTES".to_owned(), vec![texts]))
            .collect();
        self.sampled = true;
        self.notes.push(format!("text: tokenized with {TOKENIZER_FILE}"));
        if beside.compares_two {
            let note = "the model takes a text pair: 'text', such as a question or premise, and 'text_pair'";
            self.notes.push(note.to_owned());
        }
        if self
            .outputs
            .iter()
            .any(|output| output.name == "token_embeddings")
        {
            let open = "the model returns one embedding per token, and no pooling is configured: if it has a \
                1_Pooling/config.json, put that next to the model";
            self.open.push(open.to_owned());
        }
        true
    }

    fn take_picture(&mut self, picture: Option<&Picture>) {
        for input in &mut self.inputs {
            if !is_picture(&input.name, &input.datatype, &input.shape) {
                continue;
            }
            input.picture = picture.cloned();
            if let Some(picture) = picture {
                self.notes.push(format!(
                    "images: input '{}' is preprocessed with the settings from the configuration files in the model's directory",
                    input.name
                ));
                self.open.extend(other_size(input, picture));
                continue;
            }
            if self.bytes.contains(&input.name) {
                input.picture = Some(Picture {
                    scale: Some(1.0),
                    ..Picture::default()
                });
                let name = &input.name;
                self.notes.push(format!(
                    "images: input '{name}' takes values from 0 to 255, which the graph rescales"
                ));
                continue;
            }
            let range = if input.datatype.contains("FP") || input.datatype == "BF16" {
                "0 to 1"
            } else {
                "0 to 255"
            };
            self.open.push(format!(
                "{MANIFEST_FILE}: input '{}' is assumed to take RGB images with values from {range}, resized to the input \
                 size; if the model was trained with other preprocessing, set it in [input.picture]",
                input.name
            ));
        }
    }

    fn take_columns(&mut self, signature: &[Column], table: &[Column]) -> Result<(), String> {
        if !table.is_empty() {
            // The code of a predict.py names its inputs and no sizes.
            let open = self.inputs.iter_mut().filter(|input| input.shape == [-1]);
            open.filter(|_| self.runtime == Runtime::Python)
                .for_each(|input| input.shape.push(-1));
            self.open.extend(columns::assign(&mut self.inputs, table)?);
            return Ok(());
        }
        if !signature.is_empty() {
            let mut inputs = self.inputs.clone();
            if let Ok(open) = columns::assign(&mut inputs, signature) {
                (self.inputs, self.notes) = (
                    inputs,
                    [
                        std::mem::take(&mut self.notes),
                        vec!["columns: from MLmodel".to_owned()],
                    ]
                    .concat(),
                );
                self.open.extend(open);
                return Ok(());
            }
        }
        let single = |input: &Input| columns::taken(input) == Some(1) && input.shape.len() < 3;
        if self.inputs.len() > 1 && self.inputs.iter().all(single) {
            for input in &mut self.inputs {
                input.columns = vec![input.name.clone()];
            }
        }
        if let [one] = self.inputs.as_slice()
            && one.shape.len() == 2
            && one.datatype != "BYTES"
            && columns::taken(one) != Some(1)
        {
            self.open.push(format!(
                "{MANIFEST_FILE}: the columns of input '{}', in order, if it takes tabular data (`--columns-of FILE.csv` reads \
                 them from a sample file); by default, columns are used in file order",
                one.name
            ));
        }
        Ok(())
    }
}

/// An input of which no more is said.
pub(super) const fn input(name: String, datatype: String, shape: Vec<i64>) -> Input {
    Input {
        name,
        datatype,
        shape,
        columns: Vec::new(),
        categories: std::collections::BTreeMap::new(),
        picture: None,
    }
}
