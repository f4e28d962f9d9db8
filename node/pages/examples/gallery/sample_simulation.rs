//! A simulated challenge.

use fieldmark_node_core::views::board::{Board, Trend};
use fieldmark_pages::{Comparison, HalfWidth, SimulationPage};

/// Two models apart as planned, with a little less precision.
pub(crate) fn simulation<'a>(board: &'a Board, trend: &'a Trend) -> SimulationPage<'a> {
    let compared = |(what, planned, simulated): (&str, &str, &str)| Comparison {
        what: what.to_owned(),
        planned: planned.to_owned(),
        simulated: simulated.to_owned(),
    };
    let half_width = |(setting, planned, simulated): (&str, f64, f64)| HalfWidth {
        setting: setting.to_owned(),
        planned,
        simulated,
    };
    SimulationPage {
        title: &board.name,
        verdict: "In 463 of 500 runs the best model is told apart from the last one.",
        facts: vec![
            ("Runs", "500".to_owned()),
            ("Sites", "12".to_owned()),
            ("Windows", "4".to_owned()),
            ("Records of all sites in a window", "4,312".to_owned()),
        ],
        comparison: [
            (
                "Best and last model told apart",
                "in 95% of runs",
                "in 93% of runs",
            ),
            (
                "Half-width of a field score",
                "±0.019",
                "±0.021, in 9 of 10 runs ±0.020 to ±0.023",
            ),
            ("Windows released", "all 4", "all 4 in 98% of runs"),
        ]
        .map(compared)
        .into(),
        half_widths: [
            ("ε = 0.5", 0.071, 0.079),
            ("ε = 1", 0.037, 0.041),
            ("ε = 4", 0.019, 0.021),
        ]
        .map(half_width)
        .into(),
        seed: 7,
        run: Ok((board, trend)),
    }
}
