//! Which columns are models, and what the others are.

use std::collections::HashSet;

use super::cell::Cell;

/// What a column is by its name.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Role {
    Id,
    /// The number of a row, as pandas saves it; an id where there is no better one.
    Row,
    Text,
    Truth,
    /// Names the model of the row.
    Model,
}

const NAMES: [(Role, &[&str]); 5] = [
    (
        Role::Id,
        &[
            "id",
            "recordid",
            "sampleid",
            "docid",
            "questionid",
            "exampleid",
            "itemid",
            "record",
            "key",
        ],
    ),
    (Role::Row, &["index", "", "unnamed:0", "row", "rowid", "idx"]),
    (
        Role::Text,
        &[
            "text", "input", "question", "prompt", "sentence", "content", "query", "message",
        ],
    ),
    (
        Role::Truth,
        &[
            "label",
            "truth",
            "target",
            "answer",
            "expected",
            "gold",
            "reference",
            "class",
            "groundtruth",
            "correctanswer",
        ],
    ),
    (Role::Model, &["model", "modelname", "modelid"]),
];

/// Names of a single column of scores that are not a model's.
const METRICS: [&str; 9] = [
    "score",
    "scores",
    "correct",
    "iscorrect",
    "accuracy",
    "acc",
    "exactmatch",
    "right",
    "result",
];

/// A column with a score in every row that is not empty.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) struct ScoreColumn {
    pub(super) at: usize,
    /// Whether there are no scores in between.
    pub(super) right_or_wrong: bool,
    highest: f32,
}

/// What the columns of a table are.
#[derive(Debug, Default)]
pub(super) struct Columns {
    roles: Vec<(Role, usize)>,
    pub(super) scores: Vec<ScoreColumn>,
    /// Columns whose values are mostly those of the truth.
    pub(super) answers: Vec<usize>,
    /// What is neither.
    pub(super) others: Vec<usize>,
}

fn plain(name: &str) -> String {
    name.chars()
        .filter(|c| !matches!(c, ' ' | '_' | '-'))
        .flat_map(char::to_lowercase)
        .collect()
}

/// Whether a column's name says what is measured instead of who.
pub(super) fn is_metric(name: &str) -> bool {
    METRICS.contains(&plain(name).as_str())
}

impl Columns {
    pub(super) fn of(names: &[String], rows: &[Vec<String>]) -> Self {
        let mut columns = Self::default();
        let mut rest = Vec::new();
        for (at, name) in names.iter().enumerate() {
            let name = plain(name.trim());
            match NAMES.iter().find(|(_, names)| names.contains(&name.as_str())) {
                Some((role, _)) => columns.roles.push((*role, at)),
                None => rest.push(at),
            }
        }
        if columns.with(Role::Id).is_none()
            && let Some((role, _)) = columns.roles.iter_mut().find(|(role, _)| *role == Role::Row)
        {
            *role = Role::Id;
        }
        let truths = columns.truths(rows);
        for at in rest {
            if let Some(score) = score_column(rows, at) {
                columns.scores.push(score);
            } else {
                columns.others.push(at);
                if is_answer(rows, at, &truths) {
                    columns.answers.push(at);
                }
            }
        }
        columns.keep_one_scale();
        columns
    }

    /// The first column with this role.
    pub(super) fn with(&self, role: Role) -> Option<usize> {
        let of_role = self.roles.iter().find(|(has, _)| *has == role);
        of_role.map(|(_, column)| *column)
    }

    fn truths<'r>(&self, rows: &'r [Vec<String>]) -> HashSet<&'r str> {
        let Some(truth) = self.with(Role::Truth) else {
            return HashSet::new();
        };
        let cells = rows.iter().filter_map(|row| row.get(truth));
        cells.map(|cell| cell.trim()).collect()
    }

    /// Numbers on another scale than most, such as the length of a text, are no scores.
    fn keep_one_scale(&mut self) {
        let scale = |column: &ScoreColumn| match column.highest {
            highest if highest <= 1.0 => 0,
            highest if highest <= 100.0 => 1,
            _ => 2,
        };
        let count = |of: i32| self.scores.iter().filter(|column| scale(column) == of).count();
        let Some(most) = (0..3).rev().max_by_key(|of| count(*of)) else {
            return;
        };
        let other = |column: &ScoreColumn| scale(column) != most;
        self.others.extend(
            self.scores
                .iter()
                .filter(|column| other(column))
                .map(|column| column.at),
        );
        self.others.sort_unstable();
        self.scores.retain(|column| !other(column));
    }
}

fn score_column(rows: &[Vec<String>], at: usize) -> Option<ScoreColumn> {
    let mut column = ScoreColumn {
        at,
        right_or_wrong: true,
        highest: f32::MIN,
    };
    for cell in rows.iter().filter_map(|row| row.get(at)) {
        match Cell::of(cell) {
            Cell::Score(score) => {
                column.highest = column.highest.max(score);
                column.right_or_wrong &= matches!(score, 0.0 | 1.0);
            }
            Cell::Empty => {}
            Cell::Text => return None,
        }
    }
    (column.highest > f32::MIN).then_some(column)
}

/// Whether most cells are values of the truth.
fn is_answer(rows: &[Vec<String>], at: usize, truths: &HashSet<&str>) -> bool {
    let cells = rows.iter().filter_map(|row| row.get(at));
    let known = cells.filter(|cell| truths.contains(cell.trim())).count();
    known * 2 > rows.len()
}
