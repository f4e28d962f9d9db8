//! `fieldmark invite`, `fieldmark join` and `fieldmark identity …`: finding each other, and keeping who one is.

use std::path::PathBuf;

use clap::{Args, Subcommand};

#[derive(Debug, Args)]
pub(crate) struct Invite {
    /// Name or ID prefix of a challenge, feedback series or campaign [default: invite to the network only]
    #[arg(value_name = "SERIES")]
    pub(crate) challenge: Option<String>,
    /// Create a single-use invite for this party, and suggest this name to it
    ///
    /// If the series is yours and has "@invited" in `eligible`, the company that redeems the invite may report to all of its windows.
    #[arg(long = "for", value_name = "NAME")]
    pub(crate) name: Option<String>,
    /// Role of that party [default: company]
    #[arg(long, requires = "name", value_parser = ["company", "vendor", "researcher", "aggregator"])]
    pub(crate) role: Option<String>,
    /// List this node's single-use invites, and who redeemed them
    #[arg(long, conflicts_with_all = ["challenge", "name", "role", "expires", "cancel"])]
    pub(crate) list: bool,
    /// Cancel an unused invite; with the ID of a redeemed one, revoke its admission to the series
    #[arg(long, value_name = "ID|NAME", conflicts_with_all = ["challenge", "name", "role", "expires"])]
    pub(crate) cancel: Option<String>,
    /// How long a single-use invite is valid, up to 90d [default: 7d]
    #[arg(long, value_name = "DURATION", value_parser = super::feedback::seconds)]
    pub(crate) expires: Option<u64>,
}

#[derive(Debug, Args)]
pub(crate) struct Members {
    #[command(subcommand)]
    pub(crate) action: Option<MembersAction>,
}

#[derive(Debug, Subcommand)]
pub(crate) enum MembersAction {
    /// List the members and this node's invites (the default)
    #[command(after_help = "Example:\n  fieldmark members list")]
    List,
    /// Disconnect a member from every node; it keeps what it already has
    #[command(after_help = "Example:\n  fieldmark members remove acme")]
    Remove {
        #[command(flatten)]
        member: Member,
        /// Allow removing an administrator together with the members that it admitted
        #[arg(long)]
        with_members: bool,
    },
    /// Undo a removal
    #[command(after_help = "Example:\n  fieldmark members readmit acme")]
    Readmit(Member),
    /// Make a member an administrator, who can invite and remove members (founder only)
    #[command(after_help = "Example:\n  fieldmark members promote acme")]
    Promote(Member),
    /// Make an administrator an ordinary member (founder only)
    #[command(after_help = "Example:\n  fieldmark members demote acme")]
    Demote(Member),
    /// Cancel an unused invite that this node created
    #[command(after_help = "Example:\n  fieldmark members cancel 3b6a27bc")]
    Cancel {
        /// ID of the invite, as listed by `fieldmark members`
        #[arg(value_name = "ID")]
        id: String,
    },
}

#[derive(Debug, Args)]
pub(crate) struct Member {
    /// Name, fingerprint or key of the member
    #[arg(value_name = "MEMBER")]
    pub(crate) member: String,
}

#[derive(Debug, Args)]
pub(crate) struct JoinNetwork {
    /// URL of a public network, or an invite, which may be in several parts if it was line-wrapped [default: prompt for an invite]
    #[arg(value_name = "URL|INVITE")]
    pub(crate) line: Vec<String>,
    /// Public display name, if a new data directory is created [default: from the invite, or else the identity]
    #[arg(long)]
    pub(crate) name: Option<String>,
    /// Also trust the challenge's aggregators as one set, or the inviter if the invite has no challenge
    #[arg(long)]
    pub(crate) trust: bool,
    /// With a network's URL or its page's invite: trust the network's committee and endorsers without asking
    #[arg(long)]
    pub(crate) yes: bool,
    /// With a network's URL or its page's invite: ask the network's endorser to admit this company, by a domain that it controls
    #[arg(long)]
    pub(crate) domain: Option<String>,
    /// Start a node in the background, unless one is running
    ///
    /// If all of the network's addresses are on loopback, the node listens only there, unless config.toml sets `listen`.
    #[arg(long)]
    pub(crate) start: bool,
    /// Require this person's approval before the node joins a series, and print their token
    #[arg(long, value_name = "NAME", value_parser = super::approvers::name)]
    pub(crate) approver: Option<String>,
}

#[derive(Debug, Args)]
pub(crate) struct Network {
    #[command(subcommand)]
    pub(crate) action: NetworkAction,
}

#[derive(Debug, Subcommand)]
pub(crate) enum NetworkAction {
    /// Sign the defaults that others adopt with `fieldmark join URL`, as the network's founder
    #[command(
        after_help = "Examples:\n  fieldmark network sign --committee lab,university\n  \
                      fieldmark network sign --committee lab,university --out fieldmark-network"
    )]
    Sign(SignDefaults),
    /// Show the defaults that this node has adopted
    #[command(after_help = "Example:\n  fieldmark network show")]
    Show,
    /// Remove the adopted defaults, and the trust that only they gave
    #[command(after_help = "Example:\n  fieldmark network forget")]
    Forget,
    /// List the known aggregators, with their completed and aborted windows
    #[command(after_help = "Example:\n  fieldmark network aggregators")]
    Aggregators,
}

#[derive(Debug, Args)]
pub(crate) struct SignDefaults {
    /// Default aggregators, leader first
    #[arg(long, value_name = "A,B", value_delimiter = ',', required = true)]
    pub(crate) committee: Vec<String>,
    /// Identities that admit companies [default: this identity]
    #[arg(long, value_name = "A,B", value_delimiter = ',')]
    pub(crate) endorsers: Vec<String>,
    /// Name no endorsers, so that each new series states who may report
    #[arg(long, conflicts_with = "endorsers")]
    pub(crate) no_endorsers: bool,
    /// https:// URL or libp2p address of a bootstrap node (repeatable) [default: this node's addresses]
    #[arg(long, value_name = "ADDRESS")]
    pub(crate) address: Vec<String>,
    /// Also write the signed file here, for another web server
    #[arg(long, value_name = "FILE")]
    pub(crate) out: Option<PathBuf>,
}

#[derive(Debug, Args)]
pub(crate) struct Identity {
    #[command(subcommand)]
    pub(crate) action: IdentityAction,
}

#[derive(Debug, Subcommand)]
pub(crate) enum IdentityAction {
    /// Show this identity and its nodes
    #[command(after_help = "Example:\n  fieldmark identity show")]
    Show,
    /// Resynchronise a data directory that was restored from a copy
    ///
    /// Before the node signs anything new, it fetches the records that it signed after the copy was made.
    #[command(after_help = "Example:\n  fieldmark identity catch-up\n\n\
                      The node sends no report until `fieldmark budget reconcile` has accounted for what was spent after \
                      the copy was made.")]
    CatchUp(CatchUp),
    /// Revoke a lost node's certificate, or list valid certificates if no key is given
    #[command(
        after_help = "Examples:\n  fieldmark identity revoke\n  fieldmark identity revoke \
                      3b6a27bcceb6a42d62a3a8d02a6f0d73653215771de243a63ac048a18b59da29 \\\n    --reason 'laptop lost'"
    )]
    Revoke(Revoke),
}

#[derive(Debug, Args)]
pub(crate) struct BackupFile {
    /// Backup file
    #[arg(value_name = "FILE")]
    pub(crate) file: PathBuf,
    /// Read the passphrase from the first line of this file [default: $FIELDMARK_PASSPHRASE, or a terminal prompt]
    #[arg(long, value_name = "FILE")]
    pub(crate) passphrase_file: Option<PathBuf>,
}

#[derive(Debug, Args)]
pub(crate) struct Restore {
    #[command(flatten)]
    pub(crate) backup: BackupFile,
    /// Leave out the privacy budgets, consents, audit log, access grants and policy.toml
    #[arg(long)]
    pub(crate) identity_only: bool,
}

#[derive(Debug, Args)]
pub(crate) struct CatchUp {
    /// Resume signing immediately; use only if no other node has records signed by this identity
    #[arg(long)]
    pub(crate) skip: bool,
}

#[derive(Debug, Args)]
pub(crate) struct Revoke {
    /// Node key, as listed by `fieldmark identity show`
    #[arg(value_name = "NODE_KEY")]
    pub(crate) node_key: Option<String>,
    /// Number of records in the node's log that remain valid, if its key may have been used by others since [default: all known
    /// records]
    #[arg(long, value_name = "N", requires = "node_key")]
    pub(crate) records: Option<u64>,
    /// Reason for the revocation (public)
    #[arg(long, value_name = "TEXT", default_value = "", hide_default_value = true)]
    pub(crate) reason: String,
}
