//! `search`: the results, a table for each leaderboard, and the publishers.

mod dataset;

use std::collections::BTreeSet;

use fieldmark_api::marketplace::{FieldEvidence, LeaderboardSummary, Publisher};
use fieldmark_api::releases::{ReleaseRow, Releases};
use fieldmark_protocol::release::Access;
use fieldmark_supervisor::Machine;
use serde_json::{Value, json};

use super::fit::Fits;
use super::reach;
use crate::args::{Global, Search};
use crate::client::{Client, encoded};
use crate::output::{Output, add_field};
use crate::text;

/// Leaderboards that are shown below results that are not grouped.
const LEADERBOARDS_MAX: usize = 3;

/// `search`
pub(crate) fn search(global: &Global, args: &Search, out: &Output) -> anyhow::Result<()> {
    if let Some(dataset) = &args.dataset {
        return dataset::search(global, args, dataset, out);
    }
    let filters = filters(args);
    let path = format!(
        "releases?{filters}sort={}&limit={}&offset={}&include_unvetted={}",
        args.sort, args.limit, args.offset, args.include_unvetted
    );
    // A node without peers knows only what it has received before.
    let is_lacking = |found: &Releases| found.releases.is_empty() || found.peers == 0;
    let client = Client::connect(global)?;
    let found = client.get_patiently(&path, is_lacking)?;
    let machine = Machine::here();
    let mut sent = json!(found);
    let rows = sent.get_mut("releases").and_then(Value::as_array_mut);
    for (row, release) in rows.into_iter().flatten().zip(&found.releases) {
        add_field(row, "fits", Fits::of(&machine, release));
    }
    out.result(&sent, || match found.releases.is_empty() {
        false => results(&found.for_display(), &machine),
        true if found.total > 0 => format!("no results on this page; there are {} in all", found.total),
        true if filters.is_empty() => "no releases found yet".to_owned(),
        true => "no releases match; run `fieldmark search` without a query to list all".to_owned(),
    })?;
    for note in &found.notes {
        out.note(&format!("Note: {}.", text::plain(note).trim_end_matches('.')).replace("?.", "?"));
    }
    if let Some(note) = found.untrusted.note() {
        out.note(&text::plain(&note));
    }
    if let Some(note) = found.unvetted_note() {
        out.note(&format!("{note} Add --include-unvetted to see such results."));
    }
    if found.more {
        let (shown, total) = (found.releases.len(), found.total);
        out.note(&format!(
            "Showing {shown} of {total} results. Narrow the search, increase --limit, or continue with --offset {}.",
            args.offset.saturating_add(shown)
        ));
    }
    if found.peers == 0 {
        let why =
            reach::why_alone(global, &client).map_or_else(String::new, |why| format!(" {}", why.describe()));
        out.note(&format!(
            "This node has no peers, so the results include only releases it already knew about.{why}"
        ));
    }
    Ok(())
}

/// The query parameters that narrow the search, each followed by `&`.
fn filters(args: &Search) -> String {
    let filters = [
        ("text", args.terms.join(" ")),
        ("tag", args.tag.clone().unwrap_or_default()),
        ("task", args.task.join(",")),
        ("language", args.language.join(",")),
        ("license", args.license.join(",")),
        ("runtime", args.runtime.join(",")),
        ("size_max", args.size_max.clone().unwrap_or_default()),
        ("access", args.access.join(",")),
        ("author", args.author.join(",")),
        ("fits", if args.fits { "true" } else { "" }.to_owned()),
    ];
    let given = filters.iter().filter(|(_, value)| !value.is_empty());
    given
        .map(|(name, value)| format!("{name}={}&", encoded(value)))
        .collect()
}

fn results(found: &Releases, machine: &Machine) -> String {
    let mut sections = Vec::new();
    if found.groups.is_empty() {
        sections = ungrouped(&found.releases, machine);
    }
    let mut rest = found.releases.as_slice();
    for group in &found.groups {
        let (rows, after) = rest.split_at(group.count.min(rest.len()));
        rest = after;
        sections.push(match group.leaderboard {
            Some(_) => {
                let entries = rows.iter().filter_map(|row| Some((row, row.evidence.first()?)));
                leaderboard(&entries.collect::<Vec<_>>(), machine)
            }
            None => format!("No field score\n{}", releases(rows, machine)),
        });
    }
    sections.push(publishers(&found.releases));
    sections.retain(|section| !section.is_empty());
    sections.join("\n\n")
}

/// A table of releases, followed by their first leaderboards.
pub(super) fn ungrouped(rows: &[ReleaseRow], machine: &Machine) -> Vec<String> {
    [vec![releases(rows, machine)], leaderboards(rows, machine)].concat()
}

fn releases(rows: &[ReleaseRow], machine: &Machine) -> String {
    let row = |release: &ReleaseRow| {
        let summary = release.summary.chars().take(60).collect();
        [
            vec![label(release), author(release)],
            terms(release, machine),
            vec![summary],
        ]
        .concat()
    };
    let header = ["release", "vendor", "licence", "size", "fits", "id", "summary"];
    text::table(&header, &rows.iter().map(row).collect::<Vec<_>>())
}

/// The leaderboards of the first results.
fn leaderboards(rows: &[ReleaseRow], machine: &Machine) -> Vec<String> {
    let entries = rows
        .iter()
        .flat_map(|row| row.evidence.iter().map(move |evidence| (row, evidence)));
    let mut seen = BTreeSet::new();
    let ids = entries.clone().map(|(_, evidence)| evidence.leaderboard.id);
    let ids: Vec<_> = ids.filter(|id| seen.insert(*id)).collect();
    let section = |id| {
        let mut entries: Vec<_> = entries
            .clone()
            .filter(|(_, one)| one.leaderboard.id == id)
            .collect();
        entries.sort_by_key(|(_, evidence)| evidence.rank);
        leaderboard(&entries, machine)
    };
    let mut sections: Vec<String> = ids.iter().copied().take(LEADERBOARDS_MAX).map(section).collect();
    if ids.len() > LEADERBOARDS_MAX {
        let more = text::plural(ids.len() - LEADERBOARDS_MAX, "more leaderboard");
        sections.push(format!("`fieldmark search --sort field` shows {more}."));
    }
    sections
}

/// Results on one leaderboard.
fn leaderboard(entries: &[(&ReleaseRow, &FieldEvidence)], machine: &Machine) -> String {
    let Some((_, first)) = entries.first() else {
        return String::new();
    };
    let row = |(release, evidence): &(&ReleaseRow, &FieldEvidence)| {
        [
            evidence_cells(evidence, label(release), author(release)),
            terms(release, machine),
        ]
        .concat()
    };
    let header = [&EVIDENCE[..], &["licence", "size", "fits", "id"][..]].concat();
    let table = text::table(&header, &entries.iter().map(row).collect::<Vec<_>>());
    format!("{}\n{table}", heading(&first.leaderboard))
}

/// The columns of [`evidence_cells`].
pub(super) const EVIDENCE: [&str; 5] = ["rank", "release", "vendor", "score [95% CI]", "worst slice"];

pub(super) fn evidence_cells(evidence: &FieldEvidence, release: String, author: String) -> Vec<String> {
    let worst = evidence.worst_slice.as_ref();
    let worst = worst.map_or_else(String::new, |slice| format!("{} {}", slice.name, slice.score));
    let origin = evidence.origin.as_ref().map(|origin| format!(" ({origin})"));
    let score = evidence.score.to_string() + &origin.unwrap_or_default();
    vec![evidence.rank_text(), release, author, score, worst]
}

/// The lines above a leaderboard's results: what was measured, and any reason to doubt it.
pub(super) fn heading(board: &LeaderboardSummary) -> String {
    let contributors = text::plural(
        usize::try_from(board.contributors).unwrap_or(usize::MAX),
        "company",
    );
    let within = if board.per_site { " within sites" } else { "" };
    let title = format!(
        "Leaderboard {} by {}: {}{within}{}, {contributors}{}, released {}",
        board.name,
        board.operator.label(),
        board.metric_label,
        if board.in_production { " in production" } else { "" },
        if board.open_to_anyone {
            " (open to anyone)"
        } else {
            ""
        },
        text::when(board.released_at_ms)
    );
    let doubts = board
        .doubts
        .iter()
        .map(|doubt| format!("\nWarning: {}", text::plain(doubt)));
    text::plain(&title) + &String::from_iter(doubts)
}

fn publishers(rows: &[ReleaseRow]) -> String {
    let mut seen = BTreeSet::new();
    let publishers = rows.iter().filter_map(|row| row.publisher.as_ref());
    let row = |publisher: &Publisher| {
        let notes = publisher.notes(text::when).join("; ");
        vec![publisher.label(), publisher.fingerprint.clone(), notes]
    };
    let rows: Vec<_> = publishers
        .filter(|one| seen.insert(one.identity))
        .map(row)
        .collect();
    match rows.is_empty() {
        true => String::new(),
        false => text::table(&["vendor", "fingerprint", "standing"], &rows),
    }
}

/// `name@version`, and whatever a reader would not assume.
fn label(release: &ReleaseRow) -> String {
    let republished = match &release.origin {
        Some(origin) if origin.modified => " (derived)",
        Some(_) => " (republished)",
        None => "",
    };
    let access = match release.access {
        Access::Public => String::new(),
        restricted => format!(" (access: {})", restricted.name()),
    };
    let withdrawn = if release.withdrawn { " (withdrawn)" } else { "" };
    let worse = super::models::worse_mark(release.worse_than_parent);
    format!(
        "{}@{}{republished}{access}{withdrawn}{worse}",
        release.name, release.version
    )
}

fn author(release: &ReleaseRow) -> String {
    let unknown = || Publisher::unknown(release.author, release.author_name.clone());
    release.publisher.clone().unwrap_or_else(unknown).label()
}

/// Licence, size, fit and id.
fn terms(release: &ReleaseRow, machine: &Machine) -> Vec<String> {
    vec![
        release.license.clone(),
        text::bytes(release.size_bytes),
        Fits::of(machine, release)
            .as_ref()
            .map(Fits::short)
            .unwrap_or_default(),
        release.id.short(),
    ]
}
