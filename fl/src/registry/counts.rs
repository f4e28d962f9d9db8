//! The confusion counts of one class against all others.

/// True and false positives and negatives. With noise they are fractional, and may be negative.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct ClassCounts {
    pub(super) tp: f64,
    pub(super) fp: f64,
    pub(super) fn_: f64,
    pub(super) tn: f64,
    /// The smallest denominator that is clear of the noise; 0 without noise.
    pub(super) least: f64,
}

impl ClassCounts {
    /// `None` if the denominator is lost in noise. Without noise, 0 / 0 is 0, as in scikit-learn.
    pub(super) fn divide(&self, numerator: f64, denominator: f64) -> Option<f64> {
        if denominator > self.least {
            Some(numerator / denominator)
        } else {
            (self.least == 0.0).then_some(0.0)
        }
    }

    /// False if no record has this class. Noisy counts cannot show that.
    pub(super) fn may_occur(&self) -> bool {
        self.least > 0.0 || self.tp + self.fn_ > 0.0
    }

    pub(super) fn recall(&self) -> Option<f64> {
        self.divide(self.tp, self.tp + self.fn_)
    }

    pub(super) fn f1(&self) -> Option<f64> {
        self.divide(self.tp, self.tp + f64::midpoint(self.fp, self.fn_))
    }

    pub(super) fn sum(classes: &[Self]) -> Self {
        classes.iter().fold(Self::default(), |sum, class| Self {
            tp: sum.tp + class.tp,
            fp: sum.fp + class.fp,
            fn_: sum.fn_ + class.fn_,
            tn: sum.tn + class.tn,
            least: libm::hypot(sum.least, class.least),
        })
    }
}

pub(super) fn macro_average<'c>(
    classes: impl IntoIterator<Item = &'c ClassCounts>,
    rate: fn(&ClassCounts) -> Option<f64>,
) -> Option<f64> {
    let (mut sum, mut count) = (0.0, 0.0);
    for class in classes {
        sum += rate(class)?;
        count += 1.0;
    }
    (count > 0.0).then(|| sum / count)
}

/// The Matthews correlation coefficient for any number of classes (Gorodkin 2004).
pub(super) fn matthews(classes: &[ClassCounts]) -> Option<f64> {
    let all = ClassCounts::sum(classes);
    let total = all.tp + all.fn_;
    let (mut covariance, mut of_labels, mut of_predictions) = (0.0, 0.0, 0.0);
    for class in classes {
        let (actual, predicted) = (class.tp + class.fn_, class.tp + class.fp);
        covariance += class.tp - actual * predicted / total;
        of_labels += actual * (1.0 - actual / total);
        of_predictions += predicted * (1.0 - predicted / total);
    }
    let square = all.divide(covariance, of_labels)? * all.divide(covariance, of_predictions)?;
    Some(libm::sqrt(square).copysign(covariance))
}
