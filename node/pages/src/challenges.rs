//! The list of challenges.

use fieldmark_node_core::registry::lifecycle::Stage;
use maud::{Html, html};

use crate::identity::Identities;
use crate::layout::{Document, PageHost, Section};
use crate::phase;
use crate::text;
use crate::view::{ChallengeSummary, ChallengesPage, Site};

/// All challenges a node knows, in the order given.
#[must_use]
pub fn challenges(site: Site, page: &ChallengesPage) -> Html {
    let refreshes = page.challenges.iter().any(|c| phase::under_way(&c.row.phase));
    let title = if site.is_static {
        "Leaderboards"
    } else {
        "Challenges"
    };
    let body = html! {
        h1 { (title) }
        p.scenario {
            "Challenges and feedback series measure models on the private data of many companies. The models, \
                slices, committee and privacy parameters are fixed before the first report."
        }
        @if page.challenges.is_empty() {
            p.empty { "No challenges yet. " (crate::joining::new_challenge()) }
        }
        ul.entries { @for challenge in &page.challenges { (entry(challenge, &page.identities)) } }
        @if page.vetted_only && !site.is_static { (crate::evidence::include_unvetted("/challenges")) }
    };
    Document {
        title,
        host: PageHost::Site(site, Section::Challenges),
        refreshes,
        live: None,
        body,
    }
    .render_described(
        "Models compared on the private data of many companies, with scores that anyone can recompute from signed shares.",
    )
}

fn entry(summary: &ChallengeSummary, identities: &Identities) -> Html {
    let challenge = &summary.row;
    html! {
        li {
            div.entry-head {
                h2 { a href={ "/challenges/" (challenge.id) } { (challenge.name) } }
                (phase::stage(challenge.stage, &challenge.phase))
            }
            p.meta { "Created by " (identities.byline(challenge.operator, None)) }
            p.summary { (challenge.scenario) }
            @if let Some(leader) = &summary.leader {
                p.lead { "Highest field score: " strong { (leader) } }
                @for warning in &summary.warnings { p.banner { (warning) } }
            }
            p.meta {
                (text::plural(challenge.models as u64, "model")) " · " (text::plural(challenge.slices as u64, "slice"))
                " · " (text::plural(challenge.reports, "report"))
                @if phase::under_way(&challenge.phase) { " of at least " (challenge.min_batch) }
                " · " span.nobreak { "ε = " (challenge.epsilon) @if challenge.per_person.is_some() { " per person" } }
                @if challenge.stage == Stage::Registered { " · opens " (text::time(challenge.opens_at_ms)) }
                @else if challenge.phase == "open" { " · closes " (text::time(challenge.closes_at_ms)) }
                @else { " · opened " (text::day(challenge.opens_at_ms)) }
            }
        }
    }
}
