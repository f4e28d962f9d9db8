//! What a campaign's rounds train, in the form that its trainer takes.

use fieldmark_fl::head::{Objective, Start};
use fieldmark_fl::table::Setup;
use fieldmark_protocol::campaign::{Campaign, HeadPlan, Improvement, Method};

/// A campaign's [`Method`], with its trainer's settings.
#[derive(Debug, Clone, PartialEq)]
pub enum Trainer {
    /// Parameters inside a TorchScript model.
    Part,
    /// A new head, with the rule that turns the first round into weights.
    Head(Start),
    /// The histograms of a table and, unless there is only one round, an additive model.
    Table(Setup),
    /// A published head.
    HeadImprovement(Start),
    /// A correction of a published table model.
    Correction(Setup, Improvement),
}

impl Trainer {
    /// `None` if a table campaign's rounds do not match its columns.
    #[must_use]
    pub fn of(campaign: &Campaign) -> Option<Self> {
        let range = campaign
            .round
            .statistics
            .extra
            .target_range
            .map(|range| range.ends());
        let start = |plan: &HeadPlan| Start {
            objective: range.map_or(Objective::Classes, |(low, high)| Objective::Value { low, high }),
            scale: plan.scale_micro as f64 / 1e6,
            prior: plan.prior_micro as f64 / 1e6,
        };
        Some(match &campaign.method {
            Method::Part => Self::Part,
            Method::Head(plan) => Self::Head(start(plan)),
            Method::Additive(_) | Method::Statistics(_) => Self::Table(Setup::of(campaign).ok()?),
            Method::HeadImprovement(plan, _) => Self::HeadImprovement(start(plan)),
            Method::Correction(_, terms) => Self::Correction(Setup::of(campaign).ok()?, terms.clone()),
        })
    }
}
