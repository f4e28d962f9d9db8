//! The report of a round from cached records: the training ones, or in an improvement's selection the held-out ones.

mod structured;

use fieldmark_fl::gradient::Shape;
use fieldmark_fl::head::last_layer::{LayerTraining, Row};
use fieldmark_fl::head::{Example, Head, HeadTraining, Label, Linear};
use fieldmark_fl::holdout::{FRACTIONS, Groups, Outcome, Selector};
use fieldmark_fl::table::{Setup, TableTraining};
use fieldmark_node_core::series::campaigns::{Lesson, Trainer};
use fieldmark_prediction::ClassGroups;

use crate::training::features::{self, Base, OwnGain, Record, Scores, Trainable};

/// The public inputs of a report, and what the owner's own scores need.
pub(super) struct Round<'a> {
    pub(super) base: &'a Base,
    pub(super) lesson: &'a Lesson,
    pub(super) shape: Shape,
    pub(super) dataset: &'a str,
    /// The groups of the join's label map.
    pub(super) groups: &'a ClassGroups,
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
        if let Some(trained) = self.base.structured() {
            return self.of_structured(trained, &records);
        }
        if !self.groups.is_empty() {
            let groups = self.indices();
            for record in &mut records {
                record.label = self.grouped_label(&groups, record);
            }
        }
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
            Trainer::Part | Trainer::Table(_) | Trainer::Embedding(..) => return None,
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

    fn indices(&self) -> Groups {
        Groups::new(self.groups.indices(&self.base.labels))
    }

    /// A record's label, given that it has the first class of its group. An improvement trains on the class of that group that the
    /// parent finds likeliest, so that it does not unlearn the others. Overlapping groups have no loss, and count as unmatched.
    fn grouped_label(&self, groups: &Groups, record: &Record) -> Option<Label> {
        let Some(Label::Class(class)) = record.label else {
            return record.label;
        };
        if self.groups.overlaps(self.base.labels.get(class)?) {
            return None;
        }
        let follows_parent = self.base.improvement.is_some() && !self.lesson.is_selection;
        let features = record.features().filter(|_| follows_parent);
        let scored = |member| Some((member, self.parent_score(features?, member)?));
        let members = groups.members(class).filter_map(scored);
        let likeliest = members.min_by(|one, other| other.1.total_cmp(&one.1));
        Some(Label::Class(
            likeliest.map_or(groups.of(class), |(member, _)| member),
        ))
    }

    /// The parent's probability or logit of a class.
    fn parent_score(&self, features: &[f32], class: usize) -> Option<f32> {
        let logit = |layer: &Linear| {
            let row = layer.weights().chunks_exact(layer.dimension()).nth(class)?;
            let product: f32 = row
                .iter()
                .zip(features)
                .map(|(weight, value)| weight * value)
                .sum();
            Some(product + layer.bias().get(class)?)
        };
        match &self.base.trainable {
            Trainable::Correction(setup) => features.get(setup.layout.columns().len() + class).copied(),
            Trainable::Head(head) => logit(&head.linear),
            Trainable::LastLayer(_, parent) => logit(parent),
            Trainable::Structured(_) => None,
        }
    }

    /// The records of each person. More than the campaign counts were not declared.
    fn persons<'r>(&self, records: &'r [Record]) -> impl Iterator<Item = &'r [Record]> {
        let persons = records.chunk_by(|one, other| one.person.is_some() && one.person == other.person);
        persons.take(self.base.statistics.records_max as usize)
    }

    fn correct(&self, setup: &Setup, records: &[Record]) -> Report {
        let training = TableTraining::new(setup, &self.lesson.released)
            .with_threshold(self.threshold)
            .with_groups(self.indices());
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
        selector.counts_omissions = self.base.statistics.extra.counts_omissions();
        self.score(selector, persons)
    }

    /// The selection of a linear layer.
    #[expect(clippy::cast_possible_truncation, reason = "a layer has single precision")]
    fn score(&self, mut selector: Selector, persons: Vec<Vec<Outcome>>) -> Report {
        selector.threshold = self.threshold;
        selector.groups = self.indices();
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
            let mut scores = Scores::new(self.threshold, self.indices());
            score(fraction, &mut scores);
            scores
        };
        let parent = scores(0.0);
        let gain = |fraction| scores(fraction).gain(&parent, self.dataset, fraction);
        FRACTIONS.into_iter().filter_map(gain).collect()
    }
}

#[cfg(test)]
mod tests {
    use fieldmark_fl::holdout;
    use fieldmark_fl::table::Layout;
    use fieldmark_fl::training::Recipe;
    use fieldmark_node_data::{LabelMap, ReadOptions};
    use fieldmark_prediction::LabelRules;
    use fieldmark_protocol::RecordId;
    use fieldmark_protocol::campaign::{Improvement, Loss};
    use fieldmark_protocol::task::{ColumnLevels, GRID_STEPS, Task};

    use super::*;

    const RECORDS: u32 = 120;

    /// The reports of the histograms, a gradient round and the selection, and the company's own gains.
    fn campaign(groups: &ClassGroups, labels: [usize; 3]) -> Vec<Report> {
        let improvement = Improvement {
            columns: vec![ColumnLevels {
                name: "x".to_owned(),
                categories: Vec::new(),
                edges_micro: vec![0],
            }],
            classes: ["a", "b", "c"].map(str::to_owned).into(),
            ..Improvement::default()
        };
        let setup = Setup {
            layout: Layout::of_levels(&improvement.columns, &improvement.classes, None).unwrap(),
            rounds: 2,
            steps: GRID_STEPS,
            records_max: RECORDS,
            learning_rate: 0.5,
            noise: [1.0; 2],
        };
        let base = Base {
            trainable: Trainable::Correction(setup.clone()),
            labels: improvement.classes.clone(),
            improvement: Some(improvement.clone()),
            statistics: Task::example().statistics,
        };
        // The parent predicts each class in turn, and its records have the label at that place.
        let record = |at: usize| {
            let probabilities = (0..3).map(|class| if class == at % 3 { 0.8 } else { 0.1 });
            Record {
                views: vec![Some([1.0].into_iter().chain(probabilities).collect())],
                label: Some(Label::Class(labels[at % 3])),
                group: None,
                held_out: at.is_multiple_of(2),
                truncated: false,
                person: None,
            }
        };
        let mut released = Vec::new();
        let report = |is_selection| {
            let lesson = Lesson {
                campaign: RecordId::new([7; 32]),
                base: RecordId::new([8; 32]),
                parameters: Vec::new(),
                loss: Loss::CrossEntropy,
                recipe: Recipe {
                    clip: 1.0,
                    learning_rate: 0.5,
                    records: RECORDS,
                    rounds: 2,
                    steps: GRID_STEPS,
                },
                length: match is_selection {
                    true => holdout::current_length(3, 0),
                    false => setup.layout.length(2).unwrap(),
                },
                norm_max: RECORDS * GRID_STEPS,
                released: released.clone(),
                trainer: Trainer::Correction(setup.clone(), improvement.clone()),
                is_selection,
            };
            let round = Round {
                base: &base,
                lesson: &lesson,
                shape: lesson.shape().unwrap(),
                dataset: "d",
                groups,
                threshold: None,
            };
            let report = round.report((0..RECORDS as usize).map(record).collect()).unwrap();
            released.push(Vec::from_iter(report.0.iter().copied().map(i128::from)));
            report
        };
        [false, false, true].map(report).into()
    }

    #[test]
    fn an_improvement_keeps_the_classes_of_a_group_and_scores_any_of_them() {
        let reading = ReadOptions {
            label_map: LabelMap::new([("low".to_owned(), "a|b".to_owned())].into()),
            ..ReadOptions::default()
        };
        let groups = ClassGroups::stated(&LabelRules::of(&reading), &["a", "b", "c"].map(str::to_owned));
        let grouped = campaign(&groups, [0, 0, 2]);
        let exact = campaign(&ClassGroups::NONE, [0, 1, 2]);
        assert_eq!([&grouped[0].0, &grouped[1].0], [&exact[0].0, &exact[1].0]);
        let parent = Vec::from_iter(grouped[2].1[0].metrics.iter().map(|metric| metric.parent));
        let loss = -(2.0 * 0.9_f64.ln() + 0.8_f64.ln()) / 3.0;
        assert!((parent[0] - loss).abs() < 1e-4 && parent[1] == 1.0, "{parent:?}");
        // The second block starts with the parent's correct and incorrect predictions.
        let selection = &grouped[2].0;
        assert!(selection[6] > 0 && selection[7] == 0, "{selection:?}");
    }
}
