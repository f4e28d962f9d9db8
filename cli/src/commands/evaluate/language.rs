//! Language models that servers or this command run, asked about the records of a table. Nothing leaves this machine unless the user
//! says where to.

mod answers;
pub(super) mod cost;
mod data;
mod judged;
mod models;
mod own;
mod single;

use std::collections::BTreeMap;
use std::path::Path;

use fieldmark_eval::{Answer, Samples, Scored};
use fieldmark_prompts::{Question, Record, Reply, Scored as Read, Task, Unread};
use fieldmark_results::{Answering, Evaluated};

use self::answers::{Asking, Replies};
use self::data::Data;
use self::models::Models;
use crate::args::{Evaluate, Global};
use crate::commands::user_cache;
use crate::failure::{Exit, Failure};
use crate::output::Output;

/// Tokens of an answer that explains itself.
const LONG_TOKENS: u32 = 1_024;
/// Where kept answers are, in the user's cache.
const ANSWERS: &str = "answers";

pub(in crate::commands) use self::models::are_served;
pub(in crate::commands) use self::single::Single;

/// Removes all kept answers.
pub(super) fn forget(out: &Output) -> anyhow::Result<()> {
    let forgotten = fieldmark_providers::Kept::forget(&user_cache()?.join(ANSWERS))?;
    let size = crate::text::bytes(forgotten.bytes);
    out.note(&format!(
        "cleared the response cache: {} responses ({size})",
        forgotten.answers
    ));
    Ok(())
}

/// Writes the task that follows from the data, to be changed.
pub(super) fn save_task(task: &Task, path: &Path, out: &Output) -> anyhow::Result<()> {
    super::outcome::create(path, task.to_toml().as_bytes())?;
    out.note(&format!(
        "wrote the task to {}; edit it and pass it with --task",
        path.display()
    ));
    Ok(())
}

/// What became of a comparison.
#[derive(Default)]
pub(super) struct Outcome {
    pub(super) found: Evaluated,
    pub(super) samples: Samples,
    /// Why a model has no place in it.
    pub(super) failed: Option<anyhow::Error>,
}

/// Asks the models, and compares their answers. A model that cannot be asked any more does not cost the others their result.
pub(super) fn compared(global: &Global, args: &Evaluate, out: &Output) -> anyhow::Result<Outcome> {
    let data = Data::read(global, args)?;
    if let Some(path) = &args.language.save_task {
        save_task(&data.task, path, out)?;
        if args.references.is_empty() {
            return Ok(Outcome::default());
        }
    }
    let mut models = Models::find(global, args, data.task.judge(), out)?;
    let questions = data.questions(args.language.repeat)?;
    let prices = cost::Prices::parse(&args.language.price, &args.references)?;
    prices.tell(&models.contestants, &questions, out);
    let asking = Asking::new(&args.language, user_cache()?.join(ANSWERS), out)?;
    let (replies, failed) = asked(&mut models, &asking, &data, &questions, args)?;
    if data.task.wants_likely() {
        check_likely(&data, &models, &replies)?;
    }
    let mut samples = scored(&data, &replies, args.language.repeat as usize);
    samples.models = models
        .contestants
        .iter()
        .map(|model| model.name.clone())
        .collect();
    for (model, replies) in models.contestants.iter().zip(&replies) {
        samples.notes.extend(replies.describe(&model.name));
        samples.notes.extend(other_scores(
            &data,
            replies,
            args.language.repeat as usize,
            &model.name,
        ));
    }
    if let Some(judge) = models.judge.as_ref().zip(data.task.judge()) {
        judged::score(judge, &asking, &data, &questions, &mut samples)?;
    }
    samples
        .notes
        .splice(0..0, data.notes.iter().chain(&models.notes).cloned());
    let mut found = fieldmark_eval::compared(&data.name, &samples);
    found.task = Some(data.task.title());
    found.label = data.task.answer_column().map(str::to_owned);
    found.asked = models.titles();
    found.sent_to = models.elsewhere();
    for ((scores, model), replies) in found.models.iter_mut().zip(&models.contestants).zip(&replies) {
        let known = scores.answering.take().unwrap_or_default();
        let cost = prices.of(&model.name, known.tokens_in.zip(known.tokens_out));
        scores.answering = Some(Answering {
            answers_per_second: replies.per_second(),
            cost,
            ..model.about(known)
        });
    }
    Ok(Outcome {
        found,
        samples,
        failed,
    })
}

/// The replies of each model. One that fails leaves `models`; the first failure is told.
fn asked(
    models: &mut Models,
    asking: &Asking<'_>,
    data: &Data,
    questions: &[Question],
    args: &Evaluate,
) -> anyhow::Result<(Vec<Replies>, Option<anyhow::Error>)> {
    let limits = limits(&data.task, args);
    let says_enough = |at: usize, reply: &Reply| {
        let record = data.records.get(at / args.language.repeat as usize);
        record.is_some_and(|record| says_enough(&data.task, record, reply))
    };
    let (mut replies, mut failed) = (Vec::new(), None);
    let mut kept = Vec::new();
    for model in std::mem::take(&mut models.contestants) {
        match asking.replies(&model, questions, &limits, &says_enough) {
            Ok(found) => {
                replies.push(found);
                kept.push(model);
            }
            Err(error) if asking.is_over() => return Err(error),
            Err(error) => drop(failed.get_or_insert(error)),
        }
    }
    models.contestants = kept;
    match failed {
        Some(error) if replies.is_empty() => Err(error),
        failed => Ok((replies, failed)),
    }
}

/// The tokens that an answer gets, try after try.
fn limits(task: &Task, args: &Evaluate) -> Vec<Option<u32>> {
    let mut limits = vec![Some(task.brief_tokens()), Some(LONG_TOKENS)];
    // Who writes a task says how long an answer may be.
    limits.extend(args.language.task.is_some().then_some(None));
    limits
}

/// Whether the whole lines of an answer that was cut already name a label or choice.
fn says_enough(task: &Task, record: &Record, reply: &Reply) -> bool {
    let whole = reply
        .text
        .trim_start()
        .rsplit_once('\n')
        .map_or("", |(whole, _)| whole);
    let reply = Reply {
        text: whole.to_owned(),
        ..reply.clone()
    };
    task.metric() == "accuracy" && task.score(record, &reply).read.is_some()
}

/// Log-probabilities are read only where every server tells them and the labels begin differently: one comparison reads all answers in
/// the same way.
fn check_likely(data: &Data, models: &Models, replies: &[Replies]) -> Result<(), Failure> {
    let refused = |why: String| {
        let message =
            format!("{why}; remove read = \"likeliest\" from the task to parse the response text instead");
        Err(Failure::new(Exit::Failed, "unsupported", message))
    };
    for (model, replies) in models.contestants.iter().zip(replies) {
        let answered = || replies.0.iter().filter_map(|reply| reply.as_ref().ok());
        if answered().any(|reply| reply.likely.is_empty()) {
            return refused(format!(
                "the server for {} does not return log-probabilities",
                model.name
            ));
        }
        let is_shared = |reply| {
            data.records
                .first()
                .is_some_and(|record| data.task.score(record, reply).unread == Some(Unread::SharedToken))
        };
        if answered().any(is_shared) {
            return refused(format!(
                "several labels start with the same token for {}",
                model.name
            ));
        }
    }
    Ok(())
}

/// What goes with the metric, such as the token F1 beside exact match.
fn other_scores(data: &Data, replies: &Replies, repeat: usize, model: &str) -> Vec<String> {
    let mut sums: BTreeMap<&'static str, f64> = BTreeMap::new();
    for (at, reply) in replies.0.iter().enumerate() {
        let Some((record, reply)) = data.records.get(at / repeat).zip(reply.as_ref().ok()) else {
            continue;
        };
        for (metric, score) in data.task.other_scores(record, &data.task.score(record, reply)) {
            *sums.entry(metric.name()).or_default() += score;
        }
    }
    let mean = |sum: f64| 100.0 * sum / replies.0.len().max(1) as f64;
    sums.into_iter()
        .map(|(metric, sum)| format!("{model}: {metric} {:.1}%", mean(sum)))
        .collect()
}

/// The answers of all models by record, with what each is worth.
fn scored(data: &Data, replies: &[Replies], repeat: usize) -> Samples {
    let records = data.records.iter().enumerate().map(|(at, record)| {
        let of_model = |replies: &Replies| {
            let own = replies.0.get(at * repeat..(at + 1) * repeat).unwrap_or_default();
            own.iter()
                .map(|reply| match reply {
                    Ok(reply) => answer(data.task.score(record, reply), reply),
                    Err(_) => Answer {
                        is_unread: true,
                        ..Answer::default()
                    },
                })
                .collect()
        };
        Scored {
            id: record.id.clone(),
            text: Some(data.task.text(record).into()),
            truth: data.task.truth(record).map(Into::into),
            view: None,
            slices: data.slices_of(record),
            answers: replies.iter().map(of_model).collect(),
        }
    });
    Samples {
        metric: data.task.metric().to_owned(),
        records: records.collect(),
        slices: data.slice_names(),
        ..Samples::default()
    }
}

fn answer(read: Read, reply: &Reply) -> Answer {
    #[expect(
        clippy::cast_possible_truncation,
        reason = "seven digits of a score and a time are enough"
    )]
    Answer {
        score: read.score as f32,
        is_unread: read.unread.is_some(),
        is_truncated: false,
        error: None,
        read: read.read.map(Into::into),
        text: Some(reply.text.as_str().into()),
        seconds: Some(reply.seconds as f32),
        tokens_in: reply.tokens_in.and_then(|count| count.try_into().ok()),
        tokens_out: reply.tokens_out.and_then(|count| count.try_into().ok()),
    }
}
