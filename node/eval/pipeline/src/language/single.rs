//! One language model beside its data, for a command that asks about records of its own making.

use anyhow::Context as _;
use fieldmark_prompts::{Question, Record, Reply, Task};

use super::data::Data;
use super::is_complete;
use super::models::Models;
use super::session::Asking;
use crate::evaluate::Request;
use crate::host::Context;

/// The model stays loaded until this is dropped.
pub(crate) struct Single<'a> {
    data: Data,
    models: Models,
    asking: Asking<'a>,
}

impl<'a> Single<'a> {
    /// Reads the data and finds the servers; nothing of the data is sent.
    pub(crate) fn find(host: &'a Context, request: &Request) -> anyhow::Result<Self> {
        // A name that nobody knows is the likelier mistake, and data for another kind of model would hide it.
        let models = Models::find(host, request, &request.models, None)?;
        let data = Data::read(&**host, request)?;
        anyhow::ensure!(
            data.prompts.len() == 1,
            "the task has {} prompts, but only one can be explained",
            data.prompts.len()
        );
        Ok(Self {
            data,
            models,
            asking: Asking::new(&**host, request)?,
        })
    }

    /// Removes what was cached only to resume this command.
    pub(crate) fn complete(&self) {
        self.asking.complete();
    }

    pub(crate) fn task(&self) -> &Task {
        &self.data.task
    }

    pub(crate) fn dataset(&self) -> &str {
        &self.data.name
    }

    pub(crate) fn records(&self) -> &[Record] {
        &self.data.records
    }

    /// The slices that a record is in.
    pub(crate) fn slices_of(&self, record: &Record) -> Vec<String> {
        let slices = self
            .data
            .slice_names()
            .into_iter()
            .zip(self.data.slices_of(record));
        slices.filter_map(|(name, is_in)| is_in.then_some(name)).collect()
    }

    pub(crate) fn notes(&self) -> Vec<String> {
        [self.data.sample.listed_notes(), self.models.notes.clone()].concat()
    }

    /// Other machines that get the records.
    pub(crate) fn elsewhere(&self) -> Vec<String> {
        self.models.elsewhere()
    }

    /// The complete response for each record, if there is one, and how many came from the cache.
    pub(crate) fn replies(&self, records: &[Record]) -> anyhow::Result<(Vec<Option<Reply>>, usize)> {
        let (task, model) = (
            self.task(),
            self.models.contestants.first().context("there is no model")?,
        );
        let questions = records.iter().map(|record| task.question(record, 0));
        let questions: Vec<Question> = questions.collect::<Result<_, _>>()?;
        let responses = self.asking.responses(model, &questions, task.brief_tokens())?;
        let complete = |reply: Result<Reply, String>| reply.ok().filter(|reply| is_complete(task, reply));
        let reused = responses.reused();
        Ok((responses.replies.into_iter().map(complete).collect(), reused))
    }
}
