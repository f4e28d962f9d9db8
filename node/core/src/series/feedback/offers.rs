//! Series before anybody joins them: their forecast, their operator's statement, and the series that are open for a model.

use std::collections::BTreeMap;

use fieldmark_api::challenges::ChallengeSpec;
use fieldmark_api::feedback::Forecast;
use fieldmark_fl::registry;
use fieldmark_ledger::catalogue;
use fieldmark_ledger::series::Series;
use fieldmark_ledger::tasks::{self, TaskView};
use fieldmark_protocol::machine::{Read, StoreError};
use fieldmark_protocol::task::Aggregator;
use fieldmark_protocol::{PublicKey, RecordId};

use super::{Traffic, forecast};
use crate::series::consent;
use crate::specs::challenges::{Draft, SpecError};

/// The forecast of a series that is not signed yet. It needs no node. `None` for any other challenge.
///
/// # Errors
/// [`SpecError`] for a specification that makes no task.
pub fn planned(spec: &ChallengeSpec) -> Result<Option<Forecast>, SpecError> {
    let (draft, key) = (Draft(spec), |at: u8| PublicKey::new([at; 32]));
    let releases = (0..=u8::MAX)
        .zip(draft.releases())
        .map(|(at, _)| RecordId::new([at; 32]));
    let seat = |at: u8| Aggregator {
        identity: key(at),
        node_key: key(at),
        hpke_key: key(at),
    };
    let committee = (0..=u8::MAX).take(spec.committee.len()).map(seat);
    let (task, _) =
        draft.task_and_challenge(releases.collect(), committee.collect(), draft.stand_ins(), 0)?;
    Ok(Traffic::of(spec).forecast(&task, 0))
}

/// What starts the last line of a scenario, if that names the operator's contact. Released nodes show it with the rest.
const CONTACT: &str = "Contact: ";
/// The end of the scenarios that releases up to 0.4.0 generated for a series.
const GENERATED: &str = " on production traffic.";

/// Why an operator asks for reports and how to reach them, in their own words.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Statement {
    pub purpose: Option<String>,
    pub contact: Option<String>,
}

impl Statement {
    /// Reads the scenario of a series.
    #[must_use]
    pub fn of(scenario: &str) -> Self {
        let (before, last) = scenario.trim().rsplit_once('\n').unwrap_or(("", scenario.trim()));
        let contact = last.strip_prefix(CONTACT);
        let purpose = contact.map_or(scenario, |_| before).trim();
        let is_measure = |measure: &str| {
            ["Performance", "Closeness", "User ratings"].contains(&measure)
                || registry::ALL.iter().any(|metric| metric.title == measure)
        };
        let is_generated = purpose.strip_suffix(GENERATED).is_some_and(is_measure);
        Self {
            purpose: (!purpose.is_empty() && !is_generated).then(|| purpose.to_owned()),
            contact: contact.map(str::to_owned),
        }
    }

    /// The scenario that holds it.
    #[must_use]
    pub fn scenario(&self) -> String {
        let contact = self
            .contact
            .as_ref()
            .map(|contact| format!("{CONTACT}{}", contact.replace('\n', " ")));
        Vec::from_iter(self.purpose.clone().into_iter().chain(contact)).join("\n")
    }
}

/// A series that this node could join.
#[derive(Debug, Clone, PartialEq)]
pub struct OpenSeries {
    pub name: String,
    pub forecast: Forecast,
    /// Whether it reports ratings or has an external model, which need trusted mode.
    pub needs_trust: bool,
}

/// Whether a feedback series takes only logged predictions or ratings, which isolated mode cannot score.
#[must_use]
pub fn needs_trusted_mode(task: &fieldmark_protocol::task::Task) -> bool {
    task.reports_ratings() || !task.statistics.extra.external.is_empty()
}

/// Up to `limit` series, newest first, that measure a model of this name, have windows to come, and that this node has not joined.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn open_series(
    store: &dyn Read,
    model: &str,
    now_ms: u64,
    limit: usize,
) -> Result<Vec<OpenSeries>, StoreError> {
    let mut latest: BTreeMap<(PublicKey, String), TaskView> = BTreeMap::new();
    for view in tasks::tasks(store)?
        .into_iter()
        .filter(|view| view.task.is_scheduled_window())
    {
        let key = (view.author, view.task.name.clone());
        if latest
            .get(&key)
            .is_none_or(|known| known.task.opens_at_ms < view.task.opens_at_ms)
        {
            latest.insert(key, view);
        }
    }
    let mut latest: Vec<TaskView> = latest.into_values().collect();
    latest.sort_by_key(|view| std::cmp::Reverse(view.task.opens_at_ms));
    let (mut found, model) = (Vec::new(), model.trim_end_matches(":latest"));
    for view in latest {
        let (task, statistics) = (&view.task, &view.task.statistics);
        let mut is_measured = statistics
            .extra
            .external
            .iter()
            .any(|other| other.name.trim_end_matches(":latest") == model);
        for id in &statistics.releases {
            is_measured |= catalogue::release(store, id)?.is_some_and(|view| view.release.name == model);
        }
        if is_measured
            && found.len() < limit
            && consent::of_task(store, &view.id)?.is_none_or(|own| !own.follows())
            && Series::of(store, &view.id)?.is_none_or(|series| series.stopped.is_none())
        {
            let forecast =
                forecast(task, statistics.records_max, now_ms).filter(|forecast| forecast.windows > 0);
            found.extend(forecast.map(|forecast| OpenSeries {
                name: task.name.clone(),
                forecast,
                needs_trust: needs_trusted_mode(task),
            }));
        }
    }
    Ok(found)
}
