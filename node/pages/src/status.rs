//! What a node says about itself, and what it says when there is nothing.

use maud::{Markup, html};

use crate::layout::{Document, PageHost, Section};
use crate::text;
use crate::view::{Site, StatusPage};

/// The node's public face; it names nothing that is private to its owner.
#[must_use]
pub fn status(site: Site, page: &StatusPage) -> Markup {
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
    Document {
        title: &page.node,
        host: PageHost::Site(site, Section::Other),
        refreshes: false,
        live: None,
        body,
    }
    .render()
}

/// The body of a 404: `what` is what was asked for, as typed.
#[must_use]
pub fn not_found(site: Site, what: &str) -> Markup {
    let body = html! {
        p.eyebrow { "Not found" }
        h1 { "Page not found" }
        p.scenario { "This node has nothing named " strong.typed { bdi { (what) } } "." }
        p {
            "It may not have synced from other peers yet. Browse the " a href="/" { "catalogue" }
            " or the " a href="/challenges" { "challenges" } "."
        }
    };
    Document {
        title: "Not found",
        host: PageHost::Site(site, Section::Other),
        refreshes: false,
        live: None,
        body,
    }
    .render()
}
