//! The invitee's side of a single-use invite: its terms, the question of trust, and the wait for its redemption.

use std::time::{Duration, Instant};

use fieldmark_api::node::Status;
use fieldmark_api::series::JoinKind;
use fieldmark_node::home::{Home, ReceivedInvite};
use fieldmark_node::http::api::invites;
use fieldmark_protocol::invite::{Invite, InviteeRole, Offer};

use super::{CONNECT_MIN, LOOK, RENAME, committee_table, named, offered, reach};
use crate::args::Global;
use crate::client::{Client, data_dir};
use crate::failure::{Failure, classify};
use crate::output::{Output, causes};
use crate::text;

/// Longest wait for the redemption and the records of a series.
const READY_MAX: Duration = Duration::from_secs(90);

pub(super) fn role(invite: &Invite) -> InviteeRole {
    invite.offer.as_ref().map_or(InviteeRole::Company, Offer::role)
}

pub(super) fn is_feedback(invite: &Invite) -> bool {
    invite
        .offer
        .as_ref()
        .and_then(|offer| offer.terms)
        .is_some_and(|terms| terms.is_feedback)
}

/// What an invite for a named party offers, as labelled fields.
pub(super) fn terms(invite: &Invite) -> Vec<(&'static str, String)> {
    let Some(invitee) = invites::contents(invite).invitee else {
        return Vec::new();
    };
    let mut fields = vec![
        (
            "from",
            format!(
                "{} ({})",
                named(&invite.inviter),
                invite.inviter.identity.fingerprint()
            ),
        ),
        ("for", format!("{}, as {}", invitee.name, invitee.role)),
        ("invite expires", text::when(invitee.expires_at_ms)),
    ];
    if let Some(terms) = invitee.terms {
        let (extent, deadline) = match terms.kind {
            JoinKind::Campaign => ("the whole campaign", "gathers until"),
            JoinKind::Feedback => ("each window", "series ends"),
            JoinKind::Challenge => ("each window", "window closes"),
        };
        let (epsilon, delta) = (text::decimal(terms.epsilon), text::decimal(terms.delta));
        fields.push((
            "privacy",
            format!("ε = {epsilon} at δ = {delta} per {}, for {extent}", terms.unit),
        ));
        fields.push((deadline, text::when(terms.closes_at_ms)));
    }
    if invite.offer.as_ref().is_some_and(|offer| offer.admits) {
        fields.push((
            "admission",
            "visible to the whole network, once your node redeems the invite".to_owned(),
        ));
    }
    fields
}

/// Asks a company at a terminal whether it trusts the committee, if it trusts none of it yet.
pub(super) fn confirms_trust(invite: &Invite, home: &Home, out: &Output) -> anyhow::Result<bool> {
    let is_protected = !super::relied_on(offered(invite), home).is_empty();
    let is_asked = invite.offer.is_some() && role(invite) == InviteeRole::Company && !is_protected;
    let Some(series) = invite.challenge.as_ref().filter(|_| is_asked) else {
        return Ok(false);
    };
    let question = format!(
        "{}\n\n{}\n\nYour reports stay private as long as one aggregator is honest, because your node reports only to committees \
         that include all of them. Anyone can choose a name, so check the fingerprints with their owners.\nTrust these aggregators?",
        text::fields(&terms(invite)),
        committee_table(series, home)
    );
    Ok(out.confirm(&question)? == Some(true))
}

/// Warns if the data directory keeps another name than the invite suggests.
pub(super) fn warn_if_named_otherwise(invite: &Invite, home: &Home, out: &Output) {
    let name = &home.config.name;
    if let Some(offer) = invite.offer.as_ref().filter(|offer| offer.name != *name) {
        out.warning(&text::plain(&format!(
            "the invite is for '{}', but this data directory keeps the name '{name}'; to rename it, {RENAME}",
            offer.name
        )));
    }
}

/// Waits briefly for the inviter's response, and warns of a rejection. A later one is reported when the series is joined.
pub(super) fn warn_if_rejected(invite: &Invite, home: &Home, out: &Output) {
    let Some(ticket) = &invite.ticket else {
        return;
    };
    let (id, start) = (ticket.id(), Instant::now());
    while start.elapsed() < CONNECT_MIN {
        let stored = ReceivedInvite::all(home.path())
            .into_iter()
            .find(|one| one.id == id);
        if let Some(response) = stored.and_then(|one| one.redemption) {
            if let Err(reason) = response {
                out.warning(&text::plain(&format!("the invite was not redeemed: {reason}")));
            }
            return;
        }
        std::thread::sleep(LOOK);
    }
}

/// Runs the join of a series once the node is ready for it. A node may be eligible without its invite, so a problem with that
/// only explains a refusal.
pub(crate) fn when_ready(
    global: &Global,
    reference: &str,
    out: &Output,
    join: impl FnOnce() -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    let Some(problem) = wait(global, reference, out)? else {
        return join();
    };
    join().inspect(|()| out.warning(&problem)).map_err(|error| {
        let message = format!("{}\nAbout your invite: {problem}", causes(&error));
        Failure::new(classify(&error).1, message).into()
    })
}

/// Waits until the node has redeemed its latest invite to a series, if it has one, and has that series' records. Returns what went wrong.
fn wait(global: &Global, reference: &str, out: &Output) -> anyhow::Result<Option<String>> {
    let (dir, wanted) = (
        data_dir(global)?,
        reference.rsplit('/').next().unwrap_or_default(),
    );
    let is_meant = |one: &ReceivedInvite| {
        one.series
            .as_ref()
            .is_some_and(|(id, name)| name == wanted || id.to_string().starts_with(wanted))
    };
    let start = Instant::now();
    let mut is_announced = false;
    while let Some(invite) = ReceivedInvite::all(&dir).into_iter().find(is_meant) {
        let Some(what) = invite.waiting_for else {
            return Ok(invite.redemption.and_then(Result::err));
        };
        let status = Client::connect(global)?.get::<Status>("status")?;
        let is_late = start.elapsed() >= READY_MAX;
        if let Some(advice) = reach::unanswered(&status).filter(|_| is_late || reach::is_rejected(&status)) {
            let message = format!("this node cannot redeem its invite. {}", advice.describe());
            return Err(Failure::new("refused", message).into());
        }
        if is_late {
            return Ok(Some(format!(
                "the node is still waiting for {what}; it keeps trying"
            )));
        }
        if !std::mem::replace(&mut is_announced, true) {
            out.note("Waiting for the node to redeem the invite and fetch the records of the series.");
        }
        std::thread::sleep(LOOK);
    }
    Ok(None)
}
