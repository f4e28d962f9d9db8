//! Where models fail: the findings with which a leaderboard, a model's page and a local report lead.

use fieldmark_api::boards::{Board, Fixed, Weaknesses};
use fieldmark_api::marketplace::{LeaderboardSummary, ModelOverview};
use fieldmark_results::{Conclusion, ConditionsTested, Finding, LocalScores, ScoredCondition, score_text};
use maud::{Html, html};

use crate::evidence;
use crate::forest::{MIDDLE, drawing, ruler};
use crate::layout::Region;
use crate::leaderboard::Scale;

mod changes;
mod outputs;

/// Most findings of one model that a local report also puts into sentences.
const DESCRIBED_MAX: usize = 3;
/// Most findings of one model that are drawn before the rest is folded away.
const UNFOLDED_MAX: usize = 6;
/// Most rows of one plot. A model can have a thousand classes.
const ROWS_MAX: usize = 120;
const SORTING: &str = "Each company sorts its own records into conditions. ";
const METHOD: &str = "A finding is significant after correction for the number of conditions, and brackets are 95% confidence \
                      intervals. A condition can accompany errors without causing them.";

/// The findings of every model on a leaderboard; nothing if it has no conditions.
pub(crate) fn of_board(board: &Board) -> Html {
    if board.models.iter().all(|row| row.weaknesses.is_none()) {
        return html! {};
    }
    Region::new("findings", "Findings").around(html! {
        @for row in &board.models {
            @if let Some(weaknesses) = &row.weaknesses {
                (statements(weaknesses.sentences(&row.name, board.in_use.is_some(), Weaknesses::BRIEF_MAX)))
                (chart(&row.name, &weaknesses.findings, weaknesses.tested.as_ref()))
            }
        }
        (statements(board.conclusion().coverage))
        p.note { (SORTING) (METHOD) }
    })
}

/// The findings of a release's most important result, with their source and its warnings.
pub(crate) fn of_model(overview: &ModelOverview) -> Html {
    let Some((result, weaknesses)) = overview.leading_findings() else {
        return html! {};
    };
    let (row, board) = (&overview.release.row, &result.evidence.leaderboard);
    let name = format!("{}@{}", row.name, row.version);
    Region::new("findings", "Findings").around(html! {
        (list(weaknesses, &name, board))
        (crate::contract::other_values(&overview.release, &weaknesses.sentences(&name, false, usize::MAX)))
        p.meta { "From " a href={ "/challenges/" (board.id) } { (board.name) } }
        (evidence::about(board))
        @if let Some(origin) = &result.evidence.origin { p.meta { (origin) } }
        p.note { (SORTING) (METHOD) }
    })
}

/// The verdict of the campaign that trained a release, with its warnings, and the campaigns that companies can join now.
pub(crate) fn campaigns(overview: &ModelOverview) -> Html {
    html! {
        @if let Some((verdict, origin)) = overview.verdict().zip(overview.release.campaign.as_ref()) {
            @if let [first, others @ ..] = verdict.statements.as_slice() {
                section.result aria-label="Verdict" { p.headline.typed { bdi { (first) } } }
                (crate::leaderboard::banners(verdict.warnings.clone()))
                @if let Some(scores) = &origin.selection { (changes::of_selection(scores)) }
                (statements(others.to_vec()))
            }
            (crate::contract::other_values(&overview.release, &verdict.statements))
            p.meta { "On the held-out records of " (origin.contributors) " companies, with 95% confidence intervals." }
        } @else if overview.release.verdict.is_some() {
            section.result aria-label="Verdict" { (crate::campaign::verdict(overview.release.verdict.as_ref())) }
        }
        @for open in &overview.open_campaigns {
            (crate::layout::on_node(html! {
                p.meta.typed { bdi { (open.describe()) } " " a href={ "/campaigns/" (open.id) } { "Terms and progress" } }
            }))
        }
    }
}

/// All findings of a local evaluation; nothing if it tested no conditions.
pub(crate) fn of_evaluation(models: &[&LocalScores], conclusion: &Conclusion) -> Html {
    if models.iter().all(|model| model.conditions_scored.is_none()) {
        return html! {};
    }
    let sentences = |model: &LocalScores| {
        let absence = (model.conditions_scored.filter(|_| model.findings.is_empty())).map(|scored| {
            Finding::describe_absence(scored, model.detectable_drop, model.tested.as_ref(), "records")
        });
        let findings = model
            .findings
            .iter()
            .take(DESCRIBED_MAX)
            .map(|finding| finding.describe("records"));
        let named = findings
            .chain(absence)
            .map(|sentence| format!("{} {sentence}", model.name));
        let outputs = ConditionsTested::describe_outputs(model.tested.as_ref(), &model.name);
        Vec::from_iter(named.chain(outputs).map(|sentence| sentence + "."))
    };
    html! {
        section aria-labelledby="findings" {
            h2 #findings { "Findings" }
            @for model in models {
                (statements(model.verdicts.iter().flat_map(|own| own.sentences(&model.name, UNFOLDED_MAX))))
                (statements(sentences(model)))
                (chart(&model.name, &model.findings, model.tested.as_ref()))
            }
            (statements(conclusion.coverage.clone()))
            p.note { (METHOD) }
        }
    }
}

/// The sentences and the chart of a model that is shown alone.
pub(crate) fn list(weaknesses: &Weaknesses, model: &str, board: &LeaderboardSummary) -> Html {
    html! {
        (statements(weaknesses.summary(model, &board.metric, board.in_production, Weaknesses::BRIEF_MAX)))
        (changes::of_window(weaknesses))
        (chart(model, &weaknesses.findings, weaknesses.tested.as_ref()))
    }
}

/// What comes before the scores; usually nothing.
pub(crate) fn headlines(conclusion: &Conclusion) -> Html {
    html! {
        @if let [first, others @ ..] = conclusion.headlines.as_slice() {
            section.result aria-label="Summary" { p.headline.typed { bdi { (first) } } (statements(others.to_vec())) }
        }
    }
}

/// Sentences contain names of classes, columns and topics, which an operator chose.
pub(crate) fn statements(sentences: impl IntoIterator<Item = String>) -> Html {
    html! { @for sentence in sentences { p.statement.typed { bdi { (sentence) } } } }
}

/// The findings against the overall score, and the other conditions folded away. Earlier tasks have only findings.
fn chart(model: &str, findings: &[Finding], tested: Option<&ConditionsTested>) -> Html {
    let implied = findings.first().map(|first| ConditionsTested {
        metric: first.metric.clone(),
        overall: first.overall,
        ..ConditionsTested::default()
    });
    let Some(tested) = tested
        .filter(|tested| !tested.scores.is_empty())
        .or(implied.as_ref())
    else {
        return html! {};
    };
    let found = Vec::from_iter(findings.iter().map(|finding| Row {
        score: finding.scored(),
        direction: finding.direction_text(),
    }));
    let others = tested.scores.iter().filter(|score| {
        findings
            .iter()
            .all(|finding| finding.condition != score.condition)
    });
    let mut others = Vec::from_iter(others.map(|score| Row {
        score: score.clone(),
        direction: None,
    }));
    if others.len() > ROWS_MAX {
        let sign = if tested.in_target_units { -1.0 } else { 1.0 };
        others.sort_by(|one, other| (sign * one.score.value).total_cmp(&(sign * other.score.value)));
    }
    let (first, further) = found.split_at(found.len().min(UNFOLDED_MAX));
    html! {
        figure.by-condition {
            figcaption {
                bdi { (model) } ": " (tested.metric) " by condition" @if tested.in_target_units { " (lower is better)" }
            }
            @if !found.is_empty() { div.found { (plot(first, tested)) } }
            @if !further.is_empty() {
                details.found { summary { "More findings (" (further.len()) ")" } (plot(further, tested)) }
            }
            @if !others.is_empty() {
                details {
                    summary { @if found.is_empty() { "All" } @else { "Other" } " conditions (" (others.len()) ")" }
                    (plot(&others, tested))
                }
            }
        }
        @if let Some(found) = &tested.outputs { (outputs::charts(model, found)) }
    }
}

fn percent_label(tick: Fixed) -> String {
    format!("{}%", Fixed(tick.0.saturating_mul(100)).to_f64())
}

/// A condition in a plot.
struct Row {
    score: ScoredCondition,
    direction: Option<String>,
}

/// Each row has its numbers as text, so the drawings are hidden from screen readers.
fn plot(rows: &[Row], tested: &ConditionsTested) -> Html {
    let shown = || rows.iter().take(ROWS_MAX);
    let overall = Fixed::from_f64(tested.overall);
    let ends = shown().flat_map(|row| [row.score.lo, row.score.hi]);
    let scale = Scale::over(ends.map(Fixed::from_f64).chain([overall]));
    let at = |value: f64| scale.at(Fixed::from_f64(value));
    let label = |tick: Fixed| match tested.in_target_units {
        true => scale.label(tick),
        false => percent_label(tick),
    };
    let marks = |score: &ScoredCondition| {
        html! {
            line.full x1=(at(score.lo)) x2=(at(score.hi)) y1=(MIDDLE) y2=(MIDDLE) {}
            circle cx=(at(score.value)) cy=(MIDDLE) r="4.5" {}
        }
    };
    let overall_mark = html! { circle.overall cx=(scale.at(overall)) cy=(MIDDLE) r="4.5" {} };
    html! {
        ul.forest {
            li {
                div.what { strong { "Overall" } }
                div.number { strong { (score_text(tested.overall, tested.in_target_units)) } }
                (drawing(&scale, Some(overall), &overall_mark))
            }
            @for row in shown() {
                @let [value, interval] = row.score.estimate_text(tested.in_target_units);
                li {
                    div.what {
                        bdi { (row.score.condition) }
                        p.meta {
                            (row.score.share_text()) " of the records"
                            @if let Some(direction) = &row.direction { " · " bdi { (direction) } }
                        }
                    }
                    div.number { span.score { strong { (value) } " " span.interval { (interval) } } }
                    (drawing(&scale, Some(overall), &marks(&row.score)))
                }
            }
            (ruler(&scale, label))
        }
        @if rows.len() > ROWS_MAX { p.meta { "These are the worst " (ROWS_MAX) " of " (rows.len()) "." } }
    }
}
