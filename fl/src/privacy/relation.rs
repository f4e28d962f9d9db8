//! What neighbouring inputs are.

use core::fmt;

use serde::{Deserialize, Serialize};

/// What neighbouring inputs are. A filter keeps one; tasks under another are refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Relation {
    /// One source record, with all its views, is there or not.
    AddOrRemoveOneRecord,
    /// One source record is exchanged for another; how many there are is public.
    ReplaceOneRecord,
    /// One organisation's report is exchanged for the zero report; who took part is public.
    ReplaceReportByZero,
    /// One person, with all their records, is there or not.
    AddOrRemoveOnePerson,
}

impl fmt::Display for Relation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::AddOrRemoveOneRecord => "one record added or removed",
            Self::ReplaceOneRecord => "one record replaced by another",
            Self::ReplaceReportByZero => "one report replaced by the zero report",
            Self::AddOrRemoveOnePerson => "one person added or removed, with all their records",
        })
    }
}
