//! How far predicted numbers are off.

/// Predictions of a model on a slice, beside the truth.
#[derive(Debug, Clone, Default)]
pub(crate) struct Errors {
    records: f64,
    absolute: f64,
    squares: f64,
    /// Of the truth.
    mean: f64,
    /// Squared distances of the truth from its mean, added up.
    spread: f64,
}

impl Errors {
    /// Takes a prediction that is off by `error`, with a positive weight.
    pub(crate) fn add(&mut self, truth: f64, error: f64, weight: f64) {
        self.records += weight;
        self.absolute += weight * error.abs();
        self.squares += weight * error * error;
        let before = weight * (truth - self.mean);
        self.mean += (truth - self.mean) / (self.records / weight);
        self.spread += before * (truth - self.mean);
    }

    /// The part of the truth's variance that predictions explain, R²: 1 is perfect, 0 as good as always saying the mean.
    /// Nothing where the truth is always the same.
    pub(crate) fn explained(&self) -> Option<f64> {
        (self.spread > 0.0).then(|| 1.0 - self.squares / self.spread)
    }

    /// The mean of the errors, whatever their sign.
    pub(crate) fn mean_absolute(&self) -> Option<f64> {
        (self.records > 0.0).then(|| self.absolute / self.records)
    }

    /// The root of the mean squared error.
    pub(crate) fn root_mean_squared(&self) -> Option<f64> {
        (self.records > 0.0).then(|| (self.squares / self.records).sqrt())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_are_those_of_the_textbook() {
        let mut errors = Errors::default();
        assert_eq!((errors.explained(), errors.mean_absolute()), (None, None));
        // scikit-learn 1.8: r2_score([3, -0.5, 2, 7], [2.5, 0.0, 2, 8]) and its siblings.
        for (truth, predicted) in [(3.0, 2.5), (-0.5, 0.0), (2.0, 2.0), (7.0, 8.0)] {
            errors.add(truth, predicted - truth, 1.0);
        }
        assert!((errors.explained().unwrap() - 0.948_608_137).abs() < 1e-9);
        assert_eq!(errors.mean_absolute(), Some(0.5));
        assert!((errors.root_mean_squared().unwrap() - 0.612_372_436).abs() < 1e-9);
    }

    #[test]
    fn a_truth_that_never_changes_explains_nothing() {
        let mut errors = Errors::default();
        errors.add(1.6e9, 0.0, 1.0);
        errors.add(1.6e9, 1.0, 1.0);
        assert_eq!(errors.explained(), None);
    }
}
