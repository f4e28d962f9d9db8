//! What a task is to a campaign: a round of training, or the comparison of what came of it with the release it began from.
//!
//! A fifth of all records never trains. Rounds read the others, and the comparison or the selection reads that fifth.
//! A table's repeated rows are drawn for the selection one by one.

use super::{Task, TaskError, range};
use crate::release::LABELS_MAX;
use crate::{RecordId, wire};

/// Steps of the grid in one clip norm, unless a round states its own.
pub const GRID_STEPS: u32 = 1_024;
/// Most rounds of a campaign.
pub const ROUNDS_MAX: u32 = 1_000;

/// A task's place in a campaign.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Training {
    pub campaign: RecordId,
    pub step: Step,
}

/// A step of a campaign.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Step {
    /// Reports hold the sum of gradients.
    Round(Round),
    /// Reports hold statistics of both releases.
    Comparison,
}

/// One round of training. The task's ε and δ are those of all rounds together.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Round {
    /// Its number, from 0. A round that was not released is held again, under the same number.
    pub number: u32,
    /// How many there are.
    pub rounds: u32,
    /// The Task record of the round before, as it was released: weights follow from these alone.
    pub previous: Option<RecordId>,
    /// Numbers of a gradient.
    pub length: u32,
    /// Largest norm of a report, in steps of the grid.
    pub norm_max: u32,
    /// Steps of the grid in one clip norm.
    pub steps: u32,
    /// Whether it is the last round of an improvement campaign, which scores the candidates and has its own ε and δ.
    pub is_selection: bool,
    /// The units of the selection of a table model or a last layer, so that its result can be read without the training rounds.
    pub units: Option<Box<SelectionUnits>>,
}

impl Round {
    /// A copy of its units.
    #[must_use]
    pub fn units(&self) -> Option<SelectionUnits> {
        self.units.as_deref().copied()
    }
}

/// The units of a selection's report. They follow from the training rounds, and every company recomputes them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SelectionUnits {
    /// The bits of [`Self::values`].
    bits: [u64; 3],
    /// Whether the loss has class weights.
    pub is_class_weighted: bool,
    /// One bit for each of [`Self::classes`].
    classes: [u8; LABELS_MAX / 8],
}

impl SelectionUnits {
    /// The units with these [`Self::values`].
    #[must_use]
    pub fn new(values: [f64; 3], is_class_weighted: bool) -> Self {
        Self {
            bits: values.map(f64::to_bits),
            is_class_weighted,
            classes: [0; LABELS_MAX / 8],
        }
    }

    /// The same with these [`Self::classes`].
    #[must_use]
    pub fn with_classes(mut self, classes: &[usize]) -> Self {
        for class in classes {
            if let Some(byte) = self.classes.get_mut(class / 8) {
                *byte |= 1 << (class % 8);
            }
        }
        self
    }

    /// The classes that were trained, in order; empty if all were.
    #[must_use]
    pub fn classes(&self) -> Vec<usize> {
        let byte = |class: usize| self.classes.get(class / 8).copied().unwrap_or(0);
        Vec::from_iter((0..LABELS_MAX).filter(|class| (byte(*class) >> (class % 8)) & 1 == 1))
    }

    /// The largest change in a record's loss, the largest change in its absolute error, and its largest error under a finding.
    #[must_use]
    pub fn values(self) -> [f64; 3] {
        self.bits.map(f64::from_bits)
    }

    fn from_wire(wire: wire::SelectionUnits) -> Self {
        Self {
            bits: [wire.loss_clip, wire.error_clip, wire.error_cap],
            is_class_weighted: wire.is_class_weighted,
            classes: std::array::from_fn(|at| wire.classes.get(at).copied().unwrap_or(0)),
        }
    }

    fn to_wire(self) -> wire::SelectionUnits {
        let [loss_clip, error_clip, error_cap] = self.bits;
        let used = self
            .classes
            .iter()
            .rposition(|byte| *byte != 0)
            .map_or(0, |last| last + 1);
        wire::SelectionUnits {
            loss_clip,
            error_clip,
            error_cap,
            is_class_weighted: self.is_class_weighted,
            classes: self.classes.into_iter().take(used).collect(),
        }
    }
}

impl Task {
    /// Whether it is the selection round of an improvement campaign.
    #[must_use]
    pub fn is_selection(&self) -> bool {
        self.round().is_some_and(|round| round.is_selection)
    }

    /// Whether it is a selection that is the next version's result: its shares are in the ledger, and it gets a leaderboard.
    #[must_use]
    pub fn is_public_selection(&self) -> bool {
        self.is_selection() && self.version.has_public_selection()
    }

    /// Whether it is a step that reads only a campaign's held-out records: the comparison or the selection.
    #[must_use]
    pub fn reads_held_out(&self) -> bool {
        self.training.is_some() && self.round().is_none_or(|round| round.is_selection)
    }

    /// Whether the aggregators publish their shares as blobs, and only hash and length in the ledger.
    #[must_use]
    pub fn has_share_blobs(&self) -> bool {
        self.version.has_planned_rounds() && self.round().is_some() && !self.is_public_selection()
    }

    /// Most records that a report counts of a dataset with so many: all, or in the comparison of a campaign those that never
    /// train.
    #[must_use]
    pub fn counted(&self, records: u32) -> u32 {
        if self.is_comparison() {
            held_out_max(records)
        } else {
            records
        }
    }
}

/// Most records that never train, of so many: a fifth, and 7.5 standard deviations and a few more for chance. Each is chosen with
/// a probability of one in five, so there are more in one dataset of 10¹² at most.
#[must_use]
pub fn held_out_max(records: u32) -> u32 {
    records.min(records / 5 + 3 * records.isqrt() + 6)
}

impl Training {
    /// Checks every bound against the task it stands in. What gradients can be like is for the package `fl` to say.
    pub(super) fn check(&self, task: &Task) -> Result<(), TaskError> {
        // A step cannot recur either, so a task has one kind.
        let once = u64::from(task.replicate_groups) + u64::from(task.recurrence.is_some());
        range("the number of replicate groups in a campaign", 1, 1, once)?;
        let Step::Round(round) = &self.step else {
            return Ok(());
        };
        range("the number of rounds", 1, ROUNDS_MAX.into(), round.rounds.into())?;
        let last = u64::from(round.rounds) - 1;
        range("the round number", 0, last, round.number.into())?;
        if round.is_selection {
            range("the round number of a selection", last, last, round.number.into())?;
        }
        let is_positive =
            |units: SelectionUnits| units.values().iter().all(|one| one.is_normal() && *one > 0.0);
        if round
            .units()
            .is_some_and(|units| !task.is_public_selection() || !is_positive(units))
        {
            return Err(TaskError::Missing(
                "valid units: only a selection has them, and they are positive",
            ));
        }
        if !task.version.has_planned_rounds() {
            let grid = GRID_STEPS.into();
            range(
                "the grid of a round below version 8",
                grid,
                grid,
                round.steps.into(),
            )?;
        }
        if round.previous.is_some() != (round.number > 0) {
            return Err(TaskError::Missing(
                "valid previous round: every round except the first must reference one",
            ));
        }
        Ok(())
    }

    pub(super) fn from_wire(wire: wire::Training) -> Result<Self, TaskError> {
        let id =
            |field, id: &[u8]| RecordId::from_slice(id).map_err(|source| TaskError::Id { field, source });
        let step = match wire.round.checked_sub(1) {
            None => Step::Comparison,
            Some(number) => Step::Round(Round {
                number,
                rounds: wire.rounds,
                previous: match wire.previous.as_slice() {
                    [] => None,
                    previous => Some(id("the previous round", previous)?),
                },
                length: wire.length,
                norm_max: wire.norm_max,
                steps: if wire.steps == 0 { GRID_STEPS } else { wire.steps },
                is_selection: wire.is_selection,
                units: wire.units.map(SelectionUnits::from_wire).map(Box::new),
            }),
        };
        Ok(Self {
            campaign: id("the campaign", &wire.campaign)?,
            step,
        })
    }

    pub(super) fn to_wire(&self) -> wire::Training {
        let campaign = self.campaign.to_vec();
        match &self.step {
            Step::Comparison => wire::Training {
                campaign,
                ..wire::Training::default()
            },
            Step::Round(round) => wire::Training {
                campaign,
                round: round.number.saturating_add(1),
                rounds: round.rounds,
                previous: round.previous.map(RecordId::to_vec).unwrap_or_default(),
                length: round.length,
                norm_max: round.norm_max,
                steps: if round.steps == GRID_STEPS { 0 } else { round.steps },
                is_selection: round.is_selection,
                units: round.units().map(SelectionUnits::to_wire),
            },
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The chance that of `records`, each chosen with one in five, more than `most` are.
    fn beyond(records: u32, most: u32) -> f64 {
        let ln_factorials: Vec<f64> = std::iter::once(0.0)
            .chain((1..=records).scan(0.0, |sum, n| {
                *sum += f64::from(n).ln();
                Some(*sum)
            }))
            .collect();
        let of = |n: u32| ln_factorials[n as usize];
        let exactly = |chosen: u32| {
            let others = records - chosen;
            let ways = of(records) - of(chosen) - of(others);
            (ways + f64::from(chosen) * 0.2_f64.ln() + f64::from(others) * 0.8_f64.ln()).exp()
        };
        (most + 1..=records).map(exactly).sum()
    }

    #[test]
    fn honest_companies_keep_within_what_a_comparison_counts() {
        let sizes = (1..400).chain([999, 2_499, 10_000, 99_999]);
        for records in sizes {
            let chance = beyond(records, held_out_max(records));
            assert!(chance < 1e-12, "{records}: {chance}");
        }
        assert_eq!([20, 240, 10_000].map(held_out_max), [20, 99, 2_306]);
    }
}
