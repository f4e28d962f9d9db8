//! What real models answered on real records, divided among the sites anew for every seed.

use super::draw::{below, uniform};
use super::moments::{Totals, released_mean};
use super::{Rehearsed, Site};
use crate::cast::to_usize;
use crate::schema::{Entry, EntryKind, MeasureError, RecordOutcome, Schema, pairs_of};
use libm::{log, pow, sqrt};
use rand_chacha::ChaCha8Rng;
use serde::{Deserialize, Serialize};

/// How records are divided among the sites.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Division {
    /// Every site has records like those of the whole file.
    Evenly,
    /// Every site has the records of the group with its name.
    ByGroup,
    /// Every site has a mixture of the groups of its own, drawn from a Dirichlet distribution with this concentration: the smaller,
    /// the more unlike the sites.
    Dirichlet(f64),
}

/// The measured answers of all models to every record, each record in a group.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Answers {
    /// What each record adds to the vector.
    rows: Vec<Vec<u32>>,
    groups: Vec<Group>,
    division: Division,
}

/// Records that belong together, with their means.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Group {
    name: String,
    records: Vec<usize>,
    /// Of the vector.
    mean: Vec<f64>,
}

/// What the records of a site are like in one simulation.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Pool {
    /// The part that each group has of them.
    parts: Vec<f64>,
    /// What a record of this site adds on average.
    pub(super) mean: Vec<f64>,
}

impl Answers {
    /// Measures the outcomes of all records. `group` names the group of each record; nothing where there are none.
    ///
    /// # Errors
    /// Outcomes that do not fit the schema.
    pub fn new(
        schema: &Schema,
        outcomes: &[RecordOutcome],
        group: Option<&[String]>,
        division: Division,
    ) -> Result<Self, MeasureError> {
        let mut rows = Vec::with_capacity(outcomes.len());
        for (record, outcome) in outcomes.iter().enumerate() {
            let mut sums = vec![0; schema.len()];
            schema.add(record, outcome, &mut sums)?;
            rows.push(
                sums.into_iter()
                    .map(|sum| u32::try_from(sum).unwrap_or(u32::MAX))
                    .collect(),
            );
        }
        let mut found = Self {
            rows,
            groups: Vec::new(),
            division,
        };
        let name = |record: usize| {
            group
                .and_then(|names| names.get(record))
                .cloned()
                .unwrap_or_default()
        };
        for record in 0..found.rows.len() {
            let name = name(record);
            match found.groups.iter_mut().find(|group| group.name == name) {
                Some(group) => group.records.push(record),
                None => found.groups.push(Group {
                    name,
                    records: vec![record],
                    mean: Vec::new(),
                }),
            }
        }
        let means: Vec<_> = found
            .groups
            .iter()
            .map(|group| found.mean(&group.records))
            .collect();
        found
            .groups
            .iter_mut()
            .zip(means)
            .for_each(|(group, mean)| group.mean = mean);
        Ok(found)
    }

    /// Number of records.
    #[must_use]
    pub fn records(&self) -> usize {
        self.rows.len()
    }

    /// The groups with their numbers of records, in the order of the file.
    pub fn groups(&self) -> impl Iterator<Item = (&str, usize)> {
        self.groups
            .iter()
            .map(|group| (group.name.as_str(), group.records.len()))
    }

    /// How they are divided.
    #[must_use]
    pub fn division(&self) -> Division {
        self.division
    }

    /// Whether its records are measured for this schema.
    #[must_use]
    pub fn fits(&self, schema: &Schema) -> bool {
        self.rows.iter().all(|row| row.len() == schema.len())
    }

    fn row(&self, record: usize) -> &[u32] {
        self.rows.get(record).map_or(&[], Vec::as_slice)
    }

    /// Whether a record adds to any of these entries.
    fn adds_to(&self, record: usize, entries: &[usize]) -> bool {
        let row = self.row(record);
        entries
            .iter()
            .any(|at| row.get(*at).is_some_and(|value| *value > 0))
    }

    fn mean(&self, records: &[usize]) -> Vec<f64> {
        let mut sum = vec![0.0; self.rows.first().map_or(0, Vec::len)];
        for record in records {
            sum.iter_mut()
                .zip(self.row(*record))
                .for_each(|(sum, value)| *sum += f64::from(*value));
        }
        sum.iter().map(|sum| sum / records.len().max(1) as f64).collect()
    }

    /// The parts that a site's records have of each group.
    fn mixture(&self, site: &Site, rng: &mut ChaCha8Rng) -> Vec<f64> {
        let size = |group: &Group| group.records.len() as f64;
        let mut parts: Vec<f64> = match self.division {
            Division::Evenly => self.groups.iter().map(size).collect(),
            Division::ByGroup => self
                .groups
                .iter()
                .map(|group| f64::from(u8::from(group.name == site.name)))
                .collect(),
            Division::Dirichlet(concentration) => {
                self.groups.iter().map(|_| gamma(concentration, rng)).collect()
            }
        };
        let sum: f64 = parts.iter().sum();
        parts
            .iter_mut()
            .for_each(|part| *part /= sum.max(f64::MIN_POSITIVE));
        parts
    }

    /// Gives every site its mixture of the groups, for all windows.
    pub(super) fn deal(&self, sites: &[Site], rng: &mut ChaCha8Rng) -> Vec<Pool> {
        let pool = |site| {
            let parts = self.mixture(site, rng);
            let mut mean = vec![0.0; self.rows.first().map_or(0, Vec::len)];
            for (group, part) in self.groups.iter().zip(&parts) {
                mean.iter_mut()
                    .zip(&group.mean)
                    .for_each(|(sum, mean)| *sum += part * mean);
            }
            Pool { parts, mean }
        };
        sites.iter().map(pool).collect()
    }

    /// All records in the order in which the sites of a window take them, by group.
    pub(super) fn shuffled(&self, rng: &mut ChaCha8Rng) -> Vec<Vec<usize>> {
        self.groups
            .iter()
            .map(|group| shuffled(&group.records, rng))
            .collect()
    }

    /// What a site measures of its records. They are taken from those that are left; once a group has none left, some of it come
    /// again. Positives beyond the task's limit do not enter the ranking metric.
    pub(super) fn report(
        &self,
        schema: &Schema,
        (pool, records): (&Pool, u32),
        left: &mut [Vec<usize>],
        rng: &mut ChaCha8Rng,
    ) -> Vec<u64> {
        let mut sums = vec![0u64; self.rows.first().map_or(0, Vec::len)];
        let (mut taken, mut part_before) = (0, 0.0);
        let mut drawn = Vec::new();
        for ((group, left), part) in self.groups.iter().zip(left).zip(&pool.parts) {
            part_before += part;
            let until = to_usize(libm::round(f64::from(records) * part_before));
            for _ in taken..until {
                let again = || group.records.get(below(group.records.len(), rng)).copied();
                drawn.extend(left.pop().or_else(again));
            }
            taken = until;
        }
        let (cells, mut positives_left) = positive_limit(schema);
        let left_out = without_positives(schema, &cells);
        if !cells.is_empty() {
            drawn = shuffled(&drawn, rng);
        }
        for record in drawn {
            let fewer = positives_left.checked_sub(self.adds_to(record, &cells).into());
            positives_left = fewer.unwrap_or(0);
            for ((sum, value), instead) in sums.iter_mut().zip(self.row(record)).zip(&left_out) {
                *sum += u64::from(instead.filter(|_| fewer.is_none()).unwrap_or(*value));
            }
        }
        sums
    }

    /// What a site's report adds on average.
    pub(super) fn totals(&self, rehearsed: &Rehearsed, site: &Site) -> Totals {
        let schema = &rehearsed.schema;
        let records = f64::from(rehearsed.counted(site));
        let own = self
            .groups
            .iter()
            .filter(|group| self.division != Division::ByGroup || group.name == site.name);
        let own: Vec<usize> = own.flat_map(|group| group.records.iter().copied()).collect();
        let (cells, positives_max) = positive_limit(schema);
        let positives = Vec::from_iter(own.iter().copied().filter(|record| self.adds_to(*record, &cells)));
        let expected = records * positives.len() as f64 / own.len().max(1) as f64;
        let left_out = (expected - f64::from(positives_max)).max(0.0);
        let kept = |(instead, (all, positive)): (Option<u32>, (f64, f64))| {
            let instead = instead.map_or(positive, f64::from);
            all + (instead - positive) * left_out / records.max(1.0)
        };
        let means = self.mean(&own).into_iter().zip(self.mean(&positives));
        let means = schema
            .entries()
            .iter()
            .zip(without_positives(schema, &cells).into_iter().zip(means).map(kept));
        let released = means.map(|(entry, mean)| released_mean(entry, records, mean));
        let vector = released.collect();
        let spread = pairs_of(schema.params().models).map(|(first, second)| {
            let apart = own
                .iter()
                .map(|record| self.score(schema, *record, first) - self.score(schema, *record, second));
            let (sum, squares) = apart.fold((0.0, 0.0), |(sum, squares), apart| {
                (sum + apart, squares + apart * apart)
            });
            let count = own.len().max(1) as f64;
            records * (squares / count - (sum / count) * (sum / count))
        });
        Totals {
            spread: spread.collect(),
            vector,
        }
    }

    /// A model's field score on one record.
    fn score(&self, schema: &Schema, record: usize, model: u16) -> f64 {
        let row = self.row(record);
        let cell = |slice| {
            row.get(schema.position(EntryKind::Correct { model, slice })?)
                .copied()
        };
        let sum: u32 = (0..schema.params().slices).filter_map(cell).sum();
        f64::from(sum) / f64::from(schema.score_steps()) / schema.slices() as f64
    }
}

/// The entries to which only positives add, and the most positives in a report. No entries without such a limit.
fn positive_limit(schema: &Schema) -> (Vec<usize>, u32) {
    let Some(most) = schema.params().statistics.extra.positives_max else {
        return (Vec::new(), u32::MAX);
    };
    let limits = schema.limits().into_iter().filter(|limit| limit.per_record == 0);
    (limits.flat_map(|limit| limit.entries).collect(), most)
}

/// What a record or person adds to each entry if their positive rows are left out; `None` where that changes nothing. `cells` are the
/// entries of [`positive_limit`].
fn without_positives(schema: &Schema, cells: &[usize]) -> Vec<Option<u32>> {
    let of_entry = |(at, entry): (usize, &Entry)| {
        let is_of_positives =
            cells.contains(&at) || matches!(entry.kind, EntryKind::Paired { stratum: 1, .. });
        is_of_positives.then_some(if entry.centred {
            entry.per_record_max / 2
        } else {
            0
        })
    };
    schema.entries().iter().enumerate().map(of_entry).collect()
}

fn shuffled(records: &[usize], rng: &mut ChaCha8Rng) -> Vec<usize> {
    let mut shuffled = records.to_vec();
    for last in (1..shuffled.len()).rev() {
        shuffled.swap(last, below(last + 1, rng));
    }
    shuffled
}

/// A draw from the gamma distribution of this shape (Marsaglia and Tsang 2000).
fn gamma(shape: f64, rng: &mut ChaCha8Rng) -> f64 {
    if shape < 1.0 {
        let boost = pow(1.0 - uniform(rng), 1.0 / shape);
        return gamma(shape + 1.0, rng) * boost;
    }
    let d = shape - 1.0 / 3.0;
    loop {
        let radius = sqrt(-2.0 * log(1.0 - uniform(rng)));
        let normal = radius * libm::cos(2.0 * core::f64::consts::PI * uniform(rng));
        let volume = pow(1.0 + normal / sqrt(9.0 * d), 3.0);
        if volume > 0.0 && log(1.0 - uniform(rng)) < normal * normal / 2.0 + d * (1.0 - volume + log(volume))
        {
            return d * volume;
        }
    }
}
