//! How precise scores were planned to be and how precise they came, in a row for each setting.

use fieldmark_node_core::views::board::Fixed;
use maud::{Html, html};

use super::field::{axis, key};
use super::scale::Scale;
use crate::layout::Region;
use crate::simulation::HalfWidth;

/// Height of a row's drawing, in pixels.
const HEIGHT: u32 = 32;

/// The section.
pub(crate) fn half_widths(rows: &[HalfWidth]) -> Html {
    let values = rows.iter().flat_map(|row| [0.0, row.planned, row.simulated]);
    let scale = Scale::over(values.map(Fixed::from_f64));
    Region::new("half-widths", "Uncertainty").around(html! {
        p.note { "Half-widths of the 95% confidence intervals of the field scores. Smaller is more precise." }
        ul.legend aria-label="How to read the plots" {
            li { (key(12, html! { circle.dot cx="6" cy="8" r="5" {} })) "simulated" }
            li { (key(12, html! { circle.lab cx="6" cy="8" r="5" {} })) "planned" }
        }
        table.field role="table" {
            caption.hidden { "Planned and simulated half-widths" }
            thead role="rowgroup" {
                tr role="row" {
                    th.name role="columnheader" scope="col" { "Setting" }
                    th.plot role="columnheader" scope="col" { span.hidden { "Half-width" } (axis(&scale, false)) }
                    th.number role="columnheader" scope="col" { "Simulated" }
                    th.number role="columnheader" scope="col" { "Planned" }
                }
            }
            tbody role="rowgroup" { @for row in rows { (line(row, &scale)) } }
        }
    })
}

fn line(row: &HalfWidth, scale: &Scale) -> Html {
    let (planned, simulated) = (Fixed::from_f64(row.planned), Fixed::from_f64(row.simulated));
    let middle = HEIGHT / 2;
    html! {
        tr role="row" {
            th.name role="rowheader" scope="row" { (row.setting) }
            td.plot role="cell" {
                svg.intervals width="100%" height=(HEIGHT) aria-hidden="true" {
                    @for x in scale.ticks().into_iter().map(|tick| scale.at(tick)) {
                        line.grid x1=(x) x2=(x) y1="-100%" y2="200%" {}
                    }
                    line.drop x1=(scale.at(planned)) x2=(scale.at(simulated)) y1=(middle) y2=(middle) {}
                    circle.dot cx=(scale.at(simulated)) cy=(middle) r="5" {}
                    circle.lab cx=(scale.at(planned)) cy=(middle) r="5" {}
                }
            }
            td.number.score role="cell" { strong { "±" (format!("{:.3}", row.simulated)) } }
            td.number.lab role="cell" {
                span.label aria-hidden="true" { "Planned " } "±" (format!("{:.3}", row.planned))
            }
        }
    }
}
