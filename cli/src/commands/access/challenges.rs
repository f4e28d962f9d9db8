//! Restricted models in challenges: the operator's request, and the grants that `challenge join --accept-license` obtains.

use std::time::Duration;

use fieldmark_api::access::{AccessRole, AccessRow, RequestAccess, Standing};
use fieldmark_api::releases::ReleaseDetail;
use fieldmark_protocol::RecordId;

use super::{DELIVERY, customer, date, follow, publisher, terms};
use crate::args::Global;
use crate::args::access::Request;
use crate::args::scopes::Fact;
use crate::client::Client;
use crate::failure::Failure;
use crate::output::Output;
use crate::text;

/// How long a join waits for the automatic grant of a vendor's node.
const GRANT_WAIT: Duration = Duration::from_secs(60);

/// Whether [`obtain`] would sign a licence.
pub(in crate::commands) fn is_needed(client: &Client, releases: &[RecordId]) -> anyhow::Result<bool> {
    releases.iter().try_fold(false, |found, release| {
        Ok(found || is_missing(client, &release.to_string())?)
    })
}

/// Whether a release is restricted, and neither granted nor here.
fn is_missing(client: &Client, release: &str) -> anyhow::Result<bool> {
    let offer = terms(client, release)?;
    let is_whole = || {
        anyhow::Ok(
            client
                .get::<ReleaseDetail>(&format!("releases/{release}"))?
                .missing_to_run()
                .is_none(),
        )
    };
    Ok(offer.license_hash.is_some() && !offer.standing.allows_fetch() && !is_whole()?)
}

/// Accepts the licences of a challenge's restricted models that are not here, and waits for their grants.
pub(in crate::commands) fn obtain(
    client: &Client,
    challenge: RecordId,
    releases: &[RecordId],
    out: &Output,
) -> anyhow::Result<()> {
    out.observe(&[(Fact::Restricted, false)]);
    for release in releases.iter().map(ToString::to_string) {
        let offer = terms(client, &release)?;
        let Some(hash) = offer.license_hash else { continue };
        out.observe(&[(Fact::Restricted, true)]);
        if !is_missing(client, &release)? {
            continue;
        }
        let request = RequestAccess {
            model: release,
            accept_license: true,
            challenge: Some(challenge.to_string()),
            ..RequestAccess::default()
        };
        let row = client.post::<AccessRow>("access/requests", &request)?.into_read();
        let label = &offer.label;
        out.note(&format!(
            "accepted the licence of {label} ({}, hash {})",
            text::plain(&offer.license),
            hash.short()
        ));
        let is_decided =
            |row: &AccessRow| row.delivered && (!row.pending || row.standing != Standing::Requested);
        let row = out.during("waiting for the vendor", || {
            follow(client, row, GRANT_WAIT, is_decided)
        })?;
        if terms(client, &request.model)?.standing.allows_fetch() {
            continue;
        }
        let (code, cause) = match row.pending {
            true => (
                "timed-out",
                format!("has not granted access to {label} yet; repeat this command when its node is online"),
            ),
            false => (
                "no-access",
                format!("denied you access to {label}{}", reason(&row)),
            ),
        };
        return Err(Failure::new(code, format!("nothing was charged: {} {cause}", publisher(&row))).into());
    }
    Ok(())
}

/// Replaces an operator's error in downloading models with the request that is missing, if one is.
pub(in crate::commands) fn explain(
    error: anyhow::Error,
    global: &Global,
    models: &[String],
    challenge: &str,
) -> anyhow::Error {
    let client = Client::connect(global)
        .ok()
        .filter(|_| crate::failure::classify(&error).1 == "no-access");
    let mut offers = models
        .iter()
        .filter_map(|model| terms(client.as_ref()?, model).ok());
    let Some(offer) =
        offers.find(|offer| !offer.standing.allows_fetch() && offer.standing != Standing::Requested)
    else {
        return error;
    };
    let message = format!(
        "{} is restricted; ask its vendor with `fieldmark access request {} --for {challenge} --accept-license`",
        offer.label, offer.reference
    );
    Failure::new("no-access", message).into()
}

/// Prints what became of an operator's request. With `--wait`, anything but an agreement is an error.
pub(super) fn print_proposal(
    client: &Client,
    row: AccessRow,
    args: &Request,
    out: &Output,
) -> anyhow::Result<()> {
    // The agreement is a record, which can arrive after the grant.
    let row = follow(client, row, DELIVERY * 5, |row| {
        row.pending
            || row.agreed_until_ms.is_some()
            || row
                .decisions
                .last()
                .is_none_or(|decision| decision.until_ms.is_none())
    })?;
    let model = &row.model;
    let (failure, outcome) = match (&row.for_challenge, agreed_until(&row)) {
        (Some(_), _) if !row.delivered => (
            Some("timed-out"),
            format!("does not have your request for {model} yet; this node keeps sending it"),
        ),
        (Some(name), _) => (
            Some("timed-out"),
            format!(
                "has your request to enter {model} in '{name}'; `fieldmark access list` shows the decision"
            ),
        ),
        (None, Some(end)) => (
            None,
            format!("agrees to your challenges with {model} {end}; to ask for longer, add --message"),
        ),
        (None, None) => (
            Some("no-access"),
            format!("has not agreed to your challenges with {model}{}", reason(&row)),
        ),
    };
    let summary = format!("{} {outcome}", publisher(&row));
    match failure.filter(|_| args.wait.is_some()) {
        Some(code) => Err(Failure::new(code, summary).into()),
        None => out.result(&row, || format!("accepted the licence of {model}\n{summary}")),
    }
}

/// For the vendor: what an operator's pending request means, and how to answer it.
pub(super) fn proposal(row: &AccessRow) -> Option<String> {
    let challenge = row
        .for_challenge
        .as_ref()
        .filter(|_| row.role == AccessRole::Publisher)?;
    let (model, operator) = (&row.model, row.customer.fingerprint());
    Some(format!(
        "{} asks to enter {model} in a challenge. {}\n  \
         fieldmark access grant {model} {operator} --for {challenge} --days 90\n  \
         fieldmark access deny {model} {operator}",
        customer(row),
        row.agreement()?
    ))
}

/// How long the vendor's current agreement lasts.
pub(super) fn agreed_until(row: &AccessRow) -> Option<String> {
    row.agreed_until_ms.map(|until_ms| match until_ms {
        0 => "until revoked".to_owned(),
        _ => format!("until {}", date(until_ms)),
    })
}

/// The reason of the last decision after a colon, if it has one.
pub(super) fn reason(row: &AccessRow) -> String {
    let last = row
        .decisions
        .last()
        .filter(|decision| !decision.reason.is_empty());
    last.map(|decision| format!(": {}", text::plain(&decision.reason)))
        .unwrap_or_default()
}
