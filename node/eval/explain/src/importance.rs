//! How far the score falls when a column is shuffled among the records: permutation importance (Breiman, *Random forests*,
//! 2001), as scikit-learn's `permutation_importance` has it. Correlated columns are shuffled together as well, row by row.

use crate::model::ask_all;
use crate::overview::Metric;
use crate::parts::{pixels, region_name};
use crate::statistics::{Dice, Moments};
use crate::{
    Budget, Correlated, Example, ExplainError, Form, Importance, Input, Map, Model, Place, Setting, Shuffled,
};

/// Fewest records that are shuffled, where the data has as many.
const RECORDS_MIN: usize = 20;
/// Regions along a side of a table of pixels, where nobody says how many.
const SIDE: usize = 8;

/// What is shuffled at once.
#[derive(Debug)]
struct Group {
    columns: Vec<String>,
    places: Vec<Place>,
}

/// Shuffles the columns of records whose answers had these losses; nothing for texts and pictures.
pub(crate) fn shuffled<M: Model>(
    model: &mut M,
    (setting, budget): (&Setting, &Budget),
    (examples, losses): (&[Example], &[f64]),
    correlated: &[Correlated],
) -> Result<Option<Shuffled>, M::Error> {
    let (groups, map) = groups(setting, examples, correlated);
    if groups.is_empty() {
        return Ok(None);
    }
    let each = groups.len() * budget.repeats;
    let (count, least) = (
        (budget.shuffling / each).min(examples.len()),
        RECORDS_MIN.min(examples.len()),
    );
    if count < least {
        let (given, parts, needed) = (budget.shuffling, groups.len(), least * each);
        return Err(ExplainError::Budget { given, parts, needed }.into());
    }
    let drawn = Dice::new(setting.seed)
        .order(examples.len())
        .into_iter()
        .take(count);
    let some: Vec<(&Example, f64)> = drawn
        .filter_map(|at| Some((examples.get(at)?, *losses.get(at)?)))
        .collect();
    let trials = trials(&groups, &some, budget.repeats, setting.seed);
    model.begin("shuffling columns", trials.len());
    let rise = |at: usize, answer: crate::Answer| {
        let record = trials.get(at).map(|trial| trial.record);
        record.map_or(0.0, |(example, loss)| answer.loss(example.truth.as_ref()) - loss)
    };
    let rises = ask_all(model, trials.iter().map(Trial::input), rise)?;
    let mut totals = vec![0.0; each];
    for (trial, rise) in trials.iter().zip(rises) {
        if let Some(total) = totals.get_mut(trial.shuffle) {
            *total += rise;
        }
    }
    let scale = Metric::of(some.iter().map(|(example, _)| *example)).scale;
    let importance = |(group, totals): (&Group, &[f64])| {
        let falls = Moments::of(totals.iter().map(|total| total / scale));
        let half = falls.half_width();
        Importance {
            columns: group.columns.clone(),
            fall: falls.mean,
            error: falls.uncertainty().sqrt(),
            lo: falls.mean - half,
            hi: falls.mean + half,
        }
    };
    let mut columns: Vec<Importance> = groups
        .iter()
        .zip(totals.chunks(budget.repeats))
        .map(importance)
        .collect();
    if map.is_none() {
        columns.sort_by(|a, b| b.fall.total_cmp(&a.fall));
    }
    Ok(Some(Shuffled {
        records: count,
        repeats: budget.repeats,
        columns,
        map,
        questions: trials.len(),
    }))
}

/// A record with the values that a shuffle gave it.
#[derive(Debug)]
struct Trial<'a> {
    /// Counts the repeats of one group after the other.
    shuffle: usize,
    places: &'a [Place],
    record: (&'a Example, f64),
    donor: &'a Input,
}

impl Trial<'_> {
    fn input(&self) -> Input {
        let mut input = self.record.0.input.clone();
        self.places
            .iter()
            .for_each(|place| place.copy(self.donor, &mut input));
        input
    }
}

/// All records that shuffles change; the answers about the others are known.
fn trials<'a>(
    groups: &'a [Group],
    records: &[(&'a Example, f64)],
    repeats: usize,
    seed: u64,
) -> Vec<Trial<'a>> {
    let (mut dice, mut trials) = (Dice::new(!seed), Vec::new());
    let shuffles = groups
        .iter()
        .flat_map(|group| std::iter::repeat_n(group, repeats));
    for (shuffle, Group { places, .. }) in shuffles.enumerate() {
        let donors = dice
            .order(records.len())
            .into_iter()
            .filter_map(|at| records.get(at));
        for (record, (donor, _)) in records.iter().zip(donors) {
            if places
                .iter()
                .any(|place| place.differs(&record.0.input, &donor.input))
            {
                trials.push(Trial {
                    shuffle,
                    places,
                    record: *record,
                    donor: &donor.input,
                });
            }
        }
    }
    trials
}

fn groups(setting: &Setting, examples: &[Example], correlated: &[Correlated]) -> (Vec<Group>, Option<Map>) {
    match &setting.form {
        Form::Columns(columns) => {
            let alone = columns.iter().map(|column| Group {
                columns: vec![column.name.clone()],
                places: vec![column.place.clone()],
            });
            let together = correlated.iter().map(|group| {
                let members = columns
                    .iter()
                    .filter(|column| group.columns.contains(&column.name));
                Group {
                    columns: group.columns.clone(),
                    places: members.map(|column| column.place.clone()).collect(),
                }
            });
            (alone.chain(together).collect(), None)
        }
        Form::Pixels(shape) => {
            let side = setting.regions.unwrap_or(SIDE);
            let (across, down) = shape.grid(side);
            let group = |(at, places)| Group {
                columns: vec![region_name(at, across)],
                places,
            };
            let mut sums = vec![0.0; shape.numbers().unwrap_or(0)];
            for numbers in examples.iter().filter_map(|example| example.input.view.numbers()) {
                sums.iter_mut()
                    .zip(numbers)
                    .for_each(|(sum, number)| *sum += number);
            }
            let groups = pixels(shape, side).into_iter().enumerate().map(group);
            (
                groups.collect(),
                Some(Map::over(shape.picture(&sums), across, down)),
            )
        }
        Form::Texts(_) | Form::Picture => (Vec::new(), None),
    }
}
