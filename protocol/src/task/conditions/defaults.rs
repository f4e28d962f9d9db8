//! The default families for each kind of input.

use super::{ConditionFamily, Conditions, LEVELS_MAX, Measure};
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
/// More classes than this are grouped.
const CLASS_LEVELS_MAX: usize = 16;
/// Classes whose names are longer than this in all get no family, because the task must list them.
const CLASS_NAMES_BYTES_MAX: usize = 4096;
/// Most columns whose ranges get a family. Each family costs as much of the privacy budget as any other.
const RANGED_COLUMNS_MAX: usize = 2;
/// Most edges of such a column.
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
    /// The default families, at most four, for models with these inputs and classes.
    #[must_use]
    pub fn for_inputs(inputs: ConditionInputs, classes: &[String]) -> Self {
        let range = |measure, edges: &[i64]| ConditionFamily::Range {
            measure,
            edges_micro: edges.to_vec(),
        };
        let mut families = Vec::from_iter(true_class(classes));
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
            ConditionInputs::Table(columns) => table(&columns),
            ConditionInputs::Other => Vec::new(),
        });
        Self { families }
    }
}

/// Many classes are grouped with their neighbours in the list.
fn true_class(classes: &[String]) -> Option<ConditionFamily> {
    let bytes: usize = classes.iter().map(String::len).sum();
    let groups = classes.chunks(classes.len().div_ceil(CLASS_LEVELS_MAX).max(1));
    let family = ConditionFamily::TrueClass(groups.map(<[String]>::to_vec).collect());
    (bytes <= CLASS_NAMES_BYTES_MAX && family.check().is_ok()).then_some(family)
}

/// Missing values of the first columns, and the ranges of the first ones that state edges, or else bounds.
fn table(columns: &[ContractColumn]) -> Vec<ConditionFamily> {
    let names = columns
        .iter()
        .map(|column| column.name.clone())
        // One name that a task cannot hold must not cost the other columns their levels.
        .filter(|name| ConditionFamily::Missing(vec![name.clone()]).check().is_ok())
        .take(LEVELS_MAX - 1);
    let (stated, bounded): (Vec<&ContractColumn>, Vec<&ContractColumn>) =
        columns.iter().partition(|column| !column.edges_micro.is_empty());
    let ranges = (stated.into_iter().chain(bounded))
        .map(|column| ConditionFamily::of_column(&column.name, edges(column)));
    let families = [ConditionFamily::Missing(names.collect())]
        .into_iter()
        .chain(ranges);
    families
        .filter(|family| family.check().is_ok())
        .take(1 + RANGED_COLUMNS_MAX)
        .collect()
}

/// Evenly spaced ones of its stated edges, or else the quarters between its bounds.
fn edges(column: &ContractColumn) -> Vec<i64> {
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
