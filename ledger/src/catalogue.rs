//! The catalogue: releases that count, by id, author and model, and what a person's words for one
//! resolve to ([`resolve()`]).

mod nearest;
pub mod resolve;

use fieldmark_protocol::machine::{Read, StoreError};
use fieldmark_protocol::release::Release;
use fieldmark_protocol::{PublicKey, Record, RecordId};

use crate::effect::{Effect, Effects};
use crate::identity;
use crate::index::{self, Hit, Index};
use crate::payload::Body;

pub use nearest::unlikeness;
pub use resolve::{Candidate, ResolveError, newest, resolve, shortest};

/// A model: a name owned by an identity. Its releases are all those that bear both.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Model {
    /// Who owns the name.
    pub owner: PublicKey,
    pub name: String,
}

/// A release as the catalogue shows it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReleaseView {
    /// The Release record.
    pub id: RecordId,
    pub author: PublicKey,
    /// The author's name, if it published one.
    pub author_name: Option<String>,
    /// The key that signed it.
    pub log: PublicKey,
    pub release: Release,
    /// The author's clock.
    pub created_at_ms: u64,
    /// Set when its author withdrew it.
    pub withdrawn: Option<WithdrawnView>,
    /// It counts only because a committee built on it before its author equivocated.
    pub author_equivocated: bool,
}

impl ReleaseView {
    /// The model it is a version of.
    #[must_use]
    pub fn model(&self) -> Model {
        Model {
            owner: self.author,
            name: self.release.name.clone(),
        }
    }

    /// `name@version`.
    #[must_use]
    pub fn label(&self) -> String {
        format!("{}@{}", self.release.name, self.release.version)
    }

    /// Which of `releases` this one is a variant of, as `1.0.0+int8` is of `1.0.0`: its parent, of the same model, whose version
    /// it bears with more after a `+`. A variant is another form of a release, and no newer one.
    #[must_use]
    pub fn variant_of<'r>(&self, releases: &'r [Self]) -> Option<&'r Self> {
        let parent = self.release.parent?;
        let parent = releases.iter().find(|other| other.id == parent)?;
        let more = self.release.version.strip_prefix(&parent.release.version)?;
        (more.starts_with('+') && parent.model() == self.model()).then_some(parent)
    }
}

/// The withdrawal of a release, or of a campaign.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct WithdrawnView {
    /// The Withdrawal record.
    pub id: RecordId,
    pub reason: String,
    /// The author's clock.
    pub created_at_ms: u64,
}

/// The release with this record id.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn release(store: &dyn Read, id: &RecordId) -> Result<Option<ReleaseView>, StoreError> {
    view(&Effects::new(store), id)
}

/// Every release of an author, withdrawn ones too, newest first by the author's clock.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn by_author(store: &dyn Read, author: &PublicKey) -> Result<Vec<ReleaseView>, StoreError> {
    let effects = Effects::new(store);
    let mut found = views(
        &effects,
        &index::all(store, Index::ReleasesByAuthor, &[author.as_bytes()])?,
    )?;
    newest_first(&mut found);
    Ok(found)
}

/// Every release of a model, withdrawn ones too, newest first by the author's clock.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn of_model(store: &dyn Read, model: &Model) -> Result<Vec<ReleaseView>, StoreError> {
    let mut found = named(store, &model.name)?;
    found.retain(|view| view.author == model.owner);
    Ok(found)
}

/// Every release with this name, by any author, newest first.
fn named(store: &dyn Read, name: &str) -> Result<Vec<ReleaseView>, StoreError> {
    let hits = index::all(store, Index::ReleasesByName, &[name.as_bytes(), &[0]])?;
    let mut found = views(&Effects::new(store), &hits)?;
    newest_first(&mut found);
    Ok(found)
}

/// The newest release of a model that is neither withdrawn nor a variant.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn current(store: &dyn Read, model: &Model) -> Result<Option<ReleaseView>, StoreError> {
    let releases = without_variants(&of_model(store, model)?);
    Ok(releases.into_iter().find(|view| view.withdrawn.is_none()))
}

fn without_variants(releases: &[ReleaseView]) -> Vec<ReleaseView> {
    let originals = releases.iter().filter(|view| view.variant_of(releases).is_none());
    originals.cloned().collect()
}

/// The ids of all held releases, whether they count or not, newest first by their authors' clocks.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn ids(store: &dyn Read) -> Result<Vec<RecordId>, StoreError> {
    let hits = index::all(store, Index::ReleasesByTime, &[])?;
    hits.iter().map(Hit::id).collect()
}

/// The ids of an author's held releases, whether they count or not.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn ids_by_author(store: &dyn Read, author: &PublicKey) -> Result<Vec<RecordId>, StoreError> {
    let hits = index::all(store, Index::ReleasesByAuthor, &[author.as_bytes()])?;
    hits.iter().map(Hit::id).collect()
}

/// The number of held releases, whether they count or not.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn count(store: &dyn Read) -> Result<usize, StoreError> {
    Ok(index::all(store, Index::ReleasesByTime, &[])?.len())
}

/// Every release, withdrawn ones too, newest first by their authors' clocks. It decodes them all, so it is slow on a large ledger.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn all(store: &dyn Read) -> Result<Vec<ReleaseView>, StoreError> {
    views(
        &Effects::new(store),
        &index::all(store, Index::ReleasesByTime, &[])?,
    )
}

fn newest_first(found: &mut [ReleaseView]) {
    found.sort_by(|a, b| b.created_at_ms.cmp(&a.created_at_ms).then(a.id.cmp(&b.id)));
}

/// Views of the releases among `hits` that count.
pub(crate) fn views(effects: &Effects<'_>, hits: &[Hit]) -> Result<Vec<ReleaseView>, StoreError> {
    let mut found = Vec::new();
    for hit in hits {
        found.extend(view(effects, &hit.id()?)?);
    }
    Ok(found)
}

fn view(effects: &Effects<'_>, id: &RecordId) -> Result<Option<ReleaseView>, StoreError> {
    let Some((record, effect)) = effects.held(id)? else {
        return Ok(None);
    };
    let Some(Body::Release(release)) = Body::of(&record).filter(|_| effect.counts()) else {
        return Ok(None);
    };
    build(effects, &record, effect, *release).map(Some)
}

fn build(
    effects: &Effects<'_>,
    record: &Record,
    effect: Effect,
    release: Release,
) -> Result<ReleaseView, StoreError> {
    let (header, id) = (record.header(), record.id());
    Ok(ReleaseView {
        id,
        author: header.author,
        author_name: identity::name(effects.store(), &header.author)?,
        log: header.log,
        release,
        created_at_ms: header.created_at_ms,
        withdrawn: withdrawn(effects, &header.author, &id)?,
        author_equivocated: effect.author_equivocated(),
    })
}

/// The earliest withdrawal of a release, or of a campaign, by its own author.
pub(crate) fn withdrawn(
    effects: &Effects<'_>,
    author: &PublicKey,
    release: &RecordId,
) -> Result<Option<WithdrawnView>, StoreError> {
    let mut first: Option<WithdrawnView> = None;
    for hit in index::all(effects.store(), Index::Withdrawals, &[release.as_bytes()])? {
        let id = hit.id()?;
        let Some((record, effect)) = effects.held(&id)? else {
            continue;
        };
        if !effect.counts() || record.header().author != *author {
            continue;
        }
        let Some(Body::Withdrawal(withdrawal)) = Body::of(&record) else {
            continue;
        };
        let created_at_ms = record.header().created_at_ms;
        if first
            .as_ref()
            .is_none_or(|f| (created_at_ms, id) < (f.created_at_ms, f.id))
        {
            first = Some(WithdrawnView {
                id,
                reason: withdrawal.reason,
                created_at_ms,
            });
        }
    }
    Ok(first)
}

#[cfg(test)]
mod tests;
