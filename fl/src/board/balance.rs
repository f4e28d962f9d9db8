//! How imbalanced the labels are, as far as a released vector shows.

use crate::interval::{Estimate, Interval, Micro, Release, showable};
use crate::normal::Z95;
use crate::registry::Kind;
use crate::schema::{EntryKind, ExtraTable};

/// The fraction of records in the most frequent class, if it exceeds `limit` by more than the noise explains. Tables of one class
/// against the rest count the rest as a class.
#[must_use]
pub fn majority_share(release: &Release, limit: f64) -> Option<f64> {
    let extra = release.schema().params().statistics.extra;
    let (model, slice) = (0, 0);
    let read = |kind: &dyn Fn(u16) -> EntryKind| -> Vec<Estimate> {
        (0..).map_while(|cell| release.count(kind(cell))).collect()
    };
    let table = |table| {
        read(&|cell| EntryKind::Cell {
            table,
            model,
            slice,
            cell,
        })
    };
    let (histogram, mut ranked) = (
        table(ExtraTable::Histogram),
        read(&|cell| EntryKind::Ranked { model, slice, cell }),
    );
    let setting = extra.ranked.map(|ranked| ranked.setting).unwrap_or_default();
    let is_weighted = extra
        .ranked
        .is_some_and(|ranked| ranked.caps().person_rows.is_some() || extra.positives_max.is_some());
    if is_weighted || setting.kind != Kind::Class || setting.bins == 0 && ranked.len() != 4 {
        ranked.clear();
    }
    // Each table with its number of classes, and of adjacent cells that belong to one class.
    let classes = usize::from(extra.classes);
    let tables = [
        (classes, classes, table(ExtraTable::Confusion)),
        (2, ranked.len() / 2, ranked),
        (2, histogram.len() / 2, histogram),
        (2, 2, table(ExtraTable::GroupConfusion)),
    ];
    let (classes, width, cells) = tables.into_iter().find(|(_, _, cells)| !cells.is_empty())?;
    let count = |class| -> Estimate {
        cells
            .chunks(width.max(1))
            .skip(class)
            .step_by(classes)
            .flatten()
            .copied()
            .sum()
    };
    let largest = (0..classes)
        .map(count)
        .max_by(|one, other| one.value.total_cmp(&other.value))?;
    let all: Estimate = cells.iter().copied().sum();
    let variance =
        (1.0 - limit) * (1.0 - limit) * largest.variance + limit * limit * (all.variance - largest.variance);
    let is_clear = largest.value - limit * all.value > Z95 * libm::sqrt(variance);
    (is_clear && release.shows_any() && all.value > 0.0).then(|| (largest.value / all.value).min(1.0))
}

/// Each class's fraction of the labelled records, with a 95% interval for the noise. Empty unless the task counts them, and
/// they are enough to be shown.
#[must_use]
pub fn class_shares(release: &Release) -> Vec<(Micro, Interval)> {
    let counts = Vec::from_iter((0..).map_while(|class| release.count(EntryKind::Class { class })));
    let all: Estimate = counts.iter().copied().sum();
    let share = |count: &Estimate| {
        let share = (count.value / all.value).clamp(0.0, 1.0);
        let variance =
            (1.0 - share) * (1.0 - share) * count.variance + share * share * (all.variance - count.variance);
        let half = Z95 * libm::sqrt(variance) / all.value;
        let [low, high] = [share - half, share + half].map(|end| Micro::from_f64(end.clamp(0.0, 1.0)));
        (Micro::from_f64(share), Interval { low, high })
    };
    counts.iter().filter(|_| showable(&all)).map(share).collect()
}
