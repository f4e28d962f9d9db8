//! The importance of columns, split points and the range of predictions, from linear layers and tree ensembles.

use std::collections::BTreeMap;

use fieldmark_fl::splitmix::mixed;

use super::{Cell, Form, Node, Tracer, attribute};

/// Generated rows whose predictions give the range of an ensemble.
const ROWS: u64 = 256;
/// Most nodes that these rows visit together. They count as a 64th each towards the limit on work.
const VISITS_MAX: usize = 32 << 20;
/// Most predictions of a linear model lie within so many standard deviations of their mean.
const DEVIATIONS: f64 = 2.0;

#[derive(Clone, Default)]
struct TreeNode {
    feature: usize,
    threshold: f64,
    is_equality: bool,
    /// Whether a value that equals the threshold goes to the first child.
    is_inclusive: bool,
    /// For values below (or equal to) the threshold, and for the others; `None` in a leaf.
    children: Option<[usize; 2]>,
    /// Of a leaf, or else the mean of its children.
    value: f64,
    depth: i32,
}

impl Tracer<'_> {
    pub(super) fn linear(&mut self, node: &Node, cells: &[Cell]) -> Option<Vec<Cell>> {
        self.leak(node.inputs.first()?);
        let weights = self
            .constant(node, 1)
            .unwrap_or_else(|| attribute(node, "coefficients"));
        let outputs = weights
            .len()
            .checked_div(cells.len())
            .filter(|outputs| *outputs > 0)?;
        let is_by_output =
            node.inputs.len() == 1 || node.attribute("transB").is_some_and(|found| found.integer == 1);
        let intercepts = self
            .constant(node, 2)
            .unwrap_or_else(|| attribute(node, "intercepts"));
        let mut mean: f64 = intercepts.iter().sum();
        let mut variance = 0.0;
        for (at, weight) in weights.iter().enumerate() {
            let cell = cells.get(if is_by_output {
                at % cells.len()
            } else {
                at / outputs
            })?;
            let share = 1.0 / self.evidence(cell)?.categories.len().max(2) as f64;
            let (own_mean, own_variance) = match cell.form {
                Form::OneHot(_) => (share, share * (1.0 - share)),
                Form::IsMissing => (0.0, 0.05),
                Form::Value(scaling)
                    if scaling.scale != 1.0 && scaling.offset != 0.0 && !scaling.is_min_max =>
                {
                    (0.0, 1.0)
                }
                // Without the mean of an input, that of the predictions is unknown.
                _ => (f64::NAN, 1.0),
            };
            mean += weight * own_mean;
            variance += weight * weight * own_variance;
            self.credit(cell, weight * weight * own_variance, None);
        }
        let reach = DEVIATIONS * f64::sqrt(variance);
        (outputs == 1 && node.operator != "LinearClassifier")
            .then(|| prediction(Some([mean - reach, mean + reach])))
    }

    pub(super) fn trees(&mut self, node: &Node, cells: &[Cell]) -> Option<Vec<Cell>> {
        // skl2onnx writes only zeros where it does not carry the branches of missing values over. The other converters always do.
        let is_own = self.producer == "fieldmark" && node.attribute("nodes_hitrates").is_none();
        let has_branches = integers(node, "nodes_missing_value_tracks_true").contains(&1);
        if has_branches || is_own || matches!(self.producer, "CatBoost" | "OnnxMLTools") {
            for cell in cells {
                self.handle_nan(cell, Form::Other);
            }
        } else {
            self.leak(node.inputs.first()?);
        }
        let nodes = self
            .reads_estimators
            .then(|| tree_nodes(node))
            .flatten()
            .unwrap_or_default();
        let mut thresholds = vec![Vec::new(); cells.len()];
        for split in &nodes {
            let Some([low, high]) = split.children else {
                continue;
            };
            let cell = cells.get(split.feature)?;
            let share = 0.5_f64.powi(split.depth);
            // A graph does not count the records in a leaf, and the most extreme leaves have few, so differences are damped.
            let gain = share * share * (nodes.get(low)?.value - nodes.get(high)?.value).abs().sqrt();
            self.credit(cell, gain, split.is_equality.then_some(split.threshold));
            self.split(cell, split.threshold, split.is_inclusive, share);
            thresholds.get_mut(split.feature)?.push(split.threshold);
        }
        let is_plain =
            |name: &str, plain: &[u8]| node.attribute(name).is_none_or(|found| found.text == plain);
        let is_value = node
            .attribute("n_targets")
            .is_some_and(|found| found.integer == 1)
            && is_plain("post_transform", b"NONE")
            && is_plain("aggregate_function", b"SUM");
        let base: f64 = attribute(node, "base_values").iter().sum();
        let range = is_value.then(|| self.percentiles(&nodes, &thresholds)).flatten();
        Some(prediction(range.map(|range| range.map(|end| end + base))))
    }

    /// Adds to the importance of a cell's column, and of the category that the cell or this `code` stands for.
    fn credit(&mut self, cell: &Cell, importance: f64, code: Option<f64>) {
        let category = match (&cell.form, code) {
            (Form::OneHot(at), _) => Some(*at),
            (Form::Codes(codes), Some(code)) => codes.iter().take(256).position(|own| *own == code),
            _ => None,
        };
        if let Some(evidence) = self.evidence(cell).filter(|_| importance.is_finite()) {
            evidence.importance += importance;
            if let Some((_, own)) = category.and_then(|at| evidence.categories.get_mut(at)) {
                *own += importance;
            }
        }
    }

    /// The 5th and 95th percentile over rows whose values lie beside split points. Sums of extreme leaves would be far too wide.
    fn percentiles(&mut self, nodes: &[TreeNode], thresholds: &[Vec<f64>]) -> Option<[f64; 2]> {
        let roots = Vec::from_iter(nodes.iter().filter(|node| node.depth == 0));
        let mut sums: Vec<f64> = Vec::new();
        let mut visits = 0_usize;
        for row in 0..ROWS {
            let mut sum = 0.0;
            for mut node in roots.iter().copied() {
                while let Some([low, high]) = node.children {
                    let known = thresholds.get(node.feature)?;
                    let draw = draw(row, node.feature);
                    let value = *known.get((draw / 2).checked_rem(known.len())?)?;
                    let is_low = match value == node.threshold {
                        true => draw.is_multiple_of(2),
                        false => value < node.threshold && !node.is_equality,
                    };
                    node = nodes.get(if is_low { low } else { high })?;
                    visits += 1;
                }
                visits += 1;
                sum += node.value;
                if visits > VISITS_MAX {
                    return self.spend(visits / 64).and(None);
                }
            }
            sums.push(sum);
        }
        self.spend(visits / 64)?;
        sums.sort_by(f64::total_cmp);
        Some([*sums.get(sums.len() / 20)?, *sums.get(sums.len() * 19 / 20)?])
    }
}

fn prediction(range: Option<[f64; 2]>) -> Vec<Cell> {
    vec![Cell {
        form: range.map_or(Form::Other, Form::Prediction),
        ..Cell::default()
    }]
}

/// A fixed pseudo-random number.
fn draw(row: u64, feature: usize) -> usize {
    usize::try_from(mixed((row << 32) + feature as u64) >> 33).unwrap_or_default()
}

fn integers<'n>(node: &'n Node, name: &str) -> &'n [i64] {
    node.attribute(name).map_or(&[], |found| &found.integers)
}

/// The nodes of all trees; `None` unless children follow their parents, as they do for every converter. That rules out cycles.
fn tree_nodes(node: &Node) -> Option<Vec<TreeNode>> {
    let ids = |kind: &str| {
        let trees = integers(node, &format!("{kind}_treeids"));
        trees.iter().zip(integers(node, &format!("{kind}_nodeids")))
    };
    let modes = &node.attribute("nodes_modes")?.texts;
    let places = BTreeMap::from_iter(ids("nodes").zip(0..modes.len()));
    let branches = integers(node, "nodes_truenodeids")
        .iter()
        .zip(integers(node, "nodes_falsenodeids"));
    let tests = integers(node, "nodes_featureids")
        .iter()
        .zip(attribute(node, "nodes_values"));
    let mut nodes = vec![TreeNode::default(); places.len()];
    for (at, (((tree, _), (yes, no)), (feature, threshold))) in
        ids("nodes").zip(branches).zip(tests).enumerate()
    {
        let mode = modes.get(at)?.as_slice();
        let order = match mode {
            b"LEAF" => continue,
            b"BRANCH_GT" | b"BRANCH_GTE" | b"BRANCH_NEQ" => [no, yes],
            _ => [yes, no],
        };
        let [low, high] = order.map(|id| places.get(&(tree, id)).copied().filter(|child| *child > at));
        let own = nodes.get_mut(at)?;
        own.feature = usize::try_from(*feature).ok()?;
        own.threshold = threshold;
        own.is_equality = matches!(mode, b"BRANCH_EQ" | b"BRANCH_NEQ");
        own.is_inclusive = matches!(mode, b"BRANCH_LEQ" | b"BRANCH_GT");
        own.children = Some([low?, high?]);
        let depth = own.depth + 1;
        nodes.get_mut(low?)?.depth = depth;
        nodes.get_mut(high?)?.depth = depth;
    }
    let kind = if node.operator == "TreeEnsembleRegressor" {
        "target"
    } else {
        "class"
    };
    let weights = attribute(node, &format!("{kind}_weights"));
    // Large lists that were not decoded would leave every node a leaf, or every leaf 0.
    (!weights.is_empty() && nodes.iter().any(|node| node.depth > 0)).then_some(())?;
    for ((leaf, output), weight) in ids(kind).zip(integers(node, &format!("{kind}_ids"))).zip(weights) {
        // Outputs count differently, because the probabilities in a forest's leaf always add up to the same.
        nodes.get_mut(*places.get(&leaf)?)?.value += weight * (*output as f64 + 1.0).sqrt();
    }
    for at in (0..nodes.len()).rev() {
        if let Some([low, high]) = nodes.get(at)?.children {
            nodes.get_mut(at)?.value = f64::midpoint(nodes.get(low)?.value, nodes.get(high)?.value);
        }
    }
    Some(nodes)
}
