//! Drift of each input column and of the predictions, against the same model's earlier requests.
//!
//! [`Requests::compare`] decides for `feedback show`, alerts, `ps` and the console. [`Index`] chooses the requests, `column` the
//! fractions that are followed, and `change` tests each. Inputs arrive here as values, because only the node decodes tensors.
//! A vendor's reference is a different baseline, which [`fieldmark_fl::drift`] compares with.

mod change;
mod column;
mod index;

use std::collections::BTreeMap;

use chrono::DateTime;
use fieldmark_api::alerts::{Alert, AlertSignal};
use fieldmark_api::traffic::{ColumnDrift, ModelDrift, TrafficDrift};
use fieldmark_protocol::PersonId;
use fieldmark_results::traffic::{ServedModel, ServedOutput};

use super::Prediction;
use change::{Dependence, LATEST_ROWS, Test};
use column::Column;

pub use index::Index;

/// The most input columns that are tested. Each takes 20 bytes for each sampled request.
pub const COLUMNS_MAX: usize = 512;
/// The fewest sampled requests in which a column is tested.
const ROWS_MIN: usize = 200;

/// What a request has in a column.
#[derive(Debug, Clone, PartialEq)]
pub enum Value {
    Missing,
    /// One that is not finite counts as missing.
    Number(f64),
    /// A category, or free text.
    Text(String),
}

/// When a request was made, and by whom.
#[derive(Debug, Clone, Copy)]
struct Row {
    at_ms: u64,
    person: Option<PersonId>,
}

/// The sampled requests to a model, oldest first.
#[derive(Debug, Default)]
pub struct Requests {
    rows: Vec<Row>,
    inputs: BTreeMap<String, Column>,
    predictions: BTreeMap<String, Column>,
}

impl Requests {
    /// Adds the next request, with the version that served it. A column that it lacks is not counted as missing.
    pub fn push(&mut self, kept: &Prediction, model: &ServedModel, inputs: Vec<(String, Value)>) {
        let row = self.rows.len();
        self.rows.push(Row {
            at_ms: kept.at_ms,
            person: kept.person,
        });
        // Images are not read, but a vendor's reference may have placed them.
        let outlying = kept.outlying.filter(|_| inputs.is_empty());
        let outlying = outlying.map(|bin| ("outlier-score bin".to_owned(), Value::Number(bin.into())));
        for (name, value) in inputs.into_iter().chain(outlying) {
            if self.inputs.len() < COLUMNS_MAX || self.inputs.contains_key(&name) {
                self.inputs.entry(name).or_default().push(row, value);
            }
        }
        for (name, value) in predicted(kept, model) {
            self.predictions.entry(name).or_default().push(row, value);
        }
    }

    /// Finds the columns whose latest values differ from the earlier ones. Those that the model's `active` alerts name need less
    /// evidence, so that a change near the threshold does not come and go.
    #[must_use]
    pub fn compare(&self, model: &ServedModel, active: &[Alert]) -> ModelDrift {
        let is_drift = |alert: &&Alert| {
            matches!(
                alert.signal,
                AlertSignal::InputDrift | AlertSignal::PredictionDrift
            )
        };
        let named = |signal: AlertSignal| {
            let alert = active.iter().find(|alert| alert.signal == signal);
            alert.map_or(&[][..], |alert| alert.columns.as_slice())
        };
        let mut shared = Dependence::default();
        for column in self.inputs.values().chain(self.predictions.values()) {
            shared.add(&column.cells);
        }
        ModelDrift {
            name: model.title(),
            input_drift: self.test(&self.inputs, &shared, named(AlertSignal::InputDrift)),
            prediction_drift: self.test(&self.predictions, &shared, named(AlertSignal::PredictionDrift)),
            alerts: active.iter().filter(is_drift).cloned().collect(),
        }
    }

    /// `None` if no column that is still in use has enough requests.
    fn test(
        &self,
        columns: &BTreeMap<String, Column>,
        shared: &Dependence,
        named: &[String],
    ) -> Option<TrafficDrift> {
        let critical = change::critical_deviance(self.inputs.len() + self.predictions.len());
        let mut found: Vec<(f64, ColumnDrift)> = Vec::new();
        let mut earliest_ms: Option<u64> = None;
        for (name, column) in columns {
            let is_in_use = (column.rows.last()).is_some_and(|last| last + LATEST_ROWS >= self.rows.len());
            if !is_in_use || column.rows.len() < ROWS_MIN {
                continue;
            }
            let rows = Vec::from_iter(column.rows.iter().filter_map(|row| self.rows.get(*row).copied()));
            let mut own = Dependence::default();
            own.add(&column.cells);
            let dispersion = own.dispersion().max(shared.dispersion());
            let test = Test::new(&rows, dispersion, critical, named.contains(name));
            earliest_ms = earliest_ms.max(Some(test.earliest_ms()));
            found.extend(strongest(name, column, &test));
        }
        found.sort_by(|one, other| other.0.total_cmp(&one.0));
        Some(TrafficDrift {
            records: self.rows.len() as u64,
            earliest_ms: earliest_ms?,
            drifted: !found.is_empty(),
            columns: found.into_iter().map(|(_, column)| column).collect(),
        })
    }
}

/// The most significant change of a column, with its evidence.
fn strongest(name: &str, column: &Column, test: &Test<'_>) -> Option<(f64, ColumnDrift)> {
    let changes = column.conditions().into_iter().filter_map(|condition| {
        let hits = Vec::from_iter(column.cells.iter().map(|cell| condition.holds(*cell)));
        Some((condition, test.change(&hits)?))
    });
    // Of near equals the first stays, because a single value says more than a range.
    let (condition, change) = changes.reduce(|best, next| {
        if next.1.evidence > 1.001 * best.1.evidence {
            next
        } else {
            best
        }
    })?;
    let since = i64::try_from(change.since_ms)
        .ok()
        .and_then(DateTime::from_timestamp_millis)
        .unwrap_or_default();
    let message = format!(
        "{name}: the fraction {} {} from {:.1}% to {:.1}% since {} {:.5} UTC",
        column.describe(condition),
        if change.latest < change.earlier {
            "fell"
        } else {
            "rose"
        },
        100.0 * change.earlier,
        100.0 * change.latest,
        since.date_naive(),
        since.time().to_string()
    );
    let drift = ColumnDrift {
        name: name.to_owned(),
        message,
        since_ms: change.since_ms,
        earlier_fraction: change.earlier,
        latest_fraction: change.latest,
    };
    Some((change.evidence, drift))
}

/// The class and the score of a prediction, as columns.
fn predicted(kept: &Prediction, model: &ServedModel) -> Vec<(String, Value)> {
    let class = kept.class().map(|class| Value::Text(class.to_owned()));
    let score = match (kept.probabilities.as_slice(), model.labels.as_slice()) {
        _ if kept.output == ServedOutput::Value => {
            let value = kept.answer.parse::<f64>().ok();
            value.map(|value| ("predicted value".to_owned(), value))
        }
        ([], _) => None,
        ([_, second], [_, class]) => Some((format!("probability of '{class}'"), f64::from(*second))),
        _ => Some(("highest probability".to_owned(), f64::from(kept.certainty()))),
    };
    let class = class.map(|class| ("predicted class".to_owned(), class));
    let score = score.map(|(name, score)| (name, Value::Number(score)));
    class.into_iter().chain(score).collect()
}

#[cfg(test)]
mod tests;
