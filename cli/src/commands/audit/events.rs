//! Adds what commands do outside the node to the audit log: through the running node, or directly if there is none.

use std::time::{Duration, Instant};

use anyhow::Context as _;
use fieldmark_api::audit::AuditEvent;
use fieldmark_ledger_rocks::OpenError;
use fieldmark_node::home::{self, Endpoint, Home, HomeError, RestoreError};
use fieldmark_protocol::trust::TrustPolicy;

use crate::args::Global;
use crate::client::{Client, data_dir, local_user};
use crate::failure::{Exit, classify};
use crate::output::{Output, causes};

/// Longest wait for a node that is starting, stopping or busy.
pub(crate) const WAIT_MAX: Duration = Duration::from_secs(30);
const RETRY: Duration = Duration::from_millis(50);

/// Logs a new trust policy and saves it. A log that cannot be written does not stop anyone from withdrawing trust; the
/// node logs the difference when it reads the file.
pub(crate) fn save_trust(home: &mut Home, trust: TrustPolicy, out: &Output) -> anyhow::Result<()> {
    if trust != home.trust {
        try_log(home, AuditEvent::Trust { trust: trust.clone() }, out);
    }
    let saved = home.save_trust(trust);
    if saved.is_err() {
        // Logs the return to the old policy.
        try_log(home, AuditEvent::Settings, out);
    }
    Ok(saved?)
}

/// Logs that a command may send records to the hosts of `--send-data-to`. Without a data directory there is no log.
pub(crate) fn data_transfer(
    global: &Global,
    command: &str,
    hosts: &[String],
    dataset: Option<&str>,
) -> anyhow::Result<()> {
    let Some(dir) = data_dir(global).ok().filter(|_| !hosts.is_empty()) else {
        return Ok(());
    };
    let event = AuditEvent::DataTransfer {
        command: command.to_owned(),
        hosts: hosts.to_vec(),
        dataset: dataset.map(str::to_owned),
    };
    let logged = match Home::open(&dir) {
        Err(HomeError::Missing { .. }) => return Ok(()),
        Err(error) => Err(error.into()),
        Ok(home) => log(&home, &event),
    };
    logged.context("no records were sent, because the audit log cannot be written")
}

/// Logs an event, or warns.
pub(crate) fn try_log(home: &Home, event: AuditEvent, out: &Output) {
    if let Err(error) = log(home, &event) {
        out.warning(&format!("cannot write the audit log: {}", causes(&error)));
    }
}

fn log(home: &Home, event: &AuditEvent) -> anyhow::Result<()> {
    let (dir, deadline) = (home.path(), Instant::now() + WAIT_MAX);
    loop {
        if !home::is_occupied(dir) {
            match home.log(event.clone(), local_user()) {
                Err(RestoreError::Ledger(OpenError::Locked { .. })) => {}
                logged => return Ok(logged?),
            }
        }
        let client = Endpoint::find(dir).map(|endpoint| Client::with_timeout(endpoint, dir, WAIT_MAX));
        let posted = client
            .map_err(Into::into)
            .and_then(|client| client.post_bytes("audit/events", event));
        match posted.as_ref().map_err(|error| classify(error).0) {
            Err(Exit::NoNode) if Instant::now() < deadline => std::thread::sleep(RETRY),
            _ => return posted.map(drop),
        }
    }
}
