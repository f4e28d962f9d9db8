//! The differences between the models of a leaderboard, and what they rule out.

use fieldmark_protocol::RecordId;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::{Board, Estimate, ModelRow, RankingMetric};
use crate::campaigns::Outcome;

/// The difference between two models on the same records.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct PairDifference {
    /// The model with the better field score.
    pub first: RecordId,
    /// The other model.
    pub second: RecordId,
    /// The first model's field score minus the second's. The intervals of all pairs have simultaneous 95% confidence.
    pub difference: Estimate,
    /// Whether the interval assumes the worst case for a correlation that was not measured.
    pub conservative: bool,
    /// If the difference is not significant: about how many records in all would detect the estimated one, with a power of 80%.
    /// Absent if a thousand times the records would not.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub records_needed: Option<u64>,
    /// Whether it is the mean of the differences within sites. More records at the same sites may then not detect it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub within_sites: bool,
    /// In a trend, the number of windows that are pooled.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub windows: Option<usize>,
}

impl PairDifference {
    /// The second model's field score minus the first's, with four decimals: `-0.0123 [-0.0180, -0.0066]`.
    #[must_use]
    pub fn behind(&self) -> [String; 2] {
        let Estimate { value, lo, hi } = self.difference;
        // Adding 0 turns −0 into 0.
        let [value, lo, hi] = [value, hi, lo].map(|end| -end.to_f64() + 0.0);
        [format!("{value:+.4}"), format!("[{lo:+.4}, {hi:+.4}]")]
    }

    /// Whether the second model is worse, in words.
    #[must_use]
    pub fn verdict(&self, metric: Option<&RankingMetric>) -> &'static str {
        match Outcome::of(&self.difference, metric) {
            Outcome::Better => "significantly worse",
            Outcome::Worse => "significantly better",
            _ => "no significant difference",
        }
    }

    /// What is known although the difference is not significant; `None` if it is.
    #[must_use]
    pub fn undecided(&self, [first, second]: [&str; 2], units: &str) -> Option<String> {
        let Estimate { lo, hi, .. } = self.difference;
        if lo.0 > 0 || hi.0 < 0 {
            return None;
        }
        // Rounded up, so that the sentence stays true.
        let most = (hi.to_f64().max(-lo.to_f64()) * 1e4).ceil() / 1e4;
        let needed = match self.records_needed {
            Some(records) => {
                format!("About {records} {units} in all would detect a gap of the estimated size.")
            }
            None if self.within_sites => "More sites would narrow that.".to_owned(),
            None => format!("A gap of the estimated size is too small to detect even with more {units}."),
        };
        Some(format!(
            "{first} and {second} differ by at most {most:.4}. {needed}"
        ))
    }
}

impl Board {
    /// Every other model that can be compared with the best one, and that comparison.
    pub fn against_best(&self) -> impl Iterator<Item = (&ModelRow, &PairDifference)> {
        let best = self.first().map(|row| row.release);
        let own = self
            .differences
            .iter()
            .filter(move |pair| Some(pair.first) == best);
        own.filter_map(|pair| Some((self.models.iter().find(|row| row.release == pair.second)?, pair)))
    }

    /// What is known of the two best models, if they do not differ significantly.
    #[must_use]
    pub fn undecided(&self) -> Option<String> {
        let (second, pair) = self.against_best().next()?;
        pair.undecided(
            [&self.first()?.name, &second.name],
            crate::per_person::units(self.per_person.is_some()),
        )
    }

    /// Whether the records are divided into slices. A task always has one, which is then all of them.
    #[must_use]
    pub fn has_slices(&self) -> bool {
        self.slices.len() > 1
    }
}
