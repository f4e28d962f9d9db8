//! The page of a study: the plan beside what came, and the board of its first seed.

use fieldmark_node_core::specs::challenges::{Draft, ranking};
use fieldmark_node_core::views::board::{Board, Trend};
use fieldmark_node_core::views::simulated::{self, SimulatedBoardError};
use fieldmark_pages::{Comparison, HalfWidth, SimulationPage};

use super::report::{ShownReport, StudyReport};
use super::{ASSUMED, HeadlineReport, Study};

impl Study {
    /// A page of its own.
    #[must_use]
    pub fn html(&self) -> String {
        let report = self.report();
        let boards = simulated::boards(&self.rehearsal.challenge, &self.example);
        let together = format!("{} windows pooled", report.windows);
        let mut settings = vec![("one window", &report.planned, &report.window)];
        if report.pools_windows() {
            settings.push((together.as_str(), &report.planned_together, &report.together));
        }
        let half = |(setting, planned, came): &(&str, &ShownReport, &ShownReport)| {
            Some(HalfWidth {
                setting: (*setting).to_owned(),
                planned: planned.field?,
                simulated: came.field?,
            })
        };
        fieldmark_pages::simulation(&SimulationPage {
            title: &report.challenge,
            verdict: &report.verdict,
            facts: self.facts(&report),
            half_widths: settings.iter().filter_map(half).collect(),
            comparison: settings
                .into_iter()
                .flat_map(|setting| comparison(&report, setting))
                .chain(false_alarms(&report))
                .chain(
                    report
                        .headlines
                        .iter()
                        .flat_map(HeadlineReport::figures)
                        .map(headline),
                )
                .collect(),
            seed: self.seeds.first().map_or(0, |[first, _]| *first),
            run: run(&boards),
        })
    }

    /// What was simulated, so that the page can stand alone.
    fn facts(&self, report: &StudyReport) -> Vec<(&'static str, String)> {
        let (spec, assumed) = (&self.rehearsal.challenge, &self.rehearsal.assumed);
        let records: u64 = self
            .rehearsal
            .sites
            .iter()
            .map(|site| u64::from(site.records.min(spec.records_max)))
            .sum();
        let hours = spec.window_seconds as f64 / 3_600.0;
        let points = |part: f64| format!("{:.1} points", part * 100.0);
        let scores = match report.source.as_str() {
            ASSUMED if report.metric.is_some() => format!(
                "assumed: {}",
                ranking::assumptions(&Draft(spec).extra().unwrap_or_default(), assumed)
            ),
            ASSUMED => format!(
                "assumed: {} models around {}, adjacent ranks {} apart",
                spec.models.len(),
                points(assumed.score),
                points(assumed.gap)
            ),
            source => source.to_owned(),
        };
        let length = match hours {
            ..48.0 => format!("{hours:.1} hours each"),
            _ => format!(
                "{:.0} days each, {:.0} in total",
                hours / 24.0,
                hours / 24.0 * f64::from(report.windows)
            ),
        };
        vec![
            ("Simulations", report.seeds.to_string()),
            ("Sites", report.sites.to_string()),
            ("New records per window", records.to_string()),
            ("Windows", format!("{}, {length}", report.windows)),
            (
                "Privacy loss per record and window",
                format!("ε = {} at δ = {:e}", report.epsilon, spec.delta),
            ),
            ("Scores", scores),
            ("Reports per window", report.attendance()),
            ("Windows with enough reports", percent(Some(report.released))),
        ]
    }
}

/// The board and trend of a page, or why there are none.
pub(super) fn run(boards: &Result<(Board, Trend), SimulatedBoardError>) -> Result<(&Board, &Trend), String> {
    let found = boards.as_ref().map(|(board, trend)| (board, trend));
    found.map_err(ToString::to_string)
}

fn comparison(
    report: &StudyReport,
    (setting, planned, came): (&str, &ShownReport, &ShownReport),
) -> Vec<Comparison> {
    let mut rows = Vec::new();
    let mut add = |what: &str, planned: String, simulated: String| {
        rows.push(Comparison {
            what: format!("{what}, {setting}"),
            planned,
            simulated,
        });
    };
    let half = |value: Option<f64>| value.map_or("hidden".to_owned(), |value| report.half_width(value));
    add("Field score", half(planned.field), half(came.field));
    add("One slice", half(planned.slice), half(came.slice));
    add(
        "Difference between two models",
        half(planned.difference),
        half(came.difference),
    );
    for (pair, came) in planned.neighbours.iter().zip(&came.neighbours) {
        let what = format!("{} is significantly better than {}", pair.better, pair.worse);
        add(&what, percent(Some(pair.apart)), percent(Some(came.apart)));
    }
    add(
        "Confidence interval coverage",
        "95%".into(),
        percent(came.covered),
    );
    add("Rank set coverage", "at least 95%".into(), percent(came.ranks));
    rows
}

/// How often a change was told though there was none.
fn false_alarms(report: &StudyReport) -> Option<Comparison> {
    Some(Comparison {
        what: "False alarms (change reported between windows although no model changed)".to_owned(),
        planned: "at most 5%".to_owned(),
        simulated: percent(Some(report.false_alarms?)),
    })
}

/// A figure of the headlines, for which there is no plan.
fn headline((name, value): (&str, f64)) -> Comparison {
    Comparison {
        what: format!("Leaderboard of one window: {name}"),
        planned: "–".to_owned(),
        simulated: percent(Some(value)),
    }
}

fn percent(part: Option<f64>) -> String {
    part.map_or("hidden".to_owned(), |part| format!("{:.1}%", part * 100.0))
}
