//! `fieldmark issue …`: public words about a model.

use std::path::PathBuf;

use clap::{Args, Subcommand};

#[derive(Debug, Args)]
pub(crate) struct Issue {
    #[command(subcommand)]
    pub(crate) action: IssueAction,
}

#[derive(Debug, Subcommand)]
pub(crate) enum IssueAction {
    /// Open an issue about a model; issues are signed, public and permanent
    #[command(
        after_help = "Example:\n  fieldmark issue open digits-cnn --title 'Barred sevens are read as ones' --slice low-light --dry-run"
    )]
    Open(Open),
    /// List a model's issues
    #[command(after_help = "Example:\n  fieldmark issue list digits-cnn")]
    List(List),
    /// Show an issue with its comments
    #[command(after_help = "Example:\n  fieldmark issue show digits-cnn 3fa94c0b12")]
    Show(Which),
    /// Comment on an issue
    #[command(
        after_help = "Example:\n  fieldmark issue comment digits-cnn 3fa94c0b12 --body 'Seen here, too.'"
    )]
    Comment(Words),
    /// Close an issue (its reporter or the vendor only)
    #[command(
        after_help = "Example:\n  fieldmark issue close digits-cnn 3fa94c0b12 --body 'Fixed in 1.2.1.'"
    )]
    Close(Words),
    /// Reopen a closed issue (its reporter or the vendor only)
    #[command(after_help = "Example:\n  fieldmark issue reopen digits-cnn 3fa94c0b12 --body 'Still there.'")]
    Reopen(Words),
}

#[derive(Debug, Args)]
pub(crate) struct Open {
    /// Model or release: name, name@version, vendor/name or ID prefix
    #[arg(value_name = "MODEL")]
    pub(crate) model: String,
    /// One-line title
    #[arg(long)]
    pub(crate) title: String,
    #[command(flatten)]
    pub(crate) text: Text,
    /// Slice on which the problem was observed
    #[arg(long, value_name = "NAME")]
    pub(crate) slice: Option<String>,
    /// Omit the operating system, architecture, versions and device class
    #[arg(long)]
    pub(crate) no_environment: bool,
    /// Show what would be signed and sent, without sending it
    #[arg(long)]
    pub(crate) dry_run: bool,
}

#[derive(Debug, Args)]
pub(crate) struct List {
    /// Model: name, vendor/name or release ID prefix
    #[arg(value_name = "MODEL")]
    pub(crate) model: String,
    /// Show only open issues
    #[arg(long)]
    pub(crate) open: bool,
}

#[derive(Debug, Args)]
pub(crate) struct Which {
    /// Model and issue ID prefix; either one is enough if it is unambiguous
    #[arg(value_names = ["MODEL", "ISSUE"], num_args = 1..=2, required = true)]
    pub(crate) which: Vec<String>,
}

#[derive(Debug, Args)]
pub(crate) struct Words {
    #[command(flatten)]
    pub(crate) issue: Which,
    #[command(flatten)]
    pub(crate) text: Text,
}

#[derive(Debug, Args)]
pub(crate) struct Text {
    /// Body text (Markdown)
    #[arg(long, value_name = "TEXT", conflicts_with = "body_file")]
    pub(crate) body: Option<String>,
    /// Read the body from a Markdown file
    #[arg(long, value_name = "FILE")]
    pub(crate) body_file: Option<PathBuf>,
    /// Publish the text although it quotes a record of a registered dataset
    #[arg(long)]
    pub(crate) allow_private_data: bool,
}
