//! What readers see, as pure functions of records and a trust policy.

pub mod aggregators;
pub mod board;
pub mod listing;
pub mod marketplace;
pub mod news;
pub mod search;
pub mod simulated;
pub(crate) mod verdict;
