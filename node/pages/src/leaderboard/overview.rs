//! The facts below the scores of a leaderboard: on whose data it was measured, when and by whom, and how to check it.

use fieldmark_api::boards::{Board, Disclosures};
use maud::{Html, html};

use super::Setting;
use crate::layout::PageHost;
use crate::text;

/// Most eligible identities that are named among them.
const NAMED_MAX: usize = 8;

pub(super) fn facts(board: &Board, disclosures: &Disclosures, setting: &Setting<'_>) -> Html {
    html! {
        dl.facts.overview {
            div.wide { dt { "Data" } (data(board, disclosures)) }
            div { dt { "Date" } (dates(board, disclosures, setting)) }
            @if let Some(operator) = &board.publication.operator {
                div { dt { "Operator" } dd { (setting.party(operator)) } (other_challenges(disclosures)) }
            }
            @if board.phase == "released" { div { dt { "Verify" } (verify(board, disclosures, setting)) } }
        }
    }
}

fn data(board: &Board, disclosures: &Disclosures) -> Html {
    let eligible = &disclosures.eligible;
    let named = eligible.iter().take(NAMED_MAX);
    html! {
        dd {
            @if board.in_use.is_some() { "Production data" } @else { "Private data" }
            @if board.phase == "released" {
                " of " (text::plural(board.contributors, "company"))
                @if let Some(records) = &board.records { ", about " (text::whole(records.value)) " records" }
                @if let Some(rate) = board.unlabelled_rate() {
                    ", unlabelled fraction " span.nobreak { (rate) }
                }
            }
            ". Metric: " (board.metric_label()) "."
            @if board.per_site { " Each company's results are published separately, without its name." }
            @if board.in_use.is_some() { " Scores hold for the labelled or rated records." }
        }
        dd {
            @if board.eligibility == "open" { "Open to anyone." }
            @else if board.eligibility == "members" { "Eligible: the members of a private network." }
            @else if board.eligibility == "invited" { "Eligible: companies that the operator named or invited." }
            @else if !eligible.is_empty() {
                @if board.eligibility == "list" { "Eligible: " } @else { "Eligible if endorsed by: " }
                @for (at, party) in named.enumerate() { @if at > 0 { ", " } bdi { (party) } }
                @if eligible.len() > NAMED_MAX { " and " (eligible.len() - NAMED_MAX) " more" }
                "."
            }
        }
    }
}

fn dates(board: &Board, disclosures: &Disclosures, setting: &Setting<'_>) -> Html {
    let publication = &board.publication;
    html! {
        @if let Some(at_ms) = publication.released_at_ms { dd { "Released " (text::time(at_ms)) } }
        dd {
            "Window " (text::time(publication.opens_at_ms)) " to " (text::time(publication.closes_at_ms))
            @if publication.reports_expected > 0 { ", or until " (text::plural(publication.reports_expected.into(), "report")) }
            @if let Some(previous) = board.previous.filter(|_| setting.host != PageHost::File) {
                " · previous window: " a href={ "/challenges/" (previous) } { (previous.short()) }
            }
        }
        @if disclosures.latest.is_none() && disclosures.later_windows > 0 {
            dd { (text::plural(disclosures.later_windows as u64, "later window")) " without a result" }
        }
    }
}

/// The extent of the selection from which this result comes.
fn other_challenges(disclosures: &Disclosures) -> Html {
    let most = disclosures.authors.iter().map(|author| author.overall).max();
    html! {
        @if disclosures.other_challenges_total > 0 {
            dd {
                "Other challenges and windows with these models: " (disclosures.other_challenges_total) ", "
                (disclosures.without_result) " without a result"
            }
        }
        @if let Some(most) = most.filter(|most| *most > 1) { dd { "Up to " (most) " models or variants entered per vendor" } }
    }
}

fn verify(board: &Board, disclosures: &Disclosures, setting: &Setting<'_>) -> Html {
    let witnesses = disclosures.witnesses.iter();
    let confirmations = witnesses
        .filter(|witness| witness.is_independent_confirmation())
        .count();
    html! {
        dd {
            @if setting.host == PageHost::File { "Ask the operator for the proof" }
            @else { a href={ "/challenges/" (board.challenge) "/board.proof" } download="board.proof" { "Download the proof" } }
            " and check it offline:"
        }
        dd {
            code.typed { "fieldmark verify board.proof" @if disclosures.latest.is_some() { " --window " (board.name) } }
        }
        dd { "A proof shows who signed the shares, and that the scores follow from them. It does not show that they are true." }
        @if confirmations > 0 { dd { "Cosignatures from outside the committee: " (confirmations) } }
    }
}
