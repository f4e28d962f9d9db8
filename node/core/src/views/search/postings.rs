//! Terms, and the documents that contain them.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hasher as _};

use memchr::memmem;

/// Numbers distinct strings from 0.
#[derive(Debug, Default)]
pub(super) struct Interner(BTreeMap<Box<str>, usize>);

impl Interner {
    pub(super) fn intern(&mut self, text: &str) -> usize {
        if let Some(number) = self.0.get(text) {
            return *number;
        }
        let number = self.0.len();
        self.0.insert(text.into(), number);
        number
    }

    pub(super) fn len(&self) -> usize {
        self.0.len()
    }

    pub(super) fn get(&self, text: &str) -> Option<usize> {
        self.0.get(text).copied()
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (&str, usize)> {
        self.0.iter().map(|(text, number)| (&**text, *number))
    }
}

/// How a query token occurs in a term.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Match {
    Exact,
    Prefix,
    Infix,
}

/// An inverted index whose terms can be found by any substring.
#[derive(Debug, Default)]
pub(super) struct Postings {
    /// Keyed with a secret, so that no publisher can choose terms that collide. Results do not depend on it.
    hasher: DefaultHasher,
    /// A hash table with linear probing, at most half full: a term's number plus 1, or 0. It is several times faster than a
    /// `BTreeMap`, and stores no second copy of the terms.
    slots: Vec<u32>,
    /// All terms in the order of their numbers, each followed by a line break.
    vocabulary: Vec<u8>,
    lists: Vec<List>,
}

/// A term and its documents.
#[derive(Debug)]
struct List {
    /// Where the term is in the vocabulary.
    start: usize,
    length: u32,
    last: u32,
    /// Pairs of the distance from the previous document (LEB128) and a weight.
    bytes: Vec<u8>,
}

impl Postings {
    pub(super) fn new(seed: u128) -> Self {
        let mut postings = Self::default();
        postings.hasher.write_u128(seed);
        postings
    }

    /// Number of distinct terms.
    pub(super) fn len(&self) -> usize {
        self.lists.len()
    }

    pub(super) fn contains(&self, term: &str) -> bool {
        self.probe(term.as_bytes()).is_ok()
    }

    /// Adds a document to a term that contains no white space, and returns whether the term is new to the document. All terms of
    /// a document must be added before those of the next; a repeated term keeps its highest weight.
    pub(super) fn add(&mut self, term: &str, document: usize, weight: u8) -> bool {
        let number = self.intern(term.as_bytes());
        let list = number.and_then(|number| self.lists.get_mut(number));
        let (Some(list), Ok(document)) = (list, u32::try_from(document)) else {
            return false;
        };
        if list.last == document
            && let Some(earlier) = list.bytes.last_mut()
        {
            *earlier = weight.max(*earlier);
            return false;
        }
        // Cards arrive in any order, so the distance may wrap around.
        let mut distance = document.wrapping_sub(std::mem::replace(&mut list.last, document));
        while distance >= 0x80 {
            list.bytes.push((distance & 0x7f) as u8 | 0x80);
            distance >>= 7;
        }
        list.bytes.push((distance & 0x7f) as u8);
        list.bytes.push(weight);
        true
    }

    /// Calls `visit` with the document and weight of every posting of the terms that match `token` at least as closely as `loosest`.
    pub(super) fn find(&self, token: &str, loosest: Match, mut visit: impl FnMut(usize, u8, Match)) {
        if loosest == Match::Exact {
            let list = self
                .probe(token.as_bytes())
                .ok()
                .and_then(|number| self.lists.get(number));
            return list
                .into_iter()
                .for_each(|list| list.read(Match::Exact, &mut visit));
        }
        let (finder, mut from) = (memmem::Finder::new(token), 0);
        let mut lists = self.lists.as_slice();
        while let Some(found) = self.vocabulary.get(from..).and_then(|rest| finder.find(rest)) {
            let at = from + found;
            // Galloping: the next match is near for a short token, and far for a long one.
            let mut bound = 8;
            while lists.get(bound).is_some_and(|list| list.start <= at) {
                bound *= 8;
            }
            let passed = lists
                .get(..bound)
                .unwrap_or(lists)
                .partition_point(|list| list.start <= at);
            let Some((list, rest)) = lists
                .get(passed.saturating_sub(1)..)
                .and_then(<[List]>::split_first)
            else {
                return;
            };
            (lists, from) = (rest, list.end() + 1);
            let kind = match (at == list.start, at + token.len() == list.end()) {
                (true, true) => Match::Exact,
                (true, false) => Match::Prefix,
                (false, _) => Match::Infix,
            };
            if kind <= loosest {
                list.read(kind, &mut visit);
            }
        }
    }

    /// The number of a term, or else the free slot for it.
    fn probe(&self, term: &[u8]) -> Result<usize, usize> {
        let mut hasher = self.hasher.clone();
        hasher.write(term);
        let mask = self.slots.len().saturating_sub(1);
        let mut at = usize::try_from(hasher.finish() & mask as u64).unwrap_or(0);
        while let Some(number) = self
            .slots
            .get(at)
            .and_then(|slot| (*slot as usize).checked_sub(1))
        {
            if self.lists.get(number).is_some_and(|list| self.term(list) == term) {
                return Ok(number);
            }
            at = (at + 1) & mask;
        }
        Err(at)
    }

    fn term(&self, list: &List) -> &[u8] {
        self.vocabulary.get(list.start..list.end()).unwrap_or_default()
    }

    fn intern(&mut self, term: &[u8]) -> Option<usize> {
        if self.lists.len() * 2 >= self.slots.len() {
            self.grow();
        }
        let free = match self.probe(term) {
            Ok(number) => return Some(number),
            Err(free) => free,
        };
        let length = u32::try_from(term.len()).ok()?;
        *self.slots.get_mut(free)? = u32::try_from(self.lists.len() + 1).ok()?;
        self.lists.push(List {
            start: self.vocabulary.len(),
            length,
            last: 0,
            bytes: Vec::new(),
        });
        self.vocabulary.extend_from_slice(term);
        self.vocabulary.push(b'\n');
        Some(self.lists.len() - 1)
    }

    fn grow(&mut self) {
        self.slots = vec![0; (self.slots.len() * 2).max(16)];
        for (list, slot) in self.lists.iter().zip(1..) {
            let free = self.probe(self.term(list)).err();
            if let Some(free) = free.and_then(|at| self.slots.get_mut(at)) {
                *free = slot;
            }
        }
    }
}

impl List {
    fn end(&self) -> usize {
        self.start + self.length as usize
    }

    fn read(&self, kind: Match, visit: &mut impl FnMut(usize, u8, Match)) {
        let (mut document, mut shift, mut bytes) = (0_u32, 0, self.bytes.iter());
        while let Some(byte) = bytes.next() {
            document = document.wrapping_add(u32::from(byte & 0x7f) << shift);
            shift += 7;
            if byte & 0x80 == 0 {
                visit(document as usize, bytes.next().copied().unwrap_or(0), kind);
                shift = 0;
            }
        }
    }
}
