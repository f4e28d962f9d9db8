//! BM25 scores with field weights.
//!
//! A term counts once, in the field where it weighs most, and every repetition lengthens its field. So repeating a keyword
//! lowers a score. Field lengths are normalised by fixed typical lengths, which no publisher can shift.

use fieldmark_protocol::release::Release;

use super::Index;
use super::postings::{Match, Postings};
use super::text::{fold, is_unspaced, tokens};

/// BM25's saturation and length normalisation.
const K1: f32 = 1.2;
const B: f32 = 0.5;

/// How much of a card is read, in bytes.
const CARD_BYTES_MAX: usize = 64 * 1024;
/// Most distinct terms of a card; the first are kept.
pub(super) const CARD_TERMS_MAX: usize = 1024;
/// Most distinct terms of all cards together; beyond that, cards are found only by terms that are already known.
const CARD_VOCABULARY_MAX: usize = 2_000_000;
/// Longer tokens in cards are hashes or encoded data.
const CARD_TERM_BYTES_MAX: usize = 48;
/// Shortest token that matches the start of a longer word in a card, in bytes.
const CARD_PREFIX_BYTES_MIN: usize = 3;
/// Most columns and most classes of a release that are searchable.
const NAMES_MAX: usize = 256;
/// Most words and tokens of a query that are looked up.
const LOOKUPS_MAX: usize = 48;

/// A part of a release.
#[derive(Debug, Clone, Copy)]
struct Field {
    weight: f32,
    typical_tokens: f32,
}

const fn field(weight: f32, typical_tokens: f32) -> Field {
    Field {
        weight,
        typical_tokens,
    }
}

const NAME: Field = field(6.0, 3.0);
const TASK: Field = field(2.0, 2.0);
const TAGS: Field = field(2.0, 8.0);
const ORIGIN: Field = field(2.0, 5.0);
const AUTHOR: Field = field(2.0, 2.0);
const SUMMARY: Field = field(1.5, 20.0);
const COLUMNS: Field = field(1.0, 20.0);
const CLASSES: Field = field(0.6, 10.0);
const VERSION: Field = field(0.3, 3.0);
const CARD: Field = field(0.3, 500.0);

impl Field {
    /// BM25's term-frequency factor for one occurrence, scaled to 1..=255. A field gains nothing from being shorter than typical,
    /// so a copy cannot beat its original by leaving text out.
    #[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "clamped")]
    fn factor(self, tokens: usize) -> u8 {
        let length = (tokens as f32 / self.typical_tokens).max(1.0);
        let frequency = self.weight / (1.0 - B + B * length);
        (255.0 * frequency / (frequency + K1)).clamp(1.0, 255.0) as u8
    }
}

fn weigh(factor: u8, kind: Match) -> f32 {
    f32::from(factor)
        * match kind {
            Match::Exact => 1.0,
            Match::Prefix => 0.7,
            Match::Infix => 0.4,
        }
}

/// The terms of all releases and cards.
#[derive(Debug, Default)]
pub(super) struct Terms {
    /// Tokens of releases.
    tokens: Postings,
    /// Words of releases that are not a single token, such as `c++` and `digits@1.0.0`.
    compounds: Postings,
    /// Tokens of cards, by card.
    cards: Postings,
}

impl Terms {
    pub(super) fn new(seed: u128) -> Self {
        Self {
            tokens: Postings::new(seed),
            compounds: Postings::new(seed),
            cards: Postings::new(seed),
        }
    }

    pub(super) fn add_release(&mut self, number: usize, release: &Release) {
        let origin = release.origin.as_ref().map_or("", |origin| &origin.source);
        let fields = [
            (NAME, fold(&release.name)),
            (VERSION, fold(&format!("{}@{}", release.name, release.version))),
            (TASK, fold(&release.task)),
            (TAGS, fold(&release.tags.join(" "))),
            (ORIGIN, fold(origin)),
            (SUMMARY, fold(&release.summary)),
            (CLASSES, names(release.labels.iter())),
        ];
        self.add_fields(number, &fields);
    }

    pub(super) fn add_interface<'c>(
        &mut self,
        number: usize,
        task: Option<&str>,
        columns: impl Iterator<Item = &'c String>,
    ) {
        self.add_fields(
            number,
            &[(TASK, fold(task.unwrap_or_default())), (COLUMNS, names(columns))],
        );
    }

    fn add_fields(&mut self, number: usize, fields: &[(Field, String)]) {
        for (field, text) in fields {
            let all = tokens(text);
            let factor = field.factor(all.len());
            for token in all {
                self.tokens.add(token, number, factor);
            }
            let is_plain = |word: &str| word.bytes().all(|byte| byte.is_ascii_alphanumeric());
            for word in text
                .split_whitespace()
                .filter(|word| !is_plain(word) && tokens(word) != [*word])
            {
                self.compounds.add(word, number, factor);
            }
        }
    }

    pub(super) fn add_card(&mut self, number: usize, body: &str) {
        let text = fold(
            body.get(..body.floor_char_boundary(CARD_BYTES_MAX))
                .unwrap_or_default(),
        );
        let all = tokens(&text);
        let factor = CARD.factor(all.len());
        let mut distinct = 0;
        for token in all.into_iter().filter(|token| token.len() <= CARD_TERM_BYTES_MAX) {
            if distinct < CARD_TERMS_MAX
                && (self.cards.len() < CARD_VOCABULARY_MAX || self.cards.contains(token))
            {
                distinct += usize::from(self.cards.add(token, number, factor));
            }
        }
    }
}

fn names<'n>(names: impl Iterator<Item = &'n String>) -> String {
    let short = names
        .take(NAMES_MAX)
        .filter(|name| name.len() <= 2 * CARD_TERM_BYTES_MAX);
    fold(&Vec::from_iter(short.map(String::as_str)).join(" "))
}

fn raise<T: PartialOrd>(best: &mut T, value: T) {
    if value > *best {
        *best = value;
    }
}

fn raise_at(scores: &mut [f32], at: usize, value: f32) {
    if let Some(best) = scores.get_mut(at) {
        raise(best, value);
    }
}

/// The score of every document: 0 unless it matches every word, and 1 if there are no words.
pub(super) fn scores(index: &Index, text: &str, notes: &mut Vec<String>) -> Vec<f32> {
    let text = fold(text);
    let (mut total, mut lookups): (Option<Vec<f32>>, usize) = (None, 0);
    for word in text.split_whitespace() {
        if lookups >= LOOKUPS_MAX {
            notes.push("the query is too long, so its last terms were ignored".to_owned());
            break;
        }
        let mut parts = tokens(word);
        let is_token = parts == [word];
        // `name@version` means that release, and `c++` does not mean every word with a c.
        let is_literal = word.contains('@') || word.ends_with(['+', '#']);
        if is_token || is_literal || lookups + parts.len() > LOOKUPS_MAX {
            parts.clear();
        }
        lookups += 1 + parts.len();
        let mut scores = match is_token {
            // Nearly every release has a word with a given letter in it.
            true if word.len() == 1 => token_scores(index, word, Match::Prefix),
            true => token_scores(index, word, Match::Infix),
            false => compound_scores(index, word, &parts),
        };
        let idf = inverse_frequency(&scores);
        scores.iter_mut().for_each(|score| *score *= idf);
        total = Some(both(total, scores));
    }
    total.unwrap_or_else(|| vec![1.0; index.documents.len()])
}

/// The sums of the scores of the documents that have both.
fn both(earlier: Option<Vec<f32>>, mut scores: Vec<f32>) -> Vec<f32> {
    for (score, earlier) in scores.iter_mut().zip(earlier.unwrap_or_default()) {
        *score = if *score > 0.0 && earlier > 0.0 {
            *score + earlier
        } else {
            0.0
        };
    }
    scores
}

fn inverse_frequency(scores: &[f32]) -> f32 {
    let (all, matching) = (scores.len(), scores.iter().filter(|score| **score > 0.0).count());
    libm::log1pf(((all - matching) as f32 + 0.5) / (matching as f32 + 0.5))
}

/// Matches of one token in releases, their publishers' names and their cards.
fn token_scores(index: &Index, token: &str, loosest: Match) -> Vec<f32> {
    let mut scores = author_scores(index, token, loosest);
    let terms = &index.terms;
    terms.tokens.find(token, loosest, |at, factor, kind| {
        raise_at(&mut scores, at, weigh(factor, kind))
    });
    let in_cards = match token.len() {
        // A single letter may be the second of a pair.
        _ if token.starts_with(is_unspaced) => Match::Infix,
        ..CARD_PREFIX_BYTES_MIN => Match::Exact,
        _ => Match::Prefix,
    };
    let mut cards = vec![0.0; index.cards.len()];
    terms
        .cards
        .find(token, in_cards.min(loosest), |at, factor, kind| {
            raise_at(&mut cards, at, weigh(factor, kind))
        });
    for (score, (_, card)) in scores.iter_mut().zip(&index.links) {
        raise(score, cards.get(*card).copied().unwrap_or(0.0));
    }
    scores
}

/// Matches of a word such as `text-classification`: as it is written, or with less weight, of all its parts.
fn compound_scores(index: &Index, word: &str, parts: &[&str]) -> Vec<f32> {
    let mut scores = author_scores(index, word, Match::Infix);
    let visit = |at, factor, kind| raise_at(&mut scores, at, weigh(factor, kind));
    index.terms.compounds.find(word, Match::Infix, visit);
    let mut apart = None;
    for (at, part) in parts.iter().enumerate() {
        let may_continue = at + 1 == parts.len() && part.len() >= CARD_PREFIX_BYTES_MIN;
        let loosest = if may_continue { Match::Prefix } else { Match::Exact };
        apart = Some(both(apart, token_scores(index, part, loosest)));
    }
    for (score, sum) in scores.iter_mut().zip(apart.unwrap_or_default()) {
        raise(score, 0.6 * sum / parts.len() as f32);
    }
    scores
}

/// Matches in publishers' names, which can change and so are not among a release's terms.
fn author_scores(index: &Index, word: &str, loosest: Match) -> Vec<f32> {
    let score = |name: &str| {
        let all = name.contains(word).then(|| tokens(name))?;
        let kind = match all
            .iter()
            .filter(|token| token.starts_with(word))
            .map(|token| token.len())
            .min()
        {
            _ if name == word => Match::Exact,
            Some(length) if length == word.len() => Match::Exact,
            Some(_) => Match::Prefix,
            None => Match::Infix,
        };
        (kind <= loosest).then(|| weigh(AUTHOR.factor(all.len()), kind))
    };
    let publishers = index.publishers.iter();
    let scores: Vec<f32> = publishers
        .map(|one| score(&one.reputation.name).unwrap_or(0.0))
        .collect();
    if scores.iter().all(|score| *score == 0.0) {
        return vec![0.0; index.links.len()];
    }
    let links = index.links.iter();
    links
        .map(|(publisher, _)| scores.get(*publisher).copied().unwrap_or(0.0))
        .collect()
}
