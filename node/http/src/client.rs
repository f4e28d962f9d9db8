//! The configuration that every HTTP client starts from.

use std::sync::Arc;

use rustls::pki_types::CertificateDer;
use ureq::Agent;
use ureq::config::ConfigBuilder;
use ureq::tls::{Certificate, RootCerts, TlsConfig, TlsProvider};
use ureq::typestate::AgentScope;

/// Sent with every request: the managed firewall rules of AWS and Cloudflare refuse requests without one.
pub const USER_AGENT: &str = concat!("fieldmark/", env!("CARGO_PKG_VERSION"));

/// A client that contacts only the address that it is given: it ignores proxy variables and follows no redirects. An error
/// status is returned as a response.
#[must_use]
pub fn config() -> ConfigBuilder<AgentScope> {
    Agent::config_builder()
        .proxy(None)
        .max_redirects(0)
        .http_status_as_error(false)
        .user_agent(USER_AGENT)
}

fn system_roots() -> Vec<CertificateDer<'static>> {
    let system = rustls_native_certs::load_native_certs();
    for error in &system.errors {
        tracing::warn!(%error, "cannot read one of the system's certificate authorities");
    }
    system.certs
}

/// TLS that trusts the system's certificate authorities, for an asynchronous client.
///
/// # Errors
/// If the cryptography provider supports no safe protocol version.
pub fn rustls_config() -> Result<rustls::ClientConfig, rustls::Error> {
    let mut roots = rustls::RootCertStore::empty();
    roots.add_parsable_certificates(system_roots());
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let builder =
        rustls::ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions()?;
    Ok(builder.with_root_certificates(roots).with_no_client_auth())
}

/// Reads the system's certificate authorities, and adds `extra` ones.
#[must_use]
pub fn roots(extra: &[CertificateDer<'_>]) -> RootCerts {
    let owned = |der: &CertificateDer<'_>| Certificate::from_der(der).to_owned();
    RootCerts::from(system_roots().iter().map(owned).chain(extra.iter().map(owned)))
}

/// TLS that trusts these certificate authorities.
#[must_use]
pub fn tls(roots: RootCerts) -> TlsConfig {
    TlsConfig::builder()
        .provider(TlsProvider::Rustls)
        .root_certs(roots)
        .unversioned_rustls_crypto_provider(Arc::new(rustls::crypto::aws_lc_rs::default_provider()))
        .build()
}
