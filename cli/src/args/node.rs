//! `node`: running one, and what there is to see of it.

use std::net::SocketAddr;
use std::path::PathBuf;

use clap::{Args, Subcommand, ValueEnum};
use fieldmark_package::ComputeDevice;

use super::serving;

#[derive(Debug, Args)]
pub(crate) struct Node {
    #[command(subcommand)]
    pub(crate) action: NodeAction,
}

#[derive(Debug, Subcommand)]
pub(crate) enum NodeAction {
    /// Run a node until it receives SIGINT or SIGTERM
    #[command(
        after_help = "Examples:\n  fieldmark node run\n  fieldmark node run --announce models.example.org --pages 127.0.0.1:8080\n  fieldmark node run --hub 127.0.0.1:8090\n  fieldmark node run --web 127.0.0.1:4680 --announce https://pilot.example.org"
    )]
    Run(Box<Run>),
    /// Print the token that the pages, the hub or the metrics require on a private network
    #[command(after_help = "Examples:\n  fieldmark node token pages\n  fieldmark node token hub")]
    Token {
        /// What the token opens
        #[arg(value_enum, default_value = "pages")]
        scope: TokenScope,
    },
    /// Commands that monitor a node.
    #[command(flatten)]
    View(NodeView),
}

#[derive(Debug, Clone, Copy, ValueEnum)]
pub(crate) enum TokenScope {
    /// Everything on --pages; in a browser, enter it as the password
    Pages,
    /// Downloads from --hub, unless the node runs with --hub-token
    Hub,
    /// /metrics on the port of the private API
    Metrics,
}

/// What there is to see of a running node.
#[derive(Debug, Subcommand)]
pub(crate) enum NodeView {
    /// Show the status of the running node
    #[command(after_help = "Example:\n  fieldmark status --json")]
    Status,
    /// Stream events from the running node
    #[command(after_help = "Example:\n  fieldmark events --json | jq .event")]
    Events,
    /// List served models and the node's runners, with limits, latency and drift
    #[command(after_help = "Examples:\n  fieldmark ps\n  fieldmark ps --server 127.0.0.1:9000 --json")]
    Ps(serving::Ps),
}

#[derive(Debug, Args)]
pub(crate) struct Run {
    /// libp2p address to listen on (repeatable) [default: a persistent port on all interfaces]
    #[arg(long, value_name = "MULTIADDR")]
    pub(crate) listen: Vec<String>,
    /// https:// URL or libp2p address of a bootstrap node (repeatable)
    #[arg(long, value_name = "ADDRESS")]
    pub(crate) bootstrap: Vec<String>,
    /// Listen address of the private API, loopback only [default: from the configuration, 127.0.0.1:0]
    #[arg(long, value_name = "ADDR")]
    pub(crate) api: Option<SocketAddr>,
    /// Listen address of the public web pages [default: disabled]
    #[arg(long, value_name = "ADDR")]
    pub(crate) pages: Option<SocketAddr>,
    /// Serve models to huggingface_hub, llama-server and Ollama at this address [without a value: 127.0.0.1:8090]
    ///
    /// Set HF_ENDPOINT=http://ADDR for transformers and llama-server, or pull ADDR/VENDOR/NAME with Ollama. Releases that are not
    /// stored locally are downloaded from peers on demand.
    #[arg(long, value_name = "ADDR", num_args = 0..=1, default_missing_value = "127.0.0.1:8090")]
    pub(crate) hub: Option<SocketAddr>,
    /// Token that hub clients must send: `hf_` and 34 to 64 letters or digits; required unless --hub is a loopback address
    ///
    /// On a private network the hub always requires a token, by default the one that `fieldmark node token hub` prints.
    #[arg(
        long,
        value_name = "TOKEN",
        env = "FIELDMARK_HUB_TOKEN",
        hide_env_values = true,
        hide_short_help = true
    )]
    pub(crate) hub_token: Option<String>,
    /// Accept predictions and labels at this address; needs --tls-cert unless it is a loopback address
    ///
    /// Applications and servers on other machines send the token that `fieldmark feedback token` prints.
    #[arg(long, value_name = "ADDR")]
    pub(crate) feedback: Option<SocketAddr>,
    /// Also serve the console at this address; needs --tls-cert unless it is a loopback address
    #[arg(long, value_name = "ADDR")]
    pub(crate) console: Option<SocketAddr>,
    #[command(flatten)]
    pub(crate) tls: super::serve::TlsArgs,
    /// Listen address for model transfers to other nodes [default: the UDP port after libp2p's, on all interfaces]
    #[arg(long, value_name = "ADDR", hide_short_help = true)]
    pub(crate) blobs: Option<SocketAddr>,
    /// Accept peers over WebSocket at this address, behind an HTTPS ingress; use with --announce https://HOST
    ///
    /// Nodes behind a firewall or an HTTP proxy then connect on port 443. To terminate TLS in the node itself, set `web_certificate`
    /// and `web_key` in network.toml. A node with `outbound_only` refuses --web and --announce.
    #[arg(long, value_name = "ADDR")]
    pub(crate) web: Option<SocketAddr>,
    /// External IP address, host name or libp2p address of this node, or the https:// URL that leads to --web (repeatable)
    #[arg(long, value_name = "HOST")]
    pub(crate) announce: Vec<String>,
    /// Discover nodes on the local network even when listening only on loopback
    #[arg(long)]
    pub(crate) mdns: bool,
    /// Disable discovery of nodes on the local network
    #[arg(long, conflicts_with = "mdns")]
    pub(crate) no_mdns: bool,
    /// PEM file of a private certificate authority to trust for HTTPS webhooks, in addition to the system's
    #[arg(long, value_name = "FILE", hide_short_help = true)]
    pub(crate) webhook_ca: Option<PathBuf>,
    /// Exit when no client uses the node any more
    ///
    /// Clients, such as the Python module, hold a shared lock (flock) on `users.lock` in the data directory.
    #[arg(long = "exit-when-unused", hide_short_help = true)]
    pub(crate) while_used: bool,
    /// How models are sandboxed [default: $FIELDMARK_ISOLATION, or auto]
    #[arg(long, value_enum)]
    pub(crate) isolation: Option<IsolationArg>,
    /// Compute device of the node's models, such as cuda:0 [default: as in config.toml, or cpu]
    ///
    /// In isolated mode, only checked graphs use a GPU, and only one that is named as cuda:N. Other models stay on the CPU.
    #[arg(long, value_name = "DEVICE", hide_short_help = true)]
    pub(crate) device: Option<ComputeDevice>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum IsolationArg {
    /// The strongest level that this machine has; refuses a model that could read your files at that level
    Auto,
    /// Run models only if every sandbox layer is available
    Full,
    /// The strongest level that this machine has, even if the model can then read your files
    BestEffort,
    /// No sandbox; unsafe for untrusted models
    Off,
}
