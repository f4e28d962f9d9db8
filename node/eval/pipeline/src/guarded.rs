//! Packaged models in trusted mode: batches as in `evaluate`, but a record that fails costs only its own prediction, and a model
//! whose predictions depend on the rest of their batch is caught.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use fieldmark_node_data::Source;
use fieldmark_results::CommandError;
use fieldmark_serving::Kind;

use crate::checkpoints::Checkpoints;
use crate::evaluate::CHECKPOINTS;
use crate::packaged::Entrant;
use crate::runner::{Candidate, Fit, Output};

/// The code of the error after which all records must be scored again, because a model has switched to one at a time.
pub const SCORE_AGAIN: &str = "score-again";
/// Records of each chunk and slice that are scored again alone.
const CHECKED: usize = 6;
/// Attempts for a record on which the model fails, and for a runner that is not available.
const ATTEMPTS: u32 = 2;
const RESTARTS: u32 = 6;

/// What is known about a model while it scores.
#[derive(Debug, Default)]
pub(crate) struct Guard {
    /// Whether it gets one record at a time.
    is_alone: AtomicBool,
    predicted: AtomicUsize,
    last_failure: Mutex<Option<String>>,
}

impl Candidate {
    /// A model whose predictions go into a private report. `cache` is the host's, with the version of the dataset.
    #[must_use]
    pub fn guarded(fit: Fit, entrant: &Entrant, cache: Option<(&std::path::Path, &str)>) -> Self {
        let mut candidate = Self::new(fit, entrant.model.clone());
        candidate.guard = Some(Guard::default());
        candidate.checkpoints = (cache.zip(entrant.digest.as_ref())).map(|((cache, dataset), model)| {
            Checkpoints::new(&cache.join(CHECKPOINTS), model, dataset, true)
        });
        candidate
    }

    /// Completes a guarded run: removes its checkpoints, and returns what there is to know about it.
    ///
    /// # Errors
    /// `runner` if the model failed and never predicted anything, which is a fault of the model or the machine.
    pub fn complete(&self) -> Result<Vec<String>, CommandError> {
        let (name, mut notes) = (&self.fit.name, self.fit.notes.clone());
        let Some(guard) = &self.guard else {
            return Ok(notes);
        };
        let failure = guard
            .last_failure
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .take();
        match (failure, guard.predicted.load(Ordering::Relaxed)) {
            (Some(why), 0) => {
                return Err(CommandError::new(
                    "runner",
                    format!("{name} failed on every record: {why}"),
                ));
            }
            (Some(why), _) => notes.push(format!("{name}: the last failure was: {why}")),
            (None, _) => {}
        }
        if guard.is_alone.load(Ordering::Relaxed) {
            notes.push(format!(
                "{name}: its predictions depend on the other records of a batch, so every record was scored alone"
            ));
        }
        if let Some(reused @ 1..) = self.checkpoints.as_ref().map(Checkpoints::finish) {
            notes.push(format!(
                "{name}: resumed an interrupted run, reusing {reused} predictions"
            ));
        }
        notes.extend(self.fit.finish().unwrap_or_else(|error| vec![error.message]));
        Ok(notes)
    }

    /// Its outputs for the records of a chunk that have a view in this slice; `None` where a guarded model failed.
    pub(crate) async fn outputs(
        &self,
        chunk: &Arc<Vec<Source>>,
        slice: &str,
        advance: &(dyn Fn(usize) + Sync),
    ) -> Result<Vec<Option<Output>>, CommandError> {
        let some = |outputs: Vec<Output>| outputs.into_iter().map(Some).collect();
        let Some(guard) = &self.guard else {
            return self.predict(chunk, slice, advance).await.map(some);
        };
        let sources: Vec<&Source> = chunk
            .iter()
            .filter(|source| source.views.contains_key(slice))
            .collect();
        // After an error, the chunk's records are scored one at a time, which finds those that cause it.
        if !guard.is_alone.load(Ordering::Relaxed)
            && let Ok(outputs) = self.predict(chunk, slice, advance).await
        {
            let step = sources.len().div_ceil(CHECKED).max(1);
            for (source, together) in sources.iter().zip(&outputs).skip(step / 2).step_by(step) {
                let alone = self.alone(guard, source, slice).await?;
                if !alone
                    .is_some_and(|alone| self.fit.decoder.is_same(&alone.prediction, &together.prediction))
                {
                    guard.is_alone.store(true, Ordering::Relaxed);
                    return Err(CommandError::new(
                        SCORE_AGAIN,
                        "a model's predictions depend on their batch",
                    ));
                }
            }
            guard.predicted.fetch_add(outputs.len(), Ordering::Relaxed);
            return Ok(some(outputs));
        }
        let mut outputs = Vec::with_capacity(sources.len());
        for source in sources {
            outputs.push(self.alone(guard, source, slice).await?);
            advance(1);
        }
        Ok(outputs)
    }

    /// The output for one view; `None` if the record cannot be passed to the model, or the model fails on it.
    async fn alone(
        &self,
        guard: &Guard,
        source: &Source,
        slice: &str,
    ) -> Result<Option<Output>, CommandError> {
        let requests = self.fit.inputs.alone(source, &[slice]).unwrap_or_default();
        let Some((request, bins)) = requests.into_iter().next() else {
            return Ok(None);
        };
        let (mut attempts, mut restarts) = (0, 0);
        let why = loop {
            match self.infer(request.inputs.clone(), 1).await {
                Ok((outputs, latency)) => {
                    let decoded = self.fit.decoder.decode(&outputs, request.rows);
                    match decoded.and_then(|decoded| request.answers(decoded)) {
                        Ok(decoded) => {
                            guard.predicted.fetch_add(1, Ordering::Relaxed);
                            let output = |(prediction, bin)| Output {
                                prediction,
                                bin,
                                latency,
                            };
                            return Ok(decoded.into_iter().zip(bins).map(output).next());
                        }
                        Err(error) => break error.to_string(),
                    }
                }
                Err(failure) if failure.kind == Kind::Unavailable => {
                    restarts += 1;
                    if restarts > RESTARTS {
                        return Err(CommandError::new("runner", failure.message));
                    }
                    tokio::time::sleep(Duration::from_millis(250 << restarts)).await;
                }
                Err(failure) => {
                    attempts += 1;
                    if attempts == ATTEMPTS {
                        break failure.message;
                    }
                }
            }
        };
        *guard.last_failure.lock().unwrap_or_else(PoisonError::into_inner) = Some(why);
        Ok(None)
    }
}
