//! Field evidence as the marketplace pages show it: summaries, leaderboard headings, and interval plots.
//!
//! Each plot has the scores of one leaderboard or series, because scores of different leaderboards are not comparable.

use fieldmark_api::boards::{Cell, Estimate};
use fieldmark_api::marketplace::{FieldEvidence, LeaderboardSummary, OpenChallenge, UntrustedLeaderboards};
use maud::{Html, html};

use crate::layout::by_host;
use crate::leaderboard::{Scale, axis, banners, cell_values, interval};
use crate::text;
use crate::{identity, phase};

/// An estimate as a cell without a separate interval for the privacy noise.
pub(crate) fn cell(estimate: &Estimate) -> Cell {
    Cell {
        score: Some(estimate.value),
        lo: Some(estimate.lo),
        hi: Some(estimate.hi),
        noise_lo: None,
        noise_hi: None,
        conservative: false,
        bound: false,
        hidden: None,
    }
}

/// `0.87 [0.84, 0.90]`
fn score(cell: &Cell) -> Html {
    html! {
        @if let (Some(score), Some(lo), Some(hi)) = (cell.score, cell.lo, cell.hi) {
            span.score { strong { (score) } " " span.interval { (text::interval(lo, hi)) } }
        } @else if let Some(reason) = &cell.hidden { span.none { (reason) } }
        @else { span.none { (text::cell(cell)) } }
    }
}

/// A release's result on one leaderboard. It names the leaderboard unless a heading above does.
pub(crate) fn summary(evidence: &FieldEvidence, is_under_heading: bool) -> Html {
    let (board, field) = (&evidence.leaderboard, cell(&evidence.score));
    html! {
        div.evidence {
            p {
                strong.nobreak { "Rank " (evidence.rank_text()) }
                @if !is_under_heading { " on " a href={ "/challenges/" (board.id) } { (board.name) } }
            }
            p { (board.metric_label) " " (score(&field)) }
            @if let Some(worst) = &evidence.worst_slice {
                p.meta { "Worst slice: " bdi { (worst.name) } " " span.nobreak { (text::cell(&cell(&worst.score))) } }
            }
            @if let Some(origin) = &evidence.origin { p.meta { (origin) } }
            @if !is_under_heading {
                p.meta { (basis(board)) " · by " bdi { (by_host(board.operator.label(), identity::neutral_label(&board.operator))) } }
                (banners(&board.warnings))
            }
        }
    }
}

/// Who contributed, and when.
fn basis(board: &LeaderboardSummary) -> Html {
    html! {
        (text::plural(board.contributors, "company"))
        @if board.open_to_anyone {
            " " abbr.badge.warn title="Anyone could contribute, so all companies may be one party." { "open to anyone" }
        }
        @if board.in_production { " · production data" }
        @if board.per_site { " · mean within sites" }
        " · " (text::day(board.released_at_ms))
    }
}

/// The lines below a leaderboard's heading.
pub(crate) fn about(board: &LeaderboardSummary) -> Html {
    html! {
        p.meta {
            (board.metric_label) " · " (text::plural(board.models as u64, "model")) " · " (basis(board))
            @if board.windows > 1 { " · window " (board.window) " of " (board.windows) }
        }
        p.meta { "Created by " (identity::byline(&board.operator)) }
        (banners(&board.warnings))
    }
}

/// Labelled scores with their confidence intervals, on a common axis.
pub(crate) fn plot(rows: &[(Html, Cell)]) -> Html {
    let cells = || rows.iter().map(|(_, cell)| cell);
    let scale = Scale::over(cells().flat_map(cell_values));
    html! {
        ul.forest {
            li.ruler aria-hidden="true" { div.plot { (axis(&scale, false)) } }
            @for (label, cell) in rows {
                li {
                    div.what { (label) }
                    div.number { (score(cell)) }
                    div.plot {
                        svg width="100%" height="28" aria-hidden="true" {
                            @for x in scale.ticks().into_iter().map(|tick| scale.at(tick)) {
                                line.grid x1=(x) x2=(x) y1="0" y2="28" {}
                            }
                            (interval(&scale, cell, 14, 10))
                        }
                    }
                }
            }
        }
    }
}

/// The link to the unfiltered page at `path`. It does not reveal whether anything was left out, because strangers decide that.
pub(crate) fn include_unvetted(path: &str) -> Html {
    html! {
        p.note {
            "This page leaves out what unendorsed identities could have produced. "
            a href={ (path) "?include_unvetted=true" } { "Include unvetted results" } "."
        }
    }
}

/// Says how many leaderboards were left out, and whose aggregators the node does not trust.
pub(crate) fn untrusted(untrusted: &UntrustedLeaderboards) -> Html {
    let on_node =
        html! { "that this node does not trust. See " a href="/challenges" { "all challenges" } "." };
    html! {
        @if untrusted.count > 0 {
            aside.notices {
                p {
                    "Not shown: " (text::plural(untrusted.count as u64, "leaderboard"))
                    " with aggregators " (by_host(on_node, "that are not in this page's trust policy."))
                }
                ul { @for aggregator in &untrusted.aggregators { li { (identity::byline(aggregator)) } } }
                @if let Some(command) = &untrusted.command { p { "To trust them: " code.typed { (command) } } }
            }
        }
    }
}

/// Challenges that accept reports now or will later.
pub(crate) fn open_challenges(challenges: &[OpenChallenge]) -> Html {
    html! {
        ul.challenges {
            @for OpenChallenge { challenge, operator, trusted } in challenges {
                li {
                    a href={ "/challenges/" (challenge.id) } { (challenge.name) } " "
                    (phase::stage(challenge.stage, &challenge.phase))
                    @if !trusted { " " span.badge.warn { "committee not trusted" } }
                    @if !challenge.scenario.is_empty() { p.summary { (challenge.scenario) } }
                    p.meta {
                        (text::plural(challenge.models as u64, "model")) " · " span.nobreak { "ε = " (challenge.epsilon) @if challenge.per_person.is_some() { " per person" } }
                        " · " (text::time(challenge.opens_at_ms)) " to " (text::time(challenge.closes_at_ms))
                    }
                    p.meta { "Created by " (identity::byline(operator)) }
                }
            }
        }
    }
}
