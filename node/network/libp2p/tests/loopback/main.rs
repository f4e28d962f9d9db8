//! Nodes on loopback, with real sockets.

#![expect(clippy::unwrap_used, reason = "a test that cannot go on fails")]

mod blobs;
mod connecting;
mod finding;
mod gate;
mod gossip;
mod listening;
mod node;
mod requests;
mod web;
