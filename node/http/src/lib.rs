//! HTTP building blocks that the node, the model server and the command line share: the client configuration, the proxy
//! login, the checks that protect a local server, and Prometheus' text format.

pub mod client;
pub mod guard;
pub mod metrics;
pub mod proxy;
