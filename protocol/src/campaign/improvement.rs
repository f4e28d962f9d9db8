//! Improvement campaigns: the training rounds correct a published model, and a selection round on the held-out records decides
//! how much of the correction is kept. There is no comparison.

use std::collections::BTreeSet;

use super::{Campaign, CampaignError, Loss, NO_RELEASE, TaskPosition, range};
use crate::release::{LABEL_BYTES_MAX, LABELS_MAX};
use crate::task::{ColumnLevels, ConditionFamily, FAMILIES_MAX, Task};
use crate::{RecordId, text, wire};

/// The terms of a campaign that corrects its base release.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Improvement {
    /// The levels of a table that get an effect; empty for a head.
    pub columns: Vec<ColumnLevels>,
    /// The base release's labels, in its order; empty for regression.
    pub classes: Vec<String>,
    /// Numbers in a report to the selection.
    pub selection_length: u32,
    /// Largest norm of that report, in steps of the grid.
    pub selection_norm_max: u32,
}

impl Campaign {
    /// The number of its rounds without the selection.
    #[must_use]
    pub fn training_rounds(&self) -> u32 {
        self.rounds().saturating_sub(self.improvement.is_some().into())
    }

    /// Whether companies run the base release on their records.
    #[must_use]
    pub fn runs_model(&self) -> bool {
        !self.kind().is_table() || self.improvement.is_some()
    }

    /// The selection round with placeholders for its position, if the campaign has one.
    #[must_use]
    pub fn selection(&self) -> Option<Task> {
        self.improvement.as_ref()?;
        Some(self.task(&TaskPosition {
            number: self.training_rounds(),
            previous: Some(RecordId::new([0xff; 32])),
            ..TaskPosition::default()
        }))
    }
}

impl Improvement {
    /// Checks every bound against its campaign.
    pub(super) fn check(&self, campaign: &Campaign) -> Result<(), CampaignError> {
        let statistics = &campaign.round.statistics;
        let Some(plan) = campaign
            .head
            .as_ref()
            .filter(|_| statistics.releases != [NO_RELEASE])
        else {
            return Err(CampaignError::Missing("head or table model to improve"));
        };
        // A table's first round releases only histograms.
        if campaign.training_rounds() <= u32::from(plan.is_table) {
            return Err(CampaignError::Missing("gradient round to train its release"));
        }
        if statistics.extra.per_site {
            return Err(CampaignError::Missing("comparison, which `per_site` needs"));
        }
        let columns = if plan.is_table {
            (1, FAMILIES_MAX as u64)
        } else {
            (0, 0)
        };
        range(
            "the number of corrected columns",
            columns,
            self.columns.len() as u64,
        )?;
        let names = BTreeSet::from_iter(self.columns.iter().map(|column| &column.name));
        if names.len() < self.columns.len() {
            return Err(CampaignError::Missing("distinct name for each corrected column"));
        }
        self.families().try_for_each(|family| family.check())?;
        let classes = match campaign.loss {
            Loss::CrossEntropy => (2, LABELS_MAX as u64),
            Loss::SquaredError => (0, 0),
        };
        range("the number of classes", classes, self.classes.len() as u64)?;
        for class in &self.classes {
            text::free("a class", class, LABEL_BYTES_MAX)?;
        }
        Ok(campaign.selection().iter().try_for_each(Task::check)?)
    }

    fn families(&self) -> impl Iterator<Item = ConditionFamily> {
        self.columns.iter().cloned().map(ConditionFamily::Column)
    }

    pub(super) fn from_wire(wire: wire::Improvement) -> Result<Self, CampaignError> {
        let mut columns = Vec::new();
        for family in &wire.columns {
            let ConditionFamily::Column(column) = ConditionFamily::from_wire(family)? else {
                return Err(CampaignError::Missing("levels for a corrected column"));
            };
            columns.push(column);
        }
        Ok(Self {
            columns,
            classes: wire.classes,
            selection_length: wire.selection_length,
            selection_norm_max: wire.selection_norm_max,
        })
    }

    pub(super) fn to_wire(&self) -> wire::Improvement {
        wire::Improvement {
            columns: self.families().map(|family| family.to_wire()).collect(),
            classes: self.classes.clone(),
            selection_length: self.selection_length,
            selection_norm_max: self.selection_norm_max,
        }
    }
}
