//! Scores responses with a record's assertions, some of which may need a grader model.
//!
//! The caller sends [`Task::rubrics`] to the grader, and passes its replies to [`Task::score_graded`].

use super::{Scored, Task, checks, definition::Metric};
use crate::{
    Question, Record, Reply,
    answer::{Unread, final_answer},
    checks::{Checks, Response},
};

impl Task {
    /// Whether the record has an `llm-rubric` assertion. Such a record must be scored with [`Self::score_graded`].
    #[must_use]
    pub fn needs_grader(&self, record: &Record) -> bool {
        self.assertions(record)
            .is_some_and(|checks| checks.rubrics().next().is_some())
    }

    /// The grader that the task's file names, as a server's model name: `qwen3:8b` for `ollama:chat:qwen3:8b`.
    #[must_use]
    pub fn grader(&self) -> Option<&str> {
        self.definition.grader.as_deref()
    }

    /// The grader's requests for a response, one for each rubric. Empty if there is no rubric, or no response to grade.
    #[must_use]
    pub fn rubrics(&self, record: &Record, reply: &Reply) -> Vec<Question> {
        let (Some(checks), Ok(text)) = (self.assertions(record), self.response(reply)) else {
            return Vec::new();
        };
        checks.rubrics().map(|rubric| rubric.request(text)).collect()
    }

    /// Scores a response, given the grader's replies to [`Self::rubrics`] in the same order. Works for every task and record.
    ///
    /// # Errors
    /// A verdict is missing, truncated or cannot be parsed, or an assertion cannot be evaluated.
    pub fn score_graded(&self, record: &Record, reply: &Reply, grades: &[Reply]) -> Result<Scored, String> {
        if self.definition.metric != Metric::Checks {
            return Ok(self.score(record, reply));
        }
        let checks = checks(&self.definition, record)?;
        let text = match self.response(reply) {
            Ok(text) => text,
            Err(unread) => return Ok(unparsed(unread)),
        };
        let rubrics = checks.rubrics().count();
        if grades.len() != rubrics {
            return Err(format!(
                "expected {rubrics} verdicts from the grader, found {}",
                grades.len()
            ));
        }
        let verdicts = checks
            .rubrics()
            .zip(grades)
            .map(|(rubric, grade)| rubric.verdict(grade));
        let verdicts = verdicts.collect::<Result<Vec<_>, _>>()?;
        let seconds = reply.seconds;
        let passes = checks.pass(Response { text, seconds }, &verdicts)?;
        Ok(Scored {
            score: f64::from(u8::from(passes)),
            read: Some(text.trim().to_owned()),
            unread: None,
        })
    }

    /// The score without a grader. A response whose assertions cannot be evaluated counts as unparsed.
    pub(super) fn score_ungraded(&self, record: &Record, reply: &Reply) -> Scored {
        self.score_graded(record, reply, &[])
            .unwrap_or_else(|_| unparsed(Unread::NoMatch))
    }

    fn assertions(&self, record: &Record) -> Option<Checks> {
        (self.definition.metric == Metric::Checks).then(|| checks(&self.definition, record).ok())?
    }

    /// The text that assertions see. As in promptfoo, it may be empty and is not trimmed, unless reasoning was removed from it.
    fn response<'a>(&self, reply: &'a Reply) -> Result<&'a str, Unread> {
        match final_answer(reply) {
            answer if self.pattern.is_some() => self.found(answer?).ok_or(Unread::NoMatch),
            Ok(answer) if answer == reply.text.trim() => Ok(&reply.text),
            Err(Unread::Empty) if reply.text.trim().is_empty() => Ok(&reply.text),
            Err(Unread::Empty) => Ok(""),
            answer => answer,
        }
    }
}

fn unparsed(unread: Unread) -> Scored {
    Scored {
        score: 0.0,
        read: None,
        unread: Some(unread),
    }
}
