//! The local report on production traffic, as a self-contained file without scripts.

use fieldmark_api::traffic::{ModelTraffic, TrafficDrift, TrafficEstimate, TrafficReport, TrafficScores};
use fieldmark_node_core::board::Fixed;
use maud::{Markup, html};

use crate::layout::{Document, PageHost};
use crate::leaderboard::Scale;
use crate::text;

/// Height of a plot in pixels, and its margin above and below.
const HEIGHT: f64 = 128.0;
const MARGIN: f64 = 10.0;
const DAY_SECONDS: u64 = 86_400;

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

/// What there is to say about a model beside its scores, each with its heading.
#[must_use]
pub fn traffic_findings(model: &ModelTraffic) -> Vec<(&'static str, String)> {
    let drift = |drift: &TrafficDrift, what: &str| {
        let since = period_start(drift.since_ms, model.period_seconds);
        let (before, now) = (
            text::percent(drift.earlier_fraction),
            text::percent(drift.latest_fraction),
        );
        match drift.drifted {
            true => format!(
                "drifted since {since} UTC: {what} '{}' went from {before} to {now}",
                drift.most_changed
            ),
            false => format!("no significant drift since {since} UTC"),
        }
    };
    let (calibration, failed) = (&model.calibration, model.overall.failed);
    let verdict = if calibration.drifted {
        "drifted"
    } else {
        "no significant drift"
    };
    let findings = [
        (
            "failed requests",
            (failed > 0).then(|| {
                format!(
                    "{} without a response; with a label they count as incorrect",
                    text::count(failed)
                )
            }),
        ),
        (
            "calibration",
            calibration
                .statistic
                .map(|_| format!("{verdict}, expected calibration error {:.3}", calibration.error)),
        ),
        (
            "predictions",
            model.prediction_drift.as_ref().map(|found| drift(found, "class")),
        ),
        (
            "inputs",
            model
                .input_drift
                .as_ref()
                .map(|found| drift(found, "outlier-score bin")),
        ),
    ];
    let mut findings: Vec<_> = findings
        .into_iter()
        .filter_map(|(name, finding)| Some((name, finding?)))
        .collect();
    if calibration.statistic.is_none() && model.prediction_drift.is_none() && model.input_drift.is_none() {
        findings.push((
            "drift",
            "not tested: it needs class predictions, and 100 requests in each of two periods".to_owned(),
        ));
    }
    findings
}

/// The page.
#[must_use]
pub fn traffic(report: &TrafficReport) -> String {
    let storage = &report.storage;
    let body = html! {
        h1 { "Production traffic" }
        p.note {
            "Each score has its own 95% confidence interval. Scores describe the requests that have a label or a rating, so they are \
            biased if those are not typical. Times are in UTC."
        }
        @if report.models.is_empty() { p.empty { "No requests are stored. Record them with " code { "fieldmark serve MODEL --feedback" } "." } }
        @for model in &report.models { (section(model)) }
        section {
            h2 { "Storage" }
            p { (text::bytes(storage.bytes)) " of " (text::bytes(storage.bytes_max)) "; requests are kept for " (text::plural(storage.days, "day")) "." }
            @for warning in &storage.warnings { p.banner { (warning) } }
        }
    };
    let document = Document {
        title: "Production traffic",
        host: PageHost::Traffic,
        refreshes: false,
        live: None,
        body,
    };
    document.render().into_string()
}

fn section(model: &ModelTraffic) -> Markup {
    let overall = &model.overall;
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
        section {
            h2 { (model.name) }
            dl.facts {
                div { dt { "requests" } dd { (text::count(overall.requests)) } }
                div { dt { "labelled" } dd { (text::count(overall.labelled)) " (" (text::percent(overall.coverage)) ")" } }
                @if overall.accuracy.is_some() { div { dt { "accuracy" } dd { (estimate_text(overall.accuracy)) } } }
                @if overall.satisfaction.is_some() { div { dt { "satisfaction" } dd { (estimate_text(overall.satisfaction)) } } }
                @for (name, finding) in traffic_findings(model) { div { dt { (name) } dd { (finding) } } }
            }
            h3 { "Over time" }
            div.trend { @for metric in METRICS { (plot(model, metric)) } }
            details { summary { (text::plural(model.periods.len() as u64, "period")) } (table("From", periods)) }
            @if !model.slices.is_empty() {
                h3 { "By slice" }
                (table("Slice", slices.chain(others)))
            }
        }
    }
}

fn table<'a>(heading: &str, rows: impl Iterator<Item = (String, &'a TrafficScores)>) -> Markup {
    html! {
        div.scroll role="region" aria-label=(heading) tabindex="0" {
            table.plain {
                thead { tr {
                    @for name in [heading, "Requests", "Failed", "Labelled", "Accuracy", "Rated", "Satisfaction"] { th scope="col" { (name) } }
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
                        }
                    }
                }
            }
        }
    }
}

/// A metric over time; nothing if no period has it.
fn plot(model: &ModelTraffic, (name, of): Metric) -> Markup {
    let points: Vec<(u64, TrafficEstimate)> = model
        .periods
        .iter()
        .filter_map(|period| Some((period.from_ms, of(&period.scores)?)))
        .collect();
    let (Some(first), Some(last), false) = (model.periods.first(), model.periods.last(), points.is_empty())
    else {
        return html! {};
    };
    let scale = Scale::over(
        points
            .iter()
            .flat_map(|(_, point)| [point.lo, point.hi])
            .map(Fixed::from_f64),
    );
    let span_ms = last.from_ms.saturating_sub(first.from_ms).max(1) as f64;
    let x = |at_ms: u64| {
        format!(
            "{:.2}%",
            10.0 + 85.0 * at_ms.saturating_sub(first.from_ms) as f64 / span_ms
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
            svg.trend-plot width="100%" height=(HEIGHT) role="img" aria-label={ (name) " over time; the table below has the values" } {
                @for (at, tick) in ticks.iter().enumerate() {
                    @let level = y(tick.to_f64());
                    line.grid x1="0%" x2="100%" y1=(level) y2=(level) {}
                    @if at == 0 || at + 1 == ticks.len() { text x="0%" y=(level) dy="-2" { (scale.percent_label(*tick)) } }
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

    #[test]
    fn names_stay_text_and_nothing_is_loaded() {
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
                "since_ms": 86_400_000, "records": 100, "earlier_records": 100, "drifted": true, "most_changed": name,
                "earlier_fraction": 0.2, "latest_fraction": 0.6,
            },
        }));
        let storage = fieldmark_api::traffic::TrafficStorage::default();
        let report = json!({ "waiting": [], "tallies": [], "models": [model], "storage": storage });
        let page = traffic(&serde_json::from_value(report).unwrap());
        assert!(
            !page.contains("<script") && page.matches("&lt;script&gt;").count() == 3 && !page.contains("NaN")
        );
        for expected in [
            "80.0% [71.1%, 86.7%]",
            "drifted since 1970-01-02",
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
