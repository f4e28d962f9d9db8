//! Several state machines that exchange messages.

mod access;
mod committee_of_many;
mod exchange;
mod history;
