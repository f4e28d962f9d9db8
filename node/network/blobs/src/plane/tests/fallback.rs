//! The choice between QUIC and the carrier.

use super::several::{SIZE, author};
use super::*;

#[tokio::test]
async fn nodes_without_a_socket_serve_and_fetch_over_the_carrier() {
    let server = node_with(SERVER_KEY, open_to_all(), PlaneConfig::default());
    let config = PlaneConfig {
        carrier: Some(carrier_to(&server).0),
        ..PlaneConfig::default()
    };
    let client = node_with(CLIENT_KEY, open_to_all(), config);
    assert_eq!(client.endpoint.local_addr(), None);
    let hash = server.store.import_bytes(b"blob").unwrap().hash;
    client
        .endpoint
        .fetch(&server.provider, hash, 4, None)
        .await
        .unwrap();
    assert_eq!(client.store.read(&hash, 4).unwrap(), b"blob");
}

#[tokio::test]
async fn the_carrier_does_not_wait_for_quic_to_time_out() {
    let ((server, hash), (_socket, silent)) = (author(), silence());
    let mut config = limited(PlaneLimits {
        reach_timeout: Duration::from_secs(3600),
        ..PlaneLimits::default()
    });
    config.carrier = Some(carrier_to(&server).0);
    let client = node_with(CLIENT_KEY, open_to_all(), config);
    let provider = Provider {
        addrs: vec![silent],
        ..server.provider.clone()
    };
    let fetched = client.endpoint.fetch(&provider, hash, SIZE, None).await;
    assert_eq!(fetched.unwrap().bytes, SIZE);
}

#[tokio::test]
async fn quic_takes_over_from_the_carrier_once_it_connects() {
    let (server, hash) = author();
    let mut config = limited(PlaneLimits::default());
    config.carrier = Some(Arc::new(|_, _| Box::pin(std::future::pending())));
    let client = node_with(CLIENT_KEY, open_to_all(), config);
    let deaf = &client.endpoint.inner.deaf;
    deaf.insert(server.provider.node_key);
    let fetched = client.endpoint.fetch(&server.provider, hash, SIZE, None).await;
    assert_eq!(fetched.unwrap().bytes, SIZE);
    assert!(!deaf.contains(&server.provider.node_key));
}
