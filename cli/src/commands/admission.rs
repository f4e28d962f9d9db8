//! `admission`: a company proves a domain to an endorser, who approves or denies the request. Operators and aggregators
//! prove theirs to everyone.

use std::time::{Duration, Instant};

use fieldmark_api::admission::{
    AdmissionRow, AdmissionState, AdmissionStatus, Admissions, DecideAdmission, PublishDomain,
    PublishedDomain, RequestAdmission,
};

use crate::answer::Answer;
use crate::args::Global;
use crate::args::admission::{Admission, AdmissionAction};
use crate::client::Client;
use crate::failure::Failure;
use crate::output::Output;
use crate::text;

/// How long the command waits for an endorser that cannot be reached.
const DELIVERY_MAX: Duration = Duration::from_secs(20);
/// How long it then waits for the endorser to find the file.
const VERIFICATION_MAX: Duration = Duration::from_secs(5);
const POLL: Duration = Duration::from_millis(500);

/// `admission`
pub(crate) fn admission(global: &Global, args: &Admission, out: &Output) -> anyhow::Result<()> {
    let client = Client::connect(global)?;
    let (request, approve, reason) = match &args.action {
        AdmissionAction::Request {
            domain, public: true, ..
        } => return publish(&client, domain, out),
        AdmissionAction::Request { domain, endorser, .. } => {
            let resolve = |text| super::publishers::resolve(global, text, "invalid", out);
            let request = RequestAdmission {
                domain: domain.clone(),
                endorser: endorser.as_deref().map(resolve).transpose()?,
            };
            return report(
                &out.during("Asking the endorser", || ask(&client, &request))?,
                out,
            );
        }
        AdmissionAction::List => {
            let found = client.get::<Admissions>("admission-requests")?;
            return out.result(&found, || table(&found.requests));
        }
        AdmissionAction::Approve { request } => (request, true, None),
        AdmissionAction::Deny { request, reason } => (request, false, reason.clone()),
    };
    let decision = DecideAdmission {
        request: request.clone(),
        approve,
        reason: reason.unwrap_or_default(),
    };
    let row = client.post::<AdmissionRow>("admission-requests/decision", &decision)?;
    out.result(&row, || {
        let verb = if approve { "Approved" } else { "Denied" };
        text::plain(&format!("{verb} {} for {}.", row.company, row.domain))
    })
}

/// `admission request --public`
fn publish(client: &Client, domain: &str, out: &Output) -> anyhow::Result<()> {
    let request = PublishDomain {
        domain: domain.to_owned(),
    };
    let send = || client.post::<PublishedDomain>("published-domain", &request);
    let published = out.during("Looking for the file", send)?;
    out.result(&published, || {
        let Some(proof) = &published.proof else {
            return "Your profile names no domain.".to_owned();
        };
        let status = match proof.verified {
            true => "Verified. Keep serving the file, because each node fetches it itself.".to_owned(),
            false => format!(
                "Unverified: {}.\nRepeat this command to check again.",
                text::plain(&proof.detail)
            ),
        };
        format!(
            "Your profile names the domain {}. Serve this line at {}, without a redirect:\n\n{}\n{status}",
            proof.domain,
            published.url.as_deref().unwrap_or_default(),
            published.file.as_deref().unwrap_or_default()
        )
    })
}

/// Repeats the request until it is delivered, and then briefly until its file is found.
fn ask(client: &Client, request: &RequestAdmission) -> anyhow::Result<Answer<AdmissionStatus>> {
    let started = Instant::now();
    let mut status = client.post::<AdmissionStatus>("admission-requests", request)?;
    while status.state.is_none() && started.elapsed() < DELIVERY_MAX {
        std::thread::sleep(POLL);
        status = client.post("admission-requests", request)?;
    }
    let delivered = Instant::now();
    while status.state == Some(AdmissionState::Unverified) && delivered.elapsed() < VERIFICATION_MAX {
        std::thread::sleep(POLL);
        let latest = client.post::<AdmissionStatus>("admission-requests", request)?;
        if latest.state.is_some() {
            status = latest;
        }
    }
    Ok(status)
}

/// Asks the network's endorser, for `join --domain`. Returns the status, and its text.
pub(super) fn request(
    global: &Global,
    domain: &str,
    out: &Output,
) -> anyhow::Result<(Answer<AdmissionStatus>, String)> {
    let client = Client::connect(global)?;
    let request = RequestAdmission {
        domain: domain.to_owned(),
        endorser: None,
    };
    let status = out.during("Asking the endorser", || ask(&client, &request))?;
    let summary = summary(&status, out)?;
    Ok((status, summary))
}

fn report(status: &Answer<AdmissionStatus>, out: &Output) -> anyhow::Result<()> {
    let summary = summary(status, out)?;
    out.result(status, || summary)
}

/// A status in words, or the failure that it is.
fn summary(status: &AdmissionStatus, out: &Output) -> anyhow::Result<String> {
    let endorser = text::plain(&status.endorser.to_string());
    let (domain, reason) = (&status.domain, text::plain(&status.reason));
    let file = format!(
        "Serve this line at {}, without a redirect:\n\n{}",
        status.url, status.file
    );
    let summary = match status.state {
        Some(AdmissionState::Refused) => {
            return Err(Failure::new(
                "refused",
                format!("{endorser} refused admission for {domain}: {reason}"),
            )
            .into());
        }
        None => {
            out.note(&file);
            let message = format!("the request did not reach {endorser}: {reason}; repeat the command later");
            return Err(Failure::new("unreachable", message).into());
        }
        Some(AdmissionState::Unverified) => format!(
            "{file}\nUnverified: {endorser} has not found the file yet, and keeps looking for 3 days.\n\
             Repeat this command to see the status."
        ),
        Some(AdmissionState::Pending) => format!(
            "Pending: {endorser} has verified {domain}, and has yet to decide. You can remove the file.\n\
             Repeat this command to see the status."
        ),
        Some(AdmissionState::Approved) => {
            format!("Approved: {endorser} endorses this identity as a company. The file is no longer needed.")
        }
    };
    Ok(summary)
}

fn table(requests: &[AdmissionRow]) -> String {
    if requests.is_empty() {
        return "no requests for admission".to_owned();
    }
    let row = |request: &AdmissionRow| {
        vec![
            request.domain.clone(),
            request.company.to_string(),
            request.state.name().to_owned(),
            text::when(request.requested_at_ms),
            request.detail.clone(),
        ]
    };
    let rows = Vec::from_iter(requests.iter().map(row));
    text::table(&["domain", "company", "state", "requested", "detail"], &rows)
}
