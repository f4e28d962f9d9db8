//! The columns of a table: what each is called, and a profile of its cells.

use fieldmark_node_data::trimmed;

use super::cell::Cell;
use super::names::{self, MetricName, Role};

/// A column with its role.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct Column {
    pub(super) at: usize,
    pub(super) name: String,
    pub(super) role: Role,
    pub(super) metric: Option<MetricName>,
    pub(super) cells: Profile,
}

/// Counts of the cells of a column.
#[derive(Debug, Clone, Default, PartialEq)]
pub(super) struct Profile {
    /// Cells that can be read as a score.
    pub(super) scores: usize,
    /// Cells that are neither a score nor empty.
    pub(super) texts: usize,
    /// Scores written as words, such as `yes`.
    pub(super) words: usize,
    /// Scores written as a percentage or a fraction, which state their own scale.
    pub(super) ratios: usize,
    pub(super) zeros: usize,
    pub(super) ones: usize,
    /// Scores that are not whole numbers.
    pub(super) fractional: usize,
    /// Scores by [`magnitude`].
    magnitudes: [usize; 3],
    pub(super) highest: f32,
}

/// 0 for a score from 0 to 1, 1 for one up to 100, and 2 for a larger one.
pub(super) fn magnitude(score: f32) -> usize {
    usize::from(score.abs() > 1.0 + crate::scale::ROUNDING) + usize::from(score.abs() > 100.0)
}

impl Column {
    /// A column whose cells have not been counted yet.
    pub(super) fn named(at: usize, name: &str, metric: Option<&str>) -> Self {
        let name = name.trim();
        let (role, metric) = names::role(name, metric);
        Self {
            at,
            name: name.to_owned(),
            role,
            metric,
            cells: Profile::default(),
        }
    }

    pub(super) fn cell<'r>(&self, row: &'r [String]) -> &'r str {
        row.get(self.at).map(|cell| trimmed(cell)).unwrap_or_default()
    }

    /// Whether the column may hold the scores of a model.
    pub(super) fn may_be_scores(&self) -> bool {
        let Profile { scores, texts, .. } = self.cells;
        scores > 0 && (self.role == Role::Metric || (self.role == Role::Other && scores >= texts))
    }

    pub(super) fn is_bare_metric(&self) -> bool {
        self.metric.as_ref().is_some_and(|metric| metric.is_bare)
    }

    /// The metric in its name, or else its whole name.
    pub(super) fn metric_name(&self) -> &str {
        self.metric.as_ref().map_or(&self.name, |metric| &metric.name)
    }
}

/// The names of some columns.
pub(super) fn names_of(columns: &[&Column]) -> Vec<String> {
    columns.iter().map(|column| column.name.clone()).collect()
}

impl Profile {
    pub(super) fn add(&mut self, cell: &str) {
        let score = match Cell::of(cell) {
            Cell::Score(score) => score,
            Cell::Empty => return,
            Cell::Text => return self.texts += 1,
        };
        self.scores += 1;
        self.words += usize::from(!cell.contains(char::is_numeric));
        self.ratios += usize::from(cell.contains(['%', '％', '/', '／']));
        self.zeros += usize::from(score == 0.0);
        self.ones += usize::from(matches!(score, 1.0));
        self.fractional += usize::from(score.fract() != 0.0);
        self.highest = self.highest.max(score);
        if let Some(count) = self.magnitudes.get_mut(magnitude(score)) {
            *count += 1;
        }
    }

    /// Whether every score is 0 or 1.
    pub(super) fn is_binary(&self) -> bool {
        self.scores > 0 && self.zeros + self.ones == self.scores
    }

    /// Whether most scores are not whole numbers.
    pub(super) fn is_continuous(&self) -> bool {
        self.fractional * 2 > self.scores
    }

    /// The [`magnitude`] that four of five scores keep to, so that a mistyped cell does not change it.
    pub(super) fn usual_magnitude(&self) -> usize {
        let [_, medium, large] = self.magnitudes;
        usize::from((medium + large) * 5 > self.scores) + usize::from(large * 5 > self.scores)
    }
}
