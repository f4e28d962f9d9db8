//! The order of results.
//!
//! Text and timestamps are the publisher's choice, so in the default order they never lift a release out of its publisher's
//! [`Tier`], and a timestamp is compared only with those of the same publisher. Leaderboard scores are not used at all, only ranks.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, BinaryHeap};

use fieldmark_api::releases::Sort;

use super::{Document, Hit, Index, NEWCOMER_MS, Publisher, Query};

/// Releases of one model that keep their place; further ones follow all other results.
const VERSIONS_AHEAD: usize = 3;
/// Models of one publisher that keep their score; the n-th gets this fraction of it: `MODELS_AHEAD / n`.
const MODELS_AHEAD: usize = 3;
/// Rank r on a leaderboard multiplies a score by `1 + EVIDENCE_BOOST / r`.
const EVIDENCE_BOOST: f32 = 0.5;
/// A release that is dated further ahead than this is listed as the oldest.
const CLOCK_SKEW_MS: u64 = 10 * 60 * 1000;

/// How well the reader knows a publisher.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Tier {
    /// Vouched for, or on a trusted leaderboard of an operator who is.
    Known,
    /// Seen for at least [`NEWCOMER_MS`], or since before the node recorded that.
    Established,
    Newcomer,
}

impl Tier {
    fn of(publisher: &Publisher, now_ms: u64) -> Self {
        match publisher.reputation.first_seen {
            _ if publisher.reputation.is_vouched_for || publisher.has_evidence => Self::Known,
            Some(seen) if seen.seniority == 0 || now_ms.saturating_sub(seen.at_ms) >= NEWCOMER_MS => {
                Self::Established
            }
            _ => Self::Newcomer,
        }
    }
}

/// A matching release. Candidates are ordered by their keys.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Candidate {
    key: u128,
    document: usize,
}

/// Builds a key that sorts like a tuple of numbers, but several times faster.
#[derive(Debug, Clone, Copy)]
struct Key(u128);

impl Key {
    /// Appends a number that is limited to so many bits.
    fn then(self, value: u64, bits: u32) -> Self {
        Self(self.0 << bits | u128::from(value.min((1 << bits) - 1)))
    }

    fn then_newest(self, at_ms: u64) -> Self {
        self.then(((1_u64 << 44) - 1).saturating_sub(at_ms), 44)
    }
}

/// What a key depends on besides the document.
#[derive(Debug, Clone, Copy)]
struct Standing {
    tier: Tier,
    seniority: u64,
}

/// Where the score is in a key of [`relevance_key`].
const SCORE_SHIFT: u32 = 16 + 28 + 1 + 44;

/// `versions_before` is the number of releases of the same model that precede it.
fn relevance_key(document: &Document, standing: Standing, score: f32, versions_before: usize) -> u128 {
    let leaderboard = document.placing.map_or(usize::MAX, |(_, position)| position);
    let key = Key(document.withdrawn.into())
        .then((versions_before >= VERSIONS_AHEAD).into(), 1)
        .then(standing.tier as u64, 2)
        .then((versions_before > 0).into(), 1)
        // Positive floats sort like their bits.
        .then((!score.to_bits()).into(), 32)
        .then(leaderboard as u64, 16)
        .then(standing.seniority, 28)
        .then(document.is_variant.into(), 1);
    key.then_newest(document.created_at_ms).0
}

impl Candidate {
    /// The score in a key of [`relevance_key`].
    #[expect(clippy::cast_possible_truncation, reason = "extracts 32 bits")]
    fn score(self) -> f32 {
        f32::from_bits(!((self.key >> SCORE_SHIFT) as u32))
    }
}

/// An index with the standing of its publishers at some time.
struct Ranker<'a> {
    index: &'a Index,
    standings: Vec<Standing>,
    now_ms: u64,
}

/// The requested page of the matches, which are numbered documents with scores, and the number of results on all pages.
pub(super) fn page<'a>(
    index: &'a Index,
    query: &Query,
    matches: impl Iterator<Item = (usize, &'a Document, f32)>,
    now_ms: u64,
) -> (Vec<Hit>, usize) {
    let standing = |publisher: &Publisher| Standing {
        tier: Tier::of(publisher, now_ms),
        seniority: publisher.seniority as u64,
    };
    let standings = index.publishers.iter().map(standing).collect();
    let ranker = Ranker {
        index,
        standings,
        now_ms,
    };
    let is_by_relevance = matches!(query.sort, Sort::Relevance | Sort::Field);
    let is_scored = is_by_relevance && !query.text.is_empty();
    let mut candidates = Vec::with_capacity(index.documents.len());
    let (mut placed, mut copies) = (BTreeSet::new(), Vec::new());
    for (number, document, score) in matches {
        if query.sort == Sort::Field && document.placing.is_some() {
            placed.insert(document.id);
            continue;
        }
        let is_card_shared = || document.card.is_some_and(|card| index.card_users.is_shared(card));
        if is_scored && (index.name_users.is_shared(document.name) || is_card_shared()) {
            copies.push((candidates.len(), document));
        }
        candidates.push(Candidate {
            key: ranker.key(query.sort, document, score),
            document: number,
        });
    }
    ranker.cap_copies(&mut candidates, &copies, |document| Some(document.name));
    ranker.cap_copies(&mut candidates, &copies, |document| document.card);
    let mut hits = Vec::new();
    for board in &index.leaderboards {
        let listed = board.ranks.iter().filter(|(_, id)| placed.contains(id));
        hits.extend(listed.map(|(_, id)| Hit {
            release: *id,
            leaderboard: Some(board.id),
        }));
    }
    let (total, end) = (
        hits.len() + candidates.len(),
        query.offset.saturating_add(query.limit),
    );
    let count = end.saturating_sub(hits.len());
    let first = match is_by_relevance {
        true => ranker.diversified(candidates, count),
        false => ascending(candidates).take(count).collect(),
    };
    let ungrouped = first.iter().filter_map(|one| index.documents.get(one.document));
    hits.extend(ungrouped.map(|document| Hit {
        release: document.id,
        leaderboard: None,
    }));
    (hits.into_iter().take(end).skip(query.offset).collect(), total)
}

/// Sorts only as far as the result is read.
fn ascending(candidates: Vec<Candidate>) -> impl Iterator<Item = Candidate> {
    let mut heap: BinaryHeap<_> = candidates.into_iter().map(Reverse).collect();
    std::iter::from_fn(move || Some(heap.pop()?.0))
}

impl Ranker<'_> {
    fn standing(&self, document: &Document) -> Standing {
        self.standings
            .get(document.publisher)
            .copied()
            .unwrap_or(Standing {
                tier: Tier::Newcomer,
                seniority: u64::MAX,
            })
    }

    fn key(&self, sort: Sort, document: &Document, score: f32) -> u128 {
        let (standing, at_ms) = (self.standing(document), document.created_at_ms);
        match sort {
            Sort::Relevance | Sort::Field => {
                let boost = document
                    .placing
                    .map_or(0.0, |(rank, _)| EVIDENCE_BOOST / rank.max(1) as f32);
                relevance_key(document, standing, score * (1.0 + boost), 0)
            }
            Sort::Newest => {
                let is_plausible = at_ms <= self.now_ms.saturating_add(CLOCK_SKEW_MS);
                Key(0)
                    .then_newest(if is_plausible { at_ms } else { 0 })
                    .then(standing.seniority, 28)
                    .0
            }
            Sort::Size => {
                let key = Key(document.withdrawn.into()).then(document.size_bytes, 44);
                key.then(standing.tier as u64, 2)
                    .then(standing.seniority, 28)
                    .then_newest(at_ms)
                    .0
            }
        }
    }

    /// Where publishers share a name or a card, limits the others' scores to that of the best known of them, who wins ties. A
    /// release with field evidence is exempt. `copies` has the positions of the candidates concerned.
    fn cap_copies(
        &self,
        candidates: &mut [Candidate],
        copies: &[(usize, &Document)],
        shared: fn(&Document) -> Option<usize>,
    ) {
        let mut originals = BTreeMap::new();
        for (at, document) in copies.iter().filter(|(_, document)| !document.withdrawn) {
            let (Some(what), Some(one)) = (shared(document), candidates.get(*at)) else {
                continue;
            };
            let standing = self.standing(document);
            let claim = (standing.tier, standing.seniority, Reverse(one.score().to_bits()));
            let original = originals.entry(what).or_insert(claim);
            *original = claim.min(*original);
        }
        for (at, document) in copies.iter().filter(|(_, document)| document.placing.is_none()) {
            let original = shared(document).and_then(|what| originals.get(&what));
            if let (Some((.., Reverse(bits))), Some(one)) = (original, candidates.get_mut(*at)) {
                let score = one.score().min(f32::from_bits(*bits));
                one.key = relevance_key(document, self.standing(document), score, 0);
            }
        }
    }

    /// The first `count` candidates, such that one publisher does not fill a page: further releases of a model and further models
    /// of a publisher are moved back.
    fn diversified(&self, candidates: Vec<Candidate>, count: usize) -> Vec<Candidate> {
        // For each model, its releases so far and the factor of its scores.
        let mut models = vec![(0, 1.0); self.index.models.len()];
        let mut published = vec![0_usize; self.index.publishers.len()];
        let mut first = BinaryHeap::new();
        for mut one in ascending(candidates) {
            // Keys only grow below, so no later candidate can get onto a full page.
            if first.len() >= count && first.peek().is_none_or(|last| *last < one) {
                break;
            }
            let Some(document) = self.index.documents.get(one.document) else {
                continue;
            };
            let (model, publisher) = (
                models.get_mut(document.model),
                published.get_mut(document.publisher),
            );
            let (Some((versions, factor)), Some(published)) = (model, publisher) else {
                continue;
            };
            if *versions == 0 {
                *published += 1;
                *factor = (MODELS_AHEAD as f32 / *published as f32).min(1.0);
            }
            // A place on a leaderboard cannot be had by publishing more.
            let factor = if document.placing.is_none() { *factor } else { 1.0 };
            one.key = relevance_key(document, self.standing(document), one.score() * factor, *versions);
            *versions += 1;
            first.push(one);
            if first.len() > count {
                first.pop();
            }
        }
        first.into_sorted_vec()
    }
}
