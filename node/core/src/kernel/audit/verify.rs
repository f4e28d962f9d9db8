//! Reading and verifying the chain, one entry at a time, from the store or from an exported file.

use fieldmark_api::audit::{AuditBreak, AuditChain, AuditEntry, AuditPage, AuditQuery};
use fieldmark_protocol::machine::{self, Column, Read, StoreError};

use super::chain::{self, ENTRIES, Head, NO_HASH, PREFIX, entry_key, paged, seq_of};

/// Entries of a page, unless the query says otherwise.
const PAGE_DEFAULT: usize = 100;
/// Most entries of a page.
const PAGE_MAX: usize = 1_000;

/// Checks consecutive lines. After a break it continues, so that later breaks are counted too.
#[derive(Debug, Default)]
pub struct Verifier {
    /// Position of the next entry; `None` if the lines may start anywhere.
    next: Option<u64>,
    /// Hash of the previous entry, if that was intact.
    prev: Option<String>,
    /// Heads that the chain must contain and that were not reached yet, each with its origin.
    heads: Vec<(Head, &'static str)>,
    chain: AuditChain,
}

impl Verifier {
    /// Requires the chain to contain a head that was noted earlier.
    pub fn require(&mut self, head: Head) {
        self.heads.push((head, "the noted head"));
    }

    fn broken(&mut self, seq: u64, detail: String) {
        self.chain.breaks += 1;
        if self.chain.broken.as_ref().is_none_or(|first| seq < first.seq) {
            self.chain.broken = Some(AuditBreak { seq, detail });
        }
    }

    /// Checks the next line and returns its entry, or a placeholder if it cannot be decoded.
    pub fn line(&mut self, line: &[u8]) -> AuditEntry {
        let decoded = chain::decode(line);
        let stated = decoded.as_ref().map(|(entry, _)| entry.seq);
        let expected = self.next.or(stated).unwrap_or(0);
        let (seq, prev) = match &decoded {
            Some((entry, true)) => {
                self.link(entry, expected);
                (entry.seq, Some(entry.hash.clone()))
            }
            Some((_, false)) => {
                self.broken(
                    expected,
                    "it was modified: its content does not match its hash".to_owned(),
                );
                (expected, None)
            }
            None => {
                self.broken(expected, "it is unreadable".to_owned());
                (expected, None)
            }
        };
        self.heads.retain(|(head, _)| head.seq != seq);
        self.chain.entries += 1;
        self.chain.first.get_or_insert(seq);
        self.chain.head = prev.clone().map(|hash| Head { seq, hash }.to_string());
        (self.next, self.prev) = (Some(seq.saturating_add(1)), prev);
        decoded.map_or_else(|| placeholder(seq), |(entry, _)| entry)
    }

    /// Checks an intact entry against the previous one and the required heads.
    fn link(&mut self, entry: &AuditEntry, expected: u64) {
        let seq = entry.seq;
        let prev = if seq == 0 {
            Some(NO_HASH)
        } else {
            self.prev.as_deref()
        };
        if seq != expected {
            self.broken(
                expected,
                format!("it is missing or out of order: entry {seq} is in its place"),
            );
        } else if prev.is_some_and(|prev| prev != entry.prev) {
            self.broken(
                seq,
                "it does not continue the previous entry, so one of them was replaced".to_owned(),
            );
        }
        // An export may start right after the head of the previous export.
        let is_decided =
            |(head, _): &mut (Head, &str)| head.seq == seq || head.seq.checked_add(1) == Some(seq);
        let decided: Vec<_> = self.heads.extract_if(.., is_decided).collect();
        for (head, origin) in decided {
            let found = if head.seq == seq { &entry.hash } else { &entry.prev };
            if *found != head.hash {
                let detail =
                    format!("its hash differs from {origin}, so it or an earlier entry was rewritten");
                self.broken(head.seq, detail);
            }
        }
    }

    /// The result, once all lines were checked.
    #[must_use]
    pub fn finish(mut self) -> AuditChain {
        let next = self.next.unwrap_or(0);
        for (Head { seq, .. }, origin) in std::mem::take(&mut self.heads) {
            if seq >= next {
                self.broken(
                    next,
                    format!("it is missing: the log was truncated, and {origin} is entry {seq}"),
                );
            } else {
                self.broken(
                    seq,
                    format!("it is {origin}, but is not among the entries that were read"),
                );
            }
        }
        self.chain
    }
}

fn placeholder(seq: u64) -> AuditEntry {
    AuditEntry {
        seq,
        action: "unreadable".to_owned(),
        what: "this entry is damaged".to_owned(),
        ..AuditEntry::default()
    }
}

/// Reads and verifies the stored log. It yields each entry with its line.
pub struct Reader<'a> {
    lines: Box<dyn Iterator<Item = Result<machine::Entry, StoreError>> + 'a>,
    /// The chain so far.
    pub verifier: Verifier,
    /// Whether the log has lost its head.
    is_headless: bool,
}

impl std::fmt::Debug for Reader<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Reader").finish_non_exhaustive()
    }
}

impl<'a> Reader<'a> {
    /// Starts at a position.
    ///
    /// # Errors
    /// [`StoreError`] when the store fails.
    pub fn new(store: &'a dyn Read, from: u64) -> Result<Self, StoreError> {
        // In this order, so that a log that starts meanwhile does not seem to lack its head.
        let exists = !store.scan(Column::Meta, PREFIX, PREFIX, 1)?.is_empty();
        let head = chain::stored_head(store)?;
        let before = from
            .checked_sub(1)
            .map(|seq| store.get(Column::Meta, &entry_key(seq)));
        let before = before
            .transpose()?
            .flatten()
            .and_then(|line| chain::decode(&line));
        let mut verifier = Verifier {
            next: Some(from),
            prev: before.and_then(|(entry, is_intact)| is_intact.then_some(entry.hash)),
            ..Verifier::default()
        };
        let is_headless = exists && head.is_none();
        let ahead = head.filter(|head| head.seq >= from);
        verifier.heads.extend(ahead.map(|head| (head, "the stored head")));
        Ok(Self {
            lines: Box::new(paged(store, ENTRIES, entry_key(from))),
            verifier,
            is_headless,
        })
    }

    /// Reads the remaining entries and returns the result for all.
    ///
    /// # Errors
    /// [`StoreError`] when the store fails.
    pub fn finish(mut self) -> Result<AuditChain, StoreError> {
        self.try_for_each(|entry| entry.map(drop))?;
        if self.is_headless {
            let detail = "the stored head is missing or unreadable, so entries may be missing from here on";
            self.verifier
                .broken(self.verifier.next.unwrap_or(0), detail.to_owned());
        }
        Ok(self.verifier.finish())
    }
}

impl Iterator for Reader<'_> {
    type Item = Result<(AuditEntry, Vec<u8>), StoreError>;

    fn next(&mut self) -> Option<Self::Item> {
        let stored = self.lines.next()?;
        Some(stored.map(|(_, line)| (self.verifier.line(&line), line)))
    }
}

/// The position from which the log covers a time. All later entries count, even if the clock was set back, so that
/// they form a chain.
///
/// # Errors
/// [`StoreError`] when the store fails.
pub fn first_since(store: &dyn Read, mut from: u64, since_ms: u64) -> Result<u64, StoreError> {
    for stored in paged(store, ENTRIES, entry_key(from)) {
        let (key, line) = stored?;
        // A damaged or missing entry has no time. It is skipped only if a later one is too old.
        match (chain::decode(&line), seq_of(&key)) {
            (Some((entry, true)), _) if entry.at_ms >= since_ms => break,
            (Some((_, true)), Some(seq)) => from = seq.saturating_add(1),
            _ => {}
        }
    }
    Ok(from)
}

/// One page of the log.
///
/// # Errors
/// [`StoreError`] when the store fails.
pub fn page(store: &dyn Read, query: &AuditQuery) -> Result<AuditPage, StoreError> {
    let from = match query.since_ms {
        Some(since_ms) => first_since(store, query.from, since_ms)?,
        None => query.from,
    };
    let limit = query.limit.unwrap_or(PAGE_DEFAULT).clamp(1, PAGE_MAX);
    let mut reader = Reader::new(store, from)?;
    let entries = reader
        .by_ref()
        .take(limit)
        .map(|read| read.map(|(entry, _)| entry));
    let entries = entries.collect::<Result<_, _>>()?;
    let Some((key, _)) = reader.lines.next().transpose()? else {
        let chain = reader.finish()?;
        return Ok(AuditPage {
            entries,
            next: None,
            chain,
        });
    };
    let (next, mut verifier) = (seq_of(&key), reader.verifier);
    if let Some(expected) = verifier
        .next
        .filter(|expected| next.is_some_and(|next| next > *expected))
    {
        verifier.broken(expected, "it is missing".to_owned());
    }
    Ok(AuditPage {
        entries,
        next,
        chain: verifier.chain,
    })
}
