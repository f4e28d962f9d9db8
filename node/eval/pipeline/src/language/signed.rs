//! The prompt that a challenge signs, and the grades that language models get under it in trusted mode.
//!
//! Whether a record is used, what is asked about it and how the response is scored all follow from the task and that record.

use std::path::Path;

use fieldmark_node_data::{DatasetFile, Fields};
use fieldmark_prompts::{Question, Record, Task};
use fieldmark_protocol::RecordId;
use fieldmark_protocol::task::{ExternalModel, PromptTask};
use fieldmark_providers::Responses;
use fieldmark_results::CommandError;

use super::models::{Asked, servers};
use super::own::Own;
use super::session::Asking;
use super::{answer, external};
use crate::evaluate::{Prompting, Request};
use crate::host::{Context, invalid};
use crate::reading::Selection;

/// Prompts that are sent again alone, to see whether a server's batching changes their scores.
const CHECKED: usize = 3;

/// A task that a challenge can sign: one prompt, scored without a judge.
#[derive(Debug, Clone)]
pub struct SignedPrompt(Task);

/// What a model got for one view.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Grade {
    /// The record has no view in this slice.
    Missing,
    /// The request failed, or the response was truncated.
    Failed,
    /// From 0 to 1.
    Score(f64),
}

/// The grades of language models on a dataset.
#[derive(Debug, Default)]
pub struct Graded {
    /// By selected record: the grades of each model in turn, by slice. `None` for a record that the task cannot use.
    pub records: Vec<Option<Vec<Grade>>>,
    /// What the owner of the data should know.
    pub notes: Vec<String>,
}

/// What becomes of a view before any model is asked.
#[derive(Debug, Clone, Copy)]
enum Plan {
    Known(Grade),
    /// The index of its prompt.
    Asked(usize),
}

/// The prompts for a dataset.
#[derive(Default)]
struct Prompts {
    /// By selected record and slice; `None` for a record that is skipped.
    plans: Vec<Option<Vec<Plan>>>,
    records: Vec<Record>,
    questions: Vec<Question>,
    /// Why views count as incorrect for every model.
    unanswerable: Vec<String>,
}

impl SignedPrompt {
    /// Reads any task file that `evaluate --task` takes, and returns it as a self-contained `task.toml`.
    ///
    /// # Errors
    /// The file cannot be read, or a challenge cannot sign it.
    pub fn text_of(path: &Path) -> anyhow::Result<String> {
        let loaded = Task::read(path)?;
        if loaded.prompts.len() > 1 {
            let message = format!(
                "{}: the file has several prompts, but a challenge has one",
                path.display()
            );
            return Err(invalid(message).into());
        }
        Ok(toml::to_string_pretty(&loaded.task)?)
    }

    /// The prompt of a task.
    ///
    /// # Errors
    /// `invalid` if it is no valid task, needs a judge, or has another scorer than it declares.
    pub fn parse(signed: &PromptTask) -> Result<Self, CommandError> {
        let task: Task = toml::from_str(&signed.toml)
            .map_err(|error| invalid(format!("the challenge's prompt is invalid: {}", error.message())))?;
        if task.judge().is_some() || task.grader().is_some() {
            return Err(invalid(
                "a challenge cannot use a judge model; let contributors judge with `evaluate --predictions`, and set \
                 `metric = \"supplied\"`",
            ));
        }
        if task.metric() != signed.scorer {
            let (own, declared) = (task.metric(), &signed.scorer);
            return Err(invalid(format!(
                "the prompt is scored by {own}, but the challenge declares {declared}"
            )));
        }
        Ok(Self(task))
    }

    /// The columns that the prompt shows as they are.
    #[must_use]
    pub fn shown_columns(&self) -> Vec<String> {
        self.0.shown_columns().map(str::to_owned).collect()
    }

    /// The column with the expected responses, if one column has them.
    #[must_use]
    pub fn answer_column(&self) -> Option<&str> {
        self.0.answer_column()
    }

    /// Whether the answer column holds whole conversations, which only a text generator can continue.
    #[must_use]
    pub fn has_conversations(&self) -> bool {
        self.0
            .conversation_column()
            .is_some_and(|column| self.answer_column() == Some(column))
    }

    /// The labels to choose from; empty unless the task is a classification.
    #[must_use]
    pub fn labels(&self) -> &[String] {
        self.0.label_names()
    }

    /// Prompts these releases and then these external models about the selected records.
    ///
    /// # Errors
    /// The table lacks a column, a model is not found or has other weights than pinned, or a server fails.
    pub fn grade(
        &self,
        host: &Context,
        request: &Request,
        models: (&[RecordId], &[ExternalModel]),
        (file, slices, selection): (DatasetFile, &[String], &Selection),
    ) -> anyhow::Result<Graded> {
        let prompts = self.prompts(file, &host.secret(), slices, selection)?;
        let models = find(host, &request.prompting, models)?;
        let asking = Asking::new(&**host, request)?;
        let (mut grades, mut notes) = (Vec::new(), prompts.notes(&self.0));
        for model in &models {
            let graded = self.ask(host, (request, &asking), model, &prompts, &mut notes);
            asking.unload(model);
            grades.push(graded?);
        }
        asking.complete();
        let of = |plans: &Vec<Plan>| {
            let grade = |own: &Vec<Grade>, plan: &Plan| match plan {
                Plan::Known(grade) => *grade,
                Plan::Asked(at) => own.get(*at).copied().unwrap_or(Grade::Failed),
            };
            let all = grades
                .iter()
                .flat_map(|own| plans.iter().map(move |plan| grade(own, plan)));
            all.collect()
        };
        let records = prompts.plans.iter().map(|plans| plans.as_ref().map(of)).collect();
        Ok(Graded { records, notes })
    }

    fn prompts(
        &self,
        file: DatasetFile,
        secret: &[u8; 32],
        slices: &[String],
        selection: &Selection,
    ) -> Result<Prompts, CommandError> {
        let (task, fields) = (&self.0, Fields::of(&file).map_err(invalid)?);
        let mut needed = task.shown_columns().chain(task.answer_column());
        if let Some(missing) = needed.find(|column| !fields.columns().iter().any(|name| name == column)) {
            return Err(invalid(format!(
                "{}: the challenge's prompt reads the column '{missing}', but the table has {}; rename the column",
                file.path().display(),
                fields.columns().join(", ")
            )));
        }
        let mut prompts = Prompts::default();
        for (at, source) in file.records_with(secret).map_err(invalid)?.enumerate() {
            let source = source.map_err(invalid)?;
            if !selection.contains(at) {
                continue;
            }
            let view = |slice: &String| {
                let (id, fields) = (source.record_id.clone(), fields.get(at, &source, slice)?);
                Some(Record { id, fields })
            };
            let views: Vec<Option<Record>> = slices.iter().map(view).collect();
            let is_usable = views.iter().flatten().all(|record| {
                let has_truth = task.answer_column().is_none() || task.truth(record).is_some();
                task.is_complete(record) && has_truth && !task.is_example(record)
            });
            let plans = is_usable.then(|| views.into_iter().map(|view| prompts.plan(task, view)).collect());
            prompts.plans.push(plans);
        }
        Ok(prompts)
    }

    /// A model's grade for each prompt. If a few prompts get other grades alone, all are sent one at a time.
    fn ask(
        &self,
        host: &Context,
        (request, asking): (&Request, &Asking<'_>),
        model: &Asked,
        prompts: &Prompts,
        notes: &mut Vec<String>,
    ) -> anyhow::Result<Vec<Grade>> {
        let tokens = self.0.brief_tokens();
        let mut responses = asking.responses(model, &prompts.questions, tokens)?;
        let mut grades = self.grades(model, &prompts.records, &responses)?;
        let is_batched = request.prompting.concurrency != Some(1) && grades.len() > 1;
        if is_batched {
            let mut alone = request.clone();
            (alone.ignores_cache, alone.prompting.concurrency) = (true, Some(1));
            let alone = Asking::new(&**host, &alone)?;
            let step = grades.len().div_ceil(CHECKED);
            let checked = || (step / 2..grades.len()).step_by(step);
            let questions: Vec<Question> = checked()
                .filter_map(|at| prompts.questions.get(at).cloned())
                .collect();
            let records: Vec<Record> = checked()
                .filter_map(|at| prompts.records.get(at).cloned())
                .collect();
            let again = self.grades(model, &records, &alone.responses(model, &questions, tokens)?)?;
            if !checked().filter_map(|at| grades.get(at)).eq(&again) {
                responses = alone.responses(model, &prompts.questions, tokens)?;
                grades = self.grades(model, &prompts.records, &responses)?;
                notes.push(format!(
                    "{}: its scores depend on the other requests in flight, so every record was sent alone",
                    model.name
                ));
            }
            alone.complete();
        }
        notes.extend(responses.notes(&model.name));
        Ok(grades)
    }

    fn grades(
        &self,
        model: &Asked,
        records: &[Record],
        responses: &Responses,
    ) -> Result<Vec<Grade>, CommandError> {
        // One response without them is that record's failure.
        let mut replies = responses.replies.iter().flatten().peekable();
        if self.0.wants_likely() && replies.peek().is_some() && replies.all(|reply| reply.likely.is_empty()) {
            let message = format!(
                "the server for {} does not return log-probabilities, which the challenge reads",
                model.name
            );
            return Err(CommandError::new("unsupported", message));
        }
        let grade = |(record, reply): (&Record, &Result<_, _>)| {
            let answer = answer(&self.0, record, reply, &mut std::collections::BTreeMap::new());
            if reply.is_err() || answer.is_truncated {
                Grade::Failed
            } else {
                Grade::Score(answer.score.into())
            }
        };
        Ok(records.iter().zip(&responses.replies).map(grade).collect())
    }
}

impl Prompts {
    fn plan(&mut self, task: &Task, view: Option<Record>) -> Plan {
        let Some(record) = view else {
            return Plan::Known(Grade::Missing);
        };
        match task.question(&record, 0) {
            Ok(question) => {
                self.questions.push(question);
                self.records.push(record);
                Plan::Asked(self.questions.len() - 1)
            }
            Err(error) => {
                self.unanswerable.push(error.to_string());
                Plan::Known(Grade::Score(0.0))
            }
        }
    }

    fn notes(&self, task: &Task) -> Vec<String> {
        let (skipped, all) = (
            self.plans.iter().filter(|plans| plans.is_none()).count(),
            self.plans.len(),
        );
        let skipped = (skipped > 0).then(|| {
            format!(
                "warning: {skipped} of {all} records {}, have no ground truth, or are the task's few-shot examples, and were skipped",
                task.incomplete_reason()
            )
        });
        let unanswerable = self.unanswerable.first().map(|first| {
            let count = self.unanswerable.len();
            format!("warning: {count} rows count as incorrect for every language model, such as {first}")
        });
        skipped
            .into_iter()
            .chain(unanswerable)
            .chain(super::data::unsent_tools(task, &self.records).map(|warning| warning.note()))
            .collect()
    }
}

/// The releases, which this command runs, and then the external models. A name in a task never selects a local file.
fn find(
    host: &Context,
    prompting: &Prompting,
    (releases, external): (&[RecordId], &[ExternalModel]),
) -> anyhow::Result<Vec<Asked>> {
    let servers = if external.is_empty() {
        Vec::new()
    } else {
        servers(prompting)?
    };
    let external = external.iter().map(|model| external::find(model, &servers));
    let external: Vec<Asked> = external.collect::<Result<_, _>>()?;
    let ids: Vec<String> = releases.iter().map(RecordId::to_string).collect();
    let own = if ids.is_empty() {
        Vec::new()
    } else {
        Own::find(host, &ids)?
    };
    let own = own.into_iter().map(|(own, served)| Asked {
        name: served.model.name.clone(),
        served: vec![served],
        own: Some(own),
    });
    Ok(own.chain(external).collect())
}

#[cfg(test)]
mod tests {
    use fieldmark_prompts::Reply;

    use super::*;

    #[test]
    fn older_tasks_parse_responses_as_released_nodes_do() {
        let prompt = SignedPrompt(Task::labels(
            "text",
            "label",
            vec!["refund".into(), "billing".into()],
        ));
        let record = Record {
            id: "1".into(),
            fields: [("label".into(), "billing".into())].into_iter().collect(),
        };
        let reply = Reply {
            text: "**Refund**\nUnlikely.\n\nAnswer: billing".into(),
            ..Reply::default()
        };
        assert_eq!([prompt.0.score(&record, &reply).score], [1.0]);
    }
}
