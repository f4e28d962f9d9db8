//! Groups of classes in a report. They follow from the join's label map, the task and the model, and never from a record.

use std::sync::Arc;

use fieldmark_fl::registry::{Definition, Observation};
use fieldmark_fl::schema::ViewOutcome;
use fieldmark_node_data::{ReadOptions, Target};
use fieldmark_prediction::{ClassGroups, Decoder, LabelRules, Prediction};
use fieldmark_protocol::task::{ScoreKind, Statistic};

use super::Question;

/// The statistics that need one true class for each record.
const BY_TRUE_CLASS: [Statistic; 7] = [
    Statistic::Confusion,
    Statistic::CalibrationBins,
    Statistic::Brier,
    Statistic::LogLoss,
    Statistic::ScoreHistogram,
    Statistic::Wins,
    Statistic::GroupConfusion,
];

impl Question<'_> {
    /// The same task, with the groups that a file's label map has among these classes.
    pub(in crate::private_eval) fn grouping(self, options: &ReadOptions, classes: &[String]) -> Self {
        let extra = self.extra;
        let positive = extra.positive.and_then(|at| extra.classes.get(usize::from(at)));
        let groups = ClassGroups::stated(&LabelRules::of(options), classes);
        // In a multi-label task, the separator joins the labels of one record.
        let is_multi_label = extra.ranking.as_ref().is_some_and(|ranking| ranking.multi_label);
        Self {
            groups: Arc::new(match is_multi_label {
                true => ClassGroups::NONE,
                false => groups.named_after(positive),
            }),
            ..self
        }
    }

    /// What the task measures that overlapping groups leave undefined; `None` if it measures only accuracy and recall.
    pub(in crate::private_eval) fn needs_distinct_groups(&self) -> Option<&'static str> {
        let extra = self.extra;
        let metric = extra
            .ranking
            .as_ref()
            .and_then(|own| Definition::named(&own.metric));
        let metric = metric.filter(|metric| !metric.needs_only_correctness());
        let has_statistics = BY_TRUE_CLASS.iter().any(|own| extra.collected.contains(own));
        (metric.map(|metric| metric.title))
            .or((extra.score != ScoreKind::Correct).then_some("the task's score"))
            .or((extra.threshold_micro > 0).then_some("the task's threshold"))
            .or(has_statistics.then_some("the task's statistics"))
    }

    /// The class or group of a label, as a model's decoder names it.
    pub(in crate::private_eval) fn class_of<'c>(
        &'c self,
        decoder: &'c Decoder,
        label: &str,
    ) -> Option<&'c str> {
        let classes = self.label_classes(decoder.ungrouped_classes());
        Some(decoder.groups().name(self.rules.class(label, classes)?))
    }

    /// The class that stands for the group of one of the task's classes.
    pub(in crate::private_eval) fn group_of<'c>(&'c self, class: &'c str) -> &'c str {
        self.groups.name(class)
    }

    /// The class or group of a label among the task's classes.
    pub(super) fn task_class(&self, label: &str) -> Option<&str> {
        Some(self.group_of(self.rules.class(label, &self.extra.classes)?))
    }

    pub(super) fn groups_for(&self, decoder: &Decoder) -> ClassGroups {
        match decoder {
            _ if !self.groups.is_empty() || !self.extra.classes.is_empty() => (*self.groups).clone(),
            Decoder::Word(_) => ClassGroups::of_words(&self.rules, []),
            _ => ClassGroups::stated(&self.rules, decoder.classes()),
        }
    }

    /// Whether a label's group overlaps with another, in a task that then cannot score it. A join with such a map is refused, but an
    /// earlier consent may have one.
    pub(super) fn is_undefined(&self, decoder: &Decoder, label: &str) -> bool {
        let groups = decoder.groups();
        // A campaign's comparison gets only the first class of a label.
        let is_undefined =
            self.needs_distinct_groups().is_some() || self.rules.stated_labels().next().is_none();
        let class = || self.class_of(decoder, label).or(self.rules.stated(label));
        groups.has_overlaps() && is_undefined && groups.overlaps(class().unwrap_or(label))
    }

    /// Counts a prediction as correct if it is any of the classes of a label whose group overlaps. The prediction stays as it is.
    pub(super) fn with_alternatives(
        &self,
        decoder: &Decoder,
        (target, prediction): (&Target, &Prediction),
        mut view: ViewOutcome,
    ) -> ViewOutcome {
        let Some(label) = target.class().filter(|_| decoder.groups().has_overlaps()) else {
            return view;
        };
        let predicted = prediction.text().unwrap_or_default().into_owned();
        view.correct |= self.rules.lists(label, &predicted);
        if let Some(claim) = view.claim.as_mut().filter(|_| view.correct) {
            claim.is_right = true;
            claim.is_in_top_five = claim.is_in_top_five.map(|_| true);
        }
        if let Observation::Class(own) = view.observation {
            let (classes, hit) = (self.extra.classes.len(), view.correct.then_some(own.truth));
            view.observation = Observation::without_scores(classes, own.truth, hit, self.extra.positive);
        }
        view
    }
}
