//! Which access a new release gets. Weights that are restricted never become public by default.

use fieldmark_ledger::catalogue::{self, Model, ReleaseView};
use fieldmark_ledger::identity;
use fieldmark_protocol::id::ContentHash;
use fieldmark_protocol::machine::{Read, StoreError};
use fieldmark_protocol::release::{Access, Artifact, Release};
use fieldmark_protocol::{PublicKey, RecordId};
use fieldmark_results::Remedy;

use crate::kernel::context::{Checked, refuse_with};
use crate::kernel::output::CommandError;
use crate::registry::blobs::provenance;

/// Smallest file, besides the largest of a package, that counts as weights.
const WEIGHTS_BYTES_MIN: u64 = 1 << 20;

/// A package that is to be published, and what its publisher asked for.
#[derive(Debug, Clone, Default)]
pub struct Intent {
    pub name: String,
    pub version: String,
    pub parent: Option<RecordId>,
    /// The weights that it was compressed from.
    pub original: Option<ContentHash>,
    /// Whether its card has `gated: true`.
    pub is_gated: bool,
    /// `None` inherits.
    pub access: Option<Access>,
    /// `None` inherits.
    pub mirrors: Option<Vec<PublicKey>>,
    /// Whether the publisher confirmed the right to redistribute it.
    pub is_confirmed: bool,
}

/// The access and the mirrors of a new release.
pub type Terms = (Access, Vec<PublicKey>);

fn is_restricted(view: &&ReleaseView) -> bool {
    view.release.restriction.is_some()
}

/// The terms of a new release: those that were asked for, else those of this version if it is published, of its own restricted
/// parent, or of the model's newest release. The inner error says why the publisher has to choose.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn terms(store: &dyn Read, me: &PublicKey, intent: &Intent) -> Checked<Terms> {
    let (owner, name) = (*me, intent.name.clone());
    let earlier = catalogue::of_model(store, &Model { owner, name })?;
    let parent = intent.parent.map(|id| catalogue::release(store, &id));
    let parent = parent.transpose()?.flatten();
    let parent = parent.as_ref().filter(is_restricted);
    let inherited = (earlier.iter().find(|view| view.release.version == intent.version))
        .or(parent.filter(|parent| parent.author == *me))
        .or(earlier.first().filter(is_restricted));
    let original = intent
        .original
        .map(|blob| provenance::is_restricted(store, &blob));
    let cause = if intent.access.is_some() || inherited.is_some() {
        None
    } else if let Some(restricted) = parent.or(earlier.iter().find(is_restricted)) {
        Some(format!(
            "it follows the restricted release {}",
            restricted.label()
        ))
    } else if original.transpose()? == Some(true) {
        Some("it was compressed from a restricted release".to_owned())
    } else {
        intent.is_gated.then(|| "its card has 'gated: true'".to_owned())
    };
    let title = format!("{}@{}", intent.name, intent.version);
    if let Some(cause) = cause {
        let message = format!("{title} is not published as public by default, because {cause}");
        return refuse_with("refused", message, Remedy::ChooseAccess);
    }
    let inherited = inherited.map(|view| &view.release);
    let access = intent
        .access
        .or(inherited.map(Release::access))
        .unwrap_or_default();
    Ok(match &intent.mirrors {
        Some(mirrors) if access == Access::Public && !mirrors.is_empty() => {
            let message = format!("{title} would be public, so any node can mirror it");
            Err(CommandError::new("invalid", message).with(Remedy::RestrictForMirrors))
        }
        Some(mirrors) => Ok((access, mirrors.clone())),
        None => Ok((
            access,
            inherited.map(|it| it.mirrors().to_vec()).unwrap_or_default(),
        )),
    })
}

/// The files that may hold weights, largest first. Unrelated models share tokenizers and small files.
fn weights(release: &Release) -> Vec<&Artifact> {
    let is_shared = |file: &Artifact| {
        ["tokenizer", "vocab", "merges"]
            .iter()
            .any(|word| file.path.contains(word))
    };
    let mut files: Vec<_> = release.artifacts.iter().collect();
    files.retain(|file| {
        file.path == release.entry || !(release.is_public_file(&file.path) || is_shared(file))
    });
    files.sort_by_key(|file| std::cmp::Reverse(file.size));
    files.truncate(
        files
            .partition_point(|file| file.size >= WEIGHTS_BYTES_MIN)
            .max(1),
    );
    files
}

/// Whether [`review`] could refuse files that no claim in this node's store protects, so that it has to precede their import.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn needs_early_review(store: &dyn Read, me: &PublicKey, intent: &Intent) -> Result<bool, StoreError> {
    Ok(intent.access.is_none()
        && catalogue::by_author(store, me)?
            .iter()
            .any(|view| is_restricted(&view)))
}

/// Compares the hashed files of a new release with what is published. Returns warnings, or why it is refused.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn review(store: &dyn Read, me: &PublicKey, intent: &Intent, release: &Release) -> Checked<Vec<String>> {
    let mine = catalogue::by_author(store, me)?;
    let mut warnings = Vec::new();
    for (position, file) in weights(release).into_iter().enumerate() {
        let lists = |view: &&ReleaseView| view.release.artifacts.iter().any(|it| it.blake3 == file.blake3);
        let (restricted, public): (Vec<_>, Vec<_>) = mine.iter().filter(lists).partition(is_restricted);
        let (owners, path) = (provenance::owners(store, &file.blake3)?, &file.path);
        if let Some(owner) = owners
            .first()
            .filter(|_| !owners.contains(me) && !intent.is_confirmed)
        {
            let owner = crate::kernel::names::label(store, owner)?;
            let message = format!("{path} belongs to a restricted release of {owner}");
            return refuse_with("refused", message, Remedy::ConfirmRedistribution);
        }
        let is_closed = (!restricted.is_empty() || !owners.is_empty()) && public.is_empty();
        if release.restriction.is_none() && is_closed && intent.access.is_none() {
            let message = format!("{path} belongs to a restricted release, and would become public");
            return refuse_with("refused", message, Remedy::ChooseAccess);
        }
        let is_public = !public.is_empty() || provenance::is_public(store, &file.blake3)?;
        if release.restriction.is_some() && position == 0 && is_public {
            let release = public
                .first()
                .map_or("another release".to_owned(), |view| view.label());
            warnings.push(format!(
                "{path} is already public in {release}, so anyone can download it without a grant; only new weights can be restricted"
            ));
        }
    }
    for mirror in release.mirrors() {
        if identity::nodes_of(store, mirror)?.is_empty() {
            warnings.push(format!(
                "no node of the mirror {} is known; check that this is its identity",
                mirror.short()
            ));
        }
    }
    Ok(Ok(warnings))
}

#[cfg(test)]
mod tests;
