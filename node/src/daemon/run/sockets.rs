//! Binds and serves the blob plane and the HTTP ports.

use std::net::SocketAddr;

use fieldmark_blobs::{BlobEndpoint, BlobServer, Carrier};
use tokio::net::TcpListener;
use tokio::task::JoinSet;

use super::{NodeError, RunOptions};
use crate::daemon::network::Reached;
use crate::daemon::{membership, reach};
use crate::home::Home;
use crate::http;
use crate::http::console::ConsoleOptions;
use crate::http::hub::HubOptions;
use crate::http::intake::IntakeOptions;
use crate::services::handle::{NodeHandle, Ready};

/// The sockets that are not libp2p's, bound before anything is announced.
pub(super) struct Bound {
    pub(super) endpoint: BlobEndpoint,
    pub(super) blobs: Option<SocketAddr>,
    api: (TcpListener, SocketAddr),
    pages: Option<(TcpListener, SocketAddr)>,
    hub: Option<((TcpListener, SocketAddr), HubOptions)>,
    intake: Option<((TcpListener, SocketAddr), IntakeOptions)>,
    console: Option<((TcpListener, SocketAddr), ConsoleOptions)>,
}

impl Bound {
    pub(super) async fn new(
        handle: &NodeHandle,
        options: &RunOptions,
        address: Option<SocketAddr>,
        carrier: Carrier,
    ) -> Result<Self, NodeError> {
        let config = &handle.home.config;
        let access = crate::services::sharing::access(handle.store.clone(), handle.home.identity.public());
        let key = handle.home.node_key.seed();
        let plane = fieldmark_blobs::PlaneConfig {
            bind: address,
            carrier: Some(carrier),
            admits: membership::blob_peers(handle),
            ..Default::default()
        };
        let endpoint = BlobServer::start_with(handle.blobs.clone(), &key, access, plane)?;
        let blobs = endpoint.local_addr();
        let api = bind_api(&handle.home, options.api.unwrap_or(config.api)).await?;
        let pages = match options.pages.or(config.pages) {
            Some(address) => Some(bind("the pages", address).await?),
            None => None,
        };
        let hub = match &options.hub {
            Some(hub) => Some((bind("the hub", hub.address()).await?, hub.clone())),
            None => None,
        };
        let intake = match &options.intake {
            Some(intake) => Some((bind("feedback", intake.address).await?, intake.clone())),
            None => None,
        };
        let console = match &options.console {
            Some(console) => Some((bind("the console", console.address()).await?, console.clone())),
            None => None,
        };
        Ok(Self {
            endpoint,
            blobs,
            api,
            pages,
            hub,
            intake,
            console,
        })
    }

    pub(super) fn ready(&self, home: &Home, reached: &Reached, web: Option<SocketAddr>) -> Ready {
        let told = reached.describe();
        Ready {
            event: "ready".to_owned(),
            identity: home.identity.public(),
            node_key: home.node_key.public(),
            api: self.api.1,
            pages: self.pages.as_ref().map(|(_, address)| *address),
            hub: self.hub.as_ref().map(|((_, address), _)| *address),
            feedback: self
                .intake
                .as_ref()
                .map(|((_, address), options)| options.url(*address)),
            console: self
                .console
                .as_ref()
                .map(|((_, address), options)| options.url(*address)),
            web,
            blobs: self.blobs.map_or(SocketAddr::from(([0, 0, 0, 0], 0)), |bound| {
                reach::blobs(&told, bound)
            }),
            multiaddrs: told.iter().map(ToString::to_string).collect(),
        }
    }

    pub(super) fn serve(self, tasks: &mut JoinSet<()>, handle: &NodeHandle) -> BlobEndpoint {
        tasks.spawn(http::serve(self.api.0, http::api::router(handle.clone())));
        if let Some((listener, _)) = self.pages {
            tasks.spawn(http::serve(listener, http::pages(handle.clone())));
        }
        if let Some(((listener, _), options)) = self.hub {
            tasks.spawn(http::serve(listener, http::hub::router(handle.clone(), &options)));
        }
        if let Some(((listener, _), options)) = self.intake {
            tasks.spawn(http::intake::serve(listener, handle.clone(), options.tls));
        }
        if let Some(((listener, _), options)) = self.console {
            tasks.spawn(http::console::serve(listener, handle.clone(), options));
        }
        self.endpoint
    }
}

/// Where any port will do, a node with approvers prefers its previous one, so that their links survive a restart.
async fn bind_api(home: &Home, address: SocketAddr) -> Result<(TcpListener, SocketAddr), NodeError> {
    if address.port() != 0 || home.approvers().unwrap_or_default().is_empty() {
        return bind("the API", address).await;
    }
    if let Some(port) = home.kept_api_port() {
        if let Ok(bound) = bind("the API", SocketAddr::new(address.ip(), port)).await {
            return Ok(bound);
        }
        tracing::warn!(
            port,
            "the previous API port is unavailable; `fieldmark consents` prints the new links for approvers"
        );
    }
    let bound = bind("the API", address).await?;
    home.keep_api_port(bound.1.port());
    Ok(bound)
}

async fn bind(what: &'static str, address: SocketAddr) -> Result<(TcpListener, SocketAddr), NodeError> {
    let fail = |source| NodeError::Bind {
        what,
        address,
        source,
    };
    let listener = TcpListener::bind(address).await.map_err(fail)?;
    let bound = listener.local_addr().map_err(fail)?;
    Ok((listener, bound))
}
