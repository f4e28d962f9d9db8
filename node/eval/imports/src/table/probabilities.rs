//! Columns of predicted probabilities: which model and which class each belongs to.
//!
//! A class in a column's name decides, and then the order of `--labels`. Otherwise a single column is that of the positive class, and
//! several are matched to the sorted classes only if the predicted classes or a convention confirm that order.

use std::collections::BTreeMap;
use std::sync::Arc;

use fieldmark_eval::Probabilities;
use fieldmark_node_data::{alike, is_opposite};
use fieldmark_results::{LogRefusal, Sample, SampleWarning};
use serde_json::Value;

use super::cell::Cell;
use super::columns::{Column, names_of};
use super::names::{Role, is_in, plain, words};
use super::predicted::{Predicted, Target, has_model_columns, is_binary};
use super::runs::number;
use super::{Table, TableProblem};
use crate::Options;
use crate::error::list;

/// The words by which a name says that its column holds probabilities.
pub(super) const PROBABILITY: &str = "p prob probs proba probas probability probabilities";
/// Other words that name neither a model nor a class.
const FILLERS: &str = "score scores y pred predict predicted prediction predictions class label is of";
/// Words in the names of probabilities that no model predicted.
const NOT_PREDICTED: &str = "sample sampling inclusion selection review value log";
/// A [`separation`] that chance does not explain.
pub(super) const SEPARATION_MIN: f64 = 4.0;

/// The probabilities of one model.
pub(super) struct Distribution<'t> {
    /// The model's column of predicted classes, or else the first of `columns`.
    pub(super) model: &'t Column,
    /// The model's name; empty if it is named after the file.
    pub(super) name: String,
    /// One for each class, or only that of the second of two classes.
    pub(super) columns: Vec<&'t Column>,
    /// Empty if the probabilities are ignored.
    classes: Arc<[String]>,
    /// Whether the only column is the probability of whichever class was predicted.
    is_confidence: bool,
    /// How the classes were matched.
    pub(super) sample: Sample,
}

/// Whether a column has numbers between 0 and 1.
pub(super) fn is_fraction(column: &Column) -> bool {
    column.cells.fractional > 0
        && column.cells.scores > column.cells.texts
        && column.cells.usual_magnitude() == 0
}

/// Whether a column is named and filled like predicted probabilities.
pub(super) fn says_probability(column: &Column) -> bool {
    let is_output = column.role == Role::Prediction && column.cells.is_continuous();
    is_fraction(column)
        && (is_output || has_word(column, PROBABILITY))
        && !has_word(column, NOT_PREDICTED)
        && column.role != Role::Setting
}

pub(super) fn has_word(column: &Column, list: &str) -> bool {
    words(&column.name)
        .iter()
        .any(|word| is_in(list, word.trim_end_matches(char::is_numeric)))
}

/// Replaces a column of JSON lists or objects of probabilities with a column for each entry.
pub(super) fn unpack(table: &mut Table) {
    let is_named = |column: &&Column| {
        column.role != Role::Attribute
            && (has_word(column, PROBABILITY)
                || has_word(column, "scores")
                || table.stated.contains(&column.at))
    };
    for packed in Vec::from_iter(table.columns.iter().filter(is_named).cloned()) {
        let is_stated = table.stated.contains(&packed.at);
        let mut places = BTreeMap::new();
        for row in table
            .rows
            .iter_mut()
            .filter(|row| packed.cell(row).starts_with(['[', '{']))
        {
            let entries: Vec<(String, Value)> = match serde_json::from_str(packed.cell(row)) {
                Ok(Value::Array(values)) => (0_usize..).map(|at| format!("[{at}]")).zip(values).collect(),
                Ok(Value::Object(members)) => members
                    .into_iter()
                    .map(|(key, value)| (format!(".{key}"), value))
                    .collect(),
                _ => continue,
            };
            for (key, value) in entries {
                if places.len() > Probabilities::CLASSES_MAX {
                    break;
                }
                let at = *places.entry(key).or_insert_with_key(|key| {
                    let at = table.columns.len();
                    let name = format!("{}{key}", packed.name);
                    table.columns.push(Column {
                        at,
                        name,
                        role: if is_stated { Role::Prediction } else { Role::Detail },
                        metric: None,
                        ..packed.clone()
                    });
                    table.stated.extend(is_stated.then_some(at));
                    at
                });
                row.resize(table.columns.len(), String::new());
                row.splice(at..=at, [value.to_string()]);
            }
        }
        if let Some(column) = table.columns.get_mut(packed.at).filter(|_| !places.is_empty()) {
            column.role = Role::Unpacked;
        }
    }
}

/// Marks the columns of probabilities. Those whose names do not show it could be scores, and need a flag.
pub(super) fn assign_roles(table: &mut Table, options: &Options) {
    let is_stated = table.label.is_some() || options.needs_outputs || table.names_predictions;
    let is_metric =
        |c: &Column| c.may_be_scores() && (is_binary(c) || !is_in("score scores", &plain(c.metric_name())));
    let has_metrics = table.metric.is_some() || table.all(Role::Metric).any(is_metric);
    let Some(column) = table.ground_truth() else {
        return;
    };
    if options.metric.is_some()
        || options.is_regression()
        || has_metrics && !options.needs_outputs
        || column.cells.fractional > 0
        || !table.columns.iter().any(is_fraction)
    {
        return;
    }
    let target = Target::of(table, column);
    let classes = target.classes(table);
    if !(2..=Probabilities::CLASSES_MAX).contains(&classes.len()) {
        return;
    }
    let is_output = |c: &Column| table.names_predictions && c.role == Role::Prediction && is_fraction(c);
    let pool = table.columns.iter().filter(|c| {
        matches!(
            c.role,
            Role::Other | Role::Prediction | Role::Detail | Role::Metric
        ) && (is_output(c) || !has_word(c, NOT_PREDICTED))
            && !(c.role == Role::Metric && is_metric(c))
    });
    let is_named = |c: &&Column| {
        let is_class = is_fraction(c) && classes.iter().any(|class| alike(class, &c.name));
        let is_score = is_stated && is_fraction(c) && has_word(c, "score scores");
        let is_certain = has_word(c, PROBABILITY) && is_binary(c) && c.cells.words == 0;
        let (_, key) = split(c, &classes);
        let may_name_class =
            key.parse::<usize>().is_ok() || classes.contains(&key) || has_word(c, PROBABILITY);
        is_class
            || (is_output(c) || says_probability(c) || is_score || is_certain)
                && (classes.len() == 2 || may_name_class)
    };
    let mut found = Vec::from_iter(pool.clone().filter(is_named));
    let others = pool.filter(|c| matches!(c.role, Role::Other | Role::Prediction));
    let has_classes = others
        .clone()
        .any(|c| !is_fraction(c) && target.is_predicted_by(table, c));
    if found.is_empty() && is_stated && !has_classes {
        found.extend(
            others.filter(|c| {
                is_fraction(c) && (classes.len() == 2 || classes.contains(&split(c, &classes).1))
            }),
        );
    }
    let is_left = |c: &Column| c.may_be_scores() && c.cells.usual_magnitude() == 0 && !found.contains(&c);
    if !found.iter().any(|c| is_fraction(c)) || !is_stated && table.columns.iter().any(is_left) {
        return;
    }
    let found = Vec::from_iter(found.iter().map(|column| column.at));
    for column in &mut table.columns {
        if found.contains(&column.at) {
            column.role = Role::Probability;
        } else if column.role == Role::Metric {
            column.role = Role::Detail;
        }
    }
}

/// Adds the probabilities of a table to its predicted classes, if it has any. Those that belong to none are further models.
pub(super) fn add<'t>(
    table: &'t Table,
    found: Option<Predicted<'t>>,
    options: &Options,
) -> Result<Option<Predicted<'t>>, TableProblem> {
    let applies =
        table.with(Role::Probability).is_some() && !found.as_ref().is_some_and(|found| found.is_regression);
    let Some(column) = table.targets().first().copied().filter(|_| applies) else {
        return Ok(found);
    };
    let mut predicted = found.unwrap_or_else(|| Predicted {
        target: Target::of(table, column),
        columns: Vec::new(),
        is_regression: false,
        distributions: Vec::new(),
    });
    let matcher = Matcher {
        table,
        target: &predicted.target,
        classes: predicted.target.classes(table),
        options,
    };
    let groups = matcher.groups();
    let predictions = predicted.columns.clone();
    for (name, columns) in &groups {
        let own = columns.first().map(|column| stem(column, &matcher.classes));
        let is_alone = groups.len() == 1 && predictions.len() == 1;
        let prediction = predictions.iter().copied().find(|column| {
            let model = bare(&words(&column.name));
            let names = [bare(&words(name)), own.clone().unwrap_or_default()];
            names.contains(&model) || is_alone && (model.is_empty() || names.contains(&String::new()))
        });
        let is_taken = predicted
            .distributions
            .iter()
            .any(|other| Some(other.model) == prediction);
        let is_spare = prediction.is_none()
            && !predictions.is_empty()
            && match table.stated.is_empty() {
                true => own.is_some_and(|own| own.is_empty()) || !has_model_columns(table, &predictions),
                false => !columns.iter().any(|column| table.stated.contains(&column.at)),
            };
        let Some(model) = prediction
            .or(columns.first().copied())
            .filter(|_| !is_taken && !is_spare)
        else {
            continue;
        };
        match matcher.distribution(model, prediction.map_or(name, |column| &column.name), columns) {
            Ok(found) => {
                predicted.columns.extend(prediction.is_none().then_some(model));
                predicted.distributions.push(found);
            }
            // The predicted classes are enough, and a note lists the ignored columns.
            Err(_) if !predictions.is_empty() && !options.needs_outputs => {}
            Err(problem) => return Err(problem),
        }
    }
    if table.with(Role::Model).is_some() && predicted.columns.len() > 1 {
        return Err(TableProblem::SeveralPredictions(names_of(&predicted.columns)));
    }
    predicted
        .target
        .check_no_model_is_left(table, &predicted.columns)?;
    Ok(Some(predicted))
}

/// The words of a name that may name a model or a class.
pub(super) fn bare(words: &[String]) -> String {
    let kept = words
        .iter()
        .map(String::as_str)
        .filter(|word| !is_in(PROBABILITY, word) && !is_in(FILLERS, word));
    Vec::from_iter(kept).join("_")
}

/// A name as its model and its class: `new` and `fraud` for `new_p_fraud`. If it has no class, its last word takes that place.
pub(super) fn split(column: &Column, classes: &[String]) -> (String, String) {
    let mut name = words(&column.name);
    // `p0` is `p_0`.
    let last = name.pop().unwrap_or_default();
    match last.split_at(last.trim_end_matches(char::is_numeric).len()) {
        (word, index) if !index.is_empty() && bare(&[word.to_owned()]).is_empty() => {
            name.push(index.to_owned())
        }
        _ => name.push(last.clone()),
    }
    // Words have no signs, so `p_1` would also name the class -1, and `p_>50K` the class `<=50K`.
    let signed = |name: &str| String::from_iter(fieldmark_results::names::plain(name));
    let is_spelled = |class: &str| signed(&column.name).contains(&signed(class));
    let occurrences = classes.iter().filter_map(|class| {
        let own = words(class);
        let at = name.windows(own.len().max(1)).rposition(|part| part == own)?;
        (!class.starts_with('-') || is_spelled(class)).then_some((at..at + own.len(), class))
    });
    if let Some((place, class)) =
        occurrences.max_by_key(|(place, class)| (place.end, is_spelled(class), class.len()))
    {
        name.drain(place);
        return (bare(&name), class.clone());
    }
    let name = bare(&name);
    let (model, last) = name.rsplit_once('_').unwrap_or(("", &name));
    (model.to_owned(), last.to_owned())
}

/// The model in the name of a single column.
pub(super) fn stem(column: &Column, classes: &[String]) -> String {
    match split(column, classes) {
        (model, class) if classes.contains(&class) => model,
        _ => bare(&words(&column.name)),
    }
}

/// How many standard errors the numbers in `column` are higher for the labels of one class than for the others.
pub(super) fn separation(
    table: &Table,
    column: &Column,
    labels: &Column,
    is_class: impl Fn(&str) -> bool,
) -> f64 {
    let [mut all, mut inside, mut sum, mut sum_inside, mut squares] = [0.0_f64; 5];
    for row in table.rows.iter().filter(|row| !labels.cell(row).is_empty()) {
        if let Some(value) = number(column.cell(row)).map(f64::from) {
            let member = f64::from(is_class(labels.cell(row)));
            all += 1.0;
            inside += member;
            sum += value;
            sum_inside += member * value;
            squares += value * value;
        }
    }
    let variance = (squares / all - (sum / all).powi(2)).max(f64::EPSILON);
    (sum_inside - inside * sum / all) / (variance * inside * (1.0 - inside / all)).sqrt()
}

/// Whether some columns sum to 1 in every row. Allows for rounding to two decimals.
pub(super) fn sum_to_one(table: &Table, columns: &[&Column]) -> bool {
    let mut rows = table.rows.iter().filter_map(|row| values(columns, row));
    rows.all(|values| (values.iter().sum::<f32>() - 1.0).abs() <= 0.006 * columns.len() as f32)
}

/// The class that a word of a column's name means. Beside flags in `is_fraud`, `fraud` is true and `legit` false.
pub(super) fn class_named<'c>(target: &Target<'_>, classes: &'c [String], word: &str) -> Option<&'c String> {
    let topic = bare(&words(&target.column.name));
    let word = match is_binary(target.column) && !topic.is_empty() {
        true if alike(word, &topic) => "1",
        true if is_opposite(word, &topic) => "0",
        _ => word,
    };
    classes.iter().find(|class| target.is_correct(word, class))
}

/// Matches columns to the classes of a table.
struct Matcher<'m, 't> {
    table: &'t Table,
    target: &'m Target<'t>,
    classes: Vec<String>,
    options: &'m Options,
}

impl<'t> Matcher<'_, 't> {
    /// The name and the columns of each model. Columns belong together if their names differ only in the class, and they sum to 1.
    fn groups(&self) -> Vec<(String, Vec<&'t Column>)> {
        let mut by_model: BTreeMap<String, Vec<&Column>> = BTreeMap::new();
        for column in self.table.all(Role::Probability) {
            by_model
                .entry(split(column, &self.classes).0)
                .or_default()
                .push(column);
        }
        let mut groups = Vec::new();
        for (name, columns) in by_model {
            if self.classes.len() > 2 || columns.len() > 1 && sum_to_one(self.table, &columns) {
                groups.push((name, columns));
            } else {
                groups.extend(
                    columns
                        .into_iter()
                        .map(|column| (column.name.clone(), vec![column])),
                );
            }
        }
        groups.sort_by_key(|(_, columns)| columns.first().map(|column| column.at));
        groups
    }

    fn class_named(&self, word: &str) -> Option<&String> {
        class_named(self.target, &self.classes, word)
    }

    /// The classes in the order of [`Distribution::classes`], if the names of the columns state them.
    fn by_name(&self, columns: &[&Column]) -> Option<Vec<String>> {
        let keys = Vec::from_iter(columns.iter().map(|column| split(column, &self.classes).1));
        if let ([column], [key]) = (columns, keys.as_slice()) {
            // In `model_0` and `no_dropout`, the word is part of a model's name.
            let is_class = plain(&column.name) == plain(key)
                || has_word(column, PROBABILITY)
                    && words(&column.name)
                        .last()
                        .is_some_and(|last| last.ends_with(&plain(key)))
                || Cell::of(key) == Cell::Text;
            let class = self.class_named(key).filter(|_| is_class)?;
            let mut classes = self.ending_with(class);
            if has_word(column, "not non") && !words(class).iter().any(|word| is_in("not non", word)) {
                classes.reverse();
            }
            return Some(classes);
        }
        // A class may be missing from the labels.
        let named = Vec::from_iter(
            keys.iter()
                .map(|key| self.class_named(key).unwrap_or(key).clone()),
        );
        self.classes
            .iter()
            .all(|class| named.contains(class))
            .then_some(named)
    }

    fn ending_with(&self, last: &String) -> Vec<String> {
        let others = self.classes.iter().filter(|class| *class != last);
        others.chain([last]).cloned().collect()
    }

    /// The classes of `--labels` as the table spells them; empty without it.
    fn stated(&self) -> Vec<String> {
        let stated = self.options.reading.labels.iter();
        stated
            .map(|class| self.class_named(class).unwrap_or(class).clone())
            .collect()
    }

    /// Of two classes, the one that is positive by convention.
    fn usual_positive(&self) -> Option<&String> {
        let is_positive = |class: &&String| {
            self.classes
                .iter()
                .any(|other| is_opposite(other, class) || other == "-1" && other != *class)
                || is_binary(self.target.column) && Cell::of(class) == Cell::Score(1.0)
        };
        self.classes
            .iter()
            .find(is_positive)
            .filter(|_| self.classes.len() == 2)
    }

    fn unmatched(&self, columns: &[&Column], reason: &'static str) -> TableProblem {
        TableProblem::UnmatchedProbabilities {
            columns: names_of(columns),
            reason,
            class: self.classes.last().cloned().unwrap_or_default(),
        }
    }

    fn distribution(
        &self,
        model: &'t Column,
        name: &str,
        columns: &[&'t Column],
    ) -> Result<Distribution<'t>, TableProblem> {
        for column in columns {
            let is_invalid = |row: &Vec<String>| {
                !matches!(Cell::of(column.cell(row)), Cell::Empty | Cell::Score(0.0..=1.0))
            };
            if let Some(row) = self.table.rows.iter().position(is_invalid) {
                return Err(self.table.invalid_cell(column, row, "a probability from 0 to 1"));
            }
        }
        let stated = Some(self.stated()).filter(|stated| !stated.is_empty());
        // The 1 in `probs[1]` is a position, even if it is also a class.
        let is_list = columns.iter().all(|column| column.name.ends_with(']'));
        let named = self.by_name(columns).filter(|_| !is_list || stated.is_none());
        let width = named.as_ref().or(stated.as_ref()).unwrap_or(&self.classes).len();
        if width != columns.len().max(2) || width > 2 && !sum_to_one(self.table, columns) {
            return Err(self.unmatched(columns, "each class needs one column, and they must sum to 1"));
        }
        let mut found = Distribution {
            model,
            name: name.to_owned(),
            columns: columns.to_vec(),
            classes: named.unwrap_or_default().into(),
            is_confidence: false,
            sample: Sample::default(),
        };
        if found.classes.is_empty() {
            self.match_by_position(&mut found)?;
        } else if columns.len() > 1 && found.classes.iter().all(|class| number(class).is_some()) {
            // A number in a name may be a position or a rank.
            found.sample.scores_by_position = is_list;
            if found.has_prediction() {
                self.follow_predictions(&mut found)?;
            }
        }
        found.describe();
        Ok(found)
    }

    fn match_by_position(&self, found: &mut Distribution<'t>) -> Result<(), TableProblem> {
        found
            .columns
            .sort_by_key(|column| split(column, &[]).1.parse::<usize>().ok());
        let (stated, is_single) = (self.stated(), found.columns.len() == 1);
        let positive = self
            .usual_positive()
            .or_else(|| self.class_named(self.options.positive.as_deref()?));
        found.classes = match positive {
            _ if !stated.is_empty() => stated.as_slice().into(),
            Some(class) if is_single => self.ending_with(class).into(),
            _ => self.classes.as_slice().into(),
        };
        if found.has_prediction() {
            self.follow_predictions(found)?;
        } else if stated.is_empty() {
            if is_single && positive.is_none() {
                return Err(self.unmatched(
                    &found.columns,
                    "neither the name nor --positive says which class they belong to",
                ));
            }
            self.check_assumed(found)
                .map_err(|refusal| TableProblem::UnstatedClasses(refusal.into()))?;
        }
        found.sample.scores_by_position = !found.classes.is_empty();
        Ok(())
    }

    /// Refuses an order that no convention fixes, or that the labels contradict. Sorting and convention agree on `no` and `yes`.
    fn check_assumed(&self, found: &Distribution<'t>) -> Result<(), LogRefusal> {
        let unstated = || LogRefusal::UnstatedClassOrder {
            columns: names_of(&found.columns),
            classes: self.classes.clone(),
        };
        let ([other, class], Some(column)) = (&*found.classes, found.columns.last()) else {
            return Err(unstated());
        };
        if found.columns.len() > 1 && self.usual_positive() != Some(class) {
            return Err(unstated());
        }
        let is_class = |label: &str| self.target.is_correct(class, label);
        match separation(self.table, column, self.target.column, is_class) < -SEPARATION_MIN {
            true => Err(LogRefusal::InvertedProbabilities {
                column: column.name.clone(),
                class: class.clone(),
                other: other.clone(),
            }),
            false => Ok(()),
        }
    }

    /// Keeps the reading that the predicted classes confirm: the assumed order, the reverse of two classes, or a confidence.
    fn follow_predictions(&self, found: &mut Distribution<'t>) -> Result<(), TableProblem> {
        for _ in 0..2 {
            if self.agrees(found) {
                return Ok(());
            }
            found.classes = found.classes.iter().rev().cloned().collect();
        }
        let mut values = self
            .table
            .rows
            .iter()
            .filter_map(|row| values(&found.columns, row));
        if values.all(|values| matches!(values.as_slice(), [0.5..=1.0])) {
            found.is_confidence = true;
        } else if self.options.needs_outputs {
            return Err(self.unmatched(
                &found.columns,
                "by position, they disagree with the predicted classes",
            ));
        } else {
            found.classes = Arc::default();
            found.sample.warn(SampleWarning::IgnoredProbabilities {
                column: names_of(&found.columns).join("', '"),
                prediction: found.model.name.clone(),
            });
        }
        Ok(())
    }

    /// Whether nearly all predictions of each class are the likeliest class or, of two classes, on their side of some threshold.
    fn agrees(&self, found: &Distribution<'_>) -> bool {
        let mut by_model: BTreeMap<Option<&str>, Vec<(usize, Vec<f32>)>> = BTreeMap::new();
        let model = self.table.with(Role::Model);
        for row in &self.table.rows {
            let values = found
                .of_row(self.target, row)
                .map(|probabilities| probabilities.values);
            let rows = by_model.entry(model.map(|model| model.cell(row))).or_default();
            rows.extend(found.predicted(self.target, row).zip(values));
        }
        by_model.values().all(|rows| {
            let mut sorted = Vec::from_iter(rows.iter().filter_map(|(_, values)| values.last().copied()));
            sorted.sort_by(f32::total_cmp);
            let negatives = rows.iter().filter(|(class, _)| *class == 0).count();
            let below = sorted.get(negatives.saturating_sub(1));
            let above = sorted.get(negatives);
            let is_wrong = |(class, values): &&(usize, Vec<f32>)| match (class, values.as_slice()) {
                (0, [_, value]) if above.is_some() => Some(value) > below,
                (_, [_, value]) if above.is_some() && negatives > 0 => Some(value) < above,
                _ => values.iter().any(|value| Some(value) > values.get(*class)),
            };
            (0..found.classes.len()).all(|class| {
                let own = rows.iter().filter(|(predicted, _)| *predicted == class);
                own.clone().filter(is_wrong).count() * 20 <= own.count()
            })
        })
    }
}

fn values(columns: &[&Column], row: &[String]) -> Option<Vec<f32>> {
    columns.iter().map(|column| number(column.cell(row))).collect()
}

impl Distribution<'_> {
    /// The probabilities in a row; `None` if one is missing.
    pub(super) fn of_row(&self, target: &Target<'_>, row: &[String]) -> Option<Probabilities> {
        let mut values = values(&self.columns, row).filter(|_| !self.classes.is_empty())?;
        if let [only] = *values.as_slice() {
            values.insert(0, 1.0 - only);
        }
        if self.is_confidence && self.predicted(target, row)? == 0 {
            values.reverse();
        }
        Some(Probabilities {
            classes: Arc::clone(&self.classes),
            values,
            positive: None,
            is_multi_label: false,
        })
    }

    /// The class that a row states, or else the first of the likeliest ones; empty if it has no prediction.
    pub(super) fn class<'r>(&'r self, row: &'r [String], probabilities: Option<&Probabilities>) -> &'r str {
        if self.has_prediction() {
            return self.model.cell(row);
        }
        let values = probabilities.into_iter().flat_map(|found| &found.values);
        let likeliest = self
            .classes
            .iter()
            .zip(values)
            .min_by(|(_, one), (_, other)| other.total_cmp(one));
        likeliest.map_or("", |(class, _)| class)
    }

    /// Whether the probabilities are used. Every label is then one of their classes.
    pub(super) fn has_classes(&self) -> bool {
        !self.classes.is_empty()
    }

    fn has_prediction(&self) -> bool {
        self.model.role != Role::Probability
    }

    /// The index of the class that a row states.
    fn predicted(&self, target: &Target<'_>, row: &[String]) -> Option<usize> {
        self.classes
            .iter()
            .position(|class| target.is_correct(self.model.cell(row), class))
    }

    /// States the match in the sample.
    fn describe(&mut self) {
        let meaning = match (self.columns.as_slice(), &*self.classes) {
            (_, []) => return,
            _ if self.is_confidence => "is read as the probability of the predicted class".to_owned(),
            ([_], [_, class]) => format!("is read as the probability of `{class}`"),
            (_, classes) if self.sample.scores_by_position => {
                format!("are matched by position to {}", list(classes))
            }
            (_, classes) => format!("are read as the probabilities of {}", list(classes)),
        };
        self.sample
            .notes
            .push(format!("{} {meaning}.", list(&names_of(&self.columns))));
        self.sample.score_classes = self.classes.to_vec();
    }
}

#[cfg(test)]
mod tests;
