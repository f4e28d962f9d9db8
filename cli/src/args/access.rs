//! Arguments of `access`.

use clap::{Args, Subcommand};
use fieldmark_api::access::GRANT_DAYS;

use crate::text;

#[derive(Debug, Args)]
pub(crate) struct Access {
    #[command(subcommand)]
    pub(crate) action: AccessAction,
}

#[derive(Debug, Subcommand)]
pub(crate) enum AccessAction {
    /// Print the licence that a request accepts
    #[command(after_help = "Example:\n  fieldmark access license tumour-net")]
    License(License),
    /// Accept a restricted model's licence and request access
    ///
    /// The request goes only to the vendor. If the vendor is offline, your node keeps sending it.
    #[command(
        after_help = "Examples:\n  fieldmark access request tumour-net --accept-license\n  \
                            fieldmark access request tumour-net --accept-license --message \"order 4711\" --wait 600\n  \
                            fieldmark access request fraud-b --for fraud-2027 --accept-license"
    )]
    Request(Request),
    /// Grant a customer access to all versions of your model
    ///
    /// It replaces the customer's earlier grants, so it can extend or shorten access.
    #[command(
        after_help = "Examples:\n  fieldmark access grant tumour-net acme --days 90\n  \
                            fieldmark access grant tumour-net 3fa9c2e1b07be01d44a9\n  \
                            fieldmark access grant fraud-b lab --for fraud-2027"
    )]
    Grant(Grant),
    /// Deny a pending request
    #[command(after_help = "Example:\n  fieldmark access deny tumour-net acme --reason \"no contract\"")]
    Deny(Decide),
    /// End a customer's access, and stop automatic grants
    ///
    /// The customer keeps the files that it has already downloaded. An operator also loses your agreement to its challenges, but
    /// the companies in them keep their grants until the window closes or you revoke each.
    #[command(after_help = "Example:\n  fieldmark access revoke tumour-net acme")]
    Revoke(Decide),
    /// List requests, grants and accepted licences
    #[command(after_help = "Examples:\n  fieldmark access list\n  fieldmark access list tumour-net --json")]
    List(List),
}

#[derive(Debug, Args)]
pub(crate) struct License {
    /// Model: name, name@version, vendor/name or release ID prefix
    pub(crate) model: String,
}

#[derive(Debug, Args)]
pub(crate) struct Request {
    /// Model: name, name@version, vendor/name or release ID prefix
    pub(crate) model: String,
    /// Sign the hash of the licence text, which `fieldmark access license` prints
    #[arg(long)]
    pub(crate) accept_license: bool,
    /// Message for the vendor, such as an order number
    #[arg(long, value_name = "TEXT")]
    pub(crate) message: Option<String>,
    /// Request the automatic grant for companies in this challenge
    #[arg(long, value_name = "CHALLENGE")]
    pub(crate) challenge: Option<String>,
    /// As an operator: ask the vendor to agree to a challenge that you will create with this name
    #[arg(long = "for", value_name = "CHALLENGE", conflicts_with = "challenge")]
    pub(crate) for_challenge: Option<String>,
    /// Wait up to this long for the decision, and fail unless it is a grant
    #[arg(long, value_name = "SECONDS")]
    pub(crate) wait: Option<u32>,
}

#[derive(Debug, Args)]
pub(crate) struct Decide {
    /// Your model
    pub(crate) model: String,
    /// Name or fingerprint, as printed by `fieldmark access list`
    pub(crate) customer: String,
    /// Message for the customer
    #[arg(long, value_name = "TEXT")]
    pub(crate) reason: Option<String>,
}

#[derive(Debug, Args)]
pub(crate) struct Grant {
    #[command(flatten)]
    pub(crate) decide: Decide,
    /// Days from now until the grant ends; may be fractional
    #[arg(long, value_name = "N", default_value_t = GRANT_DAYS, value_parser = text::finite)]
    pub(crate) days: f64,
    /// Agree to an operator's request for this challenge
    ///
    /// Until the grant ends, the operator can enter the model in any of its challenges and series, and the companies that it makes
    /// eligible for a challenge get the weights.
    #[arg(long = "for", value_name = "CHALLENGE")]
    pub(crate) for_challenge: Option<String>,
}

#[derive(Debug, Args)]
pub(crate) struct List {
    /// Only this model
    pub(crate) model: Option<String>,
}
