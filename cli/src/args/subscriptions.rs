//! `fieldmark subscribe`, `unsubscribe`, `subscriptions` and `webhook`.

use std::path::PathBuf;

use clap::{Args, Subcommand};

#[derive(Debug, Args)]
pub(crate) struct Subscribe {
    /// Model: name, vendor/name or release ID prefix
    #[arg(value_name = "MODEL")]
    pub(crate) model: String,
    /// Receive alerts on your own traffic of the model instead of its news; they contain exact figures
    #[arg(long)]
    pub(crate) alerts: bool,
    /// POST each event, signed, to this HTTP or HTTPS URL
    #[arg(long, value_name = "URL", conflicts_with = "follow")]
    pub(crate) webhook: Option<String>,
    /// Allow a webhook URL on this machine or a private network
    #[arg(long, requires = "webhook")]
    pub(crate) allow_private: bool,
    /// Include past events
    #[arg(long)]
    pub(crate) history: bool,
    /// Include unvetted results and issues, which a node on a public network leaves out
    #[arg(long, conflicts_with = "alerts")]
    pub(crate) include_unvetted: bool,
    /// Print events as they happen, until Ctrl-C
    #[arg(long)]
    pub(crate) follow: bool,
}

#[derive(Debug, Args)]
pub(crate) struct Unsubscribe {
    /// Model, or subscription ID prefix
    #[arg(value_name = "MODEL|ID")]
    pub(crate) which: String,
}

#[derive(Debug, Args)]
pub(crate) struct Webhook {
    #[command(subcommand)]
    pub(crate) action: WebhookAction,
}

#[derive(Debug, Subcommand)]
pub(crate) enum WebhookAction {
    /// Verify the signature and age of a received webhook message
    #[command(
        after_help = "Example:\n  fieldmark webhook verify message.json \\\n    --key 3b6a27bcceb6a42d62a3a8d02a6f0d73653215771de243a63ac048a18b59da29 \\\n    --timestamp 1764096000000 --signature 5f0c3a --max-age 600"
    )]
    Verify(Verify),
}

#[derive(Debug, Args)]
pub(crate) struct Verify {
    /// File with the request body, exactly as received
    #[arg(value_name = "FILE")]
    pub(crate) body: PathBuf,
    /// Node key of the expected sender, as printed by `fieldmark status`
    #[arg(long, value_name = "KEY")]
    pub(crate) key: String,
    /// Value of the Fieldmark-Timestamp header
    #[arg(long, value_name = "MILLISECONDS")]
    pub(crate) timestamp: u64,
    /// Value of the Fieldmark-Signature header
    #[arg(long, value_name = "HEX")]
    pub(crate) signature: String,
    /// Reject messages older than this
    #[arg(long, value_name = "SECONDS", default_value_t = 300)]
    pub(crate) max_age: u64,
}
