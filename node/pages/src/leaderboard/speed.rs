//! Latency, memory and energy beside the scores: of public inputs, on one machine, unprotected by need.

use fieldmark_api::challenges::Speed;
use fieldmark_node_core::views::board::Board;
use maud::{Html, html};

use super::Setting;
use crate::layout::{Region, by_host};
use crate::text;

/// The table of all models, with dashes for those that were not measured; nothing if none was.
pub(super) fn section(board: &Board, setting: &Setting<'_>) -> Html {
    if !board
        .models
        .iter()
        .any(|row| setting.speeds.contains_key(&row.release))
    {
        return html! {};
    }
    Region::new("speed", "Latency and energy").around(html! {
        p.note {
            "Measured on " (by_host("this node", "the machine that wrote this page")) " with each model's public sample \
            input, so no privacy protection is needed. Results vary by machine and are not part of the checkpoint."
        }
        div.scroll role="region" aria-labelledby="speed" tabindex="0" {
            table.plain.speed {
                thead { tr {
                    th scope="col" { "Model" }
                    @for name in ["Median latency (p50)", "p95", "p99", "Memory", "Energy per request"] {
                        th.number scope="col" { (name) }
                    }
                } }
                tbody {
                    @for row in &board.models {
                        tr {
                            th scope="row" { (setting.model(row)) }
                            @for value in values(setting.speeds.get(&row.release)) { td.number { (value) } }
                        }
                    }
                }
            }
        }
    })
}

fn values(speed: Option<&Speed>) -> [String; 5] {
    let none = || "–".to_owned();
    let Some(speed) = speed else {
        return [none(), none(), none(), none(), none()];
    };
    let ms = |time: f64| format!("{time:.3} ms");
    [
        ms(speed.p50_ms),
        ms(speed.p95_ms),
        ms(speed.p99_ms),
        speed.memory_bytes().map_or_else(none, text::bytes),
        speed
            .energy_joules
            .map_or_else(none, |joules| format!("{joules:.3} J")),
    ]
}
