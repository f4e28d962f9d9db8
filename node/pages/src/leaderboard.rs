//! The leaderboard: first the scores, then what a buyer asks and the trend, and the details folded away. The same sections
//! serve a node's pages, static sites and the standalone file.

use std::collections::BTreeMap;

use crate::directions::Directions;
use fieldmark_api::boards::{Disclosures, Party};
use fieldmark_api::challenges::Speed;
use fieldmark_api::challenges::SubmissionRow;
use fieldmark_api::marketplace::trust_command;
use fieldmark_api::notices::Notice;
use fieldmark_node_core::views::board::{Board, Cell, Estimate, ModelRow, Trend};
use fieldmark_protocol::RecordId;
use fieldmark_protocol::challenge::Slice;
use fieldmark_protocol::task::ExternalModel;
use maud::{Html, html};

use crate::identity::Identities;
use crate::layout::{PageHost, on_node, trust_policy};
use crate::phase;
use crate::text;

pub(crate) mod class_shares;
mod committee;
mod differences;
mod disclosures;
mod evidence;
mod field;
mod groups;
mod half_widths;
mod metrics;
mod moves;
mod overview;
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
    pub(crate) speeds: &'a BTreeMap<RecordId, Speed>,
    pub(crate) trend: Option<&'a Trend>,
    pub(crate) identities: &'a Identities,
    pub(crate) directions: Option<&'a Directions>,
}

impl Setting<'_> {
    /// Whether the model of this name has a page to link to. External models have none.
    fn has_page(&self, name: &str) -> bool {
        self.host != PageHost::File && ExternalModel::parse(name).is_none()
    }

    /// A model's name, as a link where there is a page behind it.
    fn model(&self, row: &ModelRow) -> Html {
        let name = text::reference(&row.name);
        html! {
            @if self.has_page(&row.name) { a href={ "/models/" (row.release) } { (name) } } @else { (name) }
        }
    }

    /// An identity with its name and fingerprint, linked where there are publishers' pages.
    fn party(&self, party: &Party) -> Html {
        match self.host {
            PageHost::File => html! {
                span.identity title=(party.identity) {
                    @if let Some(name) = &party.name { bdi { (name) } " " }
                    code.key { (party.identity.fingerprint()) }
                }
            },
            _ => self.identities.byline(party.identity, party.name.as_deref()),
        }
    }

    /// A model's publisher.
    fn publisher(&self, board: &Board, row: &ModelRow) -> Html {
        let Some(identity) = row.author else {
            return html! {};
        };
        let mut authors = board.publication.authors.iter();
        let known = authors.find(|author| author.identity == identity);
        let name = known.and_then(|author| author.name.clone());
        html! { span.by { "by " (self.party(&Party { identity, name })) } }
    }
}

/// All sections for a board in any phase.
pub(crate) fn sections(
    board: &Board,
    disclosures: &Disclosures,
    submissions: &[SubmissionRow],
    setting: &Setting<'_>,
    reports: u64,
) -> Html {
    let is_released = board.phase == "released";
    let all_notices = board.all_notices(disclosures);
    html! {
        (crate::notices::alerts(&all_notices, setting.host))
        @if is_released {
            (crate::findings::headlines(&board.conclusion()))
            (field::section(board, setting)) (result::section(board)) (crate::findings::of_board(board)) (sites(board)) (differences::section(board, setting))
            (shares(board))
        } @else { (status(board, reports)) }
        (overview::facts(board, disclosures, setting))
        @if let Some(directions) = setting.directions { (crate::joining::series(directions)) }
        @if !is_released { (entered(board, setting)) }
        @if let Some(trend) = setting.trend { (trend::section(board, trend, setting)) }
        (crate::contract::section(&board.name, board.contract.as_deref()))
        section.folds aria-labelledby="details" {
            h2 #details { "Details" }
            (notices(board, &all_notices))
            @if is_released { (results_in_detail(board, setting)) }
            (disclosures::folds(disclosures, submissions, setting))
            (fold("Privacy and trust assumptions", privacy::section(board)))
            (fold("Committee", committee::section(board, setting.identities)))
            (fold("Uncertainty", evidence::uncertainty(board)))
            (fold("Downloads and hashes", evidence::reproduce(board, setting)))
        }
    }
}

fn results_in_detail(board: &Board, setting: &Setting<'_>) -> Html {
    html! {
        (fold(if board.has_slices() { "Scores by slice" } else { "Calibration" }, slices::section(board, setting)))
        (fold("Lab vs. field ranking", moves::section(board)))
        (fold("Comparison with parent release", parents::section(board, setting)))
        (fold("Leave-one-group-out analysis", groups::section(board, setting)))
        (fold("Additional metrics", metrics::section(board, setting)))
        (fold("ROC, precision-recall and calibration curves", metrics::curves(board)))
        (fold("Pairwise strength", strengths::section(board, setting)))
        (fold("Latency and energy", speed::section(board, setting)))
        (fold("Sample size and privacy budget", figures(board)))
    }
}

/// A collapsed section; nothing if it is empty.
fn fold(title: &str, content: Html) -> Html {
    let content = content.into_string();
    html! { @if !content.is_empty() { details.fold { summary { (title) } (Html::from_already_escaped(content)) } } }
}

/// The scores of a simulated board and their trend, without what is said of records, committee and machines.
pub(crate) fn simulated(board: &Board, setting: &Setting<'_>) -> Html {
    html! {
        @if board.phase == "released" {
            (warnings(board))
            (crate::findings::headlines(&board.conclusion()))
            (result::section(board))
            (figures(board))
            (field::section(board, setting))
            (crate::findings::of_board(board))
            (sites(board))
            (differences::section(board, setting))
            (shares(board))
            (slices::section(board, setting))
            (groups::section(board, setting))
            (metrics::section(board, setting))
            (metrics::curves(board))
            (strengths::section(board, setting))
            (moves::section(board))
        } @else { (status(board, board.contributors)) (notices(board, &board.all_notices(&Disclosures::default()))) (entered(board, setting)) }
        @if let Some(trend) = setting.trend { (trend::section(board, trend, setting)) }
    }
}

/// The scores of a released board alone, without its warnings.
pub(crate) fn scores(board: &Board, setting: &Setting<'_>) -> Html {
    html! {
        (crate::findings::headlines(&board.conclusion()))
        (field::section(board, setting))
        (crate::findings::of_board(board))
        (sites(board))
        (slices::section(board, setting))
    }
}

fn sites(board: &Board) -> Html {
    html! { @if let Some(sites) = &board.sites { (crate::forest::section(sites, board.metric_label())) } }
}

fn shares(board: &Board) -> Html {
    class_shares::section(&board.class_shares, "records")
}

/// Why there is no result.
fn status(board: &Board, reports: u64) -> Html {
    html! {
        section.result aria-label="Result" {
            p.headline { (phase::sentence(board, reports)) }
            @if let Some(reason) = &board.abort { p { "Reason: " q { (reason) } } }
        }
    }
}

/// Before the release, or without one: what was pre-registered, and no number.
fn entered(board: &Board, setting: &Setting<'_>) -> Html {
    html! {
        section aria-labelledby="entered" {
            h2 #entered { "Models entered" }
            ul.tags { @for row in &board.models { li { (setting.model(row)) (setting.publisher(board, row)) } } }
            p.note { "Every entered model stays on the leaderboard, even if it is withdrawn later." }
        }
        @if board.has_slices() { section aria-labelledby="slices" {
            h2 #slices { "Slices" }
            dl.slices-list {
                @for name in &board.slices {
                    div {
                        dt { (name) @if board.has_baseline() && *name == board.clean_slice { span.key { " – lab baseline" } } }
                        dd { (description(setting, name)) }
                    }
                }
            }
        } }
    }
}

/// The warnings for the top of a page, and how to accept a committee.
pub(crate) fn warnings(board: &Board) -> Html {
    let committee = board.committee.iter().map(|seat| seat.identity);
    html! {
        (banners(board.conclusion().warnings))
        @if board.committee.iter().any(|seat| !seat.trusted) {
            p.note {
                "Not accepted by " (trust_policy()) "."
                (on_node(html! { " If you trust this committee, run " code.typed { (trust_command(committee)) } }))
            }
        }
    }
}

/// A banner for each warning.
pub(crate) fn banners(warnings: impl IntoIterator<Item = impl ToString>) -> Html {
    html! { @for warning in warnings { p.banner.warn.typed { span aria-hidden="true" { "⚠ " } (warning.to_string()) } } }
}

/// Notices are expanded if they change how the scores are to be read.
fn notices(board: &Board, all: &[Notice]) -> Html {
    let is_open = board.weights.is_some()
        || board.ranking.is_some()
        || board.committee.iter().any(|seat| seat.key_invalid);
    html! {
        (crate::notices::notes(all, is_open))
        @if let Some(prompt) = &board.prompt {
            (fold("Prompt and scorer, the same for every company", html! { pre tabindex="0" { (prompt) } }))
        }
    }
}

fn figures(board: &Board) -> Html {
    html! {
        dl.figures {
            div { dt { "Companies" } dd { (text::count(board.contributors)) } }
            @let counted = if board.per_person.is_some() { "Persons (noisy count)" } else { "Source records (noisy count)" };
            (noisy_count(counted, board.records.as_ref()))
            @if let Some(in_use) = &board.in_use {
                (noisy_count("Sampled but unlabelled", in_use.unlabelled.as_ref()))
                @if in_use.logged.is_some() { (noisy_count("Scored from logs", in_use.logged.as_ref())) }
                div {
                    dt { "Request sampling rate" }
                    dd { (format!("{:.1}", 100.0 * in_use.rate.to_f64())) " %" }
                }
            }
            div { dt { "Metric" } dd { (board.metric_label()) } }
            div { dt { "Models × slices" } dd { (board.models.len()) " × " (board.slices.len()) } }
            div { dt { "Privacy budget per " (unit(board)) } dd { "ε = " (board.epsilon) } }
        }
    }
}

fn noisy_count(name: &str, count: Option<&Estimate>) -> Html {
    let value = match count {
        Some(count) => html! {
            "≈ " (text::whole(count.value))
            span.interval { " [" (text::whole(count.lo)) " – " (text::whole(count.hi)) "]" }
        },
        None => html! { "not estimable" },
    };
    html! { div { dt { (name) } dd { (value) } } }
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
    row.slices
        .get(&board.clean_slice)
        .filter(|_| board.has_baseline())
}

/// Field score less clean score, where both are estimated.
fn change(board: &Board, row: &ModelRow) -> Option<f64> {
    Some(row.field.score?.to_f64() - clean(board, row)?.score?.to_f64())
}
