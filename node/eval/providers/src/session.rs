//! All requests of one command: cached responses first, then rounds of requests until every response is complete or has had all the room
//! there is.

use std::collections::btree_map::{self, BTreeMap};
use std::collections::{BTreeSet, HashMap};
use std::io;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::UNIX_EPOCH;

use blake3::Hash;
use fieldmark_prompts::{Question, Reply};
use serde_json::json;

use crate::kept::{self, Entry, Kept};
use crate::limits::{self, LONG_TOKENS, Limits, UNLIMITED};
use crate::listing::Served;
use crate::responses::Responses;
use crate::work::{Effort, Unanswered, ask_all};

/// The requests of one command, to any number of models. Equal questions to a model are sent once.
#[derive(Debug)]
pub struct Session {
    cache: PathBuf,
    ignores_cache: bool,
    concurrency: Option<usize>,
    stop: Arc<AtomicBool>,
    /// By [`cache_identity`].
    models: Mutex<BTreeMap<String, Model>>,
}

/// Follows the progress of [`Session::responses`].
pub trait Watcher {
    /// Called before each round of requests; `requests` is never 0.
    ///
    /// # Errors
    /// The model cannot be made ready. The message becomes [`SessionError::Failed`].
    fn begin(&mut self, requests: usize) -> Result<(), String>;

    /// One request of the round has ended.
    fn advance(&mut self);

    /// A warning to show at once: the run may take much longer than expected. At most one per model and session.
    fn warn(&mut self, _message: &str) {}
}

/// Why there are no responses. The message states how many are cached and how to resume.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum SessionError {
    /// The stop flag was set.
    #[error("{0}")]
    Interrupted(String),
    /// The servers, the cache or the watcher failed.
    #[error("{0}")]
    Failed(String),
}

/// What a session knows about one model.
#[derive(Debug)]
struct Model {
    kept: Kept,
    /// Whether the model reasons; `None` before its first request.
    reasons: Option<bool>,
    has_warned: bool,
}

impl Session {
    /// `cache` is the directory of the response cache; with `ignores_cache`, responses of earlier commands are not used. `concurrency` is
    /// the number of concurrent requests per server (`None`: as many as keep it busy). Setting `stop` interrupts the session.
    #[must_use]
    pub fn new(
        cache: PathBuf,
        ignores_cache: bool,
        concurrency: Option<usize>,
        stop: Arc<AtomicBool>,
    ) -> Self {
        Self {
            cache,
            ignores_cache,
            concurrency,
            stop,
            models: Mutex::default(),
        }
    }

    /// The responses of the model `name` on the servers `served`. Calls from several threads run one after another.
    ///
    /// `brief_tokens` is what a complete response without reasoning is expected to need. A truncated response is requested again with more
    /// room, up to the question's own `max_tokens` and the server's context.
    ///
    /// # Errors
    /// [`SessionError`]. A request that fails while others succeed is an `Err` in [`Responses::replies`] instead.
    pub fn responses(
        &self,
        name: &str,
        served: &[Served],
        questions: &[Question],
        brief_tokens: u32,
        watcher: &mut dyn Watcher,
    ) -> Result<Responses, SessionError> {
        let first = served
            .first()
            .ok_or_else(|| SessionError::Failed(format!("no server has '{name}'")))?;
        let (jobs, order) = distinct(questions);
        let mut models = self.models.lock().unwrap_or_else(PoisonError::into_inner);
        let model = match models.entry(cache_identity(served)) {
            btree_map::Entry::Occupied(model) => model.into_mut(),
            btree_map::Entry::Vacant(place) => {
                let kept = self.open(first, place.key(), &jobs).map_err(|error| {
                    SessionError::Failed(format!(
                        "{}: cannot open the response cache: {error}",
                        self.cache.display()
                    ))
                })?;
                place.insert(Model {
                    kept,
                    reasons: None,
                    has_warned: false,
                })
            }
        };
        let mut run = Run {
            session: self,
            name,
            served,
            model,
            jobs,
            order,
            brief_tokens,
            cache_error: None,
        };
        loop {
            let mut pending = run.pending();
            if pending.is_empty() {
                return Ok(run.finish(first));
            }
            if run.model.reasons.is_none() {
                // The first response shows whether the model reasons and which parameters it refuses, which is part of the cache key.
                pending.truncate(1);
            }
            run.round(&pending, watcher)?;
        }
    }

    /// The whole command succeeded: removes the responses that were kept only for resuming it.
    pub fn complete(&self) {
        let mut models = self.models.lock().unwrap_or_else(PoisonError::into_inner);
        models.values_mut().for_each(|model| model.kept.complete());
    }

    /// Without a digest, the model's first questions identify the run that can be resumed.
    fn open(&self, served: &Served, identity: &str, jobs: &[Job<'_>]) -> io::Result<Kept> {
        if served.model.digest.is_some() {
            return Kept::permanent(&self.cache, identity, !self.ignores_cache);
        }
        let mut questions = blake3::Hasher::new();
        for job in jobs {
            questions.update(job.key.as_bytes());
        }
        let run = format!("{identity} {}", questions.finalize());
        Kept::resumable(&self.cache, &run, !self.ignores_cache)
    }
}

/// What the responses of a model are cached under: without a digest, also where it runs and which files it was loaded from.
fn cache_identity(served: &[Served]) -> String {
    let of_server = |served: &Served| match &served.model {
        model if model.digest.is_some() => served.identity(),
        model => json!([
            served.identity(),
            served.server.url(),
            model.source,
            model.modified
        ])
        .to_string(),
    };
    served
        .iter()
        .map(of_server)
        .collect::<BTreeSet<_>>()
        .into_iter()
        .collect()
}

/// A distinct question.
struct Job<'a> {
    question: &'a Question,
    key: Hash,
    /// Why its last request failed.
    failure: Option<String>,
}

/// The distinct questions, and the index among them of each question.
fn distinct(questions: &[Question]) -> (Vec<Job<'_>>, Vec<usize>) {
    let (mut jobs, mut order, mut seen) = (Vec::new(), Vec::new(), HashMap::new());
    for question in questions {
        let key = kept::key(question);
        order.push(
            *seen
                .entry((key, question.parameters.max_tokens))
                .or_insert_with(|| {
                    jobs.push(Job {
                        question,
                        key,
                        failure: None,
                    });
                    jobs.len() - 1
                }),
        );
    }
    (jobs, order)
}

/// One call of [`Session::responses`].
struct Run<'a> {
    session: &'a Session,
    name: &'a str,
    served: &'a [Served],
    model: &'a mut Model,
    jobs: Vec<Job<'a>>,
    order: Vec<usize>,
    brief_tokens: u32,
    cache_error: Option<String>,
}

impl Run<'_> {
    fn omitted(&self, question: &Question) -> Vec<String> {
        let names: BTreeSet<&str> = self
            .served
            .iter()
            .flat_map(|served| served.omitted(question))
            .collect();
        names.into_iter().map(str::to_owned).collect()
    }

    fn best(&self, job: &Job<'_>) -> Option<&Entry> {
        limits::best(
            job.question,
            &self.omitted(job.question),
            self.model.kept.entries(&job.key),
        )
    }

    /// The jobs that need a request, each with its token limit.
    fn pending(&self) -> Vec<(usize, u32)> {
        let limits = Limits {
            brief: self.brief_tokens,
            context: self.served.iter().filter_map(|served| served.model.context).min(),
            reasons: self.model.reasons == Some(true),
        };
        let next = |job: &Job<'_>| limits.next(job.question, &self.omitted(job.question), self.best(job));
        let open = self
            .jobs
            .iter()
            .enumerate()
            .filter(|(_, job)| job.failure.is_none());
        open.filter_map(|(at, job)| Some((at, next(job)?))).collect()
    }

    fn round(&mut self, pending: &[(usize, u32)], watcher: &mut dyn Watcher) -> Result<(), SessionError> {
        self.check_stop()?;
        let begun = watcher.begin(pending.len());
        self.check_stop()?;
        begun.map_err(SessionError::Failed)?;
        let request = |(at, limit): &(usize, u32)| {
            let mut question = self.jobs.get(*at)?.question.clone();
            question.parameters.max_tokens = Some(*limit).filter(|limit| *limit != UNLIMITED);
            Some(question)
        };
        let requests: Arc<[Question]> = pending.iter().filter_map(request).collect();
        let (session, served) = (self.session, self.served);
        let effort = Effort {
            at_once: session.concurrency,
            has_answered: self.jobs.iter().any(|job| self.best(job).is_some()),
            ..Effort::default()
        };
        let ended = ask_all(served, requests, &effort, &session.stop, |number, result| {
            watcher.advance();
            if let Some((at, limit)) = pending.get(number) {
                self.receive(*at, *limit, result, watcher);
            }
        });
        self.check_stop()?;
        ended.map_err(|stopped| SessionError::Failed(format!("{stopped}; {}", self.progress())))
    }

    fn receive(
        &mut self,
        at: usize,
        limit: u32,
        result: Result<Reply, Unanswered>,
        watcher: &mut dyn Watcher,
    ) {
        let reasons = || result.as_ref().is_ok_and(limits::shows_reasoning);
        self.model.reasons.get_or_insert_with(reasons);
        let Some(job) = self.jobs.get_mut(at) else {
            return;
        };
        let (question, key) = (job.question, job.key);
        let mut reply = match result {
            Ok(reply) => reply,
            Err(error) => {
                job.failure = Some(error.to_string());
                return;
            }
        };
        let omitted = self.omitted(question);
        reply.arrived = UNIX_EPOCH.elapsed().map_or(0.0, |since| since.as_secs_f64());
        limits::settle(&mut reply, question, limit, &omitted);
        if reply.is_cut && limit >= LONG_TOKENS && !std::mem::replace(&mut self.model.has_warned, true) {
            watcher.warn(&self.warning(question, &reply, limit));
        }
        if let Err(error) = self.model.kept.keep(
            key,
            Entry {
                limit,
                omitted,
                reply,
                is_new: true,
            },
        ) {
            self.cache_error = Some(error.to_string());
        }
    }

    fn warning(&self, question: &Question, reply: &Reply, limit: u32) -> String {
        let open = self
            .jobs
            .iter()
            .filter(|job| self.best(job).is_none_or(|best| best.reply.is_cut));
        let most = question.parameters.max_tokens;
        format!(
            "a response from {} did not end within {} tokens ({:.0} s). Truncated responses are not scored, so up to {} responses may \
             each run to {}. If the model gives its answer first and then continues, press Ctrl-C and set stop = [\"\\n\"] under \
             [parameters] in a task file (--save-task writes one); to limit the cost, lower max_tokens there",
            self.name,
            reply.tokens_out.unwrap_or(limit.into()),
            reply.seconds,
            open.count(),
            most.map_or_else(
                || "the end of the context".to_owned(),
                |most| format!("{most} tokens")
            ),
        )
    }

    fn check_stop(&self) -> Result<(), SessionError> {
        match self.session.stop.load(Ordering::Relaxed) {
            true => Err(SessionError::Interrupted(format!("stopped: {}", self.progress()))),
            false => Ok(()),
        }
    }

    /// How many responses are cached, and how to resume.
    fn progress(&self) -> String {
        if let Some(error) = &self.cache_error {
            return format!("cannot write to the response cache: {error}");
        }
        let jobs = self.order.iter().filter_map(|at| self.jobs.get(*at));
        let cached = jobs.filter(|job| self.best(job).is_some()).count();
        let flag = if self.session.ignores_cache {
            " without --no-cache"
        } else {
            ""
        };
        format!(
            "{cached} of {} responses from {} are cached; rerun the same command{flag} to resume",
            self.order.len(),
            self.name
        )
    }

    fn finish(&self, first: &Served) -> Responses {
        let mut responses = Responses::new(first, self.served, self.cache_error.clone());
        for job in self.order.iter().filter_map(|at| self.jobs.get(*at)) {
            responses.push(job.question, self.best(job), job.failure.as_deref());
        }
        let distinct = self.jobs.iter().filter_map(|job| self.best(job));
        responses.measure(distinct.map(|entry| &entry.reply));
        responses
    }
}
