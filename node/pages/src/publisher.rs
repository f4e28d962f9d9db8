//! A publisher's page: what distinguishes it from identities of the same name, and its models.

use fieldmark_api::marketplace::{Publisher, PublisherOverview};
use fieldmark_api::releases::Search;
use maud::{Html, html};

use crate::layout::{Document, PageHost, Section, by_host, on_node};
use crate::view::Site;
use crate::{catalogue, evidence, identity, text};

/// The page of one identity.
#[must_use]
pub fn publisher(site: Site, page: &PublisherOverview) -> Html {
    let publisher = &page.publisher;
    let name = publisher.name.as_deref().filter(|name| !name.is_empty());
    let releases = catalogue::address(&Search {
        author: publisher.fingerprint.clone(),
        ..Search::default()
    });
    let body = html! {
        p.eyebrow { "Vendor" }
        h1 { bdi { (name.unwrap_or("Unnamed identity")) } }
        p { code { (publisher.fingerprint) } " " (identity::standing(publisher)) }
        @if !page.about.is_empty() { blockquote.about { (page.about) } }
        @if !page.namesakes.is_empty() {
            div.banner.namesakes {
                p { strong { "Other identities have the same or a similar name." } " Compare the fingerprint." }
                ul { @for namesake in &page.namesakes { li { (identity::byline(namesake)) } } }
            }
        }
        (facts(publisher))
        section aria-labelledby="models" {
            h2 #models { "Models" }
            @if page.release_count == 0 { p.note { (by_host("This node knows no release by this identity.", "No known releases.")) } } @else {
                p.meta {
                    (text::plural(page.model_count as u64, "model"))
                    @if page.models.len() < page.model_count { ", showing " (page.models.len()) }
                    @if !site.is_static { " · " a href=(releases) { "Search its " (text::plural(page.release_count as u64, "release")) } }
                }
            }
            (evidence::untrusted(&page.untrusted))
            (catalogue::entries(&page.models, false))
        }
    };
    let title = match site.is_static {
        true => identity::neutral_label(publisher),
        false => publisher.label(),
    };
    Document::fixed(&title, PageHost::Site(site, Section::Models), body)
}

fn facts(publisher: &Publisher) -> Html {
    html! {
        dl.facts {
            (on_node(html! { div { dt { "First seen by this node" } dd { (identity::first_seen(publisher)) } } }))
            div.wide {
                dt { "Endorsed by" }
                @if publisher.endorsed_by.is_empty() { dd { "nobody" } }
                @for endorser in &publisher.endorsed_by {
                    dd {
                        (identity::endorser_name(endorser)) " as " bdi { (endorser.role) } " "
                        @if !endorser.trusted { span.badge.warn { "endorser not trusted" } }
                        @else if !endorser.is_you { (on_node(html! { span.badge.good { "trusted by this node" } })) }
                    }
                }
            }
            div.wide { dt { "Identity" } dd { code.hash { (publisher.identity) } } }
        }
    }
}
