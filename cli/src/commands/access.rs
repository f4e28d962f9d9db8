//! `access`: licences, requests and grants of restricted models.

pub(super) mod challenges;

use std::time::{Duration, Instant};

use fieldmark_api::access::{
    AccessList, AccessOutcome, AccessRole, AccessRow, DecideAccess, RequestAccess, RequestTerms, Standing,
};
use fieldmark_api::marketplace::{LicenseText, fingerprinted};
use fieldmark_api::releases::ReleaseDetail;
use fieldmark_protocol::RecordId;
use fieldmark_protocol::release::Access as Kind;
use serde_json::json;

use crate::args::Global;
use crate::args::access::{Access, AccessAction, Decide, Grant, Request};
use crate::client::{Client, encoded};
use crate::failure::Failure;
use crate::output::Output;
use crate::text;

/// How long a command waits for the other party's confirmation before it reports that delivery continues in the background.
const DELIVERY: Duration = Duration::from_secs(3);
/// Time between two looks at a request or decision.
const POLL: Duration = Duration::from_millis(100);

/// `access`
pub(crate) fn access(global: &Global, args: &Access, out: &Output) -> anyhow::Result<()> {
    let client = Client::connect(global)?;
    match &args.action {
        AccessAction::License(args) => license(&client, &args.model, out),
        AccessAction::Request(args) => request(&client, args, out),
        AccessAction::Grant(args) => decide(&client, "grants", &args.decide, Some(args), out),
        AccessAction::Deny(args) => decide(&client, "denials", args, None, out),
        AccessAction::Revoke(args) => decide(&client, "revocations", args, None, out),
        AccessAction::List(args) => list(&client, args.model.as_deref(), out),
    }
}

fn terms(client: &Client, model: &str) -> anyhow::Result<RequestTerms> {
    Ok(client
        .get::<RequestTerms>(&format!("releases/{}/access", encoded(model)))?
        .into_read())
}

fn license(client: &Client, model: &str, out: &Output) -> anyhow::Result<()> {
    let terms = terms(client, model)?;
    let license = client.get::<LicenseText>(&format!("releases/{}/license", terms.release))?;
    let (label, name) = (&terms.label, text::plain(&terms.license));
    if license.file.is_some() && license.text.is_none() {
        let message = format!(
            "cannot download the licence text of {label}; try again when its vendor or a mirror is online"
        );
        return Err(Failure::new("unreachable", message).into());
    }
    out.result(
        &json!({ "terms": terms, "file": license.file, "text": license.text }),
        || match &license.text {
            Some(license) => text::inert(license.trim_end()),
            None => format!("{label} has no licence file; its licence is '{name}'"),
        },
    )?;
    if let Some(hash) = terms.license_hash {
        let reference = &terms.reference;
        out.note(&format!("\nlicence hash (BLAKE3): {hash}"));
        if !terms.standing.allows_fetch() {
            out.note(&format!(
                "accept it with `fieldmark access request {reference} --accept-license`"
            ));
        }
    }
    Ok(())
}

fn request(client: &Client, args: &Request, out: &Output) -> anyhow::Result<()> {
    let terms = terms(client, &args.model)?;
    let reference = &terms.reference;
    // The node explains to the others that they need no grant.
    let needs_grant = !matches!(
        terms.standing,
        Standing::Public | Standing::Publisher | Standing::Mirror
    );
    let purpose = args
        .for_challenge
        .as_ref()
        .map(|name| format!(" --for {name}"))
        .unwrap_or_default();
    if (needs_grant || terms.standing == Standing::Mirror && args.for_challenge.is_some())
        && !args.accept_license
    {
        let message = format!(
            "a request for {} accepts its licence, '{}'; read it with `fieldmark access license {reference}`, then run \
             `fieldmark access request {reference} --accept-license{purpose}`",
            terms.label,
            text::plain(&terms.license)
        );
        return Err(Failure::usage(message).into());
    }
    let request = RequestAccess {
        model: terms.release.to_string(),
        accept_license: true,
        message: args.message.clone().unwrap_or_default(),
        challenge: args.challenge.clone(),
        for_challenge: args.for_challenge.clone(),
    };
    let row = client.post::<AccessRow>("access/requests", &request)?.into_read();
    let awaits_decision = args.wait.is_some() || args.challenge.is_some() || terms.access == Kind::Feedback;
    let limit = args
        .wait
        .map_or(DELIVERY, |seconds| Duration::from_secs(seconds.into()));
    let spinner = out.spinner("waiting for the vendor");
    let row = follow(client, row, limit, |row| {
        row.delivered && !(awaits_decision && row.pending)
    })?;
    spinner.finish_and_clear();
    if args.for_challenge.is_some() {
        return challenges::print_proposal(client, row, args, out);
    }
    let summary = requested(&row, &terms.release, &args.model);
    match row.standing {
        Standing::Granted { .. } | Standing::LicenseNotAccepted { .. } => {}
        _ if args.wait.is_none() => {}
        Standing::Requested => return Err(Failure::new("timed-out", summary).into()),
        _ => return Err(Failure::new("no-access", summary).into()),
    }
    out.result(&row, || {
        let hash = terms.license_hash.map(|hash| hash.short()).unwrap_or_default();
        format!(
            "accepted the licence of {} ({}, hash {hash})\n{summary}",
            terms.label,
            text::plain(&terms.license)
        )
    })
}

/// What became of a request, and what to do next.
fn requested(row: &AccessRow, release: &RecordId, typed: &str) -> String {
    let (model, publisher) = (&row.model, publisher(row));
    match row.standing {
        Standing::Granted { until_ms } => {
            format!(
                "you have access to {model} until {}; download it with `fieldmark pull {typed}`",
                date(until_ms)
            )
        }
        Standing::LicenseNotAccepted { until_ms } => format!(
            "you have access to {model} until {}, but its newest version has another licence; download this one with \
             `fieldmark pull {}`",
            date(until_ms),
            release.short()
        ),
        Standing::Requested => format!(
            "{}\n`fieldmark access list` shows the decision, and `fieldmark subscribe {typed} --follow` waits for it",
            match row.delivered {
                true => format!("{publisher} has your request for {model}, and has not decided yet"),
                false => format!(
                    "{publisher} does not have your request for {model} yet; this node keeps sending it"
                ),
            }
        ),
        _ => format!(
            "{publisher} denied you access to {model}{}",
            challenges::reason(row)
        ),
    }
}

fn decide(
    client: &Client,
    route: &str,
    args: &Decide,
    grant: Option<&Grant>,
    out: &Output,
) -> anyhow::Result<()> {
    let decision = DecideAccess {
        model: args.model.clone(),
        customer: args.customer.clone(),
        days: grant.map(|grant| grant.days),
        for_challenge: grant.and_then(|grant| grant.for_challenge.clone()),
        reason: args.reason.clone().unwrap_or_default(),
    };
    let row = client
        .post::<AccessRow>(&format!("access/{route}"), &decision)?
        .into_read();
    let decided = row
        .decisions
        .last()
        .map(|decision| (decision.outcome, decision.until_ms));
    let row = follow(client, row, DELIVERY, |row| row.delivered)?;
    let (model, customer) = (&row.model, customer(&row));
    out.result(&row, || match decided {
        Some((_, Some(until_ms))) => format!("granted {customer} access to {model} until {}", date(until_ms)),
        Some((AccessOutcome::Denied, _)) => format!("denied the request of {customer} for {model}"),
        _ if row.decisions.iter().all(|decision| decision.until_ms.is_none()) => {
            format!("{customer} never had access to {model}, and gets none until you grant it")
        }
        _ => format!(
            "revoked the access of {customer} to {model}; files that it has downloaded cannot be taken back"
        ),
    })?;
    match row.standing {
        Standing::LicenseNotAccepted { .. } => {
            out.note("the customer must accept the licence before it can download the model")
        }
        Standing::Granted { until_ms } if grant.is_none() => {
            out.note(&format!("its grant continues until {}", date(until_ms)))
        }
        _ => {}
    }
    if let Some(end) = challenges::agreed_until(&row) {
        out.note(&format!(
            "you agree to its challenges {end}; keep this node running, so that their companies get the model"
        ));
    }
    if route == "grants" {
        warn_if_not_held(client, &row, out);
    }
    if !row.delivered {
        out.note("the customer has not received the decision yet; this node keeps sending it");
    }
    Ok(())
}

/// A restored node has its grants, but no model files.
fn warn_if_not_held(client: &Client, row: &AccessRow, out: &Output) {
    let model = encoded(&format!("{}/{}", row.owner, row.model));
    if let Ok(newest) = client.get::<ReleaseDetail>(&format!("releases/{model}?newest=true"))
        && !newest.row.whole
    {
        out.warning(&format!(
            "this node does not have the files of {}@{}, so only a mirror can serve them; publish its directory again",
            newest.row.name, newest.row.version
        ));
    }
}

/// Reloads a row until `is_done` holds or the time is over.
fn follow(
    client: &Client,
    mut row: AccessRow,
    limit: Duration,
    is_done: impl Fn(&AccessRow) -> bool,
) -> anyhow::Result<AccessRow> {
    let model = encoded(&format!("{}/{}", row.owner, row.model));
    let (path, start) = (
        format!("access?model={model}&customer={}", row.customer),
        Instant::now(),
    );
    while !is_done(&row) && start.elapsed() < limit {
        std::thread::sleep(POLL);
        row = client
            .get::<AccessList>(&path)?
            .into_read()
            .access
            .pop()
            .unwrap_or(row);
    }
    Ok(row)
}

fn list(client: &Client, model: Option<&str>, out: &Output) -> anyhow::Result<()> {
    let query = model.map(|model| format!("?model={}", encoded(model)));
    let list = client.get::<AccessList>(&format!("access{}", query.unwrap_or_default()))?;
    out.result(&list, || {
        if list.access.is_empty() {
            return "no requests or grants".to_owned();
        }
        let mut rows: Vec<&AccessRow> = list.access.iter().collect();
        rows.sort_by_key(|row| (!row.pending, &row.model));
        let mut parts = vec![text::columns(rows.iter().copied().map(cells))];
        parts.extend(rows.into_iter().filter_map(challenges::proposal));
        parts.join("\n\n")
    })
}

fn cells(row: &AccessRow) -> Vec<(&'static str, String)> {
    let you = |role, name| if row.role == role { "you".to_owned() } else { name };
    let license = row
        .licenses
        .last()
        .map(|it| format!("{} on {}", it.license_hash.short(), date(it.at_ms)));
    let request = row
        .requests
        .iter()
        .rfind(|request| !request.message.is_empty())
        .map(|it| &it.message);
    let reason = row
        .decisions
        .last()
        .map(|it| &it.reason)
        .filter(|it| !it.is_empty() && !row.pending);
    vec![
        ("model", row.model.clone()),
        ("vendor", you(AccessRole::Publisher, publisher(row))),
        ("customer", you(AccessRole::Customer, customer(row))),
        ("state", state(row)),
        ("accepted licence", license.unwrap_or_else(|| "none".to_owned())),
        ("message", reason.or(request).cloned().unwrap_or_default()),
    ]
}

fn state(row: &AccessRow) -> String {
    let is_revoked = row
        .decisions
        .last()
        .is_some_and(|it| it.outcome == AccessOutcome::Revoked);
    let mut state = match row.standing {
        Standing::Granted { until_ms } => format!("granted until {}", date(until_ms)),
        Standing::LicenseNotAccepted { until_ms } => {
            format!("granted until {}, licence not accepted", date(until_ms))
        }
        Standing::Requested => "requested".to_owned(),
        Standing::Denied => "denied".to_owned(),
        Standing::Ended if is_revoked => "revoked".to_owned(),
        Standing::Ended => "ended".to_owned(),
        Standing::NotRequested | Standing::Public | Standing::Publisher | Standing::Mirror => {
            "not requested".to_owned()
        }
    };
    if row.pending && row.standing != Standing::Requested {
        state.push_str(", new request");
    }
    state.extend(
        row.for_challenge
            .as_ref()
            .map(|name| format!(" for the challenge '{name}'")),
    );
    state.extend(challenges::agreed_until(row).map(|end| format!(", challenges agreed {end}")));
    if !row.delivered && row.role != AccessRole::Mirror {
        state.push_str(" (not delivered yet)");
    }
    state
}

fn publisher(row: &AccessRow) -> String {
    text::plain(&fingerprinted(row.owner_name.as_deref(), &row.owner))
}

fn customer(row: &AccessRow) -> String {
    text::plain(&fingerprinted(row.customer_name.as_deref(), &row.customer))
}

/// `2027-03-27 14:05 UTC`. The other party chooses the time, so it can be out of range.
fn date(at_ms: u64) -> String {
    let time = i64::try_from(at_ms)
        .ok()
        .and_then(|ms| jiff::Timestamp::from_millisecond(ms).ok());
    time.map_or_else(
        || "after the year 9999".to_owned(),
        |time| time.strftime("%Y-%m-%d %H:%M UTC").to_string(),
    )
}
