//! Bounds of the plane.

use std::time::Duration;

/// Bounds of the plane.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PlaneLimits {
    /// Connections served at once. Default 64.
    pub connections_max: usize,
    /// Connections served per peer; one more closes the peer's oldest. Default 8.
    pub connections_per_peer_max: usize,
    /// Connections served per IP address. Default 16. Loopback is exempt.
    pub connections_per_ip_max: usize,
    /// Requests served at once on a connection. Default 16; each reads half a MiB ahead.
    pub streams_per_connection_max: u32,
    /// Answers made at once for requests that came over libp2p; further ones wait. Default 8, of 2 MiB each.
    pub answers_max: usize,
    /// Blobs fetched at once; further fetches wait, unless a reader is waiting for them. Default 4, at least 1; fewer than the
    /// `connections_per_peer_max` of others, for each fetch opens a connection.
    pub fetches_max: usize,
    /// Full-size requests that are open at one provider. Default 2, so that one delivers while the other asks; at least 1.
    pub fetch_streams: u32,
    /// Bytes that a served connection may have under way. Default 16 MiB: 2 Gb/s at 63 ms round trip, and
    /// with `connections_max` 1 GiB of memory at the worst.
    pub send_window_bytes: u32,
    /// Bytes that a fetch takes in ahead on one stream. Default 64 MB.
    pub stream_window_bytes: u32,
    /// The same for a connection. Default 128 MB.
    pub connection_window_bytes: u32,
    /// How long either side waits for the next bytes to move while the other one is alive. Default 20 s.
    pub no_progress_timeout: Duration,
    /// Time for a handshake, and for all addresses of a provider where there is no other way to it. Default 10 s.
    pub connect_timeout: Duration,
    /// Time for all addresses of a provider where it can be asked over libp2p too. Default 4 s.
    pub reach_timeout: Duration,
}

impl Default for PlaneLimits {
    fn default() -> Self {
        Self {
            connections_max: 64,
            connections_per_peer_max: 8,
            connections_per_ip_max: 16,
            streams_per_connection_max: 16,
            answers_max: 8,
            fetches_max: 4,
            fetch_streams: 2,
            send_window_bytes: 16 << 20,
            stream_window_bytes: 64_000_000,
            connection_window_bytes: 128_000_000,
            no_progress_timeout: Duration::from_secs(20),
            connect_timeout: Duration::from_secs(10),
            reach_timeout: Duration::from_secs(4),
        }
    }
}
