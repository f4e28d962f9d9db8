//! End-to-end tests with bad input, killed processes and long runs.

mod bad_input;
mod kills;
mod soak;
