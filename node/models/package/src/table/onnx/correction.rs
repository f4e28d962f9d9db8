//! A published model with an additive correction, as one graph with the same inputs and outputs.
//!
//! It computes [`Correction::predict`]. `campaign verify` recomputes the file, so its bytes must never change.

pub(in crate::table) mod boosted;

use std::collections::BTreeMap;

use fieldmark_fl::table::{Column, Correction, Layout, PROBABILITY_MIN};
use fieldmark_node_data::{GAPS, cell_number};
use fieldmark_prediction::conditions::{ValueMatcher, input_of};
use fieldmark_prediction::{Decoder, PredictionOutputs, Signature};
use fieldmark_protocol::manifest::{Input, Output, Role};
use fieldmark_protocol::task::ColumnLevels;

use super::{FLOAT, Graph, INT64, STRING, attribute, bytes, int_attribute, integer};
use crate::inspect;

/// An ONNX model of a table whose prediction can be corrected.
#[derive(Debug)]
pub struct Correctable<'a> {
    file: &'a [u8],
    signature: &'a Signature,
    outputs: PredictionOutputs<'a>,
}

impl<'a> Correctable<'a> {
    /// Checks a model file and its signature.
    ///
    /// # Errors
    /// Why it cannot be corrected and what to do, as a clause.
    pub fn new(file: &'a [u8], signature: &'a Signature) -> Result<Self, String> {
        let outputs = Decoder::of(signature).prediction_outputs(signature)?;
        if !outputs.scores.datatype.starts_with("FP") {
            return Err(
                "its prediction is not a floating-point number; export it without rounding".to_owned(),
            );
        }
        let is_stale = |output: &&Output| {
            let is_replaced = *output == outputs.scores || Some(*output) == outputs.label;
            !is_replaced && !matches!(output.role, Some(Role::Embedding | Role::Unscored))
        };
        if let Some(Output { name, .. }) = signature.outputs.iter().find(is_stale) {
            return Err(format!(
                "its output '{name}' would not follow the correction; publish a version in which it has role = \"class\" if it \
                 is the predicted class, and otherwise role = \"unscored\""
            ));
        }
        inspect::correct(file, &[], &[]).map_err(|error| error.to_string())?;
        Ok(Self {
            file,
            signature,
            outputs,
        })
    }

    /// Whether the model's inputs show a row's level in this column.
    #[must_use]
    pub fn reads(&self, levels: &ColumnLevels) -> bool {
        input_of(self.signature, &levels.name).is_some_and(|(input, at)| {
            let is_flat = matches!(input.shape[..], [-1 | 1] | [-1 | 1, _]);
            let has_words = input.datatype == "BYTES" || !words(input, at).is_empty();
            let has_category = levels
                .categories
                .iter()
                .any(|name| has_words || cell_number(name).is_some());
            is_flat && (has_category || !has_words && !levels.edges_micro.is_empty())
        })
    }

    /// The corrected model file. `layout` is that of the `levels`.
    ///
    /// # Errors
    /// The model does not have these columns or classes.
    pub fn encode(
        &self,
        levels: &[ColumnLevels],
        layout: &Layout,
        correction: &Correction,
    ) -> Result<Vec<u8>, String> {
        if layout.classes() != self.outputs.classes {
            return Err("its classes differ from those of the campaign".to_owned());
        }
        let graph = &mut self.graph();
        let mut sum = graph.floats(&[layout.outputs()], &correction.model.intercept);
        for ((levels, column), effects) in levels.iter().zip(layout.columns()).zip(&correction.model.effects)
        {
            let level = self.level(graph, levels, column);
            let level = level.ok_or_else(|| format!("it does not read the column '{}'", levels.name))?;
            let effects = graph.floats(&[column.len(), layout.outputs()], effects);
            let effect = graph.node("Gather", &[&effects, &level], &[]);
            sum = graph.node("Add", &[&sum, &effect], &[]);
        }
        let sum = graph.node("Flatten", &[&sum], &[]);
        let parent = self.parent_scores(graph);
        let narrowed = graph.cast(&parent, FLOAT);
        let offset = match layout.value_bounds() {
            Some(range) => graph.clip(&narrowed, range),
            None => self.log_odds(graph, narrowed),
        };
        let scaled = graph.with_floats("Mul", &offset, &[correction.slope]);
        let score = graph.node("Add", &[&scaled, &sum], &[]);
        if let Some(range) = layout.value_bounds() {
            // Adding only the change keeps the parent's precision, and its predictions beyond the range.
            let score = graph.clip(&score, range);
            let change = graph.node("Sub", &[&score, &offset], &[]);
            self.add_value(graph, &parent, &change);
        } else {
            self.add_classes(graph, score);
        }
        self.finish(graph)
    }

    /// The graph of a correction, still empty.
    fn graph(&self) -> Graph {
        // The tensors of an earlier correction have lower numbers.
        Graph {
            tensors: self.file.len(),
            prefix: Some(inspect::CORRECTION_PREFIX),
            ..Graph::default()
        }
    }

    /// The parent's probabilities, logits or value, with a row for each record.
    fn parent_scores(&self, graph: &mut Graph) -> String {
        let shape = graph.integers(&[-1, i64::try_from(self.outputs.width).unwrap_or(1)]);
        let parent = inspect::parent_output(self.file, &self.outputs.scores.name);
        graph.node("Reshape", &[&parent, &shape], &[])
    }

    /// Defines a regressor's output.
    fn add_value(&self, graph: &mut Graph, parent: &str, change: &str) {
        let change = graph.cast(change, inspect::datatype_number(&self.outputs.scores.datatype));
        let value = graph.node("Add", &[parent, &change], &[]);
        self.replace(graph, self.outputs.scores, &value);
    }

    /// The model file with a graph that has defined the outputs.
    fn finish(&self, graph: &Graph) -> Result<Vec<u8>, String> {
        let replaced = [self.outputs.scores].into_iter().chain(self.outputs.label);
        let replaced = Vec::from_iter(replaced.map(|output| output.name.as_str()));
        let fields = [graph.nodes.as_slice(), &graph.initializers].concat();
        inspect::correct(self.file, &replaced, &fields).map_err(|error| error.to_string())
    }

    /// Each row's level in a column, as a series matches it.
    fn level(&self, graph: &mut Graph, levels: &ColumnLevels, column: &Column) -> Option<String> {
        let (input, at) = input_of(self.signature, &levels.name).filter(|_| self.reads(levels))?;
        let matrix = graph.node("Flatten", &[&input.name], &[]);
        let values = graph.column(&matrix, at);
        let matcher = ValueMatcher::new(levels, &[self.signature]);
        let other = levels.categories.len();
        let level = |word: &str| {
            let feature = matcher.of_attribute(&BTreeMap::new(), &levels.name, word);
            levels.level_of(&feature).unwrap_or(other)
        };
        if input.datatype == "BYTES" {
            let encoded = self.signature.strings.encoded.get(&(input.name.clone(), at));
            let known = levels
                .categories
                .iter()
                .chain(words(input, at))
                .chain(encoded.into_iter().flatten());
            let spellings = known.map(String::as_str).chain(GAPS).chain(["", r"\N"]);
            let mut table = BTreeMap::from_iter(spellings.map(|word| (bytes(9, word), level(word))));
            table.retain(|_, level| *level != other);
            let keys = attribute("keys_strings", 8, table.keys().flatten().copied().collect());
            return Some(graph.look_up(&values, keys, table.into_values(), other));
        }
        let values = graph.cast(&values, FLOAT);
        if levels.categories.is_empty() {
            return Some(graph.cell(column, &values));
        }
        let key = |number: f64| narrow(number).to_le_bytes();
        let by_value = |word: &String| Some((key(cell_number(word)?), level(word)));
        let table: BTreeMap<_, _> = match words(input, at) {
            [] => levels.categories.iter().filter_map(by_value).collect(),
            coded => coded
                .iter()
                .zip(0_u32..)
                .map(|(word, code)| (key(code.into()), level(word)))
                .collect(),
        };
        let keys = attribute(
            "keys_floats",
            6,
            bytes(7, Vec::from_iter(table.keys().flatten().copied())),
        );
        let found = graph.look_up(&values, keys, table.into_values(), other);
        let is_missing = graph.node("IsNaN", &[&values], &[]);
        let missing = graph.index(column.missing().into());
        Some(graph.node("Where", &[&is_missing, &missing, &found], &[]))
    }

    /// The log-odds of the second of two classes, or else the log-probability of each class.
    fn log_odds(&self, graph: &mut Graph, mut scores: String) -> String {
        if self.outputs.are_logits {
            if self.outputs.width == 1 {
                scores = graph.with_floats("Mul", &scores, &[-0.5, 0.5]);
            }
            scores = graph.node("Softmax", &[&scores], &[]);
        } else if self.outputs.width == 1 {
            scores = graph.with_floats("Mul", &scores, &[-1.0, 1.0]);
            scores = graph.with_floats("Add", &scores, &[1.0, 0.0]);
        }
        let raised = graph.clip(&scores, (PROBABILITY_MIN.into(), 1.0));
        let logarithms = graph.node("Log", &[&raised], &[]);
        if self.outputs.classes.len() > 2 {
            return logarithms;
        }
        let [first, second] = [0, 1].map(|class| graph.column(&logarithms, class));
        graph.node("Sub", &[&second, &first], &[])
    }

    /// Defines a classifier's outputs from its corrected log-odds.
    fn add_classes(&self, graph: &mut Graph, mut logits: String) {
        let PredictionOutputs { classes, .. } = &self.outputs;
        if classes.len() == 2 {
            logits = graph.with_floats("Mul", &logits, &[0.0, 1.0]);
        }
        let mut probabilities = graph.node("Softmax", &[&logits], &[]);
        let mut scores = if self.outputs.are_logits {
            logits
        } else {
            probabilities.clone()
        };
        if self.outputs.width == 1 {
            scores = graph.column(&scores, 1);
        }
        self.replace(graph, self.outputs.scores, &scores);
        let Some(output) = self.outputs.label else { return };
        if let Some((positive, threshold)) = self.outputs.threshold {
            // The positive class gains 2 from its threshold on, and otherwise loses 2.
            let own = graph.column(&probabilities, positive.into());
            let is_reached = graph.with_floats("GreaterOrEqual", &own, &[narrow(threshold.cutoff())]);
            let is_reached = graph.cast(&is_reached, FLOAT);
            let sign = graph.with_floats("Sub", &is_reached, &[0.5]);
            let weights = (0..classes.len()).map(|class| 4.0 * f32::from(class == usize::from(positive)));
            let bonus = graph.with_floats("Mul", &sign, &Vec::from_iter(weights));
            probabilities = graph.node("Add", &[&probabilities, &bonus], &[]);
        }
        let mut label = graph.node("ArgMax", &[&probabilities], &[int_attribute("axis", 1)]);
        if output.datatype == "BYTES" {
            let names = graph.strings(classes);
            label = graph.node("Gather", &[&names, &label], &[]);
        } else if !self.outputs.is_index {
            let numbers = graph.integers(&Vec::from_iter(
                classes.iter().filter_map(|class| class.parse().ok()),
            ));
            label = graph.node("Gather", &[&numbers, &label], &[]);
        }
        self.replace(graph, output, &label);
    }

    /// Defines an output, with the type and shape that it has in the parent.
    fn replace(&self, graph: &mut Graph, output: &Output, values: &str) {
        let values = graph.cast(values, inspect::datatype_number(&output.datatype));
        let shape = graph.node("Shape", &[&inspect::parent_output(self.file, &output.name)], &[]);
        graph.named_node("Reshape", &[&values, &shape], &[], &output.name);
    }
}

/// The categories that the manifest lists for a column. A numeric input takes their indices.
fn words(input: &Input, at: usize) -> &[String] {
    let name = input.columns.get(at).unwrap_or(&input.name);
    input.categories.get(name).map(Vec::as_slice).unwrap_or_default()
}

#[expect(
    clippy::cast_possible_truncation,
    reason = "the correction is computed in FP32"
)]
const fn narrow(value: f64) -> f32 {
    value as f32
}

impl Graph {
    fn cast(&mut self, values: &str, datatype: usize) -> String {
        self.node("Cast", &[values], &[int_attribute("to", datatype)])
    }

    fn with_floats(&mut self, operator: &str, values: &str, constants: &[f32]) -> String {
        let constants = self.floats(&[constants.len()], constants);
        self.node(operator, &[values, &constants], &[])
    }

    fn integers(&mut self, values: &[i64]) -> String {
        let raw = Vec::from_iter(values.iter().flat_map(|value| value.to_le_bytes()));
        self.initializer(&[values.len()], INT64, &raw)
    }

    fn strings(&mut self, values: &[String]) -> String {
        let name = self.next_name();
        let data = values.iter().flat_map(|value| bytes(6, value)).collect();
        let tensor = [
            integer(1, values.len()),
            integer(2, STRING),
            data,
            bytes(8, &name),
        ];
        self.initializers.extend(bytes(5, tensor.concat()));
        name
    }
}
