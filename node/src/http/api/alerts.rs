//! `feedback check`: a verdict on a model's traffic, from its alerts or from limits on one metric.

use fieldmark_api::alerts::{AlertSignal, CheckOutcome, CheckTraffic, CheckedMetric, TrafficCheck};
use fieldmark_api::traffic::TrafficEstimate;
use fieldmark_fl::drift::Calibration;
use fieldmark_fl::normal::upper_quantile;
use fieldmark_ledger::catalogue;
use fieldmark_node_core::served;
use fieldmark_node_core::served::alerts::{FALSE_ALARMS_PER_YEAR, History, IDLE_MS, Monitor};
use fieldmark_node_core::served::report::{Report, is_named};
use fieldmark_node_core::served::totals::HOUR_MS;
use fieldmark_pages::metrics;
use fieldmark_protocol::machine::Read;
use fieldmark_results::traffic::ServedModel;
use fieldmark_results::{CommandError, MetricInfo, MetricOptions, MetricValue, Warning};

use super::extract::{Json, JsonResult};
use crate::home::now_ms;
use crate::inference::drift;
use crate::services::failure::Failure;
use crate::services::handle::NodeHandle;
use crate::services::traffic::drift::DriftReader;
use crate::services::traffic::labelling::{self, Labels};
use crate::services::traffic::metrics::{LabelCounts, Requests};
use crate::services::traffic::{self, alerts};

const DAY_MS: u64 = 24 * HOUR_MS;
/// The default period of a metric.
const LAST_MS: u64 = 30 * DAY_MS;
/// The fewest labels or ratings for a verdict on a metric.
const RECORDS_MIN: u64 = 30;
const SATISFACTION: &str = AlertSignal::Satisfaction.name();

/// Tests a model's traffic for drops and drift now, and optionally one metric against limits. New alerts go to their subscriptions.
#[utoipa::path(post, path = "/served/check", responses((status = OK, body = TrafficCheck), Failure))]
pub(crate) async fn check_traffic(
    handle: NodeHandle,
    Json(ask): Json<CheckTraffic>,
) -> JsonResult<TrafficCheck> {
    validate(&ask)?;
    let stated = labelling::stated(ask.default_label.clone(), ask.label_wait_seconds)?;
    traffic::catch_up(&handle).await?;
    let (name, now) = (ask.model.clone(), now_ms());
    let (mut latest, others) = super::read(&handle, move |store| in_use(store, &name, now)).await?;
    let mut active = Vec::new();
    for model in others {
        active.extend(alerts::look(&handle, model).await?.active().cloned());
    }
    let mut monitor = alerts::look(&handle, latest.model.clone()).await?;
    super::read_with(&handle, move |node, store| {
        let ms = |seconds: u64| seconds.saturating_mul(1_000);
        let (end_ms, age_ms) = (latest.end_ms(), now.saturating_sub(latest.end_ms()));
        let is_stale = age_ms > ask.max_age_seconds.map_or(IDLE_MS, ms);
        let labels = Labels::new(store, &latest.model, stated.as_ref(), now)?;
        let is_saved = labels.labelling == Labels::saved(store, &latest.model, now)?.labelling;
        if !is_stale && (age_ms > IDLE_MS || !is_saved) {
            // The node does not monitor so old a log, or with these labels, so only the caller gets these alerts.
            latest.read_feedback(store, &labels.scope)?;
            latest.drift = DriftReader::new(store, now)?.of(&latest.model)?;
            (monitor.episodes).retain(|it| age_ms <= IDLE_MS && it.alert.signal != AlertSignal::Performance);
            monitor.look(&latest, end_ms);
        }
        active.extend(monitor.active().cloned());
        // Ratings do not wait.
        let until_ms = if ask.metric.as_deref() == Some(SATISFACTION) { now } else { labels.scope.span_ms().end.min(now) };
        let since_ms = end_ms.min(until_ms).saturating_sub(ask.last_seconds.map_or(LAST_MS, ms));
        let measured = ask.metric.as_ref().map(|_| measure(node, store, (&latest.model, &labels), &ask, since_ms)).transpose()?;
        let (outcome, message) = match (&measured, active.first()) {
            _ if is_stale => {
                let (days, hours) = (age_ms / DAY_MS, age_ms % DAY_MS / HOUR_MS);
                (CheckOutcome::StaleData, format!("the latest prediction is over {days}d {hours}h old; log newer ones, or raise --max-age"))
            }
            (Some(measured), _) => measured.verdict(&latest.model, &ask)?,
            (None, Some(alert)) => (CheckOutcome::Alert, alert.message.clone()),
            _ => without_alerts(&monitor),
        };
        let stored = served::sources::sample(store, &latest.model.id, since_ms..until_ms)?.warnings;
        let (outcome, message) = match stored.iter().find(|warning| warning.is_serious()) {
            Some(warning) if outcome == CheckOutcome::Ok => (CheckOutcome::InsufficientData, format!("{message}; this is not a pass, because {warning}")),
            _ => (outcome, message),
        };
        Ok(Json(TrafficCheck {
            warnings: measured.as_ref().map_or(stored, |measured| measured.warnings.clone()),
            model: latest.model.title(),
            outcome,
            message: [vec![message], labels.notes].concat().join("; "),
            latest_ms: end_ms.saturating_sub(HOUR_MS),
            alerts: active,
            monitored: monitor.monitored,
            metric: measured.map(|measured| measured.metric),
        }))
    })
    .await
}

/// The verdict on a model that has no active alert.
fn without_alerts(monitor: &Monitor) -> (CheckOutcome, String) {
    let why = if let Some(reason) = &monitor.unidentified {
        format!("performance is not monitored, because {reason}; `fieldmark feedback show` says what to do")
    } else if monitor
        .monitored
        .iter()
        .all(|signal| *signal == AlertSignal::Failures)
    {
        "drift alerts need 200 requests, and other alerts 8 days with labels or ratings; log earlier ones, or use --metric".to_owned()
    } else if !monitor
        .monitored
        .iter()
        .any(|signal| matches!(signal, AlertSignal::Performance | AlertSignal::Satisfaction))
    {
        let passed = "no significant drift; alerts for a drop need 8 days with labels or ratings";
        return (CheckOutcome::Ok, passed.to_owned());
    } else {
        return (CheckOutcome::Ok, "no significant drop or drift".to_owned());
    };
    (CheckOutcome::InsufficientData, why)
}

/// The name under which a model's traffic is stored. A release need not have any yet.
pub(super) async fn model_name(handle: &NodeHandle, reference: String) -> Result<String, Failure> {
    traffic::catch_up(handle).await?;
    super::read(handle, move |store| {
        let models = served::traffic::models(store)?;
        if let Some(model) = models.iter().find(|model| is_named(model, &reference)) {
            return Ok(model.name.clone());
        }
        match catalogue::resolve(store, &reference).map_err(Failure::from) {
            Err(failure) if failure.code == "not-found" => Err(no_traffic(&reference, &models)),
            release => Ok(super::models::known(store, &release?)?.release.name),
        }
    })
    .await
}

fn no_traffic(name: &str, models: &[ServedModel]) -> Failure {
    let others = Vec::from_iter(
        models
            .iter()
            .filter(|model| !is_named(model, name))
            .map(ServedModel::title),
    );
    Failure::not_found(traffic::dataset::no_traffic(
        name,
        others.iter().map(String::as_str),
    ))
}

fn validate(ask: &CheckTraffic) -> Result<(), CommandError> {
    Err(CommandError::usage(
        if ask.metric.is_some() != ask.min.or(ask.max).is_some() {
            "a metric and a limit require each other, as in --metric recall --min 0.6"
        } else if ask.min.zip(ask.max).is_some_and(|(min, max)| min > max) {
            "--min must not be above --max"
        } else if ask.metric.as_deref() == Some(SATISFACTION)
            && (ask.positive.is_some() || ask.threshold.is_some())
        {
            "--positive and --threshold do not apply to satisfaction"
        } else {
            return Ok(());
        },
    ))
}

/// The version of a model that has the latest prediction, and the others that were used within a day of it.
fn in_use(store: &dyn Read, name: &str, now: u64) -> Result<(History, Vec<ServedModel>), Failure> {
    let models = served::traffic::models(store)?;
    let named = models.iter().filter(|model| is_named(model, name));
    let mut versions = named
        .map(|model| History::read(store, model.clone(), now))
        .collect::<Result<Vec<_>, _>>()?;
    // Of two versions in the same hour, the one that started later is the successor.
    versions.sort_by_key(|version| (version.end_ms(), version.hours.first().map(|hour| hour.from_ms)));
    let latest = versions
        .pop()
        .filter(|latest| latest.end_ms() > 0)
        .ok_or_else(|| no_traffic(name, &models))?;
    versions.retain(|version| version.end_ms() + DAY_MS > latest.end_ms());
    Ok((
        latest,
        versions.into_iter().map(|version| version.model).collect(),
    ))
}

/// The requested metric.
struct Measured {
    info: MetricInfo,
    metric: CheckedMetric,
    /// The number of labels that it leaves out.
    unknown: u64,
    /// Why the labels do not identify it.
    unidentified: Option<String>,
    warnings: Vec<Warning>,
}

impl Measured {
    fn verdict(
        &self,
        model: &ServedModel,
        ask: &CheckTraffic,
    ) -> Result<(CheckOutcome, String), CommandError> {
        let judged = judge(&self.info, &self.metric, ask.min, ask.max)?;
        Ok(match &self.unidentified {
            Some(reason) => (
                CheckOutcome::InsufficientData,
                format!("{} cannot be measured, because {reason}", self.metric.label),
            ),
            None => qualify(judged, model, self.unknown, self.metric.records),
        })
    }
}

/// Computes the requested metric as `feedback show` does, over the predictions since a time.
fn measure(
    node: &NodeHandle,
    store: &dyn Read,
    (model, labels): (&ServedModel, &Labels),
    ask: &CheckTraffic,
    since_ms: u64,
) -> Result<Measured, Failure> {
    let (mut report, mut counts) = (Report::of(model), LabelCounts::new(model.clone()));
    labels.scope.each(store, &model.id, |kept| {
        // All labels choose the positive class, so that it does not change with the period.
        counts.add(&kept);
        if kept.at_ms >= since_ms {
            report.add(&kept);
        }
        Ok(())
    })?;
    let name = ask.metric.as_deref().unwrap_or_default();
    // The report has these two for any model.
    let is_plain = ask.positive.is_none() && ask.threshold.is_none();
    let is_counted = name == SATISFACTION || name == "accuracy" && is_plain && model.output.is_text();
    let options = MetricOptions {
        metric: (!is_counted).then(|| name.to_owned()),
        positive: ask.positive.clone(),
        threshold: ask.threshold,
        ..MetricOptions::default()
    };
    let signature = node.runners.signature(model.id).ok();
    let mut scorer = counts.plan(signature.as_deref(), &options, Default::default())?;
    let requests = Requests {
        model,
        labels,
        check: &labels.check(store, model, since_ms)?,
        report: &report,
        since_ms,
    };
    let assessment = scorer.assess(store, &requests, false)?;
    let scored = assessment.result.records;
    let calibration = drift::calibration(&Calibration::default(), None);
    let report = report.finish(model, calibration, Vec::new(), assessment);
    let ranking = report.scoring.as_ref().and_then(|scoring| scoring.ranking());
    let info = ranking.filter(|_| !is_counted).cloned().unwrap_or(MetricInfo {
        name: name.to_owned(),
        label: name.to_owned(),
        percentage: is_counted,
        ..MetricInfo::default()
    });
    let overall = &report.overall;
    let value = |TrafficEstimate { value, lo, hi }| MetricValue { value, lo, hi };
    let (records, estimate) = match name {
        SATISFACTION => (overall.rated, overall.satisfaction.map(value)),
        _ if is_counted => (
            overall.labelled.saturating_sub(report.unknown_labels),
            overall.accuracy.map(value),
        ),
        _ => (scored, overall.metrics.get(&info.name).copied()),
    };
    let unscored = overall.labelled.saturating_sub(scored + scorer.marked());
    let hidden = report.unidentified.filter(|it| it.metrics.contains(&info.name));
    Ok(Measured {
        metric: CheckedMetric {
            label: info.label.clone(),
            since_ms,
            records,
            estimate,
        },
        unknown: match name {
            SATISFACTION => 0,
            _ if is_counted => report.unknown_labels,
            _ => unscored,
        },
        unidentified: hidden.map(|hidden| hidden.reason),
        warnings: report.conclusion.warnings,
        info,
    })
}

/// Names the labels that a metric leaves out. They may be the very errors, so with more than 1% a check does not pass.
fn qualify(
    (outcome, message): (CheckOutcome, String),
    model: &ServedModel,
    unknown: u64,
    records: u64,
) -> (CheckOutcome, String) {
    if unknown == 0 {
        return (outcome, message);
    }
    let why = match model.kind {
        Some(_) => "could not be scored and were left out; `fieldmark feedback show` says why",
        None => "are not among the model's classes and were left out, so import them again with --label-map",
    };
    let is_doubtful = outcome == CheckOutcome::Ok && unknown * 100 > records;
    (
        if is_doubtful {
            CheckOutcome::InsufficientData
        } else {
            outcome
        },
        format!("{message}; {unknown} labels {why}"),
    )
}

fn judge(
    info: &MetricInfo,
    metric: &CheckedMetric,
    min: Option<f64>,
    max: Option<f64>,
) -> Result<(CheckOutcome, String), CommandError> {
    const FIX: &str = "add feedback, or choose a longer period with --last";
    let (label, records) = (&metric.label, metric.records);
    if info.percentage && !info.lower_is_better && min.into_iter().chain(max).any(|limit| limit > 1.0) {
        return Err(CommandError::usage(format!(
            "a limit of {label} must be at most 1; write 0.6 for 60%"
        )));
    }
    // A fraction of no records, such as recall without positives, has the whole range as its interval.
    let is_defined = |found: &MetricValue| {
        records >= RECORDS_MIN && !(info.percentage && found.value == 0.0 && found.hi > 0.999)
    };
    let Some(MetricValue { value, lo, hi }) = metric.estimate.filter(is_defined) else {
        let why = if records < RECORDS_MIN {
            format!("needs {RECORDS_MIN} records, found {records}")
        } else {
            format!("is undefined on these {records} records")
        };
        return Ok((CheckOutcome::InsufficientData, format!("{label} {why}; {FIX}")));
    };
    let (min, max) = (min.unwrap_or(f64::NEG_INFINITY), max.unwrap_or(f64::INFINITY));
    let found = format!("{label} is {}", metrics::estimate(info, metric.estimate.as_ref()));
    let miss = match value < min {
        true => format!("below the minimum of {min}"),
        false => format!("above the maximum of {max}"),
    };
    // A year of daily checks shares the false-alarm budget.
    let widening = upper_quantile(FALSE_ALARMS_PER_YEAR / 365.0) / upper_quantile(0.025);
    Ok(
        if value + widening * (hi - value) < min || value - widening * (value - lo) > max {
            (CheckOutcome::Alert, format!("{found}, significantly {miss}"))
        } else if !(min..=max).contains(&value) {
            (
                CheckOutcome::InsufficientData,
                format!("{found}, {miss} but not significantly for repeated checks; {FIX}"),
            )
        } else if !info.lower_is_better && hi - lo > 0.5 && (lo < min || hi > max) {
            // Many labels can still have only one or two positives.
            (
                CheckOutcome::InsufficientData,
                format!("{found}, which is too uncertain; {FIX}"),
            )
        } else {
            (CheckOutcome::Ok, found)
        },
    )
}
