//! The results in words and shades, the same in a terminal and on a page.

use crate::{Correlated, Explanation, Importance, Overview, Part, PartKind, Rate, Shuffled, Suspects};

/// The strongest shade.
pub const SHADE_MAX: i8 = 4;
/// Most columns that a group's name lists.
const LISTED_MAX: usize = 6;

/// A number with four digits that count, or all that stand before the point.
#[must_use]
pub fn number(value: f64) -> String {
    if value.is_nan() {
        return "missing".to_owned();
    }
    if value != 0.0 && !(1e-4..1e15).contains(&value.abs()) {
        return format!("{value:.2e}");
    }
    let text = format!("{value:.*}", decimals(value));
    match text.contains('.') {
        true => text.trim_end_matches('0').trim_end_matches('.').to_owned(),
        false => text,
    }
}

/// Decimals that give a number four digits.
fn decimals(value: f64) -> usize {
    (0..12_u8)
        .find(|decimals| value.abs() * 10_f64.powi((*decimals).into()) >= 1000.0)
        .map_or(3, usize::from)
}

/// With its sign, unless it rounds to nothing.
fn signed(value: f64, decimals: usize) -> String {
    let text = format!("{:.decimals$}", value.abs());
    match (text.trim_matches(['0', '.']).is_empty(), value < 0.0) {
        (true, _) => text,
        (false, true) => format!("−{text}"),
        (false, false) => format!("+{text}"),
    }
}

/// How strongly a value is drawn beside the largest one; not at all within its error.
pub(crate) fn shade(value: f64, error: f64, largest: f64) -> i8 {
    let steps = [0.08, 0.25, 0.5, 0.75]
        .iter()
        .filter(|step| value.abs() >= *step * largest);
    let strength = i8::try_from(steps.count()).unwrap_or(SHADE_MAX);
    match (value.abs() > error, value > 0.0) {
        (false, _) => 0,
        (true, true) => strength,
        (true, false) => -strength,
    }
}

impl Explanation {
    /// What is explained, and between which ends: a sentence.
    #[must_use]
    pub fn summary(&self) -> String {
        let told = |value: f64| {
            if self.is_share {
                format!("{:.1}%", 100.0 * value)
            } else {
                number(value)
            }
        };
        format!(
            "Contribution of each {} to {}{}: from {} for {} to {}.",
            self.kind.noun(),
            self.quantity,
            if self.is_share {
                ", in percentage points"
            } else {
                ""
            },
            told(self.baseline),
            self.baseline_of,
            told(self.value)
        )
    }

    /// What parts added: in points of a share, else in the answer's unit.
    #[must_use]
    pub fn amount(&self, added: f64) -> String {
        let largest = || self.parts.iter().map(|part| part.added.abs()).fold(0.0, f64::max);
        match self.is_share {
            true => signed(100.0 * added, 1),
            false => signed(added, decimals(largest())),
        }
    }

    /// A standard error in the same unit.
    #[must_use]
    pub fn error(&self, error: f64) -> String {
        format!("± {}", self.amount(error).trim_start_matches('+'))
    }

    /// So many parts that added most, whatever the sign; then how many others there are, and what they added together.
    #[must_use]
    pub fn strongest(&self, count: usize) -> (Vec<&Part>, usize, f64) {
        let mut parts: Vec<&Part> = self.parts.iter().collect();
        parts.sort_by(|a, b| b.added.abs().total_cmp(&a.added.abs()));
        let others = parts.split_off(if parts.len() > count + 1 {
            count
        } else {
            parts.len()
        });
        (parts, others.len(), others.iter().map(|part| part.added).sum())
    }

    /// How it was found: a sentence.
    #[must_use]
    pub fn method(&self) -> String {
        format!(
            "Shapley values ± standard error, from {} permutations and {} model calls.",
            self.orders, self.questions
        )
    }
}

impl PartKind {
    /// One of them.
    #[must_use]
    pub fn noun(self) -> &'static str {
        match self {
            Self::Columns => "column",
            Self::Words => "word",
            Self::Phrases => "phrase",
            Self::Regions => "region",
        }
    }
}

impl Part {
    /// Its name, with what a column holds.
    #[must_use]
    pub fn title(&self) -> String {
        match self.holds.as_deref() {
            None => self.name.clone(),
            Some("") => format!("{} is empty", self.name),
            Some(holds) => format!("{} = {holds}", self.name),
        }
    }
}

impl Overview {
    /// The score and the wrong answers: a phrase.
    #[must_use]
    pub fn summary(&self) -> String {
        let (records, wrong) = (self.records, self.wrong);
        match self.wrong_beyond {
            None => format!(
                "Accuracy is {:.1}% on {records} records, {wrong} misclassified",
                100.0 * self.score
            ),
            Some(error) => format!(
                "R² is {:.3} on {records} records; the {wrong} with an absolute error above {} count as errors",
                self.score,
                number(error)
            ),
        }
    }

    /// A fall of the score: in points of accuracy, or of R² as it is.
    #[must_use]
    pub fn fall(&self, fall: f64) -> String {
        let text = if self.wrong_beyond.is_some() {
            signed(fall, 3)
        } else {
            signed(100.0 * fall, 1)
        };
        text.trim_start_matches('+').to_owned()
    }

    /// What permutation importance tells: a sentence.
    #[must_use]
    pub fn shuffling(&self, shuffled: &Shuffled) -> String {
        format!(
            "Permutation importance: the drop in {} when a {} is shuffled across {} records, with a 95% confidence interval \
             over {} repeats.",
            if self.wrong_beyond.is_some() {
                "R²"
            } else {
                "accuracy (percentage points)"
            },
            if shuffled.map.is_some() {
                "region"
            } else {
                "column"
            },
            shuffled.records,
            shuffled.repeats
        )
    }
}

impl Shuffled {
    /// How strongly each is drawn, in their order.
    #[must_use]
    pub fn shades(&self) -> Vec<i8> {
        let largest = self
            .columns
            .iter()
            .map(|column| column.fall.abs())
            .fold(0.0, f64::max);
        let of = |column: &Importance| shade(column.fall, column.hi - column.fall, largest);
        self.columns.iter().map(of).collect()
    }

    /// So many whose shuffling costs most.
    #[must_use]
    pub fn strongest(&self, count: usize) -> Vec<&Importance> {
        let mut columns: Vec<&Importance> = self.columns.iter().collect();
        columns.sort_by(|a, b| b.fall.total_cmp(&a.fall));
        columns.truncate(count);
        columns
    }
}

impl Importance {
    /// The column, or those that were shuffled together.
    #[must_use]
    pub fn title(&self) -> String {
        match self.columns.as_slice() {
            [only] => only.clone(),
            columns => format!("{} together", listed(columns)),
        }
    }
}

impl Correlated {
    /// A sentence.
    #[must_use]
    pub fn summary(&self) -> String {
        let up_to = if self.columns.len() > 2 { "up to " } else { "" };
        format!(
            "{} are correlated ({up_to}{:.2}): changing only one creates unrealistic rows, so interpret them together.",
            listed(&self.columns),
            self.strength
        )
    }
}

impl Suspects {
    /// What was tried and found: a sentence.
    #[must_use]
    pub fn summary(&self) -> String {
        let tried = self.tried;
        match (tried, self.found.len() + self.unlisted) {
            (0, _) => "There are too few records for error analysis.".to_owned(),
            (_, 0) => {
                format!("None of the {tried} conditions tested is significantly associated with errors.")
            }
            (_, found) => format!(
                "Of {tried} conditions tested, {found} {} significantly associated with errors. This does not imply causation.",
                if found == 1 { "is" } else { "are" }
            ),
        }
    }

    /// The nearest miss: a sentence.
    #[must_use]
    pub fn nearest_told(&self) -> Option<String> {
        let nearest = self.nearest.as_ref().filter(|_| self.found.is_empty())?;
        Some(format!(
            "Strongest association (not significant): {}, with {} of {} incorrect.",
            nearest.what, nearest.with.wrong, nearest.with.records
        ))
    }
}

impl Rate {
    /// `12.5% [8.1, 18.9]`
    #[must_use]
    pub fn describe(&self) -> String {
        format!(
            "{:.1}% [{:.1}, {:.1}]",
            100.0 * self.share,
            100.0 * self.lo,
            100.0 * self.hi
        )
    }
}

fn listed(columns: &[String]) -> String {
    match columns.split_at(columns.len().saturating_sub(1).min(LISTED_MAX - 1)) {
        (first, [last]) => format!("{} and {last}", first.join(", ")),
        (first, more) => format!("{} and {} more", first.join(", "), more.len()),
    }
}
