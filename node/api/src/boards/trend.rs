//! All windows of a challenge: each model's field score over time, and what rose or fell.

use std::collections::BTreeMap;
use std::fmt;

use fieldmark_protocol::RecordId;
use fieldmark_results::Warning;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::{Cell, Estimate, Fixed, PairDifference, RankingMetric, Unvetted};

/// Results across all windows of a challenge.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct Trend {
    /// The requested challenge.
    pub challenge: RecordId,
    /// The challenge's windows, in order of opening time.
    pub windows: Vec<TrendWindow>,
    /// The ranking metric, if it is not a mean score or has a threshold.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ranking: Option<RankingMetric>,
    /// Present if the windows require one contribution per person.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub per_person: Option<crate::per_person::PerPerson>,
    /// Models from all windows, starting with those of the latest window.
    pub models: Vec<ModelTrend>,
    /// For every two models of the latest result: their difference over all windows that compared them, if there are several. It
    /// assumes that each window has different records.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub differences: Vec<PairDifference>,
}

impl Trend {
    /// The messages of each kind of warning in the latest window that has it, each with the earlier windows that have that kind.
    #[must_use]
    pub fn warnings(&self) -> Vec<String> {
        let mut by_code = BTreeMap::<_, Vec<(RecordId, &String, Vec<&Warning>)>>::new();
        for window in &self.windows {
            for warning in &window.warnings {
                let same = by_code.entry((warning.severity, &warning.code)).or_default();
                match same.last_mut() {
                    Some((id, _, warnings)) if *id == window.challenge => warnings.push(warning),
                    _ => same.push((window.challenge, &window.name, vec![warning])),
                }
            }
        }
        let latest = by_code.values().filter_map(|same| same.split_last());
        let lines = latest.flat_map(|((_, latest, warnings), earlier)| {
            warnings.iter().map(move |warning| match earlier {
                [] => format!("{latest}: {warning}"),
                [(_, only, _)] => format!("{latest} (also {only}): {warning}"),
                [(_, first, _), ..] => {
                    format!("{latest} (and {} more since {first}): {warning}", earlier.len())
                }
            })
        });
        lines.collect()
    }

    /// The pooled differences of the model that is ahead of the most others, with the names of both models.
    pub fn against_best(&self) -> impl Iterator<Item = ([&str; 2], &PairDifference)> {
        let ahead = |id: &RecordId| self.differences.iter().filter(|pair| pair.first == *id).count();
        let best = self
            .differences
            .iter()
            .rev()
            .map(|pair| pair.first)
            .max_by_key(ahead);
        let name = |id: RecordId| {
            Some(
                self.models
                    .iter()
                    .find(|model| model.release == id)?
                    .name
                    .as_str(),
            )
        };
        let own = self
            .differences
            .iter()
            .filter(move |pair| Some(pair.first) == best);
        own.filter_map(move |pair| Some(([name(pair.first)?, name(pair.second)?], pair)))
    }
}

/// One window.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct TrendWindow {
    /// ID of the Challenge record.
    pub challenge: RecordId,
    /// Challenge name.
    pub name: String,
    /// Opening time of the window, in Unix milliseconds.
    pub opens_at_ms: u64,
    /// Closing time of the window, in Unix milliseconds.
    pub closes_at_ms: u64,
    /// Phase of the aggregation batch, or `refused`, as on its leaderboard.
    pub phase: String,
    /// Whether the reader's trust policy accepts the window's committee.
    pub trusted: bool,
    /// Number of accepted reports, once the committee has agreed on them.
    pub contributors: u64,
    /// Number of source records, including noise, once the result is released.
    pub records: Option<Estimate>,
    /// How its labelled requests differ from the others, if the label check finds that they do.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub label_bias: Option<String>,
    /// Why anyone could have stuffed its result, under the reader's trust policy.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unvetted: Option<Unvetted>,
    /// The warnings of its leaderboard.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<Warning>,
}

/// One model's results across windows.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct ModelTrend {
    /// ID of the Release record.
    pub release: RecordId,
    /// The release, as `name@version`.
    pub name: String,
    /// Scores in each released window in which the model was entered.
    pub points: Vec<Point>,
    /// Change from each point to the next.
    pub changes: Vec<Change>,
    /// Score pooled over the windows of the latest measurement that has records, if there are several.
    pub pooled: Option<Cell>,
}

impl ModelTrend {
    /// Whether two consecutive scores were not compared, because their windows have different metrics or error caps.
    #[must_use]
    pub fn has_uncompared(&self) -> bool {
        let scored = self.points.iter().filter(|point| point.field.score.is_some());
        scored.count() > self.changes.len() + 1
    }
}

/// A model's scores in a window.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct Point {
    /// Index of the window.
    pub window: usize,
    /// The field score.
    pub field: Cell,
    /// Score by slice, each with its own confidence interval. Changes are tested for field scores only, because also testing
    /// every slice would widen all intervals.
    #[serde(default)]
    pub slices: BTreeMap<String, Cell>,
    /// Best and worst possible rank.
    pub rank: [u16; 2],
}

/// The change in a score between two windows.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct Change {
    /// Index of the earlier window.
    pub from: usize,
    /// Index of the later window.
    pub to: usize,
    /// Later score minus earlier score.
    pub difference: Fixed,
    /// Lower bound of the confidence interval, with simultaneous 95% confidence over all models in the two windows.
    pub lo: Fixed,
    /// Upper bound of the confidence interval.
    pub hi: Fixed,
    /// `rose`, `fell` or `unclear`.
    pub direction: Direction,
    /// How the contributors changed; absent if they are considered the same.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub contributors: Option<ContributorChange>,
}

impl Change {
    /// Which way the score moved significantly, even if a change in contributors could explain it.
    #[must_use]
    pub const fn observed(&self) -> Direction {
        match (self.lo.0, self.hi.0) {
            (1.., _) => Direction::Rose,
            (_, ..0) => Direction::Fell,
            _ => Direction::Unclear,
        }
    }
}

/// The observable change in contributors between two windows. Their identities are not public.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct ContributorChange {
    /// Number of accepted reports in the earlier and the later window.
    pub reports: [u64; 2],
    /// Records in the later window minus records in the earlier one, including the noise of both.
    pub records: Estimate,
}

impl ContributorChange {
    /// The caveat to append to a rise or fall.
    #[must_use]
    pub fn caveat(self) -> String {
        format!("; the data also changed ({self}), which can move the score")
    }
}

impl fmt::Display for ContributorChange {
    /// `12 → 11 companies, about 2,000 fewer records`
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [before, after] = self.reports;
        if before != after {
            write!(f, "{before} → ")?;
        }
        write!(f, "{after} {}", if after == 1 { "company" } else { "companies" })?;
        let records = self.records;
        let way = if records.lo > Fixed(0) {
            "more"
        } else if records.hi < Fixed(0) {
            "fewer"
        } else {
            return Ok(());
        };
        write!(
            f,
            ", about {} {way} records",
            roughly(records.value.0.unsigned_abs())
        )
    }
}

/// A number of millionths as a whole one with two digits that count: `2,000`.
fn roughly(millionths: u64) -> String {
    let mut step = 1_000_000;
    while millionths / step >= 100 {
        step *= 10;
    }
    grouped((millionths + step / 2) / step * (step / 1_000_000))
}

/// `12,345`
fn grouped(number: u64) -> String {
    match number / 1_000 {
        0 => number.to_string(),
        thousands => format!("{},{:03}", grouped(thousands), number % 1_000),
    }
}

/// Direction of a score change.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub enum Direction {
    /// Significant increase.
    Rose,
    /// Significant decrease.
    Fell,
    /// The intervals overlap, or a different number of contributors could explain the change.
    Unclear,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn other_contributors_are_told_in_words() {
        let said = |reports, value: i64, half: i64| {
            let [value, lo, hi] = [value, value - half, value + half].map(|n| Fixed(n * Fixed::ONE));
            let records = Estimate { value, lo, hi };
            ContributorChange { reports, records }.to_string()
        };
        let largest_left = "12 → 11 companies, about 2,000 fewer records";
        assert_eq!(said([12, 11], -2_013, 150), largest_left);
        assert_eq!(said([12, 13], 40, 150), "12 → 13 companies");
        assert_eq!(
            said([12, 12], 1_249_000, 150),
            "12 companies, about 1,200,000 more records"
        );
        assert_eq!(said([2, 1], -57, 10), "2 → 1 company, about 57 fewer records");
    }
}
