//! The levels of a table's columns, and which columns a task tests.

use super::defaults::edges;
use super::{ConditionFamily, Conditions, Feature, RELEASED_LEVELS_MAX, UNTESTED_MAX, check_name, range_of};
use crate::task::{ColumnKind, ContractColumn};

/// Most categories or edges of a column.
pub const CATEGORIES_MAX: usize = 62;

/// How the values of one column are divided. At most one list has entries; without any, the levels are unknown.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ColumnLevels {
    pub name: String,
    /// Values with a level of their own. Those of a numeric column are numbers, such as `0` and `1`.
    pub categories: Vec<String>,
    /// The ascending edges of its ranges, in millionths. A value on an edge belongs to the upper range.
    pub edges_micro: Vec<i64>,
}

impl ColumnLevels {
    /// The categories or edges that a contract states, or else the quarters between its bounds.
    #[must_use]
    pub fn of_contract(column: &ContractColumn) -> Self {
        let is_flag = column.kind == ColumnKind::Integer
            && column.min_micro == Some(0)
            && column.max_micro == Some(1_000_000);
        let mut levels = Self {
            name: column.name.clone(),
            categories: column.categories.clone(),
            edges_micro: edges(column),
        };
        if is_flag {
            levels.categories = vec!["0".to_owned(), "1".to_owned()];
        }
        levels.cleaned()
    }

    /// Whether it has categories or edges.
    #[must_use]
    pub const fn has_levels(&self) -> bool {
        !self.categories.is_empty() || !self.edges_micro.is_empty()
    }

    /// The last level. The one before it is the highest range, or that of all other categories.
    #[must_use]
    pub const fn missing_level(&self) -> usize {
        self.categories.len() + self.edges_micro.len() + 1
    }

    /// The level of a value; `None` for a feature that is not a column's value.
    #[must_use]
    pub fn level_of(&self, feature: &Feature) -> Option<usize> {
        let category = |is_meant: &dyn Fn(&String) -> bool| {
            let listed = self.categories.iter().position(is_meant);
            listed.unwrap_or(self.categories.len())
        };
        let is_ranged = self.categories.is_empty();
        Some(match feature {
            Feature::Absent => self.missing_level(),
            Feature::Number(value) if value.is_nan() => self.missing_level(),
            Feature::Number(value) if is_ranged => range_of(&self.edges_micro, *value),
            Feature::Number(value) => category(&|listed| listed.parse() == Ok(*value)),
            Feature::Category(_) if is_ranged => self.missing_level(),
            Feature::Category(value) => category(&|listed| listed == value),
            _ => return None,
        })
    }

    /// Without the categories and edges that a task cannot hold.
    #[must_use]
    pub fn cleaned(mut self) -> Self {
        for category in std::mem::take(&mut self.categories) {
            let category = category.trim().to_owned();
            if self.categories.len() < CATEGORIES_MAX
                && check_name(&category).is_ok()
                && !self.categories.contains(&category)
            {
                self.categories.push(category);
            }
        }
        self.edges_micro.sort_unstable();
        self.edges_micro.dedup();
        self.edges_micro.truncate(CATEGORIES_MAX);
        if !self.categories.is_empty() {
            self.edges_micro.clear();
        }
        self
    }
}

impl Conditions {
    /// Keeps the families of the first `count` columns, and lists the other columns as untested.
    pub fn keep_columns(&mut self, count: usize) {
        let mut seen = 0;
        let dropped = self.families.extract_if(.., |family| {
            seen += usize::from(family.column().is_some());
            family.column().is_some() && seen > count
        });
        let names = Vec::from_iter(dropped.filter_map(|family| family.column().map(str::to_owned)));
        self.add_untested(names);
    }

    /// Adds a family for each of the `ranked` columns, and then for the contract's other ones. Columns whose levels are unknown
    /// share one family of missing values.
    pub(super) fn add_columns(&mut self, ranked: &[ColumnLevels], contract: &[ContractColumn]) {
        let mut columns = Vec::from_iter(ranked.iter().cloned().map(ColumnLevels::cleaned));
        for stated in contract {
            let is_explicit =
                !stated.edges_micro.is_empty() || (1..=CATEGORIES_MAX).contains(&stated.categories.len());
            match columns.iter_mut().find(|column| column.name == stated.name) {
                Some(column) if column.has_levels() && !is_explicit => {}
                Some(column) => *column = ColumnLevels::of_contract(stated),
                None => columns.push(ColumnLevels::of_contract(stated)),
            }
        }
        let mut seen = std::collections::BTreeSet::new();
        let mut unknown = Vec::new();
        for column in columns
            .into_iter()
            .filter(|column| seen.insert(column.name.clone()))
        {
            if check_name(&column.name).is_err() {
                self.untested_count = self.untested_count.saturating_add(1);
            } else if column.has_levels() {
                self.families.push(ConditionFamily::Column(column));
            } else {
                unknown.push(column.name);
            }
        }
        if !unknown.is_empty() {
            let names = unknown.iter().take(RELEASED_LEVELS_MAX - 1).cloned();
            self.families.push(ConditionFamily::Missing(names.collect()));
        }
        self.add_untested(unknown);
    }

    /// The `names` come first, because columns are dropped from the least important one upwards.
    fn add_untested(&mut self, mut names: Vec<String>) {
        let added = u32::try_from(names.len()).unwrap_or(u32::MAX);
        self.untested_count = self.untested_count.saturating_add(added);
        names.append(&mut self.untested);
        names.truncate(UNTESTED_MAX);
        self.untested = names;
    }
}
