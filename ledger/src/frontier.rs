//! What nodes tell each other about the logs they hold: comparing frontiers, and serving records.
//!
//! What is served of a log is what counts (see [`crate::effect`]): its chain up to its end, then the
//! later records that stand. A frontier's [`wire::Head`] says the same in short, so that two nodes whose
//! heads are equal hold the same records that count.

pub mod held;

use std::collections::BTreeMap;

use fieldmark_protocol::id::ContentHash;
use fieldmark_protocol::machine::{Column, Read, StoreError};
use fieldmark_protocol::{Kind, PublicKey, Record, RecordId, wire};

use crate::effect::Effects;
use crate::index::{self, Index};
use crate::log::{at, chain, chain_key, fork, record};
use crate::payload::Body;

pub use held::{Holdings, RecordIndex};

/// Most records beyond a log's end that a head sums up and a range serves.
pub const STANDING_PER_LOG_MAX: usize = 32_768;
/// Index entries read at a time.
const PAGE: usize = 1024;

/// How far a log is held: what counts of its chain, and which later records stand.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Head {
    /// The author that its records name.
    pub author: PublicKey,
    /// Records of the chain that count: the next seq.
    pub next: u64,
    /// Id of the last of them.
    pub head: Option<RecordId>,
    /// Hash over the ids of the later records that stand, if any does.
    pub standing: Option<ContentHash>,
    /// Whether the log has ended: then records in other logs decide what stands in this one.
    pub ended: bool,
}

impl Head {
    /// Whether any record of the log counts, so that peers are told about the log.
    #[must_use]
    pub const fn counts(&self) -> bool {
        self.next > 0 || self.standing.is_some()
    }

    /// The wire form.
    #[must_use]
    pub fn to_wire(&self, log: &PublicKey) -> wire::Head {
        wire::Head {
            author: self.author.to_vec(),
            log: log.to_vec(),
            next: self.next,
            head: self.head.map(RecordId::to_vec).unwrap_or_default(),
            standing: self.standing.map(ContentHash::to_vec).unwrap_or_default(),
        }
    }

    /// Whether a peer's head of the same log says the same, so that both hold the same records that count.
    #[must_use]
    pub fn is_same(&self, peer: &wire::Head) -> bool {
        let said = |id: Option<&[u8; 32]>, by: &[u8]| id.map_or(by.is_empty(), |id| id == by);
        self.next == peer.next
            && said(Some(self.author.as_bytes()), &peer.author)
            && said(self.head.as_ref().map(RecordId::as_bytes), &peer.head)
            && said(self.standing.as_ref().map(ContentHash::as_bytes), &peer.standing)
    }
}

/// Every log that something is held of, with the author that answers for it where its chain names none.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn logs(store: &dyn Read) -> Result<BTreeMap<PublicKey, PublicKey>, StoreError> {
    let prefix = Index::AuthorLogs.key(&[]);
    let (mut from, mut logs) = (prefix.clone(), BTreeMap::new());
    loop {
        let page = index::hits_from(store, &prefix, &from, PAGE)?;
        let Some(last) = page.last() else { return Ok(logs) };
        from = last.after();
        for hit in &page {
            logs.entry(hit.part(33)?).or_insert(hit.part(1)?);
        }
    }
}

/// The logs that name an author.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn logs_of(store: &dyn Read, author: &PublicKey) -> Result<Vec<PublicKey>, StoreError> {
    let hits = index::all(store, Index::AuthorLogs, &[author.as_bytes()])?;
    hits.iter().map(|hit| hit.part(33)).collect()
}

/// What this node holds, one head per log, sorted by log.
///
/// `next` and `head` describe the chain up to the log's end; `standing` is empty unless the log has
/// ended and later records stand.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn heads(store: &dyn Read) -> Result<Vec<wire::Head>, StoreError> {
    let effects = Effects::new(store);
    let mut heads = Vec::new();
    for (log, author) in logs(store)? {
        let head = head(&effects, &author, &log)?;
        if head.counts() {
            heads.push(head.to_wire(&log));
        }
    }
    Ok(heads)
}

/// The head of one log; `author` where nothing of its chain is held.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn head(effects: &Effects<'_>, author: &PublicKey, log: &PublicKey) -> Result<Head, StoreError> {
    let store = effects.store();
    let chain = chain(store, log)?;
    let author = chain.map_or(*author, |c| c.author);
    let end = effects.end(&author, log)?;
    let next = chain.map_or(0, |c| c.next).min(end);
    let head = match next.checked_sub(1) {
        None => None,
        Some(seq) => at(store, log, seq)?,
    };
    let ended = end < u64::MAX;
    let standing = if ended {
        standing_hash(effects, log, end)?
    } else {
        None
    };
    Ok(Head {
        author,
        next,
        head,
        standing,
        ended,
    })
}

/// Whether a position lies beyond the part of a log's chain that counts here.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn has_ended(store: &dyn Read, log: &PublicKey, seq: u64) -> Result<bool, StoreError> {
    Ok(match chain(store, log)? {
        Some(chain) => seq >= chain.next.min(Effects::new(store).end(&chain.author, log)?),
        None => true,
    })
}

/// The other log whose head a record can change by itself: that of the node it certifies or revokes.
#[must_use]
pub fn speaks_of(record: &Record) -> Option<PublicKey> {
    match Body::of(record)? {
        Body::Certificate(certificate) => Some(certificate.node_key),
        Body::Revocation(revocation) => Some(revocation.node_key),
        _ => None,
    }
}

/// Whether records of a kind decide what stands in logs that have ended, theirs or others.
#[must_use]
pub const fn decides_what_stands(kind: Kind) -> bool {
    index::may_stand(kind) && !matches!(kind, Kind::Abort)
}

fn standing_hash(
    effects: &Effects<'_>,
    log: &PublicKey,
    end: u64,
) -> Result<Option<ContentHash>, StoreError> {
    let standing = standing(effects, log, end, usize::MAX)?;
    if standing.is_empty() {
        return Ok(None);
    }
    let mut hasher = blake3::Hasher::new();
    hasher.update(b"fieldmark/v1/standing\0");
    for record in &standing {
        hasher.update(record.id().as_bytes());
    }
    Ok(Some(ContentHash::new(*hasher.finalize().as_bytes())))
}

/// At most `limit` records of a log at or above `from` that stand beyond its end, by (seq, id).
fn standing(
    effects: &Effects<'_>,
    log: &PublicKey,
    from: u64,
    limit: usize,
) -> Result<Vec<Record>, StoreError> {
    let prefix = Index::MayStand.key(&[log.as_bytes()]);
    let start = Index::MayStand.key(&[log.as_bytes(), &from.to_be_bytes()]);
    let mut found = Vec::new();
    for hit in index::hits_from(effects.store(), &prefix, &start, STANDING_PER_LOG_MAX)? {
        if found.len() >= limit {
            break;
        }
        let Some((record, effect)) = effects.held(&hit.id()?)? else {
            continue;
        };
        // A Task may stand here before the certificate that vouches for it came; the two bring each
        // other in, so it is served without.
        if effect.counts() || effects.stands(&record)? {
            found.push(record);
        }
    }
    Ok(found)
}

/// From which seq on a peer's log should be fetched; `None` when the peer has nothing that is missing
/// here. A head that does not decode has nothing.
///
/// Equal lengths with different heads mean a fork that neither has proven: the first record that
/// differs gives the proof, and it is looked for by going back in halves.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn behind(store: &dyn Read, peer: &wire::Head) -> Result<Option<u64>, StoreError> {
    let (Ok(log), Ok(author)) = (
        PublicKey::from_slice(&peer.log),
        PublicKey::from_slice(&peer.author),
    ) else {
        return Ok(None);
    };
    let effects = Effects::new(store);
    let ours = head(&effects, &author, &log)?;
    let end = effects.end(&author, &log)?;
    let uncertified = !effects.certified(&author, &log)?;
    if peer.next > ours.next && (uncertified || ours.next < end) {
        return Ok(Some(ours.next));
    }
    let shared = peer.next.min(ours.next);
    let same_chain = match shared.checked_sub(1) {
        Some(seq) if peer.next == shared => {
            at(store, &log, seq)?.is_some_and(|id| id.as_bytes()[..] == peer.head)
        }
        _ => true,
    };
    if !same_chain {
        return Ok(Some(shared / 2));
    }
    let stands = ours.standing.map(ContentHash::to_vec).unwrap_or_default();
    let later = !peer.standing.is_empty() && peer.standing != stands;
    Ok(later.then_some(ours.next))
}

/// Whether a peer knows of a lower fork than this node.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn lacks_proof(store: &dyn Read, peer: &wire::ProvenFork) -> Result<bool, StoreError> {
    let Ok(log) = PublicKey::from_slice(&peer.log) else {
        return Ok(false);
    };
    Ok(fork(store, &log)?.is_none_or(|seq| peer.seq < seq))
}

/// Records of a log from `from` on for a peer: the chain up to its end, then the later ones that
/// stand. At most `limit` records and `bytes_max` encoded bytes, but at least one record if there is
/// any.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn range(
    store: &dyn Read,
    log: &PublicKey,
    from: u64,
    limit: usize,
    bytes_max: usize,
) -> Result<Vec<Record>, StoreError> {
    let effects = Effects::new(store);
    let chain = chain(store, log)?;
    let end = match chain {
        Some(chain) => effects.end(&chain.author, log)?,
        None => 0,
    };
    let (mut found, mut bytes) = (Vec::new(), 0_usize);
    let mut take = |found: &mut Vec<Record>, record: Record| {
        bytes = bytes.saturating_add(record.encode().len());
        let fits = found.len() < limit && (bytes <= bytes_max || found.is_empty());
        if fits {
            found.push(record);
        }
        fits
    };
    let start = chain_key(log, from);
    for (key, id) in store.scan(Column::Logs, log.as_bytes(), &start, limit)? {
        let id = RecordId::from_slice(&id).map_err(|e| StoreError::damaged(Column::Logs, &key, e))?;
        // A record that was lost here is asked of others; until it is back, the log is served up to it.
        let Some(record) = record(store, &id)?.filter(|record| record.header().seq < end) else {
            break;
        };
        if !take(&mut found, record) {
            return Ok(found);
        }
    }
    let reached = chain.map_or(0, |c| c.next).min(end);
    let next = found.last().map_or(from, |r| r.header().seq.saturating_add(1));
    if end < u64::MAX && next >= reached {
        for record in standing(&effects, log, from.max(end), limit)? {
            if !take(&mut found, record) {
                break;
            }
        }
    }
    Ok(found)
}
