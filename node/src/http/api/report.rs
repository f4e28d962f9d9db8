//! The local report on production traffic.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use fieldmark_api::feedback::{ReleaseTally, Served, Tally};
use fieldmark_api::traffic::{AskTraffic, ModelTraffic, TrafficReport};
use fieldmark_fl::drift::Calibration;
use fieldmark_node_core::served::alerts::Monitor;
use fieldmark_node_core::served::report::{self, Report};
use fieldmark_node_core::served::totals::{self, Totals};
use fieldmark_node_core::served::traffic::Usage;
use fieldmark_node_core::served::{self, Prediction, view};
use fieldmark_prediction::Settings;
use fieldmark_protocol::RecordId;
use fieldmark_protocol::machine::{Read, StoreError};
use fieldmark_results::{CommandError, MetricOptions};

use super::extract::{Json, JsonResult, Query};
use crate::inference::drift;
use crate::services::failure::Failure;
use crate::services::handle::NodeHandle;
use crate::services::traffic;
use crate::services::traffic::metrics::{LabelCounts, TrafficMetrics};

/// Up to this many requests, all are read, which gives periods of less than an hour and the number of all persons.
const SCANNED_MAX: u64 = 100_000;

/// The totals of each model.
type Hours = BTreeMap<RecordId, Vec<(u64, Totals)>>;

/// What is counted of one model.
#[derive(Default)]
struct Counted {
    name: String,
    is_wanted: bool,
    has_totals: bool,
    tally: Tally,
    calibration: Calibration,
    report: Report,
    labels: Option<LabelCounts>,
}

/// Reports the accuracy, satisfaction, label coverage and drift of the served models, over time and by slice.
#[utoipa::path(get, path = "/served/report", params(AskTraffic), responses((status = OK, body = TrafficReport), Failure))]
pub(crate) async fn traffic_report(
    handle: NodeHandle,
    Query(ask): Query<AskTraffic>,
) -> JsonResult<TrafficReport> {
    let options = MetricOptions {
        metric: ask.metric,
        positive: ask.positive,
        threshold: ask.threshold,
        ..MetricOptions::default()
    };
    let settings = Settings {
        types: ask
            .types
            .iter()
            .flat_map(|types| types.split(','))
            .map(|name| name.trim().to_owned())
            .collect(),
        normaliser: ask.normaliser,
        ..Settings::default()
    };
    fieldmark_eval::ranking_metric(&options)?;
    traffic::catch_up(&handle).await?;
    super::read_with(&handle, move |node, store| {
        let (runners, keeping) = (&node.runners, node.home.config.serving.keeping());
        let hours = hours(store)?;
        let counted = count(store, ask.model.as_deref(), &hours)?;
        let hours = Vec::from_iter(hours.values().flatten().map(|(_, hour)| hour));
        let mut plans = Vec::new();
        let (mut tallies, mut models) = (Vec::new(), Vec::new());
        for (release, of_model) in counted.into_iter().filter(|(_, model)| model.is_wanted) {
            let tally = of_model.tally(node, release);
            let mut model = of_model
                .report
                .finish(release, of_model.name, tally.calibration.clone());
            model.alerts.extend(
                Monitor::read(store, &release)?
                    .iter()
                    .flat_map(Monitor::active)
                    .cloned(),
            );
            let signature = runners.signature(release).ok();
            plans.push(of_model.labels.map_or(Ok(None), |labels| {
                labels.plan(signature.as_deref(), &model, &options, settings.clone())
            }));
            models.push(model);
            tallies.push(tally);
        }
        add_metrics(store, &mut models, plans, ask.curves == Some(true))?;
        models.sort_by(|one, other| one.name.cmp(&other.name));
        Ok(Json(TrafficReport {
            served: Served {
                waiting: Vec::new(),
                tallies,
            },
            models,
            storage: report::storage(&Usage::read(store)?, &keeping, &hours),
        }))
    })
    .await
}

/// The label counts and the calibration of every model.
pub(super) fn tallies(node: &NodeHandle, store: &dyn Read) -> Result<Vec<ReleaseTally>, Failure> {
    let counted = count(store, None, &hours(store)?)?;
    Ok(counted
        .iter()
        .map(|(release, model)| model.tally(node, *release))
        .collect())
}

fn hours(store: &dyn Read) -> Result<Hours, StoreError> {
    let models = served::traffic::models(store)?.into_iter();
    models
        .map(|model| Ok((model.id, totals::of_model(store, &model.id)?)))
        .collect()
}

/// The first pass: over every request while there are few, and otherwise over the totals and the requests with feedback.
fn count(
    store: &dyn Read,
    wanted: Option<&str>,
    hours: &Hours,
) -> Result<BTreeMap<RecordId, Counted>, Failure> {
    let (is_small, mut counted) = (Usage::read(store)?.count <= SCANNED_MAX, BTreeMap::new());
    for (id, hours) in hours.iter().filter(|(_, hours)| !hours.is_empty()) {
        let mut of_model = Counted::new(store, id, wanted)?;
        if of_model.is_wanted && (!is_small || hours.iter().any(|(_, hour)| hour.evicted > 0)) {
            of_model.add_totals(store, id, hours)?;
        }
        counted.insert(*id, of_model);
    }
    let add = |kept: Prediction| {
        let of_model = match counted.entry(kept.release) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(new) => new.insert(Counted::new(store, &kept.release, wanted)?),
        };
        if of_model.is_wanted && !(of_model.has_totals && kept.origin.is_some()) {
            of_model.report.add(&kept);
            of_model.add_label(&kept);
        }
        Ok(())
    };
    match is_small {
        true => view::each(store, add)?,
        false => view::each_outside_totals(store, add)?,
    }
    if let Some(wanted) = wanted.filter(|_| !counted.values().any(|model| model.is_wanted)) {
        let known = counted.values().map(|model| model.name.as_str());
        return Err(Failure::not_found(traffic::dataset::no_traffic(wanted, known)));
    }
    Ok(counted)
}

impl Counted {
    fn new(store: &dyn Read, id: &RecordId, wanted: Option<&str>) -> Result<Self, StoreError> {
        let model = served::model(store, id)?;
        let is_named = |name: &str| model.as_ref().is_some_and(|model| report::is_named(model, name));
        Ok(Self {
            is_wanted: wanted.is_none_or(is_named),
            name: model.as_ref().map_or_else(|| id.short(), |model| model.title()),
            report: model.as_ref().map(Report::of).unwrap_or_default(),
            labels: model.map(LabelCounts::new),
            ..Self::default()
        })
    }

    fn tally(&self, node: &NodeHandle, release: RecordId) -> ReleaseTally {
        let reference = (node.runners.release(release).ok()).and_then(|of| node.runners.reference(&of));
        ReleaseTally {
            release,
            name: self.name.clone(),
            tally: self.tally,
            calibration: drift::calibration(&self.calibration, reference.as_ref()),
        }
    }

    fn add_label(&mut self, kept: &Prediction) {
        view::count(&mut self.tally, kept);
        let classes = self.labels.as_ref().map(|labels| labels.model.labels.as_slice());
        drift::add_to_calibration(&mut self.calibration, kept, classes.unwrap_or_default());
        self.labels.iter_mut().for_each(|labels| labels.add(kept));
    }

    fn add_totals(
        &mut self,
        store: &dyn Read,
        id: &RecordId,
        hours: &[(u64, Totals)],
    ) -> Result<(), StoreError> {
        let (mut served, mut counted) = (0, 0);
        for (from_ms, hour) in hours {
            self.report.add_totals(*from_ms, hour);
            served += hour.all.requests.saturating_sub(hour.evicted);
            counted += hour.counted;
        }
        view::each_with_feedback(store, id, |kept| {
            if kept.origin.is_some() {
                self.report.add_feedback(&kept);
                self.add_label(&kept);
            }
            Ok(())
        })?;
        let unlabelled = counted.saturating_sub(self.tally.labelled);
        (self.tally, self.has_totals) = (
            Tally {
                served,
                counted,
                unlabelled,
                ..self.tally
            },
            true,
        );
        Ok(())
    }
}

/// The second pass. Options that apply to only some of the models leave a note on the others.
fn add_metrics(
    store: &dyn Read,
    models: &mut [ModelTraffic],
    plans: Vec<Result<Option<TrafficMetrics>, CommandError>>,
    wants_curves: bool,
) -> Result<(), Failure> {
    let applies = plans.iter().any(Result::is_ok);
    for (model, plan) in models.iter_mut().zip(plans) {
        match plan {
            Ok(None) => {}
            Ok(Some(mut metrics)) => {
                view::each_with_feedback(store, &model.release, |kept| metrics.add(store, &kept, model))?;
                metrics.finish(model, wants_curves);
            }
            Err(error) if applies => model.notes.push(error.message),
            Err(error) => return Err(error.into()),
        }
    }
    Ok(())
}
