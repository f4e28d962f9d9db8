//! The machines of a Fieldmark node put together, without IO.
//!
//! [`NodeCore`] takes an [`io::Input`] and yields [`io::Output`]s; [`driver::Driver`] joins it to a
//! store so that nothing leaves before what it rests on is durable. The node's shells and the
//! simulator drive the very same structs. There is no socket, task, file, clock or entropy here.
#![cfg_attr(
    test,
    allow(
        clippy::disallowed_methods,
        reason = "the standard functions are an independent reference for `libm`"
    )
)]

pub mod aggregation;
pub mod audit;
pub mod compute;
pub mod driver;
pub mod io;
pub mod kernel;
#[cfg(test)]
mod lone_node;
pub mod node;
pub mod privacy;
pub mod recovery;
pub mod registry;
pub mod replication;
pub mod series;
pub mod served;
pub mod specs;
pub mod subscriptions;
pub mod views;

#[cfg(test)]
mod testing;

pub use node::{NodeCore, NodeOptions};
