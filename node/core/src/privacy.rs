//! Datasets, their budgets, and the company's policy.

pub mod budgets;
pub mod datasets;
pub mod spending;
