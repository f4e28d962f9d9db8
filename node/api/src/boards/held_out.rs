//! The statements about a selection: what got better, what got worse, and what became of each finding.
//!
//! Every metric and every finding is stated once, and its label follows from the interval that is printed beside it.

use fieldmark_results::ConditionVerdict;

use crate::campaigns::{
    FindingChange, HeldOutScores, MetricChange, OriginalDomain, Outcome, SelectionDecision,
};

/// Most recalls that are put into words.
const RECALLS_MAX: usize = 3;
/// Most findings without figures that are named.
const NAMED_MAX: usize = 3;

/// The statements about a `candidate`, the verdict first.
pub(crate) fn statements(scores: &HeldOutScores, candidate: &str) -> Vec<String> {
    let headline = scores.headline();
    let is_better = |metric: &&MetricChange| metric.outcome == Outcome::Better;
    let balanced = scores.balanced_accuracy.as_ref();
    let leading = headline.filter(is_better).or(balanced.filter(is_better));
    let leading = leading.filter(|_| scores.kept.is_some());
    let mut lines = vec![verdict(scores, candidate, leading)];
    // Without a loss, the verdict on a new version has the headline's figures.
    let is_stated = scores.kept.is_some() && scores.metrics.len() == 1;
    let others = headline.filter(|metric| Some(*metric) != leading && !is_stated);
    lines.extend(others.map(|metric| line(None, &metric.name, metric)));
    let unnamed = recalls(scores, &mut lines);
    if let Some(balanced) = balanced
        .filter(is_better)
        .filter(|metric| Some(*metric) != leading)
        && scores
            .recalls
            .iter()
            .any(|recall| recall.outcome == Outcome::Worse)
    {
        lines.push(format!(
            "The trade between the recalls raises the balanced accuracy: {}.",
            figures(balanced)
        ));
    }
    for finding in scores.findings.iter().filter(|one| one.class.is_none()) {
        if let Some(change) = &finding.change {
            let subject = format!("{}: {}", finding.condition, change.name);
            lines.push(match change.outcome {
                // The two scores are then mostly noise.
                Outcome::NoSignificantDifference => {
                    let difference = change.difference_text();
                    format!("{}: {subject} {difference}.", label(Some(finding), change))
                }
                Outcome::Better | Outcome::Worse => line(Some(finding), &subject, change),
            });
        }
    }
    let untested = scores.findings.iter().filter(|one| one.change.is_none());
    lines.extend(listed(
        "Remaining, not measured",
        untested.map(|one| one.condition.clone()).collect(),
    ));
    lines.extend(unnamed);
    lines.extend(
        scores
            .original_domain
            .iter()
            .filter(|_| scores.kept.is_some())
            .map(original_domain),
    );
    lines
}

pub(crate) fn original_domain(
    OriginalDomain {
        rows,
        is_labelled,
        change,
    }: &OriginalDomain,
) -> String {
    let place = format!("{rows} public rows of the original domain");
    match change.candidate.filter(|_| !is_labelled) {
        Some(own) => {
            let [value, lo, hi] = [own.value, own.lo, own.hi].map(|end| change.score_text(end));
            let interval = format!("[{lo}, {hi}]").replace('%', "");
            format!("On {place}, {value} {interval} of the predictions stay the same.")
        }
        None => line(None, &format!("accuracy on {place}"), change),
    }
}

/// Whether there is a new version, and why. `leading` is the metric in which it is significantly better.
fn verdict(scores: &HeldOutScores, candidate: &str, leading: Option<&MetricChange>) -> String {
    let parent = scores.parent.name.as_deref().unwrap_or("its parent");
    let has_loss = scores.metrics.first() != scores.headline();
    let reason = match scores.decision {
        SelectionDecision::Kept => {
            let start = format!("{candidate} is significantly better than {parent}");
            return match (leading, scores.metrics.first()) {
                (Some(metric), _) => format!("{start}: {} {}.", metric.name, figures(metric)),
                (None, Some(metric)) if !has_loss => {
                    format!(
                        "{start} record by record, but the size of the gain is uncertain: {} {}.",
                        metric.name,
                        figures(metric)
                    )
                }
                (None, Some(loss)) if loss.name.contains("log-loss") => {
                    format!(
                        "{start} only in its probabilities: {} {}.",
                        loss.name,
                        loss.difference_text()
                    )
                }
                (None, _) => format!("{start} only in its squared error, which weighs large errors most."),
            };
        }
        SelectionDecision::TooFewRecords => "there are too few held-out records",
        SelectionDecision::NoSignificantGain if !has_loss => {
            "the candidate's gain is too small or too uncertain"
        }
        SelectionDecision::NoSignificantGain => "no candidate has a significantly lower loss",
        SelectionDecision::LowersRecall => "the correction may lower the recall of a rare class",
        SelectionDecision::LowersAccuracy => "the correction makes the model less accurate",
    };
    let figures = if scores.headline().is_some() {
        " These figures are the best candidate's."
    } else {
        ""
    };
    format!("{parent} gets no new version, because {reason}.{figures}")
}

/// Adds the recalls that fell, those of findings and those that rose, in that order. Returns a line for the significant others.
fn recalls(scores: &HeldOutScores, lines: &mut Vec<String>) -> Option<String> {
    let finding = |recall: &MetricChange| {
        scores
            .findings
            .iter()
            .find(|one| one.class.as_ref() == Some(&recall.name))
    };
    let mut all = Vec::from_iter(scores.recalls.iter().map(|recall| (recall, finding(recall))));
    all.sort_by_key(|(recall, finding)| {
        (
            recall.outcome != Outcome::Worse,
            finding.is_none(),
            recall.outcome != Outcome::Better,
        )
    });
    let described = all.iter().take(RECALLS_MAX);
    lines.extend(
        described.map(|(recall, finding)| line(*finding, &format!("recall of '{}'", recall.name), recall)),
    );
    let others = all.iter().skip(RECALLS_MAX);
    let others = others
        .filter(|(recall, finding)| finding.is_some() || recall.outcome != Outcome::NoSignificantDifference);
    let named = others
        .map(|(recall, finding)| format!("'{}' ({})", recall.name, label(*finding, recall).to_lowercase()));
    listed("Further recalls", named.collect())
}

fn listed(title: &str, names: Vec<String>) -> Option<String> {
    let more = match names.len().saturating_sub(NAMED_MAX) {
        0 => String::new(),
        count => format!("; and {count} more"),
    };
    let named = Vec::from_iter(names.into_iter().take(NAMED_MAX));
    (!named.is_empty()).then(|| format!("{title}: {}{more}.", named.join("; ")))
}

fn label(finding: Option<&FindingChange>, change: &MetricChange) -> &'static str {
    match (change.outcome, finding.map(|one| one.verdict)) {
        (Outcome::Worse, _) => "Worse",
        (Outcome::Better, Some(ConditionVerdict::Fixed)) => "Fixed",
        (Outcome::Better, Some(ConditionVerdict::Improved)) => "Improved",
        (Outcome::Better, Some(_)) => "Better, but remaining",
        (Outcome::Better, None) => "Better",
        (Outcome::NoSignificantDifference, Some(_)) => "Remaining, no significant change",
        (Outcome::NoSignificantDifference, None) => "No significant change",
    }
}

fn line(finding: Option<&FindingChange>, subject: &str, change: &MetricChange) -> String {
    format!("{}: {subject} {}.", label(finding, change), figures(change))
}

/// `68.7% → 77.7%, +9.0 points [+4.0, +14.0]`, or the same in the target's units.
fn figures(metric: &MetricChange) -> String {
    let [parent, candidate] = [metric.parent, metric.candidate]
        .map(|own| own.map(|own| metric.score_text(own.value)).unwrap_or_default());
    match metric.candidate {
        // Noise has pushed the estimate below zero, so only its bounds say anything.
        Some(own) if metric.in_target_units && own.value.0 == 0 => {
            let (most, all) = (metric.score_text(own.hi), metric.difference_text());
            let (_, interval) = all.split_once(' ').unwrap_or_default();
            format!("{parent} → at most {most}, difference {interval}")
        }
        _ => format!("{parent} → {candidate}, {}", metric.difference_text()),
    }
}
