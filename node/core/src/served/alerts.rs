//! Alerts on a model's traffic: when one is raised, when it ends, and the events that announce both.
//!
//! A look is a pure function of a [`History`] and the earlier episodes, so the node runs it outside the state machines. Episodes are
//! stored in `Column::Meta` under `alerts/` ‖ model id. Events are derived from them, so a restart neither loses nor repeats one.

mod change;
mod columns;
mod history;
mod statistics;

use chrono::DateTime;
use fieldmark_api::alerts::{Alert, AlertNews, AlertSignal};
use fieldmark_api::subscriptions::{News, NewsKind, Subscription};
use fieldmark_protocol::RecordId;
use fieldmark_protocol::id::ContentHash;
use fieldmark_protocol::machine::{Column, Read, StoreError};
use fieldmark_results::traffic::ServedModel;
use serde::{Deserialize, Serialize};

use crate::kernel::table::Table;
use change::{Change, DAY_MS, DAYS_MAX, Day, Mean, WEEK, changes, is_at_baseline};
use statistics::{Daily, Statistic};

pub use change::{FALSE_ALARMS_PER_YEAR, LOOK_MS};
pub use history::{History, Hour, Outcome};

/// A model version without requests for this long is not monitored, so that old logs raise no alerts.
pub const IDLE_MS: u64 = 7 * DAY_MS;
/// After this long, an alert ends and the new level is the baseline.
const ACTIVE_MS_MAX: u64 = DAYS_MAX as u64 * DAY_MS;
/// The most episodes that are kept for a model version.
const EPISODES_MAX: usize = 64;

pub(crate) const MONITORS: Table<Monitor> = Table::new(Column::Meta, b"alerts/");

/// The alerts of one model version.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Monitor {
    /// [`ServedModel::id`].
    pub model: RecordId,
    pub name: String,
    pub version: String,
    /// The signals that had enough history at the latest look.
    pub monitored: Vec<AlertSignal>,
    /// Why performance was not among them, if the labels are not a random sample.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unidentified: Option<String>,
    /// Oldest first.
    pub episodes: Vec<Episode>,
}

/// An alert, from when it is raised until it ends.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Episode {
    pub alert: Alert,
    pub end: Option<End>,
    /// `None` if it was raised for the drift of columns, and not from daily totals.
    statistic: Option<Statistic>,
    dispersion: f64,
    /// The end of the traffic when it was raised. Only later days can show a recovery.
    traffic_until_ms: u64,
}

/// The end of an episode.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct End {
    pub reason: EndReason,
    at_ms: u64,
    /// Requests before this time raise no further alert for the signal.
    traffic_until_ms: u64,
}

/// Why an episode ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum EndReason {
    Recovered,
    Expired,
    Idle,
    Replaced,
}

impl EndReason {
    /// Its wording in messages.
    #[must_use]
    pub fn describe(self) -> &'static str {
        match self {
            Self::Recovered => "the latest requests are back at the baseline",
            Self::Expired => "there was no recovery, and the new level is now the baseline",
            Self::Idle => "this version has had no requests for 7 days",
            Self::Replaced => "another column has drifted, and a new alert names all of them",
        }
    }
}

impl Monitor {
    /// The monitor of a model that has had no look.
    #[must_use]
    pub fn new(model: &ServedModel) -> Self {
        Self {
            model: model.id,
            name: model.name.clone(),
            version: model.version.clone(),
            monitored: Vec::new(),
            unidentified: None,
            episodes: Vec::new(),
        }
    }

    /// The stored monitor of a model.
    ///
    /// # Errors
    /// [`StoreError`] when the store fails or is damaged.
    pub fn read(store: &dyn Read, model: &RecordId) -> Result<Option<Self>, StoreError> {
        MONITORS.get(store, model.as_bytes())
    }

    /// All stored monitors.
    ///
    /// # Errors
    /// [`StoreError`] when the store fails or is damaged.
    pub fn all(store: &dyn Read) -> Result<Vec<Self>, StoreError> {
        MONITORS.all(store)
    }

    /// The alerts that have not ended.
    pub fn active(&self) -> impl Iterator<Item = &Alert> {
        self.episodes
            .iter()
            .filter(|episode| episode.end.is_none())
            .map(|episode| &episode.alert)
    }

    /// Raises and ends alerts.
    pub fn look(&mut self, history: &History, now_ms: u64) {
        let (daily, is_idle) = (
            Daily::of(history),
            now_ms.saturating_sub(history.end_ms()) > IDLE_MS,
        );
        for episode in self.episodes.iter_mut().filter(|episode| episode.end.is_none()) {
            let reason = if is_idle {
                EndReason::Idle
            } else if let Some(reason) = episode.end_reason(&daily) {
                reason
            } else if now_ms.saturating_sub(episode.alert.raised_at_ms) > ACTIVE_MS_MAX {
                EndReason::Expired
            } else {
                continue;
            };
            episode.end = Some(End {
                reason,
                at_ms: now_ms,
                traffic_until_ms: history.end_ms_of(episode.alert.signal),
            });
        }
        self.monitored.clear();
        self.unidentified.clone_from(&history.unidentified);
        for signal in AlertSignal::ALL.into_iter().filter(|_| !is_idle) {
            // Only the test of columns can name an input. For predictions, daily totals have the longer baseline.
            let names_inputs = signal == AlertSignal::InputDrift
                && history.drift_of(signal).is_some_and(|drift| drift.drifted);
            if names_inputs || self.active().any(|alert| alert.signal == signal) {
                self.monitored.push(signal);
            } else if (signal != AlertSignal::Performance || history.unidentified.is_none())
                && let Some((statistic, change)) = self.detect(&daily, signal)
            {
                self.episodes
                    .push(Episode::new(history, signal, statistic, &change, now_ms));
            }
            self.follow_columns(history, signal, now_ms);
        }
        self.monitored.dedup();
        while self.episodes.len() > EPISODES_MAX
            && let Some(oldest) = self.episodes.iter().position(|episode| episode.end.is_some())
        {
            self.episodes.remove(oldest);
        }
    }

    /// The strongest change of a signal that began after its last episode and still lasts. Notes whether it could be tested.
    fn detect(&mut self, daily: &Daily<'_>, signal: AlertSignal) -> Option<(Statistic, Change)> {
        let earlier = self
            .episodes
            .iter()
            .filter(|episode| episode.alert.signal == signal);
        let earlier =
            Vec::from_iter(earlier.filter_map(|episode| Some((episode.alert.since_ms, episode.end?))));
        let from_ms = earlier.last().map_or(0, |(_, end)| end.traffic_until_ms);
        // An incident in the reference would hide the next one.
        let is_incident = |day: &Day| {
            earlier.iter().any(|(since_ms, end)| {
                end.reason == EndReason::Recovered
                    && day.from_ms + DAY_MS > *since_ms
                    && day.from_ms < end.traffic_until_ms
            })
        };
        let mut found = Vec::new();
        for statistic in daily.statistics(signal) {
            let mut days = daily.days(statistic);
            days.retain(|day| !is_incident(day));
            self.monitored.extend((days.len() > WEEK).then_some(signal));
            let changes = changes(&days, statistic.rule(), from_ms);
            let strongest = changes
                .iter()
                .max_by(|one, other| one.evidence.total_cmp(&other.evidence));
            let lasts = |change: &&Change| {
                let (later, _) = days.split_at(days.partition_point(|day| day.from_ms > change.since_ms));
                is_at_baseline(later, change.baseline, change.value, 1.0).next() != Some(true)
            };
            if let Some(strongest) = strongest.filter(lasts) {
                // Late labels can explain the strongest window, and leave a real drop in a longer one.
                let longer = changes
                    .iter()
                    .filter(|change| change.since_ms < strongest.since_ms)
                    .nth(WEEK - 1)
                    .filter(lasts);
                let confirmed = [strongest]
                    .into_iter()
                    .chain(longer)
                    .find(|change| daily.confirms(statistic, change, &days));
                found.extend(confirmed.map(|change| (statistic, *change)));
            }
        }
        found
            .into_iter()
            .max_by(|one, other| one.1.evidence.total_cmp(&other.1.evidence))
    }
}

impl Episode {
    fn new(
        history: &History,
        signal: AlertSignal,
        statistic: Statistic,
        change: &Change,
        now_ms: u64,
    ) -> Self {
        let model = &history.model;
        let Change {
            baseline,
            value,
            since_ms,
            ..
        } = *change;
        let since = i64::try_from(since_ms)
            .ok()
            .and_then(DateTime::from_timestamp_millis)
            .unwrap_or_default();
        let message = format!(
            "{} {} from {:.1}% to {:.1}% since {}",
            statistic.describe(model),
            if value < baseline { "fell" } else { "rose" },
            100.0 * baseline,
            100.0 * value,
            since.date_naive()
        );
        let alert = Alert {
            id: alert_id(model, signal, now_ms),
            model: model.title(),
            signal,
            message,
            baseline,
            value,
            since_ms,
            raised_at_ms: now_ms,
            columns: Vec::new(),
        };
        Self {
            alert,
            end: None,
            dispersion: change.dispersion,
            traffic_until_ms: history.end_ms_of(signal),
            statistic: Some(statistic),
        }
    }

    /// Why the traffic ends it, if it does.
    fn end_reason(&self, daily: &Daily<'_>) -> Option<EndReason> {
        match self.statistic {
            Some(statistic) => self
                .has_recovered(statistic, daily)
                .then_some(EndReason::Recovered),
            None => columns::end_reason(&self.alert, daily.history),
        }
    }

    /// Whether its statistic is back at the baseline, and the latest day would not raise the alert again.
    fn has_recovered(&self, statistic: Statistic, daily: &Daily<'_>) -> bool {
        let Alert {
            since_ms,
            baseline,
            value,
            signal,
            ..
        } = self.alert;
        let differs = |statistic: Statistic| {
            let mut days = daily.days(statistic);
            let latest_ms = days.first().map_or(0, |day| day.from_ms);
            days.retain(|day| day.from_ms == latest_ms || day.from_ms + DAY_MS <= since_ms);
            changes(&days, statistic.rule(), latest_ms)
                .iter()
                .any(|change| daily.confirms(statistic, change, &days))
        };
        let mut days = daily.days(statistic);
        days.retain(|day| day.from_ms >= since_ms);
        // A sudden change is detected before it fills a day.
        let level = Mean::of(&days).value();
        let level = if value < baseline {
            level.min(value)
        } else {
            level.max(value)
        };
        days.retain(|day| day.from_ms + DAY_MS > self.traffic_until_ms);
        // A small one tends to be detected when it looks larger than it is, so even half of it must be ruled out.
        is_at_baseline(&days, baseline, baseline.midpoint(level), self.dispersion).any(|is_back| is_back)
            && !daily.statistics(signal).into_iter().any(differs)
    }
}

fn alert_id(model: &ServedModel, signal: AlertSignal, now_ms: u64) -> ContentHash {
    ContentHash::of(format!("fieldmark/v1/alert {} {} {now_ms}", model.id, signal.name()).as_bytes())
}

/// The events of a subscription to alerts; with `ended_only`, just those of episodes that are over.
pub(crate) fn news(
    store: &dyn Read,
    subscription: &Subscription,
    ended_only: bool,
) -> Result<Vec<News>, StoreError> {
    let mut found = Vec::new();
    for monitor in Monitor::all(store)?
        .iter()
        .filter(|monitor| monitor.name == subscription.model)
    {
        for Episode { alert, end, .. } in monitor
            .episodes
            .iter()
            .filter(|episode| !ended_only || episode.end.is_some())
        {
            let raised = News {
                id: alert.id,
                kind: NewsKind::Alert,
                model: monitor.name.clone(),
                owner: subscription.owner,
                release: monitor.model,
                version: monitor.version.clone(),
                at_ms: alert.raised_at_ms,
                title: format!("{}: {} alert", alert.model, alert.signal.name()),
                detail: columns::event_detail(alert),
                path: String::new(),
                records: Vec::new(),
                warnings: Vec::new(),
                variant_of: None,
                access: None,
                alert: Some(AlertNews {
                    id: alert.id,
                    signal: alert.signal,
                }),
            };
            found.push(raised.clone());
            found.extend(end.map(|end| News {
                id: ContentHash::of(alert.id.as_bytes()),
                kind: NewsKind::AlertEnded,
                at_ms: end.at_ms.max(raised.at_ms),
                title: format!("{} ended", raised.title),
                detail: end.reason.describe().to_owned(),
                ..raised
            }));
        }
    }
    Ok(found)
}
