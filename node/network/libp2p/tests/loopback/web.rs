//! WebSocket connections, through a mock proxy that alone knows where `pilot.test` is.

use std::net::SocketAddr;
use std::sync::{Arc, Mutex};

use fieldmark_libp2p::{
    Command, Egress, Event, Multiaddr, NetConfig, Protocol, Step, WebAddress, WebListener, WebTls,
};
use futures::StreamExt as _;
use libp2p::core::upgrade::Version;
use libp2p::{Swarm, Transport as _, noise, tcp, yamux};
use rustls::pki_types::PrivateKeyDer;
use tempfile::NamedTempFile;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Notify;
use tokio_tungstenite::tungstenite::client::IntoClientRequest as _;

use crate::node::{Node, QUIC, TCP, config, dead_end, id};

const URL: &str = "https://pilot.test/fieldmark";
const LOGIN: &str = "me:p%40ss";

fn web(url: &str) -> Multiaddr {
    url.parse::<WebAddress>().unwrap().to_multiaddr()
}

fn socket_of(addr: &Multiaddr) -> SocketAddr {
    let Some(Protocol::Tcp(port)) = addr.iter().nth(1) else {
        panic!("{addr}")
    };
    ([127, 0, 0, 1], port).into()
}

fn certificate() -> (WebTls, NamedTempFile) {
    let made = rcgen::generate_simple_self_signed(["pilot.test".to_owned(), "127.0.0.1".to_owned()]).unwrap();
    let file = NamedTempFile::new().unwrap();
    std::fs::write(&file, made.cert.pem()).unwrap();
    let key = PrivateKeyDer::Pkcs8(made.signing_key.serialize_der().into());
    let config =
        rustls::ServerConfig::builder_with_provider(Arc::new(rustls::crypto::aws_lc_rs::default_provider()))
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_no_client_auth()
            .with_single_cert(vec![made.cert.der().clone()], key)
            .unwrap();
    (Arc::new(move || Arc::new(config.clone()).into()), file)
}

async fn lab(listen: &str, tls: Option<WebTls>) -> (Node, SocketAddr) {
    let mut config = config(70, listen, vec![]);
    config.announce = vec![web(URL)];
    config.limits.pending_in_max = 8;
    config.web = Some(WebListener {
        addr: ([127, 0, 0, 1], 0).into(),
        tls,
        trusted_proxies: vec!["127.0.0.1/32".parse().unwrap()],
    });
    let node = Node::start_with(config).await;
    let addr = node.handle.web.unwrap();
    (node, addr)
}

async fn company(seed: u8, egress: Egress, host: &str, bootstrap: Vec<Multiaddr>) -> Node {
    let config = NetConfig {
        egress,
        outbound_only: Some(vec![host.to_owned()]),
        ..config(seed, QUIC, bootstrap)
    };
    let (handle, events) = fieldmark_libp2p::start(config).await.unwrap();
    assert_eq!(handle.listens, []);
    Node {
        handle,
        events,
        addr: Multiaddr::empty(),
    }
}

async fn reserved(node: &mut Node) -> Multiaddr {
    node.wait(|event| match event {
        Event::Elsewhere { relayed, .. } => relayed.first().cloned(),
        _ => None,
    })
    .await
}

async fn met_at(node: &mut Node) -> Multiaddr {
    node.wait(|event| match event {
        Event::Connected { addr, .. } => Some(addr),
        _ => None,
    })
    .await
}

async fn head(stream: &mut (impl tokio::io::AsyncRead + Unpin)) -> String {
    let mut head = String::new();
    while !head.ends_with("\r\n\r\n") {
        head.push(stream.read_u8().await.unwrap().into());
    }
    head
}

/// Tunnels port 443 to one server.
struct Proxy {
    addr: SocketAddr,
    requests: Mutex<Vec<String>>,
    restart: Notify,
}

impl Proxy {
    async fn start(server: SocketAddr) -> Arc<Self> {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let proxy = Arc::new(Self {
            addr: listener.local_addr().unwrap(),
            requests: Mutex::default(),
            restart: Notify::new(),
        });
        let serving = Arc::clone(&proxy);
        tokio::spawn(async move {
            while let Ok((client, _)) = listener.accept().await {
                tokio::spawn(Arc::clone(&serving).tunnel(client, server));
            }
        });
        proxy
    }

    async fn tunnel(self: Arc<Self>, mut client: TcpStream, server: SocketAddr) {
        let head = head(&mut client).await;
        let target = head.split(' ').nth(1).unwrap();
        self.requests.lock().unwrap().push(target.to_owned());
        let status = match target {
            _ if !head.contains("Proxy-Authorization: Basic bWU6cEBzcw==\r\n") => "407 secret",
            "unknown.test:443" => "503 No\r\nX-Squid-Error: ERR_DNS_FAIL 0",
            "down.test:443" => "503 No",
            _ if target.ends_with(":443") => "200 OK",
            _ => "403 No",
        };
        client
            .write_all(format!("HTTP/1.1 {status}\r\n\r\n").as_bytes())
            .await
            .unwrap();
        let mut server = TcpStream::connect(server).await.unwrap();
        tokio::select! {
            _ = tokio::io::copy_bidirectional(&mut client, &mut server) => {}
            () = self.restart.notified() => {}
        }
    }

    fn egress(&self, login: &str, ca: Option<&NamedTempFile>) -> Egress {
        Egress::new(
            &format!("{login}@{}", self.addr),
            "",
            ca.map(|file| file.path().into()),
        )
    }
}

#[tokio::test]
async fn outbound_only_nodes_meet_through_a_web_relay_after_a_proxy_restart() {
    let (tls, ca) = certificate();
    let (lab, addr) = lab(TCP, Some(tls)).await;
    let proxy = Proxy::start(addr).await;
    let egress = proxy.egress(LOGIN, Some(&ca));
    let relay = web(URL).with_p2p(id(&lab.key())).unwrap();
    let mut acme = company(
        71,
        egress.clone(),
        "pilot.test",
        vec![lab.addr.clone(), relay.clone()],
    )
    .await;
    let through = reserved(&mut acme).await;
    assert_eq!(
        through.to_string(),
        format!("{relay}/p2p-circuit/p2p/{}", id(&acme.key()))
    );
    proxy.restart.notify_waiters();
    acme.disconnected_from(lab.key()).await;
    assert_eq!(reserved(&mut acme).await, through);

    let mut bank = company(72, egress, "Pilot.test", vec![]).await;
    let disguised = format!("/dns/pilot.test/tcp/443{}", lab.addr).parse().unwrap();
    for addr in [lab.addr.clone(), disguised, web("https://other.test")] {
        bank.order(Command::Dial { addr }).await;
        assert!(bank.dial_failed().await.2.contains("outbound_only"));
    }
    // The circuit that is tried first names the relay at a host that is not listed.
    let unlisted = format!("{QUIC}/p2p/{}/p2p-circuit", id(&lab.key()));
    let (peer, addrs) = (acme.key(), vec![unlisted.parse().unwrap(), through]);
    bank.order(Command::Reach { peer, addrs }).await;
    bank.connected_to(peer).await;
    let sent: Vec<u8> = (0..=250).cycle().take(2 << 20).collect();
    bank.order(Command::Request {
        peer,
        request: 1,
        data: sent.clone(),
    })
    .await;
    let echo = acme
        .wait(|event| match event {
            Event::Request { inbound, data, .. } => Some(Command::Respond { inbound, data }),
            _ => None,
        })
        .await;
    acme.order(echo).await;
    assert!(bank.response_to(1).await.unwrap() == sent);
    assert_eq!(*proxy.requests.lock().unwrap(), ["pilot.test:443"; 3]);
}

#[tokio::test]
async fn plain_tcp_uses_the_proxy_which_is_asked_once_about_other_ports() {
    let lab = Node::start(73, TCP, vec![]).await;
    let proxy = Proxy::start(socket_of(&lab.addr)).await;
    // The resolver fails `.invalid` without a query (RFC 6761).
    let dial = |port| Command::Dial {
        addr: format!("/dns/pilot.invalid./tcp/{port}").parse().unwrap(),
    };
    let mut acme = company(74, proxy.egress(LOGIN, None), "pilot.invalid", vec![]).await;
    for port in [4600, 4700] {
        acme.order(dial(port)).await;
        let cause = acme.dial_failed().await.2;
        assert!(cause.contains(&format!("{port}: proxy refusal: ")), "{cause}");
    }
    acme.order(dial(443)).await;
    acme.connected_to(lab.key()).await;
    assert_eq!(
        *proxy.requests.lock().unwrap(),
        ["pilot.invalid.:4600", "pilot.invalid.:443"]
    );
}

#[tokio::test]
async fn quic_is_preferred_and_needs_no_proxy() {
    let (tls, ca) = certificate();
    let (lab, addr) = lab(QUIC, Some(tls)).await;
    let proxy = Proxy::start(addr).await;
    let mut config = config(
        75,
        QUIC,
        vec![web(URL).with_p2p(id(&lab.key())).unwrap(), lab.addr.clone()],
    );
    config.egress = proxy.egress(LOGIN, Some(&ca));
    let mut acme = Node::start_with(config).await;
    assert_eq!(met_at(&mut acme).await, lab.addr);
    assert!(
        reserved(&mut acme)
            .await
            .to_string()
            .starts_with("/dns/pilot.test/")
    );
}

#[tokio::test]
async fn a_check_names_the_step_that_fails() {
    let (tls, ca) = certificate();
    let (_lab, addr) = lab(TCP, Some(Arc::clone(&tls))).await;
    let proxy = Proxy::start(addr).await;
    let ingress = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let wrong_path = format!("https://{}/wrong", ingress.local_addr().unwrap());
    tokio::spawn(async move {
        let mut client = tls().accept(ingress.accept().await.unwrap().0).await.unwrap();
        let head = head(&mut client).await;
        assert!(head.starts_with("GET /wrong HTTP/1.1"));
        // Without it, managed firewalls respond with 403.
        assert!(head.to_lowercase().contains("\r\nuser-agent: fieldmark/"));
        client.write_all(b"HTTP/1.1 404 No\r\n\r\n").await.unwrap();
    });
    let (_held, dead) = dead_end();
    let dead = socket_of(&dead);
    let good = proxy.egress(LOGIN, Some(&ca));
    assert_eq!(good.check(&web(URL)).await, Some(Ok(())));
    assert_eq!(good.check(&QUIC.parse().unwrap()).await, None);
    let empty = NamedTempFile::new().unwrap();
    for (egress, url, step, text) in [
        (&good, "https://unknown.test", Step::Name, "cannot resolve"),
        (
            &Egress::new(&format!("me:secret@{dead}"), "", None),
            URL,
            Step::Proxy,
            "refused",
        ),
        (
            &Egress::new("socks5://secret", "", None),
            URL,
            Step::Proxy,
            "scheme",
        ),
        (
            &proxy.egress("me:secret", None),
            URL,
            Step::ProxyAuthentication,
            "407",
        ),
        (&good, "https://pilot.test:8443", Step::ProxyRefusal, "403"),
        (&good, "https://down.test", Step::Connect, "503"),
        (&good, &format!("https://{dead}"), Step::Connect, "refused"),
        (
            &proxy.egress(LOGIN, None),
            URL,
            Step::Certificate,
            "set SSL_CERT_FILE",
        ),
        (
            &proxy.egress(LOGIN, Some(&empty)),
            URL,
            Step::Certificate,
            "cannot read",
        ),
        (
            &good,
            "https://other.test",
            Step::Certificate,
            "not valid for name",
        ),
        (&good, &wrong_path, Step::Upgrade, "exact path"),
    ] {
        let error = egress.check(&web(url)).await.unwrap().unwrap_err();
        let shown = error.to_string();
        assert!(
            error.step == step && shown.contains(text) && !shown.contains("secret"),
            "{shown}"
        );
    }
}

#[tokio::test]
async fn concurrent_and_later_connections_send_a_refused_password_once() {
    let server = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let proxy = Proxy::start(server.local_addr().unwrap()).await;
    let egress = proxy.egress("me:expired", None);
    let addresses = ["a", "b", "c", "d", "e", "f"].map(|name| web(&format!("https://{name}.test")));
    for _ in 0..2 {
        for checked in futures::future::join_all(addresses.iter().map(|addr| egress.check(addr))).await {
            let error = checked.unwrap().unwrap_err();
            assert_eq!(error.step, Step::ProxyAuthentication);
            assert!(error.cause.contains("not sent again for an hour"), "{error}");
        }
    }
    assert_eq!(proxy.requests.lock().unwrap().len(), 1);
}

#[tokio::test]
async fn the_listener_serves_health_checks_and_limits_each_forwarded_address() {
    let (_lab, addr) = lab(TCP, None).await;
    for request in ["GET /any HTTP/1.1\r\nHost: a\r\n\r\n", "HEAD / HTTP/1.0\r\n\r\n"] {
        let mut client = TcpStream::connect(addr).await.unwrap();
        client.write_all(request.as_bytes()).await.unwrap();
        assert!(
            head(&mut client)
                .await
                .starts_with("HTTP/1.1 200 OK\r\nContent-Length: 0\r\n")
        );
    }
    let mut open = Vec::new();
    for (client, is_admitted) in [(1, true), (1, true), (1, false), (2, true)] {
        let mut request = format!("ws://{addr}/any").into_client_request().unwrap();
        request
            .headers_mut()
            .insert("X-Forwarded-For", format!("192.0.2.{client}").parse().unwrap());
        let socket = TcpStream::connect(addr).await.unwrap();
        let (mut socket, _) = tokio_tungstenite::client_async(request, socket).await.unwrap();
        let _ = futures::SinkExt::send(&mut socket, b"\x13/multistream/1.0.0\n".to_vec().into()).await;
        assert_eq!(matches!(socket.next().await, Some(Ok(_))), is_admitted);
        open.push(socket);
    }
}

#[tokio::test]
async fn the_websocket_transport_of_libp2p_connects() {
    let (mut lab, addr) = lab(TCP, None).await;
    let key = fieldmark_libp2p::keypair_of(&[76; 32]).unwrap();
    let transport = libp2p_websocket::Config::new(tcp::tokio::Transport::default())
        .upgrade(Version::V1)
        .authenticate(noise::Config::new(&key).unwrap())
        .multiplex(yamux::Config::default())
        .boxed();
    let settings = libp2p::swarm::Config::with_tokio_executor();
    let mut swarm = Swarm::new(
        transport,
        libp2p::ping::Behaviour::default(),
        key.public().to_peer_id(),
        settings,
    );
    let addr: Multiaddr = format!("/ip4/127.0.0.1/tcp/{}/ws", addr.port()).parse().unwrap();
    swarm.dial(addr).unwrap();
    assert_eq!(met_at(&mut lab).await.to_string(), "/ip4/127.0.0.1/ws");
    let ping = loop {
        if let libp2p::swarm::SwarmEvent::Behaviour(ping) = swarm.select_next_some().await {
            break ping;
        }
    };
    assert_eq!((ping.peer, ping.result.is_ok()), (id(&lab.key()), true));
}

#[tokio::test]
async fn a_private_relay_serves_only_members_and_a_circuit_has_its_own_handshake() {
    let (tls, ca) = certificate();
    let private = |seed, members| NetConfig {
        gate: Some(Arc::new(crate::gate::Listed(members))),
        ..config(seed, TCP, vec![])
    };
    let listener = WebListener {
        addr: ([127, 0, 0, 1], 0).into(),
        tls: Some(tls),
        trusted_proxies: vec![],
    };
    let lab = Node::start_with(NetConfig {
        announce: vec![web(URL)],
        web: Some(listener),
        ..private(70, &[71, 72, 73])
    })
    .await;
    let egress = Proxy::start(lab.handle.web.unwrap())
        .await
        .egress(LOGIN, Some(&ca));
    let relay = web(URL).with_p2p(id(&lab.key())).unwrap();
    let mut acme = Node::start_with(NetConfig {
        egress: egress.clone(),
        bootstrap: vec![relay],
        ..private(71, &[70, 72, 74])
    })
    .await;
    let through = reserved(&mut acme).await;
    // Only the destination rejects 73, and only the relay rejects 74.
    for seed in [72, 73, 74] {
        let mut node = Node::start_with(NetConfig {
            egress: egress.clone(),
            ..private(seed, &[70, 71])
        })
        .await;
        node.order(Command::Dial {
            addr: through.clone(),
        })
        .await;
        let is_connected = node.wait(|event| match event {
            Event::Connected { peer, .. } if peer == acme.key() => Some(true),
            Event::DialFailed { .. } => Some(false),
            _ => None,
        });
        assert_eq!(is_connected.await, seed == 72);
    }
}
