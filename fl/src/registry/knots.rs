//! Where a task counts the scores of a curve metric: its bin edges, or in a paired task its knots and the scores of their cells.
//!
//! They follow from a reference, which is public rows, an earlier window or an assumption. A poor one widens intervals.

use fieldmark_protocol::task::{Pairing, Ranking};
use libm::exp;

use super::curve::{Pair, micro};
use super::{Definition, Formula, Histogram, default_edges, quantile_edges};
use crate::cast::to_u32;
use crate::normal::quantile;

/// Without a reference, log-odds are assumed to be normal with this mean and standard deviation.
const ASSUMED: (f64, f64) = (-3.0, 2.0);
/// Reference scores are clipped to this magnitude, so that all knots fit an `i32` in millionths.
const SCORE_MAX: f64 = 500.0;
/// Knots beyond the reference, in sixths of its span: one below it, and three above.
const SPARE: [f64; 4] = [-2.0, 1.0, 2.0, 4.0];

/// Scores of one model, each with its weight as a negative and as a positive record. Ascending.
#[derive(Clone, Debug)]
pub struct Reference(Vec<(f64, Pair)>);

/// A row without a label counts as positive with the model's own probability.
fn by_probability(score: f64) -> Pair {
    [score, -score].map(|odds| 1.0 / (1.0 + exp(odds)))
}

impl Reference {
    /// From log-odds on unlabelled rows.
    pub fn of_scores(scores: impl IntoIterator<Item = f64>) -> Self {
        let known = scores.into_iter().filter(|score| !score.is_nan());
        let mut scores = Vec::from_iter(known.map(|score| score.clamp(-SCORE_MAX, SCORE_MAX)));
        scores.sort_unstable_by(f64::total_cmp);
        Self(
            scores
                .into_iter()
                .map(|score| (score, by_probability(score)))
                .collect(),
        )
    }

    pub(crate) fn assumed() -> Self {
        Self::of_scores((0..500).map(|row| ASSUMED.0 + ASSUMED.1 * quantile((f64::from(row) + 0.5) / 500.0)))
    }

    /// From a released histogram with these knots. `None` if most of its records are lost in noise.
    pub fn of_histogram(histogram: &Histogram, knots: &[i32]) -> Option<Self> {
        const POINTS: u8 = 8;
        let (mut rows, has_classes) = (Vec::new(), histogram.has_both_classes());
        for ([low, high], counts) in histogram.filled(knots)? {
            for point in 0..POINTS {
                let score = low + (high - low) * (f64::from(point) + 0.5) / f64::from(POINTS);
                let weights = match has_classes {
                    true => counts.map(|count| count.max(0.0)),
                    false => by_probability(score).map(|share| share * (counts[0] + counts[1])),
                };
                rows.push((score.clamp(-SCORE_MAX, SCORE_MAX), weights));
            }
        }
        Some(Self(rows))
    }

    fn quantile(&self, level: f64) -> Option<f64> {
        let target = level * self.0.iter().map(|(_, [n, p])| n + p).sum::<f64>();
        let (mut below, mut previous) = (0.0, None);
        for (score, [n, p]) in &self.0 {
            let middle = below + (n + p) / 2.0;
            if middle >= target {
                let (from, lower) = previous.unwrap_or((middle - 1.0, *score));
                return Some(lower + (score - lower) * (target - from) / (middle - from));
            }
            (below, previous) = (below + n + p, Some((middle, *score)));
        }
        previous.map(|(_, score)| score)
    }

    /// So many knots, in millionths of log-odds. They are denser at high scores, where rare positives are. `None` without rows.
    pub fn knots(&self, count: u16) -> Option<Vec<i32>> {
        let spare = if count >= 12 { SPARE.as_slice() } else { &[] };
        let inner = usize::from(count) - spare.len();
        let level = |knot: usize| 1.0 - libm::pow((knot as f64 + 0.5) / inner as f64, 2.0);
        let mut knots = (0..inner)
            .map(|knot| self.quantile(level(knot)))
            .collect::<Option<Vec<_>>>()?;
        let (high, low) = (*knots.first()?, *knots.last()?);
        knots.extend(
            spare
                .iter()
                .map(|by| by * (high - low) / 6.0 + if *by < 0.0 { low } else { high }),
        );
        knots.sort_unstable_by(f64::total_cmp);
        let mut previous = i32::MIN;
        let distinct = |knot: f64| {
            previous = micro(knot).max(previous.saturating_add(1));
            previous
        };
        Some(knots.into_iter().map(distinct).collect())
    }
}

/// The index of the knot below a score in millionths, and the mass that goes to the next one.
pub(super) fn between(knots: &[i32], score_micro: f64) -> (usize, f64) {
    let above = knots.partition_point(|knot| f64::from(*knot) <= score_micro);
    match (
        above.checked_sub(1).and_then(|below| knots.get(below)),
        knots.get(above),
    ) {
        (Some(&low), Some(&high)) => (
            above - 1,
            (score_micro - f64::from(low)) / (f64::from(high) - f64::from(low)),
        ),
        _ => (above.saturating_sub(1), 0.0),
    }
}

/// Scores the cells of a paired task by the metric's gradient, at the sum of the references' tables. Each reference comes with the
/// index of its model.
pub fn score_cells<'r>(ranking: &mut Ranking, references: impl IntoIterator<Item = (usize, &'r Reference)>) {
    let (bins, formula) = (
        ranking.bins(),
        Definition::named(&ranking.metric).map(|metric| metric.formula),
    );
    let (Some(Formula::Curve(area)), Some(pairing)) = (formula, &mut ranking.pairing) else {
        return;
    };
    let mut table = vec![1e-9; 2 * bins];
    for (model, reference) in references {
        for (score, weights) in &reference.0 {
            let (cell, upper) = between(ranking.edges.get(model).map_or(&[], Vec::as_slice), score * 1e6);
            for (stratum, weight) in table.chunks_mut(bins.max(1)).zip(weights) {
                let cells = stratum.iter_mut().skip(cell).zip([1.0 - upper, upper]);
                cells.for_each(|(sum, mass)| *sum += weight * mass);
            }
        }
    }
    let gradient = area.gradient(&table, 0.005 * table.iter().sum::<f64>());
    pairing.scores.clear();
    for stratum in gradient.chunks(bins.max(1)) {
        let [low, high] = [f64::min, f64::max].map(|end| stratum.iter().copied().reduce(end).unwrap_or(0.0));
        let steps = stratum
            .iter()
            .map(|slope| to_u32(255.0 * (slope - low) / (high - low) + 0.5));
        pairing
            .scores
            .extend(steps.map(|steps| u8::try_from(steps).unwrap_or(u8::MAX)));
    }
}

fn bins(ranking: &Ranking) -> u16 {
    u16::try_from(ranking.bins()).unwrap_or(u16::MAX)
}

/// The edges or knots of a model whose scores are unknown.
pub fn assumed_edges(ranking: &Ranking) -> Vec<i32> {
    match ranking.pairing {
        Some(_) => Reference::assumed().knots(bins(ranking)).unwrap_or_default(),
        None => default_edges(bins(ranking)),
    }
}

/// Makes a task paired or unpaired, with the edges or knots of models whose scores are unknown.
pub fn set_pairing(ranking: &mut Ranking, pairing: Option<Pairing>) {
    let count = bins(ranking);
    let assumed = pairing
        .as_ref()
        .filter(|_| count > 0)
        .map(|_| Reference::assumed());
    let knots = assumed.as_ref().and_then(|assumed| assumed.knots(count));
    ranking.edges.fill(knots.unwrap_or_else(|| default_edges(count)));
    ranking.pairing = pairing;
    score_cells(ranking, assumed.iter().map(|assumed| (0, assumed)));
}

/// Places the edges or knots of the first models by their log-odds on public rows. `fixed` of each are evenly spaced instead.
pub fn place(ranking: &mut Ranking, scores: &[Vec<f32>], fixed: u16) {
    let (count, is_paired) = (bins(ranking).saturating_sub(fixed), ranking.pairing.is_some());
    let references = Vec::from_iter(
        scores
            .iter()
            .map(|own| Reference::of_scores(own.iter().copied().map(f64::from))),
    );
    for ((edges, scores), reference) in ranking.edges.iter_mut().zip(scores).zip(&references) {
        let placed = if is_paired {
            reference.knots(count)
        } else {
            quantile_edges(scores.clone(), count)
        };
        if let Some(placed) = placed {
            *edges = [placed, default_edges(fixed + 1)].concat();
            edges.sort_unstable();
        }
    }
    score_cells(ranking, references.iter().enumerate());
}
