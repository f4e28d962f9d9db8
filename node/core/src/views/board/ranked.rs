//! What a leaderboard shows of a ranking metric and of histograms: related metrics, binning errors, curves and notices.

use fieldmark_api::boards::SliceCurves;
use fieldmark_fl::board::majority_share;
use fieldmark_fl::interval::{Release, Score, mean_score};
use fieldmark_fl::metrics::score_histogram;
use fieldmark_fl::normal::Z95;
use fieldmark_fl::registry::released::Reader;
use fieldmark_fl::registry::{ACCURACY, Definition};
use fieldmark_ledger::board::ResultInputs;
use fieldmark_protocol::release::ClassScores;
use fieldmark_protocol::task::{ScoreKind, Statistics};
use fieldmark_results::{Curves, IMBALANCED_MAJORITY, Warning};

use super::{Board, Fixed, MetricCell, calibration, cell, fixed};

/// A model's ranking metric, the others that follow from the same sums, and its accuracy. All are means over slices.
pub(super) fn metrics(release: &Release, model: u16, statistics: &Statistics) -> Vec<MetricCell> {
    let Some(ranked) = Reader::of(release).filter(|_| release.shows_any()) else {
        return Vec::new();
    };
    let extra = &statistics.extra;
    let positive = extra.positive.and_then(|at| extra.classes.get(usize::from(at)));
    let named = |metric: &Definition, score: Score| {
        let (cell, mut letters) = (cell(&score), metric.title.chars());
        MetricCell {
            metric: metric.name.to_owned(),
            label: match metric.title.chars().nth(1) {
                // As in nDCG.
                Some('A'..='Z') => metric.title.to_owned(),
                _ => letters
                    .next()
                    .into_iter()
                    .flat_map(char::to_uppercase)
                    .chain(letters)
                    .collect(),
            },
            slice: None,
            class: positive.filter(|_| metric.uses_positive()).cloned(),
            positive: metric.uses_positive() && positive.is_some(),
            macro_average: metric.uses_positive() && positive.is_none(),
            binning_error: None,
            value: cell.score,
            lo: cell.lo,
            hi: cell.hi,
            noise_lo: cell.noise_lo,
            noise_hi: cell.noise_hi,
            conservative: cell.conservative,
            reason: cell.hidden,
        }
    };
    let related = ranked.related().map(|one| MetricCell {
        binning_error: one.binning_error(model, None).map(fixed),
        ..named(one.metric(), one.score(model, None, Z95))
    });
    let has_accuracy = extra.score == ScoreKind::Correct && *ranked.metric() != ACCURACY;
    related
        .chain(has_accuracy.then(|| named(&ACCURACY, mean_score(release, model))))
        .collect()
}

/// Adds the curves, the class balance and the notices to a released leaderboard.
pub(super) fn complete(board: &mut Board, inputs: &ResultInputs, release: &Release) {
    let statistics = &inputs.task.task.statistics;
    for (model, id) in (0..).zip(&statistics.models()) {
        if calibration::scores(inputs, id) != ClassScores::Unusable
            && let Some(row) = board.models.iter_mut().find(|row| row.release == *id)
        {
            row.curves = curves(release, model, statistics, calibration::applies(inputs, id));
        }
    }
    board.majority_share = majority_share(release, IMBALANCED_MAJORITY).map(Fixed::from_f64);
    let imbalance = board.imbalance().filter(|_| !board.is_misleading());
    let mut notices = Vec::from_iter(imbalance.map(|cause| Warning::from(cause).message));
    if let Some(ranked) = Reader::of(release) {
        let conservative = "Comparisons and rank sets are conservative: this metric has no paired statistics, so they assume the \
                            worst correlation between models.";
        let is_unbounded = board.influence.is_none() && !board.per_site;
        let comparisons = match (ranked.is_paired(), is_unbounded) {
            (true, false) => None,
            (true, true) => {
                Some("The effect of a dishonest contributor on this metric is not bounded.".to_owned())
            }
            (false, false) => Some(conservative.to_owned()),
            (false, true) => Some(format!(
                "{conservative} The effect of a dishonest contributor on it is not bounded."
            )),
        };
        notices.extend(comparisons);
        let errors =
            (0..release.schema().params().models).filter_map(|model| ranked.binning_error(model, None));
        notices.extend(errors.max().map(fixed).map(|error| match ranked.is_paired() {
            true => format!("The metric is computed from binned scores. A model's interval allows up to ±{error} for that."),
            false => format!("The metric is computed from binned scores. Its intervals include the binning error, which is at most ±{error}."),
        }));
    }
    board.notices.extend(notices);
}

/// From the ranking metric's histograms by slice, or else from the `score-histogram` statistic.
fn curves(
    release: &Release,
    model: u16,
    statistics: &Statistics,
    has_probabilities: bool,
) -> Vec<SliceCurves> {
    let of_slice = |(slice, name): (u16, &String)| {
        let edges = statistics.extra.ranking.as_ref()?.edges.get(usize::from(model))?;
        let curves = Reader::of(release)?.histogram(model, slice)?.curves(edges)?;
        release.shows(slice).then(|| (Some(name.clone()), curves))
    };
    let mut all: Vec<_> = (0..).zip(&statistics.slices).filter_map(of_slice).collect();
    if all.is_empty() && release.shows_any() {
        all.extend(
            score_histogram(release, model, None)
                .and_then(|(counts, edges)| Some((None, counts.curves(&edges)?))),
        );
    }
    let rounded = |points: &[[f64; 2]]| -> Vec<[f64; 2]> {
        points
            .iter()
            .map(|point| point.map(|at| Fixed::from_f64(at).to_f64()))
            .collect()
    };
    let is_distorted = Reader::of(release).is_some_and(|ranked| ranked.distorts_prevalence());
    let shown = all.into_iter().map(|(slice, found)| SliceCurves {
        slice,
        curves: Curves {
            roc: rounded(&found.roc),
            precision_recall: if is_distorted {
                Vec::new()
            } else {
                rounded(&found.precision_recall)
            },
            calibration: if has_probabilities && !is_distorted && statistics.extra.person_rows().is_none() {
                rounded(&found.calibration)
            } else {
                Vec::new()
            },
        },
    });
    shown.collect()
}
