//! Requests to `/v1/embeddings`.

use std::time::Duration;

use serde::Deserialize;
use serde_json::json;

use crate::ask::{AskError, broken};
use crate::listing::Served;
use crate::reply::check_model;
use crate::work::{Effort, Stopped};

/// Most texts of a request: the default limit of Text Embeddings Inference.
const TEXTS_MAX: usize = 32;
/// Attempts while a server is busy, and while it fails.
const BUSY_ATTEMPTS: u32 = 9;
const ATTEMPTS: u32 = 3;
const PAUSE_MAX: Duration = Duration::from_secs(120);

#[derive(Deserialize)]
struct Embeddings {
    model: Option<String>,
    data: Vec<Embedding>,
}

#[derive(Deserialize)]
struct Embedding {
    /// Servers built on protocol buffers omit a zero.
    #[serde(default)]
    index: usize,
    embedding: Vec<f32>,
}

impl Served {
    /// One vector for each text, all of the same length.
    ///
    /// # Errors
    /// The server refuses a request, keeps failing, or returns something else.
    pub fn embed(&self, texts: &[String]) -> Result<Vec<Vec<f32>>, Stopped> {
        let stopped = |reason: String| Stopped {
            server: self.server.title(),
            model: self.model.name.clone(),
            reason,
        };
        let mut vectors = Vec::with_capacity(texts.len());
        for texts in texts.chunks(TEXTS_MAX) {
            let mut attempts = 1;
            vectors.extend(loop {
                let wait = match self.embed_once(texts) {
                    Ok(vectors) => break vectors,
                    Err(AskError::Busy { wait, .. }) if attempts < BUSY_ATTEMPTS => wait,
                    Err(AskError::Failed(_) | AskError::Crowded(_)) if attempts < ATTEMPTS => None,
                    Err(error) => return Err(stopped(error.to_string())),
                };
                std::thread::sleep(
                    wait.unwrap_or(Duration::from_millis(125 << attempts))
                        .min(PAUSE_MAX),
                );
                attempts += 1;
            });
        }
        match vectors.is_sorted_by(|one, next| one.len() == next.len()) {
            true => Ok(vectors),
            false => Err(stopped("its vectors differ in length".to_owned())),
        }
    }

    fn embed_once(&self, texts: &[String]) -> Result<Vec<Vec<f32>>, AskError> {
        // OpenAI refuses an empty text, which some of BEIR's corpora have.
        let input = Vec::from_iter(texts.iter().map(|text| if text.is_empty() { " " } else { text }));
        let body = json!({ "model": self.model.name, "input": input }).to_string();
        let (path, longest) = (
            format!("{}embeddings", self.server.prefix),
            Effort::default().answer_max,
        );
        let response = self
            .server
            .client
            .post(&path, &body, longest)
            .map_err(|error| broken(&error, longest))?;
        self.check_status(&response)?;
        let parsed = serde_json::from_str(&response.text);
        let Embeddings { model, mut data } = parsed
            .map_err(|_| AskError::Failed(format!("expected embeddings, but {}", response.reason())))?;
        check_model(model.as_deref(), &self.model)?;
        data.sort_by_key(|one| one.index);
        if !data.iter().map(|one| one.index).eq(0..texts.len()) {
            return Err(AskError::Useless(format!(
                "expected one embedding for each index below {}",
                texts.len()
            )));
        }
        Ok(data.into_iter().map(|one| one.embedding).collect())
    }
}
