//! The page of a simulated challenge: the verdict, the plan beside what came, and the board and trend of one run as a real challenge
//! would have them. Nobody shall take it for a result, on a screen or on paper, so its name, its heading, a line that stays in view and the
//! headings of the board say what it is.

use std::collections::BTreeMap;

use fieldmark_node_core::views::board::{Board, Trend};
use maud::{Html, html};

use crate::identity::Identities;
use crate::layout::{Document, PageHost, Region};
use crate::leaderboard::{self, Setting};

/// A simulated challenge.
#[derive(Debug, Clone, PartialEq)]
pub struct SimulationPage<'a> {
    /// What was simulated.
    pub title: &'a str,
    /// What the simulation says, in a sentence.
    pub verdict: &'a str,
    /// Names and values of what was simulated.
    pub facts: Vec<(&'a str, String)>,
    /// The plan beside what came.
    pub comparison: Vec<Comparison>,
    /// The precision that was planned and the one that came, in each of the settings that were tried.
    pub half_widths: Vec<HalfWidth>,
    /// Seed of the run that the board is of.
    pub seed: u64,
    /// The board and trend of that run, or why a real challenge could have none.
    pub run: Result<(&'a Board, &'a Trend), String>,
}

/// Something that was planned and came, in words.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Comparison {
    pub what: String,
    pub planned: String,
    pub simulated: String,
}

/// Half-widths of the 95% intervals of field scores, as parts of 1.
#[derive(Debug, Clone, PartialEq)]
pub struct HalfWidth {
    /// What differs from the others, such as `ε = 2` or `40 sites`.
    pub setting: String,
    pub planned: f64,
    pub simulated: f64,
}

/// The page as one self-contained HTML file: style inside, no script, nothing loaded.
#[must_use]
pub fn simulation(page: &SimulationPage<'_>) -> String {
    let body = html! {
        p.banner.simulation { strong { "Simulation." } " All results on this page are simulated, not measured." }
        h1 { "Simulation: " (page.title) }
        section.result aria-label="Verdict" { p.headline { (page.verdict) } }
        (facts(&page.facts))
        @if !page.comparison.is_empty() { (comparison(&page.comparison)) }
        @if !page.half_widths.is_empty() { (leaderboard::half_widths(&page.half_widths)) }
        section.simulated aria-labelledby="run" {
            h2 #run { "One run, with seed " (page.seed) }
            @match &page.run {
                Ok((board, trend)) => {
                    p.scenario { (board.scenario) }
                    p.note { "The leaderboard from one simulated run of the challenge. A different seed gives different results." }
                    (run(board, trend))
                },
                Err(why) => p.note { "No leaderboard is available: " (why) "." },
            }
        }
    };
    Document::fixed(&format!("Simulation: {}", page.title), PageHost::Simulation, body).into_string()
}

fn run(board: &Board, trend: &Trend) -> Html {
    let setting = Setting {
        directions: None,
        host: PageHost::File,
        slices: &[],
        speeds: &BTreeMap::new(),
        trend: Some(trend),
        identities: Identities::NONE,
    };
    leaderboard::simulated(board, &setting)
}

fn facts(facts: &[(&str, String)]) -> Html {
    html! {
        @if !facts.is_empty() {
            dl.facts { @for (name, value) in facts { div { dt { (name) } dd { (value) } } } }
        }
    }
}

fn comparison(rows: &[Comparison]) -> Html {
    Region::new("plan", "Planned vs. simulated").around(html! {
        div.scroll.fit role="region" aria-labelledby="plan" tabindex="0" {
            table.plain {
                thead { tr { th scope="col" { "" } th scope="col" { "Planned" } th scope="col" { "Simulated" } } }
                tbody {
                    @for row in rows {
                        tr { th scope="row" { (row.what) } td { (row.planned) } td { (row.simulated) } }
                    }
                }
            }
        }
    })
}
