//! The joint share of each class, beside the range that the data contract expects.

use fieldmark_results::BoardWarning;
use fieldmark_results::number::significant;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::{Estimate, Fixed};

/// A class's fraction of the labelled records of all companies.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ClassShare {
    /// The class.
    pub class: String,
    /// Its fraction, with a 95% confidence interval for the committee's noise.
    pub share: Estimate,
    /// The lowest and the highest fraction that the data contract expects; absent if it states none.
    pub expected: Option<[Fixed; 2]>,
    /// Whether the whole confidence interval is outside that range.
    pub outside: bool,
}

impl ClassShare {
    /// Its fraction, such as `26%`.
    #[must_use]
    pub fn share_text(&self) -> String {
        percent(self.share.value)
    }

    /// The expected range, such as `5% to 20%`.
    #[must_use]
    pub fn expected_text(&self) -> Option<String> {
        let [low, high] = self.expected?.map(percent);
        Some(format!("{low} to {high}"))
    }

    /// A warning about the rarest class that is outside its expected range, if any is.
    #[must_use]
    pub fn warning(shares: &[Self]) -> Option<BoardWarning> {
        let outside = shares.iter().filter(|share| share.outside);
        let rarest = outside.min_by_key(|share| share.expected.map(|[_, high]| high.0))?;
        Some(BoardWarning::UnexpectedLabels {
            class: rarest.class.clone(),
            share: rarest.share_text(),
            expected: rarest.expected_text()?,
        })
    }
}

fn percent(fraction: Fixed) -> String {
    format!("{}%", significant(100.0 * fraction.to_f64(), 3))
}
