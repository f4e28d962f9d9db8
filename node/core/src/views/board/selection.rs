//! The leaderboard of an improvement campaign's selection: the parent and its next version, on the held-out records.

use fieldmark_api::boards::{ModelOmissions, Omissions, PairDifference, RankingMetric, Weaknesses};
use fieldmark_api::campaigns::{
    FindingChange, HeldOutScores, MetricChange, NamedRelease, OriginalDomain, Outcome, SelectionDecision,
    TrainedClasses,
};
use fieldmark_fl::cast::to_u64;
use fieldmark_fl::head::last_layer;
use fieldmark_fl::holdout::{Bounded, Compared, Decision, Selection};
use fieldmark_fl::registry::KindInfo;
use fieldmark_ledger::board::ResultInputs;
use fieldmark_ledger::campaigns as ledger;
use fieldmark_protocol::RecordId;
use fieldmark_protocol::campaign::{Improvement, ParentFinding};
use fieldmark_protocol::machine::{Read, StoreError};
use fieldmark_results::{
    ConditionChange, ConditionVerdict, ConditionsTested, MetricValue, ScoredCondition, Verdicts,
};

use super::findings::by_name;
use super::omissions::record_share;
use super::{AgainstParent, Board, Cell, Estimate, Fixed, ModelRow, model_name};
use crate::aggregation::course::{Lesson, Selected, Trainer, read_selection};

#[cfg(test)]
mod tests;

const NOT_RUN: &str = "The companies scored the correction, and not the published files of the new version. Anyone can recompute those \
                       from the campaign's rounds.";

/// Adds the result of a selection. Other leaderboards stay as they are.
pub(super) fn complete(store: &dyn Read, board: &mut Board, inputs: &ResultInputs) -> Result<(), StoreError> {
    let Some(view) = &inputs.campaign else {
        return Ok(());
    };
    let (Some(terms), Some(parent), Some(selection)) = (
        view.campaign.method.improvement(),
        board.models.first().cloned(),
        read_selection(store, view, &inputs.task)?,
    ) else {
        return Ok(());
    };
    let selected = Selected::of(store, view, &ledger::steps(store, view)?)?;
    let result = selected
        .filter(|one| one.task == inputs.task.id)
        .and_then(|one| one.result);
    let named = NamedRelease {
        release: parent.release,
        name: (!inputs.missing.contains(&parent.release)).then(|| parent.name.clone()),
    };
    let mut scores = scores(&selection, terms, named, (inputs.task.id, board.trusted));
    if let Some(info) = KindInfo::of(&view.campaign.round.statistics.extra) {
        scores.metrics = Vec::from_iter(
            selection
                .headline
                .map(|own| compared(info.metric.title, own, false)),
        );
    } else if let Some(loss) = scores
        .metrics
        .first_mut()
        .filter(|_| view.campaign.method.last_layer().is_some())
    {
        loss.name.push_str(" against the parent's best temperature");
    }
    let version = inputs
        .releases
        .iter()
        .find(|one| Some(one.id) == result)
        .map(|view| ModelRow {
            release: view.id,
            name: model_name(inputs, &view.id),
            author: Some(view.author),
            withdrawn: view.withdrawn.is_some(),
            weaknesses: Some(weaknesses(&selection, &scores, terms, &parent.name)),
            ..parent.clone()
        });
    if let Some(headline) = scores.headline() {
        add_scores(board, headline, parent, version);
    }
    add_omissions(
        board,
        &scores,
        terms,
        inputs.task.task.statistics.extra.error_cap(),
    );
    let margin = selection.records_margin;
    board.records = Some(estimate(Bounded {
        value: selection.records,
        low: (selection.records - margin).max(0.0),
        high: selection.records + margin,
    }));
    board.expected.records = scores.records;
    board.caveats.push(NOT_RUN.to_owned());
    board.selection = Some(Box::new(scores.clone()));
    scores.warnings = board.conclusion().warnings;
    board.selection = Some(Box::new(scores));
    Ok(())
}

/// What a fraction of a last layer's change loses on its public rows. No leaderboard has this, because a proof has no basis.
#[must_use]
pub fn original_domain(lesson: &Lesson, fraction: f64) -> Option<OriginalDomain> {
    let Trainer::LastLayer(setup, basis) = &lesson.trainer else {
        return None;
    };
    let found = last_layer::OriginalDomain::of((*setup, lesson.recipe), basis, &lesson.released, fraction)?;
    Some(OriginalDomain {
        rows: to_u64(found.accuracy.records),
        is_labelled: found.is_labelled,
        change: compared("accuracy", found.accuracy, false),
    })
}

fn rank_by_error(board: &mut Board, headline: &MetricChange) {
    "mae".clone_into(&mut board.metric);
    let bound = if headline.name == "MAE" { "" } else { "at least; " };
    board.ranking = Some(RankingMetric {
        name: board.metric.clone(),
        label: format!("MAE ({bound}lower is better)"),
        lower_is_better: true,
        min: Some(Fixed(0)),
        max: None,
        positive: None,
        threshold: None,
        settings: Vec::new(),
    });
}

/// The rows of the parent and of the next version, best first.
fn add_scores(board: &mut Board, headline: &MetricChange, parent: ModelRow, version: Option<ModelRow>) {
    if headline.in_target_units {
        rank_by_error(board, headline);
    }
    let scored = |row: ModelRow, score: Option<Estimate>, rank| {
        let field = Cell {
            score: score.map(|own| own.value),
            lo: score.map(|own| own.lo),
            hi: score.map(|own| own.hi),
            ..Cell::default()
        };
        let slices = board
            .slices
            .iter()
            .map(|name| (name.clone(), field.clone()))
            .collect();
        ModelRow {
            rank,
            field,
            slices,
            ..row
        }
    };
    let [own, theirs] = match headline.outcome {
        _ if version.is_none() => [[1, 1]; 2],
        Outcome::Better => [[1, 1], [2, 2]],
        Outcome::Worse => [[2, 2], [1, 1]],
        Outcome::NoSignificantDifference => [[1, 2]; 2],
    };
    let against_parent = Some(AgainstParent {
        release: parent.release,
        name: parent.name.clone(),
        difference: headline.difference,
    });
    let version = version.map(|row| ModelRow {
        against_parent,
        ..scored(row, headline.candidate, own)
    });
    let mut rows = Vec::from_iter(version);
    rows.push(scored(parent, headline.parent, theirs));
    let Estimate { value, lo, hi } = headline.difference;
    let mut difference = headline.difference;
    if value.merit(board.ranking.as_ref()) < Fixed(0) {
        rows.reverse();
        let [value, lo, hi] = [value, hi, lo].map(|end| Fixed(end.0.saturating_neg()));
        difference = Estimate { value, lo, hi };
    }
    if let [first, second] = rows.as_slice() {
        board.separable = headline.outcome != Outcome::NoSignificantDifference;
        board.differences = vec![PairDifference {
            first: first.release,
            second: second.release,
            difference,
            conservative: false,
            records_needed: None,
            within_sites: false,
            windows: None,
        }];
    }
    let field = headline
        .parent
        .map_or(Fixed(0), |own| Fixed(own.hi.0.saturating_sub(own.lo.0) / 2));
    board.models = rows;
    (board.expected.field, board.expected.slice) = (field, field);
}

/// Only the parent's errors are counted, but a clipped one makes both scores lower bounds.
fn add_omissions(board: &mut Board, scores: &HeldOutScores, terms: &Improvement, error_cap: Option<f64>) {
    let Some(counted) = scores.unmatched.or(scores.clipped) else {
        return;
    };
    let none = fieldmark_api::boards::RecordShare {
        value: Fixed(0),
        lo: Fixed(0),
        hi: Fixed(0),
        is_significant: false,
    };
    let of_model = |row: &ModelRow| ModelOmissions {
        name: row.name.clone(),
        clipped: scores.clipped,
        failed: None,
        low_condition_cap: None,
        is_below_chance: scores.is_below_chance && row.release == scores.parent.release,
    };
    board.omissions = Some(Omissions {
        unmatched: if scores.clipped.is_some() { none } else { counted },
        classes: Some(terms.classes.len()).filter(|count| *count > 0),
        error_cap: error_cap.map(Fixed::from_f64),
        out_of_range: None,
        models: board.models.iter().map(of_model).collect(),
    });
}

/// The figures of a selection, without its warnings.
fn scores(
    selection: &Selection,
    terms: &Improvement,
    parent: NamedRelease,
    (task, trusted): (RecordId, bool),
) -> HeldOutScores {
    let (omitted, is_regression) = (selection.omitted.map(record_share), selection.error_cap.is_some());
    let recalls = terms.classes.iter().zip(&selection.recalls);
    HeldOutScores {
        kept: selection.kept(),
        fraction: selection.fraction,
        decision: match selection.decision {
            Decision::Kept => SelectionDecision::Kept,
            Decision::TooFewRecords => SelectionDecision::TooFewRecords,
            Decision::NoSignificantGain => SelectionDecision::NoSignificantGain,
            Decision::LowersRecall => SelectionDecision::LowersRecall,
            Decision::LowersAccuracy => SelectionDecision::LowersAccuracy,
        },
        records: to_u64(selection.records.round()),
        metrics: metrics(selection),
        recalls: recalls
            .filter_map(|(class, recall)| recall.map(|own| compared(class, own, false)))
            .collect(),
        balanced_accuracy: selection
            .balanced
            .map(|own| compared("balanced accuracy", own, false)),
        findings: findings(selection, terms).map(|(finding, _)| finding).collect(),
        classes: TrainedClasses::of(&terms.classes, &selection.trained),
        original_domain: None,
        unmatched: omitted.filter(|_| !is_regression),
        clipped: omitted.filter(|_| is_regression),
        is_below_chance: omitted.is_some() && is_below_chance(selection),
        parent,
        task,
        trusted,
        warnings: Vec::new(),
    }
}

/// The verdict on each finding of the parent, with its figures. Without a new version, none is fixed.
fn findings(
    selection: &Selection,
    terms: &Improvement,
) -> impl Iterator<Item = (FindingChange, Option<Compared>)> {
    let mut tested = selection.findings.iter();
    terms.findings.iter().map(move |finding| {
        let (class, figures) = match finding {
            ParentFinding::Levels { .. } => (None, tested.next()),
            ParentFinding::Class(at) => (
                terms.classes.get(usize::from(*at)),
                selection.recalls.get(usize::from(*at)),
            ),
            ParentFinding::Other(_) => (None, None),
        };
        let (figures, is_regression) = (figures.copied().flatten(), selection.error_cap.is_some());
        let change =
            figures.map(|own| compared(if is_regression { "MAE" } else { "accuracy" }, own, is_regression));
        let remainder = selection.kept().and(figures).map(|own| selection.remainder(&own));
        let found = FindingChange {
            condition: terms.condition(finding).unwrap_or_default(),
            class: class.cloned(),
            verdict: match change.as_ref().map(|own| own.outcome) {
                Some(Outcome::Worse) => ConditionVerdict::Worse,
                Some(Outcome::Better) if let Some(remainder) = remainder => {
                    fieldmark_eval::verdict_after_gain(remainder)
                }
                _ => ConditionVerdict::Remaining,
            },
            change,
        };
        (found, figures)
    })
}

/// The same verdicts in the form that every result has. A recall that fell is `worse` too.
fn weaknesses(
    selection: &Selection,
    scores: &HeldOutScores,
    terms: &Improvement,
    parent: &str,
) -> Weaknesses {
    let mut all = terms.clone();
    let classes = (0..=u16::MAX).take(terms.classes.len()).map(ParentFinding::Class);
    all.findings
        .extend(classes.filter(|class| !terms.findings.contains(class)));
    let (mut conditions, mut scored) = (Vec::new(), Vec::new());
    let records = selection.headline.map_or(selection.records, |own| own.records);
    for (at, (finding, figures)) in findings(selection, &all).enumerate() {
        scored.extend(figures.map(|own| ScoredCondition {
            family: match all.findings.get(at) {
                Some(ParentFinding::Levels { column, .. }) => {
                    let name = terms
                        .columns
                        .get(usize::from(*column))
                        .map(|own| own.name.as_str());
                    format!("column {}", name.unwrap_or_default())
                }
                _ => "true class".to_owned(),
            },
            condition: finding.condition.clone(),
            class: finding.class.clone(),
            share: rounded((own.records / records).clamp(0.0, 1.0)),
            is_share_minimum: false,
            value: rounded(own.corrected.value),
            lo: rounded(own.corrected.low),
            hi: rounded(own.corrected.high),
        }));
        if at < terms.findings.len() || finding.verdict == ConditionVerdict::Worse {
            let [value, lo, hi] = figures.map_or([0.0; 3], |own| {
                [own.change.value, own.change.low, own.change.high].map(rounded)
            });
            conditions.push(ConditionChange {
                condition: finding.condition,
                verdict: finding.verdict,
                change: figures.map(|_| MetricValue { value, lo, hi }),
            });
        }
    }
    let in_target_units = selection.error_cap.is_some();
    let metric = match scores.headline() {
        _ if in_target_units => "mean absolute error",
        Some(headline) => &headline.name,
        None => "accuracy",
    }
    .to_owned();
    let verdicts = (!conditions.is_empty()).then(|| Verdicts {
        parent: parent.to_owned(),
        metric: metric.clone(),
        in_target_units,
        conditions,
    });
    Weaknesses {
        findings: Vec::new(),
        conditions_scored: scored.len(),
        detectable_drop: None,
        windows_pooled: 1,
        since_parent: verdicts.as_ref().map(|own| by_name(own, scores.parent.release)),
        verdicts,
        tested: Some(ConditionsTested {
            metric,
            in_target_units,
            overall: selection.headline.map_or(0.0, |own| rounded(own.corrected.value)),
            scores: scored,
            ..ConditionsTested::default()
        }),
        unresolved: Vec::new(),
        is_held_out: true,
    }
}

fn rounded(value: f64) -> f64 {
    Fixed::from_f64(value).to_f64()
}

/// Whether a classifier's accuracy is below that of a uniform guess, and so is its mean recall if all classes have one.
fn is_below_chance(selection: &Selection) -> bool {
    let classes = selection.recalls.len() as f64;
    let recalls = selection
        .recalls
        .iter()
        .map(|recall| Some(recall.as_ref()?.parent.high));
    let is_low = |accuracy: Compared| accuracy.parent.high * classes < 1.0;
    classes > 1.0
        && selection.headline.is_some_and(is_low)
        && recalls.sum::<Option<f64>>().is_none_or(|sum| sum < 1.0)
}

/// The loss, and the accuracy or MAE.
fn metrics(selection: &Selection) -> Vec<MetricChange> {
    let is_regression = selection.error_cap.is_some();
    // In the target's squared unit, a change is unreadable and can exceed the range of fixed-point numbers.
    let error = selection
        .headline
        .map(|headline| headline.parent.value)
        .filter(|error| is_regression && *error > 0.0);
    let unit = error.map_or(1.0, |error| error * error);
    let name = match is_regression {
        false if selection.is_class_weighted => "clipped class-weighted log-loss",
        false => "clipped log-loss",
        true if error.is_some() => "clipped squared error / parent's MAE²",
        true => "clipped squared error",
    };
    let Some(Bounded { value, low, high }) = selection.loss_change else {
        return Vec::new();
    };
    let [value, low, high] = [value, low, high].map(|end| end / unit);
    let headline = selection.headline.map(|headline| match is_regression {
        false => compared("accuracy", headline, false),
        true if selection.omitted.is_some_and(|share| share.is_significant) => {
            compared("MAE (at least)", headline, true)
        }
        true => compared("MAE", headline, true),
    });
    [change(name, Bounded { value, low, high }, false)]
        .into_iter()
        .chain(headline)
        .collect()
}

fn compared(name: &str, metric: Compared, in_target_units: bool) -> MetricChange {
    MetricChange {
        parent: Some(estimate(metric.parent)),
        candidate: Some(estimate(metric.corrected)),
        in_target_units,
        ..change(name, metric.change, !in_target_units)
    }
}

fn change(name: &str, difference: Bounded, is_higher_better: bool) -> MetricChange {
    let outcome = if (difference.low..=difference.high).contains(&0.0) {
        Outcome::NoSignificantDifference
    } else if (difference.low > 0.0) == is_higher_better {
        Outcome::Better
    } else {
        Outcome::Worse
    };
    MetricChange {
        name: name.to_owned(),
        parent: None,
        candidate: None,
        difference: estimate(difference),
        outcome,
        in_target_units: false,
    }
}

fn estimate(bounded: Bounded) -> Estimate {
    let [value, lo, hi] = [bounded.value, bounded.low, bounded.high].map(Fixed::from_f64);
    Estimate { value, lo, hi }
}
