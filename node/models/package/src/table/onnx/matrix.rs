//! An embedding model with a matrix after its output. `campaign verify` recomputes the file, so its bytes must never change.

use fieldmark_fl::head::embedding::Matrix;

use super::Graph;
use crate::inspect::{self, InspectError};

/// The least norm by which a vector is divided, as in PyTorch.
const NORM_MIN: f32 = 1e-12;

/// The model whose FP32 `output` is multiplied by the matrix, and normalised.
pub(crate) fn multiplied(model: &[u8], output: &str, matrix: &Matrix) -> Result<Vec<u8>, InspectError> {
    let (size, parent) = (matrix.size(), inspect::parent_output(model, output));
    // The tensors of an earlier matrix have lower numbers.
    let mut graph = Graph {
        tensors: model.len(),
        prefix: Some(inspect::CORRECTION_PREFIX),
        ..Graph::default()
    };
    let weights = graph.floats(&[size, size], matrix.values());
    let (ones, least) = (
        graph.floats(&[size, 1], &vec![1.0; size]),
        graph.floats(&[1], &[NORM_MIN]),
    );
    let product = graph.node("MatMul", &[&parent, &weights], &[]);
    let squares = graph.node("Mul", &[&product, &product], &[]);
    let sum = graph.node("MatMul", &[&squares, &ones], &[]);
    let norm = graph.node("Sqrt", &[&sum], &[]);
    let norm = graph.node("Max", &[&norm, &least], &[]);
    graph.named_node("Div", &[&product, &norm], &[], output);
    inspect::correct(model, &[output], &[graph.nodes, graph.initializers].concat())
}
