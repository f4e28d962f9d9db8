//! Whose certificates a webhook's receiver may show: those of the system's authorities, and of a company's own
//! from a file. A certificate that none of them signed, that is for another name or not of today ends the
//! connection before anything is sent.
//!
//! The file holds for all subscriptions and is named where the node is started: named with a subscription, whoever holds
//! the API's token could make the node trust anybody.

use std::path::{Path, PathBuf};
use std::sync::OnceLock;

use fieldmark_http::client;
use rustls::CertificateError;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;
use ureq::Error;
use ureq::tls::{RootCerts, TlsConfig};

/// Most bytes of a file of authorities.
const FILE_BYTES_MAX: u64 = 1 << 20;

/// A file of certificate authorities that cannot be used.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum AuthoritiesError {
    /// It cannot be read.
    #[error("{}: cannot read the certificate authorities", path.display())]
    Read {
        path: PathBuf,
        #[source]
        source: std::io::Error,
    },
    /// It is too large to be a list of certificates.
    #[error("{}: the file is too large for a CA bundle ({found} bytes; the limit is {FILE_BYTES_MAX})", path.display())]
    TooLarge {
        path: PathBuf,
        /// Its size in bytes.
        found: u64,
    },
    /// Something in it is no certificate, or nothing is.
    #[error("{}: {detail}; provide the CA certificate in PEM format (-----BEGIN CERTIFICATE-----)", path.display())]
    Certificate {
        path: PathBuf,
        /// What is wrong.
        detail: String,
    },
}

/// The authorities that webhooks are checked against. By default only the system's.
#[derive(Debug, Default)]
pub struct Authorities {
    own: Vec<CertificateDer<'static>>,
    /// Together with the system's, which are read at the first message over https.
    all: OnceLock<RootCerts>,
}

impl Authorities {
    /// The system's authorities and those in a PEM file of at most 1 MiB.
    ///
    /// # Errors
    /// [`AuthoritiesError`] when the file cannot be read, or anything in it is no certificate.
    pub fn with_file(path: &Path) -> Result<Self, AuthoritiesError> {
        let unreadable = |source| AuthoritiesError::Read {
            path: path.to_owned(),
            source,
        };
        let found = std::fs::metadata(path).map_err(unreadable)?.len();
        if found > FILE_BYTES_MAX {
            let path = path.to_owned();
            return Err(AuthoritiesError::TooLarge { path, found });
        }
        let pem = std::fs::read(path).map_err(unreadable)?;
        let wrong = |detail: String| AuthoritiesError::Certificate {
            path: path.to_owned(),
            detail,
        };
        let own = CertificateDer::pem_slice_iter(&pem).collect::<Result<Vec<_>, _>>();
        let own = own.map_err(|e| wrong(e.to_string()))?;
        if own.is_empty() {
            return Err(wrong("the file contains no certificate".to_owned()));
        }
        let mut roots = rustls::RootCertStore::empty();
        for (at, certificate) in own.iter().enumerate() {
            let added = roots.add(certificate.clone());
            added.map_err(|e| wrong(format!("certificate {} cannot be used ({e})", at + 1)))?;
        }
        Ok(Self {
            own,
            all: OnceLock::new(),
        })
    }

    /// TLS for a client that trusts them.
    #[must_use]
    pub fn tls(&self) -> TlsConfig {
        client::tls(self.all.get_or_init(|| client::roots(&self.own)).clone())
    }
}

/// Why a message was not sent, in words that say what to do about certificates.
pub(super) fn explained(error: &Error) -> String {
    let found = match error {
        Error::Rustls(error) => Some(error),
        Error::Io(error) => error.get_ref().and_then(|inner| inner.downcast_ref()),
        _ => None,
    };
    match found {
        Some(rustls::Error::InvalidCertificate(reason)) => certificate_refused(reason),
        _ => error.to_string(),
    }
}

fn certificate_refused(reason: &CertificateError) -> String {
    let detail = match reason {
        // Another authority of the same name is as unknown as one of another name.
        CertificateError::UnknownIssuer | CertificateError::BadSignature => {
            "it is not signed by a trusted certificate authority; specify your company's CA with `fieldmark node run \
             --webhook-ca FILE` or `webhook_ca` in config.toml"
        }
        CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. } => {
            "it does not match the host name in the URL"
        }
        CertificateError::Expired | CertificateError::ExpiredContext { .. } => "it has expired",
        CertificateError::NotValidYet | CertificateError::NotValidYetContext { .. } => {
            "it is not valid yet; check this machine's clock"
        }
        other => return format!("the receiver's certificate was rejected: {other}"),
    };
    format!("the receiver's certificate was rejected: {detail}")
}

#[cfg(test)]
mod tests;
