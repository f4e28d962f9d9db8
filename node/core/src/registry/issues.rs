//! Issues that this node's user opens, comments, closes and reopens.
//!
//! What is signed is public for ever. Nothing is added here to what the caller shows and confirms, but the
//! change of state that a close or reopen follows.

use fieldmark_ledger::{catalogue, issues};
use fieldmark_protocol::issue::{Action, Comment, Issue};
use fieldmark_protocol::{Kind, RecordId};

use crate::kernel::author::{self, Signer};
use crate::kernel::context::{CommandResult, Context, invalid, not_found, or_refuse, refuse};

/// Signs and announces an issue on a release that is known here.
pub(crate) fn open(ctx: &mut Context<'_>, issue: &Issue) -> CommandResult {
    or_refuse!(issue.check().map_err(invalid));
    if catalogue::release(&ctx.view, &issue.release)?.is_none() {
        return not_found("release", issue.release.short());
    }
    author::append(ctx, Signer::Identity, Kind::Issue, issue.encode()).map(author::recorded)
}

/// Signs and announces a comment; `opens` also reopens (`true`) or closes (`false`) the issue.
pub(crate) fn comment(
    ctx: &mut Context<'_>,
    issue: RecordId,
    body: &str,
    opens: Option<bool>,
) -> CommandResult {
    let Some(thread) = issues::thread(&ctx.view, &issue)? else {
        return not_found("issue", issue.short());
    };
    let view = &thread.issue;
    if let Some(opens) = opens {
        if ctx.identity() != view.author && ctx.identity() != view.model.owner {
            return refuse(
                "refused",
                "only the issue's author and the model's owner can close or reopen it; comment on it instead",
            );
        }
        if view.state.open == opens {
            let state = if opens { "open" } else { "closed" };
            return refuse("conflict", format!("issue {} is already {state}", issue.short()));
        }
    }
    let after = view.state.change.as_ref().map(|change| change.comment);
    let comment = Comment {
        issue,
        body: body.to_owned(),
        action: match opens {
            None => Action::Note,
            Some(false) => Action::Close { after },
            Some(true) => Action::Reopen { after },
        },
    };
    or_refuse!(comment.check().map_err(invalid));
    author::append(ctx, Signer::Identity, Kind::Comment, comment.encode()).map(author::recorded)
}
