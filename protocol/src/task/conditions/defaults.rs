//! The default families for each kind of input.

use super::{
    CONDITIONS_BYTES_MAX, ColumnLevels, ConditionFamily, Conditions, FAMILIES_MAX, LossEncoding, Measure,
};
use crate::task::{ColumnKind, ContractColumn};

/// The languages that get a level of their own: ISO 639-3 code and name.
pub(super) const LANGUAGES: [(&str, &str); 11] = [
    ("eng", "English"),
    ("spa", "Spanish"),
    ("deu", "German"),
    ("fra", "French"),
    ("por", "Portuguese"),
    ("ita", "Italian"),
    ("nld", "Dutch"),
    ("rus", "Russian"),
    ("ara", "Arabic"),
    ("cmn", "Chinese"),
    ("jpn", "Japanese"),
];
/// So many classes are never grouped.
const CLASS_LEVELS_MAX: usize = 16;
/// Classes whose names are longer than this in all get no family, because the task must list them.
const CLASS_NAMES_BYTES_MAX: usize = 4096;
/// Most edges that are taken from a contract's column.
const COLUMN_EDGES_MAX: usize = 4;

/// What models take as input.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ConditionInputs {
    Text,
    Image,
    Audio,
    /// Rows with these columns.
    Table(Vec<ContractColumn>),
    Other,
}

impl ConditionInputs {
    /// Its name in a challenge file; empty for other inputs.
    #[must_use]
    pub const fn name(&self) -> &'static str {
        match self {
            Self::Text => "text",
            Self::Image => "image",
            Self::Audio => "audio",
            Self::Table(_) => "table",
            Self::Other => "",
        }
    }
}

impl Conditions {
    /// The default families for a model with these inputs and classes, and these `columns`, the most important first. The
    /// categories and edges that a table's contract states replace theirs. The result passes [`Self::check`].
    #[must_use]
    pub fn for_model(inputs: ConditionInputs, classes: &[String], columns: &[ColumnLevels]) -> Self {
        let each = Some(ConditionFamily::Classes(classes.to_vec())).filter(|family| family.check().is_ok());
        let mut conditions = Self {
            loss: match each.is_some() && classes.len() == 2 {
                true => LossEncoding::Binary { positive: 1 },
                false => LossEncoding::Plain,
            },
            families: Vec::from_iter(each),
            ..Self::default()
        };
        if let ConditionInputs::Table(contract) = &inputs {
            conditions.add_columns(columns, contract);
        } else {
            let families = Self::for_inputs(inputs, &[]).families.into_iter();
            conditions.families.extend(families.map(|family| match family {
                ConditionFamily::Language(codes) => ConditionFamily::LanguageOrUnknown(codes),
                family => family,
            }));
            conditions.add_columns(columns, &[]);
        }
        let others = conditions
            .families
            .iter()
            .filter(|family| family.column().is_none())
            .count();
        conditions.keep_columns(FAMILIES_MAX - others);
        while conditions.encoded_len() > CONDITIONS_BYTES_MAX && conditions.shrink() {}
        if conditions.is_empty() {
            Self::default()
        } else {
            conditions
        }
    }

    /// Takes one step towards a smaller task and report, and returns whether there was one. It groups classes that have more levels
    /// than all other families, or else drops classes with long names, the last column, or the name of an untested one.
    pub fn shrink(&mut self) -> bool {
        let others: usize = self
            .families
            .iter()
            .skip(1)
            .map(ConditionFamily::level_count)
            .sum();
        let columns = self.families.iter().filter_map(ConditionFamily::column).count();
        let levels = self.families.first().map_or(0, ConditionFamily::level_count);
        let classes = match self.families.first() {
            Some(ConditionFamily::Classes(classes)) => classes.clone(),
            Some(ConditionFamily::TrueClass(groups)) => groups.concat(),
            _ => Vec::new(),
        };
        if !classes.is_empty() && levels > others.max(CLASS_LEVELS_MAX) {
            self.families
                .splice(..1, [grouped(&classes, levels - levels / CLASS_LEVELS_MAX)]);
        } else if classes.iter().map(String::len).sum::<usize>() > CLASS_NAMES_BYTES_MAX {
            self.families.remove(0);
        } else if columns > 0 {
            self.keep_columns(columns - 1);
        } else {
            return self.untested.pop().is_some();
        }
        true
    }

    /// The families of version 11 for texts, images or audio, and for up to 32 classes. Only [`Self::for_model`] tests columns.
    #[must_use]
    pub fn for_inputs(inputs: ConditionInputs, classes: &[String]) -> Self {
        let range = |measure, edges: &[i64]| ConditionFamily::Range {
            measure,
            edges_micro: edges.to_vec(),
        };
        let each = Some(grouped(classes, classes.len())).filter(|family| family.check().is_ok());
        let mut families = Vec::from_iter(each);
        families.extend(match inputs {
            ConditionInputs::Text => vec![
                range(Measure::TextLength, &[50_000_000, 200_000_000, 800_000_000]),
                ConditionFamily::Language(LANGUAGES.iter().map(|(code, _)| (*code).to_owned()).collect()),
            ],
            ConditionInputs::Image => vec![
                range(Measure::Brightness, &[250_000, 700_000]),
                range(Measure::Contrast, &[100_000, 300_000]),
                range(Measure::Sharpness, &[800_000, 1_400_000]),
            ],
            ConditionInputs::Audio => vec![
                range(Measure::Duration, &[3_000_000, 15_000_000]),
                range(Measure::Loudness, &[-35_000_000, -15_000_000]),
            ],
            ConditionInputs::Table(_) | ConditionInputs::Other => Vec::new(),
        });
        Self {
            families,
            ..Self::default()
        }
    }
}

/// Neighbouring classes in so many groups of nearly the same size, the smaller ones first.
fn grouped(classes: &[String], levels: usize) -> ConditionFamily {
    let mut rest = classes.iter().cloned();
    let groups = (0..levels).map(|level| rest.by_ref().take((classes.len() + level) / levels).collect());
    ConditionFamily::TrueClass(groups.collect())
}

/// Evenly spaced ones of its stated edges, or else the quarters between its bounds.
pub(super) fn edges(column: &ContractColumn) -> Vec<i64> {
    let stated = &column.edges_micro;
    if stated.len() > COLUMN_EDGES_MAX {
        let places =
            (1..=COLUMN_EDGES_MAX).map(|edge| edge * (stated.len() + 1) / (COLUMN_EDGES_MAX + 1) - 1);
        return places.filter_map(|place| stated.get(place).copied()).collect();
    }
    let Some((min, max)) = column
        .min_micro
        .zip(column.max_micro)
        .filter(|_| stated.is_empty())
    else {
        return stated.clone();
    };
    let step: i128 = if column.kind == ColumnKind::Integer {
        1_000_000
    } else {
        1
    };
    let quarter = |part: i128| (i128::from(min) * (4 - part) + i128::from(max) * part) / 4;
    let rounded = (1..4).map(|part| (quarter(part) + step - 1).div_euclid(step) * step);
    let mut edges = Vec::from_iter(
        rounded
            .filter_map(|edge| i64::try_from(edge).ok())
            .filter(|edge| *edge > min),
    );
    edges.dedup();
    edges
}
