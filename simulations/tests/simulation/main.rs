//! Scenarios on the virtual network.

mod campaign;
mod committee;
mod recovery;
mod scenarios;
mod swarm;
