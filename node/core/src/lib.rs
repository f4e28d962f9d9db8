//! The machines of a Fieldmark node put together, without IO.
//!
//! [`NodeCore`] takes an [`io::Input`] and yields [`io::Output`]s; [`driver::Driver`] joins it to a
//! store so that nothing leaves before what it rests on is durable. The node's shells and the
//! simulator drive the very same structs. There is no socket, task, file, clock or entropy here.

pub mod access;
pub mod addresses;
pub mod audit;
pub mod author;
pub mod blobs;
pub mod board;
pub mod budgets;
pub mod campaigns;
pub mod challenges;
pub mod committee;
pub mod company_policy;
pub mod compute;
pub mod consent;
pub mod context;
pub mod contributor;
pub mod datasets;
pub mod driver;
pub mod feedback;
pub mod held;
pub mod helper;
pub mod io;
mod issues;
pub mod leader;
pub mod lifecycle;
pub mod limits;
#[cfg(test)]
mod lone_node;
pub mod marketplace;
pub mod mend;
pub mod news;
pub mod node;
pub mod own_log;
pub mod paper;
pub mod params;
pub mod peers;
pub mod publishing;
pub mod reveal;
pub mod rpc;
pub mod search;
pub mod seat;
pub mod served;
pub mod shares;
pub mod spec_file;
pub mod spending;
pub mod subscriptions;
pub mod sync;
mod witness;

#[cfg(test)]
mod testing;

pub use node::{NodeCore, NodeOptions};
