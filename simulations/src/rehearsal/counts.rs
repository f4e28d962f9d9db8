//! What is counted of many simulations: whole numbers, which add up in any order.

use fieldmark_fl::board::{Direction, ScoreTable, WindowScores, field_change};
use fieldmark_fl::coverage::Tally;
use fieldmark_fl::interval::Micro;
use fieldmark_fl::rank::{RankSet, Ranking};
use fieldmark_fl::rehearsal::{Attendance, mean};
use fieldmark_fl::schema::pairs_of;
use serde::{Deserialize, Serialize};

use super::headlines::Headlines;

/// All counts of a study.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Counts {
    /// Simulations.
    pub seeds: u64,
    /// Windows of all simulations.
    pub windows: u64,
    /// Those that enough sites reported in.
    pub released: u64,
    /// Reports that counted.
    pub reports: u64,
    /// Reports after the close.
    pub late: u64,
    /// Sites that sent nothing.
    pub missing: u64,
    /// Boards of one window.
    pub window: Shown,
    /// Boards of all windows of a simulation together.
    pub together: Shown,
    /// Field scores compared with those of the window before.
    pub compared: u64,
    /// Of these, those that were told to have risen or fallen, though no model had changed.
    pub alarms: u64,
    /// What the headlines said.
    #[serde(default)]
    pub headlines: Headlines,
}

/// What boards showed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Shown {
    /// Scores against the truth.
    pub scores: Tally,
    /// One for each pair of models, in order.
    pub pairs: Vec<PairCounts>,
    /// Boards that told all models next in rank apart, in the right order.
    pub ordered: u64,
}

/// What became of a pair of models.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PairCounts {
    /// Boards that compared them.
    pub compared: u64,
    /// Boards with the first ahead of the second for certain.
    pub first: u64,
    /// The reverse.
    pub second: u64,
    /// Sum of the widths of the intervals of their difference, in millionths.
    pub width: u64,
}

/// The rates of one model by slice.
pub(super) struct Rates {
    /// Among the very records that were measured.
    pub(super) clear: Vec<f64>,
    /// Of the sites that took part.
    pub(super) truth: Vec<f64>,
}

impl Counts {
    pub(super) fn new(models: u16, slices: u16) -> Self {
        let shown = Shown {
            scores: Tally::new(models, slices),
            pairs: vec![PairCounts::default(); pairs_of(models).count()],
            ordered: 0,
        };
        Self {
            seeds: 0,
            windows: 0,
            released: 0,
            reports: 0,
            late: 0,
            missing: 0,
            window: shown.clone(),
            together: shown,
            compared: 0,
            alarms: 0,
            headlines: Headlines::default(),
        }
    }

    pub(super) fn attended(&mut self, who: &Attendance, least: usize) {
        self.windows += 1;
        self.released += u64::from(who.present.len() >= least);
        self.reports += who.present.len() as u64;
        self.late += who.late as u64;
        self.missing += who.missing as u64;
    }

    pub(super) fn changed(&mut self, older: &WindowScores, newer: &WindowScores) {
        let changes = (0..newer.fields.len()).filter_map(|model| field_change(older, model, newer, model));
        for change in changes {
            self.compared += 1;
            self.alarms += u64::from(change.direction != Direction::Unclear);
        }
    }

    pub(super) fn merge(&mut self, other: &Self) {
        self.seeds += other.seeds;
        self.windows += other.windows;
        self.released += other.released;
        self.reports += other.reports;
        self.late += other.late;
        self.missing += other.missing;
        self.compared += other.compared;
        self.alarms += other.alarms;
        self.headlines.merge(&other.headlines);
        self.window.merge(&other.window);
        self.together.merge(&other.together);
    }
}

impl Shown {
    /// Adds a board whose models have these rates.
    pub(super) fn add(&mut self, table: &ScoreTable, rates: &[Rates], is_lower_better: bool) {
        // Ranks and pairs are counted as if higher were better.
        let sign = if is_lower_better { -1.0 } else { 1.0 };
        let field = |rates: &Rates| sign * mean(rates.truth.iter().copied());
        let fields: Vec<f64> = rates.iter().map(field).collect();
        let mut comparisons = table.comparisons.clone();
        for pair in comparisons.iter_mut().filter(|_| is_lower_better) {
            [pair.difference, pair.interval.low, pair.interval.high] =
                [pair.difference, pair.interval.high, pair.interval.low]
                    .map(|value| Micro(value.0.saturating_neg()));
        }
        for (model, (row, rates)) in (0u16..).zip(table.rows.iter().zip(rates)) {
            let slices = row.slices.iter().map(|cell| cell.score);
            self.scores
                .model(model, (row.field, slices), &rates.clear, &rates.truth);
        }
        let ranking = Ranking {
            sets: table.rows.iter().map(|row| row.rank).collect::<Vec<RankSet>>(),
            comparisons,
            separable: table.separable,
        };
        self.scores.ranks.add(&ranking, &fields);
        let ahead = ranking
            .comparisons
            .iter()
            .filter(|pair| pair.second == pair.first + 1 && pair.interval.low > Micro(0));
        self.ordered += u64::from(ahead.count() + 1 == rates.len());
        let pairs = pairs_of(u16::try_from(rates.len()).unwrap_or(u16::MAX)).zip(&mut self.pairs);
        for (pair, counts) in pairs {
            let found = ranking
                .comparisons
                .iter()
                .find(|one| (one.first, one.second) == pair);
            if let Some(found) = found {
                counts.compared += 1;
                counts.first += u64::from(found.interval.low > Micro(0));
                counts.second += u64::from(found.interval.high < Micro(0));
                counts.width += found.interval.high.0.abs_diff(found.interval.low.0);
            }
        }
    }

    fn merge(&mut self, other: &Self) {
        self.scores.merge(&other.scores);
        self.ordered += other.ordered;
        for (own, more) in self.pairs.iter_mut().zip(&other.pairs) {
            own.compared += more.compared;
            own.first += more.first;
            own.second += more.second;
            own.width += more.width;
        }
    }
}
