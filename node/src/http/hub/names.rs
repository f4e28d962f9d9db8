//! Resolves a client's repository and revision to a release, by the rules of `pull`.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use axum::http::StatusCode;
use fieldmark_ledger::catalogue::resolve::{PREFIX_DIGITS_MIN, is_by};
use fieldmark_ledger::catalogue::{self, ReleaseView, ResolveError};
use fieldmark_protocol::RecordId;
use fieldmark_protocol::machine::Read;
use tokio::time::Instant;

use crate::http::api::models::known;
use crate::services::failure::Failure;
use crate::services::handle::NodeHandle;

/// Failure code for a known model that does not have the requested revision.
pub(super) const NO_REVISION: &str = "revision-not-found";
/// Longest wait for a node that is still synchronising. `huggingface_hub` waits 10 s for metadata.
const CATCH_UP_MAX: Duration = Duration::from_secs(5);
const CATCH_UP_POLL: Duration = Duration::from_millis(100);
/// Most versions that an error lists.
const VERSIONS_MAX: usize = 10;

/// `AUTHOR/NAME` or `NAME`. The name may also be a release id prefix, because `llama-server` cannot select a revision.
#[derive(Debug, Clone)]
pub(super) struct Repo {
    pub(super) author: Option<String>,
    pub(super) name: String,
}

impl fmt::Display for Repo {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.author {
            Some(author) => write!(f, "{author}/{}", self.name),
            None => f.write_str(&self.name),
        }
    }
}

impl Repo {
    pub(super) fn new(author: Option<&str>, name: &str) -> Self {
        Self {
            author: author.map(str::to_owned),
            name: name.to_owned(),
        }
    }

    /// Whether a release belongs to this repository.
    pub(super) fn contains(&self, view: &ReleaseView) -> bool {
        let is_named = view.release.name == self.name || is_prefix(&self.name, &view.id);
        is_named && self.author.as_ref().is_none_or(|author| is_by(view, author))
    }

    /// The release of a revision, which is a version or an id prefix; without one, the newest release.
    pub(super) async fn resolve(
        &self,
        node: &NodeHandle,
        revision: Option<&str>,
    ) -> Result<Arc<ReleaseView>, Failure> {
        let deadline = Instant::now() + CATCH_UP_MAX;
        loop {
            let (repo, revision) = (self.clone(), revision.map(str::to_owned));
            let found = crate::http::read(node, move |store| repo.find(store, revision.as_deref())).await;
            let is_missing = matches!(&found, Err(failure) if failure.status == StatusCode::NOT_FOUND);
            if !is_missing || !node.counters.is_catching_up() || Instant::now() >= deadline {
                let view = found?;
                node.home.policy_gate().check(&view)?;
                return Ok(Arc::new(view));
            }
            tokio::time::sleep(CATCH_UP_POLL).await;
        }
    }

    fn find(&self, store: &dyn Read, revision: Option<&str>) -> Result<ReleaseView, Failure> {
        if self.name.contains(['@', '/']) {
            return Err(Failure::not_found(format!(
                "'{self}' is not a model name; use AUTHOR/NAME, and pass a version as the revision or tag"
            )));
        }
        let found = match revision {
            None => catalogue::newest(store, &self.to_string()),
            Some(revision) => self.version(store, revision),
        };
        let error = match found {
            Ok(id) => return known(store, &id),
            Err(error @ ResolveError::NotFound { .. }) => error,
            Err(error) => return Err(explain(error)),
        };
        if let Some(view) = self.by_id(store, revision.unwrap_or(&self.name))? {
            return Ok(view);
        }
        match (revision, catalogue::resolve(store, &self.to_string())) {
            (
                _,
                Err(ResolveError::NotFound {
                    withdrawn: None,
                    nearest,
                    ..
                }),
            ) => Err(self.unknown(store, &nearest)),
            (None, _) => Err(error.into()),
            (Some(revision), _) => {
                let versions = self.versions(store, &error);
                let message = format!("version '{revision}' of '{self}' not found on this node{versions}");
                Err(Failure::new(StatusCode::NOT_FOUND, NO_REVISION, message))
            }
        }
    }

    /// The failure for an unknown name. The catalogue's suggestions are rewritten as `AUTHOR/NAME`, which every client accepts.
    fn unknown(&self, store: &dyn Read, nearest: &[String]) -> Failure {
        let views = nearest.iter().flat_map(|text| meant(store, text));
        let names: BTreeSet<String> = views.map(|view| repository(store, &view)).collect();
        let advice = match Vec::from_iter(names).as_slice() {
            [] => String::new(),
            names => format!(" (did you mean '{}'?)", names.join("' or '")),
        };
        Failure::not_found(format!(
            "model '{self}' not found on this node{advice}; this endpoint serves only Fieldmark releases"
        ))
    }

    /// The end of the message about an unknown revision: the versions that exist, newest first.
    fn versions(&self, store: &dyn Read, error: &ResolveError) -> String {
        let mut known = meant(store, &self.to_string());
        if let ResolveError::NotFound { nearest, .. } = error {
            known.extend(nearest.iter().flat_map(|text| meant(store, text)));
        }
        let model = known
            .iter()
            .find(|view| self.contains(view))
            .map(ReleaseView::model);
        let views = model.and_then(|model| catalogue::of_model(store, &model).ok());
        let views = views.unwrap_or_default();
        let versions: Vec<&str> = views
            .iter()
            .take(VERSIONS_MAX)
            .map(|view| view.release.version.as_str())
            .collect();
        match versions.as_slice() {
            [] => String::new(),
            versions => format!(
                "; use one of these as the revision or tag: {}",
                versions.join(", ")
            ),
        }
    }

    /// An Ollama tag cannot contain `+`, so `1.0.0_int8` also means `1.0.0+int8`.
    fn version(&self, store: &dyn Read, version: &str) -> Result<RecordId, ResolveError> {
        match catalogue::resolve(store, &format!("{self}@{version}")) {
            Err(ResolveError::NotFound { .. }) if version.contains('_') && !version.contains('+') => {
                catalogue::resolve(store, &format!("{self}@{}", version.replacen('_', "+", 1)))
            }
            found => found,
        }
    }

    fn by_id(&self, store: &dyn Read, digits: &str) -> Result<Option<ReleaseView>, Failure> {
        if !digits.bytes().all(|byte| byte.is_ascii_hexdigit()) {
            return Ok(None);
        }
        match catalogue::resolve(store, digits) {
            Ok(id) if is_prefix(digits, &id) => {
                Ok(Some(known(store, &id)?).filter(|view| self.contains(view)))
            }
            Ok(_) | Err(ResolveError::NotFound { .. }) => Ok(None),
            Err(error) => Err(error.into()),
        }
    }
}

/// The releases that a name could mean. They are only for suggestions, so errors are ignored.
fn meant(store: &dyn Read, text: &str) -> Vec<ReleaseView> {
    let ids = match catalogue::resolve(store, text) {
        Ok(id) => vec![id],
        Err(ResolveError::SeveralAuthors { candidates, .. }) => candidates.iter().map(|one| one.id).collect(),
        Err(_) => Vec::new(),
    };
    ids.iter().filter_map(|id| known(store, id).ok()).collect()
}

/// `AUTHOR/NAME` of a release, with the author's published name if it is unambiguous and valid in a client, or else their key.
fn repository(store: &dyn Read, view: &ReleaseView) -> String {
    let name = &view.release.name;
    let is_usable = |author: &&String| {
        author
            .bytes()
            .all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte))
            && matches!(meant(store, &format!("{author}/{name}")).as_slice(), [one] if one.author == view.author)
    };
    match view.author_name.as_ref().filter(is_usable) {
        Some(author) => format!("{author}/{name}"),
        None => format!("{}/{name}", view.author.short()),
    }
}

fn is_prefix(digits: &str, id: &RecordId) -> bool {
    digits.len() >= PREFIX_DIGITS_MIN && id.to_string().starts_with(&digits.to_ascii_lowercase())
}

/// Hub clients do not accept `@VERSION` in a name.
fn explain(error: ResolveError) -> Failure {
    let has_versions = matches!(error, ResolveError::SeveralAuthors { .. });
    let mut failure = Failure::from(error);
    if has_versions {
        failure
            .message
            .push_str("; through the hub, use the part before the @ as the model name");
    }
    failure
}
