//! On whose terms this node got each blob, and so to whom it may pass it on.
//!
//! Anyone can sign a release that lists any hash, so a release proves nothing about bytes that are already here. A download
//! therefore *claims* each file for its [`Source`] before it starts, and *proves* the claim by receiving the whole file on that
//! source's terms. Where the store may hold bytes from another source, the file is downloaded again from scratch. A blob without
//! a claim is served to nobody.
//!
//! `Column::Meta` keeps `file/` ‖ hash → one byte, 1 for a stray blob; the public claim; and for each publisher its identity and
//! claim. A claim is one byte: 0 none, 1 pending, 2 proven.

use std::collections::{BTreeMap, BTreeSet};

use fieldmark_ledger::catalogue::{self, ReleaseView};
use fieldmark_protocol::id::ContentHash;
use fieldmark_protocol::machine::{Batch, Column, Read, StoreError};
use fieldmark_protocol::release::Release;
use fieldmark_protocol::{PublicKey, RecordId};

use super::is_complete;
use crate::kernel::context::Context;
use crate::{registry::access, registry::inventory};

const PREFIX: &[u8] = b"file/";

/// On whose terms a file is obtained.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Source {
    /// Anyone could have had it.
    Public,
    /// It belongs to a restricted release of this identity.
    Publisher(PublicKey),
}

/// The files of a release by hash.
pub(crate) type Sources = BTreeMap<ContentHash, Source>;

/// How a blob is fetched.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Route {
    /// The restricted release that the requests name; `None` asks as anyone could.
    pub release: Option<RecordId>,
    /// Whether every byte must come from the providers, whatever the store holds.
    pub from_scratch: bool,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Claim {
    #[default]
    None,
    Pending,
    Proven,
}

/// The claims to one blob.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
struct Claims {
    /// The store held it without any claim, as after the loss of the ledger.
    is_stray: bool,
    public: Claim,
    publishers: BTreeMap<PublicKey, Claim>,
}

fn key(blob: &ContentHash) -> Vec<u8> {
    [PREFIX, blob.as_bytes()].concat()
}

impl Claims {
    fn of(store: &dyn Read, blob: &ContentHash) -> Result<Self, StoreError> {
        let value = store.get(Column::Meta, &key(blob))?;
        Ok(value.as_deref().map(Self::decode).unwrap_or_default())
    }

    /// A corrupt value closes the blob.
    fn decode(value: &[u8]) -> Self {
        let claim = |byte: &u8| {
            [Claim::None, Claim::Pending, Claim::Proven]
                .get(usize::from(*byte))
                .copied()
        };
        let publisher = |entry: &[u8]| {
            let (last, identity) = entry.split_last()?;
            Some((PublicKey::from_slice(identity).ok()?, claim(last)?))
        };
        let decoded = value.split_first_chunk().and_then(|([stray, public], rest)| {
            Some(Self {
                is_stray: *stray != 0,
                public: claim(public)?,
                publishers: rest.chunks(33).map(publisher).collect::<Option<_>>()?,
            })
        });
        decoded.unwrap_or(Self {
            is_stray: true,
            ..Self::default()
        })
    }

    fn write(&self, batch: &mut Batch, blob: &ContentHash) {
        if *self == Self::default() {
            return batch.delete(Column::Meta, key(blob));
        }
        let mut value = vec![u8::from(self.is_stray), self.public as u8];
        for (identity, claim) in &self.publishers {
            value.extend(identity.as_bytes());
            value.push(*claim as u8);
        }
        batch.put(Column::Meta, key(blob), value);
    }

    fn raise(&mut self, source: Source, to: Claim) {
        let claim = match source {
            Source::Public => &mut self.public,
            Source::Publisher(identity) => self.publishers.entry(identity).or_default(),
        };
        *claim = to.max(*claim);
    }

    fn is_proven_by(&self, publisher: &PublicKey) -> bool {
        self.publishers.get(publisher) == Some(&Claim::Proven)
    }

    /// Whether a source may count whatever the store holds of the blob as its own.
    fn admit(&self, source: Source) -> bool {
        let is_source = |identity: &PublicKey| source == Source::Publisher(*identity);
        let mut publishers = self.publishers.keys();
        let is_proven = publishers
            .clone()
            .any(|key| is_source(key) && self.is_proven_by(key));
        self.public == Claim::Proven || is_proven || (!self.is_stray && publishers.all(is_source))
    }
}

fn all(store: &dyn Read) -> Result<BTreeMap<ContentHash, Claims>, StoreError> {
    let entries = store.scan_all(Column::Meta, PREFIX)?;
    let entry = |(key, value): (Vec<u8>, Vec<u8>)| {
        let blob = ContentHash::from_slice(key.get(PREFIX.len()..)?).ok()?;
        Some((blob, Claims::decode(&value)))
    };
    Ok(entries.into_iter().filter_map(entry).collect())
}

/// Whether an identity's nodes may serve the weights of a restricted release.
#[must_use]
pub fn is_provider(identity: &PublicKey, author: &PublicKey, release: &Release) -> bool {
    identity == author || release.mirrors().contains(identity)
}

/// The source of each file of a release, on a node of `me`. A customer does not serve even the public files, which would reveal it.
pub(crate) fn sources(me: &PublicKey, author: &PublicKey, release: &Release) -> Sources {
    let serves = release.restriction.is_none() || is_provider(me, author, release);
    let publisher = Source::Publisher(*author);
    let mut sources: Sources = release
        .artifacts
        .iter()
        .map(|file| (file.blake3, publisher))
        .collect();
    for file in &release.artifacts {
        if serves && !release.is_restricted_file(&file.path) {
            sources.insert(file.blake3, Source::Public);
        }
    }
    let entry = release.entry_artifact().filter(|_| release.restriction.is_some());
    sources.extend(entry.map(|file| (file.blake3, publisher)));
    sources
}

/// Raises the claims of these sources.
pub(crate) fn raise(ctx: &mut Context<'_>, sources: &Sources, to: Claim) -> Result<(), StoreError> {
    let mut batch = Batch::new();
    for (blob, source) in sources {
        let before = Claims::of(&ctx.view, blob)?;
        let mut claims = before.clone();
        claims.raise(*source, to);
        if claims != before {
            claims.write(&mut batch, blob);
        }
    }
    ctx.persist(batch);
    Ok(())
}

/// Whether a download for this source may use what the store holds of a blob.
pub(super) fn admits(store: &dyn Read, blob: &ContentHash, source: Source) -> Result<bool, StoreError> {
    Ok(Claims::of(store, blob)?.admit(source))
}

/// Whether the store may hold bytes of this blob that belong to a restricted release, so that no page may show them.
///
/// # Errors
/// [`StoreError`] when the store fails.
pub fn is_restricted(store: &dyn Read, blob: &ContentHash) -> Result<bool, StoreError> {
    let claims = Claims::of(store, blob)?;
    Ok(claims.public != Claim::Proven && !claims.publishers.is_empty())
}

/// The publishers under whose restricted releases the whole blob came here; none if it is public.
pub(crate) fn owners(store: &dyn Read, blob: &ContentHash) -> Result<Vec<PublicKey>, StoreError> {
    let claims = Claims::of(store, blob)?;
    let is_owner = |key: &PublicKey| claims.public != Claim::Proven && claims.is_proven_by(key);
    Ok(claims.publishers.keys().copied().filter(is_owner).collect())
}

/// Whether this node got the whole blob as a public file.
pub(crate) fn is_public(store: &dyn Read, blob: &ContentHash) -> Result<bool, StoreError> {
    Ok(Claims::of(store, blob)?.public == Claim::Proven)
}

/// Whether this node's own users may read a blob as a file of this release. They may not if it is here only for a restricted
/// release of another publisher.
///
/// # Errors
/// [`StoreError`] when the store fails.
pub fn belongs_to(store: &dyn Read, blob: &ContentHash, view: &ReleaseView) -> Result<bool, StoreError> {
    Ok(Claims::of(store, blob)?.admit(Source::Publisher(view.author)))
}

/// The blob plane's rule: whether a node of `me` sends a blob to a peer, which may name a restricted release.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn may_serve(
    store: &dyn Read,
    now_ms: u64,
    me: &PublicKey,
    peer: &PublicKey,
    blob: &ContentHash,
    release: Option<&RecordId>,
) -> Result<bool, StoreError> {
    let claims = Claims::of(store, blob)?;
    if claims.public != Claim::None && claims.admit(Source::Public) {
        return Ok(true);
    }
    let Some(release) = release.filter(|_| !claims.publishers.is_empty()) else {
        return Ok(false);
    };
    let Some(view) = catalogue::release(store, release)? else {
        return Ok(false);
    };
    Ok(view.release.restriction.is_some()
        && view.withdrawn.is_none()
        && view.release.artifacts.iter().any(|file| file.blake3 == *blob)
        && claims.is_proven_by(&view.author)
        && is_provider(me, &view.author, &view.release)
        && is_complete(store, release)?
        && access::may_fetch(store, now_ms, peer, &view)?)
}

/// Drops the public claims of all blobs but these. The claims of publishers stay, because they must outlive the bytes.
pub(crate) fn keep_public(ctx: &mut Context<'_>, kept: &BTreeSet<ContentHash>) -> Result<(), StoreError> {
    let mut batch = Batch::new();
    for (blob, mut claims) in all(&ctx.view)? {
        if !kept.contains(&blob) && std::mem::take(&mut claims.public) != Claim::None {
            claims.write(&mut batch, &blob);
        }
    }
    ctx.persist(batch);
    Ok(())
}

/// The writes that account for the `stored` blobs before a node starts: the releases of an earlier version get their claims, and
/// a blob that nothing claims is marked as stray.
///
/// # Errors
/// [`StoreError`] when the store fails.
pub fn adopt(store: &dyn Read, me: &PublicKey, stored: &BTreeSet<ContentHash>) -> Result<Batch, StoreError> {
    let before = all(store)?;
    let mut after = before.clone();
    let complete = inventory::complete(store)?
        .into_iter()
        .map(|id| (id, Claim::Proven));
    let unfinished = inventory::unfinished(store)?
        .into_iter()
        .map(|id| (id, Claim::Pending));
    for (id, claim) in complete.chain(unfinished) {
        let (record, release) = match inventory::signed(store, &id) {
            Ok(Some(signed)) => signed,
            // The state machines set a damaged record aside, and fetch it again.
            Ok(None) | Err(StoreError::Damaged(_)) => continue,
            Err(error) => return Err(error),
        };
        for (blob, source) in sources(me, &record.header().author, &release) {
            let is_claimed = |claims: &Claims| claims.public != Claim::None || !claims.publishers.is_empty();
            let is_open = |claims: &Claims| !is_claimed(claims) && claim == Claim::Proven;
            if before.get(&blob).is_none_or(is_open) {
                after.entry(blob).or_default().raise(source, claim);
            }
        }
    }
    for blob in stored {
        after.entry(*blob).or_insert_with(|| Claims::decode(&[]));
    }
    let mut batch = Batch::new();
    for (blob, mut claims) in after {
        claims.is_stray &= stored.contains(&blob);
        if before.get(&blob) != Some(&claims) {
            claims.write(&mut batch, &blob);
        }
    }
    Ok(batch)
}
