//! Decides whether a join is refused for its labels, from counts that the shell has made, and charges the headroom for that.
//!
//! The verdict and its cost are one write, which is committed before the reply. `docs/explanation/privacy-labels.md` has the argument.

use fieldmark_api::challenges::Mode;
use fieldmark_fl::label_check::{Cause, Tally};
use fieldmark_fl::noise::discrete_gaussian;
use fieldmark_fl::privacy::headroom::{SIGMA_SQUARED_MIN, headroom};
use fieldmark_fl::privacy::{Delta, EPSILON_MAX, Epsilon, Rho, calibrate_rho, epsilon_of};
use fieldmark_ledger::series::Series;
use fieldmark_ledger::{campaigns, tasks};
use fieldmark_protocol::RecordId;
use fieldmark_protocol::campaign::CampaignKind;
use fieldmark_protocol::id::ContentHash;
use fieldmark_protocol::machine::{Read, StoreError};
use fieldmark_protocol::task::Task;
use rand_chacha::ChaCha20Rng;
use rand_core::SeedableRng as _;
use serde_json::json;

use super::campaigns::Cost;
use super::{contributor, restore};
use crate::kernel::company_policy;
use crate::kernel::context::{Checked, CommandResult, Context, invalid, not_found, or_refuse, refuse};
use crate::kernel::output::Reply;
use crate::privacy::datasets::{self, Declaration};
use crate::privacy::label_checks::{self, LabelCheck};

/// A check spends at most one in so many parts of the headroom that is left.
const HEADROOM_PARTS: u64 = 4;
/// A refusal stands once σ² exceeds that of the series' first check so many times.
const VARIANCE_GROWTH_MAX: u64 = 16;

/// The two steps of a check.
#[derive(Debug, Clone)]
pub enum Request {
    /// Replies with a [`Plan`], and changes nothing.
    Plan(Subject),
    /// Replies with a [`Verdict`]. There is no tally if no test could run.
    Decide(Subject, Option<Tally>),
}

/// The join whose labels are checked.
#[derive(Debug, Clone)]
pub struct Subject {
    /// The Task or Campaign record.
    pub record: RecordId,
    /// With the complete label map of the join.
    pub data: Declaration,
    /// Whether the owner has stated the label map for this series.
    pub is_map_stated: bool,
    pub mode: Mode,
    /// The limit of the consent.
    pub epsilon_max: Option<f64>,
    /// A dry run has no noise and stores nothing. Its dataset need not be registered.
    pub is_dry_run: bool,
}

/// What the shell needs to count. It does not show whether a verdict is stored, so that the same work is done either way.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Plan {
    /// The variance of the noise; `None` if no headroom is left.
    pub sigma_squared: Option<u64>,
    /// Why the owner's policy or trust forbids running the models.
    pub model_refusal: Option<String>,
}

/// The result of a check.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Verdict {
    Passed,
    /// No test could run, and nothing was spent.
    Skipped,
    Refused(Cause),
    /// The last check with this label map refused, and a new one would be too weak to overturn that.
    Upheld(Cause),
}

/// What a check needs of a Task or Campaign record.
#[derive(Debug, Clone)]
pub struct Terms {
    /// The window's task, or the template of a campaign's rounds.
    pub task: Task,
    pub campaign: Option<CampaignKind>,
    pub series: RecordId,
    /// The least that a join costs.
    cost: Rho,
}

impl Terms {
    /// Reads those of a record.
    ///
    /// # Errors
    /// [`StoreError`] when the store fails or is damaged. The inner error is for a record that is unknown or has invalid noise.
    pub fn read(store: &dyn Read, record: &RecordId) -> Checked<Self> {
        let series = Series::of(store, record)?.map_or(*record, |series| series.id);
        if let Some(view) = tasks::task(store, record)? {
            let cost = or_refuse!(contributor::cost(&view, false));
            return Ok(Ok(Self {
                task: view.task,
                campaign: None,
                series,
                cost,
            }));
        }
        let Some(view) = campaigns::campaign(store, record)? else {
            return not_found("task", record.short());
        };
        let cost = or_refuse!(Cost::of(&view.campaign).map_err(invalid)).total();
        Ok(Ok(Self {
            campaign: Some(view.campaign.kind()),
            task: view.campaign.round,
            series,
            cost,
        }))
    }

    /// The headroom of its ε, or of a lower limit.
    fn headroom(&self, epsilon_max: Option<f64>) -> Option<Rho> {
        let delta = Delta::new(self.task.privacy.delta()).ok()?;
        let epsilon = epsilon_of(self.cost, delta).min(epsilon_max.unwrap_or(EPSILON_MAX));
        Some(headroom(Epsilon::new(epsilon).ok()?, delta))
    }
}

impl Request {
    pub(super) fn run(self, ctx: &mut Context<'_>) -> CommandResult {
        match self {
            Self::Plan(subject) => Ok(plan(ctx, &subject)?.map(Reply::of)),
            Self::Decide(subject, tally) => Ok(decide(ctx, &subject, tally.as_ref())?.map(Reply::of)),
        }
    }
}

fn plan(ctx: &Context<'_>, subject: &Subject) -> Checked<Plan> {
    let terms = or_refuse!(Terms::read(&ctx.view, &subject.record)?);
    let history = History::read(ctx, &terms, subject)?;
    let mut allowed = company_policy::task(ctx, &terms.task, subject.mode, true)?;
    // In trusted mode, the owner has vouched for the models.
    if subject.mode == Mode::Isolated {
        allowed = allowed.and(contributor::checkable(ctx, &terms.task)?);
    }
    let stored = history.stored(true).map(|check| check.sigma_squared);
    Ok(Ok(Plan {
        sigma_squared: stored.or(history.sigma_squared),
        model_refusal: allowed.err().map(|error| error.message),
    }))
}

fn decide(ctx: &mut Context<'_>, subject: &Subject, tally: Option<&Tally>) -> Checked<Verdict> {
    let terms = or_refuse!(Terms::read(&ctx.view, &subject.record)?);
    if !subject.is_dry_run {
        or_refuse!(restore::reconciled(&ctx.view)?);
        or_refuse!(is_registered(&ctx.view, &subject.data)?);
    }
    // The headroom can have shrunk since the plan.
    let mut history = History::read(ctx, &terms, subject)?;
    let test = tally.zip(history.sigma_squared);
    let tests_chance = test.is_some_and(|(tally, sigma_squared)| tally.tests_chance(sigma_squared));
    if let Some(stored) = tally.and(history.stored(tests_chance)) {
        return Ok(Ok(stored.refusal.map_or(Verdict::Passed, Verdict::Refused)));
    }
    // The cause of a refusal has no noise, so it must not decide whether that stands.
    let can_overturn =
        |last: &LabelCheck| test.is_some() && !history.is_weak() && (tests_chance || !last.tested_chance);
    let standing = history.comparable().next().filter(|last| !can_overturn(last));
    if let Some(cause) = standing.and_then(|last| last.refusal) {
        return Ok(Ok(Verdict::Upheld(cause)));
    }
    let Some((tally, sigma_squared)) = test else {
        return Ok(Ok(Verdict::Skipped));
    };
    if subject.is_dry_run {
        return Ok(Ok(tally
            .refusal(sigma_squared, 0)
            .map_or(Verdict::Passed, Verdict::Refused)));
    }
    let mut rng = ChaCha20Rng::from_seed(ctx.random::<32>());
    let noise = or_refuse!(discrete_gaussian(sigma_squared, &mut rng).map_err(invalid));
    let refusal = tally.refusal(sigma_squared, noise);
    history.checks.push(LabelCheck {
        series: history.series,
        mapping: history.mapping,
        inputs: history.inputs,
        tested_chance: tests_chance,
        sigma_squared,
        at_ms: ctx.now,
        refusal,
    });
    ctx.write(|writes| label_checks::put(writes, &subject.data.source, history.checks));
    Ok(Ok(refusal.map_or(Verdict::Passed, Verdict::Refused)))
}

/// Refuses data that is no longer what its source would be charged for.
fn is_registered(store: &dyn Read, data: &Declaration) -> Checked<()> {
    let current = datasets::declared(store, &data.name)?;
    if current.is_some_and(|current| current.version == data.version && current.source == data.source) {
        return Ok(Ok(()));
    }
    let message = format!(
        "dataset '{}' changed while its labels were checked; join again",
        data.name
    );
    refuse("conflict", message)
}

/// The earlier checks of a subject's source, and what identifies the subject among them.
struct History {
    checks: Vec<LabelCheck>,
    series: RecordId,
    mapping: ContentHash,
    inputs: ContentHash,
    /// Of a new check; `None` if no headroom is left.
    sigma_squared: Option<u64>,
}

impl History {
    fn read(ctx: &Context<'_>, terms: &Terms, subject: &Subject) -> Result<Self, StoreError> {
        let data = &subject.data;
        let checks = label_checks::of_source(&ctx.view, &data.source)?;
        let of_budgets = label_checks::left(&ctx.view, &data.source, ctx.confirmed_now())?;
        let left = checks.as_ref().zip(terms.headroom(subject.epsilon_max));
        let left = left.map_or(Rho::ZERO, |(checks, whole)| {
            let of_series = checks.iter().filter(|check| check.series == terms.series);
            whole.saturating_sub(label_checks::cost(of_series))
        });
        let left = of_budgets.map_or(left, |other| other.min(left));
        let scale = calibrate_rho(1, Rho::from_units(left.units() / HEADROOM_PARTS));
        let mut releases = terms.task.statistics.releases.clone();
        releases.sort_unstable();
        let hash = |value: serde_json::Value| ContentHash::of(value.to_string().as_bytes());
        Ok(Self {
            checks: checks.unwrap_or_default(),
            series: terms.series,
            mapping: hash(json!([data.reading, data.label_map, subject.is_map_stated])),
            inputs: hash(json!([data.version, releases])),
            sigma_squared: scale.ok().map(|scale| scale.sigma_squared.max(SIGMA_SQUARED_MIN)),
        })
    }

    /// The checks of this series with this label map, newest first.
    fn comparable(&self) -> impl Iterator<Item = &LabelCheck> {
        let checks = self.checks.iter().rev();
        checks.filter(move |check| check.series == self.series && check.mapping == self.mapping)
    }

    /// The check of the same data and models, unless it passed without a test against chance that can run now.
    fn stored(&self, tests_chance: bool) -> Option<&LabelCheck> {
        let same = self.comparable().find(|check| check.inputs == self.inputs);
        same.filter(|check| check.refusal.is_some() || check.tested_chance || !tests_chance)
    }

    /// Whether a new check would have much more noise than the first of the series.
    fn is_weak(&self) -> bool {
        let first = self.checks.iter().find(|check| check.series == self.series);
        let most = first.map_or(u64::MAX, |first| {
            first.sigma_squared.saturating_mul(VARIANCE_GROWTH_MAX)
        });
        self.sigma_squared
            .is_none_or(|sigma_squared| sigma_squared > most)
    }
}

#[cfg(test)]
mod tests;
