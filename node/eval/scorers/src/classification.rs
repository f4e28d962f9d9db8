//! What a classifier says of one record.

use std::hint::select_unpredictable;

use smallvec::SmallVec;

/// What a classifier answered about one record.
#[derive(Debug, Clone, PartialEq)]
pub struct Classification {
    /// A number for each class, of which the softmax is the probabilities. Up to four need no allocation.
    pub logits: SmallVec<f32, 4>,
    /// The class, where the model says it itself.
    pub named: Option<Named>,
}

/// A class that a model names. It need not be the likeliest.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Named {
    /// One of its classes, by number.
    Class(usize),
    /// None of them.
    Other,
}

impl Classification {
    /// A probability for each class; `None` if a score is no number.
    #[must_use]
    pub fn probabilities(&self) -> Option<Vec<f32>> {
        let most = self.logits.iter().copied().fold(f32::NEG_INFINITY, f32::max);
        let weight = |logit: &f32| if *logit == most { 1.0 } else { (logit - most).exp() };
        let weights: Vec<f32> = self.logits.iter().map(weight).collect();
        let total: f32 = weights.iter().sum();
        (total.is_finite() && total > 0.0).then(|| weights.iter().map(|weight| weight / total).collect())
    }

    /// The class that is the answer: the one named, or the first of the likeliest.
    #[must_use]
    #[inline]
    pub fn class(&self) -> Option<usize> {
        match self.named {
            Some(Named::Class(class)) => Some(class),
            Some(Named::Other) => None,
            None => {
                let (mut best, mut most) = (0, *self.logits.first()?);
                for (class, &logit) in self.logits.iter().enumerate() {
                    if logit.is_nan() {
                        return None;
                    }
                    best = select_unpredictable(logit > most, class, best);
                    most = most.max(logit);
                }
                Some(best)
            }
        }
    }
}
