//! The names of families and levels. They follow from the edges, so a task cannot misname a range.

use super::defaults::LANGUAGES;
use super::{ColumnLevels, ConditionFamily, Conditions, Measure, from_micro};

impl Conditions {
    /// The name of a level, such as "dark images".
    #[must_use]
    pub fn level_name(&self, family: u8, level: u16) -> Option<String> {
        self.run_name(family, level, level)
    }

    /// See [`ConditionFamily::run_name`].
    #[must_use]
    pub fn run_name(&self, family: u8, first: u16, last: u16) -> Option<String> {
        self.families
            .get(usize::from(family))?
            .run_name(first.into(), last.into())
    }
}

impl ConditionFamily {
    /// Its name, such as "brightness".
    #[must_use]
    pub fn name(&self) -> String {
        match self {
            Self::TrueClass(_) | Self::Classes(_) => "true class".to_owned(),
            Self::Range {
                measure: Measure::Column(name),
                ..
            }
            | Self::Column(ColumnLevels { name, .. }) => format!("column {name}"),
            Self::Range { measure, .. } => measure.kind().to_owned(),
            Self::Language(_) | Self::LanguageOrUnknown(_) => "language".to_owned(),
            Self::Missing(_) => "missing values".to_owned(),
            Self::Topics(_) => "topic".to_owned(),
        }
    }

    /// The name of each level, worded to follow "fails on".
    #[must_use]
    pub fn level_names(&self) -> Vec<String> {
        (0..self.level_count())
            .filter_map(|level| self.run_name(level, level))
            .collect()
    }

    /// The name of one level, or of the neighbouring ranges from `first` to `last`. `None` for any other levels.
    #[must_use]
    pub fn run_name(&self, first: usize, last: usize) -> Option<String> {
        let is_range = first <= last && last < self.range_count();
        if !is_range && (first != last || last >= self.level_count()) {
            return None;
        }
        let listed = |names: &[String], name: fn(&str) -> String, other: &str| {
            names.get(first).map_or_else(|| other.to_owned(), |own| name(own))
        };
        Some(match self {
            Self::TrueClass(groups) => classes(groups.get(first)?),
            Self::Classes(names) => classes(names.get(first..=last)?),
            Self::Range { measure, edges_micro } => measure.range_name(edges_micro, first, last),
            Self::Column(column) if is_range => {
                Measure::Column(column.name.clone()).range_name(&column.edges_micro, first, last)
            }
            Self::Column(column) if first == column.missing_level() => missing(&column.name),
            Self::Column(ColumnLevels { name, categories, .. }) => match categories.get(first) {
                Some(code) if code.parse().is_ok_and(f64::is_finite) => {
                    format!("rows with '{name}' = {code}")
                }
                Some(category) => format!("rows with '{name}' = '{category}'"),
                None => format!("rows with another value of '{name}'"),
            },
            Self::LanguageOrUnknown(codes) if first > codes.len() => {
                "texts in an undetected language".to_owned()
            }
            Self::Language(codes) | Self::LanguageOrUnknown(codes) => {
                listed(codes, language, "texts in other languages")
            }
            Self::Missing(columns) => listed(columns, missing, "complete rows"),
            Self::Topics(topics) => listed(
                &topics.names,
                |name| format!("topic '{name}'"),
                "none of these topics",
            ),
        })
    }
}

impl Measure {
    /// The name of the ranges from `first` to `last`.
    fn range_name(&self, edges_micro: &[i64], first: usize, last: usize) -> String {
        let edge = |at: usize| edges_micro.get(at).copied().map(from_micro);
        let (low, high) = (first.checked_sub(1).and_then(edge), edge(last));
        let bounds = |unit: &str| match (low, high) {
            (Some(low), Some(high)) => format!("{low} to under {high}{unit}"),
            (Some(low), None) => format!("{low}{unit} or more"),
            (None, Some(high)) => format!("under {high}{unit}"),
            (None, None) => "of any value".to_owned(),
        };
        let (records, unit, [lowest, highest]) = match self {
            Self::Column(name) => {
                // The smallest positive edge is how a task separates zero from positive amounts.
                let is_above_zero = |edge: &f64| *edge > 0.0 && *edge <= from_micro(1);
                let range = match (low, high) {
                    (None, Some(high)) if is_above_zero(&high) => "0 or less".to_owned(),
                    (Some(low), Some(high)) if is_above_zero(&high) && low < 0.0 => format!("{low} to 0"),
                    (Some(_), Some(high)) if is_above_zero(&high) => "= 0".to_owned(),
                    (Some(low), None) if is_above_zero(&low) => "above 0".to_owned(),
                    (Some(low), Some(high)) if is_above_zero(&low) => format!("above 0 and under {high}"),
                    _ => bounds(""),
                };
                return format!("rows with '{name}' {range}");
            }
            Self::TextLength => ("texts", " characters", ["short", "long"]),
            Self::Duration => ("recordings", " seconds", ["short", "long"]),
            Self::Brightness => ("images", "", ["dark", "bright"]),
            Self::Contrast => ("images", "", ["low-contrast", "high-contrast"]),
            Self::Sharpness => ("images", "", ["blurry", "sharp"]),
            Self::Loudness => ("recordings", "", ["quiet", "loud"]),
        };
        match (low, high) {
            (None, None) => format!("all {records}"),
            (None, _) if first == last => format!("{lowest} {records}"),
            (_, None) if first == last => format!("{highest} {records}"),
            _ if !unit.is_empty() => format!("{records} of {}", bounds(unit)),
            _ if edges_micro.len() == 2 && first == last => format!("{records} of medium {}", self.kind()),
            _ => format!("{records} of {} {}", self.kind(), bounds("")),
        }
    }
}

fn classes(group: &[String]) -> String {
    match group {
        [first, second] => format!("true class '{first}' or '{second}'"),
        [first, between @ .., last] => {
            format!(
                "true class '{first}', '{last}' or the {} between them",
                between.len()
            )
        }
        _ => format!("true class '{}'", group.concat()),
    }
}

fn missing(column: &str) -> String {
    format!("rows without '{column}'")
}

fn language(code: &str) -> String {
    let known = LANGUAGES.iter().find(|(listed, _)| *listed == code);
    format!("texts in {}", known.map_or(code, |(_, name)| name))
}
