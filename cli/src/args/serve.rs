//! Arguments of `serve`.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;

use clap::Args;
use fieldmark_http::guard::is_loopback;
use fieldmark_package::Bytes;
use fieldmark_serving::{Tls, TlsError};
use ureq::http::Uri;

use super::models::RunnerArgs;

/// Options of `serve`.
#[derive(Debug, Args)]
pub(crate) struct Serve {
    /// Paths to package directories such as ./digits, releases in the data directory, or hf:OWNER/NAME
    #[arg(required_unless_present = "upstream", value_name = "MODEL")]
    pub(crate) models: Vec<String>,
    /// Record requests and responses in the data directory, and accept labels at /v1/feedback
    #[arg(long, group = "recording")]
    pub(crate) feedback: bool,
    /// Record as with --feedback, and forward to a node on another machine, such as https://node.internal:8443
    ///
    /// Proxy variables such as HTTPS_PROXY are ignored.
    #[arg(long, value_name = "URL", group = "recording", value_parser = node_url, hide_short_help = true)]
    pub(crate) feedback_to: Option<Uri>,
    /// Token for --feedback-to, which `fieldmark feedback token --replica` prints on the node's machine
    #[arg(
        long,
        env = "FIELDMARK_FEEDBACK_TOKEN",
        hide_env_values = true,
        value_name = "TOKEN",
        hide_short_help = true
    )]
    pub(crate) feedback_token: Option<String>,
    /// PEM file of a certificate authority to trust for --feedback-to, in addition to the system's
    #[arg(long, value_name = "FILE", hide_short_help = true)]
    pub(crate) feedback_ca: Option<PathBuf>,
    /// Fraction of requests to record, from 0 to 1 [default: serving.rate in config.toml, or 1]
    ///
    /// Requests are sampled by a keyed hash of their id, so a caller cannot steer the sample.
    #[arg(long, value_name = "FRACTION", requires = "recording", value_parser = rate, hide_short_help = true)]
    pub(crate) feedback_rate: Option<f64>,
    /// Store whole chat requests, with system prompt, earlier turns and tools, so that they can be replayed
    #[arg(long, requires = "recording")]
    pub(crate) feedback_context: bool,
    /// Field of a chat's JSON response that holds the prediction, such as category, or arguments.team for a tool call
    #[arg(long, value_name = "PATH", requires = "recording", value_parser = clap::builder::NonEmptyStringValueParser::new(), hide_short_help = true)]
    pub(crate) feedback_field: Option<String>,
    /// Classes of the label values sent to /v1/feedback, such as 1=fraud,0=legit
    #[arg(
        long,
        value_name = "VALUE=CLASS",
        requires = "recording",
        allow_hyphen_values = true,
        hide_short_help = true
    )]
    pub(crate) label_map: Vec<String>,
    /// Pass inference requests through to this server, such as Ollama or vLLM
    ///
    /// With --feedback, at most 256 model names are recorded. A name that the server does not list is recorded only
    /// among the first 32.
    #[arg(long, value_name = "URL")]
    pub(crate) upstream: Option<String>,
    /// Allow sending requests to this host: another machine, or another user's server on this one
    #[arg(long, value_name = "HOST", requires = "upstream", hide_short_help = true)]
    pub(crate) send_data_to: Vec<String>,
    /// Environment variable that holds the API key for --upstream [default: FIELDMARK_ENDPOINT_KEY]
    #[arg(long, value_name = "VARIABLE", requires = "upstream", hide_short_help = true)]
    pub(crate) api_key_env: Option<String>,
    /// REST listen address
    #[arg(long, value_name = "ADDR", default_value = "127.0.0.1:8000")]
    pub(crate) http: SocketAddr,
    /// gRPC listen address
    #[arg(long, value_name = "ADDR", default_value = "127.0.0.1:8001")]
    pub(crate) grpc: SocketAddr,
    /// Disable gRPC
    #[arg(long)]
    pub(crate) no_grpc: bool,
    /// Token required on every request; needed if other machines can reach the server
    #[arg(
        long,
        env = "FIELDMARK_SERVE_TOKEN",
        hide_env_values = true,
        value_name = "TOKEN"
    )]
    pub(crate) token: Option<String>,
    /// Token for applications, which can run models and send feedback, but cannot load or unload models
    #[arg(
        long,
        env = "FIELDMARK_CLIENT_TOKEN",
        hide_env_values = true,
        value_name = "TOKEN",
        hide_short_help = true
    )]
    pub(crate) client_token: Option<String>,
    #[command(flatten)]
    pub(crate) tls: TlsArgs,
    /// Accept requests from other machines without a token; this disables loading and unloading models through the API
    #[arg(long, hide_short_help = true)]
    pub(crate) allow_anyone: bool,
    /// Allow browser requests to the /v1 routes from this origin (CORS), such as https://chat.example.org
    #[arg(long, value_name = "URL", value_parser = origin, hide_short_help = true)]
    pub(crate) allow_origin: Vec<String>,
    /// Runner processes per model
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = clap::value_parser!(u16).range(1..=256))]
    pub(crate) replicas: u16,
    /// Maximum batch size in records, across requests
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..))]
    pub(crate) batch_max: u32,
    /// Maximum time that a request waits for a batch to fill, in milliseconds
    #[arg(long, value_name = "MS", default_value_t = 0, hide_short_help = true)]
    pub(crate) batch_delay_ms: u64,
    /// Maximum queued requests per model; further requests are rejected
    #[arg(
        long,
        value_name = "N",
        default_value_t = 256,
        value_parser = clap::value_parser!(u32).range(1..),
        hide_short_help = true
    )]
    pub(crate) queue_max: u32,
    /// Request timeout, including time in the queue
    ///
    /// The default is 30 seconds, or 600 for a language model, unless config.toml sets another value.
    #[arg(long, value_name = "SECONDS", value_parser = clap::value_parser!(u64).range(1..=86_400))]
    pub(crate) timeout: Option<u64>,
    /// Maximum request size, such as 64MiB
    #[arg(long, value_name = "SIZE", default_value = "64MiB", hide_short_help = true)]
    pub(crate) body_max: Bytes,
    /// Timeout for receiving a request body, and for a client to resume reading its response
    #[arg(
        long,
        value_name = "SECONDS",
        default_value_t = 60,
        value_parser = clap::value_parser!(u64).range(1..=86_400),
        hide_short_help = true
    )]
    pub(crate) body_timeout: u64,
    /// Export request spans to this OpenTelemetry collector (OTLP over HTTP or HTTPS) [default: OTEL_EXPORTER_OTLP_ENDPOINT]
    #[arg(long, value_name = "URL", hide_short_help = true)]
    pub(crate) otlp: Option<String>,
    /// Write the listen addresses to this file when the server is ready
    #[arg(long, value_name = "FILE", hide_short_help = true)]
    pub(crate) ready_file: Option<PathBuf>,
    #[command(flatten)]
    pub(crate) runner: RunnerArgs,
}

/// The certificate of a listener.
#[derive(Debug, Args)]
pub(crate) struct TlsArgs {
    /// PEM file with the TLS certificate chain; it is read again when it changes
    #[arg(long, value_name = "FILE", requires = "tls_key", hide_short_help = true)]
    tls_cert: Option<PathBuf>,
    /// PEM file with the private key of --tls-cert
    #[arg(long, value_name = "FILE", requires = "tls_cert", hide_short_help = true)]
    tls_key: Option<PathBuf>,
}

impl TlsArgs {
    pub(crate) fn load(&self) -> Result<Option<Arc<Tls>>, TlsError> {
        let files = self.tls_cert.as_deref().zip(self.tls_key.as_deref());
        files
            .map(|(certificate, key)| Tls::load(certificate, key).map(Arc::new))
            .transpose()
    }
}

/// The URL of a node's feedback listener. Records leave the machine only over TLS.
fn node_url(text: &str) -> Result<Uri, &'static str> {
    let url: Uri = text.parse().unwrap_or_default();
    match (
        url.scheme_str(),
        url.host().filter(|_| !text.contains(['@', '?', '#'])),
    ) {
        (Some("http"), Some(host)) if !is_loopback(host) => Err("a node on another machine needs https"),
        (Some("http" | "https"), Some(_)) => Ok(url),
        _ => Err("expected a URL such as https://node.internal:8443"),
    }
}

/// A sampling rate that records something.
fn rate(text: &str) -> Result<f64, String> {
    let rate = text.parse().ok().filter(|rate| (1e-6..=1.0).contains(rate));
    rate.ok_or_else(|| "expected a fraction from 0.000001 to 1, such as 0.1".to_owned())
}

/// The origin of a page as browsers send it.
fn origin(text: &str) -> Result<String, String> {
    let page: Uri = text.to_lowercase().parse().unwrap_or_default();
    match (page.scheme_str(), page.host(), page.port_u16()) {
        (Some("http"), Some(host), None | Some(80)) => Ok(format!("http://{host}")),
        (Some("https"), Some(host), None | Some(443)) => Ok(format!("https://{host}")),
        (Some(scheme @ ("http" | "https")), Some(host), Some(port)) => {
            Ok(format!("{scheme}://{host}:{port}"))
        }
        _ => Err("expected an origin, such as http://localhost:3000".to_owned()),
    }
}
