//! The steps of an outgoing connection: name, proxy, TLS and WebSocket upgrade. Dials and `doctor` share them.

use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use std::{env, io};

use fieldmark_http::client::USER_AGENT;
use fieldmark_http::proxy::{self, Attempt, Login, Refused};
use futures::FutureExt as _;
use futures::future::select_ok;
use hyper_util::client::proxy::matcher::Matcher;
use libp2p::{Multiaddr, tcp};
use rustls::pki_types::ServerName;
use rustls::{ClientConfig, RootCertStore};
use rustls_native_certs::{load_certs_from_paths, load_native_certs};
use tokio::io::AsyncWriteExt as _;
use tokio::net::{TcpStream, lookup_host};
use tokio::time::{Instant, sleep, timeout_at};
use tokio_rustls::TlsConnector;
use tokio_tungstenite::client_async_with_config;
use tokio_tungstenite::tungstenite::client::IntoClientRequest as _;
use tokio_tungstenite::tungstenite::http::{HeaderValue, Uri, header};

use super::address::Target;
use super::failure::{self, CHECK_NODE, CHECK_PROXY, ConnectError, Step};
use super::read_head;
use super::stream::{self, Socket};
use crate::transport::{HANDSHAKE_TIMEOUT, Stream, first_success};

/// Pause between connection attempts to the IP addresses of one name (RFC 8305), and how many are tried.
const ATTEMPT_DELAY: Duration = Duration::from_millis(250);
const ATTEMPTS_MAX: u32 = 16;
/// Pause between attempts to reach a proxy that is restarting.
const RESTART_PAUSE: Duration = Duration::from_secs(1);
/// As in OpenSSL, the authorities in these directories stay trusted when `SSL_CERT_FILE` is set.
const CA_DIRECTORIES: [&str; 2] = ["/etc/ssl/certs", "/etc/pki/tls/certs"];

/// The proxy and the certificate authorities of outgoing connections. Default: no proxy, and the system's authorities.
#[derive(Debug, Clone, Default)]
pub struct Egress(Arc<Settings>);

#[derive(Debug, Default)]
struct Settings {
    /// The proxy, and the hosts that it applies to.
    proxy: Option<(Result<Proxy, ConnectError>, Matcher)>,
    login: Login,
    ca_file: Option<PathBuf>,
    /// Read at first use, with a note on what could not be read.
    roots: OnceLock<(Arc<RootCertStore>, String)>,
}

#[derive(Debug)]
pub(super) struct Proxy {
    at: Target,
    /// Marked as sensitive, so `Debug` hides it.
    authorization: Option<HeaderValue>,
    was_reached: AtomicBool,
}

impl Egress {
    /// Reads `HTTPS_PROXY` and `NO_PROXY`, in upper or else lower case, and `SSL_CERT_FILE`.
    #[must_use]
    pub fn from_env() -> Self {
        let get = |name: &str| env::var_os(name).filter(|value| !value.is_empty());
        let [proxy, no_proxy] = ["HTTPS_PROXY", "NO_PROXY"].map(|name| {
            get(name)
                .or_else(|| get(&name.to_lowercase()))
                .unwrap_or_default()
        });
        let ca_file = get("SSL_CERT_FILE").map(PathBuf::from);
        let (proxy, no_proxy) = (proxy.to_string_lossy(), no_proxy.to_string_lossy());
        Self::with_login(&proxy, &no_proxy, ca_file, Login::shared())
    }

    /// Takes the values of those three variables. An invalid proxy fails every connection that needs it.
    #[must_use]
    pub fn new(proxy: &str, no_proxy: &str, ca_file: Option<PathBuf>) -> Self {
        Self::with_login(proxy, no_proxy, ca_file, Login::default())
    }

    fn with_login(proxy: &str, no_proxy: &str, ca_file: Option<PathBuf>, login: Login) -> Self {
        // The matcher does not apply `*` to IP addresses, and does not know `*.domain`.
        let is_used = !proxy.trim().is_empty() && no_proxy.split(',').all(|host| host.trim() != "*");
        let direct = format!("localhost,127.0.0.0/8,::1,{}", no_proxy.replace("*.", "."));
        let hosts = Matcher::builder().https("proxy").no(direct).build_lossy();
        Self(Arc::new(Settings {
            proxy: is_used.then(|| (Proxy::parse(proxy.trim()), hosts)),
            login,
            ca_file,
            roots: OnceLock::new(),
        }))
    }

    /// Why the proxy setting cannot be used.
    #[must_use]
    pub fn problem(&self) -> Option<ConnectError> {
        self.0.proxy.as_ref()?.0.as_ref().err().cloned()
    }

    /// `HOST:PORT` of the proxy that applies to an address.
    #[must_use]
    pub fn proxy_for(&self, addr: &Multiaddr) -> Option<String> {
        Some(self.proxy(&Target::of(addr)?)?.ok()?.at.to_string())
    }

    /// Connects as a dial does, up to the Noise handshake, within 15 s. `None` for QUIC and relayed addresses.
    pub async fn check(&self, addr: &Multiaddr) -> Option<Result<(), ConnectError>> {
        let target = Target::of(addr)?;
        let opened = self.open(&target).map(|result| result.map(drop)).boxed();
        if target.path.is_some() || self.proxy(&target).is_none() {
            return Some(opened.await);
        }
        let direct = connect(&target, Instant::now() + HANDSHAKE_TIMEOUT).map(|result| result.map(drop));
        Some(
            first_success(direct.boxed(), opened)
                .await
                .map_err(|(_, proxied)| proxied),
        )
    }

    pub(super) fn proxy(&self, target: &Target) -> Option<Result<&Proxy, ConnectError>> {
        let (proxy, hosts) = self.0.proxy.as_ref()?;
        let mut target = target.clone();
        if let Ok(ip) = target.host.parse::<IpAddr>() {
            target.host = ip.to_canonical().to_string();
        }
        hosts.intercept(&format!("https://{target}").parse().ok()?)?;
        Some(proxy.as_ref().map_err(Clone::clone))
    }

    pub(super) async fn open(&self, target: &Target) -> Result<Stream, ConnectError> {
        let deadline = Instant::now() + HANDSHAKE_TIMEOUT;
        let socket = match self.proxy(target) {
            Some(proxy) => proxy?.tunnel(target, &self.0.login, deadline).await?,
            None => connect(target, deadline).await?,
        };
        let Some(path) = &target.path else {
            return Ok(stream::kept_alive(tcp::tokio::TcpStream(socket)));
        };
        let socket = until(deadline, self.encrypt(socket, target))
            .await
            .map_err(|error| {
                failure::of_tls(
                    &error,
                    target,
                    self.0.roots.get().map_or("", |(_, unread)| unread),
                )
            })?;
        let url = format!("wss://{}{path}", target.to_string().trim_end_matches(":443"));
        let upgrade = async {
            let mut request = url.into_client_request()?;
            let agent = HeaderValue::from_static(USER_AGENT);
            request.headers_mut().insert(header::USER_AGENT, agent);
            client_async_with_config(request, socket, Some(stream::limits())).await
        };
        let upgraded = until(deadline, upgrade).await;
        let (socket, _) = upgraded.map_err(|error| failure::of_upgrade(&error, target))?;
        Ok(stream::of_websocket(socket))
    }

    async fn encrypt(&self, socket: TcpStream, target: &Target) -> io::Result<Socket> {
        let settings = Arc::clone(&self.0);
        let roots = move || {
            Arc::clone(
                &settings
                    .roots
                    .get_or_init(|| roots(settings.ca_file.as_deref()))
                    .0,
            )
        };
        let roots = tokio::task::spawn_blocking(roots).await?;
        let config =
            ClientConfig::builder_with_provider(Arc::new(rustls::crypto::aws_lc_rs::default_provider()))
                .with_safe_default_protocol_versions()
                .map_err(io::Error::other)?
                .with_root_certificates(roots)
                .with_no_client_auth();
        let name = ServerName::try_from(target.host.clone()).map_err(io::Error::other)?;
        let connector = TlsConnector::from(Arc::new(config));
        Ok(Box::new(connector.connect(name, socket).await?))
    }
}

impl Proxy {
    fn parse(url: &str) -> Result<Self, ConnectError> {
        let fix =
            "use http://[USER:PASSWORD@]HOST:PORT, and percent-encode special characters in the credentials";
        let (scheme, rest) = url.split_once("://").unwrap_or(("http", url));
        if !scheme.eq_ignore_ascii_case("http") {
            return Err(Step::Proxy.failed("HTTPS_PROXY has an unsupported scheme", fix));
        }
        // Otherwise a part of the credentials could be taken for the host, which messages show.
        let is_unambiguous =
            !rest.trim_end_matches('/').contains(['/', '?', '#']) && rest.matches('@').count() <= 1;
        let matcher = Matcher::builder().https(format!("http://{rest}")).build_lossy();
        let parsed = matcher.intercept(&Uri::from_static("https://host"));
        let proxy = parsed.filter(|_| is_unambiguous).and_then(|parsed| {
            Some(Self {
                at: Target::of_uri(parsed.uri(), 80)?,
                authorization: parsed.basic_auth().cloned(),
                was_reached: AtomicBool::new(false),
            })
        });
        proxy.ok_or_else(|| Step::Proxy.failed("HTTPS_PROXY is not a valid URL", fix))
    }

    async fn tunnel(
        &self,
        target: &Target,
        login: &Login,
        deadline: Instant,
    ) -> Result<TcpStream, ConnectError> {
        // A dial is repeated only after its other addresses have timed out, so it waits for a restarting proxy itself.
        let may_wait =
            || self.was_reached.load(Ordering::Relaxed) && Instant::now() + 2 * RESTART_PAUSE < deadline;
        let (mut socket, attempt) = loop {
            // The turn comes first, so that a waiting connection does not occupy the proxy.
            let attempt = match self.authorization {
                Some(_) => Some(turn(login, deadline).await?),
                None => None,
            };
            match connect(&self.at, deadline).await {
                Ok(socket) => break (socket, attempt),
                Err(_) if may_wait() => {
                    drop(attempt);
                    sleep(RESTART_PAUSE).await;
                }
                Err(error) => return Err(Step::Proxy.failed(error.cause, CHECK_PROXY)),
            }
        };
        self.was_reached.store(true, Ordering::Relaxed);
        let mut request =
            format!("CONNECT {target} HTTP/1.1\r\nHost: {target}\r\nUser-Agent: {USER_AGENT}\r\n")
                .into_bytes();
        if let Some(value) = &self.authorization {
            request.extend([b"Proxy-Authorization: ", value.as_bytes(), b"\r\n"].concat());
        }
        request.extend(b"\r\n");
        let exchange = async {
            socket.write_all(&request).await?;
            read_head(&mut socket).await
        };
        let head = until(deadline, exchange).await.map_err(|error| {
            let cause = format!(
                "the proxy {} did not respond to CONNECT {target}: {error}",
                self.at
            );
            match error.kind() {
                io::ErrorKind::TimedOut => Step::Connect.failed(cause, CHECK_NODE),
                _ => Step::Proxy.failed(cause, CHECK_PROXY),
            }
        })?;
        let opened = failure::of_tunnel(&String::from_utf8_lossy(&head), &self.at, target);
        match (&opened, attempt) {
            (Ok(()), Some(attempt)) => attempt.accepted(),
            (Err(error), Some(attempt)) if error.step == Step::ProxyAuthentication => {
                attempt.refused();
                return Err(failure::password_refused());
            }
            // A proxy may refuse a destination before it checks the password.
            _ => {}
        }
        opened.map(|()| socket)
    }
}

/// Waits until this connection may send the proxy's password.
async fn turn(login: &Login, deadline: Instant) -> Result<Attempt, ConnectError> {
    while Instant::now() < deadline {
        if let Some(attempt) = login.attempt().map_err(|Refused| failure::password_refused())? {
            return Ok(attempt);
        }
        sleep(proxy::POLL).await;
    }
    Err(Step::Proxy.failed("the proxy has not accepted any connection", CHECK_PROXY))
}

async fn connect(target: &Target, deadline: Instant) -> Result<TcpStream, ConnectError> {
    let fix = "check the address, and if this network requires a proxy, set HTTPS_PROXY and leave the host out of NO_PROXY";
    let unresolved = |error| Step::Name.failed(format!("cannot resolve {}: {error}", target.host), fix);
    let found = until(deadline, lookup_host((target.host.as_str(), target.port))).await;
    let attempt = |(turn, addr)| {
        Box::pin(async move {
            sleep(ATTEMPT_DELAY * turn).await;
            let socket = TcpStream::connect(addr).await?;
            socket.set_nodelay(true).map(|()| socket)
        })
    };
    let attempts: Vec<_> = (0..ATTEMPTS_MAX)
        .zip(found.map_err(unresolved)?)
        .map(attempt)
        .collect();
    if attempts.is_empty() {
        return Err(unresolved(io::ErrorKind::NotFound.into()));
    }
    match until(deadline, select_ok(attempts)).await {
        Ok((socket, _)) => Ok(socket),
        Err(error) => Err(Step::Connect.failed(format!("cannot connect to {target}: {error}"), fix)),
    }
}

async fn until<T, E: From<io::Error>>(
    deadline: Instant,
    step: impl Future<Output = Result<T, E>>,
) -> Result<T, E> {
    timeout_at(deadline, step).await.map_err(io::Error::from)?
}

fn roots(ca_file: Option<&Path>) -> (Arc<RootCertStore>, String) {
    let (mut roots, mut unread) = (RootCertStore::empty(), String::new());
    if let Some(file) = ca_file {
        roots.add_parsable_certificates(load_certs_from_paths(Some(file), None).certs);
        if roots.is_empty() {
            unread = format!(
                " (cannot read a certificate from SSL_CERT_FILE, {})",
                file.display()
            );
        }
        for directory in CA_DIRECTORIES {
            roots.add_parsable_certificates(load_certs_from_paths(None, Some(directory.as_ref())).certs);
        }
    }
    roots.add_parsable_certificates(load_native_certs().certs);
    (Arc::new(roots), unread)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_proxy_applies_except_to_loopback_and_no_proxy() {
        for (no_proxy, host, is_proxied) in [
            ("", "dns/pilot.example", true),
            ("lot.example", "dns/pilot.example", true),
            ("a, *.example", "dns/pilot.example", false),
            ("", "ip6/2001:db8::1", true),
            ("192.0.2.0/24", "ip4/192.0.2.1", false),
            ("*", "ip4/192.0.2.1", false),
            ("", "dns/localhost", false),
            ("", "ip6/::ffff:127.0.0.2", false),
        ] {
            let addr = format!("/{host}/tcp/443/tls/ws").parse().unwrap();
            let proxy = Egress::new("me:secret@proxy:3128/", no_proxy, None).proxy_for(&addr);
            assert_eq!(proxy.as_deref(), is_proxied.then_some("proxy:3128"), "{host}");
        }
    }

    #[test]
    fn a_bad_proxy_setting_is_named_and_credentials_are_never_shown() {
        for (url, is_valid) in [
            ("http://secret:secret@proxy", true),
            ("socks5://me:secret@proxy:1080", false),
            ("https://me:secret@proxy", false),
            ("http://secret:12/3@proxy:3128", false),
            ("http://me:a@secret@proxy:3128", false),
            ("http://me:a secret@proxy:3128", false),
            ("me:secret", false),
            ("http://proxy:99999", false),
        ] {
            let egress = Egress::new(url, "", None);
            assert_eq!(egress.problem().is_none(), is_valid, "{url}");
            let shown = format!("{egress:?}");
            assert!(!shown.contains("secret") && !shown.contains("Basic"), "{shown}");
        }
    }
}
