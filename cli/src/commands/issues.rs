//! `issue`: open, list, show, comment, close, reopen.

use anyhow::Context as _;
use fieldmark_api::issues::{
    CollapsedRow, CommentRow, IssueDetail, IssueEnvironment, IssueRow, IssueRows, OpenIssue, OpenedIssue,
    WriteComment, WrittenComment,
};
use fieldmark_protocol::issue::BODY_BYTES_MAX;
use serde_json::json;

use super::publishers::note_namesakes;
use crate::answer::Answer;
use crate::args::Global;
use crate::args::issues::{Issue, IssueAction, List, Open, Text, Which, Words};
use crate::client::{Client, encoded};
use crate::failure::{Exit, Failure, classify};
use crate::output::Output;
use crate::text;

/// `issue`
pub(crate) fn issue(global: &Global, args: &Issue, out: &Output) -> anyhow::Result<()> {
    match &args.action {
        IssueAction::Open(args) => open(global, args, out),
        IssueAction::List(args) => list(global, args, out),
        IssueAction::Show(args) => show(global, args, out),
        IssueAction::Comment(args) => words(global, args, None, out),
        IssueAction::Close(args) => words(global, args, Some(false), out),
        IssueAction::Reopen(args) => words(global, args, Some(true), out),
    }
}

fn body(args: &Text) -> anyhow::Result<String> {
    let Some(path) = &args.body_file else {
        return Ok(args.body.clone().unwrap_or_default());
    };
    let failed = || format!("{}: cannot read the file", path.display());
    let size = std::fs::metadata(path).with_context(failed)?.len();
    if size > u64::try_from(BODY_BYTES_MAX).unwrap_or(u64::MAX) {
        let message = format!(
            "{} is {size} bytes, over the limit of {BODY_BYTES_MAX}; shorten it",
            path.display()
        );
        return Err(Failure::usage(message).into());
    }
    fieldmark_node_data::read_text_file(path).with_context(failed)
}

fn open(global: &Global, args: &Open, out: &Output) -> anyhow::Result<()> {
    let request = OpenIssue {
        title: args.title.clone(),
        body: body(&args.text)?,
        slice: args.slice.clone(),
        without_environment: args.no_environment,
        dry_run: args.dry_run,
        allow_private_data: args.text.allow_private_data,
    };
    let path = format!("models/{}/issues", encoded(&args.model));
    let answer = Client::connect(global)?.post::<OpenedIssue>(&path, &request)?;
    out.result(&answer, || {
        let head = match answer.issue {
            None => "not sent (--dry-run); the following would be signed and permanently public:".to_owned(),
            Some(issue) => format!("opened issue {issue}"),
        };
        format!("{head}\n\n{}", draft_text(&answer))
    })
}

fn draft_text(answer: &OpenedIssue) -> String {
    let mut rows = vec![
        ("title", answer.title.clone()),
        ("release", format!("{}@{}", answer.model, answer.version)),
        ("slice", answer.slice.clone().unwrap_or_default()),
    ];
    rows.extend(environment_rows(answer.environment.as_ref()));
    format!("{}\n\n{}", text::fields(&rows), text::lines(&answer.body))
}

fn environment_rows(environment: Option<&IssueEnvironment>) -> Vec<(&'static str, String)> {
    let told = |name: &str| environment.and_then(|told| told.get(name)).cloned();
    ["os", "arch", "runtime", "runtime_version", "device", "program"]
        .into_iter()
        .map(|name| (name, told(name).unwrap_or_default()))
        .collect()
}

fn list(global: &Global, args: &List, out: &Output) -> anyhow::Result<()> {
    let path = format!("models/{}/issues", encoded(&args.model));
    let client = Client::connect(global)?;
    let all = client.get::<IssueRows>(&path)?;
    let mut found = IssueRows::clone(&all);
    found.issues.retain(|issue| issue.open || !args.open);
    let sent = if args.open { json!(found) } else { json!(all) };
    out.result(&sent, || list_text(&found))?;
    note_namesakes(&client, found.issues.iter().map(|issue| issue.author), out);
    Ok(())
}

fn list_text(found: &IssueRows) -> String {
    let mut lines = if found.issues.is_empty() {
        vec!["no issues".to_owned()]
    } else {
        let rows: Vec<Vec<String>> = found.issues.iter().map(issue_row).collect();
        vec![text::table(
            &["issue", "state", "version", "slice", "author", "opened", "title"],
            &rows,
        )]
    };
    lines.extend(found.collapsed.iter().map(collapsed_text));
    lines.join("\n")
}

const fn state(issue: &IssueRow) -> &'static str {
    if issue.open { "open" } else { "closed" }
}

fn issue_row(issue: &IssueRow) -> Vec<String> {
    vec![
        issue.id.short(),
        state(issue).to_owned(),
        issue.version.clone(),
        issue.slice.clone().unwrap_or_default(),
        text::named(issue.author_name.as_deref(), &issue.author),
        text::when(issue.created_at_ms),
        issue.title.clone(),
    ]
}

fn collapsed_text(collapsed: &CollapsedRow) -> String {
    let author = text::named(collapsed.author_name.as_deref(), &collapsed.author);
    format!("… and {} more by {author}, collapsed", collapsed.count)
}

fn show(global: &Global, args: &Which, out: &Output) -> anyhow::Result<()> {
    let client = Client::connect(global)?;
    let issue = find(&client, args)?;
    out.result(&issue, || issue_text(&issue))?;
    let commenters = issue.comments.iter().map(|comment| comment.author);
    note_namesakes(&client, commenters.chain([issue.row.author]), out);
    Ok(())
}

fn issue_text(issue: &IssueDetail) -> String {
    let row = &issue.row;
    let mut rows = vec![
        ("title", row.title.clone()),
        ("state", state(row).to_owned()),
        ("id", row.id.to_string()),
        ("release", format!("{}@{}", row.model, row.version)),
        ("slice", row.slice.clone().unwrap_or_default()),
        ("author", text::named(row.author_name.as_deref(), &row.author)),
        ("opened", text::when(row.created_at_ms)),
    ];
    rows.extend(environment_rows(issue.environment.as_ref()));
    let mut parts = vec![text::fields(&rows), text::lines(&issue.body)];
    parts.extend(issue.comments.iter().map(comment_text));
    parts.extend(issue.collapsed.iter().map(collapsed_text));
    parts.retain(|part| !part.trim().is_empty());
    parts.join("\n\n")
}

fn comment_text(comment: &CommentRow) -> String {
    let action = comment.action.as_ref();
    let action = action.map_or_else(String::new, |action| format!(", {action} this"));
    let author = text::named(comment.author_name.as_deref(), &comment.author);
    let head = format!("-- {author}, {}{action}", text::when(comment.created_at_ms));
    format!("{head}\n{}", text::lines(&comment.body))
        .trim_end()
        .to_owned()
}

fn words(global: &Global, args: &Words, opens: Option<bool>, out: &Output) -> anyhow::Result<()> {
    let client = Client::connect(global)?;
    let issue = find(&client, &args.issue)?.row.id;
    let request = WriteComment {
        body: body(&args.text)?,
        opens,
        allow_private_data: args.text.allow_private_data,
    };
    let answer = client.post::<WrittenComment>(&format!("issues/{issue}/comments"), &request)?;
    out.result(&answer, || {
        let what = match opens {
            None => "commented on",
            Some(true) => "reopened",
            Some(false) => "closed",
        };
        format!("{what} issue {issue}")
    })
}

/// The issue that the words name: a model and an id, an id alone, or a model with one issue.
fn find(client: &Client, args: &Which) -> anyhow::Result<Answer<IssueDetail>> {
    match args.which.as_slice() {
        [model, id] => {
            let issue: Answer<IssueDetail> = client.get(&format!("issues/{}", encoded(id)))?;
            let of_model: Answer<IssueRows> = client.get(&format!("models/{}/issues", encoded(model)))?;
            if (&issue.row.model, issue.row.owner) != (&of_model.model, of_model.owner) {
                let about = text::plain(&issue.row.model);
                let message = format!("issue {id} is about {about}, not {model}");
                return Err(Failure::not_found(message).into());
            }
            Ok(issue)
        }
        [one] => match client.get(&format!("issues/{}", encoded(one))) {
            Err(error) if classify(&error).0 == Exit::NotFound => only_of(client, one),
            answer => answer,
        },
        _ => Err(Failure::usage("specify a model and an issue").into()),
    }
}

/// The only issue of a model.
fn only_of(client: &Client, model: &str) -> anyhow::Result<Answer<IssueDetail>> {
    let found: Answer<IssueRows> = client.get(&format!("models/{}/issues", encoded(model)))?;
    match found.issues.as_slice() {
        [one] => client.get(&format!("issues/{}", one.id)),
        [] => Err(Failure::not_found(format!("{model} has no issues")).into()),
        several => {
            let ids: Vec<String> = several.iter().map(|issue| issue.id.short()).collect();
            let message = format!("{model} has several issues; specify one of {}", ids.join(", "));
            Err(Failure::usage(message).into())
        }
    }
}
