//! The statistics behind each signal. All are means of values from 0 to 1, so one test serves them all.
//!
//! Days are counted back from the end of the latest hour with requests, so that each holds a whole daily cycle.

use std::collections::BTreeMap;

use fieldmark_api::alerts::AlertSignal;
use fieldmark_results::traffic::{ServedModel, ServedOutput};
use serde::{Deserialize, Serialize};

use super::change::{self, Change, DAY_MS, DAYS_MAX, Day, Mean, Rule};
use super::history::{History, Hour, Outcome, SPAN_DAYS};

/// The most frequent classes that have statistics of their own.
const CLASSES_MAX: usize = 8;
/// The quantiles at which ordered bins are cut.
const CUTS: [f64; 5] = [0.05, 0.25, 0.5, 0.75, 0.95];

/// A monitored fraction. This format is stored in data directories.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Statistic {
    Accuracy,
    Recall(usize),
    /// The recall of a class at a threshold of its probability, which also works for a model that never predicts that class.
    RecallAt(usize, f32),
    /// The fraction of absolute errors up to a limit.
    ErrorsWithin(f64),
    Satisfaction,
    Responses,
    Predicted(i32),
    ScoresUpTo(i32),
    InputsUpTo(i32),
}

impl Statistic {
    pub(super) fn rule(self) -> Rule {
        let (effect_min, is_two_sided, knows_persons) = match self {
            Self::Predicted(_) | Self::ScoresUpTo(_) | Self::InputsUpTo(_) => (0.2, true, false),
            Self::Responses => (0.2, false, false),
            Self::RecallAt(..) | Self::ErrorsWithin(_) => (0.2, false, true),
            Self::Accuracy | Self::Recall(_) | Self::Satisfaction => (0.1, false, true),
        };
        Rule {
            effect_min,
            is_two_sided,
            knows_persons,
        }
    }

    pub(super) fn describe(self, model: &ServedModel) -> String {
        let class = |index: usize| model.labels.get(index).map_or("", String::as_str);
        let rounded = |number: f64| format!("{number:.2e}").parse().unwrap_or(number);
        match self {
            Self::Accuracy => "accuracy".to_owned(),
            Self::Recall(index) => format!("recall of '{}'", class(index)),
            Self::RecallAt(index, cut) => format!(
                "recall of '{}' at threshold {}",
                class(index),
                rounded(cut.into())
            ),
            Self::ErrorsWithin(limit) => format!("the fraction of errors within ±{}", rounded(limit)),
            Self::Satisfaction => "satisfaction".to_owned(),
            Self::Responses => "the fraction of requests with a response".to_owned(),
            Self::Predicted(index) => format!(
                "the fraction predicted as '{}'",
                usize::try_from(index).map_or("", class)
            ),
            Self::ScoresUpTo(_) if model.output == ServedOutput::Value => {
                "the fraction of lower predicted values".to_owned()
            }
            Self::ScoresUpTo(_) => "the fraction of lower predicted probabilities".to_owned(),
            Self::InputsUpTo(_) => "the fraction of inputs with lower outlier scores".to_owned(),
        }
    }

    fn value(self, outcome: &Outcome) -> Option<f64> {
        match self {
            Self::Recall(class) | Self::RecallAt(class, _) if outcome.class != Some(class) => None,
            Self::RecallAt(_, cut) => Some((outcome.probability? >= cut).into()),
            Self::ErrorsWithin(limit) => Some((outcome.value <= limit).into()),
            _ => Some(outcome.value),
        }
    }
}

/// A history, summed by day.
pub(super) struct Daily<'a> {
    pub(super) history: &'a History,
    responses: Histograms,
    classes: Histograms,
    scores: Histograms,
    inputs: Histograms,
}

impl<'a> Daily<'a> {
    pub(super) fn of(history: &'a History) -> Self {
        Self {
            history,
            responses: Histograms::of(history, |hour| &hour.responses),
            classes: Histograms::of(history, |hour| &hour.classes),
            scores: Histograms::of(history, |hour| &hour.scores),
            inputs: Histograms::of(history, |hour| &hour.inputs),
        }
    }

    pub(super) fn statistics(&self, signal: AlertSignal) -> Vec<Statistic> {
        let mut statistics = match signal {
            AlertSignal::Performance => self.performance(),
            AlertSignal::Satisfaction => vec![Statistic::Satisfaction],
            AlertSignal::Failures => vec![Statistic::Responses],
            AlertSignal::InputDrift => self.inputs.cuts().map(Statistic::InputsUpTo).collect(),
            AlertSignal::PredictionDrift => {
                let classes = most_frequent(self.classes.shares()).map(Statistic::Predicted);
                classes
                    .chain(self.scores.cuts().map(Statistic::ScoresUpTo))
                    .collect()
            }
        };
        statistics.dedup();
        statistics
    }

    fn performance(&self) -> Vec<Statistic> {
        let History { model, labels, .. } = self.history;
        if model.output == ServedOutput::Value {
            let mut errors = Vec::from_iter(labels.iter().map(|label| label.value));
            let limits = [50, 90].map(|percent| percentile(&mut errors, percent, f64::total_cmp));
            return limits
                .into_iter()
                .flatten()
                .map(Statistic::ErrorsWithin)
                .collect();
        }
        let mut counts = Vec::from_iter((0..model.labels.len()).map(|class| (class, 0.0)));
        for class in labels.iter().filter_map(|label| label.class) {
            counts
                .get_mut(class)
                .into_iter()
                .for_each(|(_, count)| *count += 1.0);
        }
        // Late labels can have another mix of classes, so the predictions say which class is rare.
        let rare = usize::from(most_frequent(self.classes.shares()).next() == Some(0));
        let positives = labels.iter().filter(|label| label.class == Some(rare));
        let mut probabilities = Vec::from_iter(positives.filter_map(|label| label.probability));
        let cuts = [20, 50].map(|percent| percentile(&mut probabilities, percent, f32::total_cmp));
        let recalls = cuts
            .into_iter()
            .flatten()
            .map(|cut| Statistic::RecallAt(rare, cut));
        recalls
            .chain(most_frequent(counts).map(Statistic::Recall))
            .chain([Statistic::Accuracy])
            .collect()
    }

    fn outcomes(&self, statistic: Statistic) -> &'a [Outcome] {
        match statistic {
            Statistic::Responses
            | Statistic::Predicted(_)
            | Statistic::ScoresUpTo(_)
            | Statistic::InputsUpTo(_) => &[],
            Statistic::Satisfaction => &self.history.ratings,
            _ => &self.history.labels,
        }
    }

    /// The days that have data, latest first.
    pub(super) fn days(&self, statistic: Statistic) -> Vec<Day> {
        match statistic {
            Statistic::Responses => return self.responses.days(|bin| bin == 0),
            Statistic::Predicted(class) => return self.classes.days(|bin| bin == class),
            Statistic::ScoresUpTo(cut) => return self.scores.days(|bin| bin <= cut),
            Statistic::InputsUpTo(cut) => return self.inputs.days(|bin| bin <= cut),
            _ => {}
        }
        let end_ms = self.history.end_ms();
        let mut days = Vec::from_iter((1..=SPAN_DAYS).map(|age| Day {
            from_ms: end_ms.saturating_sub(age * DAY_MS),
            mean: Mean::default(),
        }));
        for outcome in self.outcomes(statistic) {
            if let Some(value) = statistic.value(outcome)
                && let Some(day) = usize::try_from(age(end_ms, outcome.at_ms))
                    .ok()
                    .and_then(|age| days.get_mut(age))
            {
                day.mean.add(value, 1.0);
            }
        }
        days.retain(|day| day.mean.count > 0.0);
        days
    }

    /// Whether a drop over these days remains if each person counts once, and the reference has the window's mix of classes and of
    /// label delays. Without this, labels that arrive sooner for positives or for errors would always look like a recent drop.
    pub(super) fn confirms(&self, statistic: Statistic, change: &Change, days: &[Day]) -> bool {
        let outcomes = self.outcomes(statistic);
        let Some(labelled_until_ms) = outcomes.iter().map(|outcome| outcome.given_at_ms).max() else {
            return true;
        };
        let signal = match statistic {
            Statistic::Satisfaction => AlertSignal::Satisfaction,
            _ => AlertSignal::Performance,
        };
        let length_ms = self.history.end_ms_of(signal).saturating_sub(change.since_ms) as f64;
        // The fraction of the window that is old enough to have a label with this delay.
        let maturity = |outcome: &Outcome| {
            let delay_ms = outcome.given_at_ms.saturating_sub(outcome.at_ms);
            (labelled_until_ms
                .saturating_sub(delay_ms)
                .saturating_sub(change.since_ms) as f64
                / length_ms)
                .min(1.0)
        };
        let row = |outcome: &'a Outcome| {
            let value = statistic
                .value(outcome)
                .filter(|_| outcome.at_ms >= change.reference_from_ms)?;
            let day = days.partition_point(|day| day.from_ms > outcome.at_ms);
            (outcome.at_ms < days.get(day)?.from_ms + DAY_MS).then_some(Row {
                outcome,
                day,
                value,
                weight: 1.0,
            })
        };
        let (mut recent, mut reference): (Vec<_>, Vec<_>) = outcomes
            .iter()
            .filter_map(row)
            .partition(|row| row.outcome.at_ms >= change.since_ms);
        // Labels that were imported all at once have no comparable delays.
        if reference.iter().map(|row| maturity(row.outcome)).sum::<f64>()
            >= recent.len().min(reference.len()) as f64 / 10.0
        {
            reference
                .iter_mut()
                .for_each(|row| row.weight = maturity(row.outcome));
            reference.retain(|row| row.weight > 0.0);
        }
        count_persons_once(&mut recent);
        count_persons_once(&mut reference);
        match_classes(&mut recent, &mut reference);
        let mut weighted = Vec::from_iter(days.iter().map(|day| Day {
            mean: Mean::default(),
            ..*day
        }));
        for row in recent.iter().chain(&reference) {
            weighted
                .get_mut(row.day)
                .into_iter()
                .for_each(|day| day.mean.add(row.value, row.weight));
        }
        weighted.retain(|day| day.mean.count > 0.0);
        change::change(
            &weighted,
            weighted.partition_point(|day| day.from_ms >= change.since_ms),
            statistic.rule(),
        )
        .is_some()
    }
}

/// An outcome in a reweighted test.
struct Row<'a> {
    outcome: &'a Outcome,
    day: usize,
    value: f64,
    weight: f64,
}

/// Scales the weights of each person to a sum of at most 1.
fn count_persons_once(rows: &mut [Row<'_>]) {
    rows.sort_by_key(|row| {
        row.outcome
            .person
            .map(|person| u128::from_le_bytes(*person.as_bytes()))
    });
    for own in rows
        .chunk_by_mut(|one, other| one.outcome.person.is_some() && one.outcome.person == other.outcome.person)
    {
        let sum: f64 = own.iter().map(|row| row.weight).sum();
        own.iter_mut().for_each(|row| row.weight /= sum.max(1.0));
    }
}

/// Gives both sides the same mix of classes, by scaling each class down on the side where it is more frequent.
fn match_classes<'a>(recent: &mut [Row<'a>], reference: &mut [Row<'a>]) {
    let shares = |rows: &[Row<'_>]| {
        let (sum, mut shares) = (rows.iter().map(|row| row.weight).sum::<f64>(), BTreeMap::new());
        rows.iter()
            .for_each(|row| *shares.entry(row.outcome.class).or_insert(0.0) += row.weight / sum);
        shares
    };
    let (later, earlier) = (shares(recent), shares(reference));
    for (rows, own, other) in [(recent, &later, &earlier), (reference, &earlier, &later)] {
        // More labels that are not a class of the model are a real drop.
        for row in rows.iter_mut().filter(|row| row.outcome.class.is_some()) {
            let shares = other.get(&row.outcome.class).zip(own.get(&row.outcome.class));
            row.weight *= shares.map_or(0.0, |(other, own)| f64::min(other / own, 1.0));
        }
    }
}

/// The number of whole days between a time and the end of a history.
fn age(end_ms: u64, at_ms: u64) -> u64 {
    end_ms.saturating_sub(at_ms).saturating_sub(1) / DAY_MS
}

fn percentile<T: Copy>(
    values: &mut [T],
    percent: usize,
    order: impl Fn(&T, &T) -> std::cmp::Ordering,
) -> Option<T> {
    let index = values.len().checked_sub(1)? * percent / 100;
    Some(*values.select_nth_unstable_by(index, order).1)
}

fn most_frequent<K>(mut weights: Vec<(K, f64)>) -> impl Iterator<Item = K> {
    weights.sort_by(|one, other| other.1.total_cmp(&one.1));
    weights.into_iter().take(CLASSES_MAX).map(|(key, _)| key)
}

/// The histograms of the latest days, over the same consecutive bins.
struct Histograms {
    first_bin: i32,
    /// The start and the counts of each day that has any, latest first.
    days: Vec<(u64, Vec<u64>)>,
}

impl Histograms {
    fn of(history: &History, bins: impl Fn(&Hour) -> &Vec<(i32, u64)>) -> Self {
        let end_ms = history.end_ms();
        let days = history
            .hours
            .chunk_by(|one, other| age(end_ms, one.from_ms) == age(end_ms, other.from_ms));
        let days = Vec::from_iter(days.rev().take(2 * DAYS_MAX));
        let all = days.iter().copied().flatten().flat_map(&bins);
        let (first_bin, last_bin) = all.fold((i32::MAX, i32::MIN), |(first, last), (bin, _)| {
            (first.min(*bin), last.max(*bin))
        });
        let sum = |hours: &[Hour]| {
            let mut counts = Vec::from_iter((first_bin..=last_bin).map(|_| 0));
            for (bin, count) in hours.iter().flat_map(&bins) {
                *counts.get_mut(bin.abs_diff(first_bin) as usize)? += *count;
            }
            let from_ms = end_ms.saturating_sub((age(end_ms, hours.first()?.from_ms) + 1) * DAY_MS);
            counts.iter().any(|count| *count > 0).then_some((from_ms, counts))
        };
        Self {
            first_bin,
            days: days.into_iter().filter_map(sum).collect(),
        }
    }

    /// The fraction in each bin. The latest day has half of the weight, so that its new classes and ranges are tested too.
    fn shares(&self) -> Vec<(i32, f64)> {
        let width = self.days.first().map_or(0, |(_, counts)| counts.len());
        let mut shares = Vec::from_iter((self.first_bin..=i32::MAX).take(width).map(|bin| (bin, 0.0)));
        for (index, (_, counts)) in self.days.iter().enumerate() {
            let weight = (f64::from(index == 0) + 1.0 / self.days.len() as f64)
                / 2.0
                / counts.iter().sum::<u64>() as f64;
            for ((_, share), count) in shares.iter_mut().zip(counts) {
                *share += weight * *count as f64;
            }
        }
        shares
    }

    fn cuts(&self) -> impl Iterator<Item = i32> {
        let shares = self.shares();
        CUTS.into_iter().filter_map(move |mut remaining| {
            shares.iter().find_map(|(bin, share)| {
                remaining -= share;
                // The cut is at the nearer edge of the bin, which matters if one bin holds most requests.
                (remaining <= 0.0).then(|| bin - i32::from(-remaining > share / 2.0))
            })
        })
    }

    fn days(&self, is_counted: impl Fn(i32) -> bool) -> Vec<Day> {
        let day = |(from_ms, counts): &(u64, Vec<u64>)| {
            let counted = counts
                .iter()
                .zip(self.first_bin..)
                .filter(|(_, bin)| is_counted(*bin));
            let mean = Mean {
                count: counts.iter().sum::<u64>() as f64,
                sum: counted.map(|(count, _)| count).sum::<u64>() as f64,
            };
            Day {
                from_ms: *from_ms,
                mean,
            }
        };
        self.days.iter().map(day).collect()
    }
}
