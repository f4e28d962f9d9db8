//! What the user may write for a server, and whether that is this machine.
//!
//! No name is looked up: this machine is `localhost` or an address that never leaves it.

use std::net::IpAddr;

use ureq::http::Uri;

use crate::server::ServerError;

/// Where a server is.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Address {
    /// Without `/v1` and a slash at the end.
    pub(crate) url: String,
    /// Without the brackets of IPv6.
    pub(crate) host: String,
    pub(crate) port: u16,
    /// Whether it is this machine.
    pub(crate) is_here: bool,
}

impl Address {
    /// Reads `localhost:8080`, `http://[::1]:8080/v1` or `https://host/prefix/v1/`.
    pub(crate) fn parse(text: &str) -> Result<Self, ServerError> {
        let wrong = || ServerError::Address(text.to_owned());
        let url = if text.contains("://") {
            text.to_owned()
        } else {
            format!("http://{text}")
        };
        let uri: Uri = url.parse().map_err(|_| wrong())?;
        let (Some(authority), Some(scheme)) = (uri.authority(), uri.scheme_str()) else {
            return Err(wrong());
        };
        if authority.as_str().contains('@') {
            return Err(ServerError::Credentials);
        }
        let port = match scheme {
            "http" => 80,
            "https" => 443,
            _ => return Err(wrong()),
        };
        if uri.query().is_some() || authority.host().is_empty() {
            return Err(wrong());
        }
        let host = authority.host().trim_start_matches('[').trim_end_matches(']');
        let url = url.trim_end_matches('/');
        Ok(Self {
            url: url.strip_suffix("/v1").unwrap_or(url).to_owned(),
            host: host.to_owned(),
            port: authority.port_u16().unwrap_or(port),
            is_here: is_here(host),
        })
    }
}

fn is_here(host: &str) -> bool {
    match host.parse::<IpAddr>().map(|address| address.to_canonical()) {
        // Servers print 0.0.0.0 as their address, and Linux takes it for this machine.
        Ok(address) => address.is_loopback() || address.is_unspecified(),
        Err(_) => host.eq_ignore_ascii_case("localhost"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str) -> (String, String, u16, bool) {
        let read = Address::parse(text).unwrap();
        (read.url, read.host, read.port, read.is_here)
    }

    #[test]
    fn addresses_are_read_as_people_write_them() {
        let expected =
            |url: &str, host: &str, port, is_here| (url.to_owned(), host.to_owned(), port, is_here);
        assert_eq!(
            read("localhost:8080"),
            expected("http://localhost:8080", "localhost", 8080, true)
        );
        assert_eq!(
            read("http://[::1]:8080/v1/"),
            expected("http://[::1]:8080", "::1", 8080, true)
        );
        assert_eq!(
            read("https://models.example.invalid/team/v1"),
            expected(
                "https://models.example.invalid/team",
                "models.example.invalid",
                443,
                false
            )
        );
        assert!(read("0.0.0.0:11434").3 && read("[::ffff:127.0.0.1]:80").3);
        assert!(!read("localhost.example.invalid").3 && !read("192.0.2.1:8000").3);
    }

    #[test]
    fn what_is_no_address_is_refused() {
        for text in [
            "",
            "ftp://localhost",
            "http://",
            "localhost:8080?key=1",
            "two words",
        ] {
            assert!(
                matches!(Address::parse(text), Err(ServerError::Address(_))),
                "{text}"
            );
        }
        let refused = Address::parse("http://me:secret@localhost").unwrap_err();
        assert!(!format!("{refused} {refused:?}").contains("secret"));
    }
}
