//! How far a campaign is, as a pure function of what the ledger holds: which rounds were released, the weights that follow,
//! and what they cost.

use fieldmark_fl::privacy::{self, Delta, Rho};
use fieldmark_fl::training::Recipe;
use fieldmark_ledger::batch::{self as ledger_batch, BatchView, Phase};
use fieldmark_ledger::campaigns::{self as ledger, CampaignView};
use fieldmark_ledger::catalogue;
use fieldmark_ledger::tasks::{self, TaskView};
use fieldmark_protocol::campaign::{Campaign, Loss, TaskPosition};
use fieldmark_protocol::machine::{Read, StoreError};
use fieldmark_protocol::task::{Step, Task, Training};
use fieldmark_protocol::{PublicKey, RecordId};

use crate::params::{self, ParamsError};
use crate::{reveal, seat};

/// A round that was released.
#[derive(Debug, Clone, PartialEq)]
pub struct Released {
    pub task: TaskView,
    /// Reports in it.
    pub contributors: u64,
    /// The sum of their gradients with the committee's noise, in steps of the grid.
    pub values: Vec<i128>,
}

/// What gradients are taken of, and at which weights.
#[derive(Debug, Clone, PartialEq)]
pub struct Lesson {
    pub campaign: RecordId,
    /// The release that the campaign began from.
    pub base: RecordId,
    /// Names of the trained parameters.
    pub parameters: Vec<String>,
    /// What gradients are of.
    pub loss: Loss,
    /// How released vectors move the weights.
    pub recipe: Recipe,
    /// Numbers of a gradient.
    pub length: u32,
    /// Largest norm of a report, in steps of the grid.
    pub norm_max: u32,
    /// The vectors released so far, in their order.
    pub released: Vec<Vec<i128>>,
}

/// A campaign whose rounds were all released.
#[derive(Debug, Clone, PartialEq)]
pub struct Finished {
    /// The Task record of its last round, from which everything before it follows.
    pub last: RecordId,
    /// Version of the release that comes of it.
    pub version: String,
    /// All that its weights follow from.
    pub lesson: Lesson,
}

/// What taking part costs one record, if no step is held again.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Cost {
    /// Of each round.
    pub round: Rho,
    pub rounds: u32,
    pub comparison: Rho,
}

impl Cost {
    /// What a campaign costs.
    ///
    /// # Errors
    /// [`ParamsError`] when its noise does not keep its promise.
    pub fn of(campaign: &Campaign) -> Result<Self, ParamsError> {
        Ok(Self {
            round: params::check(&campaign.round)?,
            rounds: campaign.rounds(),
            comparison: params::check(
                &campaign.compared(&TaskPosition::default(), RecordId::new([0xff; 32])),
            )?,
        })
    }

    /// Of all steps together.
    #[must_use]
    pub fn total(&self) -> Rho {
        let rounds = self.round.units().saturating_mul(self.rounds.into());
        Rho::from_units(rounds.saturating_add(self.comparison.units()))
    }
}

/// ε of a sum of costs at the campaign's δ.
#[must_use]
pub fn epsilon(campaign: &Campaign, spent: Rho) -> f64 {
    Delta::new(campaign.round.privacy.delta())
        .map_or(f64::INFINITY, |delta| privacy::epsilon_of(spent, delta))
}

/// The released rounds up to one, oldest first; nothing while a part of any is not here.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn released(
    store: &dyn Read,
    campaign: &CampaignView,
    last: Option<RecordId>,
) -> Result<Option<Vec<Released>>, StoreError> {
    let (mut rounds, mut next) = (Vec::new(), last);
    while let Some(id) = next {
        let Some(task) = tasks::task(store, &id)? else {
            return Ok(None);
        };
        let Some(round) = task.task.round().filter(|_| follows(campaign, &task)) else {
            return Ok(None);
        };
        let batch = ledger_batch::batch(store, task.batch())?;
        let Some(values) = reveal::sum(&task.task, &batch) else {
            return Ok(None);
        };
        next = round.previous;
        rounds.push(Released {
            contributors: batch.transcript().map_or(0, |transcript| transcript.count),
            values,
            task,
        });
    }
    rounds.reverse();
    let in_order = (0..).zip(&rounds).all(|(number, released)| {
        released
            .task
            .task
            .round()
            .is_some_and(|round| round.number == number)
    });
    Ok(in_order.then_some(rounds))
}

/// Whether a task that says it belongs to a campaign follows from it; so do all that belong to none.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn is_step(store: &dyn Read, task: &TaskView) -> Result<bool, StoreError> {
    let Some(training) = &task.task.training else {
        return Ok(true);
    };
    let campaign = ledger::campaign(store, &training.campaign)?;
    Ok(campaign.is_some_and(|campaign| follows(&campaign, task)))
}

fn follows(campaign: &CampaignView, view: &TaskView) -> bool {
    let task = &view.task;
    let Some(training) = task.training.as_ref().filter(|_| view.author == campaign.author) else {
        return false;
    };
    let mut position = TaskPosition {
        campaign: campaign.id,
        window: task.window,
        reports_expected: task.reports_expected,
        opens_at_ms: task.opens_at_ms,
        ..TaskPosition::default()
    };
    let expected = match &training.step {
        Step::Round(round) => {
            (position.number, position.previous) = (round.number, round.previous);
            campaign.campaign.task(&position)
        }
        Step::Comparison => match task.statistics.releases.as_slice() {
            [_, result] => campaign.campaign.compared(&position, *result),
            _ => return false,
        },
    };
    *task == expected
}

/// What a round of training asks for; nothing while a round before it is not all here.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn lesson(store: &dyn Read, task: &Task) -> Result<Option<Lesson>, StoreError> {
    let (Some(Training { campaign, .. }), Some(round)) = (&task.training, task.round()) else {
        return Ok(None);
    };
    let Some(campaign) = ledger::campaign(store, campaign)? else {
        return Ok(None);
    };
    let before = released(store, &campaign, round.previous)?;
    Ok(before.and_then(|before| learnt(&campaign, before)))
}

fn learnt(view: &CampaignView, released: Vec<Released>) -> Option<Lesson> {
    let campaign = &view.campaign;
    let round = campaign.round.round()?;
    let micro = |number: u64| number as f64 / 1e6;
    Some(Lesson {
        campaign: view.id,
        base: campaign.base()?,
        parameters: campaign.parameters.clone(),
        loss: campaign.loss,
        recipe: Recipe {
            clip: micro(campaign.clip_micro),
            learning_rate: micro(campaign.learning_rate_micro),
            records: campaign.records,
            rounds: round.rounds,
        },
        length: round.length,
        norm_max: round.norm_max,
        released: released.into_iter().map(|round| round.values).collect(),
    })
}

/// What a campaign came to by a last round; nothing unless that is its last, and all are here.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn finished(
    store: &dyn Read,
    campaign: &CampaignView,
    last: RecordId,
) -> Result<Option<Finished>, StoreError> {
    let rounds = released(store, campaign, Some(last))?.unwrap_or_default();
    if rounds.len() != usize::try_from(campaign.campaign.rounds()).unwrap_or(usize::MAX) {
        return Ok(None);
    }
    let lesson = learnt(campaign, rounds);
    Ok(lesson.map(|lesson| Finished {
        last,
        version: campaign.campaign.version.clone(),
        lesson,
    }))
}

/// Where a campaign stands.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Stage {
    /// It waits for companies that take part.
    Gathering,
    /// Its rounds are held.
    Training,
    /// Its rounds are over, and the release is made and compared.
    Comparing,
    /// The comparison is released.
    Finished,
    /// Its author stopped it.
    Stopped,
}

impl Stage {
    /// Its word in output.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Gathering => "gathering",
            Self::Training => "training",
            Self::Comparing => "comparing",
            Self::Finished => "finished",
            Self::Stopped => "stopped",
        }
    }
}

/// A campaign from its record to its result.
#[derive(Debug, Clone, PartialEq)]
pub struct Course {
    /// Where it stands.
    pub stage: Stage,
    /// All its tasks, those that were not released too.
    pub steps: Vec<TaskView>,
    /// The rounds that its next one builds on, or its result.
    pub released: Vec<Released>,
    /// Batches of it of which a share is public: each was paid for.
    pub paid: u32,
    /// The release that came of it.
    pub result: Option<RecordId>,
}

/// Whether a step was released, so that the next can follow. A round whose shares do not fit together was not.
pub(super) fn is_over(step: &TaskView, batch: &BatchView) -> bool {
    batch.phase == Phase::Released
        && (step.task.round().is_none() || reveal::sum(&step.task, batch).is_some())
}

/// Whether the comparison is among the steps, and released.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub(super) fn is_compared(store: &dyn Read, steps: &[TaskView]) -> Result<bool, StoreError> {
    for step in steps.iter().filter(|step| step.task.round().is_none()) {
        if is_over(step, &ledger_batch::batch(store, step.batch())?) {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Who takes part in a campaign and may.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub(super) fn members(
    store: &dyn Read,
    campaign: &CampaignView,
    now_ms: u64,
) -> Result<Vec<PublicKey>, StoreError> {
    let round = campaign.campaign.task(&TaskPosition {
        campaign: campaign.id,
        opens_at_ms: now_ms,
        ..TaskPosition::default()
    });
    let mut members = Vec::new();
    for one in ledger::participants(store, &campaign.id)? {
        if seat::eligible(store, &round, &one)? == Some(true) {
            members.push(one);
        }
    }
    Ok(members)
}

/// The campaign of this name that its author still holds, and where it stands.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn under_way(
    store: &dyn Read,
    author: &PublicKey,
    name: &str,
) -> Result<Option<(RecordId, Stage)>, StoreError> {
    for view in ledger::campaigns(store)? {
        if view.author == *author && view.campaign.name() == name {
            let stage = course(store, &view)?.stage;
            if !matches!(stage, Stage::Finished | Stage::Stopped) {
                return Ok(Some((view.id, stage)));
            }
        }
    }
    Ok(None)
}

/// How far a campaign is.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn course(store: &dyn Read, campaign: &CampaignView) -> Result<Course, StoreError> {
    let steps = ledger::steps(store, campaign)?;
    let (mut last, mut paid) = (None, 0);
    for step in steps.iter().filter(|step| step.task.round().is_some()) {
        let batch = ledger_batch::batch(store, step.batch())?;
        paid += u32::from(batch.any_share());
        last = if is_over(step, &batch) {
            Some(step.id)
        } else {
            last
        };
    }
    let compared = is_compared(store, &steps)?;
    let released = released(store, campaign, last)?.unwrap_or_default();
    let rounds = usize::try_from(campaign.campaign.rounds()).unwrap_or(usize::MAX);
    let last = released.last().map(|round| round.task.id);
    let result = match last {
        Some(last) if released.len() == rounds => result(store, campaign, last)?,
        _ => None,
    };
    let stage = if compared {
        Stage::Finished
    } else if campaign.stopped.is_some() {
        Stage::Stopped
    } else if released.len() == rounds {
        Stage::Comparing
    } else if steps.is_empty() {
        Stage::Gathering
    } else {
        Stage::Training
    };
    Ok(Course {
        stage,
        steps,
        released,
        paid,
        result,
    })
}

/// The release that the author made of a campaign with this last round.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub(super) fn result(
    store: &dyn Read,
    campaign: &CampaignView,
    last: RecordId,
) -> Result<Option<RecordId>, StoreError> {
    let of_author = catalogue::by_author(store, &campaign.author)?;
    let found = of_author.iter().find(|view| view.release.trained == Some(last));
    Ok(found.map(|view| view.id))
}
