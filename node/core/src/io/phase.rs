//! Names of the phases of a batch.

use fieldmark_ledger::batch::Phase;

/// Name of a phase in output.
#[must_use]
pub fn phase_name(phase: &Phase) -> &'static str {
    match phase {
        Phase::Open => "open",
        Phase::Transcripts => "verifying",
        Phase::Commitments => "committing",
        Phase::Shares => "revealing",
        Phase::Released => "released",
        Phase::Aborted => "aborted",
        Phase::Disagreement => "disagreement",
        _ => "unknown",
    }
}
