//! The rounds of a campaign on a head or a table.

use super::{Campaign, CampaignError, MICRO, range};
use crate::task::{SQUARE_MAX, WINDOW_MS_MAX};
use crate::wire;

/// How a head is trained: the first round releases sums of features, and later rounds release clipped gradients.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HeadPlan {
    /// One entry per training round.
    pub rounds: Vec<RoundPlan>,
    /// The factor that turns the sums of the first round into weights, in millionths.
    pub scale_micro: u64,
    /// The weight of the base release's head in the result of the first round, in millionths.
    pub prior_micro: u64,
    /// The window of every later round and of the comparison. The first round has its own, because features are computed in it.
    pub round_ms: u64,
}

/// The noise and the bound of one round.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RoundPlan {
    /// Squared scale of each aggregator's noise, in steps of the grid.
    pub sigma_squared: u64,
    /// Largest norm of a report, in steps of the grid.
    pub norm_max: u32,
}

impl HeadPlan {
    /// The plan of a round, by its number from 0.
    #[must_use]
    pub fn round(&self, number: u32) -> Option<RoundPlan> {
        self.rounds.get(usize::try_from(number).ok()?).copied()
    }

    /// Checks every bound against the campaign's first round.
    pub(super) fn check(&self, campaign: &Campaign) -> Result<(), CampaignError> {
        let first = &campaign.round;
        if !first.version.has_planned_rounds() {
            return Err(CampaignError::Missing("protocol version that can train a head"));
        }
        if campaign.kind().is_table() {
            if first.statistics.extra.contract.is_none() && !campaign.kind().is_improvement() {
                return Err(CampaignError::Missing("data contract, which a table needs"));
            }
            let slices = first.statistics.slices.len() as u64;
            range("the number of slices of a table", (1, 1), slices)?;
        }
        let rounds = u64::from(campaign.training_rounds());
        let planned = self.rounds.len() as u64;
        range("the number of planned rounds", (rounds, rounds), planned)?;
        for round in &self.rounds {
            range(
                "a round's squared noise scale",
                (1, SQUARE_MAX),
                round.sigma_squared,
            )?;
        }
        range("the scale (in millionths)", MICRO, self.scale_micro)?;
        range("the prior (in millionths)", (0, MICRO.1), self.prior_micro)?;
        range(
            "a round's length in milliseconds",
            (1, WINDOW_MS_MAX),
            self.round_ms,
        )
    }

    pub(super) fn from_wire(wire: &wire::HeadPlan) -> Self {
        let round = |round: &wire::RoundPlan| RoundPlan {
            sigma_squared: round.sigma_squared,
            norm_max: round.norm_max,
        };
        Self {
            rounds: wire.rounds.iter().map(round).collect(),
            scale_micro: wire.scale_micro,
            prior_micro: wire.prior_micro,
            round_ms: wire.round_ms,
        }
    }

    pub(super) fn to_wire(&self, is_table: bool) -> wire::HeadPlan {
        let round = |round: &RoundPlan| wire::RoundPlan {
            sigma_squared: round.sigma_squared,
            norm_max: round.norm_max,
        };
        wire::HeadPlan {
            rounds: self.rounds.iter().map(round).collect(),
            scale_micro: self.scale_micro,
            prior_micro: self.prior_micro,
            round_ms: self.round_ms,
            is_table,
        }
    }
}
