//! Boards and trends as tables, for CSV and Parquet; here a board: one row per model and column.

use std::collections::BTreeMap;

use fieldmark_api::boards::RankingMetric;
use fieldmark_node_core::views::board::{Board, Cell, Fixed, MetricCell, ModelRow, Range};
use fieldmark_protocol::RecordId;
use fieldmark_results::Warning;
use fieldmark_tables::{Table, TableError, Values};

use crate::inference::speed::Speed;

mod trend;

pub use trend::trend_table;

/// One number of a board with what it belongs to.
struct Line<'a> {
    row: &'a ModelRow,
    column: String,
    cell: Cell,
    rank: Option<[u16; 2]>,
}

/// All field scores, slices, strengths and metrics, and the speed of the models that were timed (milliseconds,
/// bytes and joules, measured in the open on one machine): `challenge, model, release, column, score, lo, hi, noise_lo, noise_hi,
/// conservative, bound, hidden, rank_best, rank_worst, worst_slice, withdrawn, checkpoint, trust_policy,
/// without_group_lowest, without_group_highest, without_group_rank_changes`. Ranks stand beside field scores and
/// strengths only; numbers are absent where they cannot be estimated, and the last three where there are no
/// replicate groups. With results for each site, a model has further rows: `site:N`, `site-spread` and `site-prediction`.
/// The last column, `warning`, has the leaderboard's warnings beside field scores, and marks a site that contradicts the others.
///
/// # Errors
/// None in practice; see [`Table::new`].
pub fn table(board: &Board, speeds: &BTreeMap<RecordId, Speed>) -> Result<Table, TableError> {
    let lines = lines(board, speeds);
    let rank = |at: fn([u16; 2]) -> u16| {
        let of = |line: &Line<'_>| line.rank.map(|rank| i64::from(at(rank)));
        Values::Whole(lines.iter().map(of).collect())
    };
    let worst = |line: &Line<'_>| {
        let worst = line.row.worst_slice.as_ref();
        worst.is_some_and(|slice| line.column == format!("slice:{slice}"))
    };
    let same = |text: String| Values::text(lines.iter().map(|_| text.clone()));
    let text = |of: fn(&Line<'_>) -> String| Values::text(lines.iter().map(of));
    let mut columns = vec![
        ("challenge", same(board.challenge.to_string())),
        ("model", text(|line| line.row.name.clone())),
        ("release", text(|line| line.row.release.to_string())),
        ("column", text(|line| line.column.clone())),
    ];
    columns.extend(cell_columns(lines.iter().map(|line| &line.cell)));
    columns.extend([
        ("rank_best", rank(|[best, _]| best)),
        ("rank_worst", rank(|[_, worst]| worst)),
        ("worst_slice", Values::Flag(lines.iter().map(worst).collect())),
        (
            "withdrawn",
            Values::Flag(lines.iter().map(|line| line.row.withdrawn).collect()),
        ),
        ("checkpoint", same(board.checkpoint.to_string())),
        ("trust_policy", same(board.trust_policy.to_string())),
        ("without_group_lowest", without(&lines, |range| range.lowest)),
        ("without_group_highest", without(&lines, |range| range.highest)),
        ("without_group_rank_changes", rank_changes(&lines)),
    ]);
    columns.extend(metric_columns(board.ranking.as_ref(), lines.len()));
    columns.push(("warning", warnings(board, &lines)));
    named(columns)
}

fn warnings(board: &Board, lines: &[Line<'_>]) -> Values {
    let of_board = messages(&board.conclusion().warnings);
    let sites = board.sites.iter().flat_map(|analysis| &analysis.sites);
    let marked = (1..).zip(sites).filter(|(_, site)| site.contradicts);
    let marked = Vec::from_iter(marked.map(|(number, _): (u32, _)| format!("site:{number}")));
    Values::text(lines.iter().map(|line| match &line.column {
        column if column == "field" => of_board.clone(),
        column if marked.contains(column) => "This site contradicts the others.".to_owned(),
        _ => String::new(),
    }))
}

fn messages(warnings: &[Warning]) -> String {
    Vec::from_iter(warnings.iter().map(Warning::to_string)).join(" ")
}

/// `metric` and `lower_is_better`, which describe the field and slice scores. Only a ranking metric adds them.
fn metric_columns(metric: Option<&RankingMetric>, rows: usize) -> Vec<(&'static str, Values)> {
    metric.map_or_else(Vec::new, |metric| {
        vec![
            (
                "metric",
                Values::text(std::iter::repeat_n(metric.name.clone(), rows)),
            ),
            (
                "lower_is_better",
                Values::Flag(vec![metric.lower_is_better; rows]),
            ),
        ]
    })
}

fn named(columns: Vec<(&str, Values)>) -> Result<Table, TableError> {
    let columns = columns.into_iter();
    Table::new(columns.map(|(name, values)| (name.to_owned(), values)).collect())
}

/// The columns of scores: `score, lo, hi, noise_lo, noise_hi, conservative, bound, hidden`.
fn cell_columns<'a>(cells: impl Iterator<Item = &'a Cell> + Clone) -> [(&'static str, Values); 8] {
    let number = |of: fn(&Cell) -> Option<Fixed>| {
        let value = |cell| of(cell).map(Fixed::to_f64);
        Values::Number(cells.clone().map(value).collect())
    };
    let flag = |of: fn(&Cell) -> bool| Values::Flag(cells.clone().map(of).collect());
    [
        ("score", number(|cell| cell.score)),
        ("lo", number(|cell| cell.lo)),
        ("hi", number(|cell| cell.hi)),
        ("noise_lo", number(|cell| cell.noise_lo)),
        ("noise_hi", number(|cell| cell.noise_hi)),
        ("conservative", flag(|cell| cell.conservative)),
        ("bound", flag(|cell| cell.bound)),
        ("hidden", flag(|cell| cell.hidden.is_some())),
    ]
}

/// An end of the scores without one of the replicate groups.
fn without(lines: &[Line<'_>], end: fn(Range) -> Fixed) -> Values {
    let of = |line: &Line<'_>| {
        let without = line.row.without_groups.as_ref()?;
        let range = match line.column.strip_prefix("slice:") {
            Some(slice) => without.slices.get(slice).copied(),
            None => without.field.filter(|_| line.column == "field"),
        };
        range.map(|range| end(range).to_f64())
    };
    Values::Number(lines.iter().map(of).collect())
}

/// 1 where a rank set without one of the replicate groups is another, 0 where none is.
fn rank_changes(lines: &[Line<'_>]) -> Values {
    let of = |line: &Line<'_>| {
        let without = line.row.without_groups.as_ref()?;
        (line.column == "field").then_some(i64::from(without.rank_changes))
    };
    Values::Whole(lines.iter().map(of).collect())
}

fn lines<'a>(board: &'a Board, speeds: &BTreeMap<RecordId, Speed>) -> Vec<Line<'a>> {
    let mut lines = Vec::new();
    for (place, row) in board.models.iter().enumerate() {
        let line = |column, cell, rank| Line {
            row,
            column,
            cell,
            rank,
        };
        let rank = row.field.score.map(|_| row.rank);
        lines.push(line("field".to_owned(), row.field.clone(), rank));
        let mut add = |column: String, cell: Cell| lines.push(line(column, cell, None));
        for slice in &board.slices {
            if let Some(cell) = row.slices.get(slice) {
                add(format!("slice:{slice}"), cell.clone());
            }
        }
        for (column, cell) in of_sites(board, place, &row.name) {
            add(column, cell);
        }
        for metric in &row.metrics {
            add(metric.column(), of_metric(metric));
            if metric.binning_error.is_some() {
                add(
                    metric.column().replacen("metric", "binning-error", 1),
                    plain(metric.binning_error),
                );
            }
        }
        if let Some(against) = &row.against_parent {
            let cell = Cell {
                lo: Some(against.difference.lo),
                hi: Some(against.difference.hi),
                ..plain(Some(against.difference.value))
            };
            add("against-parent".to_owned(), cell);
        }
        for (column, value) in speeds.get(&row.release).map(of_speed).unwrap_or_default() {
            add(column.to_owned(), plain(Some(value)));
        }
        lines.extend(row.strength.map(|strength| Line {
            row,
            column: "bradley-terry".to_owned(),
            cell: Cell {
                lo: Some(strength.lo),
                hi: Some(strength.hi),
                conservative: board.strengths.as_ref().is_some_and(|all| all.conservative),
                ..plain(Some(strength.value))
            },
            rank: Some(strength.rank),
        }));
    }
    lines
}

/// A model's score at each site, the standard deviation between them, and the prediction interval for a new one.
fn of_sites(board: &Board, place: usize, model: &str) -> Vec<(String, Cell)> {
    let scores = board
        .sites
        .as_ref()
        .map_or(&[][..], |sites| sites.scores.as_slice());
    // The place tells models of one name apart.
    let mut candidates = scores.get(place).into_iter().chain(scores);
    let Some(across) = candidates.find(|across| across.model == model) else {
        return Vec::new();
    };
    let cell = |score: Option<f64>, ends: Option<[f64; 2]>| Cell {
        lo: ends.map(|[lo, _]| Fixed::from_f64(lo)),
        hi: ends.map(|[_, hi]| Fixed::from_f64(hi)),
        ..plain(score.map(Fixed::from_f64))
    };
    let mut cells = Vec::new();
    for (number, site) in (1..).zip(&across.sites) {
        let estimate = site.map(|site| site.estimate);
        let mut cell = cell(
            estimate.map(|one| one.value),
            estimate.map(|one| [one.lo, one.hi]),
        );
        cell.hidden = site.is_none().then(|| "too few records".to_owned());
        cells.push((format!("site:{number}"), cell));
    }
    cells.push(("site-spread".to_owned(), cell(across.spread, None)));
    cells.push(("site-prediction".to_owned(), cell(None, across.prediction)));
    cells
}

fn of_metric(metric: &MetricCell) -> Cell {
    Cell {
        lo: metric.lo,
        hi: metric.hi,
        noise_lo: metric.noise_lo,
        noise_hi: metric.noise_hi,
        conservative: metric.conservative,
        hidden: metric.reason.clone(),
        ..plain(metric.value)
    }
}

/// A number without an interval.
fn plain(score: Option<Fixed>) -> Cell {
    Cell {
        score,
        ..Cell::default()
    }
}

/// What was timed, by column.
fn of_speed(speed: &Speed) -> Vec<(&'static str, Fixed)> {
    let timed = [
        ("latency-p50-ms", Some(speed.p50_ms)),
        ("latency-p95-ms", Some(speed.p95_ms)),
        ("latency-p99-ms", Some(speed.p99_ms)),
        ("memory-bytes", speed.memory_bytes().map(|bytes| bytes as f64)),
        ("energy-joules", speed.energy_joules),
    ];
    let fixed = |(column, value): (&'static str, Option<f64>)| Some((column, Fixed::from_f64(value?)));
    timed.into_iter().filter_map(fixed).collect()
}
