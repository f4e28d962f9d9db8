//! The local report on a model's traffic: accuracy and satisfaction over time and by slice, label coverage and drift.
//!
//! It is computed in one pass over predictions or totals in any order, in memory that grows only with the requests that name a person.

use std::collections::BTreeMap;

use fieldmark_api::alerts::Alert;
use fieldmark_api::feedback::CalibrationDrift;
use fieldmark_api::traffic::{
    Labelling, ModelTraffic, TrafficComment, TrafficDrift, TrafficDrop, TrafficEstimate, TrafficPeriod,
    TrafficPersons, TrafficScores, TrafficSlice, Unidentified,
};
use fieldmark_eval::LabelMargins;
use fieldmark_fl::drift::comparison::{RECORDS_MIN, compare};
use fieldmark_fl::drift::{Distribution, LEVEL};
use fieldmark_fl::registry::ACCURACY;
use fieldmark_protocol::PersonId;
use fieldmark_results::traffic::ServedModel;
use fieldmark_results::{Evaluated, MetricValue};

use super::Prediction;
use super::totals::{self, HOUR_MS, SLICES_MAX, Totals, adjust};

mod histogram;
mod storage;

use histogram::Histogram;
pub use storage::storage;

/// The most periods, and the most slices, of a model's report.
pub const ROWS_MAX: usize = 32;
/// The most comments that a report shows.
const COMMENTS_MAX: usize = 10;
/// The most labels without a class that a report names.
const LABELS_MAX: usize = 100;
/// Below this fraction of labelled requests, the report notes that its scores hold for those.
const COVERAGE_LOW: f64 = 0.5;
const MINUTE_MS: u64 = 60_000;
/// Lengths of periods in minutes. Each divides the next, so that periods can be merged. Longer ones double.
const PERIODS: [u64; 7] = [1, 10, 60, 360, 1_440, 10_080, 40_320];

/// Whether `name` or `name@version` refers to a model. A refitted one is both `NAME` and `NAME-refitted`.
#[must_use]
pub fn is_named(model: &ServedModel, name: &str) -> bool {
    model.name == name.trim_end_matches(":latest")
        || model.title() == name
        || model.base_title() == name
        || super::refitted::is_alias(model, name)
}

/// The analysis of a model's stored labels, which completes its counts.
#[derive(Debug, Default)]
pub struct Assessment {
    pub result: Evaluated,
    /// The requested metric in the order of [`Parts`].
    pub parts: Vec<Option<MetricValue>>,
    /// They also apply to accuracy as served, which covers evicted labels.
    pub margins: LabelMargins,
    pub unidentified: Option<Unidentified>,
    pub labelling: Option<Labelling>,
    pub wants_curves: bool,
}

/// The rows of a report's tables: its periods, its largest slices, and all other slices together.
#[derive(Debug)]
pub struct Parts {
    starts_ms: Vec<u64>,
    slices: Vec<String>,
    /// By part, whether it has all labelled requests.
    pub is_whole: Vec<bool>,
}

impl Parts {
    /// The indices of a request's period and slice.
    #[must_use]
    pub fn of(&self, kept: &Prediction) -> [usize; 2] {
        let later = self.starts_ms.partition_point(|from_ms| *from_ms <= kept.at_ms);
        let own = kept.slice.as_deref().unwrap_or_default();
        let slice = self.slices.iter().position(|name| name.eq_ignore_ascii_case(own));
        [
            later.saturating_sub(1),
            self.starts_ms.len() + slice.unwrap_or(self.slices.len()),
        ]
    }
}

/// An accuracy as far as the labels identify it.
fn identified(margins: &LabelMargins, accuracy: Option<TrafficEstimate>) -> Option<TrafficEstimate> {
    let TrafficEstimate { value, lo, hi } = accuracy?;
    let MetricValue { value, lo, hi } = margins.value(ACCURACY.name, MetricValue { value, lo, hi })?;
    Some(TrafficEstimate { value, lo, hi })
}

/// The requested metric of a period or slice. If it is the accuracy beside it, it has the same interval.
fn with_one_interval((name, own): (String, MetricValue), scores: &TrafficScores) -> (String, MetricValue) {
    match scores.accuracy {
        Some(TrafficEstimate { value, lo, hi })
            if name == ACCURACY.name && (value - own.value).abs() < 1e-12 =>
        {
            (name, MetricValue { lo, hi, ..own })
        }
        _ => (name, own),
    }
}

/// Beside another requested metric, the analysis has its own interval of the accuracy. That one is stated, as by every local route.
fn with_one_accuracy(mut scores: TrafficScores, is_other_metric: bool) -> TrafficScores {
    if let (Some(own), Some(metric)) = (&mut scores.accuracy, scores.metrics.get(ACCURACY.name))
        && is_other_metric
        && (own.value - metric.value).abs() < 1e-12
    {
        (own.lo, own.hi) = (metric.lo, metric.hi);
    }
    scores
}

fn merge<K: Ord>(counts: &mut BTreeMap<K, u64>, more: BTreeMap<K, u64>) {
    for (key, count) in more {
        *counts.entry(key).or_default() += count;
    }
}

#[derive(Debug, Clone, Default)]
struct Counts {
    requests: u64,
    failed: u64,
    labelled: u64,
    correct: Histogram,
    ratings: Histogram,
}

impl Counts {
    fn add_feedback(&mut self, kept: &Prediction, is_correct: Option<bool>) {
        self.labelled += u64::from(kept.label().is_some());
        self.correct.add(kept.person, is_correct.map(f64::from));
        self.ratings
            .add(kept.person, kept.rating.map(|rating| rating.satisfaction));
    }

    fn add_totals(&mut self, counts: &totals::Counts) {
        self.requests += counts.requests;
        self.failed += counts.failed;
        if let Some(past) = &counts.past {
            self.labelled += past.labelled;
            self.correct.add_past(&past.correct);
            self.ratings.add_past(&past.ratings);
        }
    }

    fn merge(&mut self, other: Self) {
        self.requests += other.requests;
        self.failed += other.failed;
        self.labelled += other.labelled;
        self.correct.merge(other.correct);
        self.ratings.merge(other.ratings);
    }

    fn scores(&self, margins: &LabelMargins, metrics: BTreeMap<String, MetricValue>) -> TrafficScores {
        TrafficScores {
            requests: self.requests,
            failed: self.failed,
            labelled: self.labelled,
            rated: self.ratings.count(),
            coverage: self.labelled as f64 / self.requests.max(1) as f64,
            accuracy: identified(margins, self.correct.estimate()),
            metrics,
            satisfaction: self.ratings.estimate(),
        }
    }
}

#[derive(Debug, Default)]
struct Period {
    counts: Counts,
    classes: BTreeMap<String, u64>,
    bins: BTreeMap<u16, u64>,
}

/// The counts of one model's predictions.
#[derive(Debug)]
pub struct Report {
    /// The model's classes, if they are known.
    classes: Vec<String>,
    is_free_text: bool,
    unknown_labels: u64,
    /// The first [`LABELS_MAX`] of them, with their numbers of requests.
    unknown: BTreeMap<String, u64>,
    /// The classes that were given as indices, by those indices.
    by_position: BTreeMap<String, String>,
    period_ms: u64,
    /// By start.
    periods: BTreeMap<u64, Period>,
    slices: BTreeMap<String, Counts>,
    other_slices: Counts,
    /// With repetitions.
    persons: Vec<PersonId>,
    requests_without_person: u64,
    /// The number of requests that remain only in totals; `None` if no totals were added.
    evicted: Option<u64>,
    /// The number of those with a label.
    past_labels: u64,
    comments: Vec<TrafficComment>,
}

impl Default for Report {
    fn default() -> Self {
        Self {
            classes: Vec::new(),
            unknown: BTreeMap::new(),
            by_position: BTreeMap::new(),
            is_free_text: false,
            unknown_labels: 0,
            period_ms: MINUTE_MS,
            periods: BTreeMap::new(),
            slices: BTreeMap::new(),
            other_slices: Counts::default(),
            persons: Vec::new(),
            requests_without_person: 0,
            evicted: None,
            past_labels: 0,
            comments: Vec::new(),
        }
    }
}

impl Report {
    /// An empty report on a model.
    #[must_use]
    pub fn of(model: &ServedModel) -> Self {
        Self {
            classes: model.labels.clone(),
            is_free_text: model.is_free_text(),
            ..Self::default()
        }
    }

    /// Counts a prediction with its feedback.
    pub fn add(&mut self, kept: &Prediction) {
        let counts = totals::Counts {
            requests: 1,
            failed: kept.is_unanswered.into(),
            past: None,
        };
        let period = self.period(kept.at_ms);
        period.counts.add_totals(&counts);
        adjust(&mut period.classes, kept.class(), 1);
        adjust(&mut period.bins, kept.outlying.as_ref(), 1);
        self.slice(kept.slice.as_deref()).add_totals(&counts);
        self.requests_without_person += u64::from(kept.person.is_none());
        self.add_feedback(kept);
    }

    /// Counts the requests of an hour, with the feedback on those that are no longer stored.
    pub fn add_totals(&mut self, from_ms: u64, totals: &Totals) {
        while self.period_ms < HOUR_MS {
            self.lengthen_periods();
        }
        let period = self.period(from_ms);
        period.counts.add_totals(&totals.all);
        merge(&mut period.classes, totals.classes.clone());
        merge(&mut period.bins, totals.bins.clone());
        for (name, counts) in &totals.slices {
            self.slice(Some(name)).add_totals(counts);
        }
        self.requests_without_person += totals.without_person;
        *self.evicted.get_or_insert(0) += totals.evicted;
        self.past_labels += totals.all.past.as_ref().map_or(0, |past| past.labelled);
    }

    /// Counts the feedback on a prediction that [`Self::add_totals`] has counted.
    pub fn add_feedback(&mut self, kept: &Prediction) {
        let unknown = kept.unknown_label(&self.classes);
        let is_correct = kept.label().and(kept.correct()).filter(|_| unknown.is_none());
        if let Some(label) = unknown {
            self.unknown_labels += 1;
            let is_listed = self.unknown.len() < LABELS_MAX || self.unknown.contains_key(label);
            *self
                .unknown
                .entry(if is_listed { label } else { "…" }.to_owned())
                .or_default() += 1;
        }
        if let Some((index, truth)) = kept.label_index(&self.classes).zip(kept.truth.as_ref()) {
            self.by_position.insert(index.to_string(), truth.label.clone());
        }
        self.is_free_text |= kept.is_free_text;
        self.persons.extend(kept.person);
        self.period(kept.at_ms).counts.add_feedback(kept, is_correct);
        self.slice(kept.slice.as_deref()).add_feedback(kept, is_correct);
        if let Some((text, rating)) = kept.comment.clone().zip(kept.rating) {
            let id = (kept.origin.as_ref())
                .map_or_else(|| kept.request_id.to_string(), |origin| origin.id.clone());
            self.comments.push(TrafficComment {
                id,
                at_ms: rating.at_ms,
                satisfaction: rating.satisfaction,
                text,
            });
            self.comments
                .sort_by_key(|comment| std::cmp::Reverse(comment.at_ms));
            self.comments.truncate(COMMENTS_MAX);
        }
    }

    fn period(&mut self, at_ms: u64) -> &mut Period {
        self.periods.entry(at_ms - at_ms % self.period_ms).or_default();
        while self.span_ms() / self.period_ms >= ROWS_MAX as u64 {
            self.lengthen_periods();
        }
        self.periods.entry(at_ms - at_ms % self.period_ms).or_default()
    }

    fn slice(&mut self, name: Option<&str>) -> &mut Counts {
        // Series ignore case too.
        let name = name.filter(|name| !name.is_empty()).map(str::to_ascii_lowercase);
        match name.filter(|name| self.slices.len() < SLICES_MAX || self.slices.contains_key(name)) {
            Some(name) => self.slices.entry(name).or_default(),
            None => &mut self.other_slices,
        }
    }

    fn sum(&self, of: fn(&Counts) -> u64) -> u64 {
        self.periods.values().map(|period| of(&period.counts)).sum()
    }

    /// The number of requests with a label.
    #[must_use]
    pub fn labelled(&self) -> u64 {
        self.sum(|counts| counts.labelled)
    }

    /// The stored labels that are not classes of the model, with their numbers of requests.
    #[must_use]
    pub const fn unknown_labels(&self) -> &BTreeMap<String, u64> {
        &self.unknown
    }

    /// The class of each index that was stored as a label.
    #[must_use]
    pub const fn labels_by_position(&self) -> &BTreeMap<String, String> {
        &self.by_position
    }

    /// The number of requests without a label that counts.
    #[must_use]
    pub fn unlabelled(&self) -> u64 {
        self.sum(|counts| counts.requests.saturating_sub(counts.labelled))
    }

    /// Its periods and slices, once all requests are counted.
    #[must_use]
    pub fn parts(&self) -> Parts {
        let mut slices = Vec::from_iter(&self.slices);
        slices.sort_by_key(|(_, counts)| std::cmp::Reverse(counts.requests));
        slices.truncate(ROWS_MAX);
        let labelled = self.sum(|counts| counts.labelled);
        let periods = self.periods.values().map(|period| &period.counts);
        let parts = periods.chain(slices.iter().map(|(_, counts)| *counts));
        let is_whole = parts.map(|part| part.labelled == labelled);
        Parts {
            starts_ms: self.periods.keys().copied().collect(),
            is_whole: is_whole.chain([slices.is_empty()]).collect(),
            slices: slices.into_iter().map(|(name, _)| name.clone()).collect(),
        }
    }

    /// What the scores and counts do not cover.
    #[must_use]
    pub fn notes(&self) -> Vec<String> {
        let (labelled, past) = (self.sum(|counts| counts.labelled), self.past_labels);
        let notes = [
            (labelled > 0 && (labelled as f64) < COVERAGE_LOW * self.sum(|counts| counts.requests) as f64)
                .then(|| format!("the scores hold for the {labelled} labelled requests, which may not be typical of the others")),
            (past > 0).then(|| format!("{past} labelled requests are no longer stored; they count towards accuracy, but no other metric")),
            (self.evicted.is_some() && !self.persons.is_empty()).then(|| "only persons with a stored label or rating are counted".to_owned()),
        ];
        notes.into_iter().flatten().collect()
    }

    fn span_ms(&self) -> u64 {
        let ends = self.periods.first_key_value().zip(self.periods.last_key_value());
        ends.map_or(0, |((first, _), (last, _))| last - first)
    }

    fn lengthen_periods(&mut self) {
        let longer = PERIODS
            .iter()
            .map(|minutes| minutes * MINUTE_MS)
            .find(|length| *length > self.period_ms);
        self.period_ms = longer.unwrap_or(self.period_ms.saturating_mul(2));
        for (from_ms, short) in std::mem::take(&mut self.periods) {
            let long = self
                .periods
                .entry(from_ms - from_ms % self.period_ms)
                .or_default();
            long.counts.merge(short.counts);
            merge(&mut long.classes, short.classes);
            merge(&mut long.bins, short.bins);
        }
    }

    /// Compares the latest period with the earlier ones. A period that has just begun is joined with those before it.
    fn drift<K: Ord + Clone + ToString>(
        &self,
        of: impl Fn(&Period) -> &BTreeMap<K, u64>,
    ) -> Option<TrafficDrift> {
        let mut counts: BTreeMap<K, (u64, u64)> = BTreeMap::new();
        let (mut earlier_records, mut records, mut since_ms) = (0, 0, 0);
        for (from_ms, period) in self.periods.iter().rev() {
            let is_latest = records < RECORDS_MIN;
            since_ms = if is_latest { *from_ms } else { since_ms };
            for (key, count) in of(period) {
                let (earlier, latest) = counts.entry(key.clone()).or_default();
                let (cell, total) = if is_latest {
                    (latest, &mut records)
                } else {
                    (earlier, &mut earlier_records)
                };
                *cell += count;
                *total += count;
            }
        }
        if earlier_records < RECORDS_MIN {
            return None;
        }
        let (earlier, latest): (Vec<u64>, Vec<u64>) = counts.values().copied().unzip();
        let reference = Distribution {
            name: String::new(),
            edges: Vec::new(),
            counts: earlier,
            not_finite: 0,
        };
        // Predictions and inputs share the false alarm rate.
        let finding = compare(&reference, &latest, 0, LEVEL / 2.0);
        let fractions = counts.iter().map(|(key, (earlier, latest))| {
            (
                key,
                *earlier as f64 / earlier_records as f64,
                *latest as f64 / records as f64,
            )
        });
        let (key, earlier_fraction, latest_fraction) =
            fractions.max_by(|one, other| (one.1 - one.2).abs().total_cmp(&(other.1 - other.2).abs()))?;
        Some(TrafficDrift {
            since_ms,
            records,
            earlier_records,
            psi: finding.psi.filter(|psi| psi.is_finite()),
            drifted: finding.drifted,
            most_changed: key.to_string(),
            earlier_fraction,
            latest_fraction,
        })
    }

    /// Compares the latest period that has scores with the earlier ones. If it has too few to show a drop, it is joined with those
    /// before it, so that a period that has just begun hides none.
    fn drop_of(&self, margins: &LabelMargins, of: fn(&Counts) -> &Histogram) -> Option<TrafficDrop> {
        let scores = |(_, period): (&u64, &Period)| of(&period.counts).clone();
        let scored = self
            .periods
            .iter()
            .rev()
            .filter(|(_, period)| of(&period.counts).count() > 0);
        for (since_ms, _) in scored {
            let recent = Histogram::sum(self.periods.range(since_ms..).map(scores));
            let (before, latest) = (
                Histogram::sum(self.periods.range(..since_ms).map(scores)),
                identified(margins, recent.estimate())?,
            );
            // The mean costs far less than its interval.
            if latest.hi < before.mean()
                && let Some(earlier) =
                    identified(margins, before.estimate()).filter(|earlier| latest.hi < earlier.lo)
            {
                let since_ms = *since_ms;
                return Some(TrafficDrop {
                    since_ms,
                    earlier,
                    latest,
                });
            }
            if recent.count() >= RECORDS_MIN {
                break;
            }
        }
        None
    }

    /// The report.
    #[must_use]
    pub fn finish(
        mut self,
        model: &ServedModel,
        calibration: CalibrationDrift,
        alerts: Vec<Alert>,
        assessment: Assessment,
    ) -> ModelTraffic {
        let Assessment { result, margins, .. } = assessment;
        let prediction_drift = self.drift(|period| &period.classes);
        let input_drift = self.drift(|period| &period.bins);
        self.persons
            .sort_unstable_by_key(|person| u128::from_be_bytes(*person.as_bytes()));
        self.persons.dedup();
        let accuracy_drop = self.drop_of(&margins, |counts| &counts.correct);
        let satisfaction_drop = self.drop_of(&LabelMargins::default(), |counts| &counts.ratings);
        let requested = result
            .scoring
            .as_ref()
            .and_then(|scoring| scoring.ranked_by.clone());
        let mut values = assessment.parts.into_iter();
        let mut next_part = |counts: &Counts| {
            let mut scores = counts.scores(&margins, BTreeMap::new());
            let metric = requested.clone().zip(values.next().flatten());
            scores.metrics = BTreeMap::from_iter(metric.map(|metric| with_one_interval(metric, &scores)));
            scores
        };
        let names = self.parts().slices;
        let (mut overall, mut periods) = (Counts::default(), Vec::new());
        for (from_ms, period) in self.periods {
            let scores = next_part(&period.counts);
            periods.push(TrafficPeriod { from_ms, scores });
            overall.merge(period.counts);
        }
        let slices = Vec::from_iter(names.into_iter().map(|name| TrafficSlice {
            scores: next_part(&self.slices.remove(&name).unwrap_or_default()),
            name,
        }));
        let mut others = self.other_slices;
        self.slices.into_values().for_each(|counts| others.merge(counts));
        let own = result.models.into_iter().next().unwrap_or_default();
        let is_other_metric = requested.as_ref().is_some_and(|name| name != ACCURACY.name);
        ModelTraffic {
            release: model.id,
            name: model.title(),
            overall: with_one_accuracy(overall.scores(&margins, own.metrics), is_other_metric),
            persons: (!self.persons.is_empty()).then(|| TrafficPersons {
                count: self.persons.len() as u64,
                requests_without_person: self.requests_without_person,
                accuracy: identified(&margins, overall.correct.over_persons()),
                satisfaction: overall.ratings.over_persons(),
                metric: own.per_person.filter(|_| is_other_metric),
            }),
            scoring: result.scoring,
            labelling: assessment.labelling,
            unidentified: assessment.unidentified,
            alerts,
            curves: own.curves.filter(|_| assessment.wants_curves),
            notes: result.notes,
            sample: result.sample,
            conclusion: result.conclusion,
            evicted: self.evicted.unwrap_or(0),
            comments: self.comments,
            is_free_text: self.is_free_text,
            unknown_labels: self.unknown_labels,
            accuracy_drop,
            satisfaction_drop,
            period_seconds: self.period_ms / 1_000,
            periods,
            other_slices: (others.requests > 0 && !slices.is_empty()).then(|| next_part(&others)),
            slices,
            calibration,
            prediction_drift,
            input_drift,
        }
    }
}

#[cfg(test)]
mod tests;
