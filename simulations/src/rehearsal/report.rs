//! What a study says: the plan beside what came, and a verdict in a sentence.

use fieldmark_fl::coverage::CellTally;
use fieldmark_fl::normal::{Z95, upper_quantile};
use fieldmark_fl::rank::FAMILY_ERROR;
use fieldmark_fl::rehearsal::{Expected, NEEDED_CHANCE};
use fieldmark_fl::schema::pairs_of;
use fieldmark_node_core::specs::challenges::{Draft, ranking};
use fieldmark_tables::{Table, TableError, Values};
use serde::Serialize;

use super::{HeadlineReport, Shown, Study};

/// The figures of a study, in parts of 1.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct StudyReport {
    /// Name of the challenge.
    pub challenge: String,
    /// Where scores come from.
    pub source: String,
    /// The ranking metric, in whose unit the half-widths are; absent for mean scores.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub metric: Option<String>,
    /// The answer in a sentence.
    pub verdict: String,
    /// Simulations.
    pub seeds: u64,
    pub sites: usize,
    /// Sites that send the most harmful report.
    pub dishonest: usize,
    /// Whether scores are means within sites. Windows are then never pooled.
    pub per_site: bool,
    /// Windows of a simulation.
    pub windows: u32,
    /// ε per source record of each window.
    pub epsilon: f64,
    /// Share of the windows that enough sites reported in.
    pub released: f64,
    /// Reports of a window that counted, on average.
    pub reports: f64,
    /// Reports of a window that came after the close, on average.
    pub late: f64,
    /// Sites that sent nothing in a window, on average.
    pub missing: f64,
    /// What was planned of one window.
    pub planned: ShownReport,
    /// What was planned of all windows together.
    pub planned_together: ShownReport,
    /// What boards of one window showed.
    pub window: ShownReport,
    /// What boards of all windows together showed.
    pub together: ShownReport,
    /// Of the field scores compared with the window before, the share that was told to have changed, though no model had;
    /// absent where nothing was compared.
    pub false_alarms: Option<f64>,
    /// What the headlines said; absent for a pooled challenge of honest sites.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub headlines: Option<HeadlineReport>,
}

/// Half-widths of 95% intervals, and how often statements were right. What was never shown is absent.
#[derive(Debug, Clone, Default, PartialEq, Serialize)]
pub struct ShownReport {
    /// Half-width of a field score.
    pub field: Option<f64>,
    /// Half-width of a slice.
    pub slice: Option<f64>,
    /// Half-width of the difference of two models' field scores.
    pub difference: Option<f64>,
    /// Intervals of field scores that hold the truth.
    pub covered: Option<f64>,
    /// Intervals of slices that hold the truth.
    pub slices_covered: Option<f64>,
    /// Boards whose rank sets all hold the true ranks.
    pub ranks: Option<f64>,
    /// Boards that told all models next in rank apart at once.
    pub ordered: Option<f64>,
    /// Models next in rank, the best first.
    pub neighbours: Vec<PairReport>,
}

/// How often two models were told apart.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct PairReport {
    pub better: String,
    pub worse: String,
    /// With the better one ahead.
    pub apart: f64,
    /// With the worse one ahead.
    pub reversed: f64,
}

impl Study {
    /// The figures.
    #[must_use]
    pub fn report(&self) -> StudyReport {
        let (rehearsal, counts) = (&self.rehearsal, &self.counts);
        let of_windows = |count: u64| count as f64 / counts.windows.max(1) as f64;
        let extra = Draft(&rehearsal.challenge).extra().unwrap_or_default();
        let mut report = StudyReport {
            metric: extra.ranking.is_some().then(|| ranking::label(&extra)),
            challenge: rehearsal.challenge.name.clone(),
            source: rehearsal.source.clone(),
            verdict: String::new(),
            seeds: counts.seeds,
            sites: rehearsal.sites.len(),
            dishonest: rehearsal.sites.iter().filter(|site| site.dishonest).count(),
            per_site: rehearsal.challenge.per_site,
            headlines: counts.headlines.report(),
            windows: rehearsal.windows,
            epsilon: rehearsal.challenge.epsilon,
            released: of_windows(counts.released),
            reports: of_windows(counts.reports),
            late: of_windows(counts.late),
            missing: of_windows(counts.missing),
            planned: self.planned(&rehearsal.plans[0]),
            planned_together: self.planned(&rehearsal.plans[1]),
            window: self.shown(&counts.window),
            together: self.shown(&counts.together),
            false_alarms: share(counts.alarms, counts.compared),
        };
        report.verdict = report.words();
        report
    }

    fn name(&self, model: u16) -> String {
        let models = &self.rehearsal.challenge.models;
        models.get(usize::from(model)).cloned().unwrap_or_default()
    }

    fn planned(&self, plan: &Expected) -> ShownReport {
        let next = plan.pairs.iter().filter(|pair| pair.second == pair.first + 1);
        ShownReport {
            field: Some(plan.field),
            slice: Some(plan.slice),
            difference: Some(plan.difference),
            neighbours: next
                .map(|pair| PairReport {
                    better: self.name(pair.first),
                    worse: self.name(pair.second),
                    apart: pair.chance,
                    reversed: 0.0,
                })
                .collect(),
            ..ShownReport::default()
        }
    }

    fn shown(&self, shown: &Shown) -> ShownReport {
        let [fields, slices] = [&shown.scores.fields, &shown.scores.slices].map(CellTally::pooled);
        let count = u16::try_from(self.rehearsal.challenge.models.len()).unwrap_or(u16::MAX);
        let (width, compared) = shown.pairs.iter().fold((0, 0), |(width, compared), pair| {
            (width + pair.width, compared + pair.compared)
        });
        // The board's intervals of differences all hold together.
        let deviations = upper_quantile(FAMILY_ERROR / (2.0 * shown.pairs.len().max(1) as f64));
        let half = |cells: &CellTally| (cells.estimated > 0).then(|| cells.half_width());
        let boards = shown.scores.ranks.trials;
        let next = pairs_of(count)
            .zip(&shown.pairs)
            .filter(|((first, second), _)| *second == first + 1);
        ShownReport {
            field: half(&fields),
            slice: half(&slices),
            difference: share(width, compared).map(|width| width / 2e6 * Z95 / deviations),
            covered: share(fields.full_hits, fields.estimated),
            slices_covered: share(slices.full_hits, slices.estimated),
            ranks: share(shown.scores.ranks.contained, boards),
            ordered: share(shown.ordered, boards),
            neighbours: next
                .map(|((first, second), pair)| PairReport {
                    better: self.name(first),
                    worse: self.name(second),
                    apart: share(pair.first, boards).unwrap_or(0.0),
                    reversed: share(pair.second, boards).unwrap_or(0.0),
                })
                .collect(),
        }
    }
}

impl StudyReport {
    /// Whether there are results of several windows together.
    #[must_use]
    pub fn pools_windows(&self) -> bool {
        self.windows > 1 && !self.per_site
    }

    /// A half-width as text.
    #[must_use]
    pub fn half_width(&self, value: f64) -> String {
        ranking::half_width_text(value, self.metric.is_some())
    }

    /// The mean numbers of counted, late and missing reports of a window, as text.
    #[must_use]
    pub fn attendance(&self) -> String {
        let (counted, late, missing) = (self.reports, self.late, self.missing);
        format!("{counted:.1} counted, {late:.1} late, {missing:.1} missing")
    }

    fn words(&self) -> String {
        let percent = |part: f64| format!("{:.0}%", (part * 100.0).floor());
        let least = |shown: &ShownReport| shown.neighbours.iter().map(|next| next.apart).reduce(f64::min);
        if self.released < 0.5 {
            return format!(
                "Only {} of the windows have enough reports for a release.",
                percent(self.released)
            );
        }
        let Some((one, all)) = least(&self.window).zip(least(&self.together)) else {
            return "Only one model: there is nothing to compare.".to_owned();
        };
        let at_once = |shown: &ShownReport| match (shown.neighbours.len(), shown.ordered) {
            (2.., Some(ordered)) => format!(" (all pairs simultaneously: {})", percent(ordered)),
            _ => String::new(),
        };
        let (windows, each) = (
            self.windows,
            "a significant difference between each pair of adjacent models",
        );
        let mut words = if one >= NEEDED_CHANCE {
            format!(
                "One window detects {each} with {} probability{}.",
                if one < 0.99 {
                    format!("at least {}", percent(one))
                } else {
                    "over 99%".to_owned()
                },
                at_once(&self.window)
            )
        } else if !self.pools_windows() {
            format!(
                "One window is not enough: it detects {each} with only {} probability.",
                percent(one)
            )
        } else if all >= NEEDED_CHANCE {
            format!(
                "One window detects {each} with only {} probability; {windows} pooled windows reach {}{}.",
                percent(one),
                percent(all),
                at_once(&self.together)
            )
        } else {
            format!(
                "{windows} windows are not enough: pooled, they detect {each} with only {} probability (one window: {}).",
                percent(all),
                percent(one)
            )
        };
        if let (1.., Some(covered)) = (self.dishonest, self.window.covered) {
            words.push_str(&format!(
                " With {} dishonest of {} sites, only {} of the confidence intervals contain the true score.",
                self.dishonest,
                self.sites,
                percent(covered)
            ));
        }
        words.extend(self.headlines.as_ref().map(HeadlineReport::sentence));
        words
    }

    /// Plans and boards with their names in tables.
    fn boards(&self) -> [(&'static str, &ShownReport); 4] {
        [
            ("planned", &self.planned),
            ("window", &self.window),
            ("planned together", &self.planned_together),
            ("together", &self.together),
        ]
    }

    /// A row for each kind of board and figure, for CSV and Parquet.
    ///
    /// # Errors
    /// None in practice; see [`Table::new`].
    pub fn table(&self) -> Result<Table, TableError> {
        let mut rows: Vec<(&str, String, Option<f64>)> = Vec::new();
        for (board, shown) in self.boards().into_iter().take(if self.per_site { 2 } else { 4 }) {
            let figures = [
                ("field half-width", shown.field),
                ("slice half-width", shown.slice),
                ("difference half-width", shown.difference),
                ("field intervals that hold the truth", shown.covered),
                ("slice intervals that hold the truth", shown.slices_covered),
                ("rank sets that hold the true ranks", shown.ranks),
                ("all neighbours told apart at once", shown.ordered),
            ];
            rows.extend(figures.map(|(name, value)| (board, name.to_owned(), value)));
            for next in &shown.neighbours {
                let name = format!("{} ahead of {}", next.better, next.worse);
                rows.push((board, name, Some(next.apart)));
            }
        }
        rows.push(("window", "false alarms".to_owned(), self.false_alarms));
        let headlines = self.headlines.iter().flat_map(HeadlineReport::figures);
        rows.extend(headlines.map(|(name, value)| ("window", name.to_owned(), Some(value))));
        Table::new(vec![
            ("board".to_owned(), Values::text(rows.iter().map(|row| row.0))),
            (
                "figure".to_owned(),
                Values::text(rows.iter().map(|row| row.1.clone())),
            ),
            (
                "value".to_owned(),
                Values::Number(rows.iter().map(|row| row.2).collect()),
            ),
        ])
    }
}

pub(super) fn share(part: u64, whole: u64) -> Option<f64> {
    (whole > 0).then(|| part as f64 / whole as f64)
}
