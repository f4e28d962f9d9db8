//! What a released leaderboard says about the records that its scores leave out or clip, and about scores below chance.

use fieldmark_api::boards::{ModelOmissions, Omissions, RecordShare};
use fieldmark_fl::interval::{Release, mean_score};
use fieldmark_fl::normal::upper_quantile;
use fieldmark_fl::omissions::{self as counts, Share};
use fieldmark_fl::registry::Ranked;
use fieldmark_fl::registry::released::Reader;
use fieldmark_ledger::board::ResultInputs;
use fieldmark_ledger::catalogue::ReleaseView;
use fieldmark_protocol::task::{Extra, ScoreKind};
use fieldmark_results::number::significant;

use super::{Board, Fixed, covering_slices, model_name};
use crate::specs::challenges::ranking;

/// The chance that a model that guesses is called worse than that.
const FALSE_ALARM_RATE: f64 = 0.001;

/// A share as the API has it.
pub(super) fn record_share(share: Share) -> RecordShare {
    let [value, lo, hi] = [share.value, share.low, share.high].map(Fixed::from_f64);
    RecordShare {
        value,
        lo,
        hi,
        is_significant: share.is_significant,
    }
}

/// Adds them, if the task counts them.
pub(super) fn complete(board: &mut Board, inputs: &ResultInputs, release: &Release) {
    let (task, extra) = (&inputs.task.task, &inputs.task.task.statistics.extra);
    let Some(found) = counts::Omissions::of(release, &covering_slices(task)) else {
        return;
    };
    let classes = class_count(inputs);
    let condition_cap = fieldmark_eval::error_cap(extra).and_then(|cap| significant(cap, 3).parse().ok());
    let of_model = |(model, id)| ModelOmissions {
        name: model_name(inputs, &id),
        clipped: found
            .clipped(model)
            .filter(|_| !states_cap(extra))
            .map(record_share),
        failed: found.failed(model).map(record_share),
        low_condition_cap: found.condition_cap(model).and(condition_cap).map(Fixed::from_f64),
        is_below_chance: is_below_chance(release, model, extra, classes),
    };
    let omissions = Omissions {
        unmatched: record_share(found.unmatched()),
        classes,
        error_cap: extra.error_cap().map(Fixed::from_f64),
        out_of_range: found.out_of_range().map(record_share),
        models: (0..).zip(task.statistics.models()).map(of_model).collect(),
    };
    if omissions.models.iter().any(ModelOmissions::is_clipped) {
        board.ranking = ranking::describe_bound(extra);
    }
    board.notices.extend(omissions.notices());
    board.notices.extend(fewer_classes(inputs));
    board.omissions = Some(omissions);
}

/// Names the models that have fewer classes than another.
fn fewer_classes(inputs: &ResultInputs) -> Vec<String> {
    let named = inputs
        .releases
        .iter()
        .filter(|view| !view.release.labels.is_empty());
    let counts = Vec::from_iter(named.map(|view| (view, view.release.labels.len())));
    let most = counts.iter().map(|(_, count)| *count).max().unwrap_or(0);
    let notice = |(view, count): (&ReleaseView, usize)| {
        format!(
            "{} has {count} classes, and another model has {most}. All are scored on the same records, so it is incorrect on those \
             whose class it lacks.",
            model_name(inputs, &view.id)
        )
    };
    counts
        .into_iter()
        .filter(|(_, count)| *count < most)
        .map(notice)
        .collect()
}

/// Whether the metric is defined with a cap on errors that is within the task's.
fn states_cap(extra: &Extra) -> bool {
    let stated = Ranked::of(extra).and_then(|ranked| ranked.caps().error_max_micro);
    let both = stated.zip(extra.error_cap());
    both.is_some_and(|(stated, cap)| stated as f64 / 1e6 <= cap)
}

/// The task's classes, or else the most that one of its models has. `None` unless each model predicts one of a known number.
fn class_count(inputs: &ResultInputs) -> Option<usize> {
    let statistics = &inputs.task.task.statistics;
    let extra = &statistics.extra;
    if extra.target_range.is_some() || extra.ranking.as_ref().is_some_and(|ranking| ranking.multi_label) {
        return None;
    }
    let counts = inputs
        .releases
        .iter()
        .map(|view| ranking::class_count(&view.release));
    match extra.classes.len() {
        0 => counts.collect::<Option<Vec<_>>>()?.into_iter().max(),
        stated => Some(stated),
    }
}

/// By the ranking metric, or another from the same sums, that has a value for chance; otherwise by the accuracy of a uniform guess.
fn is_below_chance(release: &Release, model: u16, extra: &Extra, classes: Option<usize>) -> bool {
    let z = upper_quantile(FALSE_ALARM_RATE);
    let of_guess = |reader: Reader<'_>| match reader.metric().name {
        "balanced-accuracy" => classes.map(|classes| 1.0 / classes as f64),
        _ => reader.metric().chance(),
    };
    let mut readers = Reader::of(release)
        .into_iter()
        .flat_map(|ranked| std::iter::once(ranked).chain(ranked.related()));
    if let Some((ranked, chance)) = readers.find_map(|reader| Some((reader, of_guess(reader)?))) {
        let interval = ranked.score(model, None, z).full();
        return release.shows_any() && interval.is_some_and(|interval| interval.high.to_f64() < chance);
    }
    let accuracy = mean_score(release, model);
    let is_accuracy = extra.score == ScoreKind::Correct && release.shows_any();
    let found = accuracy
        .value()
        .zip(accuracy.full())
        .zip(classes.filter(|_| is_accuracy));
    found.is_some_and(|((value, interval), classes)| {
        let [value, high] = [value, interval.high].map(|end| end.to_f64().max(0.0));
        value + (high - value) * z / fieldmark_fl::normal::Z95 < 1.0 / classes as f64
    })
}

#[cfg(test)]
mod tests;
