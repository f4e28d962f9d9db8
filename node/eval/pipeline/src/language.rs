//! Language models as predictors: servers get a prompt for each record and task. Nothing leaves this machine unless the user says
//! where to.

mod cost;
mod data;
mod embedding;
mod external;
mod judged;
mod models;
mod own;
mod session;
mod signed;
mod single;

use std::collections::BTreeMap;

use fieldmark_eval::{Answer, RunInfo, Samples, Scored};
use fieldmark_prompts::{Question, Record, Reply, Task, Unread};
use fieldmark_providers::Responses;
use fieldmark_results::{Answering, CommandError, LocalScores, Sample};

pub use self::cost::shown as cost_text;
pub(crate) use self::data::Data;
pub(crate) use self::embedding::ServerModel;
pub use self::external::pinned;
use self::models::Asked;
pub(crate) use self::models::{Models, partition};
use self::session::Asking;
pub use self::signed::{Grade, Graded, SignedPrompt};
pub(crate) use self::single::Single;
use crate::evaluate::{Outcome, Request};
use crate::host::Host;

/// The tasks of a request, each with the name of its prompt, without asking any model.
///
/// # Errors
/// A task or the data cannot be read, or no prompt can be made of a record.
pub fn tasks(host: &dyn Host, request: &Request) -> anyhow::Result<Vec<(String, Task)>> {
    let data = Data::read(host, request)?;
    for (_, task) in &data.prompts {
        data.questions(task, 1)?;
    }
    Ok(data.prompts)
}

/// The results of packaged models on the same records.
#[derive(Debug, Default)]
pub(crate) struct Classified {
    pub(crate) models: Vec<LocalScores>,
    pub(crate) records: Vec<Scored>,
    pub(crate) sample: Sample,
}

/// Prompts the models, and compares all results. A model that fails does not cost the others their result.
pub(crate) fn compared(
    host: &dyn Host,
    request: &Request,
    data: &Data,
    mut models: Models,
    classified: Option<Classified>,
) -> anyhow::Result<Outcome> {
    let repeat = request.prompting.repeat.max(1);
    let questions = data.prompts.iter().map(|(_, task)| data.questions(task, repeat));
    let questions: Vec<Vec<Question>> = questions.collect::<Result<_, _>>()?;
    let prices = cost::Prices::parse(&request.prompting.prices, &request.models)?;
    prices.tell(&models.contestants, questions.iter().flatten(), host);
    let asking = Asking::new(host, request)?;
    let (responses, failed) = asked(&mut models, &asking, data, &questions)?;
    let mut samples = data.samples();
    samples.sample.notes.extend(models.notes.iter().cloned());
    let mut columns = Vec::new();
    for (at, ((prompt, task), questions)) in data.prompts.iter().zip(&questions).enumerate() {
        let own = models.contestants.iter().zip(&responses);
        let own: Vec<(&Asked, &Responses)> = own
            .filter_map(|(model, all)| Some((model, all.get(at)?)))
            .collect();
        let mut part = scored(data, (prompt, task), &own, repeat as usize)?;
        if let Some(judge) = &models.judge {
            let replies: Vec<&Responses> = own.iter().map(|(_, responses)| *responses).collect();
            judged::score((judge, &asking), (data, task), (questions, &replies), &mut part)?;
        }
        join(&mut samples, part);
        columns.extend(own);
    }
    let Classified {
        models: packaged,
        records,
        sample,
    } = classified.unwrap_or_default();
    let names = packaged.iter().map(|model| model.name.clone()).collect();
    join(
        &mut samples,
        Samples {
            models: names,
            records,
            sample,
            ..Samples::default()
        },
    );
    samples.sample.merge(request.sample.clone());
    let mut info = RunInfo {
        task: Some(data.task.title()),
        label: data.task.answer_column().map(str::to_owned),
        asked: models.titles(),
        sent_to: models.elsewhere(),
        ..request.info(&data.name, &samples)
    };
    let mut rows = info.models.iter_mut();
    for ((model, responses), row) in columns.into_iter().zip(&mut rows) {
        let known = row.answering.take().unwrap_or_default();
        row.answering = Some(Answering {
            answers_per_second: responses.per_second(),
            cost: prices.of(&model.name, known.tokens_in.zip(known.tokens_out)),
            reused: responses.reused() as u64,
            ..model.about(known)
        });
    }
    rows.zip(packaged)
        .for_each(|(row, model)| row.release = model.release);
    let found = crate::stored::analyse(&mut samples, &request.metrics, request.labels.clone(), info)?;
    // After a failure, the responses of the other models are kept for the next attempt.
    if failed.is_none() {
        asking.complete();
    }
    Ok(Outcome {
        found,
        samples,
        failed,
    })
}

/// Adds the results of further models on the same records.
fn join(samples: &mut Samples, more: Samples) {
    samples.models.extend(more.models);
    samples.sample.merge(more.sample);
    for (record, more) in samples.records.iter_mut().zip(more.records) {
        record.answers.extend(more.answers);
    }
}

/// The responses by model and prompt. A model that fails is removed from `models`; the first failure is returned.
fn asked(
    models: &mut Models,
    asking: &Asking<'_>,
    data: &Data,
    questions: &[Vec<Question>],
) -> anyhow::Result<(Vec<Vec<Responses>>, Option<anyhow::Error>)> {
    let (mut all, mut failed) = (Vec::new(), None);
    for model in std::mem::take(&mut models.contestants) {
        let prompts = data.prompts.iter().zip(questions);
        let responses =
            prompts.map(|((_, task), questions)| asking.responses(&model, questions, task.brief_tokens()));
        let responses: anyhow::Result<Vec<Responses>> = responses.collect();
        asking.unload(&model);
        match responses {
            Ok(responses) => {
                all.push(responses);
                models.contestants.push(model);
            }
            Err(error) if asking.is_over() => return Err(error),
            Err(error) => drop(failed.get_or_insert(error)),
        }
    }
    match failed {
        Some(error) if all.is_empty() => Err(error),
        failed => Ok((all, failed)),
    }
}

/// Log-probabilities are used only if every server returns them and the labels begin differently, so that all responses of one
/// comparison are read in the same way.
fn check_likely(
    task: &Task,
    record: Option<&Record>,
    model: &str,
    responses: &Responses,
) -> Result<(), CommandError> {
    let is_shared =
        |reply| record.is_some_and(|record| task.score(record, reply).unread == Some(Unread::SharedToken));
    let why = if responses
        .replies
        .iter()
        .flatten()
        .any(|reply| reply.likely.is_empty())
    {
        format!("the server for {model} does not return log-probabilities")
    } else if responses.replies.iter().flatten().any(is_shared) {
        format!("several labels start with the same token for {model}")
    } else {
        return Ok(());
    };
    let message =
        format!("{why}; remove read = \"likeliest\" from the task to parse the response text instead");
    Err(CommandError::new("unsupported", message))
}

/// Whether a response can be scored. The first token of a truncated one is still complete.
fn is_complete(task: &Task, reply: &Reply) -> bool {
    !reply.is_cut || task.wants_likely()
}

/// The scored responses of all models to one prompt.
fn scored(
    data: &Data,
    (prompt, task): (&str, &Task),
    models: &[(&Asked, &Responses)],
    repeat: usize,
) -> Result<Samples, CommandError> {
    let mut samples = Samples {
        records: vec![Scored::default(); data.records.len()],
        ..Samples::default()
    };
    for (model, responses) in models {
        if task.wants_likely() {
            check_likely(task, data.records.first(), &model.name, responses)?;
        }
        let name = match data.prompts.len() {
            1 => model.name.clone(),
            _ => format!("{} ({prompt})", model.name),
        };
        let mut companions: BTreeMap<&'static str, f64> = BTreeMap::new();
        let rows = data.records.iter().zip(&mut samples.records);
        for ((record, row), replies) in rows.zip(responses.replies.chunks(repeat)) {
            row.answers.push(
                replies
                    .iter()
                    .map(|reply| answer(task, record, reply, &mut companions))
                    .collect(),
            );
        }
        let percent = |sum: f64| 100.0 * sum / responses.replies.len().max(1) as f64;
        samples.sample.notes.extend(responses.notes(&name));
        let answers = samples.records.iter().filter_map(|row| row.answers.last());
        if answers.flatten().any(|answer| answer.is_truncated) {
            samples
                .sample
                .notes
                .push("truncated responses are not parsed, and count as incorrect".to_owned());
        }
        samples.sample.notes.extend(
            companions
                .into_iter()
                .map(|(metric, sum)| format!("{name}: {metric} {:.1}%", percent(sum))),
        );
        samples.models.push(name);
    }
    Ok(samples)
}

/// Scores one response, and adds its companion scores, such as token F1 for exact match, to `companions`.
#[expect(
    clippy::cast_possible_truncation,
    reason = "seven digits of a score and a time are enough"
)]
fn answer(
    task: &Task,
    record: &Record,
    reply: &Result<Reply, String>,
    companions: &mut BTreeMap<&'static str, f64>,
) -> Answer {
    let reply = match reply {
        Ok(reply) => reply,
        Err(error) => {
            return Answer {
                is_unread: true,
                error: Some(error.as_str().into()),
                ..Answer::default()
            };
        }
    };
    let answer = Answer {
        text: Some(reply.text.as_str().into()),
        seconds: Some(reply.seconds as f32),
        tokens_in: reply.tokens_in.and_then(|count| count.try_into().ok()),
        tokens_out: reply.tokens_out.and_then(|count| count.try_into().ok()),
        ..Answer::default()
    };
    if !is_complete(task, reply) && !task.has_recorded_limit(record) {
        return Answer {
            is_truncated: true,
            error: Some("truncated at the token limit".into()),
            ..answer
        };
    }
    let scored = task.score(record, reply);
    for (metric, score) in task.other_scores(record, &scored) {
        *companions.entry(metric.name()).or_default() += score;
    }
    Answer {
        score: scored.score as f32,
        is_unread: scored.unread.is_some(),
        error: scored.unread.map(|_| "the response could not be parsed".into()),
        read: scored.read.map(Into::into),
        ..answer
    }
}
