//! How models answered: times, tokens and costs, as far as they are known.

use fieldmark_results::{Answering, LocalScores};
use maud::{Html, html};

use crate::text;

type Column = (&'static str, fn(&Answering) -> Option<String>);

const COLUMNS: [Column; 9] = [
    ("Engine", |model| model.engine.clone()),
    ("Quantization", |model| model.quantization.clone()),
    ("Responses/s", |model| {
        model.answers_per_second.map(|rate| text::quantity(rate, ""))
    }),
    ("Median latency (p50)", |model| {
        model.half_within.map(|seconds| text::quantity(seconds, " s"))
    }),
    ("Input tokens", |model| model.tokens_in.map(text::count)),
    ("Output tokens", |model| model.tokens_out.map(text::count)),
    ("Cost", |model| model.cost.map(|cost| format!("{cost:.2}"))),
    ("Unparsed responses", |model| {
        (model.unread > 0).then(|| text::count(model.unread))
    }),
    ("Weights", |model| model.digest.clone()),
];

/// A column for everything that is known of any model.
pub(super) fn section(models: &[&LocalScores]) -> Html {
    let known = |(_, cell): &Column| {
        models
            .iter()
            .filter_map(|model| model.answering.as_ref())
            .any(|model| cell(model).is_some())
    };
    let columns: Vec<Column> = COLUMNS.into_iter().filter(known).collect();
    html! {
        @if !columns.is_empty() {
            section aria-labelledby="answering" {
                h2 #answering { "Latency and token usage" }
                div.scroll.fit role="region" aria-labelledby="answering" tabindex="0" {
                    table.plain {
                        thead { tr {
                            th scope="col" { "Model" }
                            @for (name, _) in &columns { th.number scope="col" { (name) } }
                        } }
                        tbody { @for model in models { (line(model, &columns)) } }
                    }
                }
            }
        }
    }
}

fn line(model: &LocalScores, columns: &[Column]) -> Html {
    html! {
        tr {
            th scope="row" { bdi { (model.name) } }
            @for (_, cell) in columns {
                td.number { (model.answering.as_ref().and_then(cell).unwrap_or_else(|| "–".to_owned())) }
            }
        }
    }
}
