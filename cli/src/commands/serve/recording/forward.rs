//! `serve --feedback-to`: uploads the spool to a node on another machine.
//!
//! A file is removed only after the node has acknowledged all of it, and storing is idempotent, so kills lose and double nothing.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::mpsc::{self, Receiver, RecvTimeoutError, Sender};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};
use std::{fmt, io};

use fieldmark_http::client;
use fieldmark_node::services::webhook::Authorities;
use fieldmark_results::traffic::FeedbackOutcome;
use fieldmark_serving::{Failure as Refused, ForwardingCounts, Kind};
use fieldmark_spool::{Content, Spool};
use serde::de::DeserializeOwned;
use serde_json::Value;
use ureq::Agent;
use ureq::http::Uri;

use crate::text;

/// How often the spool is read. The pause doubles after each failure, up to the second value.
const PAUSE: Duration = Duration::from_millis(500);
const PAUSE_MAX: Duration = Duration::from_secs(8);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
const UPLOAD_TIMEOUT: Duration = Duration::from_secs(120);
/// How long a server that stops waits for its last uploads.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(10);
/// How often a lasting failure is logged, and a refused file is offered again.
const REPEAT_EVERY: Duration = Duration::from_secs(300);
/// The most characters of the node's message that are repeated.
const MESSAGE_CHARS_MAX: usize = 1_000;

/// Forwards a spool in the background until it is dropped.
pub(super) struct Forwarder {
    link: Arc<Link>,
    /// Asks for an immediate attempt, and receives whether it emptied the spool.
    drains: Sender<Sender<bool>>,
}

/// A client for the node's listener.
struct Link {
    url: String,
    authorization: String,
    agent: Agent,
    counts: Mutex<ForwardingCounts>,
}

/// The state of the thread.
struct Uploader {
    link: Arc<Link>,
    spool: Spool,
    /// Files that the node refused, and when. They stay in the spool, which bounds their number.
    refused: BTreeMap<PathBuf, Instant>,
}

impl Forwarder {
    /// Starts the thread. The node need not be reachable.
    pub(super) fn start(
        directory: &Path,
        url: &Uri,
        bearer: &str,
        ca: Option<&Path>,
    ) -> anyhow::Result<Self> {
        let authorities = ca.map(Authorities::with_file).transpose()?.unwrap_or_default();
        let config = client::config()
            .tls_config(authorities.tls())
            // On an idle connection, a partition would only show at the end of the upload's timeout.
            .max_idle_connections(0)
            .timeout_connect(Some(CONNECT_TIMEOUT))
            .timeout_global(Some(UPLOAD_TIMEOUT));
        let link = Arc::new(Link {
            url: url.to_string().trim_end_matches('/').to_owned(),
            authorization: format!("Bearer {bearer}"),
            agent: config.build().new_agent(),
            counts: Mutex::default(),
        });
        let uploader = Uploader {
            link: Arc::clone(&link),
            spool: Spool::new(directory),
            refused: BTreeMap::new(),
        };
        let (drains, asked) = mpsc::channel();
        std::thread::Builder::new()
            .name("forward".into())
            .spawn(move || uploader.run(&asked))?;
        Ok(Self { link, drains })
    }

    pub(super) fn url(&self) -> &str {
        &self.link.url
    }

    pub(super) fn counts(&self) -> ForwardingCounts {
        *self.link.counts()
    }

    /// Passes logged predictions on. They are not spooled: only the node knows their model, and they name persons in plain text.
    pub(super) fn log<T: DeserializeOwned>(&self, body: &[u8]) -> Result<T, Refused> {
        let counts = self.counts();
        // Waiting for a node that is down would hold up the labels, which need only the disk.
        if !counts.is_up && counts.failures > 0 {
            return Err(unavailable(
                "the node is unavailable; send the predictions again later",
            ));
        }
        self.link.post("predictions", body)
    }

    /// Uploads what is left, and returns whether that succeeded in time.
    pub(super) fn drain(&self) -> bool {
        let (done, outcome) = mpsc::channel();
        self.drains.send(done).is_ok() && outcome.recv_timeout(DRAIN_TIMEOUT) == Ok(true)
    }
}

impl fmt::Debug for Forwarder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Forwarder({})", self.url())
    }
}

impl Link {
    fn counts(&self) -> MutexGuard<'_, ForwardingCounts> {
        self.counts.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Fails with [`Kind::Unavailable`], unless the body is at fault.
    fn post<T: DeserializeOwned>(&self, route: &str, body: &[u8]) -> Result<T, Refused> {
        let outcome = self.exchange(route, body);
        let mut counts = self.counts();
        counts.is_up = !matches!(&outcome, Err(failure) if failure.kind == Kind::Unavailable);
        counts.failures += u64::from(!counts.is_up);
        outcome
    }

    fn exchange<T: DeserializeOwned>(&self, route: &str, body: &[u8]) -> Result<T, Refused> {
        let request = (self.agent.post(format!("{}/v1/{route}", self.url)))
            .header("Authorization", &self.authorization)
            // A refusal then arrives before the body is sent, instead of as a broken pipe.
            .header("Expect", "100-continue");
        let mut response = request.send(body).map_err(unreachable)?;
        let (status, json) = (
            response.status(),
            response.body_mut().read_to_vec().map_err(unreachable)?,
        );
        if status == 200
            && let Ok(outcome) = serde_json::from_slice(&json)
        {
            return Ok(outcome);
        }
        let json: Value = serde_json::from_slice(&json).unwrap_or_default();
        let message = json.pointer("/error/message").and_then(Value::as_str);
        let message = message.map(|message| {
            text::plain(message)
                .chars()
                .take(MESSAGE_CHARS_MAX)
                .collect::<String>()
        });
        Err(match (status.as_u16(), message) {
            (400, Some(message)) => Refused::invalid(message),
            (413, Some(message)) => Refused::new(Kind::TooLarge, message),
            (_, Some(message)) => unavailable(format!("the node returned {status}: {message}")),
            (_, None) => unavailable(format!(
                "the response ({status}) is not from a node's feedback listener; check --feedback-to"
            )),
        })
    }

    fn upload(&self, mut content: Content) -> Result<(), Refused> {
        content.sanitize_probabilities();
        for batch in content.batches() {
            let labels: FeedbackOutcome = self.post("spool", &batch.encode())?;
            self.counts().forwarded += (batch.recorded.samples.len() + batch.feedback.len()) as u64;
            if let Some((id, reason)) = labels.rejected_ids.first_key_value() {
                tracing::warn!(
                    count = labels.rejected,
                    id,
                    reason,
                    "the node rejected labels or ratings"
                );
            }
        }
        Ok(())
    }
}

impl Uploader {
    fn run(mut self, drains: &Receiver<Sender<bool>>) {
        let (mut pause, mut warned) = (Duration::ZERO, None::<(Instant, String)>);
        loop {
            let drain = match drains.recv_timeout(pause) {
                Err(RecvTimeoutError::Disconnected) => return,
                drain => drain.ok(),
            };
            let (outcome, url) = (self.forward(), &self.link.url);
            pause = if outcome.is_ok() {
                PAUSE
            } else {
                (2 * pause).clamp(PAUSE, PAUSE_MAX)
            };
            let is_empty = outcome.is_ok() && self.refused.is_empty();
            match outcome.map_err(|failure| failure.message) {
                Ok(()) if warned.take().is_some() => tracing::warn!(url, "forwarding has resumed"),
                Err(error)
                    if warned
                        .as_ref()
                        .is_none_or(|(at, last)| *last != error || at.elapsed() > REPEAT_EVERY) =>
                {
                    tracing::warn!(
                        url,
                        error,
                        "cannot forward to the node; requests and labels wait in the spool"
                    );
                    warned = Some((Instant::now(), error));
                }
                _ => {}
            }
            if let Some(done) = drain {
                let _ = done.send(is_empty);
            }
        }
    }

    fn forward(&mut self) -> Result<(), Refused> {
        let link = &self.link;
        // An empty batch tests the address, the certificate and the token. Claiming at every attempt would fragment the spool.
        if !link.counts().is_up {
            link.upload(Content::default())?;
        }
        let unreadable = |error: io::Error| {
            link.counts().failures += 1;
            unavailable(format!("cannot read the spool: {error}"))
        };
        for file in self.spool.claim().map_err(unreadable)? {
            if self
                .refused
                .get(file.path())
                .is_some_and(|at| at.elapsed() < REPEAT_EVERY)
            {
                continue;
            }
            match link.upload(file.read().map_err(unreadable)?) {
                Ok(()) => file.remove().map_err(unreadable)?,
                Err(failure) if failure.kind == Kind::Unavailable => return Err(failure),
                Err(error) => {
                    let path = file.path();
                    tracing::warn!(file = %path.display(), %error, "the node refused a spool file; it is kept and offered again later");
                    self.refused.insert(path.to_owned(), Instant::now());
                    link.counts().failures += 1;
                }
            }
        }
        self.refused.retain(|path, _| path.exists());
        link.counts().refused_files = self.refused.len() as u64;
        Ok(())
    }
}

fn unavailable(message: impl Into<String>) -> Refused {
    Refused::unavailable(message, PAUSE_MAX)
}

fn unreachable(error: ureq::Error) -> Refused {
    let advice = match error.to_string().contains("certificate") {
        true => {
            "; it must be a server certificate for the URL's host, signed by a system CA or one in --feedback-ca"
        }
        false => "",
    };
    unavailable(format!("cannot reach the node: {error}{advice}"))
}
