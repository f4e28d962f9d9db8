//! TLS for a listener. A renewed certificate is used from the next connection on.

use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::SystemTime;

use tokio_rustls::TlsAcceptor;
use tokio_rustls::rustls::pki_types::pem::{self, PemObject as _};
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer};
use tokio_rustls::rustls::{self, ServerConfig};

/// A certificate chain and its private key, in PEM files.
#[derive(Debug)]
pub struct Tls {
    files: [PathBuf; 2],
    /// When the files were modified, and the last valid configuration.
    current: Mutex<([Option<SystemTime>; 2], ServerConfig)>,
}

/// Why a certificate cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum TlsError {
    #[error("{}: cannot read a {what} in PEM format: {cause}", path.display())]
    Read {
        path: PathBuf,
        what: &'static str,
        cause: pem::Error,
    },
    #[error("{}: cannot use this certificate ({cause}); the file must begin with the certificate of the private key", path.display())]
    Unusable { path: PathBuf, cause: rustls::Error },
}

impl Tls {
    /// Reads both files.
    ///
    /// # Errors
    /// If either is invalid, or the key is not that of the certificate.
    pub fn load(certificate: &Path, key: &Path) -> Result<Self, TlsError> {
        let files = [certificate, key].map(Path::to_owned);
        let current = Mutex::new((modified(&files), read(&files)?));
        Ok(Self { files, current })
    }

    /// An acceptor that offers one application protocol (ALPN).
    pub fn acceptor(&self, protocol: &str) -> TlsAcceptor {
        let times = modified(&self.files);
        let mut current = self.current.lock().unwrap_or_else(PoisonError::into_inner);
        if std::mem::replace(&mut current.0, times) != times {
            match read(&self.files) {
                Ok(config) => current.1 = config,
                Err(error) => tracing::warn!(%error, "the previous TLS certificate stays in use"),
            }
        }
        let mut config = current.1.clone();
        config.alpn_protocols = vec![protocol.into()];
        Arc::new(config).into()
    }
}

fn modified(files: &[PathBuf; 2]) -> [Option<SystemTime>; 2] {
    files.each_ref().map(|path| path.metadata().ok()?.modified().ok())
}

fn read([certificate, key]: &[PathBuf; 2]) -> Result<ServerConfig, TlsError> {
    let unreadable = |path: &Path, what, cause| TlsError::Read {
        path: path.to_owned(),
        what,
        cause,
    };
    let chain = CertificateDer::pem_file_iter(certificate)
        .and_then(Iterator::collect::<Result<Vec<_>, _>>)
        .and_then(|chain| {
            (!chain.is_empty())
                .then_some(chain)
                .ok_or(pem::Error::NoItemsFound)
        })
        .map_err(|cause| unreadable(certificate, "certificate", cause))?;
    let key = PrivateKeyDer::from_pem_file(key)
        .map_err(|cause| unreadable(key, "private key without a passphrase", cause))?;
    ServerConfig::builder_with_provider(Arc::new(rustls::crypto::aws_lc_rs::default_provider()))
        .with_safe_default_protocol_versions()
        .and_then(|builder| builder.with_no_client_auth().with_single_cert(chain, key))
        .map_err(|cause| TlsError::Unusable {
            path: certificate.clone(),
            cause,
        })
}
