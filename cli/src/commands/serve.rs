//! `serve`: models behind the Open Inference Protocol and that of OpenAI, from package folders or from the data folder.

mod page;
mod traces;

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use fieldmark_serving::{
    Catalog, Face, Lease, PoolOptions, Repository, ServerOptions, Snapshot, Stop, grpc, rest, serve as listen,
};
use fieldmark_supervisor::{Device, SupervisorConfig};
use serde::Serialize;
use serde_json::{Value, json};
use tokio::net::TcpListener;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tracing_subscriber::Layer as _;
use tracing_subscriber::filter::Targets;
use tracing_subscriber::layer::SubscriberExt as _;
use tracing_subscriber::util::SubscriberInitExt as _;

use super::servables::{Models, Servables, curl};
use crate::args::serve::Serve;
use crate::args::{Global, IsolationArg};
use crate::failure::Failure;
use crate::output::Output;
use crate::text;

/// Beyond the longest upload and request, how long a server that stops waits for its connections.
const DRAIN_EXTRA: Duration = Duration::from_secs(10);

/// Said once the server can be asked.
#[derive(Debug, Serialize)]
struct Ready {
    event: &'static str,
    http: String,
    grpc: Option<String>,
    models: Vec<Value>,
}

/// `serve`
pub(crate) fn serve(global: &Global, args: &Serve, out: &Output) -> anyhow::Result<()> {
    let _posting = log(args)?;
    let options = server_options(args)?;
    if args.runner.isolation == IsolationArg::Off {
        out.note("warning: isolation is off: models run with your full user permissions on this machine");
    }
    let spinner = out.spinner("reading the models");
    let mut builder = super::packages::builder(global, &args.runner, spinner.clone())?;
    limit(args, &mut builder.config);
    builder.config.limits.device = Device::Auto;
    builder.asked.request_seconds = args.timeout;
    let servables = Servables {
        global: global.clone(),
        builder,
        pool: pool_options(args),
    };
    let models = Models::find(&args.models, servables, out)?;
    spinner.finish_and_clear();
    super::block_on(Box::pin(run(args, options, Arc::new(models), out)))??;
    out.note("the server has stopped");
    Ok(())
}

/// Logs go to standard error as those of a node do; spans to the collector, if there is one.
fn log(args: &Serve) -> anyhow::Result<Option<traces::Posting>> {
    let stderr = super::node::stderr_layer();
    let Some(url) = &args.otlp else {
        tracing_subscriber::registry().with(stderr).init();
        return Ok(None);
    };
    let (layer, posting) = traces::to(url)?;
    let spans = Targets::new().with_target("fieldmark_serving", tracing::Level::INFO);
    tracing_subscriber::registry()
        .with(stderr)
        .with(layer.with_filter(spans))
        .init();
    Ok(Some(posting))
}

fn server_options(args: &Serve) -> anyhow::Result<ServerOptions> {
    let remote = [Some(args.http), (!args.no_grpc).then_some(args.grpc)]
        .into_iter()
        .flatten()
        .find(|address| !address.ip().is_loopback());
    if let Some(address) = remote
        && args.token.is_none()
        && !args.allow_anyone
    {
        let message = format!(
            "{address} is reachable from other machines; set a token with --token or FIELDMARK_SERVE_TOKEN, or allow \
             unauthenticated access with --allow-anyone"
        );
        return Err(Failure::usage(message).into());
    }
    if args.token.as_ref().is_some_and(String::is_empty) {
        return Err(Failure::usage("the token is empty; it must have at least one character").into());
    }
    let body_bytes_max =
        usize::try_from(args.body_max.0).context("--body-max exceeds this machine's address space")?;
    let defaults = ServerOptions::default();
    Ok(ServerOptions {
        token: args.token.clone(),
        local_only: remote.is_none(),
        origins: args.allow_origin.clone(),
        control: remote.is_none() || args.token.is_some(),
        page: Some(page::page()),
        body_bytes_max,
        bodies_bytes_max: defaults.bodies_bytes_max.max(body_bytes_max.saturating_mul(4)),
        body_timeout: Duration::from_secs(args.body_timeout),
        ..defaults
    })
}

fn pool_options(args: &Serve) -> PoolOptions {
    PoolOptions {
        replicas: args.replicas.into(),
        batch_max: usize::try_from(args.batch_max).unwrap_or(usize::MAX),
        batch_delay: Duration::from_millis(args.batch_delay_ms),
        queue_max: usize::try_from(args.queue_max).unwrap_or(usize::MAX),
        ..PoolOptions::default()
    }
}

/// How long a request may be; what else runners may use, the builder knows.
fn limit(args: &Serve, config: &mut SupervisorConfig) {
    // A request and what frames add to it.
    let frame = args.body_max.0.saturating_add(1 << 20);
    config.frame_bytes_max = u32::try_from(frame)
        .unwrap_or(u32::MAX)
        .max(config.frame_bytes_max);
}

async fn run(args: &Serve, options: ServerOptions, models: Arc<Models>, out: &Output) -> anyhow::Result<()> {
    let stop = Stop::default();
    let mut signals = Signals::listen()?;
    // Ports first: one that is taken is told before models are loaded.
    let http = bound("--http", args.http).await?;
    let grpc_listener = match args.no_grpc {
        true => None,
        false => Some(bound("--grpc", args.grpc).await?),
    };
    let repository = Repository::new(Some(models.clone()));
    let loaded = tokio::select! {
        loaded = load(&repository, &models, out) => loaded,
        () = signals.stopped() => Err(anyhow::anyhow!("interrupted before the models were loaded")),
    };
    if loaded.is_err() {
        repository.stop().await;
        return loaded;
    }
    let ready = Ready {
        event: "ready",
        http: http.local_addr()?.to_string(),
        grpc: grpc_listener
            .as_ref()
            .map(|grpc| grpc.local_addr())
            .transpose()?
            .map(|address| address.to_string()),
        models: described(&repository.snapshot()),
    };
    if let Some(path) = &args.ready_file {
        std::fs::write(path, serde_json::to_string(&ready)? + "\n")
            .with_context(|| format!("{}: cannot write the file", path.display()))?;
    }
    out.event(&ready, || ready_text(&ready, &repository))?;
    let versions = repository.snapshot().versions;
    let longest = versions.iter().map(|version| version.request_timeout_ms).max();
    let drain = Duration::from_secs(args.body_timeout)
        + Duration::from_millis(longest.unwrap_or_default())
        + DRAIN_EXTRA;
    let start = |listener: TcpListener, face: Face| {
        let (options, stop) = (options.clone(), stop.clone());
        tokio::spawn(async move { listen(listener, face, &options, stop, drain).await })
    };
    let mut faces = vec![start(http, rest::face(&repository, &options))];
    faces.extend(grpc_listener.map(|listener| start(listener, grpc::face(&repository, &options, &stop))));
    while let Asked::Reload = signals.next().await {
        tokio::select! {
            () = reload(&repository, &models, out) => {}
            () = signals.stopped() => break,
        }
    }
    out.note("stopping: finishing in-flight requests; send the signal again to stop immediately");
    stop.stop();
    let ended = async {
        for face in faces {
            face.await?;
        }
        repository.stop().await;
        Ok(())
    };
    tokio::select! {
        ended = ended => ended,
        () = signals.stopped() => Err(anyhow::anyhow!("forced shutdown: in-flight requests were dropped")),
    }
}

/// Loads every model, or nothing.
async fn load(repository: &Repository, models: &Models, out: &Output) -> anyhow::Result<()> {
    for name in models.names() {
        let spinner = out.spinner(&format!("loading {name}"));
        let loaded = repository.reload(&name).await;
        spinner.finish_and_clear();
        loaded.map_err(|failure| anyhow::anyhow!("{failure}"))?;
    }
    super::fit::tell_loaded(repository, out);
    Ok(())
}

/// Loads what has changed of every model; one that fails is told and served on as it was.
async fn reload(repository: &Repository, models: &Models, out: &Output) {
    for name in models.names() {
        match repository.reload(&name).await {
            Ok(()) => out.note(&format!("{name}: reloaded")),
            Err(failure) => out.note(&format!(
                "{name}: reload failed, still serving the previous version: {failure}"
            )),
        }
    }
}

async fn bound(option: &str, address: SocketAddr) -> anyhow::Result<TcpListener> {
    let listener = TcpListener::bind(address).await;
    listener.with_context(|| {
        format!(
            "cannot listen on {address}; stop the process that uses the port, or choose another with {option}"
        )
    })
}

/// What the process was told.
enum Asked {
    Stop,
    Reload,
}

/// Signals of the operating system.
struct Signals {
    interrupt: Signal,
    terminate: Signal,
    hangup: Signal,
}

impl Signals {
    fn listen() -> anyhow::Result<Self> {
        Ok(Self {
            interrupt: signal(SignalKind::interrupt())?,
            terminate: signal(SignalKind::terminate())?,
            hangup: signal(SignalKind::hangup())?,
        })
    }

    async fn next(&mut self) -> Asked {
        tokio::select! {
            _ = self.interrupt.recv() => Asked::Stop,
            _ = self.terminate.recv() => Asked::Stop,
            _ = self.hangup.recv() => Asked::Reload,
        }
    }

    /// Waits to be told to stop.
    async fn stopped(&mut self) {
        while let Asked::Reload = self.next().await {}
    }
}

fn described(snapshot: &Snapshot) -> Vec<Value> {
    let model = |version: &fieldmark_serving::VersionSnapshot| {
        let layers = version
            .replicas
            .first()
            .map(|replica| replica.layers.clone())
            .unwrap_or_default();
        json!({
            "name": version.name, "version": version.version, "platform": version.platform,
            "isolated": version.isolated, "layers": layers, "replicas": version.replicas.len(),
            "batch_max": version.batch_max, "memory_bytes_max": version.memory_bytes_max,
            "device": version.device, "choice": version.replicas.first().and_then(|replica| replica.choice.as_ref()),
        })
    };
    snapshot.versions.iter().map(model).collect()
}

fn ready_text(ready: &Ready, repository: &Repository) -> String {
    let row = |model: &Value| {
        let isolation = match text::list(model, "layers").len() {
            0 => "OFF: the model has your full user permissions".to_owned(),
            layers => format!("{layers} sandbox layers"),
        };
        vec![
            text::string(model, "name"),
            text::string(model, "version"),
            text::string(model, "platform"),
            text::string(model, "replicas"),
            text::bytes(text::number(model, "memory_bytes_max")),
            isolation,
        ]
    };
    let rows: Vec<Vec<String>> = ready.models.iter().map(row).collect();
    let head = [
        "model",
        "version",
        "runtime",
        "runners",
        "memory limit each",
        "isolation",
    ];
    let mut lines = text::table(&head, &rows);
    lines.push_str("\n\n");
    let grpc = ready.grpc.clone().unwrap_or_else(|| "off".to_owned());
    let base = format!("http://{}", ready.http);
    let leased = |model: &Value| repository.lease(&text::string(model, "name"), None).ok();
    let leases: Vec<Lease> = ready.models.iter().filter_map(leased).collect();
    let has_language = leases.iter().any(|lease| lease.model().is_language_model());
    let mut places = Vec::from_iter(has_language.then(|| ("OpenAI", format!("{base}/v1"))));
    places.extend([
        ("REST", format!("{base}/v2")),
        ("gRPC", grpc),
        ("metrics", format!("{base}/metrics")),
        ("page", format!("{base}/")),
    ]);
    lines.push_str(&text::fields(&places));
    if let Some(model) = leases.first().map(Lease::model) {
        let servable = model.servable();
        let writes =
            model.is_language_model() && servable.outputs.iter().all(|output| output.datatype == "BYTES");
        let line = match writes {
            true => {
                let body =
                    json!({ "model": servable.name, "messages": [{ "role": "user", "content": "Hello" }] });
                format!("curl -H 'Content-Type: application/json' -d '{body}' {base}/v1/chat/completions")
            }
            false => curl(&base, servable),
        };
        lines.push_str(&format!("\n\nTry it:\n  {line}"));
    }
    lines.push_str("\n\nCtrl-C or SIGTERM stops the server; SIGHUP reloads changed packages.");
    lines
}
