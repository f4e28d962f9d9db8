//! The verdicts on a version that was measured beside its parent.
//!
//! The parent's findings also come from its earlier result, which may have five times the records. Gains never do.

use fieldmark_api::boards::WeaknessChanges;
use fieldmark_eval::{PairedCondition, verdicts};
use fieldmark_fl::findings::{ConditionScore, ConditionScores, Paired};
use fieldmark_fl::omissions::Omissions;
use fieldmark_protocol::RecordId;
use fieldmark_results::{ConditionVerdict, ConditionsTested, Verdicts};

use super::{Parent, Pool};

impl Pool {
    pub(super) fn verdicts(
        &self,
        release: &RecordId,
        ours: &ConditionScores,
        tested: &ConditionsTested,
        parent: &Parent<'_>,
    ) -> Option<Verdicts> {
        let theirs = self.scores(&parent.release)?;
        let tables = Paired::new(
            &self.release,
            self.position(&parent.release)?,
            self.position(release)?,
            ours.overall.to_f64(),
        )?;
        let mut former = self.earlier_findings(parent).unwrap_or_default();
        let carried = Vec::from_iter(parent.open.iter().filter_map(|open| open.in_pool(self)));
        for finding in carried.iter().chain(&theirs.findings) {
            if !former.iter().any(|own| contains(own, finding)) {
                former.push(*finding);
            }
        }
        let paired = |score: &ConditionScore, was_finding, is_finding| {
            let family = self.extra.conditions.families.get(usize::from(score.family))?;
            Some(PairedCondition {
                name: family.run_name(score.level.into(), score.last().into())?,
                is_class: family.is_class(),
                gain: tables.gain(score.family, &score.levels()),
                was_finding,
                is_finding,
            })
        };
        let continues = |later: &ConditionScore, earlier| is_part_of(&ours.estimates, later, earlier);
        let mut conditions =
            Vec::from_iter(former.iter().filter_map(|own| {
                paired(own, true, ours.findings.iter().any(|later| continues(later, own)))
            }));
        conditions.extend(
            ours.findings
                .iter()
                .filter_map(|own| paired(own, false, !former.iter().any(|earlier| continues(own, earlier)))),
        );
        let unmeasured = parent.open.iter().filter(|open| open.in_pool(self).is_none());
        conditions.extend(unmeasured.map(|open| PairedCondition {
            name: open.name.clone(),
            is_class: open.family.is_class(),
            gain: None,
            was_finding: true,
            is_finding: false,
        }));
        // Two tables together can measure a change under a level that has no score in either.
        for (family, own) in (0..=u8::MAX).zip(&self.extra.conditions.families) {
            for level in 0..own.level_count() {
                conditions.extend(own.run_name(level, level).map(|name| PairedCondition {
                    name,
                    is_class: own.is_class(),
                    gain: tables.gain(family, &(level..=level)),
                    was_finding: false,
                    is_finding: false,
                }));
            }
        }
        let mut found = verdicts(&parent.name, tested, conditions)?;
        if self.understates_conditions(release) {
            let fixed = found
                .conditions
                .iter_mut()
                .filter(|one| one.verdict == ConditionVerdict::Fixed);
            fixed.for_each(|one| one.verdict = ConditionVerdict::Improved);
        }
        Some(found)
    }

    /// Under a cap that is too low, a large gap that remains looks small.
    pub(super) fn understates_conditions(&self, release: &RecordId) -> bool {
        let omissions = Omissions::of(&self.release, &self.covering).zip(self.position(release));
        omissions.is_some_and(|(all, model)| all.understates_conditions(model))
    }

    /// The findings of a parent's own result, as conditions of this pool.
    fn earlier_findings(&self, parent: &Parent<'_>) -> Option<Vec<ConditionScore>> {
        let pool = parent.pool.filter(|pool| pool.metric == self.metric)?;
        let findings = pool.scores(&parent.release)?.findings;
        Some(
            findings
                .iter()
                .filter_map(|finding| self.translated(pool, finding))
                .collect(),
        )
    }
}

/// Whether `own` has all levels of `other`.
fn contains(own: &ConditionScore, other: &ConditionScore) -> bool {
    own.family == other.family && own.level <= other.level && other.last() <= own.last()
}

/// Whether most records of `own` lie within `other`, as in `evaluate`. Levels without an estimate share the remaining records evenly.
pub(super) fn is_part_of(estimates: &[ConditionScore], own: &ConditionScore, other: &ConditionScore) -> bool {
    let shares = Vec::from_iter((own.level..=own.last()).map(|level| {
        let estimate = estimates
            .iter()
            .find(|one| one.family == own.family && one.level == level);
        (level, estimate.map(|one| one.share.to_f64()))
    }));
    let known: f64 = shares.iter().filter_map(|(_, share)| *share).sum();
    let unknown: f64 = shares.iter().map(|(_, share)| f64::from(share.is_none())).sum();
    let even = (own.share.to_f64() - known).max(0.0) / unknown.max(1.0);
    let [within, outside] = [true, false].map(|is_within| {
        let side = shares
            .iter()
            .filter(|(level, _)| other.levels().contains(&usize::from(*level)) == is_within);
        side.map(|(_, share)| share.unwrap_or(even)).sum::<f64>()
    });
    contains(other, own) || own.overlaps(other) && within > outside
}

/// The verdicts without their figures.
pub(in crate::views::board) fn by_name(verdicts: &Verdicts, parent: RecordId) -> WeaknessChanges {
    let names = |verdict| Vec::from_iter(verdicts.with(verdict).map(|one| one.condition.clone()));
    WeaknessChanges {
        parent,
        name: verdicts.parent.clone(),
        same_records: true,
        fixed: names(ConditionVerdict::Fixed),
        new: names(ConditionVerdict::New),
        remaining: names(ConditionVerdict::Remaining),
        undecided: names(ConditionVerdict::Undecided),
        worse: names(ConditionVerdict::Worse),
        improved: names(ConditionVerdict::Improved),
    }
}

#[cfg(test)]
mod tests {
    use fieldmark_fl::interval::{Interval, Micro};

    use super::*;

    fn run(family: u8, level: u16, last: u16, share: f64) -> ConditionScore {
        ConditionScore {
            family,
            level,
            last_level: Some(last),
            direction: None,
            share: Micro::from_f64(share),
            is_share_minimum: false,
            value: Micro(0),
            interval: Interval {
                low: Micro(0),
                high: Micro(0),
            },
            gap: None,
        }
    }

    #[test]
    fn a_finding_continues_the_one_that_has_most_of_its_records() {
        let estimates = [run(0, 0, 0, 0.2), run(0, 1, 1, 0.1), run(0, 2, 2, 0.6)];
        let parent = run(0, 0, 1, 0.3);
        assert!(is_part_of(&estimates, &parent, &parent));
        assert!(!is_part_of(&estimates, &run(0, 1, 2, 0.7), &parent));
        assert!(is_part_of(&estimates, &run(0, 1, 2, 0.7), &run(0, 2, 2, 0.6)));
        assert!(!is_part_of(&estimates, &run(1, 0, 1, 0.3), &parent));
    }

    #[test]
    fn levels_without_an_estimate_still_have_records() {
        let estimates = [run(0, 4, 4, 0.08)];
        assert!(is_part_of(&estimates, &run(0, 0, 4, 0.28), &run(0, 0, 3, 0.2)));
        assert!(!is_part_of(&estimates, &run(0, 0, 3, 0.2), &run(0, 3, 4, 0.13)));
    }

    #[test]
    fn a_finding_that_only_overlaps_another_is_not_contained_in_it() {
        assert!(contains(&run(0, 0, 3, 0.4), &run(0, 1, 3, 0.3)));
        assert!(!contains(&run(0, 0, 1, 0.2), &run(0, 1, 3, 0.3)));
    }
}
