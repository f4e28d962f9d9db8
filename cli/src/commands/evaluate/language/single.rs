//! One language model beside its data, for a command that asks about records of its own making.

use anyhow::Context as _;
use fieldmark_prompts::{Question, Record, Reply, Task};

use super::answers::Asking;
use super::data::Data;
use super::models::Models;
use super::{ANSWERS, limits, says_enough};
use crate::args::{Evaluate, Global};
use crate::commands::user_cache;
use crate::output::Output;

/// The model stays loaded until this is dropped.
pub(in crate::commands) struct Single<'a> {
    args: &'a Evaluate,
    data: Data,
    models: Models,
    asking: Asking<'a>,
}

impl<'a> Single<'a> {
    /// Reads the data and finds the servers; nothing of the data is sent.
    pub(in crate::commands) fn find(
        global: &Global,
        args: &'a Evaluate,
        out: &'a Output,
    ) -> anyhow::Result<Self> {
        // A name that nobody knows is the likelier mistake, and data for another kind of model would hide it.
        let models = Models::find(global, args, None, out)?;
        Ok(Self {
            args,
            data: Data::read(global, args)?,
            models,
            asking: Asking::new(&args.language, user_cache()?.join(ANSWERS), out)?,
        })
    }

    pub(in crate::commands) fn task(&self) -> &Task {
        &self.data.task
    }

    pub(in crate::commands) fn dataset(&self) -> &str {
        &self.data.name
    }

    pub(in crate::commands) fn records(&self) -> &[Record] {
        &self.data.records
    }

    /// The slices that a record is in.
    pub(in crate::commands) fn slices_of(&self, record: &Record) -> Vec<String> {
        let slices = self
            .data
            .slice_names()
            .into_iter()
            .zip(self.data.slices_of(record));
        slices.filter_map(|(name, is_in)| is_in.then_some(name)).collect()
    }

    pub(in crate::commands) fn notes(&self) -> Vec<String> {
        [self.data.notes.clone(), self.models.notes.clone()].concat()
    }

    /// Other machines that get the records.
    pub(in crate::commands) fn elsewhere(&self) -> Vec<String> {
        self.models.elsewhere()
    }

    /// The reply about each record, where there is one. Replies are kept, and those of earlier runs count.
    pub(in crate::commands) fn replies(&self, records: &[Record]) -> anyhow::Result<Vec<Option<Reply>>> {
        let (task, model) = (
            self.task(),
            self.models.contestants.first().context("there is no model")?,
        );
        let questions = records.iter().map(|record| task.question(record, 0));
        let questions: Vec<Question> = questions.collect::<Result<_, _>>()?;
        let is_enough = |at: usize, reply: &Reply| {
            records
                .get(at)
                .is_some_and(|record| says_enough(task, record, reply))
        };
        let replies = self
            .asking
            .asked(model, &questions, &limits(task, self.args), &is_enough)?;
        Ok(replies.0.into_iter().map(Result::ok).collect())
    }
}
