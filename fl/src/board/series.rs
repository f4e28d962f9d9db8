//! A board over many windows of one layout: each window's scores, and those of all pooled.
//!
//! The view is kept as windows arrive, in any order: a window's scores are computed once, and the
//! pool is a sum of integers, so adding one window costs two tables whatever the number of windows
//! before it, and the view equals the one computed from scratch, byte for byte.
//!
//! A ranking metric's pool can leave out windows with too few records, which add mostly noise. The choice reads only the
//! record counts, whose noise is independent of the metric's sums, so intervals keep their coverage. A mean score divides by
//! those counts and would be biased by the choice, so its pool has every window.
//!
//! No pool has a window whose labels cannot identify its scores.

use super::{
    BoardError, BoardInput, LabelBias, NoisyCount, Participation, ScoreTable, names, tabulate, weighted_board,
};
use crate::interval::{Interval, Release, Score, Weights};
use crate::rank::{Comparison, RankSet};
use crate::registry::Ranked;
use crate::schema::{Schema, SchemaParams};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// One window's aggregate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SeriesWindow {
    /// The sum of all aggregators' shares.
    pub aggregate: Vec<i128>,
    /// Noise of one aggregator.
    pub sigma_squared: u64,
    /// Number of aggregators.
    pub aggregators: u8,
    /// Accepted reports.
    pub contributors: u64,
}

/// What a window adds to a trend.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WindowScores {
    /// Field score of each model.
    pub fields: Vec<Score>,
    /// `slices[model][slice]`.
    pub slices: Vec<Vec<Score>>,
    /// Ranks that each model can have.
    pub ranks: Vec<RankSet>,
    /// All pairwise differences of field scores.
    #[serde(skip)]
    pub comparisons: Vec<Comparison>,
    /// Interval of each field score for comparisons with other windows.
    pub across: Vec<Option<Interval>>,
    /// Records in all reports together.
    pub records: NoisyCount,
    /// Accepted reports.
    pub contributors: u64,
    /// The metric of the scores, unless they are mean scores.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ranked: Option<Ranked>,
    /// Present if the labels are not a random sample.
    #[serde(skip)]
    pub label_bias: Option<LabelBias>,
}

impl WindowScores {
    /// How many took part.
    #[must_use]
    pub fn participation(&self) -> Participation {
        Participation {
            contributors: self.contributors,
            records: self.records,
        }
    }
}

impl From<ScoreTable> for WindowScores {
    fn from(table: ScoreTable) -> Self {
        let scores = |row: &super::Row| row.slices.iter().map(|slice| slice.score).collect();
        Self {
            fields: table.rows.iter().map(|row| row.field).collect(),
            slices: table.rows.iter().map(scores).collect(),
            ranks: table.rows.iter().map(|row| row.rank).collect(),
            across: table.rows.iter().map(|row| row.across).collect(),
            comparisons: table.comparisons,
            records: table.records,
            contributors: table.contributors,
            ranked: table.ranked,
            label_bias: None,
        }
    }
}

/// The view: windows in the order of their keys, and all of them pooled.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct SeriesTable<'a, K: Ord> {
    /// Each window's scores.
    pub windows: &'a BTreeMap<K, WindowScores>,
    /// The table of the pooled windows; nothing before the first.
    pub pooled: Option<ScoreTable>,
}

/// Windows of one layout, kept as they arrive. Memory grows by about 2 KB a window for three models
/// and five slices.
///
/// ```
/// use fieldmark_fl::board::{Series, SeriesWindow};
/// use fieldmark_fl::schema::{Schema, SchemaParams, Statistics};
/// let schema = SchemaParams { models: 1, slices: 1, cap: 100, statistics: Statistics::default() };
/// let mut series = Series::new(vec!["hare".into()], vec!["clean".into()], schema)?;
/// let weight = i128::from(Schema::new(&schema)?.entries()[0].weight);
/// let window = SeriesWindow { aggregate: vec![500 * weight, 0], sigma_squared: 10, aggregators: 3, contributors: 5 };
/// assert!(series.insert(1u64, &window)?);
/// assert!(!series.insert(1u64, &window)?);
/// assert_eq!(series.view().windows.len(), 1);
/// # Ok::<(), fieldmark_fl::board::BoardError>(())
/// ```
#[derive(Clone, Debug)]
pub struct Series<K: Ord> {
    schema: Schema,
    template: BoardInput,
    weights: Weights,
    windows: BTreeMap<K, WindowScores>,
    all: Pool,
    /// The windows that have enough records for a score; unused for mean scores.
    filled: Pool,
}

/// The sum of some windows.
#[derive(Clone, Debug, Default)]
struct Pool {
    sum: Vec<i128>,
    noise_variance: u128,
    contributors: u64,
}

impl Pool {
    fn add(&mut self, window: &SeriesWindow) {
        self.sum.resize(window.aggregate.len(), 0);
        for (sum, value) in self.sum.iter_mut().zip(&window.aggregate) {
            *sum = sum.saturating_add(*value);
        }
        self.noise_variance += u128::from(window.sigma_squared) * u128::from(window.aggregators);
        self.contributors = self.contributors.saturating_add(window.contributors);
    }

    /// `None` before the first window.
    fn release(&self, schema: &Schema) -> Option<Release> {
        Release::with_noise(schema, &self.sum, self.noise_variance).ok()
    }

    fn has_records(&self, schema: &Schema) -> bool {
        self.release(schema)
            .is_some_and(|release| (0..schema.params().slices).any(|slice| release.shows(slice)))
    }

    /// The number of views relative to the noise.
    fn signal_to_noise(&self, schema: &Schema) -> Option<f64> {
        let release = self.release(schema)?;
        let counts = (0..schema.params().slices).map(|slice| release.views(slice));
        Some(counts.map(|views| views.value / libm::sqrt(views.variance)).sum())
    }
}

impl<K: Ord> Series<K> {
    /// No windows yet.
    ///
    /// # Errors
    /// An invalid layout or the wrong number of names.
    pub fn new(models: Vec<String>, slices: Vec<String>, schema: SchemaParams) -> Result<Self, BoardError> {
        let layout = Schema::new(&schema)?;
        names("models", layout.models(), models.len())?;
        names("slices", layout.slices(), slices.len())?;
        Ok(Self {
            weights: Weights::equals(slices.len()),
            template: BoardInput {
                models,
                slices,
                schema,
                aggregate: Vec::new(),
                sigma_squared: 0,
                aggregators: 0,
                contributors: 0,
            },
            schema: layout,
            windows: BTreeMap::new(),
            all: Pool::default(),
            filled: Pool::default(),
        })
    }

    /// Adds a window; whether it was new. A key that is there already changes nothing.
    ///
    /// # Errors
    /// A vector that does not fit the layout, which changes nothing either.
    pub fn insert(&mut self, key: K, window: &SeriesWindow) -> Result<bool, BoardError> {
        if self.windows.contains_key(&key) {
            return Ok(false);
        }
        let input = BoardInput {
            aggregate: window.aggregate.clone(),
            sigma_squared: window.sigma_squared,
            aggregators: window.aggregators,
            contributors: window.contributors,
            ..self.template.clone()
        };
        let mut scores = WindowScores::from(weighted_board(&input, &self.weights)?);
        let mut alone = Pool::default();
        alone.add(window);
        scores.label_bias = (alone.release(&self.schema)).and_then(|release| release.label_bias().cloned());
        if !scores.label_bias.as_ref().is_some_and(LabelBias::hides_scores) {
            self.all.add(window);
        }
        if scores.ranked.is_some() && alone.has_records(&self.schema) {
            self.filled.add(window);
        }
        self.windows.insert(key, scores);
        Ok(true)
    }

    /// Adds a window with results for each site; whether it was new. It stays out of the pool, which would mix the sites.
    pub fn insert_sites(&mut self, key: K, release: &Release) -> bool {
        let input = BoardInput {
            contributors: release.sites().len() as u64,
            ..self.template.clone()
        };
        self.windows
            .insert(key, tabulate(release, &input).into())
            .is_none()
    }

    /// The scores of a window that was added.
    pub fn window(&self, key: &K) -> Option<&WindowScores> {
        self.windows.get(key)
    }

    /// Whether the pool has enough records for a score on some slice.
    pub fn has_records(&self) -> bool {
        self.pool().has_records(&self.schema)
    }

    /// Whether the pool's labels cannot identify its scores. That can show only when several windows are added up.
    pub fn is_unidentified(&self) -> bool {
        (self.pool().release(&self.schema)).is_some_and(|release| release.is_unidentified())
    }

    /// Many small windows can together outweigh their noise, and are then kept.
    fn pool(&self) -> &Pool {
        if self.filled.signal_to_noise(&self.schema) > self.all.signal_to_noise(&self.schema) {
            &self.filled
        } else {
            &self.all
        }
    }

    /// The windows and the pool. Costs one table.
    pub fn view(&self) -> SeriesTable<'_, K> {
        let pool = self.pool();
        let input = BoardInput {
            contributors: pool.contributors,
            ..self.template.clone()
        };
        SeriesTable {
            windows: &self.windows,
            pooled: pool
                .release(&self.schema)
                .map(|release| tabulate(&release.weighted(&self.weights), &input)),
        }
    }
}

#[cfg(test)]
mod tests;
