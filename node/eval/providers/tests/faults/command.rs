//! Commands that share a response cache, and mock models that respect token limits.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use fieldmark_prompts::Question;
use fieldmark_providers::{Responses, Served, Server, Session, SessionError, Watcher, that_have};
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::server::{Answer, Faulty, full};

pub(crate) const BRIEF: u32 = 40;
/// The length of a response that never ends.
pub(crate) const ENDLESS: u64 = u64::MAX;
pub(crate) const DIGEST: (&str, &str) = ("/v1/models", r#"{"data":[{"id":"smol","digest":"abc"}]}"#);

/// A cache directory.
pub(crate) struct Home(pub(crate) TempDir);

/// Records what a session reports, and interrupts it after `stop_after` requests.
#[derive(Default)]
pub(crate) struct Log {
    pub(crate) rounds: Vec<usize>,
    pub(crate) ended: usize,
    /// With the number of requests that had ended.
    pub(crate) warnings: Vec<(usize, String)>,
    pub(crate) stop_after: Option<usize>,
    pub(crate) stop: Arc<AtomicBool>,
}

impl Watcher for Log {
    fn begin(&mut self, requests: usize) -> Result<(), String> {
        self.rounds.push(requests);
        Ok(())
    }

    fn advance(&mut self) {
        self.ended += 1;
        self.stop
            .fetch_or(Some(self.ended) == self.stop_after, Ordering::Relaxed);
    }

    fn warn(&mut self, message: &str) {
        self.warnings.push((self.ended, message.to_owned()));
    }
}

impl Home {
    pub(crate) fn new() -> Self {
        Self(tempfile::tempdir().unwrap())
    }

    pub(crate) fn session(&self, ignores_cache: bool, log: &Log) -> Session {
        Session::new(
            self.0.path().to_owned(),
            ignores_cache,
            Some(1),
            Arc::clone(&log.stop),
        )
    }

    /// A command that completes unless its requests fail or `log` interrupts it.
    pub(crate) fn watched(
        &self,
        served: &[Served],
        questions: &[Question],
        log: &mut Log,
    ) -> Result<Responses, SessionError> {
        let session = self.session(false, log);
        let responses = session.responses("smol", served, questions, BRIEF, log)?;
        session.complete();
        Ok(responses)
    }

    pub(crate) fn run(&self, server: &Faulty, questions: &[Question]) -> Responses {
        self.watched(&model(server, "smol"), questions, &mut Log::default())
            .unwrap()
    }
}

pub(crate) fn model(server: &Faulty, name: &str) -> Vec<Served> {
    let server = Server::at(&server.url(), None, &[]).unwrap();
    that_have(name, &[server]).unwrap().served
}

/// Questions with a token limit.
pub(crate) fn limited(count: usize, max_tokens: u32) -> Vec<Question> {
    let mut questions = crate::questions(count);
    for question in &mut questions {
        question.parameters.max_tokens = Some(max_tokens);
    }
    questions
}

/// A response of `length` tokens to a prompt of 100, of which `room` are generated. It starts with "billing" and ends with "refund".
pub(crate) fn generated(request: &Value, length: u64, room: u64) -> Answer {
    let room = room.min(request["max_tokens"].as_u64().unwrap_or(ENDLESS));
    let (reason, text) = match length > room {
        true => ("length", "billing\nBut wait"),
        false => ("stop", "billing\nBut wait.</think>refund"),
    };
    let choice = json!({ "finish_reason": reason, "message": { "content": text } });
    let usage = json!({ "prompt_tokens": 100, "completion_tokens": length.min(room) });
    full(200, &json!({ "choices": [choice], "usage": usage }))
}

/// The value of a field in each request, by its JSON pointer.
pub(crate) fn sent(server: &Faulty, pointer: &str) -> Value {
    let field = |request: &Value| request.pointer(pointer).cloned().unwrap_or_default();
    server.asked().iter().map(field).collect()
}

pub(crate) fn truncated(responses: &Responses) -> usize {
    responses
        .replies
        .iter()
        .filter(|reply| reply.as_ref().unwrap().is_cut)
        .count()
}

#[track_caller]
pub(crate) fn assert_note(responses: &Responses, words: &str) {
    let notes = responses.notes("smol");
    assert!(notes.iter().any(|note| note.contains(words)), "{notes:?}");
}
