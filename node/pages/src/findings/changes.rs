//! The plot of a version against its parent, overall and under each condition that has a verdict.

use fieldmark_api::boards::{Fixed, Weaknesses};
use fieldmark_api::campaigns::HeldOutScores;
use fieldmark_results::{ConditionChange, score_text};
use maud::{Html, html};

use super::percent_label;
use crate::forest::{MIDDLE, drawing, ruler};
use crate::leaderboard::Scale;

/// Most conditions that are drawn. Significant changes come first.
const ROWS_MAX: usize = 12;

struct Row {
    name: String,
    before: f64,
    after: f64,
    /// The 95% confidence interval of `after`.
    interval: [f64; 2],
}

/// The plot of a campaign's held-out records.
pub(crate) fn of_selection(scores: &HeldOutScores) -> Html {
    let Some(headline) = scores.headline() else {
        return html! {};
    };
    let findings = scores.findings.iter().filter(|one| one.class.is_none());
    let findings = findings.filter_map(|one| Some((one.condition.clone(), one.change.as_ref()?)));
    let recalls = scores
        .recalls
        .iter()
        .map(|one| (format!("recall of '{}'", one.name), one));
    let all = [("Overall".to_owned(), headline)]
        .into_iter()
        .chain(findings)
        .chain(recalls);
    let rows = all.filter_map(|(name, change)| {
        let after = change.candidate?;
        Some(Row {
            name,
            before: change.parent?.value.to_f64(),
            after: after.value.to_f64(),
            interval: [after.lo, after.hi].map(Fixed::to_f64),
        })
    });
    plot(&Vec::from_iter(rows), &headline.name, headline.in_target_units)
}

/// The plot of a window that scored both on the same records; nothing for any other result.
pub(crate) fn of_window(weaknesses: &Weaknesses) -> Html {
    let (Some(verdicts), Some(tested)) = (&weaknesses.verdicts, &weaknesses.tested) else {
        return html! {};
    };
    let row = |one: &ConditionChange| {
        let findings = weaknesses.findings.iter().map(fieldmark_results::Finding::scored);
        let score = findings
            .chain(tested.scores.iter().cloned())
            .find(|score| score.condition == one.condition)?;
        let most = if verdicts.in_target_units { f64::MAX } else { 1.0 };
        Some(Row {
            name: one.condition.clone(),
            before: (score.value - one.change?.value).clamp(0.0, most),
            after: score.value,
            interval: [score.lo, score.hi],
        })
    };
    let rows = Vec::from_iter(verdicts.conditions.iter().filter_map(row));
    plot(&rows, &verdicts.metric, verdicts.in_target_units)
}

fn plot(all: &[Row], metric: &str, in_target_units: bool) -> Html {
    if all.is_empty() {
        return html! {};
    }
    let rows = || all.iter().take(ROWS_MAX);
    let ends = rows().flat_map(|row| [row.before, row.interval[0], row.interval[1]]);
    let scale = Scale::over(ends.map(Fixed::from_f64));
    let at = |value: f64| scale.at(Fixed::from_f64(value));
    let marks = |row: &Row| {
        html! {
            line.moved x1=(at(row.before)) x2=(at(row.after)) y1=(MIDDLE) y2=(MIDDLE) {}
            line.full x1=(at(row.interval[0])) x2=(at(row.interval[1])) y1=(MIDDLE) y2=(MIDDLE) {}
            circle.before cx=(at(row.before)) cy=(MIDDLE) r="4.5" {}
            circle cx=(at(row.after)) cy=(MIDDLE) r="4.5" {}
        }
    };
    let label = |tick: Fixed| {
        if in_target_units {
            scale.label(tick)
        } else {
            percent_label(tick)
        }
    };
    html! {
        figure.by-condition.changes {
            figcaption { "Before and after: " (metric) @if in_target_units { " (lower is better)" } }
            ul.forest {
                @for row in rows() {
                    li {
                        div.what { bdi { (row.name) } }
                        div.number.nobreak { (score_text(row.before, in_target_units)) " → " strong { (score_text(row.after, in_target_units)) } }
                        (drawing(&scale, None, &marks(row)))
                    }
                }
                (ruler(&scale, label))
            }
            p.meta {
                "○ parent, ● this version with its 95% confidence interval."
                @if all.len() > ROWS_MAX { " These are the first " (ROWS_MAX) " of " (all.len()) " rows." }
            }
        }
    }
}
