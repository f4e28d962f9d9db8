//! Campaigns: a model that gets better on data which stays with its owners. Their list, and the page of one with its rounds, what
//! they cost, and what came of it.

use std::collections::BTreeMap;

use fieldmark_api::budgets::format_epsilon;
use fieldmark_api::campaigns::{HeldOutScores, StepKind, Verdict};
use fieldmark_api::per_person;
use fieldmark_node_core::series::campaigns::{CampaignStep, CampaignSummary, NamedRelease, Participant};
use fieldmark_node_core::views::board::Board;
use fieldmark_protocol::campaign::CampaignKind;
use maud::{Html, html};

use crate::catalogue::worse_badge;
use crate::identity::Identities;
use crate::layout::{Document, PageHost, Region, Section};
use crate::leaderboard::{self, Setting};
use crate::phase;
use crate::text;
use crate::view::{CampaignPage, Site};

mod table;

pub use table::table_report;

/// Height of the drawing, in pixels, and what is left free above and below.
const HEIGHT: f64 = 150.0;
const MARGIN: f64 = 16.0;

/// All campaigns a node knows, in the order given.
#[must_use]
pub fn campaigns(site: Site, all: &[CampaignSummary]) -> Html {
    let body = html! {
        h1 { "Campaigns" }
        p.scenario {
            "Federated training on data that stays with its owners. Companies send secret shares of their histograms, class sums or \
                clipped gradients. A committee adds noise, and every node computes the same weight update."
        }
        @if all.is_empty() {
            p.empty { "No campaigns yet. Create one with " code { "fieldmark campaign create --improve MODEL" } "." }
        }
        ul.entries { @for campaign in all { (entry(campaign)) } }
    };
    Document {
        title: "Campaigns",
        host: PageHost::Site(site, Section::Campaigns),
        refreshes: all.iter().any(|campaign| !campaign.has_ended()),
        live: None,
        body,
    }
    .render()
}

fn entry(campaign: &CampaignSummary) -> Html {
    html! {
        li {
            div.entry-head {
                h2 { a href={ "/campaigns/" (campaign.id) } { (campaign.name) } }
                span { (badge(campaign)) (worse_badge(campaign.worse_than_parent())) }
            }
            p.summary { (campaign.about) }
            p.meta {
                (purpose(campaign, "improves "))
                " · " (campaign.released) " of " (text::plural(campaign.rounds.into(), "round"))
                " · " (companies(campaign))
                " · " span.nobreak { "ε = " (format_epsilon(campaign.epsilon_total)) @if campaign.per_person { " per person" } }
            }
        }
    }
}

fn purpose(campaign: &CampaignSummary, improves: &str) -> Html {
    html! {
        @match campaign.method() {
            CampaignKind::Statistics => { "Joint statistics of a table" },
            CampaignKind::Additive => { "Additive model of a table" },
            CampaignKind::Part | CampaignKind::Head | CampaignKind::HeadImprovement | CampaignKind::Correction | CampaignKind::LastLayer | CampaignKind::Embedding => {
                (improves) (release(campaign.base.as_ref()))
            },
        }
    }
}

fn companies(campaign: &CampaignSummary) -> String {
    match campaign.participants.len() {
        1 => "1 company".to_owned(),
        count => format!("{count} companies"),
    }
}

fn badge(campaign: &CampaignSummary) -> Html {
    let (class, sign) = match campaign.stage.as_str() {
        "finished" => ("good", "●"),
        "stopped" => ("bad", "✕"),
        "gathering" => ("live", "○"),
        _ => ("live", "◐"),
    };
    html! {
        span class={ "badge " (class) } { span aria-hidden="true" { (sign) } " " (campaign.stage) }
        @if campaign.kept_nothing() { " " span.badge { "no new version" } }
        @if campaign.is_open() { " " span.badge.warn { "open to anyone" } }
    }
}

/// The result of the held-out comparison, in one sentence.
pub(crate) fn verdict(verdict: Option<&Verdict>) -> Html {
    html! {
        @if let Some(verdict) = verdict {
            p {
                "Held-out comparison with " (release(Some(&verdict.parent))) ": " strong { (verdict.inconclusive().unwrap_or(verdict.outcome.label())) } ", "
                (difference(verdict)) @if verdict.per_site { " within sites" } " (95% confidence interval)."
                @if !verdict.trusted { " " span.badge.warn { "untrusted committee" } }
            }
            (leaderboard::banners(&verdict.warnings))
        }
    }
}

fn difference(verdict: &Verdict) -> Html {
    let found = verdict.difference;
    let [value, lo, hi] = [found.value, found.lo, found.hi].map(|end| text::change(end.to_f64()));
    html! { span.nobreak { (value) " [" (lo) ", " (hi) "]" } }
}

fn release(named: Option<&NamedRelease>) -> Html {
    html! {
        @if let Some(named) = named {
            a href={ "/models/" (named.release) } {
                @match &named.name {
                    Some(name) => (text::reference(name)),
                    None => code { (named.release.short()) },
                }
            }
        }
    }
}

/// The page of one campaign.
#[must_use]
pub fn campaign(site: Site, page: &CampaignPage<'_>) -> Html {
    let CampaignPage {
        campaign,
        table: joint,
        board,
        identities,
        directions,
    } = *page;
    let speeds = BTreeMap::new();
    let setting = Setting {
        host: PageHost::Site(site, Section::Campaigns),
        slices: &[],
        speeds: &speeds,
        trend: None,
        identities,
        directions: None,
    };
    let compared = board.map_or(&[][..], |board| board.class_shares.as_slice());
    let (shares, counted) = campaign.class_shares(joint, compared);
    let body = html! {
        p.eyebrow { "Campaign " (badge(campaign)) }
        h1 { (campaign.name) }
        p.scenario { (campaign.about) }
        p.meta {
            (purpose(campaign, "Improves ")) " · run by "
            (identities.byline(campaign.author, campaign.author_name.as_deref()))
        }
        (crate::notices::alerts(&campaign.notices(), setting.host))
        (leaderboard::banners(campaign.doubts_beside_verdict(joint, compared)))
        (standing(campaign))
        (figures(campaign))
        @if let Some(directions) = directions { (crate::joining::series(directions)) }
        (leaderboard::class_shares::section(shares, &counted))
        (table::sections(campaign, joint))
        @if let Some(scores) = campaign.selection.as_ref().filter(|scores| !scores.metrics.is_empty()) { (selection(campaign, scores)) }
        @else if let Some(board) = board { (comparison(campaign, board, &setting)) }
        (rounds(campaign))
        (crate::contract::section(&campaign.name, campaign.contract.as_deref()))
        (privacy(campaign))
        (people(campaign, identities))
    };
    Document {
        title: &campaign.name,
        host: setting.host,
        refreshes: !campaign.has_ended(),
        live: Some(&format!("/campaigns/{}/live", campaign.id)),
        body,
    }
    .render()
}

fn standing(campaign: &CampaignSummary) -> Html {
    html! {
        section.result aria-label="Status" {
            p.headline {
                @match (campaign.stage.as_str(), &campaign.result) {
                    ("stopped", _) => { "Stopped by its operator." },
                    (_, Some(result)) => { "Resulting release: " (release(Some(result))) "." },
                    ("finished", _) if campaign.is_statistics() => { "The joint statistics are released." },
                    _ if campaign.kept_nothing() => { (release(campaign.base.as_ref())) " gets no new version." },
                    ("gathering", _) => {
                        (companies(campaign)) " of " (campaign.participants_expected) " have joined. The first round opens when all have joined"
                        @if campaign.min_batch < campaign.participants_expected { ", or with at least " (campaign.min_batch) " on " (text::time(campaign.gathers_until_ms)) }
                        "."
                    },
                    _ => { (campaign.released) " of " (text::plural(campaign.rounds.into(), "round")) " released." },
                }
            }
            @if let Some(reason) = &campaign.stopped { p { "Reason: " q { (reason) } } }
            @if let Some(reason) = &campaign.waiting { p { (reason) } }
            (verdict(campaign.verdict.as_ref()))
            @if let Some(conclusion) = campaign.selection.as_ref().and(campaign.conclusion.as_ref()) {
                (crate::findings::statements(conclusion.statements.clone()))
                (leaderboard::banners(conclusion.warnings.clone()))
            }
            @if campaign.can_be_refitted() && campaign.stage == "finished" && !campaign.kept_nothing() {
                p {
                    "Adapt it to your own data, at no privacy cost, with "
                    code { "fieldmark campaign refit " (campaign.name) " --dataset NAME" } "."
                }
            }
            @if campaign.stage == "training" {
                progress max=(campaign.rounds) value=(campaign.released) aria-label="Rounds released" {}
            }
        }
    }
}

fn figures(campaign: &CampaignSummary) -> Html {
    html! {
        dl.figures {
            div { dt { "Rounds" } dd { (campaign.released) " of " (campaign.rounds) } }
            div { dt { "Companies" } dd { (campaign.participants.len()) } }
            div { dt { "Total privacy cost (ε)" } dd { (format_epsilon(campaign.epsilon_total)) } }
            @if let Some(metric) = &campaign.ranking { div { dt { "Metric" } dd { (metric.label) } } }
            @if let Some([before, after]) = campaign.rehearsed {
                div {
                    dt { "On the operator's own data" }
                    dd { (format!("{before:.2} → {after:.2}")) span.interval { " in a trial run" } }
                }
            }
        }
    }
}

fn comparison(campaign: &CampaignSummary, board: &Board, setting: &Setting<'_>) -> Html {
    html! {
        section aria-labelledby="comparison" {
            h2 #comparison { "Before and after" }
            p.note {
                "Evaluated on a held-out 20% of each company's records, which no campaign trains on."
                @if let Some(challenge) = campaign.comparison { " " a href={ "/challenges/" (challenge) } { "Full leaderboard" } }
            }
            @if board.phase != "released" { p { (phase::sentence(board, board.contributors)) } }
        }
        @let in_verdict = campaign.verdict.as_ref().map_or(&[][..], |verdict| verdict.warnings.as_slice());
        (leaderboard::banners(board.conclusion().warnings.iter().filter(|warning| !in_verdict.contains(warning))))
        @if board.phase == "released" { (leaderboard::scores(board, setting)) }
    }
}

fn selection(campaign: &CampaignSummary, scores: &HeldOutScores) -> Html {
    Region::new("selection", "Before and after").around(html! {
        p.note {
            (scores.caption())
            @if let Some(challenge) = campaign.comparison { " " a href={ "/challenges/" (challenge) } { "Full leaderboard" } }
        }
        div.scroll role="region" aria-label="Held-out scores" tabindex="0" {
            table.plain.stacked {
                thead { tr { @for name in scores.header() { th scope="col" { (name) } } } }
                tbody {
                    @for row in scores.rows() {
                        tr { @for (cell, name) in row.iter().zip(scores.header()) { td data-name=(name) { (cell) } } }
                    }
                }
            }
        }
    })
}

fn rounds(campaign: &CampaignSummary) -> Html {
    let released: Vec<(&CampaignStep, f64, f64)> = campaign
        .steps
        .iter()
        .filter(|step| !matches!(step.kind, StepKind::Histograms | StepKind::Selection))
        .filter_map(|step| Some((step, step.length?, step.noise?)))
        .collect();
    let most = released
        .iter()
        .fold(0.0, |most: f64, (_, length, noise)| most.max(*length).max(*noise));
    Region::new("rounds", "Rounds").around(html! {
        @if campaign.released == 0 { p.empty { "No round has been released yet." } }
        @if !released.is_empty() {
            p.note {
                "Dots show the norm of each round's released mean gradient, and bars the norm of its noise, in units of the \
                clipping norm. Noise is independent between rounds and mostly cancels out, while gradients accumulate."
                @if campaign.method().trains_head() { " Round 1 releases " (StepKind::Sums.label(&campaign.loss)) ", in units of the feature norm." }
            }
            (drawing(&released, most.max(1e-9)))
        }
        @if campaign.method().has_backbone() || campaign.is_statistics() { (table(campaign)) } @else if !campaign.steps.is_empty() {
            details {
                summary { "All " (campaign.steps.len()) " steps" }
                (table(campaign))
            }
        }
    })
}

fn drawing(released: &[(&CampaignStep, f64, f64)], most: f64) -> Html {
    let last = released.len().saturating_sub(1).max(1) as f64;
    let x = |at: usize| format!("{:.2}%", 14.0 + 83.0 * at as f64 / last);
    let y = |length: f64| format!("{:.1}", HEIGHT - MARGIN - length / most * (HEIGHT - 2.0 * MARGIN));
    html! {
        svg.trend-plot width="100%" height=(HEIGHT) role="img" aria-label="Mean gradient norm and noise norm per round" {
            @for tick in [0.0, most] {
                line.grid x1="0%" x2="100%" y1=(y(tick)) y2=(y(tick)) {}
                text x="0%" y=(y(tick)) dy="-2" { (format!("{tick:.3}")) }
            }
            @for (at, (step, length, noise)) in released.iter().enumerate() {
                line.noise-bar x1=(x(at)) x2=(x(at)) y1=(y(0.0)) y2=(y(*noise)) {}
                circle.dot cx=(x(at)) cy=(y(*length)) r="3" {
                    title { "round " (step.round.unwrap_or(0)) ": " (format!("{length:.4}")) ", noise " (format!("{noise:.4}")) }
                }
            }
        }
    }
}

fn table(campaign: &CampaignSummary) -> Html {
    let length = |length: Option<f64>| length.map_or_else(String::new, |length| format!("{length:.4}"));
    html! {
        div.scroll role="region" aria-label="Steps" tabindex="0" {
            table.plain {
                thead {
                    tr {
                        th scope="col" { "Round" } th scope="col" { "Releases" } th scope="col" { "Phase" }
                        th.number scope="col" { "Reports" } th.number scope="col" { "Norm of the mean" }
                        th.number scope="col" { "Noise norm" } th.number scope="col" { "Bound per company" }
                    }
                }
                tbody {
                    @for step in &campaign.steps {
                        @let scheduled = campaign.scheduled(step);
                        @let bound = scheduled.map_or(campaign.influence, |round| round.bound);
                        tr {
                            th scope="row" {
                                @match step.round { Some(round) => (round), None => "comparison" }
                            }
                            td { (step.kind.label(&campaign.loss)) }
                            td { (phase::badge(&step.phase)) @if step.repeated { " " span.badge.warn { "repeated" } } }
                            td.number { (step.contributors) }
                            td.number { (length(step.length)) }
                            td.number { (length(step.noise.or(scheduled.map(|round| round.noise)))) }
                            td.number { (length(step.round.map(|_| bound))) }
                        }
                    }
                    @for round in campaign.upcoming() {
                        tr {
                            th scope="row" { (round.round) }
                            td { (round.kind.label(&campaign.loss)) }
                            td { "not started" } td {} td {}
                            td.number { (length(Some(round.noise))) }
                            td.number { (length(Some(round.bound))) }
                        }
                    }
                }
            }
        }
    }
}

fn privacy(campaign: &CampaignSummary) -> Html {
    Region::new("privacy", "Guarantees and limitations").around(html! {
        ul {
            li {
                "The privacy loss over all rounds is at most ε = " (campaign.epsilon) " at δ = " (text::power(campaign.delta))
                " per " (per_person::unit(campaign.per_person)) ", and the rounds released so far have spent " (format_epsilon(campaign.epsilon_released))
                @if !campaign.is_statistics() {
                    ". The " (campaign.held_out_step()) ", on held-out records, costs ε = " (campaign.epsilon_comparison) ", for a total of "
                    (format_epsilon(campaign.epsilon_total))
                    @if campaign.epsilon_total < campaign.epsilon + campaign.epsilon_comparison {
                        @if campaign.epsilon_total <= campaign.epsilon.max(campaign.epsilon_comparison) + 0.005 {
                            ". The two costs do not add up, because a record either trains or is held out"
                        } @else { ". The total is below their sum, because costs add up in ρ, not in ε" }
                    }
                }
                ". This also holds against the campaign's operator, provided that one \
                aggregator is honest. It protects " (if campaign.per_person { "persons" } else { "records" })
                ", not companies: patterns shared by many of a company's records can be revealed."
                @if !campaign.is_statistics() { " The " (campaign.held_out_step()) "'s " (per_person::intervals(campaign.per_person)) "." }
            }
            @if campaign.per_site {
                li {
                    "The comparison publishes each company's totals separately, with noise and without its name. The aggregators know \
                    whose they are, and their number of records may tell others. Rounds publish only sums."
                }
            }
            li {
                "One dishonest company can shift the mean of a round by " (format!("{:.3}", campaign.influence))
                " times " (if campaign.is_table() { "one record's norm" } else { "the clipping norm" }) " at most"
                @if campaign.method().trains_head() { " (in round 1, the feature norm)" }
                ". Reports with a larger norm are rejected without being revealed."
            }
            @if campaign.is_open() {
                li { "Anyone may join, so one party can act as several companies and multiply its influence." }
            }
            li { "The participants and the number of reports per round are public." }
            @if !campaign.is_statistics() && !campaign.kept_nothing() {
                li {
                    "The result is determined by the " (if campaign.runs_model() { "base model" } else { "data contract" })
                    " and the released rounds"
                    @if campaign.result.is_some() { ": " code { "fieldmark campaign verify " (campaign.name) } " recomputes it." }
                    @else { ", so anyone will be able to recompute it." }
                }
            }
        }
    })
}

fn people(campaign: &CampaignSummary, identities: &Identities) -> Html {
    let names = |all: &[Participant]| {
        html! {
            ul.tags {
                @for one in all { li { (identities.byline(one.identity, one.name.as_deref())) } }
            }
        }
    };
    Region::new("people", "Participants").around(html! {
        @if campaign.participants.is_empty() { p.empty { "No participants yet." } } @else { (names(&campaign.participants)) }
        @if campaign.eligibility == "invited" { p { "Companies that the operator invites are eligible." } }
        @if !campaign.eligible.is_empty() {
            h3 { @if campaign.eligibility == "endorsed-by" { "Open to companies endorsed by" } @else { "Eligible companies" } }
            (names(&campaign.eligible))
        }
        h3 { "Committee" }
        (names(&campaign.committee))
        @if !campaign.runs_model() { p.note { "Participants run only Fieldmark's own code on their records." } }
        @else if campaign.is_table() { p.note { "Participants run the base model on their records once, and train a correction of its output." } }
        @else if campaign.method() == CampaignKind::LastLayer { p.note { "Participants run the base model on their records once, and train its last layer." } }
        @else if campaign.method() == CampaignKind::Embedding { p.note { "Participants embed their queries and passages once, and train one matrix." } }
        @else {
            p.note {
                "The campaign trains "
                @if campaign.method().trains_head() { "a head with " (text::plural(campaign.numbers.into(), "parameter")) " on the frozen features of the base model" }
                @else { (campaign.numbers) " parameters: " (campaign.parameters.join(", ")) }
                ". The loss is " (campaign.loss) ", computed over the views " (campaign.slices.join(", ")) " of each record."
            }
        }
    })
}
