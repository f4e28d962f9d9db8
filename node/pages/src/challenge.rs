//! A challenge's page: the scenario, then the leaderboard or why there is none yet. The same board as a
//! file of its own is [`standalone`].

use std::collections::BTreeMap;

use fieldmark_api::boards::Disclosures;
use fieldmark_api::challenges::Speed;
use fieldmark_node_core::registry::lifecycle::Stage;
use fieldmark_node_core::views::board::Board;
use fieldmark_protocol::RecordId;
use maud::{Html, html};

use crate::identity::Identities;
use crate::layout::{Document, PageHost, Section};
use crate::leaderboard::{self, Setting};
use crate::phase;
use crate::text;
use crate::view::{ChallengePage, Site};

/// The page of one challenge, in any phase.
#[must_use]
pub fn challenge(site: Site, page: &ChallengePage<'_>) -> Html {
    let board = with_distinct_names(page.board);
    let mut trend = page.trend.cloned();
    for model in trend.iter_mut().flat_map(|trend| &mut trend.models) {
        if let Some(row) = board.models.iter().find(|row| row.release == model.release) {
            model.name.clone_from(&row.name);
        }
    }
    let page = &ChallengePage {
        board: &board,
        trend: trend.as_ref(),
        ..*page
    };
    let setting = Setting {
        host: PageHost::Site(site, Section::Challenges),
        slices: page.slices,
        speeds: page.speeds,
        trend: page.trend,
        identities: page.identities,
        directions: page.directions,
    };
    let body = html! {
        (head(page.board, phase::stage(page.stage, &page.board.phase)))
        @if page.stage == Stage::Registered {
            p.banner { strong { "Registered. " } "The challenge is signed and final. \
                Reports are accepted from " (text::time(board.publication.opens_at_ms)) "." }
        } @else if phase::under_way(&page.board.phase) { (progress(page)) }
        (leaderboard::sections(page.board, page.disclosures, page.submissions, &setting, reports(page)))
    };
    Document {
        title: &page.board.name,
        host: setting.host,
        refreshes: phase::under_way(&page.board.phase),
        live: Some(&format!("/challenges/{}/live", page.board.challenge)),
        body,
    }
    .render_described(&description(&board))
}

/// What a link preview shows: the warnings and the result, or else the scenario.
fn description(board: &Board) -> String {
    let conclusion = board.conclusion();
    let mut sentences = Vec::from_iter(conclusion.warnings.into_iter().map(|warning| warning.message));
    match board.phase == "released" {
        true => sentences.extend(conclusion.headlines.into_iter().chain(conclusion.statements)),
        false => sentences.push(board.scenario.clone()),
    }
    sentences.join(" ")
}

/// The content of [`standalone`], for a board with distinct names.
pub(crate) fn standalone_body(
    board: &Board,
    disclosures: &Disclosures,
    speeds: &BTreeMap<RecordId, Speed>,
) -> Html {
    let setting = Setting {
        host: PageHost::File,
        slices: &[],
        speeds,
        trend: None,
        identities: Identities::NONE,
        directions: None,
    };
    html! {
        (head(board, phase::badge(&board.phase)))
        (leaderboard::sections(board, disclosures, &[], &setting, board.contributors))
    }
}

/// The leaderboard as one self-contained HTML file: style inside, no script, nothing loaded, no link
/// into a node.
#[must_use]
pub fn standalone(board: &Board, disclosures: &Disclosures, speeds: &BTreeMap<RecordId, Speed>) -> String {
    let board = &with_distinct_names(board);
    let body = standalone_body(board, disclosures, speeds);
    Document {
        title: &board.name,
        host: PageHost::File,
        refreshes: false,
        live: None,
        body,
    }
    .render_described(&description(board))
    .into_string()
}

/// The leaderboard with the publisher's fingerprint before each model name that occurs more than once.
#[must_use]
pub fn with_distinct_names(board: &Board) -> Board {
    let mut distinct = board.clone();
    for row in &mut distinct.models {
        let is_shared = board.models.iter().filter(|other| other.name == row.name).count() > 1;
        if let Some(author) = row.author.filter(|_| is_shared) {
            row.name = format!("{}/{}", author.fingerprint(), row.name);
        }
    }
    distinct.rename_in_sites(board);
    distinct
}

fn reports(page: &ChallengePage<'_>) -> u64 {
    page.reports.unwrap_or(page.board.contributors)
}

fn head(board: &Board, badge: Html) -> Html {
    html! {
        p.eyebrow { @if board.in_use.is_some() { "Window of a feedback series " } @else { "Challenge " } (badge) }
        h1 { (board.name) }
        (leaderboard::warnings(board))
        p.scenario { (board.scenario) }
    }
}

/// The number of reports is all that is visible before the close.
fn progress(page: &ChallengePage<'_>) -> Html {
    let (count, least) = (reports(page), u64::from(page.board.min_batch));
    let goal = u64::from(page.board.publication.reports_expected)
        .max(least)
        .max(1);
    html! {
        section.progress aria-labelledby="progress" {
            h2.hidden #progress { "Progress" }
            (phase::steps(&page.board.phase))
            progress max=(goal) value=(count.min(goal)) aria-label="Reports received" {}
            p {
                strong { (text::plural(count, "report")) }
                " of at least " (text::count(least))
                @if goal > least { ", " (text::count(goal)) " expected" }
                "."
            }
        }
    }
}
