//! Scenarios on the virtual network.

mod campaign;
mod committee;
mod scenarios;
mod swarm;
