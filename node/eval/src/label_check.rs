//! Whether the labelled rows of a partly labelled file are a random sample of it, judged by the predictions for all rows.
//!
//! The most accurate model gets the test that traffic gets ([`assess`]), because its predictions show selection by class best. The
//! other models and their disagreement share one more such test, and so do the sites. Weights excuse a difference only if they remove it.

use std::collections::BTreeMap;

use fieldmark_fl::normal::upper_quantile;
use fieldmark_fl::registry::RECALL;
use fieldmark_fl::selection::{Cause, Count, Counts, Period, Verdict, assess, differ_within, value_bin};
use fieldmark_protocol::task::SITES_MAX;
use fieldmark_results::{AnalysisWarning, Sample};

use crate::scores::entry;
use crate::{Label, LabelMargins, RecordInfo, RowPrediction};

/// The probability that correct inverse label rates are rejected.
const WEIGHTS_LEVEL: f64 = 0.005;
/// An inverse label rate is at least 1. Scaled to the rows of the file, smaller weights than this are something else.
const INVERSE_RATE_MIN: f64 = 0.5;
/// Up to this fraction of the unlabelled rows may lack predictions without a warning.
const UNPREDICTED_MAX: f64 = 0.05;
/// The most rows of a person that count as one, as in [`assess`].
const DESIGN_EFFECT_MAX: f64 = 16.0;

/// The predictions for labelled and unlabelled rows. Each list has a census for each model, and then one of their disagreement.
#[derive(Debug)]
pub(crate) struct LabelCheck {
    pooled: Vec<Census>,
    sites: BTreeMap<String, Vec<Census>>,
    /// The site and the weight of the current record.
    site: String,
    weight: f64,
    /// The first positive weight of a labelled row, which is the unit of the others, and the smallest.
    unit: Option<f64>,
    weight_min: f64,
    all: Cell,
    /// The unlabelled rows for which no model has a prediction.
    unpredicted: f64,
}

/// What the labels allow over all rows, and within sites.
#[derive(Debug, Default)]
pub(crate) struct Allowed {
    pub(crate) pooled: LabelMargins,
    pub(crate) within_sites: LabelMargins,
}

/// Rows by one model's predicted class, by the bin of its score, and by label.
#[derive(Debug, Clone, Default)]
struct Census {
    classes: Vec<Cell>,
    scores: BTreeMap<i16, Cell>,
    labels: Vec<f64>,
    correct: f64,
    /// The number of wrong classes, or the sum of the absolute errors.
    error: f64,
    /// The highest bin of a score, with the class that was predicted there.
    highest: Option<(i16, u16)>,
}

#[derive(Debug, Clone, Copy, Default)]
struct Cell {
    count: Count,
    /// The sum of the weights of the labelled rows, and of their squares.
    weight: f64,
    squares: f64,
}

/// A test of one census, with the names of its classes.
#[derive(Debug, Clone, Default)]
struct Outcome {
    verdict: Verdict,
    classes: Vec<String>,
    /// What differs, as a clause.
    cause: Option<String>,
}

/// A finished count, with the names that its findings use.
pub(crate) struct Assessment<'a> {
    pub(crate) check: &'a LabelCheck,
    pub(crate) models: &'a [String],
    pub(crate) classes: &'a [String],
    pub(crate) positive: Option<&'a String>,
    /// The mean number of labelled rows of a labelled row's person.
    pub(crate) design_effect: f64,
}

impl LabelCheck {
    pub(crate) fn new(models: usize) -> Self {
        Self {
            pooled: vec![Census::default(); models + usize::from(models > 1)],
            sites: BTreeMap::new(),
            site: String::new(),
            weight: 1.0,
            unit: None,
            weight_min: f64::INFINITY,
            all: Cell::default(),
            unpredicted: 0.0,
        }
    }

    pub(crate) fn begin(&mut self, record: RecordInfo<'_>) {
        self.weight = record.weight.unwrap_or(1.0);
        record.site.unwrap_or_default().clone_into(&mut self.site);
        // Sites without any label do not count towards the limit on sites.
        if record.site.is_some()
            && !self.sites.contains_key(&self.site)
            && self.sites.len() < 8 * SITES_MAX as usize
        {
            self.sites
                .insert(self.site.clone(), vec![Census::default(); self.pooled.len()]);
        }
    }

    pub(crate) fn add(&mut self, label: Option<Label>, predictions: &[RowPrediction]) {
        if label.is_some() && self.weight > 0.0 {
            self.weight /= *self.unit.get_or_insert(self.weight);
            self.weight_min = self.weight_min.min(self.weight);
        }
        if label.is_none() && predictions.iter().all(|own| *own == RowPrediction::Other) {
            self.unpredicted += 1.0;
            return;
        }
        self.all.add(label.map(|_| self.weight));
        let predictions = predictions.iter().copied().chain([disagreement(predictions)]);
        for censuses in [&mut self.pooled]
            .into_iter()
            .chain(self.sites.get_mut(&self.site))
        {
            for (census, prediction) in censuses.iter_mut().zip(predictions.clone()) {
                census.add(prediction, label, self.weight);
            }
        }
    }

    pub(crate) fn unlabelled(&self) -> u64 {
        fieldmark_fl::cast::to_u64(self.all.count.unlabelled)
    }
}

impl Assessment<'_> {
    pub(crate) fn finish(&self, sample: &mut Sample) -> Allowed {
        if self.check.unpredicted > UNPREDICTED_MAX * self.check.all.count.unlabelled {
            sample.warn(AnalysisWarning::UncheckedLabels);
        }
        let pooled = self.pooled();
        if let Some(column) = sample
            .weight_column
            .clone()
            .filter(|_| pooled.hides() && !pooled.verdict.lacks_a_group())
        {
            if !self.do_weights_balance() {
                let advice = format!(
                    " The weights in '{column}' do not make up for that; they must be the inverse label rates."
                );
                return self.allowed(pooled, &advice);
            }
            let all = self.check.all;
            if self.check.weight_min * all.rows() / all.weight < INVERSE_RATE_MIN {
                sample.warn(AnalysisWarning::UnconfirmedWeights {
                    column,
                    cause: pooled.cause.unwrap_or_default(),
                });
            }
            return Allowed::default();
        }
        if self.check.sites.len() < 2 {
            let advice = " If the rows were sampled at known rates, pass the inverse rates with --weight.";
            let advice = if pooled.verdict.lacks_a_group() {
                ""
            } else {
                advice
            };
            return self.allowed(pooled, advice);
        }
        if let Some(selective) = self.selective_site() {
            return self.allowed(selective, "");
        }
        if !self.do_sites_explain(&pooled) {
            return self.allowed(pooled, "");
        }
        sample.warn(AnalysisWarning::UnevenLabelRates);
        let is_hidden = pooled.hides();
        let allowed = self.allowed(pooled, "");
        match is_hidden {
            true => Allowed {
                within_sites: LabelMargins::default(),
                ..allowed
            },
            false => allowed,
        }
    }

    /// The outcome for the most accurate model, unless another census shows more.
    fn pooled(&self) -> Outcome {
        let censuses = &self.check.pooled;
        let models = censuses.iter().take(self.models.len()).enumerate();
        let best = models.min_by(|one, other| one.1.error.total_cmp(&other.1.error));
        let best = best.map_or(0, |(at, _)| at);
        let first = self.outcome(best, self.period(best, censuses));
        let others = (0..censuses.len()).filter(|at| *at != best && !first.hides());
        let find = |tests| {
            others
                .clone()
                .find_map(|at| self.further_outcome(at, censuses, tests))
        };
        // Selection by one census shows weakly in the others, so an overwhelming difference names the cause.
        find(1 << 30)
            .or_else(|| find(censuses.len() - 1))
            .unwrap_or(first)
    }

    fn selective_site(&self) -> Option<Outcome> {
        let tests = self.check.sites.len() * self.check.pooled.len();
        self.check.sites.iter().find_map(|(site, censuses)| {
            let outcome = (0..censuses.len()).find_map(|at| self.further_outcome(at, censuses, tests))?;
            let cause = outcome.cause.map(|cause| format!("at site '{site}', {cause}"));
            Some(Outcome { cause, ..outcome })
        })
    }

    /// Whether sites have different label rates, and labelled rows resemble the others within them.
    fn do_sites_explain(&self, pooled: &Outcome) -> bool {
        let sites = || self.check.sites.values();
        let rates = Period {
            classes: sites()
                .filter_map(|censuses| Some(censuses.first()?.total()))
                .collect(),
            ..Period::default()
        };
        let tests = self.check.pooled.len();
        let differs = |at: usize| {
            let strata = Vec::from_iter(sites().map(|censuses| self.period(at, censuses)));
            differ_within(&strata, self.design_effect, tests)
        };
        differ_within(&[rates], self.design_effect, 1)
            && !pooled.verdict.lacks_a_group()
            && !(0..tests).any(differs)
    }

    /// Whether the weighted labelled rows have the predicted classes and the ranks of the scores of all rows.
    fn do_weights_balance(&self) -> bool {
        let mut statistics = Vec::new();
        for census in &self.check.pooled {
            for class in 0..census.classes.len() {
                let cells = census.classes.iter().enumerate();
                statistics.push(imbalance(cells.map(|(at, cell)| (cell, f64::from(at == class)))));
            }
            let ranks = census.scores.values().scan(0.0, |below, cell| {
                *below += cell.rows() / self.check.all.rows();
                Some((cell, *below - cell.rows() / self.check.all.rows() / 2.0))
            });
            let shapes: [fn(f64) -> f64; 4] = [
                |rank| rank,
                |rank| (rank - 0.5).abs(),
                |rank| f64::from(rank < 0.05),
                |rank| f64::from(rank > 0.95),
            ];
            statistics
                .extend(shapes.map(|shape| imbalance(ranks.clone().map(|(cell, rank)| (cell, shape(rank))))));
        }
        let limit = upper_quantile(WEIGHTS_LEVEL / 2.0 / statistics.len() as f64)
            * self.design_effect.min(DESIGN_EFFECT_MAX).sqrt();
        let all = self.check.all;
        let are_equal = all.squares / all.weight < self.check.weight_min * (1.0 + 1e-9);
        !are_equal && statistics.iter().all(|z| *z < limit)
    }

    /// The outcome of one of so many further `tests`, if it hides metrics. A missing class is left to the first test.
    fn further_outcome(&self, at: usize, censuses: &[Census], tests: usize) -> Option<Outcome> {
        let period = Period {
            labels: Vec::new(),
            ..self.period(at, censuses)
        };
        differ_within(std::slice::from_ref(&period), self.design_effect, tests)
            .then(|| self.outcome(at, period))
            .filter(Outcome::hides)
    }

    fn outcome(&self, at: usize, period: Period) -> Outcome {
        let verdict = assess(&Counts {
            periods: vec![period],
            design_effect: self.design_effect,
            ..Counts::default()
        });
        let classes = Vec::from_iter(
            self.order(at)
                .into_iter()
                .filter_map(|code| self.classes.get(code).cloned()),
        );
        let cause = verdict.cause.map(|cause| match (self.models.get(at), cause) {
            (None, _) => "whether a row has a label depends on whether the models agree on it".to_owned(),
            (Some(model), Cause::Score) => {
                format!("labelled and unlabelled rows get different scores from {model}")
            }
            (Some(model), Cause::PredictedClass { .. }) if self.models.len() > 1 => {
                format!("for {model}, {}", cause.describe(&classes))
            }
            _ => cause.describe(&classes),
        });
        Outcome {
            verdict,
            classes,
            cause,
        }
    }

    /// The class codes of a census. Of two classes, [`assess`] needs the second to be the one whose probability is binned.
    fn order(&self, at: usize) -> Vec<usize> {
        match (
            self.classes.len(),
            self.check.pooled.get(at).and_then(|census| census.highest),
        ) {
            (2, Some((_, 0))) => vec![1, 0],
            (1.., _) if at == self.models.len() => vec![0, 1],
            (classes, _) => (0..classes).collect(),
        }
    }

    /// One of the censuses, with the classes and bins that it has over all sites.
    fn period(&self, at: usize, censuses: &[Census]) -> Period {
        let Some((own, pooled)) = censuses.get(at).zip(self.check.pooled.get(at)) else {
            return Period::default();
        };
        let count = |cell: Option<&Cell>| cell.map(|cell| cell.count).unwrap_or_default();
        let order = self.order(at);
        Period {
            classes: order.iter().map(|code| count(own.classes.get(*code))).collect(),
            scores: pooled
                .scores
                .keys()
                .map(|bin| count(own.scores.get(bin)))
                .collect(),
            labels: order
                .iter()
                .map(|code| own.labels.get(*code).copied().unwrap_or(0.0))
                .collect(),
            correct: own.correct,
        }
    }

    fn allowed(&self, outcome: Outcome, advice: &str) -> Allowed {
        let mut margins = LabelMargins::default();
        // Labels that follow one model's predictions, or one site's, identify nothing of another's.
        if outcome.hides() && self.models.len() == 1 && self.check.sites.len() < 2 {
            margins.positive = self.positive.cloned();
        }
        margins.add(outcome.verdict, 1, &outcome.classes);
        let default = match self.classes {
            [] => "",
            _ => " If an empty label means a class, fill it in.",
        };
        margins.reason = outcome.cause.map(|cause| {
            format!(
                "the labelled rows are not a random sample, so their metrics would be biased: {cause}.{default}{advice} \
                 To score only the labelled rows, remove the others"
            )
        });
        Allowed::everywhere(margins)
    }
}

impl Allowed {
    pub(crate) fn everywhere(pooled: LabelMargins) -> Self {
        Self {
            within_sites: pooled.clone(),
            pooled,
        }
    }
}

impl Outcome {
    /// No metric has a smaller denominator than recall.
    fn hides(&self) -> bool {
        !self.verdict.identifies(&RECALL, None)
    }
}

impl Census {
    fn add(&mut self, prediction: RowPrediction, label: Option<Label>, weight: f64) {
        let weight = label.map(|_| weight);
        let bin = match prediction {
            RowPrediction::Class { code, bin } => {
                entry(&mut self.classes, code).add(weight);
                self.highest = self.highest.max(bin.map(|bin| (bin, code)));
                bin
            }
            RowPrediction::Value(value) => Some(value_bin(value)),
            RowPrediction::Other => None,
        };
        bin.into_iter()
            .for_each(|bin| self.scores.entry(bin).or_default().add(weight));
        match (prediction, label) {
            (RowPrediction::Class { code, .. }, Some(Label::Class(label))) => {
                *entry(&mut self.labels, label) += 1.0;
                self.correct += f64::from(code == label);
                self.error += f64::from(code != label);
            }
            (RowPrediction::Value(value), Some(Label::Value(label))) => self.error += (value - label).abs(),
            _ => self.error += f64::from(label.is_some()),
        }
    }

    fn total(&self) -> Count {
        let cells = self
            .classes
            .iter()
            .chain(self.scores.values().filter(|_| self.classes.is_empty()));
        Count {
            labelled: cells.clone().map(|cell| cell.count.labelled).sum(),
            unlabelled: cells.map(|cell| cell.count.unlabelled).sum(),
            noise_variance: 0.0,
        }
    }
}

impl Cell {
    /// Only a labelled row has a weight.
    fn add(&mut self, weight: Option<f64>) {
        let Some(weight) = weight else {
            self.count.unlabelled += 1.0;
            return;
        };
        self.count.labelled += 1.0;
        self.weight += weight;
        self.squares += weight * weight;
    }

    fn rows(&self) -> f64 {
        self.count.labelled + self.count.unlabelled
    }
}

/// Whether classifiers disagree, as the class 1, or the range of the predicted numbers.
fn disagreement(predictions: &[RowPrediction]) -> RowPrediction {
    let numbers = predictions.iter().filter_map(|prediction| match *prediction {
        RowPrediction::Class { code, .. } => Some(f64::from(code)),
        RowPrediction::Value(value) => Some(value),
        RowPrediction::Other => None,
    });
    let range = numbers.clone().fold(f64::MIN, f64::max) - numbers.fold(f64::MAX, f64::min);
    match predictions
        .first()
        .filter(|_| !predictions.contains(&RowPrediction::Other))
    {
        Some(RowPrediction::Class { .. }) => RowPrediction::Class {
            code: u16::from(range > 0.0),
            bin: None,
        },
        Some(RowPrediction::Value(_)) => RowPrediction::Value(range),
        _ => RowPrediction::Other,
    }
}

/// How many standard errors the weighted mean of a value over the labelled rows is from its mean over all rows.
///
/// A cell's variance is that of the rows which it should have at its weights, so that one with too few labels does not look precise.
fn imbalance<'c>(cells: impl Iterator<Item = (&'c Cell, f64)> + Clone) -> f64 {
    let sum =
        |of: &dyn Fn(&Cell, f64) -> f64| cells.clone().map(|(cell, value)| of(cell, value)).sum::<f64>();
    let rows = sum(&|cell, _| cell.rows());
    let weight = sum(&|cell, _| cell.weight);
    let mean = sum(&|cell, value| cell.rows() * value) / rows;
    let typical = sum(&|cell, _| cell.squares) / weight;
    let variance = sum(&|cell, value| {
        let own = if cell.weight > 0.0 {
            cell.squares / cell.weight
        } else {
            typical
        };
        // Rows that are certain to have a label add no variance.
        let unlabelled_fraction = (1.0 - weight / rows / own).max(0.01);
        cell.squares.max(own * weight * cell.rows() / rows) * unlabelled_fraction * (value - mean).powi(2)
    });
    match variance > 1e-12 {
        true => sum(&|cell, value| cell.weight * (value - mean)).abs() / variance.sqrt(),
        false => 0.0,
    }
}
