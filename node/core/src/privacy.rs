//! Datasets, their budgets, and the company's policy.

pub mod budgets;
pub mod company_policy;
pub mod datasets;
pub mod spending;
