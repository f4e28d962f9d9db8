//! The test for a lasting change of one fraction in a sequence of requests: a quasi-binomial likelihood-ratio scan for a change point.
//!
//! Bonferroni's inequality divides a yearly false-alarm budget among all looks, columns, conditions and change points. A significant
//! change counts only if it is large, still lasts, is not a return to the first level, and is not part of a daily or weekly cycle.

use std::collections::BTreeMap;
use std::ops::Range;

use fieldmark_fl::normal::upper_quantile;

use super::Row;
use super::column::Cell;
use crate::served::alerts::{FALSE_ALARMS_PER_YEAR, LOOK_MS};
use crate::served::totals::HOUR_MS;

const DAY_MS: u64 = 24 * HOUR_MS;
/// The latest rows, in which a change must still show.
pub(super) const LATEST_ROWS: usize = 100;
/// The first rows, to whose level a column may return.
const FIRST_ROWS: usize = 200;
/// The fewest rows on either side of a change.
const SIDE_ROWS_MIN: usize = 50;
/// The distance between change points that are tried.
const STEP_ROWS: usize = 5;
/// A change is looked for in this much time before the latest request, and in at least [`SEARCHED_ROWS_MIN`] rows.
const SEARCHED_MS: u64 = 14 * DAY_MS;
const SEARCHED_ROWS_MIN: usize = 600;
/// The most blocks into which the earlier rows are divided.
const BLOCKS_MAX: usize = 8;
/// The least effect size that matters, as Cohen's h: from 50% to 69%, or from 0% to 4%.
const EFFECT_MIN: f64 = 0.4;
/// The fraction of that effect, and of the critical deviance, that keeps an alert active.
const HYSTERESIS: f64 = 0.75;
/// The tests of one column: two sides of about 40 conditions, whose overlapping change points act as about 10 independent ones.
const TESTS_PER_COLUMN: f64 = 800.0;
/// The length of a slot, and the number of slots in a cycle: hours of the day, hours of the week and days of the week.
const CYCLES: [(u64, u64); 3] = [(HOUR_MS, 24), (HOUR_MS, 168), (DAY_MS, 7)];
/// The fewest earlier rows that give the usual level of a slot.
const SLOT_ROWS_MIN: u32 = 5;
/// The fewest rows since a change in such slots that can show it to be a cycle.
const COVERED_ROWS_MIN: usize = 20;
/// The longest distance at which rows are compared for [`Dependence`].
const LAGS: usize = 32;
/// The last of those distances, at which rows count as independent.
const FAR_LAGS: usize = 8;
/// A lower autocorrelation ends the sum.
const CORRELATION_MIN: f64 = 0.05;

/// The deviance from which a change in one of so many columns is significant.
pub(super) fn critical_deviance(columns: usize) -> f64 {
    let tests = (365 * DAY_MS / LOOK_MS) as f64 * columns.max(1) as f64 * TESTS_PER_COLUMN;
    upper_quantile(FALSE_ALARMS_PER_YEAR / tests).powi(2)
}

/// How often the latest rows differ from those 1 to [`LAGS`] places before them. It reveals bursts that name no person.
#[derive(Debug, Default)]
pub(super) struct Dependence([usize; LAGS]);

impl Dependence {
    /// Adds a column. Older rows are thinned, which would hide their bursts.
    pub(super) fn add(&mut self, cells: &[Cell]) {
        let windows = cells.windows(LAGS + 1).rev().take(super::index::LATEST - LAGS);
        for (last, before) in windows.filter_map(<[Cell]>::split_last) {
            for (count, cell) in self.0.iter_mut().zip(before.iter().rev()) {
                *count += usize::from(cell != last);
            }
        }
    }

    /// The factor by which bursts raise the variance of a fraction: 1 + 2 Σ ρ over the initial positive autocorrelations.
    pub(super) fn dispersion(&self) -> f64 {
        // A single change makes up to `LAGS` rows differ, and must not look like a long burst.
        let smoothed = |count: f64| count + LAGS as f64;
        let far = self.0.iter().rev().take(FAR_LAGS).sum::<usize>() as f64 / FAR_LAGS as f64;
        let correlations = (self.0.iter()).map(|count| 1.0 - smoothed(*count as f64) / smoothed(far));
        1.0 + 2.0 * correlations.take_while(|it| *it >= CORRELATION_MIN).sum::<f64>()
    }
}

/// A fraction that has changed.
#[derive(Debug, Clone, Copy)]
pub(super) struct Change {
    pub(super) since_ms: u64,
    pub(super) earlier: f64,
    pub(super) latest: f64,
    /// The deviance divided by the dispersion.
    pub(super) evidence: f64,
    /// The index of the first row after it.
    split: usize,
}

impl Change {
    /// Cohen's h between two fractions, which is positive in the direction of this change.
    fn effect(&self, from: f64, to: f64) -> f64 {
        let angle = |fraction: f64| 2.0 * libm::asin(fraction.clamp(0.0, 1.0).sqrt());
        (angle(to) - angle(from)) * (self.latest - self.earlier).signum()
    }
}

/// The test of the conditions of one column.
#[derive(Debug)]
pub(super) struct Test<'a> {
    rows: &'a [Row],
    /// The effective size of the first n rows, and of the last n, by n.
    first_sizes: Vec<f64>,
    last_sizes: Vec<f64>,
    /// Where a change can be found.
    splits: Range<usize>,
    dispersion: f64,
    critical: f64,
    /// An incident among the earlier rows inflates their evidence, so the first rows alone must give this much.
    critical_to_first: f64,
    effect_min: f64,
}

impl<'a> Test<'a> {
    pub(super) fn new(rows: &'a [Row], dispersion: f64, critical: f64, has_alert: bool) -> Self {
        let last_ms = rows.last().map_or(0, |row| row.at_ms);
        let recent = rows.partition_point(|row| row.at_ms.saturating_add(SEARCHED_MS) < last_ms);
        let first = recent.min(rows.len().saturating_sub(SEARCHED_ROWS_MIN));
        let factor = if has_alert { HYSTERESIS } else { 1.0 };
        Self {
            rows,
            first_sizes: effective_sizes(rows.iter()),
            last_sizes: effective_sizes(rows.iter().rev()),
            splits: first.max(SIDE_ROWS_MIN)..(rows.len() + 1).saturating_sub(SIDE_ROWS_MIN),
            dispersion,
            critical: factor * critical,
            critical_to_first: critical / 2.0,
            effect_min: factor * EFFECT_MIN,
        }
    }

    /// The time of the earliest change that can be found.
    pub(super) fn earliest_ms(&self) -> u64 {
        self.rows.get(self.splits.start).map_or(0, |row| row.at_ms)
    }

    /// The most significant change in the fraction of the rows that are `hits`, if one counts.
    pub(super) fn change(&self, hits: &[bool]) -> Option<Change> {
        let sums = Sums::of(hits);
        let splits = self.splits.clone().rev().step_by(STEP_ROWS);
        let changes = splits.filter_map(|split| self.significant(&sums, split));
        changes
            .filter(|change| self.is_new(&sums, change))
            .max_by(|one, other| one.evidence.total_cmp(&other.evidence))
            // Only the best change point is checked, because after an incident one of the others would last by chance.
            .filter(|change| self.lasts(&sums, change))
            .filter(|change| !CYCLES.iter().any(|cycle| self.recurs(hits, change, *cycle)))
    }

    fn significant(&self, sums: &Sums, split: usize) -> Option<Change> {
        let end = self.rows.len();
        let (earlier, latest) = (sums.fraction(0..split), sums.fraction(split..end));
        // This is cos(h/2), which is at most about 1 − h²/8 for an effect of h. Most change points end here, without a logarithm.
        let affinity = (earlier * latest).sqrt() + ((1.0 - earlier) * (1.0 - latest)).sqrt();
        if affinity > 1.0 - self.effect_min.powi(2) / 8.0 {
            return None;
        }
        let change = Change {
            since_ms: self.rows.get(split)?.at_ms,
            earlier,
            latest,
            evidence: self.evidence(sums, split, split),
            split,
        };
        (change.evidence >= self.critical).then_some(change)
    }

    /// The deviance between the `first` rows and those from `split` on, divided by the dispersion.
    fn evidence(&self, sums: &Sums, first: usize, split: usize) -> f64 {
        let end = self.rows.len();
        let (earlier, latest) = (sums.fraction(0..first), sums.fraction(split..end));
        let before = self.first_sizes.get(first).copied().unwrap_or(1.0);
        let after = self.last_sizes.get(end - split).copied().unwrap_or(1.0);
        let pooled = (before * earlier + after * latest) / (before + after);
        2.0 * (before * divergence(earlier, pooled) + after * divergence(latest, pooled)) / self.dispersion
    }

    /// Whether the latest rows, and the latest quarter of those since the change, still show it.
    fn lasts(&self, sums: &Sums, change: &Change) -> bool {
        let end = self.rows.len();
        let since = end - change.split;
        let latest = LATEST_ROWS.min(since);
        [latest, latest.max(since / 4)]
            .into_iter()
            .all(|rows| change.effect(change.earlier, sums.fraction(end - rows..end)) >= self.effect_min)
    }

    /// Whether the new level differs from the first rows and from most earlier blocks. Otherwise an incident has ended.
    fn is_new(&self, sums: &Sums, change: &Change) -> bool {
        let split = change.split;
        let effect = |rows: Range<usize>| change.effect(sums.fraction(rows), change.latest);
        let blocks = (split / LATEST_ROWS).clamp(1, BLOCKS_MAX);
        let differs = |block: &usize| {
            effect(split * block / blocks..split * (block + 1) / blocks) >= self.effect_min / 2.0
        };
        let first = FIRST_ROWS.min(split);
        effect(0..first) >= self.effect_min
            && self.evidence(sums, first, split) >= self.critical_to_first
            && 2 * (0..blocks).filter(differs).count() > blocks
    }

    /// Whether earlier rows in the same slots of a cycle explain a change.
    fn recurs(&self, hits: &[bool], change: &Change, (slot_ms, slots): (u64, u64)) -> bool {
        let mut usual = BTreeMap::<u64, (u32, u32)>::new();
        let rows = self.rows.iter().map(|row| row.at_ms / slot_ms).zip(hits);
        let last_slot = self.rows.last().map_or(0, |row| row.at_ms / slot_ms);
        let is_past = |slot: u64| slot < change.since_ms / slot_ms || slot + slots <= last_slot;
        for (slot, hit) in rows.clone().take(change.split).filter(|(slot, _)| is_past(*slot)) {
            let (count, sum) = usual.entry(slot % slots).or_default();
            *count += 1;
            *sum += u32::from(*hit);
        }
        usual.retain(|_, (count, _)| *count >= SLOT_ROWS_MIN);
        let (mut covered, mut expected, mut seen) = (0_usize, 0.0, 0.0);
        for (slot, hit) in rows.skip(change.split) {
            if let Some((count, sum)) = usual.get(&(slot % slots)) {
                covered += 1;
                expected += f64::from(*sum) / f64::from(*count);
                seen += f64::from(u8::from(*hit));
            }
        }
        covered >= COVERED_ROWS_MIN
            && change.effect(expected / covered as f64, seen / covered as f64) < self.effect_min / 2.0
    }
}

/// The number of hits in the first n rows, by n.
struct Sums(Vec<usize>);

impl Sums {
    fn of(hits: &[bool]) -> Self {
        let sums = hits.iter().scan(0_usize, |sum, hit| {
            *sum += usize::from(*hit);
            Some(*sum)
        });
        Self(std::iter::once(0).chain(sums).collect())
    }

    fn fraction(&self, rows: Range<usize>) -> f64 {
        let before = |row: usize| self.0.get(row).copied().unwrap_or(0);
        before(rows.end).saturating_sub(before(rows.start)) as f64 / rows.len().max(1) as f64
    }
}

/// Kish's effective size of the first n rows, by n, if the rows of a person are all equal.
fn effective_sizes<'a>(rows: impl Iterator<Item = &'a Row>) -> Vec<f64> {
    let (mut counts, mut squares, mut sizes) = (BTreeMap::new(), 0.0_f64, vec![0.0]);
    for row in rows {
        let own = row.person.map_or(1, |person| {
            let count = counts.entry(person).or_insert(0_u32);
            *count += 1;
            *count
        });
        squares += f64::from(2 * own - 1);
        sizes.push((sizes.len() as f64).powi(2) / squares);
    }
    sizes
}

/// The Kullback–Leibler divergence between two Bernoulli distributions.
fn divergence(seen: f64, expected: f64) -> f64 {
    let term = |seen: f64, expected: f64| seen * libm::log(seen.max(1e-12) / expected.max(1e-12));
    term(seen, expected) + term(1.0 - seen, 1.0 - expected)
}
