//! Turns one model's tests into its findings, in their order and each told once, and into the description of what was tested.

use fieldmark_fl::interval::Micro;
use fieldmark_fl::normal::Z95;
use fieldmark_fl::registry::MAE;
use fieldmark_protocol::task::ConditionFamily;
use fieldmark_results::{ConditionsTested, ErrorDirection, Finding, MetricValue, ScoredCondition};

use super::reservoir::{Partition, RowSet};
use super::search::{CLASS_ALPHA, Search, Segment, Weakness, merged, threshold};
use super::tally::{Population, Tally};
use super::{ByCondition, ModelFindings, Totals};
use crate::LabelMargins;

/// A detectable drop is one on this fraction of the records,
const DETECTABLE_SHARE: f64 = 0.1;
/// that is expected to pass the threshold by so many standard deviations, and is then found about 80% of the time.
const DETECTABLE_MARGIN: f64 = 1.1;

/// A finding with what decides its place.
struct Ranked {
    finding: Finding,
    excess: f64,
    rows: RowSet,
}

/// The result of one model so far.
pub(super) struct Report<'r> {
    data: &'r ByCondition,
    search: &'r Search<'r>,
    /// The search in a regressor's large errors.
    large: Option<&'r Search<'r>>,
    margins: &'r LabelMargins,
    /// The code of the positive class, if the labels have two classes.
    positive: Option<usize>,
    tested: ConditionsTested,
    /// The number of conditions with enough records for a test.
    scored: usize,
    found: Vec<Ranked>,
}

impl<'r> Report<'r> {
    pub(super) fn new(
        data: &'r ByCondition,
        search: &'r Search<'r>,
        large: Option<&'r Search<'r>>,
        margins: &'r LabelMargins,
        totals: &Totals,
    ) -> Self {
        let mut tested = ConditionsTested {
            metric: data.plan.score.clone(),
            overall: rounded(1.0 - totals.all.sum.mean()),
            in_target_units: data.is_regression,
            untested_columns: data.plan.untested.clone(),
            untested_count: data.plan.untested.len(),
            ..ConditionsTested::default()
        };
        if data.is_regression {
            "mean absolute error".clone_into(&mut tested.metric);
            tested.overall = totals.all.sum.mean();
        }
        let classes = data.plan.classes.iter().enumerate().zip(&totals.by_class);
        let classes =
            Vec::from_iter(classes.filter_map(|(class, own)| (own.sum.weight > 0.0).then_some(class)));
        let positive = classes
            .iter()
            .max_by_key(|(_, name)| (data.positive.as_ref() == Some(*name), *name));
        Self {
            positive: positive.filter(|_| classes.len() == 2).map(|(code, _)| *code),
            scored: 0,
            found: Vec::new(),
            data,
            search,
            large,
            margins,
            tested,
        }
    }

    pub(super) fn finish(mut self, totals: &Totals, inputs: &[Vec<Partition>]) -> ModelFindings {
        let all = Population::new(totals.all.clone(), false);
        let (class_threshold, weak) = self.add_classes(&all, &totals.by_class);
        self.tested.outputs = super::outputs::found(totals, &self.data.codes, &weak, self.margins);
        let classes_scored = self.scored;
        let mut weaknesses = Vec::from_iter(inputs.iter().flat_map(|partitions| self.add_input(partitions)));
        weaknesses.sort_by(|one, other| other.excess.total_cmp(&one.excess));
        let (pairs, searched) = self.search.pairs(inputs);
        let large = self.large.map(|large| large.pairs(inputs).0);
        let pairs = merged(pairs, large.unwrap_or_default(), Segment::repeats);
        self.tested.pairs = searched;
        for weakness in weaknesses.into_iter().chain(pairs) {
            let ranked = self.ranked(weakness);
            self.found.extend(ranked);
        }
        self.found
            .sort_by(|one, other| other.excess.total_cmp(&one.excess));
        let detectable_drop = match self.scored > classes_scored {
            true => self.detectable_drop(
                &self.search.population,
                self.search.level_threshold.max(class_threshold),
            ),
            false => self.detectable_drop(&all, class_threshold),
        };
        // A tiny table has no findings of any kind, which needs no list of its columns.
        if self.scored == 0 && all.is_too_small() {
            self.tested.untested_columns.clear();
            self.tested.untested_count = 0;
        }
        let has_entities = self
            .tested
            .outputs
            .as_ref()
            .is_some_and(|own| !own.entity_types.is_empty());
        let is_described = has_entities || !self.tested.scores.is_empty() || self.tested.untested_count > 0;
        let segment = |own: &Ranked| Segment {
            family: own.finding.family.clone(),
            name: own.finding.condition.clone(),
            rows: own.rows.clone(),
        };
        ModelFindings {
            verdicts: None,
            segments: self.found.iter().map(segment).collect(),
            findings: self.found.into_iter().map(|own| own.finding).collect(),
            conditions_scored: Some(self.scored).filter(|count| *count > 0),
            detectable_drop: detectable_drop.filter(|_| self.scored > 0),
            tested: Some(self.tested).filter(|own| is_described && own.overall.is_finite()),
        }
    }

    /// Scores and tests the true classes, and returns their threshold and the codes of those with a finding.
    fn add_classes(&mut self, all: &Population, by_class: &[Tally]) -> (f64, Vec<usize>) {
        let mut weak = Vec::new();
        let data = self.data;
        let family = ConditionFamily::Classes(data.plan.classes.clone());
        self.scored = by_class.iter().filter(|own| all.can_score(own)).count();
        self.tested
            .families
            .extend((self.scored > 0).then(|| family.name()));
        let needed = threshold(CLASS_ALPHA, self.scored);
        let mut classes = Vec::from_iter(data.plan.classes.iter().zip(by_class).enumerate());
        classes.sort_by_key(|(_, (name, _))| *name);
        for (code, (name, own)) in classes {
            let Some(numbers) = self.numbers(all, own, all.score(own, Z95)) else {
                continue;
            };
            let score = ScoredCondition {
                family: family.name(),
                condition: family.run_name(code, code).unwrap_or_default(),
                class: Some(name.clone()),
                ..numbers
            };
            if let Some(finding) = self
                .finding(score.clone())
                .filter(|_| all.deviations(own) > needed)
            {
                weak.push(code);
                self.found.push(Ranked {
                    finding,
                    // One of two classes nearly always has more errors, which says less than any input does.
                    excess: match self.positive {
                        Some(_) => 0.0,
                        None => own.sum.excess(all.all.sum.mean()) / all.all.sum.weight,
                    },
                    rows: RowSet::of(data.sample.rows.iter().map(|row| row.class == Some(code))),
                });
            }
            self.tested.scores.push(score);
        }
        (needed, weak)
    }

    /// Scores the levels of an input's first partition, and searches all of them.
    fn add_input(&mut self, partitions: &[Partition]) -> Vec<Weakness> {
        let search = self.search;
        let tallies_of = |search: &Search<'_>| {
            let tally = |own: &Partition| Vec::from_iter(own.levels.iter().map(|rows| search.losses(rows)));
            Vec::from_iter(partitions.iter().map(tally))
        };
        let tallies = tallies_of(search);
        let Some((first, levels)) = partitions.first().zip(tallies.first()) else {
            return Vec::new();
        };
        let scores = levels
            .iter()
            .enumerate()
            .filter(|(_, own)| search.population.can_score(own))
            .filter(|(_, own)| {
                first.family.column().is_none() || own.sum.weight < search.population.all.sum.weight
            });
        let scores =
            Vec::from_iter(scores.filter_map(|(at, own)| self.score(&Segment::new(first, at, at)?, own)));
        let is_untested = |name: &String| first.family.column() == Some(name.as_str());
        if (first.family.column().is_some() || !scores.is_empty())
            && !self.tested.untested_columns.iter().any(is_untested)
        {
            self.tested.families.push(first.family.name());
        }
        if let Some(own) = first.family.undetected_level().and_then(|at| levels.get(at)) {
            self.tested.undetected_language_share =
                Some(rounded(own.sum.weight / search.population.all.sum.weight));
        }
        self.scored += scores.len();
        self.tested.scores.extend(scores);
        let large = self
            .large
            .map(|large| large.singles(partitions, &tallies_of(large)));
        merged(
            search.singles(partitions, &tallies),
            large.unwrap_or_default(),
            Segment::overlaps,
        )
    }

    /// `None` if an earlier finding has the same records.
    fn ranked(&self, Weakness { segment, excess }: Weakness) -> Option<Ranked> {
        if self.found.iter().any(|own| segment.has_same_records(&own.rows)) {
            return None;
        }
        let mut finding = self.finding(self.score(&segment, &self.search.losses(&segment.rows))?)?;
        if let Some(is_under) = self.search.is_under(&segment.rows, self.positive) {
            finding.positive = self
                .positive
                .and_then(|code| self.data.plan.classes.get(code).cloned());
            finding.direction = Some(match (self.data.is_regression, is_under) {
                (true, true) => ErrorDirection::TooLow,
                (true, false) => ErrorDirection::TooHigh,
                (false, true) => ErrorDirection::MissedPositives,
                (false, false) => ErrorDirection::FalseAlarms,
            });
        }
        Some(Ranked {
            finding,
            excess,
            rows: segment.rows,
        })
    }

    fn score(&self, segment: &Segment, own: &Tally) -> Option<ScoredCondition> {
        let population = &self.search.population;
        let estimate = match self.data.is_regression {
            true => self.search.errors(&segment.rows).mean_error(),
            false => population.score(own, Z95),
        };
        Some(ScoredCondition {
            family: segment.family.clone(),
            condition: segment.name.clone(),
            ..self.numbers(population, own, estimate)?
        })
    }

    /// A score without its names, as the label check allows it.
    fn numbers(
        &self,
        population: &Population,
        own: &Tally,
        estimate: MetricValue,
    ) -> Option<ScoredCondition> {
        let ends = [estimate.value, estimate.lo, estimate.hi];
        let (metric, [value, lo, hi]) = match self.data.is_regression {
            true => (MAE.name, ends),
            false => (self.data.plan.score.as_str(), ends.map(rounded)),
        };
        let MetricValue { value, lo, hi } = self.margins.value(metric, MetricValue { value, lo, hi })?;
        let share = rounded(own.sum.weight / population.all.sum.weight);
        let is_finite = ends.iter().all(|end| end.is_finite());
        is_finite.then(|| ScoredCondition {
            share,
            value,
            lo,
            hi,
            ..ScoredCondition::default()
        })
    }

    /// `None` if its interval reaches the overall score, as that of a condition with most records can. A regressor's interval is
    /// wide wherever there is an outlier, so it decides only if the label check has widened it.
    fn finding(&self, score: ScoredCondition) -> Option<Finding> {
        let overall = self.tested.overall;
        let is_worse = match self.data.is_regression {
            true if self.margins.widens(MAE.name) => score.lo > overall,
            true => score.value > overall,
            false => score.hi < overall,
        };
        is_worse.then(|| Finding {
            family: score.family,
            condition: score.condition,
            share: score.share,
            metric: self.tested.metric.clone(),
            in_target_units: self.data.is_regression,
            value: score.value,
            lo: score.lo,
            hi: score.hi,
            overall,
            ..Finding::default()
        })
    }

    /// In whole points. For a regressor, it is a rise of the mean error that is found whether it comes from usual or from large errors.
    fn detectable_drop(&self, population: &Population, threshold: f64) -> Option<f64> {
        let overall = self.tested.overall;
        let passes = |population: &Population, threshold: f64, loss: f64| {
            population.expected_deviations(DETECTABLE_SHARE, loss) > threshold + DETECTABLE_MARGIN
        };
        let is_found = |loss: f64| passes(population, threshold, loss);
        if self.data.is_regression {
            let mut rise = self.search.detectable_rise(overall, is_found)?;
            if let Some(large) = self.large {
                let is_found = |loss: f64| passes(&large.population, large.level_threshold, loss);
                rise = rise.max(large.detectable_rise(overall, is_found)?);
            }
            return (!self.margins.widens(MAE.name)).then_some(rise);
        }
        // The interval of a drop that is found rarely reaches back by more than two thirds, before the label check widens it.
        let stays_below = |drop: &f64| {
            let value = overall - drop;
            let interval = MetricValue {
                value,
                lo: value,
                hi: overall - drop / 3.0,
            };
            self.margins
                .value(&self.tested.metric, interval)
                .is_some_and(|own| own.hi < overall)
        };
        let drops = (1..=100).map(|points| f64::from(points) / 100.0);
        drops
            .take_while(|drop| *drop <= overall)
            .find(|drop| is_found(population.all.sum.mean() + drop) && stays_below(drop))
    }
}

/// To millionths, as on a leaderboard.
fn rounded(fraction: f64) -> f64 {
    Micro::from_f64(fraction).to_f64()
}
