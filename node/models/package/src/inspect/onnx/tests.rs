//! Graphs as exporters write them, and as nobody should.

use std::io::Cursor;

use fieldmark_protocol::manifest::Role;

use super::schema::{Attribute, Empty, Shape, TensorType, Type, Weights};
use super::*;
use crate::inspect::Categories;

fn inspect(bytes: &[u8]) -> Result<Finding, InspectError> {
    let (found, mend) = super::inspect(Cursor::new(bytes))?;
    mend.refuse().map(|()| found)
}

pub(super) fn tensor(name: &str, datatype: i32, sizes: &[(i64, &str)]) -> Value {
    let size = |(value, parameter): &(i64, &str)| Size {
        value: *value,
        parameter: (*parameter).to_owned(),
    };
    let shape = Some(Shape {
        sizes: sizes.iter().map(size).collect(),
    });
    Value {
        name: name.to_owned(),
        kind: Some(Type {
            tensor: Some(TensorType { datatype, shape }),
            sequence: None,
            map: None,
        }),
    }
}

fn model() -> Model {
    let weights = Weights {
        datatype: 1,
        name: "w".into(),
        ..Weights::default()
    };
    Model {
        ir_version: 8,
        producer_name: "pytorch".into(),
        producer_version: "2.3".into(),
        graph: Some(Graph {
            nodes: vec![Node {
                operator: "Gemm".into(),
                outputs: vec!["y".into()],
                ..Node::default()
            }],
            initializers: vec![weights],
            inputs: vec![
                tensor("x", 1, &[(0, "batch"), (4, "")]),
                tensor("w", 1, &[(4, ""), (3, "")]),
            ],
            outputs: vec![tensor("y", 7, &[(0, "batch"), (3, "")])],
        }),
        opsets: vec![Opset {
            domain: String::new(),
            version: 17,
        }],
        metadata: vec![Pair {
            key: "author".into(),
            value: "acme".into(),
        }],
    }
}

#[test]
fn a_graph_names_its_inputs_outputs_and_free_sizes() {
    let found = inspect(&model().encode_to_vec()).unwrap();
    let slot = |name: &str, datatype: &str, shape: &[i64]| Slot {
        datatype: Some(datatype.into()),
        shape: Some(shape.to_vec()),
        is_linear: name == "y",
        takes_bytes: false,
        ..Slot::open(name.into())
    };
    assert_eq!(found.inputs, [slot("x", "FP32", &[-1, 4])]);
    assert_eq!(found.outputs, [slot("y", "INT64", &[-1, 3])]);
    let facts = found.facts.join("\n");
    for sign in [
        "ai.onnx 17",
        "IR version: 8",
        "pytorch 2.3",
        "weights: FP32",
        "author: acme",
    ] {
        assert!(facts.contains(sign), "{sign} in {facts}");
    }
}

#[test]
#[ignore = "slow: many runs or records"]
fn a_graph_that_unfolds_to_gigabytes_is_refused_before_it_is_decoded() {
    let holding = |tag: u8, inner: &[u8]| {
        let mut bytes = vec![tag];
        prost::encoding::encode_varint(inner.len() as u64, &mut bytes);
        bytes.extend_from_slice(inner);
        bytes
    };
    // Of field 1 of a graph, nodes, and of field 5 of a node, attributes.
    let nodes = holding(0x3a, &[0x0a_u8, 0].repeat(3 << 20));
    let attributes = holding(0x3a, &holding(0x0a, &[0x2a_u8, 0].repeat(3 << 20)));
    for bytes in [nodes, attributes] {
        let error = inspect(&bytes).unwrap_err().to_string();
        assert!(error.contains("bytes of memory"), "{error}");
    }
}

#[test]
fn weights_in_another_file_are_refused_with_a_way_out() {
    let mut model = model();
    let weights = &mut model.graph.as_mut().unwrap().initializers[0];
    weights.location = EXTERNAL;
    weights.external = vec![Pair {
        key: "location".into(),
        value: "../../etc/passwd".into(),
    }];
    let error = inspect(&model.encode_to_vec()).unwrap_err().to_string();
    assert!(
        error.contains("'w' are stored in ../../etc/passwd") && error.contains("fieldmark import"),
        "{error}"
    );
}

fn named(name: &str, text: &str) -> Attribute {
    Attribute {
        name: name.into(),
        text: text.into(),
        ..Attribute::default()
    }
}

#[test]
fn weights_of_other_files_are_put_into_the_model() {
    let dir = tempfile::tempdir().unwrap();
    let pair = |key: &str, value: &str| Pair {
        key: key.into(),
        value: value.into(),
    };
    std::fs::write(dir.path().join("blob"), [0, 1, 2, 3, 4, 5, 6, 7]).unwrap();
    std::os::unix::fs::symlink("blob", dir.path().join("w.data")).unwrap();
    let with = |location: &str, length: &str| {
        let mut model = model();
        let weights = &mut model.graph.as_mut().unwrap().initializers[0];
        weights.location = EXTERNAL;
        weights.external = vec![
            pair("location", location),
            pair("offset", "2"),
            pair("length", length),
        ];
        let bytes = model.encode_to_vec();
        let (_, mend) = super::inspect(Cursor::new(&bytes)).unwrap();
        assert!(mend.is_needed());
        let mut out = Vec::new();
        write(Cursor::new(&bytes), dir.path(), &mend, &mut out).map(|()| out)
    };
    let merged = Model::decode(with("w.data", "4").unwrap().as_slice()).unwrap();
    let mut expected = model();
    expected.graph.as_mut().unwrap().initializers[0].raw = vec![2, 3, 4, 5];
    assert_eq!(merged, expected);
    for (location, length, sign) in [
        ("../w.data", "4", "same directory"),
        ("/etc/passwd", "4", "same directory"),
        ("sub/w", "4", "same directory"),
        ("none", "4", "which was not found"),
        ("w.data", "7", "truncated"),
        ("w.data", "x", "truncated"),
    ] {
        let error = with(location, length).unwrap_err().to_string();
        assert!(error.contains(sign), "{location} {length}: {error}");
    }
}

#[test]
fn a_model_above_what_a_file_holds_is_refused_with_a_way_out() {
    let dir = tempfile::tempdir().unwrap();
    std::fs::File::create(dir.path().join("w"))
        .unwrap()
        .set_len(3 << 30)
        .unwrap();
    let mut model = model();
    let weights = &mut model.graph.as_mut().unwrap().initializers[0];
    weights.location = EXTERNAL;
    weights.external = vec![Pair {
        key: "location".into(),
        value: "w".into(),
    }];
    let error = write(
        Cursor::new(model.encode_to_vec()),
        dir.path(),
        &Mend::default(),
        std::io::sink(),
    )
    .unwrap_err();
    assert!(
        error.to_string().contains("3.0 GiB") && error.to_string().contains("FP16"),
        "{error}"
    );
}

#[test]
fn maps_of_probabilities_become_tensors_and_newer_versions_are_lowered() {
    let mut model = model();
    model.ir_version = 14;
    let graph = model.graph.as_mut().unwrap();
    let labels = Attribute {
        name: "classlabels_strings".into(),
        texts: vec!["no".into(), "yes".into()],
        ..Attribute::default()
    };
    graph.nodes = vec![
        Node {
            operator: "LinearClassifier".into(),
            outputs: vec!["label".into(), "p".into()],
            attributes: vec![labels.clone(), named("post_transform", "LOGISTIC")],
            ..Node::default()
        },
        Node {
            operator: "ZipMap".into(),
            inputs: vec!["p".into()],
            outputs: vec!["maps".into()],
            attributes: vec![labels],
            ..Node::default()
        },
    ];
    let maps = Value {
        name: "maps".into(),
        kind: Some(Type {
            sequence: Some(Empty {}),
            ..Type::default()
        }),
    };
    graph.outputs = vec![tensor("label", 8, &[(0, "n")]), maps];
    let bytes = model.encode_to_vec();
    let refused = inspect(&bytes).unwrap_err().to_string();
    assert!(refused.contains("version 14"), "{refused}");
    let (found, mend) = super::inspect(Cursor::new(&bytes)).unwrap();
    assert_eq!(found.labels, ["no", "yes"]);
    let mut out = Vec::new();
    write(Cursor::new(&bytes), std::path::Path::new(""), &mend, &mut out).unwrap();
    let written = inspect(&out).unwrap();
    assert_eq!(written.outputs, found.outputs);
    let shape = written.outputs[1].shape.as_deref();
    assert_eq!(
        (written.outputs[1].name.as_str(), shape),
        ("p", Some(&[-1, 2][..]))
    );
    let roles: Vec<_> = written.outputs.iter().map(|output| output.role).collect();
    assert_eq!(roles, [Some(Role::Class), Some(Role::Probabilities)]);
}

#[test]
fn operator_sets_of_the_future_are_named_with_a_way_back() {
    let mut model = model();
    model.opsets[0].version = 25;
    let error = inspect(&model.encode_to_vec()).unwrap_err().to_string();
    assert!(
        error.contains("version 25") && error.contains("up to 23") && error.contains("convert_version"),
        "{error}"
    );
}

#[test]
fn roles_follow_from_operators() {
    let role = |operator: &str, attributes: Vec<Attribute>, sizes: &[(i64, &str)]| {
        let mut model = model();
        let graph = model.graph.as_mut().unwrap();
        let last = |operator: &str, given: &str, taken: &str| Node {
            operator: operator.into(),
            inputs: vec![taken.into()],
            outputs: vec![given.into()],
            ..Node::default()
        };
        graph.nodes = vec![
            Node {
                attributes,
                ..last(operator, "z", "x")
            },
            last("Cast", "y", "z"),
        ];
        graph.outputs = vec![tensor("y", 1, sizes)];
        let found = inspect(&model.encode_to_vec()).unwrap();
        (found.outputs[0].role, found.outputs[0].is_linear)
    };
    let many = &[(0, "n"), (3, "")][..];
    let one = &[(0, "n"), (1, "")][..];
    assert_eq!(
        role("Softmax", Vec::new(), many),
        (Some(Role::Probabilities), false)
    );
    assert_eq!(
        role("Sigmoid", Vec::new(), one),
        (Some(Role::Probabilities), false)
    );
    assert_eq!(role("Sigmoid", Vec::new(), many), (None, false));
    assert_eq!(role("Gemm", Vec::new(), many), (None, true));
    assert_eq!(
        role("Normalizer", vec![named("norm", "L1")], many).0,
        Some(Role::Probabilities)
    );
    assert_eq!(role("Normalizer", vec![named("norm", "L2")], many).0, None);
    assert_eq!(role("Softmax", Vec::new(), &[(0, "n"), (9, ""), (3, "")]).0, None);
}

#[test]
fn a_regressor_is_recognised_by_its_operator_or_its_output() {
    for (operator, name, transform, expected) in [
        ("LinearRegressor", "y", "NONE", true),
        ("Concat", "variable", "", true),
        ("TreeEnsembleRegressor", "y", "SOFTMAX", false),
        ("Gemm", "y", "", false),
    ] {
        let mut model = model();
        let graph = model.graph.as_mut().unwrap();
        graph.nodes = vec![Node {
            operator: operator.into(),
            outputs: vec![name.into()],
            attributes: vec![named("post_transform", transform)],
            ..Node::default()
        }];
        graph.outputs = vec![tensor(name, 1, &[(0, "n"), (2, "")])];
        let found = inspect(&model.encode_to_vec()).unwrap();
        assert_eq!(found.outputs[0].is_regression, expected, "{operator}");
    }
}

#[test]
fn what_no_protocol_carries_is_refused_by_name() {
    let with = |value: Value| {
        let mut model = model();
        model.graph.as_mut().unwrap().outputs = vec![value];
        inspect(&model.encode_to_vec()).unwrap_err().to_string()
    };
    let kind = Some(Type {
        sequence: Some(Empty {}),
        ..Type::default()
    });
    assert!(
        with(Value {
            name: "probabilities".into(),
            kind
        })
        .contains("sequence")
    );
    assert!(with(tensor("z", 14, &[])).contains("datatype"));
    assert!(inspect(b"").is_err());
    assert!(inspect(b"\x0a\xff").is_err());
}

#[test]
fn categories_are_traced_through_an_imputer_to_their_input() {
    let node = |operator: &str, inputs: &[&str], output: &str, known: &[&str]| Node {
        operator: operator.into(),
        inputs: inputs.iter().map(ToString::to_string).collect(),
        outputs: vec![output.into()],
        attributes: vec![Attribute {
            name: "keys_strings".into(),
            texts: known.iter().map(|text| text.as_bytes().to_vec()).collect(),
            ..Attribute::default()
        }],
        ..Node::default()
    };
    let graph = Graph {
        nodes: vec![
            node("Concat", &["a", "b"], "both", &[]),
            node("LabelEncoder", &["a"], "unused", &[""]),
            node("LabelEncoder", &["zip"], "missing", &[""]),
            node("Where", &["missing", "fill", "zip"], "filled", &[]),
            node("Concat", &["both", "filled"], "all", &[]),
            node("Gather", &["all", "two"], "third", &[]),
            node("LabelEncoder", &["third"], "y", &["01067", "10115"]),
        ],
        initializers: vec![Weights {
            name: "two".into(),
            datatype: 7,
            integers: vec![2],
            ..Weights::default()
        }],
        inputs: ["a", "b", "zip"]
            .map(|name| tensor(name, 8, &[(0, "batch"), (1, "")]))
            .into(),
        outputs: Vec::new(),
    };
    let bytes = Model {
        graph: Some(graph),
        ..model()
    }
    .encode_to_vec();
    let known = BTreeSet::from(["", "01067", "10115"].map(str::to_owned));
    assert_eq!(
        encoders(Cursor::new(bytes)).unwrap().categories,
        Categories::from([(("zip".to_owned(), 0), known)])
    );
}
