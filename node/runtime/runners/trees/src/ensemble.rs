//! Reads and validates the attributes of a `TreeEnsembleRegressor`. The file is a stranger's, so anything irregular is `None`, and
//! is left to ONNX Runtime.

use std::collections::{BTreeMap, BTreeSet};

use crate::schema::{Attribute, DOUBLE, Node};

/// The attributes that change no result.
const IGNORED: [&str; 1] = ["nodes_hitrates"];

/// Trees whose leaves are added up.
#[derive(Debug)]
pub(crate) struct Ensemble {
    pub(crate) trees: Vec<SourceTree>,
    pub(crate) outputs: usize,
    /// What is added to each output in the end; may be empty.
    pub(crate) bases: Vec<f64>,
    /// Whether the sums are divided by the number of trees.
    pub(crate) is_average: bool,
    /// Whether an attribute has double precision, which the input must then have too.
    pub(crate) is_double: bool,
}

/// A tree in which every node has one parent.
#[derive(Debug, Default)]
pub(crate) struct SourceTree {
    /// The root comes first, and each parent before its children.
    pub(crate) splits: Vec<Split>,
    /// For each leaf, the outputs to which it adds a value.
    pub(crate) leaves: Vec<Vec<(usize, f64)>>,
}

#[derive(Debug)]
pub(crate) struct Split {
    pub(crate) feature: usize,
    pub(crate) test: Test,
    /// Whether a missing value passes the test.
    pub(crate) missing_passes: bool,
    /// For values that fail, and for those that pass.
    pub(crate) children: [Child; 2],
}

/// ONNX's other modes are these with the children exchanged.
#[derive(Debug)]
pub(crate) enum Test {
    Less(f64),
    AtMost(f64),
    OneOf(Vec<f64>),
}

/// An index into the splits or the leaves of a tree.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Child {
    Split(usize),
    Leaf(usize),
}

impl Ensemble {
    pub(crate) fn read(node: &Node) -> Option<Self> {
        let mut attributes = Attributes::new(node)?;
        let targets = usize::try_from(attributes.take("n_targets")?.integer?).ok()?;
        require(attributes.text("post_transform", b"NONE")? == b"NONE")?;
        let is_average = match attributes.text("aggregate_function", b"SUM")? {
            b"SUM" => false,
            b"AVERAGE" => true,
            _ => return None,
        };
        let bases = attributes.numbers("base_values")?;
        require([0, targets].contains(&bases.len()))?;
        let mut nodes = SourceNode::read(&mut attributes)?;
        add_votes(&mut nodes, &mut attributes, targets)?;
        require(attributes.unread.keys().all(|name| IGNORED.contains(name)))?;
        let trees = nodes
            .into_iter()
            .map(|(root, nodes)| SourceTree::new(root, nodes));
        let trees: Vec<SourceTree> = trees.collect::<Option<_>>()?;
        // ONNX Runtime omits the base of an output to which a row's leaves add nothing.
        let certain = BTreeSet::from_iter(trees.iter().flat_map(SourceTree::certain_outputs));
        require(bases.is_empty() || certain.len() == targets)?;
        Some(Self {
            trees,
            outputs: targets,
            bases,
            is_average,
            is_double: attributes.is_double,
        })
    }
}

struct Attributes<'a> {
    unread: BTreeMap<&'a str, &'a Attribute>,
    is_double: bool,
}

impl<'a> Attributes<'a> {
    fn new(node: &'a Node) -> Option<Self> {
        let unread = BTreeMap::from_iter(node.attributes.iter().map(|own| (own.name.as_str(), own)));
        (unread.len() == node.attributes.len()).then_some(Self {
            unread,
            is_double: false,
        })
    }

    fn take(&mut self, name: &str) -> Option<&'a Attribute> {
        self.unread.remove(name)
    }

    fn text(&mut self, name: &str, default: &'a [u8]) -> Option<&'a [u8]> {
        self.take(name).map_or(Some(default), |own| own.text.as_deref())
    }

    fn integers(&mut self, name: &str) -> &'a [i64] {
        self.take(name).map_or(&[], |own| &own.integers)
    }

    /// A list of floats, or the tensor of doubles that replaces it.
    fn numbers(&mut self, name: &str) -> Option<Vec<f64>> {
        let Some(attribute) = self.take(&format!("{name}_as_tensor")) else {
            let floats = self.take(name).map_or(&[][..], |own| &own.floats);
            return Some(floats.iter().copied().map(f64::from).collect());
        };
        self.is_double = true;
        let tensor = attribute.tensor.as_ref().filter(|own| own.datatype == DOUBLE)?;
        let numbers = match tensor.raw.as_chunks() {
            ([], []) => tensor.doubles.clone(),
            (raw, []) => raw.iter().copied().map(f64::from_le_bytes).collect(),
            _ => return None,
        };
        (tensor.shape == [i64::try_from(numbers.len()).ok()?]).then_some(numbers)
    }
}

/// A node as ONNX lists it.
#[derive(Clone, Debug)]
enum SourceNode {
    Leaf(Vec<(usize, f64)>),
    Branch(Branch),
}

#[derive(Clone, Copy, Debug)]
struct Branch {
    mode: Mode,
    /// Whether the file has the opposite mode.
    is_negated: bool,
    feature: usize,
    value: f64,
    missing_passes: bool,
    /// The ids of the nodes for values that fail, and for those that pass.
    children: [usize; 2],
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Mode {
    Less,
    AtMost,
    Equal,
}

/// For each tree, the id of its root, and its nodes by their ids.
type Nodes = Vec<(usize, Vec<Option<SourceNode>>)>;

impl SourceNode {
    fn read(attributes: &mut Attributes<'_>) -> Option<Nodes> {
        let modes = &attributes.take("nodes_modes")?.texts;
        let values = attributes.numbers("nodes_values")?;
        let missing = attributes.integers("nodes_missing_value_tracks_true");
        let lists = ["treeids", "nodeids", "featureids", "falsenodeids", "truenodeids"]
            .map(|name| attributes.integers(&format!("nodes_{name}")));
        require(lists.iter().all(|list| list.len() == modes.len()) && values.len() == modes.len())?;
        require([0, modes.len()].contains(&missing.len()))?;
        let [trees, ids, features, if_false, if_true] = lists;
        let (mut found, mut start) = (Nodes::new(), 0);
        for own in trees.chunk_by(PartialEq::eq) {
            require(index(own, 0)? == found.len())?;
            let mut nodes = vec![None; own.len()];
            for at in start..start + own.len() {
                let node = match modes.get(at)?.as_slice() {
                    b"LEAF" => Self::Leaf(Vec::new()),
                    name => Self::Branch(Branch::named(
                        name,
                        Branch {
                            mode: Mode::Less,
                            is_negated: false,
                            feature: index(features, at)?,
                            value: values.get(at).copied().filter(|value| !value.is_nan())?,
                            missing_passes: missing.get(at) == Some(&1),
                            children: [index(if_false, at)?, index(if_true, at)?],
                        },
                    )?),
                };
                require(nodes.get_mut(index(ids, at)?)?.replace(node).is_none())?;
            }
            found.push((index(ids, start)?, nodes));
            start += own.len();
        }
        (!found.is_empty()).then_some(found)
    }
}

impl Branch {
    /// `branch` with the mode of this name.
    fn named(name: &[u8], mut branch: Self) -> Option<Self> {
        (branch.mode, branch.is_negated) = match name {
            b"BRANCH_LT" => (Mode::Less, false),
            b"BRANCH_GTE" => (Mode::Less, true),
            b"BRANCH_LEQ" => (Mode::AtMost, false),
            b"BRANCH_GT" => (Mode::AtMost, true),
            b"BRANCH_EQ" => (Mode::Equal, false),
            b"BRANCH_NEQ" => (Mode::Equal, true),
            _ => return None,
        };
        if branch.is_negated {
            branch.children.reverse();
            // NaN differs from every value, whatever the flag says.
            branch.missing_passes = !branch.missing_passes && branch.mode != Mode::Equal;
        }
        Some(branch)
    }
}

fn add_votes(nodes: &mut Nodes, attributes: &mut Attributes<'_>, targets: usize) -> Option<()> {
    let weights = attributes.numbers("target_weights")?;
    let lists = ["treeids", "nodeids", "ids"].map(|name| attributes.integers(&format!("target_{name}")));
    require(!weights.is_empty() && lists.iter().all(|list| list.len() == weights.len()))?;
    let [trees, ids, outputs] = lists;
    for (at, weight) in weights.into_iter().enumerate() {
        let (_, tree) = nodes.get_mut(index(trees, at)?)?;
        let Some(SourceNode::Leaf(votes)) = tree.get_mut(index(ids, at)?)? else {
            return None;
        };
        votes.push((index(outputs, at).filter(|output| *output < targets)?, weight));
    }
    Some(())
}

impl SourceTree {
    /// Takes each node out of `nodes` when it is reached, so a cycle or a shared subtree is `None`.
    fn new(root: usize, mut nodes: Vec<Option<SourceNode>>) -> Option<Self> {
        let mut tree = Self::default();
        // A node's id, with its parent and its side.
        let mut pending = vec![(root, None::<(usize, usize)>)];
        while let Some((id, parent)) = pending.pop() {
            let child = match nodes.get_mut(id)?.take()? {
                SourceNode::Leaf(mut votes) => {
                    votes.sort_by_key(|(output, _)| *output);
                    require(votes.is_sorted_by(|one, next| one.0 < next.0))?;
                    tree.leaves.push(votes);
                    Child::Leaf(tree.leaves.len() - 1)
                }
                SourceNode::Branch(mut branch) => {
                    let test = match branch.mode {
                        Mode::Less => Test::Less(branch.value),
                        Mode::AtMost => Test::AtMost(branch.value),
                        Mode::Equal => Test::OneOf(merge_chain(&mut branch, &mut nodes)?),
                    };
                    let own = tree.splits.len();
                    pending.extend(
                        (0..)
                            .zip(branch.children)
                            .map(|(side, id)| (id, Some((own, side)))),
                    );
                    tree.splits.push(Split {
                        feature: branch.feature,
                        test,
                        missing_passes: branch.missing_passes,
                        children: [Child::Leaf(0); 2],
                    });
                    Child::Split(own)
                }
            };
            if let Some((parent, side)) = parent {
                *tree.splits.get_mut(parent)?.children.get_mut(side)? = child;
            }
        }
        nodes.iter().all(Option::is_none).then_some(tree)
    }

    /// The outputs to which every leaf adds.
    fn certain_outputs(&self) -> impl Iterator<Item = usize> {
        let has = |votes: &[(usize, f64)], output| votes.binary_search_by_key(&output, |vote| vote.0).is_ok();
        let outputs = self
            .leaves
            .first()
            .into_iter()
            .flatten()
            .map(|(output, _)| *output);
        outputs.filter(move |output| self.leaves.iter().all(|votes| has(votes, *output)))
    }
}

/// The values of a categorical split, which is a chain of tests for equality that lead to the same child. `first` becomes the chain.
/// `None` if its tests treat missing values differently, in which case ONNX Runtime may ignore some.
fn merge_chain(first: &mut Branch, nodes: &mut [Option<SourceNode>]) -> Option<Vec<f64>> {
    let mut values = vec![first.value];
    while let Some(slot) = nodes.get_mut(first.children[0])
        && let Some(SourceNode::Branch(next)) = *slot
        && (next.mode, next.feature, next.children[1]) == (Mode::Equal, first.feature, first.children[1])
    {
        require(!first.is_negated && !next.is_negated && first.missing_passes == next.missing_passes)?;
        values.push(next.value);
        first.children[0] = next.children[0];
        *slot = None;
    }
    Some(values)
}

fn index(list: &[i64], at: usize) -> Option<usize> {
    usize::try_from(*list.get(at)?).ok()
}

fn require(condition: bool) -> Option<()> {
    condition.then_some(())
}
