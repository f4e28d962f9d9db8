//! The search index: an in-memory inverted index of releases and model cards, with filters and ranking.
//!
//! It is derived data and is never stored.
//! Releases are immutable, so their terms are indexed once; one that no longer counts is only hidden.
//!
//! | module | responsibility |
//! | --- | --- |
//! | `indexer` | keeps the index consistent with the ledger |
//! | `text` | case and accent folding, and tokenisation |
//! | `postings` | terms, and the documents that contain them |
//! | `relevance` | BM25 scores |
//! | `filter` | filters, and notes about values that no release has |
//! | `inputs` | what releases take, and which of them a dataset fits |
//! | `order` | the order of results |
//!
//! No search library is used. tantivy without its default features adds 33 crates to the build, and the small ones (`bm25`,
//! `probly-search`) cannot match inside words, which `fieldmark search` has always done.

use std::collections::BTreeMap;

use fieldmark_ledger::catalogue::ReleaseView;
use fieldmark_protocol::id::ContentHash;
use fieldmark_protocol::manifest::CARD_FILE;
use fieldmark_protocol::release::{Access, LANGUAGE_BYTES_MAX, LANGUAGES_MAX};
use fieldmark_protocol::{PublicKey, RecordId, Runtime};

use crate::views::marketplace::first_seen::FirstSeen;

mod filter;
mod indexer;
mod inputs;
mod order;
mod postings;
mod relevance;
#[cfg(test)]
mod tests;
mod text;

pub use filter::{FilterError, Fit, Query};
pub use indexer::{Changes, Indexer};
pub use inputs::{Inputs, Interface};
use postings::Interner;
use relevance::Terms;
pub use text::fold;

/// How long a publisher that nobody vouches for counts as a newcomer: 7 days.
const NEWCOMER_MS: u64 = 7 * 24 * 3600 * 1000;
/// The rank that the only model on a leaderboard is treated as having: it has beaten no other.
const UNOPPOSED_RANK: usize = 10;

/// What ranking needs to know about a publisher.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
struct Reputation {
    /// Its published name.
    name: String,
    /// Whether it is the reader, is trusted by the reader, or is endorsed by someone who is.
    is_vouched_for: bool,
    /// When this node first saw it.
    first_seen: Option<FirstSeen>,
}

/// A trusted leaderboard.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Leaderboard {
    /// Its challenge.
    id: RecordId,
    /// Whether its operator is vouched for. Anyone can create a challenge, so other leaderboards do not raise a publisher's tier.
    is_vouched_for: bool,
    /// Its releases with their ranks, which start at 1.
    ranks: Vec<(usize, RecordId)>,
}

/// One search result.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Hit {
    pub release: RecordId,
    /// The leaderboard under which it is listed, if results are grouped.
    pub leaderboard: Option<RecordId>,
}

/// One page of results.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Page {
    pub hits: Vec<Hit>,
    /// Number of results on all pages.
    pub total: usize,
    /// Remarks about the query.
    pub notes: Vec<String>,
}

/// An indexed release. Numbers are positions in the tables of [`Index`].
#[derive(Debug)]
struct Document {
    id: RecordId,
    counts: bool,
    withdrawn: bool,
    is_variant: bool,
    access: Access,
    runtime: Runtime,
    publisher: usize,
    name: usize,
    /// Publisher and name.
    model: usize,
    card: Option<usize>,
    task: usize,
    /// The task, if the card states none and the signature shows it.
    inferred_task: Option<&'static str>,
    /// Absent until its manifest is read.
    needs: Option<inputs::Needs>,
    license: usize,
    tags: Box<[usize]>,
    languages: Box<[usize]>,
    size_bytes: u64,
    created_at_ms: u64,
    /// Its rank on the first of its leaderboards that has other models, and the position of that leaderboard.
    placing: Option<(usize, usize)>,
}

/// A model card, which several releases may share.
#[derive(Debug, Default)]
struct Card {
    is_indexed: bool,
    /// Releases from earlier versions of Fieldmark state their languages only here.
    languages: Box<[usize]>,
}

#[derive(Debug)]
struct Publisher {
    identity: PublicKey,
    /// Its name is folded.
    reputation: Reputation,
    has_evidence: bool,
    /// Position among all publishers, by when they were first seen.
    seniority: usize,
}

/// For each name or card, the publisher that uses it; `None` if several do.
#[derive(Debug, Default)]
struct Users(Vec<Option<usize>>);

impl Users {
    /// Numbers are first added in ascending order.
    fn add(&mut self, number: usize, publisher: usize) {
        match self.0.get_mut(number) {
            Some(user) => *user = user.filter(|user| *user == publisher),
            None => self.0.push(Some(publisher)),
        }
    }

    fn is_shared(&self, number: usize) -> bool {
        self.0.get(number) == Some(&None)
    }
}

/// The search index.
#[derive(Debug, Default)]
struct Index {
    documents: Vec<Document>,
    /// Each document's publisher and card (`usize::MAX` for none). Every query term reads them all, so they are kept compact.
    links: Vec<(usize, usize)>,
    name_users: Users,
    card_users: Users,
    by_id: BTreeMap<RecordId, usize>,
    cards: Vec<Card>,
    by_card: BTreeMap<ContentHash, usize>,
    publishers: Vec<Publisher>,
    by_identity: BTreeMap<PublicKey, usize>,
    models: BTreeMap<(usize, usize), usize>,
    names: Interner,
    tasks: Interner,
    licenses: Interner,
    tags: Interner,
    languages: Interner,
    columns: inputs::Columns,
    terms: Terms,
    leaderboards: Vec<Leaderboard>,
    /// Whether seniority and placings are up to date.
    is_settled: bool,
}

impl Index {
    /// Adds a release that counts, or updates whether it is withdrawn.
    fn put_release(&mut self, view: &ReleaseView) {
        let withdrawn = view.withdrawn.is_some();
        if let Some(known) = self.document_mut(&view.id) {
            (known.counts, known.withdrawn) = (true, withdrawn);
            return;
        }
        let (release, number) = (&view.release, self.documents.len());
        let publisher = self.publisher(view.author);
        let name = self.names.intern(&release.name);
        let next = self.models.len();
        let card = release.artifacts.iter().find(|file| file.path == CARD_FILE);
        let document = Document {
            id: view.id,
            counts: true,
            withdrawn,
            is_variant: release.parent.is_some() && release.version.contains('+'),
            access: release.access(),
            runtime: release.runtime.clone(),
            publisher,
            name,
            model: *self.models.entry((publisher, name)).or_insert(next),
            card: card.map(|file| self.card(file.blake3)),
            task: self.tasks.intern(&fold(&release.task)),
            inferred_task: None,
            needs: None,
            license: self.licenses.intern(&fold(&release.license)),
            tags: (release.tags.iter())
                .map(|tag| self.tags.intern(&fold(tag)))
                .collect(),
            languages: self.intern_languages(&release.languages),
            size_bytes: release.size(),
            created_at_ms: view.created_at_ms,
            placing: None,
        };
        self.terms.add_release(number, release);
        self.links.push((publisher, document.card.unwrap_or(usize::MAX)));
        self.name_users.add(name, publisher);
        if let Some(card) = document.card {
            self.card_users.add(card, publisher);
        }
        self.documents.push(document);
        self.by_id.insert(view.id, number);
        let mut ranked = self.leaderboards.iter().flat_map(|board| &board.ranks);
        self.is_settled = self.is_settled && ranked.all(|(_, id)| *id != view.id);
    }

    /// Hides a release that no longer counts, after a revocation or a fork.
    fn hide_release(&mut self, id: &RecordId) {
        if let Some(document) = self.document_mut(id) {
            document.counts = false;
        }
    }

    /// The number of a release's card, if it has one whose text is not indexed yet.
    fn missing_card(&self, id: &RecordId) -> Option<usize> {
        let number = self.documents.get(*self.by_id.get(id)?)?.card?;
        (!self.cards.get(number)?.is_indexed).then_some(number)
    }

    /// Adds the text of a card and the languages in its header, unless the card is already indexed.
    fn put_card(&mut self, number: usize, body: &str, languages: &[String]) {
        let languages = self.intern_languages(languages);
        if let Some(card) = self.cards.get_mut(number).filter(|card| !card.is_indexed) {
            (card.is_indexed, card.languages) = (true, languages);
            self.terms.add_card(number, body);
        }
    }

    /// Sets what is known about a publisher.
    fn put_publisher(&mut self, identity: PublicKey, mut reputation: Reputation) {
        reputation.name = fold(&reputation.name);
        let number = self.publisher(identity);
        if let Some(publisher) = self.publishers.get_mut(number) {
            self.is_settled &= publisher.reputation.first_seen == reputation.first_seen;
            publisher.reputation = reputation;
        }
    }

    /// Replaces the leaderboards, the most important first.
    fn put_leaderboards(&mut self, mut leaderboards: Vec<Leaderboard>) {
        leaderboards
            .iter_mut()
            .for_each(|board| board.ranks.sort_unstable());
        self.leaderboards = leaderboards;
        self.is_settled = false;
    }

    fn publishers_where(&self, is_wanted: fn(&Reputation) -> bool) -> impl Iterator<Item = PublicKey> {
        let wanted = self
            .publishers
            .iter()
            .filter(move |one| is_wanted(&one.reputation));
        wanted.map(|one| one.identity)
    }

    fn task_counts(&self) -> BTreeMap<String, usize> {
        let mut counts = vec![0; self.tasks.len()];
        for document in self.documents.iter().filter(|one| one.counts && !one.withdrawn) {
            counts
                .get_mut(document.task)
                .into_iter()
                .for_each(|count| *count += 1);
        }
        let count = |(task, number): (&str, usize)| Some((task.to_owned(), *counts.get(number)?));
        self.tasks
            .iter()
            .filter_map(count)
            .filter(|(_, count)| *count > 0)
            .collect()
    }

    /// Whether an identity has published a release.
    fn has_publisher(&self, identity: &PublicKey) -> bool {
        self.by_identity.contains_key(identity)
    }

    /// Runs a query.
    fn search(&mut self, query: &Query, now_ms: u64, fits: &dyn Fn(&Runtime, u64) -> bool) -> Page {
        self.settle();
        let mut notes = Vec::new();
        let filter = filter::Filter::new(self, query, &mut notes);
        let scores = relevance::scores(self, &query.text, &mut notes);
        let scored = self.documents.iter().zip(scores).enumerate();
        let matches = scored.filter(|(_, (document, score))| {
            *score > 0.0
                && document.counts
                && filter.accepts(document)
                && (!query.fits || fits(&document.runtime, document.size_bytes))
        });
        let matches = matches.map(|(number, (document, score))| (number, document, score));
        let (hits, total) = match query.latest_only {
            true => order::page(self, query, self.latest(matches), now_ms),
            false => order::page(self, query, matches, now_ms),
        };
        Page { hits, total, notes }
    }

    /// Of each model's matches, the latest that is neither withdrawn nor a variant, if there is one.
    fn latest<'d>(
        &self,
        matches: impl Iterator<Item = (usize, &'d Document, f32)>,
    ) -> impl Iterator<Item = (usize, &'d Document, f32)> {
        let mut latest: Vec<Option<(usize, &Document, f32)>> = vec![None; self.models.len()];
        let merit = |one: &Document| (!one.withdrawn, !one.is_variant, one.created_at_ms, one.id);
        for found @ (_, document, _) in matches {
            let slot = latest.get_mut(document.model);
            if let Some(slot) =
                slot.filter(|slot| slot.is_none_or(|(_, known, _)| merit(known) < merit(document)))
            {
                *slot = Some(found);
            }
        }
        latest.into_iter().flatten()
    }

    fn is_withdrawn(&self, id: &RecordId) -> bool {
        self.document(id).is_some_and(|document| document.withdrawn)
    }

    fn document(&self, id: &RecordId) -> Option<&Document> {
        self.documents.get(*self.by_id.get(id)?)
    }

    fn document_mut(&mut self, id: &RecordId) -> Option<&mut Document> {
        self.documents.get_mut(*self.by_id.get(id)?)
    }

    fn publisher(&mut self, identity: PublicKey) -> usize {
        *self.by_identity.entry(identity).or_insert_with(|| {
            self.is_settled = false;
            self.publishers.push(Publisher {
                identity,
                reputation: Reputation::default(),
                has_evidence: false,
                seniority: 0,
            });
            self.publishers.len() - 1
        })
    }

    fn card(&mut self, hash: ContentHash) -> usize {
        *self.by_card.entry(hash).or_insert_with(|| {
            self.cards.push(Card::default());
            self.cards.len() - 1
        })
    }

    fn intern_languages(&mut self, languages: &[String]) -> Box<[usize]> {
        let codes = languages.iter().filter(|code| code.len() <= LANGUAGE_BYTES_MAX);
        let intern = |code: &String| self.languages.intern(&fold(code));
        codes.take(LANGUAGES_MAX).map(intern).collect()
    }

    /// Recomputes what depends on all publishers or all leaderboards.
    fn settle(&mut self) {
        if std::mem::replace(&mut self.is_settled, true) {
            return;
        }
        let mut publishers: Vec<&mut Publisher> = self.publishers.iter_mut().collect();
        publishers.sort_unstable_by_key(|one| {
            (
                one.reputation.first_seen.map_or(u64::MAX, |seen| seen.seniority),
                one.identity,
            )
        });
        for (seniority, publisher) in publishers.into_iter().enumerate() {
            (publisher.seniority, publisher.has_evidence) = (seniority, false);
        }
        self.documents
            .iter_mut()
            .for_each(|document| document.placing = None);
        let leaderboards = self.leaderboards.iter().enumerate();
        let (contested, unopposed): (Vec<_>, Vec<_>) =
            leaderboards.partition(|(_, board)| board.ranks.len() > 1);
        for (position, board) in contested.into_iter().chain(unopposed) {
            for (rank, id) in &board.ranks {
                let Some(document) = self.by_id.get(id).and_then(|at| self.documents.get_mut(*at)) else {
                    continue;
                };
                let rank = if board.ranks.len() > 1 {
                    *rank
                } else {
                    UNOPPOSED_RANK
                };
                document.placing.get_or_insert((rank, position));
                if let Some(publisher) = self.publishers.get_mut(document.publisher) {
                    publisher.has_evidence |= board.is_vouched_for;
                }
            }
        }
    }
}
