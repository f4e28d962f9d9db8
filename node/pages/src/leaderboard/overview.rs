//! The facts below the scores of a leaderboard: on whose data it was measured, when and by whom, and how to check or join it.

use fieldmark_api::boards::{Board, Disclosures, OtherChallenge};
use maud::{Html, html};

use super::Setting;
use super::disclosures::challenge_link;
use crate::layout::PageHost;
use crate::text;

/// Most eligible identities that are named among them.
const NAMED_MAX: usize = 8;

/// What happened after the release and concerns the result: later windows, invalid keys, forks, witnesses that disagree, and
/// campaign results that are worse than their parents.
pub(super) fn alerts(board: &Board, disclosures: &Disclosures, setting: &Setting<'_>) -> Html {
    let doubts = Disclosures {
        operator_forked_at: disclosures.operator_forked_at,
        witnesses: disclosures.witnesses.clone(),
        worse_than_parent: disclosures.worse_than_parent.clone(),
        ..Disclosures::default()
    };
    html! {
        @if let Some(latest) = &disclosures.latest {
            p.banner {
                "This is not the latest window of its series. The latest result is " (challenge_link(latest, setting))
                ", opened " (text::day(latest.opens_at_ms)) "."
            }
        }
        @for seat in board.committee.iter().filter(|seat| seat.key_invalid) {
            p.banner {
                "The key of the aggregator " bdi { (seat.label()) } " is no longer valid. See the notices under "
                a href="#details" { "Details" } "."
            }
        }
        @for note in doubts.notes() { p.banner.bad { (note) } }
    }
}

pub(super) fn facts(board: &Board, disclosures: &Disclosures, setting: &Setting<'_>) -> Html {
    html! {
        dl.facts.overview {
            div.wide { dt { "Data" } (data(board, disclosures)) }
            div { dt { "Date" } (dates(board, disclosures, setting)) }
            @if let Some(operator) = &board.publication.operator {
                div { dt { "Operator" } dd { (setting.party(operator)) } (other_challenges(disclosures)) }
            }
            @if board.phase == "released" { div { dt { "Verify" } (verify(board, disclosures, setting)) } }
            div.wide { dt { "Join" } (join(board, series_name(board, disclosures, setting))) }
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

/// The name of the series' first window, which `challenge join` resolves to whichever window is open.
fn series_name<'a>(board: &'a Board, disclosures: &'a Disclosures, setting: &Setting<'a>) -> &'a str {
    let first = setting.trend.and_then(|trend| trend.windows.first());
    let is_earlier =
        |other: &&OtherChallenge| other.in_series && other.opens_at_ms < board.publication.opens_at_ms;
    match (first, disclosures.other_challenges.iter().find(is_earlier)) {
        (Some(window), _) => &window.name,
        (None, Some(other)) => &other.name,
        (None, None) => &board.name,
    }
}

fn join(board: &Board, series: &str) -> Html {
    // A name alone could resolve to another operator's challenge.
    let reference = match &board.publication.operator {
        Some(operator) => format!("{}/{series}", operator.identity.fingerprint()),
        None => board.challenge.short(),
    };
    html! {
        dd {
            "Ask the operator for an invite to the network, then take part in "
            @if board.phase == "open" { "this series:" } @else { "a later window:" }
        }
        @if board.in_use.is_some() {
            dd { code.typed { "fieldmark feedback join " (reference) } }
            dd {
                "That shows the terms and asks for your consent. Your node then reports on the requests that it serves or logs. To \
                report on a file of labelled records instead, add " code.nobreak { "--dataset FILE" } ", if the series takes datasets."
            }
            dd {
                strong { "Why take part? " }
                "After you report, " code.typed { "fieldmark leaderboard " (reference) " --own" }
                " shows your exact scores beside the network's: where the model is worse for you than for the \
                others, and which weaknesses everybody has. Its author learns what to fix. Your records stay on your machine, and \
                the comparison spends no further privacy budget."
            }
        } @else {
            dd { "With a model: " code.typed { "fieldmark challenge submit " (reference) " MODEL" } }
            dd { "With data: " code.typed { "fieldmark challenge join " (reference) " --dataset NAME" } }
        }
    }
}
