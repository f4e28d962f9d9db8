//! Tasks: their list, and the page of one with its leaderboards and open challenges.

use fieldmark_api::marketplace::{LeaderboardEntry, TaskLeaderboard, TaskList, TaskOverview};
use fieldmark_api::releases::{Search, Sort};
use maud::{Html, html};

use crate::catalogue::{address, task_link, withdrawn_badge, worse_badge};
use crate::layout::{Document, PageHost, Section};
use crate::text;
use crate::view::Site;
use crate::{evidence, identity};

/// All tasks that releases are published for.
#[must_use]
pub fn tasks(site: Site, list: &TaskList) -> Html {
    let body = html! {
        h1 { "Tasks" }
        p.scenario { "Leaderboards and open challenges, by the task that a model's card names." }
        @if list.tasks.is_empty() {
            p.empty { "No release names a task yet. Vendors set it with " code { "pipeline_tag" } " in the model card." }
        }
        ul.tiles {
            @for task in &list.tasks {
                li {
                    h2 { (task_link(&task.task)) }
                    p.meta {
                        (text::plural(task.releases as u64, "release"))
                        @if task.leaderboards > 0 { " · " strong { (text::plural(task.leaderboards as u64, "leaderboard")) } }
                        @if task.open_challenges > 0 { " · " (text::plural(task.open_challenges as u64, "open challenge")) }
                    }
                }
            }
        }
        @if list.more { p.note { "More tasks exist. Find one with the task filter of the " a href="/" { "catalogue" } "." } }
    };
    Document::fixed("Tasks", PageHost::Site(site, Section::Tasks), body)
}

/// The page of one task.
#[must_use]
pub fn task(site: Site, task: &TaskOverview) -> Html {
    let releases = address(&Search {
        task: task.task.clone(),
        sort: Sort::Field,
        ..Search::default()
    });
    let body = html! {
        p.eyebrow { "Task" }
        h1 { bdi { (task.task) } }
        p { a href=(releases) { "Browse " (text::plural(task.releases as u64, "release")) } }
        section aria-labelledby="leaderboards" {
            h2 #leaderboards { "Leaderboards" }
            p.note {
                @if task.leaderboards.is_empty() { "No committee that this node trusts has released a leaderboard for this task." }
                @else { "Field scores with 95% confidence intervals. Scores are comparable only within a leaderboard." }
            }
            @for board in &task.leaderboards { (leaderboard(board)) }
            (evidence::untrusted(&task.untrusted))
        }
        section aria-labelledby="challenges" {
            h2 #challenges { "Open challenges" }
            @if task.open_challenges.is_empty() {
                p.note { "No challenge is open. " (crate::joining::new_challenge()) }
            } @else { (evidence::open_challenges(&task.open_challenges)) }
            @if task.more { p.note { "Some are omitted here. See " a href="/challenges" { "all challenges" } "." } }
        }
    };
    Document::fixed(&task.task, PageHost::Site(site, Section::Tasks), body)
}

fn leaderboard(board: &TaskLeaderboard) -> Html {
    let row = |entry: &LeaderboardEntry| (label(entry), evidence::cell(&entry.evidence.score));
    let rows: Vec<_> = board.entries.iter().map(row).collect();
    html! {
        div.board {
            h3 { a href={ "/challenges/" (board.leaderboard.id) } { (board.leaderboard.name) } }
            @if !board.scenario.is_empty() { p.summary { (board.scenario) } }
            (evidence::about(&board.leaderboard))
            (evidence::plot(&rows))
        }
    }
}

fn label(entry: &LeaderboardEntry) -> Html {
    let name = text::reference(&entry.name);
    html! {
        span.place { span.hidden { "Rank " } (text::ranks(entry.evidence.rank_set)) } " "
        strong { @if entry.publisher.is_some() { a href={ "/models/" (entry.release) } { (name) } } @else { (name) } }
        @if entry.withdrawn { " " (withdrawn_badge()) }
        (worse_badge(entry.worse_than_parent))
        @if let Some(origin) = &entry.evidence.origin { " " span.badge.wraps { (origin) } }
        @if let Some(publisher) = &entry.publisher { p.meta { (identity::byline(publisher)) } }
        @if let Some(worst) = &entry.evidence.worst_slice {
            @let cell = evidence::cell(&worst.score);
            p.meta {
                "Worst slice: " bdi { (worst.name) } " " span.nobreak { (text::cell(&cell)) }
            }
        }
    }
}
