//! Transfers of blobs between nodes over QUIC, verified 64 KiB at a time.
//!
//! The blobs themselves are in `fieldmark-store`. This package does not know what a blob is for, who may have it (the caller
//! passes an [`Access`] rule), where to find it (a [`Provider`]) or how to reach a node that accepts no connections (a [`Carrier`]).
//!
//! `wire` defines the bytes between two nodes, and `plane` the endpoint with its server and client. Which groups to request
//! from which provider is decided in `fieldmark-swarm`.

#[doc(hidden)]
pub mod decoders;
mod error;
mod plane;
mod provider;
mod wire;

pub use error::{FetchError, PlaneError, Tried, Unfinished};
#[doc(hidden)]
pub use plane::endpoint;
pub use plane::{
    Access, Admits, BlobEndpoint, BlobServer, FetchReport, PlaneConfig, PlaneLimits, Progress, Wanted,
};
pub use provider::{Carrier, Provider};
