//! One site's scores and paired differences with their standard errors, for [`crate::sites`].
//!
//! A standard error is DeLong's for AUROC and the jackknife's otherwise. A perfect score has no variance, and the calibration error
//! is not smooth enough for one; the width of their confidence interval stands in for it.

use super::{Comparison, Estimated, Formula, Shape, Z95, student};
use crate::rank::Spread;
use crate::sites::Effect;

/// The largest standard deviation that counts as none.
const CONSTANT: f64 = 1e-9;

impl Comparison {
    /// The number of records, or the effective number of persons.
    pub fn independent_records(&self) -> f64 {
        self.records
    }

    /// The rows of the rarer of the positive class and the rest; `None` unless the metric is defined and compares these two.
    pub fn rarer_class_rows(&self) -> Option<f64> {
        let totals = self.models.iter().flatten().next()?.totals.as_slice();
        match (self.layout.metric.formula, self.layout.shape, totals) {
            (Formula::Curve(_), _, [negatives, positives]) => Some(negatives.min(*positives)),
            (_, Shape::Binary(_), [a, b, c, d]) => Some(f64::min(a + b, c + d)),
            _ => None,
        }
    }

    /// A model's value; `None` if it is undefined. The standard error is 0 if an unbounded metric shows no variation.
    pub fn effect(&self, model: usize) -> Option<Effect> {
        let own = self.models.get(model)?.as_ref()?;
        if own.deviation > CONSTANT && !self.is_conservative() {
            return effect(own.value, own.deviation * self.widening(own));
        }
        let [down, up] = self.distances(own, Z95);
        effect(own.value, down.max(up) / Z95)
    }

    /// The first model's value minus the second's, whichever direction is better. The standard error can be 0 for equal models.
    pub fn paired_effect(&self, first: usize, second: usize) -> Option<Effect> {
        let one = self.models.get(first)?.as_ref()?;
        let other = self.models.get(second)?.as_ref()?;
        let difference = self.difference(first, second)?;
        let larger = one.deviation.max(other.deviation);
        let standard_error = if larger <= CONSTANT || self.is_conservative() {
            let interval = difference.estimate;
            f64::max(interval.high - interval.value, interval.value - interval.low) / Z95
        } else if difference.standard_error < 1e-6 * larger {
            // Equal errors cancel only up to rounding.
            0.0
        } else {
            difference.standard_error * self.widening(one).max(self.widening(other))
        };
        let [of_one, of_other] = [one, other].map(|model| self.unseen_disagreement(model, Z95) / Z95);
        effect(one.value - other.value, standard_error.max(of_one.min(of_other)))
    }

    /// The factor that allows for few or uneven persons, as their confidence intervals do.
    fn widening(&self, model: &Estimated) -> f64 {
        match self.has_persons {
            true => student(Z95, self.records.min(model.influential())) / Z95,
            false => 1.0,
        }
    }
}

fn effect(value: f64, sampling: f64) -> Option<Effect> {
    let spread = Spread {
        sampling,
        ..Spread::default()
    };
    (value + sampling).is_finite().then_some(Effect { value, spread })
}
