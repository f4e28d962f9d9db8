//! A private network on loopback: what its members can do, and that nobody else gets anything.

mod probe;

use std::fs;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use fieldmark_protocol::invite::Invite;
use fieldmark_protocol::membership::Claim;
use fieldmark_protocol::{PublicKey, SecretKey};
use fieldmark_tests::{Participant, Programs, Running, two_class_package, until};
use serde_json::{Value, json};

use crate::hosts::invite;
use probe::Probe;

const LIMIT: Duration = Duration::from_secs(90);
const ANY: &str = "127.0.0.1:0";

fn start(one: &Participant, options: &[&str]) -> Result<Running> {
    let listen = [
        "--listen",
        "/ip4/127.0.0.1/udp/0/quic-v1",
        "--listen",
        "/ip4/127.0.0.1/tcp/0",
        "--blobs",
        ANY,
    ];
    Running::start_with(one, &[&listen, options].concat())
}

fn init(folder: &Path, name: &str, options: &[&str]) -> Result<Participant> {
    Participant::init_with(
        &Programs::beside_this_test()?,
        folder,
        name,
        &[&["--network", "pilot"], options].concat(),
    )
}

fn join(folder: &Path, name: &str, line: &str) -> Result<(Participant, Running)> {
    let one = init(folder, name, &[])?;
    one.ask(&["join", line])?;
    let node = start(&one, &[])?;
    Ok((one, node))
}

fn status<T: serde::de::DeserializeOwned>(one: &Participant, field: &str) -> Result<T> {
    Ok(serde_json::from_value(
        one.ask(&["status"])?.get(field).cloned().unwrap_or_default(),
    )?)
}

fn has_peers(one: &Participant, count: usize) -> Result<()> {
    until(&format!("{} to have {count} peers", one.name), LIMIT, || {
        Ok((status::<Vec<Value>>(one, "peers")?.len() == count).then_some(()))
    })
}

fn is_rejected(one: &Participant, reason: &str) -> Result<()> {
    until(reason, LIMIT, || {
        Ok(status::<Value>(one, "unreached")?
            .to_string()
            .contains(reason)
            .then_some(()))
    })
}

fn sees(one: &Participant, name: &str, role: &str) -> Result<()> {
    until(&format!("{} to see {name} as {role}", one.name), LIMIT, || {
        let known = one.ask(&["members"])?;
        let mut members = known
            .get("members")
            .and_then(Value::as_array)
            .into_iter()
            .flatten();
        Ok(members
            .any(|member| member["name"] == name && member["role"] == role)
            .then_some(()))
    })
}

fn refused(one: &Participant, words: &[&str], reason: &str) -> Result<()> {
    let output = one.run(words)?;
    ensure!(
        output.code != Some(0) && output.stderr.contains(reason),
        "{output:?}"
    );
    Ok(())
}

/// A probe with the keys of a data directory, and the invite that it joined with.
fn probe(one: &Participant, line: Option<&str>) -> Result<Probe> {
    let key = |file| -> Result<_> {
        let seed: PublicKey = fs::read_to_string(one.data.join(file))?.trim().parse()?;
        Ok(SecretKey::from_seed(seed.as_bytes()))
    };
    let (identity, ticket) = (
        key("identity.key")?,
        line.map(Invite::read)
            .transpose()?
            .and_then(|invite| invite.ticket),
    );
    Ok(Probe {
        node: key("node.key")?,
        network_key: ticket.as_ref().and_then(|ticket| Some(ticket.network?.key)),
        claim: ticket.map(|ticket| {
            Claim::sign(
                &SecretKey::from_seed(&ticket.secret),
                ticket.node,
                identity.public(),
            )
        }),
        identity,
    })
}

/// Tries every protocol that `member` is offered, on every transport, and the blob port.
async fn probe_peer_ports(lab: &Participant, member: &Probe, outsiders: &[Probe], file: &[u8]) -> Result<()> {
    let mut addresses: Vec<String> = status(lab, "multiaddrs")?;
    addresses.push(format!(
        "/ip4/127.0.0.1/tcp/{}/ws",
        status::<std::net::SocketAddr>(lab, "web")?.port()
    ));
    ensure!(addresses.len() == 3, "{addresses:?}");
    for (number, address) in (1..).zip(addresses) {
        let address = address.parse()?;
        // Another node of the member each time, because connections per peer are limited.
        let (identity, node) = (member.identity.clone(), SecretKey::from_seed(&[number; 32]));
        let mut protocols = Probe {
            identity,
            node,
            network_key: member.network_key,
            claim: None,
        }
        .protocols(&address)
        .await?;
        for expected in [
            "v1/rpc",
            "v1/uploads",
            "v1/blobs",
            "v1/kad",
            "meshsub",
            "ipfs/id",
            "ping",
            "autonat",
        ] {
            ensure!(
                protocols.iter().any(|name| name.contains(expected)),
                "{expected}: {protocols:?}"
            );
        }
        // A node on loopback does not offer these two.
        protocols.extend(["/libp2p/circuit/relay/0.2.0/hop", "/libp2p/dcutr", "ls"].map(String::from));
        for (at, outsider) in outsiders.iter().enumerate() {
            for protocol in &protocols {
                let case = || format!("outsider {at}, {protocol} at {address}");
                ensure!(
                    outsider
                        .propose(&address, protocol)
                        .await
                        .with_context(case)?
                        .is_empty(),
                    case()
                );
            }
        }
    }
    let port = (status(lab, "node_key")?, status(lab, "blobs")?);
    ensure!(member.fetches(port, file).await?);
    let fetched =
        futures::future::try_join_all(outsiders.iter().map(|outsider| outsider.fetches(port, file))).await?;
    ensure!(!fetched.contains(&true), "{fetched:?}");
    Ok(())
}

fn probe_http_ports(lab: &Participant) -> Result<()> {
    let agent = ureq::Agent::config_builder()
        .http_status_as_error(false)
        .proxy(None)
        .build()
        .new_agent();
    for port in ["api", "pages", "hub", "web", "feedback"] {
        let address: String = status(lab, port)?;
        for path in [
            "",
            "metrics",
            "models",
            "api/v1/members",
            "api/v1/invite",
            "api/models/lab/secret",
            "v2/",
            "readyz",
        ] {
            let mut response = agent
                .get(format!("http://{}/{path}", address.trim_start_matches("http://")))
                .call()?;
            let body = response.body_mut().read_to_string()?;
            let may_succeed = port == "web" || path == "readyz";
            ensure!(
                may_succeed || response.status().is_client_error(),
                "{port}/{path}: {body}"
            );
            ensure!(
                !["pilot", "acme", &lab.identity]
                    .iter()
                    .any(|name| body.contains(name)),
                "{port}/{path}: {body}"
            );
        }
    }
    Ok(())
}

#[test]
#[ignore = "slow: five nodes"]
fn outsiders_get_nothing_on_any_protocol_or_port() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let folder = folder.path();
    let lab = init(folder, "lab", &["--private"])?;
    let _lab_node = start(
        &lab,
        &["--web", ANY, "--pages", ANY, "--hub", ANY, "--feedback", ANY],
    )?;
    let addresses: Vec<String> = status(&lab, "reachable")?;
    let bootstrap = Vec::from_iter(addresses.iter().flat_map(|address| ["--bootstrap", address]));
    let stranger = init(folder, "stranger", &[])?;
    let _stranger_node = start(&stranger, &bootstrap)?;

    let lines = [invite(&lab, &[])?, invite(&lab, &[])?];
    let (acme, _acme_node) = join(folder, "acme", &lines[0])?;
    let (globex, _globex_node) = join(folder, "globex", &lines[1])?;
    has_peers(&acme, 2)?;
    sees(&lab, "globex", "member")?;
    let (copier, _copier_node) = join(folder, "copier", &lines[0])?;
    is_rejected(&copier, "the invite was already used")?;
    lab.ask(&["members", "remove", "globex"])?;
    has_peers(&globex, 0)?;
    is_rejected(&globex, "was removed")?;
    refused(&globex, &["feedback", "join", "later"], "was removed")?;
    let ready = ureq::get(format!("http://{}/readyz", status::<String>(&globex, "api")?));
    let token = globex.ask(&["node", "token", "metrics"])?;
    let token = token.get("token").and_then(Value::as_str).unwrap_or_default();
    let ready = ready
        .header("Authorization", format!("Bearer {token}"))
        .config()
        .proxy(None)
        .build()
        .call();
    ensure!(matches!(ready, Err(ureq::Error::StatusCode(503))), "{ready:?}");

    let package = two_class_package(folder, "secret")?;
    lab.ask(&["publish", &package.to_string_lossy()])?;
    acme.ask_until_found(&["pull", "secret"], LIMIT, || Ok(()))?;
    let outsiders = [
        probe(&stranger, None)?,
        probe(&copier, Some(&lines[0]))?,
        probe(&globex, Some(&lines[1]))?,
    ];
    let member = probe(&acme, Some(&lines[0]))?;
    let file = fs::read(package.join("README.md"))?;
    tokio::runtime::Runtime::new()?.block_on(probe_peer_ports(&lab, &member, &outsiders, &file))?;
    probe_http_ports(&lab)?;

    for one in [&stranger, &copier, &globex] {
        let found = one.ask(&["search"])?.to_string();
        ensure!(!found.contains("secret"), "{}: {found}", one.name);
        ensure!(
            one.name == "globex" || status::<u64>(one, "logs")? == 1,
            "{} has another's log",
            one.name
        );
    }
    refused(
        &stranger,
        &["join", &invite(&lab, &[])?],
        "belongs to a public network",
    )
}

#[test]
#[ignore = "slow: five nodes"]
fn members_meet_admit_and_remove_while_the_founder_is_offline() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let folder = folder.path();
    let lab = init(folder, "lab", &["--private"])?;
    let lab_node = start(&lab, &[])?;
    let (north, north_node) = join(folder, "north", &invite(&lab, &[])?)?;
    let (acme, _acme_node) = join(folder, "acme", &invite(&lab, &[])?)?;
    sees(&lab, "north", "member")?;
    refused(
        &north,
        &["invite"],
        "only the network's founder and administrators",
    )?;
    lab.ask(&["members", "promote", "north"])?;
    sees(&north, "north", "administrator")?;
    sees(&acme, "north", "administrator")?;
    has_peers(&acme, 2)?;
    lab_node.kill();

    // The newcomer can dial only an ordinary member, as if the administrator were behind a proxy.
    let mut forwarded = Invite::read(&invite(&north, &[])?)?;
    forwarded.addresses = status(&acme, "reachable")?;
    let (globex, globex_node) = join(folder, "globex", &forwarded.line(&probe(&north, None)?.identity)?)?;
    sees(&north, "globex", "member")?;

    // An invite that a member joins with is used up too.
    acme.ask(&["join", &invite(&north, &[])?])?;
    until("the invite to be used", LIMIT, || {
        Ok(
            (north.ask(&["members"])?.pointer("/invites/1/used_by") == Some(&json!(acme.identity)))
                .then_some(()),
        )
    })?;

    let [backup, passphrase] =
        ["backup", "passphrase"].map(|name| folder.join(name).to_string_lossy().into_owned());
    fs::write(&passphrase, "correct horse battery staple")?;
    globex.ask(&["backup", &backup, "--passphrase-file", &passphrase])?;
    globex_node.kill();
    let restored = globex.with_data(&folder.join("restored"));
    restored.ask(&["restore", &backup, "--passphrase-file", &passphrase])?;
    let _restored_node = start(&restored, &[])?;
    sees(&restored, "acme", "member")?;

    refused(
        &acme,
        &["members", "remove", "globex"],
        "only the network's founder and administrators",
    )?;
    north.ask(&["members", "remove", "globex"])?;
    has_peers(&restored, 0)?;
    sees(&acme, "globex", "removed")?;
    let (initech, _initech_node) = join(folder, "initech", &invite(&north, &[])?)?;
    sees(&acme, "initech", "member")?;
    north_node.kill();
    let _lab_node = start(&lab, &[])?;
    sees(&lab, "globex", "removed")?;

    sees(&lab, "initech", "member")?;
    refused(&lab, &["members", "remove", "north"], "--with-members")?;
    lab.ask(&["members", "remove", "north", "--with-members"])?;
    sees(&acme, "north", "removed")?;
    let members = acme.ask(&["members"])?.to_string();
    ensure!(!members.contains(&initech.identity), "{members}");
    has_peers(&acme, 1)
}
