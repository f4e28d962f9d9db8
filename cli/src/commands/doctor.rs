//! `doctor`: checks this machine and the data folder, and says how to fix what is wrong. Fails when
//! something required is missing.

mod gpus;
mod network;

use std::collections::BTreeSet;
use std::net::{SocketAddr, TcpListener, UdpSocket};
use std::path::Path;

use fieldmark_api::health::HealthProblem;
use fieldmark_api::node::Status;
use fieldmark_node::home::{Endpoint, Home, HomeError};
use fieldmark_node::services::health;
use fieldmark_node_core::recovery::{self, SetAside};
use fieldmark_protocol::runtime::{Artifact, Runtime};
use fieldmark_supervisor::{
    FileAccess, IsolationLevel, LayerProbe, SupervisorConfig, probe_isolation, probe_runtime,
};
use serde::Serialize;

use super::reach::{self, Way};
use crate::args::Global;
use crate::client::{Client, data_dir};
use crate::failure::{Exit, Failure, classify};
use crate::output::Output;
use crate::text;

/// Free bytes below which a node cannot work.
const DISK_NEEDED: u64 = 256 << 20;

/// One thing that was looked at.
#[derive(Debug, Serialize)]
struct Check {
    name: String,
    ok: bool,
    required: bool,
    detail: String,
    fix: Option<String>,
}

impl Check {
    fn good(name: &str, detail: impl Into<String>) -> Self {
        Self {
            name: name.to_owned(),
            ok: true,
            required: true,
            detail: detail.into(),
            fix: None,
        }
    }

    fn bad(name: &str, detail: impl Into<String>, fix: Option<&str>) -> Self {
        let fix = fix.map(str::to_owned);
        Self {
            name: name.to_owned(),
            ok: false,
            required: true,
            detail: detail.into(),
            fix,
        }
    }

    fn optional(self) -> Self {
        Self {
            required: false,
            ..self
        }
    }
}

/// `doctor`
pub(crate) fn doctor(global: &Global, out: &Output) -> anyhow::Result<()> {
    let dir = data_dir(global)?;
    let mut checks = Vec::new();
    let home = data_folder(&dir, &mut checks);
    let running = running_node(&dir, &mut checks)?;
    if let Some(home) = home.as_ref().filter(|_| !running) {
        ports(home, &mut checks);
        kept_ports(home, &mut checks);
        checks.extend(network::stopped(home)?);
        stored(home, &mut checks);
    }
    disk(&dir, &mut checks);
    let runners = isolation(global, &mut checks)?;
    checks.extend(home.as_ref().map(isolation_policy));
    checks.push(image_decoder());
    checks.push(gpus::llama_server());
    checks.push(gpus::transformers());
    checks.extend(gpus::gpus(runners.as_ref())?);
    let failed = checks.iter().filter(|check| check.required && !check.ok).count();
    out.result(
        &serde_json::json!({ "ok": failed == 0, "checks": checks }),
        || checks_text(&checks),
    )?;
    if failed == 0 {
        return Ok(());
    }
    let message = format!(
        "{failed} of {} checks failed; see the suggested fix for each",
        checks.len()
    );
    Err(Failure::new("unfit", message).into())
}

fn checks_text(checks: &[Check]) -> String {
    let line = |check: &Check| {
        let mark = match (check.ok, check.required) {
            (true, _) => "ok  ",
            (false, true) => "FAIL",
            (false, false) => "warn",
        };
        let fix = check
            .fix
            .as_ref()
            .map(|fix| format!("\n      fix: {}", text::plain(fix)))
            .unwrap_or_default();
        format!(
            "{mark}  {}: {}{fix}",
            title(&check.name),
            text::plain(&check.detail)
        )
    };
    checks.iter().map(line).collect::<Vec<_>>().join("\n")
}

/// The display name of a check. Names in the JSON output are stable, because scripts match on them.
fn title(name: &str) -> &str {
    match name {
        "data folder" => "data directory",
        "reached by others" => "reachability",
        "port of models" => "blob port",
        other => other,
    }
}

fn data_folder(dir: &Path, checks: &mut Vec<Check>) -> Option<Home> {
    match Home::open(dir) {
        Ok(home) => {
            let detail = format!(
                "{}: format {}, keys readable only by you",
                dir.display(),
                home.config.format
            );
            checks.push(Check::good("data folder", detail));
            if home.trust.aggregators.is_empty() {
                let fix = "trust a committee with `fieldmark trust add A B`";
                let detail = "no trusted aggregators, so this node will not contribute to any challenge";
                checks.push(Check::bad("trust policy", detail, Some(fix)).optional());
            }
            if let Err(error) = fieldmark_node::home::read_policy(dir).rules() {
                checks.push(Check::bad("company policy", error.message, None));
            }
            Some(home)
        }
        Err(error) => {
            let fix = match &error {
                HomeError::Missing { .. } => Some("create one with `fieldmark init`"),
                _ => None,
            };
            checks.push(Check::bad("data folder", error.to_string(), fix));
            None
        }
    }
}

/// Whether a node answers; a file left by one that was killed is told.
fn running_node(dir: &Path, checks: &mut Vec<Check>) -> anyhow::Result<bool> {
    let Ok(endpoint) = Endpoint::find(dir) else {
        return Ok(false);
    };
    Ok(
        match network::settled_status(&Client::new(endpoint.clone(), dir)) {
            Ok(status) => {
                let peers = text::plural(status.peers.len(), "peer");
                checks.push(Check::good(
                    "node",
                    format!("running, API at {}, {peers}", endpoint.address),
                ));
                checks.extend(network::running(&status)?);
                checks.push(reached(&status));
                checks.extend(
                    status
                        .isolation
                        .map(|level| level_check("isolation: node", level)),
                );
                health_problems(&status.health, checks);
                unreadable_values(&status.unreadable, checks);
                true
            }
            Err(error) if classify(&error).0 != Exit::NoNode => {
                let detail = format!("unexpected response from {}: {error:#}", endpoint.address);
                let fix = "run the node with the same version as this command";
                checks.push(Check::bad("node", detail, Some(fix)).optional());
                true
            }
            Err(_) => {
                let detail = format!("not responding at its last known address {}", endpoint.address);
                checks.push(
                    Check::bad("node", detail, Some("restart it with `fieldmark node run`")).optional(),
                );
                false
            }
        },
    )
}

/// Adds a warning for each problem. The disk has its own check, which needs no data directory.
fn health_problems(problems: &[HealthProblem], checks: &mut Vec<Check>) {
    let others = problems.iter().filter(|problem| problem.condition != "disk");
    checks.extend(others.map(|one| Check::bad(&one.condition, &one.detail, Some(&one.remedy)).optional()));
}

/// How other machines connect, as far as this one can tell. A node that nobody can connect to works all the same.
fn reached(status: &Status) -> Check {
    let name = "reached by others";
    let address = reach::url_or_address(reach::best(status));
    let (way, ports) = (Way::of(status), udp_ports(status));
    let how = match (way, status.reachable_from.as_str()) {
        (Way::Directly | Way::Nearby, _) => {
            format!("another machine has connected; this node's address is {address}")
        }
        (Way::OutboundOnly, _) => "this node has no listener, and peers reach it over its own connections".to_owned(),
        (Way::None, _) if address.starts_with("https://") => format!("peers can connect at {address}"),
        (Way::Relayed | Way::None, _) if status.proxy.is_some() => {
            "this node connects through a proxy, and peers reach it over those connections; no open port is needed".to_owned()
        }
        (Way::Relayed, _) => {
            "this machine is behind a router or firewall, and other nodes relay connections to it; no configuration is needed"
                .to_owned()
        }
        (Way::None, "everywhere") => format!(
            "no other machine has connected since the node started. It is reachable at {address} unless a firewall \
             blocks {ports}"
        ),
        (Way::None, "this network") if status.through.is_empty() => {
            format!("machines on the local network can connect at {address}")
        }
        (Way::None, "this network") => {
            "this machine is behind a router. It makes outbound connections, and peers fetch its models over them; no \
             configuration is needed"
                .to_owned()
        }
        (Way::None, _) => {
            let fix = "connect this machine to a network; if it is connected, check that --listen or `listen` in \
                 config.toml is not limited to loopback";
            return Check::bad(name, "only this machine can connect", Some(fix)).optional();
        }
    };
    Check::good(name, format!("{}: {how}", way.name()))
}

/// The ports at which this node and its models are reached, for people.
fn udp_ports(status: &Status) -> String {
    let of_udp = |address: &String| Some(address.split_once("/udp/")?.1.split('/').next()?.to_owned());
    let models = status.ready.blobs.port().to_string();
    let reachable = status.reachable.iter().filter_map(of_udp);
    let ports: BTreeSet<String> = reachable.chain([models]).collect();
    format!("UDP {}", ports.into_iter().collect::<Vec<_>>().join(" and "))
}

/// Whether the store of a node that does not run can be opened, and what in it cannot be read.
fn stored(home: &Home, checks: &mut Vec<Check>) {
    let opened = home.snapshot();
    if let Ok(store) = &opened {
        health_problems(&health::stopped(home, &**store), checks);
    }
    let read = opened.map_err(|error| error.to_string());
    match read.and_then(|store| recovery::unreadable(&*store).map_err(|error| error.to_string())) {
        Ok(unreadable) => unreadable_values(&unreadable, checks),
        Err(error) => checks.push(Check::bad("store", error, None)),
    }
}

fn unreadable_values(unreadable: &[SetAside], checks: &mut Vec<Check>) {
    if unreadable.is_empty() {
        checks.push(Check::good("store", "no unreadable values found"));
    }
    for value in unreadable {
        let detail = format!("cannot read a value in '{}': {}", value.column, value.detail);
        checks.push(Check::bad("store", detail, Some(&value.meaning)).optional());
    }
}

/// Whether the ports that are fixed are free. Port 0 is any, and always is.
fn ports(home: &Home, checks: &mut Vec<Check>) {
    let config = &home.config;
    let tcp = |address: SocketAddr| TcpListener::bind(address).map(drop);
    let udp = |address: SocketAddr| UdpSocket::bind(address).map(drop);
    let mut port = |name: &str, address: SocketAddr, bound: std::io::Result<()>| match bound {
        Ok(()) => checks.push(Check::good(name, format!("{address} is free"))),
        Err(error) => {
            let fix =
                "stop the process that uses the port, or choose another port in config.toml or network.toml";
            checks.push(Check::bad(name, format!("{address}: {error}"), Some(fix)));
        }
    };
    port("API port", config.api, tcp(config.api));
    if let Some(pages) = config.pages {
        port("pages port", pages, tcp(pages));
    }
    if home.network.outbound_only.is_some() {
        return;
    }
    port("blob port", config.blobs, udp(config.blobs));
    if let Some(web) = home.network.web {
        port("web port", web, tcp(web));
    }
    for listen in &config.listen {
        if let Some((address, is_tcp)) = socket_of(listen) {
            port(
                "libp2p port",
                address,
                if is_tcp { tcp(address) } else { udp(address) },
            );
        }
    }
}

/// Whether the ports that others know are free. Where they are not, the node takes others.
fn kept_ports(home: &Home, checks: &mut Vec<Check>) {
    // Damage is told where the folder is looked at.
    let kept = home.ports().unwrap_or_default();
    for (name, port) in [("libp2p port", kept.libp2p), ("port of models", kept.blobs)] {
        if port == 0 || home.network.outbound_only.is_some() {
            continue;
        }
        checks.push(match UdpSocket::bind(SocketAddr::from(([0, 0, 0, 0], port))) {
            Ok(_) => Check::good(name, format!("{port} is free")),
            Err(error) => {
                let fix =
                    "the node will use other ports: update your port forwarding and share its new address";
                Check::bad(name, format!("{port}: {error}"), Some(fix)).optional()
            }
        });
    }
}

/// The socket of an address such as `/ip4/0.0.0.0/udp/4600/quic-v1`, and whether it is TCP.
fn socket_of(multiaddr: &str) -> Option<(SocketAddr, bool)> {
    let parts: Vec<&str> = multiaddr.split('/').skip(1).collect();
    let [_, address, protocol, port, ..] = parts.as_slice() else {
        return None;
    };
    let socket = SocketAddr::new(address.parse().ok()?, port.parse().ok()?);
    Some((socket, *protocol == "tcp"))
}

fn disk(dir: &Path, checks: &mut Vec<Check>) {
    let existing = dir
        .ancestors()
        .find(|path| path.exists())
        .unwrap_or(Path::new("/"));
    let free = match health::free_bytes(existing) {
        Ok(free) => free,
        Err(error) => {
            checks.push(Check::bad(
                "disk",
                format!("{}: {error}", existing.display()),
                None,
            ));
            return;
        }
    };
    let detail = format!("{} free at {}", text::bytes(free), existing.display());
    checks.push(match health::disk(free) {
        Some(problem) => Check {
            required: free < DISK_NEEDED,
            ..Check::bad("disk", detail, Some(&problem.remedy))
        },
        None => Check::good("disk", detail),
    });
}

/// Returns what runners are started with, if they can be.
fn isolation(global: &Global, checks: &mut Vec<Check>) -> anyhow::Result<Option<SupervisorConfig>> {
    let config = match super::isolation::supervisor(global, None) {
        Ok(config) => config,
        Err(error) => {
            checks.push(Check::bad("runner binaries", error.to_string(), None));
            return Ok(None);
        }
    };
    checks.push(Check::good(
        "runner binaries",
        config.launcher.display().to_string(),
    ));
    let layers = match probe_isolation(&config) {
        Ok(probes) => probes.into_iter().map(layer).collect(),
        Err(error) => vec![Check::bad("isolation", error.to_string(), None)],
    };
    let level = level(&config);
    let is_isolated = layers
        .iter()
        .chain([&level])
        .all(|check: &Check| check.ok || !check.required);
    let mut started = Vec::new();
    for facts in Runtime::known() {
        let title = format!("runner for {}", facts.name);
        let Some(path) = config.runners.get(facts.runner) else {
            let fix = format!("install {} in the same directory as fieldmark", facts.runner);
            let detail = format!("not installed: {} models cannot run on this machine", facts.name);
            checks.push(Check::bad(&title, detail, Some(&fix)).optional());
            continue;
        };
        let probed = match facts.artifact {
            Artifact::File(_) if is_isolated => {
                let probed = super::block_on(Box::pin(probe_runtime(&config, facts.runtime.clone())))?;
                started.push(probed.is_ok());
                probed
            }
            // Each release that is a folder has an environment of its own, and `llama-server` has its own check.
            _ if is_isolated => config.isolation_argument(FileAccess::ByName).map(drop),
            _ => Err("cannot start: see the isolation level".to_owned()),
        };
        checks.push(match probed {
            Ok(()) => Check::good(&title, path.display().to_string()),
            Err(cause) => Check::bad(&title, cause, None).optional(),
        });
    }
    if !started.is_empty() && !started.contains(&true) {
        checks.push(Check::bad(
            "runners",
            "neither ONNX nor TorchScript models can run",
            Some("see the warnings of their runners"),
        ));
    }
    checks.push(level);
    checks.extend(layers);
    Ok(is_isolated.then_some(config))
}

/// The level at which commands run models. The check fails if none may run at it.
fn level(config: &SupervisorConfig) -> Check {
    const NAME: &str = "isolation: level";
    let level = config.sandbox.level();
    match config.isolation_argument(FileAccess::None) {
        Ok(_) => level_check(NAME, level),
        Err(cause) => Check::bad(NAME, format!("{level}, and no model can run: {cause}"), None),
    }
}

fn level_check(name: &str, level: IsolationLevel) -> Check {
    match level {
        IsolationLevel::Full => Check::good(name, level.describe()),
        _ => Check::bad(name, level.describe(), None).optional(),
    }
}

/// Whether the binary that decodes the images of private tasks is installed.
fn image_decoder() -> Check {
    match fieldmark_node_data::find_decoder() {
        Ok(path) => Check::good("image decoder", path.display().to_string()),
        Err(_) => {
            let detail = "not installed: private tasks on image files cannot run on this machine";
            let fix = "install fieldmark-decoder in the same directory as fieldmark";
            Check::bad("image decoder", detail, Some(fix)).optional()
        }
    }
}

/// Whether the data folder's policy lets models run without isolation.
fn isolation_policy(home: &Home) -> Check {
    if home.config.policy.allow_isolation_off {
        let detail = "--isolation=off is allowed: a model could then run with your full user permissions";
        let fix = "remove allow_isolation_off from [policy] in config.toml";
        return Check::bad("isolation: policy", detail, Some(fix)).optional();
    }
    Check::good("isolation: policy", "--isolation=off is not allowed")
}

fn layer(probe: LayerProbe) -> Check {
    let is_plain = probe.detail.is_empty() && probe.available;
    Check {
        name: format!("isolation: {}", probe.layer),
        ok: probe.available,
        required: false,
        detail: if is_plain {
            "available".into()
        } else {
            probe.detail
        },
        fix: probe.hint,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sockets_are_found_in_multiaddrs() {
        let quic = socket_of("/ip4/127.0.0.1/udp/4600/quic-v1").unwrap();
        assert_eq!(quic, ("127.0.0.1:4600".parse().unwrap(), false));
        assert!(socket_of("/ip6/::1/tcp/1").unwrap().1);
        assert_eq!(socket_of("/dns4/example.org/tcp/1"), None);
    }

    #[test]
    fn a_missing_data_folder_fails_with_its_fix() {
        let dir = tempfile::tempdir().unwrap();
        let mut checks = Vec::new();
        assert!(data_folder(&dir.path().join("none"), &mut checks).is_none());
        assert!(!checks[0].ok && checks[0].fix.as_ref().unwrap().contains("fieldmark init"));
    }
}
