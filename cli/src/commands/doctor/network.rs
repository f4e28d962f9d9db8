//! The network checks of `doctor`: whether the node has peers, and at which step a connection over HTTPS or through a proxy fails.
//!
//! A running node reports its own failures, because its proxy and certificate variables may differ from this process's.

use std::time::{Duration, Instant};

use fieldmark_api::node::Status;
use fieldmark_libp2p::{ConnectError, Egress, Multiaddr, Step, WebAddress, is_listed};
use fieldmark_node::RunOptions;
use fieldmark_node::daemon::settings::{NetworkSettings, unlisted_bootstrap};
use fieldmark_node::home::Home;

use super::Check;
use crate::client::Client;
use crate::commands::{block_on, reach};
use crate::text;

/// Longest wait for the outcome of a node's first dial.
const FIRST_DIAL_MAX: Duration = Duration::from_secs(5);
const POLL: Duration = Duration::from_millis(100);
/// Most addresses that are tested.
const PROBES_MAX: usize = 16;

/// The node's status, once a node that has just started has had time to connect.
pub(super) fn settled_status(client: &Client) -> anyhow::Result<Status> {
    let start = Instant::now();
    loop {
        let status = client.get::<Status>("status")?.into_read();
        let is_dialling = status.awaiting_first_peer && reach::unanswered(&status).is_none();
        if !is_dialling || start.elapsed() >= FIRST_DIAL_MAX {
            return Ok(status);
        }
        std::thread::sleep(POLL);
    }
}

/// Checks the settings and the bootstrap addresses of a node that is not running.
pub(super) fn stopped(home: &Home) -> anyhow::Result<Vec<Check>> {
    const NAME: &str = "network settings";
    let settings = match NetworkSettings::read(home, &RunOptions::default()) {
        Ok(settings) => settings,
        Err(error) => return Ok(vec![Check::bad(NAME, error.to_string(), None)]),
    };
    let hosts = home.network.outbound_only.as_deref();
    let warning = |warning| Check::bad(NAME, warning, None).optional();
    let mut checks: Vec<Check> = settings.warnings.into_iter().map(warning).collect();
    let unlisted = unlisted_bootstrap(hosts, &settings.bootstrap);
    checks.extend(unlisted.map(|(problem, fix)| Check::bad(NAME, problem, Some(&fix))));
    checks.extend(bootstrap(settings.bootstrap, hosts)?);
    Ok(checks)
}

/// Checks a running node's peers and its announced URLs.
pub(super) fn running(status: &Status) -> anyhow::Result<Vec<Check>> {
    let peers = match reach::failed_dials(status) {
        Some(why) => Some(Check::bad("peers", why.detail, Some(&why.fix))),
        None if status.awaiting_first_peer => {
            let fix = "run `fieldmark doctor` again in a few seconds to see the cause. If none appears, the network may be \
                private: join it with an invite";
            Some(Check::bad(
                "peers",
                "no bootstrap node has responded yet",
                Some(fix),
            ))
        }
        None if status.connections.is_empty() => None,
        None => Some(Check::good("peers", reach::connections(status))),
    };
    let mut checks = Vec::from_iter(peers.map(|check| Check {
        required: check.ok || status.awaiting_first_peer || reach::is_rejected(status),
        ..check
    }));
    checks.extend(status.proxy_retry_seconds.map(refused_password));
    let egress = Egress::from_env();
    // This shell probably has the same password, and every refusal brings the account closer to a lockout.
    let testable = |addresses: &[String]| {
        let mut addresses = reach::parsed(addresses);
        addresses.retain(|addr| status.proxy_retry_seconds.is_none() || egress.proxy_for(addr).is_none());
        addresses
    };
    if status.peers.is_empty() {
        let probes = bootstrap(testable(&status.bootstrap), status.outbound_only.as_deref())?;
        let proxy = status
            .proxy
            .as_ref()
            .map_or_else(|| "no proxy".to_owned(), |proxy| format!("the proxy {proxy}"));
        checks.extend(probes.into_iter().map(|check| Check {
            detail: format!(
                "{} (tested with this shell's environment; the node has its own, and uses {proxy})",
                check.detail
            ),
            ..check.optional()
        }));
    }
    let mut own = testable(&status.reachable);
    own.retain(|addr| WebAddress::of(addr).is_some());
    let is_in_use = status
        .connections
        .iter()
        .any(|one| one.inbound && one.transport == "https");
    for (addr, result) in probe(&egress, own)? {
        // Many servers cannot reach their own public address, but a wrong response is also what peers get.
        let responds = result
            .as_ref()
            .err()
            .is_none_or(|error| matches!(error.step, Step::Certificate | Step::Upgrade));
        checks.push(Check {
            required: responds && !is_in_use,
            ..describe("web address", &egress, &addr, result)
        });
    }
    Ok(checks)
}

fn refused_password(retry_seconds: u64) -> Check {
    let detail = format!(
        "the proxy refused the node's password (407); to avoid locking the account, it is not sent again for {}",
        text::duration(retry_seconds)
    );
    let fix = "put valid credentials in HTTPS_PROXY where the node is started, and restart it";
    Check::bad("proxy", detail, Some(fix))
}

/// Tests the bootstrap addresses, if a URL or a proxy is involved. One that works is enough.
fn bootstrap(mut addresses: Vec<Multiaddr>, outbound_only: Option<&[String]>) -> anyhow::Result<Vec<Check>> {
    let egress = Egress::from_env();
    addresses.retain(|addr| outbound_only.is_none_or(|hosts| is_listed(hosts, addr)));
    addresses.sort_by_key(|addr| WebAddress::of(addr).is_none());
    let has_url = addresses.first().and_then(WebAddress::of).is_some();
    if !has_url && addresses.iter().all(|addr| egress.proxy_for(addr).is_none()) {
        let problem = |error: ConnectError| Check::bad("proxy", error.cause, Some(&error.fix)).optional();
        return Ok(Vec::from_iter(egress.problem().map(problem)));
    }
    let mut results = probe(&egress, addresses)?;
    let is_reachable = results.iter().any(|(_, result)| result.is_ok());
    // Where there is a URL, other ports need not be open.
    results.retain(|(addr, result)| !has_url || result.is_ok() || WebAddress::of(addr).is_some());
    // Without a URL, the network relies on QUIC, which only a running node tests.
    let check = |(addr, result)| Check {
        required: has_url && !is_reachable,
        ..describe("bootstrap", &egress, &addr, result)
    };
    Ok(results.into_iter().map(check).collect())
}

/// Connects to the TCP and web addresses concurrently.
fn probe(
    egress: &Egress,
    addresses: Vec<Multiaddr>,
) -> anyhow::Result<Vec<(Multiaddr, Result<(), ConnectError>)>> {
    block_on(Box::pin(async {
        let mut probes = tokio::task::JoinSet::new();
        for addr in addresses.into_iter().take(PROBES_MAX) {
            let egress = egress.clone();
            probes.spawn(async move { egress.check(&addr).await.map(|result| (addr, result)) });
        }
        let mut results = Vec::from_iter(probes.join_all().await.into_iter().flatten());
        results.sort_by_key(|(addr, _)| addr.to_string());
        results
    }))
}

fn describe(name: &str, egress: &Egress, addr: &Multiaddr, result: Result<(), ConnectError>) -> Check {
    let address = reach::short(&addr.to_string());
    match (result, egress.proxy_for(addr)) {
        (Ok(()), None) => Check::good(name, format!("{address} accepts connections")),
        (Ok(()), Some(proxy)) => Check::good(
            name,
            format!("{address} accepts connections through the proxy {proxy}"),
        ),
        (Err(error), _) => Check::bad(
            name,
            format!("{address}: {}: {}", error.step, error.cause),
            Some(&error.fix),
        ),
    }
}
