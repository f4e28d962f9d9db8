//! An operator's pages: who was invited, who has joined and reported, and the leaderboard.

use std::collections::BTreeMap;

use fieldmark_api::boards::{Board, Disclosures};
use fieldmark_api::campaigns::Participant;
use fieldmark_api::challenges::WindowProgress;
use fieldmark_api::invites::InviteRow;
use fieldmark_api::members::NetworkMember;
use fieldmark_api::series::JoinKind;
use fieldmark_protocol::RecordId;
use maud::{Html, ToHtml as _, html};

use super::{Page, badge, figures, kind_name, party, table};
use crate::{challenge, identity, text};

/// A series that this node operates, at its latest window or round.
#[derive(Debug)]
pub struct SeriesProgress {
    /// ID of its first record.
    pub id: RecordId,
    /// Its name.
    pub name: String,
    /// `challenge`, `feedback` or `campaign`.
    pub kind: JoinKind,
    /// Its stage.
    pub stage: String,
    /// The Task record of that window or round.
    pub task: Option<RecordId>,
    /// The Challenge record that has its leaderboard.
    pub leaderboard: Option<RecordId>,
    /// Number of reports that the committee has agreed on.
    pub reports: u64,
    /// Fewest reports for a result.
    pub min_batch: u32,
    /// The companies that have joined a campaign.
    pub joined: Vec<Participant>,
    /// The verdict of an improvement campaign.
    pub verdict: Option<String>,
}

/// This node's series and invites, and the members of a private network.
#[must_use]
pub fn participants(all: &[SeriesProgress], invited: &[InviteRow], members: &[NetworkMember]) -> Page {
    let rows = all.iter().map(|one| {
        let own = || invited.iter().filter(|invite| invite.series == Some(one.id));
        [
            html! { a href={ "/console/participants/" (one.id) } { (one.name) } },
            kind_name(one.kind).to_html(),
            badge(&one.stage),
            html! { @if own().next().is_some() { (own().filter(|invite| invite.used_by.is_some()).count()) " of " (own().count()) " redeemed" } },
        ]
    });
    let member = |one: &NetworkMember| {
        [
            identity::link(&one.identity, one.name.as_deref()),
            badge(&one.role),
            one.decided_at_ms.map(text::time).unwrap_or_default(),
        ]
    };
    let body = html! {
        section #series { h2 { "Your series" } (table(["Name", "Kind", "Stage", "Invites"], rows, "This node operates no challenge, feedback series or campaign.")) }
        (invites(invited.iter()))
        @if !members.is_empty() { section { h2 { "Members of the network" } (table(["Member", "Role", "Since"], members.iter().map(member), "")) } }
    };
    Page::new(
        "participants",
        "Participants",
        "Who has joined. Open a series to see who has reported.",
        body,
    )
}

/// Who has joined one series, and who has reported to its latest window or round.
#[must_use]
pub fn series(series: &SeriesProgress, progress: &WindowProgress, invited: &[InviteRow]) -> Page {
    let reports = progress
        .received
        .or(Some(series.reports).filter(|count| *count > 0));
    let joined = if progress.received.is_none() {
        &series.joined[..]
    } else {
        &[]
    };
    let groups = [
        (&progress.reported[..], "reported"),
        (&progress.not_reported[..], "not reported"),
        (joined, "joined"),
    ];
    let rows = groups
        .into_iter()
        .flat_map(|(all, state)| all.iter().map(move |one| [party(one), badge(state)]));
    let empty = match progress.received {
        Some(_) => "No company has reported yet.",
        None => {
            "Only aggregators see who has reported, while the window is under way and their leader is reachable."
        }
    };
    let body = html! {
        @for one in &progress.unreachable { p.banner role="alert" { "The aggregator " (party(one)) " is unreachable." } }
        (figures(&[
            ("Stage", series.stage.to_html()),
            ("Reports", reports.map_or_else(|| "–".to_owned(), text::count).to_html()),
            ("Needed for a result", series.min_batch.to_html()),
        ]))
        @if let Some(verdict) = &series.verdict { p { a href={ "/campaigns/" (series.id) } { "Verdict" } ": " (verdict) "." } }
        section #reports { h2 { "Companies" } (table(["Company", "Status"], rows, empty)) }
        (invites(invited.iter().filter(|invite| invite.series == Some(series.id))))
    };
    let lead = html! {
        span { (kind_name(series.kind)) ", at its latest window or round." }
        @if let Some(id) = series.leaderboard { a href={ "/challenges/" (id) } { "Leaderboard" } }
    };
    Page::new("participants", &series.name, lead, body)
}

fn invites<'a>(all: impl Iterator<Item = &'a InviteRow>) -> Html {
    let rows = all.map(|invite| [
        html! { @if invite.name.is_empty() { "Unnamed" } @else { (invite.name) } },
        html! { (invite.role) @if let Some(name) = &invite.series_name { " in " (name) } },
        html! { (badge(&invite.state)) @if invite.state == "open" { small { "until " (text::time(invite.expires_at_ms)) } } },
        invite.used_by.as_ref().map(party).unwrap_or_default(),
    ]);
    html! { section #invites { h2 { "Invites" } (table(["For", "Role", "Status", "Redeemed by"], rows, "No single-use invites were created.")) } }
}

/// A leaderboard, as in its self-contained file.
#[must_use]
pub fn leaderboard(board: &Board, disclosures: &Disclosures) -> Page {
    Page {
        section: "leaderboard",
        title: board.name.clone(),
        lead: None,
        notice: None,
        body: challenge::standalone_body(
            &challenge::with_distinct_names(board),
            disclosures,
            &BTreeMap::new(),
        ),
    }
}
