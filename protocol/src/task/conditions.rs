//! Conditions: properties that a contributor computes from one record alone, and under which a task also measures the score.
//!
//! A family sorts records into a few levels by edges that the task fixes. Contributors compute only the raw [`Feature`].

use prost::Message as _;

use super::statistics::distinct;
use super::{Extra, ScoreKind, TaskError, range};
use crate::{text, wire};

mod defaults;
mod names;
#[cfg(test)]
mod tests;

pub use defaults::ConditionInputs;

/// Most families in a task.
pub const FAMILIES_MAX: usize = 8;
/// Most levels of a family.
pub const LEVELS_MAX: usize = 32;
/// Most topics.
pub const TOPICS_MAX: usize = 15;
/// Most numbers in all centroids together.
pub const CENTROID_VALUES_MAX: usize = 12 * 1024;
/// Maximum size of the encoded families. The record that contains them holds 31 KiB.
const CONDITIONS_BYTES_MAX: usize = 20 * 1024;
/// Maximum size of the name of a class, column or topic.
const NAME_BYTES_MAX: usize = 256;

/// The conditions of a task.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Conditions {
    /// In the order of the report's tables.
    pub families: Vec<ConditionFamily>,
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
}

/// The levels of a record in one family; empty if its feature is unknown.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct LevelSet(u32);

impl LevelSet {
    /// The levels, ascending.
    pub fn iter(self) -> impl Iterator<Item = usize> + Clone {
        let end = (u32::BITS - self.0.leading_zeros()) as usize;
        (self.0.trailing_zeros() as usize..end).filter(move |level| self.0 >> level & 1 == 1)
    }
}

impl FromIterator<usize> for LevelSet {
    fn from_iter<I: IntoIterator<Item = usize>>(levels: I) -> Self {
        let levels = levels.into_iter().filter(|level| *level < LEVELS_MAX);
        Self(levels.fold(0, |set, level| set | 1 << level))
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
        let families = self.families.len() as u64;
        range(
            "the number of condition families",
            0,
            FAMILIES_MAX as u64,
            families,
        )?;
        self.families.iter().try_for_each(ConditionFamily::check)?;
        let names = Vec::from_iter(self.families.iter().map(ConditionFamily::name));
        distinct("the condition families", &names)?;
        let bytes: usize = self
            .to_wire()
            .iter()
            .map(wire::ConditionFamily::encoded_len)
            .sum();
        let most = CONDITIONS_BYTES_MAX as u64;
        range("the size of the conditions in bytes", 0, most, bytes as u64)
    }

    pub(super) fn from_wire(wire: &[wire::ConditionFamily]) -> Result<Self, TaskError> {
        let families = wire.iter().map(ConditionFamily::from_wire);
        let conditions = Self {
            families: families.collect::<Result<_, _>>()?,
        };
        if conditions.to_wire() != wire {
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
                Some(edges_micro.partition_point(|edge| from_micro(*edge) <= *value))
            }
            (Self::Language(codes), Feature::Language(code)) => Some(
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

    fn check(&self) -> Result<(), TaskError> {
        let levels = self.level_count() as u64;
        range(
            "the number of levels of a condition family",
            2,
            LEVELS_MAX as u64,
            levels,
        )?;
        let names: Vec<&String> = match self {
            Self::TrueClass(groups) if groups.iter().any(Vec::is_empty) => {
                return Err(TaskError::Conditions("a group of classes is empty"));
            }
            Self::TrueClass(groups) => groups.iter().flatten().collect(),
            Self::Range { edges_micro, .. } if !edges_micro.is_sorted_by(|low, high| low < high) => {
                return Err(TaskError::Conditions("the edges of a range must ascend"));
            }
            Self::Range {
                measure: Measure::Column(name),
                ..
            } => vec![name],
            Self::Range { .. } => Vec::new(),
            Self::Language(names) | Self::Missing(names) => names.iter().collect(),
            Self::Topics(topics) => {
                topics.check()?;
                topics.names.iter().collect()
            }
        };
        for name in &names {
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
        }
        distinct("the names in a condition family", &names)
    }

    fn from_wire(wire: &wire::ConditionFamily) -> Result<Self, TaskError> {
        let names = wire.names.clone();
        let measure = match wire.kind.as_str() {
            "class" => {
                return Ok(Self::TrueClass(
                    wire.groups.iter().map(|group| group.classes.clone()).collect(),
                ));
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

    fn to_wire(&self) -> wire::ConditionFamily {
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

    pub(super) fn check_conditions(&self) -> Result<(), TaskError> {
        if !self.conditions.is_empty() && !self.has_record_scores() {
            return Err(TaskError::Needs {
                what: "conditions",
                needs: "a score for each record and model, such as accuracy",
            });
        }
        self.conditions.check()
    }
}

#[expect(clippy::cast_precision_loss, reason = "every node rounds an edge alike")]
fn from_micro(micro: i64) -> f64 {
    micro as f64 / 1e6
}
