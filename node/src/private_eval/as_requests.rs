//! A dataset in a feedback series: each record is scored once, and counts as a labelled request does.
//!
//! A challenge scores a view for every slice. A request has one input, which counts in its own slice and in `field`.

use std::borrow::Cow;

use fieldmark_fl::schema::ViewOutcome;
use fieldmark_node_core::io::Dataset;
use fieldmark_node_core::series::feedback;
use fieldmark_node_data::{ReadOptions, Source};
use fieldmark_protocol::task::{FIELD_SLICE, LevelSet, Task};

use super::judge::Question;
use super::served;
use super::sums::Sums;

/// The slice of a table without a column of slices.
const BASE_SLICE: &str = "clean";

/// The task as its models run on a dataset: a feedback window has one slice then, and no sample of unlabelled requests.
pub(super) fn scored_as<'t>(task: &'t Task, data: Option<&Dataset>) -> Cow<'t, Task> {
    match data.is_none_or(|data| feedback::is_served(task, &data.name)) {
        true => Cow::Borrowed(task),
        false => on_dataset(task),
    }
}

/// The same for any dataset.
pub(super) fn on_dataset(task: &Task) -> Cow<'_, Task> {
    if !task.scores_requests() {
        return Cow::Borrowed(task);
    }
    let mut task = task.clone();
    task.recurrence = None;
    task.statistics.slices = vec![FIELD_SLICE.to_owned()];
    task.statistics.extra.checks_labels = false;
    Cow::Owned(task)
}

/// Makes requests of the records of a dataset, and adds their outcomes to a report.
#[derive(Debug)]
pub(super) struct Requests<'a> {
    /// The question of the series, with all its slices.
    pub(super) question: Question<'a>,
    pub(super) reading: &'a ReadOptions,
    /// The classes of the first model.
    pub(super) classes: &'a [String],
}

impl Requests<'_> {
    /// Leaves a record one view, named `field`, and returns the slice that this had. It is the first of the series' slices that the
    /// record has, or else its base view. A corrupted copy is not a request.
    pub(super) fn keep_one_view(&self, source: &mut Source) -> Option<String> {
        let is_real = |name: &&str| self.reading.corruptions.iter().all(|rule| rule.slice != *name);
        let own = || source.views.keys().map(|name| &**name).filter(is_real);
        let named = (self.question.slices.iter().filter(|slice| *slice != FIELD_SLICE))
            .find_map(|slice| own().find(|name| name.eq_ignore_ascii_case(slice)));
        let base = self.reading.base.as_deref().unwrap_or(BASE_SLICE);
        let slice = named
            .or_else(|| own().min_by_key(|name| *name != base))
            .map(str::to_owned);
        let view = slice.as_deref().and_then(|slice| source.views.remove(slice));
        source.views = view.into_iter().map(|view| (FIELD_SLICE.into(), view)).collect();
        slice
    }

    /// Adds a record, given each model's outcome on its one view.
    pub(super) fn add(
        &self,
        sums: &mut Sums,
        (source, slice): (&Source, Option<&str>),
        outcomes: &[Option<ViewOutcome>],
        levels: &[LevelSet],
    ) {
        let question = &self.question;
        let Some(outcomes) = outcomes.iter().copied().collect::<Option<Vec<_>>>() else {
            return;
        };
        let (views, before) = (
            served::views(question, outcomes.len(), &outcomes, slice),
            sums.counts.records,
        );
        sums.add_under(levels, question, source, &views);
        if let Some(first) = outcomes.first()
            && sums.counts.records > before
            && !question.is_unlabelled(&source.target)
        {
            *sums.counts.labelled.get_or_insert(0) += 1;
            served::count_labelled(question, (first, source), self.classes, sums);
        }
    }
}
