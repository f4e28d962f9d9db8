//! Alerts for the columns that [`crate::served::drift`] names. It decides, and an alert lasts for as long as it names any.

use fieldmark_api::alerts::{Alert, AlertSignal};
use fieldmark_api::traffic::ColumnDrift;

use super::{End, EndReason, Episode, History, Monitor, alert_id};

/// The most columns whose changes a message describes.
const DESCRIBED_MAX: usize = 5;

impl Monitor {
    /// Raises an alert for the drifted columns of a signal, or brings the active one up to date. A further input gets a new alert, so
    /// that subscribers learn of it.
    pub(super) fn follow_columns(&mut self, history: &History, signal: AlertSignal, now_ms: u64) {
        let Some(drift) = history.drift_of(signal) else {
            return;
        };
        self.monitored.push(signal);
        let Some(alert) = alert_for(history, signal, &drift.columns, now_ms) else {
            return;
        };
        let traffic_until_ms = history.end_ms_of(signal);
        let is_active = |episode: &&mut Episode| episode.end.is_none() && episode.alert.signal == signal;
        if let Some(active) = self.episodes.iter_mut().find(is_active) {
            let has_more = (alert.columns.iter()).any(|name| !active.alert.columns.contains(name));
            if signal != AlertSignal::InputDrift || !has_more {
                if active.statistic.is_none() && active.alert.columns != alert.columns {
                    active.alert.columns = alert.columns;
                    active.alert.message = alert.message;
                }
                return;
            }
            active.end = Some(End {
                reason: EndReason::Replaced,
                at_ms: now_ms,
                traffic_until_ms,
            });
        }
        self.episodes.push(Episode {
            alert,
            end: None,
            statistic: None,
            dispersion: 1.0,
            traffic_until_ms,
        });
    }
}

/// Why an alert for columns is over, if it is. It has not recovered if the requests from before it can no longer be compared.
pub(super) fn end_reason(alert: &Alert, history: &History) -> Option<EndReason> {
    match history.drift_of(alert.signal) {
        Some(drift) if drift.drifted => None,
        Some(drift) if drift.earliest_ms <= alert.since_ms => Some(EndReason::Recovered),
        _ => Some(EndReason::Expired),
    }
}

/// Its figures are those of the first column. `None` without any.
fn alert_for(history: &History, signal: AlertSignal, columns: &[ColumnDrift], now_ms: u64) -> Option<Alert> {
    let first = columns.first()?;
    let described = columns.iter().take(DESCRIBED_MAX);
    let mut parts = Vec::from_iter(described.map(|column| format!("drift in {}", column.message)));
    if columns.len() > DESCRIBED_MAX {
        parts.push(format!("and in {} more", columns.len() - DESCRIBED_MAX));
    }
    let mut names = Vec::from_iter(columns.iter().map(|column| column.name.clone()));
    names.sort();
    Some(Alert {
        id: alert_id(&history.model, signal, now_ms),
        model: history.model.title(),
        signal,
        message: parts.join("; "),
        baseline: first.earlier_fraction,
        value: first.latest_fraction,
        since_ms: first.since_ms,
        raised_at_ms: now_ms,
        columns: names,
    })
}

/// What an event says of an alert. Events go to webhooks, and the message for columns quotes values of requests: a quantile is one
/// request's number, and a frequent text may be one person's address. So an event only names the columns.
pub(super) fn event_detail(alert: &Alert) -> String {
    if alert.columns.is_empty() {
        return alert.message.clone();
    }
    let named = Vec::from_iter(alert.columns.iter().take(DESCRIBED_MAX).map(String::as_str)).join(", ");
    let more = match alert.columns.len().saturating_sub(DESCRIBED_MAX) {
        0 => String::new(),
        count => format!(" and {count} more"),
    };
    format!("drift in {named}{more}; the report on traffic has the details")
}

#[cfg(test)]
mod tests {
    use fieldmark_protocol::id::ContentHash;

    use super::*;

    #[test]
    fn an_event_names_the_columns_and_quotes_no_value() {
        let mut alert = Alert {
            id: ContentHash::of(b"alert"),
            model: "churn@1.0.0".to_owned(),
            signal: AlertSignal::InputDrift,
            message: "drift in email: the fraction equal to 'ann@example.org' rose".to_owned(),
            baseline: 0.0,
            value: 0.5,
            since_ms: 1,
            raised_at_ms: 2,
            columns: vec!["age".to_owned(), "email".to_owned()],
        };
        assert_eq!(
            event_detail(&alert),
            "drift in age, email; the report on traffic has the details"
        );
        alert.columns.clear();
        assert_eq!(event_detail(&alert), alert.message);
    }
}
