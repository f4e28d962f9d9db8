//! Tables that hold predictions beside the ground truth, and how they are told from tables of scores if no name decides.

use std::borrow::Cow;

use fieldmark_node_data::whole_number;
use rustc_hash::FxHashSet;

use super::cell::{Cell, comparable};
use super::columns::{Column, names_of};
use super::names::{Role, is_bare_prediction, plain};
use super::probabilities::{Distribution, is_fraction};
use super::{Table, TableProblem};
use crate::Options;
use crate::predictions::ABSOLUTE_ERROR;

/// With more distinct whole numbers, labels are amounts, unless a model predicts this fraction of them exactly.
const NUMERIC_CLASSES_MAX: usize = 50;
const EXACT_SHARE_MIN: f64 = 0.25;

/// The column with the ground truth, and how predictions are compared with it.
pub(super) struct Target<'t> {
    pub(super) column: &'t Column,
    /// Its values, as [`Self::spelling`] gives them.
    values: FxHashSet<String>,
    /// Whether two of its values differ only in case.
    is_case_sensitive: bool,
}

/// Columns of predictions with their ground truth.
pub(super) struct Predicted<'t> {
    pub(super) target: Target<'t>,
    pub(super) columns: Vec<&'t Column>,
    /// Whether predictions are scored by their absolute error instead of by equality.
    pub(super) is_regression: bool,
    /// The probabilities of the models that have some.
    pub(super) distributions: Vec<Distribution<'t>>,
}

/// How the cells of a column agree with the ground truth.
struct Agreement<'t> {
    column: &'t Column,
    filled: usize,
    /// Cells that are the ground truth of some record.
    known: usize,
    /// Cells that are the ground truth of their own record.
    correct: usize,
    /// Cells that are the ground truth of their own record, and cannot be read as a score.
    correct_texts: usize,
}

/// The columns that hold predictions; `None` if the table holds scores.
pub(super) fn find<'t>(table: &'t Table, options: &Options) -> Result<Option<Predicted<'t>>, TableProblem> {
    let targets = table.targets();
    let is_stated = options.reading.label.is_some();
    let considered = if is_stated { 1 } else { targets.len() };
    let mut found = None;
    for column in targets.iter().take(considered) {
        let target = Target::of(table, column);
        let is_text = |row: &Vec<String>| Cell::of(column.cell(row)) == Cell::Text;
        if options.is_regression()
            && let Some(row) = table.rows.iter().position(is_text)
        {
            return Err(table.invalid_cell(column, row, "a number for regression"));
        }
        let mut columns = target.regression_columns(table, options);
        let is_regression = !columns.is_empty();
        if !is_regression {
            columns = match table.names_predictions {
                true => target.named_classes(table)?,
                false => target.predictions(table, options)?,
            };
        }
        if !columns.is_empty() {
            target.check_no_model_is_left(table, &columns)?;
            found = Some(Predicted {
                target,
                columns,
                is_regression,
                distributions: Vec::new(),
            });
            break;
        }
        if table.with(Role::Probability).is_none() {
            target.check_not_encoded(table, options)?;
        }
    }
    let has_scores = table.columns.iter().any(Column::may_be_scores);
    if targets.len() > 1 && !is_stated && (found.is_some() || !has_scores) {
        return Err(TableProblem::SeveralTargets(names_of(&targets)));
    }
    // Beside a stated ground truth, a column such as `answer` is the prediction.
    if let (None, false, [target, others @ ..]) = (&found, has_scores, targets.as_slice())
        && !others.is_empty()
    {
        found = Some(Predicted {
            target: Target::of(table, target),
            columns: others.to_vec(),
            is_regression: false,
            distributions: Vec::new(),
        });
    }
    found.map(|found| found.with_one_per_model(table)).transpose()
}

/// Whether unknown columns may be models: no column names the model, and none is called just `prediction`.
pub(super) fn has_model_columns(table: &Table, predictions: &[&Column]) -> bool {
    table.with(Role::Model).is_none() && !predictions.iter().any(|column| is_bare_prediction(&column.name))
}

impl Predicted<'_> {
    pub(super) fn metric(&self) -> &'static str {
        if self.is_regression {
            ABSOLUTE_ERROR
        } else {
            "accuracy"
        }
    }

    /// Of `response` and `prediction`, only the second is compared.
    fn with_one_per_model(mut self, table: &Table) -> Result<Self, TableProblem> {
        let is_long = table.with(Role::Model).is_some();
        let is_rival =
            |column: &Column| is_long || table.stated.is_empty() && is_bare_prediction(&column.name);
        let rivals: Vec<&Column> = self.columns.iter().copied().filter(|c| is_rival(c)).collect();
        if rivals.len() > 1 {
            let mut named = rivals
                .iter()
                .filter(|column| plain(&column.name).contains("pred"));
            let (Some(chosen), None) = (named.next(), named.next()) else {
                return Err(TableProblem::SeveralPredictions(names_of(&rivals)));
            };
            self.columns
                .retain(|column| !is_rival(column) || column.at == chosen.at);
        }
        Ok(self)
    }
}

impl<'t> Target<'t> {
    pub(super) fn of(table: &Table, column: &'t Column) -> Self {
        let cells = table.rows.iter().map(|row| column.cell(row));
        let exact: FxHashSet<&str> = cells.filter(|cell| !cell.is_empty()).collect();
        let folded: FxHashSet<String> = exact.iter().map(|cell| cell.to_lowercase()).collect();
        let mut target = Self {
            column,
            values: FxHashSet::default(),
            is_case_sensitive: folded.len() < exact.len() && column.cells.texts > 0,
        };
        target.values = exact
            .iter()
            .map(|cell| target.spelling(cell).into_owned())
            .collect();
        target
    }

    /// Its classes as the table first spells them, sorted as scikit-learn sorts them.
    pub(super) fn classes(&self, table: &Table) -> Vec<String> {
        let mut left = self.values.clone();
        let cells = table.rows.iter().map(|row| self.column.cell(row));
        let firsts = cells.filter(|cell| !left.is_empty() && left.remove(&*self.spelling(cell)));
        let mut classes = Vec::from_iter(firsts.map(str::to_owned));
        classes.sort_by_cached_key(|class| (self.spelling(class).parse::<i64>().ok(), class.clone()));
        classes
    }

    /// The number of its distinct values.
    pub(super) fn distinct(&self) -> usize {
        self.values.len()
    }

    /// Whether most cells of a column are classes of the ground truth.
    pub(super) fn is_predicted_by(&self, table: &Table, column: &'t Column) -> bool {
        self.agreement(table, column).is_mostly_known()
    }

    /// Whether a column has the classes of the ground truth, or two classes that mean the same.
    pub(super) fn has_values_of(&self, table: &Table, column: &'t Column) -> bool {
        is_binary(self.column) && is_binary(column) || self.is_predicted_by(table, column)
    }

    /// Whether the ground truth consists of texts that rarely repeat.
    pub(super) fn is_free_text(&self, table: &Table) -> bool {
        self.column.cells.texts > 0 && self.values.len() * 2 > table.rows.len()
    }

    /// A value without what does not change its meaning: case, Unicode form, a full stop, and the `.0` that pandas adds beside missing values.
    pub(super) fn spelling<'c>(&self, cell: &'c str) -> Cow<'c, str> {
        match whole_number(cell) {
            Some(whole) => whole.into(),
            None if self.is_case_sensitive => comparable(cell),
            None if cell
                .bytes()
                .all(|byte| byte.is_ascii() && !byte.is_ascii_uppercase()) =>
            {
                comparable(cell)
            }
            None => comparable(cell).to_lowercase().into(),
        }
    }

    /// Whether a prediction equals the ground truth. For two classes, `1`, `yes` and `True` are the same.
    pub(super) fn is_correct(&self, prediction: &str, truth: &str) -> bool {
        prediction == truth
            || self.spelling(prediction) == self.spelling(truth)
            || (is_binary(self.column)
                && !prediction.eq_ignore_ascii_case("error")
                && Cell::of(prediction) == Cell::of(truth))
    }

    fn agreement(&self, table: &Table, column: &'t Column) -> Agreement<'t> {
        let mut found = Agreement {
            column,
            filled: 0,
            known: 0,
            correct: 0,
            correct_texts: 0,
        };
        for row in &table.rows {
            let cell = column.cell(row);
            found.filled += usize::from(!cell.is_empty());
            if self.values.contains(&*self.spelling(cell)) {
                found.known += 1;
                let is_correct = self.is_correct(cell, self.column.cell(row));
                found.correct += usize::from(is_correct);
                found.correct_texts += usize::from(is_correct && Cell::of(cell) == Cell::Text);
            }
        }
        found
    }

    /// Whether the ground truth consists of numbers other than just 0 and 1.
    pub(super) fn is_numeric(&self) -> bool {
        let cells = &self.column.cells;
        cells.texts == 0 && cells.words == 0 && !cells.is_binary()
    }

    /// The columns that predict a continuous ground truth; none if the table holds classes or scores.
    fn regression_columns(&self, table: &'t Table, options: &Options) -> Vec<&'t Column> {
        let named = table
            .all(Role::Prediction)
            .filter(|c| c.cells.scores > c.cells.texts);
        let named: Vec<&Column> = named.collect();
        let is_stated = options.reading.label.is_some();
        let is_requested = options.is_regression() || options.metric.as_deref() == Some(ABSOLUTE_ERROR);
        let takes_others =
            (is_stated || is_requested) && (named.is_empty() || has_model_columns(table, &named));
        let is_model =
            |c: &&Column| named.contains(c) || (takes_others && c.role == Role::Other && c.may_be_scores());
        let columns: Vec<&Column> = table.columns.iter().filter(is_model).collect();
        let is_estimate = |column: &&'t Column| {
            let cells = &column.cells;
            let is_continuous =
                self.column.cells.is_continuous() || (cells.is_continuous() && cells.usual_magnitude() > 0);
            is_continuous && !cells.is_binary() && !self.agreement(table, column).is_mostly_known()
        };
        let is_inferred = || {
            options.metric.is_none()
                && options.target.is_none()
                && !table.all(Role::Metric).any(Column::may_be_scores)
                && (columns.iter().any(is_estimate) || self.has_amounts(table, &columns))
        };
        if options.is_regression() || self.is_numeric() && (is_requested || is_inferred()) {
            columns
        } else {
            Vec::new()
        }
    }

    /// Whether named predictions estimate amounts such as prices, although these are whole numbers. Answers to questions do not.
    fn has_amounts(&self, table: &Table, predictions: &[&'t Column]) -> bool {
        let labelled = self.column.cells.scores;
        let is_rarely_exact = |column: &&'t Column| {
            (self.agreement(table, column).correct as f64) < EXACT_SHARE_MIN * labelled as f64
        };
        table.names_predictions
            && table.with(Role::Text).is_none()
            && !plain(&self.column.name).contains("answer")
            && self.values.len() > NUMERIC_CLASSES_MAX.min(labelled / 2)
            && predictions.iter().all(is_rarely_exact)
    }

    /// The columns that are named as predicted classes. Refuses them if none has a class, and one that has codes in place of classes.
    fn named_classes(&self, table: &'t Table) -> Result<Vec<&'t Column>, TableProblem> {
        // Under a `--metric` that names per-record scores, probabilities have kept this role.
        let is_class = |column: &&Column| !is_fraction(column) || self.column.cells.fractional > 0;
        let columns = Vec::from_iter(table.all(Role::Prediction).filter(is_class));
        let has_class = |column: &&'t Column| {
            self.has_values_of(table, column) || self.agreement(table, column).known > 0
        };
        let has_any = columns.iter().any(has_class);
        let is_coded = |column: &Column| column.cells.texts == 0 && self.column.cells.texts > 0;
        let mut unusable = columns.clone();
        unusable.retain(|column| !has_class(column) && (!has_any || is_coded(column)));
        match unusable.is_empty() {
            true => Ok(columns),
            false => Err(TableProblem::NoClasses {
                columns: names_of(&unusable),
                target: self.column.name.clone(),
            }),
        }
    }

    /// Refuses a table of predictions in which a column of numbers that could be a model would be ignored.
    pub(super) fn check_no_model_is_left(
        &self,
        table: &Table,
        predictions: &[&Column],
    ) -> Result<(), TableProblem> {
        let could_be_model =
            |c: &&Column| c.may_be_scores() && (self.is_numeric() || c.cells.usual_magnitude() < 2);
        let left = table.all(Role::Other).filter(could_be_model);
        let left: Vec<&Column> = left.filter(|column| !predictions.contains(column)).collect();
        if left.is_empty() || !has_model_columns(table, predictions) {
            return Ok(());
        }
        Err(TableProblem::MixedColumns {
            target: self.column.name.clone(),
            predictions: names_of(predictions),
            others: names_of(&left),
        })
    }

    /// Refuses scores that could be the probabilities or the indices of classes, unless `--metric` is given.
    fn check_not_encoded(&self, table: &Table, options: &Options) -> Result<(), TableProblem> {
        let scores: Vec<&Column> = table.columns.iter().filter(|c| c.may_be_scores()).collect();
        let has_two_classes = self.values.len() == 2 || is_binary(self.column);
        // Classifiers call the probability of the positive class `score`.
        let is_metric =
            |c: &&Column| c.role == Role::Metric && !(has_two_classes && plain(c.metric_name()) == "score");
        if options.metric.is_some()
            || table.metric.is_some()
            || scores.is_empty()
            || scores.iter().any(is_metric)
        {
            return Ok(());
        }
        let has_classes = has_two_classes || self.values.len() * 2 <= table.rows.len();
        let is_fraction = |c: &&Column| c.cells.fractional > 0 && c.cells.usual_magnitude() == 0;
        let is_logit_or_percentage = |c: &&Column| c.cells.fractional > 0 || c.cells.highest > 20.0;
        let is_index = |c: &&Column| c.role == Role::Other && c.cells.is_binary() && c.cells.words == 0;
        if has_classes && self.values.len() == 1 && scores.iter().any(is_fraction) {
            return Err(TableProblem::OneClass(self.column.name.clone()));
        }
        if has_two_classes && options.reading.label.is_none() && scores.iter().any(is_fraction) {
            return Err(TableProblem::ProbabilitiesOrScores {
                columns: names_of(&scores),
                target: self.column.name.clone(),
            });
        }
        let kind = if (has_classes && scores.iter().any(is_fraction))
            || (has_two_classes && scores.iter().all(is_logit_or_percentage))
        {
            "predicted probabilities"
        } else if has_two_classes && options.reading.label.is_some() && scores.iter().any(is_index) {
            "class indices"
        } else {
            return Ok(());
        };
        Err(TableProblem::EncodedOrScores {
            columns: names_of(&scores),
            kind,
            target: self.column.name.clone(),
            metric: super::generic_metric(scores.iter().copied()),
        })
    }

    /// The columns that hold predictions of this ground truth; none if the table holds scores.
    fn predictions(&self, table: &'t Table, options: &Options) -> Result<Vec<&'t Column>, TableProblem> {
        let pool = table.columns.iter();
        let pool = pool.filter(|column| matches!(column.role, Role::Other | Role::Prediction));
        let pool: Vec<Agreement<'_>> = pool.map(|column| self.agreement(table, column)).collect();
        let scores: Vec<&Column> = table.columns.iter().filter(|c| c.may_be_scores()).collect();
        let predictions: Vec<&Column> = (pool.iter())
            .filter(|found| self.may_be_predictions(found))
            .map(|found| found.column)
            .collect();
        let has_classes = pool.iter().any(Agreement::is_clearly_predictions);
        let has_doubts = pool.iter().any(|found| self.is_doubtful(found));
        let metrics: Vec<&Column> = scores
            .iter()
            .copied()
            .filter(|c| c.role == Role::Metric)
            .collect();
        let is_ambiguous = match metrics.as_slice() {
            // Classifiers call their confidence `score`.
            [only] if plain(&only.name) == "score" && table.metric.is_none() => {
                has_classes && only.cells.fractional > 0 && self.values.len() * 2 <= table.rows.len()
            }
            [_, ..] => false,
            [] if scores.is_empty() => {
                let is_related = is_binary(self.column) || pool.iter().any(|found| found.known > 0);
                return Ok(if is_related { predictions } else { Vec::new() });
            }
            [] if has_classes => {
                let is_left = |c: &&Column| c.cells.usual_magnitude() == 0 && !predictions.contains(c);
                if !scores.iter().any(is_left) || has_model_columns(table, &predictions) {
                    return Ok(predictions);
                }
                true
            }
            [] if options.reading.label.is_some()
                && scores.iter().all(|c| is_binary(c))
                && is_binary(self.column) =>
            {
                let is_named = |c: &Column| c.role == Role::Prediction && c.cells.scores > c.cells.texts;
                let models = table
                    .columns
                    .iter()
                    .filter(|c| c.cells.is_binary() && (c.may_be_scores() || is_named(c)));
                return Ok(models.collect());
            }
            [] => has_doubts,
        };
        if !is_ambiguous || (options.metric.is_some() && options.reading.label.is_none()) {
            return Ok(Vec::new());
        }
        if options.reading.label.is_some() {
            return Ok(predictions);
        }
        let is_involved = |c: &&Column| predictions.contains(c) || scores.contains(c);
        let involved: Vec<&Column> = table.columns.iter().filter(is_involved).collect();
        Err(TableProblem::PredictionsOrScores {
            columns: names_of(&involved),
            target: self.column.name.clone(),
            metric: match scores.as_slice() {
                [only] if only.role == Role::Metric || !has_model_columns(table, &predictions) => {
                    only.name.clone()
                }
                several => super::generic_metric(several.iter().copied()).to_owned(),
            },
        })
    }

    /// Whether the column is a model, in a table of predictions.
    fn may_be_predictions(&self, found: &Agreement<'_>) -> bool {
        let column = found.column;
        found.filled > 0
            && (column.role == Role::Prediction
                || found.is_mostly_known()
                || found.correct_texts > 0
                || self.has_range_of(column)
                || (self.column.cells.words > 0 && column.cells.words > 0))
    }

    /// Whether a column that can be read as scores can be read as predictions too.
    fn is_doubtful(&self, found: &Agreement<'_>) -> bool {
        let cells = &found.column.cells;
        let is_alike = match cells.is_binary() {
            // Beside many classes, only 0 and 1 are scores.
            true => found.is_mostly_known() && (is_binary(self.column) || cells.words > 0),
            false => found.known == found.filled && self.values.len() * 2 <= found.filled,
        };
        let are_continuous = self.is_numeric() && self.column.cells.is_continuous() && cells.is_continuous();
        found.column.may_be_scores() && (is_alike || are_continuous || self.has_range_of(found.column))
    }

    /// Whether both columns hold numbers of a similar size above 1, such as stars or prices.
    pub(super) fn has_range_of(&self, column: &Column) -> bool {
        let (own, other) = (&self.column.cells, &column.cells);
        own.scores > own.texts
            && !is_binary(self.column)
            && column.may_be_scores()
            && other.highest > 1.0 + crate::scale::ROUNDING
            && other.highest * 2.0 >= own.highest
    }
}

/// Whether a column holds nothing but two classes that could also mean correct and incorrect.
pub(super) fn is_binary(column: &Column) -> bool {
    column.cells.is_binary() && column.cells.texts == 0
}

impl Agreement<'_> {
    fn is_mostly_known(&self) -> bool {
        self.known * 2 > self.filled
    }

    /// `gpt2_answer` does not count: it often accompanies the scores in `gpt2`.
    fn is_clearly_predictions(&self) -> bool {
        match self.column.role {
            Role::Prediction => is_bare_prediction(&self.column.name) && self.is_mostly_known(),
            _ => self.correct_texts > 0 || (self.is_mostly_known() && !self.column.may_be_scores()),
        }
    }
}
