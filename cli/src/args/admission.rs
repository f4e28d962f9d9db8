//! Arguments of `admission`.

use clap::{Args, Subcommand};

#[derive(Debug, Args)]
pub(crate) struct Admission {
    #[command(subcommand)]
    pub(crate) action: AdmissionAction,
}

#[derive(Debug, Subcommand)]
pub(crate) enum AdmissionAction {
    /// Ask an endorser to admit your company, and print the file that proves your domain
    ///
    /// The endorser keeps looking for the file for 3 days. Repeat the command to see the status.
    #[command(
        after_help = "Examples:\n  fieldmark admission request acme.com\n  fieldmark admission request lab.org --public"
    )]
    Request {
        /// A domain whose web server you control
        domain: String,
        /// Name, fingerprint or key of the endorser [default: the network's]
        #[arg(long, value_name = "IDENTITY")]
        endorser: Option<String>,
        /// Prove the domain to everyone instead, as an operator or aggregator; an empty DOMAIN withdraws it
        #[arg(long, conflicts_with = "endorser")]
        public: bool,
    },
    /// List the requests that you have received as an endorser
    #[command(after_help = "Example:\n  fieldmark admission list")]
    List,
    /// Endorse a company whose domain is verified
    #[command(after_help = "Example:\n  fieldmark admission approve acme.com")]
    Approve {
        /// Domain of the request, or the company's fingerprint
        request: String,
    },
    /// Deny a request; if it was approved, revoke the endorsement
    #[command(after_help = "Example:\n  fieldmark admission deny acme.com --reason 'not a company'")]
    Deny {
        /// Domain of the request, or the company's fingerprint
        request: String,
        /// Reason, which the company sees
        #[arg(long, value_name = "TEXT")]
        reason: Option<String>,
    },
}
