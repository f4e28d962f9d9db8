//! The leader's choice of reports to omit, so that the rest satisfies the rule on windows.

use std::collections::BTreeSet;

use fieldmark_protocol::PublicKey;
use fieldmark_protocol::report::Edition;

use super::{Earlier, cancels, differing};
use crate::aggregation::member::Reporters;

/// Most companies that are considered for omission. All their subsets are tried, so the choice is optimal in a batch of this size.
const CANDIDATES_MAX: usize = 12;

/// The smallest set of companies without which at least `needed` remain, and differ enough from every earlier result.
pub(super) fn fewest_omitted(
    own: &Reporters,
    earlier: &[Earlier],
    needed: u64,
) -> Option<BTreeSet<PublicKey>> {
    let candidates = candidates(own, earlier);
    let comparisons = Vec::from_iter(
        earlier
            .iter()
            .map(|window| Comparison::new(own, window, &candidates)),
    );
    let spare = (own.len() as u64).checked_sub(needed)?;
    let mut masks: Vec<u32> = (0..(1_u32 << candidates.len())).collect();
    masks.retain(|mask| u64::from(mask.count_ones()) <= spare);
    masks.sort_by_key(|mask| mask.count_ones());
    let mask = masks
        .into_iter()
        .find(|mask| comparisons.iter().all(|one| one.allows(*mask)))?;
    let omitted = candidates
        .iter()
        .enumerate()
        .filter(|(bit, _)| (mask >> *bit) & 1 == 1);
    Some(omitted.map(|(_, (company, _))| *company).collect())
}

/// The companies whose records are in the fewest results come first, so a newcomer waits before it displaces another company.
fn candidates(own: &Reporters, earlier: &[Earlier]) -> Vec<(PublicKey, Edition)> {
    let mut all = Vec::from_iter(own.iter().map(|(company, edition)| (*company, *edition)));
    all.sort_by_cached_key(|(company, edition)| {
        let results = earlier
            .iter()
            .filter(|window| cancels(&window.reporters, company, *edition));
        results.count()
    });
    all.truncate(CANDIDATES_MAX);
    all
}

/// The difference from one earlier result, for any subset of the candidates. Each mask has a bit for each candidate.
struct Comparison<'e> {
    window: &'e Earlier,
    /// The differing companies that are not candidates.
    others: u64,
    differs_if_kept: u32,
    differs_if_omitted: u32,
}

impl<'e> Comparison<'e> {
    fn new(own: &Reporters, window: &'e Earlier, candidates: &[(PublicKey, Edition)]) -> Self {
        let mut differs_if_kept = 0_u32;
        let mut differs_if_omitted = 0_u32;
        for (bit, (company, edition)) in candidates.iter().enumerate() {
            differs_if_kept |= u32::from(!cancels(&window.reporters, company, *edition)) << bit;
            differs_if_omitted |= u32::from(window.reporters.contains_key(company)) << bit;
        }
        Self {
            window,
            others: differing(own, &window.reporters) - u64::from(differs_if_kept.count_ones()),
            differs_if_kept,
            differs_if_omitted,
        }
    }

    fn allows(&self, omitted: u32) -> bool {
        let differing = (self.differs_if_kept & !omitted) | (self.differs_if_omitted & omitted);
        self.window
            .allows(self.others + u64::from(differing.count_ones()))
    }
}
