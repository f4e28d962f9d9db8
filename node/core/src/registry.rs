//! Releases and their files: publishing, fetching, storage and access.

pub mod access;
pub mod announce;
pub mod blobs;
pub mod inventory;
pub(crate) mod issues;
pub mod lifecycle;
pub mod news;
pub(crate) mod participation;
pub mod publishing;

use fieldmark_protocol::RecordId;
use fieldmark_protocol::issue::Issue;
use fieldmark_protocol::machine::StoreError;
use fieldmark_protocol::release::Files;
use fieldmark_protocol::release::Release;

use crate::kernel::context::Context;
use crate::kernel::output::CommandId;
use blobs::Blobs;

/// Commands about releases and their files.
#[derive(Debug, Clone)]
pub enum RegistryCommand {
    /// Sign and announce a release whose artifacts are in this node's blob store.
    Publish(Release),
    /// Close the files of a restricted release to peers, before they enter the blob store.
    Restrict(Release),
    /// Sign that a release of this identity should not be used any more.
    Withdraw {
        release: RecordId,
        /// Why, for people.
        reason: String,
    },
    /// Files of a release that was complete are missing.
    Lost { release: RecordId },
    /// Forget what nothing needs any more, and tell which blobs are to be kept.
    Tidy {
        /// Whether room is needed: what was fetched for challenges goes with them, and not some days later.
        at_once: bool,
    },
    /// Sign and announce an issue on a release.
    OpenIssue(Issue),
    /// Sign and announce a comment on an issue.
    Comment {
        issue: RecordId,
        /// Markdown; may be empty when the state changes.
        body: String,
        /// Also reopen (`true`) or close (`false`) the issue.
        opens: Option<bool>,
    },
    /// Fetch a release for a client of the hub, or its files for a join. Unlike a pull, this changes no names and does not keep the
    /// release for good.
    Cache { release: RecordId, files: Files },
    /// End the download of a release; what has arrived stays. Whoever waits for it is told.
    CancelPull { release: RecordId },
    /// Ask the connected peers which of them hold a release whole.
    Holders { release: RecordId },
}

impl RegistryCommand {
    pub(crate) fn run(
        self,
        ctx: &mut Context<'_>,
        id: CommandId,
        blobs: &mut Blobs,
    ) -> Result<(), StoreError> {
        let result = match self {
            Self::Publish(release) => inventory::publish(ctx, &release)?,
            Self::Restrict(release) => inventory::restrict(ctx, &release)?,
            Self::Withdraw { release, reason } => inventory::withdraw(ctx, &release, &reason)?,
            Self::Lost { release } => Ok(inventory::lost(ctx, &release)),
            Self::Tidy { at_once } => {
                if at_once {
                    blobs.end_lending(ctx);
                }
                inventory::tidy(ctx, at_once)?
            }
            Self::OpenIssue(issue) => issues::open(ctx, &issue)?,
            Self::Comment { issue, body, opens } => issues::comment(ctx, issue, &body, opens)?,
            Self::Cache { release, files } => {
                match blobs::refusal(&ctx.view, ctx.now, &ctx.identity(), &release)? {
                    Some(error) => Err(error),
                    None => {
                        inventory::cache(ctx, &release)?;
                        return blobs.pull(ctx, id, (release, files));
                    }
                }
            }
            Self::CancelPull { release } => Ok(blobs.cancel(ctx, release)),
            Self::Holders { release } => return blobs.holders(ctx, id, release),
        };
        ctx.reply(id, result);
        Ok(())
    }
}
