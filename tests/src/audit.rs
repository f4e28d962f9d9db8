//! Reads a participant's audit log.

use anyhow::Result;
use fieldmark_demo::Participant;
use serde_json::Value;

/// Verifies the hash chain, and returns the entries.
///
/// # Errors
/// When the chain is broken or a command fails.
pub fn audit_log(one: &Participant) -> Result<Vec<Value>> {
    one.ask(&["audit", "--verify"])?;
    let lines = one.run(&["audit"])?.success()?.stdout;
    Ok(lines
        .lines()
        .map(serde_json::from_str)
        .collect::<Result<_, _>>()?)
}

/// The same for the entries of one action.
///
/// # Errors
/// As [`audit_log`].
pub fn audited(one: &Participant, action: &str) -> Result<Vec<Value>> {
    let mut entries = audit_log(one)?;
    entries.retain(|entry| entry.get("action").is_some_and(|found| found == action));
    Ok(entries)
}
