//! The chain in `Column::Meta`, and appending to it.
//!
//! `audit/entry/` ‖ position (big endian) → the entry's JSON line; `audit/head` → `SEQ:HASH` of the last entry. A line ends
//! with the SHA-256 of everything before `,"hash":`, which includes the previous entry's hash. Exports copy the lines, so
//! fields can be added without breaking older verifiers.
//!
//! Damaged entries are never removed or overwritten. If the end of the chain is damaged, the log continues after it with an
//! entry that says so.

use std::collections::{BTreeMap, VecDeque};
use std::fmt;
use std::str::FromStr;

use fieldmark_api::audit::AuditEntry;
use fieldmark_api::node::SetAside;
use fieldmark_protocol::PublicKey;
use fieldmark_protocol::machine::{self, Batch, Column, Damage, Read, StoreError};
use sha2::{Digest as _, Sha256};

use super::entry::{Action, Entry};
use crate::kernel::{damage, own_log};

/// Prefix of the log's keys.
pub const PREFIX: &[u8] = b"audit/";
pub(crate) const ENTRIES: &[u8] = b"audit/entry/";
pub(crate) const HEAD: &[u8] = b"audit/head";
/// Prefix of the ids of reports that are logged. They matter only to the node that sends them, so backups leave them out.
const REPORTS: &[u8] = b"audited/";
/// `prev` of the first entry.
pub(crate) const NO_HASH: &str = "0000000000000000000000000000000000000000000000000000000000000000";
/// Values that are read at a time.
const PAGE: usize = 128;

/// The position and hash of an entry. It identifies the whole log up to there.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Head {
    /// Position of the entry.
    pub seq: u64,
    /// Its hash, in hex.
    pub hash: String,
}

impl fmt::Display for Head {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.seq, self.hash)
    }
}

impl FromStr for Head {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let parts = text.trim().split_once(':');
        let parts = parts.filter(|(_, hash)| hash.len() == NO_HASH.len() && hex::decode(hash).is_ok());
        let head = parts.and_then(|(seq, hash)| {
            Some(Self {
                // The bound leaves room for later entries, whatever a damaged head says.
                seq: seq.parse().ok().filter(|seq| *seq < 1 << 53)?,
                hash: hash.to_ascii_lowercase(),
            })
        });
        head.ok_or("expected SEQ:HASH, as printed when the log is verified")
    }
}

pub(crate) fn entry_key(seq: u64) -> Vec<u8> {
    [ENTRIES, &seq.to_be_bytes()].concat()
}

pub(crate) fn seq_of(key: &[u8]) -> Option<u64> {
    Some(u64::from_be_bytes(key.strip_prefix(ENTRIES)?.try_into().ok()?))
}

pub(crate) fn sha256(bytes: &[u8]) -> String {
    hex::encode(Sha256::digest(bytes))
}

/// The entry of a line, and whether the line matches its hash.
pub(crate) fn decode(line: &[u8]) -> Option<(AuditEntry, bool)> {
    let entry: AuditEntry = serde_json::from_slice(line).ok()?;
    let hashed = line.strip_suffix(line_end(&entry.hash).as_bytes());
    let is_intact = hashed.is_some_and(|hashed| sha256(hashed) == entry.hash);
    Some((entry, is_intact))
}

fn line_end(hash: &str) -> String {
    format!(",\"hash\":\"{hash}\"}}")
}

/// The stored head; `None` if it is missing or unreadable.
pub fn stored_head(store: &dyn Read) -> Result<Option<Head>, StoreError> {
    let value = store.get(Column::Meta, HEAD)?;
    Ok(value.and_then(|value| String::from_utf8(value).ok()?.parse().ok()))
}

/// The time of the newest entry; 0 if there is none or it is unreadable.
pub fn last_at_ms(store: &dyn Read) -> Result<u64, StoreError> {
    let Some(head) = stored_head(store)? else {
        return Ok(0);
    };
    let line = store.get(Column::Meta, &entry_key(head.seq))?;
    Ok(line
        .and_then(|line| decode(&line))
        .map_or(0, |(entry, _)| entry.at_ms))
}

/// The keys and values of `Column::Meta` with a prefix, from a key on, in constant memory.
pub fn paged<'a>(
    store: &'a dyn Read,
    prefix: &'a [u8],
    from: Vec<u8>,
) -> impl Iterator<Item = Result<machine::Entry, StoreError>> + 'a {
    let (mut from, mut page) = (Some(from), VecDeque::new());
    std::iter::from_fn(move || {
        if page.is_empty() {
            page = match store.scan(Column::Meta, prefix, &from.take()?, PAGE) {
                Ok(found) => found.into(),
                Err(error) => return Some(Err(error)),
            };
            from = page
                .back()
                .map(|(key, _): &machine::Entry| [key.as_slice(), &[0]].concat());
        }
        page.pop_front().map(Ok)
    })
}

/// Collects the writes that extend the chain.
pub(crate) struct Appender<'a> {
    store: &'a dyn Read,
    now: u64,
    last: Option<Head>,
    /// Values beside the entries that were set since it was opened.
    state: BTreeMap<Vec<u8>, Vec<u8>>,
    writes: Batch,
    damage: Option<SetAside>,
}

impl<'a> Appender<'a> {
    /// Finds the end of the chain. Starts the log if there is none, and logs any damage at its end.
    pub(crate) fn open(store: &'a dyn Read, now: u64, identity: &PublicKey) -> Result<Self, StoreError> {
        let mut log = Self {
            store,
            now,
            last: stored_head(store)?,
            state: BTreeMap::new(),
            writes: Batch::new(),
            damage: None,
        };
        if log.last.is_none() && store.scan(Column::Meta, PREFIX, PREFIX, 1)?.is_empty() {
            log.append(start(store, identity)?);
        } else if let Some(detail) = log.damage_at_end()? {
            log.continue_after(detail)?;
        }
        Ok(log)
    }

    fn damage_at_end(&self) -> Result<Option<String>, StoreError> {
        let Some(Head { seq, hash }) = &self.last else {
            return Ok(Some("its head is missing or unreadable".to_owned()));
        };
        let key = entry_key(*seq);
        Ok(
            match self.store.scan(Column::Meta, ENTRIES, &key, 2)?.as_slice() {
                [] => Some(format!("entry {seq} is missing")),
                [(found, line)] if *found == key => {
                    let is_intact =
                        decode(line).is_some_and(|(entry, is_intact)| is_intact && entry.hash == *hash);
                    (!is_intact).then(|| format!("entry {seq} was modified or is unreadable"))
                }
                [.., (last, _)] => {
                    seq_of(last).map(|_| format!("its head names entry {seq}, which is not the last"))
                }
            },
        )
    }

    /// Continues after the head or the last stored entry, whichever is later, so that the damage stays visible.
    fn continue_after(&mut self, detail: String) -> Result<(), StoreError> {
        let from = self.last.as_ref().map_or(0, |last| last.seq.saturating_add(1));
        for stored in paged(self.store, ENTRIES, entry_key(from)) {
            let (key, line) = stored?;
            if let Some(seq) = seq_of(&key) {
                let hash = decode(&line).map_or_else(|| NO_HASH.to_owned(), |(entry, _)| entry.hash);
                self.last = Some(Head { seq, hash });
            }
        }
        let what = format!("the audit log was found damaged: {detail}");
        let damage = Damage {
            column: Column::Meta,
            key: entry_key(self.next_seq()),
            detail: what.clone(),
        };
        let meaning = "the log continues after the damage; verify the audit log for details";
        self.damage = Some(damage::report(&mut self.writes, &damage, meaning, self.now));
        self.append(Entry::new(Action::LogDamage, what));
        Ok(())
    }

    fn next_seq(&self) -> u64 {
        self.last.as_ref().map_or(0, |last| last.seq.saturating_add(1))
    }

    /// The store as it was when the log was opened.
    pub(crate) fn store(&self) -> &'a dyn Read {
        self.store
    }

    pub(crate) fn append(&mut self, entry: Entry) {
        let seq = self.next_seq();
        let fields = AuditEntry {
            seq,
            at_ms: self.now,
            prev: self
                .last
                .take()
                .map_or_else(|| NO_HASH.to_owned(), |last| last.hash),
            ..entry.into_fields()
        };
        // Serialising plain owned data to memory has no way to fail.
        let mut line = serde_json::to_vec(&fields).unwrap_or_default();
        line.pop();
        let head = Head {
            seq,
            hash: sha256(&line),
        };
        line.extend(line_end(&head.hash).into_bytes());
        self.writes.put(Column::Meta, entry_key(seq), line);
        self.writes.put(Column::Meta, HEAD, head.to_string());
        self.last = Some(head);
    }

    /// A value beside the entries.
    pub(crate) fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, StoreError> {
        match self.state.get(key) {
            Some(value) => Ok(Some(value.clone())),
            None => self.store.get(Column::Meta, key),
        }
    }

    pub(crate) fn set(&mut self, key: &[u8], value: Vec<u8>) {
        self.state.insert(key.to_vec(), value);
    }

    /// Whether a report has no entry yet. From now on it counts as having one.
    pub(crate) fn is_first_sending(&mut self, report_id: &[u8]) -> Result<bool, StoreError> {
        let key = [REPORTS, report_id].concat();
        let is_first = self.get(&key)?.is_none();
        if is_first {
            self.set(&key, Vec::new());
        }
        Ok(is_first)
    }

    /// The writes, and the damage that was found.
    pub(crate) fn finish(mut self) -> (Batch, Option<SetAside>) {
        for (key, value) in self.state {
            self.writes.put(Column::Meta, key, value);
        }
        (self.writes, self.damage)
    }
}

/// The first entry.
fn start(store: &dyn Read, identity: &PublicKey) -> Result<Entry, StoreError> {
    let has_past =
        store.get(Column::Heads, identity.as_bytes())?.is_some() || own_log::awaited(store)?.is_some();
    let what = if has_past {
        "audit log started; this identity was used before, by an earlier version or with a store that was lost, and that \
         activity is not logged"
    } else {
        "audit log started for a new identity"
    };
    Ok(Entry::new(Action::LogStart, what.to_owned()).id(identity))
}
