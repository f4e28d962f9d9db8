//! The commands that download a release on another machine. They name the publisher by fingerprint, which no namesake can take.

use fieldmark_api::marketplace::{FetchInstructions, FetchStep};
use fieldmark_ledger::catalogue::resolve::exact;
use fieldmark_ledger::catalogue::{self, ReleaseView, ResolveError};
use fieldmark_protocol::Runtime;
use fieldmark_protocol::id::FINGERPRINT_DIGITS;
use fieldmark_protocol::machine::{Read, StoreError};

/// The address of `node run --hub` without a value.
const HUB: &str = "127.0.0.1:8090";

/// What the commands depend on besides the release.
#[derive(Debug, Clone, Default)]
pub struct Options {
    /// An invite to the network.
    pub invite: Option<String>,
    /// Whether the reader has yet to request access.
    pub needs_request: bool,
    /// Whether the weights are a GGUF file in several parts, which Ollama cannot pull.
    pub is_split: bool,
}

/// The steps that download a release. Names and versions consist of letters, digits and `-_.+`, so they need no shell quoting.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn instructions(
    store: &dyn Read,
    view: &ReleaseView,
    options: Options,
) -> Result<FetchInstructions, StoreError> {
    // Two nodes of one publisher can sign the same version.
    let is_unique = match catalogue::resolve(store, &exact(view)) {
        Err(ResolveError::Store(error)) => return Err(error),
        resolved => resolved.is_ok_and(|id| id == view.id),
    };
    let reference = if is_unique {
        exact(view)
    } else {
        view.id.to_string()
    };
    let step = |kind: &str, title: &str, line: String| FetchStep {
        kind: kind.to_owned(),
        title: title.to_owned(),
        lines: vec![line],
    };
    let (repository, revision) = hub_name(view, is_unique);
    let client = match view.release.runtime {
        // Other clients would run the backbone without its head.
        _ if view.release.has_head() => None,
        Runtime::Transformers => Some(step(
            "transformers",
            "Or load it with transformers",
            format!(
                "HF_ENDPOINT=http://{HUB} python3 -c 'from transformers import pipeline; \
                 pipeline(model=\"{repository}\", revision=\"{revision}\")'"
            ),
        )),
        Runtime::Gguf if !options.is_split => {
            let line = format!(
                "ollama pull --insecure {HUB}/{repository}:{}",
                revision.replace('+', "_")
            );
            Some(step("ollama", "Or pull it with Ollama", line))
        }
        _ => None,
    };
    let join = |invite| step("join", "Join the network", format!("fieldmark join {invite}"));
    let mut steps = Vec::from_iter(options.invite.as_ref().map(join));
    let run = format!(
        "fieldmark node run{}",
        if client.is_some() { " --hub" } else { "" }
    );
    steps.push(step("node", "Run a node, in its own terminal", run));
    if options.needs_request {
        let line = format!("fieldmark access request {reference} --accept-license");
        steps.push(step("request", "Accept the licence and request access", line));
    }
    steps.push(step("pull", "Download it", format!("fieldmark pull {reference}")));
    steps.extend(client);
    Ok(FetchInstructions {
        reference,
        invite: options.invite,
        steps,
    })
}

/// The repository and revision for hub clients. The start of the release id replaces whatever a client would reject or misread.
fn hub_name(view: &ReleaseView, is_unique: bool) -> (String, String) {
    let (name, version) = (&view.release.name, &view.release.version);
    let id: String = view.id.to_string().chars().take(FINGERPRINT_DIGITS).collect();
    let is_plain = |text: &str| text.split(['-', '_', '.', '+']).all(|word| !word.is_empty());
    let is_name = is_plain(name) && name.rsplit_once('.').is_none_or(|(_, end)| end != "git");
    let is_version = is_plain(version)
        && version.starts_with(|first: char| first.is_ascii_digit())
        && !version.contains('_')
        && version.matches('+').count() <= 1
        && version.len() < 40;
    let name = if is_name { name } else { &id };
    let revision = if is_name && is_version && is_unique {
        version
    } else {
        &id
    };
    (format!("{}/{name}", view.author.fingerprint()), revision.clone())
}
