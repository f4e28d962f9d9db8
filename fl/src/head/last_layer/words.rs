//! A token classifier's last layer. A record is a text, whose words' gradients are added up and clipped once.
//!
//! Its features are projected when they are computed, so a round costs little for each word:
//!
//! ```text
//! text   annotated entities + 1 ‖ words ‖ each word ‖ zeros
//! word   tag + 1 ‖ is scored ‖ length of its entity ‖ the parent's logits ‖ coordinates in the basis
//! ```

use std::sync::Arc;

use super::{Basis, LayerTraining, Setup, flushed, statistics};
use crate::cast::{to_u32, to_usize};
use crate::gradient::{GradientSum, LENGTH_MAX, Shape};
use crate::head::kernel::{is_usable, scale};
use crate::head::tags::{Annotated, Tags, WordLabel};
use crate::head::{Linear, finite};
use crate::holdout::metric::Paired;

/// A text counts with its first words.
pub const WORDS_MAX: usize = 128;
const TEXT_HEADER: usize = 2;
const WORD_HEADER: usize = 3;
/// The share of round 1 for the two terms of the parent's F1, which are its last entries.
const F1_SHARE: f64 = 0.125;

/// As [`super::length`].
#[must_use]
pub fn length(classes: usize, directions: usize) -> u32 {
    (super::length(classes, directions) + 2).min(LENGTH_MAX)
}

/// The number of a text's features.
#[must_use]
pub const fn dimension(setup: &Setup) -> usize {
    TEXT_HEADER + WORDS_MAX * word_dimension(setup)
}

const fn word_dimension(setup: &Setup) -> usize {
    WORD_HEADER + setup.classes + setup.directions
}

/// The parent's F1, from the sum of round 1.
pub(super) fn f1(released: &[i128]) -> f64 {
    let terms = released.last_chunk().copied().unwrap_or([0; 2]);
    let [hits, misses] = terms.map(|sum| sum.max(1) as f64);
    hits / (hits + misses)
}

/// Makes the features of texts.
#[derive(Clone, Debug)]
pub struct Projector {
    setup: Setup,
    basis: Arc<Basis>,
    parent: Linear,
}

impl Projector {
    /// `None` unless the layer and the basis have the campaign's sizes.
    #[must_use]
    pub fn new(setup: Setup, basis: Arc<Basis>, parent: &Linear) -> Option<Self> {
        let sizes = [parent.outputs(), parent.dimension(), basis.directions()];
        let parent = Linear::new(flushed(parent.weights()), flushed(parent.bias())).ok()?;
        (sizes == [setup.classes, basis.width(), setup.directions]).then_some(Self { setup, basis, parent })
    }

    /// The features of a text whose words have these inputs of the layer; `None` if the model failed on one, or if they are too many.
    #[must_use]
    pub fn features(&self, annotated: &Annotated, inputs: &[&[f32]]) -> Option<Vec<f32>> {
        if inputs.len() != annotated.words.len() || inputs.len() > WORDS_MAX {
            return None;
        }
        let mut features = vec![annotated.entities as f32 + 1.0, inputs.len() as f32];
        for (label, input) in annotated.words.iter().zip(inputs) {
            let input = is_usable(input, self.basis.width()).then(|| flushed(input))?;
            let class = label.class.map_or(0.0, |class| class as f32 + 1.0);
            features.extend([class, f32::from(label.is_scored), label.entity_words as f32]);
            features.extend(flushed(&self.parent.apply(&input)));
            features.extend(self.basis.coordinates(&input, self.setup.directions));
        }
        features.resize(dimension(&self.setup), 0.0);
        features.iter().all(|value| value.is_finite()).then_some(features)
    }
}

/// A text, as read from its features.
struct Text<'a> {
    annotated: Annotated,
    /// The coordinates and the logits of each word.
    words: Vec<(&'a [f32], &'a [f32])>,
}

impl<'a> Text<'a> {
    /// `None` for a failure.
    fn read(setup: &Setup, features: &'a [f32]) -> Option<Self> {
        let (&[entities, count], rest) = features.split_first_chunk()?;
        let mut text = Self {
            annotated: Annotated {
                entities: to_u32(entities.into()).checked_sub(1)?,
                words: Vec::new(),
            },
            words: Vec::new(),
        };
        for word in rest
            .chunks_exact(word_dimension(setup))
            .take(to_usize(count.into()))
        {
            let (&[class, is_scored, entity_words], rest) = word.split_first_chunk()?;
            let (logits, coordinates) = rest.split_at_checked(setup.classes)?;
            text.annotated.words.push(WordLabel {
                class: to_usize(class.into()).checked_sub(1),
                is_scored: is_scored > 0.0,
                entity_words: to_u32(entity_words.into()),
            });
            text.words.push((coordinates, logits));
        }
        Some(text)
    }

    /// The words that are trained on.
    fn tagged(&self, tags: &Tags) -> impl Iterator<Item = statistics::Projected<'a>> {
        let all = self.words.iter().zip(&self.annotated.words);
        all.filter_map(|(&(coordinates, logits), label)| {
            Some((coordinates, logits, tags.trained(label, logits)?))
        })
    }

    fn logits(&self) -> impl Iterator<Item = &'a [f32]> {
        self.words.iter().map(|(_, logits)| *logits)
    }
}

impl LayerTraining<'_> {
    /// As [`Self::report`], from the features of texts.
    #[must_use]
    pub fn report_of_texts(&self, shape: Shape, tags: &Tags, persons: Vec<Vec<&[f32]>>) -> Vec<i64> {
        GradientSum::report_of((shape, self.clip), persons, |features, vector| {
            if let Some(text) = Text::read(&self.setup, features) {
                self.measure_text(tags, &text, vector);
            }
        })
    }

    fn measure_text(&self, tags: &Tags, text: &Text<'_>, vector: &mut [f32]) {
        if let Some(descent) = &self.descent {
            for (coordinates, logits, class) in text.tagged(tags) {
                let target = (|own| f32::from(own == class), tags.weight(class));
                descent.gradient(logits, &descent.features(coordinates), target, vector);
            }
        } else if let Some((others, terms)) = vector.split_last_chunk_mut() {
            statistics::measure(&self.setup, &Vec::from_iter(text.tagged(tags)), others);
            scale(others, finite((1.0 - F1_SHARE).sqrt()));
            let counts = tags.counts(&text.annotated, text.logits());
            *terms = counts.bounded_terms().map(|term| finite(F1_SHARE.sqrt() * term));
        }
    }

    /// A held-out text, as the selection scores it; `None` for a failure, and before round 1.
    #[must_use]
    pub fn paired(&self, tags: &Tags, features: &[f32]) -> Option<Paired> {
        let (descent, text) = self.descent.as_ref().zip(Text::read(&self.setup, features))?;
        let trained = |(coordinates, logits): &(&[f32], &[f32])| {
            descent.logits(logits, &descent.result, &descent.features(coordinates))
        };
        Some(Paired::of_entities(
            tags.counts(&text.annotated, text.logits()),
            tags.counts(&text.annotated, text.words.iter().map(trained)),
            descent.statistics.f1,
        ))
    }
}
