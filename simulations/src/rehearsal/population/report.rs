//! Reading the sums of a simulation as boards, and what comes out as HTML and as a table.

use fieldmark_fl::board::{Series, SeriesWindow, WindowScores, field_change};
use fieldmark_fl::bradley_terry::Fit;
use fieldmark_fl::interval::{Interval, Micro};
use fieldmark_fl::rehearsal::mean;
use fieldmark_node_core::views::simulated::{self, SimulatedWindow};
use fieldmark_pages::{Comparison, SimulationPage, thousands};
use fieldmark_tables::{Table, TableError, Values};

use crate::rehearsal::page::run;

use super::{FieldCell, FieldError, FieldReport, FieldScenario};

/// The boards of a simulation as its windows arrive.
pub(super) struct Reading {
    scenario: FieldScenario,
    models: Vec<String>,
    slices: Vec<String>,
    pooled: Series<u32>,
    truths: Vec<(Vec<Vec<f64>>, u64)>,
    before: Option<WindowScores>,
    cells: Vec<FieldCell>,
    posed: Vec<SimulatedWindow>,
}

impl Reading {
    pub(super) fn new(scenario: &FieldScenario) -> Result<Self, FieldError> {
        let models: Vec<_> = scenario.model.iter().map(|model| model.name.clone()).collect();
        let slices: Vec<_> = scenario.slice.iter().map(|slice| slice.name.clone()).collect();
        Ok(Self {
            scenario: scenario.clone(),
            pooled: Series::new(models.clone(), slices.clone(), scenario.layout())?,
            models,
            slices,
            truths: Vec::new(),
            before: None,
            cells: Vec::new(),
            posed: Vec::new(),
        })
    }

    /// Reads one window: every group, all together, and all but one.
    pub(super) fn window(
        &mut self,
        window: u16,
        groups: &[SeriesWindow],
        truth: &[Vec<f64>],
        records: u64,
    ) -> Result<(), FieldError> {
        let all = self.together(groups, None)?;
        self.add(window, 0, &all, truth);
        if groups.len() > 1 {
            for (at, group) in groups.iter().enumerate() {
                let number = i32::try_from(at + 1).unwrap_or(i32::MAX);
                let own = self.together(std::slice::from_ref(group), None)?;
                self.add(window, number, &own, truth);
                let others = self.together(groups, Some(at))?;
                self.add(window, -number, &others, truth);
            }
        }
        for (at, group) in (0u32..).zip(groups) {
            self.pooled.insert(u32::from(window) * 1_000 + at, group)?;
        }
        self.posed.push(SimulatedWindow {
            aggregate: groups
                .iter()
                .flat_map(|group| group.aggregate.iter().copied())
                .collect(),
            contributors: groups.iter().map(|group| group.contributors).sum(),
        });
        self.before = Some(all);
        self.truths.push((truth.to_vec(), records));
        Ok(())
    }

    /// The board of some groups' sum.
    fn together(&self, groups: &[SeriesWindow], without: Option<usize>) -> Result<WindowScores, FieldError> {
        let mut sum = Series::new(self.models.clone(), self.slices.clone(), self.scenario.layout())?;
        for (at, group) in groups.iter().enumerate().filter(|(at, _)| Some(*at) != without) {
            sum.insert(u32::try_from(at).unwrap_or(u32::MAX), group)?;
        }
        let pooled = sum.view().pooled;
        pooled.map(WindowScores::from).ok_or(FieldError::NotFinite)
    }

    fn add(&mut self, window: u16, group: i32, scores: &WindowScores, truth: &[Vec<f64>]) {
        let rows = self
            .models
            .iter()
            .zip(truth)
            .zip(scores.fields.iter().zip(&scores.slices));
        for (at, (((model, rates), (field, slices)), rank)) in rows.zip(&scores.ranks).enumerate() {
            let before = self.before.as_ref().filter(|_| window > 0 && group == 0);
            let change = before.and_then(|before| field_change(before, at, scores, at));
            let change = change.map(|change| change.direction);
            let field = (("field".to_owned(), mean(rates.iter().copied())), field);
            let slices = self.slices.iter().cloned().zip(rates.iter().copied()).zip(slices);
            let ends = |interval: Interval| (interval.low.to_f64(), interval.high.to_f64());
            for ((column, truth), score) in std::iter::once(field).chain(slices) {
                self.cells.push(FieldCell {
                    window,
                    group,
                    model: model.clone(),
                    rank: (column == "field").then_some((rank.best, rank.worst)),
                    change: change.filter(|_| column == "field"),
                    column,
                    truth,
                    score: score.value().map(Micro::to_f64),
                    interval: score.full().map(ends),
                    noise: score.noise().map(ends),
                    marked: score.marked(),
                });
            }
        }
    }

    pub(super) fn report(mut self, seed: u64, strengths: Option<Fit>, hash: String) -> FieldReport {
        let records: u64 = self.truths.iter().map(|(_, records)| records).sum();
        let mut truth = vec![vec![0.0; self.slices.len()]; self.models.len()];
        for (rates, weight) in &self.truths {
            for (sum, rate) in truth.iter_mut().flatten().zip(rates.iter().flatten()) {
                *sum += rate * *weight as f64 / records.max(1) as f64;
            }
        }
        let pooled = self.pooled.view().pooled;
        let separable = pooled.as_ref().is_some_and(|table| table.separable);
        if let Some(table) = pooled {
            self.add(0, 0, &WindowScores::from(table), &truth);
        }
        let held = |cell: &&FieldCell| {
            cell.interval
                .is_some_and(|(lo, hi)| lo <= cell.truth && cell.truth <= hi)
        };
        let estimated = self.cells.iter().filter(|cell| cell.interval.is_some()).count();
        let scenario = &self.scenario;
        FieldReport {
            scenario: scenario.name.clone(),
            seed,
            clients: scenario.clients,
            records,
            epsilon: scenario.epsilon,
            aggregators: scenario.aggregators,
            groups: scenario.groups,
            covered: (estimated > 0)
                .then(|| self.cells.iter().filter(held).count() as f64 / estimated as f64),
            posed: (scenario.posed(), self.posed),
            models: self.models,
            slices: self.slices,
            cells: self.cells,
            separable,
            strengths,
            hash,
        }
    }
}

impl FieldReport {
    /// All scores as a table, for Parquet.
    ///
    /// # Errors
    /// None in practice; see [`Table::new`].
    pub fn table(&self) -> Result<Table, TableError> {
        let cells = &self.cells;
        let number = |of: fn(&FieldCell) -> Option<f64>| Values::Number(cells.iter().map(of).collect());
        let whole = |of: fn(&FieldCell) -> Option<i64>| Values::Whole(cells.iter().map(of).collect());
        let columns = [
            ("window", whole(|cell| Some(cell.window.into()))),
            ("group", whole(|cell| Some(cell.group.into()))),
            ("model", Values::text(cells.iter().map(|cell| cell.model.clone()))),
            (
                "column",
                Values::text(cells.iter().map(|cell| cell.column.clone())),
            ),
            ("truth", number(|cell| Some(cell.truth))),
            ("score", number(|cell| cell.score)),
            ("lo", number(|cell| cell.interval.map(|ends| ends.0))),
            ("hi", number(|cell| cell.interval.map(|ends| ends.1))),
            ("noise_lo", number(|cell| cell.noise.map(|ends| ends.0))),
            ("noise_hi", number(|cell| cell.noise.map(|ends| ends.1))),
            (
                "marked",
                Values::Flag(cells.iter().map(|cell| cell.marked).collect()),
            ),
            ("rank_best", whole(|cell| cell.rank.map(|rank| rank.0.into()))),
            ("rank_worst", whole(|cell| cell.rank.map(|rank| rank.1.into()))),
        ];
        Table::new(columns.map(|(name, values)| (name.to_owned(), values)).into())
    }

    /// A page of its own: the true scores beside the simulated ones, and the board and trend that a challenge like this would have.
    #[must_use]
    pub fn html(&self) -> String {
        let boards = simulated::boards(&self.posed.0, &self.posed.1);
        let facts = [
            ("Clients", thousands(self.clients.into())),
            ("Records in all windows", thousands(self.records)),
            ("ε (epsilon) per record", self.epsilon.to_string()),
            ("Aggregators", self.aggregators.to_string()),
            ("Replicate groups", self.groups.to_string()),
        ];
        let held = Comparison {
            what: "Confidence interval coverage".to_owned(),
            planned: "95%".to_owned(),
            simulated: self.covered_text(),
        };
        fieldmark_pages::simulation(&SimulationPage {
            title: &self.scenario,
            verdict: match self.separable {
                true => "Some models differ significantly.",
                false => "No significant difference between any two models.",
            },
            facts: facts.into(),
            comparison: self.pooled().map(compared).chain([held]).collect(),
            half_widths: Vec::new(),
            seed: self.seed,
            run: run(&boards),
        })
    }

    /// The field score of each model over all windows.
    pub fn pooled(&self) -> impl Iterator<Item = &FieldCell> {
        let cells = self.cells.iter();
        cells.filter(|cell| cell.window == 0 && cell.column == "field")
    }

    /// How many of the intervals hold the truth, in words.
    #[must_use]
    pub fn covered_text(&self) -> String {
        self.covered.map_or_else(
            || "there are no intervals".to_owned(),
            |covered| format!("{:.1}%", 100.0 * covered),
        )
    }
}

/// The true score of a model beside that of all windows together.
fn compared(cell: &FieldCell) -> Comparison {
    let simulated = cell.score.zip(cell.interval);
    Comparison {
        what: format!("Field score of {}, all windows", cell.model),
        planned: format!("{:.4}", cell.truth),
        simulated: simulated.map_or_else(
            || "not estimable".to_owned(),
            |(score, (lo, hi))| format!("{score:.4} [{lo:.4}, {hi:.4}]"),
        ),
    }
}
