//! Downloads a network's defaults: one request, without redirects, and bounded in size and time.

use std::io::Read as _;
use std::net::IpAddr;
use std::time::Duration;

use fieldmark_http::client;
use fieldmark_http::proxy::{self, Login};
use fieldmark_protocol::defaults::{BYTES_MAX, PATH};
use ureq::Agent;
use ureq::http::{StatusCode, Uri, header};
use ureq::unversioned::resolver::DefaultResolver;

use crate::failure::Failure;
use crate::text;

/// Longest time for the whole download.
const TIME_MAX: Duration = Duration::from_secs(30);
/// Most characters of a redirect's target that are shown.
const LOCATION_MAX: usize = 200;

/// The address of a file of defaults.
#[derive(Debug)]
pub(super) struct Source {
    pub(super) url: String,
    is_loopback: bool,
}

impl Source {
    /// The file below a network's URL. Errors do not repeat the URL, which could hold a password.
    pub(super) fn parse(text: &str) -> Result<Self, Failure> {
        let invalid = || {
            Failure::usage(
                "not a network's URL: expected https://HOST[:PORT][/PATH], without a user name or query",
            )
        };
        let uri: Uri = text.parse().map_err(|_| invalid())?;
        let (scheme, authority) = uri.scheme_str().zip(uri.authority()).ok_or_else(invalid)?;
        if authority.as_str().contains('@') || uri.query().is_some() {
            return Err(invalid());
        }
        let host = authority.host().trim_matches(['[', ']']);
        let is_loopback = host == "localhost" || host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback());
        if scheme != "https" && !is_loopback {
            return Err(Failure::usage(
                "over plain HTTP, anyone on the way could choose whom you trust; use an https:// URL",
            ));
        }
        let path = uri.path().trim_end_matches('/');
        let base = path.strip_suffix(PATH).unwrap_or(path);
        Ok(Self {
            url: format!("{scheme}://{authority}{base}{PATH}"),
            is_loopback,
        })
    }

    /// The bytes of the file, unverified.
    pub(super) fn fetch(&self) -> Result<Vec<u8>, Failure> {
        let url = &self.url;
        let config = client::config()
            .proxy(proxy::from_env().filter(|_| !self.is_loopback))
            .tls_config(client::tls(client::roots(&[])))
            .timeout_global(Some(TIME_MAX));
        let agent = Agent::with_parts(
            config.build(),
            Login::shared().connector(),
            DefaultResolver::default(),
        );
        let failed = |error: &dyn std::error::Error| {
            let message =
                format!("cannot download {url}: {error}; check the URL, and HTTPS_PROXY if you use a proxy");
            Failure::new("unreachable", message)
        };
        let response = agent.get(url).call().map_err(|error| failed(&error))?;
        let status = response.status();
        if status.is_redirection() {
            let target = response
                .headers()
                .get(header::LOCATION)
                .and_then(|value| value.to_str().ok());
            let target = text::cut(target.unwrap_or("another address"), LOCATION_MAX);
            let message = format!("{url} redirects to {target}; if you trust that address, join it instead");
            return Err(Failure::new("refused", message));
        }
        if status == StatusCode::NOT_FOUND {
            return Err(Failure::not_found(format!(
                "{url} does not exist (404); check the URL, or ask the network's founder to run `fieldmark network sign --committee A,B`"
            )));
        }
        if status != StatusCode::OK {
            return Err(Failure::new(
                "unreachable",
                format!("cannot download {url}: the server responded with {status}"),
            ));
        }
        let mut file = Vec::new();
        let mut body = response.into_body().into_reader().take(BYTES_MAX as u64 + 1);
        body.read_to_end(&mut file).map_err(|error| failed(&error))?;
        if file.len() > BYTES_MAX {
            let message =
                format!("{url} is not a file of network defaults: it is larger than {BYTES_MAX} bytes");
            return Err(Failure::new("invalid", message));
        }
        Ok(file)
    }
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead as _, BufReader, Write as _};
    use std::net::TcpListener;

    use super::*;

    #[test]
    fn plain_http_is_only_for_loopback() {
        for (text, base) in [
            ("https://models.example.org", Some("https://models.example.org")),
            (
                "https://example.org:8443/lab/",
                Some("https://example.org:8443/lab"),
            ),
            (
                "https://example.org/.well-known/fieldmark-network",
                Some("https://example.org"),
            ),
            ("http://127.0.0.1:8080", Some("http://127.0.0.1:8080")),
            ("http://[::1]:8080", Some("http://[::1]:8080")),
            ("http://models.example.org", None),
            ("http://127.0.0.1.example.org", None),
            ("https://user:secret@example.org", None),
            ("https://example.org/?a=b", None),
        ] {
            let url = Source::parse(text).ok().map(|source| source.url);
            assert_eq!(url, base.map(|base| format!("{base}{PATH}")), "{text}");
        }
    }

    /// The result of downloading from a server that sends one response.
    fn fetched(head: &'static str, bytes: usize) -> Result<usize, String> {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let source = Source::parse(&format!("http://{}", listener.local_addr().unwrap())).unwrap();
        let server = std::thread::spawn(move || {
            let (stream, _) = listener.accept().unwrap();
            let mut lines = BufReader::new(&stream).lines();
            assert!(lines.any(|line| line.unwrap().is_empty()));
            let response = format!(
                "HTTP/1.1 {head}\r\nContent-Length: {bytes}\r\n\r\n{}",
                "x".repeat(bytes)
            );
            (&stream).write_all(response.as_bytes()).unwrap();
        });
        let result = source.fetch();
        server.join().unwrap();
        result.map(|file| file.len()).map_err(|failure| failure.code)
    }

    #[test]
    fn a_large_file_and_a_redirect_are_refused() {
        assert_eq!(fetched("200 OK", BYTES_MAX), Ok(BYTES_MAX));
        assert_eq!(fetched("200 OK", BYTES_MAX + 1), Err("invalid".into()));
        assert_eq!(
            fetched("302 Found\r\nLocation: /elsewhere", 0),
            Err("refused".into())
        );
        assert_eq!(fetched("404 Not Found", 0), Err("not-found".into()));
    }
}
