//! `serve`: models behind the Open Inference Protocol and that of OpenAI, from package folders or from the data folder.

mod page;
mod recording;
mod upstream;

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use fieldmark_process::traces;
use fieldmark_serving::{
    Catalog, Face, Lease, PoolOptions, Repository, ServerOptions, Snapshot, Stop, Task, grpc, rest,
    serve as listen,
};
use fieldmark_supervisor::{Device, SupervisorConfig};
use serde::Serialize;
use serde_json::{Value, json};
use tokio::net::TcpListener;
use tokio::signal::unix::{Signal, SignalKind, signal};

use super::servables::{Models, Servables, curl};
use crate::args::Global;
use crate::args::scopes::Fact;
use crate::args::serve::Serve;
use crate::failure::Failure;
use crate::output::Output;
use crate::text;
pub(crate) use recording::Recording;

/// Beyond the longest upload and request, how long a server that stops waits for its connections.
const DRAIN_EXTRA: Duration = Duration::from_secs(10);

/// Said once the server can be asked.
#[derive(Debug, Serialize)]
struct Ready {
    event: &'static str,
    http: String,
    grpc: Option<String>,
    tls: bool,
    models: Vec<Value>,
    #[serde(skip_serializing_if = "Option::is_none")]
    upstream: Option<upstream::Summary>,
    #[serde(skip_serializing_if = "Option::is_none")]
    feedback: Option<recording::Summary>,
}

/// What a server is made of.
struct Parts {
    options: ServerOptions,
    /// Absent if there is only an upstream server.
    models: Option<Arc<Models>>,
    upstream: Option<upstream::Summary>,
    recording: Option<Arc<Recording>>,
}

/// `serve`
pub(crate) fn serve(global: &Global, args: &Serve, out: &Output) -> anyhow::Result<()> {
    let _exporting = log(args, out)?;
    let mut options = server_options(args)?;
    let recording = (args.feedback || args.feedback_to.is_some())
        .then(|| Recording::start(global, args))
        .transpose()?;
    options.feedback = recording.clone().map(|recording| recording as _);
    let connect = |url: &String| {
        super::audit::events::data_transfer(global, "serve", &args.send_data_to, None)?;
        upstream::connect(url, args, recording.clone())
    };
    let (server, upstream) = args.upstream.as_ref().map(connect).transpose()?.unzip();
    options.upstream = server.map(Arc::new);
    let models = (!args.models.is_empty()).then(|| find(global, args, recording.clone(), out));
    let parts = Parts {
        options,
        models: models.transpose()?.map(Arc::new),
        upstream,
        recording,
    };
    let served = super::block_on(Box::pin(run(args, &parts, out)));
    if let Some(recording) = &parts.recording {
        recording.finish();
    }
    served??;
    out.note("the server has stopped");
    Ok(())
}

/// Finds the models that the user named, and mentions the open series of those that are releases or refitted.
fn find(
    global: &Global,
    args: &Serve,
    recording: Option<Arc<Recording>>,
    out: &Output,
) -> anyhow::Result<Models> {
    let spinner = out.spinner("reading the models");
    let mut builder = super::packages::builder(global, &args.runner, spinner.clone())?;
    spinner.suspend(|| super::isolation::announce(builder.config.sandbox, out));
    limit(args, &mut builder.config);
    builder.config.limits.device = Device::Auto;
    builder.asked.request_seconds = args.timeout;
    builder.expects_edits = true;
    let servables = Servables {
        global: global.clone(),
        runner: args.runner.clone(),
        builder,
        pool: pool_options(args),
        recording,
    };
    let models = Models::find(&args.models, servables, out)?;
    models.keep(out)?;
    spinner.finish_and_clear();
    for line in models
        .reportable()
        .flat_map(|name| super::feedback::open_series(global, name))
    {
        out.note(&line);
    }
    Ok(models)
}

/// Logs go to standard error as those of a node do; spans to the collector, if there is one.
fn log(args: &Serve, out: &Output) -> anyhow::Result<Option<traces::Exporting>> {
    let (layer, exporting) = traces::start(args.otlp.as_deref(), &|warning| out.warning(warning))
        .map_err(|error| Failure::usage(format!("--otlp: {error:#}")))?
        .unzip();
    fieldmark_process::start_logging(layer);
    Ok(exporting)
}

/// An upstream server alone has nothing to offer over gRPC.
fn has_grpc(args: &Serve) -> bool {
    !args.no_grpc && !args.models.is_empty()
}

fn server_options(args: &Serve) -> anyhow::Result<ServerOptions> {
    let remote = [Some(args.http), has_grpc(args).then_some(args.grpc)]
        .into_iter()
        .flatten()
        .find(|address| !address.ip().is_loopback());
    if let Some(address) = remote
        && args.token.is_none()
        && args.client_token.is_none()
        && !args.allow_anyone
    {
        let message = format!(
            "{address} is reachable from other machines; set a token with --token or FIELDMARK_SERVE_TOKEN, or allow \
             unauthenticated access with --allow-anyone"
        );
        return Err(Failure::usage(message).into());
    }
    if args.token.iter().chain(&args.client_token).any(String::is_empty) {
        return Err(Failure::usage("the token is empty; it must have at least one character").into());
    }
    if args.token.is_some() && args.token == args.client_token {
        return Err(
            Failure::usage("--client-token must differ from --token, which can unload models").into(),
        );
    }
    let body_bytes_max =
        usize::try_from(args.body_max.0).context("--body-max exceeds this machine's address space")?;
    let defaults = ServerOptions::default();
    Ok(ServerOptions {
        token: args.token.clone(),
        client_token: args.client_token.clone(),
        tls: args.tls.load()?,
        local_only: remote.is_none(),
        origins: args.allow_origin.clone(),
        control: remote.is_none() && args.client_token.is_none() || args.token.is_some(),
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

async fn run(args: &Serve, parts: &Parts, out: &Output) -> anyhow::Result<()> {
    let (options, stop) = (&parts.options, Stop::default());
    let models = Vec::from_iter(parts.models.iter().flat_map(|models| models.names()));
    let mut signals = Signals::listen()?;
    // Ports first: one that is taken is told before models are loaded.
    let http = bound("--http", args.http).await?;
    let grpc_listener = match has_grpc(args) {
        true => Some(bound("--grpc", args.grpc).await?),
        false => None,
    };
    let repository = Repository::new(parts.models.clone().map(|models| models as _));
    let loaded = tokio::select! {
        loaded = load(&repository, &models, out) => loaded,
        () = signals.stopped() => Err(anyhow::anyhow!("interrupted before the models were loaded")),
    };
    let announced =
        loaded.and_then(|()| announce(args, parts, (&http, grpc_listener.as_ref()), &repository, out));
    if announced.is_err() {
        repository.stop().await;
        return announced;
    }
    let versions = repository.snapshot().versions;
    let timeouts = versions
        .iter()
        .map(|version| Duration::from_millis(version.request_timeout_ms));
    let longest = timeouts
        .chain(options.upstream.as_ref().map(|upstream| upstream.timeout()))
        .max();
    let drain = Duration::from_secs(args.body_timeout) + longest.unwrap_or_default() + DRAIN_EXTRA;
    let start = |listener: TcpListener, face: Face| {
        let (options, stop) = (options.clone(), stop.clone());
        tokio::spawn(async move { listen(listener, face, &options, stop, drain).await })
    };
    let mut faces = vec![start(http, rest::face(&repository, options))];
    faces.extend(grpc_listener.map(|listener| start(listener, grpc::face(&repository, options, &stop))));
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

/// Reports that the server is ready.
fn announce(
    args: &Serve,
    parts: &Parts,
    (http, grpc): (&TcpListener, Option<&TcpListener>),
    repository: &Repository,
    out: &Output,
) -> anyhow::Result<()> {
    let address = |listener: &TcpListener| listener.local_addr().map(|address| address.to_string());
    let summary = |recording: &Arc<Recording>| recording.summary(repository, parts.upstream.is_some());
    let ready = Ready {
        event: "ready",
        http: address(http)?,
        grpc: grpc.map(address).transpose()?,
        tls: parts.options.tls.is_some(),
        models: described(&repository.snapshot()),
        upstream: parts.upstream.clone(),
        feedback: parts.recording.as_ref().map(summary).transpose()?,
    };
    for listed in repository.index() {
        let (_, servable) = repository.describe(&listed.name, Some(&listed.version))?;
        out.observe(&[(Fact::Batches, servable.is_by_record())]);
    }
    out.succeeded();
    if let Some(path) = &args.ready_file {
        std::fs::write(path, serde_json::to_string(&ready)? + "\n")
            .with_context(|| format!("{}: cannot write the file", path.display()))?;
    }
    out.event(&ready, || ready_text(&ready, repository))
}

/// Loads every model, or nothing.
async fn load(repository: &Repository, models: &[String], out: &Output) -> anyhow::Result<()> {
    for name in models {
        let spinner = out.spinner(&format!("loading {name}"));
        let loaded = repository.reload(name).await;
        spinner.finish_and_clear();
        loaded.map_err(|failure| anyhow::anyhow!("{failure}"))?;
    }
    super::fit::tell_loaded(repository, out);
    Ok(())
}

/// Loads what has changed of every model; one that fails is told and served on as it was.
async fn reload(repository: &Repository, models: &[String], out: &Output) {
    for name in models {
        match repository.reload(name).await {
            Ok(_) => {
                let versions = repository
                    .describe(name, None)
                    .map(|(versions, _)| versions.join(", "));
                out.note(&format!(
                    "{name}: reloaded; serving version {}",
                    versions.unwrap_or_default()
                ));
            }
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
            "isolation": version.replicas.first().map(|replica| replica.isolation),
            "batch_max": version.batch_max, "memory_bytes_max": version.memory_bytes_max,
            "device": version.device, "choice": version.replicas.first().and_then(|replica| replica.choice.as_ref()),
        })
    };
    snapshot.versions.iter().map(model).collect()
}

fn table(models: &[Value]) -> String {
    let row = |model: &Value| {
        let isolation = match text::list(model, "layers").len() {
            0 => "OFF: the model has your full user permissions".to_owned(),
            _ => text::string(model, "isolation"),
        };
        let memory = text::bytes(text::number(model, "memory_bytes_max"));
        vec![
            ("model", text::string(model, "name")),
            ("version", text::string(model, "version")),
            ("runtime", text::string(model, "platform")),
            ("runners", text::string(model, "replicas")),
            ("memory limit each", memory),
            ("isolation", isolation),
        ]
    };
    text::columns(models.iter().map(row))
}

fn ready_text(ready: &Ready, repository: &Repository) -> String {
    let has_models = !ready.models.is_empty();
    let mut paragraphs = Vec::from_iter(has_models.then(|| table(&ready.models)));
    let grpc = ready.grpc.clone().unwrap_or_else(|| "off".to_owned());
    let base = format!("{}://{}", if ready.tls { "https" } else { "http" }, ready.http);
    let leased = |model: &Value| repository.lease(&text::string(model, "name"), None).ok();
    let leases: Vec<Lease> = ready.models.iter().filter_map(leased).collect();
    let serves = |task| {
        leases
            .iter()
            .filter_map(|lease| lease.model().servable().pipeline.as_ref())
            .any(|pipeline| pipeline.serves(task))
    };
    let has_language = Task::V1.into_iter().any(serves)
        || ready.upstream.is_some()
        || leases.iter().any(|lease| lease.model().is_language_model());
    let mut places = Vec::from_iter(has_language.then(|| ("OpenAI", format!("{base}/v1"))));
    places.extend(
        ready
            .upstream
            .as_ref()
            .map(|upstream| ("upstream", upstream.text())),
    );
    if has_models {
        places.extend([("REST", format!("{base}/v2")), ("gRPC", grpc)]);
        places.extend(serves(Task::Inference).then(|| ("HF API", format!("{base}/models/NAME"))));
        places.extend(serves(Task::Rows).then(|| ("rows", format!("{base}/v2/models/NAME/invocations"))));
    }
    places.extend(
        ready
            .feedback
            .as_ref()
            .map(|_| ("feedback", format!("{base}/v1/feedback"))),
    );
    places.extend([
        ("metrics", format!("{base}/metrics")),
        ("page", format!("{base}/")),
    ]);
    paragraphs.push(text::fields(&places));
    paragraphs.extend(ready.feedback.as_ref().map(recording::Summary::text));
    let example = leases.first().map(Lease::model).map(|model| {
        let servable = model.servable();
        let writes =
            model.is_language_model() && servable.outputs.iter().all(|output| output.datatype == "BYTES");
        match writes {
            true => {
                let body =
                    json!({ "model": servable.name, "messages": [{ "role": "user", "content": "Hello" }] });
                format!("curl -H 'Content-Type: application/json' -d '{body}' {base}/v1/chat/completions")
            }
            false => curl(&base, servable),
        }
    });
    let example = example.unwrap_or_else(|| format!("curl {base}/v1/models"));
    paragraphs.push(format!("Try it:\n  {example}"));
    let reloading = if has_models {
        "; SIGHUP reloads changed packages"
    } else {
        ""
    };
    paragraphs.push(format!("Ctrl-C or SIGTERM stops the server{reloading}."));
    paragraphs.join("\n\n")
}
