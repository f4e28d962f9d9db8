//! Widens the confidence intervals of an evaluation on partly labelled data, and revises the ranks that follow from them.

use fieldmark_fl::normal::Z95;
use fieldmark_fl::rank::simultaneous_deviations;
use fieldmark_fl::registry::{ACCURACY, MAE};
use fieldmark_fl::selection::Verdict;
use fieldmark_fl::widening::{WIDENED, Widening};
use fieldmark_results::sites::{AcrossSites, SiteAnalysis, SiteEstimate};
use fieldmark_results::{Compared, Evaluated, LocalScores};

#[cfg(test)]
mod tests;

/// The lower and the upper bound of an interval.
type Bounds = (f64, f64);

/// The label checks of the sources of an evaluation, such as the versions of a served model. The default widens nothing.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct LabelMargins {
    /// Each with its relative number of labelled records.
    verdicts: Vec<(Verdict, usize)>,
}

impl LabelMargins {
    /// The check of a file that has all records.
    #[must_use]
    pub fn of(verdict: Verdict) -> Self {
        Self {
            verdicts: vec![(verdict, 1)],
        }
    }

    /// Adds the check of a source. Its margin counts in proportion to its labelled records.
    pub fn add(&mut self, verdict: Verdict, records: usize) {
        self.verdicts.push((verdict, records));
    }

    /// Adds the sources of another.
    pub fn merge(&mut self, other: Self) {
        self.verdicts.extend(other.verdicts);
    }

    /// Widens all intervals, with a note if any has changed.
    pub fn apply(&self, found: &mut Evaluated) {
        if self.verdicts.is_empty() {
            return;
        }
        let before = found.clone();
        found.models.iter_mut().for_each(|model| self.widen_model(model));
        for metric in found.scoring.iter_mut().flat_map(|scoring| &mut scoring.metrics) {
            self.widen_pairs(&metric.name, &found.models, &mut metric.comparisons);
        }
        let metric = compared_metric(found);
        self.widen_pairs(&metric, &found.models, &mut found.comparisons);
        if found.comparisons != before.comparisons {
            widen_ranks(found);
        }
        if let Some((sites, metric)) = found.sites.as_mut().zip(found.site_metric.as_deref()) {
            self.widen_sites(metric, sites);
        }
        // Undefined errors are NaN, so whole models cannot be compared.
        let is_same = |(one, other): (&LocalScores, &LocalScores)| {
            one.overall == other.overall && one.metrics == other.metrics
        };
        if !found.models.iter().zip(&before.models).all(is_same) {
            found.notes.push(WIDENED.to_owned());
        }
    }

    /// Moves each bound by the mean of what the sources add to it.
    fn widened(&self, metric: &str, (low, high): Bounds, widen: impl Fn(Widening) -> Bounds) -> Bounds {
        let all: usize = self.verdicts.iter().map(|(_, records)| records).sum();
        let mut bounds = (low, high);
        for (verdict, records) in &self.verdicts {
            // The predictions that were counted need not be this model's, so no class has a margin of its own.
            if let Some(widening) = Widening::named(verdict, metric, None).filter(Widening::widens) {
                let (lower, higher) = widen(widening);
                let share = *records as f64 / all.max(1) as f64;
                bounds.0 += share * (lower - low);
                bounds.1 += share * (higher - high);
            }
        }
        bounds
    }

    fn bounds(&self, metric: &str, value: f64, bounds: Bounds) -> Bounds {
        self.widened(metric, bounds, |widening| widening.bounds(value, bounds))
    }

    fn difference(&self, metric: &str, level: f64, difference: f64, bounds: Bounds) -> Bounds {
        self.widened(metric, bounds, |widening| {
            widening.difference(level, difference, bounds)
        })
    }

    fn widen_model(&self, model: &mut LocalScores) {
        for (metric, own) in &mut model.metrics {
            (own.lo, own.hi) = self.bounds(metric, own.value, (own.lo, own.hi));
        }
        model.findings.retain_mut(|own| {
            (own.lo, own.hi) = self.bounds(&own.metric, own.value, (own.lo, own.hi));
            !(own.lo..=own.hi).contains(&own.overall)
        });
        let Some(overall) = &mut model.overall else { return };
        (overall.lo, overall.hi) = self.bounds(&overall.metric, overall.value, (overall.lo, overall.hi));
        if let Some(own) = &mut model.per_person {
            (own.lo, own.hi) = self.bounds(&overall.metric, own.value, (own.lo, own.hi));
        }
    }

    fn widen_pairs(&self, metric: &str, models: &[LocalScores], pairs: &mut [Compared]) {
        for pair in pairs {
            let worse = usize::try_from(pair.worse).ok().and_then(|at| models.get(at));
            let level = worse.and_then(|model| {
                let own = model.metrics.get(metric).map(|own| own.value);
                own.or(model.mean_absolute_error).or(model.score)
            });
            let level = level.unwrap_or_default();
            let bounds = self.difference(metric, level, pair.difference, (pair.lo, pair.hi));
            // That number follows from the sampling error alone.
            pair.records_needed = pair.records_needed.filter(|_| bounds == (pair.lo, pair.hi));
            (pair.lo, pair.hi) = bounds;
        }
    }

    fn widen_sites(&self, metric: &str, sites: &mut SiteAnalysis) {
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
    }
}

fn at_sites(plot: &mut AcrossSites) -> impl Iterator<Item = &mut SiteEstimate> {
    plot.sites.iter_mut().flatten().map(|site| &mut site.estimate)
}

fn excludes_zero(estimate: &SiteEstimate) -> bool {
    estimate.lo > 0.0 || estimate.hi < 0.0
}

/// The metric of [`Evaluated::comparisons`].
fn compared_metric(found: &Evaluated) -> String {
    let is_regression = found
        .models
        .iter()
        .any(|model| model.mean_absolute_error.is_some());
    let default = if is_regression { MAE.name } else { ACCURACY.name };
    let requested = found
        .scoring
        .as_ref()
        .and_then(|scoring| scoring.ranked_by.as_deref());
    requested.unwrap_or(default).to_owned()
}

/// Extends each rank set to the ranks that the comparisons allow at simultaneous 95% confidence.
fn widen_ranks(found: &mut Evaluated) {
    let count = found.models.len() as u64;
    let scale = simultaneous_deviations(u16::try_from(count).unwrap_or(u16::MAX)) / Z95;
    let is_significant = |pair: &&Compared| pair.difference > scale * (pair.difference - pair.lo);
    for (at, model) in (0_u64..).zip(&mut found.models) {
        let significant = found.comparisons.iter().filter(is_significant);
        let losses = significant.clone().filter(|pair| pair.worse == at).count() as u64;
        let wins = significant.filter(|pair| pair.better == at).count() as u64;
        let [best, worst] = model.ranks;
        model.ranks = [best.min(1 + losses), worst.max(count.saturating_sub(wins))];
    }
}
