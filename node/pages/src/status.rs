//! What a node says about itself, and what it says when there is nothing.

use fieldmark_api::marketplace::Publisher;
use maud::{Html, html};

use crate::layout::{Document, PageHost, Section};
use crate::view::{Site, StatusPage};
use crate::{identity, text};

/// The node's public face; it names nothing that is private to its owner.
#[must_use]
pub fn status(site: Site, page: &StatusPage) -> Html {
    let counts = [
        ("Peers connected", page.peers),
        ("Ledger logs", page.logs),
        ("Ledger records", page.records),
        ("Forked logs", page.forks),
        ("Releases", page.releases),
        ("Challenges", page.challenges),
    ];
    let roles: Vec<&str> = page.roles.iter().map(String::as_str).collect();
    let body = html! {
        p.eyebrow { "Node" }
        h1 { bdi { (page.node) } }
        p.scenario {
            "A Fieldmark node in the network " strong { (page.network) } ", version " (page.version) "."
            @if !roles.is_empty() { " Roles: " (text::list(&roles)) "." }
        }
        dl.figures { @for (label, value) in counts { div { dt { (label) } dd { (text::count(value)) } } } }
        dl.facts {
            div.wide { dt { "Identity" } dd { code.hash { (page.identity) } } }
            div.wide { dt { "Node key" } dd { code.hash { (page.node_key) } } }
        }
    };
    Document::fixed(&page.node, PageHost::Site(site, Section::Other), body)
}

/// The page for a name that several identities use.
#[must_use]
pub fn ambiguous(site: Site, choices: &[Publisher]) -> Html {
    let body = html! {
        h1 { "Which vendor?" }
        p.scenario { "The name in this address belongs to several vendors. Compare their fingerprints." }
        ul.issues { @for choice in choices { li { (identity::byline(choice)) } } }
    };
    Document::fixed("Which vendor?", PageHost::Site(site, Section::Other), body)
}

/// The body of a 404, with the error message.
#[must_use]
pub fn not_found(site: Site, message: &str) -> Html {
    let body = html! {
        p.eyebrow { "Not found" }
        h1 { "Page not found" }
        p.scenario.typed.sentence { (message) }
        p {
            "It may not have synced from other peers yet. Browse the " a href="/" { "catalogue" }
            " or the " a href="/challenges" { "challenges" } "."
        }
    };
    Document::fixed("Not found", PageHost::Site(site, Section::Other), body)
}
