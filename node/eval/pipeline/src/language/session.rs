//! Requests to language models, with progress.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use fieldmark_prompts::Question;
use fieldmark_providers::{Responses, Session, SessionError, Watcher};
use fieldmark_results::CommandError;
use indicatif::ProgressBar;

use super::models::Asked;
use crate::evaluate::{RESPONSES, Request};
use crate::host::Host;

/// How often progress is reported if no bar is drawn.
const LINES: Duration = Duration::from_secs(60);

/// The requests of one command.
pub(super) struct Asking<'h> {
    host: &'h dyn Host,
    session: Session,
    interrupted: Arc<AtomicBool>,
}

impl<'h> Asking<'h> {
    pub(super) fn new(host: &'h dyn Host, request: &Request) -> anyhow::Result<Self> {
        let (interrupted, cache) = (host.interrupted()?, host.cache()?.join(RESPONSES));
        Ok(Self {
            session: Session::new(
                cache,
                request.ignores_cache,
                request.prompting.concurrency,
                Arc::clone(&interrupted),
            ),
            interrupted,
            host,
        })
    }

    /// Whether the user wants to stop.
    pub(super) fn is_over(&self) -> bool {
        self.interrupted.load(Ordering::Relaxed)
    }

    /// A response to each question. A model that this command runs is loaded if necessary, and stays loaded.
    pub(super) fn responses(
        &self,
        model: &Asked,
        questions: &[Question],
        brief_tokens: u32,
    ) -> anyhow::Result<Responses> {
        let mut progress = Progress {
            host: self.host,
            model,
            bar: ProgressBar::hidden(),
            reported: Instant::now(),
            failed: None,
        };
        let responses =
            self.session
                .responses(&model.name, &model.served, questions, brief_tokens, &mut progress);
        progress.bar.finish_and_clear();
        responses.map_err(|error| match (progress.failed, error) {
            (Some(error), _) => error,
            (_, error @ SessionError::Interrupted(_)) => {
                CommandError::new("interrupted", error.to_string()).into()
            }
            (_, error) => CommandError::new("server", error.to_string()).into(),
        })
    }

    /// Frees the memory of a model that this command runs.
    pub(super) fn unload(&self, model: &Asked) {
        // Unloading waits for responses under way, which a user who interrupts does not want.
        if let Some(own) = model.own.as_ref().filter(|_| !self.is_over()) {
            own.unload();
        }
    }

    /// Removes what was cached only to resume this command.
    pub(super) fn complete(&self) {
        self.session.complete();
    }
}

/// A bar on a terminal, and otherwise an occasional line.
struct Progress<'a> {
    host: &'a dyn Host,
    model: &'a Asked,
    bar: ProgressBar,
    reported: Instant,
    /// Why the model could not be loaded.
    failed: Option<anyhow::Error>,
}

impl Watcher for Progress<'_> {
    fn begin(&mut self, requests: usize) -> Result<(), String> {
        self.bar.finish_and_clear();
        if let Some(Err(error)) = self.model.own.as_ref().map(|own| own.load(self.host)) {
            return Err(self.failed.insert(error).to_string());
        }
        self.bar = self.host.records_bar(&format!("querying {}", self.model.name));
        self.bar.set_length(requests as u64);
        Ok(())
    }

    fn warn(&mut self, message: &str) {
        self.bar.suspend(|| self.host.note(message));
    }

    fn advance(&mut self) {
        self.bar.inc(1);
        if self.bar.is_hidden() && self.reported.elapsed() >= LINES {
            self.reported = Instant::now();
            let (done, all) = (self.bar.position(), self.bar.length().unwrap_or_default());
            self.host.note(&format!(
                "{}: {done} of {all} requests completed",
                self.model.name
            ));
        }
    }
}
