//! The result of verifying a proof.

use serde::{Deserialize, Serialize};

use super::{Board, Disclosures, Party, Trend};

/// What `fieldmark verify` found in a valid proof.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Verification {
    /// Whether the proof meets the reader's requirements.
    pub verified: bool,
    /// The requirements that it does not meet.
    pub unmet: Vec<String>,
    /// Number of signatures that were checked.
    pub signatures: usize,
    /// Number of records of the operator's log that the proof covers without a gap.
    pub operator_records: usize,
    /// The witnesses that count towards `--witnesses`.
    pub witnesses: Vec<Party>,
    /// What the proof shows, as sentences.
    pub proved: Vec<String>,
    /// What it does not show.
    pub not_proved: Vec<String>,
    /// The recomputed leaderboard.
    pub board: Board,
    /// Its witnesses and related challenges, as far as the proof has them.
    pub disclosures: Disclosures,
    /// The recomputed scores of all windows, if the challenge is part of a series.
    pub trend: Option<Trend>,
}
