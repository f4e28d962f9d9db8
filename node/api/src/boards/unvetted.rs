//! Results that anyone could have stuffed with reports of made-up identities.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// Why nobody whom the reader trusts has vetted the companies behind a result.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum Unvetted {
    /// Any identity may report.
    Open,
    /// An endorser whom the reader does not trust may admit companies.
    Endorser,
    /// An operator whom the reader does not trust lists or invites the companies.
    Operator,
}
