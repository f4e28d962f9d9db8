//! What a company's stored traffic lets it expect of a series. It informs the owner's decision to join, and never a report.

use std::collections::{BTreeMap, BTreeSet};

use fieldmark_api::challenges::Mode;
use fieldmark_api::feedback::{Enrolment, Forecast};
use fieldmark_fl::selection::{Census, Key, assess};
use fieldmark_node_core::series::feedback::{self, Traffic};
use fieldmark_node_core::served::totals::{self, HOUR_MS};
use fieldmark_node_core::served::{self, Prediction, view};
use fieldmark_node_data::{LabelMap, ReadOptions};
use fieldmark_pipeline::binding::{Classes, Facts, Purpose, bind};
use fieldmark_protocol::machine::{Read, StoreError};
use fieldmark_protocol::task::{Task, TaskKind};
use fieldmark_protocol::{PersonId, RecordId, ServedId};
use fieldmark_results::traffic::{ServedModel, request_row};

use crate::home::now_ms;
use crate::private_eval::{LogSample, chat, log_problems};
use crate::services::handle::NodeHandle;

const LOG_AGAIN: &str = "some stored predictions are not in the request pool, and enter no window. Once you have joined, repeat `fieldmark \
    feedback log` and `fieldmark feedback import` for those that should; nothing is stored or counted twice";
const NEW_RELEASES: &str = "this series follows new releases. Once one enters, a request without inputs counts only if it is logged \
    for each release, as NAME@VERSION";

/// The stored requests to the models whose traffic a series takes.
#[derive(Debug, Default)]
pub(super) struct Stored {
    pub(super) persons: BTreeSet<PersonId>,
    pub(super) without_person: u64,
    requests: u64,
    in_slices: u64,
    /// The request that was logged first, if that was before the join.
    first_logged: Option<((Option<u64>, u64), ServedId)>,
    /// Whether no request pool has it, as after an upgrade.
    has_unpooled_logs: bool,
    logs: Vec<LogSample>,
    /// That of the model with the most feedback.
    traffic: Option<Traffic>,
    /// How that model's labels differ from a random sample.
    label_bias: Option<String>,
    /// That model's classes, and its labels as a report reads them.
    labels: Option<(Classes, BTreeMap<String, u64>)>,
}

/// What the owner should know before joining.
#[derive(Debug)]
pub(super) struct Outlook {
    pub(super) forecast: Option<Forecast>,
    pub(super) warnings: Vec<String>,
}

/// One model's requests in the slices of a series whose labels have had their time.
#[derive(Debug, Default)]
struct Due {
    requests: u64,
    with_feedback: u64,
    /// Those of the last period.
    recent: u64,
    latest: Option<Prediction>,
    model: String,
    classes: Vec<String>,
    census: Census,
    /// The requests with each label, also those that are not due yet.
    labels: BTreeMap<String, u64>,
}

impl Stored {
    pub(super) fn read(store: &dyn Read, task: &Task, enrolment: &Enrolment) -> Result<Self, StoreError> {
        let (mut stored, statistics) = (Self::default(), &task.statistics);
        let mut models = view::models(store)?;
        models.retain(|model| {
            enrolment.traffic.contains(&model.name) || statistics.releases.contains(&model.id)
        });
        let series = match task.kind() {
            TaskKind::Feedback(series) if !models.is_empty() => series,
            TaskKind::Challenge | TaskKind::Feedback(_) | TaskKind::Campaign(_) => return Ok(stored),
        };
        let until_ms = now_ms().saturating_sub(series.label_delay_ms);
        let from_ms = until_ms.saturating_sub(series.period_ms);
        let mut by_model = BTreeMap::from_iter(models.iter().map(|model| (model.id, Due::new(model))));
        let mut last_logged: BTreeMap<RecordId, Prediction> = BTreeMap::new();
        view::each(store, |kept| {
            let Some(due) = by_model.get_mut(&kept.release) else {
                return Ok(());
            };
            let is_in = statistics
                .slices
                .iter()
                .any(|slice| feedback::is_in(slice, kept.slice.as_deref()));
            stored.add(&kept, is_in, enrolment.since_ms);
            if kept.is_logged() {
                keep_latest(&mut last_logged, &kept);
            }
            if is_in {
                due.count_label(&kept);
            }
            if is_in && kept.at_ms < until_ms {
                due.count_class(&kept);
                due.requests += 1;
                due.recent += u64::from(kept.at_ms >= from_ms);
                due.with_feedback += u64::from(match task.reports_ratings() {
                    true => kept.rating.is_some(),
                    false => kept.label().is_some(),
                });
                due.latest = due
                    .latest
                    .take()
                    .filter(|latest| latest.at_ms > kept.at_ms)
                    .or(Some(kept));
            }
            Ok(())
        })?;
        for model in models {
            if let Some(prediction) = last_logged.remove(&model.id) {
                let input = served::traffic::input(store, &prediction)?.unwrap_or_default();
                stored.logs.push(LogSample {
                    model,
                    prediction,
                    input,
                });
            }
        }
        if let Some((_, id)) = stored.first_logged {
            stored.has_unpooled_logs = !served::request_pool::has(store, &request_row(&id), 0)?;
        }
        stored.logs.sort_by_key(|log| logged_order(&log.prediction));
        let busiest = by_model
            .into_values()
            .max_by_key(|due| (due.recent > 0, due.with_feedback, due.requests, due.labels.len()));
        stored.labels =
            (busiest.as_ref()).map(|due| (Classes::new(&due.model, &due.classes), due.labels.clone()));
        stored.label_bias = busiest.as_ref().and_then(Due::label_bias);
        stored.traffic = busiest.map_or(Ok(None), |due| due.traffic(store, (from_ms, until_ms)))?;
        Ok(stored)
    }

    fn add(&mut self, kept: &Prediction, is_in_slices: bool, joined_at_ms: u64) {
        self.requests += 1;
        self.in_slices += u64::from(is_in_slices);
        self.without_person += u64::from(kept.person.is_none());
        self.persons.extend(kept.person);
        let order = logged_order(kept);
        if order.0.is_some_and(|at_ms| at_ms < joined_at_ms)
            && self.first_logged.is_none_or(|(first, _)| order < first)
        {
            self.first_logged = Some((order, kept.request_id));
        }
    }

    /// The warnings of the binding of the stored labels.
    pub(super) fn label_warnings(&self, task: &Task, label_map: &BTreeMap<String, String>) -> Vec<String> {
        let extra = &task.statistics.extra;
        let Some((classes, labels)) = self.labels.clone().filter(|_| extra.counts_omissions()) else {
            return Vec::new();
        };
        let reading = ReadOptions {
            label_map: LabelMap::new(label_map.clone()),
            ..ReadOptions::default()
        };
        let purpose = Purpose::Task {
            extra,
            is_campaign: false,
            trains_network: false,
        };
        let binding = bind(&Facts {
            count: labels.values().sum(),
            labels,
            classes: vec![classes],
            ..Facts::unread(&reading, purpose)
        });
        binding.warnings.iter().map(ToString::to_string).collect()
    }

    pub(super) fn outlook(&self, node: &NodeHandle, task: &Task, mode: Mode) -> Outlook {
        let (extra, is_trusted) = (&task.statistics.extra, mode == Mode::Trusted);
        let needs_logs = extra.scores_logs() && !extra.external.is_empty();
        // These follow from single requests, so they must never refuse the join.
        let problems = log_problems(node, task, is_trusted, &self.logs).into_iter();
        let mut warnings =
            Vec::from_iter(problems.map(|problem| {
                format!("requests like your latest logged one count as unlabelled: {problem}")
            }));
        let forecast = self.traffic.and_then(|traffic| traffic.forecast(task, now_ms()));
        if self.logs.is_empty() && needs_logs {
            let names = Vec::from_iter(extra.external.iter().map(|model| model.name.as_str())).join(", ");
            warnings.push(format!("no predictions of {names} are logged yet, and a request counts only with them; see `fieldmark feedback log`"));
        } else if self.requests == 0 {
            warnings.push("no requests to the series' models are stored yet; report a labelled file with --dataset, record requests with `fieldmark serve MODEL --feedback` or `fieldmark feedback log`, or name the model that you serve with --model".to_owned());
            let needs_inputs = !(task.reports_ratings() || is_trusted && extra.scores_logs());
            let unless = if extra.scores_logs() {
                ", unless you join with --trust-models"
            } else {
                " in this series"
            };
            warnings.extend(
                needs_inputs.then(|| format!("logged requests count only with their inputs{unless}")),
            );
        } else if self.in_slices == 0 {
            let slices = task.statistics.slices.join(", ");
            warnings.push(format!("none of your stored requests is in a slice of the series ({slices}); send the header X-Fieldmark-Slice, or log them with --slice"));
        } else if let Some(own) = forecast.as_ref().filter(|own| own.half_width.is_none()) {
            warnings.push(format!(
                "your last period would have contributed about {} {}; with {} such reports a window shows \"too few \
                 records\", because it needs about {} in all",
                own.records, own.requests(), own.reports, own.records_needed
            ));
        }
        let follows = task.follows_releases();
        let lacks_inputs = !self.logs.is_empty() && self.logs.iter().all(|log| log.input.is_empty());
        warnings.extend((follows && lacks_inputs && extra.scores_logs()).then(|| NEW_RELEASES.to_owned()));
        let needs_random_labels = extra.default_label.is_none() && !task.reports_ratings();
        warnings.extend(self.label_bias.iter().filter(|_| needs_random_labels).map(|finding| {
            format!(
                "your stored labels are not a random sample: {finding}. The series' scores would be biased or hidden. Label requests \
                 at random, or, if a missing label means a known class, ask the operator for a series with --default-label"
            )
        }));
        warnings.extend(self.has_unpooled_logs.then(|| LOG_AGAIN.to_owned()));
        warnings.extend(
            chat::Mode::of(node, task, is_trusted)
                .warning()
                .filter(|_| !task.reports_ratings()),
        );
        Outlook { forecast, warnings }
    }
}

impl Due {
    fn new(model: &ServedModel) -> Self {
        Self {
            model: model.title(),
            classes: model.labels.clone(),
            census: Census::new(model.labels.len()),
            ..Self::default()
        }
    }

    /// Counts a class or its index. Any other label could be a record's text, and the warnings are stored for the approver.
    fn count_label(&mut self, kept: &Prediction) {
        let class = || {
            self.classes
                .iter()
                .find(|class| Some(class.as_str()) == kept.label())
                .cloned()
        };
        if let Some(label) = kept
            .label_index(&self.classes)
            .map(|index| index.to_string())
            .or_else(class)
        {
            *self.labels.entry(label).or_default() += 1;
        }
    }

    /// Counts a classifier's request by its predicted class and its label.
    fn count_class(&mut self, kept: &Prediction) {
        let index = |name: &str| self.classes.iter().position(|class| class == name);
        let Some(predicted) = index(&kept.answer).map(Key::Predicted) else {
            return;
        };
        let hour = kept.at_ms / HOUR_MS;
        self.census.add_predictions(hour, predicted, 1);
        if let Some(label) = kept.label() {
            for key in index(label).map(Key::Label).into_iter().chain([predicted]) {
                self.census.add_labelled(hour, key, 1);
            }
        }
    }

    fn label_bias(&self) -> Option<String> {
        Some(assess(&self.census.counts()).cause?.describe(&self.classes))
    }

    /// The traffic of the last period, or of all earlier times if that had none.
    fn traffic(
        mut self,
        store: &dyn Read,
        (from_ms, until_ms): (u64, u64),
    ) -> Result<Option<Traffic>, StoreError> {
        let Some(latest) = self.latest else {
            return Ok(None);
        };
        // Unlabelled requests are evicted first, so the stored ones overstate the label rate.
        for (hour_ms, hour) in totals::of_model(store, &latest.release)? {
            if hour_ms < until_ms && hour.evicted < hour.all.requests {
                self.requests += hour.evicted;
                self.recent += if hour_ms + HOUR_MS > from_ms {
                    hour.evicted
                } else {
                    0
                };
            }
        }
        Ok(Some(Traffic {
            requests: Some(if self.recent > 0 {
                self.recent
            } else {
                self.requests
            }),
            label_rate: Some(self.with_feedback as f64 / self.requests as f64),
            input_bytes: served::traffic::input(store, &latest)?.map(|input| input.len() as u64),
        }))
    }
}

/// When a prediction was logged, and when it was made.
fn logged_order(kept: &Prediction) -> (Option<u64>, u64) {
    (
        kept.origin.as_ref().and_then(|origin| origin.logged_at_ms),
        kept.at_ms,
    )
}

fn keep_latest(by_model: &mut BTreeMap<RecordId, Prediction>, kept: &Prediction) {
    if by_model
        .get(&kept.release)
        .is_none_or(|known| logged_order(known) < logged_order(kept))
    {
        by_model.insert(kept.release, kept.clone());
    }
}
