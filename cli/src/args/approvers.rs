//! Arguments of `approver`.

use clap::{Args, Subcommand};

const NAME_CHARS_MAX: usize = 64;

#[derive(Debug, Args)]
pub(crate) struct Approver {
    #[command(subcommand)]
    pub(crate) action: ApproverAction,
}

#[derive(Debug, Subcommand)]
pub(crate) enum ApproverAction {
    /// Add an approver, and print their token once
    #[command(after_help = "Example:\n  fieldmark approver add dpo")]
    Add {
        /// Name of the approver, as the audit log records it
        #[arg(value_parser = name)]
        name: String,
    },
    /// List the approvers
    #[command(after_help = "Example:\n  fieldmark approver list")]
    List,
    /// Revoke an approver's token; their earlier approvals remain
    #[command(after_help = "Example:\n  fieldmark approver remove dpo")]
    Remove {
        /// Name of the approver
        name: String,
    },
}

/// Parses the name of an approver.
pub(crate) fn name(text: &str) -> Result<String, String> {
    let (name, is_allowed) = (text.trim(), |c: char| c.is_alphanumeric() || " .-_@'".contains(c));
    if (1..=NAME_CHARS_MAX).contains(&name.chars().count()) && name.chars().all(is_allowed) {
        return Ok(name.to_owned());
    }
    Err(format!(
        "expected 1 to {NAME_CHARS_MAX} letters, digits, spaces or any of . - _ @ '"
    ))
}
