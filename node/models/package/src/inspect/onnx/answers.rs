//! What a graph's outputs are and which labels they count, by the operators that they come out of.
//!
//! What is not certain is left open: a wrong role makes a wrong score, none is found out from the values.

use std::collections::{BTreeMap, BTreeSet};

use fieldmark_protocol::manifest::Role;

use super::Map;
use super::schema::{Attribute, Graph, Node, Pair, Weights};
use crate::inspect::{Slot, labels_in};

/// Operators that are looked through: they change form and type, not meaning.
const FORMS: [&str; 7] = [
    "Identity",
    "Cast",
    "Reshape",
    "Squeeze",
    "Unsqueeze",
    "Flatten",
    "ZipMap",
];
/// Operators whose numbers may be of any size.
const LINEAR: [&str; 8] = [
    "Gemm",
    "MatMul",
    "Add",
    "LinearRegressor",
    "TreeEnsembleRegressor",
    "TreeEnsemble",
    "SVMRegressor",
    "FusedGemm",
];
/// Operators of scikit-learn's classifiers: a label, and a number for each.
const CLASSIFIERS: [&str; 3] = ["LinearClassifier", "TreeEnsembleClassifier", "SVMClassifier"];
/// Most operators looked through.
const STEPS_MAX: usize = 16;
/// Keys of metadata that name labels.
const KEYS: [&str; 6] = [
    "labels",
    "classes",
    "class_names",
    "names",
    "id2label",
    "classlabels",
];

/// Which node gives a value, and as which of its outputs.
pub(super) type Producers<'a> = BTreeMap<&'a str, (&'a Node, usize)>;

/// Every value of a graph with the node that gives it.
pub(super) fn producers(graph: &Graph) -> Producers<'_> {
    let outputs = |node| Node::outputs_of(node).map(move |(at, name)| (name, (node, at)));
    graph.nodes.iter().flat_map(outputs).collect()
}

/// The operator that a value comes out of.
fn origin<'a>(producers: &Producers<'a>, name: &str) -> Option<(&'a Node, usize)> {
    let mut found = *producers.get(name)?;
    for _ in 0..STEPS_MAX {
        if !FORMS.contains(&found.0.operator.as_str()) {
            return Some(found);
        }
        found = *producers.get(found.0.inputs.first()?.as_str())?;
    }
    None
}

impl Node {
    fn outputs_of(&self) -> impl Iterator<Item = (usize, &str)> {
        self.outputs.iter().map(String::as_str).enumerate()
    }

    pub(super) fn attribute(&self, name: &str) -> Option<&Attribute> {
        self.attributes.iter().find(|attribute| attribute.name == name)
    }

    /// Labels that it is told: texts before numbers.
    fn labels(&self) -> Vec<String> {
        let words = ["classlabels_strings"]
            .into_iter()
            .filter_map(|name| self.attribute(name));
        let words: Vec<String> = words.flat_map(|attribute| texts(&attribute.texts)).collect();
        if !words.is_empty() {
            return words;
        }
        let numbers = ["classlabels_int64s", "classlabels_ints"]
            .into_iter()
            .filter_map(|name| self.attribute(name));
        numbers
            .flat_map(|attribute| attribute.integers.iter().map(i64::to_string))
            .collect()
    }
}

fn texts(texts: &[Vec<u8>]) -> Vec<String> {
    texts
        .iter()
        .map(|text| String::from_utf8_lossy(text).into_owned())
        .collect()
}

/// Outputs that are maps from label to probability.
pub(super) fn maps(graph: &Graph) -> Vec<Map> {
    let map = |(at, node): (usize, &Node)| {
        let (given, taken) = (node.outputs.first()?, node.inputs.first()?);
        let output = graph.outputs.iter().position(|output| output.name == *given)?;
        Some(Map {
            node: at,
            output,
            name: taken.clone(),
            labels: i64::try_from(node.labels().len()).ok()?,
        })
    };
    let nodes = graph.nodes.iter().enumerate();
    nodes
        .filter(|(_, node)| node.operator == "ZipMap")
        .filter_map(map)
        .collect()
}

/// The labels that the graph's answers stand for, in the order of their numbers; none where nothing says.
pub(super) fn labels(graph: &Graph, metadata: &[Pair]) -> Vec<String> {
    let producers = producers(graph);
    let origins = graph
        .outputs
        .iter()
        .filter_map(|output| origin(&producers, &output.name));
    let chosen = origins.clone().map(|(node, _)| match node.operator.as_str() {
        "ArrayFeatureExtractor" => chosen_from(graph, node),
        "LabelEncoder" => encoded(node),
        _ => Vec::new(),
    });
    let told = graph
        .nodes
        .iter()
        .filter(|node| node.operator == "ZipMap")
        .map(Node::labels);
    let classified = origins.map(|(node, _)| node.labels());
    let stated = metadata
        .iter()
        .filter(|pair| KEYS.contains(&pair.key.to_ascii_lowercase().as_str()));
    let stated = stated.filter_map(|pair| labels_in(&pair.value));
    let mut all = chosen.chain(told).chain(classified).chain(stated);
    all.find(|labels| labels.len() > 1).unwrap_or_default()
}

/// The labels that an operator chooses from by their number.
fn chosen_from(graph: &Graph, node: &Node) -> Vec<String> {
    let named = |weights: &&Weights| Some(&weights.name) == node.inputs.first();
    let Some(weights) = graph.initializers.iter().find(named) else {
        return Vec::new();
    };
    if !weights.texts.is_empty() {
        return texts(&weights.texts);
    }
    integers(weights).iter().map(i64::to_string).collect()
}

/// The whole numbers of a tensor, as long as they are few.
pub(super) fn integers(weights: &Weights) -> Vec<i64> {
    let width = match weights.datatype {
        6 => 4,
        7 => 8,
        _ => return Vec::new(),
    };
    let number = |bytes: &[u8]| {
        let mut all = [if bytes.last().is_some_and(|last| *last > 0x7f) {
            0xff
        } else {
            0
        }; 8];
        all.iter_mut().zip(bytes).for_each(|(to, from)| *to = *from);
        i64::from_le_bytes(all)
    };
    let raw = weights.raw.chunks_exact(width).map(number);
    weights.integers.iter().copied().chain(raw).collect()
}

/// The words for 0, 1, … of an encoder.
fn encoded(node: &Node) -> Vec<String> {
    let keys = node
        .attribute("keys_int64s")
        .map_or(&[][..], |keys| &keys.integers);
    let in_order = keys.iter().zip(0..).all(|(key, at)| *key == at);
    let words = node
        .attribute("values_strings")
        .filter(|_| in_order && !keys.is_empty());
    words.map(|words| texts(&words.texts)).unwrap_or_default()
}

/// Says of each output what it is, where its operator tells.
pub(super) fn judge(graph: &Graph, outputs: &mut [Slot]) {
    let producers = producers(graph);
    for output in outputs {
        let Some((node, at)) = origin(&producers, &output.name) else {
            continue;
        };
        // What has a number for every pixel or word is no answer for a record.
        if output.shape.as_ref().is_some_and(|shape| shape.len() > 2) {
            continue;
        }
        let one = output
            .shape
            .as_ref()
            .is_some_and(|shape| shape.len() < 2 || shape.get(1..) == Some(&[1]));
        output.is_linear = LINEAR.contains(&node.operator.as_str());
        let transform = node
            .attribute("post_transform")
            .map_or(&b""[..], |found| &found.text);
        output.is_regression = output.name == "variable"
            || node.operator.ends_with("Regressor") && matches!(transform, b"" | b"NONE");
        if is_second_margin(graph, &producers, node) {
            output.role = Some(Role::DecisionValues);
            continue;
        }
        output.role = role(&producers, node, at, one).or(output.role).or_else(|| {
            if derives_from_margins(&producers, &output.name) {
                return (!one).then_some(Role::Unscored);
            }
            // skl2onnx gives this name to the margins of a linear classifier too.
            let is_product =
                |name: &String| origin(&producers, name).is_some_and(|(node, _)| node.operator == "MatMul");
            let is_affine = node.operator == "Add" && node.inputs.iter().any(is_product);
            (is_affine && !one && output.name == "probabilities").then_some(Role::DecisionValues)
        });
    }
}

/// Whether a node selects the second of two decision values, as in a binary `LinearSVC`.
fn is_second_margin(graph: &Graph, producers: &Producers<'_>, node: &Node) -> bool {
    let ("ArrayFeatureExtractor", [values, index]) = (node.operator.as_str(), node.inputs.as_slice()) else {
        return false;
    };
    origin(producers, values).is_some_and(|(source, at)| {
        source.labels().len() == 2 && role(producers, source, at, false) == Some(Role::DecisionValues)
    }) && graph
        .initializers
        .iter()
        .any(|weights| weights.name == *index && integers(weights) == [1])
}

/// Whether a value is computed from a classifier's margins without calibration. Their sign and order depend on the converter.
fn derives_from_margins(producers: &Producers<'_>, name: &str) -> bool {
    let (mut open, mut visited) = (vec![name], BTreeSet::new());
    while let Some(name) = open.pop() {
        let Some((node, at)) = producers.get(name).filter(|_| visited.insert(name)) else {
            continue;
        };
        match (node.operator.as_str(), role(producers, node, *at, false)) {
            (_, Some(Role::DecisionValues | Role::Unscored)) => return true,
            ("Sigmoid" | "Exp" | "ArgMin", _) => {}
            ("ArrayFeatureExtractor", _) | (_, None) => open.extend(node.inputs.iter().map(String::as_str)),
            _ => {}
        }
    }
    false
}

fn role(producers: &Producers<'_>, node: &Node, at: usize, is_one: bool) -> Option<Role> {
    let text = |name| node.attribute(name).map_or(&b""[..], |attribute| &attribute.text);
    match node.operator.as_str() {
        name if CLASSIFIERS.contains(&name) && at == 0 => Some(Role::Class),
        "TreeEnsembleClassifier" => Some(Role::Probabilities),
        "LinearClassifier" => match text("post_transform") {
            b"SOFTMAX" | b"LOGISTIC" => Some(Role::Probabilities),
            b"NONE" | b"" => Some(Role::DecisionValues),
            _ => None,
        },
        "SVMClassifier" if node.attribute("prob_a").is_some() => Some(Role::Probabilities),
        // One margin for each pair of classes.
        "SVMClassifier" => Some(Role::Unscored),
        "ArgMax" => Some(Role::Index),
        "ArrayFeatureExtractor" | "LabelEncoder" => Some(Role::Class),
        "Softmax" => Some(Role::Probabilities),
        "LogSoftmax" => Some(Role::Logits),
        // One for each of many labels is a yes or no to each, which do not add up to 1.
        "Sigmoid" if is_one => Some(Role::Probabilities),
        "Normalizer" => (text("norm") == b"L1").then_some(Role::Probabilities),
        "Concat" => complements(producers, node).then_some(Role::Probabilities),
        _ => None,
    }
}

/// Whether two columns are 1 - p and p.
fn complements(producers: &Producers<'_>, node: &Node) -> bool {
    let [first, second] = node.inputs.as_slice() else {
        return false;
    };
    let one_less = origin(producers, first).filter(|(node, _)| node.operator == "Sub");
    let subtracted = one_less.and_then(|(node, _)| node.inputs.get(1));
    subtracted.is_some_and(|name| {
        name == second
            || origin(producers, name).map(|(node, _)| &node.outputs)
                == origin(producers, second).map(|(node, _)| &node.outputs)
    })
}
