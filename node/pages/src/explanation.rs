//! The page that explains a model on a dataset, as a file of its own: what the score rests on, what goes with wrong answers, and
//! single records with what each part added.
//!
//! It opens from a disk, has no script and asks nobody. Colours repeat what signs and numbers say.

use fieldmark_explain::{Explanation, Overview, PartKind, Rate, Report, Shuffled};
use maud::{Html, html};

use self::figures::{Bar, bars, key, map, words};
use crate::layout::{Document, PageHost};
use crate::text;

mod figures;

/// Most bars of a table's record, and of shuffled columns.
const BARS_MAX: usize = 20;
/// Most bars beside a text or a picture.
const BARS_BESIDE_MAX: usize = 7;

/// The page as one self-contained HTML file.
#[must_use]
pub fn explanation(report: &Report) -> String {
    let body = html! {
        p.eyebrow { "Model explanation" }
        h1 { bdi { (report.model) } " " span.version { "on " bdi { (report.dataset) } } }
        @if let Some(overview) = &report.overview {
            div.result { p.headline { (overview.summary()) "." } }
        }
        p.banner.private { strong { "Private." } " This page contains raw records from " bdi { (report.dataset) } "." }
        @if let Some(overview) = &report.overview {
            @if let Some(shuffled) = &overview.shuffled { (importance(report, overview, shuffled)) }
            (suspects(overview))
        }
        @if !report.records.is_empty() {
            section #records {
                h2 { @if report.overview.is_some() { "Example predictions" } @else { "Feature attributions" } }
                (key("supports the prediction", "opposes the prediction"))
                @if report.overview.is_none() { (correlated(report)) }
                @for explained in &report.records { (record(explained)) }
            }
        }
        (notes(report))
    };
    Document::fixed(
        &format!("{} on {}", report.model, report.dataset),
        PageHost::Explanation,
        body,
    )
    .into_string()
}

fn importance(report: &Report, overview: &Overview, shuffled: &Shuffled) -> Html {
    let shown = shuffled.strongest(if shuffled.map.is_some() {
        BARS_BESIDE_MAX
    } else {
        BARS_MAX
    });
    let chart = shown.iter().map(|column| Bar {
        name: column.title(),
        value: column.fall,
        range: [column.lo, column.hi],
        told: overview.fall(column.fall),
        beside: format!("[{}, {}]", overview.fall(column.lo), overview.fall(column.hi)),
    });
    let cells = shuffled.columns.iter().zip(shuffled.shades());
    let cells: Vec<(i8, String)> = cells
        .map(|(column, shade)| {
            (
                shade,
                format!("{}: {}", column.title(), overview.fall(column.fall)),
            )
        })
        .collect();
    let more = shuffled.columns.len() - shown.len();
    html! {
        section #importance {
            h2 { "Feature importance" }
            p.note { (overview.shuffling(shuffled)) }
            div.explained {
                div.beside {
                    @if let Some(over) = &shuffled.map { (map(over, &cells, "Mean image")) }
                    (bars(&chart.collect::<Vec<_>>()))
                }
                @if more > 0 { p.note { (more) " less important features are not shown." } }
            }
            @if shuffled.map.is_some() {
                p.note { "Neighbouring pixels are correlated, so a single region shows less importance than a larger area would." }
            }
            (correlated(report))
        }
    }
}

fn correlated(report: &Report) -> Html {
    html! { @for group in &report.correlated { p.note.correlated { (group.summary()) } } }
}

fn suspects(overview: &Overview) -> Html {
    let suspects = &overview.suspects;
    let rate = |rate: &Rate| {
        html! {
            td.number {
                (text::percent(rate.share)) " "
                span.key { (format!("[{:.1}, {:.1}]", 100.0 * rate.lo, 100.0 * rate.hi)) }
            }
        }
    };
    html! {
        section #suspects {
            h2 { "Error analysis" }
            @if overview.wrong == 0 && suspects.found.is_empty() { p.note { "All predictions are correct." } }
            @else { p.note { (suspects.summary()) " " (suspects.nearest_told().unwrap_or_default()) } }
            @if !suspects.found.is_empty() {
                div.scroll.fit tabindex="0" role="region" aria-label="Error analysis" {
                    table.plain {
                        thead { tr {
                            th scope="col" { "Records with" }
                            @for name in ["Count", "Error rate", "Error rate of other records"] { th.number scope="col" { (name) } }
                        } }
                        tbody {
                            @for suspect in &suspects.found {
                                tr {
                                    th scope="row" { bdi { (suspect.what) } }
                                    td.number { (text::count(suspect.with.records as u64)) }
                                    (rate(&suspect.with)) (rate(&suspect.without))
                                }
                            }
                        }
                    }
                }
                p.note {
                    @if suspects.unlisted > 0 { (suspects.unlisted) " more are not listed. " }
                    "Each rate has its own 95% confidence interval. The probability of any false positive in this list is below 5%."
                }
            }
        }
    }
}

fn record(record: &Explanation) -> Html {
    let (parts, others, rest) = record.strongest(if record.kind == PartKind::Columns {
        BARS_MAX
    } else {
        BARS_BESIDE_MAX
    });
    let bar = |name: String, value: f64, error: Option<f64>| Bar {
        name,
        value,
        range: [value - error.unwrap_or(0.0), value + error.unwrap_or(0.0)],
        told: record.amount(value),
        beside: error.map(|error| record.error(error)).unwrap_or_default(),
    };
    let mut chart: Vec<Bar> = parts
        .iter()
        .map(|part| bar(part.title(), part.added, Some(part.error)))
        .collect();
    // Their sum has no bar: it would dwarf the others.
    chart.extend((others > 0).then(|| Bar {
        told: record.amount(rest),
        ..bar(format!("{others} other {}s", record.kind.noun()), 0.0, None)
    }));
    let told = |part: &fieldmark_explain::Part| {
        format!("{} {}", record.amount(part.added), record.error(part.error))
    };
    let cells: Vec<(i8, String)> = record
        .parts
        .iter()
        .map(|part| (part.shade, format!("{}: {}", part.name, told(part))))
        .collect();
    html! {
        article.explained {
            p.eyebrow {
                "Record " bdi { (record.record) }
                @if let Some(why) = &record.chosen_as { " · " (why) }
            }
            h3 {
                "Prediction: " bdi.said { (record.answer) }
                @if let (Some(truth), None | Some(false)) = (&record.truth, record.is_right) {
                    "; ground truth: " bdi.said { (truth) }
                }
                @if let Some(is_right) = record.is_right {
                    " " span.badge.good[is_right].bad[!is_right] { @if is_right { "correct" } @else { "wrong" } }
                }
            }
            p.note { (record.summary()) }
            div.beside {
                @if let Some(over) = &record.map { (map(over, &cells, "Model input")) }
                @if matches!(record.kind, PartKind::Words | PartKind::Phrases) { (words(&record.parts, told)) }
                (bars(&chart))
            }
            p.meta { (record.method()) }
        }
    }
}

fn notes(report: &Report) -> Html {
    html! {
        aside.notices aria-label="Notes" {
            ul {
                @for note in &report.notes { li { (note) } }
                @if !report.sent_to.is_empty() { li { "The records were sent to " (report.sent_to.join(", ")) "." } }
                li {
                    "Computed from model inputs and outputs only, with seed " (report.seed) ". The results show what the model \
                    is sensitive to, not real-world causes."
                }
            }
        }
    }
}
