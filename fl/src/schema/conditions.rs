//! The tables of a task's conditions: for each family and model, the score and the loss by level. [`crate::findings`] reads them.
//!
//! A record splits [`STEPS`] between its level's score and loss. With k levels of one family, each gets `STEPS / √k`. Its
//! vector then has at most the norm of one level, and a column that is always missing leaves another one 71% of its weight.
//!
//! A loss with a direction has two cells, and adds to both: (60, 22) or (22, 60), whose norm is below 64. Their sum measures the loss
//! with 1.22 times the noise variance of one cell, where (64, 0) and (0, 64) would double it. Their difference gives the direction.
//!
//! A regressor's table ends with a cell for score × loss, from which the variance of its loss follows. That cell costs no
//! sensitivity, because a record that is split between score and loss has norm to spare.

use fieldmark_protocol::task::{ConditionFamily, Conditions, FAMILIES_MAX, LevelSet, LossEncoding};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::{Block, Details, STEPS, Schema, ViewOutcome, steps_of};
use crate::cast::to_u64;

/// In a family whose levels overlap, a record adds at most this many times [`STEPS`] in all.
const OVERLAP_MAX: u32 = 2;
/// What a whole loss adds to the cell of its direction,
pub(crate) const OWN_STEPS: u32 = 60;
/// and to that of the opposite one.
pub(crate) const OPPOSITE_STEPS: u32 = 22;
/// Three models' tables of so many classes leave room for their other sums in an ordinary report.
const FEW_CLASSES_MAX: u16 = 250;
/// The length of a shape's lists in JSON before task version 12.
const RELEASED_FAMILIES: usize = 8;

/// A value for each family, and the default after the last one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct PerFamily<T>([T; FAMILIES_MAX]);

impl<T: Copy + Default + PartialEq> PerFamily<T> {
    fn of(values: impl IntoIterator<Item = T>) -> Self {
        let mut values = values.into_iter();
        Self(std::array::from_fn(|_| values.next().unwrap_or_default()))
    }

    fn get(&self, family: u8) -> T {
        self.0.get(usize::from(family)).copied().unwrap_or_default()
    }
}

impl<T: Copy + Default> Default for PerFamily<T> {
    fn default() -> Self {
        Self([T::default(); FAMILIES_MAX])
    }
}

impl<T: Default + PartialEq + Serialize> Serialize for PerFamily<T> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let last = self.0.iter().rposition(is_set).unwrap_or(0);
        serializer.collect_seq(self.0.iter().take(RELEASED_FAMILIES.max(last + 1)))
    }
}

impl<'de, T: Copy + Default + PartialEq + Deserialize<'de>> Deserialize<'de> for PerFamily<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Vec::<T>::deserialize(deserializer).map(Self::of)
    }
}

fn is_set<T: Default + PartialEq>(value: &T) -> bool {
    *value != T::default()
}

/// What tasks from version 12 add to a shape.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Options {
    /// How many of each family's first levels are neighbouring ranges.
    ranges: PerFamily<u8>,
    /// A bit for each family of a column.
    columns: u64,
    /// The family of the true class.
    classes: Option<u8>,
    /// The level of the positive one of two classes.
    positive: Option<u8>,
    /// The error of a regressor that is a whole loss, in millionths of the target range.
    scale_micro: Option<u32>,
    /// If a classifier's outputs are tested, whether each class has a level of its own.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    outputs: Option<bool>,
    /// The number of tested entity types.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    entity_types: Option<u8>,
}

/// The size of the conditions' tables.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ConditionShape {
    levels: PerFamily<u16>,
    /// Whether a record can have several levels.
    overlaps: PerFamily<bool>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    options: Option<Options>,
}

impl ConditionShape {
    /// No conditions.
    pub const NONE: Self = Self {
        levels: PerFamily([0; FAMILIES_MAX]),
        overlaps: PerFamily([false; FAMILIES_MAX]),
        options: None,
    };

    /// The shape of a task's conditions.
    pub fn of(conditions: &Conditions) -> Self {
        let families = || conditions.families.iter();
        let options = |positive, scale_micro| Options {
            ranges: PerFamily::of(families().map(|one| u8::try_from(one.range_count()).unwrap_or(u8::MAX))),
            columns: families().rfold(0_u64, |bits, one| bits << 1 | u64::from(one.column().is_some())),
            classes: (0..=u8::MAX)
                .zip(families())
                .find_map(|(at, one)| one.is_class().then_some(at)),
            positive,
            scale_micro,
            outputs: (conditions.tests_outputs)
                .then(|| matches!(families().next(), Some(ConditionFamily::Classes(_)))),
            entity_types: u8::try_from(conditions.entity_types.len())
                .ok()
                .filter(|count| *count > 0),
        };
        Self {
            levels: PerFamily::of(families().map(|one| u16::try_from(one.level_count()).unwrap_or(u16::MAX))),
            overlaps: PerFamily::of(families().map(|one| one.overlaps())),
            options: match conditions.loss {
                _ if conditions.families.is_empty() => None,
                LossEncoding::Released => None,
                LossEncoding::Plain => Some(options(None, None)),
                LossEncoding::Binary { positive } => Some(options(Some(positive), None)),
                LossEncoding::Residual { scale_micro } => Some(options(None, Some(scale_micro))),
            },
        }
    }

    /// Whether there is no family.
    pub fn is_empty(&self) -> bool {
        self.levels.get(0) == 0
    }

    /// The index of each family, and its number of levels.
    pub fn families(self) -> impl Iterator<Item = (u8, u16)> {
        (0..).zip(self.levels.0).take_while(|(_, levels)| *levels > 0)
    }

    /// Whether a record can have several levels of this family.
    pub fn overlaps(&self, family: u8) -> bool {
        self.overlaps.get(family)
    }

    /// Whether the tables are weighted and read by the rules of task version 12.
    pub(crate) fn is_current(&self) -> bool {
        self.options.is_some()
    }

    /// Whether it tests so many classes that its report may be larger than others.
    pub fn has_many_classes(&self) -> bool {
        self.families()
            .any(|(family, levels)| self.is_class(family) && levels > FEW_CLASSES_MAX)
    }

    /// If a classifier's outputs are tested: the levels of the true class, and whether each is a single class.
    pub(super) fn outputs(&self) -> Option<(usize, bool)> {
        Some((self.levels.get(0).into(), self.options.as_ref()?.outputs?))
    }

    /// The number of tested entity types, if there are any.
    pub(super) fn entity_types(&self) -> Option<usize> {
        self.options.as_ref()?.entity_types.map(usize::from)
    }

    /// How many of the family's first levels are ranges that a finding can join.
    pub(crate) fn ranges(&self, family: u8) -> usize {
        self.options
            .as_ref()
            .map_or(0, |options| options.ranges.get(family).into())
    }

    /// Whether this is the family of the true class, in a task from version 12.
    pub(crate) fn is_class(&self, family: u8) -> bool {
        self.options
            .as_ref()
            .is_some_and(|options| options.classes == Some(family))
    }

    /// The same for the family of a column. Those are in the model's order of importance.
    pub(crate) fn is_column(&self, family: u8) -> bool {
        self.options
            .as_ref()
            .is_some_and(|options| options.columns.unbounded_shr(family.into()) & 1 == 1)
    }

    /// The error of a regressor that is a whole loss, as a fraction of the target range.
    pub(crate) fn residual_scale(&self) -> Option<f64> {
        Some(f64::from(self.options.as_ref()?.scale_micro?.max(1)) / 1e6)
    }

    fn positive(&self) -> Option<u8> {
        self.options.as_ref()?.positive
    }

    /// Whether the family's losses have a direction. Under a true class, that is known anyway.
    pub(crate) fn is_directed(&self, family: u8) -> bool {
        let has_direction = self.positive().is_some() || self.residual_scale().is_some();
        has_direction && !self.overlaps(family) && !self.is_class(family)
    }

    /// The number of cells of each level.
    pub(crate) fn level_cells(&self, family: u8) -> u16 {
        2 + u16::from(self.is_directed(family))
    }

    /// The number of cells of the family's table.
    pub(super) fn cells(&self, family: u8) -> usize {
        let has_product = self.is_directed(family) && self.residual_scale().is_some();
        usize::from(self.level_cells(family)) * usize::from(self.levels.get(family))
            + usize::from(has_product)
    }

    /// The most that one record adds to all of them together.
    pub(super) fn total_max(&self, family: u8) -> u32 {
        match self.is_directed(family) {
            true if self.residual_scale().is_some() => 3 * STEPS / 2,
            true => OWN_STEPS + OPPOSITE_STEPS,
            false if self.overlaps(family) => OVERLAP_MAX * STEPS,
            false => STEPS,
        }
    }

    /// 1 if an error in this view is a missed positive or too low, 0 if it is the opposite, and ½ if that is unknown.
    fn under(&self, details: &Details, view: &ViewOutcome) -> f64 {
        let class = details.conditions.first().and_then(|levels| levels.iter().next());
        match self.positive() {
            _ if view.failed => 0.5,
            Some(positive) => class.map_or(0.5, |class| f64::from(class == usize::from(positive))),
            None => f64::from(view.error < 0.0),
        }
    }
}

/// The two cells of a loss of `lost` steps, of which the fraction `under` has the first direction.
pub(super) fn directed_steps(lost: u64, under: f64) -> [u64; 2] {
    let rounded = |whole: f64| to_u64(lost as f64 * whole / f64::from(STEPS) + 0.5);
    // `fmax` also turns NaN into 0.
    let under = libm::fmin(libm::fmax(under, 0.0), 1.0);
    let first = rounded(f64::from(OPPOSITE_STEPS) + under * f64::from(OWN_STEPS - OPPOSITE_STEPS));
    [
        first,
        rounded(f64::from(OWN_STEPS + OPPOSITE_STEPS)).saturating_sub(first),
    ]
}

impl Schema {
    /// Adds a record to the `values` of one family's block. Its score is the mean over its views; without any it adds nothing.
    pub(super) fn add_conditions(&self, family: u8, block: &Block, details: &Details, values: &mut [u64]) {
        let extra = &self.params.statistics.extra;
        let shape = &extra.conditions;
        let (width, level_count) = (
            usize::from(shape.level_cells(family)),
            usize::from(shape.levels.get(family)),
        );
        let levels = details.conditions.get(usize::from(family)).copied();
        let levels = LevelSet::iter(levels.unwrap_or_default()).filter(|level| *level < level_count);
        let levels = levels.take(if shape.overlaps(family) { level_count } else { 1 });
        let count = u32::try_from(levels.clone().count()).unwrap_or(u32::MAX).max(1);
        let steps = (STEPS * STEPS / count).isqrt().min(OVERLAP_MAX * STEPS / count);
        for (model, table) in values.chunks_mut(block.cells).enumerate() {
            let score_in = |slice: usize| match shape.residual_scale() {
                Some(scale) => Some(1.0 - libm::fmin(details.view(model, slice)?.error.abs() / scale, 1.0)),
                None => details.score(extra.score, model, slice),
            };
            let scores = (0..self.slices()).filter_map(score_in);
            let (views, sum) = (scores.clone().count() as f64, scores.sum::<f64>());
            if views == 0.0 {
                continue;
            }
            let score = steps_of(sum / views, steps);
            let lost = u64::from(steps).saturating_sub(score);
            let [first, second] = if lost > 0 && shape.is_directed(family) {
                let under = |slice: usize| {
                    Some((1.0 - score_in(slice)?) * shape.under(details, details.view(model, slice)?))
                };
                directed_steps(
                    lost,
                    (0..self.slices()).filter_map(under).sum::<f64>() / (views - sum),
                )
            } else {
                [lost, 0]
            };
            for level in levels.clone() {
                let cells = table.iter_mut().skip(width * level).take(width);
                cells
                    .zip([score, first, second])
                    .for_each(|(cell, added)| *cell += added);
                if let Some(product) = table.get_mut(width * level_count) {
                    *product += (score * lost + u64::from(STEPS / 2)) / u64::from(STEPS);
                }
            }
        }
    }
}
