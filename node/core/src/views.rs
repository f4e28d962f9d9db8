//! What readers see, as pure functions of records and a trust policy.

pub mod board;
pub mod lifecycle;
pub mod marketplace;
pub mod news;
pub mod search;
pub mod simulated;
