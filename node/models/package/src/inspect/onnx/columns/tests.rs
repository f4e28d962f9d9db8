//! Small graphs in the forms that skl2onnx and Fieldmark's converter write.

use fieldmark_protocol::manifest::Input;

use super::super::schema::{Attribute, Graph};
use super::super::tests::tensor;
use super::*;
use crate::inspect::TableFacts;

/// A node from `OPERATOR OUTPUT INPUT…; attribute value…; …`. Values with a point are floats.
fn node(text: &str) -> Node {
    let mut parts = text
        .split(';')
        .map(|part| Vec::from_iter(part.split_whitespace().map(str::to_owned)));
    let head = parts.next().unwrap();
    let attribute = |words: Vec<String>| {
        let mut attribute = Attribute {
            name: words[0].clone(),
            ..Attribute::default()
        };
        for word in &words[1..] {
            match (word.parse::<i64>(), word.parse::<f32>()) {
                (Ok(integer), _) => attribute.integers.push(integer),
                (_, Ok(float)) => attribute.floats.push(float),
                _ => attribute.texts.push(word.replace("''", "").into_bytes()),
            }
        }
        attribute.integer = attribute.integers.first().copied().unwrap_or(0);
        attribute.float = attribute.floats.first().copied().unwrap_or(0.0);
        attribute
    };
    Node {
        operator: head[0].clone(),
        outputs: vec![head[1].clone()],
        inputs: head[2..].to_vec(),
        attributes: parts.map(attribute).collect(),
        ..Node::default()
    }
}

/// Traces a graph from the numbers `a`, `b` and `c` and the strings `s` to `y`.
fn traced(nodes: &[&str], constants: &[(&str, &[f64])]) -> Option<Traced> {
    let constant = |(name, values): &(&str, &[f64])| Weights {
        name: (*name).to_owned(),
        datatype: 11,
        doubles: values.to_vec(),
        ..Weights::default()
    };
    let column = |name: &str| tensor(name, if name == "s" { 8 } else { 1 }, &[(0, "rows"), (1, "")]);
    let graph = Graph {
        nodes: nodes.iter().copied().map(node).collect(),
        initializers: constants.iter().map(constant).collect(),
        inputs: ["a", "b", "c", "s"].map(column).into(),
        outputs: vec![column("y")],
    };
    trace(
        &Model {
            graph: Some(graph),
            ..Model::default()
        },
        true,
    )
}

fn facts(traced: Traced) -> TableFacts {
    let input = |name: &str| Input {
        name: name.to_owned(),
        datatype: if name == "s" { "BYTES" } else { "FP32" }.to_owned(),
        shape: vec![-1, 1],
        columns: Vec::new(),
        categories: BTreeMap::new(),
        picture: None,
    };
    TableFacts::new(&["a", "b", "c", "s"].map(input), traced)
}

fn levels(facts: &TableFacts) -> Vec<String> {
    Vec::from_iter(facts.columns.iter().map(|column| {
        let edges = column
            .edges_micro
            .iter()
            .map(|edge| (*edge as f64 / 1e6).to_string());
        format!(
            "{}: {}",
            column.name,
            Vec::from_iter(edges.chain(column.categories.clone())).join(" ")
        )
    }))
}

fn nullable(traced: &Traced) -> Vec<&str> {
    let accepting = traced
        .columns
        .iter()
        .filter(|(_, evidence)| evidence.accepts_missing());
    accepting.map(|((name, _), _)| name.as_str()).collect()
}

const STUMP: &str = "TreeEnsembleRegressor y x; n_targets 1; base_values 300.0; nodes_treeids 0 0 0; nodes_nodeids 0 1 2; \
    nodes_featureids 1 0 0; nodes_modes BRANCH_LEQ LEAF LEAF; nodes_values 1.5 0.0 0.0; nodes_truenodeids 1 0 0; \
    nodes_falsenodeids 2 0 0; target_treeids 0 0; target_nodeids 1 2; target_ids 0 0; target_weights -200.0 200.0";

#[test]
fn a_linear_pipeline_gives_quartiles_flags_and_categories_by_importance() {
    let nodes = [
        "Imputer filled a; replaced_value_float NaN",
        "Concat numbers filled b c",
        "Scaler scaled numbers; offset 32.0 0.2 1000.0; scale 0.04 2.5 0.0002",
        "OneHotEncoder hot s; cats_strings monthly yearly",
        "Concat x scaled hot",
        "LinearClassifier y x; coefficients 1.0 0.5 0.1 2.0 -2.0",
    ];
    let traced = traced(&nodes, &[]).unwrap();
    assert_eq!(nullable(&traced), ["a"]);
    let facts = facts(traced);
    assert_eq!(
        levels(&facts),
        ["s: monthly yearly", "a: 15 32 49", "b: 0 1", "c: 60 200 4000"]
    );
    assert_eq!(facts.target_range, None);
}

#[test]
fn split_points_are_mapped_back_and_leaves_give_the_range() {
    let nodes = [
        "IsNaN gap b",
        "Where filled gap two b",
        "Mul product filled two",
        "Add scaled product shift",
        "Concat x a scaled",
        STUMP,
    ];
    let traced = traced(&nodes, &[("two", &[2.0]), ("shift", &[-78.5])]).unwrap();
    assert_eq!(nullable(&traced), ["b"]);
    let facts = facts(traced);
    // The split is "40 or less".
    assert_eq!(levels(&facts)[0], "b: 41");
    assert_eq!(
        levels(&facts)[1],
        "a: 0 0.3 1 3 10 30 100 300 1000 3000 10000 30000 100000"
    );
    assert_eq!(facts.guessed, ["a", "c"]);
    assert_eq!(facts.target_range, Some([0.0, 600.0]));
}

#[test]
fn trees_accept_missing_values_unless_another_operator_gets_them_too() {
    let stump = format!("{STUMP}; nodes_missing_value_tracks_true 1 0 0");
    let traced = traced(&["Concat x a b", "Tanh other a", &stump], &[]).unwrap();
    assert_eq!(nullable(&traced), ["b"]);
}

#[test]
fn of_many_categories_those_that_the_model_uses_are_kept() {
    let list = |prefix: &str| String::from_iter((0..30).map(|at| format!(" {prefix}{at}")));
    let encoder = format!(
        "LabelEncoder code s; keys_strings{} '' NA; values_int64s{} 0 0",
        list("k"),
        list("")
    );
    let table = Vec::from_iter((1..=30).map(f64::from));
    let stump = STUMP.replace("featureids 1", "featureids 9");
    let nodes = [
        encoder.as_str(),
        "Gather row table code",
        "Equal x row table",
        &stump,
    ];
    let facts = facts(traced(&nodes, &[("table", &table)]).unwrap());
    let kept = &facts.columns[0].categories;
    assert_eq!(
        (kept.len(), kept[0].as_str(), kept[15].as_str()),
        (16, "k0", "k9")
    );
}

#[test]
fn doubling_tensors_and_cyclic_trees_end() {
    assert!(traced(&["Concat a a a"; 64], &[]).is_none());
    let cycle = STUMP.replace("truenodeids 1", "truenodeids 0");
    assert_eq!(
        facts(traced(&["Concat x a b", &cycle], &[]).unwrap()).target_range,
        None
    );
}

#[test]
fn a_value_on_a_split_point_is_in_the_level_of_the_model_s_side() {
    for (mode, threshold, edge) in [
        ("BRANCH_LEQ", "0.0", "0.000001"),
        ("BRANCH_LEQ", "1.0e-35", "0.000001"),
        ("BRANCH_LEQ", "-1.0e-35", "0"),
        ("BRANCH_LEQ", "0.005", "0.0051"),
        ("BRANCH_LEQ", "3.0", "3.1"),
        ("BRANCH_LEQ", "2.5", "2.5"),
        ("BRANCH_LEQ", "1000.4", "1010"),
        ("BRANCH_GT", "3.0", "3.1"),
        ("BRANCH_LT", "3.0", "3"),
        ("BRANCH_LT", "0.3", "0.3"),
        ("BRANCH_GTE", "0.0", "0"),
    ] {
        let stump = STUMP.replace("BRANCH_LEQ", mode).replace("1.5", threshold);
        let facts = facts(traced(&["Concat x a b", &stump], &[]).unwrap());
        assert_eq!(levels(&facts)[0], format!("b: {edge}"), "{mode} {threshold}");
    }
}
