//! One tree: the leaves that rows reach, and what those add to the sums.

#![expect(
    clippy::indexing_slicing,
    reason = "`Tree::new` numbers the nodes, and the encoder the columns"
)]

use crate::budget::Budget;
use crate::codes::{Codes, Comparison, Encoder, TILE};
use crate::ensemble::{Child, SourceTree};
use crate::forest::Real;

/// A sweep costs about as much for this many branches and rows as a descent does for one row and level.
const SWEEP_BRANCHES_PER_STEP: usize = 16;
/// Rows that descend together.
const LANES: usize = 16;

/// The nodes are numbered from the root: first the branches, each before its children, and then the leaves.
#[derive(Debug)]
pub(crate) struct Tree {
    branches: Vec<Branch>,
    /// For each leaf, what it adds to `width` outputs from `first_output` on.
    values: Vec<f64>,
    first_output: usize,
    width: usize,
    /// With fewer rows than this, descending is faster than sweeping.
    sweep_rows_min: usize,
}

#[derive(Clone, Copy, Debug)]
struct Branch {
    comparison: Comparison,
    /// The nodes for rows that fail, and for those that pass.
    children: [u32; 2],
}

impl Tree {
    /// `None` if it exceeds the budget.
    pub(crate) fn new(source: &SourceTree, encoder: &mut Encoder, budget: &mut Budget) -> Option<Self> {
        let outputs = || source.leaves.iter().flatten().map(|(output, _)| *output);
        let first_output = outputs().min().unwrap_or(0);
        let width = outputs().max().unwrap_or(0) - first_output + 1;
        let mut values = budget.table(0.0, source.leaves.len().checked_mul(width)?)?;
        for (own, votes) in values.chunks_mut(width).zip(&source.leaves) {
            for (output, value) in votes {
                own[output - first_output] = *value;
            }
        }
        let number = |child: Child| match child {
            Child::Split(index) => index,
            Child::Leaf(index) => source.splits.len() + index,
        };
        let mut depths = vec![0; source.splits.len() + source.leaves.len()];
        let mut branches = Vec::with_capacity(source.splits.len());
        for (index, split) in source.splits.iter().enumerate() {
            let [fails, passes] = split.children.map(number);
            (depths[fails], depths[passes]) = (depths[index] + 1, depths[index] + 1);
            branches.push(Branch {
                comparison: encoder.comparison(split, budget)?,
                children: [u32::try_from(fails).ok()?, u32::try_from(passes).ok()?],
            });
        }
        let mean_depth = depths[branches.len()..].iter().sum::<usize>() / source.leaves.len();
        let sweep_rows_min = match u16::try_from(depths.len()) {
            Ok(_) => branches.len() * TILE / (SWEEP_BRANCHES_PER_STEP * mean_depth.max(1)),
            Err(_) => usize::MAX,
        };
        Some(Self {
            branches,
            values,
            first_output,
            width,
            sweep_rows_min,
        })
    }

    /// Adds the leaves of up to [`TILE`] rows to `sums`, which has `outputs` numbers for each row.
    #[inline(always)]
    pub(crate) fn add<T: Real>(&self, columns: &[Codes], sums: &mut [T], outputs: usize) {
        let rows = sums.len() / outputs;
        let nodes = match rows >= self.sweep_rows_min {
            true => self.sweep(columns),
            false => self.descend(columns, rows),
        };
        let leaves = nodes
            .iter()
            .map(|node| (*node as usize).wrapping_sub(self.branches.len()));
        if outputs == 1 {
            for (sum, leaf) in sums.iter_mut().zip(leaves) {
                *sum += T::rounded(self.values[leaf]);
            }
            return;
        }
        for (own, leaf) in sums.chunks_exact_mut(outputs).zip(leaves) {
            let values = &self.values[leaf.wrapping_mul(self.width)..][..self.width];
            for (sum, value) in own[self.first_output..].iter_mut().zip(values) {
                *sum += T::rounded(*value);
            }
        }
    }

    /// Applies every branch to every row. Nothing here depends on a code but the result, so the compiler vectorises it.
    #[inline(always)]
    #[expect(
        clippy::cast_possible_truncation,
        reason = "only a tree with 16-bit node numbers is swept"
    )]
    fn sweep(&self, columns: &[Codes]) -> [u32; TILE] {
        let all_if = |condition: bool| u16::from(condition).wrapping_neg();
        let (mut nodes, mut number) = ([0_u16; TILE], 0_u16);
        for branch in &self.branches {
            // Copies, so that they and the nodes stay in registers.
            let (comparison, codes) = (branch.comparison, columns[branch.comparison.column as usize].0);
            let [fails, passes] = branch.children.map(|child| child as u16);
            for (node, code) in nodes.iter_mut().zip(codes) {
                // Masks instead of conditions, which the compiler would widen to 32 bits.
                let change = number ^ fails ^ (all_if(comparison.passes(code)) & (fails ^ passes));
                *node ^= all_if(*node == number) & change;
            }
            number = number.wrapping_add(1);
        }
        nodes.map(u32::from)
    }

    /// Moves the first `rows` rows down one level at a time, until each is at a leaf. Rows that descend together overlap their loads.
    #[inline(always)]
    fn descend(&self, columns: &[Codes], rows: usize) -> [u32; TILE] {
        let mut nodes = [0_u32; TILE];
        let Some(last) = self.branches.len().checked_sub(1) else {
            return nodes;
        };
        for (first, group) in (0..TILE).step_by(LANES).zip(nodes[..rows].chunks_mut(LANES)) {
            while group
                .iter()
                .fold(false, |any, node| any | (*node as usize <= last))
            {
                for (row, node) in (first..TILE).zip(group.iter_mut()) {
                    let branch = &self.branches[last.min(*node as usize)];
                    let code = columns[branch.comparison.column as usize].0[row];
                    let child = branch.children[usize::from(branch.comparison.passes(code))];
                    *node = std::hint::select_unpredictable(*node as usize <= last, child, *node);
                }
            }
        }
        nodes
    }
}
