//! Conditions: properties that a contributor computes from one record alone, and under which a task also measures the score.
//!
//! A family sorts records into a few levels by edges that the task fixes. Contributors compute only the raw [`Feature`].

use prost::Message as _;

use super::statistics::distinct;
use super::{Extra, ScoreKind, TaskError, range};
use crate::{text, wire};

mod columns;
mod defaults;
mod loss;
mod names;
#[cfg(test)]
mod tests;

pub use columns::{CATEGORIES_MAX, ColumnLevels};
pub use defaults::ConditionInputs;
pub use loss::LossEncoding;

/// Most families in a task.
pub const FAMILIES_MAX: usize = 64;
/// Most levels of a family. Only classes reach it.
pub const LEVELS_MAX: usize = 1000;
/// Most families in a task of version 11.
const RELEASED_FAMILIES_MAX: usize = 8;
/// Most levels of the kinds of family that version 11 has, and so the most that a record can have at once.
const RELEASED_LEVELS_MAX: usize = 32;
/// Most untested columns that a task names.
const UNTESTED_MAX: usize = 64;
/// Most types of entities that a task tests.
pub const ENTITY_TYPES_MAX: usize = 32;
/// Most topics.
pub const TOPICS_MAX: usize = 15;
/// Most numbers in all centroids together.
pub const CENTROID_VALUES_MAX: usize = 12 * 1024;
/// Maximum size of the encoded families. The record that contains them holds 31 KiB.
const CONDITIONS_BYTES_MAX: usize = 26 * 1024;
/// The same in a task of version 11.
const RELEASED_BYTES_MAX: usize = 20 * 1024;
/// Maximum size of the name of a class, column or topic.
const NAME_BYTES_MAX: usize = 256;

/// The conditions of a task.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Conditions {
    /// In the order of the report's tables.
    pub families: Vec<ConditionFamily>,
    pub loss: LossEncoding,
    /// Up to 64 of the input columns whose values are not tested, the most important first.
    pub untested: Vec<String>,
    /// The number of all such columns.
    pub untested_count: u32,
    /// Whether a classifier's confidence, its mistaken classes and its top-5 accuracy are counted too.
    pub tests_outputs: bool,
    /// The types of entities whose recall is counted too, in upper case.
    pub entity_types: Vec<String>,
}

/// One way of sorting records into levels.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ConditionFamily {
    /// A level for each group of classes.
    TrueClass(Vec<Vec<String>>),
    /// A level below the first edge, and one from each edge on. Edges ascend, and are in millionths of the measure's unit.
    Range { measure: Measure, edges_micro: Vec<i64> },
    /// A level for each ISO 639-3 code, and a last one for all other languages.
    Language(Vec<String>),
    /// A level for each column, and a last one for rows that have them all. Only here can a record have several levels.
    Missing(Vec<String>),
    /// A level for each topic, and a last one for records that are near none.
    Topics(Topics),
    /// A level for each range, or for each category and one for all others; then one for missing values.
    Column(ColumnLevels),
    /// A level for each class. A name may repeat, as ImageNet's `crane` does; its records then have the first of its levels.
    Classes(Vec<String>),
    /// A level for each ISO 639-3 code, one for all other languages, and one for texts whose language is not detected.
    LanguageOrUnknown(Vec<String>),
}

/// A number that describes a record.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Measure {
    /// In characters.
    TextLength,
    /// Mean luma, 0 to 1.
    Brightness,
    /// Standard deviation of the luma, 0 to 0.5.
    Contrast,
    /// RMS of the luma's second differences over that of its first differences, 0 to 2.
    Sharpness,
    /// In seconds.
    Duration,
    /// RMS level in dBFS.
    Loudness,
    /// The value in this column.
    Column(String),
}

/// Named centroids in a feature space that depends on no model.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Topics {
    /// The name and version of the feature vector.
    pub features: String,
    pub names: Vec<String>,
    /// One for each name. Only its direction matters.
    pub centroids: Vec<Vec<i8>>,
    /// The least cosine similarity of a record to its topic, in millionths.
    pub similarity_min_micro: u32,
}

/// What a contributor computes from a record for one family.
#[derive(Debug, Clone, PartialEq)]
pub enum Feature {
    /// The name of its true class.
    Class(String),
    /// The value of a [`Measure`].
    Number(f64),
    /// An ISO 639-3 code.
    Language(String),
    /// For each of the family's columns, whether its value is missing.
    Missing(Vec<bool>),
    /// Its vector in the topics' feature space.
    Vector(Vec<f32>),
    /// A string in a column, spelled as the family lists it.
    Category(String),
    /// Its value is missing, or its language is not detected.
    Absent,
}

/// The levels of a record in one family; empty if its feature is unknown.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct LevelSet {
    lowest: u16,
    /// Bit i stands for the level `lowest + i`.
    bits: u32,
}

impl LevelSet {
    /// The levels, ascending.
    pub fn iter(self) -> impl Iterator<Item = usize> + Clone {
        let end = (u32::BITS - self.bits.leading_zeros()) as usize;
        let offsets = (0..end).filter(move |offset| self.bits >> offset & 1 == 1);
        offsets.map(move |offset| usize::from(self.lowest) + offset)
    }
}

impl FromIterator<usize> for LevelSet {
    /// Keeps the levels that are less than 32 above the lowest.
    fn from_iter<I: IntoIterator<Item = usize>>(levels: I) -> Self {
        let levels = levels.into_iter().filter_map(|level| u16::try_from(level).ok());
        let union = levels
            .map(|lowest| Self { lowest, bits: 1 })
            .reduce(|one, other| {
                let lowest = one.lowest.min(other.lowest);
                let shifted = |set: Self| set.bits.unbounded_shl((set.lowest - lowest).into());
                Self {
                    lowest,
                    bits: shifted(one) | shifted(other),
                }
            });
        union.unwrap_or_default()
    }
}

impl Conditions {
    /// Whether there is no family.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.families.is_empty()
    }

    /// The levels of a record in each family, from the function that computes its features.
    pub fn levels(&self, mut feature: impl FnMut(&ConditionFamily) -> Option<Feature>) -> Vec<LevelSet> {
        let levels = |family: &ConditionFamily| feature(family).map(|feature| family.levels_of(&feature));
        let sets = self.families.iter().map(levels);
        sets.map(Option::unwrap_or_default).collect()
    }

    /// Checks every bound.
    ///
    /// # Errors
    /// [`TaskError`] naming the field.
    pub fn check(&self) -> Result<(), TaskError> {
        let is_released = self.loss == LossEncoding::Released;
        if is_released && (self.untested_count > 0 || !self.families.iter().all(ConditionFamily::is_released))
        {
            return Err(TaskError::Conditions(
                "conditions of version 12 must state their loss",
            ));
        }
        self.check_loss()?;
        let named_max = u64::from(self.untested_count).min(UNTESTED_MAX as u64);
        range(
            "the number of untested columns",
            0,
            named_max,
            self.untested.len() as u64,
        )?;
        let types = &self.entity_types;
        range(
            "the number of tested entity types",
            0,
            ENTITY_TYPES_MAX as u64,
            types.len() as u64,
        )?;
        distinct("the tested entity types", types)?;
        self.untested
            .iter()
            .chain(types)
            .try_for_each(|name| check_name(name))?;
        let most = if is_released {
            RELEASED_FAMILIES_MAX
        } else {
            FAMILIES_MAX
        };
        let families = self.families.len() as u64;
        range("the number of condition families", 0, most as u64, families)?;
        self.families.iter().try_for_each(|family| match family {
            // From version 12, grouped classes have the limits of single ones.
            ConditionFamily::TrueClass(groups)
                if !is_released && groups.len() > 1 && !groups.iter().any(Vec::is_empty) =>
            {
                ConditionFamily::Classes(groups.concat()).check()
            }
            family => family.check(),
        })?;
        let names = Vec::from_iter(self.families.iter().map(ConditionFamily::name));
        distinct("the condition families", &names)?;
        let most = if is_released {
            RELEASED_BYTES_MAX
        } else {
            CONDITIONS_BYTES_MAX
        };
        range(
            "the size of the conditions in bytes",
            0,
            most as u64,
            self.encoded_len() as u64,
        )
    }

    /// Their size in a task, in bytes, without the few that frame each family.
    #[must_use]
    pub fn encoded_len(&self) -> usize {
        let families: usize = self
            .to_wire()
            .iter()
            .map(wire::ConditionFamily::encoded_len)
            .sum();
        families + self.options_to_wire().map_or(0, |options| options.encoded_len())
    }

    pub(super) fn from_wire(
        wire: &[wire::ConditionFamily],
        options: Option<&wire::ConditionOptions>,
    ) -> Result<Self, TaskError> {
        let families = wire.iter().map(ConditionFamily::from_wire);
        let mut conditions = Self {
            families: families.collect::<Result<_, _>>()?,
            ..Self::default()
        };
        if let Some(options) = options {
            conditions.loss = LossEncoding::from_wire(options)?;
            conditions.untested.clone_from(&options.untested);
            conditions.untested_count = options.untested_count;
            conditions.tests_outputs = options.outputs;
            conditions.entity_types.clone_from(&options.entity_types);
        }
        if conditions.to_wire() != wire || conditions.options_to_wire().as_ref() != options {
            return Err(TaskError::Conditions(
                "a family has a field that its kind does not use",
            ));
        }
        Ok(conditions)
    }

    pub(super) fn to_wire(&self) -> Vec<wire::ConditionFamily> {
        self.families.iter().map(ConditionFamily::to_wire).collect()
    }
}

impl ConditionFamily {
    /// The ranges of a table's column.
    #[must_use]
    pub fn of_column(name: &str, edges_micro: Vec<i64>) -> Self {
        let measure = Measure::Column(name.to_owned());
        Self::Range { measure, edges_micro }
    }

    /// The number of its levels.
    #[must_use]
    pub const fn level_count(&self) -> usize {
        match self {
            Self::TrueClass(groups) => groups.len(),
            Self::Range { edges_micro, .. } => edges_micro.len() + 1,
            Self::Language(names) | Self::Missing(names) => names.len() + 1,
            Self::Topics(topics) => topics.names.len() + 1,
            Self::Column(column) => column.missing_level() + 1,
            Self::Classes(classes) => classes.len(),
            Self::LanguageOrUnknown(codes) => codes.len() + 2,
        }
    }

    /// The column whose values it divides.
    #[must_use]
    pub fn column(&self) -> Option<&str> {
        match self {
            Self::Column(ColumnLevels { name, .. })
            | Self::Range {
                measure: Measure::Column(name),
                ..
            } => Some(name),
            _ => None,
        }
    }

    /// Whether its levels are true classes.
    #[must_use]
    pub const fn is_class(&self) -> bool {
        matches!(self, Self::TrueClass(_) | Self::Classes(_))
    }

    /// How many of its first levels are ascending ranges.
    #[must_use]
    pub const fn range_count(&self) -> usize {
        match self {
            Self::Range { .. } => self.level_count(),
            Self::Column(column) if column.categories.is_empty() => column.missing_level(),
            _ => 0,
        }
    }

    /// The level of texts whose language is not detected.
    #[must_use]
    pub const fn undetected_level(&self) -> Option<usize> {
        match self {
            Self::LanguageOrUnknown(codes) => Some(codes.len() + 1),
            _ => None,
        }
    }

    /// Whether a record can have several of its levels.
    #[must_use]
    pub const fn overlaps(&self) -> bool {
        matches!(self, Self::Missing(_))
    }

    /// The levels of a record with this feature; empty if the feature does not fit the family.
    #[must_use]
    pub fn levels_of(&self, feature: &Feature) -> LevelSet {
        let level = match (self, feature) {
            (Self::TrueClass(groups), Feature::Class(class)) => {
                groups.iter().position(|group| group.contains(class))
            }
            (Self::Range { edges_micro, .. }, Feature::Number(value)) if !value.is_nan() => {
                Some(range_of(edges_micro, *value))
            }
            (Self::Column(column), _) => column.level_of(feature),
            (Self::Classes(classes), Feature::Class(class)) => {
                classes.iter().position(|listed| listed == class)
            }
            (Self::LanguageOrUnknown(_), Feature::Absent) => self.undetected_level(),
            (Self::Language(codes) | Self::LanguageOrUnknown(codes), Feature::Language(code)) => Some(
                codes
                    .iter()
                    .position(|listed| listed == code)
                    .unwrap_or(codes.len()),
            ),
            (Self::Missing(columns), Feature::Missing(missing)) if missing.len() == columns.len() => {
                let is_complete = !missing.contains(&true);
                let flags = missing.iter().copied().chain([is_complete]).enumerate();
                return flags
                    .filter_map(|(level, is_set)| is_set.then_some(level))
                    .collect();
            }
            (Self::Topics(topics), Feature::Vector(vector)) => topics.level_of(vector),
            _ => None,
        };
        level.into_iter().collect()
    }

    /// Whether version 11 has this kind.
    const fn is_released(&self) -> bool {
        !matches!(
            self,
            Self::Column(_) | Self::Classes(_) | Self::LanguageOrUnknown(_)
        )
    }

    pub(crate) fn check(&self) -> Result<(), TaskError> {
        let most = match self {
            Self::Classes(_) => LEVELS_MAX,
            Self::Column(_) => CATEGORIES_MAX + 2,
            _ => RELEASED_LEVELS_MAX,
        };
        let levels = self.level_count() as u64;
        range(
            "the number of levels of a condition family",
            2,
            most as u64,
            levels,
        )?;
        let names: Vec<&String> = match self {
            Self::TrueClass(groups) if groups.iter().any(Vec::is_empty) => {
                return Err(TaskError::Conditions("a group of classes is empty"));
            }
            Self::TrueClass(groups) => groups.iter().flatten().collect(),
            Self::Range { edges_micro, .. } | Self::Column(ColumnLevels { edges_micro, .. })
                if !edges_micro.is_sorted_by(|low, high| low < high) =>
            {
                return Err(TaskError::Conditions("the edges of a range must ascend"));
            }
            Self::Range {
                measure: Measure::Column(name),
                ..
            } => vec![name],
            Self::Range { .. } => Vec::new(),
            Self::Column(column) if column.categories.is_empty() == column.edges_micro.is_empty() => {
                return Err(TaskError::Conditions("a column needs either categories or edges"));
            }
            Self::Column(column) => {
                check_name(&column.name)?;
                column.categories.iter().collect()
            }
            Self::Classes(classes) => return classes.iter().try_for_each(|class| check_name(class)),
            Self::Language(names) | Self::LanguageOrUnknown(names) | Self::Missing(names) => {
                names.iter().collect()
            }
            Self::Topics(topics) => {
                topics.check()?;
                topics.names.iter().collect()
            }
        };
        names.iter().try_for_each(|name| check_name(name))?;
        distinct("the names in a condition family", &names)
    }

    pub(crate) fn from_wire(wire: &wire::ConditionFamily) -> Result<Self, TaskError> {
        let names = wire.names.clone();
        let measure = match wire.kind.as_str() {
            "class" => {
                return Ok(Self::TrueClass(
                    wire.groups.iter().map(|group| group.classes.clone()).collect(),
                ));
            }
            "classes" => return Ok(Self::Classes(names)),
            "language-or-unknown" => return Ok(Self::LanguageOrUnknown(names)),
            "values" => {
                let mut names = names.into_iter();
                return Ok(Self::Column(ColumnLevels {
                    name: names.next().unwrap_or_default(),
                    categories: names.collect(),
                    edges_micro: wire.edges_micro.clone(),
                }));
            }
            "language" => return Ok(Self::Language(names)),
            "missing" => return Ok(Self::Missing(names)),
            "topic" => {
                let signed = |bytes: &Vec<u8>| bytes.iter().copied().map(u8::cast_signed).collect();
                return Ok(Self::Topics(Topics {
                    features: wire.features.clone(),
                    names,
                    centroids: wire.centroids.iter().map(signed).collect(),
                    similarity_min_micro: wire.similarity_min_micro,
                }));
            }
            "column" => Measure::Column(names.into_iter().next().unwrap_or_default()),
            kind => {
                let known = Measure::FIXED.into_iter().find(|measure| measure.kind() == kind);
                known.ok_or(TaskError::Conditions(
                    "a family is of an unknown kind; update fieldmark",
                ))?
            }
        };
        let edges_micro = wire.edges_micro.clone();
        Ok(Self::Range { measure, edges_micro })
    }

    pub(crate) fn to_wire(&self) -> wire::ConditionFamily {
        let mut wire = wire::ConditionFamily::default();
        let kind = match self {
            Self::TrueClass(groups) => {
                let group = |classes: &Vec<String>| wire::ClassGroup {
                    classes: classes.clone(),
                };
                wire.groups = groups.iter().map(group).collect();
                "class"
            }
            Self::Range { measure, edges_micro } => {
                wire.edges_micro.clone_from(edges_micro);
                if let Measure::Column(name) = measure {
                    wire.names.push(name.clone());
                }
                measure.kind()
            }
            Self::Language(codes) => {
                wire.names.clone_from(codes);
                "language"
            }
            Self::LanguageOrUnknown(codes) => {
                wire.names.clone_from(codes);
                "language-or-unknown"
            }
            Self::Classes(classes) => {
                wire.names.clone_from(classes);
                "classes"
            }
            Self::Column(column) => {
                wire.names.push(column.name.clone());
                wire.names.extend_from_slice(&column.categories);
                wire.edges_micro.clone_from(&column.edges_micro);
                "values"
            }
            Self::Missing(columns) => {
                wire.names.clone_from(columns);
                "missing"
            }
            Self::Topics(topics) => {
                let unsigned = |values: &Vec<i8>| values.iter().copied().map(i8::cast_unsigned).collect();
                wire.names.clone_from(&topics.names);
                wire.features.clone_from(&topics.features);
                wire.centroids = topics.centroids.iter().map(unsigned).collect();
                wire.similarity_min_micro = topics.similarity_min_micro;
                "topic"
            }
        };
        kind.clone_into(&mut wire.kind);
        wire
    }
}

impl Measure {
    /// All but columns.
    const FIXED: [Self; 6] = [
        Self::TextLength,
        Self::Brightness,
        Self::Contrast,
        Self::Sharpness,
        Self::Duration,
        Self::Loudness,
    ];

    /// Its name on the wire.
    const fn kind(&self) -> &'static str {
        match self {
            Self::TextLength => "length",
            Self::Brightness => "brightness",
            Self::Contrast => "contrast",
            Self::Sharpness => "sharpness",
            Self::Duration => "duration",
            Self::Loudness => "loudness",
            Self::Column(_) => "column",
        }
    }
}

impl Topics {
    /// The first of the nearest topics, or the last level if none is similar enough. `None` for a vector of another length.
    fn level_of(&self, vector: &[f32]) -> Option<usize> {
        self.centroids
            .first()
            .filter(|first| first.len() == vector.len())?;
        let squared_norm: f64 = vector
            .iter()
            .map(|value| f64::from(*value) * f64::from(*value))
            .sum();
        let mut nearest = (self.names.len(), f64::NEG_INFINITY);
        for (level, centroid) in self.centroids.iter().enumerate() {
            let (mut product, mut squares) = (0.0, 0.0);
            for (own, other) in centroid.iter().zip(vector) {
                product += f64::from(*own) * f64::from(*other);
                squares += f64::from(*own) * f64::from(*own);
            }
            // NaN for a zero vector, which is then near no topic.
            let similarity = product / (squares * squared_norm).sqrt();
            if similarity > nearest.1 && similarity >= from_micro(self.similarity_min_micro.into()) {
                nearest = (level, similarity);
            }
        }
        Some(nearest.0)
    }

    fn check(&self) -> Result<(), TaskError> {
        text::name("the name of the topics' features", &self.features)?;
        range(
            "the number of topics",
            1,
            TOPICS_MAX as u64,
            self.names.len() as u64,
        )?;
        let similarity = self.similarity_min_micro.into();
        range(
            "the least similarity to a topic (in millionths)",
            0,
            1_000_000,
            similarity,
        )?;
        let values: usize = self.centroids.iter().map(Vec::len).sum();
        range(
            "the size of the topics' centroids",
            1,
            CENTROID_VALUES_MAX as u64,
            values as u64,
        )?;
        let fits = |centroid: &Vec<i8>| {
            centroid.len() * self.names.len() == values && centroid.iter().any(|value| *value != 0)
        };
        if self.centroids.iter().all(fits) {
            Ok(())
        } else {
            Err(TaskError::Conditions(
                "each topic needs one centroid that is not zero, and all must have the same length",
            ))
        }
    }
}

impl Extra {
    /// Whether each model has a score of its own on each record, which conditions need.
    #[must_use]
    pub fn has_record_scores(&self) -> bool {
        !matches!(self.score, ScoreKind::WinRate | ScoreKind::Preference)
    }

    /// Whether it has all that [`Conditions::tests_outputs`] needs.
    #[must_use]
    pub fn can_test_outputs(&self) -> bool {
        let has_classes = self
            .conditions
            .families
            .first()
            .is_some_and(ConditionFamily::is_class);
        let is_run = self.prompt.is_none() && self.supplied.is_none();
        let is_current = self.counts_omissions() && self.conditions.loss != LossEncoding::Released;
        has_classes && is_run && is_current && self.score == ScoreKind::Correct
    }

    /// Whether it has all that [`Conditions::entity_types`] needs.
    #[must_use]
    pub fn can_test_entities(&self) -> bool {
        self.conditions.loss != LossEncoding::Released
            && !self.conditions.is_empty()
            && self.structure().is_some()
            && self.metric().starts_with("entity-")
    }

    pub(super) fn check_conditions(&self) -> Result<(), TaskError> {
        if !self.conditions.entity_types.is_empty() && !self.can_test_entities() {
            return Err(TaskError::Needs {
                what: "tests of entity types",
                needs: "a metric of entities and conditions, in a task from version 13",
            });
        }
        if self.conditions.tests_outputs && !self.can_test_outputs() {
            return Err(TaskError::Needs {
                what: "findings from a model's outputs",
                needs: "accuracy by true class, in a task from version 13",
            });
        }
        if !self.conditions.is_empty() && !self.has_record_scores() {
            return Err(TaskError::Needs {
                what: "conditions",
                needs: "a score for each record and model, such as accuracy",
            });
        }
        if matches!(self.conditions.loss, LossEncoding::Residual { .. }) && self.target_range.is_none() {
            return Err(TaskError::Needs {
                what: "conditions on residuals",
                needs: "a target range",
            });
        }
        self.conditions.check()
    }
}

fn check_name(name: &str) -> Result<(), TaskError> {
    text::free("a name in a condition", name, NAME_BYTES_MAX)?;
    if name.contains(text::is_obeyed) {
        return Err(TaskError::Conditions(
            "a name contains a control character, such as a line break or tab",
        ));
    }
    if name.trim().is_empty() {
        return Err(TaskError::Conditions(
            "a class, column, language or topic has no name",
        ));
    }
    Ok(())
}

fn range_of(edges_micro: &[i64], value: f64) -> usize {
    edges_micro.partition_point(|edge| from_micro(*edge) <= value)
}

#[expect(clippy::cast_precision_loss, reason = "every node rounds an edge alike")]
fn from_micro(micro: i64) -> f64 {
    micro as f64 / 1e6
}
