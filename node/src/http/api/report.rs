//! The local report on production traffic.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use fieldmark_api::feedback::{ReleaseTally, Served, Tally};
use fieldmark_api::traffic::{AskTraffic, ModelTraffic, TrafficReport};
use fieldmark_fl::drift::Calibration;
use fieldmark_node_core::served::report::{self, Report};
use fieldmark_node_core::served::traffic::Totals;
use fieldmark_node_core::served::{self, view};
use fieldmark_protocol::RecordId;
use fieldmark_protocol::machine::Read;
use fieldmark_results::{CommandError, MetricOptions};

use super::extract::{Json, JsonResult, Query};
use crate::inference::drift;
use crate::services::failure::Failure;
use crate::services::handle::NodeHandle;
use crate::services::traffic;
use crate::services::traffic::metrics::{LabelCounts, TrafficMetrics};

/// What is counted of one model.
#[derive(Default)]
struct Counted {
    name: String,
    is_wanted: bool,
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
    };
    fieldmark_eval::ranking_metric(&options)?;
    traffic::catch_up(&handle).await?;
    super::read_with(&handle, move |node, store| {
        let (runners, keeping) = (&node.runners, node.home.config.serving.keeping());
        let counted = count(store, ask.model.as_deref())?;
        let mut plans = Vec::new();
        let (mut tallies, mut models) = (Vec::new(), Vec::new());
        for (release, of_model) in counted.into_iter().filter(|(_, model)| model.is_wanted) {
            let reference = runners
                .release(release)
                .ok()
                .and_then(|of| runners.reference(&of));
            let calibration = drift::calibration(&of_model.calibration, reference.as_ref());
            let model = of_model
                .report
                .finish(release, of_model.name.clone(), calibration.clone());
            let signature = runners.signature(release).ok();
            plans.push(of_model.labels.map_or(Ok(None), |labels| {
                labels.plan(signature.as_deref(), &model, &options)
            }));
            models.push(model);
            tallies.push(ReleaseTally {
                release,
                name: of_model.name,
                tally: of_model.tally,
                calibration,
            });
        }
        add_metrics(store, &mut models, plans, ask.curves == Some(true))?;
        models.sort_by(|one, other| one.name.cmp(&other.name));
        Ok(Json(TrafficReport {
            served: Served {
                waiting: Vec::new(),
                tallies,
            },
            models,
            storage: report::storage(&Totals::read(store)?, &keeping),
        }))
    })
    .await
}

/// The first pass over the stored requests.
fn count(store: &dyn Read, wanted: Option<&str>) -> Result<BTreeMap<RecordId, Counted>, Failure> {
    let mut counted = BTreeMap::new();
    view::each(store, |kept| {
        let of_model = match counted.entry(kept.release) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(new) => {
                let model = served::model(store, &kept.release)?;
                let is_named = |name: &str| model.as_ref().is_some_and(|model| report::is_named(model, name));
                new.insert(Counted {
                    is_wanted: wanted.is_none_or(is_named),
                    name: model
                        .as_ref()
                        .map_or_else(|| kept.release.short(), |model| model.title()),
                    report: model.as_ref().map(Report::of).unwrap_or_default(),
                    labels: model.clone().map(LabelCounts::new),
                    ..Counted::default()
                })
            }
        };
        if of_model.is_wanted {
            view::count(&mut of_model.tally, &kept);
            let classes = of_model
                .labels
                .as_ref()
                .map(|labels| labels.model.labels.as_slice());
            drift::add_to_calibration(&mut of_model.calibration, &kept, classes.unwrap_or_default());
            of_model.report.add(&kept);
            if let Some(labels) = &mut of_model.labels {
                labels.add(&kept);
            }
        }
        Ok(())
    })?;
    if let Some(wanted) = wanted.filter(|_| !counted.values().any(|model| model.is_wanted)) {
        let known = counted.values().map(|model| model.name.as_str());
        return Err(Failure::not_found(traffic::dataset::no_traffic(wanted, known)));
    }
    Ok(counted)
}

/// The second pass. Options that apply to only some of the models leave a note on the others.
fn add_metrics(
    store: &dyn Read,
    models: &mut [ModelTraffic],
    plans: Vec<Result<Option<TrafficMetrics>, CommandError>>,
    wants_curves: bool,
) -> Result<(), Failure> {
    let applies = plans.iter().any(Result::is_ok);
    let mut measured: BTreeMap<RecordId, (TrafficMetrics, &mut ModelTraffic)> = BTreeMap::new();
    for (model, plan) in models.iter_mut().zip(plans) {
        match plan {
            Ok(metrics) => measured.extend(metrics.map(|metrics| (model.release, (metrics, model)))),
            Err(error) if applies => model.notes.push(error.message),
            Err(error) => return Err(error.into()),
        }
    }
    if !measured.is_empty() {
        view::each(store, |kept| {
            if let Some((metrics, model)) = measured.get_mut(&kept.release) {
                metrics.add(&kept, model);
            }
            Ok(())
        })?;
    }
    for (metrics, model) in measured.into_values() {
        metrics.finish(model, wants_curves);
    }
    Ok(())
}
