//! What a server allows, and whom. Whoever reaches the port is hostile, loopback or not: other users, pages in a browser. What
//! is bounded beside these options is listed in `docs/reference/serving.md`.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::Semaphore;

use crate::memory::{BodyMemory, Memory};
use crate::{Failure, FeedbackStore, Page, Repository, Tls, Upstream};

/// Uploads of labels or predictions that are stored at once. Each occupies a thread, of which inference needs some too.
const LABELLING_MAX: usize = 16;
/// Images and recordings that are decoded at once. Their memory can be counted only afterwards.
const DECODING_MAX: usize = 2;

/// What a server allows, and whom.
#[derive(Debug, Clone)]
pub struct ServerOptions {
    /// Token that every request must bring (`Authorization: Bearer`), but for whether the server is live and
    /// ready. Default: none is needed.
    pub token: Option<String>,
    /// A second token, which can neither load and unload models nor see the owner's page. Default: none.
    pub client_token: Option<String>,
    /// The certificate of the listeners. Default: no TLS.
    pub tls: Option<Arc<Tls>>,
    /// Whether `Host` must name this machine, which keeps web pages out whose name was rebound to it; with a token, any is
    /// taken. Default: yes; for servers that other machines reach, no.
    pub local_only: bool,
    /// Origins of web pages that may ask language models from a browser, such as `https://chat.example.org`. Default: none.
    pub origins: Vec<String>,
    /// Whether models may be loaded and unloaded by request. Default: yes.
    pub control: bool,
    /// What is shown under `/` where models may be loaded by request, which is where only the owner asks. Default:
    /// nothing.
    pub page: Option<Page>,
    /// Longest request. Default: 64 MiB.
    pub body_bytes_max: usize,
    /// Memory for the bodies of all requests at once. Default: 1 GiB; at most 16 TiB.
    pub bodies_bytes_max: usize,
    /// That memory, which all faces with clones of these options share.
    pub bodies: BodyMemory,
    /// Longest time for a request's body to arrive, and for an answer to be read on. Default: 60 s.
    pub body_timeout: Duration,
    /// Connections at a time. The next one replaces a stalled upload or the longest idle connection, and waits if there is neither.
    /// Default: 1,024.
    pub connections_max: usize,
    /// Longest time for a request's head to arrive, from its first byte or from the start of a new connection. Default: 60 s.
    pub head_timeout: Duration,
    /// Longest wait for the next request over HTTP/1.1; at least `head_timeout`. A load balancer returns 502 if the server closes a
    /// connection that it is about to reuse, and Google Cloud's keeps them for 600 s. Default: 620 s.
    pub idle_timeout: Duration,
    /// Where labels go. With it, every request has an id and is passed to its model's recorder. Default: nothing is recorded.
    pub feedback: Option<Arc<dyn FeedbackStore>>,
    /// The server for OpenAI requests to models that are not loaded here. Default: none.
    pub upstream: Option<Arc<Upstream>>,
}

impl Default for ServerOptions {
    fn default() -> Self {
        Self {
            token: None,
            client_token: None,
            tls: None,
            local_only: true,
            origins: Vec::new(),
            control: true,
            page: None,
            body_bytes_max: 64 << 20,
            bodies_bytes_max: 1 << 30,
            bodies: BodyMemory::default(),
            body_timeout: Duration::from_secs(60),
            connections_max: 1024,
            head_timeout: Duration::from_secs(60),
            idle_timeout: Duration::from_secs(620),
            feedback: None,
            upstream: None,
        }
    }
}

/// What every handler works with.
#[derive(Debug, Clone)]
pub(crate) struct Shared {
    pub(crate) repository: Repository,
    pub(crate) options: Arc<ServerOptions>,
    pub(crate) memory: Memory,
    pub(crate) decoding: Arc<Semaphore>,
    pub(crate) labelling: Arc<Semaphore>,
}

impl Shared {
    pub(crate) fn new(repository: Repository, options: ServerOptions) -> Self {
        Self {
            repository,
            memory: options.bodies.with_limit(options.bodies_bytes_max),
            decoding: Arc::new(Semaphore::new(DECODING_MAX)),
            labelling: Arc::new(Semaphore::new(LABELLING_MAX)),
            options: Arc::new(options),
        }
    }

    /// Whether models may be loaded and unloaded.
    ///
    /// # Errors
    /// [`Failure`] of kind forbidden.
    pub(crate) fn controlled(&self) -> Result<(), Failure> {
        if self.options.control {
            return Ok(());
        }
        let message = "only the server's owner can load and unload models; start the server with a token to do so remotely";
        Err(Failure::new(crate::Kind::Forbidden, message))
    }
}
