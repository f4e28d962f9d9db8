//! The leaderboard: one sentence, the intervals, the slices, what the field changed, and everything a
//! reader needs to judge the numbers. The same sections serve the site and the file of its own.

use std::collections::BTreeMap;

use fieldmark_node_core::board::{Board, Cell, ModelRow, Trend};
use fieldmark_protocol::RecordId;
use fieldmark_protocol::challenge::Slice;
use fieldmark_protocol::task::ExternalModel;
use maud::{Markup, html};

use crate::identity::{self, Identities};
use crate::layout::PageHost;
use crate::phase;
use crate::text::{self, Digits};
use crate::view::SpeedView;

mod committee;
mod evidence;
mod field;
mod groups;
mod half_widths;
mod metrics;
mod moves;
mod parents;
mod privacy;
mod ranked;
mod result;
mod scale;
mod slices;
mod speed;
mod strengths;
mod trend;

pub(crate) use field::{axis, interval};
pub(crate) use half_widths::half_widths;
pub(crate) use ranked::ranked;
pub(crate) use scale::{Scale, values as cell_values};

/// Where the board stands and what else is known of its slices.
pub(crate) struct Setting<'a> {
    pub(crate) host: PageHost,
    pub(crate) slices: &'a [Slice],
    pub(crate) speeds: &'a BTreeMap<RecordId, SpeedView>,
    pub(crate) trend: Option<&'a Trend>,
    pub(crate) identities: &'a Identities,
}

impl Setting<'_> {
    /// Whether the model of this name has a page to link to. External models have none.
    fn has_page(&self, name: &str) -> bool {
        self.host != PageHost::File && ExternalModel::parse(name).is_none()
    }

    /// A model's name, as a link where there is a page behind it.
    fn model(&self, row: &ModelRow) -> Markup {
        let name = text::reference(&row.name);
        html! {
            @if self.has_page(&row.name) { a href={ "/models/" (row.release) } { (name) } } @else { (name) }
        }
    }

    /// A model's publisher. A standalone file has only the fingerprint.
    fn publisher(&self, row: &ModelRow) -> Markup {
        html! {
            @if let Some(author) = row.author {
                span.by {
                    "by "
                    @match self.identities.get(&author) {
                        Some(publisher) => (identity::byline(publisher)),
                        None => code title=(author) { (author.fingerprint()) },
                    }
                }
            }
        }
    }
}

/// All sections for a board in any phase.
pub(crate) fn sections(board: &Board, setting: &Setting<'_>, reports: u64) -> Markup {
    html! {
        @if board.phase == "released" { (released(board, setting)) } @else { (withheld(board, setting, reports)) }
        @if let Some(trend) = setting.trend { (trend::section(board, trend, setting)) }
        (privacy::section(board))
        (committee::section(board, setting.identities))
        (evidence::section(board, setting))
    }
}

fn released(board: &Board, setting: &Setting<'_>) -> Markup {
    let digits = Digits::for_cells(board.models.iter().map(|row| &row.field));
    html! {
        (result::section(board, digits))
        (warnings(board))
        (figures(board))
        (notices(board))
        (field::section(board, setting, digits))
        (slices::section(board, setting, digits))
        (parents::section(board, setting, digits))
        (groups::section(board, setting, digits))
        (metrics::section(board, setting))
        (strengths::section(board, setting))
        (speed::section(board, setting))
        @if board.in_use.is_none() { (moves::section(board, digits)) }
    }
}

/// The scores of a simulated board and their trend, without what is said of records, committee and machines.
pub(crate) fn simulated(board: &Board, setting: &Setting<'_>) -> Markup {
    let digits = Digits::for_cells(board.models.iter().map(|row| &row.field));
    html! {
        @if board.phase == "released" {
            (result::section(board, digits))
            (figures(board))
            (field::section(board, setting, digits))
            (slices::section(board, setting, digits))
            (groups::section(board, setting, digits))
            (metrics::section(board, setting))
            (strengths::section(board, setting))
            (moves::section(board, digits))
        } @else { (withheld(board, setting, board.contributors)) }
        @if let Some(trend) = setting.trend { (trend::section(board, trend, setting)) }
    }
}

/// The scores of a released board alone.
pub(crate) fn scores(board: &Board, setting: &Setting<'_>) -> Markup {
    let digits = Digits::for_cells(board.models.iter().map(|row| &row.field));
    html! {
        (warnings(board))
        (field::section(board, setting, digits))
        (slices::section(board, setting, digits))
    }
}

/// Before the release, or without one: what was pre-registered, and no number.
fn withheld(board: &Board, setting: &Setting<'_>, reports: u64) -> Markup {
    html! {
        section.result aria-label="Result" {
            p.headline { (phase::sentence(board, reports)) }
            @if let Some(reason) = &board.abort { p { "Reason: " q { (reason) } } }
        }
        (warnings(board))
        (notices(board))
        section aria-labelledby="entered" {
            h2 #entered { "Models entered" }
            ul.tags { @for row in &board.models { li { (setting.model(row)) (setting.publisher(row)) } } }
            p.note { "Every entered model stays on the leaderboard, even if it is withdrawn later." }
        }
        section aria-labelledby="slices" {
            h2 #slices { "Slices" }
            dl.slices-list {
                @for name in &board.slices {
                    div {
                        dt { (name) @if *name == board.clean_slice { span.key { " – lab baseline" } } }
                        dd { (description(setting, name)) }
                    }
                }
            }
        }
    }
}

fn warnings(board: &Board) -> Markup {
    html! {
        @if !board.trusted {
            p.banner.warn {
                strong { span aria-hidden="true" { "⚠ " } "Not accepted by your trust policy. " }
                "At least one aggregator below is not in your policy. A single dishonest aggregator can change any result \
                without being detected."
            }
        }
    }
}

fn notices(board: &Board) -> Markup {
    html! {
        @if !board.notices.is_empty() {
            aside.notices aria-label="Notices" {
                ul { @for notice in &board.notices { li { (notice) } } }
            }
        }
        @if let Some(prompt) = &board.prompt {
            details {
                summary { "Prompt and scorer, the same for every contributor" }
                pre tabindex="0" { (prompt) }
            }
        }
    }
}

fn figures(board: &Board) -> Markup {
    html! {
        dl.figures {
            div { dt { "Contributors" } dd { (text::count(board.contributors)) } }
            div {
                dt { "Source records (noisy count)" }
                @match &board.records {
                    Some(records) => dd {
                        "≈ " (text::whole_value(records))
                        span.interval { " [" (text::whole_interval(records)) "]" }
                    },
                    None => dd { "not estimable" },
                }
            }
            @if let Some(in_use) = &board.in_use {
                div {
                    dt { "Sampled but unlabelled" }
                    @match &in_use.unlabelled {
                        Some(unlabelled) => dd {
                            "≈ " (text::whole_value(unlabelled))
                            span.interval { " [" (text::whole_interval(unlabelled)) "]" }
                        },
                        None => dd { "not estimable" },
                    }
                }
                div {
                    dt { "Request sampling rate" }
                    dd { (format!("{:.1}", 100.0 * text::float(in_use.rate))) " %" }
                }
            }
            div { dt { "Metric" } dd { (fieldmark_api::boards::score_label(&board.metric)) } }
            div { dt { "Models × slices" } dd { (board.models.len()) " × " (board.slices.len()) } }
            div { dt { "Privacy budget per " (unit(board)) } dd { "ε = " (board.epsilon) } }
        }
    }
}

fn description<'a>(setting: &Setting<'a>, name: &str) -> &'a str {
    setting
        .slices
        .iter()
        .find(|slice| slice.name == name)
        .map_or("", |slice| &slice.description)
}

/// What the promise protects, without the words in brackets that say it exactly.
fn unit(board: &Board) -> &str {
    board.unit.split_once(" (").map_or(&board.unit, |(name, _)| name)
}

/// The cell that stands for the lab.
fn clean<'a>(board: &Board, row: &'a ModelRow) -> Option<&'a Cell> {
    // What is served in real use has no lab to compare with.
    row.slices
        .get(&board.clean_slice)
        .filter(|_| board.in_use.is_none())
}

/// Field score less clean score, where both are estimated.
fn change(board: &Board, row: &ModelRow) -> Option<f64> {
    Some(text::float(row.field.score?) - text::float(clean(board, row)?.score?))
}
