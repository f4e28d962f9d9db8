//! The mean per-record score of each model, or R² and the errors of a regressor: overall, by slice and by class.
//!
//! Without weights, intervals are those of [`Answers`], which are made for paired proportions. With weights, a [`Tally`] gives them.

use fieldmark_fl::paired::Answers;
use fieldmark_fl::registry::{Kind, MAE, MEAN_SCORE, Observation, R2, Setting, Tally};
use fieldmark_results::Weighting;
use fieldmark_scorers::ABSOLUTE_ERROR;

use crate::analysis::recoding::{CLASSES_MAX, Confusions};
use crate::errors::Errors;
use crate::metrics::Measured;
use crate::{Label, LabelMargins, RecordInfo, Row, RowPrediction, Scope};

/// How far apart two models' scores are on a row on which they disagree.
const DISPUTED: f64 = 0.5;

/// The sums of the per-record scores of all models.
#[derive(Debug)]
pub(crate) struct MeanScores {
    /// The metric of the overall scores.
    pub(crate) metric: String,
    pub(crate) is_regression: bool,
    /// With weights, it only counts records and persons.
    pub(crate) answers: Answers,
    pub(crate) models: Vec<ModelSums>,
    /// The weight of the rows by class code.
    pub(crate) class_weights: Vec<f64>,
    pub(crate) disagreements: u64,
    /// Of the current record.
    weight: f64,
    weighted: Option<Weighted>,
}

/// What is summed for one model besides its paired scores.
#[derive(Debug, Clone, Default)]
pub(crate) struct ModelSums {
    /// Scores are summed as if they were errors.
    slices: Vec<Errors>,
    pub(crate) overall: Errors,
    /// By class code: its weighted score on the rows of that class, and the weight of the rows for which it predicted it.
    pub(crate) classes: Vec<f64>,
    pub(crate) predicted: Vec<f64>,
    /// Complete if there are at most [`CLASSES_MAX`] classes.
    pub(crate) confusions: Confusions,
}

#[derive(Debug)]
struct Weighted {
    tally: Tally,
    /// The first positive weight. The others are divided by it, so that their squares stay finite.
    unit: Option<f64>,
    /// Over records.
    sum: f64,
    squares: f64,
    zeros: u64,
    /// The last row, kept for its allocation.
    row: Vec<Observation>,
}

impl MeanScores {
    pub(crate) fn new(scope: &Scope, is_weighted: bool) -> Self {
        let models = scope.models.len();
        let is_regression = scope.score == ABSOLUTE_ERROR.name;
        let setting = Setting {
            kind: Kind::Value,
            ..Setting::default()
        };
        let sums = ModelSums {
            slices: vec![Errors::default(); scope.slices.len()],
            ..ModelSums::default()
        };
        Self {
            metric: if is_regression { R2.name } else { &scope.score }.to_owned(),
            is_regression,
            answers: match is_regression {
                true => Answers::of_numbers(models),
                false => Answers::of_classes(models),
            },
            models: vec![sums; models],
            class_weights: Vec::new(),
            disagreements: 0,
            weight: 1.0,
            weighted: is_weighted.then(|| Weighted {
                tally: match is_regression {
                    true => Tally::new(setting, [&R2, &MAE], models),
                    false => Tally::new(setting, [&MEAN_SCORE], models),
                },
                unit: None,
                sum: 0.0,
                squares: 0.0,
                zeros: 0,
                row: Vec::new(),
            }),
        }
    }

    pub(crate) fn begin(&mut self, record: RecordInfo<'_>) {
        self.answers.begin_record_of(record.person);
        let Some(weighted) = &mut self.weighted else {
            return;
        };
        self.weight = match record.weight.unwrap_or(1.0) {
            0.0 => 0.0,
            weight => weight / *weighted.unit.get_or_insert(weight),
        };
        weighted.zeros += u64::from(self.weight == 0.0);
        weighted.sum += self.weight;
        weighted.squares += self.weight * self.weight;
        weighted.tally.begin_record_of(record.person);
        weighted.tally.weigh(self.weight);
    }

    pub(crate) fn add(&mut self, row: &Row<'_>) {
        let (class, target) = match row.label {
            Label::Class(code) => (code, 0.0),
            Label::Value(value) => (0, value),
            Label::Other => (0, 0.0),
        };
        let weight = self.weight;
        for (model, score) in self.models.iter_mut().zip(row.scores).filter(|_| weight > 0.0) {
            for slice in row.slices {
                if let Some(sums) = model.slices.get_mut(*slice) {
                    sums.add(target, *score, weight);
                }
            }
            if self.is_regression {
                model.overall.add(target, *score, weight);
            } else if !row.is_generated {
                *entry(&mut model.classes, class) += weight * score;
            }
        }
        if row.is_generated {
            return;
        }
        let scores = row.scores.iter().copied();
        if let Some(weighted) = &mut self.weighted {
            weighted.row.clear();
            weighted
                .row
                .extend(scores.clone().map(|score| Observation::Value {
                    target,
                    predicted: target + score,
                }));
            weighted.tally.add(&weighted.row);
        }
        if self.is_regression {
            return self.answers.number(target, scores);
        }
        self.disagreements += u64::from(is_disputed(scores.clone()));
        self.answers.scored(class, scores);
        *entry(&mut self.class_weights, class) += weight;
        for (model, prediction) in self.models.iter_mut().zip(row.predictions) {
            if let RowPrediction::Class { code, .. } = prediction {
                *entry(&mut model.predicted, *code) += weight;
                if class.max(*code) < CLASSES_MAX {
                    *model.confusions.entry((class, *code)).or_default() += weight;
                }
            }
        }
    }

    /// Regressors are shown by R², and compared by their absolute errors.
    pub(crate) fn measure(&mut self, margins: &LabelMargins) -> Measured {
        let (shown, compared) = match self.is_regression {
            true => (&R2, &MAE),
            false => (&MEAN_SCORE, &MEAN_SCORE),
        };
        let weighted =
            (self.weighted.as_mut()).map(|own| [shown, compared].map(|metric| own.tally.compare(metric)));
        let estimate = |model: usize| match &weighted {
            Some([shown, _]) => shown.estimate(model),
            None => self.answers.score(model),
        };
        let difference = |first, second, z| match &weighted {
            Some([_, compared]) => compared.difference_at(first, second, z),
            None => self.answers.difference_at(first, second, z),
        };
        let level = |(at, model): (usize, &ModelSums)| {
            model
                .overall
                .mean_absolute()
                .or_else(|| Some(estimate(at)?.value))
        };
        let levels = Vec::from_iter(self.models.iter().enumerate().map(level));
        let per_person = |model: usize| {
            self.answers
                .score_over_persons(model)
                .filter(|_| weighted.is_none())
        };
        let of_slice = |sums: &Errors| match self.is_regression {
            _ if !margins.identifies(&self.metric) => None,
            true => sums.explained(),
            false => sums.mean_absolute(),
        };
        let models = 0..self.models.len();
        let compared = if self.is_regression {
            MAE.name
        } else {
            &self.metric
        };
        Measured {
            metric: self.metric.clone(),
            values: models
                .clone()
                .map(|at| margins.estimate(&self.metric, estimate(at)))
                .collect(),
            per_person: models
                .map(|at| margins.estimate(&self.metric, per_person(at)))
                .collect(),
            slices: self
                .models
                .iter()
                .map(|model| model.slices.iter().map(of_slice).collect())
                .collect(),
            comparisons: margins.comparisons(compared, &levels, difference),
        }
    }

    pub(crate) fn weighting(&self, column: &str) -> Option<Weighting> {
        self.weighted.as_ref().map(|own| Weighting {
            column: column.to_owned(),
            effective_records: own.sum * own.sum / own.squares.max(f64::MIN_POSITIVE),
            zero_weight_records: own.zeros,
        })
    }
}

/// The entry of a class in a list that grows as codes appear.
#[expect(clippy::indexing_slicing, reason = "the list has just been extended")]
pub(crate) fn entry<T: Default>(by_class: &mut Vec<T>, code: u16) -> &mut T {
    if by_class.len() <= code.into() {
        by_class.resize_with(usize::from(code) + 1, T::default);
    }
    &mut by_class[usize::from(code)]
}

/// Whether one model is correct where another is not.
pub(crate) fn is_disputed(scores: impl Iterator<Item = f64>) -> bool {
    let (low, high) = scores.fold((f64::INFINITY, f64::NEG_INFINITY), |(low, high), score| {
        (low.min(score), high.max(score))
    });
    high - low >= DISPUTED
}
