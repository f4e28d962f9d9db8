//! Series before anybody joins them: the challenge file that requests one, its forecast, and the series that are open for a model.

use std::collections::BTreeMap;

use fieldmark_api::challenges::ChallengeSpec;
use fieldmark_api::feedback::Forecast;
use fieldmark_fl::registry::Definition;
use fieldmark_ledger::catalogue;
use fieldmark_ledger::tasks::{self, TaskView};
use fieldmark_protocol::machine::{Read, StoreError};
use fieldmark_protocol::task::{Aggregator, ExternalModel, FIELD_SLICE};
use fieldmark_protocol::{PublicKey, RecordId};
use serde_json::json;

use super::{enrolment, forecast};
use crate::specs::challenges::{Draft, SpecError};

/// The longest time for which a requested window accepts reports.
const WINDOW_SECONDS_MAX: u64 = 86_400;
/// The fewest reports that a requested window releases.
const REPORTS_MIN: usize = 2;

/// A series as a researcher requests it.
#[derive(Debug, Clone, Default)]
pub struct SeriesRequest {
    /// Default: `MODEL-in-use`.
    pub name: Option<String>,
    pub models: Vec<String>,
    pub committee: Vec<String>,
    /// Empty for one slice with every request.
    pub slices: Vec<String>,
    /// Empty if anyone may contribute.
    pub eligible: Vec<String>,
    pub period_seconds: u64,
    pub label_delay_seconds: Option<u64>,
    pub windows: u32,
    pub epsilon: f64,
    pub records_max: u32,
    /// Whether it reports ratings instead of accuracy.
    pub has_ratings: bool,
    /// Whether new releases enter by themselves. A series of ratings never follows releases.
    pub follows_releases: bool,
    /// The keys of the same names.
    pub metric: Option<String>,
    pub positive: Option<String>,
    pub threshold: Option<f64>,
    pub public_rows: Option<String>,
}

impl SeriesRequest {
    fn default_name(&self) -> String {
        let model = self.models.first().map_or("", String::as_str);
        let model = ExternalModel::parse(model).map_or_else(|| model.to_owned(), |model| model.name);
        let model = model
            .rsplit('/')
            .next()
            .and_then(|name| name.split('@').next())
            .unwrap_or_default();
        let letter = |c: char| {
            if c.is_ascii_alphanumeric() {
                c.to_ascii_lowercase()
            } else {
                '-'
            }
        };
        format!(
            "{}-in-use",
            model.chars().take(48).map(letter).collect::<String>()
        )
    }

    /// Its challenge file. The first window opens once a whole period's labels have had their time.
    #[must_use]
    pub fn file(&self) -> String {
        let field = [FIELD_SLICE.to_owned()];
        let slices = if self.slices.is_empty() {
            field.as_slice()
        } else {
            self.slices.as_slice()
        };
        let measure = if self.has_ratings {
            "User ratings"
        } else {
            self.metric
                .as_deref()
                .and_then(Definition::named)
                .map_or("Accuracy", |metric| metric.title)
        };
        let opens_in = self
            .period_seconds
            .saturating_add(self.label_delay_seconds.unwrap_or(0));
        // These JSON values are also TOML.
        let mut lines = vec![
            format!(
                "name = {}",
                json!(self.name.clone().unwrap_or_else(|| self.default_name()))
            ),
            format!("scenario = \"{measure} on production traffic.\""),
            format!("models = {}", json!(self.models)),
            format!("committee = {}", json!(self.committee)),
            format!("clean_slice = {}", json!(slices.first())),
            format!("epsilon = {:?}\ndelta = 1e-6", self.epsilon),
            format!("records_max = {}\nmin_batch = {REPORTS_MIN}", self.records_max),
            format!("window_seconds = {}", self.period_seconds.min(WINDOW_SECONDS_MAX)),
            format!("opens_in_seconds = {opens_in}"),
        ];
        lines.extend((!self.eligible.is_empty()).then(|| format!("eligible = {}", json!(self.eligible))));
        lines.extend(self.has_ratings.then(|| "metric = \"rating\"".to_owned()));
        for (key, value) in [
            ("metric", &self.metric),
            ("positive", &self.positive),
            ("public_rows", &self.public_rows),
        ] {
            lines.extend(value.as_ref().map(|value| format!("{key} = {}", json!(value))));
        }
        lines.extend(
            self.threshold
                .map(|threshold| format!("threshold = {threshold:?}")),
        );
        lines.push(format!(
            "\n[feedback]\nperiod_seconds = {}\nwindows = {}\nrate = 1.0",
            self.period_seconds, self.windows
        ));
        lines.extend(
            self.label_delay_seconds
                .map(|seconds| format!("label_delay = {seconds}")),
        );
        lines.extend(
            (self.follows_releases && !self.has_ratings).then(|| "follow_releases = true".to_owned()),
        );
        lines.extend(
            slices
                .iter()
                .map(|slice| format!("\n[[slice]]\nname = {}", json!(slice))),
        );
        lines.join("\n") + "\n"
    }
}

/// The forecast of a series that is not signed yet, with full reports. It needs no node. `None` for any other challenge.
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
    Ok(forecast(&task, spec.records_max, 0))
}

/// A series that this node could join.
#[derive(Debug, Clone, PartialEq)]
pub struct OpenSeries {
    pub name: String,
    pub forecast: Forecast,
    /// Whether it reports ratings, which need trusted mode.
    pub has_ratings: bool,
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
        .filter(|view| view.task.recurrence.is_some())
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
        if is_measured && found.len() < limit && enrolment(store, &view)?.is_none() {
            let forecast =
                forecast(task, statistics.records_max, now_ms).filter(|forecast| forecast.windows > 0);
            found.extend(forecast.map(|forecast| OpenSeries {
                name: task.name.clone(),
                forecast,
                has_ratings: task.reports_ratings(),
            }));
        }
    }
    Ok(found)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::specs::spec_file::SpecFile;

    fn names(names: &[&str]) -> Vec<String> {
        names.iter().map(|name| (*name).to_owned()).collect()
    }

    fn spec(models: &[&str], change: impl FnOnce(&mut SeriesRequest)) -> ChallengeSpec {
        let mut request = SeriesRequest {
            models: names(models),
            committee: names(&["a", "b"]),
            period_seconds: 604_800,
            windows: 52,
            epsilon: 2.0,
            records_max: 1_000,
            follows_releases: true,
            ..SeriesRequest::default()
        };
        change(&mut request);
        let spec = SpecFile::<ChallengeSpec>::read(request.file().as_bytes())
            .unwrap()
            .spec;
        assert_eq!(Draft(&spec).mistakes(), []);
        spec
    }

    #[test]
    fn a_requested_series_is_valid_and_shows_scores_in_all_its_windows() {
        let spec = spec(&["acme/triage@1.0.0", "rival"], |request| {
            (request.slices, request.label_delay_seconds) = (names(&["north", "south"]), Some(3_600));
        });
        assert_eq!(
            (spec.name.as_str(), spec.opens_in_seconds),
            ("triage-in-use", 608_400)
        );
        let forecast = planned(&spec).unwrap().unwrap();
        assert!(
            forecast.windows == 52 && forecast.half_width.is_some(),
            "{forecast:?}"
        );
    }

    #[test]
    fn a_series_of_ratings_follows_no_releases() {
        let spec = spec(&["ollama:qwen3:8b"], |request| request.has_ratings = true);
        assert_eq!(spec.name, "qwen3-8b-in-use");
        assert!(!spec.feedback.unwrap().follow_releases);
    }
}
