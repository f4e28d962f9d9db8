//! What a campaign's rounds train, in the form that its trainer takes.

use std::sync::Arc;

use fieldmark_fl::head::last_layer::{self, Basis};
use fieldmark_fl::head::{Objective, Start, embedding};
use fieldmark_fl::table::Setup;
use fieldmark_protocol::campaign::{Campaign, HeadPlan, Improvement, Method};
use fieldmark_protocol::machine::{Read, StoreError};

use crate::aggregation::shares::load_basis;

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
    /// A published classifier's own last layer.
    LastLayer(last_layer::Setup, Arc<Basis>),
    /// A matrix after an embedding model. Only a wide one has a basis.
    Embedding(embedding::Setup, Option<Arc<Basis>>),
}

/// A campaign's basis; `None` if it has none, and while that is not on this node.
///
/// # Errors
/// [`StoreError`] when the store fails.
pub fn basis(store: &dyn Read, campaign: &Campaign) -> Result<Option<Arc<Basis>>, StoreError> {
    let Some(layer) = campaign.method.last_layer().filter(|layer| layer.has_basis()) else {
        return Ok(None);
    };
    let sizes = [layer.width, layer.directions, layer.classes].map(|size| size as usize);
    Ok(load_basis(store, layer)?.and_then(|bytes| Basis::decode(&bytes, sizes).map(Arc::new)))
}

impl Trainer {
    /// `None` if a campaign's rounds do not match its columns or classes, and while its basis is not on this node.
    pub(super) fn of(store: &dyn Read, campaign: &Campaign) -> Result<Option<Self>, StoreError> {
        Ok(Self::with_basis(campaign, basis(store, campaign)?))
    }

    fn with_basis(campaign: &Campaign, basis: Option<Arc<Basis>>) -> Option<Self> {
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
            Method::LastLayer(..) => Self::LastLayer(last_layer::Setup::of(campaign)?, basis?),
            Method::Embedding(_, _, layer) if layer.has_basis() && basis.is_none() => return None,
            Method::Embedding(..) => Self::Embedding(embedding::Setup::of(campaign)?, basis),
        })
    }
}
