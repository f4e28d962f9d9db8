//! The local report on production traffic, as a self-contained file without scripts.

use fieldmark_api::alerts::AlertSignal;
use fieldmark_api::traffic::{
    ModelTraffic, TrafficDrift, TrafficDrop, TrafficEstimate, TrafficReport, TrafficScores,
};
use fieldmark_node_core::views::board::Fixed;
use fieldmark_results::{Conclusion, MetricInfo, MetricSummary};
use maud::{Html, html};

use crate::layout::{Document, PageHost};
use crate::leaderboard::Scale;
use crate::{metrics, text};

/// Height of a plot in pixels, and its margin above and below.
const HEIGHT: f64 = 128.0;
const MARGIN: f64 = 10.0;
/// Height of the time axis below it.
const AXIS: f64 = 12.0;
/// The most intervals between the ticks of that axis.
const INTERVALS_MAX: u64 = 3;
/// The least distance from a point to the ends of the vertical axis, unless it ends at 0 or 1.
const PADDING: f64 = 0.05;
const DAY_SECONDS: u64 = 86_400;

/// What satisfaction means.
pub const SATISFACTION_NOTE: &str = "Satisfaction is the mean rating, rescaled to 0–100%: a thumbs-down or 1 star is 0%, and a thumbs-up or the top of the scale is 100%.";

/// The name of a series of points, and where a period has its value.
type Metric = (&'static str, fn(&TrafficScores) -> Option<TrafficEstimate>);

const METRICS: [Metric; 3] = [
    ("Accuracy", |scores| scores.accuracy),
    ("Satisfaction", |scores| scores.satisfaction),
    ("Label coverage", |scores| {
        Some(TrafficEstimate {
            value: scores.coverage,
            lo: scores.coverage,
            hi: scores.coverage,
        })
    }),
];

/// The start of a period in UTC: its date, and its time if periods are shorter than a day.
#[must_use]
pub fn period_start(from_ms: u64, period_seconds: u64) -> String {
    let (date, clock) = text::utc(from_ms);
    if period_seconds < DAY_SECONDS {
        format!("{date} {clock}")
    } else {
        date
    }
}

/// `80.0% [71.1%, 86.7%]`, or a dash.
#[must_use]
pub fn estimate_text(estimate: Option<TrafficEstimate>) -> String {
    estimate.map_or_else(
        || "–".to_owned(),
        |TrafficEstimate { value, lo, hi }| {
            format!(
                "{} [{}, {}]",
                text::percent(value),
                text::percent(lo),
                text::percent(hi)
            )
        },
    )
}

/// The requested metric and those that are shown unasked, with their settings, each with its heading.
#[must_use]
pub fn traffic_metrics(model: &ModelTraffic) -> Vec<(&str, String)> {
    let Some(scoring) = &model.scoring else {
        return Vec::new();
    };
    let mut fields = Vec::new();
    // Labels that do not identify accuracy leave only the metrics of one predicted class.
    let is_selected = model.unidentified.is_some() && model.overall.accuracy.is_none();
    let remains = |name: &String| is_selected && model.overall.metrics.contains_key(name);
    for metric in scoring
        .metrics
        .iter()
        .filter(|metric| metric.shown || remains(&metric.name) || scoring.ranking() == Some(*metric))
    {
        let found = model.overall.metrics.get(&metric.name);
        // As in scikit-learn, 0/0 is reported as 0. Its interval is nearly the whole range.
        let is_undefined =
            metric.name == "precision" && found.is_some_and(|found| found.value <= 0.0 && found.hi > 0.9999);
        let is_hidden = (model.unidentified.iter()).any(|hidden| hidden.metrics.contains(&metric.name));
        let shown = if is_hidden {
            "not identified".to_owned()
        } else if is_undefined {
            "undefined: too few positive predictions".to_owned()
        } else {
            metrics::estimate(metric, found)
        };
        fields.push((metric.label.as_str(), shown));
    }
    if !fields.is_empty() {
        fields.splice(0..0, metrics::settings(scoring));
    }
    if scoring.imbalanced {
        fields.insert(
            0,
            ("labels", "imbalanced, so accuracy alone is misleading".to_owned()),
        );
    }
    fields
}

/// The number of persons, and the scores in which each has the same weight.
fn person_findings(model: &ModelTraffic) -> Vec<(&'static str, String)> {
    let Some(persons) = &model.persons else {
        return Vec::new();
    };
    let mut count = format!(
        "{}; confidence intervals and drift tests treat a person's requests as dependent",
        text::count(persons.count)
    );
    if persons.requests_without_person > 0 {
        count += &format!(
            "; requests without a person: {}",
            text::count(persons.requests_without_person)
        );
    }
    let means = [
        ("accuracy", persons.accuracy),
        ("satisfaction", persons.satisfaction),
    ];
    let means = means.into_iter().filter(|(_, mean)| mean.is_some());
    let means = means.map(|(name, mean)| ("mean over persons", format!("{name} {}", estimate_text(mean))));
    let requested = model
        .scoring
        .as_ref()
        .and_then(MetricSummary::ranking)
        .zip(persons.metric);
    let requested = requested.map(|(metric, value)| {
        (
            "one request per person",
            format!("{} {}", metric.name, metrics::estimate(metric, Some(&value))),
        )
    });
    Vec::from_iter([("persons", count)].into_iter().chain(means).chain(requested))
}

/// What there is to say about a model beside its scores, each with its heading.
#[must_use]
pub fn traffic_findings(model: &ModelTraffic) -> Vec<(&'static str, String)> {
    let (calibration, failed) = (&model.calibration, model.overall.failed);
    let verdict = if calibration.drifted {
        "accuracy differs significantly from confidence (or from the vendor's reference, if any)"
    } else {
        "no significant deviation"
    };
    let dropped = |what: &str, drop: Option<TrafficDrop>| {
        let drop = drop?;
        Some(format!(
            "{what} fell from {} to {} since {} UTC",
            estimate_text(Some(drop.earlier)),
            estimate_text(Some(drop.latest)),
            period_start(drop.since_ms, model.period_seconds)
        ))
    };
    let counted = |count: u64, what: &str| (count > 0).then(|| format!("{} {what}", text::count(count)));
    let findings = [
        ("warning", dropped("accuracy", model.accuracy_drop)),
        ("warning", dropped("satisfaction", model.satisfaction_drop)),
        (
            "failed requests",
            counted(failed, "without a response; with a label they count as incorrect"),
        ),
        (
            "unknown labels",
            counted(
                model.unknown_labels,
                "not among the model's classes, and not scored",
            ),
        ),
        (
            "calibration",
            calibration
                .statistic
                .map(|_| format!("{verdict}, expected calibration error {:.3}", calibration.error)),
        ),
    ];
    let findings = findings
        .into_iter()
        .filter_map(|(name, finding)| Some((name, finding?)));
    let first = conclusion(model).chain(person_findings(model));
    let notes = model.conclusion.notes.iter().map(|note| ("note", note.clone()));
    let drift = drift_findings(model);
    first.chain(findings).chain(drift).chain(notes).collect()
}

/// A line for each column that has drifted, or else one that says why none is named.
fn drift_findings(model: &ModelTraffic) -> Vec<(&'static str, String)> {
    let lines = |signal: AlertSignal, drift: Option<&TrafficDrift>, untested: &str| -> Vec<String> {
        let has_daily_alert =
            (model.alerts.iter()).any(|alert| alert.signal == signal && alert.columns.is_empty());
        match drift {
            Some(drift) if drift.drifted => drift
                .columns
                .iter()
                .map(|column| column.message.clone())
                .collect(),
            _ if has_daily_alert => vec!["found in the daily totals; see the alert".to_owned()],
            Some(_) => vec!["no significant drift".to_owned()],
            None => vec![untested.to_owned()],
        }
    };
    let untested = match model.is_free_text {
        true => "not tested: the model responds with free text, which has no classes",
        false => "not tested: it needs 200 stored classes or predicted values",
    };
    let predictions = lines(
        AlertSignal::PredictionDrift,
        model.prediction_drift.as_ref(),
        untested,
    );
    let untested = "not tested: it needs 200 requests with stored columns or texts";
    let inputs = lines(AlertSignal::InputDrift, model.input_drift.as_ref(), untested);
    let predictions = predictions.into_iter().map(|line| ("prediction drift", line));
    let inputs = inputs.into_iter().map(|line| ("input drift", line));
    predictions.chain(inputs).collect()
}

/// The warnings, the active alerts and the findings.
fn conclusion(model: &ModelTraffic) -> impl Iterator<Item = (&'static str, String)> {
    let Conclusion { warnings, models, .. } = &model.conclusion;
    let findings = models.iter().flat_map(|model| &model.findings);
    (warnings.iter().map(|warning| ("warning", warning.to_string())))
        .chain(model.alerts.iter().map(|alert| ("alert", alert.message.clone())))
        .chain(findings.map(|finding| ("finding", finding.describe("labelled traffic"))))
}

/// The page.
#[must_use]
pub fn traffic(report: &TrafficReport) -> String {
    let body = html! { h1 { "Production traffic" } (sections(report)) };
    Document::fixed("Production traffic", PageHost::Traffic, body).into_string()
}

/// The page below its heading.
pub(crate) fn sections(report: &TrafficReport) -> Html {
    let storage = &report.storage;
    html! {
        p.note {
            "Each score has its own 95% confidence interval. Scores describe the requests that have a label or a rating, so they are \
            biased if those are not typical. Times are in UTC."
            @if report.models.iter().any(|model| model.overall.rated > 0) { " " (SATISFACTION_NOTE) }
        }
        @if report.models.is_empty() { p.empty { "No requests are stored. Record them with " code { "fieldmark serve MODEL --feedback" } "." } }
        @for model in &report.models { (section(model)) }
        section {
            h2 { "Storage" }
            p { (text::bytes(storage.bytes)) " of " (text::bytes(storage.bytes_max)) "; requests are kept for " (text::plural(storage.days, "day")) "." }
            @for warning in &storage.warnings { p.banner { (warning) } }
        }
    }
}

fn section(model: &ModelTraffic) -> Html {
    let overall = &model.overall;
    let requested = model.scoring.as_ref().and_then(MetricSummary::ranking);
    let periods = model
        .periods
        .iter()
        .map(|period| (period_start(period.from_ms, model.period_seconds), &period.scores));
    let slices = model
        .slices
        .iter()
        .map(|slice| (slice.name.clone(), &slice.scores));
    let others = model
        .other_slices
        .iter()
        .map(|scores| ("(other or none)".to_owned(), scores));
    html! {
        section.traffic {
            h2 { (model.name) }
            dl.facts {
                div { dt { "requests" } dd { (text::count(overall.requests)) } }
                div { dt { "labelled" } dd { (text::count(overall.labelled)) " (" (text::percent(overall.coverage)) ")" } }
                @if overall.accuracy.is_some() { div { dt { "accuracy" } dd { (estimate_text(overall.accuracy)) } } }
                @if overall.satisfaction.is_some() { div { dt { "satisfaction" } dd { (estimate_text(overall.satisfaction)) } } }
                @for (name, value) in traffic_metrics(model) { div { dt { (name) } dd { (value) } } }
                @for (name, finding) in traffic_findings(model) { div.wide { dt { (name) } dd { (finding) } } }
            }
            @if let Some(scoring) = &model.scoring {
                h3 { "Metrics" }
                (metrics::section(scoring, &[(model.name.as_str(), &overall.metrics, model.curves.as_ref())]))
            }
            @if model.periods.len() > 1 {
                h3 { "Over time" }
                div.trend { @for metric in METRICS { (plot(model, metric)) } }
                details { summary { (text::plural(model.periods.len() as u64, "period")) } (table("From", periods, requested)) }
            }
            @if !model.slices.is_empty() {
                h3 { "By slice" }
                (table("Slice", slices.chain(others), requested))
            }
        }
    }
}

fn table<'a>(
    heading: &str,
    rows: impl Iterator<Item = (String, &'a TrafficScores)>,
    requested: Option<&MetricInfo>,
) -> Html {
    html! {
        div.scroll role="region" aria-label=(heading) tabindex="0" {
            table.plain {
                thead { tr {
                    @for name in [heading, "Requests", "Failed", "Labelled", "Accuracy", "Rated", "Satisfaction"] { th scope="col" { (name) } }
                    @if let Some(metric) = requested { th scope="col" { (metrics::title(metric)) } }
                } }
                tbody {
                    @for (name, scores) in rows {
                        tr {
                            th scope="row" { (name) }
                            td { (text::count(scores.requests)) }
                            td { (text::count(scores.failed)) }
                            td { (text::count(scores.labelled)) " (" (text::percent(scores.coverage)) ")" }
                            td { (estimate_text(scores.accuracy)) }
                            td { (text::count(scores.rated)) }
                            td { (estimate_text(scores.satisfaction)) }
                            @if let Some(metric) = requested { td { (metrics::estimate(metric, scores.metrics.get(&metric.name))) } }
                        }
                    }
                }
            }
        }
    }
}

/// Evenly spaced starts of periods, with their labels.
fn time_ticks(first_ms: u64, last_ms: u64, period_seconds: u64) -> Vec<(u64, String)> {
    let (span_ms, period_ms) = (
        last_ms.saturating_sub(first_ms),
        period_seconds.saturating_mul(1_000).max(1),
    );
    let step_ms = (span_ms / period_ms)
        .div_ceil(INTERVALS_MAX)
        .max(1)
        .saturating_mul(period_ms);
    let label = |at_ms: u64| match text::utc(at_ms) {
        (date, _) if period_seconds >= DAY_SECONDS => date,
        (_, clock) if span_ms < DAY_SECONDS * 1_000 => clock,
        (date, clock) => format!("{} {clock}", date.split_once('-').map_or("", |(_, day)| day)),
    };
    let ticks = (0..=span_ms / step_ms).map(|step| first_ms + step * step_ms);
    ticks.map(|at_ms| (at_ms, label(at_ms))).collect()
}

/// A metric over time; nothing unless several periods have it.
fn plot(model: &ModelTraffic, (name, of): Metric) -> Html {
    let points: Vec<(u64, TrafficEstimate)> = model
        .periods
        .iter()
        .filter_map(|period| Some((period.from_ms, of(&period.scores)?)))
        .collect();
    let (Some(first), Some(last), false) = (model.periods.first(), model.periods.last(), points.len() < 2)
    else {
        return html! {};
    };
    let scale = Scale::over(
        points
            .iter()
            .flat_map(|(_, point)| [point.lo, point.hi, point.value - PADDING, point.value + PADDING])
            .map(|value| value.clamp(0.0, 1.0))
            .map(Fixed::from_f64),
    );
    let span_ms = last.from_ms.saturating_sub(first.from_ms).max(1) as f64;
    let x = |at_ms: u64| {
        format!(
            "{:.2}%",
            12.0 + 78.0 * at_ms.saturating_sub(first.from_ms) as f64 / span_ms
        )
    };
    let y = |value: f64| {
        format!(
            "{:.1}",
            HEIGHT - MARGIN - scale.place(Fixed::from_f64(value)) * (HEIGHT - 2.0 * MARGIN)
        )
    };
    let (ticks, start) = (scale.ticks(), |at_ms| period_start(at_ms, model.period_seconds));
    html! {
        div.trend-row {
            div.name { (name) }
            svg.trend-plot width="100%" height=(HEIGHT + AXIS) role="img" aria-label={ (name) " over time; the table below has the values" } {
                @for (at, tick) in ticks.iter().enumerate() {
                    @let level = y(tick.to_f64());
                    line.grid x1="0%" x2="100%" y1=(level) y2=(level) {}
                    @if at == 0 || at + 1 == ticks.len() { text x="0%" y=(level) dy="-2" { (scale.percent_label(*tick)) } }
                }
                @for (at_ms, label) in time_ticks(first.from_ms, last.from_ms, model.period_seconds) {
                    line.grid x1=(x(at_ms)) x2=(x(at_ms)) y1=(MARGIN) y2=(HEIGHT - MARGIN / 2.0) {}
                    text.time x=(x(at_ms)) y=(HEIGHT + AXIS / 2.0) { (label) }
                }
                @for (from, to) in points.iter().zip(points.iter().skip(1)) {
                    line.drop x1=(x(from.0)) y1=(y(from.1.value)) x2=(x(to.0)) y2=(y(to.1.value)) {}
                }
                @for (at_ms, point) in &points {
                    line.full x1=(x(*at_ms)) x2=(x(*at_ms)) y1=(y(point.lo)) y2=(y(point.hi)) {}
                    circle.dot cx=(x(*at_ms)) cy=(y(point.value)) r="3" { title { (start(*at_ms)) ": " (text::percent(point.value)) } }
                }
            }
            div.said { span.interval { "from " (start(first.from_ms)) } span.interval { "to " (start(last.from_ms)) } }
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn report() -> TrafficReport {
        let (name, accuracy) = (
            "<script>alert(1)</script>",
            json!({ "value": 0.8, "lo": 0.711, "hi": 0.867 }),
        );
        let with_scores = |mut value: serde_json::Value| {
            let scores = json!({ "requests": 200, "failed": 5, "labelled": 100, "rated": 0, "coverage": 0.5, "accuracy": accuracy });
            value
                .as_object_mut()
                .unwrap()
                .extend(scores.as_object().unwrap().clone());
            value
        };
        let model = with_scores(json!({
            "release": "01".repeat(32),
            "name": name,
            "period_seconds": 86_400,
            "periods": [with_scores(json!({ "from_ms": 0 })), with_scores(json!({ "from_ms": 86_400_000 }))],
            "slices": [with_scores(json!({ "name": name }))],
            "calibration": { "records": 0, "error": 0.0, "drifted": false },
            "prediction_drift": {
                "records": 200, "earliest_ms": 0, "drifted": true,
                "columns": [{
                    "name": "predicted class", "message": format!("predicted class: the fraction equal to '{name}' rose"),
                    "since_ms": 86_400_000, "earlier_fraction": 0.2, "latest_fraction": 0.6,
                }],
            },
        }));
        let storage = fieldmark_api::traffic::TrafficStorage::default();
        let report = json!({ "waiting": [], "tallies": [], "models": [model], "storage": storage });
        serde_json::from_value(report).unwrap()
    }

    #[test]
    fn prediction_drift_has_one_name_and_gives_the_reason_for_not_testing() {
        let mut model = report().models.remove(0);
        let line = |model: &ModelTraffic| {
            let mut findings = traffic_findings(model).into_iter();
            findings.find(|(name, _)| *name == "prediction drift").unwrap().1
        };
        assert!(line(&model).starts_with("predicted class"));
        model.prediction_drift = None;
        assert!(line(&model).contains("needs 200"));
        model.calibration.statistic = Some(0.0);
        model.calibration.drifted = true;
        assert!(
            traffic_findings(&model)
                .iter()
                .any(|(name, text)| *name == "calibration" && text.starts_with("accuracy differs"))
        );
        model.is_free_text = true;
        assert!(line(&model).contains("free text"));
    }

    #[test]
    fn drops_unknown_labels_and_the_scale_of_ratings_are_explained() {
        let mut report = report();
        assert!(!traffic(&report).contains("rescaled"));
        let (model, exact) = (&mut report.models[0], |value| TrafficEstimate {
            value,
            lo: value,
            hi: value,
        });
        (model.unknown_labels, model.overall.rated) = (3, 1);
        model.accuracy_drop = Some(TrafficDrop {
            since_ms: 0,
            earlier: exact(1.0),
            latest: exact(0.347),
        });
        let page = traffic(&report);
        for expected in ["accuracy fell from 100.0%", "to 34.7%", "3 not among", "rescaled"] {
            assert!(page.contains(expected), "{expected}");
        }
    }

    #[test]
    fn precision_without_positive_predictions_is_undefined() {
        let mut model = report().models.remove(0);
        let precision = MetricInfo {
            name: "precision".to_owned(),
            shown: true,
            ..MetricInfo::default()
        };
        model.scoring = Some(MetricSummary {
            metrics: vec![precision],
            ..MetricSummary::default()
        });
        for (hi, start) in [(0.999_999, "undefined"), (0.79, "0.000")] {
            let value = json!({ "precision": { "value": 0.0, "lo": 0.0, "hi": hi } });
            model.overall.metrics = serde_json::from_value(value).unwrap();
            assert!(traffic_metrics(&model).last().unwrap().1.starts_with(start));
        }
    }

    #[test]
    fn plots_have_time_ticks_and_need_several_periods() {
        let labels =
            |last_ms, seconds| Vec::from_iter(time_ticks(0, last_ms, seconds).into_iter().map(|tick| tick.1));
        assert_eq!(labels(30 * 60_000, 60), ["00:00", "00:10", "00:20", "00:30"]);
        assert_eq!(
            labels(86_400_000, 21_600),
            ["01-01 00:00", "01-01 12:00", "01-02 00:00"]
        );
        let mut report = report();
        assert_eq!(traffic(&report).matches(">1970-01-02</text>").count(), 2);
        report.models[0].periods.truncate(1);
        assert!(!traffic(&report).contains("class=\"trend-plot\""));
    }

    #[test]
    fn names_stay_text_and_nothing_is_loaded() {
        let page = traffic(&report());
        assert!(
            !page.contains("<script") && page.matches("&lt;script&gt;").count() == 3 && !page.contains("NaN")
        );
        for expected in [
            "80.0% [71.1%, 86.7%]",
            "predicted class: the fraction",
            "default-src 'none'",
        ] {
            assert!(page.contains(expected), "{expected}");
        }
        assert_eq!(
            page.matches("class=\"trend-plot\"").count(),
            2,
            "accuracy and coverage, but no satisfaction"
        );
    }
}
