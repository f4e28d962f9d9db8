//! How far a campaign is, and the weights that follow from its released rounds.
//!
//! Stage, the chain of released rounds and the result follow from the ledger alone. Only the sums need the shares, which may be in
//! blobs. The chain is the one that the author's latest round builds on, so a share that arrives after its round was repeated
//! changes nothing. The end of an improvement campaign also depends on the sum of its selection.

use fieldmark_fl::gradient;
use fieldmark_fl::holdout::Selection;
use fieldmark_fl::improvement;
use fieldmark_fl::training::Recipe;
use fieldmark_ledger::batch::{self as ledger_batch, BatchView, Phase};
use fieldmark_ledger::campaigns::{self as ledger, CampaignView};
use fieldmark_ledger::catalogue;
use fieldmark_ledger::tasks::{self, TaskView};
use fieldmark_protocol::campaign::{CampaignKind, Loss, NO_RELEASE, TaskPosition};
use fieldmark_protocol::machine::{Read, StoreError};
use fieldmark_protocol::task::{Round, Task};
use fieldmark_protocol::{PublicKey, RecordId};

use crate::aggregation::jobs::gradient_shape;
use crate::{aggregation::member, aggregation::reveal};

mod selection;
mod steps;
mod trainer;

pub(crate) use selection::{Selected, read_selection};
pub(crate) use steps::follows;
pub use steps::{is_step, is_table};
pub use trainer::{Trainer, basis};

/// A round that was released.
#[derive(Debug, Clone, PartialEq)]
pub struct Released {
    pub task: TaskView,
    /// Reports in it.
    pub contributors: u64,
    /// The sum of their reports with the committee's noise, in steps of the grid. `None` while the blob of a share is not here,
    /// if the sum is refused, and always in the result of [`progress`].
    pub values: Option<Vec<i128>>,
}

/// What gradients are taken of, and at which weights.
#[derive(Debug, Clone, PartialEq)]
pub struct Lesson {
    pub campaign: RecordId,
    /// The release that the campaign began from; [`NO_RELEASE`] in a statistics campaign.
    pub base: RecordId,
    /// Names of the trained parameters.
    pub parameters: Vec<String>,
    /// What gradients are of.
    pub loss: Loss,
    /// How released vectors move the weights.
    pub recipe: Recipe,
    /// Numbers in a report to this round.
    pub length: u32,
    /// Largest norm of a report to this round, in steps of the grid.
    pub norm_max: u32,
    /// The vectors of the training rounds released so far, in their order.
    pub released: Vec<Vec<i128>>,
    /// What is trained.
    pub trainer: Trainer,
    /// Whether this round scores the candidates on the held-out records.
    pub is_selection: bool,
}

impl Lesson {
    /// The shape of a report to this round; `None` if it is outside the limits.
    #[must_use]
    pub fn shape(&self) -> Option<gradient::Shape> {
        gradient_shape(self.length, self.norm_max, self.recipe.steps)
    }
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
    /// How much of the correction is kept, in an improvement campaign.
    pub selection: Option<Selection>,
}

/// The round `last` and those that it builds on, oldest first; `None` if one is unknown here or not a round of the campaign.
fn ancestry(
    store: &dyn Read,
    campaign: &CampaignView,
    last: Option<RecordId>,
) -> Result<Option<Vec<TaskView>>, StoreError> {
    let (mut rounds, mut next, mut expected) = (Vec::new(), last, None::<u32>);
    while let Some(id) = next {
        let Some(task) = tasks::task(store, &id)? else {
            return Ok(None);
        };
        let fits = |round: &&Round| expected.is_none_or(|number| number == round.number);
        let Some(round) = task
            .task
            .round()
            .filter(fits)
            .filter(|_| follows(campaign, &task))
        else {
            return Ok(None);
        };
        (next, expected) = (round.previous, round.number.checked_sub(1));
        rounds.push(task);
    }
    rounds.reverse();
    Ok(Some(rounds))
}

/// The released rounds among `last` and those that it builds on, oldest first, without their sums.
fn released(
    store: &dyn Read,
    campaign: &CampaignView,
    last: Option<RecordId>,
) -> Result<Vec<Released>, StoreError> {
    let mut rounds = Vec::new();
    for task in ancestry(store, campaign, last)?.unwrap_or_default() {
        let batch = ledger_batch::batch(store, task.batch())?;
        // Nobody reports to the next round without the sum, so only the shares of the last need a check.
        if batch.phase != Phase::Released || (Some(task.id) == last && !is_over(&task, &batch)) {
            break;
        }
        rounds.push(Released {
            contributors: batch.transcript().map_or(0, |transcript| transcript.count),
            values: None,
            task,
        });
    }
    Ok(rounds)
}

fn sum(store: &dyn Read, round: &TaskView) -> Result<Option<Vec<i128>>, StoreError> {
    reveal::round_sum(store, &round.task, &ledger_batch::batch(store, round.batch())?)
}

/// Why the first of these rounds whose sum is refused has no result, with its number from 1.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn first_refusal(
    store: &dyn Read,
    rounds: &[Released],
) -> Result<Option<(usize, reveal::Refusal)>, StoreError> {
    for (number, round) in (1..).zip(rounds) {
        let batch = ledger_batch::batch(store, round.task.batch())?;
        if let Some(refusal) = reveal::step_refusal(store, &round.task.task, &batch)? {
            return Ok(Some((number, refusal)));
        }
    }
    Ok(None)
}

/// The sums of `count` rounds that end with `last`, oldest first; `None` while one is missing, or if `last` is another round.
pub(crate) fn sums(
    store: &dyn Read,
    campaign: &CampaignView,
    last: Option<RecordId>,
    count: u32,
) -> Result<Option<Vec<Vec<i128>>>, StoreError> {
    // A contributor that waits for the last round asks after every input.
    if let Some(last) = last {
        let Some(last) = tasks::task(store, &last)? else {
            return Ok(None);
        };
        if sum(store, &last)?.is_none() {
            return Ok(None);
        }
    }
    let rounds = ancestry(store, campaign, last)?;
    let Some(rounds) = rounds.filter(|rounds| u32::try_from(rounds.len()) == Ok(count)) else {
        return Ok(None);
    };
    let mut sums = Vec::new();
    for round in &rounds {
        let Some(values) = sum(store, round)? else {
            return Ok(None);
        };
        sums.push(values);
    }
    Ok(Some(sums))
}

/// What a round of training asks for; nothing while a round before it is not all here.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn lesson(store: &dyn Read, task: &Task) -> Result<Option<Lesson>, StoreError> {
    let (Some(campaign), Some(round)) = (task.campaign_id(), task.round()) else {
        return Ok(None);
    };
    let Some(campaign) = ledger::campaign(store, &campaign)? else {
        return Ok(None);
    };
    let before = sums(store, &campaign, round.previous, round.number)?;
    // Readers take a selection's units from its task, so nobody reports to one that misstates them.
    let is_stated = |before: &Vec<Vec<i128>>| {
        !task.is_public_selection() || round.units() == improvement::units(&campaign.campaign, before)
    };
    match before.filter(is_stated) {
        Some(before) => learnt(store, &campaign, round, before),
        None => Ok(None),
    }
}

/// Length, bound and grid are those of `round`, from which its charge and its proof follow too.
fn learnt(
    store: &dyn Read,
    view: &CampaignView,
    round: &Round,
    released: Vec<Vec<i128>>,
) -> Result<Option<Lesson>, StoreError> {
    let campaign = &view.campaign;
    let micro = |number: u64| number as f64 / 1e6;
    Ok(Trainer::of(store, campaign)?.map(|trainer| Lesson {
        campaign: view.id,
        base: campaign.base().unwrap_or(NO_RELEASE),
        parameters: campaign.parameters.clone(),
        loss: campaign.loss,
        recipe: Recipe {
            clip: micro(campaign.clip_micro),
            learning_rate: micro(campaign.learning_rate_micro),
            records: campaign.records,
            rounds: campaign.training_rounds(),
            steps: round.steps,
        },
        length: round.length,
        norm_max: round.norm_max,
        released,
        is_selection: round.is_selection,
        trainer,
    }))
}

/// What a campaign came to by a last round; nothing unless that is its last, and all sums are here.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn finished(
    store: &dyn Read,
    campaign: &CampaignView,
    last: RecordId,
) -> Result<Option<Finished>, StoreError> {
    let sums = sums(store, campaign, Some(last), campaign.campaign.rounds())?;
    let Some((round, mut sums)) = campaign.campaign.round.round().zip(sums) else {
        return Ok(None);
    };
    let held_out = sums.pop_if(|_| campaign.campaign.kind().is_improvement());
    let selection = held_out.and_then(|sum| improvement::selection(&campaign.campaign, &sums, &sum));
    Ok(learnt(store, campaign, round, sums)?.map(|lesson| Finished {
        selection,
        last,
        version: campaign.campaign.version.clone(),
        lesson,
    }))
}

/// The rounds that the new release of a comparison claims to follow from; `None` for other tasks, and while the release or a sum
/// is not here.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn outcome(store: &dyn Read, comparison: &Task) -> Result<Option<Finished>, StoreError> {
    let (Some(campaign), [_, result]) = (
        comparison.campaign_id(),
        comparison.statistics.releases.as_slice(),
    ) else {
        return Ok(None);
    };
    let last = catalogue::release(store, result)?.and_then(|view| view.release.trained);
    match (ledger::campaign(store, &campaign)?, last) {
        (Some(campaign), Some(last)) => finished(store, &campaign, last),
        _ => Ok(None),
    }
}

/// Whether a task is the comparison of a head campaign whose result cannot be recomputed here yet. A company checks the result
/// before it scores it on its cached features.
pub(crate) fn awaits_outcome(store: &dyn Read, task: &Task) -> Result<bool, StoreError> {
    let Some(id) = task.campaign_id().filter(|_| task.is_comparison()) else {
        return Ok(false);
    };
    let campaign = ledger::campaign(store, &id)?;
    Ok(campaign.is_some_and(|view| view.campaign.kind().splits_once()) && outcome(store, task)?.is_none())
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
    /// The comparison is released, or the round of a statistics campaign, or a selection and the version that it kept.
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
    /// The release that came of it.
    pub result: Option<RecordId>,
}

/// Whether a step was released, as far as the ledger shows. A round whose shares do not fit together, or are inline and
/// refused, was not.
pub(crate) fn is_over(step: &TaskView, batch: &BatchView) -> bool {
    batch.phase == Phase::Released && (step.task.round().is_none() || reveal::is_summable(&step.task, batch))
}

/// The step after which no other is needed: a released comparison, or a selection or statistics round whose sum is on this node.
pub(crate) fn final_step(
    store: &dyn Read,
    campaign: &CampaignView,
    steps: &[TaskView],
) -> Result<Option<RecordId>, StoreError> {
    for step in steps {
        let is_final = match campaign.campaign.kind() {
            CampaignKind::HeadImprovement
            | CampaignKind::Correction
            | CampaignKind::LastLayer
            | CampaignKind::Embedding => {
                step.task.is_selection() && follows(campaign, step) && sum(store, step)?.is_some()
            }
            CampaignKind::Statistics => follows(campaign, step) && sum(store, step)?.is_some(),
            CampaignKind::Part | CampaignKind::Head | CampaignKind::Additive => {
                step.task.round().is_none() && is_over(step, &ledger_batch::batch(store, step.batch())?)
            }
        };
        if is_final {
            return Ok(Some(step.id));
        }
    }
    Ok(None)
}

/// Who takes part in a campaign and may.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub(crate) fn members(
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
        if member::eligible(store, (&campaign.id, &round), &one)? == Some(true) {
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
            let stage = progress(store, &view)?.stage;
            if !matches!(stage, Stage::Finished | Stage::Stopped) {
                return Ok(Some((view.id, stage)));
            }
        }
    }
    Ok(None)
}

/// How far a campaign is, with the sums of the rounds whose shares are here.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn course(store: &dyn Read, campaign: &CampaignView) -> Result<Course, StoreError> {
    let mut course = progress(store, campaign)?;
    for round in &mut course.released {
        round.values = sum(store, &round.task)?;
    }
    Ok(course)
}

/// How far a campaign is, without the sums of its training rounds.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn progress(store: &dyn Read, campaign: &CampaignView) -> Result<Course, StoreError> {
    let steps = ledger::steps(store, campaign)?;
    let is_round = |step: &&TaskView| step.task.round().is_some() && follows(campaign, step);
    let is_statistics = campaign.campaign.kind() == CampaignKind::Statistics;
    let end = final_step(store, campaign, &steps)?;
    let selected = Selected::of(store, campaign, &steps)?;
    let last = match compared(store, campaign, &steps)? {
        Some((_, last)) => Some(last),
        None if selected.is_some() => selected.map(|selected| selected.task),
        None if is_statistics && end.is_some() => end,
        None => steps.iter().rev().find(is_round).map(|step| step.id),
    };
    let released = released(store, campaign, last)?;
    let is_trained = u32::try_from(released.len()) == Ok(campaign.campaign.rounds());
    let result = match last {
        _ if campaign.campaign.kind().is_improvement() => selected
            .filter(|_| is_trained)
            .and_then(|selected| selected.result),
        Some(last) if is_trained && !is_statistics => result(store, campaign, &steps, last)?,
        _ => None,
    };
    let is_complete = end.is_some() && !selected.is_some_and(Selected::awaits_result);
    let stage = if is_complete || is_trained && is_statistics {
        Stage::Finished
    } else if campaign.stopped.is_some() {
        Stage::Stopped
    } else if is_trained {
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
        result,
    })
}

/// The author's release in the first released comparison, or else in the latest, with the last round that it claims. Whatever
/// the author signs afterwards does not replace it.
fn compared(
    store: &dyn Read,
    campaign: &CampaignView,
    steps: &[TaskView],
) -> Result<Option<(RecordId, RecordId)>, StoreError> {
    let is_comparison = |step: &&TaskView| step.task.round().is_none() && follows(campaign, step);
    let mut chosen = None;
    for step in steps.iter().filter(is_comparison) {
        chosen = step.task.statistics.releases.last();
        if ledger_batch::batch(store, step.batch())?.phase == Phase::Released {
            break;
        }
    }
    let Some(id) = chosen else {
        return Ok(None);
    };
    let release = catalogue::release(store, id)?.filter(|view| view.author == campaign.author);
    Ok(release.and_then(|view| view.release.trained.map(|last| (view.id, last))))
}

/// The release that the author made of a campaign with this last round.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub(crate) fn result(
    store: &dyn Read,
    campaign: &CampaignView,
    steps: &[TaskView],
    last: RecordId,
) -> Result<Option<RecordId>, StoreError> {
    if let Some((release, _)) = compared(store, campaign, steps)?.filter(|(_, of)| *of == last) {
        return Ok(Some(release));
    }
    let of_author = catalogue::by_author(store, &campaign.author)?;
    let found = of_author.iter().find(|view| view.release.trained == Some(last));
    Ok(found.map(|view| view.id))
}
