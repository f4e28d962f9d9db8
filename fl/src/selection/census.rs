//! Counts predictions by time, and groups them into the periods that [`super::assess`] compares.

use std::collections::{BTreeMap, BTreeSet};

use super::{Count, Counts, Period};

/// The most periods.
const PERIODS_MAX: u64 = 32;
/// The fewest predictions in a period, on average.
const PERIOD_PREDICTIONS_MIN: u64 = 25;
/// The first and the last time with labels may be labelled only in part. Up to this fraction of the labels, they are not compared.
const EDGE_FRACTION_MAX: f64 = 0.03;

/// What is counted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Key {
    /// The index of the predicted class.
    Predicted(usize),
    /// The bin of the score.
    Score(i16),
    /// The index of the label's class.
    Label(usize),
    /// A label that equals the prediction.
    Correct,
}

/// The bin of the probability of the second of two classes, or else of the likeliest. Bins are half a unit of log-odds wide. Stored
/// totals use them, so they must not change.
#[expect(clippy::cast_possible_truncation, reason = "clamped")]
pub fn probability_bin(probabilities: &[f32]) -> Option<i16> {
    let probability = match probabilities {
        [] => return None,
        [_, second] => *second,
        _ => probabilities.iter().copied().fold(0.0, f32::max),
    };
    Some(
        (2.0 * libm::logf(probability / (1.0 - probability)))
            .floor()
            .clamp(-32.0, 32.0) as i16,
    )
}

/// The bin of a predicted value. Bins are about 9% of the magnitude wide, so that no scale has to be known. They are stored too.
#[expect(clippy::cast_possible_truncation, reason = "clamped")]
pub fn value_bin(value: f64) -> i16 {
    (8.0 * (libm::log2(value.abs()) + 30.0))
        .clamp(0.0, 1_000.0)
        .copysign(value) as i16
}

/// Counts of predictions and of the labelled ones among them. Memory grows with the number of distinct times.
#[derive(Clone, Debug, Default)]
pub struct Census {
    classes: usize,
    /// All predictions, and the labelled ones.
    counts: BTreeMap<(u64, Key), [u64; 2]>,
}

impl Census {
    /// An empty census of a model with this many classes; 0 for a regressor.
    pub fn new(classes: usize) -> Self {
        Self {
            classes,
            counts: BTreeMap::new(),
        }
    }

    /// Counts predictions, whether or not they have a label. The time can have any unit.
    pub fn add_predictions(&mut self, time: u64, key: Key, count: u64) {
        let [all, _] = self.counts.entry((time, key)).or_default();
        *all += count;
    }

    /// Counts the labelled ones among them.
    pub fn add_labelled(&mut self, time: u64, key: Key, count: u64) {
        let [_, labelled] = self.counts.entry((time, key)).or_default();
        *labelled += count;
    }

    /// The counts by period.
    pub fn counts(&self) -> Counts {
        let times = self.compared_times();
        let size: u64 = times.iter().map(|(_, [all, _])| all).sum();
        let length = size
            .div_ceil((size / PERIOD_PREDICTIONS_MIN).clamp(1, PERIODS_MAX))
            .max(1);
        let (mut starts, mut before) = (BTreeMap::new(), 0);
        for (time, [all, _]) in &times {
            starts.entry(before / length).or_insert(*time);
            before += all;
        }
        let starts = Vec::from_iter(starts.into_values());
        let bins = self.counts.keys().filter_map(|(_, key)| match key {
            Key::Score(bin) => Some(*bin),
            _ => None,
        });
        let bins = Vec::from_iter(BTreeSet::from_iter(bins));
        let mut outside = Period {
            classes: vec![Count::default(); self.classes],
            scores: vec![Count::default(); bins.len()],
            labels: vec![0.0; self.classes],
            correct: 0.0,
        };
        let mut periods = vec![outside.clone(); starts.len()];
        for ((time, key), [all, labelled]) in &self.counts {
            let index = starts.partition_point(|start| start <= time).checked_sub(1);
            let index = index.filter(|_| times.last().is_some_and(|(last, _)| time <= last));
            let period = index
                .and_then(|index| periods.get_mut(index))
                .unwrap_or(&mut outside);
            let count = Count {
                labelled: *labelled as f64,
                unlabelled: all.saturating_sub(*labelled) as f64,
                noise_variance: 0.0,
            };
            add(period, *key, &bins, &count);
        }
        Counts {
            periods,
            outside,
            ..Counts::default()
        }
    }

    /// The times from the first label to the last, with their predictions and labels.
    fn compared_times(&self) -> Vec<(u64, [u64; 2])> {
        let mut times: BTreeMap<u64, [u64; 2]> = BTreeMap::new();
        for ((time, key), [all, labelled]) in &self.counts {
            if matches!((key, self.classes), (Key::Predicted(_), _) | (Key::Score(_), 0)) {
                let [sum, labelled_sum] = times.entry(*time).or_default();
                *sum += all;
                *labelled_sum += labelled;
            }
        }
        let labels: u64 = times.values().map(|[_, labelled]| labelled).sum();
        let mut with_labels = times.iter().filter(|(_, [_, labelled])| *labelled > 0);
        let Some(first) = with_labels.next() else {
            return Vec::new();
        };
        let last = with_labels.next_back().unwrap_or(first);
        let is_edge =
            |[_, labelled]: &[u64; 2]| u64::from((*labelled as f64) < EDGE_FRACTION_MAX * labels as f64);
        let span = first.0.saturating_add(is_edge(first.1))..=last.0.saturating_sub(is_edge(last.1));
        times
            .into_iter()
            .filter(|(time, _)| span.contains(time))
            .collect()
    }
}

fn add(period: &mut Period, key: Key, bins: &[i16], count: &Count) {
    let cell = match key {
        Key::Predicted(class) => period.classes.get_mut(class),
        Key::Score(bin) => period.scores.get_mut(bins.partition_point(|other| *other < bin)),
        Key::Label(class) => {
            (period.labels.get_mut(class).into_iter()).for_each(|labels| *labels += count.labelled);
            None
        }
        Key::Correct => {
            period.correct += count.labelled;
            None
        }
    };
    cell.into_iter().for_each(|cell| *cell = cell.plus(count));
}
