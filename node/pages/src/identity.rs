//! Identities on pages. Anyone can choose any name, so a name never appears without its fingerprint and standing.

use std::collections::BTreeMap;

use fieldmark_api::marketplace::{Endorser, Publisher, fingerprinted, without_fingerprint};
use fieldmark_protocol::PublicKey;
use maud::{Html, html};

use crate::layout::{by_host, on_node};
use crate::text;

/// What the node knows about the identities that a page mentions.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Identities(BTreeMap<PublicKey, Publisher>);

impl FromIterator<Publisher> for Identities {
    fn from_iter<I: IntoIterator<Item = Publisher>>(publishers: I) -> Self {
        Self(publishers.into_iter().map(|one| (one.identity, one)).collect())
    }
}

impl Identities {
    /// For a page that shows only fingerprints and the names that it already has.
    pub const NONE: &Self = &Self(BTreeMap::new());

    pub(crate) fn get(&self, identity: &PublicKey) -> Option<&Publisher> {
        self.0.get(identity)
    }

    /// The [`byline`] of an identity; `name` is used if the identity is not known.
    pub(crate) fn byline(&self, identity: PublicKey, name: Option<&str>) -> Html {
        match self.get(&identity) {
            Some(publisher) => byline(publisher),
            None => byline(&Publisher::unknown(identity, name.map(str::to_owned))),
        }
    }
}

/// Name, fingerprint, standing and first sighting, with a link to the publisher's page.
pub(crate) fn byline(publisher: &Publisher) -> Html {
    html! {
        span.identity {
            (link(&publisher.identity, publisher.name.as_deref())) " " (standing(publisher))
            @if publisher.first_seen_ms.is_some() && !publisher.is_you {
                (on_node(html! { " " span.seen { "first seen " (first_seen(publisher)) } }))
            }
        }
    }
}

/// Name and fingerprint as text, without the standing that only the node's owner can use.
pub(crate) fn neutral_label(publisher: &Publisher) -> String {
    fingerprinted(publisher.name.as_deref(), &publisher.identity)
}

/// A linked name with its fingerprint.
pub(crate) fn link(identity: &PublicKey, name: Option<&str>) -> Html {
    html! {
        a.who href={ "/publishers/" (identity) } {
            @if let Some(name) = name.filter(|name| !name.is_empty()) { bdi { (without_fingerprint(name, identity)) } " " }
            code.key { (identity.fingerprint()) }
        }
    }
}

/// Badges for the best reason to trust an identity, and for a shared name. A stranger's endorsement earns no badge.
pub(crate) fn standing(publisher: &Publisher) -> Html {
    let endorser = publisher.endorsed_by.iter().find(|endorser| endorser.trusted);
    let trust = html! {
        @if publisher.is_you { span.badge.good { "owner of this node" } }
        @else if publisher.trusted { span.badge.good { "trusted by this node" } }
        @else if let Some(endorser) = endorser { span.badge.good.wraps { "endorsed by " (endorser_on_node(endorser)) } }
    };
    html! {
        (on_node(trust))
        @if publisher.name_is_shared {
            " " span.badge.warn[publisher.trust().is_none()] title="Another identity has the same or a similar name." {
                "name not unique"
            }
        }
    }
}

pub(crate) fn endorser_name(endorser: &Endorser) -> Html {
    by_host(
        endorser_on_node(endorser),
        link(&endorser.identity, endorser.name.as_deref()),
    )
}

fn endorser_on_node(endorser: &Endorser) -> Html {
    html! { @if endorser.is_you { "this node" } @else { (link(&endorser.identity, endorser.name.as_deref())) } }
}

/// The day on which the node first saw the identity.
pub(crate) fn first_seen(publisher: &Publisher) -> Html {
    html! {
        @if let Some(at_ms) = publisher.first_seen_ms {
            (text::day(at_ms)) @if publisher.seniority == Some(0) { " or earlier" }
        } @else { "unknown" }
    }
}
