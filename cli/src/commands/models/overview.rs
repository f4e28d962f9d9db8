//! The marketplace sections of `show`: field results, versions, issues and download commands; and `show --task`.

use fieldmark_api::access::Standing;
use fieldmark_api::boards::{Direction, Estimate};
use fieldmark_api::campaigns::WORSE_LABEL;
use fieldmark_api::challenges::ChallengeDetail;
use fieldmark_api::marketplace::{
    AccessTerms, ConditionScore, EarlierResult, FetchStep, FieldResult, HistoryPoint, LeaderboardEntry,
    ModelOverview, OpenChallenge, OpenIssueRow, TaskLeaderboard, TaskList, TaskOverview, TaskSummary,
    VersionRow,
};
use fieldmark_protocol::release::Access;

use crate::args::Global;
use crate::client::{Client, encoded};
use crate::commands::search::{EVIDENCE, evidence_cells, heading};
use crate::output::Output;
use crate::text;

/// Rows of a list that are printed; `--json` has the others.
const ROWS_MAX: usize = 12;
/// Results, findings, open challenges and open issues that are printed without `--verbose`.
const BRIEF_MAX: usize = 3;

/// A table of the first rows; `None` without rows.
fn table<T>(header: &[&str], items: &[T], most: usize, row: impl Fn(&T) -> Vec<String>) -> Option<String> {
    let rows: Vec<Vec<String>> = items.iter().take(most).map(row).collect();
    let more = match items.len() - rows.len() {
        0 => String::new(),
        more => format!("\n… and {more} more (see --json)"),
    };
    (!rows.is_empty()).then(|| text::table(header, &rows) + &more)
}

/// The terms of a restricted release, and whether this node has access.
pub(super) fn access(terms: &AccessTerms) -> String {
    let own = match terms.standing {
        Some(Standing::Granted { until_ms }) => {
            return format!("{}. Your grant ends {}.", terms.access, text::when(until_ms));
        }
        Some(Standing::LicenseNotAccepted { .. }) => {
            " You have a grant, but have not accepted this licence.".to_owned()
        }
        Some(Standing::Requested) => " Your request is pending.".to_owned(),
        Some(Standing::Denied) => " Your request was denied.".to_owned(),
        Some(Standing::Ended) => " Your grant has ended.".to_owned(),
        _ => String::new(),
    };
    match terms.access {
        Access::Public => "public".to_owned(),
        access => format!("{access}. {}{own}", terms.description),
    }
}

/// Field results. The most important one with findings comes first, below those findings.
pub(super) fn results(model: &ModelOverview, is_verbose: bool) -> Vec<String> {
    let leading = model
        .leading_findings()
        .map(|(result, _)| result.evidence.leaderboard.id);
    let is_leading = |one: &FieldResult| leading == Some(one.evidence.leaderboard.id);
    let mut results = Vec::from_iter(model.results.iter().filter(|one| is_verbose || !one.is_verdict()));
    let count = results.len();
    results.sort_by_key(|one| !is_leading(one));
    let name = format!("{}@{}", model.release.row.name, model.release.row.version);
    let most = if is_verbose { usize::MAX } else { BRIEF_MAX };
    let described = |one: &FieldResult| {
        let board = &one.evidence.leaderboard;
        let findings = one
            .weaknesses
            .as_ref()
            .filter(|_| !one.is_verdict())
            .map(|it| text::paragraph(&it.summary(&name, &board.metric, board.in_production, most)));
        let mut lines = Vec::from_iter(
            one.comparison
                .iter()
                .filter(|_| !one.is_verdict())
                .map(|line| text::plain(line)),
        );
        lines.extend(findings.clone().filter(|_| is_leading(one)));
        lines.extend([heading(board), score(one)]);
        if is_verbose {
            lines.extend(findings.filter(|_| !is_leading(one)));
            lines.extend(details(one).map(|table| format!("\n{table}")));
        }
        lines.join("\n")
    };
    let mut parts = Vec::from_iter(results.into_iter().take(most).map(described));
    if let more @ 1.. = count - parts.len() {
        parts.push(format!(
            "… and {} (see --verbose)",
            text::plural(more, "more result")
        ));
    }
    parts.extend(model.untrusted.note().as_deref().map(text::plain));
    parts.extend(unscored(model));
    if parts.is_empty() && model.results.is_empty() {
        parts.push(match model.earlier_results.is_empty() {
            true => "No field results yet.".to_owned(),
            false => text::plain(&format!("No field results yet for {name}.")),
        });
    }
    parts.extend(earlier(model, is_verbose));
    if let Some(newest) = model
        .release
        .newest_version
        .as_ref()
        .filter(|_| leading.is_some() || model.verdict().is_some())
    {
        let row = &model.release.row;
        parts.push(text::plain(&format!(
            "For the results of the newest version, see `fieldmark show {}/{}@{newest}`.",
            row.author.fingerprint(),
            row.name
        )));
    }
    parts
}

/// Why some results have no score for the release.
fn unscored(model: &ModelOverview) -> impl Iterator<Item = String> {
    model.unscored.iter().map(|board| {
        let cause = board.refusal.as_ref().map_or_else(
            || {
                "a result without a score for this release, because it has too few records or biased labels."
                    .to_owned()
            },
            |refusal| format!("no score for this release. {}", text::plain(refusal)),
        );
        format!(
            "'{}' has {cause} See `fieldmark leaderboard {}`.",
            text::plain(&board.name),
            board.id.short()
        )
    })
}

/// The result of the previous version, or with `is_verbose` of all earlier ones. Their findings are left to any verdicts.
fn earlier(model: &ModelOverview, is_verbose: bool) -> Vec<String> {
    let has_verdicts = model
        .leading_findings()
        .is_some_and(|(_, own)| own.since_parent.is_some());
    let described = |EarlierResult { name, result, .. }: &EarlierResult| {
        let board = &result.evidence.leaderboard;
        let mut lines = vec![text::plain(&format!("Earlier version {name}:"))];
        if let Some(own) = result.weaknesses.as_ref().filter(|_| is_verbose || !has_verdicts) {
            lines.push(text::paragraph(&own.summary(
                name,
                &board.metric,
                board.in_production,
                BRIEF_MAX,
            )));
        }
        lines.extend([heading(board), score(result)]);
        lines.join("\n")
    };
    // A campaign's verdict has the parent's score and findings.
    let brief = usize::from(!model.results.iter().any(FieldResult::is_verdict));
    let most = if is_verbose { usize::MAX } else { brief };
    model.earlier_results.iter().take(most).map(described).collect()
}

/// The verdict of the campaign that trained a release, with its source and its warnings.
pub(super) fn verdict(model: &ModelOverview) -> Option<String> {
    let (verdict, origin) = model.verdict().zip(model.release.campaign.as_ref())?;
    let own = model.results.iter().map(|result| &result.evidence.leaderboard);
    let name = own
        .filter(|board| Some(board.id) == origin.leaderboard)
        .map(|board| format!("; see `fieldmark leaderboard {}` or --verbose", board.name));
    let source = format!(
        "Measured on about {} held-out records of {} companies, with 95% confidence intervals{}.",
        origin.selection.as_ref()?.records,
        origin.contributors,
        String::from_iter(name)
    );
    let warnings = verdict
        .warnings
        .iter()
        .map(|warning| format!("Warning: {warning}"));
    Some(text::paragraph(&Vec::from_iter(
        verdict.statements.iter().cloned().chain([source]).chain(warnings),
    )))
}

/// Open challenges, versions and open issues.
pub(super) fn sections(model: &ModelOverview, is_verbose: bool) -> Vec<String> {
    let most = if is_verbose { ROWS_MAX } else { BRIEF_MAX };
    let campaigns = model.open_campaigns.iter().take(most).map(|open| {
        text::plain(&format!(
            "{} See its terms with `fieldmark campaign show {}`.",
            open.describe(),
            open.id.short()
        ))
    });
    let mut parts = Vec::from_iter(campaigns.chain(challenges(&model.open_challenges, most)));
    let version = |row: &VersionRow| {
        let notes = [
            (row.id == model.release.row.id, "shown"),
            (row.is_latest, "latest"),
            (row.variant_of.is_some(), "variant"),
            (row.withdrawn, "withdrawn"),
            (row.worse_than_parent.is_some(), WORSE_LABEL),
        ];
        let notes: Vec<&str> = notes
            .iter()
            .filter(|(holds, _)| *holds)
            .map(|(_, note)| *note)
            .collect();
        let (size, published) = (text::bytes(row.size_bytes), text::when(row.published_at_ms));
        vec![
            row.version.clone(),
            row.runtime.clone(),
            size,
            row.access.to_string(),
            published,
            notes.join(", "),
        ]
    };
    let header = ["version", "runtime", "size", "access", "published", ""];
    parts.extend(
        table(&header, &model.versions, most, version).filter(|_| is_verbose && model.versions.len() > 1),
    );
    let issue = |OpenIssueRow { issue, author }: &OpenIssueRow| {
        let opened = text::when(issue.created_at_ms);
        vec![
            issue.id.short(),
            issue.version.clone(),
            author.label(),
            opened,
            issue.title.clone(),
        ]
    };
    parts.extend(table(
        &["open issue", "version", "author", "opened", "title"],
        &model.open_issues,
        most,
        issue,
    ));
    parts
}

/// The rank, the score and what qualifies it, on one line.
fn score(result: &FieldResult) -> String {
    let evidence = &result.evidence;
    let mut line = format!("rank {}, score {} (95% CI)", evidence.rank_text(), evidence.score);
    let worst = evidence.worst_slice.as_ref();
    line.extend(worst.map(|slice| format!("; worst slice: {} {}", slice.name, slice.score)));
    line.extend(evidence.origin.as_ref().map(|origin| format!("; {origin}")));
    let latest = result.history.last().filter(|point| point.change.is_some());
    line.extend(latest.map(|point| format!("; latest window: {}", change(point))));
    text::plain(&line)
}

fn change(point: &HistoryPoint) -> String {
    let change = match point.change {
        Some(Direction::Rose) => "increase",
        Some(Direction::Fell) => "decrease",
        Some(_) => "no significant change",
        None => "",
    };
    change.to_owned() + &point.turnover.map(|it| it.caveat()).unwrap_or_default()
}

/// The tables of slices and of windows.
fn details(result: &FieldResult) -> impl Iterator<Item = String> {
    let condition = |one: &ConditionScore| {
        let score = match (one.score.score, one.score.lo, one.score.hi) {
            (Some(value), Some(lo), Some(hi)) => Estimate { value, lo, hi }.to_string(),
            _ => one.score.hidden.clone().unwrap_or_default(),
        };
        vec![one.slice.clone(), score, one.description.clone()]
    };
    let conditions = table(
        &["slice", "score [95% CI]", "description"],
        &result.conditions,
        ROWS_MAX,
        condition,
    );
    let point = |point: &&HistoryPoint| {
        let labels = point
            .warnings
            .iter()
            .map(|warning| format!(" ({})", warning.label));
        vec![
            point.name.clone(),
            text::when(point.opens_at_ms),
            point.contributors.to_string(),
            point.score.to_string() + &String::from_iter(labels),
            change(point),
        ]
    };
    let newest_first: Vec<_> = result.history.iter().rev().collect();
    let header = ["window", "opened", "companies", "score [95% CI]", "change"];
    let conditions = conditions.filter(|_| result.conditions.len() > 1);
    conditions
        .into_iter()
        .chain(table(&header, &newest_first, ROWS_MAX, point))
}

/// What the open feedback windows of a model without results are waiting for. Each takes a query to its leader.
pub(super) fn waiting(client: &Client, model: &ModelOverview) -> Option<String> {
    const QUERIES_MAX: usize = 3;
    let line = |open: &OpenChallenge| {
        let found = client
            .get::<ChallengeDetail>(&format!("challenges/{}", open.challenge.id))
            .ok()?;
        let needs = crate::commands::challenges::waiting_for(&found)?;
        let purpose = if model.earlier_results.is_empty() {
            ""
        } else {
            " is measuring this version, and"
        };
        let task = fieldmark_protocol::task::Task::decode(&hex::decode(&found.task_payload).ok()?).ok()?;
        let limit = match task.statistics.extra.version_window {
            0 | 1 => String::new(),
            _ => " A company that has used up its version windows reports only if it joins again with a higher --version-windows.".to_owned(),
        };
        Some(text::plain(&format!(
            "'{}'{purpose} is waiting for {needs}.{limit}",
            found.row.name
        )))
    };
    let open = model.open_challenges.iter().filter(|_| model.results.is_empty());
    let lines = Vec::from_iter(open.take(QUERIES_MAX).filter_map(line));
    (!lines.is_empty()).then(|| lines.join("\n"))
}

fn challenges(open: &[OpenChallenge], most: usize) -> Option<String> {
    let row = |OpenChallenge {
                   challenge,
                   operator,
                   trusted,
               }: &OpenChallenge| {
        let (closes, trusted) = (text::when(challenge.closes_at_ms), text::yes(*trusted).to_owned());
        vec![
            challenge.name.clone(),
            operator.label(),
            closes,
            trusted,
            challenge.id.short(),
        ]
    };
    table(
        &[
            "open for reports",
            "operator",
            "closes",
            "committee trusted",
            "id",
        ],
        open,
        most,
        row,
    )
}

/// The download commands for a user whose node is running.
pub(super) fn fetching(model: &ModelOverview, is_verbose: bool) -> Vec<String> {
    let step = |step: &FetchStep| {
        let title = match step.kind.as_str() {
            "join" | "node" => return None,
            "request" | "pull" => step.title.clone(),
            _ if !is_verbose => return None,
            _ => format!("{}, from a node that runs with --hub", step.title),
        };
        Some(format!("{title}:\n  {}", text::plain(&step.lines.join("; "))))
    };
    let steps = model.fetch.steps.iter().filter_map(step);
    steps.filter(|_| !model.release.row.withdrawn).collect()
}

/// `show --task`, for all tasks if the name is empty.
pub(super) fn task(global: &Global, name: &str, query: &str, out: &Output) -> anyhow::Result<()> {
    let client = Client::connect(global)?;
    if name.is_empty() {
        let found = client.get_patiently(&format!("tasks{query}"), |found: &TaskList| {
            found.tasks.is_empty()
        })?;
        let row = |task: &TaskSummary| {
            let counts =
                [task.releases, task.leaderboards, task.open_challenges].map(|count| count.to_string());
            [&[task.task.clone()][..], &counts].concat()
        };
        let rows: Vec<Vec<String>> = found.tasks.iter().map(row).collect();
        return out.result(&found, || match rows.is_empty() {
            true => "no release states a task yet".to_owned(),
            false => text::table(&["task", "releases", "leaderboards", "open for reports"], &rows),
        });
    }
    let found = client.get::<TaskOverview>(&format!("tasks/{}{query}", encoded(name)))?;
    out.result(&found, || {
        let mut parts = vec![format!(
            "{}: {}",
            text::plain(&found.task),
            text::plural(found.releases, "release")
        )];
        parts.extend(found.leaderboards.iter().map(leaderboard));
        parts.extend(found.untrusted.note().as_deref().map(text::plain));
        if parts.len() == 1 {
            parts.push("No leaderboards yet.".to_owned());
        }
        parts.extend(challenges(&found.open_challenges, ROWS_MAX));
        parts.extend(
            found
                .more
                .then(|| "`fieldmark challenge list` shows the others.".to_owned()),
        );
        parts.join("\n\n")
    })
}

fn leaderboard(board: &TaskLeaderboard) -> String {
    let row = |entry: &LeaderboardEntry| {
        let withdrawn = if entry.withdrawn { " (withdrawn)" } else { "" };
        let release = entry.name.clone() + withdrawn + &super::worse_mark(entry.worse_than_parent);
        let author = entry.publisher.as_ref().map(|one| one.label());
        evidence_cells(&entry.evidence, release, author.unwrap_or_default())
    };
    let entries = table(&EVIDENCE, &board.entries, ROWS_MAX, row).unwrap_or_default();
    format!("{}\n{entries}", heading(&board.leaderboard))
}
