//! Models that were compared on the same records: a row for each with its ranks, its score and the interval.

use fieldmark_node_core::views::board::Fixed;
use fieldmark_results::{LocalScores, MetricInfo};
use maud::{Html, html};

use super::field::axis;
use super::scale::Scale;
use crate::layout::Region;
use crate::metrics::{number, title};
use crate::text;

/// Height of a row's drawing, in pixels.
const HEIGHT: u32 = 40;
const MIDDLE: u32 = HEIGHT / 2;

/// The section. Models are in the order of their rows.
pub(crate) fn ranked(models: &[&LocalScores], metric: &MetricInfo) -> Html {
    let ends = models.iter().filter_map(|model| model.overall.as_ref());
    let scale = Scale::over(
        ends.flat_map(|overall| [overall.lo, overall.value, overall.hi])
            .map(Fixed::from_f64),
    );
    let balanced = models.iter().any(|model| model.balanced.is_some());
    Region::new("ranks", "Ranking").around(html! {
        p.note {
            "Metric: " (title(metric)) ", with 95% confidence intervals. A rank set is the range of ranks a model could have."
            @if balanced { " Balanced accuracy weights all classes equally, regardless of their size." }
        }
        table.field role="table" {
            caption.hidden { "Models with their ranks, scores and 95% confidence intervals, best first" }
            thead role="rowgroup" {
                tr role="row" {
                    th.rank role="columnheader" scope="col" { "Rank" }
                    th.name role="columnheader" scope="col" { "Model" }
                    th.plot role="columnheader" scope="col" { span.hidden { "95% CI" } (axis(&scale, metric.percentage)) }
                    th.number role="columnheader" scope="col" { "Score" }
                    @if balanced { th.number role="columnheader" scope="col" { "Balanced accuracy" } }
                }
            }
            tbody role="rowgroup" {
                @for model in models { (line(model, models.len(), (&scale, metric), balanced)) }
            }
        }
    })
}

fn line(model: &LocalScores, count: usize, (scale, metric): (&Scale, &MetricInfo), balanced: bool) -> Html {
    let [best, worst] = model.ranks;
    html! {
        tr role="row" {
            td.rank role="cell" {
                span.set {
                    span.label aria-hidden="true" { "Rank " }
                    (best) @if worst > best { "–" (worst) }
                }
                svg.strip width=(count * 9) height="8" aria-hidden="true" {
                    @for (at, place) in (1..=count as u64).enumerate() {
                        rect .in[place >= best && place <= worst] x=(at * 9) width="7" height="8" rx="1.5" {}
                    }
                }
            }
            th.name role="rowheader" scope="row" { bdi { (model.name) } }
            td.plot role="cell" { (plot(model, scale)) }
            td.number.score role="cell" {
                @match &model.overall {
                    Some(overall) => {
                        strong { (number(metric, overall.value)) } " "
                        span.interval { "[" (number(metric, overall.lo)) ", " (number(metric, overall.hi)) "]" }
                    },
                    None => span.none { "–" },
                }
            }
            @if balanced {
                td.number.lab role="cell" {
                    span.label aria-hidden="true" { "Balanced accuracy " }
                    (model.balanced.map_or_else(|| "–".to_owned(), text::percent))
                }
            }
        }
    }
}

/// A whisker from end to end, and a dot for the score.
fn plot(model: &LocalScores, scale: &Scale) -> Html {
    html! {
        svg.intervals width="100%" height=(HEIGHT) aria-hidden="true" {
            @for x in scale.ticks().into_iter().map(|tick| scale.at(tick)) {
                line.grid x1=(x) x2=(x) y1="-100%" y2="200%" {}
            }
            @if let Some(overall) = &model.overall {
                @let [lo, hi, value] = [overall.lo, overall.hi, overall.value].map(|end| scale.at(Fixed::from_f64(end)));
                line.full x1=(lo) x2=(hi) y1=(MIDDLE) y2=(MIDDLE) {}
                @for end in [&lo, &hi] { line.full x1=(end) x2=(end) y1=(MIDDLE - 5) y2=(MIDDLE + 5) {} }
                circle.dot cx=(value) cy=(MIDDLE) r="5" {}
            }
        }
    }
}
