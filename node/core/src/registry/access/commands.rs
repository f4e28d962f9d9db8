//! A customer's request and a publisher's decision, as users give them.

use fieldmark_api::marketplace::fingerprinted;
use fieldmark_ledger::catalogue::{self, ReleaseView};
use fieldmark_protocol::machine::{Read, StoreError};
use fieldmark_protocol::{PublicKey, RecordId};
use fieldmark_results::Remedy;

use super::{
    Basis, Case, Outcome, Request, Standing, Subject, accept_license, agreement, decide, done, earned,
    releases, request, standing, subject,
};
use crate::kernel::context::{CommandResult, Context, invalid, not_found, or_refuse, refuse, refuse_with};
use crate::kernel::output::CommandError;
use crate::kernel::own_log;

/// A user's command.
#[derive(Debug, Clone)]
pub enum Command {
    /// Accept a release's licence and request access to its model.
    Request {
        release: RecordId,
        message: String,
        /// The task of a challenge that names the model, for access until its window closes.
        challenge: Option<RecordId>,
    },
    /// As an operator, accept a release's licence and ask to enter its model in a challenge with this name.
    Propose {
        release: RecordId,
        message: String,
        challenge: String,
    },
    /// Grant such a request, and agree to the operator's challenges for as long.
    Agree {
        release: RecordId,
        operator: PublicKey,
        challenge: String,
        duration_ms: u64,
        reason: String,
    },
    /// Grant, deny or revoke a customer's access to a release's model.
    Decide {
        release: RecordId,
        customer: PublicKey,
        choice: Choice,
        reason: String,
    },
}

/// A publisher's manual decision.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Choice {
    /// Grant access for this many milliseconds from now, in place of any earlier grant.
    Grant {
        duration_ms: u64,
    },
    Deny,
    Revoke,
}

/// Carries out a user's command.
pub(crate) fn command(ctx: &mut Context<'_>, command: Command) -> CommandResult {
    let (Command::Request { release, .. }
    | Command::Propose { release, .. }
    | Command::Agree { release, .. }
    | Command::Decide { release, .. }) = command;
    let Some(view) = catalogue::release(&ctx.view, &release)? else {
        return not_found("release", release.short());
    };
    if let Some(error) = own_log::silence(ctx)? {
        return Ok(Err(error));
    }
    match command {
        Command::Request {
            message, challenge, ..
        } => request_by_user(ctx, &view, &message, challenge),
        Command::Propose {
            message, challenge, ..
        } => agreement::request(ctx, &view, &message, challenge),
        Command::Agree {
            operator,
            challenge,
            duration_ms,
            reason,
            ..
        } => match undecidable(&ctx.view, &ctx.identity(), &view)? {
            Some(error) => Ok(Err(error)),
            None => agreement::agree(ctx, &subject(&view, operator), &challenge, duration_ms, &reason),
        },
        Command::Decide {
            customer,
            choice,
            reason,
            ..
        } => match undecidable(&ctx.view, &ctx.identity(), &view)? {
            Some(error) => Ok(Err(error)),
            None => decide_by_user(ctx, &subject(&view, customer), choice, &reason),
        },
    }
}

fn request_by_user(
    ctx: &mut Context<'_>,
    view: &ReleaseView,
    message: &str,
    challenge: Option<RecordId>,
) -> CommandResult {
    let label = view.label();
    let is_granted = match standing(&ctx.view, ctx.now, &ctx.identity(), view)? {
        Standing::Public | Standing::Mirror | Standing::Publisher => {
            let message = format!("you need no grant for {label}");
            return refuse_with("conflict", message, Remedy::Pull { model: label });
        }
        Standing::Granted { .. } | Standing::LicenseNotAccepted { .. } => true,
        _ => false,
    };
    let limit = fieldmark_protocol::access::MESSAGE_BYTES_MAX;
    or_refuse!(fieldmark_protocol::text::free("the message", message, limit).map_err(invalid));
    if let Some(task) = challenge {
        return earned::challenges::request(ctx, view, message, task);
    }
    or_refuse!(accept_license(ctx, view)?);
    let case = Case::load(&ctx.view, &subject(view, ctx.identity()))?;
    let is_repeated = |(_, known): (_, &Request)| known.claim.is_none() && known.message == message;
    // With a grant, only a new message asks for something, such as an extension.
    if is_granted && (message.is_empty() || case.requests().any(is_repeated)) {
        return Ok(Ok(done()));
    }
    request(ctx, view, message, None)
}

/// Why the identity `me` cannot decide who has access to a release's model, if it cannot.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn undecidable(
    store: &dyn Read,
    me: &PublicKey,
    view: &ReleaseView,
) -> Result<Option<CommandError>, StoreError> {
    let name = &view.release.name;
    Ok(if view.author != *me {
        let owner = fingerprinted(view.author_name.as_deref(), &view.author);
        let message = format!("only the vendor of {name}, {owner}, decides who has access to it");
        Some(CommandError::new("refused", message))
    } else if releases(store, &subject(view, *me))?.is_empty() {
        let message = format!("{name} is public");
        Some(CommandError::new("conflict", message).with(Remedy::RestrictAccess))
    } else {
        None
    })
}

fn decide_by_user(ctx: &mut Context<'_>, subject: &Subject, choice: Choice, reason: &str) -> CommandResult {
    let (name, customer) = (&subject.model, subject.customer.fingerprint());
    if subject.customer == subject.owner {
        return refuse("invalid", format!("your own nodes always have access to {name}"));
    }
    let case = Case::load(&ctx.view, subject)?;
    if let (Choice::Grant { .. }, Some(challenge)) = (choice, agreement::pending(&case)) {
        let message = format!(
            "{customer} asks to enter {name} in the challenge '{challenge}', whose companies would also get the weights"
        );
        let remedy = Remedy::AgreeToChallenge {
            model: name.clone(),
            operator: customer,
            challenge: challenge.to_owned(),
        };
        return refuse_with("conflict", message, remedy);
    }
    let outcome = match choice {
        Choice::Grant { duration_ms } => Outcome::Grant {
            until_ms: ctx.now.saturating_add(duration_ms),
        },
        // Signed even without a known grant: this node may not have heard of one.
        Choice::Revoke => Outcome::Revocation,
        Choice::Deny if case.is_pending() => Outcome::Denial,
        Choice::Deny if case.is_blocked() => return Ok(Ok(done())),
        Choice::Deny => {
            let message = format!("{customer} has no pending request for {name}");
            let model = name.clone();
            return refuse_with("conflict", message, Remedy::RevokeGrant { model, customer });
        }
    };
    or_refuse!(decide(ctx, case, (outcome, Basis::Manual), reason)?);
    agreement::limit(ctx, subject, outcome)
}
