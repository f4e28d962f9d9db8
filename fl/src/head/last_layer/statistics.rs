//! Round 1 of a last layer: what a record adds, and what the released sum decides. Every CPU reads the same bits.
//!
//! | part | entries | a record adds | decides |
//! | --- | --- | --- | --- |
//! | count | 1 | 1 | the divisor |
//! | directions | one for each | u / ‖u‖ | the centre |
//! | norms | 64 half octaves | 1 at ‖u‖ | the radius |
//! | losses | one for each slope | its capped losses, centred and at most 1 long | the temperatures |
//! | classes | one for each, if there are more than 12 | 1 at its class | which are trained |
//!
//! Each part is multiplied by the root of its share of the round, so a record's vector is at most 1 long. A record with several rows
//! adds their mean direction and histogram, and their summed losses.

use super::{Setup, odds};
use crate::cast::to_usize;
use crate::head::finite;
use crate::head::kernel::{flush, norm};
use crate::holdout::{CURRENT_CLASSES_MAX, Temperatures};

const BINS: usize = 64;
/// The bin of the norm 1, which the basis gives its probes.
const UNIT_BIN: f64 = 32.0;
/// One company can move the radius, but only within this range.
const RADIUS: (f64, f64) = (1.0 / 16.0, 256.0);
/// The factors of the parent's logits that are tried: inverse temperatures.
const SLOPES: [f64; 6] = [0.25, 0.35, 0.5, 0.7, 1.0, 1.4];
/// Training starts from the best one in this range. A lower one would discard much of what the parent knows.
const STARTS: std::ops::RangeInclusive<f64> = 0.5..=1.0;
/// A loss counts up to this much more than that of a uniform guess.
const LOSS_CAP: f64 = 4.0;
/// The norm to which a record's centred losses are clipped.
const LOSSES_NORM: f64 = 3.0;
/// Up to this number, all classes are trained.
const FEW_CLASSES: usize = 12;
/// Of more classes, those are trained whose count is so many standard deviations of the noise.
const DEVIATIONS: f64 = 3.5;

/// The classes among which round 1 chooses. Nearly all words are outside entities, so the counts of tags would choose none.
fn candidates(setup: &Setup) -> usize {
    match setup.has_words {
        true => setup.classes.min(FEW_CLASSES),
        false => setup.classes,
    }
}

/// The number of entries and the weight of each part, in the order of the table.
fn parts(classes: usize, directions: usize) -> [(usize, f64); 5] {
    let (counted, losses, counts) = match classes {
        ..=FEW_CLASSES => (0, 7.0, 0.0),
        _ => (classes, 3.0, 4.0),
    };
    let sixteenths = [
        (1, 1.0),
        (directions, 6.0),
        (BINS, 2.0),
        (SLOPES.len(), losses),
        (counted, counts),
    ];
    sixteenths.map(|(entries, share): (usize, f64)| (entries, (share / 16.0).sqrt()))
}

/// The number of entries.
pub(super) fn length(classes: usize, directions: usize) -> usize {
    parts(classes, directions)
        .iter()
        .map(|(entries, _)| entries)
        .sum()
}

/// A row's coordinates in the basis, the parent's finite logits, and its class.
pub(super) type Projected<'a> = (&'a [f32], &'a [f32], usize);

/// Writes the vector of a record with these rows.
pub(super) fn measure(setup: &Setup, rows: &[Projected<'_>], vector: &mut [f32]) {
    let mut coordinates = rows.iter().flat_map(|(coordinates, ..)| *coordinates);
    if rows.is_empty() || !coordinates.all(|value| value.is_finite()) {
        return;
    }
    let parts = parts(candidates(setup), setup.directions);
    let mut values = parts.map(|(count, _)| vec![0.0; count]);
    let [count, directions, norms, losses, classes] = &mut values;
    let share = 1.0 / rows.len() as f64;
    let add =
        |counts: &mut [f64], at: usize| counts.get_mut(at).into_iter().for_each(|count| *count += share);
    for &(coordinates, logits, class) in rows {
        let length = norm(coordinates).max(1e-15);
        let bin = to_usize((2.0 * libm::log2(length) + UNIT_BIN).round().max(0.0)).min(BINS - 1);
        add(count, 0);
        add(norms, bin);
        add(classes, class);
        for (sum, value) in directions.iter_mut().zip(coordinates) {
            *sum += share * f64::from(*value) / length;
        }
        for (sum, loss) in losses.iter_mut().zip(centred_losses(logits, class)) {
            *sum += loss;
        }
    }
    let divisor = norm(losses).max(LOSSES_NORM);
    losses.iter_mut().for_each(|loss| *loss /= divisor);
    let weighted = parts.into_iter().zip(values);
    let weighted =
        weighted.flat_map(|((_, weight), values)| values.into_iter().map(move |value| weight * value));
    for (entry, value) in vector.iter_mut().zip(weighted) {
        *entry = flush(finite(value));
    }
}

/// The capped log-loss at each slope, less their mean.
fn centred_losses(logits: &[f32], class: usize) -> [f64; SLOPES.len()] {
    let cap = LOSS_CAP + libm::log(logits.len() as f64);
    let losses = SLOPES.map(|slope| {
        let (odds, total) = odds(logits, finite(slope));
        odds.get(class)
            .map_or(cap, |own| libm::log(f64::from(total / own)).min(cap))
    });
    let mean = losses.iter().sum::<f64>() / SLOPES.len() as f64;
    losses.map(|loss| loss - mean)
}

/// What round 1 decides.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Statistics {
    /// The mean of the records' coordinates.
    pub(super) centre: Vec<f32>,
    /// Their typical distance from it.
    pub(super) radius: f32,
    /// The classes that are trained, in order.
    pub(super) classes: Vec<usize>,
    pub(super) temperatures: Temperatures,
    /// A token classifier's F1.
    pub(super) f1: f64,
}

/// The sums of one part, in records.
struct Part {
    sums: Vec<f64>,
    /// The standard deviation of their noise.
    noise: f64,
}

impl Statistics {
    pub(super) fn read(setup: &Setup, released: &[i128]) -> Self {
        let steps = f64::from(setup.steps.max(1));
        let mut entries = released.iter().copied().chain(std::iter::repeat(0));
        let [count, directions, norms, losses, classes] =
            parts(candidates(setup), setup.directions).map(|(count, weight)| Part {
                sums: Vec::from_iter((&mut entries).take(count).map(|sum| sum as f64 / steps / weight)),
                noise: setup.noise / weight,
            });
        let records = count.sums.iter().sum::<f64>().max(1.0);
        let (length, mean) = (typical_norm(&norms.sums), shrunk_mean(&directions, records));
        let spread = (1.0 - norm(&mean).powi(2)).max(0.1).sqrt();
        let best = |is_allowed: fn(&f64) -> bool| {
            let tried = SLOPES
                .iter()
                .zip(&losses.sums)
                .filter(|(slope, _)| is_allowed(slope));
            tried
                .min_by(|one, other| one.1.total_cmp(other.1))
                .map_or(1.0, |(slope, _)| *slope)
        };
        Self {
            centre: mean.iter().map(|value| flush(finite(length * value))).collect(),
            radius: finite(length * spread),
            classes: match candidates(setup) {
                ..=FEW_CLASSES => (0..setup.classes).collect(),
                _ => frequent(&classes),
            },
            temperatures: Temperatures {
                start: best(|slope| STARTS.contains(slope)),
                best: best(|_| true),
            },
            f1: super::words::f1(released),
        }
    }
}

/// The mean of the five bins around the fullest three.
fn typical_norm(bins: &[f64]) -> f64 {
    let fullest = bins.windows(3).map(|three| three.iter().sum::<f64>()).enumerate();
    let first = fullest
        .max_by(|one, other| one.1.total_cmp(&other.1))
        .map_or(0, |(at, _)| at);
    let (mut sum, mut weight) = (0.0, 0.0);
    for (bin, count) in bins.iter().enumerate().skip(first.saturating_sub(1)).take(5) {
        sum += bin as f64 * count.max(1e-9);
        weight += count.max(1e-9);
    }
    libm::exp2((sum / weight - UNIT_BIN) / 2.0).clamp(RADIUS.0, RADIUS.1)
}

/// The mean of unit vectors, with James–Stein shrinkage, and at most 1 long.
fn shrunk_mean(part: &Part, records: f64) -> Vec<f64> {
    let length = norm(&part.sums).max(1e-9);
    let kept = (1.0 - part.sums.len() as f64 * part.noise * part.noise / (length * length)).max(0.0);
    let factor = (kept / records).min(1.0 / length);
    part.sums.iter().map(|sum| sum * factor).collect()
}

/// The classes that noise does not explain: at least the two largest, and at most as many as a selection scores.
fn frequent(counts: &Part) -> Vec<usize> {
    let mut classes = Vec::from_iter(counts.sums.iter().copied().enumerate());
    classes.sort_by(|one, other| other.1.total_cmp(&one.1));
    let least = (DEVIATIONS * counts.noise).max(1.0);
    let frequent = classes.iter().filter(|(_, count)| *count >= least).count();
    let chosen = classes.iter().take(frequent.clamp(2, CURRENT_CLASSES_MAX));
    let mut chosen = Vec::from_iter(chosen.map(|(class, _)| *class));
    chosen.sort_unstable();
    chosen
}
