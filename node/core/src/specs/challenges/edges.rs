//! The bin edges or knots of later windows. They follow from signed tasks and released sums, so they reveal nothing new.
//!
//! A model keeps edges that suit it, because only windows with equal edges can pool their scores.

use fieldmark_fl::interval::Release;
use fieldmark_fl::registry::knots::{Reference, assumed_edges, score_cells};
use fieldmark_fl::registry::released::Reader;
use fieldmark_fl::registry::{Histogram, Ranked};
use fieldmark_fl::schema::Schema;
use fieldmark_ledger::series::Window;
use fieldmark_ledger::{batch, catalogue};
use fieldmark_protocol::RecordId;
use fieldmark_protocol::machine::{Read, StoreError};
use fieldmark_protocol::task::{Extra, Ranking, Statistics, Task};

use crate::aggregation::params::{noises, schema_params};
use crate::aggregation::reveal;

/// The number of bins of the ranking metric, if it has any.
#[must_use]
pub fn bins(extra: &Extra) -> Option<u16> {
    Some(Ranked::of(extra)?.setting.bins).filter(|bins| *bins > 0)
}

/// Whether some model has the default edges.
#[must_use]
pub fn has_default(statistics: &Statistics) -> bool {
    let binned = statistics.extra.ranking.as_ref().zip(bins(&statistics.extra));
    binned.is_some_and(|(ranking, _)| ranking.edges.contains(&assumed_edges(ranking)))
}

/// Gives `now` the edges, cell scores and error caps of `agreed`, so that the two can be compared. They change neither the sensitivity nor the cost.
pub(crate) fn disregard(now: &mut Extra, agreed: &Extra) {
    super::omissions::disregard(now, agreed);
    if let (true, Some(now), Some(agreed)) = (bins(now) == bins(agreed), &mut now.ranking, &agreed.ranking) {
        now.edges.clone_from(&agreed.edges);
        if let (Some(now), Some(agreed)) = (&mut now.pairing, &agreed.pairing) {
            now.scores.clone_from(&agreed.scores);
        }
    }
}

/// A model's column and edges.
fn of<'s>(statistics: &'s Statistics, release: &RecordId) -> Option<(u16, &'s Vec<i32>)> {
    let mut all = statistics
        .models()
        .into_iter()
        .zip((0..).zip(&statistics.extra.ranking.as_ref()?.edges));
    all.find(|(id, _)| id == release).map(|(_, found)| found)
}

/// Gives each release its previous edges, or those of the last entered release of its model, or the default ones.
pub(crate) fn inherit(
    store: &dyn Read,
    before: &Statistics,
    next: &mut Statistics,
) -> Result<(), StoreError> {
    let models = next.models();
    let assumed = before
        .extra
        .ranking
        .as_ref()
        .filter(|ranking| ranking.bins() > 0)
        .map(assumed_edges);
    let (Some(assumed), Some(ranking)) = (assumed, &mut next.extra.ranking) else {
        return Ok(());
    };
    let model = |id: &RecordId| catalogue::release(store, id).map(|view| view.map(|view| view.model()));
    ranking.edges.clear();
    for id in &models {
        let mut found = of(before, id);
        for other in before.releases.iter().rev() {
            if found.is_none() && model(other)? == model(id)? {
                found = of(before, other);
            }
        }
        ranking
            .edges
            .push(found.map_or(&assumed, |(_, edges)| edges).clone());
    }
    Ok(())
}

/// Moves default edges, and those that proved too coarse, to the quantiles of the latest released window.
pub(crate) fn refine(store: &dyn Read, windows: &[Window], next: &mut Statistics) -> Result<(), StoreError> {
    super::omissions::widen(store, windows, &mut next.extra)?;
    let models = next.models();
    let (Some(bins), Some(ranking)) = (bins(&next.extra), &mut next.extra.ranking) else {
        return Ok(());
    };
    for window in windows.iter().rev() {
        let (task, batch) = (&window.task.task, batch::batch(store, window.task.batch())?);
        if let Some(sum) = reveal::sum(task, &batch).filter(|_| batch.phase == batch::Phase::Released) {
            refine_by((task, &sum), &models, ranking, bins);
            break;
        }
    }
    Ok(())
}

fn refine_by(window: (&Task, &[i128]), models: &[RecordId], ranking: &mut Ranking, bins: u16) {
    let (assumed, before) = (assumed_edges(ranking), ranking.edges.clone());
    let is_paired = ranking.pairing.is_some();
    let mut references = Vec::new();
    for (model, (id, edges)) in models.iter().zip(&mut ranking.edges).enumerate() {
        let Some(found) = histogram(window, id, edges) else {
            continue;
        };
        let reference = Reference::of_histogram(&found, edges).filter(|_| is_paired);
        let better = match is_paired {
            true => reference.as_ref().and_then(|reference| reference.knots(bins)),
            false => found.next_edges(edges, bins),
        };
        // At its own quantiles, even a random model has an error of only 2 / (3 · bins).
        let is_coarse = *edges == assumed || found.auroc_binning_error() > Some(1.0 / f64::from(bins));
        if let Some(better) = better.filter(|better| is_coarse && better.is_sorted()) {
            *edges = better;
        }
        references.extend(reference.map(|reference| (model, reference)));
    }
    // All models share the cell scores, so those that keep their knots count too.
    if ranking.edges != before {
        score_cells(
            ranking,
            references.iter().map(|(model, reference)| (*model, reference)),
        );
    }
}

/// A model's histogram on the largest slice of a released window, if it had these edges there.
fn histogram((task, sum): (&Task, &[i128]), id: &RecordId, edges: &[i32]) -> Option<Histogram> {
    let (model, _) = of(&task.statistics, id).filter(|(_, used)| used.as_slice() == edges)?;
    let schema = Schema::new(&schema_params(task)).ok()?;
    let release = Release::new(&schema, sum, task.privacy.sigma_squared, noises(task)).ok()?;
    let largest = (0..schema.params().slices)
        .min_by(|one, other| release.views(*other).value.total_cmp(&release.views(*one).value))?;
    Reader::of(&release)?.histogram(model, largest)
}
