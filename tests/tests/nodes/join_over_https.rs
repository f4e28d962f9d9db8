//! `join URL` against a TLS server on loopback, whose certificate authority `SSL_CERT_FILE` names.

use std::fs;
use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpListener;
use std::sync::Arc;

use anyhow::Result;
use fieldmark_protocol::SecretKey;
use fieldmark_protocol::defaults::{BYTES_MAX, NetworkDefaults};
use fieldmark_protocol::invite::Named;
use fieldmark_tests::{Participant, Programs};
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};
use rustls::pki_types::PrivateKeyDer;
use rustls::{ServerConfig, ServerConnection, StreamOwned};

use crate::modes::mentions;

struct Authority {
    certificate: CertifiedIssuer<'static, KeyPair>,
}

impl Authority {
    fn new(name: &str) -> Result<Self> {
        let (key, mut params) = (KeyPair::generate()?, CertificateParams::new(Vec::new())?);
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.distinguished_name.push(DnType::CommonName, name);
        let certificate = CertifiedIssuer::self_signed(params, key)?;
        Ok(Self { certificate })
    }

    /// The URL of a server that has a certificate for `name`, and sends one response.
    fn serve(&self, name: &str, head: &str, body: &[u8]) -> Result<String> {
        let key = KeyPair::generate()?;
        let certificate =
            CertificateParams::new(vec![name.to_owned()])?.signed_by(&key, &self.certificate)?;
        let config =
            ServerConfig::builder_with_provider(Arc::new(rustls::crypto::aws_lc_rs::default_provider()))
                .with_safe_default_protocol_versions()?
                .with_no_client_auth()
                .with_single_cert(
                    vec![certificate.der().clone()],
                    PrivateKeyDer::Pkcs8(key.serialize_der().into()),
                )?;
        let connection = ServerConnection::new(Arc::new(config))?;
        let head = format!("HTTP/1.1 {head}\r\nContent-Length: {}\r\n\r\n", body.len());
        let response = [head.as_bytes(), body].concat();
        let listener = TcpListener::bind("127.0.0.1:0")?;
        let url = format!("https://{}", listener.local_addr()?);
        std::thread::spawn(move || -> std::io::Result<()> {
            let mut stream = StreamOwned::new(connection, listener.accept()?.0);
            for line in BufReader::new(&mut stream).lines() {
                if line?.is_empty() {
                    break;
                }
            }
            stream.write_all(&response)?;
            stream.flush()
        });
        Ok(url)
    }
}

/// Signed defaults. No node is started, so nobody dials their address.
fn defaults() -> Result<Vec<u8>> {
    let key = |seed: u8| SecretKey::from_seed(&[seed; 32]);
    let named = |seed: u8, name: &str| Named {
        identity: key(seed).public(),
        name: name.to_owned(),
    };
    let defaults = NetworkDefaults {
        network: "open-models".to_owned(),
        founder: named(1, "lab"),
        sequence: 1,
        addresses: vec![
            "/ip4/127.0.0.1/tcp/1/p2p/12D3KooWH9aQMpbDzrgzhPDHAVgVEFXQa4uXbHfn4wy4ZtuVzog4".to_owned(),
        ],
        committee: vec![named(1, "lab"), named(2, "north")],
        endorsers: Vec::new(),
        domains: std::collections::BTreeMap::new(),
    };
    Ok(defaults.sign(&key(1))?)
}

#[test]
fn joining_over_https_needs_a_valid_certificate_no_redirect_and_a_small_file() -> Result<()> {
    let (folder, trusted, other) = (
        tempfile::tempdir()?,
        Authority::new("trusted")?,
        Authority::new("other")?,
    );
    let ca_file = folder.path().join("ca.pem");
    fs::write(&ca_file, trusted.certificate.pem())?;
    let programs = Programs::beside_this_test()?.with_env("SSL_CERT_FILE", &ca_file);
    let acme =
        Participant::init(&programs, folder.path(), "lab", &[])?.with_data(&folder.path().join("acme"));
    let (file, oversized) = (defaults()?, vec![b'x'; BYTES_MAX + 1]);
    let redirect = "302 Found\r\nLocation: /elsewhere";
    for (url, reason) in [
        (
            trusted.serve("elsewhere.example.org", "200 OK", &file)?,
            "not valid for name",
        ),
        (other.serve("127.0.0.1", "200 OK", &file)?, "UnknownIssuer"),
        (
            trusted.serve("127.0.0.1", redirect, &[])?,
            "redirects to /elsewhere",
        ),
        (
            trusted.serve("127.0.0.1", "200 OK", &oversized)?,
            "is larger than",
        ),
    ] {
        let output = acme.run(&["join", &url, "--yes"])?;
        mentions(&output, &[reason])?;
        assert!(output.code != Some(0) && !acme.data.exists(), "{output:?}");
    }
    let url = trusted.serve("127.0.0.1", "200 OK", &file)?;
    let joined = acme.ask(&["join", &url, "--yes"])?;
    assert_eq!(joined["network"], "open-models", "{joined}");
    Ok(())
}
