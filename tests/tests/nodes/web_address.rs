//! The settings for port 443 on loopback: a node with its own certificate, invites, `outbound_only`, `status` and `doctor`.

use std::fs;
use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpListener;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use fieldmark_tests::{Node, NodeOptions, Participant, Programs, until};
use serde_json::{Value, json};

const LIMIT: Duration = Duration::from_secs(30);

fn through(address: &str) -> NodeOptions {
    NodeOptions {
        bootstrap: vec![address.to_owned()],
        ..NodeOptions::default()
    }
}

fn field(participant: &Participant, command: &str, pointer: &str) -> Result<Value> {
    Ok(participant
        .ask(&[command])?
        .pointer(pointer)
        .cloned()
        .unwrap_or_default())
}

/// The exit code of `doctor`, and the detail of one check.
fn doctor(participant: &Participant, name: &str) -> Result<(Option<i32>, String)> {
    let output = participant.run(&["doctor"])?;
    let report = output.json()?;
    let mut checks = report
        .get("checks")
        .and_then(Value::as_array)
        .into_iter()
        .flatten();
    let check = checks.find(|check| check.get("name") == Some(&name.into()));
    let detail = check.and_then(|check| check.get("detail")?.as_str());
    Ok((
        output.code,
        detail.with_context(|| report.to_string())?.to_owned(),
    ))
}

#[test]
fn an_outbound_only_node_joins_at_a_url_that_every_invite_carries() -> Result<()> {
    let scratch = tempfile::tempdir()?;
    let folder = scratch.path();
    let made = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()])?;
    let (certificate, key) = (folder.join("cert.pem"), folder.join("key.pem"));
    fs::write(&certificate, made.cert.pem())?;
    fs::write(&key, made.signing_key.serialize_pem())?;
    let untrusting = Programs::beside_this_test()?.with_env("NO_PROXY", "127.0.0.1");
    let programs = untrusting.clone().with_env("SSL_CERT_FILE", &certificate);
    let web = TcpListener::bind("127.0.0.1:0")?.local_addr()?;
    let url = format!("https://{web}/fieldmark");

    let lab = Participant::init(&programs, folder, "lab", &[])?;
    let settings =
        format!("web = '{web}'\nannounce = ['{url}']\nweb_certificate = {certificate:?}\nweb_key = {key:?}");
    fs::write(lab.data.join("network.toml"), settings)?;
    let (_lab, ready) = Node::started(&lab, folder, &NodeOptions::default())?;
    assert_eq!(
        doctor(&lab, "web address")?.1,
        format!("{url} accepts connections")
    );

    let acme = Participant::init(&programs, folder, "acme", &[])?;
    fs::write(acme.data.join("network.toml"), "outbound_only = ['127.0.0.1']")?;
    let (_acme, listening) = Node::started(&acme, folder, &through(&url))?;
    ensure!(listening.multiaddrs.is_empty());
    until("acme's first peer", LIMIT, || {
        Ok((field(&acme, "status", "/awaiting_first_peer")? == json!(false)).then_some(()))
    })?;
    assert_eq!(field(&acme, "status", "/connections/0/transport")?, "https");
    assert_eq!(field(&acme, "status", "/blobs")?, "0.0.0.0:0");
    let refused = acme.run(&[
        "subscribe",
        "any",
        "--webhook",
        "http://127.0.0.2/",
        "--allow-private",
    ])?;
    ensure!(
        format!("{refused:?}").contains("not in `outbound_only`"),
        "{refused:?}"
    );

    // The node reports its own failure, and a company that uses QUIC still hands out the URL.
    let globex = Participant::init(&untrusting, folder, "globex", &[])?;
    let (node, _) = Node::started(&globex, folder, &through(&url))?;
    until("the failure", LIMIT, || {
        Ok(field(&globex, "status", "/unreached/0")?
            .is_object()
            .then_some(()))
    })?;
    let (code, detail) = doctor(&globex, "peers")?;
    ensure!(code == Some(1) && detail.contains("certificate"), "{detail}");
    node.stop()?;
    let _globex = Node::started(
        &globex,
        folder,
        &through(ready.multiaddrs.last().context("no address")?),
    )?;
    let address = field(&lab, "invite", "/addresses/0")?;
    ensure!(
        address.to_string().contains("/tls/x-parity-ws/%2Ffieldmark/p2p/"),
        "{address}"
    );
    until("the URL in a company's invite", LIMIT, || {
        Ok((field(&globex, "invite", "/addresses/0")? == address).then_some(()))
    })
}

#[test]
fn doctor_reports_a_refused_proxy_password_without_sending_it_again() -> Result<()> {
    let listener = TcpListener::bind("127.0.0.1:0")?;
    let proxy = format!("http://me:expired@{}", listener.local_addr()?);
    let passwords = Arc::new(AtomicUsize::new(0));
    let counted = Arc::clone(&passwords);
    std::thread::spawn(move || {
        for mut client in listener.incoming().flatten() {
            let lines = BufReader::new(&client).lines().map_while(Result::ok);
            let head = lines.take_while(|line| !line.is_empty());
            let sent = head
                .filter(|line| line.starts_with("Proxy-Authorization"))
                .count();
            counted.fetch_add(sent, Ordering::Relaxed);
            drop(client.write_all(b"HTTP/1.1 407 No\r\n\r\n"));
        }
    });
    let programs = Programs::beside_this_test()?
        .with_env("HTTPS_PROXY", proxy)
        .with_env("NO_PROXY", "localhost");
    let folder = tempfile::tempdir()?;
    let acme = Participant::init(&programs, folder.path(), "acme", &[])?;
    // Only the proxy is given these names.
    let urls = ["a", "b", "c"].map(|name| format!("https://{name}.invalid"));
    let options = NodeOptions {
        bootstrap: urls.into(),
        ..NodeOptions::default()
    };
    let _acme = Node::started(&acme, folder.path(), &options)?;
    until("the refusal", LIMIT, || {
        Ok(field(&acme, "status", "/proxy_retry_seconds")?.as_u64())
    })?;
    let (code, detail) = doctor(&acme, "proxy")?;
    ensure!(code == Some(1) && detail.contains("not sent again"), "{detail}");
    assert_eq!(passwords.load(Ordering::Relaxed), 1);
    Ok(())
}

#[test]
fn invalid_and_contradictory_network_settings_are_refused() -> Result<()> {
    let (programs, folder) = (Programs::beside_this_test()?, tempfile::tempdir()?);
    let acme = Participant::init(&programs, folder.path(), "acme", &[])?;
    for (settings, expected) in [
        ("outbound_only = []", "must list 1 to 64"),
        ("outbound_only = ['localhost:443']", "without scheme, port"),
        (
            "outbound_only = ['localhost']\nweb = '127.0.0.1:0'",
            "accepts no connections",
        ),
        ("web_key = 'key.pem'", "set both"),
        (
            "web_certificate = 'none.pem'\nweb_key = 'key.pem'",
            "none.pem: cannot read",
        ),
        ("trusted_proxies = ['nginx']", "not an IP address or a range"),
        ("announce = ['http://localhost']", "cannot announce"),
        ("announce = ['https://ada:hunter2@localhost']", "cannot announce"),
    ] {
        fs::write(acme.data.join("network.toml"), settings)?;
        let output = acme.run_within(&["node", "run", "--listen", "/ip4/127.0.0.1/tcp/0"], LIMIT)?;
        let text = output.stdout + &output.stderr;
        ensure!(
            output.code == Some(1) && text.contains(expected) && !text.contains("hunter2"),
            "{settings}: {text}"
        );
    }
    Ok(())
}
