//! A table model that was refitted locally, as one graph with the same inputs and outputs. It computes [`Boosted::scores`].
//!
//! [`InputCells`] reads the rows of the fit from the tensors that the model gets, so the fit and the graph see the same values.

use std::collections::BTreeMap;

use fieldmark_fl::head::anchored::table::{Bins, Boosted};
use fieldmark_fl::head::anchored::{Node, Test, Tree};
use fieldmark_prediction::Signature;
use fieldmark_tensors::Tensor;

use super::super::{FLOAT, Graph, ML_DOMAIN, attribute, bytes, int_attribute, integer};
use super::{Correctable, narrow, words};

/// Turns a model's input tensors into one number for each column. A string becomes a code, in the order of first occurrence.
#[derive(Debug)]
pub struct InputCells {
    inputs: Vec<(String, Vec<Column>)>,
}

#[derive(Debug)]
enum Column {
    Number,
    /// A numeric input that takes the index of a category.
    Code,
    /// The code of each string so far.
    Text(BTreeMap<Vec<u8>, u32>),
}

impl InputCells {
    /// For the inputs that have one row for each record; `None` if there is none.
    #[must_use]
    pub fn new(signature: &Signature) -> Option<Self> {
        let mut inputs = Vec::new();
        for input in &signature.inputs {
            let width = match input.shape[..] {
                [-1 | 1] => 1,
                [-1 | 1, width] => usize::try_from(width).unwrap_or(input.columns.len()),
                _ => 0,
            };
            let column = |at: usize| match words(input, at) {
                _ if input.datatype == "BYTES" => Column::Text(BTreeMap::new()),
                [] => Column::Number,
                _ => Column::Code,
            };
            inputs.extend((width > 0).then(|| (input.name.clone(), (0..width).map(column).collect())));
        }
        (!inputs.is_empty()).then_some(Self { inputs })
    }

    /// For each column, whether its numbers are codes of categories.
    #[must_use]
    pub fn are_categories(&self) -> Vec<bool> {
        let columns = self.inputs.iter().flat_map(|(_, columns)| columns);
        columns.map(|column| !matches!(column, Column::Number)).collect()
    }

    /// The cells of a row of these tensors; `None` if they lack one.
    pub fn read(&mut self, tensors: &[Tensor], row: usize) -> Option<Vec<f32>> {
        let mut cells = Vec::new();
        for (name, columns) in &mut self.inputs {
            let tensor = tensors.iter().find(|tensor| tensor.name == *name)?;
            let (numbers, first) = (tensor.numbers(), row * columns.len());
            for (at, column) in (first..).zip(columns) {
                cells.push(match column {
                    Column::Number => narrow(*numbers.get(at)?),
                    Column::Code => match *numbers.get(at)? {
                        code if code >= 0.0 && code.fract() == 0.0 => narrow(code),
                        _ => f32::NAN,
                    },
                    Column::Text(codes) => {
                        let next = u32::try_from(codes.len()).ok()?;
                        *codes
                            .entry(tensor.text_elements().get(at)?.to_vec())
                            .or_insert(next) as f32
                    }
                });
            }
        }
        Some(cells)
    }
}

impl Correctable<'_> {
    /// The model file with a refit on rows that `cells` has read.
    ///
    /// # Errors
    /// The refit has other columns or outputs, or the file cannot be extended.
    pub fn encode_boosted(&self, cells: &InputCells, model: &Boosted) -> Result<Vec<u8>, String> {
        let (columns, outputs) = (cells.are_categories().len(), model.intercept.len());
        let classes = self.outputs.classes.len();
        if model.bins.len() != columns + outputs || outputs != if classes > 2 { classes } else { 1 } {
            return Err("the refit has other columns or classes".to_owned());
        }
        let graph = &mut self.graph();
        let parent = self.parent_scores(graph);
        let mut offsets = graph.cast(&parent, FLOAT);
        if classes > 0 {
            offsets = self.log_odds(graph, offsets);
        }
        let mut values = Vec::new();
        for (input, columns) in &cells.inputs {
            let matrix = graph.node("Flatten", &[input], &[]);
            let own = columns.iter().enumerate();
            values.extend(own.map(|(at, column)| (graph.column(&matrix, at), column)));
        }
        let number = Column::Number;
        values.extend((0..outputs).map(|at| (graph.column(&offsets, at), &number)));
        let binned = values.iter().zip(&model.bins);
        let bins = Vec::from_iter(binned.map(|((values, column), bins)| graph.bin(values, column, bins)));

        let mut sum = graph.floats(&[outputs], &model.intercept);
        for ((effects, bin), own) in model.effects.iter().zip(&bins).zip(&model.bins) {
            let effects = graph.floats(&[own.count(), outputs], effects);
            let effect = graph.node("Gather", &[&effects, bin], &[]);
            sum = graph.node("Add", &[&sum, &effect], &[]);
        }
        sum = graph.node("Flatten", &[&sum], &[]);
        if !model.trees.is_empty() {
            let bins = Vec::from_iter(bins.iter().map(String::as_str));
            let matrix = graph.node("Concat", &bins, &[int_attribute("axis", 1)]);
            let matrix = graph.cast(&matrix, FLOAT);
            let trees = graph.node(
                "TreeEnsembleRegressor",
                &[&matrix],
                &ensemble(&model.trees, outputs),
            );
            sum = graph.node("Add", &[&sum, &trees], &[]);
        }
        let centred = graph.with_floats("Sub", &offsets, &[model.centre]);
        let tilted = graph.with_floats("Mul", &centred, &[model.tilt]);
        let change = graph.node("Add", &[&tilted, &sum], &[]);
        if classes > 0 {
            let logits = graph.node("Add", &[&offsets, &change], &[]);
            self.add_classes(graph, logits);
        } else {
            self.add_value(graph, &parent, &change);
        }
        self.finish(graph)
    }
}

impl Graph {
    /// The bin of each value of a column.
    fn bin(&mut self, values: &str, column: &Column, bins: &Bins) -> String {
        let last = bins.count() - 1;
        match (bins, column) {
            (Bins::Edges(edges), _) => {
                let values = self.cast(values, FLOAT);
                // No value reaches NaN, and the tensor must not be empty.
                let edges = if edges.is_empty() {
                    &[f32::NAN][..]
                } else {
                    edges.as_slice()
                };
                self.range(&values, edges, last)
            }
            // A look-up needs a key. Without a category, every value has the bin 0.
            (Bins::Codes(codes), Column::Text(known)) => {
                let bin =
                    |(word, code): (&Vec<u8>, &u32)| Some((bytes(9, word), codes.binary_search(code).ok()?));
                let mut table = BTreeMap::from_iter(known.iter().filter_map(bin));
                table.entry(bytes(9, "")).or_insert(last);
                let keys = attribute("keys_strings", 8, table.keys().flatten().copied().collect());
                self.look_up(values, keys, table.into_values(), last)
            }
            (Bins::Codes(codes), _) => {
                let values = self.cast(values, FLOAT);
                let keys = Vec::from_iter(codes.iter().map(|code| *code as f32).chain([-1.0]));
                self.look_up(&values, floats("keys_floats", &keys), 0..=last, last)
            }
        }
    }
}

/// The attributes and the domain of a `TreeEnsembleRegressor`.
fn ensemble(trees: &[Tree], outputs: usize) -> Vec<Vec<u8>> {
    let (mut nodes, mut modes, mut thresholds) = (Vec::new(), Vec::new(), Vec::new());
    let (mut leaves, mut weights) = (Vec::new(), Vec::new());
    for (id, tree) in trees.iter().enumerate() {
        for (at, node) in tree.nodes.iter().enumerate() {
            let (mode, bin) = match *node {
                Node::Leaf(weight) => {
                    nodes.push([id, at, 0, 0, 0]);
                    leaves.push([id, at, tree.output]);
                    weights.push(weight);
                    ("LEAF", 0)
                }
                Node::Split { column, test, first } => {
                    nodes.push([id, at, column, first, first + 1]);
                    match test {
                        Test::AtMost(bin) => ("BRANCH_LEQ", bin),
                        Test::Equal(bin) => ("BRANCH_EQ", bin),
                    }
                }
            };
            modes.extend(bytes(9, mode));
            thresholds.push(f32::from(bin));
        }
    }
    let names = [
        "nodes_treeids",
        "nodes_nodeids",
        "nodes_featureids",
        "nodes_truenodeids",
        "nodes_falsenodeids",
    ];
    let mut fields = integer_columns(names, &nodes);
    fields.extend(integer_columns(
        ["target_treeids", "target_nodeids", "target_ids"],
        &leaves,
    ));
    fields.extend([
        attribute("nodes_modes", 8, modes),
        floats("nodes_values", &thresholds),
        floats("target_weights", &weights),
        int_attribute("n_targets", outputs),
        bytes(7, ML_DOMAIN),
    ]);
    fields
}

/// An attribute for each column of a table.
fn integer_columns<const N: usize>(names: [&str; N], rows: &[[usize; N]]) -> Vec<Vec<u8>> {
    let column = |(at, name): (usize, &str)| {
        let values = rows.iter().filter_map(|row| row.get(at));
        attribute(name, 7, values.flat_map(|value| integer(8, *value)).collect())
    };
    names.into_iter().enumerate().map(column).collect()
}

fn floats(name: &str, values: &[f32]) -> Vec<u8> {
    let packed = Vec::from_iter(values.iter().flat_map(|value| value.to_le_bytes()));
    attribute(name, 6, bytes(7, packed))
}
