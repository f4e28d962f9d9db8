//! Combines the network options of `node run` with the data directory's settings, and checks that they fit together.

use std::sync::Arc;

use fieldmark_libp2p::{Multiaddr, WebListener, WebTls, host_of, is_listed, is_web};
use fieldmark_serving::Tls;

use super::reach;
use super::run::{NodeError, RunOptions};
use crate::home::{Home, parse_address};

/// Whom a node dials first, and how it accepts peers over HTTPS.
#[derive(Debug)]
pub struct NetworkSettings {
    /// All bootstrap addresses, including those that `outbound_only` rules out.
    pub bootstrap: Vec<Multiaddr>,
    /// The WebSocket listener.
    pub web: Option<WebListener>,
    /// Settings that have no effect or are probably incomplete, each with its fix.
    pub warnings: Vec<String>,
}

impl NetworkSettings {
    /// Reads the settings and the certificate. Opens no socket.
    ///
    /// # Errors
    /// [`NodeError`] for an invalid address or certificate, and for settings that contradict each other.
    pub fn read(home: &Home, options: &RunOptions) -> Result<Self, NodeError> {
        let network = &home.network;
        let address = options.web.or(network.web);
        let announce = [&options.announce[..], &network.announce].concat();
        if network.outbound_only.is_some() && (address.is_some() || !announce.is_empty()) {
            return Err(NodeError::Settings(
                "a node with `outbound_only` accepts no connections; remove it from network.toml, or remove --web and --announce \
                 (`web` and `announce` in that file)".into(),
            ));
        }
        let announced = announce.iter().map(|host| reach::announced(host, &[]));
        let announced = announced.collect::<Result<Vec<_>, _>>()?.concat();
        let joined = home.joined()?;
        let named = options
            .bootstrap
            .iter()
            .chain(&home.config.bootstrap)
            .chain(&joined);
        let mut bootstrap = named
            .map(|text| parse_address(text))
            .collect::<Result<Vec<_>, _>>()
            .map_err(|detail| NodeError::Settings(format!("invalid bootstrap address: {detail}")))?;
        // A list that all nodes share also names the public node, which must not wait for itself.
        bootstrap.retain(|addr| !announced.contains(addr));
        let tls = tls(home)?;
        let (has_url, has_proxies) = (announced.iter().any(is_web), !network.trusted_proxies.is_empty());
        let warnings = [
            (
                address.is_none() && has_url,
                "nothing listens behind the announced https:// URL; add --web ADDR, or `web` in network.toml",
            ),
            (
                address.is_some() && !has_url,
                "no other node learns of the web listener; add --announce https://HOST, or `announce` in network.toml",
            ),
            (
                address.is_none() && (tls.is_some() || has_proxies),
                "`web_certificate`, `web_key` and `trusted_proxies` have no effect without --web, or `web` in network.toml",
            ),
            (
                address.is_some() && tls.is_none() && !has_proxies,
                "connection limits cannot tell the peers behind the ingress apart; list its address in `trusted_proxies` in network.toml",
            ),
        ];
        let warnings = warnings
            .into_iter()
            .filter(|(applies, _)| *applies)
            .map(|(_, text)| text.to_owned());
        let unknown = network
            .unknown
            .keys()
            .map(|name| format!("network.toml: ignoring unknown setting `{name}`"));
        Ok(Self {
            bootstrap,
            web: address.map(|addr| WebListener {
                addr,
                tls,
                trusted_proxies: network.trusted_proxies.clone(),
            }),
            warnings: warnings.chain(unknown).collect(),
        })
    }
}

/// The problem and its fix, if `outbound_only` rules out every bootstrap address.
#[must_use]
pub fn unlisted_bootstrap(
    outbound_only: Option<&[String]>,
    bootstrap: &[Multiaddr],
) -> Option<(String, String)> {
    let hosts = outbound_only?;
    let best = bootstrap.iter().find(|addr| is_web(addr)).or(bootstrap.first());
    let host = host_of(best?)?;
    (!bootstrap.iter().any(|addr| is_listed(hosts, addr))).then(|| {
        (
            format!(
                "`outbound_only` ({}) covers none of the bootstrap addresses",
                hosts.join(", ")
            ),
            format!("add \"{host}\" to it in network.toml, and restart the node"),
        )
    })
}

fn tls(home: &Home) -> Result<Option<WebTls>, NodeError> {
    let (Some(certificate), Some(key)) = (&home.network.web_certificate, &home.network.web_key) else {
        return Ok(None);
    };
    let tls = Tls::load(&home.path().join(certificate), &home.path().join(key)).map_err(|error| {
        NodeError::Settings(format!(
            "`web_certificate` and `web_key` in network.toml: {error}"
        ))
    })?;
    Ok(Some(Arc::new(move || tls.acceptor("http/1.1"))))
}
