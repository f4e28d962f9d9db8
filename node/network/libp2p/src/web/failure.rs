//! Which step of an outgoing connection failed, and how to fix it. No message repeats a proxy's URL or response, because either
//! may contain credentials.

use std::{fmt, io};

use rustls::CertificateError;
use tokio_tungstenite::tungstenite;

use super::address::Target;

/// A step of an outgoing connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Step {
    /// Resolving the host name, here or at the proxy.
    Name,
    /// Reading the proxy setting and reaching the proxy.
    Proxy,
    /// The proxy responded with 407.
    ProxyAuthentication,
    /// The proxy does not allow the destination.
    ProxyRefusal,
    /// Opening the TCP connection, from here or from the proxy.
    Connect,
    /// The TLS handshake.
    Certificate,
    /// The WebSocket upgrade.
    Upgrade,
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Name => "name",
            Self::Proxy => "proxy",
            Self::ProxyAuthentication => "proxy authentication",
            Self::ProxyRefusal => "proxy refusal",
            Self::Connect => "connect",
            Self::Certificate => "certificate",
            Self::Upgrade => "upgrade",
        })
    }
}

/// Why an outgoing connection failed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{step}: {cause}; {fix}")]
pub struct ConnectError {
    /// The step that failed.
    pub step: Step,
    /// What happened.
    pub cause: String,
    /// What to do about it.
    pub fix: String,
}

impl Step {
    pub(super) fn failed(self, cause: impl Into<String>, fix: &str) -> ConnectError {
        let (step, cause, fix) = (self, cause.into(), fix.to_owned());
        ConnectError { step, cause, fix }
    }
}

pub(super) const CHECK_PROXY: &str = "check that HTTPS_PROXY names a running HTTP proxy";
pub(super) const CHECK_NODE: &str =
    "check the host name and port, and that the node and its ingress are running";

const CHECK_LOGIN: &str = "put valid credentials in HTTPS_PROXY (http://USER:PASSWORD@HOST:PORT, percent-encoded); only Basic authentication is supported";

pub(super) fn password_refused() -> ConnectError {
    Step::ProxyAuthentication.failed(fieldmark_http::proxy::REFUSED, CHECK_LOGIN)
}

/// Interprets the proxy's response to CONNECT.
pub(super) fn of_tunnel(head: &str, proxy: &Target, target: &Target) -> Result<(), ConnectError> {
    let status = head
        .strip_prefix("HTTP/1.")
        .and_then(|rest| rest.split_whitespace().nth(1));
    let Some(status) = status.and_then(|status| status.parse::<u16>().ok()) else {
        return Err(Step::Proxy.failed(format!("{proxy} did not respond with HTTP"), CHECK_PROXY));
    };
    if (200..300).contains(&status) {
        return Ok(());
    }
    let (step, fix) = blame(status, head);
    Err(step.failed(
        format!("the proxy {proxy} responded with {status} to CONNECT {target}"),
        fix,
    ))
}

/// The step and the fix for a proxy's error response.
fn blame(status: u16, head: &str) -> (Step, &'static str) {
    match status {
        407 => (Step::ProxyAuthentication, CHECK_LOGIN),
        // Squid's header, and that of RFC 9209.
        _ if head.contains("ERR_DNS_FAIL") || head.contains("error=dns_") => {
            (Step::Name, "check the host name, which the proxy cannot resolve")
        }
        // Squid 5 responds like this to CONNECT for an unknown name.
        500 if head.contains("ERR_CANNOT_FORWARD") => (
            Step::Name,
            "check the host name, for which the proxy found no address",
        ),
        _ if head.contains("ERR_SECURE_CONNECT_FAIL") => (
            Step::Certificate,
            "the server needs a certificate that the proxy trusts",
        ),
        500 | 502..=504 => (Step::Connect, CHECK_NODE),
        _ => (
            Step::ProxyRefusal,
            "ask the proxy's administrator to allow this host and port",
        ),
    }
}

/// `unread` describes the certificate authorities that could not be read, if any.
pub(super) fn of_tls(error: &io::Error, target: &Target, unread: &str) -> ConnectError {
    let fix = match error.get_ref().and_then(|inner| inner.downcast_ref()) {
        Some(rustls::Error::InvalidCertificate(
            CertificateError::UnknownIssuer | CertificateError::BadSignature,
        )) => {
            "if a proxy inspects TLS or the server uses a private CA, set SSL_CERT_FILE to that CA's certificate in PEM format"
        }
        Some(rustls::Error::InvalidCertificate(_)) => {
            "check this machine's clock, and that the server has a current certificate for this host that is not a CA certificate"
        }
        _ => "check that this port serves HTTPS, and that no firewall blocks it",
    };
    Step::Certificate.failed(format!("TLS with {target} failed: {error}{unread}"), fix)
}

pub(super) fn of_upgrade(error: &tungstenite::Error, target: &Target) -> ConnectError {
    const FORWARD: &str = "the ingress must forward the Upgrade and Connection headers over HTTP/1.1, and a proxy that inspects TLS \
                           must allow WebSocket connections to this host";
    let tungstenite::Error::Http(response) = error else {
        return Step::Upgrade.failed(format!("no WebSocket connection to {target}: {error}"), FORWARD);
    };
    let status = response.status().as_u16();
    // Squid accepts every CONNECT when it inspects TLS, and reports its own errors here.
    if let Some(code) = response.headers().get("x-squid-error") {
        let (step, fix) = blame(status, code.to_str().unwrap_or_default());
        return step.failed(
            format!("the proxy responded with {status} in place of {target}"),
            fix,
        );
    }
    let fix = match status {
        300..=399 | 404 => "check that the address has the exact path that the ingress forwards to the node",
        401 | 403 => {
            "the proxy and the ingress must allow WebSocket connections to this address without a login"
        }
        502..=504 => CHECK_NODE,
        _ => FORWARD,
    };
    let cause = format!("{target} responded with {status} to the WebSocket upgrade");
    Step::Upgrade.failed(cause, fix)
}
