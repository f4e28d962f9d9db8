//! The kernel beside ONNX Runtime's, on generated ensembles.

use fieldmark_trees::schema::{Attribute, DOUBLE, Node, OperatorSet, Tensor};
use fieldmark_trees::{Rows, extract};
use ort::session::Session;
use ort::value::Tensor as Value;
use prost::Message as _;
use rand::seq::{IndexedRandom as _, SliceRandom as _};
use rand::{RngExt as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;

use crate::load::{Settings, session};
use crate::model::tests::environment;

const MODES: [&str; 6] = ["LEQ", "LT", "GTE", "GT", "EQ", "NEQ"];
const FLOAT: u8 = 1;
/// `AttributeType`.
const INTEGER: i32 = 2;
const TEXT: i32 = 3;
const TENSOR: i32 = 4;
const FLOATS: i32 = 6;
const INTEGERS: i32 = 7;
const TEXTS: i32 = 8;

#[derive(Clone)]
struct Branch {
    mode: String,
    feature: i64,
    value: f64,
    missing_is_true: bool,
    /// For true and for false.
    children: [usize; 2],
}

/// Generates one ensemble, and rows that hit its thresholds.
struct Case {
    rng: ChaCha8Rng,
    is_double: bool,
    features: usize,
    outputs: usize,
    modes: Vec<&'static str>,
    /// The thresholds, and with their neighbours the values of rows.
    values: Vec<f64>,
    /// For each tree, its nodes by id; `None` is a leaf.
    trees: Vec<Vec<Option<Branch>>>,
}

impl Case {
    fn new(seed: u64) -> Self {
        let mut rng = ChaCha8Rng::seed_from_u64(seed);
        let is_double = rng.random();
        let mut values = vec![0.0, -0.0, 1e-42, -1e-42, 3e38, f64::INFINITY, f64::NEG_INFINITY];
        values.extend([1, 2, 3, 31, 32, 33, 64, 65, -1].map(f64::from));
        values.extend((0..rng.random_range(0..40)).map(|_| rng.random_range(-3.0..3.0)));
        let count = rng.random_range(1..=MODES.len());
        Self {
            is_double,
            features: rng.random_range(1..6),
            outputs: *[1, 1, 2, 5].choose(&mut rng).unwrap(),
            modes: MODES.sample(&mut rng, count).copied().collect(),
            values,
            trees: Vec::new(),
            rng,
        }
    }

    /// Adds a tree with this many splits, of which each takes a random leaf.
    fn grow(&mut self, splits: usize) {
        let (mut nodes, mut leaves) = (vec![None], vec![0]);
        for _ in 0..splits {
            let mut id = leaves.swap_remove(self.rng.random_range(0..leaves.len()));
            let mode = *self.modes.choose(&mut self.rng).unwrap();
            let (feature, missing_is_true) = (self.rng.random_range(0..self.features), self.rng.random());
            let passed = nodes.len();
            nodes.push(None);
            // A categorical split is a chain.
            for _ in 0..if mode == "EQ" {
                self.rng.random_range(1..6)
            } else {
                1
            } {
                nodes[id] = Some(Branch {
                    mode: format!("BRANCH_{mode}"),
                    feature: feature.try_into().unwrap(),
                    value: *self.values.choose(&mut self.rng).unwrap(),
                    missing_is_true,
                    children: [passed, nodes.len()],
                });
                id = nodes.len();
                nodes.push(None);
            }
            leaves.extend([passed, id]);
        }
        self.trees.push(nodes);
    }

    fn numbers(&self, name: &str, numbers: Vec<f64>) -> Attribute {
        if !self.is_double {
            return Attribute {
                floats: numbers.into_iter().map(single).collect(),
                ..attribute(name, FLOATS)
            };
        }
        let tensor = Tensor {
            shape: vec![numbers.len().try_into().unwrap()],
            datatype: DOUBLE,
            raw: numbers.into_iter().flat_map(f64::to_le_bytes).collect(),
            doubles: Vec::new(),
        };
        Attribute {
            tensor: Some(tensor),
            ..attribute(&format!("{name}_as_tensor"), TENSOR)
        }
    }

    fn node_attributes(&mut self) -> Vec<Attribute> {
        let mut nodes = Vec::new();
        for (tree, own) in self.trees.iter().enumerate() {
            let start = nodes.len();
            nodes.extend(own.iter().enumerate().map(|(id, node)| (tree, id, node.as_ref())));
            // Only the root has a fixed place.
            nodes[start + 1..].shuffle(&mut self.rng);
        }
        let each = |name: &str, of: &dyn Fn(&Branch) -> usize| {
            integers(name, nodes.iter().map(|(.., node)| node.map_or(0, of)))
        };
        let modes = nodes
            .iter()
            .map(|(.., node)| node.map_or("LEAF", |own| &own.mode));
        let values = nodes.iter().map(|(.., node)| node.map_or(0.0, |own| own.value));
        vec![
            integers("nodes_treeids", nodes.iter().map(|(tree, ..)| *tree)),
            integers("nodes_nodeids", nodes.iter().map(|(_, id, _)| *id)),
            each("nodes_featureids", &|own| own.feature.try_into().unwrap()),
            each("nodes_truenodeids", &|own| own.children[0]),
            each("nodes_falsenodeids", &|own| own.children[1]),
            each("nodes_missing_value_tracks_true", &|own| {
                own.missing_is_true.into()
            }),
            Attribute {
                texts: modes.map(Vec::from).collect(),
                ..attribute("nodes_modes", TEXTS)
            },
            self.numbers("nodes_values", values.collect()),
        ]
    }

    fn attributes(&mut self) -> Vec<Attribute> {
        let (mut votes, is_boosted) = (Vec::new(), self.rng.random::<bool>());
        for (tree, nodes) in self.trees.iter().enumerate() {
            for id in (0..nodes.len()).filter(|id| nodes[*id].is_none()) {
                let own = tree % self.outputs;
                let outputs =
                    (0..self.outputs).filter(|output| *output == own || !is_boosted && self.rng.random());
                votes.extend(outputs.map(|output| (tree, id, output)));
            }
        }
        let mut draw = |count| Vec::from_iter((0..count).map(|_| self.rng.random_range(-1.0..1.0)));
        let (weights, bases) = (draw(votes.len()), draw(self.outputs));
        let mut attributes = self.node_attributes();
        attributes.extend([
            integers("target_treeids", votes.iter().map(|vote| vote.0)),
            integers("target_nodeids", votes.iter().map(|vote| vote.1)),
            integers("target_ids", votes.iter().map(|vote| vote.2)),
            self.numbers("target_weights", weights),
            Attribute {
                integer: Some(self.outputs.try_into().unwrap()),
                ..attribute("n_targets", INTEGER)
            },
            text(
                "aggregate_function",
                ["SUM", "AVERAGE"].choose(&mut self.rng).unwrap(),
            ),
        ]);
        if self.rng.random() && self.trees.len() >= self.outputs {
            attributes.push(self.numbers("base_values", bases));
        }
        attributes
    }

    /// The model with one ensemble that has these attributes.
    fn model(&self, attributes: Vec<Attribute>) -> Vec<u8> {
        let node = Node {
            inputs: vec!["x".to_owned()],
            outputs: vec!["y".to_owned()],
            name: String::new(),
            operator: "TreeEnsembleRegressor".to_owned(),
            attributes,
            domain: "ai.onnx.ml".to_owned(),
        };
        let declared = |name: &[u8], datatype| [field(1, name), field(2, &field(1, &[8, datatype]))].concat();
        let input = if self.is_double {
            DOUBLE.try_into().unwrap()
        } else {
            FLOAT
        };
        let graph = [
            field(1, &node.encode_to_vec()),
            field(2, b"trees"),
            field(11, &declared(b"x", input)),
            field(12, &declared(b"y", FLOAT)),
        ];
        let sets = [("", 17), ("ai.onnx.ml", 3)].map(|(domain, version)| {
            let domain = domain.to_owned();
            field(8, &OperatorSet { domain, version }.encode_to_vec())
        });
        [vec![8, 8], field(7, &graph.concat()), sets.concat()].concat()
    }

    fn rows(&mut self, count: usize) -> Vec<f64> {
        let cell = |_| {
            let value = *self.values.choose(&mut self.rng).unwrap();
            match (self.rng.random_range(0..8), self.is_double) {
                (0, _) => f64::NAN,
                (1, _) => -f64::NAN,
                (2, true) => value.next_up(),
                (3, true) => value.next_down(),
                (2, false) => single(value).next_up().into(),
                (3, false) => single(value).next_down().into(),
                _ => value,
            }
        };
        (0..count * self.features).map(cell).collect()
    }

    fn run(&self, session: &mut Session, rows: &[f64], width: usize) -> ort::Result<Vec<f32>> {
        let shape = [rows.len() / width, width];
        let input = match self.is_double {
            true => Value::from_array((shape, rows.to_vec()))?.into_dyn(),
            false => Value::from_array((shape, singles(rows)))?.into_dyn(),
        };
        let outputs = session.run(ort::inputs![input])?;
        let (found, predictions) = outputs[0].try_extract_tensor::<f32>()?;
        assert_eq!(
            **found,
            [shape[0], self.outputs].map(|own| i64::try_from(own).unwrap())
        );
        Ok(predictions.to_vec())
    }

    /// Compares the operator on two threads, and the portable kernel, with the session of a private task.
    fn check(&mut self, counts: &[usize], name: &str) {
        let attributes = self.attributes();
        let model = self.model(attributes);
        let forest = extract(&model).expect(name).forests.remove(0);
        let (mut own, mut reference) = (load(&model, false).unwrap(), load(&model, true).unwrap());
        for count in counts {
            let rows = self.rows(*count);
            let expected = self.run(&mut reference, &rows, self.features).unwrap();
            assert_eq!(
                self.run(&mut own, &rows, self.features).unwrap(),
                expected,
                "{name}"
            );
            let (mut portable, singles) = (vec![0.0; expected.len()], singles(&rows));
            let rows = if self.is_double {
                Rows::Double(&rows)
            } else {
                Rows::Single(&singles)
            };
            forest.predict_portably(rows, self.features, &mut portable);
            assert_eq!(portable, expected, "{name}");
        }
    }
}

fn load(model: &[u8], is_private: bool) -> ort::Result<Session> {
    let settings = Settings {
        threads: if is_private { 1 } else { 2 },
        forks: is_private,
        ..Settings::default()
    };
    session(environment(), &settings, model)
}

#[expect(clippy::cast_possible_truncation, reason = "rounding is the purpose")]
fn single(value: f64) -> f32 {
    value as f32
}

fn singles(values: &[f64]) -> Vec<f32> {
    values.iter().copied().map(single).collect()
}

fn field(number: u32, content: &[u8]) -> Vec<u8> {
    let mut bytes = Vec::new();
    prost::encoding::bytes::encode(number, &content.to_vec(), &mut bytes);
    bytes
}

fn attribute(name: &str, kind: i32) -> Attribute {
    Attribute {
        name: name.to_owned(),
        kind,
        ..Attribute::default()
    }
}

fn text(name: &str, text: &str) -> Attribute {
    Attribute {
        text: Some(text.into()),
        ..attribute(name, TEXT)
    }
}

fn integers(name: &str, values: impl Iterator<Item = usize>) -> Attribute {
    Attribute {
        integers: values.map(|value| value.try_into().unwrap()).collect(),
        ..attribute(name, INTEGERS)
    }
}

#[test]
fn generated_ensembles_predict_exactly_as_in_onnx_runtime() {
    for seed in 0..200 {
        let mut case = Case::new(seed);
        for _ in 0..case.rng.random_range(1..8) {
            let splits = *[0, 1, 3, 30, 30, 300].choose(&mut case.rng).unwrap();
            case.grow(splits);
        }
        case.check(&[0, 1, 9, 65, 600], &format!("seed {seed}"));
    }
}

#[test]
fn a_feature_may_have_more_thresholds_than_a_code_holds() {
    let mut case = Case::new(1);
    (case.features, case.modes) = (1, vec!["LEQ", "GT"]);
    case.values = (0..200_000).map(f64::from).collect();
    for splits in [20; 100].into_iter().chain([40_000]) {
        case.grow(splits);
    }
    case.check(&[20_000], "one feature");
}

#[test]
fn an_irregular_ensemble_is_left_to_onnx_runtime() {
    let mut case = Case::new(2);
    case.grow(5);
    let mut attributes = case.attributes();
    attributes.retain(|own| !own.name.starts_with("base_values"));
    let with = |more: Attribute| {
        let mut attributes = attributes.clone();
        attributes.retain(|own| own.name != more.name);
        attributes.push(more);
        extract(&case.model(attributes)).is_some()
    };
    let all = |name: &str, value| {
        let own = attributes.iter().find(|own| own.name == name).unwrap();
        integers(name, own.integers.iter().map(|_| value))
    };
    assert!(with(text("post_transform", "NONE")));
    for irregular in [
        text("post_transform", "PROBIT"),
        text("aggregate_function", "MAX"),
        text("unknown", ""),
        // A cycle, a missing node, a repeated id, a missing output and a short list.
        all("nodes_falsenodeids", 0),
        all("nodes_truenodeids", 1_000),
        all("nodes_nodeids", 0),
        all("target_ids", case.outputs),
        integers("nodes_featureids", [0].into_iter()),
        // Far more memory than the file has bytes.
        Attribute {
            integer: Some(1 << 20),
            ..attribute("n_targets", INTEGER)
        },
    ] {
        assert!(!with(irregular.clone()), "{irregular:?}");
    }
}

#[test]
fn a_chain_that_treats_missing_values_differently_is_left_to_onnx_runtime() {
    for flags in [[false, false], [true, true], [false, true]] {
        let mut case = Case::new(4);
        let test = |value, missing_is_true, next| Branch {
            mode: "BRANCH_EQ".to_owned(),
            feature: 0,
            value,
            missing_is_true,
            children: [2, next],
        };
        case.trees = vec![vec![
            Some(test(1.0, flags[0], 1)),
            Some(test(2.0, flags[1], 3)),
            None,
            None,
        ]];
        let attributes = case.attributes();
        assert_eq!(extract(&case.model(attributes)).is_some(), flags[0] == flags[1]);
    }
}

#[test]
fn a_base_of_an_output_without_leaves_is_left_to_onnx_runtime() {
    let mut case = Case::new(5);
    case.outputs = 16;
    case.grow(1);
    let mut attributes = case.attributes();
    assert!(extract(&case.model(attributes.clone())).is_some());
    attributes.push(case.numbers("base_values", vec![1.0; 16]));
    assert!(extract(&case.model(attributes)).is_none());
}

#[test]
fn rows_that_lack_a_feature_are_an_error() {
    let mut case = Case::new(3);
    case.features = 4;
    case.grow(100);
    let attributes = case.attributes();
    let mut session = load(&case.model(attributes), false).unwrap();
    let error = case.run(&mut session, &[0.0; 6], 3).unwrap_err();
    assert!(error.message().contains("reads 4 features"), "{error}");
}
