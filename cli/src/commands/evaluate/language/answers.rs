//! The answers of a model: those that earlier runs kept, and the others as they arrive.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use anyhow::Context as _;
use fieldmark_prompts::{Question, Reply, Unread, final_answer};
use fieldmark_providers::{Effort, Kept, Unanswered, ask_all};
use indicatif::ProgressBar;
use signal_hook::consts::SIGINT;

use super::models::Asked;
use crate::args::language::Language;
use crate::failure::{Exit, Failure};
use crate::output::Output;

/// How models are asked.
pub(super) struct Asking<'o> {
    kept: PathBuf,
    /// Whether what was kept before this run does not count.
    is_fresh: bool,
    begun: f64,
    at_once: Option<usize>,
    /// Whether Ctrl-C was pressed.
    is_over: Arc<AtomicBool>,
    out: &'o Output,
}

/// A reply to each question, or why there is none; and how many were cut before they said enough.
pub(super) struct Replies(pub(super) Vec<Result<Reply, String>>, usize);

/// How often progress is told where no bar is drawn.
const LINES: Duration = Duration::from_secs(60);

impl<'o> Asking<'o> {
    pub(super) fn new(args: &Language, kept: PathBuf, out: &'o Output) -> anyhow::Result<Self> {
        let is_over = Arc::new(AtomicBool::new(false));
        // The second Ctrl-C ends the command at once.
        signal_hook::flag::register_conditional_shutdown(
            SIGINT,
            Exit::Interrupted.code().into(),
            Arc::clone(&is_over),
        )?;
        signal_hook::flag::register(SIGINT, Arc::clone(&is_over))?;
        let at_once = args.at_once.map(|count| count as usize);
        Ok(Self {
            kept,
            is_fresh: args.fresh,
            begun: now(),
            at_once,
            is_over,
            out,
        })
    }

    /// Whether the user wants to stop.
    pub(super) fn is_over(&self) -> bool {
        self.is_over.load(Ordering::Relaxed)
    }

    /// Asks what is not known yet, and shows how far it is.
    ///
    /// Most answers are brief, and a small model may go on for ever. So an answer first gets the fewest tokens of `limits`, and the next
    /// more if it was cut before it said what `says_enough` wants; nothing stands for the question's own limit. A model that reasons gets
    /// that at once, which its first answer tells.
    pub(super) fn replies(
        &self,
        model: &Asked,
        questions: &[Question],
        limits: &[Option<u32>],
        says_enough: &dyn Fn(usize, &Reply) -> bool,
    ) -> anyhow::Result<Replies> {
        let replies = self.asked(model, questions, limits, says_enough);
        // To unload waits for answers under way, which whoever stops the command does not.
        if let Some(own) = model.own.as_ref().filter(|_| !self.is_over()) {
            own.unload();
        }
        replies
    }

    /// As [`Self::replies`], and the model stays loaded.
    pub(super) fn asked(
        &self,
        model: &Asked,
        questions: &[Question],
        limits: &[Option<u32>],
        says_enough: &dyn Fn(usize, &Reply) -> bool,
    ) -> anyhow::Result<Replies> {
        let first = model.served.first().context("no server has the model")?;
        let kept = Kept::open(&self.kept, first);
        let kept =
            kept.with_context(|| format!("{}: cannot open the response cache", self.kept.display()))?;
        let mut run = Run {
            asking: self,
            model,
            kept,
        };
        let is_brief = |reply: &Reply| final_answer(reply) != Err(Unread::Unfinished);
        let probe = limits
            .first()
            .zip(questions.first())
            .map(|(limit, question)| [limited(question, *limit)]);
        let answers = probe.map(|probe| run.replies(&probe)).transpose()?;
        let reasons = answers.iter().flatten().flatten().any(|reply| !is_brief(reply));
        let mut replies = Replies(vec![Err("no response".to_owned()); questions.len()], 0);
        let mut open: Vec<usize> = (0..questions.len()).collect();
        for limit in if reasons { &[None] } else { limits } {
            let asked = open.iter().filter_map(|at| questions.get(*at));
            let asked: Vec<Question> = asked.map(|question| limited(question, *limit)).collect();
            for (at, reply) in open.iter().zip(run.replies(&asked)?) {
                replies
                    .0
                    .get_mut(*at)
                    .into_iter()
                    .for_each(|place| *place = reply.clone());
            }
            let is_open = |at: &usize| match replies.0.get(*at) {
                Some(Ok(reply)) => reply.is_cut && !says_enough(*at, reply),
                _ => false,
            };
            open.retain(is_open);
        }
        replies.1 = open.len();
        Ok(replies)
    }
}

/// A question whose answer may have at most so many tokens.
fn limited(question: &Question, limit: Option<u32>) -> Question {
    let mut question = question.clone();
    if let Some(limit) = limit {
        let own = question.parameters.max_tokens.unwrap_or(limit);
        question.parameters.max_tokens = Some(own.min(limit));
    }
    question
}

/// A model at work.
struct Run<'a> {
    asking: &'a Asking<'a>,
    model: &'a Asked,
    kept: Kept,
}

impl Run<'_> {
    /// The replies in the order of the questions.
    fn replies(&mut self, questions: &[Question]) -> anyhow::Result<Vec<Result<Reply, String>>> {
        let Self { asking, model, kept } = self;
        let known = |question| {
            kept.reply(question)
                .filter(|reply| !asking.is_fresh || reply.arrived >= asking.begun)
                .cloned()
        };
        let mut replies: Vec<Option<Result<Reply, String>>> =
            questions.iter().map(|question| known(question).map(Ok)).collect();
        let open: Vec<usize> = (0..replies.len())
            .filter(|at| replies.get(*at).is_some_and(Option::is_none))
            .collect();
        let left: Arc<[Question]> = open.iter().filter_map(|at| questions.get(*at)).cloned().collect();
        if let Some(own) = model.own.as_ref().filter(|_| !left.is_empty()) {
            own.load(asking.out)?;
        }
        let mut progress = Progress::new(asking.out, &model.name, left.len());
        let effort = Effort {
            at_once: asking.at_once,
            has_answered: left.len() < questions.len(),
            ..Effort::default()
        };
        let mut unkept = None;
        let take = |at: usize, reply: Result<Reply, Unanswered>| {
            progress.advance();
            let reply = reply
                .map(|reply| Reply {
                    arrived: now(),
                    ..reply
                })
                .map_err(|error| error.to_string());
            if let (Ok(reply), Some(question)) = (&reply, left.get(at)) {
                unkept = kept.keep(question, reply.clone()).err().or(unkept.take());
            }
            if let Some(place) = open.get(at).and_then(|at| replies.get_mut(*at)) {
                *place = Some(reply);
            }
        };
        let asked = ask_all(&model.served, Arc::clone(&left), &effort, &asking.is_over, take);
        progress.bar.finish_and_clear();
        if let Some(error) = unkept {
            asking
                .out
                .note(&format!("cannot write to the response cache: {error}"));
        }
        let answered = replies
            .iter()
            .filter(|reply| matches!(reply, Some(Ok(_))))
            .count();
        let kept = format!(
            "{answered} of {} responses from {} are cached; rerun the same command to resume",
            questions.len(),
            model.name
        );
        if asking.is_over() {
            return Err(Failure::new(Exit::Interrupted, "interrupted", format!("stopped: {kept}")).into());
        }
        asked.map_err(|stopped| Failure::new(Exit::Failed, "server", format!("{stopped}; {kept}")))?;
        let missing = || Err("no response".to_owned());
        Ok(replies
            .into_iter()
            .map(|reply| reply.unwrap_or_else(missing))
            .collect())
    }
}

/// How far a model is: a bar where somebody watches, else a line now and then.
struct Progress<'a> {
    bar: ProgressBar,
    out: &'a Output,
    model: &'a str,
    told: Instant,
}

impl<'a> Progress<'a> {
    fn new(out: &'a Output, model: &'a str, questions: usize) -> Self {
        let bar = out.records_bar(&format!("querying {model}"));
        bar.set_length(questions as u64);
        Self {
            bar,
            out,
            model,
            told: Instant::now(),
        }
    }

    fn advance(&mut self) {
        self.bar.inc(1);
        if self.bar.is_hidden() && self.told.elapsed() >= LINES {
            self.told = Instant::now();
            let (done, all) = (self.bar.position(), self.bar.length().unwrap_or_default());
            self.out
                .note(&format!("{}: {done} of {all} requests completed", self.model));
        }
    }
}

/// Seconds since 1970.
fn now() -> f64 {
    SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .map_or(0.0, |since| since.as_secs_f64())
}

impl Replies {
    /// Questions without an answer, with why the first has none, and answers that were cut.
    pub(super) fn describe(&self, model: &str) -> Vec<String> {
        let cut = (self.1 > 0).then(|| {
            format!("{} responses from {model} were truncated at the token limit; increase max_tokens in a task file", self.1)
        });
        let mut failed = self.0.iter().filter_map(|reply| reply.as_ref().err());
        let failed = failed.next().map(|first| {
            format!(
                "{} requests to {model} failed and count as incorrect ({first})",
                failed.count() + 1
            )
        });
        cut.into_iter().chain(failed).collect()
    }

    /// Answers a second while any were under way, also over several runs.
    pub(super) fn per_second(&self) -> Option<f64> {
        let answered = self.0.iter().filter_map(|reply| reply.as_ref().ok());
        let mut spans: Vec<(f64, f64)> = answered
            .map(|reply| (reply.arrived - reply.seconds, reply.arrived))
            .collect();
        spans.sort_unstable_by(|one, other| one.0.total_cmp(&other.0));
        let (mut busy, mut until) = (0.0, f64::NEG_INFINITY);
        for (begun, ended) in &spans {
            busy += (ended - begun.max(until)).max(0.0);
            until = until.max(*ended);
        }
        (busy > 0.0).then(|| spans.len() as f64 / busy)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_rate_counts_only_the_time_in_which_answers_were_under_way() {
        let reply = |arrived, seconds| {
            Ok(Reply {
                arrived,
                seconds,
                ..Reply::default()
            })
        };
        // Two at a time for four seconds, and a day later one for a second.
        let mut replies = vec![
            reply(100.0, 2.0),
            reply(100.0, 2.0),
            reply(102.0, 2.0),
            reply(101.5, 1.5),
        ];
        replies.push(reply(86_500.0, 1.0));
        assert_eq!(Replies(replies, 0).per_second(), Some(1.0));
        assert_eq!(Replies(vec![Err("closed".into())], 0).per_second(), None);
    }
}
