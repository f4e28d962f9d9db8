//! Sets of groups, as sorted ranges.

use std::ops::Range;

/// A set of group numbers. Operations take time in proportion to the number of ranges.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Groups {
    /// Ascending, not empty, and not adjacent.
    runs: Vec<Range<u32>>,
}

impl Groups {
    /// The set as ascending ranges.
    #[must_use]
    pub fn runs(&self) -> &[Range<u32>] {
        &self.runs
    }

    /// Number of groups.
    #[must_use]
    pub fn len(&self) -> u32 {
        self.runs.iter().map(|run| run.end - run.start).sum()
    }

    /// Whether it has no group.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.runs.is_empty()
    }

    /// Whether a group is in the set.
    #[must_use]
    pub fn contains(&self, group: u32) -> bool {
        self.run_from(group).is_some_and(|run| run.start == group)
    }

    /// Whether any group of a range is in the set.
    #[must_use]
    pub fn overlaps(&self, range: &Range<u32>) -> bool {
        self.run_from(range.start)
            .is_some_and(|run| run.start < range.end)
    }

    /// The first consecutive groups at or after a group.
    #[must_use]
    pub fn run_from(&self, group: u32) -> Option<Range<u32>> {
        let run = self.runs.get(self.runs.partition_point(|run| run.end <= group))?;
        Some(run.start.max(group)..run.end)
    }

    /// The group at a position, counted from 0.
    #[must_use]
    pub fn nth(&self, mut position: u32) -> Option<u32> {
        for run in &self.runs {
            match position.checked_sub(run.end - run.start) {
                Some(rest) => position = rest,
                None => return Some(run.start + position),
            }
        }
        None
    }

    /// The groups that are in either set.
    #[must_use]
    pub fn union(&self, other: &Self) -> Self {
        self.runs.iter().chain(&other.runs).cloned().collect()
    }

    /// The groups that are in both sets.
    #[must_use]
    pub fn intersection(&self, other: &Self) -> Self {
        self.difference(&self.difference(other))
    }

    /// The groups that are not in the other set.
    #[must_use]
    pub fn difference(&self, other: &Self) -> Self {
        let mut runs = Vec::new();
        let mut holes = other.runs.iter().peekable();
        for run in &self.runs {
            let mut start = run.start;
            while let Some(hole) = holes.peek().filter(|hole| hole.start < run.end) {
                if start < hole.start {
                    runs.push(start..hole.start);
                }
                start = start.max(hole.end);
                // It may cover the next run too.
                if hole.end > run.end {
                    break;
                }
                holes.next();
            }
            if start < run.end {
                runs.push(start..run.end);
            }
        }
        Self { runs }
    }
}

impl From<Range<u32>> for Groups {
    fn from(run: Range<u32>) -> Self {
        std::iter::once(run).collect()
    }
}

/// From ranges in any order, which may overlap or be empty.
impl FromIterator<Range<u32>> for Groups {
    fn from_iter<I: IntoIterator<Item = Range<u32>>>(ranges: I) -> Self {
        let mut runs: Vec<Range<u32>> = ranges.into_iter().filter(|run| !run.is_empty()).collect();
        runs.sort_by_key(|run| run.start);
        runs.dedup_by(|next, kept| {
            let touches = next.start <= kept.end;
            if touches {
                kept.end = kept.end.max(next.end);
            }
            touches
        });
        Self { runs }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    fn both(ranges: &[(u32, u32)]) -> (Groups, BTreeSet<u32>) {
        let ranges = ranges.iter().map(|(start, length)| *start..start + length);
        (ranges.clone().collect(), ranges.flatten().collect())
    }

    fn of<'a>(groups: impl Iterator<Item = &'a u32>) -> Groups {
        groups.map(|group| *group..group + 1).collect()
    }

    proptest! {
        #[test]
        fn operations_agree_with_those_of_a_set(
            one in vec((0..60_u32, 0..12_u32), 0..8),
            other in vec((0..60_u32, 0..12_u32), 0..8),
            at in 0..80_u32,
        ) {
            let ((one, one_set), (other, other_set)) = (both(&one), both(&other));
            prop_assert_eq!(one.union(&other), of(one_set.union(&other_set)));
            prop_assert_eq!(one.intersection(&other), of(one_set.intersection(&other_set)));
            prop_assert_eq!(one.difference(&other), of(one_set.difference(&other_set)));
            prop_assert_eq!(one.len() as usize, one_set.len());
            prop_assert_eq!(one.contains(at), one_set.contains(&at));
            prop_assert_eq!(one.overlaps(&(at..at + 3)), one_set.range(at..at + 3).next().is_some());
            prop_assert_eq!(one.nth(at), one_set.iter().nth(at as usize).copied());
        }
    }
}
