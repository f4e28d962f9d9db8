//! Edits the file that `campaign plan` writes.

use std::fs;
use std::path::Path;

use anyhow::Result;

/// Sets keys of a campaign file, from lines such as `rounds = 3`.
///
/// # Errors
/// When the file cannot be read or written.
pub fn set_keys(path: &Path, settings: &[&str]) -> Result<()> {
    fn key(line: &str) -> Option<&str> {
        line.split_once(" = ").map(|(key, _)| key)
    }
    let text = fs::read_to_string(path)?;
    let is_kept = |line: &&str| settings.iter().all(|setting| key(setting) != key(line));
    let lines: Vec<&str> = text
        .lines()
        .filter(is_kept)
        .chain(settings.iter().copied())
        .collect();
    Ok(fs::write(path, lines.join("\n") + "\n")?)
}
