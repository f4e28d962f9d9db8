//! Resolves what a user types to a release or challenge: a name, `name@version`, `author/name[@version]`, or the start of
//! an id.
//!
//! Words mean what this node holds ([`crate::names`]). Names are not unique across authors, so a name that was never
//! taken here and that several authors use is refused with the candidates rather than guessed.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use fieldmark_protocol::machine::{Read, StoreError};
use fieldmark_protocol::{Kind, PublicKey, RecordId};

use super::{ReleaseView, nearest};
use crate::index::{self, Index};
use crate::names;

/// Fewest hex digits that are taken as the start of an id or of an author's key.
pub const PREFIX_DIGITS_MIN: usize = 6;
/// Most candidates an error lists.
pub const CANDIDATES_MAX: usize = 10;

/// Something the words could have meant.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Candidate {
    pub id: RecordId,
    /// Who signed it; for an issue, the model's publisher.
    pub author: PublicKey,
    /// Words that mean only this one, more or less: `author/name@version`.
    pub label: String,
}

impl fmt::Display for Candidate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} ({})", self.id.short(), self.label)
    }
}

/// What to do about words that mean nothing. No release has a name with a colon, and language models behind servers do.
fn advice(text: &str, nearest: &[String], withdrawn: Option<&str>) -> String {
    if text.starts_with("external:") {
        return "an external model has no release; its results are on the leaderboard of its series, which `fieldmark feedback list` names"
            .to_owned();
    }
    if text.contains(':') {
        return "this looks like a language model on a server, which only `fieldmark evaluate` can query: leaderboards include only \
                models that Fieldmark runs itself"
            .to_owned();
    }
    if let Some(withdrawn) = withdrawn {
        return format!("{withdrawn}; specify the version to use it anyway");
    }
    match nearest {
        [] => format!(
            "use a name or at least the first {PREFIX_DIGITS_MIN} digits of an id, or wait until this node has synced it"
        ),
        near => format!("did you mean '{}'?", near.join("' or '")),
    }
}

/// Words that do not mean exactly one record.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ResolveError {
    #[error("{}", not_found(what, text, nearest, withdrawn.as_deref()))]
    NotFound {
        /// `release` or `challenge`.
        what: &'static str,
        text: String,
        /// Words that mean something and look alike, the most alike first.
        nearest: Vec<String>,
        /// The newest release of that name, and why it was withdrawn.
        withdrawn: Option<String>,
    },
    /// Releases of several authors fit, and none of them is held here.
    #[error(
        "several authors use the name '{text}'; specify the release as AUTHOR/NAME@VERSION: {}",
        exactly(candidates)
    )]
    SeveralAuthors {
        text: String,
        /// What they could mean, at most [`CANDIDATES_MAX`].
        candidates: Vec<Candidate>,
    },
    /// Several fit.
    #[error(
        "'{text}' matches several {what}s; use one of these ids: {}",
        list(candidates)
    )]
    Ambiguous {
        /// `release` or `challenge`.
        what: &'static str,
        text: String,
        /// What they could mean, at most [`CANDIDATES_MAX`].
        candidates: Vec<Candidate>,
    },
    /// No known identity has this name or fingerprint.
    #[error(
        "identity '{text}' not found on this node; use its name, fingerprint or key, or wait until this node has synced it"
    )]
    NoIdentity { text: String },
    /// Several identities have this name.
    #[error(
        "several identities are called '{text}'; use a fingerprint: {}",
        fingerprints(identities)
    )]
    SeveralIdentities {
        text: String,
        /// At most [`CANDIDATES_MAX`] of them.
        identities: Vec<PublicKey>,
    },
    /// The store failed.
    #[error(transparent)]
    Store(#[from] StoreError),
}

impl ResolveError {
    /// The identities that the user has to choose from; empty unless there are several.
    #[must_use]
    pub fn identities(&self) -> Vec<PublicKey> {
        let identities: BTreeSet<PublicKey> = match self {
            Self::SeveralAuthors { candidates, .. } | Self::Ambiguous { candidates, .. } => {
                candidates.iter().map(|one| one.author).collect()
            }
            Self::SeveralIdentities { identities, .. } => identities.iter().copied().collect(),
            _ => BTreeSet::new(),
        };
        identities
            .iter()
            .copied()
            .filter(|_| identities.len() > 1)
            .collect()
    }
}

fn fingerprints(identities: &[PublicKey]) -> String {
    let all: Vec<String> = identities.iter().map(PublicKey::fingerprint).collect();
    all.join(", ")
}

/// A withdrawal is the whole explanation: the release is known, so it is not reported as missing.
fn not_found(what: &str, text: &str, nearest: &[String], withdrawn: Option<&str>) -> String {
    let advice = advice(text, nearest, withdrawn);
    if withdrawn.is_some() {
        advice
    } else {
        format!("{what} '{text}' not found on this node; {advice}")
    }
}

fn list(candidates: &[Candidate]) -> String {
    candidates
        .iter()
        .map(Candidate::to_string)
        .collect::<Vec<_>>()
        .join(", ")
}

fn exactly(candidates: &[Candidate]) -> String {
    let labels: Vec<&str> = candidates.iter().map(|one| one.label.as_str()).collect();
    labels.join(", ")
}

/// The one of `candidates` that `text` means.
pub(crate) fn only(
    what: &'static str,
    text: &str,
    mut candidates: Vec<Candidate>,
) -> Result<RecordId, ResolveError> {
    candidates.sort_by(|a, b| (&a.label, a.id).cmp(&(&b.label, b.id)));
    candidates.dedup();
    match candidates.as_slice() {
        [] => Err(ResolveError::NotFound {
            what,
            text: text.to_owned(),
            nearest: Vec::new(),
            withdrawn: None,
        }),
        [one] => Ok(one.id),
        _ => {
            candidates.truncate(CANDIDATES_MAX);
            Err(ResolveError::Ambiguous {
                what,
                text: text.to_owned(),
                candidates,
            })
        }
    }
}

/// Ids of `kind` that start with these hex digits; none when `text` is too short or no hex.
pub(crate) fn by_prefix(store: &dyn Read, kind: Kind, text: &str) -> Result<Vec<RecordId>, StoreError> {
    let digits = text.to_ascii_lowercase();
    let Some(bytes) = prefix_bytes(&digits) else {
        return Ok(Vec::new());
    };
    let mut found = Vec::new();
    for hit in index::all(store, Index::Ids, &[&kind.number().to_be_bytes(), &bytes])? {
        let id = hit.id()?;
        if id.to_string().starts_with(&digits) {
            found.push(id);
        }
    }
    Ok(found)
}

fn is_prefix(digits: &str) -> bool {
    (PREFIX_DIGITS_MIN..=64).contains(&digits.len()) && digits.bytes().all(|b| b.is_ascii_hexdigit())
}

/// The whole bytes in the start of an id or key; `None` if the text is too short or not hex.
pub(crate) fn prefix_bytes(digits: &str) -> Option<Vec<u8>> {
    let byte = |pair: &[u8; 2]| u8::from_str_radix(&String::from_utf8_lossy(pair), 16).ok();
    is_prefix(digits).then(|| digits.as_bytes().as_chunks().0.iter().map(byte).collect())?
}

/// Words for a release, taken apart.
#[derive(Debug, Clone, Copy)]
pub(super) struct Words<'t> {
    pub(super) author: Option<&'t str>,
    pub(super) name: &'t str,
    pub(super) version: Option<&'t str>,
}

impl<'t> Words<'t> {
    fn of(text: &'t str) -> Self {
        let (author, rest) = text
            .split_once('/')
            .map_or((None, text), |(author, rest)| (Some(author), rest));
        let (name, version) = rest
            .split_once('@')
            .map_or((rest, None), |(name, version)| (name, Some(version)));
        Self {
            author,
            name,
            version,
        }
    }
}

/// The release that `text` means: `name`, `name@version`, `author/name[@version]` with the author's
/// published name or the start of its key, or the start of a release id.
///
/// Words mean what this node holds. Where it holds nothing of the name, the owner's own release goes before those of
/// others, and a name without a version means its author's newest release that is neither withdrawn nor a variant. Those
/// are found by their version or id.
///
/// # Errors
/// [`ResolveError`] when nothing fits, or several do.
pub fn resolve(store: &dyn Read, text: &str) -> Result<RecordId, ResolveError> {
    let text = text.trim();
    if let Some(held) = names::meant(store, text)? {
        return Ok(held.id);
    }
    let words = Words::of(text);
    let mut named = super::named(store, words.name)?;
    if words.version.is_none() {
        named = super::without_variants(&named);
    }
    let mut fitting = fitting(store, words, &named)?;
    if words.author.is_none()
        && let Some(author) = whose(store, words.name, &fitting)?
    {
        fitting.retain(|view| view.author == author);
    }
    let mut candidates: Vec<Candidate> = fitting.iter().map(candidate).collect();
    if words.author.is_none() && words.version.is_none() {
        for id in by_prefix(store, Kind::Release, text)? {
            candidates.extend(super::release(store, &id)?.as_ref().map(candidate));
        }
    }
    match only("release", text, candidates) {
        Err(ResolveError::NotFound { what, text, .. }) => Err(ResolveError::NotFound {
            nearest: nearest::to(store, words, &named)?,
            withdrawn: withdrawn(words, &named),
            what,
            text,
        }),
        Err(ResolveError::Ambiguous { text, candidates, .. }) if are_told_apart(&candidates) => {
            Err(ResolveError::SeveralAuthors { text, candidates })
        }
        found => found,
    }
}

/// That the newest release of a name was withdrawn, and why, for words without a version.
fn withdrawn(words: Words<'_>, named: &[ReleaseView]) -> Option<String> {
    let mut meant = named
        .iter()
        .filter(|view| words.author.is_none_or(|author| is_by(view, author)));
    let newest = meant.next().filter(|_| words.version.is_none())?;
    Some(format!(
        "{} was withdrawn: {}",
        newest.label(),
        newest.withdrawn.as_ref()?.reason
    ))
}

/// The release that `text` means to whoever wants the newest: a name is that of the author whose release it means here
/// ([`resolve`]), a version or an id is exact.
///
/// # Errors
/// As [`resolve`].
pub fn newest(store: &dyn Read, text: &str) -> Result<RecordId, ResolveError> {
    let id = resolve(store, text)?;
    let words = Words::of(text.trim());
    let Some(view) = super::release(store, &id)?.filter(|view| view.release.name == words.name) else {
        return Ok(id);
    };
    if words.version.is_some() {
        return Ok(id);
    }
    Ok(super::current(store, &view.model())?.map_or(id, |view| view.id))
}

/// The shortest words that mean this release here.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn shortest(store: &dyn Read, view: &ReleaseView) -> Result<String, StoreError> {
    for words in [view.release.name.clone(), view.label(), exact(view)] {
        match resolve(store, &words) {
            Ok(id) if id == view.id => return Ok(words),
            Err(ResolveError::Store(error)) => return Err(error),
            _ => {}
        }
    }
    Ok(view.id.to_string())
}

/// Releases of a name, newest first, that fit the words: all of a version, or one of each author.
fn fitting(
    store: &dyn Read,
    words: Words<'_>,
    named: &[ReleaseView],
) -> Result<Vec<ReleaseView>, StoreError> {
    let by_author = |view: &&ReleaseView| words.author.is_none_or(|author| is_by(view, author));
    let mut fitting: Vec<ReleaseView> = named.iter().filter(by_author).cloned().collect();
    if let Some(version) = words.version {
        fitting.retain(|view| view.release.version == version);
        return Ok(fitting);
    }
    let mut of_each = BTreeMap::new();
    for view in fitting {
        let author = view.author;
        if of_each.contains_key(&author) {
            continue;
        }
        if let Some(held) = names::meant(store, &names::by_author(&author, words.name))? {
            of_each.insert(author, held);
        } else if view.withdrawn.is_none() {
            of_each.insert(author, view);
        }
    }
    Ok(of_each.into_values().collect())
}

/// Whose release is meant where several authors have one that fits: the one's whose release the bare name means here,
/// or the owner's.
fn whose(store: &dyn Read, name: &str, fitting: &[ReleaseView]) -> Result<Option<PublicKey>, StoreError> {
    let held = names::meant(store, name)?.map(|view| view.author);
    let ours = held.into_iter().chain(names::owner(store)?);
    let has_one = |author: &PublicKey| fitting.iter().any(|view| view.author == *author);
    Ok(ours.into_iter().find(has_one))
}

/// Whether `author` is the published name of a release's author, or the start of their key.
#[must_use]
pub fn is_by(view: &ReleaseView, author: &str) -> bool {
    names_author(author, &view.author, view.author_name.as_deref())
}

/// Whether `text` is the start of a key, or the name published with it. A fingerprint never matches a name.
#[must_use]
pub fn names_author(text: &str, key: &PublicKey, name: Option<&str>) -> bool {
    let digits = text.to_ascii_lowercase();
    let by_key = is_prefix(&digits) && key.to_string().starts_with(&digits);
    by_key || crate::identity::matches(text, key, name)
}

/// `author/name@version`, with the author's fingerprint.
#[must_use]
pub fn exact(view: &ReleaseView) -> String {
    format!("{}/{}", view.author.fingerprint(), view.label())
}

fn candidate(view: &ReleaseView) -> Candidate {
    let mut label = exact(view);
    if let Some(name) = &view.author_name {
        label.push_str(&format!(" ({name})"));
    }
    Candidate {
        id: view.id,
        author: view.author,
        label,
    }
}

/// Whether every candidate's label means it alone.
fn are_told_apart(candidates: &[Candidate]) -> bool {
    let labels: BTreeSet<&str> = candidates.iter().map(|one| one.label.as_str()).collect();
    labels.len() == candidates.len()
}
