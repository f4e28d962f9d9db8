//! Whether the labelled predictions are a random sample of all predictions, and which metrics they identify if not.
//!
//! [`assess`] compares labelled with unlabelled predictions by predicted class and by score. It does so within periods, so that labels
//! which lag behind drifting traffic do not look selected. It also looks for a missing class, and for labels whose delay depends on
//! their class. The tests together reject a random sample in about 1% of cases.
//!
//! No test can show that labels are random: selection that is unrelated to the prediction, the score and the time leaves no trace.

mod census;
mod contrast;
mod delay;
mod margin;
#[cfg(test)]
mod tests;

use libm::{log1p, sqrt};

use crate::normal::{Z95, upper_quantile};
use crate::registry::{BALANCED_ACCURACY, Definition, F1_MICRO, NPV, PRECISION};
use contrast::{class_difference, score_difference};
use margin::Shortfall;

pub use census::{Census, Key, probability_bin, value_bin};
pub use margin::Margin;

/// The probability that the predicted classes of a random sample look selected.
const CLASS_LEVEL: f64 = 0.004;
/// The same for its scores.
const SCORE_LEVEL: f64 = 0.006;
/// A class is missing if its absence is less likely than this.
const MISSING_LEVEL: f64 = 0.002;
/// The same for the class of most predictions, if all labels have one other class.
const MISSING_MAJORITY_LEVEL: f64 = 0.02;
/// With fewer labels of a class, the intervals of a curve's area and of balanced accuracy allow for one more, with a random score.
const SPARSE_LABELS_MAX: f64 = 300.0;
/// A significant difference of fewer standard deviations than this only widens the intervals.
const EFFECT_MIN: f64 = 0.01;
/// Unlabelled predictions up to this fraction of a metric's denominator only widen its interval.
const UNLABELLED_FRACTION_MAX: f64 = 0.02;
/// So do this many, up to a quarter of the labels.
const UNLABELLED_FEW: f64 = 5.0;
/// Labels are confined to a predicted class if at most this fraction of them is on other predictions.
const STRAY_FRACTION_MAX: f64 = 0.01;
/// A group has hardly any labels at this fraction of another's rate.
const UNLABELLED_RATE_RATIO: f64 = 0.001;
/// The most predictions that count as one, so that a shared account does not switch the tests off.
const DESIGN_EFFECT_MAX: f64 = 16.0;
/// Predictions are taken to agree with the labels by at least this κ.
const AGREEMENT_MIN: f64 = 0.2;
/// The one-sided 95% point of the normal distribution.
const Z90: f64 = 1.644_853_626_951_472_2;

/// The predictions of one predicted class or score bin.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Count {
    pub labelled: f64,
    pub unlabelled: f64,
    /// The variance of the independent noise on each of the two; 0 if they are exact.
    pub noise_variance: f64,
}

/// The predictions of one period. All periods have the same classes and bins.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Period {
    /// By predicted class; empty for a regressor.
    pub classes: Vec<Count>,
    /// By ascending bin of the score: the probability of the second of two classes, else the confidence or the predicted value.
    /// Empty without scores.
    pub scores: Vec<Count>,
    /// The number of labels of each class; empty if that is not known.
    pub labels: Vec<f64>,
    /// The number of labels that equal the prediction; 0 if that is not known, which can only widen intervals.
    pub correct: f64,
}

/// What [`assess`] reads.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Counts {
    /// Periods with about equally many predictions, oldest first. One is enough.
    pub periods: Vec<Period>,
    /// The predictions from before the first label and after the last, which have no labelled ones to be compared with.
    pub outside: Period,
    /// The variance of the noise on each of [`Period::labels`]; 0 if they are exact.
    pub label_noise_variance: f64,
    /// The factor by which dependent predictions, such as those of one person, may increase variances. It counts from 1 to 16.
    pub design_effect: f64,
}

/// How the labels differ from a random sample.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Cause {
    /// No label has this class.
    MissingClass(usize),
    /// Predictions of one class are labelled at another rate than the rest.
    PredictedClass {
        class: usize,
        rate: f64,
        other_rate: f64,
    },
    /// Labelled and unlabelled predictions have different scores.
    Score,
    /// Recent predictions have fewer labels, and of other classes.
    Delay,
}

/// The result of [`assess`]. The default identifies every metric.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Verdict {
    /// `None` if the labels pass as a random sample.
    pub cause: Option<Cause>,
    /// Whether the predictions outside the labelled periods differ from the labelled ones, so that no metric describes them.
    pub outside_differs: bool,
    /// How many standard errors of bias the counts suggest, but cannot confirm.
    bias: f64,
    total: Period,
    /// By predicted class, the labels that have yet to arrive and may be of any class.
    pending: Vec<f64>,
    /// The predicted class that has all labels, if they look like a random sample of its predictions.
    sampled_class: Option<usize>,
    /// The labels that the rarest class may lack without the tests noticing.
    shortfall: Option<Shortfall>,
}

/// Compares the labelled predictions with the unlabelled ones.
pub fn assess(counts: &Counts) -> Verdict {
    let total = Period::sum(counts.periods.iter().chain([&counts.outside]));
    let all = total.all();
    if all.labelled <= 0.0 || all.unlabelled <= 0.0 {
        return Verdict::default();
    }
    let design_effect = counts.bounded_design_effect();
    let by_class = class_difference(&counts.periods, design_effect);
    let by_score = score_difference(&counts.periods, 0..total.scores.len(), design_effect);
    // Without its periods, the comparison also finds drift. That does not explain labels on only one predicted class.
    let pooled = class_difference(std::slice::from_ref(&total), design_effect);
    let confined = total
        .confined_class()
        .filter(|_| pooled.is_significant(CLASS_LEVEL));
    let spread = sqrt(design_effect * unlabelled_fraction(&counts.periods));
    let is_large = |z: f64| z * spread >= EFFECT_MIN * sqrt(all.labelled);
    let (class_differs, score_differs) = (
        by_class.is_significant(CLASS_LEVEL),
        by_score.is_significant(SCORE_LEVEL),
    );
    // If labels are selected by class, the predictions show that only as far as they agree with the labels.
    let bias = |margin: f64| (by_class.z.max(by_score.z) + margin) * spread / total.agreement();
    let (bias_seen, bias_max) = (bias(0.0), bias(2.0));
    let delay = delay::assess(&counts.periods, design_effect, bias_max);
    let selected = confined.or((class_differs && is_large(by_class.z)).then_some(by_class.index));
    let differs = (selected.map(|class| total.cause_of(class)))
        .or((score_differs && is_large(by_score.z)).then_some(Cause::Score));
    let missing = missing_class(counts, &total, differs.is_some()).map(Cause::MissingClass);
    let is_sampled =
        |class: &usize| missing.is_none() && !delay.depends_on_class && is_sample_of(*class, counts, &total);
    let cause = missing
        .or(delay.depends_on_class.then_some(Cause::Delay))
        .or(differs);
    let pooled_scores = score_difference(std::slice::from_ref(&total), 0..total.scores.len(), design_effect);
    Verdict {
        cause,
        outside_differs: cause.is_none()
            && (pooled.is_significant(CLASS_LEVEL) || pooled_scores.is_significant(SCORE_LEVEL)),
        bias: match cause {
            None if class_differs || score_differs => bias_max,
            // A rare class with a long delay hardly shows in the ages.
            _ if delay.bias > 0.0 => delay.bias.max(bias_seen),
            None => margin::bias_of_late_majority(counts, &total).min(bias_max),
            Some(_) => 0.0,
        },
        sampled_class: confined.filter(is_sampled),
        shortfall: Shortfall::of(counts, &total, bias_max, delay.is_late).filter(|_| cause.is_none()),
        pending: delay.pending,
        total,
    }
}

/// Whether labelled and unlabelled predictions differ within `strata`, which may have different label rates. The false alarm rate of
/// [`assess`] is shared among so many `tests`.
pub fn differ_within(strata: &[Period], design_effect: f64, tests: usize) -> bool {
    let design_effect = design_effect.clamp(1.0, DESIGN_EFFECT_MAX);
    let bins = strata.first().map_or(0, |first| first.scores.len());
    class_difference(strata, design_effect).is_significant(CLASS_LEVEL / tests as f64)
        || score_difference(strata, 0..bins, design_effect).is_significant(SCORE_LEVEL / tests as f64)
}

impl Verdict {
    /// Whether the labels identify a metric. `positive` is its positive class, if it is measured on the predicted classes that were counted.
    pub fn identifies(&self, metric: &Definition, positive: Option<usize>) -> bool {
        self.margin(metric, positive).is_some()
    }

    /// How to widen the interval of a metric; `None` if the labels do not identify it.
    pub fn margin(&self, metric: &Definition, positive: Option<usize>) -> Option<Margin> {
        self.directed_margin(metric, positive, positive)
    }

    /// The same for the positive class `counted`. Overdue labels widen only upwards if they are of the class `positive`.
    pub(crate) fn directed_margin(
        &self,
        metric: &Definition,
        counted: Option<usize>,
        positive: Option<usize>,
    ) -> Option<Margin> {
        let predicted = match counted {
            Some(class) if *metric == PRECISION => Some(class),
            Some(class @ 0..=1) if *metric == NPV && self.total.classes.len() == 2 => Some(1 - class),
            _ => None,
        };
        let own = predicted.and_then(|class| self.total.classes.get(class));
        let count = own.copied().unwrap_or_else(|| self.total.all());
        let denominator = if own.is_some() || metric.is_mean() || *metric == F1_MICRO {
            count.labelled
        } else {
            self.total.rarest_class()
        };
        let unlabelled = count.unlabelled.max(0.0) + 3.0 * sqrt(count.noise_variance);
        // One rare class among many has little weight in their average.
        let typical = match self.total.classes.len() {
            classes @ 3.. if own.is_none() => denominator.max(count.labelled / classes as f64),
            _ => denominator,
        };
        let few = (UNLABELLED_FRACTION_MAX * typical).max(UNLABELLED_FEW.min(count.labelled / 4.0));
        if self.cause.is_some() && denominator > 0.0 && unlabelled <= few {
            let slack = unlabelled / denominator;
            return Some(Margin::new(1.0, slack));
        }
        let is_random = self.cause.is_none() || predicted.is_some() && predicted == self.sampled_class;
        // A few labels of a rare class tend to miss its lowest scores and its errors, and the estimated variance with them.
        let of_one_label = match *metric == BALANCED_ACCURACY {
            true => 1.0 / self.total.classes.len().max(2) as f64,
            false => f64::from(u8::from(metric.is_binned())),
        };
        let of_sparse = match self.total.rarest_label() {
            labels @ 1.0..SPARSE_LABELS_MAX => 0.5 * of_one_label / labels,
            _ => 0.0,
        };
        let pending = match predicted {
            Some(class) => self.pending.get(class).copied().unwrap_or(0.0),
            None => self.pending.iter().sum(),
        };
        let factor = ((self.bias + Z90) / Z95).max(1.0);
        let margin = Margin::new(factor, of_sparse + pending / (denominator + pending).max(1.0));
        is_random.then(|| match &self.shortfall {
            Some(shortfall) => shortfall.widen(margin, metric, positive, typical),
            None => margin,
        })
    }

    /// Whether a class, or the requests predicted as one, have no labels. No weights make up for that.
    pub fn lacks_a_group(&self) -> bool {
        let rate = self.total.all().rate();
        let is_left_out = |own: &Count| own.labelled <= 0.0 && rate * own.unlabelled > UNLABELLED_FEW;
        matches!(self.cause, Some(Cause::MissingClass(_))) || self.total.classes.iter().any(is_left_out)
    }
}

impl Cause {
    /// Whether the predictions of a class, or all others, have hardly any labels.
    pub fn is_confined(&self) -> bool {
        matches!(*self, Self::PredictedClass { rate, other_rate, .. }
            if rate.min(other_rate) <= UNLABELLED_RATE_RATIO * rate.max(other_rate))
    }

    /// The finding as a clause, with the names of the classes.
    pub fn describe(&self, classes: &[String]) -> String {
        let name = |class: &usize| classes.get(*class).map_or("", String::as_str);
        match self {
            Self::MissingClass(class) => format!("no label is '{}'", name(class)),
            Self::PredictedClass {
                class,
                rate,
                other_rate,
            } => format!(
                "{:.1}% of the predictions of '{}' have a label, but {:.1}% of the others",
                100.0 * rate,
                name(class),
                100.0 * other_rate
            ),
            Self::Score if classes.is_empty() => {
                "labelled and unlabelled requests have different predicted values".to_owned()
            }
            Self::Score => {
                "labelled and unlabelled requests have different predicted probabilities".to_owned()
            }
            Self::Delay => "the labels of some classes arrive later than those of others".to_owned(),
        }
    }
}

impl Counts {
    fn bounded_design_effect(&self) -> f64 {
        self.design_effect.clamp(1.0, DESIGN_EFFECT_MAX)
    }
}

impl Count {
    fn total(self) -> f64 {
        self.labelled + self.unlabelled
    }

    fn rate(self) -> f64 {
        (self.labelled / self.total().max(1.0)).clamp(0.0, 1.0)
    }

    fn plus(self, other: &Self) -> Self {
        Self {
            labelled: self.labelled + other.labelled,
            unlabelled: self.unlabelled + other.unlabelled,
            noise_variance: self.noise_variance + other.noise_variance,
        }
    }

    fn without(self, part: &Self) -> Self {
        Self {
            labelled: self.labelled - part.labelled,
            unlabelled: self.unlabelled - part.unlabelled,
            noise_variance: (self.noise_variance - part.noise_variance).max(0.0),
        }
    }
}

impl Period {
    fn sum<'a>(periods: impl IntoIterator<Item = &'a Self>) -> Self {
        fn add<T: Copy + Default>(sums: &mut Vec<T>, more: &[T], plus: fn(T, &T) -> T) {
            sums.resize(sums.len().max(more.len()), T::default());
            for (sum, value) in sums.iter_mut().zip(more) {
                *sum = plus(*sum, value);
            }
        }
        let mut sum = Self::default();
        for period in periods {
            add(&mut sum.classes, &period.classes, Count::plus);
            add(&mut sum.scores, &period.scores, Count::plus);
            add(&mut sum.labels, &period.labels, |sum, count| sum + count);
            sum.correct += period.correct;
        }
        sum
    }

    fn all(&self) -> Count {
        let cells = if self.classes.is_empty() {
            &self.scores
        } else {
            &self.classes
        };
        cells.iter().fold(Count::default(), Count::plus)
    }

    fn cause_of(&self, class: usize) -> Cause {
        let own = self.classes.get(class).copied().unwrap_or_default();
        let (rate, other_rate) = (own.rate(), self.all().without(&own).rate());
        Cause::PredictedClass {
            class,
            rate,
            other_rate,
        }
    }

    /// The predicted class that has nearly all labels, although it has far from all predictions.
    fn confined_class(&self) -> Option<usize> {
        let all = self.all();
        self.classes.iter().position(|own| {
            let others = all.without(own);
            let noise = 2.0 * sqrt(others.noise_variance);
            others.labelled <= STRAY_FRACTION_MAX * all.labelled + noise
                && others.labelled - noise <= STRAY_FRACTION_MAX * own.rate() * others.total()
                && own.rate() > others.rate()
        })
    }

    /// The fewest labels in a class or a predicted class that has any.
    fn rarest_class(&self) -> f64 {
        let predicted = self.classes.iter().map(|count| count.labelled);
        let counts = predicted.chain(self.labels.iter().copied());
        counts
            .filter(|count| *count > 0.0)
            .fold(self.all().labelled, f64::min)
    }

    /// The fewest labels in a class that has any; infinite if there is none.
    fn rarest_label(&self) -> f64 {
        let counts = self.labels.iter().copied().filter(|count| *count > 0.0);
        counts.fold(f64::INFINITY, f64::min)
    }

    /// Cohen's κ of predictions and labels, but at least [`AGREEMENT_MIN`]. For a regressor, 0.5 is assumed.
    fn agreement(&self) -> f64 {
        if self.classes.is_empty() {
            return 0.5;
        }
        let labelled = self.all().labelled;
        let pairs = self.classes.iter().zip(&self.labels);
        let chance = pairs
            .map(|(predicted, labels)| predicted.labelled * labels)
            .sum::<f64>()
            / labelled;
        ((self.correct - chance) / (labelled - chance).max(1.0)).clamp(AGREEMENT_MIN, 1.0)
    }
}

/// The unlabelled fraction of a label's period, averaged over the labels.
fn unlabelled_fraction(periods: &[Period]) -> f64 {
    let counts = || periods.iter().map(Period::all);
    let weighted: f64 = counts().map(|all| all.labelled * (1.0 - all.rate())).sum();
    (weighted / counts().map(|all| all.labelled).sum::<f64>().max(1.0)).clamp(0.0, 1.0)
}

/// A class without labels whose absence is implausible. Once the labels are known to be selected, labels of only one class are.
///
/// A bad model can predict a rare class far too often, so a class with the fraction q of the predictions is only taken to have
/// the fraction q³ of the requests, unless q is above a half.
fn missing_class(counts: &Counts, total: &Period, is_selected: bool) -> Option<usize> {
    let all = total.all();
    let noise = 2.0 * sqrt(counts.label_noise_variance);
    let has_one_class = total.labels.iter().filter(|count| **count > noise).count() == 1;
    let absent =
        (total.labels.iter().zip(&total.classes).enumerate()).filter(|(_, (count, _))| **count <= noise);
    let (class, (_, predicted)) =
        absent.max_by(|(_, (_, one)), (_, (_, other))| one.total().total_cmp(&other.total()))?;
    let fraction = (predicted.total() / all.total()).clamp(0.0, 1.0);
    let (prevalence, level) = match fraction > 0.5 && has_one_class {
        true => (fraction, MISSING_MAJORITY_LEVEL),
        false => (fraction * fraction * fraction, MISSING_LEVEL),
    };
    let independent = all.labelled / counts.bounded_design_effect();
    let is_implausible = independent * log1p(-prevalence) < libm::log(level)
        && all.labelled * prevalence > noise + upper_quantile(level) * sqrt(counts.label_noise_variance);
    (is_implausible || is_selected && has_one_class).then_some(class)
}

/// Whether the labelled predictions of a class have the scores of its unlabelled ones.
fn is_sample_of(class: usize, counts: &Counts, total: &Period) -> bool {
    let bins = total.scores.len();
    // Only with two classes does a bin belong to one of them. The bin that holds the threshold is left out.
    let [first, second] = total.classes.as_slice() else {
        return bins == 0;
    };
    let within = |limit: f64, cells: &mut dyn Iterator<Item = &Count>| {
        let sums = cells.scan(0.0, |sum, count| {
            *sum += count.total();
            Some(*sum)
        });
        sums.take_while(|sum| *sum <= limit).count()
    };
    let range = match class {
        0 => 0..within(first.total(), &mut total.scores.iter()),
        _ => bins - within(second.total(), &mut total.scores.iter().rev())..bins,
    };
    !score_difference(std::slice::from_ref(total), range, counts.bounded_design_effect())
        .is_significant(SCORE_LEVEL)
}
