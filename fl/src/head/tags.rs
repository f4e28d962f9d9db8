//! The tags of a token classifier: from annotated entities to the tag of each word, and from predicted tags to matched entities.
//!
//! Words are grouped as the runtime `transformers` groups them, under IO, BIO, BIOES or BILOU, and are scored as `evaluate` scores them.

use std::collections::BTreeSet;

use crate::holdout::metric::EntityCounts;

/// The weight of a word outside entities in the loss.
const OUTSIDE_WEIGHT: f32 = 0.4;

/// The start and the end of a part of a text, in code points.
pub type Span = (usize, usize);

/// A model's tags.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Tags {
    /// The prefix of each, and its type in upper case, which is `None` outside entities.
    tags: Vec<(char, Option<String>)>,
    /// The types that count; empty for all.
    scored: BTreeSet<String>,
}

/// The ground truth of one word.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct WordLabel {
    /// Its tag; `None` if the model lacks the type of its entity, or that type does not count.
    pub class: Option<usize>,
    /// Whether it has the first character of one of the data's tokens. The model may split those into several words.
    pub is_scored: bool,
    /// The scored words of the entity that it starts; 0 if it starts none that the model could find.
    pub entity_words: u32,
}

/// The ground truth of a text.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Annotated {
    pub words: Vec<WordLabel>,
    /// The number of its entities that count.
    pub entities: u32,
}

impl Tags {
    /// From the model's labels, and the types that count.
    #[must_use]
    pub fn new(labels: &[String], scored: &[String]) -> Self {
        let tag = |label: &String| {
            let prefixed = label.split_once('-').and_then(|(prefix, name)| {
                let prefix = prefix
                    .parse()
                    .ok()
                    .filter(|prefix: &char| "BIESLU".contains(*prefix));
                Some((prefix?, name))
            });
            let (prefix, name) = prefixed.unwrap_or(('I', label));
            (prefix, (name != "O").then(|| name.to_uppercase()))
        };
        Self {
            tags: labels.iter().map(tag).collect(),
            scored: scored.iter().map(|name| name.to_uppercase()).collect(),
        }
    }

    /// The model's types, in upper case.
    #[must_use]
    pub fn types(&self) -> BTreeSet<String> {
        self.tags.iter().filter_map(|(_, name)| name.clone()).collect()
    }

    /// The tag of words outside entities.
    #[must_use]
    pub fn outside(&self) -> Option<usize> {
        self.tags.iter().position(|(_, name)| name.is_none())
    }

    /// The weight of a word with this tag in the loss.
    #[must_use]
    pub fn weight(&self, class: usize) -> f32 {
        self.name(class).map_or(OUTSIDE_WEIGHT, |_| 1.0)
    }

    fn name(&self, class: usize) -> Option<&str> {
        self.tags.get(class)?.1.as_deref()
    }

    fn counts_type(&self, name: &str) -> bool {
        self.scored.is_empty() || self.scored.contains(name)
    }

    /// The prefix and the type that a word's logits predict.
    fn predicted(&self, logits: &[f32]) -> Option<(char, Option<&str>)> {
        let ((prefix, name), _) = self
            .tags
            .iter()
            .zip(logits)
            .min_by(|one, other| other.1.total_cmp(one.1))?;
        Some((*prefix, name.as_deref()))
    }

    /// The tag that a word is trained on, given the parent's logits. Data need not annotate the types that do not count, so a word
    /// without an entity is left out if the parent gives it such a type.
    pub(super) fn trained(&self, label: &WordLabel, logits: &[f32]) -> Option<usize> {
        let is_other = self
            .predicted(logits)?
            .1
            .is_some_and(|name| !self.counts_type(name));
        label
            .class
            .filter(|class| !is_other || self.name(*class).is_some())
    }

    /// The tag of a word at this place in an entity.
    fn class(&self, name: &str, is_first: bool, is_last: bool) -> Option<usize> {
        let prefixes = match (is_first, is_last) {
            (true, true) => "SUBI",
            (true, false) => "BI",
            (false, true) => "ELIB",
            (false, false) => "IB",
        };
        let find = |prefix| {
            self.tags
                .iter()
                .position(|own| own.0 == prefix && own.1.as_deref() == Some(name))
        };
        prefixes.chars().find_map(find)
    }

    /// The labels of the model's `words`. `tokens` are the data's own, in order, if it has any. Entities after the last word do not count.
    #[must_use]
    pub fn annotate(&self, words: &[Span], entities: &[(Span, &str)], tokens: &[Span]) -> Annotated {
        let end = words.last().map_or(0, |(_, end)| *end);
        let entities = entities.iter().filter(|((start, _), _)| *start < end);
        let entities = BTreeSet::from_iter(entities.map(|(span, name)| (*span, name.to_uppercase())));
        let entities = Vec::from_iter(entities);
        let entity_of = |(start, _): &Span| {
            let begun = entities.partition_point(|((first, _), _)| first <= start);
            entities
                .get(begun.checked_sub(1)?)
                .filter(|((_, end), _)| start < end)
        };
        let is_scored = |(start, end): &Span| {
            let next = tokens.get(tokens.partition_point(|(first, _)| first < start));
            tokens.is_empty() || next.is_some_and(|(first, _)| first < end)
        };
        let mut labels = Vec::with_capacity(words.len());
        for run in words.chunk_by(|one, next| entity_of(one) == entity_of(next)) {
            let (entity, span) = (run.first().and_then(entity_of), run.first().zip(run.last()));
            let span = span.map(|(first, last)| (first.0, last.1));
            let can_be_found = entity.is_some_and(|(own, _)| !tokens.is_empty() || span == Some(*own));
            let mut length = run.iter().filter(|word| can_be_found && is_scored(word)).count();
            for (at, word) in run.iter().enumerate() {
                let own = if is_scored(word) {
                    std::mem::take(&mut length)
                } else {
                    0
                };
                labels.push(WordLabel {
                    class: match entity {
                        Some((_, name)) => self
                            .class(name, at == 0, at + 1 == run.len())
                            .filter(|_| self.counts_type(name)),
                        None => self.outside(),
                    },
                    is_scored: is_scored(word),
                    entity_words: u32::try_from(own).unwrap_or(0),
                });
            }
        }
        let counted = entities.iter().filter(|(_, name)| self.counts_type(name)).count();
        Annotated {
            words: labels,
            entities: u32::try_from(counted).unwrap_or(u32::MAX),
        }
    }

    /// Compares the entities that follow from each word's logits with the annotated ones.
    pub fn counts(
        &self,
        annotated: &Annotated,
        logits: impl Iterator<Item = impl AsRef<[f32]>>,
    ) -> EntityCounts {
        // Each predicted group of words: its type, its first scored word, and their number.
        let mut groups: Vec<(Option<&str>, Option<&WordLabel>, u32)> = Vec::new();
        let mut is_open = false;
        for (label, logits) in annotated.words.iter().zip(logits) {
            let Some((prefix, name)) = self.predicted(logits.as_ref()) else {
                continue;
            };
            if !is_open || "BSU".contains(prefix) || groups.last().is_none_or(|last| last.0 != name) {
                groups.push((name, None, 0));
            }
            if let Some((_, first, length)) = groups.last_mut().filter(|_| label.is_scored) {
                first.get_or_insert(label);
                *length += 1;
            }
            is_open = "BI".contains(prefix);
        }
        let mut counts = EntityCounts {
            annotated: annotated.entities,
            ..EntityCounts::default()
        };
        for (name, first, length) in groups {
            if let Some(first) = first.filter(|_| name.is_some_and(|name| self.counts_type(name))) {
                let has_type = first.class.and_then(|class| self.name(class)) == name;
                counts.predicted += 1;
                counts.correct += u32::from(has_type && first.entity_words == length);
            }
        }
        counts
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const BIO: &str = "O B-PER I-PER B-LOC I-LOC";
    /// "Ann Lee U.S. went", which the model splits at each full stop.
    const WORDS: [Span; 7] = [(0, 3), (4, 7), (8, 9), (9, 10), (10, 11), (11, 12), (13, 17)];
    const TOKENS: [Span; 4] = [(0, 3), (4, 7), (8, 12), (13, 17)];
    const ENTITIES: [(Span, &str); 2] = [((0, 7), "per"), ((8, 12), "LOC")];

    fn names(text: &str) -> Vec<String> {
        text.split_whitespace().map(str::to_owned).collect()
    }

    fn counts(scored: &str, tokens: &[Span], entities: &[(Span, &str)], predicted: &str) -> [u32; 3] {
        let tags = Tags::new(&names(BIO), &names(scored));
        let logits = |tag| Vec::from_iter(BIO.split(' ').map(|own| f32::from(own == tag)));
        let found = tags.counts(
            &tags.annotate(&WORDS, entities, tokens),
            predicted.split(' ').map(logits),
        );
        [found.correct, found.predicted, found.annotated]
    }

    #[test]
    fn words_get_the_tags_of_every_scheme() {
        for (labels, expected) in [
            (BIO, "B-PER I-PER B-LOC I-LOC I-LOC I-LOC O"),
            ("PER LOC O", "PER PER LOC LOC LOC LOC O"),
            (
                "O S-PER B-PER E-PER B-LOC I-LOC L-LOC",
                "B-PER E-PER B-LOC I-LOC I-LOC L-LOC O",
            ),
            ("O B-PER I-PER", "B-PER I-PER ? ? ? ? O"),
        ] {
            let labels = names(labels);
            let words = Tags::new(&labels, &[]).annotate(&WORDS, &ENTITIES, &TOKENS).words;
            let tag = |word: &WordLabel| word.class.map_or("?", |class| labels[class].as_str());
            assert_eq!(Vec::from_iter(words.iter().map(tag)).join(" "), expected);
        }
    }

    #[test]
    fn a_type_that_does_not_count_is_neither_trained_nor_unlearned() {
        let tags = Tags::new(&names(BIO), &names("PER"));
        let words = tags.annotate(&WORDS, &ENTITIES, &TOKENS).words;
        let trained = |word: usize, tag| {
            tags.trained(
                &words[word],
                &Vec::from_iter(BIO.split(' ').map(|own| f32::from(own == tag))),
            )
        };
        assert_eq!([trained(0, "B-LOC"), trained(2, "O")], [Some(1), None]);
        assert_eq!([trained(6, "B-LOC"), trained(6, "B-PER")], [None, Some(0)]);
    }

    #[test]
    fn a_token_has_the_tag_of_its_first_word_and_a_span_must_match_exactly() {
        let split = "B-PER I-PER B-LOC O B-LOC O O";
        assert_eq!(counts("", &TOKENS, &ENTITIES, split), [2, 2, 2]);
        assert_eq!(counts("", &[], &ENTITIES, split), [1, 3, 2]);
        assert_eq!(counts("LOC", &TOKENS, &ENTITIES, split), [1, 1, 1]);
        assert_eq!(
            counts("", &TOKENS, &ENTITIES, "B-PER B-PER I-PER O O O O"),
            [0, 2, 2]
        );
        assert_eq!(
            counts(
                "",
                &[],
                &[((0, 2), "PER"), ((20, 25), "PER")],
                "I-PER O O O O O O"
            ),
            [0, 1, 1]
        );
    }
}
