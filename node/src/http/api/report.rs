//! The local report on production traffic.

use std::collections::BTreeMap;

use fieldmark_api::feedback::{ReleaseTally, Served, Tally};
use fieldmark_api::traffic::{AskTraffic, ModelDrift, ModelTraffic, SaveLabelling, TrafficReport};
use fieldmark_fl::drift::Calibration;
use fieldmark_fl::registry::ECE;
use fieldmark_node_core::io::ServedCommand;
use fieldmark_node_core::served::alerts::Monitor;
use fieldmark_node_core::served::report::{self, Report};
use fieldmark_node_core::served::selection::CheckedLabels;
use fieldmark_node_core::served::totals::{self, Totals};
use fieldmark_node_core::served::traffic::Usage;
use fieldmark_node_core::served::{self, Prediction, view};
use fieldmark_prediction::Settings;
use fieldmark_protocol::RecordId;
use fieldmark_protocol::machine::{Read, StoreError};
use fieldmark_results::MetricOptions;
use fieldmark_results::traffic::{ServedModel, ServedOutput};

use super::extract::{Json, JsonResult, Query};
use crate::home::now_ms;
use crate::inference::drift;
use crate::services::failure::Failure;
use crate::services::handle::NodeHandle;
use crate::services::traffic;
use crate::services::traffic::drift::DriftReader;
use crate::services::traffic::labelling::{self, Labels};
use crate::services::traffic::metrics::{LabelCounts, Requests, Scorer};

/// Up to this many requests, all are read, which gives periods of less than an hour and the number of all persons.
const SCANNED_MAX: u64 = 100_000;

/// The totals of each model.
type Hours = BTreeMap<RecordId, Vec<(u64, Totals)>>;

/// What is counted of one model.
struct Counted {
    name: String,
    is_wanted: bool,
    has_totals: bool,
    has_requests: bool,
    tally: Tally,
    /// Whether the labels identify it.
    has_calibration: bool,
    calibration: Calibration,
    report: Report,
    counts: LabelCounts,
    labels: Labels,
    check: CheckedLabels,
}

/// Decides which labels of a model count.
type LabelsOf<'a> = &'a dyn Fn(&ServedModel) -> Result<Labels, Failure>;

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
    let stated = labelling::stated(ask.default_label, ask.label_wait_seconds)?;
    traffic::catch_up(&handle).await?;
    super::read_with(&handle, move |node, store| {
        let (runners, keeping) = (&node.runners, node.home.config.serving.keeping());
        let hours = hours(store)?;
        let labels_of = |model: &ServedModel| Labels::new(store, model, stated.as_ref(), now_ms());
        let mut counted = count(store, ask.model.as_deref(), &hours, &labels_of)?;
        counted.retain(|_, model| model.is_wanted);
        let hours = Vec::from_iter(hours.values().flatten().map(|(_, hour)| hour));
        let plans = Vec::from_iter(counted.iter().map(|(release, model)| {
            let signature = runners.signature(*release).ok();
            model
                .counts
                .plan(signature.as_deref(), &options, settings.clone())
        }));
        // Options that apply to only some of the models leave a note on the others.
        let applies = plans.iter().any(Result::is_ok);
        let (mut tallies, mut models) = (Vec::new(), Vec::new());
        let reader = DriftReader::new(store, now_ms())?;
        for ((release, mut of_model), plan) in counted.into_iter().zip(plans) {
            let mut scorer = match plan {
                Err(error) if applies => {
                    of_model.check.sample.notes.push(error.message);
                    Scorer::default()
                }
                plan => plan?,
            };
            let assessment = scorer.assess(store, &of_model.requests(), ask.curves == Some(true))?;
            let tally = of_model.tally(node, release);
            let monitor = Monitor::read(store, &release)?;
            let alerts = monitor.iter().flat_map(Monitor::active).cloned().collect();
            let Counted { report, counts, .. } = of_model;
            let found = reader.of(&counts.model)?;
            models.push(ModelTraffic {
                prediction_drift: found.prediction_drift,
                input_drift: found.input_drift,
                ..report.finish(&counts.model, tally.calibration.clone(), alerts, assessment)
            });
            tallies.push(tally);
        }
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

/// Lists the drift of each model version that had requests in the last 7 days, as the report has it.
#[utoipa::path(get, path = "/served/drift", responses((status = OK, body = Vec<ModelDrift>), Failure))]
pub(crate) async fn traffic_drift(handle: NodeHandle) -> JsonResult<Vec<ModelDrift>> {
    traffic::catch_up(&handle).await?;
    super::read(&handle, |store| {
        Ok(Json(DriftReader::new(store, now_ms())?.in_use()?))
    })
    .await
}

/// Saves or removes the label wait and the default label of all versions of a model. Reports, checks and alerts then use them.
#[utoipa::path(post, path = "/served/labelling", responses((status = OK, body = SaveLabelling), Failure))]
pub(crate) async fn save_labelling(
    handle: NodeHandle,
    Json(ask): Json<SaveLabelling>,
) -> JsonResult<SaveLabelling> {
    traffic::catch_up(&handle).await?;
    let saved = super::read(&handle, move |store| {
        let known = view::models(store)?;
        let named = Vec::from_iter(known.iter().filter(|model| report::is_named(model, &ask.model)));
        let Some(first) = named.first() else {
            let known = known.iter().map(|model| model.name.as_str());
            return Err(Failure::not_found(traffic::dataset::no_traffic(
                &ask.model, known,
            )));
        };
        if let Some(stated) = &ask.labelling {
            named
                .iter()
                .try_for_each(|model| labelling::default_class(model, stated).map(drop))?;
        }
        Ok(SaveLabelling {
            model: first.name.clone(),
            labelling: ask.labelling,
        })
    })
    .await?;
    handle
        .command(ServedCommand::SaveLabelling(
            saved.model.clone(),
            saved.labelling.clone(),
        ))
        .await?;
    Ok(Json(saved))
}

/// The label counts and the calibration of every model.
pub(super) fn tallies(node: &NodeHandle, store: &dyn Read) -> Result<Vec<ReleaseTally>, Failure> {
    // The labelling page asks often, and a default label would make it read all traffic.
    let counted = count(store, None, &hours(store)?, &|_| Ok(Labels::default()))?;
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
    labels_of: LabelsOf<'_>,
) -> Result<BTreeMap<RecordId, Counted>, Failure> {
    let (is_small, mut counted) = (Usage::read(store)?.count <= SCANNED_MAX, BTreeMap::new());
    for model in view::models(store)? {
        let hours = hours.get(&model.id).map_or(&[][..], Vec::as_slice);
        let (id, is_wanted) = (model.id, wanted.is_none_or(|name| report::is_named(&model, name)));
        let mut of_model = Counted::new(model, is_wanted);
        if is_wanted {
            of_model.labels = labels_of(&of_model.counts.model)?;
            of_model.check = of_model.labels.check(store, &of_model.counts.model, 0)?;
            of_model.has_calibration = of_model.check.identifies(&ECE);
        }
        if is_wanted && !hours.is_empty() && (!is_small || hours.iter().any(|(_, hour)| hour.evicted > 0)) {
            of_model.add_totals(store, &id, hours)?;
        }
        counted.insert(id, of_model);
    }
    let add = |kept: Prediction| {
        let of_model = counted.entry(kept.release).or_insert_with(|| {
            let id = kept.release;
            let unknown = ServedModel::described(&id.short(), "", Vec::new(), ServedOutput::Other, None);
            Counted::new(ServedModel { id, ..unknown }, wanted.is_none())
        });
        of_model.has_requests = true;
        if of_model.is_wanted && !(of_model.has_totals && kept.origin.is_some()) {
            let kept = of_model.add_label(kept);
            of_model.report.add(&kept);
        }
        Ok(())
    };
    match is_small {
        true => view::each(store, add)?,
        false => view::each_outside_totals(store, add)?,
    }
    // A model whose requests were all erased has no report.
    let has_hours = |id: &RecordId| hours.get(id).is_some_and(|hours| !hours.is_empty());
    counted.retain(|id, model| has_hours(id) || model.has_requests);
    if let Some(wanted) = wanted.filter(|_| !counted.values().any(|model| model.is_wanted)) {
        let known = counted.values().map(|model| model.name.as_str());
        return Err(Failure::not_found(traffic::dataset::no_traffic(wanted, known)));
    }
    Ok(counted)
}

impl Counted {
    fn new(model: ServedModel, is_wanted: bool) -> Self {
        Self {
            name: model.title(),
            is_wanted,
            has_totals: false,
            has_requests: false,
            tally: Tally::default(),
            has_calibration: false,
            calibration: Calibration::default(),
            report: Report::of(&model),
            counts: LabelCounts::new(model),
            labels: Labels::default(),
            check: CheckedLabels::default(),
        }
    }

    fn requests(&self) -> Requests<'_> {
        Requests {
            model: &self.counts.model,
            labels: &self.labels,
            check: &self.check,
            report: &self.report,
            since_ms: 0,
        }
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

    /// Counts a stored prediction, and returns it with the label that counts.
    fn add_label(&mut self, stored: Prediction) -> Prediction {
        view::count(&mut self.tally, &stored);
        let kept = self.labels.scope.apply(stored);
        if self.has_calibration {
            drift::add_to_calibration(&mut self.calibration, &kept, &self.counts.model.labels);
        }
        self.counts.add(&kept);
        kept
    }

    fn add_totals(
        &mut self,
        store: &dyn Read,
        id: &RecordId,
        hours: &[(u64, Totals)],
    ) -> Result<(), StoreError> {
        let (mut served, mut counted) = (0, 0);
        let scope = self.labels.scope.clone();
        for (from_ms, hour) in hours {
            match scope.span_ms().contains(from_ms) {
                true => self.report.add_totals(*from_ms, hour),
                false => self.report.add_totals(*from_ms, &hour.without_past_labels()),
            }
            served += hour.all.requests.saturating_sub(hour.evicted);
            counted += hour.counted;
        }
        scope.each_stored(store, id, |kept| {
            if kept.origin.is_some() {
                let kept = self.add_label(kept);
                self.report.add_feedback(&kept);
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
