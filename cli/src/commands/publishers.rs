//! Identities in commands: names and fingerprints as arguments, notes about namesakes, and `show --vendor`.

use std::collections::BTreeSet;

use fieldmark_api::marketplace::{IdentityLookup, Publisher, PublisherOverview, Publishers};
use fieldmark_protocol::PublicKey;

use super::search;
use crate::args::Global;
use crate::client::{Client, encoded};
use crate::failure::Failure;
use crate::output::{Output, causes};
use crate::text;

/// Most identities that are looked up for one command's notes.
const NOTED_MAX: usize = 1024;

/// The identity that a key, fingerprint or name means. Only a whole key works without a running node.
///
/// Anyone can choose any name, so a name is refused if another known identity has a similar one, and the match is printed.
/// A name that cannot be resolved fails with `code`, the command's error code for an invalid identity.
pub(super) fn resolve(global: &Global, text: &str, code: &str, out: &Output) -> anyhow::Result<PublicKey> {
    if let Ok(key) = text.parse() {
        return Ok(key);
    }
    let path = format!("publishers/{}", encoded(text));
    let found = Client::connect(global).and_then(|client| client.get::<PublisherOverview>(&path));
    if PublicKey::is_fingerprint(text) {
        return Ok(found?.publisher.identity);
    }
    let invalid = |why: String| {
        let message = format!("'{text}' is not a key (64 hex digits), and the name lookup failed: {why}");
        Failure::new(code, message)
    };
    let found = found.map_err(|error| invalid(causes(&error)))?;
    let matches = std::iter::once(&found.publisher).chain(&found.namesakes);
    let matches = Vec::from_iter(matches.map(|one| text::plain(&one.describe(text::when)))).join("\n  ");
    if found.publisher.name_is_shared {
        return Err(invalid(format!("similar names exist; use a fingerprint:\n  {matches}")).into());
    }
    if !found.publisher.is_you {
        out.warning(&format!(
            "anyone can choose a name, so confirm this fingerprint with its owner: {matches}"
        ));
    }
    Ok(found.publisher.identity)
}

/// Prints what distinguishes those of these identities whose name is shared. The output is complete without it.
pub(super) fn note_namesakes(client: &Client, identities: impl IntoIterator<Item = PublicKey>, out: &Output) {
    let identities = Vec::from_iter(BTreeSet::from_iter(identities).into_iter().take(NOTED_MAX));
    if out.is_json() || identities.is_empty() {
        return;
    }
    let Ok(found) = client.post::<Publishers>("publisher-lookups", &IdentityLookup { identities }) else {
        return;
    };
    let mut shared: Vec<&Publisher> = found.publishers.iter().filter(|one| one.name_is_shared).collect();
    shared.sort_by_key(|one| one.standing());
    for publisher in shared {
        out.note(&text::plain(&publisher.describe(text::when)));
    }
}

/// `show --vendor`
pub(super) fn show(global: &Global, reference: &str, query: &str, out: &Output) -> anyhow::Result<()> {
    let path = format!("publishers/{}{query}", encoded(reference));
    let found = Client::connect(global)?.get::<PublisherOverview>(&path)?;
    out.result(&found, || overview_text(&found))
}

fn overview_text(found: &PublisherOverview) -> String {
    let publisher = &found.publisher;
    let (models, releases) = (found.model_count, found.release_count);
    let mut parts = vec![text::fields(&[
        ("vendor", publisher.name.clone().unwrap_or_default()),
        ("fingerprint", publisher.fingerprint.clone()),
        ("identity", publisher.identity.to_string()),
        ("standing", publisher.notes(text::when).join("; ")),
        ("about", found.about.clone()),
        (
            "published",
            format!(
                "{} in {}",
                text::plural(models, "model"),
                text::plural(releases, "release")
            ),
        ),
    ])];
    if !found.models.is_empty() {
        parts.extend(search::ungrouped(
            &found.models,
            &fieldmark_supervisor::Machine::here(),
        ));
    }
    parts.extend(found.untrusted.note().as_deref().map(text::plain));
    if found.models.len() < models {
        parts.push(format!(
            "List the others with `fieldmark search --vendor {}`.",
            publisher.fingerprint
        ));
    }
    if !found.namesakes.is_empty() {
        let line = |other: &Publisher| format!("\n  {}", text::plain(&other.describe(text::when)));
        let lines: String = found.namesakes.iter().map(line).collect();
        parts.push(format!("Other identities with this or a similar name:{lines}"));
    }
    parts.join("\n\n")
}
