//! From what an author decides to the campaign that is signed: bounds, noise and the first round follow.

use fieldmark_fl::cast::to_u64;
use fieldmark_fl::gradient::{self, INLINE_LENGTH_MAX, LENGTH_MAX, NORM_MAX};
use fieldmark_fl::privacy::{self, PrivacyError, Rho};
use fieldmark_fl::schema::{Schema, SchemaError};
use fieldmark_fl::{head, table};
use fieldmark_protocol::RecordId;
use fieldmark_protocol::campaign::{Campaign, HeadPlan, Loss, Method, RoundPlan, TaskPosition};
use fieldmark_protocol::task::{
    Aggregator, Eligibility, Privacy, Round, Statistics, Step, Task, TaskVersion, Training,
};

use crate::aggregation::jobs::gradient_shape;
use crate::aggregation::params::{promise, promise_for, rho_limit, statistics_params};

/// The bound of a report's norm, as a part of what its records could add up to if all gradients had one direction. Honest
/// sums are far below; the lower it is, the less one dishonest company can move the model.
const NORM: f64 = 0.12;

/// What an author decides.
#[derive(Debug, Clone)]
pub struct Wishes {
    /// Name of the campaign.
    pub name: String,
    /// What it is for, for people.
    pub about: String,
    /// Names of the trained parameters.
    pub parameters: Vec<String>,
    /// Numbers that they hold.
    pub length: u32,
    /// What gradients are of.
    pub loss: Loss,
    /// The norm that gradients are clipped to.
    pub clip: f64,
    /// How far one mean gradient moves the weights.
    pub learning_rate: f64,
    /// What the sum of a round is divided by.
    pub records: u32,
    pub rounds: u32,
    /// ε and δ of all rounds together.
    pub training: (f64, f64),
    /// ε and δ of the comparison.
    pub comparison: (f64, f64),
    /// The base release, the slices, the most records of a report, and what the comparison measures.
    pub statistics: Statistics,
    /// Leader first.
    pub committee: Vec<Aggregator>,
    /// Who may contribute.
    pub eligibility: Eligibility,
    /// Fewest reports that are released.
    pub min_batch: u32,
    /// The first round waits for so many companies.
    pub contributors: u32,
    /// Until then, in milliseconds since 1970.
    pub gathers_until_ms: u64,
    /// How long a round takes reports at most.
    pub round_ms: u64,
    /// How long the committee may take after it; 0: ten minutes.
    pub patience_ms: u64,
    /// Version of the release that comes of it.
    pub version: String,
    /// Scores on the author's own data before and after a rehearsal.
    pub rehearsed: Option<[f64; 2]>,
    /// How the base release's head is trained; `None` to train parameters inside the model.
    pub head: Option<HeadWishes>,
}

/// What the author of a head campaign decides in addition.
#[derive(Debug, Clone, PartialEq)]
pub struct HeadWishes {
    /// The fraction of ρ that the first round gets.
    pub sums_share: f64,
    /// The factor that turns the sums of the first round into weights.
    pub scale: f64,
    /// The weight of the base release's head in the result of the first round.
    pub prior: f64,
    /// For each round, the bound of a report's norm, in clip norms per record. Rounds without an entry get the default.
    pub bounds: Vec<f64>,
    /// How long the first round takes reports at most.
    pub first_round_ms: u64,
    /// Whether it is a table campaign. Its `bounds` then start with the second round.
    pub is_table: bool,
}

/// Wishes of which no campaign can be made.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ComposeError {
    /// The trained parameters fit no report.
    #[error("this part of the model has {length} parameters, but a campaign trains 1 to {LENGTH_MAX}")]
    Length {
        /// Number of trained parameters.
        length: u32,
    },
    /// The bound of a report's norm is too large for the grid.
    #[error(
        "a report may have a norm of {norm:.0} clip norms, but with {length} parameters it holds at most {}",
        NORM_MAX / gradient::steps_for(*.length)
    )]
    Bound {
        /// The bound, in clip norms.
        norm: f64,
        /// Number of trained parameters.
        length: u32,
    },
    /// Only a head or an additive model can end with a selection.
    #[error("only a head or a table model can be improved")]
    NotImprovable,
    /// What the comparison measures does not fit together.
    #[error(transparent)]
    Schema(#[from] SchemaError),
    /// ε or δ is out of range.
    #[error(transparent)]
    Privacy(#[from] PrivacyError),
}

/// Makes a campaign. Bounds of names and numbers are checked where it is signed.
///
/// # Errors
/// [`ComposeError`] naming what does not fit.
pub fn compose(wishes: Wishes) -> Result<Campaign, ComposeError> {
    let terms = terms(&wishes)?;
    let result = RecordId::new([0xff; 32]);
    let mut compared = wishes.statistics.clone();
    compared.releases.push(result);
    let schema = Schema::new(&statistics_params(&compared))?;
    let comparison = promise_for(&compared.extra, wishes.comparison, schema.l2_exchange_squared())?;
    let TaskPosition { campaign, .. } = TaskPosition::default();
    let first_round_ms = wishes.head.as_ref().map(|head| head.first_round_ms);
    Ok(Campaign {
        about: wishes.about,
        parameters: wishes.parameters,
        loss: wishes.loss,
        clip_micro: whole(wishes.clip * 1e6),
        learning_rate_micro: whole(wishes.learning_rate * 1e6),
        records: wishes.records,
        round: Task {
            version: TaskVersion::CURRENT,
            name: wishes.name,
            committee: wishes.committee,
            statistics: wishes.statistics,
            privacy: terms.training,
            eligibility: wishes.eligibility,
            min_batch: wishes.min_batch,
            reports_expected: wishes.contributors,
            opens_at_ms: 0,
            closes_at_ms: first_round_ms.unwrap_or(wishes.round_ms),
            window: 0,
            patience_ms: wishes.patience_ms,
            recurrence: None,
            replicate_groups: 1,
            training: Some(Training {
                campaign,
                step: Step::Round(terms.round),
            }),
        },
        comparison,
        gathers_until_ms: wishes.gathers_until_ms,
        version: wishes.version,
        rehearsed_micro: wishes
            .rehearsed
            .map(|scores| scores.map(|score| u32::try_from(whole(score.clamp(0.0, 1.0) * 1e6)).unwrap_or(0))),
        counts_held_out: true,
        method: wishes.head.map_or(Method::Part, |head| {
            let plan = HeadPlan {
                rounds: terms.plans,
                scale_micro: whole(head.scale * 1e6),
                prior_micro: whole(head.prior * 1e6),
                round_ms: wishes.round_ms,
            };
            match head.is_table {
                true => Method::of_table(plan, wishes.rounds),
                false => Method::Head(plan),
            }
        }),
    })
}

/// Grid, bounds and noise of a campaign.
struct Terms {
    /// The first round.
    round: Round,
    /// The promise of all rounds, with the noise of the first.
    training: Privacy,
    /// Noise and bound of every round.
    plans: Vec<RoundPlan>,
}

fn terms(wishes: &Wishes) -> Result<Terms, ComposeError> {
    let (length, records_max) = (wishes.length, wishes.statistics.records_max);
    let steps = match wishes.head {
        Some(_) => gradient::steps_for(length),
        None => grid(length),
    };
    let shape = gradient_shape(length, steps, steps).ok_or(ComposeError::Length { length })?;
    let (l2_squared, rounds) = (shape.l2_sensitivity_squared(), wishes.rounds.max(1));
    let mut training = promise(wishes.training, l2_squared, rounds)?;
    let limit = rho_limit(&training)?.for_reports(wishes.statistics.extra.plans_by_size);
    let each = |sigma_squared: u64| -> Vec<u64> { (0..rounds).map(|_| sigma_squared).collect() };
    let noise = match &wishes.head {
        Some(head) => head::noise(limit, l2_squared, rounds, head.sums_share)?,
        // The charges are rounded up one by one, and their sum must keep the promise.
        None => {
            let limit = limit.units() / u64::from(rounds);
            each(privacy::calibrate_rho(l2_squared, Rho::from_units(limit))?.sigma_squared)
        }
    };
    let stated = wishes.head.iter().flat_map(|head| head.bounds.iter().copied());
    // A table's default bounds are capped at what a report holds.
    let is_table = wishes.head.as_ref().is_some_and(|head| head.is_table);
    let default = (if is_table { table::RECORD_BOUND } else { NORM }, is_table);
    let histograms = is_table.then_some((1.0, true)).into_iter();
    let bounds = histograms.chain(stated.map(|bound| (bound, false)));
    let mut plans = Vec::new();
    for (sigma_squared, (bound, is_capped)) in noise.into_iter().zip(bounds.chain(std::iter::repeat(default)))
    {
        let norm = bound * f64::from(records_max);
        if !is_capped && !holds(norm, steps) {
            return Err(ComposeError::Bound { norm, length });
        }
        plans.push(RoundPlan {
            sigma_squared,
            norm_max: gradient::norm_max(bound, records_max, steps),
        });
    }
    let first = plans.first().copied().ok_or(PrivacyError::NoNoise)?;
    training.sigma_squared = first.sigma_squared;
    Ok(Terms {
        round: Round {
            number: 0,
            rounds: wishes.rounds,
            previous: None,
            length,
            norm_max: first.norm_max,
            is_selection: false,
            units: None,
            steps,
        },
        training,
        plans,
    })
}

/// Whether a report on this grid holds a vector of `norm` clip norms.
pub(super) fn holds(norm: f64, steps: u32) -> bool {
    norm * f64::from(steps) <= f64::from(NORM_MAX)
}

/// Steps per clip norm in a campaign that trains `length` parameters inside a model. A coarser grid lets the report of a
/// small one have a larger norm.
#[must_use]
pub fn grid(length: u32) -> u32 {
    if length <= INLINE_LENGTH_MAX {
        gradient::STEPS
    } else {
        gradient::steps_for(length)
    }
}

/// The default bound of the norm of a report that counts so many records, in steps of the grid.
#[must_use]
pub fn norm_max(records_max: u32, steps: u32) -> u32 {
    gradient::norm_max(NORM, records_max, steps)
}

fn whole(value: f64) -> u64 {
    to_u64(value.round())
}
