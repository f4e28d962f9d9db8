//! Issues: public, signed words about a model.

use std::collections::BTreeMap;

use fieldmark_protocol::{PublicKey, RecordId};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// A model's issues.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct IssueRows {
    /// Name of the model.
    pub model: String,
    /// The model's owner.
    pub owner: PublicKey,
    /// Issues, open ones first, then newest first.
    pub issues: Vec<IssueRow>,
    /// Counts of omitted items, by author.
    pub collapsed: Vec<CollapsedRow>,
}

/// Summary of an issue.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct IssueRow {
    /// ID of the Issue record.
    pub id: RecordId,
    /// Name of the model.
    pub model: String,
    /// The model's owner.
    pub owner: PublicKey,
    /// ID of the Release record.
    pub release: RecordId,
    /// That release's version.
    pub version: String,
    /// Identity of the issue's author.
    pub author: PublicKey,
    /// Published name of that identity.
    pub author_name: Option<String>,
    /// One-line title.
    pub title: String,
    /// Slice on which the issue was observed.
    pub slice: Option<String>,
    /// Creation time by the author's clock, in Unix milliseconds.
    pub created_at_ms: u64,
    /// Whether it is open.
    pub open: bool,
    /// The most recent close or reopen event.
    pub changed: Option<IssueChange>,
}

/// A close or reopen event.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct IssueChange {
    /// ID of the Comment record that made the change.
    pub comment: RecordId,
    /// Identity that made the change.
    pub by: PublicKey,
    /// Published name of that identity.
    pub by_name: Option<String>,
    /// Time of the change by that identity's clock, in Unix milliseconds.
    pub at_ms: u64,
}

/// Items omitted because one author posted too many.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct CollapsedRow {
    /// Identity of the author.
    pub author: PublicKey,
    /// Published name of that identity.
    pub author_name: Option<String>,
    /// Number of omitted items.
    pub count: usize,
}

/// An issue with its comments.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct IssueDetail {
    /// The summary, as returned in lists.
    #[serde(flatten)]
    pub row: IssueRow,
    /// Body text in Markdown.
    pub body: String,
    /// The environment in which the issue was observed, if the author included it.
    pub environment: Option<IssueEnvironment>,
    /// Comments, oldest first.
    pub comments: Vec<CommentRow>,
    /// Counts of omitted items, by author.
    pub collapsed: Vec<CollapsedRow>,
}

/// The environment in which an issue was observed: any of `os`, `arch`, `runtime`, `runtime_version`, `device` and `program`.
pub type IssueEnvironment = BTreeMap<String, String>;

/// A comment on an issue.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct CommentRow {
    /// ID of the Comment record.
    pub id: RecordId,
    /// Identity of the comment's author.
    pub author: PublicKey,
    /// Published name of that identity.
    pub author_name: Option<String>,
    /// Body text in Markdown.
    pub body: String,
    /// Creation time by the author's clock, in Unix milliseconds.
    pub created_at_ms: u64,
    /// `closed` or `reopened`, if the comment changed the issue's state.
    pub action: Option<String>,
}

/// Request to open an issue.
#[derive(Debug, Clone, Serialize, Deserialize, ToSchema)]
pub struct OpenIssue {
    /// One-line title.
    pub title: String,
    /// Body text in Markdown.
    #[serde(default)]
    pub body: String,
    /// Slice on which the issue was observed.
    #[serde(default)]
    pub slice: Option<String>,
    /// Whether to omit the environment.
    #[serde(default)]
    pub without_environment: bool,
    /// Whether to only return what would be signed.
    #[serde(default)]
    pub dry_run: bool,
    /// Sign it even if it quotes records of a registered dataset.
    #[serde(default)]
    pub allow_private_data: bool,
}

/// An issue as signed, or as it would be signed in a dry run.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct OpenedIssue {
    /// ID of the Issue record; absent in a dry run.
    pub issue: Option<RecordId>,
    /// Name of the model.
    pub model: String,
    /// ID of the Release record.
    pub release: RecordId,
    /// That release's version.
    pub version: String,
    /// One-line title.
    pub title: String,
    /// Body text in Markdown.
    pub body: String,
    /// Slice on which the issue was observed.
    pub slice: Option<String>,
    /// The environment in which the issue was observed.
    pub environment: Option<IssueEnvironment>,
}

/// Request to comment on an issue.
#[derive(Debug, Clone, Serialize, Deserialize, ToSchema)]
pub struct WriteComment {
    /// Body text in Markdown.
    #[serde(default)]
    pub body: String,
    /// Also reopen (`true`) or close (`false`) the issue.
    #[serde(default)]
    pub opens: Option<bool>,
    /// Sign it even if it quotes records of a registered dataset.
    #[serde(default)]
    pub allow_private_data: bool,
}

/// A signed comment.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct WrittenComment {
    /// ID of the Issue record.
    pub issue: RecordId,
    /// ID of the Comment record.
    pub comment: RecordId,
    /// Whether it reopened (`true`) or closed (`false`) the issue.
    pub opens: Option<bool>,
}
