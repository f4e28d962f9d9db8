//! `feedback show`: the local report on production traffic.

use anyhow::Context as _;
use fieldmark_api::traffic::{ModelTraffic, TrafficReport, TrafficScores, TrafficStorage};
use fieldmark_pages::{
    SATISFACTION_NOTE, estimate_text, metrics, period_start, traffic_findings, traffic_metrics,
};
use fieldmark_results::MetricSummary;

use crate::args::Global;
use crate::args::feedback::Show;
use crate::client::{Client, encoded};
use crate::commands::{challenges, series::SeriesKind};
use crate::failure::{Exit, classify};
use crate::output::Output;
use crate::text;

/// How much of a comment the table shows; the JSON has all of it.
const COMMENT_CHARS_MAX: usize = 120;

/// `feedback show`
pub(super) fn show(global: &Global, args: &Show, out: &Output) -> anyhow::Result<()> {
    let options = args.metrics.options();
    let parameters = [
        ("model", args.model.clone()),
        ("metric", options.metric),
        ("positive", options.positive),
        (
            "threshold",
            options.threshold.map(|threshold| threshold.to_string()),
        ),
        ("types", (!args.types.is_empty()).then(|| args.types.join(","))),
        ("normaliser", args.normaliser.clone()),
        ("default_label", args.labelling.default_label.clone()),
        (
            "label_wait_seconds",
            args.labelling.label_wait.map(|wait| wait.to_string()),
        ),
        ("curves", args.html.as_ref().map(|_| true.to_string())),
    ];
    let stated = parameters
        .into_iter()
        .filter_map(|(name, value)| Some(format!("{name}={}", encoded(&value?))));
    let query = Vec::from_iter(stated).join("&");
    let client = Client::connect(global)?;
    if let Some(model) = &args.model {
        super::labelling::save(&client, model, &args.labelling, out)?;
    }
    let read = || client.get::<TrafficReport>(&format!("served/report?{query}"));
    let report = out.during("reading the stored requests", read);
    let is_unknown = |error: &anyhow::Error| classify(error).0 == Exit::NotFound;
    // The options apply to served models only, so with any of them the name is not that of a series.
    if let Some(name) = args.model.as_ref().filter(|_| !query.contains('&'))
        && report.as_ref().is_err_and(is_unknown)
    {
        let shown = challenges::show(global, SeriesKind::Feedback, name, out);
        if !shown.as_ref().is_err_and(is_unknown) {
            return shown;
        }
    }
    let report = report?;
    if let Some(path) = &args.html {
        let written = std::fs::write(path, fieldmark_pages::traffic(&report));
        written.with_context(|| format!("{}: cannot write the file", path.display()))?;
        out.note(&format!("wrote the HTML report to {}", path.display()));
    }
    out.result(&report, || report_text(&report))
}

pub(in crate::commands) fn report_text(report: &TrafficReport) -> String {
    let mut parts: Vec<String> = report.models.iter().map(model_text).collect();
    if parts.is_empty() {
        parts.push(
            "no predictions have been served; record requests with `fieldmark serve MODEL --feedback`, or add a prediction log with `fieldmark feedback log`"
                .to_owned(),
        );
    } else if report
        .models
        .iter()
        .any(|model| model.overall.labelled + model.overall.rated > 0)
    {
        parts.push(
            "Brackets are 95% confidence intervals. Scores describe the requests that have a label or a rating, so they are biased if \
             those are not typical."
                .to_owned(),
        );
    } else {
        parts.push("Add labels or ratings with `fieldmark feedback import`.".to_owned());
    }
    if report.models.iter().any(|model| model.overall.rated > 0) {
        parts.push(SATISFACTION_NOTE.to_owned());
    }
    let storage = &report.storage;
    let (bytes, most) = (text::bytes(storage.bytes), text::bytes(storage.bytes_max));
    let warnings: String = storage
        .warnings
        .iter()
        .flat_map(|warning| ["\nwarning: ", warning])
        .collect();
    parts.push(format!(
        "Storage: {bytes} of {most}; requests are kept for {} days{}{warnings}",
        storage.days,
        capacity(storage)
    ));
    parts.join("\n\n")
}

/// How long the disk limit lasts.
fn capacity(storage: &TrafficStorage) -> String {
    let days = |days: f64| match days {
        ..0.01 => "less than 0.01 days".to_owned(),
        ..10.0 => format!("{days:.2} days"),
        _ => format!("{days:.0} days"),
    };
    let inputs =
        (storage.capacity_days_with_inputs).map(|with| format!(", or {} with their inputs", days(with)));
    storage.capacity_days.map_or_else(String::new, |all| {
        format!(
            "\nAt the current rate, the limit holds {} of predictions{}",
            days(all),
            inputs.unwrap_or_default()
        )
    })
}

fn labelled(scores: &TrafficScores) -> String {
    format!("{} ({:.1}%)", scores.labelled, scores.coverage * 100.0)
}

fn model_text(model: &ModelTraffic) -> String {
    let overall = &model.overall;
    let mut fields = vec![
        ("model", model.name.clone()),
        ("requests", overall.requests.to_string()),
        ("labelled", labelled(overall)),
    ];
    if overall.accuracy.is_some() {
        fields.push(("accuracy", estimate_text(overall.accuracy)));
    }
    // Their headings have the name of a class.
    let (headings, values): (Vec<String>, Vec<String>) = traffic_metrics(model)
        .into_iter()
        .map(|(name, value)| (text::plain(name), value))
        .unzip();
    fields.extend(headings.iter().map(String::as_str).zip(values));
    if overall.rated > 0 {
        fields.extend([
            ("rated", overall.rated.to_string()),
            ("satisfaction", estimate_text(overall.satisfaction)),
        ]);
    }
    fields.extend(traffic_findings(model));
    let mut parts = vec![text::fields(&fields)];
    if model.periods.len() > 1 {
        let periods = model
            .periods
            .iter()
            .map(|period| (period_start(period.from_ms, model.period_seconds), &period.scores));
        parts.push(table("from (UTC)", periods, model));
    }
    if !model.slices.is_empty() {
        let slices = model
            .slices
            .iter()
            .map(|slice| (slice.name.clone(), &slice.scores));
        let others = model
            .other_slices
            .iter()
            .map(|scores| ("(other or none)".to_owned(), scores));
        parts.push(table("slice", slices.chain(others), model));
    }
    if !model.comments.is_empty() {
        parts.push(text::columns(model.comments.iter().map(|comment| {
            let shown: String = comment.text.chars().take(COMMENT_CHARS_MAX).collect();
            vec![
                ("id", comment.id.clone()),
                ("rating", format!("{:.0}%", comment.satisfaction * 100.0)),
                ("latest comments", shown),
            ]
        })));
    }
    parts.join("\n\n")
}

/// A table without the columns that are empty for the whole model.
fn table<'a>(
    heading: &str,
    rows: impl Iterator<Item = (String, &'a TrafficScores)>,
    model: &ModelTraffic,
) -> String {
    let overall = &model.overall;
    let requested = model.scoring.as_ref().and_then(MetricSummary::ranking);
    let title = requested.map(|metric| text::plain(&metrics::title(metric)));
    text::columns(rows.map(|(name, scores)| {
        let mut cells = vec![(heading, name), ("requests", scores.requests.to_string())];
        if overall.failed > 0 {
            cells.push(("failed", scores.failed.to_string()));
        }
        if overall.labelled > 0 {
            cells.push(("labelled", labelled(scores)));
        }
        if overall.accuracy.is_some() {
            cells.push(("accuracy", estimate_text(scores.accuracy)));
        }
        if overall.rated > 0 {
            cells.push(("rated", scores.rated.to_string()));
            cells.push(("satisfaction", estimate_text(scores.satisfaction)));
        }
        let value = requested.map(|metric| metrics::estimate(metric, scores.metrics.get(&metric.name)));
        cells.extend(title.as_deref().zip(value));
        cells
    }))
}
