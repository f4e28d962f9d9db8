//! The local report on production traffic.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use axum::extract::State;
use fieldmark_api::feedback::{ReleaseTally, Served, Tally};
use fieldmark_api::traffic::{AskTraffic, TrafficReport};
use fieldmark_fl::drift::Calibration;
use fieldmark_node_core::served::report::{self, Report};
use fieldmark_node_core::served::traffic::Totals;
use fieldmark_node_core::served::{self, view};

use super::extract::{Json, Query};
use super::failure::Failure;
use crate::handle::NodeHandle;
use crate::{drift, traffic};

/// What is counted of one model.
#[derive(Default)]
struct Counted {
    name: String,
    is_wanted: bool,
    tally: Tally,
    calibration: Calibration,
    report: Report,
}

/// Reports the accuracy, satisfaction, label coverage and drift of the served models, over time and by slice.
#[utoipa::path(get, path = "/served/report", params(AskTraffic), responses((status = OK, body = TrafficReport), Failure))]
pub(super) async fn traffic_report(
    State(handle): State<NodeHandle>,
    Query(AskTraffic { model: wanted }): Query<AskTraffic>,
) -> Result<Json<TrafficReport>, Failure> {
    traffic::catch_up(&handle).await?;
    let (runners, keeping) = (
        std::sync::Arc::clone(&handle.runners),
        handle.home.config.serving.keeping(),
    );
    super::read(&handle, move |store| {
        let mut counted = BTreeMap::new();
        view::each(store, |kept| {
            let of_model = match counted.entry(kept.release) {
                Entry::Occupied(known) => known.into_mut(),
                Entry::Vacant(new) => {
                    let model = served::model(store, &kept.release)?;
                    let is_named =
                        |name: &str| model.as_ref().is_some_and(|model| report::is_named(model, name));
                    new.insert(Counted {
                        is_wanted: wanted.as_deref().is_none_or(is_named),
                        name: model
                            .as_ref()
                            .map_or_else(|| kept.release.short(), |model| model.title()),
                        report: model.as_ref().map(Report::of).unwrap_or_default(),
                        ..Counted::default()
                    })
                }
            };
            if of_model.is_wanted {
                view::count(&mut of_model.tally, &kept);
                drift::add_to_calibration(&mut of_model.calibration, &kept);
                of_model.report.add(&kept);
            }
            Ok(())
        })?;
        if let Some(wanted) = wanted.filter(|_| !counted.values().any(|model| model.is_wanted)) {
            let known = counted.values().map(|model| model.name.as_str());
            return Err(Failure::not_found(traffic::dataset::no_traffic(&wanted, known)));
        }
        let (mut tallies, mut models) = (Vec::new(), Vec::new());
        for (release, of_model) in counted.into_iter().filter(|(_, model)| model.is_wanted) {
            let reference = runners
                .release(release)
                .ok()
                .and_then(|of| runners.reference(&of));
            let calibration = drift::calibration(&of_model.calibration, reference.as_ref());
            models.push(
                of_model
                    .report
                    .finish(release, of_model.name.clone(), calibration.clone()),
            );
            tallies.push(ReleaseTally {
                release,
                name: of_model.name,
                tally: of_model.tally,
                calibration,
            });
        }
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
