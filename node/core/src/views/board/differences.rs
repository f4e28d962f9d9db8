//! The difference between every two models, in one window and pooled over several.

use fieldmark_api::boards::PairDifference;
use fieldmark_fl::board::{ScoreTable, WindowScores};
use fieldmark_fl::cast::to_u64;
use fieldmark_fl::rank::{Comparison, pooled, simultaneous_deviations};
use fieldmark_fl::registry::Ranked;
use fieldmark_protocol::RecordId;
use fieldmark_protocol::task::Statistics;

use super::{ModelRow, estimate};
use crate::specs::challenges::ranking;

/// Most times the records that are said to be needed.
const GROWTH_MAX: f64 = 1_000.0;

fn column(models: &[RecordId], id: &RecordId) -> Option<u16> {
    (0..).zip(models).find(|(_, own)| *own == id).map(|(at, _)| at)
}

fn deviations(models: usize) -> f64 {
    simultaneous_deviations(u16::try_from(models).unwrap_or(u16::MAX))
}

fn pairs(ids: &[RecordId]) -> impl Iterator<Item = [RecordId; 2]> {
    let later = |(at, first): (usize, &RecordId)| {
        Vec::from_iter(ids.iter().skip(at + 1).map(|second| [*first, *second]))
    };
    ids.iter().enumerate().flat_map(later)
}

fn shown([first, second]: [RecordId; 2], pair: &Comparison, records: f64, z: f64) -> PairDifference {
    let growth = pair.spread.growth_to_detect(pair.difference.to_f64(), z);
    let needed = growth
        .filter(|growth| !pair.is_significant() && *growth <= GROWTH_MAX)
        .map(|growth| {
            // Rounded up to two digits.
            let records = to_u64(growth.max(1.0) * records).max(1);
            let unit = 10_u64.pow(records.ilog10().saturating_sub(1));
            records.div_ceil(unit).saturating_mul(unit)
        });
    PairDifference {
        first,
        second,
        difference: estimate(pair.difference, pair.interval),
        conservative: pair.conservative,
        records_needed: needed,
        within_sites: false,
        windows: None,
    }
}

/// All pairs that can be compared, in the order of the rows.
pub(super) fn of_window(
    statistics: &Statistics,
    table: Option<&ScoreTable>,
    rows: &[ModelRow],
) -> Vec<PairDifference> {
    let Some(table) = table else { return Vec::new() };
    let (models, order) = (
        statistics.models(),
        Vec::from_iter(rows.iter().map(|row| row.release)),
    );
    let compare = |ids @ [first, second]: [RecordId; 2]| {
        let pair = Comparison::between(
            &table.comparisons,
            column(&models, &first)?,
            column(&models, &second)?,
        )?;
        Some(shown(
            ids,
            &pair,
            table.records.value.to_f64(),
            deviations(models.len()),
        ))
    };
    pairs(&order).filter_map(compare).collect()
}

/// The pairs of the newest released window that were compared in several. Unlike scores, differences pool across bin edges.
pub(super) fn over_windows(windows: &[(&Statistics, &WindowScores)]) -> Vec<PairDifference> {
    // The same sites in another window are not a new sample of sites.
    let Some((newest, measured)) = windows.last().filter(|(newest, _)| !newest.extra.per_site) else {
        return Vec::new();
    };
    let is_alike = |(own, scores): &&(&Statistics, &WindowScores)| {
        !own.extra.per_site
            && (&own.slices, own.extra.metric()) == (&newest.slices, newest.extra.metric())
            && own.extra.error_cap() == newest.extra.error_cap()
            && scores.ranked.map(Ranked::quantity) == measured.ranked.map(Ranked::quantity)
    };
    let alike = Vec::from_iter(
        windows
            .iter()
            .filter(is_alike)
            .map(|(own, scores)| (own.models(), *scores)),
    );
    let (models, metric) = (newest.models(), ranking::describe(&newest.extra));
    let pool = |ids @ [first, second]: [RecordId; 2]| {
        let compare = |(own, scores): &(Vec<RecordId>, &WindowScores)| {
            let pair = Comparison::between(&scores.comparisons, column(own, &first)?, column(own, &second)?)?;
            Some((scores.records.value.to_f64(), pair))
        };
        let (found, z) = (
            Vec::from_iter(alike.iter().filter_map(compare)),
            deviations(models.len()),
        );
        let pair = pooled(&found, z).filter(|_| found.len() > 1)?;
        Some(PairDifference {
            windows: Some(found.len()),
            ..shown(ids, &pair, found.iter().map(|(records, _)| records).sum(), z)
        })
    };
    let best_first = |[first, second]: [RecordId; 2]| {
        let is_ahead = |pair: &PairDifference| pair.difference.value.merit(metric.as_ref()).0 >= 0;
        pool([first, second])
            .filter(is_ahead)
            .or_else(|| pool([second, first]))
    };
    pairs(&models).filter_map(best_first).collect()
}
