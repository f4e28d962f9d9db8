//! The page of compared models, as a file of its own: who is better, where, how fast, and the records that tell models apart.
//!
//! It opens from a disk without a server and asks nobody. Records and answers are texts wherever they stand; the script that
//! finds records (`comparison.js`) writes them as text too.

use std::path::Path;

use fieldmark_eval::{Samples, conclusion};
use fieldmark_results::{Conclusion, Evaluated, LocalScores, MetricInfo};
use maud::{Html, html};

use crate::layout::{Document, PageHost};
use crate::{leaderboard, metrics, text};

mod answering;
mod boxes;
mod classes;
mod records;
mod structured;
#[cfg(test)]
mod tests;

/// The page as one self-contained HTML file. `samples` has the answers that `found` was made of.
#[must_use]
pub fn comparison(found: &Evaluated, samples: &Samples, disagreements_file: Option<&Path>) -> String {
    let models = conclusion::ranked(found);
    let metric = conclusion::headline(found, metric(found));
    let is_ranked = found.conclusion.models.iter().any(|model| model.ranks.is_some());
    let columns = Vec::from_iter(
        models
            .iter()
            .map(|model| (model.name.as_str(), &model.metrics, model.curves.as_ref())),
    );
    let body = html! {
        p.eyebrow { "Model comparison on the same records" }
        h1 { bdi { (found.dataset) } }
        (verdict(&found.conclusion))
        (facts(found))
        (notes(&found.conclusion.notes))
        @if let Some((analysis, within)) = conclusion::within_sites(found) {
            (crate::forest::section(analysis, &metrics::title(within)))
            section aria-labelledby="pooled" {
                h2 #pooled { "Pooled over all sites" }
                p.note { "Everything below is pooled. " (metrics::POOLED_NOTE) }
            }
        } @else if is_ranked || models.len() == 1 || found.scoring.is_none() { (leaderboard::ranked(&models, &metric)) }
        (crate::findings::of_evaluation(&models, &found.conclusion))
        (persons(found, &models, &metric))
        @if let Some(scoring) = found.scoring.as_ref().filter(|scoring| !scoring.metrics.is_empty()) {
            section aria-labelledby="metrics" {
                h2 #metrics { @if found.sites.is_some() { "Pooled metrics" } @else { "Metrics" } }
                (metrics::section(scoring, &columns))
            }
        }
        (classes::slices(&models, &metric))
        (classes::section(found, &models))
        (structured::breakdown(found))
        (structured::worst(samples))
        (answering::section(&models))
        (records::section(found, samples, disagreements_file))
    };
    Document::fixed(&found.dataset, PageHost::Comparison, body).into_string()
}

fn verdict(conclusion: &Conclusion) -> Html {
    let sentences = Vec::from_iter(conclusion.headlines.iter().chain(&conclusion.statements));
    html! {
        @for warning in &conclusion.warnings { p.banner.warn.typed { span aria-hidden="true" { "⚠ " } bdi { (warning) } } }
        @if let [first, others @ ..] = sentences.as_slice() {
            section.result aria-label="Verdict" { p.headline { bdi { (first) } } @for line in others { p { bdi { (line) } } } }
        }
    }
}

/// What a score is, in a few words.
fn metric(found: &Evaluated) -> &str {
    let overall = found.models.iter().find_map(|model| model.overall.as_ref());
    match overall.map_or("accuracy", |overall| overall.metric.as_str()) {
        "accuracy" => "accuracy",
        "exact_match" => "exact match",
        "f1" => "F1 (word overlap with the reference)",
        "rouge_l" => "ROUGE-L (longest common subsequence with the reference)",
        "chrf" => "chrF (character n-gram overlap with the reference)",
        "json" => "the fraction of correct JSON fields",
        "judge" => "LLM-judge score (not ground truth)",
        other => other,
    }
}

fn facts(found: &Evaluated) -> Html {
    html! {
        dl.facts {
            div { dt { "Records" } dd { (text::count(found.records)) } }
            @if let Some(persons) = found.persons { div { dt { "Persons" } dd { (text::count(persons)) } } }
            @if let Some(note) = metrics::weights_note(found) { div { dt { "Weighted by" } dd { bdi { (note) } } } }
            @if let Some(task) = &found.task { div { dt { "Task" } dd { bdi { (task) } } } }
            @if let Some(label) = &found.label { div { dt { "Label" } dd { bdi { (label) } } } }
            @if let Some(baseline) = &found.baseline {
                div {
                    dt { "Majority-class baseline" }
                    dd { (text::percent(baseline.score)) " (always “" bdi { (baseline.class) } "”)" }
                }
            }
            @if !found.asked.is_empty() {
                div { dt { "Servers" } dd { @for server in &found.asked { div { (server) } } } }
            }
        }
    }
}

fn persons(found: &Evaluated, models: &[&LocalScores], metric: &MetricInfo) -> Html {
    html! {
        @if let Some(note) = metrics::persons_note(found) {
            section aria-labelledby="persons" {
                h2 #persons { bdi { (metric.label) } ", " (metrics::per_person_title(found.scoring.as_ref())) }
                p.note { (note) }
                dl.facts {
                    @for model in models {
                        div { dt { bdi { (model.name) } } dd { (metrics::estimate(metric, model.per_person.as_ref())) } }
                    }
                }
            }
        }
    }
}

fn notes(notes: &[String]) -> Html {
    html! {
        @if !notes.is_empty() {
            aside.notices aria-label="Notes" { ul { @for note in notes { li { (note) } } } }
        }
    }
}
