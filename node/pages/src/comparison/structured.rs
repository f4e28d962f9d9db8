//! The sections for structured kinds: metrics by type, and the worst records as people look at them.

use fieldmark_eval::{Samples, WorstRecord};
use fieldmark_results::{Evaluated, Mark, MarkedPassage, RecordDisplay};
use maud::{Html, html};

use crate::{metrics, text};

/// Characters of a passage that are shown.
const PASSAGE_CHARACTERS_MAX: usize = 300;

pub(super) fn breakdown(found: &Evaluated) -> Html {
    html! {
        @for table in metrics::breakdown(found, usize::MAX) {
            section {
                h2 { (table.title) }
                div.scroll.fit role="region" aria-label=(table.title) tabindex="0" {
                    table.plain {
                        thead { tr { @for name in &table.header { th scope="col" { (name) } } } }
                        tbody { @for row in &table.rows { tr { @for cell in row { td { bdi { (cell) } } } } } }
                    }
                }
            }
        }
    }
}

pub(super) fn worst(samples: &Samples) -> Html {
    html! {
        @if !samples.worst.is_empty() {
            section aria-labelledby="worst" {
                h2 #worst { "Worst records" }
                p.note {
                    "The " (text::plural(samples.worst.len() as u64, "record")) " with the lowest mean score (" code { (samples.metric) } "). Marks: "
                    (marked(Mark::Correct, "correct", "")) " " (marked(Mark::Missing, "missed", "")) " " (marked(Mark::Spurious, "incorrect", ""))
                }
                @for record in &samples.worst {
                    article.disputed {
                        h3 { bdi { (record.id) } }
                        @if let Some(query) = &record.query { p.asked dir="auto" { (query) } }
                        ul {
                            @for ((name, score), shown) in samples.models.iter().zip(&record.scores).zip(&record.displays) {
                                li .right[*score >= 1.0] {
                                    h4 { span { (text::percent(*score)) } " " bdi { (name) } }
                                    @if let Some(shown) = shown { (display(record, shown)) }
                                }
                            }
                        }
                    }
                }
            }
        }
    }
}

fn display(record: &WorstRecord, shown: &RecordDisplay) -> Html {
    match shown {
        RecordDisplay::Text(lines) => html! {
            @for (caption, parts) in lines {
                p.truth { (caption) }
                p dir="auto" {
                    @for part in parts {
                        @if let Some(mark) = part.mark { (marked(mark, &part.text, &part.label)) } @else { (part.text) }
                    }
                }
            }
        },
        RecordDisplay::Ranking(passages) => html! { @for one in passages { (passage(one)) } },
        RecordDisplay::Boxes(marked) => record
            .image
            .clone()
            .and_then(|picture| super::boxes::draw(picture, marked))
            .unwrap_or_default(),
    }
}

fn passage(passage: &MarkedPassage) -> Html {
    let rank = passage
        .rank
        .map_or_else(|| "not retrieved".to_owned(), |rank| format!("rank {rank}"));
    let relevance = if passage.mark == Mark::Spurious {
        "not relevant"
    } else {
        "relevant"
    };
    let whole = passage.text.as_deref().unwrap_or("(not in the corpus)");
    let start: String = whole.chars().take(PASSAGE_CHARACTERS_MAX).collect();
    html! {
        p.truth { (marked(passage.mark, &rank, relevance)) " " bdi { (passage.id) } }
        p dir="auto" { (start) @if start.len() < whole.len() { "…" } }
    }
}

pub(super) fn class(mark: Mark) -> &'static str {
    match mark {
        Mark::Correct => "correct",
        Mark::Missing => "missed",
        Mark::Spurious => "incorrect",
    }
}

fn marked(mark: Mark, text: &str, label: &str) -> Html {
    let class = class(mark);
    html! { mark class=(class) title=(class) { (text) @if !label.is_empty() { " " small { (label) } } } }
}
