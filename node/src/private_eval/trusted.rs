//! Trusted mode: the records are scored by the pipeline of `evaluate`, in the owner's command, before anything is charged.
//!
//! It assumes that a model scores each record from that record alone, and does not signal through its timing or failures.

use std::path::Path;

use fieldmark_api::challenges::{Mode, ScoredSums};
use fieldmark_fl::schema::ViewOutcome;
use fieldmark_node_core::io::{CommandError, Dataset};
use fieldmark_node_core::series::contributor;
use fieldmark_node_data::{DatasetFile, RecordSet, Source, alike};
use fieldmark_pipeline::binding::Records;
use fieldmark_pipeline::models::Models;
use fieldmark_pipeline::{
    Candidate, Context, Entrant, Grade, Graded, Output, Predicted, Reading, Request, SCORE_AGAIN, Selection,
    SignedPrompt,
};
use fieldmark_prediction::DatasetSchema;
use fieldmark_protocol::RecordId;
use fieldmark_protocol::task::Task;

use super::binding::Terms;
use super::conditions::SourceConditions;
use super::judge::Question;
use super::structured::{self, Bounds};
use super::sums::Sums;
use super::{answers, invalid, supplied};
use crate::datasets::held_out::{self, Split};
use crate::datasets::sample::Drawn;

/// A task that is scored in trusted mode.
#[derive(Debug, Clone, Copy)]
pub struct Trusted<'a> {
    /// The id of its record.
    pub id: RecordId,
    /// The task.
    pub task: &'a Task,
    /// The names of its models, in column order.
    pub titles: &'a [String],
    /// The registered dataset.
    pub dataset: &'a Dataset,
    /// The data directory, which holds its snapshot.
    pub home: &'a Path,
    /// Servers, files of scores, and a limit on the records for an estimate.
    pub request: &'a Request,
    /// The records that were drawn, if not all are scored.
    pub only: Option<&'a RecordSet>,
    /// The task's splits. Only records that all of them hold out are counted.
    pub splits: &'a [Split],
}

/// The grades of the prompted models, and which columns they belong to.
#[derive(Debug, Default)]
pub(super) struct Prompted {
    graded: Option<Graded>,
    /// By column, whether its model is prompted.
    columns: Vec<bool>,
}

impl Trusted<'_> {
    /// Scores the records. Returns their sums, and what the owner should know.
    ///
    /// # Errors
    /// The models, the servers or the scores do not fit the data, or fail. Nothing has been charged.
    pub fn score(&self, host: &Context) -> anyhow::Result<(ScoredSums, Vec<String>)> {
        super::check_corpus(self.task, self.dataset)?;
        let spinner = host.spinner(&format!("reading {}", self.dataset.name));
        let file = self.open()?;
        spinner.finish_and_clear();
        let (sums, notes) = match &self.request.scores {
            Some((files, options)) => supplied::sums(self, (files, options), file, &host.secret())?,
            None => self.run(host, &file)?,
        };
        let (values, counts) = sums.finish()?;
        // Only a file of scores is refused for this, and with persons that would depend on who is admitted.
        if self.request.scores.is_some()
            && self.dataset.persons.is_none()
            && counts.records > 0
            && counts
                .models
                .iter()
                .all(|model| model.failed + counts.oversized.unwrap_or(0) == counts.records)
        {
            let message = format!("no model has a score for any of the {} records", counts.records);
            let notes = [
                notes,
                counts.oversized.map(|_| counts.warnings()).unwrap_or_default(),
            ]
            .concat();
            return Err(invalid([&[message], notes.as_slice()].concat().join("; ")).into());
        }
        let scored = ScoredSums {
            vendor_trust: false,
            isolation: None,
            admission: None,
            task: self.id,
            version: self.dataset.version.clone(),
            values,
            counts,
            label_map: self.dataset.label_map.clone(),
        };
        Ok((scored, notes))
    }

    /// Draws the records for [`Trusted::only`].
    ///
    /// # Errors
    /// Those of [`Drawn::records`].
    pub fn draw(&self, drawn: Drawn<'_>, secret: &[u8; 32]) -> Result<RecordSet, CommandError> {
        let roster = super::roster(self.task, &self.open()?, secret)?;
        Ok(drawn.records(&roster, self.dataset, 1)?.0)
    }

    /// The file with all its records.
    pub(super) fn open_whole(&self) -> Result<DatasetFile, CommandError> {
        crate::datasets::open(self.home, self.dataset)
    }

    fn open(&self) -> Result<DatasetFile, CommandError> {
        Ok(self
            .only
            .cloned()
            .into_iter()
            .fold(self.open_whole()?, DatasetFile::restricted_to))
    }

    /// The file once more, without checking it again if that is possible.
    fn again(&self, file: &DatasetFile) -> Result<DatasetFile, CommandError> {
        file.again().map_or_else(|| self.open(), Ok)
    }

    pub(super) fn question(&self) -> Question<'_> {
        let statistics = &self.task.statistics;
        Question::new(&statistics.slices, &statistics.extra)
    }

    fn selection(&self) -> Selection {
        Selection::limited(self.request.limit, self.records())
    }

    fn records(&self) -> usize {
        let all = usize::try_from(self.dataset.records).unwrap_or(usize::MAX);
        self.only.map_or(all, RecordSet::len)
    }

    /// Runs the models.
    fn run(&self, host: &Context, file: &DatasetFile) -> anyhow::Result<(Sums, Vec<String>)> {
        let statistics = &self.task.statistics;
        if statistics.extra.supplied.is_some() {
            // Its refusal names --scores.
            contributor::supports(self.task, Mode::Isolated)?;
        }
        let prompt = statistics.extra.prompt.as_ref().map(SignedPrompt::parse);
        let prompt = prompt.transpose()?;
        let is_prompted = |id: &RecordId| prompt.is_some() && host.generates_text(&id.to_string());
        let columns: Vec<bool> = statistics.releases.iter().map(is_prompted).collect();
        let part = |of_prompted: bool| {
            let ids = statistics.releases.iter().zip(&columns);
            ids.filter(move |(_, is_prompted)| **is_prompted == of_prompted)
                .map(|(id, _)| *id)
        };
        let needs_models = self.question().needs_models();
        let names: Vec<String> = part(false)
            .filter(|_| needs_models)
            .map(|id| id.to_string())
            .collect();
        let spinner = host.spinner("loading the models");
        let packaged = (!names.is_empty())
            .then(|| Models::find(host, &names, &spinner))
            .transpose()?;
        spinner.finish_and_clear();
        // What does not fit is refused before the slow language models are asked.
        if packaged.is_some() && prompt.as_ref().is_some_and(SignedPrompt::has_conversations) {
            return Err(invalid(
                "the challenge's prompts are conversations, but one of its models does not generate text",
            )
            .into());
        }
        if packaged.is_some() || !needs_models {
            self.check_labels(prompt.as_ref(), file)?;
        }
        let given = super::without_sizes(DatasetSchema::of(file), self.dataset);
        for signature in packaged.iter().flat_map(Models::signatures) {
            self.question()
                .fit(signature, None, (&self.dataset.name, &given))?;
        }
        let (own, external): (Vec<RecordId>, _) = (part(true).collect(), &statistics.extra.external);
        let graded = prompt.map(|prompt| {
            let records = (self.again(file)?, statistics.slices.as_slice(), &self.selection());
            prompt.grade(host, self.request, (&own, external), records)
        });
        let prompted = Prompted {
            graded: graded.transpose()?,
            columns: columns
                .iter()
                .copied()
                .chain(external.iter().map(|_| true))
                .collect(),
        };
        let (cache, secret) = (host.cache().ok(), host.secret());
        let bar = host.records_bar(&format!("scoring {}", self.dataset.name));
        let views = self.selection().count(self.records()) * statistics.slices.len();
        bar.set_length((views * names.len()) as u64);
        let advance =
            |done: Option<usize>| done.map_or_else(|| bar.set_position(0), |done| bar.inc(done as u64));
        let ask = async |entrants: &[Entrant]| {
            self.sums(entrants, &prompted, (file, &secret), cache.as_deref(), &advance)
                .await
        };
        let scored = match packaged {
            Some(models) => models.on_gpus().on_all_cores().ask(ask),
            None => Ok(fieldmark_pipeline::block_on(ask(&[]))??),
        };
        bar.finish_and_clear();
        scored
    }

    /// Packaged models are compared with the dataset's label column, which must be the one that a prompt expects.
    fn check_labels(&self, prompt: Option<&SignedPrompt>, file: &DatasetFile) -> Result<(), CommandError> {
        let statistics = &self.task.statistics;
        contributor::measurable(
            (&statistics.slices, &statistics.extra),
            &self.dataset.declaration(),
        )?;
        match (prompt.and_then(SignedPrompt::answer_column), file.label()) {
            (Some(answer), Some(label)) if !alike(answer, label) => Err(invalid(format!(
                "the challenge's labels are in the column '{answer}', but dataset '{}' has them in '{label}'; add it again with \
                 `fieldmark data add {}`",
                self.dataset.name,
                fieldmark_results::advised("--label", answer)
            ))),
            _ => Ok(()),
        }
    }

    /// Runs the packaged models, and adds up every record with the grades of the prompted ones. `advance` receives the number of
    /// further predictions, or `None` when the records are scored again.
    pub(super) async fn sums(
        &self,
        entrants: &[Entrant],
        prompted: &Prompted,
        (file, secret): (&DatasetFile, &[u8; 32]),
        cache: Option<&Path>,
        advance: &(dyn Fn(Option<usize>) + Sync),
    ) -> Result<(Sums, Vec<String>), CommandError> {
        let (question, selection) = (self.question().reading(file.reading()), self.selection());
        let given = super::without_sizes(DatasetSchema::of(file), self.dataset);
        // An estimate on fewer records must not remove the checkpoints of a run on all.
        let drawn = self.only.map(RecordSet::digest).unwrap_or_default();
        let run = format!(
            "{} {} {}{drawn}",
            self.id,
            self.dataset.version,
            selection.count(0)
        );
        let indexes = structured::indexes(entrants, question.extra, file, cache).await?;
        let candidate = |(entrant, index): (&Entrant, &Option<_>)| {
            let question = question.searching(index.as_ref());
            let fit = answers::fit(entrant, (&self.dataset.name, &given), &question)?;
            Ok(Candidate::guarded(
                fit,
                entrant,
                cache.map(|cache| (cache, run.as_str())),
            ))
        };
        let candidates: Vec<Candidate> = entrants
            .iter()
            .zip(&indexes)
            .map(candidate)
            .collect::<Result<_, CommandError>>()?;
        let bounds = candidates
            .first()
            .and_then(|first| Bounds::of(question.extra, &first.fit.decoder));
        let first = entrants.first().map(|entrant| &*entrant.signature);
        let conditions = SourceConditions::new(&question, (&given, file.reading()), first, None);
        let fits = entrants.iter().zip(&candidates);
        let fits = fits.filter_map(|(entrant, candidate)| Some((entrant.release.as_ref()?, &candidate.fit)));
        let rules = held_out::rules(self.splits, secret, &given, fits);
        let sums = loop {
            let (mut sums, mut at) = (Sums::new(&self.task.statistics, self.titles)?, 0);
            sums.drawn = self.only.cloned();
            let take = |predicted: &Predicted| {
                for (source, outputs) in predicted.records() {
                    if rules.iter().any(|rule| !rule.holds_out(source)) {
                        // It may have trained a model.
                    } else if bounds.is_some_and(|bounds| !bounds.admits(source)) {
                        sums.add_oversized(&question);
                    } else if let Some(views) = prompted.views(at, &question, &candidates, (source, outputs))
                    {
                        sums.add_under(&conditions.levels(source), &question, source, &views);
                    }
                    at += 1;
                }
                Ok(())
            };
            let reading = Reading::ahead(self.again(file)?, secret, selection.clone());
            match reading
                .predict(&candidates, question.slices, &|done| advance(Some(done)), take)
                .await
            {
                // Each model switches to single records at most once.
                Err(error) if error.code == SCORE_AGAIN => advance(None),
                result => break result.map(|()| sums)?,
            }
        };
        let mut notes = Vec::from_iter(prompted.graded.iter().flat_map(|graded| graded.notes.clone()));
        notes.extend(rules.first().map(|_| held_out::NOTE.to_owned()));
        for candidate in &candidates {
            // The report leaves even if a model has failed on every record.
            notes.extend(candidate.complete().unwrap_or_else(|error| vec![error.message]));
        }
        notes.extend(self.binding_notes(entrants, file));
        Ok((sums, notes))
    }

    fn binding_notes(&self, entrants: &[Entrant], file: &DatasetFile) -> Vec<String> {
        let terms = Terms {
            task: self.task,
            mode: Mode::Trusted,
            models: &Vec::from_iter(entrants.iter().map(|entrant| &*entrant.signature)),
            trains_network: false,
        };
        Vec::from_iter(
            terms
                .bind(self.dataset, Some(&file.profile().labels), Records::Unread)
                .lines(),
        )
    }
}

impl Prompted {
    /// The views of the record at this index, of each model in turn and by slice; `None` if the prompt cannot use it.
    fn views(
        &self,
        at: usize,
        question: &Question<'_>,
        candidates: &[Candidate],
        (source, outputs): (&Source, &[Option<Output>]),
    ) -> Option<Vec<Option<ViewOutcome>>> {
        let slices = question.slices.len().max(1);
        let mut packaged = candidates
            .iter()
            .zip(outputs.chunks(slices))
            .map(|(candidate, outputs)| {
                let views = question.slices.iter().zip(outputs);
                views.map(|(slice, output)| {
                    question.judged(&candidate.fit.decoder, (source, slice), output.as_ref())
                })
            });
        let Some(graded) = &self.graded else {
            return Some(packaged.flatten().collect());
        };
        let view = |grade: &Grade| match grade {
            Grade::Missing if question.extra.missing_views => None,
            Grade::Missing | Grade::Failed => Some(question.unanswered(source)),
            Grade::Score(score) => Some(ViewOutcome::of_score(*score)),
        };
        // A classifier is compared with language models by its score, not by its probabilities.
        let scored = |view: ViewOutcome| match view.failed {
            true => view,
            false => ViewOutcome {
                quality: f64::from(u8::from(view.correct)),
                ..view
            },
        };
        let (mut grades, mut views) = (graded.records.get(at)?.as_ref()?.chunks(slices), Vec::new());
        for is_prompted in &self.columns {
            if *is_prompted {
                views.extend(grades.next()?.iter().map(view));
            } else {
                views.extend(packaged.next()?.map(|view| view.map(scored)));
            }
        }
        Some(views)
    }
}
