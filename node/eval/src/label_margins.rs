//! What a label check allows: every value and comparison of a local result passes through here, and is hidden or widened.

use fieldmark_fl::normal::Z95;
use fieldmark_fl::paired::{Difference, Estimate};
use fieldmark_fl::rank::simultaneous_deviations;
use fieldmark_fl::registry::RECALL;
use fieldmark_fl::selection::Verdict;
use fieldmark_fl::widening::Widening;
use fieldmark_results::sites::{AcrossSites, SiteAnalysis, SiteEstimate};
use fieldmark_results::{Compared, MetricValue};

/// The lower and the upper bound of an interval.
type Bounds = (f64, f64);

/// The label checks of the sources of a result, such as the versions of a served model. The default hides and widens nothing.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct LabelMargins {
    sources: Vec<Source>,
    /// Why metrics are hidden, with the fix. By default, it is the cause that a check found.
    pub reason: Option<String>,
    /// The positive class, if the checks counted the very predictions that are scored. Labels on a random sample of one predicted
    /// class then identify its precision.
    pub positive: Option<String>,
    /// If set, every metric but these is hidden, whatever the checks found.
    pub only: Option<Vec<&'static str>>,
}

#[derive(Debug, Clone, PartialEq)]
struct Source {
    verdict: Verdict,
    records: usize,
    classes: Vec<String>,
}

impl LabelMargins {
    /// Adds the check of a source with these classes. Its margin counts in proportion to its labelled records.
    pub fn add(&mut self, verdict: Verdict, records: usize, classes: &[String]) {
        self.sources.push(Source {
            verdict,
            records,
            classes: classes.to_vec(),
        });
    }

    /// Whether the labels identify the metric of this name.
    #[must_use]
    pub fn identifies(&self, metric: &str) -> bool {
        self.only.as_ref().is_none_or(|only| only.contains(&metric))
            && self
                .sources
                .iter()
                .all(|source| self.widening(source, metric).is_some())
    }

    /// A value with its widened interval; `None` if the labels do not identify the metric.
    #[must_use]
    pub fn value(&self, metric: &str, MetricValue { value, lo, hi }: MetricValue) -> Option<MetricValue> {
        let (lo, hi) = self.bounds(metric, value, (lo, hi));
        self.identifies(metric).then_some(MetricValue { value, lo, hi })
    }

    /// The same for an estimate that may be undefined.
    pub(crate) fn estimate(&self, metric: &str, estimate: Option<Estimate>) -> Option<MetricValue> {
        let Estimate {
            value,
            low: lo,
            high: hi,
        } = estimate?;
        self.value(metric, MetricValue { value, lo, hi })
            .filter(|_| (value + lo + hi).is_finite())
    }

    pub(crate) fn widens(&self, metric: &str) -> bool {
        let mut margins = self
            .sources
            .iter()
            .filter_map(|source| self.widening(source, metric));
        margins.any(|margin| margin.widens())
    }

    pub(crate) fn describe(&self) -> String {
        let cause = |source: &Source| Some(source.verdict.cause?.describe(&source.classes));
        self.reason.clone().unwrap_or_else(|| {
            let cause = self.sources.iter().find_map(cause).unwrap_or_default();
            format!("the labels are not a random sample: {cause}")
        })
    }

    /// Every pair of the models that have a value, the better one first. `difference` takes two models and the width of the interval
    /// in standard deviations.
    pub(crate) fn comparisons(
        &self,
        metric: &str,
        values: &[Option<f64>],
        difference: impl Fn(usize, usize, f64) -> Option<Difference>,
    ) -> Vec<Compared> {
        let models = values.len();
        let simultaneous = simultaneous_deviations(u16::try_from(models).unwrap_or(u16::MAX));
        let compare = |(first, second)| {
            let (better, worse) = match difference(first, second, Z95)?.estimate.value < 0.0 {
                true => (second, first),
                false => (first, second),
            };
            let level = values.get(better)?.and(*values.get(worse)?)?;
            let widened = |own: Estimate| self.difference(metric, level, own.value, (own.low, own.high));
            let alone = difference(better, worse, Z95)?;
            let (lo, hi) = widened(alone.estimate);
            // That number follows from the sampling error alone.
            let needed = alone.records_needed.filter(|_| !self.widens(metric));
            Some(Compared {
                better: better as u64,
                worse: worse as u64,
                difference: alone.estimate.value,
                lo,
                hi,
                simultaneous: widened(difference(better, worse, simultaneous)?.estimate).into(),
                records_needed: needed.map(|needed| fieldmark_fl::cast::to_u64(needed.ceil())),
            })
        };
        let pairs = (0..models).flat_map(|first| (first + 1..models).map(move |second| (first, second)));
        pairs
            .filter(|_| self.identifies(metric))
            .filter_map(compare)
            .collect()
    }

    fn widening(&self, source: &Source, metric: &str) -> Option<Widening> {
        let Source { verdict, classes, .. } = source;
        let positive = classes
            .iter()
            .position(|class| Some(class) == self.positive.as_ref());
        // Selection that leaves out only a few rows widens by all of them, whichever predictions are scored.
        let lacks_few = verdict.cause.is_some() && verdict.identifies(&RECALL, None);
        Widening::named(verdict, metric, positive.filter(|_| !lacks_few))
    }

    /// Moves each bound by the mean of what the sources add to it.
    fn widened(&self, metric: &str, (low, high): Bounds, widen: impl Fn(Widening) -> Bounds) -> Bounds {
        let all: usize = self.sources.iter().map(|source| source.records).sum();
        let mut bounds = (low, high);
        for source in &self.sources {
            if let Some(widening) = self.widening(source, metric).filter(Widening::widens) {
                let (lower, higher) = widen(widening);
                let share = source.records as f64 / all.max(1) as f64;
                bounds.0 += share * (lower - low);
                bounds.1 += share * (higher - high);
            }
        }
        bounds
    }

    fn bounds(&self, metric: &str, value: f64, bounds: Bounds) -> Bounds {
        self.widened(metric, bounds, |widening| widening.bounds(value, bounds))
    }

    pub(crate) fn difference(&self, metric: &str, level: f64, difference: f64, bounds: Bounds) -> Bounds {
        self.widened(metric, bounds, |widening| {
            widening.difference(level, difference, bounds)
        })
    }

    pub(crate) fn sites(&self, metric: &str, mut sites: SiteAnalysis) -> SiteAnalysis {
        let best = sites.scores.first().and_then(|best| best.mean);
        let level = best.map_or(0.0, |mean| mean.value);
        let score =
            |own: &mut SiteEstimate| (own.lo, own.hi) = self.bounds(metric, own.value, (own.lo, own.hi));
        // Returns whether the difference is no longer significant.
        let difference = |own: &mut SiteEstimate| {
            let was_significant = excludes_zero(own);
            (own.lo, own.hi) = self.difference(metric, level, own.value, (own.lo, own.hi));
            was_significant && !excludes_zero(own)
        };
        for plot in &mut sites.scores {
            at_sites(plot).for_each(score);
            plot.mean.iter_mut().for_each(score);
        }
        for plot in &mut sites.differences {
            at_sites(plot).for_each(|own| _ = difference(own));
            if plot.mean.as_mut().is_some_and(difference) {
                sites.winner = None;
            }
        }
        sites.winner_survives &= sites.winner.is_some();
        for row in &mut sites.sites {
            if sites.differences.is_empty() {
                row.mean_without.iter_mut().for_each(score);
            } else if row.mean_without.as_mut().is_some_and(difference) {
                row.significant_without = false;
                sites.winner_survives = false;
            }
        }
        sites
    }
}

fn at_sites(plot: &mut AcrossSites) -> impl Iterator<Item = &mut SiteEstimate> {
    plot.sites.iter_mut().flatten().map(|site| &mut site.estimate)
}

fn excludes_zero(estimate: &SiteEstimate) -> bool {
    estimate.lo > 0.0 || estimate.hi < 0.0
}

#[cfg(test)]
mod tests {
    use fieldmark_fl::selection::{Census, Key, assess};

    use super::*;

    #[test]
    fn a_source_widens_in_proportion_to_its_records() {
        let mut census = Census::new(2);
        for (class, all, labelled) in [(0, 190, 190), (1, 15, 10)] {
            census.add_predictions(0, Key::Predicted(class), all);
            census.add_labelled(0, Key::Predicted(class), labelled);
            census.add_labelled(0, Key::Label(class), labelled);
        }
        let mut margins = LabelMargins::default();
        margins.add(Verdict::default(), 160, &[]);
        assert_eq!(margins.bounds("accuracy", 0.9, (0.85, 0.93)), (0.85, 0.93));
        margins.add(assess(&census.counts()), 40, &[]);
        let (low, _) = margins.bounds("accuracy", 0.9, (0.85, 0.93));
        assert!((0.85 - low - 0.2 * 5.0 / 200.0).abs() < 1e-9);
    }
}
