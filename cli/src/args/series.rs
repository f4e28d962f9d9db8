//! Arguments that `challenge`, `feedback` and `campaign` share.

use clap::Args;

#[derive(Debug, Args)]
pub(crate) struct Reference {
    /// Name or ID prefix
    #[arg(value_name = "NAME")]
    pub(crate) reference: String,
}

#[derive(Debug, Args)]
pub(crate) struct Stop {
    #[command(flatten)]
    pub(crate) series: Reference,
    /// Reason (public)
    #[arg(long, value_name = "TEXT")]
    pub(crate) reason: String,
}
