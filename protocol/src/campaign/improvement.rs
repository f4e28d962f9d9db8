//! Improvement campaigns: the training rounds correct a published model, and a selection round on the held-out records decides
//! how much of the correction is kept. There is no comparison.

use std::collections::BTreeSet;

use super::{Campaign, CampaignError, CampaignKind, Loss, NO_RELEASE, TaskPosition, range};
use crate::release::{LABEL_BYTES_MAX, LABELS_MAX};
use crate::task::{ColumnLevels, ConditionFamily, FAMILIES_MAX, Task, TaskVersion};
use crate::{RecordId, text, wire};

/// Most findings of its parent that a campaign lists.
pub const FINDINGS_MAX: usize = 64;
/// Most findings under a column's levels that its selection tests. Each further one would add noise to the others.
pub const TESTED_FINDINGS_MAX: usize = 3;
/// Longest name of a condition, in bytes.
const CONDITION_BYTES_MAX: usize = 1_024;

/// A condition under which the base release fails.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ParentFinding {
    /// One level of a corrected column, or neighbouring ranges of it.
    Levels { column: u16, first: u16, last: u16 },
    /// A true class, which its recall tests.
    Class(u16),
    /// The name of any other condition, which the selection cannot test.
    Other(String),
}

impl ParentFinding {
    fn from_wire(wire: wire::ParentFinding) -> Option<Self> {
        let small = |number: u32| u16::try_from(number).ok();
        let found = match (wire.column.checked_sub(1), wire.class.checked_sub(1)) {
            (Some(column), _) => Self::Levels {
                column: small(column)?,
                first: small(wire.first)?,
                last: small(wire.last)?,
            },
            (None, Some(class)) => Self::Class(small(class)?),
            (None, None) => Self::Other(wire.other.clone()),
        };
        (found.to_wire() == wire).then_some(found)
    }

    fn to_wire(&self) -> wire::ParentFinding {
        let mut wire = wire::ParentFinding::default();
        match self {
            Self::Levels { column, first, last } => {
                (wire.column, wire.first, wire.last) =
                    (u32::from(*column) + 1, (*first).into(), (*last).into());
            }
            Self::Class(class) => wire.class = u32::from(*class) + 1,
            Self::Other(name) => wire.other.clone_from(name),
        }
        wire
    }
}

/// The terms of a campaign that corrects its base release.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Improvement {
    /// The levels of a table that get an effect; empty for a head.
    pub columns: Vec<ColumnLevels>,
    /// The base release's labels, in its order; empty for regression and for an embedding model.
    pub classes: Vec<String>,
    /// Numbers in a report to the selection.
    pub selection_length: u32,
    /// Largest norm of that report, in steps of the grid.
    pub selection_norm_max: u32,
    /// The base release's open findings, the most important first.
    pub findings: Vec<ParentFinding>,
    /// Whether a significantly higher accuracy can make up for the lower recall of a minority class. Every new campaign has this
    /// term. Those of releases up to 0.6.0 lack it, and keep their verdicts.
    pub accepts_accuracy_gain: bool,
}

impl Campaign {
    /// The number of its rounds without the selection.
    #[must_use]
    pub fn training_rounds(&self) -> u32 {
        self.rounds().saturating_sub(self.kind().is_improvement().into())
    }

    /// Whether companies run the base release on their records.
    #[must_use]
    pub const fn runs_model(&self) -> bool {
        self.kind().runs_model()
    }

    /// The selection round with placeholders for its position, if the campaign has one.
    #[must_use]
    pub fn selection(&self) -> Option<Task> {
        self.method.improvement()?;
        Some(self.task(&TaskPosition {
            number: self.training_rounds(),
            previous: Some(RecordId::new([0xff; 32])),
            ..TaskPosition::default()
        }))
    }
}

impl Improvement {
    /// The findings that have entries of their own in the selection: each one's column, and its first and last level.
    pub fn tested(&self) -> impl Iterator<Item = [u16; 3]> {
        let levels = self.findings.iter().filter_map(|finding| match *finding {
            ParentFinding::Levels { column, first, last } => Some([column, first, last]),
            ParentFinding::Class(_) | ParentFinding::Other(_) => None,
        });
        levels.take(TESTED_FINDINGS_MAX)
    }

    /// The name of a finding's condition; `None` if these terms lack its column, levels or class.
    #[must_use]
    pub fn condition(&self, finding: &ParentFinding) -> Option<String> {
        match finding {
            ParentFinding::Levels { column, first, last } => {
                let family = ConditionFamily::Column(self.columns.get(usize::from(*column))?.clone());
                family.run_name((*first).into(), (*last).into())
            }
            ParentFinding::Class(class) => {
                ConditionFamily::Classes(vec![self.classes.get(usize::from(*class))?.clone()]).run_name(0, 0)
            }
            ParentFinding::Other(name) => Some(name.clone()),
        }
    }

    fn check_findings(&self, version: TaskVersion) -> Result<(), CampaignError> {
        let most = if version.has_public_selection() {
            FINDINGS_MAX
        } else {
            0
        };
        range(
            "the number of findings",
            (0, most as u64),
            self.findings.len() as u64,
        )?;
        let mut names = BTreeSet::new();
        for finding in &self.findings {
            let name = self
                .condition(finding)
                .filter(|name| !name.is_empty() && names.insert(name.clone()));
            let name = name.ok_or(CampaignError::Missing(
                "valid, distinct condition for each finding",
            ))?;
            text::free("a finding", &name, CONDITION_BYTES_MAX)?;
        }
        Ok(())
    }

    /// Checks every bound against its campaign.
    pub(super) fn check(&self, campaign: &Campaign) -> Result<(), CampaignError> {
        let statistics = &campaign.round.statistics;
        let is_table = campaign.kind().is_table();
        if statistics.releases == [NO_RELEASE] {
            return Err(CampaignError::Missing("head or table model to improve"));
        }
        // A table's first round releases only histograms.
        if campaign.training_rounds() <= u32::from(is_table) {
            return Err(CampaignError::Missing("gradient round to train its release"));
        }
        if statistics.extra.per_site {
            return Err(CampaignError::Missing("comparison, which `per_site` needs"));
        }
        let columns = if is_table {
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
            Loss::CrossEntropy if campaign.kind() == CampaignKind::Embedding => (0, 0),
            Loss::CrossEntropy => (2, LABELS_MAX as u64),
            Loss::SquaredError => (0, 0),
        };
        range("the number of classes", classes, self.classes.len() as u64)?;
        for class in &self.classes {
            text::free("a class", class, LABEL_BYTES_MAX)?;
        }
        self.check_findings(campaign.round.version)?;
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
        let findings: Option<Vec<_>> = wire.findings.into_iter().map(ParentFinding::from_wire).collect();
        Ok(Self {
            columns,
            findings: findings.ok_or(CampaignError::Missing(
                "valid, distinct condition for each finding",
            ))?,
            classes: wire.classes,
            selection_length: wire.selection_length,
            selection_norm_max: wire.selection_norm_max,
            accepts_accuracy_gain: wire.accepts_accuracy_gain,
        })
    }

    pub(super) fn to_wire(&self) -> wire::Improvement {
        wire::Improvement {
            columns: self.families().map(|family| family.to_wire()).collect(),
            classes: self.classes.clone(),
            selection_length: self.selection_length,
            selection_norm_max: self.selection_norm_max,
            findings: self.findings.iter().map(ParentFinding::to_wire).collect(),
            accepts_accuracy_gain: self.accepts_accuracy_gain,
        }
    }
}
