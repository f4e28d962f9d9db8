//! A release's page: its card, field results, access terms, download instructions, versions and issues.
//!
//! The page is public. It never shows this node's own access or which files the node holds.

use fieldmark_api::marketplace::{ModelOverview, VersionRow};
use fieldmark_protocol::card::ADDITIVE_TAG;
use fieldmark_protocol::release::Access;
use maud::{Html, html};

use crate::catalogue::{
    access_badge, access_label, license, summary, tags, task_link, withdrawn_badge, worse_badge,
};
use crate::layout::{Document, PageHost, Region, Section, by_host, on_node};
use crate::view::{ModelPage, Site};
use crate::{evidence, identity, issues, text};

mod files;
pub(crate) mod results;

/// Leaderboards that are summarised beside the inputs.
const SUMMARIES_MAX: usize = 3;
/// The sections after the inputs, with their anchors.
const SECTIONS: [(&str, &str); 7] = [
    ("use", "Use it"),
    ("field", "Field results"),
    ("card", "Model card"),
    ("access", "Access and licence"),
    ("lineage", "Versions"),
    ("issues", "Issues"),
    ("artifacts", "Files"),
];

/// The page of one release.
#[must_use]
pub fn model(site: Site, page: &ModelPage) -> Html {
    let overview = &page.overview;
    let row = &overview.release.row;
    let body = html! {
        (head(site, overview))
        nav.sections aria-label="Sections" { @for (id, title) in SECTIONS { a href={ "#" (id) } { (title) } } }
        (crate::findings::campaigns(overview))
        (crate::findings::of_model(overview))
        div.split { (facts(overview)) div { (crate::contract::inputs(&overview.release)) (download(overview)) } }
        (results::section(overview))
        @if page.vetted_only && !site.is_static { (evidence::include_unvetted(&format!("/models/{}", row.id))) }
        (card(overview))
        (terms(overview))
        (versions(overview))
        (issues::section(&page.issues, &page.identities))
        (files::section(&overview.release))
    };
    Document {
        title: &format!("{}@{}", row.name, row.version),
        host: PageHost::Site(site, Section::Models),
        refreshes: false,
        live: Some(&format!("/models/{}/live", row.id)),
        body,
    }
    .render_described(&fieldmark_card::plain_text(&row.summary))
}

fn head(site: Site, overview: &ModelOverview) -> Html {
    let (release, row) = (&overview.release, &overview.release.row);
    let latest = overview.versions.iter().find(|version| version.is_latest);
    let own = overview.versions.iter().find(|version| version.id == row.id);
    let base = own.and_then(|own| own.variant_of).unwrap_or(row.id);
    html! {
        p.eyebrow { @if row.task.is_empty() { "Model" } @else { (task_link(&row.task)) } " " (access_badge(row.access)) }
        h1 { (row.name) wbr; span.version { "@" (row.version) } }
        div.scenario { (summary(row)) }
        (crate::contract::purpose(release))
        p.meta { "Published by " (identity::byline(&overview.publisher)) }
        (crate::notices::alerts(&overview.notices(), PageHost::Site(site, Section::Models)))
        @if let Some(origin) = release.campaign.as_ref().filter(|_| row.tags.iter().any(|tag| tag == ADDITIVE_TAG)) {
            (on_node(html! {
                p.meta { "Its campaign plots " a href={ "/campaigns/" (origin.campaign) "#effects" } { "each column's effect and distribution" } "." }
            }))
        }
        @if let Some(latest) = latest.filter(|latest| latest.id != base) {
            p.meta { "The latest version is " a href={ "/models/" (latest.id) } { (latest.version) } "." }
        }
    }
}

fn card(overview: &ModelOverview) -> Html {
    let release = &overview.release;
    html! {
        section.sheet aria-labelledby="card" {
            header { h2 #card { "Model card" } span.note { "Written by the vendor and not verified" } }
            @match release.card_text.as_deref().filter(|text| !text.trim().is_empty()) {
                Some(text) => (fieldmark_card::markdown(text)),
                None => {
                    p.note {
                        @match overview.card_status.explanation() {
                            Some(explanation) => (by_host(explanation, "The model card is not available.")),
                            None => "The model card has no text.",
                        }
                    }
                }
            }
        }
    }
}

fn facts(overview: &ModelOverview) -> Html {
    let (release, row) = (&overview.release, &overview.release.row);
    html! {
        aside aria-label="Summary" {
            @for result in overview.results.iter().take(SUMMARIES_MAX) { (evidence::summary(&result.evidence, false)) }
            @if overview.results.is_empty() {
                p.evidence.absent {
                    @if overview.unscored.is_some() { a href="#field" { "Result without a score" } }
                    @else if overview.untrusted.count == 0 { "No field score" }
                    @else { a href="#field" { "Results not shown: untrusted aggregators" } }
                }
            }
            dl.facts {
                div { dt { "Access" } dd { a href="#access" { (row.access) } } }
                div { dt { "Licence" } dd { (license(row)) } }
                div { dt { "Runtime" } dd { (row.runtime) } }
                div { dt { "Size" } dd { (text::bytes(row.size_bytes)) } }
                div { dt { "Published" } dd { (text::day(row.published_at_ms)) } }
                div {
                    dt { "Updates" }
                    dd { a.feed href={ "/models/" (row.id) "/feed.atom" } rel="alternate" type="application/atom+xml" { "Atom feed" } }
                }
                @if let Some(origin) = &row.origin {
                    div.wide { dt { "Origin, as stated by the vendor" } dd { (origin.relation()) " " (origin.source) } }
                }
            }
            @if let Some(card) = &release.card { (fieldmark_card::metadata(card)) }
            (tags(&row.tags))
        }
    }
}

fn terms(overview: &ModelOverview) -> Html {
    let (terms, row) = (&overview.terms, &overview.release.row);
    Region::new("access", "Access and licence").around(html! {
        p.statement { (access_badge(terms.access)) " " (terms.description) }
        dl.facts {
            div.wide { dt { "Licence, as stated by the vendor" } dd { (license(row)) } }
            @if !terms.mirrors.is_empty() {
                div.wide { dt { "Mirrors" } @for mirror in &terms.mirrors { dd { (identity::byline(mirror)) } } }
            }
        }
        @match (&terms.license_file, &terms.license_text) {
            (Some(file), Some(text)) => details open[terms.access != Access::Public] {
                summary { "Licence text (" code.typed { (file) } ")" }
                pre.license tabindex="0" { (text) }
            },
            (Some(file), None) => p.note { "The licence file " code.typed { (file) } " is not available" (on_node(" on this node")) " yet." },
            (None, _) => p.note { "The release has no licence file." },
        }
        @if let Some(hash) = &terms.license_hash {
            p.note { code { "--accept-license" } " signs the licence's hash, " code.hash { (hash) } "." }
        }
    })
}

fn download(overview: &ModelOverview) -> Html {
    Region::new("use", "Use it").around(html! {
        @if overview.fetch.steps.iter().all(|step| step.kind != "join") {
            p.note { (on_node("This node has no address that other machines can reach. ")) "Ask a member of the network for an invite." }
        }
        @for step in overview.fetch.steps.iter().chain(&overview.fetch.usage) {
            h3.step { (step.title) }
            (crate::joining::commands(&step.lines))
        }
    })
}

fn versions(overview: &ModelOverview) -> Html {
    let release = &overview.release;
    Region::new("lineage", "Versions and variants").around(html! {
        ul.versions { @for row in &overview.versions { (version(row, row.id == release.row.id)) } }
        @if let Some(parent) = release.parent {
            p { "Derived from release " a href={ "/models/" (parent) } { code { (parent.short()) } } "." }
        }
        @if let Some(origin) = &release.campaign {
            p {
                "Trained in the campaign " a href={ "/campaigns/" (origin.campaign) } { (origin.name) } ": "
                (text::plural(origin.rounds.into(), "round")) " with " (origin.contributors) " companies, ε = "
                (format!("{:.2}", origin.epsilon)) " per " (fieldmark_api::per_person::unit(origin.per_person)) "."
            }
        }
    })
}

fn version(row: &VersionRow, is_current: bool) -> Html {
    html! {
        li.variant[row.variant_of.is_some()] {
            span {
                @if is_current { strong { (row.version) } " " span.badge { "this page" } }
                @else { a href={ "/models/" (row.id) } { (row.version) } }
                @if row.is_latest { " " span.badge.good { "latest" } }
                @if row.variant_of.is_some() { " " span.badge { "variant" } }
                @if row.withdrawn { " " (withdrawn_badge()) }
                (worse_badge(row.worse_than_parent))
            }
            span.meta {
                (row.runtime) " · " (text::bytes(row.size_bytes)) " · " (access_label(row.access)) " · "
                (text::day(row.published_at_ms))
            }
        }
    }
}
