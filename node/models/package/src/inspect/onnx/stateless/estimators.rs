//! The linear models and tree ensembles of `ai.onnx.ml`. Their kernels trust their attributes: they read beyond short lists, follow
//! cycles forever, and leave scores unwritten.

use std::collections::BTreeMap;

use super::super::schema::Node;
use super::operators::{CACHE_MISS, FUNCTION, integer, integers, list};
use super::{FLOAT, Operand, Step, require, unsigned};

/// An ensemble with up to so many nodes stays in the CPU's cache, where a mispredicted branch takes so many nanoseconds.
const CACHED_NODES_MAX: usize = 16_384;
const BRANCH: usize = 20;
const BRANCHES: [&str; 6] = [
    "BRANCH_LEQ",
    "BRANCH_LT",
    "BRANCH_GTE",
    "BRANCH_GT",
    "BRANCH_EQ",
    "BRANCH_NEQ",
];

pub(super) fn linear(node: &Node, inputs: &[&Operand]) -> Option<Step> {
    let estimator = Estimator::new(node, inputs, "targets")?;
    let rows = length(node, "intercepts")?;
    require(rows == estimator.scores || rows == 1 && estimator.is_binary())?;
    require(length(node, "coefficients")? == rows.checked_mul(estimator.features)?)?;
    Some(estimator.step(0))
}

pub(super) fn trees(node: &Node, inputs: &[&Operand]) -> Option<Step> {
    let estimator = Estimator::new(node, inputs, "n_targets")?;
    let bases = length(node, "base_values")?;
    require(bases == 0 || bases == estimator.scores || bases == 1 && estimator.is_binary())?;
    require(is_one_of(node, "aggregate_function", &["SUM", "AVERAGE"]))?;
    let mut forest = Forest::read(node, estimator.features)?;
    forest.count_votes(node, &estimator)?;
    Some(estimator.step(forest.slowest_nanos()?))
}

/// The interface of a classifier or regressor.
struct Estimator {
    rows: usize,
    features: usize,
    scores: usize,
    /// The datatype of a classifier's labels.
    labels: Option<i32>,
}

impl Estimator {
    /// `targets` is the attribute with a regressor's number of outputs.
    fn new(node: &Node, inputs: &[&Operand], targets: &str) -> Option<Self> {
        let [data] = inputs else { return None };
        let &[rows, features] = data.shape.as_slice() else {
            return None;
        };
        // With PROBIT, a binary classifier writes only one of its two scores.
        require(is_one_of(
            node,
            "post_transform",
            &["NONE", "LOGISTIC", "SOFTMAX"],
        ))?;
        let (labels, scores) = if node.operator.ends_with("Classifier") {
            let (datatype, classes) = list(node, "classlabels_").filter(|(_, classes)| *classes >= 2)?;
            (Some(datatype), classes)
        } else {
            (None, usize::try_from(integer(node, targets, 1)?).ok()?)
        };
        Some(Self {
            rows,
            features,
            scores,
            labels,
        })
    }

    fn is_binary(&self) -> bool {
        self.labels.is_some() && self.scores == 2
    }

    /// A row's values can add so many `nanos`, besides the transformation of its scores.
    fn step(&self, nanos: usize) -> Step {
        let label = self
            .labels
            .map(|datatype| Operand::new(datatype, vec![self.rows]));
        Step {
            outputs: label
                .into_iter()
                .chain([Operand::new(FLOAT, vec![self.rows, self.scores])])
                .collect(),
            nanos: nanos
                .saturating_add(self.scores.saturating_mul(FUNCTION))
                .saturating_mul(self.rows),
            unproved_size: None,
        }
    }
}

/// The number of a tree, and of a node in it. The kernel narrows both to 32 bits.
type NodeId = (i32, i32);

#[derive(Default)]
struct TreeNode {
    /// `None` for a leaf.
    children: Option<[NodeId; 2]>,
    /// Branches that lead to it and are not visited yet. The branches of a categorical split share a child.
    parents: usize,
    depth: usize,
    votes: usize,
}

#[derive(Default)]
struct Forest {
    roots: Vec<NodeId>,
    nodes: BTreeMap<NodeId, TreeNode>,
}

impl Forest {
    fn read(node: &Node, features: usize) -> Option<Self> {
        let modes = &node.attribute("nodes_modes")?.texts;
        let lists = ["treeids", "nodeids", "featureids", "truenodeids", "falsenodeids"]
            .map(|name| integers(node, &format!("nodes_{name}")));
        require(
            lists.iter().all(|list| list.len() == modes.len())
                && length(node, "nodes_values")? == modes.len(),
        )?;
        require([0, modes.len()].contains(&integers(node, "nodes_missing_value_tracks_true").len()))?;
        let [trees, ids, columns, if_true, if_false] = lists;
        require(trees.is_sorted())?;
        let mut forest = Self::default();
        for (at, mode) in modes.iter().enumerate() {
            let mut own = TreeNode::default();
            if mode != b"LEAF" {
                require(BRANCHES.iter().any(|branch| branch.as_bytes() == mode.as_slice()))?;
                require(usize::try_from(*columns.get(at)?).ok()? < features)?;
                own.children = Some([node_id(trees, if_true, at)?, node_id(trees, if_false, at)?]);
            }
            let id = node_id(trees, ids, at)?;
            require(forest.nodes.insert(id, own).is_none())?;
            // The kernel takes the first node of each tree as its root.
            if forest.roots.last().is_none_or(|root| root.0 != id.0) {
                forest.roots.push(id);
            }
        }
        let children: Vec<NodeId> = forest
            .nodes
            .values()
            .filter_map(|own| own.children)
            .flatten()
            .collect();
        for child in children {
            forest.nodes.get_mut(&child)?.parents += 1;
        }
        Some(forest)
    }

    fn count_votes(&mut self, node: &Node, estimator: &Estimator) -> Option<()> {
        let prefix = if estimator.labels.is_some() {
            "class"
        } else {
            "target"
        };
        let lists = ["treeids", "nodeids", "ids"].map(|name| integers(node, &format!("{prefix}_{name}")));
        let votes = length(node, &format!("{prefix}_weights"))?;
        require(votes > 0 && lists.iter().all(|list| list.len() == votes))?;
        let [trees, ids, scores] = lists;
        // If both classes have votes, a record that reaches none for the second leaves that score unwritten.
        let limit = if estimator.is_binary() {
            1
        } else {
            estimator.scores
        };
        require(unsigned(scores)?.iter().all(|score| *score < limit))?;
        for at in 0..votes {
            self.nodes.get_mut(&node_id(trees, ids, at)?)?.votes += 1;
        }
        // Without any vote, a classifier reads the label at index −1.
        require(
            self.nodes
                .values()
                .all(|own| own.children.is_none() == (own.votes > 0)),
        )
    }

    /// The sum of each tree's slowest path; `None` if a node is unreachable or on a cycle.
    fn slowest_nanos(mut self) -> Option<usize> {
        let branch = if self.nodes.len() <= CACHED_NODES_MAX {
            BRANCH
        } else {
            CACHE_MISS
        };
        let mut total = 0_usize;
        for root in self.roots {
            let mut ready = vec![root];
            let mut slowest = 0_usize;
            while let Some(id) = ready.pop() {
                let own = self.nodes.remove(&id)?;
                slowest = slowest.max(own.depth * branch + own.votes * CACHE_MISS);
                for id in own.children.into_iter().flatten() {
                    let child = self.nodes.get_mut(&id)?;
                    child.depth = child.depth.max(own.depth + 1);
                    child.parents -= 1;
                    ready.extend((child.parents == 0).then_some(id));
                }
            }
            total += slowest;
        }
        self.nodes.is_empty().then_some(total)
    }
}

fn node_id(trees: &[i64], ids: &[i64], at: usize) -> Option<NodeId> {
    let narrow = |values: &[i64]| i32::try_from(*values.get(at)?).ok().filter(|value| *value >= 0);
    narrow(trees).zip(narrow(ids))
}

/// The length of a list of reals, which may be given as `NAME_as_tensor` instead; 0 if there is none.
fn length(node: &Node, name: &str) -> Option<usize> {
    if node.attributes.iter().any(|found| found.name.starts_with(name)) {
        return list(node, name).map(|(_, length)| length);
    }
    Some(0)
}

/// Whether a string attribute is absent or has one of these values.
pub(super) fn is_one_of(node: &Node, name: &str, values: &[&str]) -> bool {
    node.attribute(name).is_none_or(|found| {
        values
            .iter()
            .any(|value| value.as_bytes() == found.text.as_slice())
    })
}
