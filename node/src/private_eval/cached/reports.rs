//! The report of a round from cached records: the training ones, or in an improvement's selection the held-out ones.

use fieldmark_fl::gradient::Shape;
use fieldmark_fl::head::last_layer::{LayerTraining, Row};
use fieldmark_fl::head::{Example, Head, HeadTraining};
use fieldmark_fl::holdout::{FRACTIONS, Outcome, Selector};
use fieldmark_fl::table::{Setup, TableTraining};
use fieldmark_node_core::series::campaigns::{Lesson, Trainer};

use crate::training::features::{self, Base, OwnGain, Record, Scores, Trainable};

/// The public inputs of a report, and what the owner's own scores need.
pub(super) struct Round<'a> {
    pub(super) base: &'a Base,
    pub(super) lesson: &'a Lesson,
    pub(super) shape: Shape,
    pub(super) dataset: &'a str,
    /// See [`Selector::threshold`].
    pub(super) threshold: Option<(usize, f64)>,
}

/// The values that are sent, and a selection's gains, which are not.
type Report = (Vec<i64>, Vec<OwnGain>);

impl Round<'_> {
    /// `None` if the lesson is not that of the base.
    pub(super) fn report(&self, mut records: Vec<Record>) -> Option<Report> {
        records.retain(|record| record.held_out == self.lesson.is_selection);
        records.sort_by_key(|record| record.person);
        let start = match &self.lesson.trainer {
            Trainer::Correction(setup, _) => return Some(self.correct(setup, &records)),
            Trainer::Head(start) | Trainer::HeadImprovement(start) => *start,
            Trainer::LastLayer(setup, basis) => {
                let Trainable::LastLayer(_, parent) = &self.base.trainable else {
                    return None;
                };
                let training =
                    LayerTraining::new((*setup, self.lesson.recipe), basis, parent, &self.lesson.released);
                return Some(self.train_layer(&training.ok()?, &records));
            }
            Trainer::Part | Trainer::Table(_) => return None,
        };
        let head = self.base.head()?;
        let training = features::replay(self.lesson, start, &head.linear);
        if self.lesson.is_selection {
            return Some(self.select(head, &training, &records));
        }
        let sizes = Vec::from_iter(self.persons(&records).map(<[_]>::len));
        let examples: Vec<Example> = records.into_iter().map(Record::into_example).collect();
        let mut rest = examples.as_slice();
        let persons = sizes.into_iter().filter_map(|size| rest.split_off(..size));
        Some((training.report_of_persons(self.shape, persons), Vec::new()))
    }

    /// The records of each person. More than the campaign counts were not declared.
    fn persons<'r>(&self, records: &'r [Record]) -> impl Iterator<Item = &'r [Record]> {
        let persons = records.chunk_by(|one, other| one.person.is_some() && one.person == other.person);
        persons.take(self.base.statistics.records_max as usize)
    }

    fn correct(&self, setup: &Setup, records: &[Record]) -> Report {
        let training = TableTraining::new(setup, &self.lesson.released).with_threshold(self.threshold);
        let rows = features::rows(&setup.layout, records);
        if !self.lesson.is_selection {
            return (training.report(self.shape, &rows), Vec::new());
        }
        let gains = self.gains(|fraction, scores| {
            let correction = training.correction(fraction);
            for (at, (cells, label)) in rows.iter().enumerate() {
                scores.add(label, &correction.predict(&setup.layout, cells, rows.parent(at)));
            }
        });
        (training.selection_report(self.shape, &rows), gains)
    }

    fn train_layer(&self, training: &LayerTraining<'_>, records: &[Record]) -> Report {
        fn row(record: &Record) -> Row<'_> {
            Row {
                input: record.features().unwrap_or_default(),
                label: record.label,
            }
        }
        let persons = self.persons(records).map(|own| own.iter().map(row));
        if !self.lesson.is_selection {
            return (
                training.report(self.shape, persons.map(Vec::from_iter)),
                Vec::new(),
            );
        }
        let persons = persons.map(|rows| rows.filter_map(|row| training.outcome(row)).collect());
        self.score(training.selector(), persons.collect())
    }

    fn select(&self, head: &Head, training: &HeadTraining, records: &[Record]) -> Report {
        let trained = training.result();
        let outcome = |record: &Record| {
            record.features().map(|features| Outcome {
                label: record.label,
                parent: head.linear.apply(features),
                corrected: trained.apply(features),
                findings: 0,
            })
        };
        let persons = Vec::from_iter(
            self.persons(records)
                .map(|own| Vec::from_iter(own.iter().filter_map(outcome))),
        );
        let range = self.base.statistics.extra.target_range.map(|range| range.ends());
        let mut selector = Selector::new(self.base.labels.len(), range);
        selector.counts_omissions = self.base.statistics.extra.counts_omissions;
        self.score(selector, persons)
    }

    /// The selection of a linear layer.
    #[expect(clippy::cast_possible_truncation, reason = "a layer has single precision")]
    fn score(&self, mut selector: Selector, persons: Vec<Vec<Outcome>>) -> Report {
        selector.threshold = self.threshold;
        let gains = self.gains(|fraction, scores| {
            for outcome in persons.iter().flatten() {
                let outputs = selector.outputs(outcome, fraction);
                // No probability may be subnormal, which is slow. A single output stays as it is.
                let least = outputs.iter().copied().fold(f64::MIN, f64::max) - 60.0;
                let outputs = Vec::from_iter(outputs.iter().map(|output| output.max(least) as f32));
                match self.base.statistics.extra.target_range {
                    Some(_) => scores.add(outcome.label, &outputs),
                    None => scores.add(outcome.label, &features::softmax(&outputs)),
                }
            }
        });
        (selector.report(self.shape, persons), gains)
    }

    /// `score` adds all records, as predicted with a fraction of the correction.
    fn gains(&self, score: impl Fn(f64, &mut Scores)) -> Vec<OwnGain> {
        let scores = |fraction| {
            let mut scores = Scores::new(self.threshold);
            score(fraction, &mut scores);
            scores
        };
        let parent = scores(0.0);
        let gain = |fraction| scores(fraction).gain(&parent, self.dataset, fraction);
        FRACTIONS.into_iter().filter_map(gain).collect()
    }
}
