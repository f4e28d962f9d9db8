//! The names of families and levels. They follow from the edges, so a task cannot misname a range.

use super::defaults::LANGUAGES;
use super::{ConditionFamily, Conditions, Measure, from_micro};

impl Conditions {
    /// The name of a level, such as "dark images".
    #[must_use]
    pub fn level_name(&self, family: u8, level: u8) -> Option<String> {
        let names = self.families.get(usize::from(family))?.level_names();
        names.into_iter().nth(level.into())
    }
}

impl ConditionFamily {
    /// Its name, such as "brightness".
    #[must_use]
    pub fn name(&self) -> String {
        match self {
            Self::TrueClass(_) => "true class".to_owned(),
            Self::Range {
                measure: Measure::Column(name),
                ..
            } => format!("column {name}"),
            Self::Range { measure, .. } => measure.kind().to_owned(),
            Self::Language(_) => "language".to_owned(),
            Self::Missing(_) => "missing values".to_owned(),
            Self::Topics(_) => "topic".to_owned(),
        }
    }

    /// The name of each level, worded to follow "fails on".
    #[must_use]
    pub fn level_names(&self) -> Vec<String> {
        let with_last = |names: &[String], name: fn(&str) -> String, last: &str| -> Vec<String> {
            let names = names.iter().map(String::as_str).map(name);
            names.chain([last.to_owned()]).collect()
        };
        match self {
            Self::TrueClass(groups) => groups.iter().map(Vec::as_slice).map(classes).collect(),
            Self::Range { measure, edges_micro } => {
                let edges = edges_micro.iter().map(|edge| Some(from_micro(*edge)));
                let lows = [None].into_iter().chain(edges.clone());
                let ranges = lows.zip(edges.chain([None]));
                ranges
                    .map(|(low, high)| measure.range_name(low, high, edges_micro.len()))
                    .collect()
            }
            Self::Language(codes) => with_last(codes, language, "texts in other languages"),
            Self::Missing(columns) => with_last(
                columns,
                |column| format!("rows without '{column}'"),
                "complete rows",
            ),
            Self::Topics(topics) => with_last(
                &topics.names,
                |name| format!("topic '{name}'"),
                "none of these topics",
            ),
        }
    }
}

impl Measure {
    /// The name of the range from `low` to below `high`, in a family with this many edges.
    fn range_name(&self, low: Option<f64>, high: Option<f64>, edges: usize) -> String {
        let bounds = |unit: &str| match (low, high) {
            (Some(low), Some(high)) => format!("{low} to under {high}{unit}"),
            (Some(low), None) => format!("{low}{unit} or more"),
            (None, _) => format!("under {}{unit}", high.unwrap_or(f64::INFINITY)),
        };
        let (records, unit, [lowest, highest]) = match self {
            Self::Column(name) => return format!("rows with '{name}' {}", bounds("")),
            Self::TextLength => ("texts", " characters", ["short", "long"]),
            Self::Duration => ("recordings", " seconds", ["short", "long"]),
            Self::Brightness => ("images", "", ["dark", "bright"]),
            Self::Contrast => ("images", "", ["low-contrast", "high-contrast"]),
            Self::Sharpness => ("images", "", ["blurry", "sharp"]),
            Self::Loudness => ("recordings", "", ["quiet", "loud"]),
        };
        match (low, high) {
            (None, _) => format!("{lowest} {records}"),
            (_, None) => format!("{highest} {records}"),
            _ if !unit.is_empty() => format!("{records} of {}", bounds(unit)),
            _ if edges == 2 => format!("{records} of medium {}", self.kind()),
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

fn language(code: &str) -> String {
    let known = LANGUAGES.iter().find(|(listed, _)| *listed == code);
    format!("texts in {}", known.map_or(code, |(_, name)| name))
}
