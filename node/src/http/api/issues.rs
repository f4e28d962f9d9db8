//! Issues: list, show, open, comment; as JSON, and as what the pages render.

use fieldmark_api::issues::{
    CollapsedRow, CommentRow, IssueChange, IssueDetail, IssueEnvironment, IssueRow, IssueRows, OpenIssue,
    OpenedIssue, WriteComment, WrittenComment,
};
use fieldmark_ledger::catalogue::ReleaseView;
use fieldmark_ledger::issues::{self, Collapsed, IssueView, Thread};
use fieldmark_node_core::io::RegistryCommand;
use fieldmark_pages::IssueList;
use fieldmark_protocol::Runtime;
use fieldmark_protocol::issue::{Environment, Issue};
use fieldmark_protocol::machine::Read;

use super::extract::{Json, JsonResult, Path};
use super::models::{named, sign_cleared};
use crate::services::failure::Failure;
use crate::services::gate::{self, Search};
use crate::services::handle::NodeHandle;

/// Lists the issues of a model.
#[utoipa::path(get, path = "/models/{reference}/issues", responses((status = OK, body = IssueRows), Failure))]
pub(crate) async fn list(handle: NodeHandle, Path(reference): Path<String>) -> JsonResult<IssueRows> {
    super::read(&handle, move |store| {
        let view = named(store, &reference)?;
        let found = section(store, &view)?;
        Ok(Json(IssueRows {
            model: view.release.name.clone(),
            owner: view.author,
            issues: found.issues,
            collapsed: found.hidden,
        }))
    })
    .await
}

/// Returns an issue and its comments.
#[utoipa::path(get, path = "/issues/{id}", responses((status = OK, body = IssueDetail), Failure))]
pub(crate) async fn show(handle: NodeHandle, Path(id): Path<String>) -> JsonResult<IssueDetail> {
    super::read(&handle, move |store| Ok(Json(detail(thread(store, &id)?)))).await
}

/// `GET /models/{id}/issues.json` of the public pages.
pub(crate) async fn public_list(state: NodeHandle, Path(reference): Path<String>) -> JsonResult<IssueRows> {
    let id = super::read(&state, move |store| {
        super::models::resolve_public(store, &reference)
    })
    .await?;
    list(state, Path(id.to_string())).await
}

/// Opens a signed issue on the referenced release, or previews it without signing.
#[utoipa::path(
    post, path = "/models/{reference}/issues", responses((status = OK, body = OpenedIssue), Failure)
)]
pub(crate) async fn open(
    handle: NodeHandle,
    Path(reference): Path<String>,
    Json(open): Json<OpenIssue>,
) -> JsonResult<OpenedIssue> {
    let view = super::read(&handle, move |store| named(store, &reference)).await?;
    let environment = (!open.without_environment).then(|| environment(&view.release.runtime));
    let issue = Issue {
        release: view.id,
        title: open.title,
        body: open.body,
        slice: open.slice,
        environment,
    };
    issue.check().map_err(|e| Failure::invalid(e.to_string()))?;
    let mut answer = OpenedIssue {
        issue: None,
        model: view.release.name,
        release: view.id,
        version: view.release.version,
        title: issue.title.clone(),
        body: issue.body.clone(),
        slice: issue.slice.clone(),
        environment: issue.environment.as_ref().map(told),
    };
    let search = Search::unless(open.allow_private_data);
    let cleared = gate::clear(&handle, RegistryCommand::OpenIssue(issue), search).await?;
    if !open.dry_run {
        answer.issue = Some(sign_cleared(&handle, cleared).await?);
    }
    Ok(Json(answer))
}

/// Adds a signed comment to an issue, optionally closing or reopening it.
#[utoipa::path(
    post, path = "/issues/{id}/comments", responses((status = OK, body = WrittenComment), Failure)
)]
pub(crate) async fn comment(
    handle: NodeHandle,
    Path(id): Path<String>,
    Json(WriteComment {
        body,
        opens,
        allow_private_data,
    }): Json<WriteComment>,
) -> JsonResult<WrittenComment> {
    let issue = super::read(&handle, move |store| Ok(issues::resolve(store, &id)?)).await?;
    let command = RegistryCommand::Comment { issue, body, opens };
    let cleared = gate::clear(&handle, command, Search::unless(allow_private_data)).await?;
    let comment = sign_cleared(&handle, cleared).await?;
    Ok(Json(WrittenComment {
        issue,
        comment,
        opens,
    }))
}

/// What this node runs a release on: versions and classes, nothing of the machine, its files or its data.
fn environment(runtime: &Runtime) -> Environment {
    Environment {
        os: std::env::consts::OS.to_owned(),
        arch: std::env::consts::ARCH.to_owned(),
        runtime: runtime.to_string(),
        runtime_version: runtime.facts().map_or("", |facts| facts.library).to_owned(),
        // The runner knows no other device yet.
        device: "cpu".to_owned(),
        program: concat!("fieldmark ", env!("CARGO_PKG_VERSION")).to_owned(),
    }
}

/// An environment by name, without what is not told.
fn told(environment: &Environment) -> IssueEnvironment {
    let told = environment
        .values()
        .into_iter()
        .filter(|(_, value)| !value.is_empty());
    told.map(|(name, value)| (name.replace(' ', "_"), value.to_owned()))
        .collect()
}

/// The issue that a reference names, with its comments.
pub(crate) fn thread(store: &dyn Read, reference: &str) -> Result<Thread, Failure> {
    let id = issues::resolve(store, reference)?;
    let thread = issues::thread(store, &id)?;
    thread.ok_or_else(|| Failure::not_found(format!("issue {} not found on this node", id.short())))
}

pub(crate) fn row(view: IssueView) -> IssueRow {
    let changed = view.state.change.map(|change| IssueChange {
        comment: change.comment,
        by: change.by,
        by_name: change.by_name,
        at_ms: change.at_ms,
    });
    IssueRow {
        id: view.id,
        model: view.model.name,
        owner: view.model.owner,
        release: view.release,
        version: view.version,
        author: view.author,
        author_name: view.author_name,
        title: view.title,
        slice: view.slice,
        created_at_ms: view.created_at_ms,
        open: view.state.open,
        changed,
    }
}

fn collapsed(collapsed: Collapsed) -> CollapsedRow {
    CollapsedRow {
        author: collapsed.author,
        author_name: collapsed.author_name,
        count: collapsed.count,
    }
}

pub(crate) fn detail(thread: Thread) -> IssueDetail {
    let comments = thread.comments.into_iter().map(|comment| CommentRow {
        id: comment.id,
        author: comment.author,
        author_name: comment.author_name,
        body: comment.body,
        created_at_ms: comment.created_at_ms,
        action: comment
            .opens
            .map(|opens| if opens { "reopened" } else { "closed" }.to_owned()),
    });
    IssueDetail {
        body: thread.issue.body.clone(),
        environment: thread.issue.environment.as_ref().map(told),
        comments: comments.collect(),
        collapsed: thread.collapsed.into_iter().map(collapsed).collect(),
        row: row(thread.issue),
    }
}

/// The issues of a release's model, for its page.
pub(crate) fn section(store: &dyn Read, release: &ReleaseView) -> Result<IssueList, Failure> {
    let found = issues::issues(store, &release.model())?;
    Ok(IssueList {
        reference: release.label(),
        issues: found.issues.into_iter().map(row).collect(),
        hidden: found.collapsed.into_iter().map(collapsed).collect(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_version_told_is_the_one_that_setup_installs() {
        let setup = include_str!("../../../../xtask/src/setup/torch.rs");
        let library = Runtime::TorchScript.facts().unwrap().library;
        let version = library.rsplit(' ').next().unwrap();
        assert!(setup.contains(&format!("\"{version}\"")) || setup.contains(&format!("torch=={version}")));
    }

    #[test]
    fn what_is_filled_in_tells_nothing_of_the_machine() {
        let environment = environment(&Runtime::TorchScript);
        let issue = Issue {
            release: fieldmark_protocol::RecordId::new([1; 32]),
            title: "t".into(),
            body: String::new(),
            slice: None,
            environment: Some(environment.clone()),
        };
        assert_eq!(Issue::decode(&issue.encode()).unwrap(), issue);
        let host = std::fs::read_to_string("/proc/sys/kernel/hostname").unwrap_or_default();
        let host = host.trim();
        assert!(host.is_empty() || environment.values().iter().all(|(_, value)| *value != host));
    }
}
