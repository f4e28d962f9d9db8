//! The levels under which a table model is tested, from its manifest and its graph alone.

use std::collections::BTreeMap;
use std::fs::File;
use std::path::Path;

use fieldmark_protocol::Runtime;
use fieldmark_protocol::manifest::{Input, Manifest, TEXT_PAIR};
use fieldmark_protocol::task::ColumnLevels;

use super::onnx::{self, Evidence, Scaling, Traced, WIDTH_MAX};

/// Most categories of a column that get a level.
const CATEGORIES_KEPT: usize = 16;
/// The upper quartile of the standard normal distribution.
const QUARTILE: f64 = 0.6745;
/// The edges of a column whose scale is unknown.
const MAGNITUDES: [f64; 13] = [
    0.0, 0.3, 1.0, 3.0, 10.0, 30.0, 100.0, 300.0, 1e3, 3e3, 1e4, 3e4, 1e5,
];
/// Labels vary more than predictions, so each end of their range moves out by this fraction of its width.
const TARGET_MARGIN: f64 = 0.25;

/// What a table model reveals about its inputs and its target.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct TableFacts {
    /// The columns that it reads by name, most important first. Free text has no levels, and dates are left out.
    pub columns: Vec<ColumnLevels>,
    /// The same for a single matrix without column names. Each name is the column's index.
    pub positional: Vec<ColumnLevels>,
    /// The columns whose edges are only orders of magnitude, so that any other source is better.
    pub guessed: Vec<String>,
    /// An estimate of the range of a regressor's labels.
    pub target_range: Option<[f64; 2]>,
}

/// Reads the facts of a model with this artifact, in bounded time and memory. A model that takes no table has none.
#[must_use]
pub fn table_facts(manifest: &Manifest, artifact: &Path) -> TableFacts {
    let is_flat =
        |input: &Input| input.picture.is_none() && input.shape.len() <= 2 && input.name != TEXT_PAIR;
    let is_text =
        matches!(manifest.inputs.as_slice(), [only] if only.datatype == "BYTES" && only.columns.is_empty());
    if is_text || manifest.tokenizer.is_some() || !manifest.inputs.iter().all(is_flat) {
        return TableFacts::default();
    }
    let graph = File::open(artifact)
        .ok()
        .filter(|_| manifest.model.runtime == Runtime::Onnx);
    let mut traced = graph.and_then(onnx::traced).unwrap_or_default();
    // The graph of a model with a head is only its backbone.
    traced.predictions = traced
        .predictions
        .filter(|_| manifest.head.is_none() && manifest.model.labels.is_empty());
    TableFacts::new(&manifest.inputs, traced)
}

impl TableFacts {
    pub(super) fn new(inputs: &[Input], mut traced: Traced) -> Self {
        let mut facts = Self {
            target_range: traced.predictions.and_then(target_range),
            ..Self::default()
        };
        let is_positional = matches!(inputs, [only] if only.columns.is_empty());
        let mut ranked = Vec::new();
        for input in inputs {
            let width = input
                .shape
                .get(1)
                .and_then(|size| usize::try_from(*size).ok())
                .unwrap_or(0);
            let names = match input.columns.as_slice() {
                [] if is_positional => (0..width.min(WIDTH_MAX)).map(|at| at.to_string()).collect(),
                [] => vec![input.name.clone()],
                names => names.to_vec(),
            };
            for (at, name) in names.into_iter().enumerate() {
                let evidence = traced
                    .columns
                    .remove(&(input.name.clone(), at))
                    .unwrap_or_default();
                // Edges cannot hold the numbers of dates.
                if !evidence.is_date {
                    ranked.push((evidence.importance, facts.levels(input, name, evidence)));
                }
            }
        }
        ranked.sort_by(|left, right| right.0.total_cmp(&left.0));
        let list = if is_positional {
            &mut facts.positional
        } else {
            &mut facts.columns
        };
        list.extend(ranked.into_iter().map(|(_, levels)| levels));
        facts
    }

    fn levels(&mut self, input: &Input, name: String, mut evidence: Evidence) -> ColumnLevels {
        let mut levels = ColumnLevels {
            categories: categories(input.categories.get(&name), &evidence),
            name,
            edges_micro: Vec::new(),
        };
        if !levels.categories.is_empty() || input.datatype == "BYTES" {
            return levels;
        }
        // A split that only separates missing values has a huge threshold.
        evidence.splits.retain(|(point, _)| point.abs() < 1e12);
        if input.datatype == "BOOL" || is_binary(&evidence) {
            levels.categories = vec!["0".to_owned(), "1".to_owned()];
            return levels;
        }
        // A mean and a deviation describe the records, while split points crowd where the target changes.
        let is_preferred =
            |scaler: &Scaling| evidence.splits.is_empty() || !scaler.is_min_max && scaler.offset != 0.0;
        levels.edges_micro = match evidence.scaler.filter(is_preferred) {
            Some(scaler) => rounded(scaler_quartiles(scaler).to_vec(), Rounding::Nearest),
            None => rounded(split_quartiles(evidence.splits), Rounding::Up),
        };
        if levels.edges_micro.is_empty() {
            levels.edges_micro = rounded(MAGNITUDES.to_vec(), Rounding::Nearest);
            self.guessed.push(levels.name.clone());
        }
        levels
    }
}

/// The categories on which the output depends most, sorted by name.
fn categories(listed: Option<&Vec<String>>, evidence: &Evidence) -> Vec<String> {
    let known = BTreeMap::from_iter(
        evidence
            .categories
            .iter()
            .map(|(name, importance)| (name, *importance)),
    );
    let mut names: Vec<&String> = listed.map_or_else(|| known.keys().copied().collect(), Vec::from_iter);
    names.retain(|name| !name.trim().is_empty() && *name != "nan");
    let importance = |name: &String| known.get(name).copied().unwrap_or(0.0);
    names.sort_by(|left, right| importance(right).total_cmp(&importance(left)));
    names.truncate(CATEGORIES_KEPT);
    names.sort();
    names.into_iter().cloned().collect()
}

/// Whether a column has the variance p(1 − p), or is only ever split at 0.5.
fn is_binary(evidence: &Evidence) -> bool {
    let is_bernoulli = |scaler: Scaling| {
        let mean = scaler.invert(0.0);
        (mean * (1.0 - mean) * scaler.scale.powi(2) - 1.0).abs() < 1e-3
    };
    let is_half = |(point, _): &(f64, f64)| (point - 0.5).abs() < 1e-5;
    evidence.scaler.is_some_and(is_bernoulli)
        || !evidence.splits.is_empty() && evidence.splits.iter().all(is_half)
}

fn scaler_quartiles(scaler: Scaling) -> [f64; 3] {
    if scaler.is_min_max || scaler.offset == 0.0 {
        // Outliers stretch a range, mostly upwards.
        return [0.1, 0.3, 0.6].map(|value| scaler.invert(value));
    }
    let normal = [-QUARTILE, 0.0, QUARTILE];
    let variation = -scaler.offset.recip();
    if scaler.log_shift.is_some() || !(0.9..10.0).contains(&variation) {
        return normal.map(|value| scaler.invert(value));
    }
    // Amounts and counts that vary by more than their mean are skewed, so they are taken to be log-normal.
    let variance = variation.powi(2).ln_1p();
    let [low, median, high] =
        normal.map(|value| scaler.invert(0.0) * (value * variance.sqrt() - variance / 2.0).exp());
    [
        low,
        median,
        if variation > 2.0 {
            scaler.invert(QUARTILE)
        } else {
            high
        },
    ]
}

fn split_quartiles(mut splits: Vec<(f64, f64)>) -> Vec<f64> {
    splits.sort_by(|left, right| left.0.total_cmp(&right.0));
    let mut total = 0.0;
    for (_, share) in &mut splits {
        total += *share;
        *share = total;
    }
    let quantile = |fraction: f64| splits.iter().find(|(_, below)| *below >= fraction * total);
    [0.25, 0.5, 0.75]
        .into_iter()
        .filter_map(quantile)
        .map(|(point, _)| *point)
        .collect()
}

#[derive(Clone, Copy, PartialEq)]
enum Rounding {
    Nearest,
    /// For split points. A level includes its lower edge, so a round value such as 0 then stays on the side where the model has it.
    Up,
}

/// Ascending edges in millionths, each with no more digits than the distance to its neighbours calls for.
#[expect(clippy::cast_possible_truncation, reason = "edges are below 10^12")]
fn rounded(mut edges: Vec<f64>, rounding: Rounding) -> Vec<i64> {
    edges.retain(|edge| edge.abs() < 1e12);
    let micro = |edge: &f64| {
        let gaps = edges
            .iter()
            .map(|other| (other - edge).abs())
            .filter(|gap| *gap > 0.0);
        let gap = gaps.reduce(f64::min).unwrap_or(edge.abs() / 10.0);
        // A small edge beside large ones still has to separate 0 from 1, and a split 0 from the smallest amount.
        let size = if rounding == Rounding::Up {
            edge.abs()
        } else {
            edge.abs().max(0.1)
        };
        let step = power_of_ten((gap / 3.0).min(size) * 1e6).max(1.0);
        let steps = match rounding {
            Rounding::Nearest => (edge * 1e6 / step).round(),
            Rounding::Up => (edge * 1e6 / step).ceil(),
        };
        (steps * step) as i64
    };
    let mut rounded = Vec::from_iter(edges.iter().map(micro));
    rounded.sort_unstable();
    rounded.dedup();
    rounded
}

fn power_of_ten(at_most: f64) -> f64 {
    10_f64.powf(at_most.log10().floor())
}

fn target_range([low, high]: [f64; 2]) -> Option<[f64; 2]> {
    let margin = (high - low) * TARGET_MARGIN;
    let step = power_of_ten(margin);
    // Predictions that start near 0 are those of a price, a count or a duration.
    let least = if (-margin / 2.0..2.0 * margin).contains(&low) {
        0.0
    } else {
        low - margin
    };
    let range = [(least / step).floor(), ((high + margin) / step).ceil()]
        .map(|steps| (steps * step * 1e6).round() / 1e6);
    (margin > 1e-5 && range.iter().all(|end| end.abs() < 1e12)).then_some(range)
}
