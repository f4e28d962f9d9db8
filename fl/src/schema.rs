//! The statistics of a task as one bounded integer vector.
//!
//! A *record* is one source item (an image) together with all its views, one per slice, and every
//! model evaluated on each view. Its contribution is fixed by the record alone, so the vector of a
//! contributor is the sum over its records and the sensitivity under "add or remove one record"
//! is the largest norm that one record's contribution can have.
//!
//! Two choices keep the noise small:
//! - **Weights.** All entries receive noise of the same scale, so the released value of an entry
//!   is its sum times an integer weight; a larger weight buys a more precise entry at the price of
//!   sensitivity.
//! - **Centring.** Every sum but the counts is released as `2v − max·n`. A bit then contributes ±1
//!   instead of 0 or 2, which halves the sensitivity of the same information.
//!
//! `docs/explanation/privacy-reports.md` derives the sensitivity of every block.
//!
//! The vector is a row of blocks (`schema/block.rs`), each with its bound, weight and exact part of
//! the squared sensitivity. Beyond counts of right answers a task chooses how views are scored and
//! which further statistics it collects (`schema/choice.rs`).
//!
//! This file owns the layout and the sensitivity; `schema/measure.rs` turns outcomes into values.
//! Reading a released vector is the business of [`crate::interval`] and [`crate::metrics`].

use serde::{Deserialize, Serialize};
use thiserror::Error;

use crate::registry::PairedSum;

mod block;
mod choice;
mod conditions;
mod labelling;
mod limits;
mod measure;
mod outcome;
mod outputs;
#[cfg(test)]
mod tests;

pub use block::{Block, ExtraTable, Family, LOG_LOSS_MAX, SQUARE_STEPS, STEPS, SUM_STEPS};
pub use choice::{BINS_MAX, CLASSES_MAX, Collected, Extra, GROUPS_MAX, Omitted, ScoreKind, Statistic};
pub use conditions::ConditionShape;
pub(crate) use conditions::{OPPOSITE_STEPS, OWN_STEPS};
pub use labelling::{LABEL_GROUPS_MAX, LABEL_LEVELS, LabelTable};
pub(crate) use limits::Limit;
pub use measure::{MeasureError, Measurement, RankedRows};
pub(crate) use measure::{bin_of, steps_of};
pub use outcome::{Details, Preferred, RecordOutcome, ViewOutcome};
pub use outputs::{EntityShares, OutputTable};

/// Most models in one task.
pub const MODELS_MAX: u16 = 16;
/// Most slices in one task.
pub const SLICES_MAX: u16 = 32;
/// Most source records in one report.
pub const CAP_MAX: u32 = 1_000_000;
/// Highest value of a record's quantised mean confidence.
pub const CONFIDENCE_MAX: u32 = 10;
/// Most entries: an aggregate share of 16 bytes each fits a ledger record of 31 KiB.
pub const ENTRIES_MAX: usize = 1_900;
/// Most bits of a measurement: the leader's sealed share of 16 bytes each stays under 1 MiB.
pub const BITS_MAX: u64 = 60_000;
/// Most entries of a task with many classes, whose shares are [packed](crate::vdaf::packing): a sum of 6 bytes each fits a record.
const PACKED_ENTRIES_MAX: usize = 5_000;
/// Most bits of its measurement. It is uploaded like a campaign's round.
const PACKED_BITS_MAX: u64 = 150_000;

/// Which statistics a task collects beyond the scores. Each raises the noise on all others.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Statistics {
    /// Squared per-record scores and squared differences per pair of models: without them the
    /// worst-case correlation is assumed. Costs about a tenth of the noise.
    pub paired: bool,
    /// Mean confidence per model, for the calibration gap.
    pub calibration: bool,
    /// How views are scored, and statistics beyond that.
    pub extra: Extra,
}

/// Everything that fixes the layout of a task's vector.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SchemaParams {
    /// Number of models, 1 to [`MODELS_MAX`].
    pub models: u16,
    /// Number of slices, 1 to [`SLICES_MAX`].
    pub slices: u16,
    /// Most source records in one report, 1 to [`CAP_MAX`]; also the bound on one contributor's
    /// influence.
    pub cap: u32,
    /// Statistics beyond the counts.
    pub statistics: Statistics,
}

/// What an entry of the vector counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum EntryKind {
    /// 1 per record.
    Records,
    /// The model's score on the record's view in `slice`: 1 if right where scores are right or
    /// wrong, elsewhere in steps.
    Correct {
        /// Index of the model.
        model: u16,
        /// Index of the slice.
        slice: u16,
    },
    /// Square of the number of slices in which the model was correct on the record; elsewhere of
    /// its mean score in steps of 1/[`SQUARE_STEPS`].
    Square {
        /// Index of the model.
        model: u16,
    },
    /// Square of the difference of two models' numbers of correct slices on the record; elsewhere
    /// of their mean scores in steps of 1/[`SQUARE_STEPS`].
    Difference {
        /// Index of the first model.
        first: u16,
        /// Index of the second model, larger than `first`.
        second: u16,
    },
    /// The model's mean confidence over the record's views, in steps of 1/[`CONFIDENCE_MAX`].
    Confidence {
        /// Index of the model.
        model: u16,
    },
    /// 1 per record with a view in the slice, where records may lack views.
    Views {
        /// Index of the slice.
        slice: u16,
    },
    /// 2 per record on which one model beat another, 1 per tie.
    Wins {
        /// Index of the better model.
        winner: u16,
        /// Index of the other.
        loser: u16,
    },
    /// 1 per labelled record of this class.
    Class { class: u16 },
    /// 1 per request in this cell of a feedback window's label check.
    Labelling { table: LabelTable, cell: u16 },
    /// A cell of a family of conditions. Each level has one for the model's score, in steps of 1/[`STEPS`], and one or two for its loss.
    Condition { family: u8, model: u16, cell: u16 },
    /// A cell of a table of a classifier's outputs, in steps of 1/[`STEPS`].
    Output {
        table: OutputTable,
        model: u16,
        cell: u16,
    },
    /// 1 per record whose label no model can predict.
    Unmatched,
    /// 1 per record on which this regressor's error exceeds the cap. After the last model: whose target is outside the range.
    Clipped { model: u16 },
    /// A sum of the ranking metric.
    Ranked { model: u16, slice: u16, cell: u16 },
    /// A sum of how the models differ, in a paired task.
    Paired {
        part: PairedSum,
        slice: u16,
        stratum: u16,
        cell: u16,
    },
    /// A cell of a statistic beyond scores.
    Cell {
        table: ExtraTable,
        /// Index of the model; 0 where models share the table.
        model: u16,
        /// Index of the slice; 0 where slices share the table.
        slice: u16,
        /// Index in the table.
        cell: u16,
    },
}

/// One entry of the vector.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Entry {
    /// What it counts.
    pub kind: EntryKind,
    /// The most that one record adds to the measured value.
    pub per_record_max: u32,
    /// Multiplier in the released vector; the released amplitude of one record is
    /// `weight · per_record_max`.
    pub weight: u64,
    /// Whether the released value is `weight · (2v − per_record_max · n)` instead of `weight · v`.
    pub centred: bool,
}

impl Entry {
    /// The most that one record can add to the released value, in absolute terms.
    pub fn amplitude(&self) -> u64 {
        self.weight.saturating_mul(u64::from(self.per_record_max))
    }
}

/// Parameters that make no layout.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum SchemaError {
    /// The ranking metric is unknown, or lacks something.
    #[error(transparent)]
    Metric(#[from] crate::registry::MetricError),
    /// A count is outside its limits.
    #[error("{field} is {found}, must be between {least} and {most}")]
    OutOfRange {
        /// Name of the parameter.
        field: &'static str,
        /// The value given.
        found: u32,
        /// Least allowed value.
        least: u32,
        /// Greatest allowed value.
        most: u32,
    },
    /// A statistic that needs every view of every record.
    #[error(
        "{what} need every record to have a view in every slice; disable them, or remove the slices with missing views"
    )]
    NeedsEveryView { what: &'static str },
    /// A limit on the positives, in a task whose metric it would distort.
    #[error(
        "`positives_max` needs a metric of one positive class that does not depend on that class's share, such as auroc or recall; \
         any other would be wrong once a company is above the limit"
    )]
    NoPositives,
    /// The statistics together do not fit a share.
    #[error(
        "models, slices and statistics need {entries} values and {bits} bits in total, but a share is limited to {ENTRIES_MAX} \
         values and {BITS_MAX} bits ({PACKED_ENTRIES_MAX} and {PACKED_BITS_MAX} if over 250 classes are tested); collect fewer statistics, classes, bins or slices"
    )]
    TooLarge {
        /// Entries of the vector.
        entries: usize,
        /// Bits of a measurement with its proofs' slack.
        bits: u64,
    },
}

/// The layout of a task's vector: entries in fixed order, their bounds and weights.
///
/// ```
/// use fieldmark_fl::schema::{Schema, SchemaParams, Statistics};
/// let statistics = Statistics { paired: true, ..Statistics::default() };
/// let schema = Schema::new(&SchemaParams { models: 3, slices: 5, cap: 400, statistics })?;
/// assert_eq!(schema.len(), 1 + 3 * 5 + 3 + 3);
/// # Ok::<(), fieldmark_fl::schema::SchemaError>(())
/// ```
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Schema {
    params: SchemaParams,
    blocks: Vec<Block>,
    entries: Vec<Entry>,
}

impl Schema {
    /// Lays out the vector: `n`, then `correct[m][s]` model by model, then (if paired, and only
    /// with more than one slice or step) `square[m]`, (if paired) `difference[a][b]` for a < b,
    /// (if calibration) `confidence[m]`, (if views may be missing) `views[s]`, (if collected)
    /// `wins[a][b]` and `wins[b][a]` for a < b, then the tables of [`ExtraTable::ALL`] that are
    /// collected, each model by model, slice by slice, cell by cell, and likewise the sums of the ranking metric. A paired task ends with
    /// its contrasts, products and overflows, each slice by slice and stratum by stratum. The records of each class,
    /// the label check, the conditions, the outputs, and the counts of unmatched and clipped records come last.
    ///
    /// # Errors
    /// A parameter outside its limits is named with its limits; statistics that do not fit
    /// together or do not fit a share are named.
    pub fn new(params: &SchemaParams) -> Result<Self, SchemaError> {
        check(params)?;
        let blocks = block::blocks(params);
        let entries: Vec<Entry> = blocks.iter().flat_map(|block| entries(block, params)).collect();
        let schema = Self {
            params: *params,
            blocks,
            entries,
        };
        let (entries, bits) = (schema.len(), schema.measurement_bits());
        let (entries_max, bits_max) = match params.statistics.extra.conditions.has_many_classes() {
            true => (PACKED_ENTRIES_MAX, PACKED_BITS_MAX),
            false => (ENTRIES_MAX, BITS_MAX),
        };
        if entries > entries_max || bits > bits_max {
            return Err(SchemaError::TooLarge { entries, bits });
        }
        Ok(schema)
    }

    /// Whether a share holds so many replicate groups or sites. A packed share has only one.
    pub fn holds_groups(&self, groups: usize) -> bool {
        groups <= 1 || self.len().saturating_mul(groups) <= ENTRIES_MAX
    }

    /// The parameters it was made from.
    pub fn params(&self) -> SchemaParams {
        self.params
    }

    /// Number of models.
    pub fn models(&self) -> usize {
        usize::from(self.params.models)
    }

    /// Number of slices.
    pub fn slices(&self) -> usize {
        usize::from(self.params.slices)
    }

    /// Most source records in one report.
    pub fn cap(&self) -> u32 {
        self.params.cap
    }

    /// The entries in their order.
    pub fn entries(&self) -> &[Entry] {
        &self.entries
    }

    /// Number of entries.
    #[expect(clippy::len_without_is_empty, reason = "a schema always has the record count")]
    pub fn len(&self) -> usize {
        self.entries.len()
    }

    /// The blocks in their order.
    pub fn blocks(&self) -> &[Block] {
        &self.blocks
    }

    /// The block of a family, if the schema has it.
    pub fn block(&self, family: Family) -> Option<&Block> {
        self.blocks.iter().find(|block| block.family == family)
    }

    /// Steps of a view's score: 1 where it is right or wrong.
    pub fn score_steps(&self) -> u32 {
        block::score_steps(&self.params)
    }

    /// Whether records may lack views, so that every slice has a count of its own.
    pub fn has_missing_views(&self) -> bool {
        self.params.statistics.extra.missing_views
    }

    /// By how many slices a table is kept apart; 1 if all share one.
    pub fn slices_of(&self, table: ExtraTable) -> u16 {
        if table.by_slice(&self.params) {
            self.params.slices
        } else {
            1
        }
    }

    /// Position of an entry, if the schema has it.
    pub fn position(&self, kind: EntryKind) -> Option<usize> {
        let (models, slices) = (self.models(), self.slices());
        let inside = |index: u16, count: usize| Some(usize::from(index)).filter(|index| *index < count);
        let (family, copy, cell) = match kind {
            EntryKind::Records => (Family::Records, 0, 0),
            EntryKind::Correct { model, slice } => {
                let (model, slice) = (inside(model, models)?, inside(slice, slices)?);
                (Family::Scores, model * slices + slice, 0)
            }
            EntryKind::Ranked { model, slice, cell } => (
                Family::Ranked,
                inside(model, models)? * slices + inside(slice, slices)?,
                usize::from(cell),
            ),
            EntryKind::Paired {
                part,
                slice,
                stratum,
                cell,
            } => {
                let strata = self.block(Family::Paired(part))?.copies / slices;
                (
                    Family::Paired(part),
                    inside(slice, slices)? * strata + inside(stratum, strata)?,
                    usize::from(cell),
                )
            }
            EntryKind::Class { class } => (Family::Classes, 0, usize::from(class)),
            EntryKind::Unmatched => (Family::Unmatched, 0, 0),
            EntryKind::Clipped { model } => (Family::Clipped, usize::from(model), 0),
            EntryKind::Labelling { table, cell } => (Family::Labelling, table as usize, usize::from(cell)),
            EntryKind::Condition { family, model, cell } => {
                (Family::Conditions(family), inside(model, models)?, cell.into())
            }
            EntryKind::Output { table, model, cell } => {
                (Family::Outputs(table), inside(model, models)?, cell.into())
            }
            EntryKind::Square { model } => (Family::Squares, inside(model, models)?, 0),
            EntryKind::Difference { first, second } => (Family::Differences, pair(first, second, models)?, 0),
            EntryKind::Confidence { model } => (Family::Confidence, inside(model, models)?, 0),
            EntryKind::Views { slice } => (Family::Views, inside(slice, slices)?, 0),
            EntryKind::Wins { winner, loser } => {
                let copy = pair(winner.min(loser), winner.max(loser), models)?;
                (Family::Wins, copy, usize::from(winner > loser))
            }
            EntryKind::Cell {
                table,
                model,
                slice,
                cell,
            } => {
                let tables = usize::from(self.slices_of(table));
                let model = inside(model, if table.is_shared() { 1 } else { models })?;
                let copy = model * tables + inside(slice, tables)?;
                (Family::ExtraTable(table), copy, usize::from(cell))
            }
        };
        let block = self.block(family)?;
        (cell < block.cells && copy < block.copies).then_some(block.start + copy * block.cells + cell)
    }

    /// The exact squared L2 sensitivity of the released vector under "add or remove one record":
    /// the sum over blocks.
    ///
    /// A record adds at most `weight · per_record_max` in absolute terms to each sum: the count's
    /// value is 1, and a centred `2v − max` with `0 ≤ v ≤ max` lies in `[−max, max]`. To each table
    /// its views add `per_record_max` in all, which has its largest norm in a single cell. The sum
    /// of these squares is therefore an upper bound, and for plain statistics it is attained: the
    /// record on which every model is correct in every slice with full confidence has every centred
    /// value at `±max` at once (squares at +max, differences at −max). A unit test enumerates every
    /// record of small schemas against it.
    pub fn l2_sensitivity_squared(&self) -> u64 {
        self.blocks
            .iter()
            .fold(0u64, |sum, block| sum.saturating_add(block.l2_squared()))
    }

    /// The squared L2 sensitivity where a record that is removed may make room for another: the most that either
    /// removing one or exchanging one changes, an upper bound as [`Self::l2_sensitivity_squared`] is.
    ///
    /// The count of a slice's views changes only where one of the two records has no view there. Its score is then in
    /// the middle of the range, so the other's is half as far away as it could be.
    pub fn l2_exchange_squared(&self) -> u64 {
        let part = |family, of: fn(&Block) -> u64| self.block(family).map_or(0, of);
        let scores = part(Family::Scores, Block::l2_squared_exchanged);
        let one_lacks_views = part(Family::Scores, Block::l2_squared)
            .saturating_add(part(Family::Views, Block::l2_squared_exchanged));
        let others = self
            .blocks
            .iter()
            .filter(|block| !matches!(block.family, Family::Scores | Family::Views));
        let exchanged = others.fold(scores.max(one_lacks_views), |sum, block| {
            sum.saturating_add(block.l2_squared_exchanged())
        });
        exchanged.max(self.l2_sensitivity_squared())
    }

    /// A block's part of the squared sensitivity of a report on all of a dataset's records. Under a limit on the positives, one
    /// of them can displace another from the ranking metric.
    pub fn l2_block_squared(&self, block: &Block) -> u64 {
        match (self.params.statistics.extra.positives_max, block.family) {
            (Some(_), Family::Ranked | Family::Paired(_)) => block.l2_squared_exchanged(),
            _ => block.l2_squared(),
        }
    }

    /// The sum of those parts.
    pub fn l2_report_squared(&self) -> u64 {
        let parts = self.blocks.iter().map(|block| self.l2_block_squared(block));
        parts.fold(0, u64::saturating_add)
    }

    /// The same for a report on a sample of them, in which one record can displace another. Under a limit on the positives,
    /// that exchange can also displace or admit a third record, so the two norms add up.
    pub fn l2_sample_squared(&self) -> u64 {
        let exchanged = self.l2_exchange_squared();
        if self.params.statistics.extra.positives_max.is_none() {
            return exchanged;
        }
        let norm = exchanged.isqrt() + self.l2_sensitivity_squared().isqrt() + 2;
        norm.saturating_mul(norm)
    }

    /// Bits of an encoded measurement: of the record count, and twice (value and slack) of every
    /// other entry's bound. Proofs of totals need fewer, unless the positives are limited too.
    /// With the conditions of task version 12, whose tables are large, the count is exact.
    fn measurement_bits(&self) -> u64 {
        let cap = u64::from(self.cap());
        let bits = |max: u64| u64::from(max.max(1).ilog2()) + 1;
        let entries = self.entries.iter().skip(1);
        let values: u64 = entries.map(|e| bits(u64::from(e.per_record_max) * cap)).sum();
        let extra = &self.params.statistics.extra;
        let exact = || {
            self.limits()
                .iter()
                .map(|limit| bits(limit.slack_max))
                .sum::<u64>()
        };
        let slacks = match extra.positives_max {
            _ if extra.conditions.is_current() => exact(),
            Some(_) => values.max(exact()),
            None => values,
        };
        bits(cap) + values + slacks
    }

    /// The released vector of a measurement before noise: what truncation of a verified share
    /// gives, and what an aggregate holds apart from noise.
    pub fn release(&self, measurement: &Measurement) -> Vec<i128> {
        let records = i128::from(measurement.records());
        let released = |(entry, &value): (&Entry, &u64)| {
            let value = i128::from(value);
            let weight = i128::from(entry.weight);
            if entry.centred {
                weight * (2 * value - i128::from(entry.per_record_max) * records)
            } else {
                weight * value
            }
        };
        self.entries
            .iter()
            .zip(measurement.values())
            .map(released)
            .collect()
    }
}

/// What a cell of one of a block's tables counts.
fn entry_kind(block: &Block, params: &SchemaParams, copy: usize, cell: usize) -> EntryKind {
    let narrow = |index: usize| u16::try_from(index).unwrap_or(u16::MAX);
    let slices = usize::from(params.slices);
    match block.family {
        Family::Records => EntryKind::Records,
        Family::Scores => EntryKind::Correct {
            model: narrow(copy / slices),
            slice: narrow(copy % slices),
        },
        Family::Ranked => EntryKind::Ranked {
            model: narrow(copy / slices),
            slice: narrow(copy % slices),
            cell: narrow(cell),
        },
        Family::Paired(part) => EntryKind::Paired {
            part,
            slice: narrow(copy / (block.copies / slices)),
            stratum: narrow(copy % (block.copies / slices)),
            cell: narrow(cell),
        },
        Family::Classes => EntryKind::Class { class: narrow(cell) },
        Family::Unmatched => EntryKind::Unmatched,
        Family::Clipped => EntryKind::Clipped { model: narrow(copy) },
        Family::Labelling => EntryKind::Labelling {
            table: LabelTable::ALL.get(copy).copied().unwrap_or(LabelTable::Labels),
            cell: narrow(cell),
        },
        Family::Conditions(family) => EntryKind::Condition {
            family,
            model: narrow(copy),
            cell: narrow(cell),
        },
        Family::Outputs(table) => EntryKind::Output {
            table,
            model: narrow(copy),
            cell: narrow(cell),
        },
        Family::Squares => EntryKind::Square { model: narrow(copy) },
        Family::Confidence => EntryKind::Confidence { model: narrow(copy) },
        Family::Views => EntryKind::Views { slice: narrow(copy) },
        Family::Differences => {
            let (first, second) = pair_at(copy, params.models);
            EntryKind::Difference { first, second }
        }
        Family::Wins => {
            let (first, second) = pair_at(copy, params.models);
            let (winner, loser) = if cell == 0 {
                (first, second)
            } else {
                (second, first)
            };
            EntryKind::Wins { winner, loser }
        }
        Family::ExtraTable(table) => {
            let tables = if table.by_slice(params) { slices } else { 1 };
            EntryKind::Cell {
                table,
                model: narrow(copy / tables),
                slice: narrow(copy % tables),
                cell: narrow(cell),
            }
        }
    }
}

/// The entries of a block, in order.
fn entries(block: &Block, params: &SchemaParams) -> Vec<Entry> {
    let entry = |(copy, cell)| {
        let (per_record_max, weight) = block.scale(copy, cell);
        Entry {
            kind: entry_kind(block, params, copy, cell),
            per_record_max,
            weight,
            centred: block.centred,
        }
    };
    let places = (0..block.copies).flat_map(|copy| (0..block.cells).map(move |cell| (copy, cell)));
    places.map(entry).collect()
}

/// All pairs of different models, in the order of the vector.
pub fn pairs_of(models: u16) -> impl Iterator<Item = (u16, u16)> + Clone {
    (0..models).flat_map(move |first| (first + 1..models).map(move |second| (first, second)))
}

/// Number of pairs of different models.
pub(crate) fn pairs(models: usize) -> usize {
    models * models.saturating_sub(1) / 2
}

/// Index of a pair of models, the smaller first.
fn pair(first: u16, second: u16, models: usize) -> Option<usize> {
    let (first, second) = (usize::from(first), usize::from(second));
    (first < second && second < models).then(|| first * (2 * models - first - 1) / 2 + second - first - 1)
}

/// The pair of an index.
fn pair_at(index: usize, models: u16) -> (u16, u16) {
    let mut all = (0..models).flat_map(|first| (first + 1..models).map(move |second| (first, second)));
    all.nth(index).unwrap_or((0, 0))
}

fn check(params: &SchemaParams) -> Result<(), SchemaError> {
    in_range("models", u32::from(params.models), 1, u32::from(MODELS_MAX))?;
    in_range("slices", u32::from(params.slices), 1, u32::from(SLICES_MAX))?;
    in_range("cap", params.cap, 1, CAP_MAX)?;
    let statistics = &params.statistics;
    let extra = &statistics.extra;
    if let Some(ranked) = extra.ranked {
        ranked.metric()?;
    }
    let layout = extra.ranked.and_then(|ranked| ranked.layout());
    if extra.positives_max.is_some()
        && !(extra.proves_totals && layout.is_some_and(|layout| layout.can_sample_positives()))
    {
        return Err(SchemaError::NoPositives);
    }
    if extra.missing_views && (statistics.paired || statistics.calibration) {
        let what = if statistics.paired {
            "paired squares"
        } else {
            "mean confidences"
        };
        return Err(SchemaError::NeedsEveryView { what });
    }
    let has = |statistic| extra.collected.has(statistic);
    let least = |needed: bool, least: u32| if needed { least } else { 0 };
    let classes = least(has(Statistic::Confusion) || extra.counts_classes, 2);
    in_range("classes", extra.classes.into(), classes, CLASSES_MAX.into())?;
    let binned = has(Statistic::CalibrationBins)
        || has(Statistic::ScoreHistogram)
        || (has(Statistic::Drift) && extra.classes == 0);
    in_range("bins", extra.bins.into(), least(binned, 2), BINS_MAX.into())?;
    in_range(
        "label groups",
        extra.label_groups.into(),
        0,
        LABEL_GROUPS_MAX.into(),
    )?;
    let levels_max = u32::try_from(fieldmark_protocol::task::LEVELS_MAX).unwrap_or(u32::MAX);
    for (_, levels) in extra.conditions.families() {
        in_range("levels of a condition", levels.into(), 2, levels_max)?;
    }
    let groups = least(has(Statistic::GroupConfusion), 2);
    in_range("groups", extra.groups.into(), groups, GROUPS_MAX.into())
}

fn in_range(field: &'static str, found: u32, least: u32, most: u32) -> Result<(), SchemaError> {
    if (least..=most).contains(&found) {
        Ok(())
    } else {
        Err(SchemaError::OutOfRange {
            field,
            found,
            least,
            most,
        })
    }
}
