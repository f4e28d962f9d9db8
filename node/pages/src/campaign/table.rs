//! The plots of a table campaign: joint histograms, effects, and a local file that adds one company's distributions.

use fieldmark_api::campaigns::{
    CampaignSummary, ColumnEffect, JointColumn, JointTable, LocalColumn, LocalTable,
};
use fieldmark_fl::cast::to_u64;
use fieldmark_results::number::significant;
use maud::{Html, html};

use crate::layout::{Document, PageHost, Region};
use crate::text;

/// Most categories of a plot, most characters of their names, and most classes whose effects are drawn for a column.
const BARS_MAX: usize = 16;
const NAME_CHARS_MAX: usize = 18;
const CLASSES_MAX: usize = 3;

/// A self-contained file with a campaign's plots. With `local`, it contains private data.
#[must_use]
pub fn table_report(campaign: &CampaignSummary, table: &JointTable, local: Option<&LocalTable>) -> String {
    let body = html! {
        p.eyebrow { "Campaign" }
        h1 { (campaign.name) }
        p.scenario { (campaign.about) }
        @if let Some(local) = local {
            p.banner.typed {
                strong { "Private." } " This file has the exact distributions of your dataset " code { (local.dataset) } "."
            }
            ul.typed {
                @for column in &local.columns {
                    @if let Some(difference) = &column.difference { li { strong { (column.name) } ": " (difference) "." } }
                }
            }
        }
        (crate::leaderboard::class_shares::section(&table.class_shares, &campaign.counted()))
        (statistics(campaign, table, local))
        (effects(campaign, table))
    };
    let host = local.map_or(PageHost::File, |_| PageHost::Dataset);
    Document::fixed(&campaign.name, host, body).into_string()
}

/// The plots of the public page.
pub(super) fn sections(campaign: &CampaignSummary, table: Option<&JointTable>) -> Html {
    html! {
        @if campaign.lacks_sums(table) {
            p.banner {
                (if campaign.method().is_improvement() { "The verdict is" } else { "Plots are" })
                " missing, because this node does not have all released sums. Its owner can fetch them with "
                code { "fieldmark campaign show " (campaign.name) } "."
            }
        }
        @if let Some(table) = table { (effects(campaign, table)) (statistics(campaign, table, None)) }
    }
}

fn statistics(campaign: &CampaignSummary, table: &JointTable, local: Option<&LocalTable>) -> Html {
    Region::new("statistics", "Joint statistics").around(html! {
        p.note {
            "Bars show the fractions of about " (text::count(to_u64(table.records.round()))) " " (campaign.counted())
            ", and lines the 95% intervals of their privacy noise. Numeric bins can differ in width, and the outer two hold \
            the values outside the contract's range. "
            @if local.is_some() { "Orange dots show your own data." } @else {
                "Compare your own data locally with " code { "fieldmark campaign show " (campaign.name) " --dataset NAME" } "."
            }
        }
        div.curves.bins {
            @for (at, column) in table.distributions().enumerate() {
                @let own = local.and_then(|local| local.columns.get(at));
                @let is_label = at == 0 && table.label.is_some();
                figure {
                    figcaption {
                        (caption(campaign, column))
                        @if is_label { " " span.badge { "label" } }
                        @if own.is_some_and(|own| own.difference.is_some()) { " " span.badge.warn { "differs" } }
                    }
                    p.meta {
                        @if let Some(bin) = column.bins.last() { (if is_label { "Unlabelled " } else { "Missing " }) (bin.percent()) }
                        @if let Some(own) = own.and_then(|own| own.fractions.last()) { "; yours " (text::percent(*own)) }
                    }
                    (histogram(column, own))
                }
            }
        }
    })
}

fn effects(campaign: &CampaignSummary, table: &JointTable) -> Html {
    if table.effects.is_empty() {
        return html! {};
    }
    Region::new("effects", "Effects").around(html! {
        p.note {
            "The model adds one effect for each column, recomputed here from the released rounds. Columns are ordered by their \
            importance, the mean absolute effect, and each plot has its own scale. Effects are not causal, and those of rare \
            values are uncertain."
        }
        div.curves.bins {
            @for (column, effects) in table.ranked() {
                figure {
                    figcaption { (caption(campaign, column)) }
                    @for one in effects.iter().take(CLASSES_MAX) {
                        p.meta { "Importance " (significant(one.importance, 2)) " for the " (one.target()) }
                        (effect(column, one))
                    }
                    @if effects.len() > CLASSES_MAX { p.meta { "The other classes have smaller effects." } }
                }
            }
        }
    })
}

fn caption(campaign: &CampaignSummary, column: &JointColumn) -> Html {
    let mut specs = campaign.contract.iter().flat_map(|contract| &contract.columns);
    let spec = specs.find(|spec| spec.name == column.name && !spec.unit.is_empty());
    html! { bdi { (column.name) } @if let Some(spec) = spec { " " span.key { (spec.unit) } } }
}

/// One bin of a plot.
struct Bar<'a> {
    name: &'a str,
    value: f64,
    interval: Option<[f64; 2]>,
    own: Option<f64>,
    tooltip: String,
}

fn histogram(column: &JointColumn, own: Option<&LocalColumn>) -> Html {
    let bars = column.bins.iter().enumerate().map(|(at, bin)| Bar {
        name: &bin.name,
        value: bin.fraction,
        interval: Some(bin.interval),
        own: own.and_then(|own| own.fractions.get(at).copied()),
        tooltip: bin.percent(),
    });
    plot("Distribution", column, bars.collect(), text::percent)
}

fn effect(column: &JointColumn, effect: &ColumnEffect) -> Html {
    let bars = column.bins.iter().zip(&effect.values).map(|(bin, &value)| Bar {
        name: &bin.name,
        value: value.into(),
        interval: None,
        own: None,
        tooltip: significant(value.into(), 3),
    });
    plot("Effect", column, bars.collect(), |value| {
        significant(value, 2).replace('-', "−")
    })
}

/// Vertical bars for a numeric column, and horizontal ones for the largest categories.
fn plot(what: &str, column: &JointColumn, mut bars: Vec<Bar<'_>>, format: fn(f64) -> String) -> Html {
    let is_numeric = !column.edges.is_empty();
    if !is_numeric {
        let size = |bar: &Bar<'_>| bar.value.abs().max(bar.own.unwrap_or(0.0));
        bars.sort_by(|a, b| size(b).total_cmp(&size(a)));
        bars.truncate(BARS_MAX);
        bars.sort_by(|a, b| b.value.total_cmp(&a.value));
    }
    let values = bars.iter().flat_map(|bar| {
        bar.interval
            .into_iter()
            .flatten()
            .chain(bar.own)
            .chain([bar.value])
    });
    let (low, high) = values.fold((0.0, 0.0), |(low, high), value| (value.min(low), value.max(high)));
    let count = bars.len() as f64;
    let (step, height) = if is_numeric {
        (210.0 / (count - 1.0), 130.0)
    } else {
        (17.0, 17.0 * count)
    };
    let point = |at: usize, value: f64| {
        let (along, across) = (
            (at as f64 + 0.5) * step,
            (value - low) / (high - low).max(f64::MIN_POSITIVE),
        );
        let point = match is_numeric {
            true if at + 1 == bars.len() => [280.0, 110.0 - 102.0 * across],
            true => [42.0 + along, 110.0 - 102.0 * across],
            false => [122.0 + 126.0 * across, along],
        };
        point.map(|coordinate| format!("{coordinate:.1}"))
    };
    let segment = |at: usize, [from, to]: [f64; 2]| {
        format!("M{}L{}", point(at, from).join(" "), point(at, to).join(" "))
    };
    html! {
        svg viewBox={ "0 0 300 " (height) } role="img" aria-label={ (what) " of " (column.name) } {
            @if is_numeric {
                @for tick in [low, high] {
                    @let [_, y] = point(0, tick);
                    path.grid d={ "M42 " (y) "H300" } {}
                    text x="38" y=(y) dy="4" text-anchor="end" { (format(tick)) }
                }
                (edge_labels(&column.edges, step))
            }
            @for (at, bar) in bars.iter().enumerate() {
                g {
                    title { (bar.name) ": " (bar.tooltip) @if let Some(own) = bar.own { "; yours " (format(own)) } }
                    path.bin.negative[bar.value < 0.0] d=(segment(at, [0.0, bar.value])) stroke-width=(format!("{:.1}", (0.8 * step).min(30.0))) {}
                    @if let Some(interval) = bar.interval { path.full d=(segment(at, interval)) {} }
                    @if let Some([x, y]) = bar.own.map(|own| point(at, own)) { circle.own cx=(x) cy=(y) r="2.5" {} }
                    @if !is_numeric {
                        @let [_, y] = point(at, 0.0);
                        text x="116" y=(y) dy="4" text-anchor="end" {
                            (format!("{:.NAME_CHARS_MAX$}", bar.name)) @if bar.name.chars().count() > NAME_CHARS_MAX { "…" }
                        }
                        text x="300" y=(y) dy="4" text-anchor="end" { (format(bar.value)) }
                    }
                }
            }
        }
        @if column.bins.len() > bars.len() { p.meta { "The " (bars.len()) " largest of " (column.bins.len()) " are drawn." } }
    }
}

/// The horizontal axis of a numeric column, whose bins are `step` wide.
fn edge_labels(edges: &[f32], step: f64) -> Html {
    let last = edges.len().saturating_sub(1);
    html! {
        @for (at, edge) in edges.iter().enumerate().filter(|(at, _)| [0, last / 2, last].contains(at)) {
            @let x = format!("{:.1}", 42.0 + (at + 1) as f64 * step);
            path.diagonal d={ "M" (x) " 110v5" } {}
            text x=(x) y="126" dx=[(at == last).then_some(6)] text-anchor=(if at == last { "end" } else { "middle" }) {
                (significant((*edge).into(), 6))
            }
        }
        text x="280" y="126" text-anchor="middle" { "missing" }
    }
}
