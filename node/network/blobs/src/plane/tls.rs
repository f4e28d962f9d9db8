//! TLS with certificates made from node keys, by the scheme of libp2p.
//!
//! The client chooses the cipher. `libp2p-tls` offers ChaCha20 first, which costs several times more than AES where
//! the processor has instructions for AES; so this client has its own order, and by that its own verifier, made of
//! the same parts.

use std::fmt;
use std::sync::Arc;

use fieldmark_libp2p::{NodeKey, keypair_of, node_key_of};
use libp2p_tls::certificate::parse;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::{CipherSuite, DigitallySignedStruct, SignatureScheme};

use crate::error::PlaneError;

/// The protocol both ends must name.
const ALPN: &[u8] = b"fieldmark-blob/1";

/// The configurations with which a node serves and fetches.
pub(super) fn configs(
    node_key: &[u8; 32],
) -> Result<(rustls::ServerConfig, rustls::ClientConfig), PlaneError> {
    let keypair = keypair_of(node_key)?;
    let mut server = libp2p_tls::make_server_config(&keypair).map_err(certificate)?;
    server.alpn_protocols = vec![ALPN.to_vec()];
    server.key_log = Arc::new(rustls::NoKeyLog);
    server.send_tls13_tickets = 0;

    let made = libp2p_tls::make_client_config(&keypair, None).map_err(certificate)?;
    let mut provider = rustls::crypto::CryptoProvider::clone(made.crypto_provider());
    if has_aes() {
        provider.cipher_suites.sort_by_key(|suite| rank(suite.suite()));
    }
    let mut client = rustls::ClientConfig::builder_with_provider(Arc::new(provider))
        .with_protocol_versions(&[&rustls::version::TLS13])
        .map_err(certificate)?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(Verifier))
        .with_client_cert_resolver(made.client_auth_cert_resolver);
    client.alpn_protocols = vec![ALPN.to_vec()];
    client.resumption = rustls::client::Resumption::disabled();
    Ok((server, client))
}

/// Fastest first on a processor with instructions for AES.
fn rank(suite: CipherSuite) -> u8 {
    match suite {
        CipherSuite::TLS13_AES_128_GCM_SHA256 => 0,
        CipherSuite::TLS13_AES_256_GCM_SHA384 => 1,
        _ => 2,
    }
}

#[cfg(target_arch = "x86_64")]
fn has_aes() -> bool {
    std::arch::is_x86_feature_detected!("aes")
}

#[cfg(target_arch = "aarch64")]
fn has_aes() -> bool {
    std::arch::is_aarch64_feature_detected!("aes")
}

#[cfg(not(any(target_arch = "x86_64", target_arch = "aarch64")))]
fn has_aes() -> bool {
    false
}

/// The key that the other end has proved.
pub(super) fn proved_key(connection: &quinn::Connection) -> Option<NodeKey> {
    let certificates = connection
        .peer_identity()?
        .downcast::<Vec<CertificateDer<'static>>>()
        .ok()?;
    let parsed = parse(certificates.first()?).ok()?;
    node_key_of(&parsed.peer_id())
}

pub(super) fn certificate(cause: impl fmt::Display) -> PlaneError {
    PlaneError::Certificate {
        cause: cause.to_string(),
    }
}

/// Checks that a server's certificate is one of libp2p, signed by the node key that it names. Whether that is the key
/// wanted is checked once the connection stands ([`proved_key`]).
#[derive(Debug)]
struct Verifier;

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        _server_name: &ServerName<'_>,
        _ocsp_response: &[u8],
        _now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        if !intermediates.is_empty() {
            return Err(rustls::Error::General("more than one certificate".to_owned()));
        }
        parse(end_entity)?;
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _message: &[u8],
        _certificate: &CertificateDer<'_>,
        _signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        Err(rustls::Error::General("QUIC supports only TLS 1.3".to_owned()))
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        parse(certificate)?.verify_signature(signed.scheme, message, signed.signature())?;
        Ok(HandshakeSignatureValid::assertion())
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        vec![
            SignatureScheme::ECDSA_NISTP256_SHA256,
            SignatureScheme::ECDSA_NISTP384_SHA384,
            SignatureScheme::ED25519,
        ]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn aes_is_offered_first_where_the_processor_has_it() {
        let (_, client) = configs(&[1; 32]).unwrap();
        let first = client.crypto_provider().cipher_suites[0].suite();
        assert_eq!(first == CipherSuite::TLS13_AES_128_GCM_SHA256, has_aes());
    }
}
