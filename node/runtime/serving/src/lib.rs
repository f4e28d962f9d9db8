//! A server of the Open Inference Protocol, version 2, over pools of isolated runners: REST with the binary
//! tensor extension, and gRPC, from one request type ([`Request`]) and one failure type ([`Failure`]).
//!
//! A [`Model`] is one loaded version, which anybody in this process can ask. A [`Repository`] holds those that are served;
//! [`rest`] and [`grpc`] are its two faces, which only translate, and [`serve`] puts one of them onto a socket. This crate knows neither nodes nor ledgers nor package folders: what is served comes
//! as a [`Servable`], by name through a [`Catalog`]; whoever wants to look at answers is an [`Observer`].
//! Production traffic goes to a [`Recorder`] and labels to a [`FeedbackStore`]; an [`Upstream`] serves models that run elsewhere.
//!
//! What is hostile here: every byte of a request, and everything that a model returns. Bodies, heads, queues,
//! connections and the memory of all bodies together are bounded; outputs are compared with what the model
//! declares before anybody gets them.

mod backend;
mod connections;
mod failure;
pub mod grpc;
mod guard;
mod idle;
mod listen;
mod memory;
mod metrics;
mod model;
mod observer;
mod options;
mod outputs;
mod page;
mod persons;
mod pipeline;
mod pool;
mod recording;
mod repository;
mod request;
pub mod rest;
mod servable;
mod statistics;
mod table;
mod tls;
mod upstream;

pub use backend::{Backend, Doing, Instance, Processes, Refusal, Remedy};
pub use failure::{Failure, Kind};
pub use fieldmark_tensors::{Parameter, Parameters, Tensor, TensorSpec};
pub use listen::{Face, Stop, serve};
pub use memory::BodyMemory;
pub use model::Model;
pub use observer::{Catalog, Observer, Offered};
pub use options::ServerOptions;
pub use page::Page;
pub use persons::Persons;
pub use pipeline::{Fields, MODEL_PARAMETERS, Pipeline, Predicted, Prepared, Records, Task};
pub use recording::{FeedbackStore, ForwardingCounts, Recorder, RecordingCounts, Respond, RespondChat, Tag};
pub use repository::{Lease, Listed, ReplicaSnapshot, Repository, Snapshot, State, VersionSnapshot};
pub use request::{InferResponse, Request, Wanted};
pub use servable::{PoolOptions, Servable};
pub use statistics::{BatchTotal, Counts, Durations, Latency, Timing, Total};
pub use table::{Cell, Layout, Table, TableColumn, UnknownCategories};
pub use tls::{Tls, TlsError};
pub use upstream::{Upstream, UpstreamPolicy};

/// Name of the server in its metadata.
pub const SERVER_NAME: &str = "fieldmark";
/// Version of the server in its metadata.
pub const SERVER_VERSION: &str = env!("CARGO_PKG_VERSION");
/// Extensions of the protocol that are offered.
pub const EXTENSIONS: [&str; 5] = [
    "binary_tensor_data",
    "classification",
    "model_configuration",
    "model_repository",
    "statistics",
];
