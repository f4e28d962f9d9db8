//! What a classifier says of one record.

/// What a classifier answered about one record.
#[derive(Debug, Clone, PartialEq)]
pub struct Classification {
    /// A number for each class, of which the softmax is the probabilities.
    pub logits: Vec<f32>,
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
            None if self.logits.iter().any(|logit| logit.is_nan()) => None,
            None => {
                let scores = self.logits.iter().copied().enumerate();
                let best = scores.reduce(|best, next| if next.1 > best.1 { next } else { best });
                best.map(|(class, _)| class)
            }
        }
    }
}
