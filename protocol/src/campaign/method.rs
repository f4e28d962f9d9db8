//! The kinds of campaign. A payload is decoded into one of them once, and everything else matches on that.

use super::{CampaignError, HeadPlan, Improvement, LastLayer};
use crate::wire;

/// What a campaign trains, with the terms that only its kind has.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub enum Method {
    /// Parameters inside a TorchScript model.
    #[default]
    Part,
    /// A new linear head on the features of a backbone.
    Head(HeadPlan),
    /// An additive model of a table's columns.
    Additive(HeadPlan),
    /// Nothing: it releases histograms of a table's columns, in one round, and has no base, result or comparison.
    Statistics(HeadPlan),
    /// The published head of a release. The last round is the selection.
    HeadImprovement(HeadPlan, Improvement),
    /// An additive correction of a published table model. The last round is the selection.
    Correction(HeadPlan, Improvement),
    /// The own last layer of a published classifier of texts, images or tokens. The last round is the selection.
    LastLayer(HeadPlan, Improvement, LastLayer),
    /// One matrix after a published embedding model. The last round is the selection.
    Embedding(HeadPlan, Improvement, LastLayer),
}

/// A [`Method`] without its terms.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CampaignKind {
    Part,
    Head,
    Additive,
    Statistics,
    HeadImprovement,
    Correction,
    LastLayer,
    Embedding,
}

impl Method {
    /// The method of a campaign on a table's data contract with so many rounds.
    #[must_use]
    pub const fn of_table(plan: HeadPlan, rounds: u32) -> Self {
        match rounds {
            1 => Self::Statistics(plan),
            _ => Self::Additive(plan),
        }
    }

    /// Its kind.
    #[must_use]
    pub const fn kind(&self) -> CampaignKind {
        match self {
            Self::Part => CampaignKind::Part,
            Self::Head(_) => CampaignKind::Head,
            Self::Additive(_) => CampaignKind::Additive,
            Self::Statistics(_) => CampaignKind::Statistics,
            Self::HeadImprovement(..) => CampaignKind::HeadImprovement,
            Self::Correction(..) => CampaignKind::Correction,
            Self::LastLayer(..) => CampaignKind::LastLayer,
            Self::Embedding(..) => CampaignKind::Embedding,
        }
    }

    /// The noise and bound of each training round; `None` if all rounds are equal.
    #[must_use]
    pub const fn plan(&self) -> Option<&HeadPlan> {
        match self {
            Self::Part => None,
            Self::Head(plan)
            | Self::Additive(plan)
            | Self::Statistics(plan)
            | Self::HeadImprovement(plan, _)
            | Self::Correction(plan, _)
            | Self::LastLayer(plan, ..)
            | Self::Embedding(plan, ..) => Some(plan),
        }
    }

    /// The terms of its selection, if it improves a published model.
    #[must_use]
    pub const fn improvement(&self) -> Option<&Improvement> {
        match self {
            Self::Part | Self::Head(_) | Self::Additive(_) | Self::Statistics(_) => None,
            Self::HeadImprovement(_, terms)
            | Self::Correction(_, terms)
            | Self::LastLayer(_, terms, _)
            | Self::Embedding(_, terms, _) => Some(terms),
        }
    }

    /// Its sizes and basis, if it trains a last layer or adds one to an embedding model.
    #[must_use]
    pub const fn last_layer(&self) -> Option<&LastLayer> {
        match self {
            Self::Part
            | Self::Head(_)
            | Self::Additive(_)
            | Self::Statistics(_)
            | Self::HeadImprovement(..)
            | Self::Correction(..) => None,
            Self::LastLayer(_, _, layer) | Self::Embedding(_, _, layer) => Some(layer),
        }
    }

    /// On the wire, a last layer is the improvement of a head with a basis.
    pub(super) fn with_layer(self, layer: Option<&wire::LastLayer>) -> Result<Self, CampaignError> {
        match (self, layer) {
            (method, None) => Ok(method),
            (Self::HeadImprovement(plan, terms), Some(layer)) => {
                let method = if layer.is_embedding {
                    Self::Embedding
                } else {
                    Self::LastLayer
                };
                let layer = LastLayer::from_wire(layer, &terms)?;
                Ok(method(plan, terms, layer))
            }
            (_, Some(_)) => Err(CampaignError::Missing("selection, which a last layer needs")),
        }
    }

    pub(super) fn from_wire(
        plan: Option<&wire::HeadPlan>,
        improvement: Option<wire::Improvement>,
        rounds: u32,
    ) -> Result<Self, CampaignError> {
        let plan = plan.map(|plan| (HeadPlan::from_wire(plan), plan.is_table));
        Ok(
            match (plan, improvement.map(Improvement::from_wire).transpose()?) {
                (None, None) => Self::Part,
                (None, Some(_)) => return Err(CampaignError::Missing("head or table model to improve")),
                (Some((plan, false)), None) => Self::Head(plan),
                (Some((plan, true)), None) => Self::of_table(plan, rounds),
                (Some((plan, false)), Some(terms)) => Self::HeadImprovement(plan, terms),
                (Some((plan, true)), Some(terms)) => Self::Correction(plan, terms),
            },
        )
    }
}

impl CampaignKind {
    /// Whether its reports are sums over the cells of a table's columns. Its first round then releases histograms.
    #[must_use]
    pub const fn is_table(self) -> bool {
        match self {
            Self::Additive | Self::Statistics | Self::Correction => true,
            Self::Part | Self::Head | Self::HeadImprovement | Self::LastLayer | Self::Embedding => false,
        }
    }

    /// Whether it trains a linear head on frozen features.
    #[must_use]
    pub const fn trains_head(self) -> bool {
        match self {
            Self::Head | Self::HeadImprovement => true,
            Self::Part
            | Self::Additive
            | Self::Statistics
            | Self::Correction
            | Self::LastLayer
            | Self::Embedding => false,
        }
    }

    /// Whether it trains a linear layer on the features of a frozen network: a head, that network's own last layer, or a matrix.
    #[must_use]
    pub const fn has_backbone(self) -> bool {
        match self {
            Self::Head | Self::HeadImprovement | Self::LastLayer | Self::Embedding => true,
            Self::Part | Self::Additive | Self::Statistics | Self::Correction => false,
        }
    }

    /// Whether it improves a published model, and so ends with a selection.
    #[must_use]
    pub const fn is_improvement(self) -> bool {
        match self {
            Self::HeadImprovement | Self::Correction | Self::LastLayer | Self::Embedding => true,
            Self::Part | Self::Head | Self::Additive | Self::Statistics => false,
        }
    }

    /// Whether companies run the base release on their records.
    #[must_use]
    pub const fn runs_model(self) -> bool {
        match self {
            Self::Part
            | Self::Head
            | Self::HeadImprovement
            | Self::Correction
            | Self::LastLayer
            | Self::Embedding => true,
            Self::Additive | Self::Statistics => false,
        }
    }

    /// Whether companies run the base release only once, and compute every step from its cached outputs.
    #[must_use]
    pub const fn caches_outputs(self) -> bool {
        match self {
            Self::Head | Self::HeadImprovement | Self::Correction | Self::LastLayer | Self::Embedding => true,
            Self::Part | Self::Additive | Self::Statistics => false,
        }
    }

    /// Whether a record is assigned once to the training rounds or to the held-out step. The two are then charged in parallel,
    /// and trusted mode is possible.
    #[must_use]
    pub const fn splits_once(self) -> bool {
        match self {
            Self::Part => false,
            Self::Head
            | Self::Additive
            | Self::Statistics
            | Self::HeadImprovement
            | Self::Correction
            | Self::LastLayer
            | Self::Embedding => true,
        }
    }

    /// Its name in files and JSON, where an improvement has that of what it trains.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Part => "part",
            Self::Head | Self::HeadImprovement => "head",
            Self::Additive | Self::Correction => "additive",
            Self::Statistics => "statistics",
            Self::LastLayer => "last-layer",
            Self::Embedding => "embedding",
        }
    }
}
