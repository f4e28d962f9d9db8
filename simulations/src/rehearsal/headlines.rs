//! What the headlines of a rehearsal said: which winner they named without reservation, and which sites they marked.
//!
//! The first released window of each simulation becomes a real leaderboard, so no rule of the headline is repeated here.

use fieldmark_fl::rehearsal::Site;
use fieldmark_node_core::specs::challenges::ChallengeSpec;
use fieldmark_node_core::views::simulated::{self, SimulatedBoardError, SimulatedWindow};
use serde::{Deserialize, Serialize};

use super::report::share;

/// True scores that differ by less are equal.
const TIE: f64 = 1e-5;

/// Counts over leaderboards.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Headlines {
    boards: u64,
    correct: u64,
    wrong: u64,
    warned: u64,
    /// Leaderboards with results for each site, and those that marked any honest one.
    honest: Marks,
    /// The reports of flawed and dishonest sites on them.
    flawed: Marks,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Marks {
    all: u64,
    marked: u64,
}

/// What the headlines said, as fractions of the leaderboards.
#[derive(Debug, Clone, Copy, PartialEq, Serialize)]
pub struct HeadlineReport {
    /// The number of leaderboards: one for each simulation with a release.
    pub boards: u64,
    /// The unqualified winner is the best model at the honest sites.
    pub correct_winner: f64,
    /// It is another model, or no model is the best.
    pub wrong_winner: f64,
    /// The headline warns of a marked site, or of a class's share.
    pub warned: f64,
    /// The fraction of the flawed and dishonest sites that was marked; absent without any, and in the pooled design.
    pub flawed_marked: Option<f64>,
    /// Any honest site was marked; absent in the pooled design.
    pub honest_marked: Option<f64>,
}

/// The warnings that point to a company's data.
const MISTAKE_CODES: [&str; 3] = ["unexpected-labels", "sites-disagree", "incomplete-sites"];

impl Headlines {
    /// Counts the leaderboard of a window with the reports of these sites. The best model has the highest of the true `merits`.
    pub(super) fn add(
        &mut self,
        spec: &ChallengeSpec,
        window: &SimulatedWindow,
        sites: &[&Site],
        merits: &[f64],
    ) -> Result<(), SimulatedBoardError> {
        let mut board = simulated::single(spec, window)?;
        // Every simulated site is a separate company, whoever the file admits.
        board.eligibility = "list".to_owned();
        board.publication.unvetted = None;
        let conclusion = board.conclusion();
        self.boards += 1;
        let mut codes = conclusion.warnings.iter().map(|warning| warning.code.as_str());
        self.warned += u64::from(codes.any(|code| MISTAKE_CODES.contains(&code)));
        if let Some(winner) = conclusion.winner {
            let labels = simulated::labels(&spec.models);
            let own = labels.iter().zip(merits).find(|(label, _)| **label == winner);
            let is_best =
                own.is_some_and(|(_, own)| merits.iter().filter(|merit| **merit > own - TIE).count() == 1);
            self.correct += u64::from(is_best);
            self.wrong += u64::from(!is_best);
        }
        if let Some(analysis) = &board.sites {
            let mut is_honest_marked = false;
            for (site, row) in sites.iter().zip(&analysis.sites) {
                match site.is_honest() {
                    true => is_honest_marked |= row.contradicts,
                    false => self.flawed.add(row.contradicts),
                }
            }
            self.honest.add(is_honest_marked);
        }
        Ok(())
    }

    pub(super) fn merge(&mut self, other: &Self) {
        self.boards += other.boards;
        self.correct += other.correct;
        self.wrong += other.wrong;
        self.warned += other.warned;
        for (own, more) in [(&mut self.honest, other.honest), (&mut self.flawed, other.flawed)] {
            own.all += more.all;
            own.marked += more.marked;
        }
    }

    /// `None` if no leaderboard was counted.
    pub(super) fn report(&self) -> Option<HeadlineReport> {
        Some(HeadlineReport {
            boards: self.boards,
            correct_winner: share(self.correct, self.boards)?,
            wrong_winner: share(self.wrong, self.boards)?,
            warned: share(self.warned, self.boards)?,
            flawed_marked: share(self.flawed.marked, self.flawed.all),
            honest_marked: share(self.honest.marked, self.honest.all),
        })
    }
}

impl Marks {
    fn add(&mut self, is_marked: bool) {
        self.all += 1;
        self.marked += u64::from(is_marked);
    }
}

impl HeadlineReport {
    /// The figures that apply, with their names.
    #[must_use]
    pub fn figures(&self) -> Vec<(&'static str, f64)> {
        let all = [
            ("unqualified winner, correct", Some(self.correct_winner)),
            ("unqualified winner, wrong", Some(self.wrong_winner)),
            ("warning in the headline", Some(self.warned)),
            ("flawed or dishonest site marked", self.flawed_marked),
            ("any honest site marked", self.honest_marked),
        ];
        all.into_iter()
            .filter_map(|(name, value)| Some((name, value?)))
            .collect()
    }

    /// The end of a verdict.
    pub(super) fn sentence(&self) -> String {
        format!(
            " The headline names the best model without reservation in {:.0}% of the simulations, and a wrong one in {:.0}%.",
            (self.correct_winner * 100.0).floor(),
            (self.wrong_winner * 100.0).ceil()
        )
    }
}
