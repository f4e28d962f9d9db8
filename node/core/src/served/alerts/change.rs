//! The test for a change in a daily fraction: a quasi-binomial likelihood-ratio test of the latest days against those before them.
//!
//! Bonferroni's inequality divides a yearly false-alarm budget among all looks, window lengths and statistics. Whatever makes days
//! differ beyond sampling error, such as repeated persons, is estimated from the reference days as overdispersion.

use std::sync::LazyLock;

use fieldmark_fl::normal::upper_quantile;

use crate::served::totals::HOUR_MS;

/// The probability that a year of stable traffic raises any alert on one model version.
pub const FALSE_ALARMS_PER_YEAR: f64 = 0.05;
/// The time between a node's looks.
pub const LOOK_MS: u64 = HOUR_MS;
pub(super) const DAY_MS: u64 = 24 * HOUR_MS;
/// The most days with data in a window, and in its reference.
pub(super) const DAYS_MAX: usize = 28;
/// The fewest days with data in a reference: a whole weekly cycle.
pub(super) const WEEK: usize = 7;
/// An upper bound on the statistics of one model, in which a two-sided one counts twice.
const STATISTICS_MAX: usize = 50;
/// In hourly totals, which name no persons, at least this many requests count as one observation.
const BURST: f64 = 8.0;
/// The deviance, 2 ln 1000, by which the latest days must favour the baseline for a recovery.
const RECOVERY_DEVIANCE: f64 = 13.8;

/// The deviance from which a change is significant. Each window is tested with and without weekdays as strata.
static CRITICAL_DEVIANCE: LazyLock<f64> = LazyLock::new(|| {
    let tests = (365 * DAY_MS / LOOK_MS) as f64 * (2 * DAYS_MAX * STATISTICS_MAX) as f64;
    upper_quantile(FALSE_ALARMS_PER_YEAR / tests).powi(2)
});

/// A weighted mean of values from 0 to 1.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Mean {
    pub(super) count: f64,
    pub(super) sum: f64,
}

impl Mean {
    pub(super) fn add(&mut self, value: f64, weight: f64) {
        self.count += weight;
        self.sum += value * weight;
    }

    pub(super) fn of(days: &[Day]) -> Self {
        Self {
            count: days.iter().map(|day| day.mean.count).sum(),
            sum: days.iter().map(|day| day.mean.sum).sum(),
        }
    }

    pub(super) fn value(self) -> f64 {
        (self.sum / self.count).clamp(0.0, 1.0)
    }

    /// Twice the binomial log-likelihood ratio against a mean. It is conservative for values between 0 and 1.
    fn deviance(self, mean: f64) -> f64 {
        let term = |seen: f64, expected: f64| seen * libm::log(seen.max(1e-9) / expected.max(1e-9));
        2.0 * self.count * (term(self.value(), mean) + term(1.0 - self.value(), 1.0 - mean))
    }
}

/// A statistic over 24 hours that have data. Lists of days start with the latest.
#[derive(Debug, Clone, Copy)]
pub(super) struct Day {
    pub(super) from_ms: u64,
    pub(super) mean: Mean,
}

/// How a statistic is tested.
#[derive(Debug, Clone, Copy)]
pub(super) struct Rule {
    /// The least effect size that matters, as Cohen's h.
    pub(super) effect_min: f64,
    /// Whether a rise matters too.
    pub(super) is_two_sided: bool,
    /// Whether the requests of one person can be told from those of many.
    pub(super) knows_persons: bool,
}

impl Rule {
    fn matters(self, baseline: f64, value: f64) -> bool {
        (self.is_two_sided || value < baseline)
            && 2.0 * (libm::asin(baseline.sqrt()) - libm::asin(value.sqrt())).abs() >= self.effect_min
    }
}

/// A window that differs from its reference.
#[derive(Debug, Clone, Copy)]
pub(super) struct Change {
    pub(super) reference_from_ms: u64,
    pub(super) since_ms: u64,
    pub(super) baseline: f64,
    pub(super) value: f64,
    /// The deviance divided by the dispersion.
    pub(super) evidence: f64,
    /// The dispersion of the reference, including its weekly cycle.
    pub(super) dispersion: f64,
}

/// The significant windows that end with the latest day and start no earlier than `from_ms`, shortest first.
pub(super) fn changes(days: &[Day], rule: Rule, from_ms: u64) -> Vec<Change> {
    let longest = days.partition_point(|day| day.from_ms >= from_ms).min(DAYS_MAX);
    (1..=longest)
        .filter_map(|length| change(days, length, rule))
        .collect()
}

/// The window of the latest `length` days, if it is significant.
pub(super) fn change(days: &[Day], length: usize, rule: Rule) -> Option<Change> {
    let (recent, earlier) = days.split_at_checked(length)?;
    let reference = earlier.get(..DAYS_MAX).unwrap_or(earlier);
    // On a single day, the weekly cycle can cancel a change.
    if length != 1 && !rule.matters(Mean::of(reference).value(), Mean::of(recent).value()) {
        return None;
    }
    let found = [1, WEEK]
        .into_iter()
        .filter_map(|cycle| test(recent, reference, cycle, rule));
    found.max_by(|one, other| one.evidence.total_cmp(&other.evidence))
}

/// For each run of the latest days that can decide it, shortest first: whether it is at the baseline rather than at another level.
pub(super) fn is_at_baseline(
    days: &[Day],
    baseline: f64,
    other: f64,
    dispersion: f64,
) -> impl Iterator<Item = bool> {
    let mut latest = Mean::default();
    days.iter().filter_map(move |day| {
        latest.add(day.mean.value(), day.mean.count);
        // A level of 0% or 100% would let a single request decide.
        let deviance = |level: f64| latest.deviance(level + 0.05 * (baseline + other - 2.0 * level));
        let evidence = (deviance(other) - deviance(baseline)) / dispersion;
        (evidence.abs() >= RECOVERY_DEVIANCE).then_some(evidence > 0.0)
    })
}

/// Compares days with the reference days at the same position of a cycle.
fn test(recent: &[Day], reference: &[Day], cycle: usize, rule: Rule) -> Option<Change> {
    // The reference says nothing about the overdispersion of much larger days.
    let count_max = 2.0 * reference.iter().map(|day| day.mean.count).fold(0.0, f64::max);
    let (mut window, mut baseline, mut variance) = (Mean::default(), Mean::default(), 0.0);
    let strata = by_position(recent, cycle, count_max)
        .into_iter()
        .zip(by_position(reference, cycle, count_max));
    for (own, earlier) in strata.filter(|(own, _)| own.count > 0.0) {
        if earlier.count <= 0.0 {
            return None;
        }
        window.add(own.value(), own.count);
        baseline.add(earlier.value(), own.count);
        variance += own.count.powi(2) / earlier.count;
    }
    if !rule.matters(baseline.value(), window.value()) {
        return None;
    }
    // The reference, with the window's mix of positions and its effective size.
    let (mut earlier, mut pooled) = (Mean::default(), window);
    earlier.add(baseline.value(), window.count.powi(2) / variance);
    pooled.add(earlier.value(), earlier.count);
    let evidence = (window.deviance(pooled.value()) + earlier.deviance(pooled.value()))
        / dispersion(reference, cycle, rule)?;
    if evidence >= *CRITICAL_DEVIANCE {
        return Some(Change {
            reference_from_ms: reference.last()?.from_ms,
            since_ms: recent.last()?.from_ms,
            baseline: baseline.value(),
            value: window.value(),
            evidence,
            dispersion: dispersion(reference, 1, rule)?,
        });
    }
    None
}

/// How many times the variance between days exceeds that of independent requests; `None` if the days are too few.
fn dispersion(days: &[Day], cycle: usize, rule: Rule) -> Option<f64> {
    let freedom = days
        .len()
        .checked_sub(cycle)
        .filter(|freedom| *freedom >= WEEK - 1)? as f64;
    let (strata, all, mut squares) = (by_position(days, cycle, f64::INFINITY), Mean::of(days), 0.0);
    for day in days {
        squares += day.mean.count * (day.mean.value() - strata.get(position(day, cycle))?.value()).powi(2);
    }
    let estimate = squares / freedom / (all.value() * (1.0 - all.value())).max(1e-9);
    // The excess is raised to about its 95% upper confidence bound.
    let excess = (estimate - 1.0) * (1.0 + 18.0 / freedom);
    // A reference can lack bursts by chance, so some are assumed unless they can be seen.
    let assumed = if rule.knows_persons { 1.0 } else { BURST };
    Some(assumed.max(1.0 + excess))
}

fn position(day: &Day, cycle: usize) -> usize {
    usize::try_from(day.from_ms / DAY_MS).unwrap_or(0) % cycle
}

fn by_position(days: &[Day], cycle: usize, count_max: f64) -> [Mean; WEEK] {
    let mut strata = [Mean::default(); WEEK];
    for day in days {
        if let Some(stratum) = strata.get_mut(position(day, cycle)) {
            stratum.add(day.mean.value(), day.mean.count.min(count_max));
        }
    }
    strata
}
