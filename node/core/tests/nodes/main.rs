//! Several state machines that exchange messages.

mod committee_of_many;
mod exchange;
