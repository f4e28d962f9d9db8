//! The commands that download a release on another machine. They name the publisher by fingerprint, which no namesake can take.

use fieldmark_api::marketplace::{FetchInstructions, FetchStep};
use fieldmark_ledger::catalogue::resolve::exact;
use fieldmark_ledger::catalogue::{self, ReleaseView, ResolveError};
use fieldmark_pipeline::{ServedPipeline, curl};
use fieldmark_prediction::Signature;
use fieldmark_protocol::Runtime;
use fieldmark_protocol::id::FINGERPRINT_DIGITS;
use fieldmark_protocol::machine::{Read, StoreError};
use fieldmark_serving::Pipeline as _;

/// The address of `node run --hub` without a value.
const HUB: &str = "127.0.0.1:8090";
/// The default address of `serve`.
const SERVER: &str = "127.0.0.1:8000";

/// What the commands depend on besides the release.
#[derive(Debug, Clone, Default)]
pub(super) struct Options {
    /// An invite to the network.
    pub(super) invite: Option<String>,
    /// The network's URL, which is shorter and always has its current defaults.
    pub(super) url: Option<String>,
    /// Whether the network is private, so that invites are secrets and every hub requires a token.
    pub(super) is_private: bool,
    /// Whether the reader has yet to request access.
    pub(super) needs_request: bool,
    /// Whether the weights are a GGUF file in several parts, which Ollama cannot pull.
    pub(super) is_split: bool,
}

/// The steps that download a release. Names and versions consist of letters, digits and `-_.+`, so they need no shell quoting.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub(super) fn instructions(
    store: &dyn Read,
    view: &ReleaseView,
    options: Options,
) -> Result<FetchInstructions, StoreError> {
    // Two nodes of one publisher can sign the same version.
    let is_unique = match catalogue::resolve(store, &exact(view)) {
        Err(ResolveError::Store(error)) => return Err(error),
        resolved => resolved.is_ok_and(|id| id == view.id),
    };
    Ok(steps(view, is_unique, options))
}

fn steps(view: &ReleaseView, is_unique: bool, options: Options) -> FetchInstructions {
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
    let (variable, prefix) = match options.is_private {
        true => (
            "HF_TOKEN=$(fieldmark node token hub) ",
            "$(fieldmark node token hub)-",
        ),
        false => ("", ""),
    };
    let has_checkpoint = view.release.runtime == Runtime::Transformers || view.release.is_exported();
    let client = match view.release.runtime {
        // Other clients would run the backbone without its head.
        _ if view.release.has_head() => None,
        _ if has_checkpoint => Some(step(
            "transformers",
            "Or load it with transformers",
            format!(
                "{variable}HF_ENDPOINT=http://{HUB} python3 -c 'from transformers import pipeline; \
                 pipeline(model=\"{repository}\", revision=\"{revision}\")'"
            ),
        )),
        Runtime::Gguf if !options.is_split => {
            let line = format!(
                "ollama pull --insecure {HUB}/{prefix}{repository}:{}",
                revision.replace('+', "_")
            );
            Some(step("ollama", "Or pull it with Ollama", line))
        }
        _ => None,
    };
    let join = |invite| step("join", "Join the network", format!("fieldmark join {invite}"));
    let mut steps = Vec::from_iter(options.url.as_ref().or(options.invite.as_ref()).map(join));
    if options.is_private {
        let title = "Join the network, with an invite from one of its administrators";
        steps.push(step("join", title, "fieldmark join".to_owned()));
    }
    let run = format!(
        "fieldmark node run{}",
        if client.is_some() { " --hub" } else { "" }
    );
    steps.push(step(
        "node",
        "Run a node in its own terminal, unless one is running",
        run,
    ));
    if options.needs_request {
        let line = format!("fieldmark access request {reference} --accept-license");
        steps.push(step("request", "Accept the licence and request access", line));
    }
    steps.push(step("pull", "Download it", format!("fieldmark pull {reference}")));
    steps.extend(client);
    FetchInstructions {
        reference,
        invite: options.invite,
        steps,
        usage: Vec::new(),
    }
}

/// The steps that get a prediction from the release `reference` of the model `name`.
pub(super) fn usage(name: &str, reference: &str, signature: Signature) -> Vec<FetchStep> {
    let Some((route, body)) = ServedPipeline::new(signature).example(name) else {
        return Vec::new();
    };
    // JSON with only strings and numbers is also Python.
    let (imports, data) = match body.get("inputs") {
        Some(texts) => ("fieldmark", texts.to_string()),
        None => ("fieldmark, pandas", format!("pandas.DataFrame({body})")),
    };
    let python = vec![
        format!("import {imports}"),
        format!("print(fieldmark.predict({data}, \"{reference}\"))"),
    ];
    let steps = [
        (
            "serve",
            "Serve it",
            vec![format!("fieldmark serve {reference} --feedback")],
        ),
        (
            "predict",
            "Send a request",
            vec![curl(&format!("http://{SERVER}{route}"), &body)],
        ),
        ("python", "Or predict in Python", python),
    ];
    let step = |(kind, title, lines): (&str, &str, _)| FetchStep {
        kind: kind.to_owned(),
        title: title.to_owned(),
        lines,
    };
    steps.map(step).into()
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

#[cfg(test)]
mod tests {
    use fieldmark_protocol::release::Release;
    use fieldmark_protocol::{PublicKey, RecordId};

    use super::*;

    #[test]
    fn hub_lines_use_the_release_id_where_a_client_would_misread_a_name() {
        let id: RecordId = "12".repeat(32).parse().unwrap();
        let author: PublicKey = "ab".repeat(32).parse().unwrap();
        for (name, version, expected) in [
            ("smol", "1.0.0+q4", "smol:1.0.0_q4"),
            ("smol", "latest", "smol:ID"),
            ("smol", "1_0+q4", "smol:ID"),
            ("a--b", "1.0.0", "ID:ID"),
        ] {
            let mut view = ReleaseView {
                id,
                author,
                author_name: None,
                log: author,
                release: Release::example().with_name(name, version),
                created_at_ms: 0,
                withdrawn: None,
                author_equivocated: false,
            };
            view.release.runtime = Runtime::Gguf;
            let fetch = steps(&view, true, Options::default());
            let (author, expected) = (
                author.fingerprint(),
                expected.replace("ID", &id.to_string()[..20]),
            );
            assert_eq!(
                Vec::from_iter(fetch.steps.iter().map(|step| step.lines.concat())),
                [
                    "fieldmark node run --hub".to_owned(),
                    format!("fieldmark pull {author}/{name}@{version}"),
                    format!("ollama pull --insecure 127.0.0.1:8090/{author}/{expected}"),
                ]
            );
        }
    }
}
