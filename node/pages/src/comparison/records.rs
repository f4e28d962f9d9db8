//! The records on which models disagree, side by side: the first ones for everybody, and all for a script that finds and turns
//! pages, so that a browser draws few however many there are.

use std::path::Path;

use fieldmark_eval::{Answer, Samples, Scored};
use fieldmark_results::Evaluated;
use maud::{Html, html};
use serde_json::json;

use crate::text;

/// Records that can be read without scripts.
const SHOWN: usize = 50;
/// Most records and bytes in a page: browsers open it at once.
const RECORDS_MAX: usize = 20_000;
const BYTES_MAX: usize = 30 << 20;
/// From this score on an answer is marked as right.
const RIGHT: f32 = 0.5;

/// The section; nothing where no two models were compared, or their disagreements were not kept.
pub(super) fn section(found: &Evaluated, samples: &Samples, file: Option<&Path>) -> Html {
    let disputed: Vec<&Scored> = samples
        .records
        .iter()
        .filter(|record| record.is_disputed())
        .collect();
    let (data, held) = data(samples, &disputed);
    html! {
        @if samples.models.len() > 1 && (!disputed.is_empty() || found.disagreements.unwrap_or(0) == 0) {
            section aria-labelledby="disputed" {
                h2 #disputed { "Disagreements" }
                p.note {
                    @if disputed.is_empty() { "There are no records where one model is correct and another is wrong." }
                    @else {
                        "On " (text::plural(disputed.len() as u64, "record")) ", one model is correct and another is wrong."
                    }
                    @if held < disputed.len() { (left_out(file, held)) }
                }
                @if !disputed.is_empty() {
                    (search())
                    p.meta #records-place role="status" {
                        @if disputed.len() > SHOWN {
                            "Showing the first " (SHOWN) ". Enable JavaScript to browse the rest."
                        }
                    }
                    div #records-list { @for record in disputed.iter().take(SHOWN) { (shown(samples, record)) } }
                    script #records-data type="application/json" { (Html::from_already_escaped(data)) }
                }
            }
        }
    }
}

fn left_out(file: Option<&Path>, held: usize) -> Html {
    html! {
        " This page includes the first " (text::count(held as u64))
        @match file {
            Some(file) => { "; the full list is in " code { (file.display()) } "." },
            None => { ", to keep it small enough for a browser." },
        }
    }
}

/// Shown by the script.
fn search() -> Html {
    html! {
        form.search #records-search hidden {
            label for="records-who" { "Model with a wrong prediction" }
            select #records-who { option value="" { "any model wrong" } }
            label for="records-truth" { "Ground truth" }
            select #records-truth { option value="" { "any label" } }
            label for="records-words" { "Search records and predictions" }
            input #records-words type="search" placeholder="Search records and predictions";
            button #records-before type="button" { "Previous" }
            button #records-next type="button" { "Next" }
        }
    }
}

fn shown(samples: &Samples, record: &Scored) -> Html {
    html! {
        article.disputed {
            h3 { bdi { (record.id) } }
            @if let Some(text) = &record.text { p.asked dir="auto" { (text) } }
            @if let Some(truth) = &record.truth { p.truth { "Ground truth: " bdi { (truth) } } }
            ul {
                @for (at, (name, answers)) in samples.models.iter().zip(&record.answers).enumerate() {
                    @let score = record.score(at);
                    li .right[score >= RIGHT] {
                        h4 { span { (mark(score)) } " " bdi { (name) } }
                        p dir="auto" { (answers.first().and_then(said).unwrap_or_default()) }
                    }
                }
            }
        }
    }
}

/// What the model answered; what was read from it is a part of it.
fn said(answer: &Answer) -> Option<&str> {
    answer.text.as_deref().or(answer.read.as_deref())
}

fn mark(score: f32) -> String {
    match score {
        1.0 => "✓".to_owned(),
        0.0 => "✕".to_owned(),
        between => text::percent(f64::from(between)),
    }
}

/// The records for the script, and how many they are. No `<` is in it, so nothing in it ends its element.
fn data(samples: &Samples, disputed: &[&Scored]) -> (String, usize) {
    let mut data = format!("{{\"models\":{},\"records\":[", json!(samples.models));
    let mut held = 0;
    for record in disputed.iter().take(RECORDS_MAX) {
        let answers = record.answers.iter().enumerate();
        let answers: Vec<_> = answers
            .map(|(at, answers)| {
                let score = record.score(at);
                json!([mark(score), score >= RIGHT, answers.first().and_then(said)])
            })
            .collect();
        let row = json!([record.id, record.text, record.truth, answers]).to_string();
        if data.len() + row.len() > BYTES_MAX {
            break;
        }
        if held > 0 {
            data.push(',');
        }
        data.push_str(&row);
        held += 1;
    }
    data.push_str("]}");
    (data.replace('<', "\\u003c"), held)
}
