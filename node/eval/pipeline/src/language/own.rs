//! Language models that this command runs itself, isolated as all models are. It serves them to itself on a port of this machine,
//! with a token that nobody else gets, and asks them as it asks those of any server.
//!
//! One is in memory at a time, and only if it has questions that no earlier run has an answer to.

use std::net::Ipv4Addr;
use std::path::Path;
use std::rc::Rc;
use std::time::Duration;

use anyhow::Context as _;
use fieldmark_package::Package;
use fieldmark_package::starter::is_text_generator;
use fieldmark_package::transformers::Installation;
use fieldmark_prediction::Signature;
use fieldmark_protocol::Runtime;
use fieldmark_protocol::manifest::MANIFEST_FILE;
use fieldmark_protocol::release::Release;
use fieldmark_providers::{Engine, Listed, Served, Server};
use fieldmark_results::CommandError;
use fieldmark_serving::{Repository, ServerOptions, Stop, rest, serve};
use fieldmark_supervisor::LlamaServer;
use tokio::net::TcpListener;
use tokio::task::JoinHandle;

use crate::host::{self, Context, is_path};
use crate::models::{Models as Packages, digest, is_model_file};

/// Whether a model's file, a folder or a release answers with free text, as far as that is told without fetching or running it.
pub(super) fn writes(host: &dyn host::Host, named: &str) -> bool {
    let of_package =
        |folder: &Path| Package::read(folder).is_ok_and(|package| Signature::of(package.manifest()).writes());
    let is_gguf = |path: &Path| path.extension().is_some_and(|ending| ending == "gguf");
    if let Ok(Some(folder)) = host.hub_package(named) {
        return of_package(&folder);
    }
    if !is_path(named) && !is_model_file(named) {
        return host.generates_text(named);
    }
    let path = Path::new(named);
    if path.join(MANIFEST_FILE).is_file() {
        return of_package(path);
    }
    let mut files = path.read_dir().into_iter().flatten().flatten();
    is_gguf(path) || files.any(|file| is_gguf(&file.path())) || is_text_generator(path)
}

/// A model of this command's own.
pub(super) struct Own {
    host: Rc<Host>,
    /// Its place among the host's packages.
    at: usize,
    /// What the server calls it.
    name: String,
}

impl Own {
    /// Finds these models, fetching what is missing, and starts the server without any of them.
    pub(super) fn find(context: &Context, named: &[String]) -> anyhow::Result<Vec<(Self, Served)>> {
        let spinner = context.spinner("reading the models");
        let packages = Packages::find(context, named, &spinner)?.on_gpus();
        let python = context.runners(&spinner)?.python;
        spinner.finish_and_clear();
        let mut described = named.iter().zip(packages.signatures());
        if let Some((named, _)) = described.find(|(_, signature)| !signature.writes()) {
            let message = format!(
                "'{named}' does not generate text, so it cannot be prompted; remove it from the list"
            );
            return Err(CommandError::usage(message).into());
        }
        let (host, server) = Host::start(packages)?;
        let host = Rc::new(host);
        let own = |(at, release): (usize, &Release)| {
            let (host, name, mut server) = (Rc::clone(&host), release.name.clone(), server.clone());
            (server.engine, server.version) = match release.runtime {
                Runtime::Gguf => (Engine::Own, LlamaServer::find()?.version()),
                _ => (
                    Engine::OwnTransformers,
                    Some(Installation::find(&python)?.version().to_owned()),
                ),
            };
            let model = listed(release);
            Ok((Self { host, at, name }, Served { server, model }))
        };
        host.packages.releases().enumerate().map(own).collect()
    }

    /// Starts it, unless it runs.
    pub(super) fn load(&self, out: &dyn host::Host) -> anyhow::Result<()> {
        let host = &self.host;
        if host.repository.describe(&self.name, None).is_ok() {
            return Ok(());
        }
        let spinner = out.spinner(&format!("loading {}", self.name));
        let loaded = host.runtime.block_on(Box::pin(async {
            let servable = host.packages.servable(self.at).await?;
            Ok(host.repository.load(servable).await?)
        }));
        spinner.finish_and_clear();
        for version in host.repository.snapshot().versions {
            out.placed(
                &version.name,
                version
                    .replicas
                    .into_iter()
                    .map(|replica| replica.choice)
                    .collect(),
            );
        }
        loaded
    }

    /// Frees its memory for the next one.
    pub(super) fn unload(&self) {
        // That it was never loaded is as good.
        let _ = self
            .host
            .runtime
            .block_on(self.host.repository.unload(&self.name));
    }
}

/// What is known of a release; answers are kept under the hashes of its files.
fn listed(release: &Release) -> Listed {
    Listed {
        name: format!("{}@{}", release.name, release.version),
        digest: Some(digest(release)),
        ..Listed::default()
    }
}

/// The server, and what it may load. Its models end with it.
struct Host {
    packages: Packages,
    repository: Repository,
    stop: Stop,
    serving: JoinHandle<()>,
    runtime: tokio::runtime::Runtime,
}

impl Host {
    fn start(packages: Packages) -> anyhow::Result<(Self, Server)> {
        let runtime = tokio::runtime::Runtime::new().context("cannot start threads")?;
        let listener = runtime.block_on(TcpListener::bind((Ipv4Addr::LOCALHOST, 0)));
        let listener = listener.context("cannot listen on a local port")?;
        let address = listener.local_addr()?;
        let mut secret = [0; 32];
        getrandom::fill(&mut secret).context("cannot get random bytes from the operating system")?;
        let token = Some(hex::encode(secret));
        let options = ServerOptions {
            token: token.clone(),
            ..ServerOptions::default()
        };
        let (repository, stop) = (Repository::new(None), Stop::default());
        let (face, told) = (rest::face(&repository, &options), stop.clone());
        let serving =
            runtime.spawn(async move { serve(listener, face, &options, told, Duration::ZERO).await });
        let host = Self {
            packages,
            repository,
            stop,
            serving,
            runtime,
        };
        // Whose port it is needs no look.
        let server = Server::at(&address.to_string(), token, &[address.ip().to_string()])?;
        Ok((host, server))
    }
}

impl Drop for Host {
    fn drop(&mut self) {
        // Connections end first, so that no answer is waited for.
        self.stop.stop();
        let _ = self.runtime.block_on(&mut self.serving);
        self.runtime.block_on(self.repository.stop());
    }
}
