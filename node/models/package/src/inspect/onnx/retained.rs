//! What a graph retains of its training data: stored rows, and the values that it looks up.

use std::collections::BTreeMap;
use std::io::{Read, Seek};

use fieldmark_protocol::manifest::Input;

use super::schema::{Graph, Model, Node, Weights};
use super::{CATEGORIES_BYTES_MAX, TREES_BYTES_MAX, VALUES_BYTES_MAX, columns, known};
use crate::inspect::{Retained, Slot};

/// The limits on numbers and on strings, in bytes. A graph that is too large under one pair is decoded with the next.
const LIMITS: [(u64, u64); 3] = [
    (TREES_BYTES_MAX, 64 << 20),
    (VALUES_BYTES_MAX, CATEGORIES_BYTES_MAX),
    (VALUES_BYTES_MAX, VALUES_BYTES_MAX),
];
/// Parts of the names that skl2onnx gives to nodes and tensors only for nearest neighbours, kernel PCA and Gaussian processes.
const ROW_NAMES: [&str; 4] = ["Sc_Scan", "knny_", "gpr_MatMulcst", "Tr_Transposecst"];
/// The operators with which it computes distances to training rows.
const ROW_OPERATORS: [&str; 2] = ["CDist", "dist_nan_euclidean"];

/// Adds what a model retains. `inputs` name its columns. A file that is not a model adds nothing.
pub(in crate::inspect) fn add_retained(
    mut file: impl Read + Seek,
    inputs: &[Input],
    retained: &mut Retained,
) {
    let decoded = LIMITS.into_iter().find_map(|(values_max, strings_max)| {
        file.rewind().ok()?;
        super::decode_with(&mut file, values_max, strings_max).ok()
    });
    if let Some((model, _)) = decoded {
        add_model(&model, inputs, retained);
    }
}

fn add_model(model: &Model, inputs: &[Input], retained: &mut Retained) {
    let Some(graph) = &model.graph else {
        return;
    };
    retained.has_rows |= super::conversion(model).is_some_and(|conversion| conversion.stores_rows)
        || graph.nodes.iter().any(reads_rows)
        || graph.initializers.iter().any(|weights| names_rows(&weights.name));
    for ((input, at), values) in looked_up(graph) {
        let columns = inputs
            .iter()
            .find(|own| own.name == input)
            .map(|own| &own.columns);
        let name = match columns.and_then(|columns| columns.get(at)) {
            Some(column) => column.clone(),
            None if at == 0 => input,
            None => format!("{input}[{at}]"),
        };
        retained.add_categories(name, values);
    }
    let attributes = graph.nodes.iter().flat_map(|node| &node.attributes);
    // A forest has one mode for each of its nodes.
    let attributes = Vec::from_iter(attributes.filter(|attribute| attribute.name != "nodes_modes"));
    let tensors = attributes
        .iter()
        .filter_map(|attribute| attribute.tensor.as_ref());
    let of_tensors = tensors.chain(&graph.initializers).map(|tensor| &tensor.texts);
    for texts in attributes
        .iter()
        .map(|attribute| &attribute.texts)
        .chain(of_tensors)
    {
        retained.add_list(
            texts
                .iter()
                .map(|text| String::from_utf8_lossy(text).into_owned()),
        );
    }
}

/// An SVM operator without support vectors has only a weight vector.
fn reads_rows(node: &Node) -> bool {
    let counts = ["n_supports", "vectors_per_class"]
        .into_iter()
        .filter_map(|name| node.attribute(name));
    let mut counts = counts.flat_map(|count| count.integers.iter().chain([&count.integer]));
    node.operator.starts_with("SVM") && counts.any(|count| *count > 0)
        || ROW_OPERATORS.contains(&node.operator.as_str())
        || names_rows(&String::from_utf8_lossy(&node.name))
}

fn names_rows(name: &str) -> bool {
    ROW_NAMES.iter().any(|part| name.contains(part))
}

/// The values that are looked up, by input and column. Fieldmark's converter finds numeric categories with `Equal`.
fn looked_up(graph: &Graph) -> Vec<((String, usize), Vec<String>)> {
    let inputs: Vec<Slot> = graph
        .inputs
        .iter()
        .filter_map(|input| super::slot(input).ok())
        .collect();
    let weights = graph
        .initializers
        .iter()
        .map(|weights| (weights.name.as_str(), weights));
    let weights: BTreeMap<&str, &Weights> = weights.collect();
    let values = |node: &Node| -> Vec<String> {
        let compared = node.inputs.get(1).filter(|_| node.operator == "Equal");
        let constant = compared.and_then(|name| weights.get(name.as_str()).copied());
        let numbers = constant.map(columns::numbers).unwrap_or_default();
        numbers
            .iter()
            .map(f64::to_string)
            .chain(known::texts(node))
            .collect()
    };
    let readers = known::readers(graph, &inputs, |node| !values(node).is_empty());
    readers
        .into_iter()
        .map(|(column, node)| (column, values(node)))
        .collect()
}

#[cfg(test)]
mod tests {
    use std::io::Cursor;

    use prost::Message as _;

    use super::super::schema::{Attribute, Pair};
    use super::super::tests::tensor;
    use super::*;

    fn node(operator: &str, inputs: &[&str], attribute: Attribute) -> Node {
        Node {
            operator: operator.to_owned(),
            inputs: inputs.iter().map(|name| (*name).to_owned()).collect(),
            attributes: vec![attribute],
            ..Node::default()
        }
    }

    fn retained(node: Node, metadata: Vec<Pair>) -> Retained {
        let ids = Weights {
            name: "ids".to_owned(),
            datatype: 11,
            doubles: (1..=8).map(f64::from).collect(),
            ..Weights::default()
        };
        let graph = Graph {
            nodes: vec![node],
            initializers: vec![ids],
            inputs: vec![tensor("patient_id", 11, &[(0, "batch"), (1, "")])],
            ..Graph::default()
        };
        let model = Model {
            graph: Some(graph),
            metadata,
            ..Model::default()
        };
        let mut retained = Retained::default();
        add_retained(Cursor::new(model.encode_to_vec()), &[], &mut retained);
        retained
    }

    #[test]
    fn rows_are_found_by_support_vectors_distances_or_the_converters_mark() {
        let supports = |integer: i64| Attribute {
            name: "n_supports".to_owned(),
            integer,
            ..Attribute::default()
        };
        let scan = |name: &str| Node {
            name: name.into(),
            ..node("Scan", &[], Attribute::default())
        };
        for (node, expected) in [
            (node("SVMRegressor", &[], supports(40)), true),
            (node("SVMRegressor", &[], supports(0)), false),
            (node("CDist", &[], Attribute::default()), true),
            (scan("Sc_Scan1"), true),
            (scan("recurrence"), false),
        ] {
            assert_eq!(retained(node.clone(), Vec::new()).has_rows, expected, "{node:?}");
        }
        let mark = Pair {
            key: "fieldmark.conversion".to_owned(),
            value: r#"{"stores_rows": true}"#.to_owned(),
        };
        assert!(retained(Node::default(), vec![mark]).has_rows);
    }

    #[test]
    fn identifiers_are_found_without_a_manifest() {
        let numeric = retained(
            node("Equal", &["patient_id", "ids"], Attribute::default()),
            Vec::new(),
        );
        assert_eq!(numeric.identifiers(), Some((Some("patient_id"), "identifiers")));
        for (words, expected) in [
            ("a@b.org c@d.org e@f.org", Some((None, "email addresses"))),
            ("card lost phone", None),
        ] {
            let vocabulary = Attribute {
                name: "pool_strings".to_owned(),
                texts: words.split(' ').map(|word| word.as_bytes().to_vec()).collect(),
                ..Attribute::default()
            };
            let found = retained(node("TfIdfVectorizer", &["tokens"], vocabulary), Vec::new());
            assert_eq!(found.identifiers(), expected);
        }
    }
}
