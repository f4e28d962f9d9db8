//! The default families for each kind of input.

use super::{
    CONDITIONS_BYTES_MAX, ColumnLevels, ConditionFamily, Conditions, FAMILIES_MAX, LossEncoding, Measure,
    RELEASED_LEVELS_MAX,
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

    /// The default families of version 11, at most four, for models with these inputs and classes.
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
        .take(RELEASED_LEVELS_MAX - 1);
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
