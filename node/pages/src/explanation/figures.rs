//! Bars, marked words, and maps over pictures. The labelling page's script draws the same elements.

use fieldmark_explain::{Map, Part, SHADE_MAX};
use image::RgbImage;
use maud::{Html, html};

use crate::layout;

/// Pixels of a side up to which a picture is drawn as squares.
const COARSE_MAX: usize = 64;

/// A row of a chart.
pub(super) struct Bar {
    pub(super) name: String,
    pub(super) value: f64,
    /// The ends of its whisker.
    pub(super) range: [f64; 2],
    pub(super) told: String,
    pub(super) beside: String,
}

/// The class of a shade: `for-3`, `against-1`.
fn class(shade: i8) -> Option<String> {
    (shade != 0).then(|| {
        format!(
            "{}-{}",
            if shade > 0 { "for" } else { "against" },
            shade.unsigned_abs()
        )
    })
}

/// What the colours mean.
pub(super) fn key(positive: &str, negative: &str) -> Html {
    html! {
        ul.legend {
            li { span.word.(class(SHADE_MAX).unwrap_or_default()) { "+" } (positive) }
            li { span.word.(class(-SHADE_MAX).unwrap_or_default()) { "−" } (negative) }
            li { "no colour: small or within the margin of error" }
        }
    }
}

/// Bars to both sides of an axis, in one scale.
pub(super) fn bars(bars: &[Bar]) -> Html {
    let ends = || bars.iter().flat_map(|bar| bar.range);
    let (low, high) = (ends().fold(0.0, f64::min), ends().fold(0.0, f64::max));
    let share = |length: f64| format!("{:.2}%", 100.0 * length / (high - low).max(f64::MIN_POSITIVE));
    let at = |value: f64| share(value - low);
    html! {
        table.amounts {
            @for bar in bars {
                @let [from, to] = bar.range;
                tr {
                    th scope="row" { bdi { (bar.name) } }
                    td.chart {
                        svg width="100%" height="20" aria-hidden="true" {
                            rect class=(if bar.value < 0.0 { "against" } else { "for" })
                                x=(at(bar.value.min(0.0))) width=(share(bar.value.abs())) y="3" height="14" {}
                            line.axis x1=(at(0.0)) x2=(at(0.0)) y1="-4" y2="24" {}
                            line.whisker x1=(at(from)) x2=(at(to)) y1="10" y2="10" {}
                        }
                    }
                    td.number { (bar.told) }
                    td.key { (bar.beside) }
                }
            }
        }
    }
}

/// A text whose words have their shades; `told` is what each added.
pub(super) fn words(parts: &[Part], told: impl Fn(&Part) -> String) -> Html {
    html! {
        div.words {
            @for column in parts.chunk_by(|one, next| one.column == next.column) {
                @if let Some(name) = column.first().and_then(|part| part.column.as_ref()) { p.key { bdi { (name) } } }
                p dir="auto" {
                    @for part in column {
                        span.word.(class(part.shade).unwrap_or_default()) title=(told(part)) { (part.name) } (part.after)
                    }
                }
            }
        }
    }
}

/// A picture, and the same under its regions, each with its shade and title.
pub(super) fn map(map: &Map, cells: &[(i8, String)], caption: &str) -> Html {
    let address = png(map).unwrap_or_default();
    let is_coarse = map.width.max(map.height) <= COARSE_MAX;
    let edge = |at: usize, of: usize, all: usize| 100.0 * (at * all / of.max(1)) as f64 / all.max(1) as f64;
    let percent = |value: f64| format!("{value:.2}%");
    html! {
        div.pictures.coarse[is_coarse] {
            figure { img src=(address) alt=(caption); figcaption { (caption) } }
            figure {
                div.over {
                    img src=(address) alt="";
                    svg width="100%" height="100%" role="img" aria-label="Image regions; the table lists the most important ones" {
                        @for (at, (shade, title)) in cells.iter().enumerate() {
                            @let [left, right] = [0, 1].map(|next| edge(at % map.across + next, map.across, map.width));
                            @let [top, bottom] = [0, 1].map(|next| edge(at / map.across + next, map.down, map.height));
                            rect.region.(class(*shade).unwrap_or_default()) x=(percent(left)) y=(percent(top))
                                width=(percent(right - left)) height=(percent(bottom - top)) { title { (title) } }
                            @if *shade != 0 {
                                text x=(percent(left.midpoint(right))) y=(percent(top.midpoint(bottom))) {
                                    @if *shade > 0 { "+" } @else { "−" }
                                }
                            }
                        }
                    }
                }
                figcaption { (map.across) " × " (map.down) " regions" }
            }
        }
    }
}

/// The picture as an address that holds it.
fn png(map: &Map) -> Option<String> {
    let picture = map.picture.colour();
    let (width, height) = (picture.width.try_into().ok()?, picture.height.try_into().ok()?);
    layout::png(&RgbImage::from_raw(width, height, picture.bytes.clone())?)
}
