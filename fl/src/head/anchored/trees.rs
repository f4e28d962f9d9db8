//! Small gradient-boosted trees on binned columns, grown leaf by leaf from histograms (Ke et al., LightGBM, 2017).
//!
//! They start from given scores, and stop early on a validation fold.

#![expect(
    clippy::indexing_slicing,
    reason = "rows, columns and bins are those of one `Binned`"
)]

use super::problem::{Fold, Problem};
use crate::head::finite;

const LEARNING_RATE: f64 = 0.1;
/// A tree gets one leaf for so many rows, within [`LEAVES`].
const ROWS_PER_LEAF: usize = 100;
const LEAVES: (usize, usize) = (8, 12);
const LEAF_ROWS_MIN: u32 = 10;
/// Added to a leaf's curvature, which is nearly zero where a classifier is confident.
const DAMPING: f64 = 1.0;
const ROUNDS_MAX: usize = 300;
/// Most trees of one fold. A round has one for each output.
const TREES_MAX: usize = 1_500;
/// Boosting stops after so many rounds without a lower validation loss.
const PATIENCE: usize = 10;

/// The condition under which a row takes a split's first branch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Test {
    /// Its bin is at most this one.
    AtMost(u8),
    /// Its bin is this one.
    Equal(u8),
}

impl Test {
    const fn holds(self, bin: u8) -> bool {
        match self {
            Self::AtMost(last) => bin <= last,
            Self::Equal(own) => bin == own,
        }
    }
}

/// A node of a [`Tree`].
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Node {
    /// What is added to the score.
    Leaf(f32),
    /// A test of one column.
    Split {
        column: usize,
        test: Test,
        /// The node that follows if the test holds. Otherwise it is the one after that.
        first: usize,
    },
}

/// A regression tree that adds to one score.
#[derive(Clone, Debug, PartialEq)]
pub struct Tree {
    /// The index of that score.
    pub output: usize,
    /// The root is the first, and every node comes before its branches.
    pub nodes: Vec<Node>,
}

impl Tree {
    pub(super) fn value(&self, bins: &[u8]) -> f32 {
        let mut at = 0;
        loop {
            match self.nodes[at] {
                Node::Leaf(value) => return value,
                Node::Split { column, test, first } => at = first + usize::from(!test.holds(bins[column])),
            }
        }
    }

    pub(super) fn scale(&mut self, factor: f32) {
        for node in &mut self.nodes {
            if let Node::Leaf(value) = node {
                *value *= factor;
            }
        }
    }
}

/// The bin of each row in each column.
pub(super) struct Binned {
    /// Row by row.
    pub(super) bins: Vec<u8>,
    /// Where each column's bins start in a histogram, and then its length.
    pub(super) starts: Vec<usize>,
    /// By column. The last bin of an ordered column is that of missing values.
    pub(super) is_ordered: Vec<bool>,
}

impl Binned {
    pub(super) fn row(&self, row: usize) -> &[u8] {
        let width = self.is_ordered.len();
        &self.bins[row * width..][..width]
    }

    fn histogram(&self, rows: &[usize], derivatives: &[[f32; 2]]) -> Vec<Sums> {
        let mut histogram = vec![Sums::default(); self.starts[self.is_ordered.len()]];
        for &row in rows {
            let [gradient, curvature] = derivatives[row].map(f64::from);
            for (start, bin) in self.starts.iter().zip(self.row(row)) {
                let sums = &mut histogram[start + usize::from(*bin)];
                sums.gradient += gradient;
                sums.curvature += curvature;
                sums.rows += 1;
            }
        }
        histogram
    }

    /// The split that lowers the loss most, if any does.
    fn best_split(&self, histogram: &[Sums], total: Sums) -> Option<Split> {
        let mut best: Option<Split> = None;
        let before = total.gain();
        let mut consider = |column: usize, test: Test, first: Sums| {
            if first.rows >= LEAF_ROWS_MIN && total.rows - first.rows >= LEAF_ROWS_MIN {
                let gain = first.gain() + total.without(first).gain() - before;
                if gain > best.map_or(1e-9, |best| best.gain) {
                    best = Some(Split {
                        column,
                        test,
                        first,
                        gain,
                    });
                }
            }
        };
        for (column, ends) in self.starts.windows(2).enumerate() {
            let bins = &histogram[ends[0]..ends[1]];
            let mut below = Sums::default();
            for (bin, sums) in (0..=u8::MAX).zip(bins).filter(|(_, sums)| sums.rows > 0) {
                below = below.with(*sums);
                match self.is_ordered[column] {
                    true => consider(column, Test::AtMost(bin), below),
                    false => consider(column, Test::Equal(bin), *sums),
                }
            }
        }
        best
    }
}

/// The derivatives of the loss, summed over some rows.
#[derive(Clone, Copy, Default)]
struct Sums {
    gradient: f64,
    curvature: f64,
    rows: u32,
}

impl Sums {
    fn with(self, other: Self) -> Self {
        Self {
            gradient: self.gradient + other.gradient,
            curvature: self.curvature + other.curvature,
            rows: self.rows + other.rows,
        }
    }

    fn without(self, other: Self) -> Self {
        Self {
            gradient: self.gradient - other.gradient,
            curvature: self.curvature - other.curvature,
            rows: self.rows - other.rows,
        }
    }

    /// Newton's step.
    fn step(self) -> f64 {
        -self.gradient / (self.curvature + DAMPING)
    }

    /// Twice what that step lowers the loss by.
    fn gain(self) -> f64 {
        -self.gradient * self.step()
    }
}

#[derive(Clone, Copy)]
struct Split {
    column: usize,
    test: Test,
    /// Of the rows for which the test holds.
    first: Sums,
    gain: f64,
}

/// A leaf of a growing tree.
struct Leaf {
    node: usize,
    rows: Vec<usize>,
    total: Sums,
    histogram: Vec<Sums>,
    split: Option<Split>,
}

impl Leaf {
    fn new(binned: &Binned, node: usize, rows: Vec<usize>, total: Sums, histogram: Vec<Sums>) -> Self {
        Self {
            split: binned.best_split(&histogram, total),
            node,
            rows,
            total,
            histogram,
        }
    }

    /// Its two branches, which are the nodes from `first` on. Only the smaller one needs a pass over its rows.
    fn divide(self, binned: &Binned, split: Split, first: usize, derivatives: &[[f32; 2]]) -> [Self; 2] {
        let holds = |row: &usize| split.test.holds(binned.row(*row)[split.column]);
        let (taken, others): (Vec<usize>, Vec<usize>) = self.rows.into_iter().partition(holds);
        let is_smaller = taken.len() <= others.len();
        let smaller = binned.histogram(if is_smaller { &taken } else { &others }, derivatives);
        let mut larger = self.histogram;
        for (sums, own) in larger.iter_mut().zip(&smaller) {
            *sums = sums.without(*own);
        }
        let [of_taken, of_others] = if is_smaller {
            [smaller, larger]
        } else {
            [larger, smaller]
        };
        [
            Self::new(binned, first, taken, split.first, of_taken),
            Self::new(
                binned,
                first + 1,
                others,
                self.total.without(split.first),
                of_others,
            ),
        ]
    }
}

/// Grows one tree on these rows, and returns its nodes and leaves.
fn grow(binned: &Binned, rows: &[usize], derivatives: &[[f32; 2]]) -> (Vec<Node>, Vec<Leaf>) {
    let histogram = binned.histogram(rows, derivatives);
    let total = histogram[..binned.starts[1]]
        .iter()
        .copied()
        .fold(Sums::default(), Sums::with);
    let mut leaves = vec![Leaf::new(binned, 0, rows.to_vec(), total, histogram)];
    let mut nodes = vec![Node::Leaf(0.0)];
    while leaves.len() < (rows.len() / ROWS_PER_LEAF).clamp(LEAVES.0, LEAVES.1) {
        let splits = leaves
            .iter()
            .enumerate()
            .filter_map(|(at, leaf)| Some((at, leaf.split?)));
        let Some((at, split)) = splits.max_by(|one, other| one.1.gain.total_cmp(&other.1.gain)) else {
            break;
        };
        let (leaf, first) = (leaves.swap_remove(at), nodes.len());
        nodes[leaf.node] = Node::Split {
            column: split.column,
            test: split.test,
            first,
        };
        nodes.extend([Node::Leaf(0.0); 2]);
        leaves.extend(leaf.divide(binned, split, first, derivatives));
    }
    (nodes, leaves)
}

/// Boosts from the `scores` of all rows. Returns the trees up to the best round, which may be none, and the losses of the validated
/// rows with them.
pub(super) fn boost(
    problem: &Problem<'_>,
    binned: &Binned,
    fold: &Fold,
    mut scores: Vec<f32>,
) -> (Vec<Tree>, Vec<f64>) {
    let outputs = problem.outputs;
    let of = |row: usize| row * outputs..(row + 1) * outputs;
    let validate = |scores: &[f32]| {
        let mut errors = vec![0.0; outputs];
        let loss = |row: &usize| problem.loss(*row, &scores[of(*row)], &mut errors);
        Vec::from_iter(fold.validated.iter().map(loss))
    };
    let (mut trees, mut best) = (Vec::new(), validate(&scores));
    let (mut best_round, mut errors) = (0, vec![0.0; scores.len()]);
    let mut derivatives = vec![[0.0; 2]; problem.rows.len()];
    for round in 1..=ROUNDS_MAX.min(TREES_MAX / problem.trained.len().max(1)) {
        for &row in &fold.fitted {
            problem.errors(row, &scores[of(row)], &mut errors[of(row)]);
        }
        for &output in &problem.trained {
            for &row in &fold.fitted {
                let error = errors[row * outputs + output];
                // An error is p or p − 1, so this is p(1 − p).
                let curvature = error.abs() * (1.0 - error.abs());
                derivatives[row] = [error, if problem.is_regression() { 1.0 } else { curvature }];
            }
            let (mut nodes, leaves) = grow(binned, &fold.fitted, &derivatives);
            for leaf in leaves {
                let value = finite(LEARNING_RATE * leaf.total.step());
                nodes[leaf.node] = Node::Leaf(value);
                leaf.rows
                    .iter()
                    .for_each(|row| scores[row * outputs + output] += value);
            }
            let tree = Tree { output, nodes };
            for &row in &fold.validated {
                scores[row * outputs + output] += tree.value(binned.row(row));
            }
            trees.push(tree);
        }
        let losses = validate(&scores);
        if losses.iter().sum::<f64>() < best.iter().sum::<f64>() {
            (best, best_round) = (losses, round);
        } else if round >= best_round + PATIENCE {
            break;
        }
    }
    trees.truncate(best_round * problem.trained.len());
    (trees, best)
}
